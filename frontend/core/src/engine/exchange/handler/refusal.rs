//! Works out why a message got no lease, and records it for `leasehold find`. Never affects the outcome.

use super::Handler;
use super::trigger::{Disposition, Trigger};
use crate::codec::wire::{msg, status};
use crate::codec::{ClientMessage, Discard, IaKind, MessageKind, decode_relays};
use crate::engine::exchange::admit::classes::Classes;
use crate::engine::exchange::allocate::context::Context;
use crate::engine::exchange::allocate::plan::{IaAnswer, Plan};
use crate::engine::exchange::locate::{self, Location};
use crate::engine::exchange::message::Sender;
use crate::engine::exchange::unserved::Origin;
use crate::engine::leases::NoLease;
use crate::engine::packet::Packet;
use crate::engine::relays::{self, RelayRefusal};
use leasehold_model::host::{Access, Host};
use leasehold_model::network::Link;
use leasehold_proto::v1::UnservedReason as Reason;
use std::fmt::Write as _;

impl<'e> Handler<'e> {
    /// Notes which of the link's rules has refused a client.
    #[cold]
    pub(super) fn note_not_allowed(
        &mut self,
        Location { topology, link }: Location<'_>,
        classes: &Classes,
    ) {
        let refusal = &mut self.exchange.unserved.current;
        let mut own = classes.iter().map(|at| &topology.network().classes[*at]);

        if let Some(class) = own.find(|class| class.drop) {
            refusal.set(Reason::ClassDrops, &class.name, "");
        } else if topology.serves(link, classes) {
            refusal.set(Reason::ReconfigureRequired, "", "");
        } else {
            refusal.set(Reason::ClassRequired, "", "");
        }
    }

    /// Notes that a host's message is discarded because its reservation waits, and no pool can serve it instead.
    #[cold]
    pub(super) fn note_host_discard(
        &mut self,
        host: &Host,
        message: &ClientMessage<'_>,
        discard: Discard,
    ) {
        if !is_for_lack_of_lease(discard) {
            return;
        }

        let reason = message
            .ias
            .iter()
            .find_map(|ia| self.reservation_wait(host, ia.kind));
        if let Some(reason) = reason {
            self.exchange.unserved.current.set(reason, &host.name, "");
        }
    }

    /// Why no client gets one of the host's reservations of this kind.
    fn reservation_wait(&self, host: &Host, kind: IaKind) -> Option<Reason> {
        let mut own = host.fixed.iter().filter(|prefix| prefix.kind() == kind);
        own.find_map(|prefix| {
            let reservation = self.leases.records().reservation(*prefix)?;
            if reservation.confirmation.is_confirmed() {
                (reservation.access == Access::Nobody).then_some(Reason::ReservationUnavailable)
            } else {
                Some(Reason::ReservationUnconfirmed)
            }
        })
    }

    /// Records a client whose message has no response, unless that is normal.
    #[inline]
    pub(super) fn record_silence(
        &mut self,
        sender: Sender<'_, '_>,
        trigger: Trigger<'_>,
        outcome: Result<Disposition, Discard>,
    ) {
        match outcome {
            // This client has had an offer. If its Request fails, the frontend that handles it records why.
            Ok(Disposition::MessageHeld) | Err(Discard::NotOurs | Discard::OtherServer)
                if sender.message.kind == MessageKind::Request && trigger == Trigger::Arrived =>
            {
                self.exchange.unserved.forget(origin_of(sender));
            }
            Err(Discard::NotOurs | Discard::OtherServer) => {}
            Err(discard) if asks_for_leases(sender.message) => {
                self.record_discard(origin_of(sender), discard)
            }
            _ => {}
        }
    }

    /// Records the line from which a malformed message came.
    #[cold]
    pub(super) fn record_malformed(&mut self, packet: &Packet<'_>, discard: Discard) {
        if matches!(
            discard,
            Discard::ServerMessage | Discard::UnsupportedMessage | Discard::UnknownMessage
        ) {
            return;
        }

        let relay = decode_relays(packet.bytes);
        self.record_discard(
            Origin {
                message: None,
                relay: relay.as_ref(),
                packet,
            },
            discard,
        );
    }

    fn record_discard(&mut self, origin: Origin<'_, '_>, discard: Discard) {
        let link = self.link_of(origin);
        let reason = self.reason_for(discard, origin);
        let refusal = &mut self.exchange.unserved.current;

        // For these discards, the step that refused the message may have noted the details already.
        let may_have_details = matches!(
            discard,
            Discard::ClientNotAllowed
                | Discard::LookupRefused
                | Discard::LookupFailed
                | Discard::LookupPending
        ) || is_for_lack_of_lease(discard);
        if refusal.reason == Reason::Unspecified || !may_have_details {
            refusal.set(reason, "", "");
        }
        if matches!(refusal.reason, Reason::InvalidMessage | Reason::Discarded) {
            // Writing to a string cannot fail.
            let _ = write!(refusal.detail, "{discard}");
        }

        let asks_for = |kind| {
            origin
                .message
                .is_some_and(|message| message.ias_of(kind).next().is_some())
        };
        refusal.lacks_address = asks_for(IaKind::Na);
        refusal.lacks_prefix = asks_for(IaKind::Pd);
        refusal.partly_served = false;
        self.exchange.unserved.record(self.now, origin, link);
    }

    fn link_of(&self, Origin { relay, packet, .. }: Origin<'_, '_>) -> Option<&'e Link> {
        let topology = self.local.topology()?;
        let received_on = self.local.link_of(packet.interface_index);
        let (link, _) = locate::choose(topology, received_on, packet, relay)?;
        Some(topology.link(link))
    }

    fn reason_for(&self, discard: Discard, origin: Origin<'_, '_>) -> Reason {
        let is_connected = self.leases.session().is_connected();
        match discard {
            _ if origin.message.is_none() => Reason::InvalidMessage,
            Discard::NoClientId
            | Discard::NoServerId
            | Discard::UnexpectedServerId
            | Discard::UnicastDestination => Reason::InvalidMessage,
            Discard::NoLink => Reason::UnknownLink,
            Discard::RelayNotAllowed if self.is_unlisted_relay(origin.packet) => {
                Reason::RelayNotListed
            }
            Discard::RelayNotAllowed => Reason::RelayInterface,
            Discard::RateLimited => Reason::RateLimit,
            Discard::RangesDry | Discard::RangePending if is_connected => Reason::NoFreeRange,
            Discard::NoConfiguration | Discard::AutonomyEnded if is_connected => Reason::NotReady,
            Discard::RangesDry
            | Discard::RangePending
            | Discard::NoConfiguration
            | Discard::AutonomyEnded => Reason::StoreUnreachable,
            Discard::UnrecordedLease
            | Discard::AdoptionPending
            | Discard::AnothersLease
            | Discard::NothingToSay => Reason::LeaseNotRenewed,
            _ => Reason::Discarded,
        }
    }

    fn is_unlisted_relay(&self, packet: &Packet<'_>) -> bool {
        self.local.topology().is_some_and(|topology| {
            relays::check(topology.network(), self.local, self.leases, packet)
                == Err(RelayRefusal::UnlistedRelay)
        })
    }

    /// Records a client whose response lacks a lease, and forgets any other.
    #[inline]
    pub(super) fn record_response(&mut self, cx: &Context<'_, '_>, plan: &Plan) {
        if !asks_for_leases(cx.message) {
            return;
        }

        let mut partly_served = plan.ias.iter().any(IaAnswer::has_live);
        let mut first = None;
        let mut lacks_address = false;
        let mut lacks_prefix = false;
        for ia in plan.ias.iter().filter(|ia| !ia.has_live()) {
            // The pools are only a host's fallback, so a reservation that waits is the cause.
            let reason = match reason_for_ia(cx, ia) {
                reason @ (Reason::LeaseLimit | Reason::NotOnLink) => reason,
                reason => cx
                    .host
                    .and_then(|host| self.reservation_wait(host, ia.kind))
                    .unwrap_or(reason),
            };

            // Most routers ask for an address and a prefix, although many links offer only one of them.
            if partly_served && matches!(reason, Reason::NoPool | Reason::LeaseNotRenewed) {
                continue;
            }

            // Report the first reason, but prefer any other to a missing pool.
            if matches!(first, None | Some(Reason::NoPool)) {
                first = Some(reason);
            }

            lacks_address |= ia.kind == IaKind::Na;
            lacks_prefix |= ia.kind == IaKind::Pd;
        }

        if first.is_none() && partly_served && is_repeated_offer(cx, plan) {
            first = Some(Reason::OfferNotTaken);
            partly_served = false;
            lacks_address = cx.message.ias_of(IaKind::Na).next().is_some();
            lacks_prefix = cx.message.ias_of(IaKind::Pd).next().is_some();
        }

        let origin = origin_of(cx.sender());
        let Some(reason) = first else {
            return self.exchange.unserved.forget(origin);
        };

        let refusal = &mut self.exchange.unserved.current;
        refusal.set(reason, "", "");
        refusal.lacks_address = lacks_address;
        refusal.lacks_prefix = lacks_prefix;
        refusal.partly_served = partly_served;
        if reason == Reason::LeaseLimit {
            self.note_limit(cx, plan);
        } else if matches!(
            reason,
            Reason::ReservationUnavailable | Reason::ReservationUnconfirmed
        ) && let Some(host) = cx.host
        {
            refusal.subject.push_str(&host.name);
        }

        self.exchange
            .unserved
            .record(self.now, origin, Some(cx.link));
    }

    /// Names the limit that a client has reached. If its port has several, names them all.
    #[cold]
    fn note_limit(&mut self, cx: &Context<'_, '_>, plan: &Plan) {
        let Some(ia) = cx.message.ias.first() else {
            return;
        };
        let limits = cx.limits.unwrap_or(&cx.link.limits);
        let (of_link, of_client) = self.leases.counts_for_limits(cx.ia_ref(ia));

        // Offers count against the limits, but are not recorded.
        let is_offer = cx.message.kind == MessageKind::Solicit && !plan.rapid_commit;
        let offered = plan
            .ias
            .iter()
            .filter(|ia| is_offer && ia.has_live())
            .count();
        let reaches = |count: u32, max: u32| count as usize + offered >= max as usize;

        let reached: &[_] = if reaches(of_link, limits.leases_per_link) {
            &[("leases_per_link", limits.leases_per_link)]
        } else if reaches(of_client, limits.leases_per_client) || !limits.has_port_limits() {
            &[("leases_per_client", limits.leases_per_client)]
        } else {
            &[
                ("leases_per_link_layer", limits.leases_per_link_layer),
                ("leases_per_interface_id", limits.leases_per_interface_id),
                ("leases_per_remote_id", limits.leases_per_remote_id),
            ]
        };

        let subject = &mut self.exchange.unserved.current.subject;
        for (key, max) in reached.iter().filter(|(_, max)| *max != u32::MAX) {
            let separator = if subject.is_empty() { "" } else { " or " };
            let _ = write!(subject, "{separator}{key} = {max}");
        }
    }
}

/// A client that had received the first offer would have sent a Request, which removes its record.
fn is_repeated_offer(cx: &Context<'_, '_>, plan: &Plan) -> bool {
    cx.is_retransmission && plan.message_type == msg::ADVERTISE
}

fn reason_for_ia(cx: &Context<'_, '_>, ia: &IaAnswer) -> Reason {
    let is_reserved = cx
        .host
        .is_some_and(|host| host.fixed.iter().any(|prefix| prefix.kind() == ia.kind));
    match ia.refusal {
        Some(NoLease::NoPool) if is_reserved => Reason::ReservationUnavailable,
        Some(NoLease::NoPool) => Reason::NoPool,
        Some(NoLease::Exhausted) => Reason::PoolFull,
        Some(NoLease::TooMany) => Reason::LeaseLimit,
        Some(NoLease::Unavailable) => Reason::NoFreeRange,
        None if ia.status.is_some_and(|own| own.code == status::NOT_ON_LINK) => Reason::NotOnLink,
        None => Reason::LeaseNotRenewed,
    }
}

fn is_for_lack_of_lease(discard: Discard) -> bool {
    matches!(
        discard,
        Discard::RangesDry | Discard::RangePending | Discard::UnrecordedLease
    )
}

fn asks_for_leases(message: &ClientMessage<'_>) -> bool {
    matches!(
        message.kind,
        MessageKind::Solicit | MessageKind::Request | MessageKind::Renew | MessageKind::Rebind
    )
}

fn origin_of<'a, 'm>(sender: Sender<'a, 'm>) -> Origin<'a, 'm> {
    Origin {
        message: Some(sender.message),
        relay: sender.relay,
        packet: sender.packet,
    }
}

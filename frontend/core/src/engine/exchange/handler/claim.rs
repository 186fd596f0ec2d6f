//! Decides whether this frontend answers a message now or holds it.
//!
//! This step chooses the logical server and gathers the inputs for [`decide`]. It holds messages that the partner
//! should answer, and those whose client must first be looked up in the store.
//!
//! A Release or Decline is held with a digest of the leases that it would end. An unchanged digest means that neither
//! partner has reported anything about them, which can happen if the partner is live but receives no client traffic
//! (RFC 7031 §4.7). The digest is keyed, and meaningless outside this process.

use super::trigger::Trigger;
use super::{Handler, trace_event};
use crate::codec::{ClientMessage, Discard, IaKind, MessageKind};
use crate::engine::counters::Cause;
use crate::engine::exchange::config::topology::LinkAndServer;
use crate::engine::exchange::locate::Location;
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::exchange::responder::hold_queue::{HoldOutcome, WaitReason};
use crate::engine::exchange::responder::selection::{
    Claim, ClientIdentity, Decision, Selection, choose_server, decide,
};
use crate::engine::leases::{IaRef, ServiceStatus};
use crate::engine::packet::Packet;
use leasehold_proto::network::BucketMode;
use leasehold_proto::types::{Iaid, LinkId};
use std::hash::Hasher as _;
use std::time::Duration;

/// A copy that arrives within this time took another path and is not a retransmission. The first retransmission comes
/// after at least 0.9 s (RFC 9915 §15).
pub(super) const DUPLICATE_WINDOW: Duration = Duration::from_millis(250);

/// Elapsed Time saturates at this value.
const ELAPSED_MS_MAX: u32 = 655_350;

impl Handler<'_> {
    /// Finds the message's logical server and decides whether to answer for it now. Returns `None` if the message is
    /// held instead.
    pub(super) fn claim<'t>(
        &mut self,
        Location { topology, link }: Location<'t>,
        Sender { message, relay, packet }: Sender<'_, '_>,
        identity: &ClientIdentity<'_>,
        trigger: Trigger<'_>,
    ) -> Result<Option<Claim<'t>>, Discard> {
        let server = choose_server(topology, message, link, identity, |lease| {
            self.leases.records().is_reserved(lease)
        })?;
        let at = LinkAndServer { topology, link, server };
        self.trace.update(|event| trace_event::server(event, at.relationship()));
        if trigger == Trigger::Arrived {
            let (hash, relationship) = (self.exchange.message_hash, at.relationship().id);
            let was_awaited =
                self.exchange.reconfigures.on_message(hash, relationship, at.link_id(), message);
            self.counters.reconfigures_answered += u64::from(was_awaited);
        }
        let mut claimed =
            Claim { at, key: message_key(identity.hash, message), cause: None, went_unanswered: false };
        match trigger {
            Trigger::LookedUp
            | Trigger::RetryClaims
            | Trigger::Decided
            | Trigger::Undecided
            | Trigger::RangeGranted { .. }
            | Trigger::RangeTimeout { .. } => {}
            Trigger::UpdateWaitEnded { read, cause, went_unanswered } => {
                // The partner's Reply may not reach the client, so answer anyway unless an IA could get a second
                // lease. That is possible if the partner assigned less than the client asked for.
                if self.partner_has_answered(at.link_id(), message, read)
                    && !self.may_get_two_leases(at, message)
                {
                    return Err(Discard::NotOurs);
                }
                (claimed.cause, claimed.went_unanswered) = (Some(cause), went_unanswered);
                if self.hold_for_catch_up(&claimed, message, packet)
                    || self.hold_for_lookup(&claimed, message, packet)
                {
                    return Ok(None);
                }
            }
            Trigger::Unhandled(before) => {
                if self.release_digest(at.link_id(), message) != Some(before) {
                    return Err(Discard::NotOurs);
                }
                (claimed.cause, claimed.went_unanswered) = (Some(Cause::Unhandled), true);
            }
            Trigger::Arrived | Trigger::CaughtUp { .. } | Trigger::StatusChanged { .. } => {
                let is_deferred = matches!(trigger, Trigger::StatusChanged { .. });
                let relay = relay.map(|_| packet.source.to_bits());
                let mut selection = self.selection_for(at, identity.bytes(), relay);
                let interrupted_since = self.leases.session().interrupted_since(self.now, selection.partner);
                selection.offered = self.offered_by(at, selection.partner, message);
                selection.offered_while_interrupted = self.is_offered_while_interrupted(
                    at,
                    (message, identity.hash, trigger == Trigger::Arrived),
                    (selection.offered, interrupted_since),
                );
                selection.elapsed_ms = message.elapsed_ms();
                selection.retransmitted = match self.exchange.hold_queue.find(claimed.key) {
                    Some((since, WaitReason::Partner { .. })) => {
                        self.now.saturating_since(since) >= DUPLICATE_WINDOW
                    }
                    _ => trigger == Trigger::CaughtUp { retransmitted: true },
                };
                if let Trigger::StatusChanged { deferred_to, .. } = trigger
                    && selection.partner != Some(deferred_to)
                {
                    // The previous partner may have dropped the message, and its replacement did too, because it was
                    // not yet a partner.
                    selection.partner_status.is_live = false;
                }
                match decide(&selection) {
                    Decision::Answer(why) => claimed.cause = Some(why),
                    Decision::Defer if is_deferred => return Ok(None),
                    Decision::Defer => {
                        let bucket = selection.bucket;
                        self.trace.note(|| format!("bucket {bucket}: the partner is preferred and is up"));
                        return self.defer_to_partner(&claimed, packet, message).map(|()| None);
                    }
                }
                claimed.went_unanswered = partner_missed(&selection, &claimed, message);
                let awaits_update = matches!(trigger, Trigger::StatusChanged { awaits_update: true, .. });
                if let Some(cause) = claimed.cause
                    && (awaits_update || self.partner_may_answer(&selection, cause, message))
                    && interrupted_since.is_none()
                    && self.may_get_two_leases(at, message)
                {
                    let keeps_waiting = is_deferred && matches!(cause, Cause::Elapsed | Cause::Retransmitted)
                        || awaits_update
                        || matches!(
                            self.exchange.hold_queue.find(claimed.key),
                            Some((_, WaitReason::BindingUpdate { .. }))
                        );
                    if keeps_waiting || self.hold_for_update(&claimed, cause, (message, packet)) {
                        return Ok(None);
                    }
                }
                if !matches!(trigger, Trigger::CaughtUp { .. })
                    && self.hold_for_catch_up(&claimed, message, packet)
                {
                    return Ok(None);
                }
                if self.hold_for_lookup(&claimed, message, packet) {
                    return Ok(None);
                }
            }
        }
        // This answer also covers any earlier copy that was deferred to the partner.
        self.exchange.hold_queue.remove(claimed.key);
        Ok(Some(claimed))
    }

    /// The inputs to responder selection that do not depend on the message. `relay` is the datagram's source address
    /// if it was relayed.
    pub(super) fn selection_for<'t>(
        &self,
        at: LinkAndServer<'t>,
        client: &[u8],
        relay: Option<u128>,
    ) -> Selection<'t> {
        let (relationship, link) = (at.relationship(), at.link_id());
        let partner = relationship.partner_of(self.leases.session().frontend());
        // In hot standby the primary owns all buckets, so skip the hash.
        let needs_bucket = relationship.buckets == BucketMode::LoadBalancing || self.trace.is_enabled();
        Selection {
            relationship,
            partner,
            own_status: self.leases.session().own_service(link, relay),
            partner_status: partner.map_or(ServiceStatus::HEALTHY, |partner| {
                self.leases.session().service_of(partner, link, relay)
            }),
            bucket: if needs_bucket { at.topology.bucket_key(at.server).bucket(client) } else { 0 },
            offered: None,
            offered_while_interrupted: false,
            elapsed_ms: 0,
            retransmitted: false,
        }
    }

    /// Holds a message in case the partner is down or does not yet know that it is the partner. An existing copy is
    /// left unchanged, so that it keeps its age.
    fn defer_to_partner(
        &mut self,
        claimed: &Claim<'_>,
        packet: &Packet<'_>,
        message: &ClientMessage<'_>,
    ) -> Result<(), Discard> {
        let Claim { at, key, .. } = claimed;
        if self.exchange.hold_queue.find(*key).is_some() {
            return Ok(());
        }
        if matches!(message.kind, MessageKind::Renew | MessageKind::Rebind)
            && self.exchange.new_partners.is_new(self.now, at.relationship().id)
            && self.leases.session().is_connected()
            && self.hold_for_update(claimed, Cause::NewPartner, (message, packet))
        {
            return Ok(());
        }
        let partner =
            at.relationship().partner_of(self.leases.session().frontend()).ok_or(Discard::NotOurs)?;
        let (partner, link) = (partner.clone(), at.link_id());
        let digest = self.release_digest(link, message);
        let is_held = self.hold(*key, WaitReason::Partner { partner, link, digest }, packet);
        if is_held { Ok(()) } else { Err(Discard::NotOurs) }
    }

    /// Looks up an unknown client in the store while leases are loading. Returns whether the message is held for the
    /// result.
    fn hold_for_lookup(
        &mut self,
        Claim { at, key, .. }: &Claim<'_>,
        message: &ClientMessage<'_>,
        packet: &Packet<'_>,
    ) -> bool {
        let needs_leases = match message.kind {
            MessageKind::Confirm | MessageKind::AddrRegInform => false,
            // The options in its answer depend on the client's leases.
            MessageKind::InformationRequest => at.topology.options.has_pool_options(),
            _ => true,
        };
        let (Some(duid), link) = (message.client_id, at.link_id()) else { return false };
        if !needs_leases || self.leases.session().is_loaded() {
            return false;
        }
        if !self.leases.lookup_pending_or_request(link, duid) {
            return false;
        }
        if matches!(self.exchange.hold_queue.find(*key), Some((_, WaitReason::Lookup(_)))) {
            return true;
        }
        let client = self.leases.records().client_hash(link, duid);
        self.hold(*key, WaitReason::Lookup(client), packet)
    }

    /// Holds a message. Returns whether there was room.
    pub(super) fn hold(&mut self, key: u64, waiting: WaitReason, packet: &Packet<'_>) -> bool {
        self.trace.update(|event| trace_event::wait_reason(event, &waiting));
        match self.exchange.hold_queue.hold(self.now, key, waiting, packet) {
            HoldOutcome::Refused => return false,
            HoldOutcome::EvictedOldest => self.counters.held_dropped += 1,
            HoldOutcome::Stored => {}
        }
        self.counters.held += 1;
        true
    }

    /// A digest of the Active leases that a Release or Decline would end. `None` for other messages, or if there are
    /// no such leases.
    fn release_digest(&self, link: LinkId, message: &ClientMessage<'_>) -> Option<u64> {
        let ends = |kind: IaKind| match message.kind {
            MessageKind::Release => true,
            MessageKind::Decline => kind == IaKind::Na,
            _ => false,
        };
        let duid = message.client_id?;
        let mut hash = self.exchange.message_hash;
        let mut any = false;
        for ia in message.ias.iter().filter(|ia| ends(ia.kind)) {
            let ia_ref =
                IaRef { link, duid, kind: ia.kind, iaid: Iaid(ia.iaid), client_hash: None, limits: None };
            for prefix in listed_prefixes(ia) {
                let Some((version, valid_until)) = self.leases.records().version_of(ia_ref, prefix) else {
                    continue;
                };
                any = true;
                hash.write(&prefix.bits().to_be_bytes());
                hash.write(&[prefix.len_bits()]);
                hash.write(&version.0.to_be_bytes());
                hash.write(&valid_until.as_millis().to_be_bytes());
            }
        }
        any.then(|| hash.finish())
    }
}

/// Whether the partner failed to answer: the message is a retransmission, and the partner receives traffic from its
/// relay.
///
/// The Elapsed Time of a message addressed to this server is evidence too, because a Renew is retransmitted only
/// after ten seconds. The maximum value is ignored, since some clients always send it.
fn partner_missed(
    selection: &Selection<'_>,
    Claim { cause, .. }: &Claim<'_>,
    message: &ClientMessage<'_>,
) -> bool {
    let trusts_elapsed = message.server_id.is_some() && selection.elapsed_ms < ELAPSED_MS_MAX;
    let is_retransmission = match cause {
        Some(Cause::Retransmitted) => true,
        Some(Cause::Elapsed) => selection.retransmitted || trusts_elapsed,
        _ => false,
    };
    is_retransmission && selection.partner_status.sees_relay
}

/// Identifies a message by client, type and transaction ID. `client` is a keyed hash, so an attacker cannot make
/// different clients' messages collide.
pub(super) fn message_key(client: u64, message: &ClientMessage<'_>) -> u64 {
    let [x0, x1, x2] = message.transaction_id.0;
    client ^ u64::from(u32::from_be_bytes([message.kind.to_wire(), x0, x1, x2]))
}

//! Avoids duplicate leases when both partners receive a message.
//!
//! Infers from the message and the records whether the partner made the offer or has already answered. `responder`
//! makes the decision.

use super::Handler;
use crate::codec::{ClientMessage, MessageKind};
use crate::engine::counters::Cause;
use crate::engine::exchange::config::topology::LinkAndServer;
use crate::engine::exchange::message::{listed_prefix, listed_prefixes};
use crate::engine::exchange::responder::hold_queue::WaitReason;
use crate::engine::exchange::responder::selection::{Claim, OfferedBy, Selection};
use crate::engine::leases::{IaRef, Owner};
use crate::engine::packet::Packet;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::Answering;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, Iaid, LinkId, LogIndex, Prefix};

impl Handler<'_> {
    /// The partner that owns the ranges of the leases listed in a Request or Solicit. If both own some, leases that
    /// are already assigned are ignored, because either partner may extend them. `None` if that is still
    /// inconclusive.
    ///
    /// Limitation: with load balancing, if a client requests an address whose assignment to another client is not
    /// committed yet, each partner may defer to the other until the client retransmits.
    pub(super) fn offered_by(
        &self,
        at: LinkAndServer<'_>,
        partner: Option<&FrontendId>,
        message: &ClientMessage<'_>,
    ) -> Option<OfferedBy> {
        let partner = partner?;
        let is_request = message.kind == MessageKind::Request;
        if !(is_request || message.kind == MessageKind::Solicit)
            || at.relationship().answering == Answering::Any
        {
            return None;
        }
        if is_request && !self.leases.session().is_connected() {
            let mut listed = listed_by_ia(at.link_id(), message);
            if listed.any(|(ia, prefix)| {
                self.leases.records().has_ended(ia, prefix) && !self.leases.records().is_reserved(prefix)
            }) {
                return Some(OfferedBy::Partner);
            }
        }
        let requested =
            message.ias.iter().flat_map(|ia| ia.leases()).filter_map(|lease| listed_prefix(&lease));
        // Either partner may assign a fixed lease, so the owner of its range is irrelevant.
        let requested = requested.filter(|prefix| !self.leases.records().is_reserved(*prefix));
        // Ignore free leases: only one partner may know their previous client, and both must reach the same decision.
        let is_held = |prefix| {
            self.leases
                .records()
                .binding_and_state(prefix)
                .is_some_and(|(_, state)| state != LeaseState::Free)
        };
        // A Solicit lists the client's previous leases. Either partner can offer those that it still holds.
        let requested = requested.filter(|prefix| is_request || !is_held(*prefix));
        let owner_of = |prefix| match self.leases.owner_of(prefix) {
            Owner::Me => Some(OfferedBy::Me),
            Owner::Partner(owner) if owner == partner => Some(OfferedBy::Partner),
            // A disconnected frontend misses grants to its partner. Either partner may offer a recorded lease.
            Owner::Nobody
                if is_request
                    && !self.leases.session().is_connected()
                    && self.leases.own_network().pool_of(prefix).is_some() =>
            {
                (!is_held(prefix)).then_some(OfferedBy::Partner)
            }
            _ => None,
        };
        let mut owners = requested.clone().filter_map(owner_of);
        let first = owners.next()?;
        if owners.all(|owner| owner == first) {
            return Some(first);
        }
        let new = requested.filter(|prefix| !is_held(*prefix));
        let mut owners = new.filter_map(owner_of);
        let first = owners.next()?;
        owners.all(|owner| owner == first).then_some(first)
    }

    /// Whether the partner offered the requested address during an interruption, when the store cannot confirm that
    /// it is running (see the `offers` module).
    pub(super) fn is_offered_while_interrupted(
        &mut self,
        at: LinkAndServer<'_>,
        (message, client, is_new): (&ClientMessage<'_>, u64, bool),
        (offered, interrupted_since): (Option<OfferedBy>, Option<LocalTime>),
    ) -> bool {
        let (relationship, offers) = (at.relationship().id, &mut self.exchange.partner_offers);
        let Some(since) = interrupted_since else {
            offers.clear(self.now, relationship);
            // The partner has answered the deferred message, although its update may not have arrived yet.
            return !is_new
                && offered == Some(OfferedBy::Partner)
                && offers.chose_partner(relationship, client);
        };
        if message.kind == MessageKind::Solicit {
            let chose_partner = offers.chose_partner(relationship, client);
            // A Solicit held since before the interruption may have got its offer before the partner failed.
            if is_new {
                offers.record_solicit(relationship, client);
            }
            return chose_partner
                && !ias_of(at.link_id(), message).any(|ia| self.leases.records().has_lease(ia));
        }
        if offered == Some(OfferedBy::Partner) && offers.should_defer(self.now, since, relationship, client) {
            return !listed_by_ia(at.link_id(), message).any(|(ia, prefix)| self.may_offer_again(ia, prefix));
        }
        false
    }

    /// Whether this frontend can offer an IA its previous lease. Reviving an ended lease requires the store (R7).
    fn may_offer_again(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.leases.records().has_record_of(ia, prefix)
            && (self.leases.session().is_connected() || !self.leases.records().has_ended(ia, prefix))
    }

    /// Whether the partner might also answer a message that this frontend answers for `cause`.
    ///
    /// Limitation: partners receive a change of link or liveness status milliseconds apart. Both may answer a new
    /// client in that window, and R9 releases the second lease.
    #[inline]
    pub(super) fn partner_may_answer(
        &self,
        selection: &Selection<'_>,
        cause: Cause,
        message: &ClientMessage<'_>,
    ) -> bool {
        // For a late message, the partner waits for a binding update. If both waited, both would answer.
        let is_early =
            selection.elapsed_ms <= selection.relationship.takeover_after_ms && !selection.retransmitted;
        match cause {
            Cause::Elapsed | Cause::Retransmitted => true,
            // The partner has just made the offer, and may not yet know that it should stay silent.
            Cause::PartnerLinkDown | Cause::RelayUnseen => {
                is_early
                    && message.kind == MessageKind::Request
                    && selection.offered == Some(OfferedBy::Partner)
            }
            Cause::Bucket | Cause::RangeOwner => {
                is_early && self.leases.session().was_recently_down(self.now)
            }
            _ => false,
        }
    }

    /// Whether an IA could get two leases if both partners answered: it has no recorded lease, and the response would
    /// assign one.
    pub(super) fn may_get_two_leases(&self, at: LinkAndServer<'_>, message: &ClientMessage<'_>) -> bool {
        let assigns = match message.kind {
            MessageKind::Solicit => message.rapid_commit && at.topology.link(at.link).rapid_commit,
            MessageKind::Request | MessageKind::Renew | MessageKind::Rebind => true,
            _ => false,
        };
        let mut ias = ias_of(at.link_id(), message).zip(&message.ias);
        assigns
            && ias.any(|(ia, sent)| {
                !self.leases.records().has_lease(ia)
                    && !listed_prefixes(sent).any(|prefix| self.leases.records().has_fixed(ia, prefix))
            })
    }

    /// Holds a message during a catch-up if necessary. Returns whether it was held.
    #[inline]
    pub(super) fn hold_for_catch_up(
        &mut self,
        claimed: &Claim<'_>,
        message: &ClientMessage<'_>,
        packet: &Packet<'_>,
    ) -> bool {
        self.leases.session().is_catching_up(self.now)
            && self.needs_to_catch_up(claimed, message)
            && self.hold(
                claimed.key,
                WaitReason::CatchUp { retransmitted: claimed.cause == Some(Cause::Retransmitted) },
                packet,
            )
    }

    /// Whether a message must wait for the catch-up: the partner may have assigned the client a lease, or nothing can
    /// be promised until the store responds.
    #[cold]
    fn needs_to_catch_up(&self, claimed: &Claim<'_>, message: &ClientMessage<'_>) -> bool {
        let has_one_responder = !matches!(claimed.cause, Some(Cause::Standalone | Cause::Any));
        let wants_leases = matches!(
            message.kind,
            MessageKind::Solicit | MessageKind::Request | MessageKind::Renew | MessageKind::Rebind
        );
        // An Advertise triggers an immediate Request, and the partner may not yet know that this frontend is back.
        has_one_responder
            && (message.kind == MessageKind::Solicit || self.may_get_two_leases(claimed.at, message))
            || wants_leases && self.leases.session().cluster_time_at_most(self.now).is_none()
    }

    /// Whether the message's bindings have changed after log index `read`. Release and Decline use a digest instead
    /// ([`Trigger::Unhandled`]).
    pub(super) fn partner_has_answered(
        &self,
        link: LinkId,
        message: &ClientMessage<'_>,
        read: LogIndex,
    ) -> bool {
        !matches!(message.kind, MessageKind::Release | MessageKind::Decline)
            && self.leases.records().has_changed_since(ias_of(link, message), read)
    }

    /// Holds a message that the partner may have answered, until its binding update has had time to arrive.
    pub(super) fn hold_for_update(
        &mut self,
        claimed: &Claim<'_>,
        cause: Cause,
        (message, packet): (&ClientMessage<'_>, &Packet<'_>),
    ) -> bool {
        let Claim { at, key, went_unanswered, .. } = *claimed;
        let Some(partner) = at.relationship().partner_of(self.leases.session().frontend()).cloned() else {
            return false;
        };
        let link = at.link_id();
        // This frontend's own pending update would be mistaken for the partner's.
        let has_pending = self.leases.records().has_pending_updates(ias_of(link, message));
        let read = if has_pending { LogIndex(u64::MAX) } else { self.leases.session().events_read() };
        self.hold(key, WaitReason::BindingUpdate { partner, link, read, cause, went_unanswered }, packet)
    }
}

fn ias_of<'m>(link: LinkId, message: &'m ClientMessage<'_>) -> impl Iterator<Item = IaRef<'m>> {
    let duid = message.client_id.unwrap_or_default();
    message.ias.iter().map(move |ia| IaRef {
        link,
        duid,
        kind: ia.kind,
        iaid: Iaid(ia.iaid),
        client_hash: None,
        limits: None,
    })
}

/// The leases listed in a message, each with its IA.
fn listed_by_ia<'m>(
    link: LinkId,
    message: &'m ClientMessage<'_>,
) -> impl Iterator<Item = (IaRef<'m>, Prefix)> {
    ias_of(link, message)
        .zip(&message.ias)
        .flat_map(|(ia_ref, ia)| listed_prefixes(ia).map(move |prefix| (ia_ref, prefix)))
}

//! That a client gets one lease and not two, although both partners hear it.
//!
//! Owns what a message and the records show of the partner: that it offered the address which the client requests, or
//! that it has answered already. Does not decide who answers (`turn`).

use super::claim::{Claimed, LinkAndServer};
use super::context::{named, names};
use super::desk::Desk;
use super::parked::Waiting;
use super::turn::{OfferedBy, Turn};
use crate::codec::{ClientMessage, MessageKind};
use crate::engine::leases::{IaRef, Owner};
use crate::engine::{Cause, Packet, ReplySink};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::Answering;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{FrontendId, Iaid, LinkId, LogIndex, Prefix};

impl<S: ReplySink> Desk<'_, S> {
    /// For a Request or Solicit: who owns the ranges of the leases that it names, as far as they lie in ranges of
    /// either partner. If each owns one, the offer lists a lease that the client has already, which either may extend.
    /// Then the others count. `None` if they tell nothing either.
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
        if is_request && !self.leases.is_connected() {
            let mut named = named_by_ia(at.link_id(), message);
            if named.any(|(ia, prefix)| self.leases.has_ended(ia, prefix) && !self.leases.is_reserved(prefix))
            {
                return Some(OfferedBy::Partner);
            }
        }
        let asked_for = message.ias.iter().flat_map(|ia| ia.leases()).filter_map(|lease| named(&lease));
        // Both partners may give a fixed lease, so the owner of its range does not matter.
        let asked_for = asked_for.filter(|prefix| !self.leases.is_reserved(*prefix));
        // Free leases do not count. Only one of the partners may know who had them last, and both must decide alike.
        let is_held =
            |prefix| self.leases.holder_of(prefix).is_some_and(|(_, state)| state != LeaseState::Free);
        // A Solicit names what the client had once. If it holds that still, either partner can offer it.
        let asked_for = asked_for.filter(|prefix| is_request || !is_held(*prefix));
        let owner_of = |prefix| match self.leases.owner_of(prefix) {
            Owner::Me => Some(OfferedBy::Me),
            Owner::Partner(owner) if owner == partner => Some(OfferedBy::Partner),
            // Cut off, this frontend does not hear of ranges that its partner is granted. Either may offer a lease on
            // record.
            Owner::Nobody
                if is_request && !self.leases.is_connected() && self.leases.pool_of(prefix).is_some() =>
            {
                (!is_held(prefix)).then_some(OfferedBy::Partner)
            }
            _ => None,
        };
        let mut owners = asked_for.clone().filter_map(owner_of);
        let first = owners.next()?;
        if owners.all(|owner| owner == first) {
            return Some(first);
        }
        let new = asked_for.filter(|prefix| !is_held(*prefix));
        let mut owners = new.filter_map(owner_of);
        let first = owners.next()?;
        owners.all(|owner| owner == first).then_some(first)
    }

    /// Whether a client that requests an address of the partner has it from the partner, although the store cannot tell
    /// that the partner lives (`offers`).
    pub(super) fn is_offered_apart(
        &mut self,
        at: LinkAndServer<'_>,
        (message, client, is_new): (&ClientMessage<'_>, u64, bool),
        (offered, apart_since): (Option<OfferedBy>, Option<LocalTime>),
    ) -> bool {
        let (relationship, offers) = (at.relationship().id, &mut self.exchange.offers_apart);
        let Some(since) = apart_since else {
            offers.forget(self.now, relationship);
            // The partner has answered what was left to it, though the store may not have said so yet.
            return !is_new
                && offered == Some(OfferedBy::Partner)
                && offers.chose_partner(relationship, client);
        };
        if message.kind == MessageKind::Solicit {
            let chose_partner = offers.chose_partner(relationship, client);
            // One that waited here since before the loss may have an offer from the partner that is gone.
            if is_new {
                offers.solicits(relationship, client);
            }
            return chose_partner && !ias_of(at.link_id(), message).any(|ia| self.leases.has_lease(ia));
        }
        if offered == Some(OfferedBy::Partner) && offers.leaves(self.now, since, relationship, client) {
            return !named_by_ia(at.link_id(), message).any(|(ia, prefix)| self.may_offer_again(ia, prefix));
        }
        false
    }

    /// Whether this frontend can offer an IA a lease that the IA had before. A lease that has ended needs the store's
    /// consent (R7).
    fn may_offer_again(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.leases.has_record_of(ia, prefix)
            && (self.leases.is_connected() || !self.leases.has_ended(ia, prefix))
    }

    /// Whether the partner may answer a message too, which this frontend answers for this cause.
    ///
    /// Limitation: partners receive a change of link or liveness status milliseconds apart. Both may answer a new
    /// client in that window, and R9 releases the second lease.
    #[inline]
    pub(super) fn is_in_doubt(&self, turn: &Turn<'_>, cause: Cause, message: &ClientMessage<'_>) -> bool {
        // With a late message the partner waits for a sign. Were both to wait, both would answer.
        let is_early = turn.elapsed_ms <= turn.relationship.takeover_after_ms && !turn.seen_again;
        match cause {
            Cause::Elapsed | Cause::SeenAgain => true,
            // The partner made the offer a moment ago, and may not have read yet that it is to be silent.
            Cause::PartnerLinkDown | Cause::RelayUnheard => {
                is_early && message.kind == MessageKind::Request && turn.offered == Some(OfferedBy::Partner)
            }
            Cause::Bucket | Cause::RangeOwner => is_early && self.leases.was_just_lost(self.now),
            _ => false,
        }
    }

    /// Whether the client may get a second lease for an IA if both partners answer: it has none on record, and the
    /// answer is to give it one.
    pub(super) fn may_get_two_leases(&self, at: LinkAndServer<'_>, message: &ClientMessage<'_>) -> bool {
        let gives = match message.kind {
            MessageKind::Solicit => message.rapid_commit && at.topology.link(at.link).rapid_commit,
            MessageKind::Request | MessageKind::Renew | MessageKind::Rebind => true,
            _ => false,
        };
        let mut ias = ias_of(at.link_id(), message).zip(&message.ias);
        gives
            && ias.any(|(ia, sent)| {
                !self.leases.has_lease(ia) && !names(sent).any(|prefix| self.leases.has_fixed(ia, prefix))
            })
    }

    /// Parks a message while this frontend catches up, if it needs that.
    #[inline]
    pub(super) fn waits_to_catch_up(
        &mut self,
        claimed: &Claimed<'_>,
        message: &ClientMessage<'_>,
        packet: &Packet<'_>,
    ) -> bool {
        self.leases.is_catching_up(self.now)
            && self.needs_to_catch_up(claimed, message)
            && self.park(
                claimed.key,
                Waiting::CatchUp { seen_again: claimed.cause == Some(Cause::SeenAgain) },
                packet,
            )
    }

    /// Whether a message is to wait while this frontend catches up: the partner may have given the client a lease, or
    /// nothing can be promised before the store has answered.
    #[cold]
    fn needs_to_catch_up(&self, claimed: &Claimed<'_>, message: &ClientMessage<'_>) -> bool {
        let takes_turns = !matches!(claimed.cause, Some(Cause::Standalone | Cause::Any));
        let asks = matches!(
            message.kind,
            MessageKind::Solicit | MessageKind::Request | MessageKind::Renew | MessageKind::Rebind
        );
        // An Advertise brings a Request at once, and the partner may not know yet that this frontend is back.
        takes_turns && (message.kind == MessageKind::Solicit || self.may_get_two_leases(claimed.at, message))
            || asks && self.leases.cluster_time_at_most(self.now).is_none()
    }

    /// Whether leases that this message asks for have changed since this much was read of the store's events. Releases
    /// and Declines are judged by what they end ([`Occasion::Unhandled`]).
    pub(super) fn partner_has_answered(
        &self,
        link: LinkId,
        message: &ClientMessage<'_>,
        read: LogIndex,
    ) -> bool {
        !matches!(message.kind, MessageKind::Release | MessageKind::Decline)
            && self.leases.has_changed_since(ias_of(link, message), read)
    }

    /// Parks a message that the partner may have answered, until the store has had time to say so.
    pub(super) fn wait_for_sign(
        &mut self,
        claimed: &Claimed<'_>,
        cause: Cause,
        (message, packet): (&ClientMessage<'_>, &Packet<'_>),
    ) -> bool {
        let Claimed { at, key, went_unanswered, .. } = *claimed;
        let Some(partner) = at.relationship().partner_of(self.leases.frontend()).cloned() else {
            return false;
        };
        let link = at.link_id();
        // What this frontend itself is telling the store would look like a sign of the partner.
        let is_telling = self.leases.is_telling_of(ias_of(link, message));
        let read = if is_telling { LogIndex(u64::MAX) } else { self.leases.events_read() };
        self.park(key, Waiting::Sign { partner, link, read, cause, went_unanswered }, packet)
    }
}

/// The IAs of a message.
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

/// The leases that a message names, each with its IA.
fn named_by_ia<'m>(
    link: LinkId,
    message: &'m ClientMessage<'_>,
) -> impl Iterator<Item = (IaRef<'m>, Prefix)> {
    ias_of(link, message).zip(&message.ias).flat_map(|(name, ia)| names(ia).map(move |prefix| (name, prefix)))
}

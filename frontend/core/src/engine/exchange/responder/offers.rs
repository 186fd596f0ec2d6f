//! Works out which partner made the offer that a client requests. Normally the owner of the range shows it.
//!
//! While either partner is disconnected from the store, only client messages show that both are serving. If a client
//! solicits during that time and then requests an address from the partner's ranges, the partner made the offer and
//! must be running. The same holds for a Request several seconds into the interruption, even if its Solicit was not
//! seen here. Such a Request is deferred for a few seconds, so that the client does not get two leases.
//!
//! A client that solicited before the interruption is answered immediately, or at its first retransmission if this
//! frontend has just lost its leader too. If a client solicits again after a
//! deferred Request, the partner has its lease and gets a head start.
//!
//! Each relationship tracks a bounded number of clients, by hash. The oldest are evicted, and then answered
//! immediately.

use super::recent::RecentMap;
use super::selection::{OfferedBy, Selection};
use crate::codec::{ClientMessage, MessageKind};
use crate::engine::exchange::config::topology::LinkAndServer;
use crate::engine::exchange::message::{ias_of, listed_by_ia, listed_prefix};
use crate::engine::leases::{ClientLine, IaRef, Leases, Owner};
use leasehold_model::network::Answering;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, Prefix, RelationshipId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a client's Requests are deferred. It retransmits after one, three and seven seconds.
///
/// Both partners may still assign a lease (R9) if three Requests or Replies in a row are lost, or if the client adds
/// an IA in a Renew.
pub(super) const DEFER_DURATION: Duration = Duration::from_secs(5);
/// A client sends its Request within this time after the Advertise. Some wait a second for better offers.
const REQUEST_DELAY_MAX: Duration = Duration::from_secs(3);

/// Tracked clients, by relationship.
#[derive(Debug, Default)]
pub(crate) struct PartnerOffers(BTreeMap<RelationshipId, Clients>);

/// The clients of one relationship.
#[derive(Debug, Default)]
struct Clients {
    /// The time of each client's first Request since it solicited.
    requested: RecentMap<Option<LocalTime>>,
    /// A deferred Request may still be held until this time.
    held_until: LocalTime,
}

/// A message that is being handled.
#[derive(Clone, Copy)]
pub(crate) struct Incoming<'a, 'm> {
    pub(crate) message: &'a ClientMessage<'m>,
    /// The client's keyed hash.
    pub(crate) client: u64,
    /// False if the message is resumed after a hold.
    pub(crate) is_new: bool,
}

impl PartnerOffers {
    /// Whether the partner offered the requested address during an interruption, when the store cannot confirm that
    /// it is running.
    pub(crate) fn is_offered_while_interrupted(
        &mut self,
        now: LocalTime,
        leases: &Leases,
        at: LinkAndServer<'_>,
        incoming: Incoming<'_, '_>,
        line: Option<&ClientLine>,
        selection: &Selection<'_>,
    ) -> bool {
        let Incoming {
            message,
            client,
            is_new,
        } = incoming;
        let relationship = at.relationship().id;
        let offered = selection.offered;
        let is_first = !selection.attempt.is_retransmission(at.relationship());

        let Some(since) = leases.session().interrupted_since(now, selection.partner) else {
            self.clear(now, relationship);
            // The partner has answered the deferred message, although its update may not have arrived yet.
            return !is_new
                && offered == Some(OfferedBy::Partner)
                && self.chose_partner(relationship, client);
        };

        if message.kind == MessageKind::Solicit {
            let chose_partner = self.chose_partner(relationship, client);
            // A Solicit held since before the interruption may have got its offer before the partner failed.
            if is_new {
                self.record_solicit(relationship, client);
            }

            // Only the owner of its range can give a returning client its previous lease.
            if offered == Some(OfferedBy::Partner) && is_first {
                return true;
            }
            return chose_partner
                && !ias_of(at.link_id(), message).any(|ia| leases.records().has_lease(ia));
        }

        let may_be_partitioned = is_first && leases.session().was_recently_disconnected(now);
        if offered == Some(OfferedBy::Partner)
            && (self.should_defer(now, since, relationship, client) || may_be_partitioned)
        {
            return !listed_by_ia(at.link_id(), message)
                .any(|(ia, prefix)| may_offer_again(leases, IaRef { line, ..ia }, prefix));
        }
        false
    }

    /// Drops a relationship's clients once communication is restored, unless a Request may still be held.
    fn clear(&mut self, now: LocalTime, relationship: RelationshipId) {
        if self
            .0
            .get(&relationship)
            .is_some_and(|clients| now >= clients.held_until)
        {
            self.0.remove(&relationship);
        }
    }

    /// Whether a client has requested one of the partner's addresses since it last solicited.
    fn chose_partner(&self, relationship: RelationshipId, client: u64) -> bool {
        self.0
            .get(&relationship)
            .and_then(|all| all.requested.get(client))
            .is_some_and(Option::is_some)
    }

    /// Records a Solicit received during an interruption.
    fn record_solicit(&mut self, relationship: RelationshipId, client: u64) {
        self.0
            .entry(relationship)
            .or_default()
            .requested
            .insert(client, None);
    }

    /// Whether to defer a Request for one of the partner's addresses. `since` is the start of the interruption.
    fn should_defer(
        &mut self,
        now: LocalTime,
        since: LocalTime,
        relationship: RelationshipId,
        client: u64,
    ) -> bool {
        let clients = self.0.entry(relationship).or_default();
        clients.held_until = now + DEFER_DURATION;

        if let Some(first) = clients.requested.get_mut(client) {
            return now.saturating_since(*first.get_or_insert(now)) < DEFER_DURATION;
        }

        let is_offered_since = now.saturating_since(since) >= REQUEST_DELAY_MAX;
        if is_offered_since {
            clients.requested.insert(client, Some(now));
        }
        is_offered_since
    }
}

/// The partner that owns the ranges of the leases listed in a Request or Solicit. If both own some, leases that
/// are already assigned are ignored, because either partner may extend them. `None` if that is still
/// inconclusive. A Solicit that lists nothing goes by the client's previous lease.
///
/// Limitation: with load balancing, if a client requests an address whose assignment to another client is not
/// committed yet, each partner may defer to the other until the client retransmits.
pub(crate) fn offered_by(
    leases: &Leases,
    at: LinkAndServer<'_>,
    partner: Option<&FrontendId>,
    message: &ClientMessage<'_>,
    line: Option<&ClientLine>,
) -> Option<OfferedBy> {
    let partner = partner?;
    let is_request = message.kind == MessageKind::Request;
    if !(is_request || message.kind == MessageKind::Solicit)
        || at.relationship().answering == Answering::Any
    {
        return None;
    }

    // Reviving a lease that has ended in the store requires the store, so a disconnected frontend
    // cannot have offered it.
    if is_request && !leases.session().is_connected() {
        let mut listed = listed_by_ia(at.link_id(), message);
        if listed.any(|(ia, prefix)| {
            leases
                .records()
                .has_ended_in_store(IaRef { line, ..ia }, prefix)
                && !leases.records().is_reserved(prefix)
        }) {
            return Some(OfferedBy::Partner);
        }
    }

    let requested = message
        .ias
        .iter()
        .flat_map(|ia| ia.leases())
        .filter_map(|lease| listed_prefix(&lease));
    // Either partner may assign a fixed lease, so the owner of its range is irrelevant.
    let requested = requested.filter(|prefix| !leases.records().is_reserved(*prefix));

    // Ignore free leases: only one partner may know their previous client, and both must reach the same decision.
    let is_held = |prefix| {
        leases
            .records()
            .binding_and_state(prefix)
            .is_some_and(|(_, state)| state != LeaseState::Free)
    };
    // A Solicit lists the client's previous leases. Either partner can offer those that it still holds.
    let requested = requested.filter(|prefix| is_request || !is_held(*prefix));

    let owner_of = |prefix| match leases.owner_of(prefix) {
        Owner::Me => Some(OfferedBy::Me),
        Owner::Partner(owner) if owner == partner => Some(OfferedBy::Partner),
        // A disconnected frontend misses grants to its partner. Either partner may offer a recorded lease.
        Owner::Nobody
            if is_request
                && !leases.session().is_connected()
                && leases.own_network().pool_of(prefix).is_some() =>
        {
            (!is_held(prefix)).then_some(OfferedBy::Partner)
        }
        _ => None,
    };

    let mut owners = requested.clone().filter_map(owner_of);
    let Some(first) = owners.next() else {
        return if is_request {
            None
        } else {
            owner_of(previous_lease(leases, at, message, line)?)
        };
    };

    if owners.all(|owner| owner == first) {
        return Some(first);
    }

    // Both partners own some of the leases, so only the new ones count.
    let new = requested.filter(|prefix| !is_held(*prefix));
    let mut owners = new.filter_map(owner_of);
    let first = owners.next()?;
    owners.all(|owner| owner == first).then_some(first)
}

/// The free lease that a soliciting client had last. A prefix counts before an address.
fn previous_lease(
    leases: &Leases,
    at: LinkAndServer<'_>,
    message: &ClientMessage<'_>,
    line: Option<&ClientLine>,
) -> Option<Prefix> {
    let freed = ias_of(at.link_id(), message)
        .filter_map(|ia| leases.records().last_freed(IaRef { line, ..ia }));
    let is_ours = |pool| {
        at.topology
            .pool(pool)
            .is_some_and(|pool| pool.relationship == at.relationship().id)
    };

    let usable =
        freed.filter(|lease| is_ours(lease.pool) && !leases.records().is_reserved(lease.prefix));
    usable
        .max_by_key(|lease| lease.kind)
        .map(|lease| lease.prefix)
}

/// Whether this frontend can offer an IA its previous lease. Reviving an ended lease requires the store, and a free
/// one the owner of its range (R7).
fn may_offer_again(leases: &Leases, ia: IaRef<'_>, prefix: Prefix) -> bool {
    leases.records().has_record_of(ia, prefix)
        && !leases.records().is_free(prefix)
        && (leases.session().is_connected() || !leases.records().has_ended_in_store(ia, prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_deferred_if_offer_was_made_during_interruption() {
        let one = RelationshipId(1);
        let other = RelationshipId(2);
        let at = LocalTime::from_millis;
        let mut offers = PartnerOffers::default();

        let mut should_defer =
            |now, relationship, client| offers.should_defer(at(now), at(0), relationship, client);
        assert!(!should_defer(10, one, 7), "it solicited before");
        assert!(
            should_defer(4000, one, 8),
            "its Solicit was lost on the way here"
        );
        assert!(should_defer(8900, one, 8) && !should_defer(9000, one, 8));

        offers.record_solicit(one, 7);
        let mut should_defer =
            |now, relationship, client| offers.should_defer(at(now), at(0), relationship, client);
        assert!(should_defer(20, one, 7) && !should_defer(20, other, 7));
        assert!(should_defer(3100, one, 7) && !should_defer(7100, one, 7));

        offers.record_solicit(one, 7);
        assert!(
            offers.should_defer(at(8000), at(7900), one, 7),
            "a new Solicit restarts the delay"
        );

        offers.clear(at(13_000), one);
        assert!(
            !offers.chose_partner(one, 7) && !offers.should_defer(at(13_000), at(12_900), one, 7)
        );
    }
}

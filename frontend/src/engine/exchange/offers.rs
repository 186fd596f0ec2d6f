//! Remembers which clients solicited while this frontend and its partner were out of touch.
//!
//! The store tells each partner what the other one does. While one of them is cut off from the store, only clients show
//! that both serve. If a client solicits in that time and then requests an address from the partner's ranges, the
//! partner offered it and must be alive. The same holds if that Request comes some seconds after contact was lost, even
//! if the Solicit was not heard here. The Request is left to the partner for some seconds, so that the client is not
//! given two leases. A client that solicited before contact was lost is answered at once. If a client solicits again
//! after its Request was left to the partner, the partner has its lease and gets a head start.
//!
//! Owns the set of these clients, by hash. Does not know who is cut off. The set of each relationship is bounded: the
//! oldest clients are forgotten, and answered at once.

use super::recent::Recent;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::RelationshipId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long Requests of one client are left to the partner. Why five seconds: the client sends the first copies after
/// one and three seconds, and the next one after seven.
///
/// Both partners may still assign a lease (R9) if three Requests or Replies in a row are lost, or if the client
/// adds an IA in a Renew.
const LEFT_FOR: Duration = Duration::from_secs(5);
/// A client sends its Request within this time after the Advertise. Some wait a second for better offers.
const REQUESTED_WITHIN: Duration = Duration::from_secs(3);

/// The clients of all relationships.
#[derive(Debug, Default)]
pub(super) struct OffersApart(BTreeMap<RelationshipId, Clients>);

/// The clients of one relationship.
#[derive(Debug, Default)]
struct Clients {
    /// The time of each client's first Request since it solicited.
    requested: Recent<Option<LocalTime>>,
    /// Until then a Request that was left to the partner may still be parked.
    parked_until: LocalTime,
}

impl OffersApart {
    /// Forgets the clients of a relationship whose partners are in touch again, unless a Request may still be parked.
    pub(super) fn forget(&mut self, now: LocalTime, relationship: RelationshipId) {
        if self.0.get(&relationship).is_some_and(|clients| now >= clients.parked_until) {
            self.0.remove(&relationship);
        }
    }

    /// Whether a client has requested an address of the partner since it last solicited.
    pub(super) fn chose_partner(&self, relationship: RelationshipId, client: u64) -> bool {
        self.0.get(&relationship).and_then(|all| all.requested.get(client)).is_some_and(Option::is_some)
    }

    /// Notes that a client solicits while the partners are out of touch.
    pub(super) fn solicits(&mut self, relationship: RelationshipId, client: u64) {
        self.0.entry(relationship).or_default().requested.note(client, None);
    }

    /// Whether a Request for an address of the partner is left to the partner. `since`: when the two lost touch.
    pub(super) fn leaves(
        &mut self,
        now: LocalTime,
        since: LocalTime,
        relationship: RelationshipId,
        client: u64,
    ) -> bool {
        let clients = self.0.entry(relationship).or_default();
        clients.parked_until = now + LEFT_FOR;
        if let Some(first) = clients.requested.get_mut(client) {
            return now.saturating_since(*first.get_or_insert(now)) < LEFT_FOR;
        }
        let is_offered_since = now.saturating_since(since) >= REQUESTED_WITHIN;
        if is_offered_since {
            clients.requested.note(client, Some(now));
        }
        is_offered_since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_left_for_seconds_if_the_offer_is_newer_than_the_loss() {
        let (one, other, at) = (RelationshipId(1), RelationshipId(2), LocalTime::from_millis);
        let mut offers = OffersApart::default();
        let mut leaves = |now, relationship, client| offers.leaves(at(now), at(0), relationship, client);
        assert!(!leaves(10, one, 7), "it solicited before");
        assert!(leaves(4000, one, 8), "its Solicit was lost on the way here");
        assert!(leaves(8900, one, 8) && !leaves(9000, one, 8));
        offers.solicits(one, 7);
        let mut leaves = |now, relationship, client| offers.leaves(at(now), at(0), relationship, client);
        assert!(leaves(20, one, 7) && !leaves(20, other, 7));
        assert!(leaves(3100, one, 7) && !leaves(7100, one, 7));
        offers.solicits(one, 7);
        assert!(offers.leaves(at(8000), at(7900), one, 7), "it begins anew");
        offers.forget(at(13_000), one);
        assert!(!offers.chose_partner(one, 7) && !offers.leaves(at(13_000), at(12_900), one, 7));
    }
}

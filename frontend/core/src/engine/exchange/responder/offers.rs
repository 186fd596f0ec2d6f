//! Tracks clients that solicited while communication with the partner was interrupted.
//!
//! While either partner is disconnected from the store, only client messages show that both are serving. If a client
//! solicits during that time and then requests an address from the partner's ranges, the partner made the offer and
//! must be running. The same holds for a Request several seconds into the interruption, even if its Solicit was not
//! seen here. Such a Request is deferred for a few seconds, so that the client does not get two leases.
//!
//! A client that solicited before the interruption is answered immediately. If a client solicits again after a
//! deferred Request, the partner has its lease and gets a head start.
//!
//! Each relationship tracks a bounded number of clients, by hash. The oldest are evicted, and then answered
//! immediately.

use super::recent::RecentMap;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::RelationshipId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a client's Requests are deferred. It retransmits after one, three and seven seconds.
///
/// Both partners may still assign a lease (R9) if three Requests or Replies in a row are lost, or if the client adds
/// an IA in a Renew.
const DEFER_DURATION: Duration = Duration::from_secs(5);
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

impl PartnerOffers {
    /// Drops a relationship's clients once communication is restored, unless a Request may still be held.
    pub(crate) fn clear(&mut self, now: LocalTime, relationship: RelationshipId) {
        if self.0.get(&relationship).is_some_and(|clients| now >= clients.held_until) {
            self.0.remove(&relationship);
        }
    }

    /// Whether a client has requested one of the partner's addresses since it last solicited.
    pub(crate) fn chose_partner(&self, relationship: RelationshipId, client: u64) -> bool {
        self.0.get(&relationship).and_then(|all| all.requested.get(client)).is_some_and(Option::is_some)
    }

    /// Records a Solicit received during an interruption.
    pub(crate) fn record_solicit(&mut self, relationship: RelationshipId, client: u64) {
        self.0.entry(relationship).or_default().requested.insert(client, None);
    }

    /// Whether to defer a Request for one of the partner's addresses. `since` is the start of the interruption.
    pub(crate) fn should_defer(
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_deferred_if_offer_was_made_during_interruption() {
        let (one, other, at) = (RelationshipId(1), RelationshipId(2), LocalTime::from_millis);
        let mut offers = PartnerOffers::default();
        let mut should_defer =
            |now, relationship, client| offers.should_defer(at(now), at(0), relationship, client);
        assert!(!should_defer(10, one, 7), "it solicited before");
        assert!(should_defer(4000, one, 8), "its Solicit was lost on the way here");
        assert!(should_defer(8900, one, 8) && !should_defer(9000, one, 8));
        offers.record_solicit(one, 7);
        let mut should_defer =
            |now, relationship, client| offers.should_defer(at(now), at(0), relationship, client);
        assert!(should_defer(20, one, 7) && !should_defer(20, other, 7));
        assert!(should_defer(3100, one, 7) && !should_defer(7100, one, 7));
        offers.record_solicit(one, 7);
        assert!(offers.should_defer(at(8000), at(7900), one, 7), "a new Solicit restarts the delay");
        offers.clear(at(13_000), one);
        assert!(!offers.chose_partner(one, 7) && !offers.should_defer(at(13_000), at(12_900), one, 7));
    }
}

//! Partners that joined a relationship a moment ago, and may not have read the new configuration yet.
//!
//! Frontends read a new configuration some milliseconds apart. Until the new partner has read it, the partner drops the
//! messages that are left to it, and a client retransmits a Renew or Rebind only after ten seconds. So for a while,
//! this frontend parks those messages until it sees a sign that the new partner answers.
//!
//! Owns the time at which each relationship got its partner, for as long as the partner is new.

use super::pools::Topology;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{FrontendId, RelationshipId};
use std::time::Duration;

/// How long a partner is new. Why two seconds: a frontend that reads nothing for longer counts as not live.
///
/// If both partners are replaced together, neither can cover for the other, and clients may have to retransmit.
const NEW_FOR: Duration = Duration::from_secs(2);

/// The relationships whose partner is new, and since when.
#[derive(Debug, Default)]
pub(super) struct Newcomers(Vec<(RelationshipId, LocalTime)>);

impl Newcomers {
    /// Notes which partners of a frontend are new in the configuration that has just come.
    pub(super) fn note(&mut self, now: LocalTime, me: &FrontendId, before: &Topology, after: &Topology) {
        let before = before.network();
        let partner_before = |id| before.relationship(id).and_then(|r| r.partner_of(me));
        for relationship in &after.network().relationships {
            let partner = relationship.partner_of(me);
            if partner.is_some() && partner != partner_before(relationship.id) {
                self.0.push((relationship.id, now));
            }
        }
    }

    /// Whether the partner in a relationship is new.
    #[inline]
    pub(super) fn has(&mut self, now: LocalTime, relationship: RelationshipId) -> bool {
        if self.0.is_empty() {
            return false;
        }
        self.0.retain(|(_, since)| now.saturating_since(*since) < NEW_FOR);
        self.0.iter().any(|(new, _)| *new == relationship)
    }
}

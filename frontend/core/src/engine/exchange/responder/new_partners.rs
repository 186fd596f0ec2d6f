//! Tracks partners that have just joined a relationship and may not have applied the new configuration yet.
//!
//! Frontends apply a configuration milliseconds apart. Until the new partner has, it drops the messages deferred to
//! it, and a client retransmits a Renew or Rebind only after ten seconds. For a short time, this frontend therefore
//! holds such messages and waits for a binding update from the partner.

use crate::engine::exchange::config::topology::Topology;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, RelationshipId};
use std::time::Duration;

/// How long a partner counts as new. A frontend that stalls for longer is marked down.
///
/// If both partners are replaced together, neither can cover for the other, and clients may have to retransmit.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The relationships whose partner is new, and since when.
#[derive(Debug, Default)]
pub(crate) struct NewPartners(Vec<(RelationshipId, LocalTime)>);

impl NewPartners {
    /// Records the partners that a configuration change has added.
    pub(crate) fn update(&mut self, now: LocalTime, me: &FrontendId, before: &Topology, after: &Topology) {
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
    pub(crate) fn is_new(&mut self, now: LocalTime, relationship: RelationshipId) -> bool {
        if self.0.is_empty() {
            return false;
        }
        self.0.retain(|(_, since)| now.saturating_since(*since) < GRACE_PERIOD);
        self.0.iter().any(|(new, _)| *new == relationship)
    }
}

//! Clients' claims to port reservations, pending the store's decision.
//!
//! Partners cannot decide locally, because they might choose different clients.

use crate::engine::leases::api::Notification;
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Duid, LinkId, Prefix};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of tracked claims. Further clients are answered when they retransmit.
const CLAIMS_MAX: usize = 4096;
/// Matches the longest time for which a message is held.
const CLAIM_TTL: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Claim {
    link: LinkId,
    expires: LocalTime,
}

#[derive(Debug, Default)]
pub(super) struct PortClaims {
    pending: BTreeMap<(Duid, Prefix), Claim>,
    next_sweep: LocalTime,
}

impl PortClaims {
    /// Resolves a claim. Returns a notification if it was the client's last.
    pub(super) fn resolve(&mut self, duid: &Duid, prefix: Prefix) -> Option<Notification> {
        let key = (duid.clone(), prefix);
        let Claim { link, .. } = self.pending.remove(&key)?;

        // Claims are ordered by DUID, so any other claim of this client is adjacent.
        let neighbours = [
            self.pending.range(..&key).next_back(),
            self.pending.range(&key..).next(),
        ];
        let has_more = neighbours
            .into_iter()
            .flatten()
            .any(|((other, _), _)| other == duid);
        (!has_more).then_some(Notification::Decided { link, duid: key.0 })
    }

    pub(super) fn add(&mut self, now: LocalTime, claim: &LeaseUpdate) {
        if now >= self.next_sweep {
            self.pending.retain(|_, pending| now < pending.expires);
            self.next_sweep = now + CLAIM_TTL;
        }

        if self.pending.len() < CLAIMS_MAX {
            self.pending.insert(
                (claim.binding.duid.clone(), claim.prefix),
                Claim {
                    link: claim.binding.link,
                    expires: now + CLAIM_TTL,
                },
            );
        }
    }
}

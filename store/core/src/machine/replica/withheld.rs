//! Reports the unleased space that new clients cannot get, because its owner may have unreported leases in it (R4).

use super::Machine;
use crate::machine::rules::deadlines::sessions::full_expiry;
use crate::machine::tables::{PoolState, Session};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, PoolId, RangeId};
use std::collections::BTreeSet;

/// A pool with more leases than this is sampled, because the caller holds the replica's lock.
const SCAN_LEASES_MAX: u64 = 65_536;

/// The unleased part of one session's ranges in a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Withheld {
    pub frontend: FrontendId,
    pub slots: u128,
    /// Whether the session has terminated. Otherwise it can still reconnect and use its ranges.
    pub closed: bool,
    /// When the ranges reopen.
    pub until: ClusterTime,
    /// When they would reopen if the frontend were declared down now.
    pub until_if_declared: ClusterTime,
}

impl Machine {
    /// What terminated sessions and those in `down` withhold from a pool. Only the leader knows which are down.
    #[must_use]
    pub fn withheld(&self, id: PoolId, down: &BTreeSet<Epoch>) -> Vec<Withheld> {
        let is_offered = |state: &&PoolState| state.retired.is_none() && !state.pool.renew_only;
        let Some(state) = self.pools.get(&id).filter(is_offered) else {
            return Vec::new();
        };

        let owners: BTreeSet<&Epoch> = self.ranges.of_pool(id).closed.keys().chain(down).collect();
        let withheld = owners.into_iter().filter_map(|epoch| {
            let session = self.sessions.get(epoch)?;
            let closed = session.is_terminated();
            if !closed && !down.contains(epoch) {
                return None;
            }

            let slots = self.unleased_slots(state, *epoch)?;
            let declared = Session {
                declared_down: session.declared_down.or(Some(self.cluster.time)),
                ..session.clone()
            };
            Some(Withheld {
                frontend: session.frontend.clone(),
                slots,
                closed,
                until: full_expiry(&self.cluster, session, state, ClusterTime::ZERO),
                until_if_declared: full_expiry(&self.cluster, &declared, state, ClusterTime::ZERO),
            })
        });
        withheld.collect()
    }

    /// How many slots in a session's ranges could be assigned, if any.
    fn unleased_slots(&self, state: &PoolState, owner: Epoch) -> Option<u128> {
        let id = state.pool.id;
        let owned = self.ranges.owned_by(owner, Some(id));
        if owned.is_empty() {
            return None;
        }

        let set_aside = self.slots_set_aside(id);
        let unleased = |range: &RangeId| {
            let (first, last) = state.pool.geometry.slots_of(range.index)?;
            let offered = u128::from(last.min(state.offered_last_slot).checked_sub(first)?) + 1;
            let used = self.leases_in(*range) + set_aside.range(first..=last).count() as u64;
            offered.checked_sub(used.into())
        };

        // In a large pool, count only some of the ranges and scale the result.
        let step = self
            .leases
            .of_pool(id)
            .all()
            .div_ceil(SCAN_LEASES_MAX)
            .max(1);
        let sample = owned.iter().step_by(usize::try_from(step).ok()?);
        let sampled = sample.len() as u128;
        let slots = sample.filter_map(unleased).sum::<u128>() * owned.len() as u128 / sampled;
        (slots > 0).then_some(slots)
    }
}

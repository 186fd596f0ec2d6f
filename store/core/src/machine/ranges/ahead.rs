//! Ranges that a restored cluster can grant while the old cluster's promises may still be valid.
//!
//! The old cluster may have granted ranges after its export, but only in ascending order, so a very large pool can
//! grant from far above the highest known range. The operator must confirm that no pool changed after the export,
//! since a new pool could start anywhere.
//!
//! The starting point is random, because the same export may be restored twice while clients still hold leases from
//! the first restore. Once the old promises have run out (`bootstrap`), grants resume from the bottom.

use super::grants::GRANT_MAX;
use super::selection::RangeSearch;
use crate::machine::Machine;
use crate::machine::network::PoolState;
use crate::machine::outcome::Applied;
use leasehold_proto::session::RangeRequest;
use leasehold_proto::types::{Epoch, FrontendId, PoolId, RangeId};
use std::num::NonZeroU64;

/// Upper bound on the ranges that the old cluster granted after its export. Ranges are granted only when others fill
/// up or a frontend crashes, and 2^26 records would need over 6 GB of memory. A /64 has 2^32 ranges by default, or
/// 2^28 in each of 16 `[auto]` shards.
pub(in crate::machine) const AHEAD_BY: u64 = 1 << 26;

impl Machine {
    /// Chooses the range index from which each pool grants ahead. Without a `seed` the network may have changed, and
    /// no pool does.
    pub(in crate::machine) fn prepare_ahead(&mut self, seed: Option<NonZeroU64>) {
        let start = |state: &PoolState| {
            let used = state.next_fresh_index.max(state.ahead_next);
            // Leave the upper half of the unused ranges for the next restore.
            let room = (state.last_offered_index().saturating_sub(used) / 2).checked_sub(AHEAD_BY)?;
            let offset = seed?.get().checked_rem(room)?;
            let is_exclusive =
                state.retired.is_none() && !self.pools.values().any(|other| pools_overlap(state, other));
            is_exclusive.then_some(used + AHEAD_BY + offset)
        };
        let all: Vec<(PoolId, u64)> =
            self.pools.iter().map(|(id, state)| (*id, start(state).unwrap_or(0))).collect();
        for (id, next) in all {
            self.pools.set_ahead(id, next);
        }
    }

    /// The pools that can grant ranges while old promises may be valid.
    pub fn pools_ahead(&self) -> impl Iterator<Item = &str> {
        let ahead = self.pools.values().filter(|state| state.ahead_next > 0 && self.grants_are_held());
        ahead.map(|state| state.pool.name.as_str())
    }

    /// Grants ranges while old promises may be valid. Requests for a specific range are ignored.
    pub(super) fn grant_ahead(
        &mut self,
        epoch: Epoch,
        frontend: &FrontendId,
        request: RangeRequest,
        budget: &mut usize,
        out: &mut Applied,
    ) {
        let can_grant = self.pools.get(&request.pool).is_some_and(|state| state.ahead_next > 0);
        if !can_grant || request.index.is_some() {
            return;
        }
        for _ in 0..request.ranges.min(GRANT_MAX) {
            let RangeSearch::Found(index, fresh) = self.pick_ahead(request.pool, budget) else { return };
            self.grant_range(RangeId { pool: request.pool, index }, epoch, frontend, fresh, out);
        }
    }

    fn pick_ahead(&mut self, pool: PoolId, budget: &mut usize) -> RangeSearch {
        // The old cluster's ranges are not freed until its promises run out, so a free range was granted ahead and
        // returned.
        if let Some(index) = self.ranges.of_pool(pool).free.first() {
            return RangeSearch::Found(*index, false);
        }
        while *budget > 0 {
            let Some(state) = self.pools.get(&pool) else { break };
            let index = state.ahead_next;
            if index > state.last_offered_index() {
                break;
            }
            self.pools.set_ahead(pool, index + 1);
            if !self.is_range_held(pool, index, budget) {
                return RangeSearch::Found(index, !self.has_records(pool, index));
            }
        }
        RangeSearch::NotFound
    }
}

/// Whether two distinct pools overlap. After a restore, the other pool's range owners are unknown and may still be
/// assigning leases.
fn pools_overlap(state: &PoolState, other: &PoolState) -> bool {
    state.pool.id != other.pool.id && state.pool.geometry.overlaps(&other.pool.geometry)
}

//! Ranges that a restored cluster grants at once, while promises of the old cluster may still be in force.
//!
//! The old cluster may have granted ranges that its export does not show, but it granted them in ascending order. So a
//! very large pool grants from far above the highest range ever granted. This is safe only if no pool was changed after
//! the export, since a new pool may begin anywhere. An operator has to confirm that.
//!
//! The starting point is random, because two clusters may be founded from one export, one after the other. Clients may
//! still have leases of the first.
//!
//! Does not know when the old promises are over (`founding`). From then on, ranges are granted from below again.

use super::granting::GRANT_MAX;
use super::slices::SliceSearch;
use crate::machine::Machine;
use crate::machine::network::PoolState;
use crate::machine::outcome::Applied;
use leasehold_proto::session::RangeRequest;
use leasehold_proto::words::{Epoch, FrontendId, PoolId, RangeId};
use std::num::NonZeroU64;

/// The old cluster granted fewer ranges than this after its export. Why 2^26: a range is granted when others are full
/// or their frontend has crashed, and the store keeps a record of each. 2^26 records would take more than 6 GB of
/// memory. A /64 has 2^32 ranges by default, and under `[auto]` each of 16 parts has 2^28.
pub(in crate::machine) const AHEAD_BY: u64 = 1 << 26;

impl Machine {
    /// Chooses the slice from which each pool grants at once. Without a `seed` the network may have changed, and no
    /// pool grants ahead.
    pub(in crate::machine) fn prepare_ahead(&mut self, seed: Option<NonZeroU64>) {
        let start = |state: &PoolState| {
            let used = state.fresh_slices_used.max(state.ahead_next);
            // The upper half of the unused slices is left for the next restore.
            let room = (state.offered_last_slice().saturating_sub(used) / 2).checked_sub(AHEAD_BY)?;
            let offset = seed?.get().checked_rem(room)?;
            let is_alone = state.retired.is_none() && !self.pools.values().any(|other| shares(state, other));
            is_alone.then_some(used + AHEAD_BY + offset)
        };
        let all: Vec<(PoolId, u64)> =
            self.pools.iter().map(|(id, state)| (*id, start(state).unwrap_or(0))).collect();
        for (id, next) in all {
            self.pools.set_ahead(id, next);
        }
    }

    /// The pools that have ranges to grant while old promises may be in force.
    pub fn pools_ahead(&self) -> impl Iterator<Item = &str> {
        let ahead = self.pools.values().filter(|state| state.ahead_next > 0 && self.grants_are_held());
        ahead.map(|state| state.pool.name.as_str())
    }

    /// Grants ranges while old promises may be in force. A request for a specific range gets nothing.
    pub(super) fn grant_ahead(
        &mut self,
        epoch: Epoch,
        frontend: &FrontendId,
        request: RangeRequest,
        budget: &mut usize,
        out: &mut Applied,
    ) {
        let has_some = self.pools.get(&request.pool).is_some_and(|state| state.ahead_next > 0);
        if !has_some || request.slice.is_some() {
            return;
        }
        for _ in 0..request.ranges.min(GRANT_MAX) {
            let SliceSearch::Slice(slice, fresh) = self.pick_ahead(request.pool, budget) else { return };
            self.give(RangeId { pool: request.pool, slice }, epoch, frontend, fresh, out);
        }
    }

    fn pick_ahead(&mut self, pool: PoolId, budget: &mut usize) -> SliceSearch {
        // No range of the old cluster is free before its promises are over. So a free range was granted ahead and given
        // back.
        if let Some(slice) = self.ranges.of_pool(pool).free.first() {
            return SliceSearch::Slice(*slice, false);
        }
        while *budget > 0 {
            let Some(state) = self.pools.get(&pool) else { break };
            let slice = state.ahead_next;
            if slice > state.offered_last_slice() {
                break;
            }
            self.pools.set_ahead(pool, slice + 1);
            if !self.is_slice_held(pool, slice, budget) {
                return SliceSearch::Slice(slice, !self.has_records(pool, slice));
            }
        }
        SliceSearch::Nothing
    }
}

/// Whether two different pools overlap. The owners of the other pool's ranges are unknown after a restore, and may
/// still give leases there.
fn shares(state: &PoolState, other: &PoolState) -> bool {
    state.pool.id != other.pool.id && state.pool.geometry.overlaps(&other.pool.geometry)
}

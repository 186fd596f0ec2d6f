//! Only for clusters that were restored with `--same-network` before format 5, which `random` replaces.
//!
//! Until then, ranges were granted in ascending order, so a very large pool could grant from a random index far above
//! the highest known range.

use super::selection::{RangeAllocator, RangeSearch};
use crate::machine::tables::{PoolState, PoolTable};
use leasehold_proto::types::PoolId;
use std::num::NonZeroU64;

/// Upper bound on the ranges that the old cluster granted after its export.
const AHEAD_BY: u64 = 1 << 26;

/// Chooses the range index from which each pool grants ahead. Without a `seed` the network may have changed, and
/// no pool does.
pub(crate) fn prepare_ahead(pools: &mut PoolTable, seed: Option<NonZeroU64>) {
    let starts: Vec<(PoolId, u64)> = pools
        .iter()
        .map(|(id, state)| (*id, first_index_ahead(pools, state, seed).unwrap_or(0)))
        .collect();
    for (id, next) in starts {
        pools.set_ahead(id, next);
    }
}

/// The first range index that a pool grants ahead, or `None` if it cannot grant ahead.
fn first_index_ahead(
    pools: &PoolTable,
    state: &PoolState,
    seed: Option<NonZeroU64>,
) -> Option<u64> {
    let used = state.next_fresh_index.max(state.ahead_next);

    // Leave the upper half of the unused ranges for the next restore.
    let room = (state.last_offered_index().saturating_sub(used) / 2).checked_sub(AHEAD_BY)?;
    let offset = seed?.get().checked_rem(room)?;

    let is_exclusive =
        state.retired.is_none() && !pools.values().any(|other| pools_overlap(state, other));
    is_exclusive.then_some(used + AHEAD_BY + offset)
}

pub(super) fn pick_ahead(
    allocator: &mut RangeAllocator<'_>,
    pool: PoolId,
    budget: &mut usize,
) -> RangeSearch {
    while *budget > 0 {
        let Some(state) = allocator.pools.get(&pool) else {
            break;
        };
        let index = state.ahead_next;
        if index == 0 || index > state.last_offered_index() {
            break;
        }

        allocator.pools.set_ahead(pool, index + 1);
        if !allocator.is_range_held(pool, index, budget) {
            return allocator.found_new(pool, index);
        }
    }
    RangeSearch::NotFound
}

/// Whether two distinct pools overlap. After a restore, the other pool's range owners are unknown and may still be
/// assigning leases.
fn pools_overlap(state: &PoolState, other: &PoolState) -> bool {
    state.pool.id != other.pool.id && state.pool.geometry.overlaps(&other.pool.geometry)
}

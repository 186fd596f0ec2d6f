//! Ranges that a restored cluster can grant while the old cluster's promises may still be valid.
//!
//! A frontend that hands over can prove that its own ranges hold no unknown lease (R11).
//!
//! The old cluster may have granted ranges after its export, but only in ascending order, so a very large pool can
//! grant from far above the highest known range. The operator must confirm that no pool changed after the export,
//! since a new pool could start anywhere.
//!
//! The starting point is random, because the same export may be restored twice while clients still hold leases from
//! the first restore. Once the old promises have run out (`bootstrap`), grants resume from the bottom.

use super::ownership::grant_range;
use super::selection::{GRANT_MAX, RangeAllocator, RangeSearch};
use crate::machine::format::FORMAT_RECOVERY;
use crate::machine::outcome::Applied;
use crate::machine::tables::{PoolState, PoolTable, RangeState, RangeTable, RangeUse};
use leasehold_proto::session::{RangeRequest, Span};
use leasehold_proto::types::{Epoch, FrontendId, PoolId, Prefix, RangeId};
use std::num::NonZeroU64;

/// Upper bound on the ranges that the old cluster granted after its export. Ranges are granted only when others fill
/// up or a frontend crashes, and 2^26 records would need over 6 GB of memory. A /64 has 2^32 ranges by default, or
/// 2^28 in each of 16 `[auto]` shards.
pub(crate) const AHEAD_BY: u64 = 1 << 26;

/// Chooses the range index from which each pool grants ahead. Without a `seed` the network may have changed, and
/// no pool does.
pub(crate) fn prepare_ahead(pools: &mut PoolTable, seed: Option<NonZeroU64>) {
    let start = |state: &PoolState| {
        let used = state.next_fresh_index.max(state.ahead_next);
        // Leave the upper half of the unused ranges for the next restore.
        let room = (state.last_offered_index().saturating_sub(used) / 2).checked_sub(AHEAD_BY)?;
        let offset = seed?.get().checked_rem(room)?;
        let is_exclusive =
            state.retired.is_none() && !pools.values().any(|other| pools_overlap(state, other));
        is_exclusive.then_some(used + AHEAD_BY + offset)
    };
    let all: Vec<(PoolId, u64)> = pools.iter().map(|(id, state)| (*id, start(state).unwrap_or(0))).collect();
    for (id, next) in all {
        pools.set_ahead(id, next);
    }
}

/// Frees the ranges in which a frontend has handed over every lease.
pub(crate) fn open_proven(allocator: &mut RangeAllocator<'_>, owned: &[Span]) {
    let cluster = allocator.cluster;
    let Some(network) = cluster.network.as_ref().filter(|_| cluster.old_promises_may_hold()) else { return };
    for &(first, last) in owned {
        let Some(pool) = network.pools_at(Prefix::address(first)).next() else { continue };
        let Some((from, to)) = pool.geometry.slots_between(first, last) else { continue };
        let range = RangeId { pool: pool.id, index: pool.geometry.range_index_of(from) };
        let is_same_range = allocator.pools.get(&pool.id).and_then(|state| state.offered_bounds(range.index))
            == Some((first, last));
        // A clipped range could grow over addresses that nobody has vouched for.
        let is_full_size = u128::from(to - from) + 1 == 1 << pool.geometry.range_bits();
        let mut budget = usize::MAX;
        if is_same_range
            && is_full_size
            && allocator.ranges.get(&range).is_none_or(|known| known.used == RangeUse::Skipped)
            && !cluster.old_frontends.succession.unrecorded.intersects(first, last)
            && !allocator.is_held_by_former_pools(pool.id, (first, last), &mut budget)
        {
            allocator.ranges.set(range, RangeState { used: RangeUse::Free, ..RangeState::UNKNOWN });
        }
    }
}

/// Whether a pool has ranges for new clients while grants are held.
pub(crate) fn grants_during_wait(state: &PoolState, ranges: &RangeTable) -> bool {
    let ranges = ranges.of_pool(state.pool.id);
    state.ahead_next > 0 || ranges.granted > 0 || !ranges.free.is_empty()
}

/// Grants ranges while old promises may be valid. Requests for a specific range are ignored. Returns false if there
/// was none left.
pub(super) fn grant_ahead(
    allocator: &mut RangeAllocator<'_>,
    epoch: Epoch,
    frontend: &FrontendId,
    request: RangeRequest,
    budget: &mut usize,
    out: &mut Applied,
) -> bool {
    if request.index.is_some() {
        return true;
    }
    for granted in 0..request.ranges.min(GRANT_MAX) {
        let RangeSearch::Found(index, fresh) = pick_ahead(allocator, request.pool, budget) else {
            return granted > 0;
        };
        grant_range(
            allocator.pools,
            allocator.ranges,
            RangeId { pool: request.pool, index },
            epoch,
            frontend,
            fresh,
            out,
        );
    }
    true
}

fn pick_ahead(allocator: &mut RangeAllocator<'_>, pool: PoolId, budget: &mut usize) -> RangeSearch {
    // The old cluster's ranges are not freed until its promises run out, so a free range was proven, or
    // granted ahead and returned.
    let may_use_free = allocator.cluster.format >= FORMAT_RECOVERY
        || allocator.pools.get(&pool).is_some_and(|state| state.ahead_next > 0);
    if let Some(index) = allocator.ranges.of_pool(pool).free.first().filter(|_| may_use_free) {
        return RangeSearch::Found(*index, false);
    }
    while *budget > 0 {
        let Some(state) = allocator.pools.get(&pool) else { break };
        let index = state.ahead_next;
        if index == 0 || index > state.last_offered_index() {
            break;
        }
        allocator.pools.set_ahead(pool, index + 1);
        if !allocator.is_range_held(pool, index, budget) {
            return RangeSearch::Found(index, !allocator.has_records(pool, index));
        }
    }
    RangeSearch::NotFound
}

/// Whether two distinct pools overlap. After a restore, the other pool's range owners are unknown and may still be
/// assigning leases.
fn pools_overlap(state: &PoolState, other: &PoolState) -> bool {
    state.pool.id != other.pool.id && state.pool.geometry.overlaps(&other.pool.geometry)
}

//! Pools that are waiting after a restore, and the ranges that they can grant meanwhile.
//!
//! A frontend that hands over can prove that its own ranges hold no unknown lease (R11).

use super::ahead::pick_ahead;
use super::ownership::grant_range;
use super::random::has_random_ranges;
use super::selection::{GRANT_MAX, RangeAllocator, RangeSearch, held_by_others};
use crate::machine::outcome::Applied;
use crate::machine::tables::{Cluster, Hold, PoolState, RangeState, RangeTable, RangeUse};
use leasehold_model::session::{RangeRequest, Span};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, PoolId, Prefix, RangeId};

/// When a pool resumes normal grants, if it is waiting. Random ranges wait only for delegated prefixes.
pub(crate) fn held_until(cluster: &Cluster, state: &PoolState) -> Option<ClusterTime> {
    if !cluster.grants_are_held() || state.retired.is_some() {
        return None;
    }

    let is_random = has_random_ranges(cluster, state);
    let counts = |hold: Hold| !is_random || delays_random_ranges(hold);
    let until = cluster
        .holds
        .until(state.offered_span(), counts)
        .min(cluster.old_promises_until);
    (cluster.time < until).then_some(until)
}

/// A random address is unlikely to be a lost one, but it may well lie in a lost delegated prefix.
fn delays_random_ranges(hold: Hold) -> bool {
    hold.has_prefixes && !is_off(Mechanism::FormerPrefixes)
}

/// Frees the ranges in which a frontend has handed over every lease.
pub(crate) fn open_proven(allocator: &mut RangeAllocator<'_>, owned: &[Span]) {
    let cluster = allocator.cluster;
    let Some(network) = &cluster.network else {
        return;
    };
    if !cluster.old_promises_may_hold() {
        return;
    }

    for &(first, last) in owned {
        let Some(pool) = network.pools_at(Prefix::address(first)).next() else {
            continue;
        };
        let Some((from, to)) = pool.geometry.slots_between(first, last) else {
            continue;
        };
        let range = RangeId {
            pool: pool.id,
            index: pool.geometry.range_index_of(from),
        };

        let is_same_range = allocator
            .pools
            .get(&pool.id)
            .and_then(|state| state.offered_bounds(range.index))
            == Some((first, last));
        // A clipped range could grow over addresses that nobody has vouched for.
        let is_full_size = u128::from(to - from) + 1 == 1 << pool.geometry.range_bits();
        if !is_same_range || !is_full_size {
            continue;
        }

        let is_withheld = allocator
            .ranges
            .get(&range)
            .is_none_or(|known| known.used == RangeUse::Skipped);
        // Only a record would keep a handed-over lease's address from being assigned again.
        let unrecorded = &cluster.lost_cluster.succession.unrecorded;
        if !is_withheld || unrecorded.intersects(first, last) {
            continue;
        }

        let mut budget = usize::MAX;
        if !held_by_others(
            allocator.pools,
            allocator.ranges,
            allocator.leases,
            pool.id,
            first,
            last,
            &mut budget,
        ) {
            allocator.ranges.set(
                range,
                RangeState {
                    used: RangeUse::Free,
                    ..RangeState::UNKNOWN
                },
            );
        }
    }
}

/// Whether a pool has ranges for new clients while grants are held.
pub(crate) fn grants_during_wait(state: &PoolState, ranges: &RangeTable) -> bool {
    let pool = state.pool.id;
    state.ahead_next > 0
        || ranges.of_pool(pool).granted > 0
        || ranges.free_in(pool, 0..=u64::MAX).next().is_some()
}

/// Grants ranges while old promises may be valid. Requests for a specific range are ignored. Returns false if there
/// was none left.
pub(super) fn grant_during_wait(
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
        let search = pick_during_wait(allocator, request.pool, budget);
        let RangeSearch::Found {
            index,
            is_untouched,
        } = search
        else {
            return granted > 0;
        };

        let range = RangeId {
            pool: request.pool,
            index,
        };
        grant_range(allocator, range, epoch, frontend, is_untouched, out);
    }
    true
}

fn pick_during_wait(
    allocator: &mut RangeAllocator<'_>,
    pool: PoolId,
    budget: &mut usize,
) -> RangeSearch {
    if may_use_free_ranges(allocator, pool)
        && let Some(index) = allocator.ranges.free_in(pool, 0..=u64::MAX).next()
    {
        return RangeSearch::found_known(index);
    }
    pick_ahead(allocator, pool, budget)
}

/// The old cluster's ranges are not freed until its promises run out, so a free range was proven, or
/// granted ahead and returned.
fn may_use_free_ranges(allocator: &RangeAllocator<'_>, pool: PoolId) -> bool {
    allocator.cluster.format.uses_survivors()
        || allocator
            .pools
            .get(&pool)
            .is_some_and(|state| state.ahead_next > 0)
}

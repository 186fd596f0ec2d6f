//! Grows, truncates and retires live pools. `cleanup` releases what they lose.
//!
//! A pool whose end moves keeps its generation, leases, ranges and grants.
//! - Growing: new ranges are granted as usual. The owner of a range clipped at the old end may use the rest once it
//!   has seen the change.
//! - Truncating: nothing past the new end is granted, but late updates there are accepted and those leases end under
//!   R2. Ranges there are reclaimed when their owners acknowledge the change or fully expire (R4). The stored extent
//!   shrinks once nothing remains.
//! - Any other change creates a new generation. The old one is retired in the same way, and its leases migrate
//!   (`successors`).
//!
//! No other pool may grant an address until the old pool has released it (`ranges/selection`).
//!
//! Shrinking or removing a pool counts the affected records in one step, whose duration grows with their number.

use crate::machine::outcome::Applied;
use crate::machine::rules::ranges::granted_before::{record_former_grants, was_granted_before};
use crate::machine::rules::ranges::selection::held_by_others;
use crate::machine::tables::{
    Cluster, LeaseTable, PoolState, PoolTable, PromiseLimits, RangeTable, RangeUse, SessionTable,
    max_lifetime,
};
use leasehold_model::pool::{Geometry, Pool};
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::{PoolId, RangeId};
use leasehold_proto::v1;
use std::sync::Arc;

/// Maximum records scanned to decide whether a clipped range may grow.
const GROWTH_SCAN_MAX: usize = 65_536;

/// Whether a configured pool continues a stored generation: same kind, link, relationship and geometry, apart
/// from its end. A retired pool matches only in older log formats, if its geometry is identical and all its range
/// records remain.
pub(super) fn same_generation(
    cluster: &Cluster,
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    old: &PoolState,
    new: &Pool,
) -> bool {
    let is_compatible = (old.pool.kind, old.pool.link, old.pool.relationship)
        == (new.kind, new.link, new.relationship);
    if old.retired.is_some() {
        // A new generation inherits the leases (`successors`). Frontends must relearn what others have done with
        // them.
        if cluster.format.identifies_pools_by_addresses() {
            return false;
        }
        let is_whole = old.offered_last_slot == old.pool.geometry.last_slot();
        let has_all_ranges = ranges.of_pool(old.pool.id).all() == old.next_fresh_index;
        return is_compatible && is_whole && old.pool.geometry == new.geometry && has_all_ranges;
    }

    is_compatible
        && old.pool.geometry.eq_ignoring_end(&new.geometry)
        && [old.offered_last_slot, old.pool.geometry.last_slot()]
            .into_iter()
            .all(|end| {
                clipped_range_can_grow(cluster, pools, ranges, leases, old, end, &new.geometry)
            })
        && regrown_part_is_clear(pools, ranges, leases, old, &new.geometry)
}

/// Whether a lost cluster's promises in these addresses stop a range from growing. Older formats do not check.
fn is_held_by_old_cluster(cluster: &Cluster, first: u128, last: u128) -> bool {
    cluster.format.has_pool_waits() && cluster.old_promises_may_hold_in((first, last))
}

/// Revives a retired pool. Other pools may hold its addresses by now, so each range is rechecked before it is
/// granted, and previously granted ranges allow no adoption (R7).
fn revive(pools: &mut PoolTable, ranges: &mut RangeTable, leases: &mut LeaseTable, id: PoolId) {
    let Some(state) = pools.get_mut(id).filter(|state| state.retired.is_some()) else {
        return;
    };
    state.retired = None;
    state.sweep_from = None;
    leases.count_past_end(state);
    for index in Vec::from_iter(ranges.free_in(id, 0..=u64::MAX)) {
        ranges.skip(RangeId { pool: id, index });
    }
}

/// Whether the range clipped at `end` (the offered or stored end) may grow. Its owner gets the remainder, so no
/// other pool or lost cluster may hold anything there. Other ranges are checked when granted.
fn clipped_range_can_grow(
    cluster: &Cluster,
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    old: &PoolState,
    end: u64,
    grown: &Geometry,
) -> bool {
    let Some(from) = end.checked_add(1).filter(|slot| *slot <= grown.last_slot()) else {
        return true;
    };

    let index = grown.range_index_of(end);
    let range = RangeId {
        pool: old.pool.id,
        index,
    };
    let checked_on_grant = ranges
        .get(&range)
        .is_none_or(|state| state.used == RangeUse::Skipped);
    let Some((_, to)) = grown
        .slots_of(index)
        .filter(|(_, to)| *to >= from && !checked_on_grant)
    else {
        return true;
    };

    let first = grown.prefix_at(from).bits();
    let last = grown.prefix_at(to).last_bits();
    if is_held_by_old_cluster(cluster, first, last) {
        return false;
    }

    let mut budget = GROWTH_SCAN_MAX;
    !held_by_others(pools, ranges, leases, old.pool.id, first, last, &mut budget)
}

/// Whether no other pool holds an address that would be offered again. This matters only while a range past the
/// offered end has an owner, since it may have been granted when an earlier end lay within it.
fn regrown_part_is_clear(
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    old: &PoolState,
    grown: &Geometry,
) -> bool {
    let id = old.pool.id;
    let from = old.offered_last_slot.saturating_add(1);
    let to = old.pool.geometry.last_slot().min(grown.last_slot());
    let next_index = old.last_offered_index().saturating_add(1);
    if from > to
        || !ranges.is_owned_between(id, next_index, grown.range_index_of(to).max(next_index))
    {
        return true;
    }

    let mut budget = GROWTH_SCAN_MAX;
    !held_by_others(
        pools,
        ranges,
        leases,
        id,
        grown.prefix_at(from).bits(),
        grown.prefix_at(to).last_bits(),
        &mut budget,
    )
}

/// Retires a pool that the configuration no longer has.
pub(super) fn retire(
    cluster: &Cluster,
    pools: &mut PoolTable,
    ranges: &mut RangeTable,
    leases: &mut LeaseTable,
    id: PoolId,
    out: &mut Applied,
) {
    let at = cluster.applied;
    let Some(state) = pools.get_mut(id) else {
        out.record_violation("the pool to retire is missing");
        return;
    };

    state.retired = Some(at);
    state.truncated = None;
    state.sweep_from = Some(state.pool.geometry.first_bits());
    leases.count_past_end(state);
    pools.unsettled.insert(id);
    record_former_grants(pools, ranges, id, 0);
}

/// Whether [`reshape`] would leave a pool as it is. An edit of one link then rewrites only that link's pools.
pub(super) fn is_unchanged(
    cluster: &Cluster,
    state: &PoolState,
    pool: &Pool,
    wire: &v1::Pool,
) -> bool {
    // Older formats reset the pool's limits with each configuration.
    let keeps_limits =
        cluster.format.tracks_acked_limits() && cluster.format.stores_longest_lifetime();

    keeps_limits
        && state.unacked.is_some()
        && !state.is_unsettled()
        && *state.pool == *pool
        && *state.wire == *wire
}

/// Updates a stored pool's configuration within the same generation.
pub(super) fn reshape(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &mut PoolTable,
    ranges: &mut RangeTable,
    leases: &mut LeaseTable,
    (pool, wire): (&Pool, &v1::Pool),
    out: &mut Applied,
) {
    let at = cluster.applied;
    revive(pools, ranges, leases, pool.id);
    let all_acked = all_acked_limits(sessions, pools, pool.id);
    let tracks_acks = cluster.format.tracks_acked_limits();

    let Some(state) = pools.get_mut(pool.id) else {
        out.record_violation("a configured pool is missing");
        return;
    };

    let before = state.offered_last_slot;
    let now = pool.geometry.last_slot();
    let extent = state.pool.geometry;
    let mut stored = pool.clone();
    let mut stored_wire = wire.clone();
    state.offered_last_slot = now;
    if now < extent.last_slot() {
        // Keep the stored extent, because leases and ranges may remain past the new end.
        stored.geometry = extent;
        let last = extent.prefix_at(extent.last_slot()).bits();
        stored_wire.last = last.to_be_bytes().to_vec();
        if now < before {
            state.truncated = Some(at);
        }
    } else {
        state.truncated = None;
    }

    state.mclt_max = state.mclt_max.max(pool.mclt.as_duration());
    state.autonomy_max = state.autonomy_max.max(pool.autonomy);
    if tracks_acks {
        state.change_limits(PromiseLimits::of(pool), at, all_acked);
    } else {
        state.unacked = None;
    }

    state.pool = Arc::new(stored);
    *state.wire = stored_wire;
    let earlier_max = if cluster.format.stores_longest_lifetime() {
        state.valid_max
    } else {
        Lifetime::ZERO
    };
    state.valid_max = max_lifetime(pool).max(earlier_max);

    if now != before {
        state.sweep_from = state.truncated.map(|_| extent.prefix_at(now + 1).bits());
        leases.count_past_end(state);
        skip_truncated_ranges(pools, ranges, pool.id);
    }
    if now < before {
        record_former_grants(pools, ranges, pool.id, now + 1);
    } else if now > before {
        distrust_grown_ranges(pools, ranges, pool.id, before, extent.last_slot());
    }
    pools.unsettled.insert(pool.id);
}

/// Forbids adoption (R7) in clipped ranges that have grown over addresses that were granted before.
fn distrust_grown_ranges(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    id: PoolId,
    offered: u64,
    stored: u64,
) {
    let Some(geometry) = pools.get(&id).map(|state| state.pool.geometry) else {
        return;
    };
    for end in [offered, stored] {
        let range = RangeId {
            pool: id,
            index: geometry.range_index_of(end),
        };
        if was_granted_before(pools, ranges, range) {
            ranges.mark_unclean(range);
        }
    }
}

/// Marks free ranges that extend past the end as skipped, so that they are checked against other pools before
/// being granted.
fn skip_truncated_ranges(pools: &PoolTable, ranges: &mut RangeTable, id: PoolId) {
    let Some(state) = pools.get(&id) else { return };
    let free = ranges.free_in(id, state.last_offered_index()..=u64::MAX);
    let truncated: Vec<u64> = free
        .filter(|index| state.reaches_past_offer(*index))
        .collect();
    for index in truncated {
        ranges.skip(RangeId { pool: id, index });
    }
}

/// Whether every session has acknowledged the last change of a pool's limits.
fn all_acked_limits(sessions: &SessionTable, pools: &PoolTable, id: PoolId) -> bool {
    let Some(unacked) = pools.get(&id).and_then(|state| state.unacked) else {
        return false;
    };
    sessions.all_acked(unacked.since)
}

/// Runs on upgrade to a format that tracks which limits each session has seen. Older formats apply a pool's
/// largest values so far to all sessions.
pub(crate) fn init_unacked_limits(cluster: &Cluster, pools: &mut PoolTable) {
    let unknown: Vec<PoolId> = pools
        .iter()
        .filter(|(_, state)| state.unacked.is_none())
        .map(|(id, _)| *id)
        .collect();
    let at = cluster.applied;

    for id in unknown {
        if let Some(state) = pools.get_mut(id) {
            state.inherit_limits(state.largest_ever(), at);
        }
    }
}

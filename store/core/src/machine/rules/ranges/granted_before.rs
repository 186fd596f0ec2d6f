//! Tracks addresses granted by pools, or parts of pools, that no longer exist (R7).
//!
//! A drained pool generation is deleted together with its lease records. A client claiming one of its addresses may
//! have held it then, while another client has it now, so these addresses must not be adopted.
//!
//! Granted ranges are added when a pool is removed or truncated, and a restore adds all addresses. Overestimating is
//! safe: it only refuses more adoptions.

use crate::machine::tables::{PoolState, PoolTable, RangeTable};
use leasehold_proto::types::{PoolId, RangeId};

/// Records the addresses that a pool has granted from `from_slot` on, which it no longer offers.
pub(crate) fn record_former_grants(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    id: PoolId,
    from_slot: u64,
) {
    let Some(state) = pools.get(&id) else { return };
    let geometry = &state.pool.geometry;

    // Ranges above the ascending ones were granted individually, for example at random positions.
    let from = RangeId {
        pool: id,
        index: state.next_fresh_index,
    };
    let to = RangeId {
        pool: id,
        index: u64::MAX,
    };
    let drawn: Vec<_> = ranges
        .range(from..=to)
        .filter_map(|(range, _)| geometry.slots_of(range.index))
        .collect();

    // The ranges that were granted in ascending order form one span. So do those below `unclean_below`, which a lost
    // cluster may have granted before a restore.
    let last_index = state
        .next_fresh_index
        .max(state.unclean_below)
        .checked_sub(1);
    let ascending = last_index
        .and_then(|index| geometry.slots_of(index.min(geometry.last_range_index())))
        .map(|(_, last)| (0, last));

    for (first, last) in ascending.into_iter().chain(drawn) {
        if from_slot <= last {
            let first = geometry.prefix_at(first.max(from_slot)).bits();
            ranges
                .granted_before
                .add(first, geometry.prefix_at(last).last_bits());
        }
    }
}

/// Records the grants of retired and truncated pools again. This has an effect only for a pool that was truncated
/// and partly regrown, but every release does it on each configuration change, so all replicas must.
pub(crate) fn refresh_former_grants(pools: &PoolTable, ranges: &mut RangeTable) {
    for state in pools.unsettled() {
        if state.retired.is_some() {
            record_former_grants(pools, ranges, state.pool.id, 0);
        } else if state.truncated.is_some() {
            let from_slot = state.offered_last_slot.saturating_add(1);
            record_former_grants(pools, ranges, state.pool.id, from_slot);
        }
    }
}

/// Whether a former pool, or a former part of a pool, had granted one of the addresses that a range offers.
pub(crate) fn was_granted_before(pools: &PoolTable, ranges: &RangeTable, range: RangeId) -> bool {
    pools
        .get(&range.pool)
        .and_then(|pool: &PoolState| pool.offered_bounds(range.index))
        .is_some_and(|(first, last)| ranges.granted_before.intersects(first, last))
}

/// False if [`was_granted_before`] is false for all ranges of a pool.
pub(crate) fn was_pool_granted_before(pools: &PoolTable, ranges: &RangeTable, id: PoolId) -> bool {
    pools.get(&id).is_some_and(|state| {
        let geometry = &state.pool.geometry;
        ranges
            .granted_before
            .intersects(geometry.prefix_at(0).bits(), geometry.last_bits())
    })
}

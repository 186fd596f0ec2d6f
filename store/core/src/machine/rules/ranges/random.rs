//! Ranges at random positions, for hashed address pools of /68 or larger (docs/design/safety.md#very-large-pools).
//!
//! A new address is then as unlikely as a SLAAC address to be one that the store has lost, so these pools need not
//! wait after a restore. Positions depend on the entropy of the log entry, so no copy of the state predicts them.

use super::selection::{RangeAllocator, RangeSearch, held_by_others};
use crate::machine::format::FORMAT_RANDOM_RANGES;
use crate::machine::tables::{Cluster, PoolState};
use leasehold_model::network::auto::configured_name;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{IaKind, RangeId};
use siphasher::sip::SipHasher24;

/// The size of a /68.
const VERY_LARGE_SLOTS: u64 = 1 << 60;

/// The lowest addresses, a /80, are not drawn, because routers and reservations are put there.
const LOW_SLOTS: u64 = 1 << 48;

/// Draws per range. Only one that hits a range in use fails.
const DRAWS_MAX: u64 = 16;

/// Whether a pool has the addresses of a /68, or is a full shard of such a pool.
pub(super) fn is_very_large(cluster: &Cluster, state: &PoolState) -> bool {
    let auto = cluster
        .written
        .as_ref()
        .and_then(|written| written.auto.as_ref());
    let is_shard = configured_name(&state.pool.name) != state.pool.name;
    let shards = match auto {
        Some(auto) if is_shard => auto.shards.max(1),
        _ => 1,
    };
    cluster.format >= FORMAT_RANDOM_RANGES
        && state.pool.kind == IaKind::Na
        && state.offered_last_slot >= VERY_LARGE_SLOTS / u64::from(shards) - 1
}

pub(crate) fn has_random_ranges(cluster: &Cluster, state: &PoolState) -> bool {
    is_very_large(cluster, state) && !state.pool.in_order
}

/// The lowest index that can be drawn.
pub(crate) fn first_random_index(state: &PoolState) -> u64 {
    state.pool.geometry.range_index_of(LOW_SLOTS)
}

/// Draws a range that has never been granted.
pub(super) fn draw(
    allocator: &RangeAllocator<'_>,
    state: &PoolState,
    budget: &mut usize,
) -> RangeSearch {
    let Some(entropy) = allocator.cluster.entropy else {
        return RangeSearch::NotFound;
    };
    let hasher = SipHasher24::new_with_key(if is_off(Mechanism::FreshEntropy) {
        &[0; 16]
    } else {
        &entropy
    });
    let (pool, first) = (state.pool.id, first_random_index(state));
    // Every grant adds a record, so the draws of one entry differ.
    let records = allocator.ranges.of_pool(pool).all();
    for attempt in 0..DRAWS_MAX {
        let hash = hasher.hash(
            [pool.0.into(), records, attempt]
                .map(u64::to_be_bytes)
                .as_flattened(),
        );
        let index = first + hash % (state.last_offered_index() - first + 1);
        let Some(bounds) = state.offered_bounds(index) else {
            continue;
        };
        if *budget == 0 {
            return RangeSearch::OutOfBudget;
        }
        if !allocator.ranges.contains_key(&RangeId { pool, index })
            && !held_by_others(
                allocator.pools,
                allocator.ranges,
                allocator.leases,
                pool,
                bounds.0,
                bounds.1,
                budget,
            )
        {
            return RangeSearch::Found(index, !allocator.has_records(pool, index));
        }
    }
    RangeSearch::NotFound
}

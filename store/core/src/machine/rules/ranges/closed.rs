//! Measures how much of a pool is closed after frontend crashes, for use by `grants`.
//!
//! A range can outlive its pool or lie past a truncated end, so this counts closed addresses among those offered now,
//! whichever pool granted them.

use super::selection::slots_between;
use crate::machine::format::FORMAT_LEASES_FOLLOW;
use crate::machine::tables::{Cluster, PoolState, PoolTable, RangeTable, RangeUse, SessionTable};
use leasehold_model::pool::Geometry;
use leasehold_proto::types::{Epoch, FrontendId, RangeId};

/// How many ranges of a frontend are closed: the total, and the largest number of any one session.
pub(super) fn closed_by(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    ranges: &RangeTable,
    pool: &PoolState,
    frontend: &FrontendId,
) -> (u64, u64) {
    let is_own = |epoch: &Epoch| sessions.get(epoch).is_some_and(|s| s.frontend == *frontend);
    let counts = closed_in(cluster, pools, ranges, pool)
        .filter(|(epoch, _)| is_own(epoch))
        .map(|(_, count)| count);
    counts.fold((0, 0), |(all, most), count| {
        (all.saturating_add(count), most.max(count))
    })
}

/// The number of closed ranges per owner among a pool's offered addresses, in units of this pool's ranges.
/// Includes ranges of former pools.
pub(super) fn closed_in<'m>(
    cluster: &'m Cluster,
    pools: &'m PoolTable,
    ranges: &'m RangeTable,
    pool: &'m PoolState,
) -> impl Iterator<Item = (Epoch, u64)> + 'm {
    let is_exact = cluster.format >= FORMAT_LEASES_FOLLOW;
    let former = if is_exact {
        Some(pools.former_pools(pool))
    } else {
        None
    };
    let sources = std::iter::once(pool).chain(former.into_iter().flatten());
    let all = sources.flat_map(|source| {
        ranges
            .of_pool(source.pool.id)
            .closed
            .iter()
            .map(move |(epoch, count)| (source, *epoch, *count))
    });
    let convert = move |(source, epoch, count)| {
        (
            epoch,
            if is_exact {
                closed_among(ranges, pool, source, epoch, count)
            } else {
                count
            },
        )
    };
    all.map(convert).filter(|(_, count)| *count > 0)
}

/// Converts a session's `count` closed ranges in `source` into units of `pool`'s ranges, counting only addresses
/// that `pool` offers.
fn closed_among(
    ranges: &RangeTable,
    pool: &PoolState,
    source: &PoolState,
    epoch: Epoch,
    count: u64,
) -> u64 {
    let (target_geometry, source_geometry) = (&pool.pool.geometry, &source.pool.geometry);
    let Some((from, to)) = slots_within(source, pool) else {
        return 0;
    };
    let closed = match (
        source_geometry.range_index_of(from),
        source_geometry.range_index_of(to),
    ) {
        (0, last) if last == source_geometry.last_range_index() => count,
        (first, last) => {
            let is_closed = |range: &RangeId| {
                ranges
                    .get(range)
                    .is_some_and(|state| matches!(state.used, RangeUse::Closed(_)))
            };
            let owned = ranges.owned_from(
                epoch,
                Some(RangeId {
                    pool: source.pool.id,
                    index: first,
                }),
            );
            let within = owned.take_while(|range| range.index <= last);
            within.filter(|range| is_closed(range)).count() as u64
        }
    };
    let bits =
        |source: &Geometry| 128 + u32::from(source.range_bits()) - u32::from(source.length_bits());
    let converted = match bits(source_geometry).checked_sub(bits(target_geometry)) {
        Some(larger) => u128::from(closed) << larger.min(64),
        None => u128::from(closed)
            .div_ceil(1 << (bits(target_geometry) - bits(source_geometry)).min(127)),
    };
    u64::try_from(converted)
        .unwrap_or(u64::MAX)
        .min(pool.last_offered_index().saturating_add(1))
}

/// The first and last slot of `source` whose addresses `pool` offers, if any.
pub(crate) fn slots_within(source: &PoolState, pool: &PoolState) -> Option<(u64, u64)> {
    let (target_geometry, source_geometry) = (&pool.pool.geometry, &source.pool.geometry);
    let (first, last) = (
        target_geometry.first_bits(),
        target_geometry
            .prefix_at(pool.offered_last_slot)
            .last_bits(),
    );
    (source_geometry.first_bits() <= last && first <= source_geometry.last_bits())
        .then(|| slots_between(source, first, last))
}

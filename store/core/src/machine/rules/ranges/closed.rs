//! Measures how much of a pool is closed after frontend crashes, for use by `grants`.
//!
//! A range can outlive its pool or lie past a truncated end, so this counts closed addresses among those offered now,
//! whichever pool granted them.

use super::selection::slots_between;
use crate::machine::tables::{Cluster, PoolState, PoolTable, RangeTable, RangeUse, SessionTable};
use leasehold_model::pool::Geometry;
use leasehold_proto::types::{Epoch, FrontendId, RangeId};

/// How many ranges the crashes of one frontend have closed.
#[derive(Default)]
pub(super) struct ClosedRanges {
    pub(super) total: u64,
    /// The largest number of any one session.
    pub(super) largest_crash: u64,
}

pub(super) fn closed_by(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    ranges: &RangeTable,
    pool: &PoolState,
    frontend: &FrontendId,
) -> ClosedRanges {
    let mut closed = ClosedRanges::default();
    for (epoch, count) in closed_in(cluster, pools, ranges, pool) {
        if sessions
            .get(&epoch)
            .is_some_and(|s| s.frontend == *frontend)
        {
            closed.total = closed.total.saturating_add(count);
            closed.largest_crash = closed.largest_crash.max(count);
        }
    }
    closed
}

/// The number of closed ranges per owner among a pool's offered addresses, in units of this pool's ranges.
/// Includes ranges of former pools.
pub(super) fn closed_in<'m>(
    cluster: &'m Cluster,
    pools: &'m PoolTable,
    ranges: &'m RangeTable,
    pool: &'m PoolState,
) -> impl Iterator<Item = (Epoch, u64)> + 'm {
    let by_address = cluster.format.counts_by_address();
    let former = by_address.then(|| pools.former_pools(pool));
    let sources = std::iter::once(pool).chain(former.into_iter().flatten());
    let all = sources.flat_map(|source| {
        ranges
            .of_pool(source.pool.id)
            .closed
            .iter()
            .map(move |(epoch, count)| (source, *epoch, *count))
    });

    all.map(move |(source, epoch, count)| {
        if by_address {
            (epoch, closed_among(ranges, pool, source, epoch, count))
        } else {
            (epoch, count)
        }
    })
    .filter(|(_, count)| *count > 0)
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
    let Some((from, to)) = slots_within(source, pool) else {
        return 0;
    };

    let geometry = &source.pool.geometry;
    let first = geometry.range_index_of(from);
    let last = geometry.range_index_of(to);
    let closed = if first == 0 && last == geometry.last_range_index() {
        count
    } else {
        let start = RangeId {
            pool: source.pool.id,
            index: first,
        };
        ranges
            .owned_from(epoch, Some(start))
            .take_while(|range| range.index <= last)
            .filter(|range| is_closed(ranges, *range))
            .count() as u64
    };

    let source_bits = address_bits_per_range(geometry);
    let target_bits = address_bits_per_range(&pool.pool.geometry);
    let converted = match source_bits.checked_sub(target_bits) {
        Some(larger) => u128::from(closed) << larger.min(64),
        None => u128::from(closed).div_ceil(1 << (target_bits - source_bits).min(127)),
    };
    u64::try_from(converted)
        .unwrap_or(u64::MAX)
        .min(pool.last_offered_index().saturating_add(1))
}

fn is_closed(ranges: &RangeTable, range: RangeId) -> bool {
    ranges
        .get(&range)
        .is_some_and(|state| matches!(state.used, RangeUse::Closed(_)))
}

/// The binary logarithm of the number of addresses in one range.
fn address_bits_per_range(geometry: &Geometry) -> u32 {
    128 + u32::from(geometry.range_bits()) - u32::from(geometry.length_bits())
}

/// The first and last slot of `source` whose addresses `pool` offers, if any.
pub(crate) fn slots_within(source: &PoolState, pool: &PoolState) -> Option<(u64, u64)> {
    let (first, last) = pool.offered_span();
    let geometry = &source.pool.geometry;
    (geometry.first_bits() <= last && first <= geometry.last_bits())
        .then(|| slots_between(source, first, last))
}

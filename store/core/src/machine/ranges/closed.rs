//! How much of a pool is closed, because frontends crashed.
//!
//! A range can outlive its pool, or lie past the end of a pool that was cut. So this counts closed addresses among
//! those that the pool offers now, whichever pool had them when the range was granted. Does not know what follows from
//! the count (`granting`).

use super::RangeUse;
use super::slices::slots_between;
use crate::machine::Machine;
use crate::machine::command::FORMAT_LEASES_FOLLOW;
use crate::machine::network::PoolState;
use leasehold_proto::pool::Geometry;
use leasehold_proto::words::{Epoch, FrontendId, RangeId};

impl Machine {
    /// How many ranges of a frontend are closed: the total, and the largest number of any one session.
    pub(super) fn closed_by(&self, pool: &PoolState, frontend: &FrontendId) -> (u64, u64) {
        let of_frontend = |epoch: &Epoch| self.sessions.get(epoch).is_some_and(|s| s.frontend == *frontend);
        let counts = self.closed_in(pool).filter(|(epoch, _)| of_frontend(epoch)).map(|(_, count)| count);
        counts.fold((0, 0), |(all, most), count| (all.saturating_add(count), most.max(count)))
    }

    /// Each owner of closed ranges among the addresses that a pool offers, with their number, measured in ranges of
    /// this pool. Closed ranges of former pools with these addresses count too.
    pub(super) fn closed_in<'m>(&'m self, pool: &'m PoolState) -> impl Iterator<Item = (Epoch, u64)> + 'm {
        let is_exact = self.format >= FORMAT_LEASES_FOLLOW;
        let former = is_exact.then(|| self.former_pools(pool)).into_iter().flatten();
        let all = std::iter::once(pool).chain(former).flat_map(|of| {
            self.ranges.of_pool(of.pool.id).closed.iter().map(move |(epoch, count)| (of, *epoch, *count))
        });
        let here = move |(of, epoch, count)| {
            (epoch, if is_exact { self.closed_among(pool, of, epoch, count) } else { count })
        };
        all.map(here).filter(|(_, count)| *count > 0)
    }

    /// Converts a session's closed ranges of the pool `of` into a number of ranges of `pool`. Only addresses that
    /// `pool` offers count. `count` is the number of all the session's closed ranges in `of`.
    fn closed_among(&self, pool: &PoolState, of: &PoolState, epoch: Epoch, count: u64) -> u64 {
        let (here, there) = (&pool.pool.geometry, &of.pool.geometry);
        let Some((from, to)) = slots_within(of, pool) else { return 0 };
        let closed = match (there.slice_of(from), there.slice_of(to)) {
            (0, last) if last == there.last_slice() => count,
            (first, last) => {
                let is_closed = |range: &RangeId| {
                    self.ranges.get(range).is_some_and(|state| matches!(state.used, RangeUse::Closed(_)))
                };
                let owned = self.ranges.owned_from(epoch, Some(RangeId { pool: of.pool.id, slice: first }));
                let within = owned.take_while(|range| range.slice <= last);
                within.filter(|range| is_closed(range)).count() as u64
            }
        };
        let bits = |of: &Geometry| 128 + u32::from(of.range_bits()) - u32::from(of.length_bits());
        let ranges = match bits(there).checked_sub(bits(here)) {
            Some(larger) => u128::from(closed) << larger.min(64),
            None => u128::from(closed).div_ceil(1 << (bits(here) - bits(there)).min(127)),
        };
        u64::try_from(ranges).unwrap_or(u64::MAX).min(pool.offered_last_slice().saturating_add(1))
    }
}

/// The first and last slot of `of` with addresses that `pool` offers. `None` if there are none.
pub(in crate::machine) fn slots_within(of: &PoolState, pool: &PoolState) -> Option<(u64, u64)> {
    let (here, there) = (&pool.pool.geometry, &of.pool.geometry);
    let (first, last) = (here.first_bits(), here.prefix_at(pool.offered_last_slot).last_bits());
    (there.first_bits() <= last && first <= there.last_bits()).then(|| slots_between(of, first, last))
}

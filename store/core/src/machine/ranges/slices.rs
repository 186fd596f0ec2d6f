//! Which slice of a pool may be granted next.
//!
//! There are three kinds: slices that were granted before and have no owner now, fresh slices, and slices that were
//! skipped because another pool held something there (docs/design/safety.md#configuration-changes). The
//! first kind needs no check: a pool that gets the same addresses later has to wait for the ranges granted here. Slices
//! of the third kind are checked again in turn, a bounded number at a time. Does not know which session asks.

use super::{RangeState, RangeUse};
use crate::machine::Machine;
use crate::machine::network::PoolState;
use leasehold_proto::words::{PoolId, Prefix, RangeId};

/// The result of looking for a slice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SliceSearch {
    /// The slice to grant. `true`: it was never granted before, and there is no record of a lease in it.
    Slice(u64, bool),
    /// There is no slice to grant.
    Nothing,
    /// None was found within the budget: look again later.
    Later,
}

impl Machine {
    /// Whether there may be a slice to grant.
    pub(super) fn has_slices(&self, state: &PoolState) -> bool {
        let last = state.offered_last_slice();
        let ranges = self.ranges.of_pool(state.pool.id);
        state.fresh_slices_used <= last
            || ranges.free.range(..=last).next().is_some()
            || ranges.passed_over.range(..=last).next().is_some()
    }

    /// The next slice to grant. `budget` bounds how many slices and records are looked at.
    pub(super) fn pick_slice(&mut self, pool: PoolId, budget: &mut usize) -> SliceSearch {
        let Some(state) = self.pools.get(&pool) else { return SliceSearch::Nothing };
        let last = state.offered_last_slice();
        if let Some(slice) = self.ranges.of_pool(pool).free.range(..=last).next() {
            return SliceSearch::Slice(*slice, false);
        }
        match self.pick_fresh(pool, last, budget) {
            SliceSearch::Nothing => self.pick_passed(pool, last, budget),
            found => found,
        }
    }

    /// Picks exactly this slice, if it may be granted, and returns whether it is untouched ([`SliceSearch::Slice`]).
    /// All fresh slices before it get a record, as if they had been granted and given back. Returns `None` if there are
    /// more of them than `budget` allows.
    pub(super) fn pick_named(&mut self, range: RangeId, budget: &mut usize) -> Option<bool> {
        let RangeId { pool, slice } = range;
        let state = self.pools.get(&pool).filter(|state| slice <= state.offered_last_slice())?;
        let is_untouched = state.fresh_slices_used <= slice && !self.has_records(pool, slice);
        while let Some(state) = self.pools.get(&pool).filter(|state| state.fresh_slices_used <= slice) {
            if *budget == 0 || slice - state.fresh_slices_used >= *budget as u64 {
                return None;
            }
            let (next, unclean_below) = (state.fresh_slices_used, state.unclean_below);
            self.pools.use_fresh_slice(pool);
            if self.ranges.contains_key(&RangeId { pool, slice: next }) {
                // This slice was granted ahead after a restore (`ahead`).
                continue;
            }
            let is_held = self.is_slice_held(pool, next, budget);
            let used = if is_held { RangeUse::PassedOver } else { RangeUse::Free };
            let unclean = is_held || next < unclean_below;
            self.ranges.set(RangeId { pool, slice: next }, RangeState { used, unclean, replaced: false });
        }
        match self.ranges.get(&range)?.used {
            RangeUse::Free => Some(is_untouched),
            RangeUse::PassedOver if !self.is_slice_held(pool, slice, budget) => Some(is_untouched),
            _ => None,
        }
    }

    pub(super) fn pick_fresh(&mut self, pool: PoolId, last: u64, budget: &mut usize) -> SliceSearch {
        while let Some(slice) = self.pools.get(&pool).map(|state| state.fresh_slices_used) {
            if slice > last {
                return SliceSearch::Nothing;
            }
            if *budget == 0 {
                return SliceSearch::Later;
            }
            self.pools.use_fresh_slice(pool);
            if self.ranges.contains_key(&RangeId { pool, slice }) {
                // This slice was granted ahead after a restore (`ahead`).
                continue;
            }
            if !self.is_slice_held(pool, slice, budget) {
                return SliceSearch::Slice(slice, !self.has_records(pool, slice));
            }
            self.ranges.set(RangeId { pool, slice }, RangeState::UNKNOWN);
        }
        SliceSearch::Nothing
    }

    fn pick_passed(&mut self, pool: PoolId, last: u64, budget: &mut usize) -> SliceSearch {
        let Some(state) = self.pools.get(&pool) else { return SliceSearch::Nothing };
        let from = state.look_from;
        let passed_over = &self.ranges.of_pool(pool).passed_over;
        let after = passed_over.range(from..).copied().take_while(|slice| *slice <= last);
        let before = passed_over.range(..from).copied().take_while(|slice| *slice <= last);
        let in_turn: Vec<u64> = after.chain(before).take(*budget + 1).collect();
        for slice in in_turn {
            if *budget == 0 {
                self.pools.look_from(pool, slice);
                return SliceSearch::Later;
            }
            if !self.is_slice_held(pool, slice, budget) {
                self.pools.look_from(pool, slice);
                return SliceSearch::Slice(slice, false);
            }
        }
        SliceSearch::Nothing
    }

    pub(super) fn is_slice_held(&self, pool: PoolId, slice: u64, budget: &mut usize) -> bool {
        let bounds = self.pools.get(&pool).and_then(|p| p.offered_bounds(slice));
        let Some((first, last)) = bounds else { return true };
        if self.is_closed_by_old_cluster(first, last) {
            *budget = budget.saturating_sub(1);
            return true;
        }
        // What a pool offers can overlap only with pools that are retired or cut. There may be thousands of others, and
        // this is asked for each slice.
        let former = self.unsettled.pools.iter().filter_map(|id| self.pools.get(id));
        debug_assert_eq!(
            self.is_held_by(former.clone(), pool, (first, last), &mut budget.clone()),
            self.held_by_others(pool, first, last, &mut budget.clone()),
            "a pool that is neither retired nor cut overlaps with pool {pool}"
        );
        self.is_held_by(former, pool, (first, last), budget)
    }

    /// Whether there is a lease or a reservation in a slice. A slice that was never granted may have leases of pools
    /// that are gone (`network/heirs`).
    pub(super) fn has_records(&self, pool: PoolId, slice: u64) -> bool {
        let bounds = self.pools.get(&pool).and_then(|p| p.offered_bounds(slice));
        // Records do not overlap, so only the last one that begins before the end can lie in the slice.
        bounds.is_none_or(|(first, last)| {
            let before_end = self.leases.range(..=Prefix::address(last)).next_back();
            before_end.is_some_and(|(prefix, _)| prefix.last_bits() >= first)
                || self.reservations.among(first, last).next().is_some()
        })
    }

    /// Whether another pool owns a range or has a record among these addresses. A free record counts too, because it
    /// must be dropped before another record replaces it. If the budget is too small to tell, the answer is yes.
    pub(in crate::machine) fn held_by_others(
        &self,
        pool: PoolId,
        first: u128,
        last: u128,
        budget: &mut usize,
    ) -> bool {
        self.is_held_by(self.pools.values(), pool, (first, last), budget)
    }

    fn is_held_by<'m>(
        &'m self,
        pools: impl Iterator<Item = &'m PoolState>,
        pool: PoolId,
        (first, last): (u128, u128),
        budget: &mut usize,
    ) -> bool {
        *budget = budget.saturating_sub(1);
        let mut others = pools.filter(|p| {
            p.pool.id != pool && p.pool.geometry.first_bits() <= last && first <= p.pool.geometry.last_bits()
        });
        let mut any = false;
        let owned = others.any(|p| {
            any = true;
            let (from, to) = slots_between(p, first, last);
            let geometry = &p.pool.geometry;
            self.ranges.is_owned_between(p.pool.id, geometry.slice_of(from), geometry.slice_of(to))
        });
        if owned || !any {
            return owned;
        }
        // Records do not overlap. So of all records that begin before these addresses, only the last can reach into
        // them.
        let before = self.leases.range(..Prefix::address(first)).next_back();
        let before = before.filter(|(p, _)| p.last_bits() >= first);
        let within = self.leases.range(Prefix::address(first)..=Prefix::address(last));
        for (_, lease) in before.into_iter().chain(within) {
            if lease.pool != pool || *budget == 0 {
                return true;
            }
            *budget -= 1;
        }
        false
    }
}

/// The first and last slot of a pool that these addresses touch. Some of the addresses must belong to the pool.
pub(super) fn slots_between(pool: &PoolState, first: u128, last: u128) -> (u64, u64) {
    let geometry = &pool.pool.geometry;
    geometry.slots_between(first, last).unwrap_or((0, geometry.last_slot()))
}

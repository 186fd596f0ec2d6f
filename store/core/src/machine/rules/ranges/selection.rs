//! Selects the next range of a pool to grant.
//!
//! Candidates are free ranges, fresh ranges, and ranges skipped because another pool held something there
//! (docs/design/safety.md#configuration-changes). Free ranges need no check, because a later pool with the same
//! addresses must wait for them. Skipped ranges are rechecked round-robin, a bounded number at a time.

use super::random::{self, first_random_index, has_random_ranges, is_very_large};
use crate::machine::tables::{
    Cluster, LeaseTable, PoolState, PoolTable, RangeState, RangeTable, RangeUse, ReservationTable,
    SessionTable,
};
use leasehold_model::range_block::RangeBlock;
use leasehold_proto::types::{PoolId, Prefix, RangeId};

/// Maximum ranges granted per request.
pub(super) const GRANT_MAX: u32 = 256;

/// Random draws per range. Only one that hits a range in use fails.
const DRAWS_MAX: u64 = 16;

/// The result of searching for a range to grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RangeSearch {
    Found {
        index: u64,
        /// The range was never granted and has no lease records.
        is_untouched: bool,
    },
    NotFound,
    /// The budget ran out; retry later.
    OutOfBudget,
}

impl RangeSearch {
    /// The result for a range that has a record already.
    pub(super) fn found_known(index: u64) -> Self {
        Self::Found {
            index,
            is_untouched: false,
        }
    }
}

/// The tables that granting a range touches. Of a pool, it changes only the cursors and the return request.
pub(crate) struct RangeAllocator<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) pools: &'a mut PoolTable,
    pub(crate) ranges: &'a mut RangeTable,
    pub(crate) leases: &'a LeaseTable,
    pub(crate) reservations: &'a ReservationTable,
}

impl RangeAllocator<'_> {
    /// Picks the next range to grant. `budget` bounds the ranges and records scanned.
    pub(super) fn pick_range(&mut self, pool: PoolId, budget: &mut usize) -> RangeSearch {
        let Some(state) = self.pools.get(&pool) else {
            return RangeSearch::NotFound;
        };
        let last = state.last_offered_index();

        if has_random_ranges(self.cluster, state) {
            if let Some(index) = self
                .ranges
                .free_in(pool, first_random_index(state)..=last)
                .next()
            {
                return RangeSearch::found_known(index);
            }

            // The lowest ranges come last, and only if the old cluster cannot have leases in them.
            let search = self.pick_random(state, budget);
            if search != RangeSearch::NotFound
                || self.cluster.old_promises_may_hold_in(state.offered_span())
            {
                return search;
            }
        }

        // A pool that was changed to `in-order` leaves its random ranges behind.
        let last_free = if is_very_large(self.cluster, state) {
            state.next_fresh_index.min(last)
        } else {
            last
        };
        if let Some(index) = self.ranges.free_in(pool, 0..=last_free).next() {
            return RangeSearch::found_known(index);
        }

        match self.pick_fresh(pool, last, budget) {
            RangeSearch::NotFound => self.pick_skipped(pool, last, budget),
            found => found,
        }
    }

    /// Picks up to `limit` ranges after an untouched one that [`Self::pick_range`] has just found. They are those that it
    /// would find next, at the same cost in `budget`, but are checked together. `None` unless all are untouched.
    pub(super) fn pick_following(
        &mut self,
        found: RangeId,
        limit: u64,
        budget: &mut usize,
    ) -> Option<RangeBlock> {
        let pool = found.pool;
        let state = self
            .pools
            .get(&pool)
            .filter(|state| !is_very_large(self.cluster, state))?;
        let offered = state.last_offered_index().checked_sub(found.index)?;
        let index = found.index.checked_add(1)?;
        let following = RangeBlock::starting_at(RangeId { pool, index })
            .take(limit.min(offered).min(*budget as u64))?;

        let (first, _) = state.offered_bounds(index)?;
        let (_, last) = state.offered_bounds(following.last().index)?;
        let is_untouched = self.ranges.states(following).is_empty()
            && self
                .pools
                .overlapping(first, last)
                .all(|other| other.pool.id == pool)
            && !self.cluster.is_closed_by_old_cluster(first, last)
            && !self.has_records_between(first, last);
        if !is_untouched {
            return None;
        }

        *budget -= following.iter().count();
        self.pools.use_fresh_ranges(pool, following.count());
        Some(following)
    }

    /// Picks a range that has never been granted, at a random position.
    pub(super) fn pick_random(&self, state: &PoolState, budget: &mut usize) -> RangeSearch {
        let Some(entropy) = self.cluster.entropy else {
            return RangeSearch::NotFound;
        };
        let pool = state.pool.id;
        let records = self.ranges.of_pool(pool).all();

        for attempt in 0..DRAWS_MAX {
            let index = random::draw(entropy, state, records, attempt);
            let Some((first, last)) = state.offered_bounds(index) else {
                continue;
            };
            if *budget == 0 {
                return RangeSearch::OutOfBudget;
            }

            if !self.ranges.contains_key(&RangeId { pool, index })
                && !held_by_others(
                    self.pools,
                    self.ranges,
                    self.leases,
                    pool,
                    first,
                    last,
                    budget,
                )
            {
                return self.found_new(pool, index);
            }
        }
        RangeSearch::NotFound
    }

    /// Picks a specific range if it can be granted, and returns whether it is untouched ([`RangeSearch::Found`]).
    /// Fresh ranges below it get records as if granted and returned. Returns `None` if they exceed `budget`.
    pub(super) fn pick_specific(&mut self, range: RangeId, budget: &mut usize) -> Option<bool> {
        let RangeId { pool, index } = range;
        let state = self
            .pools
            .get(&pool)
            .filter(|state| index <= state.last_offered_index())?;
        let is_untouched = state.next_fresh_index <= index && !self.has_records(pool, index);

        while let Some(state) = self
            .pools
            .get(&pool)
            .filter(|state| state.next_fresh_index <= index)
        {
            if *budget == 0 || index - state.next_fresh_index >= *budget as u64 {
                return None;
            }

            let next = state.next_fresh_index;
            let unclean_below = state.unclean_below;
            self.pools.use_fresh_ranges(pool, 1);
            if self.ranges.contains_key(&RangeId { pool, index: next }) {
                // It was drawn at random, or proven after a restore.
                continue;
            }

            let is_held = self.is_range_held(pool, next, budget);
            let used = if is_held {
                RangeUse::Skipped
            } else {
                RangeUse::Free
            };
            let unclean = is_held || next < unclean_below;
            self.ranges.set(
                RangeId { pool, index: next },
                RangeState {
                    used,
                    unclean,
                    replaced: false,
                    reopened: false,
                },
            );
        }

        match self.ranges.get(&range)?.used {
            RangeUse::Free => Some(is_untouched),
            RangeUse::Skipped if !self.is_range_held(pool, index, budget) => Some(is_untouched),
            _ => None,
        }
    }

    pub(super) fn pick_fresh(
        &mut self,
        pool: PoolId,
        last: u64,
        budget: &mut usize,
    ) -> RangeSearch {
        while let Some(index) = self.pools.get(&pool).map(|state| state.next_fresh_index) {
            if index > last {
                return RangeSearch::NotFound;
            }
            if *budget == 0 {
                return RangeSearch::OutOfBudget;
            }

            self.pools.use_fresh_ranges(pool, 1);
            if self.ranges.contains_key(&RangeId { pool, index }) {
                // It was drawn at random, or proven after a restore.
                continue;
            }

            if !self.is_range_held(pool, index, budget) {
                return self.found_new(pool, index);
            }
            self.ranges
                .set(RangeId { pool, index }, RangeState::UNKNOWN);
        }
        RangeSearch::NotFound
    }

    fn pick_skipped(&mut self, pool: PoolId, last: u64, budget: &mut usize) -> RangeSearch {
        let Some(state) = self.pools.get(&pool) else {
            return RangeSearch::NotFound;
        };

        // Start where the last search stopped, and wrap around.
        let from = state.recheck_from;
        let after = self.ranges.skipped_in(pool, from..=last);
        let before = self.ranges.skipped_in(pool, 0..=last);
        let before = before.take_while(|index| *index < from);
        let candidates: Vec<u64> = after.chain(before).take(*budget + 1).collect();

        for index in candidates {
            if *budget == 0 {
                self.pools.set_recheck_from(pool, index);
                return RangeSearch::OutOfBudget;
            }
            if !self.is_range_held(pool, index, budget) {
                self.pools.set_recheck_from(pool, index);
                return RangeSearch::found_known(index);
            }
        }
        RangeSearch::NotFound
    }

    /// The result for a range that has never been granted.
    pub(super) fn found_new(&self, pool: PoolId, index: u64) -> RangeSearch {
        RangeSearch::Found {
            index,
            is_untouched: !self.has_records(pool, index),
        }
    }

    /// Whether another pool or a lost cluster may still use a range's addresses.
    pub(super) fn is_range_held(&self, pool: PoolId, index: u64, budget: &mut usize) -> bool {
        let bounds = self.pools.get(&pool).and_then(|p| p.offered_bounds(index));
        let Some((first, last)) = bounds else {
            return true;
        };

        if self.cluster.is_closed_by_old_cluster(first, last) {
            *budget = budget.saturating_sub(1);
            return true;
        }

        held_by_others(
            self.pools,
            self.ranges,
            self.leases,
            pool,
            first,
            last,
            budget,
        )
    }

    /// Whether a range contains a lease or reservation. Even a never-granted range may have leases from former pools
    /// (`network/successors`).
    fn has_records(&self, pool: PoolId, index: u64) -> bool {
        let bounds = self.pools.get(&pool).and_then(|p| p.offered_bounds(index));
        bounds.is_none_or(|(first, last)| self.has_records_between(first, last))
    }

    fn has_records_between(&self, first: u128, last: u128) -> bool {
        // Records do not overlap, so only the last one starting before the end needs checking.
        let before_end = self.leases.range(..=Prefix::address(last)).next_back();
        before_end.is_some_and(|lease| lease.prefix.last_bits() >= first)
            || self.reservations.intersecting(first, last).next().is_some()
    }
}

/// Whether there may be a range to grant.
pub(super) fn has_grantable_ranges(ranges: &RangeTable, state: &PoolState) -> bool {
    let last = state.last_offered_index();
    let pool = state.pool.id;
    state.next_fresh_index <= last
        || ranges.free_in(pool, 0..=last).next().is_some()
        || ranges.skipped_in(pool, 0..=last).next().is_some()
}

/// Whether another pool owns a range or has a record in `first..=last`. Free records count, because they must be
/// dropped before being replaced. Returns true if the budget runs out.
pub(crate) fn held_by_others(
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    pool: PoolId,
    first: u128,
    last: u128,
    budget: &mut usize,
) -> bool {
    *budget = budget.saturating_sub(1);

    let mut overlaps_other_pool = false;
    for other in pools.overlapping(first, last) {
        if other.pool.id == pool {
            continue;
        }
        overlaps_other_pool = true;

        let (from, to) = slots_between(other, first, last);
        let geometry = &other.pool.geometry;
        if ranges.is_owned_between(
            other.pool.id,
            geometry.range_index_of(from),
            geometry.range_index_of(to),
        ) {
            return true;
        }
    }
    if !overlaps_other_pool {
        return false;
    }

    // Records do not overlap, so only the last one starting before `first` can extend into the span.
    let before = leases.range(..Prefix::address(first)).next_back();
    let before = before.filter(|lease| lease.prefix.last_bits() >= first);
    let within = leases.range(Prefix::address(first)..=Prefix::address(last));
    for lease in before.into_iter().chain(within) {
        if lease.pool != pool || *budget == 0 {
            return true;
        }
        *budget -= 1;
    }
    false
}

/// The first and last slot that intersect `first..=last`, which must overlap the pool.
pub(super) fn slots_between(pool: &PoolState, first: u128, last: u128) -> (u64, u64) {
    let geometry = &pool.pool.geometry;
    geometry
        .slots_between(first, last)
        .unwrap_or((0, geometry.last_slot()))
}

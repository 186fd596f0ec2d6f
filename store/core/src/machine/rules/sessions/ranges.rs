//! Takes ranges back from sessions that have stopped or terminated (R4, R6, R12).
//!
//! A session of a large site owns hundreds of thousands, so each log entry handles a limited number. Until its turn, a
//! range keeps its owner, and so is granted to nobody else.

use super::lifecycle::SessionWriter;
use crate::machine::format::STEP_MAX;
use crate::machine::outcome::Applied;
use crate::machine::rules::deadlines::sessions::is_fully_expired;
use crate::machine::rules::ranges::ownership::{
    Reported, free_ranges, release_reported, reported_ranges, set_closed, within_budget,
};
use crate::machine::tables::{RangeTable, Session};
use leasehold_model::range_block::RangeBlock;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, PoolId, RangeId};

/// Whether some of a session's ranges have yet to be freed or closed.
pub(crate) fn has_ranges_to_withdraw(ranges: &RangeTable, epoch: Epoch, session: &Session) -> bool {
    let owned = ranges.of_owner(epoch);
    if session.closed {
        owned.open + owned.closed > 0
    } else {
        session.working_set.is_some() || session.is_terminated() && owned.open > 0
    }
}

impl SessionWriter<'_> {
    /// How many changes one step makes.
    pub(super) fn range_step(&self) -> usize {
        if self.cluster.format.withdraws_gradually() {
            STEP_MAX
        } else {
            usize::MAX
        }
    }

    /// Frees the ranges in which a session has reported every lease, and closes the others. The session must have
    /// stopped or terminated. Makes at most `limit` changes, and returns how many.
    pub(super) fn withdraw_ranges(
        &mut self,
        epoch: Epoch,
        limit: usize,
        out: &mut Applied,
    ) -> usize {
        let Some(session) = self.sessions.get(&epoch) else {
            out.record_violation("the session whose ranges are withdrawn is missing");
            return 0;
        };

        let format = self.cluster.format;
        let mut budget = limit;
        let owned = self.ranges.blocks_of(epoch, None);
        let freed = within_budget(format, reported_ranges(session, owned), &mut budget);
        release_reported(self.pools, self.ranges, session, &freed, out);
        let has_freed_all = budget > 0;

        for block in within_budget(format, self.ranges.open_blocks(epoch), &mut budget) {
            set_closed(self.pools, self.ranges, epoch, session, block, true, out);
        }

        // The working set is kept until all the ranges outside it have been freed.
        if session.working_set.is_some() {
            self.activity.counters.reopened +=
                freed.into_iter().map(RangeBlock::count).sum::<u64>();
            if has_freed_all && let Some(session) = self.sessions.get_mut(epoch) {
                session.working_set = None;
            }
        }
        limit - budget
    }

    /// Continues where earlier calls of [`Self::withdraw_ranges`] reached their limit.
    pub(crate) fn withdraw_remaining_ranges(&mut self, budget: &mut usize, out: &mut Applied) {
        if !self.cluster.format.withdraws_gradually() {
            return;
        }

        for epoch in Vec::from_iter(self.sessions.keys().copied()) {
            let Some(session) = self.sessions.get(&epoch) else {
                continue;
            };

            let is_closed = session.closed;
            if has_ranges_to_withdraw(self.ranges, epoch, session) {
                *budget -= self.withdraw_ranges(epoch, *budget, out);
            }
            if is_closed {
                // Its deletion waits for the last range, whichever rule frees that.
                self.schedule_session(epoch);
            }
        }
    }

    /// R4: frees a session's ranges in pools for which it has fully expired. Makes at most `limit` changes, and returns
    /// how many.
    pub(crate) fn reopen_expired_ranges(
        &mut self,
        epoch: Epoch,
        limit: usize,
        out: &mut Applied,
    ) -> usize {
        let Some(session) = self.sessions.get(&epoch) else {
            out.record_violation("the session whose ranges are reopened is missing");
            return 0;
        };

        let has_expired = |pool: &PoolId| {
            let state = self.pools.get(pool);
            state.is_some_and(|state| {
                is_fully_expired(self.cluster, session, state, ClusterTime::ZERO)
            })
        };
        let pools = self
            .ranges
            .pools_owned_in(epoch)
            .into_iter()
            .filter(has_expired);
        let owned = pools.flat_map(|pool| {
            self.ranges
                .blocks_of(epoch, Some(RangeId { pool, index: 0 }))
        });

        // The session may have left leases unreported, so the ranges no longer allow adoption (R7).
        let mut budget = limit;
        for block in within_budget(self.cluster.format, owned, &mut budget) {
            free_ranges(self.pools, self.ranges, block, Reported::PerhapsNotAll, out);
            self.activity.counters.reopened += block.count();
        }
        limit - budget
    }
}

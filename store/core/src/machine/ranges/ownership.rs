//! Changes of a range's owner: granting (R1), giving back, closing (R6), and opening again (R4).
//!
//! Every change is told to the sessions of the relationship. Does not know which session should get a range: `granting`
//! decides that.

use super::{RangeState, RangeUse};
use crate::machine::Machine;
use crate::machine::network::PoolState;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::session::{RangeRecord, StoreEvent};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, FrontendId, RangeId};

impl Machine {
    pub(super) fn tell_range(&self, record: RangeRecord, out: &mut Applied) {
        if let Some(pool) = self.pools.get(&record.range.pool) {
            out.tell(Audience::Relationship(pool.pool.relationship), StoreEvent::Range(record));
        }
    }

    /// R1: grants the range to the session, which is the current one of its frontend.
    pub(super) fn give(
        &mut self,
        range: RangeId,
        owner: Epoch,
        frontend: &FrontendId,
        fresh: bool,
        out: &mut Applied,
    ) {
        let before = self.ranges.get(&range).copied();
        // An earlier generation of the pool, or this pool before it was cut, may have promised addresses there without
        // a record (R7).
        let is_new = |p: &PoolState| before.is_none() && range.slice < p.unclean_below;
        let suspect = self.pools.get(&range.pool).is_some_and(is_new) || self.was_granted_once(range);
        let unclean = suspect || before.is_some_and(|r| r.unclean || r.used == RangeUse::PassedOver);
        self.ranges.set(range, RangeState { used: RangeUse::Granted(owner), unclean, replaced: false });
        let record = RangeRecord {
            range,
            owner,
            frontend: Some(frontend.clone()),
            closed: false,
            fresh,
            replaced: false,
        };
        self.tell_range(record, out);
    }

    /// Takes back ranges that their owner returned. They are free for everybody at once, because the owner has told
    /// everything about them.
    pub(in crate::machine) fn take_back(&mut self, epoch: Epoch, returned: &[RangeId], out: &mut Applied) {
        for range in returned {
            if self.ranges.get(range).is_some_and(|r| r.used == RangeUse::Granted(epoch)) {
                self.free_range(*range, true, out);
            }
        }
    }

    /// Takes back all ranges of a session that closed cleanly.
    pub(in crate::machine) fn release_ranges_of(&mut self, epoch: Epoch, out: &mut Applied) {
        for range in self.ranges.owned_by(epoch, None) {
            self.free_range(range, true, out);
        }
    }

    /// Takes a range from its owner. With `clean`, the owner has told everything about it.
    pub(in crate::machine) fn free_range(&mut self, range: RangeId, clean: bool, out: &mut Applied) {
        let (Some(state), Some(pool)) = (self.ranges.get(&range).copied(), self.pools.get(&range.pool))
        else {
            return;
        };
        let is_out = pool.retired.is_some() || pool.reaches_past_offer(range.slice);
        // Ranges that are passed over are granted last.
        let used = if is_out || state.replaced { RangeUse::PassedOver } else { RangeUse::Free };
        self.ranges.set(range, RangeState { used, unclean: state.unclean || !clean, replaced: false });
        let record = RangeRecord {
            range,
            owner: Epoch::NONE,
            frontend: None,
            closed: false,
            fresh: false,
            replaced: false,
        };
        self.tell_range(record, out);
    }

    /// R6: closes the ranges of a session. They open again when the session is dead for certain.
    pub(in crate::machine) fn close_ranges_of(&mut self, epoch: Epoch, out: &mut Applied) {
        self.set_closed(epoch, true, out);
    }

    /// Closes all ranges of a session, or opens them for it again.
    pub(in crate::machine) fn set_closed(&mut self, epoch: Epoch, closed: bool, out: &mut Applied) {
        let frontend = self.sessions.get(&epoch).map(|s| s.frontend.clone());
        for range in self.ranges.owned_by(epoch, None) {
            let Some(state) = self.ranges.get(&range).copied() else { continue };
            let used = if closed { RangeUse::Closed(epoch) } else { RangeUse::Granted(epoch) };
            self.ranges.set(range, RangeState { used, ..state });
            let record = RangeRecord {
                range,
                owner: epoch,
                frontend: frontend.clone(),
                closed,
                fresh: false,
                replaced: state.replaced,
            };
            self.tell_range(record, out);
        }
    }

    /// R4: opens the ranges of a session in every pool for which it is dead for certain.
    pub(in crate::machine) fn reopen_ranges_of_dead(&mut self, epoch: Epoch, out: &mut Applied) -> bool {
        let mut any = false;
        for pool in self.ranges.pools_owned_in(epoch) {
            let dead = match (self.sessions.get(&epoch), self.pools.get(&pool)) {
                (Some(session), Some(pool)) => self.is_dead(session, pool, ClusterTime::ZERO),
                _ => false,
            };
            if !dead {
                continue;
            }
            for range in self.ranges.owned_by(epoch, Some(pool)) {
                self.free_range(range, false, out);
                self.counters.reopened += 1;
                any = true;
            }
        }
        any
    }

    /// The earliest moment at which a range of a session that is gone opens again.
    pub(in crate::machine) fn next_reopening(&self, epoch: Epoch) -> ClusterTime {
        let Some(session) = self.sessions.get(&epoch) else { return ClusterTime::NEVER };
        self.ranges
            .pools_owned_in(epoch)
            .into_iter()
            .filter_map(|p| self.pools.get(&p))
            .map(|p| self.dead_moment(session, p, ClusterTime::ZERO))
            .min()
            .unwrap_or(ClusterTime::NEVER)
    }
}

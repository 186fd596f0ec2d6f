//! Range ownership changes: granting (R1), returning, closing (R6) and reopening (R4). Each is sent to the
//! relationship's sessions.

use super::{RangeState, RangeUse};
use crate::machine::Machine;
use crate::machine::network::PoolState;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::session::{RangeRecord, StoreEvent};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, RangeId};

impl Machine {
    pub(super) fn emit_range(&self, record: RangeRecord, out: &mut Applied) {
        if let Some(pool) = self.pools.get(&record.range.pool) {
            out.emit(Audience::Relationship(pool.pool.relationship), StoreEvent::Range(record));
        }
    }

    /// R1: grants a range to `owner`, which must be its frontend's current session.
    pub(super) fn grant_range(
        &mut self,
        range: RangeId,
        owner: Epoch,
        frontend: &FrontendId,
        fresh: bool,
        out: &mut Applied,
    ) {
        let before = self.ranges.get(&range).copied();
        // An earlier generation of the pool, or this one before a truncation, may have made unrecorded promises there
        // (R7).
        let is_new = |p: &PoolState| before.is_none() && range.index < p.unclean_below;
        let suspect = self.pools.get(&range.pool).is_some_and(is_new) || self.was_granted_before(range);
        let unclean = suspect || before.is_some_and(|r| r.unclean || r.used == RangeUse::Skipped);
        self.ranges.set(range, RangeState { used: RangeUse::Granted(owner), unclean, replaced: false });
        let record = RangeRecord {
            range,
            owner,
            frontend: Some(frontend.clone()),
            closed: false,
            fresh,
            replaced: false,
        };
        self.emit_range(record, out);
    }

    /// Frees returned ranges immediately, since their owner has reported all its leases in them.
    pub(in crate::machine) fn free_returned(
        &mut self,
        epoch: Epoch,
        returned: &[RangeId],
        out: &mut Applied,
    ) {
        for range in returned {
            if self.ranges.get(range).is_some_and(|r| r.used == RangeUse::Granted(epoch)) {
                self.free_range(*range, true, out);
            }
        }
    }

    /// Frees all ranges of a session that closed cleanly.
    pub(in crate::machine) fn release_ranges_of(&mut self, epoch: Epoch, out: &mut Applied) {
        for range in self.ranges.owned_by(epoch, None) {
            self.free_range(range, true, out);
        }
    }

    /// Removes a range's owner. `clean` means that it has reported all its leases in the range.
    pub(in crate::machine) fn free_range(&mut self, range: RangeId, clean: bool, out: &mut Applied) {
        let (Some(state), Some(pool)) = (self.ranges.get(&range).copied(), self.pools.get(&range.pool))
        else {
            return;
        };
        let is_withdrawn = pool.retired.is_some() || pool.reaches_past_offer(range.index);
        // Skipped ranges are granted last.
        let used = if is_withdrawn || state.replaced { RangeUse::Skipped } else { RangeUse::Free };
        self.ranges.set(range, RangeState { used, unclean: state.unclean || !clean, replaced: false });
        let record = RangeRecord {
            range,
            owner: Epoch::NONE,
            frontend: None,
            closed: false,
            fresh: false,
            replaced: false,
        };
        self.emit_range(record, out);
    }

    /// R6: closes a session's ranges until it has fully expired.
    pub(in crate::machine) fn close_ranges_of(&mut self, epoch: Epoch, out: &mut Applied) {
        self.set_closed(epoch, true, out);
    }

    /// Closes all ranges of a session, or reopens them for the same session.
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
            self.emit_range(record, out);
        }
    }

    /// R4: frees a session's ranges in every pool for which it has fully expired.
    pub(in crate::machine) fn reopen_expired_ranges(&mut self, epoch: Epoch, out: &mut Applied) -> bool {
        let mut any = false;
        for pool in self.ranges.pools_owned_in(epoch) {
            let expired = match (self.sessions.get(&epoch), self.pools.get(&pool)) {
                (Some(session), Some(pool)) => self.is_fully_expired(session, pool, ClusterTime::ZERO),
                _ => false,
            };
            if !expired {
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

    /// When the first of a terminated session's ranges reopens.
    pub(in crate::machine) fn next_reopening(&self, epoch: Epoch) -> ClusterTime {
        let Some(session) = self.sessions.get(&epoch) else { return ClusterTime::NEVER };
        self.ranges
            .pools_owned_in(epoch)
            .into_iter()
            .filter_map(|p| self.pools.get(&p))
            .map(|p| self.full_expiry(session, p, ClusterTime::ZERO))
            .min()
            .unwrap_or(ClusterTime::NEVER)
    }
}

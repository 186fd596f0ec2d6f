//! Decides how many ranges a session is granted (R1), and handles exhaustion. `selection` picks the ranges.
//!
//! If no range is available, the store asks the partner to return what it can spare, and reports the pool as
//! exhausted only after [`RETURN_TIMEOUT`]. A client therefore gets NoAddrsAvail only when the whole pool is used up.
//!
//! A partner that returned nothing is not asked again for [`RETURN_BACKOFF`]. Returned ranges go to the session that
//! needed them, and nothing is decided twice in one apply, so ranges cannot bounce between the partners.

use super::selection::RangeSearch;
use super::{RangeState, RangeUse};
use crate::machine::Machine;
use crate::machine::command::FORMAT_RANGES_CHOSEN;
use crate::machine::network::PoolState;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::session::{RangeRecord, RangeRequest, StoreEvent};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, PoolId, RangeId};
use std::time::Duration;

/// Maximum ranges granted per request.
pub(super) const GRANT_MAX: u32 = 256;
/// Maximum ranges and records scanned per batch.
const SCAN_MAX: usize = 4096;
/// Minimum interval between return requests for a pool after an unsuccessful one. Also how long returned ranges are
/// kept for the session that needed them.
const RETURN_BACKOFF: Duration = Duration::from_secs(5);
/// How long the partner has to return ranges before the pool is reported as exhausted.
const RETURN_TIMEOUT: Duration = Duration::from_secs(1);

impl Machine {
    pub(in crate::machine) fn grant_requested(
        &mut self,
        epoch: Epoch,
        requests: &[RangeRequest],
        out: &mut Applied,
    ) {
        // R6: a session that cannot be extended gets no more ranges. Checked once per batch, because it iterates over
        // all pools.
        if requests.is_empty() || !self.sessions.get(&epoch).is_some_and(|session| self.may_extend(session)) {
            return;
        }
        let mut budget = SCAN_MAX;
        for request in requests {
            self.grant(epoch, *request, &mut budget, out);
        }
    }

    fn grant(&mut self, epoch: Epoch, request: RangeRequest, budget: &mut usize, out: &mut Applied) {
        let Some(session) = self.sessions.get(&epoch) else { return };
        let frontend = session.frontend.clone();
        let is_new_format = self.format >= FORMAT_RANGES_CHOSEN;
        let is_spare = request.is_spare && is_new_format;
        let Some(pool) = self.pools.get(&request.pool) else { return };
        let refused = pool.retired.is_some() || self.draining.contains(&frontend);
        if refused || !self.is_partner(pool, &frontend) || request.ranges == 0 {
            return;
        }
        if self.grants_are_held() {
            return self.grant_ahead(epoch, &frontend, request, budget, out);
        }
        if self.is_kept_for_another(pool, epoch) {
            // The pool has no range now, so there is nothing to keep for the other session.
            if !is_spare && !self.has_grantable_ranges(pool) {
                self.request_return(epoch, &frontend, request, out);
            }
            return;
        }
        // No reserve is granted while any range is closed. The store must check this: frontends do not see closed
        // ranges of former pools.
        if is_spare && self.closed_in(pool).next().is_some() {
            return;
        }
        let remaining_share = self.remaining_share(request.pool, epoch, &frontend);
        if let Some(index) = request.index.filter(|_| is_new_format) {
            let requested = RangeId { pool: request.pool, index };
            if remaining_share > 0
                && let Some(is_untouched) = self.pick_specific(requested, budget)
            {
                self.grant_range(requested, epoch, &frontend, is_untouched, out);
            }
            return;
        }
        let limit = u64::from(request.ranges.min(GRANT_MAX)).min(remaining_share);
        let mut granted = 0;
        while granted < limit {
            match self.pick_range(request.pool, budget) {
                RangeSearch::Found(index, fresh) => {
                    self.grant_range(RangeId { pool: request.pool, index }, epoch, &frontend, fresh, out);
                    granted += 1;
                }
                RangeSearch::NotFound if granted == 0 && !is_spare => {
                    return self.request_return(epoch, &frontend, request, out);
                }
                RangeSearch::NotFound | RangeSearch::OutOfBudget => break,
            }
        }
        if granted > 0
            && let Some(pool) =
                self.pools.get(&request.pool).filter(|pool| pool.return_requested_for == epoch)
        {
            // The partner returned ranges and may have more, so reset the backoff.
            let requested_at = if is_new_format { ClusterTime::ZERO } else { pool.return_requested_at };
            self.pools.clear_return_request(request.pool, requested_at);
        }
    }

    /// Grants a fresh range for new clients to the owner of one that no longer allows adoption (R7). The owner stops
    /// assigning from the old range, so to avoid exhaustion, replacements come only from the lower half of a large
    /// pool.
    pub(in crate::machine) fn replace_range(&mut self, range: RangeId, out: &mut Applied) {
        let (Some(state), Some(pool)) = (self.ranges.get(&range).copied(), self.pools.get(&range.pool))
        else {
            return;
        };
        let RangeState { used: RangeUse::Granted(owner), replaced: false, .. } = state else { return };
        let Some(session) = self.sessions.get(&owner) else { return };
        let (frontend, half) = (session.frontend.clone(), pool.last_offered_index() / 2);
        let has_plenty = pool.pool.is_large() && pool.retired.is_none() && pool.next_fresh_index <= half;
        let is_serving = || {
            self.is_partner(pool, &frontend) && !self.draining.contains(&frontend) && self.may_extend(session)
        };
        if !has_plenty || self.grants_are_held() || !is_serving() {
            return;
        }
        let mut budget = SCAN_MAX;
        let RangeSearch::Found(index, fresh) = self.pick_fresh(range.pool, half, &mut budget) else { return };
        self.grant_range(RangeId { pool: range.pool, index }, owner, &frontend, fresh, out);
        self.ranges.set(range, RangeState { replaced: true, ..state });
        let frontend = Some(frontend);
        self.emit_range(
            RangeRecord { range, owner, frontend, closed: false, fresh: false, replaced: true },
            out,
        );
    }

    fn is_partner(&self, pool: &PoolState, frontend: &FrontendId) -> bool {
        self.relationships
            .get(&pool.pool.relationship)
            .is_some_and(|m| m.frontends.get(frontend) == Some(&None))
    }

    /// R6: how many more ranges a crash-looping frontend may be granted.
    ///
    /// While its earlier sessions have closed ranges, half of the pool is kept for its partner. If a single crash
    /// closed more than that, it still gets a quarter of the remainder so that it can serve new clients. Reaching the
    /// limit is not reported as exhaustion, because the partner serves those clients. A frontend without a partner
    /// has no limit.
    fn remaining_share(&self, pool: PoolId, epoch: Epoch, frontend: &FrontendId) -> u64 {
        let Some(state) = self.pools.get(&pool) else { return 0 };
        let (closed, largest_crash) = self.closed_by(state, frontend);
        if closed == 0 || self.partner_of(state, frontend).is_none() {
            return u64::MAX;
        }
        let half = state.last_offered_index().div_ceil(2);
        let rest = state.last_offered_index().saturating_add(1).saturating_sub(largest_crash);
        let is_new_format = self.format >= FORMAT_RANGES_CHOSEN;
        let limit = if is_new_format { half.max(largest_crash.saturating_add(rest / 4)) } else { half };
        let left = limit.saturating_sub(closed);
        left.saturating_sub(self.count_open_ranges(pool, epoch, left))
    }

    /// Counts a session's open ranges, stopping at `up_to`.
    fn count_open_ranges(&self, pool: PoolId, epoch: Epoch, up_to: u64) -> u64 {
        let last = self.pools.get(&pool).map_or(0, PoolState::last_offered_index);
        let is_open = |range: &RangeId| {
            self.ranges.get(range).is_some_and(|state| matches!(state.used, RangeUse::Granted(_)))
        };
        let open = self
            .ranges
            .owned_from(epoch, Some(RangeId { pool, index: 0 }))
            .take_while(|range| range.index <= last)
            .filter(is_open)
            .take(usize::try_from(up_to).unwrap_or(usize::MAX));
        u64::try_from(open.count()).unwrap_or(u64::MAX)
    }

    fn partner_of(&self, pool: &PoolState, frontend: &FrontendId) -> Option<&FrontendId> {
        self.network.as_ref()?.relationship(pool.pool.relationship)?.partner_of(frontend)
    }

    /// Whether returned ranges are being kept for another session that requested them first. Stops a session from
    /// regaining what it just returned.
    fn is_kept_for_another(&self, pool: &PoolState, epoch: Epoch) -> bool {
        pool.return_requested_for != epoch
            && self.time.saturating_since(pool.return_requested_at) < RETURN_BACKOFF
            && self.sessions.get(&pool.return_requested_for).is_some_and(|s| self.may_extend(s))
    }

    /// Called when no range is left. Asks the partner to return ranges, or reports the pool as exhausted.
    fn request_return(
        &mut self,
        epoch: Epoch,
        frontend: &FrontendId,
        request: RangeRequest,
        out: &mut Applied,
    ) {
        let exhausted = StoreEvent::PoolExhausted { pool: request.pool, exhausted: true };
        let Some((partner, partner_ranges)) = self.partner_with_ranges(request.pool, frontend) else {
            return out.emit(Audience::Session(epoch), exhausted);
        };
        let Some(pool) = self.pools.get(&request.pool) else { return };
        let is_new_format = self.format >= FORMAT_RANGES_CHOSEN;
        let elapsed = self.time.saturating_since(pool.return_requested_at);
        let was_requested = pool.return_requested_at != ClusterTime::ZERO;
        if was_requested && (RETURN_TIMEOUT..RETURN_BACKOFF).contains(&elapsed) {
            return out.emit(Audience::Session(epoch), exhausted);
        }
        let is_pending = was_requested && elapsed < RETURN_TIMEOUT;
        // A session that was asked to return ranges but requests some instead has none to spare. Its partner may.
        let is_target = is_new_format && ![epoch, Epoch::NONE].contains(&pool.return_requested_for);
        if is_pending && !is_target {
            return;
        }
        let requested_at = if is_pending { pool.return_requested_at } else { self.time };
        let own = self.count_open_ranges(request.pool, epoch, partner_ranges);
        let even = u32::try_from((partner_ranges - own).div_ceil(2).max(1)).unwrap_or(u32::MAX);
        // The partner knows how many it can spare. Its reserve may be all that is free.
        let ranges = if is_new_format { request.ranges.max(1) } else { request.ranges.min(even) };
        out.emit(Audience::Session(partner), StoreEvent::ReturnRanges { pool: request.pool, ranges });
        self.pools.record_return_request(request.pool, epoch, requested_at);
    }

    /// The partner's session and its number of open ranges (capped), or `None` if it cannot be asked or has none.
    fn partner_with_ranges(&self, id: PoolId, frontend: &FrontendId) -> Option<(Epoch, u64)> {
        let partner = self.partner_of(self.pools.get(&id)?, frontend)?;
        let epoch = self.sessions.current(partner)?;
        self.sessions.get(&epoch).filter(|s| self.may_extend(s))?;
        let ranges = self.count_open_ranges(id, epoch, 2 * u64::from(GRANT_MAX));
        (ranges > 0).then_some((epoch, ranges))
    }
}

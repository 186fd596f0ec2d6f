//! Granting ranges (R1): which session gets how many, and what happens when there is none.
//!
//! A session that asks for ranges is granted slices of its pool. When there are none, the store asks its partner to
//! give back what it does not need. Until the answer is due, the session is told nothing. Then it is told that the pool
//! is dry. So neither partner keeps what the other needs, and a client hears NoAddrsAvail only from a pool that is used
//! up.
//!
//! Does not know which slices may be granted (`slices`), and what the partner can spare (the partner decides that).
//! Invariants: a partner that had nothing to give is asked again after [`ASK_PAUSE`] at the earliest. What it gives
//! back goes to the session for which it was asked. Nothing is decided twice within one apply, so ranges cannot go to
//! and fro between the partners.

use super::slices::SliceSearch;
use super::{RangeState, RangeUse};
use crate::machine::Machine;
use crate::machine::command::FORMAT_RANGES_CHOSEN;
use crate::machine::network::PoolState;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::session::{RangeRecord, RangeRequest, StoreEvent};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, FrontendId, PoolId, RangeId};
use std::time::Duration;

/// The most ranges granted for one request.
pub(super) const GRANT_MAX: u32 = 256;
/// The most slices and records that are looked at for the requests of one batch.
const LOOK_MAX: usize = 4096;
/// The shortest time between two requests to give back ranges of one pool, if the first one brought nothing. For the
/// same time, ranges that come back are kept for the session that needed them.
const ASK_PAUSE: Duration = Duration::from_secs(5);
/// How long the partner has to give something back, before the pool is called dry.
const ANSWER_WAIT: Duration = Duration::from_secs(1);

impl Machine {
    pub(in crate::machine) fn grant_requested(
        &mut self,
        epoch: Epoch,
        requests: &[RangeRequest],
        out: &mut Applied,
    ) {
        // R6: a session that is never extended again is granted nothing more. This looks at all pools, and a batch may
        // ask for ranges of each.
        if requests.is_empty() || !self.sessions.get(&epoch).is_some_and(|session| self.may_extend(session)) {
            return;
        }
        let mut budget = LOOK_MAX;
        for request in requests {
            self.grant(epoch, *request, &mut budget, out);
        }
    }

    fn grant(&mut self, epoch: Epoch, request: RangeRequest, budget: &mut usize, out: &mut Applied) {
        let Some(session) = self.sessions.get(&epoch) else { return };
        let frontend = session.frontend.clone();
        let is_chosen = self.format >= FORMAT_RANGES_CHOSEN;
        let is_spare = request.is_spare && is_chosen;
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
            if !is_spare && !self.has_slices(pool) {
                self.ask_partner(epoch, &frontend, request, out);
            }
            return;
        }
        // No reserve is granted while any range is closed. The store must check this: frontends do not see closed
        // ranges of former pools.
        if is_spare && self.closed_in(pool).next().is_some() {
            return;
        }
        let share_left = self.share_left(request.pool, epoch, &frontend);
        if let Some(slice) = request.slice.filter(|_| is_chosen) {
            let named = RangeId { pool: request.pool, slice };
            if share_left > 0
                && let Some(is_untouched) = self.pick_named(named, budget)
            {
                self.give(named, epoch, &frontend, is_untouched, out);
            }
            return;
        }
        let most = u64::from(request.ranges.min(GRANT_MAX)).min(share_left);
        let mut granted = 0;
        while granted < most {
            match self.pick_slice(request.pool, budget) {
                SliceSearch::Slice(slice, fresh) => {
                    self.give(RangeId { pool: request.pool, slice }, epoch, &frontend, fresh, out);
                    granted += 1;
                }
                SliceSearch::Nothing if granted == 0 && !is_spare => {
                    return self.ask_partner(epoch, &frontend, request, out);
                }
                SliceSearch::Nothing | SliceSearch::Later => break,
            }
        }
        if granted > 0
            && let Some(pool) = self.pools.get(&request.pool).filter(|pool| pool.asked_for == epoch)
        {
            // The partner had something to give, and may have more: it can be asked again at once.
            let asked_back_at = if is_chosen { ClusterTime::ZERO } else { pool.asked_back_at };
            self.pools.served(request.pool, asked_back_at);
        }
    }

    /// Grants a fresh range for new clients to the owner of a range in which nothing can be adopted any more (R7).
    /// Replacements come only from the lower half of a large pool: the owner gives no new leases from the old range,
    /// and must not run dry.
    pub(in crate::machine) fn replace_range(&mut self, range: RangeId, out: &mut Applied) {
        let (Some(state), Some(pool)) = (self.ranges.get(&range).copied(), self.pools.get(&range.pool))
        else {
            return;
        };
        let RangeState { used: RangeUse::Granted(owner), replaced: false, .. } = state else { return };
        let Some(session) = self.sessions.get(&owner) else { return };
        let (frontend, half) = (session.frontend.clone(), pool.offered_last_slice() / 2);
        let has_plenty = pool.pool.is_large() && pool.retired.is_none() && pool.fresh_slices_used <= half;
        let serves = || {
            self.is_partner(pool, &frontend) && !self.draining.contains(&frontend) && self.may_extend(session)
        };
        if !has_plenty || self.grants_are_held() || !serves() {
            return;
        }
        let mut budget = LOOK_MAX;
        let SliceSearch::Slice(slice, fresh) = self.pick_fresh(range.pool, half, &mut budget) else { return };
        self.give(RangeId { pool: range.pool, slice }, owner, &frontend, fresh, out);
        self.ranges.set(range, RangeState { replaced: true, ..state });
        let frontend = Some(frontend);
        self.tell_range(
            RangeRecord { range, owner, frontend, closed: false, fresh: false, replaced: true },
            out,
        );
    }

    fn is_partner(&self, pool: &PoolState, frontend: &FrontendId) -> bool {
        self.relationships
            .get(&pool.pool.relationship)
            .is_some_and(|m| m.frontends.get(frontend) == Some(&None))
    }

    /// R6: how many more ranges a frontend may get that crashes again and again. While ranges of its earlier sessions
    /// are closed, half of the pool is left to its partner. If a single crash closed more, because most of the pool was
    /// leased or in reserve, the frontend still gets a quarter of the rest, so that it can serve new clients. It is not
    /// told that the pool is dry, because its partner serves them meanwhile. A frontend without a partner has no such
    /// limit.
    fn share_left(&self, pool: PoolId, epoch: Epoch, frontend: &FrontendId) -> u64 {
        let Some(state) = self.pools.get(&pool) else { return 0 };
        let (closed, most_at_once) = self.closed_by(state, frontend);
        if closed == 0 || self.partner_of(state, frontend).is_none() {
            return u64::MAX;
        }
        let half = state.offered_last_slice().div_ceil(2);
        let rest = state.offered_last_slice().saturating_add(1).saturating_sub(most_at_once);
        let is_chosen = self.format >= FORMAT_RANGES_CHOSEN;
        let most = if is_chosen { half.max(most_at_once.saturating_add(rest / 4)) } else { half };
        let left = most.saturating_sub(closed);
        left.saturating_sub(self.open_of(pool, epoch, left))
    }

    /// The number of open ranges of a session, counted up to a bound.
    fn open_of(&self, pool: PoolId, epoch: Epoch, up_to: u64) -> u64 {
        let last = self.pools.get(&pool).map_or(0, PoolState::offered_last_slice);
        let is_open = |range: &RangeId| {
            self.ranges.get(range).is_some_and(|state| matches!(state.used, RangeUse::Granted(_)))
        };
        let open = self
            .ranges
            .owned_from(epoch, Some(RangeId { pool, slice: 0 }))
            .take_while(|range| range.slice <= last)
            .filter(is_open)
            .take(usize::try_from(up_to).unwrap_or(usize::MAX));
        u64::try_from(open.count()).unwrap_or(u64::MAX)
    }

    fn partner_of(&self, pool: &PoolState, frontend: &FrontendId) -> Option<&FrontendId> {
        self.network.as_ref()?.relationship(pool.pool.relationship)?.partner_of(frontend)
    }

    /// Whether the ranges that come back are kept for another session, which asked first. So a session that gave ranges
    /// back does not get them again.
    fn is_kept_for_another(&self, pool: &PoolState, epoch: Epoch) -> bool {
        pool.asked_for != epoch
            && self.time.saturating_since(pool.asked_back_at) < ASK_PAUSE
            && self.sessions.get(&pool.asked_for).is_some_and(|s| self.may_extend(s))
    }

    /// No range is left. Asks the partner to give ranges back, or tells the session that the pool is dry.
    fn ask_partner(&mut self, epoch: Epoch, frontend: &FrontendId, request: RangeRequest, out: &mut Applied) {
        let dry = StoreEvent::PoolDry { pool: request.pool, dry: true };
        let Some((partner, its_ranges)) = self.partner_to_ask(request.pool, frontend) else {
            return out.tell(Audience::Session(epoch), dry);
        };
        let Some(pool) = self.pools.get(&request.pool) else { return };
        let is_chosen = self.format >= FORMAT_RANGES_CHOSEN;
        let asked_ago = self.time.saturating_since(pool.asked_back_at);
        let was_asked = pool.asked_back_at != ClusterTime::ZERO;
        if was_asked && (ANSWER_WAIT..ASK_PAUSE).contains(&asked_ago) {
            return out.tell(Audience::Session(epoch), dry);
        }
        let is_answer_awaited = was_asked && asked_ago < ANSWER_WAIT;
        // If the session that was asked to give ranges back now asks for ranges, it has none to spare. Its partner may
        // have some.
        let was_asked_itself = is_chosen && ![epoch, Epoch::NONE].contains(&pool.asked_for);
        if is_answer_awaited && !was_asked_itself {
            return;
        }
        let asked_at = if is_answer_awaited { pool.asked_back_at } else { self.time };
        let own = self.open_of(request.pool, epoch, its_ranges);
        let even = u32::try_from((its_ranges - own).div_ceil(2).max(1)).unwrap_or(u32::MAX);
        // The partner knows how many it can spare. Its reserve may be all that is free.
        let ranges = if is_chosen { request.ranges.max(1) } else { request.ranges.min(even) };
        out.tell(Audience::Session(partner), StoreEvent::GiveBack { pool: request.pool, ranges });
        self.pools.asked(request.pool, epoch, asked_at);
    }

    /// The partner's session, and how many ranges it has, counted up to a bound. None if the session cannot be asked or
    /// has no range.
    fn partner_to_ask(&self, id: PoolId, frontend: &FrontendId) -> Option<(Epoch, u64)> {
        let partner = self.partner_of(self.pools.get(&id)?, frontend)?;
        let epoch = self.sessions.current(partner)?;
        self.sessions.get(&epoch).filter(|s| self.may_extend(s))?;
        let ranges = self.open_of(id, epoch, 2 * u64::from(GRANT_MAX));
        (ranges > 0).then_some((epoch, ranges))
    }
}

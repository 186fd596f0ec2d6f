//! Decides when to request more ranges of a pool, how many, and how many idle slots to return.
//!
//! In a large pool, a frontend doubles its ranges before they fill up. In a scarce pool (prefixes, or fewer than 2^24
//! addresses) it requests only a few, based on the rate of new leases, so that a crash closes little. An idle scarce
//! pool returns free slots above the high-water mark.
//!
//! Invariant: requests and returns do not oscillate. After the store refuses a request or moves a range to the
//! partner, nothing is requested until a lease is assigned, a client gets none, or a range becomes free elsewhere.

use super::hinted::HintedRanges;
use super::reserve::Reserve;
use leasehold_model::pool::Pool;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::UpdateSeq;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// The first request is for about this many slots, or for a share of the pool if that is less.
const FIRST_SLOTS: u64 = 64;
/// The first request for a scarce pool is for at most this fraction (1/32) of its ranges.
const FIRST_SHARE_SCARCE: u64 = 32;
/// No request is for more than this fraction (1/8) of a pool, nor for more than [`RANGES_MAX`] ranges.
const SHARE: u64 = 8;
const RANGES_MAX: u64 = 256;
/// Minimum retry delay after the store reports the pool as exhausted.
const EXHAUSTED_RETRY: Duration = Duration::from_secs(5);
/// Retry delay after the store grants nothing without reporting exhaustion.
const NO_GRANT_RETRY: Duration = Duration::from_secs(1);
/// Time allowed for a grant that requires the partner to return a range.
const GRANT_TIMEOUT: Duration = Duration::from_millis(300);
/// The time over which the rate of new leases is measured.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// Inactivity after which a pool's ranges count as idle.
const IDLE_AFTER: Duration = Duration::from_secs(60);
/// Interval between returns of idle ranges.
const RETURN_INTERVAL: Duration = Duration::from_secs(1);
/// The high-water mark is this many times the low one, plus one first request.
const HIGH_WATER_FACTOR: u64 = 4;
/// A range is kept this long after a client was offered a lease from it, or after it was granted because a client got
/// no lease. Clients collect offers for a second before they request one (RFC 9915 §18.2.1).
pub(super) const OFFER_GRACE: Duration = Duration::from_secs(5);

/// How much of a pool this session owns.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stock {
    pub(super) ranges: u64,
    pub(super) slots: u64,
    /// Free slots in usable ranges.
    pub(super) free: u64,
    /// Slots in ranges that are waiting for the load. They count as free until an allocation fails; otherwise a
    /// frontend would take the whole pool during a long load.
    pub(super) unscanned: u64,
}

/// Why a pool needs ranges, the most urgent reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    ClientWaiting,
    RunningLow,
    Reserve,
}

/// The sizes of a pool and its ranges.
#[derive(Debug, Clone, Copy)]
struct Scale {
    range_slots: u64,
    pool_ranges: u64,
    scarce: bool,
}

impl Scale {
    fn of(pool: &Pool) -> Self {
        let geometry = &pool.geometry;
        Self {
            range_slots: 1u64 << geometry.range_bits(),
            pool_ranges: geometry.last_range_index().saturating_add(1),
            scarce: !pool.is_large(),
        }
    }
}

/// The demand for ranges of one pool.
#[derive(Debug)]
pub(in crate::engine::leases) struct Demand {
    scale: Scale,
    /// The batch that carries the unanswered request.
    outstanding: Option<UpdateSeq>,
    /// A range was granted since the last request.
    granted_since: bool,
    /// The store answered the last request without a grant, and none has come since.
    was_refused: bool,
    not_before: LocalTime,
    /// Until this time, an unfulfilled request may still be granted.
    grant_deadline: LocalTime,
    /// The store last reported the pool as exhausted.
    exhausted: bool,
    /// No lease was found although some slots seemed free.
    starved: Cell<bool>,
    /// Requests are paused: the store refused one or ranges went to the partner, and nothing has changed since.
    paused: Cell<bool>,
    /// Time of the last assignment, failed allocation or grant.
    active_at: Cell<LocalTime>,
    missed_at: Cell<Option<LocalTime>>,
    /// Failed allocations since the last request.
    missed: Cell<u64>,
    granted_at: Option<LocalTime>,
    return_not_before: LocalTime,
    /// The start of the current rate window, and the new leases in that window and the one before it.
    window_start: LocalTime,
    created: u64,
    created_before: u64,
    /// New leases from this pool in this session.
    created_total: u64,
    pub(in crate::engine::leases) reserve: Reserve,
    pub(super) hinted: RefCell<HintedRanges>,
}

impl Demand {
    pub(super) fn new(pool: &Pool) -> Self {
        Self {
            created_total: 0,
            reserve: Reserve::of(pool),
            hinted: RefCell::default(),
            scale: Scale::of(pool),
            outstanding: None,
            granted_since: false,
            was_refused: false,
            not_before: LocalTime::ZERO,
            grant_deadline: LocalTime::ZERO,
            exhausted: false,
            starved: Cell::new(false),
            paused: Cell::new(false),
            active_at: Cell::new(LocalTime::ZERO),
            missed_at: Cell::new(None),
            missed: Cell::new(0),
            granted_at: None,
            return_not_before: LocalTime::ZERO,
            window_start: LocalTime::ZERO,
            created: 0,
            created_before: 0,
        }
    }

    pub(in crate::engine::leases) fn is_exhausted(&self) -> bool {
        self.exhausted
    }

    /// Whether the pool has prefixes, or few addresses.
    pub(super) fn is_scarce(&self) -> bool {
        self.scale.scarce
    }

    pub(in crate::engine::leases) fn created_total(&self) -> u64 {
        self.created_total
    }

    /// Applies new pool settings.
    pub(super) fn reconfigure(&mut self, pool: &Pool) {
        let scale = Scale::of(pool);
        // A pool that has grown is no longer exhausted.
        self.exhausted &= scale.pool_ranges <= self.scale.pool_ranges;
        self.scale = scale;
        self.reserve.reconfigure(pool);
        self.resume();
    }

    pub(in crate::engine::leases) fn created(&mut self, now: LocalTime) {
        self.roll_window(now);
        self.created += 1;
        self.created_total += 1;
        self.hinted.get_mut().on_lease();
        self.mark_active(now);
    }

    /// Records that a client got no lease.
    pub(in crate::engine::leases) fn missed(&self, now: LocalTime) {
        self.missed_at.set(Some(now));
        self.missed.set(self.missed.get().saturating_add(1));
        self.mark_active(now);
    }

    /// Whether a range has been or is about to be requested, and so may be granted soon.
    pub(in crate::engine::leases) fn may_be_granted(&self, now: LocalTime) -> bool {
        !self.exhausted
            && (self.outstanding.is_some() || now >= self.not_before || now < self.grant_deadline)
    }

    /// Whether the store has yet to answer a request that it will probably grant.
    pub(in crate::engine::leases) fn is_grant_pending(&self) -> bool {
        !self.exhausted && !self.was_refused
    }

    fn mark_active(&self, now: LocalTime) {
        self.paused.set(false);
        self.active_at.set(self.active_at.get().max(now));
    }

    pub(in crate::engine::leases) fn starved(&self) {
        self.starved.set(true);
    }

    /// Records that a client found an address in use. In a small pool its neighbours may be configured manually too,
    /// so another range is requested for the next attempt.
    pub(in crate::engine::leases) fn record_decline(&self) {
        if self.scale.scarce {
            self.starved.set(true);
        }
    }

    fn roll_window(&mut self, now: LocalTime) {
        let elapsed = now.saturating_since(self.window_start);
        if elapsed >= RATE_WINDOW {
            self.created_before = if elapsed < RATE_WINDOW * 2 {
                self.created
            } else {
                0
            };
            self.created = 0;
            self.window_start = now;
        }
    }

    /// Leases assigned in the current or previous window.
    fn rate(&self, now: LocalTime) -> u64 {
        match now.saturating_since(self.window_start) {
            since if since < RATE_WINDOW => self.created.max(self.created_before),
            since if since < RATE_WINDOW * 2 => self.created,
            _ => 0,
        }
    }

    /// Number of ranges in the first request.
    fn first_request(&self) -> u64 {
        let share = if self.scale.scarce {
            FIRST_SHARE_SCARCE
        } else {
            SHARE
        };
        FIRST_SLOTS
            .div_ceil(self.scale.range_slots)
            .min(self.scale.pool_ranges.div_ceil(share))
            .max(1)
    }

    fn first_request_slots(&self) -> u64 {
        self.first_request().saturating_mul(self.scale.range_slots)
    }

    /// The number of free slots below which more ranges are requested.
    fn low_water(&self, now: LocalTime, stock: Stock) -> u64 {
        let floor = if self.scale.scarce {
            self.first_request_slots() / 4
        } else {
            stock.slots / 4
        };
        floor.max(self.rate(now)).max(1)
    }

    /// Records a client's hint for an address in an unowned range. Returns whether the range may be granted.
    pub(in crate::engine::leases) fn request_hinted(
        &self,
        now: LocalTime,
        range_index: u64,
    ) -> bool {
        self.hinted
            .borrow_mut()
            .request(now, range_index, self.scale.pool_ranges)
    }

    /// How many ranges to request now just to fill the reserve.
    pub(super) fn due_for_reserve(&self, now: LocalTime, stock: Stock) -> Option<u32> {
        if self.outstanding.is_some() {
            return None;
        }

        let slots = self
            .reserve
            .due(now, stock.free.saturating_add(stock.unscanned))?;
        let max = self.scale.pool_ranges.div_ceil(SHARE).min(RANGES_MAX);
        u32::try_from((slots / self.scale.range_slots).min(max))
            .ok()
            .filter(|ranges| *ranges > 0)
    }

    /// Called when a batch that requested specific ranges is answered or its response is lost.
    pub(in crate::engine::leases) fn on_hinted_response(&mut self) {
        self.hinted.get_mut().on_response();
    }

    /// Why to request ranges now, if at all.
    pub(super) fn urgency(&self, now: LocalTime, stock: Stock) -> Option<Urgency> {
        if self.hinted.borrow().is_due() {
            return Some(Urgency::ClientWaiting);
        }

        if self.due(now, stock).is_some() {
            return Some(if self.missed.get() > 0 {
                Urgency::ClientWaiting
            } else {
                Urgency::RunningLow
            });
        }

        self.due_for_reserve(now, stock).map(|_| Urgency::Reserve)
    }

    /// When a request that is being delayed becomes due.
    pub(super) fn retry_at(&self, now: LocalTime, stock: Stock) -> Option<LocalTime> {
        let delays = [self.not_before, self.reserve.not_before].into_iter();
        delays
            .filter(|at| now < *at && self.urgency(*at, stock).is_some())
            .min()
    }

    /// How many ranges to request now, if any.
    pub(super) fn due(&self, now: LocalTime, stock: Stock) -> Option<u32> {
        if self.outstanding.is_some() || now < self.not_before || self.paused.get() {
            return None;
        }

        if stock.ranges > 0 && !self.starved.get() {
            // In a scarce pool, request the partner's ranges only when a client needs one. Otherwise the partners
            // would pass ranges back and forth, and a client could arrive during the delay between requests.
            let is_fully_granted = self.scale.scarce && self.reserve.supply.ungranted == 0;
            let expected = if self.missed.get() == 0 {
                stock.unscanned
            } else {
                0
            };
            if is_fully_granted || stock.free.saturating_add(expected) >= self.low_water(now, stock)
            {
                return None;
            }
        }

        let wanted = match (stock.ranges, self.scale.scarce) {
            (0, _) => self.first_request(),
            (_, true) => {
                let slots = self.rate(now).max(self.missed.get());
                slots
                    .div_ceil(self.scale.range_slots)
                    .max(self.first_request())
            }
            (owned, false) => owned,
        };
        let ranges = wanted
            .min(self.scale.pool_ranges.div_ceil(SHARE))
            .clamp(1, RANGES_MAX);
        u32::try_from(ranges).ok()
    }

    /// How many free slots of a scarce pool to return for the partner's use: idle ones above the high-water mark, and
    /// part of the reserve as the store runs low.
    pub(super) fn idle(&self, now: LocalTime, stock: Stock) -> u64 {
        if !self.scale.scarce || now < self.return_not_before || self.outstanding.is_some() {
            return 0;
        }

        let low = self.low_water(now, stock).saturating_mul(HIGH_WATER_FACTOR);
        let high = low.saturating_add(self.first_request_slots());
        if self.reserve.is_configured() {
            let level = self.reserve.target();
            let has_excess = stock.free > high.max(level + level / 4);
            return if has_excess {
                (stock.free - level.max(high)).div_ceil(2)
            } else {
                0
            };
        }

        let is_quiet = now >= self.active_at.get() + IDLE_AFTER;
        if is_quiet {
            stock.free.saturating_sub(high)
        } else {
            0
        }
    }

    /// Schedules the next check for idle ranges. `found`: some are being returned. `has_offers`: others may be idle
    /// soon.
    pub(super) fn schedule_idle_check(&mut self, now: LocalTime, found: bool, has_offers: bool) {
        let pause = match (found, has_offers) {
            (true, _) => RETURN_INTERVAL,
            (false, true) => OFFER_GRACE,
            (false, false) => IDLE_AFTER,
        };
        self.return_not_before = now + pause;
    }

    /// Whether the last range with free slots must be kept for a waiting client.
    pub(super) fn keeps_last(&self, now: LocalTime) -> bool {
        self.granted_at.is_some_and(|granted| {
            now < granted + OFFER_GRACE
                && self
                    .missed_at
                    .get()
                    .is_some_and(|missed| granted <= missed + OFFER_GRACE)
        })
    }

    /// When to check the demand again even if nothing happens.
    pub(in crate::engine::leases) fn not_before(&self) -> Option<LocalTime> {
        if self.outstanding.is_some() {
            None
        } else {
            Some(self.not_before)
        }
    }

    pub(super) fn on_request(&mut self, batch: UpdateSeq) {
        self.outstanding = Some(batch);
        self.granted_since = false;
        self.starved.set(false);
        self.missed.set(0);
    }

    /// Called when the request is answered or its response is lost.
    pub(in crate::engine::leases) fn on_response(&mut self, now: LocalTime) {
        self.outstanding = None;
        if !self.granted_since {
            self.was_refused = true;
            self.not_before = self.not_before.max(now + NO_GRANT_RETRY);
            self.grant_deadline = now + GRANT_TIMEOUT;
        }
    }

    pub(super) fn on_grant(&mut self, now: LocalTime) {
        self.granted_since = true;
        self.was_refused = false;
        self.reserve.on_grant();
        self.not_before = LocalTime::ZERO;
        self.exhausted = false;
        self.granted_at = Some(now);
        self.mark_active(now);
    }

    pub(in crate::engine::leases) fn set_exhausted(&mut self, now: LocalTime, exhausted: bool) {
        self.exhausted = exhausted;
        self.not_before = if exhausted {
            now + EXHAUSTED_RETRY
        } else {
            LocalTime::ZERO
        };
        self.paused.set(exhausted);
    }

    /// Allows an immediate request, for example because another session's range became free.
    pub(super) fn resume(&mut self) {
        self.not_before = LocalTime::ZERO;
        self.paused.set(false);
    }

    /// Pauses requests after returning ranges for the partner.
    pub(super) fn pause(&mut self) {
        self.paused.set(true);
    }
}

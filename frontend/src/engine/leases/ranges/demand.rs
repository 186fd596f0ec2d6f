//! When to ask for more ranges of one pool, and how many; and when ranges are idle.
//!
//! A frontend asks for more ranges of a big pool before its own are full, and asks for as many as it has. For scarce
//! pools (prefixes, and fewer than 2^24 addresses) it asks for few ranges, by the rate of new leases, so that a crash
//! closes little. While nothing happens in a scarce pool, free slots above the high-water mark go back. Does not know
//! which ranges these are.
//!
//! Invariant: a range is not asked for and given back in turns without a cause. After the store refused a range or
//! gave one to the partner, it is not asked for again until one of these happens: a new lease, a client that got none,
//! or a range that became free elsewhere.

use super::named::NamedRanges;
use super::reserve::Reserve;
use leasehold_proto::pool::Pool;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::UpdateSeq;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// The first request is for about this many slots, or for a share of the pool if that is less.
const FIRST_SLOTS: u64 = 64;
/// The first request for a scarce pool is for at most this fraction (1/32) of its ranges.
const FIRST_SHARE_SCARCE: u64 = 32;
/// No request is for more than this fraction (1/8) of a pool, nor for more than [`RANGES_MAX`] ranges.
const SHARE: u64 = 8;
const RANGES_MAX: u64 = 256;
/// After the store said that a pool is used up, it is asked again after this time at the earliest.
const DRY_RETRY: Duration = Duration::from_secs(5);
/// If the store granted nothing and did not say that the pool is used up, it is asked again after this time.
const SILENCE_RETRY: Duration = Duration::from_secs(1);
/// How long the store may take to grant a range for which it has to ask the partner.
const GRANT_TAKES: Duration = Duration::from_millis(300);
/// The time over which the rate of new leases is measured.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// A pool's ranges count as idle only after nothing has happened in the pool for this time.
const IDLE_AFTER: Duration = Duration::from_secs(60);
/// Time between two steps of giving idle ranges back.
const RETURN_EVERY: Duration = Duration::from_secs(1);
/// The high-water mark is this many times the low one, plus one first request.
const HIGH_WATER_TIMES: u64 = 4;
/// A range is kept this long after a client was offered a lease from it, or after it was granted because a client got
/// no lease. Clients collect offers for a second before they request one (RFC 9915 §18.2.1).
pub(super) const WAITS_FOR_CLIENT: Duration = Duration::from_secs(5);

/// How much of a pool this session owns.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stock {
    /// Ranges.
    pub(super) ranges: u64,
    /// Slots in them.
    pub(super) slots: u64,
    /// Free slots in the ranges that can be used.
    pub(super) free: u64,
    /// Slots in ranges that wait for the load. They count as free until a client gets nothing. Otherwise a frontend
    /// would take the whole pool during a long load.
    pub(super) unread: u64,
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
            pool_ranges: geometry.last_slice().saturating_add(1),
            scarce: !pool.is_large(),
        }
    }
}

/// Whether the frontend wants more ranges of one pool, or fewer.
#[derive(Debug)]
pub(in crate::engine::leases) struct Demand {
    scale: Scale,
    outstanding: Option<UpdateSeq>,
    granted_since: bool,
    not_before: LocalTime,
    /// Until this time, a request that the store has not answered may still be granted.
    may_come_until: LocalTime,
    /// The store's last answer was that the pool is used up.
    dry: bool,
    /// No lease was found although some slots seemed free.
    starved: Cell<bool>,
    /// The store refused a range, or ranges went to the partner, and nothing has happened since that would justify
    /// another request.
    content: Cell<bool>,
    /// When a lease was last given, a client last got none, or a range last came.
    active_at: Cell<LocalTime>,
    missed_at: Cell<Option<LocalTime>>,
    /// How many clients got no lease since the last request.
    missed: Cell<u64>,
    granted_at: Option<LocalTime>,
    return_not_before: LocalTime,
    window_began: LocalTime,
    created: u64,
    created_before: u64,
    /// New leases from this pool in this session.
    created_in_all: u64,
    pub(in crate::engine::leases) reserve: Reserve,
    pub(super) named: RefCell<NamedRanges>,
}

impl Demand {
    pub(super) fn new(pool: &Pool) -> Self {
        Self {
            created_in_all: 0,
            reserve: Reserve::of(pool),
            named: RefCell::default(),
            scale: Scale::of(pool),
            outstanding: None,
            granted_since: false,
            not_before: LocalTime::ZERO,
            may_come_until: LocalTime::ZERO,
            dry: false,
            starved: Cell::new(false),
            content: Cell::new(false),
            active_at: Cell::new(LocalTime::ZERO),
            missed_at: Cell::new(None),
            missed: Cell::new(0),
            granted_at: None,
            return_not_before: LocalTime::ZERO,
            window_began: LocalTime::ZERO,
            created: 0,
            created_before: 0,
        }
    }

    /// Whether the store's last answer was that the pool is used up.
    pub(in crate::engine::leases) fn is_dry(&self) -> bool {
        self.dry
    }

    /// Whether the pool has prefixes, or few addresses.
    pub(super) fn is_scarce(&self) -> bool {
        self.scale.scarce
    }

    /// How many leases this session has given from the pool.
    pub(in crate::engine::leases) fn created_in_all(&self) -> u64 {
        self.created_in_all
    }

    /// The pool has other settings.
    pub(super) fn reshape(&mut self, pool: &Pool) {
        let scale = Scale::of(pool);
        // The store called the pool dry at its former size. A larger pool has ranges again.
        self.dry &= scale.pool_ranges <= self.scale.pool_ranges;
        self.scale = scale;
        self.reserve.reshape(pool);
        self.opened();
    }

    pub(in crate::engine::leases) fn created(&mut self, now: LocalTime) {
        self.roll(now);
        self.created += 1;
        self.created_in_all += 1;
        self.named.get_mut().leased();
        self.stir(now);
    }

    /// Notes that a client got no lease.
    pub(in crate::engine::leases) fn missed(&self, now: LocalTime) {
        self.missed_at.set(Some(now));
        self.missed.set(self.missed.get().saturating_add(1));
        self.stir(now);
    }

    /// Whether a range may be granted soon: one was asked for, or is about to be.
    pub(in crate::engine::leases) fn may_be_granted(&self, now: LocalTime) -> bool {
        !self.dry && (self.outstanding.is_some() || now >= self.not_before || now < self.may_come_until)
    }

    fn stir(&self, now: LocalTime) {
        self.content.set(false);
        self.active_at.set(self.active_at.get().max(now));
    }

    pub(in crate::engine::leases) fn starved(&self) {
        self.starved.set(true);
    }

    /// Notes that a client found an address in use by somebody else. In a small pool, people may have set the
    /// addresses around it by hand too. So another range is asked for, in which to look for the next address.
    pub(in crate::engine::leases) fn found_taken(&self) {
        if self.scale.scarce {
            self.starved.set(true);
        }
    }

    fn roll(&mut self, now: LocalTime) {
        let elapsed = now.saturating_since(self.window_began);
        if elapsed >= RATE_WINDOW {
            self.created_before = if elapsed < RATE_WINDOW * 2 { self.created } else { 0 };
            self.created = 0;
            self.window_began = now;
        }
    }

    /// How many leases were given in the present or the last window.
    fn rate(&self, now: LocalTime) -> u64 {
        match now.saturating_since(self.window_began) {
            since if since < RATE_WINDOW => self.created.max(self.created_before),
            since if since < RATE_WINDOW * 2 => self.created,
            _ => 0,
        }
    }

    /// How many ranges the first request asks for.
    fn first_request(&self) -> u64 {
        let share = if self.scale.scarce { FIRST_SHARE_SCARCE } else { SHARE };
        FIRST_SLOTS.div_ceil(self.scale.range_slots).min(self.scale.pool_ranges.div_ceil(share)).max(1)
    }

    fn first_request_slots(&self) -> u64 {
        self.first_request().saturating_mul(self.scale.range_slots)
    }

    fn low_water(&self, now: LocalTime, stock: Stock) -> u64 {
        let least = if self.scale.scarce { self.first_request_slots() / 4 } else { stock.slots / 4 };
        least.max(self.rate(now)).max(1)
    }

    /// Notes that a client names an address in a range without an owner. Returns whether the range may be granted.
    pub(in crate::engine::leases) fn name(&self, now: LocalTime, slice: u64) -> bool {
        self.named.borrow_mut().name(now, slice, self.scale.pool_ranges)
    }

    /// How many ranges to ask for now, for the reserve alone.
    pub(super) fn due_for_reserve(&self, now: LocalTime, stock: Stock) -> Option<u32> {
        let slots = self
            .reserve
            .due(now, stock.free.saturating_add(stock.unread))
            .filter(|_| self.outstanding.is_none())?;
        let most = self.scale.pool_ranges.div_ceil(SHARE).min(RANGES_MAX);
        u32::try_from((slots / self.scale.range_slots).min(most)).ok().filter(|ranges| *ranges > 0)
    }

    /// A batch that asked for ranges by number was answered, or its answer will not come.
    pub(in crate::engine::leases) fn named_answered(&mut self) {
        self.named.get_mut().answered();
    }

    /// How many ranges to ask for now, if any.
    pub(super) fn due(&self, now: LocalTime, stock: Stock) -> Option<u32> {
        if self.outstanding.is_some() || now < self.not_before || self.content.get() {
            return None;
        }
        if stock.ranges > 0 && !self.starved.get() {
            // In a scarce pool, the partner's ranges are asked for only if a client needs one. Otherwise the partners
            // would ask each other in turns, and a client could come during the pause between two requests.
            let is_left_to_partner = self.scale.scarce && self.reserve.outlook.ungranted == 0;
            let expected = if self.missed.get() == 0 { stock.unread } else { 0 };
            if is_left_to_partner || stock.free.saturating_add(expected) >= self.low_water(now, stock) {
                return None;
            }
        }
        let wanted = match (stock.ranges, self.scale.scarce) {
            (0, _) => self.first_request(),
            (_, true) => {
                let slots = self.rate(now).max(self.missed.get());
                slots.div_ceil(self.scale.range_slots).max(self.first_request())
            }
            (owned, false) => owned,
        };
        let ranges = wanted.min(self.scale.pool_ranges.div_ceil(SHARE)).clamp(1, RANGES_MAX);
        u32::try_from(ranges).ok()
    }

    /// How many free slots of a scarce pool to give back: idle ones above the high-water mark, and part of the reserve
    /// as the store runs out. So one partner can get what the other does not need.
    pub(super) fn idle(&self, now: LocalTime, stock: Stock) -> u64 {
        if !self.scale.scarce || now < self.return_not_before || self.outstanding.is_some() {
            return 0;
        }
        let low = self.low_water(now, stock).saturating_mul(HIGH_WATER_TIMES);
        let high = low.saturating_add(self.first_request_slots());
        if self.reserve.is_configured() {
            let level = self.reserve.level();
            let is_too_much = stock.free > high.max(level + level / 4);
            return if is_too_much { (stock.free - level.max(high)).div_ceil(2) } else { 0 };
        }
        let is_quiet = now >= self.active_at.get() + IDLE_AFTER;
        if is_quiet { stock.free.saturating_sub(high) } else { 0 }
    }

    /// Notes that idle ranges were looked for. `found`: some are given back. `has_offers`: others may be idle soon.
    pub(super) fn idle_looked_for(&mut self, now: LocalTime, found: bool, has_offers: bool) {
        let pause = match (found, has_offers) {
            (true, _) => RETURN_EVERY,
            (false, true) => WAITS_FOR_CLIENT,
            (false, false) => IDLE_AFTER,
        };
        self.return_not_before = now + pause;
    }

    /// Whether the last range with free slots must be kept, because a client waits for a lease.
    pub(super) fn keeps_last(&self, now: LocalTime) -> bool {
        self.granted_at.is_some_and(|granted| {
            now < granted + WAITS_FOR_CLIENT
                && self.missed_at.get().is_some_and(|missed| granted <= missed + WAITS_FOR_CLIENT)
        })
    }

    /// When to check the demand again even if nothing happens.
    pub(in crate::engine::leases) fn not_before(&self) -> Option<LocalTime> {
        if self.outstanding.is_some() { None } else { Some(self.not_before) }
    }

    pub(super) fn asked(&mut self, batch: UpdateSeq) {
        self.outstanding = Some(batch);
        self.granted_since = false;
        self.starved.set(false);
        self.missed.set(0);
    }

    /// The request was answered, or its answer will not come.
    pub(in crate::engine::leases) fn answered(&mut self, now: LocalTime) {
        self.outstanding = None;
        if !self.granted_since {
            self.not_before = self.not_before.max(now + SILENCE_RETRY);
            self.may_come_until = now + GRANT_TAKES;
        }
    }

    pub(super) fn granted(&mut self, now: LocalTime) {
        self.granted_since = true;
        self.reserve.granted();
        self.not_before = LocalTime::ZERO;
        self.dry = false;
        self.granted_at = Some(now);
        self.stir(now);
    }

    pub(in crate::engine::leases) fn note_dry(&mut self, now: LocalTime, dry: bool) {
        self.dry = dry;
        self.not_before = if dry { now + DRY_RETRY } else { LocalTime::ZERO };
        self.content.set(dry);
    }

    /// Another session's range became free, so this session may ask again at once.
    pub(super) fn opened(&mut self) {
        self.not_before = LocalTime::ZERO;
        self.content.set(false);
    }

    /// Notes that ranges went to the partner.
    pub(super) fn gave(&mut self) {
        self.content.set(true);
    }
}

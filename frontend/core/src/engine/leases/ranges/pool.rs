//! This session's ranges in one pool, and allocation across them.
//!
//! The search starts at a hashed position (SV-214), at the lowest address, or near other prefixes behind the same
//! relay. Kept slots (affinity) are a last resort. Every search examines a bounded number of ranges and slots, and
//! consults the records through callbacks.

use super::demand::{Demand, Stock};
use super::free::RangesWithRoom;
use super::owned::{DENSE_BITS_MAX, OwnedRange, SlotCheck, SlotKind, Vacancy};
use super::positions::Positions;
use super::range_list::RangeList;
use super::special_addresses::SpecialAddresses;
use leasehold_model::pool::{Geometry, Pool};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::Prefix;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

/// How many ranges are tried for one lease. If the ranges have maps, the first one has a free slot.
const PICK_RANGES: usize = 8;

/// The preferred range needs more free slots than this for each open offer, so that few clients are offered the same.
const SLOTS_PER_OFFER: u64 = 16;

/// A pool with this many ranges can spare any of them. The store grants ranges anywhere in a very large pool.
const AMPLE_RANGES: u64 = 1 << 20;

/// Determines where the search for a new lease starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) struct SearchStart {
    /// The hash of the client.
    pub(in crate::engine::leases) client: u64,
    /// The hash of the relay through which a prefix is delegated.
    pub(in crate::engine::leases) relay: Option<u64>,
    /// The client found an address in use. Its neighbours may be in use too, so do not start at the lowest free one.
    pub(in crate::engine::leases) has_declined: bool,
    /// A range of the working set (R12) and its number of open offers. It replaces the hashed position.
    pub(in crate::engine::leases) preferred: Option<(u64, u64)>,
}

/// The store's request to return ranges for the partner.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReturnRequest {
    pub(super) ranges: u32,
    pub(super) until: LocalTime,
}

/// What one range contributes to the totals and indexes of its pool.
#[derive(Clone, Copy, Default)]
struct Summary {
    index: u64,
    slots: u64,
    unscanned: u64,
    common: u64,
    kept: u64,
    due: Option<ClusterTime>,
}

impl Summary {
    fn of(range: &OwnedRange, geometry: &Geometry) -> Self {
        Self {
            index: geometry.range_index_of(range.first()),
            slots: range.size_in_stock(),
            unscanned: range.unscanned(),
            common: range.room(SlotKind::Common),
            kept: range.room(SlotKind::Kept),
            due: range.next_due(),
        }
    }

    fn absent(index: u64) -> Self {
        Self {
            index,
            ..Self::default()
        }
    }

    fn free(self) -> u64 {
        self.common + self.kept
    }
}

/// The session's own ranges of one pool.
pub(in crate::engine::leases) struct PoolRanges {
    pub(super) geometry: Geometry,
    special: SpecialAddresses,
    in_order: bool,
    affinity: Duration,
    /// The position in `owned` of each range, by range index.
    by_index: Positions,
    owned: RangeList,
    /// Positions in `owned` of ranges with generally available slots.
    common: RangesWithRoom,
    /// Positions of ranges with slots kept for their previous clients.
    kept: RangesWithRoom,
    /// When the kept slots of each range have to be checked next.
    due: BTreeSet<(ClusterTime, usize)>,
    slots: u64,
    free: u64,
    unscanned: u64,
    pub(in crate::engine::leases) demand: Demand,
    /// The store's pending request to return ranges for the partner.
    pub(super) return_request: Option<ReturnRequest>,
}

impl PoolRanges {
    pub(super) fn new(pool: &Pool, special: SpecialAddresses) -> Self {
        Self {
            geometry: pool.geometry,
            special,
            in_order: pool.in_order,
            affinity: pool.affinity,
            by_index: Positions::default(),
            owned: RangeList::default(),
            common: RangesWithRoom::new(pool.in_order),
            kept: RangesWithRoom::new(pool.in_order),
            due: BTreeSet::new(),
            slots: 0,
            free: 0,
            unscanned: 0,
            demand: Demand::new(pool),
            return_request: None,
        }
    }

    /// An empty set of ranges for the same pool with new settings. The demand is kept.
    pub(super) fn reconfigured(self, pool: &Pool, special: SpecialAddresses) -> Self {
        let mut demand = self.demand;
        demand.reconfigure(pool);
        Self {
            demand,
            ..Self::new(pool, special)
        }
    }

    /// How many ranges are owned.
    pub(in crate::engine::leases) fn count(&self) -> u64 {
        self.owned.count() as u64
    }

    /// How many slots the owned ranges have.
    pub(in crate::engine::leases) fn slots(&self) -> u64 {
        self.slots
    }

    /// How many free slots the usable ranges have.
    pub(in crate::engine::leases) fn free(&self) -> u64 {
        self.free
    }

    pub(super) fn stock(&self) -> Stock {
        Stock {
            ranges: self.count(),
            slots: self.slots,
            free: self.free,
            unscanned: self.unscanned,
        }
    }

    /// Whether the totals equal the sums over the ranges. A total that has saturated is only an estimate.
    pub(in crate::engine::leases) fn has_correct_totals(&self) -> bool {
        if self.geometry.last_slot() == u64::MAX {
            return true;
        }

        let mut slots = 0;
        let mut free = 0;
        let mut unscanned = 0;
        for range in (0..self.owned.end()).filter_map(|position| self.at(position)) {
            slots += range.size_in_stock();
            free += range.free();
            unscanned += range.unscanned();
        }
        (slots, free, unscanned) == (self.slots, self.free, self.unscanned)
    }

    /// Whether a range's free map has this prefix. Larger ranges have no map.
    pub(in crate::engine::leases) fn lists_as_free(&self, prefix: Prefix) -> bool {
        self.geometry.range_bits() <= DENSE_BITS_MAX && self.may_create(prefix)
    }

    /// The usable ranges, with their range indexes.
    pub(super) fn usable(&self) -> impl Iterator<Item = (u64, Cow<'_, OwnedRange>)> {
        self.by_index
            .iter()
            .filter_map(|(range_index, position)| Some((range_index, self.at(position)?)))
            .filter(|(_, range)| range.is_ready())
    }

    /// Whether the free maps are still valid for this pool configuration.
    pub(super) fn matches_config(&self, pool: &Pool, special: &SpecialAddresses) -> bool {
        (self.geometry, self.in_order, self.affinity)
            == (pool.geometry, pool.in_order, pool.affinity)
            && self.special == *special
    }

    /// Modifies one range and updates the totals.
    pub(super) fn change<R>(
        &mut self,
        position: usize,
        f: impl FnOnce(&mut OwnedRange, &Geometry, &SpecialAddresses) -> R,
    ) -> Option<R> {
        let (before, result, after) = self.owned.change(&self.geometry, position, |range| {
            let before = Summary::of(range, &self.geometry);
            let result = f(range, &self.geometry, &self.special);
            (before, result, Summary::of(range, &self.geometry))
        })?;
        self.update_totals(position, before, after);
        Some(result)
    }

    fn update_totals(&mut self, position: usize, before: Summary, after: Summary) {
        let replace = |total: u64, old, new| total.saturating_sub(old).saturating_add(new);
        self.slots = replace(self.slots, before.slots, after.slots);
        self.unscanned = replace(self.unscanned, before.unscanned, after.unscanned);
        self.free = replace(self.free, before.free(), after.free());

        self.common.set(position, after.index, after.common > 0);
        self.kept.set(position, after.index, after.kept > 0);

        if after.due != before.due {
            if let Some(at) = before.due {
                self.due.remove(&(at, position));
            }
            if let Some(at) = after.due {
                self.due.insert((at, position));
            }
        }
    }

    pub(super) fn change_all(&mut self, f: impl Fn(&mut OwnedRange)) {
        for position in 0..self.owned.end() {
            self.change(position, |range, _, _| f(range));
        }
    }

    /// Adds a granted range. Returns false if it is already owned, or lies past the end of the pool.
    pub(super) fn add(&mut self, range_index: u64, fresh: bool, loaded: bool) -> bool {
        if self.by_index.get(range_index).is_some() {
            return false;
        }
        let Some(range) =
            OwnedRange::new(&self.geometry, &self.special, range_index, fresh, loaded)
        else {
            return false;
        };

        let summary = Summary::of(&range, &self.geometry);
        let position = self.owned.insert(&self.geometry, range);
        self.common.grow(position + 1);
        self.kept.grow(position + 1);

        self.update_totals(position, Summary::absent(range_index), summary);
        self.by_index.insert(range_index, position);
        true
    }

    /// Sets whether a range must wait for the load to confirm it.
    pub(super) fn suspend(&mut self, range_index: u64, suspended: bool) {
        if let Some(position) = self.by_index.get(range_index) {
            self.change(position, |range, _, _| range.suspend(suspended));
        }
    }

    /// Excludes a range from allocation, unless the pool has shrunk so much that it is needed.
    pub(super) fn mark_replaced(&mut self, range_index: u64) {
        let last = self.geometry.last_range_index();
        let is_spare =
            !self.demand.is_scarce() && (range_index <= last / 2 || last >= AMPLE_RANGES);
        if is_spare && let Some(position) = self.by_index.get(range_index) {
            self.change(position, |range, _, _| range.mark_replaced());
        }
    }

    pub(super) fn remove(&mut self, range_index: u64) {
        let Some(position) = self.by_index.remove(range_index) else {
            return;
        };
        if let Some(range) = self.owned.remove(&self.geometry, position) {
            let summary = Summary::of(&range, &self.geometry);
            self.update_totals(position, summary, Summary::absent(range_index));
        }
    }

    fn at(&self, position: usize) -> Option<Cow<'_, OwnedRange>> {
        self.owned.get(&self.geometry, position)
    }

    fn position_of(&self, slot: u64) -> Option<usize> {
        self.by_index.get(self.geometry.range_index_of(slot))
    }

    /// R1: whether this session may assign this prefix. The caller checks the records.
    pub(in crate::engine::leases) fn may_create(&self, prefix: Prefix) -> bool {
        self.geometry
            .slot_of(prefix)
            .and_then(|slot| Some((slot, self.at(self.position_of(slot)?)?)))
            .is_some_and(|(slot, range)| range.may_create(&self.geometry, &self.special, slot))
    }

    /// Records that a slot was picked for a client. An offer will probably be followed by a Request.
    pub(in crate::engine::leases) fn record_offer(&self, now: LocalTime, prefix: Prefix) {
        let slot = self.geometry.slot_of(prefix);
        if let Some(position) = slot.and_then(|slot| self.position_of(slot)) {
            self.owned.record_offer(position, now);
        }
    }

    /// Records a change in a prefix's vacancy. Returns when its range's kept slots are next due; `None` if the range
    /// is not owned or has none.
    pub(super) fn set(
        &mut self,
        prefix: Prefix,
        vacancy: (Vacancy, Vacancy),
    ) -> Option<ClusterTime> {
        let slot = self.geometry.slot_of(prefix)?;
        let position = self.position_of(slot)?;
        let affinity = self.affinity;
        self.change(position, |range, geometry, special| {
            range.set(geometry, special, affinity, slot, vacancy);
            range.next_due()
        })?
    }

    /// Adds a special address, without the rescan that a new configuration causes.
    pub(in crate::engine::leases) fn make_special(&mut self, address: Prefix) {
        let was_special = self.special.contains(address);
        self.special.add(address.bits());

        if !was_special
            && let Some(slot) = self.geometry.slot_of(address)
            && let Some(position) = self.position_of(slot)
        {
            self.change(position, |range, _, _| range.make_unusable(slot));
        }
    }

    /// Finds a free slot of one kind in the owned ranges.
    pub(in crate::engine::leases) fn pick(
        &self,
        now: LocalTime,
        kind: SlotKind,
        start_at: SearchStart,
        check: &SlotCheck<'_>,
    ) -> Option<Prefix> {
        match kind {
            SlotKind::Common => self.pick_in(now, &self.common, kind, start_at, check),
            SlotKind::Kept => {
                let found = self.pick_in(now, &self.kept, kind, start_at, check);

                // Ranges without maps do not count their kept slots, so `kept` does not list them.
                let is_probed = self.geometry.range_bits() > DENSE_BITS_MAX;
                if found.is_none() && is_probed {
                    return self.pick_in(now, &self.common, kind, start_at, check);
                }
                found
            }
        }
    }

    fn pick_in(
        &self,
        now: LocalTime,
        candidates: &RangesWithRoom,
        kind: SlotKind,
        start_at: SearchStart,
        check: &SlotCheck<'_>,
    ) -> Option<Prefix> {
        let mut at = self.first_position(kind, start_at);
        let in_order = self.in_order && !start_at.has_declined;
        for n in 0..PICK_RANGES.min(self.owned.end()) {
            let position = match start_at.relay {
                _ if in_order => candidates.lowest(n)?,
                Some(relay) if n == 0 => {
                    candidates.heaviest(|position| weight(relay, self.range_index_at(position)))?
                }
                _ => candidates.next_from(at)?,
            };

            let start = if in_order { 0 } else { start_at.client };
            let range = self.at(position)?;
            if let Some(prefix) = range.pick(&self.geometry, &self.special, kind, start, check) {
                self.owned.record_offer(position, now);
                return Some(prefix);
            }
            at = (position + 1) % self.owned.end();
        }
        None
    }

    /// Where the search starts: at the preferred range if it has enough room, otherwise at a hashed position.
    fn first_position(&self, kind: SlotKind, start_at: SearchStart) -> usize {
        if let Some((index, offers)) = start_at.preferred
            && !start_at.has_declined
            && let Some(position) = self.by_index.get(index)
            && let Some(range) = self.at(position)
            && range.room(kind) > offers.saturating_mul(SLOTS_PER_OFFER)
        {
            return position;
        }
        usize::try_from((start_at.client >> 32) % (self.owned.end() as u64).max(1)).unwrap_or(0)
    }

    fn range_index_at(&self, position: usize) -> u64 {
        let range = self.at(position);
        range.map_or(0, |range| self.geometry.range_index_of(range.first()))
    }

    /// Continues scanning previously owned ranges. Returns the remaining budget.
    pub(super) fn scan(&mut self, mut budget: u64, vacancy: &dyn Fn(Prefix) -> Vacancy) -> u64 {
        let affinity = self.affinity;
        for position in 0..self.owned.end() {
            while budget > 0 && self.at(position).is_some_and(|range| range.is_scanning()) {
                let scanned = self.change(position, |range, geometry, _| {
                    range.scan(geometry, affinity, budget, vacancy)
                });
                budget = budget.saturating_sub(scanned.unwrap_or(0).max(1));
            }
        }
        budget
    }

    /// Releases kept slots whose affinity has expired. Returns the remaining budget.
    pub(super) fn release_kept(
        &mut self,
        now: ClusterTime,
        mut budget: u32,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) -> u32 {
        let affinity = self.affinity;
        while budget > 0
            && let Some(&(at, position)) = self.due.first()
            && at <= now
        {
            self.change(position, |range, geometry, _| {
                range.release_next(geometry, affinity, now, vacancy)
            });
            budget -= 1;
        }
        budget
    }

    /// When the next kept slot has to be checked.
    pub(in crate::engine::leases) fn next_due(&self) -> Option<ClusterTime> {
        self.due.first().map(|(at, _)| *at)
    }
}

/// The weight of a range for a relay; the heaviest range is tried first. It uses the finalizer of SplitMix64, which is
/// enough since both numbers are hashes or small.
fn weight(relay: u64, range_index: u64) -> u64 {
    let mut z = relay
        ^ range_index
            .wrapping_add(1)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

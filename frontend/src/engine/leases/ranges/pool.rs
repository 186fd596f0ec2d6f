//! The ranges of one pool that are granted to this session, and the choice among them for a new lease.
//!
//! Owns the sums over these ranges, which of them have free slots, and the three orders in which they are searched:
//! from a hashed place (SV-214), from the lowest address, or close to the other prefixes behind the same relay. Kept
//! slots (affinity) are used only when there is no other. Has no records: callers pass functions that ask them. Every
//! search looks at a bounded number of ranges and slots.

use super::demand::{Demand, Stock};
use super::free::RangesWithRoom;
use super::own::{DENSE_BITS_MAX, OwnedRange, SlotCheck, SlotKind, Vacancy};
use super::returns::Wish;
use super::special_addresses::SpecialAddresses;
use leasehold_proto::pool::{Geometry, Pool};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::Prefix;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How many ranges are tried for one lease. If the ranges have maps, the first one has a free slot.
const PICK_RANGES: usize = 8;

/// Where the search for a client's new lease begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) struct SearchStart {
    /// The hash of the client.
    pub(in crate::engine::leases) client: u64,
    /// The hash of the relay through which a prefix is delegated.
    pub(in crate::engine::leases) relay: Option<u64>,
    /// The client found an address in use by somebody else. The addresses around it may be in use too, so the search
    /// does not begin at the lowest free one.
    pub(in crate::engine::leases) elsewhere: bool,
}

/// The session's own ranges of one pool.
pub(in crate::engine::leases) struct PoolRanges {
    pub(super) geometry: Geometry,
    special: SpecialAddresses,
    in_order: bool,
    affinity: Duration,
    by_slice: BTreeMap<u64, usize>,
    owned: Vec<Option<OwnedRange>>,
    vacant: Vec<usize>,
    /// The indexes in `owned` of ranges with free slots that may go to anybody.
    common: RangesWithRoom,
    /// The indexes of ranges with slots that are kept for their last clients.
    kept: RangesWithRoom,
    /// When the kept slots of each range have to be checked next.
    due: BTreeSet<(ClusterTime, usize)>,
    slots: u64,
    free: u64,
    unread: u64,
    pub(in crate::engine::leases) demand: Demand,
    /// Set while the store wants some ranges back for the partner.
    pub(super) wish: Option<Wish>,
}

impl PoolRanges {
    pub(super) fn new(pool: &Pool, special: SpecialAddresses) -> Self {
        Self {
            geometry: pool.geometry,
            special,
            in_order: pool.in_order,
            affinity: pool.affinity,
            by_slice: BTreeMap::new(),
            owned: Vec::new(),
            vacant: Vec::new(),
            common: RangesWithRoom::new(pool.in_order),
            kept: RangesWithRoom::new(pool.in_order),
            due: BTreeSet::new(),
            slots: 0,
            free: 0,
            unread: 0,
            demand: Demand::new(pool),
            wish: None,
        }
    }

    /// An empty set of ranges for the same pool with new settings. The demand is kept.
    pub(super) fn reshaped(self, pool: &Pool, special: SpecialAddresses) -> Self {
        let mut demand = self.demand;
        demand.reshape(pool);
        Self { demand, ..Self::new(pool, special) }
    }

    /// How many ranges are owned.
    pub(in crate::engine::leases) fn count(&self) -> u64 {
        self.by_slice.len() as u64
    }

    /// How many slots the owned ranges have.
    pub(in crate::engine::leases) fn slots(&self) -> u64 {
        self.slots
    }

    /// How many free slots the usable ranges have.
    pub(in crate::engine::leases) fn free(&self) -> u64 {
        self.free
    }

    /// How many ranges are owned, and how many slots and free slots they have.
    pub(super) fn stock(&self) -> Stock {
        Stock { ranges: self.count(), slots: self.slots, free: self.free, unread: self.unread }
    }

    /// Whether the store is to be asked for ranges now.
    pub(super) fn wants_ranges(&self, now: LocalTime) -> bool {
        let (demand, stock) = (&self.demand, self.stock());
        demand.named.borrow().is_due()
            || demand.due(now, stock).is_some()
            || demand.due_for_reserve(now, stock).is_some()
    }

    /// The ranges that can be used, with their slices.
    pub(super) fn usable(&self) -> impl Iterator<Item = (u64, &OwnedRange)> {
        let at = |(slice, place): (&u64, &usize)| Some((*slice, self.owned.get(*place)?.as_ref()?));
        self.by_slice.iter().filter_map(at).filter(|(_, range)| range.is_ready())
    }

    /// Whether the maps of these ranges are still right for the pool's present configuration.
    pub(super) fn fits(&self, pool: &Pool, special: &SpecialAddresses) -> bool {
        (self.geometry, self.in_order, self.affinity) == (pool.geometry, pool.in_order, pool.affinity)
            && self.special == *special
    }

    /// Changes one range and updates the sums.
    pub(super) fn change<R>(
        &mut self,
        place: usize,
        f: impl FnOnce(&mut OwnedRange, &Geometry, &SpecialAddresses) -> R,
    ) -> Option<R> {
        let range = self.owned.get_mut(place)?.as_mut()?;
        let (before, due_before) = (range.free(), range.next_due());
        let others_unread = self.unread.saturating_sub(range.unread());
        let others_slots = self.slots.saturating_sub(range.size_in_stock());
        let result = f(range, &self.geometry, &self.special);
        self.slots = others_slots.saturating_add(range.size_in_stock());
        self.unread = others_unread.saturating_add(range.unread());
        self.free = self.free.saturating_sub(before).saturating_add(range.free());
        let slice = self.geometry.slice_of(range.first());
        self.common.set(place, slice, range.room(SlotKind::Common) > 0);
        self.kept.set(place, slice, range.room(SlotKind::Kept) > 0);
        let due = range.next_due();
        if due != due_before {
            if let Some(at) = due_before {
                self.due.remove(&(at, place));
            }
            if let Some(at) = due {
                self.due.insert((at, place));
            }
        }
        Some(result)
    }

    /// Changes all ranges.
    pub(super) fn change_all(&mut self, f: impl Fn(&mut OwnedRange)) {
        for place in 0..self.owned.len() {
            self.change(place, |range, _, _| f(range));
        }
    }

    pub(super) fn add(&mut self, slice: u64, fresh: bool, loaded: bool) -> bool {
        if self.by_slice.contains_key(&slice) {
            return false;
        }
        let Some(range) = OwnedRange::new(&self.geometry, &self.special, slice, fresh, loaded) else {
            return false;
        };
        let place = self.vacant.pop().unwrap_or_else(|| {
            self.owned.push(None);
            self.owned.len() - 1
        });
        self.common.grow(place + 1);
        self.kept.grow(place + 1);
        self.slots = self.slots.saturating_add(range.size());
        self.unread = self.unread.saturating_add(range.unread());
        self.free = self.free.saturating_add(range.free());
        self.common.set(place, slice, range.room(SlotKind::Common) > 0);
        self.owned[place] = Some(range);
        self.by_slice.insert(slice, place);
        true
    }

    /// Sets whether a range has to wait until the load names it.
    pub(super) fn suspend(&mut self, slice: u64, suspended: bool) {
        if let Some(place) = self.by_slice.get(&slice) {
            self.change(*place, |range, _, _| range.suspend(suspended));
        }
    }

    /// Takes a range out of the search for new leases, unless the pool was made so small that it needs the range.
    pub(super) fn replace(&mut self, slice: u64) {
        let is_spare = !self.demand.is_scarce() && slice <= self.geometry.last_slice() / 2;
        if let Some(place) = self.by_slice.get(&slice).filter(|_| is_spare) {
            self.change(*place, |range, _, _| range.replace());
        }
    }

    pub(super) fn drop_slice(&mut self, slice: u64) {
        let Some(place) = self.by_slice.remove(&slice) else { return };
        if let Some(range) = self.owned.get_mut(place).and_then(Option::take) {
            self.slots = self.slots.saturating_sub(range.size_in_stock());
            self.unread = self.unread.saturating_sub(range.unread());
            self.free = self.free.saturating_sub(range.free());
            self.common.set(place, slice, false);
            self.kept.set(place, slice, false);
            if let Some(at) = range.next_due() {
                self.due.remove(&(at, place));
            }
            self.vacant.push(place);
        }
    }

    fn at_slot(&self, slot: u64) -> Option<(usize, &OwnedRange)> {
        let place = *self.by_slice.get(&self.geometry.slice_of(slot))?;
        Some((place, self.owned.get(place)?.as_ref()?))
    }

    /// R1: whether this session may give a new lease of this prefix. The caller checks the records.
    pub(in crate::engine::leases) fn may_create(&self, prefix: Prefix) -> bool {
        self.geometry
            .slot_of(prefix)
            .and_then(|slot| Some((slot, self.at_slot(slot)?.1)))
            .is_some_and(|(slot, range)| range.may_create(&self.geometry, &self.special, slot))
    }

    /// Notes that a free lease was found for a client. If it is only offered, the client will probably request it.
    pub(in crate::engine::leases) fn found(&self, now: LocalTime, prefix: Prefix) {
        if let Some((_, range)) = self.geometry.slot_of(prefix).and_then(|slot| self.at_slot(slot)) {
            range.found(now);
        }
    }

    /// The vacancy of a prefix has changed. Returns when the kept slots of its range have to be checked next; `None`
    /// if the range is not owned or keeps none.
    pub(super) fn set(&mut self, prefix: Prefix, vacancy: (Vacancy, Vacancy)) -> Option<ClusterTime> {
        let slot = self.geometry.slot_of(prefix)?;
        let (place, _) = self.at_slot(slot)?;
        let affinity = self.affinity;
        self.change(place, |range, geometry, special| {
            range.set(geometry, special, affinity, slot, vacancy);
            range.next_due()
        })?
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
            SlotKind::Kept => self.pick_in(now, &self.kept, kind, start_at, check).or_else(|| {
                // Ranges without maps do not count their kept slots, so `kept` does not list them.
                let is_probed = self.geometry.range_bits() > DENSE_BITS_MAX;
                is_probed.then(|| self.pick_in(now, &self.common, kind, start_at, check))?
            }),
        }
    }

    fn pick_in(
        &self,
        now: LocalTime,
        rooms: &RangesWithRoom,
        kind: SlotKind,
        start_at: SearchStart,
        check: &SlotCheck<'_>,
    ) -> Option<Prefix> {
        let mut at = self.first_place(start_at);
        let in_order = self.in_order && !start_at.elsewhere;
        for n in 0..PICK_RANGES.min(self.owned.len()) {
            let place = match start_at.relay {
                _ if in_order => rooms.lowest(n)?,
                Some(relay) if n == 0 => rooms.heaviest(|place| weight(relay, self.slice_at(place)))?,
                _ => rooms.next_from(at)?,
            };
            let start = if in_order { 0 } else { start_at.client };
            let range = self.owned.get(place)?.as_ref()?;
            if let Some(prefix) = range.pick(&self.geometry, &self.special, kind, start, check) {
                range.found(now);
                return Some(prefix);
            }
            at = (place + 1) % self.owned.len();
        }
        None
    }

    fn first_place(&self, start_at: SearchStart) -> usize {
        usize::try_from((start_at.client >> 32) % (self.owned.len() as u64).max(1)).unwrap_or(0)
    }

    fn slice_at(&self, place: usize) -> u64 {
        let range = self.owned.get(place).and_then(Option::as_ref);
        range.map_or(0, |range| self.geometry.slice_of(range.first()))
    }

    /// Goes on through the ranges that had other owners; returns the rest of the budget.
    pub(super) fn scan(&mut self, mut budget: u64, vacancy: &dyn Fn(Prefix) -> Vacancy) -> u64 {
        let affinity = self.affinity;
        for place in 0..self.owned.len() {
            while budget > 0 && self.owned[place].as_ref().is_some_and(OwnedRange::is_scanning) {
                let looked =
                    self.change(place, |range, geometry, _| range.scan(geometry, affinity, budget, vacancy));
                budget = budget.saturating_sub(looked.unwrap_or(0).max(1));
            }
        }
        budget
    }

    /// Frees kept slots for anybody once their time is over; returns the rest of the budget.
    pub(super) fn release_kept(
        &mut self,
        now: ClusterTime,
        mut budget: u32,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) -> u32 {
        let affinity = self.affinity;
        while let Some((_, place)) = self.due.first().copied().filter(|(at, _)| *at <= now && budget > 0) {
            self.change(place, |range, geometry, _| range.release_next(geometry, affinity, now, vacancy));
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
fn weight(relay: u64, slice: u64) -> u64 {
    let mut z = relay ^ slice.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

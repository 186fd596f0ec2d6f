//! Tracks the assignable slots of one range granted to this session.
//!
//! Ranges of up to 2^16 slots have a free map. Larger ones are searched by keyed probing against the records. Slots
//! kept for their previous clients (affinity) have a separate map, and are reassigned only when the pool has nothing
//! else. A previously owned range is usable only after the load is complete and its slots have been scanned. Reserved
//! addresses are never free (SV-213).

use super::demand::OFFER_GRACE;
use super::free::{FreeMap, KeptSlots};
use super::special_addresses::SpecialAddresses;
use leasehold_model::pool::Geometry;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::Prefix;
use std::cell::Cell;
use std::time::Duration;

/// Ranges of up to this many bits have a map.
pub(super) const DENSE_BITS_MAX: u8 = 16;
const DENSE_SLOTS_MAX: u32 = 1 << DENSE_BITS_MAX;
/// How many slots of a map are tried before another range. The map is exact, so normally the first one is free.
const DENSE_TRIES: usize = 16;
/// How many slots are tried in a large range.
const SPARSE_TRIES: u64 = 64;

/// Whether a slot can be assigned to another client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) enum Vacancy {
    /// Leased, or this session has not yet seen it freed (R2).
    Taken,
    /// Free, with no previous client.
    Vacant,
    /// Previously leased, and free since this time.
    Freed(ClusterTime),
}

impl Vacancy {
    pub(in crate::engine::leases) fn is_free(self) -> bool {
        self != Self::Taken
    }

    /// When the previous client's affinity expires, if there is any.
    pub(in crate::engine::leases) fn kept_until(self, affinity: Duration) -> Option<ClusterTime> {
        match self {
            Self::Freed(since) if affinity > Duration::ZERO => Some(since + affinity),
            _ => None,
        }
    }
}

/// Which free slots are searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) enum SlotKind {
    /// Slots available to any client.
    Common,
    /// Slots kept for their previous clients.
    Kept,
}

/// Callbacks through which a search consults the records.
pub(in crate::engine::leases) struct SlotCheck<'r> {
    /// Whether a lease is free, and since when.
    pub(in crate::engine::leases) vacancy: &'r dyn Fn(Prefix) -> Vacancy,
    /// Whether a lease with this vacancy is kept for its last client now.
    pub(in crate::engine::leases) is_kept: &'r dyn Fn(Vacancy) -> bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Readiness {
    /// The range had a previous owner, and the leases are not loaded yet.
    AwaitingLoad,
    /// Being scanned; holds the next offset.
    Scanning(u16),
    Ready,
}

#[derive(Clone)]
enum Slots {
    /// Generally available slots, and kept slots. The second map is allocated lazily.
    Dense(FreeMap, Option<Box<KeptSlots>>),
    /// An estimate of the taken slots.
    Sparse { taken: u64 },
}

/// A range granted to this session.
#[derive(Clone)]
pub(super) struct OwnedRange {
    first: u64,
    /// The number of slots minus one.
    last_offset: u32,
    readiness: Readiness,
    /// A load is in progress and may show that the range has changed owner.
    suspended: bool,
    /// The store has granted another range for new clients. This one is used only for hinted addresses.
    replaced: bool,
    slots: Slots,
    /// How many slots are not special addresses; 0 in a range without a map.
    usable: u32,
    /// Until then, a client may request a slot that was picked for it.
    offered_until: Cell<LocalTime>,
}

/// A range whose slots are all free or all taken, in a quarter of the space. A site with thousands of small pools has a
/// million of them.
pub(super) struct UniformRange {
    index: u32,
    is_free: bool,
    /// A scan has not started, or has ended.
    readiness: UniformReadiness,
    suspended: bool,
    replaced: bool,
    offered_until: Cell<LocalTime>,
}

#[derive(Clone, Copy)]
enum UniformReadiness {
    AwaitingLoad,
    AwaitingScan,
    Ready,
}

impl UniformRange {
    pub(super) fn record_offer(&self, now: LocalTime) {
        self.offered_until.set(now + OFFER_GRACE);
    }

    /// Allocates nothing.
    pub(super) fn expand(&self, geometry: &Geometry) -> Option<OwnedRange> {
        let readiness = match self.readiness {
            UniformReadiness::AwaitingLoad => Readiness::AwaitingLoad,
            UniformReadiness::AwaitingScan => Readiness::Scanning(0),
            UniformReadiness::Ready => Readiness::Ready,
        };
        Some(OwnedRange {
            suspended: self.suspended,
            replaced: self.replaced,
            offered_until: self.offered_until.clone(),
            ..OwnedRange::uniform(geometry, self.index.into(), self.is_free, readiness)?
        })
    }
}

impl OwnedRange {
    /// `fresh`: the range never had an owner before, so there are no leases in it.
    pub(super) fn new(
        geometry: &Geometry,
        special: &SpecialAddresses,
        range_index: u64,
        fresh: bool,
        loaded: bool,
    ) -> Option<Self> {
        let readiness = match (fresh, loaded) {
            (true, _) => Readiness::Ready,
            (false, true) => Readiness::Scanning(0),
            (false, false) => Readiness::AwaitingLoad,
        };
        let mut range = Self::uniform(geometry, range_index, true, readiness)?;

        for offset in 0..range.usable {
            let slot = range.first + u64::from(offset);
            if special.contains(geometry.prefix_at(slot)) {
                range.make_unusable(slot);
            }
        }
        Some(range)
    }

    /// A range without special addresses.
    fn uniform(
        geometry: &Geometry,
        range_index: u64,
        is_free: bool,
        readiness: Readiness,
    ) -> Option<Self> {
        let (first, last) = geometry.slots_of(range_index)?;
        let last_offset = u32::try_from(last - first).ok()?;
        let (slots, usable) = if last_offset < DENSE_SLOTS_MAX {
            let map = FreeMap::new(last_offset as usize + 1, is_free);
            (Slots::Dense(map, None), last_offset + 1)
        } else {
            (Slots::Sparse { taken: 0 }, 0)
        };

        Some(Self {
            first,
            last_offset,
            readiness,
            suspended: false,
            replaced: false,
            slots,
            usable,
            offered_until: Cell::new(LocalTime::ZERO),
        })
    }

    /// The short form, if it says everything about this range.
    pub(super) fn to_uniform(&self, geometry: &Geometry) -> Option<UniformRange> {
        let is_free = match &self.slots {
            Slots::Dense(map, None) if self.usable as usize == map.len() => match map.free() {
                0 => false,
                free if free == map.len() => true,
                _ => return None,
            },
            Slots::Sparse { taken: 0 } => true,
            _ => return None,
        };
        let readiness = match self.readiness {
            Readiness::AwaitingLoad => UniformReadiness::AwaitingLoad,
            Readiness::Scanning(0) => UniformReadiness::AwaitingScan,
            Readiness::Scanning(_) => return None,
            Readiness::Ready => UniformReadiness::Ready,
        };

        Some(UniformRange {
            index: geometry.range_index_of(self.first).try_into().ok()?,
            is_free,
            readiness,
            suspended: self.suspended,
            replaced: self.replaced,
            offered_until: self.offered_until.clone(),
        })
    }

    /// Records that a slot was picked for a client.
    pub(super) fn record_offer(&self, now: LocalTime) {
        self.offered_until.set(now + OFFER_GRACE);
    }

    /// Whether a client may be about to request what it was offered.
    pub(super) fn has_offer(&self, now: LocalTime) -> bool {
        now < self.offered_until.get()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.readiness == Readiness::Ready && !self.suspended
    }

    /// Sets whether the range has to wait for the load before it can be used.
    pub(super) fn suspend(&mut self, suspended: bool) {
        self.suspended = suspended;
    }

    /// Excludes the range from allocation.
    pub(super) fn mark_replaced(&mut self) {
        self.replaced = true;
    }

    pub(super) fn finish_load(&mut self) {
        if self.readiness == Readiness::AwaitingLoad {
            self.readiness = Readiness::Scanning(0);
        }
    }

    /// The size of the range until it has been scanned, then 0.
    pub(super) fn unscanned(&self) -> u64 {
        if self.readiness == Readiness::Ready {
            0
        } else {
            self.size_in_stock()
        }
    }

    pub(super) fn is_scanning(&self) -> bool {
        matches!(self.readiness, Readiness::Scanning(_))
    }

    /// Scans up to `budget` slots for leases of previous owners. Returns the number scanned.
    pub(super) fn scan(
        &mut self,
        geometry: &Geometry,
        affinity: Duration,
        budget: u64,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) -> u64 {
        let size = self.size();
        let Readiness::Scanning(from) = self.readiness else {
            return 0;
        };
        let Slots::Dense(map, kept) = &mut self.slots else {
            // Too large to scan. Probing checks the records directly.
            self.readiness = Readiness::Ready;
            return 0;
        };

        let from = u64::from(from);
        let to = (from + budget).min(size);
        for slot in from..to {
            let offset = usize::try_from(slot).unwrap_or(usize::MAX);
            let found = vacancy(geometry.prefix_at(self.first + slot));
            if let Some(until) = found.kept_until(affinity)
                && map.is_free(offset)
            {
                keep(map, kept, offset, until);
            } else if !found.is_free() {
                map.set(offset, false);
            }
        }

        self.readiness = match u16::try_from(to) {
            Ok(next) if to < size => Readiness::Scanning(next),
            _ => Readiness::Ready,
        };
        to - from
    }

    /// Number of slots.
    pub(super) fn size(&self) -> u64 {
        u64::from(self.last_offset) + 1
    }

    /// The slots that count when the frontend decides whether it needs more ranges.
    pub(super) fn size_in_stock(&self) -> u64 {
        if self.replaced { 0 } else { self.size() }
    }

    /// Number of free slots of one kind; 0 while the range is unusable. Without a map this is an estimate, and no
    /// slot counts as kept.
    pub(super) fn room(&self, kind: SlotKind) -> u64 {
        match (&self.slots, kind) {
            _ if !self.is_ready() || self.replaced => 0,
            (Slots::Dense(map, _), SlotKind::Common) => map.free() as u64,
            (Slots::Dense(_, kept), SlotKind::Kept) => {
                kept.as_ref().map_or(0, |kept| kept.len() as u64)
            }
            (Slots::Sparse { taken }, SlotKind::Common) => self.size().saturating_sub(*taken),
            (Slots::Sparse { .. }, SlotKind::Kept) => 0,
        }
    }

    /// Free slots, including the kept ones.
    pub(super) fn free(&self) -> u64 {
        self.room(SlotKind::Common) + self.room(SlotKind::Kept)
    }

    /// Whether the range is usable and has no leases. Without a map this is an estimate.
    pub(super) fn is_empty(&self) -> bool {
        match &self.slots {
            _ if !self.is_ready() => false,
            Slots::Dense(..) => self.free() == u64::from(self.usable),
            Slots::Sparse { taken } => *taken == 0,
        }
    }

    /// The first slot.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// `None` if the slot is not in this range.
    fn offset_of(&self, slot: u64) -> Option<u64> {
        slot.checked_sub(self.first)
            .filter(|offset| *offset < self.size())
    }

    /// When the next kept slot has to be checked.
    pub(super) fn next_due(&self) -> Option<ClusterTime> {
        match &self.slots {
            Slots::Dense(_, Some(kept)) => kept.next_due(),
            _ => None,
        }
    }

    /// Releases the kept slot that is due first, or requeues it if its affinity has been extended.
    pub(super) fn release_next(
        &mut self,
        geometry: &Geometry,
        affinity: Duration,
        now: ClusterTime,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) {
        let Slots::Dense(map, Some(kept)) = &mut self.slots else {
            return;
        };
        let Some(offset) = kept.pop().filter(|offset| kept.contains(*offset)) else {
            return;
        };

        let slot = self.first + offset as u64;
        match vacancy(geometry.prefix_at(slot)).kept_until(affinity) {
            Some(until) if until > now => kept.keep(offset, until),
            _ => {
                kept.remove(offset);
                map.set(offset, true);
            }
        }
    }

    /// Records a change in a slot's vacancy.
    pub(super) fn set(
        &mut self,
        geometry: &Geometry,
        special: &SpecialAddresses,
        affinity: Duration,
        slot: u64,
        (before, now): (Vacancy, Vacancy),
    ) {
        let Some(offset) = self.offset_of(slot) else {
            return;
        };

        match &mut self.slots {
            Slots::Dense(map, kept) => {
                let offset = usize::try_from(offset).unwrap_or(usize::MAX);
                let is_free = now.is_free() && !special.contains(geometry.prefix_at(slot));
                if is_free && let Some(until) = now.kept_until(affinity) {
                    keep(map, kept, offset, until);
                } else {
                    map.set(offset, is_free);
                    if let Some(kept) = kept {
                        kept.remove(offset);
                    }
                }
            }
            Slots::Sparse { taken } => match (before.is_free(), now.is_free()) {
                (false, true) => *taken = taken.saturating_sub(1),
                (true, false) => *taken = taken.saturating_add(1),
                _ => {}
            },
        }
    }

    /// Records that a slot has become a special address.
    pub(super) fn make_unusable(&mut self, slot: u64) {
        let offset = self
            .offset_of(slot)
            .and_then(|offset| usize::try_from(offset).ok());
        if let (Some(offset), Slots::Dense(map, kept)) = (offset, &mut self.slots) {
            map.set(offset, false);
            if let Some(kept) = kept {
                kept.remove(offset);
            }
            self.usable = self.usable.saturating_sub(1);
        }
    }

    /// R1: whether this slot may be assigned to a new client. The caller checks the records.
    pub(super) fn may_create(
        &self,
        geometry: &Geometry,
        special: &SpecialAddresses,
        slot: u64,
    ) -> bool {
        let Some(offset) = self.offset_of(slot) else {
            return false;
        };

        self.is_ready()
            && match &self.slots {
                Slots::Dense(map, kept) => usize::try_from(offset).is_ok_and(|o| {
                    map.is_free(o) || kept.as_ref().is_some_and(|kept| kept.contains(o))
                }),
                Slots::Sparse { .. } => !special.contains(geometry.prefix_at(slot)),
            }
    }

    /// Finds a free slot of one kind, searching from `start`: a hash, or 0 for the lowest slot. Ranges without a map
    /// use `check.is_kept` to identify kept slots.
    pub(super) fn pick(
        &self,
        geometry: &Geometry,
        special: &SpecialAddresses,
        kind: SlotKind,
        start: u64,
        check: &SlotCheck<'_>,
    ) -> Option<Prefix> {
        if !self.is_ready() {
            return None;
        }

        match &self.slots {
            Slots::Dense(map, kept) => {
                let next_from = |at| match kind {
                    SlotKind::Common => map.next_from(at),
                    SlotKind::Kept => kept.as_ref()?.next_from(at),
                };

                let len = map.len();
                let mut at = usize::try_from(start % len as u64).unwrap_or(0);
                for _ in 0..DENSE_TRIES {
                    at = next_from(at)?;
                    let prefix = geometry.prefix_at(self.first + at as u64);
                    if (check.vacancy)(prefix).is_free() {
                        return Some(prefix);
                    }
                    at = (at + 1) % len;
                }
                None
            }
            Slots::Sparse { .. } => {
                let is_eligible = |found: Vacancy| {
                    found.is_free() && (kind == SlotKind::Kept || !(check.is_kept)(found))
                };
                // An odd step reaches every slot if the size of the range is a power of two.
                let step = start.rotate_left(32) | 1;
                (0..SPARSE_TRIES)
                    .map(|n| start.wrapping_add(n.wrapping_mul(step)))
                    .map(|hash| hash % self.size())
                    .map(|offset| geometry.prefix_at(self.first + offset))
                    .find(|prefix| {
                        !special.contains(*prefix) && is_eligible((check.vacancy)(*prefix))
                    })
            }
        }
    }
}

/// Keeps a free slot for its last client.
fn keep(map: &mut FreeMap, kept: &mut Option<Box<KeptSlots>>, offset: usize, until: ClusterTime) {
    map.set(offset, false);
    kept.get_or_insert_with(|| Box::new(KeptSlots::new(map.len())))
        .keep(offset, until);
}

//! One range that is granted to this session: which of its slots can be given to a new client.
//!
//! Ranges of up to 2^16 slots have a map of free slots. Larger ones are searched by keyed probing, and the table of
//! records shows which slots are taken. Free slots that are kept for their last clients (affinity) have a map of their
//! own; they go to others only when the whole pool has nothing else. A range that had other owners can be used only
//! after all leases are loaded and its slots were gone through. Reserved addresses are never free (SV-213).

use super::demand::WAITS_FOR_CLIENT;
use super::free::{FreeMap, KeptSlots};
use super::special_addresses::SpecialAddresses;
use leasehold_proto::pool::Geometry;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::Prefix;
use std::cell::Cell;
use std::time::Duration;

/// Ranges of up to this many bits have a map.
pub(super) const DENSE_BITS_MAX: u8 = 16;
const DENSE_SLOTS_MAX: u64 = 1 << DENSE_BITS_MAX;
/// How many slots of a map are tried before another range. The map is exact, so normally the first one is free.
const DENSE_TRIES: usize = 16;
/// How many slots are tried in a large range.
const SPARSE_TRIES: u64 = 64;

/// Whether somebody else may get a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) enum Vacancy {
    /// Somebody holds the lease, or this session has not read that it is free (R2).
    Taken,
    /// Nobody had it before.
    Vacant,
    /// The lease had a client, and is free since this moment of cluster time.
    Left(ClusterTime),
}

impl Vacancy {
    pub(in crate::engine::leases) fn is_free(self) -> bool {
        self != Self::Taken
    }

    /// Until when the lease is kept for its last client; `None` if it is not kept.
    pub(in crate::engine::leases) fn kept_until(self, affinity: Duration) -> Option<ClusterTime> {
        match self {
            Self::Left(since) if affinity > Duration::ZERO => Some(since + affinity),
            _ => None,
        }
    }
}

/// Which free slots are searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) enum SlotKind {
    /// Slots that may go to anybody.
    Common,
    /// Slots that are kept for their last clients.
    Kept,
}

/// How the search asks the records.
pub(in crate::engine::leases) struct SlotCheck<'r> {
    /// Whether a lease is free, and since when.
    pub(in crate::engine::leases) vacancy: &'r dyn Fn(Prefix) -> Vacancy,
    /// Whether a lease with this vacancy is kept for its last client now.
    pub(in crate::engine::leases) is_kept: &'r dyn Fn(Vacancy) -> bool,
}

/// Whether and how far a range can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Readiness {
    /// The range had other owners, and the leases are not loaded yet.
    AwaitsLoad,
    /// The records of the range are being gone through; this is the next offset.
    Scanning(u64),
    Ready,
}

enum Slots {
    /// Free slots that may go to anybody, and those kept for their last clients. The second map is made when first
    /// needed.
    Dense(FreeMap, Option<Box<KeptSlots>>),
    /// An estimate of the taken slots.
    Sparse { taken: u64 },
}

/// A range granted to this session.
pub(super) struct OwnedRange {
    first: u64,
    last: u64,
    readiness: Readiness,
    /// A load is under way, and may show that the range has another owner now.
    suspended: bool,
    /// The store has granted another range for new clients. This one serves only clients that name an address in it.
    replaced: bool,
    slots: Slots,
    /// How many slots are not special addresses; 0 in a range without a map.
    usable: u64,
    /// When a free lease of this range was last found for a client.
    found_at: Cell<Option<LocalTime>>,
}

impl OwnedRange {
    /// `fresh`: the range never had an owner before, so there are no leases in it.
    pub(super) fn new(
        geometry: &Geometry,
        special: &SpecialAddresses,
        slice: u64,
        fresh: bool,
        loaded: bool,
    ) -> Option<Self> {
        let (first, last) = geometry.slots_of(slice)?;
        let size = last - first;
        let slots = if size < DENSE_SLOTS_MAX {
            // At most 2^16, by the comparison above.
            let mut map = FreeMap::new(usize::try_from(size).unwrap_or(0) + 1, true);
            for offset in 0..map.len() {
                if special.has(geometry.prefix_at(first + offset as u64)) {
                    map.set(offset, false);
                }
            }
            Slots::Dense(map, None)
        } else {
            Slots::Sparse { taken: 0 }
        };
        let readiness = match (fresh, loaded) {
            (true, _) => Readiness::Ready,
            (false, true) => Readiness::Scanning(0),
            (false, false) => Readiness::AwaitsLoad,
        };
        let usable = match &slots {
            Slots::Dense(map, _) => map.free() as u64,
            Slots::Sparse { .. } => 0,
        };
        let found_at = Cell::default();
        Some(Self { first, last, readiness, suspended: false, replaced: false, slots, usable, found_at })
    }

    /// Notes that a free lease of this range was found for a client.
    pub(super) fn found(&self, now: LocalTime) {
        self.found_at.set(Some(now));
    }

    /// Whether a client may be about to request what it was offered.
    pub(super) fn has_offer(&self, now: LocalTime) -> bool {
        self.found_at.get().is_some_and(|at| now < at + WAITS_FOR_CLIENT)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.readiness == Readiness::Ready && !self.suspended
    }

    /// Sets whether the range has to wait for the load before it can be used.
    pub(super) fn suspend(&mut self, suspended: bool) {
        self.suspended = suspended;
    }

    /// Takes the range out of the search for new leases.
    pub(super) fn replace(&mut self) {
        self.replaced = true;
    }

    /// Notes that all leases are loaded.
    pub(super) fn loaded(&mut self) {
        if self.readiness == Readiness::AwaitsLoad {
            self.readiness = Readiness::Scanning(0);
        }
    }

    /// The size of the range while it is not known which slots are free; else 0.
    pub(super) fn unread(&self) -> u64 {
        if self.readiness == Readiness::Ready { 0 } else { self.size_in_stock() }
    }

    pub(super) fn is_scanning(&self) -> bool {
        matches!(self.readiness, Readiness::Scanning(_))
    }

    /// Goes through up to `budget` slots and marks the leases of earlier owners. Returns how many slots were checked.
    pub(super) fn scan(
        &mut self,
        geometry: &Geometry,
        affinity: Duration,
        budget: u64,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) -> u64 {
        let Readiness::Scanning(from) = self.readiness else { return 0 };
        let Slots::Dense(map, kept) = &mut self.slots else {
            // The range is too large to go through. Probing reads the records themselves.
            self.readiness = Readiness::Ready;
            return 0;
        };
        let to = (from + budget).min(self.last - self.first + 1);
        for slot in from..to {
            let offset = usize::try_from(slot).unwrap_or(usize::MAX);
            let found = vacancy(geometry.prefix_at(self.first + slot));
            if let Some(until) = found.kept_until(affinity).filter(|_| map.is_free(offset)) {
                keep(map, kept, offset, until);
            } else if !found.is_free() {
                map.set(offset, false);
            }
        }
        self.readiness = if to > self.last - self.first { Readiness::Ready } else { Readiness::Scanning(to) };
        to - from
    }

    /// Slots of the range.
    pub(super) fn size(&self) -> u64 {
        (self.last - self.first).saturating_add(1)
    }

    /// The slots that count when the frontend decides whether it needs more ranges.
    pub(super) fn size_in_stock(&self) -> u64 {
        if self.replaced { 0 } else { self.size() }
    }

    /// How many free slots there are of one kind; 0 while the range cannot be used. With a map it is exact. Without
    /// one it is an estimate, and no slot counts as kept.
    pub(super) fn room(&self, kind: SlotKind) -> u64 {
        match (&self.slots, kind) {
            _ if !self.is_ready() || self.replaced => 0,
            (Slots::Dense(map, _), SlotKind::Common) => map.free() as u64,
            (Slots::Dense(_, kept), SlotKind::Kept) => kept.as_ref().map_or(0, |kept| kept.len() as u64),
            (Slots::Sparse { taken }, SlotKind::Common) => self.size().saturating_sub(*taken),
            (Slots::Sparse { .. }, SlotKind::Kept) => 0,
        }
    }

    /// Free slots, including the kept ones.
    pub(super) fn free(&self) -> u64 {
        self.room(SlotKind::Common) + self.room(SlotKind::Kept)
    }

    /// Whether the range can be used and nobody has a lease in it. Without a map this is an estimate.
    pub(super) fn is_empty(&self) -> bool {
        match &self.slots {
            _ if !self.is_ready() => false,
            Slots::Dense(..) => self.free() == self.usable,
            Slots::Sparse { taken } => *taken == 0,
        }
    }

    /// The first slot.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// When the next kept slot has to be checked.
    pub(super) fn next_due(&self) -> Option<ClusterTime> {
        match &self.slots {
            Slots::Dense(_, Some(kept)) => kept.next_due(),
            _ => None,
        }
    }

    /// Checks the kept slot that is due first. Either it may go to anybody now, or it is kept longer.
    pub(super) fn release_next(
        &mut self,
        geometry: &Geometry,
        affinity: Duration,
        now: ClusterTime,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) {
        let Slots::Dense(map, Some(kept)) = &mut self.slots else { return };
        let Some(offset) = kept.pop().filter(|offset| kept.contains(*offset)) else { return };
        let slot = self.first + offset as u64;
        match vacancy(geometry.prefix_at(slot)).kept_until(affinity) {
            Some(until) if until > now => kept.keep(offset, until),
            _ => {
                kept.forget(offset);
                map.set(offset, true);
            }
        }
    }

    /// The vacancy of a slot has changed.
    pub(super) fn set(
        &mut self,
        geometry: &Geometry,
        special: &SpecialAddresses,
        affinity: Duration,
        slot: u64,
        (before, now): (Vacancy, Vacancy),
    ) {
        let Some(offset) = slot.checked_sub(self.first).filter(|_| slot <= self.last) else { return };
        match &mut self.slots {
            Slots::Dense(map, kept) => {
                let offset = usize::try_from(offset).unwrap_or(usize::MAX);
                let is_free = now.is_free() && !special.has(geometry.prefix_at(slot));
                match now.kept_until(affinity).filter(|_| is_free) {
                    Some(until) => keep(map, kept, offset, until),
                    None => {
                        map.set(offset, is_free);
                        if let Some(kept) = kept {
                            kept.forget(offset);
                        }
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

    /// R1: whether a new client may be given this slot. The caller checks the records.
    pub(super) fn may_create(&self, geometry: &Geometry, special: &SpecialAddresses, slot: u64) -> bool {
        let Some(offset) = slot.checked_sub(self.first).filter(|_| slot <= self.last) else { return false };
        self.is_ready()
            && match &self.slots {
                Slots::Dense(map, kept) => usize::try_from(offset)
                    .is_ok_and(|o| map.is_free(o) || kept.as_ref().is_some_and(|kept| kept.contains(o))),
                Slots::Sparse { .. } => !special.has(geometry.prefix_at(slot)),
            }
    }

    /// Finds a free slot of one kind, searching from `start`: a hash, or 0 for the lowest slot. With a map, the map
    /// says which slots are kept; without one, `is_kept` does.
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
                let last = self.last - self.first;
                let is_fit =
                    |found: Vacancy| found.is_free() && (kind == SlotKind::Kept || !(check.is_kept)(found));
                // An odd step reaches every slot if the size of the range is a power of two.
                let step = start.rotate_left(32) | 1;
                (0..SPARSE_TRIES)
                    .map(|n| start.wrapping_add(n.wrapping_mul(step)))
                    .map(|h| if last == u64::MAX { h } else { h % (last + 1) })
                    .map(|offset| geometry.prefix_at(self.first + offset))
                    .find(|prefix| !special.has(*prefix) && is_fit((check.vacancy)(*prefix)))
            }
        }
    }
}

/// Keeps a free slot for its last client.
fn keep(map: &mut FreeMap, kept: &mut Option<Box<KeptSlots>>, offset: usize, until: ClusterTime) {
    map.set(offset, false);
    kept.get_or_insert_with(|| Box::new(KeptSlots::new(map.len()))).keep(offset, until);
}

//! Sets of free slots, of slots kept for their previous clients, and of ranges that have either.

use leasehold_proto::time::ClusterTime;
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// Maximum number of non-full ranges compared for one relay. Bounds the cost per packet when a frontend owns many
/// ranges.
const CANDIDATES_MAX: usize = 256;

/// A bitmap that finds the next free slot in constant time, however full it is.
#[derive(Clone)]
pub(super) enum FreeMap {
    /// Most maps are for a few slots, and allocate nothing.
    Word {
        bits: u64,
        len: u8,
    },
    /// A larger map allocates when its first slot changes.
    Uniform {
        is_free: bool,
        len: usize,
    },
    Levels(Box<Levels>),
}

/// Level 0 has one bit per slot. Each higher bit is set if the 64-bit word below it is non-zero, and the highest level
/// is a single word. 2^16 slots need three levels and 8.3 KiB.
#[derive(Clone)]
pub(super) struct Levels {
    words: Vec<Vec<u64>>,
    len: usize,
    free: usize,
}

impl FreeMap {
    /// A map of `len` slots, either all free or none.
    pub(super) fn new(len: usize, all_free: bool) -> Self {
        match u8::try_from(len) {
            Ok(short @ ..=64) => Self::Word {
                bits: if all_free { low_bits(len) } else { 0 },
                len: short,
            },
            _ => Self::Uniform {
                is_free: all_free,
                len,
            },
        }
    }

    /// How many slots are free.
    pub(super) fn free(&self) -> usize {
        match self {
            Self::Word { bits, .. } => bits.count_ones() as usize,
            Self::Uniform { is_free, len } => usize::from(*is_free) * len,
            Self::Levels(levels) => levels.free,
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Word { len, .. } => usize::from(*len),
            Self::Uniform { len, .. } => *len,
            Self::Levels(levels) => levels.len,
        }
    }

    pub(super) fn is_free(&self, slot: usize) -> bool {
        if slot >= self.len() {
            return false;
        }

        let word = match self {
            Self::Word { bits, .. } => *bits,
            Self::Uniform { is_free, .. } => return *is_free,
            Self::Levels(levels) => levels.words[0][slot / 64],
        };
        word & (1 << (slot % 64)) != 0
    }

    /// Marks one slot as free or not; returns whether that changed anything. Slots past the end are never free.
    pub(super) fn set(&mut self, slot: usize, free: bool) -> bool {
        if slot >= self.len() || self.is_free(slot) == free {
            return false;
        }

        match self {
            Self::Word { bits, .. } => *bits ^= 1 << slot,
            Self::Uniform { is_free, len } => {
                let mut levels = Levels::new(*len, *is_free);
                levels.change(slot, free);
                *self = Self::Levels(Box::new(levels));
            }
            Self::Levels(levels) => levels.change(slot, free),
        }
        true
    }

    /// Adds slots up to `len`; they are not free.
    pub(super) fn grow(&mut self, len: usize) {
        if len <= self.len() {
            return;
        }

        let mut larger = Self::new(len.next_power_of_two(), false);
        let mut at = 0;
        while let Some(slot) = self.first_from(at) {
            larger.set(slot, true);
            at = slot + 1;
        }
        *self = larger;
    }

    /// The first free slot at or after `start`, wrapping around.
    pub(super) fn next_from(&self, start: usize) -> Option<usize> {
        self.first_from(start).or_else(|| self.first_from(0))
    }

    /// The first free slot at or after `start`.
    pub(super) fn first_from(&self, start: usize) -> Option<usize> {
        match self {
            Self::Word { bits, .. } => {
                let later = bits & !low_bits(start);
                (later != 0).then_some(later.trailing_zeros() as usize)
            }
            Self::Uniform { is_free, len } => (*is_free && start < *len).then_some(start),
            Self::Levels(levels) => levels.first_from(start),
        }
    }
}

impl Levels {
    fn new(len: usize, all_free: bool) -> Self {
        let mut words = Vec::new();
        let mut bits = len;
        while bits > 1 {
            let count = bits.div_ceil(64);
            let mut level = vec![0; count];
            if all_free {
                level.fill(u64::MAX);
                // The unused bits of the last word must not look like free slots.
                level[count - 1] = low_bits(bits - (count - 1) * 64);
            }
            words.push(level);
            bits = count;
        }

        let free = if all_free { len } else { 0 };
        Self { words, len, free }
    }

    /// Gives a slot the state that it does not have yet.
    fn change(&mut self, slot: usize, free: bool) {
        let mut at = slot;
        for level in &mut self.words {
            let word = &mut level[at / 64];
            let before = *word;
            *word ^= 1 << (at % 64);

            // The bit of the next level changes only when this word becomes zero or stops being zero.
            if (before == 0) == (*word == 0) {
                break;
            }
            at /= 64;
        }

        if free {
            self.free += 1;
        } else {
            self.free -= 1;
        }
    }

    fn first_from(&self, start: usize) -> Option<usize> {
        // Climb until a word has a set bit at or after the position, then follow the lowest set bits back down.
        let mut at = start;
        for (height, level) in self.words.iter().enumerate() {
            let word = at / 64;
            let bits = level.get(word)? & (u64::MAX << (at % 64));
            if bits != 0 {
                let mut found = word * 64 + bits.trailing_zeros() as usize;
                for below in self.words[..height].iter().rev() {
                    found = found * 64 + below[found].trailing_zeros() as usize;
                }
                return Some(found);
            }
            at = word + 1;
        }
        None
    }
}

/// A word in which the lowest `count` bits are set.
fn low_bits(count: usize) -> u64 {
    if count < 64 {
        (1 << count) - 1
    } else {
        u64::MAX
    }
}

/// A range's free slots that are kept for their previous clients (affinity), by offset, with their expiry times.
///
/// A slot is kept for the pool's affinity time from when its record is read as free. It is queued at most once,
/// however often it is leased and freed, so the queue never outgrows the range. After popping a slot, the caller must
/// check its record to see whether it is still kept.
#[derive(Clone)]
pub(super) struct KeptSlots {
    map: FreeMap,
    queue: BinaryHeap<Reverse<(ClusterTime, u32)>>,
    queued: FreeMap,
}

impl KeptSlots {
    /// An empty set for a range of `len` slots.
    pub(super) fn new(len: usize) -> Self {
        Self {
            map: FreeMap::new(len, false),
            queue: BinaryHeap::new(),
            queued: FreeMap::new(len, false),
        }
    }

    /// How many slots are kept.
    pub(super) fn len(&self) -> usize {
        self.map.free()
    }

    pub(super) fn contains(&self, offset: usize) -> bool {
        self.map.is_free(offset)
    }

    /// Keeps a slot until `until`. An already queued slot keeps its earlier entry and is rechecked then.
    pub(super) fn keep(&mut self, offset: usize, until: ClusterTime) {
        self.map.set(offset, true);
        if let Ok(slot) = u32::try_from(offset)
            && self.queued.set(offset, true)
        {
            self.queue.push(Reverse((until, slot)));
        }
    }

    /// Stops keeping a slot. Its queue entry remains and is ignored when due.
    pub(super) fn remove(&mut self, offset: usize) {
        self.map.set(offset, false);
    }

    /// The first kept slot at or after `start`, wrapping around.
    pub(super) fn next_from(&self, start: usize) -> Option<usize> {
        self.map.next_from(start)
    }

    /// When the next slot in the queue is due.
    pub(super) fn next_due(&self) -> Option<ClusterTime> {
        self.queue.peek().map(|Reverse((until, _))| *until)
    }

    /// Dequeues the slot that is due first.
    pub(super) fn pop(&mut self) -> Option<usize> {
        let Reverse((_, slot)) = self.queue.pop()?;
        let offset = slot as usize;
        self.queued.set(offset, false);
        Some(offset)
    }
}

/// The positions of a pool's owned ranges that have free slots of one kind.
///
/// Supports three search orders: from a hashed position (SV-214), lowest range first, or by relay, so that prefixes
/// behind one relay aggregate. The last uses rendezvous hashing with a keyed hash of relay and range, so a change in
/// ranges moves few relays.
pub(super) struct RangesWithRoom {
    positions: FreeMap,
    /// The same set, ordered by range index. Maintained only for pools that assign in order.
    in_order: Option<BTreeSet<(u64, usize)>>,
}

impl RangesWithRoom {
    pub(super) fn new(in_order: bool) -> Self {
        Self {
            positions: FreeMap::new(0, false),
            in_order: in_order.then(BTreeSet::new),
        }
    }

    /// Grows the set to hold this many ranges.
    pub(super) fn grow(&mut self, positions: usize) {
        self.positions.grow(positions);
    }

    pub(super) fn set(&mut self, position: usize, range_index: u64, has_room: bool) {
        if self.positions.set(position, has_room)
            && let Some(in_order) = &mut self.in_order
        {
            if has_room {
                in_order.insert((range_index, position));
            } else {
                in_order.remove(&(range_index, position));
            }
        }
    }

    /// The next range with free slots at or after `start`, wrapping around.
    pub(super) fn next_from(&self, start: usize) -> Option<usize> {
        self.positions.next_from(start)
    }

    /// The n-th lowest range with free slots. Only for pools that assign in order.
    pub(super) fn lowest(&self, n: usize) -> Option<usize> {
        self.in_order
            .as_ref()?
            .iter()
            .nth(n)
            .map(|(_, position)| *position)
    }

    /// The range with the highest weight.
    pub(super) fn heaviest(&self, weight: impl Fn(usize) -> u64) -> Option<usize> {
        let positions = std::iter::successors(self.positions.first_from(0), |at| {
            self.positions.first_from(at + 1)
        });
        positions
            .take(CANDIDATES_MAX)
            .max_by_key(|position| weight(*position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn naive_next(free: &BTreeSet<usize>, start: usize) -> Option<usize> {
        free.range(start..)
            .next()
            .or_else(|| free.iter().next())
            .copied()
    }

    proptest! {
        #[test]
        fn a_free_map_agrees_with_a_set(
            len in prop_oneof![1usize..70, 1usize..5000],
            all_free in any::<bool>(),
            steps in proptest::collection::vec((0usize..5200, any::<bool>(), 0usize..5000), 1..200),
        ) {
            let mut map = FreeMap::new(len, all_free);
            let mut set: BTreeSet<usize> = if all_free { (0..len).collect() } else { BTreeSet::new() };
            for (slot, free, start) in steps {
                // A few slots lie past the end.
                let slot = slot % (len + 2);
                let changes = slot < len && set.contains(&slot) != free;
                prop_assert_eq!(map.set(slot, free), changes);
                if changes && free { set.insert(slot); }
                if changes && !free { set.remove(&slot); }
                prop_assert_eq!(map.free(), set.len());
                prop_assert_eq!(map.is_free(slot), set.contains(&slot));
                let start = start % len;
                prop_assert_eq!(map.next_from(start), naive_next(&set, start));
            }
            map.grow(len * 2);
            prop_assert_eq!(map.free(), set.len());
            prop_assert_eq!(map.next_from(0), naive_next(&set, 0));
        }
    }

    #[test]
    fn finds_last_free_slot_of_65536() {
        let mut map = FreeMap::new(1 << 16, true);
        for slot in (0..1 << 16).filter(|s| *s != 40_000) {
            assert!(map.set(slot, false));
        }
        for start in [0, 39_999, 40_000, 40_001, 65_535] {
            assert_eq!(map.next_from(start), Some(40_000));
        }
        map.set(40_000, false);
        assert_eq!((map.next_from(0), map.free()), (None, 0));
    }

    #[test]
    fn slot_is_queued_once() {
        let mut kept = KeptSlots::new(16);
        for n in 1..100 {
            kept.keep(3, ClusterTime::from_millis(n));
            kept.remove(3);
        }
        kept.keep(3, ClusterTime::from_millis(100));
        assert_eq!((kept.len(), kept.queue.len()), (1, 1));
        assert_eq!(
            kept.next_due(),
            Some(ClusterTime::from_millis(1)),
            "the earliest entry remains"
        );
        assert_eq!((kept.pop(), kept.pop()), (Some(3), None));
        assert!(kept.contains(3));
    }
}

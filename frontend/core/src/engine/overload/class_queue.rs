//! Round-robin queues, one per source, for a single priority class. The datagrams themselves are stored in [`Slots`].
//!
//! Each source gets one datagram per round regardless of size, because the cost is per message. A source's datagrams
//! stay in order. The number of queues is fixed, so spoofed sources cost no memory; they only share queues with real
//! ones.

use super::slots::{NO_SLOT, SlotIndex, Slots};

/// Queues per class. A server has dozens of relays, rarely hundreds. Relays whose hashes collide share a queue.
pub(super) const SOURCE_QUEUES: usize = 256;

const WORD_BITS: usize = 64;

#[derive(Debug)]
pub(super) struct ClassQueue {
    heads: [SlotIndex; SOURCE_QUEUES],
    tails: [SlotIndex; SOURCE_QUEUES],
    lens: [u32; SOURCE_QUEUES],
    /// Bitmap of the non-empty queues.
    nonempty: [u64; SOURCE_QUEUES / WORD_BITS],
    /// The round-robin position.
    cursor: usize,
    len: u32,
}

impl ClassQueue {
    pub(super) fn new() -> Self {
        Self {
            heads: [NO_SLOT; SOURCE_QUEUES],
            tails: [NO_SLOT; SOURCE_QUEUES],
            lens: [0; SOURCE_QUEUES],
            nonempty: [0; SOURCE_QUEUES / WORD_BITS],
            cursor: 0,
            len: 0,
        }
    }

    pub(super) fn len(&self) -> u32 {
        self.len
    }

    /// Appends to a source's queue.
    pub(super) fn push<E: Copy>(&mut self, queue: usize, slot: SlotIndex, slots: &mut Slots<E>) {
        if self.lens[queue] == 0 {
            self.heads[queue] = slot;
            self.nonempty[queue / WORD_BITS] |= 1 << (queue % WORD_BITS);
        } else {
            slots.link(self.tails[queue], slot);
        }

        self.tails[queue] = slot;
        self.lens[queue] += 1;
        self.len += 1;
    }

    /// Pops the oldest datagram of the next source in round-robin order.
    pub(super) fn pop_next<E: Copy>(&mut self, slots: &mut Slots<E>) -> Option<SlotIndex> {
        let queue = self.next_nonempty()?;
        self.cursor = (queue + 1) % SOURCE_QUEUES;
        Some(self.pop(queue, slots))
    }

    /// Pops the oldest datagram of the longest queue. Its client will be the first to retransmit.
    pub(super) fn pop_from_longest<E: Copy>(&mut self, slots: &mut Slots<E>) -> Option<SlotIndex> {
        let (queue, len) = self.lens.iter().enumerate().max_by_key(|(_, len)| **len)?;
        if *len == 0 {
            None
        } else {
            Some(self.pop(queue, slots))
        }
    }

    fn pop<E: Copy>(&mut self, queue: usize, slots: &mut Slots<E>) -> SlotIndex {
        let slot = self.heads[queue];
        self.heads[queue] = slots.next(slot);
        self.lens[queue] -= 1;
        self.len -= 1;

        if self.lens[queue] == 0 {
            self.nonempty[queue / WORD_BITS] &= !(1 << (queue % WORD_BITS));
        }
        slot
    }

    /// The first non-empty queue at or after `cursor`, wrapping around.
    fn next_nonempty(&self) -> Option<usize> {
        let words = self.nonempty.len();
        let first = self.cursor / WORD_BITS;
        let at_or_after = u64::MAX << (self.cursor % WORD_BITS);

        // The cursor's word is visited twice: first for the bits from the cursor on, and last for
        // those before it.
        for step in 0..=words {
            let word = (first + step) % words;
            let mask = match step {
                0 => at_or_after,
                step if step == words => !at_or_after,
                _ => u64::MAX,
            };
            let found = self.nonempty[word] & mask;
            if found != 0 {
                return Some(word * WORD_BITS + found.trailing_zeros() as usize);
            }
        }
        None
    }
}

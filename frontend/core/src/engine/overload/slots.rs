//! A slab of reusable datagram buffers, linked into queues by index. The caller enforces the capacity limits.
//!
//! A free slot retains at most [`BUFFER_KEPT_LEN`] bytes, so an occasional large datagram does not pin memory. The
//! most recently released datagram stays readable until the next release.

use leasehold_proto::time::LocalTime;

pub(super) type SlotIndex = u32;

pub(super) const NO_SLOT: SlotIndex = SlotIndex::MAX;

/// The capacity that a free slot retains, in bytes. Enough for a typical relayed message.
pub const BUFFER_KEPT_LEN: usize = 512;

#[derive(Debug)]
struct Slot<E> {
    bytes: Vec<u8>,
    envelope: E,
    arrived: LocalTime,
    /// The exchange hash, if the datagram has a client message header.
    exchange: Option<u64>,
    /// The next slot in the same queue or in the free list.
    next: SlotIndex,
}

#[derive(Debug)]
pub(super) struct Slots<E> {
    slots: Vec<Slot<E>>,
    free: SlotIndex,
    /// The most recently released datagram. Each release swaps this buffer with the freed slot's.
    released: Vec<u8>,
    len: u32,
    bytes: usize,
}

impl<E: Copy> Slots<E> {
    pub(super) fn new() -> Self {
        let released = Vec::with_capacity(BUFFER_KEPT_LEN);
        Self {
            slots: Vec::new(),
            free: NO_SLOT,
            released,
            len: 0,
            bytes: 0,
        }
    }

    /// The number of slots in use.
    pub(super) fn len(&self) -> u32 {
        self.len
    }

    /// The total size of the stored datagrams.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Stores a datagram in a free or new slot.
    pub(super) fn insert(
        &mut self,
        bytes: &[u8],
        envelope: E,
        arrived: LocalTime,
        exchange: Option<u64>,
    ) -> SlotIndex {
        // An empty free list is `NO_SLOT`, which is out of range.
        let index = match self.slots.get(self.free as usize) {
            Some(_) => self.free,
            None => {
                let buffer = Vec::with_capacity(BUFFER_KEPT_LEN);
                self.slots.push(Slot {
                    bytes: buffer,
                    envelope,
                    arrived,
                    exchange,
                    next: NO_SLOT,
                });
                u32::try_from(self.slots.len() - 1).unwrap_or(NO_SLOT)
            }
        };

        let slot = &mut self.slots[index as usize];
        if index == self.free {
            self.free = slot.next;
        }

        slot.bytes.extend_from_slice(bytes);
        slot.envelope = envelope;
        slot.arrived = arrived;
        slot.exchange = exchange;
        slot.next = NO_SLOT;

        self.len += 1;
        self.bytes += bytes.len();
        index
    }

    /// Overwrites a slot with a retransmission.
    pub(super) fn replace(
        &mut self,
        index: SlotIndex,
        bytes: &[u8],
        envelope: E,
        arrived: LocalTime,
    ) {
        let slot = &mut self.slots[index as usize];
        self.bytes = self.bytes - slot.bytes.len() + bytes.len();
        slot.bytes.clear();
        slot.bytes.extend_from_slice(bytes);
        slot.envelope = envelope;
        slot.arrived = arrived;
    }

    /// Frees a slot and returns its arrival time.
    pub(super) fn release(&mut self, index: SlotIndex) -> LocalTime {
        let slot = &mut self.slots[index as usize];
        std::mem::swap(&mut self.released, &mut slot.bytes);
        slot.bytes.clear();
        slot.bytes.shrink_to(BUFFER_KEPT_LEN);

        slot.next = self.free;
        self.free = index;
        self.len -= 1;
        self.bytes -= self.released.len();
        slot.arrived
    }

    /// The most recently released datagram. `index` must be the slot that held it.
    pub(super) fn released(&self, index: SlotIndex) -> (&[u8], &E) {
        (&self.released, &self.slots[index as usize].envelope)
    }

    pub(super) fn exchange(&self, index: SlotIndex) -> Option<u64> {
        self.slots[index as usize].exchange
    }

    pub(super) fn next(&self, index: SlotIndex) -> SlotIndex {
        self.slots[index as usize].next
    }

    /// Makes `second` follow `first` in a queue.
    pub(super) fn link(&mut self, first: SlotIndex, second: SlotIndex) {
        self.slots[first as usize].next = second;
    }

    #[cfg(test)]
    pub(super) fn buffer_bytes(&self) -> usize {
        self.slots
            .iter()
            .map(|slot| slot.bytes.capacity())
            .sum::<usize>()
            + self.released.capacity()
    }
}

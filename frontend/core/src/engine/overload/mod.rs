//! The priority queue that orders and sheds datagrams under overload.
//!
//! Renewals come first, then Requests, then everything else ([`Class`]). Within a class, relays are served
//! round-robin, so a flooding relay delays only itself. Only the message type is inspected; the decoder validates the
//! rest later.
//!
//! After an outage, all clients return at once. A lost Renew delays its client by ten seconds and a lost Solicit by
//! one (RFC 9915 §7.6), while a lost Request wastes the work spent on its Solicit.
//!
//! Invariants: the queue never exceeds [`Bounds`] and sheds nothing for lack of space below them. A retransmission
//! replaces its queued original in place. No class starves. Nothing is allocated in steady state.
//!
//! Limitations: while the packet thread gets no CPU time, the kernel drops datagrams regardless of class. If an
//! overload outlasts `takeover_after`, both partners answer retransmissions, which duplicates work.

mod class_queue;
mod peek;
mod slots;

#[cfg(test)]
mod tests;

use std::hash::Hasher;
use std::net::Ipv6Addr;
use std::time::Duration;

use hashbrown::HashTable;
use leasehold_proto::time::LocalTime;
use siphasher::sip::SipHasher13;

use class_queue::{ClassQueue, SOURCE_QUEUES};
use peek::Peeked;
pub(in crate::engine) use peek::peek;
pub use peek::{Class, class_of, type_of};
pub use slots::BUFFER_KEPT_LEN;
use slots::{SlotIndex, Slots};

/// Queue capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Maximum datagrams. Every slot ever used keeps a buffer of [`BUFFER_KEPT_LEN`] bytes.
    pub messages_max: u32,
    /// Maximum total payload size.
    pub bytes_max: usize,
}

impl Default for Bounds {
    /// About two seconds of work for one core, in at most about 45 MB.
    fn default() -> Self {
        Self {
            messages_max: 65_536,
            bytes_max: 32 << 20,
        }
    }
}

/// Every Nth message is taken from a lower class, so that a faulty relay that floods Renews cannot starve new
/// clients. This slows a legitimate burst of Renews by only a sixteenth.
const LOWER_CLASS_PERIOD: u64 = 16;

/// Maximum time in the socket buffer. An older datagram means that the process stalled, and the client has since
/// retransmitted or been answered by the partner. A stale Release could end the client's newer lease.
const AGE_MAX: Duration = Duration::from_secs(2);

/// Whether a datagram spent too long in the socket buffer to be handled.
#[must_use]
pub fn is_too_old(age: Duration) -> bool {
    age > AGE_MAX
}

/// A received datagram.
#[derive(Debug, Clone, Copy)]
pub struct Arrival<'a> {
    /// The UDP payload.
    pub bytes: &'a [u8],
    /// A relay, or a client on the interface's link.
    pub sender: Ipv6Addr,
    /// The interface that received it.
    pub interface_index: u32,
}

/// Cumulative counts of dropped and replaced datagrams.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShedCounts {
    /// The queue was full, so the new datagram or one from a lower class or longer queue was dropped.
    pub full: u64,
    /// Queued for longer than [`Class::wait_max`].
    pub stale: u64,
    /// Replaced by a retransmission.
    pub superseded: u64,
}

/// The overload queue. `E` is caller metadata that is returned with each datagram.
#[derive(Debug)]
pub struct OverloadQueue<E> {
    key: [u8; 16],
    bounds: Bounds,
    slots: Slots<E>,
    classes: [ClassQueue; Class::ALL.len()],
    /// Queued messages by exchange hash, to detect retransmissions.
    exchanges: HashTable<SlotIndex>,
    /// Datagrams taken so far, modulo twice [`LOWER_CLASS_PERIOD`].
    taken: u64,
    shed: ShedCounts,
}

impl<E: Copy> OverloadQueue<E> {
    /// Creates an empty queue. `key` keeps attackers from choosing a hash collision with another relay's queue.
    #[must_use]
    pub fn new(key: [u8; 16], bounds: Bounds) -> Self {
        Self {
            key,
            bounds,
            slots: Slots::new(),
            classes: std::array::from_fn(|_| ClassQueue::new()),
            exchanges: HashTable::new(),
            taken: 0,
            shed: ShedCounts::default(),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.len() == 0
    }

    #[must_use]
    pub fn len(&self) -> u32 {
        self.slots.len()
    }

    /// The total size of the queued datagrams.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.slots.bytes()
    }

    /// The number of queued datagrams in `class`.
    #[must_use]
    pub(crate) fn class_len(&self, class: Class) -> u32 {
        self.classes[class.index()].len()
    }

    #[must_use]
    pub fn shed(&self) -> ShedCounts {
        self.shed
    }

    /// Enqueues a datagram, or replaces its queued original if it is a retransmission. When full, drops the oldest
    /// datagram of the longest queue in the lowest class, or the new one if all others outrank it.
    pub fn offer(&mut self, now: LocalTime, arrival: &Arrival<'_>, envelope: E) {
        let peeked = peek(arrival.bytes);
        let exchange = peeked.message.map(|_| self.exchange_hash(arrival, &peeked));

        if let Some(slot) = exchange.and_then(|hash| self.find(hash)) {
            // The hash covers the length, so the replacement cannot exceed a limit.
            self.slots.replace(slot, arrival.bytes, envelope, now);
            self.shed.superseded += 1;
            return;
        }

        if !self.make_room(peeked.class, arrival.bytes.len()) {
            self.shed.full += 1;
            return;
        }

        let source = self.source_queue(arrival, &peeked);
        let slot = self.slots.insert(arrival.bytes, envelope, now, exchange);
        self.classes[peeked.class.index()].push(source, slot, &mut self.slots);

        if let Some(hash) = exchange {
            let slots = &self.slots;
            self.exchanges
                .insert_unique(hash, slot, |other| slots.exchange(*other).unwrap_or(0));
        }
    }

    /// Dequeues the next datagram, dropping stale ones.
    pub fn take(&mut self, now: LocalTime) -> Option<(&[u8], &E)> {
        // Terminates because each iteration removes a datagram.
        loop {
            let class = self.next_class()?;
            let slot = self.classes[class.index()].pop_next(&mut self.slots)?;
            let arrived = self.free_slot(slot);

            if now.saturating_since(arrived) > class.wait_max() {
                self.shed.stale += 1;
                continue;
            }

            self.taken = (self.taken + 1) % (2 * LOWER_CLASS_PERIOD);
            return Some(self.slots.released(slot));
        }
    }

    /// The class to serve next, or `None` if the queue is empty.
    fn next_class(&self) -> Option<Class> {
        let is_nonempty = |class: &Class| self.class_len(*class) > 0;

        // Once per period, one of the two lower classes has its turn. They alternate.
        let lower = match (self.taken + 1) % (2 * LOWER_CLASS_PERIOD) {
            LOWER_CLASS_PERIOD => Some(Class::Requesting),
            0 => Some(Class::Soliciting),
            _ => None,
        };

        lower
            .filter(is_nonempty)
            .or_else(|| Class::ALL.into_iter().find(is_nonempty))
    }

    /// Drops datagrams of the same or lower priority until `len` bytes fit. Returns whether they do.
    fn make_room(&mut self, class: Class, len: usize) -> bool {
        // Terminates because each iteration drops a datagram.
        while self.slots.len() >= self.bounds.messages_max
            || self.slots.bytes() + len > self.bounds.bytes_max
        {
            let Some(lowest) = Class::ALL
                .into_iter()
                .rev()
                .find(|class| self.class_len(*class) > 0)
            else {
                return false;
            };

            // Classes sort by descending priority, so every queued datagram outranks the new one.
            if lowest < class {
                return false;
            }

            let Some(slot) = self.classes[lowest.index()].pop_from_longest(&mut self.slots) else {
                return false;
            };
            self.free_slot(slot);
            self.shed.full += 1;
        }
        true
    }

    /// Frees a dequeued datagram's slot and returns its arrival time.
    fn free_slot(&mut self, slot: SlotIndex) -> LocalTime {
        if let Some(hash) = self.slots.exchange(slot)
            && let Ok(entry) = self.exchanges.find_entry(hash, |other| *other == slot)
        {
            entry.remove();
        }
        self.slots.release(slot)
    }

    fn find(&self, hash: u64) -> Option<SlotIndex> {
        self.exchanges
            .find(hash, |slot| self.slots.exchange(*slot) == Some(hash))
            .copied()
    }

    /// Selects the source queue: one per relay, barring hash collisions, and one per interface for direct clients.
    fn source_queue(&self, arrival: &Arrival<'_>, peeked: &Peeked<'_>) -> usize {
        let mut hasher = SipHasher13::new_with_key(&self.key);
        if peeked.innermost_relay.is_some() {
            hasher.write(&arrival.sender.octets());
        } else {
            hasher.write(&arrival.interface_index.to_be_bytes());
        }
        usize::try_from(hasher.finish() % SOURCE_QUEUES as u64).unwrap_or(0)
    }

    /// Identifies a message across retransmissions. Covers the sender, the innermost relay header (which has the
    /// client's address), the message type, the transaction ID and the length.
    ///
    /// Clients that share an address, link and transaction ID can collide. Distinguishing them would require parsing
    /// options.
    fn exchange_hash(&self, arrival: &Arrival<'_>, peeked: &Peeked<'_>) -> u64 {
        let mut hasher = SipHasher13::new_with_key(&self.key);
        hasher.write(&arrival.sender.octets());
        hasher.write(&arrival.interface_index.to_be_bytes());
        hasher.write(&(arrival.bytes.len() as u64).to_be_bytes());
        hasher.write(&peeked.message.unwrap_or_default());
        hasher.write(peeked.innermost_relay.unwrap_or_default());
        hasher.finish()
    }
}

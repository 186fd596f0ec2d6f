//! Datagrams that wait to be handled when more come in than can be answered, and who goes first.
//!
//! Owns the order in which waiting datagrams are handled, and the choice of those that are dropped. Messages that
//! extend leases go before Requests, and Requests before everything else ([`Class`]). Within a class relays take turns,
//! so a relay that floods delays only itself. Knows nothing of sockets and clocks. Does not decode datagrams: it only
//! reads the message type, and the decoder checks everything later. In: datagrams with the time of their arrival. Out:
//! the same datagrams in another order; counts of those dropped, by reason.
//!
//! Why this exists: after an outage all clients of a network come back at once. A lost Renew costs its client ten
//! seconds, a lost Solicit one (RFC 9915 §7.6). If a Request gets no answer, the answer to its Solicit was wasted.
//!
//! Invariants: never more than [`Bounds`] waits; below these limits nothing is lost; of one message only the latest
//! copy waits, in the place of the first; no class is locked out for ever; in steady state nothing is allocated.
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

/// Limits on what waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The largest number of datagrams. Each place that was once used keeps a buffer of [`BUFFER_KEPT_LEN`] bytes.
    pub messages_max: u32,
    /// The largest number of bytes in all datagrams together.
    pub bytes_max: usize,
}

impl Default for Bounds {
    /// About two seconds of work for one core, in at most about 45 MB.
    fn default() -> Self {
        Self { messages_max: 65_536, bytes_max: 32 << 20 }
    }
}

/// One message in this many is taken from a lower class although a higher one waits. Why: a faulty relay that repeats
/// Renews without end must not keep new clients out for ever. An honest rush of Renews is delayed by only a sixteenth.
const LOWER_CLASS_EACH: u64 = 16;

/// A datagram that has waited longer in the socket is dropped: this process did not run, and the client has sent again
/// or was answered by the partner. An old Release could end a lease that its client has been given again since.
const AGE_MAX: Duration = Duration::from_secs(2);

/// Whether a datagram has waited too long in the socket to be looked at.
#[must_use]
pub fn is_too_old(age: Duration) -> bool {
    age > AGE_MAX
}

/// A datagram as received.
#[derive(Debug, Clone, Copy)]
pub struct Arrival<'a> {
    /// The UDP payload.
    pub bytes: &'a [u8],
    /// Who sent it: a relay, or a client on the interface's link.
    pub sender: Ipv6Addr,
    /// The interface that received it.
    pub interface_index: u32,
}

/// Datagrams that were dropped or replaced since the start, by reason.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShedCounts {
    /// There was no room. Either the new datagram was dropped, or one of a lower class or a longer queue.
    pub full: u64,
    /// It had waited longer than [`Class::wait_max`].
    pub stale: u64,
    /// A newer copy of the same message took its place.
    pub superseded: u64,
}

/// The waiting datagrams. With each one the caller stores an envelope and gets it back.
#[derive(Debug)]
pub struct Admission<E> {
    key: [u8; 16],
    bounds: Bounds,
    slots: Slots<E>,
    classes: [ClassQueue; Class::ALL.len()],
    /// Waiting messages by the hash of their exchange, so that a repeated message replaces its earlier copy.
    exchanges: HashTable<SlotIndex>,
    /// How many datagrams were taken so far, modulo twice [`LOWER_CLASS_EACH`].
    taken: u64,
    shed: ShedCounts,
}

impl<E: Copy> Admission<E> {
    /// Begins without waiting datagrams. Because of the key, nobody outside can choose to share another relay's queue.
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

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.len() == 0
    }

    /// How many datagrams wait.
    #[must_use]
    pub fn len(&self) -> u32 {
        self.slots.len()
    }

    /// How many bytes wait.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.slots.bytes()
    }

    /// How many datagrams of a class wait.
    #[must_use]
    pub fn waiting(&self, class: Class) -> u32 {
        self.classes[class.index()].len()
    }

    /// What was dropped so far.
    #[must_use]
    pub fn shed(&self) -> ShedCounts {
        self.shed
    }

    /// Adds a datagram. If an earlier copy of the message waits, the new one takes its place. If there is no room, the
    /// oldest datagram of the longest queue in the lowest class is dropped. If all others rank higher, that is the new
    /// one.
    pub fn offer(&mut self, now: LocalTime, arrival: &Arrival<'_>, envelope: E) {
        let peeked = peek(arrival.bytes);
        let exchange = peeked.message.map(|_| self.exchange_hash(arrival, &peeked));
        if let Some(slot) = exchange.and_then(|hash| self.find(hash)) {
            // The length is part of the hash, so the copy is as long as the old one and no limit is exceeded.
            self.slots.replace(slot, arrival.bytes, envelope, now);
            self.shed.superseded += 1;
            return;
        }
        if !self.make_room(peeked.class, arrival.bytes.len()) {
            self.shed.full += 1;
            return;
        }
        let source = self.source_queue(arrival, &peeked);
        let slot = self.slots.fill(arrival.bytes, envelope, now, exchange);
        self.classes[peeked.class.index()].push(source, slot, &mut self.slots);
        if let Some(hash) = exchange {
            let slots = &self.slots;
            self.exchanges.insert_unique(hash, slot, |other| slots.exchange(*other).unwrap_or(0));
        }
    }

    /// Takes the next datagram to handle. Drops those that have waited too long.
    pub fn take(&mut self, now: LocalTime) -> Option<(&[u8], &E)> {
        // The loop ends, since each pass takes one datagram out.
        loop {
            let class = self.next_class()?;
            let slot = self.classes[class.index()].pop_in_turn(&mut self.slots)?;
            let arrived = self.forget(slot);
            if now.saturating_since(arrived) > class.wait_max() {
                self.shed.stale += 1;
                continue;
            }
            self.taken = (self.taken + 1) % (2 * LOWER_CLASS_EACH);
            return Some(self.slots.released(slot));
        }
    }

    /// The class whose turn it is; `None` if nothing waits.
    fn next_class(&self) -> Option<Class> {
        let waits = |class: &Class| self.waiting(*class) > 0;
        let lower = match (self.taken + 1) % (2 * LOWER_CLASS_EACH) {
            LOWER_CLASS_EACH => Some(Class::Requesting),
            0 => Some(Class::Soliciting),
            _ => None,
        };
        lower.filter(waits).or_else(|| Class::ALL.into_iter().find(waits))
    }

    /// Makes room for a datagram by dropping others that do not rank above it. Returns whether there is room.
    fn make_room(&mut self, class: Class, len: usize) -> bool {
        // The loop ends, since each pass drops one datagram.
        while self.slots.len() >= self.bounds.messages_max || self.slots.bytes() + len > self.bounds.bytes_max
        {
            let Some(lowest) = Class::ALL.into_iter().rev().find(|class| self.waiting(*class) > 0) else {
                return false;
            };
            if lowest < class {
                return false;
            }
            let Some(slot) = self.classes[lowest.index()].pop_of_longest(&mut self.slots) else {
                return false;
            };
            self.forget(slot);
            self.shed.full += 1;
        }
        true
    }

    /// Frees the place of a datagram that was taken out of its queue. Returns when the datagram arrived.
    fn forget(&mut self, slot: SlotIndex) -> LocalTime {
        if let Some(hash) = self.slots.exchange(slot)
            && let Ok(entry) = self.exchanges.find_entry(hash, |other| *other == slot)
        {
            entry.remove();
        }
        self.slots.release(slot)
    }

    fn find(&self, hash: u64) -> Option<SlotIndex> {
        self.exchanges.find(hash, |slot| self.slots.exchange(*slot) == Some(hash)).copied()
    }

    /// The queue of a datagram's source. Each relay has its own queue, except where hashes collide. All clients on the
    /// link of one interface share one.
    fn source_queue(&self, arrival: &Arrival<'_>, peeked: &Peeked<'_>) -> usize {
        let mut hasher = SipHasher13::new_with_key(&self.key);
        if peeked.innermost_relay.is_some() {
            hasher.write(&arrival.sender.octets());
        } else {
            hasher.write(&arrival.interface_index.to_be_bytes());
        }
        usize::try_from(hasher.finish() % SOURCE_QUEUES as u64).unwrap_or(0)
    }

    /// A hash that is the same for copies of one message, and different for messages of different clients. It covers
    /// the sender, the innermost relay's header (with the client's address), message type, transaction id and length.
    /// (The client's options would also tell clients apart that share address, link and transaction id. But the
    /// options would have to be walked.)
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

//! A bounded ring of held messages, indexed by message key to detect repeats.
//!
//! A message waits up to two seconds for the partner, a lookup or a claim, and more briefly for a binding update or a
//! range. A full ring evicts its oldest message. Messages are limited to [`MESSAGE_LEN_MAX`] bytes, and slots keep
//! their buffers, so nothing is allocated in steady state.

use super::rule::{Deferral, HoldReason};
use crate::engine::packet::Packet;
use hashbrown::HashMap;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, LinkId, PoolId};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::time::Duration;

/// The longest timeout of any message.
pub(super) const HOLD_TIMEOUT: Duration = HoldReason::Standby.duration();
/// How late the end of a standby's hold may be noticed. Nearly all such messages are then dropped, which is not worth
/// a wake-up for each.
const STANDBY_SLACK: Duration = Duration::from_millis(100);
/// How long a message waits for a range. The store may first have to reclaim it from the partner, and the client
/// retransmits after 0.9 s at the earliest.
const RANGE_TIMEOUT: Duration = Duration::from_millis(300);
/// In bytes. Legitimate messages are far shorter, and this keeps the ring within megabytes.
pub(super) const MESSAGE_LEN_MAX: usize = 2048;

/// Why a message is held.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WaitReason {
    /// Held by the responder rule.
    Partner(Deferral),
    /// Waiting for a range of one of these pools.
    Range {
        /// An address pool and a prefix pool.
        pools: [Option<PoolId>; 2],
        /// The message's claims to unrecorded leases (R7) are finished.
        is_decided: bool,
    },
    /// Waiting for the leases of the client with this hash, during a load.
    Fetch(u64),
    /// Waiting for the answer of an outside system.
    Answer,
    /// Waiting for the client's host during a load, or for its leases during a handover.
    Store,
    /// Waiting for a decision on the claims (R7) of the client with this hash.
    Decision(u64),
}

impl WaitReason {
    /// The hash of the client whose result is awaited.
    const fn client(&self) -> Option<u64> {
        match self {
            Self::Fetch(client) | Self::Decision(client) => Some(*client),
            _ => None,
        }
    }

    const fn timeout(&self) -> Duration {
        match self {
            Self::Partner(deferral) => deferral.hold.duration(),
            Self::Range { .. } => RANGE_TIMEOUT,
            Self::Fetch(_) | Self::Answer | Self::Store | Self::Decision(_) => HOLD_TIMEOUT,
        }
    }
}

/// Maximum messages resumed per tick. A batch of replies has room for a thousand.
pub(crate) const WAKEUPS_PER_TICK: usize = 256;

/// Selects the held messages to resume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Wakeup {
    /// Deferred messages, after the status of the partner or this frontend has changed.
    Deferred {
        /// If set, only messages deferred to this partner.
        partner: Option<FrontendId>,
        /// If set, only messages from this link.
        link: Option<LinkId>,
    },
    /// Messages waiting for a fetch, after the load has completed.
    Fetches,
    /// Messages waiting for a range of this pool, after a grant or an exhaustion report.
    Ranges(PoolId),
    /// Messages waiting for a claim, after the store has become reachable again.
    Decisions,
    /// Messages waiting for an outside system.
    Answers,
    /// Messages waiting for a catch-up.
    CaughtUp,
}

impl Wakeup {
    /// Whether this wakeup applies to a message held for the given reason.
    pub(crate) fn matches(&self, waiting: &WaitReason) -> bool {
        match (self, waiting) {
            (Self::Deferred { partner, link }, WaitReason::Partner(deferral)) => {
                (partner.is_none() || *partner == deferral.partner)
                    && link.is_none_or(|link| link == deferral.link)
            }
            (Self::CaughtUp, WaitReason::Partner(deferral)) => deferral.hold == HoldReason::CatchUp,
            // The partner that received the inquiry may be down, in which case an adoption is requested instead.
            (Self::Deferred { .. } | Self::Decisions, WaitReason::Decision(_))
            | (Self::Answers, WaitReason::Answer | WaitReason::Store)
            | (Self::Fetches, WaitReason::Fetch(_) | WaitReason::Range { .. }) => true,
            (Self::Ranges(pool), WaitReason::Range { pools, .. }) => pools.contains(&Some(*pool)),
            _ => false,
        }
    }
}

/// A message removed from the ring for processing.
#[derive(Debug)]
pub(crate) struct HeldMessage {
    serial: u64,
    key: u64,
    since: LocalTime,
    bytes: Vec<u8>,
    origin: Origin,
    pub(crate) waiting: WaitReason,
}

impl HeldMessage {
    /// The message as it arrived.
    pub(crate) fn packet(&self) -> Packet<'_> {
        Packet {
            bytes: &self.bytes,
            source: self.origin.source,
            source_port: self.origin.source_port,
            destination: self.origin.destination,
            interface_index: self.origin.interface_index,
            link_layer: self.origin.link_layer,
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct Origin {
    source: Ipv6Addr,
    source_port: u16,
    destination: Ipv6Addr,
    interface_index: u32,
    link_layer: Option<[u8; 6]>,
}

#[derive(Debug)]
struct Slot {
    /// `None`: the message was answered, or need not be answered.
    waiting: Option<WaitReason>,
    key: u64,
    since: LocalTime,
    bytes: Vec<u8>,
    origin: Origin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldOutcome {
    Stored,
    /// Stored by evicting the oldest message.
    EvictedOldest,
    /// The message is too long, or the capacity is zero.
    Refused,
}

/// Holds serial numbers `head..tail`, each at index `serial % capacity`.
#[derive(Debug)]
pub(crate) struct HoldQueue {
    slots: Vec<Slot>,
    capacity: usize,
    head: u64,
    tail: u64,
    waiting_count: usize,
    /// How many of the waiting messages need a range.
    awaiting_range: usize,
    /// The serial number of each waiting message, by its key.
    by_key: HashMap<u64, u64>,
    /// Deadlines and serial numbers of messages with a timeout below [`HOLD_TIMEOUT`].
    due_early: BTreeSet<(LocalTime, u64)>,
    /// Client hashes and serial numbers of messages that await a result for their client.
    by_client: BTreeSet<(u64, u64)>,
}

impl HoldQueue {
    /// An empty ring for at most `capacity` messages.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            slots: Vec::new(),
            capacity,
            head: 0,
            tail: 0,
            waiting_count: 0,
            awaiting_range: 0,
            by_key: HashMap::new(),
            due_early: BTreeSet::new(),
            by_client: BTreeSet::new(),
        }
    }

    /// Number of held messages.
    pub(crate) fn len(&self) -> usize {
        self.waiting_count
    }

    /// Whether any message is held until a range is granted.
    pub(crate) fn awaits_range(&self) -> bool {
        self.awaiting_range > 0
    }

    /// Since when and why the message with this key is held.
    pub(crate) fn find(&self, key: u64) -> Option<(LocalTime, &WaitReason)> {
        let slot = &self.slots[self.index(*self.by_key.get(&key)?)];
        slot.waiting.as_ref().map(|waiting| (slot.since, waiting))
    }

    /// The serial number of the message with this key, if it is held.
    pub(crate) fn serial_of(&self, key: u64) -> Option<u64> {
        self.by_key.get(&key).copied()
    }

    /// Stores a copy of a packet, replacing any with the same key.
    pub(crate) fn hold(
        &mut self,
        now: LocalTime,
        key: u64,
        waiting: WaitReason,
        packet: &Packet<'_>,
    ) -> HoldOutcome {
        if self.capacity == 0 || packet.bytes.len() > MESSAGE_LEN_MAX {
            return HoldOutcome::Refused;
        }

        self.remove(key);
        let mut outcome = HoldOutcome::Stored;
        if self.tail - self.head == self.capacity as u64 {
            let oldest = self.index(self.head);
            if self.clear(oldest).is_some() {
                outcome = HoldOutcome::EvictedOldest;
            }
            self.head += 1;
        }

        let origin = Origin {
            source: packet.source,
            source_port: packet.source_port,
            destination: packet.destination,
            interface_index: packet.interface_index,
            link_layer: packet.link_layer,
        };
        let index = self.index(self.tail);
        if index == self.slots.len() {
            self.slots.push(Slot {
                waiting: None,
                key,
                since: now,
                bytes: Vec::new(),
                origin,
            });
        }

        self.track(now, &waiting, self.tail);
        let slot = &mut self.slots[index];
        slot.bytes.clear();
        slot.bytes.extend_from_slice(packet.bytes);
        slot.waiting = Some(waiting);
        slot.key = key;
        slot.since = now;
        slot.origin = origin;

        self.by_key.insert(key, self.tail);
        self.tail += 1;
        self.waiting_count += 1;
        outcome
    }

    /// Drops the message with this key, if it is held.
    pub(crate) fn remove(&mut self, key: u64) {
        if let Some(serial) = self.by_key.get(&key) {
            let index = self.index(*serial);
            self.clear(index);
        }
    }

    /// Adds a held message to the indexes that apply to its reason.
    fn track(&mut self, since: LocalTime, waiting: &WaitReason, serial: u64) {
        if waiting.timeout() < HOLD_TIMEOUT {
            self.due_early.insert((since + waiting.timeout(), serial));
        }
        if let Some(client) = waiting.client() {
            self.by_client.insert((client, serial));
        }
        if matches!(waiting, WaitReason::Range { .. }) {
            self.awaiting_range += 1;
        }
    }

    fn untrack(&mut self, since: LocalTime, waiting: &WaitReason, serial: u64) {
        if waiting.timeout() < HOLD_TIMEOUT {
            self.due_early.remove(&(since + waiting.timeout(), serial));
        }
        if let Some(client) = waiting.client() {
            self.by_client.remove(&(client, serial));
        }
        if matches!(waiting, WaitReason::Range { .. }) {
            self.awaiting_range -= 1;
        }
    }

    /// The serial numbers of the messages that await a result for this client, oldest first.
    pub(crate) fn serials_of_client(&self, client: u64) -> SmallVec<u64, 2> {
        let entries = self.by_client.range((client, 0)..=(client, u64::MAX));
        entries.map(|(_, serial)| *serial).collect()
    }

    /// Takes a message whose wait has timed out.
    pub(crate) fn take_due(&mut self, now: LocalTime) -> Option<HeldMessage> {
        if let Some((_, serial)) = self
            .due_early
            .first()
            .copied()
            .filter(|(due, _)| *due <= now)
        {
            return self.take(serial);
        }

        // All other messages have the same timeout, so they fall due in the order of the ring.
        while self.head < self.tail {
            let index = self.index(self.head);
            let slot = &self.slots[index];
            if slot.waiting.is_some() && slot.since + HOLD_TIMEOUT > now {
                return None;
            }
            let serial = self.head;
            self.head += 1;
            if let Some(message) = self.take(serial) {
                return Some(message);
            }
        }
        None
    }

    /// When to call [`HoldQueue::take_due`], at most [`STANDBY_SLACK`] after the next timeout. May be early, because
    /// the front slots may already have been answered.
    pub(crate) fn next_due(&self) -> Option<LocalTime> {
        if self.waiting_count == 0 {
            return None;
        }

        let Slot { since, waiting, .. } = &self.slots[self.index(self.head)];
        let slack = if matches!(waiting, Some(WaitReason::Partner(_))) {
            STANDBY_SLACK
        } else {
            Duration::ZERO
        };
        let oldest = *since + HOLD_TIMEOUT + slack;
        Some(
            self.due_early
                .first()
                .map_or(oldest, |(due, _)| oldest.min(*due)),
        )
    }

    /// The serial numbers in the ring, oldest first, for [`HoldQueue::take_if`].
    pub(crate) fn serials(&self) -> std::ops::Range<u64> {
        self.head..self.tail
    }

    /// Takes the message with this serial number if it is still held and its reason satisfies `predicate`.
    pub(crate) fn take_if(
        &mut self,
        serial: u64,
        predicate: impl FnOnce(&WaitReason) -> bool,
    ) -> Option<HeldMessage> {
        if !self.serials().contains(&serial) {
            return None;
        }

        let index = self.index(serial);
        if self.slots[index].waiting.as_ref().is_some_and(predicate) {
            self.take(serial)
        } else {
            None
        }
    }

    /// Returns a message's buffer to its slot for reuse.
    pub(crate) fn recycle(&mut self, message: HeldMessage) {
        let index = self.index(message.serial);
        if let Some(slot) = self.slots.get_mut(index)
            && slot.bytes.capacity() == 0
        {
            slot.bytes = message.bytes;
        }
    }

    /// Returns a message to its slot. Drops it if the slot has been reused or a newer copy is held.
    pub(crate) fn put_back(&mut self, message: HeldMessage) {
        let index = self.index(message.serial);
        let is_free = self
            .slots
            .get(index)
            .is_some_and(|slot| slot.waiting.is_none());

        if !is_free
            || !self.serials().contains(&message.serial)
            || self.by_key.contains_key(&message.key)
        {
            self.recycle(message);
            return;
        }

        self.track(message.since, &message.waiting, message.serial);
        let slot = &mut self.slots[index];
        slot.waiting = Some(message.waiting);
        slot.key = message.key;
        slot.since = message.since;
        slot.bytes = message.bytes;
        slot.origin = message.origin;

        self.by_key.insert(message.key, message.serial);
        self.waiting_count += 1;
    }

    fn take(&mut self, serial: u64) -> Option<HeldMessage> {
        let index = self.index(serial);
        let waiting = self.clear(index)?;
        let slot = &mut self.slots[index];
        let bytes = std::mem::take(&mut slot.bytes);
        Some(HeldMessage {
            serial,
            key: slot.key,
            since: slot.since,
            bytes,
            origin: slot.origin,
            waiting,
        })
    }

    fn clear(&mut self, index: usize) -> Option<WaitReason> {
        let slot = &mut self.slots[index];
        let waiting = slot.waiting.take()?;
        if let Some(serial) = self.by_key.remove(&slot.key) {
            let since = slot.since;
            self.untrack(since, &waiting, serial);
        }
        self.waiting_count -= 1;
        Some(waiting)
    }

    fn index(&self, serial: u64) -> usize {
        usize::try_from(serial % self.capacity as u64).expect("a remainder of a usize is a usize")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::types::LogIndex;

    fn packet(bytes: &[u8]) -> Packet<'_> {
        Packet {
            bytes,
            source: Ipv6Addr::LOCALHOST,
            source_port: 546,
            destination: Ipv6Addr::UNSPECIFIED,
            interface_index: 1,
            link_layer: None,
        }
    }

    fn at(ms: u64) -> LocalTime {
        LocalTime::from_millis(ms)
    }

    #[test]
    fn full_queue_evicts_oldest() {
        let mut queue = HoldQueue::new(2);
        assert_eq!(
            queue.hold(at(0), 1, WaitReason::Fetch(1), &packet(b"a")),
            HoldOutcome::Stored
        );
        assert_eq!(
            queue.hold(at(1), 2, WaitReason::Fetch(2), &packet(b"b")),
            HoldOutcome::Stored
        );
        assert_eq!(
            queue.hold(at(2), 3, WaitReason::Fetch(3), &packet(b"c")),
            HoldOutcome::EvictedOldest
        );
        assert!(queue.find(1).is_none());
        assert_eq!(queue.len(), 2);
        assert_eq!(
            queue
                .take_due(at(2001))
                .expect("kept for two seconds")
                .packet()
                .bytes,
            b"b"
        );
        assert!(queue.take_due(at(2001)).is_none());
        assert_eq!(queue.next_due(), Some(at(2002)));
    }

    #[test]
    fn standby_holds_share_a_wake_up_and_shorter_holds_end_on_time() {
        let mut queue = HoldQueue::new(64);
        let deferred = |hold| {
            WaitReason::Partner(Deferral {
                hold,
                partner: None,
                link: LinkId(1),
                read: LogIndex(0),
            })
        };
        for n in 0..22 {
            queue.hold(at(10 * n), n, deferred(HoldReason::Standby), &packet(b"a"));
        }
        queue.hold(at(300), 99, deferred(HoldReason::Contested), &packet(b"b"));
        for (due, count) in [(500, 1), (2100, 11), (2210, 11)] {
            assert_eq!(queue.next_due(), Some(at(due)));
            assert_eq!(
                std::iter::from_fn(|| queue.take_due(at(due))).count(),
                count
            );
        }
    }

    #[test]
    fn removed_message_never_becomes_due() {
        let mut queue = HoldQueue::new(4);
        queue.hold(at(0), 1, WaitReason::Fetch(1), &packet(b"a"));
        queue.hold(at(0), 2, WaitReason::Fetch(2), &packet(b"b"));
        queue.remove(1);
        assert_eq!(
            queue
                .take_due(at(5000))
                .expect("one is left")
                .packet()
                .bytes,
            b"b"
        );
        assert!(queue.take_due(at(5000)).is_none());
        assert_eq!(queue.next_due(), None);
    }

    #[test]
    fn a_slot_keeps_its_buffer() {
        let mut queue = HoldQueue::new(1);
        queue.hold(at(0), 1, WaitReason::Fetch(1), &packet(&[7; 100]));
        let message = queue.take_if(0, |_| true).expect("held");
        queue.recycle(message);
        assert!(queue.slots[0].bytes.capacity() >= 100);
        assert_eq!(
            queue.hold(at(0), 2, WaitReason::Fetch(2), &packet(&[0; 4000])),
            HoldOutcome::Refused
        );
        assert_eq!(
            HoldQueue::new(0).hold(at(0), 1, WaitReason::Fetch(1), &packet(b"a")),
            HoldOutcome::Refused
        );
    }

    #[test]
    fn put_back_keeps_age_and_never_displaces_newer_messages() {
        let mut queue = HoldQueue::new(2);
        queue.hold(at(0), 1, WaitReason::Fetch(1), &packet(b"a"));
        queue.hold(at(5), 2, WaitReason::Fetch(2), &packet(b"b"));
        let first = queue.take_if(0, |_| true).expect("held");
        queue.put_back(first);
        assert_eq!(
            (queue.len(), queue.find(1).map(|(since, _)| since)),
            (2, Some(at(0)))
        );
        let first = queue.take_if(0, |_| true).expect("held again");
        queue.hold(at(9), 3, WaitReason::Fetch(3), &packet(b"c"));
        queue.put_back(first);
        assert!(
            queue.find(1).is_none() && queue.find(3).is_some(),
            "its slot was reused"
        );
        let second = queue.take_if(1, |_| true).expect("held");
        queue.hold(at(10), 2, WaitReason::Fetch(7), &packet(b"b"));
        queue.put_back(second);
        assert_eq!(
            queue.find(2),
            Some((at(10), &WaitReason::Fetch(7))),
            "the newer copy wins"
        );
        assert_eq!(queue.len(), queue.by_key.len());
    }

    proptest::proptest! {
        #[test]
        fn the_ring_never_holds_more_than_its_bound(steps in proptest::collection::vec((0u64..8, 0u8..4), 0..200)) {
            let mut queue = HoldQueue::new(3);
            for (step, (key, action)) in steps.iter().enumerate() {
                let now = at(step as u64 * 100);
                match action {
                    0 | 1 => { queue.hold(now, *key, WaitReason::Fetch(*key), &packet(&[1])); }
                    2 => queue.remove(*key),
                    _ => while let Some(message) = queue.take_due(now) { queue.recycle(message); },
                }
                let waiting = queue.slots.iter().filter(|slot| slot.waiting.is_some()).count();
                proptest::prop_assert!(waiting <= 3);
                proptest::prop_assert_eq!(waiting, queue.len());
                proptest::prop_assert_eq!(waiting, queue.by_key.len());
            }
        }
    }
}

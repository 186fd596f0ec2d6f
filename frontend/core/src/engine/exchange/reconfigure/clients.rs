//! The clients that have yet to respond to a Reconfigure, and their retransmission timers.

use leasehold_proto::reconfigure::ReconfigureMessage;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{Duid, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum outstanding clients. They take about 3 MB, and an unresponsive client occupies its entry for 8.5 minutes.
const CLIENTS_MAX: usize = 16_384;

/// Initial retransmission timeout, which doubles with each attempt.
const REC_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of transmissions.
const REC_MAX_RC: u32 = 8;

/// The recipient of a Reconfigure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) duid: Duid,
    /// The lease whose record has the client's relay path.
    pub(crate) prefix: Prefix,
    pub(crate) message: ReconfigureMessage,
    pub(crate) replay: u64,
    /// That record's last contact time before the Reconfigure was sent.
    pub(crate) contact: ClusterTime,
    /// Number of transmissions so far.
    pub(crate) sent: u32,
}

impl Target {
    /// Whether no Reconfigure was sent yet.
    pub(crate) fn is_new(&self) -> bool {
        self.sent == 0
    }

    /// Whether the Reconfigure was sent [`REC_MAX_RC`] times.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.sent >= REC_MAX_RC
    }
}

/// A bounded set of clients that have yet to respond, with retransmission deadlines (SV-407; RFC 9915 §7.6). A key
/// identifies one client of one logical server on one link.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    by_key: BTreeMap<u64, (LocalTime, Target)>,
    due: BTreeSet<(LocalTime, u64)>,
}

impl Clients {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.by_key.len() < CLIENTS_MAX
    }

    /// Whether the client is outstanding for this request or a later one.
    pub(crate) fn is_outstanding_since(&self, key: u64, replay: u64) -> bool {
        self.by_key
            .get(&key)
            .is_some_and(|(_, target)| target.replay >= replay)
    }

    /// Adds a client, replacing any outstanding Reconfigure for it.
    pub(crate) fn insert(&mut self, now: LocalTime, key: u64, target: Target) {
        self.remove(key);
        self.put(now, key, target);
    }

    /// Removes the client and returns true if `msg_type` is what its Reconfigure asked for.
    pub(crate) fn on_message(&mut self, key: u64, msg_type: u8) -> bool {
        let answers = self
            .by_key
            .get(&key)
            .is_some_and(|(_, target)| target.message.msg_type() == msg_type);
        if answers {
            self.remove(key);
        }
        answers
    }

    /// Takes the earliest client that is due.
    pub(crate) fn take_due(&mut self, now: LocalTime) -> Option<(u64, Target)> {
        let (due, key) = self.due.first().copied().filter(|(due, _)| *due <= now)?;
        self.due.remove(&(due, key));
        self.by_key.remove(&key).map(|(_, target)| (key, target))
    }

    /// Schedules the next transmission after 2 s, then 4, 8 and so on.
    pub(crate) fn schedule_retry(&mut self, now: LocalTime, key: u64, mut target: Target) {
        let wait = REC_TIMEOUT.saturating_mul(1 << target.sent.min(REC_MAX_RC));
        target.sent += 1;
        self.put(now + wait, key, target);
    }

    pub(crate) fn next_due(&self) -> Option<LocalTime> {
        self.due.first().map(|(due, _)| *due)
    }

    fn put(&mut self, due: LocalTime, key: u64, target: Target) {
        self.by_key.insert(key, (due, target));
        self.due.insert((due, key));
    }

    fn remove(&mut self, key: u64) {
        if let Some((due, _)) = self.by_key.remove(&key) {
            self.due.remove(&(due, key));
        }
    }
}

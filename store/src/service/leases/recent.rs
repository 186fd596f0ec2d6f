//! An in-memory buffer of recent lease changes, from which watches resume. It is the same on every node.

use leasehold_proto::time::ClusterTime;
use leasehold_store_core::machine::HeldChange;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::watch;

/// Buffer capacity. At 500 changes a second, a watch can be disconnected for four minutes.
const CHANGES_MAX: usize = 1 << 17;

/// The position and timestamps of a log entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::service) struct EntryStamp {
    pub(in crate::service) incarnation: u32,
    pub(in crate::service) index: u64,
    pub(in crate::service) time: ClusterTime,
    /// 0 if unknown.
    pub(in crate::service) unix_ms: u64,
}

/// The changes of one entry.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) at: EntryStamp,
    pub(super) changes: Vec<HeldChange>,
}

#[derive(Debug, Default)]
pub(in crate::service) struct RecentChanges {
    /// Only entries that changed leases.
    entries: VecDeque<Arc<Entry>>,
    changes_len: usize,
    /// All changes after this entry are retained.
    horizon: EntryStamp,
    latest: EntryStamp,
    /// Notified for each applied entry.
    updates: watch::Sender<()>,
}

impl RecentChanges {
    /// Clears the buffer after the state was loaded or bootstrapped.
    pub(in crate::service) fn reset(&mut self, at: EntryStamp) {
        self.entries.clear();
        (self.changes_len, self.horizon, self.latest) = (0, at, at);
    }

    pub(in crate::service) fn applied(&mut self, at: EntryStamp, changes: Vec<HeldChange>) {
        if at.incarnation != self.latest.incarnation {
            return self.reset(at);
        }
        if self.horizon.unix_ms == 0 {
            self.horizon.unix_ms = at.unix_ms;
        }
        self.latest = at;
        if !changes.is_empty() {
            self.changes_len += changes.len();
            self.entries.push_back(Arc::new(Entry { at, changes }));
        }
        while self.changes_len > CHANGES_MAX
            && let Some(oldest) = self.entries.pop_front()
        {
            self.changes_len -= oldest.changes.len();
            self.horizon = oldest.at;
        }
        self.updates.send_replace(());
    }

    pub(super) fn latest(&self) -> EntryStamp {
        self.latest
    }

    pub(in crate::service) fn updates(&self) -> watch::Receiver<()> {
        self.updates.subscribe()
    }

    /// The entries after a revision, or `None` if some have been discarded.
    pub(super) fn after(&self, incarnation: u32, index: u64) -> Option<impl Iterator<Item = &Arc<Entry>>> {
        let is_retained = incarnation == self.latest.incarnation && index >= self.horizon.index;
        is_retained
            .then(|| self.entries.range(self.entries.partition_point(|entry| entry.at.index <= index)..))
    }

    /// The index just before the first change at or after `unix_ms`, or `None` if some have been discarded.
    pub(super) fn index_before(&self, unix_ms: u64) -> Option<u64> {
        let first = self.entries.iter().find(|entry| entry.at.unix_ms >= unix_ms);
        (1..unix_ms)
            .contains(&self.horizon.unix_ms)
            .then(|| first.map_or(self.latest.index, |entry| entry.at.index - 1))
    }

    /// The end of the second in which the last change happened, unless an entry has passed it already. Active
    /// Leasequery sends whole seconds, so the leader writes an entry at that time.
    pub(in crate::service) fn open_second_ends_ms(&self) -> Option<u64> {
        let ends = (self.entries.back()?.at.unix_ms / 1000 + 1) * 1000;
        (ends - 1000..ends).contains(&self.latest.unix_ms).then_some(ends).filter(|ends| *ends > 1000)
    }
}

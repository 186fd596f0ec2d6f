//! The latest changes of held leases, from which watches go on. Every node keeps the same, in memory.

use leasehold_proto::time::ClusterTime;
use leasehold_store_core::machine::HeldChange;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::watch;

/// How many changes are kept. At 500 a second, a watch may be away for four minutes.
const CHANGES_MAX: usize = 1 << 17;

/// An entry of the log, and when it was written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::service) struct Moment {
    pub(in crate::service) incarnation: u32,
    pub(in crate::service) index: u64,
    pub(in crate::service) time: ClusterTime,
    /// 0 if it is not known.
    pub(in crate::service) unix_ms: u64,
}

/// The changes of one entry.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) at: Moment,
    pub(super) changes: Vec<HeldChange>,
}

#[derive(Debug, Default)]
pub(in crate::service) struct Recent {
    /// Only those that have changes.
    entries: VecDeque<Arc<Entry>>,
    changes_len: usize,
    /// All changes after this one are kept.
    forgotten: Moment,
    latest: Moment,
    /// Is told of each entry.
    news: watch::Sender<()>,
}

impl Recent {
    /// Begins anew, since the state was loaded or founded.
    pub(in crate::service) fn begin_at(&mut self, at: Moment) {
        self.entries.clear();
        (self.changes_len, self.forgotten, self.latest) = (0, at, at);
    }

    pub(in crate::service) fn applied(&mut self, at: Moment, changes: Vec<HeldChange>) {
        if at.incarnation != self.latest.incarnation {
            return self.begin_at(at);
        }
        if self.forgotten.unix_ms == 0 {
            self.forgotten.unix_ms = at.unix_ms;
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
            self.forgotten = oldest.at;
        }
        self.news.send_replace(());
    }

    pub(super) fn latest(&self) -> Moment {
        self.latest
    }

    pub(in crate::service) fn news(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    /// The entries after a revision. `None` if some are forgotten.
    pub(super) fn after(&self, incarnation: u32, index: u64) -> Option<impl Iterator<Item = &Arc<Entry>>> {
        let is_kept = incarnation == self.latest.incarnation && index >= self.forgotten.index;
        is_kept.then(|| self.entries.range(self.entries.partition_point(|entry| entry.at.index <= index)..))
    }

    /// The index after which the changes from a time of day on stand. `None` if some are forgotten.
    pub(super) fn index_before(&self, unix_ms: u64) -> Option<u64> {
        let first = self.entries.iter().find(|entry| entry.at.unix_ms >= unix_ms);
        (1..unix_ms)
            .contains(&self.forgotten.unix_ms)
            .then(|| first.map_or(self.latest.index, |entry| entry.at.index - 1))
    }

    /// When the second of the last change is over, unless a later entry shows that already. An active leasequery
    /// sends whole seconds, so the leader writes such an entry.
    pub(in crate::service) fn open_second_ends_ms(&self) -> Option<u64> {
        let ends = (self.entries.back()?.at.unix_ms / 1000 + 1) * 1000;
        (ends - 1000..ends).contains(&self.latest.unix_ms).then_some(ends).filter(|ends| *ends > 1000)
    }
}

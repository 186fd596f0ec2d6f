//! An in-memory buffer of recent lease changes, from which watches resume. It is the same on every node.

mod packed;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_store_core::machine::HeldChange;
use leasehold_store_formats::wall_clock::WallClock;
use tokio::sync::watch;

use packed::PackedChanges;

/// Buffer capacity. At 500 changes a second, a watch can be disconnected for four minutes.
const CHANGES_MAX: usize = 1 << 17;

/// The position and timestamps of a log entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct EntryStamp {
    pub(crate) incarnation: u32,
    /// Identifies the cluster to callers.
    pub(crate) label: u32,
    pub(crate) index: u64,
    pub(crate) time: ClusterTime,
    /// 0 if unknown.
    pub(crate) unix_ms: u64,
}

impl EntryStamp {
    pub(crate) fn revision(self) -> v1::Revision {
        v1::Revision {
            incarnation: self.label,
            index: self.index,
        }
    }

    /// When the entry was written. A node that has just loaded its state knows that only from the clock readings.
    pub(crate) fn written_unix_ms(self, wall_clock: &WallClock) -> Option<u64> {
        match self.unix_ms {
            0 => wall_clock.unix_ms(self.time.as_millis()),
            recorded => Some(recorded),
        }
    }
}

/// The changes of one entry.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) at: EntryStamp,
    len: usize,
    changes: PackedChanges,
}

impl Entry {
    /// If a lease kept its binding and optional fields, `old` is the new lease too: they have the same query keys.
    pub(crate) fn changes(&self) -> impl Iterator<Item = HeldChange> {
        self.changes.unpack()
    }
}

#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    /// Only entries that changed leases.
    entries: VecDeque<Arc<Entry>>,
    changes_len: usize,
    /// All changes after this entry are retained.
    horizon: EntryStamp,
    latest: EntryStamp,
    latest_applied_at: Option<Instant>,
    /// Notified for each applied entry.
    updates: watch::Sender<()>,
}

impl RecentChanges {
    /// Clears the buffer after the state was loaded or bootstrapped.
    pub(crate) fn reset(&mut self, at: EntryStamp) {
        self.entries.clear();
        self.changes_len = 0;
        self.horizon = at;
        self.latest = at;
        self.latest_applied_at = Some(Instant::now());
    }

    pub(crate) fn applied(&mut self, at: EntryStamp, changes: Vec<HeldChange>) {
        if at.incarnation != self.latest.incarnation {
            return self.reset(at);
        }

        if self.horizon.unix_ms == 0 {
            self.horizon.unix_ms = at.unix_ms;
        }
        self.latest = at;
        self.latest_applied_at = Some(Instant::now());

        if !changes.is_empty() {
            self.changes_len += changes.len();
            self.entries.push_back(Arc::new(Entry {
                at,
                len: changes.len(),
                changes: PackedChanges::new(&changes),
            }));
        }

        while self.changes_len > CHANGES_MAX
            && let Some(oldest) = self.entries.pop_front()
        {
            self.changes_len -= oldest.len;
            self.horizon = oldest.at;
        }

        self.updates.send_replace(());
    }

    pub(crate) fn latest(&self) -> EntryStamp {
        self.latest
    }

    /// The time since an applied entry was written. Only the wall clock shows how long this node was down, but setting it
    /// back does not shorten the result.
    pub(crate) fn age_of(&self, at: EntryStamp, wall_clock: &WallClock, unix_ms: u64) -> Duration {
        let idle = self.latest_applied_at.map(|applied| applied.elapsed());
        let observed = self.latest.time.saturating_since(at.time) + idle.unwrap_or_default();

        let written_ms = at.written_unix_ms(wall_clock).unwrap_or(unix_ms);
        observed.max(Duration::from_millis(unix_ms.saturating_sub(written_ms)))
    }

    pub(crate) fn updates(&self) -> watch::Receiver<()> {
        self.updates.subscribe()
    }

    /// The entries after a revision, or `None` if some have been discarded.
    pub(crate) fn after(
        &self,
        incarnation: u32,
        index: u64,
    ) -> Option<impl Iterator<Item = &Arc<Entry>>> {
        let is_retained = incarnation == self.latest.incarnation && index >= self.horizon.index;
        if !is_retained {
            return None;
        }

        let first = self
            .entries
            .partition_point(|entry| entry.at.index <= index);
        Some(self.entries.range(first..))
    }

    /// The index just before the first change at or after `unix_ms`, or `None` if some have been discarded.
    pub(crate) fn index_before(&self, unix_ms: u64) -> Option<u64> {
        let is_retained = self.horizon.unix_ms > 0 && self.horizon.unix_ms < unix_ms;
        if !is_retained {
            return None;
        }

        let first = self
            .entries
            .iter()
            .find(|entry| entry.at.unix_ms >= unix_ms);
        Some(first.map_or(self.latest.index, |entry| entry.at.index - 1))
    }

    /// The end of the second in which the last change happened, unless an entry has passed it already. Active
    /// Leasequery sends whole seconds, so the leader writes an entry at that time.
    pub(crate) fn open_second_ends_ms(&self) -> Option<u64> {
        let starts = self.entries.back()?.at.unix_ms / 1000 * 1000;
        let ends = starts + 1000;
        // A time of 0 is unknown.
        let is_open = starts > 0 && (starts..ends).contains(&self.latest.unix_ms);
        is_open.then_some(ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_does_not_become_younger_when_the_node_restarts() {
        let written_ms = 1_800_000_000_000;
        let wall_clock = WallClock::from_iter([v1::ClockReading {
            cluster_time_ms: 0,
            unix_ms: written_ms,
        }]);
        let outage = Duration::from_secs(3600);

        // A replayed entry has its time, but a loaded state does not.
        for unix_ms in [written_ms, 0] {
            let at = EntryStamp {
                unix_ms,
                ..EntryStamp::default()
            };
            let mut recent = RecentChanges::default();
            recent.reset(at);

            let age = recent.age_of(at, &wall_clock, written_ms + 3_600_000);
            assert_eq!(age, outage);
        }
    }
}

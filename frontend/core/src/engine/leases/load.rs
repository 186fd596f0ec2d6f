//! Loads all leases of this frontend's relationships when the event stream cannot be resumed.
//!
//! Load chunks are interleaved with stream entries, and the higher version of a record wins. The store sends the last
//! chunk after all entries up to that chunk's index. Old records are then dropped incrementally, unless the load
//! confirmed them or they have an unacknowledged update. Until the load completes, no event is acknowledged and no
//! previously owned range is used.

use super::{Leases, Notification};
use leasehold_proto::session::LoadChunk;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LogIndex;

/// Records examined per call.
const SWEEP_BUDGET: u32 = 8192;

/// Progress of the load.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// The load is complete.
    pub(super) loaded: bool,
    /// Records existed before this load started.
    is_reload: bool,
    /// This session has completed a load, and has not dropped any records as stale since.
    knows_all: bool,
    /// The next record to check for dropping.
    sweep_from: Option<u32>,
}

impl Load {
    pub(super) fn start(&mut self, has_records: bool) {
        self.loaded = false;
        self.is_reload = has_records;
        self.sweep_from = None;
    }

    /// Invalidates the load at the end of a session.
    pub(super) fn reset(&mut self) {
        (self.loaded, self.knows_all) = (false, false);
        self.sweep_from = None;
    }

    /// Records that leases were dropped whose state is unknown until they are loaded again.
    pub(super) fn mark_incomplete(&mut self) {
        self.knows_all = false;
    }

    /// Whether all leases of every known client have records.
    pub(super) fn knows_all(&self) -> bool {
        self.knows_all
    }

    fn is_sweeping(&self) -> bool {
        self.sweep_from.is_some()
    }
}

impl Leases {
    pub(super) fn apply_chunk(
        &mut self,
        now: LocalTime,
        chunk: &LoadChunk,
        notifications: &mut Vec<Notification>,
    ) {
        for event in &chunk.hosts {
            self.apply_host_event(event, notifications);
        }
        if chunk.hosts_done {
            self.finish_host_load();
        }
        for lease in &chunk.leases {
            self.apply_lease(lease);
        }
        for range in &chunk.ranges {
            self.apply_range(now, range, notifications);
        }
        for registration in &chunk.registrations {
            self.apply_registration(registration);
        }
        if let Some(index) = chunk.done {
            self.finish_load(index, notifications);
        }
    }

    fn finish_load(&mut self, index: LogIndex, notifications: &mut Vec<Notification>) {
        if self.load.loaded {
            return;
        }
        (self.load.loaded, self.load.knows_all) = (true, true);
        self.load.sweep_from = self.load.is_reload.then_some(0);
        self.mark_load_read(index);
        self.drop_unconfirmed_registrations();
        self.ranges.finish_load();
        self.lookups.clear();
        notifications.push(Notification::Loaded);
    }

    /// Runs one step of background work: dropping unconfirmed records, freeing an old session's memory, counting
    /// leases per port, and scanning previously owned ranges. Returns whether work remains.
    pub(super) fn work(&mut self) -> bool {
        self.sweep();
        self.records.free_more();
        self.records.count_more_ports(SWEEP_BUDGET);
        let records = &self.records;
        self.ranges.scan(&|prefix| records.vacancy(prefix));
        self.has_work()
    }

    pub(super) fn has_work(&self) -> bool {
        self.load.is_sweeping()
            || self.records.is_freeing()
            || self.ranges.is_scanning()
            || self.records.is_counting_ports()
    }

    fn sweep(&mut self) {
        let Some(from) = self.load.sweep_from else { return };
        let end = self.records.end();
        let to = from.saturating_add(SWEEP_BUDGET).min(end);
        for at in from..to {
            if self.records.is_unconfirmed(at) {
                self.drop_record(at);
            }
        }
        self.load.sweep_from = (to < end).then_some(to);
    }
}

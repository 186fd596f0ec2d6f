//! The load: reading every lease of this frontend's relationships when the stream cannot be resumed.
//!
//! Parts of the load and entries of the stream come interleaved. If both tell of one record, the higher version
//! counts. The store sends the last part after every entry up to the index that it names. Afterwards old records are
//! dropped piece by piece, unless the load has named them or they have an unacknowledged update. Until the load is
//! complete, nothing is acknowledged, and no range that had other owners is used.

use super::{Leases, News};
use leasehold_proto::session::LoadChunk;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::LogIndex;

/// How many records one call goes through.
const SWEEP_BUDGET: u32 = 8192;

/// How far the load has come.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// The load is complete.
    pub(super) loaded: bool,
    /// There were records before this load began.
    is_again: bool,
    /// A load of this session was completed, and nothing that it named was dropped since for being in doubt.
    knows_all: bool,
    /// The next record to check for dropping.
    sweep_from: Option<u32>,
}

impl Load {
    pub(super) fn begin(&mut self, has_records: bool) {
        self.loaded = false;
        self.is_again = has_records;
        self.sweep_from = None;
    }

    /// The session is over, so what was loaded is of no use.
    pub(super) fn forget(&mut self) {
        (self.loaded, self.knows_all) = (false, false);
        self.sweep_from = None;
    }

    /// Leases were dropped about which nothing can be said before a load names them.
    pub(super) fn has_forgotten(&mut self) {
        self.knows_all = false;
    }

    /// Whether a client that has a record has no other leases than those on record.
    pub(super) fn knows_all(&self) -> bool {
        self.knows_all
    }

    fn is_sweeping(&self) -> bool {
        self.sweep_from.is_some()
    }
}

impl Leases {
    pub(super) fn take_chunk(&mut self, now: LocalTime, chunk: &LoadChunk, news: &mut Vec<News>) {
        for event in &chunk.hosts {
            self.take_host_event(event, news);
        }
        if chunk.hosts_done {
            self.hosts_loaded();
        }
        for lease in &chunk.leases {
            self.take_lease(lease);
        }
        for range in &chunk.ranges {
            self.take_range(now, range, news);
        }
        for word in &chunk.registrations {
            self.take_registration(word);
        }
        if let Some(index) = chunk.done {
            self.load_done(index, news);
        }
    }

    fn load_done(&mut self, index: LogIndex, news: &mut Vec<News>) {
        if self.load.loaded {
            return;
        }
        (self.load.loaded, self.load.knows_all) = (true, true);
        self.load.sweep_from = self.load.is_again.then_some(0);
        self.load_read(index);
        self.drop_unconfirmed_registrations();
        self.ranges.loaded();
        self.lookups.clear();
        news.push(News::Loaded);
    }

    /// Does one piece of the background work: dropping records that the load did not confirm, freeing the memory of an
    /// old session, counting leases at their ports, and going through ranges that had other owners. Returns whether
    /// there is more.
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

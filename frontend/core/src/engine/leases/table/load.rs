//! Loads all leases of this frontend's relationships when the event stream cannot be resumed.
//!
//! Load chunks are interleaved with stream entries, and the higher version of a record wins. The store sends the last
//! chunk after all entries up to that chunk's index. Old records are then dropped incrementally, unless the load
//! confirmed them or they have an unacknowledged update. Until the load completes, no event is acknowledged and no
//! previously owned range is used.

use super::LeaseTable;
use crate::engine::leases::session::Session;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Epoch;
use std::ops::Range;
use std::time::Duration;

/// Records examined per call.
const SWEEP_BUDGET: u32 = 8192;

/// How long other relationships' leases are kept after expiry. Ten minutes exceeds any clock drift and packet delay.
const FOREIGN_RETENTION: Duration = Duration::from_secs(600);

impl LeaseTable {
    /// Drops the leases and ranges of a session that has ended, and requeues its unanswered registrations.
    pub(in crate::engine::leases) fn reset(&mut self, session: &Session) {
        self.records.clear_leases();

        // Newest first, so that the latest update for an address wins.
        for update in session
            .in_flight()
            .rev()
            .flat_map(|b| b.registrations.iter().rev())
        {
            self.records.registered.requeue(update);
        }

        self.dirty.clear();
        self.ranges.reset(self.network.pools());
        self.add_pools(Epoch::NONE, false);
        self.sweep_from = None;
    }

    /// Drops the registrations of a lost cluster, whose ids, versions and times mean nothing to its successor.
    pub(in crate::engine::leases) fn drop_registrations(&mut self) {
        self.records.registered = Default::default();
    }

    pub(in crate::engine::leases) fn start_load(&mut self) {
        self.is_reload = self.records.len() > 0;
        self.sweep_from = None;
        self.records.start_load();
        self.ranges.start_load();
    }

    pub(in crate::engine::leases) fn finish_load(&mut self) {
        self.sweep_from = self.is_reload.then_some(0);
        self.drop_unconfirmed_registrations();
        self.ranges.finish_load();
    }

    /// Runs one step of background work: dropping unconfirmed records, freeing an old session's memory, counting
    /// leases per port, indexing lines, and scanning previously owned ranges.
    pub(in crate::engine::leases) fn work(&mut self) {
        self.sweep();
        self.records.free_more();
        self.records.count_more_ports(SWEEP_BUDGET);
        self.records.index_more_lines(SWEEP_BUDGET);
        let records = &self.records;
        self.ranges.scan(&|prefix| records.vacancy(prefix));
    }

    pub(in crate::engine::leases) fn has_work(&self) -> bool {
        self.sweep_from.is_some()
            || self.records.is_freeing()
            || self.ranges.has_work()
            || self.records.is_counting_ports()
            || self.records.is_indexing_lines()
    }

    /// Drops some of the records that the last load did not confirm.
    fn sweep(&mut self) {
        let Some(from) = self.sweep_from else { return };

        let end = self.records.end();
        let to = from.saturating_add(SWEEP_BUDGET).min(end);
        for at in from..to {
            if self.records.is_unconfirmed(at) {
                self.drop_record(at);
            }
        }
        self.sweep_from = (to < end).then_some(to);
    }

    /// Drops expired leases of other relationships. The store sends no events for a relationship that this frontend
    /// has left.
    pub(in crate::engine::leases) fn drop_foreign_leases(
        &mut self,
        session: &Session,
        now: LocalTime,
        indexes: Range<u32>,
    ) {
        if !session.is_loaded() {
            return;
        }
        let Some(cluster_now) = session.cluster_time_at_most(now) else {
            return;
        };

        for at in indexes {
            let is_obsolete = self.records.get(at).is_some_and(|record| {
                record.is_synced()
                    && self.network.pool(record.pool()).is_none()
                    && record.valid_until() + FOREIGN_RETENTION < cluster_now
            });
            if is_obsolete {
                self.drop_record(at);
            }
        }
    }
}

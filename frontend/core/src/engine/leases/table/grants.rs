//! Range operations that depend on the records: applying grants, expiring affinity and finding ranges in use.

use super::LeaseTable;
use crate::engine::leases::api::Notification;
use crate::engine::leases::session::Session;
use leasehold_model::session::RangeRecord;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{PoolId, Prefix, RangeId};
use std::collections::BTreeSet;

/// No range is returned if more updates than this are queued, because scanning them would delay packets.
const QUEUED_MAX: usize = 8192;

impl LeaseTable {
    pub(in crate::engine::leases) fn apply_range(
        &mut self,
        session: &Session,
        now: LocalTime,
        record: &RangeRecord,
        notifications: &mut Vec<Notification>,
    ) {
        let new = self
            .ranges
            .apply(now, record, session.epoch(), session.is_loaded());
        for range in &new {
            self.mark_registered_slots(*range);
        }

        // One entry may grant several blocks. Notify once, so that waiting messages are rechecked only once.
        let granted = Notification::RangeGranted(record.ranges.pool());
        if !new.is_empty() && notifications.last() != Some(&granted) {
            notifications.push(granted);
        }
    }

    /// Releases kept slots whose affinity has expired. Cheap if none is due.
    pub(in crate::engine::leases) fn release_kept(
        &mut self,
        session: &Session,
        now: LocalTime,
        budget: u32,
    ) {
        if !self.ranges.keeps_any() {
            return;
        }
        let Some(now) = session.cluster_time_at_most(now) else {
            return;
        };

        let records = &self.records;
        self.ranges
            .release_kept(now, budget, &|prefix| records.vacancy(prefix));
    }

    /// Ranges with dirty or in-flight updates. `None` means that no range can be returned now: there are too many
    /// updates to scan, or one lies past the end of a shrunk pool, possibly in a truncated range.
    pub(in crate::engine::leases) fn busy_ranges(
        &self,
        session: &Session,
    ) -> Option<BTreeSet<RangeId>> {
        let pending = self.pending_leases(session, QUEUED_MAX)?;
        let configured =
            pending.filter_map(|(pool, prefix)| Some((self.network.pool(pool)?, prefix)));
        configured
            .map(|(pool, prefix)| pool.range_of(prefix))
            .collect()
    }

    /// The leases with queued or in-flight updates; `None` if more than `max` are queued.
    fn pending_leases(
        &self,
        session: &Session,
        max: usize,
    ) -> Option<impl Iterator<Item = (PoolId, Prefix)>> {
        let dirty = self
            .dirty
            .records()
            .filter_map(|at| self.records.get(at))
            .map(|r| (r.pool(), r.prefix()));
        let sent = session.in_flight().flat_map(|batch| &batch.updates);
        (self.dirty.len() <= max)
            .then(|| dirty.chain(sent.map(|update| (update.pool, update.prefix))))
    }
}

//! Records promises and queues them for the store. The caller has checked that they may be made.

use super::LeaseTable;
use crate::engine::leases::ranges::Vacancy;
use crate::engine::leases::records::NewAssignment;
use leasehold_proto::lease::{Confirmation, LeaseExtra, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::Promise;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{BindingKey, Prefix};

impl LeaseTable {
    /// Starts a new lease. Returns its record's index.
    pub(in crate::engine::leases) fn assign(
        &mut self,
        now: LocalTime,
        prefix: Prefix,
        binding: &BindingKey,
        new: NewAssignment<'_>,
    ) -> u32 {
        let (pool, ack_until, with_extra) = (new.pool, new.promise.ack_until, new.extra.is_some());
        let before = self.records.vacancy(prefix);
        let known = self.records.find(prefix);
        if let Some(at) = known {
            self.dirty.withdraw(&mut self.records, at);
        }
        let at = self.records.start_assignment(known, prefix, binding, new);
        self.ranges.set(pool, prefix, before, Vacancy::Taken);
        if let Some(ranges) = self.ranges.pool_mut(pool) {
            ranges.demand.created(now);
        }
        self.dirty.enqueue(&mut self.records, at, UpdateKind::Promise, ack_until, with_extra);
        at
    }

    /// Extends a lease. `extra`, if set, replaces the stored value.
    pub(in crate::engine::leases) fn extend(
        &mut self,
        at: u32,
        promise: &Promise,
        contact: ClusterTime,
        extra: Option<LeaseExtra>,
    ) -> Option<()> {
        let record = self.records.get_mut(at)?;
        record.extend(promise, contact);
        let with_extra = extra.is_some_and(|extra| self.records.set_extra(at, Some(&extra)));
        self.dirty.enqueue(&mut self.records, at, UpdateKind::Promise, promise.ack_until, with_extra);
        Some(())
    }

    /// R11: confirms a restored lease, and reports that by repeating its last promise.
    pub(in crate::engine::leases) fn confirm_restored(&mut self, at: u32) {
        self.records.set_confirmation(at, Confirmation::Confirmed);
        self.dirty.enqueue(&mut self.records, at, UpdateKind::Promise, ClusterTime::ZERO, false);
    }

    pub(in crate::engine::leases) fn replace_extra(&mut self, at: u32, extra: &LeaseExtra) {
        self.records.set_extra(at, Some(extra));
        self.dirty.enqueue(&mut self.records, at, UpdateKind::Promise, ClusterTime::ZERO, true);
    }

    /// Takes up to `room` queued updates for a batch.
    pub(in crate::engine::leases) fn next_updates(&mut self, room: usize) -> Vec<LeaseUpdate> {
        let mut updates = Vec::with_capacity(self.dirty.len().min(room));
        // An update requeued during this loop goes into a later batch, because a batch carries one update per lease.
        for _ in 0..self.dirty.len().min(room) {
            let Some(entry) = self.dirty.pop() else { break };
            updates.extend(self.dirty.update_of(&mut self.records, entry));
        }
        updates
    }
}

//! Records promises and queues them for the store. The caller has checked that they may be made.

use super::LeaseTable;
use crate::engine::leases::ranges::Vacancy;
use crate::engine::leases::records::NewAssignment;
use leasehold_proto::lease::{
    Confirmation, LeaseExtra, LeaseState, LeaseUpdate, StoredExtra, UpdateKind,
};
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
        let pool = new.pool;
        let ack_until = new.promise.ack_until;
        let with_extra = new.extra.is_some();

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

        self.dirty.enqueue(
            &mut self.records,
            at,
            UpdateKind::Promise,
            ack_until,
            with_extra,
        );
        self.dirty.mark_contact(&self.records, at);
        at
    }

    /// Passes a lease to another client on its line. The caller must extend it next.
    pub(in crate::engine::leases) fn take_over(&mut self, at: u32, binding: &BindingKey) {
        let Some(record) = self.records.get(at) else {
            return;
        };

        let extra = LeaseExtra::with_first_binding(
            record.extra().map(StoredExtra::unpack),
            record.origin(),
        );
        self.records.set_binding(at, binding, LeaseState::Active);
        self.records.set_extra(at, extra.as_ref());
    }

    /// Extends a lease, which cancels an unreported Release. `extra`, if set, replaces the stored value.
    pub(in crate::engine::leases) fn extend(
        &mut self,
        at: u32,
        promise: &Promise,
        contact: ClusterTime,
        extra: Option<LeaseExtra>,
    ) -> Option<()> {
        let record = self.records.get_mut(at)?;
        record.extend(promise, contact);
        let first_binding = record.first_binding();
        self.records.set_state(at, LeaseState::Active);

        // With `identify_by`, a lease can pass to another client on the subscriber's line. `first_binding` then
        // identifies its first client, and is otherwise 0. New extra fields must not erase it.
        let extra =
            extra.and_then(|extra| LeaseExtra::with_first_binding(Some(extra), first_binding));
        let has_changed = extra.is_some_and(|extra| self.records.set_extra(at, Some(&extra)));

        // The store may have the lease under any client of the line, and recognises it by its first binding.
        let with_extra = has_changed || first_binding != 0;
        self.dirty.enqueue(
            &mut self.records,
            at,
            UpdateKind::Promise,
            promise.ack_until,
            with_extra,
        );
        self.dirty.mark_contact(&self.records, at);
        Some(())
    }

    /// R11: confirms a restored lease, and reports that by repeating its last promise.
    pub(in crate::engine::leases) fn confirm_restored(&mut self, at: u32) {
        self.records.set_confirmation(at, Confirmation::Confirmed);
        self.dirty.enqueue(
            &mut self.records,
            at,
            UpdateKind::Promise,
            ClusterTime::ZERO,
            false,
        );
    }

    pub(in crate::engine::leases) fn replace_extra(&mut self, at: u32, extra: &LeaseExtra) {
        self.records.set_extra(at, Some(extra));
        self.dirty.enqueue(
            &mut self.records,
            at,
            UpdateKind::Promise,
            ClusterTime::ZERO,
            true,
        );
    }

    pub(in crate::engine::leases) fn mark_requested(&mut self, prefix: Prefix) {
        if let Some(record) = self.records.of(prefix) {
            self.dirty.mark_requested(record);
        }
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

//! Merges a lease from the stream, a load or a fetch into the local record.
//!
//! The store's fields win, except over an unacknowledged promise of this session, which will reach the store before
//! any later acknowledgement (R2). If the store has the lease under another client, that client keeps it (R8).
//! Versions older than the local one are ignored.

use super::LeaseTable;
use crate::engine::leases::session::Session;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::{LogIndex, Prefix};

impl LeaseTable {
    pub(in crate::engine::leases) fn apply_lease(&mut self, session: &Session, lease: &Lease) {
        let before = self.records.vacancy(lease.prefix);
        match self.records.find(lease.prefix) {
            Some(at) => self.merge(session, at, lease),
            None => self.records.add(lease),
        }

        // The store may not have moved this lease to its successor pool yet.
        if let Some(at) = self.records.find(lease.prefix) {
            self.move_to_successor(at);
        }

        self.sync_vacancy(lease.prefix, before);
    }

    /// Merges the store's lease into the record at `at`.
    ///
    /// If another client's lease arrives before ours is reported, the store never sees the conflict. It then
    /// appears in `leasehold_frontend_conflicts_total` but not in `leasehold conflicts`.
    fn merge(&mut self, session: &Session, at: u32, lease: &Lease) {
        let Some(known) = self
            .records
            .confirm(at)
            .filter(|known| *known <= lease.version)
        else {
            return;
        };

        let is_same_client = self.records.binding_of(at) == Some(&lease.binding);
        if self.dirty.has_pending_promise(&self.records, at) {
            if lease.state == LeaseState::Free || self.records.continues_assignment(at, lease) {
                let with_extra =
                    is_same_client && !self.dirty.has_unreported_extra(&self.records, at);
                return self.records.merge_keeping_promise(at, lease, with_extra);
            }

            // R8: the lease committed first wins.
            self.counts.conflicts += 1;
        } else if is_same_client
            && self.dirty.has_pending_end(&self.records, at)
            && self.is_ended_locally(at)
        {
            // This session's pending Release or Decline stands, unless another session has extended the lease since
            // or the store has freed it.
            let is_newer = lease.version > known;
            let is_extended_by_other =
                is_newer && lease.state == LeaseState::Active && lease.epoch != session.epoch();
            if !is_extended_by_other && lease.state != LeaseState::Free {
                return self.records.merge_keeping_end(at, lease);
            }
        }

        self.dirty.withdraw(&mut self.records, at);
        self.records.replace(at, lease);
    }

    /// Whether the lease is still ended locally. False if this session ended it and then saw another session extend
    /// it: the store will refuse that end, so its record wins.
    fn is_ended_locally(&self, at: u32) -> bool {
        self.records
            .get(at)
            .is_some_and(|r| r.state() != LeaseState::Active)
    }

    /// Drops a newly freed record if its link's free records exceed the lease limit. The store does the same.
    pub(in crate::engine::leases) fn trim_free_records(
        &mut self,
        session: &Session,
        lease: &Lease,
        as_of: LogIndex,
    ) {
        let max = self.network.limits(lease.binding.link).leases_per_link;
        if max < u32::MAX && self.records.counts_of_link(lease.binding.link).free > max {
            self.forget_free(session, lease.prefix, as_of);
        }
    }

    /// Drops a free record that the store has dropped, unless this session has reassigned the address.
    pub(in crate::engine::leases) fn forget_free(
        &mut self,
        session: &Session,
        prefix: Prefix,
        as_of: LogIndex,
    ) {
        let Some(at) = self.records.find(prefix) else {
            return;
        };
        let Some(record) = self
            .records
            .get(at)
            .filter(|r| r.state() == LeaseState::Free)
        else {
            return;
        };

        // Keep the record during a load, because an older version of it may still arrive.
        if record.is_synced() && session.is_loaded() && record.version() <= as_of {
            self.drop_record(at);
        }
    }
}

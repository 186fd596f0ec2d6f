//! Merges a lease from the stream, a load or a lookup into the local record.
//!
//! The store's fields win, except over an unacknowledged promise of this session, which will reach the store before
//! any later acknowledgement (R2). If the store has the lease under another client, that client keeps it (R8).
//! Versions older than the local one are ignored.

use super::Leases;
use super::ranges::Vacancy;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;

impl Leases {
    pub(super) fn apply_lease(&mut self, lease: &Lease) {
        let before = self.records.vacancy(lease.prefix);
        match self.records.find(lease.prefix) {
            Some(at) => self.merge(at, lease),
            None => self.records.add(lease),
        }
        // The store may not have moved this lease to its successor pool yet.
        if let Some(at) = self.records.find(lease.prefix) {
            self.move_to_successor(at);
        }
        self.sync_vacancy(lease.prefix, before);
    }

    /// If the other client's lease arrives before ours is reported, the store never sees the conflict. It then
    /// appears in `leasehold_frontend_conflicts_total` but not in `admin conflicts`.
    fn merge(&mut self, at: u32, lease: &Lease) {
        let Some(known) = self.records.confirm(at).filter(|known| *known <= lease.version) else { return };
        let is_same_client = self.records.binding_of(at) == Some(&lease.binding);
        if self.has_pending_promise(at) {
            if is_same_client || lease.state == LeaseState::Free {
                let with_extra = !self.has_unreported_extra(at);
                return self.records.merge_keeping_promise(at, lease, with_extra);
            }
            // R8: the lease committed first wins.
            self.counts.conflicts += 1;
        } else if is_same_client && self.has_pending_end(at) && self.is_ended_locally(at) {
            // This session's Release or Decline is pending, and it has seen no extension since.
            let is_newer = lease.version > known;
            let is_extended_by_other =
                is_newer && lease.state == LeaseState::Active && lease.epoch != self.session.epoch();
            if !is_extended_by_other && lease.state != LeaseState::Free {
                return self.records.merge_keeping_end(at, lease);
            }
        }
        self.withdraw(at);
        self.records.replace(at, lease);
    }

    /// Whether the lease is still ended locally. False if this session ended it and then saw another session extend
    /// it: the store will refuse that end, so its record wins.
    fn is_ended_locally(&self, at: u32) -> bool {
        self.records.get(at).is_some_and(|r| r.state() != LeaseState::Active)
    }

    pub(super) fn drop_record(&mut self, at: u32) {
        let Some(prefix) = self.records.get(at).map(super::records::Record::prefix) else { return };
        let before = self.records.vacancy(prefix);
        self.withdraw(at);
        self.records.remove(at);
        self.sync_vacancy(prefix, before);
    }

    /// Updates the prefix's range if its vacancy differs from `before`.
    pub(super) fn sync_vacancy(&mut self, prefix: Prefix, before: Vacancy) {
        let vacancy = self.records.vacancy(prefix);
        if vacancy != before
            && let Some(pool) = self.network.pool_of(prefix)
        {
            self.ranges.set(pool.id, prefix, before, vacancy);
        }
    }
}

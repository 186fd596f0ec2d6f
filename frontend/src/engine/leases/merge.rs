//! Merges the store's record of one lease, from the stream, a load or a look-up, into the record kept here.
//!
//! The store's fields are taken over. A promise of this session that is not acknowledged yet stays, because it will
//! reach the store before any later acknowledgement (R2). If the store says that another client holds the lease, it is
//! that client's (R8). A record with a lower version than the known one changes nothing.

use super::Leases;
use super::ranges::Vacancy;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::words::Prefix;

impl Leases {
    pub(super) fn take_lease(&mut self, lease: &Lease) {
        let before = self.records.vacancy(lease.prefix);
        match self.records.find(lease.prefix) {
            Some(at) => self.merge(at, lease),
            None => self.records.add(lease),
        }
        // The store may not have moved this lease to the heir of its pool yet.
        if let Some(at) = self.records.find(lease.prefix) {
            self.find_heir(at);
        }
        self.note_vacancy(lease.prefix, before);
    }

    /// If the other client's lease arrives before ours is reported, the store never sees the conflict. It then
    /// appears in `leasehold_frontend_conflicts_total` but not in `admin conflicts`.
    fn merge(&mut self, at: u32, lease: &Lease) {
        let Some(known) = self.records.confirm(at).filter(|known| *known <= lease.version) else { return };
        let is_same_client = self.records.binding_of(at) == Some(&lease.binding);
        if self.has_own_promise(at) {
            if is_same_client || lease.state == LeaseState::Free {
                let with_extra = !self.has_untold_extra(at);
                return self.records.merge_under_promise(at, lease, with_extra);
            }
            // R8: the lease that was committed first stays.
            self.counts.conflicts += 1;
        } else if is_same_client && self.has_own_end(at) && self.has_ended_here(at) {
            // This session's Release or Decline is on its way, and as far as it knows nobody has extended the lease
            // since.
            let is_newer = lease.version > known;
            let is_extended_by_other =
                is_newer && lease.state == LeaseState::Active && lease.epoch != self.session.epoch();
            if !is_extended_by_other && lease.state != LeaseState::Free {
                return self.records.merge_under_end(at, lease);
            }
        }
        self.withdraw(at);
        self.records.replace(at, lease);
    }

    /// Whether this session still regards the lease as ended. It does not if it ended the lease and then read that
    /// another session had extended it. The store refuses that end, so the store's record counts.
    fn has_ended_here(&self, at: u32) -> bool {
        self.records.get(at).is_some_and(|r| r.state() != LeaseState::Active)
    }

    pub(super) fn drop_record(&mut self, at: u32) {
        let Some(prefix) = self.records.get(at).map(super::records::Record::prefix) else { return };
        let before = self.records.vacancy(prefix);
        self.withdraw(at);
        self.records.remove(at);
        self.note_vacancy(prefix, before);
    }

    /// Tells the range of a prefix if the prefix has become free or taken.
    pub(super) fn note_vacancy(&mut self, prefix: Prefix, before: Vacancy) {
        let vacancy = self.records.vacancy(prefix);
        if vacancy != before
            && let Some(pool) = self.network.pool_of(prefix)
        {
            self.ranges.set(pool.id, prefix, before, vacancy);
        }
    }
}

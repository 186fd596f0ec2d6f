//! When leases end by themselves or by an operator's order, and the reminders for that.
//!
//! Every record that changes goes through [`Machine::put_lease`], which sets the reminder for its end.

use crate::machine::Machine;
use crate::machine::command::FORMAT_FREE_BOUNDED;
use crate::machine::due::Due;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::lifetimes::expires_at;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, LinkId, Prefix, RelationshipId};
use std::sync::Arc;

impl Machine {
    /// Stores a record that is new or changed.
    pub(in crate::machine) fn put_lease(&mut self, lease: Lease) {
        if lease.state != LeaseState::Abandoned {
            self.quarantines.remove(&lease.prefix);
        }
        let free_max =
            if lease.state == LeaseState::Free { self.free_max(lease.binding.link) } else { u64::MAX };
        let lease = Arc::new(lease);
        let old = self.leases.put(&lease, &self.pools, &mut self.ranges, free_max);
        if !self.has_earlier_reminder(old.as_deref(), &lease) {
            self.due.remind(self.ending_of(&lease), Due::Lease(lease.prefix));
        }
        self.list_lease(old, &lease);
        self.tidy_reminders();
    }

    /// How many free records a link keeps: as many as it may have leases. Hosts that lease and release under ever new
    /// names must not fill the memory. Beyond this number, the store forgets who last had a free address.
    fn free_max(&self, link: LinkId) -> u64 {
        let link = self.network.as_ref().and_then(|n| n.link(link));
        let max = link.map_or(u32::MAX, |l| l.limits.leases_per_link);
        if max == u32::MAX || self.format < FORMAT_FREE_BOUNDED { u64::MAX } else { u64::from(max) }
    }

    /// When an active lease expires, or when the quarantine of a declined one ends.
    fn ending_of(&self, lease: &Lease) -> ClusterTime {
        match lease.state {
            // Sessions of an old cluster may have promised more than this record says. That is waited for (FO-907).
            LeaseState::Active => {
                let expires = expires_at(lease.valid_until, lease.valid, &self.timing());
                expires.max(self.held_for_old_promises(lease))
            }
            LeaseState::Abandoned => self.quarantine_end(lease),
            _ => ClusterTime::NEVER,
        }
    }

    /// Whether there is an earlier reminder of this lease. An extension leaves it there, and the lease is looked at
    /// again when that moment comes. So a renewal changes no reminder.
    fn has_earlier_reminder(&self, old: Option<&Lease>, lease: &Lease) -> bool {
        let moment = |l: &Lease| expires_at(l.valid_until, l.valid, &self.timing());
        old.is_some_and(|old| {
            old.state == LeaseState::Active
                && lease.state == LeaseState::Active
                && old.valid_until != ClusterTime::NEVER
                && moment(old) <= moment(lease)
        })
    }

    /// When a declined address may be used again: when the quarantine and every promise of the address are over
    /// (FO-509).
    fn quarantine_end(&self, lease: &Lease) -> ClusterTime {
        let Some(pool) = self.pools.get(&lease.pool) else { return ClusterTime::NEVER };
        let promises_over = expires_at(lease.valid_until, lease.valid, &self.timing());
        let ordered = self.quarantines.get(&lease.prefix).copied();
        ordered.unwrap_or(lease.state_since + pool.pool.decline_quarantine).max(promises_over)
    }

    /// When a lease ends by itself. Never, if it ended before.
    pub(in crate::machine) fn lease_moment(&self, prefix: Prefix) -> ClusterTime {
        self.leases.get(&prefix).map_or(ClusterTime::NEVER, |lease| self.ending_of(lease))
    }

    /// Expires a lease, or ends a quarantine: its moment has come. True when something changed.
    pub(in crate::machine) fn lease_due(&mut self, prefix: Prefix, out: &mut Applied) -> bool {
        let Some(lease) = self.leases.get(&prefix) else { return false };
        let next = match lease.state {
            LeaseState::Active => LeaseState::Expired,
            LeaseState::Abandoned => LeaseState::Reset,
            _ => return false,
        };
        let Some(relationship) = self.pools.get(&lease.pool).map(|p| p.pool.relationship) else {
            return false;
        };
        let ended = lease.as_ref().clone();
        self.counters.expired += u64::from(next == LeaseState::Expired);
        self.end_as(next, ended, relationship, out);
        true
    }

    /// An operator frees a lease. It is free once all sessions that are not gone have acknowledged this.
    pub(in crate::machine) fn free_by_order(&mut self, prefix: Prefix, out: &mut Applied) -> Outcome {
        let was_fixed = self.free_fixed_by_order(prefix, out);
        let has_ended = [LeaseState::Free, LeaseState::PendingFree];
        let lease = self.leases.get(&prefix).filter(|lease| !has_ended.contains(&lease.state)).cloned();
        let pool = lease.as_ref().and_then(|lease| self.pools.get(&lease.pool));
        let relationship = pool.map(|state| state.pool.relationship);
        let (Some(lease), Some(relationship)) = (lease, relationship) else {
            return Outcome::LeaseFreed(was_fixed);
        };
        self.end_as(LeaseState::PendingFree, lease.as_ref().clone(), relationship, out);
        Outcome::LeaseFreed(true)
    }

    pub(super) fn end_as(
        &mut self,
        state: LeaseState,
        mut lease: Lease,
        told: RelationshipId,
        out: &mut Applied,
    ) {
        lease.state = state;
        lease.state_since = self.time;
        self.stamp(&mut lease, Epoch::NONE);
        out.tell(Audience::Relationship(told), StoreEvent::Lease(Arc::new(lease.clone())));
        self.put_lease(lease);
    }

    /// Makes the queues of ended leases, and the reminders of all others, anew from the records.
    pub(in crate::machine) fn remind_of_leases(&mut self) {
        self.leases.queue_anew(&self.pools);
        let mut due = std::mem::take(&mut self.due);
        let of_pools = self.leases.values().filter(|lease| self.pools.contains_key(&lease.pool));
        due.remind_of_all(of_pools.map(|lease| (self.ending_of(lease), Due::Lease(lease.prefix))));
        self.due = due;
    }
}

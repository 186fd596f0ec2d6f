//! Ends leases on expiry or at an operator's request.
//!
//! Every changed record goes through [`Machine::put_lease`], which schedules its expiry timer.

use crate::machine::Machine;
use crate::machine::command::FORMAT_FREE_BOUNDED;
use crate::machine::outcome::{Applied, Audience, Outcome};
use crate::machine::timers::Timer;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::lifetimes::expires_at;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LinkId, Prefix, RelationshipId};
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
        if !self.has_earlier_timer(old.as_deref(), &lease) {
            self.timers.schedule(self.end_time(&lease), Timer::Lease(lease.prefix));
        }
        self.record_lease_change(old, &lease);
        self.prune_timers();
    }

    /// Maximum free records on a link, equal to its lease limit. Stops clients that lease and release under changing
    /// identities from exhausting memory. Beyond it, the last client of a freed address is not remembered.
    fn free_max(&self, link: LinkId) -> u64 {
        let link = self.network.as_ref().and_then(|n| n.link(link));
        let max = link.map_or(u32::MAX, |l| l.limits.leases_per_link);
        if max == u32::MAX || self.format < FORMAT_FREE_BOUNDED { u64::MAX } else { u64::from(max) }
    }

    /// When an active lease expires, or when the quarantine of a declined one ends.
    fn end_time(&self, lease: &Lease) -> ClusterTime {
        match lease.state {
            // After a restore, old sessions may have promised more than the record shows (FO-907).
            LeaseState::Active => {
                let expires = expires_at(lease.valid_until, lease.valid, &self.timing());
                expires.max(self.held_for_old_promises(lease))
            }
            LeaseState::Abandoned => self.quarantine_end(lease),
            _ => ClusterTime::NEVER,
        }
    }

    /// Whether the lease already has a timer at or before its new expiry. That timer is rescheduled when it fires, so
    /// renewals need no timer update.
    fn has_earlier_timer(&self, old: Option<&Lease>, lease: &Lease) -> bool {
        let expiry = |l: &Lease| expires_at(l.valid_until, l.valid, &self.timing());
        old.is_some_and(|old| {
            old.state == LeaseState::Active
                && lease.state == LeaseState::Active
                && old.valid_until != ClusterTime::NEVER
                && expiry(old) <= expiry(lease)
        })
    }

    /// When a declined address may be reused: after the quarantine and all its promises have ended (FO-509).
    fn quarantine_end(&self, lease: &Lease) -> ClusterTime {
        let Some(pool) = self.pools.get(&lease.pool) else { return ClusterTime::NEVER };
        let promises_expiry = expires_at(lease.valid_until, lease.valid, &self.timing());
        let requested = self.quarantines.get(&lease.prefix).copied();
        requested.unwrap_or(lease.state_since + pool.pool.decline_quarantine).max(promises_expiry)
    }

    /// When a lease expires or leaves quarantine. `NEVER` if it has already ended.
    pub(in crate::machine) fn lease_deadline(&self, prefix: Prefix) -> ClusterTime {
        self.leases.get(&prefix).map_or(ClusterTime::NEVER, |lease| self.end_time(lease))
    }

    /// Expires a due lease or ends its quarantine. Returns whether anything changed.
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

    /// Operator override: the lease becomes free once all active sessions have acknowledged this.
    pub(in crate::machine) fn force_free(&mut self, prefix: Prefix, out: &mut Applied) -> Outcome {
        let was_fixed = self.force_free_fixed(prefix, out);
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
        relationship: RelationshipId,
        out: &mut Applied,
    ) {
        lease.state = state;
        lease.state_since = self.time;
        self.stamp(&mut lease, Epoch::NONE);
        out.emit(Audience::Relationship(relationship), StoreEvent::Lease(Arc::new(lease.clone())));
        self.put_lease(lease);
    }

    /// Rebuilds the queues of ended leases and the timers of all others.
    pub(in crate::machine) fn schedule_leases(&mut self) {
        self.leases.rebuild_queues(&self.pools);
        let mut timers = std::mem::take(&mut self.timers);
        let pool_leases = self.leases.values().filter(|lease| self.pools.contains_key(&lease.pool));
        timers.schedule_all(pool_leases.map(|lease| (self.end_time(lease), Timer::Lease(lease.prefix))));
        self.timers = timers;
    }
}

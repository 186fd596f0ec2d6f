//! Stores and expires leases. Every changed record goes through [`LeaseWriter::put`], which schedules its timer.

use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::changes::record_lease_change;
use crate::machine::rules::deadlines::leases::{end_time, free_deadline};
use crate::machine::rules::registrations::Registrar;
use crate::machine::tables::{
    Activity, Cluster, LeaseTable, PoolTable, RangeTable, RegistrationTable, ReservationTable,
    SessionTable, Timer, Timers,
};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LinkId, PoolId, Prefix};
use std::sync::Arc;

/// Timers checked per new timer while there are too many.
const PRUNE_BATCH: usize = 4;

/// Timers tolerated in addition to two per record.
const SLACK: usize = 1000;

/// The tables that storing a lease touches. A new lease ends the registrations that it covers, and a dropped record
/// marks its range (R7).
pub(crate) struct LeaseWriter<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) pools: &'a PoolTable,
    pub(crate) ranges: &'a mut RangeTable,
    pub(crate) leases: &'a mut LeaseTable,
    pub(crate) registrations: &'a mut RegistrationTable,
    pub(crate) reservations: &'a ReservationTable,
    pub(crate) timers: &'a mut Timers,
    pub(crate) activity: &'a mut Activity,
}

impl LeaseWriter<'_> {
    /// Stores a record that is new or changed.
    pub(crate) fn put(&mut self, lease: Lease) {
        if lease.state != LeaseState::Abandoned {
            self.leases.quarantines.remove(&lease.prefix);
        }

        let free_max = if lease.state == LeaseState::Free {
            free_max(self.cluster, lease.binding.link)
        } else {
            u64::MAX
        };
        let lease = Arc::new(lease);
        let deadline = end_time(self.cluster, self.pools, self.leases, &lease);
        let old = self
            .leases
            .put(&lease, deadline, self.pools, self.ranges, free_max);

        record_lease_change(
            self.sessions,
            self.pools,
            self.leases,
            self.activity,
            old,
            &lease,
        );
        self.prune_timers();
    }

    /// Expires a due lease or ends its quarantine. Returns whether anything changed.
    pub(crate) fn lease_due(&mut self, prefix: Prefix, out: &mut Applied) -> bool {
        let Some(lease) = self.leases.get(&prefix) else {
            out.record_violation("a lease that is due to end is missing");
            return false;
        };

        let next = match lease.state {
            LeaseState::Active => LeaseState::Expired,
            LeaseState::Abandoned => LeaseState::Reset,
            _ => return false,
        };
        if !self.pools.contains_key(&lease.pool) {
            return false;
        }

        let ended = Arc::unwrap_or_clone(lease);
        self.activity.counters.expired += u64::from(next == LeaseState::Expired);
        self.end_as(next, ended, out);
        true
    }

    /// Operator override: the lease becomes free once all active sessions have acknowledged this. Returns whether
    /// there was one to free.
    pub(crate) fn force_free(&mut self, prefix: Prefix, out: &mut Applied) -> bool {
        let has_ended = [LeaseState::Free, LeaseState::PendingFree];
        let lease = self
            .leases
            .get(&prefix)
            .filter(|lease| !has_ended.contains(&lease.state));
        let Some(lease) = lease.filter(|lease| self.pools.contains_key(&lease.pool)) else {
            return false;
        };

        self.end_as(LeaseState::PendingFree, Arc::unwrap_or_clone(lease), out);
        true
    }

    pub(crate) fn end_as(&mut self, state: LeaseState, lease: Lease, out: &mut Applied) {
        self.publish(
            Lease {
                state,
                state_since: self.cluster.time,
                ..lease
            },
            out,
        );
    }

    /// Stores a record that the store itself has changed, and sends it to its relationship.
    pub(crate) fn publish(&mut self, mut lease: Lease, out: &mut Applied) {
        stamp(self.cluster, &mut lease, Epoch::NONE);
        if let Some(state) = self.pools.get(&lease.pool) {
            out.emit(
                Audience::Relationship(state.pool.relationship),
                StoreEvent::Lease(Arc::new(lease.clone())),
            );
        }
        self.put(lease);
    }

    /// Checks a few timers if they far outnumber the records. A stale timer moves to the actual deadline, where
    /// it merges with duplicates, or is dropped if there is none.
    fn prune_timers(&mut self) {
        let records = self.leases.len() + self.registrations.len() + self.sessions.len();
        for _ in 0..PRUNE_BATCH {
            if self.timers.len() <= 2 * records + SLACK {
                return;
            }

            let Some((deadline, timer)) = self.timers.next_to_prune() else {
                return;
            };
            let Timer::Free(prefix) = timer else { continue };
            let actual =
                free_deadline(self.cluster, self.sessions, self.pools, self.leases, prefix);
            if actual > deadline {
                self.timers.cancel(deadline, timer);
                self.timers.schedule(actual, timer);
            }
        }
    }

    pub(crate) fn emit_lease(&self, update: &LeaseUpdate, audience: Audience, out: &mut Applied) {
        if let Some(lease) = self.leases.get_recent(update.prefix) {
            out.emit(audience, StoreEvent::Lease(lease));
        }
    }

    pub(crate) fn registrar(&mut self) -> Registrar<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            leases,
            registrations,
            timers,
            activity,
            ..
        } = self;
        Registrar {
            cluster,
            sessions,
            pools,
            leases,
            registrations,
            timers,
            activity,
        }
    }
}

/// Maximum free records on a link, equal to its lease limit. Stops clients that lease and release under changing
/// identities from exhausting memory. Beyond it, the last client of a freed address is not remembered.
fn free_max(cluster: &Cluster, link: LinkId) -> u64 {
    let link = cluster.network.as_ref().and_then(|n| n.link(link));
    let max = link.map_or(u32::MAX, |l| l.limits.leases_per_link);
    if max == u32::MAX || !cluster.format.limits_free_leases() {
        u64::MAX
    } else {
        u64::from(max)
    }
}

/// Rebuilds the queues of ended leases and the timers of all others.
pub(crate) fn schedule_leases(cluster: &Cluster, pools: &PoolTable, leases: &mut LeaseTable) {
    leases.rebuild_queues(pools);
    let deadlines = leases
        .range(..)
        .map(|record| match pools.get(&record.pool) {
            Some(_) => end_time(cluster, pools, leases, &record.without_extra()),
            None => ClusterTime::NEVER,
        });
    let deadlines = deadlines.collect();
    leases.schedule_all(deadlines);
}

/// Sets the record's session and version. Also keeps the version of the last change by another session, so that a
/// late promise cannot hide that change from a session that has not seen it.
pub(crate) fn stamp(cluster: &Cluster, lease: &mut Lease, epoch: Epoch) {
    if lease.epoch != epoch {
        lease.others_version = lease.version;
    }
    lease.epoch = epoch;
    lease.version = cluster.applied;
}

/// A copy of `lease` in `pool`. The reconfigure key is dropped if the logical server changes.
pub(crate) fn lease_in_pool(pools: &PoolTable, pool: PoolId, lease: &Lease) -> Lease {
    let server_of = |id| pools.get(&id).map(|state| state.pool.relationship);
    let is_same_server = lease.pool == pool || server_of(lease.pool) == server_of(pool);
    let mut lease = lease.clone();

    lease.pool = pool;
    if !is_same_server && let Some(extra) = lease.extra.as_ref().filter(|extra| extra.reconfigure())
    {
        lease.extra = Some(extra.without_key());
    }
    lease
}

//! Frees ended leases once R2 allows it (`deadlines/leases`), and drops the oldest free records.
//!
//! Each relationship has two queues (`queues`). One frees leases in log order as the acknowledged indexes
//! (watermarks) pass them. The other holds leases blocked by a terminated session, each with a timer for that
//! session's full expiry.

use super::writer::{LeaseWriter, stamp};
use crate::machine::format::STEP_MAX;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::deadlines::leases::{active_watermark, blocked_until, may_free};
use crate::machine::rules::ranges::grants::replace_range;
use crate::machine::rules::ranges::selection::RangeAllocator;
use crate::machine::rules::registrations::Registrar;
use crate::machine::tables::{
    Activity, Cluster, LeaseTable, PoolTable, RangeTable, RegistrationTable, ReservationTable,
    SessionTable, Timer, Timers,
};
use leasehold_model::pool::Pool;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{Confirmation, Lease, LeaseState};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, IaKind, PoolId, Prefix, RelationshipId};
use std::sync::Arc;

/// How many free leases a large pool keeps, unless `free_leases_kept` says otherwise.
///
/// The limit is a count rather than an age, so a quiet site forgets nothing and a flood cannot exhaust memory.
const KEPT_IN_LARGE_POOLS: u32 = 65_536;

/// Maximum records dropped per freed lease. More than one, so that the count converges after the limit is lowered.
const DROP_BATCH: usize = 2;

/// The tables that taking addresses back touches. Unlike a [`LeaseWriter`], it may change pools.
pub(crate) struct Reclaimer<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) pools: &'a mut PoolTable,
    pub(crate) ranges: &'a mut RangeTable,
    pub(crate) leases: &'a mut LeaseTable,
    pub(crate) registrations: &'a mut RegistrationTable,
    pub(crate) reservations: &'a ReservationTable,
    pub(crate) timers: &'a mut Timers,
    pub(crate) activity: &'a mut Activity,
}

impl Reclaimer<'_> {
    /// Frees ended leases in the order in which they ended. Sets `more_to_free` if it hits the work limit, so that the
    /// leader proposes another entry.
    ///
    /// R2: a lease is freed only when every running session has acknowledged its end. One that has not might still
    /// extend it, and two clients would have the address.
    pub(crate) fn free_acknowledged(&mut self, out: &mut Applied) {
        self.leases.more_to_free = false;
        for relationship in self.leases.queues.relationships() {
            let watermark = active_watermark(self.cluster, self.sessions, relationship);

            for _ in 0..STEP_MAX {
                // This only reads the queue. Freeing or deferring the lease takes it out.
                let Some(prefix) = self.leases.queues.next(relationship, watermark) else {
                    break;
                };

                // A terminated session acknowledges nothing, so its promises must run out instead.
                if let Some(lease) = self.leases.get(&prefix)
                    && !may_free(
                        self.cluster,
                        self.sessions,
                        self.pools,
                        &lease,
                        relationship,
                    )
                {
                    defer_lease(
                        self.cluster,
                        self.sessions,
                        self.pools,
                        self.leases,
                        self.timers,
                        &lease,
                        relationship,
                    );
                } else {
                    self.free(prefix, relationship, out);
                }
            }

            self.leases.more_to_free |= self.leases.queues.next(relationship, watermark).is_some();
            self.leases.queues.drop_if_empty(relationship);
        }
    }

    /// Rechecks a lease, because terminated sessions may have fully expired. Returns whether it was freed.
    pub(crate) fn free_due(&mut self, prefix: Prefix, out: &mut Applied) -> bool {
        let Some(lease) = self.leases.get(&prefix) else {
            out.record_violation("a lease that is due to be freed is missing");
            return false;
        };
        if !lease.state.awaits_freeing() {
            return false;
        }
        let Some(relationship) = self.pools.get(&lease.pool).map(|p| p.pool.relationship) else {
            out.record_violation("a lease that is due to be freed has no pool");
            return false;
        };

        if self.is_timer_stale(&lease, relationship) {
            return false;
        }

        if may_free(
            self.cluster,
            self.sessions,
            self.pools,
            &lease,
            relationship,
        ) {
            self.free(prefix, relationship, out);
            return true;
        }

        // An active session, possibly a new one, blocks the lease. Recheck after its acknowledgement.
        self.leases
            .queues
            .requeue(relationship, (lease.version, prefix));
        false
    }

    /// Whether a timer is left over from an earlier end of this lease. It must be ignored, because a
    /// restarted replica does not have it.
    fn is_timer_stale(&self, lease: &Lease, relationship: RelationshipId) -> bool {
        self.cluster.format.ignores_stale_timers()
            && lease.version == self.cluster.applied
            && !self
                .leases
                .queues
                .is_blocked(relationship, (lease.version, lease.prefix))
    }

    /// Frees a lease and resets `acked_until` for the next assignment (R2).
    fn free(&mut self, prefix: Prefix, relationship: RelationshipId, out: &mut Applied) {
        let Some(lease) = self.leases.get(&prefix) else {
            out.record_violation("a lease that is queued for freeing is missing");
            return;
        };

        let mut freed = Arc::unwrap_or_clone(lease);
        freed.state = LeaseState::Free;
        // Even if the record was restored from a backup, no client can have the address now (R11).
        freed.confirmation = Confirmation::Confirmed;
        freed.state_since = self.cluster.time;
        freed.acked_until = acked_until_when_free(&freed);
        // The store makes this version of the record, not a session.
        stamp(self.cluster, &mut freed, Epoch::NONE);
        self.activity.counters.freed += 1;

        // The router may have registered addresses within its prefix (RFC 9686). They must not outlive it.
        if freed.binding.kind == IaKind::Pd && self.cluster.format.allows_own_prefix() {
            self.registrar().end_registrations_in(&freed, out);
        }

        let shared = Arc::new(freed.clone());
        let pool = freed.pool;
        self.lease_writer().put(freed);
        out.emit(
            Audience::Relationship(relationship),
            StoreEvent::Lease(shared),
        );
        self.forget_oldest_free(pool, out);
    }

    /// Drops the pool's oldest free records if there are too many. Called whenever a lease is freed.
    ///
    /// R7 adopts only addresses that never had a record, so the range of a dropped record is marked and its owner is
    /// granted a fresh one for new clients. Small pools drop nothing by default: their size bounds their records, and
    /// they have no spare ranges.
    fn forget_oldest_free(&mut self, id: PoolId, out: &mut Applied) {
        for _ in 0..DROP_BATCH {
            let Some(pool) = self.pools.get(&id).map(|state| &state.pool) else {
                return;
            };
            let free = self.leases.of_pool(id).in_state(LeaseState::Free);
            if free_leases_kept(self.cluster, pool).is_none_or(|kept| free <= u64::from(kept)) {
                return;
            }

            let Some(oldest) = self.leases.oldest_free(id) else {
                return;
            };
            let range = pool.range_of(oldest.prefix);
            let relationship = pool.relationship;
            self.leases
                .drop_free(oldest.prefix, self.pools, self.ranges);
            out.emit(
                Audience::Relationship(relationship),
                StoreEvent::Forgotten(oldest),
            );

            if let Some(range) = range {
                replace_range(&mut self.range_allocator(), range, out);
            }
        }
    }

    fn range_allocator(&mut self) -> RangeAllocator<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
            ..
        } = self;
        RangeAllocator {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
        }
    }

    pub(crate) fn lease_writer(&mut self) -> LeaseWriter<'_> {
        LeaseWriter {
            cluster: self.cluster,
            sessions: self.sessions,
            pools: self.pools,
            ranges: self.ranges,
            leases: self.leases,
            registrations: self.registrations,
            reservations: self.reservations,
            timers: self.timers,
            activity: self.activity,
        }
    }

    fn registrar(&mut self) -> Registrar<'_> {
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

/// R2: `acked_until` belongs to one assignment. The next client's promises must not rely on it.
fn acked_until_when_free(lease: &Lease) -> ClusterTime {
    if is_off(Mechanism::AckPerAssignment) {
        lease.acked_until
    } else {
        ClusterTime::ZERO
    }
}

/// How many free records a pool keeps, or `None` if it keeps all.
fn free_leases_kept(cluster: &Cluster, pool: &Pool) -> Option<u32> {
    if !cluster.format.limits_free_leases() {
        return None;
    }
    pool.free_leases_kept
        .or(pool.is_large().then_some(KEPT_IN_LARGE_POOLS))
}

/// Defers an ended lease until the terminated sessions blocking it have fully expired.
pub(crate) fn defer_lease(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &mut LeaseTable,
    timers: &mut Timers,
    lease: &Lease,
    relationship: RelationshipId,
) {
    let until = blocked_until(cluster, sessions, pools, lease).unwrap_or(ClusterTime::NEVER);
    leases
        .queues
        .block(relationship, (lease.version, lease.prefix));
    timers.schedule(until, Timer::Free(lease.prefix));
}

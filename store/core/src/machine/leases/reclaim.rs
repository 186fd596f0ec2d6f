//! R2: frees ended leases.
//!
//! When a lease ends (expired, released or reset), its relationship's sessions are notified, and its version is that
//! log index. It becomes free once every session that could have extended it has either fully expired, or
//! acknowledged that index after all its own earlier updates.
//!
//! A session superseded before the assignment was created cannot have extended it. It learns that it was superseded
//! before it learns of the lease, and from then on extends no newer lease (R6).
//!
//! Each relationship has two queues (`queues`). One frees leases in log order as the acknowledged indexes
//! (watermarks) pass them. The other holds leases blocked by a terminated session, each with a timer for that
//! session's full expiry.

use crate::machine::command::FORMAT_AS_REGISTERED;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::sessions::Session;
use crate::machine::timers::Timer;
use crate::machine::{Machine, STEP_MAX};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, IaKind, LogIndex, Prefix, RelationshipId, UpdateSeq};
use std::sync::Arc;

impl Machine {
    /// The sessions that could have extended a relationship's leases. Excludes sessions with no applied batch, which
    /// have no cluster time and cannot promise anything. Also excludes those that stopped cleanly or acknowledged
    /// their frontend's removal, which have reported everything.
    fn extenders(&self, relationship: RelationshipId) -> impl Iterator<Item = &Session> {
        self.sessions.values().filter(move |s| {
            !s.closed
                && s.applied_sequence > UpdateSeq(0)
                && self.may_report(relationship, s)
                && !is_off(Mechanism::Watermarks)
        })
    }

    /// R2: whether an ended lease may be reassigned. Every session that could have extended it must have acknowledged
    /// the end or fully expired.
    fn may_free(&self, lease: &Lease, relationship: RelationshipId) -> bool {
        let Some(pool) = self.pools.get(&lease.pool) else { return true };
        if self.time < self.held_for_old_promises(lease) {
            // Unknown sessions of the old cluster may have extended it.
            return false;
        }
        // The queue waits for every active session. This check must match, or replicas would free the lease at
        // different log indexes.
        self.extenders(relationship)
            .filter(|s| !s.is_terminated() || self.may_know(relationship, s, lease))
            .filter(|s| could_have_extended(s, lease) && !is_overridden(s, lease))
            .all(|s| s.acked_index >= lease.version || self.is_fully_expired(s, pool, lease.acked_until))
    }

    /// When the last terminated session blocking an ended lease fully expires (possibly in the past), or `None` if
    /// there is none. An old cluster's sessions count as one (FO-907).
    fn blocked_until(&self, lease: &Lease) -> Option<ClusterTime> {
        let pool = self.pools.get(&lease.pool)?;
        self.extenders(pool.pool.relationship)
            .filter(|s| s.is_terminated() && s.acked_index < lease.version && could_have_extended(s, lease))
            .filter(|s| self.may_know(pool.pool.relationship, s, lease) && !is_overridden(s, lease))
            .map(|s| self.full_expiry(s, pool, lease.acked_until))
            .chain(Some(self.held_for_old_promises(lease)).filter(|held| lease.state_since < *held))
            .max()
    }

    /// When a lease becomes free if it is not extended again and the active sessions acknowledge its end.
    pub(in crate::machine) fn free_at_latest(&self, lease: &Lease) -> ClusterTime {
        let ends = if lease.state.awaits_freeing() { self.time } else { self.lease_deadline(lease.prefix) };
        let ended = Lease { version: self.applied, ..lease.clone() };
        self.blocked_until(&ended).map_or(ends, |held| held.max(ends))
    }

    /// The timer deadline of an ended lease. `NEVER` if it only awaits acknowledgements.
    pub(in crate::machine) fn free_deadline(&self, prefix: Prefix) -> ClusterTime {
        self.leases
            .get(&prefix)
            .filter(|l| l.state.awaits_freeing())
            .and_then(|l| self.blocked_until(l))
            .unwrap_or(ClusterTime::NEVER)
    }

    /// Moves ended leases that only terminated sessions still block to the timer-driven queue.
    ///
    /// Runs before `run_due`, so that a replica rebuilt from rows acts at the same log index as one that never
    /// restarted. Runs again before freeing, because `run_due` may end more leases or delete a blocking session.
    pub(in crate::machine) fn defer_blocked_leases(&mut self) {
        for relationship in self.leases.queues.relationships() {
            let watermark = self.active_watermark(relationship);
            for prefix in self.leases.queues.scan(relationship, watermark) {
                let held = self.leases.get(&prefix).filter(|l| self.blocked_until(l).is_some()).cloned();
                if let Some(lease) = held {
                    self.defer_lease(&lease, relationship);
                }
            }
        }
    }

    /// Defers an ended lease until the terminated sessions blocking it have fully expired.
    fn defer_lease(&mut self, lease: &Lease, relationship: RelationshipId) {
        let until = self.blocked_until(lease).unwrap_or(ClusterTime::NEVER);
        self.leases.queues.block(relationship, (lease.version, lease.prefix));
        self.timers.schedule(until, Timer::Free(lease.prefix));
    }

    /// The log index acknowledged by all active sessions, or the maximum index if there are none.
    fn active_watermark(&self, relationship: RelationshipId) -> LogIndex {
        let active = self.extenders(relationship).filter(|s| !s.is_terminated());
        active.map(|s| s.acked_index).min().unwrap_or(LogIndex(u64::MAX))
    }

    /// Frees acknowledged leases in the order in which they ended. Sets `more_to_free` if it hits the work limit.
    pub(in crate::machine) fn free_acknowledged(&mut self, out: &mut Applied) {
        self.more_to_free = false;
        for relationship in self.leases.queues.relationships() {
            let watermark = self.active_watermark(relationship);
            for _ in 0..STEP_MAX {
                let Some(prefix) = self.leases.queues.next(relationship, watermark) else { break };
                match self.leases.get(&prefix).cloned() {
                    Some(lease) if !self.may_free(&lease, relationship) => {
                        self.defer_lease(&lease, relationship)
                    }
                    _ => self.free(prefix, relationship, out),
                }
            }
            self.more_to_free |= self.leases.queues.next(relationship, watermark).is_some();
            self.leases.queues.drop_if_empty(relationship);
        }
    }

    /// Schedules a rescan of the ended leases in a session's relationships, after it has terminated or come to block
    /// fewer leases.
    pub(in crate::machine) fn rescan_for_session(&mut self, epoch: Epoch) {
        let Some(frontend) = self.sessions.get(&epoch).map(|s| s.frontend.clone()) else { return };
        let relationships: Vec<RelationshipId> = self.relationships_of(&frontend).collect();
        for relationship in relationships {
            self.rescan_relationship(relationship);
        }
    }

    /// Schedules a rescan of a relationship's ended leases.
    pub(in crate::machine) fn rescan_relationship(&mut self, relationship: RelationshipId) {
        self.leases.queues.rescan(relationship);
    }

    /// Schedules a rescan of all ended leases, e.g. after a membership change.
    pub(in crate::machine) fn rescan_all(&mut self) {
        self.leases.queues.rescan_all();
    }

    /// Rechecks a lease, because terminated sessions may have fully expired. Returns whether it was freed.
    pub(in crate::machine) fn free_due(&mut self, prefix: Prefix, out: &mut Applied) -> bool {
        let Some(lease) = self.leases.get(&prefix).cloned() else { return false };
        if !lease.state.awaits_freeing() {
            return false;
        }
        let Some(relationship) = self.pools.get(&lease.pool).map(|p| p.pool.relationship) else {
            return false;
        };
        if self.may_free(&lease, relationship) {
            self.free(prefix, relationship, out);
            return true;
        }
        // An active session, possibly a new one, blocks the lease. Recheck after its acknowledgement.
        self.leases.queues.requeue(relationship, (lease.version, prefix));
        false
    }

    /// Frees a lease and resets `acked_until` for the next assignment (R2).
    fn free(&mut self, prefix: Prefix, relationship: RelationshipId, out: &mut Applied) {
        let Some(lease) = self.leases.get(&prefix) else { return };
        let mut freed = lease.as_ref().clone();
        freed.state = LeaseState::Free;
        freed.state_since = self.time;
        if !is_off(Mechanism::AckPerAssignment) {
            freed.acked_until = ClusterTime::ZERO;
        }
        self.stamp(&mut freed, Epoch::NONE);
        self.counters.freed += 1;
        if freed.binding.kind == IaKind::Pd && self.format >= FORMAT_AS_REGISTERED {
            self.end_registrations_in(&freed, out);
        }
        let shared = Arc::new(freed.clone());
        let pool = freed.pool;
        self.put_lease(freed);
        out.emit(Audience::Relationship(relationship), StoreEvent::Lease(shared));
        self.forget_oldest_free(pool, out);
    }
}

/// Whether an operator has freed the lease, overriding the wait for this terminated session.
fn is_overridden(session: &Session, lease: &Lease) -> bool {
    lease.state == LeaseState::PendingFree && session.is_terminated()
}

/// R6: a session superseded before an assignment was created cannot have extended it.
pub(super) fn could_have_extended(session: &Session, lease: &Lease) -> bool {
    session.superseded_by.is_none() || lease.created <= session.superseded_index
}

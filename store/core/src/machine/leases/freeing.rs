//! R2: leases that ended become free, by the acknowledgements of sessions or by their certain death.
//!
//! When a lease ends (expired, released, reset), every session of its relationship is told. The version of its record
//! is the log index at which it ended. The lease becomes free when every session that could have extended it has
//! acknowledged that index, after all its own earlier updates, or is dead for certain.
//!
//! A session that was superseded before the holding began could not have extended the lease. Once it has read that it
//! was superseded, it extends no lease that was created later (R6). Before that, it cannot have read of the lease.
//!
//! Each relationship has two queues (`queues`). In one, leases become free in the order of log indexes, as the
//! acknowledged indexes (watermarks) pass them. The other has the leases that a gone session has not acknowledged. Each
//! of these has a reminder for the moment at which that session is dead for certain.

use crate::machine::command::FORMAT_AS_REGISTERED;
use crate::machine::due::Due;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::sessions::Session;
use crate::machine::{Machine, STEP_MAX};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, IaKind, LogIndex, Prefix, RelationshipId, UpdateSeq};
use std::sync::Arc;

impl Machine {
    /// The sessions that could have extended leases of a relationship: all sessions of its members, with three
    /// exceptions. A session of which no batch was taken knows no cluster time and can promise nothing. A session that
    /// stopped cleanly has told all its promises. So has a session that acknowledged that its frontend left.
    fn extenders(&self, relationship: RelationshipId) -> impl Iterator<Item = &Session> {
        self.sessions.values().filter(move |s| {
            !s.closed
                && s.applied_sequence > UpdateSeq(0)
                && self.may_tell(relationship, s)
                && !is_off(Mechanism::Watermarks)
        })
    }

    /// R2: whether a lease that ended may be given to any client. Every session that could have extended it must have
    /// acknowledged the end, or be dead for certain.
    fn may_free(&self, lease: &Lease, relationship: RelationshipId) -> bool {
        let Some(pool) = self.pools.get(&lease.pool) else { return true };
        if self.time < self.held_for_old_promises(lease) {
            // Sessions of an old cluster may have extended it, and nothing is known of them here.
            return false;
        }
        // The queue waits for every present session. This check must do the same, or nodes would free the lease at
        // different log indexes.
        self.extenders(relationship)
            .filter(|s| !s.is_gone() || self.may_know(relationship, s, lease))
            .filter(|s| could_have_extended(s, lease) && !is_overridden(s, lease))
            .all(|s| s.acked_index >= lease.version || self.is_dead(s, pool, lease.acked_until))
    }

    /// The moment at which the last gone session that holds an ended lease back is dead for certain. It may lie in the
    /// past. None if no gone session holds the lease back. All sessions of an old cluster count as one (FO-907).
    fn held_back_until(&self, lease: &Lease) -> Option<ClusterTime> {
        let pool = self.pools.get(&lease.pool)?;
        self.extenders(pool.pool.relationship)
            .filter(|s| s.is_gone() && s.acked_index < lease.version && could_have_extended(s, lease))
            .filter(|s| self.may_know(pool.pool.relationship, s, lease) && !is_overridden(s, lease))
            .map(|s| self.dead_moment(s, pool, lease.acked_until))
            .chain(Some(self.held_for_old_promises(lease)).filter(|held| lease.state_since < *held))
            .max()
    }

    /// When a lease becomes free if nobody extends it from now on and the present sessions acknowledge its end.
    pub(in crate::machine) fn free_at_latest(&self, lease: &Lease) -> ClusterTime {
        let ends = if lease.state.awaits_freeing() { self.time } else { self.lease_moment(lease.prefix) };
        let ended = Lease { version: self.applied, ..lease.clone() };
        self.held_back_until(&ended).map_or(ends, |held| held.max(ends))
    }

    /// The moment for the reminder of an ended lease. Never, if only acknowledgements have to come.
    pub(in crate::machine) fn free_moment(&self, prefix: Prefix) -> ClusterTime {
        self.leases
            .get(&prefix)
            .filter(|l| l.state.awaits_freeing())
            .and_then(|l| self.held_back_until(l))
            .unwrap_or(ClusterTime::NEVER)
    }

    /// Finds the ended leases that only gone sessions hold back, since all present ones have acknowledged the end.
    /// These wait for a moment from now on.
    ///
    /// Runs before `run_due`, so that a node with indexes rebuilt from rows acts at the same log index as a node that
    /// never restarted. Runs again before leases are freed, because `run_due` may have ended more leases, or forgotten
    /// a session that held leases back.
    pub(in crate::machine) fn sort_out_held_back(&mut self) {
        for relationship in self.leases.queues.relationships() {
            let present = self.present_watermark(relationship);
            for prefix in self.leases.queues.search(relationship, present) {
                let held = self.leases.get(&prefix).filter(|l| self.held_back_until(l).is_some()).cloned();
                if let Some(lease) = held {
                    self.hold_back(&lease, relationship);
                }
            }
        }
    }

    /// Has an ended lease wait until the gone sessions that hold it back are dead for certain.
    fn hold_back(&mut self, lease: &Lease, relationship: RelationshipId) {
        let until = self.held_back_until(lease).unwrap_or(ClusterTime::NEVER);
        self.leases.queues.hold_back(relationship, (lease.version, lease.prefix));
        self.due.remind(until, Due::Free(lease.prefix));
    }

    /// The log index up to which all present sessions have acknowledged. If no session is present, every index counts
    /// as acknowledged.
    fn present_watermark(&self, relationship: RelationshipId) -> LogIndex {
        let present = self.extenders(relationship).filter(|s| !s.is_gone());
        present.map(|s| s.acked_index).min().unwrap_or(LogIndex(u64::MAX))
    }

    /// Frees the leases that are acknowledged, in the order in which they ended. Sets `more_to_free` if some are left
    /// that could be freed at once.
    pub(in crate::machine) fn free_watermarked(&mut self, out: &mut Applied) {
        self.more_to_free = false;
        for relationship in self.leases.queues.relationships() {
            let present = self.present_watermark(relationship);
            for _ in 0..STEP_MAX {
                let Some(prefix) = self.leases.queues.next(relationship, present) else { break };
                match self.leases.get(&prefix).cloned() {
                    Some(lease) if !self.may_free(&lease, relationship) => {
                        self.hold_back(&lease, relationship)
                    }
                    _ => self.free(prefix, relationship, out),
                }
            }
            self.more_to_free |= self.leases.queues.next(relationship, present).is_some();
            self.leases.queues.drop_if_empty(relationship);
        }
    }

    /// A session is now gone, or a gone session now holds back fewer leases. Has the ended leases of its relationships
    /// looked at again.
    pub(in crate::machine) fn look_again(&mut self, epoch: Epoch) {
        let Some(frontend) = self.sessions.get(&epoch).map(|s| s.frontend.clone()) else { return };
        let relationships: Vec<RelationshipId> = self.relationships_of(&frontend).collect();
        for relationship in relationships {
            self.look_again_at(relationship);
        }
    }

    /// Has the ended leases of a relationship looked at again.
    pub(in crate::machine) fn look_again_at(&mut self, relationship: RelationshipId) {
        self.leases.queues.search_again(relationship);
    }

    /// The members of relationships have changed. Has all ended leases looked at again.
    pub(in crate::machine) fn look_again_everywhere(&mut self) {
        self.leases.queues.search_all_again();
    }

    /// Looks at one lease again, because gone sessions may be dead for certain by now. True if the lease became free.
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
        // A present session holds the lease back, perhaps a new one. The lease is looked at again once that session has
        // acknowledged.
        self.leases.queues.await_again(relationship, (lease.version, prefix));
        false
    }

    /// Frees a lease. The next client begins a new holding, so `acked_until` is reset (R2).
    fn free(&mut self, prefix: Prefix, relationship: RelationshipId, out: &mut Applied) {
        let Some(lease) = self.leases.get(&prefix) else { return };
        let mut freed = lease.as_ref().clone();
        freed.state = LeaseState::Free;
        freed.state_since = self.time;
        if !is_off(Mechanism::AcknowledgedPerHolding) {
            freed.acked_until = ClusterTime::ZERO;
        }
        self.stamp(&mut freed, Epoch::NONE);
        self.counters.freed += 1;
        if freed.binding.kind == IaKind::Pd && self.format >= FORMAT_AS_REGISTERED {
            self.end_registrations_in(&freed, out);
        }
        let told = Arc::new(freed.clone());
        let pool = freed.pool;
        self.put_lease(freed);
        out.tell(Audience::Relationship(relationship), StoreEvent::Lease(told));
        self.forget_oldest_free(pool, out);
    }
}

/// An operator has freed the lease, and said that sessions which are gone count for nothing.
fn is_overridden(session: &Session, lease: &Lease) -> bool {
    lease.state == LeaseState::PendingFree && session.is_gone()
}

/// R6: a session that was superseded before a holding began cannot have extended it.
pub(super) fn could_have_extended(session: &Session, lease: &Lease) -> bool {
    session.superseded_by.is_none() || lease.born <= session.superseded_index
}

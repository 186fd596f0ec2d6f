//! A session's extension, acknowledgements and clean stop, and the transitions that its timer triggers (R4).

use super::eviction::{evict_if_due, eviction_time};
use crate::machine::format::STEP_MAX;
use crate::machine::outcome::Applied;
use crate::machine::rules::deadlines::fixed::max_fixed_expiry;
use crate::machine::rules::deadlines::leases::{active_watermark, blocked_until};
use crate::machine::rules::deadlines::sessions::{deadline_of, full_expiry, may_extend};
use crate::machine::rules::leases::reclaim::defer_lease;
use crate::machine::rules::membership::pools_of;
use crate::machine::tables::{
    Activity, Cluster, LeaseTable, PoolTable, RangeTable, ReservationTable, Session, SessionTable,
    Timer, Timers,
};
use leasehold_model::session::SessionBatch;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, RelationshipId};

/// The tables that a session's transitions touch: they close or free its ranges, and requeue the ended leases that
/// wait for it.
pub(crate) struct SessionWriter<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a mut SessionTable,
    pub(crate) pools: &'a PoolTable,
    pub(crate) ranges: &'a mut RangeTable,
    pub(crate) leases: &'a mut LeaseTable,
    pub(crate) reservations: &'a ReservationTable,
    pub(crate) timers: &'a mut Timers,
    pub(crate) activity: &'a mut Activity,
}

impl SessionWriter<'_> {
    /// R4: restarts a session's autonomy period if that is still allowed, and returns whether it was.
    pub(crate) fn extend(&mut self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else {
            return false;
        };
        let extends = may_extend(self.cluster, self.sessions, self.pools, session);
        let time = self.cluster.time;
        if extends && let Some(session) = self.sessions.get_mut(epoch) {
            session.extended_at = time;
        }
        extends
    }

    /// Records that the session has seen all events up to an index, after its own earlier updates (R2). The index is
    /// capped at the last applied one.
    pub(crate) fn acknowledge_events(&mut self, epoch: Epoch, batch: &SessionBatch) {
        let bound = self.cluster.applied;
        let Some(session) = self.sessions.get_mut(epoch) else {
            return;
        };

        let before = session.acked_index;
        let acked = before.max(batch.acked_index.min(bound));
        let unblocks = session.is_terminated() && acked > before;
        session.acked_index = acked;

        if acked > before && self.pools.crosses_limit_change(before, acked) {
            self.on_deadline_change(epoch);
        } else if unblocks {
            self.rescan_for_session(epoch);
        }
    }

    /// Handles a clean stop (R4). All promises have been reported, so there is nothing to wait for.
    pub(crate) fn close(&mut self, epoch: Epoch, out: &mut Applied) {
        if let Some(session) = self.sessions.get_mut(epoch) {
            session.closed = true;
        }

        self.withdraw_ranges(epoch, self.range_step(), out);
        self.rescan_for_session(epoch);
        self.schedule_session(epoch);
    }

    /// Runs a session's due transitions: ending at its deadline, reopening its ranges per pool on full expiry,
    /// eviction if superseded, and finally deletion. Returns how much of the entry's [`STEP_MAX`] it used.
    pub(crate) fn session_due(&mut self, epoch: Epoch, out: &mut Applied) -> usize {
        let Some(session) = self.sessions.get(&epoch) else {
            out.record_violation("a session with a due transition is missing");
            return 0;
        };

        let mut changed = false;
        if !session.is_terminated()
            && !session.closed
            && self.cluster.time >= deadline_of(self.sessions, self.pools, session)
        {
            if let Some(session) = self.sessions.get_mut(epoch) {
                session.ended = true;
            }
            self.withdraw_ranges(epoch, self.range_step(), out);
            // From now on it blocks ended leases as a terminated session.
            self.rescan_for_session(epoch);
            self.defer_blocked_leases();
            changed = true;
        }

        let reopened = self.reopen_expired_ranges(epoch, self.range_step(), out);
        if reopened == self.range_step() {
            // More ranges may be left, so the rest of the transitions wait for the next entry.
            self.schedule_session(epoch);
            return STEP_MAX;
        }

        changed |= reopened > 0;
        changed |= evict_if_due(self.cluster, self.sessions, self.pools, self.leases, epoch);

        if self.can_delete_session(epoch) {
            self.rescan_for_session(epoch);
            self.sessions.forget(epoch);
            return 1;
        }

        self.schedule_session(epoch);
        usize::from(changed)
    }

    /// Moves ended leases that only terminated sessions still block to the timer-driven queue.
    pub(crate) fn defer_blocked_leases(&mut self) {
        for relationship in self.leases.queues.relationships() {
            let watermark = active_watermark(self.cluster, self.sessions, relationship);
            for prefix in self.leases.queues.scan(relationship, watermark) {
                let held = self.leases.get(&prefix).filter(|l| {
                    blocked_until(self.cluster, self.sessions, self.pools, l).is_some()
                });
                if let Some(lease) = held {
                    defer_lease(
                        self.cluster,
                        self.sessions,
                        self.pools,
                        self.leases,
                        self.timers,
                        &lease,
                        relationship,
                    );
                }
            }
        }
    }

    /// Schedules a rescan of the ended leases in a session's relationships, after it has terminated or come to block
    /// fewer leases.
    pub(crate) fn rescan_for_session(&mut self, epoch: Epoch) {
        let Some(frontend) = self.sessions.get(&epoch).map(|s| s.frontend.clone()) else {
            return;
        };
        let relationships: Vec<RelationshipId> =
            self.sessions.relationships_of(&frontend).collect();
        for relationship in relationships {
            self.leases.rescan_relationship(relationship);
        }
    }

    /// When the first of a terminated session's ranges reopens.
    fn next_reopening(&self, epoch: Epoch) -> ClusterTime {
        let Some(session) = self.sessions.get(&epoch) else {
            return ClusterTime::NEVER;
        };
        self.ranges
            .pools_owned_in(epoch)
            .into_iter()
            .filter_map(|p| self.pools.get(&p))
            .map(|p| full_expiry(self.cluster, session, p, ClusterTime::ZERO))
            .min()
            .unwrap_or(ClusterTime::NEVER)
    }

    /// Whether a session was superseded or removed and all its promises have run out. Other frontends' latest
    /// sessions are kept for display.
    fn can_delete_session(&self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else {
            return false;
        };
        is_obsolete(session) && self.cluster.time >= self.final_expiry(session)
    }

    /// When a session has fully expired for every lease.
    fn final_expiry(&self, session: &Session) -> ClusterTime {
        if session.closed {
            return ClusterTime::ZERO;
        }

        let acked = self.leases.acked_until_max();
        pools_of(self.sessions, self.pools, &session.frontend)
            .map(|p| full_expiry(self.cluster, session, p, acked))
            .fold(
                max_fixed_expiry(self.cluster, self.reservations, session),
                ClusterTime::max,
            )
    }

    /// When `session_due` next has work to do.
    pub(crate) fn next_session_timer(&self, epoch: Epoch) -> ClusterTime {
        let Some(session) = self.sessions.get(&epoch) else {
            return ClusterTime::NEVER;
        };
        if !session.closed && !session.is_terminated() {
            return deadline_of(self.sessions, self.pools, session);
        }
        if session.closed && self.ranges.owned_from(epoch, None).next().is_some() {
            // Its deletion waits for its last range. `withdraw_remaining_ranges` reschedules it.
            return ClusterTime::NEVER;
        }

        let deletion = if is_obsolete(session) {
            self.final_expiry(session)
        } else {
            ClusterTime::NEVER
        };
        let eviction = eviction_time(self.cluster, self.sessions, self.pools, session);
        self.next_reopening(epoch).min(deletion).min(eviction)
    }

    /// Schedules a timer for a session's next transition.
    pub(super) fn schedule_session(&mut self, epoch: Epoch) {
        self.timers
            .schedule(self.next_session_timer(epoch), Timer::Session(epoch));
    }

    pub(crate) fn schedule_sessions(&mut self) {
        let sessions: Vec<Epoch> = self.sessions.keys().copied().collect();
        for epoch in sessions {
            self.schedule_session(epoch);
        }
    }

    /// Updates everything that depends on a session's deadline.
    pub(super) fn on_deadline_change(&mut self, epoch: Epoch) {
        self.rescan_for_session(epoch);
        self.schedule_session(epoch);
    }
}

fn is_obsolete(session: &Session) -> bool {
    session.superseded_by.is_some() || session.knows_until.is_some()
}

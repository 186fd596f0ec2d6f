//! Session deadlines, extension, clean stops and full expiry (R4).

use super::Session;
use crate::machine::Machine;
use crate::machine::network::PoolState;
use crate::machine::outcome::Applied;
use crate::machine::timers::Timer;
use leasehold_proto::lifetimes::full_expiry;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId};
use std::time::Duration;

impl Machine {
    /// R4: whether a session may be extended. It must be the current session of a configured frontend, not closed,
    /// and must never have passed its deadline.
    pub(in crate::machine) fn may_extend(&self, session: &Session) -> bool {
        let is_past = session.is_terminated() || self.time >= self.deadline_of(session);
        let allowed =
            !is_past || (is_off(Mechanism::NoExtensionPastDeadline) && session.superseded_by.is_none());
        allowed && !session.closed && self.is_extendable(session)
    }

    pub(super) fn extend(&mut self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return false };
        let extends = self.may_extend(session);
        let time = self.time;
        if extends && let Some(session) = self.sessions.get_mut(epoch) {
            session.extended_at = time;
        }
        extends
    }

    /// Handles a clean stop (R4). All promises have been reported, so there is nothing to wait for.
    pub(super) fn close(&mut self, epoch: Epoch, out: &mut Applied) {
        if let Some(session) = self.sessions.get_mut(epoch) {
            session.closed = true;
        }
        self.release_ranges_of(epoch, out);
        self.rescan_for_session(epoch);
        self.schedule_session(epoch);
    }

    /// The time after which a session can no longer be extended, based on the shortest autonomy among its pools. A
    /// session without pools cannot assign leases and has no deadline.
    ///
    /// The shortest autonomy applies because sessions are extended as a whole. A later extension could revive the
    /// session's right to ranges of that pool which the store has already reopened.
    pub(super) fn deadline_of(&self, session: &Session) -> ClusterTime {
        let autonomies = self.pools_of(&session.frontend).map(|p| p.limits_for(session.acked_index).autonomy);
        let autonomy = autonomies.min().unwrap_or(Duration::MAX);
        deadline(session, autonomy)
    }

    /// The pools whose leases a frontend may know, retired ones included.
    pub(in crate::machine) fn pools_of<'a>(
        &'a self,
        frontend: &'a FrontendId,
    ) -> impl Iterator<Item = &'a PoolState> {
        self.pools.values().filter(move |p| self.is_member(p.pool.relationship, frontend))
    }

    /// R4: when every promise that a session may have made for a lease has run out. `acked_until` is the lease's, or
    /// zero for an unrecorded address.
    pub(in crate::machine) fn full_expiry(
        &self,
        session: &Session,
        pool: &PoolState,
        acked_until: ClusterTime,
    ) -> ClusterTime {
        if session.closed {
            return ClusterTime::ZERO;
        }
        let limits = pool.limits_for(session.acked_index);
        let deadline = deadline(session, limits.autonomy);
        let acked_until = session.knows_until.map_or(acked_until, |known| known.min(acked_until));
        full_expiry(session.extended_at, deadline, acked_until, limits.mclt, &self.timing())
    }

    /// R4: whether a session has fully expired for a lease or address. Regardless of the time, it must first have
    /// been closed or terminated.
    pub(in crate::machine) fn is_fully_expired(
        &self,
        session: &Session,
        pool: &PoolState,
        acked_until: ClusterTime,
    ) -> bool {
        (session.closed || session.is_terminated())
            && self.time >= self.full_expiry(session, pool, acked_until)
    }

    /// Runs a session's due transitions: ending at its deadline, reopening its ranges per pool on full expiry,
    /// eviction if superseded, and finally deletion. Returns whether anything changed.
    pub(in crate::machine) fn session_due(&mut self, epoch: Epoch, out: &mut Applied) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return false };
        let mut changed = false;
        if !session.is_terminated() && !session.closed && self.time >= self.deadline_of(session) {
            if let Some(session) = self.sessions.get_mut(epoch) {
                session.ended = true;
            }
            self.close_ranges_of(epoch, out);
            // From now on it blocks ended leases as a terminated session.
            self.rescan_for_session(epoch);
            self.defer_blocked_leases();
            changed = true;
        }
        changed |= self.reopen_expired_ranges(epoch, out);
        changed |= self.evict_if_due(epoch);
        if self.can_delete_session(epoch) {
            self.rescan_for_session(epoch);
            self.sessions.forget(epoch);
            return true;
        }
        self.schedule_session(epoch);
        changed
    }

    /// Whether a session was superseded or removed and all its promises have run out. Other frontends' latest
    /// sessions are kept for display.
    fn can_delete_session(&self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return false };
        is_obsolete(session) && self.time >= self.final_expiry(session)
    }

    /// When a session has fully expired for every lease.
    fn final_expiry(&self, session: &Session) -> ClusterTime {
        if session.closed {
            return ClusterTime::ZERO;
        }
        let acked = self.leases.acked_until_max();
        self.pools_of(&session.frontend)
            .map(|p| self.full_expiry(session, p, acked))
            .fold(self.max_fixed_expiry(session), ClusterTime::max)
    }

    /// When `session_due` next has work to do.
    pub(in crate::machine) fn next_session_timer(&self, epoch: Epoch) -> ClusterTime {
        let Some(session) = self.sessions.get(&epoch) else { return ClusterTime::NEVER };
        if !session.closed && !session.is_terminated() {
            return self.deadline_of(session);
        }
        let deletion = if is_obsolete(session) { self.final_expiry(session) } else { ClusterTime::NEVER };
        self.next_reopening(epoch).min(deletion).min(self.eviction_time(session))
    }

    /// Schedules a timer for a session's next transition.
    pub(super) fn schedule_session(&mut self, epoch: Epoch) {
        self.timers.schedule(self.next_session_timer(epoch), Timer::Session(epoch));
    }

    pub(in crate::machine) fn schedule_sessions(&mut self) {
        let sessions: Vec<Epoch> = self.sessions.keys().copied().collect();
        for epoch in sessions {
            self.schedule_session(epoch);
        }
    }
}

fn is_obsolete(session: &Session) -> bool {
    session.superseded_by.is_some() || session.knows_until.is_some()
}

/// R4: when a session's autonomy ends in pools with this autonomy.
fn deadline(session: &Session, autonomy: Duration) -> ClusterTime {
    let granted = if autonomy == Duration::MAX { ClusterTime::NEVER } else { session.extended_at + autonomy };
    session.autonomy_ended().map_or(granted, |ended| granted.min(ended))
}

//! The life of a session: its deadline and extension, clean stops, and from when it is dead for certain (R4).

use super::Session;
use crate::machine::Machine;
use crate::machine::due::Due;
use crate::machine::network::PoolState;
use crate::machine::outcome::Applied;
use leasehold_proto::lifetimes::dead_at;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, FrontendId};
use std::time::Duration;

impl Machine {
    /// R4: whether the store may extend a session. It must be the current session of a frontend that the configuration
    /// names, not closed, and not past its deadline. A session that was once past its deadline is never extended again.
    pub(in crate::machine) fn may_extend(&self, session: &Session) -> bool {
        let is_past = session.is_gone() || self.time >= self.deadline_of(session);
        let may = !is_past || (is_off(Mechanism::NoExtensionPastDeadline) && session.superseded_by.is_none());
        may && !session.closed && self.is_extendable(session)
    }

    pub(super) fn extend(&mut self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return false };
        let extends = self.may_extend(session);
        let time = self.time;
        if extends && let Some(session) = self.sessions.change(epoch) {
            session.extended_at = time;
        }
        extends
    }

    /// Ends a session's autonomy now (R4). After a clean stop the store waits for nothing, since all promises were
    /// told.
    pub(super) fn close(&mut self, epoch: Epoch, out: &mut Applied) {
        if let Some(session) = self.sessions.change(epoch) {
            session.closed = true;
        }
        self.release_ranges_of(epoch, out);
        self.look_again(epoch);
        self.schedule_session(epoch);
    }

    /// The cluster time from which a session is never extended again. It follows from the shortest autonomy among the
    /// pools of its relationships. Without a pool the session cannot give leases, and has no deadline.
    ///
    /// The shortest autonomy applies because sessions are extended as a whole. A later extension could revive the
    /// session's right to ranges of that pool which the store has already reopened.
    pub(super) fn deadline_of(&self, session: &Session) -> ClusterTime {
        let of_pools = self.pools_of(&session.frontend).map(|p| p.spans_for(session.acked_index).autonomy);
        let autonomy = of_pools.min().unwrap_or(Duration::MAX);
        deadline(session, autonomy)
    }

    /// The pools whose leases a frontend may know, retired ones included.
    pub(in crate::machine) fn pools_of<'a>(
        &'a self,
        frontend: &'a FrontendId,
    ) -> impl Iterator<Item = &'a PoolState> {
        self.pools.values().filter(move |p| self.is_member(p.pool.relationship, frontend))
    }

    /// R4: the moment from which no promise of a session about a lease can be in force. `acked_until` is that of the
    /// lease, or zero for an address without a record.
    pub(in crate::machine) fn dead_moment(
        &self,
        session: &Session,
        pool: &PoolState,
        acked_until: ClusterTime,
    ) -> ClusterTime {
        if session.closed {
            return ClusterTime::ZERO;
        }
        let spans = pool.spans_for(session.acked_index);
        let deadline = deadline(session, spans.autonomy);
        let acked_until = session.knows_until.map_or(acked_until, |known| known.min(acked_until));
        dead_at(session.extended_at, deadline, acked_until, spans.mclt, &self.timing())
    }

    /// R4: whether a session is dead for certain for one lease or address of a pool. A session that may still be
    /// extended is not dead, however late this is judged: it must first be ended.
    pub(in crate::machine) fn is_dead(
        &self,
        session: &Session,
        pool: &PoolState,
        acked_until: ClusterTime,
    ) -> bool {
        (session.closed || session.is_gone()) && self.time >= self.dead_moment(session, pool, acked_until)
    }

    /// Does what is due for a session. It ends at its deadline. Then its ranges open, pool by pool, as it is dead for
    /// certain. If it was superseded, it is shut out. At last its row is forgotten. True if something changed.
    pub(in crate::machine) fn session_due(&mut self, epoch: Epoch, out: &mut Applied) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return false };
        let mut acted = false;
        if !session.is_gone() && !session.closed && self.time >= self.deadline_of(session) {
            if let Some(session) = self.sessions.change(epoch) {
                session.ended = true;
            }
            self.close_ranges_of(epoch, out);
            // From this moment on, the session counts as gone when it holds leases back.
            self.look_again(epoch);
            self.sort_out_held_back();
            acted = true;
        }
        acted |= self.reopen_ranges_of_dead(epoch, out);
        acted |= self.shut_out_if_due(epoch);
        if self.forgettable(epoch) {
            self.look_again(epoch);
            self.sessions.forget(epoch);
            return true;
        }
        self.schedule_session(epoch);
        acted
    }

    /// Whether a session can be forgotten: all its promises are over, and it was superseded or removed. The latest
    /// session of each other frontend stays, so that it can be shown.
    fn forgettable(&self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return false };
        is_not_shown(session) && self.time >= self.last_matter_of(session)
    }

    /// The moment from which a session does not matter for any lease.
    fn last_matter_of(&self, session: &Session) -> ClusterTime {
        if session.closed {
            return ClusterTime::ZERO;
        }
        let acked = self.leases.acked_until_max();
        self.pools_of(&session.frontend)
            .map(|p| self.dead_moment(session, p, acked))
            .fold(self.all_fixed_over(session), ClusterTime::max)
    }

    /// The earliest moment at which `session_due` has something to do.
    pub(in crate::machine) fn session_moment(&self, epoch: Epoch) -> ClusterTime {
        let Some(session) = self.sessions.get(&epoch) else { return ClusterTime::NEVER };
        if !session.closed && !session.is_gone() {
            return self.deadline_of(session);
        }
        let forgetting =
            if is_not_shown(session) { self.last_matter_of(session) } else { ClusterTime::NEVER };
        self.next_reopening(epoch).min(forgetting).min(self.shut_out_moment(session))
    }

    /// Adds a reminder for a session's next moment.
    pub(super) fn schedule_session(&mut self, epoch: Epoch) {
        self.due.remind(self.session_moment(epoch), Due::Session(epoch));
    }

    pub(in crate::machine) fn schedule_sessions(&mut self) {
        let sessions: Vec<Epoch> = self.sessions.keys().copied().collect();
        for epoch in sessions {
            self.schedule_session(epoch);
        }
    }
}

fn is_not_shown(session: &Session) -> bool {
    session.superseded_by.is_some() || session.knows_until.is_some()
}

/// R4: when a session's autonomy ends in pools with this autonomy.
fn deadline(session: &Session, autonomy: Duration) -> ClusterTime {
    let granted = if autonomy == Duration::MAX { ClusterTime::NEVER } else { session.extended_at + autonomy };
    session.autonomy_ended().map_or(granted, |ended| granted.min(ended))
}

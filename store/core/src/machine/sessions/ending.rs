//! Ending a session's autonomy early (R4): its deadline becomes now, if it is later.
//!
//! Owns two of the three cases: the proof of a newer session on the same host (R6), and an operator's `declare-down`
//! with its withdrawal, which `frontend remove` includes. The third, a clean stop, is in `life::close`. Whether a
//! frontend is heard is judged by the leader, which refuses `declare-down` for one that is. Once its autonomy has
//! ended, a session is never extended again and its ranges are closed. It is dead for certain when everything that it
//! may have promised until now is over. Its late updates are taken until then.

use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use crate::machine::outcome::{Applied, DeclareRefusal, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::session::HostProof;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, FrontendId};

/// R6: whether the process that showed the proof `held` is gone, because the process that shows `now` has the lock. Two
/// proofs with the same count come from the same process, whose messages may arrive late.
fn is_gone(held: &HostProof, now: &HostProof) -> bool {
    held.boot_id == now.boot_id && held.lock_id == now.lock_id && held.holding < now.holding
}

impl Machine {
    /// R6: the session `by` holds the lock now. This proves that all earlier sessions of its frontend with the same
    /// lock are gone.
    pub(super) fn prove_gone(&mut self, by: Epoch, host: HostProof) {
        let Some(frontend) = self.sessions.get(&by).map(|s| s.frontend.clone()) else { return };
        let time = self.time;
        let gone: Vec<Epoch> = self
            .sessions
            .iter()
            .filter(|(epoch, s)| {
                **epoch < by
                    && s.frontend == frontend
                    && s.proven_gone.is_none()
                    && s.host.is_some_and(|held| is_gone(&held, &host))
            })
            .map(|(epoch, _)| *epoch)
            .collect();
        let known = (self.format >= FORMAT_WAITS_END).then(|| self.leases.acked_until_max());
        for epoch in gone {
            if let Some(session) = self.sessions.change(epoch) {
                session.proven_gone = Some(time);
                session.knows_until = session.knows_until.or(known);
            }
            self.deadline_moved(epoch);
        }
    }

    /// R4: an operator says that a frontend is down. Ends all its sessions up to `newest`, which the operator can have
    /// meant.
    ///
    /// Newer sessions are spared because the frontend has restarted since the leader's check and is serving.
    pub(in crate::machine) fn declare_down(
        &mut self,
        frontend: &FrontendId,
        newest: Epoch,
        out: &mut Applied,
    ) -> Outcome {
        let mut all = self.sessions_of(frontend);
        all.retain(|epoch| *epoch <= newest);
        if all.is_empty() {
            return Outcome::DeclareRefused(DeclareRefusal::NoSession);
        }
        let left: Vec<Epoch> = all
            .into_iter()
            .filter(|e| self.sessions.get(e).is_some_and(|s| !s.closed && s.declared_down.is_none()))
            .filter(|e| !self.is_past_declaring(*e))
            .collect();
        if left.is_empty() {
            return Outcome::DeclareRefused(DeclareRefusal::NothingLeft);
        }
        let time = self.time;
        for epoch in &left {
            if let Some(session) = self.sessions.change(*epoch) {
                session.declared_down = Some(time);
                session.ended = true;
            }
            self.close_ranges_of(*epoch, out);
            self.deadline_moved(*epoch);
        }
        Outcome::Declared(left)
    }

    /// An operator says that a frontend never comes back. Its sessions are declared down, and learn of no lease any
    /// more.
    pub(in crate::machine) fn remove_frontend(
        &mut self,
        frontend: &FrontendId,
        newest: Epoch,
        out: &mut Applied,
    ) -> Outcome {
        if self.names(frontend) {
            return Outcome::DeclareRefused(DeclareRefusal::Configured);
        }
        let mut all = self.sessions_of(frontend);
        all.retain(|epoch| *epoch <= newest);
        if all.is_empty() {
            return Outcome::DeclareRefused(DeclareRefusal::NoSession);
        }
        // Some may have stopped cleanly, or be declared down already.
        let _nothing_left = self.declare_down(frontend, newest, out);
        if self.draining.remove(frontend) {
            self.touch(RowKey::Draining);
        }
        let known = self.leases.acked_until_max();
        for epoch in &all {
            if let Some(session) = self.sessions.change(*epoch) {
                session.knows_until = Some(session.knows_until.unwrap_or(known));
            }
            self.deadline_moved(*epoch);
        }
        Outcome::Declared(all)
    }

    /// Takes a declaration back, as long as nothing followed from it: the old deadline is in force again.
    pub(in crate::machine) fn withdraw_down(&mut self, frontend: &FrontendId, out: &mut Applied) -> Outcome {
        let mut declared = self.sessions_of(frontend);
        declared.retain(|e| self.sessions.get(e).is_some_and(|s| s.declared_down.is_some()));
        if declared.is_empty() {
            return Outcome::DeclareRefused(DeclareRefusal::NotDeclared);
        }
        if declared.iter().any(|e| self.is_dead_somewhere(*e)) {
            return Outcome::DeclareRefused(DeclareRefusal::TooLate);
        }
        for epoch in &declared {
            if let Some(session) = self.sessions.change(*epoch) {
                session.declared_down = None;
                // A superseded session that learns nothing more stays so. For the newest one this undoes a removal.
                session.knows_until = session.superseded_by.and(session.knows_until);
            }
            let past = self.sessions.get(epoch).is_some_and(|s| self.time >= self.deadline_of(s));
            if let Some(session) = self.sessions.change(*epoch) {
                session.ended = past;
            }
            self.reopen_for_owner(*epoch, out);
            self.deadline_moved(*epoch);
        }
        Outcome::Declared(declared)
    }

    /// Whether a session is superseded and dead for certain. To declare it down would have no effect, and would only
    /// prevent that the declaration can be withdrawn.
    fn is_past_declaring(&self, epoch: Epoch) -> bool {
        self.sessions.get(&epoch).is_some_and(|s| {
            s.superseded_by.is_some()
                && self.pools_of(&s.frontend).all(|p| self.is_dead(s, p, ClusterTime::ZERO))
        })
    }

    fn sessions_of(&self, frontend: &FrontendId) -> Vec<Epoch> {
        self.sessions.iter().filter(|(_, s)| s.frontend == *frontend).map(|(epoch, _)| *epoch).collect()
    }

    /// Whether others may already have got something from a session's ranges. This is possible as soon as the session
    /// is dead for certain for addresses without a record, which comes before all other cases.
    fn is_dead_somewhere(&self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return true };
        self.pools_of(&session.frontend).any(|p| self.is_dead(session, p, ClusterTime::ZERO))
    }

    /// Opens the ranges of a session for it again, if the session is still current and not past its deadline.
    fn reopen_for_owner(&mut self, epoch: Epoch, out: &mut Applied) {
        if self.sessions.get(&epoch).is_some_and(|s| !s.is_gone()) {
            self.set_closed(epoch, false, out);
        }
    }

    /// Updates everything that depends on a session's deadline, because the deadline changed.
    pub(super) fn deadline_moved(&mut self, epoch: Epoch) {
        self.look_again(epoch);
        self.schedule_session(epoch);
    }
}

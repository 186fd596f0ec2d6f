//! Ends a session's autonomy early (R4), on a same-host proof from a newer session (R6) or an operator's
//! `declare-down` or `frontend remove`. Clean stops are in `lifecycle`. The leader, not this module, refuses
//! `declare-down` for a live frontend.
//!
//! The session is never extended again and its ranges are closed. Its late updates are accepted until it fully
//! expires, when everything that it may have promised so far has run out.

use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use crate::machine::outcome::{Applied, DeclareRefusal, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::session::HostProof;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId};

/// R6: whether `now` proves that the process that sent `held` has terminated, by holding the same lock later. Equal
/// counts come from the same process, whose messages may be delayed.
fn proves_termination(held: &HostProof, now: &HostProof) -> bool {
    held.boot_id == now.boot_id && held.lock_id == now.lock_id && held.generation < now.generation
}

impl Machine {
    /// R6: marks the frontend's earlier sessions as terminated if they used the lock that `by` now holds.
    pub(super) fn apply_host_proof(&mut self, by: Epoch, host: HostProof) {
        let Some(frontend) = self.sessions.get(&by).map(|s| s.frontend.clone()) else { return };
        let time = self.time;
        let terminated: Vec<Epoch> = self
            .sessions
            .iter()
            .filter(|(epoch, s)| {
                **epoch < by
                    && s.frontend == frontend
                    && s.proven_terminated.is_none()
                    && s.host.is_some_and(|held| proves_termination(&held, &host))
            })
            .map(|(epoch, _)| *epoch)
            .collect();
        let known = (self.format >= FORMAT_WAITS_END).then(|| self.leases.acked_until_max());
        for epoch in terminated {
            if let Some(session) = self.sessions.get_mut(epoch) {
                session.proven_terminated = Some(time);
                session.knows_until = session.knows_until.or(known);
            }
            self.on_deadline_change(epoch);
        }
    }

    /// R4: ends all of a frontend's sessions up to `newest` at an operator's request.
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
        let remaining: Vec<Epoch> = all
            .into_iter()
            .filter(|e| self.sessions.get(e).is_some_and(|s| !s.closed && s.declared_down.is_none()))
            .filter(|e| !self.is_superseded_and_expired(*e))
            .collect();
        if remaining.is_empty() {
            return Outcome::DeclareRefused(DeclareRefusal::NothingLeft);
        }
        let time = self.time;
        for epoch in &remaining {
            if let Some(session) = self.sessions.get_mut(*epoch) {
                session.declared_down = Some(time);
                session.ended = true;
            }
            self.close_ranges_of(*epoch, out);
            self.on_deadline_change(*epoch);
        }
        Outcome::Declared(remaining)
    }

    /// Permanently removes a frontend. Its sessions are declared down and learn of no further leases.
    pub(in crate::machine) fn remove_frontend(
        &mut self,
        frontend: &FrontendId,
        newest: Epoch,
        out: &mut Applied,
    ) -> Outcome {
        if self.is_configured(frontend) {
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
            if let Some(session) = self.sessions.get_mut(*epoch) {
                session.knows_until = Some(session.knows_until.unwrap_or(known));
            }
            self.on_deadline_change(*epoch);
        }
        Outcome::Declared(all)
    }

    /// Withdraws a declaration that has had no consequences yet, restoring the original deadline.
    pub(in crate::machine) fn withdraw_down(&mut self, frontend: &FrontendId, out: &mut Applied) -> Outcome {
        let mut declared = self.sessions_of(frontend);
        declared.retain(|e| self.sessions.get(e).is_some_and(|s| s.declared_down.is_some()));
        if declared.is_empty() {
            return Outcome::DeclareRefused(DeclareRefusal::NotDeclared);
        }
        if declared.iter().any(|e| self.is_expired_in_any_pool(*e)) {
            return Outcome::DeclareRefused(DeclareRefusal::TooLate);
        }
        for epoch in &declared {
            if let Some(session) = self.sessions.get_mut(*epoch) {
                session.declared_down = None;
                // Undoes a removal for the newest session. A superseded session keeps its limit.
                session.knows_until = session.superseded_by.and(session.knows_until);
            }
            let past = self.sessions.get(epoch).is_some_and(|s| self.time >= self.deadline_of(s));
            if let Some(session) = self.sessions.get_mut(*epoch) {
                session.ended = past;
            }
            self.reopen_for_owner(*epoch, out);
            self.on_deadline_change(*epoch);
        }
        Outcome::Declared(declared)
    }

    /// Whether a session is superseded and fully expired. Declaring it down would only make the declaration
    /// impossible to withdraw.
    fn is_superseded_and_expired(&self, epoch: Epoch) -> bool {
        self.sessions.get(&epoch).is_some_and(|s| {
            s.superseded_by.is_some()
                && self.pools_of(&s.frontend).all(|p| self.is_fully_expired(s, p, ClusterTime::ZERO))
        })
    }

    fn sessions_of(&self, frontend: &FrontendId) -> Vec<Epoch> {
        self.sessions.iter().filter(|(_, s)| s.frontend == *frontend).map(|(epoch, _)| *epoch).collect()
    }

    /// Whether a session's ranges may already have been reassigned. That is possible once it has fully expired for
    /// unrecorded addresses, which is the earliest case.
    fn is_expired_in_any_pool(&self, epoch: Epoch) -> bool {
        let Some(session) = self.sessions.get(&epoch) else { return true };
        self.pools_of(&session.frontend).any(|p| self.is_fully_expired(session, p, ClusterTime::ZERO))
    }

    /// Returns a session's closed ranges to it, if it is still current and within its deadline.
    fn reopen_for_owner(&mut self, epoch: Epoch, out: &mut Applied) {
        if self.sessions.get(&epoch).is_some_and(|s| !s.is_terminated()) {
            self.set_closed(epoch, false, out);
        }
    }

    /// Updates everything that depends on a session's deadline.
    pub(super) fn on_deadline_change(&mut self, epoch: Epoch) {
        self.rescan_for_session(epoch);
        self.schedule_session(epoch);
    }
}

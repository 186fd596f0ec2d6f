//! Opens and resumes sessions, and dispatches their messages after the Welcome.

use super::connection::{Connection, ConnectionId, Load, Progress, Proposal, Stream, Token};
use super::eviction::has_ended;
use super::hosts;
use super::state::{ManagerOutput, SessionManager};
use crate::machine::{Command, Machine, SessionOrigin, SessionView};
use leasehold_model::session::{
    FromStore, Hello, RefusalReason, StoreEvent, StreamEntry, ToStore, Welcome,
};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How long a previously serving frontend still counts as serving while it reloads its leases.
const RELOAD_GRACE: Duration = Duration::from_millis(300);

impl SessionManager {
    pub(super) fn handle_hello(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        hello: Hello,
        machine: &Machine,
    ) {
        let frontend = hello.frontend.clone();
        self.add_connection(now, id, &hello, machine);

        // A rolled-back log soon reaches its old length again, so count only entries that the frontend can have seen.
        let sent = if self.survivors.welcomed.contains(&frontend) {
            machine.applied()
        } else {
            self.survivors.inherited
        };
        let evidence = if is_off(Mechanism::SavedPosition) {
            hello.previous.as_deref().cloned()
        } else {
            hello.last_session()
        };
        let origin = evidence.as_ref().map_or(SessionOrigin::Own, |session| {
            machine.origin_of(&frontend, session, sent)
        });

        if let (SessionOrigin::Unknown { .. }, Some(session)) = (origin, evidence) {
            // Only a commit can tell data loss from a stale leader. In both cases, a Welcome would make the frontend
            // forget acknowledgements that it has received (FO-905).
            let report = Command::ReportSession {
                frontend,
                session: Box::new(session),
                sent,
            };
            self.propose(now, id, Proposal::Report, report);
            return;
        }

        if origin == SessionOrigin::Lost || machine.is_rolled_back() {
            self.refuse_after_data_loss(id, machine);
            return;
        }

        // Another site's epoch may equal one of this cluster's.
        let own_epoch = match origin {
            SessionOrigin::Unrelated => Epoch::NONE,
            _ => hello.resume_epoch,
        };
        if !self.admits(id, own_epoch, machine) {
            self.refuse_unknown_frontend(id, &frontend);
            return;
        }

        if hello.resume_epoch.is_none() {
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.opening = Some(Box::new(hello));
            }
            self.continue_opening(now, id, machine);
            return;
        }

        if origin != SessionOrigin::Own {
            let detail = format!(
                "session {} was opened before the cluster was restored or replaced",
                hello.resume_epoch
            );
            self.refuse(id, RefusalReason::UnknownSession, &detail);
            return;
        }

        match machine.session(hello.resume_epoch) {
            None => self.refuse_evicted(id, hello.resume_epoch, machine),
            Some(session) if session.frontend != frontend => {
                let detail = format!(
                    "session {} belongs to frontend `{}`",
                    hello.resume_epoch, session.frontend
                );
                self.refuse(id, RefusalReason::Forbidden, &detail);
            }
            Some(_) => {
                let resume = self.can_resume(&hello).then_some(hello.resume_index);
                self.welcome(now, id, hello.resume_epoch, resume, machine);
            }
        }
    }

    /// Tracks a connection from its Hello on.
    fn add_connection(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        hello: &Hello,
        machine: &Machine,
    ) {
        let previous = hello.previous.as_deref();
        let has_handover = previous.is_some_and(|session| {
            [session.cluster, session.handover_from]
                .iter()
                .any(|id| !id.is_none() && machine.predecessors().contains(id))
        });
        let connection = Connection {
            frontend: hello.frontend.clone(),
            awaits_survivors: self.survivors.must_precede(previous, machine),
            has_handover,
            opening: None,
            stream: None,
            in_flight: 0,
            waiting_since: now,
            may_give_up_until: now,
            inquiries: VecDeque::new(),
        };
        self.connections.insert(id, connection);

        if self.survivors.wait_until.is_some() {
            self.survivors.seen.insert(hello.frontend.clone());
        }
    }

    /// Whether a connection's frontend may have this session. After a restore, one that the configuration does not
    /// list may connect to hand over, because it may have a newer configuration.
    pub(super) fn admits(&self, id: ConnectionId, epoch: Epoch, machine: &Machine) -> bool {
        let Some(connection) = self.connections.get(&id) else {
            return false;
        };

        let frontend = &connection.frontend;
        machine.admits(frontend, epoch)
            || connection.has_handover && machine.expects_handover(frontend)
    }

    /// The frontend keeps its state, continues to serve and retries.
    pub(super) fn refuse_after_data_loss(&mut self, id: ConnectionId, machine: &Machine) {
        let cause = if machine.is_rolled_back() {
            "it was rolled back to an earlier state"
        } else {
            "it is not the cluster that this frontend has served"
        };
        let detail = format!(
            "the store has lost data ({cause}): leave this frontend running and run `leasehold recover`"
        );
        self.refuse(id, RefusalReason::Forbidden, &detail);
    }

    /// Refuses a frontend that is not in the configuration, so that it receives neither the configuration nor the
    /// cluster's secret. The frontend retries automatically.
    pub(super) fn refuse_unknown_frontend(&mut self, id: ConnectionId, frontend: &FrontendId) {
        let detail = format!(
            "frontend `{frontend}` is not in the network configuration: add it to a [[relationship]] or \
             to [auto]; no restart is needed"
        );
        self.refuse(id, RefusalReason::Forbidden, &detail);
    }

    /// Whether the stream can resume: the session must have finished loading, and the history must hold every entry
    /// since.
    fn can_resume(&self, hello: &Hello) -> bool {
        hello.loaded
            && self.history.reaches_back_to(hello.resume_index)
            && self
                .joined
                .get(&hello.frontend)
                .is_none_or(|since| *since <= hello.resume_index)
    }

    pub(super) fn propose(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        proposal: Proposal,
        command: Command,
    ) {
        self.last_token += 1;
        let token = Token(self.last_token);
        let is_report = matches!(proposal, Proposal::Report);
        self.tokens.insert(token, (id, proposal));

        if let Some(connection) = self.connections.get_mut(&id) {
            connection.record_proposal(now);
            // A report is the evidence that the others wait for, so it is never held.
            if connection.awaits_survivors && !is_report {
                return self.survivors.held.push((token, command));
            }
        }

        self.out.push(ManagerOutput::Propose { token, command });
    }

    /// Sends a Welcome on this connection and closes any older connection of the same session.
    pub(super) fn welcome(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        epoch: Epoch,
        resume: Option<LogIndex>,
        machine: &Machine,
    ) {
        let session = match machine.session(epoch) {
            Some(session) if !machine.is_evicted(epoch) => session,
            _ => {
                self.refuse_evicted(id, epoch, machine);
                return;
            }
        };

        // The configuration may have changed since the Hello.
        if !self.admits(id, epoch, machine) {
            self.refuse_unknown_frontend(id, &session.frontend);
            return;
        }

        if let Some(older) = self.by_epoch.get(&epoch).copied().filter(|o| *o != id) {
            self.close(older);
        }
        self.by_epoch.insert(epoch, id);
        self.survivors.welcomed.insert(session.frontend.clone());

        // Most loads take milliseconds. A takeover for so short a time would make the partner answer messages that
        // this frontend has already answered.
        let served_before =
            session.applied_sequence.0 > 0 && self.liveness.is_live(&session.frontend);
        let reloads_until = (resume.is_none() && served_before).then(|| now + RELOAD_GRACE);
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.stream = Some(Stream {
                epoch,
                welcomed_at: now,
                catching_up: resume,
                load: resume.is_none().then(|| Load::first(machine)),
                paused: false,
                reloads_until,
                sent_liveness: BTreeMap::new(),
                sent_traces: Vec::new(),
                heartbeat: None,
                draining: Progress {
                    applied: session.applied_sequence,
                    at: now,
                },
            });
        }

        match resume {
            Some(index) => self.welcome_resumed(id, &session, index, machine),
            None => self.welcome_with_load(id, &session, machine),
        }

        if session.current && !session.closed {
            // A resumed session was already serving. A new one has no state yet and reports when it is ready.
            match resume {
                Some(_) => self.liveness.mark_live(&session.frontend, now),
                None if reloads_until.is_some() => {}
                None => self.liveness.mark_down(&session.frontend),
            }
        }

        self.send_liveness(id);
        self.send_traces(id);
        // A short backlog is sent immediately.
        self.send_next_chunk(id, machine);
    }

    fn welcome_resumed(
        &mut self,
        id: ConnectionId,
        session: &SessionView,
        index: LogIndex,
        machine: &Machine,
    ) {
        let welcome = Welcome {
            cluster: machine.cluster_id(),
            epoch: session.epoch,
            index,
            resumed: true,
            hosts_follow: false,
            applied_sequence: session.applied_sequence,
            applied_nonce: session.applied_nonce,
            network: self.history.network_at(index, machine.network()),
            supersedes: Epoch::NONE,
            draining: self.was_draining(index, &session.frontend, machine),
            // These are the current values, not those as of `index`. Replaying the remaining events converges on the
            // same values.
            reconfigure_secret: machine.reconfigure_secret().cloned(),
            reconfigure_commands: machine.reconfigure_requests(),
        };
        self.out
            .push(ManagerOutput::Send(id, FromStore::Welcome(welcome)));
    }

    fn welcome_with_load(&mut self, id: ConnectionId, session: &SessionView, machine: &Machine) {
        let epoch = session.epoch;
        let applied = machine.applied();
        let superseded_by = if session.current {
            None
        } else {
            newest_session(machine, &session.frontend)
        };

        // The session may have missed its `Superseded` event, so resend it under the last applied index. Nothing
        // above that index has been sent yet.
        let index = match superseded_by {
            Some(_) => LogIndex(applied.0.saturating_sub(1)),
            None => applied,
        };

        let welcome = Welcome {
            cluster: machine.cluster_id(),
            epoch,
            index,
            resumed: false,
            hosts_follow: machine.has_hosts(),
            applied_sequence: session.applied_sequence,
            applied_nonce: session.applied_nonce,
            network: machine.network().cloned(),
            supersedes: unclean_predecessor(machine, epoch),
            draining: machine.is_draining(&session.frontend),
            reconfigure_secret: machine.reconfigure_secret().cloned(),
            reconfigure_commands: machine.reconfigure_requests(),
        };
        self.out
            .push(ManagerOutput::Send(id, FromStore::Welcome(welcome)));

        if let Some(by) = superseded_by {
            let at = session.superseded_index;
            let entry = StreamEntry {
                index: applied,
                events: vec![StoreEvent::Superseded { by, at }],
            };
            self.out
                .push(ManagerOutput::Send(id, FromStore::Entry(entry)));
        }
    }

    /// Whether a frontend was draining as of the resume index. Later changes arrive on the stream.
    fn was_draining(&self, index: LogIndex, frontend: &FrontendId, machine: &Machine) -> bool {
        let now = machine.is_draining(frontend);
        let changed = self
            .history
            .above(index)
            .flat_map(|e| e.events.iter())
            .find_map(|e| match e.event {
                StoreEvent::Draining { on } if machine.concerns_frontend(e.audience, frontend) => {
                    Some(!on)
                }
                _ => None,
            });
        changed.unwrap_or(now)
    }

    /// Handles a message that a connection sends after its Hello.
    pub(super) fn handle_session_message(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        message: ToStore,
        machine: &Machine,
    ) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let Some(stream) = connection.stream.as_ref() else {
            self.refuse(
                id,
                RefusalReason::Protocol,
                "unexpected message before Welcome",
            );
            return;
        };

        let epoch = stream.epoch;
        let frontend = connection.frontend.clone();
        let sent = stream.catching_up.unwrap_or(machine.applied());
        match message {
            _ if machine.is_rolled_back() => self.refuse_after_data_loss(id, machine),
            ToStore::Batch(batch) if batch.epoch == epoch => {
                let proposal = Proposal::Batch {
                    closing: batch.closing,
                };
                self.propose(now, id, proposal, Command::Session(batch));
            }
            // The frontend was removed from the configuration, has acknowledged that, and has nothing left to report.
            ToStore::Heartbeat(_) if !self.admits(id, epoch, machine) => {
                self.refuse_unknown_frontend(id, &frontend);
            }
            ToStore::Heartbeat(heartbeat) if heartbeat.epoch == epoch => {
                self.handle_heartbeat(now, id, &frontend, heartbeat, machine);
                let successor_ended = has_ended_successor(machine, &frontend, epoch);
                let response = FromStore::HeartbeatAck {
                    log_index: sent,
                    successor_ended,
                };
                self.out.push(ManagerOutput::Send(id, response));
            }
            ToStore::FetchClient { link, duid } => {
                // Omit leases of other relationships: the frontend would receive no updates for them.
                let leases = machine
                    .leases_of_client(link, &duid)
                    .filter(|lease| machine.pool_concerns(lease.pool, &frontend))
                    .collect();
                let response = FromStore::ClientLeases {
                    link,
                    duid,
                    leases,
                    index: machine.applied(),
                };
                self.out.push(ManagerOutput::Send(id, response));
            }
            // The response must not be newer than the events sent so far.
            ToStore::HostRequest { .. } if stream.catching_up.is_some() => {}
            ToStore::HostRequest { tag, keys } => {
                self.out.push(ManagerOutput::Send(
                    id,
                    FromStore::Load(hosts::requested(machine, tag, &keys)),
                ));
            }
            // The shell asks the outside system, and runs searches.
            ToStore::HostQueries(_) | ToStore::Unserved(_) => {}
            ToStore::Trace(report) => self.traces.record_report(&frontend, report),
            ToStore::Inquire(inquiry) => self.queue_inquiry(id, inquiry),
            ToStore::Referral(referral) => self.forward_referral(id, referral, machine),
            ToStore::Denied(inquiry) => self.forward_denial(id, inquiry, machine),
            ToStore::Batch(_)
            | ToStore::JournalBatch(_)
            | ToStore::Heartbeat(_)
            | ToStore::Hello(_) => {
                self.refuse(
                    id,
                    RefusalReason::Protocol,
                    "the message belongs to a different session",
                );
            }
        }
    }

    /// Called when a session's closing batch has been applied. Its partner may take over immediately.
    pub(super) fn handle_clean_stop(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };

        let frontend = connection.frontend.clone();
        let newer = connection
            .stream
            .as_ref()
            .is_some_and(|s| self.has_newer(&frontend, s.epoch));
        if !newer {
            self.liveness.mark_down(&frontend);
        }
    }

    /// Whether a newer session of the same frontend is connected.
    pub(super) fn has_newer(&self, frontend: &FrontendId, epoch: Epoch) -> bool {
        let above = (std::ops::Bound::Excluded(epoch), std::ops::Bound::Unbounded);
        let mut newer = self.by_epoch.range(above);
        newer.any(|(_, id)| {
            self.connections
                .get(id)
                .is_some_and(|c| c.frontend == *frontend)
        })
    }
}

/// Whether a session was superseded by one that has stopped cleanly, was declared down, or is past its deadline.
fn has_ended_successor(machine: &Machine, frontend: &FrontendId, epoch: Epoch) -> bool {
    if machine.session(epoch).is_none_or(|session| session.current) {
        return false;
    }

    let mut current = machine
        .sessions()
        .filter(|s| s.current && s.frontend == *frontend);
    current.next().is_some_and(|s| has_ended(&s))
}

fn newest_session(machine: &Machine, frontend: &FrontendId) -> Option<Epoch> {
    machine
        .sessions()
        .filter(|s| s.frontend == *frontend)
        .map(|s| s.epoch)
        .max()
}

/// The session that this one superseded, if it did not stop cleanly and its record still exists.
fn unclean_predecessor(machine: &Machine, epoch: Epoch) -> Epoch {
    let mut superseded = machine
        .sessions()
        .filter(|s| s.superseded_by == Some(epoch) && !s.closed);
    superseded.next().map_or(Epoch::NONE, |s| s.epoch)
}

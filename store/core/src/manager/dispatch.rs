//! The entry points of the session manager: changes of leadership, messages, applied entries, outcomes and time.

use super::connection::{Connection, ConnectionId, Proposal, Token};
use super::eviction::has_ended;
use super::state::{ManagerOutput, SessionManager};
use super::survivors::Survivors;
use crate::machine::{Applied, Event, Machine, Outcome, SessionView};
use leasehold_model::session::{FromStore, RefusalReason, Refused, StoreEvent, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex};
use std::sync::Arc;
use std::time::Duration;

/// How long a frontend stays live while it is disconnected and searching for a new leader. Allows time to try
/// unreachable nodes first.
const RECONNECT_GRACE: Duration = Duration::from_secs(4);

impl SessionManager {
    /// Resets the manager after a restart or snapshot replaced the state machine. Earlier entries cannot be replayed.
    pub fn on_restored(&mut self, machine: &Machine) {
        self.become_follower(self.leader_address.clone());
        self.history.clear();
        self.history.init_floor(machine.applied());
        self.joined.clear();
        self.network = machine.network().cloned();
    }

    /// Starts serving sessions. Call once this node is the leader and has applied all previously committed entries.
    pub fn become_leader(&mut self, now: LocalTime, machine: &Machine) {
        self.leading = true;
        self.leader_address = None;

        let wait_until = Some(now + self.settings.survivor_wait);
        self.survivors = Survivors {
            wait_until,
            inherited: machine.applied(),
            has_inherited_sessions: machine.sessions().next().is_some(),
            ..Survivors::default()
        };

        self.history.init_floor(machine.applied());
        self.network = machine.network().cloned();

        // Do not presume a frontend live if it stopped cleanly, was declared down, is past its deadline or never had
        // a session, because its partner would keep deferring to it.
        let serves = |s: &SessionView| s.current && !has_ended(s);
        self.liveness
            .presume_live(machine.sessions().filter(serves).map(|s| s.frontend), now);

        let others: Vec<FrontendId> = machine
            .sessions()
            .map(|s| s.frontend)
            .chain(self.partners())
            .collect();
        for frontend in &others {
            self.liveness.track(frontend);
        }

        // The next heartbeats rebuild link and relay state.
        self.links.clear();
        self.relays.clear();
        self.broadcast_liveness();
    }

    /// Closes all connections and refuses new ones, because this node is not the leader.
    pub fn become_follower(&mut self, leader_address: Option<String>) {
        self.leading = false;
        self.leader_address = leader_address;

        let ids: Vec<ConnectionId> = self.connections.keys().copied().collect();
        for id in ids {
            self.refuse_not_leader(id);
        }

        self.tokens.clear();
        self.liveness.clear();
        self.links.clear();
        self.relays.clear();
        self.traces.clear();
    }

    /// Handles a message. A connection's first message must be a Hello whose name the shell has authenticated.
    pub fn receive(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        message: ToStore,
        machine: &Machine,
    ) {
        if !self.leading {
            self.refuse_not_leader(id);
            return;
        }

        match (message, self.connections.contains_key(&id)) {
            (ToStore::Hello(hello), false) => self.handle_hello(now, id, hello, machine),
            (ToStore::Hello(_), true) => self.refuse(id, RefusalReason::Protocol, "a second Hello"),
            (_, false) => self.refuse(
                id,
                RefusalReason::Protocol,
                "the first message must be a Hello",
            ),
            (ToStore::JournalBatch(batch), true) => self.handle_journal_batch(now, id, batch),
            (message, true) => self.handle_session_message(now, id, message, machine),
        }

        self.release_held(now, machine);
        self.broadcast_liveness();
    }

    /// Handles the loss of a connection that the manager did not close.
    pub fn on_disconnected(&mut self, now: LocalTime, id: ConnectionId) {
        let Some(connection) = self.remove(id) else {
            return;
        };

        let is_seeking_leader = connection.is_seeking_leader(now);

        // The end of an older session's connection says nothing about a frontend that has a newer
        // one.
        if let Some(stream) = connection.stream
            && !self.has_newer(&connection.frontend, stream.epoch)
        {
            if is_seeking_leader {
                self.liveness
                    .set_deadline(&connection.frontend, now + RECONNECT_GRACE);
            } else {
                self.liveness.mark_down(&connection.frontend);
            }
        }

        self.broadcast_liveness();
    }

    /// Handles an applied entry. Must be called for every entry in order, even on a follower.
    pub fn on_applied(
        &mut self,
        now: LocalTime,
        index: LogIndex,
        applied: &Applied,
        machine: &Machine,
    ) {
        let events: Arc<[Event]> = applied.events.iter().cloned().collect();
        self.history.push(index, &events, self.network.as_ref());

        // A session resumes at or after its acknowledgement. Any that needs more than the history holds reloads.
        let running = machine
            .sessions()
            .filter(|s| !s.closed && s.proven_terminated.is_none());
        self.history
            .trim(running.map(|s| s.acked_index).min().unwrap_or(index));

        let joined = self.update_network(index, &events, machine);
        if !self.leading || events.is_empty() {
            return;
        }

        let is_new_network = events
            .iter()
            .any(|e| matches!(e.event, StoreEvent::Network(_)));

        let connected: Vec<(Epoch, ConnectionId)> =
            self.by_epoch.iter().map(|(e, id)| (*e, *id)).collect();
        for (epoch, id) in connected {
            let Some(Connection { frontend, .. }) = self.connections.get(&id) else {
                continue;
            };

            if is_new_network && !self.admits(id, epoch, machine) {
                let frontend = frontend.clone();
                self.refuse_unknown_frontend(id, &frontend);
            } else if machine.is_evicted(epoch) && !self.needs_last_entry(id, epoch, &events) {
                self.refuse_evicted(id, epoch, machine);
            } else if joined.contains(frontend) {
                // The frontend needs leases that were not in its stream, so make it reconnect and load them.
                self.close(id);
            } else {
                self.send_entry(id, index, &events, machine);
            }
        }

        self.tick_detectors(now);
    }

    /// Handles a proposal's outcome. `Err` means that the command was lost or its outcome is unknown. The connection
    /// is then closed, and the frontend resends unacknowledged batches (FO-909).
    pub fn on_proposal_outcome(
        &mut self,
        now: LocalTime,
        token: Token,
        outcome: Result<Outcome, ()>,
        machine: &Machine,
    ) {
        let Some((id, proposal)) = self.tokens.remove(&token) else {
            return;
        };
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.record_outcome(now);

        match (proposal, outcome) {
            (_, Err(())) => self.close(id),
            (_, Ok(Outcome::DataLost)) => self.refuse_after_data_loss(id, machine),
            (Proposal::Report, Ok(_)) => self.close(id),
            (Proposal::Journal, Ok(_)) => {
                self.continue_opening(now, id, machine);
                self.release_held(now, machine);
            }
            (Proposal::Open, Ok(Outcome::SessionOpened(epoch))) => {
                self.welcome(now, id, epoch, None, machine)
            }
            (
                Proposal::Batch { closing },
                Ok(Outcome::BatchApplied(_) | Outcome::BatchRepeated { .. }),
            ) => {
                if closing {
                    self.handle_clean_stop(id);
                }
                self.resolve_inquiries(id, token, machine);
            }
            (Proposal::Batch { .. }, Ok(Outcome::UnknownSession)) => {
                let epoch = connection
                    .stream
                    .as_ref()
                    .map_or(Epoch::NONE, |stream| stream.epoch);
                self.refuse_evicted(id, epoch, machine);
            }
            (Proposal::Batch { .. }, Ok(Outcome::BatchOutOfOrder { applied })) => {
                let detail = format!("batch out of order: the last accepted batch is {applied}");
                self.refuse(id, RefusalReason::Protocol, &detail);
            }
            (_, Ok(_)) => self.refuse(
                id,
                RefusalReason::Protocol,
                "the cluster is still bootstrapping",
            ),
        }

        self.broadcast_liveness();
    }

    /// Checks liveness and sends the next load and replay chunks.
    pub fn tick(&mut self, now: LocalTime, machine: &Machine) {
        if !self.leading {
            return;
        }

        self.release_held(now, machine);
        self.tick_detectors(now);

        let ids: Vec<ConnectionId> = self
            .connections
            .iter()
            .filter(|(_, c)| c.wants_chunk())
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            self.send_next_chunk(id, machine);
        }
    }

    /// When to call [`Self::tick`]. `LocalTime::ZERO` means immediately, and `None` means that nothing is scheduled.
    #[must_use]
    pub fn next_deadline(&self) -> Option<LocalTime> {
        if !self.leading {
            return None;
        }
        if self.connections.values().any(Connection::wants_chunk) {
            return Some(LocalTime::ZERO);
        }
        let deadlines = [
            self.liveness.next_deadline(),
            self.links.next_deadline(),
            self.relays.next_deadline(),
            self.survivors.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Proposes the held commands, unless a frontend may yet connect with evidence of data loss or hand over.
    fn release_held(&mut self, now: LocalTime, machine: &Machine) {
        if self.survivors.wait_until.is_some_and(|until| until <= now) {
            self.survivors.wait_until = None;
        }

        let is_waiting = self.survivors.wait_until.is_some()
            && (machine.time() < machine.grants_held_until()
                || self.partners().any(|f| !self.survivors.seen.contains(&f)));
        if is_waiting {
            return;
        }

        for (token, command) in self.survivors.held.drain(..) {
            let is_connected = self
                .tokens
                .get(&token)
                .is_some_and(|(id, _)| self.connections.contains_key(id));
            if is_connected {
                self.out.push(ManagerOutput::Propose { token, command });
            } else {
                self.tokens.remove(&token);
            }
        }
    }

    /// All frontends in the configuration's relationships.
    fn partners(&self) -> impl Iterator<Item = FrontendId> {
        let relationships = self.network.iter().flat_map(|n| n.relationships.iter());
        relationships
            .flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary))
            .cloned()
    }

    /// Applies any new configuration in `events`. Returns the frontends that joined a relationship with existing
    /// leases.
    fn update_network(
        &mut self,
        index: LogIndex,
        events: &[Event],
        machine: &Machine,
    ) -> Vec<FrontendId> {
        let latest = events.iter().rev().find_map(|e| match &e.event {
            StoreEvent::Network(network) => Some(network),
            _ => None,
        });
        let Some(latest) = latest else {
            return Vec::new();
        };

        let mut joined = Vec::new();
        for relationship in &latest.relationships {
            let old = self
                .network
                .as_ref()
                .and_then(|n| n.relationship(relationship.id));
            if old.is_none() && !machine.has_leases_of(relationship.id) {
                continue;
            }

            let partners = std::iter::once(&relationship.primary).chain(&relationship.secondary);
            joined.extend(
                partners
                    .filter(|f| !old.is_some_and(|old| old.has_partner(f)))
                    .cloned(),
            );
        }

        for frontend in &joined {
            self.joined.insert(frontend.clone(), index);
        }
        self.network = Some(Arc::clone(latest));

        if self.leading {
            let partners: Vec<FrontendId> = self.partners().collect();
            for frontend in &partners {
                self.liveness.track(frontend);
            }
            let frontends = partners.into_iter().collect();
            self.links
                .retain(&frontends, |link| latest.link(link).is_some());
            self.relays.retain(&frontends);
            self.liveness.mark_changed();
        }
        joined
    }

    fn refuse_not_leader(&mut self, id: ConnectionId) {
        let refused = Refused {
            reason: RefusalReason::NotLeader,
            detail: match &self.leader_address {
                Some(address) => {
                    format!("this store node is not the leader; the last known leader is {address}")
                }
                None => "this store node is not the leader, and no leader is known".to_owned(),
            },
            leader_address: self.leader_address.clone(),
        };
        self.out
            .push(ManagerOutput::Send(id, FromStore::Refused(refused)));
        self.close(id);
    }
}

//! Passes leadership changes and frontends' messages to the session manager, and dispatches its outputs.
//!
//! Outputs are dispatched under the lock that produced them, so each connection's messages stay in order.

use std::time::Duration;

use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::event::ELECTED;
use leasehold_proto::time::LocalTime;
use leasehold_proto::trace::TracedClient;
use leasehold_proto::types::{FrontendId, LogIndex};
use leasehold_proto::v1::{self, WarningCode};
use leasehold_store_core::machine::Outcome;
use leasehold_store_core::manager::{
    ConnectionId, ElectionTimes, LeaderClock, ManagerOutput, Token, TraceId, TraceRefusal,
};
use tokio::sync::mpsc;

use super::Replica;
use super::lookups::Results;
use super::outbound::{Outbound, PushResult};
use crate::clock;
use crate::proposal::size;

/// Approximate size limit of the commands waiting to be proposed. They outlive the connections that sent them.
const WAITING_BYTES_MAX: usize = 256 << 20;

/// The queue's size is checked whenever it has grown by this many commands.
const SIZE_CHECK_EVERY: usize = 64;

impl Replica {
    /// Takes over as leader, in the term that began at `first_index`. `name` is this node's name.
    pub(crate) fn lead(
        &mut self,
        heard_ago: Option<Duration>,
        first_index: LogIndex,
        name: &str,
        term: u64,
    ) {
        let now = clock::now();

        // Each leader evaluates the states from scratch.
        self.states = Default::default();
        self.full_pools = Default::default();
        self.sampler = Default::default();

        let election = ElectionTimes {
            applied_at: self.applied_at,
            heard_ago,
            first_index,
        };
        self.clock = Some(LeaderClock::resume(&self.machine, election, now));
        self.manager.become_leader(now, &self.machine);
        self.record_event(name, ELECTED, &format!("term {term}"), false);
        self.dispatch_outputs();
        self.refresh_states();
    }

    pub(crate) fn follow(&mut self, leader_address: Option<String>) {
        self.clock = None;
        self.proposals.clear();
        self.pending_events.clear();
        self.audit_queue.reset_proposed();
        self.last_event_proposed = 0;
        self.frontend_processes.clear();
        self.dns.problems.lock().clear();
        for queue in self.node_file.lookups.values() {
            queue.lock().clear();
        }

        self.manager.become_follower(leader_address);
        self.subscribers.clear();
        self.dispatch_outputs();
        self.refresh_states();
    }

    /// Keeps a frontend's report, and records an event for each new reason why clients get no response.
    pub(crate) fn receive_report(&mut self, frontend: &FrontendId, process: v1::ProcessInfo) {
        let known = self
            .frontend_processes
            .remove(frontend)
            .unwrap_or_default()
            .coded_problems;
        for problem in process
            .coded_problems
            .iter()
            .filter(|problem| known.iter().all(|old| old.text != problem.text))
        {
            if matches!(
                problem.code(),
                WarningCode::RelayIgnored
                    | WarningCode::RelayStray
                    | WarningCode::ClientsUnanswered
            ) {
                self.record_event(frontend.as_str(), "clients unanswered", &problem.text, true);
            }
        }

        if let Some(activity) = &process.activity {
            self.start_counting(frontend, activity);
        }
        self.frontend_processes.insert(frontend.clone(), process);
    }

    /// Starts a trace. The first message on the receiver names `node`.
    pub(crate) fn trace(
        &mut self,
        client: TracedClient,
        node: &str,
    ) -> Result<(TraceId, mpsc::Receiver<v1::TraceAnswer>), TraceRefusal> {
        let connected = self.manager.latest_connections();
        let frontends = connected.keys().map(ToString::to_string).collect();

        let id = self.manager.start_trace(client)?;
        let responses = self.subscribers.add(
            id,
            v1::TraceStarted {
                node: node.to_owned(),
                frontends,
            },
        );
        self.dispatch_outputs();
        Ok((id, responses))
    }

    pub(crate) fn end_trace(&mut self, id: TraceId) {
        self.subscribers.remove(id);
        self.manager.end_trace(id);
        self.dispatch_outputs();
    }

    /// Registers a new connection.
    pub(crate) fn connect(&mut self, outbound: Outbound) -> ConnectionId {
        self.last_connection += 1;
        let id = ConnectionId(self.last_connection);
        self.connections.insert(id, outbound);
        id
    }

    pub(crate) fn receive(&mut self, id: ConnectionId, message: ToStore) {
        match message {
            _ if !self.connections.contains_key(&id) => {}
            ToStore::HostQueries(queries) if self.manager.has_session(id) => {
                let results = self.receive_queries(id, queries);
                self.send_results(results);
            }
            ToStore::Unserved(report) if self.manager.has_session(id) => {
                self.searches.deliver(id, report)
            }
            message => {
                self.manager
                    .receive(clock::now(), id, message, &self.machine);
                self.dispatch_outputs();
            }
        }
    }

    /// Sends the results of lookups, except to a frontend that is behind. Its clients will retransmit.
    pub(crate) fn send_results(&mut self, results: Results) {
        for (id, results) in results {
            self.send_unless_behind(id, FromStore::QueryResults(results));
        }
    }

    /// Sends a message that may be lost. Returns whether it was sent.
    pub(super) fn send_unless_behind(&mut self, id: ConnectionId, message: FromStore) -> bool {
        let has_room = self
            .connections
            .get(&id)
            .is_some_and(|outbound| !outbound.is_behind());
        if has_room {
            self.dispatch(ManagerOutput::Send(id, message));
            self.dispatch_outputs();
        }
        has_room
    }

    pub(crate) fn disconnected(&mut self, id: ConnectionId) {
        self.connections.remove(&id);
        self.manager.on_disconnected(clock::now(), id);
        self.dispatch_outputs();
    }

    /// Sends a final message to a connection that violated the protocol. The caller then disconnects it.
    pub(crate) fn reject(&mut self, id: ConnectionId, message: FromStore) {
        if let Some(outbound) = self.connections.get(&id) {
            outbound.push(message);
        }
    }

    /// Resumes loading after a connection's reader has caught up.
    pub(crate) fn resume(&mut self, id: ConnectionId) {
        self.manager.pause(id, false);
        self.wake.notify_one();
    }

    pub(crate) fn tick(&mut self, now: LocalTime) {
        self.manager.tick(now, &self.machine);
        self.dispatch_outputs();
    }

    /// Handles the outcomes of an entry that this node proposed. `Err` means that the outcome is unknown.
    pub(crate) fn proposed(
        &mut self,
        outcomes: impl Iterator<Item = (Token, Result<Outcome, ()>)>,
    ) {
        let now = clock::now();
        for (token, outcome) in outcomes {
            self.manager
                .on_proposal_outcome(now, token, outcome, &self.machine);
        }

        self.dispatch_outputs();
        for outbound in self.connections.values() {
            outbound.state.progress.notify_waiters();
        }
    }

    pub(super) fn dispatch_outputs(&mut self) {
        // Losing a connection during dispatch produces more outputs. The number of connections bounds this loop.
        loop {
            let mut outputs = std::mem::take(&mut self.outputs);
            self.manager.drain(&mut outputs);
            if outputs.is_empty() {
                self.outputs = outputs;
                break;
            }
            for output in outputs.drain(..) {
                self.dispatch(output);
            }
            self.outputs = outputs;
        }

        let mut trace_output = Vec::new();
        self.manager.drain_trace_output(&mut trace_output);
        for traced in trace_output {
            self.subscribers.deliver(traced);
        }

        self.refresh_states_if_due();
        let sooner = self
            .manager
            .next_deadline()
            .is_some_and(|deadline| deadline < self.next_wake);
        if !self.proposals.is_empty() || sooner {
            self.wake.notify_one();
        }
    }

    /// Drops all pending commands if they exceed `bytes_max`. Their frontends are disconnected and resend them;
    /// sequence numbers identify the batches that the store already has.
    fn limit_proposals(&mut self, bytes_max: usize) {
        let bytes: usize = self
            .proposals
            .iter()
            .map(|(_, command)| size(command).bytes)
            .sum();
        if bytes <= bytes_max {
            return;
        }

        let commands = self.proposals.len();
        // Log reference: The commit queue is full. Frontends resend the dropped updates. Check the store nodes'
        // disks and the network between them.
        tracing::warn!(
            event = "commits_overflow",
            commands,
            bytes,
            "the commit queue is full: dropping updates, which frontends will resend"
        );

        for (token, _) in std::mem::take(&mut self.proposals) {
            self.manager
                .on_proposal_outcome(clock::now(), token, Err(()), &self.machine);
        }
    }

    fn dispatch(&mut self, output: ManagerOutput) {
        match output {
            ManagerOutput::Propose { token, command } => {
                self.proposals.push_back((token, command));
                if self.proposals.len().is_multiple_of(SIZE_CHECK_EVERY) {
                    self.limit_proposals(WAITING_BYTES_MAX);
                }
            }
            ManagerOutput::Close(id) => {
                self.connections.remove(&id);
            }
            ManagerOutput::Send(id, message) => {
                let Some(outbound) = self.connections.get(&id) else {
                    return;
                };
                match outbound.push(message) {
                    PushResult::Queued => {}
                    PushResult::Pause => self.manager.pause(id, true),
                    PushResult::Lost { slow } => {
                        if slow {
                            // Log reference: A frontend was disconnected for reading too slowly, and will
                            // reconnect. If this repeats, check its load and its network connection.
                            tracing::warn!(
                                event = "frontend_too_slow",
                                connection = id.0,
                                "disconnected a frontend that was reading too slowly"
                            );
                        }
                        self.connections.remove(&id);
                        self.manager.on_disconnected(clock::now(), id);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_store_core::machine::Command;
    use leasehold_store_core::manager::ManagerSettings;
    use std::sync::Arc;

    #[test]
    fn proposal_queue_is_bounded() {
        let mut replica = Replica::new(ManagerSettings::default(), Arc::default());
        let waiting = || (0..100).map(|n| (Token(n), Command::Rebalance));
        replica.proposals.extend(waiting());
        replica.limit_proposals(WAITING_BYTES_MAX);
        assert_eq!(replica.proposals.len(), 100);
        replica.limit_proposals(size(&Command::Rebalance).bytes * 99);
        assert!(replica.proposals.is_empty());
    }
}

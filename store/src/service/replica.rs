//! [`Replica`] owns the machine and the session manager. Raft applies entries to it, and the services read it.
//!
//! The manager's outputs are dispatched under the lock that produced them, so each connection's messages stay in
//! order. An entry that this binary cannot apply is never counted as applied.

use super::audit::AuditQueue;
use super::clock;
use super::leader::size;
use super::leases::{EntryStamp, RecentChanges};
use super::outbound::{Outbound, PushResult};
use super::traces::Subscribers;
use crate::history::{AppliedChanges, Clocks, History};
use crate::raft::{self, Replicated, SideRecord};
use leasehold_proto::session::{FromStore, ToStore};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::trace::TracedClient;
use leasehold_proto::types::{FrontendId, LogIndex, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, CommandBatch, FORMAT_VERSION, Machine, Outcome, lease_of_row};
use leasehold_store_core::manager::{
    ConnectionId, FullPools, LeaderClock, ManagerOutput, ManagerSettings, RelationshipStates, SessionManager,
    Token, TraceId, TraceOutput, TraceRefusal,
};
use leasehold_store_core::row::{Row, RowError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};

/// Approximate size limit of the commands waiting to be proposed. They outlive the connections that sent them.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// The queue's size is checked whenever it has grown by this many commands.
const SIZE_CHECK_EVERY: usize = 64;

/// Maximum interval between evaluations of the relationship states.
pub(super) const STATES_INTERVAL: Duration = Duration::from_secs(1);

/// If a leader's clock is at most this far behind its predecessor's, the log's wall-clock time is clamped to keep the
/// history in order. A larger step is treated as a clock correction.
const CLOCK_BEHIND_MAX_MS: u64 = 60_000;

/// The machine, session manager and connections of one node.
pub(crate) struct Replica {
    pub(super) machine: Machine,
    pub(super) manager: SessionManager,
    pub(super) states: RelationshipStates,
    pub(super) full_pools: FullPools,
    /// Events that are not proposed yet.
    pub(super) pending_events: VecDeque<v1::EventRow>,
    /// The number that the last proposed event will get.
    pub(super) last_event_proposed: u64,
    pub(super) audit_queue: AuditQueue,
    /// The process information last reported by each frontend.
    pub(super) frontend_processes: BTreeMap<FrontendId, v1::ProcessInfo>,
    pub(super) history: Option<Arc<History>>,
    pub(super) recent: RecentChanges,
    /// While a lease listing is being collected, the leases that have changed since it started.
    pub(super) changed_leases: Option<BTreeSet<Prefix>>,
    /// Notified when DNS updates are pending.
    pub(super) dns_wake: Arc<Notify>,
    /// Leader only: the error that is stalling each zone's updates.
    pub(super) zone_problems: BTreeMap<String, String>,
    /// Wall-clock time of the last applied entry; 0 if unknown.
    last_unix_ms: u64,
    /// The session manager's count of liveness and link changes when `states` was last refreshed.
    liveness_seen: u64,
    refreshed_at: LocalTime,
    /// Set while this node is the leader.
    pub(super) clock: Option<LeaderClock>,
    /// Commands waiting to be proposed, in order for each connection.
    pub(super) proposals: VecDeque<(Token, Command)>,
    connections: BTreeMap<ConnectionId, Outbound>,
    last_connection: u64,
    outputs: Vec<ManagerOutput>,
    subscribers: Subscribers,
    traced: Vec<TraceOutput>,
    pub(super) wake: Arc<Notify>,
    /// When the leader task is next scheduled to wake.
    pub(super) next_wake: LocalTime,
    fatal_error: watch::Sender<Option<String>>,
}

/// The replica as shared by the services. It is locked only briefly.
pub(super) type SharedReplica = Arc<Mutex<Replica>>;

/// Locks the replica. A panic under the lock makes Raft stop the node. Until then the state may still be read.
pub(super) fn lock(replica: &Mutex<Replica>) -> MutexGuard<'_, Replica> {
    replica.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Replica {
    /// An empty replica. `wake` is notified when the leader's task has something to do.
    pub(super) fn new(settings: ManagerSettings, wake: Arc<Notify>) -> Self {
        Self {
            machine: Machine::default(),
            manager: SessionManager::new(settings),
            states: RelationshipStates::default(),
            full_pools: FullPools::default(),
            pending_events: VecDeque::new(),
            audit_queue: AuditQueue::default(),
            frontend_processes: BTreeMap::new(),
            last_event_proposed: 0,
            history: None,
            recent: RecentChanges::default(),
            changed_leases: None,
            dns_wake: Arc::default(),
            zone_problems: BTreeMap::new(),
            last_unix_ms: 0,
            liveness_seen: 0,
            refreshed_at: LocalTime::ZERO,
            clock: None,
            proposals: VecDeque::new(),
            connections: BTreeMap::new(),
            last_connection: 0,
            outputs: Vec::new(),
            subscribers: Subscribers::default(),
            traced: Vec::new(),
            wake,
            next_wake: LocalTime::NEVER,
            fatal_error: watch::Sender::new(None),
        }
    }

    /// Receives the reason if an entry cannot be applied.
    pub(super) fn fatal_error(&self) -> watch::Receiver<Option<String>> {
        self.fatal_error.subscribe()
    }

    /// The current cluster time on the leader; elsewhere, the time of the last applied entry.
    pub(super) fn time(&self) -> ClusterTime {
        self.clock.map_or(self.machine.time(), |c| c.stamp(clock::now()).max(self.machine.time()))
    }

    /// The wall-clock time for the next entry.
    pub(super) fn unix_ms_for_entry(&self) -> u64 {
        let now = clock::unix_ms();
        if self.last_unix_ms.saturating_sub(now) > CLOCK_BEHIND_MAX_MS {
            now
        } else {
            now.max(self.last_unix_ms)
        }
    }

    /// The timestamps of the last applied entry, if its wall-clock time is known.
    pub(super) fn last_clocks(&self) -> Option<Clocks> {
        (self.last_unix_ms > 0).then(|| Clocks { time: self.machine.time(), unix_ms: self.last_unix_ms })
    }

    /// The incarnation of the cluster, and the index of the last entry applied.
    fn position(&self) -> (u32, u64) {
        (self.machine.cluster().map_or(0, |(_, incarnation)| incarnation.into()), self.machine.applied().0)
    }

    /// The last entry applied.
    pub(super) fn revision(&self) -> v1::Revision {
        let (incarnation, index) = self.position();
        v1::Revision { incarnation, index }
    }

    fn entry_stamp(&self) -> EntryStamp {
        let (incarnation, index) = self.position();
        EntryStamp { incarnation, index, time: self.machine.time(), unix_ms: self.last_unix_ms }
    }

    /// Takes over as leader. `name` is this node's name.
    pub(super) fn lead(&mut self, now: LocalTime, name: &str, term: u64) {
        // Each leader evaluates the states from scratch.
        (self.states, self.full_pools) = Default::default();
        self.clock = Some(LeaderClock::start(self.machine.time(), now));
        self.manager.become_leader(now, &self.machine);
        self.record_event(name, "leads", &format!("term {term}"), false);
        self.dispatch_outputs();
        self.refresh_states();
    }

    pub(super) fn follow(&mut self, leader_address: Option<String>) {
        self.clock = None;
        self.proposals.clear();
        self.pending_events.clear();
        self.audit_queue.reset_proposed();
        self.last_event_proposed = 0;
        self.frontend_processes.clear();
        self.zone_problems.clear();
        self.manager.become_follower(leader_address);
        self.subscribers.clear();
        self.dispatch_outputs();
        self.refresh_states();
    }

    /// Starts a trace. The first message on the receiver names `node`.
    pub(super) fn trace(
        &mut self,
        client: TracedClient,
        node: &str,
    ) -> Result<(TraceId, mpsc::Receiver<v1::TraceAnswer>), TraceRefusal> {
        let id = self.manager.start_trace(client)?;
        let frontends = self.manager.connected().iter().map(ToString::to_string).collect();
        let responses = self.subscribers.add(id, v1::TraceStarted { node: node.to_owned(), frontends });
        self.dispatch_outputs();
        Ok((id, responses))
    }

    pub(super) fn end_trace(&mut self, id: TraceId) {
        self.subscribers.remove(id);
        self.manager.end_trace(id);
        self.dispatch_outputs();
    }

    /// Registers a new connection.
    pub(super) fn connect(&mut self, outbound: Outbound) -> ConnectionId {
        self.last_connection += 1;
        let id = ConnectionId(self.last_connection);
        self.connections.insert(id, outbound);
        id
    }

    pub(super) fn receive(&mut self, id: ConnectionId, message: ToStore) {
        if self.connections.contains_key(&id) {
            self.manager.receive(clock::now(), id, message, &self.machine);
            self.dispatch_outputs();
        }
    }

    pub(super) fn disconnected(&mut self, id: ConnectionId) {
        self.connections.remove(&id);
        self.manager.on_disconnected(clock::now(), id);
        self.dispatch_outputs();
    }

    /// Sends a final message to a connection that violated the protocol. The caller then disconnects it.
    pub(super) fn reject(&mut self, id: ConnectionId, message: FromStore) {
        if let Some(outbound) = self.connections.get(&id) {
            outbound.push(message);
        }
    }

    /// Resumes loading after a connection's reader has caught up.
    pub(super) fn resume(&mut self, id: ConnectionId) {
        self.manager.pause(id, false);
        self.wake.notify_one();
    }

    pub(super) fn tick(&mut self, now: LocalTime) {
        self.manager.tick(now, &self.machine);
        self.dispatch_outputs();
    }

    /// Handles the outcomes of an entry that this node proposed. `Err` means that the outcome is unknown.
    pub(super) fn proposed(&mut self, outcomes: impl Iterator<Item = (Token, Result<Outcome, ()>)>) {
        let now = clock::now();
        for (token, outcome) in outcomes {
            self.manager.on_proposal_outcome(now, token, outcome, &self.machine);
        }
        self.dispatch_outputs();
        for outbound in self.connections.values() {
            outbound.state.progress.notify_waiters();
        }
    }

    /// Refreshes the relationship states if liveness has changed or the interval has elapsed.
    pub(super) fn refresh_states_if_due(&mut self) {
        let now = clock::now();
        if self.manager.status_changes() != self.liveness_seen || now >= self.refreshed_at + STATES_INTERVAL {
            (self.liveness_seen, self.refreshed_at) = (self.manager.status_changes(), now);
            self.refresh_states();
        }
    }

    fn dispatch_outputs(&mut self) {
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
        self.manager.drain_trace_output(&mut self.traced);
        for traced in self.traced.drain(..) {
            self.subscribers.deliver(traced);
        }
        self.refresh_states_if_due();
        let sooner = self.manager.next_deadline().is_some_and(|deadline| deadline < self.next_wake);
        if !self.proposals.is_empty() || sooner {
            self.wake.notify_one();
        }
    }

    /// Drops all pending commands if they exceed `bytes_max`. Their frontends are disconnected and resend them;
    /// sequence numbers identify the batches that the store already has.
    fn limit_proposals(&mut self, bytes_max: usize) {
        let bytes: usize = self.proposals.iter().map(|(_, command)| size(command).1).sum();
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
            self.manager.on_proposal_outcome(clock::now(), token, Err(()), &self.machine);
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
                let Some(outbound) = self.connections.get(&id) else { return };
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

impl Replicated for Replica {
    type Outcome = Vec<Outcome>;
    type State = Machine;
    const FORMAT: u32 = FORMAT_VERSION;

    /// # Panics
    /// If this binary cannot apply the entry, since only a panic keeps it from counting as applied. The reason is
    /// first published in `fatal_error`, and Raft then stops the node.
    fn apply(&mut self, log_index: u64, _term: u64, payload: &[u8]) -> raft::AppliedEntry<Vec<Outcome>> {
        let batch = match CommandBatch::decode(payload) {
            Ok(batch) => batch,
            Err(error) => {
                let reason = format!("log entry {log_index}: {error}");
                tracing::error!(event = "store_stops", %reason, "the store node is shutting down");
                self.fatal_error.send_replace(Some(reason.clone()));
                panic!("{reason}");
            }
        };
        let index = LogIndex(log_index);
        self.last_unix_ms = batch.unix_ms;
        let mut applied = match &self.history {
            None => self.machine.apply(index, &batch),
            Some(history) => {
                let (applied, changes) = self.machine.apply_with_changes(index, &batch);
                let clocks = Clocks { time: self.machine.time(), unix_ms: batch.unix_ms };
                let network = self.machine.network().cloned();
                history.applied(AppliedChanges { position: self.position(), clocks, network, changes });
                applied
            }
        };
        if let Some(changed) = &mut self.changed_leases {
            changed.extend(applied.rows.iter().filter_map(|(key, _)| lease_of_row(key)));
        }
        self.recent.applied(self.entry_stamp(), std::mem::take(&mut applied.held));
        if self.machine.pending_zones().next().is_some() {
            self.dns_wake.notify_one();
        }
        self.manager.on_applied(clock::now(), index, &applied, &self.machine);
        self.dispatch_outputs();
        raft::AppliedEntry { outcome: applied.outcomes, rows: applied.rows }
    }

    fn load(rows: &mut dyn Iterator<Item = Row>) -> Result<Machine, RowError> {
        Machine::from_rows(&mut rows.filter_map(|row| row.value.map(|value| (row.key, value))))
    }

    fn replace(&mut self, machine: Machine) -> Machine {
        let old = std::mem::replace(&mut self.machine, machine);
        self.last_unix_ms = 0;
        self.changed_leases = None;
        self.recent.reset(self.entry_stamp());
        if let Some(history) = &self.history {
            history.loaded(self.position());
        }
        self.clock = None;
        self.proposals.clear();
        self.manager.on_restored(&self.machine);
        self.subscribers.clear();
        self.dispatch_outputs();
        old
    }

    fn side_record(&self) -> Option<Arc<dyn SideRecord>> {
        self.history.clone().map(|history| history as _)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposal_queue_is_bounded() {
        let mut replica = Replica::new(ManagerSettings::default(), Arc::default());
        let waiting = || (0..100).map(|n| (Token(n), Command::Rebalance));
        replica.proposals.extend(waiting());
        replica.limit_proposals(WAITING_BYTES_MAX);
        assert_eq!(replica.proposals.len(), 100);
        replica.limit_proposals(size(&Command::Rebalance).1 * 99);
        assert!(replica.proposals.is_empty());
    }
}

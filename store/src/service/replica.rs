//! The holder of the machine and the hub. Raft applies entries to it, and the services read it.
//!
//! Owns: giving committed entries to the machine, and their results to the hub; passing the hub's outputs to
//! connections and to the leader's task. Does not know: gRPC, and when to propose. Inputs: committed entries and rows
//! from Raft; messages of connections. Outputs: rows for Raft; messages in queues; commands that wait to be proposed.
//! Invariants: the hub's outputs are passed on under the same lock under which they were made, so the messages of a
//! connection keep their order. An entry that this program cannot apply is never counted as applied.

use super::audit::Unaudited;
use super::clock;
use super::leader::size;
use super::leases::{Moment, Recent};
use super::outbound::{Outbound, Put};
use super::traces::Callers;
use crate::history::{AppliedChanges, Clocks, History};
use crate::raft::{self, Replicated, SideRecord};
use leasehold_proto::session::{FromStore, ToStore};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::trace::TracedClient;
use leasehold_proto::v1;
use leasehold_proto::words::{FrontendId, LogIndex, Prefix};
use leasehold_store_core::hub::{
    ConnectionId, FullPools, Hub, HubOutput, HubSettings, LeaderClock, RelationshipStates, Token, TraceId,
    TraceRefusal, Traced,
};
use leasehold_store_core::machine::{Command, CommandBatch, FORMAT_VERSION, Machine, Outcome, lease_of_row};
use leasehold_store_core::row::{Row, RowError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};

/// The approximate limit for the octets of commands that wait to be proposed. They stay when the connections that
/// brought them end.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// The octets are counted again each time that this many more commands wait.
const COUNTED_EACH: usize = 64;

/// The longest time between two judgements of the relationships' states.
pub(super) const STATES_EVERY: Duration = Duration::from_secs(1);

/// A leader whose clock is up to this far behind the last leader's does not let the log's time of day go back, so that the
/// history keeps its order. A larger step is taken for a wrong clock that was set right.
const CLOCK_BEHIND_MAX_MS: u64 = 60_000;

/// Machine, hub and connections of one node.
pub(crate) struct Replica {
    pub(super) machine: Machine,
    pub(super) hub: Hub,
    pub(super) states: RelationshipStates,
    pub(super) full_pools: FullPools,
    /// Events that are not proposed yet.
    pub(super) unnoted: VecDeque<v1::EventRow>,
    /// The number that the last proposed event will get.
    pub(super) last_event_proposed: u64,
    pub(super) unaudited: Unaudited,
    /// What frontends last said of themselves.
    pub(super) frontend_processes: BTreeMap<FrontendId, v1::ProcessInfo>,
    pub(super) history: Option<Arc<History>>,
    pub(super) recent: Recent,
    /// While a list of leases is collected: those that have changed since it began.
    pub(super) changed_leases: Option<BTreeSet<Prefix>>,
    /// Is told when DNS updates wait.
    pub(super) names_wait: Arc<Notify>,
    /// On the leader: why the updates of a zone wait.
    pub(super) zone_problems: BTreeMap<String, String>,
    /// The time of day of the last entry applied; 0 if it is not known.
    last_unix_ms: u64,
    /// The value of the hub's `judgements` when `states` was last updated, and when that was.
    judged: u64,
    judged_at: LocalTime,
    /// Set while this node leads.
    pub(super) clock: Option<LeaderClock>,
    /// Commands that wait to be proposed. Those of one connection are in their order.
    pub(super) proposals: VecDeque<(Token, Command)>,
    connections: BTreeMap<ConnectionId, Outbound>,
    last_connection: u64,
    outputs: Vec<HubOutput>,
    /// The operators who trace clients.
    callers: Callers,
    traced: Vec<Traced>,
    pub(super) wake: Arc<Notify>,
    /// When the leader's task will next call the hub by itself.
    pub(super) planned: LocalTime,
    /// Why this node cannot go on. None while it can.
    broken: watch::Sender<Option<String>>,
}

/// The replica as its services hold it. It is locked only for moments.
pub(super) type SharedReplica = Arc<Mutex<Replica>>;

/// Locks the replica. A panic under the lock makes Raft stop the node. Until then the state may still be read.
pub(super) fn lock(replica: &Mutex<Replica>) -> MutexGuard<'_, Replica> {
    replica.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Replica {
    /// An empty replica. `wake` is notified when the leader's task has something to do.
    pub(super) fn new(settings: HubSettings, wake: Arc<Notify>) -> Self {
        Self {
            machine: Machine::default(),
            hub: Hub::new(settings),
            states: RelationshipStates::default(),
            full_pools: FullPools::default(),
            unnoted: VecDeque::new(),
            unaudited: Unaudited::default(),
            frontend_processes: BTreeMap::new(),
            last_event_proposed: 0,
            history: None,
            recent: Recent::default(),
            changed_leases: None,
            names_wait: Arc::default(),
            zone_problems: BTreeMap::new(),
            last_unix_ms: 0,
            judged: 0,
            judged_at: LocalTime::ZERO,
            clock: None,
            proposals: VecDeque::new(),
            connections: BTreeMap::new(),
            last_connection: 0,
            outputs: Vec::new(),
            callers: Callers::default(),
            traced: Vec::new(),
            wake,
            planned: LocalTime::NEVER,
            broken: watch::Sender::new(None),
        }
    }

    /// Has the reason once an entry cannot be applied.
    pub(super) fn broken(&self) -> watch::Receiver<Option<String>> {
        self.broken.subscribe()
    }

    /// The present cluster time by the leader's clock. On a node that does not lead: the time of the last entry
    /// applied.
    pub(super) fn time(&self) -> ClusterTime {
        self.clock.map_or(self.machine.time(), |c| c.stamp(clock::now()).max(self.machine.time()))
    }

    /// The time of day for the next entry.
    pub(super) fn unix_ms_for_entry(&self) -> u64 {
        let now = clock::unix_ms();
        if self.last_unix_ms.saturating_sub(now) > CLOCK_BEHIND_MAX_MS {
            now
        } else {
            now.max(self.last_unix_ms)
        }
    }

    /// The moment of the last entry applied, if its time of day is known.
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

    fn moment(&self) -> Moment {
        let (incarnation, index) = self.position();
        Moment { incarnation, index, time: self.machine.time(), unix_ms: self.last_unix_ms }
    }

    /// Begins to lead as the node of this name.
    pub(super) fn lead(&mut self, now: LocalTime, name: &str, term: u64) {
        // Each leader judges anew.
        (self.states, self.full_pools) = Default::default();
        self.clock = Some(LeaderClock::lead(self.machine.time(), now));
        self.hub.lead(now, &self.machine);
        self.note_event(name, "leads", &format!("term {term}"), false);
        self.hand_on();
        self.look_at_states();
    }

    pub(super) fn follow(&mut self, leader_address: Option<String>) {
        self.clock = None;
        self.proposals.clear();
        self.unnoted.clear();
        self.unaudited.propose_anew();
        self.last_event_proposed = 0;
        self.frontend_processes.clear();
        self.zone_problems.clear();
        self.hub.follow(leader_address);
        self.callers.clear();
        self.hand_on();
        self.look_at_states();
    }

    /// Begins a trace. Its reports come through the receiver, with the name of `node` first.
    pub(super) fn trace(
        &mut self,
        client: TracedClient,
        node: &str,
    ) -> Result<(TraceId, mpsc::Receiver<v1::TraceAnswer>), TraceRefusal> {
        let id = self.hub.trace(client)?;
        let frontends = self.hub.connected().iter().map(ToString::to_string).collect();
        let answers = self.callers.add(id, v1::TraceStarted { node: node.to_owned(), frontends });
        self.hand_on();
        Ok((id, answers))
    }

    pub(super) fn end_trace(&mut self, id: TraceId) {
        self.callers.remove(id);
        self.hub.end_trace(id);
        self.hand_on();
    }

    /// Takes a new connection.
    pub(super) fn connect(&mut self, outbound: Outbound) -> ConnectionId {
        self.last_connection += 1;
        let id = ConnectionId(self.last_connection);
        self.connections.insert(id, outbound);
        id
    }

    pub(super) fn receive(&mut self, id: ConnectionId, message: ToStore) {
        if self.connections.contains_key(&id) {
            self.hub.receive(clock::now(), id, message, &self.machine);
            self.hand_on();
        }
    }

    pub(super) fn disconnected(&mut self, id: ConnectionId) {
        self.connections.remove(&id);
        self.hub.disconnected(clock::now(), id);
        self.hand_on();
    }

    /// Sends a last message to a connection that sent something senseless. The caller then disconnects it.
    pub(super) fn reject(&mut self, id: ConnectionId, word: FromStore) {
        if let Some(outbound) = self.connections.get(&id) {
            outbound.put(word);
        }
    }

    /// The reader of a connection has caught up.
    pub(super) fn resume(&mut self, id: ConnectionId) {
        self.hub.pause(id, false);
        self.wake.notify_one();
    }

    pub(super) fn turn(&mut self, now: LocalTime) {
        self.hub.turn(now, &self.machine);
        self.hand_on();
    }

    /// Takes the outcomes of an entry that this node proposed. `Err`: the outcome is unknown.
    pub(super) fn proposed(&mut self, outcomes: impl Iterator<Item = (Token, Result<Outcome, ()>)>) {
        let now = clock::now();
        for (token, outcome) in outcomes {
            self.hub.proposed(now, token, outcome, &self.machine);
        }
        self.hand_on();
        for outbound in self.connections.values() {
            outbound.state.progress.notify_waiters();
        }
    }

    /// Judges the states of relationships if liveness has changed, or if it is time.
    pub(super) fn look_in_time(&mut self) {
        let now = clock::now();
        if self.hub.judgements() != self.judged || now >= self.judged_at + STATES_EVERY {
            (self.judged, self.judged_at) = (self.hub.judgements(), now);
            self.look_at_states();
        }
    }

    fn hand_on(&mut self) {
        // If a connection is lost while messages are passed on, the hub produces more of them. The number of
        // connections bounds this loop.
        loop {
            let mut outputs = std::mem::take(&mut self.outputs);
            self.hub.drain(&mut outputs);
            if outputs.is_empty() {
                self.outputs = outputs;
                break;
            }
            for output in outputs.drain(..) {
                self.carry_out(output);
            }
            self.outputs = outputs;
        }
        self.hub.drain_traced(&mut self.traced);
        for traced in self.traced.drain(..) {
            self.callers.deliver(traced);
        }
        self.look_in_time();
        let sooner = self.hub.next_deadline().is_some_and(|deadline| deadline < self.planned);
        if !self.proposals.is_empty() || sooner {
            self.wake.notify_one();
        }
    }

    /// Drops the waiting commands if they are too many. The frontends that sent them are disconnected and send them
    /// again. The numbers of their batches show what the store already has.
    fn bound_waiting(&mut self, bytes_max: usize) {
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
            self.hub.proposed(clock::now(), token, Err(()), &self.machine);
        }
    }

    fn carry_out(&mut self, output: HubOutput) {
        match output {
            HubOutput::Propose { token, command } => {
                self.proposals.push_back((token, command));
                if self.proposals.len().is_multiple_of(COUNTED_EACH) {
                    self.bound_waiting(WAITING_BYTES_MAX);
                }
            }
            HubOutput::Close(id) => {
                self.connections.remove(&id);
            }
            HubOutput::Send(id, message) => {
                let Some(outbound) = self.connections.get(&id) else { return };
                match outbound.put(message) {
                    Put::Queued => {}
                    Put::Pause => self.hub.pause(id, true),
                    Put::Lost { slow } => {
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
                        self.hub.disconnected(clock::now(), id);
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
    /// When this program cannot apply the entry, since only then is the entry not counted as applied. Raft makes the
    /// panic a stop of the node. Before it panics, it puts the reason into `broken`.
    fn apply(&mut self, log_index: u64, _term: u64, payload: &[u8]) -> raft::AppliedEntry<Vec<Outcome>> {
        let batch = match CommandBatch::decode(payload) {
            Ok(batch) => batch,
            Err(error) => {
                let reason = format!("log entry {log_index}: {error}");
                tracing::error!(event = "store_stops", %reason, "the store node is shutting down");
                self.broken.send_replace(Some(reason.clone()));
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
        self.recent.applied(self.moment(), std::mem::take(&mut applied.held));
        if self.machine.zones_waited_for().next().is_some() {
            self.names_wait.notify_one();
        }
        self.hub.applied(clock::now(), index, &applied, &self.machine);
        self.hand_on();
        raft::AppliedEntry { outcome: applied.outcomes, rows: applied.rows }
    }

    fn load(rows: &mut dyn Iterator<Item = Row>) -> Result<Machine, RowError> {
        Machine::from_rows(&mut rows.filter_map(|row| row.value.map(|value| (row.key, value))))
    }

    fn replace(&mut self, machine: Machine) -> Machine {
        let old = std::mem::replace(&mut self.machine, machine);
        self.last_unix_ms = 0;
        self.changed_leases = None;
        self.recent.begin_at(self.moment());
        if let Some(history) = &self.history {
            history.loaded(self.position());
        }
        self.clock = None;
        self.proposals.clear();
        self.hub.restored(&self.machine);
        self.callers.clear();
        self.hand_on();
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
    fn what_waits_to_be_proposed_is_bounded() {
        let mut replica = Replica::new(HubSettings::default(), Arc::default());
        let waiting = || (0..100).map(|n| (Token(n), Command::Respread));
        replica.proposals.extend(waiting());
        replica.bound_waiting(WAITING_BYTES_MAX);
        assert_eq!(replica.proposals.len(), 100);
        replica.bound_waiting(size(&Command::Respread).1 * 99);
        assert!(replica.proposals.is_empty());
    }
}

//! A harness for scripted scenarios: one store node and a few frontends sharing a clock.
//!
//! It uses the real machine, session manager and engines, encodes and decodes all messages between them, and can cut
//! connections. Unlike the simulation, it has no randomness or clock drift. Time advances by [`STEP`], and every
//! message takes one step.

mod client;
mod network;
mod restore;

pub use client::{Client, Relay, Response};
pub use network::{network, pool_of};

use crate::disk::Disk;
use leasehold_frontend_core::engine::leases::Notification;
use leasehold_frontend_core::engine::{
    Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings,
};
use leasehold_model::session::{FromStore, HostProof, InterfaceHealth, ToStore};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{ClusterId, FrontendId, LogIndex, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Applied, Bootstrap, Command, CommandBatch, Machine, Outcome};
use leasehold_store_core::manager::{
    ConnectionId, LeaderClock, ManagerOutput, ManagerSettings, SessionManager, Token,
};
use leasehold_store_formats::history_record::{self, Clocks};
use leasehold_store_formats::wall_clock::WallClock;
use prost::Message;
use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

/// How far time moves in one step.
pub const STEP: Duration = Duration::from_millis(10);
/// The longest step at which no heartbeat counts as missed.
const IDLE_STEP: Duration = Duration::from_millis(400);
/// Interface of every frontend on the link `lan`.
const INTERFACE: u32 = 2;
/// ff02::1:2.
const ALL_SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);

/// A response sent by a frontend.
#[derive(Debug, Clone)]
pub struct SentReply {
    /// The frontend.
    pub by: String,
    pub at: LocalTime,
    pub to: Ipv6Addr,
    pub bytes: Vec<u8>,
}

#[derive(Default)]
struct Sink {
    buffer: Vec<u8>,
    replies: Vec<(ReplyTo, Vec<u8>)>,
}

impl ReplySink for Sink {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, to: ReplyTo) {
        self.replies.push((to, self.buffer.clone()));
    }
}

struct Frontend {
    engine: Engine,
    sink: Sink,
    connection: Option<ConnectionId>,
    /// Messages in flight to the frontend.
    inbox: VecDeque<Vec<u8>>,
    /// The frontend has no connection to the store.
    cut: bool,
    /// The frontend receives no client messages.
    deaf: bool,
    /// The process is suspended, as by SIGSTOP.
    paused: bool,
}

/// The store node and the frontends.
pub struct Pair {
    pub machine: Machine,
    manager: SessionManager,
    clock: LeaderClock,
    index: u64,
    now: LocalTime,
    fronts: BTreeMap<String, Frontend>,
    hosts: BTreeMap<String, HostProof>,
    /// The disks of the frontends that keep a journal (R12).
    pub disks: BTreeMap<String, Disk>,
    connections: u64,
    store_up: bool,
    /// Proposals wait in `proposals` until this time.
    stalled_until: LocalTime,
    proposals: VecDeque<(Token, Command)>,
    /// Sent responses in order, drained by [`Pair::take_replies`].
    replies: Vec<SentReply>,
    /// The lookups that frontends have requested. Only the scenario answers them.
    pub queries: Vec<v1::HostQuery>,
    /// Log entries between checks of the machine's invariants, whose cost grows with the number of leases.
    pub entries_per_check: u64,
    /// The lease history, if the scenario has asked for one.
    pub history: Option<Vec<v1::Change>>,
}

impl Pair {
    /// Creates a bootstrapped, configured store with no frontends.
    #[must_use]
    pub fn new(network: v1::Network) -> Self {
        let now = LocalTime::from_millis(1_000_000);
        let mut pair = Self {
            machine: Machine::default(),
            manager: SessionManager::new(ManagerSettings::default()),
            clock: LeaderClock::start(leasehold_proto::time::ClusterTime::ZERO, now),
            index: 0,
            now,
            fronts: BTreeMap::new(),
            hosts: BTreeMap::new(),
            disks: BTreeMap::new(),
            connections: 0,
            store_up: true,
            stalled_until: now,
            proposals: VecDeque::new(),
            replies: Vec::new(),
            queries: Vec::new(),
            entries_per_check: 1,
            history: None,
        };
        let bootstrap = Bootstrap {
            id: ClusterId(1),
            cluster: "pair".to_owned(),
            incarnation: 1,
            server_duid_seed: [7; 16],
            restored: None,
        };
        pair.command(Command::Bootstrap(bootstrap));
        pair.manager.become_leader(now, &pair.machine);
        pair.configure(network);
        pair
    }

    /// Like [`Pair::new`], but also starts `frontends` and runs until they are serving.
    #[must_use]
    pub fn serving(network: v1::Network, frontends: &[&str]) -> Self {
        let mut pair = Self::new(network);
        for f in frontends {
            pair.start(f);
        }
        pair.advance(Duration::from_secs(3));
        pair
    }

    /// Applies a configuration.
    pub fn configure(&mut self, mut network: v1::Network) {
        leasehold_model::network::fill_defaults(&mut network);
        let outcome = self.command(Command::ApplyNetwork {
            expected_version: 0,
            network: Box::new(network),
            about: Default::default(),
        });
        assert!(
            matches!(outcome, Outcome::NetworkApplied { .. }),
            "{outcome:?}"
        );
    }

    /// Applies a command and immediately sends its events to the frontends.
    pub fn command(&mut self, command: Command) -> Outcome {
        let applied = self.apply(vec![command]);
        self.pump_manager();
        applied
            .outcomes
            .into_iter()
            .next()
            .unwrap_or(Outcome::NotBootstrapped)
    }

    /// Starts a frontend's process with nothing in memory.
    pub fn start(&mut self, name: &str) {
        let settings = Settings {
            frontend: FrontendId::new(name).expect("valid frontend name"),
            hash_key: [u8::try_from(self.fronts.len()).unwrap_or(0); 16],
            limits: Limits::default(),
        };
        let mut engine = Engine::new(settings);
        engine.set_interfaces(vec![Interface {
            index: INTERFACE,
            name: "lan0".to_owned(),
            link: Some("lan".to_owned()),
            relays: true,
        }]);
        if let Some(disk) = self.disks.get_mut(name) {
            disk.open(&mut engine);
        }
        let front = Frontend {
            engine,
            sink: Sink::default(),
            connection: None,
            inbox: VecDeque::new(),
            cut: false,
            deaf: false,
            paused: false,
        };
        self.fronts.insert(name.to_owned(), front);
        self.set_carrier(name, true);
    }

    /// Kills a frontend's process. The store sees the disconnect immediately.
    pub fn crash(&mut self, name: &str) {
        if let Some(front) = self.fronts.remove(name)
            && let Some(id) = front.connection
        {
            self.manager.on_disconnected(self.now, id);
            self.pump_manager();
        }
    }

    /// Ends a frontend's process without waiting for the store, but seals its journal.
    pub fn terminate(&mut self, name: &str) {
        if let Some((disk, front)) = self.disks.get_mut(name).zip(self.fronts.get_mut(name)) {
            disk.seal(&mut front.engine);
        }
        self.crash(name);
    }

    /// Steps a frontend's wall clock.
    pub fn step_clock(&mut self, name: &str, step: Duration) {
        let now = self.now;
        self.front(name).engine.clock_jumped(now, step);
    }

    /// Sets the same-host proof that a frontend presents from now on (R6).
    pub fn set_host_proof(&mut self, name: &str, proof: HostProof) {
        self.hosts.insert(name.to_owned(), proof);
    }

    /// Sets the addresses of a running frontend's machine.
    pub fn set_own_addresses(&mut self, name: &str, addresses: &[u128]) {
        self.front(name).engine.set_own_addresses(addresses);
    }

    /// Disconnects a frontend from the store until healed. Both ends notice.
    pub fn cut(&mut self, name: &str) {
        self.front(name).cut = true;
        self.disconnect(name);
    }

    /// Restores a frontend's connection to the store.
    pub fn heal(&mut self, name: &str) {
        self.front(name).cut = false;
    }

    /// Makes the store reachable or unreachable.
    pub fn set_store_up(&mut self, up: bool) {
        self.store_up = up;
        if !up {
            let names: Vec<String> = self.fronts.keys().cloned().collect();
            for n in &names {
                self.disconnect(n);
            }
        }
    }

    /// Ends an outage in which the store had no leader, so that cluster time continues from its last entry.
    pub fn elect_leader(&mut self) {
        self.clock = LeaderClock::start(self.machine.time(), self.now);
        self.set_store_up(true);
    }

    /// Commits nothing from frontends for a while, as with a slow disk. Heartbeats are still answered.
    pub fn stall_commits(&mut self, duration: Duration) {
        self.stalled_until = self.now + duration;
    }

    /// Sets whether client messages to a frontend are dropped although its interface has carrier.
    pub fn set_deaf(&mut self, name: &str, deaf: bool) {
        self.front(name).deaf = deaf;
    }

    /// Sets the carrier state of a frontend's client-facing interface. Without carrier it receives nothing.
    pub fn set_carrier(&mut self, name: &str, carrier: bool) {
        let front = self.front(name);
        front.deaf = !carrier;
        let health = InterfaceHealth {
            name: "lan0".to_owned(),
            link: "lan".to_owned(),
            present: true,
            carrier,
            packets_seen: 0,
            errors: 0,
            open_to_clients: false,
        };
        front.engine.report_health(vec![health], Vec::new());
    }

    /// Suspends (SIGSTOP) or resumes (SIGCONT) a frontend's process.
    pub fn set_paused(&mut self, name: &str, paused: bool) {
        self.front(name).paused = paused;
    }

    /// Starts a clean shutdown.
    pub fn begin_stop(&mut self, name: &str) {
        let now = self.now;
        self.front(name).engine.begin_stop(now);
    }

    #[must_use]
    pub fn engine(&self, name: &str) -> &Engine {
        &self
            .fronts
            .get(name)
            .expect("the frontend is running")
            .engine
    }

    /// The current time on the shared clock.
    #[must_use]
    pub fn now(&self) -> LocalTime {
        self.now
    }

    /// The time on the store's wall clock.
    #[must_use]
    pub fn unix_ms(&self) -> u64 {
        1_800_000_000_000 + self.now.as_nanos() / 1_000_000
    }

    /// The store's record of a lease.
    #[must_use]
    pub fn lease(&self, prefix: Prefix) -> Option<Arc<Lease>> {
        self.machine.lease(prefix)
    }

    /// The state of a lease in the store's record.
    #[must_use]
    pub fn state(&self, prefix: Prefix) -> Option<LeaseState> {
        self.lease(prefix).map(|l| l.state)
    }

    /// Delivers a client's datagram to every frontend that can receive it.
    pub fn multicast(&mut self, source: Ipv6Addr, bytes: &[u8]) {
        let names: Vec<String> = self.fronts.keys().cloned().collect();
        for name in names {
            self.deliver(&name, source, bytes);
        }
    }

    /// As [`Pair::multicast`], but to one frontend only.
    pub fn deliver(&mut self, name: &str, source: Ipv6Addr, bytes: &[u8]) {
        let now = self.now;
        let front = self.front(name);
        if front.deaf || front.paused {
            return;
        }
        let packet = Packet {
            bytes,
            source,
            source_port: 546,
            destination: ALL_SERVERS,
            interface_index: INTERFACE,
            link_layer: None,
        };
        front.engine.begin_batch(now);
        front.engine.handle(now, &packet, &mut front.sink);
        self.finish_round(name);
    }

    /// Replies sent since the last call.
    pub fn take_replies(&mut self) -> Vec<SentReply> {
        std::mem::take(&mut self.replies)
    }

    pub fn advance(&mut self, duration: Duration) {
        let until = self.now + duration;
        while self.now < until {
            self.step(STEP);
        }
    }

    /// Like [`Pair::advance`], but with long steps after the first few, so that days can be simulated.
    pub fn idle(&mut self, duration: Duration) {
        let until = self.now + duration;
        self.advance(duration.min(STEP * 10));
        while self.now < until {
            self.step(until.saturating_since(self.now).min(IDLE_STEP));
        }
    }

    /// Steps until `condition` is true. Panics after a simulated minute.
    pub fn run_until(&mut self, what: &str, mut condition: impl FnMut(&Self) -> bool) {
        let deadline = self.now + Duration::from_secs(60);
        while !condition(self) {
            assert!(self.now < deadline, "timed out waiting for: {what}");
            self.step(STEP);
        }
    }

    fn step(&mut self, step: Duration) {
        self.now = self.now + step;
        let names: Vec<String> = self.fronts.keys().cloned().collect();
        for name in &names {
            self.step_front(name);
        }
        self.commit_proposals();
        self.manager.tick(self.now, &self.machine);
        let stamp = self.clock.stamp(self.now);
        if self.machine.next_due().is_some_and(|due| due <= stamp) {
            self.apply(Vec::new());
        }
        self.pump_manager();
    }

    fn step_front(&mut self, name: &str) {
        let now = self.now;
        let store_up = self.store_up;
        let front = self.front(name);
        if front.paused {
            return;
        }

        if front.connection.is_none() && !front.cut && store_up {
            self.connections += 1;
            let id = ConnectionId(self.connections);
            let front = self.front(name);
            front.connection = Some(id);
            front.engine.connected(now);
        }

        let front = self.front(name);
        front.engine.begin_batch(now);
        while let Some(bytes) = front.inbox.pop_front() {
            let raw =
                v1::StoreMessage::decode(&bytes[..]).expect("the store's messages can be read");
            let message = FromStore::try_from(&raw).expect("the store's messages are valid");
            front.engine.apply(now, message, &mut front.sink);
            let ends_connection = |n: &Notification| {
                matches!(
                    n,
                    Notification::SessionOver | Notification::ConnectionRefused(_)
                )
            };
            if front.engine.notifications().iter().any(ends_connection) {
                front.inbox.clear();
                self.disconnect(name);
                break;
            }
        }

        if let Some((disk, front)) = self.disks.get_mut(name).zip(self.fronts.get_mut(name)) {
            disk.poll(now, &mut front.engine, &mut front.sink);
        }
        let front = self.front(name);
        front.engine.tick(now, &mut front.sink);
        self.finish_round(name);
    }

    /// Ends a round: the engine's messages go to the store before the replies are sent (R4).
    fn finish_round(&mut self, name: &str) {
        let now = self.now;
        let host = self.hosts.get(name).copied();
        let mut out = Vec::new();
        self.front(name).engine.drain(now, &mut out);
        if let Some((disk, front)) = self.disks.get_mut(name).zip(self.fronts.get_mut(name)) {
            disk.update(now, &mut front.engine);
        }
        let front = self.front(name);
        let may_send = now < front.engine.send_before();
        let replies = std::mem::take(&mut front.sink.replies);
        let connection = front.connection;
        if may_send {
            for (to, bytes) in replies {
                self.replies.push(SentReply {
                    by: name.to_owned(),
                    at: now,
                    to: to.address,
                    bytes,
                });
            }
        }
        let Some(id) = connection else { return };
        for mut message in out {
            if let ToStore::Hello(hello) = &mut message {
                hello.host = hello.host.or(host);
            }
            let bytes = v1::FrontendMessage::from(&message).encode_to_vec();
            let raw =
                v1::FrontendMessage::decode(&bytes[..]).expect("a frontend's messages can be read");
            let message = ToStore::try_from(&raw).expect("a frontend's messages are valid");
            if let ToStore::HostQueries(queries) = &message {
                self.queries
                    .extend(queries.iter().filter_map(|tagged| tagged.query.clone()));
            }
            self.manager.receive(now, id, message, &self.machine);
        }
        self.pump_manager();
    }

    fn disconnect(&mut self, name: &str) {
        let now = self.now;
        let front = self.front(name);
        front.inbox.clear();
        if let Some(id) = front.connection.take() {
            front.engine.disconnected(now);
            self.manager.on_disconnected(now, id);
            self.pump_manager();
        }
    }

    fn pump_manager(&mut self) {
        loop {
            let mut out = Vec::new();
            self.manager.drain(&mut out);
            if out.is_empty() {
                return;
            }
            for output in out {
                match output {
                    ManagerOutput::Send(id, message) => {
                        let bytes = v1::StoreMessage::from(&message).encode_to_vec();
                        if let Some(front) =
                            self.fronts.values_mut().find(|f| f.connection == Some(id))
                        {
                            front.inbox.push_back(bytes);
                        }
                    }
                    ManagerOutput::Close(id) => {
                        let closed = self.fronts.iter().find(|(_, f)| f.connection == Some(id));
                        if let Some(name) = closed.map(|(name, _)| name.clone()) {
                            let now = self.now;
                            let front = self.front(&name);
                            front.connection = None;
                            front.engine.disconnected(now);
                        }
                    }
                    ManagerOutput::Propose { token, command } => {
                        self.proposals.push_back((token, command));
                        self.commit_proposals();
                    }
                }
            }
        }
    }

    fn commit_proposals(&mut self) {
        while self.now >= self.stalled_until
            && let Some((token, command)) = self.proposals.pop_front()
        {
            let applied = self.apply(vec![command]);
            let outcome = applied.outcomes.into_iter().next().ok_or(());
            self.manager
                .on_proposal_outcome(self.now, token, outcome, &self.machine);
        }
    }

    fn apply(&mut self, commands: Vec<Command>) -> Applied {
        self.index += 1;
        let entropy = Some(
            (u128::from(self.machine.cluster_id().0) << 64 | u128::from(self.index)).to_be_bytes(),
        );
        let batch = CommandBatch {
            entropy,
            unix_ms: self.unix_ms(),
            ..CommandBatch::new(self.clock.stamp(self.now), commands)
        };
        let batch = CommandBatch::decode(&batch.encode()).expect("an entry can be read");
        let (applied, changes) = self
            .machine
            .apply_with_changes(LogIndex(self.index), &batch);
        if let Some(history) = &mut self.history {
            let network = self.machine.network().map(AsRef::as_ref);
            let clocks = Clocks {
                time: self.machine.time(),
                unix_ms: batch.unix_ms,
            };
            let record =
                |change| history_record::change(change, network, clocks, &WallClock::default());
            history.extend(changes.iter().map(record));
        }

        if self.index.is_multiple_of(self.entries_per_check) {
            if let Err(violation) = leasehold_store_core::machine::invariants::check(&self.machine)
            {
                panic!("machine: {violation}");
            }
            for (name, front) in &self.fronts {
                assert_eq!(front.engine.check_invariants(), Ok(()), "{name}");
            }
        }
        self.manager
            .on_applied(self.now, LogIndex(self.index), &applied, &self.machine);
        applied
    }

    fn front(&mut self, name: &str) -> &mut Frontend {
        self.fronts
            .get_mut(name)
            .unwrap_or_else(|| panic!("`{name}` is not running"))
    }
}

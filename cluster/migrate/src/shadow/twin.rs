//! An in-memory, single-threaded store and frontend that respond like a real cluster with the same network
//! configuration.

use std::sync::Arc;
use std::time::Duration;

use leasehold_common::output;
use leasehold_frontend_core::engine::{
    Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings,
};
use leasehold_model::network::Network;
use leasehold_model::session::ToStore;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::trace::{TraceFilter, TracedClient};
use leasehold_proto::types::{ClusterId, FrontendId, LogIndex};
use leasehold_proto::v1;
use leasehold_store_core::machine::{
    Bootstrap, Command, CommandBatch, HOSTS_PER_COMMAND, Machine, Outcome,
};
use leasehold_store_core::manager::{ConnectionId, ManagerOutput, ManagerSettings, SessionManager};

const NAME: &str = "shadow";
const CONNECTION: ConnectionId = ConnectionId(1);
/// Time advances in steps short enough to keep the frontend's session alive.
const STEP: Duration = Duration::from_millis(200);
/// Longer gaps between datagrams are shortened to this.
const GAP_MAX: Duration = Duration::from_secs(600);
/// Maximum steps to wait for a held message. `ROUNDS_MAX` limits the store-frontend rounds in each step.
const STEPS_MAX: usize = 15;
const ROUNDS_MAX: usize = 10_000;

#[derive(Default)]
struct ResponseSink {
    buffer: Vec<u8>,
    committed: Option<Vec<u8>>,
}

impl ReplySink for ResponseSink {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, _: ReplyTo) {
        self.committed = Some(self.buffer.clone());
    }
}

pub(super) struct Twin {
    pub(super) machine: Machine,
    /// The number of lease records created from the live server's responses.
    pub(super) learnt: usize,
    manager: SessionManager,
    engine: Engine,
    now: LocalTime,
    /// The latest capture timestamp.
    last_capture_at: Option<Duration>,
    sink: ResponseSink,
    /// The frontend's latest trace event for the current message.
    event: Option<v1::TraceEvent>,
}

impl Twin {
    /// Creates a twin whose single frontend serves all pools, in the order that their relationships list them.
    pub(super) fn new(
        mut network: v1::Network,
        hosts: &[v1::Host],
        interfaces: Vec<Interface>,
    ) -> Result<(Self, Arc<Network>), String> {
        let mut pools: Vec<String> = network
            .relationships
            .iter()
            .flat_map(|ours| ours.pools.clone())
            .collect();
        let listed: std::collections::BTreeSet<String> = pools.iter().cloned().collect();
        pools.extend(
            network
                .pools
                .iter()
                .map(|pool| pool.name.clone())
                .filter(|pool| !listed.contains(pool)),
        );

        let from_auto = v1::Relationship {
            preference: network.auto.take().map_or(0, |auto| auto.preference),
            ..Default::default()
        };
        let first = network.relationships.first().cloned().unwrap_or(from_auto);
        network.relationships = vec![v1::Relationship {
            name: NAME.into(),
            primary: NAME.into(),
            secondary: String::new(),
            pools,
            ..first
        }];
        leasehold_model::network::complete(&mut network, None);

        let mut key = [0; 16];
        getrandom::fill(&mut key).map_err(|error| format!("cannot get random numbers: {error}"))?;
        let frontend = FrontendId::new(NAME).map_err(|error| error.to_string())?;
        let mut twin = Self {
            machine: Machine::default(),
            learnt: 0,
            manager: SessionManager::new(ManagerSettings {
                survivor_wait: Duration::ZERO,
                ..ManagerSettings::default()
            }),
            engine: Engine::new(Settings {
                frontend,
                hash_key: key,
                limits: Limits::default(),
            }),
            now: LocalTime::from_millis(1000),
            last_capture_at: None,
            sink: ResponseSink::default(),
            event: None,
        };

        twin.apply(Command::Bootstrap(Bootstrap {
            id: ClusterId(1),
            cluster: NAME.into(),
            incarnation: 1,
            server_duid_seed: key,
            restored: None,
        }));
        let about = v1::VersionNote::default();
        let outcome = twin.apply(Command::ApplyNetwork {
            expected_version: 0,
            network: Box::new(network),
            about,
        });
        let network = twin
            .machine
            .network()
            .cloned()
            .ok_or_else(|| format!("the network configuration was rejected: {outcome:?}"))?;

        for chunk in hosts.chunks(HOSTS_PER_COMMAND) {
            let Some(Outcome::Hosts(results)) = twin.apply(Command::PutHosts {
                hosts: chunk.to_vec(),
                replace: false,
            }) else {
                continue;
            };
            for (host, result) in chunk
                .iter()
                .zip(results)
                .filter(|(_, result)| !result.refusal.is_empty())
            {
                output::eprint(format_args!(
                    "warning: skipping host {}: {}",
                    host.name, result.refusal
                ));
            }
        }

        twin.manager.become_leader(twin.now, &twin.machine);
        twin.engine.set_interfaces(interfaces);
        twin.engine.connected(twin.now);
        // Allow time for ranges to be granted and reservations to take effect.
        twin.advance(Duration::from_secs(5) + Duration::from_millis(hosts.len() as u64));
        Ok((twin, network))
    }

    fn commit(&mut self, commands: Vec<Command>) -> Option<Outcome> {
        let index = LogIndex(self.machine.applied().0 + 1);
        let mut applied = self
            .machine
            .apply(index, &CommandBatch::new(self.time(), commands));
        self.manager
            .on_applied(self.now, index, &applied, &self.machine);
        applied.outcomes.pop()
    }

    /// Applies a command to the store.
    pub(super) fn apply(&mut self, command: Command) -> Option<Outcome> {
        self.commit(vec![command])
    }

    fn time(&self) -> ClusterTime {
        ClusterTime::ZERO + self.now.saturating_since(LocalTime::ZERO)
    }

    /// Advances time to a datagram's capture timestamp.
    pub(super) fn advance_to(&mut self, at: Duration) {
        let before = self.last_capture_at.unwrap_or(at);
        self.last_capture_at = Some(before.max(at));
        self.advance(at.saturating_sub(before).min(GAP_MAX));
    }

    fn advance(&mut self, mut duration: Duration) {
        while !duration.is_zero() {
            self.now = self.now + duration.min(STEP);
            duration = duration.saturating_sub(STEP);
            self.settle();
        }
    }

    /// Exchanges messages between store and frontend until both are idle.
    fn settle(&mut self) {
        let mut to_store = Vec::new();
        let mut outputs = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let now = self.now;
            let is_due = |deadline: Option<LocalTime>| deadline.is_some_and(|at| at <= now);
            let is_engine_due = is_due(self.engine.next_deadline());
            let is_manager_due = is_due(self.manager.next_deadline());

            if is_engine_due {
                self.engine.tick(now, &mut self.sink);
            }

            self.engine.drain(now, &mut to_store);
            for message in to_store.drain(..) {
                match message {
                    ToStore::Trace(mut report) => {
                        self.event = report
                            .events
                            .pop()
                            .filter(|event| event.occasion != "held-answer")
                            .or(self.event.take())
                    }
                    message => self
                        .manager
                        .receive(now, CONNECTION, message, &self.machine),
                }
            }

            if self
                .machine
                .next_due()
                .is_some_and(|due| due <= self.time())
            {
                self.commit(Vec::new());
            }
            if is_manager_due {
                self.manager.tick(now, &self.machine);
            }

            self.manager.drain(&mut outputs);
            if outputs.is_empty() && !is_engine_due && !is_manager_due {
                return;
            }
            for output in outputs.drain(..) {
                match output {
                    ManagerOutput::Send(_, message) => {
                        self.engine.apply(now, message, &mut self.sink)
                    }
                    ManagerOutput::Propose { token, command } => {
                        let outcome = self.apply(command).ok_or(());
                        self.manager
                            .on_proposal_outcome(now, token, outcome, &self.machine);
                    }
                    ManagerOutput::Close(_) => {
                        self.engine.disconnected(now);
                        self.engine.connected(now);
                    }
                }
            }
        }
    }

    /// Handles a client message and returns the response and its trace event.
    pub(super) fn handle(
        &mut self,
        packet: &Packet<'_>,
        client: std::net::Ipv6Addr,
    ) -> (Option<Vec<u8>>, v1::TraceEvent) {
        self.settle();
        self.sink.committed = None;
        self.event = None;

        self.engine.set_traces(vec![TraceFilter {
            id: 1,
            client: TracedClient::Peer(client.to_bits()),
        }]);

        self.engine.begin_batch(self.now);
        self.engine.handle(self.now, packet, &mut self.sink);
        self.settle();

        // The frontend may hold the message, and respond only after some time.
        for _ in 0..STEPS_MAX {
            if self.sink.committed.is_none()
                && self
                    .event
                    .as_ref()
                    .is_some_and(|event| event.decision == "kept")
            {
                self.advance(STEP);
            }
        }

        (
            self.sink.committed.take(),
            self.event.take().unwrap_or_default(),
        )
    }
}

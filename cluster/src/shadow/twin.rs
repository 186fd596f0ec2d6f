//! A store and a frontend in one thread, without disk or sockets. They answer as a cluster with the same network would.

use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend::engine::{Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings};
use leasehold_proto::network::Network;
use leasehold_proto::session::ToStore;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::trace::{TraceFilter, TracedClient};
use leasehold_proto::v1;
use leasehold_proto::words::{FrontendId, LogIndex};
use leasehold_store_core::hub::{ConnectionId, Hub, HubOutput, HubSettings};
use leasehold_store_core::machine::{Command, CommandBatch, Found, HOSTS_AT_ONCE, Machine, Outcome};

const NAME: &str = "shadow";
const CONNECTION: ConnectionId = ConnectionId(1);
/// Time passes in steps in which the frontend keeps its session.
const STEP: Duration = Duration::from_millis(200);
/// A longer silence counts as this long.
const GAP_MAX: Duration = Duration::from_secs(600);
/// The most steps for which a message may wait, and the most rounds of messages between store and frontend in one.
const STEPS_MAX: usize = 15;
const ROUNDS_MAX: usize = 10_000;

#[derive(Default)]
struct Answer {
    buffer: Vec<u8>,
    whole: Option<Vec<u8>>,
}

impl ReplySink for Answer {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, _: ReplyTo) {
        self.whole = Some(self.buffer.clone());
    }
}

pub(super) struct Twin {
    pub(super) machine: Machine,
    /// For how many addresses the live server's answers have made records.
    pub(super) learnt: usize,
    hub: Hub,
    engine: Engine,
    now: LocalTime,
    /// The time of the datagrams that was last heard of.
    heard_at: Option<Duration>,
    answer: Answer,
    /// What the frontend said last about the message in hand.
    event: Option<v1::TraceEvent>,
}

impl Twin {
    /// One frontend serves all pools of the network, in the order in which their relationships list them.
    pub(super) fn new(
        mut network: v1::Network,
        hosts: &[v1::Host],
        interfaces: Vec<Interface>,
    ) -> Result<(Self, Arc<Network>), String> {
        let mut pools: Vec<String> =
            network.relationships.iter().flat_map(|ours| ours.pools.clone()).collect();
        let listed: std::collections::BTreeSet<String> = pools.iter().cloned().collect();
        pools
            .extend(network.pools.iter().map(|pool| pool.name.clone()).filter(|pool| !listed.contains(pool)));
        let of_auto = v1::Relationship {
            preference: network.auto.take().map_or(0, |auto| auto.preference),
            ..Default::default()
        };
        let first = network.relationships.first().cloned().unwrap_or(of_auto);
        network.relationships = vec![v1::Relationship {
            name: NAME.into(),
            primary: NAME.into(),
            secondary: String::new(),
            pools,
            ..first
        }];
        leasehold_proto::network::complete(&mut network, None);
        let mut key = [0; 16];
        getrandom::fill(&mut key).map_err(|error| format!("cannot get random numbers: {error}"))?;
        let frontend = FrontendId::new(NAME).map_err(|error| error.to_string())?;
        let mut twin = Self {
            machine: Machine::default(),
            learnt: 0,
            hub: Hub::new(HubSettings::default()),
            engine: Engine::new(Settings { frontend, hash_key: key, limits: Limits::default() }),
            now: LocalTime::from_millis(1000),
            heard_at: None,
            answer: Answer::default(),
            event: None,
        };
        twin.apply(Command::Found(Found {
            cluster: NAME.into(),
            incarnation: 1,
            server_duid_seed: key,
            restored: None,
        }));
        let about = v1::VersionNote::default();
        let outcome =
            twin.apply(Command::ApplyNetwork { expected_version: 0, network: Box::new(network), about });
        let network = twin
            .machine
            .network()
            .cloned()
            .ok_or_else(|| format!("the network configuration was rejected: {outcome:?}"))?;
        for piece in hosts.chunks(HOSTS_AT_ONCE) {
            let Some(Outcome::Hosts(results)) =
                twin.apply(Command::PutHosts { hosts: piece.to_vec(), replace: false })
            else {
                continue;
            };
            for (host, result) in piece.iter().zip(results).filter(|(_, result)| !result.refusal.is_empty()) {
                crate::output::tell(format_args!("warning: skipping host {}: {}", host.name, result.refusal));
            }
        }
        twin.hub.lead(twin.now, &twin.machine);
        twin.engine.set_interfaces(interfaces);
        twin.engine.connected(twin.now);
        // Ranges are granted, and reservations begin.
        twin.pass(Duration::from_secs(5) + Duration::from_millis(hosts.len() as u64));
        Ok((twin, network))
    }

    fn commit(&mut self, commands: Vec<Command>) -> Option<Outcome> {
        let index = LogIndex(self.machine.applied().0 + 1);
        let mut applied = self.machine.apply(index, &CommandBatch::new(self.time(), commands));
        self.hub.applied(self.now, index, &applied, &self.machine);
        applied.outcomes.pop()
    }

    /// Has the store carry out a command.
    pub(super) fn apply(&mut self, command: Command) -> Option<Outcome> {
        self.commit(vec![command])
    }

    fn time(&self) -> ClusterTime {
        ClusterTime::ZERO + self.now.saturating_since(LocalTime::ZERO)
    }

    /// Lets the time come at which a datagram was heard.
    pub(super) fn reach(&mut self, at: Duration) {
        let before = self.heard_at.unwrap_or(at);
        self.heard_at = Some(before.max(at));
        self.pass(at.saturating_sub(before).min(GAP_MAX));
    }

    fn pass(&mut self, mut span: Duration) {
        while !span.is_zero() {
            self.now = self.now + span.min(STEP);
            span = span.saturating_sub(STEP);
            self.settle();
        }
    }

    /// Carries messages between store and frontend until neither has anything to do now.
    fn settle(&mut self) {
        let (mut up, mut down) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS_MAX {
            let now = self.now;
            let is_due = [self.engine.next_deadline(), self.hub.next_deadline()]
                .map(|at| at.is_some_and(|at| at <= now));
            if is_due[0] {
                self.engine.turn(now, &mut self.answer);
            }
            self.engine.drain(now, &mut up);
            for message in up.drain(..) {
                match message {
                    ToStore::Trace(mut report) => {
                        self.event = report
                            .events
                            .pop()
                            .filter(|event| event.occasion != "held-answer")
                            .or(self.event.take())
                    }
                    message => self.hub.receive(now, CONNECTION, message, &self.machine),
                }
            }
            if self.machine.next_due().is_some_and(|due| due <= self.time()) {
                self.commit(Vec::new());
            }
            if is_due[1] {
                self.hub.turn(now, &self.machine);
            }
            self.hub.drain(&mut down);
            if down.is_empty() && is_due == [false; 2] {
                return;
            }
            for output in down.drain(..) {
                match output {
                    HubOutput::Send(_, message) => self.engine.apply(now, message, &mut self.answer),
                    HubOutput::Propose { token, command } => {
                        let outcome = self.apply(command).ok_or(());
                        self.hub.proposed(now, token, outcome, &self.machine);
                    }
                    HubOutput::Close(_) => {
                        self.engine.disconnected(now);
                        self.engine.connected(now);
                    }
                }
            }
        }
    }

    /// The answer to a client's message, and what the frontend says of its decision.
    pub(super) fn ask(
        &mut self,
        packet: &Packet<'_>,
        client: std::net::Ipv6Addr,
    ) -> (Option<Vec<u8>>, v1::TraceEvent) {
        self.settle();
        (self.answer.whole, self.event) = (None, None);
        self.engine.set_traces(vec![TraceFilter { id: 1, client: TracedClient::Peer(client.to_bits()) }]);
        self.engine.batch_begin(self.now);
        self.engine.handle(self.now, packet, &mut self.answer);
        self.settle();
        for _ in 0..STEPS_MAX {
            if self.answer.whole.is_none()
                && self.event.as_ref().is_some_and(|event| event.decision == "kept")
            {
                self.pass(STEP);
            }
        }
        (self.answer.whole.take(), self.event.take().unwrap_or_default())
    }
}

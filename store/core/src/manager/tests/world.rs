//! Test harness: a store node without Raft, whose proposals commit on demand.

use crate::machine::{Bootstrap, Command, CommandBatch, Machine};
use crate::manager::{
    ConnectionId, LeaderClock, ManagerOutput, ManagerSettings, SessionManager, Token,
};
use leasehold_model::session::{
    FromStore, Heartbeat, Hello, PreviousSession, RangeRequest, SessionBatch, StoreEvent,
    StreamEntry, ToStore, Welcome,
};
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{
    BindingKey, ClusterId, Duid, Epoch, FrontendId, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix,
    RangeId, UpdateSeq,
};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct World {
    pub(super) machine: Machine,
    pub(super) hub: SessionManager,
    pub(super) now: LocalTime,
    clock: LeaderClock,
    index: u64,
    pub(super) pending: Vec<(Token, Command)>,
    inbox: BTreeMap<ConnectionId, Vec<FromStore>>,
    closed: BTreeSet<ConnectionId>,
}

pub(super) fn id(n: u64) -> ConnectionId {
    ConnectionId(n)
}

pub(super) fn name(text: &str) -> FrontendId {
    FrontendId::new(text).unwrap()
}

fn bytes(text: &str) -> Vec<u8> {
    text.parse::<Ipv6Addr>().unwrap().octets().to_vec()
}

/// One link, one pool of 256 addresses in ranges of 16, in one relationship.
pub(super) fn network(primary: &str, secondary: &str) -> v1::Network {
    v1::Network {
        links: vec![v1::Link {
            name: "lan".into(),
            prefixes: vec![v1::Prefix {
                address: bytes("2001:db8::"),
                length_bits: 64,
            }],
            ..Default::default()
        }],
        pools: vec![v1::Pool {
            name: "pool".into(),
            link: "lan".into(),
            kind: v1::IaKind::Na.into(),
            first: bytes("2001:db8::"),
            last: bytes("2001:db8::ff"),
            length_bits: 128,
            range_bits: Some(4),
            ..Default::default()
        }],
        relationships: vec![v1::Relationship {
            name: "pair".into(),
            primary: primary.into(),
            secondary: secondary.into(),
            pools: vec!["pool".into()],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Adds a relationship without pools, so that `frontend` is configured.
pub(super) fn with_standalone(mut network: v1::Network, frontend: &str) -> v1::Network {
    let single = v1::Relationship {
        name: "single".into(),
        primary: frontend.into(),
        ..Default::default()
    };
    network.relationships.push(single);
    network
}

impl World {
    pub(super) fn new() -> Self {
        Self::with(ManagerSettings {
            load_chunk_len: 4,
            replay_chunk_len: 4,
            ..ManagerSettings::default()
        })
    }

    pub(super) fn with(settings: ManagerSettings) -> Self {
        let mut world = Self::bootstrapped(settings);
        world.apply_network(network("fe-a", "fe-b"));
        world.lead();
        world
    }

    /// A leader with no configuration yet.
    pub(super) fn unconfigured() -> Self {
        let mut world = Self::bootstrapped(ManagerSettings::default());
        world.lead();
        world
    }

    fn bootstrapped(settings: ManagerSettings) -> Self {
        let now = LocalTime::from_millis(1_000_000);
        let mut world = Self {
            machine: Machine::default(),
            hub: SessionManager::new(ManagerSettings {
                survivor_wait: Duration::ZERO,
                ..settings
            }),
            now,
            clock: LeaderClock::start(ClusterTime::ZERO, now),
            index: 0,
            pending: Vec::new(),
            inbox: BTreeMap::new(),
            closed: BTreeSet::new(),
        };
        world.apply(vec![Command::Bootstrap(Bootstrap {
            id: ClusterId(1),
            cluster: "berlin".into(),
            incarnation: 1,
            server_duid_seed: [7; 16],
            restored: None,
        })]);
        world
    }

    pub(super) fn lead(&mut self) {
        self.hub.become_leader(self.now, &self.machine);
        self.collect();
    }

    pub(super) fn apply_network(&mut self, mut network: v1::Network) {
        leasehold_model::network::fill_defaults(&mut network);
        self.apply(vec![Command::ApplyNetwork {
            expected_version: 0,
            network: Box::new(network),
            about: Default::default(),
        }]);
    }

    /// Applies commands that no connection proposed.
    pub(super) fn apply(&mut self, commands: Vec<Command>) -> LogIndex {
        self.commit_with(commands)
    }

    /// Commits the pending proposals.
    pub(super) fn commit(&mut self) -> LogIndex {
        self.commit_with(Vec::new())
    }

    fn commit_with(&mut self, mut commands: Vec<Command>) -> LogIndex {
        let others = commands.len();
        let pending = std::mem::take(&mut self.pending);
        commands.extend(pending.iter().map(|(_, c)| c.clone()));
        self.index += 1;
        let index = LogIndex(self.index);
        let batch = CommandBatch::new(self.clock.stamp(self.now), commands);
        let applied = self.machine.apply(index, &batch);
        crate::machine::invariants::check(&self.machine).unwrap();
        self.hub
            .on_applied(self.now, index, &applied, &self.machine);
        for ((token, _), outcome) in pending
            .into_iter()
            .zip(applied.outcomes.into_iter().skip(others))
        {
            self.hub
                .on_proposal_outcome(self.now, token, Ok(outcome), &self.machine);
        }
        self.collect();
        index
    }

    /// Fails the pending proposals, as on loss of leadership.
    pub(super) fn lose_proposals(&mut self) {
        for (token, _) in std::mem::take(&mut self.pending) {
            self.hub
                .on_proposal_outcome(self.now, token, Err(()), &self.machine);
        }
        self.collect();
    }

    pub(super) fn collect(&mut self) {
        let mut out = Vec::new();
        self.hub.drain(&mut out);
        for output in out {
            match output {
                ManagerOutput::Send(id, message) => {
                    assert!(
                        !self.closed.contains(&id),
                        "{id:?} is sent {message:?} after it was closed"
                    );
                    self.inbox.entry(id).or_default().push(message);
                }
                ManagerOutput::Close(id) => {
                    self.closed.insert(id);
                }
                ManagerOutput::Propose { token, command } => self.pending.push((token, command)),
            }
        }
    }

    pub(super) fn send(&mut self, id: ConnectionId, message: ToStore) {
        self.hub.receive(self.now, id, message, &self.machine);
        self.collect();
    }

    pub(super) fn hello(
        &mut self,
        id: ConnectionId,
        frontend: &str,
        resume: Option<(Epoch, LogIndex)>,
    ) {
        let (resume_epoch, resume_index) = resume.unwrap_or_default();
        let previous = resume.map(|(epoch, index)| PreviousSession {
            cluster: self.machine.cluster_id(),
            epoch,
            index,
            network_version: 1,
            ..PreviousSession::default()
        });
        let frontend = name(frontend);
        self.send(
            id,
            ToStore::Hello(Hello {
                frontend,
                resume_epoch,
                resume_index,
                loaded: resume.is_some(),
                host: None,
                previous: previous.map(Box::new),
                predecessor: Default::default(),
            }),
        );
    }

    /// Opens a session and lets its load run to the end.
    pub(super) fn open(&mut self, id: ConnectionId, frontend: &str) -> Epoch {
        self.hello(id, frontend, None);
        self.commit();
        self.tick_until_idle();
        let epoch = self.welcome(id).epoch;
        self.heartbeat(id, epoch);
        self.take(id);
        epoch
    }

    /// Ticks until all loads and catch-ups are complete.
    pub(super) fn tick_until_idle(&mut self) {
        for _ in 0..1000 {
            if self.hub.next_deadline() != Some(LocalTime::ZERO) {
                return;
            }
            self.hub.tick(self.now, &self.machine);
            self.collect();
        }
        panic!("loads never end");
    }

    pub(super) fn tick(&mut self) {
        self.hub.tick(self.now, &self.machine);
        self.collect();
    }

    pub(super) fn advance(&mut self, duration: Duration) {
        self.now = self.now + duration;
        self.tick();
    }

    pub(super) fn heartbeat(&mut self, id: ConnectionId, epoch: Epoch) {
        self.heartbeat_with(id, epoch, |_| {});
    }

    pub(super) fn heartbeat_not_serving(&mut self, id: ConnectionId, epoch: Epoch) {
        self.heartbeat_with(id, epoch, |h| {
            h.serving = false;
            h.dirty_leases = 0;
        });
    }

    /// Sends a serving frontend's heartbeat, modified by `change`.
    pub(super) fn heartbeat_with(
        &mut self,
        id: ConnectionId,
        epoch: Epoch,
        change: impl FnOnce(&mut Heartbeat),
    ) {
        let mut heartbeat = Heartbeat {
            addresses: Vec::new(),
            epoch,
            network_version: 1,
            dirty_leases: 3,
            interfaces: Vec::new(),
            relays_seen: Vec::new(),
            serving: true,
            links: Vec::new(),
        };
        change(&mut heartbeat);
        self.send(id, ToStore::Heartbeat(heartbeat));
    }

    pub(super) fn disconnect(&mut self, id: ConnectionId) {
        self.hub.on_disconnected(self.now, id);
        self.collect();
    }

    pub(super) fn is_closed(&self, id: ConnectionId) -> bool {
        self.closed.contains(&id)
    }

    /// Takes everything that was sent to a connection since the last call.
    pub(super) fn take(&mut self, id: ConnectionId) -> Vec<FromStore> {
        self.inbox.remove(&id).unwrap_or_default()
    }

    pub(super) fn welcome(&self, id: ConnectionId) -> Welcome {
        let sent = self.inbox.get(&id).into_iter().flatten();
        let mut welcomes = sent.filter_map(|m| match m {
            FromStore::Welcome(w) => Some(w.clone()),
            _ => None,
        });
        welcomes.next().expect("a Welcome")
    }

    pub(super) fn pool(&self) -> PoolId {
        self.machine.network().unwrap().pools[0].id
    }

    pub(super) fn link(&self) -> LinkId {
        self.machine.network().unwrap().links[0].id
    }

    /// The n-th address of the pool.
    pub(super) fn address(n: u8) -> Prefix {
        Prefix::address("2001:db8::".parse::<Ipv6Addr>().unwrap().to_bits() + u128::from(n))
    }

    pub(super) fn promise(&self, n: u8) -> LeaseUpdate {
        let now = self.machine.time();
        LeaseUpdate {
            unix_secs: 0,
            requested: false,
            kind: UpdateKind::Promise,
            prefix: Self::address(n),
            pool: self.pool(),
            binding: BindingKey {
                link: self.link(),
                duid: Duid::new(&[0, 3, 0, 1, n]).unwrap(),
                kind: IaKind::Na,
                iaid: Iaid(u32::from(n)),
            },
            valid_until: now + Duration::from_secs(3600),
            preferred: Lifetime::from_wire(1800),
            valid: Lifetime::from_wire(3600),
            ack_until: now + Duration::from_secs(7200),
            client_last_contact: now,
            contact_unix_ms: 0,
            base_version: LogIndex(0),
            extra: None,
        }
    }

    pub(super) fn batch(
        &mut self,
        id: ConnectionId,
        epoch: Epoch,
        sequence: u64,
        change: impl FnOnce(&mut SessionBatch),
    ) {
        let mut batch = SessionBatch {
            epoch,
            sequence: UpdateSeq(sequence),
            updates: Vec::new(),
            requests: Vec::new(),
            returned: Vec::new(),
            acked_index: LogIndex(0),
            closing: false,
            registrations: Vec::new(),
            fixed: Vec::new(),
            handover: None,
            nonce: 0,
            working_set_version: 0,
        };
        change(&mut batch);
        self.send(id, ToStore::Batch(Arc::new(batch)));
    }

    /// Requests a range and returns it. The first request gets the pool's first range.
    pub(super) fn request_range(
        &mut self,
        id: ConnectionId,
        epoch: Epoch,
        sequence: u64,
    ) -> RangeId {
        let pool = self.pool();
        self.batch(id, epoch, sequence, |b| {
            b.requests.push(RangeRequest::new(pool, 1))
        });
        self.commit();
        let events = events(&self.take(id));
        let granted = events.iter().find_map(|e| match e {
            StoreEvent::Range(r) if r.owner == epoch => Some(r.ranges.first()),
            _ => None,
        });
        granted.expect("a range")
    }
}

pub(super) fn entries(messages: &[FromStore]) -> Vec<StreamEntry> {
    let entries = messages.iter().filter_map(|m| match m {
        FromStore::Entry(e) => Some(e.clone()),
        _ => None,
    });
    entries.collect()
}

pub(super) fn events(messages: &[FromStore]) -> Vec<StoreEvent> {
    entries(messages)
        .into_iter()
        .flat_map(|e| e.events)
        .collect()
}

/// The sequence numbers of the batch outcomes in `messages`.
pub(super) fn acked_batches(messages: &[FromStore]) -> Vec<u64> {
    let outcomes = events(messages).into_iter().filter_map(|e| match e {
        StoreEvent::Batch(b) => Some(b.sequence.0),
        _ => None,
    });
    outcomes.collect()
}

/// The liveness values reported for `frontend`, in order.
pub(super) fn liveness_of(messages: &[FromStore], frontend: &str) -> Vec<bool> {
    let updates = messages.iter().filter_map(|m| match m {
        FromStore::Liveness(l) if l.frontend.as_str() == frontend => Some(l.live),
        _ => None,
    });
    updates.collect()
}

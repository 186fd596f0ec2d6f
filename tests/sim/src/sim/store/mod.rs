//! The simulated store: two, three or five nodes that run the real state machine and session manager over a model of Raft.
//!
//! In the model, an entry is committed once a quorum of running, connected nodes has it, and only a disaster can lose
//! it. Until then a leader change may keep or drop it. A deposed leader may take a while to notice.
//!
//! The rest is real: entries are encoded and decoded, and each node applies them to its own machine, writes changed
//! rows to its own disk after a delay, and rebuilds from that disk after a crash. Replicas are compared with a
//! reference machine that never crashes and applies every entry on commit.

mod election;
mod log;
mod nodes;
mod restore;

pub(super) use restore::{Image, Position};

use super::clock::{DriftClock, Nanos, ms};
use super::plan::Plan;
use super::world::World;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::ClusterId;
use leasehold_store_core::machine::{Bootstrap, Command, Machine};
use leasehold_store_core::manager::{LeaderClock, ManagerSettings, SessionManager, Token};
use leasehold_store_core::row::Rows;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub(super) struct Node {
    pub(super) clock: DriftClock,
    pub(super) generation: u64,
    pub(super) up: bool,
    /// Number of active faults that partition it from its peers.
    pub(super) cut: u32,
    pub(super) machine: Machine,
    pub(super) manager: SessionManager,
    /// If set, the node restarts as a new incarnation from another node's rows.
    disk_lost: bool,
    /// The number of committed entries in its log.
    pub(super) log_len: usize,
    pub(super) is_voter: bool,
    /// Its log ends in joint consensus.
    pub(super) is_changing_members: bool,
    /// The highest index that a frontend has reported to this process.
    reported: u64,
    started_at: Nanos,
    /// When its machine last applied an entry, or was loaded.
    applied_at: LocalTime,
    leader_clock: Option<LeaderClock>,
    disk: BTreeMap<Vec<u8>, Vec<u8>>,
    unflushed: VecDeque<Rows>,
    proposed: Vec<(Option<Token>, Command)>,
    flush_due: bool,
    tick_pending: bool,
}

/// An entry that is not committed yet.
struct Pending {
    number: u64,
    payload: Arc<[u8]>,
    tokens: Vec<Option<Token>>,
}

/// The nodes and the log.
pub(super) struct Store {
    pub(super) nodes: Vec<Node>,
    /// Committed entries and their commit times; the first has index 1.
    pub(super) log: Vec<(Nanos, Arc<[u8]>)>,
    /// How often the data of all nodes has been replaced.
    pub(super) history: usize,
    /// Entries that the leader has appended but that are not committed.
    tail: VecDeque<Pending>,
    next_number: u64,
    /// The leader that a majority follows.
    pub(super) leader: Option<usize>,
    term: u64,
    /// When the last leader lost its majority.
    deposed_at: Nanos,
    /// How many terms have begun since the last entry.
    empty_entries: u64,
    electing: bool,
    /// Nothing is committed before this time.
    pub(super) stalled_until: Nanos,
    pub(super) reference: Machine,
}

impl Store {
    /// Empty nodes, all up.
    pub(super) fn new(plan: &Plan, mut clock: impl FnMut() -> DriftClock) -> Self {
        let node = |clock| Node {
            clock,
            generation: 0,
            up: true,
            cut: 0,
            machine: Machine::default(),
            manager: SessionManager::new(manager_settings(plan.load_chunk_len)),
            disk_lost: false,
            log_len: 0,
            is_voter: true,
            is_changing_members: false,
            reported: 0,
            started_at: 0,
            applied_at: LocalTime::ZERO,
            leader_clock: None,
            disk: BTreeMap::new(),
            unflushed: VecDeque::new(),
            proposed: Vec::new(),
            flush_due: false,
            tick_pending: false,
        };
        Self {
            nodes: (0..plan.nodes).map(|_| node(clock())).collect(),
            log: Vec::new(),
            history: 0,
            tail: VecDeque::new(),
            next_number: 1,
            leader: None,
            term: 0,
            deposed_at: 0,
            empty_entries: 0,
            electing: false,
            stalled_until: 0,
            reference: Machine::default(),
        }
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_voter)
    }

    pub(super) fn has_quorum(&self) -> bool {
        self.voters().filter(|n| n.up && n.cut == 0).count() * 2 > self.voters().count()
    }
}

/// Low limits, to force reloads and split loads into several chunks.
pub(super) fn manager_settings(load_chunk_len: usize) -> ManagerSettings {
    ManagerSettings {
        history_entries_max: 200,
        history_events_max: 400,
        load_chunk_len,
        replay_chunk_len: 7,
        ..ManagerSettings::default()
    }
}

/// The name of a node in messages to frontends.
pub(super) fn node_name(node: usize) -> String {
    format!("store-{node}")
}

/// The node with this name.
pub(super) fn node_of(name: &str) -> Option<usize> {
    name.strip_prefix("store-")?.parse().ok()
}

impl World {
    /// Commits the first entry, which bootstraps the cluster and applies the configuration.
    pub(super) fn bootstrap_store(&mut self, id: ClusterId, server_duid_seed: [u8; 16]) {
        let mut commands = vec![
            Command::Bootstrap(Bootstrap {
                id,
                cluster: "sim".to_owned(),
                incarnation: 1,
                server_duid_seed,
                restored: None,
            }),
            Command::ApplyNetwork {
                expected_version: 0,
                network: Box::new(self.operator.network.clone()),
                about: Default::default(),
            },
        ];
        // The secret comes before the first link that needs it, as in the real service.
        if let Some(secret) = self.plan.secret() {
            commands.insert(1, Command::InitSecret(secret));
        }
        // Nothing is delivered, but all replicas must queue and drop the same events.
        if self.plan.seed.is_multiple_of(4) {
            commands.push(Command::PutHook(leasehold_proto::v1::HookSettings {
                events: (1..=5).collect(),
                queue_limit_bytes: 4096,
                ..Default::default()
            }));
        }
        let payload = self.new_entry(ClusterTime::ZERO, commands).encode().into();
        self.append_committed(payload, None);
        for node in &mut self.store.nodes {
            node.log_len = 1;
        }
        self.request_election(ms(10));
    }
}

//! The store: three or five nodes with the real machine and hub, and a model of Raft between them.
//!
//! The log is a model. An entry is committed once a majority of nodes that are up and hear each other has it; then it
//! is never lost. Before that, a change of leader may lose it or keep it. The rest is real: entries are encoded and
//! decoded, and each node applies them to a machine of its own. Each node writes the changed rows to a disk of its
//! own, with a delay, and rebuilds the machine from that disk after a crash. A deposed leader may not know it for a
//! while. The reference is a machine that never crashes and applies every entry as it is committed. Replicas are
//! compared with it.

mod founded_anew;
mod leaders;
mod log;
mod nodes;

use super::clock::{DriftClock, ms};
use super::plan::Plan;
use super::world::World;
use leasehold_proto::time::ClusterTime;
use leasehold_store_core::hub::{Hub, HubSettings, LeaderClock, Token};
use leasehold_store_core::machine::{Command, CommandBatch, Found, Machine};
use leasehold_store_core::row::Rows;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// One node.
pub(super) struct Node {
    pub(super) clock: DriftClock,
    pub(super) life: u64,
    pub(super) up: bool,
    /// How many faults cut it off from its peers.
    pub(super) cut: u32,
    pub(super) machine: Machine,
    pub(super) hub: Hub,
    /// It lost its disk. It comes back as a new incarnation, with the rows of another node.
    disk_lost: bool,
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
    /// Committed entries; the first has index 1.
    pub(super) log: Vec<Arc<[u8]>>,
    /// Entries that the leader has appended but that are not committed.
    tail: VecDeque<Pending>,
    next_number: u64,
    /// The leader that a majority follows.
    pub(super) leader: Option<usize>,
    term: u64,
    electing: bool,
    pub(super) reference: Machine,
}

impl Store {
    /// Empty nodes, all up.
    pub(super) fn new(plan: &Plan, mut clock: impl FnMut() -> DriftClock) -> Self {
        let node = |clock| Node {
            clock,
            life: 0,
            up: true,
            cut: 0,
            machine: Machine::default(),
            hub: Hub::new(hub_settings(plan.load_piece_len)),
            disk_lost: false,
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
            tail: VecDeque::new(),
            next_number: 1,
            leader: None,
            term: 0,
            electing: false,
            reference: Machine::default(),
        }
    }

    fn has_quorum(&self) -> bool {
        self.nodes.iter().filter(|n| n.up && n.cut == 0).count() * 2 > self.nodes.len()
    }
}

/// Low limits, so that reloads occur and loads come in several parts.
pub(super) fn hub_settings(load_piece_len: usize) -> HubSettings {
    HubSettings {
        history_entries_max: 200,
        history_events_max: 400,
        load_piece_len,
        replay_piece_len: 7,
        ..HubSettings::default()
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
    /// Founds the cluster and applies the configuration, as the first entry.
    pub(super) fn found_store(&mut self) {
        let mut commands = vec![
            Command::Found(Found {
                cluster: "sim".to_owned(),
                incarnation: 1,
                server_duid_seed: [7; 16],
                restored: None,
            }),
            Command::ApplyNetwork {
                expected_version: 0,
                network: Box::new(self.plan.network.clone()),
                about: Default::default(),
            },
        ];
        // The secret comes before the first link that needs it, as in the real service.
        if let Some(secret) = self.plan.secret() {
            commands.insert(1, Command::KeepSecret(secret));
        }
        let payload = CommandBatch::new(ClusterTime::ZERO, commands).encode().into();
        self.append_committed(payload, None);
        self.request_election(ms(10));
    }
}

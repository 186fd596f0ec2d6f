//! [`Replica`] owns the machine and the session manager. Raft applies entries to it, and the services read it.
//!
//! This file defines the state. `apply` and `sessions` drive it.
//!
//! The tasks for lookups, hooks and DNS own their queues and errors, each under its own lock, and the replica only
//! refers to them. Take the replica's lock first if you need both. The search index stays under the replica's lock,
//! because it must match the machine, and so is built one block at a time.

mod apply;
mod audit_queue;
pub(crate) mod dns;
pub(crate) mod events;
pub(crate) mod lookups;
pub(crate) mod node_file;
pub(crate) mod outbound;
pub(crate) mod queries;
pub(crate) mod recent;
mod relationship_states;
pub(crate) mod samples;
pub(crate) mod search;
mod sessions;
mod traces;
pub(crate) mod unserved;
mod wall_clock;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use leasehold_model::network::Network;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{FrontendId, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, Machine};
use leasehold_store_core::manager::{
    ConnectionId, FullPools, LeaderClock, ManagerOutput, ManagerSettings, RelationshipStates,
    SessionManager, Token,
};
use leasehold_store_formats::wall_clock::WallClock;
use leasehold_store_raft::TimedLock;
use tokio::sync::{Notify, watch};
use tonic::Status;

use crate::clock;
use crate::history::{Clocks, History};
use crate::search::SearchIndex;
use audit_queue::AuditQueue;
use dns::DnsState;
use node_file::NodeFile;
use outbound::Outbound;
use recent::{EntryStamp, RecentChanges};
use samples::Sampler;
use traces::Subscribers;
use unserved::Searches;

/// Maximum interval between evaluations of the relationship states.
pub(crate) const STATES_INTERVAL: Duration = Duration::from_secs(1);

/// If a leader's clock is at most this far behind its predecessor's, the log's wall-clock time is clamped to keep the
/// history in order. A larger step is treated as a clock correction.
const CLOCK_BEHIND_MAX_MS: u64 = 60_000;

/// The machine, session manager and connections of one node.
pub(crate) struct Replica {
    pub(crate) machine: Machine,
    /// `None` while the machine's records are unloaded.
    records: Option<RecordsGuard>,
    pub(crate) manager: SessionManager,
    pub(crate) states: RelationshipStates,
    pub(crate) full_pools: FullPools,
    /// Events that are not proposed yet.
    pub(crate) pending_events: VecDeque<v1::EventRow>,
    /// The number that the last proposed event will get.
    pub(crate) last_event_proposed: u64,
    pub(crate) audit_queue: AuditQueue,
    /// The process information last reported by each frontend.
    pub(crate) frontend_processes: BTreeMap<FrontendId, v1::ProcessInfo>,
    /// The frontends whose last Hello was refused because their release is too old.
    pub(crate) outdated_frontends: BTreeSet<FrontendId>,
    sampler: Sampler,
    pub(crate) wall_clock: WallClock,
    pub(crate) history: Option<Arc<History>>,
    pub(crate) recent: RecentChanges,
    pub(crate) search_index: SearchIndex,
    /// While a lease listing is being collected, the leases that have changed since it started.
    pub(crate) changed_leases: Option<BTreeSet<Prefix>>,
    pub(crate) dns: Arc<DnsState>,
    pub(crate) node_file: NodeFile,
    /// Earlier networks that something may still refer to. See `free_unused_networks`.
    old_networks: Vec<Arc<Network>>,
    /// Wall-clock time of the last applied entry; 0 if unknown.
    last_unix_ms: u64,
    /// When the machine last applied an entry, or was loaded.
    applied_at: LocalTime,
    /// The session manager's count of liveness and link changes when `states` was last refreshed.
    liveness_seen: u64,
    refreshed_at: LocalTime,
    /// Set while this node is the leader.
    pub(crate) clock: Option<LeaderClock>,
    /// Commands waiting to be proposed, in order for each connection.
    pub(crate) proposals: VecDeque<(Token, Command)>,
    connections: BTreeMap<ConnectionId, Outbound>,
    last_connection: u64,
    outputs: Vec<ManagerOutput>,
    subscribers: Subscribers,
    searches: Searches,
    pub(crate) wake: Arc<Notify>,
    /// When the leader task is next scheduled to wake.
    pub(crate) next_wake: LocalTime,
    fatal_error: watch::Sender<Option<String>>,
}

/// See [`Replica::keep_records`].
#[derive(Clone, Default)]
#[must_use]
pub(crate) struct RecordsGuard(Arc<()>);

impl RecordsGuard {
    fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// The replica as shared by the services. It is locked only briefly.
pub(crate) type SharedReplica = Arc<TimedLock<Replica>>;

impl Replica {
    /// An empty replica. `wake` is notified when the leader's task has something to do.
    pub(crate) fn new(settings: ManagerSettings, wake: Arc<Notify>) -> Self {
        Self {
            machine: Machine::default(),
            records: Some(RecordsGuard::default()),
            manager: SessionManager::new(settings),
            states: RelationshipStates::default(),
            full_pools: FullPools::default(),
            pending_events: VecDeque::new(),
            audit_queue: AuditQueue::default(),
            frontend_processes: BTreeMap::new(),
            outdated_frontends: BTreeSet::new(),
            last_event_proposed: 0,
            sampler: Sampler::default(),
            wall_clock: WallClock::default(),
            history: None,
            recent: RecentChanges::default(),
            search_index: SearchIndex::default(),
            changed_leases: None,
            dns: Arc::default(),
            node_file: NodeFile::default(),
            old_networks: Vec::new(),
            last_unix_ms: 0,
            applied_at: clock::now(),
            liveness_seen: 0,
            refreshed_at: LocalTime::ZERO,
            clock: None,
            proposals: VecDeque::new(),
            connections: BTreeMap::new(),
            last_connection: 0,
            outputs: Vec::new(),
            subscribers: Subscribers::default(),
            searches: Searches::default(),
            wake,
            next_wake: LocalTime::NEVER,
            fatal_error: watch::Sender::new(None),
        }
    }

    /// Keeps leases, registrations, hosts and names from being unloaded for a snapshot. Whatever reads them on a
    /// follower needs the guard, or it might report that there are none.
    pub(crate) fn keep_records(&self) -> Result<RecordsGuard, Status> {
        self.records
            .clone()
            .ok_or_else(|| Status::unavailable("this node is loading a snapshot"))
    }

    /// Receives the reason if an entry cannot be applied.
    pub(crate) fn fatal_error(&self) -> watch::Receiver<Option<String>> {
        self.fatal_error.subscribe()
    }

    /// The current cluster time on the leader; elsewhere, the time of the last applied entry.
    pub(crate) fn time(&self) -> ClusterTime {
        self.clock.map_or(self.machine.time(), |c| {
            c.stamp(clock::now()).max(self.machine.time())
        })
    }

    /// The wall-clock time for the next entry.
    pub(crate) fn unix_ms_for_entry(&self) -> u64 {
        let now = clock::unix_ms();
        if self.last_unix_ms.saturating_sub(now) > CLOCK_BEHIND_MAX_MS {
            now
        } else {
            now.max(self.last_unix_ms)
        }
    }

    /// The timestamps of the last applied entry, if its wall-clock time is known.
    pub(crate) fn last_clocks(&self) -> Option<Clocks> {
        (self.last_unix_ms > 0).then(|| Clocks {
            time: self.machine.time(),
            unix_ms: self.last_unix_ms,
        })
    }

    /// The incarnation of the cluster, and the index of the last entry applied.
    fn position(&self) -> (u32, u64) {
        (
            self.machine
                .cluster()
                .map_or(0, |(_, incarnation)| incarnation.into()),
            self.machine.applied().0,
        )
    }

    /// Identifies the cluster in the positions that callers resume from.
    ///
    /// Two clusters can share an incarnation, so the label adds part of the cluster ID. It is sent in the field
    /// `incarnation`. Like the incarnation, it increases with each restore.
    fn label(&self) -> u32 {
        let [.., high, middle, low] = self.machine.cluster_id().0.to_be_bytes();
        self.position().0.min(127) << 24 | u32::from_be_bytes([0, high, middle, low])
    }

    /// Whether a caller's position refers to this cluster.
    pub(crate) fn is_own_label(&self, label: u32) -> bool {
        label == self.label()
    }

    /// The last entry applied.
    pub(crate) fn revision(&self) -> v1::Revision {
        self.entry_stamp().revision()
    }

    fn entry_stamp(&self) -> EntryStamp {
        let (incarnation, index) = self.position();
        EntryStamp {
            incarnation,
            label: self.label(),
            index,
            time: self.machine.time(),
            unix_ms: self.last_unix_ms,
        }
    }
}

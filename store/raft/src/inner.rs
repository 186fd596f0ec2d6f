//! The state of a running node, shared by its handle, its gRPC service and its tasks.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::ArcSwap;
use leasehold_proto::v1;
use openraft::Raft;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::config::{NodeAddress, NodeConfig};
use crate::election::BlockedElection;
use crate::log::disk_speed::DiskSpeed;
use crate::log::store::LogStore;
use crate::metrics::NodeMetrics;
use crate::network::channels::NodeChannels;
use crate::network::scaling::TimeoutScaler;
use crate::network::slots::Slots;
use crate::replica::AnyReplica;
use crate::rocks::DataDir;
use crate::state::apply::ReplicatedStateMachine;
use crate::state::writer::StateWriter;
use crate::stop::Stop;
use crate::types::Types;

pub(crate) struct Inner {
    pub(crate) config: NodeConfig,
    pub(crate) raft_id: u64,
    pub(crate) raft: Raft<Types, ReplicatedStateMachine>,
    pub(crate) channels: NodeChannels,
    pub(crate) dir: Arc<DataDir>,
    pub(crate) stop: Stop,
    /// Held while the membership is changed.
    pub(crate) membership_lock: tokio::sync::Mutex<()>,
    pub(crate) disk_speed: DiskSpeed,
    pub(crate) scaler: Arc<TimeoutScaler>,
    /// Incoming streams from other nodes.
    pub(crate) slots: Slots,
    /// When a leader last made contact.
    pub(crate) leader_seen: Mutex<Option<Instant>>,
    /// Whether contact with the leader has timed out.
    pub(crate) leader_lost: AtomicBool,
    /// Whether the node is giving up its vote, and must not ask for it again.
    pub(crate) is_stopping: AtomicBool,
    /// Sent in answers to probes.
    pub(crate) witness: Mutex<Option<v1::RaftWitnessReport>>,
    /// Each watcher holds a clone.
    pub(crate) watchers: Arc<()>,
    /// Reported to the leader.
    pub(crate) process: ArcSwap<v1::ProcessInfo>,
    /// Name of the last node that joined automatically under this leader.
    pub(crate) joined: watch::Sender<String>,
    /// The cluster that has replaced this node's, and one of its members.
    pub(crate) successor: watch::Sender<Option<(v1::RaftLineage, NodeAddress)>>,
    /// The name of a node that has committed other entries than this one.
    pub(crate) rival: OnceLock<String>,
    pub(crate) metrics: watch::Receiver<NodeMetrics>,
    pub(crate) replica: Arc<dyn AnyReplica>,
    pub(crate) log: LogStore,
    pub(crate) writer: StateWriter,
    pub(crate) tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Inner {
    pub(crate) fn has_watcher(&self) -> bool {
        Arc::strong_count(&self.watchers) > 1
    }

    /// The replica is locked while an entry is applied. Replication must keep running during that wait.
    fn read_replica<T>(&self, read: impl FnOnce(&dyn AnyReplica) -> T) -> T {
        let locked = || read(&*self.replica);
        match tokio::runtime::Handle::current().runtime_flavor() {
            tokio::runtime::RuntimeFlavor::MultiThread => tokio::task::block_in_place(locked),
            _ => locked(),
        }
    }

    pub(crate) fn lineage(&self) -> v1::RaftLineage {
        self.read_replica(|replica| replica.lineage())
    }

    pub(crate) fn invites(&self, name: &str) -> bool {
        self.read_replica(|replica| replica.invites(name))
    }

    pub(crate) fn blocked_election(&self) -> Option<BlockedElection> {
        let last = self.log.last();
        self.channels.election().blocked(last)
    }

    /// Marks the data directory as unsafe to vote with, and stops the node.
    pub(crate) fn condemn(&self, reason: &str) {
        self.mark_unusable(reason);
        self.stop.trigger(format!(
            "the Raft log in {} is unusable: {reason}. Start this node with --rejoin to set its data aside \
             and fetch a full copy from the other nodes",
            self.dir.root().display()
        ));
    }

    /// Marks the data directory so that the node refuses to start with it.
    pub(crate) fn mark_unusable(&self, reason: &str) {
        if let Err(error) = self.dir.condemn(reason) {
            // Log reference: The node's data is unsafe to vote with, but the data directory could not be
            // marked as damaged. **Do not start the node with this data.** Fix the disk and start the node
            // with an empty data directory.
            tracing::error!(event = "damage_not_marked", %error, "cannot mark the data directory as damaged");
        }
    }
}

//! The figures of a store node, for metrics, and what it tells the leader of itself.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::tls::Security;
use leasehold_proto::v1::{self, ProcessInfo, Warning, WarningCode};
use leasehold_proto::words::FrontendId;
use tokio::sync::watch;

use super::admin::{view, warnings};
use super::replica::{Replica, lock};
use crate::history::{History, HistoryFigures};
use crate::raft::{DiskFigures, NodeMetrics, RaftNode};
use crate::rocks::Space;
use leasehold_store_core::machine::{Counters, NameCounts, PoolView};

/// The time between two looks at certificate, disk and history.
const LOOK_EACH: Duration = Duration::from_secs(1);

/// One node at one moment.
#[derive(Debug)]
pub struct StoreFigures {
    /// Raft.
    pub raft: NodeMetrics,
    /// The log's disk.
    pub disk: DiskFigures,
    /// What takes a call of the system to find out; a second old.
    pub surroundings: Surroundings,
    /// What the machine has done since this process started.
    pub counters: Counters,
    /// The version of the network; 0 if there is none.
    pub network_version: u64,
    /// The cluster as a whole. Only the leader knows it.
    pub cluster: Option<ClusterFigures>,
}

/// A node's file system, certificate and history.
#[derive(Debug, Clone, Default)]
pub struct Surroundings {
    /// The file system of the data folder.
    pub space: Option<Space>,
    /// The last second of the certificate; none in plain text.
    pub certificate_until_unix_secs: Option<i64>,
    /// The history, if the node keeps one.
    pub history: Option<HistoryFigures>,
}

/// The cluster as its leader sees it.
#[derive(Debug, Default)]
pub struct ClusterFigures {
    /// The pools of the configuration.
    pub pools: Vec<PoolView>,
    /// The free slots of those that take new clients, by name.
    pub free_slots: Vec<(String, u128)>,
    /// Each relationship's state.
    pub relationships: Vec<v1::RelationshipStatus>,
    /// Each configured frontend.
    pub frontends: Vec<PartnerFigures>,
    /// The names of leases in the DNS.
    pub names: NameCounts,
    /// How many warnings `leasehold admin status` shows.
    pub warnings: usize,
}

/// A frontend as the leader sees it.
#[derive(Debug)]
pub struct PartnerFigures {
    /// Its name.
    pub name: FrontendId,
    /// Whether it serves.
    pub is_live: bool,
    /// Whether it is drained.
    pub is_draining: bool,
}

pub(super) fn now(node: &RaftNode<Replica>, surroundings: Surroundings) -> StoreFigures {
    let (raft, processes) = (node.metrics_now(), node.processes());
    let replica = lock(node.holder());
    let machine = &replica.machine;
    let cluster = replica.hub.is_leading().then(|| ClusterFigures {
        pools: machine.pool_views().filter(|pool| !pool.retired).collect(),
        free_slots: replica
            .full_pools
            .fills(machine)
            .map(|pool| (pool.name.to_owned(), pool.slots - pool.used))
            .collect(),
        relationships: view::relationships(&replica),
        frontends: replica
            .hub
            .liveness()
            .map(|(name, is_live)| PartnerFigures { is_draining: machine.is_draining(&name), name, is_live })
            .collect(),
        names: machine.name_counts(),
        warnings: warnings::all(&replica, &raft, &processes, &[]).len(),
    });
    let network_version = machine.network().map_or(0, |network| network.version);
    StoreFigures {
        disk: node.disk(),
        surroundings,
        counters: machine.counters().clone(),
        network_version,
        cluster,
        raft,
    }
}

/// What a node looks at once a second.
#[derive(Clone)]
pub(super) struct Looker {
    pub(super) node: RaftNode<Replica>,
    pub(super) security: Security,
    pub(super) data_dir: PathBuf,
    /// The longest write that is not slow.
    pub(super) write_allowed: Duration,
    pub(super) history: Option<Arc<History>>,
}

impl Looker {
    /// Looks again and again, in a thread that may block: a disk can hang.
    pub(super) async fn run(self, seen: watch::Sender<Surroundings>) {
        loop {
            let looker = self.clone();
            if let Ok(surroundings) = tokio::task::spawn_blocking(move || looker.look()).await {
                seen.send_replace(surroundings);
            }
            tokio::time::sleep(LOOK_EACH).await;
        }
    }

    fn look(&self) -> Surroundings {
        let (space, history) =
            (Space::of(&self.data_dir), self.history.as_ref().map(|history| history.figures()));
        let mut process = ProcessInfo::own(&self.security);
        if let Some(space) = space.filter(|space| space.is_nearly_full()) {
            let free_mib = space.free_bytes >> 20;
            let text =
                format!("the disk holding the data directory has only {free_mib} MiB left: free up space");
            process.add_problems([Warning::new(WarningCode::DiskFull, text)]);
        }
        if self.node.disk().usual > self.write_allowed {
            let text = format!(
                "the disk holding the data directory is slow: writes take more than {} ms. Use a faster \
                 or dedicated disk",
                self.write_allowed.as_millis()
            );
            process.add_problems([Warning::new(WarningCode::DiskSlow, text)]);
        }
        let failures = history.iter().flat_map(|history| history.problems.clone());
        process.add_problems(failures.map(|text| Warning::new(WarningCode::HistoryFailing, text)));
        self.node.set_process(process);
        let certificate_until_unix_secs = self.security.material().map(|own| own.not_after_unix_secs());
        Surroundings { space, certificate_until_unix_secs, history }
    }
}

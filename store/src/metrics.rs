//! Collects a store node's metrics and the health information that it reports to the leader.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::histogram::Histogram;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1::{self, Warning, WarningCode};
use leasehold_proto_grpc::process::{CertificateHealth, process_info};
use leasehold_proto_grpc::timer::next_tick;
use leasehold_proto_grpc::tls::Security;
use leasehold_store_core::machine::{Counters, NameCounts, PoolView};
use leasehold_store_raft::rocks::Space;
use leasehold_store_raft::{DiskMetrics, NodeMetrics, RaftNode};
use tokio::sync::watch;

use crate::backup::{BackupHealth, Schedule};
use crate::history::{History, HistoryMetrics};
use crate::replica::Replica;
use crate::service::admin::{pools, status, view};
use crate::witness::WitnessTask;

/// Interval between checks of the certificate, disk and lease history.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A snapshot of one node's metrics.
#[derive(Debug)]
pub struct StoreMetrics {
    pub raft: NodeMetrics,
    /// The log's disk.
    pub disk: DiskMetrics,
    /// How long the machine's lock was held each time.
    pub lock_holds: Histogram,
    /// Values that require system calls; up to a second old.
    pub health: NodeHealth,
    /// The machine's counters since this process started.
    pub counters: Counters,
    /// Version of the network configuration; 0 if there is none.
    pub network_version: u64,
    /// Present only on the leader.
    pub cluster: Option<ClusterMetrics>,
}

/// A node's file system, certificate, history and backups.
#[derive(Debug, Clone, Default)]
pub struct NodeHealth {
    /// The data directory's file system.
    pub space: Option<Space>,
    /// `None` without TLS.
    pub certificate: Option<CertificateHealth>,
    pub history: Option<HistoryMetrics>,
    pub backup: Option<BackupHealth>,
}

/// The cluster as its leader sees it.
#[derive(Debug, Default)]
pub struct ClusterMetrics {
    /// The configured pools.
    pub pools: Vec<PoolView>,
    /// Free slots of each pool that accepts new clients, by pool name.
    pub free_slots: Vec<(String, u128)>,
    /// Each configured frontend.
    pub frontends: Vec<PartnerMetrics>,
    /// Counts of the leases' DNS names.
    pub names: NameCounts,
    /// This and the following fields are the parts of the admin API's responses from which health is assessed.
    pub status: v1::StatusAnswer,
    pub nodes: Vec<v1::StoreNodeInfo>,
    pub sessions: Vec<v1::FrontendInfo>,
    pub pool_infos: Vec<v1::PoolInfo>,
}

/// A frontend as the leader sees it.
#[derive(Debug)]
pub struct PartnerMetrics {
    pub name: FrontendId,
    pub is_live: bool,
    pub is_draining: bool,
}

pub(crate) fn collect(node: &RaftNode<Replica>, health: NodeHealth) -> StoreMetrics {
    let raft = node.metrics_now();
    let lock_holds = node.replica().holds();
    let cluster = cluster_metrics(node, &raft);
    let disk = node.disk();

    let machine = &node.replica().lock().machine;
    StoreMetrics {
        disk,
        lock_holds,
        health,
        counters: machine.counters().clone(),
        network_version: machine.network().map_or(0, |network| network.version),
        cluster,
        raft,
    }
}

/// Returns `None` unless this node is the leader. A site may have tens of thousands of pools, so the lock is released
/// between the parts.
fn cluster_metrics(node: &RaftNode<Replica>, raft: &NodeMetrics) -> Option<ClusterMetrics> {
    if !node.replica().lock().manager.is_leading() {
        return None;
    }

    let mut metrics = ClusterMetrics::default();
    let mut pages = pools::Pages::new();
    while !pages.is_finished() {
        let replica = node.replica().lock();
        let views = pages.read(&replica.machine);
        metrics
            .pool_infos
            .extend(pools::for_metrics(&replica, &views));
        metrics
            .pools
            .extend(views.into_iter().filter(|pool| !pool.retired));
    }
    pools::add_groups(&node.replica().lock().machine, &mut metrics.pool_infos);

    let processes = node.processes();
    let leader = raft.leader.as_ref().map_or("", |leader| &leader.name);
    metrics.nodes = view::store_nodes(raft, &processes);

    let replica = node.replica().lock();
    let machine = &replica.machine;
    for pool in replica.full_pools.fills(machine) {
        metrics
            .free_slots
            .push((pool.name.to_owned(), pool.slots - pool.used));
    }
    for (name, is_live) in replica.manager.liveness() {
        metrics.frontends.push(PartnerMetrics {
            is_draining: machine.is_draining(&name),
            name,
            is_live,
        });
    }
    metrics.names = machine.name_counts();
    metrics.status = status::health(&replica, raft, processes, leader, &[]);
    metrics.sessions = view::frontends(&replica);

    replica.manager.is_leading().then_some(metrics)
}

/// Samples the node's health once a second.
#[derive(Clone)]
pub(crate) struct HealthSampler {
    pub(crate) node: RaftNode<Replica>,
    pub(crate) security: Security,
    pub(crate) data_dir: PathBuf,
    /// Latency above which the disk counts as slow.
    pub(crate) max_write_latency: Duration,
    pub(crate) history: Option<Arc<History>>,
    pub(crate) backups: Arc<Schedule>,
    pub(crate) witness: Option<Arc<WitnessTask>>,
}

impl HealthSampler {
    /// Samples on a blocking thread, since the disk may hang.
    pub(crate) async fn run(self, sender: watch::Sender<NodeHealth>) {
        loop {
            let sampler = self.clone();
            if let Ok(health) = tokio::task::spawn_blocking(move || sampler.sample()).await {
                sender.send_replace(health);
            }
            next_tick(SAMPLE_INTERVAL).await;
        }
    }

    fn sample(&self) -> NodeHealth {
        let space = Space::of(&self.data_dir);
        let history = self.history.as_ref().map(|history| history.metrics());

        let mut process = process_info(&self.security);
        if let Some(space) = space.filter(|space| space.is_nearly_full()) {
            let free_mib = space.free_bytes >> 20;
            let text = format!(
                "the disk holding the data directory has only {free_mib} MiB left: free up space"
            );
            process.add_problems([Warning::new(WarningCode::DiskFull, text)]);
        }
        if self.node.disk().typical > self.max_write_latency {
            let text = format!(
                "the disk holding the data directory is slow: writes take more than {} ms. Use a faster \
                 or dedicated disk",
                self.max_write_latency.as_millis()
            );
            process.add_problems([Warning::new(WarningCode::DiskSlow, text)]);
        }

        let failures = history.iter().flat_map(|history| history.problems.clone());
        process.add_problems(failures.map(|text| Warning::new(WarningCode::HistoryFailing, text)));

        let backup = self.backups.health();
        if let Some(text) = backup.as_ref().and_then(|backup| backup.problem.clone()) {
            process.add_problems([Warning::new(WarningCode::BackupFailing, text)]);
        }

        if let Some(witness) = &self.witness {
            let problem = witness.problem();
            process
                .add_problems(problem.map(|text| Warning::new(WarningCode::WitnessFailing, text)));
            process.is_witness_ready = witness.is_ready();
        }

        {
            let replica = self.node.replica().lock();
            process.add_problems(replica.node_file_warnings());
            process.settings.clone_from(&replica.node_file.settings);
            process.missing_integrations = replica
                .missing_integrations()
                .and_then(|missing| missing.len().try_into().ok());
        }

        self.node.set_process(process);
        NodeHealth {
            space,
            certificate: CertificateHealth::of(&self.security),
            history,
            backup,
        }
    }
}

//! The configuration with which a store node starts.
//!
//! Owns: names, addresses, timings, limits, and how channels to other nodes are made. Does not know: files. The caller
//! makes sure that names and addresses are not listed twice, and that the node itself is listed.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::tls::{self, ExpectedServer, Security};
use serde::{Deserialize, Serialize};
use tonic::transport::Channel;

use super::error::StartError;
use crate::rocks::DiskLimits;

/// How long a connection to another store node may take to open.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A store node's name and where its gRPC server listens.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeAddress {
    /// The name, as in its certificate. It is the same for all incarnations of the node.
    pub name: String,
    /// `host:port`.
    pub address: String,
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}

/// Why no channel to a node can be made. That a node does not answer is another error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot connect to {node}: {detail}")]
pub struct ConnectError {
    /// The node.
    pub node: NodeAddress,
    /// What is wrong.
    pub detail: String,
}

/// Makes a channel to a node. The channel must be lazy (`Endpoint::connect_lazy` or
/// `connect_with_connector_lazy`): it connects when it is used and again when the connection broke. It should set
/// nodelay, a connect timeout of about a second, and HTTP/2 keep-alive.
pub type Connector = Arc<dyn Fn(&NodeAddress) -> Result<Channel, ConnectError> + Send + Sync>;

/// Makes channels to the other store nodes of a cluster, and checks each node's name.
#[must_use]
pub fn connector(cluster: String, security: Security) -> Connector {
    Arc::new(move |node: &NodeAddress| {
        let endpoint = tls::endpoint(&node.address)
            .map_err(|error| ConnectError { node: node.clone(), detail: error.to_string() })?;
        let expected = ExpectedServer::store(cluster.clone(), node.name.clone());
        let connector = tls::connector(&security, expected).with_timeout(CONNECT_TIMEOUT);
        Ok(endpoint.connect_with_connector_lazy(connector))
    })
}

/// What to do when the log is damaged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDamage {
    /// Do not start; say what is wrong.
    #[default]
    Refuse,
    /// Set the data aside in `damaged-N` and start blank: the node rejoins under a new Raft id. Only if the others have
    /// a majority without it.
    Rejoin,
}

/// How fast nodes notice that another one is silent: docs/guides/maintenance.md#tune-raft-timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The time between two heartbeats of the leader.
    pub heartbeat: Duration,
    /// The longest time after which a follower that hears no leader stands for election.
    pub silence: Duration,
}

impl Timing {
    /// How long a vote may take to be answered.
    pub(crate) fn vote(&self) -> Duration {
        self.silence / 4
    }

    /// Followers obey a leader that they heard within this time. A leader that has not heard a quorum for this long
    /// takes no more proposals.
    ///
    /// This is half of `silence` because openraft starts an election after the lease plus a random timeout.
    pub(crate) fn lease(&self) -> Duration {
        self.silence / 2
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self { heartbeat: Duration::from_millis(100), silence: Duration::from_millis(600) }
    }
}

/// The whole configuration of a store node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The cluster's name; nodes of other clusters are refused.
    pub cluster: String,
    /// This node's name; one of `members`.
    pub name: String,
    /// The store nodes with which the cluster is founded, or through which it is found; this one included. The first
    /// founds the cluster. Addresses here count before those in the membership, until the node moves.
    pub members: Vec<NodeAddress>,
    /// The data folder. No other node may use it.
    pub data_dir: PathBuf,
    /// What to do when the log is damaged.
    pub on_damage: OnDamage,
    /// Timings.
    pub timing: Timing,
    /// A snapshot is made each time that this many entries were applied.
    pub snapshot_every_entries: u64,
    /// How many entries before the last snapshot are kept, for followers that are behind. Under a steady load each
    /// renewal is an entry, and they must outlast the restart of a node with millions of leases.
    pub keep_entries: u64,
    /// If entries are large, fewer are kept: those of this many bytes. The log is purged at twice as many.
    pub keep_bytes: usize,
    /// Limits on the memory of the databases.
    pub limits: DiskLimits,
}

impl NodeConfig {
    /// A configuration with defaults for everything that is not a parameter.
    #[must_use]
    pub fn new(cluster: &str, name: &str, members: Vec<NodeAddress>, data_dir: PathBuf) -> Self {
        Self {
            cluster: cluster.to_owned(),
            name: name.to_owned(),
            members,
            data_dir,
            on_damage: OnDamage::default(),
            timing: Timing::default(),
            snapshot_every_entries: 10_000,
            keep_entries: 200_000,
            keep_bytes: 64 << 20,
            limits: DiskLimits::default(),
        }
    }

    /// This node's own address.
    #[must_use]
    pub fn own_address(&self) -> Option<&NodeAddress> {
        self.members.iter().find(|member| member.name == self.name)
    }

    /// Whether the list has this name.
    pub(crate) fn lists(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name)
    }

    /// The configuration for openraft, in a cluster of this size.
    pub(crate) fn raft(&self, nodes: usize) -> Result<openraft::Config, StartError> {
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        openraft::Config {
            cluster_name: self.cluster.clone(),
            heartbeat_interval: millis(self.timing.heartbeat),
            // A follower stands for election after its lease (the maximum) *and* a random time from minimum to maximum.
            election_timeout_min: millis(self.timing.vote()),
            election_timeout_max: millis(self.timing.lease()),
            // A leader that reaches other nodes, but no quorum, falls silent for this long at a time. Otherwise the
            // nodes that hear it could never elect another leader together with those that do not. With up to three
            // nodes, a leader has a quorum as soon as it reaches one other node. So there it never has to fall silent,
            // and a short stall of its own does not cost it the leadership.
            quorum_loss_probe_interval: (nodes > 3).then(|| millis(self.timing.lease()).saturating_mul(2)),
            enable_pre_vote: Some(true),
            // The state copy is written later than the log, so a leader that restarts must be elected again.
            enable_leader_restore: Some(false),
            // Only an upper bound: the number of bytes limits requests (`log`).
            max_payload_entries: 4_096,
            max_append_entries: Some(4_096),
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_every_entries),
            // `trim` purges.
            max_in_snapshot_log_to_keep: u64::MAX,
            // Has no effect in this openraft version: a follower gets a snapshot once the entries it needs are
            // purged.
            replication_lag_threshold: self
                .snapshot_every_entries
                .saturating_mul(2)
                .saturating_add(self.keep_entries),
            install_snapshot_timeout: 60_000,
            backoff: "50ms 100ms 200ms ...500ms".into(),
            ..openraft::Config::default()
        }
        .validate()
        .map_err(|error| StartError::Config(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_that_can_reach_others_without_a_quorum_falls_silent() {
        let silent = |nodes: usize| {
            let node = |n| NodeAddress { name: format!("s{n}"), address: format!("s{n}:7547") };
            let config = NodeConfig::new("home", "s0", (0..nodes).map(node).collect(), "d".into());
            config.raft(nodes).unwrap().quorum_loss_probe_interval.is_some()
        };
        assert_eq!([1, 2, 3, 4, 5].map(silent), [false, false, false, true, true]);
    }
}

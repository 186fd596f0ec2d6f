//! Raft configuration of a store node.
//!
//! The caller must ensure that names and addresses are unique and that the node itself is listed.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto_grpc::tls::{self, ExpectedServer, Security};
use serde::{Deserialize, Serialize};
use tonic::transport::Channel;

use crate::rocks::DiskLimits;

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

/// A channel could not be created. An unresponsive node produces a different error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot connect to {node}: {detail}")]
pub struct ConnectError {
    pub node: NodeAddress,
    pub detail: String,
}

/// Creates a channel to a node. The channel must be lazy (`Endpoint::connect_lazy` or `connect_with_connector_lazy`),
/// so that it connects on first use and reconnects after a failure. It should set nodelay, a connect timeout of about
/// a second, and HTTP/2 keep-alive.
pub type Connector = Arc<dyn Fn(&NodeAddress) -> Result<Channel, ConnectError> + Send + Sync>;

/// Returns a connector for the store nodes of `cluster` that verifies each node's name.
#[must_use]
pub fn connector(cluster: String, security: Security) -> Connector {
    Arc::new(move |node: &NodeAddress| {
        let endpoint = tls::endpoint(&node.address).map_err(|error| ConnectError {
            node: node.clone(),
            detail: error.to_string(),
        })?;
        let expected = ExpectedServer::store(cluster.clone(), node.name.clone());
        let connector = tls::connector(&security, expected).with_timeout(CONNECT_TIMEOUT);
        Ok(endpoint.connect_with_connector_lazy(connector))
    })
}

/// What to do when the log or the state database is damaged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDamage {
    /// Fail to start and report the damage.
    #[default]
    Refuse,
    /// Move the data to `damaged-N` and rejoin empty, under a new Raft ID. Requires that the other nodes have quorum
    /// without this one.
    Rejoin,
}

/// The cluster that an empty node may bootstrap. All its nodes must have the same `plan`, which is a phrase that
/// follows a node's name in messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Formation {
    /// The listed nodes, unless a cluster exists. `plan` is empty for a cluster without data.
    Listed { plan: String },
    /// These members, even if a cluster with a lower incarnation exists.
    Planned {
        plan: String,
        incarnation: u32,
        members: Vec<NodeAddress>,
    },
    /// None. The node logs `advice` while there is no cluster to join.
    JoinOnly { advice: String },
}

impl Formation {
    pub(crate) fn plan(&self) -> &str {
        match self {
            Self::Listed { plan } | Self::Planned { plan, .. } => plan,
            Self::JoinOnly { .. } => "may only join an existing cluster",
        }
    }
}

/// Failure detection timing. See docs/guides/maintenance.md#tune-raft-timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// Maximum time without contact from a leader before a follower starts an election.
    pub silence: Duration,
}

impl Timing {
    /// Timeout of a vote request.
    pub(crate) fn vote(&self) -> Duration {
        self.silence / 4
    }

    /// The leader lease. Followers stay with a leader for this long after its last message, and a leader refuses
    /// proposals after this long without contact with a quorum.
    ///
    /// This is half of `silence` because openraft starts an election after the lease plus a random timeout.
    pub(crate) fn lease(&self) -> Duration {
        self.silence / 2
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            silence: Duration::from_millis(600),
        }
    }
}

#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The cluster's name; nodes of other clusters are refused.
    pub cluster: String,
    /// This node's name; one of `members`.
    pub name: String,
    /// The nodes used to bootstrap or discover the cluster, including this one. The first node bootstraps it. An
    /// address here overrides the one in the membership until that node moves.
    pub members: Vec<NodeAddress>,
    pub formation: Formation,
    /// Must not be shared with another node.
    pub data_dir: PathBuf,
    pub on_damage: OnDamage,
    pub timing: Timing,
    /// Number of applied entries between snapshots.
    pub snapshot_every_entries: u64,
    /// Number of entries kept before the last snapshot, for lagging followers. The log
    /// must cover the restart of a node with millions of leases.
    pub keep_entries: u64,
    /// Limits the kept entries by size. The log is purged when it reaches twice this size, or eight times if
    /// a follower still needs it.
    pub keep_bytes: usize,
    pub limits: DiskLimits,
}

impl NodeConfig {
    #[must_use]
    pub fn new(cluster: &str, name: &str, members: Vec<NodeAddress>, data_dir: PathBuf) -> Self {
        Self {
            cluster: cluster.to_owned(),
            name: name.to_owned(),
            members,
            formation: Formation::Listed {
                plan: String::new(),
            },
            data_dir,
            on_damage: OnDamage::default(),
            timing: Timing::default(),
            snapshot_every_entries: 10_000,
            keep_entries: 200_000,
            keep_bytes: 64 << 20,
            limits: DiskLimits::default(),
        }
    }

    #[must_use]
    pub fn own_address(&self) -> Option<&NodeAddress> {
        self.members.iter().find(|member| member.name == self.name)
    }

    pub(crate) fn is_listed(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name)
    }

    /// Builds the openraft configuration for a cluster of `nodes` nodes.
    pub(crate) fn raft(&self, nodes: usize) -> Result<openraft::Config, String> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let heartbeat = millis(self.timing.heartbeat);
        let slack = millis(self.timing.vote()).saturating_sub(heartbeat);

        openraft::Config {
            cluster_name: self.cluster.clone(),
            heartbeat_interval: heartbeat,
            // A follower that has just acknowledged an entry needs no heartbeat. Skipping one widens the gap by this
            // much, and the gap must stay below the election timeout.
            heartbeat_min_interval: Some(slack.min(heartbeat) / 2),
            // A follower starts an election after the lease (the maximum) *plus* a random time between minimum and
            // maximum.
            election_timeout_min: millis(self.timing.vote()),
            election_timeout_max: millis(self.timing.lease()),
            // A leader that reaches some nodes but no quorum sends nothing for this long. Otherwise its
            // remaining followers would never help elect a new leader. With up to three nodes, one follower is
            // already a quorum, so the pause is disabled and a short stall does not cost the leadership.
            quorum_loss_probe_interval: (nodes > 3)
                .then(|| millis(self.timing.lease()).saturating_mul(2)),
            // See `lone_voter`.
            enable_elect: false,
            enable_pre_vote: Some(true),
            // A restarted leader would campaign without a pre-vote, and its higher term could depose its successor.
            enable_leader_restore: Some(false),
            // A follower that returns with older data catches up. Until then, `election` restricts its vote.
            allow_log_reversion: Some(true),
            // Only an upper bound: `log` limits requests by size.
            max_payload_entries: 4_096,
            max_append_entries: Some(4_096),
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_every_entries),
            // Purging is done by `trim`.
            max_in_snapshot_log_to_keep: u64::MAX,
            install_snapshot_timeout: 60_000,
            backoff: Some("50ms 100ms 200ms ...500ms".into()),
            ..openraft::Config::default()
        }
        .validate()
        .map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_may_be_just_over_four_heartbeats() {
        let mut config = NodeConfig::new("home", "s0", Vec::new(), "d".into());
        for millis in 404..1000 {
            config.timing.silence = Duration::from_millis(millis);
            config.raft(3).unwrap();
        }
    }

    #[test]
    fn heartbeats_pause_on_quorum_loss_only_above_three_nodes() {
        let pauses = |nodes: usize| {
            let node = |n| NodeAddress {
                name: format!("s{n}"),
                address: format!("s{n}:7547"),
            };
            let config = NodeConfig::new("home", "s0", (0..nodes).map(node).collect(), "d".into());
            config
                .raft(nodes)
                .unwrap()
                .quorum_loss_probe_interval
                .is_some()
        };
        assert_eq!(
            [1, 2, 3, 4, 5].map(pauses),
            [false, false, false, true, true]
        );
    }
}

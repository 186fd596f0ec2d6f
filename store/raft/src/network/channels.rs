//! gRPC channels to other store nodes, created on demand for each node and purpose.
//!
//! Heartbeats use a separate connection, so that snapshots and large batches cannot delay them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto_grpc::services::raft_client::RaftClient;
use parking_lot::{Mutex, MutexGuard};
use tonic::Status;
use tonic::transport::Channel;

use super::peers::Peers;
use super::roster::Roster;
use super::scaling::TimeoutScaler;
use crate::config::{Connector, NodeAddress, NodeConfig};
use crate::election::Election;
use crate::metrics::NodeMetrics;
use crate::state::fetches::Fetches;
use crate::upgrade::Upgrade;

/// The largest message between store nodes, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Log,
    Heartbeat,
    Snapshot,
}

type Channels = BTreeMap<(String, Purpose), (NodeAddress, Channel)>;

/// Client factory. Clones share their channels.
#[derive(Clone)]
pub(crate) struct NodeChannels {
    pub(crate) inner: Arc<Shared>,
}

pub(crate) struct Shared {
    pub(crate) cluster: String,
    pub(crate) name: String,
    pub(crate) raft_id: u64,
    /// This node's address, from its node file.
    pub(crate) address: String,
    roster: Roster,
    connector: Connector,
    channels: Mutex<Channels>,
    pub(crate) scaler: Arc<TimeoutScaler>,
    pub(crate) peers: Peers,
    election: Mutex<Election>,
    pub(crate) fetches: Arc<Fetches>,
    pub(crate) upgrade: Arc<Upgrade>,
}

impl NodeChannels {
    pub(crate) fn new(
        config: &NodeConfig,
        raft_id: u64,
        connector: Connector,
        scaler: Arc<TimeoutScaler>,
    ) -> Self {
        Self {
            inner: Arc::new(Shared {
                cluster: config.cluster.clone(),
                name: config.name.clone(),
                raft_id,
                address: config
                    .own_address()
                    .map(|own| own.address.clone())
                    .unwrap_or_default(),
                roster: Roster::open(config),
                connector,
                channels: Mutex::default(),
                scaler,
                peers: Peers::default(),
                election: Mutex::new(Election::new(raft_id, config.timing)),
                fetches: Arc::default(),
                upgrade: Arc::default(),
            }),
        }
    }

    /// A client for the calls that openraft does not make (probe, join).
    pub(crate) fn client(&self, node: &NodeAddress) -> Result<RaftClient<Channel>, Status> {
        self.channel(node, Purpose::Log).map(client_of)
    }

    /// Recent RPC errors, by node name.
    pub(crate) fn failures(&self) -> BTreeMap<String, String> {
        self.inner.peers.failures()
    }

    pub(crate) fn election(&self) -> MutexGuard<'_, Election> {
        self.inner.election.lock()
    }

    pub(crate) fn roster(&self) -> &Roster {
        &self.inner.roster
    }

    /// Saves the roster in the background, since the disk may hang.
    pub(crate) fn save_roster(&self) {
        let shared = Arc::clone(&self.inner);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = shared.roster.save() {
                // Log reference: The member list could not be saved in the data directory, so after a restart
                // the node may find only the members in its node file. Check the disk, and list all members
                // in the node file.
                tracing::warn!(
                    event = "members_not_saved",
                    %error,
                    "cannot write members.json in the data directory"
                );
            }
        });
    }

    /// Returns the node with its current address.
    pub(crate) fn resolve(&self, node: &NodeAddress) -> NodeAddress {
        self.inner.roster.resolve(node)
    }

    /// Checks the address that a node reports for itself. The node has moved only if it listens there and not at its
    /// known address, because a node behind NAT reports an address that is unusable from here.
    pub(crate) async fn detect_move(&self, name: &str, address: &str) {
        let has_moved = match self
            .roster()
            .address_of(name)
            .filter(|known| known != address)
        {
            Some(known) => has_moved(&known, address).await,
            None => false,
        };

        if self
            .roster()
            .set_observed(name, has_moved.then_some(address))
            && has_moved
        {
            tracing::info!(
                event = "node_moved",
                "{name} has moved to {address}; run `leasehold nodes move` to save the new address \
                 on all nodes"
            );
        }
    }

    /// Replaces the addresses in `metrics` with current ones. The membership has the address at which a node joined,
    /// which may be stale.
    pub(crate) fn resolve_all(&self, mut metrics: NodeMetrics) -> NodeMetrics {
        for node in metrics
            .members
            .iter_mut()
            .map(|member| &mut member.node)
            .chain(&mut metrics.leader)
        {
            *node = self.resolve(node);
        }
        metrics
    }

    pub(crate) fn channel(&self, node: &NodeAddress, purpose: Purpose) -> Result<Channel, Status> {
        let node = &self.resolve(node);
        let mut channels = self.inner.channels.lock();
        let key = (node.name.clone(), purpose);
        if let Some((address, channel)) = channels.get(&key)
            && address == node
        {
            return Ok(channel.clone());
        }

        let channel = self.connect(node)?;
        channels.insert(key, (node.clone(), channel.clone()));
        Ok(channel)
    }

    /// Opens a new channel to this address, bypassing the roster.
    pub(crate) fn connect(&self, node: &NodeAddress) -> Result<Channel, Status> {
        (self.inner.connector)(node).map_err(|error| Status::unavailable(error.to_string()))
    }
}

async fn has_moved(listed: &str, reported: &str) -> bool {
    // A node may call its peers shortly before it starts listening.
    for _ in 0..5 {
        if is_listening(reported).await {
            return !is_listening(listed).await;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    false
}

async fn is_listening(address: &str) -> bool {
    let connecting = tokio::net::TcpStream::connect(address);
    matches!(
        tokio::time::timeout(Duration::from_secs(2), connecting).await,
        Ok(Ok(_))
    )
}

pub(crate) fn client_of(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn node_reachable_at_its_listed_address_has_not_moved() {
        let listeners = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [one, other, unused] = listeners
            .each_ref()
            .map(|listener| listener.local_addr().unwrap().to_string());
        let [_one, _other, closed] = listeners;
        drop(closed);
        assert!(!has_moved(&one, &unused).await, "it is behind NAT");
        assert!(
            !has_moved(&one, &other).await,
            "its private address belongs to another machine here"
        );
        assert!(has_moved(&unused, &one).await);
    }
}

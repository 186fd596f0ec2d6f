//! The channels to other store nodes.
//!
//! Owns: one channel for each node and purpose, made when it is first needed. Does not know: TLS (the connector), and
//! which calls are made (`calls`). Inputs: nodes, by name and address. Outputs: clients for them. Invariant: heartbeats
//! have a connection of their own, so that no snapshot or batch delays them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold_proto::v1::raft_client::RaftClient;
use openraft::network::RaftNetworkFactory;
use tonic::Status;
use tonic::transport::Channel;

use super::calls::Peer;
use super::config::{Connector, NodeAddress, NodeConfig};
use super::fetches::Fetches;
use super::metrics::NodeMetrics;
use super::peers::Peers;
use super::roster::Roster;
use super::service::MAX_MESSAGE_BYTES;
use super::stretch::Stretch;
use super::types::Types;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Log,
    Heartbeat,
    Snapshot,
}

type Channels = BTreeMap<(String, Purpose), (NodeAddress, Channel)>;

/// Makes clients; clones share their channels.
#[derive(Clone)]
pub(crate) struct NodeChannels {
    pub(super) inner: Arc<Shared>,
}

/// What all clients share.
pub(super) struct Shared {
    pub(super) cluster: String,
    pub(super) name: String,
    pub(super) raft_id: u64,
    /// This node's address, as in its own list.
    pub(super) address: String,
    roster: Roster,
    connector: Connector,
    channels: Mutex<Channels>,
    pub(super) stretch: Arc<Stretch>,
    pub(super) peers: Peers,
    pub(super) fetches: Arc<Fetches>,
}

impl NodeChannels {
    pub(crate) fn new(
        config: &NodeConfig,
        raft_id: u64,
        connector: Connector,
        stretch: Arc<Stretch>,
    ) -> Self {
        Self {
            inner: Arc::new(Shared {
                cluster: config.cluster.clone(),
                name: config.name.clone(),
                raft_id,
                address: config.own_address().map(|own| own.address.clone()).unwrap_or_default(),
                roster: Roster::open(config),
                connector,
                channels: Mutex::default(),
                stretch,
                peers: Peers::default(),
                fetches: Arc::default(),
            }),
        }
    }

    /// A client for the calls that openraft does not make (probe, join).
    pub(crate) fn client(&self, node: &NodeAddress) -> Result<RaftClient<Channel>, Status> {
        self.channel(node, Purpose::Log).map(client_of)
    }

    /// The latest errors of calls to other nodes, by the nodes' names.
    pub(crate) fn failures(&self) -> BTreeMap<String, String> {
        self.inner.peers.failures()
    }

    /// The nodes that this one knows.
    pub(crate) fn roster(&self) -> &Roster {
        &self.inner.roster
    }

    /// Writes the roster's file in the background, since the disk may hang.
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

    /// The present address of a node.
    pub(crate) fn place(&self, node: &NodeAddress) -> NodeAddress {
        self.inner.roster.place(node)
    }

    /// Takes the address that a node reports for itself. The node has moved if it listens there and not at the address
    /// that this node knows. A node behind NAT reports an address that is of no use here.
    pub(crate) async fn is_at(&self, name: &str, address: &str) {
        let has_moved = match self.roster().address_of(name).filter(|known| known != address) {
            Some(known) => has_moved(&known, address).await,
            None => false,
        };
        if self.roster().found(name, has_moved.then_some(address)) && has_moved {
            tracing::info!(
                event = "node_moved",
                "{name} has moved to {address}; run `leasehold admin nodes move` to save the new address \
                 on all nodes"
            );
        }
    }

    /// Metrics with the addresses at which the nodes are reached. The membership remembers where a node was when it
    /// joined, and it may have moved since.
    pub(crate) fn placed(&self, mut metrics: NodeMetrics) -> NodeMetrics {
        for node in metrics.members.iter_mut().map(|member| &mut member.node).chain(&mut metrics.leader) {
            *node = self.place(node);
        }
        metrics
    }

    pub(super) fn channel(&self, node: &NodeAddress, purpose: Purpose) -> Result<Channel, Status> {
        let node = &self.place(node);
        let mut channels = self.inner.channels.lock().unwrap_or_else(PoisonError::into_inner);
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

    /// A new channel to exactly this address.
    pub(super) fn connect(&self, node: &NodeAddress) -> Result<Channel, Status> {
        (self.inner.connector)(node).map_err(|error| Status::unavailable(error.to_string()))
    }
}

async fn has_moved(listed: &str, told: &str) -> bool {
    // A node may call others a moment before it listens.
    for _ in 0..5 {
        if listens(told).await {
            return !listens(listed).await;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    false
}

async fn listens(address: &str) -> bool {
    let connecting = tokio::net::TcpStream::connect(address);
    matches!(tokio::time::timeout(Duration::from_secs(2), connecting).await, Ok(Ok(_)))
}

pub(super) fn client_of(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

impl RaftNetworkFactory<Types> for NodeChannels {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &NodeAddress) -> Peer {
        Peer::new(self.clone(), target, node, Purpose::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &NodeAddress) -> Peer {
        Peer::new(self.clone(), target, node, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &NodeAddress) -> Peer {
        Peer::new(self.clone(), target, node, Purpose::Snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_that_is_reached_where_the_list_has_it_has_not_moved() {
        let listeners = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [one, other, nobody] =
            listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string());
        let [_one, _other, closed] = listeners;
        drop(closed);
        assert!(!has_moved(&one, &nobody).await, "it is behind NAT");
        assert!(!has_moved(&one, &other).await, "its private address is another machine's here");
        assert!(has_moved(&nobody, &one).await);
    }
}

//! Probes other store nodes for their status.

use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto_grpc::services::raft_client::RaftClient;
use tonic::Status;
use tonic::transport::Channel;

use super::channels::{NodeChannels, client_of};
use crate::config::NodeAddress;

/// Timeout of a periodic probe.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of a probe made for an administrator's request.
const TIMEOUT_ONCE: Duration = Duration::from_secs(3);

pub(crate) type ProbeResult = Result<v1::RaftProbeAnswer, Status>;
pub(crate) type ProbeResults = Vec<(NodeAddress, ProbeResult)>;

/// Probes a node at its current known address.
pub(crate) async fn query(channels: &NodeChannels, node: &NodeAddress) -> ProbeResult {
    query_with_timeout(channels, channels.client(node)?, TIMEOUT).await
}

/// Probes exactly this address, on a new connection.
pub(crate) async fn query_at(channels: &NodeChannels, node: &NodeAddress) -> ProbeResult {
    query_with_timeout(channels, client_of(channels.connect(node)?), TIMEOUT_ONCE).await
}

/// Probes all other known nodes and adds the members that they report to the roster.
pub(crate) async fn query_all(channels: &NodeChannels) -> ProbeResults {
    let probes = channels
        .roster()
        .others()
        .into_iter()
        .map(|node| async move {
            let response = query(channels, &node).await;

            // The node file may be outdated, and a restore forgets which of its addresses are.
            let member_address = channels.roster().overridden_address(&node.name);
            if response.is_err()
                && let Some(address) = member_address
                && address != node.address
            {
                channels.detect_move(&node.name, &address).await;
            }
            (node, response)
        });
    let responses = futures::future::join_all(probes).await;

    let received: Vec<_> = responses
        .iter()
        .filter_map(|(_, response)| response.as_ref().ok())
        .collect();
    if channels.roster().merge_reports(&received) {
        channels.save_roster();
    }
    responses
}

async fn query_with_timeout(
    channels: &NodeChannels,
    mut client: RaftClient<Channel>,
    limit: Duration,
) -> ProbeResult {
    let own = &channels.inner;
    let request = v1::RaftProbeRequest {
        cluster: own.cluster.clone(),
        name: own.name.clone(),
        raft_id: own.raft_id,
        address: own.address.clone(),
    };
    match tokio::time::timeout(limit, client.probe(request)).await {
        Ok(response) => response.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("no response")),
    }
}

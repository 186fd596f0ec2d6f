//! Asks other store nodes how they stand.
//!
//! Owns: the question and its time limits. Does not know: what follows from the answers (`formation`, `changes`).

use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto::v1::raft_client::RaftClient;
use tonic::Status;
use tonic::transport::Channel;

use super::channels::{NodeChannels, client_of};
use super::config::NodeAddress;

/// The time limit of a question that is asked again and again.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit of a question for which an administrator waits.
const TIMEOUT_ONCE: Duration = Duration::from_secs(3);

pub(super) type Answer = Result<v1::RaftProbeAnswer, Status>;
pub(super) type Answers = Vec<(NodeAddress, Answer)>;

/// Asks a node where it is known to be.
pub(super) async fn ask(channels: &NodeChannels, node: &NodeAddress) -> Answer {
    ask_within(channels, channels.client(node)?, TIMEOUT).await
}

/// Asks at exactly this address, on a connection of its own.
pub(super) async fn ask_at(channels: &NodeChannels, node: &NodeAddress) -> Answer {
    ask_within(channels, client_of(channels.connect(node)?), TIMEOUT_ONCE).await
}

/// Asks all other nodes that this one knows, and learns of more from their answers.
pub(super) async fn ask_all(channels: &NodeChannels) -> Answers {
    let asked = channels.roster().others().into_iter().map(|node| async move {
        let answer = ask(channels, &node).await;
        (node, answer)
    });
    let answers = futures::future::join_all(asked).await;
    let heard: Vec<_> = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).collect();
    if channels.roster().hear(&heard) {
        channels.save_roster();
    }
    answers
}

async fn ask_within(channels: &NodeChannels, mut client: RaftClient<Channel>, limit: Duration) -> Answer {
    let own = &channels.inner;
    let request = v1::RaftProbeRequest {
        cluster: own.cluster.clone(),
        name: own.name.clone(),
        raft_id: own.raft_id,
        address: own.address.clone(),
    };
    match tokio::time::timeout(limit, client.probe(request)).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("no response")),
    }
}

//! An append stream for heartbeats.
//!
//! openraft makes a call for each heartbeat. Opening and closing a stream for each would take several packets, and each
//! packet wakes the other node.

use leasehold_proto::v1;
use leasehold_proto_grpc::services::raft_client::RaftClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// A stream on which every request has been answered. An exchange consumes it, so that one that fails or is cancelled
/// cannot leave its response to the next.
pub(super) struct HeartbeatStream {
    requests: mpsc::Sender<v1::RaftAppendRequest>,
    responses: Streaming<v1::RaftAppendAnswer>,
}

type Exchange = Result<(v1::RaftAppendAnswer, HeartbeatStream), Status>;

impl HeartbeatStream {
    /// Opens a stream with its first heartbeat.
    pub(super) async fn open(
        mut client: RaftClient<Channel>,
        request: v1::RaftAppendRequest,
    ) -> Exchange {
        let (requests, queue) = mpsc::channel(1);
        requests.send(request).await.map_err(|_| ended())?;
        let responses = client.append(ReceiverStream::new(queue)).await?;

        let stream = Self {
            requests,
            responses: responses.into_inner(),
        };
        stream.receive().await
    }

    pub(super) async fn send(self, request: v1::RaftAppendRequest) -> Exchange {
        self.requests.send(request).await.map_err(|_| ended())?;
        self.receive().await
    }

    async fn receive(mut self) -> Exchange {
        let response = self.responses.message().await?.ok_or_else(ended)?;
        Ok((response, self))
    }
}

fn ended() -> Status {
    Status::unavailable("the stream ended without a response")
}

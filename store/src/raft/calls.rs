//! The calls that openraft makes to one other store node.
//!
//! Owns: the calls, their time limits, and the errors that failed calls return. Does not know: how the node is reached
//! (`channels`), what a stream of appends carries (`appends`), what openraft does with an answer. Inputs: openraft's
//! requests. Outputs: its answers, or that the node cannot be reached. Invariants: every call names the cluster and the
//! incarnation it is meant for; appends are pipelined on one stream and answered in order; a stream ends when nobody
//! waits for its answers any more.

use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use leasehold_proto::v1;
use leasehold_proto::v1::raft_client::RaftClient;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::{OptionalSend, StorageError};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use super::appends::{self, ANSWER_TIMEOUT, Unanswered};
use super::channels::{NodeChannels, Purpose, client_of};
use super::config::NodeAddress;
use super::fetches::Fetch;
use super::peers::reason_of;
use super::snapshot::SnapshotData;
use super::types::{CommittedLeaderId, Types, Vote};
use super::{clock, codec, transfer};

/// The longest time that opening a stream may take.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait before the next attempt, after a stream could not be opened. openraft does not wait by itself here:
/// it waits only before it sends an entry, and asks for the stream earlier.
const OPEN_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The longest time that receiving and installing a snapshot may take.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// The client of one node for one purpose.
pub(crate) struct Peer {
    channels: NodeChannels,
    target: u64,
    node: NodeAddress,
    purpose: Purpose,
}

impl Peer {
    pub(super) fn new(channels: NodeChannels, target: u64, node: &NodeAddress, purpose: Purpose) -> Self {
        Self { channels, target, node: node.clone(), purpose }
    }

    fn client(&self) -> Result<RaftClient<Channel>, Status> {
        self.channels.channel(&self.node, self.purpose).map(client_of)
    }

    fn call(&self) -> v1::RaftCall {
        v1::RaftCall {
            cluster: self.channels.inner.cluster.clone(),
            to_raft_id: self.target,
            from_raft_id: self.channels.inner.raft_id,
            from_name: self.channels.inner.name.clone(),
            from_address: self.channels.inner.address.clone(),
            slowest_write_ms: self.channels.inner.stretch.slowest_ms(),
        }
    }

    async fn ask<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, Status> {
        match tokio::time::timeout(limit, call).await {
            Ok(answer) => answer.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded(format!("no response within {} ms", limit.as_millis()))),
        }
    }

    fn unreachable(&self, error: &Status) -> Unreachable<Types> {
        let why = reason_of(error);
        let text = format!("{}: {:?}: {why}", self.node, error.code());
        self.channels.inner.peers.failed(&self.node.name, why);
        Unreachable::from_string(text)
    }

    async fn ask_vote(
        &self,
        request: &VoteRequest<Types>,
        pre_vote: bool,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let message = v1::RaftVoteRequest {
            call: Some(self.call()),
            ballot: Some(codec::vote_to(&request.vote)),
            last: request.last_log_id.as_ref().map(codec::log_id_to),
            leadership_transfer: request.leadership_transfer,
            pre_vote,
        };
        let work = async {
            let mut client = self.client()?;
            let answer = self.ask(clock::real(option.soft_ttl()), client.vote(message)).await?;
            self.channels.inner.stretch.answered(&self.node.name, answer.write_ms);
            let vote = codec::vote_from(answer.ballot.as_ref())
                .map_err(|error| Status::internal(format!("invalid response: {error}")))?;
            Ok(VoteResponse::new(vote, answer.last.as_ref().map(codec::log_id_from), answer.granted))
        };
        work.await.map_err(|error: Status| self.unreachable(&error).into())
    }
}

type Answers<'s> = BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>;

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        // openraft 0.10 appends by streams only; one request is a stream of one.
        let mut answers = RaftNetworkV2::stream_append(self, Box::pin(stream::iter([rpc])), option).await?;
        match answers.next().await {
            Some(answer) => Ok(answer?.into()),
            None => Err(NetworkError::from_string("the stream ended without a response").into()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let under_way = Arc::new(Unanswered::default());
        let stretch = Arc::clone(&self.channels.inner.stretch);
        let heartbeat = self.purpose == Purpose::Heartbeat;
        let requests = appends::messages(input, self.call(), stretch, heartbeat, Arc::clone(&under_way));
        // Ends the requests when the answers are dropped. Otherwise the connection would go on sending entries whose
        // answers nobody reads.
        let answered = CancellationToken::new();
        let requests = requests.take_until(answered.clone().cancelled_owned());
        let answered = answered.drop_guard();
        Box::pin(async move {
            let opened = match self.client() {
                Ok(mut client) => self.ask(OPEN_TIMEOUT, client.append(requests)).await,
                Err(error) => Err(error),
            };
            let answers = match opened {
                Ok(answers) => answers,
                Err(error) => {
                    tokio::time::sleep(OPEN_AGAIN_AFTER).await;
                    return Err(self.unreachable(&error).into());
                }
            };
            let peer: &'s Self = self;
            let stream = stream::unfold(Some((answers, answered)), move |state| {
                let under_way = Arc::clone(&under_way);
                async move {
                    let (mut answers, answered) = state?;
                    let answer = under_way.next_answer(&mut answers, ANSWER_TIMEOUT).await?;
                    let result = answer.and_then(|answer| {
                        let shared = &peer.channels.inner;
                        shared.stretch.answered(&peer.node.name, answer.write_ms);
                        shared.peers.applies(peer.target, answer.format);
                        shared.peers.says(&peer.node.name, answer.process.as_ref());
                        appends::result_of(answer, &shared.peers, peer.target, under_way.term())
                    });
                    match result {
                        Ok(Ok(matched)) => Some((Ok(Ok(matched)), Some((answers, answered)))),
                        Ok(Err(refused)) => Some((Ok(Err(refused)), None)),
                        Err(error) => Some((Err(peer.unreachable(&error).into()), None)),
                    }
                }
            });
            let stream: Answers<'s> = Box::pin(stream);
            Ok(stream)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(&rpc, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(&rpc, true, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<CommittedLeaderId, u64, NodeAddress, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotData::Checkpoint(checkpoint) = snapshot.snapshot else {
            return Err(NetworkError::from_string("only a local checkpoint can be sent").into());
        };
        let fetch = Arc::new(OnceLock::new());
        let last = checkpoint.meta.last_log_id;
        let outgoing = transfer::send(checkpoint, self.call(), &vote);
        let (begun, fetches) = (Arc::clone(&fetch), Arc::clone(&self.channels.inner.fetches));
        let chunks = ReceiverStream::new(outgoing.chunks).inspect(move |_| {
            begun.get_or_init(|| fetches.begin());
        });
        let work = async {
            let mut client = self.client()?;
            let answer = self.ask(SNAPSHOT_TIMEOUT, client.install_snapshot(chunks)).await?;
            codec::vote_from(answer.ballot.as_ref())
                .map_err(|error| Status::internal(format!("invalid response: {error}")))
        };
        let answer = tokio::select! {
            answer = work => answer,
            closed = cancel => return Err(closed.into()),
        };
        // An error while reading the snapshot explains why the other node refused it as incomplete.
        if let Ok(Err(error)) = outgoing.read.await {
            let error = openraft::AnyError::new(&error);
            return Err(
                StorageError::read_snapshot(None, openraft::errors::ErrorSource::from_error(&error)).into()
            );
        }
        match answer {
            Ok(answered) => {
                if answered == vote {
                    fetch.get().inspect(|fetch: &&Fetch| fetch.taken());
                    self.channels.inner.peers.acknowledged(self.target, vote.leader_id.term, last.as_ref());
                }
                Ok(SnapshotResponse::new(answered))
            }
            Err(error) => {
                // Log reference: A snapshot transfer to a lagging node failed, and the leader will retry. If
                // this recurs, check that node's log and free disk space.
                tracing::warn!(
                    event = "snapshot_not_taken",
                    node = %self.node,
                    error = %reason_of(&error),
                    "failed to transfer a snapshot"
                );
                Err(self.unreachable(&error).into())
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let message = v1::RaftTransferRequest {
            call: Some(self.call()),
            from: Some(codec::vote_to(request.from_leader())),
            to_raft_id: *request.to_node_id(),
            last: request.last_log_id().map(codec::log_id_to),
        };
        let work = async {
            let mut client = self.client()?;
            self.ask(clock::real(option.soft_ttl()), client.transfer_leader(message)).await
        };
        match work.await {
            Ok(answer) if answer.refused.is_empty() => Ok(Ok(())),
            Ok(answer) => Err(Unreachable::from_string(format!("{}: {}", self.node, answer.refused)).into()),
            Err(error) => Err(self.unreachable(&error).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::config::{NodeConfig, connector};
    use super::super::stretch::Stretch;
    use super::*;
    use leasehold_proto::tls::Security;

    #[tokio::test]
    async fn fo_913_a_node_that_is_down_is_not_dialled_in_a_loop() {
        // A port where nobody listens.
        let address = std::net::TcpListener::bind("[::1]:0").unwrap().local_addr().unwrap().to_string();
        let config = NodeConfig::new("test", "store-1", Vec::new(), "data".into());
        let stretch = Arc::new(Stretch::new(config.timing));
        let channels =
            NodeChannels::new(&config, 1, connector("test".into(), Security::InsecureLoopback), stretch);
        let mut peer =
            Peer::new(channels, 2, &NodeAddress { name: "store-2".to_owned(), address }, Purpose::Log);
        let mut refused = 0;
        let dialling = async {
            loop {
                let nothing: BoxStream<'static, AppendEntriesRequest<Types>> = Box::pin(stream::pending());
                let opened = peer.stream_append(nothing, RPCOption::new(OPEN_TIMEOUT)).await;
                assert!(opened.is_err());
                refused += 1;
            }
        };
        // A slow machine dials less often, never more.
        let span = OPEN_AGAIN_AFTER * 5;
        assert!(tokio::time::timeout(span, dialling).await.is_err());
        assert!(refused <= 5, "{refused} times in {span:?}");
    }
}

//! The RPC client through which openraft calls another store node.
//!
//! Every RPC names its target cluster and incarnation. Appends are pipelined on one stream and answered in order. The
//! stream ends when its responses are dropped. openraft does not cancel slow RPCs, so each needs a timeout here.

use std::collections::BTreeSet;
use std::future::{Future, ready};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt, TryStreamExt, stream};
use leasehold_proto::process::VERSION;
use leasehold_proto::v1;
use leasehold_proto_grpc::services::raft_client::RaftClient;
use leasehold_proto_grpc::tls::Progress;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::{OptionalSend, StorageError};
use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use super::appends::{self, InFlight, RESPONSE_TIMEOUT};
use super::channels::{NodeChannels, Purpose, client_of};
use super::commits::CommitNotifications;
use super::heartbeats::HeartbeatStream;
use super::peers::reason_of;
use super::transfer;
use crate::config::NodeAddress;
use crate::state::fetches::Fetch;
use crate::state::snapshot::SnapshotData;
use crate::types::{CommittedLeaderId, Membership, Types, Vote};
use crate::{clock, codec};

/// Timeout for opening a stream, and for a heartbeat.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay after a failed append stream. It does not grow, because commits may be waiting for the node to return.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Counts from the last chunk that was sent, and so must cover installing the snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// A client for one node and purpose.
pub(crate) struct Peer {
    channels: NodeChannels,
    target: u64,
    node: NodeAddress,
    purpose: Purpose,
    heartbeats: Option<HeartbeatStream>,
}

impl Peer {
    fn new(channels: NodeChannels, target: u64, node: &NodeAddress, purpose: Purpose) -> Self {
        Self {
            channels,
            target,
            node: node.clone(),
            purpose,
            heartbeats: None,
        }
    }

    fn client(&self) -> Result<RaftClient<Channel>, Status> {
        self.channels
            .channel(&self.node, self.purpose)
            .map(client_of)
    }

    fn call(&self) -> v1::RaftCall {
        v1::RaftCall {
            cluster: self.channels.inner.cluster.clone(),
            to_raft_id: self.target,
            from_raft_id: self.channels.inner.raft_id,
            from_name: self.channels.inner.name.clone(),
            from_address: self.channels.inner.address.clone(),
            slowest_write_ms: self.channels.inner.scaler.slowest_ms(),
            release: VERSION.to_owned(),
            position: Some(self.channels.election().position),
        }
    }

    fn unreachable(&self, error: &Status) -> Unreachable<Types> {
        let why = reason_of(error);
        let text = format!("{}: {:?}: {why}", self.node, error.code());
        self.channels
            .inner
            .peers
            .record_failure(&self.node.name, why);
        Unreachable::from_string(text)
    }

    /// Records what a response to an append request says about the node, and decodes its result.
    fn read_response(&self, response: v1::RaftAppendAnswer) -> Result<AppendResult<Types>, Status> {
        let shared = &self.channels.inner;
        shared
            .scaler
            .record_response(&self.node.name, response.write_ms);
        shared.peers.set_format(self.target, response.format);
        if response.is_watched {
            shared.peers.record_watcher();
        }
        if let Some(process) = &response.process {
            shared.peers.set_process(&self.node.name, process);
        }

        if let Some(last) = &response.last {
            shared.peers.check_remembered(codec::log_id_from(last))?;
        }
        appends::decode(response)
    }

    fn stream_heartbeats(
        &mut self,
        input: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    ) -> Responses<'_> {
        Box::pin(stream::unfold((self, input), |(peer, mut input)| async {
            let result = peer.heartbeat(input.next().await?).await;
            let result = result.map_err(|error| peer.unreachable(&error).into());
            Some((result, (peer, input)))
        }))
    }

    async fn heartbeat(
        &mut self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<AppendResult<Types>, Status> {
        let peers = &self.channels.inner.peers;
        peers.record_sent(request.vote.leader_id.term, request.prev_log_id);
        let message = appends::encode(&request, self.call());

        let stream = self.heartbeats.take();
        let exchange = async {
            // The other node may have closed the stream since the last heartbeat.
            if let Some(stream) = stream
                && let Ok(exchanged) = stream.send(message.clone()).await
            {
                return Ok(exchanged);
            }
            HeartbeatStream::open(self.client()?, message).await
        };
        let (response, stream) = with_timeout(OPEN_TIMEOUT, exchange).await?;

        self.heartbeats = Some(stream);
        self.read_response(response)
    }

    /// Resolves when `trim` gives up on this node.
    async fn until_too_slow(&self, mut too_slow: watch::Receiver<BTreeSet<u64>>) -> Status {
        while too_slow.changed().await.is_ok() {
            if too_slow.borrow().contains(&self.target) {
                break;
            }
        }
        Status::aborted("the node is too far behind")
    }

    async fn request_vote(
        &self,
        request: &VoteRequest<Types>,
        pre_vote: bool,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let message = v1::RaftVoteRequest {
            call: Some(self.call()),
            ballot: Some(codec::vote_to(&request.vote)),
            last: request.last_log_id.as_ref().map(codec::log_id_to),
            leadership_transfer: request.leadership_transfer_from.is_some(),
            transfer_from: request
                .leadership_transfer_from
                .as_ref()
                .map(codec::vote_to),
            pre_vote,
            committed: self.channels.election().committed(),
        };

        let work = async {
            let mut client = self.client()?;
            let response = with_timeout(clock::real(option.soft_ttl()), client.vote(message))
                .await?
                .into_inner();
            let shared = &self.channels.inner;
            shared
                .upgrade
                .check_peer(&self.node.name, &response.release)?;
            shared
                .scaler
                .record_response(&self.node.name, response.write_ms);

            let vote = codec::vote_from(response.ballot.as_ref())
                .map_err(|error| Status::internal(format!("invalid response: {error}")))?;
            let last = response.last.as_ref().map(codec::log_id_from);

            // The candidate applies R11 too, because it may know of committed entries that the
            // voter does not.
            let mut election = self.channels.election();
            election.record_peer(self.target, last, response.committed);
            Ok(VoteResponse::new(
                vote,
                last,
                response.granted && election.allows(request.last_log_id),
            ))
        };

        work.await
            .map_err(|error: Status| self.unreachable(&error).into())
    }
}

async fn with_timeout<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    tokio::time::timeout(limit, call).await.map_err(|_| {
        Status::deadline_exceeded(format!("no response within {} ms", limit.as_millis()))
    })?
}

type Responses<'s> = BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>;

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    fn backoff(&self) -> Option<Backoff> {
        (self.purpose == Purpose::Log).then(|| Backoff::new(std::iter::repeat(RETRY_DELAY)))
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        // openraft 0.10 appends only through streams, so wrap the request in one.
        let mut responses =
            RaftNetworkV2::stream_append(self, Box::pin(stream::iter([rpc])), option).await?;
        match responses.next().await {
            Some(response) => response,
            None => Err(NetworkError::from_string("the stream ended without a response").into()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<Responses<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.purpose == Purpose::Heartbeat {
            return Box::pin(ready(Ok(self.stream_heartbeats(input))));
        }

        let in_flight = Arc::new(InFlight::default());
        let scaler = Arc::clone(&self.channels.inner.scaler);
        let shared = Arc::clone(&self.channels.inner);
        let too_slow = shared.peers.too_slow.subscribe();

        let mut commits = CommitNotifications::default();
        let is_watched = Arc::clone(&commits.is_watched);
        let input = input.filter(move |request| {
            ready(!request.entries.is_empty() || commits.admit(Instant::now()))
        });
        let input = input.inspect(move |request| {
            let last = request
                .entries
                .last()
                .map(|entry| entry.log_id)
                .or(request.prev_log_id);
            shared.peers.record_sent(request.vote.leader_id.term, last);
        });

        let shared = Arc::clone(&self.channels.inner);
        let target = self.target;
        let requests = appends::messages(
            input,
            self.call(),
            scaler,
            move || shared.peers.format_of(target),
            Arc::clone(&in_flight),
        );

        // End the request stream when the responses are dropped. Otherwise the connection would keep sending entries.
        let cancel = CancellationToken::new();
        let requests = requests.take_until(cancel.clone().cancelled_owned());
        let cancel = cancel.drop_guard();

        Box::pin(async move {
            let opened = match self.client() {
                Ok(mut client) => with_timeout(OPEN_TIMEOUT, client.append(requests)).await,
                Err(error) => Err(error),
            };
            let responses = match opened {
                Ok(responses) => responses.into_inner().inspect_ok(move |response| {
                    is_watched.store(response.is_watched, Ordering::Relaxed)
                }),
                Err(error) => return Err(self.unreachable(&error).into()),
            };

            // The stream ends after the first refusal or error.
            let peer: &'s Self = self;
            let stream = stream::unfold(Some((responses, cancel)), move |state| {
                let in_flight = Arc::clone(&in_flight);
                let too_slow = too_slow.clone();
                async move {
                    let (mut responses, cancel) = state?;
                    let response = tokio::select! {
                        response = in_flight.next_response(&mut responses, RESPONSE_TIMEOUT) => response?,
                        error = peer.until_too_slow(too_slow) => Err(error),
                    };
                    match response.and_then(|response| peer.read_response(response)) {
                        Ok(Ok(matched)) => Some((Ok(Ok(matched)), Some((responses, cancel)))),
                        Ok(Err(refused)) => Some((Ok(Err(refused)), None)),
                        Err(error) => Some((Err(peer.unreachable(&error).into()), None)),
                    }
                }
            });
            let stream: Responses<'s> = Box::pin(stream);
            Ok(stream)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(&rpc, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(&rpc, true, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<CommittedLeaderId, Membership, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotData::Checkpoint(checkpoint) = snapshot.snapshot else {
            return Err(NetworkError::from_string("only a local checkpoint can be sent").into());
        };

        let fetch = Arc::new(OnceLock::new());
        self.channels
            .inner
            .peers
            .record_sent(vote.leader_id.term, checkpoint.meta.last_log_id);
        let peer_format = self.channels.inner.peers.format_of(self.target);
        let outgoing = transfer::send(checkpoint, self.call(), &vote, peer_format);

        let started = Arc::clone(&fetch);
        let fetches = Arc::clone(&self.channels.inner.fetches);
        let progress = Progress::default();
        let sent = progress.clone();
        let chunks = ReceiverStream::new(outgoing.chunks).inspect(move |_| {
            sent.record();
            started.get_or_init(|| fetches.start());
        });

        let work = async {
            let mut client = self.client()?;
            let response = progress
                .timeout(SNAPSHOT_TIMEOUT, client.install_snapshot(chunks))
                .await
                .ok_or_else(|| {
                    Status::deadline_exceeded("the snapshot's transfer or installation has stalled")
                })??
                .into_inner();
            codec::vote_from(response.ballot.as_ref())
                .map_err(|error| Status::internal(format!("invalid response: {error}")))
        };
        let response = tokio::select! {
            response = work => response,
            closed = cancel => return Err(closed.into()),
        };

        // An error while reading the snapshot explains why the other node refused it as incomplete.
        if let Ok(Err(error)) = outgoing.read.await {
            let error = openraft::AnyError::new(&error);
            return Err(StorageError::read_snapshot(
                None,
                openraft::errors::ErrorSource::from_error(&error),
            )
            .into());
        }

        match response {
            Ok(peer_vote) => {
                if peer_vote == vote
                    && let Some(fetch) = fetch.get()
                {
                    Fetch::complete(fetch);
                }
                Ok(SnapshotResponse::new(peer_vote))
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
            with_timeout(
                clock::real(option.soft_ttl()),
                client.transfer_leader(message),
            )
            .await
        };

        match work.await.map(tonic::Response::into_inner) {
            Ok(response) if response.refused.is_empty() => Ok(Ok(())),
            Ok(response) => {
                Err(Unreachable::from_string(format!("{}: {}", self.node, response.refused)).into())
            }
            Err(error) => Err(self.unreachable(&error).into()),
        }
    }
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

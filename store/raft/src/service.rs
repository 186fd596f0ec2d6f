//! The gRPC service that authorises RPCs from other store nodes and passes them to openraft.
//!
//! Input is never trusted. [`Gate`] requires a store certificate that matches the sender's name, and only listed
//! nodes or members may take part in Raft. An RPC for another cluster or incarnation changes nothing.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures::{FutureExt, Stream, StreamExt, stream};
use leasehold_proto::process::VERSION;
use leasehold_proto::v1;
use leasehold_proto::v1::raft_append_answer::Result as WireResult;
use leasehold_proto_grpc::identity::{Caller, Role, require_role};
use leasehold_proto_grpc::process::unix_ms;
use leasehold_proto_grpc::services::raft_server::Raft as RaftApi;
use leasehold_store_core::election::Standing;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::storage::Snapshot;
use parking_lot::Mutex;
use tonic::{Request, Response, Status, Streaming};

use crate::codec::{self, CodecError, StateMark};
use crate::inner::Inner;
use crate::membership::{demotion, formation, join, lone_voter, pair};
use crate::network::compression;
use crate::network::slots::{Slot, StreamKind};
use crate::network::transfer;
use crate::state::snapshot::{Received, SnapshotData};
use crate::types::{Types, Vote};
use crate::{metrics, standing};

/// Created by `RaftNode::service`.
pub struct RaftService {
    inner: Arc<Inner>,
}

impl RaftService {
    pub(crate) const fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    fn gate<T>(&self, request: &Request<T>) -> Result<Gate, Status> {
        Ok(Gate {
            caller: require_role(request, &[Role::Store])?,
            inner: Arc::clone(&self.inner),
        })
    }

    /// Acquires a stream slot for the caller.
    fn slot(&self, gate: &Gate, kind: StreamKind) -> Result<Slot, Status> {
        gate.check_disk()?;
        let caller = gate
            .caller
            .identity()
            .map_or("", |identity| identity.name());
        Ok(self.inner.slots.acquire(caller, kind))
    }

    async fn own_vote(&self) -> Result<Vote, Status> {
        self.inner
            .raft
            .with_raft_state(|state| *state.vote_ref())
            .await
            .map_err(stopped)
    }
}

/// Decides which calls are admitted.
struct Gate {
    caller: Caller,
    inner: Arc<Inner>,
}

impl Gate {
    /// Authorises a Raft protocol RPC.
    async fn check_call(&self, call: Option<&v1::RaftCall>) -> Result<(), Status> {
        let call = self.check_recipient(call)?;
        let name = &self.inner.config.name;
        let is_participant = self.is_participant(&call.from_name);
        let is_lone_voter = lone_voter::is_lone_voter(&self.inner);

        let mut standing = Standing::Current;
        if let Some(position) = call.position
            && (is_lone_voter || !is_participant || !standing::is_in_step(&self.inner, &position))
        {
            standing = standing::hear(&self.inner, &call.from_name, position).await;
        }
        self.check_not_forked()?;

        // The membership of a node that is behind may be outdated.
        if standing != Standing::Behind {
            if !is_participant {
                return Err(self.not_a_member(&call.from_name));
            }
            // A learner may still regard itself as a voter, but must neither start an election nor overwrite this log.
            if is_lone_voter && self.is_member(call.from_raft_id) {
                return Err(Status::failed_precondition(format!(
                    "`{name}` has taken over as the only voter"
                )));
            }
        }

        self.inner
            .scaler
            .record_request(&call.from_name, call.slowest_write_ms);
        Ok(())
    }

    /// Checks that a call comes from a node of this cluster, and is meant for this incarnation.
    fn check_recipient<'c>(
        &self,
        call: Option<&'c v1::RaftCall>,
    ) -> Result<&'c v1::RaftCall, Status> {
        let call = call.ok_or_else(|| {
            Status::invalid_argument("the RPC does not identify its sender and recipient")
        })?;
        self.check_sender(&call.cluster, &call.from_name)?;
        self.inner
            .channels
            .inner
            .upgrade
            .check_peer(&call.from_name, &call.release)?;

        if call.to_raft_id != self.inner.raft_id {
            formation::handle_stale_call(&self.inner, call);
            let name = &self.inner.config.name;
            return Err(Status::failed_precondition(format!(
                "the data directory of `{name}` has been replaced; the RPC is addressed to its previous \
                 instance"
            )));
        }
        Ok(call)
    }

    /// Fails while the disk is hung, since incoming messages would pile up.
    fn check_disk(&self) -> Result<(), Status> {
        if self.inner.disk_speed.is_hung() {
            let name = &self.inner.config.name;
            return Err(Status::unavailable(format!(
                "the disk of `{name}` is not responding"
            )));
        }
        Ok(())
    }

    fn check_not_forked(&self) -> Result<(), Status> {
        let name = &self.inner.config.name;
        match self.inner.rival.get() {
            Some(rival) => Err(Status::data_loss(format!(
                "`{name}` and `{rival}` have committed different entries"
            ))),
            None => Ok(()),
        }
    }

    /// Authorises and decodes an append request.
    async fn check_append(
        &self,
        mut message: v1::RaftAppendRequest,
    ) -> Result<AppendEntriesRequest<Types>, Status> {
        self.check_disk()?;
        let call = message.call.take();
        self.check_call(call.as_ref()).await?;
        let request = append_request(message).map_err(malformed)?;

        // Raft rejects a deposed leader, whose log may legitimately differ.
        let term = request.vote.leader_id.term;
        if term < self.inner.raft.metrics().borrow_watched().current_term {
            return Ok(request);
        }

        let entries = request.entries.iter().map(|entry| entry.log_id);
        let ids: Vec<_> = entries.chain(request.prev_log_id).collect();
        for id in &ids {
            self.inner.channels.inner.peers.check_remembered(*id)?;
        }
        if standing::is_contradicted(&self.inner, term, ids).await {
            standing::record_fork(&self.inner, &call.unwrap_or_default().from_name);
            self.check_not_forked()?;
        }

        self.inner
            .channels
            .election()
            .record_leader(request.leader_commit.map_or(0, |id| id.index));
        Ok(request)
    }

    fn is_member(&self, raft_id: u64) -> bool {
        let stored = metrics::latest_membership(&self.inner.raft);
        stored.membership().get_node(&raft_id).is_some()
    }

    fn not_a_member(&self, sender: &str) -> Status {
        let name = &self.inner.config.name;
        Status::permission_denied(format!(
            "`{sender}` is not a member known to `{name}`. If it belongs to the cluster, list it in the node \
             file of `{name}`; otherwise stop it"
        ))
    }

    /// Whether a node is listed or a member. Either is enough: this node may not know about a new member yet, and an
    /// unlisted node votes until it leaves the membership.
    fn is_participant(&self, name: &str) -> bool {
        self.inner.channels.roster().recognises(name)
            || metrics::membership_and_leader(&self.inner.raft)
                .0
                .nodes()
                .any(|(_, node)| node.name == name)
    }

    fn check_sender(&self, cluster: &str, name: &str) -> Result<(), Status> {
        let own = &self.inner.config;
        if cluster != own.cluster {
            return Err(Status::failed_precondition(format!(
                "`{}` belongs to cluster `{}`, but `{name}` belongs to `{cluster}`",
                own.name, own.cluster
            )));
        }
        self.caller.require_self(Role::Store, name)
    }
}

fn malformed(error: CodecError) -> Status {
    Status::invalid_argument(format!("invalid message: {error}"))
}

fn append_request(
    message: v1::RaftAppendRequest,
) -> Result<AppendEntriesRequest<Types>, CodecError> {
    Ok(AppendEntriesRequest {
        vote: codec::vote_from(message.ballot.as_ref())?,
        prev_log_id: message.previous.as_ref().map(codec::log_id_from),
        entries: message
            .entries
            .into_iter()
            .map(codec::entry_from)
            .collect::<Result<_, _>>()?,
        leader_commit: message.commit.as_ref().map(codec::log_id_from),
    })
}

fn append_response(inner: &Inner, result: AppendResult<Types>) -> v1::RaftAppendAnswer {
    let result = match result {
        Ok(matched) => WireResult::Matched(v1::RaftMatched {
            log_id: matched.as_ref().map(codec::log_id_to),
        }),
        Err(AppendError::Conflict { log_id, .. }) => {
            WireResult::Conflict(codec::log_id_to(&log_id))
        }
        Err(AppendError::HigherVote(vote)) => WireResult::Higher(codec::vote_to(&vote)),
    };

    // The time is set here, because a hung disk would delay the report and make the clock look wrong. It is rounded to
    // whole seconds, so that the leader does not have to store new process information with every response.
    let unix_ms = unix_ms() / 1000 * 1000;
    let process = Some(v1::ProcessInfo {
        unix_ms,
        ..v1::ProcessInfo::clone(&inner.process.load())
    });
    let last = inner.log.last().as_ref().map(codec::log_id_to);

    v1::RaftAppendAnswer {
        result: Some(result),
        write_ms: inner.scaler.own_ms(),
        format: inner.replica.format(),
        process,
        last,
        is_watched: inner.has_watcher(),
    }
}

/// Decodes append requests until one is refused, and stores the reason in `refused`.
fn appends(
    messages: impl Stream<Item = Result<v1::RaftAppendRequest, Status>> + Send + Unpin + 'static,
    gate: Gate,
    refused: Arc<Mutex<Option<Status>>>,
) -> impl Stream<Item = AppendEntriesRequest<Types>> + Send + 'static {
    stream::unfold(
        (messages, gate, refused),
        |(mut messages, gate, refused)| async move {
            let request = match messages.next().await? {
                Ok(message) => gate.check_append(message).await,
                Err(status) => Err(status),
            };
            match request {
                Ok(request) => Some((request, (messages, gate, refused))),
                Err(status) => {
                    *refused.lock() = Some(status);
                    None
                }
            }
        },
    )
}

/// Hands a stream of entries or heartbeats to openraft.
fn entries(
    inner: &Arc<Inner>,
    gate: Gate,
    messages: impl Stream<Item = Result<v1::RaftAppendRequest, Status>> + Send + Unpin + 'static,
) -> AppendResponses {
    let refused = Arc::new(Mutex::new(None));
    let requests = appends(messages, gate, Arc::clone(&refused));

    let node = Arc::clone(inner);
    let responses = inner.raft.stream_append(requests).map(move |response| {
        let result = response.map_err(stopped)?;
        if result.is_ok() {
            *node.leader_seen.lock() = Some(Instant::now());
        }
        Ok(append_response(&node, result))
    });

    // Responses end when the requests do. If a request was refused, its error is the last response.
    let end = stream::once(async move { refused.lock().take() })
        .filter_map(|status| async move { status.map(Err) });
    responses.chain(end).boxed()
}

/// Loads a received snapshot in place of the current state, and hands it to openraft.
async fn install(
    inner: Arc<Inner>,
    incoming: transfer::Incoming,
) -> Result<v1::RaftSnapshotAnswer, Status> {
    let transfer::Incoming {
        vote,
        meta,
        staging,
    } = incoming;
    let last = meta.last_log_id;
    let mark = StateMark::installed(&meta);

    inner
        .raft
        .with_state_machine(move |machine| machine.unload(last).boxed())
        .await
        .map_err(stopped)?;

    let installed = async {
        let replica = Arc::clone(&inner.replica);
        let received = transfer::blocking(&inner.stop, move || {
            Received::prepare(&*replica, staging, &mark)
        })
        .await?;
        let snapshot = Snapshot {
            meta,
            snapshot: SnapshotData::Received(received),
        };
        inner
            .raft
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(stopped)
    }
    .await;

    // If the snapshot was not installed, the old state has to be loaded again.
    if let Ok(Err(error)) = inner
        .raft
        .with_state_machine(|machine| machine.ensure_loaded().boxed())
        .await
    {
        inner.stop.trigger(error.to_string());
    }
    Ok(v1::RaftSnapshotAnswer {
        ballot: Some(codec::vote_to(&installed?.vote)),
    })
}

type AppendResponses = Pin<Box<dyn Stream<Item = Result<v1::RaftAppendAnswer, Status>> + Send>>;

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("the node has stopped: {error}"))
}

#[tonic::async_trait]
impl RaftApi for RaftService {
    type AppendStream = AppendResponses;

    async fn append(
        &self,
        request: Request<Streaming<v1::RaftAppendRequest>>,
    ) -> Result<Response<AppendResponses>, Status> {
        let gate = self.gate(&request)?;
        let slot = self.slot(&gate, StreamKind::Append)?;
        let cancel = slot.cancel.clone();

        // Hold the slot until the response stream is dropped.
        let messages = request
            .into_inner()
            .map(|message| compression::inflate_entries(message?));
        let responses = entries(&self.inner, gate, messages)
            .take_until(cancel.cancelled_owned())
            .map(move |response| {
                let _held = &slot;
                response
            });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn vote(
        &self,
        request: Request<v1::RaftVoteRequest>,
    ) -> Result<Response<v1::RaftVoteAnswer>, Status> {
        let gate = self.gate(&request)?;
        let message = request.into_inner();
        gate.check_call(message.call.as_ref()).await?;

        let mut vote = VoteRequest::new(
            codec::vote_from(message.ballot.as_ref()).map_err(malformed)?,
            message.last.as_ref().map(codec::log_id_from),
        );
        // The candidate may override only the lease of the leader that asked it to take over.
        if let Some(ballot) = &message.transfer_from {
            let leader = codec::vote_from(Some(ballot)).map_err(malformed)?;
            vote.leadership_transfer_from = Some(leader);
        }

        // R11: Raft compares the candidate's log only with this node's, which may itself have been reverted.
        let is_allowed = {
            let mut election = self.inner.channels.election();
            let candidate = message.call.as_ref().map_or(0, |call| call.from_raft_id);
            election.record_peer(candidate, vote.last_log_id, message.committed);
            election.allows(vote.last_log_id)
        };

        let response = match message.pre_vote {
            _ if !is_allowed => {
                let own = self.own_vote().await?;
                Ok(VoteResponse::new(own, self.inner.log.last(), false))
            }
            true => self.inner.raft.pre_vote(vote).await,
            false => self.inner.raft.vote(vote).await,
        }
        .map_err(stopped)?;

        Ok(Response::new(v1::RaftVoteAnswer {
            ballot: Some(codec::vote_to(&response.vote)),
            granted: response.vote_granted,
            last: response.last_log_id.as_ref().map(codec::log_id_to),
            write_ms: self.inner.scaler.own_ms(),
            committed: self.inner.channels.election().committed(),
            release: VERSION.to_owned(),
        }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::RaftSnapshotChunk>>,
    ) -> Result<Response<v1::RaftSnapshotAnswer>, Status> {
        let gate = self.gate(&request)?;
        let slot = self.slot(&gate, StreamKind::Snapshot)?;

        let inner = &self.inner;
        let incoming = transfer::receive(
            Box::pin(
                request
                    .into_inner()
                    .take_until(slot.cancel.clone().cancelled_owned()),
            ),
            |call| async move { gate.check_call(call.as_ref()).await },
            &inner.dir,
            inner.config.limits,
            &inner.stop,
        )
        .await?;

        // A task outlives this call, so the state does not stay unloaded if the leader disconnects.
        let installing = tokio::spawn(install(Arc::clone(inner), incoming));
        installing.await.map_err(stopped)?.map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::RaftTransferRequest>,
    ) -> Result<Response<v1::RaftTransferAnswer>, Status> {
        let gate = self.gate(&request)?;
        let message = request.into_inner();
        gate.check_call(message.call.as_ref()).await?;

        let from = codec::vote_from(message.from.as_ref()).map_err(malformed)?;
        let last = message.last.as_ref().map(codec::log_id_from);
        let request = TransferLeaderRequest::new(from, message.to_raft_id, last);
        let refused = match self
            .inner
            .raft
            .handle_transfer_leader(request)
            .await
            .map_err(stopped)?
        {
            Ok(()) => String::new(),
            Err(error) => error.to_string(),
        };
        Ok(Response::new(v1::RaftTransferAnswer { refused }))
    }

    async fn probe(
        &self,
        request: Request<v1::RaftProbeRequest>,
    ) -> Result<Response<v1::RaftProbeAnswer>, Status> {
        let gate = self.gate(&request)?;
        let message = request.into_inner();
        gate.check_sender(&message.cluster, &message.name)?;

        let initialized = self.inner.raft.is_initialized().await.map_err(stopped)?;
        let (membership, leader) = metrics::membership_and_leader(&self.inner.raft);
        if !initialized {
            self.inner
                .channels
                .roster()
                .record_caller(&message.name, &message.address);
        }

        // Another process may have the name of a member.
        if membership
            .get_node(&message.raft_id)
            .is_some_and(|member| member.name == message.name)
        {
            let channels = self.inner.channels.clone();
            let name = message.name.clone();
            let address = message.address.clone();
            tokio::spawn(async move { channels.detect_move(&name, &address).await });
        }

        // openraft goes on naming the last leader. It may have come back without its data, and be the node that asks.
        let leader = if self.inner.leader_lost.load(Ordering::Relaxed) {
            None
        } else {
            leader
        };

        let status = metrics::current(&self.inner.raft);
        Ok(Response::new(v1::RaftProbeAnswer {
            name: self.inner.config.name.clone(),
            raft_id: self.inner.raft_id,
            blank: !initialized,
            plan: self.inner.config.formation.plan().to_owned(),
            lineage: Some(self.inner.lineage()),
            membership: Some(codec::membership_to(&membership)),
            leader,
            address: self.inner.channels.inner.address.clone(),
            removed: self.inner.channels.roster().removed().into_iter().collect(),
            needs_caller: status.quorum_needs(&message.name),
            has_quorum: status.role == metrics::NodeRole::Leader && status.has_quorum(),
            position: Some(standing::own_position(&self.inner)),
            pair: pair::current(&self.inner).map_or_else(String::new, |pair| pair.id),
            witness: self.inner.witness.lock().clone(),
        }))
    }

    async fn demote(
        &self,
        request: Request<v1::RaftDemoteRequest>,
    ) -> Result<Response<v1::RaftDemoteAnswer>, Status> {
        let gate = self.gate(&request)?;
        let message = request.into_inner();
        gate.check_sender(&message.cluster, &message.name)?;

        demotion::grant(&self.inner, &message.name, message.raft_id).await?;
        Ok(Response::new(v1::RaftDemoteAnswer {}))
    }

    async fn join(
        &self,
        request: Request<v1::RaftJoinRequest>,
    ) -> Result<Response<v1::RaftJoinAnswer>, Status> {
        let gate = self.gate(&request)?;
        let message = request.into_inner();
        let node = message
            .node
            .ok_or_else(|| Status::invalid_argument("the join request does not specify a node"))?;
        gate.check_sender(&message.cluster, &node.name)?;
        let outcome = join::step(&self.inner, &node, message.has_data).await;
        Ok(Response::new(v1::RaftJoinAnswer {
            outcome: Some(outcome),
        }))
    }
}

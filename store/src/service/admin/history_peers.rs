//! A leader that keeps no lease history passes the calls that need one on to the other nodes.
//!
//! The leader has already authorised and audited such a call. It sends its log index along, and the other node answers
//! once it has applied that entry, so the answer is as current as the leader's would be.

use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Role, require_role};
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_proto_grpc::unavailable::LEADER_METADATA;
use leasehold_store_raft::{MAX_MESSAGE_BYTES, NodeAddress};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::history::audit_subject;
use super::{AdminService, errors};
use crate::service::audit::record_query;

const INDEX_METADATA: &str = "leasehold-leader-index";
/// Shorter than a client's timeout, so that the client learns which node failed.
const PEER_TIMEOUT: Duration = Duration::from_secs(8);

type Peer = AdminClient<Channel>;

impl AdminService {
    pub(super) async fn route_find_holdings(
        &self,
        request: Request<v1::FindHoldingsRequest>,
    ) -> Result<v1::FindHoldingsAnswer, Status> {
        if !self.follow_leader(&request).await? {
            let query = request.get_ref();
            self.prepare_read(&request, query.stale).await?;
            record_query(
                &self.replica,
                &request,
                &audit_subject(query.of.as_ref(), query.during),
            );
        }

        let request = request.into_inner();
        if self.needs_peer(request.stale) {
            let call = |mut peer: Peer, request| async move { peer.find_holdings(request).await };
            return self.ask_peers(&request, call).await;
        }

        let _records = self.replica.lock().keep_records()?;
        self.assignments(request).await
    }

    pub(super) async fn route_list_changes(
        &self,
        request: Request<v1::ListChangesRequest>,
    ) -> Result<v1::ListChangesAnswer, Status> {
        if !self.follow_leader(&request).await? {
            // Store nodes fill their gaps with this call.
            require_role(
                &request,
                &[Role::Admin, Role::Operator, Role::Viewer, Role::Store],
            )?;
            let query = request.get_ref();
            self.ensure_current(query.stale).await?;

            // Further pages have the same subject, and count as repetitions.
            if require_role(&request, &Role::READERS).is_ok() {
                record_query(&self.replica, &request, &audit_subject(None, query.during));
            }
        }

        let request = request.into_inner();
        if self.needs_peer(request.stale) {
            let call = |mut peer: Peer, request| async move { peer.list_changes(request).await };
            return self.ask_peers(&request, call).await;
        }
        self.changes(request).await
    }

    pub(super) async fn route_search(
        &self,
        request: Request<v1::SearchRequest>,
    ) -> Result<v1::SearchAnswer, Status> {
        if self.follow_leader(&request).await? {
            return self.search_with_peers(request.into_inner()).await;
        }
        self.prepare_read(&request, request.get_ref().stale).await?;

        let answer = self.search_with_peers(request.get_ref().clone()).await?;
        if answer
            .history
            .as_ref()
            .is_some_and(|history| !history.holdings.is_empty())
        {
            record_query(&self.replica, &request, &request.get_ref().text);
        }
        Ok(answer)
    }

    async fn search_with_peers(
        &self,
        request: v1::SearchRequest,
    ) -> Result<v1::SearchAnswer, Status> {
        let _records = self.replica.lock().keep_records()?;
        let mut answer = self.handle_search(&request).await?;
        if answer.more || !self.needs_peer(request.stale) {
            return Ok(answer);
        }

        let request = v1::SearchRequest {
            unserved: false,
            ..request
        };
        let call = |mut peer: Peer, request| async move { peer.search(request).await };
        match self.ask_peers(&request, call).await {
            Ok(theirs) => {
                answer.history = theirs.history;
                answer.history_error = theirs.history_error;
            }
            Err(status) if status.code() == Code::FailedPrecondition => {}
            Err(status) => answer.history_error = status.message().to_owned(),
        }
        Ok(answer)
    }

    pub(super) async fn route_merge_history(
        &self,
        request: Request<v1::MergeHistoryRequest>,
    ) -> Result<v1::MergeHistoryAnswer, Status> {
        if self.follow_leader(&request).await? {
            return self.merge_pages(request.into_inner().pages).await;
        }

        let pages = &request.get_ref().pages;
        let changes: usize = pages.iter().map(|page| page.changes.len()).sum();
        let call = self.audited(&request, &[Role::Admin], &format!("{changes} changes"))?;
        let merged = self.merge_as_leader(request.into_inner()).await;
        call.end(merged).map(Response::into_inner)
    }

    async fn merge_as_leader(
        &self,
        request: v1::MergeHistoryRequest,
    ) -> Result<v1::MergeHistoryAnswer, Status> {
        // Only the leader can write the audit log.
        self.require_leader(errors::no_quorum).await?;

        if self.needs_peer(false) {
            let call = |mut peer: Peer, request| async move { peer.merge_history(request).await };
            return self.ask_peers(&request, call).await;
        }
        self.merge_pages(request.pages).await
    }

    /// Returns whether the leader has passed this call on. If so, requires a history, which keeps the call from being
    /// passed on again, and waits for the leader's log index.
    async fn follow_leader<T>(&self, request: &Request<T>) -> Result<bool, Status> {
        let value = request.metadata().get(INDEX_METADATA);
        let Some(index) = value.and_then(|value| value.to_str().ok()?.parse().ok()) else {
            return Ok(false);
        };

        require_role(request, &[Role::Store])?;
        self.history(false)
            .map_err(|status| Status::not_found(status.message()))?;
        self.catch_up(index).await?;
        Ok(true)
    }

    /// A client that accepts stale data tries the other nodes itself.
    fn needs_peer(&self, stale: bool) -> bool {
        !stale && self.replica.lock().history.is_none()
    }

    /// Returns the answer of the first reachable node that keeps a history. Fails with `FailedPrecondition` if there is
    /// none.
    async fn ask_peers<Q: Clone, A, F: Future<Output = Result<Response<A>, Status>>>(
        &self,
        message: &Q,
        call: impl Fn(Peer, Request<Q>) -> F,
    ) -> Result<A, Status> {
        let metrics = self.node.metrics_now();
        let index = self.replica.lock().machine.applied().0;

        let mut failure = None;
        for member in &metrics.members {
            if member.raft_id == metrics.raft_id || !member.is_reachable() {
                continue;
            }

            let mut request = Request::new(message.clone());
            request.metadata_mut().insert(INDEX_METADATA, index.into());
            let answer =
                tokio::time::timeout(PEER_TIMEOUT, call(self.peer(&member.node)?, request));
            let status = match answer.await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(_) => Status::unavailable("timed out"),
            };

            match status.code() {
                // The node keeps no history, or its release does not take such calls.
                Code::NotFound | Code::PermissionDenied => {}
                _ if status.metadata().contains_key(LEADER_METADATA) => {}
                code @ (Code::InvalidArgument | Code::FailedPrecondition) => {
                    return Err(Status::new(code, status.message()));
                }
                _ => failure = Some(format!("{}: {}", member.node.name, status.message())),
            }
        }

        let name = &self.name;
        Err(match failure {
            Some(why) => Status::unavailable(format!(
                "{name} keeps no history, and cannot use that of {why}"
            )),
            None => Status::failed_precondition(format!(
                "{name} keeps no history, and no other reachable store node offers one: set `keep` under [history] \
                 in each store node's file and restart the nodes"
            )),
        })
    }

    fn peer(&self, node: &NodeAddress) -> Result<Peer, Status> {
        let channel =
            (self.connector)(node).map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(AdminClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES))
    }
}

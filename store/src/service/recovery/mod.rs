//! The `Recovery` gRPC service, which moves this node to a new cluster or makes it the only voter. It needs no quorum.
//!
//! The client decides what to restore. The node checks only that the plan is valid and based on its current state.

mod takeover;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::BoxStream;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Role, check_name};
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::services::recovery_server::Recovery;
use leasehold_proto_grpc::tls;
use leasehold_proto_grpc::tls::SecurityConfig;
use leasehold_store_formats::export::Draft;
use leasehold_store_raft::{NodeAddress, RaftNode, Replicated};
use sha2::{Digest, Sha256};
use tokio::sync::{Mutex, Notify};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::admin::view;
use super::audit::{AuditedCall, authorize};
use super::credentials::Memory;
use super::hellos::Hellos;
use crate::config::StoreConfig;
use crate::plans::{Plans, export_of};
use crate::replica::Replica;
use crate::witness::{WitnessError, WitnessTask};
use crate::{clock, export, first_start};

/// How long a quorum may take to confirm this node's leadership.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// An upload that stalls for this long is abandoned, since it blocks other requests.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(20);
const CHUNK_BYTES: usize = 256 << 10;
const MEMBERS_MAX: usize = 64;
const PREDECESSORS_MAX: usize = 1024;

type RpcResult<T> = Result<Response<T>, Status>;
type Pieces = BoxStream<'static, Result<v1::BackupPiece, Status>>;

pub(crate) struct RecoveryService {
    node: RaftNode<Replica>,
    config: StoreConfig,
    hellos: Arc<Hellos>,
    memory: Arc<Memory>,
    pub(crate) witness: Option<Arc<WitnessTask>>,
    /// Whether the node was started with permission to bootstrap a cluster.
    forms_cluster: bool,
    plans: Plans,
    /// Held while `plans` is changed or an export is built.
    busy: Mutex<()>,
    restart: Notify,
    started: Instant,
}

impl RecoveryService {
    pub(crate) fn new(
        node: RaftNode<Replica>,
        config: &StoreConfig,
        hellos: Arc<Hellos>,
        memory: Arc<Memory>,
        forms_cluster: bool,
    ) -> Result<Self, WitnessError> {
        let open = |witness| WitnessTask::open(witness, config, &node).map(Arc::new);
        Ok(Self {
            witness: config.witness.as_ref().map(open).transpose()?,
            node,
            config: config.clone(),
            hellos,
            memory,
            forms_cluster,
            plans: Plans::new(&config.data_dir),
            busy: Mutex::new(()),
            restart: Notify::new(),
            started: Instant::now(),
        })
    }

    /// Returns when the node must restart, with a new plan or for a takeover.
    pub(crate) async fn run(&self) -> std::io::Result<()> {
        let follow = async {
            self.finish_plan().await?;
            self.join_successor().await
        };
        tokio::select! {
            () = self.restart.notified() => Ok(()),
            result = follow => result,
            () = self.take_over_when_needed() => Ok(()),
        }
    }

    /// Removes the active plan once the cluster exists.
    async fn finish_plan(&self) -> std::io::Result<()> {
        if self.plans.active()?.is_none() {
            return Ok(());
        }

        let mut metrics = self.node.metrics();
        while self.state().cluster_id == 0 {
            if metrics.changed().await.is_err() {
                return Ok(());
            }
        }

        let _busy = self.busy.lock().await;
        self.plans.finish()
    }

    /// Waits until another cluster has replaced this node's, and saves a plan to join it.
    async fn join_successor(&self) -> std::io::Result<()> {
        let (lineage, node) = self.node.successor().await;
        // Log reference: The cluster was restored while this node was unreachable. The node moves its data to
        // `replaced-N` in the data directory and joins the restored cluster. No action is needed.
        tracing::warn!(
            event = "cluster_replaced",
            "{node} belongs to a restored cluster that replaces this node's; setting the old data aside to \
             join it"
        );

        let plan = v1::RecoveryPlan {
            cluster_id: lineage.cluster_id,
            incarnation: lineage.incarnation,
            members: vec![member(&node)],
            restore: None,
        };

        let _busy = self.busy.lock().await;
        if self.plans.next()?.is_some() {
            return Ok(());
        }
        self.plans.save(&v1::SavedPlan {
            plan: Some(plan),
            call: None,
        })
    }

    /// The node's state, except for `is_leader`.
    fn state(&self) -> v1::NodeState {
        let metrics = self.node.metrics_now();
        let replica = self.node.replica().lock();
        let v1::RaftLineage {
            cluster_id,
            incarnation,
            ..
        } = replica.lineage();
        v1::NodeState {
            raft_id: metrics.raft_id,
            cluster_id,
            incarnation,
            applied_index: replica.machine.applied().0,
            last_index: metrics.last_log.unwrap_or(0),
            is_leader: false,
        }
    }

    async fn is_confirmed_leader(&self) -> bool {
        self.node.metrics_now().has_quorum()
            && matches!(
                timeout(CONFIRM_TIMEOUT, self.node.linearizable()).await,
                Ok(Ok(_))
            )
    }

    async fn describe(&self) -> Result<v1::InspectAnswer, Status> {
        let is_leader = self.is_confirmed_leader().await;
        // Read the plan first, so that a node that has just finished it is not reported as empty.
        let plan = self.plans.latest().map_err(|e| self.failed(e))?;
        let state = self.state();
        let metrics = self.node.metrics_now();
        let predecessors = self.node.replica().lock().lineage().predecessors;
        let restored_index = self.node.replica().lock().machine.restored_index().0;
        let history = self.node.replica().lock().history.clone();

        Ok(v1::InspectAnswer {
            name: self.config.name.clone(),
            cluster: self.config.cluster.clone(),
            address: self.config.advertise.clone(),
            state: Some(v1::NodeState { is_leader, ..state }),
            members: view::store_nodes(&metrics, &self.node.processes()),
            listed: listed(&self.config),
            plan: plan.filter(|plan| plan.cluster_id != state.cluster_id),
            exports: self.plans.exports(),
            hellos: self.hellos.list(),
            uptime_ms: self
                .started
                .elapsed()
                .as_millis()
                .try_into()
                .unwrap_or(u64::MAX),
            predecessors,
            restored_index,
            is_membership_settled: !self.node.settled_voters().is_empty(),
            rival: metrics.rival.clone().unwrap_or_default(),
            bootstraps: (self.config.bootstrap && self.forms_cluster)
                || self.config.restore.is_some(),
            credentials_saved_unix_ms: self.memory.saved_unix_ms().unwrap_or(0),
            has_witness: self.witness.is_some(),
            keeps_history: history.is_some(),
            history: history.map_or_else(Vec::new, |history| history.recorded(clock::unix_ms())),
            first_start: self.forms_cluster
                && !self.config.bootstrap
                && self.config.restore.is_none(),
            had_cluster: first_start::had_cluster(&self.config),
            election_blocked: metrics
                .blocked
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
        })
    }

    fn audited<T>(&self, request: &Request<T>, subject: &str) -> Result<AuditedCall, Status> {
        AuditedCall::start(self.node.replica(), request, &[Role::Admin], subject)
    }

    fn failed(&self, error: impl Display) -> Status {
        let name = &self.config.name;
        let dir = self.config.data_dir.display();
        Status::internal(format!(
            "{name} cannot use its data directory {dir}: {error}"
        ))
    }

    async fn download(&self) -> Result<Pieces, Status> {
        let _busy = self.busy.lock().await;
        let node = self.node.clone();
        let data_dir = self.config.data_dir.clone();
        let encode =
            move || export::replay(node.read_data()?, &data_dir).map(|(export, _)| export.encode());
        let bytes = spawn_blocking(encode).await.map_err(|e| self.failed(e))?;
        let bytes = bytes.map_err(|error| Status::failed_precondition(error.to_string()))?;

        let pieces = (0..bytes.len())
            .step_by(CHUNK_BYTES)
            .map(move |start| v1::BackupPiece {
                octets: bytes[start..bytes.len().min(start + CHUNK_BYTES)].to_vec(),
            });
        Ok(futures::stream::iter(pieces).map(Ok).boxed())
    }

    async fn upload(
        &self,
        mut pieces: Streaming<v1::BackupPiece>,
    ) -> Result<v1::UploadExportAnswer, Status> {
        let _busy = self.busy.lock().await;
        let file = self.plans.temp_file().map_err(|e| self.failed(e))?;
        let mut draft = Draft::for_backup(&file).map_err(|e| self.failed(e))?;
        let mut digest = Sha256::new();

        let stalled = |_| Status::deadline_exceeded("the upload has stalled");
        while let Some(piece) = timeout(UPLOAD_TIMEOUT, pieces.message())
            .await
            .map_err(stalled)??
        {
            digest.update(&piece.octets);
            draft.append(&piece.octets).map_err(|e| self.failed(e))?;
        }

        let report = spawn_blocking(|| draft.verify_and_persist())
            .await
            .map_err(|e| self.failed(e))?;
        let cluster = report
            .map_err(|error| Status::invalid_argument(error.to_string()))?
            .cluster;
        if cluster != self.config.cluster {
            return Err(Status::invalid_argument(format!(
                "the export is from cluster `{cluster}`, but {} is configured for `{}`",
                self.config.name, self.config.cluster
            )));
        }

        let export = digest.finalize().to_vec();
        self.plans
            .add_export(&file, &export)
            .map_err(|e| self.failed(e))?;
        Ok(v1::UploadExportAnswer { export })
    }

    async fn start(
        &self,
        request: v1::StartPlanRequest,
        call: v1::AuditRecord,
    ) -> Result<(), Status> {
        let plan = request.plan.unwrap_or_default();
        let inspected = request.inspected.unwrap_or_default();
        validate(&plan).map_err(|why| Status::invalid_argument(format!("invalid plan: {why}")))?;

        let _busy = self.busy.lock().await;
        let state = self.state();
        let name = &self.config.name;
        let latest = self.plans.latest().map_err(|e| self.failed(e))?;
        if state.cluster_id == plan.cluster_id || latest.as_ref() == Some(&plan) {
            return Ok(());
        }

        // A new leader appends an entry, so an unchanged log shows that quorum has not returned.
        if (state.raft_id, state.cluster_id) != (inspected.raft_id, inspected.cluster_id)
            || (state.last_index != inspected.last_index && !request.replace_running)
            || self.plans.next().map_err(|e| self.failed(e))?.is_some()
        {
            return Err(Status::aborted(format!(
                "the state of {name} has changed since it was inspected; run the command again"
            )));
        }

        if plan.incarnation <= state.incarnation {
            let message = format!(
                "invalid plan: the incarnation must exceed {}",
                state.incarnation
            );
            return Err(Status::invalid_argument(message));
        }

        let is_member = plan.members.iter().any(|member| member.name == *name);
        if is_member
            && export_of(&plan).is_some_and(|digest| !self.plans.export_file(digest).exists())
        {
            return Err(Status::failed_precondition(format!(
                "the export has not been uploaded to {name}"
            )));
        }

        self.memory.update();
        if request.revoke_tokens {
            self.memory.revoke_tokens();
        }
        // A node that has never been able to write the file brings no token back.
        if let Err(error) = self.memory.save().await
            && self.memory.saved_unix_ms().is_some()
        {
            return Err(Status::failed_precondition(format!(
                "{name} cannot write {error}"
            )));
        }

        self.plans
            .save(&v1::SavedPlan {
                plan: Some(plan),
                call: Some(call),
            })
            .map_err(|e| self.failed(e))?;
        self.restart.notify_one();
        Ok(())
    }
}

fn member(node: &NodeAddress) -> v1::PlanMember {
    v1::PlanMember {
        name: node.name.clone(),
        address: node.address.clone(),
    }
}

fn validate(plan: &v1::RecoveryPlan) -> Result<(), String> {
    if plan.cluster_id == 0 || u16::try_from(plan.incarnation).is_err() {
        return Err("expected a non-zero cluster ID and an incarnation below 65536".into());
    }

    let names: BTreeSet<&String> = plan.members.iter().map(|member| &member.name).collect();
    if !(1..=MEMBERS_MAX).contains(&names.len()) || names.len() != plan.members.len() {
        return Err(format!(
            "expected 1 to {MEMBERS_MAX} members with different names"
        ));
    }
    for member in &plan.members {
        check_name("node name", &member.name).map_err(|error| error.to_string())?;
        tls::endpoint(&member.address).map_err(|error| error.to_string())?;
    }

    let predecessors = plan
        .restore
        .as_ref()
        .map_or(&[][..], |restore| &restore.predecessors);
    if predecessors.len() > PREDECESSORS_MAX || predecessors.contains(&plan.cluster_id) {
        return Err(format!(
            "expected at most {PREDECESSORS_MAX} predecessors, excluding the new cluster"
        ));
    }
    Ok(())
}

/// Describes a plan for the audit log.
fn subject(plan: &v1::RecoveryPlan) -> String {
    let id = ClusterId(plan.cluster_id);
    let Some(restore) = &plan.restore else {
        return format!("new cluster {id}");
    };

    let options = [
        (restore.same_network, " --same-network"),
        (restore.trust_renewals, " --trust-renewals"),
        (restore.without_waiting, " --without-waiting"),
    ];
    let options: String = options
        .into_iter()
        .filter_map(|(is_set, name)| is_set.then_some(name))
        .collect();
    format!("restore as cluster {id}{options}")
}

/// The nodes in the node file, and those that joined later. Neither list is lost with the data directory.
fn listed(config: &StoreConfig) -> Vec<v1::PlanMember> {
    let mut all: Vec<_> = config.nodes.iter().map(member).collect();
    if let SecurityConfig::Tls(files) = &config.security {
        let learned = members::load(&files.cert)
            .into_iter()
            .filter(|node| config.nodes.iter().all(|listed| listed.name != node.name));
        all.extend(learned.map(|node| v1::PlanMember {
            name: node.name,
            address: node.address,
        }));
    }
    all
}

#[tonic::async_trait]
impl Recovery for RecoveryService {
    type DownloadExportStream = Pieces;

    async fn inspect(&self, request: Request<v1::InspectRequest>) -> RpcResult<v1::InspectAnswer> {
        authorize(self.node.replica(), &request, &[Role::Admin], "")?;
        self.describe().await.map(Response::new)
    }

    async fn download_export(
        &self,
        request: Request<v1::DownloadExportRequest>,
    ) -> RpcResult<Pieces> {
        let call = self.audited(&request, "")?;
        call.end(self.download().await)
    }

    async fn upload_export(
        &self,
        request: Request<Streaming<v1::BackupPiece>>,
    ) -> RpcResult<v1::UploadExportAnswer> {
        let call = self.audited(&request, "")?;
        call.end(self.upload(request.into_inner()).await)
    }

    async fn take_over(
        &self,
        request: Request<v1::TakeOverRequest>,
    ) -> RpcResult<v1::TakeOverAnswer> {
        let members = self.node.metrics_now().members;
        let lost = members
            .iter()
            .find(|member| member.raft_id == request.get_ref().lost_raft_id);
        let call = self.audited(&request, lost.map_or("", |member| &member.node.name))?;

        let result = self.advance_takeover(request.into_inner()).await;
        call.end(result.map(|is_complete| v1::TakeOverAnswer { is_complete }))
    }

    async fn start_plan(
        &self,
        request: Request<v1::StartPlanRequest>,
    ) -> RpcResult<v1::StartPlanAnswer> {
        let call = self.audited(
            &request,
            &request
                .get_ref()
                .plan
                .as_ref()
                .map(subject)
                .unwrap_or_default(),
        )?;
        let record = v1::AuditRecord {
            result: "done".into(),
            ..call.record.clone()
        };
        call.end(
            self.start(request.into_inner(), record)
                .await
                .map(|()| v1::StartPlanAnswer {}),
        )
    }
}

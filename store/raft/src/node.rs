//! [`RaftNode`], the interface to Raft for the rest of the store, with its startup and shutdown order.
//!
//! The disk is checked before openraft starts, so a node with an untrustworthy log never votes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures::future::BoxFuture;
use leasehold_proto::v1;
use leasehold_proto_grpc::services::raft_server::RaftServer;
use openraft::errors::{
    ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError,
};
use openraft::{Raft, ReadPolicy};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::config::{Connector, NodeAddress, NodeConfig};
use crate::error::{ProposeError, ReadError, StartError};
use crate::inner::Inner;
use crate::log::disk_speed::{DiskMetrics, DiskSpeed};
use crate::membership::changes::{self, Change, ChangeError};
use crate::membership::pair::{self, Pair, PartnerAnswer};
use crate::membership::takeover::{self, StateChanged, Takeover};
use crate::membership::{demotion, formation, lone_voter};
use crate::metrics::{self, NodeMetrics};
use crate::network::channels::{MAX_MESSAGE_BYTES, NodeChannels};
use crate::network::roster::Roster;
use crate::network::scaling::TimeoutScaler;
use crate::network::slots::Slots;
use crate::offline::{self, NodeData};
use crate::replica::AnyReplica;
use crate::replicated::Replicated;
use crate::rocks::{DiskError, StateDb};
use crate::service::RaftService;
use crate::startup;
use crate::state::apply::{Disk, ReplicatedStateMachine};
use crate::stop::Stop;
use crate::tasks::{maintenance, publish, trim};
use crate::timed_lock::TimedLock;
use crate::types::{Payload, Types};

/// The largest payload of an entry, in bytes.
const MAX_PAYLOAD_BYTES: usize = MAX_MESSAGE_BYTES / 2;

/// A cloneable handle to a running store node.
pub struct RaftNode<R: Replicated> {
    inner: Arc<Inner>,
    replica: Arc<TimedLock<R>>,
    takeover: Arc<Mutex<Option<Takeover>>>,
}

impl<R: Replicated> Clone for RaftNode<R> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            replica: Arc::clone(&self.replica),
            takeover: Arc::clone(&self.takeover),
        }
    }
}

impl<R: Replicated> RaftNode<R> {
    /// Opens the data directory, loads `replica` from it and starts Raft. Must be called within a tokio runtime.
    ///
    /// The caller must then serve [`Self::service`] at this node's address, through a listener that attaches the
    /// peer's identity (`leasehold_proto_grpc::identity`), and watch [`Self::stopped`].
    pub async fn start(
        config: NodeConfig,
        connector: Connector,
        replica: Arc<TimedLock<R>>,
    ) -> Result<Self, StartError> {
        let inner = start(config, connector, replica.clone()).await?;
        Ok(Self {
            inner,
            replica,
            takeover: Arc::default(),
        })
    }

    /// The gRPC service for other store nodes, with message size limits applied.
    #[must_use]
    pub fn service(&self) -> RaftServer<RaftService> {
        RaftServer::new(RaftService::new(Arc::clone(&self.inner)))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The Raft id of this incarnation.
    #[must_use]
    pub fn raft_id(&self) -> u64 {
        self.inner.raft_id
    }

    /// The state machine, for reading. Call [`Self::linearizable`] first unless stale data is acceptable.
    #[must_use]
    pub fn replica(&self) -> &Arc<TimedLock<R>> {
        &self.replica
    }

    /// Proposes a payload, waits until it is applied and returns its outcome. Concurrent proposals are synced in one
    /// write.
    ///
    /// # Errors
    /// [`ProposeError`] indicates whether the payload may still have been committed.
    pub async fn propose(&self, payload: Bytes) -> Result<R::Outcome, ProposeError> {
        if payload.len() > MAX_PAYLOAD_BYTES {
            return Err(ProposeError::TooLarge {
                bytes: payload.len(),
                limit: MAX_PAYLOAD_BYTES,
            });
        }

        let written = tokio::select! {
            biased;
            written = self.inner.raft.client_write(Payload(payload)) => written,
            // The other nodes may still commit it under another leader.
            () = self.inner.disk_speed.hung() => return Err(ProposeError::Unknown),
        };
        match written {
            Ok(written) => written.data.take().ok_or(ProposeError::Unknown),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                Err(ProposeError::NotLeader {
                    leader: self.leader_of(forward),
                })
            }
            // The remaining errors apply only to membership changes, so assume nothing about the outcome.
            Err(RaftError::APIError(_)) => Err(ProposeError::Unknown),
            Err(RaftError::Fatal(error)) => Err(ProposeError::Stopped(self.reason(&error))),
        }
    }

    /// How long ago this node last accepted a message from a leader.
    #[must_use]
    pub fn leader_seen_ago(&self) -> Option<Duration> {
        self.inner.leader_seen.lock().map(|at| at.elapsed())
    }

    /// Whether proposals should be delayed, because Raft may refuse them until a quorum responds again.
    #[must_use]
    pub fn is_quorum_late(&self) -> bool {
        metrics::is_quorum_late(&self.inner.raft, &self.inner.config.timing)
    }

    /// Waits until this node, the leader, has applied everything committed before the call, so that subsequent reads
    /// of [`Self::replica`] are linearizable. Uses ReadIndex, which relies on a quorum rather than on clocks. Returns
    /// a log index that the state has reached.
    pub async fn linearizable(&self) -> Result<u64, ReadError> {
        let read = tokio::select! {
            biased;
            read = self.inner.raft.ensure_linearizable(ReadPolicy::ReadIndex) => read,
            () = self.inner.disk_speed.hung() => return Err(ReadError::NotLeader { leader: None }),
        };

        match read {
            Ok(read) => Ok(read.index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ReadError::NotLeader {
                    leader: self.leader_of(forward),
                })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
                Err(ReadError::NoQuorum(error.to_string()))
            }
            Err(RaftError::Fatal(error)) => Err(ReadError::Stopped(self.reason(&error))),
        }
    }

    /// Computes fresh metrics. [`Self::metrics`] is updated only on events, so it can be stale while the other nodes
    /// are silent. An unreachable leader is omitted, although Raft follows it until a new one is elected.
    #[must_use]
    pub fn metrics_now(&self) -> NodeMetrics {
        let mut status = metrics::current(&self.inner.raft);
        if status.role != metrics::NodeRole::Leader {
            status.unreached = self.inner.channels.failures().into_keys().collect();
            status.announced = self.inner.channels.election().announced();
            if self.inner.leader_lost.load(Ordering::Relaxed) {
                status.leader_id = None;
                status.leader = None;
                status.blocked = self.inner.blocked_election();
            }
        }
        status.rival = self.rival().map(str::to_owned);
        self.inner.channels.resolve_all(status)
    }

    /// Records that a frontend has seen this cluster's log committed up to an index. A node that has just started
    /// waits briefly for `all` frontends before it takes part in an election without every voter.
    pub fn record_frontend(&self, name: &str, committed: u64, all: BTreeSet<String>) {
        self.inner
            .channels
            .election()
            .record_frontend(name, committed, all);
    }

    /// Subscribes to the node's metrics. Signals changes of the role, term, leader, members and applied index.
    #[must_use]
    pub fn metrics(&self) -> watch::Receiver<NodeMetrics> {
        self.inner.metrics.clone()
    }

    /// Until the result is dropped, the leader announces each commit to this node immediately, even under steady load.
    #[must_use]
    pub fn register_watcher(&self) -> Arc<()> {
        Arc::clone(&self.inner.watchers)
    }

    /// Whether any member has a watcher. Only the leader knows about those of other members.
    #[must_use]
    pub fn is_watched(&self) -> bool {
        self.inner.has_watcher() || self.inner.channels.inner.peers.have_watcher()
    }

    /// Names of the members that may not support this binary's newest payload format, because they run an older
    /// release or have not responded yet.
    #[must_use]
    pub fn older_members(&self) -> Vec<String> {
        let (membership, _) = metrics::membership_and_leader(&self.inner.raft);
        let peers = &self.inner.channels.inner.peers;
        let older = membership
            .nodes()
            .filter(|(id, _)| **id != self.inner.raft_id && peers.format_of(**id) < R::FORMAT);
        let mut names: Vec<String> = older.map(|(_, node)| node.name.clone()).collect();
        names.sort();
        names
    }

    /// Sets the process information that this node reports.
    pub fn set_process(&self, process: v1::ProcessInfo) {
        self.inner.process.store(Arc::new(process));
    }

    /// Process information, by name, for this node and, on the leader, for all reachable members.
    #[must_use]
    pub fn processes(&self) -> BTreeMap<String, v1::ProcessInfo> {
        let members = metrics::current(&self.inner.raft).members;
        let mut processes = self.inner.channels.inner.peers.processes();
        processes.retain(|name, _| {
            members
                .iter()
                .any(|member| member.node.name == *name && member.is_reachable())
        });
        processes.insert(
            self.inner.config.name.clone(),
            v1::ProcessInfo::clone(&self.inner.process.load()),
        );
        processes
    }

    #[must_use]
    pub fn disk(&self) -> DiskMetrics {
        self.inner.disk_speed.metrics()
    }

    /// Returns the state database once it contains all entries that Raft's metrics show as applied, or `None` if the
    /// node has stopped. Blocks.
    pub fn state_db(&self) -> Result<Option<Arc<StateDb>>, DiskError> {
        self.inner.writer.current_db()
    }

    /// Reads the state database and the rest of the log, or returns `None` if the node has stopped. Blocks.
    pub fn read_data(&self) -> Result<Option<NodeData>, DiskError> {
        let databases = self.state_db()?.zip(self.inner.log.db().ok());
        databases
            .map(|(state, log)| offline::read_databases(&state, &log))
            .transpose()
    }

    /// Waits until this node finds a cluster that has replaced its own, and returns it with one of its members.
    pub async fn successor(&self) -> (v1::RaftLineage, NodeAddress) {
        let mut successor = self.inner.successor.subscribe();
        // `self` holds the sender, so waiting cannot fail.
        successor
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|found| found.clone())
            .unwrap_or_default()
    }

    /// Receives the reason when the node must stop. The caller should print it and exit with a failure.
    #[must_use]
    pub fn stopped(&self) -> watch::Receiver<Option<String>> {
        self.inner.stop.subscribe()
    }

    /// Asks a voter to take over the leadership. Watch the metrics for the result.
    ///
    /// # Errors
    /// This node is not the leader or has stopped, or no voter has that name.
    pub async fn transfer_leader(&self, name: &str) -> Result<(), String> {
        let status = metrics::current(&self.inner.raft);
        if status.role != metrics::NodeRole::Leader {
            return Err("not the leader".to_owned());
        }

        let target = status
            .members
            .iter()
            .find(|member| member.voter && member.node.name == name)
            .ok_or_else(|| format!("no voter is named `{name}`"))?;
        let transferred = self
            .inner
            .raft
            .trigger()
            .transfer_leader(target.raft_id)
            .await;
        transferred.map_err(|error| self.reason(&error))
    }

    /// Leader only: advances a membership change as far as possible. Returns whether anything changed (or would have,
    /// in a dry run), and whether the change is complete.
    pub async fn change_members(
        &self,
        change: &Change,
        dry_run: bool,
    ) -> (bool, Result<(), ChangeError>) {
        changes::step(&self.inner, change, dry_run).await
    }

    /// The Raft IDs of the voters in the log's last membership. Empty during joint consensus.
    #[must_use]
    pub fn settled_voters(&self) -> BTreeSet<u64> {
        takeover::settled_voters(&self.inner)
    }

    /// `None` unless this node is one of exactly two voters.
    #[must_use]
    pub fn pair(&self) -> Option<Pair> {
        pair::current(&self.inner)
    }

    /// Probes the other voter. Returns `None` if it does not answer, or has lost its data.
    pub async fn ask_partner(&self, pair: &Pair) -> Option<PartnerAnswer> {
        pair::ask_partner(&self.inner, pair).await
    }

    /// Probes the other voter, and says why it is not lost.
    pub async fn partner_sign_of_life(&self, pair: &Pair) -> Option<String> {
        pair::sign_of_life(&self.inner, pair).await
    }

    /// Gives the pair a new ID, if this node is its leader.
    pub async fn renew_pair(&self) {
        pair::renew(&self.inner).await;
    }

    /// Sets what this node tells its partner about the witness.
    pub fn report_witness(&self, report: v1::RaftWitnessReport) {
        *self.inner.witness.lock() = Some(report);
    }

    /// Whether a node or frontend has reported a committed entry beyond this node's log.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let last = self.inner.log.last().map_or(0, |id| id.index);
        self.inner.channels.election().committed() > last || self.rival().is_some()
    }

    /// Before one of two voters stops, makes the other the only voter. Returns whether that has succeeded.
    pub async fn give_up_vote(&self) -> bool {
        demotion::request(&self.inner).await
    }

    /// Makes this node the only voter at [`Self::shutdown`], if `lost` is the only other one and the log still ends at
    /// `last_index`.
    pub fn prepare_takeover(&self, lost: u64, last_index: u64) -> Result<(), StateChanged> {
        let takeover = Takeover::prepare(&self.inner, lost, last_index)?;
        *self.takeover.lock() = Some(takeover);
        Ok(())
    }

    /// The name of a node that has committed other entries than this one. Neither may serve frontends.
    #[must_use]
    pub fn rival(&self) -> Option<&str> {
        self.inner.rival.get().map(String::as_str)
    }

    /// Leader only: the name of the last node that joined automatically.
    #[must_use]
    pub fn joined(&self) -> watch::Receiver<String> {
        self.inner.joined.subscribe()
    }

    /// All other known store nodes.
    #[must_use]
    pub fn others(&self) -> Vec<NodeAddress> {
        self.inner.channels.roster().others()
    }

    /// Triggers a snapshot, which allows the log to be purged. Snapshots are also taken automatically. Fails if the
    /// node has stopped.
    pub async fn snapshot(&self) -> Result<(), String> {
        self.inner
            .raft
            .trigger()
            .snapshot()
            .await
            .map_err(|error| self.reason(&error))
    }

    /// Stops Raft, flushes pending writes and closes the databases. Idempotent.
    pub async fn shutdown(&self) {
        let tasks = std::mem::take(&mut *self.inner.tasks.lock());
        for task in &tasks {
            task.abort();
        }

        if let Err(error) = self.inner.raft.shutdown().await {
            // Log reference: Raft reported an error at shutdown. Check the preceding errors in the log. If
            // there are none and this recurs, report a bug.
            tracing::warn!(event = "raft_ended_badly", %error, "Raft did not shut down cleanly");
        }

        let takeover = self.takeover.lock().take();
        if let Some(takeover) = takeover
            && let Err(error) = takeover.write(&self.inner).await
        {
            // Log reference: The node could not make itself the only voter. Check its disk, and run
            // `leasehold recover` again.
            tracing::error!(event = "takeover_failed", "cannot take over: {error}");
        }

        let log = self.inner.log.clone();
        let writer = self.inner.writer.clone();
        let closing = tokio::task::spawn_blocking(move || {
            writer.close();
            log.close();
        });
        if let Err(error) = closing.await {
            // Log reference: The databases were not closed at shutdown, so the next start performs crash
            // recovery. Report a bug.
            tracing::warn!(event = "databases_closed_badly", %error, "the databases did not close cleanly");
        }
    }

    fn leader_of(&self, forward: ForwardToLeader<Types>) -> Option<NodeAddress> {
        // A leader that has lost quorum names itself, although no leader is known.
        if forward.reason == ForwardReason::LeaseExpired {
            return None;
        }
        let leader = forward.leader_node?;
        Some(self.inner.channels.resolve(&leader))
    }

    /// Why the node stopped: the root cause if known, otherwise openraft's error.
    fn reason(&self, error: &dyn std::fmt::Display) -> String {
        self.inner
            .stop
            .reason()
            .unwrap_or_else(|| error.to_string())
    }
}

/// Boxed, because an `async fn` is compiled in the crate that awaits it, and this one includes all of openraft.
#[inline(never)]
fn start(
    config: NodeConfig,
    connector: Connector,
    replica: Arc<dyn AnyReplica>,
) -> BoxFuture<'static, Result<Arc<Inner>, StartError>> {
    Box::pin(async move {
        let raft_config = Arc::new(
            config
                .raft(Roster::open(&config).size())
                .map_err(StartError::Config)?,
        );

        let stop = Stop::new();
        let disk_speed = DiskSpeed::new();
        let disk = startup::open(&config, &connector, &replica, &stop, &disk_speed).await?;

        let scaler = Arc::new(TimeoutScaler::new(config.timing));
        scaler.init(&disk_speed);
        let channels = NodeChannels::new(&config, disk.raft_id, connector, Arc::clone(&scaler));

        let machine = ReplicatedStateMachine::new(
            Arc::clone(&replica),
            disk.mark,
            Disk::new(disk.writer.clone(), Arc::clone(&disk.dir), config.limits),
            disk.log.synced(),
            Arc::clone(&channels.inner.fetches),
            Arc::clone(&channels.inner.upgrade),
        );
        let raft = Raft::new(
            disk.raft_id,
            raft_config,
            channels.clone(),
            disk.log.clone(),
            machine,
        )
        .await
        .map_err(|error| StartError::Raft(error.to_string()))?;

        // Until Raft has responded once, its metrics are those of an empty node, and `formation` would request a join
        // although this node has voted. A failure here is reported through the metrics.
        let _ = raft.is_initialized().await;
        let (sender, metrics) = watch::channel(channels.resolve_all(metrics::current(&raft)));
        let publishing = tokio::spawn(publish::run(
            raft.clone(),
            sender,
            channels.clone(),
            disk_speed.clone(),
            stop.clone(),
        ));

        let inner = Arc::new(Inner {
            config,
            raft_id: disk.raft_id,
            raft,
            channels,
            dir: disk.dir,
            stop,
            membership_lock: tokio::sync::Mutex::new(()),
            disk_speed,
            scaler,
            slots: Slots::default(),
            leader_seen: Mutex::default(),
            leader_lost: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            witness: Mutex::default(),
            watchers: Arc::default(),
            process: ArcSwap::default(),
            successor: watch::Sender::new(None),
            rival: OnceLock::new(),
            joined: watch::Sender::new(String::new()),
            replica,
            log: disk.log,
            writer: disk.writer,
            metrics,
            tasks: Mutex::new(vec![publishing]),
        });

        maintenance::update_election(&inner, &metrics::current(&inner.raft));
        let forming = tokio::spawn(formation::run(Arc::clone(&inner)));
        let maintaining = tokio::spawn(maintenance::run(Arc::clone(&inner)));
        let trimming = tokio::spawn(trim::run(Arc::clone(&inner)));
        let electing = tokio::spawn(lone_voter::enable_elections(Arc::clone(&inner)));
        inner
            .tasks
            .lock()
            .extend([forming, maintaining, trimming, electing]);
        Ok(inner)
    })
}

//! A store node's part in Raft, as the rest of the crate uses it.
//!
//! Owns: starting and stopping all the parts in the right order, and the calls of [`RaftNode`]. Does not know: what is
//! proposed, and who serves the gRPC service. Inputs: a configuration, a connector, the holder of the state machine.
//! Outputs: outcomes of proposals, permission to read, metrics, the reason to stop. Invariant: the disk is checked
//! before openraft sees it. A node that cannot trust its log never starts to vote.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use bytes::Bytes;
use leasehold_proto::v1;
use leasehold_proto::v1::raft_server::RaftServer;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::{Raft, ReadPolicy};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::apply::ReplicatedStateMachine;
use super::changes::{self, Change, Unfinished};
use super::channels::NodeChannels;
use super::config::{Connector, NodeAddress, NodeConfig};
use super::copier::Copier;
use super::disk_speed::{DiskFigures, DiskSpeed};
use super::error::{ProposeError, ReadError, StartError};
use super::formation;
use super::log::LogStore;
use super::metrics::{self, NodeMetrics};
use super::opening;
use super::replicated::Replicated;
use super::roster::Roster;
use super::service::{MAX_MESSAGE_BYTES, RaftService};
use super::slots::Slots;
use super::stop::Stop;
use super::stretch::Stretch;
use super::types::{Payload, Types};
use super::upkeep;
use crate::rocks::{DataFolder, DiskError, StateDb};

/// The largest payload of an entry, in bytes.
const MAX_PAYLOAD_BYTES: usize = MAX_MESSAGE_BYTES / 2;

pub(crate) struct Inner<R: Replicated> {
    pub(crate) config: NodeConfig,
    pub(crate) raft_id: u64,
    pub(crate) raft: Raft<Types, ReplicatedStateMachine<R>>,
    pub(crate) channels: NodeChannels,
    pub(crate) folder: Arc<DataFolder>,
    pub(crate) stop: Stop,
    /// Held while the membership is changed.
    pub(crate) joining: tokio::sync::Mutex<()>,
    pub(crate) disk_speed: DiskSpeed,
    pub(crate) stretch: Arc<Stretch>,
    /// Streams that other nodes have open here.
    pub(crate) slots: Slots,
    /// Whether a leader was heard since the last check.
    pub(crate) leader_heard: AtomicBool,
    /// The leader that this node follows has not been heard for a while.
    pub(crate) leader_lost: AtomicBool,
    /// What this node tells the leader of itself.
    pub(crate) process: ArcSwap<v1::ProcessInfo>,
    /// The name of the node that last joined by itself under this leader.
    pub(crate) joined: watch::Sender<String>,
    pub(crate) metrics: watch::Receiver<NodeMetrics>,
    holder: Arc<Mutex<R>>,
    pub(super) log: LogStore,
    copier: Copier,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl<R: Replicated> Inner<R> {
    /// Stops the node for good, because it must not vote with this data folder.
    pub(crate) fn condemn(&self, what: &str) {
        self.mark(what);
        self.stop.because(format!(
            "the Raft log in {} is unusable: {what}. Start this node with --rejoin to set its data aside \
             and fetch a full copy from the other nodes",
            self.folder.root().display()
        ));
    }

    /// Marks the data folder, so that the node does not start with it again.
    pub(crate) fn mark(&self, what: &str) {
        if let Err(error) = self.folder.condemn(what) {
            // Log reference: The node's data is unsafe to vote with, but the data directory could not be
            // marked as damaged. **Do not start the node with this data.** Fix the disk and start the node
            // with an empty data directory.
            tracing::error!(event = "damage_not_marked", %error, "cannot mark the data directory as damaged");
        }
    }
}

/// A running store node. Clones are the same node.
pub struct RaftNode<R: Replicated> {
    inner: Arc<Inner<R>>,
}

impl<R: Replicated> Clone for RaftNode<R> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

impl<R: Replicated> RaftNode<R> {
    /// Opens the data folder, loads `holder` from it, and starts. Must be called within a tokio runtime. The caller
    /// then serves [`Self::service`] at this node's address, through a listener that attaches who is calling
    /// (`leasehold_proto::identity`), and watches [`Self::stopped`].
    ///
    /// # Errors
    /// [`StartError`]: the configuration, the disk, or a damaged log.
    pub async fn start(
        config: NodeConfig,
        connector: Connector,
        holder: Arc<Mutex<R>>,
    ) -> Result<Self, StartError> {
        let raft_config = Arc::new(config.raft(Roster::open(&config).size())?);
        let (stop, disk_speed) = (Stop::new(), DiskSpeed::new());
        let disk = opening::open(&config, &connector, &holder, &stop, &disk_speed).await?;
        let stretch = Arc::new(Stretch::new(config.timing));
        stretch.begin(&disk_speed);
        let channels = NodeChannels::new(&config, disk.raft_id, connector, Arc::clone(&stretch));
        let machine = ReplicatedStateMachine::new(
            Arc::clone(&holder),
            disk.mark,
            disk.copier.clone(),
            Arc::clone(&disk.folder),
            config.limits,
            disk.log.synced(),
            Arc::clone(&channels.inner.fetches),
        );
        let raft = Raft::new(disk.raft_id, raft_config, channels.clone(), disk.log.clone(), machine)
            .await
            .map_err(|error| StartError::Raft(error.to_string()))?;
        // Until Raft has answered once, its metrics are those of a blank node, and `formation` would ask to join with a
        // folder that has voted. If Raft fails instead, the metrics tell why.
        let _ = raft.is_initialized().await;
        let (sender, metrics) = watch::channel(channels.placed(metrics::now(&raft)));
        let shown = metrics::Shown { sender, channels: channels.clone() };
        let following = tokio::spawn(metrics::follow(raft.clone(), shown, disk_speed.clone(), stop.clone()));
        let inner = Arc::new(Inner {
            config,
            raft_id: disk.raft_id,
            raft,
            channels,
            folder: disk.folder,
            stop,
            joining: tokio::sync::Mutex::new(()),
            disk_speed,
            stretch,
            slots: Slots::default(),
            leader_heard: AtomicBool::new(false),
            leader_lost: AtomicBool::new(false),
            process: ArcSwap::default(),
            joined: watch::Sender::new(String::new()),
            holder,
            log: disk.log,
            copier: disk.copier,
            metrics,
            tasks: Mutex::new(vec![following]),
        });
        let forming = tokio::spawn(formation::run(Arc::clone(&inner)));
        let upkeep = tokio::spawn(upkeep::run(Arc::clone(&inner)));
        let trimming = tokio::spawn(super::trim::run(Arc::clone(&inner)));
        inner.tasks.lock().unwrap_or_else(PoisonError::into_inner).extend([forming, upkeep, trimming]);
        Ok(Self { inner })
    }

    /// The gRPC service for the other store nodes. It limits the sizes of messages.
    #[must_use]
    pub fn service(&self) -> RaftServer<RaftService<R>> {
        RaftServer::new(RaftService::new(Arc::clone(&self.inner)))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The Raft id of this incarnation.
    #[must_use]
    pub fn raft_id(&self) -> u64 {
        self.inner.raft_id
    }

    /// The holder of the state machine, for reading. Call [`Self::linearizable`] first, unless stale data will do.
    #[must_use]
    pub fn holder(&self) -> &Arc<Mutex<R>> {
        &self.inner.holder
    }

    /// Proposes a payload, waits until it is applied, and returns its outcome. Payloads that many callers propose at
    /// the same time are synced in one write.
    ///
    /// # Errors
    /// [`ProposeError`], which says whether the payload may have been committed all the same.
    pub async fn propose(&self, payload: Bytes) -> Result<R::Outcome, ProposeError> {
        if payload.len() > MAX_PAYLOAD_BYTES {
            return Err(ProposeError::TooLarge { bytes: payload.len(), limit: MAX_PAYLOAD_BYTES });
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
                Err(ProposeError::NotLeader { leader: self.leader_of(forward) })
            }
            // The other errors concern changes of the membership. If a proposal gets one, nothing is certain.
            Err(RaftError::APIError(_)) => Err(ProposeError::Unknown),
            Err(RaftError::Fatal(error)) => Err(ProposeError::Stopped(self.reason(&error))),
        }
    }

    /// Whether proposals should wait a moment, because Raft may refuse them until the majority answers again.
    #[must_use]
    pub fn majority_is_late(&self) -> bool {
        super::late::is_late(&self.inner.raft, &self.inner.config.timing)
    }

    /// Waits until this node, the leader, has applied everything that was committed before the call. (This is
    /// ReadIndex: the leader asks a quorum and trusts no clock.) What is read from [`Self::holder`] afterwards is
    /// current as of the call. Returns a log index that the state has reached.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn linearizable(&self) -> Result<u64, ReadError> {
        let read = tokio::select! {
            biased;
            read = self.inner.raft.ensure_linearizable(ReadPolicy::ReadIndex) => read,
            () = self.inner.disk_speed.hung() => return Err(ReadError::NotLeader { leader: None }),
        };
        match read {
            Ok(read) => Ok(read.index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ReadError::NotLeader { leader: self.leader_of(forward) })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
                Err(ReadError::NoQuorum(error.to_string()))
            }
            Err(RaftError::Fatal(error)) => Err(ReadError::Stopped(self.reason(&error))),
        }
    }

    /// The node's metrics as of this moment. [`Self::metrics`] changes only when something happens, so it can be out of
    /// date when the other nodes are silent. A leader that is not heard any more is not shown as leader, though Raft
    /// follows it until there is another one.
    #[must_use]
    pub fn metrics_now(&self) -> NodeMetrics {
        let mut now = metrics::now(&self.inner.raft);
        if now.role != metrics::NodeRole::Leader {
            now.unreached = self.inner.channels.failures().into_keys().collect();
            if self.inner.leader_lost.load(Ordering::Relaxed) {
                (now.leader_id, now.leader) = (None, None);
            }
        }
        self.inner.channels.placed(now)
    }

    /// The node's metrics, kept current.
    #[must_use]
    pub fn metrics(&self) -> watch::Receiver<NodeMetrics> {
        self.inner.metrics.clone()
    }

    /// The names of the members that may not be able to apply payloads of this program's newest format: they run an
    /// older release, or have not answered this node yet.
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

    /// Sets what this node tells of itself.
    pub fn set_process(&self, process: v1::ProcessInfo) {
        self.inner.process.store(Arc::new(process));
    }

    /// What this node says of itself and, on the leader, what the members that it hears say; by name.
    #[must_use]
    pub fn processes(&self) -> BTreeMap<String, v1::ProcessInfo> {
        let members = metrics::now(&self.inner.raft).members;
        let mut processes = self.inner.channels.inner.peers.processes();
        processes
            .retain(|name, _| members.iter().any(|member| member.node.name == *name && member.is_heard()));
        processes.insert(self.inner.config.name.clone(), v1::ProcessInfo::clone(&self.inner.process.load()));
        processes
    }

    /// How fast the log's disk is.
    #[must_use]
    pub fn disk(&self) -> DiskFigures {
        self.inner.disk_speed.figures()
    }

    /// The state copy, once it has the rows of all entries that Raft's metrics show as applied. None if the node has
    /// stopped. Blocks.
    ///
    /// # Errors
    /// The disk has failed.
    pub fn state_copy(&self) -> Result<Option<Arc<StateDb>>, DiskError> {
        self.inner.copier.written()
    }

    /// Has the reason once the node must stop. Print it and exit with a failure.
    #[must_use]
    pub fn stopped(&self) -> watch::Receiver<Option<String>> {
        self.inner.stop.subscribe()
    }

    /// Asks a voter to take over the leadership. Watch the metrics for the result.
    ///
    /// # Errors
    /// Why it was not asked: this node does not lead, no voter has that name, or the node has stopped.
    pub async fn transfer_leader(&self, name: &str) -> Result<(), String> {
        let now = metrics::now(&self.inner.raft);
        if now.role != metrics::NodeRole::Leader {
            return Err("not the leader".to_owned());
        }
        let target = now
            .members
            .iter()
            .find(|member| member.voter && member.node.name == name)
            .ok_or_else(|| format!("no voter is named `{name}`"))?;
        let transferred = self.inner.raft.trigger().transfer_leader(target.raft_id).await;
        transferred.map_err(|error| self.reason(&error))
    }

    /// On the leader: takes a change of the members as far as it can go now. Returns whether that changed anything, or
    /// would have in a dry run, and whether the change is complete.
    pub async fn change_members(&self, change: &Change, dry_run: bool) -> (bool, Result<(), Unfinished>) {
        changes::step(&self.inner, change, dry_run).await
    }

    /// On the leader: the name of the node that last joined by itself.
    #[must_use]
    pub fn joined(&self) -> watch::Receiver<String> {
        self.inner.joined.subscribe()
    }

    /// The other store nodes that this one knows.
    #[must_use]
    pub fn others(&self) -> Vec<NodeAddress> {
        self.inner.channels.roster().others()
    }

    /// Makes a snapshot now and lets the log be purged. This also happens by itself after a set number of entries.
    ///
    /// # Errors
    /// The reason why the node has stopped.
    pub async fn snapshot(&self) -> Result<(), String> {
        self.inner.raft.trigger().snapshot().await.map_err(|error| self.reason(&error))
    }

    /// Stops taking part, writes what is pending and closes the databases. Idempotent.
    pub async fn shutdown(&self) {
        let tasks = std::mem::take(&mut *self.inner.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        for task in &tasks {
            task.abort();
        }
        if let Err(error) = self.inner.raft.shutdown().await {
            // Log reference: Raft reported an error at shutdown. Check the preceding errors in the log. If
            // there are none and this recurs, report a bug.
            tracing::warn!(event = "raft_ended_badly", %error, "Raft did not shut down cleanly");
        }
        let (log, copier) = (self.inner.log.clone(), self.inner.copier.clone());
        let closing = tokio::task::spawn_blocking(move || {
            copier.close();
            log.close();
        });
        if let Err(error) = closing.await {
            // Log reference: The databases were not closed at shutdown, so the next start performs crash
            // recovery. Report a bug.
            tracing::warn!(event = "databases_closed_badly", %error, "the databases did not close cleanly");
        }
    }

    fn leader_of(&self, forward: ForwardToLeader<Types>) -> Option<NodeAddress> {
        // A leader that lost its quorum names itself as the leader. In truth no leader is known.
        let leader = forward.leader_node.filter(|_| forward.reason != ForwardReason::LeaseExpired)?;
        Some(self.inner.channels.place(&leader))
    }

    /// Why the node has stopped. The first cause, if one is known, comes before the error that openraft saw.
    fn reason(&self, error: &dyn std::fmt::Display) -> String {
        self.inner.stop.reason().unwrap_or_else(|| error.to_string())
    }
}

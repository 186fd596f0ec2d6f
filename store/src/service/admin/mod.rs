//! The `Admin` gRPC service.
//!
//! Requests are never trusted. Unless the caller accepts stale data, a read is linearizable or fails with the
//! leader's address. Lists are read in bounded chunks, and the lock is held for one chunk at a time.

mod actions;
mod audit;
mod audit_changes;
mod backup;
mod calls;
mod errors;
#[cfg(test)]
mod fixtures;
mod history;
mod history_peers;
mod hooks;
mod host_changes;
mod host_refusals;
mod hosts;
mod import;
mod lease_loss;
mod leases;
mod limits;
mod lines;
mod listing;
mod lookups;
mod matches;
mod names;
mod network;
mod overrides;
mod pages;
mod pool_selection;
pub(crate) mod pools;
mod port_hosts;
mod processes;
mod quarantine;
mod ranges;
mod reconfigure;
mod registrations;
mod reservations;
mod samples;
mod scan;
mod search;
pub(crate) mod shared_settings;
pub(crate) mod status;
mod trace;
mod unserved;
pub(crate) mod view;
mod warnings;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto_grpc::identity::{Role, require_role};
use leasehold_proto_grpc::unavailable::Unavailable;
use leasehold_store_core::machine::{Command, FORMAT_VERSION, Machine, Outcome};
use leasehold_store_raft::{Connector, NodeMetrics, NodeRole, RaftNode, ReadError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tonic::{Request, Status};

use super::audit::AuditedCall;
use super::redirect::not_leader;
use crate::proposal::AdminCommand;
use crate::replica::{RecordsGuard, Replica, SharedReplica};

/// How long a quorum may take to confirm a read or to commit a change.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for this node to reach a requested log index.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct AdminService {
    pub(crate) node: RaftNode<Replica>,
    pub(crate) replica: SharedReplica,
    pub(crate) connector: Connector,
    pub(crate) commands: mpsc::Sender<AdminCommand>,
    /// Held during a network change, so that identical concurrent requests create one version.
    pub(crate) applying: tokio::sync::Mutex<()>,
    /// Held from the checks of a change to hosts until its outcome. True if that is unknown.
    pub(crate) changing_hosts: tokio::sync::Mutex<bool>,
    /// This node's name.
    pub(crate) name: String,
    /// The cluster's name.
    pub(crate) cluster: String,
    /// Concurrency limits for history queries and backups.
    pub(crate) history_reads: Arc<Semaphore>,
    pub(crate) backups: Arc<Semaphore>,
    /// Concurrency limit for event and pool watches.
    pub(crate) watches: Arc<Semaphore>,
    pub(crate) lists: Arc<listing::Lists>,
    pub(crate) removed_frontends: mpsc::Sender<RemovedFrontend>,
}

/// Asks the credentials service to revoke a frontend.
pub(crate) struct RemovedFrontend {
    pub(crate) name: String,
    pub(crate) reply: oneshot::Sender<Result<(), Status>>,
}

fn require_reader<T>(request: &Request<T>) -> Result<(), Status> {
    require_role(request, &Role::READERS).map(drop)
}

impl AdminService {
    fn audited<T>(
        &self,
        request: &Request<T>,
        roles: &[Role],
        subject: &str,
    ) -> Result<AuditedCall, Status> {
        AuditedCall::start(&self.replica, request, roles, subject)
    }

    /// Checks that the caller may read and, unless `stale` is set, waits until a local read is linearizable.
    async fn prepare_read<T>(&self, request: &Request<T>, stale: bool) -> Result<(), Status> {
        require_reader(request)?;
        self.ensure_current(stale).await
    }

    /// Like [`Self::prepare_read`], for a call that reads or counts leases, registrations, hosts or names.
    async fn prepare_record_read<T>(
        &self,
        request: &Request<T>,
        stale: bool,
    ) -> Result<RecordsGuard, Status> {
        self.prepare_read(request, stale).await?;
        self.replica.lock().keep_records()
    }

    /// Like [`Self::prepare_read`], without the role check.
    pub(crate) async fn ensure_current(&self, stale: bool) -> Result<(), Status> {
        if stale {
            Ok(())
        } else {
            self.require_leader(errors::no_quorum_to_read).await
        }
    }

    /// Waits until this node has applied the entry at `index`.
    async fn catch_up(&self, index: u64) -> Result<(), Status> {
        let mut metrics = self.node.metrics();
        let caught_up = metrics.wait_for(|now| now.applied.unwrap_or(0) >= index);
        if tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up)
            .await
            .is_ok_and(|result| result.is_ok())
        {
            return Ok(());
        }

        let message = format!("{} is behind the other store nodes", self.name);
        Err(Status::unavailable(message))
    }

    /// Confirms that this node is the leader and has applied all committed entries.
    async fn require_leader(&self, no_quorum: fn(&NodeMetrics) -> Status) -> Result<(), Status> {
        match tokio::time::timeout(QUORUM_TIMEOUT, self.node.linearizable()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(ReadError::Stopped(reason))) => Err(errors::stopped(&reason)),
            Ok(Err(ReadError::NotLeader { .. } | ReadError::NoQuorum(_))) | Err(_) => {
                let metrics = self.node.metrics_now();
                Err(match &metrics.leader {
                    Some(leader) if metrics.role != NodeRole::Leader => not_leader(leader),
                    _ => no_quorum(&metrics),
                })
            }
        }
    }

    /// Confirms that this node is the leader. The error names the leader or the unreachable nodes.
    pub(crate) async fn prepare_write(&self) -> Result<(), Status> {
        self.require_leader(errors::no_quorum).await
    }

    pub(crate) async fn propose(&self, command: Command) -> Result<Outcome, Status> {
        let (reply, outcome) = oneshot::channel();
        let sent = self.commands.send(AdminCommand { command, reply }).await;
        let stopping = || errors::stopped("shutdown requested");
        sent.map_err(|_| stopping())?;

        match tokio::time::timeout(QUORUM_TIMEOUT, outcome).await {
            Ok(Ok(Ok(outcome))) => Ok(outcome),
            Ok(Ok(Err(error))) => Err(errors::not_committed(&error, &self.node.metrics_now())),
            Ok(Err(_)) => Err(stopping()),
            Err(_) => {
                let why = errors::no_quorum(&self.node.metrics_now());
                Err(Unavailable::OutcomeUnknown.status(format!(
                    "timed out after {} s, but the change may still be applied: take a look before asking \
                     again ({})",
                    QUORUM_TIMEOUT.as_secs(),
                    why.message()
                )))
            }
        }
    }

    /// Whether this node is an established leader that a quorum has answered recently.
    pub(crate) fn is_leading(&self) -> bool {
        let has_clock = self.replica.lock().clock.is_some();
        has_clock && self.node.metrics_now().has_quorum()
    }

    /// Leader only: refuses a change that a node of the previous release would not understand.
    pub(crate) fn require_upgraded(&self) -> Result<(), Status> {
        if self.replica.lock().machine.format() == FORMAT_VERSION {
            return Ok(());
        }
        let older = self.node.older_members();
        Err(Status::failed_precondition(errors::older_members(&older)))
    }

    /// Leader only: the store nodes that keep the log from switching to the current format.
    fn older_members(&self, machine: &Machine) -> Vec<String> {
        if machine.format() == FORMAT_VERSION {
            Vec::new()
        } else {
            self.node.older_members()
        }
    }
}

//! The gRPC service for administrators.
//!
//! Owns: permissions by role, linearizable reads, and the handling of each call.
//! Does not know: how answers are shown to people. Inputs: requests, never trusted. Outputs: views of the machine, the
//! hub and Raft (`view`), and lists in bounded pieces (`leases`). Invariants: a read sees everything that was committed
//! before it, unless the caller accepts stale data. Otherwise it fails and names the leader. The lock is held for one
//! piece at a time.

mod acts;
mod audit;
mod backup;
mod calls;
mod collecting;
mod history;
mod hosts;
mod import;
mod leases;
mod names;
mod network;
pub(super) mod pages;
mod pools;
mod processes;
mod quarantine;
mod ranges;
mod reconfigure;
mod registrations;
mod reservations;
mod status;
mod trace;
pub(super) mod view;
pub(super) mod warnings;
mod watches;
mod words;

use super::audit::Audited;
use super::leader::AdminCommand;
use super::replica::{Replica, SharedReplica, lock};
use crate::raft::{NodeMetrics, NodeRole, RaftNode, ReadError};
use leasehold_proto::identity::{Role, require_role};
use leasehold_proto::unavailable::Unavailable;
use leasehold_store_core::machine::{Command, FORMAT_VERSION, Machine, Outcome};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tonic::{Request, Status};

/// The metadata key in which a node that cannot answer names the leader's address.
pub const LEADER_METADATA: &str = "leasehold-leader";

/// How long a quorum may take to confirm a read or to commit a change.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The service.
pub(super) struct AdminService {
    pub(super) node: RaftNode<Replica>,
    pub(super) replica: SharedReplica,
    pub(super) commands: mpsc::Sender<AdminCommand>,
    /// This node's name.
    pub(super) name: String,
    /// The cluster's name.
    pub(super) cluster: String,
    /// Places for questions to the history, and for backups.
    pub(super) history_reads: Arc<Semaphore>,
    pub(super) backups: Arc<Semaphore>,
    /// Places for watches of events and pools.
    pub(super) watches: Arc<Semaphore>,
    pub(super) lists: Arc<pages::Lists>,
}

fn may_read<T>(request: &Request<T>) -> Result<(), Status> {
    require_role(request, &Role::LOOKING).map(drop)
}

impl AdminService {
    fn audited<T>(&self, request: &Request<T>, roles: &[Role], subject: &str) -> Result<Audited, Status> {
        Audited::begin(&self.replica, request, roles, subject)
    }

    /// Checks that the caller may read. Then waits until a read on this node sees everything that was committed before,
    /// unless stale data will do.
    async fn read<T>(&self, request: &Request<T>, stale: bool) -> Result<(), Status> {
        may_read(request)?;
        self.be_current(stale).await
    }

    /// As [`Self::read`], for a caller whose role was checked.
    async fn be_current(&self, stale: bool) -> Result<(), Status> {
        if stale { Ok(()) } else { self.lead(words::no_quorum_to_read).await }
    }

    /// Makes sure that this node leads, and has applied all that was committed.
    async fn lead(&self, no_quorum: fn(&NodeMetrics) -> Status) -> Result<(), Status> {
        match tokio::time::timeout(ANSWER_TIMEOUT, self.node.linearizable()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(ReadError::Stopped(reason))) => Err(words::stopped(&reason)),
            Ok(Err(ReadError::NotLeader { .. } | ReadError::NoQuorum(_))) | Err(_) => {
                let now = self.node.metrics_now();
                Err(match now.leader.as_ref().filter(|_| now.role != NodeRole::Leader) {
                    Some(leader) => words::not_leader(leader),
                    None => no_quorum(&now),
                })
            }
        }
    }

    /// Makes sure that this node leads. Otherwise the error names the leader, or the nodes that are missing.
    pub(super) async fn lead_to_change(&self) -> Result<(), Status> {
        self.lead(words::no_quorum).await
    }

    pub(super) async fn propose(&self, command: Command) -> Result<Outcome, Status> {
        let (reply, outcome) = oneshot::channel();
        let sent = self.commands.send(AdminCommand { command, reply }).await;
        let stops = || words::stopped("shutdown requested");
        sent.map_err(|_| stops())?;
        match tokio::time::timeout(ANSWER_TIMEOUT, outcome).await {
            Ok(Ok(Ok(outcome))) => Ok(outcome),
            Ok(Ok(Err(error))) => Err(words::not_committed(&error, &self.node.metrics_now())),
            Ok(Err(_)) => Err(stops()),
            Err(_) => {
                let why = words::no_quorum(&self.node.metrics_now());
                Err(Unavailable::OutcomeUnknown.status(format!(
                    "timed out after {} s, but the change may still be applied: take a look before asking \
                     again ({})",
                    ANSWER_TIMEOUT.as_secs(),
                    why.message()
                )))
            }
        }
    }

    /// Only on the leader: the store nodes that keep the log in the format of an older release.
    fn older_members(&self, machine: &Machine) -> Vec<String> {
        if machine.format() == FORMAT_VERSION { Vec::new() } else { self.node.older_members() }
    }

    /// Refuses what older store nodes cannot carry out.
    fn need_present_release(&self) -> Result<(), Status> {
        let older = self.older_members(&lock(&self.replica).machine);
        if older.is_empty() { Ok(()) } else { Err(Status::failed_precondition(words::older_members(&older))) }
    }
}

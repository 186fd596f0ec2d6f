//! What the streams share that any node serves from its own state.

use super::replica::{Replica, lock};
use crate::raft::{NodeRole, RaftNode};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tonic::Status;

/// A node that has more entries than this left to apply is behind.
const BEHIND_MAX: u64 = 64;
/// How long a caller may leave a piece unread. Longer than a frontend waits for its requestor.
const READ_TIMEOUT: Duration = Duration::from_secs(360);

pub(super) fn place_among(places: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, Status> {
    Arc::clone(places)
        .try_acquire_owned()
        .map_err(|_| Status::resource_exhausted("too many open streams on this node: try another node"))
}

/// Whether the caller is still there.
pub(super) async fn send<P>(pieces: &mpsc::Sender<P>, piece: P) -> bool {
    matches!(timeout(READ_TIMEOUT, pieces.send(piece)).await, Ok(Ok(())))
}

/// Refuses on a node that may be far behind, unless stale data will do.
pub(super) fn need_current(node: &RaftNode<Replica>, stale: bool) -> Result<(), Status> {
    let raft = node.metrics_now();
    let is_current = raft.leader.is_some()
        && (raft.role != NodeRole::Leader || raft.hears_majority())
        && raft.applied.unwrap_or(0) + BEHIND_MAX >= raft.last_log.unwrap_or(0);
    if lock(node.holder()).machine.cluster().is_none() {
        Err(Status::unavailable("this node has not joined a cluster yet"))
    } else if !stale && !is_current {
        Err(Status::unavailable("this node has no leader or is lagging"))
    } else {
        Ok(())
    }
}

/// As [`need_current`]. And a node without a network must not say that there are no leases.
pub(super) fn need_news(node: &RaftNode<Replica>, stale: bool) -> Result<(), Status> {
    if lock(node.holder()).machine.network().is_none() {
        return Err(Status::unavailable("there is no network configuration yet"));
    }
    need_current(node, stale)
}

//! Helpers for the streams that any node serves from its local state.

use std::sync::Arc;
use std::time::Duration;

use leasehold_store_raft::{NodeRole, RaftNode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tonic::Status;

use crate::replica::Replica;

/// Maximum number of unapplied entries on a node that counts as current.
const LAG_MAX: u64 = 64;
/// Less than a caller waits before it tries another node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a caller may leave a chunk unread. Longer than a frontend waits for its Leasequery requestor.
const READ_TIMEOUT: Duration = Duration::from_secs(360);

pub(super) fn acquire_permit(permits: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, Status> {
    Arc::clone(permits).try_acquire_owned().map_err(|_| {
        Status::resource_exhausted("too many open streams on this node: try another node")
    })
}

/// Returns false if the caller has disconnected or timed out.
pub(super) async fn send<P>(chunks: &mpsc::Sender<P>, chunk: P) -> bool {
    matches!(timeout(READ_TIMEOUT, chunks.send(chunk)).await, Ok(Ok(())))
}

/// Fails if a caller's position is from another cluster.
pub(super) fn require_own_label(replica: &Replica, label: u32) -> Result<(), Status> {
    if !replica.is_own_label(label) {
        return Err(Status::out_of_range(
            "the cluster has been restored or replaced: restart the watch",
        ));
    }
    Ok(())
}

/// Waits until this node has applied all that it knows to be committed. Without that, the absence of a lease means
/// nothing: a node that has just started names its former leader, and has no idea how far behind it is.
pub(super) async fn catch_up(node: &RaftNode<Replica>) -> Result<(), Status> {
    let raft = node.metrics_now();
    let latest = match raft.role {
        NodeRole::Leader => raft.last_log,
        _ => raft.announced,
    };

    let mut updates = node.metrics();
    let wait = async {
        let latest = latest?;
        while node.metrics_now().applied < Some(latest) {
            updates.changed().await.ok()?;
        }
        Some(())
    };
    let caught_up = timeout(CATCH_UP_TIMEOUT, wait).await.ok().flatten();
    caught_up.ok_or_else(|| Status::unavailable("this node has no leader or is lagging"))
}

/// Fails if this node may be far behind, unless stale data is acceptable.
pub(super) fn require_current(node: &RaftNode<Replica>, stale: bool) -> Result<(), Status> {
    let raft = node.metrics_now();
    let is_current = raft.leader.is_some()
        && (raft.role != NodeRole::Leader || raft.has_quorum())
        && raft.applied.unwrap_or(0) + LAG_MAX >= raft.last_log.unwrap_or(0);

    if node.replica().lock().machine.cluster().is_none() {
        Err(Status::unavailable(
            "this node has not joined a cluster yet",
        ))
    } else if !stale && !is_current {
        Err(Status::unavailable("this node has no leader or is lagging"))
    } else {
        Ok(())
    }
}

/// Like [`require_current`], but also fails without a network configuration, rather than reporting that there are no
/// leases.
pub(super) fn require_current_leases(node: &RaftNode<Replica>, stale: bool) -> Result<(), Status> {
    if node.replica().lock().machine.network().is_none() {
        return Err(Status::unavailable("there is no network configuration yet"));
    }
    require_current(node, stale)
}

//! Lets one of two voters give up its vote before it stops, so that the other keeps its quorum.
//!
//! The result is the same as after a takeover: the node is a learner, and `join` promotes it when it returns.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_proto::v1;
use tonic::Status;

use super::commit::commit_demotion;
use super::pair::{self, Pair};
use crate::inner::Inner;
use crate::metrics::{self, NodeRole};

/// How long a node delays its stop.
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Returns whether this node has become a learner.
pub(crate) async fn request(inner: &Inner) -> bool {
    let Some(pair) = pair::current(inner).filter(|pair| pair.has_quorum) else {
        return false;
    };
    inner.is_stopping.store(true, Ordering::Relaxed);

    if metrics::current(&inner.raft).role == NodeRole::Leader {
        // Fails only if Raft has stopped.
        let _ = inner.raft.trigger().transfer_leader(pair.partner_id).await;
    }

    let asking = async {
        while let Err(status) = ask(inner, &pair).await {
            if status.code() != tonic::Code::Aborted {
                return false;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        true
    };
    tokio::time::timeout(TIMEOUT, asking).await == Ok(true)
}

async fn ask(inner: &Inner, pair: &Pair) -> Result<(), Status> {
    let request = v1::RaftDemoteRequest {
        cluster: inner.config.cluster.clone(),
        name: inner.config.name.clone(),
        raft_id: inner.raft_id,
    };
    let mut client = inner.channels.client(&pair.partner)?;
    client.demote(request).await.map(drop)
}

/// The leader's side. `ABORTED` means that the caller should retry.
pub(crate) async fn grant(inner: &Inner, name: &str, raft_id: u64) -> Result<(), Status> {
    if inner.is_stopping.load(Ordering::Relaxed) {
        return Err(Status::failed_precondition("this node is stopping too"));
    }

    let _guard = inner.membership_lock.lock().await;
    let is_caller = |pair: Pair| pair.partner_id == raft_id && pair.partner.name == name;
    if !pair::current(inner).is_some_and(is_caller) {
        return Err(Status::aborted("the caller is not the only other voter"));
    }

    inner.channels.roster().record_demoted(name);
    inner.channels.save_roster();
    commit_demotion(inner, raft_id)
        .await
        .map_err(Status::aborted)?;

    tracing::info!(
        event = "node_demoted",
        "{name} is stopping; this node is the only voter until it returns"
    );
    Ok(())
}

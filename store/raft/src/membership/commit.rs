//! Commits a membership change and keeps the roster in step with it.

use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;

use crate::config::NodeAddress;
use crate::inner::Inner;

/// Timeout of a membership change, after which the node must retry.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Changes the membership. The error says why the change is not committed.
pub(crate) async fn commit_change(
    inner: &Inner,
    changes: ChangeMembers<u64, NodeAddress>,
) -> Result<(), String> {
    match tokio::time::timeout(CHANGE_TIMEOUT, inner.raft.change_membership(changes, false)).await {
        Ok(Ok(response)) => {
            // Wait for the metrics to catch up, because the next step reads them.
            let mut receiver = inner.metrics.clone();
            let index = Some(response.log_id.index);
            let is_applied = async {
                receiver
                    .wait_for(|status| status.applied >= index)
                    .await
                    .is_ok()
            };
            let _ = tokio::time::timeout(CHANGE_TIMEOUT, is_applied).await;
            update_roster(inner);
            Ok(())
        }
        // openraft's message identifies nodes only by number.
        Ok(Err(error)) => {
            tracing::debug!(%error, "membership change failed");
            Err("the store cannot commit a membership change at the moment".into())
        }
        Err(_) => Err("the membership change is not committed yet".into()),
    }
}

/// Updates the roster from the committed membership, once that includes this node.
pub(crate) fn update_roster(inner: &Inner) {
    let stored = inner
        .raft
        .metrics()
        .borrow_watched()
        .committed_membership_config
        .clone();
    let membership = stored.membership();
    let Some(id) = stored.log_id().as_ref() else {
        return;
    };
    if membership.get_node(&inner.raft_id).is_none() {
        return;
    }

    // Of several incarnations of a name, a voter overrides a learner, and an incoming voter overrides both.
    let voters = membership
        .get_joint_config()
        .iter()
        .flatten()
        .filter_map(|id| membership.get_node(id));
    let nodes = membership.nodes().map(|(_, node)| node).chain(voters);
    let members = nodes
        .map(|node| (node.name.clone(), node.address.clone()))
        .collect();

    if inner
        .channels
        .roster()
        .apply_membership(inner.raft_id, id.index, members)
    {
        inner.channels.save_roster();
    }
}

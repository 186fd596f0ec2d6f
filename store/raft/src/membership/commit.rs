//! Commits a membership change and keeps the roster in step with it.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::membership::RaftMembershipEdit;
use openraft::raft::Precondition;

use crate::config::NodeAddress;
use crate::inner::Inner;
use crate::metrics;
use crate::types::{EntryPayload, Membership};

/// Timeout of a membership change, after which the node must retry.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Changes the membership. Voters that are removed cease to be members. The error says why the change is not committed.
pub(crate) async fn commit_change(
    inner: &Inner,
    changes: ChangeMembers<u64, NodeAddress>,
) -> Result<(), String> {
    commit(inner, changes, false).await
}

/// Makes a voter a learner.
pub(super) async fn commit_demotion(inner: &Inner, raft_id: u64) -> Result<(), String> {
    commit(inner, ChangeMembers::RemoveVoters([raft_id].into()), true).await
}

async fn commit(
    inner: &Inner,
    changes: ChangeMembers<u64, NodeAddress>,
    keeps_learners: bool,
) -> Result<(), String> {
    let changing = async {
        let stored = metrics::latest_membership(&inner.raft);
        if let Some(joint) = joint_step(stored.membership(), &changes) {
            let unchanged = Precondition::LastMembershipLogId {
                last_membership_log_id: *stored.log_id(),
            };
            inner
                .raft
                .append_membership(joint, EntryPayload::Blank, [unchanged])
                .await?;
        }
        inner.raft.change_membership(changes, keeps_learners).await
    };

    match tokio::time::timeout(CHANGE_TIMEOUT, changing).await {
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

/// The joint membership that must precede a change from or to two voters.
///
/// A takeover assumes that a node whose log ends with two voters was needed for every commit. openraft would add or
/// remove one voter in a single entry, which the others could commit without that node, or which only that node might
/// have.
fn joint_step(old: &Membership, changes: &ChangeMembers<u64, NodeAddress>) -> Option<Membership> {
    let [voters] = old.get_joint_config().as_slice() else {
        return None;
    };
    let new = changes.clone().apply(old, true).ok()?;
    let next = new.get_joint_config().last()?;

    let second = match (voters.len(), next.len()) {
        // If the leader fails now, its successor returns to the same two voters.
        (2, 1 | 3) => voters,
        (3, 2) => next,
        _ => return None,
    };
    let nodes = old.nodes().map(|(id, node)| (*id, node.clone()));
    Membership::new(
        vec![voters.clone(), second.clone()],
        BTreeMap::from_iter(nodes),
    )
    .ok()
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

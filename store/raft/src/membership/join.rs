//! The leader's side of automatic joins. `formation` is the joining node's side.
//!
//! The node's name must belong to a member, be invited by the state machine, or be listed and never have been removed.
//! No running node may have the same name. The node starts as a learner and, once caught up, replaces its earlier
//! incarnations. Each repeated request advances the join by one step.
//!
//! After a join, a name has at most one voting incarnation. Steps are safe to retry after a failure or a leader
//! change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto::v1::raft_join_answer::Outcome;
use openraft::{ChangeMembers, ReadPolicy};

use super::commit::{CHANGE_TIMEOUT, commit_change, update_roster};
use crate::clock;
use crate::config::NodeAddress;
use crate::inner::Inner;
use crate::metrics::{self, MemberMetrics, NodeRole};
use crate::network::probe;

/// An incarnation seen within this time may be alive even if it does not respond now.
const LIVENESS_WINDOW: Duration = Duration::from_secs(2);

/// Advances `node` one step towards becoming a voter.
pub(crate) async fn step(inner: &Inner, node: &v1::RaftMember, has_data: bool) -> Outcome {
    if node.raft_id == 0 {
        return Outcome::Refused(format!(
            "the join request from `{}` has no Raft ID",
            node.name
        ));
    }

    if metrics::current(&inner.raft).role != NodeRole::Leader {
        let (_, leader) = metrics::membership_and_leader(&inner.raft);
        return Outcome::Redirect(v1::RaftRedirect { leader });
    }

    // This can wait for an entry to be applied, so it must not hold up membership changes.
    let has_invitation = inner.invites(&node.name);
    let Ok(_guard) = inner.membership_lock.try_lock() else {
        return Outcome::Retry("another node is joining".into());
    };
    if !metrics::is_settled(&inner.raft) {
        return Outcome::Retry("a membership change is in progress".into());
    }
    update_roster(inner);

    // The members may have changed before the lock was taken.
    let status = metrics::current(&inner.raft);
    let was_removed = inner.channels.roster().removed().contains(&node.name);
    let is_invited = inner.config.is_listed(&node.name) && !was_removed
        || has_invitation
        || inner.channels.roster().was_demoted(&node.name);
    if !is_invited
        && status
            .members
            .iter()
            .all(|member| member.node.name != node.name)
    {
        return reject_non_member(inner, node, was_removed, has_data).await;
    }

    // Earlier incarnations are about to be replaced, so none of them may still be running.
    let earlier: Vec<_> = status
        .members
        .iter()
        .filter(|member| member.node.name == node.name && member.raft_id != node.raft_id)
        .collect();
    if let Some(outcome) = object_if_running(inner, &node.name, &earlier).await {
        return outcome;
    }

    let known = status
        .members
        .iter()
        .find(|member| member.raft_id == node.raft_id);
    if earlier.is_empty() && known.is_some_and(|member| member.voter) {
        return Outcome::Joined(v1::RaftJoined {});
    }

    // A new incarnation starts as a learner.
    let Some(known) = known else {
        let added = add_learner(inner, node, !earlier.is_empty()).await;
        let entries_behind = status.last_log.map_or(0, |index| index.saturating_add(1));
        return added.map_or_else(Outcome::Retry, |()| {
            Outcome::Learning(v1::RaftLearning { entries_behind })
        });
    };

    let mut old_voters = BTreeSet::new();
    let mut old_learners = BTreeSet::new();
    for member in &earlier {
        if member.voter {
            old_voters.insert(member.raft_id);
        } else {
            old_learners.insert(member.raft_id);
        }
    }
    if !old_learners.is_empty()
        && let Err(why) = commit_change(inner, ChangeMembers::RemoveNodes(old_learners)).await
    {
        return Outcome::Retry(why);
    }

    if old_voters.is_empty() && !is_invited {
        let name = &node.name;
        return Outcome::Retry(format!(
            "this node remains a learner until you run `leasehold nodes promote {name}`"
        ));
    }
    if !known.is_caught_up() {
        let entries_behind = known.lag_entries.or(status.last_log).unwrap_or(0);
        return Outcome::Learning(v1::RaftLearning { entries_behind });
    }

    promote(inner, node, old_voters).await
}

/// The response to a node whose name an `earlier` incarnation still uses, or may use. `None` if they are all dead.
async fn object_if_running(
    inner: &Inner,
    name: &str,
    earlier: &[&MemberMetrics],
) -> Option<Outcome> {
    for member in earlier {
        match check_liveness(inner, member.raft_id, &member.node, member.seen_ago).await {
            Liveness::Alive => {
                return Some(Outcome::Refused(format!(
                    "the name `{name}` is in use by a running node at {}; rename this node or stop the other one",
                    member.node.address
                )));
            }
            Liveness::Unknown => {
                return Some(Outcome::Retry(format!(
                    "the previous instance of `{name}` was active recently"
                )));
            }
            Liveness::Dead => {}
        }
    }
    None
}

/// Adds a new incarnation as a learner. `is_replacement` is set if the membership has an earlier one.
async fn add_learner(
    inner: &Inner,
    node: &v1::RaftMember,
    is_replacement: bool,
) -> Result<(), String> {
    let mut member = NodeAddress {
        name: node.name.clone(),
        address: node.address.clone(),
    };
    if is_replacement {
        // A new address in the membership overrides all node files, so it must be reachable by other nodes.
        inner.channels.detect_move(&node.name, &node.address).await;
        member = inner.channels.resolve(&member);
    }

    tracing::info!(
        event = "node_joins",
        "{} is joining and must catch up before it can vote",
        node.name
    );
    let learners = BTreeMap::from([(node.raft_id, member)]);
    commit_change(inner, ChangeMembers::AddNodes(learners)).await
}

/// Makes a learner a voter. The same change removes `old_voters`, its earlier incarnations.
async fn promote(inner: &Inner, node: &v1::RaftMember, old_voters: BTreeSet<u64>) -> Outcome {
    let suffix = if old_voters.is_empty() {
        ""
    } else {
        ", replacing its previous instance"
    };
    tracing::info!(
        event = "node_votes",
        "{} has caught up and is becoming a voter{suffix}",
        node.name
    );

    let swap = vec![
        ChangeMembers::AddVoterIds(BTreeSet::from([node.raft_id])),
        ChangeMembers::RemoveVoters(old_voters),
    ];
    if let Err(why) = commit_change(inner, ChangeMembers::Batch(swap)).await {
        return Outcome::Retry(why);
    }
    inner.joined.send_replace(node.name.clone());
    Outcome::Joined(v1::RaftJoined {})
}

/// Responds to a node that only an administrator can add.
async fn reject_non_member(
    inner: &Inner,
    node: &v1::RaftMember,
    was_removed: bool,
    has_data: bool,
) -> Outcome {
    if was_removed && has_data {
        // This response makes the node abandon its data. Confirm leadership first: a deposed leader may not know that
        // the node was re-added.
        let confirmed = inner.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        return match tokio::time::timeout(CHANGE_TIMEOUT, confirmed).await {
            Ok(Ok(_)) => Outcome::Removed(v1::RaftRemoved {}),
            _ => Outcome::Retry("cannot reach a quorum".into()),
        };
    }

    let name = &node.name;
    let address = &node.address;
    let what = if was_removed {
        "was removed from the store"
    } else {
        "is not a member"
    };
    Outcome::Retry(format!(
        "`{name}` {what}; to add it, run `leasehold nodes add {name} {address}`"
    ))
}

enum Liveness {
    Alive,
    Unknown,
    Dead,
}

/// Checks whether an incarnation is still running: it responds with its Raft ID, or was seen recently.
async fn check_liveness(
    inner: &Inner,
    raft_id: u64,
    node: &NodeAddress,
    seen_ago: Option<Duration>,
) -> Liveness {
    if raft_id == inner.raft_id {
        return Liveness::Alive;
    }
    match probe::query(&inner.channels, node).await {
        Ok(response) if response.raft_id == raft_id => Liveness::Alive,
        Ok(_) => Liveness::Dead,
        _ if seen_ago.is_some_and(|ago| ago < clock::real(LIVENESS_WINDOW)) => Liveness::Unknown,
        _ => Liveness::Dead,
    }
}

//! How the leader admits a new incarnation of a node.
//!
//! Owns: the rules of joining without an administrator's call. The node's name must be a member's, or be listed and
//! never have been removed. No live node may have it. The node first becomes a learner. Once it has caught up, it takes
//! the place of the earlier incarnations of its name. Does not know: how the joining node finds the leader
//! (`formation`). Inputs: a node that asks again and again. Outputs: one step further each time, or the reason why not.
//! Invariants: once a step says that the node has joined, its name has at most one voting incarnation. A step that
//! fails, or is repeated after a change of leader, does no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto::v1::raft_join_answer::Outcome;
use openraft::{ChangeMembers, ReadPolicy};

use super::config::NodeAddress;
use super::metrics::{self, NodeRole};
use super::node::Inner;
use super::replicated::Replicated;
use super::{clock, probe, upkeep};

/// The longest time that a change of membership may take. After that the node has to ask again.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// An incarnation that was heard within this time may be alive, even if it does not answer now.
const RECENTLY: Duration = Duration::from_secs(2);

/// Takes `node` one step further towards being a voter.
pub(crate) async fn step<R: Replicated>(inner: &Inner<R>, node: &v1::RaftMember, has_data: bool) -> Outcome {
    if node.raft_id == 0 {
        return Outcome::Refused(format!("the join request from `{}` has no Raft ID", node.name));
    }
    if metrics::now(&inner.raft).role != NodeRole::Leader {
        let (_, leader) = metrics::membership_and_leader(&inner.raft);
        return Outcome::Redirect(v1::RaftRedirect { leader });
    }
    let Ok(_one_at_a_time) = inner.joining.try_lock() else {
        return Outcome::Retry("another node is joining".into());
    };
    if !metrics::is_settled(&inner.raft) {
        return Outcome::Retry("a membership change is in progress".into());
    }
    upkeep::remember_members(inner);
    // The members may have changed before the lock was taken.
    let now = metrics::now(&inner.raft);
    let was_removed = inner.channels.roster().removed().contains(&node.name);
    let is_invited = inner.config.lists(&node.name) && !was_removed;
    if !is_invited && now.members.iter().all(|member| member.node.name != node.name) {
        return stranger(inner, node, was_removed, has_data).await;
    }
    let earlier: Vec<_> = now
        .members
        .iter()
        .filter(|member| member.node.name == node.name && member.raft_id != node.raft_id)
        .collect();
    for member in &earlier {
        match alive(inner, member.raft_id, &member.node, member.heard_ago).await {
            Alive::Yes => {
                return Outcome::Refused(format!(
                    "the name `{}` is in use by a running node at {}; rename this node or stop the other one",
                    node.name, member.node.address
                ));
            }
            Alive::Perhaps => {
                return Outcome::Retry(format!(
                    "the previous instance of `{}` was active recently",
                    node.name
                ));
            }
            Alive::No => {}
        }
    }
    let known = now.members.iter().find(|member| member.raft_id == node.raft_id);
    if earlier.is_empty() && known.is_some_and(|member| member.voter) {
        return Outcome::Joined(v1::RaftJoined {});
    }
    let Some(known) = known else {
        let mut member = NodeAddress { name: node.name.clone(), address: node.address.clone() };
        if !earlier.is_empty() {
            // A new address in the membership counts before all lists, so it must be one that others can use.
            inner.channels.is_at(&node.name, &node.address).await;
            member = inner.channels.place(&member);
        }
        tracing::info!(event = "node_joins", "{} is joining and must catch up before it can vote", node.name);
        let added = change(inner, ChangeMembers::AddNodes(BTreeMap::from([(node.raft_id, member)]))).await;
        let entries_behind = now.last_log.map_or(0, |index| index.saturating_add(1));
        return added
            .map_or_else(Outcome::Retry, |()| Outcome::Learning(v1::RaftLearning { entries_behind }));
    };
    let ids = |voter: bool| -> BTreeSet<u64> {
        earlier.iter().filter(|member| member.voter == voter).map(|member| member.raft_id).collect()
    };
    let (old_voters, old_learners) = (ids(true), ids(false));
    if !old_learners.is_empty()
        && let Err(why) = change(inner, ChangeMembers::RemoveNodes(old_learners)).await
    {
        return Outcome::Retry(why);
    }
    if old_voters.is_empty() && !is_invited {
        let name = &node.name;
        return Outcome::Retry(format!(
            "this node remains a learner until you run `leasehold admin nodes promote {name}`"
        ));
    }
    if !known.is_caught_up() {
        let entries_behind = known.lag_entries.or(now.last_log).unwrap_or(0);
        return Outcome::Learning(v1::RaftLearning { entries_behind });
    }
    let place = if old_voters.is_empty() { "" } else { ", replacing its previous instance" };
    tracing::info!(event = "node_votes", "{} has caught up and is becoming a voter{place}", node.name);
    let swap = vec![
        ChangeMembers::AddVoterIds(BTreeSet::from([node.raft_id])),
        ChangeMembers::RemoveVoters(old_voters),
    ];
    if let Err(why) = change(inner, ChangeMembers::Batch(swap)).await {
        return Outcome::Retry(why);
    }
    inner.joined.send_replace(node.name.clone());
    Outcome::Joined(v1::RaftJoined {})
}

/// The answer to a node that only an administrator can let in.
async fn stranger<R: Replicated>(
    inner: &Inner<R>,
    node: &v1::RaftMember,
    was_removed: bool,
    has_data: bool,
) -> Outcome {
    if was_removed && has_data {
        // The node gives its data up on this word. A leader that was deposed may not know that it was added again.
        let confirmed = inner.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        return match tokio::time::timeout(CHANGE_TIMEOUT, confirmed).await {
            Ok(Ok(_)) => Outcome::Removed(v1::RaftRemoved {}),
            _ => Outcome::Retry("cannot reach a quorum".into()),
        };
    }
    let (name, address) = (&node.name, &node.address);
    let what = if was_removed { "was removed from the store" } else { "is not a member" };
    Outcome::Retry(format!("`{name}` {what}; to add it, run `leasehold admin nodes add {name} {address}`"))
}

/// Changes the membership. The error says why the change is not committed.
pub(crate) async fn change<R: Replicated>(
    inner: &Inner<R>,
    changes: ChangeMembers<u64, NodeAddress>,
) -> Result<(), String> {
    match tokio::time::timeout(CHANGE_TIMEOUT, inner.raft.change_membership(changes, false)).await {
        Ok(Ok(answer)) => {
            // The metrics follow a moment later, and the next step reads them.
            let mut shown = inner.metrics.clone();
            let index = Some(answer.log_id.index);
            let is_shown = async { shown.wait_for(|now| now.applied >= index).await.is_ok() };
            let _ = tokio::time::timeout(CHANGE_TIMEOUT, is_shown).await;
            upkeep::remember_members(inner);
            Ok(())
        }
        // openraft's own message names nodes by number only.
        Ok(Err(error)) => {
            tracing::debug!(%error, "membership change failed");
            Err("the store cannot commit a membership change at the moment".into())
        }
        Err(_) => Err("the membership change is not committed yet".into()),
    }
}

enum Alive {
    Yes,
    Perhaps,
    No,
}

/// Whether an incarnation is still running: it answers with its own Raft id, or was heard a moment ago.
async fn alive<R: Replicated>(
    inner: &Inner<R>,
    raft_id: u64,
    node: &NodeAddress,
    heard_ago: Option<Duration>,
) -> Alive {
    if raft_id == inner.raft_id {
        return Alive::Yes;
    }
    match probe::ask(&inner.channels, node).await {
        Ok(answer) if answer.raft_id == raft_id => Alive::Yes,
        Ok(_) => Alive::No,
        _ if heard_ago.is_some_and(|ago| ago < clock::real(RECENTLY)) => Alive::Perhaps,
        _ => Alive::No,
    }
}

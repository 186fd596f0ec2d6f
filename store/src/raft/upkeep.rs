//! What a leader does by itself.
//!
//! Owns: giving up the leadership when this node's disk hangs, completing a change of members that an earlier leader
//! left unfinished, and logging which nodes do not answer. On every node: keeping the roster current. Does not know: how
//! a node joins (`join`). Inputs: Raft's metrics, the disk's speed. Outputs: changes of the membership, a transfer of
//! the leadership, log lines.
//! Invariants: there is one change of members at a time (also with `join`). The next leader may repeat each step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ChangeMembers, ServerState};

use super::clock;
use super::join;
use super::metrics::{self, NodeMetrics, NodeRole};
use super::node::Inner;
use super::reach::{Following, Reach};
use super::replicated::Replicated;

/// The time between two checks.
const PAUSE: Duration = Duration::from_millis(100);
/// If a transfer has not brought another leader after this time, it is asked for again.
const TRANSFER_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// A node that was heard within this time is alive.
const RECENTLY: Duration = Duration::from_secs(1);

fn is_recent(heard_ago: Option<Duration>) -> bool {
    heard_ago.is_some_and(|ago| ago < clock::real(RECENTLY))
}

/// Runs until the node stops.
pub(crate) async fn run<R: Replicated>(inner: Arc<Inner<R>>) {
    let (mut reach, mut following) = (Reach::default(), Following::default());
    let mut left_behind = LeftBehind::default();
    let mut hung_since = None;
    let mut transferred_at: Option<Instant> = None;
    loop {
        tokio::time::sleep(PAUSE).await;
        let hangs = inner.disk_speed.judge();
        tell_of_disk(&inner, &mut hung_since, hangs);
        inner.stretch.adapt(&inner.disk_speed);
        remember_members(&inner);
        // This must be Raft's own view. The metrics shown for a node whose disk hangs say that it does not lead.
        let now = metrics::now(&inner.raft);
        if now.role != NodeRole::Leader {
            reach = Reach::default();
            left_behind = LeftBehind::default();
            if now.is_voter() && hangs.is_none() {
                let hears = inner.leader_heard.swap(false, Ordering::Relaxed);
                following.look(Instant::now(), hears, &inner.channels);
                inner.leader_lost.store(following.is_lost(Instant::now()), Ordering::Relaxed);
            }
            continue;
        }
        following = Following::default();
        inner.leader_lost.store(false, Ordering::Relaxed);
        if hangs.is_some() {
            if transferred_at.is_none_or(|at| at.elapsed() > TRANSFER_AGAIN_AFTER) {
                transferred_at = Some(Instant::now());
                give_away(&inner, &now).await;
            }
            continue;
        }
        reach.look(Instant::now(), &now, &inner.channels);
        let left = left_behind.look(Instant::now(), &now);
        settle_members(&inner, &now, left).await;
    }
}

/// Gives the committed membership to the roster, once this node has a place in it.
pub(super) fn remember_members<R: Replicated>(inner: &Inner<R>) {
    let stored = inner.raft.metrics().borrow_watched().committed_membership_config.clone();
    let membership = stored.membership();
    let Some(id) = stored.log_id().as_ref().filter(|_| membership.get_node(&inner.raft_id).is_some()) else {
        return;
    };
    // Of two incarnations of a name, the one that votes counts, and then the one that will.
    let voters = membership.get_joint_config().iter().flatten().filter_map(|id| membership.get_node(id));
    let nodes = membership.nodes().map(|(_, node)| node).chain(voters);
    let members = nodes.map(|node| (node.name.clone(), node.address.clone())).collect();
    if inner.channels.roster().follow(inner.raft_id, id.index, members) {
        inner.channels.save_roster();
    }
}

fn tell_of_disk<R: Replicated>(inner: &Inner<R>, since: &mut Option<Instant>, hangs: Option<Duration>) {
    let path = inner.folder.root().display();
    match (hangs, *since) {
        (Some(span), None) => {
            *since = Some(Instant::now().checked_sub(span).unwrap_or_else(Instant::now));
            // Log reference: Disk writes are hanging, so the node cannot be the leader or vote. Fix the
            // storage. The node recovers without a restart.
            tracing::error!(
                event = "disk_hangs",
                %path, for_ms = span.as_millis(),
                "the data directory's disk is not responding; this node cannot be the leader or vote until \
                 writes complete"
            );
        }
        (None, Some(at)) => {
            *since = None;
            // Log reference: A disk that was hanging has recovered. Investigate the cause.
            tracing::warn!(
                event = "disk_answers",
                %path,
                after_secs = at.elapsed().as_secs(),
                "the data directory's disk is responding again"
            );
        }
        _ => {}
    }
}

/// Asks a voter that is heard to lead: the one that lacks the fewest entries. openraft tells all others that the lease
/// is over.
async fn give_away<R: Replicated>(inner: &Inner<R>, now: &NodeMetrics) {
    let target = now
        .members
        .iter()
        .filter(|member| member.raft_id != inner.raft_id && member.voter && is_recent(member.heard_ago))
        .max_by_key(|member| member.matched);
    let Some(target) = target else { return };
    // Log reference: The leader is transferring leadership because its disk is not responding. Fix the
    // storage. The node recovers without a restart.
    tracing::warn!(
        event = "leadership_given_away",
        to = %target.node.name,
        "transferring leadership because this node's disk is not responding"
    );
    // A node that stops needs no transfer.
    let _ = inner.raft.trigger().transfer_leader(target.raft_id).await;
}

/// Completes what a failed leader left: two sets of voters that must both agree, and earlier incarnations of a node
/// that votes again. The node that joined asks for neither, since it is a voter already.
async fn settle_members<R: Replicated>(inner: &Inner<R>, now: &NodeMetrics, left: BTreeSet<u64>) {
    let is_joint = {
        let receiver = inner.raft.metrics();
        let metrics = receiver.borrow_watched();
        if metrics.state != ServerState::Leader
            || metrics.membership_config != metrics.committed_membership_config
        {
            return;
        }
        metrics.membership_config.membership().get_joint_config().len() > 1
    };
    if !is_joint && left.is_empty() {
        return;
    }
    let Ok(_one_at_a_time) = inner.joining.try_lock() else { return };
    let change = if is_joint {
        tracing::info!(
            event = "membership_completed",
            "completing a membership change started by a previous leader"
        );
        ChangeMembers::AddVoterIds(BTreeSet::new())
    } else {
        for member in now.members.iter().filter(|member| left.contains(&member.raft_id)) {
            tracing::info!(
                event = "old_incarnation_removed",
                "{} is a voter; removing its previous instance",
                member.node.name
            );
        }
        ChangeMembers::RemoveNodes(left)
    };
    // What is not committed now is tried again.
    let _ = join::change(inner, change).await;
}

/// Learners whose name belongs to a voter that is alive. A name has only one live node, so these learners are gone.
#[derive(Debug, Default)]
struct LeftBehind {
    since: BTreeMap<u64, Instant>,
}

impl LeftBehind {
    /// The learners that have been so for long enough, without a break. Why not at once: a voter that has just lost its
    /// disk was heard a moment ago, and then the learner is the node that replaces it.
    fn look(&mut self, at: Instant, now: &NodeMetrics) -> BTreeSet<u64> {
        let lives = |name: &str| {
            now.members.iter().any(|member| {
                let lives = is_recent(member.heard_ago) || member.raft_id == now.raft_id;
                member.voter && member.node.name == name && lives
            })
        };
        let left = now.members.iter().filter(|member| !member.voter && lives(&member.node.name));
        let since = left.map(|m| (m.raft_id, self.since.get(&m.raft_id).copied().unwrap_or(at))).collect();
        self.since = since;
        let long = clock::real(RECENTLY * 2);
        let gone = self.since.iter().filter(|(_, since)| at.saturating_duration_since(**since) > long);
        gone.map(|(raft_id, _)| *raft_id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::config::NodeAddress;
    use super::super::metrics::MemberMetrics;
    use super::*;

    #[test]
    fn only_a_learner_whose_name_votes_and_lives_is_left_behind() {
        let member = |raft_id, name: &str, voter, heard: Option<u64>| MemberMetrics {
            raft_id,
            node: NodeAddress { name: name.into(), address: "[::1]:1".into() },
            voter,
            matched: None,
            lag_entries: None,
            heard_ago: heard.map(Duration::from_millis),
        };
        let mut now = NodeMetrics {
            raft_id: 1,
            members: vec![
                member(1, "a", true, None),
                member(2, "b", true, Some(10)),
                member(3, "c", true, Some(90_000)),
                // Joins now, in the place of the `c` that lost its disk.
                member(4, "c", false, Some(10)),
                member(5, "b", false, None),
                member(6, "d", false, Some(10)),
            ],
            ..NodeMetrics::default()
        };
        now.members.push(member(7, "a", false, None));
        let (begin, mut left) = (Instant::now(), LeftBehind::default());
        assert!(left.look(begin, &now).is_empty());
        assert_eq!(left.look(begin + RECENTLY * 100, &now), BTreeSet::from([5, 7]));
    }

    #[test]
    fn a_learner_that_comes_in_the_place_of_a_voter_just_lost_stays() {
        let member = |raft_id, voter, heard| MemberMetrics {
            raft_id,
            node: NodeAddress { name: "b".into(), address: "[::1]:1".into() },
            voter,
            matched: None,
            lag_entries: None,
            heard_ago: Some(Duration::from_millis(heard)),
        };
        let (begin, mut left) = (Instant::now(), LeftBehind::default());
        for tenth in 0..100 {
            // The voter was heard last when this begins.
            let members = vec![member(2, true, tenth * 100), member(3, false, 20)];
            let now = NodeMetrics { raft_id: 1, members, ..NodeMetrics::default() };
            assert!(left.look(begin + Duration::from_millis(tenth * 100), &now).is_empty(), "{tenth}");
        }
    }
}

//! Periodic Raft maintenance.
//!
//! Every node keeps its roster and election evidence current. The leader also transfers leadership when its disk
//! hangs, completes membership changes left by a previous leader, and logs unreachable nodes. Membership changes,
//! including those of `join`, run one at a time, and the next leader may repeat any step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use leasehold_proto_grpc::timer::next_tick;
use leasehold_proto_grpc::tls::prefetch;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ChangeMembers, ServerState};
use tokio::sync::watch;

use super::reachability::{LeaderMonitor, PeerMonitor};
use crate::inner::Inner;
use crate::membership::commit::{commit_change, update_roster};
use crate::metrics::{self, MemberMetrics, NodeMetrics, NodeRole};
use crate::{clock, standing};

/// The interval between checks while something is happening, and otherwise.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before retrying a leadership transfer.
const TRANSFER_RETRY_DELAY: Duration = Duration::from_secs(2);
/// A node seen within this time is alive.
const LIVENESS_WINDOW: Duration = Duration::from_secs(1);

fn is_recent(seen_ago: Option<Duration>) -> bool {
    seen_ago.is_some_and(|ago| ago < clock::real(LIVENESS_WINDOW))
}

/// Runs until the node stops.
pub(crate) async fn run(inner: Arc<Inner>) {
    let mut peer_monitor = PeerMonitor::default();
    let mut leader_monitor = LeaderMonitor::default();
    let mut stale_learners = StaleLearners::default();
    let mut hung_since = None;
    let mut transferred_at: Option<Instant> = None;
    let mut changes = inner.metrics.clone();

    loop {
        wait_for_check(&inner, &mut changes).await;
        if inner.channels.inner.peers.is_reverted() {
            return inner
                .condemn("this machine was reverted to a snapshot taken while it was the leader");
        }

        let hung_for = inner.disk_speed.check();
        log_disk_status(&inner, &mut hung_since, hung_for);
        inner.scaler.adapt(&inner.disk_speed);
        update_roster(&inner);

        // Followers do not call each other until the leader fails, and DNS may fail with it.
        for node in inner.channels.roster().others() {
            prefetch(&node.address);
        }

        // Use Raft's own view: the published metrics report a leader with a hung disk as a follower.
        let status = metrics::current(&inner.raft);
        update_election(&inner, &status);
        if status.role != NodeRole::Leader {
            peer_monitor = PeerMonitor::default();
            stale_learners = StaleLearners::default();
            if status.is_voter() && hung_for.is_none() {
                let contact = *inner.leader_seen.lock();
                leader_monitor.check(Instant::now(), contact, &inner.channels);
                leader_monitor.log_blocked(Instant::now(), inner.blocked_election());
                inner
                    .leader_lost
                    .store(leader_monitor.is_lost(Instant::now()), Ordering::Relaxed);
            }
            continue;
        }

        leader_monitor = LeaderMonitor::default();
        inner.leader_lost.store(false, Ordering::Relaxed);
        if hung_for.is_some() {
            if transferred_at.is_none_or(|at| at.elapsed() > TRANSFER_RETRY_DELAY) {
                transferred_at = Some(Instant::now());
                transfer_leadership(&inner, &status).await;
            }
            continue;
        }

        peer_monitor.check(Instant::now(), &status, &inner.channels);
        let stale = stale_learners.check(Instant::now(), &status);
        settle_members(&inner, &status, stale).await;
    }
}

async fn wait_for_check(inner: &Inner, changes: &mut watch::Receiver<NodeMetrics>) {
    if is_idle(inner) {
        tokio::select! {
            () = next_tick(IDLE_INTERVAL) => return,
            Ok(()) = changes.changed() => {}
        }
    }

    next_tick(CHECK_INTERVAL).await;
    changes.mark_unchanged();
}

/// Whether the node has no work in progress, and has just heard from the nodes that it expects to hear from. The
/// shortest timeout that the checks detect is longer than [`IDLE_INTERVAL`].
fn is_idle(inner: &Inner) -> bool {
    let status = inner.metrics.borrow();
    let is_heard =
        |member: &MemberMetrics| member.raft_id == inner.raft_id || is_recent(member.seen_ago);
    let has_contact = match status.role {
        NodeRole::Leader => status.members.iter().all(is_heard),
        _ => inner
            .leader_seen
            .lock()
            .is_some_and(|at| is_recent(Some(at.elapsed()))),
    };

    has_contact
        && inner.log.last().map(|id| id.index) == status.applied
        && inner.disk_speed.pending().is_zero()
        && clock::percent() == clock::NORMAL
}

pub(crate) fn update_election(inner: &Inner, status: &NodeMetrics) {
    let voters = status.members.iter().filter(|member| member.voter);
    let committed = status.committed.max(status.applied).unwrap_or(0);
    let position = standing::own_position(inner);

    let mut election = inner.channels.election();
    election.position = position;
    election.record_own(
        voters
            .map(|voter| (voter.raft_id, voter.node.name.clone()))
            .collect(),
        committed,
    );
    if status.role == NodeRole::Leader {
        election.record_leader(committed);
    }
}

fn log_disk_status(inner: &Inner, since: &mut Option<Instant>, hung_for: Option<Duration>) {
    let path = inner.dir.root().display();
    match (hung_for, *since) {
        (Some(duration), None) => {
            *since = Some(
                Instant::now()
                    .checked_sub(duration)
                    .unwrap_or_else(Instant::now),
            );
            // Log reference: Disk writes are hanging, so the node cannot be the leader or vote. Fix the
            // storage. The node recovers without a restart.
            tracing::error!(
                event = "disk_hangs",
                %path, for_ms = duration.as_millis(),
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

/// Transfers leadership to the most up-to-date reachable voter. openraft notifies the other nodes that the leader
/// lease has ended.
async fn transfer_leadership(inner: &Inner, status: &NodeMetrics) {
    let target = status
        .members
        .iter()
        .filter(|member| {
            member.raft_id != inner.raft_id && member.voter && is_recent(member.seen_ago)
        })
        .max_by_key(|member| member.matched);
    let Some(target) = target else { return };

    // Log reference: The leader is transferring leadership because its disk is not responding. Fix the
    // storage. The node recovers without a restart.
    tracing::warn!(
        event = "leadership_given_away",
        to = %target.node.name,
        "transferring leadership because this node's disk is not responding"
    );
    // Fails only if the node is stopping, which needs no transfer.
    let _ = inner.raft.trigger().transfer_leader(target.raft_id).await;
}

/// Cleans up after a failed leader: leaves joint consensus, and removes earlier incarnations of a rejoined node. That
/// node requests neither, since it is already a voter.
async fn settle_members(inner: &Inner, status: &NodeMetrics, stale: BTreeSet<u64>) {
    let is_joint = {
        let receiver = inner.raft.metrics();
        let metrics = receiver.borrow_watched();
        if metrics.state != ServerState::Leader
            || metrics.membership_config != metrics.committed_membership_config
        {
            return;
        }
        metrics
            .membership_config
            .membership()
            .get_joint_config()
            .len()
            > 1
    };
    if !is_joint && stale.is_empty() {
        return;
    }

    let Ok(_guard) = inner.membership_lock.try_lock() else {
        return;
    };
    let change = if is_joint {
        tracing::info!(
            event = "membership_completed",
            "completing a membership change started by a previous leader"
        );
        // A change of voters ends with a single set of them, even if it adds none.
        ChangeMembers::AddVoterIds(BTreeSet::new())
    } else {
        for member in status
            .members
            .iter()
            .filter(|member| stale.contains(&member.raft_id))
        {
            tracing::info!(
                event = "old_incarnation_removed",
                "{} is a voter; removing its previous instance",
                member.node.name
            );
        }
        ChangeMembers::RemoveNodes(stale)
    };
    // A failed change is retried at the next check.
    let _ = commit_change(inner, change).await;
}

/// Learners that share their name with a live voter. Only one node per name can be running, so these learners are
/// stale.
#[derive(Debug, Default)]
struct StaleLearners {
    since: BTreeMap<u64, Instant>,
}

impl StaleLearners {
    /// Returns the learners that have been continuously stale for long enough. The delay matters because a voter that
    /// has just lost its disk still looks alive, and the learner is then its replacement.
    fn check(&mut self, at: Instant, status: &NodeMetrics) -> BTreeSet<u64> {
        let stale = status
            .members
            .iter()
            .filter(|member| !member.voter && has_live_voter(status, &member.node.name));
        let since = stale
            .map(|m| (m.raft_id, self.since.get(&m.raft_id).copied().unwrap_or(at)))
            .collect();
        self.since = since;

        let threshold = clock::real(LIVENESS_WINDOW * 2);
        let expired = self
            .since
            .iter()
            .filter(|(_, since)| at.saturating_duration_since(**since) > threshold);
        expired.map(|(raft_id, _)| *raft_id).collect()
    }
}

fn has_live_voter(status: &NodeMetrics, name: &str) -> bool {
    status.members.iter().any(|member| {
        let is_alive = is_recent(member.seen_ago) || member.raft_id == status.raft_id;
        member.voter && member.node.name == name && is_alive
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NodeAddress;

    #[test]
    fn only_a_learner_named_like_a_live_voter_is_stale() {
        let member = |raft_id, name: &str, voter, seen_ms: Option<u64>| MemberMetrics {
            raft_id,
            node: NodeAddress {
                name: name.into(),
                address: "[::1]:1".into(),
            },
            voter,
            matched: None,
            lag_entries: None,
            seen_ago: seen_ms.map(Duration::from_millis),
        };
        let mut status = NodeMetrics {
            raft_id: 1,
            members: vec![
                member(1, "a", true, None),
                member(2, "b", true, Some(10)),
                member(3, "c", true, Some(90_000)),
                // Joining to replace the `c` that lost its disk.
                member(4, "c", false, Some(10)),
                member(5, "b", false, None),
                member(6, "d", false, Some(10)),
            ],
            ..NodeMetrics::default()
        };
        status.members.push(member(7, "a", false, None));

        let start = Instant::now();
        let mut stale = StaleLearners::default();
        assert!(stale.check(start, &status).is_empty());
        assert_eq!(
            stale.check(start + LIVENESS_WINDOW * 100, &status),
            BTreeSet::from([5, 7])
        );
    }

    #[test]
    fn learner_replacing_a_just_lost_voter_is_kept() {
        let member = |raft_id, voter, seen_ms| MemberMetrics {
            raft_id,
            node: NodeAddress {
                name: "b".into(),
                address: "[::1]:1".into(),
            },
            voter,
            matched: None,
            lag_entries: None,
            seen_ago: Some(Duration::from_millis(seen_ms)),
        };
        let start = Instant::now();
        let mut stale = StaleLearners::default();

        for tenth in 0..100 {
            // The voter was last seen at the start.
            let members = vec![member(2, true, tenth * 100), member(3, false, 20)];
            let status = NodeMetrics {
                raft_id: 1,
                members,
                ..NodeMetrics::default()
            };
            assert!(
                stale
                    .check(start + Duration::from_millis(tenth * 100), &status)
                    .is_empty(),
                "{tenth}"
            );
        }
    }
}

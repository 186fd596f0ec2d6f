//! Translates openraft's metrics into [`NodeMetrics`].

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_proto::v1;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, Raft, RaftMetrics, ServerState};

use crate::config::{NodeAddress, Timing};
use crate::election::BlockedElection;
use crate::state::apply::ReplicatedStateMachine;
use crate::types::{Membership, Types};
use crate::{clock, codec};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeRole {
    /// Receives the log and does not vote.
    #[default]
    Learner,
    Follower,
    Candidate,
    Leader,
    Stopped,
}

/// One member as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberMetrics {
    /// The Raft id of its incarnation.
    pub raft_id: u64,
    pub node: NodeAddress,
    pub voter: bool,
    /// Leader only: the last log index that this member is known to have.
    pub matched: Option<u64>,
    /// Leader only: how many entries this member is behind.
    pub lag_entries: Option<u64>,
    /// Leader only: age of this member's last response when the metrics were taken. `None` if it never responded.
    pub seen_ago: Option<Duration>,
}

/// A member that responded to the leader within this time is reachable. Scaled up on slow disks, where heartbeats are
/// less frequent.
const REACHABLE_WITHIN: Duration = Duration::from_secs(2);

/// Maximum lag of a member that counts as caught up.
const CAUGHT_UP_ENTRIES: u64 = 100;

impl MemberMetrics {
    fn of(raft: &RaftMetrics<Types>, raft_id: u64, node: &NodeAddress, voter: bool) -> Self {
        // The outer option is `None` unless this node replicates to the member. The inner is until an entry matches.
        let matched = raft.replication.as_ref().and_then(|all| all.get(&raft_id));
        let matched_next = matched.map(|id| id.as_ref().map_or(0, |id| id.index.saturating_add(1)));
        let next = raft
            .last_log_index
            .map_or(0, |index| index.saturating_add(1));
        let last_seen = raft
            .heartbeat
            .as_ref()
            .and_then(|all| all.get(&raft_id))
            .and_then(Option::as_ref);

        Self {
            raft_id,
            node: node.clone(),
            voter,
            matched: matched.and_then(|id| id.as_ref().map(|id| id.index)),
            lag_entries: matched_next.map(|at| next.saturating_sub(at)),
            seen_ago: last_seen.map(|at| clock::real(at.elapsed())),
        }
    }

    /// Leader only: whether this member is reachable and has nearly all of the log.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.is_reachable()
            && self.matched.is_some()
            && self.lag_entries.is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES)
    }

    /// Leader only: whether this member responded recently.
    #[must_use]
    pub fn is_reachable(&self) -> bool {
        self.seen_ago
            .is_some_and(|ago| ago <= clock::real(REACHABLE_WITHIN))
    }
}

/// A node's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeMetrics {
    /// The Raft id of this incarnation.
    pub raft_id: u64,
    pub role: NodeRole,
    pub term: u64,
    /// The leader's Raft id, if known.
    pub leader_id: Option<u64>,
    pub leader: Option<NodeAddress>,
    /// The last log index.
    pub last_log: Option<u64>,
    /// The last index known to be committed.
    pub committed: Option<u64>,
    /// Non-leaders only: the commit index that a leader last announced, if any has since this process started. Set only
    /// by `RaftNode::metrics_now`.
    pub announced: Option<u64>,
    /// The last index applied.
    pub applied: Option<u64>,
    /// The last index in the snapshot.
    pub snapshot: Option<u64>,
    /// The last index purged from the log.
    pub purged: Option<u64>,
    /// All members, this one included, by Raft id.
    pub members: Vec<MemberMetrics>,
    /// Non-leaders only: names of the nodes to which a recent RPC failed. A non-leader calls other nodes when it has
    /// no leader.
    pub unreached: BTreeSet<String>,
    /// Why a connected quorum is not electing a leader. Set only by `RaftNode::metrics_now`.
    pub blocked: Option<BlockedElection>,
    /// See `RaftNode::rival`. Set only by `RaftNode::metrics_now`.
    pub rival: Option<String>,
}

impl NodeMetrics {
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.members
            .iter()
            .any(|member| member.raft_id == self.raft_id && member.voter)
    }

    /// Leader only: the number of reachable voters, including this node, and the total number of voters. A new
    /// incarnation that is still catching up does not stand in for the voter with its name.
    #[must_use]
    pub(crate) fn reachable_voters(&self) -> (usize, usize) {
        let voters = self.members.iter().filter(|member| member.voter);
        let reachable = voters
            .clone()
            .filter(|voter| voter.raft_id == self.raft_id || voter.is_reachable());
        (reachable.count(), voters.count())
    }

    /// Whether a quorum is reachable. A partitioned leader keeps its role in Raft, even while the others continue
    /// without it.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        let (reachable, voters) = self.reachable_voters();
        reachable * 2 > voters
    }

    /// Whether this node is the leader and would have no quorum without the voter `name`.
    pub(crate) fn quorum_needs(&self, name: &str) -> bool {
        let (reachable, voters) = self.reachable_voters();
        let is_counted = self
            .members
            .iter()
            .any(|m| m.voter && m.node.name == name && m.is_reachable());
        self.role == NodeRole::Leader
            && reachable.saturating_sub(usize::from(is_counted)) * 2 <= voters
    }

    pub(crate) fn of(raft: &RaftMetrics<Types>) -> Self {
        let membership = raft.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let members: Vec<MemberMetrics> = membership
            .nodes()
            .map(|(id, node)| MemberMetrics::of(raft, *id, node, voters.contains(id)))
            .collect();
        let leader = raft
            .current_leader
            .and_then(|id| members.iter().find(|member| member.raft_id == id))
            .map(|member| member.node.clone());

        Self {
            raft_id: raft.id,
            role: match raft.state {
                ServerState::Learner => NodeRole::Learner,
                ServerState::Follower => NodeRole::Follower,
                ServerState::Candidate => NodeRole::Candidate,
                ServerState::Leader => NodeRole::Leader,
                ServerState::Shutdown => NodeRole::Stopped,
            },
            term: raft.current_term,
            leader_id: raft.current_leader,
            leader,
            last_log: raft.last_log_index,
            committed: raft.local_committed.map(|id| id.index),
            announced: None,
            applied: raft.last_applied.map(|id| id.index),
            snapshot: raft.snapshot.map(|id| id.index),
            purged: raft.purged.map(|id| id.index),
            members,
            unreached: BTreeSet::new(),
            blocked: None,
            rival: None,
        }
    }
}

/// The last membership in the log, which may not be committed.
pub(crate) fn latest_membership(
    raft: &Raft<Types, ReplicatedStateMachine>,
) -> std::sync::Arc<crate::types::StoredMembership> {
    raft.metrics().borrow_watched().membership_config.clone()
}

/// The effective membership, and the leader as a member.
pub(crate) fn membership_and_leader(
    raft: &Raft<Types, ReplicatedStateMachine>,
) -> (Membership, Option<v1::RaftMember>) {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let membership = metrics.membership_config.membership().clone();
    let leader = metrics.current_leader.and_then(|id| {
        membership
            .get_node(&id)
            .map(|node| codec::member_to(id, node))
    });
    (membership, leader)
}

/// Whether the membership is committed, and has one set of voters.
pub(crate) fn is_settled(raft: &Raft<Types, ReplicatedStateMachine>) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    metrics.membership_config == metrics.committed_membership_config
        && metrics
            .membership_config
            .membership()
            .get_joint_config()
            .len()
            == 1
}

pub(crate) fn current(raft: &Raft<Types, ReplicatedStateMachine>) -> NodeMetrics {
    NodeMetrics::of(&raft.metrics().borrow_watched())
}

/// Whether the last quorum acknowledgement is old enough for a proposal to be refused, but not old enough for quorum
/// to be lost.
///
/// openraft refuses proposals once the leader lease has expired, for example on machines short of CPU. The leader then
/// disconnects its frontends, and reconnecting takes longer than any entry, so proposals are briefly delayed instead.
pub(crate) fn is_quorum_late(raft: &Raft<Types, ReplicatedStateMachine>, timing: &Timing) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let is_alone = metrics
        .membership_config
        .membership()
        .voter_ids()
        .nth(1)
        .is_none();

    // The window starts before the lease ends, since a proposal waits in Raft's queue before it is checked.
    let late = timing.lease() * 2 / 3..timing.silence * 2;
    !is_alone
        && metrics
            .last_quorum_acked
            .as_ref()
            .is_some_and(|at| late.contains(&at.elapsed()))
}

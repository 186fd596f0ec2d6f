//! Metrics: what a node shows of itself and its cluster.
//!
//! Owns: the translation of openraft's metrics into ours, kept current. Does not know: who reads them. Inputs:
//! openraft's metrics. Outputs: [`NodeMetrics`] in a watch channel; the reason to stop if Raft has stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_proto::v1;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, Raft, RaftMetrics, ServerState};
use tokio::sync::watch;

use super::apply::ReplicatedStateMachine;
use super::channels::NodeChannels;
use super::clock;
use super::codec;
use super::config::NodeAddress;
use super::disk_speed::DiskSpeed;
use super::replicated::Replicated;
use super::stop::Stop;
use super::types::{Membership, Types};

/// The present role of a node in Raft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeRole {
    /// Receives the log and does not vote.
    #[default]
    Learner,
    /// Follows a leader and votes.
    Follower,
    /// Stands for election.
    Candidate,
    /// Leads.
    Leader,
    /// Has stopped.
    Stopped,
}

/// One member as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberMetrics {
    /// The Raft id of its incarnation.
    pub raft_id: u64,
    /// Name and address.
    pub node: NodeAddress,
    /// Whether it votes.
    pub voter: bool,
    /// Only on the leader: the last log index that this member is known to have.
    pub matched: Option<u64>,
    /// Only on the leader: how many entries this member lacks.
    pub lag_entries: Option<u64>,
    /// Only on the leader: how long before these metrics this member last answered. `None` if it never did.
    pub heard_ago: Option<Duration>,
}

/// A member that answered the leader within this time counts as heard. The time is longer where disks are slow, because
/// heartbeats are rarer there.
const THERE_WITHIN: Duration = Duration::from_secs(2);

/// A member that lacks at most this many entries has caught up.
const CAUGHT_UP_ENTRIES: u64 = 100;

impl MemberMetrics {
    /// Only on the leader: whether this member answers, and has nearly all of the log.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.is_heard()
            && self.matched.is_some()
            && self.lag_entries.is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES)
    }

    /// Only on the leader: whether this member answers.
    #[must_use]
    pub fn is_heard(&self) -> bool {
        self.heard_ago.is_some_and(|ago| ago <= clock::real(THERE_WITHIN))
    }
}

/// A node's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeMetrics {
    /// The Raft id of this incarnation.
    pub raft_id: u64,
    /// The node's role.
    pub role: NodeRole,
    /// The term.
    pub term: u64,
    /// The leader's Raft id, if known.
    pub leader_id: Option<u64>,
    /// The leader, if known.
    pub leader: Option<NodeAddress>,
    /// The last log index.
    pub last_log: Option<u64>,
    /// The last index known to be committed.
    pub committed: Option<u64>,
    /// The last index applied.
    pub applied: Option<u64>,
    /// The last index in the snapshot.
    pub snapshot: Option<u64>,
    /// The last index purged from the log.
    pub purged: Option<u64>,
    /// All members, this one included, by Raft id.
    pub members: Vec<MemberMetrics>,
    /// Only on a node that does not lead: the names of the nodes that it lately called without an answer. It calls them
    /// when it hears no leader.
    pub unreached: BTreeSet<String>,
}

impl NodeMetrics {
    /// Whether this node votes.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.members.iter().any(|member| member.raft_id == self.raft_id && member.voter)
    }

    /// Only on the leader: how many voters answer, this node included, and how many voters there are. A new incarnation
    /// that has not caught up yet does not count in place of the voter with its name.
    #[must_use]
    pub fn answering(&self) -> (usize, usize) {
        let voters = self.members.iter().filter(|member| member.voter);
        let heard = voters.clone().filter(|voter| voter.raft_id == self.raft_id || voter.is_heard());
        (heard.count(), voters.count())
    }

    /// Raft lets a leader that is cut off lead on, while the others go on without it.
    #[must_use]
    pub fn hears_majority(&self) -> bool {
        let (heard, voters) = self.answering();
        heard * 2 > voters
    }

    /// Whether this node leads, and hears no majority without the voter of this name.
    pub(crate) fn needs(&self, name: &str) -> bool {
        let (heard, voters) = self.answering();
        let is_counted = self.members.iter().any(|m| m.voter && m.node.name == name && m.is_heard());
        self.role == NodeRole::Leader && heard.saturating_sub(usize::from(is_counted)) * 2 <= voters
    }

    fn of(raft: &RaftMetrics<Types>) -> Self {
        let membership = raft.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let members: Vec<MemberMetrics> = membership
            .nodes()
            .map(|(id, node)| {
                let matched = raft.replication.as_ref().and_then(|all| all.get(id));
                let matched_next = matched.map(|id| id.as_ref().map_or(0, |id| id.index.saturating_add(1)));
                let next = raft.last_log_index.map_or(0, |index| index.saturating_add(1));
                let heard = raft.heartbeat.as_ref().and_then(|all| all.get(id)).and_then(Option::as_ref);
                MemberMetrics {
                    raft_id: *id,
                    node: node.clone(),
                    voter: voters.contains(id),
                    matched: matched.and_then(|id| id.as_ref().map(|id| id.index)),
                    lag_entries: matched_next.map(|at| next.saturating_sub(at)),
                    heard_ago: heard.map(|at| clock::real(at.elapsed())),
                }
            })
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
            applied: raft.last_applied.map(|id| id.index),
            snapshot: raft.snapshot.map(|id| id.index),
            purged: raft.purged.map(|id| id.index),
            members,
            unreached: BTreeSet::new(),
        }
    }
}

/// The effective membership, and the leader as a member.
pub(crate) fn membership_and_leader<R: Replicated>(
    raft: &Raft<Types, ReplicatedStateMachine<R>>,
) -> (Membership, Option<v1::RaftMember>) {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let membership = metrics.membership_config.membership().clone();
    let leader =
        metrics.current_leader.and_then(|id| membership.get_node(&id).map(|node| codec::member_to(id, node)));
    (membership, leader)
}

/// Whether the membership is committed, and has one set of voters.
pub(crate) fn is_settled<R: Replicated>(raft: &Raft<Types, ReplicatedStateMachine<R>>) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    metrics.membership_config == metrics.committed_membership_config
        && metrics.membership_config.membership().get_joint_config().len() == 1
}

/// The metrics as of now.
pub(crate) fn now<R: Replicated>(raft: &Raft<Types, ReplicatedStateMachine<R>>) -> NodeMetrics {
    NodeMetrics::of(&raft.metrics().borrow_watched())
}

/// Where the metrics are shown.
pub(crate) struct Shown {
    pub(crate) sender: watch::Sender<NodeMetrics>,
    /// Knows the present addresses of the nodes.
    pub(crate) channels: NodeChannels,
}

/// Keeps what is shown current until Raft stops. If a leader's disk hangs, it is shown as a node that does not lead.
/// openraft may itself wait for the disk, and notice another leader only when the disk answers.
pub(crate) async fn follow<R: Replicated>(
    raft: Raft<Types, ReplicatedStateMachine<R>>,
    Shown { sender, channels }: Shown,
    disk_speed: DiskSpeed,
    stop: Stop,
) {
    let (mut receiver, mut hangs) = (raft.metrics(), disk_speed.subscribe());
    // Ends when Raft does.
    loop {
        let failed = {
            let metrics = receiver.borrow_watched();
            let mut shown = NodeMetrics::of(&metrics);
            if *hangs.borrow_and_update() && shown.role == NodeRole::Leader {
                shown = NodeMetrics { role: NodeRole::Follower, leader_id: None, leader: None, ..shown };
            }
            sender.send_replace(channels.placed(shown));
            match &metrics.running_state {
                Ok(()) | Err(openraft::errors::Fatal::Stopped) => None,
                Err(error) => Some(error.to_string()),
            }
        };
        if let Some(error) = failed {
            stop.because(format!("Raft has stopped: {error}"));
        }
        tokio::select! {
            changed = receiver.changed() => if changed.is_err() { return },
            Ok(()) = hangs.changed() => {}
        }
    }
}

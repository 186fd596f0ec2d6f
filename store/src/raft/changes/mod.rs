//! Membership changes requested by administrators. The caller repeats its request, and the leader advances it each
//! time.
//!
//! Each step starts from the committed membership, so a change is safe to retry, even under another leader. Nothing
//! is changed until all `checks` have passed.

mod checks;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;

use super::config::NodeAddress;
use super::metrics::{self, MemberMetrics, NodeMetrics, NodeRole};
use super::node::Inner;
use super::replicated::Replicated;
use super::{clock, join, maintenance};

/// How long a call waits for another change to end.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the target of a leadership transfer may take to win its election.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds an empty node as a learner.
    Add(NodeAddress),
    /// Promotes the named learner to voter.
    Promote(String),
    /// Removes all incarnations of this name.
    Remove(String),
    /// Replaces the named, unreachable member with an empty node.
    Replace(String, NodeAddress),
    /// Records a member's new address.
    Move(NodeAddress),
    /// Transfers leadership to the named voter.
    Lead(String),
}

/// Why a change is not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeError {
    /// Waiting for the given condition. Retry.
    Pending(String),
    /// The leader is changing or the outcome is unknown. Retry on the leader.
    Undecided(String),
    /// No member has the name.
    UnknownMember(String),
    /// Not allowed. The message suggests a remedy.
    Refused(String),
}

/// Advances a change as far as possible. Returns whether anything changed, or would have in a dry run.
pub(super) async fn step<R: Replicated>(
    inner: &Inner<R>,
    change: &Change,
    dry_run: bool,
) -> (bool, Result<(), ChangeError>) {
    let Ok(_guard) = tokio::time::timeout(LOCK_TIMEOUT, inner.membership_lock.lock()).await else {
        return (false, Err(in_progress()));
    };
    let mut step = Step { inner, status: metrics::current(&inner.raft), dry_run, changed: false };
    let result = step.run(change).await;
    (step.changed, result)
}

fn in_progress() -> ChangeError {
    ChangeError::Pending("a membership change is in progress".into())
}

struct Step<'a, R: Replicated> {
    inner: &'a Inner<R>,
    status: NodeMetrics,
    dry_run: bool,
    changed: bool,
}

impl<R: Replicated> Step<'_, R> {
    async fn run(&mut self, change: &Change) -> Result<(), ChangeError> {
        // A node elected during its own removal briefly remains leader afterwards.
        if self.status.role != NodeRole::Leader || !self.status.is_voter() {
            return Err(ChangeError::Undecided("this store node has lost leadership".into()));
        }
        if !metrics::is_settled(&self.inner.raft) {
            return Err(in_progress());
        }
        maintenance::update_roster(self.inner);
        match change {
            Change::Add(node) => self.add(node).await,
            Change::Promote(name) => self.promote(name).await,
            Change::Remove(name) => self.remove(name).await,
            Change::Replace(name, node) => self.replace(name, node).await,
            Change::Move(node) => self.move_to(node).await,
            Change::Lead(name) => self.lead(name).await,
        }
    }

    async fn add(&mut self, node: &NodeAddress) -> Result<(), ChangeError> {
        let raft_id = self.check_new_node(node, &node.name).await?;
        let Ok(member) = self.member(&node.name) else { return self.record(raft_id, node).await };
        let NodeAddress { name, address } = node;
        if self.incarnations(name).iter().all(|member| member.raft_id != raft_id) {
            return Err(ChangeError::Refused(format!(
                "another member is already named {name}. If that member is lost, run `leasehold admin \
                 nodes replace {name} {address}`. Otherwise choose another name for the new node"
            )));
        }
        if member.raft_id == raft_id && member.node != *node {
            return Err(ChangeError::Refused(format!(
                "{name} is already a member at {}. If it has moved, run `leasehold admin nodes move {name} \
                 {address}`",
                member.node.address
            )));
        }
        Ok(())
    }

    async fn promote(&mut self, name: &str) -> Result<(), ChangeError> {
        let learner = self.member(name)?;
        if learner.voter {
            return Ok(());
        }
        self.require_caught_up(&learner).await?;
        self.set_voters(&[learner.raft_id], &[]).await
    }

    async fn remove(&mut self, name: &str) -> Result<(), ChangeError> {
        let leaving = self.incarnations(name);
        if leaving.is_empty() && self.was_removed(name) {
            return Ok(());
        }
        self.member(name)?;
        if leaving.iter().any(|member| member.raft_id == self.status.raft_id) {
            let successors = self.require_quorum(&[], &leaving).await?;
            if let Some(successor) = successors.iter().max_by_key(|member| member.matched) {
                self.hand_over(successor).await?;
            }
            if self.dry_run {
                return Ok(());
            }
            return Err(ChangeError::Undecided(format!("{name} has transferred leadership")));
        }
        self.set_voters(&[], &leaving).await
    }

    async fn replace(&mut self, name: &str, node: &NodeAddress) -> Result<(), ChangeError> {
        if self.incarnations(name).is_empty() && self.was_removed(name) && self.member(&node.name).is_ok() {
            return Ok(());
        }
        self.member(name)?;
        let raft_id = self.check_new_node(node, name).await?;
        if node.name != name && self.incarnations(&node.name).iter().any(|member| member.raft_id != raft_id) {
            return Err(ChangeError::Refused(format!(
                "another member is already named {}; choose another name for the new node",
                node.name
            )));
        }
        let mut leaving = self.incarnations(name);
        leaving.retain(|member| member.raft_id != raft_id);
        if let Some(voter) =
            self.status.members.iter().find(|member| member.raft_id == raft_id && member.voter)
        {
            if node.name != name {
                return Err(ChangeError::Refused(format!(
                    "{} is already a voter, so the store would shrink by one node. Specify a new node with \
                     an empty data directory, or run `leasehold admin nodes remove {name}`",
                    node.name
                )));
            }
            if voter.node != *node {
                return Err(ChangeError::Refused(format!(
                    "{node} still has that member's data and is not a replacement; run `leasehold admin \
                     nodes move {name} {}`",
                    node.address
                )));
            }
        }
        for member in &leaving {
            self.require_stopped(member).await?;
        }
        if !leaving.is_empty() && !self.dry_run {
            // RPCs are routed by name, which may still resolve to the old machine.
            self.inner.channels.roster().set_observed(&node.name, Some(&node.address));
        }
        let is_recorded = |member: &&MemberMetrics| member.raft_id == raft_id && member.node == *node;
        let Some(successor) = self.status.members.iter().find(is_recorded).cloned() else {
            self.record(raft_id, node).await?;
            return Err(ChangeError::Pending(format!("{} is receiving a full copy of the data", node.name)));
        };
        if leaving.is_empty() {
            return Ok(());
        }
        if self.dry_run {
            self.changed = true;
            return Ok(());
        }
        self.require_caught_up(&successor).await?;
        let replaces_voter = leaving.iter().any(|member| member.voter);
        self.set_voters(replaces_voter.then_some(raft_id).as_slice(), &leaving).await
    }

    async fn move_to(&mut self, node: &NodeAddress) -> Result<(), ChangeError> {
        let member = self.member(&node.name)?;
        checks::require_compatible_address(node, &self.remaining(&[&node.name]), false)?;
        if self.verify_node(node).await?.raft_id != member.raft_id {
            let NodeAddress { name, address } = node;
            return Err(ChangeError::Refused(format!(
                "{node} is not using the data directory of member {name}. Start it with that directory or, \
                 if the directory is lost, run `leasehold admin nodes replace {name} {address}`"
            )));
        }
        if member.node == *node { Ok(()) } else { self.record(member.raft_id, node).await }
    }

    async fn lead(&mut self, name: &str) -> Result<(), ChangeError> {
        let member = self.member(name)?;
        if member.raft_id == self.status.raft_id {
            return Ok(());
        }
        if !member.voter {
            return Err(ChangeError::Refused(format!(
                "{name} is a learner and cannot become the leader; run `leasehold admin nodes promote \
                 {name}` first"
            )));
        }
        self.require_caught_up(&member).await?;
        self.hand_over(&member).await
    }

    /// Adds a node as a learner, or updates a member's address.
    async fn record(&mut self, raft_id: u64, node: &NodeAddress) -> Result<(), ChangeError> {
        self.commit(ChangeMembers::SetNodes(BTreeMap::from([(raft_id, node.clone())]))).await
    }

    /// Promotes learners and removes members, changing the voters in one step.
    async fn set_voters(&mut self, promoted: &[u64], leaving: &[MemberMetrics]) -> Result<(), ChangeError> {
        let ids = |voter: bool| -> BTreeSet<u64> {
            leaving.iter().filter(|member| member.voter == voter).map(|member| member.raft_id).collect()
        };
        let (voters, learners) = (ids(true), ids(false));
        if !promoted.is_empty() || !voters.is_empty() {
            self.require_quorum(promoted, leaving).await?;
        }
        self.commit(ChangeMembers::Batch(vec![
            ChangeMembers::RemoveNodes(learners),
            ChangeMembers::AddVoterIds(promoted.iter().copied().collect()),
            ChangeMembers::RemoveVoters(voters),
        ]))
        .await
    }

    async fn commit(&mut self, change: ChangeMembers<u64, NodeAddress>) -> Result<(), ChangeError> {
        if !self.dry_run {
            join::change(self.inner, change).await.map_err(ChangeError::Undecided)?;
        }
        self.changed = true;
        Ok(())
    }

    async fn hand_over(&mut self, to: &MemberMetrics) -> Result<(), ChangeError> {
        if !self.dry_run {
            // Fails only if the node is stopping, which also ends its leadership.
            let _ = self.inner.raft.trigger().transfer_leader(to.raft_id).await;
            let mut receiver = self.inner.metrics.clone();
            let elected =
                async { receiver.wait_for(|status| status.leader_id == Some(to.raft_id)).await.is_ok() };
            if tokio::time::timeout(clock::real(HANDOVER_TIMEOUT), elected).await != Ok(true) {
                return Err(ChangeError::Undecided(format!(
                    "{} did not become the leader in time",
                    to.node.name
                )));
            }
        }
        self.changed = true;
        Ok(())
    }
}

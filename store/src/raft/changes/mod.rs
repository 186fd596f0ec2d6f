//! Changes of the members that administrators ask for.
//!
//! Owns: the steps of each change, on the leader. Does not know: who asks, and nodes that join by themselves (`join`).
//! Inputs: a change, again and again. Outputs: one step further each time, or the reason why not. Invariants: each step
//! starts from the committed membership, so a change may be repeated, also under another leader. Nothing is changed
//! before all `checks` have passed.

mod checks;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;

use super::config::NodeAddress;
use super::metrics::{self, MemberMetrics, NodeMetrics, NodeRole};
use super::node::Inner;
use super::replicated::Replicated;
use super::{clock, join, upkeep};

/// How long a call waits for another change to end.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a voter may take to win the election that it was asked to begin.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// What an administrator asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Makes a blank node a learner.
    Add(NodeAddress),
    /// Lets the learner of this name vote.
    Promote(String),
    /// Takes all incarnations of this name out.
    Remove(String),
    /// Puts a blank node in the place of the silent member of this name.
    Replace(String, NodeAddress),
    /// Records a member's new address.
    Move(NodeAddress),
    /// Hands the leadership to the voter of this name.
    Lead(String),
}

/// Why a change is not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unfinished {
    /// Nothing is wrong, but it waits for this. Ask again.
    Waits(String),
    /// The leader changes, or the outcome is not known. Ask the leader again.
    Undecided(String),
    /// No member has the name.
    Unknown(String),
    /// It must not be done. The text says what to do.
    Refused(String),
}

/// Takes a change as far as it can go now. Returns whether that changed anything, or would have in a dry run.
pub(super) async fn step<R: Replicated>(
    inner: &Inner<R>,
    change: &Change,
    dry_run: bool,
) -> (bool, Result<(), Unfinished>) {
    let Ok(_one_at_a_time) = tokio::time::timeout(TURN_TIMEOUT, inner.joining.lock()).await else {
        return (false, Err(under_way()));
    };
    let mut step = Step { inner, now: metrics::now(&inner.raft), dry_run, changed: false };
    let result = step.take(change).await;
    (step.changed, result)
}

fn under_way() -> Unfinished {
    Unfinished::Waits("a membership change is in progress".into())
}

struct Step<'a, R: Replicated> {
    inner: &'a Inner<R>,
    now: NodeMetrics,
    dry_run: bool,
    changed: bool,
}

impl<R: Replicated> Step<'_, R> {
    async fn take(&mut self, change: &Change) -> Result<(), Unfinished> {
        // A node that was elected during its own removal leads for a moment after it.
        if self.now.role != NodeRole::Leader || !self.now.is_voter() {
            return Err(Unfinished::Undecided("this store node has lost leadership".into()));
        }
        if !metrics::is_settled(&self.inner.raft) {
            return Err(under_way());
        }
        upkeep::remember_members(self.inner);
        match change {
            Change::Add(node) => self.add(node).await,
            Change::Promote(name) => self.promote(name).await,
            Change::Remove(name) => self.remove(name).await,
            Change::Replace(name, node) => self.replace(name, node).await,
            Change::Move(node) => self.move_to(node).await,
            Change::Lead(name) => self.lead(name).await,
        }
    }

    async fn add(&mut self, node: &NodeAddress) -> Result<(), Unfinished> {
        let raft_id = self.newcomer(node, &node.name).await?;
        let Ok(member) = self.member(&node.name) else { return self.record(raft_id, node).await };
        let NodeAddress { name, address } = node;
        if self.named(name).iter().all(|member| member.raft_id != raft_id) {
            return Err(Unfinished::Refused(format!(
                "another member is already named {name}. If that member is lost, run `leasehold admin \
                 nodes replace {name} {address}`. Otherwise choose another name for the new node"
            )));
        }
        if member.raft_id == raft_id && member.node != *node {
            return Err(Unfinished::Refused(format!(
                "{name} is already a member at {}. If it has moved, run `leasehold admin nodes move {name} \
                 {address}`",
                member.node.address
            )));
        }
        Ok(())
    }

    async fn promote(&mut self, name: &str) -> Result<(), Unfinished> {
        let learner = self.member(name)?;
        if learner.voter {
            return Ok(());
        }
        self.need_caught_up(&learner).await?;
        self.set_voters(&[learner.raft_id], &[]).await
    }

    async fn remove(&mut self, name: &str) -> Result<(), Unfinished> {
        let leaving = self.named(name);
        if leaving.is_empty() && self.was_removed(name) {
            return Ok(());
        }
        self.member(name)?;
        if leaving.iter().any(|member| member.raft_id == self.now.raft_id) {
            let successors = self.need_majority(&[], &leaving).await?;
            if let Some(successor) = successors.iter().max_by_key(|member| member.matched) {
                self.hand_over(successor).await?;
            }
            if self.dry_run {
                return Ok(());
            }
            return Err(Unfinished::Undecided(format!("{name} has transferred leadership")));
        }
        self.set_voters(&[], &leaving).await
    }

    async fn replace(&mut self, name: &str, node: &NodeAddress) -> Result<(), Unfinished> {
        if self.named(name).is_empty() && self.was_removed(name) && self.member(&node.name).is_ok() {
            return Ok(());
        }
        self.member(name)?;
        let raft_id = self.newcomer(node, name).await?;
        if node.name != name && self.named(&node.name).iter().any(|member| member.raft_id != raft_id) {
            return Err(Unfinished::Refused(format!(
                "another member is already named {}; choose another name for the new node",
                node.name
            )));
        }
        let mut leaving = self.named(name);
        leaving.retain(|member| member.raft_id != raft_id);
        if let Some(voter) = self.now.members.iter().find(|member| member.raft_id == raft_id && member.voter)
        {
            if node.name != name {
                return Err(Unfinished::Refused(format!(
                    "{} is already a voter, so the store would shrink by one node. Specify a new node with \
                     an empty data directory, or run `leasehold admin nodes remove {name}`",
                    node.name
                )));
            }
            if voter.node != *node {
                return Err(Unfinished::Refused(format!(
                    "{node} still has that member's data and is not a replacement; run `leasehold admin \
                     nodes move {name} {}`",
                    node.address
                )));
            }
        }
        for member in &leaving {
            self.need_silent(member).await?;
        }
        if !leaving.is_empty() && !self.dry_run {
            // Calls go by name, and the name may still stand for the old machine.
            self.inner.channels.roster().found(&node.name, Some(&node.address));
        }
        let is_recorded = |member: &&MemberMetrics| member.raft_id == raft_id && member.node == *node;
        let Some(successor) = self.now.members.iter().find(is_recorded).cloned() else {
            self.record(raft_id, node).await?;
            return Err(Unfinished::Waits(format!("{} is receiving a full copy of the data", node.name)));
        };
        if leaving.is_empty() {
            return Ok(());
        }
        if self.dry_run {
            self.changed = true;
            return Ok(());
        }
        self.need_caught_up(&successor).await?;
        let votes = leaving.iter().any(|member| member.voter);
        self.set_voters(votes.then_some(raft_id).as_slice(), &leaving).await
    }

    async fn move_to(&mut self, node: &NodeAddress) -> Result<(), Unfinished> {
        let member = self.member(&node.name)?;
        checks::need_fitting_address(node, &self.staying(&[&node.name]), false)?;
        if self.answer_at(node).await?.raft_id != member.raft_id {
            let NodeAddress { name, address } = node;
            return Err(Unfinished::Refused(format!(
                "{node} is not using the data directory of member {name}. Start it with that directory or, \
                 if the directory is lost, run `leasehold admin nodes replace {name} {address}`"
            )));
        }
        if member.node == *node { Ok(()) } else { self.record(member.raft_id, node).await }
    }

    async fn lead(&mut self, name: &str) -> Result<(), Unfinished> {
        let member = self.member(name)?;
        if member.raft_id == self.now.raft_id {
            return Ok(());
        }
        if !member.voter {
            return Err(Unfinished::Refused(format!(
                "{name} is a learner and cannot become the leader; run `leasehold admin nodes promote \
                 {name}` first"
            )));
        }
        self.need_caught_up(&member).await?;
        self.hand_over(&member).await
    }

    /// Makes a node a learner, or gives a member another address.
    async fn record(&mut self, raft_id: u64, node: &NodeAddress) -> Result<(), Unfinished> {
        self.commit(ChangeMembers::SetNodes(BTreeMap::from([(raft_id, node.clone())]))).await
    }

    /// Lets learners vote and takes members out. The voters change in one step.
    async fn set_voters(&mut self, coming: &[u64], leaving: &[MemberMetrics]) -> Result<(), Unfinished> {
        let ids = |voter: bool| -> BTreeSet<u64> {
            leaving.iter().filter(|member| member.voter == voter).map(|member| member.raft_id).collect()
        };
        let (voters, learners) = (ids(true), ids(false));
        if !coming.is_empty() || !voters.is_empty() {
            self.need_majority(coming, leaving).await?;
        }
        self.commit(ChangeMembers::Batch(vec![
            ChangeMembers::RemoveNodes(learners),
            ChangeMembers::AddVoterIds(coming.iter().copied().collect()),
            ChangeMembers::RemoveVoters(voters),
        ]))
        .await
    }

    async fn commit(&mut self, change: ChangeMembers<u64, NodeAddress>) -> Result<(), Unfinished> {
        if !self.dry_run {
            join::change(self.inner, change).await.map_err(Unfinished::Undecided)?;
        }
        self.changed = true;
        Ok(())
    }

    async fn hand_over(&mut self, to: &MemberMetrics) -> Result<(), Unfinished> {
        if !self.dry_run {
            // A node that stops leads no more either.
            let _ = self.inner.raft.trigger().transfer_leader(to.raft_id).await;
            let mut shown = self.inner.metrics.clone();
            let leads = async { shown.wait_for(|now| now.leader_id == Some(to.raft_id)).await.is_ok() };
            if tokio::time::timeout(clock::real(HANDOVER_TIMEOUT), leads).await != Ok(true) {
                return Err(Unfinished::Undecided(format!(
                    "{} did not become the leader in time",
                    to.node.name
                )));
            }
        }
        self.changed = true;
        Ok(())
    }
}

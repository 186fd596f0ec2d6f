//! Membership changes requested by administrators. The caller repeats its request, and the leader advances it each
//! time.
//!
//! Each step starts from the committed membership, so a change is safe to retry, even under another leader. Nothing
//! is changed until all checks have passed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use leasehold_proto::v1;
use openraft::ChangeMembers;

use super::commit::{commit_change, update_roster};
use crate::clock;
use crate::config::NodeAddress;
use crate::inner::Inner;
use crate::metrics::{self, MemberMetrics, NodeMetrics, NodeRole};
use crate::network::peers::reason_of;
use crate::network::probe;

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
pub(crate) async fn step(
    inner: &Inner,
    change: &Change,
    dry_run: bool,
) -> (bool, Result<(), ChangeError>) {
    let Ok(_guard) = tokio::time::timeout(LOCK_TIMEOUT, inner.membership_lock.lock()).await else {
        return (false, Err(in_progress()));
    };

    let mut step = Step {
        inner,
        status: metrics::current(&inner.raft),
        dry_run,
        changed: false,
    };
    let result = step.run(change).await;
    (step.changed, result)
}

fn in_progress() -> ChangeError {
    ChangeError::Pending("a membership change is in progress".into())
}

struct Step<'a> {
    inner: &'a Inner,
    status: NodeMetrics,
    dry_run: bool,
    changed: bool,
}

impl Step<'_> {
    async fn run(&mut self, change: &Change) -> Result<(), ChangeError> {
        // A node elected during its own removal briefly remains leader afterwards.
        if self.status.role != NodeRole::Leader || !self.status.is_voter() {
            return Err(ChangeError::Undecided(
                "this store node has lost leadership".into(),
            ));
        }
        if !metrics::is_settled(&self.inner.raft) {
            return Err(in_progress());
        }

        update_roster(self.inner);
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
        let Ok(member) = self.member(&node.name) else {
            return self.record(raft_id, node).await;
        };

        let NodeAddress { name, address } = node;
        if self
            .incarnations(name)
            .iter()
            .all(|member| member.raft_id != raft_id)
        {
            return Err(ChangeError::Refused(format!(
                "another member is already named {name}. If that member is lost, run `leasehold \
                 nodes replace {name} {address}`. Otherwise choose another name for the new node"
            )));
        }
        if member.raft_id == raft_id && member.node != *node {
            return Err(ChangeError::Refused(format!(
                "{name} is already a member at {}. If it has moved, run `leasehold nodes move {name} \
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

        // The leader does not remove itself. It hands over, and the caller repeats the request on
        // its successor.
        if leaving
            .iter()
            .any(|member| member.raft_id == self.status.raft_id)
        {
            let successors = self.require_quorum(&[], &leaving).await?;
            if let Some(successor) = successors.iter().max_by_key(|member| member.matched) {
                self.hand_over(successor).await?;
            }
            if self.dry_run {
                return Ok(());
            }
            return Err(ChangeError::Undecided(format!(
                "{name} has transferred leadership"
            )));
        }

        self.set_voters(&[], &leaving).await
    }

    async fn replace(&mut self, name: &str, node: &NodeAddress) -> Result<(), ChangeError> {
        // The request was repeated after the replacement had completed.
        if self.incarnations(name).is_empty()
            && self.was_removed(name)
            && self.member(&node.name).is_ok()
        {
            return Ok(());
        }

        self.member(name)?;
        let raft_id = self.check_new_node(node, name).await?;
        if node.name != name
            && self
                .incarnations(&node.name)
                .iter()
                .any(|member| member.raft_id != raft_id)
        {
            return Err(ChangeError::Refused(format!(
                "another member is already named {}; choose another name for the new node",
                node.name
            )));
        }

        let mut leaving = self.incarnations(name);
        leaving.retain(|member| member.raft_id != raft_id);
        if let Some(voter) = self
            .status
            .members
            .iter()
            .find(|member| member.raft_id == raft_id && member.voter)
        {
            if node.name != name {
                return Err(ChangeError::Refused(format!(
                    "{} is already a voter, so the store would shrink by one node. Specify a new node with \
                     an empty data directory, or run `leasehold nodes remove {name}`",
                    node.name
                )));
            }
            if voter.node != *node {
                return Err(ChangeError::Refused(format!(
                    "{node} still has that member's data and is not a replacement; run `leasehold \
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
            self.inner
                .channels
                .roster()
                .set_observed(&node.name, Some(&node.address));
        }

        let is_recorded =
            |member: &&MemberMetrics| member.raft_id == raft_id && member.node == *node;
        let Some(successor) = self.status.members.iter().find(is_recorded).cloned() else {
            self.record(raft_id, node).await?;
            return Err(ChangeError::Pending(format!(
                "{} is receiving a full copy of the data",
                node.name
            )));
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
        self.set_voters(replaces_voter.then_some(raft_id).as_slice(), &leaving)
            .await
    }

    async fn move_to(&mut self, node: &NodeAddress) -> Result<(), ChangeError> {
        let member = self.member(&node.name)?;
        require_compatible_address(node, &self.remaining(&[&node.name]), false)?;
        if self.verify_node(node).await?.raft_id != member.raft_id {
            let NodeAddress { name, address } = node;
            return Err(ChangeError::Refused(format!(
                "{node} is not using the data directory of member {name}. Start it with that directory or, \
                 if the directory is lost, run `leasehold nodes replace {name} {address}`"
            )));
        }

        if member.node == *node {
            Ok(())
        } else {
            self.record(member.raft_id, node).await
        }
    }

    async fn lead(&mut self, name: &str) -> Result<(), ChangeError> {
        let member = self.member(name)?;
        if member.raft_id == self.status.raft_id {
            return Ok(());
        }
        if !member.voter {
            return Err(ChangeError::Refused(format!(
                "{name} is a learner and cannot become the leader; run `leasehold nodes promote \
                 {name}` first"
            )));
        }

        self.require_caught_up(&member).await?;
        self.hand_over(&member).await
    }

    /// Adds a node as a learner, or updates a member's address.
    async fn record(&mut self, raft_id: u64, node: &NodeAddress) -> Result<(), ChangeError> {
        self.commit(ChangeMembers::SetNodes(BTreeMap::from([(
            raft_id,
            node.clone(),
        )])))
        .await
    }

    /// Promotes learners and removes members, changing the voters in one step.
    async fn set_voters(
        &mut self,
        promoted: &[u64],
        leaving: &[MemberMetrics],
    ) -> Result<(), ChangeError> {
        let mut voters = BTreeSet::new();
        let mut learners = BTreeSet::new();
        for member in leaving {
            if member.voter {
                voters.insert(member.raft_id);
            } else {
                learners.insert(member.raft_id);
            }
        }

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
            commit_change(self.inner, change)
                .await
                .map_err(ChangeError::Undecided)?;
        }
        self.changed = true;
        Ok(())
    }

    async fn hand_over(&mut self, to: &MemberMetrics) -> Result<(), ChangeError> {
        if !self.dry_run {
            // Fails only if the node is stopping, which also ends its leadership.
            let _ = self.inner.raft.trigger().transfer_leader(to.raft_id).await;

            let mut receiver = self.inner.metrics.clone();
            let elected = async {
                receiver
                    .wait_for(|status| status.leader_id == Some(to.raft_id))
                    .await
                    .is_ok()
            };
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

/// Preconditions. Each step probes the nodes again, because a node that was just killed still looks reachable in Raft's
/// metrics.
impl Step<'_> {
    /// All incarnations of a name.
    fn incarnations(&self, name: &str) -> Vec<MemberMetrics> {
        self.status
            .members
            .iter()
            .filter(|member| member.node.name == name)
            .cloned()
            .collect()
    }

    /// Finds a member by name, preferring its voting incarnation.
    fn member(&self, name: &str) -> Result<MemberMetrics, ChangeError> {
        self.incarnations(name)
            .into_iter()
            .max_by_key(|member| member.voter)
            .ok_or_else(|| {
                let all = names(self.status.members.iter());
                ChangeError::UnknownMember(format!(
                    "unknown store node `{name}`; the members are {all}"
                ))
            })
    }

    /// The members that have none of these names.
    fn remaining(&self, leaving: &[&str]) -> Vec<NodeAddress> {
        let all = self.status.members.iter().map(|member| member.node.clone());
        all.filter(|node| !leaving.contains(&node.name.as_str()))
            .collect()
    }

    fn is_member(&self, raft_id: u64) -> bool {
        self.status
            .members
            .iter()
            .any(|member| member.raft_id == raft_id)
    }

    fn was_removed(&self, name: &str) -> bool {
        self.inner.channels.roster().removed().contains(name)
    }

    /// Checks that a node is or may become a member, and returns its Raft ID. The address of `leaving` is ignored.
    async fn check_new_node(&self, node: &NodeAddress, leaving: &str) -> Result<u64, ChangeError> {
        require_compatible_address(node, &self.remaining(&[leaving, &node.name]), true)?;
        let response = self.verify_node(node).await?;

        if response.blank || self.is_member(response.raft_id) {
            return Ok(response.raft_id);
        }

        if self.was_removed(&node.name) {
            return Err(ChangeError::Refused(format!(
                "{node} still has the data of a removed member; start it with --rejoin or with an empty \
                 data directory"
            )));
        }

        // A failed leader may have started to add it.
        let known = response.membership.unwrap_or_default().members;
        if known.is_empty() || known.iter().any(|member| self.is_member(member.raft_id)) {
            return Ok(response.raft_id);
        }

        Err(ChangeError::Refused(format!(
            "{node} belongs to another cluster with the same name. A node bootstraps a new cluster if its \
             node file lists no existing member. Stop it, empty its data directory, list {} under \
             [[store.node]] in its node file, and start it again",
            self.inner.config.name
        )))
    }

    /// Probes an address supplied by an administrator and verifies the node's name and address.
    async fn verify_node(&self, node: &NodeAddress) -> Result<v1::RaftProbeAnswer, ChangeError> {
        let leader = &self.inner.config.name;
        let why = match probe::query_at(&self.inner.channels, node).await {
            Err(status) => format!(
                "{leader} cannot reach {node}: {}. Check the name and address, and make sure that the node \
                 is running",
                reason_of(&status)
            ),
            Ok(response) if response.name != node.name => {
                format!(
                    "found {} at {}, expected {}; check the address",
                    response.name, node.address, node.name
                )
            }
            Ok(response) if response.address != node.address => format!(
                "{node} has the address {} in its node file; use that address, or correct the file and \
                 restart the node",
                response.address
            ),
            Ok(response) => return Ok(response),
        };
        Err(ChangeError::Refused(why))
    }

    /// Checks that this incarnation of a member is running.
    async fn check_running(&self, member: &MemberMetrics) -> Result<(), String> {
        if member.raft_id == self.status.raft_id {
            return Ok(());
        }
        let channels = &self.inner.channels;
        match probe::query_at(channels, &channels.resolve(&member.node)).await {
            Ok(response) if response.raft_id == member.raft_id => Ok(()),
            Ok(_) => Err("its data directory has been replaced".into()),
            Err(status) => Err(reason_of(&status)),
        }
    }

    async fn require_caught_up(&self, member: &MemberMetrics) -> Result<(), ChangeError> {
        let name = &member.node.name;
        match self.check_running(member).await {
            Ok(()) if member.is_caught_up() => Ok(()),
            Err(why) if !member.is_reachable() => Err(ChangeError::Refused(format!(
                "{name} is unreachable: {why}. Start it, or run `leasehold nodes remove {name}`"
            ))),
            _ => Err(ChangeError::Pending(
                match (member.matched, member.lag_entries) {
                    (Some(_), Some(lag)) => format!("{name} is {lag} log entries behind"),
                    _ => format!("{name} is receiving a full copy of the data"),
                },
            )),
        }
    }

    async fn require_stopped(&self, member: &MemberMetrics) -> Result<(), ChangeError> {
        let name = &member.node.name;
        match self.check_running(member).await {
            Ok(()) => Err(ChangeError::Refused(format!(
                "cannot replace {name} while it is running. Stop it first, or add the new node and then \
                 remove {name}"
            ))),
            Err(_) => Ok(()),
        }
    }

    /// Requires a quorum of the future voters to be reachable and caught up, and returns those voters.
    async fn require_quorum(
        &self,
        promoted: &[u64],
        leaving: &[MemberMetrics],
    ) -> Result<Vec<MemberMetrics>, ChangeError> {
        let voters: Vec<&MemberMetrics> = self
            .status
            .members
            .iter()
            .filter(|member| leaving.iter().all(|other| other.raft_id != member.raft_id))
            .filter(|member| member.voter || promoted.contains(&member.raft_id))
            .collect();
        if voters.is_empty() {
            return Err(ChangeError::Refused(format!(
                "{} is the only voter and cannot be removed; add another node or promote a learner first",
                names(leaving.iter())
            )));
        }

        let mut probes = Vec::new();
        for member in &voters {
            probes.push(self.check_running(member));
        }

        let mut ready = Vec::new();
        let mut lagging = Vec::new();
        let mut down = Vec::new();
        for (member, reached) in voters.iter().zip(futures::future::join_all(probes).await) {
            let group = match reached {
                Ok(()) if member.raft_id == self.status.raft_id || member.is_caught_up() => {
                    &mut ready
                }
                Err(_) if !member.is_reachable() => &mut down,
                _ => &mut lagging,
            };
            group.push((*member).clone());
        }

        let needed = voters.len() / 2 + 1;
        if ready.len() >= needed {
            Ok(ready)
        } else if ready.len() + lagging.len() >= needed {
            Err(ChangeError::Pending(format!(
                "{} must catch up to preserve quorum",
                names(lagging.iter())
            )))
        } else {
            Err(ChangeError::Refused(format!(
                "the store would lose quorum: it would have {} voters and need {needed}, but {} cannot be \
                 reached. Start, replace or remove the unreachable nodes first",
                voters.len(),
                names(down.iter())
            )))
        }
    }
}

fn names<'a>(members: impl Iterator<Item = &'a MemberMetrics>) -> String {
    let mut names: Vec<&str> = members.map(|member| member.node.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names.join(", ")
}

/// Refuses a loopback address among non-loopback ones and, with `both_ways`, the reverse. A move must allow the
/// reverse, since members leave loopback one at a time.
fn require_compatible_address(
    node: &NodeAddress,
    others: &[NodeAddress],
    both_ways: bool,
) -> Result<(), ChangeError> {
    match others
        .iter()
        .find(|other| is_loopback(&other.address) != is_loopback(&node.address))
    {
        Some(other) if is_loopback(&node.address) => Err(ChangeError::Refused(format!(
            "{} is a loopback address, which {other} cannot reach; use an address that all other nodes can \
             reach",
            node.address
        ))),
        Some(NodeAddress { name, address }) if both_ways => Err(ChangeError::Refused(format!(
            "{name} has the loopback address {address}, which {node} cannot reach. First change `listen` \
             and the node's `address` in the node file of {name}, restart it, and run `leasehold \
             nodes move {name} ADDRESS`"
        ))),
        _ => Ok(()),
    }
}

fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_canonical().is_loopback(),
        Err(_) => address
            .rsplit_once(':')
            .is_some_and(|(host, _)| host == "localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_move_off_loopback_may_mix_address_kinds() {
        let node = |address: &str| NodeAddress {
            name: "s".into(),
            address: address.into(),
        };
        let fits = |new, old, both_ways| {
            require_compatible_address(&node(new), &[node(old)], both_ways).is_ok()
        };
        let remote = "dhcp1.example.net:7547";
        for loopback in [
            "[::1]:7547",
            "127.0.0.2:7547",
            "localhost:7547",
            "[::ffff:127.0.0.1]:7547",
        ] {
            assert!(
                fits(loopback, "[::1]:1", true) && fits(remote, loopback, false),
                "{loopback}"
            );
            assert!(
                !fits(loopback, remote, false) && !fits(remote, loopback, true),
                "{loopback}"
            );
        }
    }
}

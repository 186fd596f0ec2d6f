//! Preconditions of membership changes, with their error messages.
//!
//! Each step probes the nodes again, because a node that was just killed still looks reachable in Raft's metrics.

use std::net::SocketAddr;

use leasehold_proto::v1;

use super::super::config::NodeAddress;
use super::super::metrics::MemberMetrics;
use super::super::peers::reason_of;
use super::super::probe;
use super::super::replicated::Replicated;
use super::{ChangeError, Step};

impl<R: Replicated> Step<'_, R> {
    /// All incarnations of a name.
    pub(super) fn incarnations(&self, name: &str) -> Vec<MemberMetrics> {
        self.status.members.iter().filter(|member| member.node.name == name).cloned().collect()
    }

    /// Finds a member by name, preferring its voting incarnation.
    pub(super) fn member(&self, name: &str) -> Result<MemberMetrics, ChangeError> {
        self.incarnations(name).into_iter().max_by_key(|member| member.voter).ok_or_else(|| {
            let all = names(self.status.members.iter());
            ChangeError::UnknownMember(format!("unknown store node `{name}`; the members are {all}"))
        })
    }

    /// The members that have none of these names.
    pub(super) fn remaining(&self, leaving: &[&str]) -> Vec<NodeAddress> {
        let all = self.status.members.iter().map(|member| member.node.clone());
        all.filter(|node| !leaving.contains(&node.name.as_str())).collect()
    }

    pub(super) fn was_removed(&self, name: &str) -> bool {
        self.inner.channels.roster().removed().contains(name)
    }

    /// Checks that a node is or may become a member, and returns its Raft ID. The address of `leaving` is ignored.
    pub(super) async fn check_new_node(&self, node: &NodeAddress, leaving: &str) -> Result<u64, ChangeError> {
        require_compatible_address(node, &self.remaining(&[leaving, &node.name]), true)?;
        let response = self.verify_node(node).await?;
        let is_member = |raft_id| self.status.members.iter().any(|member| member.raft_id == raft_id);
        if response.blank || is_member(response.raft_id) {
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
        if known.is_empty() || known.iter().any(|member| is_member(member.raft_id)) {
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
    pub(super) async fn verify_node(&self, node: &NodeAddress) -> Result<v1::RaftProbeAnswer, ChangeError> {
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
            Ok(response) if response.address.is_empty() => {
                format!("{node} is running an older release; upgrade it first")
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

    pub(super) async fn require_caught_up(&self, member: &MemberMetrics) -> Result<(), ChangeError> {
        let name = &member.node.name;
        match self.check_running(member).await {
            Ok(()) if member.is_caught_up() => Ok(()),
            Err(why) if !member.is_reachable() => Err(ChangeError::Refused(format!(
                "{name} is unreachable: {why}. Start it, or run `leasehold admin nodes remove {name}`"
            ))),
            _ => Err(ChangeError::Pending(match (member.matched, member.lag_entries) {
                (Some(_), Some(lag)) => format!("{name} is {lag} log entries behind"),
                _ => format!("{name} is receiving a full copy of the data"),
            })),
        }
    }

    pub(super) async fn require_stopped(&self, member: &MemberMetrics) -> Result<(), ChangeError> {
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
    pub(super) async fn require_quorum(
        &self,
        promoted: &[u64],
        leaving: &[MemberMetrics],
    ) -> Result<Vec<MemberMetrics>, ChangeError> {
        let stays = |member: &&MemberMetrics| leaving.iter().all(|other| other.raft_id != member.raft_id);
        let votes = |member: &&MemberMetrics| member.voter || promoted.contains(&member.raft_id);
        let voters: Vec<&MemberMetrics> = self.status.members.iter().filter(stays).filter(votes).collect();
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
        let (mut ready, mut lagging, mut down) = (Vec::new(), Vec::new(), Vec::new());
        for (member, reached) in voters.iter().zip(futures::future::join_all(probes).await) {
            let group = match reached {
                Ok(()) if member.raft_id == self.status.raft_id || member.is_caught_up() => &mut ready,
                Err(_) if !member.is_reachable() => &mut down,
                _ => &mut lagging,
            };
            group.push((*member).clone());
        }
        let needed = voters.len() / 2 + 1;
        if ready.len() >= needed {
            Ok(ready)
        } else if ready.len() + lagging.len() >= needed {
            Err(ChangeError::Pending(format!("{} must catch up to preserve quorum", names(lagging.iter()))))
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
pub(super) fn require_compatible_address(
    node: &NodeAddress,
    others: &[NodeAddress],
    both_ways: bool,
) -> Result<(), ChangeError> {
    match others.iter().find(|other| is_loopback(&other.address) != is_loopback(&node.address)) {
        Some(other) if is_loopback(&node.address) => Err(ChangeError::Refused(format!(
            "{} is a loopback address, which {other} cannot reach; use an address that all other nodes can \
             reach",
            node.address
        ))),
        Some(NodeAddress { name, address }) if both_ways => Err(ChangeError::Refused(format!(
            "{name} has the loopback address {address}, which {node} cannot reach. First change `listen` \
             and the node's `address` in the node file of {name}, restart it, and run `leasehold admin \
             nodes move {name} ADDRESS`"
        ))),
        _ => Ok(()),
    }
}

fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_canonical().is_loopback(),
        Err(_) => address.rsplit_once(':').is_some_and(|(host, _)| host == "localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_move_off_loopback_may_mix_address_kinds() {
        let node = |address: &str| NodeAddress { name: "s".into(), address: address.into() };
        let fits =
            |new, old, both_ways| require_compatible_address(&node(new), &[node(old)], both_ways).is_ok();
        let remote = "dhcp1.example.net:7547";
        for loopback in ["[::1]:7547", "127.0.0.2:7547", "localhost:7547", "[::ffff:127.0.0.1]:7547"] {
            assert!(fits(loopback, "[::1]:1", true) && fits(remote, loopback, false), "{loopback}");
            assert!(!fits(loopback, remote, false) && !fits(remote, loopback, true), "{loopback}");
        }
    }
}

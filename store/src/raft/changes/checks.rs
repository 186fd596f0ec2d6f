//! What must hold before the members are changed, and the words of each refusal.
//!
//! Nodes are asked anew for each step: one that was killed a moment ago still counts as heard in Raft's metrics.

use std::net::SocketAddr;

use leasehold_proto::v1;

use super::super::config::NodeAddress;
use super::super::metrics::MemberMetrics;
use super::super::peers::reason_of;
use super::super::probe;
use super::super::replicated::Replicated;
use super::{Step, Unfinished};

impl<R: Replicated> Step<'_, R> {
    /// All incarnations of a name.
    pub(super) fn named(&self, name: &str) -> Vec<MemberMetrics> {
        self.now.members.iter().filter(|member| member.node.name == name).cloned().collect()
    }

    /// The member of this name. Of several incarnations, the one that votes.
    pub(super) fn member(&self, name: &str) -> Result<MemberMetrics, Unfinished> {
        self.named(name).into_iter().max_by_key(|member| member.voter).ok_or_else(|| {
            let all = names(self.now.members.iter());
            Unfinished::Unknown(format!("unknown store node `{name}`; the members are {all}"))
        })
    }

    /// The members that have none of these names.
    pub(super) fn staying(&self, leaving: &[&str]) -> Vec<NodeAddress> {
        let all = self.now.members.iter().map(|member| member.node.clone());
        all.filter(|node| !leaving.contains(&node.name.as_str())).collect()
    }

    pub(super) fn was_removed(&self, name: &str) -> bool {
        self.inner.channels.roster().removed().contains(name)
    }

    /// The Raft id of a node that may become a member, or is one. `leaving`: the name whose address does not count.
    pub(super) async fn newcomer(&self, node: &NodeAddress, leaving: &str) -> Result<u64, Unfinished> {
        need_fitting_address(node, &self.staying(&[leaving, &node.name]), true)?;
        let answer = self.answer_at(node).await?;
        let is_member = |raft_id| self.now.members.iter().any(|member| member.raft_id == raft_id);
        if answer.blank || is_member(answer.raft_id) {
            return Ok(answer.raft_id);
        }
        if self.was_removed(&node.name) {
            return Err(Unfinished::Refused(format!(
                "{node} still has the data of a removed member; start it with --rejoin or with an empty \
                 data directory"
            )));
        }
        // A leader that failed may have begun to add it.
        let known = answer.membership.unwrap_or_default().members;
        if known.is_empty() || known.iter().any(|member| is_member(member.raft_id)) {
            return Ok(answer.raft_id);
        }
        Err(Unfinished::Refused(format!(
            "{node} belongs to another cluster with the same name. A node bootstraps a new cluster if its \
             node file lists no existing member. Stop it, empty its data directory, list {} under \
             [[store.node]] in its node file, and start it again",
            self.inner.config.name
        )))
    }

    /// The answer of the node that runs at an address which an administrator has given.
    pub(super) async fn answer_at(&self, node: &NodeAddress) -> Result<v1::RaftProbeAnswer, Unfinished> {
        let leader = &self.inner.config.name;
        let why = match probe::ask_at(&self.inner.channels, node).await {
            Err(status) => format!(
                "{leader} cannot reach {node}: {}. Check the name and address, and make sure that the node \
                 is running",
                reason_of(&status)
            ),
            Ok(answer) if answer.name != node.name => {
                format!(
                    "found {} at {}, expected {}; check the address",
                    answer.name, node.address, node.name
                )
            }
            Ok(answer) if answer.address.is_empty() => {
                format!("{node} is running an older release; upgrade it first")
            }
            Ok(answer) if answer.address != node.address => format!(
                "{node} has the address {} in its node file; use that address, or correct the file and \
                 restart the node",
                answer.address
            ),
            Ok(answer) => return Ok(answer),
        };
        Err(Unfinished::Refused(why))
    }

    /// Asks a member whether it runs. The error says why it does not count.
    async fn reach(&self, member: &MemberMetrics) -> Result<(), String> {
        if member.raft_id == self.now.raft_id {
            return Ok(());
        }
        let channels = &self.inner.channels;
        match probe::ask_at(channels, &channels.place(&member.node)).await {
            Ok(answer) if answer.raft_id == member.raft_id => Ok(()),
            Ok(_) => Err("its data directory has been replaced".into()),
            Err(status) => Err(reason_of(&status)),
        }
    }

    pub(super) async fn need_caught_up(&self, member: &MemberMetrics) -> Result<(), Unfinished> {
        let name = &member.node.name;
        match self.reach(member).await {
            Ok(()) if member.is_caught_up() => Ok(()),
            Err(why) if !member.is_heard() => Err(Unfinished::Refused(format!(
                "{name} is unreachable: {why}. Start it, or run `leasehold admin nodes remove {name}`"
            ))),
            _ => Err(Unfinished::Waits(match (member.matched, member.lag_entries) {
                (Some(_), Some(lag)) => format!("{name} is {lag} log entries behind"),
                _ => format!("{name} is receiving a full copy of the data"),
            })),
        }
    }

    pub(super) async fn need_silent(&self, member: &MemberMetrics) -> Result<(), Unfinished> {
        let name = &member.node.name;
        match self.reach(member).await {
            Ok(()) => Err(Unfinished::Refused(format!(
                "cannot replace {name} while it is running. Stop it first, or add the new node and then \
                 remove {name}"
            ))),
            Err(_) => Ok(()),
        }
    }

    /// Refuses unless a majority of the future voters answers and has the log. Returns that majority.
    pub(super) async fn need_majority(
        &self,
        coming: &[u64],
        leaving: &[MemberMetrics],
    ) -> Result<Vec<MemberMetrics>, Unfinished> {
        let stays = |member: &&MemberMetrics| leaving.iter().all(|other| other.raft_id != member.raft_id);
        let votes = |member: &&MemberMetrics| member.voter || coming.contains(&member.raft_id);
        let voters: Vec<&MemberMetrics> = self.now.members.iter().filter(stays).filter(votes).collect();
        if voters.is_empty() {
            return Err(Unfinished::Refused(format!(
                "{} is the only voter and cannot be removed; add another node or promote a learner first",
                names(leaving.iter())
            )));
        }
        let mut asked = Vec::new();
        for member in &voters {
            asked.push(self.reach(member));
        }
        let (mut ready, mut late, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        for (member, reached) in voters.iter().zip(futures::future::join_all(asked).await) {
            let group = match reached {
                Ok(()) if member.raft_id == self.now.raft_id || member.is_caught_up() => &mut ready,
                Err(_) if !member.is_heard() => &mut silent,
                _ => &mut late,
            };
            group.push((*member).clone());
        }
        let needed = voters.len() / 2 + 1;
        if ready.len() >= needed {
            Ok(ready)
        } else if ready.len() + late.len() >= needed {
            Err(Unfinished::Waits(format!("{} must catch up to preserve quorum", names(late.iter()))))
        } else {
            Err(Unfinished::Refused(format!(
                "the store would lose quorum: it would have {} voters and need {needed}, but {} cannot be \
                 reached. Start, replace or remove the unreachable nodes first",
                voters.len(),
                names(silent.iter())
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

/// Refuses a loopback address beside others. `both_ways`: also another address beside loopback ones. A move must allow
/// that, since the members leave loopback one after the other.
pub(super) fn need_fitting_address(
    node: &NodeAddress,
    others: &[NodeAddress],
    both_ways: bool,
) -> Result<(), Unfinished> {
    match others.iter().find(|other| is_loopback(&other.address) != is_loopback(&node.address)) {
        Some(other) if is_loopback(&node.address) => Err(Unfinished::Refused(format!(
            "{} is a loopback address, which {other} cannot reach; use an address that all other nodes can \
             reach",
            node.address
        ))),
        Some(NodeAddress { name, address }) if both_ways => Err(Unfinished::Refused(format!(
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
    fn loopback_addresses_and_others_are_mixed_only_by_a_move_away_from_loopback() {
        let node = |address: &str| NodeAddress { name: "s".into(), address: address.into() };
        let fits = |new, old, both_ways| need_fitting_address(&node(new), &[node(old)], both_ways).is_ok();
        let elsewhere = "dhcp1.example.net:7547";
        for loopback in ["[::1]:7547", "127.0.0.2:7547", "localhost:7547", "[::ffff:127.0.0.1]:7547"] {
            assert!(fits(loopback, "[::1]:1", true) && fits(elsewhere, loopback, false), "{loopback}");
            assert!(!fits(loopback, elsewhere, false) && !fits(elsewhere, loopback, true), "{loopback}");
        }
    }
}

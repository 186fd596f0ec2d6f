//! The store nodes, and what the frontends have reported to them.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::v1;

use super::hellos::last_session;
use super::options::Options;
use crate::evidence::Verdict;

/// A frontend without a session retries more often than this.
const HELLO_AGE_MAX_MS: u64 = 10_000;

/// A reachable store node.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// The address at which this machine reached the node.
    pub address: String,
    pub info: v1::InspectAnswer,
    /// From the node's local state.
    pub status: v1::StatusAnswer,
}

impl Node {
    pub fn state(&self) -> v1::NodeState {
        self.info.state.unwrap_or_default()
    }

    pub fn is_empty(&self) -> bool {
        self.info.members.is_empty()
    }

    pub fn voters(&self) -> impl Iterator<Item = &v1::StoreNodeInfo> {
        self.info
            .members
            .iter()
            .filter(|member| member.role != "learner")
    }

    /// Counts learners too, and a node's incarnations as one.
    pub fn is_one_of_two(&self) -> bool {
        let names = self.info.members.iter().map(|member| &member.name);
        names.collect::<BTreeSet<_>>().len() == 2 || self.voters().count() == 2
    }

    /// Whether `other` belongs to this node's cluster or to one that it replaced.
    pub fn accounts_for(&self, other: &Self) -> bool {
        let v1::NodeState {
            raft_id,
            cluster_id,
            ..
        } = other.state();
        self.info
            .members
            .iter()
            .any(|member| member.raft_id == raft_id)
            || (cluster_id != 0 && cluster_id == self.state().cluster_id)
            || self.info.predecessors.contains(&cluster_id)
    }

    /// The frontends that have a session with this leader, unless it has detected data loss.
    pub fn connected_frontends(&self) -> impl Iterator<Item = &String> {
        let has_lost_data = !self.status.data_loss.is_empty();
        let relationships: &[v1::RelationshipStatus] = if has_lost_data {
            &[]
        } else {
            &self.status.relationships
        };
        let partners = relationships.iter().flat_map(|r| {
            [
                (&r.primary, r.primary_live),
                (&r.secondary, r.secondary_live),
            ]
        });
        partners.filter_map(|(name, is_live)| is_live.then_some(name))
    }

    /// Whether leases of a cluster that this one replaced may still be valid.
    pub fn is_waiting(&self) -> bool {
        self.status.lost_leases_until_ms > self.status.cluster_time_ms
    }

    /// The names and addresses of the nodes that this one knows.
    pub fn peers(&self) -> impl Iterator<Item = (&String, &String)> {
        let planned = self.info.plan.iter().flat_map(|plan| &plan.members);
        let listed = self
            .info
            .listed
            .iter()
            .chain(planned)
            .map(|node| (&node.name, &node.address));
        self.info
            .members
            .iter()
            .map(|node| (&node.name, &node.address))
            .chain(listed)
    }
}

#[derive(Debug, Default)]
pub struct Survey {
    /// Never empty.
    pub nodes: Vec<Node>,
    /// The error for each unreachable node, by name or, if that is unknown, by address.
    pub unreachable: BTreeMap<String, String>,
}

impl Survey {
    /// Whether a frontend shows that the leader lacks data, and the leader has yet to record that.
    pub fn is_detection_pending(&self) -> bool {
        let Some(leader) = self
            .leader()
            .filter(|leader| leader.status.data_loss.is_empty())
        else {
            return false;
        };

        self.hellos().any(|hello| leader.is_behind(hello))
    }

    /// Whether the running cluster has lost data although no frontend can testify to it, as after a whole machine is
    /// reverted to a snapshot. Only clients and the operator can tell.
    pub fn is_reverted(&self, options: &Options) -> bool {
        let has_unknown_leases = |leader: &Node| {
            let mut warnings = leader.status.coded_warnings.iter();
            // Any client can cause the warning, so it must not turn a repeated command into another restore.
            options.lost.is_empty()
                && leader.status.data_loss.is_empty()
                && warnings.any(|warning| warning.code() == v1::WarningCode::UnknownLeases)
                // An override must not restart the wait.
                && !(leader.is_waiting() && options.has_override())
        };
        options.reverted || self.is_split() || self.leader().is_some_and(has_unknown_leases)
    }

    /// Whether two nodes of one cluster have committed different entries. Like a reverted store, each lacks leases that
    /// its sessions cannot know.
    pub fn is_split(&self) -> bool {
        self.nodes.iter().any(|node| self.has_forked(node))
    }

    /// A node that has bootstrapped a cluster of its own has a rival too, but that cluster's ID tells their sessions
    /// apart.
    pub fn has_forked(&self, node: &Node) -> bool {
        let is_same_cluster = |rival: &Node| rival.state().cluster_id == node.state().cluster_id;
        !node.info.rival.is_empty() && self.node(&node.info.rival).is_none_or(is_same_cluster)
    }

    pub fn missing_peers(&self) -> impl Iterator<Item = (&String, &String)> {
        self.nodes
            .iter()
            .flat_map(Node::peers)
            .filter(|(name, _)| self.node(name).is_none())
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.info.name == name)
    }

    /// The leader of a running cluster. If there are several clusters, that of the one with most leases.
    pub fn leader(&self) -> Option<&Node> {
        let leaders = self
            .nodes
            .iter()
            .filter(|node| node.state().is_leader && node.state().cluster_id != 0);
        leaders.max_by_key(|Node { status, .. }| {
            (
                status.leases.iter().map(|state| state.count).sum::<u64>(),
                status.network_version,
            )
        })
    }

    /// The number of voters in `node`'s cluster that are reachable and still have their data.
    pub fn intact_voters(&self, node: &Node) -> usize {
        node.voters()
            .filter(|voter| {
                self.nodes
                    .iter()
                    .any(|other| other.state().raft_id == voter.raft_id)
            })
            .count()
    }

    /// Whether the reachable nodes of `node`'s cluster are enough to elect a leader.
    pub fn can_elect(&self, node: &Node) -> bool {
        2 * self.intact_voters(node) > node.voters().count()
            && !self.is_split()
            && self
                .nodes
                .iter()
                .all(|node| node.info.election_blocked.is_empty())
    }

    /// The frontends of this site that are trying to connect, with the sessions that they can hand over. A restarted
    /// frontend has none.
    pub fn frontends(&self) -> BTreeMap<String, Option<v1::PreviousSession>> {
        self.hellos()
            .map(|hello| (hello.frontend.clone(), hello.previous.clone()))
            .collect()
    }

    /// The last sessions of those frontends, including the ones that restarted frontends have saved.
    pub(super) fn last_sessions(&self) -> impl Iterator<Item = v1::PreviousSession> {
        self.hellos()
            .filter_map(last_session)
            .map(|session| (&session).into())
    }

    /// The newest Hello of each frontend of this site, if it is recent.
    fn hellos(&self) -> impl Iterator<Item = &v1::Hello> {
        let mut seen: Vec<_> = self
            .nodes
            .iter()
            .flat_map(|node| &node.info.hellos)
            .collect();

        // The newest Hello of each frontend comes last, so it is the one that the map keeps.
        seen.retain(|seen| seen.age_ms < HELLO_AGE_MAX_MS);
        seen.sort_by_key(|seen| std::cmp::Reverse(seen.age_ms));
        let newest: BTreeMap<_, _> = seen
            .into_iter()
            .filter_map(|seen| seen.hello.as_ref())
            .map(|hello| (&hello.frontend, hello))
            .collect();

        newest
            .into_values()
            .filter(|hello| !self.is_from_other_site(hello))
    }

    /// Whether the nodes that a frontend has reached, and that have a cluster, all find its session unrelated.
    fn is_from_other_site(&self, hello: &v1::Hello) -> bool {
        let Some(session) = last_session(hello) else {
            return false;
        };

        let verdicts: Vec<Verdict> = self
            .nodes
            .iter()
            .filter(|node| node.state().cluster_id != 0 && node.hello_of(&hello.frontend).is_some())
            .map(|node| node.weigh(&hello.frontend, &session))
            .collect();
        !verdicts.is_empty() && verdicts.iter().all(|v| *v == Verdict::Unrelated)
    }
}

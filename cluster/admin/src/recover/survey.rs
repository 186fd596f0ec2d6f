//! Inspects the store nodes, and through them the frontends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use leasehold_proto_grpc::services::recovery_client::RecoveryClient;
use leasehold_proto_grpc::tls::channel;

use crate::client::{AdminError, StoreAccess, StoreChannel};

/// Frontends contact a node within two seconds of its start or election.
const QUIET_PERIOD: Duration = Duration::from_secs(4);
/// How long to wait for nodes that should be able to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// A frontend without a session retries more often than this.
const HELLO_AGE_MAX_MS: u64 = 10_000;

/// A reachable store node.
#[derive(Clone, Debug, Default)]
pub(super) struct Node {
    /// The address at which this machine reached the node.
    pub(super) address: String,
    pub(super) info: v1::InspectAnswer,
    /// From the node's local state.
    pub(super) status: v1::StatusAnswer,
}

impl Node {
    async fn inspect(access: &StoreAccess, address: &str) -> Result<Self, AdminError> {
        let access = StoreAccess::new(vec![address.to_owned()], access.security().clone()).sticky();
        let inspect = async |channel| recovery(channel).inspect(v1::InspectRequest {}).await;
        let info = access.call_on(inspect).await?;
        let status =
            access.call(async |mut store| store.status(v1::StatusRequest { stale: true }).await).await?;
        Ok(Self { address: address.to_owned(), info, status })
    }

    /// A client without a call timeout, because an export can be large.
    pub(super) fn client(&self, access: &StoreAccess) -> Result<RecoveryClient<StoreChannel>, Failure> {
        channel(&self.address, access.security(), access.expected_server())
            .map(|channel| recovery(StoreChannel::new(channel, Default::default())))
            .map_err(Failure::other)
    }

    pub(super) fn state(&self) -> v1::NodeState {
        self.info.state.unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.info.members.is_empty()
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &v1::StoreNodeInfo> {
        self.info.members.iter().filter(|member| member.role != "learner")
    }

    /// Whether `other` belongs to this node's cluster or to one that it replaced.
    pub(super) fn accounts_for(&self, other: &Self) -> bool {
        let v1::NodeState { raft_id, cluster_id, .. } = other.state();
        self.info.members.iter().any(|member| member.raft_id == raft_id)
            || cluster_id != 0 && cluster_id == self.state().cluster_id
            || self.info.predecessors.contains(&cluster_id)
    }

    /// The frontends that have a session with this leader, unless it has detected data loss.
    pub(super) fn connected_frontends(&self) -> impl Iterator<Item = &String> {
        let relationships = self.status.relationships.iter().filter(|_| self.status.data_loss.is_empty());
        let partners =
            relationships.flat_map(|r| [(&r.primary, r.primary_live), (&r.secondary, r.secondary_live)]);
        partners.filter_map(|(name, is_live)| is_live.then_some(name))
    }

    /// The names and addresses of the nodes that this one knows.
    fn peers(&self) -> impl Iterator<Item = (&String, &String)> {
        let planned = self.info.plan.iter().flat_map(|plan| &plan.members);
        let listed = self.info.listed.iter().chain(planned).map(|node| (&node.name, &node.address));
        self.info.members.iter().map(|node| (&node.name, &node.address)).chain(listed)
    }
}

fn recovery(channel: StoreChannel) -> RecoveryClient<StoreChannel> {
    // The Hellos of many frontends can exceed the default.
    RecoveryClient::new(channel).max_decoding_message_size(64 << 20)
}

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// Never empty.
    pub(super) nodes: Vec<Node>,
    /// The error for each unreachable node, by name or, if that is unknown, by address.
    pub(super) unreachable: BTreeMap<String, String>,
}

impl Survey {
    /// Inspects the nodes until their state has settled, since they have often just been started. Even a
    /// rolled-back cluster looks healthy until its frontends connect.
    pub(super) async fn take(access: &StoreAccess) -> Result<Self, Failure> {
        let started = Instant::now();
        let (mut last, mut changed) = (Vec::new(), started);
        loop {
            let began = Instant::now();
            let survey = Self::inspect(access).await?;
            let states: Vec<_> = survey
                .nodes
                .iter()
                .map(|n| (n.state().cluster_id, n.state().is_leader, n.status.data_loss.len()))
                .collect();
            if states != last {
                (last, changed) = (states, Instant::now());
            }
            let is_electing =
                survey.leader().is_none() && survey.nodes.iter().any(|node| survey.can_elect(node));
            let is_settled =
                began >= changed + QUIET_PERIOD && !is_electing && !survey.is_detection_pending();
            if is_settled || began > started + ELECTION_TIMEOUT {
                if !survey.nodes.is_empty() {
                    return Ok(survey);
                }
                let mut tried: Vec<_> =
                    survey.unreachable.iter().map(|(node, why)| format!("  {node}: {why}")).collect();
                tried.push(
                    "Start the store nodes, with empty data directories where the data is lost, and leave the \
                     frontends running. Then run this command again."
                        .to_owned(),
                );
                return Err(AdminError::Unreachable { tried, is_outcome_unknown: false }.into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Inspects the nodes in the profile, and all nodes that those know.
    async fn inspect(access: &StoreAccess) -> Result<Self, Failure> {
        let (mut survey, known) = (Self::default(), access.known_addresses());
        let (mut tried, mut errors) = (BTreeSet::new(), BTreeMap::new());
        loop {
            let missing = survey.missing_peers().map(|(_, address)| address);
            let next = known.iter().chain(missing).find(|address| !tried.contains(*address));
            let Some(address) = next.cloned() else { break };
            match Node::inspect(access, &address).await {
                Ok(node) if survey.node(&node.info.name).is_some() => {}
                Ok(node) => survey.nodes.push(node),
                Err(AdminError::Unreachable { tried, .. } | AdminError::Unavailable { tried, .. }) => {
                    errors.insert(address.clone(), tried.concat().replacen(&format!("  {address}: "), "", 1));
                }
                Err(refused) => return Err(refused.into()),
            }
            tried.insert(address);
        }
        let why =
            |address| errors.get(address).cloned().unwrap_or_else(|| format!("{address} is another node"));
        survey.unreachable =
            survey.missing_peers().map(|(name, address)| (name.clone(), why(address))).collect();
        errors.retain(|address, _| {
            survey.nodes.iter().flat_map(Node::peers).all(|(_, known)| known != address)
        });
        survey.unreachable.extend(errors);
        Ok(survey)
    }

    /// Whether a frontend is ahead of the leader, which has yet to record that.
    fn is_detection_pending(&self) -> bool {
        let Some(leader) = self.leader().filter(|leader| leader.status.data_loss.is_empty()) else {
            return false;
        };
        let mut sessions = self.frontends().into_values().flatten();
        sessions.any(|s| s.cluster_id == leader.state().cluster_id && s.log_index > leader.state().last_index)
    }

    fn missing_peers(&self) -> impl Iterator<Item = (&String, &String)> {
        self.nodes.iter().flat_map(Node::peers).filter(|(name, _)| self.node(name).is_none())
    }

    pub(super) fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.info.name == name)
    }

    /// The leader of a running cluster. If there are several clusters, that of the one with most leases.
    pub(super) fn leader(&self) -> Option<&Node> {
        let leaders = self.nodes.iter().filter(|node| node.state().is_leader && node.state().cluster_id != 0);
        leaders.max_by_key(|Node { status, .. }| {
            (status.leases.iter().map(|state| state.count).sum::<u64>(), status.network_version)
        })
    }

    /// The number of voters in `node`'s cluster that are reachable and still have their data.
    pub(super) fn intact_voters(&self, node: &Node) -> usize {
        node.voters()
            .filter(|voter| self.nodes.iter().any(|other| other.state().raft_id == voter.raft_id))
            .count()
    }

    /// Whether the reachable nodes of `node`'s cluster are enough to elect a leader.
    pub(super) fn can_elect(&self, node: &Node) -> bool {
        2 * self.intact_voters(node) > node.voters().count()
            && self.nodes.iter().all(|node| node.info.election_blocked.is_empty())
    }

    /// The frontends that are trying to connect, with their sessions. A restarted frontend has none.
    pub(super) fn frontends(&self) -> BTreeMap<String, Option<v1::PreviousSession>> {
        let mut seen: Vec<_> = self.nodes.iter().flat_map(|node| &node.info.hellos).collect();
        seen.retain(|seen| seen.age_ms < HELLO_AGE_MAX_MS);
        seen.sort_by_key(|seen| std::cmp::Reverse(seen.age_ms));
        let session = |hello: &v1::Hello| {
            // Release 0.2.0 reports no more than this.
            let (epoch, log_index) = (hello.resume_epoch, hello.resume_index);
            let resumed =
                (epoch != 0).then(|| v1::PreviousSession { epoch, log_index, ..Default::default() });
            (hello.frontend.clone(), hello.previous.clone().or(resumed))
        };
        seen.iter().filter_map(|seen| seen.hello.as_ref()).map(session).collect()
    }
}

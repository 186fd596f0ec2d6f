//! Cluster discovery and bootstrap, and detection of this node's removal or replacement.
//!
//! A non-voter probes all other nodes, then bootstraps the cluster, joins it or waits. A voter probes them once to
//! announce its address, and after that only while the leader or a follower is missing. `join` is
//! the leader's side.
//!
//! Only the first listed node bootstraps, and only if *all* other known nodes report that they are empty and have the
//! same [`Formation`]. A node that lists only itself first waits for a call from a leader. A node that lost its disk
//! never reuses its Raft ID, but joins as a new incarnation. With a recovery plan, only the plan's members count.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto::v1::raft_join_answer::Outcome;
use leasehold_proto_grpc::tls::OWN_CERTIFICATE_REVOKED;
use tonic::{Code, Status};

use crate::config::{Formation, NodeAddress};
use crate::error::StartError;
use crate::inner::Inner;
use crate::network::probe::{ProbeResults, query_all};
use crate::{metrics, standing, startup};

/// How long a node that lists only itself waits for a call before bootstrapping. A leader retries at least once a
/// second.
const BOOTSTRAP_DELAY: Duration = Duration::from_millis(1_400);
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Consecutive probe rounds that must report a leader with this node's name before that counts as a conflict. Eight
/// rounds take 4.5 s, twice the time that the other nodes need to detect a dead leader.
const NAME_CONFLICT_ROUNDS: u32 = 8;
/// Consecutive probe rounds that must report that this node was replaced.
const REPLACED_ROUNDS: u32 = 2;

/// Runs until the node stops.
pub(crate) async fn run(inner: Arc<Inner>) {
    while inner.stop.reason().is_none() {
        find_cluster(&inner).await;
        watch_membership(&inner).await;
    }
}

/// Runs until this node is a voter, or stops it on a permanent error.
async fn find_cluster(inner: &Inner) {
    let mut backoff = MIN_BACKOFF;
    let mut last_logged = String::new();
    let mut name_conflicts = 0;

    // The cluster may have grown since the node file was written.
    let started = Instant::now();
    while started.elapsed() < BOOTSTRAP_DELAY
        && matches!(inner.config.formation, Formation::Listed { .. })
        && inner.channels.roster().others().is_empty()
        && !metrics::current(&inner.raft).is_voter()
    {
        tokio::time::sleep(MIN_BACKOFF).await;
    }

    // Deliberately no timeout: a node waits for its cluster indefinitely.
    while !metrics::current(&inner.raft).is_voter() {
        let round = probe_round(inner).await;
        name_conflicts = if matches!(round, Ok(Round::NameConflict)) {
            name_conflicts + 1
        } else {
            0
        };

        match round {
            Ok(Round::NameConflict) if name_conflicts < NAME_CONFLICT_ROUNDS => {}
            Ok(Round::NameConflict) => {
                let name = &inner.config.name;
                inner.stop.trigger(format!(
                    "the name `{name}` is in use by a running node, the current leader; rename this node \
                     or stop the other one"
                ));
                return;
            }
            Ok(Round::Progress) => backoff = MIN_BACKOFF,
            Ok(Round::Wait(why)) => {
                if why != last_logged {
                    tracing::info!(event = "waiting_for_cluster", %why, "waiting for the store cluster");
                    last_logged = why;
                }
            }
            Err(reason) => {
                inner.stop.trigger(reason);
                return;
            }
        }

        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

/// Stops this node if another incarnation has replaced it. This happens when a replaced node gets its old data
/// directory back: its own log says that it is a voter, but no leader contacts it.
///
/// Returns if this node ceases to be a voter. The entry that promoted it was never committed, or the other voter has
/// taken over, and it must rejoin.
async fn watch_membership(inner: &Inner) {
    // Announce this node's current address, in case the others have an old one.
    probe_others(inner).await;

    let mut rounds = 0;
    while metrics::current(&inner.raft).is_voter() {
        tokio::time::sleep(MAX_BACKOFF).await;

        let status = metrics::current(&inner.raft);
        let has_missing_member = status
            .members
            .iter()
            .any(|member| member.raft_id != inner.raft_id && !member.is_reachable());
        if status.role == metrics::NodeRole::Leader && has_missing_member {
            // The missing members may have been restored as a new cluster, or have committed other entries.
            probe_others(inner).await;
        }

        // No leader contacts a node that was removed or replaced, so the node has to ask.
        let responses = if inner.leader_lost.load(Ordering::Relaxed) {
            probe_others(inner).await
        } else {
            Vec::new()
        };
        let received = || {
            responses
                .iter()
                .filter_map(|(_, response)| response.as_ref().ok())
        };
        if let Some(leader) =
            received().find_map(|response| leader_if_removed(&inner.config.name, response))
            && let Err(reason) = request_join(inner, leader).await
        {
            return inner.stop.trigger(reason);
        }

        let replaced = is_replaced(&inner.config.name, inner.raft_id, received());
        rounds = if replaced { rounds + 1 } else { 0 };
        if rounds == REPLACED_ROUNDS {
            return inner
                .condemn("this node was replaced by a member with a different data directory");
        }
    }
}

/// A node that was removed while it was down cannot ask about that, because its certificate is refused.
fn stop_if_revoked(inner: &Inner, responses: &ProbeResults) {
    let mut errors = responses
        .iter()
        .filter_map(|(_, response)| response.as_ref().err());
    if errors.any(|error| error.message().contains(OWN_CERTIFICATE_REVOKED)) {
        inner.stop.trigger(
            "this node was removed from the store or replaced, and its certificate is revoked; disable its \
             service, or give it a new certificate",
        );
    }
}

/// Probes all other nodes, compares their logs with this one, and reports a cluster that has replaced this node's.
/// Responses from other clusters become errors, since their memberships do not concern this node and their logs must
/// never be mixed with its own.
pub(super) async fn probe_others(inner: &Inner) -> ProbeResults {
    let mut responses = query_all(&inner.channels).await;
    stop_if_revoked(inner, &responses);

    let own = inner.lineage().cluster_id;
    for (node, response) in &mut responses {
        let theirs = response
            .as_ref()
            .ok()
            .and_then(|response| response.lineage.clone())
            .unwrap_or_default();
        // A cluster ID of 0 is not known yet, so it contradicts no other.
        if own != 0 && ![0, own].contains(&theirs.cluster_id) {
            *response = Err(Status::unavailable("it belongs to another cluster"));
            if theirs.predecessors.contains(&own) {
                inner
                    .successor
                    .send_replace(Some((theirs.clone(), node.clone())));
            }
        }

        if let Ok(response) = response
            && let Some(position) = response.position
            && (own != 0 && own == theirs.cluster_id || lists(response, inner.raft_id))
        {
            standing::hear(inner, &node.name, position).await;
        }
    }
    responses
}

fn lists(response: &v1::RaftProbeAnswer, raft_id: u64) -> bool {
    let mut members = response.membership.iter().flat_map(|all| &all.members);
    members.any(|member| member.raft_id == raft_id)
}

/// If `response` claims that `name` was removed, returns the leader, which alone can confirm that.
fn leader_if_removed<'a>(
    name: &str,
    response: &'a v1::RaftProbeAnswer,
) -> Option<&'a v1::RaftMember> {
    let is_member = response
        .membership
        .as_ref()?
        .members
        .iter()
        .any(|member| member.name == name);
    let is_removed = !is_member && response.removed.iter().any(|removed| removed == name);
    if is_removed {
        response.leader.as_ref()
    } else {
        None
    }
}

/// Handles an RPC addressed to an earlier incarnation of this node, which shows that the caller's cluster has a
/// member with this name.
pub(crate) fn handle_stale_call(inner: &Inner, call: &v1::RaftCall) {
    let status = metrics::current(&inner.raft);
    if !status.is_voter() {
        inner
            .channels
            .roster()
            .record_caller(&call.from_name, &call.from_address);
    } else if status.members.len() == 1 && inner.lineage().predecessors.is_empty() {
        // This node has lost its data and bootstrapped a cluster of its own.
        standing::record_fork(inner, &call.from_name);
    }
}

/// Whether a majority of voters report a membership in which another incarnation replaces this node. Such a
/// membership is committed or will be.
fn is_replaced<'a>(
    name: &str,
    raft_id: u64,
    responses: impl Iterator<Item = &'a v1::RaftProbeAnswer>,
) -> bool {
    let mut votes = 0;
    let mut needed = usize::MAX;
    for response in responses {
        let Some(membership) = &response.membership else {
            continue;
        };
        let Some(voters) = membership.configs.last().map(|voters| &voters.raft_ids) else {
            continue;
        };
        let is_listed = membership
            .members
            .iter()
            .any(|member| member.raft_id == raft_id);
        let has_successor = membership
            .members
            .iter()
            .any(|member| member.name == name && voters.contains(&member.raft_id));
        if has_successor && !is_listed && voters.contains(&response.raft_id) {
            votes += 1;
            needed = needed.min(voters.len() / 2 + 1);
        }
    }
    votes >= needed
}

enum Round {
    Progress,
    Wait(String),
    /// The reported leader is another incarnation of this node.
    NameConflict,
}

async fn probe_round(inner: &Inner) -> Result<Round, String> {
    let responses = probe_others(inner).await;
    let refused: Vec<String> = responses
        .iter()
        .filter_map(|(node, response)| match response {
            Err(status)
                if matches!(
                    status.code(),
                    Code::FailedPrecondition | Code::PermissionDenied
                ) =>
            {
                Some(format!("{node} rejected this node: {}", status.message()))
            }
            _ => None,
        })
        .collect();

    // A single refusing node may itself be misconfigured, so give up only if all refuse.
    let accepted = responses
        .iter()
        .filter(|(_, response)| response.is_ok())
        .count();
    if accepted == 0
        && let Some(first) = refused.first()
        && refused.len() == responses.len()
    {
        return Err(first.clone());
    }

    let formation = &inner.config.formation;
    let formed = responses
        .iter()
        .filter_map(|(node, response)| match response {
            Ok(response) if may_join(formation, response) => Some((node, response)),
            _ => None,
        });
    // Prefer a node that has a leader to one that is partitioned.
    let formed =
        formed.max_by_key(|(_, response)| (response.leader.is_some(), incarnation_of(response)));

    match formed {
        Some((node, response)) => join_existing(inner, node, response).await,
        None => bootstrap_or_wait(inner, &responses, &refused).await,
    }
}

/// Whether a response comes from a cluster that this node should join.
fn may_join(formation: &Formation, response: &v1::RaftProbeAnswer) -> bool {
    match formation {
        // The cluster being replaced may still be running.
        Formation::Planned { incarnation, .. } => {
            response.leader.is_some() && incarnation_of(response) >= *incarnation
        }
        _ => !response.blank,
    }
}

fn incarnation_of(response: &v1::RaftProbeAnswer) -> u32 {
    response
        .lineage
        .as_ref()
        .map_or(0, |lineage| lineage.incarnation)
}

/// Handles the response of a member of an existing cluster.
async fn join_existing(
    inner: &Inner,
    node: &NodeAddress,
    response: &v1::RaftProbeAnswer,
) -> Result<Round, String> {
    let membership = response.membership.as_ref();
    let is_voter = membership.is_some_and(|all| {
        all.configs
            .iter()
            .any(|voters| voters.raft_ids.contains(&inner.raft_id))
    });
    if is_voter {
        return Ok(Round::Wait(
            "this node is a member, but the leader has not contacted it yet".into(),
        ));
    }

    let Some(leader) = &response.leader else {
        return Ok(Round::Wait(format!(
            "{node} is a member, but has no leader. Start a quorum of nodes with their existing data \
             directories. If those are lost, leave the frontends running and run `leasehold recover`"
        )));
    };
    if leader.name == inner.config.name {
        // A request to the leader's name would reach this node itself.
        return Ok(Round::NameConflict);
    }
    request_join(inner, leader).await
}

/// Sends a join request to the leader. An error is fatal for this node.
async fn request_join(inner: &Inner, leader: &v1::RaftMember) -> Result<Round, String> {
    if inner.is_stopping.load(Ordering::Relaxed) {
        return Ok(Round::Progress);
    }

    let leader = NodeAddress {
        name: leader.name.clone(),
        address: leader.address.clone(),
    };
    let request = v1::RaftJoinRequest {
        cluster: inner.config.cluster.clone(),
        node: Some(v1::RaftMember {
            raft_id: inner.raft_id,
            name: inner.config.name.clone(),
            address: inner.channels.inner.address.clone(),
        }),
        has_data: inner
            .raft
            .is_initialized()
            .await
            .map_err(|error| error.to_string())?,
    };

    let response = async {
        let mut client = inner.channels.client(&leader)?;
        client.join(request).await.map(tonic::Response::into_inner)
    };
    let response = tokio::time::timeout(JOIN_TIMEOUT, response)
        .await
        .unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));

    match response.map(|response| response.outcome) {
        Ok(Some(Outcome::Joined(_))) => {
            tracing::info!(event = "joined", "this node has joined the cluster");
            Ok(Round::Progress)
        }
        Ok(Some(Outcome::Learning(_))) => Ok(Round::Progress),
        Ok(Some(Outcome::Refused(reason))) => Err(format!("{leader} rejected this node: {reason}")),
        Ok(Some(Outcome::Removed(_))) => {
            inner.mark_unusable(startup::REMOVED);
            Err(StartError::Removed.to_string())
        }
        Ok(Some(Outcome::Retry(reason))) => Ok(Round::Wait(format!("{leader}: {reason}"))),
        Ok(Some(Outcome::Redirect(_)) | None) => {
            Ok(Round::Wait(format!("{leader} is not the leader")))
        }
        Err(status) => Ok(Round::Wait(format!("{leader}: {}", status.message()))),
    }
}

/// Called when no other node reports a cluster to join.
async fn bootstrap_or_wait(
    inner: &Inner,
    responses: &ProbeResults,
    refused: &[String],
) -> Result<Round, String> {
    let initialized = inner
        .raft
        .is_initialized()
        .await
        .map_err(|error| error.to_string())?;
    if initialized {
        let members = metrics::current(&inner.raft).members;
        let voters: Vec<_> = members.iter().filter(|member| member.voter).collect();
        return Ok(Round::Wait(match voters[..] {
            [only] => format!(
                "{} has the only vote, and is unreachable; start that node",
                only.node
            ),
            _ => "no other member is reachable".into(),
        }));
    }

    let (founders, is_planned) = match &inner.config.formation {
        Formation::JoinOnly { advice } => return Ok(Round::Wait(advice.clone())),
        Formation::Listed { .. } => (&inner.config.members, false),
        Formation::Planned { members, .. } => (members, true),
    };
    let first = founders.first().map_or("", |node| node.name.as_str());
    let is_first = first == inner.config.name;

    let mut members = BTreeMap::new();
    for (node, response) in responses {
        let founder = founders.iter().find(|founder| founder.name == node.name);
        match founder {
            None if is_planned => continue,
            // The address in the node file may be out of date.
            Some(founder) if response.is_err() && founder != node => {
                inner
                    .channels
                    .detect_move(&founder.name, &founder.address)
                    .await;
            }
            _ => {}
        }

        // An unreachable node may belong to an existing cluster. Bootstrapping without it could create a second one.
        let Ok(response) = response else {
            let why = refused.first().cloned().unwrap_or_else(|| {
                format!("{node} is unreachable; bootstrapping a cluster requires all known nodes")
            });
            return Ok(Round::Wait(why));
        };
        if founder.is_none() {
            continue;
        }

        if is_first && response.name != node.name {
            return Err(format!(
                "the node at {} is `{}`, not `{}`; correct the list of store nodes",
                node.address, response.name, node.name
            ));
        }
        if response.plan != inner.config.formation.plan() {
            return Ok(Round::Wait(plans_differ(
                &inner.config.formation,
                node,
                &response.plan,
            )));
        }
        if !response.blank {
            return Ok(Round::Wait(format!(
                "{node} has started to bootstrap the cluster"
            )));
        }
        members.insert(response.raft_id, node.clone());
    }

    if !is_first {
        return Ok(Round::Wait(format!(
            "`{first}` will bootstrap the cluster when all listed nodes are reachable"
        )));
    }

    if let Some(own) = inner.config.own_address() {
        members.insert(inner.raft_id, own.clone());
    }
    if members.len() != founders.len() {
        return Err(
            "two entries in the list of store nodes refer to the same node; correct the list"
                .into(),
        );
    }

    tracing::info!(
        event = "founding",
        members = members.len(),
        "bootstrapping the cluster"
    );
    match inner.raft.initialize(members).await {
        Ok(()) => Ok(Round::Progress),
        Err(error) => {
            tracing::debug!(%error, "bootstrap failed");
            Ok(Round::Wait(
                "another node has already bootstrapped the cluster".into(),
            ))
        }
    }
}

fn plans_differ(own: &Formation, node: &NodeAddress, theirs: &str) -> String {
    if matches!(own, Formation::Planned { .. }) {
        return format!(
            "{node} has not received the plan for the new cluster. If this persists, run `leasehold recover`"
        );
    }
    let [ours, theirs] = [own.plan(), theirs].map(|plan| {
        if plan.is_empty() {
            "would bootstrap an empty cluster"
        } else {
            plan
        }
    });
    format!(
        "this node {ours}, but {node} {theirs}. Start all nodes with the same export and options, or run \
         `leasehold recover`"
    )
}

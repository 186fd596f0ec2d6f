//! How a node finds its cluster or founds it, and how it notices that it has lost its place there.
//!
//! Owns: the loop of a node that does not vote yet. The node asks all others, then founds the cluster, joins it, or
//! waits. A node that votes asks them once, so that they learn where it is reached, and then only when it hears no
//! leader. Does not know: what the leader does with a node that joins (`join`). Inputs: the listed members, and their
//! answers. Outputs: a membership in which this node votes, or the reason to stop. Invariants: only the first listed
//! node founds, and only when *all* others that it knows say that they are blank. A node that lists only itself first
//! waits whether a leader calls it. So a node that lost its disk founds no second cluster beside the first. A node whose
//! disk was wiped never uses its old Raft id again: it joins as a new incarnation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto::v1::raft_join_answer::Outcome;
use tonic::{Code, Status};

use super::config::NodeAddress;
use super::error::StartError;
use super::node::Inner;
use super::probe::{Answers, ask_all};
use super::replicated::Replicated;
use super::{metrics, opening};

/// How long a node that lists only itself waits for a call before it founds. A leader tries at least once a second.
const CALLED_WITHIN: Duration = Duration::from_millis(1_400);
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// How often in a row the others must say that a node with this node's own name leads, before this is believed. Eight
/// times take four and a half seconds, twice as long as the others need to notice that a leader has died.
const NAME_LEADS_TURNS: u32 = 8;
/// How often in a row the others must say that this node was replaced.
const REPLACED_TURNS: u32 = 2;

/// Runs until the node stops.
pub(crate) async fn run<R: Replicated>(inner: Arc<Inner<R>>) {
    while inner.stop.reason().is_none() {
        find_cluster(&inner).await;
        keep_place(&inner).await;
    }
}

/// Runs until this node votes, or stops for a reason that another attempt cannot remove.
async fn find_cluster<R: Replicated>(inner: &Inner<R>) {
    let mut pause = FIRST_PAUSE;
    let mut said = String::new();
    let mut name_leads = 0;
    // The cluster may have grown since this node's list was written.
    let began = Instant::now();
    while began.elapsed() < CALLED_WITHIN
        && inner.channels.roster().others().is_empty()
        && !metrics::now(&inner.raft).is_voter()
    {
        tokio::time::sleep(FIRST_PAUSE).await;
    }
    // There is no time limit, on purpose: a node waits for its cluster as long as it takes.
    while !metrics::now(&inner.raft).is_voter() {
        let turn = turn(inner).await;
        name_leads = if matches!(turn, Ok(Turn::NameLeads)) { name_leads + 1 } else { 0 };
        match turn {
            Ok(Turn::NameLeads) if name_leads < NAME_LEADS_TURNS => {}
            Ok(Turn::NameLeads) => {
                let name = &inner.config.name;
                inner.stop.because(format!(
                    "the name `{name}` is in use by a running node, the current leader; rename this node \
                     or stop the other one"
                ));
                return;
            }
            Ok(Turn::Progress) => pause = FIRST_PAUSE,
            Ok(Turn::Wait(why)) => {
                if why != said {
                    tracing::info!(event = "waiting_for_cluster", %why, "waiting for the store cluster");
                    said = why;
                }
            }
            Err(reason) => {
                inner.stop.because(reason);
                return;
            }
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// Watches whether another incarnation has taken this node's place. That is so if the node was replaced, and then got
/// its former data folder back. By its own log it still votes, but no leader speaks to it any more.
///
/// Returns if this node does not vote any more: the entry that let it vote was never committed, and it has to join
/// anew.
async fn keep_place<R: Replicated>(inner: &Inner<R>) {
    // The others may still have a former address of this node. They call it at the present one from now on.
    ask_all(&inner.channels).await;
    let mut turns = 0;
    while metrics::now(&inner.raft).is_voter() {
        tokio::time::sleep(LONGEST_PAUSE).await;
        let answers = if inner.leader_lost.load(Ordering::Relaxed) {
            ask_all(&inner.channels).await
        } else {
            Vec::new()
        };
        let heard = || answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
        if let Some(leader) = heard().find_map(|answer| leader_without(&inner.config.name, answer))
            && let Err(reason) = ask_to_join(inner, leader).await
        {
            return inner.stop.because(reason);
        }
        let is_lost = is_replaced(&inner.config.name, inner.raft_id, heard());
        turns = if is_lost { turns + 1 } else { 0 };
        if turns == REPLACED_TURNS {
            return inner.condemn("this node was replaced by a member with a different data directory");
        }
    }
}

/// The leader that a node names, if it says that this name was removed. Only the leader can confirm that.
fn leader_without<'a>(name: &str, answer: &'a v1::RaftProbeAnswer) -> Option<&'a v1::RaftMember> {
    let is_member = answer.membership.as_ref()?.members.iter().any(|member| member.name == name);
    answer.leader.as_ref().filter(|_| !is_member && answer.removed.iter().any(|removed| removed == name))
}

/// Takes note of a call that was meant for an earlier incarnation of this node: the caller's cluster has its name.
pub(super) fn called_in_vain<R: Replicated>(inner: &Inner<R>, call: &v1::RaftCall) {
    let now = metrics::now(&inner.raft);
    if !now.is_voter() {
        inner.channels.roster().called_by(&call.from_name, &call.from_address);
    } else if now.members.len() == 1 {
        let caller = &call.from_name;
        // Log reference: This node bootstrapped a separate cluster, but another cluster with the same name
        // treats it as a member. Stop this node, empty its data directory, and list the existing members in
        // its node file. If this node's cluster is the correct one, stop the node that is contacting it
        // instead.
        tracing::error!(
            event = "second_cluster",
            "this node bootstrapped a separate cluster, but {caller} is contacting it as a member of \
             another. Stop this node, empty its data directory, and list {caller} in its node file. If this \
             node's cluster is the correct one, stop {caller} instead"
        );
    }
}

/// Whether most voters have a membership in which another incarnation has this node's place. Then it is committed, or
/// will be.
fn is_replaced<'a>(name: &str, raft_id: u64, answers: impl Iterator<Item = &'a v1::RaftProbeAnswer>) -> bool {
    let mut votes = 0;
    let mut needed = usize::MAX;
    for answer in answers {
        let Some(membership) = &answer.membership else { continue };
        let Some(voters) = membership.configs.last().map(|voters| &voters.raft_ids) else { continue };
        let is_listed = membership.members.iter().any(|member| member.raft_id == raft_id);
        let has_successor =
            membership.members.iter().any(|member| member.name == name && voters.contains(&member.raft_id));
        if has_successor && !is_listed && voters.contains(&answer.raft_id) {
            votes += 1;
            needed = needed.min(voters.len() / 2 + 1);
        }
    }
    votes >= needed
}

enum Turn {
    Progress,
    Wait(String),
    /// The others say that another incarnation of this node leads.
    NameLeads,
}

async fn turn<R: Replicated>(inner: &Inner<R>) -> Result<Turn, String> {
    let answers = ask_all(&inner.channels).await;
    let refused: Vec<String> = answers
        .iter()
        .filter_map(|(node, answer)| match answer {
            Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::PermissionDenied) => {
                Some(format!("{node} rejected this node: {}", status.message()))
            }
            _ => None,
        })
        .collect();
    // A single node that refuses this one may itself be wrong. The refusal counts only if all others refuse.
    let accepted = answers.iter().filter(|(_, answer)| answer.is_ok()).count();
    if accepted == 0
        && let Some(first) = refused.first()
        && refused.len() == answers.len()
    {
        return Err(first.clone());
    }
    let formed = answers.iter().filter_map(|(node, answer)| match answer {
        Ok(answer) if !answer.blank => Some((node, answer)),
        _ => None,
    });
    // One that hears a leader knows more than one that is cut off.
    let formed = formed.max_by_key(|(_, answer)| answer.leader.is_some());
    match formed {
        Some((node, answer)) => meet(inner, node, answer).await,
        None => found_or_wait(inner, &answers, &refused).await,
    }
}

/// Handles the answer of a node that belongs to a formed cluster.
async fn meet<R: Replicated>(
    inner: &Inner<R>,
    node: &NodeAddress,
    answer: &v1::RaftProbeAnswer,
) -> Result<Turn, String> {
    let membership = answer.membership.as_ref();
    let votes = membership
        .is_some_and(|all| all.configs.iter().any(|voters| voters.raft_ids.contains(&inner.raft_id)));
    if votes {
        return Ok(Turn::Wait("this node is a member, but the leader has not contacted it yet".into()));
    }
    let Some(leader) = &answer.leader else {
        return Ok(Turn::Wait(format!(
            "{node} is a member, but has no leader. Start a quorum of nodes with their existing data \
             directories. If those are lost, restore the cluster (see docs/guides/recovery.md)"
        )));
    };
    if leader.name == inner.config.name {
        // The leader cannot be asked: by this name, the node would reach itself.
        return Ok(Turn::NameLeads);
    }
    ask_to_join(inner, leader).await
}

/// Asks the leader for a place. The error is the reason why this node must stop.
async fn ask_to_join<R: Replicated>(inner: &Inner<R>, leader: &v1::RaftMember) -> Result<Turn, String> {
    let leader = NodeAddress { name: leader.name.clone(), address: leader.address.clone() };
    let (name, address) = (inner.config.name.clone(), inner.channels.inner.address.clone());
    let request = v1::RaftJoinRequest {
        cluster: inner.config.cluster.clone(),
        node: Some(v1::RaftMember { raft_id: inner.raft_id, name, address }),
        has_data: inner.raft.is_initialized().await.map_err(|error| error.to_string())?,
    };
    let answer = async {
        let mut client = inner.channels.client(&leader)?;
        client.join(request).await.map(tonic::Response::into_inner)
    };
    let answer = tokio::time::timeout(JOIN_TIMEOUT, answer)
        .await
        .unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
    match answer.map(|answer| answer.outcome) {
        Ok(Some(Outcome::Joined(_))) => {
            tracing::info!(event = "joined", "this node has joined the cluster");
            Ok(Turn::Progress)
        }
        Ok(Some(Outcome::Learning(_))) => Ok(Turn::Progress),
        Ok(Some(Outcome::Refused(reason))) => Err(format!("{leader} rejected this node: {reason}")),
        Ok(Some(Outcome::Removed(_))) => {
            inner.mark(opening::REMOVED);
            Err(StartError::Removed.to_string())
        }
        Ok(Some(Outcome::Retry(reason))) => Ok(Turn::Wait(format!("{leader}: {reason}"))),
        Ok(Some(Outcome::Redirect(_)) | None) => Ok(Turn::Wait(format!("{leader} is not the leader"))),
        Err(status) => Ok(Turn::Wait(format!("{leader}: {}", status.message()))),
    }
}

/// No other node knows of a formed cluster. Founds one, or waits.
async fn found_or_wait<R: Replicated>(
    inner: &Inner<R>,
    answers: &Answers,
    refused: &[String],
) -> Result<Turn, String> {
    let initialized = inner.raft.is_initialized().await.map_err(|error| error.to_string())?;
    if initialized {
        return Ok(Turn::Wait("no other member is reachable".into()));
    }
    let first = inner.config.members.first().map_or("", |node| node.name.as_str());
    if first != inner.config.name {
        return Ok(Turn::Wait(format!(
            "`{first}` will bootstrap the cluster when all listed nodes are reachable"
        )));
    }
    let mut members = BTreeMap::new();
    for (node, answer) in answers {
        let Ok(answer) = answer else {
            let why = refused.first().cloned().unwrap_or_else(|| {
                format!("{node} is unreachable; bootstrapping a cluster requires all known nodes")
            });
            return Ok(Turn::Wait(why));
        };
        if !inner.config.lists(&node.name) {
            continue;
        }
        if answer.name != node.name {
            return Err(format!(
                "the node at {} is `{}`, not `{}`; correct the list of store nodes",
                node.address, answer.name, node.name
            ));
        }
        members.insert(answer.raft_id, node.clone());
    }
    if let Some(own) = inner.config.own_address() {
        members.insert(inner.raft_id, own.clone());
    }
    if members.len() != inner.config.members.len() {
        return Err("two entries in the list of store nodes refer to the same node; correct the list".into());
    }
    tracing::info!(event = "founding", members = members.len(), "bootstrapping the cluster");
    match inner.raft.initialize(members).await {
        Ok(()) => Ok(Turn::Progress),
        Err(error) => {
            tracing::debug!(%error, "bootstrap failed");
            Ok(Turn::Wait("another node has already bootstrapped the cluster".into()))
        }
    }
}

//! Decides whether one of two voters can continue alone, without a restore (docs/design/safety.md#takeover).

use leasehold_proto::sabotage::{Mechanism, is_off};

use super::options::Options;
use super::source::Source;
use super::survey::{Node, Survey};

#[derive(Debug, PartialEq, Eq)]
pub struct Takeover {
    /// An index into the survey's nodes.
    pub survivor: usize,
    pub lost: String,
    pub lost_raft_id: u64,
}

/// Why the surviving log may lack committed entries.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoTakeover {
    #[error("the surviving node is not a voter, so the other has committed entries without it")]
    NoSurvivor,
    #[error("the store is running, and has lost data")]
    Running,
    #[error(
        "the store has {0} voters, so the others may have committed entries without the survivor"
    )]
    NotTwoVoters(usize),
    #[error("{0} has an unfinished membership change")]
    Unsettled(String),
    #[error(
        "it needs `--lost {0}`, which confirms that this node's data is gone and that it had not taken over"
    )]
    NotDeclaredLost(String),
    #[error("{0} shows that the surviving node has lost data")]
    Reverted(String),
}

/// A quorum of two voters is both of them, so each has every committed entry. A node with a damaged log does not start,
/// and is therefore not in the survey.
pub fn plan_takeover(
    survey: &Survey,
    sources: &[Source],
    options: &Options,
) -> Result<Takeover, NoTakeover> {
    let is_voter = |node: &Node| {
        node.voters()
            .any(|voter| voter.raft_id == node.state().raft_id)
    };
    let survivor = survey
        .nodes
        .iter()
        .position(is_voter)
        .ok_or(NoTakeover::NoSurvivor)?;
    let node = &survey.nodes[survivor];
    if survey.leader().is_some() || survey.is_split() {
        return Err(NoTakeover::Running);
    }

    let voters = node.voters().count();
    if !is_quorum_of_all(voters) {
        return Err(NoTakeover::NotTwoVoters(voters));
    }
    if !is_membership_settled(node) {
        return Err(NoTakeover::Unsettled(node.info.name.clone()));
    }
    if let Some(witness) = evidence_of_loss(survey, node, sources, options)
        && heeds_witnesses()
    {
        return Err(NoTakeover::Reverted(witness));
    }

    let other = node
        .voters()
        .find(|voter| voter.raft_id != node.state().raft_id)
        .ok_or(NoTakeover::NotTwoVoters(voters))?;
    if !options.lost.contains(&other.name) {
        return Err(NoTakeover::NotDeclaredLost(other.name.clone()));
    }
    Ok(Takeover {
        survivor,
        lost: other.name.clone(),
        lost_raft_id: other.raft_id,
    })
}

/// With more than two voters, the others may have committed entries without the survivor.
fn is_quorum_of_all(voters: usize) -> bool {
    voters == 2 || is_off(Mechanism::TakeoverOfTwo)
}

/// During a membership change, the other node may have completed it and committed without this one.
fn is_membership_settled(node: &Node) -> bool {
    node.info.is_membership_settled || is_off(Mechanism::TakeoverSettled)
}

/// Always true, except in a sabotage test.
fn heeds_witnesses() -> bool {
    !is_off(Mechanism::TakeoverEvidence)
}

/// Names something that has seen more than `node` has.
fn evidence_of_loss(
    survey: &Survey,
    node: &Node,
    sources: &[Source],
    options: &Options,
) -> Option<String> {
    let own = node.state();
    let is_ahead = |cluster_id: u64, index: u64| {
        // After a crash, a young cluster's ID may be only in the log, which is not applied without a leader.
        if cluster_id == own.cluster_id || cluster_id == 0 || own.cluster_id == 0 {
            index > own.last_index
        } else {
            !node.info.predecessors.contains(&cluster_id)
        }
    };

    if options.reverted {
        return Some("--reverted".to_owned());
    }
    if let Some(record) = node.status.data_loss.first() {
        return Some(record.frontend.clone());
    }
    for backup in sources.iter().filter(|source| source.is_backup) {
        if is_ahead(backup.id(), backup.header.applied_index) {
            return Some(backup.name.clone());
        }
    }

    for other in &survey.nodes {
        if is_ahead(other.state().cluster_id, other.state().applied_index) {
            return Some(other.info.name.clone());
        }

        let mut hellos = other.info.hellos.iter().flat_map(|seen| &seen.hello);
        if let Some(hello) = hellos.find(|hello| node.is_behind(hello)) {
            return Some(hello.frontend.clone());
        }
    }
    None
}

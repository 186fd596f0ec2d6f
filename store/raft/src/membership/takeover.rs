//! Makes one of two voters the only voter, without a quorum (docs/design/safety.md#takeover).
//!
//! The change is one log entry, which is written after Raft has stopped. A crash therefore leaves it either done or not
//! done. The other voter becomes a learner, so ordinary replication and `join` bring it back.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use leasehold_proto::v1;

use crate::inner::Inner;
use crate::metrics::{self, NodeRole};
use crate::types::{CommittedLeaderId, Entry, EntryPayload, LogId, Membership, Vote};

/// Even if this node was reverted unnoticed, its new entries must not share a term with the other's. Raft would take
/// them for the same entries.
const TERMS_SKIPPED: u64 = 1000;

/// A takeover that is carried out when the node shuts down.
#[derive(Debug)]
pub(crate) struct Takeover {
    /// The end of the log that the operator has inspected.
    last_index: u64,
    membership: Membership,
    lost: String,
    term: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("the node's state has changed since it was inspected; run the command again")]
pub struct StateChanged;

/// The voters in the log's last membership. Empty during joint consensus.
pub(crate) fn settled_voters(inner: &Inner) -> BTreeSet<u64> {
    let (membership, _) = metrics::membership_and_leader(&inner.raft);
    match membership.get_joint_config().as_slice() {
        [voters] => voters.clone(),
        _ => BTreeSet::new(),
    }
}

impl Takeover {
    pub(crate) fn prepare(inner: &Inner, lost: u64, last_index: u64) -> Result<Self, StateChanged> {
        let status = metrics::current(&inner.raft);
        let is_pair =
            lost != inner.raft_id && settled_voters(inner) == BTreeSet::from([inner.raft_id, lost]);
        if !is_pair || status.last_log != Some(last_index) {
            return Err(StateChanged);
        }

        let (membership, _) = metrics::membership_and_leader(&inner.raft);
        let nodes: BTreeMap<_, _> = membership
            .nodes()
            .map(|(id, node)| (*id, node.clone()))
            .collect();
        let voters = BTreeSet::from([inner.raft_id]);

        // If both nodes take over by mistake, their terms differ too.
        let skipped = if inner.raft_id < lost {
            TERMS_SKIPPED
        } else {
            2 * TERMS_SKIPPED
        };
        Ok(Self {
            last_index,
            lost: nodes.get(&lost).ok_or(StateChanged)?.name.clone(),
            membership: Membership::new(vec![voters], nodes).map_err(|_| StateChanged)?,
            term: status.term + skipped,
        })
    }

    /// Writes the entry, unless the log has grown because the other node is back. Raft must have stopped.
    pub(crate) async fn write(self, inner: &Inner) -> io::Result<()> {
        if inner.log.last().map(|id| id.index) != Some(self.last_index) {
            return Err(io::Error::other(StateChanged));
        }

        let roster = inner.channels.roster();
        roster.record_demoted(&self.lost);
        roster.save()?;

        let entry = Entry {
            log_id: LogId::new(CommittedLeaderId::new(self.term), self.last_index + 1),
            payload: EntryPayload::Membership(self.membership),
        };
        inner
            .log
            .append_unreplicated(&Vote::new(self.term, inner.raft_id), &entry)
            .await?;

        // Log reference: `leasehold recover --lost` has made this node the only voter. The other node becomes a voter
        // again when it returns. Do not take over on that node too.
        tracing::warn!(
            event = "taken_over",
            "this node is the only voter until {} returns",
            self.lost
        );
        Ok(())
    }
}

/// Whether this node is the only voter, and the sender one of its learners. That node may still regard itself as a
/// voter, but must neither start an election nor overwrite this log.
pub(crate) fn is_demoted(inner: &Inner, sender: u64) -> bool {
    let membership = metrics::latest_membership(&inner.raft);
    let membership = membership.membership();
    membership.voter_ids().eq([inner.raft_id]) && membership.get_node(&sender).is_some()
}

/// Records a node of this cluster that leads a quorum of its own. Each side has then demoted the other.
pub(crate) fn detect_split(inner: &Inner, response: &v1::RaftProbeAnswer) {
    let status = metrics::current(&inner.raft);
    let own = settled_voters(inner);
    let mut theirs = response
        .membership
        .iter()
        .flat_map(|all| &all.configs)
        .flat_map(|voters| &voters.raft_ids);

    let is_learner = status
        .members
        .iter()
        .any(|member| member.raft_id == response.raft_id && !member.voter);
    let is_disjoint = !own.is_empty() && theirs.all(|voter| !own.contains(voter));
    let is_split =
        status.role == NodeRole::Leader && is_learner && is_disjoint && response.has_quorum;

    if is_split && inner.rival.set(response.name.clone()).is_ok() {
        // Log reference: `leasehold recover --lost` was run on both machines, so addresses may have been assigned
        // twice. Both nodes keep their data and refuse frontends. Leave the frontends running and run
        // `leasehold recover`.
        tracing::error!(
            event = "split_brain",
            "{} has taken over too; refusing frontends. Leave them running and run `leasehold recover`",
            response.name
        );
    }
}

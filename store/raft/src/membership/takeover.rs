//! Makes one of two voters the only voter, without a quorum (docs/design/safety.md#takeover).
//!
//! The change is one log entry, which is written after Raft has stopped. A crash therefore leaves it either done or not
//! done. The other voter becomes a learner, so ordinary replication and `join` bring it back.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::lone_voter;
use crate::inner::Inner;
use crate::metrics;
use crate::types::{CommittedLeaderId, Entry, EntryPayload, LogId, Membership, Vote};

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

        Ok(Self {
            last_index,
            lost: nodes.get(&lost).ok_or(StateChanged)?.name.clone(),
            membership: Membership::new(vec![voters], nodes).map_err(|_| StateChanged)?,
            term: lone_voter::unused_term(status.term),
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

        // Log reference: The witness or `leasehold recover --lost` has made this node the only voter. The other node
        // becomes a voter again when it returns. Do not take over on that node too.
        tracing::warn!(
            event = "taken_over",
            "this node is the only voter until {} returns",
            self.lost
        );
        Ok(())
    }
}

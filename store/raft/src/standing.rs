//! Compares this node's log with what other nodes have committed (R11).
//!
//! Raft assumes that no node loses data. A reverted node breaks that assumption, as do two nodes that have both taken
//! over. Every call and every answer to a probe therefore carries the sender's position, and a node that lacks a
//! committed entry does not lead.

use leasehold_proto::v1;
use leasehold_store_core::election::{LogEnd, OwnLog, Standing, standing};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftState, ServerState};

use crate::codec;
use crate::election::log_end;
use crate::inner::Inner;
use crate::types::{LogId, Types};

pub(crate) fn own_position(inner: &Inner) -> v1::RaftPosition {
    v1::RaftPosition {
        committed: known_committed(inner).as_ref().map(codec::log_id_to),
        last: inner.log.last().as_ref().map(codec::log_id_to),
        is_forked: inner.rival.get().is_some(),
    }
}

fn known_committed(inner: &Inner) -> Option<LogId> {
    let receiver = inner.raft.metrics();
    let metrics = receiver.borrow_watched();
    metrics.local_committed.max(metrics.last_applied)
}

/// Whether a position can be accepted without asking Raft. That is the usual case, in which one leader has written the
/// last committed entries of both nodes.
pub(crate) fn is_in_step(inner: &Inner, theirs: &v1::RaftPosition) -> bool {
    let own_term = known_committed(inner).map(|id| id.leader_id.term);
    own_term == theirs.committed.map(|id| id.term)
}

/// Compares the position of another node of this cluster with this log, and acts on the result.
pub(crate) async fn hear(inner: &Inner, name: &str, theirs: v1::RaftPosition) -> Standing {
    let own_id = inner.raft_id;
    let compared = inner
        .raft
        .with_raft_state(move |state| compare_position(state, own_id, theirs))
        .await;
    // An error means that the node is stopping.
    let Ok(Some((standing, entry))) = compared else {
        return Standing::Current;
    };

    match standing {
        Standing::Current => {}
        Standing::Behind => inner.channels.election().record_lacking(name, entry.index),
        Standing::Forked => record_fork(inner, name),
    }
    standing
}

fn compare_position(
    state: &RaftState<Types>,
    own_id: u64,
    theirs: v1::RaftPosition,
) -> Option<(Standing, LogId)> {
    let mut entry = theirs.committed.as_ref().map(codec::log_id_from);

    // Nobody can be ahead of a lone voter, and after a crash the other node may not know what it has committed.
    let last = theirs.last.as_ref().map(codec::log_id_from);
    if is_lone_voter(state, own_id) && last.as_ref() > state.log_ids.last() {
        entry = last;
    }

    let entry = entry?;
    match compare_entry(state, own_id, entry) {
        // That node will never send the entry.
        Standing::Behind if theirs.is_forked => Some((Standing::Forked, entry)),
        standing => Some((standing, entry)),
    }
}

/// Whether the leader of `term` sends entries in place of committed ones. Raft would take them for the same.
pub(crate) async fn is_contradicted(inner: &Inner, term: u64, mut entries: Vec<LogId>) -> bool {
    let own = log_end(known_committed(inner));
    entries.retain(|id| {
        let LogEnd { term, index } = log_end(Some(*id));
        term != own.term && (term < own.term || index <= own.index)
    });
    if entries.is_empty() {
        return false;
    }

    let own_id = inner.raft_id;
    let contradicts = move |state: &RaftState<Types>| {
        // Raft rejects a deposed leader, whose log may legitimately differ.
        term >= state.vote_ref().leader_id.term
            && entries
                .iter()
                .any(|id| compare_entry(state, own_id, *id) == Standing::Forked)
    };
    inner.raft.with_raft_state(contradicts).await == Ok(true)
}

fn compare_entry(state: &RaftState<Types>, own_id: u64, entry: LogId) -> Standing {
    let has_entry = match state.log_ids.purged() {
        Some(purged) if entry.index < purged.index => entry < *purged,
        _ => state.log_ids.get(entry.index) == Some(entry),
    };

    let is_alone = is_lone_voter(state, own_id);
    let committed = if is_alone {
        state.log_ids.last()
    } else {
        state.local_committed()
    };

    let own = OwnLog {
        committed: log_end(committed.copied()),
        has_entry,
        leads_alone: is_alone && state.server_state == ServerState::Leader,
    };
    standing(own, log_end(Some(entry)))
}

fn is_lone_voter(state: &RaftState<Types>, own_id: u64) -> bool {
    let membership = state.membership_state.effective().membership();
    membership.voter_ids().eq([own_id])
}

/// From now on, this node refuses frontends and other nodes' logs.
pub(crate) fn record_fork(inner: &Inner, rival: &str) {
    if inner.rival.set(rival.to_owned()).is_ok() {
        // Log reference: Two store nodes have committed different entries, because one was reverted or started empty
        // and then led, or both took over. Addresses may have been assigned twice. The node keeps its data and refuses
        // frontends. Leave the frontends running and run `leasehold recover`.
        tracing::error!(
            event = "split_brain",
            "this node and {rival} have committed different entries; refusing frontends. Leave them running and run \
             `leasehold recover`"
        );
    }
}

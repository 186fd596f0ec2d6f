//! Starts a node that is the only voter in its log (R11).
//!
//! Such a node needs nobody's vote, so nothing in Raft stops it from leading with an outdated log. It may have been
//! reverted to a time before the cluster grew, or before the other node returned from a takeover.

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::VoteRequest;

use super::formation::probe_others;
use crate::inner::Inner;
use crate::metrics;
use crate::types::Vote;

/// Leaders and candidates retry at least once a second, and so does neighbour discovery.
const LISTEN_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const TERMS_SKIPPED_MIN: u64 = 1000;
const TERMS_SKIPPED_RANDOM: u32 = 1 << 20;
/// No node has this Raft ID.
const NOBODY: u64 = u64::MAX;

pub(crate) fn is_lone_voter(inner: &Inner) -> bool {
    let stored = metrics::latest_membership(&inner.raft);
    stored.membership().voter_ids().eq([inner.raft_id])
}

/// A term in which to write entries without another node's vote. If this node was reverted, they must not share a term
/// with the entries that it has forgotten, because Raft would take them for the same.
pub(super) fn unused_term(current: u64) -> u64 {
    let random = getrandom::u32().unwrap_or_default() % TERMS_SKIPPED_RANDOM;
    current + TERMS_SKIPPED_MIN + u64::from(random)
}

/// Enables elections. A lone voter first listens for other nodes, and follows them if they are ahead.
pub(crate) async fn enable_elections(inner: Arc<Inner>) {
    if is_lone_voter(&inner) {
        tokio::join!(probe_others(&inner), tokio::time::sleep(LISTEN_TIME));
    }
    while is_lone_voter(&inner) && !may_lead(&inner) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    // These calls fail only if the node is stopping.
    if is_lone_voter(&inner) {
        let term = unused_term(metrics::current(&inner.raft).term);
        let request = VoteRequest::new(Vote::new(term, NOBODY), inner.log.last());
        let _ = inner.raft.vote(request).await;
        let _ = inner.raft.trigger().elect(false).await;
    }
    inner.raft.runtime_config().elect(true);
}

fn may_lead(inner: &Inner) -> bool {
    let last = inner.log.last();
    let election = inner.channels.election();
    inner.rival.get().is_none() && election.allows_lone_voter(last)
}

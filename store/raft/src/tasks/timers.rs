//! Sends heartbeats when they are due, and runs openraft's ticker only while an election may be.
//!
//! The ticker polls both timers five times per heartbeat interval, which would be most of a quiet node's wake-ups. It
//! also sends heartbeats to followers that are acknowledging entries anyway.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, ServerState};

use crate::clock::{self, RaftInstant};
use crate::inner::Inner;

/// Runs until the node stops.
pub(crate) async fn run(inner: Arc<Inner>) {
    let mut server = inner.raft.server_metrics();
    let started = RaftInstant::now();
    loop {
        let state = server.borrow_and_update().state;
        let quiet_until = match state {
            ServerState::Leader => Some(heartbeat_if_due(&inner).await),
            _ => lease_end(&inner, started).await,
        };
        inner.raft.runtime_config().tick(quiet_until.is_none());
        let pause = quiet_until.map_or(inner.config.timing.heartbeat, |until| {
            until - RaftInstant::now()
        });
        if let Ok(Err(_)) = tokio::time::timeout(clock::real(pause), server.changed()).await {
            return;
        }
    }
}

/// Sends heartbeats unless every follower has acknowledged a recent message. Returns when the next ones may be due.
async fn heartbeat_if_due(inner: &Inner) -> RaftInstant {
    let (now, interval) = (RaftInstant::now(), inner.config.timing.heartbeat);
    let oldest = {
        let receiver = inner.raft.metrics();
        let metrics = receiver.borrow_watched();
        let followers = metrics
            .heartbeat
            .iter()
            .flatten()
            .filter(|(id, _)| **id != inner.raft_id);
        followers
            .map(|(_, sent_at)| sent_at.as_deref().copied())
            .min()
            .flatten()
    };
    // A heartbeat that is nearly due is not worth another wake-up.
    if let Some(sent_at) = oldest.filter(|sent_at| now - *sent_at < interval * 9 / 10) {
        return sent_at + interval;
    }
    // Fails only when Raft has stopped, which is reported elsewhere.
    let _ = inner.raft.trigger().heartbeat().await;
    now + interval
}

/// When the leader's lease ends, if it is running. The election timeout starts only then. A vote that was loaded from
/// disk, before `started`, has no lease.
async fn lease_end(inner: &Inner, started: RaftInstant) -> Option<RaftInstant> {
    let contact = inner.raft.with_raft_state(|state| {
        if state.vote_ref().committed {
            state.vote_last_modified()
        } else {
            None
        }
    });
    let contact = contact.await.ok()?.filter(|at| *at > started)?;
    Some(contact + inner.config.timing.lease()).filter(|end| *end > RaftInstant::now())
}

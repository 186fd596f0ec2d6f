//! Purges the log by size. openraft counts only entries, and one entry may contain a thousand updates.
//!
//! The log is divided into segments of [`NodeConfig::keep_bytes`](crate::NodeConfig). The last full segment is kept
//! for lagging followers, up to `keep_entries` before the snapshot. The rest is purged, after a snapshot if
//! necessary. openraft's own purging is disabled, because it would move a pending target (see `next_purge`).
//!
//! A follower that is still receiving older entries or a snapshot delays the purge, but only until the log is full.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto_grpc::timer::next_tick;

use crate::inner::Inner;
use crate::metrics::{self, NodeMetrics, NodeRole};

/// The interval between checks while entries are applied, and otherwise.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the node stops. A snapshot may be postponed while another node is fetching one.
pub(crate) async fn run(inner: Arc<Inner>) {
    let trigger = inner.raft.trigger();
    let mut requested = None;
    let mut logged = None;
    let mut changes = inner.metrics.clone();

    // These calls fail only when Raft has stopped, which is reported elsewhere.
    loop {
        tokio::select! {
            () = next_tick(IDLE_INTERVAL) => {}
            Ok(()) = changes.changed() => next_tick(CHECK_INTERVAL).await,
        }
        changes.mark_unchanged();

        let status = metrics::current(&inner.raft);
        let upgraded_at = inner.channels.inner.upgrade.completed_at();
        let purgeable = inner.log.purgeable().max(upgraded_at);
        let is_full = inner.log.is_full();
        inner.channels.inner.fetches.set_log_full(is_full);

        // Entries can be purged only up to the last snapshot.
        if status.snapshot < purgeable && purgeable <= status.applied {
            let _ = trigger.snapshot().await;
        }

        let by_count = status
            .snapshot
            .and_then(|index| index.checked_sub(inner.config.keep_entries));
        let wanted = purgeable.min(status.snapshot).max(by_count);
        if let Some(upto) = next_purge(wanted, requested, status.purged) {
            requested = Some(upto);
            let _ = trigger.purge_log(upto).await;
            if is_full && status.role == NodeRole::Leader {
                let should_log = logged.replace(upto) != Some(upto);
                drop_slow_followers(&inner, &status, upto, should_log);
            }
        }
    }
}

/// Ends the append streams that hold up a purge. Raft then sends those followers a snapshot.
fn drop_slow_followers(inner: &Inner, status: &NodeMetrics, upto: u64, should_log: bool) {
    let slow = status
        .members
        .iter()
        .filter(|member| member.matched < Some(upto));
    inner
        .channels
        .inner
        .peers
        .too_slow
        .send_replace(slow.clone().map(|member| member.raft_id).collect());

    for member in slow.filter(|member| should_log && member.is_reachable()) {
        // Log reference: The Raft log reached its size limit while a follower still needed the oldest entries. The
        // follower receives a snapshot instead. If this recurs, check its disk and network bandwidth.
        tracing::warn!(
            event = "follower_too_slow",
            "{} cannot keep up with the log and will be sent a snapshot",
            member.node.name
        );
    }
}

/// A leader purges nothing until all replication streams have passed the last requested index. That index is
/// therefore kept until it is purged, since a slow follower would never reach a moving target. A leader deposed
/// meanwhile purges with its next snapshot.
fn next_purge(wanted: Option<u64>, requested: Option<u64>, purged: Option<u64>) -> Option<u64> {
    [requested, wanted]
        .into_iter()
        .find(|upto| purged < *upto)
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_stays_far_behind_does_not_keep_the_whole_log() {
        let mut requested = None;
        let mut purged = None;
        for last in 50..1000 {
            let wanted = last - 10;
            let follower = last - 50;
            requested = next_purge(Some(wanted), requested, purged).or(requested);
            if requested <= Some(follower) {
                purged = requested;
            }
            assert!(
                last - purged.unwrap_or(0) <= 100,
                "at {last}, {purged:?} are purged"
            );
        }
        assert_eq!(next_purge(purged, purged, purged), None);
    }
}

//! Purges the log by size. openraft counts only entries, and one entry may contain a thousand updates.
//!
//! The log is divided into segments of [`NodeConfig::keep_bytes`](crate::NodeConfig). The last full segment is kept
//! for lagging followers, up to `keep_entries` before the snapshot. The rest is purged, after a snapshot if
//! necessary. openraft's own purging is disabled, because it expects that the purge index never decreases.

use std::sync::Arc;
use std::time::Duration;

use crate::inner::Inner;
use crate::metrics;
use crate::replicated::Replicated;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until the node stops. A snapshot may be postponed while another node is fetching one.
pub(crate) async fn run<R: Replicated>(inner: Arc<Inner<R>>) {
    let trigger = inner.raft.trigger();
    let mut requested = None;
    // These calls fail only when Raft has stopped, which is reported elsewhere.
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (status, by_size) = (metrics::current(&inner.raft), inner.log.purgeable());
        if status.snapshot < by_size && by_size <= status.applied {
            let _ = trigger.snapshot().await;
        }
        let by_count = status.snapshot.and_then(|index| index.checked_sub(inner.config.keep_entries));
        if let Some(upto) = next_purge(by_size.min(status.snapshot).max(by_count), requested, status.purged) {
            requested = Some(upto);
            let _ = trigger.purge_log(upto).await;
        }
    }
}

/// A leader purges nothing until all replication streams have passed the last requested index. That index is
/// therefore kept until it is purged, since a slow follower would never reach a moving target. A leader deposed
/// meanwhile purges with its next snapshot.
///
/// Limitation: the log grows without bound while a follower keeps responding but falls further behind.
fn next_purge(wanted: Option<u64>, requested: Option<u64>, purged: Option<u64>) -> Option<u64> {
    [requested, wanted].into_iter().find(|upto| purged < *upto).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_stays_far_behind_does_not_keep_the_whole_log() {
        let (mut requested, mut purged) = (None, None);
        for last in 50..1000 {
            let (wanted, follower) = (last - 10, last - 50);
            requested = next_purge(Some(wanted), requested, purged).or(requested);
            if requested <= Some(follower) {
                purged = requested;
            }
            assert!(last - purged.unwrap_or(0) <= 100, "at {last}, {purged:?} are purged");
        }
        assert_eq!(next_purge(purged, purged, purged), None);
    }
}

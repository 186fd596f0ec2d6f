//! Purges the log. openraft would count only entries, and one entry may have a thousand updates.
//!
//! The log is cut into lengths of [`NodeConfig::keep_bytes`](super::NodeConfig). The last whole one stays, for followers
//! that are behind, unless it has more than `keep_entries` before the snapshot. The rest is purged, after a snapshot if
//! need be. openraft purges nothing by itself: it expects that the end of what is to be purged never moves back.

use std::sync::Arc;
use std::time::Duration;

use super::metrics;
use super::node::Inner;
use super::replicated::Replicated;

/// The time between two checks.
const PAUSE: Duration = Duration::from_millis(100);

/// Where the last two lengths end.
#[derive(Debug, Default)]
pub(super) struct Lengths {
    bytes_since_end: usize,
    last_end: Option<u64>,
    end_before: Option<u64>,
}

impl Lengths {
    pub(super) fn appended(&mut self, index: u64, bytes: usize, length: usize) {
        self.bytes_since_end += bytes;
        if self.bytes_since_end >= length {
            self.bytes_since_end = 0;
            self.end_before = self.last_end.replace(index);
        }
    }

    /// The last index that need not be kept.
    pub(super) fn surplus(&self) -> Option<u64> {
        self.end_before
    }
}

/// Runs until the node stops. A snapshot may be put off while another node fetches one.
pub(super) async fn run<R: Replicated>(inner: Arc<Inner<R>>) {
    let trigger = inner.raft.trigger();
    let mut asked = None;
    // The calls fail only when Raft has stopped, which is told elsewhere.
    loop {
        tokio::time::sleep(PAUSE).await;
        let (now, by_size) = (metrics::now(&inner.raft), inner.log.surplus());
        if now.snapshot < by_size && by_size <= now.applied {
            let _ = trigger.snapshot().await;
        }
        let by_count = now.snapshot.and_then(|index| index.checked_sub(inner.config.keep_entries));
        if let Some(upto) = next_purge(by_size.min(now.snapshot).max(by_count), asked, now.purged) {
            asked = Some(upto);
            let _ = trigger.purge_log(upto).await;
        }
    }
}

/// A leader purges nothing until every stream to a follower has passed the index that was asked for last. So that index
/// stays until it is purged: a slow follower would never reach one that moves on. A leader that is deposed meanwhile
/// purges with its next snapshot.
///
/// Limitation: the log grows without bound while a follower keeps responding but falls further behind.
fn next_purge(wanted: Option<u64>, asked: Option<u64>, purged: Option<u64>) -> Option<u64> {
    [asked, wanted].into_iter().find(|upto| purged < *upto).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_stays_far_behind_does_not_keep_the_whole_log() {
        let (mut asked, mut purged) = (None, None);
        for last in 50..1000 {
            let (wanted, follower) = (last - 10, last - 50);
            asked = next_purge(Some(wanted), asked, purged).or(asked);
            if asked <= Some(follower) {
                purged = asked;
            }
            assert!(last - purged.unwrap_or(0) <= 100, "at {last}, {purged:?} are purged");
        }
        assert_eq!(next_purge(purged, purged, purged), None);
    }
}

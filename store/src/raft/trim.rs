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
    // The calls fail only when Raft has stopped, which is told elsewhere.
    loop {
        tokio::time::sleep(PAUSE).await;
        let (now, by_size) = (metrics::now(&inner.raft), inner.log.surplus());
        if now.snapshot < by_size && by_size <= now.applied {
            let _ = trigger.snapshot().await;
        }
        let by_count = now.snapshot.and_then(|index| index.checked_sub(inner.config.keep_entries));
        if let Some(upto) = by_size.min(now.snapshot).max(by_count).filter(|upto| now.purged < Some(*upto)) {
            let _ = trigger.purge_log(upto).await;
        }
    }
}

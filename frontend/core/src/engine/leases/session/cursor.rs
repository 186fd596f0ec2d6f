//! Tracks how far the store's events have been applied and acknowledged (R2).

use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LogIndex;
use std::time::Duration;

/// Time between batches that carry only an acknowledgement.
const ACK_INTERVAL: Duration = Duration::from_millis(100);

/// Positions in the store's stream of events.
#[derive(Debug, Default)]
pub(super) struct EventCursor {
    /// All events up to this index were applied.
    pub(super) read: LogIndex,
    /// The highest event that may be acknowledged in the next batch, after all earlier updates.
    pub(super) acknowledgeable: LogIndex,
    /// The highest event that was acknowledged.
    pub(super) acknowledged: LogIndex,
    /// The last event whose acknowledgement the store waits for.
    pub(super) awaited: LogIndex,
    /// The number of events applied since the last batch was built.
    pub(super) since_batch: usize,
    /// When the last batch without updates was built.
    pub(super) last_empty_batch: Option<LocalTime>,
    /// A value that `read` had at least the safety margin ago.
    pub(super) read_before_margin: LogIndex,
    /// The next such value, and when it becomes old enough.
    next_sample: LogIndex,
    next_sample_at: LocalTime,
}

impl EventCursor {
    /// Advances `read_before_margin`, which lags by one to two margins.
    pub(super) fn sample(&mut self, now: LocalTime, margin: Duration) {
        if now >= self.next_sample_at {
            self.read_before_margin = self.next_sample;
            self.next_sample = self.read;
            self.next_sample_at = now + margin;
        }
    }

    /// When a batch is next due to acknowledge events that the store is waiting on.
    pub(super) fn ack_at(&self) -> Option<LocalTime> {
        if self.awaited.min(self.acknowledgeable) <= self.acknowledged {
            return None;
        }
        Some(
            self.last_empty_batch
                .map_or(LocalTime::ZERO, |at| at + ACK_INTERVAL),
        )
    }
}

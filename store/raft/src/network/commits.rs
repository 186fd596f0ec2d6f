//! Omits commit notifications while entries follow each other closely.
//!
//! openraft announces each commit in a request of its own, which doubles the messages and wake-ups per entry. Every
//! entry and heartbeat carries the commit index too, so an omission only delays when a follower applies the entry.
//! openraft matches responses to requests by log ID, and does not miss the response.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Notifications that are less than this far apart form a series.
const SERIES_GAP: Duration = Duration::from_millis(100);
/// The start of a series is sent, so that followers show occasional changes immediately.
const SENT_PER_SERIES: u32 = 8;

/// The requests without entries on one append stream.
#[derive(Default)]
pub(super) struct CommitNotifications {
    /// From the follower's last response. Its watchers, such as `leasehold routes`, must not be delayed.
    pub(super) is_watched: Arc<AtomicBool>,
    last: Option<Instant>,
    in_series: u32,
}

impl CommitNotifications {
    /// Whether to send a notification. The first is always sent, since it may be a probe that needs a response.
    pub(super) fn admit(&mut self, now: Instant) -> bool {
        let continues = self
            .last
            .replace(now)
            .is_some_and(|last| now < last + SERIES_GAP);
        self.in_series = if continues {
            self.in_series.saturating_add(1)
        } else {
            0
        };
        self.in_series < SENT_PER_SERIES || self.is_watched.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_start_of_a_series_is_sent_unless_the_follower_is_watched() {
        let mut notifications = CommitNotifications::default();
        let mut now = Instant::now();
        let is_watched = Arc::clone(&notifications.is_watched);
        let mut admit_after = |pause| {
            now += pause;
            notifications.admit(now)
        };
        assert!((0..SENT_PER_SERIES).all(|_| admit_after(SERIES_GAP / 2)));
        assert!((0..100).all(|_| !admit_after(SERIES_GAP / 2)));
        assert!((0..100).all(|_| admit_after(SERIES_GAP)));
        is_watched.store(true, Ordering::Relaxed);
        assert!((0..100).all(|_| admit_after(SERIES_GAP / 2)));
    }
}

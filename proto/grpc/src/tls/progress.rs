//! Timeouts that allow for a slow link. A response may be large, or queued behind other data, so a fixed limit would
//! start the same transfer again and again.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

/// When a transfer last advanced. Clones share that time.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Option<Instant>>>);

impl Progress {
    pub fn record(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// The time since which something that began at `start` has made no progress.
    #[must_use]
    pub fn idle_since(&self, start: Instant) -> Instant {
        let last = *self.0.lock();
        last.map_or(start, |last| last.max(start))
    }

    /// Waits for `future`. Returns `None` once there has been no progress for `limit`.
    pub async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        let mut since = Instant::now();

        loop {
            let deadline = since + limit;
            if let Ok(output) = timeout_at(deadline, &mut future).await {
                return Some(output);
            }

            // If the timer is late, this process was paused, and has yet to read what arrived in the meantime.
            let lateness = deadline.elapsed().min(limit);
            if let Ok(output) = timeout(lateness, &mut future).await {
                return Some(output);
            }

            let latest = self.idle_since(since);
            if latest == since {
                return None;
            }
            since = latest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_timeout_expires_only_after_progress_has_stopped() {
        let progress = Progress::default();
        let mut steps_left = 20;

        // Only an expiring timer causes this to be polled again.
        let transfer = std::future::poll_fn(|_| {
            if steps_left > 0 {
                steps_left -= 1;
                progress.record();
            }
            std::task::Poll::<()>::Pending
        });

        assert_eq!(
            progress.timeout(Duration::from_millis(5), transfer).await,
            None
        );
        assert_eq!(steps_left, 0);
    }

    #[tokio::test]
    async fn a_paused_process_gets_time_to_read_what_has_arrived() {
        let limit = Duration::from_millis(100);
        let response = async {
            // This blocks the runtime's only thread, and so its timers.
            std::thread::sleep(3 * limit);
            tokio::time::sleep(limit / 2).await;
        };

        assert_eq!(Progress::default().timeout(limit, response).await, Some(()));
    }
}

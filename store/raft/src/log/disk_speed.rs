//! Measures the latency of synced log writes and detects a hung disk.
//!
//! A hung disk returns no error, and heartbeats do not touch the disk. Without this check, a leader would stay in
//! place while nothing commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use leasehold_proto::histogram::Histogram;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Number of recent writes sampled.
const WINDOW: usize = 16;
/// Number of slowest samples ignored, since isolated stalls are not representative.
const OUTLIERS: usize = 2;
/// Minimum duration of a write before the disk counts as hung.
const HANG_THRESHOLD: Duration = Duration::from_secs(2);
/// On a slow disk, the threshold is this multiple of the typical latency.
const HANG_FACTOR: u32 = 10;

/// Metrics of the log's disk.
#[derive(Clone, Debug, Default)]
pub struct DiskMetrics {
    /// Latency of synced writes.
    pub writes: Histogram,
    /// Recent write latency, excluding outliers.
    pub typical: Duration,
    pub is_hung: bool,
}

/// Disk latency as observed by the log writer thread. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct DiskSpeed {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    origin: Instant,
    /// Start of the current write, in microseconds since `origin` plus one; 0 when idle.
    started: AtomicU64,
    recent: Mutex<Recent>,
    is_hung: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Recent {
    samples: [Duration; WINDOW],
    count: usize,
    all: Histogram,
}

impl Recent {
    fn add(&mut self, latency: Duration) {
        self.samples[self.count % WINDOW] = latency;
        self.all.add(latency);
        self.count = self.count.saturating_add(1);
    }

    fn typical(&self) -> Duration {
        let mut sorted = self.samples;
        let sorted = &mut sorted[..self.count.min(WINDOW)];
        sorted.sort_unstable();
        let index = sorted.len().saturating_sub(1 + OUTLIERS);
        sorted.get(index).copied().unwrap_or_default()
    }
}

impl DiskSpeed {
    pub(crate) fn new() -> Self {
        let shared = Shared {
            origin: Instant::now(),
            started: AtomicU64::new(0),
            recent: Mutex::default(),
            is_hung: watch::Sender::new(false),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Runs and times a write.
    pub(crate) fn time<T>(&self, write: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let since = started
            .saturating_duration_since(self.shared.origin)
            .as_micros();
        self.shared.started.store(
            u64::try_from(since).unwrap_or(u64::MAX - 1) + 1,
            Ordering::Relaxed,
        );

        let done = write();
        self.shared.started.store(0, Ordering::Relaxed);
        self.shared.recent.lock().add(started.elapsed());
        done
    }

    /// Recent write latency, excluding outliers.
    pub(crate) fn typical(&self) -> Duration {
        self.shared.recent.lock().typical()
    }

    pub(crate) fn metrics(&self) -> DiskMetrics {
        let recent = self.shared.recent.lock();
        DiskMetrics {
            writes: recent.all.clone(),
            typical: recent.typical(),
            is_hung: self.is_hung(),
        }
    }

    /// Elapsed time of the current write.
    pub(crate) fn pending(&self) -> Duration {
        match self.shared.started.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            started => self
                .shared
                .origin
                .elapsed()
                .saturating_sub(Duration::from_micros(started - 1)),
        }
    }

    /// Checks whether the disk is hung and notifies subscribers. If it is, returns for how long.
    pub(crate) fn check(&self) -> Option<Duration> {
        let pending = self.pending();
        let is_hung = pending > HANG_THRESHOLD.max(self.typical() * HANG_FACTOR);
        self.shared
            .is_hung
            .send_if_modified(|current| std::mem::replace(current, is_hung) != is_hung);
        is_hung.then_some(pending)
    }

    /// The result of the last check.
    pub(crate) fn is_hung(&self) -> bool {
        *self.shared.is_hung.borrow()
    }

    /// Subscribes to changes of `is_hung`.
    pub(crate) fn subscribe(&self) -> watch::Receiver<bool> {
        self.shared.is_hung.subscribe()
    }

    /// Waits until the disk is hung.
    pub(crate) async fn hung(&self) {
        let mut is_hung = self.subscribe();
        // The sender lives as long as `self`.
        let _ = is_hung.wait_for(|is_hung| *is_hung).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typical_latency_ignores_outliers() {
        let mut recent = Recent::default();
        assert_eq!(recent.typical(), Duration::ZERO);
        recent.add(Duration::from_millis(40));
        assert_eq!(recent.typical(), Duration::from_millis(40));
        (0..10).for_each(|_| recent.add(Duration::from_millis(3)));
        recent.add(Duration::from_secs(60));
        assert_eq!(recent.typical(), Duration::from_millis(3));
        (0..WINDOW).for_each(|_| recent.add(Duration::from_millis(200)));
        assert_eq!(
            recent.typical(),
            Duration::from_millis(200),
            "a disk that became slow"
        );
    }

    #[tokio::test]
    async fn hung_write_is_detected() {
        let disk_speed = DiskSpeed::new();
        assert_eq!(disk_speed.check(), None);
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let writing = disk_speed.clone();
        let writer = std::thread::spawn(move || writing.time(|| ended.recv()));
        let waiter = tokio::spawn({
            let disk_speed = disk_speed.clone();
            async move { disk_speed.hung().await }
        });
        let started = Instant::now();
        while disk_speed.check().is_none() {
            assert!(
                started.elapsed() < HANG_THRESHOLD * 10,
                "the hang was not detected"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(started.elapsed() > HANG_THRESHOLD / 2 && disk_speed.is_hung());
        waiter.await.unwrap();
        end.send(()).unwrap();
        writer.join().unwrap().unwrap();
        assert_eq!(disk_speed.check(), None);
        assert!(!disk_speed.is_hung());
    }
}

//! Scales Raft's timeouts to the slowest disk in the cluster, so that elections still succeed.
//!
//! All nodes must scale together: a candidate waits for its voters' disks, and a follower waits for heartbeats paced
//! by the leader's clock. Nodes report disk latency in requests and responses, but never forward a value received in
//! a request.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::clock;
use crate::config::Timing;
use crate::log::disk_speed::DiskSpeed;

/// Disk writes per election: the vote is written to two disks in sequence, and may wait for one write already in
/// progress.
const WRITES_PER_VOTE: u32 = 3;
const MAX_PERCENT: u32 = 20 * clock::NORMAL;
/// How long another node's report is valid.
const REPORT_TTL: Duration = Duration::from_secs(15);
/// Interval between warnings about a slow disk.
const WARN_INTERVAL: Duration = Duration::from_secs(600);

/// Sets the rate of Raft's clock from the cluster's disk latencies.
#[derive(Debug)]
pub(crate) struct TimeoutScaler {
    timing: Timing,
    speeds: Mutex<DiskSpeeds>,
}

#[derive(Debug, Default)]
struct DiskSpeeds {
    own: Duration,
    /// Each responding node's own write latency.
    from_responses: BTreeMap<String, (Duration, Instant)>,
    /// The highest write latency known to each caller.
    from_requests: BTreeMap<String, (Duration, Instant)>,
    warned_at: Option<Instant>,
}

fn slowest(reports: &BTreeMap<String, (Duration, Instant)>) -> Duration {
    let fresh = reports.values().filter(|(_, at)| at.elapsed() < REPORT_TTL);
    fresh.map(|(latency, _)| *latency).max().unwrap_or_default()
}

fn millis(latency: Duration) -> u32 {
    u32::try_from(latency.as_millis()).unwrap_or(u32::MAX)
}

impl TimeoutScaler {
    pub(crate) fn new(timing: Timing) -> Self {
        Self {
            timing,
            speeds: Mutex::default(),
        }
    }

    /// This node's write latency, sent in responses.
    pub(crate) fn own_ms(&self) -> u32 {
        millis(self.speeds.lock().own)
    }

    /// The highest write latency of this node and those that responded to it, sent in requests.
    pub(crate) fn slowest_ms(&self) -> u32 {
        let speeds = self.speeds.lock();
        millis(speeds.own.max(slowest(&speeds.from_responses)))
    }

    pub(crate) fn record_response(&self, node: &str, write_ms: u32) {
        let report = (Duration::from_millis(write_ms.into()), Instant::now());
        self.speeds
            .lock()
            .from_responses
            .insert(node.to_owned(), report);
    }

    pub(crate) fn record_request(&self, node: &str, slowest_ms: u32) {
        let report = (Duration::from_millis(slowest_ms.into()), Instant::now());
        self.speeds
            .lock()
            .from_requests
            .insert(node.to_owned(), report);
    }

    /// Samples the local disk and moves the clock one step towards the target rate. Steps are small, so that
    /// followers learn of the slowdown from heartbeats before timing out.
    pub(crate) fn adapt(&self, disk_speed: &DiskSpeed) {
        let target_percent = self.target_percent(disk_speed);
        let current = clock::percent();
        let next = if target_percent > current {
            target_percent.min(current + (current / 10).max(1))
        } else {
            // Shrink timeouts slowly, so that one fast write has no effect.
            target_percent.max(current - current / 50)
        };
        if next != current {
            clock::set_percent(next);
        }

        self.log_slow_disk(target_percent);
    }

    /// Sets the target rate immediately. Call it before contacting other nodes.
    pub(crate) fn init(&self, disk_speed: &DiskSpeed) {
        let target_percent = self.target_percent(disk_speed);
        clock::set_percent(target_percent.max(clock::percent()));
        self.log_slow_disk(target_percent);
    }

    fn target_percent(&self, disk_speed: &DiskSpeed) -> u32 {
        let mut speeds = self.speeds.lock();
        speeds.own = disk_speed.typical();
        percent_for(
            speeds
                .own
                .max(slowest(&speeds.from_responses))
                .max(slowest(&speeds.from_requests)),
            self.timing,
        )
    }

    /// Warns if the local disk is slow enough to require scaling, and logs its recovery.
    fn log_slow_disk(&self, target_percent: u32) {
        let mut speeds = self.speeds.lock();
        let own = percent_for(speeds.own, self.timing);

        if own > clock::NORMAL
            && speeds
                .warned_at
                .is_none_or(|at| at.elapsed() > WARN_INTERVAL)
        {
            speeds.warned_at = Some(Instant::now());
            let write_ms = speeds.own.as_millis();
            let silence = self.timing.silence;
            // Log reference: Disk writes are slow enough to delay the replacement of a failed leader. Move
            // the data directory to a faster or dedicated disk.
            tracing::warn!(
                event = "disk_slow",
                "the data directory's disk is slow: a synced write takes {write_ms} ms (expected at most \
                 {} ms), so replacing a failed leader takes {} ms instead of {} ms. Move the data directory \
                 to a faster or dedicated disk",
                self.timing.max_write_latency().as_millis(),
                (silence * target_percent / clock::NORMAL).as_millis(),
                silence.as_millis(),
            );
        } else if own == clock::NORMAL
            && speeds.warned_at.is_some_and(|at| at.elapsed() > REPORT_TTL)
        {
            speeds.warned_at = None;
            tracing::info!(
                event = "disk_fast_again",
                "the data directory's disk is fast enough again"
            );
        }
    }
}

impl Timing {
    /// The highest write latency that needs no scaling of timeouts.
    #[must_use]
    pub fn max_write_latency(self) -> Duration {
        self.vote() / WRITES_PER_VOTE
    }
}

fn percent_for(write: Duration, timing: Timing) -> u32 {
    let allowed = timing.max_write_latency().as_micros().max(1);
    let percent = write.as_micros().saturating_mul(clock::NORMAL.into()) / allowed;
    u32::try_from(percent)
        .unwrap_or(MAX_PERCENT)
        .clamp(clock::NORMAL, MAX_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_follow_the_slowest_disk_within_bounds() {
        let timing = Timing::default();
        let percent = |ms| percent_for(Duration::from_millis(ms), timing);
        assert_eq!((percent(0), percent(3), percent(50)), (100, 100, 100));
        assert_eq!(
            (percent(100), percent(400), percent(60_000)),
            (200, 800, MAX_PERCENT)
        );
        for ms in [60, 112, 300, 700] {
            // openraft times out RPCs after three quarters of their limit.
            let vote = timing.vote() * 3 / 4 * percent(ms) / clock::NORMAL;
            assert!(
                vote >= Duration::from_millis(ms * 2),
                "two writes of {ms} ms fit into a vote: {vote:?}"
            );
        }
    }

    #[test]
    fn latency_from_a_request_is_not_forwarded() {
        let scaler = TimeoutScaler::new(Timing::default());
        scaler.record_request("b", 300);
        assert_eq!((scaler.slowest_ms(), scaler.own_ms()), (0, 0));
        assert_eq!(scaler.target_percent(&DiskSpeed::new()), 600);
        scaler.record_response("c", 80);
        assert_eq!((scaler.slowest_ms(), scaler.own_ms()), (80, 0));
    }
}

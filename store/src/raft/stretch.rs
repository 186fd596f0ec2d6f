//! How far Raft's time-outs are stretched, so that an election succeeds where disks are slow.
//!
//! Owns: the slowest disk known in the cluster, the rate of Raft's clock that follows from it, and the log line about
//! it. Does not know: how a write is timed (`disk_speed`), and what the clock is used for (`clock`). Inputs: this
//! node's disk_speed, and what other nodes say of their disks in requests and answers. Outputs: the rate; log lines.
//! Why the slowest disk of all nodes counts: a candidate waits for the disks of the nodes that vote for it. A follower
//! waits for the leader's heartbeats, which are as rare as the leader's clock makes them. Invariant: a node never
//! passes on what it was told in a request.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::clock;
use super::config::Timing;
use super::disk_speed::DiskSpeed;

/// How many writes an election takes. The vote is written on two disks, one after the other, and has to wait for a
/// write that is already under way.
const WRITES_IN_A_VOTE: u32 = 3;
/// The largest rate to which time-outs are stretched.
const MOST: u32 = 20 * clock::NORMAL;
/// How long a report of another node counts.
const FRESH: Duration = Duration::from_secs(15);
/// The time between two log lines about a slow disk.
const SAY_AGAIN_AFTER: Duration = Duration::from_secs(600);

/// What is known of the cluster's disks.
#[derive(Debug)]
pub(crate) struct Stretch {
    timing: Timing,
    known: Mutex<DiskSpeeds>,
}

#[derive(Debug, Default)]
struct DiskSpeeds {
    own: Duration,
    /// From answers: how long a write takes on the node that answered.
    answered: BTreeMap<String, (Duration, Instant)>,
    /// From requests: how long a write takes on the slowest node that the caller knows.
    asked: BTreeMap<String, (Duration, Instant)>,
    said: Option<Instant>,
}

fn slowest(of: &BTreeMap<String, (Duration, Instant)>) -> Duration {
    let fresh = of.values().filter(|(_, at)| at.elapsed() < FRESH);
    fresh.map(|(span, _)| *span).max().unwrap_or_default()
}

fn millis(span: Duration) -> u32 {
    u32::try_from(span.as_millis()).unwrap_or(u32::MAX)
}

impl Stretch {
    pub(crate) fn new(timing: Timing) -> Self {
        Self { timing, known: Mutex::default() }
    }

    /// For answers: how long a write takes on this node, in milliseconds.
    pub(crate) fn own_ms(&self) -> u32 {
        millis(self.known().own)
    }

    /// For requests: how long a write takes on the slowest node that this one knows, in milliseconds.
    pub(crate) fn slowest_ms(&self) -> u32 {
        let known = self.known();
        millis(known.own.max(slowest(&known.answered)))
    }

    /// Notes how long a write takes on a node that answered.
    pub(crate) fn answered(&self, by: &str, write_ms: u32) {
        let told = (Duration::from_millis(write_ms.into()), Instant::now());
        self.known().answered.insert(by.to_owned(), told);
    }

    /// Notes how long a write takes on the slowest node that the caller knows.
    pub(crate) fn asked(&self, by: &str, slowest_ms: u32) {
        let told = (Duration::from_millis(slowest_ms.into()), Instant::now());
        self.known().asked.insert(by.to_owned(), told);
    }

    /// Measures this node's disk, and moves the clock one step towards the rate that fits. The steps are small, so that
    /// followers can learn from the heartbeats that these become rarer.
    pub(crate) fn adapt(&self, disk_speed: &DiskSpeed) {
        let wanted = self.wanted(disk_speed);
        let present = clock::percent();
        let next = match wanted {
            _ if wanted > present => wanted.min(present + (present / 10).max(1)),
            // Time-outs shrink slowly, so that one fast write changes nothing.
            _ => wanted.max(present - present / 50),
        };
        if next != present {
            clock::stretch_to(next);
        }
        self.tell(wanted);
    }

    /// Sets the fitting rate at once, before this node works with any other.
    pub(crate) fn begin(&self, disk_speed: &DiskSpeed) {
        let wanted = self.wanted(disk_speed);
        clock::stretch_to(wanted.max(clock::percent()));
        self.tell(wanted);
    }

    fn wanted(&self, disk_speed: &DiskSpeed) -> u32 {
        let mut known = self.known();
        known.own = disk_speed.usual();
        percent_for(known.own.max(slowest(&known.answered)).max(slowest(&known.asked)), self.timing)
    }

    /// Logs that time-outs are stretched because of this node's own disk, if that is so.
    fn tell(&self, wanted: u32) {
        let mut known = self.known();
        let own = percent_for(known.own, self.timing);
        if own > clock::NORMAL && known.said.is_none_or(|at| at.elapsed() > SAY_AGAIN_AFTER) {
            known.said = Some(Instant::now());
            let (write_ms, silence) = (known.own.as_millis(), self.timing.silence);
            // Log reference: Disk writes are slow enough to delay the replacement of a failed leader. Move
            // the data directory to a faster or dedicated disk.
            tracing::warn!(
                event = "disk_slow",
                "the data directory's disk is slow: a synced write takes {write_ms} ms (expected at most \
                 {} ms), so replacing a failed leader takes {} ms instead of {} ms. Move the data directory \
                 to a faster or dedicated disk",
                self.timing.write_allowed().as_millis(),
                (silence * wanted / clock::NORMAL).as_millis(),
                silence.as_millis(),
            );
        } else if own == clock::NORMAL && known.said.is_some_and(|at| at.elapsed() > FRESH) {
            known.said = None;
            tracing::info!(event = "disk_fast_again", "the data directory's disk is fast enough again");
        }
    }

    fn known(&self) -> std::sync::MutexGuard<'_, DiskSpeeds> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Timing {
    /// The longest write for which time-outs need no stretching.
    #[must_use]
    pub fn write_allowed(self) -> Duration {
        self.vote() / WRITES_IN_A_VOTE
    }
}

fn percent_for(write: Duration, timing: Timing) -> u32 {
    let allowed = timing.write_allowed().as_micros().max(1);
    let percent = write.as_micros().saturating_mul(clock::NORMAL.into()) / allowed;
    u32::try_from(percent).unwrap_or(MOST).clamp(clock::NORMAL, MOST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_outs_follow_the_slowest_disk_within_bounds() {
        let timing = Timing::default();
        let percent = |ms| percent_for(Duration::from_millis(ms), timing);
        assert_eq!((percent(0), percent(3), percent(50)), (100, 100, 100));
        assert_eq!((percent(100), percent(400), percent(60_000)), (200, 800, MOST));
        for ms in [60, 112, 300, 700] {
            // openraft has calls end after three quarters of their time.
            let vote = timing.vote() * 3 / 4 * percent(ms) / clock::NORMAL;
            assert!(vote >= Duration::from_millis(ms * 2), "two writes of {ms} ms fit into a vote: {vote:?}");
        }
    }

    #[test]
    fn what_was_told_in_a_request_is_not_passed_on() {
        let stretch = Stretch::new(Timing::default());
        stretch.asked("b", 300);
        assert_eq!((stretch.slowest_ms(), stretch.own_ms()), (0, 0));
        assert_eq!(stretch.wanted(&DiskSpeed::new()), 600);
        stretch.answered("c", 80);
        assert_eq!((stretch.slowest_ms(), stretch.own_ms()), (80, 0));
    }
}

//! The frontend's clocks. Apart from tokio's timers and the packet age computed in `receive`, nothing else in the
//! crate reads a clock.
//!
//! [`LocalTime`] comes from CLOCK_BOOTTIME, which keeps counting during suspend. It is monotonic and meaningful only
//! within this process. The wall clock is used only for logs and to detect jumps between the two clocks
//! (docs/design/safety.md#time).

use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::sys::time::TimeSpec;
use nix::time::{ClockId, clock_gettime};

/// The [`ClockPair::drift_since`] above which a pause is suspected (docs/design/safety.md#paused-machines).
pub const PAUSE_SUSPECTED_AFTER: Duration = Duration::from_secs(1);

/// The current monotonic time.
#[must_use]
pub fn now() -> LocalTime {
    let elapsed = read(ClockId::CLOCK_BOOTTIME);
    LocalTime::from_nanos(u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX))
}

/// Wall-clock time since the Unix epoch. For display only; no decision may depend on it.
#[must_use]
pub fn wall_time() -> Duration {
    read(ClockId::CLOCK_REALTIME)
}

/// The CPU time that this thread has used. For logs only.
pub(crate) fn thread_cpu_time() -> Duration {
    read(ClockId::CLOCK_THREAD_CPUTIME_ID)
}

/// Both clocks, read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockPair {
    /// The monotonic clock.
    pub local: LocalTime,
    /// Wall-clock time since the Unix epoch. Only for comparison with another `ClockPair`.
    pub wall: Duration,
}

impl ClockPair {
    /// Reads both clocks.
    ///
    /// Preemption between the readings would look like drift, so the wall clock is bracketed by two monotonic
    /// readings. If those are more than 10 ms apart, the sample is retried a few times.
    #[must_use]
    pub fn sample() -> Self {
        const GAP_MAX: Duration = Duration::from_millis(10);
        const TRIES: usize = 4;

        let mut pair = Self {
            local: LocalTime::ZERO,
            wall: Duration::ZERO,
        };
        for _ in 0..TRIES {
            pair.local = now();
            pair.wall = read(ClockId::CLOCK_REALTIME);
            if now().saturating_since(pair.local) <= GAP_MAX {
                break;
            }
        }
        pair
    }

    /// The absolute drift between the two clocks since `earlier`.
    #[must_use]
    pub(crate) fn drift_since(&self, earlier: &Self) -> Duration {
        let local = self.local.saturating_since(earlier.local);
        match self.wall.checked_sub(earlier.wall) {
            Some(wall) => wall.abs_diff(local),
            // The wall clock was set back.
            None => local.saturating_add(earlier.wall - self.wall),
        }
    }
}

/// Reads a clock, clamping negative seconds to zero.
fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock)
        .expect("Linux has had both clocks since 2.6.39, and the pointer is nix's own");
    to_duration(time)
}

fn to_duration(time: TimeSpec) -> Duration {
    let secs = u64::try_from(time.tv_sec()).unwrap_or(0);
    Duration::new(secs, u32::try_from(time.tv_nsec()).unwrap_or(0))
}

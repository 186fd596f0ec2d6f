//! The clocks of the frontend. Nothing else in the crate reads a clock, except tokio's timers.
//!
//! Owns the reading of CLOCK_BOOTTIME, which also counts while the machine is suspended, and of the wall clock. The
//! wall clock has only the uses that docs/design/safety.md#time allows: times in logs, and noticing that the two clocks have
//! moved apart. Does not judge what that means. Out: [`LocalTime`], which is monotonic within this process and cannot
//! be compared with anything outside it.

use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::sys::time::TimeSpec;
use nix::time::{ClockId, clock_gettime};

/// How far monotonic and wall clock may move apart before a process must suspect that it was paused.
///
/// Source: docs/design/safety.md#paused-machines. Handlers compare it with [`ClockPair::drift_since`].
pub const PAUSE_SUSPECTED_AFTER: Duration = Duration::from_secs(1);

/// The monotonic time now.
#[must_use]
pub fn now() -> LocalTime {
    let span = read(ClockId::CLOCK_BOOTTIME);
    LocalTime::from_nanos(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX))
}

/// The wall clock, since 1970. It is for people, who compare it with other logs; no decision depends on it.
#[must_use]
pub fn wall_for_people() -> Duration {
    read(ClockId::CLOCK_REALTIME)
}

/// Both clocks, read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockPair {
    /// The monotonic clock.
    pub local: LocalTime,
    /// The wall clock, since 1970; for comparison with another `ClockPair` only.
    pub wall: Duration,
}

impl ClockPair {
    /// Reads both clocks.
    ///
    /// A pause between the two readings would look like drift. So the wall clock is read between two readings of the
    /// monotonic clock. If these are more than 10 ms apart, all is read again, a few times at most.
    #[must_use]
    pub fn sample() -> Self {
        const APART_MAX: Duration = Duration::from_millis(10);
        const TRIES: usize = 4;
        let mut pair = Self { local: LocalTime::ZERO, wall: Duration::ZERO };
        for _ in 0..TRIES {
            pair.local = now();
            pair.wall = read(ClockId::CLOCK_REALTIME);
            if now().saturating_since(pair.local) <= APART_MAX {
                break;
            }
        }
        pair
    }

    /// How far the two clocks have moved apart since an earlier sample, whichever of them ran ahead.
    #[must_use]
    pub fn drift_since(&self, earlier: &Self) -> Duration {
        let local = self.local.saturating_since(earlier.local);
        match self.wall.checked_sub(earlier.wall) {
            Some(wall) => wall.abs_diff(local),
            // The wall clock was set back.
            None => local.saturating_add(earlier.wall - self.wall),
        }
    }
}

/// Reads a clock. A clock that is set before its origin reads zero.
fn read(clock: ClockId) -> Duration {
    let time =
        clock_gettime(clock).expect("Linux has had both clocks since 2.6.39, and the pointer is nix's own");
    to_span(time)
}

fn to_span(time: TimeSpec) -> Duration {
    let secs = u64::try_from(time.tv_sec()).unwrap_or(0);
    Duration::new(secs, u32::try_from(time.tv_nsec()).unwrap_or(0))
}

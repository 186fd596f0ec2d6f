//! Drifting monotonic clocks. Each process has one, with its own origin and rate.
//!
//! True time, in nanoseconds since the start of the run, is visible only to the simulation.

use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// True time: nanoseconds since the run began.
pub(super) type Nanos = u64;

/// The time on the wall clocks of the store nodes when the run begins.
pub(super) const START_UNIX_MS: u64 = 1_800_000_000_000;

pub(super) const fn ms(ms: u64) -> Nanos {
    ms * 1_000_000
}

pub(super) const fn secs(secs: u64) -> Nanos {
    secs.saturating_mul(1_000_000_000)
}

pub(super) fn nanos(duration: Duration) -> Nanos {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// The rate of a clock without drift, in nanoseconds per true second.
pub(super) const TRUE_RATE: u64 = 1_000_000_000;

/// One process's monotonic clock.
#[derive(Debug, Clone, Copy)]
pub(super) struct DriftClock {
    since: Nanos,
    local_base: u64,
    rate_ppb: u64,
}

impl DriftClock {
    /// A clock that starts at `offset_ns` and advances `rate_ppb` nanoseconds per true second.
    pub(super) fn new(offset_ns: u64, rate_ppb: u64) -> Self {
        Self {
            since: 0,
            local_base: offset_ns,
            rate_ppb,
        }
    }

    /// The local time at a true time.
    pub(super) fn local(&self, at: Nanos) -> LocalTime {
        let elapsed =
            u128::from(at - self.since) * u128::from(self.rate_ppb) / u128::from(TRUE_RATE);
        LocalTime::from_nanos(self.local_base + u64::try_from(elapsed).unwrap_or(u64::MAX / 2))
    }

    /// The first true time at which the clock shows `local` or more; the far future if it never does.
    pub(super) fn when(&self, local: LocalTime) -> Nanos {
        let ahead = u128::from(local.as_nanos().saturating_sub(self.local_base));
        let elapsed = (ahead * u128::from(TRUE_RATE)).div_ceil(u128::from(self.rate_ppb));
        u64::try_from(elapsed).map_or(u64::MAX, |p| self.since.saturating_add(p))
    }

    /// Stops the clock between the true times `from` and `to`, as in a paused virtual machine.
    pub(super) fn freeze(&mut self, from: Nanos, to: Nanos) {
        self.local_base = self.local(from).as_nanos();
        self.since = to;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_true_time_round_trip() {
        for rate in [999_500_000, TRUE_RATE, 1_000_500_000, 300_000_000] {
            let clock = DriftClock::new(12_345, rate);
            for at in [0, 1, 7, secs(1), secs(86_400) + 3] {
                let local = clock.local(at);
                let back = clock.when(local);
                assert!(
                    back <= at && clock.local(back) >= local,
                    "rate {rate}, at {at}"
                );
            }
        }
        assert_eq!(
            DriftClock::new(0, TRUE_RATE).when(LocalTime::NEVER),
            u64::MAX
        );
    }

    #[test]
    fn frozen_clock_resumes_where_it_stopped() {
        let mut clock = DriftClock::new(0, TRUE_RATE);
        clock.freeze(secs(5), secs(9));
        assert_eq!(clock.local(secs(10)), LocalTime::from_millis(6000));
    }
}

//! Client retransmission timing (RFC 9915 §7.6, §15, §18.2.1).
//!
//! Time and randomness are passed in. The RFC's RAND keeps each timeout within 10% of its nominal value.

use std::time::Duration;

use leasehold_proto::time::LocalTime;

/// The retransmission parameters of one kind of message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Schedule {
    /// IRT: the initial retransmission time.
    pub initial: Duration,
    /// MRT: the maximum retransmission time. `None` means unlimited.
    pub max_interval: Option<Duration>,
    /// MRC: the maximum number of transmissions. `None` means unlimited.
    pub max_count: Option<u32>,
}

/// As in the RFC, an MRT or MRC of 0 means no limit.
const fn schedule(initial_secs: u64, max_interval_secs: u64, max_count: u32) -> Schedule {
    Schedule {
        initial: Duration::from_secs(initial_secs),
        max_interval: if max_interval_secs == 0 {
            None
        } else {
            Some(Duration::from_secs(max_interval_secs))
        },
        max_count: if max_count == 0 {
            None
        } else {
            Some(max_count)
        },
    }
}

/// IRT 1 s, MRT 1 h, no limit on attempts.
pub(crate) const SOLICIT: Schedule = schedule(1, 3600, 0);
/// IRT 1 s, MRT 30 s, MRC 10.
pub(crate) const REQUEST: Schedule = schedule(1, 30, 10);
/// IRT 10 s, MRT 600 s, until T2.
pub(crate) const RENEW: Schedule = schedule(10, 600, 0);
/// IRT 10 s, MRT 600 s, until all leases have expired.
pub(crate) const REBIND: Schedule = schedule(10, 600, 0);
/// IRT 1 s, MRC 4.
pub(crate) const RELEASE: Schedule = schedule(1, 0, 4);

/// RAND of RFC 9915: a factor from -0.1 to 0.1, here in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rand(i64);

/// 0.1 in millionths.
const TENTH_PPM: i64 = 100_000;

impl Rand {
    /// Maps a random number uniformly to -0.1..=0.1.
    #[must_use]
    pub(crate) fn new(random: u64) -> Self {
        let span = TENTH_PPM.unsigned_abs() * 2 + 1;
        Self((random % span).cast_signed() - TENTH_PPM)
    }

    /// Maps a random number to a value above 0 and at most 0.1, as required for the first Solicit.
    #[must_use]
    pub(crate) fn above_zero(random: u64) -> Self {
        Self((random % TENTH_PPM.unsigned_abs()).cast_signed() + 1)
    }

    /// Multiplies `duration` by (`factor` + RAND).
    fn scale(self, duration: Duration, factor: u32) -> Duration {
        let ppm = u128::try_from(i64::from(factor) * 1_000_000 + self.0).unwrap_or(0);
        let nanos = duration.as_nanos() * ppm / 1_000_000;
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}

/// The retransmission state of an unanswered message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retransmission {
    schedule: Schedule,
    first_at: LocalTime,
    next_at: LocalTime,
    current: Duration,
    sent: u32,
}

impl Retransmission {
    /// Call on the first transmission.
    #[must_use]
    pub(crate) fn start(schedule: Schedule, now: LocalTime, rand: Rand) -> Self {
        let current = rand.scale(schedule.initial, 1);
        Self {
            schedule,
            first_at: now,
            next_at: now + current,
            current,
            sent: 1,
        }
    }

    /// Call on timeout. Returns `true` and counts the attempt if the message should be retransmitted, or `false` to
    /// give up.
    pub(crate) fn on_timeout(&mut self, now: LocalTime, rand: Rand) -> bool {
        if self.schedule.max_count.is_some_and(|max| self.sent >= max) {
            return false;
        }

        self.sent += 1;
        self.current = match self.schedule.max_interval {
            Some(max_interval) if rand.scale(self.current, 2) > max_interval => {
                rand.scale(max_interval, 1)
            }
            _ => rand.scale(self.current, 2),
        };
        self.next_at = now + self.current;
        true
    }

    /// Time of the first transmission.
    #[must_use]
    pub(crate) fn first_at(&self) -> LocalTime {
        self.first_at
    }

    /// When to retransmit or give up.
    #[must_use]
    pub(crate) fn next_at(&self) -> LocalTime {
        self.next_at
    }

    /// The Elapsed Time value: hundredths of a second since the first transmission, at most 0xffff.
    #[must_use]
    pub(crate) fn elapsed_centisecs(&self, now: LocalTime) -> u16 {
        u16::try_from(now.saturating_since(self.first_at).as_millis() / 10).unwrap_or(u16::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Inputs that yield the minimum, zero and maximum RAND.
    const RANDOM: [u64; 3] = [0, 100_000, 200_000];

    /// The timeouts until the client gives up, limited to the first `max`.
    fn intervals(schedule: Schedule, rand: Rand, max: usize) -> Vec<f64> {
        let mut out = Vec::new();
        let mut retry = Retransmission::start(schedule, LocalTime::ZERO, rand);
        let mut last = LocalTime::ZERO;
        while out.len() < max {
            let now = retry.next_at();
            out.push(now.saturating_since(last).as_secs_f64());
            last = now;
            if !retry.on_timeout(now, rand) {
                break;
            }
        }
        out
    }

    // Covers RFC 9915 §15.
    #[test]
    fn each_interval_is_within_ten_percent() {
        for random in RANDOM {
            for (schedule, max_interval) in [
                (SOLICIT, 3600.0),
                (REQUEST, 30.0),
                (RENEW, 600.0),
                (RELEASE, f64::MAX),
            ] {
                let intervals = intervals(schedule, Rand::new(random), 20);
                let initial = schedule.initial.as_secs_f64();
                assert!(
                    (initial * 0.9..=initial * 1.1).contains(&intervals[0]),
                    "{intervals:?}"
                );
                for pair in intervals.windows(2) {
                    let doubled =
                        pair[1] >= pair[0] * 1.9 - 1e-6 && pair[1] <= pair[0] * 2.1 + 1e-6;
                    let capped = pair[1] >= max_interval * 0.9 && pair[1] <= max_interval * 1.1;
                    assert!(doubled || capped, "{pair:?} of {intervals:?}");
                    assert!(pair[1] <= max_interval * 1.1);
                }
            }
        }
    }

    // Covers RFC 9915 §7.6.
    #[test]
    fn request_is_sent_ten_times_and_release_four() {
        assert_eq!(intervals(REQUEST, Rand::new(100_000), 99).len(), 10);
        assert_eq!(intervals(RELEASE, Rand::new(100_000), 99).len(), 4);
        assert_eq!(intervals(SOLICIT, Rand::new(100_000), 99).len(), 99);
    }

    // Covers RFC 9915 §18.2.1.
    #[test]
    fn the_first_solicit_waits_longer_than_a_second() {
        for random in 0..1000 {
            let first =
                Retransmission::start(SOLICIT, LocalTime::ZERO, Rand::above_zero(random)).next_at();
            assert!(first > LocalTime::from_millis(1000) && first <= LocalTime::from_millis(1100));
        }
    }

    #[test]
    fn elapsed_time_counts_from_first_transmission_and_saturates() {
        let retry = Retransmission::start(RENEW, LocalTime::from_millis(1000), Rand::new(0));
        assert_eq!(retry.elapsed_centisecs(LocalTime::from_millis(1000)), 0);
        assert_eq!(retry.elapsed_centisecs(LocalTime::from_millis(1529)), 52);
        assert_eq!(
            retry.elapsed_centisecs(LocalTime::from_millis(2_000_000)),
            u16::MAX
        );
    }
}

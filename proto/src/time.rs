//! Three kinds of time that must not be mixed (docs/design/safety.md#time): cluster time, a process's own monotonic time, and
//! lifetimes as they are sent to clients. There is no type for wall-clock time, because no lease depends on it.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

/// The store's clock, in milliseconds since bootstrap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClusterTime(u64);

impl ClusterTime {
    pub const ZERO: Self = Self(0);
    /// Later than any other time, such as the end of an infinite lease.
    pub const NEVER: Self = Self(u64::MAX);

    /// `u64::MAX` is `NEVER`.
    #[must_use]
    pub const fn from_millis(ms: u64) -> Self {
        Self(ms)
    }

    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Time since `earlier`, saturating at zero. Returns `Duration::MAX` for `NEVER`.
    #[must_use]
    pub fn saturating_since(self, earlier: Self) -> Duration {
        if self == Self::NEVER {
            Duration::MAX
        } else {
            Duration::from_millis(self.0.saturating_sub(earlier.0))
        }
    }

    /// The end of a lifetime that starts at this time. An infinite lifetime ends at `NEVER`.
    #[must_use]
    pub fn after_lifetime(self, lifetime: Lifetime) -> Self {
        match lifetime.finite_secs() {
            Some(secs) => self + Duration::from_secs(u64::from(secs)),
            None => Self::NEVER,
        }
    }
}

impl Add<Duration> for ClusterTime {
    type Output = Self;

    /// Saturates at `NEVER`.
    fn add(self, duration: Duration) -> Self {
        Self(
            self.0
                .saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)),
        )
    }
}

/// Monotonic time (CLOCK_BOOTTIME) in nanoseconds since an arbitrary origin. Comparable only within one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LocalTime(u64);

impl LocalTime {
    pub const ZERO: Self = Self(0);
    /// Later than any other time.
    pub const NEVER: Self = Self(u64::MAX);

    #[must_use]
    pub const fn from_nanos(ns: u64) -> Self {
        Self(ns)
    }

    #[must_use]
    pub const fn from_millis(ms: u64) -> Self {
        Self(ms.saturating_mul(1_000_000))
    }

    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Time since `earlier`, saturating at zero.
    #[must_use]
    pub fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for LocalTime {
    type Output = Self;

    /// Saturates at `NEVER`.
    fn add(self, duration: Duration) -> Self {
        Self(
            self.0
                .saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)),
        )
    }
}

impl Sub<Duration> for LocalTime {
    type Output = Self;

    /// Saturates at the origin.
    fn sub(self, duration: Duration) -> Self {
        Self(
            self.0
                .saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)),
        )
    }
}

/// A preferred or valid lifetime as it is sent: seconds, or infinity (RFC 9915 §7.7).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lifetime(u32);

impl Lifetime {
    /// Instructs a client to stop using an address.
    pub const ZERO: Self = Self(0);
    /// 0xffffffff on the wire.
    pub const INFINITE: Self = Self(u32::MAX);
    /// The longest finite lifetime.
    pub const FINITE_MAX: Self = Self(u32::MAX - 1);

    /// Converts from seconds, where 0xffffffff is infinity.
    #[must_use]
    pub const fn from_wire(secs: u32) -> Self {
        Self(secs)
    }

    #[must_use]
    pub const fn to_wire(self) -> u32 {
        self.0
    }

    /// Rounds down to whole seconds, saturating at `FINITE_MAX`. Only `Duration::MAX` maps to infinity.
    #[must_use]
    pub fn from_duration_floor(duration: Duration) -> Self {
        if duration == Duration::MAX {
            return Self::INFINITE;
        }

        Self(
            u32::try_from(duration.as_secs())
                .unwrap_or(u32::MAX)
                .min(Self::FINITE_MAX.0),
        )
    }

    /// Seconds, or `None` if infinite.
    #[must_use]
    pub const fn finite_secs(self) -> Option<u32> {
        if self.0 == u32::MAX {
            None
        } else {
            Some(self.0)
        }
    }

    /// Infinity maps to `Duration::MAX`.
    #[must_use]
    pub const fn as_duration(self) -> Duration {
        match self.finite_secs() {
            Some(secs) => Duration::from_secs(secs as u64),
            None => Duration::MAX,
        }
    }
}

impl fmt::Debug for Lifetime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.finite_secs() {
            Some(secs) => write!(f, "{secs}s"),
            None => f.write_str("infinite"),
        }
    }
}

/// Formats milliseconds in the two largest units, as in `1h 3m`.
#[must_use]
pub fn format_millis(ms: u64) -> String {
    const UNITS: [(&str, u64); 4] = [
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1_000),
    ];
    let Some(at) = UNITS.iter().position(|(_, factor)| ms >= *factor) else {
        return format!("{ms}ms");
    };

    let (unit, factor) = UNITS[at];
    let head = format!("{}{unit}", ms / factor);
    let Some((smaller_unit, smaller_factor)) = UNITS.get(at + 1) else {
        return head;
    };

    match ms % factor / smaller_factor {
        0 => head,
        rest => format!("{head} {rest}{smaller_unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_in_two_units() {
        for (ms, expected) in [
            (0, "0ms"),
            (999, "999ms"),
            (61_000, "1m 1s"),
            (3_600_000, "1h"),
            (3_780_000, "1h 3m"),
            (90_061_000, "1d 1h"),
        ] {
            assert_eq!(format_millis(ms), expected);
        }
    }

    #[test]
    fn infinity_stays_infinity() {
        assert_eq!(
            ClusterTime::from_millis(5).after_lifetime(Lifetime::INFINITE),
            ClusterTime::NEVER
        );
        assert_eq!(
            ClusterTime::NEVER.saturating_since(ClusterTime::ZERO),
            Duration::MAX
        );
        assert_eq!(
            Lifetime::from_duration_floor(Duration::MAX),
            Lifetime::INFINITE
        );
        assert_eq!(
            Lifetime::from_duration_floor(Duration::from_secs(u64::MAX / 2)),
            Lifetime::FINITE_MAX
        );
        assert_eq!(
            Lifetime::from_duration_floor(Duration::from_millis(1999)),
            Lifetime::from_wire(1)
        );
    }
}

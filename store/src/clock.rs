//! The only clock of the store, tokio's timers aside: CLOCK_BOOTTIME, which counts suspend
//! (docs/design/safety.md#cluster-time). Wall-clock time is recorded only for display.

use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::time::{ClockId, clock_gettime};

/// The current monotonic time, or zero if the clock is unsupported (before Linux 2.6.39).
pub(crate) fn now() -> LocalTime {
    let elapsed = clock_gettime(ClockId::CLOCK_BOOTTIME)
        .map(Duration::from)
        .unwrap_or_default();
    LocalTime::ZERO + elapsed
}

/// Wall-clock time, in milliseconds since the Unix epoch.
pub(crate) fn unix_ms() -> u64 {
    let elapsed = clock_gettime(ClockId::CLOCK_REALTIME)
        .map(Duration::from)
        .unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn unix_secs() -> i64 {
    (unix_ms() / 1000).cast_signed()
}

#[cfg(test)]
mod tests {
    #[test]
    fn is_monotonic() {
        let before = super::now();
        assert!(before > leasehold_proto::time::LocalTime::ZERO && super::now() >= before);
    }
}

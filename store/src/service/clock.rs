//! The only clock of the store, tokio's timers aside: CLOCK_BOOTTIME, which counts suspend
//! (docs/design/safety.md#cluster-time). Wall-clock time is recorded only for display.

use leasehold_proto::time::LocalTime;
use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// The monotonic time now; the origin if the system has no such clock, which Linux has since 2.6.39.
pub(super) fn now() -> LocalTime {
    let span = clock_gettime(ClockId::CLOCK_BOOTTIME).map(Duration::from).unwrap_or_default();
    LocalTime::ZERO + span
}

/// The time of day, in milliseconds since 1970.
pub(super) fn unix_ms() -> u64 {
    let span = clock_gettime(ClockId::CLOCK_REALTIME).map(Duration::from).unwrap_or_default();
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn it_goes_forward() {
        let before = super::now();
        assert!(before > leasehold_proto::time::LocalTime::ZERO && super::now() >= before);
    }
}

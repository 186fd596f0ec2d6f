//! The arithmetic of R3 and R4, shared by the store and frontends: lifetime limits, acknowledgement times, full
//! expiry and the safety margin.
//!
//! See RFC 8156 §4.4 and docs/design/safety.md.

use crate::sabotage::{Mechanism, is_off};
use crate::time::{ClusterTime, Lifetime};
use crate::timers::{TimerSettings, Timers};
use std::time::Duration;

/// Inputs to the R4 safety margin, from the network configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Maximum drift between any two clocks, in parts per million.
    pub drift_ppm: u32,
    /// Maximum time for a Reply to reach the client.
    pub packet_delay_ms: u32,
    /// Longest time between computing a Reply and handing it to the kernel, in milliseconds.
    pub send_ms: u32,
}

impl Default for Timing {
    fn default() -> Self {
        Self::STANDARD
    }
}

impl Timing {
    /// 1000 ppm, 5 s, 1 s: docs/design/safety.md#safety-margin.
    pub const STANDARD: Self = Self {
        drift_ppm: 1000,
        packet_delay_ms: 5000,
        send_ms: 1000,
    };

    /// The R4 safety margin for `duration`: packet delay + send delay + drift. Unlimited if `duration` is.
    #[must_use]
    pub fn margin(&self, duration: Duration) -> Duration {
        if duration == Duration::MAX {
            return Duration::MAX;
        }
        if !has_margin() {
            return Duration::ZERO;
        }

        let fixed =
            Duration::from_millis(u64::from(self.packet_delay_ms) + u64::from(self.send_ms));
        fixed.saturating_add(self.drift(duration))
    }

    /// The field-wise maximum.
    #[must_use]
    pub fn at_least(self, other: Self) -> Self {
        Self {
            drift_ppm: self.drift_ppm.max(other.drift_ppm),
            packet_delay_ms: self.packet_delay_ms.max(other.packet_delay_ms),
            send_ms: self.send_ms.max(other.send_ms),
        }
    }

    /// Maximum clock drift over `duration`, rounded up to a millisecond.
    #[must_use]
    pub fn drift(&self, duration: Duration) -> Duration {
        let parts = duration
            .as_millis()
            .saturating_mul(u128::from(self.drift_ppm));
        // Avoid slow 128-bit division, because this runs for every promise.
        Duration::from_millis(match u64::try_from(parts) {
            Ok(parts) => parts.div_ceil(1_000_000),
            Err(_) => u64::try_from(parts.div_ceil(1_000_000)).unwrap_or(u64::MAX),
        })
    }
}

/// R4: always true, except in the tests that show why the margin is needed.
fn has_margin() -> bool {
    !is_off(Mechanism::Margin)
}

/// A pool's configured lifetimes and lead time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DesiredLifetimes {
    pub preferred: Lifetime,
    /// The desired valid lifetime (D).
    pub valid: Lifetime,
    /// How far a lease may run past `acked_until`. Zero past the autonomy deadline (R4).
    pub mclt: Lifetime,
    /// When the client renews. By then the store must have acknowledged the next promise.
    pub timers: TimerSettings,
}

/// Lifetimes requested by a client's class. `None` selects the pool's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LifetimeHint {
    pub preferred: Option<Lifetime>,
    pub valid: Option<Lifetime>,
    pub timers: TimerSettings,
    /// An outside system has limited the client's session, so the pool's minimums do not apply.
    pub is_limit: bool,
}

/// The times that a client is promised for one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promise {
    /// Preferred lifetime, never above the valid one (FO-407).
    pub preferred: Lifetime,
    /// Valid lifetime (V).
    pub valid: Lifetime,
    /// Upper bound on the cluster time at which the lease ends, computed by the side that makes the promise.
    pub valid_until: ClusterTime,
    /// The `acked_until` to request from the store: now + T1 + D (FO-405).
    pub ack_until: ClusterTime,
    pub timers: Timers,
}

/// Applies R3: valid = min(desired, max(0, acked_until - now) + MCLT) (FO-402, FO-403).
///
/// `now_at_most` is an upper bound on cluster time, so the time left until `acked_until` is never overestimated. An
/// infinite lifetime must be acknowledged before it is promised (FO-410). The preferred lifetime is capped at the
/// resulting valid lifetime (FO-407).
#[must_use]
pub fn promise(
    now_at_most: ClusterTime,
    acked_until: ClusterTime,
    desired: DesiredLifetimes,
) -> Promise {
    let acknowledged = acked_until.saturating_since(now_at_most);
    let lead = match desired.mclt.finite_secs() {
        Some(secs) => Duration::from_secs(u64::from(secs)),
        // Validation rejects an infinite MCLT. Should one occur, treat it as unbounded.
        None => Duration::MAX,
    };
    let bound = acknowledged.saturating_add(lead);

    let valid = if shortens_lifetime(bound, desired) {
        Lifetime::from_duration_floor(bound)
    } else {
        desired.valid
    };
    let preferred = desired.preferred.min(valid);
    let timers = desired
        .timers
        .of_lease(valid, (desired.preferred, desired.valid));

    let ack_until = if desired.valid == Lifetime::INFINITE {
        ClusterTime::NEVER
    } else {
        now_at_most.after_lifetime(timers.t1) + desired.valid.as_duration()
    };

    Promise {
        preferred,
        valid,
        valid_until: now_at_most.after_lifetime(valid),
        ack_until,
        timers,
    }
}

/// R3: whether `bound`, the longest lifetime that may be promised, is less than the desired one.
fn shortens_lifetime(bound: Duration, desired: DesiredLifetimes) -> bool {
    let is_unbounded = is_off(Mechanism::Lead) && desired.mclt > Lifetime::ZERO;
    !is_unbounded && bound < desired.valid.as_duration()
}

/// The cluster time at which an unreachable session has fully expired for a lease: all its promises have run out
/// (R4). For an address without a record, pass a zero `acked_until`.
///
/// `extended_at` is when the store last extended the session, `deadline` is the end of its autonomy, and `mclt` is
/// the pool's. Returns `NEVER` if `deadline` or `acked_until` is infinite, in which case only an operator can end the
/// wait.
#[must_use]
pub fn full_expiry(
    extended_at: ClusterTime,
    deadline: ClusterTime,
    acked_until: ClusterTime,
    mclt: Duration,
    timing: &Timing,
) -> ClusterTime {
    if deadline == ClusterTime::NEVER {
        return ClusterTime::NEVER;
    }
    let promised = deadline.max(acked_until);
    if promised == ClusterTime::NEVER {
        return ClusterTime::NEVER;
    }

    let promised = promised + mclt;
    promised + timing.margin(promised.saturating_since(extended_at))
}

/// The cluster time at which a lease counts as expired: `valid_until` plus the safety margin. The margin is needed
/// because the client counts on its own clock from the Reply's arrival.
#[must_use]
pub fn expires_at(valid_until: ClusterTime, valid: Lifetime, timing: &Timing) -> ClusterTime {
    if valid_until == ClusterTime::NEVER {
        return ClusterTime::NEVER;
    }
    valid_until + timing.margin(valid.as_duration())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timers::Timer;

    const HOUR: u64 = 3_600_000;

    fn at(ms: u64) -> ClusterTime {
        ClusterTime::from_millis(ms)
    }

    fn desired(valid_secs: u32, mclt_secs: u32) -> DesiredLifetimes {
        DesiredLifetimes {
            preferred: Lifetime::from_wire(valid_secs),
            valid: Lifetime::from_wire(valid_secs),
            mclt: Lifetime::from_wire(mclt_secs),
            timers: TimerSettings::default(),
        }
    }

    /// The example of RFC 8156 §4.4.1: MCLT is one hour, the desired lifetime three days, and T1 half of the lifetime
    /// granted.
    // Covers FO-408.
    #[test]
    fn lifetimes_match_the_example_in_the_rfc() {
        let d = desired(3 * 86_400, 3600);
        let first = promise(at(0), ClusterTime::ZERO, d);
        assert_eq!(first.valid, Lifetime::from_wire(3600));
        assert_eq!(first.ack_until, at(HOUR / 2 + 72 * HOUR));
        let second = promise(at(HOUR / 2), first.ack_until, d);
        assert_eq!(second.valid, Lifetime::from_wire(3 * 86_400));
        assert_eq!(second.ack_until, at(HOUR / 2 + 36 * HOUR + 72 * HOUR));
    }

    // Covers FO-403.
    #[test]
    fn lifetime_never_exceeds_acked_until_plus_mclt() {
        for now in [0, HOUR, 100 * HOUR] {
            for acked in [0, HOUR / 2, 50 * HOUR, 200 * HOUR] {
                let p = promise(at(now), at(acked), desired(86_400, 600));
                let bound = acked.max(now) + 600_000;
                assert!(p.valid_until <= at(bound), "now {now} acked {acked}");
            }
        }
    }

    // Covers FO-407.
    #[test]
    fn preferred_follows_the_granted_valid_lifetime() {
        let p = promise(at(0), ClusterTime::ZERO, desired(86_400, 600));
        assert_eq!(p.preferred, Lifetime::from_wire(600));
        assert_eq!(
            (p.timers.t1, p.timers.t2),
            (Lifetime::from_wire(300), Lifetime::from_wire(480))
        );
    }

    // Covers FO-409.
    #[test]
    fn a_frozen_acknowledgement_shrinks_the_lifetime_toward_mclt() {
        let acked = at(10 * HOUR);
        let mut last = u32::MAX;
        for now in 0..12 {
            let p = promise(at(now * HOUR), acked, desired(86_400, 3600));
            assert!(p.valid.to_wire() <= last);
            last = p.valid.to_wire();
        }
        assert_eq!(last, 3600);
    }

    // Covers FO-410.
    #[test]
    fn infinity_only_after_infinity_was_acknowledged() {
        let d = DesiredLifetimes {
            preferred: Lifetime::INFINITE,
            valid: Lifetime::INFINITE,
            mclt: Lifetime::from_wire(600),
            timers: TimerSettings::default(),
        };
        let first = promise(at(0), ClusterTime::ZERO, d);
        assert_eq!(first.valid, Lifetime::from_wire(600));
        assert_eq!(first.ack_until, ClusterTime::NEVER);
        let second = promise(at(1000), ClusterTime::NEVER, d);
        assert_eq!(
            (second.valid, second.valid_until),
            (Lifetime::INFINITE, ClusterTime::NEVER)
        );
        assert_eq!(
            (second.timers.t1, second.timers.t2),
            (Lifetime::INFINITE, Lifetime::INFINITE)
        );
    }

    /// For any T1, a renewal at T1 receives the full desired lifetime.
    // Covers FO-405.
    #[test]
    fn ack_until_follows_configured_t1() {
        for t1_permille in [100, 500, 900, 1000] {
            let timers = TimerSettings {
                t1: Some(Timer::Permille(t1_permille)),
                t2: Some(Timer::Permille(1000)),
            };
            let d = DesiredLifetimes {
                timers,
                ..desired(3 * 86_400, 3600)
            };
            let first = promise(at(0), ClusterTime::ZERO, d);
            // The lease was shortened, so T1 is capped at half, which leaves time for a Rebind.
            let t1 = HOUR / 2;
            assert_eq!(first.timers, Timers::standard(Lifetime::from_wire(3600)));
            assert_eq!(first.ack_until, at(t1 + 72 * HOUR));
            let second = promise(at(t1), first.ack_until, d);
            assert_eq!(second.valid, d.valid);
            // The second lease's T1 is a fraction of three days.
            let t1 = t1 + u64::from(t1_permille) * 3 * 86_400;
            assert_eq!(promise(at(t1), second.ack_until, d).valid, d.valid);
        }
    }

    // Covers FO-508.
    #[test]
    fn full_expiry_includes_autonomy_promise_and_margin() {
        let timing = Timing::default();
        let day = Duration::from_secs(86_400);
        let hour = Duration::from_secs(3600);
        let expiry = full_expiry(at(0), at(0) + day, ClusterTime::ZERO, hour, &timing);
        assert_eq!(
            expiry,
            at(0) + day + hour + Duration::from_millis(6000 + 90_000)
        );
        let with_acked = full_expiry(at(0), at(0) + day, at(0) + day + day, hour, &timing);
        assert!(with_acked >= at(0) + day + day + hour);
        assert_eq!(
            full_expiry(at(0), ClusterTime::NEVER, at(0), hour, &timing),
            ClusterTime::NEVER
        );
        assert_eq!(
            full_expiry(at(0), at(0) + day, ClusterTime::NEVER, hour, &timing),
            ClusterTime::NEVER
        );
    }
}

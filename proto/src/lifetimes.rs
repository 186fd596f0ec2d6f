//! The arithmetic of R3 and R4, which both sides use: which lifetime may be promised, what the store is asked to
//! acknowledge, when a session is dead for certain, and the guard for clocks and packets.
//!
//! Pure functions of spans and moments. Nothing here reads a clock. Source: RFC 8156 §4.4; docs/design/safety.md, R3 and R4.

use crate::pool::Timers;
use crate::sabotage::{Mechanism, is_off};
use crate::time::{ClusterTime, Lifetime};
use std::time::Duration;

/// The allowances of R4, from the network configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The largest difference between the rates of any two clocks, in parts per million.
    pub rho_ppm: u32,
    /// The longest time that a Reply is under way before it reaches the client, in milliseconds.
    pub flight_ms: u32,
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
    pub const STANDARD: Self = Self { rho_ppm: 1000, flight_ms: 5000, send_ms: 1000 };

    /// guard(d) = flight + send + rho d (R4). `judged` is d, the whole span that is judged. If it is unlimited, so is
    /// the guard.
    #[must_use]
    pub fn guard(&self, judged: Duration) -> Duration {
        if judged == Duration::MAX {
            return Duration::MAX;
        }
        if is_off(Mechanism::Guard) {
            return Duration::ZERO;
        }
        let fixed = Duration::from_millis(u64::from(self.flight_ms) + u64::from(self.send_ms));
        fixed.saturating_add(self.drift(judged))
    }

    /// The larger value of each allowance.
    #[must_use]
    pub fn at_least(self, other: Self) -> Self {
        Self {
            rho_ppm: self.rho_ppm.max(other.rho_ppm),
            flight_ms: self.flight_ms.max(other.flight_ms),
            send_ms: self.send_ms.max(other.send_ms),
        }
    }

    /// rho d, rounded up to a millisecond.
    #[must_use]
    pub fn drift(&self, span: Duration) -> Duration {
        let parts = span.as_millis().saturating_mul(u128::from(self.rho_ppm));
        // Each promise comes here, and dividing 128 bits is slow.
        Duration::from_millis(match u64::try_from(parts) {
            Ok(parts) => parts.div_ceil(1_000_000),
            Err(_) => u64::try_from(parts.div_ceil(1_000_000)).unwrap_or(u64::MAX),
        })
    }
}

/// The lifetimes a pool is configured to give and the lead it allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Desired {
    /// The desired preferred lifetime.
    pub preferred: Lifetime,
    /// The desired valid lifetime (D).
    pub valid: Lifetime,
    /// How far a lease may run past `acked_until`. Zero past the autonomy deadline (R4).
    pub mclt: Lifetime,
    /// When the client renews. By then the store must have acknowledged the next promise.
    pub timers: Timers,
}

/// The lifetimes that a client's class asks for. If one is missing, the pool's default counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LifetimeWish {
    /// Preferred lifetime.
    pub preferred: Option<Lifetime>,
    /// Valid lifetime.
    pub valid: Option<Lifetime>,
}

/// The times that a client is promised for one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promise {
    /// Preferred lifetime, never above the valid one (FO-407).
    pub preferred: Lifetime,
    /// Valid lifetime (V).
    pub valid: Lifetime,
    /// The latest cluster time at which the lease can end. It is an upper bound that the promising side computes.
    pub valid_until: ClusterTime,
    /// The moment up to which the store is asked to acknowledge the lease: now + T1 + D (FO-405).
    pub ack_until: ClusterTime,
    /// T1 and T2 as parts of the preferred lifetime.
    pub timers: Timers,
}

/// R3, the lifetime rule: valid = min(desired, max(0, acked_until - now) + MCLT) (FO-402, FO-403).
///
/// `now_at_most` is the caller's upper bound of cluster time, so the time left until `acked_until` is never
/// overestimated. An infinite lifetime is given only once an infinite one was acknowledged (FO-410). The preferred
/// lifetime follows from the valid lifetime that is granted (FO-407).
#[must_use]
pub fn promise(now_at_most: ClusterTime, acked_until: ClusterTime, desired: Desired) -> Promise {
    let acknowledged = acked_until.saturating_since(now_at_most);
    let lead = match desired.mclt.finite_secs() {
        Some(secs) => Duration::from_secs(u64::from(secs)),
        // The configuration refuses an infinite MCLT. If there is one all the same, it means that there is no bound.
        None => Duration::MAX,
    };
    let bound = acknowledged.saturating_add(lead);
    let unbounded = is_off(Mechanism::Lead) && desired.mclt > Lifetime::ZERO;
    let valid = if unbounded || bound >= desired.valid.span() {
        desired.valid
    } else {
        Lifetime::from_span_floor(bound)
    };
    let preferred = desired.preferred.min(valid);
    let timers = desired.timers.of(valid, desired.valid);
    let t1 = t1_t2(preferred, timers).0;
    let ack_until = if desired.valid == Lifetime::INFINITE {
        ClusterTime::NEVER
    } else {
        now_at_most.after_lifetime(t1) + desired.valid.span()
    };
    Promise { preferred, valid, valid_until: now_at_most.after_lifetime(valid), ack_until, timers }
}

/// T1 and T2 of a lease with this preferred lifetime (SV-208). If a Reply has several leases, the smallest T1 and the
/// smallest T2 count.
#[must_use]
pub fn t1_t2(preferred: Lifetime, timers: Timers) -> (Lifetime, Lifetime) {
    let Some(secs) = preferred.finite_secs() else { return (Lifetime::INFINITE, Lifetime::INFINITE) };
    let part = |permille: u16| {
        // If the division came first, tiny lifetimes would have no T1 or T2. The product fits into u64.
        let part = u64::from(secs) * u64::from(permille) / 1000;
        Lifetime::from_wire(u32::try_from(part).unwrap_or(secs).min(secs))
    };
    (part(timers.t1_permille), part(timers.t2_permille))
}

/// R4, dead for certain: the cluster time from which no promise of a silent session about a lease is in force. With
/// `acked_until` zero, the same for an address without a record.
///
/// `extended_at` is when the store last extended the session. `deadline` is when its autonomy ends, or was ended.
/// `mclt` is that of the pool. If the deadline never comes, or `acked_until` is infinite, the result is `NEVER`: then
/// only an operator can end the wait.
#[must_use]
pub fn dead_at(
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
    promised + timing.guard(promised.saturating_since(extended_at))
}

/// The cluster time at which a lease may be called expired: `valid_until`, plus the guard for the lease's span. The
/// client counts from when the Reply reached it, on its own clock.
#[must_use]
pub fn expires_at(valid_until: ClusterTime, valid: Lifetime, timing: &Timing) -> ClusterTime {
    if valid_until == ClusterTime::NEVER {
        return ClusterTime::NEVER;
    }
    valid_until + timing.guard(valid.span())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn at(ms: u64) -> ClusterTime {
        ClusterTime::from_millis(ms)
    }

    fn desired(valid_secs: u32, mclt_secs: u32) -> Desired {
        Desired {
            preferred: Lifetime::from_wire(valid_secs),
            valid: Lifetime::from_wire(valid_secs),
            mclt: Lifetime::from_wire(mclt_secs),
            timers: Timers::default(),
        }
    }

    /// The example of RFC 8156 §4.4.1: MCLT is one hour, the desired lifetime three days, and T1 half of the lifetime
    /// granted.
    #[test]
    fn fo_408_worked_vector() {
        let d = desired(3 * 86_400, 3600);
        let first = promise(at(0), ClusterTime::ZERO, d);
        assert_eq!(first.valid, Lifetime::from_wire(3600));
        assert_eq!(first.ack_until, at(HOUR / 2 + 72 * HOUR));
        let second = promise(at(HOUR / 2), first.ack_until, d);
        assert_eq!(second.valid, Lifetime::from_wire(3 * 86_400));
        assert_eq!(second.ack_until, at(HOUR / 2 + 36 * HOUR + 72 * HOUR));
    }

    #[test]
    fn fo_403_never_more_than_acknowledged_and_mclt() {
        for now in [0, HOUR, 100 * HOUR] {
            for acked in [0, HOUR / 2, 50 * HOUR, 200 * HOUR] {
                let p = promise(at(now), at(acked), desired(86_400, 600));
                let bound = acked.max(now) + 600_000;
                assert!(p.valid_until <= at(bound), "now {now} acked {acked}");
            }
        }
    }

    #[test]
    fn fo_407_preferred_follows_the_granted_valid_lifetime() {
        let p = promise(at(0), ClusterTime::ZERO, desired(86_400, 600));
        assert_eq!(p.preferred, Lifetime::from_wire(600));
        assert_eq!(t1_t2(p.preferred, p.timers), (Lifetime::from_wire(300), Lifetime::from_wire(480)));
    }

    #[test]
    fn fo_409_a_frozen_acknowledgement_shrinks_the_lifetime_toward_mclt() {
        let acked = at(10 * HOUR);
        let mut last = u32::MAX;
        for now in 0..12 {
            let p = promise(at(now * HOUR), acked, desired(86_400, 3600));
            assert!(p.valid.to_wire() <= last);
            last = p.valid.to_wire();
        }
        assert_eq!(last, 3600);
    }

    #[test]
    fn fo_410_infinity_only_after_infinity_was_acknowledged() {
        let d = Desired {
            preferred: Lifetime::INFINITE,
            valid: Lifetime::INFINITE,
            mclt: Lifetime::from_wire(600),
            timers: Timers::default(),
        };
        let first = promise(at(0), ClusterTime::ZERO, d);
        assert_eq!(first.valid, Lifetime::from_wire(600));
        assert_eq!(first.ack_until, ClusterTime::NEVER);
        let second = promise(at(1000), ClusterTime::NEVER, d);
        assert_eq!((second.valid, second.valid_until), (Lifetime::INFINITE, ClusterTime::NEVER));
        assert_eq!(t1_t2(second.preferred, second.timers), (Lifetime::INFINITE, Lifetime::INFINITE));
    }

    #[test]
    fn sv_209_t1_not_above_t2_nor_t2_above_preferred() {
        for (t1_permille, t2_permille) in [(500, 800), (1, 1), (1000, 1000), (333, 334)] {
            let timers = Timers { t1_permille, t2_permille };
            for secs in [0, 1, 2, 3, 9, 10, 3600, u32::MAX - 1, u32::MAX] {
                let (t1, t2) = t1_t2(Lifetime::from_wire(secs), timers);
                assert!(t1 <= t2 && t2 <= Lifetime::from_wire(secs));
            }
        }
    }

    /// Whatever T1 is, the renewal at T1 gets the whole desired lifetime.
    #[test]
    fn fo_405_what_is_acknowledged_follows_the_t1_that_is_configured() {
        for t1_permille in [100, 500, 900, 1000] {
            let timers = Timers { t1_permille, t2_permille: 1000 };
            let d = Desired { timers, ..desired(3 * 86_400, 3600) };
            let first = promise(at(0), ClusterTime::ZERO, d);
            // This lease is shorter than desired. So its client renews after half of it at the latest, and has time for
            // a Rebind.
            let t1 = u64::from(t1_permille.min(500)) * 3600;
            assert_eq!(first.timers, Timers { t1_permille: t1_permille.min(500), t2_permille: 800 });
            assert_eq!(first.ack_until, at(t1 + 72 * HOUR));
            let second = promise(at(t1), first.ack_until, d);
            assert_eq!(second.valid, d.valid);
            // T1 of the second lease is a part of three days.
            let t1 = t1 + u64::from(t1_permille) * 3 * 86_400;
            assert_eq!(promise(at(t1), second.ack_until, d).valid, d.valid);
        }
    }

    #[test]
    fn fo_508_a_silent_session_is_dead_only_after_autonomy_promise_and_guard() {
        let timing = Timing::default();
        let day = Duration::from_secs(86_400);
        let hour = Duration::from_secs(3600);
        let dead = dead_at(at(0), at(0) + day, ClusterTime::ZERO, hour, &timing);
        assert_eq!(dead, at(0) + day + hour + Duration::from_millis(6000 + 90_000));
        let with_acked = dead_at(at(0), at(0) + day, at(0) + day + day, hour, &timing);
        assert!(with_acked >= at(0) + day + day + hour);
        assert_eq!(dead_at(at(0), ClusterTime::NEVER, at(0), hour, &timing), ClusterTime::NEVER);
        assert_eq!(dead_at(at(0), at(0) + day, ClusterTime::NEVER, hour, &timing), ClusterTime::NEVER);
    }
}

//! T1 and T2: when a client renews with its server, and when it rebinds with any server (SV-208).

use crate::time::Lifetime;
use crate::v1;

/// The T1 that RFC 9915 §21.4 recommends, in thousandths of the preferred lifetime.
pub const T1_PERMILLE: u32 = 500;
/// Likewise for T2.
pub const T2_PERMILLE: u32 = 800;

/// A configured T1 or T2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timer {
    /// Thousandths of the preferred lifetime.
    Permille(u32),
    Fixed(Lifetime),
}

impl Timer {
    fn from_wire(permille: u32, secs: u32) -> Option<Self> {
        match (permille, secs) {
            (0, 0) => None,
            (_, 0) => Some(Self::Permille(permille)),
            _ => Some(Self::Fixed(Lifetime::from_wire(secs))),
        }
    }

    /// `None` if a fixed time would pass only after the lease is deprecated.
    #[must_use]
    pub fn within(self, preferred: Lifetime) -> Option<Lifetime> {
        match self {
            Self::Permille(permille) => Some(part(preferred, permille)),
            Self::Fixed(time) => (time <= preferred).then_some(time),
        }
    }
}

/// The settings of a pool or a class. `None` selects the recommended value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimerSettings {
    pub t1: Option<Timer>,
    pub t2: Option<Timer>,
}

impl TimerSettings {
    pub const UNSET: Self = Self { t1: None, t2: None };

    #[must_use]
    pub fn from_wire(wire: &v1::Lifetimes) -> Self {
        Self {
            t1: Timer::from_wire(wire.t1_permille, wire.t1_secs),
            t2: Timer::from_wire(wire.t2_permille, wire.t2_secs),
        }
    }

    /// Takes each unset timer from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            t1: self.t1.or(other.t1),
            t2: self.t2.or(other.t2),
        }
    }

    /// The timers of a lease that has its full lifetimes.
    #[must_use]
    pub fn of_full_lease(self, preferred: Lifetime) -> Timers {
        let time = |timer: Option<Timer>, default_permille| {
            timer
                .and_then(|timer| timer.within(preferred))
                .unwrap_or_else(|| part(preferred, default_permille))
        };
        let t1 = time(self.t1, T1_PERMILLE);
        let t2 = time(self.t2, T2_PERMILLE);

        // They may come from different tables, or only one may follow the lifetime.
        let t1 = if t1 > t2 {
            part(t2, 1000 * T1_PERMILLE / T2_PERMILLE)
        } else {
            t1
        };
        Timers { t1, t2 }
    }

    /// The timers of a lease with the lifetime `valid`, which may be shorter than desired.
    ///
    /// A fraction always refers to the desired lifetime. An hourly T1 of a week's lease would otherwise become a few
    /// seconds when the MCLT limits the lease.
    #[must_use]
    pub fn of_lease(
        self,
        valid: Lifetime,
        (desired_preferred, desired_valid): (Lifetime, Lifetime),
    ) -> Timers {
        let full = self.of_full_lease(desired_preferred);
        if valid < desired_valid {
            full.shortened_to(desired_preferred.min(valid))
        } else {
            full
        }
    }

    /// An upper bound on T1 for all leases up to this preferred lifetime.
    #[must_use]
    pub fn t1_max(self, preferred_max: Lifetime) -> Lifetime {
        let t1 = self.t1.unwrap_or(Timer::Permille(T1_PERMILLE));
        t1.within(preferred_max).unwrap_or(preferred_max)
    }
}

/// The T1 and T2 of one lease. A Reply with several leases uses the minimum of each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    pub t1: Lifetime,
    pub t2: Lifetime,
}

impl Timers {
    /// The recommended values for a preferred lifetime.
    #[must_use]
    pub fn standard(preferred: Lifetime) -> Self {
        Self {
            t1: part(preferred, T1_PERMILLE),
            t2: part(preferred, T2_PERMILLE),
        }
    }

    /// The timers when only `preferred` remains. Little time may be left after it, so they are no later than
    /// recommended.
    #[must_use]
    pub fn shortened_to(self, preferred: Lifetime) -> Self {
        self.earliest(Self::standard(preferred))
    }

    #[must_use]
    pub fn earliest(self, other: Self) -> Self {
        Self {
            t1: self.t1.min(other.t1),
            t2: self.t2.min(other.t2),
        }
    }
}

fn part(whole: Lifetime, permille: u32) -> Lifetime {
    let Some(secs) = whole.finite_secs() else {
        return Lifetime::INFINITE;
    };

    // Multiply first, or tiny lifetimes would round to zero.
    let part = u64::from(secs) * u64::from(permille) / 1000;
    Lifetime::from_wire(u32::try_from(part).unwrap_or(secs).min(secs))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEEK: u32 = 604_800;

    fn fixed(secs: u32) -> Option<Timer> {
        Some(Timer::Fixed(Lifetime::from_wire(secs)))
    }

    fn permille(permille: u32) -> Option<Timer> {
        Some(Timer::Permille(permille))
    }

    fn sent(t1: Option<Timer>, t2: Option<Timer>, valid: u32, desired: u32) -> (u32, u32) {
        let desired = Lifetime::from_wire(desired);
        let timers =
            TimerSettings { t1, t2 }.of_lease(Lifetime::from_wire(valid), (desired, desired));
        (timers.t1.to_wire(), timers.t2.to_wire())
    }

    #[test]
    fn a_shortened_lease_does_not_scale_its_timers_down() {
        assert_eq!(sent(permille(6), permille(12), 3600, WEEK), (1800, 2880));
        assert_eq!(sent(fixed(3600), fixed(7200), 3600, WEEK), (1800, 2880));
        assert_eq!(sent(fixed(600), fixed(900), 3600, WEEK), (600, 900));
    }

    #[test]
    fn durations_apply_to_any_lifetime_that_they_fit() {
        assert_eq!(sent(fixed(3600), fixed(7200), WEEK, WEEK), (3600, 7200));
        assert_eq!(sent(fixed(60), None, u32::MAX, u32::MAX), (60, u32::MAX));
        assert_eq!(sent(fixed(3600), fixed(7200), 1000, 1000), (500, 800));
        assert_eq!(sent(None, fixed(800), WEEK, WEEK), (500, 800));
    }

    // Covers SV-209.
    #[test]
    fn t1_is_within_t2_and_its_bound_and_t2_within_the_lease() {
        let settings = [None, permille(1), permille(1000), fixed(9), fixed(WEEK)];
        let lifetimes = [0, 1, 3, 9, 10, 3600, WEEK, u32::MAX - 1, u32::MAX];

        for (t1, t2) in settings.iter().flat_map(|t1| settings.map(|t2| (*t1, t2))) {
            for (at, valid) in lifetimes.into_iter().enumerate() {
                for (to, desired) in lifetimes.into_iter().enumerate().skip(at) {
                    let (renew, rebind) = sent(t1, t2, valid, desired);
                    assert!(renew <= rebind && rebind <= valid);

                    for max in lifetimes[to..].iter().copied().map(Lifetime::from_wire) {
                        assert!(renew <= TimerSettings { t1, t2 }.t1_max(max).to_wire());
                    }
                }
            }
        }
    }
}

//! Simulates a whole network coming back online at once, with a mix of new clients and clients that still have
//! leases.
//!
//! Assigns each client a cohort and reports how long the clients took to bind, measured from the first client's
//! start. The generator does the sending and timekeeping. Returning clients obtain their leases in a warm-up that the
//! report excludes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use serde::Serialize;

use crate::oracle::ClientNumber;
use crate::stats::{DurationHistogram, Percentiles};

/// The settings of an avalanche.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Avalanche {
    /// All clients start within this time, at an even rate.
    pub window: Duration,
    /// Percentage of clients that return with leases. The rest are new.
    pub returning_percent: u32,
    /// Percentage of returning clients that send Rebind. The rest send Renew.
    pub rebinding_percent: u32,
}

/// A group of clients, defined by the first message they send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cohort {
    Renew,
    Rebind,
    Solicit,
}

impl Cohort {
    const ALL: [Self; 3] = [Self::Renew, Self::Rebind, Self::Solicit];

    /// The stable name used in reports.
    const fn name(self) -> &'static str {
        match self {
            Self::Renew => "renew",
            Self::Rebind => "rebind",
            Self::Solicit => "solicit",
        }
    }
}

impl Avalanche {
    /// Returns a client's cohort. Cohorts are spread evenly over the client numbers.
    #[must_use]
    pub(crate) fn cohort(&self, client: ClientNumber) -> Cohort {
        // 37 and 100 are coprime, so this permutes each block of 100 clients and separates neighbours.
        let rank = (client % 100) * 37 % 100;
        if rank >= self.returning_percent {
            Cohort::Solicit
        } else if rank * 100 < self.returning_percent * self.rebinding_percent {
            Cohort::Rebind
        } else {
            Cohort::Renew
        }
    }

    pub(crate) fn rate_per_sec(&self, clients: u32) -> f64 {
        f64::from(clients) / self.window.as_secs_f64().max(0.001)
    }

    /// The order in which clients start: a shuffle determined by `seed`.
    pub(crate) fn order(clients: u32, seed: u64) -> Vec<ClientNumber> {
        let mut order: Vec<ClientNumber> = (0..clients).collect();
        order.sort_by_cached_key(|number| mix(seed ^ u64::from(*number)));
        order
    }
}

/// The SplitMix64 finaliser.
fn mix(value: u64) -> u64 {
    let z = value.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Tracks which clients are bound during an avalanche.
#[derive(Debug)]
pub(crate) struct AvalancheTally {
    started: LocalTime,
    last_started: LocalTime,
    cohorts: Vec<Cohort>,
    is_bound: Vec<bool>,
    unbound: u32,
    all: DurationHistogram,
    by_cohort: [DurationHistogram; Cohort::ALL.len()],
}

impl AvalancheTally {
    /// Starts tracking at `now`. `cohorts` is indexed by client number.
    pub(crate) fn new(now: LocalTime, cohorts: Vec<Cohort>) -> Self {
        Self {
            started: now,
            last_started: now,
            is_bound: vec![false; cohorts.len()],
            unbound: u32::try_from(cohorts.len()).unwrap_or(u32::MAX),
            cohorts,
            all: DurationHistogram::new(),
            by_cohort: std::array::from_fn(|_| DurationHistogram::new()),
        }
    }

    pub(crate) fn cohort(&self, client: ClientNumber) -> Cohort {
        self.cohorts[client as usize]
    }

    /// Records that a client is sending its first message.
    pub(crate) fn record_start(&mut self, now: LocalTime) {
        self.last_started = now;
    }

    /// Records that a client is bound. Only the first call for each client counts.
    pub(crate) fn record_bound(&mut self, now: LocalTime, client: ClientNumber) {
        if std::mem::replace(&mut self.is_bound[client as usize], true) {
            return;
        }

        self.unbound -= 1;
        let elapsed = now.saturating_since(self.started);
        self.all.record(elapsed);
        self.by_cohort[self.cohort(client) as usize].record(elapsed);
    }

    /// Whether all clients are bound.
    pub(crate) fn is_complete(&self) -> bool {
        self.unbound == 0
    }

    pub(crate) fn report(&self) -> AvalancheReport {
        let mut by_part = BTreeMap::new();
        for cohort in Cohort::ALL {
            let clients = self
                .cohorts
                .iter()
                .filter(|other| **other == cohort)
                .count();
            if clients > 0 {
                let report = CohortReport {
                    clients: u64::try_from(clients).unwrap_or(u64::MAX),
                    bound_after: Percentiles::from_histogram(&self.by_cohort[cohort as usize]),
                };
                by_part.insert(cohort.name(), report);
            }
        }

        let window = self.last_started.saturating_since(self.started);
        AvalancheReport {
            begun_within_ms: u64::try_from(window.as_millis()).unwrap_or(u64::MAX),
            unbound: self.unbound,
            bound_after: Percentiles::from_histogram(&self.all),
            by_part,
        }
    }
}

/// The results for one cohort.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct CohortReport {
    pub clients: u64,
    /// The time from the start of the avalanche until clients were bound.
    pub bound_after: Percentiles,
}

/// The results of an avalanche.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AvalancheReport {
    /// The time until the last client had sent its first message. If this is much longer than the window, the generator
    /// was too slow.
    pub begun_within_ms: u64,
    /// Clients that were not bound at the end.
    pub unbound: u32,
    /// The time from the start of the avalanche until clients were bound.
    pub bound_after: Percentiles,
    /// The same for each cohort.
    pub by_part: BTreeMap<&'static str, CohortReport>,
}

impl fmt::Display for AvalancheReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "avalanche: all clients started within {} ms",
            self.begun_within_ms
        )?;

        write_bound(f, "all", &self.bound_after)?;
        for (name, cohort) in &self.by_part {
            write_bound(f, &format!("starting with {name}"), &cohort.bound_after)?;
        }

        if self.unbound > 0 {
            writeln!(f, "NOT BOUND: {} clients", self.unbound)?;
        }
        Ok(())
    }
}

fn write_bound(f: &mut fmt::Formatter<'_>, label: &str, bound: &Percentiles) -> fmt::Result {
    let [p50, p90, p99, all] =
        [bound.p50_us, bound.p90_us, bound.p99_us, bound.max_us].map(seconds);
    writeln!(
        f,
        "{label:<22}{:>10} bound: p50 {p50:.3} s, p90 {p90:.3} s, p99 {p99:.3} s, max {all:.3} s",
        bound.count
    )
}

fn seconds(us: u64) -> f64 {
    Duration::from_micros(us).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cohorts_have_the_configured_sizes() {
        for (returning_percent, rebinding_percent, renew, rebind) in [
            (0, 50, 0, 0),
            (100, 0, 100, 0),
            (100, 100, 0, 100),
            (50, 50, 25, 25),
            (60, 25, 45, 15),
        ] {
            let avalanche = Avalanche {
                window: Duration::from_secs(1),
                returning_percent,
                rebinding_percent,
            };
            let count = |cohort| {
                (0..1_000)
                    .filter(|client| avalanche.cohort(*client) == cohort)
                    .count()
            };
            assert_eq!(
                (count(Cohort::Renew), count(Cohort::Rebind)),
                (renew * 10, rebind * 10),
                "{avalanche:?}"
            );
            assert_eq!(count(Cohort::Solicit), 1_000 - (renew + rebind) * 10);
        }
    }

    #[test]
    fn order_is_a_seeded_permutation() {
        let order = Avalanche::order(1_000, 7);
        assert_eq!(order, Avalanche::order(1_000, 7));
        assert_ne!(order, Avalanche::order(1_000, 8));
        let mut sorted = order.clone();
        sorted.sort_unstable();
        assert_eq!(sorted, (0..1_000).collect::<Vec<_>>());
        assert_ne!(order, sorted);
    }

    #[test]
    fn only_the_first_binding_counts() {
        let at = |ms: u64| LocalTime::from_millis(5_000 + ms);
        let mut tally = AvalancheTally::new(at(0), vec![Cohort::Renew, Cohort::Solicit]);
        tally.record_start(at(9));
        tally.record_bound(at(10), 0);
        tally.record_bound(at(20), 0);
        assert!(!tally.is_complete());
        let report = tally.report();
        assert_eq!(
            (
                report.unbound,
                report.begun_within_ms,
                report.bound_after.count
            ),
            (1, 9, 1)
        );
        assert!(
            report.to_string().contains("NOT BOUND: 1 clients"),
            "{report}"
        );
        tally.record_bound(at(2_000), 1);
        let report = tally.report();
        assert!(tally.is_complete());
        assert_eq!(
            (
                report.by_part["renew"].clients,
                report.by_part["solicit"].bound_after.count
            ),
            (1, 1)
        );
        assert!((10_000..10_100).contains(&report.by_part["renew"].bound_after.max_us));
    }
}

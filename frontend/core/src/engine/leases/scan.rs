//! A periodic, incremental scan of the records that supplies `engine::budget` with [`LeaseTotals`] and [`LeaseRate`].
//!
//! Each pass finds the number of Active leases and the latest `acked_until` per pool, and drops records that are no
//! longer needed. A call reads a bounded number of records, and a result is valid for one session.
//!
//! Nothing is acknowledged while the store is unreachable (FO-409), so the first pass after a disconnection stays
//! accurate for the whole outage, except for releases.

use super::ranges::Ranges;
use super::records::Records;
use super::session::Session;
use super::table::LeaseTable;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{Epoch, PoolId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// At about 20 ns per record, one call delays packets by a third of a millisecond.
const RECORDS_PER_CALL: u32 = 16_384;
/// Time from the start of one pass to the start of the next.
const PASS_INTERVAL: Duration = Duration::from_secs(60);
/// Time between samples of the new lease counter.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
const SAMPLES_MAX: usize = 10;

/// One pool's totals from the last complete pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTotals {
    /// Active leases assigned by any frontend. Includes expired leases that the store has not ended yet.
    pub active: u64,
    /// Time from now until the latest `acked_until`. Past the autonomy deadline, no client can be promised more than
    /// this (R4). Zero if nothing is acknowledged or cluster time is not known now; `Duration::MAX` for an infinite
    /// lease.
    pub acknowledged_left: Duration,
}

/// The number of new leases assigned over a recent period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LeaseRate {
    pub leases: u64,
    /// Zero before the first sample.
    pub period: Duration,
}

impl LeaseRate {
    /// How long `free` slots last at this rate; `None` if the rate is zero.
    #[must_use]
    pub(crate) fn time_to_exhaust(&self, free: u64) -> Option<Duration> {
        if self.leases == 0 {
            return None;
        }
        let ms = u128::from(free).saturating_mul(self.period.as_millis()) / u128::from(self.leases);
        Some(Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX)))
    }
}

/// One pool's running totals in a pass.
#[derive(Debug, Clone, Copy, Default)]
struct Sums {
    active: u64,
    max_acked_until: ClusterTime,
}

/// Samples of the new lease counter, oldest first.
#[derive(Debug, Default)]
struct Samples(VecDeque<(LocalTime, u64)>);

impl Samples {
    fn record(&mut self, now: LocalTime, created: u64) {
        match self.0.back() {
            // The counter was reset by a new pool generation or session.
            Some((_, before)) if created < *before => self.0.clear(),
            Some((at, _)) if now.saturating_since(*at) < SAMPLE_INTERVAL => return,
            _ => {}
        }

        self.0.push_back((now, created));
        if self.0.len() > SAMPLES_MAX {
            self.0.pop_front();
        }
    }

    fn lease_rate(&self, now: LocalTime, created: u64) -> LeaseRate {
        let since_oldest = self.0.front().map(|(at, before)| LeaseRate {
            leases: created.saturating_sub(*before),
            period: now.saturating_since(*at),
        });
        since_oldest.unwrap_or_default()
    }
}

/// The current pass and the result of the last one.
#[derive(Debug, Default)]
pub(crate) struct Scanner {
    epoch: Epoch,
    next_pass: LocalTime,
    /// The next record to read; `None` between passes.
    at: Option<u32>,
    partial: BTreeMap<PoolId, Sums>,
    totals: Option<BTreeMap<PoolId, Sums>>,
    samples: BTreeMap<PoolId, Samples>,
    next_sample: LocalTime,
    /// The configuration at the last sample. A newer one may have new pools.
    sampled_version: u64,
}

impl Scanner {
    /// Scans the next records. Returns their indexes and whether more work is due.
    fn pass(&mut self, now: LocalTime, records: &Records) -> (Range<u32>, bool) {
        if self.at.is_none() && now < self.next_pass {
            return (0..0, false);
        }

        let from = match self.at {
            Some(at) => at,
            None => {
                self.next_pass = now + PASS_INTERVAL;
                self.partial.clear();
                0
            }
        };

        let to = from.saturating_add(RECORDS_PER_CALL).min(records.end());
        let active = (from..to)
            .filter_map(|at| records.get(at))
            .filter(|r| r.state() == LeaseState::Active);
        for record in active {
            let sums = self.partial.entry(record.pool()).or_default();
            sums.active += 1;
            sums.max_acked_until = sums.max_acked_until.max(record.acked_until());
        }

        if to < records.end() {
            self.at = Some(to);
            return (from..to, true);
        }
        self.at = None;
        self.totals = Some(std::mem::take(&mut self.partial));
        (from..to, now >= self.next_pass)
    }

    /// Samples the lease rates and scans the next records. Returns their indexes and whether more work is due.
    pub(super) fn advance(
        &mut self,
        session: &Session,
        table: &LeaseTable,
        now: LocalTime,
    ) -> (Range<u32>, bool) {
        if self.epoch != session.epoch() {
            *self = Self {
                epoch: session.epoch(),
                ..Self::default()
            };
        }

        let ranges = table.ranges();
        let version = table.network().version();
        if now >= self.next_sample || version != self.sampled_version {
            self.next_sample = now + SAMPLE_INTERVAL;
            // Pools that have yet to be added get their first sample from a later call.
            if !ranges.is_adding_pools() {
                self.sampled_version = version;
            }
            self.samples.retain(|id, _| ranges.pool(*id).is_some());
            for (id, pool) in ranges.pools() {
                self.samples
                    .entry(id)
                    .or_default()
                    .record(now, pool.demand.created_total());
            }
        }

        self.pass(now, table.records())
    }

    pub(super) fn rescan(&mut self) {
        self.next_pass = LocalTime::ZERO;
    }

    /// Returns `None` until the session's first pass is complete.
    pub(super) fn lease_totals(
        &self,
        session: &Session,
        now: LocalTime,
        pool: PoolId,
    ) -> Option<LeaseTotals> {
        if self.epoch != session.epoch() {
            return None;
        }

        let totals = self.totals.as_ref()?;
        let sums = totals.get(&pool).copied().unwrap_or_default();
        let cluster_now = session.cluster_time_at_most(now);
        let left = |at| sums.max_acked_until.saturating_since(at);
        Some(LeaseTotals {
            active: sums.active,
            acknowledged_left: cluster_now.map_or(Duration::ZERO, left),
        })
    }

    /// A pool's rate of new leases over at most the last ten minutes.
    pub(super) fn lease_rate(&self, ranges: &Ranges, now: LocalTime, pool: PoolId) -> LeaseRate {
        let created = ranges
            .pool(pool)
            .map_or(0, |pool| pool.demand.created_total());
        self.samples
            .get(&pool)
            .map(|samples| samples.lease_rate(now, created))
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> LocalTime {
        LocalTime::from_millis(secs * 1000)
    }

    #[test]
    fn rate_covers_last_ten_minutes() {
        let mut samples = Samples::default();
        assert_eq!(samples.lease_rate(at(5), 3), LeaseRate::default());
        // Two leases per second for an hour, polled every second.
        for second in 0..3600 {
            samples.record(at(second), second * 2);
        }
        let lease_rate = samples.lease_rate(at(3600), 7200);
        assert!(
            (540..=600).contains(&lease_rate.period.as_secs()),
            "{lease_rate:?}"
        );
        assert_eq!(lease_rate.leases, lease_rate.period.as_secs() * 2);
        assert_eq!(
            lease_rate.time_to_exhaust(7200),
            Some(Duration::from_secs(3600))
        );
        assert_eq!(samples.0.len(), SAMPLES_MAX);
        // Without new leases, the rate falls to zero within ten minutes.
        for second in 3600..4300 {
            samples.record(at(second), 7200);
        }
        assert_eq!(
            samples.lease_rate(at(4300), 7200).time_to_exhaust(7200),
            None
        );
    }

    #[test]
    fn counter_reset_discards_samples() {
        let mut samples = Samples::default();
        samples.record(at(0), 500);
        samples.record(at(30), 10);
        assert_eq!(
            samples.lease_rate(at(40), 12),
            LeaseRate {
                leases: 2,
                period: Duration::from_secs(10)
            }
        );
    }

    #[test]
    fn time_to_exhaust_saturates() {
        let lease_rate = LeaseRate {
            leases: 1,
            period: Duration::MAX,
        };
        assert_eq!(
            lease_rate.time_to_exhaust(u64::MAX),
            Some(Duration::from_millis(u64::MAX))
        );
    }
}

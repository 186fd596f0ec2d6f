//! Counts leases record by record, in bounded pieces, and measures how fast new leases are given. The survival budget
//! needs both.
//!
//! Owns one pass over the records at a time, and the result of the last complete one. For each pool this is the number
//! of Active leases and the latest `acked_until`. Draws no conclusions: `engine::budget` does. The pass also
//! drops leases that this frontend need not know any more. In: calls now and then. Out: [`LeaseTotals`] and [`Pace`].
//!
//! Invariants: a call reads a bounded number of records, and a result belongs to one session. While the store is out
//! of reach, no acknowledgement comes (FO-409). So the first pass after the connection is lost stays right for the
//! whole outage, except for releases.

use super::{Leases, records::Records};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::{Epoch, PoolId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// How many records one call reads. Why: a record takes some 20 ns, so packets wait for a third of a millisecond.
const RECORDS_PER_CALL: u32 = 16_384;
/// Time from the start of one pass to the start of the next.
const PASS_EVERY: Duration = Duration::from_secs(60);
/// Time between samples of the number of new leases; the next constant says how many are kept.
const SAMPLE_EVERY: Duration = Duration::from_secs(60);
const SAMPLES_MAX: usize = 10;
/// How long the leases of others are kept after their end. Why ten minutes: more than clocks and packets can differ by.
const ENDED_FOR: Duration = Duration::from_secs(600);

/// What the last pass over all records found for one pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTotals {
    /// Active leases, whoever gave them. An expired lease stays among them until the store has ended it.
    pub active: u64,
    /// Time from now until the latest `acked_until`. Past the autonomy deadline, no client can be promised more than
    /// this (R4). Zero if nothing is acknowledged or cluster time is not known now; `Duration::MAX` for an infinite
    /// lease.
    pub acknowledged_left: Duration,
}

/// How many new leases were given in a recent span of time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Pace {
    /// The number of new leases.
    pub leases: u64,
    /// The span of time; zero before the first sample.
    pub over: Duration,
}

impl Pace {
    /// How long this many free slots last at this pace; `None` if none are being used up.
    #[must_use]
    pub fn lasts(&self, free: u64) -> Option<Duration> {
        if self.leases == 0 {
            return None;
        }
        let ms = u128::from(free).saturating_mul(self.over.as_millis()) / u128::from(self.leases);
        Some(Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX)))
    }
}

/// The counts of one pool in the present pass.
#[derive(Debug, Clone, Copy, Default)]
struct Sums {
    active: u64,
    furthest: ClusterTime,
}

/// The number of new leases at earlier times, oldest first.
#[derive(Debug, Default)]
struct Samples(VecDeque<(LocalTime, u64)>);

impl Samples {
    fn take(&mut self, now: LocalTime, created: u64) {
        match self.0.back() {
            // The pool is a new generation, or the session is new, so the earlier counts mean nothing.
            Some((_, before)) if created < *before => self.0.clear(),
            Some((at, _)) if now.saturating_since(*at) < SAMPLE_EVERY => return,
            _ => {}
        }
        self.0.push_back((now, created));
        if self.0.len() > SAMPLES_MAX {
            self.0.pop_front();
        }
    }

    fn pace(&self, now: LocalTime, created: u64) -> Pace {
        let since_oldest = self.0.front().map(|(at, before)| Pace {
            leases: created.saturating_sub(*before),
            over: now.saturating_since(*at),
        });
        since_oldest.unwrap_or_default()
    }
}

/// The present pass, and the result of the last one.
#[derive(Debug, Default)]
pub(super) struct Survey {
    epoch: Epoch,
    next_pass: LocalTime,
    /// The next record to read; `None` between passes.
    at: Option<u32>,
    counting: BTreeMap<PoolId, Sums>,
    found: Option<BTreeMap<PoolId, Sums>>,
    samples: BTreeMap<PoolId, Samples>,
}

impl Survey {
    /// Reads the next records. Returns which these were, and whether more are left in this pass.
    fn pass(&mut self, now: LocalTime, records: &Records) -> (Range<u32>, bool) {
        if self.at.is_none() && now < self.next_pass {
            return (0..0, false);
        }
        let from = self.at.unwrap_or_else(|| {
            self.next_pass = now + PASS_EVERY;
            self.counting.clear();
            0
        });
        let to = from.saturating_add(RECORDS_PER_CALL).min(records.end());
        let active = (from..to).filter_map(|at| records.get(at)).filter(|r| r.state() == LeaseState::Active);
        for record in active {
            let sums = self.counting.entry(record.pool()).or_default();
            sums.active += 1;
            sums.furthest = sums.furthest.max(record.acked_until());
        }
        if to < records.end() {
            self.at = Some(to);
            return (from..to, true);
        }
        self.at = None;
        self.found = Some(std::mem::take(&mut self.counting));
        (from..to, now >= self.next_pass)
    }
}

impl Leases {
    /// Goes on with the survey, a bounded number of records at a time. True if there is more to do soon; otherwise one
    /// call each second is enough.
    pub fn survey(&mut self, now: LocalTime) -> bool {
        if self.survey.epoch != self.session.epoch() {
            self.survey = Survey { epoch: self.session.epoch(), ..Survey::default() };
        }
        self.survey.samples.retain(|id, _| self.ranges.pool(*id).is_some());
        for (id, pool) in self.ranges.pools() {
            self.survey.samples.entry(id).or_default().take(now, pool.demand.created_in_all());
        }
        let (read, more) = self.survey.pass(now, &self.records);
        self.drop_strangers(now, read);
        more
    }

    /// Drops ended leases in the pools of other relationships. After a frontend has left a relationship, the store
    /// sends it no more events about that relationship's leases.
    fn drop_strangers(&mut self, now: LocalTime, among: Range<u32>) {
        let Some(cluster_now) = self.cluster_time_at_most(now).filter(|_| self.is_loaded()) else { return };
        for at in among {
            let is_over = self.records.get(at).is_some_and(|record| {
                record.is_told()
                    && self.network.pool(record.pool()).is_none()
                    && record.known().valid_until + ENDED_FOR < cluster_now
            });
            if is_over {
                self.drop_record(at);
            }
        }
    }

    /// Makes the next call of [`Leases::survey`] start another pass, once the present one is complete.
    pub fn survey_anew(&mut self) {
        self.survey.next_pass = LocalTime::ZERO;
    }

    /// What is known of a pool's leases; `None` before the first pass of the session is complete.
    #[must_use]
    pub fn known_leases(&self, now: LocalTime, pool: PoolId) -> Option<LeaseTotals> {
        let found = self.survey.found.as_ref().filter(|_| self.survey.epoch == self.session.epoch())?;
        let sums = found.get(&pool).copied().unwrap_or_default();
        let cluster_now = self.cluster_time_at_most(now);
        let left = |at| sums.furthest.saturating_since(at);
        Some(LeaseTotals { active: sums.active, acknowledged_left: cluster_now.map_or(Duration::ZERO, left) })
    }

    /// How fast new leases were given from a pool, over at most the last ten minutes.
    #[must_use]
    pub fn pace(&self, now: LocalTime, pool: PoolId) -> Pace {
        let created = self.ranges.pool(pool).map_or(0, |pool| pool.demand.created_in_all());
        self.survey.samples.get(&pool).map(|samples| samples.pace(now, created)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> LocalTime {
        LocalTime::from_millis(secs * 1000)
    }

    #[test]
    fn the_pace_is_that_of_the_last_ten_minutes() {
        let mut samples = Samples::default();
        assert_eq!(samples.pace(at(5), 3), Pace::default());
        // Two leases a second for an hour, with one look each second.
        for second in 0..3600 {
            samples.take(at(second), second * 2);
        }
        let pace = samples.pace(at(3600), 7200);
        assert!((540..=600).contains(&pace.over.as_secs()), "{pace:?}");
        assert_eq!(pace.leases, pace.over.as_secs() * 2);
        assert_eq!(pace.lasts(7200), Some(Duration::from_secs(3600)));
        assert_eq!(samples.0.len(), SAMPLES_MAX);
        // No more leases are given, so the pace falls to zero within ten minutes.
        for second in 3600..4300 {
            samples.take(at(second), 7200);
        }
        assert_eq!(samples.pace(at(4300), 7200).lasts(7200), None);
    }

    #[test]
    fn a_pool_that_is_cut_anew_begins_at_nothing() {
        let mut samples = Samples::default();
        samples.take(at(0), 500);
        samples.take(at(30), 10);
        assert_eq!(samples.pace(at(40), 12), Pace { leases: 2, over: Duration::from_secs(10) });
    }

    #[test]
    fn a_pace_never_overflows() {
        let pace = Pace { leases: 1, over: Duration::MAX };
        assert_eq!(pace.lasts(u64::MAX), Some(Duration::from_millis(u64::MAX)));
    }
}

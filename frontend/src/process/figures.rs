//! The figures of a frontend, for metrics. The packet thread publishes them once a second, so nobody who reads them can
//! hold up a packet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::histogram::Histogram;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{FrontendActivity, ProcessInfo, Warning, WarningCode};

use crate::engine::budget::SurvivalBudget;
use crate::engine::leases::LeasesStatus;
use crate::engine::{Counters, EngineStatus};
use crate::io::PacketCounts;

/// The most samples that [`UntoldSince`] keeps: one for each second of more than a day.
const SAMPLES_MAX: usize = 100_000;

/// A frontend at one moment.
#[derive(Debug)]
pub struct FrontendFigures {
    /// Leases, ranges and the session.
    pub engine: EngineStatus,
    /// What the engine counted.
    pub counters: Counters,
    /// What the packet thread counted.
    pub packets: PacketCounts,
    /// The times from a datagram to its reply.
    pub answer_times: Histogram,
    /// What it could do without the store. Its `as_of` is the moment of all these figures.
    pub budget: Arc<SurvivalBudget>,
    /// The version of the network; 0 if it has none.
    pub network_version: u64,
    /// For how long the oldest update has waited for the store, to a second.
    pub untold_for: Duration,
    /// How often a partner that served was lost.
    pub takeovers: u64,
    /// How often the machine was paused, or its clock set.
    pub clock_jumps: u64,
}

impl FrontendFigures {
    /// What heartbeats carry to the store: a few figures for `leasehold top`, and problems for `admin status`.
    pub(super) fn report(&self) -> ProcessInfo {
        let mut report = ProcessInfo { activity: Some(self.activity()), ..ProcessInfo::default() };
        report.add_problems(self.crowded_links().map(|text| Warning::new(WarningCode::LinkLimit, text)));
        report
    }

    /// Names only the fullest link, since the store takes few problems of one process.
    fn crowded_links(&self) -> Option<String> {
        let crowded = &self.budget.crowded;
        let fullest =
            crowded.iter().max_by_key(|link| u64::from(link.leases) * 1000 / u64::from(link.max.max(1)))?;
        let others = match crowded.len() {
            1 => String::new(),
            all => {
                format!(". {all} links are at or near their limit; see `leasehold frontend-status`")
            }
        };
        Some(format!(
            "{} Ended leases count until their addresses are freed. Raise the limit in the network \
             file{others}",
            fullest.sentence()
        ))
    }

    fn activity(&self) -> FrontendActivity {
        let pools = self.budget.pools.iter().filter(|pool| pool.slots_owned > 0);
        let scarcest = pools.min_by_key(|pool| (pool.lasts(), pool.new_leases));
        FrontendActivity {
            at_ms: self.budget.as_of.as_nanos() / 1_000_000,
            messages: self.counters.received.iter().sum(),
            answers: self.counters.advertises + self.counters.replies,
            answer_times: self.answer_times.counts.to_vec(),
            reserve_pool: scarcest.map(|pool| pool.name.clone()).unwrap_or_default(),
            reserve: scarcest.map_or(0, |pool| pool.new_leases),
            reserve_lasts_ms: scarcest.and_then(|pool| pool.lasts().as_millis().try_into().ok()),
        }
    }
}

/// Knows the age of the oldest update that waits, from samples of the queue's end. So an update needs no time of its own.
#[derive(Debug, Default)]
pub(super) struct UntoldSince {
    samples: VecDeque<(u64, LocalTime)>,
}

impl UntoldSince {
    /// Takes a sample, and returns the age.
    pub(super) fn look(&mut self, now: LocalTime, status: &LeasesStatus) -> Duration {
        let is_all_told = status.dirty_leases + status.updates_in_flight == 0;
        self.sample(now, status.updates_queued, if is_all_told { u64::MAX } else { status.updates_decided })
    }

    fn sample(&mut self, now: LocalTime, queued: u64, decided: u64) -> Duration {
        if self.samples.len() < SAMPLES_MAX && self.samples.back().is_none_or(|(end, _)| *end < queued) {
            self.samples.push_back((queued, now));
        }
        while self.samples.pop_front_if(|(end, _)| *end <= decided).is_some() {}
        self.samples.front().map_or(Duration::ZERO, |(_, at)| now.saturating_since(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_is_that_of_the_oldest_update_that_is_not_decided() {
        let mut since = UntoldSince::default();
        let samples = [(0, 5, 5), (1, 9, 5), (2, 12, 5), (7, 12, 8), (8, 12, 9), (9, 12, 12)];
        let ages = samples.map(|(secs, queued, decided)| {
            since.sample(LocalTime::from_millis(secs * 1000), queued, decided)
        });
        assert_eq!(ages.map(|age| age.as_secs()), [0, 0, 1, 6, 6, 0]);
    }
}

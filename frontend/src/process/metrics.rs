//! Frontend metrics. The packet thread publishes a snapshot every second, so readers never delay a packet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::histogram::Histogram;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{FrontendActivity, ProcessInfo, Warning, WarningCode};

use crate::io::PacketCounts;
use leasehold_frontend_core::engine::budget::SurvivalBudget;
use leasehold_frontend_core::engine::leases::LeasesStatus;
use leasehold_frontend_core::engine::{Counters, EngineStatus};

/// The capacity of [`BacklogAge`]: more than a day at one sample per second.
const SAMPLES_MAX: usize = 100_000;

/// A snapshot of a frontend's metrics.
#[derive(Debug)]
pub struct FrontendMetrics {
    /// Leases, ranges and the session.
    pub engine: EngineStatus,
    pub counters: Counters,
    pub packets: PacketCounts,
    /// Latency from datagram to reply.
    pub answer_times: Histogram,
    /// Its `as_of` is the time of the whole snapshot.
    pub budget: Arc<SurvivalBudget>,
    /// The network configuration's version, or 0 if there is none.
    pub network_version: u64,
    /// The age of the oldest unacknowledged update, to within a second.
    pub unreported_for: Duration,
    /// How often a serving partner went down.
    pub takeovers: u64,
    /// How often the machine was paused or its clock was stepped.
    pub clock_jumps: u64,
    pub invariant_violations: u64,
}

impl FrontendMetrics {
    /// The heartbeat payload: metrics for `leasehold top` and problems for `leasehold status`.
    pub(super) fn report(&self) -> ProcessInfo {
        let mut report = ProcessInfo {
            activity: Some(self.activity()),
            ..ProcessInfo::default()
        };
        report.add_problems(
            self.crowded_links()
                .map(|text| Warning::new(WarningCode::LinkLimit, text)),
        );
        report.add_problems(
            self.unknown_renewals()
                .map(|text| Warning::new(WarningCode::UnknownLeases, text)),
        );
        report.add_problems(
            self.shared_lines()
                .map(|text| Warning::new(WarningCode::SharedLine, text)),
        );
        report
    }

    fn shared_lines(&self) -> Option<String> {
        let (first, others) = self.engine.leases.shared_by_line.split_first()?;
        let others = if others.is_empty() {
            String::new()
        } else {
            format!(" (and {} more)", others.len())
        };
        Some(format!(
            "two clients take turns renewing {first}{others}, because `identify_by` puts them on one line. Disconnect \
             one, or choose an identifier that tells them apart"
        ))
    }

    /// A large network always has a few confused clients, so up to 1% of its leases are ignored.
    fn unknown_renewals(&self) -> Option<String> {
        let LeasesStatus {
            unknown_renewals,
            known_leases,
            ..
        } = self.engine.leases;
        (unknown_renewals > known_leases / 100).then(|| {
            format!(
                "clients are renewing unknown leases ({unknown_renewals} recently). If the store has lost \
                 data, addresses may be assigned twice: run `leasehold recover`, with a backup if you have one"
            )
        })
    }

    /// Describes only the fullest link, because the store accepts few problems per process.
    fn crowded_links(&self) -> Option<String> {
        let crowded = &self.budget.crowded;
        let fullest = crowded
            .iter()
            .max_by_key(|link| u64::from(link.leases) * 1000 / u64::from(link.max.max(1)))?;
        let others = match crowded.len() {
            1 => String::new(),
            all => {
                format!(". {all} links are at or near their limit; see `leasehold frontend-status`")
            }
        };
        Some(format!(
            "{} Ended leases count until their addresses are freed. Raise the limit in the network \
             file{others}",
            fullest.summary()
        ))
    }

    fn activity(&self) -> FrontendActivity {
        let pools = self.budget.pools.iter().filter(|pool| pool.slots_owned > 0);
        let scarcest = pools.min_by_key(|pool| (pool.time_left(), pool.new_leases));
        FrontendActivity {
            at_ms: self.budget.as_of.as_nanos() / 1_000_000,
            messages: self.counters.received.iter().sum(),
            answers: self.counters.advertises + self.counters.replies,
            answer_times: self.answer_times.counts.to_vec(),
            reserve_pool: scarcest.map(|pool| pool.name.clone()).unwrap_or_default(),
            reserve: scarcest.map_or(0, |pool| pool.new_leases),
            reserve_lasts_ms: scarcest
                .and_then(|pool| pool.time_left().as_millis().try_into().ok()),
        }
    }
}

/// Tracks the age of the oldest pending update by sampling the queue's tail, so that updates need no timestamps.
#[derive(Debug, Default)]
pub(super) struct BacklogAge {
    /// The end of the queue and the time at which it was there, oldest first.
    samples: VecDeque<(u64, LocalTime)>,
}

impl BacklogAge {
    /// Takes a sample and returns the age.
    pub(super) fn update(&mut self, now: LocalTime, status: &LeasesStatus) -> Duration {
        let all_reported = status.dirty_leases + status.updates_in_flight == 0;
        let decided = if all_reported {
            u64::MAX
        } else {
            status.updates_decided
        };
        self.sample(now, status.updates_queued, decided)
    }

    fn sample(&mut self, now: LocalTime, queued: u64, decided: u64) -> Duration {
        if self.samples.len() < SAMPLES_MAX
            && self.samples.back().is_none_or(|(end, _)| *end < queued)
        {
            self.samples.push_back((queued, now));
        }

        // Drop the samples whose updates have all been decided.
        while self
            .samples
            .pop_front_if(|(end, _)| *end <= decided)
            .is_some()
        {}

        self.samples
            .front()
            .map_or(Duration::ZERO, |(_, at)| now.saturating_since(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_tracks_oldest_pending_update() {
        let mut backlog = BacklogAge::default();
        let samples = [
            (0, 5, 5),
            (1, 9, 5),
            (2, 12, 5),
            (7, 12, 8),
            (8, 12, 9),
            (9, 12, 12),
        ];
        let ages = samples.map(|(secs, queued, decided)| {
            backlog.sample(LocalTime::from_millis(secs * 1000), queued, decided)
        });
        assert_eq!(ages.map(|age| age.as_secs()), [0, 0, 1, 6, 6, 0]);
    }
}

//! Samples of traffic and pool usage for charts. They are replicated, because they matter most after a failure.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_model::network::auto::configured_name;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1::{self, FrontendActivity};
use leasehold_store_core::machine::Command;
use sha2::{Digest, Sha256};

use super::Replica;
use crate::clock;

const INTERVAL: Duration = Duration::from_secs(300);
/// A new cluster has something to show sooner: the interval grows by this much with each sample.
const INTERVAL_STEP: Duration = Duration::from_secs(10);
/// Time for the frontends to report to a new leader.
const FIRST_WAIT_MIN: Duration = Duration::from_secs(5);

/// The leader's state between samples.
#[derive(Default)]
pub(super) struct Sampler {
    /// When to take the next sample.
    due: Option<LocalTime>,
    /// Each frontend's counters at the last sample, or when it connected.
    counters: BTreeMap<FrontendId, FrontendActivity>,
}

fn interval(taken: usize) -> Duration {
    let steps = u32::try_from(taken + 1).unwrap_or(u32::MAX);
    INTERVAL.min(INTERVAL_STEP.saturating_mul(steps))
}

/// A new leader counts the `age` of the last sample. Otherwise frequent elections would prevent all samples.
fn first_wait(taken: usize, age: Duration) -> Duration {
    interval(taken).saturating_sub(age).max(FIRST_WAIT_MIN)
}

/// Identifies a pool of the network file in a sample.
pub(crate) fn pool_key(name: &str) -> u64 {
    let digest = Sha256::digest(configured_name(name));
    u64::from_be_bytes(std::array::from_fn(|at| digest[at]))
}

/// Returns `None` if no time has passed, or if the process has restarted.
fn traffic(
    frontend: &FrontendId,
    old: &FrontendActivity,
    new: &FrontendActivity,
) -> Option<v1::TrafficSample> {
    let times = new
        .answer_times
        .iter()
        .zip(&old.answer_times)
        .map(|(new, old)| new.checked_sub(*old));
    Some(v1::TrafficSample {
        frontend: frontend.to_string(),
        duration_ms: new.at_ms.checked_sub(old.at_ms).filter(|ms| *ms > 0)?,
        answers: new.answers.checked_sub(old.answers)?,
        answer_times: times.collect::<Option<_>>()?,
    })
}

impl Replica {
    /// Takes a sample if one is due.
    pub(crate) fn sample_to_propose(&mut self, now: LocalTime) -> Option<Command> {
        self.machine.network()?;

        let taken = self.machine.samples().len();
        let due = self.sampler.due.get_or_insert_with(|| {
            let last = self.machine.samples().next_back();
            let age_ms = last.map_or(0, |last| clock::unix_ms().saturating_sub(last.unix_ms));
            now + first_wait(taken, Duration::from_millis(age_ms))
        });
        if now < *due {
            return None;
        }
        *due = now + interval(taken + 1);

        let mut sample = v1::SampleRow {
            unix_ms: clock::unix_ms(),
            ..Default::default()
        };
        for (frontend, process) in &self.frontend_processes {
            if let (Some(old), Some(new)) =
                (self.sampler.counters.get_mut(frontend), &process.activity)
            {
                sample.traffic.extend(traffic(frontend, old, new));
                old.clone_from(new);
            }
        }

        let mut usage = BTreeMap::<u64, u64>::new();
        for pool in self.machine.pool_views() {
            let leases = pool
                .leases
                .iter()
                .filter(|(state, _)| *state != LeaseState::Free);
            let set_aside = u64::try_from(self.full_pools.set_aside(pool.id)).unwrap_or(0);
            let in_use = leases.map(|(_, count)| count).sum::<u64>() + set_aside;
            if in_use > 0 {
                *usage.entry(pool_key(&pool.name)).or_default() += in_use;
            }
        }

        (sample.pools, sample.in_use) = usage.into_iter().unzip();
        Some(Command::RecordSample(sample))
    }

    /// Starts counting a frontend's traffic with its first report.
    pub(super) fn start_counting(&mut self, frontend: &FrontendId, activity: &FrontendActivity) {
        self.sampler
            .counters
            .entry(frontend.clone())
            .or_insert_with(|| activity.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_does_not_restart_the_interval() {
        let wait = |taken, age| first_wait(taken, Duration::from_secs(age)).as_secs();
        assert_eq!([wait(0, 0), wait(288, 240), wait(288, 900)], [10, 60, 5]);
    }
}

//! Decides when to log the budget: when the store becomes unreachable, every minute after that, when a threshold is
//! crossed, and on recovery. The shell formats the resulting [`Notice`]s.
//!
//! Outages shorter than [`GRACE`] are not reported. Each threshold is reported once per outage. Thresholds crossed
//! before the outage are covered by its first notice.

use super::{PoolBudget, StoreReachability, SurvivalBudget};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::PoolId;
use std::collections::BTreeMap;
use std::time::Duration;

/// Shorter interruptions are not reported: they happen whenever the store elects a leader.
pub const GRACE: Duration = Duration::from_secs(2);
/// How often the full budget is logged during an outage.
pub const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Log thresholds for a pool's remaining autonomy.
pub const AUTONOMY_BELOW_PERCENT: [u8; 3] = [50, 20, 5];
/// Log thresholds for the free share of owned slots. Reaching zero is also logged.
pub const FREE_BELOW_PERCENT: [u8; 2] = [25, 5];

/// An event to log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// The store became unreachable. Log the full budget.
    Unreachable,
    /// The store is still unreachable. Log the full budget.
    StillUnreachable,
    /// The autonomy left for a pool has fallen below a threshold.
    AutonomyBelow {
        pool: String,
        /// The threshold.
        percent: u8,
        left: Duration,
    },
    /// The free slots of a pool have fallen below a threshold.
    FreeBelow {
        pool: String,
        /// The threshold, in percent of the owned slots; 0 if none is free.
        percent: u8,
        free: u64,
    },
    /// The store is reachable again.
    Recovered {
        /// The length of the outage.
        lasted: Duration,
    },
}

/// How many thresholds a pool has fallen below.
#[derive(Debug, Clone, Copy, Default)]
struct Levels {
    autonomy: usize,
    free: usize,
}

impl Levels {
    fn of(pool: &PoolBudget) -> Self {
        let autonomy = if pool.autonomy_left == Duration::MAX {
            0
        } else {
            let left = pool.autonomy_left.as_millis();
            let all = pool.autonomy.as_millis();
            AUTONOMY_BELOW_PERCENT
                .iter()
                .filter(|share| is_below(left, all, **share))
                .count()
        };

        let free = FREE_BELOW_PERCENT
            .into_iter()
            .chain([0])
            .filter(|share| is_below(pool.slots_free.into(), pool.slots_owned.into(), *share))
            .count();

        Self { autonomy, free }
    }
}

/// Whether `part` is less than `percent` of `whole`. Only zero counts as below 0 %.
fn is_below(part: u128, whole: u128, percent: u8) -> bool {
    part == 0 || part.saturating_mul(100) < whole.saturating_mul(percent.into())
}

/// An outage that was reported.
#[derive(Debug)]
struct Outage {
    since: LocalTime,
    reported_at: LocalTime,
    levels: BTreeMap<PoolId, Levels>,
}

/// Decides what is reported, and when.
#[derive(Debug, Default)]
pub struct Notices {
    outage: Option<Outage>,
}

impl Notices {
    /// Returns the notices that are due, in order. Call about once per second.
    pub fn poll(&mut self, budget: &SurvivalBudget) -> Vec<Notice> {
        let mut notices = Vec::new();
        let now = budget.as_of;
        let outage_start = match budget.store {
            StoreReachability::Reachable => None,
            StoreReachability::Unreachable { since, .. } => Some(since),
        };

        if let Some(outage) = self
            .outage
            .take_if(|outage| outage_start != Some(outage.since))
        {
            // The store may have recovered and failed again since the last call.
            let end = outage_start.unwrap_or(now);
            notices.push(Notice::Recovered {
                lasted: end.saturating_since(outage.since),
            });
        }

        let Some(since) = outage_start.filter(|since| now.saturating_since(*since) >= GRACE) else {
            return notices;
        };

        let levels = budget
            .pools
            .iter()
            .map(|pool| (pool.pool, Levels::of(pool)))
            .collect();
        let Some(outage) = &mut self.outage else {
            self.outage = Some(Outage {
                since,
                reported_at: now,
                levels,
            });
            notices.push(Notice::Unreachable);
            return notices;
        };

        let before = std::mem::replace(&mut outage.levels, levels);
        for pool in budget.pools.iter() {
            // For a new pool, every crossed threshold is reported.
            let reported = before.get(&pool.pool).copied().unwrap_or_default();
            let levels = outage.levels.entry(pool.pool).or_default();
            notices.extend(crossed(pool, reported, *levels));

            // Keep the worst level, so that a fluctuating value is reported only once.
            levels.autonomy = levels.autonomy.max(reported.autonomy);
            levels.free = levels.free.max(reported.free);
        }

        if now.saturating_since(outage.reported_at) >= LOG_INTERVAL {
            outage.reported_at = now;
            notices.push(Notice::StillUnreachable);
        }

        notices
    }
}

/// The notices for the thresholds that a pool has crossed since it was last reported.
fn crossed(pool: &PoolBudget, reported: Levels, now: Levels) -> impl Iterator<Item = Notice> {
    let autonomy = (now.autonomy > reported.autonomy).then(|| Notice::AutonomyBelow {
        pool: pool.name.clone(),
        percent: lowest_crossed(&AUTONOMY_BELOW_PERCENT, now.autonomy),
        left: pool.autonomy_left,
    });
    let free = (now.free > reported.free).then(|| Notice::FreeBelow {
        pool: pool.name.clone(),
        percent: lowest_crossed(&FREE_BELOW_PERCENT, now.free),
        free: pool.slots_free,
    });
    autonomy.into_iter().chain(free)
}

/// The lowest threshold that a value is below, if it is below `level` of them. The level after the last is 0 %.
fn lowest_crossed(thresholds: &[u8], level: usize) -> u8 {
    thresholds.get(level.wrapping_sub(1)).copied().unwrap_or(0)
}

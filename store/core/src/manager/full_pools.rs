//! Emits events when pools fill up or recover. The state is kept only in the current leader's memory.

use super::relationships::ClusterEvent;
use crate::machine::{Machine, PoolFill};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::PoolId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Utilisation at which a pool is nearly full.
pub const NEARLY_FULL_PERCENT: u8 = 95;
/// How long a pool must stay below [`RECOVERY_PERCENT`] to recover. Stops client churn from flooding the event log.
const RECOVERY_DELAY: Duration = Duration::from_secs(60);
const RECOVERY_PERCENT: u8 = 90;
/// Counting blocks the state machine, so a pass reads only about this many reservations and registrations.
const RECORDS_PER_PASS: usize = 8192;
const POOLS_PER_PASS: usize = 1024;

/// Tracks pools reported as full or nearly full.
#[derive(Debug, Default)]
pub struct FullPools {
    /// By pool name.
    reported: BTreeMap<String, Reported>,
    /// Slots set aside per pool at the last count.
    set_aside: BTreeMap<PoolId, u128>,
    /// The addresses that pools skip, and the network version whose options they include.
    skipped: (u64, BTreeSet<u128>),
    /// Where the next pass starts.
    cursor: PoolId,
    /// Set if the last pass stopped within that pool.
    unfinished: Option<UnfinishedCount>,
}

/// What the last event said about a pool.
#[derive(Debug, Clone, Copy)]
struct Reported {
    /// Otherwise it was reported as nearly full.
    is_full: bool,
    /// When it was last at or above [`RECOVERY_PERCENT`].
    high_at: ClusterTime,
}

#[derive(Debug, Clone, Copy, Default)]
struct UnfinishedCount {
    next_slot: u64,
    /// The slots set aside before `next_slot`.
    slots: u128,
}

impl FullPools {
    /// Adds the addresses that frontends have reported to those that options name.
    pub fn update_skipped(&mut self, machine: &Machine, reported: impl Iterator<Item = u128>) {
        if let Some(network) = machine
            .network()
            .filter(|network| network.version != self.skipped.0)
        {
            self.skipped = (network.version, network.addresses_in_options());
        }
        self.skipped.1.extend(reported);
    }

    /// Counts the slots set aside, resuming where the previous pass stopped. Returns whether it reached the last pool.
    pub fn count(&mut self, machine: &Machine) -> bool {
        let mut cost = 0;
        let unfinished = self.unfinished.take();
        for (visited, pool) in machine.pool_fills(self.cursor).enumerate() {
            if cost >= RECORDS_PER_PASS || visited >= POOLS_PER_PASS {
                self.cursor = pool.id;
                return false;
            }

            let earlier = match unfinished {
                Some(count) if pool.id == self.cursor => count,
                _ => UnfinishedCount::default(),
            };
            let part = machine.count_set_aside(
                pool.id,
                &self.skipped.1,
                earlier.next_slot,
                RECORDS_PER_PASS,
            );
            let slots = earlier.slots + part.slots;
            if let Some(next_slot) = part.next {
                self.cursor = pool.id;
                self.unfinished = Some(UnfinishedCount { next_slot, slots });
                return false;
            }

            if slots > 0 {
                self.set_aside.insert(pool.id, slots);
            } else {
                self.set_aside.remove(&pool.id);
            }
            cost += part.cost;
        }

        self.cursor = PoolId(0);
        self.set_aside.retain(|id, _| machine.pool(*id).is_some());
        true
    }

    /// How many slots of a pool were set aside at the last count.
    #[must_use]
    pub fn set_aside(&self, pool: PoolId) -> u128 {
        self.set_aside.get(&pool).copied().unwrap_or(0)
    }

    /// Utilisation of each pool, including slots set aside.
    pub fn fills<'m>(&self, machine: &'m Machine) -> impl Iterator<Item = PoolFill<'m>> {
        machine.pool_fills(PoolId(0)).map(|pool| {
            let used = pool.used + self.set_aside(pool.id);
            PoolFill {
                used: used.min(pool.slots),
                ..pool
            }
        })
    }

    /// Checks all pools and returns the new events.
    pub fn evaluate<'m>(
        &mut self,
        at: ClusterTime,
        pools: impl Iterator<Item = PoolFill<'m>>,
    ) -> Vec<ClusterEvent> {
        let mut before = std::mem::take(&mut self.reported);
        let mut events = Vec::new();
        for pool in pools {
            let mut emit = |what, is_alarm| {
                let reason = format!(
                    "{} of {} are leased, reserved or waiting to be freed",
                    pool.used, pool.slots
                );
                events.push(ClusterEvent::new(at, pool.name, what, &reason, is_alarm));
            };

            let reported = match before.remove(pool.name) {
                None | Some(Reported { is_full: false, .. }) if pool.reaches(100) => {
                    emit("FULL", true);
                    Reported {
                        is_full: true,
                        high_at: at,
                    }
                }
                None if pool.reaches(NEARLY_FULL_PERCENT) => {
                    emit("NEARLY-FULL", true);
                    Reported {
                        is_full: false,
                        high_at: at,
                    }
                }
                None => continue,
                Some(reported) if pool.reaches(RECOVERY_PERCENT) => Reported {
                    high_at: at,
                    ..reported
                },
                Some(reported) if at < reported.high_at + RECOVERY_DELAY => reported,
                Some(_) => {
                    emit("HAS-ROOM", false);
                    continue;
                }
            };
            self.reported.insert(pool.name.to_owned(), reported);
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_pool_is_reported_once_despite_churn() {
        let mut pools = FullPools::default();
        let mut evaluate = |secs: u64, used| {
            let pool = PoolFill {
                name: "lan",
                id: PoolId(1),
                used,
                slots: 100,
            };
            let events = pools.evaluate(ClusterTime::from_millis(secs * 1000), [pool].into_iter());
            events
                .into_iter()
                .map(|event| event.what)
                .collect::<String>()
        };
        let reported = [
            (0, 94),
            (1, 95),
            (2, 96),
            (3, 100),
            (4, 0),
            (5, 100),
            (64, 0),
            (65, 89),
            (66, 89),
        ];
        let reported = reported.map(|(secs, used)| evaluate(secs, used));
        assert_eq!(
            reported,
            ["", "NEARLY-FULL", "", "FULL", "", "", "", "HAS-ROOM", ""]
        );
    }
}

//! Makes events of pools that become full, and that have room again. Like the states of relationships, this is in the
//! memory of the present leader only.

use super::JournalEvent;
use crate::machine::{Machine, PoolFill};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::PoolId;
use std::collections::BTreeMap;
use std::time::Duration;

/// A pool is nearly full if this part of it is in use.
pub const NEARLY_FULL_PERCENT: u8 = 95;
/// A pool has room again once it has stayed below [`ROOM_PERCENT`] for this long. So clients that come and go cannot fill
/// the journal.
const ROOM_AFTER: Duration = Duration::from_secs(60);
const ROOM_PERCENT: u8 = 90;
/// One count ends with the pool in which it has found this many slots, since the machine waits for it.
const COUNTED_AT_ONCE: usize = 8192;

/// The pools that were called full, or nearly.
#[derive(Debug, Default)]
pub struct FullPools {
    /// By name: whether it was called full, and when it was last seen without room.
    told: BTreeMap<String, (bool, ClusterTime)>,
    /// How many slots of each pool were set aside when it was counted last.
    set_aside: BTreeMap<PoolId, u128>,
    /// The pool with which the last count ended, unless it reached the end.
    counted: Option<PoolId>,
}

impl FullPools {
    /// Counts the slots that are set aside, in the next pools.
    pub fn count(&mut self, machine: &Machine) {
        let (after, mut found) = (self.counted.take(), 0);
        self.set_aside.retain(|id, _| machine.pool(*id).is_some());
        for pool in machine.pool_fills().filter(|pool| Some(pool.id) > after) {
            let slots = machine.slots_set_aside(pool.id).len();
            self.set_aside.insert(pool.id, slots as u128);
            found += slots;
            if found >= COUNTED_AT_ONCE {
                self.counted = Some(pool.id);
                return;
            }
        }
    }

    /// How many slots of a pool were set aside at the last count.
    #[must_use]
    pub fn set_aside(&self, pool: PoolId) -> u128 {
        self.set_aside.get(&pool).copied().unwrap_or(0)
    }

    /// How full the pools are, with what is set aside.
    pub fn fills<'m>(&self, machine: &'m Machine) -> impl Iterator<Item = PoolFill<'m>> {
        machine.pool_fills().map(|pool| {
            let used = pool.used + self.set_aside(pool.id);
            PoolFill { used: used.min(pool.slots), ..pool }
        })
    }

    /// Looks at all pools. Returns the new events.
    pub fn judge<'m>(
        &mut self,
        at: ClusterTime,
        pools: impl Iterator<Item = PoolFill<'m>>,
    ) -> Vec<JournalEvent> {
        let mut before = std::mem::take(&mut self.told);
        let mut news = Vec::new();
        for pool in pools {
            let mut note = |what, is_alarm| {
                let reason =
                    format!("{} of {} are leased, reserved or waiting to be freed", pool.used, pool.slots);
                news.push(JournalEvent::new(at, pool.name, what, &reason, is_alarm));
            };
            let told = match before.remove(pool.name) {
                None | Some((false, _)) if pool.reaches(100) => {
                    note("FULL", true);
                    (true, at)
                }
                None if pool.reaches(NEARLY_FULL_PERCENT) => {
                    note("NEARLY-FULL", true);
                    (false, at)
                }
                None => continue,
                Some((is_full, _)) if pool.reaches(ROOM_PERCENT) => (is_full, at),
                Some(told) if at < told.1 + ROOM_AFTER => told,
                Some(_) => {
                    note("HAS-ROOM", false);
                    continue;
                }
            };
            self.told.insert(pool.name.to_owned(), told);
        }
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_that_fills_is_told_once_and_clients_that_come_and_go_add_nothing() {
        let mut pools = FullPools::default();
        let mut look = |secs: u64, used| {
            let pool = PoolFill { name: "lan", id: PoolId(1), used, slots: 100 };
            let news = pools.judge(ClusterTime::from_millis(secs * 1000), [pool].into_iter());
            news.into_iter().map(|event| event.what).collect::<String>()
        };
        let told = [(0, 94), (1, 95), (2, 96), (3, 100), (4, 0), (5, 100), (64, 0), (65, 89), (66, 89)];
        let told = told.map(|(secs, used)| look(secs, used));
        assert_eq!(told, ["", "NEARLY-FULL", "", "FULL", "", "", "", "HAS-ROOM", ""]);
    }
}

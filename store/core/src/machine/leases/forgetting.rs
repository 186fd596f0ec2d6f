//! The store forgets free leases, the oldest first, so that clients that come only once leave no record behind.
//!
//! R7 adopts only addresses that never had a record. So the range of a forgotten lease is marked, and its owner gets a
//! fresh one for new clients. Small pools forget nothing by default: their size bounds their records, and they have no
//! ranges to spare.

use crate::machine::Machine;
use crate::machine::command::FORMAT_FREE_BOUNDED;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::words::PoolId;

/// How many free leases a large pool keeps, unless `free_leases_kept` says otherwise.
///
/// The limit is a count rather than an age, so a quiet site forgets nothing and a flood cannot exhaust memory.
const KEPT_IN_LARGE_POOLS: u32 = 65_536;
/// The most leases forgotten for each lease that becomes free. Why more than one: when the limit is lowered, the number
/// of records must shrink to it.
const FORGOTTEN_AT_ONCE: usize = 2;

impl Machine {
    /// A lease of this pool has become free. Drops the oldest free records if there are too many.
    pub(super) fn forget_oldest_free(&mut self, id: PoolId, out: &mut Applied) {
        for _ in 0..FORGOTTEN_AT_ONCE {
            let Some(pool) = self.pools.get(&id).map(|state| &state.pool) else { return };
            let kept = pool.free_leases_kept.or(pool.is_large().then_some(KEPT_IN_LARGE_POOLS));
            let free = self.leases.of_pool(id).in_state(LeaseState::Free);
            if self.format < FORMAT_FREE_BOUNDED || kept.is_none_or(|kept| free <= u64::from(kept)) {
                return;
            }
            let Some(oldest) = self.leases.oldest_free(id).cloned() else { return };
            let (range, relationship) = (pool.range_of(oldest.prefix), pool.relationship);
            self.leases.drop_free(oldest.prefix, &self.pools, &mut self.ranges);
            out.tell(Audience::Relationship(relationship), StoreEvent::Forgotten(oldest));
            if let Some(range) = range {
                self.replace_range(range, out);
            }
        }
    }
}

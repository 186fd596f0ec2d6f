//! Drops the oldest free lease records, so that one-off clients do not accumulate.
//!
//! R7 adopts only addresses that never had a record, so the range of a dropped record is marked and its owner is
//! granted a fresh one for new clients. Small pools drop nothing by default: their size bounds their records, and
//! they have no spare ranges.

use crate::machine::Machine;
use crate::machine::command::FORMAT_FREE_BOUNDED;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::types::PoolId;

/// How many free leases a large pool keeps, unless `free_leases_kept` says otherwise.
///
/// The limit is a count rather than an age, so a quiet site forgets nothing and a flood cannot exhaust memory.
const KEPT_IN_LARGE_POOLS: u32 = 65_536;
/// Maximum records dropped per freed lease. More than one, so that the count converges after the limit is lowered.
const DROP_BATCH: usize = 2;

impl Machine {
    /// Drops the pool's oldest free records if there are too many. Called whenever a lease is freed.
    pub(super) fn forget_oldest_free(&mut self, id: PoolId, out: &mut Applied) {
        for _ in 0..DROP_BATCH {
            let Some(pool) = self.pools.get(&id).map(|state| &state.pool) else { return };
            let kept = pool.free_leases_kept.or(pool.is_large().then_some(KEPT_IN_LARGE_POOLS));
            let free = self.leases.of_pool(id).in_state(LeaseState::Free);
            if self.format < FORMAT_FREE_BOUNDED || kept.is_none_or(|kept| free <= u64::from(kept)) {
                return;
            }
            let Some(oldest) = self.leases.oldest_free(id).cloned() else { return };
            let (range, relationship) = (pool.range_of(oldest.prefix), pool.relationship);
            self.leases.drop_free(oldest.prefix, &self.pools, &mut self.ranges);
            out.emit(Audience::Relationship(relationship), StoreEvent::Forgotten(oldest));
            if let Some(range) = range {
                self.replace_range(range, out);
            }
        }
    }
}

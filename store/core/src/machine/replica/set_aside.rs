//! Finds the unleased slots of a pool that cannot be assigned, because they are reserved, registered or
//! skipped.

use std::collections::BTreeSet;

use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{PoolId, Prefix};

use super::Machine;
use super::pool_view::SCAN_SLOTS_MAX;
use crate::machine::tables::PoolState;

/// The result of counting a part of a pool.
#[derive(Debug, Default)]
pub(crate) struct PartialCount {
    pub(crate) slots: u128,
    /// How many records were read.
    pub(crate) cost: usize,
    /// The first slot that was not counted. `None` at the end of the pool.
    pub(crate) next: Option<u64>,
}

impl Machine {
    /// The slots set aside. Requires a full scan, so it returns nothing for large pools.
    #[must_use]
    pub(crate) fn slots_set_aside(&self, id: PoolId) -> BTreeSet<u64> {
        let Some(state) = self.pools.get(&id).filter(|state| is_small(state)) else {
            return BTreeSet::new();
        };

        let has_no_lease = |slot: &u64| {
            self.leases
                .packed(state.pool.geometry.prefix_at(*slot))
                .is_none_or(|lease| lease.state == LeaseState::Free)
        };
        self.spans_set_aside(state, &BTreeSet::new(), 0, usize::MAX)
            .into_iter()
            .flat_map(|(first, last)| first..=last)
            .filter(has_no_lease)
            .collect()
    }

    /// Counts the slots set aside, from slot `from` on. Stops after `limit` reservations and registrations.
    pub(crate) fn count_set_aside(
        &self,
        id: PoolId,
        skipped: &BTreeSet<u128>,
        from: u64,
        limit: usize,
    ) -> PartialCount {
        let mut count = PartialCount::default();
        let pool = self.pools.get(&id);
        let Some(state) = pool.filter(|state| from <= state.offered_last_slot) else {
            return count;
        };

        let geometry = &state.pool.geometry;
        let spans = self.spans_set_aside(state, skipped, from, limit);
        let mut uncounted = Some(from);
        for (first, last) in &spans {
            // Spans can overlap.
            let Some(start) = uncounted.filter(|slot| slot <= last) else {
                continue;
            };
            let first = start.max(*first);
            let leased = self
                .leases
                .range(geometry.prefix_at(first)..=geometry.prefix_at(*last))
                .filter(|lease| lease.pool == id && lease.state != LeaseState::Free)
                .count();

            count.slots += (u128::from(last - first) + 1).saturating_sub(leased as u128);
            uncounted = last.checked_add(1);
        }

        count.cost = spans.len();
        count.next = uncounted.filter(|_| spans.len() == limit);
        count
    }

    /// The first `limit` spans of slots that reach `from` or lie beyond it, leased or not, in order.
    fn spans_set_aside(
        &self,
        state: &PoolState,
        skipped: &BTreeSet<u128>,
        from: u64,
        limit: usize,
    ) -> Vec<(u64, u64)> {
        let geometry = &state.pool.geometry;
        let head = geometry.prefix_at(from);
        let last = geometry.prefix_at(state.offered_last_slot).last_bits();

        let reserved = self
            .reservations
            .at(head)
            .chain(self.reservations.above(Some(head)))
            .map(|reservation| reservation.prefix)
            .take_while(|prefix| prefix.bits() <= last);
        let registered = self
            .registrations
            .range(head.bits()..=last)
            .map(|(address, _)| Prefix::address(*address));
        let mut prefixes = Vec::from_iter(reserved.take(limit).chain(registered.take(limit)));

        // A skipped address matters only where a pool can fill up. An unused /64 should show as empty.
        if is_small(state)
            && head.is_address()
            && let Some(link) = self
                .network()
                .and_then(|network| network.link(state.pool.link))
        {
            let subnets = link
                .prefixes
                .iter()
                .filter(|prefix| prefix.len_bits() < 127);
            prefixes.extend(subnets.map(|prefix| Prefix::address(prefix.bits())));
            prefixes.extend(
                skipped
                    .range(head.bits()..=last)
                    .copied()
                    .map(Prefix::address),
            );
        }

        let mut spans = Vec::from_iter(prefixes.iter().filter_map(|prefix| {
            geometry.slots_between(prefix.bits().max(head.bits()), prefix.last_bits().min(last))
        }));
        spans.sort_unstable();
        spans.truncate(limit);
        spans
    }
}

fn is_small(state: &PoolState) -> bool {
    state.offered_last_slot < SCAN_SLOTS_MAX
}

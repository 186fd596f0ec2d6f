//! Read-only pool statistics for operators.
//!
//! Uses incrementally maintained counts, and scans leases or ranges only in small or shrunken pools, so it is cheap
//! enough to call under the lock.
//!
//! Limitation: after a pool is reshaped, its closed ranges count under the retired generation, so the new
//! generation's totals do not add up.

use super::Machine;
use crate::machine::rules::deadlines::sessions::full_expiry;
use crate::machine::rules::ranges::closed::slots_within;
use crate::machine::rules::ranges::on_hold::{grants_during_wait, held_until};
use crate::machine::rules::ranges::random::has_random_ranges;
use crate::machine::tables::{PoolState, RangeUse};
use leasehold_model::network::auto::configured_name;
use leasehold_model::pool::Pool;
use leasehold_model::range_block::RangeBlock;
use leasehold_model::range_map;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{FrontendId, PoolId, RangeId, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Shares are not computed for pools with more slots than this.
pub(super) const SCAN_SLOTS_MAX: u64 = 65_536;

/// When a pool's closed ranges reopen, unless their owners are proven terminated or declared down first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClosedUntil {
    /// When the first of them opens. [`ClusterTime::NEVER`] if autonomy is unlimited.
    pub first: ClusterTime,
    /// When the last of them opens.
    pub last: ClusterTime,
}

/// The state of a pool generation. Slots are addresses or delegated prefixes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolView {
    pub id: PoolId,
    pub name: String,
    pub relationship: RelationshipId,
    /// The pool was removed from the configuration, and remains only until its leases and ranges have ended.
    pub retired: bool,
    /// The pool was truncated and still has leases or ranges past its new end.
    pub shrinking: bool,
    /// The pool accepts no new clients.
    pub renew_only: bool,
    /// Grants are suspended because the old cluster's promises may still be valid.
    pub waits_after_restore: bool,
    /// Until when some or all ranges are withheld after a restore. Zero if none are.
    pub restore_hold_until: ClusterTime,
    /// Slots that the pool offers.
    pub slots: u128,
    /// Slots in open ranges that have an owner.
    pub granted: u128,
    /// Slots in ranges whose owners have terminated but not fully expired.
    pub closed: u128,
    /// When the closed ranges open again. None if no range is closed.
    pub closed_until: Option<ClosedUntil>,
    /// Slots that can be granted now, or once other pools no longer hold them.
    pub free: u128,
    /// Lease records by state, in the order of [`LeaseState::ALL`], zeros included. A free record remembers the last
    /// client of an address.
    pub leases: Vec<(LeaseState, u64)>,
}

/// The part of a [`PoolView`] that is cheap enough to read for all pools.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolCounts {
    pub slots: u128,
    pub granted: u128,
    pub closed: u128,
    /// Lease records that are not free.
    pub leased: u64,
}

/// The utilisation of a pool that accepts new clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolFill<'m> {
    pub name: &'m str,
    pub id: PoolId,
    /// Slots that are leased or waiting to be freed.
    pub used: u128,
    /// Slots that the pool offers.
    pub slots: u128,
}

impl PoolFill<'_> {
    /// Whether utilisation is at least `percent`.
    #[must_use]
    pub fn reaches(&self, percent: u8) -> bool {
        self.used * 100 >= self.slots * u128::from(percent)
    }
}

/// A frontend's share of a pool: what it could assign while the store is unreachable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolShare {
    pub frontend: FrontendId,
    /// Slots in its open ranges.
    pub granted: u64,
    /// Granted slots with no lease known to the store.
    pub free: u64,
}

impl Machine {
    /// Each frontend's share of a pool. Scans all its leases, so it returns nothing for large pools.
    #[must_use]
    pub fn pool_shares(&self, id: PoolId) -> Vec<PoolShare> {
        let Some(state) = self
            .pools
            .get(&id)
            .filter(|state| state.offered_last_slot < SCAN_SLOTS_MAX)
        else {
            return Vec::new();
        };

        let mut shares = BTreeMap::<&FrontendId, PoolShare>::new();
        let granted = self.ranges.blocks(range_map::pool_from(id, 0), |range| {
            matches!(range.used, RangeUse::Granted(_))
        });
        for (part, _) in granted.flat_map(|block| self.ranges.parts(block)) {
            if let Some(frontend) = self.grantee_of(part.first()) {
                let share = shares.entry(frontend).or_insert_with(|| PoolShare {
                    frontend: frontend.clone(),
                    granted: 0,
                    free: 0,
                });
                share.granted += offered_slots(state, part);
            }
        }
        if state.pool.renew_only {
            return shares.into_values().collect();
        }

        for share in shares.values_mut() {
            share.free = share.granted;
        }
        for (index, taken) in self.taken_slots_by_range(state) {
            let range = RangeId { pool: id, index };
            if let Some(share) = self.grantee_of(range).and_then(|name| shares.get_mut(name)) {
                share.free -= taken.min(offered_slots(state, range.into()));
            }
        }
        shares.into_values().collect()
    }

    /// The frontend whose session owns a range, if that is open.
    fn grantee_of(&self, range: RangeId) -> Option<&FrontendId> {
        let RangeUse::Granted(owner) = self.ranges.get(&range)?.used else {
            return None;
        };
        Some(&self.sessions.get(&owner)?.frontend)
    }

    /// How many slots are leased or set aside in each range that has any, by index.
    fn taken_slots_by_range(&self, state: &PoolState) -> BTreeMap<u64, u64> {
        let id = state.pool.id;
        let geometry = &state.pool.geometry;
        let leased = self
            .leases
            .range(geometry.prefix_at(0)..=geometry.prefix_at(geometry.last_slot()))
            .filter(|lease| lease.pool == id && lease.state != LeaseState::Free)
            .filter_map(|lease| geometry.slot_of(lease.prefix));

        let mut counts = BTreeMap::new();
        for slot in leased.chain(self.slots_set_aside(id)) {
            *counts.entry(geometry.range_index_of(slot)).or_default() += 1;
        }
        counts
    }

    #[must_use]
    pub fn counts_of_pool(&self, id: PoolId) -> Option<PoolCounts> {
        self.pools.get(&id).map(|state| self.pool_counts(state))
    }

    /// The utilisation of each pool that accepts new clients.
    pub(crate) fn pool_fills(&self, from: PoolId) -> impl Iterator<Item = PoolFill<'_>> {
        let pools = self.pools.range(from..).map(|(_, state)| state);
        pools
            .filter(|state| state.retired.is_none() && !state.pool.renew_only)
            .map(|state| {
                let leases = self.leases.of_pool(state.pool.id);
                let used = (leases.all() - leases.in_state(LeaseState::Free)).into();
                PoolFill {
                    name: &state.pool.name,
                    id: state.pool.id,
                    used,
                    slots: u128::from(state.offered_last_slot) + 1,
                }
            })
    }

    /// Groups the pools that stand in for each other, because they serve the same requests. Maps each pool that accepts
    /// new clients to the name of the first in its group. Only the links of `wanted` are covered.
    #[must_use]
    pub fn pool_groups(&self, wanted: impl Iterator<Item = PoolId>) -> BTreeMap<PoolId, &str> {
        let links: BTreeSet<_> = wanted.filter_map(|id| Some(self.pool(id)?.link)).collect();

        let mut firsts = BTreeMap::new();
        let mut groups = BTreeMap::new();
        let pools = self
            .network()
            .into_iter()
            .flat_map(|network| &network.pools);
        for pool in pools.filter(|pool| !pool.renew_only && links.contains(&pool.link)) {
            let name = configured_name(&pool.name);
            let shard = &pool.name[name.len()..];
            let requests = (
                pool.link,
                shard,
                pool.geometry.length_bits(),
                &pool.classes,
                pool.exclude.is_some(),
                // A client whose lookup names a pool can use no other.
                self.hosts.has_answers_for(name).then_some(name),
            );
            groups.insert(
                pool.id,
                *firsts.entry(requests).or_insert(pool.name.as_str()),
            );
        }
        groups
    }

    #[must_use]
    pub fn view_of_pool(&self, id: PoolId) -> Option<PoolView> {
        self.pools.get(&id).map(|state| self.pool_view(state))
    }

    /// All pool generations, by ID.
    pub fn pools(&self) -> impl Iterator<Item = &Arc<Pool>> {
        self.pools_from(PoolId(0))
    }

    /// The pool generations with this ID or a higher one.
    pub fn pools_from(&self, first: PoolId) -> impl Iterator<Item = &Arc<Pool>> {
        self.pools.range(first..).map(|(_, state)| &state.pool)
    }

    /// The pools that are waiting after a restore, by their name in the network file, with the end of their wait.
    #[must_use]
    pub fn held_pools(&self) -> BTreeMap<&str, ClusterTime> {
        let mut held = BTreeMap::new();
        for state in self.pools.values() {
            if let Some(until) = held_until(&self.cluster, state) {
                let latest = held
                    .entry(configured_name(&state.pool.name))
                    .or_insert(until);
                *latest = until.max(*latest);
            }
        }
        held
    }

    /// The pools that can grant ranges although the overall wait after a restore is not over.
    pub fn pools_not_held(&self) -> impl Iterator<Item = &str> {
        let grants = |state: &&PoolState| {
            held_until(&self.cluster, state).is_none() || grants_during_wait(state, &self.ranges)
        };
        let pools = self
            .pools
            .values()
            .filter(|state| state.retired.is_none() && self.cluster.grants_are_held());
        pools.filter(grants).map(|state| state.pool.name.as_str())
    }

    /// All pool generations, ordered by id.
    pub fn pool_views(&self) -> impl Iterator<Item = PoolView> {
        self.pool_views_from(PoolId(0))
    }

    /// The pool generations with this id or a higher one.
    pub fn pool_views_from(&self, first: PoolId) -> impl Iterator<Item = PoolView> {
        self.pools
            .range(first..)
            .map(|(_, state)| self.pool_view(state))
    }

    /// The number of lease records in each state, across all pools.
    #[must_use]
    pub fn lease_totals(&self) -> Vec<(LeaseState, u64)> {
        let mut totals = LeaseState::ALL.map(|state| (state, 0));
        for id in self.pools.keys() {
            let leases = self.leases.of_pool(*id);
            for (state, total) in &mut totals {
                *total += leases.in_state(*state);
            }
        }
        totals.into()
    }

    /// How many of the slots that a pool offers lie in owned ranges, including ranges of former pools.
    fn owned_slots(&self, state: &PoolState) -> u128 {
        std::iter::once(state)
            .chain(self.pools.former_pools(state))
            .map(|source| self.slots_owned_in(source, state))
            .sum()
    }

    /// How many of the slots that `state` offers lie in owned ranges of `source`.
    fn slots_owned_in(&self, source: &PoolState, state: &PoolState) -> u128 {
        let Some((from, to)) = slots_within(source, state) else {
            return 0;
        };
        let id = source.pool.id;
        let geometry = &source.pool.geometry;
        let first = geometry.range_index_of(from);
        let last = geometry.range_index_of(to);

        let count = if first == 0 && last == geometry.last_range_index() {
            let ranges = self.ranges.of_pool(id);
            ranges.granted + ranges.closed.values().sum::<u64>()
        } else {
            self.ranges.count_owned_between(id, first, last)
        };

        // The first and last range may extend beyond the pool.
        let is_owned = |index| self.ranges.is_owned_between(id, index, index);
        let mask = (1u64 << geometry.range_bits()) - 1;
        let before = if is_owned(first) { from & mask } else { 0 };
        let after = if is_owned(last) {
            mask - (to & mask)
        } else {
            0
        };
        (u128::from(count) << geometry.range_bits()) - u128::from(before) - u128::from(after)
    }

    /// When a pool's closed ranges reopen, or `None` if it has none.
    fn closed_until(&self, state: &PoolState) -> Option<ClosedUntil> {
        let owners = self.ranges.of_pool(state.pool.id).closed.keys();
        let mut expiries = owners
            .filter_map(|epoch| self.sessions.get(epoch))
            .map(|session| full_expiry(&self.cluster, session, state, ClusterTime::ZERO));

        let mut first = expiries.next()?;
        let mut last = first;
        for expiry in expiries {
            first = first.min(expiry);
            last = last.max(expiry);
        }
        Some(ClosedUntil { first, last })
    }

    fn pool_counts(&self, state: &PoolState) -> PoolCounts {
        let id = state.pool.id;
        let ranges = self.ranges.of_pool(id);
        let leases = self.leases.of_pool(id);
        let geometry = &state.pool.geometry;

        let slots_of = |ranges: u64| u128::from(ranges) << geometry.range_bits();
        let mut granted = slots_of(ranges.granted);
        let mut closed = slots_of(ranges.closed.values().sum());

        // The last range may be shorter than the others.
        let index = geometry.last_range_index();
        let missing = slots_of(index) + slots_of(1) - (u128::from(geometry.last_slot()) + 1);
        if missing > 0 {
            match self
                .ranges
                .get(&RangeId { pool: id, index })
                .map(|last| last.used)
            {
                Some(RangeUse::Granted(_)) => granted -= missing,
                Some(RangeUse::Closed(_)) => closed -= missing,
                _ => {}
            }
        }

        PoolCounts {
            slots: match state.retired {
                Some(_) => 0,
                None => u128::from(state.offered_last_slot) + 1,
            },
            granted,
            closed,
            leased: leases.all()
                - leases.in_state(LeaseState::Free)
                - leases.in_state(LeaseState::FreeBackup),
        }
    }

    fn pool_view(&self, state: &PoolState) -> PoolView {
        let id = state.pool.id;
        let leases = self.leases.of_pool(id);
        let retired = state.retired.is_some();
        let PoolCounts {
            slots,
            granted,
            closed,
            ..
        } = self.pool_counts(state);
        let closed_until = self.closed_until(state);

        let held_until = held_until(&self.cluster, state);
        let span = state.offered_span();
        let is_partly_held = !retired
            && !has_random_ranges(&self.cluster, state)
            && self.cluster.is_closed_by_old_cluster(span.0, span.1);

        PoolView {
            id,
            name: state.pool.name.clone(),
            relationship: state.pool.relationship,
            retired,
            shrinking: state.truncated.is_some(),
            renew_only: state.pool.renew_only,
            waits_after_restore: held_until.is_some() && !grants_during_wait(state, &self.ranges),
            restore_hold_until: if held_until.is_some() || is_partly_held {
                held_until.unwrap_or_else(|| self.cluster.old_promises_end(span))
            } else {
                ClusterTime::ZERO
            },
            slots,
            granted,
            closed,
            closed_until,
            free: slots.saturating_sub(self.owned_slots(state)),
            leases: LeaseState::ALL
                .iter()
                .map(|s| (*s, leases.in_state(*s)))
                .collect(),
        }
    }

    /// The number of non-free leases in a range.
    #[must_use]
    pub fn leases_in(&self, range: RangeId) -> u64 {
        let Some(state) = self.pools.get(&range.pool) else {
            return 0;
        };

        let geometry = &state.pool.geometry;
        let Some((first, last)) = geometry.slots_of(range.index) else {
            return 0;
        };
        let held = self
            .leases
            .range(geometry.prefix_at(first)..=geometry.prefix_at(last))
            .filter(|l| l.pool == range.pool && l.state != LeaseState::Free);
        u64::try_from(held.count()).unwrap_or(u64::MAX)
    }
}

/// How many slots of these ranges a pool offers.
fn offered_slots(state: &PoolState, ranges: RangeBlock) -> u64 {
    let geometry = &state.pool.geometry;
    if ranges.last().index < state.last_offered_index() {
        return ranges.count() << geometry.range_bits();
    }

    let bounds = ranges
        .iter()
        .filter_map(|range| geometry.slots_of(range.index));
    bounds
        .map(|(first, last)| (last.min(state.offered_last_slot) + 1).saturating_sub(first))
        .sum()
}

//! Pools as shown to operators: what is granted, closed and free, and how many leases are in each state.
//!
//! Reads counts that are updated with each change of a record. It walks neither leases nor ranges, except in small
//! pools and in those that were made smaller, so it may run while the caller holds the lock. Changes nothing.
//!
//! Limitation: after a pool is reshaped, its closed ranges count under the retired generation, so the new
//! generation's totals do not add up.

use super::Machine;
use super::network::PoolState;
use super::ranges::{RangeUse, slots_within};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{FrontendId, PoolId, Prefix, RangeId, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};

/// When the closed ranges of a pool open again, unless their owners are proven gone or declared down before.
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
    /// The number of the pool generation.
    pub id: PoolId,
    /// The pool's name.
    pub name: String,
    /// The relationship to which it belongs.
    pub relationship: RelationshipId,
    /// The configuration no longer has the pool. It remains only until its leases and ranges have ended.
    pub retired: bool,
    /// The pool was cut, and there are still leases or ranges past its new end.
    pub shrinking: bool,
    /// The pool takes no new clients.
    pub renew_only: bool,
    /// No range of the pool is granted, because promises of an old cluster may be in force.
    pub waits_after_restore: bool,
    /// Slots that the pool offers.
    pub slots: u128,
    /// Slots in open ranges that have an owner.
    pub granted: u128,
    /// Slots in ranges whose owners are gone but not dead for certain.
    pub closed: u128,
    /// When the closed ranges open again. None if no range is closed.
    pub closed_until: Option<ClosedUntil>,
    /// Slots that can be granted now, or once other pools no longer hold them.
    pub free: u128,
    /// Lease records by state, in the order of [`LeaseState::ALL`], zeros included. A free record remembers the last
    /// client of an address.
    pub leases: Vec<(LeaseState, u64)>,
}

/// How much is in use of a pool that takes new clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolFill<'m> {
    /// The pool's name.
    pub name: &'m str,
    /// Its number.
    pub id: PoolId,
    /// Slots that are leased, or not free again yet.
    pub used: u128,
    /// Slots that the pool offers.
    pub slots: u128,
}

impl PoolFill<'_> {
    /// Whether at least this part of the pool is in use.
    #[must_use]
    pub fn reaches(&self, percent: u8) -> bool {
        self.used * 100 >= self.slots * u128::from(percent)
    }
}

/// Shares are not computed for pools with more slots than this.
const SHARES_UP_TO: u64 = 65_536;

/// What a frontend could lease from a pool while the store is out of reach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolShare {
    /// The frontend.
    pub frontend: FrontendId,
    /// Slots in its open ranges.
    pub granted: u64,
    /// Those of them that are not leased, as far as the store knows.
    pub free: u64,
}

impl Machine {
    /// What each frontend owns of a pool. Empty for large pools: it goes through all leases of the pool.
    #[must_use]
    pub fn pool_shares(&self, id: PoolId) -> Vec<PoolShare> {
        let Some(state) = self.pools.get(&id).filter(|state| state.offered_last_slot < SHARES_UP_TO) else {
            return Vec::new();
        };
        let set_aside = self.slots_set_aside(id);
        let mut shares: BTreeMap<&FrontendId, PoolShare> = BTreeMap::new();
        for (range, used) in
            self.ranges.range(RangeId { pool: id, slice: 0 }..=RangeId { pool: id, slice: u64::MAX })
        {
            let RangeUse::Granted(owner) = used.used else { continue };
            let Some(session) = self.sessions.get(&owner) else { continue };
            let Some((first, last)) = state.pool.geometry.slots_of(range.slice) else { continue };
            let slots = (last.min(state.offered_last_slot) + 1).saturating_sub(first);
            let new = || PoolShare { frontend: session.frontend.clone(), granted: 0, free: 0 };
            let share = shares.entry(&session.frontend).or_insert_with(new);
            share.granted += slots;
            if !state.pool.renew_only {
                share.free += slots
                    .saturating_sub(self.leases_in(*range) + set_aside.range(first..=last).count() as u64);
            }
        }
        shares.into_values().collect()
    }

    /// How full each pool is that takes new clients.
    pub fn pool_fills(&self) -> impl Iterator<Item = PoolFill<'_>> {
        self.pools.values().filter(|state| state.retired.is_none() && !state.pool.renew_only).map(|state| {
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

    /// The slots of a pool that have no lease and cannot be leased: they are reserved, registered, or a link's anycast
    /// address. None for large pools: it goes through all of them.
    #[must_use]
    pub fn slots_set_aside(&self, id: PoolId) -> BTreeSet<u64> {
        let Some(state) = self.pools.get(&id).filter(|state| state.offered_last_slot < SHARES_UP_TO) else {
            return BTreeSet::new();
        };
        let geometry = &state.pool.geometry;
        let (head, last) = (geometry.prefix_at(0), geometry.prefix_at(state.offered_last_slot).last_bits());
        let reserved =
            self.reservations_above(Some(head)).take_while(|reservation| reservation.prefix.bits() <= last);
        let reserved = self.reservations_at(head).chain(reserved).map(|reservation| reservation.prefix);
        let registered =
            self.registrations.range(head.bits()..=last).map(|(address, _)| Prefix::address(*address));
        let link = self.network.as_ref().and_then(|network| network.link(state.pool.link));
        let on_link =
            link.into_iter().flat_map(|link| &link.prefixes).filter(|prefix| prefix.len_bits() < 127);
        let anycast = on_link.filter(|_| head.is_address()).map(|prefix| Prefix::address(prefix.bits()));
        let spans = reserved.chain(registered).chain(anycast);
        let spans =
            spans.filter_map(|prefix| geometry.slots_between(prefix.bits(), prefix.last_bits().min(last)));
        let has_no_lease = |slot: &u64| {
            self.leases.get(&geometry.prefix_at(*slot)).is_none_or(|lease| lease.state == LeaseState::Free)
        };
        spans.flat_map(|(first, last)| first..=last).filter(has_no_lease).collect()
    }

    /// The names of all pool generations.
    pub fn pool_names(&self) -> impl Iterator<Item = &str> {
        self.pools.values().map(|state| state.pool.name.as_str())
    }

    /// All pool generations, by number.
    pub fn pool_views(&self) -> impl Iterator<Item = PoolView> {
        self.pools.values().map(|p| self.pool_view(p))
    }

    /// How many of the slots that a pool offers lie in owned ranges, including ranges of former pools.
    fn owned_of(&self, state: &PoolState) -> u128 {
        let owned = std::iter::once(state).chain(self.former_pools(state)).filter_map(|of| {
            let (from, to) = slots_within(of, state)?;
            let (id, geometry, ranges) = (of.pool.id, &of.pool.geometry, self.ranges.of_pool(of.pool.id));
            let count = match (geometry.slice_of(from), geometry.slice_of(to)) {
                (0, last) if last == geometry.last_slice() => {
                    ranges.granted + ranges.closed.values().sum::<u64>()
                }
                (first, last) => self.ranges.owned_between(id, first, last).count() as u64,
            };
            // The first and the last of these ranges may reach further than the pool.
            let is_owned =
                |slot| self.ranges.is_owned_between(id, geometry.slice_of(slot), geometry.slice_of(slot));
            let mask = (1u64 << geometry.range_bits()) - 1;
            let before = if is_owned(from) { from & mask } else { 0 };
            let after = if is_owned(to) { mask - (to & mask) } else { 0 };
            Some((u128::from(count) << geometry.range_bits()) - u128::from(before) - u128::from(after))
        });
        owned.sum()
    }

    fn pool_view(&self, state: &PoolState) -> PoolView {
        let id = state.pool.id;
        let (ranges, leases) = (self.ranges.of_pool(id), self.leases.of_pool(id));
        let geometry = &state.pool.geometry;
        let last = geometry.last_slice();
        let missing =
            ((u128::from(last) + 1) << geometry.range_bits()) - (u128::from(geometry.last_slot()) + 1);
        let last_range = self.ranges.get(&RangeId { pool: id, slice: last }).map(|range| range.used);
        let slots_of = |ranges: u64, has_last: bool| {
            (u128::from(ranges) << geometry.range_bits()) - if has_last { missing } else { 0 }
        };
        let granted = slots_of(ranges.granted, matches!(last_range, Some(RangeUse::Granted(_))));
        let closed = slots_of(ranges.closed.values().sum(), matches!(last_range, Some(RangeUse::Closed(_))));
        let moments = ranges
            .closed
            .keys()
            .filter_map(|epoch| self.sessions.get(epoch))
            .map(|session| self.dead_moment(session, state, ClusterTime::ZERO));
        let closed_until = moments.fold(None, |until: Option<ClosedUntil>, moment| {
            Some(until.map_or(ClosedUntil { first: moment, last: moment }, |u| ClosedUntil {
                first: u.first.min(moment),
                last: u.last.max(moment),
            }))
        });
        let retired = state.retired.is_some();
        let slots = if retired { 0 } else { u128::from(state.offered_last_slot) + 1 };
        PoolView {
            id,
            name: state.pool.name.clone(),
            relationship: state.pool.relationship,
            retired,
            shrinking: state.cut.is_some(),
            renew_only: state.pool.renew_only,
            waits_after_restore: !retired && self.grants_are_held() && state.ahead_next == 0,
            slots,
            granted,
            closed,
            closed_until,
            free: slots.saturating_sub(self.owned_of(state)),
            leases: LeaseState::ALL.iter().map(|s| (*s, leases.in_state(*s))).collect(),
        }
    }
}

//! Incrementally releases what retired pools, truncated pools and former partners still hold.
//!
//! A free record is always dropped before another pool may grant its address. Each apply makes at most [`STEP_MAX`]
//! changes here.

use super::successors::ActivePools;
use crate::machine::outcome::Applied;
use crate::machine::{Machine, STEP_MAX};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::Network;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex, PoolId, Prefix, RangeId, RelationshipId};
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The pools and frontends that may still have something to release.
#[derive(Debug, Default)]
pub(in crate::machine) struct PendingCleanup {
    /// Retired or truncated pools.
    pub(in crate::machine) pools: BTreeSet<PoolId>,
    /// Frontends that left a relationship and may own ranges there.
    pub(super) former_partners: BTreeSet<(RelationshipId, FrontendId)>,
    /// The last apply hit its work limit.
    pub(in crate::machine) more: bool,
}

impl Machine {
    /// Rebuilds the pending cleanup work from the records.
    pub(in crate::machine) fn find_unsettled(&mut self) {
        let pools = self.pools.iter().filter(|(_, p)| p.is_unsettled()).map(|(id, _)| *id).collect();
        let mut former_partners = BTreeSet::new();
        for (relationship, members) in self.relationships.iter() {
            let departed = members.frontends.iter().filter(|(_, departed)| departed.is_some());
            former_partners.extend(departed.map(|(frontend, _)| (*relationship, frontend.clone())));
        }
        self.unsettled = PendingCleanup { pools, former_partners, more: false };
    }

    /// Releases what retired pools, truncated pools and former partners hold, as sessions acknowledge the change.
    /// Cheap when nothing is pending.
    pub(in crate::machine) fn settle(&mut self, out: &mut Applied) {
        let mut budget = STEP_MAX;
        let pools: Vec<PoolId> = self.unsettled.pools.iter().copied().collect();
        let before = self.pools.len();
        // Resharding retires thousands of pools at once, so the loop must not iterate over all pools for each.
        let sweeps = pools.iter().any(|id| self.pools.get(id).is_some_and(|pool| pool.sweep_from.is_some()));
        let active = if sweeps { self.active_pools() } else { ActivePools::default() };
        for id in pools {
            self.settle_pool(id, &active, &mut budget, out);
        }
        if self.pools.len() < before {
            // Session deadlines depend on the pools. If one has moved earlier, every replica needs a new timer.
            self.schedule_sessions();
        }
        self.settle_former_partners(&mut budget, out);
        self.unsettled.more = budget == 0;
    }

    fn settle_pool(&mut self, id: PoolId, active: &ActivePools, budget: &mut usize, out: &mut Applied) {
        let Some(state) = self.pools.get(&id) else { return };
        let (since, from) = match (state.retired, state.truncated) {
            (Some(index), _) => (Some(index), 0),
            (None, truncated) => (truncated, state.last_offered_index().saturating_add(1)),
        };
        if let Some(since) = since {
            self.release_acked_ranges(RangeId { pool: id, index: from }, since, budget, out);
        }
        self.sweep(id, active, budget, out);
        if self.pools.get(&id).is_some_and(|p| p.retired.is_some()) {
            if self.holds_nothing(id) {
                self.drop_range_records(id, budget);
            }
            self.forget_pool_if_empty(id);
            return;
        }
        if let Some(truncated) = since {
            self.shrink_extent(id, truncated, budget);
        }
        if self.pools.get(&id).is_some_and(|p| !p.is_unsettled()) {
            self.unsettled.pools.remove(&id);
        }
    }

    /// Reclaims a pool's ranges starting at `from` whose owners have acknowledged `since`, and so have reported all
    /// their leases there.
    fn release_acked_ranges(
        &mut self,
        from: RangeId,
        since: LogIndex,
        budget: &mut usize,
        out: &mut Applied,
    ) {
        let acked: Vec<Epoch> = self
            .sessions
            .iter()
            .filter(|(_, s)| s.closed || s.acked_index >= since)
            .map(|(epoch, _)| *epoch)
            .collect();
        for epoch in acked {
            let ranges: Vec<RangeId> = self.ranges.owned_from(epoch, Some(from)).take(*budget).collect();
            *budget -= ranges.len();
            for range in ranges {
                self.free_range(range, true, out);
            }
        }
    }

    /// Resumes the sweep of records that are no longer offered, migrating leases to successor pools and dropping free
    /// records.
    fn sweep(&mut self, id: PoolId, active: &ActivePools, budget: &mut usize, out: &mut Applied) {
        let Some(state) = self.pools.get(&id) else { return };
        let Some(from) = state.sweep_from.filter(|_| *budget > 0) else { return };
        // Of all prefixes that begin at this address, the shortest sorts first.
        let start = Prefix::new(from, 128 - from.trailing_zeros()).unwrap_or(Prefix::address(from));
        let end = Prefix::address(state.pool.geometry.last_bits());
        let mut scanned = 0;
        let mut next = None;
        let mut free = Vec::new();
        let mut inherited = Vec::new();
        for (prefix, lease) in self.leases.range(start..=end) {
            if scanned == *budget {
                next = Some(prefix.bits());
                break;
            }
            scanned += 1;
            if lease.pool != id {
                continue;
            }
            if lease.state == LeaseState::Free {
                free.push(*prefix);
            } else if let Some(successor) = self.successor_of(active, lease) {
                inherited.push((*prefix, successor));
            }
        }
        *budget -= scanned;
        for prefix in free {
            self.leases.drop_free(prefix, &self.pools, &mut self.ranges);
        }
        for (prefix, successor) in inherited {
            self.migrate_lease(prefix, successor, out);
        }
        if let Some(state) = self.pools.get_mut(id) {
            state.sweep_from = next;
        }
    }

    fn drop_range_records(&mut self, id: PoolId, budget: &mut usize) {
        let ranges = self.ranges.of_pool(id);
        let indexes: Vec<u64> = ranges.free.iter().chain(&ranges.skipped).copied().take(*budget).collect();
        *budget -= indexes.len();
        for index in indexes {
            self.ranges.forget(RangeId { pool: id, index });
        }
    }

    /// Shrinks a pool's stored extent to its new end once nothing remains past it, after dropping the range records
    /// there.
    fn shrink_extent(&mut self, id: PoolId, truncated: LogIndex, budget: &mut usize) {
        let Some(state) = self.pools.get(&id) else { return };
        let last = state.last_offered_index();
        let holds = self.leases.of_pool(id).past_end > 0
            || self.ranges.is_owned_between(id, last.saturating_add(1), u64::MAX) && last < u64::MAX;
        if holds || state.sweep_from.is_some() {
            return;
        }
        // The owner of the range that straddles the end may assign addresses past it until it has seen the change.
        let owner = self.ranges.get(&RangeId { pool: id, index: last }).and_then(|range| range.owner());
        let owner = owner.and_then(|epoch| self.sessions.get(&epoch));
        let unacked = owner.is_some_and(|s| !s.closed && s.acked_index < truncated);
        if unacked && state.reaches_past_offer(last) {
            return;
        }
        let skipped = self.ranges.of_pool(id).skipped.range(last.saturating_add(1)..);
        let indexes: Vec<u64> = skipped.rev().copied().take(*budget).collect();
        *budget -= indexes.len();
        let Some(state) = self.pools.get_mut(id) else { return };
        for index in indexes {
            self.ranges.forget(RangeId { pool: id, index });
            state.next_fresh_index = state.next_fresh_index.min(index);
        }
        if state.next_fresh_index > last.saturating_add(1) {
            return;
        }
        let network = self.network.as_ref().and_then(|n| n.pool(id).zip(wire_of(n, id)));
        if let Some((pool, wire)) = network {
            state.pool = Arc::new(pool.clone());
            state.wire = wire.clone();
            state.truncated = None;
        }
    }

    /// Whether a pool has neither leases nor ranges with an owner.
    fn holds_nothing(&self, id: PoolId) -> bool {
        self.leases.of_pool(id).all() == 0 && !self.ranges.is_owned_between(id, 0, u64::MAX)
    }

    fn forget_pool_if_empty(&mut self, id: PoolId) {
        if self.ranges.of_pool(id).all() > 0 || self.leases.of_pool(id).all() > 0 {
            return;
        }
        self.pools.remove(id);
        self.ranges.forget_pool(id);
        self.leases.forget_pool(id);
        self.unsettled.pools.remove(&id);
    }

    /// Reclaims the ranges of frontends that have acknowledged leaving a relationship, then removes their membership.
    fn settle_former_partners(&mut self, budget: &mut usize, out: &mut Applied) {
        let former_partners: Vec<_> = self.unsettled.former_partners.iter().cloned().collect();
        for (relationship, frontend) in former_partners {
            let members = self.relationships.get(&relationship);
            let since = members.and_then(|m| m.frontends.get(&frontend).copied().flatten());
            let Some(since) = since else {
                self.unsettled.former_partners.remove(&(relationship, frontend));
                continue;
            };
            let sessions: Vec<(Epoch, bool)> = self
                .sessions
                .iter()
                .filter(|(_, s)| s.frontend == frontend)
                .map(|(epoch, s)| (*epoch, s.closed || s.acked_index >= since))
                .collect();
            let (mut owns, mut all_acked) = (false, true);
            for (epoch, has_acked) in sessions {
                all_acked &= has_acked
                    || self.sessions.get(&epoch).is_some_and(|s| self.is_fully_expired_in(relationship, s));
                let mut pools = self.ranges.pools_owned_in(epoch);
                pools.retain(|id| self.pools.get(id).is_some_and(|p| p.pool.relationship == relationship));
                for pool in pools {
                    let first = RangeId { pool, index: 0 };
                    let limit = if has_acked { *budget } else { 0 };
                    let ranges: Vec<RangeId> =
                        self.ranges.owned_from(epoch, Some(first)).take(limit).collect();
                    *budget -= ranges.len();
                    for range in ranges {
                        self.free_range(range, true, out);
                    }
                    owns |= self.ranges.owned_from(epoch, Some(first)).next().is_some();
                }
            }
            if !owns && all_acked && self.forget_partner(relationship, &frontend) {
                self.unsettled.former_partners.remove(&(relationship, frontend));
            }
        }
    }
}

fn wire_of(network: &Network, id: PoolId) -> Option<&v1::Pool> {
    network.to_wire().pools.iter().find(|p| p.id == id.0)
}

//! Releases, in bounded steps, what retired and cut pools still hold, and ranges of frontends that are no longer
//! partners.
//!
//! Invariant: a free record is dropped before another pool is granted its address. Each apply makes at most
//! [`STEP_MAX`] changes here.

use super::heirs::InForce;
use crate::machine::outcome::Applied;
use crate::machine::{Machine, STEP_MAX};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::Network;
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, FrontendId, LogIndex, PoolId, Prefix, RangeId, RelationshipId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The pools and frontends that may still have something to release.
#[derive(Debug, Default)]
pub(in crate::machine) struct Unsettled {
    /// Pools that were retired or cut.
    pub(in crate::machine) pools: BTreeSet<PoolId>,
    /// Frontends that left a relationship and may own ranges there.
    pub(super) leavers: BTreeSet<(RelationshipId, FrontendId)>,
    /// The last apply left something that could be released, because its work is bounded.
    pub(in crate::machine) more: bool,
}

impl Machine {
    /// Finds out anew who may have something to release.
    pub(in crate::machine) fn find_unsettled(&mut self) {
        let pools = self.pools.iter().filter(|(_, p)| p.is_unsettled()).map(|(id, _)| *id).collect();
        let mut leavers = BTreeSet::new();
        for (relationship, members) in self.relationships.iter() {
            let left = members.frontends.iter().filter(|(_, left)| left.is_some());
            leavers.extend(left.map(|(frontend, _)| (*relationship, frontend.clone())));
        }
        self.unsettled = Unsettled { pools, leavers, more: false };
    }

    /// Releases what retired and cut pools still hold, as sessions acknowledge the configuration that took it away.
    /// Does the same for ranges of frontends that are no longer partners. Costs nothing when there is nothing to do.
    pub(in crate::machine) fn settle(&mut self, out: &mut Applied) {
        let mut left = STEP_MAX;
        let pools: Vec<PoolId> = self.unsettled.pools.iter().copied().collect();
        let before = self.pools.len();
        // A change of the shards retires thousands of pools at once, so nothing in this loop goes through all pools.
        let sweeps = pools.iter().any(|id| self.pools.get(id).is_some_and(|pool| pool.sweep_from.is_some()));
        let in_force = if sweeps { self.in_force() } else { InForce::default() };
        for id in pools {
            self.settle_pool(id, &in_force, &mut left, out);
        }
        if self.pools.len() < before {
            // The deadlines of sessions depend on pools. If one has moved earlier, every node needs a reminder for it.
            self.schedule_sessions();
        }
        self.settle_leavers(&mut left, out);
        self.unsettled.more = left == 0;
    }

    fn settle_pool(&mut self, id: PoolId, in_force: &InForce, left: &mut usize, out: &mut Applied) {
        let Some(state) = self.pools.get(&id) else { return };
        let (since, from) = match (state.retired, state.cut) {
            (Some(index), _) => (Some(index), 0),
            (None, cut) => (cut, state.offered_last_slice().saturating_add(1)),
        };
        if let Some(since) = since {
            self.release_read(RangeId { pool: id, slice: from }, since, left, out);
        }
        self.sweep(id, in_force, left, out);
        if self.pools.get(&id).is_some_and(|p| p.retired.is_some()) {
            if self.holds_nothing(id) {
                self.forget_slices(id, left);
            }
            self.forget_pool_if_empty(id);
            return;
        }
        if let Some(cut) = since {
            self.follow_with_extent(id, cut, left);
        }
        if self.pools.get(&id).is_some_and(|p| !p.is_unsettled()) {
            self.unsettled.pools.remove(&id);
        }
    }

    /// Takes back the ranges of a pool from a slice on, if their owner has acknowledged that they are taken away. By
    /// then the owner has sent all its earlier updates, so nothing about them is untold.
    fn release_read(&mut self, from: RangeId, since: LogIndex, left: &mut usize, out: &mut Applied) {
        let read: Vec<Epoch> = self
            .sessions
            .iter()
            .filter(|(_, s)| s.closed || s.acked_index >= since)
            .map(|(epoch, _)| *epoch)
            .collect();
        for epoch in read {
            let ranges: Vec<RangeId> = self.ranges.owned_from(epoch, Some(from)).take(*left).collect();
            *left -= ranges.len();
            for range in ranges {
                self.free_range(range, true, out);
            }
        }
    }

    /// Goes through the records that are not offered any more, from where the last step ended. Leases go over to the
    /// pool that offers their address now. Free records are dropped.
    fn sweep(&mut self, id: PoolId, in_force: &InForce, left: &mut usize, out: &mut Applied) {
        let Some(state) = self.pools.get(&id) else { return };
        let Some(from) = state.sweep_from.filter(|_| *left > 0) else { return };
        // Of all prefixes that begin at this address, the shortest sorts first.
        let start = Prefix::new(from, 128 - from.trailing_zeros()).unwrap_or(Prefix::address(from));
        let end = Prefix::address(state.pool.geometry.last_bits());
        let mut looked = 0;
        let mut next = None;
        let mut free = Vec::new();
        let mut inherited = Vec::new();
        for (prefix, lease) in self.leases.range(start..=end) {
            if looked == *left {
                next = Some(prefix.bits());
                break;
            }
            looked += 1;
            if lease.pool != id {
                continue;
            }
            if lease.state == LeaseState::Free {
                free.push(*prefix);
            } else if let Some(heir) = self.heir_of(in_force, lease) {
                inherited.push((*prefix, heir));
            }
        }
        *left -= looked;
        for prefix in free {
            self.leases.drop_free(prefix, &self.pools, &mut self.ranges);
        }
        for (prefix, heir) in inherited {
            self.inherit(prefix, heir, out);
        }
        if let Some(state) = self.pools.change(id) {
            state.sweep_from = next;
        }
    }

    fn forget_slices(&mut self, id: PoolId, left: &mut usize) {
        let ranges = self.ranges.of_pool(id);
        let slices: Vec<u64> = ranges.free.iter().chain(&ranges.passed_over).copied().take(*left).collect();
        *left -= slices.len();
        for slice in slices {
            self.ranges.forget(RangeId { pool: id, slice });
        }
    }

    /// Cuts the stored extent of a pool at its new end once nothing is left past it. Drops the records of the slices
    /// there first.
    fn follow_with_extent(&mut self, id: PoolId, cut: LogIndex, left: &mut usize) {
        let Some(state) = self.pools.get(&id) else { return };
        let last = state.offered_last_slice();
        let holds = self.leases.of_pool(id).past_end > 0
            || self.ranges.is_owned_between(id, last.saturating_add(1), u64::MAX) && last < u64::MAX;
        if holds || state.sweep_from.is_some() {
            return;
        }
        // The owner of the slice that was cut in two may promise addresses past the end until it has read of the
        // change.
        let owner = self.ranges.get(&RangeId { pool: id, slice: last }).and_then(|range| range.owner());
        let owner = owner.and_then(|epoch| self.sessions.get(&epoch));
        let unread = owner.is_some_and(|s| !s.closed && s.acked_index < cut);
        if unread && state.reaches_past_offer(last) {
            return;
        }
        let passed_over = self.ranges.of_pool(id).passed_over.range(last.saturating_add(1)..);
        let slices: Vec<u64> = passed_over.rev().copied().take(*left).collect();
        *left -= slices.len();
        let Some(state) = self.pools.change(id) else { return };
        for slice in slices {
            self.ranges.forget(RangeId { pool: id, slice });
            state.fresh_slices_used = state.fresh_slices_used.min(slice);
        }
        if state.fresh_slices_used > last.saturating_add(1) {
            return;
        }
        let network = self.network.as_ref().and_then(|n| n.pool(id).zip(wire_of(n, id)));
        if let Some((pool, wire)) = network {
            state.pool = Arc::new(pool.clone());
            state.wire = wire.clone();
            state.cut = None;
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

    /// Takes back ranges of frontends that left a relationship, once they have acknowledged this. Then forgets that
    /// they were partners.
    fn settle_leavers(&mut self, left: &mut usize, out: &mut Applied) {
        let leavers: Vec<_> = self.unsettled.leavers.iter().cloned().collect();
        for (relationship, frontend) in leavers {
            let members = self.relationships.get(&relationship);
            let since = members.and_then(|m| m.frontends.get(&frontend).copied().flatten());
            let Some(since) = since else {
                self.unsettled.leavers.remove(&(relationship, frontend));
                continue;
            };
            let sessions: Vec<(Epoch, bool)> = self
                .sessions
                .iter()
                .filter(|(_, s)| s.frontend == frontend)
                .map(|(epoch, s)| (*epoch, s.closed || s.acked_index >= since))
                .collect();
            let (mut owns, mut have_read) = (false, true);
            for (epoch, has_read) in sessions {
                have_read &=
                    has_read || self.sessions.get(&epoch).is_some_and(|s| self.is_over_in(relationship, s));
                let mut pools = self.ranges.pools_owned_in(epoch);
                pools.retain(|id| self.pools.get(id).is_some_and(|p| p.pool.relationship == relationship));
                for pool in pools {
                    let first = RangeId { pool, slice: 0 };
                    let limit = if has_read { *left } else { 0 };
                    let ranges: Vec<RangeId> =
                        self.ranges.owned_from(epoch, Some(first)).take(limit).collect();
                    *left -= ranges.len();
                    for range in ranges {
                        self.free_range(range, true, out);
                    }
                    owns |= self.ranges.owned_from(epoch, Some(first)).next().is_some();
                }
            }
            if !owns && have_read && self.forget_partner(relationship, &frontend) {
                self.unsettled.leavers.remove(&(relationship, frontend));
            }
        }
    }
}

fn wire_of(network: &Network, id: PoolId) -> Option<&v1::Pool> {
    network.to_wire().pools.iter().find(|p| p.id == id.0)
}

//! Pools that change shape while they serve: they grow, are cut, or are retired. `settling` releases what they lose.
//!
//! A pool whose end changes keeps its generation, and with it its leases, ranges and grants.
//! - Growing: the new slices are granted like any fresh slice. If the last slice had been clipped at the old end, its
//!   owner may use the rest of it once it has read of the change.
//! - Cutting: the stored extent stays, and nothing past the new end is granted. Late updates about leases there are
//!   still taken, and these leases end by R2. Ranges there are taken back as their owners acknowledge the change, or
//!   are dead for certain (R4). When nothing is left there, the stored extent is cut too.
//! - Any other change makes a new generation. The old one is retired in the same way, and its leases go over to the
//!   pool that offers their addresses (`heirs`).
//!
//! Until a pool has released an address, no other pool is granted that address (`ranges/slices`).
//!
//! Shrinking or removing a pool counts the affected records in one step, whose duration grows with their number.

use super::pool::{PoolState, longest};
use super::spans::Spans;
use crate::machine::Machine;
use crate::machine::command::{FORMAT_LEASES_FOLLOW, FORMAT_TIMES_BOUNDED};
use leasehold_proto::pool::{Geometry, Pool};
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1;
use leasehold_proto::words::{PoolId, RangeId};
use std::sync::Arc;

/// The most records that are looked at to decide whether a clipped slice may grow.
const GROWTH_LOOK_MAX: usize = 65_536;

impl Machine {
    /// Whether a configured pool is the same generation as a stored one: same kind, link, relationship and shape,
    /// except for its end. A retired pool is never the same, except in log entries of older formats: there it comes
    /// back with its old shape, while all its slices are on record.
    pub(super) fn same_generation(&self, old: &PoolState, new: &Pool) -> bool {
        let is_like =
            (old.pool.kind, old.pool.link, old.pool.relationship) == (new.kind, new.link, new.relationship);
        if old.retired.is_some() {
            // A new generation takes over its leases (`heirs`). Frontends have to learn anew what others did with them.
            if self.format >= FORMAT_LEASES_FOLLOW {
                return false;
            }
            let is_whole = old.offered_last_slot == old.pool.geometry.last_slot();
            let has_all_slices = self.ranges.of_pool(old.pool.id).all() == old.fresh_slices_used;
            return is_like && is_whole && old.pool.geometry == new.geometry && has_all_slices;
        }
        is_like
            && old.pool.geometry.same_but_for_end(&new.geometry)
            && [old.offered_last_slot, old.pool.geometry.last_slot()]
                .into_iter()
                .all(|end| self.rest_of_slice_is_clear(old, end, &new.geometry))
            && self.what_comes_back_is_clear(old, &new.geometry)
    }

    /// Brings back a pool that was taken out. Other pools may hold something there by now. So each slice is checked
    /// before it is granted, and nothing is adopted in slices that were granted before (R7).
    fn revive(&mut self, id: PoolId) {
        let Some(state) = self.pools.change(id).filter(|state| state.retired.is_some()) else { return };
        state.retired = None;
        state.sweep_from = None;
        self.leases.count_past_end(state);
        for slice in self.ranges.of_pool(id).free.clone() {
            self.ranges.pass_over(RangeId { pool: id, slice });
        }
    }

    /// Whether the slice that was clipped at `end` may grow. `end` is the end of what is offered or of what is stored.
    /// When the pool grows, the slice's owner gets the rest of it, so no other pool may hold anything there. All other
    /// slices are checked when they are granted.
    fn rest_of_slice_is_clear(&self, old: &PoolState, end: u64, grown: &Geometry) -> bool {
        let Some(from) = end.checked_add(1).filter(|slot| *slot <= grown.last_slot()) else {
            return true;
        };
        let slice = grown.slice_of(end);
        let passed_over = &self.ranges.of_pool(old.pool.id).passed_over;
        let is_on_record = self.ranges.contains_key(&RangeId { pool: old.pool.id, slice });
        let waits_for_a_look = !is_on_record || passed_over.contains(&slice);
        let Some((_, to)) = grown.slots_of(slice).filter(|(_, to)| *to >= from && !waits_for_a_look) else {
            return true;
        };
        let (first, last) = (grown.prefix_at(from).bits(), grown.prefix_at(to).last_bits());
        let mut budget = GROWTH_LOOK_MAX;
        !self.held_by_others(old.pool.id, first, last, &mut budget)
    }

    /// Whether no other pool holds an address that would be offered again. This matters only while a slice past the
    /// offered end has an owner: the slice may have been granted when the pool had an earlier end within it.
    fn what_comes_back_is_clear(&self, old: &PoolState, grown: &Geometry) -> bool {
        let id = old.pool.id;
        let (from, to) =
            (old.offered_last_slot.saturating_add(1), old.pool.geometry.last_slot().min(grown.last_slot()));
        let next_slice = old.offered_last_slice().saturating_add(1);
        if from > to || !self.ranges.is_owned_between(id, next_slice, grown.slice_of(to).max(next_slice)) {
            return true;
        }
        let mut budget = GROWTH_LOOK_MAX;
        !self.held_by_others(id, grown.prefix_at(from).bits(), grown.prefix_at(to).last_bits(), &mut budget)
    }

    /// Retires a pool that the configuration no longer has.
    pub(super) fn retire(&mut self, id: PoolId) {
        let at = self.applied;
        let Some(state) = self.pools.change(id) else { return };
        state.retired = Some(at);
        state.cut = None;
        state.sweep_from = Some(state.pool.geometry.first_bits());
        self.leases.count_past_end(state);
        self.unsettled.pools.insert(id);
        self.note_granted_once(id, 0);
    }

    /// Gives a stored pool its present configuration. Its generation stays the same.
    pub(super) fn reshape(&mut self, pool: &Pool, wire: &v1::Pool) {
        let at = self.applied;
        self.revive(pool.id);
        let all_have_read = self.all_have_read_spans(pool.id);
        let knows_readers = self.format >= FORMAT_LEASES_FOLLOW;
        let Some(state) = self.pools.change(pool.id) else { return };
        let (before, now) = (state.offered_last_slot, pool.geometry.last_slot());
        let extent = state.pool.geometry;
        let mut stored = pool.clone();
        let mut stored_wire = wire.clone();
        state.offered_last_slot = now;
        if now < extent.last_slot() {
            stored.geometry = extent;
            let last = extent.prefix_at(extent.last_slot()).bits();
            stored_wire.last = last.to_be_bytes().to_vec();
            state.cut = if now < before { Some(at) } else { state.cut };
        } else {
            state.cut = None;
        }
        state.mclt_max = state.mclt_max.max(pool.mclt.span());
        state.autonomy_max = state.autonomy_max.max(pool.autonomy);
        if knows_readers {
            state.change_spans(Spans::of(pool), at, all_have_read);
        } else {
            state.unread = None;
        }
        state.pool = Arc::new(stored);
        state.wire = stored_wire;
        // Rows of an earlier format lack this value. There it follows from the configuration.
        let is_kept = self.format >= FORMAT_TIMES_BOUNDED;
        state.valid_max = longest(pool).max(if is_kept { state.valid_max } else { Lifetime::ZERO });
        if now != before {
            state.sweep_from = state.cut.map(|_| extent.prefix_at(now + 1).bits());
            self.leases.count_past_end(state);
            self.pass_over_cut_slices(pool.id);
        }
        if now < before {
            self.note_granted_once(pool.id, now + 1);
        } else if now > before {
            self.distrust_rest_of_slice(pool.id, before, extent.last_slot());
        }
        self.unsettled.pools.insert(pool.id);
    }

    /// A pool grew, and slices that had been clipped got the rest of their addresses. Others may have granted these
    /// once, so nothing is adopted there (R7).
    fn distrust_rest_of_slice(&mut self, id: PoolId, offered: u64, stored: u64) {
        let Some(geometry) = self.pools.get(&id).map(|state| state.pool.geometry) else { return };
        for end in [offered, stored] {
            let range = RangeId { pool: id, slice: geometry.slice_of(end) };
            if self.was_granted_once(range) {
                self.ranges.distrust(range);
            }
        }
    }

    /// Has the slices that reach past the end checked again before they are granted, because other pools may hold
    /// something there by then.
    fn pass_over_cut_slices(&mut self, id: PoolId) {
        let Some(state) = self.pools.get(&id) else { return };
        let free = self.ranges.of_pool(id).free.range(state.offered_last_slice()..).copied();
        let cut: Vec<u64> = free.filter(|slice| state.reaches_past_offer(*slice)).collect();
        for slice in cut {
            self.ranges.pass_over(RangeId { pool: id, slice });
        }
    }
}

//! Leases whose pool was taken out or cut, and whose addresses another pool offers now. That pool is the heir: the
//! leases move to it, and their clients keep them (PD-14).
//!
//! The values that R2 and R4 depend on move with the leases. The heir counts the longest MCLT, autonomy and lifetime
//! that the old pool ever had. If the heir belongs to another relationship, the frontends that may know the leases
//! count as former partners of that relationship until they have acknowledged the change.
//!
//! Ranges do not move: the heir's own ranges are granted once nobody owns the old ones (`ranges/slices`). Does not know
//! why a pool lost addresses: its range size, first address, relationship or number of shards may have changed.

use super::pool::PoolState;
use crate::machine::Machine;
use crate::machine::command::FORMAT_LEASES_FOLLOW;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::lease::{Lease, LeaseUpdate};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::words::{LogIndex, PoolId, Prefix, RelationshipId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The pools in force by their first address. They do not overlap.
#[derive(Default)]
pub(super) struct InForce(BTreeMap<u128, PoolId>);

impl Machine {
    pub(super) fn in_force(&self) -> InForce {
        if self.format < FORMAT_LEASES_FOLLOW {
            return InForce::default();
        }
        let in_force = self.pools.values().filter(|state| state.retired.is_none());
        InForce(in_force.map(|state| (state.pool.geometry.first_bits(), state.pool.id)).collect())
    }

    /// The heir to which a lease goes over. `None` if no other pool offers its address.
    pub(super) fn heir_of(&self, in_force: &InForce, lease: &Lease) -> Option<PoolId> {
        let (_, heir) = in_force.0.range(..=lease.prefix.bits()).next_back()?;
        let is_heir = |heir: &&PoolState| {
            heir.pool.id != lease.pool
                && (heir.pool.kind, heir.pool.link) == (lease.binding.kind, lease.binding.link)
                && heir.offers(lease.prefix)
        };
        self.pools.get(heir).filter(is_heir).map(|heir| heir.pool.id)
    }

    /// The pools that now offer addresses which the pool `of` has lost.
    fn heirs(&self, in_force: &InForce, of: &PoolState) -> Vec<PoolId> {
        let (old, geometry) = (&of.pool, &of.pool.geometry);
        if of.retired.or(of.cut).is_none() {
            return Vec::new();
        }
        let before_end = in_force.0.range(..=geometry.last_bits()).rev();
        let before_end = before_end.filter_map(|(_, id)| self.pools.get(id));
        let touches = |other: &&PoolState| {
            let end = other.pool.geometry.prefix_at(other.offered_last_slot);
            end.last_bits() >= geometry.first_bits()
        };
        let is_alike = |other: &&PoolState| {
            let heir = &other.pool;
            heir.id != old.id
                && (heir.kind, heir.link) == (old.kind, old.link)
                && heir.geometry.length_bits() == geometry.length_bits()
        };
        before_end.take_while(touches).filter(is_alike).map(|heir| heir.pool.id).collect()
    }

    /// The retired pools that had addresses of `heir`.
    ///
    /// There is no index by address, so replacing or resharding thousands of pools takes ten seconds or more.
    pub(in crate::machine) fn former_pools(&self, heir: &PoolState) -> impl Iterator<Item = &PoolState> {
        let (pool, geometry) = (&heir.pool, heir.pool.geometry);
        let is_former = move |old: &&PoolState| {
            old.retired.is_some()
                && (old.pool.kind, old.pool.link) == (pool.kind, pool.link)
                && old.pool.geometry.overlaps(&geometry)
        };
        self.unsettled.pools.iter().filter_map(|id| self.pools.get(id)).filter(is_former)
    }

    /// Runs after a configuration is applied. Prepares the heirs of all pools that lost addresses to take their leases.
    pub(in crate::machine) fn prepare_heirs(&mut self) {
        let in_force = self.in_force();
        let losing: Vec<PoolId> = self.unsettled.pools.iter().copied().collect();
        for id in losing {
            let Some(state) = self.pools.get(&id) else { continue };
            let heirs = self.heirs(&in_force, state);
            if heirs.is_empty() {
                continue;
            }
            let (mclt, autonomy, valid) = (state.mclt_max, state.autonomy_max, state.valid_max);
            let Some(lost_at) = state.retired.or(state.cut) else { continue };
            let spans = state.spans_unread();
            let relationship = state.pool.relationship;
            let next = if state.retired.is_some() { Some(0) } else { state.offered_last_slot.checked_add(1) };
            let sweep_from = next.map(|slot| state.pool.geometry.prefix_at(slot).bits());
            if let Some(state) = self.pools.change(id) {
                state.sweep_from = sweep_from;
            }
            for heir in heirs {
                let Some(state) = self.pools.change(heir) else { continue };
                state.mclt_max = state.mclt_max.max(mclt);
                state.autonomy_max = state.autonomy_max.max(autonomy);
                state.valid_max = state.valid_max.max(valid);
                state.take_spans_of(spans, lost_at);
                let theirs = state.pool.relationship;
                self.wait_for_former_partners(relationship, theirs, lost_at);
            }
        }
    }

    /// Makes the frontends that may know leases of `old` count as former partners of `new`. `lost_at` is the log index
    /// of the change. May be called more than once for the same change.
    fn wait_for_former_partners(&mut self, old: RelationshipId, new: RelationshipId, lost_at: LogIndex) {
        let (Some(former), Some(before)) = (self.relationships.get(&old), self.relationships.get(&new))
        else {
            return;
        };
        if old == new {
            return;
        }
        let mut members = before.clone();
        for (frontend, left) in &former.frontends {
            let counts_already = match members.frontends.get(frontend) {
                Some(known) => known.is_none_or(|known| known >= left.unwrap_or(lost_at)),
                None => false,
            };
            if !counts_already {
                members.frontends.insert(frontend.clone(), Some(left.unwrap_or(self.applied)));
                members.settled.remove(frontend);
                self.unsettled.leavers.insert((new, frontend.clone()));
            }
        }
        if members != *before {
            self.relationships.insert(new, members);
        }
    }

    /// Moves a lease to its pool's heir, and tells the sessions of the old and the new relationship.
    pub(super) fn inherit(&mut self, prefix: Prefix, heir: PoolId, out: &mut Applied) {
        let relationship_of = |id: &PoolId| self.pools.get(id).map(|state| state.pool.relationship);
        let Some(lease) = self.leases.get(&prefix) else { return };
        let (before, now) = (relationship_of(&lease.pool), relationship_of(&heir));
        let lease = self.lease_of(heir, lease);
        let told = Arc::new(lease.clone());
        for relationship in now.into_iter().chain(before.filter(|_| before != now)) {
            out.tell(Audience::Relationship(relationship), StoreEvent::Lease(Arc::clone(&told)));
        }
        self.put_lease(lease);
    }

    /// A copy of `lease` that belongs to `pool`. If the logical server changes, the client has no reconfigure key any
    /// more.
    pub(in crate::machine) fn lease_of(&self, pool: PoolId, lease: &Lease) -> Lease {
        let server_of = |id| self.pools.get(&id).map(|state| state.pool.relationship);
        let is_same_server = lease.pool == pool || server_of(lease.pool) == server_of(pool);
        let mut lease = lease.clone();
        lease.pool = pool;
        if !is_same_server && let Some(extra) = lease.extra.as_ref().filter(|extra| extra.reconfigure()) {
            lease.extra = Some(extra.without_key());
        }
        lease
    }

    /// The pool that an update is about. A session that has not read of a change names the pool that it knows, which
    /// may have an heir by now.
    pub(in crate::machine) fn pool_of_update(&self, update: &LeaseUpdate) -> Option<&PoolState> {
        let named = self.pools.get(&update.pool);
        if self.format < FORMAT_LEASES_FOLLOW || named.is_some_and(|pool| pool.offers(update.prefix)) {
            return named;
        }
        let (kind, link) = (update.binding.kind, update.binding.link);
        let mut alike = self.pools.values().filter(|p| (p.pool.kind, p.pool.link) == (kind, link));
        alike.find(|pool| pool.offers(update.prefix)).or(named)
    }
}

//! Migrates leases from a removed or truncated pool to the successor pool that now offers their addresses, so that
//! clients keep them (PD-14). This follows a change of range size, first address, relationship or shard count.
//!
//! The values that R2 and R4 depend on move with the leases: the successor inherits the old pool's longest MCLT,
//! autonomy and lifetime. If it belongs to another relationship, frontends that may know the leases count as former
//! partners there until they acknowledge the change.
//!
//! Ranges do not migrate. The successor's ranges are granted once the old ones have no owner (`ranges/selection`).

use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::leases::writer::{LeaseWriter, lease_in_pool};
use crate::machine::tables::{Cluster, PoolState, PoolTable, SessionTable};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{LogIndex, PoolId, Prefix, RelationshipId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The active pools by first address. They do not overlap.
#[derive(Default)]
pub(super) struct ActivePools(BTreeMap<u128, PoolId>);

pub(super) fn active_pools(cluster: &Cluster, pools: &PoolTable) -> ActivePools {
    if !cluster.format.leases_follow_addresses() {
        return ActivePools::default();
    }

    let active = pools.values().filter(|state| state.retired.is_none());
    ActivePools(
        active
            .map(|state| (state.pool.geometry.first_bits(), state.pool.id))
            .collect(),
    )
}

/// The pool that a lease migrates to, or `None` if no other pool offers its address.
pub(super) fn successor_of(
    pools: &PoolTable,
    active: &ActivePools,
    lease: &Lease,
) -> Option<PoolId> {
    let (_, successor) = active.0.range(..=lease.prefix.bits()).next_back()?;
    let is_successor = |successor: &&PoolState| {
        successor.pool.id != lease.pool
            && (successor.pool.kind, successor.pool.link)
                == (lease.binding.kind, lease.binding.link)
            && successor.offers(lease.prefix)
    };
    pools
        .get(successor)
        .filter(is_successor)
        .map(|successor| successor.pool.id)
}

/// The pools that now offer addresses that `source` has lost.
fn successor_pools(pools: &PoolTable, active: &ActivePools, source: &PoolState) -> Vec<PoolId> {
    let old = &source.pool;
    let geometry = &old.geometry;
    if source.retired.or(source.truncated).is_none() {
        return Vec::new();
    }

    let before_end = active.0.range(..=geometry.last_bits()).rev();
    let before_end = before_end.filter_map(|(_, id)| pools.get(id));
    let overlaps = |other: &&PoolState| {
        let end = other.pool.geometry.prefix_at(other.offered_last_slot);
        end.last_bits() >= geometry.first_bits()
    };
    let is_compatible = |other: &&PoolState| {
        let successor = &other.pool;
        successor.id != old.id
            && (successor.kind, successor.link) == (old.kind, old.link)
            && successor.geometry.length_bits() == geometry.length_bits()
    };

    before_end
        .take_while(overlaps)
        .filter(is_compatible)
        .map(|successor| successor.pool.id)
        .collect()
}

/// Prepares successor pools to receive leases. Runs after a configuration is applied.
pub(crate) fn prepare_successors(
    cluster: &Cluster,
    sessions: &mut SessionTable,
    pools: &mut PoolTable,
) {
    pools.dormant.clear();
    let losing = pools
        .unsettled()
        .filter(|state| state.retired.or(state.truncated).is_some());
    let losing: Vec<PoolId> = losing.map(|state| state.pool.id).collect();
    if losing.is_empty() {
        return;
    }

    let active = active_pools(cluster, pools);
    for id in losing {
        let Some(state) = pools.get(&id) else {
            continue;
        };
        let successors = successor_pools(pools, &active, state);
        if successors.is_empty() {
            continue;
        }
        let Some(lost_at) = state.retired.or(state.truncated) else {
            continue;
        };

        let mclt = state.mclt_max;
        let autonomy = state.autonomy_max;
        let valid = state.valid_max;
        let limits = state.worst_case_limits();
        let relationship = state.pool.relationship;

        let next = if state.retired.is_some() {
            Some(0)
        } else {
            state.offered_last_slot.checked_add(1)
        };
        let sweep_from = next.map(|slot| state.pool.geometry.prefix_at(slot).bits());
        if let Some(state) = pools.get_mut(id) {
            state.sweep_from = sweep_from;
        }

        for successor in successors {
            let Some(state) = pools.get_mut(successor) else {
                continue;
            };
            state.mclt_max = state.mclt_max.max(mclt);
            state.autonomy_max = state.autonomy_max.max(autonomy);
            state.valid_max = state.valid_max.max(valid);
            state.inherit_limits(limits, lost_at);
            let new_relationship = state.pool.relationship;
            wait_for_former_partners(cluster, sessions, relationship, new_relationship, lost_at);
        }
    }
}

/// Makes the frontends that may know leases of `old` count as former partners of `new`. `lost_at` is the log index
/// of the change. May be called more than once for the same change.
fn wait_for_former_partners(
    cluster: &Cluster,
    sessions: &mut SessionTable,
    old: RelationshipId,
    new: RelationshipId,
    lost_at: LogIndex,
) {
    let (Some(former), Some(before)) = (
        sessions.relationships.get(&old),
        sessions.relationships.get(&new),
    ) else {
        return;
    };
    if old == new {
        return;
    }

    let mut members = before.clone();
    for (frontend, left) in &former.frontends {
        // A frontend needs no entry if it is a partner of `new`, or left `new` no earlier than it
        // lost these leases.
        let already_covered = match members.frontends.get(frontend) {
            Some(known) => known.is_none_or(|known| known >= left.unwrap_or(lost_at)),
            None => false,
        };
        if !already_covered {
            members
                .frontends
                .insert(frontend.clone(), Some(left.unwrap_or(cluster.applied)));
            members.settled.remove(frontend);
            sessions.former_partners.insert((new, frontend.clone()));
        }
    }

    if members != *before {
        sessions.relationships.insert(new, members);
    }
}

/// Moves a lease to a successor pool and notifies the old and new relationships.
pub(super) fn migrate_lease(
    writer: &mut LeaseWriter<'_>,
    prefix: Prefix,
    successor: PoolId,
    out: &mut Applied,
) {
    let relationship_of = |id: &PoolId| writer.pools.get(id).map(|state| state.pool.relationship);
    let Some(lease) = writer.leases.get(&prefix) else {
        out.record_violation("the lease to migrate is missing");
        return;
    };

    let before = relationship_of(&lease.pool);
    let now = relationship_of(&successor);

    let lease = lease_in_pool(writer.pools, successor, &lease);
    let shared = Arc::new(lease.clone());
    if let Some(relationship) = now {
        out.emit(
            Audience::Relationship(relationship),
            StoreEvent::Lease(Arc::clone(&shared)),
        );
    }
    if before != now
        && let Some(relationship) = before
    {
        out.emit(
            Audience::Relationship(relationship),
            StoreEvent::Lease(shared),
        );
    }
    writer.put(lease);
}

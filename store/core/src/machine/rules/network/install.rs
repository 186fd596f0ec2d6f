//! Installs a planned configuration: confirms its pool ids, and updates pool generations and relationship members.
//!
//! No lease or grant is deleted: an old pool's addresses are reused only under R2 and R4 (`reshape`). Only older log
//! formats revive a retired pool.

use super::plan::{Plan, Unchanged};
use super::reshape::{is_unchanged, reshape, retire, same_generation};
use super::successors::prepare_successors;
use crate::machine::outcome::{Applied, NetworkRefusal, invalid};
use crate::machine::rules::ranges::granted_before::refresh_former_grants;
use crate::machine::tables::{Cluster, LeaseTable, PoolState, PoolTable, RangeTable, SessionTable};
use leasehold_model::network::Network;
use leasehold_model::pool::Pool;
use leasehold_proto::types::{FrontendId, PoolId, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};

/// Whether a configuration changes timer deadlines. An earlier deadline needs a new timer; a later one is noticed
/// when the old timer fires.
pub(crate) fn changes_deadlines(pools: &PoolTable, new: &Network, unchanged: &Unchanged) -> bool {
    let quarantine_before = |id| pools.get(&id).map(|state| state.pool.decline_quarantine);
    new.pools.iter().enumerate().any(|(at, p)| {
        !unchanged.has_pool(at)
            && quarantine_before(p.id).is_some_and(|before| before != p.decline_quarantine)
    })
}

/// Whether the pool at a position keeps both its id and its stored state.
fn stays(pools: &PoolTable, network: &Network, unchanged: &Unchanged, position: usize) -> bool {
    unchanged.has_pool(position) && !pools.unsettled.contains(&network.pools[position].id)
}

/// Uses up a plan's new ids, and corrects those of pools that cannot continue their generation.
pub(crate) fn assign_ids(
    cluster: &mut Cluster,
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    plan: &mut Plan,
) -> Result<(), NetworkRefusal> {
    cluster.next_id = plan.last_id;
    plan.with_server_ids.clone()?;

    let network = &mut plan.network;
    let mut ids = Vec::with_capacity(network.pools.len());
    for (at, pool) in network.pools.iter().enumerate() {
        let kept = if stays(pools, network, &plan.unchanged, at) {
            Some(pool.id)
        } else {
            stored_generation(cluster, pools, ranges, leases, pool)
        };
        ids.push(kept.unwrap_or_else(|| PoolId(cluster.new_id())));
    }

    if network.pools.iter().map(|pool| &pool.id).eq(&ids) {
        return plan.with_pool_ids.clone();
    }
    network.set_pool_ids(&ids);
    let limits = cluster.format.size_limits();
    network.check_numbers(limits).map_err(invalid)
}

/// The stored generation that a configured pool continues, if any.
fn stored_generation(
    cluster: &Cluster,
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    pool: &Pool,
) -> Option<PoolId> {
    let is_by_addresses = cluster.format.identifies_pools_by_addresses();
    let same = pools.starting_at(pool.geometry.first_bits()).filter(|old| {
        let may_match = old.pool.name == pool.name || (is_by_addresses && old.retired.is_none());
        may_match && same_generation(cluster, pools, ranges, leases, old, pool)
    });

    // Prefer an active pool to a retired one.
    let existing = same.min_by_key(|old| old.retired.is_some())?;
    Some(existing.pool.id)
}

/// Records which frontends have joined or left each relationship. Must run while the old network is still active.
///
/// A frontend that is removed stays a member, with the log index at which it left. It may go on extending leases until
/// it has acknowledged that index, so leases and ranges must still wait for it (R1, R2).
pub(crate) fn update_members(cluster: &Cluster, sessions: &mut SessionTable, network: &Network) {
    let mut partners: BTreeMap<RelationshipId, BTreeSet<FrontendId>> = BTreeMap::new();
    for r in &network.relationships {
        partners.insert(
            r.id,
            std::iter::once(&r.primary)
                .chain(&r.secondary)
                .cloned()
                .collect(),
        );
    }

    let applied = cluster.applied;
    let ids: BTreeSet<RelationshipId> = sessions
        .relationships
        .keys()
        .copied()
        .chain(partners.keys().copied())
        .collect();
    for id in ids {
        let current = partners.remove(&id).unwrap_or_default();
        let mut members = sessions.relationships.get(&id).cloned().unwrap_or_default();

        // Remember a removed relationship's server DUID, so that its clients can renew if it is added again.
        if cluster.format.has_stable_ids() {
            let old = cluster
                .network
                .as_ref()
                .and_then(|old| old.relationship(id));
            members.former = match old {
                _ if !current.is_empty() => None,
                Some(old) => Some((old.name.clone(), old.server_duid.clone())),
                None => members.former,
            };
        }

        // `left_at` is `None` for a current partner. A frontend that left earlier keeps its index.
        for (frontend, left_at) in &mut members.frontends {
            if !current.contains(frontend) {
                left_at.get_or_insert(applied);
                sessions.former_partners.insert((id, frontend.clone()));
                members.joined.remove(frontend);
            }
        }

        for frontend in current {
            // Rebalancing waits for a new partner to acknowledge the index at which it joined.
            members.joined.entry(frontend.clone()).or_insert(applied);

            // A former partner that had reported everything makes new promises now, so it must do so again if it
            // leaves. Its entry in `former_partners` is dropped when that list is next processed.
            members.settled.remove(&frontend);
            members.frontends.insert(frontend, None);
        }
        sessions.relationships.insert(id, members);
    }
}

pub(crate) fn update_pools(
    cluster: &Cluster,
    sessions: &mut SessionTable,
    pools: &mut PoolTable,
    ranges: &mut RangeTable,
    leases: &mut LeaseTable,
    (network, unchanged): (&Network, &Unchanged),
    out: &mut Applied,
) {
    refresh_former_grants(pools, ranges);

    let removed: Vec<PoolId> = pools
        .iter()
        .filter(|(id, state)| state.retired.is_none() && network.pool(**id).is_none())
        .map(|(id, _)| *id)
        .collect();
    for id in removed {
        retire(cluster, pools, ranges, leases, id, out);
    }

    for (at, (pool, wire)) in network
        .pools
        .iter()
        .zip(&network.to_wire().pools)
        .enumerate()
    {
        if stays(pools, network, unchanged, at) {
            continue;
        }
        match pools.get(&pool.id) {
            Some(state) if is_unchanged(cluster, state, pool, wire) => continue,
            Some(_) => {}
            None => pools.insert(pool.id, PoolState::new(pool, wire)),
        }
        reshape(cluster, sessions, pools, ranges, leases, (pool, wire), out);
    }

    prepare_successors(cluster, sessions, pools);
}

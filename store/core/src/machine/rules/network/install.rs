//! Applies a network configuration: assigns ids and updates pool generations and relationship members.
//!
//! Links and relationships keep their id by name, even if removed and added again. A pool keeps its id, ranges and
//! leases while its kind, link, relationship and geometry (apart from its end) are unchanged. Otherwise a new
//! generation replaces it and its leases migrate (`successors`). Only older log formats revive a retired pool.
//!
//! No lease or grant is deleted: an old pool's addresses are reused only under R2 and R4 (`reshape`). `[auto]` is
//! expanded first (`rebalance`), so frontends see only concrete configurations. The proposer fills in defaults, so
//! that a log entry means the same to every release.

use super::plan::Unchanged;
use super::reshape::{is_unchanged, reshape, retire, same_generation};
use super::successors::prepare_successors;
use crate::machine::outcome::{Applied, NetworkRefusal, invalid};
use crate::machine::rules::ranges::granted_before::refresh_former_grants;
use crate::machine::tables::{Cluster, LeaseTable, PoolState, PoolTable, RangeTable, SessionTable};
use leasehold_model::network::{Network, Relationship, ServerIds};
use leasehold_proto::types::{Duid, FrontendId, LinkId, PoolId, RelationshipId};
use leasehold_proto::v1;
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

/// Assigns the ids and server DUIDs of the links and relationships of a concrete configuration.
pub(crate) fn number_links_and_relationships(
    cluster: &mut Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    network: Network,
    unchanged: &Unchanged,
) -> Result<Network, NetworkRefusal> {
    let links = link_ids(cluster, pools, &network, unchanged);
    let servers = server_ids(cluster, sessions, &network);
    network
        .with_link_and_server_ids(&links, &servers, cluster.format.size_limits())
        .map_err(invalid)
}

fn link_ids(
    cluster: &mut Cluster,
    pools: &PoolTable,
    network: &Network,
    unchanged: &Unchanged,
) -> Vec<LinkId> {
    let old = cluster.network.clone();
    let former_links = former_links(cluster, pools);

    let mut ids = Vec::with_capacity(network.links.len());
    for (at, link) in network.links.iter().enumerate() {
        let id = if unchanged.has_link(at) {
            link.id
        } else if let Some(current) = old.as_ref().and_then(|old| old.link_named(&link.name)) {
            current.id
        } else if let Some(former) = former_links.get(link.name.as_str()) {
            LinkId(*former)
        } else {
            LinkId(cluster.new_id())
        };
        ids.push(id);
    }
    ids
}

fn server_ids(cluster: &mut Cluster, sessions: &SessionTable, network: &Network) -> Vec<ServerIds> {
    let old = cluster.network.clone();
    let written = &network.to_wire().relationships;

    // The relationship that has each DUID, either in the file or in the active configuration.
    let mut names: BTreeMap<Vec<u8>, &str> = BTreeMap::new();
    for relationship in written {
        let duid = match current_relationship(old.as_deref(), &relationship.name) {
            Some(current) if relationship.server_duid.is_empty() => {
                current.duid.as_bytes().to_vec()
            }
            _ => relationship.server_duid.clone(),
        };
        names.insert(duid, &relationship.name);
    }

    let mut servers = Vec::new();
    for (relationship, written) in network.relationships.iter().zip(written) {
        let name = relationship.name.as_str();

        // If the relationship was renamed, its DUID now belongs to the new name.
        let former = former_relationship(sessions, name).filter(|former| {
            names
                .get(former.duid.as_bytes())
                .is_none_or(|owner| *owner == name)
        });

        let server = match current_relationship(old.as_deref(), name).or(former) {
            Some(kept) => kept,
            None => {
                let id = cluster.new_id();
                ServerIds {
                    relationship: RelationshipId(id),
                    duid: new_duid(cluster, id),
                }
            }
        };
        servers.push(with_written_duid(server, relationship, written));
    }
    servers
}

/// What [`server_ids`] assigns to a relationship, if the active configuration has it.
pub(super) fn kept_server(
    active: &Network,
    relationship: &Relationship,
    written: &v1::Relationship,
) -> Option<ServerIds> {
    let current = current_relationship(Some(active), &relationship.name)?;
    Some(with_written_duid(current, relationship, written))
}

fn with_written_duid(
    mut server: ServerIds,
    relationship: &Relationship,
    written: &v1::Relationship,
) -> ServerIds {
    if !written.server_duid.is_empty() {
        server.duid = relationship.server_duid.clone();
    }
    server
}

/// Assigns pool ids. Links and relationships must have theirs, because they distinguish pool generations.
pub(crate) fn number_pools(
    cluster: &mut Cluster,
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    numbered: Network,
    unchanged: &Unchanged,
) -> Result<Network, NetworkRefusal> {
    let is_by_addresses = cluster.format.identifies_pools_by_addresses();
    let mut kept: Vec<Option<u32>> = Vec::with_capacity(numbered.pools.len());
    for (at, pool) in numbered.pools.iter().enumerate() {
        if stays(pools, &numbered, unchanged, at) {
            kept.push(Some(pool.id.0));
            continue;
        }

        let same = pools.starting_at(pool.geometry.first_bits()).filter(|old| {
            let may_match =
                old.pool.name == pool.name || (is_by_addresses && old.retired.is_none());
            may_match && same_generation(cluster, pools, ranges, leases, old, pool)
        });

        // Prefer an active pool to a retired one.
        let existing = same.min_by_key(|old| old.retired.is_some());
        kept.push(existing.map(|old| old.pool.id.0));
    }

    let ids: Vec<PoolId> = kept
        .into_iter()
        .map(|kept| PoolId(kept.unwrap_or_else(|| cluster.new_id())))
        .collect();
    numbered
        .with_pool_ids(&ids, cluster.format.size_limits())
        .map_err(invalid)
}

/// The ids of links that have retired pools, by name. A removed link keeps its id while any of them remains.
fn former_links<'p>(cluster: &Cluster, pools: &'p PoolTable) -> BTreeMap<&'p str, u32> {
    let mut ids = BTreeMap::new();
    if cluster.format.has_stable_ids() {
        for state in pools.unsettled().filter(|state| state.retired.is_some()) {
            let id = ids.entry(state.wire.link.as_str()).or_default();
            *id = state.pool.link.0.max(*id);
        }
    }
    ids
}

/// The id and server DUID of a relationship in the active configuration.
fn current_relationship(network: Option<&Network>, name: &str) -> Option<ServerIds> {
    let current = network?.relationships.iter().find(|r| r.name == name)?;
    Some(ServerIds {
        relationship: current.id,
        duid: current.server_duid.clone(),
    })
}

/// The id and server DUID of the relationship with this name that was created last, if it has been removed.
fn former_relationship(sessions: &SessionTable, name: &str) -> Option<ServerIds> {
    for (id, members) in sessions.relationships.iter().rev() {
        if let Some((former_name, duid)) = &members.former
            && former_name == name
        {
            return Some(ServerIds {
                relationship: *id,
                duid: duid.clone(),
            });
        }
    }
    None
}

/// Derives a server DUID from the cluster's seed. It is deterministic and unique to the relationship.
///
/// It uses a locally administered Ethernet address, because some clients (NetX Duo, Arm's middleware, game
/// consoles) parse the supposedly opaque DUID and reject the UUID type. Older formats derive a UUID, and their log
/// entries must still do so.
fn new_duid(cluster: &Cluster, relationship: u32) -> Duid {
    let mut uuid = cluster
        .identity
        .as_ref()
        .map(|c| c.server_duid_seed)
        .unwrap_or_default();

    if cluster.format.has_short_duids() {
        let [a, b, c, d, e, f, ..] = uuid;
        let [g, h, i, j] = (u32::from_be_bytes([c, d, e, f]) ^ relationship).to_be_bytes();
        return Duid::from_ethernet([(a & 0xfc) | 0x02, b, g, h, i, j]);
    }

    for (byte, number) in uuid[12..].iter_mut().zip(relationship.to_be_bytes()) {
        *byte ^= number;
    }
    uuid[6] = (uuid[6] & 0x0f) | 0x40;
    uuid[8] = (uuid[8] & 0x3f) | 0x80;
    Duid::from_uuid(uuid)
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

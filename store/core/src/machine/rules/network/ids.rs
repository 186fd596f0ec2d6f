//! Chooses the ids and server DUIDs of a new configuration.
//!
//! Links and relationships keep their id by name, even if removed and added again. A pool keeps its id, ranges and
//! leases while its kind, link, relationship and geometry (apart from its end) are unchanged. Otherwise a new
//! generation replaces it and its leases migrate (`successors`).

use super::view::NetworkView;
use leasehold_model::network::{Network, ServerIds};
use leasehold_model::pool::Pool;
use leasehold_proto::types::{Duid, LinkId, PoolId, RelationshipId};
use std::collections::BTreeMap;

/// Draws new ids for links, then relationships, then pools.
pub(super) struct Ids<'v> {
    view: &'v NetworkView,
    pub(super) last: u32,
}

impl<'v> Ids<'v> {
    pub(super) fn new(view: &'v NetworkView) -> Self {
        Self {
            view,
            last: view.last_id,
        }
    }

    fn next(&mut self) -> u32 {
        self.last += 1;
        self.last
    }

    pub(super) fn of_links(&mut self, network: &Network) -> Vec<LinkId> {
        let view = self.view;

        let mut ids = Vec::with_capacity(network.links.len());
        for link in &network.links {
            let current = view.network().and_then(|old| old.link_named(&link.name));
            let kept = match current {
                Some(current) => Some(current.id),
                None => view.former_links.get(&link.name).copied(),
            };
            ids.push(kept.unwrap_or_else(|| LinkId(self.next())));
        }
        ids
    }

    pub(super) fn of_servers(&mut self, network: &Network) -> Vec<ServerIds> {
        let view = self.view;
        let written = &network.to_wire().relationships;

        // The relationship that has each DUID, either in the file or in the active configuration.
        let mut names: BTreeMap<Vec<u8>, &str> = BTreeMap::new();
        for relationship in written {
            let duid = match current_server(view, &relationship.name) {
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
            let former = view.former_servers.get(name).filter(|former| {
                let owner = names.get(former.duid.as_bytes());
                owner.is_none_or(|owner| *owner == name)
            });

            let kept = current_server(view, name).or_else(|| former.cloned());
            let mut server = kept.unwrap_or_else(|| self.new_server());
            if !written.server_duid.is_empty() {
                server.duid = relationship.server_duid.clone();
            }
            servers.push(server);
        }
        servers
    }

    fn new_server(&mut self) -> ServerIds {
        let id = self.next();
        ServerIds {
            relationship: RelationshipId(id),
            duid: new_duid(self.view, id),
        }
    }

    /// The ids that the pools get unless something holds the addresses by which they grow. Links and relationships
    /// must have their ids, because they distinguish pool generations.
    pub(super) fn of_pools(&mut self, network: &Network) -> Vec<PoolId> {
        let old = self.view.network();

        let mut ids = Vec::with_capacity(network.pools.len());
        for pool in &network.pools {
            let kept = old.and_then(|old| continued_by(old, pool));
            ids.push(kept.unwrap_or_else(|| PoolId(self.next())));
        }
        ids
    }
}

/// The id and server DUID of a relationship in the active configuration.
fn current_server(view: &NetworkView, name: &str) -> Option<ServerIds> {
    let mut relationships = view.network()?.relationships.iter();
    let current = relationships.find(|relationship| relationship.name == name)?;
    Some(ServerIds {
        relationship: current.id,
        duid: current.server_duid.clone(),
    })
}

/// The active pool that differs from `pool` at most in its end and its settings.
fn continued_by(old: &Network, pool: &Pool) -> Option<PoolId> {
    let old = old.pool_of(pool.geometry.prefix_at(0))?;
    let is_same = (old.kind, old.link, old.relationship)
        == (pool.kind, pool.link, pool.relationship)
        && old.geometry.eq_ignoring_end(&pool.geometry);
    is_same.then_some(old.id)
}

/// Derives a server DUID from the cluster's seed. It is deterministic and unique to the relationship.
///
/// It uses a locally administered Ethernet address, because some clients (NetX Duo, Arm's middleware, game
/// consoles) parse the supposedly opaque DUID and reject the UUID type. Older formats derive a UUID, and their log
/// entries must still do so.
fn new_duid(view: &NetworkView, relationship: u32) -> Duid {
    let mut uuid = view.server_duid_seed;

    if view.format.has_short_duids() {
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

//! Gives a version and ids to a network that was validated without them.
//!
//! The result is that of [`Network::from_wire`] for a configuration that has them, which takes much longer in a large
//! network. Only the checks that depend on them are repeated, and none if the network has these numbers already.

use super::checker::Checker;
use super::relationships::check_unique_duid;
use super::size::SizeLimits;
use crate::network::error::{Item, NetworkError};
use crate::network::model::Network;
use leasehold_proto::types::{Duid, LinkId, PoolId, RelationshipId};
use std::collections::BTreeSet;

/// What the store assigns to a relationship.
#[derive(Debug, Clone)]
pub struct ServerIds {
    pub relationship: RelationshipId,
    pub duid: Duid,
}

impl Network {
    /// # Errors
    /// The version makes the configuration too large.
    pub fn with_version(
        mut self,
        version: u64,
        limits: SizeLimits,
    ) -> Result<Self, Vec<NetworkError>> {
        if self.version == version {
            return Ok(self);
        }

        self.version = version;
        self.wire.version = version;
        self.recheck(limits)
    }

    /// Gives each link and relationship its id, in file order. `[auto]` must have been expanded.
    ///
    /// # Errors
    /// The ids make the configuration too large, or two relationships have the same DUID.
    pub fn with_link_and_server_ids(
        mut self,
        links: &[LinkId],
        servers: &[ServerIds],
        limits: SizeLimits,
    ) -> Result<Self, Vec<NetworkError>> {
        let link_ids = self.wire.links.iter().map(|link| LinkId(link.id));
        let has_servers = self
            .wire
            .relationships
            .iter()
            .zip(servers)
            .all(|(own, server)| {
                own.id == server.relationship.0 && own.server_duid == server.duid.as_bytes()
            });
        if has_servers && link_ids.eq(links.iter().copied()) {
            return Ok(self);
        }

        let indexes = &mut self.indexes;
        for pool in &mut self.pools {
            pool.link = links[indexes.links[&pool.link]];
            pool.relationship = servers[indexes.relationships[&pool.relationship]].relationship;
        }

        indexes.pools_by_link = std::mem::take(&mut indexes.pools_by_link)
            .into_iter()
            .map(|(link, pools)| (links[indexes.links[&link]], pools))
            .collect();
        indexes.links = links.iter().copied().zip(0..).collect();
        indexes.relationships = servers
            .iter()
            .map(|server| server.relationship)
            .zip(0..)
            .collect();

        for (at, id) in links.iter().enumerate() {
            self.links[at].id = *id;
            self.wire.links[at].id = id.0;
        }
        for (at, server) in servers.iter().enumerate() {
            self.relationships[at].id = server.relationship;
            self.relationships[at].server_duid = server.duid.clone();
            self.wire.relationships[at].id = server.relationship.0;
            self.wire.relationships[at].server_duid = server.duid.as_bytes().to_vec();
        }

        self.recheck(limits)
    }

    /// Gives each pool its id, in file order.
    ///
    /// # Errors
    /// The ids make the configuration too large.
    pub fn with_pool_ids(
        mut self,
        ids: &[PoolId],
        limits: SizeLimits,
    ) -> Result<Self, Vec<NetworkError>> {
        let own_ids = self.wire.pools.iter().map(|pool| PoolId(pool.id));
        if own_ids.eq(ids.iter().copied()) {
            return Ok(self);
        }

        for relationship in &mut self.relationships {
            for id in &mut relationship.pools {
                *id = ids[self.indexes.pools[id]];
            }
        }

        for (at, id) in ids.iter().enumerate() {
            self.pools[at].id = *id;
            self.wire.pools[at].id = id.0;
        }
        self.indexes.pools = ids.iter().copied().zip(0..).collect();

        self.recheck(limits)
    }

    fn recheck(self, limits: SizeLimits) -> Result<Self, Vec<NetworkError>> {
        limits.check(&self.wire)?;

        let mut c = Checker::new(&self.wire);
        let mut duids = BTreeSet::new();
        for (at, relationship) in self.wire.relationships.iter().enumerate() {
            check_unique_duid(&mut c, Item::Relationship(at), relationship, &mut duids);
        }

        if c.errors.is_empty() {
            Ok(self)
        } else {
            Err(c.errors)
        }
    }
}

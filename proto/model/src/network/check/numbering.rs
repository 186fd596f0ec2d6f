//! Gives a version and ids to a network that was validated without them.
//!
//! The result is that of [`Network::from_wire`] for a configuration that has them, which takes much longer in a large
//! network. [`Network::check_numbers`] repeats only the checks that depend on them.

use super::checker::Checker;
use super::relationships::check_unique_duid;
use super::size::SizeLimits;
use crate::network::error::{Item, NetworkError};
use crate::network::model::Network;
use leasehold_proto::types::{Duid, LinkId, PoolId, RelationshipId};
use std::collections::BTreeSet;

/// What the store assigns to a relationship.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerIds {
    pub relationship: RelationshipId,
    pub duid: Duid,
}

impl Network {
    pub fn set_version(&mut self, version: u64) {
        self.version = version;
        self.wire.version = version;
    }

    /// Gives each link and relationship its id, in file order. `[auto]` must have been expanded.
    pub fn set_link_and_server_ids(&mut self, links: &[LinkId], servers: &[ServerIds]) {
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
    }

    /// Gives each pool its id, in file order.
    pub fn set_pool_ids(&mut self, ids: &[PoolId]) {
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
    }

    /// # Errors
    /// The version and the ids make the configuration too large, or two relationships have the same DUID.
    pub fn check_numbers(&self, limits: SizeLimits) -> Result<(), Vec<NetworkError>> {
        limits.check(&self.wire)?;

        let mut c = Checker::new(&self.wire);
        let mut duids = BTreeSet::new();
        for (at, relationship) in self.wire.relationships.iter().enumerate() {
            check_unique_duid(&mut c, Item::Relationship(at), relationship, &mut duids);
        }

        if c.errors.is_empty() {
            Ok(())
        } else {
            Err(c.errors)
        }
    }
}

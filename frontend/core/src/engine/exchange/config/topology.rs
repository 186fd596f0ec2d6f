//! An immutable index of one configuration version for the packet path. It finds a prefix's link, a lease's pool, and
//! a link's relationships and pools.
//!
//! Links and relationships are identified by position, which is valid only for this version. Lookups do not allocate.

use super::buckets::BucketKey;
use super::class_index::{Audience, ClassIndex};
use super::link_pools::LinkPools;
use super::options::ScopedOptions;
use super::position::{LinkAt, RelationshipAt};
use super::selector_index::SelectorIndex;
use crate::codec::RelayLevel;
use leasehold_model::network::{Link, Network, Relationship};
use leasehold_model::pool::Pool;
use leasehold_proto::types::{FrontendId, LinkId, PoolId, Prefix};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug)]
struct ServerPools {
    relationship: RelationshipAt,
    pools: LinkPools,
}

#[derive(Debug)]
pub(crate) struct Topology {
    network: Arc<Network>,
    /// By position of the link: the relationships that have pools there, in the order of the configuration.
    links: Vec<SmallVec<ServerPools, 1>>,
    selectors: SelectorIndex,
    /// Relationships in which this frontend is a partner.
    own: Vec<RelationshipAt>,
    pub(crate) classes: ClassIndex,
    /// By position of the link: the clients that it serves.
    audiences: Vec<Audience>,
    /// The audience of each pool that is restricted to classes.
    pool_audiences: BTreeMap<PoolId, Audience>,
    bucket_keys: Vec<BucketKey>,
    pub(crate) options: ScopedOptions,
    /// Whether a pool has a `cache_threshold`.
    pub(crate) has_caches: bool,
    /// Whether a pool has `empty_by`.
    pub(crate) has_renumbering: bool,
    no_pools: LinkPools,
}

impl Topology {
    /// Builds the index for one frontend.
    pub(crate) fn new(network: Arc<Network>, frontend: &FrontendId) -> Self {
        let links = pools_by_link(&network);

        let own: Vec<RelationshipAt> = (0..network.relationships.len())
            .filter(|r| network.relationships[*r].has_partner(frontend))
            .map(RelationshipAt)
            .collect();
        let bucket_keys = network
            .relationships
            .iter()
            .map(|r| BucketKey::of_server(r.server_duid.as_bytes()))
            .collect();
        let options = ScopedOptions::new(&network);

        let restricted = network.pools.iter().filter(|pool| !pool.classes.is_empty());
        let pool_audiences = restricted
            .map(|pool| (pool.id, Audience::new(&network, &pool.classes)))
            .collect();
        let audiences = network
            .links
            .iter()
            .map(|link| Audience::new(&network, &link.classes))
            .collect();

        let selectors = network.links.iter().map(|link| link.selectors.as_slice());

        Self {
            selectors: SelectorIndex::new(selectors),
            classes: ClassIndex::new(&network),
            has_caches: network.pools.iter().any(|pool| pool.cache_permille > 0),
            has_renumbering: network
                .pools
                .iter()
                .any(|pool| pool.empty_by_unix_ms.is_some()),
            audiences,
            pool_audiences,
            network,
            links,
            own,
            bucket_keys,
            options,
            no_pools: LinkPools::default(),
        }
    }

    pub(crate) fn network(&self) -> &Arc<Network> {
        &self.network
    }

    pub(crate) fn link(&self, at: LinkAt) -> &Link {
        &self.network.links[at.0]
    }

    /// Whether the classes of a pool admit clients of these classes (SV-157).
    pub(crate) fn admits(&self, pool: PoolId, classes: &[usize]) -> bool {
        self.pool_audiences
            .get(&pool)
            .is_none_or(|audience| audience.includes(classes))
    }

    pub(crate) fn relationship(&self, at: RelationshipAt) -> &Relationship {
        &self.network.relationships[at.0]
    }

    /// The key of a relationship's buckets.
    pub(crate) fn bucket_key(&self, at: RelationshipAt) -> BucketKey {
        self.bucket_keys[at.0]
    }

    pub(crate) fn link_named(&self, name: &str) -> Option<LinkAt> {
        self.link_with_id(self.network.link_named(name)?.id)
    }

    pub(crate) fn link_with_id(&self, id: LinkId) -> Option<LinkAt> {
        self.network.link_position(id).map(LinkAt)
    }

    /// The relationship of a pool; `None` if this frontend is not a partner in it.
    pub(crate) fn own_server_of_pool(&self, pool: PoolId) -> Option<RelationshipAt> {
        let relationship = self.network.pool(pool)?.relationship;
        self.own
            .iter()
            .copied()
            .find(|at| self.relationship(*at).id == relationship)
    }

    /// The link whose prefixes hold this address (SV-154).
    pub(crate) fn link_of_address(&self, bits: u128) -> Option<LinkAt> {
        self.network.link_position_of(bits).map(LinkAt)
    }

    /// The link whose selectors match a relay's fields other than its link-address (SV-153). `relay` is the relay's
    /// own address.
    pub(crate) fn link_by_selector(&self, level: &RelayLevel<'_>, relay: u128) -> Option<LinkAt> {
        self.selectors.find(level, relay)
    }

    /// The relationship with this server DUID in which this frontend is a partner (SV-133).
    pub(crate) fn own_server_with_duid(&self, server_duid: &[u8]) -> Option<RelationshipAt> {
        self.own
            .iter()
            .copied()
            .find(|at| self.relationship(*at).answers_to(server_duid))
    }

    /// Whether this frontend is a partner of a relationship.
    pub(crate) fn is_own(&self, at: RelationshipAt) -> bool {
        self.own.contains(&at)
    }

    /// Whether clients of these classes are served on a link.
    pub(crate) fn serves(&self, link: LinkAt, classes: &[usize]) -> bool {
        self.audiences[link.0].includes(classes)
    }

    pub(crate) fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.network.pool(id)
    }

    /// The pool that leases exactly this address or prefix.
    pub(crate) fn pool_of(&self, prefix: Prefix) -> Option<&Pool> {
        self.network.pool_of(prefix)
    }

    /// Number of relationships that serve a link. All of them serve a link without pools, although they assign no
    /// leases there.
    pub(crate) fn relationships_on(&self, link: LinkAt) -> usize {
        let count = self.links[link.0].len();
        if count == 0 {
            self.network.relationships.len()
        } else {
            count
        }
    }

    /// The n-th relationship that serves a link, counted from 0; `n` is below [`Topology::relationships_on`].
    pub(crate) fn relationship_on(&self, link: LinkAt, n: usize) -> Option<RelationshipAt> {
        let served = &self.links[link.0];
        if served.is_empty() {
            (n < self.network.relationships.len()).then_some(RelationshipAt(n))
        } else {
            served.get(n).map(|s| s.relationship)
        }
    }

    /// The pools that a relationship has on a link; there may be none.
    pub(crate) fn pools(&self, link: LinkAt, relationship: RelationshipAt) -> &LinkPools {
        let served = self.links[link.0]
            .iter()
            .find(|served| served.relationship == relationship);
        served.map_or(&self.no_pools, |served| &served.pools)
    }
}

/// For each link, the relationships that have pools there, with those pools.
fn pools_by_link(network: &Network) -> Vec<SmallVec<ServerPools, 1>> {
    let mut links: Vec<SmallVec<ServerPools, 1>> =
        network.links.iter().map(|_| SmallVec::new()).collect();

    for (position, relationship) in network.relationships.iter().enumerate() {
        let relationship_at = RelationshipAt(position);
        for pool in relationship.pools.iter().filter_map(|id| network.pool(*id)) {
            let Some(link) = network.link_position(pool.link) else {
                continue;
            };

            // Relationships are visited in order, so only the link's last entry can be for this one.
            let served = &mut links[link];
            if served
                .last()
                .is_none_or(|last| last.relationship != relationship_at)
            {
                served.push(ServerPools {
                    relationship: relationship_at,
                    pools: LinkPools::default(),
                });
            }
            if let Some(last) = served.last_mut() {
                last.pools.push(pool, Audience::new(network, &pool.classes));
            }
        }
    }
    links
}

/// The link and the logical server to which a message belongs.
#[derive(Clone, Copy)]
pub(crate) struct LinkAndServer<'t> {
    pub(crate) topology: &'t Topology,
    pub(crate) link: LinkAt,
    pub(crate) server: RelationshipAt,
}

impl<'t> LinkAndServer<'t> {
    pub(crate) fn relationship(&self) -> &'t Relationship {
        self.topology.relationship(self.server)
    }

    pub(crate) fn link_id(&self) -> LinkId {
        self.topology.link(self.link).id
    }
}

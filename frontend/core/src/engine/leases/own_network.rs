//! One frontend's view of the network configuration: the pools of its relationships, indexed by id and address. The
//! exchange also uses [`PoolIndex`], for all pools.

use super::api::IaRef;
use super::ranges::SpecialAddresses;
use leasehold_proto::network::{Limits, Network};
use leasehold_proto::pool::Pool;
use leasehold_proto::types::{FrontendId, LinkId, PoolId, Prefix, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// An idle session sends an empty batch after the shortest autonomy divided by this.
const EXTEND_DIVISOR: u32 = 20;
/// Upper bound on the interval between session extensions.
const EXTEND_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The configuration, with indexes into it.
pub(crate) struct OwnNetwork {
    network: Option<Arc<Network>>,
    /// This frontend's pools.
    own: PoolIndex,
    /// The limits of each link (SEC-02).
    limits: BTreeMap<LinkId, Limits>,
    /// The limits set by classes, with defaults for unset fields.
    class_limits: Vec<Limits>,
    extend_interval: Duration,
    serves_without_pools: bool,
}

impl Default for OwnNetwork {
    fn default() -> Self {
        Self {
            network: None,
            own: PoolIndex::default(),
            limits: BTreeMap::new(),
            class_limits: Vec::new(),
            extend_interval: EXTEND_INTERVAL_MAX,
            serves_without_pools: false,
        }
    }
}

impl OwnNetwork {
    pub(super) fn set(&mut self, network: Arc<Network>, me: &FrontendId) {
        self.own = PoolIndex::new(&network, |pool| {
            network.relationship(pool.relationship).is_some_and(|r| r.has_partner(me))
        });
        let shortest = self.own.pools(&network).map(|pool| pool.autonomy).min().unwrap_or(Duration::MAX);
        self.limits = network.links.iter().map(|link| (link.id, link.limits)).collect();
        let overrides = network.classes.iter().filter_map(|class| class.limits.as_ref());
        self.class_limits = overrides.map(|overrides| Limits::default().with(Some(overrides))).collect();
        self.extend_interval = (shortest / EXTEND_DIVISOR).min(EXTEND_INTERVAL_MAX);
        let has_link = network.links.iter().any(|link| network.is_without_pool(link.id));
        self.network = Some(network);
        self.serves_without_pools = has_link && self.has_relationship(me) && self.pools().next().is_none();
    }

    /// Whether this frontend has links to serve, none of which has a pool.
    pub(crate) fn serves_without_pools(&self) -> bool {
        self.serves_without_pools
    }

    pub(super) fn network(&self) -> Option<&Arc<Network>> {
        self.network.as_ref()
    }

    /// Version in use; 0 = none.
    pub(super) fn version(&self) -> u64 {
        self.network.as_ref().map_or(0, |n| n.version)
    }

    /// How often to request a session extension.
    pub(super) fn extend_interval(&self) -> Duration {
        self.extend_interval
    }

    /// A pool of this frontend's relationships.
    pub(super) fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.own.pool(self.network.as_ref()?, id)
    }

    /// The pool of this frontend's relationships that leases exactly this address or prefix.
    pub(crate) fn pool_of(&self, prefix: Prefix) -> Option<&Pool> {
        self.own.pool_of(self.network.as_ref()?, prefix)
    }

    /// The limits of a link (SEC-02).
    pub(super) fn limits(&self, link: LinkId) -> Limits {
        self.limits.get(&link).copied().unwrap_or_default()
    }

    /// The limits that apply to this IA's client.
    pub(super) fn limits_of(&self, ia: IaRef<'_>) -> Limits {
        ia.limits.copied().unwrap_or_else(|| self.limits(ia.link))
    }

    /// The limits of all links and classes.
    pub(super) fn all_limits(&self) -> impl Iterator<Item = &Limits> {
        self.limits.values().chain(&self.class_limits)
    }

    /// The relationships in which this frontend is a partner and that have pools.
    pub(super) fn own_relationships(&self) -> BTreeSet<RelationshipId> {
        self.pools().map(|pool| pool.relationship).collect()
    }

    /// All of this frontend's pools, by id.
    pub(super) fn pools(&self) -> impl Iterator<Item = &Pool> {
        self.network.iter().flat_map(|network| self.own.pools(network))
    }

    /// All of this frontend's pools, each with its special addresses.
    pub(super) fn pools_with_special_addresses(&self) -> impl Iterator<Item = (&Pool, SpecialAddresses)> {
        let links = self.network.iter().flat_map(|network| &network.links);
        let prefixes: BTreeMap<LinkId, &[Prefix]> =
            links.map(|link| (link.id, link.prefixes.as_slice())).collect();
        self.pools().map(move |pool| {
            let on_link = prefixes.get(&pool.link).copied().unwrap_or_default();
            (pool, SpecialAddresses::of(pool, on_link))
        })
    }

    /// Whether this pool is configured and includes this prefix.
    pub(crate) fn pool_contains(&self, pool: PoolId, prefix: Prefix) -> bool {
        self.pool(pool).is_some_and(|pool| pool.range_of(prefix).is_some())
    }

    /// Each pool's relationship and last slot, for detecting configuration changes.
    pub(super) fn pool_shapes(&self) -> BTreeMap<PoolId, (RelationshipId, u64)> {
        self.pools().map(|p| (p.id, (p.relationship, p.geometry.last_slot()))).collect()
    }

    /// Whether this frontend is in any relationship. True while there is no configuration.
    pub(crate) fn has_relationship(&self, me: &FrontendId) -> bool {
        self.network().is_none_or(|network| network.relationships.iter().any(|r| r.has_partner(me)))
    }
}

/// An index over a subset of a network's pools. Lookups must pass the network that it was built from, and do not
/// allocate.
#[derive(Debug, Default)]
pub(in crate::engine) struct PoolIndex {
    by_id: BTreeMap<PoolId, usize>,
    /// Positions by the first address of the pool. Pools do not overlap.
    by_address: Vec<(u128, usize)>,
}

impl PoolIndex {
    /// Indexes the pools for which `is_wanted` returns true.
    pub(in crate::engine) fn new(network: &Network, is_wanted: impl Fn(&Pool) -> bool) -> Self {
        let mut index = Self::default();
        for (position, pool) in network.pools.iter().enumerate().filter(|(_, pool)| is_wanted(pool)) {
            index.by_id.insert(pool.id, position);
            index.by_address.push((pool.geometry.first_bits(), position));
        }
        index.by_address.sort_unstable();
        index
    }

    pub(in crate::engine) fn pool<'n>(&self, network: &'n Network, id: PoolId) -> Option<&'n Pool> {
        network.pools.get(*self.by_id.get(&id)?)
    }

    /// The pool that leases exactly this address or prefix.
    pub(in crate::engine) fn pool_of<'n>(&self, network: &'n Network, prefix: Prefix) -> Option<&'n Pool> {
        let after = self.by_address.partition_point(|(first, _)| *first <= prefix.bits());
        let (_, position) = self.by_address.get(after.checked_sub(1)?)?;
        network.pools.get(*position).filter(|pool| pool.geometry.slot_of(prefix).is_some())
    }

    /// All indexed pools, in id order.
    pub(in crate::engine) fn pools<'n>(
        &self,
        network: &'n Network,
    ) -> impl Iterator<Item = &'n Pool> + use<'n, '_> {
        self.by_id.values().filter_map(|position| network.pools.get(*position))
    }
}

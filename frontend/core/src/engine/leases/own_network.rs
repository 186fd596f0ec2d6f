//! One frontend's view of the network configuration: the pools of its relationships.

use super::api::IaRef;
use super::ranges::SpecialAddresses;
use super::taken::TakenAddresses;
use leasehold_model::network::{Limits, Link, Network};
use leasehold_model::pool::Pool;
use leasehold_proto::types::{FrontendId, IaKind, LinkId, PoolId, Prefix, RelationshipId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// An idle session sends an empty batch after the shortest autonomy divided by this.
const EXTEND_DIVISOR: u32 = 20;
/// Upper bound on the interval between session extensions.
const EXTEND_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The configuration, and the part of it that this frontend serves. Lookups use the network's own indexes, which are
/// built off the packet thread.
pub(crate) struct OwnNetwork {
    network: Option<Arc<Network>>,
    /// The positions of this frontend's pools, in the order of their ids.
    positions: Vec<usize>,
    /// The relationships of those pools.
    relationships: BTreeSet<RelationshipId>,
    /// The lengths of the prefixes that they delegate.
    delegated_lengths: BTreeSet<u8>,
    /// The limits set by classes, with defaults for unset fields.
    class_limits: Vec<Limits>,
    extend_interval: Duration,
    serves_without_pools: bool,
}

impl Default for OwnNetwork {
    fn default() -> Self {
        Self {
            network: None,
            positions: Vec::new(),
            relationships: BTreeSet::new(),
            delegated_lengths: BTreeSet::new(),
            class_limits: Vec::new(),
            extend_interval: EXTEND_INTERVAL_MAX,
            serves_without_pools: false,
        }
    }
}

impl OwnNetwork {
    pub(super) fn new(network: Arc<Network>, me: &FrontendId) -> Self {
        let mut own = Self::default();
        let partnered = network
            .relationships
            .iter()
            .filter(|relationship| relationship.has_partner(me));
        let partnered: BTreeSet<RelationshipId> =
            partnered.map(|relationship| relationship.id).collect();

        for position in network.pool_positions() {
            let pool = &network.pools[position];
            if partnered.contains(&pool.relationship) {
                own.positions.push(position);
                own.relationships.insert(pool.relationship);
                own.extend_interval = own.extend_interval.min(pool.autonomy / EXTEND_DIVISOR);
                if pool.kind == IaKind::Pd {
                    own.delegated_lengths.insert(pool.geometry.length_bits());
                }
            }
        }

        let overrides = network
            .classes
            .iter()
            .filter_map(|class| class.limits.as_ref());
        own.class_limits = overrides
            .map(|overrides| Limits::default().with(Some(overrides)))
            .collect();

        own.serves_without_pools = own.positions.is_empty()
            && !partnered.is_empty()
            && network
                .links
                .iter()
                .any(|link| network.is_without_pool(link.id));
        own.network = Some(network);
        own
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
        self.network
            .as_ref()?
            .pool(id)
            .filter(|pool| self.relationships.contains(&pool.relationship))
    }

    /// The pool of this frontend's relationships that leases exactly this address or prefix.
    pub(crate) fn pool_of(&self, prefix: Prefix) -> Option<&Pool> {
        self.network
            .as_ref()?
            .pool_of(prefix)
            .filter(|pool| self.relationships.contains(&pool.relationship))
    }

    fn link(&self, id: LinkId) -> Option<&Link> {
        self.network.as_ref()?.link(id)
    }

    /// The limits of a link (SEC-02).
    pub(super) fn limits(&self, link: LinkId) -> Limits {
        self.link(link).map(|link| link.limits).unwrap_or_default()
    }

    /// The limits that apply to this IA's client.
    pub(super) fn limits_of(&self, ia: IaRef<'_>) -> Limits {
        ia.limits.copied().unwrap_or_else(|| self.limits(ia.link))
    }

    /// The limits of all links and classes.
    pub(super) fn all_limits(&self) -> impl Iterator<Item = &Limits> {
        let links = self.network.iter().flat_map(|network| &network.links);
        links.map(|link| &link.limits).chain(&self.class_limits)
    }

    /// The relationships in which this frontend is a partner and that have pools.
    pub(super) fn own_relationships(&self) -> &BTreeSet<RelationshipId> {
        &self.relationships
    }

    /// The lengths of the prefixes that this frontend delegates.
    pub(super) fn delegated_lengths(&self) -> impl Iterator<Item = u8> {
        self.delegated_lengths.iter().copied()
    }

    /// All of this frontend's pools, by id.
    pub(super) fn pools(&self) -> impl Iterator<Item = &Pool> {
        let pools = self
            .network
            .as_ref()
            .map_or(&[][..], |network| &network.pools);
        self.positions
            .iter()
            .filter_map(|position| pools.get(*position))
    }

    pub(super) fn special_addresses(
        &self,
        pool: &Pool,
        taken: &TakenAddresses,
    ) -> SpecialAddresses {
        let on_link = self.link(pool.link).map_or(&[][..], |link| &link.prefixes);
        SpecialAddresses::of(pool, on_link, taken)
    }

    /// Whether this pool is configured and includes this prefix.
    pub(crate) fn pool_contains(&self, pool: PoolId, prefix: Prefix) -> bool {
        self.pool(pool)
            .is_some_and(|pool| pool.range_of(prefix).is_some())
    }

    /// Whether both have the same pools, with the same relationships and last slots.
    pub(super) fn has_same_pools(&self, other: &Self) -> bool {
        let shape = |pool: &Pool| (pool.id, pool.relationship, pool.geometry.last_slot());
        self.pools().map(shape).eq(other.pools().map(shape))
    }

    /// Whether this frontend is in any relationship. True while there is no configuration.
    pub(crate) fn has_relationship(&self, me: &FrontendId) -> bool {
        self.network()
            .is_none_or(|network| network.relationships.iter().any(|r| r.has_partner(me)))
    }
}

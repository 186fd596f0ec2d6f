//! A validated network, its items, and the indexes that find them.

use super::clients::{Class, LinkSelector};
use super::limits::Limits;
use super::names::{Names, REVERSE_TREE, is_within, reverse_name};
use crate::host::{Host, HostKey, HostName};
use crate::line::IdentifyBy;
use crate::lookup::LinkLookup;
use crate::options::Options;
use crate::pool::Pool;
use hashbrown::HashMap;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::types::IaKind;
use leasehold_proto::types::{Duid, FrontendId, LinkId, PoolId, Prefix, RelationshipId};
use leasehold_proto::v1::{self, Answering, BucketMode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A validated configuration. Links, pools and relationships are in file order.
#[derive(Debug, Clone, PartialEq)]
pub struct Network {
    /// Incremented for each applied configuration. 0 if never applied.
    pub version: u64,
    /// All links, at least one.
    pub links: Vec<Link>,
    pub pools: Vec<Pool>,
    pub relationships: Vec<Relationship>,
    /// Options for every link.
    pub options: Options,
    /// Client classes. Their order decides precedence for options and lifetimes.
    pub classes: Vec<Class>,
    /// Host reservations from the network file. The store may have others.
    pub hosts: Vec<Arc<Host>>,
    /// Sources from which Relay-forwards are accepted; empty: all (SEC-04).
    pub relays: Vec<Prefix>,
    /// Codes of options that relays may supply to clients (SV-176), sorted.
    pub relay_supplied: Vec<u16>,
    /// Whether IA_TA and unicast are answered as in RFC 8415 (SV-135).
    pub legacy: bool,
    /// Maximum IPv6 packet size that options may fill. Identifiers, status codes and leases may exceed it (SV-113).
    pub answer_bytes: u16,
    /// Inputs to the R4 safety margin.
    pub timing: Timing,
    /// Set if the store creates the relationships, in which case unassigned pools have relationship id 0. Always
    /// `None` in the expanded network that frontends receive.
    pub auto: Option<Auto>,
    /// What the expansion of `[auto]` replaced. Frontends keep it so that they can rebuild a lost store.
    pub unexpanded: Option<v1::Unexpanded>,
    pub(super) indexes: Indexes,
    pub(super) wire: v1::Network,
}

impl Eq for Network {}

/// The frontends among which the store chooses partners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Auto {
    /// The listed frontends, drained ones included.
    pub frontends: Vec<FrontendId>,
    /// Number of shards per pool. Each shard belongs to one logical server.
    pub shards: u32,
}

/// A network segment with clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    pub id: LinkId,
    pub name: String,
    /// On-link prefixes. They decide which link a client is on (SV-152, SV-154), and whether an address is right for
    /// that link (SV-321).
    pub prefixes: Vec<Prefix>,
    /// Whether the link stands for several segments, each with one of the prefixes. They share the prefix pools.
    pub prefix_per_relay: bool,
    /// Whether Rapid Commit is answered (SV-302).
    pub rapid_commit: bool,
    /// Options of this link. They take precedence over the global ones (OP-05).
    pub options: Options,
    /// Matched against relay data when no link-address identifies the link (SV-153).
    pub selectors: Vec<LinkSelector>,
    /// Names of the classes whose members are served here; empty: all clients are.
    pub classes: Vec<String>,
    /// Resource limits for this link's clients.
    pub limits: Limits,
    /// Whether clients that accept Reconfigure are given a key (SV-307, SV-401).
    pub reconfigure: bool,
    /// Whether a Solicit without Reconfigure Accept gets no answer (SV-301).
    pub require_reconfigure_accept: bool,
    /// Whether clients may register self-generated addresses (RFC 9686).
    pub register_addresses: bool,
    /// Whether other DHCPv6 servers serve this link too. Then a lease that is unknown here may be theirs (SV-343).
    pub other_servers: bool,
    /// Client naming policy. If `None`, only host reservations receive names.
    pub names: Option<Arc<Names>>,
    /// How clients are identified, if not by DUID and IAID.
    pub identify_by: Option<Arc<IdentifyBy>>,
    /// Set if an outside system decides about clients without a reservation.
    pub lookup: Option<Box<LinkLookup>>,
}

impl Link {
    /// Whether an address is outside all on-link prefixes. Always false for delegated prefixes, and on a link without
    /// configured prefixes.
    #[must_use]
    #[inline]
    pub fn is_off_link(&self, prefix: Prefix) -> bool {
        prefix.is_address()
            && !self.prefixes.is_empty()
            && !self.prefixes.iter().any(|on_link| on_link.contains(prefix))
    }

    /// With `prefix_per_relay`, the only prefix that is on-link behind a relay with this link-address.
    #[must_use]
    #[inline]
    pub fn segment_of(&self, link_address: impl FnOnce() -> Option<u128>) -> Option<Prefix> {
        if !self.prefix_per_relay {
            return None;
        }

        let address = Prefix::address(link_address()?);
        let containing = self.prefixes.iter().filter(|it| it.contains(address));
        containing.min_by_key(|it| it.len_bits()).copied()
    }
}

/// One logical DHCP server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relationship {
    pub id: RelationshipId,
    pub name: String,
    /// The server DUID that both partners use (FO-908).
    pub server_duid: Duid,
    /// The DUIDs of replaced servers, which their clients still address.
    pub former_server_duids: Vec<Duid>,
    pub primary: FrontendId,
    /// `None` for a standalone primary (FO-204, FO-213).
    pub secondary: Option<FrontendId>,
    pub pools: Vec<PoolId>,
    /// How buckets are divided.
    pub buckets: BucketMode,
    /// Which partner answers a message.
    pub answering: Answering,
    /// A partner answers for the other one if the Elapsed Time option is at least this, in milliseconds.
    pub takeover_after_ms: u32,
    /// The value of the Preference option. If it is 0, the option is not sent (SV-306).
    pub preference: u8,
}

impl Relationship {
    /// Whether a message with this Server Identifier is for this server.
    #[must_use]
    #[inline]
    pub fn answers_to(&self, server_duid: &[u8]) -> bool {
        std::iter::once(&self.server_duid)
            .chain(&self.former_server_duids)
            .any(|duid| duid.as_bytes() == server_duid)
    }

    /// Whether a frontend is one of its partners.
    #[must_use]
    pub fn has_partner(&self, frontend: &FrontendId) -> bool {
        self.primary == *frontend || self.secondary.as_ref() == Some(frontend)
    }

    /// The partner of `frontend`, if any.
    #[must_use]
    pub fn partner_of(&self, frontend: &FrontendId) -> Option<&FrontendId> {
        if self.primary == *frontend {
            self.secondary.as_ref()
        } else if self.secondary.as_ref() == Some(frontend) {
            Some(&self.primary)
        } else {
            None
        }
    }
}

impl Network {
    /// The Protobuf form, as sent and stored.
    #[must_use]
    pub fn to_wire(&self) -> &v1::Network {
        &self.wire
    }

    /// The configuration as it was before `[auto]` was expanded.
    #[must_use]
    pub fn to_unexpanded_wire(&self) -> v1::Network {
        let mut wire = self.wire.clone();
        if let Some(v1::Unexpanded {
            auto: Some(auto),
            pools,
        }) = self.unexpanded.clone()
        {
            // The expansion appended one relationship for each shard.
            wire.relationships.truncate(
                wire.relationships
                    .len()
                    .saturating_sub(auto.shards as usize),
            );
            wire.auto = Some(auto);
            wire.pools = pools;
        }
        wire
    }

    /// The frontends of an expanded network: its partners and the candidates of `[auto]`.
    #[must_use]
    pub fn listed_frontends(&self) -> BTreeSet<FrontendId> {
        let partners = self
            .relationships
            .iter()
            .flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary));
        let candidates = self
            .unexpanded
            .iter()
            .flat_map(|u| &u.auto)
            .flat_map(|auto| &auto.frontends);
        partners
            .cloned()
            .chain(candidates.filter_map(|name| FrontendId::new(name).ok()))
            .collect()
    }

    /// Whether a scope that sets vendor options also inherits the enterprise's other sub-options.
    #[must_use]
    #[inline]
    pub fn merges_vendor_options(&self) -> bool {
        self.wire.merge_vendor_options != Some(false)
    }

    #[must_use]
    pub fn link(&self, id: LinkId) -> Option<&Link> {
        self.links.get(*self.indexes.links.get(&id)?)
    }

    /// A link's position in `links`.
    #[must_use]
    pub fn link_position(&self, id: LinkId) -> Option<usize> {
        self.indexes.links.get(&id).copied()
    }

    /// The position of the link whose on-link prefixes contain an address.
    #[must_use]
    pub fn link_position_of(&self, address: u128) -> Option<usize> {
        let address = Prefix::address(address);
        let (on_link, position) = self.indexes.on_link.range(..=address).next_back()?;
        on_link.contains(address).then_some(*position)
    }

    #[must_use]
    pub fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.pools.get(*self.indexes.pools.get(&id)?)
    }

    /// The pool that leases exactly this address or prefix.
    #[must_use]
    pub fn pool_of(&self, prefix: Prefix) -> Option<&Pool> {
        let (_, position) = self.indexes.pools_starting_up_to(prefix.bits()).last()?;
        self.pools
            .get(*position)
            .filter(|pool| pool.geometry.slot_of(prefix).is_some())
    }

    /// The pool that leases this address, or a prefix that contains it.
    #[must_use]
    pub fn pool_containing(&self, address: u128) -> Option<&Pool> {
        let (_, position) = self.indexes.pools_starting_up_to(address).last()?;
        self.pools
            .get(*position)
            .filter(|pool| address <= pool.geometry.last_bits())
    }

    /// The addresses in pools that options name. Sixteen bytes never equal one by chance, so the options' types
    /// do not matter.
    #[must_use]
    pub fn addresses_in_options(&self) -> BTreeSet<u128> {
        let pools = || self.pools.iter().filter(|pool| pool.kind == IaKind::Na);
        let first = pools().map(|pool| pool.geometry.first_bits()).min();
        let last = pools().map(|pool| pool.geometry.last_bits()).max();
        let bounds = first.unwrap_or(u128::MAX)..=last.unwrap_or(0);

        let scopes = std::iter::once(&self.options)
            .chain(self.links.iter().map(|link| &link.options))
            .chain(self.pools.iter().map(|pool| &pool.options))
            .chain(self.classes.iter().map(|class| &class.options));
        scopes
            .flat_map(|scope| &scope.values)
            .flat_map(|option| option.data.windows(size_of::<u128>()))
            .filter_map(|bytes| bytes.try_into().ok().map(u128::from_be_bytes))
            .filter(|address| bounds.contains(address))
            .filter(|address| self.pool_of(Prefix::address(*address)).is_some())
            .collect()
    }

    /// The positions in `pools`, in the order of the pools' ids.
    pub fn pool_positions(&self) -> impl Iterator<Item = usize> {
        self.indexes.pools.values().copied()
    }

    /// The Protobuf form of a pool.
    #[must_use]
    pub fn wire_pool(&self, id: PoolId) -> Option<&v1::Pool> {
        self.wire.pools.get(*self.indexes.pools.get(&id)?)
    }

    #[must_use]
    pub fn relationship(&self, id: RelationshipId) -> Option<&Relationship> {
        self.relationships
            .get(*self.indexes.relationships.get(&id)?)
    }

    #[must_use]
    pub fn zone_named(&self, name: &str) -> Option<&v1::Zone> {
        self.wire.zones.get(*self.indexes.zone_names.get(name)?)
    }

    /// The zone that has the AAAA record of a name.
    #[must_use]
    pub fn forward_zone(&self, fqdn: &str) -> Option<&v1::Zone> {
        if is_within(fqdn, REVERSE_TREE) {
            None
        } else {
            self.enclosing_zone(fqdn)
        }
    }

    /// The zone that has the PTR record of an address.
    #[must_use]
    pub fn reverse_zone(&self, address: u128) -> Option<&v1::Zone> {
        self.enclosing_zone(&reverse_name(address, 32))
    }

    fn enclosing_zone(&self, name: &str) -> Option<&v1::Zone> {
        let mut domains = std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1));
        domains.find_map(|domain| self.zone_named(domain))
    }
}

/// The positions of items by id, name and address. There may be tens of thousands of items.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Indexes {
    pub(super) links: BTreeMap<LinkId, usize>,
    pub(super) link_names: HashMap<String, usize>,
    /// Maps on-link prefixes to links. Nested prefixes are omitted.
    pub(super) on_link: BTreeMap<Prefix, usize>,
    pub(super) pools: BTreeMap<PoolId, usize>,
    /// Sorted. It is searched for every lease in a message, and a range of a B-tree takes more steps.
    pool_starts: Vec<(u128, usize)>,
    pub(super) pools_by_link: BTreeMap<LinkId, Vec<usize>>,
    pub(super) relationships: BTreeMap<RelationshipId, usize>,
    pub(super) zone_names: BTreeMap<String, usize>,
    pub(super) by_hostname: BTreeMap<String, Vec<Arc<Host>>>,
    pub(super) host_names: BTreeMap<HostName, usize>,
    pub(super) host_keys: BTreeMap<HostKey, usize>,
}

fn index_by<T, K: Ord>(items: &[T], key: impl Fn(&T) -> K) -> BTreeMap<K, usize> {
    items
        .iter()
        .enumerate()
        .map(|(at, item)| (key(item), at))
        .collect()
}

impl Indexes {
    pub(super) fn new(links: &[Link], pools: &[Pool], relationships: &[Relationship]) -> Self {
        let on_link = links
            .iter()
            .enumerate()
            .flat_map(|(at, link)| link.prefixes.iter().map(move |p| (*p, at)));
        let mut on_link: Vec<_> = on_link.collect();
        on_link.sort_unstable();
        on_link.dedup_by(|(inner, _), (outer, _)| outer.contains(*inner));

        let mut pools_by_link: BTreeMap<LinkId, Vec<usize>> = BTreeMap::new();
        for (at, pool) in pools.iter().enumerate() {
            pools_by_link.entry(pool.link).or_default().push(at);
        }

        Self {
            links: index_by(links, |link| link.id),
            link_names: links
                .iter()
                .map(|link| link.name.clone())
                .zip(0..)
                .collect(),
            on_link: on_link.into_iter().collect(),
            pools: index_by(pools, |pool| pool.id),
            pool_starts: Vec::from_iter(index_by(pools, |pool| pool.geometry.first_bits())),
            pools_by_link,
            relationships: index_by(relationships, |relationship| relationship.id),
            ..Self::default()
        }
    }

    /// The first address and position of each pool that starts at or before an address, in order.
    pub(super) fn pools_starting_up_to(&self, address: u128) -> &[(u128, usize)] {
        let end = self
            .pool_starts
            .partition_point(|(start, _)| *start <= address);
        &self.pool_starts[..end]
    }

    pub(super) fn add_hosts(&mut self, hosts: &[Arc<Host>]) {
        for (hostname, host) in hosts
            .iter()
            .filter_map(|host| Some((host.hostname()?, host)))
        {
            self.by_hostname
                .entry(hostname)
                .or_default()
                .push(Arc::clone(host));
        }

        self.host_names = index_by(hosts, |host| host.name.clone());
        self.host_keys = hosts
            .iter()
            .enumerate()
            .flat_map(|(at, host)| host.key.variants().map(move |key| (key, at)))
            .collect();
    }
}

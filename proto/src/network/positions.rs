//! Where each item of a network stands, by its number, name or address. There may be tens of thousands.

use super::{Link, Relationship};
use crate::host::{Host, HostKey};
use crate::pool::Pool;
use crate::words::{LinkId, PoolId, Prefix, RelationshipId};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Positions {
    pub(super) links: BTreeMap<LinkId, usize>,
    pub(super) link_names: BTreeMap<String, usize>,
    /// The links of on-link prefixes. Those that lie inside another are left out.
    pub(super) on_link: BTreeMap<Prefix, usize>,
    pub(super) pools: BTreeMap<PoolId, usize>,
    pub(super) pool_starts: BTreeMap<u128, usize>,
    pub(super) pools_of_links: BTreeMap<LinkId, Vec<usize>>,
    pub(super) relationships: BTreeMap<RelationshipId, usize>,
    pub(super) zone_names: BTreeMap<String, usize>,
    pub(super) host_names: BTreeMap<Arc<str>, usize>,
    pub(super) host_keys: BTreeMap<HostKey, usize>,
}

fn by<T, K: Ord>(items: &[T], key: impl Fn(&T) -> K) -> BTreeMap<K, usize> {
    items.iter().enumerate().map(|(at, item)| (key(item), at)).collect()
}

impl Positions {
    pub(super) fn new(links: &[Link], pools: &[Pool], relationships: &[Relationship]) -> Self {
        let on_link =
            links.iter().enumerate().flat_map(|(at, link)| link.prefixes.iter().map(move |p| (*p, at)));
        let mut on_link: Vec<_> = on_link.collect();
        on_link.sort_unstable();
        on_link.dedup_by(|(inner, _), (outer, _)| outer.contains(*inner));
        let mut pools_of_links: BTreeMap<LinkId, Vec<usize>> = BTreeMap::new();
        for (at, pool) in pools.iter().enumerate() {
            pools_of_links.entry(pool.link).or_default().push(at);
        }
        Self {
            links: by(links, |link| link.id),
            link_names: by(links, |link| link.name.clone()),
            on_link: on_link.into_iter().collect(),
            pools: by(pools, |pool| pool.id),
            pool_starts: by(pools, |pool| pool.geometry.first_bits()),
            pools_of_links,
            relationships: by(relationships, |relationship| relationship.id),
            ..Self::default()
        }
    }

    pub(super) fn add_hosts(&mut self, hosts: &[Arc<Host>]) {
        self.host_names = by(hosts, |host| Arc::clone(&host.name));
        self.host_keys = by(hosts, |host| host.key.clone());
    }
}

//! Indexes of a network's items by id, name and address. There may be tens of thousands of items.

use super::{Link, Relationship};
use crate::host::{Host, HostKey};
use crate::pool::Pool;
use crate::types::{LinkId, PoolId, Prefix, RelationshipId};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Indexes {
    pub(super) links: BTreeMap<LinkId, usize>,
    pub(super) link_names: BTreeMap<String, usize>,
    /// Maps on-link prefixes to links. Nested prefixes are omitted.
    pub(super) on_link: BTreeMap<Prefix, usize>,
    pub(super) pools: BTreeMap<PoolId, usize>,
    pub(super) pool_starts: BTreeMap<u128, usize>,
    pub(super) pools_by_link: BTreeMap<LinkId, Vec<usize>>,
    pub(super) relationships: BTreeMap<RelationshipId, usize>,
    pub(super) zone_names: BTreeMap<String, usize>,
    pub(super) host_names: BTreeMap<Arc<str>, usize>,
    pub(super) host_keys: BTreeMap<HostKey, usize>,
}

fn index_by<T, K: Ord>(items: &[T], key: impl Fn(&T) -> K) -> BTreeMap<K, usize> {
    items.iter().enumerate().map(|(at, item)| (key(item), at)).collect()
}

impl Indexes {
    pub(super) fn new(links: &[Link], pools: &[Pool], relationships: &[Relationship]) -> Self {
        let on_link =
            links.iter().enumerate().flat_map(|(at, link)| link.prefixes.iter().map(move |p| (*p, at)));
        let mut on_link: Vec<_> = on_link.collect();
        on_link.sort_unstable();
        on_link.dedup_by(|(inner, _), (outer, _)| outer.contains(*inner));
        let mut pools_by_link: BTreeMap<LinkId, Vec<usize>> = BTreeMap::new();
        for (at, pool) in pools.iter().enumerate() {
            pools_by_link.entry(pool.link).or_default().push(at);
        }
        Self {
            links: index_by(links, |link| link.id),
            link_names: index_by(links, |link| link.name.clone()),
            on_link: on_link.into_iter().collect(),
            pools: index_by(pools, |pool| pool.id),
            pool_starts: index_by(pools, |pool| pool.geometry.first_bits()),
            pools_by_link,
            relationships: index_by(relationships, |relationship| relationship.id),
            ..Self::default()
        }
    }

    pub(super) fn add_hosts(&mut self, hosts: &[Arc<Host>]) {
        self.host_names = index_by(hosts, |host| Arc::clone(&host.name));
        self.host_keys = index_by(hosts, |host| host.key.clone());
    }
}

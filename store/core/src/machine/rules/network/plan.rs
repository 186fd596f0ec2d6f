//! Works out what a configuration becomes when it is applied. A plan is a pure function of the configuration and a
//! [`NetworkView`], so the leader previews the same plan that every node then installs, and neither needs the lock.
//!
//! One decision is left to `install`: a pool can keep its id only if nothing else holds the addresses by which it
//! grows, which depends on the ranges and leases.

use super::forms::{Expanded, Written};
use super::ids::Ids;
use super::versions::{encode_version, unexpanded};
use super::view::NetworkView;
use crate::machine::outcome::{NetworkRefusal, invalid};
use bytes::Bytes;
use leasehold_model::network::{Link, Network, difference};
use leasehold_model::pool::Pool;
use leasehold_proto::v1;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Plan {
    /// Expanded, with its version, ids and server DUIDs.
    pub(crate) network: Network,
    /// The configuration as written, if it has `[auto]`.
    pub(crate) written: Option<Arc<v1::Network>>,
    pub(crate) unchanged: Unchanged,
    /// The highest id once links and relationships have theirs.
    pub(super) last_id: u32,
    /// Whether the network is valid with their ids, and with those of the pools. An entry that fails these checks has
    /// still used up the ids, as in earlier releases.
    pub(super) with_server_ids: Result<(), NetworkRefusal>,
    pub(super) with_pool_ids: Result<(), NetworkRefusal>,
}

/// By position, the links and pools that are known to equal the active ones, including their ids.
#[derive(Debug, Default)]
pub(crate) struct Unchanged {
    links: Vec<bool>,
    pools: Vec<bool>,
}

impl Plan {
    pub(crate) fn new(view: &NetworkView, written: Written) -> Result<Self, NetworkRefusal> {
        let wire = written.network().to_wire();
        let with_auto = wire.auto.is_some().then(|| Arc::new(wire.clone()));

        let before = view.network().map(Network::to_wire);
        let expanded =
            written.expand(|wire| view.availability.expand(wire, before, view.format))?;
        Self::of_expanded(view, expanded, with_auto, view.next_version())
    }

    pub(crate) fn of_difference(
        view: &NetworkView,
        change: &v1::NetworkDifference,
    ) -> Result<Self, NetworkRefusal> {
        let wrong_base = || {
            let error = difference::WrongBase(change.base_version);
            NetworkRefusal::Invalid(vec![error.to_string()])
        };
        let active = view.active.as_ref().ok_or_else(wrong_base)?;
        let wire = difference::apply(active.written(), change).map_err(|_| wrong_base())?;
        Self::new(view, Written::parse(wire)?)
    }

    /// `written` is the configuration with `[auto]` from which this one was expanded, if any.
    pub(crate) fn of_expanded(
        view: &NetworkView,
        expanded: Expanded,
        written: Option<Arc<v1::Network>>,
        version: u64,
    ) -> Result<Self, NetworkRefusal> {
        let limits = view.format.size_limits();
        let check = |network: &Network| network.check_numbers(limits).map_err(invalid);

        let mut network = expanded.with_version(version);
        check(&network)?;
        network.unexpanded = written.as_deref().and_then(unexpanded);

        let mut ids = Ids::new(view);
        let links = ids.of_links(&network);
        let servers = ids.of_servers(&network);
        network.set_link_and_server_ids(&links, &servers);
        let with_server_ids = check(&network);
        let last_id = ids.last;

        network.set_pool_ids(&ids.of_pools(&network));
        let with_pool_ids = check(&network);

        // Older formats update a pool with each configuration, even if it is unchanged.
        let unchanged = match view.network() {
            Some(old) if view.format.has_network_differences() => Unchanged::between(old, &network),
            _ => Unchanged::default(),
        };
        Ok(Self {
            network,
            written,
            unchanged,
            last_id,
            with_server_ids,
            with_pool_ids,
        })
    }

    /// Fails if the ids or server DUIDs make the configuration invalid.
    pub(super) fn check_ids(&self) -> Result<(), NetworkRefusal> {
        self.with_server_ids.clone()?;
        self.with_pool_ids.clone()
    }

    pub(crate) fn encode_version(&self) -> Bytes {
        encode_version(&self.network, self.written.as_deref())
    }
}

impl Unchanged {
    fn between(old: &Network, new: &Network) -> Self {
        let is_same_link = |link: &Link| old.link(link.id) == Some(link);
        let is_same_pool = |(pool, wire): (&Pool, &v1::Pool)| {
            old.pool(pool.id) == Some(pool) && old.wire_pool(pool.id) == Some(wire)
        };
        let pools = new.pools.iter().zip(&new.to_wire().pools);

        Self {
            links: new.links.iter().map(is_same_link).collect(),
            pools: pools.map(is_same_pool).collect(),
        }
    }

    pub(crate) fn has_pool(&self, position: usize) -> bool {
        self.pools.get(position) == Some(&true)
    }

    /// The links of `network` that may have changed.
    pub(crate) fn other_links<'n>(&self, network: &'n Network) -> impl Iterator<Item = &'n Link> {
        let links = network.links.iter().enumerate();
        links
            .filter(|(at, _)| self.links.get(*at) != Some(&true))
            .map(|(_, link)| link)
    }
}

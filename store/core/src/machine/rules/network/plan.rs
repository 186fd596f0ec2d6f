//! Works out a configuration change from the active network alone, so that little is left to do under the lock.
//!
//! The plan for a difference predicts the ids that `install` will assign, and notes which items stay as they are.
//! `install` still decides, and corrects a wrong prediction.

use super::acceptance::parse_written;
use super::install::kept_server;
use super::versions::{ActiveNetwork, encode_version};
use crate::machine::outcome::NetworkRefusal;
use bytes::Bytes;
use leasehold_model::network::{Link, Network, difference};
use leasehold_model::pool::Pool;
use leasehold_proto::types::{LinkId, PoolId};
use leasehold_proto::v1;

/// A valid configuration that an operator applies.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) network: Planned,
    /// The encoded form for the history of versions, if its version and server DUIDs are known already.
    pub(crate) version: Option<Bytes>,
}

#[derive(Debug)]
pub(crate) enum Planned {
    /// It has `[auto]`, whose expansion depends on the frontends that are up.
    Written(Network),
    Concrete(Concrete),
}

/// A configuration without `[auto]`. Its ids are missing or predicted.
#[derive(Debug)]
pub(crate) struct Concrete {
    pub(crate) network: Network,
    pub(crate) unchanged: Unchanged,
}

impl From<Network> for Concrete {
    fn from(network: Network) -> Self {
        Self {
            network,
            unchanged: Unchanged::default(),
        }
    }
}

/// By position, the links and pools that are known to equal the active ones, including their ids.
#[derive(Debug, Default)]
pub(crate) struct Unchanged {
    links: Vec<bool>,
    pools: Vec<bool>,
}

impl Unchanged {
    pub(crate) fn has_link(&self, position: usize) -> bool {
        self.links.get(position) == Some(&true)
    }

    pub(crate) fn has_pool(&self, position: usize) -> bool {
        self.pools.get(position) == Some(&true)
    }

    /// The links of `network` that may have changed.
    pub(crate) fn other_links<'n>(&self, network: &'n Network) -> impl Iterator<Item = &'n Link> {
        let links = network.links.iter().enumerate();
        links
            .filter(|(at, _)| !self.has_link(*at))
            .map(|(_, link)| link)
    }
}

impl Plan {
    pub(crate) fn of_network(written: v1::Network) -> Result<Self, NetworkRefusal> {
        let network = parse_written(written)?;
        Ok(Self {
            network: match network.auto {
                Some(_) => Planned::Written(network),
                None => Planned::Concrete(network.into()),
            },
            version: None,
        })
    }

    pub(crate) fn of_difference(
        active: Option<&ActiveNetwork>,
        change: &v1::NetworkDifference,
    ) -> Result<Self, NetworkRefusal> {
        let wrong_base = || {
            let error = difference::WrongBase(change.base_version);
            NetworkRefusal::Invalid(vec![error.to_string()])
        };
        let active = active.ok_or_else(wrong_base)?;
        let without_ids = || {
            let written = difference::apply(active.written(), change).map_err(|_| wrong_base())?;
            Self::of_network(written)
        };

        let plan = without_ids()?;
        let Planned::Concrete(Concrete { network, .. }) = plan.network else {
            return Ok(plan);
        };
        // A prediction rarely fails, so it takes the network instead of a copy.
        predict(active, network).map_or_else(without_ids, Ok)
    }
}

/// `None` if a relationship is new, because its DUID is not known yet, or if the ids make the network invalid.
fn predict(active: &ActiveNetwork, network: Network) -> Option<Plan> {
    let old = &active.concrete;
    let mut last_id = active.last_id;
    let mut new_id = || {
        last_id = last_id.saturating_add(1);
        last_id
    };

    let written = network
        .relationships
        .iter()
        .zip(&network.to_wire().relationships);
    let servers = written.map(|(relationship, wire)| kept_server(old, relationship, wire));
    let servers = servers.collect::<Option<Vec<_>>>()?;
    let version = encode_version(network.to_wire().clone(), old.version + 1, &servers);

    let links = Vec::from_iter(network.links.iter().map(|link| {
        let same = old.link_named(&link.name);
        same.map_or_else(|| LinkId(new_id()), |same| same.id)
    }));
    let limits = active.format.size_limits();
    let network = network.with_version(old.version + 1, limits).ok()?;
    let network = network
        .with_link_and_server_ids(&links, &servers, limits)
        .ok()?;

    let pools = Vec::from_iter(network.pools.iter().map(|pool| {
        let same = same_start(old, pool);
        same.map_or_else(|| PoolId(new_id()), |same| same.id)
    }));
    let network = network.with_pool_ids(&pools, limits).ok()?;

    let unchanged = compare(old, &network);
    Some(Plan {
        network: Planned::Concrete(Concrete { network, unchanged }),
        version: Some(version),
    })
}

/// The active pool that `pool` probably continues.
fn same_start<'n>(old: &'n Network, pool: &Pool) -> Option<&'n Pool> {
    old.pool_of(pool.geometry.prefix_at(0)).filter(|old| {
        (old.kind, old.link, old.relationship) == (pool.kind, pool.link, pool.relationship)
            && old.geometry.eq_ignoring_end(&pool.geometry)
    })
}

fn compare(old: &Network, new: &Network) -> Unchanged {
    let is_same_pool = |(pool, wire): (&Pool, &v1::Pool)| {
        old.pool(pool.id) == Some(pool) && old.wire_pool(pool.id) == Some(wire)
    };
    let pools = new.pools.iter().zip(&new.to_wire().pools);

    Unchanged {
        links: Vec::from_iter(new.links.iter().map(|link| old.link(link.id) == Some(link))),
        pools: pools.map(is_same_pool).collect(),
    }
}

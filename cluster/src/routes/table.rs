//! Computes next hops and aggregate routes for delegated prefixes. Performs no I/O.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use leasehold_proto::convert;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::HeldLease;
use serde::Serialize;

use super::attached::Candidates;
use super::subscribers::Subscribers;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Hop {
    pub(super) via: Ipv6Addr,
    /// Set if the hop is the client itself, on a link of this router.
    pub(super) interface: Option<String>,
}

/// An added or changed route, or a removed one if the hop is `None`.
pub(super) type Change = (Prefix, Option<Hop>);

/// The router's position in the network.
#[derive(Debug, Default)]
pub(super) struct Router {
    /// The interface of each attached link, by link name.
    pub(super) interfaces: BTreeMap<String, String>,
    /// The interfaces that other links may be attached to.
    pub(super) candidates: Candidates,
    pub(super) subscribers: Subscribers,
    /// If not empty, only clients behind these relays get routes.
    pub(super) relays: Vec<Prefix>,
    /// Whether clients of other links are routed to their relays.
    pub(super) is_upstream: bool,
}

fn address(bytes: &[u8]) -> Option<Ipv6Addr> {
    <[u8; 16]>::try_from(bytes)
        .ok()
        .map(Ipv6Addr::from)
        .filter(|address| !address.is_unspecified())
}

/// How a router reaches a client.
pub(super) enum Attached<'a> {
    On(&'a str),
    /// The client's own interface is gone.
    Disconnected,
    /// The client is not known to be on any interface.
    Elsewhere,
}

impl Router {
    pub(super) fn attachment_of<'a>(&'a self, lease: &'a HeldLease) -> Attached<'a> {
        if let Some(name) = self.interfaces.get(&lease.link) {
            return Attached::On(name);
        }

        // The name in a lease may be that of a frontend on another machine, so an address counts more.
        let by_address = self.candidates.by_address(lease);
        if by_address.len() != 1
            && let Some(name) = self.subscribers.named_by(lease)
        {
            return if self.subscribers.is_connected(name, lease) {
                Attached::On(name)
            } else {
                Attached::Disconnected
            };
        }

        let name = by_address
            .first()
            .copied()
            .or_else(|| self.candidates.only_of(&lease.link));
        name.map_or(Attached::Elsewhere, |name| Attached::On(name))
    }

    fn hop(&self, lease: &HeldLease) -> Option<Hop> {
        let relay_addresses = lease
            .path
            .iter()
            .flat_map(|path| [&path.relay, &path.link_address])
            .filter_map(|bytes| address(bytes));
        let is_listed = |relay: Ipv6Addr| {
            self.relays
                .iter()
                .any(|listed| listed.contains(Prefix::address(relay.to_bits())))
        };
        if !self.relays.is_empty() && !relay_addresses.clone().any(is_listed) {
            return None;
        }

        match self.attachment_of(lease) {
            Attached::On(interface) => Some(Hop {
                via: address(&lease.relay.as_ref()?.peer_address)?,
                interface: Some(interface.to_owned()),
            }),
            Attached::Disconnected | Attached::Elsewhere => {
                let mut routable = relay_addresses
                    .filter(|relay| self.is_upstream && !relay.is_unicast_link_local());
                Some(Hop {
                    via: routable.next()?,
                    interface: None,
                })
            }
        }
    }
}

/// The relayed prefixes within one block of a pool.
#[derive(Debug)]
struct Aggregate {
    /// The aggregate's next hop, kept as long as any of its prefixes uses it.
    hop: Hop,
    counts: BTreeMap<Hop, usize>,
}

#[derive(Debug, Default)]
pub(super) struct RouteTable {
    pub(super) router: Router,
    /// The aggregate prefix length, or the pool's if that is longer. `None` disables aggregation.
    aggregate_bits: Option<u8>,
    /// The next hop and enclosing aggregate of each delegated prefix.
    prefixes: BTreeMap<Prefix, (Hop, Option<Prefix>)>,
    aggregates: BTreeMap<Prefix, Aggregate>,
    routes: BTreeMap<Prefix, Hop>,
}

impl RouteTable {
    pub(super) fn new(router: Router, aggregate_bits: Option<u8>) -> Self {
        Self {
            router,
            aggregate_bits,
            ..Self::default()
        }
    }

    pub(super) fn routes(&self) -> &BTreeMap<Prefix, Hop> {
        &self.routes
    }

    /// Applies lease changes, or replaces all leases if `is_snapshot`. Returns the route changes with removals last,
    /// so that no prefix is temporarily unrouted.
    pub(super) fn apply(&mut self, leases: &[HeldLease], is_snapshot: bool) -> Vec<Change> {
        let mut touched = Vec::new();
        let mut blocks: Vec<Prefix> = Vec::new();
        if is_snapshot {
            touched.extend(self.routes.keys());
            self.prefixes.clear();
            for aggregate in self.aggregates.values_mut() {
                aggregate.counts.clear();
            }
            blocks.extend(self.aggregates.keys());
        }

        for lease in leases {
            let read = |prefix: &Option<_>| convert::prefix(prefix.as_ref()?).ok();
            let Some(prefix) = read(&lease.prefix) else {
                continue;
            };

            touched.push(prefix);
            if let Some((hop, Some(block))) = self.prefixes.remove(&prefix) {
                self.aggregates
                    .entry(block)
                    .and_modify(|aggregate| *aggregate.counts.entry(hop).or_insert(1) -= 1);
                blocks.push(block);
            }

            if lease.ended {
                continue;
            }
            let Some(hop) = self.router.hop(lease) else {
                continue;
            };

            // Only prefixes behind relays are aggregated, and only into blocks that are larger than
            // they are.
            let bits = read(&lease.pool)
                .zip(self.aggregate_bits)
                .map(|(pool, bits)| bits.max(pool.len_bits()));
            let bits = bits.filter(|bits| *bits < prefix.len_bits() && hop.interface.is_none());
            let block = bits.and_then(|bits| Prefix::containing(prefix.bits(), bits.into()).ok());
            if let Some(block) = block {
                let aggregate = self.aggregates.entry(block).or_insert_with(|| Aggregate {
                    hop: hop.clone(),
                    counts: BTreeMap::new(),
                });
                *aggregate.counts.entry(hop.clone()).or_default() += 1;
                blocks.push(block);
            }
            self.prefixes.insert(prefix, (hop, block));
        }

        blocks.sort_unstable();
        blocks.dedup();
        for block in blocks {
            touched.push(block);
            if self.choose_hop(block) {
                touched.extend(
                    self.prefixes
                        .range(block..=Prefix::address(block.last_bits()))
                        .map(|(prefix, _)| *prefix),
                );
            }
        }

        let mut changes: Vec<Change> = touched
            .into_iter()
            .filter_map(|prefix| self.update_route(prefix))
            .collect();
        changes.sort_by_key(|(_, hop)| hop.is_none());
        changes
    }

    /// The current routes of these leases, whether changed or not.
    pub(super) fn routes_for(&self, leases: &[HeldLease]) -> Vec<Change> {
        let prefixes = leases
            .iter()
            .filter_map(|lease| convert::prefix(lease.prefix.as_ref()?).ok());
        prefixes
            .map(|prefix| (prefix, self.routes.get(&prefix).cloned()))
            .collect()
    }

    /// Selects the most common hop for an aggregate that has no route yet or whose hop is unused. Returns whether it
    /// did.
    fn choose_hop(&mut self, block: Prefix) -> bool {
        let Some(aggregate) = self.aggregates.get_mut(&block) else {
            return false;
        };
        aggregate.counts.retain(|_, count| *count > 0);
        if self.routes.contains_key(&block) && aggregate.counts.contains_key(&aggregate.hop) {
            return false;
        }

        match aggregate.counts.iter().max_by_key(|(_, count)| **count) {
            Some((hop, _)) => aggregate.hop = hop.clone(),
            None => drop(self.aggregates.remove(&block)),
        }
        true
    }

    fn update_route(&mut self, prefix: Prefix) -> Option<Change> {
        let hop_of = |block: &Prefix| self.aggregates.get(block).map(|aggregate| &aggregate.hop);
        // A prefix needs its own route only if its aggregate does not already lead to the same hop.
        let own = self
            .prefixes
            .get(&prefix)
            .filter(|(hop, block)| block.as_ref().and_then(hop_of) != Some(hop));
        let desired = own.map(|(hop, _)| hop).or_else(|| hop_of(&prefix)).cloned();

        let old = match &desired {
            Some(hop) => self.routes.insert(prefix, hop.clone()),
            None => self.routes.remove(&prefix),
        };
        (old != desired).then_some((prefix, desired))
    }
}

//! Divides the address space among links and pools.
//!
//! Kea lets subnets, prefix pools and relay addresses overlap. In Leasehold, an address is either on one link or
//! delegated by one pool.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;

use super::node::Node;
use super::selection::LinkSelection;
use super::subnet::{Subnet, enclosing, read_prefix};
use crate::import::report::HasVerdict;
use crate::import::values;

/// A contiguous part of one of Kea's pools.
pub(super) struct PoolRange<'k> {
    pub(super) node: &'k Node,
    /// Adjacent prefixes, at least one.
    parts: Vec<Prefix>,
    /// `None` for addresses.
    pub(super) delegated_length: Option<u32>,
}

impl PoolRange<'_> {
    pub(super) fn text(&self) -> String {
        let first = self.parts[0];
        let last = self.parts[self.parts.len() - 1];
        match Prefix::containing(last.last_bits(), self.delegated_length.unwrap_or(128)) {
            Ok(end) if first != last => format!("{}-{}", first.ip(), end.ip()),
            _ => format!("{}/{}", first.ip(), first.len_bits()),
        }
    }
}

/// What remains of a subnet.
#[derive(Default)]
pub(super) struct Space<'k> {
    pub(super) on_link: Vec<Prefix>,
    /// In address order, which is the order in which Kea uses pools and their options.
    pub(super) pools: Vec<PoolRange<'k>>,
}

/// Returns the space of each subnet of each link.
pub(super) fn divide<'k>(
    server: &Node,
    links: &[Vec<Subnet<'k>>],
    selection: &LinkSelection<'_>,
) -> Vec<Vec<Space<'k>>> {
    let subnets = || links.iter().flatten();
    let reserved = |key: &'static str| {
        let scopes = subnets().map(|subnet| subnet.scopes[0]).chain([server]);
        scopes
            .flat_map(|scope| scope.list("reservations"))
            .flat_map(move |host| host.strings(&[key]))
    };

    let owners: BTreeMap<Prefix, (usize, u32)> = (0..links.len())
        .flat_map(|at| {
            links[at]
                .iter()
                .map(move |subnet| (subnet.prefix, (at, subnet.id)))
        })
        .collect();
    let foreign_relays = selection.foreign_relays();
    let mut spaces: Vec<Vec<Space<'k>>> = (0..links.len())
        .map(|at| {
            links[at]
                .iter()
                .map(|subnet| address_space(at, subnet, &owners, &foreign_relays))
                .collect()
        })
        .collect();

    // Relay addresses, reserved addresses and address pools cannot be delegated.
    let mut taken: BTreeSet<Prefix> = subnets()
        .flat_map(Subnet::relays)
        .map(|(relay, _)| relay)
        .collect();
    taken.extend(
        reserved("ip-addresses")
            .filter_map(address)
            .map(Prefix::address),
    );
    taken.extend(
        spaces
            .iter()
            .flatten()
            .flat_map(|space| &space.pools)
            .flat_map(|pool| &pool.parts),
    );
    let mut delegated: BTreeSet<Prefix> = reserved("prefixes")
        .filter_map(values::prefix)
        .filter(|prefix| remainder(*prefix, &taken) == [*prefix])
        .collect();

    let mut shared = BTreeSet::new();

    // Each prefix pool gets what is neither on a link nor in an earlier pool.
    for (subnet, space) in subnets().zip(spaces.iter_mut().flatten()) {
        for pool in subnet.scopes[0].list("pd-pools") {
            let Some((prefix, length)) = prefix_pool(pool) else {
                continue;
            };

            if subnet.shares_prefix_pool && !shared.insert((owners[&subnet.prefix].0, prefix)) {
                pool.mark_unneeded(
                    "the link has this pool from an earlier subnet, with that subnet's settings",
                );
                continue;
            }

            // A link may be the excluded part of a delegated prefix (RFC 6603).
            let excluded = read_prefix(pool, "excluded-prefix", "excluded-prefix-len")
                .filter(|part| part.len_bits() > 0);
            taken.extend(
                inside(&owners, prefix)
                    .map(|(inner, _)| *inner)
                    .filter(|inner| Some(*inner) != excluded),
            );

            let mut parts = remainder(prefix, &taken);
            parts.retain(|part| u32::from(part.len_bits()) <= length);
            space
                .pools
                .extend(ranges(pool, &[prefix], &parts, Some(length)));
            taken.extend(&parts);
            delegated.extend(parts);
        }
        space.pools.sort_by_key(|pool| pool.parts[0]);
    }

    // Whatever is delegated is no longer on the link.
    for (subnet, space) in subnets().zip(spaces.iter_mut().flatten()) {
        let on_link: Vec<Prefix> = space
            .on_link
            .iter()
            .flat_map(|part| values::subtract(*part, &delegated))
            .collect();
        if on_link != space.on_link {
            subnet.scopes[0].mark_key_changed("subnet", values::DELEGATED);
        }
        space.on_link = on_link;
    }
    spaces
}

/// A subnet and its address pools, without the parts that select other links. `owners` has each subnet's link and ID.
fn address_space<'k>(
    link: usize,
    subnet: &Subnet<'k>,
    owners: &BTreeMap<Prefix, (usize, u32)>,
    foreign_relays: &BTreeSet<Prefix>,
) -> Space<'k> {
    let node = subnet.scopes[0];
    let mut space = Space::default();

    let mut holes: BTreeSet<Prefix> = foreign_relays
        .range(subnet.prefix..=Prefix::address(subnet.prefix.last_bits()))
        .copied()
        .collect();
    for (inner, (_, id)) in inside(owners, subnet.prefix).filter(|(_, (other, _))| *other != link) {
        holes.insert(*inner);
        if *id > subnet.id {
            node.mark_key_changed(
                "subnet",
                "a link-address in a nested subnet selects that subnet, whereas Kea selects the lowest ID",
            );
        }
    }

    for pool in node.list("pools") {
        let Some(whole) = address_pool(pool) else {
            continue;
        };
        let parts: Vec<Prefix> = whole
            .iter()
            .flat_map(|part| remainder(*part, &holes))
            .collect();
        space.pools.extend(ranges(pool, &whole, &parts, None));
    }

    space.on_link = if values::is_link_local(subnet.prefix) {
        node.mark_key_changed("subnet", values::LINK_LOCAL);
        let parts = space.pools.iter().flat_map(|pool| &pool.parts);
        parts
            .copied()
            .filter(|part| !values::is_link_local(*part))
            .collect()
    } else {
        values::subtract(subnet.prefix, &holes)
    };
    space
}

fn inside<T>(map: &BTreeMap<Prefix, T>, outer: Prefix) -> impl Iterator<Item = (&Prefix, &T)> {
    map.range(outer..=Prefix::address(outer.last_bits()))
        .filter(move |(inner, _)| **inner != outer)
}

fn remainder(prefix: Prefix, taken: &BTreeSet<Prefix>) -> Vec<Prefix> {
    if enclosing(prefix).any(|outer| taken.contains(&outer)) {
        Vec::new()
    } else {
        values::subtract(prefix, taken)
    }
}

/// Joins the remaining `parts` of a pool, and reports what it lost.
fn ranges<'k>(
    node: &'k Node,
    whole: &[Prefix],
    parts: &[Prefix],
    delegated_length: Option<u32>,
) -> Vec<PoolRange<'k>> {
    if parts.is_empty() {
        node.mark_skipped(
            "the whole pool overlaps a subnet or another pool; give each link its own pool, or share it among relays with `prefix_per_relay`",
        );
    } else if parts != whole {
        node.mark_changed(
            "the parts that overlap a subnet, another pool, or a relay or reserved address are not assigned",
        );
    }

    let runs = parts.chunk_by(|part, next| part.last_bits().checked_add(1) == Some(next.bits()));
    runs.map(|run| PoolRange {
        node,
        parts: run.to_vec(),
        delegated_length,
    })
    .collect()
}

fn address(text: &str) -> Option<u128> {
    text.trim().parse().ok().map(Ipv6Addr::to_bits)
}

/// The prefixes that make up an address pool.
fn address_pool(pool: &Node) -> Option<Vec<Prefix>> {
    let text = pool.text("pool").unwrap_or_default();
    let range = text
        .split_once('-')
        .and_then(|(first, last)| address(first).zip(address(last)));
    let (first, last) = range
        .or_else(|| values::prefix(text).map(|prefix| (prefix.bits(), prefix.last_bits())))
        .filter(|(first, last)| first <= last)
        .or_else(|| pool.refuse("invalid `pool`: expected a prefix or FIRST - LAST"))?;

    let largest_at = |start| {
        enclosing(Prefix::address(start))
            .take_while(|part| part.bits() == start && part.last_bits() <= last)
            .last()
    };
    Some(
        std::iter::successors(largest_at(first), |part| {
            largest_at(part.last_bits().checked_add(1)?)
        })
        .collect(),
    )
}

fn prefix_pool(pool: &Node) -> Option<(Prefix, u32)> {
    let prefix = read_prefix(pool, "prefix", "prefix-len")
        .or_else(|| pool.refuse("missing or invalid `prefix` or `prefix-len`"))?;
    let length = pool
        .number("delegated-len")
        .filter(|bits| (prefix.len_bits().into()..=128).contains(bits));
    Some((
        prefix,
        length.or_else(|| pool.refuse("`delegated-len` must be from `prefix-len` to 128"))?,
    ))
}

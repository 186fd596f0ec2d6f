//! Warnings about settings in a network file that are valid but probably mistakes.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_model::network::Network;
use leasehold_model::network::keys::{LIFETIMES, POOL};
use leasehold_model::pool::Pool;
use leasehold_proto::types::{Duid, IaKind, PoolId, Prefix, RelationshipId};

use super::location::Locations;
use crate::parser::{Problems, Table};

/// The fewest ranges of a pool that two partners can share, with a reserve for each.
const RANGES_MIN: u64 = 4;

/// Warns about an implausible DUID: a hardware address, or one of the wrong length.
pub(super) fn duid(table: &Table<'_>, at: usize, bytes: &[u8]) {
    let diagnose = |duid: Duid| {
        hardware_address_hint(&duid).or_else(|| {
            duid.format_warning()
                .map(|problem| format!("`{duid}` {problem}"))
        })
    };
    if let Some(message) = Duid::new(bytes).ok().and_then(diagnose) {
        table.warning(at, "duid", message);
    }
}

/// The warning about a DUID that looks like a hardware address.
pub fn hardware_address_hint(duid: &Duid) -> Option<String> {
    duid.looks_like_link_layer().then(|| {
        format!(
            "`{duid}` looks like a hardware address, not a DUID; find the client's DUID with `leasehold \
             leases` (a client without a clock often uses 00:03:00:01:{duid})"
        )
    })
}

/// The kinds of pool that one relationship has on a link.
#[derive(Default)]
struct PoolKinds {
    addresses: bool,
    prefixes: bool,
}

/// Warns of links whose addresses and prefixes are in different relationships: only one of them answers a client.
pub(super) fn relationships(network: &Network, locations: &[Locations], problems: &Problems<'_>) {
    let mut by_link: BTreeMap<_, BTreeMap<RelationshipId, PoolKinds>> = BTreeMap::new();
    // All `[auto]` pools count as one relationship.
    for pool in &network.pools {
        let kinds = by_link
            .entry(pool.link)
            .or_default()
            .entry(pool.relationship)
            .or_default();
        if pool.kind == IaKind::Pd {
            kinds.prefixes = true;
        } else {
            kinds.addresses = true;
        }
    }

    for link in &network.links {
        let Some(kinds) = by_link.get(&link.id) else {
            continue;
        };
        if !kinds.values().any(|kinds| kinds.addresses)
            || !kinds.values().any(|kinds| kinds.prefixes)
        {
            continue;
        }

        for (relationship, location) in network.relationships.iter().zip(locations) {
            let (has, lacks) = match kinds.get(&relationship.id) {
                Some(PoolKinds {
                    addresses: true,
                    prefixes: false,
                }) => ("addresses", "prefixes"),
                Some(PoolKinds {
                    addresses: false,
                    prefixes: true,
                }) => ("prefixes", "addresses"),
                _ => continue,
            };
            let message = format!(
                "the {has} of link `{}` are in this relationship but its {lacks} are in another, so a \
                 router that requests both gets only one; list both pools in the same relationship",
                link.name
            );
            let (at, path) = location.locate_field("pools");
            problems.warn(at, path, message);
        }
    }
}

/// Warns about sequentially allocated pools that include the likely router address.
pub(super) fn routers(network: &Network, locations: &[Locations], problems: &Problems<'_>) {
    for (pool, location) in network.pools.iter().zip(locations) {
        if pool.kind != IaKind::Na || !pool.in_order {
            continue;
        }

        for prefix in network
            .link(pool.link)
            .map_or(&[][..], |link| &link.prefixes)
        {
            let router = Prefix::address(prefix.bits() | 1);
            if prefix.len_bits() < 127 && pool.geometry.slot_of(router).is_some() {
                let message = format!(
                    "includes {router}, which is usually the router's address and would be assigned to one \
                     of the first clients; exclude manually configured addresses from the pool"
                );
                let (at, path) = location.locate_field("addresses");
                problems.warn(at, path, message);
            }
        }
    }
}

/// Warns about class-restricted pools listed after an unrestricted pool, which takes precedence.
pub(super) fn order(network: &Network, locations: &[Locations], problems: &Problems<'_>) {
    let alike = |a: &Pool, b: &Pool| {
        (a.link, a.kind, a.relationship) == (b.link, b.kind, b.relationship)
            && a.geometry.length_bits() == b.geometry.length_bits()
    };
    let positions = network
        .relationships
        .iter()
        .flat_map(|r| r.pools.iter().zip(0..));
    let order: BTreeMap<&PoolId, usize> = positions.collect();

    for (pool, location) in network
        .pools
        .iter()
        .zip(locations)
        .filter(|(pool, _)| !pool.classes.is_empty())
    {
        let is_before = |other: &&Pool| {
            other.classes.is_empty()
                && alike(pool, other)
                && order.get(&other.id) < order.get(&pool.id)
        };
        if let Some(open) = network.pools_on(pool.link).find(is_before) {
            let message = format!(
                "this pool is used only when pool `{}` is exhausted, because that pool accepts all clients \
                 and comes first in the relationship",
                open.name
            );
            let (at, path) = location.locate_field("classes");
            problems.warn(at, path, message);
        }
    }
}

/// Warns of classes that have no test, unless a host of the file is a member or a lookup could assign them.
pub(super) fn classes_without_tests(
    network: &Network,
    locations: &[Locations],
    problems: &Problems<'_>,
) {
    if network.links.iter().any(|link| link.lookup.is_some()) {
        return;
    }

    let named: BTreeSet<&String> = network
        .hosts
        .iter()
        .flat_map(|host| &host.settings().classes)
        .collect();
    for (class, location) in network.classes.iter().zip(locations) {
        if !class.has_test() && !named.contains(&class.name) {
            let (at, path) = location.locate_field("name");
            problems.warn(
                at,
                path,
                "the class has no test, so it matches only host reservations that list it in `classes`; to \
                 match other clients, add a test such as `vendor_class`",
            );
        }
    }
}

/// Warns about prefix pools with a single prefix, and about prefixes too long for SLAAC.
pub(super) fn lengths(network: &Network, locations: &[Locations], problems: &Problems<'_>) {
    for (pool, location) in network
        .pools
        .iter()
        .zip(locations)
        .filter(|(pool, _)| pool.kind == IaKind::Pd)
    {
        let length = pool.geometry.length_bits();
        let message = if pool.geometry.last_slot() == 0 {
            format!(
                "equals the length of the pool's prefix, so a single client gets the whole /{length}"
            )
        } else if length > 64 {
            format!(
                "a /{length} is too small for address autoconfiguration (SLAAC), which requires a /64"
            )
        } else {
            continue;
        };

        let (at, path) = location.locate_field("delegated_length");
        problems.warn(at, path, message);
    }
}

/// Warns if an explicit `range_size` leaves so few ranges that one frontend may own them all. This happens when a
/// pool is shrunk in the output of `network show`. `by_default` lists the pools that omit the key.
pub(super) fn ranges(
    network: &Network,
    locations: &[Locations],
    by_default: &BTreeSet<String>,
    problems: &Problems<'_>,
) {
    for (pool, location) in network
        .pools
        .iter()
        .zip(locations)
        .filter(|(pool, _)| !by_default.contains(&pool.name))
    {
        let ranges = pool.geometry.last_range_index().saturating_add(1);
        if ranges < RANGES_MIN && pool.geometry.last_slot() >= RANGES_MIN {
            let (at, path) = location.locate_field("range_size");
            let message = format!(
                "divides the pool into too few ranges ({ranges}), so if a frontend fails its partner may \
                 have none; omit `range_size` to use the default"
            );
            problems.warn(at, path, message);
        }
    }
}

/// Warns about keys in `[lifetimes]` and `[link.lifetimes]` that no pool inherits. `network show` copies inherited
/// values into each pool, so editing these tables in its output has no effect.
pub(super) fn unused_lifetimes(
    network: &Network,
    global: &Locations,
    links: &[Locations],
    problems: &Problems<'_>,
) {
    let wire = network.to_wire();
    let per_link = network.links.iter().zip(&wire.links).zip(links);
    let per_link =
        per_link.map(|((link, wire), location)| (wire.lifetimes, Some(link.id), location));
    for (lifetimes, link, location) in per_link.chain([(wire.lifetimes, None, global)]) {
        let Some(mut lifetimes) = lifetimes else {
            continue;
        };

        let mut pools = match link {
            Some(link) => {
                let on_link = network.pools_on(link);
                on_link
                    .filter_map(|pool| network.wire_pool(pool.id).cloned())
                    .collect()
            }
            None => wire.pools.clone(),
        };
        for key in LIFETIMES {
            let pool_key = POOL
                .iter()
                .find(|pool_key| pool_key.name.replace("_lifetime", "") == key.name);
            let (Some(value), Some(pool_key)) = (key.get(&mut lifetimes), pool_key) else {
                continue;
            };

            if !pools.is_empty()
                && pools
                    .iter_mut()
                    .all(|pool| pool_key.get(pool) != Some(value))
            {
                let from = if link.is_some() { "" } else { " or its link" };
                let message = format!(
                    "has no effect because every pool has a different `{}`, set on the pool{from}; change \
                     or remove those settings",
                    pool_key.name
                );
                let (at, path) = location.locate_field(&format!("lifetimes.{}", key.name));
                problems.warn(at, path, message);
            }
        }
    }
}

/// Warns of links where only routers that support Prefix Exclude (RFC 6603) can get a prefix.
pub(super) fn excluded_parts(network: &Network, locations: &[Locations], problems: &Problems<'_>) {
    for (pool, location) in network.pools.iter().zip(locations) {
        let (Some(link), Some(_)) = (network.link(pool.link), pool.exclude) else {
            continue;
        };

        let mut prefixes = network
            .pools_on(link.id)
            .filter(|other| other.kind == IaKind::Pd)
            .peekable();
        let is_first = prefixes.peek().is_some_and(|first| first.id == pool.id);
        if is_first && prefixes.all(|other| other.exclude.is_some()) {
            let message = format!(
                "set on every prefix pool of link `{}`, so routers that do not request option 67 get no \
                 prefix; add a pool without `exclude_length` for them",
                link.name
            );
            let (at, path) = location.locate_field("exclude_length");
            problems.warn(at, path, message);
        }
    }
}

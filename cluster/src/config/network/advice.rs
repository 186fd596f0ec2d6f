//! Warnings about a network file: what is allowed, but probably a mistake.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::network::Network;
use leasehold_proto::network::keys::{LIFETIMES, POOL};
use leasehold_proto::pool::Pool;
use leasehold_proto::words::{Duid, IaKind, Prefix, RelationshipId, did_you_mean};

use super::NetworkConfig;
use super::place::Places;
use crate::config::document::{Located, Table};
use crate::config::error::{Checked, ConfigError, Problems};
use crate::config::syntax::parse;

/// The fewest ranges of a pool that two partners can share, with a reserve for each.
const RANGES_MIN: u64 = 4;

/// Warns of a DUID that no client has: a hardware address, or one with an octet too many or too few.
pub(super) fn duid(table: &Table<'_>, at: usize, octets: &[u8]) {
    let slip =
        |duid: Duid| hardware_address(&duid).or_else(|| duid.odd_form().map(|odd| format!("`{duid}` {odd}")));
    if let Some(message) = Duid::new(octets).ok().and_then(slip) {
        table.warning(at, "duid", message);
    }
}

/// The warning about a DUID that looks like a hardware address.
pub(crate) fn hardware_address(duid: &Duid) -> Option<String> {
    duid.looks_like_link_layer().then(|| {
        format!(
            "`{duid}` looks like a hardware address, not a DUID; find the client's DUID with `leasehold \
             admin leases` (a client without a clock often uses 00:03:00:01:{duid})"
        )
    })
}

/// Warns of links whose addresses and prefixes are in different relationships: only one of them answers a client.
pub(super) fn relationships(network: &Network, places: &[Places], problems: &Problems<'_>) {
    for link in &network.links {
        let mut kinds: BTreeMap<RelationshipId, (bool, bool)> = BTreeMap::new();
        // The pools that are left to the store count as one relationship.
        for pool in network.pools.iter().filter(|pool| pool.link == link.id) {
            let (addresses, prefixes) = kinds.entry(pool.relationship).or_default();
            *(if pool.kind == IaKind::Pd { prefixes } else { addresses }) = true;
        }
        if !kinds.values().any(|(addresses, _)| *addresses) || !kinds.values().any(|(_, prefixes)| *prefixes)
        {
            continue;
        }
        for (relationship, place) in network.relationships.iter().zip(places) {
            let (has, lacks) = match kinds.get(&relationship.id) {
                Some((true, false)) => ("addresses", "prefixes"),
                Some((false, true)) => ("prefixes", "addresses"),
                _ => continue,
            };
            let message = format!(
                "the {has} of link `{}` are in this relationship but its {lacks} are in another, so a \
                 router that requests both gets only one; list both pools in the same relationship",
                link.name
            );
            let (at, path) = place.of_field("pools");
            problems.warn(at, path, message);
        }
    }
}

/// Warns of pools that are leased from their first address on, if that is probably the router's.
pub(super) fn routers(network: &Network, places: &[Places], problems: &Problems<'_>) {
    for (pool, place) in network.pools.iter().zip(places) {
        let is_in_order = pool.kind == IaKind::Na && pool.in_order;
        let link = network.links.iter().find(|link| is_in_order && link.id == pool.link);
        for prefix in link.map_or(&[][..], |link| &link.prefixes) {
            let router = Prefix::address(prefix.bits() | 1);
            if prefix.len_bits() < 127 && pool.geometry.slot_of(router).is_some() {
                let message = format!(
                    "includes {router}, which is usually the router's address and would be assigned to one \
                     of the first clients; exclude manually configured addresses from the pool"
                );
                let (at, path) = place.of_field("addresses");
                problems.warn(at, path, message);
            }
        }
    }
}

/// Warns of pools for some classes that come after a pool for all clients, which is then used first.
pub(super) fn order(network: &Network, places: &[Places], problems: &Problems<'_>) {
    let alike = |a: &Pool, b: &Pool| {
        (a.link, a.kind, a.relationship) == (b.link, b.kind, b.relationship)
            && a.geometry.length_bits() == b.geometry.length_bits()
    };
    let order = |pool: &Pool| {
        let relationship = network.relationships.iter().find(|r| r.id == pool.relationship)?;
        relationship.pools.iter().position(|id| *id == pool.id)
    };
    for (pool, place) in network.pools.iter().zip(places).filter(|(pool, _)| !pool.classes.is_empty()) {
        let is_before =
            |other: &&Pool| other.classes.is_empty() && alike(pool, other) && order(other) < order(pool);
        if let Some(open) = network.pools.iter().find(is_before) {
            let message = format!(
                "this pool is used only when pool `{}` is exhausted, because that pool accepts all clients \
                 and is listed earlier in the relationship's `pools`",
                open.name
            );
            let (at, path) = place.of_field("classes");
            problems.warn(at, path, message);
        }
    }
}

/// Warns of classes that have no test, unless a host of the file is a member.
pub(super) fn classes_without_tests(network: &Network, places: &[Places], problems: &Problems<'_>) {
    let named: BTreeSet<&String> = network.hosts.iter().flat_map(|host| &host.settings().classes).collect();
    for (class, place) in network.classes.iter().zip(places) {
        if !class.has_test() && !named.contains(&class.name) {
            let (at, path) = place.of_field("name");
            problems.warn(
                at,
                path,
                "the class has no test, so it matches only host reservations that list it in `classes`; to \
                 match other clients, add a test such as `vendor_class`",
            );
        }
    }
}

/// Warns of links without a pool. A frontend serves a link because of its pools, so nobody answers there.
pub(super) fn unserved_links(network: &Network, places: &[Places], problems: &Problems<'_>) {
    for (link, place) in network.links.iter().zip(places) {
        if !network.pools.iter().any(|pool| pool.link == link.id) {
            let message = format!(
                "`{}` has no [[pool]], so its clients get no response; add a small pool even if they only \
                 need options",
                link.name
            );
            let (at, path) = place.of_field("name");
            problems.warn(at, path, message);
        }
    }
}

/// Warns of prefix pools that serve only one client, and of prefixes that are too long to number a network with.
pub(super) fn lengths(network: &Network, places: &[Places], problems: &Problems<'_>) {
    for (pool, place) in network.pools.iter().zip(places).filter(|(pool, _)| pool.kind == IaKind::Pd) {
        let length = pool.geometry.length_bits();
        let message = if pool.geometry.last_slot() == 0 {
            format!("equals the length of the pool's prefix, so a single client gets the whole /{length}")
        } else if length > 64 {
            format!("a /{length} is too small for address autoconfiguration (SLAAC), which requires a /64")
        } else {
            continue;
        };
        let (at, path) = place.of_field("delegated_length");
        problems.warn(at, path, message);
    }
}

/// Warns of pools whose own `range_size` leaves so few ranges that one frontend may hold all of them. `by_default`: the
/// pools that leave it out. Why: who makes a pool smaller in what `network show` printed keeps the size of its ranges.
pub(super) fn ranges(
    network: &Network,
    places: &[Places],
    by_default: &BTreeSet<String>,
    problems: &Problems<'_>,
) {
    for (pool, place) in network.pools.iter().zip(places).filter(|(pool, _)| !by_default.contains(&pool.name))
    {
        let ranges = pool.geometry.last_slice().saturating_add(1);
        if ranges < RANGES_MIN && pool.geometry.last_slot() >= RANGES_MIN {
            let (at, path) = place.of_field("range_size");
            let message = format!(
                "divides the pool into too few ranges ({ranges}), so if a frontend fails its partner may \
                 have none; omit `range_size` to use the default"
            );
            problems.warn(at, path, message);
        }
    }
}

/// Warns of keys of `[lifetimes]` and `[link.lifetimes]` that no pool takes. Why: `network show` writes into each pool
/// what it has inherited, so an edit of these tables in its output would silently do nothing.
pub(super) fn unused_lifetimes(
    network: &Network,
    global: &Places,
    links: &[Places],
    problems: &Problems<'_>,
) {
    let wire = network.to_wire();
    let of_links =
        wire.links.iter().zip(links).map(|(link, place)| (link.lifetimes, Some(&link.name), place));
    for (lifetimes, link, place) in of_links.chain([(wire.lifetimes, None, global)]) {
        let Some(mut lifetimes) = lifetimes else { continue };
        let mut pools: Vec<_> =
            wire.pools.iter().filter(|pool| link.is_none_or(|link| pool.link == *link)).cloned().collect();
        for key in LIFETIMES {
            let of_pool = POOL.iter().find(|of_pool| of_pool.name.replace("_lifetime", "") == key.name);
            let (Some(value), Some(of_pool)) = (key.get(&mut lifetimes), of_pool) else { continue };
            if !pools.is_empty() && pools.iter_mut().all(|pool| of_pool.get(pool) != Some(value)) {
                let from = if link.is_some() { "" } else { " or its link" };
                let message = format!(
                    "has no effect because every pool has a different `{}`, set on the pool{from}; change \
                     or remove those settings",
                    of_pool.name
                );
                let (at, path) = place.of_field(&format!("lifetimes.{}", key.name));
                problems.warn(at, path, message);
            }
        }
    }
}

/// Warns of links where only routers that support Prefix Exclude (RFC 6603) can get a prefix.
pub(super) fn excluded_parts(network: &Network, places: &[Places], problems: &Problems<'_>) {
    for link in &network.links {
        let mut prefixes = (network.pools.iter().zip(places))
            .filter(|(pool, _)| pool.link == link.id && pool.kind == IaKind::Pd)
            .peekable();
        let Some((_, place)) = prefixes.peek().copied() else { continue };
        if prefixes.all(|(pool, _)| pool.exclude.is_some()) {
            let message = format!(
                "set on every prefix pool of link `{}`, so routers that do not request option 67 get no \
                 prefix; add a pool without `exclude_length` for them",
                link.name
            );
            let (at, path) = place.of_field("exclude_length");
            problems.warn(at, path, message);
        }
    }
}

impl Checked<NetworkConfig> {
    /// Warns of frontends that the store has never seen. If it has seen none at all, they have yet to be started.
    #[must_use]
    pub fn unseen_frontends(&self, seen: &BTreeSet<String>) -> Vec<ConfigError> {
        let problems = Problems::new(&self.source);
        // A name that the network has already is not what was meant by another one.
        let relationships = &self.config.network.relationships;
        let is_in_use = |name: &str| {
            let mut named =
                relationships.iter().flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary));
            named.any(|frontend| frontend.as_str() == name)
        };
        let warn = |table: &Table<'_>, key: &str, name: Option<Located<String>>| {
            if let Some(Located { value, at }) = name.filter(|name| !seen.contains(&name.value)) {
                let meant =
                    did_you_mean(&value, seen.iter().map(String::as_str).filter(|name| !is_in_use(name)));
                let message = format!("no frontend named `{value}` has connected yet{meant}");
                table.warning(at, key, message);
            }
        };
        if !seen.is_empty()
            && let Some(document) = parse(&problems)
        {
            let mut root = Table::root(&document, &problems);
            for mut table in root.tables("relationship") {
                for key in ["primary", "secondary"] {
                    let name = table.string(key);
                    warn(&table, key, name);
                }
            }
            if let Some(mut auto) = root.table("auto") {
                for name in auto.list("frontends", |text| Ok(text.to_owned())) {
                    warn(&auto, "frontends", Some(name));
                }
            }
        }
        // The document was parsed before, so there are no errors. The warnings went to the source.
        let _ = problems.finish(Some(()));
        self.source.warnings.take()
    }
}

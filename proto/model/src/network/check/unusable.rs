//! Finds links, pools and relationships that cannot serve any client.
//!
//! These are warnings, because the rest of the network works, and an operator may be taking the item out of service.

use super::acceptance::selector_fields;
use super::expressions::decisive;
use super::overlaps::{any_contains, outermost};
use crate::expression::Expression;
use crate::network::error::{Item, NetworkError};
use crate::network::model::{Link, Network};
use leasehold_proto::timers::Timer;
use leasehold_proto::types::{IaKind, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Limits the class analysis, in expression terms, because it covers every combination of link, pool and class.
const EFFORT_MAX: usize = 200_000;
/// A shorter autonomy can run out before the store has committed its extension.
const AUTONOMY_MIN: Duration = Duration::from_millis(100);

type Warn<'w> = &'w mut dyn FnMut(Item, &'static str, String);

pub(super) fn warnings(network: &Network) -> Vec<NetworkError> {
    let mut warnings = Vec::new();
    for check in [relays, selectors, classes, pools, timers, without_pools] {
        check(network, &mut |item, field, message| {
            warnings.push(NetworkError {
                item,
                field,
                option: None,
                message,
            });
        });
    }
    warnings
}

fn relays(network: &Network, warn: Warn<'_>) {
    for message in network.relays.iter().copied().filter_map(check_source) {
        warn(Item::Global, "relays", message);
    }

    let allowed = outermost(&network.relays);
    for (i, link) in network.links.iter().enumerate() {
        for bits in link.selectors.iter().filter_map(|selector| selector.relay) {
            let relay = Prefix::address(bits);
            if let Some(message) = check_source(relay) {
                warn(Item::Link(i), "select", message);
            } else if !allowed.is_empty() && !any_contains(&allowed, bits, bits) {
                let message = format!(
                    "relay {relay} is not in `relays` under [server], so its messages are dropped unless a \
                     listed relay forwards them"
                );
                warn(Item::Link(i), "select", message);
            }
        }
    }
}

fn check_source(relay: Prefix) -> Option<String> {
    (relay.ip().is_multicast() || relay == Prefix::address(0))
        .then(|| format!("no relay can send from {relay}; use the relay's own address"))
}

/// A selector never matches if an earlier link's selector has a subset of its conditions.
fn selectors(network: &Network, warn: Warn<'_>) {
    let mut earlier: BTreeMap<[&[u8]; 5], &str> = BTreeMap::new();
    for (i, link) in network.wire.links.iter().enumerate() {
        let own = link
            .selectors
            .iter()
            .map(|selector| selector_fields(selector).map(|(_, value)| value));

        // Each bit of the mask keeps one of the five conditions.
        let mut subsets = own.clone().flat_map(|fields| {
            (1..32).map(move |mask| {
                std::array::from_fn(|at| if mask >> at & 1 == 1 { fields[at] } else { &[] })
            })
        });
        if let Some(other) = subsets.find_map(|subset: [&[u8]; 5]| earlier.get(&subset)) {
            let message = format!(
                "a rule never selects this link, because link `{other}` comes first and matches the same \
                 messages; move this link before it"
            );
            warn(Item::Link(i), "select", message);
        }

        for fields in own {
            earlier.entry(fields).or_insert(&link.name);
        }
    }
}

/// Finds contradictions between the classes of a link, those of its pools, and dropped classes.
fn classes(network: &Network, warn: Warn<'_>) {
    let names: Vec<&str> = network
        .classes
        .iter()
        .map(|class| class.name.as_str())
        .collect();
    let decisive = decisive(network);

    let dropped = || network.classes.iter().filter(|class| class.drop);
    let is_dropped: Vec<Expression> = dropped()
        .filter_map(|class| Expression::parse(&format!("member('{}')", class.name), &names).ok())
        .collect();
    let drop_tests = dropped()
        .filter(|class| class.tests.is_empty())
        .flat_map(|class| &class.expression);
    let excluded: Vec<&Expression> = drop_tests.chain(&is_dropped).collect();

    let cost = 1 + decisive
        .iter()
        .flatten()
        .chain(&excluded)
        .map(|test| test.uses.size)
        .sum::<usize>();
    let mut attempts = 0..EFFORT_MAX / cost;

    // There is a contradiction only if every combination of classes is impossible.
    let mut contradiction = |link: &Link, pool_classes: &[String]| {
        let mut message = None;
        for on_link in alternatives(&link.classes) {
            for in_pool in alternatives(pool_classes) {
                attempts.next()?;
                let test =
                    Expression::parse(&format!("link('{}'){on_link}{in_pool}", link.name), &names)
                        .ok()?;
                let reason = test.unsatisfiable_reason(&decisive, &excluded)?;
                message = Some(match test.unsatisfiable_reason(&decisive, &[]) {
                    Some(reason) => format!("no client can match the required classes: {reason}"),
                    None => {
                        format!("all of its clients are in a class with `drop = true`: {reason}")
                    }
                });
            }
        }
        message
    };

    for (i, link) in network.links.iter().enumerate() {
        let field = if link.classes.is_empty() {
            "name"
        } else {
            "classes"
        };
        if let Some(message) = contradiction(link, &[]) {
            warn(
                Item::Link(i),
                field,
                format!("link `{}` is never served, because {message}", link.name),
            );
        }
    }

    for (i, pool) in network
        .pools
        .iter()
        .enumerate()
        .filter(|(_, pool)| !pool.classes.is_empty())
    {
        if let Some(message) = network
            .link(pool.link)
            .and_then(|link| contradiction(link, &pool.classes))
        {
            warn(
                Item::Pool(i),
                "classes",
                format!("pool `{}` is never used, because {message}", pool.name),
            );
        }
    }
}

/// The ways to satisfy a `classes` key, as suffixes for an expression.
fn alternatives(classes: &[String]) -> impl Iterator<Item = String> {
    classes
        .iter()
        .map(|class| format!(" and member('{class}')"))
        .chain(classes.is_empty().then(String::new))
}

/// A duration that does not fit is replaced silently, which is right for a class's lifetimes, but not for the pool's.
fn timers(network: &Network, warn: Warn<'_>) {
    for (i, pool) in network.pools.iter().enumerate() {
        let sent = pool.timers.of_full_lease(pool.preferred);
        for (field, timer, sent) in [
            ("t1", pool.timers.t1, sent.t1),
            ("t2", pool.timers.t2, sent.t2),
        ] {
            if matches!(timer, Some(Timer::Fixed(time)) if time != sent) {
                let message = format!(
                    "{}s is sent instead, because `t1` must not exceed `t2`, nor `t2` the preferred lifetime",
                    sent.to_wire()
                );
                warn(Item::Pool(i), field, message);
            }
        }
    }
}

fn pools(network: &Network, warn: Warn<'_>) {
    let open: BTreeSet<_> = network
        .pools
        .iter()
        .filter(|pool| !pool.renew_only)
        .map(|pool| (pool.link, pool.kind))
        .collect();

    for (i, pool) in network.pools.iter().enumerate() {
        let is_open = |kind| open.contains(&(pool.link, kind));
        if pool.empty_by_unix_ms.is_some() && !is_open(pool.kind) {
            let message = "moves nobody, and new clients get no lease, until the link has another pool of this kind";
            warn(Item::Pool(i), "empty_by", message.to_owned());
        } else if !is_open(IaKind::Na) && !is_open(IaKind::Pd) {
            let message = "is set on every pool of the link, so new clients get no lease without a reservation";
            warn(Item::Pool(i), "renew_only", message.to_owned());
        }

        let first = pool.geometry.prefix_at(0);
        let starts_there =
            |prefix: &Prefix| prefix.bits() == first.bits() && prefix.len_bits() < 127;
        let is_single = pool.kind == IaKind::Na && pool.geometry.last_slot() == 0;
        if is_single
            && network
                .link(pool.link)
                .is_some_and(|link| link.prefixes.iter().any(starts_there))
        {
            let message = format!(
                "contains only the subnet-router anycast address {first}, which is never assigned"
            );
            warn(Item::Pool(i), "addresses", message);
        }

        if pool.autonomy < AUTONOMY_MIN {
            let message = "can expire before the store extends it, which stops all assignments; use at least 1s";
            warn(Item::Pool(i), "autonomy", message.to_owned());
        }
    }
}

fn without_pools(network: &Network, warn: Warn<'_>) {
    let with_hosts: BTreeSet<&str> = network.hosts.iter().map(|host| host.key.link()).collect();
    let mut shared = network
        .classes
        .iter()
        .map(|class| &class.options)
        .chain([&network.options]);
    let has_shared = shared
        .any(|options| !options.values.is_empty() || !options.computed.is_empty())
        || with_hosts.contains("");

    let links = || {
        network
            .links
            .iter()
            .enumerate()
            .filter(|(_, link)| network.is_without_pool(link.id))
    };

    for (i, link) in links() {
        let has_options = !link.options.values.is_empty() || !link.options.computed.is_empty();
        if !has_shared
            && !has_options
            && link.lookup.is_none()
            && !link.register_addresses
            && !with_hosts.contains(&*link.name)
        {
            let message = format!(
                "`{}` has no [[pool]] and no options, so clients without a host reservation get nothing",
                link.name
            );
            warn(Item::Link(i), "name", message);
        }
    }

    if links().next().is_none() {
        for (i, _) in network
            .relationships
            .iter()
            .enumerate()
            .filter(|(_, r)| r.pools.is_empty())
        {
            let message =
                "the relationship has no clients, because other relationships serve every link";
            warn(Item::Relationship(i), "pools", message.to_owned());
        }
    }
}

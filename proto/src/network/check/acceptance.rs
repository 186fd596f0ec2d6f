//! Rules for newly written configurations, in addition to those that hold for every configuration.
//!
//! Owns what earlier releases accepted and later ones refuse. A configuration that is in force, on a disk or in a
//! node's log stays valid. These rules are checked before a configuration is proposed, and never when an entry is
//! applied. So nodes of all releases agree.

use super::{Checker, Item, lifetimes, options_since};
use crate::convert;
use crate::options::octets_text;
use crate::v1;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Checks a configuration that somebody wants to put in force.
pub(super) fn check(c: &mut Checker, wire: &v1::Network) {
    if wire.no_relay_supplied && !wire.relay_supplied.is_empty() {
        c.fail(Item::Global, "relay_supplied", "cannot list codes when `no_relay_supplied` is set");
    }
    check_selectors(c, wire);
    check_special(c, wire);
    lifetimes::check_tables(c, wire);
    options_since::check(c, wire);
}

/// Addresses that no pool and no prefix of a link may contain: the first, the last, and what they are. Source: RFC 4291
/// §2.4.
const SPECIAL: [(u128, u128, &str); 3] = [
    (0, 1, "the unspecified or loopback address"),
    (0xfe80 << 112, (0xfec0 << 112) - 1, "fe80::/10 (link-local)"),
    (0xff00 << 112, u128::MAX, "ff00::/8 (multicast)"),
];

fn special(first: u128, last: u128) -> Option<String> {
    let (_, _, what) = SPECIAL.iter().find(|(from, to, _)| first <= *to && *from <= last)?;
    Some(format!("must not overlap {what}"))
}

fn check_special(c: &mut Checker, wire: &v1::Network) {
    for (i, link) in wire.links.iter().enumerate() {
        for prefix in link.prefixes.iter().filter_map(|raw| convert::prefix(raw).ok()) {
            // `::/0` is refused by another rule.
            let found = special(prefix.bits(), prefix.last_bits()).filter(|_| prefix.len_bits() > 0);
            if let Some(message) = found {
                c.fail(Item::Link(i), "prefixes", format!("{prefix} {message}"));
            }
        }
    }
    for (i, pool) in wire.pools.iter().enumerate() {
        let Ok((first, last)) = convert::ends(pool) else { continue };
        let field = if pool.kind() == v1::IaKind::Pd { "prefixes" } else { "addresses" };
        let rest = u128::MAX.checked_shr(pool.length_bits).unwrap_or(0);
        if let Some(message) = special(first, last | rest) {
            c.fail(Item::Pool(i), field, message);
        }
    }
}

/// The first link with a matching selector is chosen. A second link with the same selector would never be (SV-153).
fn check_selectors(c: &mut Checker, wire: &v1::Network) {
    let mut owners = BTreeMap::new();
    for (i, link) in wire.links.iter().enumerate() {
        for selector in &link.selectors {
            let said = said(selector);
            match owners.entry(said) {
                Entry::Vacant(entry) => {
                    entry.insert((i, &link.name));
                }
                Entry::Occupied(entry) if entry.get().0 == i => {}
                Entry::Occupied(entry) => {
                    let each = entry.key().iter().filter(|(_, octets)| !octets.is_empty());
                    let each: Vec<String> =
                        each.map(|(field, octets)| format!("{field} {}", octets_text(octets))).collect();
                    let message = format!(
                        "the selector {} is already used by link `{}`, so it would never select this link",
                        each.join(" and "),
                        entry.get().1
                    );
                    c.fail(Item::Link(i), "select", message);
                }
            }
        }
    }
}

fn said(selector: &v1::LinkSelector) -> [(&'static str, &[u8]); 5] {
    [
        ("relay", &selector.relay),
        ("relay_id", &selector.relay_id),
        ("interface_id", &selector.interface_id),
        ("remote_id", &selector.remote_id),
        ("subscriber_id", &selector.subscriber_id),
    ]
}

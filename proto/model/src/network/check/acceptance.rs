//! Additional rules for proposed configurations, which stored ones need not meet.
//!
//! They run before a proposal and never when an entry is applied, so stored configurations remain valid and nodes of
//! all releases agree.

use super::checker::Checker;
use super::{lifetimes, strict_options};
use crate::network::error::Item;
use crate::options::format_bytes;
use leasehold_proto::convert;
use leasehold_proto::v1;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

pub(super) fn check(c: &mut Checker, wire: &v1::Network) {
    if wire.no_relay_supplied && !wire.relay_supplied.is_empty() {
        c.fail(
            Item::Global,
            "relay_supplied",
            "cannot list codes when `no_relay_supplied` is set",
        );
    }

    check_descriptions(c, wire);
    check_selectors(c, wire);
    check_special(c, wire);
    super::names::check_hostnames(c, wire);
    lifetimes::check_tables(c, wire);
    strict_options::check(c, wire);
}

/// In characters.
const DESCRIPTION_MAX: usize = 200;

fn check_descriptions(c: &mut Checker, wire: &v1::Network) {
    for (i, link) in wire.links.iter().enumerate() {
        if link.description.chars().count() > DESCRIPTION_MAX {
            let message = format!("is too long: the limit is {DESCRIPTION_MAX} characters");
            c.fail(Item::Link(i), "description", message);
        }
    }
}

/// Address blocks that no pool or link prefix may overlap, as (first, last, description). See RFC 4291 §2.4.
const SPECIAL: [(u128, u128, &str); 3] = [
    (0, 1, "the unspecified or loopback address"),
    (0xfe80 << 112, (0xfec0 << 112) - 1, "fe80::/10 (link-local)"),
    (0xff00 << 112, u128::MAX, "ff00::/8 (multicast)"),
];

fn special_overlap(first: u128, last: u128) -> Option<String> {
    let (_, _, what) = SPECIAL
        .iter()
        .find(|(from, to, _)| first <= *to && *from <= last)?;
    Some(format!("must not overlap {what}"))
}

fn check_special(c: &mut Checker, wire: &v1::Network) {
    for (i, link) in wire.links.iter().enumerate() {
        for prefix in link
            .prefixes
            .iter()
            .filter_map(|raw| convert::prefix(raw).ok())
        {
            // `::/0` is refused by another rule.
            if prefix.len_bits() > 0
                && let Some(message) = special_overlap(prefix.bits(), prefix.last_bits())
            {
                c.fail(Item::Link(i), "prefixes", format!("{prefix} {message}"));
            }
        }
    }

    for (i, pool) in wire.pools.iter().enumerate() {
        let Ok((first, last)) = convert::pool_bounds(pool) else {
            continue;
        };
        let field = if pool.kind() == v1::IaKind::Pd {
            "prefixes"
        } else {
            "addresses"
        };
        let rest = u128::MAX.checked_shr(pool.length_bits).unwrap_or(0);
        if let Some(message) = special_overlap(first, last | rest) {
            c.fail(Item::Pool(i), field, message);
        }
    }
}

/// Rejects selectors shared between links, because only the first match is ever chosen (SV-153).
fn check_selectors(c: &mut Checker, wire: &v1::Network) {
    let mut owners = BTreeMap::new();
    for (i, link) in wire.links.iter().enumerate() {
        for selector in &link.selectors {
            let key = selector_fields(selector);
            match owners.entry(key) {
                Entry::Vacant(entry) => {
                    entry.insert(i);
                }
                Entry::Occupied(entry) if *entry.get() == i => {}
                Entry::Occupied(entry) => {
                    let fields = entry.key().iter().filter(|(_, bytes)| !bytes.is_empty());
                    let fields: Vec<String> = fields
                        .map(|(field, bytes)| format!("{field} {}", format_bytes(bytes)))
                        .collect();
                    let message = format!(
                        "the selector {} is already used by link `{}`, so it would never select this link",
                        fields.join(" and "),
                        wire.links[*entry.get()].name
                    );
                    c.fail(Item::Link(i), "select", message);
                }
            }
        }
    }
}

pub(super) fn selector_fields(selector: &v1::LinkSelector) -> [(&'static str, &[u8]); 5] {
    [
        ("relay", &selector.relay),
        ("relay_id", &selector.relay_id),
        ("interface_id", &selector.interface_id),
        ("remote_id", &selector.remote_id),
        ("subscriber_id", &selector.subscriber_id),
    ]
}

//! Detects overlaps between link prefixes and pools.
//!
//! Every node validates every configuration and the number of prefixes is unlimited, so each span is compared only
//! with its neighbour. An item that overlaps an earlier one is reported once and then ignored, which keeps the stored
//! spans disjoint.

use super::checker::Checker;
use crate::network::error::Item;
use crate::network::model::Link;
use crate::pool::Pool;
use leasehold_proto::types::{IaKind, Prefix};
use std::collections::BTreeMap;

/// Disjoint address spans, as a map from first address to (last address, owner).
struct Spans<T>(BTreeMap<u128, (u128, T)>);

impl<T> Spans<T> {
    fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Finds a span that overlaps `first..=last`. Spans are disjoint, so only the last one starting at or before
    /// `last` needs checking.
    fn overlapping(&self, first: u128, last: u128) -> Option<&T> {
        let (_, (end, owner)) = self.0.range(..=last).next_back()?;
        (*end >= first).then_some(owner)
    }

    /// All spans that overlap `first..=last`.
    fn all_overlapping(&self, first: u128, last: u128) -> impl Iterator<Item = &T> {
        let before = self
            .0
            .range(..first)
            .next_back()
            .filter(|(_, (end, _))| *end >= first);
        before
            .into_iter()
            .chain(self.0.range(first..=last))
            .map(|(_, (_, owner))| owner)
    }

    fn add(&mut self, first: u128, last: u128, owner: T) {
        self.0.insert(first, (last, owner));
    }
}

/// Sorts a link's prefixes and removes nested ones, which are legal within a link.
pub(super) fn outermost(prefixes: &[Prefix]) -> Vec<Prefix> {
    let mut sorted = prefixes.to_vec();
    sorted.sort_unstable();
    sorted.dedup_by(|inner, outer| outer.contains(*inner));
    sorted
}

/// Whether `first..=last` is covered by one or more adjacent prefixes from [`outermost`].
pub(super) fn any_contains(outermost: &[Prefix], first: u128, last: u128) -> bool {
    let after = outermost.partition_point(|prefix| prefix.bits() <= first);
    let Some(at) = after.checked_sub(1) else {
        return false;
    };

    let mut reached = outermost[at].last_bits();
    for next in &outermost[after..] {
        if last <= reached || next.bits() - 1 != reached {
            break;
        }
        reached = next.last_bits();
    }
    last <= reached
}

/// A prefix is on one link only. No two pools share an address. Delegated prefixes lie outside every on-link prefix,
/// except for the parts that are excluded from them (PD-11, FO-102).
pub(super) fn check_overlaps(c: &mut Checker, links: &[Link], pools: &[(usize, Pool)]) {
    let on_link = on_link(c, links);
    let mut taken: Spans<&str> = Spans::new();
    for (i, pool) in pools {
        let item = Item::Pool(*i);
        let field = if pool.kind == IaKind::Pd {
            "prefixes"
        } else {
            "addresses"
        };

        let first = pool.geometry.first_bits();
        let last = pool.geometry.last_bits();
        if let Some(other) = taken.overlapping(first, last) {
            c.fail(
                item,
                field,
                format!("overlaps pool `{other}`; an address can belong to only one pool"),
            );
            continue;
        }
        taken.add(first, last, &pool.name);

        if pool.kind != IaKind::Pd {
            continue;
        }
        let clash = on_link
            .all_overlapping(first, last)
            .find(|(on_link, _)| !is_excluded(pool, *on_link));
        if let Some((on_link, link)) = clash {
            c.fail(
                item,
                field,
                format!("overlaps the on-link prefix {on_link} of link `{link}`, which cannot be delegated"),
            );
        }
    }
}

/// Collects all on-link prefixes, and reports overlaps between links.
fn on_link<'l>(c: &mut Checker, links: &'l [Link]) -> Spans<(Prefix, &'l str)> {
    let mut spans: Spans<(Prefix, &str)> = Spans::new();
    for (i, link) in links.iter().enumerate() {
        let mut own = Vec::new();
        let mut clash = None;
        for prefix in outermost(&link.prefixes) {
            match spans.overlapping(prefix.bits(), prefix.last_bits()) {
                Some(other) => clash = clash.or(Some((prefix, *other))),
                None => own.push(prefix),
            }
        }

        if let Some((prefix, (other, name))) = clash {
            let message = format!(
                "{prefix} overlaps {other} of link `{name}`; a prefix can belong to only one link"
            );
            c.fail(Item::Link(i), "prefixes", message);
        }

        for prefix in own {
            spans.add(prefix.bits(), prefix.last_bits(), (prefix, &link.name));
        }
    }
    spans
}

/// Whether an on-link prefix lies in the excluded part of a delegated prefix, which stays with the delegating side
/// (PD-11).
fn is_excluded(pool: &Pool, on_link: Prefix) -> bool {
    let length = u32::from(pool.geometry.length_bits());
    let delegated = Prefix::containing(on_link.bits(), length).ok();
    let excluded = delegated
        .filter(|delegated| pool.geometry.slot_of(*delegated).is_some())
        .and_then(|delegated| pool.exclude?.of(delegated));
    excluded.is_some_and(|excluded| excluded.contains(on_link))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{bytes, wire};
    use super::*;
    use crate::network::{Network, fill_defaults};
    use leasehold_proto::v1;
    use proptest::prelude::*;

    fn errors(mut wire: v1::Network) -> Vec<(Item, &'static str)> {
        fill_defaults(&mut wire);
        let errors = Network::from_wire(&wire).err().unwrap_or_default();
        errors
            .iter()
            .map(|error| (error.item, error.field))
            .collect()
    }

    /// A network of links and pools, each pool on the first link and in a relationship.
    fn network(links: Vec<Vec<Prefix>>, pools: Vec<(v1::IaKind, u128, u128, u32)>) -> v1::Network {
        let mut network = wire();
        let link = |(i, prefixes): (usize, Vec<Prefix>)| v1::Link {
            name: format!("l{i}"),
            prefixes: prefixes.into_iter().map(Into::into).collect(),
            ..v1::Link::default()
        };
        let pool =
            |(i, (kind, first, last, length_bits)): (usize, (v1::IaKind, u128, u128, u32))| {
                v1::Pool {
                    name: format!("p{i}"),
                    link: "l0".into(),
                    kind: kind.into(),
                    first: first.to_be_bytes().to_vec(),
                    last: last.to_be_bytes().to_vec(),
                    length_bits,
                    ..v1::Pool::default()
                }
            };
        network.links = links.into_iter().enumerate().map(link).collect();
        network.pools = pools.into_iter().enumerate().map(pool).collect();
        network.relationships[0].pools =
            network.pools.iter().map(|pool| pool.name.clone()).collect();
        network
    }

    /// Prefixes vary in only a few bits from this base, so they often overlap.
    const BASE: u128 = 0x2001_0db8 << 96;

    fn prefix() -> impl Strategy<Value = Prefix> {
        (0u128..64, 90u32..=96)
            .prop_map(|(bits, length)| Prefix::containing(BASE | bits << 32, length).unwrap())
    }

    proptest! {
        /// Compares the check with a brute-force pairwise search.
        // Covers PD-11, FO-102.
        #[test]
        fn all_overlaps_are_detected(
            links in prop::collection::vec(prop::collection::vec(prefix(), 0..5), 1..5),
            delegated in prop::collection::vec((0u128..64, 0u128..4), 0..4),
        ) {
            let spans: Vec<(u128, u128)> = delegated
                .iter()
                .map(|(first, more)| (BASE | first << 32, BASE | (first + more) << 32 | 0xffff_ffff))
                .collect();
            let pools =
                spans.iter().map(|(first, last)| (v1::IaKind::Pd, *first, last & !0xffff_ffff, 96)).collect();
            let found = errors(network(links.clone(), pools));
            let pairs = |n: usize| (0..n).flat_map(move |b| (0..b).map(move |a| (a, b)));
            let links_overlap = pairs(links.len())
                .any(|(a, b)| links[a].iter().any(|x| links[b].iter().any(|y| x.overlaps(*y))));
            let pools_overlap = pairs(spans.len()).any(|(a, b)| spans[a].0 <= spans[b].1 && spans[b].0 <= spans[a].1);
            let on_link = spans.iter().any(|(first, last)| {
                links.iter().flatten().any(|link| link.bits() <= *last && *first <= link.last_bits())
            });
            let link_error = found.iter().any(|(item, _)| matches!(item, Item::Link(_)));
            let pool_error = found.iter().any(|(item, _)| matches!(item, Item::Pool(_)));
            prop_assert_eq!(link_error, links_overlap);
            prop_assert_eq!(link_error || pool_error, links_overlap || pools_overlap || on_link);
            // A prefix that is refused for its link is not compared with pools.
            prop_assert!(link_error || pool_error == (pools_overlap || on_link));
        }

        #[test]
        fn an_address_pool_lies_in_the_prefixes_of_its_link(
            prefixes in prop::collection::vec(prefix(), 1..6), first in 0u128..64, more in 0u128..4,
        ) {
            let is_on_link = |at: u128| prefixes.iter().any(|prefix| prefix.contains(Prefix::address(BASE | at << 32)));
            let inside = (first..=first + more).all(is_on_link);
            let last = BASE | (first + more) << 32;
            let first = BASE | first << 32;
            let found = errors(network(vec![prefixes], vec![(v1::IaKind::Na, first, last, 128)]));
            prop_assert_eq!(found.is_empty(), inside);
        }
    }

    #[test]
    fn largest_networks_are_checked_in_subquadratic_time() {
        let prefix = |n: u128| Prefix::new(BASE + (n << 32), 96).unwrap();
        let prefixes = |from: u128| (from..from + 100_000).map(prefix).collect::<Vec<_>>();
        let delegated = |n: u128| {
            let first = u128::from_be_bytes(bytes("2001:db9::").try_into().unwrap()) + (n << 64);
            (v1::IaKind::Pd, first, first, 64)
        };
        let pools = || {
            (0..super::super::SizeLimits::CURRENT.pools as u128)
                .map(delegated)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            errors(network(vec![prefixes(0), prefixes(100_000)], pools())),
            []
        );
        let overlapping = network(vec![prefixes(0), prefixes(99_999)], pools());
        assert_eq!(errors(overlapping), [(Item::Link(1), "prefixes")]);
    }
}

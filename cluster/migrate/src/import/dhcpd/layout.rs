//! Divides the address space between links and prefix pools.
//!
//! dhcpd lets subnets and `prefix6` ranges overlap. In Leasehold an address is either on one link or delegated. A range
//! therefore skips the subnets and addresses inside it, and a subnet gives up the ranges and subnets inside it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::ops::Bound::{Excluded, Included};

use leasehold_proto::types::Prefix;

use super::budget::{Budget, ITEM_BYTES, TABLE_BYTES};
use super::syntax::Statement;
use crate::import::report::HasVerdict;
use crate::import::values::{self, Span};

/// A `range6` or `prefix6` statement.
pub(super) struct Range {
    pub(super) span: Span,
    /// The length of the leases.
    pub(super) length: u8,
}

impl Range {
    pub(super) fn parse(statement: &Statement) -> Option<Self> {
        let text = statement.words()[1..].join(" ");
        let (ends, length) = match text.split_once('/') {
            Some((ends, bits)) => (ends, Some(bits.trim().parse::<u8>().ok()?)),
            None => (&text[..], None),
        };

        let end = |end: &str| {
            Prefix::containing(
                end.parse::<Ipv6Addr>().ok()?.to_bits(),
                length.unwrap_or(128).into(),
            )
            .ok()
        };
        let ends: Vec<Prefix> = ends.split_whitespace().map(end).collect::<Option<_>>()?;

        let (first, last, length) = match (&ends[..], length, statement.is("range6")) {
            ([first, last], None, true) => (first, last, 128),
            ([only], Some(_), true) => (only, only, 128),
            ([first, last], Some(length), false) => (first, last, length),
            _ => return None,
        };
        (first <= last).then(|| Self {
            span: (first.bits(), last.last_bits()),
            length,
        })
    }
}

/// The fewest prefixes that cover a span.
pub(super) fn prefixes((first, last): Span) -> impl Iterator<Item = Prefix> {
    let largest = move |from: u128| {
        let fitting = last
            .checked_sub(from)?
            .checked_add(1)
            .map_or(128, u128::ilog2);
        Prefix::containing(from, 128 - fitting.min(from.trailing_zeros())).ok()
    };
    std::iter::successors(largest(first), move |prefix| {
        largest(prefix.last_bits().checked_add(1)?)
    })
}

#[derive(Default)]
pub(super) struct Layout {
    subnets: BTreeSet<Prefix>,
    /// Address ranges and reserved addresses.
    addresses: BTreeSet<Span>,
    delegated: BTreeSet<Prefix>,
    /// The usable parts of each `prefix6`.
    parts: BTreeMap<*const Statement, Vec<Span>>,
}

/// Where a statement is declared.
#[derive(Clone, Copy, Default)]
struct Place {
    /// The enclosing subnet.
    subnet: Option<Prefix>,
    /// Whether the link has several subnets.
    is_shared: bool,
}

impl Layout {
    pub(super) fn new(root: &Statement, budget: &mut Budget) -> Self {
        let mut layout = Self::default();
        let mut ranges = Vec::new();
        layout.collect(root, Place::default(), &mut ranges);

        for (statement, place) in ranges {
            let Some(range) = Range::parse(statement) else {
                continue;
            };
            let holes = layout.holes(range.span, place);
            let parts = values::without(range.span, range.length, &holes);

            let mut blocks = parts.iter().copied().flat_map(prefixes);
            let is_affordable = budget.spend(statement, || {
                holes.len() * ITEM_BYTES + parts.len() * TABLE_BYTES
            }) && blocks.all(|block| {
                !layout.delegated.insert(block) || budget.spend(statement, || TABLE_BYTES)
            });

            if !is_affordable {
                break;
            } else if parts.is_empty() {
                statement
                    .mark_skipped("every prefix in the range is on-link, so none can be delegated");
            } else if parts != [range.span] {
                statement.mark_changed(
                    "prefixes that contain a subnet or its addresses are not delegated",
                );
            }
            layout.parts.insert(statement, parts);
        }
        layout
    }

    fn collect<'s>(
        &mut self,
        statement: &'s Statement,
        mut place: Place,
        ranges: &mut Vec<(&'s Statement, Place)>,
    ) {
        if statement.is("shared-network") {
            let mut subnets = Vec::new();
            statement.find_all("subnet6", &mut subnets);
            place.is_shared = subnets.len() > 1;
        } else if statement.is("subnet6") {
            place.subnet = values::prefix(&statement.joined(1));
            self.subnets.extend(place.subnet);
        } else if statement.is("range6") {
            self.addresses
                .extend(Range::parse(statement).map(|range| range.span));
        } else if statement.is("fixed-address6") {
            let list = statement.joined(1);
            self.addresses.extend(
                list.split(',')
                    .flat_map(str::parse::<Ipv6Addr>)
                    .map(|ip| (ip.to_bits(), ip.to_bits())),
            );
        } else if statement.is("prefix6") && (place.subnet.is_some() || place.is_shared) {
            ranges.push((statement, place));
        }

        for inner in statement.children().iter() {
            self.collect(inner, place, ranges);
        }
    }

    /// What must stay on-link in a `prefix6` range, sorted.
    fn holes(&self, (first, last): Span, place: Place) -> Vec<Span> {
        let before = self.addresses.range(..(first, 0)).next_back();
        let mut holes: Vec<Span> = before
            .into_iter()
            .chain(self.addresses.range((first, 0)..=(last, u128::MAX)))
            .copied()
            .collect();

        let subnets = self
            .subnets
            .range(..=Prefix::address(last))
            .rev()
            .take_while(|subnet| subnet.bits() >= first);
        for subnet in subnets.filter(|subnet| subnet.last_bits() <= last) {
            if Some(*subnet) != place.subnet {
                holes.push((subnet.bits(), subnet.last_bits()));
            } else if !place.is_shared || subnet.len_bits() >= 64 {
                // Routers usually have an address at the start. A wide subnet in a shared network only declares the range.
                holes.push((subnet.bits(), subnet.bits()));
            }
        }

        holes.sort_unstable();
        holes
    }

    /// The spans for which a range needs a pool.
    pub(super) fn parts(&self, statement: &Statement, range: &Range) -> Vec<Span> {
        self.parts
            .get(&std::ptr::from_ref(statement))
            .cloned()
            .unwrap_or_else(|| vec![range.span])
    }

    /// The parts of a subnet that belong to its link.
    pub(super) fn on_link(
        &self,
        statement: &Statement,
        subnet: Prefix,
        budget: &mut Budget,
    ) -> Vec<Prefix> {
        if values::is_link_local(subnet) {
            statement.mark_changed(values::LINK_LOCAL);
            return Vec::new();
        }

        let inside = (
            Excluded(subnet),
            Included(Prefix::address(subnet.last_bits())),
        );
        let nested = self.subnets.range(inside);
        let delegated = self.delegated.range(inside);
        let others = nested.clone().chain(delegated.clone()).copied();
        if !budget.spend(statement, || others.clone().count() * TABLE_BYTES) {
            return Vec::new();
        }

        let is_delegated = self
            .delegated
            .range(..=subnet)
            .next_back()
            .is_some_and(|outer| outer.contains(subnet));
        if is_delegated || delegated.count() > 0 {
            statement.mark_changed(values::DELEGATED);
        }
        if nested.count() > 0 {
            statement.mark_changed("the subnets inside this one are excluded from its prefix");
        }

        let parts = if is_delegated {
            Vec::new()
        } else {
            values::subtract(subnet, &others.collect())
        };
        budget.spend(statement, || parts.len() * ITEM_BYTES);
        parts
    }
}

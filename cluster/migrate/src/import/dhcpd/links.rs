//! Converts dhcpd's shared networks, subnets and ranges to links and pools.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;

use super::conversion::{Conversion, Link};
use super::scope::Scope;
use super::syntax::Statement;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

/// The subnets in a block and in its groups.
fn subnets_in(block: &Statement) -> Vec<(&Statement, Prefix)> {
    if block.is("subnet6") {
        let prefix =
            values::prefix(&block.joined(1)).or_else(|| block.refuse("missing or invalid IPv6 prefix"));
        return prefix.map(|prefix| (block, prefix)).into_iter().collect();
    }
    block
        .children()
        .iter()
        .filter(|inner| inner.is("subnet6") || inner.is("group"))
        .flat_map(subnets_in)
        .collect()
}

/// Returns the first address and last prefix of a `prefix6` range. Skips the first prefix if it contains the subnet
/// itself.
fn delegated_range(range: &Statement, subnet: Option<Prefix>) -> Option<(u128, Prefix)> {
    let last = range.is("prefix6").then(|| values::prefix(&range.joined(2)))??;
    let address = range.tokens.get(1)?.word().parse::<Ipv6Addr>().ok()?.to_bits();
    let first = Prefix::containing(address, last.len_bits().into()).ok()?;
    if first < last && subnet.is_some_and(|subnet| first.contains(subnet)) {
        range.mark_changed(format!("{first} is on-link, so it is not delegated"));
        return Some((first.last_bits() + 1, last));
    }
    Some((address, last))
}

/// Adds the minimal set of prefixes that covers each `prefix6` range in `block`.
fn collect_delegated(block: &Statement, subnet: Option<Prefix>, found: &mut BTreeSet<Prefix>) {
    let subnet = if block.is("subnet6") { values::prefix(&block.joined(1)) } else { subnet };
    block.children().iter().for_each(|inner| collect_delegated(inner, subnet, found));
    let Some((first, last)) = delegated_range(block, subnet) else { return };
    let (mut from, last) = (Some(first), last.last_bits());
    while let Some(first) = from.filter(|first| *first <= last) {
        let part =
            (0..=128).filter_map(|bits| Prefix::new(first, bits).ok()).find(|part| part.last_bits() <= last);
        from = part.and_then(|part| part.last_bits().checked_add(1));
        found.extend(part);
    }
}

impl<'s> Conversion<'s> {
    /// Converts the declarations in `block`. `link` is the enclosing link.
    pub(super) fn declarations(&mut self, block: &'s Statement, scope: &Scope<'s>, link: Option<&str>) {
        let subnet = block.is("subnet6").then(|| values::prefix(&block.joined(1))).flatten();
        let scope = &scope.in_subnet(subnet);
        self.subnets
            .extend(subnet.zip(link).map(|(prefix, link)| (prefix, (scope.clone(), link.to_owned()))));
        // dhcpd tries a link's pools in order, then the ranges outside any pool.
        let (ranges, others): (Vec<_>, Vec<_>) =
            block.children().iter().partition(|inner| inner.is("range6") || inner.is("prefix6"));
        for inner in others {
            match (inner.words().first().map_or("", String::as_str), link) {
                ("host", _) => self.declared_hosts.push((inner, scope.clone(), link.map(str::to_owned))),
                ("shared-network" | "subnet6", None) => self.link(inner, scope),
                ("subnet6", Some(_)) if inner.verdict().is_some() => {}
                ("group", _) | ("subnet6", Some(_)) => {
                    inner.mark_converted();
                    let scope = scope.child(inner, &self.definitions);
                    if inner.is("subnet6") && scope.has_options() {
                        inner.mark_changed(
                            "the link has several subnets, so this subnet's options are sent only to its \
                             reserved hosts and to clients with a lease from its pools",
                        );
                    }
                    self.declarations(inner, &scope, link);
                }
                ("pool6", Some(link)) => {
                    let Some(classes) =
                        self.guard(inner).or_else(|| inner.refuse("unsupported `allow` or `deny` statement"))
                    else {
                        continue;
                    };
                    inner.mark_converted();
                    let scope = scope.child(inner, &self.definitions);
                    for range in
                        inner.children().iter().filter(|range| range.is("range6") || range.is("prefix6"))
                    {
                        range.comments.borrow_mut().splice(..0, inner.comments.take());
                        self.pool(range, &scope, link, &classes);
                    }
                }
                _ => {}
            }
        }
        if let Some(link) = link {
            ranges.into_iter().for_each(|range| self.pool(range, scope, link, &[]));
        }
    }

    fn link(&mut self, block: &'s Statement, parent: &Scope<'s>) {
        let subnets = subnets_in(block);
        let usable = subnets.iter().find(|(_, prefix)| !values::is_link_local(*prefix));
        let Some(&(first, on_link)) = usable.or(subnets.first()) else {
            if block.verdict().is_none() {
                block.mark_skipped("contains no subnet6");
            }
            return;
        };
        block.mark_converted();
        let name = self.link_names.allocate(&block.joined(1).replace("::", ""));
        let mut scope = parent.child(block, &self.definitions);
        // A shared network's only subnet is merged into the link.
        let is_merged = subnets.len() == 1 && block.children().iter().any(|inner| std::ptr::eq(inner, first));
        if is_merged {
            first.mark_converted();
            scope = scope.child(first, &self.definitions);
        }
        let mut table = Table::new("[[link]]");
        table.comments = std::iter::once(block)
            .chain(subnets.iter().map(|(subnet, _)| *subnet))
            .flat_map(|block| block.comments.take())
            .collect();
        table.set("name", name.as_str());
        let (mut delegated, mut prefixes) = (BTreeSet::new(), Vec::new());
        collect_delegated(block, None, &mut delegated);
        for (subnet, prefix) in &subnets {
            if values::is_link_local(*prefix) {
                subnet.mark_changed(values::LINK_LOCAL);
                continue;
            }
            let parts = values::subtract(*prefix, &delegated);
            // If nothing remains, let network validation report the overlap.
            let parts = if parts.is_empty() { vec![*prefix] } else { parts };
            if parts != [*prefix] {
                subnet.mark_changed(values::DELEGATED);
            }
            prefixes.extend(parts.iter().map(|part| format!("{}/{}", part.ip(), part.len_bits())));
        }
        table.set("prefixes", prefixes);
        if scope.rapid_commit {
            table.set("rapid_commit", true);
        }
        self.link_vendors.extend(scope.vendors());
        scope.write_options(&self.definitions, &mut table);
        let (table_index, pools) = (self.tables.len(), self.pools.len());
        self.tables.push(table);
        // Fixed leases use these lifetimes if the link has no pool of their kind.
        if !scope.has_same_times(&self.global) {
            let mut table = Table::new("[link.lifetimes]");
            scope.write_times(["preferred", "valid"], &mut table);
            self.tables.push(table);
        }
        self.links.insert(name.clone(), Link { scope: scope.clone(), lifetimes: [scope.lifetimes()].into() });
        for block in std::iter::once(block).chain(is_merged.then_some(first)) {
            let conditions = self.conditions(block, Some(&format!("link('{name}')")), &scope);
            self.condition_classes.extend(conditions);
            self.declarations(block, &scope, Some(&name));
        }
        if self.pools.len() == pools {
            let placeholder = self.pool_names.allocate(&format!("{name}-idle"));
            first.mark_changed(format!(
                "the subnet has no range; added placeholder pool {placeholder}, which assigns no leases"
            ));
            let table = Table::placeholder_pool(&placeholder, &name, on_link, self.links.len());
            self.tables.push(table);
            self.pools.push(placeholder);
        }
        self.tables[table_index].comments.extend(block.take_comments());
    }

    fn pool(&mut self, range: &Statement, scope: &Scope<'s>, link: &str, classes: &[String]) {
        let words = range.words();
        if words.iter().any(|word| word == "temporary") {
            return range.mark_skipped("temporary addresses (IA_TA) are obsolete and not supported");
        }
        let text = words[1..].join(" ");
        let (ends, length) = text
            .split_once('/')
            .map_or((&text[..], None), |(ends, bits)| (ends, bits.trim().parse::<u8>().ok()));
        let ends: Option<Vec<Ipv6Addr>> = ends.split_whitespace().map(|end| end.parse().ok()).collect();
        let (key, bounds) = match (ends.as_deref(), length, range.is("range6")) {
            (Some([first, last]), None, true) => ("addresses", format!("{first}-{last}")),
            (Some([first, last]), Some(_), false) => {
                let delegated = delegated_range(range, scope.subnet);
                self.delegated.extend(
                    delegated
                        .zip(scope.subnet)
                        .map(|((first, last), subnet)| (first, (last.last_bits(), subnet))),
                );
                let first = delegated.map_or(*first, |(bits, _)| bits.into());
                ("prefixes", format!("{first}-{last}"))
            }
            (Some([_]), Some(_), true) => (
                "addresses",
                values::prefix(&text)
                    .map(|prefix| format!("{}/{}", prefix.ip(), prefix.len_bits()))
                    .unwrap_or(text),
            ),
            _ => {
                return range.mark_skipped(
                    "expected range6 FIRST LAST, range6 PREFIX, or prefix6 FIRST LAST /LENGTH",
                );
            }
        };
        range.mark_converted();
        let name = self.pool_names.allocate(&format!("{link}-{key}"));
        let mut table = Table::new("[[pool]]");
        table.comments = range.take_comments();
        table.set("name", name.as_str());
        table.set("link", link);
        table.set(key, bounds);
        length.filter(|_| key == "prefixes").into_iter().for_each(|bits| table.set("delegated_length", bits));
        if let Some(link) = self.links.get_mut(link) {
            if !scope.has_same_times(&link.scope) {
                scope.write_times(["preferred_lifetime", "valid_lifetime"], &mut table);
            }
            link.lifetimes.insert(scope.lifetimes());
        }
        scope.write_cache(&mut table);
        table.set("classes", classes.to_vec());
        self.link_vendors.extend(scope.vendors());
        scope.clone().write_options(&self.definitions, &mut table);
        self.tables.push(table);
        self.pools.push(name);
    }
}

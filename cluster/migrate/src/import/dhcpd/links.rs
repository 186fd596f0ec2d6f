//! Converts dhcpd's shared networks, subnets and ranges to links and pools.

use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;

use super::budget::{ITEM_BYTES, TABLE_BYTES};
use super::conversion::{Conversion, Link};
use super::layout::{self, Range};
use super::scope::Scope;
use super::syntax::Statement;
use super::verdicts;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

/// The subnets in a block and in its groups.
fn subnets_in(block: &Statement) -> Vec<(&Statement, Prefix)> {
    if block.is("subnet6") {
        let prefix = values::prefix(&block.joined(1))
            .or_else(|| block.refuse("missing or invalid IPv6 prefix"));
        return prefix.map(|prefix| (block, prefix)).into_iter().collect();
    }

    block
        .children()
        .iter()
        .filter(|inner| inner.is("subnet6") || inner.is("group"))
        .flat_map(subnets_in)
        .collect()
}

fn cidr(prefix: Prefix) -> String {
    format!("{}/{}", prefix.ip(), prefix.len_bits())
}

impl<'s> Conversion<'s> {
    /// Converts the declarations in `block`. `link` is the enclosing link, and `merged` a subnet that its caller
    /// converts.
    pub(super) fn declarations(
        &mut self,
        block: &'s Statement,
        scope: &Scope<'s>,
        link: Option<&str>,
        merged: Option<&Statement>,
    ) {
        let subnet = if block.is("subnet6") {
            values::prefix(&block.joined(1))
        } else {
            None
        };
        let scope = &scope.in_subnet(subnet);
        self.subnets.extend(
            subnet
                .zip(link)
                .map(|(prefix, link)| (prefix, (scope.clone(), link.to_owned()))),
        );

        // dhcpd tries a link's pools in order, then the ranges outside any pool.
        let (ranges, others): (Vec<_>, Vec<_>) = block
            .children()
            .iter()
            .partition(|inner| inner.is("range6") || inner.is("prefix6"));
        for inner in others.into_iter().filter(|inner| inner.block.is_some()) {
            if !self.budget.spend(inner, || scope.size()) {
                return;
            }
            match (inner.words().first().map_or("", String::as_str), link) {
                ("host", _) => {
                    self.declared_hosts
                        .push((inner, scope.clone(), link.map(str::to_owned)))
                }
                ("shared-network" | "subnet6", None) => self.link(inner, scope),
                ("subnet6", Some(_))
                    if inner.verdict().is_some_and(|verdict| verdict.is_omitted()) => {}
                ("subnet6", _) if merged.is_some_and(|merged| std::ptr::eq(merged, inner)) => {}
                ("group", _) | ("subnet6", Some(_)) => {
                    inner.mark_converted();
                    let scope = scope.child(inner, &self.definitions);
                    if inner.is("subnet6") && scope.has_options() {
                        inner.mark_changed(
                            "the link has several subnets, so this subnet's options are sent only to its \
                             reserved hosts and to clients with a lease from its pools",
                        );
                    }
                    self.declarations(inner, &scope, link, None);
                }
                ("pool6", Some(link)) => {
                    let Some(classes) = self
                        .guard(inner)
                        .or_else(|| inner.refuse("unsupported `allow` or `deny` statement"))
                    else {
                        continue;
                    };

                    inner.mark_converted();
                    let scope = scope.child(inner, &self.definitions);
                    for range in inner
                        .children()
                        .iter()
                        .filter(|range| range.is("range6") || range.is("prefix6"))
                    {
                        range
                            .comments
                            .borrow_mut()
                            .splice(..0, inner.comments.take());
                        self.pool(range, &scope, link, &classes);
                    }
                }
                _ => {}
            }
        }

        if let Some(link) = link {
            for range in ranges {
                self.pool(range, scope, link, &[]);
            }
        }
    }

    fn link(&mut self, block: &'s Statement, parent: &Scope<'s>) {
        let subnets = subnets_in(block);
        let Some(&(first, _)) = subnets.first() else {
            if block.verdict().is_none() {
                block.add_verdict(verdicts::unneeded(block, "contains no valid subnet6"));
            }
            return;
        };

        self.budget.spend(block, || TABLE_BYTES * subnets.len());
        block.mark_converted();
        let name = self.link_names.allocate(&block.joined(1).replace("::", ""));
        let mut scope = parent.child(block, &self.definitions);

        // A shared network's only subnet is merged into the link.
        let is_merged = subnets.len() == 1
            && block
                .children()
                .iter()
                .any(|inner| std::ptr::eq(inner, first));
        if is_merged {
            first.mark_converted();
            scope = scope.child(first, &self.definitions);
        }

        let mut table = self.origins.table("[[link]]", block);
        table.comments = std::iter::once(block)
            .chain(subnets.iter().map(|(subnet, _)| *subnet))
            .flat_map(|block| block.comments.take())
            .collect();
        table.set("name", name.as_str());
        let parts = subnets
            .iter()
            .flat_map(|(subnet, prefix)| self.layout.on_link(subnet, *prefix, &mut self.budget));
        table.set("prefixes", parts.map(cidr).collect::<Vec<_>>());
        if scope.rapid_commit {
            table.set("rapid_commit", true);
        }
        scope.write_options(&self.definitions, &mut table);

        let table_index = self.tables.len();
        self.tables.push(table);
        self.tables.extend(self.updates.link_table(
            block,
            &subnets,
            &scope.naming,
            &self.definitions,
        ));

        // Fixed leases use these lifetimes if the link has no pool of their kind.
        if !scope.has_same_times(&self.global) {
            let mut table = Table::new("[link.lifetimes]");
            scope.write_times(["preferred", "valid"], &mut table);
            self.tables.push(table);
        }

        self.links.insert(
            name.clone(),
            Link {
                scope: scope.clone(),
                lifetimes: [scope.lifetimes()].into(),
            },
        );

        for block in std::iter::once(block).chain(is_merged.then_some(first)) {
            let conditions = self.conditions(block, Some(&format!("link('{name}')")), &scope);
            self.condition_classes.extend(conditions);
            self.declarations(block, &scope, Some(&name), is_merged.then_some(first));
        }

        self.tables[table_index]
            .comments
            .extend(block.take_comments());
    }

    fn pool(
        &mut self,
        statement: &'s Statement,
        scope: &Scope<'s>,
        link: &str,
        classes: &[String],
    ) {
        if statement.words().iter().any(|word| word == "temporary") {
            return statement
                .mark_skipped("temporary addresses (IA_TA) are obsolete and not supported");
        }
        let Some(range) = Range::parse(statement) else {
            return statement.mark_skipped(
                "expected range6 FIRST LAST, range6 PREFIX, or prefix6 FIRST LAST /LENGTH, in ascending order",
            );
        };

        statement.mark_converted();
        let key = if statement.is("range6") {
            "addresses"
        } else {
            "prefixes"
        };
        for span @ (first, last) in self.layout.parts(statement, &range) {
            if !self.budget.spend(statement, || {
                TABLE_BYTES + scope.size() + ITEM_BYTES * classes.len()
            }) {
                return;
            }

            let name = self.pool_names.allocate(&format!("{link}-{key}"));
            let mut table = self.origins.table("[[pool]]", statement);
            table.comments = statement.take_comments();
            table.set("name", name.as_str());
            table.set("link", link);

            let is_written_as_prefix = statement.is("range6") && statement.joined(1).contains('/');
            let whole = if is_written_as_prefix {
                layout::prefixes(span).next()
            } else {
                None
            };
            let ends = || {
                format!(
                    "{}-{}",
                    Ipv6Addr::from(first),
                    Ipv6Addr::from(last & !values::host_mask(range.length))
                )
            };
            table.set(key, whole.map_or_else(ends, cidr));

            if statement.is("prefix6") {
                table.set("delegated_length", range.length);
                self.delegated
                    .extend(scope.subnet.map(|subnet| (first, (last, subnet))));
            }

            if let Some(link) = self.links.get_mut(link) {
                if !scope.has_same_times(&link.scope) {
                    scope.write_times(["preferred_lifetime", "valid_lifetime"], &mut table);
                }
                link.lifetimes.insert(scope.lifetimes());
            }

            scope.write_cache(&mut table);
            table.set("classes", classes.to_vec());
            scope.clone().write_options(&self.definitions, &mut table);
            self.tables.push(table);
        }
    }
}

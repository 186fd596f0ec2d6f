//! Converts the pools of one of Kea's subnets.

use std::net::Ipv6Addr;

use super::conversion::Conversion;
use super::hosts::SubnetContext;
use super::lifetimes::Lifetimes;
use super::node::{Node, inherited};
use super::subnet::{Subnet, read_prefix};
use crate::import::draft::{Table, lifetime};
use crate::import::report::HasVerdict;
use crate::import::values;

/// The default in both Kea and Leasehold.
const DEFAULT_QUARANTINE_SECS: u32 = 86_400;

impl<'k> Conversion<'k> {
    pub(super) fn pools(
        &mut self,
        SubnetContext { link, subnet, inherited_len, lifetimes_differ, .. }: SubnetContext<'_, 'k>,
    ) {
        let (node, lifetimes) = (subnet.scopes[0], Lifetimes::from_scopes(&subnet.scopes));
        // Record verdicts on the subnet's options even if no pool or host inherits them.
        self.definitions.options(&subnet.scopes, inherited_len);
        for (list, allocator) in [("pools", "allocator"), ("pd-pools", "pd-allocator")] {
            let allocator = inherited(&subnet.scopes, allocator, Node::text).map(|(name, _)| name);
            for pool in node.list(list) {
                let is_delegated = list == "pd-pools";
                let name = self
                    .pool_names
                    .allocate(&(subnet.name() + if is_delegated { "-prefixes" } else { "-addresses" }));
                let mut table = self.origins.table("[[pool]]", pool);
                table.comments = [node.get(list), Some(pool)]
                    .into_iter()
                    .flatten()
                    .flat_map(|node| node.comments.take())
                    .collect();
                table.set("name", name.as_str());
                table.set("link", link);
                if let Err(reason) = if is_delegated {
                    write_prefixes(pool, &mut table)
                } else {
                    write_addresses(pool, &mut table)
                } {
                    pool.mark_skipped(reason);
                    continue;
                }
                if lifetimes_differ {
                    lifetimes.write(["preferred_lifetime", "valid_lifetime"], node, &mut table);
                }
                lifetimes
                    .cache_threshold(&subnet.scopes)
                    .into_iter()
                    .for_each(|part| table.set("cache_threshold", part));
                if allocator == Some("iterative") {
                    table.set("allocator", "in-order");
                }
                if let Some(secs) = self
                    .server
                    .number("decline-probation-period")
                    .filter(|secs| *secs != DEFAULT_QUARANTINE_SECS)
                {
                    table.set("decline_quarantine", lifetime(secs));
                }
                let scopes = [&[pool], &subnet.scopes[..]].concat();
                let own = &scopes[..=inherited_len];
                let classes = self.classes.guard(own);
                self.pools.push((classes.is_empty(), name.clone()));
                table.set("classes", classes);
                let options = self.definitions.options(&scopes, own.len());
                self.classes.record_scope(&format!("pool('{name}')"), own, &options);
                self.definitions.write(options, own, &mut table);
                table.comments.extend(pool.take_comments());
                self.tables.push(table);
            }
        }
        for scope in
            subnet.scopes[..inherited_len].iter().filter(|scope| !scope.list("option-data").is_empty())
        {
            scope.mark_changed(
                "the link has several subnets, so this subnet's options are sent only to its reserved hosts \
                 and to clients with a lease from its pools",
            );
        }
    }

    pub(super) fn placeholder_pool(&mut self, link: &str, subnet: &Subnet<'k>, link_index: usize) {
        let name = self.pool_names.allocate(&format!("{link}-idle"));
        let table = Table::placeholder_pool(&name, link, subnet.prefix, link_index);
        subnet.scopes[0].mark_changed(format!(
            "the subnet has no pool; added placeholder pool {name}, which assigns no leases"
        ));
        self.tables.push(table);
        self.pools.push((true, name));
    }
}

fn write_addresses(pool: &Node, table: &mut Table) -> Result<(), &'static str> {
    let text = pool.text("pool").unwrap_or_default();
    let address = |text: &str| text.trim().parse::<Ipv6Addr>().ok();
    let range = text
        .split_once('-')
        .and_then(|(first, last)| Some(format!("{}-{}", address(first)?, address(last)?)));
    let converted = range.or_else(|| Some(values::prefix(text)?.to_string()));
    table.set_with_comments(
        "addresses",
        converted.ok_or("invalid `pool`: expected a prefix or FIRST - LAST")?,
        pool.comments_of("pool"),
    );
    Ok(())
}

fn write_prefixes(pool: &Node, table: &mut Table) -> Result<(), &'static str> {
    let prefix =
        read_prefix(pool, "prefix", "prefix-len").ok_or("missing or invalid `prefix` or `prefix-len`")?;
    let length = pool
        .number("delegated-len")
        .filter(|bits| *bits <= 128)
        .ok_or("`delegated-len` is missing or exceeds 128")?;
    table.set_with_comments("prefixes", prefix.to_string(), pool.comments_of("prefix"));
    table.set_with_comments("delegated_length", length, pool.comments_of("delegated-len"));
    if let Some(excluded) =
        read_prefix(pool, "excluded-prefix", "excluded-prefix-len").filter(|part| part.len_bits() > 0)
    {
        // Like Kea, use only the bits after the delegated prefix.
        let inside = excluded.bits() & u128::MAX.checked_shr(length).unwrap_or(0);
        let number = i64::try_from(inside >> (128 - excluded.len_bits()))
            .map_err(|_| "the excluded prefix is too long")?;
        table.set_with_comments("exclude_length", excluded.len_bits(), pool.comments_of("excluded-prefix"));
        table.set("exclude_subnet", number);
        pool.mark_key_changed(
            "excluded-prefix",
            "only clients that request option 67 get prefixes from this pool",
        );
    }
    Ok(())
}

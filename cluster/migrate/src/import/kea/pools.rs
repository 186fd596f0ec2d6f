//! Converts the pools of one of Kea's subnets.

use super::conversion::Conversion;
use super::hosts::SubnetContext;
use super::layout::PoolRange;
use super::lifetimes::Lifetimes;
use super::node::{Node, inherited};
use super::subnet::read_prefix;
use super::tagged::Level;
use crate::import::draft::{Table, lifetime};
use crate::import::report::HasVerdict;

/// The default in both Kea and Leasehold.
const DEFAULT_QUARANTINE_SECS: u32 = 86_400;

impl<'k> Conversion<'k> {
    /// How long Kea keeps an ended lease for its client, if the file says so.
    fn affinity(&self) -> Option<u32> {
        let settings = self.server.get("expired-leases-processing")?;
        let secs = settings.number("hold-reclaimed-time")?;
        settings.mark_converted();
        Some(secs)
    }

    pub(super) fn pools(
        &mut self,
        SubnetContext {
            link,
            subnet,
            inherited_len,
            lifetimes_differ,
            ..
        }: SubnetContext<'_, 'k>,
        ranges: &[PoolRange<'k>],
    ) {
        let node = subnet.scopes[0];
        let lifetimes = Lifetimes::from_scopes(&subnet.scopes);

        // Record verdicts on the subnet's parameters even if no pool or host inherits them.
        self.definitions.options(&subnet.scopes, inherited_len);
        self.classes.guard(&subnet.scopes[..inherited_len]);

        let allocators = ["allocator", "pd-allocator"]
            .map(|key| inherited(&subnet.scopes, key, Node::text).map(|(name, _)| name));
        let cache_threshold = lifetimes.cache_threshold(&subnet.scopes);
        let quarantine = self
            .server
            .number("decline-probation-period")
            .filter(|secs| *secs != DEFAULT_QUARANTINE_SECS);
        let affinity = self.affinity();

        let mut with_options = Vec::new();
        let mut others = Vec::new();
        for range in ranges {
            let pool = range.node;
            let (list, source, key, allocator) = match range.delegated_length {
                None => ("pools", "pool", "addresses", allocators[0]),
                Some(_) => ("pd-pools", "prefix", "prefixes", allocators[1]),
            };

            let name = self
                .pool_names
                .allocate(&format!("{}-{key}", subnet.name()));
            let mut table = self.origins.table("[[pool]]", pool);
            table.comments = [node.get(list), Some(pool)]
                .into_iter()
                .flatten()
                .flat_map(|node| node.comments.take())
                .collect();
            table.set("name", name.as_str());
            table.set("link", link);
            table.set_with_comments(key, range.text(), pool.comments_of(source));
            if let Some(length) = range.delegated_length
                && let Err(reason) = write_delegation(pool, length, &mut table)
            {
                pool.mark_skipped(reason);
                continue;
            }

            if lifetimes_differ {
                lifetimes.write(["preferred_lifetime", "valid_lifetime"], node, &mut table);
            }
            if let Some(part) = cache_threshold {
                table.set("cache_threshold", part);
            }
            if allocator == Some("iterative") {
                table.set("allocator", "in-order");
            }
            if let Some(secs) = quarantine {
                table.set("decline_quarantine", lifetime(secs));
            }
            if let Some(secs) = affinity {
                table.set("affinity", lifetime(secs));
            }

            let scopes = [&[pool], &subnet.scopes[..]].concat();
            let own = &scopes[..=inherited_len];
            self.pools.push(name.clone());
            table.set("classes", self.classes.guard(own));
            let options = self.definitions.options(&scopes, own.len());
            let test = format!("pool('{name}')");
            let tagged = self.definitions.tagged_options(&scopes, own.len());
            self.classes.record_tagged(Level::Pool, Some(&test), tagged);
            self.classes.record_scope(&test, own, &options);
            self.definitions.write(options, own, &mut table);
            table.comments.extend(pool.take_comments());

            if pool.list("option-data").is_empty() {
                others.push(table)
            } else {
                with_options.push(table)
            }
        }

        for scope in subnet.scopes[..inherited_len]
            .iter()
            .filter(|scope| !scope.list("option-data").is_empty())
        {
            scope.mark_changed("the link has several subnets, so this subnet's options are copied to its pools and reservations; \
                 clients without a lease get the link's options");
            if with_options.len() > 1 {
                scope.mark_changed(
                    "the copy in one of a client's pools can override an option of another",
                );
            }
        }

        // The first pool in the file wins, so a pool's own options must precede copies of the subnet's.
        self.tables.extend(with_options.into_iter().chain(others));
    }
}

fn write_delegation(pool: &Node, length: u32, table: &mut Table) -> Result<(), &'static str> {
    table.set_with_comments(
        "delegated_length",
        length,
        pool.comments_of("delegated-len"),
    );
    if let Some(excluded) = read_prefix(pool, "excluded-prefix", "excluded-prefix-len")
        .filter(|part| part.len_bits() > 0)
    {
        // Like Kea, use only the bits after the delegated prefix.
        let inside = excluded.bits() & u128::MAX.checked_shr(length).unwrap_or(0);
        let number = i64::try_from(inside >> (128 - excluded.len_bits()))
            .map_err(|_| "the excluded prefix is too long")?;
        table.set_with_comments(
            "exclude_length",
            excluded.len_bits(),
            pool.comments_of("excluded-prefix"),
        );
        table.set("exclude_subnet", number);
        pool.mark_key_skipped(
            "excluded-prefix",
            "converted, but only clients that request option 67 get prefixes from this pool, whereas Kea also serves \
             the others: add a pool for them. Unlike in Kea 2.2, the exclusion never applies to reserved prefixes outside it",
        );
    }
    Ok(())
}

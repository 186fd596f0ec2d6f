//! Reads pools and their defaults, and names the pools that have no name.

use std::collections::BTreeMap;

use leasehold_model::network::keys::{LIFETIMES, POOL};
use leasehold_proto::types::FrontendId;
use leasehold_proto::{convert, v1};

use super::keys::{narrow, read};
use super::location::Locations;
use super::pool_names;
use super::reader::{NetworkReader, names, refuse_empty};
use super::values::{Addresses, parse_addresses};
use crate::parser::{Located, Table};

/// What `addresses`, or `prefixes` with `delegated_length`, say about a pool.
struct Extent {
    kind: v1::IaKind,
    /// The first and last address or prefix. `None` if they are missing or invalid.
    bounds: Option<(u128, u128)>,
    length_bits: u32,
}

impl NetworkReader {
    pub(super) fn read_pool_defaults(&mut self, mut table: Table<'_>) {
        self.pool_default_locations = Locations::new(&table);
        self.pool_defaults.length_bits = table
            .number("delegated_length", 1, 128)
            .map_or(0, |n| narrow(n.value));

        for key in POOL {
            match LIFETIMES
                .iter()
                .find(|lifetime| lifetime.name == key.name.replace("_lifetime", ""))
            {
                Some(lifetime) => table.refuse(
                    key.name,
                    format!("set this as `{}` under [lifetimes]", lifetime.name),
                ),
                None if key.name == "empty_by" => table.refuse(
                    key.name,
                    "set this on the pool that is to be emptied".to_owned(),
                ),
                None => read(
                    &mut table,
                    std::slice::from_ref(key),
                    &mut self.pool_defaults,
                ),
            }
        }
        table.finish();
    }

    /// `inside` is the link that contains the table, if any.
    pub(super) fn read_pool(&mut self, mut table: Table<'_>, inside: Option<&str>) {
        let mut locations = Locations::new(&table);
        // Whether a range size is valid depends on the pool, so report that at the pool.
        for key in POOL.iter().filter(|key| key.name != "range_size") {
            locations.inherit(key.name, &self.pool_default_locations, key.name);
        }

        let name = table
            .string("name")
            .map(|name| name.value)
            .unwrap_or_default();
        let link = match inside {
            Some(link) => link.to_owned(),
            None => self.name(
                &mut table,
                "link",
                "specify the link that the pool serves, or use [[link.pool]]",
            ),
        };

        let extent = self.read_extent(&mut table);
        let mut wire = v1::Pool {
            name,
            link,
            kind: extent.kind.into(),
            length_bits: extent.length_bits,
            ..self.pool_defaults.clone()
        };
        if let Some((first, last)) = extent.bounds {
            wire.first = first.to_be_bytes().to_vec();
            wire.last = last.to_be_bytes().to_vec();
        }

        read(&mut table, POOL, &mut wire);
        wire.exclude = exclude(&mut table);
        refuse_empty(&table, "classes");
        wire.classes = names(&mut table, "classes");
        wire.options = self.read_options(table.table("options"), &mut locations);

        table.finish();
        self.pools.push(locations);
        self.wire.pools.push(wire);
    }

    /// Names pools `LINK-addresses` or `LINK-prefixes`, or after their first address if that is ambiguous. Names thus
    /// never depend on the order of pools. A pool that exists keeps its name when the file is applied.
    pub(super) fn name_pools(&mut self) {
        let mut uses: BTreeMap<String, usize> = BTreeMap::new();
        let mut unnamed = Vec::new();
        for (pool, locations) in self.wire.pools.iter_mut().zip(&self.pools) {
            let is_unnamed = !locations.has("name");
            if is_unnamed {
                pool.name = pool_names::plain(pool);
            }
            *uses.entry(pool.name.clone()).or_default() += 1;
            if is_unnamed {
                unnamed.push(pool);
            }
        }

        for (pool, index) in unnamed.into_iter().zip(1..) {
            if uses[&pool.name] > 1 || FrontendId::new(&pool.name).is_err() {
                // Invalid bounds have been reported, so any unique name will do.
                let first = convert::pool_bounds(pool).map_or(index, |(first, _)| first);
                pool.name = pool_names::by_address(pool, first);
            }
        }
    }

    /// Reads `addresses`, or `prefixes` with `delegated_length`.
    fn read_extent(&mut self, table: &mut Table<'_>) -> Extent {
        let has_length = table.has("delegated_length");
        let has_addresses = table.has("addresses");
        let has_prefixes = table.has("prefixes");

        let addresses = table.parsed("addresses", parse_addresses);
        let prefixes = table.parsed("prefixes", parse_addresses);
        let length_at = table.offset("delegated_length");
        let default = Some(self.pool_defaults.length_bits).filter(|bits| *bits > 0 && !has_length);
        let length = table
            .number("delegated_length", 1, 128)
            .map(|n| narrow(n.value))
            .or(default);
        let at = addresses
            .as_ref()
            .or(prefixes.as_ref())
            .map_or(table.at, |bounds| bounds.at);

        match (has_addresses, has_prefixes) {
            (true, true) => table.problem(
                at,
                "prefixes",
                "conflicts with `addresses`; use separate pools for addresses and prefixes",
            ),
            (false, false) => table.missing(
                "addresses",
                "set `addresses` to \"PREFIX\" or \"FIRST-LAST\", or set `prefixes` and `delegated_length`",
            ),
            (true, false) if has_length => {
                table.problem(
                    length_at,
                    "delegated_length",
                    "applies only to pools with `prefixes`; remove it",
                );
            }
            (false, true) if !has_length && !self.pool_default_locations.has("delegated_length") => {
                table.missing("delegated_length", "specify the length of the delegated prefixes, such as 56");
            }
            (true, false) => {
                self.incomplete |= addresses.is_none();
                return Extent {
                    kind: v1::IaKind::Na,
                    bounds: addresses.map(|addresses| addresses.value.bounds(128)),
                    length_bits: 128,
                };
            }
            (false, true) => {
                if let (Some(prefixes), Some(length)) = (prefixes, length) {
                    return Extent {
                        kind: v1::IaKind::Pd,
                        bounds: self.delegated(table, &prefixes, length),
                        length_bits: length,
                    };
                }
            }
        }

        self.incomplete = true;
        let kind = if has_prefixes {
            v1::IaKind::Pd
        } else {
            v1::IaKind::Na
        };
        Extent {
            kind,
            bounds: None,
            length_bits: length.unwrap_or(128),
        }
    }

    fn delegated(
        &mut self,
        table: &Table<'_>,
        from: &Located<Addresses>,
        length: u32,
    ) -> Option<(u128, u128)> {
        if let Addresses::Prefix(prefix) = from.value
            && u32::from(prefix.len_bits()) > length
        {
            let message = format!("{prefix} is too small to contain a delegated /{length}");
            table.problem(from.at, "prefixes", message);
            self.incomplete = true;
            return None;
        }
        Some(from.value.bounds(length))
    }
}

/// The part of a delegated prefix that the client must not use for its own networks (RFC 6603, PD-08).
fn exclude(table: &mut Table<'_>) -> Option<v1::PrefixExclude> {
    let length = table.number("exclude_length", 1, 128);
    let subnet = table.number("exclude_subnet", 0, i64::MAX.cast_unsigned());
    match (length, subnet) {
        (Some(length), subnet) => Some(v1::PrefixExclude {
            length_bits: narrow(length.value),
            subnet: subnet.map_or(0, |subnet| subnet.value),
        }),
        (None, Some(subnet)) => {
            table.problem(subnet.at, "exclude_subnet", "requires `exclude_length`");
            None
        }
        (None, None) => None,
    }
}

//! Reads pools.

use leasehold_proto::network::keys::POOL;
use leasehold_proto::v1;

use super::keys::{narrow, read};
use super::location::Locations;
use super::reader::{NetworkReader, names, refuse_empty};
use super::values::{Addresses, parse_addresses};
use crate::parser::{Located, Table};

impl NetworkReader {
    pub(super) fn read_pool(&mut self, mut table: Table<'_>) {
        let mut locations = Locations::new(&table);
        let name = self.name(&mut table, "name", "specify a name for the pool");
        let link = self.name(&mut table, "link", "specify the link that the pool serves");
        let (kind, bounds, length_bits) = self.read_bounds(&mut table);
        let mut wire = v1::Pool { name, link, kind: kind.into(), length_bits, ..v1::Pool::default() };
        if let Some(bounds) = bounds {
            (wire.first, wire.last) = (bounds.0.to_be_bytes().to_vec(), bounds.1.to_be_bytes().to_vec());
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

    /// Reads `addresses`, or `prefixes` with `delegated_length`.
    fn read_bounds(&mut self, table: &mut Table<'_>) -> (v1::IaKind, Option<(u128, u128)>, u32) {
        let has_length = table.has("delegated_length");
        let (has_addresses, has_prefixes) = (table.has("addresses"), table.has("prefixes"));
        let addresses = table.parsed("addresses", parse_addresses);
        let prefixes = table.parsed("prefixes", parse_addresses);
        let length_at = table.offset("delegated_length");
        let length = table.number("delegated_length", 1, 128).map(|n| narrow(n.value));
        let at = addresses.as_ref().or(prefixes.as_ref()).map_or(table.at, |bounds| bounds.at);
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
            (false, true) if !has_length => {
                table.missing("delegated_length", "specify the length of the delegated prefixes, such as 56");
            }
            (true, false) => {
                self.incomplete |= addresses.is_none();
                return (v1::IaKind::Na, addresses.map(|a| a.value.bounds(128)), 128);
            }
            (false, true) => {
                if let (Some(prefixes), Some(length)) = (prefixes, length) {
                    let bounds = self.delegated(table, &prefixes, length);
                    return (v1::IaKind::Pd, bounds, length);
                }
            }
        }
        self.incomplete = true;
        (if has_prefixes { v1::IaKind::Pd } else { v1::IaKind::Na }, None, length.unwrap_or(128))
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

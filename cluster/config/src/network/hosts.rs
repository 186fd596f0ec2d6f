//! Reads the hosts of a network file.

use leasehold_model::network::keys::Notation;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;

use super::classes::TESTS;
use super::keys::{narrow, value};
use super::lints;
use super::location::Locations;
use super::reader::{NetworkReader, names};
use super::values::{parse_ipv6, parse_prefix};
use crate::parser::Table;

/// The keys that identify a host. They use the same syntax as class tests.
pub const IDENTIFIER_KEYS: [&str; 5] = [
    "duid",
    "link_layer",
    "interface_id",
    "remote_id",
    "subscriber_id",
];

/// The field for one of [`IDENTIFIER_KEYS`], or for `relay`.
pub(super) fn identifier_mut<'h>(host: &'h mut v1::Host, key: &str) -> Option<&'h mut Vec<u8>> {
    if key == "relay" {
        return Some(&mut host.relay);
    }

    let v1::Host {
        duid,
        link_layer,
        interface_id,
        remote_id,
        subscriber_id,
        ..
    } = host;
    [duid, link_layer, interface_id, remote_id, subscriber_id]
        .into_iter()
        .nth(IDENTIFIER_KEYS.iter().position(|k| *k == key)?)
}

/// Reads one of a host's `addresses`.
pub(super) fn parse_fixed_address(text: &str) -> Result<Prefix, String> {
    let bare = text.strip_suffix("/128").unwrap_or(text);
    if bare.contains('/') {
        return Err(format!(
            "`{text}` has a prefix length; remove the length, or use `prefixes` for a delegated prefix"
        ));
    }
    Ok(Prefix::address(parse_ipv6(bare)?))
}

/// Reads one of a host's `prefixes`.
pub(super) fn parse_fixed_prefix(text: &str) -> Result<Prefix, String> {
    match parse_prefix(text)? {
        prefix if prefix.is_address() => Err(format!(
            "`{text}` is a single address; move it to `addresses`"
        )),
        prefix => Ok(prefix),
    }
}

/// Adds an address or prefix to a host. No network uses `::/16`, so a value in it is a suffix.
pub(super) fn add_fixed(host: &mut v1::Host, prefix: Prefix) {
    let list = if prefix.ip().segments()[0] == 0 {
        &mut host.suffixes
    } else {
        &mut host.fixed
    };
    list.push(prefix.into());
}

pub(super) fn add_link_layer(host: &mut v1::Host, address: Vec<u8>) {
    if host.link_layer.is_empty() {
        host.link_layer = address;
    } else {
        host.other_link_layers.push(address);
    }
}

impl NetworkReader {
    pub(super) fn read_host(&mut self, mut table: Table<'_>) {
        let mut locations = Locations::new(&table);
        let mut host = v1::Host {
            name: self.name(
                &mut table,
                "name",
                "specify a name for the host reservation",
            ),
            ..Default::default()
        };
        host.link = table
            .string("link")
            .map(|link| link.value)
            .unwrap_or_default();

        for test in TESTS {
            if test.field == v1::ClientField::LinkLayer {
                for found in table.one_or_list(test.key, test.parse) {
                    add_link_layer(&mut host, found.value);
                }
            } else if let Some(bytes) = identifier_mut(&mut host, test.key)
                && let Some(found) = table.parsed(test.key, test.parse)
            {
                if test.field == v1::ClientField::Duid {
                    lints::duid(&table, found.at, &found.value);
                }
                *bytes = found.value;
            }
        }

        host.iaid = value(&mut table, "iaid", Notation::Number(0, u32::MAX.into())).map(narrow);
        let addresses = table.one_or_list("addresses", parse_fixed_address);
        let prefixes = table.one_or_list("prefixes", parse_fixed_prefix);
        for fixed in addresses.into_iter().chain(prefixes) {
            add_fixed(&mut host, fixed.value);
        }

        host.hostname = table
            .string("hostname")
            .map(|name| name.value)
            .unwrap_or_default();
        host.preferred_lifetime_secs =
            value(&mut table, "preferred_lifetime", Notation::Lifetime).map_or(0, narrow);
        host.valid_lifetime_secs =
            value(&mut table, "valid_lifetime", Notation::Lifetime).map_or(0, narrow);
        host.identify_by = table
            .string("identify_by")
            .map(|name| name.value)
            .unwrap_or_default();
        host.description = table
            .string("description")
            .map(|text| text.value)
            .unwrap_or_default();
        host.classes = names(&mut table, "classes");
        host.options = self.read_options(table.table("options"), &mut locations);

        table.finish();
        self.hosts.push(locations);
        self.wire.hosts.push(host);
    }
}

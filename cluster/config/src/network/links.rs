//! Reads links, and the selectors that choose a link for relayed messages.

use leasehold_model::network::keys::{LIMITS, LINK};
use leasehold_proto::v1;

use super::classes::TESTS;
use super::dns::read_names;
use super::keys::{read, read_lifetimes, read_table};
use super::location::Locations;
use super::reader::{NetworkReader, names, refuse_empty};
use super::values::{parse_hex_or_text, parse_prefix};
use crate::parser::Table;
use crate::security;

impl NetworkReader {
    pub(super) fn read_link(&mut self, mut table: Table<'_>) {
        let mut locations = Locations::new(&table);
        // `interface_id` is the short form of a `select` with this key only.
        if !table.has("select") {
            locations.set("select", table.offset("interface_id"));
        }

        let name = self.name(&mut table, "name", "specify a name for the link");
        let prefixes = table.one_or_list("prefixes", parse_prefix);
        let prefixes = prefixes
            .into_iter()
            .map(|prefix| prefix.value.into())
            .collect();
        let mut link = v1::Link {
            name,
            prefixes,
            ..v1::Link::default()
        };
        link.description = table
            .string("description")
            .map(|text| text.value)
            .unwrap_or_default();
        read(&mut table, LINK, &mut link);

        if let Some(interface_id) = table.parsed("interface_id", parse_hex_or_text) {
            let interface_id = interface_id.value;
            link.selectors.push(v1::LinkSelector {
                interface_id,
                ..v1::LinkSelector::default()
            });
        }
        link.selectors
            .extend(table.tables("select").into_iter().filter_map(selector));

        link.identify_by = table
            .string("identify_by")
            .map(|text| text.value)
            .unwrap_or_default();
        let mut lookup_name = |key| {
            table
                .parsed(key, security::name("name"))
                .map(|name| name.value)
                .unwrap_or_default()
        };
        link.lookup = lookup_name("lookup");
        link.lookup_unknown = lookup_name("lookup_unknown");
        link.lookup_fallback = lookup_name("lookup_fallback");

        refuse_empty(&table, "classes");
        link.classes = names(&mut table, "classes");
        link.options = self.read_options(table.table("options"), &mut locations);
        link.limits = read_table(table.table("limits"), LIMITS);
        link.lifetimes = read_lifetimes(table.table("lifetimes"), &mut locations);
        link.names = read_names(
            table.table("names"),
            self.wire.names.as_ref(),
            &mut locations,
        );

        if let Some(index) = table.parsed("relationship", |name| self.relationship_index(name)) {
            self.link_relationships
                .insert(link.name.clone(), index.value);
        }
        for pool in table.tables("pool") {
            self.read_pool(pool, Some(&link.name));
        }

        table.finish();
        self.links.push(locations);
        self.wire.links.push(link);
    }
}

/// Reads the relay data that selects a link (SV-153). An empty selector is an error, since it would match every
/// relay.
fn selector(mut table: Table<'_>) -> Option<v1::LinkSelector> {
    let mut selector = v1::LinkSelector::default();
    if !TESTS
        .iter()
        .any(|test| selector_field(&mut selector, test.field).is_some() && table.has(test.key))
    {
        table.missing(
            "relay",
            "specify at least one of relay, relay_id, interface_id, remote_id and subscriber_id",
        );
    }

    for test in TESTS {
        if let Some(bytes) = selector_field(&mut selector, test.field) {
            *bytes = table
                .parsed(test.key, test.parse)
                .map(|found| found.value)
                .unwrap_or_default();
        }
    }

    table.finish();
    (selector != v1::LinkSelector::default()).then_some(selector)
}

/// The selector's field for a test; `None` if that test cannot select a link.
pub(super) fn selector_field(
    selector: &mut v1::LinkSelector,
    field: v1::ClientField,
) -> Option<&mut Vec<u8>> {
    match field {
        v1::ClientField::Relay => Some(&mut selector.relay),
        v1::ClientField::RelayId => Some(&mut selector.relay_id),
        v1::ClientField::InterfaceId => Some(&mut selector.interface_id),
        v1::ClientField::RemoteId => Some(&mut selector.remote_id),
        v1::ClientField::SubscriberId => Some(&mut selector.subscriber_id),
        _ => None,
    }
}

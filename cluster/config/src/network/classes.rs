//! Parses client classes.

use leasehold_model::network::keys::{CLASS, LIMITS, Notation};
use leasehold_model::options::format_bytes;
use leasehold_proto::v1;

use super::identity::{
    colon_hex, enterprise_text, link_layer_text, parse_duid, parse_enterprise, parse_link_layer,
};
use super::keys::{narrow, read, read_table, value};
use super::lints;
use super::location::Locations;
use super::reader::NetworkReader;
use super::values::{parse_hex_or_text, parse_ipv6};
use crate::parser::Table;

/// A client field that a class can match on.
pub(super) struct FieldTest {
    pub(super) key: &'static str,
    pub(super) field: v1::ClientField,
    pub(super) parse: fn(&str) -> Result<Vec<u8>, String>,
    /// The inverse of `parse`.
    pub(super) write: fn(&[u8]) -> String,
}

const fn test(
    key: &'static str,
    field: v1::ClientField,
    parse: fn(&str) -> Result<Vec<u8>, String>,
    write: fn(&[u8]) -> String,
) -> FieldTest {
    FieldTest {
        key,
        field,
        parse,
        write,
    }
}

/// All tests except the architecture, which is a number. They are stored in this order.
pub(super) const TESTS: &[FieldTest] = &[
    test("duid", v1::ClientField::Duid, parse_duid, colon_hex),
    test(
        "vendor_class",
        v1::ClientField::VendorClass,
        parse_enterprise,
        enterprise_text,
    ),
    test(
        "user_class",
        v1::ClientField::UserClass,
        parse_hex_or_text,
        format_bytes,
    ),
    test(
        "link_layer",
        v1::ClientField::LinkLayer,
        parse_link_layer,
        link_layer_text,
    ),
    test("relay", v1::ClientField::Relay, parse_address, address_text),
    test("relay_id", v1::ClientField::RelayId, parse_duid, colon_hex),
    test(
        "interface_id",
        v1::ClientField::InterfaceId,
        parse_hex_or_text,
        format_bytes,
    ),
    test(
        "remote_id",
        v1::ClientField::RemoteId,
        parse_enterprise,
        enterprise_text,
    ),
    test(
        "subscriber_id",
        v1::ClientField::SubscriberId,
        parse_hex_or_text,
        format_bytes,
    ),
];

fn parse_address(text: &str) -> Result<Vec<u8>, String> {
    parse_ipv6(text).map(|bits| bits.to_be_bytes().to_vec())
}

/// Formats 16 bytes as an IPv6 address.
fn address_text(bytes: &[u8]) -> String {
    match <[u8; 16]>::try_from(bytes) {
        Ok(bytes) => std::net::Ipv6Addr::from(bytes).to_string(),
        Err(_) => format_bytes(bytes),
    }
}

impl NetworkReader {
    pub(super) fn read_class(&mut self, mut table: Table<'_>) {
        let mut locations = Locations::new(&table);
        let name = self.name(&mut table, "name", "specify a name for the class");

        let has_test = table.has("architecture") || TESTS.iter().any(|test| table.has(test.key));
        for key in TESTS.iter().map(|test| test.key).chain(["architecture"]) {
            if table.is_empty_list(key) {
                table.problem(
                    table.offset(key),
                    key,
                    "an empty list matches no client; add a value or omit the key",
                );
            }
        }

        let mut class = v1::Class {
            name,
            tests: read_tests(&mut table),
            ..v1::Class::default()
        };
        // If every test failed to parse, the class must not also be reported as having none.
        self.incomplete |= has_test && class.tests.is_empty();

        let non_empty = |text: &str| match text.trim() {
            "" => Err("must not be empty; specify a value or omit the key".to_owned()),
            text => Ok(text.to_owned()),
        };
        class.test = table
            .parsed("test", non_empty)
            .map(|test| test.value)
            .unwrap_or_default();
        read(&mut table, CLASS, &mut class);
        class.preference = value(&mut table, "preference", Notation::Number(0, 255)).map(narrow);
        class.limits = read_table(table.table("limits"), LIMITS);
        class.options = self.read_options(table.table("options"), &mut locations);

        table.finish();
        self.classes.push(locations);
        self.wire.classes.push(class);
    }
}

fn read_tests(table: &mut Table<'_>) -> Vec<v1::ClientTest> {
    let mut tests = Vec::new();
    let mut add = |field: v1::ClientField, values: Vec<Vec<u8>>| {
        if !values.is_empty() {
            tests.push(v1::ClientTest {
                field: field.into(),
                values,
            });
        }
    };

    for test in TESTS {
        let values = table.one_or_list(test.key, test.parse);
        if test.field == v1::ClientField::Duid {
            for duid in &values {
                lints::duid(table, duid.at, &duid.value);
            }
        }
        add(
            test.field,
            values.into_iter().map(|value| value.value).collect(),
        );
    }

    let architectures = table.numbers("architecture", 0, u16::MAX.into());
    let bytes = |number: u64| {
        u16::try_from(number)
            .unwrap_or(u16::MAX)
            .to_be_bytes()
            .to_vec()
    };
    add(
        v1::ClientField::Architecture,
        architectures
            .into_iter()
            .map(|architecture| bytes(architecture.value))
            .collect(),
    );
    tests
}

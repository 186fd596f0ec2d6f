//! The serialized forms of classes, hosts, links, pools and relationships.

use leasehold_model::network::keys::{
    AUTO, CLASS, LIFETIMES, LIMITS, LINK, Notation, POOL, RELATIONSHIP,
};
use leasehold_model::network::{Link, Network};
use leasehold_model::options::{Dictionary, format_bytes};
use leasehold_model::pool::Pool;
use leasehold_proto::types::IaKind;
use leasehold_proto::{convert, v1};
use serde::Serialize;

use super::options::OptionsText;
use crate::network::classes::TESTS;
use crate::network::dns::NamesText;
use crate::network::hosts::identifier_mut;
use crate::network::identity::{colon_hex, link_layer_text};
use crate::network::keys::{KeyValues, text};
use crate::network::links::selector_field;
use crate::network::values::addresses_text;

/// A class. Each test is a key with an array of values.
#[derive(Serialize)]
pub(super) struct ClassText {
    name: String,
    #[serde(flatten)]
    tests: toml::Table,
    #[serde(skip_serializing_if = "String::is_empty")]
    test: String,
    #[serde(flatten)]
    values: KeyValues,
    #[serde(skip_serializing_if = "Option::is_none")]
    preference: Option<u32>,
    #[serde(skip_serializing_if = "KeyValues::is_empty")]
    limits: KeyValues,
    #[serde(skip_serializing_if = "OptionsText::is_empty")]
    options: OptionsText,
}

impl ClassText {
    pub(super) fn new(dictionary: &Dictionary, mut wire: v1::Class) -> Self {
        Self {
            tests: wire.tests.iter().filter_map(test).collect(),
            values: KeyValues::new(CLASS, &mut wire),
            test: wire.test,
            preference: wire.preference,
            limits: KeyValues::sorted(LIMITS, &mut wire.limits.unwrap_or_default()),
            options: OptionsText::new(dictionary, wire.options.as_ref()),
            name: wire.name,
        }
    }
}

fn test(wire: &v1::ClientTest) -> Option<(String, toml::Value)> {
    if wire.field() == v1::ClientField::Architecture {
        let number = |bytes: &Vec<u8>| {
            bytes
                .iter()
                .fold(0, |number, byte| (number << 8) | i64::from(*byte))
        };
        let numbers: Vec<i64> = wire.values.iter().map(number).collect();
        return Some(("architecture".to_owned(), numbers.into()));
    }

    let test = TESTS.iter().find(|test| test.field == wire.field())?;
    let values: Vec<String> = wire
        .values
        .iter()
        .map(|value| (test.write)(value))
        .collect();
    Some((test.key.to_owned(), values.into()))
}

/// The host's non-empty fields.
pub(crate) fn host(dictionary: &Dictionary, mut wire: v1::Host) -> KeyValues {
    let mut keys = vec![
        ("name", wire.name.as_str().into()),
        ("link", wire.link.as_str().into()),
    ];
    keys.extend(TESTS.iter().filter_map(|test| {
        Some((
            test.key,
            (test.write)(identifier_mut(&mut wire, test.key)?).into(),
        ))
    }));

    if let Some((_, value)) = keys.iter_mut().find(|(key, _)| *key == "link_layer")
        && !wire.other_link_layers.is_empty()
    {
        let all = std::iter::once(&wire.link_layer).chain(&wire.other_link_layers);
        *value = all
            .map(|address| link_layer_text(address))
            .collect::<Vec<_>>()
            .into();
    }

    keys.extend(wire.iaid.map(|iaid| ("iaid", iaid.into())));
    for (key, is_address) in [("addresses", true), ("prefixes", false)] {
        let fixed = wire
            .fixed
            .iter()
            .chain(&wire.suffixes)
            .flat_map(convert::prefix)
            .filter(|fixed| fixed.is_address() == is_address);
        keys.push((
            key,
            toml::Value::Array(fixed.map(|fixed| fixed.to_string().into()).collect()),
        ));
    }

    keys.push(("hostname", wire.hostname.into()));
    for (key, secs) in [
        ("preferred_lifetime", wire.preferred_lifetime_secs),
        ("valid_lifetime", wire.valid_lifetime_secs),
    ] {
        if secs != 0
            && let Some(value) = text(Notation::Lifetime, Some(secs.into()))
        {
            keys.push((key, value));
        }
    }

    keys.push(("identify_by", wire.identify_by.into()));
    keys.push(("description", wire.description.into()));
    keys.push(("classes", wire.classes.into()));
    keys.push((
        "options",
        OptionsText::new(dictionary, wire.options.as_ref()).0.into(),
    ));

    // Omit empty values.
    keys.retain(|(_, value)| match value {
        toml::Value::Array(items) => !items.is_empty(),
        toml::Value::Table(table) => !table.is_empty(),
        other => other.as_str() != Some(""),
    });
    KeyValues(keys)
}

#[derive(Serialize)]
pub(super) struct LinkText {
    name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    description: String,
    prefixes: Vec<String>,
    #[serde(flatten)]
    values: KeyValues,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    classes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    interface_id: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    identify_by: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    lookup: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    lookup_unknown: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    lookup_fallback: String,
    #[serde(skip_serializing_if = "OptionsText::is_empty")]
    options: OptionsText,
    #[serde(skip_serializing_if = "KeyValues::is_empty")]
    limits: KeyValues,
    #[serde(skip_serializing_if = "KeyValues::is_empty")]
    lifetimes: KeyValues,
    #[serde(skip_serializing_if = "Option::is_none")]
    names: Option<NamesText>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    select: Vec<KeyValues>,
}

impl LinkText {
    pub(super) fn new(
        dictionary: &Dictionary,
        network: &Network,
        link: &Link,
        mut wire: v1::Link,
    ) -> Self {
        let values = KeyValues::new(LINK, &mut wire);
        let mut selectors = wire.selectors;

        // The first selector is written in its short form if it has only an Interface-Id.
        let is_short = |selector: &v1::LinkSelector| {
            let interface_id = selector.interface_id.clone();
            *selector
                == v1::LinkSelector {
                    interface_id,
                    ..v1::LinkSelector::default()
                }
        };
        let short = selectors
            .first()
            .is_some_and(is_short)
            .then(|| selectors.remove(0));

        Self {
            name: wire.name,
            description: wire.description,
            // Include the length even for /128, because the parser requires it.
            prefixes: link
                .prefixes
                .iter()
                .map(|prefix| format!("{}/{}", prefix.ip(), prefix.len_bits()))
                .collect(),
            values,
            classes: wire.classes,
            identify_by: wire.identify_by,
            lookup: wire.lookup,
            lookup_unknown: wire.lookup_unknown,
            lookup_fallback: wire.lookup_fallback,
            interface_id: short.map(|selector| format_bytes(&selector.interface_id)),
            options: OptionsText::new(dictionary, wire.options.as_ref()),
            limits: KeyValues::sorted(LIMITS, &mut wire.limits.unwrap_or_default()),
            lifetimes: KeyValues::sorted(LIFETIMES, &mut wire.lifetimes.unwrap_or_default()),
            names: wire
                .names
                .map(|names| NamesText::new(&names, network.to_wire().names.as_ref())),
            select: selectors.into_iter().map(select).collect(),
        }
    }
}

fn select(mut selector: v1::LinkSelector) -> KeyValues {
    let given = TESTS.iter().filter_map(|test| {
        let bytes = selector_field(&mut selector, test.field).filter(|bytes| !bytes.is_empty())?;
        Some((test.key, (test.write)(bytes).into()))
    });
    KeyValues(given.collect())
}

#[derive(Serialize)]
pub(super) struct PoolText {
    name: String,
    link: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    addresses: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefixes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delegated_length: Option<u8>,
    #[serde(flatten)]
    values: KeyValues,
    #[serde(skip_serializing_if = "Option::is_none")]
    exclude_length: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exclude_subnet: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    classes: Vec<String>,
    #[serde(skip_serializing_if = "OptionsText::is_empty")]
    options: OptionsText,
}

impl PoolText {
    pub(super) fn new(dictionary: &Dictionary, pool: &Pool, mut wire: v1::Pool) -> Self {
        let geometry = &pool.geometry;
        let last = geometry.prefix_at(geometry.last_slot()).bits();
        let bounds = addresses_text(
            geometry.first_bits(),
            last,
            u32::from(geometry.length_bits()),
        );
        let (addresses, prefixes, delegated_length) = match pool.kind {
            IaKind::Na => (Some(bounds), None, None),
            IaKind::Pd => (None, Some(bounds), Some(geometry.length_bits())),
        };

        let mut values = KeyValues::new(POOL, &mut wire);
        values.0.sort_by_key(|(key, _)| sort_position(key));
        Self {
            name: wire.name,
            link: wire.link,
            addresses,
            prefixes,
            delegated_length,
            values,
            exclude_length: pool.exclude.map(|exclude| exclude.len_bits),
            exclude_subnet: pool.exclude.map(|exclude| exclude.subnet),
            classes: wire.classes,
            options: OptionsText::new(dictionary, wire.options.as_ref()),
        }
    }
}

/// The position of a pool's key in the file: bounds follow the key that they bound, and `range_size` comes last.
fn sort_position(key: &str) -> Option<usize> {
    let bounded = key.trim_end_matches("_min").trim_end_matches("_max");
    let position = POOL.iter().position(|key| key.name == bounded);
    if key == "range_size" {
        Some(POOL.len())
    } else {
        position
    }
}

#[derive(Serialize)]
pub(super) struct RelationshipText {
    name: String,
    /// `None` until the store has generated the DUID.
    #[serde(skip_serializing_if = "Option::is_none")]
    server_duid: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    former_server_duids: Vec<String>,
    primary: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    secondary: String,
    pools: Vec<String>,
    #[serde(flatten)]
    values: KeyValues,
}

impl RelationshipText {
    pub(super) fn new(mut wire: v1::Relationship) -> Self {
        Self {
            values: KeyValues::new(RELATIONSHIP, &mut wire),
            name: wire.name,
            server_duid: (!wire.server_duid.is_empty()).then(|| colon_hex(&wire.server_duid)),
            former_server_duids: Vec::from_iter(
                wire.former_server_duids.iter().map(|duid| colon_hex(duid)),
            ),
            primary: wire.primary,
            secondary: wire.secondary,
            pools: wire.pools,
        }
    }
}

#[derive(Serialize)]
pub(super) struct AutoText {
    frontends: Vec<String>,
    #[serde(flatten)]
    values: KeyValues,
}

impl AutoText {
    pub(super) fn new(mut wire: v1::Auto) -> Self {
        Self {
            values: KeyValues::new(AUTO, &mut wire),
            frontends: wire.frontends,
        }
    }
}

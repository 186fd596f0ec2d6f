//! Converts host fields to and from single strings, for CSV cells and command-line arguments.
//!
//! The syntax is that of the network file, and values round-trip.

use std::path::Path;

use leasehold_model::options::Dictionary;
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1;
use toml::Value;

use super::classes::TESTS;
use super::hosts::{
    add_fixed, add_link_layer, identifier_mut, parse_fixed_address, parse_fixed_prefix,
};
use super::identity::parse_link_layer;
use super::location::Locations;
use super::reader::NetworkReader;
use super::text::items;
use crate::digits::parse_digits;
use crate::duration::parse_lifetime;
use crate::parser::{self, Problems, Source, Table, parse};

/// Reads and writes hosts, with the options that one network defines.
pub struct HostNotation {
    reader: NetworkReader,
    dictionary: Dictionary,
}

impl HostNotation {
    pub fn new(definitions: &[v1::OptionDefinition]) -> Self {
        // Definitions from the store are always valid.
        let dictionary = || Dictionary::new(definitions).unwrap_or_default();
        Self {
            reader: NetworkReader {
                dictionary: Some(dictionary()),
                ..Default::default()
            },
            dictionary: dictionary(),
        }
    }

    /// The host's non-empty fields, in network file form.
    pub fn values(&self, host: v1::Host) -> Vec<(&'static str, Value)> {
        items::host(&self.dictionary, host).0
    }

    /// Sets a key of a host, or adds to it if it is a list. An error names the key.
    pub fn set(&mut self, host: &mut v1::Host, key: &str, text: &str) -> Result<(), String> {
        self.read(host, key, text)
            .map_err(|why| format!("{key}: {}", parser::annotate(why)))
    }

    fn read(&mut self, host: &mut v1::Host, key: &str, text: &str) -> Result<(), String> {
        let items = text
            .split(|c: char| c.is_whitespace() || ",;|".contains(c))
            .filter(|item| !item.is_empty());
        match key {
            "name" => host.name = text.to_owned(),
            "link" => host.link = text.to_lowercase(),
            "hostname" => host.hostname = text.to_owned(),
            "identify_by" => host.identify_by = text.to_lowercase(),
            "description" => host.description = text.to_owned(),
            "addresses" | "prefixes" => {
                let parse = if key == "addresses" {
                    parse_fixed_address
                } else {
                    parse_fixed_prefix
                };
                for item in items {
                    add_fixed(host, parse(item.trim_matches(['[', ']']))?);
                }
            }
            // Spaces may separate either addresses or the bytes of one address.
            "link_layer" => match link_layer(text) {
                Ok(address) => add_link_layer(host, address),
                Err(error)
                    if items
                        .clone()
                        .next()
                        .is_none_or(|first| link_layer(first).is_err()) =>
                {
                    return Err(error);
                }
                Err(_) => {
                    for item in items {
                        add_link_layer(host, link_layer(item)?);
                    }
                }
            },
            "iaid" => host.iaid = Some(iaid(text)?),
            "classes" => host.classes.extend(items.map(str::to_lowercase)),
            "preferred_lifetime" => host.preferred_lifetime_secs = seconds(text)?,
            "valid_lifetime" => host.valid_lifetime_secs = seconds(text)?,
            "options" => host.options = self.options(text)?,
            _ => {
                let test = TESTS.iter().find(|test| test.key == key);
                let (test, bytes) = test
                    .zip(identifier_mut(host, key))
                    .ok_or("unknown host reservation key")?;
                *bytes = (test.parse)(text)?;
            }
        }
        Ok(())
    }

    /// Reads an inline table, with or without its braces.
    fn options(&mut self, text: &str) -> Result<Option<v1::DhcpOptions>, String> {
        let text = if text.starts_with('{') {
            format!("options = {text}")
        } else {
            format!("options = {{ {text} }}")
        };

        let source = Source::new(Path::new(""), &text);
        let problems = Problems::new(&source);
        let options = parse(&problems).as_ref().map(|document| {
            let mut root = Table::root(document, &problems);
            let options = self
                .reader
                .read_options(root.table("options"), &mut Locations::default());
            root.finish();
            options
        });

        problems.finish(options).map_err(|errors| {
            let each = errors
                .0
                .iter()
                .map(|error| match error.field.strip_prefix("options.") {
                    Some(name) => format!("{name}: {}", error.message),
                    None => format!(
                        "{}; use the form dns_servers = [\"2001:db8::53\"]",
                        error.message
                    ),
                });
            each.collect::<Vec<_>>().join("; ")
        })
    }
}

fn link_layer(text: &str) -> Result<Vec<u8>, String> {
    let bytes = parse_link_layer(text)?;
    // Spreadsheets treat some addresses as numbers and drop their leading zeros.
    if !text.contains('/') && bytes.len() != 2 + 6 {
        return Err(format!(
            "`{text}` is not a 6-byte Ethernet address; correct it, or use TYPE/ADDRESS for other hardware types"
        ));
    }
    Ok(bytes)
}

/// An IAID in decimal, or in hex as clients print it.
fn iaid(text: &str) -> Result<u32, String> {
    let is_bytes = text.split(':').map(str::len).eq([2; 4]);
    let number = match text.strip_prefix("0x").or(is_bytes.then_some(text)) {
        Some(hex) => u32::from_str_radix(&hex.replace(':', ""), 16).ok(),
        None => parse_digits(text.strip_suffix(".0").unwrap_or(text)),
    };
    number.ok_or_else(|| {
        format!("`{text}` is not a 32-bit number; use the form 26, 0x1a or 00:00:00:1a")
    })
}

/// A lifetime. A bare number means seconds, as in the tables of other servers.
fn seconds(text: &str) -> Result<u32, String> {
    let secs = match parse_digits(text.strip_suffix(".0").unwrap_or(text)) {
        Some(secs) => secs,
        None => parse_lifetime(&text.to_lowercase()).map(Lifetime::to_wire)?,
    };

    match secs {
        0 => Err("must be greater than 0; omit it to use the default".to_owned()),
        secs => Ok(secs),
    }
}

/// Formats one of [`HostNotation::values`] as a single string.
pub fn host_cell(key: &str, value: &Value) -> String {
    match (key, value) {
        ("interface_id" | "subscriber_id", Value::String(text)) => identifier(text),
        ("remote_id", Value::String(text)) => text.split_once(':').map_or_else(
            || text.clone(),
            |(number, item)| format!("{number}:{}", identifier(item)),
        ),
        ("link_layer", Value::String(text))
            if !text.contains('/') && text.split(':').count() != 6 =>
        {
            format!("1/{text}")
        }
        (_, Value::String(text)) => text.clone(),
        (_, Value::Array(items)) => items
            .iter()
            .map(|item| host_cell(key, item))
            .collect::<Vec<_>>()
            .join(" "),
        _ => inline(value),
    }
}

/// Uses hex for identifiers that a spreadsheet might trim, split or treat as a formula.
fn identifier(text: &str) -> String {
    let is_plain = text.starts_with(char::is_alphanumeric)
        && !text.ends_with(' ')
        && !text.contains([',', ';', '"', '=']);
    if is_plain {
        text.to_owned()
    } else {
        text.bytes()
            .fold("0x".to_owned(), |all, byte| format!("{all}{byte:02x}"))
    }
}

/// Formats a value as one line of TOML. Semicolons are escaped, because they separate cells in some locales.
fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => {
            let escaped = |c: char| {
                if c.is_control() || ";\"\\".contains(c) {
                    format!("\\u{:04x}", u32::from(c))
                } else {
                    c.to_string()
                }
            };
            format!("\"{}\"", text.chars().map(escaped).collect::<String>())
        }
        Value::Array(items) => format!(
            "[{}]",
            items.iter().map(inline).collect::<Vec<_>>().join(", ")
        ),
        Value::Table(table) => {
            let entries: Vec<_> = table
                .iter()
                .map(|(key, value)| format!("{key} = {}", inline(value)))
                .collect();
            format!("{{ {} }}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

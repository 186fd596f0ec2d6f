//! Presents the objects of a JSON file as rows, so that their keys and values mean the same as in CSV.

use std::collections::BTreeMap;

use csv::StringRecord;
use leasehold_config::{HostNotation, host_cell};
use leasehold_proto::v1;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value};

use super::absent_columns::GivenKeys;
use super::columns::{key_of, normalize};
use super::row::Omission;
use crate::model::HostState;

/// Limits memory, because a parsed value is much larger than its text.
const OBJECT_BYTES_MAX: usize = 1 << 20;
/// Each key is compared with all known titles.
const KEYS_MAX: usize = 512;

/// The output of `hosts --output json` or `GET /v1/hosts`, an audit record, or the reservations of a network file.
#[derive(Deserialize)]
struct Listing<'t> {
    #[serde(borrow, alias = "host", alias = "items", alias = "previous_hosts")]
    hosts: &'t RawValue,
}

/// Whether a listing of `len` hosts says that there are more.
fn is_page(listing: &str, len: usize) -> bool {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(listing).unwrap_or_default();
    fields
        .iter()
        .any(|(key, value)| match normalize(key).as_str() {
            "nextcursor" | "next" | "nextpagetoken" | "previous" | "hasmore" | "truncated" => {
                !["null", "false", "\"\""].contains(&value.get())
            }
            "count" | "total" | "totalcount" => {
                value.get().parse().is_ok_and(|total: usize| total > len)
            }
            _ => false,
        })
}

/// Iterates over the line number and text of each host.
#[derive(Clone)]
pub(super) struct Objects<'t> {
    rest: &'t str,
    line: usize,
    /// Whether the file is one page of a longer listing.
    pub(super) is_page: bool,
}

impl<'t> Objects<'t> {
    /// Accepts a listing, an array, or a sequence of objects. Returns `None` if the text does not look like JSON.
    pub(super) fn find(text: &'t str) -> Result<Option<Self>, String> {
        let start = text.trim_start();
        let inside = start.strip_prefix('[').unwrap_or(start).trim_start();
        if !inside.starts_with(['{', ']']) {
            return Ok(None);
        }

        // Checked in advance, so that nothing is imported from a truncated file.
        let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
        values
            .try_for_each(|value| value.map(drop))
            .map_err(|error| format!("invalid JSON: {error}"))?;

        let listing = serde_json::from_str::<Listing<'t>>(start)
            .ok()
            .map(|listing| listing.hosts.get());
        let rest = listing
            .filter(|hosts| hosts.starts_with('['))
            .unwrap_or(start);
        let before = &text[..rest.as_ptr().addr() - text.as_ptr().addr()];

        let mut objects = Self {
            rest,
            line: 1 + before.matches('\n').count(),
            is_page: false,
        };
        objects.is_page = listing.is_some() && is_page(start, objects.clone().count());
        Ok(Some(objects))
    }

    fn advance(&mut self, len: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        self.line += taken.matches('\n').count();
        taken
    }
}

impl<'t> Iterator for Objects<'t> {
    type Item = (usize, &'t str);

    fn next(&mut self) -> Option<Self::Item> {
        // The syntax is valid, so the punctuation of arrays can be skipped.
        let start = self
            .rest
            .find(|c: char| !c.is_whitespace() && !"[,]".contains(c))?;
        self.advance(start);

        let value = <&RawValue>::deserialize(&mut Deserializer::from_str(self.rest)).ok()?;
        Some((self.line, self.advance(value.get().len())))
    }
}

fn cell(key: &str, value: &Value) -> Result<String, String> {
    let value = toml::Value::try_from(value)
        .map_err(|_| format!("{key}: contains `null` or a number that is too large"))?;
    Ok(host_cell(key, &value))
}

/// Sets a key of a host, without the guesses and corrections of an import. An empty value is left unset.
pub fn set_value(
    notation: &mut HostNotation,
    host: &mut v1::Host,
    key: &str,
    value: &Value,
) -> Result<(), String> {
    match value {
        Value::Null => Ok(()),
        Value::Array(items) => items
            .iter()
            .try_for_each(|item| set_value(notation, host, key, item)),
        Value::String(text) if text.is_empty() => Ok(()),
        Value::String(text) => notation.set(host, key, text),
        _ => notation.set(host, key, &cell(key, value)?),
    }
}

/// Converts an object to column titles and cells. Keys whose value is `null` or `[]` are only added to `given`.
pub(super) fn row(
    object: &str,
    given: &mut GivenKeys,
) -> Result<(StringRecord, StringRecord), Omission> {
    if object.len() > OBJECT_BYTES_MAX {
        return Err(format!("the object exceeds {} MiB", OBJECT_BYTES_MAX >> 20).into());
    }
    let mut fields: BTreeMap<String, Value> = serde_json::from_str(object).map_err(
        |_| r#"expected an object such as {"name": "printer", "mac": "52:54:00:12:34:56"}"#,
    )?;
    if fields.len() > KEYS_MAX {
        return Err(format!("the object has more than {KEYS_MAX} keys").into());
    }

    // In another tool's inventory, `state` says whether the machine is in service. In Leasehold's own listing it does
    // not, so it must not be read as a status.
    if fields
        .get("state")
        .is_some_and(|state| HostState::deserialize(state).is_ok())
        && fields.contains_key("source")
    {
        fields.remove("state");
    }
    fields
        .retain(|key, _| !["resolved", "inventory", "client", "resource"].contains(&key.as_str()));

    // As columns, these could hide another key for the same field.
    let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    for (title, _) in fields.extract_if(.., |_, value| is_empty(value)) {
        if let Some(key) = key_of(&title) {
            given.insert(key);
        }
    }

    match fields.remove("source").as_ref().and_then(Value::as_str) {
        Some("file") => return Err(Omission::Excluded("is defined in the network file")),
        Some("lookup") => return Err(Omission::Excluded("is the answer to a lookup")),
        _ => {}
    }

    // A saved listing from 0.5.0 or earlier repeats the first of `link_layers` as `link_layer`.
    if let Some(all) = fields.remove("link_layers") {
        let first = all[0].clone();
        if fields
            .insert("link_layer".to_owned(), all)
            .is_some_and(|repeated| repeated != first)
        {
            return Err("`link_layer` and `link_layers` disagree; remove one of them".into());
        }
    }

    let mut cells = StringRecord::new();
    for (key, value) in &fields {
        cells.push_field(&cell(key, value)?);
    }
    Ok((fields.keys().collect(), cells))
}

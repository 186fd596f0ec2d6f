//! Generates the network file's JSON Schema, for editors.
//!
//! Keys and types are collected by running the parser on a sample with every table. Descriptions come from the tables
//! in docs/reference/network-file.md, so there is no separate key list to maintain. String formats such as prefixes
//! are validated only by `config check`.

use std::collections::BTreeMap;
use std::path::Path;

use leasehold_model::options::catalogue::CATALOGUE;
use serde_json::{Map, Value, json};

use super::reader::NetworkReader;
use crate::duration::duration_pattern;
use crate::parser::{Problems, Shape, Source, Table, parse, without_indices};

/// Contains every table, with just enough values for the parser to visit all keys.
const SAMPLE: &str = r#"
timing = {}
server = {}
limits = {}
lifetimes = {}
names = {}
zone = [{}]
option = [{ name = "a", code = 65000, type = "string" }]
options = { raw = {} }
class = [{ limits = {} }]
host = [{}]
link = [{ limits = {}, lifetimes = {}, names = {}, select = [{}], pool = [{}] }]
pool_defaults = {}
pool = [{}]
relationship = [
  { server_duid = "uuid" },
  { server_duid = { type = "llt", link_layer = "00:01", time = 0 } },
  { server_duid = { type = "en", enterprise = 0, identifier = "a" } },
  { server_duid = { type = "uuid" } },
]
auto = {}
"#;

const DOCUMENT: &str = include_str!("../../../../docs/reference/network-file.md");

/// The headings under which the document explains the keys of a table.
const HEADINGS: [(&str, &str); 23] = [
    ("", "Top-level keys"),
    ("timing", "[timing]"),
    ("server", "[server]"),
    ("limits", "Limits"),
    ("lifetimes", "Lifetimes"),
    ("names", "Names"),
    ("link.names", "Names"),
    ("zone", "[[zone]]"),
    ("option", "[[option]]"),
    ("options", "Options"),
    ("class", "[[class]]"),
    ("class.limits", "Limits"),
    ("host", "[[host]]"),
    ("link", "[[link]]"),
    ("link.limits", "Limits"),
    ("link.lifetimes", "Lifetimes"),
    ("link.select", "[[class]]"),
    ("link.pool", "[[pool]]"),
    ("pool", "[[pool]]"),
    ("pool_defaults", "[pool_defaults]"),
    ("relationship", "[[relationship]]"),
    ("relationship.server_duid", "The server DUID"),
    ("auto", "[auto]"),
];

/// The keys of one kind of table.
#[derive(Default)]
struct Keys {
    /// The accepted types of each key, in parsing order.
    shapes: Vec<(&'static str, Vec<Shape>)>,
    /// The keys that every such table must have.
    required: Vec<&'static str>,
    is_open: bool,
}

/// Keyed by table path, such as `link.select`.
type Tables = BTreeMap<String, Keys>;

/// The schema, in draft 2020-12.
pub fn schema() -> Value {
    let tables = tables();
    let mut schema = object(&tables, "");

    let mut options = object(&tables, "options");
    for entry in CATALOGUE {
        let description = format!(
            "Option {} ({}), of type `{}`",
            entry.code, entry.source, entry.ty
        );
        options["properties"][entry.name] = json!({ "description": description });
    }

    schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    schema["title"] = "Leasehold network file".into();
    schema["$defs"] = json!({ "options": options });
    schema
}

/// Runs the parser on the sample and collects the declared keys.
fn tables() -> Tables {
    let source = Source::new(Path::new("specimen"), SAMPLE);
    let problems = Problems::with_outlines(&source);
    if let Some(document) = parse(&problems) {
        NetworkReader::default().read(Table::root(&document, &problems));
    }

    let mut tables = Tables::new();
    for outline in problems.into_outlines() {
        let required: Vec<_> = outline
            .known
            .iter()
            .filter(|known| known.is_required)
            .map(|k| k.key)
            .collect();
        let keys = tables
            .entry(without_indices(&outline.path))
            .or_insert_with(|| Keys {
                required: required.clone(),
                ..Keys::default()
            });
        keys.required.retain(|key| required.contains(key));
        keys.is_open |= outline.is_open;

        for known in outline.known {
            match keys.shapes.iter_mut().find(|(key, _)| *key == known.key) {
                None => keys.shapes.push((known.key, vec![known.shape])),
                Some((_, shapes)) if !shapes.contains(&known.shape) => shapes.push(known.shape),
                Some(_) => {}
            }
        }
    }
    tables
}

/// The schema of a table.
fn object(tables: &Tables, path: &str) -> Value {
    let Some(keys) = tables.get(path) else {
        return json!({ "type": "object" });
    };

    let mut properties = Map::new();
    for (key, shapes) in &keys.shapes {
        properties.insert((*key).to_owned(), property(tables, path, key, shapes));
    }

    json!({
        "type": "object",
        "properties": properties,
        "required": keys.required,
        "additionalProperties": keys.is_open,
    })
}

/// The schema and description of a key in the table at `path`.
fn property(tables: &Tables, path: &str, key: &str, shapes: &[Shape]) -> Value {
    let inside = if path.is_empty() {
        key.to_owned()
    } else {
        format!("{path}.{key}")
    };
    let mut forms: Vec<Value> = shapes
        .iter()
        .map(|shape| value(tables, &inside, *shape))
        .collect();
    let mut schema = if forms.len() == 1 {
        forms.remove(0)
    } else {
        json!({ "anyOf": forms })
    };

    if let Some(description) = description(path, key) {
        schema["description"] = description.into();
    }
    schema
}

/// The schema of a value. `path` is that of its key.
fn value(tables: &Tables, path: &str, shape: Shape) -> Value {
    let text = || json!({ "type": "string" });
    let number = |min, max| json!({ "type": "integer", "minimum": min, "maximum": max });
    let or_list = |item: Value| json!({ "anyOf": [item, { "type": "array", "items": item }] });
    match shape {
        Shape::Flag => json!({ "type": "boolean" }),
        Shape::Text => text(),
        Shape::Choice(choices) => json!({ "enum": choices }),
        Shape::Duration(keyword) => {
            json!({ "type": "string", "pattern": duration_pattern(keyword) })
        }
        Shape::Number(min, max) => number(min, max),
        Shape::NumberOr(keyword, min, max) => {
            json!({ "anyOf": [number(min, max), { "enum": [keyword] }] })
        }
        Shape::Thousandths(min) => {
            json!({ "type": "number", "minimum": f64::from(min) / 1000.0, "maximum": 1 })
        }
        Shape::FractionOrDuration => {
            let either = [Shape::Thousandths(1), Shape::Duration(None)];
            json!({ "anyOf": either.map(|shape| value(tables, path, shape)) })
        }
        Shape::Texts => json!({ "type": "array", "items": text() }),
        Shape::TextOrTexts => or_list(text()),
        Shape::NumberOrNumbers(min, max) => or_list(number(min, max)),
        Shape::Table if path.ends_with("options") => json!({ "$ref": "#/$defs/options" }),
        Shape::Table => object(tables, path),
        Shape::Tables => json!({ "type": "array", "items": object(tables, path) }),
    }
}

/// A key's description from the manual. Top-level tables use the first paragraph of their section.
fn description(path: &str, key: &str) -> Option<String> {
    let heading = |path: &str| {
        HEADINGS
            .iter()
            .find(|(known, _)| *known == path)
            .map(|(_, heading)| *heading)
    };

    if path.is_empty()
        && let Some(heading) = heading(key)
    {
        let paragraph = section(heading)?.split("\n\n").nth(1)?;
        return Some(without_links(&paragraph.replace('\n', " ")));
    }

    let path = if path == "pool_defaults" {
        "pool"
    } else {
        path
    };

    // Find the row whose first cell lists the key, and the key's position in that cell.
    let quoted = format!("`{key}`");
    let (index, row) = section(heading(path)?)?.lines().find_map(|line| {
        let cells: Vec<&str> = line
            .strip_prefix('|')?
            .strip_suffix('|')?
            .split('|')
            .map(str::trim)
            .collect();
        Some((
            cells.first()?.split(", ").position(|name| name == quoted)?,
            cells,
        ))
    })?;

    // Two keys in one row have their defaults in the same order.
    let default = |cell: &&str| {
        let each: Vec<&str> = cell.split(", ").collect();
        let is_each = each.len() == row[0].split(", ").count();
        let default = if is_each { each[index] } else { cell };
        let is_informative =
            !default.is_empty() && default != "none" && !default.contains("required");
        is_informative.then(|| format!(". Default: {default}"))
    };

    let default = row[1..row.len() - 1]
        .first()
        .and_then(default)
        .unwrap_or_default();
    Some(without_links(&format!("{}{default}", row.last()?)))
}

/// The part of the document under a heading, up to the next one.
fn section(heading: &str) -> Option<&'static str> {
    let has_heading = |part: &&str| {
        part.trim_start_matches('#')
            .trim_start()
            .starts_with(&format!("{heading}\n"))
    };
    DOCUMENT.split("\n#").find(has_heading)
}

/// Replaces Markdown links with their text, since editors cannot follow them. Drops links that form a one-word
/// sentence, such as "Details".
fn without_links(mut text: &str) -> String {
    let mut out = String::new();
    while let Some((before, rest)) = text.split_once('[') {
        out.push_str(before);
        let link = rest
            .split_once("](")
            .filter(|(label, _)| !label.contains(['[', ']']));
        match link.and_then(|(label, target)| Some((label, target.split_once(')')?.1))) {
            Some((label, after)) => {
                let is_sentence =
                    out.ends_with(". ") && (after.is_empty() || after.starts_with('.'));
                if is_sentence && !label.contains(' ') {
                    out.truncate(out.len() - 2);
                } else {
                    out.push_str(label);
                }
                text = after;
            }
            None => {
                out.push('[');
                text = rest;
            }
        }
    }
    out + text
}

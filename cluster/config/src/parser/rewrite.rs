//! Changes the values in a file. In TOML, whatever is unchanged keeps its comments and layout.

use std::collections::BTreeSet;

use serde_json::{Map, Value};
use toml_edit::{Array, ArrayOfTables, DocumentMut, Item, RawString};

use super::json::is_json;

/// The values in a TOML or JSON file.
pub(crate) fn values(text: &str) -> Result<Value, String> {
    if is_json(text) {
        serde_json::from_str(text).map_err(|error| error.to_string())
    } else {
        toml::from_str(text).map_err(|error| error.message().to_owned())
    }
}

/// Turns `text`, which has the values `old`, into a file with the values `new`.
pub(crate) fn rewrite(text: &str, old: &Value, new: &Value) -> Result<String, String> {
    if is_json(text) {
        return Ok(format!("{new:#}\n"));
    }

    let mut document = text
        .parse::<DocumentMut>()
        .map_err(|error| error.message().to_owned())?;
    update(document.as_item_mut(), old, new)?;

    let mut edited = document.to_string();
    if text.contains("\r\n") {
        edited = edited.replace("\r\n", "\n").replace('\n', "\r\n");
    }

    // Where tables are interleaved, a new header could take over another table's subtables.
    if values(&edited)? != *new {
        return Err(
            "cannot make this change automatically; edit the network file instead".to_owned(),
        );
    }
    Ok(edited)
}

fn update(item: &mut Item, old: &Value, new: &Value) -> Result<(), String> {
    let has_headers = item.as_table().is_some_and(|table| !table.is_dotted());
    let are_tables = |items: &[Value]| !items.is_empty() && items.iter().all(Value::is_object);

    match (old, new) {
        _ if old == new => {}
        (Value::Object(old), Value::Object(new)) if !new.is_empty() || has_headers => {
            let table = item.as_table_like_mut().ok_or("expected a table")?;
            for key in old.keys().filter(|key| !new.contains_key(*key)) {
                table.remove(key);
            }
            for (key, value) in name_first(new) {
                if let Some((item, old)) = table.get_mut(key).zip(old.get(key)) {
                    update(item, old, value)?;
                    continue;
                }

                let mut item = Item::Value(inline(value)?);
                if has_headers {
                    item = item
                        .into_array_of_tables()
                        .map_or_else(|item| item, Item::ArrayOfTables);
                }
                table.insert(key, item);
            }
        }
        (Value::Array(old), Value::Array(new))
            if item.is_array() && !old.is_empty() && !new.is_empty() =>
        {
            update_array(item.as_array_mut().ok_or("expected an array")?, old, new)?;
        }
        (Value::Array(old), Value::Array(new)) if item.is_array_of_tables() && are_tables(new) => {
            update_tables(
                item.as_array_of_tables_mut().ok_or("expected an array")?,
                old,
                new,
            )?;
        }
        _ => {
            let mut value = inline(new)?;
            *value.decor_mut() = item
                .as_value()
                .map(|old| old.decor().clone())
                .unwrap_or_default();
            *item = Item::Value(value);
        }
    }
    Ok(())
}

/// For each new item, the index of the old item that it replaces. That is an equal item or one with the same name, or
/// else an otherwise unused item at the same position.
fn origins(old: &[Value], new: &[Value]) -> Vec<Option<usize>> {
    let mut origins = Vec::new();
    let mut next = 0;
    for item in new {
        let is_same =
            |old: &Value| old == item || item["name"].is_string() && old["name"] == item["name"];
        let found = old[next..].iter().position(is_same).map(|at| next + at);
        next = found.map_or(next, |at| at + 1);
        origins.push(found);
    }

    // An item without a match takes the place of the next old item, unless that one is kept.
    let kept = BTreeSet::from_iter(origins.iter().flatten().copied());
    next = 0;
    for origin in &mut origins {
        if origin.is_none() && next < old.len() && !kept.contains(&next) {
            *origin = Some(next);
        }
        next = origin.map_or(next, |at| at + 1);
    }
    origins
}

fn update_tables(tables: &mut ArrayOfTables, old: &[Value], new: &[Value]) -> Result<(), String> {
    let mut written = Vec::from_iter(std::mem::take(tables).into_iter().map(Item::Table));
    let empty = Map::new().into();
    for (new, origin) in new.iter().zip(origins(old, new)) {
        let (mut table, old) = match origin {
            Some(at) => (std::mem::take(&mut written[at]), &old[at]),
            None => (toml_edit::table(), &empty),
        };
        update(&mut table, old, new)?;
        tables.extend(table.into_table());
    }
    Ok(())
}

/// The whitespace and comments between two items of an array.
struct Gap {
    /// The rest of the previous item's line.
    end: String,
    /// What follows, up to the next item.
    lead: String,
}

/// Joins the `end` of one [`Gap`] and the `lead` of another.
fn join_gap(end: &str, lead: &str) -> String {
    // A comment must not swallow what follows it.
    let line_break = if end.contains('#') && !lead.starts_with('\n') {
        "\n"
    } else {
        ""
    };
    format!("{end}{line_break}{lead}")
}

/// Each item keeps the comments above it and the one at the end of its line.
fn update_array(array: &mut Array, old: &[Value], new: &[Value]) -> Result<(), String> {
    let text = |raw: Option<&RawString>| {
        raw.and_then(RawString::as_str)
            .unwrap_or_default()
            .to_owned()
    };

    // One gap before each item, and one before the closing bracket.
    let mut gaps = Vec::new();
    let mut gap = String::new();
    for item in array.iter().map(Some).chain([None]) {
        gap += &text(item.map_or(Some(array.trailing()), |item| item.decor().prefix()));
        let (end, lead) = gap.split_at(gap.find('\n').unwrap_or(0));
        gaps.push(Gap {
            end: end.to_owned(),
            lead: lead.to_owned(),
        });
        gap = text(item.and_then(|item| item.decor().suffix()));
    }

    // New items are indented like the last item that starts a line.
    let mut indents = gaps[..old.len()]
        .iter()
        .filter_map(|gap| gap.lead.rfind('\n').map(|at| &gap.lead[at..]));
    let separator = indents.next_back().unwrap_or(" ");

    let written = Vec::from_iter(array.iter().cloned());
    array.clear();
    let mut end = gaps[0].end.as_str();
    for (new, origin) in new.iter().zip(origins(old, new)) {
        let mut item = Item::Value(inline(new)?);
        if let Some(at) = origin {
            item = Item::Value(written[at].clone());
            update(&mut item, &old[at], new)?;
        }

        let lead = match origin.map(|at| gaps[at].lead.as_str()) {
            Some(lead) if lead.contains('\n') => lead,
            _ if array.is_empty() && !gaps[0].lead.contains('\n') => &gaps[0].lead,
            Some(_) if !array.is_empty() => " ",
            _ => separator,
        };

        array.push_formatted(
            item.into_value()
                .map_err(|_| "expected a value")?
                .decorated(join_gap(end, lead), ""),
        );
        end = origin.map_or("", |at| &gaps[at + 1].end);
    }

    array.set_trailing(join_gap(end, &gaps[old.len()].lead));
    Ok(())
}

fn name_first(table: &Map<String, Value>) -> impl Iterator<Item = (&String, &Value)> {
    table
        .get_key_value("name")
        .into_iter()
        .chain(table.iter().filter(|(key, _)| *key != "name"))
}

fn inline(value: &Value) -> Result<toml_edit::Value, String> {
    match value {
        Value::String(text) => Ok(text.into()),
        Value::Array(items) => items.iter().map(inline).collect(),
        Value::Object(table) => name_first(table)
            .map(|(key, value)| Ok((key, inline(value)?)))
            .collect(),
        // JSON's numbers and booleans are valid TOML.
        other => other
            .to_string()
            .parse()
            .map_err(|_| format!("`{other}` is not a valid value in a network file")),
    }
}

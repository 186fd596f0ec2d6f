//! Changes the values in a file. In TOML, whatever is unchanged keeps its comments and layout.

use serde_json::{Map, Value};
use toml_edit::{DocumentMut, Item};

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
    let mut document = text.parse::<DocumentMut>().map_err(|error| error.message().to_owned())?;
    update(document.as_item_mut(), old, new)?;
    let mut edited = document.to_string();
    if text.contains("\r\n") {
        edited = edited.replace("\r\n", "\n").replace('\n', "\r\n");
    }
    // Where tables are interleaved, a new header could take over another table's subtables.
    if values(&edited)? != *new {
        return Err("cannot make this change automatically; edit the network file instead".to_owned());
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
                    item = item.into_array_of_tables().map_or_else(|item| item, Item::ArrayOfTables);
                }
                table.insert(key, item);
            }
        }
        (Value::Array(old), Value::Array(new)) if are_tables(new) => update_tables(item, old, new)?,
        _ => {
            let mut value = inline(new)?;
            *value.decor_mut() = item.as_value().map(|old| old.decor().clone()).unwrap_or_default();
            *item = Item::Value(value);
        }
    }
    Ok(())
}

fn update_tables(item: &mut Item, old: &[Value], new: &[Value]) -> Result<(), String> {
    let mut kept = 0;
    for (index, table) in old.iter().enumerate() {
        let is_surplus = old.len() - index > new.len() - kept;
        let is_same = |new: &Value| new == table || new["name"].is_string() && new["name"] == table["name"];
        match (new.get(kept).filter(|new| !is_surplus || is_same(new)), &mut *item) {
            (Some(new), item) => {
                update(&mut item[kept], table, new)?;
                kept += 1;
            }
            (None, Item::ArrayOfTables(tables)) => _ = tables.remove(kept),
            (None, item) => _ = item.as_array_mut().map(|array| array.remove(kept)),
        }
    }
    for table in &new[kept..] {
        if let Some(tables) = item.as_array_of_tables_mut() {
            let mut added = toml_edit::table();
            update(&mut added, &Map::new().into(), table)?;
            tables.extend(added.into_table());
        } else if let Some(array) = item.as_array_mut() {
            array.push(inline(table)?);
        }
    }
    Ok(())
}

fn name_first(table: &Map<String, Value>) -> impl Iterator<Item = (&String, &Value)> {
    table.get_key_value("name").into_iter().chain(table.iter().filter(|(key, _)| *key != "name"))
}

fn inline(value: &Value) -> Result<toml_edit::Value, String> {
    match value {
        Value::String(text) => Ok(text.into()),
        Value::Array(items) => items.iter().map(inline).collect(),
        Value::Object(table) => name_first(table).map(|(key, value)| Ok((key, inline(value)?))).collect(),
        // JSON's numbers and booleans are valid TOML.
        other => {
            other.to_string().parse().map_err(|_| format!("`{other}` is not a valid value in a network file"))
        }
    }
}

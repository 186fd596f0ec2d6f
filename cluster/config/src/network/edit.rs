//! Reads and edits parts of the source of a network.
//!
//! A link is its `[[link]]` table with all of its pools under `pool`, including those written as a top-level
//! `[[pool]]`. The caller validates the edited files.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::v1;
use serde_json::{Map, Value};

use crate::ConfigError;
use crate::parser::rewrite::{rewrite, values};

/// The link as it is written, without defaults.
pub fn written_link(files: &[v1::SourceFile], name: &str) -> Result<Option<Value>, String> {
    Ok(find(&parse(files)?, name))
}

/// Adds, replaces or (with `None`) removes a link. A new link goes into the main file.
pub fn edit_link(
    files: &[v1::SourceFile],
    name: &str,
    link: Option<Map<String, Value>>,
) -> Result<Vec<v1::SourceFile>, String> {
    let old = parse(files)?;
    let mut new = old.clone();
    let mut link = link
        .map(|link| complete(link.into(), name, &old))
        .transpose()?;
    let mut pools = link
        .as_ref()
        .map_or(Vec::new(), |link| list(link, "pool").to_vec());

    // Relationships must not list pools that the link no longer has.
    let before = find(&old, name).unwrap_or_default();
    let is_removed = |listed: &Value| {
        let has = |pools: &[Value]| pools.iter().any(|pool| pool_name(pool, name) == *listed);
        has(list(&before, "pool")) && !has(&pools)
    };
    for relationship in new
        .iter_mut()
        .filter_map(|file| file.get_mut("relationship")?.as_array_mut())
        .flatten()
    {
        if let Some(Value::Array(listed)) = relationship.get_mut("pools") {
            listed.retain(|pool| !is_removed(pool));
        }
    }

    // Pools stay where they are written. Top-level pools come after nested ones, so new ones follow them.
    let places = all(&old, "pool")
        .filter(|pool| pool["link"] == name)
        .count();
    let nested = if places == 0 {
        pools.len()
    } else {
        list(&before, "pool").len().saturating_sub(places)
    };
    let mut separate = pools.split_off(nested.min(pools.len()));
    for pool in separate.iter_mut() {
        pool["link"] = name.into();
    }
    replace(&mut new, "pool", |pool| pool["link"] == name, separate);

    if let Some(link) = &mut link {
        set(link, "pool", pools);
    }
    replace(
        &mut new,
        "link",
        |link| link["name"] == name,
        Vec::from_iter(link),
    );

    write(files, &old, &new)
}

/// Describes an error or warning in the edited files to a caller who sent only the link `name`, or only options.
#[must_use]
pub fn without_file(
    files: &[v1::SourceFile],
    name: Option<&str>,
    found: &[ConfigError],
) -> Vec<String> {
    let parsed = parse(files).unwrap_or_default();

    let mut lines = Vec::new();
    for found in found {
        let field =
            describe_field(files, &parsed, name, found).unwrap_or_else(|| found.field.clone());
        let field = field.trim_end_matches(['.', ':', ' ']);
        lines.push(if field.is_empty() {
            found.message.clone()
        } else {
            format!("{field}: {}", found.message)
        });
    }
    lines
}

/// Turns a field such as `link[2].prefixes` into one that makes sense without the file: only the key for the link
/// `name` and its pools, and the item's name for anything else. `parsed` holds the values of `files`.
fn describe_field(
    files: &[v1::SourceFile],
    parsed: &[Value],
    name: Option<&str>,
    found: &ConfigError,
) -> Option<String> {
    let (table, key) = found.field.split_once('.').unwrap_or((&found.field, ""));
    let (kind, number) = table.trim_end_matches(']').split_once('[')?;
    let index = number.parse::<usize>().ok()?.checked_sub(1)?;

    let file = files
        .iter()
        .position(|file| found.file == std::path::Path::new(&file.name))?;
    let item = list(parsed.get(file)?, kind).get(index)?;

    Some(match (kind, item["name"].as_str()) {
        ("link", own) if own == name => key.to_owned(),
        ("pool", _) if item["link"].as_str() == name => format!("pool.{key}"),
        (_, own) => format!("{kind} `{}`: {key}", own.unwrap_or_default()),
    })
}

/// The `[options]` table as it is written.
pub fn written_options(files: &[v1::SourceFile]) -> Result<Value, String> {
    let found = parse(files)?
        .iter()
        .find_map(|file| file.get("options").cloned());
    Ok(found.unwrap_or_else(|| Map::new().into()))
}

/// Replaces the `[options]` table.
pub fn edit_options(
    files: &[v1::SourceFile],
    options: Map<String, Value>,
) -> Result<Vec<v1::SourceFile>, String> {
    let old = parse(files)?;
    let mut new = old.clone();
    let mut options = Value::from(options);
    remove_nulls(&mut options);

    let file = file_with(&old, |file| file.get("options").is_some());
    if options != Value::from(Map::new()) || old[file].get("options").is_some() {
        new[file]["options"] = options;
    }
    write(files, &old, &new)
}

/// Makes the changes between two JSON forms of a network in its source. The source may say the same in other words, so
/// the caller must check that the result means `after`.
pub fn edit_like(
    files: &[v1::SourceFile],
    before: &Value,
    after: &Value,
) -> Result<Vec<v1::SourceFile>, String> {
    let old = parse(files)?;
    let mut new = old.clone();

    for key in changed_keys(before, after) {
        if [
            "link",
            "pool",
            "class",
            "host",
            "relationship",
            "zone",
            "option",
        ]
        .contains(&key)
        {
            patch_tables(&mut new, key, list(before, key), list(after, key));
        } else if !["version", "server_duids"].contains(&key) {
            let file = file_with(&new, |file| file.get(key).is_some());
            patch(&mut new[file], key, before, after);
        }
    }

    write(files, &old, &new)
}

/// The index of the first file that satisfies `has`, or else of the main file.
fn file_with(files: &[Value], has: impl Fn(&Value) -> bool) -> usize {
    files.iter().position(has).unwrap_or(0)
}

fn changed_keys<'v>(before: &'v Value, after: &'v Value) -> BTreeSet<&'v str> {
    let keys = [before, after]
        .into_iter()
        .filter_map(Value::as_object)
        .flat_map(Map::keys);
    keys.filter(|key| before[key] != after[key])
        .map(String::as_str)
        .collect()
}

/// Changes one key of `table` as it has changed between the tables `before` and `after`.
fn patch(table: &mut Value, key: &str, before: &Value, after: &Value) {
    let Some(table) = table.as_object_mut() else {
        return;
    };
    match (&before[key], &after[key]) {
        (_, Value::Null) => _ = table.remove(key),
        (old @ Value::Object(_), new @ Value::Object(_)) => {
            let inner = table.entry(key).or_insert_with(|| Map::new().into());
            for key in changed_keys(old, new) {
                patch(inner, key, old, new);
            }
        }
        (_, new) => _ = table.insert(key.to_owned(), new.clone()),
    }
}

/// Patches an array of tables that have names.
fn patch_tables(files: &mut [Value], key: &str, before: &[Value], after: &[Value]) {
    let [before, after] = [before, after].map(|tables| {
        BTreeMap::from_iter(
            tables
                .iter()
                .map(|table| (table["name"].to_string(), table)),
        )
    });

    // Returns false if the table has been removed.
    let patch_table = |name: String, table: &mut Value| {
        let Some(old) = before.get(&name) else {
            return true;
        };
        let Some(new) = after.get(&name) else {
            return false;
        };
        for key in changed_keys(old, new) {
            patch(table, key, old, new);
        }
        true
    };

    for tables in files
        .iter_mut()
        .filter_map(|file| file.get_mut(key)?.as_array_mut())
    {
        tables.retain_mut(|table| patch_table(table["name"].to_string(), table));
    }

    // Pools may also be nested in their links.
    if key == "pool" {
        for link in files
            .iter_mut()
            .filter_map(|file| file.get_mut("link")?.as_array_mut())
            .flatten()
        {
            let name = link["name"].as_str().unwrap_or_default().to_owned();
            if let Some(Value::Array(pools)) = link.get_mut("pool") {
                pools.retain_mut(|pool| patch_table(pool_name(pool, &name).to_string(), pool));
            }
        }
    }

    let added = after
        .iter()
        .filter(|(name, _)| !before.contains_key(*name))
        .map(|(_, table)| (*table).clone());
    // The order can matter, so new tables follow all existing ones.
    let last = files
        .iter()
        .rposition(|file| !list(file, key).is_empty())
        .unwrap_or(0);
    let tables = list(&files[last], key)
        .iter()
        .cloned()
        .chain(added)
        .collect();
    set(&mut files[last], key, tables);
}

/// Rewrites the files whose values differ between `old` and `new`.
fn write(
    files: &[v1::SourceFile],
    old: &[Value],
    new: &[Value],
) -> Result<Vec<v1::SourceFile>, String> {
    let mut files = files.to_vec();
    for (file, (old, new)) in files
        .iter_mut()
        .zip(old.iter().zip(new))
        .filter(|(_, (old, new))| old != new)
    {
        file.text = rewrite(&file.text, old, new).map_err(|why| format!("{}: {why}", file.name))?;
    }
    Ok(files)
}

/// Checks what editing relies on, and adds the keys that the caller may omit.
fn complete(mut link: Value, name: &str, files: &[Value]) -> Result<Value, String> {
    remove_nulls(&mut link);
    if link.get("name").is_some_and(|own| own != name) {
        return Err(format!(
            "name: must be `{name}` or omitted; to rename a link, edit the network file"
        ));
    }
    link["name"] = name.into();

    let is_pool = |pool: &Value| pool.is_object() && pool.get("link").is_none();
    let is_pool_list = |pools: &Value| {
        pools
            .as_array()
            .is_some_and(|pools| pools.iter().all(is_pool))
    };
    if link.get("pool").is_some_and(|pools| !is_pool_list(pools)) {
        return Err("pool: expected a list of objects without `link`".to_owned());
    }

    // A relationship with `pools` does not serve new pools, even if it is the only one.
    if let [only] = Vec::from_iter(all(files, "relationship"))[..]
        && let Some(listed) = only["pools"].as_array()
        && files
            .iter()
            .all(|file| file["auto"].is_null() && file["frontends"].is_null())
        && list(&link, "pool")
            .iter()
            .any(|pool| !listed.contains(&pool_name(pool, name)))
        && link.get("relationship").is_none()
    {
        link["relationship"] = only["name"].clone();
    }
    Ok(link)
}

/// As in a JSON network file, a key that is `null` counts as omitted.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => {
            for item in items.iter_mut() {
                remove_nulls(item);
            }
        }
        Value::Object(table) => {
            table.retain(|_, value| !value.is_null());
            for member in table.values_mut() {
                remove_nulls(member);
            }
        }
        _ => {}
    }
}

/// A pool's name, or else its usual default.
fn pool_name(pool: &Value, link: &str) -> Value {
    let kind = if pool["prefixes"].is_null() {
        "addresses"
    } else {
        "prefixes"
    };
    pool.get("name")
        .cloned()
        .unwrap_or_else(|| format!("{link}-{kind}").into())
}

fn parse(files: &[v1::SourceFile]) -> Result<Vec<Value>, String> {
    files
        .iter()
        .map(|file| values(&file.text).map_err(|why| format!("{}: {why}", file.name)))
        .collect()
}

/// The link `name`, with its top-level pools appended to the nested ones.
fn find(files: &[Value], name: &str) -> Option<Value> {
    let mut link = all(files, "link")
        .find(|link| link["name"] == name)?
        .clone();

    let mut pools = list(&link, "pool").to_vec();
    for mut pool in all(files, "pool")
        .filter(|pool| pool["link"] == name)
        .cloned()
    {
        pool.as_object_mut()?.remove("link");
        pools.push(pool);
    }
    link["pool"] = pools.into();
    Some(link)
}

/// Replaces the selected tables in order. Additional ones go into the last file that had any, or the main file.
fn replace(files: &mut [Value], key: &str, is_selected: impl Fn(&Value) -> bool, with: Vec<Value>) {
    let mut with = with.into_iter();
    let last = files
        .iter()
        .rposition(|file| list(file, key).iter().any(&is_selected))
        .unwrap_or(0);

    for (index, file) in files.iter_mut().enumerate() {
        let mut tables = Vec::from_iter(list(file, key).iter().filter_map(|old| {
            if is_selected(old) {
                with.next()
            } else {
                Some(old.clone())
            }
        }));
        if index == last {
            tables.extend(&mut with);
        }
        set(file, key, tables);
    }
}

fn all<'v>(files: &'v [Value], key: &'v str) -> impl Iterator<Item = &'v Value> {
    files.iter().flat_map(move |file| list(file, key))
}

fn list<'v>(table: &'v Value, key: &str) -> &'v [Value] {
    table[key].as_array().map_or(&[], Vec::as_slice)
}

/// Sets an array, or removes the key if there are no items.
fn set(table: &mut Value, key: &str, items: Vec<Value>) {
    match table.as_object_mut() {
        Some(table) if items.is_empty() => _ = table.remove(key),
        _ => table[key] = items.into(),
    }
}

//! Reads and edits one link in the source of a network.
//!
//! A link is its `[[link]]` table with all of its pools under `pool`, including those written as a top-level
//! `[[pool]]`. The caller validates the edited files.

use leasehold_proto::v1;
use serde_json::{Map, Value};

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
    let mut link = link.map(|link| complete(link.into(), name, &old)).transpose()?;
    let mut pools = link.as_ref().map_or(Vec::new(), |link| list(link, "pool").to_vec());
    let before = find(&old, name).unwrap_or_default();
    let is_removed = |listed: &Value| {
        let has = |pools: &[Value]| pools.iter().any(|pool| pool_name(pool, name) == *listed);
        has(list(&before, "pool")) && !has(&pools)
    };
    for relationship in
        new.iter_mut().filter_map(|file| file.get_mut("relationship")?.as_array_mut()).flatten()
    {
        if let Some(Value::Array(listed)) = relationship.get_mut("pools") {
            listed.retain(|pool| !is_removed(pool));
        }
    }

    // Pools stay where they are written. Top-level pools come after nested ones, so new ones follow them.
    let places = all(&old, "pool").filter(|pool| pool["link"] == name).count();
    let nested = if places == 0 { pools.len() } else { list(&before, "pool").len().saturating_sub(places) };
    let mut separate = pools.split_off(nested.min(pools.len()));
    separate.iter_mut().for_each(|pool| pool["link"] = name.into());
    replace(&mut new, "pool", |pool| pool["link"] == name, separate);
    if let Some(link) = &mut link {
        set(link, "pool", pools);
    }
    replace(&mut new, "link", |link| link["name"] == name, Vec::from_iter(link));

    let mut files = files.to_vec();
    for (file, (old, new)) in files.iter_mut().zip(old.iter().zip(&new)).filter(|(_, (old, new))| old != new)
    {
        file.text = rewrite(&file.text, old, new).map_err(|why| format!("{}: {why}", file.name))?;
    }
    Ok(files)
}

/// Checks what editing relies on, and adds the keys that the caller may omit.
fn complete(mut link: Value, name: &str, files: &[Value]) -> Result<Value, String> {
    remove_nulls(&mut link);
    if link.get("name").is_some_and(|own| own != name) {
        return Err(format!("name: must be `{name}` or omitted; to rename a link, edit the network file"));
    }
    link["name"] = name.into();
    let is_pool = |pool: &Value| pool.is_object() && pool.get("link").is_none();
    if link.get("pool").is_some_and(|pools| !pools.as_array().is_some_and(|pools| pools.iter().all(is_pool)))
    {
        return Err("pool: expected a list of objects without `link`".to_owned());
    }
    // A relationship with `pools` does not serve new pools, even if it is the only one.
    if let [only] = Vec::from_iter(all(files, "relationship"))[..]
        && let Some(listed) = only["pools"].as_array()
        && files.iter().all(|file| file["auto"].is_null() && file["frontends"].is_null())
        && list(&link, "pool").iter().any(|pool| !listed.contains(&pool_name(pool, name)))
        && link.get("relationship").is_none()
    {
        link["relationship"] = only["name"].clone();
    }
    Ok(link)
}

/// As in a JSON network file, a key that is `null` counts as omitted.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(table) => {
            table.retain(|_, value| !value.is_null());
            table.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

/// A pool's name, or else its usual default.
fn pool_name(pool: &Value, link: &str) -> Value {
    let kind = if pool["prefixes"].is_null() { "addresses" } else { "prefixes" };
    pool.get("name").cloned().unwrap_or_else(|| format!("{link}-{kind}").into())
}

fn parse(files: &[v1::SourceFile]) -> Result<Vec<Value>, String> {
    files.iter().map(|file| values(&file.text).map_err(|why| format!("{}: {why}", file.name))).collect()
}

fn find(files: &[Value], name: &str) -> Option<Value> {
    let mut link = all(files, "link").find(|link| link["name"] == name)?.clone();
    let mut pools = list(&link, "pool").to_vec();
    for mut pool in all(files, "pool").filter(|pool| pool["link"] == name).cloned() {
        pool.as_object_mut()?.remove("link");
        pools.push(pool);
    }
    link["pool"] = pools.into();
    Some(link)
}

/// Replaces the selected tables in order. Additional ones go into the last file that had any, or the main file.
fn replace(files: &mut [Value], key: &str, is_selected: impl Fn(&Value) -> bool, with: Vec<Value>) {
    let mut with = with.into_iter();
    let last = files.iter().rposition(|file| list(file, key).iter().any(&is_selected)).unwrap_or(0);
    for (index, file) in files.iter_mut().enumerate() {
        let mut tables = Vec::from_iter(
            list(file, key)
                .iter()
                .filter_map(|old| if is_selected(old) { with.next() } else { Some(old.clone()) }),
        );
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

fn set(table: &mut Value, key: &str, items: Vec<Value>) {
    match table.as_object_mut() {
        Some(table) if items.is_empty() => _ = table.remove(key),
        _ => table[key] = items.into(),
    }
}

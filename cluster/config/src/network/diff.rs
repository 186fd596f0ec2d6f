//! A human-readable diff of two network configurations, with one line per added or removed item and per changed
//! value.
//!
//! It compares their TOML form with all defaults, so new keys are covered automatically.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use leasehold_common::output::sanitize;
use leasehold_proto::network::{Network, NetworkError, complete};
use leasehold_proto::v1;
use toml::{Table, Value};

use super::text::network_table;

/// The arrays of tables in file order: key, label, and whether order matters because the first match wins.
const ITEMS: [(&str, &str, bool); 7] = [
    ("zone", "zone", false),
    ("option", "option definition", false),
    ("class", "class", true),
    ("host", "host", false),
    ("link", "link", true),
    ("pool", "pool", true),
    ("relationship", "relationship", false),
];

/// The single tables. `options` is compared before them.
const SECTIONS: [&str; 6] = ["timing", "server", "limits", "lifetimes", "names", "auto"];

/// Tables for which empty and absent are equivalent, so only their contents are compared.
const CONTAINERS: [&str; 5] = ["limits", "lifetimes", "raw", "vendor_options", "vendor_class"];

/// Longer values are truncated to this many characters.
const VALUE_LEN_MAX: usize = 200;

/// Validates `new` as the store would when it replaces `old`, inheriting the omitted settings that the store keeps.
pub fn resolve_against(old: &v1::Network, mut new: v1::Network) -> Result<Network, Vec<NetworkError>> {
    complete(&mut new, Some(old));
    for relationship in new.relationships.iter_mut().filter(|new| new.server_duid.is_empty()) {
        if let Some(old) = old.relationships.iter().find(|old| old.name == relationship.name) {
            relationship.server_duid.clone_from(&old.server_duid);
        }
    }
    Network::from_wire(&new)
}

/// Returns one line per change. The lines are sanitised for terminals, since values may contain anything.
pub fn differences(old: &Network, new: &Network) -> Vec<String> {
    let (old, new) = (network_table(old), network_table(new));
    let mut lines = Vec::new();
    diff_options("", old.get("options"), new.get("options"), &mut lines);
    for section in SECTIONS {
        let subject = format!("{section}: ");
        match (old.get(section), new.get(section)) {
            (None, Some(_)) if section == "auto" => lines.push("auto: new".to_owned()),
            (Some(_), None) if section == "auto" => lines.push("auto: removed".to_owned()),
            (old, new) => diff_tables(&subject, table(old), table(new), &mut lines),
        }
    }
    for (key, kind, is_ordered) in ITEMS {
        let (mut old, new) = (items(&old, key), items(&new, key));
        if key == "pool" {
            match_renamed_pools(&mut old, &new, &mut lines);
        }
        let by_name: BTreeMap<&String, &Table> = old.iter().map(|(name, item)| (name, *item)).collect();
        let names: BTreeSet<&String> = new.iter().map(|(name, _)| name).collect();
        let extent = |item: &Table| if key == "pool" { extent_of_pool(item) } else { String::new() };
        for (name, item) in old.iter().filter(|(name, _)| !names.contains(name)) {
            lines.push(format!("{kind} {name}: removed{}", extent(item)));
        }
        for (name, item) in &new {
            match by_name.get(name) {
                Some(old) => diff_tables(&format!("{kind} {name}: "), old, item, &mut lines),
                None => lines.push(format!("{kind} {name}: new{}", extent(item))),
            }
        }
        let before = old.iter().map(|(name, _)| name).filter(|name| names.contains(name));
        let after = new.iter().map(|(name, _)| name).filter(|name| by_name.contains_key(name));
        if is_ordered && !before.eq(after) {
            lines.push(format!("{kind}: order changed (the first match takes precedence)"));
        }
    }
    lines.iter().map(|line| sanitize(line)).collect()
}

/// The addresses of an added or removed pool, which show when one pool replaces another.
fn extent_of_pool(pool: &Table) -> String {
    let extent = pool.get("addresses").or_else(|| pool.get("prefixes"));
    extent.map_or_else(String::new, |extent| format!(" ({})", text(extent)))
}

/// Treats a removed pool and an added pool with the same link and addresses as a rename, and updates the name in
/// `old`.
fn match_renamed_pools(old: &mut [(String, &Table)], new: &[(String, &Table)], lines: &mut Vec<String>) {
    let identity = |pool: &Table| {
        ["link", "addresses", "prefixes", "delegated_length"].map(|key| pool.get(key).map(text))
    };
    let names =
        |pools: &[(String, &Table)]| pools.iter().map(|(name, _)| name.clone()).collect::<BTreeSet<_>>();
    let (before, after) = (names(old), names(new));
    let added: BTreeMap<_, _> = new
        .iter()
        .filter(|(name, _)| !before.contains(name))
        .map(|(name, pool)| (identity(pool), name))
        .collect();
    for (name, pool) in old.iter_mut().filter(|(name, _)| !after.contains(name)) {
        if let Some(new_name) = added.get(&identity(pool)) {
            lines.push(format!("pool {name}: renamed to {new_name}"));
            name.clone_from(new_name);
        }
    }
}

/// The items of one kind, with their names. Option names are prefixed with the enterprise number, since two
/// enterprises may share one.
fn items<'t>(network: &'t Table, key: &str) -> Vec<(String, &'t Table)> {
    let items = network.get(key).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_table);
    let named = |item: &'t Table| {
        let name = item.get("name")?.as_str()?;
        Some((item.get("enterprise").map_or_else(|| name.to_owned(), |of| format!("{of}.{name}")), item))
    };
    items.filter_map(named).collect()
}

fn table(value: Option<&Value>) -> &Table {
    static EMPTY: LazyLock<Table> = LazyLock::new(Table::new);
    value.and_then(Value::as_table).unwrap_or(&EMPTY)
}

/// Whether the values are tables to be compared key by key.
fn should_recurse(key: &str, old: Option<&Value>, new: Option<&Value>) -> bool {
    let are_tables = [old, new].into_iter().flatten().all(Value::is_table);
    are_tables && (old.is_some() && new.is_some() || CONTAINERS.contains(&key))
}

/// Compares two tables, prefixing each line with `subject`.
fn diff_tables(subject: &str, old: &Table, new: &Table, lines: &mut Vec<String>) {
    for key in old.keys().chain(new.keys().filter(|key| !old.contains_key(*key))) {
        let (old, new) = (old.get(key), new.get(key));
        let label = key.replace('_', " ");
        if key == "options" {
            diff_options(subject, old, new, lines);
        } else if should_recurse(key, old, new) {
            diff_tables(&format!("{subject}{label} "), table(old), table(new), lines);
        } else if old != new && key != "name" {
            lines.push(format!("{subject}{label}{}", change(old, new)));
        }
    }
}

/// Compares options, using the dotted names from the file.
fn diff_options(subject: &str, old: Option<&Value>, new: Option<&Value>, lines: &mut Vec<String>) {
    let mut forced = |old: Option<&Value>, new: Option<&Value>| {
        if old != new {
            lines.push(format!("{subject}forced options{}", change(old, new)));
        }
    };
    let (old, new) = (table(old), table(new));
    forced(old.get("force"), new.get("force"));
    diff_values(&format!("{subject}option "), old, new, lines);
}

fn diff_values(path: &str, old: &Table, new: &Table, lines: &mut Vec<String>) {
    for key in old.keys().chain(new.keys().filter(|key| !old.contains_key(*key))) {
        let (old, new) = (old.get(key), new.get(key));
        if old == new || key == "force" {
            continue;
        }
        if should_recurse(key, old, new) {
            diff_values(&format!("{path}{key}."), table(old), table(new), lines);
        } else {
            lines.push(format!("{path}{key}{}", change(old, new)));
        }
    }
}

/// Formats ` OLD → NEW`, or the added and removed items of a list.
fn change(old: Option<&Value>, new: Option<&Value>) -> String {
    let list = |value: Option<&Value>| match value {
        None => Some(Vec::new()),
        Some(Value::Array(items)) => Some(items.iter().map(text).collect()),
        Some(_) => None,
    };
    let (Some(old), Some(new)): (Option<Vec<String>>, Option<Vec<String>>) = (list(old), list(new)) else {
        let value = |value: Option<&Value>| value.map_or_else(|| "none".to_owned(), text);
        return format!(" {} → {}", value(old), value(new));
    };
    let (before, after): (BTreeSet<&String>, BTreeSet<&String>) =
        (old.iter().collect(), new.iter().collect());
    let added = new.iter().filter(|item| !before.contains(item)).map(|item| format!("{item} added"));
    let removed = old.iter().filter(|item| !after.contains(item)).map(|item| format!("{item} removed"));
    let parts: Vec<String> = added.chain(removed).collect();
    if parts.is_empty() {
        format!(": changed to {}", new.join(", "))
    } else {
        format!(": {}", parts.join(", "))
    }
}

/// Formats a value as TOML, but without quotes around a string.
fn text(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match text.char_indices().nth(VALUE_LEN_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

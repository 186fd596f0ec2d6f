//! Compares two network configurations, with one entry per added or removed item and per changed value.
//!
//! It compares their TOML form with all defaults, so new keys are covered automatically.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use leasehold_common::output::sanitize;
use leasehold_model::network::{Network, NetworkError, complete};
use leasehold_proto::v1;
use serde::Serialize;
use toml::{Table, Value};

use super::text::{SameItems, network_table};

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
const CONTAINERS: [&str; 5] = [
    "limits",
    "lifetimes",
    "raw",
    "vendor_options",
    "vendor_class",
];

/// Longer values are truncated to this many characters.
const VALUE_LEN_MAX: usize = 200;

/// Validates `new` as the store would when it replaces `old`, inheriting the omitted settings that the store keeps.
pub fn resolve_against(
    old: &v1::Network,
    mut new: v1::Network,
) -> Result<Network, Vec<NetworkError>> {
    complete(&mut new, Some(old));

    for relationship in new
        .relationships
        .iter_mut()
        .filter(|new| new.server_duid.is_empty())
    {
        if let Some(old) = old
            .relationships
            .iter()
            .find(|old| old.name == relationship.name)
        {
            relationship.server_duid.clone_from(&old.server_duid);
        }
    }

    Network::try_from(new)
}

/// One difference. The field names are stable.
#[derive(Debug, Serialize)]
pub struct Difference {
    /// `add`, `remove`, `change`, `rename` or `reorder`.
    change: &'static str,
    /// The top-level key in the file.
    kind: &'static str,
    name: Option<String>,
    /// The dotted key within the item, or `None` for the whole item.
    key: Option<String>,
    old: Option<Value>,
    new: Option<Value>,
    /// Sanitised for terminals, since values may contain anything.
    pub text: String,
}

impl Difference {
    /// Whether both concern the same value, or one concerns the item or table that holds the other.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let [own_key, other_key] =
            [self, other].map(|one| one.key.iter().flat_map(|key| key.split('.')));
        self.item() == other.item() && own_key.zip(other_key).all(|(own, other)| own == other)
    }

    /// The kind and the name of the item.
    #[must_use]
    pub fn item(&self) -> (&'static str, Option<&str>) {
        (self.kind, self.name.as_deref())
    }
}

/// A position in the configuration.
struct Place<'a> {
    kind: &'static str,
    name: Option<&'a str>,
    key: Option<String>,
    /// The start of a sentence about it.
    label: String,
}

impl<'a> Place<'a> {
    fn new(kind: &'static str, name: Option<&'a str>, label: String) -> Self {
        Self {
            kind,
            name,
            key: None,
            label,
        }
    }

    fn at(&self, key: &str, label: &str) -> Self {
        let key = self
            .key
            .as_ref()
            .map_or_else(|| key.to_owned(), |outer| format!("{outer}.{key}"));
        Self {
            key: Some(key),
            label: format!("{}{label}", self.label),
            ..*self
        }
    }

    fn difference(
        &self,
        change: &'static str,
        old: Option<Value>,
        new: Option<Value>,
        text: &str,
    ) -> Difference {
        let name = self.name.map(str::to_owned);
        let text = sanitize(&format!("{}{text}", self.label));
        Difference {
            change,
            kind: self.kind,
            name,
            key: self.key.clone(),
            old,
            new,
            text,
        }
    }

    fn changed(&self, old: Option<&Value>, new: Option<&Value>) -> Difference {
        self.difference("change", old.cloned(), new.cloned(), &change(old, new))
    }

    fn added(&self, item: &Table) -> Difference {
        self.difference(
            "add",
            None,
            Some(item.clone().into()),
            &format!("new{}", self.extent(item)),
        )
    }

    fn removed(&self, item: &Table) -> Difference {
        self.difference(
            "remove",
            Some(item.clone().into()),
            None,
            &format!("removed{}", self.extent(item)),
        )
    }

    /// The addresses of an added or removed pool, which show when one pool replaces another.
    fn extent(&self, item: &Table) -> String {
        if self.kind != "pool" {
            return String::new();
        }
        let extent = item.get("addresses").or_else(|| item.get("prefixes"));
        extent.map_or_else(String::new, |extent| format!(" ({})", text(extent)))
    }
}

/// Returns one sentence per difference.
pub fn differences(old: &Network, new: &Network) -> Vec<String> {
    compare(old, new)
        .into_iter()
        .map(|difference| difference.text)
        .collect()
}

/// Returns the differences in file order.
pub fn compare(old: &Network, new: &Network) -> Vec<Difference> {
    let same = SameItems::of(old, new);
    let old = network_table(old, &same);
    let new = network_table(new, &same);
    let mut found = Vec::new();

    diff_options(
        &Place::new("options", None, String::new()),
        old.get("options"),
        new.get("options"),
        &mut found,
    );

    for section in SECTIONS {
        let place = Place::new(section, None, format!("{section}: "));
        match (old.get(section), new.get(section)) {
            (None, new @ Some(_)) if section == "auto" => found.push(place.added(table(new))),
            (old @ Some(_), None) if section == "auto" => found.push(place.removed(table(old))),
            (old, new) => diff_tables(&place, table(old), table(new), &mut found),
        }
    }

    for (kind, label, is_ordered) in ITEMS {
        let mut old = items(&old, kind);
        let new = items(&new, kind);
        if kind == "pool" {
            match_renamed_pools(&mut old, &new, &mut found);
        }

        let by_name: BTreeMap<&String, &Table> =
            old.iter().map(|(name, item)| (name, *item)).collect();
        let names: BTreeSet<&String> = new.iter().map(|(name, _)| name).collect();
        let place = |name| Place::new(kind, Some(name), format!("{label} {name}: "));
        for (name, item) in old.iter().filter(|(name, _)| !names.contains(name)) {
            found.push(place(name.as_str()).removed(item));
        }
        for (name, item) in &new {
            match by_name.get(name) {
                Some(old) => diff_tables(&place(name.as_str()), old, item, &mut found),
                None => found.push(place(name.as_str()).added(item)),
            }
        }

        let before = old
            .iter()
            .map(|(name, _)| name)
            .filter(|name| names.contains(name));
        let after = new
            .iter()
            .map(|(name, _)| name)
            .filter(|name| by_name.contains_key(name));
        if is_ordered && !before.eq(after) {
            let text = "order changed (the first match takes precedence)";
            found.push(
                Place::new(kind, None, format!("{label}: "))
                    .difference("reorder", None, None, text),
            );
        }
    }
    found
}

/// Treats a removed pool and an added pool with the same link and addresses as a rename, and updates the name in
/// `old`.
fn match_renamed_pools(
    old: &mut [(String, &Table)],
    new: &[(String, &Table)],
    found: &mut Vec<Difference>,
) {
    let identity = |pool: &Table| {
        ["link", "addresses", "prefixes", "delegated_length"].map(|key| pool.get(key).map(text))
    };
    let names = |pools: &[(String, &Table)]| {
        pools
            .iter()
            .map(|(name, _)| name.clone())
            .collect::<BTreeSet<_>>()
    };

    let before = names(old);
    let after = names(new);
    let added: BTreeMap<_, _> = new
        .iter()
        .filter(|(name, _)| !before.contains(name))
        .map(|(name, pool)| (identity(pool), name))
        .collect();

    for (name, pool) in old.iter_mut().filter(|(name, _)| !after.contains(name)) {
        if let Some(new_name) = added.get(&identity(pool)) {
            let place = Place::new(
                "pool",
                Some(name.as_str()),
                format!("pool {name}: renamed to "),
            );
            found.push(place.difference(
                "rename",
                Some(name.as_str().into()),
                Some(new_name.as_str().into()),
                new_name,
            ));
            name.clone_from(new_name);
        }
    }
}

/// The items of one kind, with their names. Option names are prefixed with the enterprise number, since two
/// enterprises may share one.
fn items<'t>(network: &'t Table, key: &str) -> Vec<(String, &'t Table)> {
    let items = network
        .get(key)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_table);
    let named = |item: &'t Table| {
        let name = item.get("name")?.as_str()?;
        Some((
            item.get("enterprise")
                .map_or_else(|| name.to_owned(), |of| format!("{of}.{name}")),
            item,
        ))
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

fn diff_tables(place: &Place<'_>, old: &Table, new: &Table, found: &mut Vec<Difference>) {
    for key in old
        .keys()
        .chain(new.keys().filter(|key| !old.contains_key(*key)))
    {
        let old = old.get(key);
        let new = new.get(key);
        let label = key.replace('_', " ");
        if key == "options" {
            diff_options(&place.at(key, ""), old, new, found);
        } else if should_recurse(key, old, new) {
            diff_tables(
                &place.at(key, &format!("{label} ")),
                table(old),
                table(new),
                found,
            );
        } else if old != new && key != "name" {
            found.push(place.at(key, &label).changed(old, new));
        }
    }
}

/// Compares options, using the dotted names from the file.
fn diff_options(
    place: &Place<'_>,
    old: Option<&Value>,
    new: Option<&Value>,
    found: &mut Vec<Difference>,
) {
    let old = table(old);
    let new = table(new);

    let old_forced = old.get("force");
    let new_forced = new.get("force");
    if old_forced != new_forced {
        found.push(
            place
                .at("force", "forced options")
                .changed(old_forced, new_forced),
        );
    }

    let values = Place {
        key: place.key.clone(),
        label: format!("{}option ", place.label),
        ..*place
    };
    diff_values(&values, old, new, found);
}

fn diff_values(place: &Place<'_>, old: &Table, new: &Table, found: &mut Vec<Difference>) {
    for key in old
        .keys()
        .chain(new.keys().filter(|key| !old.contains_key(*key)))
    {
        let old = old.get(key);
        let new = new.get(key);
        if old == new || key == "force" {
            continue;
        }
        if should_recurse(key, old, new) {
            diff_values(
                &place.at(key, &format!("{key}.")),
                table(old),
                table(new),
                found,
            );
        } else {
            found.push(place.at(key, key).changed(old, new));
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
    let (Some(old), Some(new)): (Option<Vec<String>>, Option<Vec<String>>) = (list(old), list(new))
    else {
        let value = |value: Option<&Value>| value.map_or_else(|| "none".to_owned(), text);
        return format!(" {} → {}", value(old), value(new));
    };

    let before: BTreeSet<&String> = old.iter().collect();
    let after: BTreeSet<&String> = new.iter().collect();
    let added = new
        .iter()
        .filter(|item| !before.contains(item))
        .map(|item| format!("{item} added"));
    let removed = old
        .iter()
        .filter(|item| !after.contains(item))
        .map(|item| format!("{item} removed"));
    let parts: Vec<String> = added.chain(removed).collect();

    if parts.is_empty() {
        format!(": changed to {}", new.join(", "))
    } else {
        format!(": {}", parts.join(", "))
    }
}

/// Formats a value as TOML, but without quotes around a string.
fn text(value: &Value) -> String {
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    match text.char_indices().nth(VALUE_LEN_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

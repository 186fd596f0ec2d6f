//! Which parts of a node file may be secret.
//!
//! Most secrets are in files of their own, of which a node file has only the path. This module covers the rest, for
//! `config check`, error messages, the settings that a node reports, and the support bundle.

use leasehold_store_hooks::Url;
use toml::Value;
use toml_edit::visit_mut::{VisitMut, visit_table_mut};
use toml_edit::{DocumentMut, Item, TomlError};

/// Printed in place of a secret.
pub(crate) const REMOVED: &str = "(removed)";
/// The keys in whose values [`split`] looks for secrets.
pub(crate) const KEYS: [&str; 3] = ["url", "program", "attributes"];

/// Returns the part of a value that may be shown and, if that is not all of it, a value that has the rest.
pub(super) fn split(key: &str, value: &Value) -> (Value, Option<Value>) {
    match (key, value) {
        ("url", Value::String(text)) => {
            let origin = text
                .parse()
                .map(|url: Url| url.origin())
                .unwrap_or_default();
            let secret = (origin != *text).then(|| value.clone());
            (origin.into(), secret)
        }
        ("program", Value::Array(command)) if command.len() > 1 => {
            let (path, arguments) = command.split_at(1);
            (path.to_vec().into(), Some(arguments.to_vec().into()))
        }
        ("attributes", Value::Table(all)) => {
            let mut public = all.clone();
            public.retain(|name, _| !may_be_password(name));
            let secret = (public.len() < all.len()).then(|| value.clone());
            (public.into(), secret)
        }
        _ => (value.clone(), None),
    }
}

/// The meaning of a RADIUS attribute that is given by its number is not known.
pub(super) fn may_be_password(attribute: &str) -> bool {
    attribute.eq_ignore_ascii_case("User-Password")
        || !attribute.starts_with(|first: char| first.is_ascii_alphabetic())
}

/// Replaces the secrets in the text of a node file, and keeps the order of its keys.
pub(super) fn remove(effective: &str) -> Result<String, String> {
    // The whole error would quote the text.
    let mut document: DocumentMut = effective
        .parse()
        .map_err(|error: TomlError| error.message().to_owned())?;
    Remover.visit_document_mut(&mut document);
    Ok(document.to_string())
}

/// Keeps a node from running with the output of [`remove`], which would send a wrong password or use a wrong URL.
pub(super) fn check_not_removed(text: &str) -> Result<&str, String> {
    if text.ends_with(REMOVED) {
        return Err(format!(
            "`config check` prints `{REMOVED}` in place of a secret; take the value from the original file"
        ));
    }
    Ok(text)
}

struct Remover;

impl VisitMut for Remover {
    fn visit_table_mut(&mut self, table: &mut toml_edit::Table) {
        for key in KEYS {
            if let Some(item) = table.get(key) {
                let shown = shown_item(key, item).unwrap_or_else(|| toml_edit::value(REMOVED));
                table.insert(key, shown);
            }
        }
        visit_table_mut(self, table);
    }
}

fn shown_item(key: &str, item: &Item) -> Option<Item> {
    let text = item.clone().into_value().ok()?.to_string();
    let shown = shown(key, &text.trim().parse().ok()?).to_string();
    shown.parse().ok().map(Item::Value)
}

/// The public part of a value, with a mark wherever something is missing.
fn shown(key: &str, value: &Value) -> Value {
    let (mut public, secret) = split(key, value);
    match (&mut public, secret) {
        (Value::String(text), Some(_)) => text.push_str(REMOVED),
        (Value::Array(items), Some(_)) => items.push(REMOVED.into()),
        (Value::Table(kept), Some(Value::Table(all))) => {
            for (name, _) in all {
                kept.entry(name).or_insert(REMOVED.into());
            }
        }
        _ => {}
    }
    public
}

//! Source locations of the items in a network file, for mapping validation errors to lines.

use std::collections::BTreeMap;

use leasehold_model::network::NetworkError;

use crate::parser::Table;

/// The locations of an item and its fields.
#[derive(Default)]
pub(super) struct Locations {
    /// The path of the item, as `link[2].`; empty for the file itself.
    path: String,
    /// Byte offset of the item.
    at: usize,
    /// The offset and full path of each field, keyed by the name used in validation errors.
    fields: BTreeMap<String, (usize, String)>,
    /// The value offset and full key path of each option, in wire order.
    options: Vec<(usize, String)>,
}

impl Locations {
    pub(super) fn new(table: &Table<'_>) -> Self {
        let mut locations = Self {
            path: table.field(""),
            at: table.at,
            ..Self::default()
        };
        locations.add("", table);
        locations
    }

    /// Uses another item's location for a field that this one does not set.
    pub(super) fn inherit(&mut self, field: &str, from: &Self, their_field: &str) {
        if let Some(location) = from.fields.get(their_field) {
            self.fields
                .entry(field.to_owned())
                .or_insert_with(|| location.clone());
        }
    }

    pub(super) fn has(&self, field: &str) -> bool {
        self.fields.contains_key(field)
    }

    /// Adds the keys of a nested table, which validation errors refer to with `prefix`.
    pub(super) fn add(&mut self, prefix: &str, table: &Table<'_>) {
        let fields = table
            .keys()
            .map(|(key, at)| (format!("{prefix}{key}"), (at, table.field(key))));
        self.fields.extend(fields);
    }

    /// Overrides a field's location.
    pub(super) fn set(&mut self, field: &str, at: usize) {
        self.fields
            .insert(field.to_owned(), (at, format!("{}{field}", self.path)));
    }

    pub(super) fn set_options(&mut self, options: Vec<(usize, String)>) {
        self.options = options;
    }

    /// The offset and path of an error's option, or else its field, or else the item.
    pub(super) fn locate_error(&self, error: &NetworkError) -> (usize, String) {
        let option = error.option.and_then(|index| self.options.get(index));
        option
            .cloned()
            .unwrap_or_else(|| self.locate_field(error.field))
    }

    /// The offset and path of a field. Uses the item's offset if the field is absent.
    pub(super) fn locate_field(&self, field: &str) -> (usize, String) {
        let found = self.fields.get(field).cloned();
        found.unwrap_or_else(|| (self.at, format!("{}{field}", self.path)))
    }
}

//! The state shared by the modules that each read one kind of table.

use std::collections::BTreeMap;

use leasehold_model::options::Dictionary;
use leasehold_proto::v1;

use super::location::Locations;
use crate::parser::Table;

/// Parses a file into the stored form, recording each item's location.
#[derive(Default)]
pub(super) struct NetworkReader {
    pub(super) wire: v1::Network,
    /// `None` if there are errors in the definitions. Then options are not read.
    pub(super) dictionary: Option<Dictionary>,
    pub(super) global: Locations,
    pub(super) definitions: Vec<Locations>,
    pub(super) classes: Vec<Locations>,
    pub(super) hosts: Vec<Locations>,
    pub(super) links: Vec<Locations>,
    pub(super) pools: Vec<Locations>,
    pub(super) relationships: Vec<Locations>,
    pub(super) zones: Vec<Locations>,
    pub(super) auto: Option<Locations>,
    /// The values that every pool starts with.
    pub(super) pool_defaults: v1::Pool,
    pub(super) pool_default_locations: Locations,
    /// The index of the relationship that a link names, by link name.
    pub(super) link_relationships: BTreeMap<String, usize>,
    /// Set if a required value is missing or invalid. No network is returned then, even if validation passes.
    pub(super) incomplete: bool,
}

impl NetworkReader {
    pub(super) fn name(
        &mut self,
        table: &mut Table<'_>,
        key: &'static str,
        remedy: &str,
    ) -> String {
        let name = table.required(key, remedy, |text| Ok(text.to_owned()));
        self.incomplete |= name.is_none();
        name.map(|name| name.value).unwrap_or_default()
    }
}

/// Rejects an empty allow list, which reads as "none" but would mean "all".
pub(super) fn refuse_empty(table: &Table<'_>, key: &str) {
    if table.is_empty_list(key) {
        table.problem(
            table.offset(key),
            key,
            "must not be empty; omit the key to allow all",
        );
    }
}

/// Reads a list of names.
pub(super) fn names(table: &mut Table<'_>, key: &'static str) -> Vec<String> {
    table
        .list(key, |text| Ok(text.to_owned()))
        .into_iter()
        .map(|name| name.value)
        .collect()
}

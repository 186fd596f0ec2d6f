//! The network file: links, pools, relationships, classes, hosts and options. Converts it from TOML to the stored form,
//! and back.
//!
//! `leasehold_proto::network` has the rules and the defaults. When a rule is broken, this module finds the line of the
//! file to blame. References in the file are by name. `docs/reference/network-file.md` explains every key.

mod advice;
mod clients;
mod difference;
mod dns;
mod host_cells;
mod hosts;
mod identity;
mod keys;
mod links;
mod options;
mod place;
mod pools;
mod relationships;
mod schema;
mod text;
mod unread;
mod values;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;

use leasehold_proto::network::keys::{LIMITS, SERVER, TIMING};
use leasehold_proto::network::{Item, Network, NetworkError, fill_defaults, spell_out};
use leasehold_proto::options::Dictionary;
use leasehold_proto::v1;

use super::document::Table;
use super::error::{ConfigErrors, Problems, Source};
use super::syntax::parse;
use keys::{narrow, read, read_lifetimes, read_table};
use place::Places;
use unread::Unread;
pub(crate) use values::parse_prefix_or_address;

pub(crate) use advice::hardware_address;

pub(crate) use difference::{differences, in_place_of};
pub(crate) use host_cells::{HostNotation, host_cell};
pub(crate) use hosts::KNOWN_BY;
pub(crate) use schema::schema;
pub(crate) use text::options_table;
pub use text::{network_toml, network_view};

/// A checked network file.
#[derive(Clone, Debug, PartialEq)]
pub struct NetworkConfig {
    /// The checked form with all defaults. It was not applied, so the store has not yet numbered its items.
    pub network: Network,
    left_out: LeftOut,
}

impl NetworkConfig {
    /// Reads and checks a file.
    ///
    /// # Errors
    /// Everything wrong in it.
    pub fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::from_source(&Source::read(path)?)
    }

    /// Checks a text. `path` is only used in errors.
    ///
    /// # Errors
    /// Everything wrong in it.
    pub fn from_text(path: &Path, text: &str) -> Result<Self, ConfigErrors> {
        Self::from_source(&Source::new(path, text))
    }

    pub(super) fn from_source(source: &Source) -> Result<Self, ConfigErrors> {
        let problems = Problems::new(source);
        let document = parse(&problems);
        let network = document.as_ref().and_then(|document| {
            let mut reader = NetworkReader::default();
            reader.read(Table::root(document, &problems));
            reader.check(&problems)
        });
        problems.finish(network.map(|(network, left_out)| Self { network, left_out }))
    }

    /// The form that is sent to the store.
    #[must_use]
    pub fn to_wire(&self) -> v1::Network {
        let mut wire = self.network.to_wire().clone();
        if let Some(auto) = wire.auto.as_mut().filter(|_| self.left_out.shards) {
            auto.shards = 0;
        }
        for pool in wire.pools.iter_mut().filter(|pool| self.left_out.range_sizes.contains(&pool.name)) {
            pool.range_bits = None;
        }
        wire
    }
}

/// What the file leaves out, so that the store keeps the value in force. Both settings decide how pools are cut.
#[derive(Debug, Clone, Default, PartialEq)]
struct LeftOut {
    /// Whether the number of shards is left out.
    shards: bool,
    /// The pools whose range size is left out.
    range_sizes: BTreeSet<String>,
}

/// Reads a file into the stored form, and notes where each item stands.
#[derive(Default)]
struct NetworkReader {
    wire: v1::Network,
    /// `None` if there are errors in the definitions. Then options are not read.
    dictionary: Option<Dictionary>,
    global: Places,
    definitions: Vec<Places>,
    classes: Vec<Places>,
    hosts: Vec<Places>,
    links: Vec<Places>,
    pools: Vec<Places>,
    relationships: Vec<Places>,
    zones: Vec<Places>,
    auto: Option<Places>,
    /// Whether something required is missing or unreadable. Then no network is returned, even if all rules hold.
    incomplete: bool,
}

impl NetworkReader {
    fn read(&mut self, mut root: Table<'_>) {
        // Checked before the reading: a key of the wrong type is reported as such, and not also as missing.
        let [has_link, has_relationship] =
            ["link", "relationship"].map(|key| root.has(key) && !root.is_empty_list(key));
        if let Some(table) = root.table("timing") {
            self.read_timing(table);
        }
        if let Some(table) = root.table("server") {
            self.read_server(table);
        }
        self.wire.limits = read_table(root.table("limits"), LIMITS);
        self.wire.lifetimes = read_lifetimes(root.table("lifetimes"), &mut self.global);
        self.wire.names = dns::read_names(root.table("names"), &mut self.global);
        for table in root.tables("zone") {
            self.read_zone(table);
        }
        self.read_definitions(root.tables("option"));
        let mut global = std::mem::take(&mut self.global);
        self.wire.options = self.read_options(root.table("options"), &mut global);
        self.global = global;
        for table in root.tables("class") {
            self.read_class(table);
        }
        for table in root.tables("host") {
            self.read_host(table);
        }
        for table in root.tables("link") {
            self.read_link(table);
        }
        for table in root.tables("pool") {
            self.read_pool(table);
        }
        for table in root.tables("relationship") {
            self.read_relationship(table);
        }
        if let Some(table) = root.table("auto") {
            self.read_auto(table);
        }
        if self.links.is_empty() && !has_link {
            root.missing("link", "add at least one [[link]]");
        }
        if self.relationships.is_empty() && self.auto.is_none() && !has_relationship {
            root.missing(
                "relationship",
                "add at least one [[relationship]], or [auto] to create relationships automatically",
            );
        }
        root.done();
    }

    fn read_timing(&mut self, mut table: Table<'_>) {
        self.global.add("", &table);
        read(&mut table, TIMING, self.wire.timing.get_or_insert_default());
        table.done();
    }

    /// Reads how messages are accepted and answered.
    fn read_server(&mut self, mut table: Table<'_>) {
        self.global.add("", &table);
        refuse_empty(&table, "relays");
        let relays = table.list("relays", parse_prefix_or_address);
        self.wire.relays = relays.into_iter().map(|relay| relay.value.into()).collect();
        // An empty list means none, a missing one means the default.
        self.wire.no_relay_supplied = table.is_empty_list("relay_supplied");
        let codes = table.numbers("relay_supplied", 1, u16::MAX.into());
        let mut listed = BTreeSet::new();
        self.wire.relay_supplied =
            codes.into_iter().map(|code| narrow(code.value)).filter(|code| listed.insert(*code)).collect();
        read(&mut table, SERVER, &mut self.wire);
        table.done();
    }

    fn name(&mut self, table: &mut Table<'_>, key: &'static str, remedy: &str) -> String {
        let name = table.required(key, remedy, |text| Ok(text.to_owned()));
        self.incomplete |= name.is_none();
        name.map(|name| name.value).unwrap_or_default()
    }

    /// Fills in the defaults, checks the rules, and reports each error at its place in the file. Also returns what the
    /// file leaves out.
    fn check(mut self, problems: &Problems<'_>) -> Option<(Network, LeftOut)> {
        let unread = Unread::of(problems);
        let cut_by_default = self.wire.pools.iter().filter(|pool| pool.range_bits.is_none());
        let left_out = LeftOut {
            shards: self.wire.auto.as_ref().is_some_and(|auto| auto.shards == 0),
            range_sizes: cut_by_default.map(|pool| pool.name.clone()).collect(),
        };
        fill_defaults(&mut self.wire);
        spell_out(&mut self.wire);
        match Network::accept(&self.wire) {
            Ok(_) if self.incomplete => None,
            Ok(network) => {
                advice::relationships(&network, &self.relationships, problems);
                advice::excluded_parts(&network, &self.pools, problems);
                advice::routers(&network, &self.pools, problems);
                advice::lengths(&network, &self.pools, problems);
                advice::ranges(&network, &self.pools, &left_out.range_sizes, problems);
                advice::order(&network, &self.pools, problems);
                advice::unserved_links(&network, &self.links, problems);
                advice::unused_lifetimes(&network, &self.global, &self.links, problems);
                advice::classes_without_tests(&network, &self.classes, problems);
                for warning in network.warnings() {
                    let (at, path) = self.place_of(&warning);
                    problems.warn(at, path, warning.message);
                }
                Some((network, left_out))
            }
            Err(errors) => {
                for error in errors {
                    self.complain(problems, &error, &unread);
                }
                None
            }
        }
    }

    fn complain(&self, problems: &Problems<'_>, error: &NetworkError, unread: &Unread) {
        let (at, path) = self.place_of(error);
        if !unread.explains(&path) {
            problems.add(at, path, &error.message);
        }
    }

    /// Where an item or its field stands in the file, and its path there.
    fn place_of(&self, error: &NetworkError) -> (usize, String) {
        let places = match error.item {
            Item::Global => Some(&self.global),
            Item::Link(i) => self.links.get(i),
            Item::Zone(i) => self.zones.get(i),
            Item::Pool(i) => self.pools.get(i),
            Item::Relationship(i) => self.relationships.get(i),
            Item::Auto => self.auto.as_ref(),
            Item::Class(i) => self.classes.get(i),
            Item::Host(i) => self.hosts.get(i),
            Item::Definition(i) => self.definitions.get(i),
        };
        places.unwrap_or(&self.global).of_error(error)
    }
}

/// Refuses an empty list of who is allowed: it looks like "nobody", but would mean "everybody".
fn refuse_empty(table: &Table<'_>, key: &str) {
    if table.is_empty_list(key) {
        table.problem(table.place(key), key, "must not be empty; omit the key to allow all");
    }
}

/// Reads a list of names.
fn names(table: &mut Table<'_>, key: &'static str) -> Vec<String> {
    table.list(key, |text| Ok(text.to_owned())).into_iter().map(|name| name.value).collect()
}

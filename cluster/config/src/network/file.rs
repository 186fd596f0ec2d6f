//! Reads a whole network file, validates it and locates its errors.

use std::collections::BTreeSet;
use std::path::Path;

use leasehold_model::network::keys::{LIMITS, SERVER, TIMING};
use leasehold_model::network::{
    Item, Network, NetworkError, fill_defaults, fill_implicit_defaults,
};
use leasehold_proto::types::did_you_mean;
use leasehold_proto::v1;

use super::cascade::InvalidFields;
use super::keys::{narrow, read, read_lifetimes, read_table};
use super::reader::{NetworkReader, refuse_empty};
use super::values::parse_prefix_or_address;
use super::{dns, lints, pool_names};
use crate::error::{ConfigError, ConfigErrors};
use crate::parser::{
    Checked, Located, Problems, Shape, Source, Table, parse_merged, read_includes,
};

/// A checked network file.
#[derive(Clone, Debug, PartialEq)]
pub struct NetworkConfig {
    /// Validated, with defaults filled in. The store has not assigned ids yet.
    pub network: Network,
    omitted: OmittedSettings,
}

impl NetworkConfig {
    /// Loads and validates a file.
    pub fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::from_source(&Source::read(path)?)
    }

    /// Validates in-memory text. `path` is only used in errors.
    pub fn from_text(path: &Path, text: &str) -> Result<Self, ConfigErrors> {
        Self::from_source(&Source::new(path, text))
    }

    pub fn from_source(source: &Source) -> Result<Self, ConfigErrors> {
        read_includes(source)?;

        let problems = Problems::new(source);
        let document = parse_merged(&problems);
        let network = document.as_ref().and_then(|document| {
            let mut reader = NetworkReader::default();
            reader.read(Table::root(document, &problems));
            reader.check(&problems)
        });
        problems.finish(network.map(|(network, omitted)| Self { network, omitted }))
    }

    /// The form that is sent to the store.
    #[must_use]
    pub fn to_wire(&self) -> v1::Network {
        let mut wire = self.network.to_wire().clone();

        if self.omitted.shards
            && let Some(auto) = &mut wire.auto
        {
            auto.shards = 0;
        }

        for pool in wire
            .pools
            .iter_mut()
            .filter(|pool| self.omitted.range_sizes.contains(&pool.name))
        {
            pool.range_bits = None;
        }
        wire
    }

    /// Like [`Self::to_wire`], for a file that replaces `active`: pools without a name keep the ones they have.
    #[must_use]
    pub fn to_wire_after(&self, active: Option<&v1::Network>) -> v1::Network {
        let mut wire = self.to_wire();
        if let Some(active) = active {
            pool_names::keep(&mut wire, &self.omitted.pool_names, active);
        }
        wire
    }

    /// Loads and validates a file, keeping its warnings. `-` is standard input.
    pub fn check(path: &Path) -> Result<Checked<Self>, ConfigErrors> {
        Checked::read(Source::read_argument(path)?, Self::from_source)
    }

    /// Like [`Self::check`], for in-memory text, which cannot include files. `name` replaces the path in diagnostics.
    pub fn check_text(name: &str, text: &str) -> Result<Checked<Self>, ConfigErrors> {
        Checked::read(Source::new(Path::new(name), text), Self::from_source)
    }

    /// Like [`Self::check_text`], for a main file followed by all the files that it includes.
    pub fn check_files(files: &[v1::SourceFile]) -> Result<Checked<Self>, ConfigErrors> {
        let mut sources = Vec::new();
        for file in files {
            // A caller may have left the file's byte order mark in the text.
            let path = Path::new(&file.name);
            let source = Source::decode(path, file.text.as_bytes());
            sources.push(source.map_err(|error| ConfigErrors::for_file(path, error.to_string()))?);
        }

        let mut files = sources.into_iter();
        let main = files.next().ok_or_else(|| {
            ConfigErrors::for_file(Path::new("files"), "must list at least one file".to_owned())
        })?;
        Checked::read(main.with_included(files.collect()), Self::from_source)
    }
}

impl Checked<NetworkConfig> {
    /// Warns about frontends that have never connected. If none has, assumes that they have not been started yet.
    #[must_use]
    pub fn unseen_frontends(&self, seen: &BTreeSet<String>) -> Vec<ConfigError> {
        let problems = Problems::new(&self.source);

        // Do not suggest a name that the network already uses.
        let relationships = &self.config.network.relationships;
        let is_in_use = |name: &str| {
            let mut named = relationships
                .iter()
                .flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary));
            named.any(|frontend| frontend.as_str() == name)
        };
        let warn = |table: &Table<'_>, key: &str, name: Option<Located<String>>| {
            if let Some(Located { value, at }) = name.filter(|name| !seen.contains(&name.value)) {
                let suggestion = did_you_mean(
                    &value,
                    seen.iter()
                        .map(String::as_str)
                        .filter(|name| !is_in_use(name)),
                );
                let message = format!("no frontend named `{value}` has connected yet{suggestion}");
                table.warning(at, key, message);
            }
        };

        // Locating a name means parsing the file again.
        let network = &self.config.network;
        let candidates = network
            .auto
            .iter()
            .flat_map(|auto| auto.frontends.iter().cloned());
        let mut listed = network.listed_frontends().into_iter().chain(candidates);
        if !seen.is_empty()
            && listed.any(|name| !seen.contains(name.as_str()))
            && let Some(document) = parse_merged(&problems)
        {
            let mut root = Table::root(&document, &problems);
            for mut table in root.tables("relationship") {
                for key in ["primary", "secondary"] {
                    let name = table.string(key);
                    warn(&table, key, name);
                }
            }
            for mut table in root.table("auto").into_iter().chain([root]) {
                for name in table.one_or_list("frontends", |text| Ok(text.to_owned())) {
                    warn(&table, "frontends", Some(name));
                }
            }
        }

        // The document was parsed before, so there are no errors. The warnings went to the source.
        let _ = problems.finish(Some(()));
        self.source.warnings.take()
    }
}

/// Settings that the file omits, so that the store keeps their active values.
#[derive(Debug, Clone, Default, PartialEq)]
struct OmittedSettings {
    shards: bool,
    /// The pools without a `range_size`.
    range_sizes: BTreeSet<String>,
    /// The pools without a `name`.
    pool_names: BTreeSet<String>,
}

impl NetworkReader {
    pub(super) fn read(&mut self, mut root: Table<'_>) {
        // Check first, so that a key of the wrong type is not also reported as missing.
        let [has_link, has_relationship] =
            ["link", "relationship"].map(|key| root.has(key) && !root.is_empty_list(key));

        // Already resolved, but the schema and spelling suggestions need the key.
        root.declare("include", Shape::TextOrTexts, false);
        if let Some(table) = root.table("timing") {
            self.read_timing(table);
        }
        if let Some(table) = root.table("server") {
            self.read_server(table);
        }
        self.wire.limits = read_table(root.table("limits"), LIMITS);
        self.wire.lifetimes = read_lifetimes(root.table("lifetimes"), &mut self.global);
        self.wire.names = dns::read_names(root.table("names"), None, &mut self.global);
        for table in root.tables("zone") {
            self.read_zone(table);
        }

        self.read_definitions(root.tables("option"));
        self.read_global_options(root.table("options"));
        for table in root.tables("class") {
            self.read_class(table);
        }
        for table in root.tables("host") {
            self.read_host(table);
        }

        for table in root.tables("relationship") {
            self.read_relationship(table);
        }
        if let Some(table) = root.table("auto") {
            self.read_auto(table);
        }
        let has_frontends = root.has("frontends");
        let implied = self.read_frontends(&mut root);

        if let Some(table) = root.table("pool_defaults") {
            self.read_pool_defaults(table);
        }
        for table in root.tables("link") {
            self.read_link(table);
        }
        for table in root.tables("pool") {
            self.read_pool(table, None);
        }
        self.name_pools();
        self.assign_pools(implied);

        if self.links.is_empty() && !has_link {
            root.missing("link", "add at least one [[link]]");
        }
        if self.auto.is_none() && !has_relationship && !has_frontends {
            root.missing(
                "frontends",
                "add a line such as `frontends = [\"fe-a\", \"fe-b\"]` at the top, or a [[relationship]]",
            );
        }
        root.finish();
    }

    fn read_timing(&mut self, mut table: Table<'_>) {
        self.global.add("", &table);
        read(&mut table, TIMING, self.wire.timing.get_or_insert_default());
        table.finish();
    }

    fn read_server(&mut self, mut table: Table<'_>) {
        self.global.add("", &table);
        refuse_empty(&table, "relays");
        let relays = table.list("relays", parse_prefix_or_address);
        self.wire.relays = relays.into_iter().map(|relay| relay.value.into()).collect();
        // An empty list means none, a missing one means the default.
        self.wire.no_relay_supplied = table.is_empty_list("relay_supplied");
        let codes = table.numbers("relay_supplied", 1, u16::MAX.into());
        let mut listed = BTreeSet::new();
        self.wire.relay_supplied = codes
            .into_iter()
            .map(|code| narrow(code.value))
            .filter(|code| listed.insert(*code))
            .collect();

        self.wire.merge_vendor_options =
            table.bool("merge_vendor_options").map(|merge| merge.value);
        read(&mut table, SERVER, &mut self.wire);
        table.finish();
    }

    /// Fills in defaults, validates, and reports each error at its location. Also returns the omitted settings.
    fn check(mut self, problems: &Problems<'_>) -> Option<(Network, OmittedSettings)> {
        let invalid = InvalidFields::new(problems);

        let default_sized = self
            .wire
            .pools
            .iter()
            .filter(|pool| pool.range_bits.is_none());
        let unnamed = self
            .wire
            .pools
            .iter()
            .zip(&self.pools)
            .filter(|(_, locations)| !locations.has("name"));
        let omitted = OmittedSettings {
            pool_names: unnamed.map(|(pool, _)| pool.name.clone()).collect(),
            shards: self.wire.auto.as_ref().is_some_and(|auto| auto.shards == 0),
            range_sizes: default_sized.map(|pool| pool.name.clone()).collect(),
        };

        fill_defaults(&mut self.wire);
        fill_implicit_defaults(&mut self.wire);
        match Network::accept(&self.wire) {
            Ok(_) if self.incomplete => None,
            Ok(network) => {
                lints::relationships(&network, &self.relationships, problems);
                lints::excluded_parts(&network, &self.pools, problems);
                lints::routers(&network, &self.pools, problems);
                lints::lengths(&network, &self.pools, problems);
                lints::ranges(&network, &self.pools, &omitted.range_sizes, problems);
                lints::order(&network, &self.pools, problems);
                lints::unused_lifetimes(&network, &self.global, &self.links, problems);
                lints::classes_without_tests(&network, &self.classes, problems);

                for warning in network.warnings() {
                    let (at, path) = self.locate(&warning);
                    problems.warn(at, path, warning.message);
                }
                Some((network, omitted))
            }
            Err(errors) => {
                for error in errors {
                    self.report(problems, &error, &invalid);
                }
                None
            }
        }
    }

    fn report(&self, problems: &Problems<'_>, error: &NetworkError, invalid: &InvalidFields) {
        let (at, path) = self.locate(error);
        if !invalid.explains(&path) {
            problems.add(at, path, &error.message);
        }
    }

    /// Returns the offset and key path of the item or field that an error refers to.
    fn locate(&self, error: &NetworkError) -> (usize, String) {
        let locations = match error.item {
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
        locations.unwrap_or(&self.global).locate_error(error)
    }
}

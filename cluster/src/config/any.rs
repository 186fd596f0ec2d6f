//! Loads a file of any kind, detected from its top-level keys.

use std::path::Path;

use leasehold_config::parser::{Checked, Problems, Source, Table, parse, parse_merged};
use leasehold_config::{AdminProfile, ConfigErrors, NetworkConfig, network_toml};
use leasehold_proto::types::nearest;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::tls::SecurityConfig;

use super::frontend::FrontendFile;
use super::include::read_merged;
use super::lints::{
    check_certificates, check_duplicate_addresses, check_locations, check_node_count,
    check_reachable, check_relays, check_secrets,
};
use super::secrets;
use super::store::StoreFile;

/// A checked file of any kind.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "a command loads only a few files"
)]
pub(crate) enum AnyConfig {
    Store(StoreFile),
    Frontend(FrontendFile),
    Admin(AdminProfile),
    Network(Box<NetworkConfig>),
}

impl AnyConfig {
    /// Loads a file, detecting its kind from its top-level keys.
    pub(crate) fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::check(path).map(|checked| checked.config)
    }

    /// Like [`Self::load`], but also returns warnings, including those about referenced files and certificates.
    pub(crate) fn check(path: &Path) -> Result<Checked<Self>, ConfigErrors> {
        Checked::read(Source::read_argument(path)?, |source| {
            let config = Self::from_source(source)?;
            lint(source, &config);
            Ok(config)
        })
    }

    pub(super) fn from_source(source: &Source) -> Result<Self, ConfigErrors> {
        match kind(source)? {
            Kind::Store => StoreFile::from_source(source).map(Self::Store),
            Kind::Frontend => FrontendFile::from_source(source).map(Self::Frontend),
            Kind::Admin => AdminProfile::from_source(source).map(Self::Admin),
            Kind::Network => NetworkConfig::from_source(source)
                .map(Box::new)
                .map(Self::Network),
        }
    }

    /// Like [`Self::to_toml`], but without a node file's secrets.
    pub(super) fn printable(&self) -> Result<String, String> {
        let text = self.to_toml().map_err(|error| error.to_string())?;
        match self {
            Self::Store(_) | Self::Frontend(_) => secrets::remove(&text),
            Self::Admin(_) | Self::Network(_) => Ok(text),
        }
    }

    /// Serializes the file with all defaults and secrets. Fails if a path is not UTF-8.
    pub(crate) fn to_toml(&self) -> Result<String, toml::ser::Error> {
        match self {
            Self::Store(config) => config.to_toml(),
            Self::Frontend(config) => config.to_toml(),
            Self::Admin(profile) => profile.to_toml(),
            Self::Network(config) => network_toml(&config.network),
        }
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Store,
    Frontend,
    Admin,
    Network,
}

/// The top-level keys that identify each kind of file.
const KIND_KEYS: [(&[&str], Kind); 4] = [
    (&["store"], Kind::Store),
    (&["frontend"], Kind::Frontend),
    (&["admin"], Kind::Admin),
    (
        &["link", "pool", "relationship", "auto", "frontends"],
        Kind::Network,
    ),
];

fn kind(source: &Source) -> Result<Kind, ConfigErrors> {
    let problems = Problems::new(source);
    if source.text.trim().is_empty() {
        problems.add(0, "", "the file is empty");
        return problems.finish(None);
    }

    let Some(document) = parse(&problems) else {
        return problems.finish(None);
    };

    let root = Table::root(&document, &problems);
    if root.has("include") && kinds_of(&root).is_empty() {
        return read_merged(source, included_kind);
    }

    let kind = detect_kind(root, &problems);
    problems.finish(kind)
}

fn kinds_of(root: &Table<'_>) -> Vec<Kind> {
    let found = KIND_KEYS
        .iter()
        .filter(|(keys, _)| keys.iter().any(|key| root.has(key)));
    found.map(|(_, kind)| *kind).collect()
}

/// The kind of a file that leaves its identifying keys to included files. Its reader reports any foreign keys.
fn included_kind(root: Table<'_>, _: &Problems<'_>) -> Option<Kind> {
    match kinds_of(&root)[..] {
        [only] => Some(only),
        _ => Some(Kind::Network),
    }
}

/// Reports a problem unless the top-level keys belong to exactly one kind of file.
fn detect_kind(mut root: Table<'_>, problems: &Problems<'_>) -> Option<Kind> {
    match kinds_of(&root)[..] {
        [kind] => return Some(kind),
        [] => {
            let known = || KIND_KEYS.iter().flat_map(|(keys, _)| keys.iter().copied());
            let misspelt = root
                .rest()
                .find_map(|(key, at, _)| Some((key, at, nearest(key, known())?)));
            match misspelt {
                Some((key, at, suggestion)) => {
                    problems.add(at, key, format!("unknown key; did you mean `{suggestion}`?"));
                }
                None => problems.add(
                    0,
                    "",
                    "unknown file type: expected [store] or [frontend] (node file), [admin] (admin \
                     profile) or [[link]] (network file). To check an included file, name the file that includes it",
                ),
            }
        }
        _ => problems.add(
            0,
            "",
            "mixed file types: [store], [frontend], [admin] and the network configuration ([[link]], \
             [[pool]], [[relationship]]) each need a separate file",
        ),
    }
    None
}

/// Adds warnings about a checked file to its source.
fn lint(source: &Source, config: &AnyConfig) {
    if matches!(config, AnyConfig::Network(_)) {
        return;
    }

    let problems = Problems::new(source);
    if let Some(document) = parse_merged(&problems) {
        let mut root = Table::root(&document, &problems);
        if let AnyConfig::Store(store) = config
            && let Some(table) = root.table("store")
        {
            check_node_count(&table, store);
            check_locations(&table, store);
            check_secrets(&mut root, store);
        }
        if let AnyConfig::Frontend(frontend) = config {
            // Reading a key consumes it, and other checks need the same tables.
            check_reachable(&mut Table::root(&document, &problems), frontend);
            check_relays(&mut root, frontend);
        }
        for key in ["frontend", "admin"] {
            if let Some(mut table) = root.table(key) {
                check_duplicate_addresses(&mut table);
            }
        }

        let (security, expected) = match config {
            AnyConfig::Store(StoreFile { process: c, .. }) => (
                &c.security,
                Some((c.cluster.as_str(), Role::Store, c.name.as_str())),
            ),
            AnyConfig::Frontend(c) => (
                &c.security,
                Some((c.cluster.as_str(), Role::Frontend, c.name.as_str())),
            ),
            AnyConfig::Admin(profile) => (&profile.security, None),
            AnyConfig::Network(_) => return,
        };
        match security {
            SecurityConfig::Tls(files) => {
                if let Some(table) = root.table("tls") {
                    check_certificates(&table, files, expected);
                }
            }
            // An administrator's file opens no port.
            SecurityConfig::InsecureLoopback if expected.is_some() => root.warning(
                root.offset("insecure_loopback"),
                "insecure_loopback",
                "any user of this machine can impersonate a store node, frontend or administrator; \
                 configure [tls] unless this is a test setup",
            ),
            SecurityConfig::InsecureLoopback => {}
        }
    }

    // The document was parsed before, so there are no errors. The warnings go to the source.
    let _ = problems.finish(Some(()));
}

//! Parsing, validation and defaults for node files, admin profiles and the network file, plus `leasehold config`.
//!
//! The files are TOML. Unknown keys are rejected and durations need a unit. All errors in a file are reported
//! together, each with its line, field and remedy. No sockets or data directories are opened.

mod admin;
mod common;
mod confusables;
mod digits;
mod document;
mod duplicates;
mod duration;
mod error;
mod frontend;
mod history;
mod leasequery;
mod lints;
mod network;
mod outline;
mod source;
mod store;
mod syntax;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_proto::types::nearest;

pub use admin::AdminProfile;
pub use common::{LogConfig, LogFormat, LogLevel, MetricsConfig};
pub(crate) use common::{is_loopback, peer_address};
pub(crate) use duration::lifetime_text;
pub use duration::{format_duration, parse_duration};
pub(crate) use error::lines;
pub use error::{Checked, ConfigError, ConfigErrors};
pub use frontend::FrontendFile;
pub(crate) use frontend::SOCKET_PATH_MAX;
pub(crate) use network::{
    HostNotation, IDENTIFIER_KEYS, differences, hardware_address_hint, host_cell, resolve_against,
};
pub use network::{NetworkConfig, network_toml, network_view};
pub(crate) use network::{options_table, parse_prefix_or_address};
pub(crate) use source::{BYTES_MAX, Source, editable_text, spreadsheet_text};
pub use store::StoreFile;

use crate::exit::{ExitKind, Failure};
use crate::output;
use document::Table;
use error::Problems;
use syntax::parse;

/// The configuration directory of the packaged services.
pub const PACKAGE_DIR: &str = "/etc/leasehold";
/// The status socket of the package's frontend.
pub const PACKAGE_STATUS_SOCKET: &str = "/run/leasehold-frontend/status.sock";

/// Arguments of `leasehold config`.
#[derive(Args, Debug)]
pub struct ConfigCommand {
    #[command(subcommand)]
    action: ConfigAction,
}

#[derive(Debug, Subcommand)]
enum ConfigAction {
    /// Validate a node file, admin profile or network file.
    ///
    /// Prints the effective configuration, including defaults, or lists the errors in the file.
    Check {
        /// File to validate.
        file: PathBuf,
    },
    /// Print the network file's JSON Schema, for completion and help in editors.
    Schema,
}

/// Runs `leasehold config`.
pub fn run(command: &ConfigCommand) -> Result<(), Failure> {
    let file = match &command.action {
        ConfigAction::Check { file } => file,
        ConfigAction::Schema => return output::print(format_args!("{:#}", network::schema())),
    };
    let Checked { config, warnings, .. } =
        AnyConfig::check(file).map_err(|errors| Failure::new(ExitKind::Configuration, errors))?;
    // Reload by absolute path, so that the printed paths stay valid wherever the output is saved.
    let absolute = std::path::absolute(file).ok().and_then(|path| AnyConfig::load(&path).ok());
    let effective = absolute
        .unwrap_or(config)
        .to_toml()
        .map_err(|error| Failure::new(ExitKind::Configuration, format!("{}: {error}", file.display())))?;
    if !warnings.is_empty() {
        output::eprint(lines(&warnings));
    }
    output::print(effective.trim_end_matches('\n'))
}

/// Parses `source` with `read` and collects its warnings.
fn checked<T>(
    source: Source,
    read: impl FnOnce(&Source) -> Result<T, ConfigErrors>,
) -> Result<Checked<T>, ConfigErrors> {
    let config = read(&source)?;
    Ok(Checked { config, warnings: source.warnings.take(), source })
}

impl NetworkConfig {
    /// Loads and validates a file, keeping its warnings.
    pub fn check(path: &Path) -> Result<Checked<Self>, ConfigErrors> {
        checked(Source::read(path)?, Self::from_source)
    }

    /// Like [`Self::check`], for in-memory text. `name` replaces the path in diagnostics.
    pub(crate) fn check_text(name: &str, text: &str) -> Result<Checked<Self>, ConfigErrors> {
        checked(Source::new(Path::new(name), text), Self::from_source)
    }
}

/// A checked file of any kind.
#[derive(Clone, Debug, PartialEq)]
pub enum AnyConfig {
    Store(StoreFile),
    Frontend(FrontendFile),
    Admin(AdminProfile),
    Network(Box<NetworkConfig>),
}

impl AnyConfig {
    /// Loads a file, detecting its kind from its top-level keys.
    pub fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::check(path).map(|checked| checked.config)
    }

    /// Like [`Self::load`], but also returns warnings, including those about referenced files and certificates.
    pub fn check(path: &Path) -> Result<Checked<Self>, ConfigErrors> {
        checked(Source::read(path)?, |source| {
            let config = Self::from_source(source)?;
            lints::check(source, &config);
            Ok(config)
        })
    }

    fn from_source(source: &Source) -> Result<Self, ConfigErrors> {
        match kind(source)? {
            Kind::Store => StoreFile::from_source(source).map(Self::Store),
            Kind::Frontend => FrontendFile::from_source(source).map(Self::Frontend),
            Kind::Admin => AdminProfile::from_source(source).map(Self::Admin),
            Kind::Network => NetworkConfig::from_source(source).map(Box::new).map(Self::Network),
        }
    }

    /// Serializes the file with all defaults. Fails if a path is not UTF-8.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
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
    (&["link", "pool", "relationship", "auto"], Kind::Network),
];

fn kind(source: &Source) -> Result<Kind, ConfigErrors> {
    let problems = Problems::new(source);
    if source.text.trim().is_empty() {
        problems.add(0, "", "the file is empty");
        return problems.finish(None);
    }
    let kind = parse(&problems).as_ref().and_then(|document| {
        let mut root = Table::root(document, &problems);
        let mut kinds = KIND_KEYS.iter().filter(|(keys, _)| keys.iter().any(|key| root.has(key)));
        match (kinds.next(), kinds.next()) {
            (Some((_, kind)), None) => return Some(*kind),
            (None, _) => {
                let known = || KIND_KEYS.iter().flat_map(|(keys, _)| keys.iter().copied());
                let typos = root
                    .rest()
                    .into_iter()
                    .filter_map(|(key, at, _)| Some((key, at, nearest(key, known())?)));
                match typos.min_by_key(|(_, at, _)| *at) {
                    Some((key, at, suggestion)) => {
                        problems.add(at, key, format!("unknown key; did you mean `{suggestion}`?"));
                    }
                    None => problems.add(
                        0,
                        "",
                        "unknown file type: expected [store] or [frontend] (node file), [admin] (admin \
                         profile) or [[link]] (network file)",
                    ),
                }
            }
            (Some(_), Some(_)) => problems.add(
                0,
                "",
                "mixed file types: [store], [frontend], [admin] and the network configuration ([[link]], \
                 [[pool]], [[relationship]]) each need a separate file",
            ),
        }
        None
    });
    problems.finish(kind)
}

//! Configuration: the files of store nodes, frontends and administrators, and the network file.
//!
//! Reads and checks the files (TOML; unknown keys are refused, time spans need a unit), holds the defaults, and has
//! `leasehold config check`. A checked file has no contradictions. All errors of a file are reported at once, each with
//! file, line, field and remedy. Sockets and data folders are not opened here.

mod admin;
mod advice;
mod common;
mod digits;
mod document;
mod error;
mod frontend;
mod history;
mod leasequery;
mod network;
mod odd;
mod outline;
mod source;
mod span;
mod store;
mod syntax;
mod twice;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_proto::words::nearest;

pub use admin::AdminProfile;
pub use common::{LogConfig, LogFormat, LogLevel, MetricsConfig};
pub(crate) use common::{is_loopback, peer_address};
pub(crate) use error::lines;
pub use error::{Checked, ConfigError, ConfigErrors};
pub use frontend::FrontendFile;
pub(crate) use frontend::SOCKET_PATH_MAX;
pub(crate) use network::{HostNotation, KNOWN_BY, differences, hardware_address, host_cell, in_place_of};
pub use network::{NetworkConfig, network_toml, network_view};
pub(crate) use network::{options_table, parse_prefix_or_address};
pub(crate) use source::{OCTETS_MAX, Source, editable_text, spreadsheet_text};
pub(crate) use span::lifetime_text;
pub use span::{parse_span, span_text};
pub use store::StoreFile;

use crate::exit::{ExitKind, Failure};
use crate::output;
use document::Table;
use error::Problems;
use syntax::parse;

/// Where the package's services have their files.
pub const PACKAGE_FOLDER: &str = "/etc/leasehold";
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
///
/// # Errors
/// The file's errors, all of them, with the exit code for configuration errors.
pub fn run(command: &ConfigCommand) -> Result<(), Failure> {
    let file = match &command.action {
        ConfigAction::Check { file } => file,
        ConfigAction::Schema => return output::print(format_args!("{:#}", network::schema())),
    };
    let Checked { config, warnings, .. } =
        AnyConfig::check(file).map_err(|errors| Failure::new(ExitKind::Configuration, errors))?;
    // Read by its absolute path, the file has absolute paths: what is printed means the same wherever it is saved.
    let absolute = std::path::absolute(file).ok().and_then(|path| AnyConfig::load(&path).ok());
    let effective = absolute
        .unwrap_or(config)
        .to_toml()
        .map_err(|error| Failure::new(ExitKind::Configuration, format!("{}: {error}", file.display())))?;
    if !warnings.is_empty() {
        output::tell(lines(&warnings));
    }
    output::print(effective.trim_end_matches('\n'))
}

/// Checks a file that was read, and returns it with its warnings.
fn checked<T>(
    source: Source,
    read: impl FnOnce(&Source) -> Result<T, ConfigErrors>,
) -> Result<Checked<T>, ConfigErrors> {
    let config = read(&source)?;
    Ok(Checked { config, warnings: source.warnings.take(), source })
}

impl NetworkConfig {
    /// Reads and checks a file, with its warnings.
    ///
    /// # Errors
    /// Everything wrong in it.
    pub fn check(path: &Path) -> Result<Checked<Self>, ConfigErrors> {
        checked(Source::read(path)?, Self::from_source)
    }

    /// Like [`Self::check`], for a text that is in no file. `name` stands in front of errors and warnings.
    ///
    /// # Errors
    /// Everything wrong in it.
    pub(crate) fn check_text(name: &str, text: &str) -> Result<Checked<Self>, ConfigErrors> {
        checked(Source::new(Path::new(name), text), Self::from_source)
    }
}

/// A checked file of any kind.
#[derive(Clone, Debug, PartialEq)]
pub enum AnyConfig {
    /// The file of a store node.
    Store(StoreFile),
    /// The file of a frontend.
    Frontend(FrontendFile),
    /// The profile of an administrator.
    Admin(AdminProfile),
    /// The network file.
    Network(Box<NetworkConfig>),
}

impl AnyConfig {
    /// Reads a file. Its top-level keys tell its kind: `[store]`, `[frontend]`, `[admin]`, or else the network.
    ///
    /// # Errors
    /// Everything wrong in it.
    pub fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::check(path).map(|checked| checked.config)
    }

    /// Like [`Self::load`], with warnings, also those about the files and certificates that it names.
    ///
    /// # Errors
    /// Everything wrong in it.
    pub fn check(path: &Path) -> Result<Checked<Self>, ConfigErrors> {
        checked(Source::read(path)?, |source| {
            let config = Self::from_source(source)?;
            advice::advise(source, &config);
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

    /// The file with all defaults written out.
    ///
    /// # Errors
    /// When a path in it is not UTF-8.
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

/// The top-level keys that tell the kind of a file.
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
                let slips = root
                    .rest()
                    .into_iter()
                    .filter_map(|(key, at, _)| Some((key, at, nearest(key, known())?)));
                match slips.min_by_key(|(_, at, _)| *at) {
                    Some((key, at, meant)) => {
                        problems.add(at, key, format!("unknown key; did you mean `{meant}`?"));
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

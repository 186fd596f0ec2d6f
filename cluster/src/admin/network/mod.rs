//! `leasehold admin network`: applies network files and inspects current and past versions.
//!
//! A change is validated by the store and printed before it is applied. If clients would lose their leases or their
//! server, an interactive run asks for confirmation. A rollback applies the old version as if it were a file.

mod apply;
pub(super) mod frontends;
mod only;
pub(super) mod plan;
mod unserved;
pub(super) mod view;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use leasehold_proto::network::{Network, NetworkError};
use leasehold_proto::v1;

use super::connect::{AdminError, StoreAccess};
use super::{AdminCommand, render, render_list};
use crate::config::{
    Checked, ConfigErrors, NetworkConfig, differences, network_toml, network_view, resolve_against,
};
use crate::exit::{ExitKind, Failure};
use apply::apply;

#[derive(Debug, Subcommand)]
pub(super) enum NetworkAction {
    /// Validate and apply a network file.
    ///
    /// Prints the changes before applying them. If clients would lose their leases or their server, the
    /// command asks for confirmation, but only when run from a terminal.
    Apply {
        /// Network file.
        file: PathBuf,
        #[command(flatten)]
        how: ApplyOptions,
    },
    /// Print the network configuration, including default values.
    ///
    /// The default output is a network file that you can edit and apply.
    Show {
        /// Version number from `network history` [default: the active version].
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        version: Option<u64>,
    },
    /// List the versions that operators have applied.
    ///
    /// The store keeps the last 100 versions, up to a total of 16 MiB.
    History,
    /// Compare two network configurations.
    ///
    /// To see what a file would change, run `diff current FILE`.
    Diff {
        /// Old configuration: a version number, a file, or `current`.
        from: String,
        /// New configuration: a version number, a file, or `current`.
        #[arg(default_value = "current")]
        to: String,
    },
    /// Reapply an earlier version.
    ///
    /// This creates a new version, with the same checks and confirmation as `apply`. It also restores the
    /// server DUIDs of the earlier version.
    Rollback {
        /// Version number from `network history`.
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        version: u64,
        #[command(flatten)]
        how: ApplyOptions,
    },
}

/// How a configuration is applied.
#[derive(Args, Debug)]
pub(super) struct ApplyOptions {
    /// Validate and show the changes without applying them.
    #[arg(long)]
    dry_run: bool,
    /// Fail if an operator has applied a version newer than N [default: no check].
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    expected_version: u64,
    /// Apply only the changes for this relationship.
    ///
    /// This covers the relationship, its pools, the links that no other relationship serves, and new option
    /// definitions. New and changed global options are copied into those links. Other changes are listed but
    /// not applied.
    #[arg(long, value_name = "RELATIONSHIP")]
    only: Option<String>,
    /// Reason for the change, shown by `network history`.
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Skip the confirmation prompt (shown only in a terminal).
    ///
    /// The change is then applied even if clients would lose their leases or their server.
    #[arg(long)]
    yes: bool,
}

/// One side of a diff.
#[derive(Clone, Debug)]
enum DiffSource {
    /// A stored version; 0 is the active one.
    Version(u64),
    File(Box<v1::Network>),
}

impl DiffSource {
    /// Reads a file if the text is neither a version nor `current`.
    fn read(text: &str) -> Result<Self, Failure> {
        Ok(match text.parse() {
            Ok(version) if version > 0 => Self::Version(version),
            _ if text == "current" => Self::Version(0),
            _ => Self::File(Box::new(
                NetworkConfig::check(text.as_ref()).map_err(config_error)?.config.to_wire(),
            )),
        })
    }

    async fn network(self, access: &StoreAccess, stale: bool) -> Result<v1::Network, Failure> {
        match self {
            Self::Version(version) => Ok(fetch_version(access, version, stale).await?),
            Self::File(network) => Ok(*network),
        }
    }
}

pub(super) async fn run(
    command: &AdminCommand,
    access: &StoreAccess,
    action: &NetworkAction,
) -> Result<String, Failure> {
    let stale = command.stale;
    match action {
        NetworkAction::Apply { file, how } => {
            // Read before any call, so that errors in the file are reported even if no store node can be reached.
            let file = NetworkConfig::check(file).map_err(config_error)?;
            apply(command, access, &file, how, how.note.clone().unwrap_or_default()).await
        }
        NetworkAction::Rollback { version, how } => {
            let file = as_file(&fetch_version(access, *version, false).await?)?;
            let note = how.note.clone().unwrap_or_else(|| format!("rollback to version {version}"));
            apply(command, access, &file, how, note).await
        }
        NetworkAction::Show { version } => {
            let stored = fetch_version(access, version.unwrap_or(0), stale).await?;
            let network = require_valid(Network::from_wire(&stored))?;
            let file = network_toml(&network).map_err(other_error)?;
            render(command, &network_view(&network), |_| file)
        }
        NetworkAction::History => {
            let request = v1::ListNetworkVersionsRequest { stale };
            let response = access.call(async |mut store| store.list_network_versions(request).await).await?;
            render_list(command, &response.versions, view::version, view::versions)
        }
        NetworkAction::Diff { from, to } => {
            // Files first, as above.
            let (old, new) = (DiffSource::read(from)?, DiffSource::read(to)?);
            let (old, new) = (old.network(access, stale).await?, new.network(access, stale).await?);
            let (before, after) = (resolve_against(&new, old.clone()), resolve_against(&old, new));
            let diff = differences(&require_valid(before)?, &require_valid(after)?);
            render(command, &diff, |diff| view::differences(diff, usize::MAX))
        }
    }
}

/// Fetches a version of the configuration; 0 selects the active one.
pub(super) async fn fetch_version(
    access: &StoreAccess,
    version: u64,
    stale: bool,
) -> Result<v1::Network, AdminError> {
    let request = v1::ShowNetworkRequest { stale, version };
    let network = access.call(async |mut store| store.show_network(request).await).await?;
    if version != 0 && network.version != version {
        let message = "the responding store node runs an older release that does not keep earlier versions";
        return Err(AdminError::NotFound { message: message.to_owned() });
    }
    Ok(network)
}

/// A version as the text of a network file.
pub(super) fn as_text(stored: &v1::Network) -> Result<String, Failure> {
    network_toml(&require_valid(Network::from_wire(stored))?).map_err(other_error)
}

/// A version as if it were read from a file.
fn as_file(stored: &v1::Network) -> Result<Checked<NetworkConfig>, Failure> {
    NetworkConfig::check_text(&format!("version {}", stored.version), &as_text(stored)?).map_err(config_error)
}

/// Converts validation errors in a configuration from the store into a [`Failure`].
pub(super) fn require_valid(result: Result<Network, Vec<NetworkError>>) -> Result<Network, Failure> {
    result.map_err(|errors| {
        let list: Vec<String> = errors.iter().map(ToString::to_string).collect();
        other_error(format!(
            "this release cannot read the store's network configuration: {}",
            list.join("; ")
        ))
    })
}

pub(super) fn config_error(errors: ConfigErrors) -> Failure {
    Failure::new(ExitKind::Configuration, errors)
}

fn other_error(error: impl std::fmt::Display) -> Failure {
    Failure::new(ExitKind::Other, error)
}

//! Node files and `leasehold config`. Loading a file opens no sockets or data directories.
//!
//! The parser, the network file and the admin profile are in [`leasehold_config`].

mod any;
mod backup;
mod enable_backups;
mod frontend;
mod history;
mod hooks;
mod http;
mod include;
mod leasequery;
mod lints;
mod lookups;
mod monitoring;
mod radius;
pub(crate) mod secrets;
pub(crate) mod shared;
mod store;
mod target;
mod witness;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::parser::Checked;
use leasehold_config::{lines, schema};
use leasehold_store_hooks::{Lookup, Receiver};

pub(crate) use any::AnyConfig;
pub(crate) use frontend::FrontendFile;
pub(crate) use monitoring::{LogConfig, LogFormat};
pub(crate) use store::StoreFile;

/// Arguments of `leasehold config`.
#[derive(Args, Debug)]
pub(crate) struct ConfigCommand {
    #[command(subcommand)]
    action: ConfigAction,
}

#[derive(Debug, Subcommand)]
enum ConfigAction {
    /// Validate a node file, admin profile or network file.
    ///
    /// Prints the effective configuration, including defaults, or lists the errors in the file. Parts of a
    /// node file that may be secret are printed as `(removed)`.
    Check {
        /// File to validate, or `-` for standard input.
        file: PathBuf,
        /// Print only problems, and fail unless a store node could load the file's hooks and lookups.
        #[arg(long)]
        for_reload: bool,
    },
    /// Schedule hourly backups on this machine's store node.
    ///
    /// Adds a `[backup]` table to the node file, unless it has one, and reloads the package's service.
    EnableBackups {
        /// The store node's file.
        #[arg(default_value = "/etc/leasehold/store.toml")]
        file: PathBuf,
    },
    /// Print the network file's JSON Schema, for completion and help in editors.
    Schema,
}

/// Runs `leasehold config`.
pub(crate) fn run(command: &ConfigCommand) -> Result<(), Failure> {
    match &command.action {
        ConfigAction::Check { file, for_reload } if *for_reload => check_for_reload(file),
        ConfigAction::Check { file, .. } => print_effective(file),
        ConfigAction::EnableBackups { file } => enable_backups::run(file),
        ConfigAction::Schema => output::print(format_args!("{:#}", schema())),
    }
}

/// The output goes to the system log, so it must not include the configuration.
fn check_for_reload(file: &Path) -> Result<(), Failure> {
    let refuse = |why: String| {
        Failure::new(
            ExitKind::Configuration,
            format!("{}: {why}", file.display()),
        )
    };
    let checked =
        AnyConfig::check(file).map_err(|errors| Failure::new(ExitKind::Configuration, errors))?;
    let AnyConfig::Store(store) = &checked.config else {
        return Err(refuse(
            "only a store node's file can be reloaded; omit --for-reload".to_owned(),
        ));
    };

    for hook in &store.process.hooks {
        Receiver::open(hook).map_err(|error| refuse(error.to_string()))?;
    }
    for lookup in store.process.lookups.iter().flat_map(|all| &all.lookups) {
        Lookup::open(lookup).map_err(|error| refuse(error.to_string()))?;
    }

    if !checked.warnings.is_empty() {
        output::eprint(lines(&checked.warnings));
    }
    Ok(())
}

fn print_effective(file: &Path) -> Result<(), Failure> {
    let Checked {
        config, warnings, ..
    } = AnyConfig::check(file).map_err(|errors| Failure::new(ExitKind::Configuration, errors))?;

    // Reload by absolute path, so that the printed paths do not depend on the current directory.
    let absolute = std::path::absolute(file)
        .ok()
        .filter(|path| path.is_file() && !matches!(config, AnyConfig::Network(_)))
        .and_then(|path| AnyConfig::load(&path).ok());
    let effective = absolute.unwrap_or(config).printable().map_err(|error| {
        Failure::new(
            ExitKind::Configuration,
            format!("{}: {error}", file.display()),
        )
    })?;

    if !warnings.is_empty() {
        output::eprint(lines(&warnings));
    }
    output::print(effective.trim_end_matches('\n'))
}

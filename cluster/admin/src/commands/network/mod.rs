//! `leasehold network`: applies network files and inspects current and past versions.
//!
//! A change is validated by the store and printed before it is applied. If clients would lose their leases or their
//! server, an interactive run asks for confirmation. A rollback applies the old version as if it were a file.

mod apply;
mod base;
mod source;
mod view;

use std::path::PathBuf;

use clap::Subcommand;
use leasehold_client::StoreAccess;
use leasehold_client::network::{
    config_error, fetch_version, keep_joined, list_versions, require_valid,
};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::{NetworkConfig, compare, network_toml, network_view, resolve_against};
use leasehold_model::network::Network;
use leasehold_proto::v1;

use crate::options::GlobalOptions;
use apply::{ApplyOptions, apply_file, roll_back};

#[derive(Debug, Subcommand)]
pub(crate) enum NetworkAction {
    /// Validate and apply a network file.
    ///
    /// Prints the changes before applying them. Refuses a file that would take leases from clients, or undo an
    /// edit from the console or the API. If clients would notice the change, the command asks for confirmation, but
    /// only when run from a terminal. An unchanged configuration creates no new version.
    Apply {
        /// Network file in TOML or JSON, or `-` for standard input.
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
        /// Print the files as they were applied, with their comments.
        #[arg(long)]
        source: bool,
        /// With --source, save the files in this new or empty directory, as is required if they use `include`.
        #[arg(long, requires = "source")]
        dir: Option<PathBuf>,
    },
    /// List the versions that operators have applied.
    ///
    /// The store keeps the last 100 versions, up to a total of 16 MiB, but at least two.
    #[command(visible_alias = "list")]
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
        /// Exit with code 7 if the configurations differ.
        #[arg(long)]
        exit_code: bool,
        /// In JSON and YAML, list objects with the item, key and values instead of sentences.
        #[arg(long)]
        details: bool,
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

/// One side of a diff.
#[derive(Clone, Debug)]
enum DiffSource {
    /// A stored version; 0 is the active one.
    Version(u64),
    File(Box<NetworkConfig>),
}

impl DiffSource {
    /// Reads a file if the text is neither a version nor `current`.
    fn read(text: &str) -> Result<Self, Failure> {
        Ok(match text.parse() {
            Ok(version) if version > 0 => Self::Version(version),
            _ if text == "current" => Self::Version(0),
            _ => Self::File(Box::new(
                NetworkConfig::check(text.as_ref())
                    .map_err(config_error)?
                    .config,
            )),
        })
    }

    async fn network(&self, access: &StoreAccess, stale: bool) -> Result<v1::Network, Failure> {
        match self {
            Self::Version(version) => Ok(fetch_version(access, *version, stale).await?),
            Self::File(file) => Ok(file.to_wire()),
        }
    }
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &NetworkAction,
) -> Result<String, Failure> {
    let stale = global.stale;
    match action {
        NetworkAction::Apply { file, how } => apply_file(global, access, file, how).await,
        NetworkAction::Rollback { version, how } => roll_back(global, access, *version, how).await,
        NetworkAction::Show {
            version,
            source: true,
            dir,
        } => source::show(global, access, version.unwrap_or(0), dir.as_deref()).await,
        NetworkAction::Show {
            version,
            source: false,
            ..
        } => {
            let stored = fetch_version(access, version.unwrap_or(0), stale).await?;
            let network = require_valid(Network::from_wire(&stored))?;
            let file = network_toml(&network).map_err(Failure::other)?;
            global.render(&network_view(&network), |_| file)
        }
        NetworkAction::History => {
            global.render_messages(&list_versions(access, stale).await?, view::versions)
        }
        NetworkAction::Diff {
            from,
            to,
            exit_code,
            details,
        } => {
            diff(
                global,
                access,
                from,
                to,
                DiffOptions {
                    exit_code: *exit_code,
                    details: *details,
                },
            )
            .await
        }
    }
}

/// The flags of `network diff`.
struct DiffOptions {
    exit_code: bool,
    details: bool,
}

async fn diff(
    global: &GlobalOptions,
    access: &StoreAccess,
    from: &str,
    to: &str,
    options: DiffOptions,
) -> Result<String, Failure> {
    let stale = global.stale;

    // Read files before any call, so that their errors are reported even if no store node can be reached.
    let sides = [DiffSource::read(from)?, DiffSource::read(to)?];
    let are_files = sides
        .each_ref()
        .map(|side| matches!(side, DiffSource::File(_)));
    let mut old = sides[0].network(access, stale).await?;
    let mut new = sides[1].network(access, stale).await?;

    // Complete a file as `apply` would if the other side were the active version.
    match &sides {
        [_, DiffSource::File(file)] => new = file.to_wire_after(Some(&old)),
        [DiffSource::File(file), _] => old = file.to_wire_after(Some(&new)),
        _ => {}
    }
    let notes = match are_files {
        [true, false] => keep_joined(access, &mut old, Some(&new), stale).await?,
        [false, true] => keep_joined(access, &mut new, Some(&old), stale).await?,
        _ => Vec::new(),
    };
    for note in &notes {
        output::eprint(note);
    }

    let before = resolve_against(&new, old.clone());
    let after = resolve_against(&old, new);
    let diff = compare(&require_valid(before)?, &require_valid(after)?);
    if are_files == [true, false] && to == "current" && !diff.is_empty() {
        output::eprint(
            "note: the file is the old side; to see what it would change, use `diff current FILE`",
        );
    }

    let lines: Vec<String> = diff
        .iter()
        .map(|difference| difference.text.clone())
        .collect();
    let table = view::differences(&lines, usize::MAX);
    let text = if options.details {
        global.render(&diff, |_| table)?
    } else {
        global.render(&lines, |_| table)?
    };

    if options.exit_code && !diff.is_empty() {
        output::print(text)?;
        return Err(Failure::new(
            ExitKind::NeedsAttention,
            "the configurations differ",
        ));
    }
    Ok(text)
}

//! `leasehold store-export -c FILE OUT`: the state of a stopped store node in one file
//! (docs/guides/recovery.md).

use std::path::PathBuf;

use clap::Args;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_store::export;
use leasehold_store_raft::rocks::DiskLimits;

use crate::config::StoreFile;

/// Arguments of `leasehold store-export`.
#[derive(Args, Debug)]
pub(crate) struct StoreExportCommand {
    /// Node file of the stopped store node.
    #[arg(short = 'c', long, value_name = "FILE")]
    config: PathBuf,
    /// Output file.
    #[arg(value_name = "OUT")]
    out: PathBuf,
}

/// Writes the export and prints a summary.
pub(crate) fn run(command: &StoreExportCommand) -> Result<(), Failure> {
    let file =
        StoreFile::load(&command.config).map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    let report = export::export(&file.process.data_dir, &DiskLimits::default(), &command.out)
        .map_err(Failure::other)?;

    output::print(format_args!(
        "{}: cluster {}, incarnation {}, as of log index {}, network version {}, {} lease records",
        command.out.display(),
        report.cluster,
        report.incarnation,
        report.applied_index,
        report.network_version,
        report.leases
    ))?;
    if let Some(reason) = report.log_error {
        output::print(format_args!(
            "The end of the log could not be read: {reason}"
        ))?;
    }
    output::print(
        "Pass all exports to `leasehold recover`, which uses the one with the highest log index.",
    )
}

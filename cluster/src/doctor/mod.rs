//! `leasehold doctor`: checks the nodes of this machine and the cluster, and says how to mend what is wrong.
//!
//! [`node`] and [`cluster`] each gather facts first, and then judge them by pure functions. [`report`] collects and
//! prints the verdicts. Nothing is changed, and no port is bound.

mod certificate;
mod cluster;
mod node;
mod report;

use std::path::{Path, PathBuf};

use clap::Args;

use crate::admin::{self, Output, ProfileSource, StoreArguments};
use crate::config::PACKAGE_FOLDER;
use crate::exit::{ExitKind, Failure};
use crate::output;
use report::{Check, Report, Verdict};

/// Arguments of `leasehold doctor`.
#[derive(Args, Debug)]
pub(crate) struct DoctorCommand {
    /// Node files to check [default: store.toml and frontend.toml in /etc/leasehold].
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    store: StoreArguments,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
    /// Internal: only measure the disk holding this directory.
    #[arg(long, hide = true, value_name = "DIR")]
    measure_disk: Option<PathBuf>,
}

/// Runs `leasehold doctor`. It ends as `leasehold admin status --check` does.
pub(crate) fn run(command: &DoctorCommand) -> Result<(), Failure> {
    if let Some(folder) = &command.measure_disk {
        return output::print(admin::json(&node::disk::measure(folder))?);
    }
    let mut files = command.files.clone();
    if files.is_empty() {
        files = ["store.toml", "frontend.toml"].map(|name| Path::new(PACKAGE_FOLDER).join(name)).into();
        files.retain(|file| file.exists());
    }
    let (runtime, mut report) = (crate::cli::runtime()?, Report::default());
    for file in &files {
        runtime.block_on(node::examine(file, &mut report));
    }
    let unasked = match command.store.access() {
        Ok(access) => runtime.block_on(cluster::examine(&access, &mut report)).err(),
        Err(failure) if files.is_empty() => return Err(failure),
        Err(failure) => {
            let why = format!("the cluster checks need a profile: {failure}");
            report.add("cluster", Check::Reach, vec![Verdict::Unchecked(why)]);
            // Most machines of nodes have no profile.
            let is_named =
                !matches!(command.store.source(), Ok(ProfileSource::Options(store)) if store.is_empty());
            is_named.then_some(failure)
        }
    };
    output::print(command.output.whole(&report, Report::text)?)?;
    if let Ok(source @ (ProfileSource::File(_) | ProfileSource::Context(_))) = command.store.source() {
        let advice = if report.findings.is_empty() {
            ""
        } else {
            " Run the suggested commands against the same cluster."
        };
        output::tell(format_args!("Checked the cluster selected by {source}.{advice}"));
    }
    match (unasked, report.findings.len()) {
        (Some(failure), _) => Err(failure),
        (None, 0) => Ok(()),
        (None, count) => Err(Failure::new(ExitKind::NeedsPerson, format!("problems found: {count}"))),
    }
}

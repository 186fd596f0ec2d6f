//! `leasehold doctor`: checks the local nodes and the cluster, and suggests fixes.
//!
//! [`node`] and [`cluster`] first gather data and then evaluate it with pure functions. [`report`] collects and
//! prints the verdicts. Nothing is modified, and no port is bound.

mod bundle;
mod certificate;
mod cluster;
mod node;
mod report;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::Args;
use leasehold_admin::connection::{ProfileSource, StoreArguments};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::{Output, json};
use leasehold_common::{output, runtime};
use leasehold_config::PACKAGE_DIR;

use node::disk;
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
    /// Also write a text file for a bug report: findings, settings, state, metrics and logs, without secrets.
    ///
    /// The file says which client data it contains. The exit code is 0 if it was written, whatever the findings.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    /// Internal: only measure the disk holding this directory.
    #[arg(long, hide = true, value_name = "DIR")]
    measure_disk: Option<PathBuf>,
}

/// Runs `leasehold doctor`, with the same exit codes as `leasehold status --check`.
pub(crate) fn run(command: &DoctorCommand) -> Result<(), Failure> {
    if let Some(dir) = &command.measure_disk {
        return output::print(json(&disk::measure(dir))?);
    }

    let mut files = command.files.clone();
    if files.is_empty() {
        files = ["store.toml", "frontend.toml"]
            .map(|name| Path::new(PACKAGE_DIR).join(name))
            .into();
        files.retain(|file| file.exists());
    }

    let runtime = runtime()?;
    let mut report = Report::default();
    for file in &files {
        runtime.block_on(node::check(file, &mut report));
    }

    let cluster_error = match command.store.access() {
        Ok(access) => runtime
            .block_on(cluster::examine(&access, &mut report))
            .err(),
        Err(failure) if files.is_empty() => return Err(failure),
        Err(failure) => {
            let why = format!("the cluster checks need a profile: {failure}");
            report.add("cluster", Check::Reach, vec![Verdict::Unchecked(why)]);
            // Most node machines have no profile, so fail only if one was specified.
            let is_specified = !matches!(command.store.source(), Ok(ProfileSource::Options(store)) if store.is_empty());
            is_specified.then_some(failure)
        }
    };

    output::print(command.output.render(&report, Report::text)?)?;
    if let Ok(source @ (ProfileSource::File(_) | ProfileSource::Context(_))) =
        command.store.source()
    {
        let advice = if report.findings.is_empty() {
            ""
        } else {
            " Run the suggested commands against the same cluster."
        };
        output::eprint(format_args!(
            "Checked the cluster selected by {source}.{advice}"
        ));
    }

    if let Some(target) = &command.bundle {
        let access = command
            .store
            .access()
            .ok()
            .filter(|_| cluster_error.is_none());
        return runtime.block_on(bundle::write(target, report, &files, access.as_ref()));
    }

    match (cluster_error, report.findings.len()) {
        (Some(failure), _) => Err(failure),
        (None, 0) => Ok(()),
        (None, count) => Err(Failure::new(
            ExitKind::NeedsAttention,
            format!("problems found: {count}"),
        )),
    }
}

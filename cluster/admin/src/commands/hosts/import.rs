//! `hosts import`: reads a file, imports it and prints the report.

use std::path::Path;

use leasehold_client::StoreAccess;
use leasehold_client::hosts::{
    ImportError, ImportOptions, ImportReport, SyncOptions, file_error, import, read_file,
};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output::{self, PRINTED_MAX};

use crate::options::GlobalOptions;

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    file: &Path,
    dry_run: bool,
    expected_plan: Option<String>,
    refuse_lease_loss: bool,
    sync: Option<SyncOptions>,
) -> Result<String, Failure> {
    let read = read_file(file);
    let file = if file == Path::new("-") {
        Path::new("<stdin>")
    } else {
        file
    };
    let (text, is_guessed) = read.map_err(|why| file_error(Some(file), &why))?;

    let options = ImportOptions {
        file: Some(file),
        dry_run,
        expected_plan,
        copied_max: usize::MAX,
        refuse_lease_loss,
        sync,
    };
    let mut report = match import(access, &text, is_guessed, &options).await {
        Ok(report) => report,
        Err(ImportError::Failed(failure)) => return Err(failure),
        Err(outdated) => {
            let message = format!("{outdated}; run the import with --dry-run again");
            return Err(Failure::new(ExitKind::Refused, message));
        }
    };

    for warning in &report.warnings {
        output::eprint(format_args!("{}:{warning}", file.display()));
    }
    if !dry_run {
        report.totals.fetch_waits(access).await;
    }

    let text = global.render(&report, ImportReport::text)?;
    let refused = report.totals.refused_count;
    let message = match report.held_removals {
        _ if refused > 0 => output::rejected_rows(refused, PRINTED_MAX),
        Some(held) => held.message,
        None => return Ok(text),
    };
    output::print(text)?;
    Err(Failure::new(ExitKind::Configuration, message))
}

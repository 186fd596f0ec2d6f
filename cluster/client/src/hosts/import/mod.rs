//! Sends a file's rows to the store in chunks. For a command, also prints errors as they are found.
//!
//! Each write names the hosts that the import has read, and the store refuses it if they have changed. An import with
//! an expected plan is previewed again, and then makes only the changes of that preview.

mod chunks;
mod finish;

use std::collections::VecDeque;
use std::path::Path;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output::{self, LISTED_MAX, PRINTED_MAX};
use leasehold_config::HostNotation;
use leasehold_model::network::Network;
use leasehold_proto::v1::{self, HostChange};
use leasehold_proto_grpc::digest::host_digest;
use serde::Serialize;

use super::change::{Changes, Refusal};
use super::csv_file::HostReader;
use super::list;
use super::preview::{Difference, Preview};
use super::row::{PendingRow, Row};
use super::steps::Step;
use super::sync::{HeldRemovals, Inventory, SyncOptions};
use super::warnings::Warning;
use crate::{AdminError, StoreAccess};

/// A chunk ends once it reaches this size. Overshooting by one row stays within the store's limit.
pub(super) const CHUNK_BYTES: usize = 512 << 10;
/// The length of `{"duid":"000000"}`.
const HOST_BYTES_MIN: usize = 17;

pub struct ImportOptions<'a> {
    /// The file's name for errors and progress on standard error. With `None`, nothing is printed.
    pub file: Option<&'a Path>,
    pub dry_run: bool,
    /// The `plan` of an earlier dry run, which the import must still match.
    pub expected_plan: Option<String>,
    /// How many of the store's hosts a dry run, or an import with an expected plan, may copy into memory.
    pub copied_max: usize,
    pub refuse_lease_loss: bool,
    pub sync: Option<SyncOptions>,
}

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error(
        "nothing was imported, because the file, the reservations or the leases have changed since the preview"
    )]
    Outdated,
    #[error(
        "the import stopped after {0} changes, because reservations or leases have changed since the preview"
    )]
    Overtaken(usize),
    #[error(transparent)]
    Failed(#[from] Failure),
}

#[derive(Serialize)]
pub struct ImportReport {
    #[serde(flatten)]
    pub totals: Changes,
    dry_run: bool,
    /// `None` except in a dry run.
    pub changes: Option<Vec<Difference>>,
    /// Identifies the changes of a dry run, and the hosts on which they are based.
    pub plan: Option<String>,
    pub held_removals: Option<HeldRemovals>,
    #[serde(skip)]
    pub warnings: Vec<Warning>,
}

impl ImportReport {
    pub fn text(&self) -> String {
        let mut changes: String = self
            .changes
            .iter()
            .flatten()
            .map(|change| change.text() + "\n")
            .collect();
        if self.dry_run
            && let Some(held) = &self.held_removals
        {
            changes.extend(
                held.names
                    .iter()
                    .map(|name| format!("keep {name}: its removal is held back\n")),
            );
        }

        let note = if self.dry_run {
            " Nothing was changed (--dry-run)."
        } else {
            ""
        };
        let plan = match &self.plan {
            Some(plan) if self.changes.iter().flatten().next().is_some() => {
                format!(
                    "\nTo make exactly these changes, replace --dry-run with --expected-plan {plan}"
                )
            }
            _ => String::new(),
        };
        format!("{changes}{}{note}{plan}", self.totals.summary())
    }
}

struct Import<'a> {
    access: &'a StoreAccess,
    options: &'a ImportOptions<'a>,
    network: &'a Network,
    /// Replaces the store in a dry run, and until an expected plan has been checked.
    preview: Option<Preview<'a>>,
    inventory: Option<Inventory<'a>>,
    bar: ProgressBar,
    totals: Changes,
    /// Valid rows that are complete, and are sent next.
    ready: VecDeque<Row>,
    /// Rows of a sync that have new names. They wait until it is known which hosts they may rename.
    newly_named: Vec<Row>,
    /// Valid rows that conflict with another host, each with the reason.
    conflicts: Vec<PendingRow>,
    /// Rows of a sync that would take addresses from their hosts.
    reducing: Vec<PendingRow>,
    held_removals: Option<HeldRemovals>,
}

/// A failure that concerns the whole file.
pub fn file_error(file: Option<&Path>, why: &str) -> Failure {
    let place = file
        .map(|file| format!("{}: ", file.display()))
        .unwrap_or_default();
    Failure::new(ExitKind::Configuration, place + why)
}

/// Imports the text of a CSV or JSON file. `is_guessed` says that its encoding was guessed.
pub async fn import(
    access: &StoreAccess,
    text: &str,
    is_guessed: bool,
    options: &ImportOptions<'_>,
) -> Result<ImportReport, ImportError> {
    let ImportOptions {
        file,
        dry_run,
        copied_max,
        ..
    } = *options;

    let mut reader = HostReader::new(text, is_guessed).map_err(|why| file_error(file, &why))?;
    // No valid host is this short, so such a file would only be refused row by row.
    let objects_max = (text.len() / HOST_BYTES_MIN).max(LISTED_MAX);
    if reader.has_more_objects_than(objects_max) {
        let why = "most of the file's objects are too short to be host reservations";
        return Err(file_error(file, why).into());
    }

    let wire = access
        .call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await)
        .await
        .map_err(Failure::from)?;
    let network = Network::from_wire(&wire).map_err(|_| {
        Failure::other(
            "cannot read the network configuration; use the same Leasehold release as the store",
        )
    })?;
    reader.set_network(&network);
    let mut notation = HostNotation::new(&wire.definitions);

    let inventory = match &options.sync {
        Some(sync) => {
            Some(Inventory::load(access, sync, HostNotation::new(&wire.definitions)).await?)
        }
        None => None,
    };
    let preview = if dry_run || options.expected_plan.is_some() {
        Some(Preview::load(access, wire, copied_max, !dry_run).await?)
    } else {
        None
    };

    let bar = progress_bar(file, text);

    let mut import = Import {
        access,
        options,
        network: &network,
        preview,
        inventory,
        bar,
        totals: Changes::default(),
        ready: VecDeque::new(),
        newly_named: Vec::new(),
        conflicts: Vec::new(),
        reducing: Vec::new(),
        held_removals: None,
    };
    let sent = import.put_all(&mut reader, &mut notation, text).await;

    let Import {
        mut totals,
        preview,
        held_removals,
        bar,
        ..
    } = import;
    drop(bar);
    if let Err(error) = sent {
        let imported = if preview.is_some() {
            0
        } else {
            totals.accepted()
        };
        return Err(interrupted(error, imported).into());
    }
    if options.sync.is_some() && totals.accepted() == 0 && totals.refused_count == 0 {
        let why = "the file has no host reservations, so --sync would remove all of the source's; check the export";
        return Err(file_error(file, why).into());
    }

    let mut warnings = reader.warnings();
    // If no row was refused, the held removals are reported as the import's error instead.
    if totals.refused_count > 0
        && let Some(held) = &held_removals
    {
        warnings.push(Warning::new(None, &held.message));
    }

    totals.skipped = reader.skipped;
    totals.refused.sort_by_key(|refusal| refusal.line);

    let mut report = ImportReport {
        totals,
        dry_run,
        changes: None,
        plan: None,
        held_removals,
        warnings,
    };
    if let Some(preview) = preview {
        conclude_preview(access, preview, options, &mut report).await?;
    }
    Ok(report)
}

/// Adds the changes of a dry run to its report, or makes those of the expected plan.
async fn conclude_preview(
    access: &StoreAccess,
    mut preview: Preview<'_>,
    options: &ImportOptions<'_>,
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    let plan = preview.plan_id(&report.totals, report.held_removals.as_ref());
    if preview.lacks_lease_check {
        let message = "a store node runs an older release, so the preview does not show lease loss";
        report.warnings.push(Warning::new(None, message));
    }

    match preview.steps {
        None => {
            preview.differences.sort_by_key(|change| change.line);
            report.changes = Some(preview.differences);
            report.plan = Some(plan);
        }
        Some(steps) if options.expected_plan == Some(plan) => {
            report.totals.waiting = apply_steps(access, steps, options.refuse_lease_loss).await?;
        }
        Some(_) => return Err(ImportError::Outdated),
    }
    Ok(())
}

/// Returns the reservations that have to wait.
async fn apply_steps(
    access: &StoreAccess,
    steps: Vec<Step>,
    refuse_lease_loss: bool,
) -> Result<Vec<v1::Prefix>, ImportError> {
    let mut waiting = Vec::new();
    let mut applied = 0;
    for step in steps {
        let request = step.into_request(refuse_lease_loss);
        let answer = access
            .call(async |mut store| store.put_hosts(request.clone()).await)
            .await
            .map_err(|error| interrupted(error, applied as u64))?;

        if answer
            .results
            .iter()
            .any(|result| result.change() == HostChange::Refused)
        {
            return Err(match applied {
                0 => ImportError::Outdated,
                _ => ImportError::Overtaken(applied),
            });
        }
        applied += answer.results.len();
        waiting.extend(answer.waiting);
    }
    Ok(waiting)
}

fn interrupted(error: AdminError, imported: u64) -> Failure {
    let mut failure = Failure::from(error);
    if imported > 0 {
        failure.message += &format!(
            "\n{imported} host reservations were imported. Run the import again to add the rest."
        );
    }
    failure
}

/// A bar that counts the lines of `text`. It is hidden if there is no file name.
fn progress_bar(file: Option<&Path>, text: &str) -> ProgressBar {
    let lines = text.bytes().filter(|byte| *byte == b'\n').count();
    let bar = file.map_or_else(ProgressBar::hidden, |_| ProgressBar::new(lines as u64));
    let bar = bar.with_finish(ProgressFinish::AndClear);

    if let Ok(style) =
        ProgressStyle::with_template("{bar:24} {human_pos} of {human_len} rows, {eta} left")
    {
        bar.set_style(style);
    }
    bar
}

impl Import<'_> {
    fn refuse(&mut self, line: Option<usize>, name: &str, reason: &str) {
        self.totals.refused_count += 1;
        if self.totals.refused_count > LISTED_MAX {
            return;
        }

        let refusal = Refusal::new(line, name, reason);
        if let Some(file) = self.options.file
            && self.totals.refused_count <= PRINTED_MAX
        {
            let file = file.display();
            let line = line.map(|line| format!(":{line}")).unwrap_or_default();
            self.bar
                .suspend(|| output::eprint(format_args!("{file}{line}: {}", refusal.text())));
        }
        self.totals.refused.push(refusal);
    }

    /// Retries conflicting rows as long as hosts keep changing, since a row may need an address that a later row frees.
    async fn put_all(
        &mut self,
        reader: &mut HostReader<'_>,
        notation: &mut HostNotation,
        text: &str,
    ) -> Result<(), AdminError> {
        self.put(std::iter::from_fn(|| reader.next_row(notation)))
            .await?;

        if let Some(mut names) = reader.unique_names() {
            let visit = |info: v1::HostInfo| {
                if let Some(host) = &info.host {
                    let sync = self.options.sync.as_ref();
                    let is_managed = sync.is_some_and(|sync| sync.source == host.inventory);
                    names.add_existing(host, is_managed);
                }
                true
            };
            list::for_each(self.access, v1::ListHostsRequest::default(), visit).await?;
            self.put(reader.remaining_rows(names)).await?;
        }

        if let Some(inventory) = &mut self.inventory
            && !self.newly_named.is_empty()
        {
            inventory.find_renamable(self.network);
            let rows = std::mem::take(&mut self.newly_named);
            self.put(rows.into_iter().map(|row| (row, None))).await?;
        }

        let mut changed = 0;
        while changed < self.totals.changed {
            changed = self.totals.changed;
            let conflicts = std::mem::take(&mut self.conflicts);
            self.bar.inc_length(conflicts.len() as u64);
            // In reverse order: if each host moves to the address of the next one, one pass is enough.
            self.ready
                .extend(conflicts.into_iter().rev().map(|(row, _)| row));
            self.put(std::iter::empty()).await?;
        }

        self.finish(reader, text).await
    }

    fn request(&self, rows: &[&Row]) -> v1::PutHostsRequest {
        v1::PutHostsRequest {
            hosts: rows.iter().map(|row| (*row.host).clone()).collect(),
            expected_digests: rows
                .iter()
                .map(|row| host_digest(row.stored.as_deref()))
                .collect(),
            replace: true,
            refuse_lease_loss: self.options.refuse_lease_loss,
            ..Default::default()
        }
    }

    /// Reads each chunk while the store applies the previous one. Only one is in flight, because their order matters.
    async fn put(
        &mut self,
        rows: impl Iterator<Item = (Row, Option<String>)>,
    ) -> Result<(), AdminError> {
        let access = self.access;
        let mut rows = rows.fuse();
        let mut chunk = self.next_chunk(&mut rows).await?;
        while !chunk.is_empty() {
            let sent = Vec::from_iter(&chunk);
            let request = self.request(&sent);
            let previewed = match &mut self.preview {
                Some(preview) => Some(preview.put(&sent, &request).await?),
                None => None,
            };

            let send = async {
                match previewed {
                    Some(response) => Ok(response),
                    None => {
                        access
                            .call(async |mut store| store.put_hosts(request.clone()).await)
                            .await
                    }
                }
            };

            let (response, next) = tokio::join!(send, self.next_chunk(&mut rows));
            self.conflicts.extend(self.totals.count(chunk, response?));
            chunk = next?;
        }
        Ok(())
    }
}

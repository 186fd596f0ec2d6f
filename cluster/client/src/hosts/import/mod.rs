//! Sends a file's rows to the store in chunks. For a command, also prints errors as they are found.

mod finish;

use std::path::Path;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output::{self, LISTED_MAX, PRINTED_MAX};
use leasehold_config::HostNotation;
use leasehold_model::network::Network;
use leasehold_proto::v1;
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use prost::Message;
use serde::Serialize;

use super::change::{Changes, Refusal};
use super::csv_file::HostReader;
use super::list;
use super::preview::{Difference, Preview};
use super::row::{PendingRow, Row};
use super::sync::{Effect, HeldRemovals, Inventory, SyncOptions};
use super::warnings::Warning;
use crate::{AdminError, StoreAccess};

/// A chunk ends once it reaches this size. Overshooting by one row stays within the store's limit.
const CHUNK_BYTES: usize = 512 << 10;
/// Reading shares its thread with the connection, and a dry run can be cancelled only when it yields.
const ROWS_PER_YIELD: usize = 50;
/// The length of `{"duid":"000000"}`.
const HOST_BYTES_MIN: usize = 17;

pub struct ImportOptions<'a> {
    /// The file's name for errors and progress on standard error. With `None`, nothing is printed.
    pub file: Option<&'a Path>,
    pub dry_run: bool,
    /// How many of the store's hosts a dry run may copy into memory.
    pub copied_max: usize,
    pub refuse_lease_loss: bool,
    pub sync: Option<SyncOptions>,
}

#[derive(Serialize)]
pub struct ImportReport {
    #[serde(flatten)]
    pub totals: Changes,
    dry_run: bool,
    /// `None` except in a dry run.
    pub changes: Option<Vec<Difference>>,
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
        format!("{changes}{}{note}", self.totals.summary())
    }
}

struct Import<'a> {
    access: &'a StoreAccess,
    options: &'a ImportOptions<'a>,
    network: &'a Network,
    /// Replaces the store in a dry run.
    preview: Option<Preview>,
    inventory: Option<Inventory<'a>>,
    bar: ProgressBar,
    totals: Changes,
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
) -> Result<ImportReport, Failure> {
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
        return Err(file_error(
            file,
            "most of the file's objects are too short to be host reservations",
        ));
    }

    let wire = access
        .call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await)
        .await?;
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
    let preview = if dry_run {
        Some(Preview::load(access, wire, copied_max).await?)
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
        let accepted = totals.accepted();
        let mut failure = Failure::from(error);
        if accepted > 0 {
            failure.message += &format!(
                "\n{accepted} host reservations were imported. Run the import again to add the rest."
            );
        }
        return Err(failure);
    }
    if options.sync.is_some() && totals.accepted() == 0 && totals.refused_count == 0 {
        let why = "the file has no host reservations, so --sync would remove all of the source's; check the export";
        return Err(file_error(file, why));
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
    let mut changes = preview.map(|preview| preview.differences);
    if let Some(changes) = &mut changes {
        changes.sort_by_key(|change| change.line);
    }

    Ok(ImportReport {
        totals,
        dry_run,
        changes,
        held_removals,
        warnings,
    })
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

        let mut changed = 0;
        while changed < self.totals.changed {
            changed = self.totals.changed;
            let conflicts = std::mem::take(&mut self.conflicts);
            self.bar.inc_length(conflicts.len() as u64);
            // In reverse order: if each host moves to the address of the next one, one pass is enough.
            self.put(conflicts.into_iter().rev().map(|(row, _)| (row, None)))
                .await?;
        }

        self.finish(reader, text).await
    }

    fn request(&self, rows: &[&Row]) -> v1::PutHostsRequest {
        v1::PutHostsRequest {
            hosts: rows.iter().map(|row| (*row.host).clone()).collect(),
            replace: true,
            refuse_lease_loss: self.options.refuse_lease_loss,
            keep_inventory: self.options.sync.is_none(),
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
        let mut next = self.read_chunk(&mut rows).await;
        while let Some(chunk) = next {
            let sent = Vec::from_iter(&chunk);
            let request = self.request(&sent);
            let previewed = self
                .preview
                .as_mut()
                .map(|preview| preview.put(&sent, &request));

            let send = async {
                match previewed {
                    Some(response) => Ok(response),
                    None if chunk.is_empty() => Ok(v1::ChangeHostsAnswer::default()),
                    None => {
                        access
                            .call(async |mut store| store.put_hosts(request.clone()).await)
                            .await
                    }
                }
            };

            let response;
            (response, next) = tokio::join!(send, self.read_chunk(&mut rows));
            self.conflicts.extend(self.totals.count(chunk, response?));
        }
        Ok(())
    }

    /// The valid rows of the next chunk. Invalid ones are neither written to the Raft log nor kept for a retry.
    async fn read_chunk(
        &mut self,
        rows: impl Iterator<Item = (Row, Option<String>)>,
    ) -> Option<Vec<Row>> {
        let mut chunk = Vec::new();
        let mut bytes = 0;
        for (at, (row, error)) in rows.enumerate() {
            if at.is_multiple_of(ROWS_PER_YIELD) {
                tokio::task::yield_now().await;
            }
            if let Some(reason) = error {
                self.refuse(row.line, &row.host.name, &reason);
                continue;
            }
            bytes += row.host.encoded_len();
            chunk.push(row);
            if chunk.len() == HOSTS_PER_COMMAND || bytes >= CHUNK_BYTES {
                break;
            }
        }

        if chunk.is_empty() {
            return None;
        }
        self.bar.inc(chunk.len() as u64);

        let mut valid = Vec::with_capacity(chunk.len());
        let checked = self.network.check_hosts(chunk.iter().map(|row| &*row.host));
        for (checked, mut row) in checked.into_iter().zip(chunk) {
            let effect = match (checked, &mut self.inventory) {
                (Ok(host), Some(inventory)) => inventory.claim(&mut row, &host),
                (Ok(_), None) => Ok(Effect::Update),
                (Err(errors), _) => {
                    Err(Vec::from_iter(errors.iter().map(ToString::to_string)).join("; "))
                }
            };

            match effect {
                Ok(Effect::Update) => valid.push(row),
                Ok(Effect::Reduce) => self.reducing.push((
                    row,
                    "the host would have fewer addresses or prefixes".to_owned(),
                )),
                Err(reason) => self.refuse(row.line, &row.host.name, &reason),
            }
        }
        Some(valid)
    }
}

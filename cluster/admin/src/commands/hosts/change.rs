//! Adds, removes and imports hosts in chunks, and reports the results.

use std::path::Path;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_common::progress::Counter;
use leasehold_proto::v1::{self, HostChange};
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use prost::Message;
use serde::Serialize;

use super::csv_file::{self, HostReader, Row, notation};
use super::waits::{self, WaitView};
use crate::client::{AdminError, StoreAccess};
use crate::options::GlobalOptions;
use crate::view::non_empty;

/// A chunk ends once it reaches this size. Overshooting by one row stays within the store's limit.
const CHUNK_BYTES: usize = 512 << 10;
/// At most this many refusals are printed as text.
const PRINTED_MAX: usize = 100;

/// The accumulated results of a command.
#[derive(Default, Serialize)]
struct Changes {
    added: u64,
    changed: u64,
    unchanged: u64,
    removed: u64,
    refused: Vec<Refusal>,
    /// `None` if the store could not be queried.
    waits: Option<Vec<WaitView>>,
    #[serde(skip)]
    waiting: Vec<v1::Prefix>,
}

#[derive(Serialize)]
struct Refusal {
    line: Option<usize>,
    name: Option<String>,
    reason: String,
}

impl Refusal {
    fn new((row, reason): (Row, String)) -> Self {
        Self { line: row.line, name: non_empty(&row.host.name), reason }
    }
}

impl Changes {
    /// Counts the results, and returns the items that were refused, each with the reason.
    fn count<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        response: v1::ChangeHostsAnswer,
    ) -> Vec<(T, String)> {
        self.waiting.extend(response.waiting);
        let mut refused = Vec::new();
        for (item, result) in items.into_iter().zip(response.results) {
            match result.change() {
                HostChange::Added => self.added += 1,
                HostChange::Changed => self.changed += 1,
                HostChange::Unchanged => self.unchanged += 1,
                HostChange::Removed => self.removed += 1,
                HostChange::Refused | HostChange::Unspecified => refused.push((item, result.refusal)),
            }
        }
        refused
    }

    /// Sends rows to the store. Returns those that it refused.
    async fn put(
        &mut self,
        access: &StoreAccess,
        rows: impl IntoIterator<Item = Row>,
        replace: bool,
        bar: &ProgressBar,
    ) -> Result<Vec<(Row, String)>, AdminError> {
        let (mut rows, mut refused) = (rows.into_iter().fuse(), Vec::new());
        loop {
            let (mut chunk, mut bytes) = (Vec::new(), 0);
            while chunk.len() < HOSTS_PER_COMMAND
                && bytes < CHUNK_BYTES
                && let Some(row) = rows.next()
            {
                bytes += row.host.encoded_len();
                chunk.push(row);
            }
            if chunk.is_empty() {
                return Ok(refused);
            }
            let request =
                || v1::PutHostsRequest { hosts: chunk.iter().map(|row| row.host.clone()).collect(), replace };
            let response = access.call(async |mut store| store.put_hosts(request()).await).await?;
            bar.inc(chunk.len() as u64);
            refused.extend(self.count(chunk, response));
        }
    }

    fn accepted(&self) -> u64 {
        self.added + self.changed + self.unchanged + self.removed
    }

    fn summary(&self) -> String {
        let counts = [
            (self.added, "added"),
            (self.changed, "changed"),
            (self.unchanged, "unchanged"),
            (self.removed, "removed"),
            (self.refused.len() as u64, "refused"),
        ];
        let counts: Vec<String> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        match &self.waits {
            _ if counts.is_empty() => "The file contains no host reservations.".to_owned(),
            Some(waits) if self.accepted() > 0 => {
                format!("Hosts: {}.\n{}", counts.join(", "), waits::summary(waits))
            }
            _ => format!("Hosts: {}.", counts.join(", ")),
        }
    }

    /// Returns the text to print. If a host was refused, prints the text here and fails with the reasons.
    async fn finish(
        mut self,
        global: &GlobalOptions,
        access: &StoreAccess,
        file: Option<&Path>,
    ) -> Result<String, Failure> {
        self.waits = waits::after_change(access, std::mem::take(&mut self.waiting)).await;
        self.refused.sort_by_key(|refusal| refusal.line);
        let text = global.render(&self, Self::summary)?;
        if self.refused.is_empty() {
            return Ok(text);
        }
        if file.is_some() || self.accepted() > 0 || global.output != Output::Table {
            output::print(text)?;
        }
        let line = |refusal: &Refusal| {
            let place = file.zip(refusal.line).map(|(file, line)| format!("{}:{line}", file.display()));
            let parts: Vec<&str> =
                place.iter().chain(&refusal.name).chain([&refusal.reason]).map(String::as_str).collect();
            output::sanitize(&parts.join(": "))
        };
        let mut lines: Vec<String> = self.refused.iter().take(PRINTED_MAX).map(line).collect();
        if self.refused.len() > PRINTED_MAX {
            lines.push(format!(
                "and {} more; use --output json to list them all",
                self.refused.len() - PRINTED_MAX
            ));
        }
        Err(Failure::new(
            if file.is_some() { ExitKind::Configuration } else { ExitKind::Refused },
            lines.join("\n"),
        ))
    }
}

pub(super) async fn add(
    global: &GlobalOptions,
    access: &StoreAccess,
    host: v1::Host,
    replace: bool,
) -> Result<String, Failure> {
    if let Some(warning) = csv_file::duid_warning(&host) {
        output::eprint(format_args!("warning: {warning}"));
    }
    let mut changes = Changes::default();
    let refused = changes.put(access, [Row { line: None, host }], replace, &ProgressBar::hidden()).await?;
    changes.refused.extend(refused.into_iter().map(Refusal::new));
    changes.finish(global, access, None).await
}

pub(super) async fn remove(
    global: &GlobalOptions,
    access: &StoreAccess,
    names: &[String],
) -> Result<String, Failure> {
    let mut changes = Changes::default();
    let counter = Counter::new("hosts removed");
    for names in names.chunks(HOSTS_PER_COMMAND) {
        counter.set(changes.removed);
        let response = access
            .call(async |mut store| {
                store.remove_hosts(v1::RemoveHostsRequest { names: names.to_vec() }).await
            })
            .await?;
        let refused = changes.count(names, response);
        changes.refused.extend(refused.into_iter().map(|(name, reason)| Refusal {
            line: None,
            name: non_empty(name),
            reason,
        }));
    }
    drop(counter);
    changes.finish(global, access, None).await
}

pub(super) async fn import(
    global: &GlobalOptions,
    access: &StoreAccess,
    file: &Path,
) -> Result<String, Failure> {
    let file_error = |why| Failure::new(ExitKind::Configuration, format!("{}: {why}", file.display()));
    let (text, is_guessed) = csv_file::read(file).map_err(file_error)?;
    let mut reader = HostReader::new(&text, is_guessed).map_err(file_error)?;
    let mut notation = notation(access, false).await?;
    let bar = ProgressBar::new(text.lines().count() as u64).with_finish(ProgressFinish::AndClear);
    if let Ok(style) = ProgressStyle::with_template("{bar:24} {human_pos} of {human_len} rows, {eta} left") {
        bar.set_style(style);
    }
    let (mut changes, mut invalid) = (Changes::default(), Vec::new());
    let rows = std::iter::from_fn(|| reader.next_row(&mut notation));
    let rows = rows.filter_map(|(row, error)| match error {
        None => Some(row),
        Some(why) => {
            invalid.push(Refusal::new((row, why)));
            None
        }
    });
    let sent = put_with_retries(&mut changes, access, rows, &bar).await;
    drop(bar);
    for warning in reader.warnings() {
        output::eprint(format_args!("{}:{warning}", file.display()));
    }
    if sent.is_err() && changes.accepted() > 0 {
        output::eprint(format_args!(
            "{} host reservations were imported. Run the import again to add the rest.",
            changes.accepted()
        ));
    }
    changes.refused = sent?.into_iter().map(Refusal::new).chain(invalid).collect();
    changes.finish(global, access, Some(file)).await
}

/// Retries refused rows as long as hosts keep changing, since a row may need an address that a later row frees.
async fn put_with_retries(
    changes: &mut Changes,
    access: &StoreAccess,
    rows: impl Iterator<Item = Row>,
    bar: &ProgressBar,
) -> Result<Vec<(Row, String)>, AdminError> {
    let mut refused = changes.put(access, rows, true, bar).await?;
    let mut changed = 0;
    while changed < changes.changed {
        changed = changes.changed;
        bar.inc_length(refused.len() as u64);
        // In reverse order: if each host moves to the address of the next one, one pass is enough.
        refused = changes.put(access, refused.into_iter().rev().map(|(row, _)| row), true, bar).await?;
    }
    Ok(refused)
}

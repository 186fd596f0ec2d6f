//! Adds, removes and imports hosts, in pieces, and tells what became of them.

use std::path::Path;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use leasehold_proto::v1::{self, HostChange};
use leasehold_store_core::machine::HOSTS_AT_ONCE;
use prost::Message;
use serde::Serialize;

use super::notation;
use super::sheet::{self, Row, Sheet};
use super::waits::{self, WaitView};
use crate::admin::connect::{AdminError, StoreAccess};
use crate::admin::view::some;
use crate::admin::{AdminCommand, Output, print};
use crate::exit::{ExitKind, Failure};
use crate::output;
use crate::progress::Counter;

/// A piece ends once it has this many octets. Even with one more row it stays below the store's size limit.
const PIECE_OCTETS: usize = 512 << 10;
/// At most this many refusals are printed as text.
const TOLD_MAX: usize = 100;

/// What became of the hosts of a command.
#[derive(Default, Serialize)]
struct Changes {
    added: u64,
    changed: u64,
    unchanged: u64,
    removed: u64,
    refused: Vec<Refusal>,
    /// `None` if the store could not be asked.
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
    fn of((row, reason): (Row, String)) -> Self {
        Self { line: row.line, name: some(&row.host.name), reason }
    }
}

impl Changes {
    /// Counts the results, and returns the items that were refused, each with the reason.
    fn count<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        answer: v1::ChangeHostsAnswer,
    ) -> Vec<(T, String)> {
        self.waiting.extend(answer.waiting);
        let mut refused = Vec::new();
        for (item, result) in items.into_iter().zip(answer.results) {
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
            let (mut piece, mut octets) = (Vec::new(), 0);
            while piece.len() < HOSTS_AT_ONCE
                && octets < PIECE_OCTETS
                && let Some(row) = rows.next()
            {
                octets += row.host.encoded_len();
                piece.push(row);
            }
            if piece.is_empty() {
                return Ok(refused);
            }
            let request =
                || v1::PutHostsRequest { hosts: piece.iter().map(|row| row.host.clone()).collect(), replace };
            let answer = access.call(async |mut store| store.put_hosts(request()).await).await?;
            bar.inc(piece.len() as u64);
            refused.extend(self.count(piece, answer));
        }
    }

    fn taken(&self) -> u64 {
        self.added + self.changed + self.unchanged + self.removed
    }

    fn lines(&self) -> String {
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
            Some(waits) if self.taken() > 0 => {
                format!("Hosts: {}.\n{}", counts.join(", "), waits::summary(waits))
            }
            _ => format!("Hosts: {}.", counts.join(", ")),
        }
    }

    /// Returns the text to print. If a host was refused, prints the text here and fails with the reasons.
    async fn finish(
        mut self,
        command: &AdminCommand,
        access: &StoreAccess,
        file: Option<&Path>,
    ) -> Result<String, Failure> {
        self.waits = waits::after_change(access, std::mem::take(&mut self.waiting)).await;
        self.refused.sort_by_key(|refusal| refusal.line);
        let text = print(command, &self, Self::lines)?;
        if self.refused.is_empty() {
            return Ok(text);
        }
        if file.is_some() || self.taken() > 0 || command.output != Output::Table {
            output::print(text)?;
        }
        let line = |refusal: &Refusal| {
            let place = file.zip(refusal.line).map(|(file, line)| format!("{}:{line}", file.display()));
            let parts: Vec<&str> =
                place.iter().chain(&refusal.name).chain([&refusal.reason]).map(String::as_str).collect();
            output::harmless(&parts.join(": "))
        };
        let mut lines: Vec<String> = self.refused.iter().take(TOLD_MAX).map(line).collect();
        if self.refused.len() > TOLD_MAX {
            lines.push(format!(
                "and {} more; use --output json to list them all",
                self.refused.len() - TOLD_MAX
            ));
        }
        Err(Failure::new(
            if file.is_some() { ExitKind::Configuration } else { ExitKind::Refused },
            lines.join("\n"),
        ))
    }
}

pub(super) async fn add(
    command: &AdminCommand,
    access: &StoreAccess,
    host: v1::Host,
    replace: bool,
) -> Result<String, Failure> {
    if let Some(odd) = sheet::odd_duid(&host) {
        output::tell(format_args!("warning: {odd}"));
    }
    let mut changes = Changes::default();
    let refused = changes.put(access, [Row { line: None, host }], replace, &ProgressBar::hidden()).await?;
    changes.refused.extend(refused.into_iter().map(Refusal::of));
    changes.finish(command, access, None).await
}

pub(super) async fn remove(
    command: &AdminCommand,
    access: &StoreAccess,
    names: &[String],
) -> Result<String, Failure> {
    let mut changes = Changes::default();
    let counter = Counter::new("hosts removed");
    for names in names.chunks(HOSTS_AT_ONCE) {
        counter.set(changes.removed);
        let answer = access
            .call(async |mut store| {
                store.remove_hosts(v1::RemoveHostsRequest { names: names.to_vec() }).await
            })
            .await?;
        let refused = changes.count(names, answer);
        changes.refused.extend(refused.into_iter().map(|(name, reason)| Refusal {
            line: None,
            name: some(name),
            reason,
        }));
    }
    drop(counter);
    changes.finish(command, access, None).await
}

pub(super) async fn import(
    command: &AdminCommand,
    access: &StoreAccess,
    file: &Path,
) -> Result<String, Failure> {
    let wrong = |why| Failure::new(ExitKind::Configuration, format!("{}: {why}", file.display()));
    let (text, is_guessed) = sheet::read(file).map_err(wrong)?;
    let mut sheet = Sheet::new(&text, is_guessed).map_err(wrong)?;
    let mut notation = notation(access, false).await?;
    let bar = ProgressBar::new(text.lines().count() as u64).with_finish(ProgressFinish::AndClear);
    if let Ok(style) = ProgressStyle::with_template("{bar:24} {human_pos} of {human_len} rows, {eta} left") {
        bar.set_style(style);
    }
    let (mut changes, mut unread) = (Changes::default(), Vec::new());
    let rows = std::iter::from_fn(|| sheet.next_row(&mut notation));
    let rows = rows.filter_map(|(row, error)| match error {
        None => Some(row),
        Some(why) => {
            unread.push(Refusal::of((row, why)));
            None
        }
    });
    let sent = put_while_it_helps(&mut changes, access, rows, &bar).await;
    drop(bar);
    for note in sheet.notes() {
        output::tell(format_args!("{}:{note}", file.display()));
    }
    if sent.is_err() && changes.taken() > 0 {
        output::tell(format_args!(
            "{} host reservations were imported. Run the import again to add the rest.",
            changes.taken()
        ));
    }
    changes.refused = sent?.into_iter().map(Refusal::of).chain(unread).collect();
    changes.finish(command, access, Some(file)).await
}

/// A row may need an address that a later row frees. So refused rows are sent again as long as hosts change.
async fn put_while_it_helps(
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

//! `leasehold backup FILE`: saves a running cluster's state for a later restore.

mod location;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use leasehold_client::StoreAccess;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_store_formats::export::{
    self, Draft, ExportReport, HistoryFile, HistoryPages, HistoryReport,
};
use leasehold_store_formats::history::format_timestamp;
use prost::Message;
use serde::Serialize;
use serde_json::json;

use crate::options::GlobalOptions;
use location::Location;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// Approximate size of one request when merging history. Each adds a record to the audit log.
const MERGE_BYTES: usize = 2 << 20;

/// Arguments of `leasehold backup`.
#[derive(Args, Debug)]
pub(crate) struct BackupArguments {
    /// Backup file, directory, or `-` for standard output or input.
    ///
    /// An existing backup is replaced only after the new one has been verified. In a directory, the new file is named
    /// after the time, and --check reads the newest. To schedule backups, run `leasehold config enable-backups`.
    pub(super) file: PathBuf,
    /// Verify the backup in FILE instead of taking one (works offline).
    #[arg(long)]
    pub(crate) check: bool,
    /// Include the lease history.
    ///
    /// With --check, fail unless the history is in the backup, or beside it as with scheduled backups.
    #[arg(long)]
    history: bool,
    /// Add the lease history in or beside FILE to the cluster instead of taking a backup.
    ///
    /// A restore does this automatically. Use this option if that was interrupted, or if the history is in
    /// another backup. Existing records are kept.
    #[arg(long, conflicts_with_all = ["check", "history"])]
    merge_history: bool,
}

/// Summary of a backup. Field names are stable.
#[derive(Debug, Serialize)]
pub(crate) struct BackupView {
    file: String,
    bytes: u64,
    cluster: String,
    cluster_id: String,
    incarnation: u32,
    applied_index: u64,
    network_version: u64,
    lease_records: u64,
    history: Option<HistoryView>,
}

#[derive(Debug, Serialize)]
struct HistoryView {
    changes: u64,
    from: Option<String>,
    until: Option<String>,
    gaps: usize,
}

impl From<HistoryReport> for HistoryView {
    fn from(HistoryReport { changes, recorded }: HistoryReport) -> Self {
        Self {
            changes,
            from: recorded
                .first()
                .and_then(|span| format_timestamp(span.from_unix_ms)),
            until: recorded
                .last()
                .and_then(|span| format_timestamp(span.until_unix_ms)),
            gaps: recorded.len().saturating_sub(1),
        }
    }
}

impl BackupArguments {
    pub(crate) fn check(&self) -> Result<BackupView, Failure> {
        let from = Location::for_reading(&self.file)?;
        let mut report = export::check(&from.file).map_err(Failure::other)?;
        if self.history && report.history.is_none() {
            let pages = HistoryPages::new(self.history_files(&from)?);
            report.history = Some(pages.check().map_err(Failure::other)?);
        }
        Ok(Self::view(&from, report))
    }

    pub(super) async fn run(
        &self,
        global: &GlobalOptions,
        access: &StoreAccess,
    ) -> Result<String, Failure> {
        if self.merge_history {
            self.run_merge(global, access).await
        } else {
            self.run_backup(global, access).await
        }
    }

    async fn run_backup(
        &self,
        global: &GlobalOptions,
        access: &StoreAccess,
    ) -> Result<String, Failure> {
        let to = Location::for_writing(&self.file)?;
        let view = self.take(&to, access, global.stale).await?;
        let summary = global.render(&view, |view| {
            format!(
                "Wrote and verified the backup {} {}",
                view.file,
                contents(view)
            )
        })?;
        if !to.is_stream() {
            return Ok(summary);
        }

        // Standard output carries the backup itself.
        to.copy_to_stdout()?;
        output::eprint(summary);
        Ok(String::new())
    }

    async fn run_merge(
        &self,
        global: &GlobalOptions,
        access: &StoreAccess,
    ) -> Result<String, Failure> {
        let from = Location::for_reading(&self.file)?;
        let changes = merge_history(access, self.history_files(&from)?).await?;
        global.render(&json!({ "changes": changes }), |_| {
            format!(
                "Merged {changes} changes from {} into the lease history",
                from.name()
            )
        })
    }

    fn history_files(&self, from: &Location) -> Result<Vec<HistoryFile>, Failure> {
        let files = HistoryFile::of_backup(&from.file).map_err(Failure::other)?;
        if files.is_empty() {
            return Err(Failure::other(format!(
                "{} has no lease history: it was not taken with --history, and no directory `lease-history` beside \
                 it has any",
                self.file.display()
            )));
        }
        Ok(files)
    }

    /// Takes a backup from the first node that has applied everything committed so far.
    async fn take(
        &self,
        to: &Location,
        access: &StoreAccess,
        stale: bool,
    ) -> Result<BackupView, Failure> {
        let mut draft = Draft::for_backup(&to.file).map_err(Failure::other)?;
        let status = access
            .call(async |mut store| store.status(v1::StatusRequest { stale }).await)
            .await?;

        let at_least_index = if stale { 0 } else { status.applied_index };
        let request = v1::BackupRequest {
            at_least_index,
            history: self.history,
        };
        let mut chunks = access
            .call(async |mut store| store.backup(request).await)
            .await?;

        let progress = progress();
        let interrupted = |why: &str| {
            Failure::new(
                ExitKind::Unreachable,
                format!("backup interrupted: {why}; nothing was written, try again"),
            )
        };
        loop {
            let next = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()).await;
            let next = next.map_err(|_| interrupted("timed out waiting for the store node"))?;
            let Some(chunk) = next.map_err(|status| interrupted(status.message()))? else {
                break;
            };
            draft.append(&chunk.octets).map_err(Failure::other)?;
            progress.inc(chunk.octets.len() as u64);
        }

        progress.set_message("received, verifying");
        let kept = export::keep_other_cluster(&to.file, ClusterId(status.cluster_id))
            .map_err(|error| Failure::other(format!("cannot keep the previous backup: {error}")))?;
        if let Some(kept) = kept {
            output::eprint(format_args!(
                "note: the previous backup is of another cluster; kept it as {}",
                kept.display()
            ));
        }

        let report = draft.verify_and_persist().map_err(Failure::other)?;
        Ok(Self::view(to, report))
    }

    fn view(location: &Location, report: ExportReport) -> BackupView {
        BackupView {
            file: location.name(),
            bytes: std::fs::metadata(&location.file).map_or(0, |file| file.len()),
            cluster: report.cluster,
            cluster_id: report.cluster_id.to_string(),
            incarnation: report.incarnation,
            applied_index: report.applied_index,
            network_version: report.network_version,
            lease_records: report.leases,
            history: report.history.map(Into::into),
        }
    }
}

fn progress() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {bytes} {msg}")
        .unwrap_or_else(|_| ProgressStyle::default_spinner());
    ProgressBar::new_spinner()
        .with_style(style)
        .with_finish(indicatif::ProgressFinish::AndClear)
}

/// Sends lease history to the leader, and returns the number of changes. Damage is reported after the rest is sent.
pub(crate) async fn merge_history(
    access: &StoreAccess,
    files: Vec<HistoryFile>,
) -> Result<usize, Failure> {
    let access = access.sticky();
    let status = access
        .call(async |mut store| store.status(v1::StatusRequest { stale: false }).await)
        .await?;
    if let Some(other) = files.iter().find(|file| file.cluster != status.cluster) {
        return Err(Failure::other(format!(
            "{} is from cluster `{}`, not `{}`",
            other.path.display(),
            other.cluster,
            status.cluster
        )));
    }

    let progress = progress().with_message("of lease history sent");
    let mut pages = HistoryPages::new(files).peekable();
    let mut changes = 0;
    let mut first_node = None;
    while let Some(Ok(_)) = pages.peek() {
        let mut request = v1::MergeHistoryRequest::default();
        let mut bytes = 0;
        while bytes < MERGE_BYTES
            && let Some(Ok(page)) = pages.next_if(Result::is_ok)
        {
            bytes += page.encoded_len();
            changes += page.changes.len();
            request.pages.push(page);
        }

        let node = access
            .call(async |mut store| store.merge_history(request.clone()).await)
            .await?
            .node;
        if *first_node.get_or_insert_with(|| node.clone()) != node {
            return Err(Failure::new(
                ExitKind::Unreachable,
                "the store's leader changed during the merge: try again",
            ));
        }
        progress.inc(bytes as u64);
    }

    pages.next().transpose().map_err(Failure::other)?;
    Ok(changes)
}

pub(crate) fn valid_message(view: &BackupView) -> String {
    format!("{} is a valid backup {}", view.file, contents(view))
}

fn contents(view: &BackupView) -> String {
    let BackupView {
        bytes,
        cluster,
        incarnation,
        applied_index,
        network_version,
        lease_records,
        ..
    } = view;
    let history = match &view.history {
        None => String::new(),
        Some(HistoryView {
            changes,
            from: Some(from),
            until: Some(until),
            gaps,
        }) => {
            let gaps = if *gaps > 0 { ", with gaps" } else { "" };
            format!(", lease history from {from} to {until} ({changes} changes{gaps})")
        }
        Some(HistoryView { changes, .. }) => format!(", lease history ({changes} changes)"),
    };
    format!(
        "({}): cluster {cluster}, incarnation {incarnation}, as of log index \
         {applied_index}, network version {network_version}, {lease_records} lease records{history}",
        indicatif::HumanBytes(*bytes)
    )
}

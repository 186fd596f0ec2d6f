//! `leasehold admin backup FILE`: saves a running cluster's state for a later restore.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_proto::v1;
use leasehold_store_formats::export::{self, Draft, ExportReport};
use serde::Serialize;

use crate::client::StoreAccess;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `leasehold admin backup`.
#[derive(Args, Debug)]
pub(crate) struct BackupArguments {
    /// Backup file.
    ///
    /// An existing backup is replaced only after the new one has been verified.
    pub(super) file: PathBuf,
    /// Verify the backup in FILE instead of taking one (works offline).
    #[arg(long)]
    pub(crate) check: bool,
}

/// Summary of a backup. Field names are stable.
#[derive(Debug, Serialize)]
pub(crate) struct BackupView {
    file: String,
    bytes: u64,
    cluster: String,
    incarnation: u32,
    applied_index: u64,
    network_version: u64,
    lease_records: u64,
}

impl BackupArguments {
    pub(crate) fn check(&self) -> Result<BackupView, Failure> {
        Ok(self.view(export::check(&self.file).map_err(Failure::other)?))
    }

    /// Takes a backup from the first node that has applied everything committed so far.
    pub(crate) async fn take(&self, access: &StoreAccess, stale: bool) -> Result<BackupView, Failure> {
        let mut draft = Draft::for_backup(&self.file).map_err(Failure::other)?;
        let mut request = v1::BackupRequest::default();
        if !stale {
            let status =
                access.call(async |mut store| store.status(v1::StatusRequest { stale }).await).await?;
            request.at_least_index = status.applied_index;
        }
        let mut chunks = access.call(async |mut store| store.backup(request).await).await?;
        let style = ProgressStyle::with_template("{spinner} {bytes} {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_spinner());
        let progress =
            ProgressBar::new_spinner().with_style(style).with_finish(indicatif::ProgressFinish::AndClear);
        let interrupted = |why: &str| {
            Failure::new(
                ExitKind::Unreachable,
                format!("backup interrupted: {why}; nothing was written, try again"),
            )
        };
        loop {
            let next = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()).await;
            let next = next.map_err(|_| interrupted("timed out waiting for the store node"))?;
            let Some(chunk) = next.map_err(|status| interrupted(status.message()))? else { break };
            draft.append(&chunk.octets).map_err(Failure::other)?;
            progress.inc(chunk.octets.len() as u64);
        }
        progress.set_message("received, verifying");
        Ok(self.view(draft.verify_and_persist().map_err(Failure::other)?))
    }

    fn view(&self, report: ExportReport) -> BackupView {
        BackupView {
            file: self.file.display().to_string(),
            bytes: std::fs::metadata(&self.file).map_or(0, |file| file.len()),
            cluster: report.cluster,
            incarnation: report.incarnation,
            applied_index: report.applied_index,
            network_version: report.network_version,
            lease_records: report.leases,
        }
    }
}

pub(super) fn written_message(view: &BackupView) -> String {
    format!("Wrote and verified the backup {} {}", view.file, contents(view))
}

pub(crate) fn valid_message(view: &BackupView) -> String {
    format!("{} is a valid backup {}", view.file, contents(view))
}

fn contents(view: &BackupView) -> String {
    let BackupView { bytes, cluster, incarnation, applied_index, network_version, lease_records, .. } = view;
    format!(
        "({}): cluster {cluster}, incarnation {incarnation}, as of log index \
         {applied_index}, network version {network_version}, {lease_records} lease records",
        indicatif::HumanBytes(*bytes)
    )
}

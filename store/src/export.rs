//! Exports the state of a node from its data directory.
//!
//! The whole log is applied, although its last entries may be uncommitted. That is harmless, because a restored cluster
//! waits until all old promises have expired.

use std::path::{Path, PathBuf};

use leasehold_proto::types::LogIndex;
use leasehold_proto::v1;
use leasehold_store_core::machine::{CommandBatch, Machine};
use leasehold_store_formats::export::{Export, ExportError, ExportReport, refuse_older, write};
use leasehold_store_raft::offline::{self, NodeData};
use leasehold_store_raft::rocks::{DiskError, DiskLimits};

/// Why a stopped node cannot be exported.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// The node's databases cannot be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The directory contains no store data.
    #[error("{}: no store data found; check `data` in the node file", .0.display())]
    NoData(PathBuf),
    #[error("{}: this node never joined a cluster, so there is nothing to export", .0.display())]
    NotBootstrapped(PathBuf),
    #[error(transparent)]
    Export(#[from] ExportError),
}

/// Exports a stopped node's state. A failure leaves no partial file at `to`.
pub fn export(
    data_dir: &Path,
    limits: &DiskLimits,
    to: &Path,
) -> Result<ExportReport, OfflineError> {
    let (export, report) = replay(offline::read(data_dir, limits)?, data_dir)?;
    refuse_older(&export.header, to)?;
    write(&export, to)?;
    Ok(report)
}

/// Applies the rest of a node's log to its rows.
pub(crate) fn replay(
    node: Option<NodeData>,
    data_dir: &Path,
) -> Result<(Export, ExportReport), OfflineError> {
    let node = node.ok_or_else(|| OfflineError::NoData(data_dir.to_owned()))?;
    let mut machine = Machine::from_rows(&mut node.rows.into_iter()).map_err(ExportError::from)?;

    let applied = machine.applied().0;
    for (index, payload) in node.entries.iter().filter(|(index, _)| *index > applied) {
        let batch = CommandBatch::decode(payload).map_err(ExportError::from)?;
        machine.apply(LogIndex(*index), &batch);
    }

    let Some((cluster, incarnation)) = machine.cluster().map(|(name, n)| (name.to_owned(), n))
    else {
        return Err(OfflineError::NotBootstrapped(data_dir.to_owned()));
    };

    let header = v1::ExportHeader {
        cluster_id: machine.cluster_id().0,
        cluster,
        incarnation: u32::from(incarnation),
        applied_index: machine.applied().0,
        cluster_time_ms: machine.time().as_millis(),
        unix_ms: machine.unix_ms(),
        server_duid_seed: machine.server_duid_seed().unwrap_or_default().to_vec(),
    };
    let export = Export {
        header: header.clone(),
        rows: machine.rows().collect(),
    };
    let report = ExportReport {
        log_error: node.log_error,
        ..ExportReport::of(header, &machine)
    };
    Ok((export, report))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_data_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let limits = DiskLimits::default();
        let error = export(
            &dir.path().join("nowhere"),
            &limits,
            &dir.path().join("export"),
        )
        .unwrap_err();
        assert!(matches!(error, OfflineError::NoData(_)), "{error}");
    }
}

//! Exports: a cluster's state in one file, written from a stopped node's data directory or as an online backup, and
//! read by a restore.
//!
//! An offline export applies the whole log, whose last entries may be uncommitted. That is harmless, because a
//! restored cluster waits until all old promises have expired.

mod draft;
mod format;

pub use draft::Draft;
pub(super) use format::{Encoder, header_of};

use crate::raft::offline;
use crate::rocks::{DiskError, DiskLimits};
use format::{MAGIC, parse};
use leasehold_proto::types::LogIndex;
use leasehold_proto::v1;
use leasehold_store_core::machine::{CommandBatch, CommandError, Machine};
use leasehold_store_core::row::RowError;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Why an export cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The node's databases cannot be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The directory contains no store data.
    #[error("{}: no store data found; check `data` in the node file", .0.display())]
    NoData(PathBuf),
    #[error("{}: this node never joined a cluster, so there is nothing to export", .0.display())]
    NotBootstrapped(PathBuf),
    /// A row or log entry cannot be decoded.
    #[error("cannot decode the node's data: {0}")]
    Content(String),
    /// The file cannot be written or read.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    /// It is not an export, or it is damaged.
    #[error("{}: {detail}", path.display())]
    Damaged { path: PathBuf, detail: String },
    /// The target file is a newer export, which would be lost.
    #[error(
        "{} is newer (log index {there}) than this node's state (log index {here}): keep that file, or \
         choose another name",
        path.display()
    )]
    Older {
        path: PathBuf,
        /// The log index of the existing export.
        there: u64,
        /// The log index of this node.
        here: u64,
    },
}

impl From<RowError> for ExportError {
    fn from(error: RowError) -> Self {
        Self::Content(error.to_string())
    }
}

impl From<CommandError> for ExportError {
    fn from(error: CommandError) -> Self {
        Self::Content(error.to_string())
    }
}

/// The contents of an export. One row holds the secret from which clients' Reconfigure keys are derived, so the file
/// is readable only by its owner and `Debug` omits the rows (SEC-07).
#[derive(Clone, PartialEq)]
pub struct Export {
    /// The cluster, and the log index of the state.
    pub header: v1::ExportHeader,
    /// The machine's rows, key and value, in key order.
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Export({:?}, {} rows)", self.header, self.rows.len())
    }
}

/// A summary of what was exported, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportReport {
    /// The cluster's name.
    pub cluster: String,
    pub incarnation: u32,
    /// The log index of the state. If you export several nodes, use the export with the highest.
    pub applied_index: u64,
    pub network_version: u64,
    /// Number of lease records.
    pub leases: u64,
    /// The error that prevented reading the rest of the log.
    pub log_error: Option<String>,
}

/// Exports a stopped node's state. A failure leaves no partial file at `to`.
pub fn export(data_dir: &Path, limits: &DiskLimits, to: &Path) -> Result<ExportReport, ExportError> {
    let node = offline::read(data_dir, limits)?.ok_or_else(|| ExportError::NoData(data_dir.to_owned()))?;
    let mut machine = Machine::from_rows(&mut node.rows.into_iter())?;
    for (index, payload) in &node.entries {
        machine.apply(LogIndex(*index), &CommandBatch::decode(payload)?);
    }
    let Some((cluster, incarnation)) = machine.cluster().map(|(name, n)| (name.to_owned(), n)) else {
        return Err(ExportError::NotBootstrapped(data_dir.to_owned()));
    };
    let header = v1::ExportHeader {
        cluster,
        incarnation: u32::from(incarnation),
        applied_index: machine.applied().0,
        cluster_time_ms: machine.time().as_millis(),
        server_duid_seed: machine.server_duid_seed().unwrap_or_default().to_vec(),
    };
    refuse_older(&header, to)?;
    write(&Export { header: header.clone(), rows: machine.rows().collect() }, to)?;
    Ok(ExportReport { log_error: node.log_error, ..ExportReport::of(header, &machine) })
}

impl ExportReport {
    fn of(header: v1::ExportHeader, machine: &Machine) -> Self {
        Self {
            cluster: header.cluster,
            incarnation: header.incarnation,
            applied_index: header.applied_index,
            network_version: machine.network().map_or(0, |network| network.version),
            leases: machine.leases_from(std::ops::Bound::Unbounded).count() as u64,
            log_error: None,
        }
    }
}

/// Refuses to overwrite a newer export of the same cluster.
fn refuse_older(header: &v1::ExportHeader, to: &Path) -> Result<(), ExportError> {
    match read(to) {
        Ok(Export { header: existing, .. })
            if existing.cluster == header.cluster
                && (existing.incarnation, existing.applied_index)
                    > (header.incarnation, header.applied_index) =>
        {
            Err(ExportError::Older {
                path: to.to_owned(),
                there: existing.applied_index,
                here: header.applied_index,
            })
        }
        _ => Ok(()),
    }
}

pub(super) fn write(export: &Export, to: &Path) -> Result<(), ExportError> {
    let mut encoder = Encoder::new(&export.header);
    export.rows.iter().for_each(|(key, value)| encoder.push(key.clone(), value.clone()));
    let mut draft = Draft::create(to)?;
    draft.append(&encoder.finish())?;
    draft.persist()
}

/// Verifies a file's checksum and loads its rows, as a restore would.
pub fn check(file: &Path) -> Result<ExportReport, ExportError> {
    verify(file).map(|(_, report)| report)
}

fn verify(file: &Path) -> Result<(v1::ExportHeader, ExportReport), ExportError> {
    let Export { header, rows } = read(file)?;
    let machine = Machine::from_rows(&mut rows.into_iter())?;
    Ok((header.clone(), ExportReport::of(header, &machine)))
}

/// Reads an export. Fails if the file is missing, damaged or from a newer release.
pub fn read(from: &Path) -> Result<Export, ExportError> {
    let fail = |source| ExportError::File { path: from.to_owned(), source };
    let mut bytes = Vec::new();
    let mut file = File::open(from).map_err(fail)?;
    // Check the magic first, because an unrelated file may be arbitrarily large.
    (&mut file).take(MAGIC.len() as u64).read_to_end(&mut bytes).map_err(fail)?;
    if bytes == MAGIC {
        file.read_to_end(&mut bytes).map_err(fail)?;
    }
    parse(&bytes).map_err(|detail| ExportError::Damaged { path: from.to_owned(), detail })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    fn sample() -> Export {
        let header = v1::ExportHeader {
            cluster: "berlin".into(),
            incarnation: 1,
            applied_index: 7,
            cluster_time_ms: 5,
            server_duid_seed: vec![3; 16],
        };
        Export { header, rows: vec![(vec![1], vec![2, 3]), (vec![4, 5], Vec::new())] }
    }

    #[test]
    fn fo_907_sec_07_export_round_trips_is_private_and_detects_damage() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("export");
        let draft = path.with_extension("part");
        std::fs::write(&draft, "half").unwrap();
        std::fs::set_permissions(&draft, Permissions::from_mode(0o644)).unwrap();
        write(&sample(), &path).unwrap();
        assert_eq!(read(&path).unwrap(), sample());
        assert!(!path.with_extension("part").exists());
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "SEC-07: it holds a secret");
        let bytes = std::fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(parse(&damaged).is_err(), "byte {at}");
            assert!(parse(&bytes[..at]).is_err(), "truncated at {at}");
        }
    }

    #[test]
    fn invalid_file_and_missing_data_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("other");
        std::fs::write(&path, "something else").unwrap();
        assert!(read(&path).unwrap_err().to_string().contains("not a backup or export"));
        let limits = DiskLimits::default();
        let error = export(&dir.path().join("nowhere"), &limits, &path).unwrap_err();
        assert!(matches!(error, ExportError::NoData(_)), "{error}");
    }
}

//! A cluster's state in one file. It is written from a stopped node's data folder, or as a backup by a node that runs.
//! It is read when a cluster is founded from it.
//!
//! Owns bringing the rows up to the end of the log. Entries at the log's end may never have been
//! committed. They do no harm here: a cluster that is founded from the file waits until all old promises are over. Does
//! not know what is done with the rows.

mod draft;
mod format;

pub use draft::Draft;
pub(super) use format::{Encoder, header_of};

use crate::raft::offline;
use crate::rocks::{DiskError, DiskLimits};
use format::{MAGIC, parse};
use leasehold_proto::v1;
use leasehold_proto::words::LogIndex;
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
    /// The folder has no data of a store node.
    #[error("{}: no store data found; check `data` in the node file", .0.display())]
    Nothing(PathBuf),
    /// The cluster was never founded.
    #[error("{}: this node never joined a cluster, so there is nothing to export", .0.display())]
    NotFounded(PathBuf),
    /// This program cannot read a row or an entry.
    #[error("cannot decode the node's data: {0}")]
    Content(String),
    /// The file cannot be written or read.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
    },
    /// It is not an export, or it is damaged.
    #[error("{}: {detail}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// The file already has an export with a later state, which would be lost.
    #[error(
        "{} is newer (log index {there}) than this node's state (log index {here}): keep that file, or \
         choose another name",
        path.display()
    )]
    Older {
        /// The existing file.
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

/// The contents of an export. One of its rows holds the secret from which clients' reconfigure keys are derived. So
/// only the file's owner may read it, and rows are in no `Debug` output (SEC-07).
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
    /// Its incarnation.
    pub incarnation: u32,
    /// The log index of the state. If you export several nodes, use the export with the highest.
    pub applied_index: u64,
    /// The version of the network.
    pub network_version: u64,
    /// Lease records.
    pub leases: u64,
    /// Why the log was not read to its end, if it was not.
    pub left_out: Option<String>,
}

/// Writes the state of a stopped node into a file. If this fails, no partial file is left under that name.
///
/// # Errors
/// [`ExportError`].
pub fn export(data_dir: &Path, limits: &DiskLimits, to: &Path) -> Result<ExportReport, ExportError> {
    let found = offline::read(data_dir, limits)?.ok_or_else(|| ExportError::Nothing(data_dir.to_owned()))?;
    let mut machine = Machine::from_rows(&mut found.rows.into_iter())?;
    for (index, payload) in &found.entries {
        machine.apply(LogIndex(*index), &CommandBatch::decode(payload)?);
    }
    let Some((cluster, incarnation)) = machine.cluster().map(|(name, n)| (name.to_owned(), n)) else {
        return Err(ExportError::NotFounded(data_dir.to_owned()));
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
    Ok(ExportReport { left_out: found.left_out, ..ExportReport::of(header, &machine) })
}

impl ExportReport {
    fn of(header: v1::ExportHeader, machine: &Machine) -> Self {
        Self {
            cluster: header.cluster,
            incarnation: header.incarnation,
            applied_index: header.applied_index,
            network_version: machine.network().map_or(0, |network| network.version),
            leases: machine.leases_from(std::ops::Bound::Unbounded).count() as u64,
            left_out: None,
        }
    }
}

/// Refuses to replace a later state of the same cluster.
fn refuse_older(header: &v1::ExportHeader, to: &Path) -> Result<(), ExportError> {
    match read(to) {
        Ok(Export { header: there, .. })
            if there.cluster == header.cluster
                && (there.incarnation, there.applied_index) > (header.incarnation, header.applied_index) =>
        {
            Err(ExportError::Older {
                path: to.to_owned(),
                there: there.applied_index,
                here: header.applied_index,
            })
        }
        _ => Ok(()),
    }
}

pub(super) fn write(export: &Export, to: &Path) -> Result<(), ExportError> {
    let mut encoder = Encoder::new(&export.header);
    export.rows.iter().for_each(|(key, value)| encoder.push(key.clone(), value.clone()));
    let mut draft = Draft::begin(to)?;
    draft.append(&encoder.finish())?;
    draft.keep()
}

/// Checks a file as a restore would: its checksum, and that its rows make a state.
///
/// # Errors
/// [`ExportError`].
pub fn check(file: &Path) -> Result<ExportReport, ExportError> {
    checked(file).map(|(_, report)| report)
}

fn checked(file: &Path) -> Result<(v1::ExportHeader, ExportReport), ExportError> {
    let Export { header, rows } = read(file)?;
    let machine = Machine::from_rows(&mut rows.into_iter())?;
    Ok((header.clone(), ExportReport::of(header, &machine)))
}

/// Reads an export.
///
/// # Errors
/// [`ExportError`]: the file does not exist, was written by a newer program, or is damaged.
pub fn read(from: &Path) -> Result<Export, ExportError> {
    let fail = |source| ExportError::File { path: from.to_owned(), source };
    let mut bytes = Vec::new();
    let mut file = File::open(from).map_err(fail)?;
    // Reads only the magic first, because a file that is no export may be of any length.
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
    fn fo_907_sec_07_an_export_is_read_as_it_was_written_by_its_owner_alone_and_damage_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("export");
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
            assert!(parse(&damaged).is_err(), "octet {at}");
            assert!(parse(&bytes[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn what_is_no_export_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("other");
        std::fs::write(&path, "something else").unwrap();
        assert!(read(&path).unwrap_err().to_string().contains("not a backup or export"));
        let limits = DiskLimits::default();
        let error = export(&folder.path().join("nowhere"), &limits, &path).unwrap_err();
        assert!(matches!(error, ExportError::Nothing(_)), "{error}");
    }
}

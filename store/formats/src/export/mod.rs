//! Exports: a cluster's state in one file, written from a stopped node's data directory or as an online backup, and
//! read by a restore.

mod format;

pub use format::{Encoder, Export, header_of};

use format::{MAGIC, parse};
use leasehold_proto::v1;
use leasehold_store_core::machine::{CommandError, Machine};
use leasehold_store_core::row::RowError;
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Why an export cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// A row or log entry cannot be decoded.
    #[error("cannot decode the node's data: {0}")]
    Content(String),
    /// The file cannot be written or read.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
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

impl ExportReport {
    pub fn of(header: v1::ExportHeader, machine: &Machine) -> Self {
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
pub fn refuse_older(header: &v1::ExportHeader, to: &Path) -> Result<(), ExportError> {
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

/// Writes an export. A failure leaves no partial file at `to`.
pub fn write(export: &Export, to: &Path) -> Result<(), ExportError> {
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

/// A temporary file next to the target that only its owner can read. It is renamed when complete, or removed on drop.
#[derive(Debug)]
pub struct Draft {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl Draft {
    /// Starts a backup. It may replace an earlier export, but no other kind of file.
    pub fn for_backup(target: &Path) -> Result<Self, ExportError> {
        let mut head = Vec::new();
        let is_other = match std::fs::metadata(target) {
            Ok(metadata) if metadata.is_file() => {
                let read =
                    File::open(target).and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut head));
                read.is_err() || !MAGIC.starts_with(&head)
            }
            metadata => metadata.is_ok(),
        };
        if is_other {
            let detail = "the file exists and is not a readable backup: choose another name".to_owned();
            return Err(ExportError::Damaged { path: target.to_owned(), detail });
        }
        Self::create(target)
    }

    fn create(target: &Path) -> Result<Self, ExportError> {
        let path = target.with_added_extension("part");
        let open = || {
            let mut options = OpenOptions::new();
            let file =
                options.write(true).create(true).custom_flags(libc::O_NOFOLLOW).mode(0o600).open(&path)?;
            file.try_lock().map_err(|_| io::Error::other("another command is writing this file"))?;
            // A file left by an interrupted export may be readable by others.
            file.set_permissions(Permissions::from_mode(0o600))?;
            file.set_len(0)?;
            Ok(file)
        };
        let file = open().map_err(|source| ExportError::File { path: target.to_owned(), source })?;
        Ok(Self { file, path, target: target.to_owned() })
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<(), ExportError> {
        self.file.write_all(bytes).map_err(|source| self.failed(source))
    }

    /// Verifies the file as a restore would and renames it to the target. On error, an existing target is kept.
    pub fn verify_and_persist(self) -> Result<ExportReport, ExportError> {
        let (header, report) = verify(&self.path)?;
        refuse_older(&header, &self.target)?;
        self.persist().map(|()| report)
    }

    fn persist(self) -> Result<(), ExportError> {
        let dir = self.target.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let renamed = self.file.sync_all().and_then(|()| std::fs::rename(&self.path, &self.target));
        renamed.and_then(|()| File::open(dir)?.sync_all()).map_err(|source| self.failed(source))
    }

    fn failed(&self, source: io::Error) -> ExportError {
        ExportError::File { path: self.target.clone(), source }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // The file no longer exists if it was persisted.
        let _ = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Export {
        let header = v1::ExportHeader {
            cluster_id: 1,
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
    fn invalid_file_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("other");
        std::fs::write(&path, "something else").unwrap();
        assert!(read(&path).unwrap_err().to_string().contains("not a backup or export"));
    }
}

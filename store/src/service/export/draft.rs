//! Writes an export to a temporary file that only its owner can read, and renames it when complete.

use super::format::MAGIC;
use super::{ExportError, ExportReport, refuse_older, verify};
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// A temporary file next to the target, removed on drop.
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

    pub(super) fn create(target: &Path) -> Result<Self, ExportError> {
        let path = target.with_added_extension("part");
        let open = || {
            let mut options = OpenOptions::new();
            let file = options
                .write(true)
                .create(true)
                .custom_flags(nix::libc::O_NOFOLLOW)
                .mode(0o600)
                .open(&path)?;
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

    pub(super) fn persist(self) -> Result<(), ExportError> {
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

//! An export on its way to the disk. It gets its name only when it is whole, and only its owner may read it.

use super::format::MAGIC;
use super::{ExportError, ExportReport, checked, refuse_older};
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The file beside the one that is meant. It is removed when this is dropped.
#[derive(Debug)]
pub struct Draft {
    file: File,
    path: PathBuf,
    meant: PathBuf,
}

impl Draft {
    /// Begins a backup. It may replace an earlier export, and no other file.
    ///
    /// # Errors
    /// [`ExportError`]: another file has the name, or the folder cannot be written.
    pub fn of_backup(meant: &Path) -> Result<Self, ExportError> {
        let mut head = Vec::new();
        let is_other = match std::fs::metadata(meant) {
            Ok(found) if found.is_file() => {
                let read =
                    File::open(meant).and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut head));
                read.is_err() || !MAGIC.starts_with(&head)
            }
            found => found.is_ok(),
        };
        if is_other {
            let detail = "the file exists and is not a readable backup: choose another name".to_owned();
            return Err(ExportError::Damaged { path: meant.to_owned(), detail });
        }
        Self::begin(meant)
    }

    pub(super) fn begin(meant: &Path) -> Result<Self, ExportError> {
        let path = meant.with_added_extension("part");
        let open = || {
            let mut options = OpenOptions::new();
            let file = options
                .write(true)
                .create(true)
                .custom_flags(nix::libc::O_NOFOLLOW)
                .mode(0o600)
                .open(&path)?;
            file.try_lock().map_err(|_| io::Error::other("another command is writing this file"))?;
            // A file left by an export that broke off may be readable for others.
            file.set_permissions(Permissions::from_mode(0o600))?;
            file.set_len(0)?;
            Ok(file)
        };
        let file = open().map_err(|source| ExportError::File { path: meant.to_owned(), source })?;
        Ok(Self { file, path, meant: meant.to_owned() })
    }

    /// Adds octets.
    ///
    /// # Errors
    /// What the system says.
    pub fn append(&mut self, octets: &[u8]) -> Result<(), ExportError> {
        self.file.write_all(octets).map_err(|source| self.failed(source))
    }

    /// Reads the file again as a restore would, and gives it its name if it is sound.
    ///
    /// # Errors
    /// [`ExportError`]. A file that had the name before is still there.
    pub fn keep_checked(self) -> Result<ExportReport, ExportError> {
        let (header, report) = checked(&self.path)?;
        refuse_older(&header, &self.meant)?;
        self.keep().map(|()| report)
    }

    pub(super) fn keep(self) -> Result<(), ExportError> {
        let folder = self.meant.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let kept = self.file.sync_all().and_then(|()| std::fs::rename(&self.path, &self.meant));
        kept.and_then(|()| File::open(folder)?.sync_all()).map_err(|source| self.failed(source))
    }

    fn failed(&self, source: io::Error) -> ExportError {
        ExportError::File { path: self.meant.clone(), source }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // It is gone if it was kept.
        let _ = std::fs::remove_file(&self.path);
    }
}

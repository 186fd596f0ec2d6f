//! Writing certificate files.
//!
//! A file appears whole or not at all, has the right permissions from its first byte, and is never overwritten by
//! accident.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use leasehold_proto_grpc::tls::pem_text;

use super::error::CertsError;

/// Mode of a private key: only its owner may read it.
pub(super) const SECRET: u32 = 0o600;
/// Mode of files that everybody may read.
pub(super) const PUBLIC: u32 = 0o644;

pub(super) const CA_FILE: &str = "ca.pem";
pub(super) const KEY_FILE: &str = "ca.key";
/// The new CA's key during a rotation, until it starts issuing.
pub(super) const NEXT_KEY_FILE: &str = "next.key";
/// The old CA's key after the switch, still needed to sign its revocation list.
pub(super) const OLD_KEY_FILE: &str = "old.key";
pub(super) const CRL_FILE: &str = "crl.pem";
pub(super) const ISSUED_DIR: &str = "issued";

/// Writes new files: all of them, or none. Fails if one exists already.
pub(super) fn write_set(files: &[(&Path, &str, u32)]) -> Result<(), CertsError> {
    for (path, _, _) in files {
        if path.symlink_metadata().is_ok() {
            return Err(CertsError::Exists { path: (*path).to_owned() });
        }
    }
    for (index, (path, text, mode)) in files.iter().enumerate() {
        if let Err(error) = write_new(path, text, *mode) {
            for (written, _, _) in &files[..index] {
                // Best effort: the original error is the one to report.
                let _ = fs::remove_file(written);
            }
            return Err(error);
        }
    }
    Ok(())
}

/// Writes a new file. Fails if it exists already.
fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), CertsError> {
    let file_error = |source: io::Error| match source.kind() {
        io::ErrorKind::AlreadyExists => CertsError::Exists { path: path.to_owned() },
        _ => CertsError::File { path: path.to_owned(), source },
    };
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path).map_err(file_error)?;
    write_and_sync(file, text).map_err(|source| {
        // Do not leave a partial file.
        let _ = fs::remove_file(path);
        CertsError::File { path: path.to_owned(), source }
    })
}

/// Atomically replaces a file, preserving its owner and mode.
pub(super) fn replace(path: &Path, text: &str) -> Result<(), CertsError> {
    StagedFile::replacing(path, text)?.commit()
}

/// A temporary file that replaces `file` on commit.
pub(super) struct StagedFile {
    temp: PathBuf,
    file: PathBuf,
    /// Whether `chown` succeeded. Changing the owner requires root.
    has_owner: bool,
}

impl StagedFile {
    /// Stages a replacement for an existing file. Follows symlinks and preserves owner and mode, since a node may
    /// read it through a link or as another user.
    pub(super) fn replacing(path: &Path, text: &str) -> Result<Self, CertsError> {
        let file = fs::canonicalize(path).map_err(file_error(path))?;
        let metadata = fs::metadata(&file).map_err(file_error(path))?;
        Self::new(file, text, Some(&metadata))
    }

    /// Stages a file with the owner and mode of `model`, or else readable only by this user.
    pub(super) fn new(file: PathBuf, text: &str, model: Option<&Metadata>) -> Result<Self, CertsError> {
        let temp = file.with_added_extension("new");
        // A run that was killed may have left one.
        let _ = fs::remove_file(&temp);
        write_new(&temp, text, SECRET)?;
        let mut staged = Self { temp, file, has_owner: true };
        if let Some(model) = model {
            staged.has_owner = chown(&staged.temp, Some(model.uid()), Some(model.gid())).is_ok();
            let mode = Permissions::from_mode(model.mode() & 0o777);
            fs::set_permissions(&staged.temp, mode).map_err(file_error(&staged.temp))?;
        }
        Ok(staged)
    }

    /// Fails unless the owner was preserved. A key with the wrong owner would lock its user out.
    pub(super) fn require_owner(self) -> Result<Self, CertsError> {
        if self.has_owner { Ok(self) } else { Err(CertsError::Owner { path: self.file.clone() }) }
    }

    pub(super) fn commit(self) -> Result<(), CertsError> {
        rename(&self.temp, &self.file)
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        // Fails harmlessly after a commit.
        let _ = fs::remove_file(&self.temp);
    }
}

/// Renames durably, so that no later change can survive a crash without this one.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), CertsError> {
    fs::rename(from, to).map_err(file_error(to))?;
    let dir = to.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(file_error(dir))
}

/// Locks the CA directory against other commands until the result is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, CertsError> {
    File::open(dir).and_then(|file| file.lock().map(|()| file)).map_err(file_error(dir))
}

pub(super) fn file_error(path: &Path) -> impl Fn(io::Error) -> CertsError {
    move |source| CertsError::File { path: path.to_owned(), source }
}

/// Reads a PEM file in any common text encoding. Lossy decoding is safe, because invalid bytes cannot be part of a
/// PEM item.
pub(super) fn read(path: &Path) -> Result<String, CertsError> {
    let bytes = fs::read(path).map_err(|source| CertsError::File { path: path.to_owned(), source })?;
    Ok(String::from_utf8_lossy(&pem_text(bytes)).into_owned())
}

fn write_and_sync(mut file: File, text: &str) -> io::Result<()> {
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

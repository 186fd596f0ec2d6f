//! Writing certificate files.
//!
//! A file appears whole or not at all, has the right permissions from its first byte, and is never overwritten by
//! accident.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use leasehold_proto_grpc::files::{self, StagedFile};
use leasehold_proto_grpc::text;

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
            return Err(CertsError::Exists {
                path: (*path).to_owned(),
            });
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
        io::ErrorKind::AlreadyExists => CertsError::Exists {
            path: path.to_owned(),
        },
        _ => CertsError::File {
            path: path.to_owned(),
            source,
        },
    };

    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)
        .map_err(file_error)?;
    write_and_sync(file, text).map_err(|source| {
        // Do not leave a partial file.
        let _ = fs::remove_file(path);
        CertsError::File {
            path: path.to_owned(),
            source,
        }
    })
}

/// Atomically replaces a file, preserving its owner and mode.
pub(super) fn replace(path: &Path, text: &str) -> Result<(), CertsError> {
    files::replace(path, text).map_err(file_error(path))
}

/// Commits a staged key only if its owner was preserved. A key with the wrong owner would lock its user out.
pub(super) fn commit_key(path: &Path, staged: io::Result<StagedFile>) -> Result<(), CertsError> {
    let staged = staged.map_err(file_error(path))?;
    if !staged.has_owner {
        return Err(CertsError::Owner {
            path: path.to_owned(),
        });
    }
    staged.commit().map_err(file_error(path))
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<(), CertsError> {
    fs::rename(from, to)
        .and_then(|()| files::sync_parent(to))
        .map_err(file_error(to))
}

/// Locks the CA directory against other commands until the result is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, CertsError> {
    File::open(dir)
        .and_then(|file| file.lock().map(|()| file))
        .map_err(file_error(dir))
}

pub(super) fn file_error(path: &Path) -> impl Fn(io::Error) -> CertsError {
    move |source| CertsError::File {
        path: path.to_owned(),
        source,
    }
}

/// Reads a PEM file.
pub(super) fn read(path: &Path) -> Result<String, CertsError> {
    text::read_lossy(path).map_err(file_error(path))
}

fn write_and_sync(mut file: File, text: &str) -> io::Result<()> {
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

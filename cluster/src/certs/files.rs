//! Writing certificate files.
//!
//! A file appears whole or not at all, has the right permissions from its first byte, and is never overwritten by
//! accident.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use leasehold_proto::tls::pem_text;

use super::error::CertsError;

/// Mode of a private key: only its owner may read it.
pub(super) const SECRET: u32 = 0o600;
/// Mode of files that everybody may read.
pub(super) const PUBLIC: u32 = 0o644;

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
                // If it cannot be removed, the first error still tells why.
                let _ = fs::remove_file(written);
            }
            return Err(error);
        }
    }
    Ok(())
}

/// Writes a new file. Fails if it exists already.
fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), CertsError> {
    let failed = |source: io::Error| match source.kind() {
        io::ErrorKind::AlreadyExists => CertsError::Exists { path: path.to_owned() },
        _ => CertsError::File { path: path.to_owned(), source },
    };
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path).map_err(failed)?;
    fill(file, text).map_err(|source| {
        // Half a file is worse than none.
        let _ = fs::remove_file(path);
        CertsError::File { path: path.to_owned(), source }
    })
}

/// Replaces a file in one step, so readers see either the old or the new version. It keeps its owner and mode.
pub(super) fn replace(path: &Path, text: &str) -> Result<(), CertsError> {
    Draft::of(path, text)?.put_in_place()
}

/// The next content of a file, written beside it.
pub(super) struct Draft {
    beside: PathBuf,
    file: PathBuf,
    /// Only root may give a file away.
    has_owner: bool,
}

impl Draft {
    /// For a file that is there, with its owner and mode. A node may read it through a link, and as another user.
    pub(super) fn of(path: &Path, text: &str) -> Result<Self, CertsError> {
        let file = fs::canonicalize(path).map_err(failed(path))?;
        let was = fs::metadata(&file).map_err(failed(path))?;
        Self::like(file, text, Some(&was))
    }

    /// For any file, with the owner and mode of `model`. Without one, only this user can read it.
    pub(super) fn like(file: PathBuf, text: &str, model: Option<&Metadata>) -> Result<Self, CertsError> {
        let beside = file.with_added_extension("new");
        // A run that was killed may have left one.
        let _ = fs::remove_file(&beside);
        write_new(&beside, text, SECRET)?;
        let mut draft = Self { beside, file, has_owner: true };
        if let Some(model) = model {
            draft.has_owner = chown(&draft.beside, Some(model.uid()), Some(model.gid())).is_ok();
            let mode = Permissions::from_mode(model.mode() & 0o777);
            fs::set_permissions(&draft.beside, mode).map_err(failed(&draft.beside))?;
        }
        Ok(draft)
    }

    /// For a key: with another owner it would shut its holder out.
    pub(super) fn need_owner(self) -> Result<Self, CertsError> {
        if self.has_owner { Ok(self) } else { Err(CertsError::Owner { path: self.file.clone() }) }
    }

    pub(super) fn put_in_place(self) -> Result<(), CertsError> {
        rename(&self.beside, &self.file)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // It is gone if it was put in place.
        let _ = fs::remove_file(&self.beside);
    }
}

/// Renames a file for good: after a crash, no later change is there without this one.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), CertsError> {
    fs::rename(from, to).map_err(failed(to))?;
    let folder = to.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed(folder))
}

/// Keeps other commands from changing an authority's folder, until the result is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, CertsError> {
    File::open(dir).and_then(|folder| folder.lock().map(|()| folder)).map_err(failed(dir))
}

/// Makes the error of a file out of the system's answer.
pub(super) fn failed(path: &Path) -> impl Fn(io::Error) -> CertsError {
    move |source| CertsError::File { path: path.to_owned(), source }
}

/// Reads a PEM file in any encoding that editors save. Octets that are not text cannot belong to a PEM item.
pub(super) fn read(path: &Path) -> Result<String, CertsError> {
    let octets = fs::read(path).map_err(|source| CertsError::File { path: path.to_owned(), source })?;
    Ok(String::from_utf8_lossy(&pem_text(octets)).into_owned())
}

fn fill(mut file: File, text: &str) -> io::Result<()> {
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

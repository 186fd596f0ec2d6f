//! Replaces certificate and key files atomically and durably.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// Replaces a file, as described for [`StagedFile::replacing`].
pub fn replace(path: &Path, text: &str) -> io::Result<()> {
    StagedFile::replacing(path, text)?.commit()
}

/// A temporary file that replaces another on commit, and is deleted otherwise.
#[derive(Debug)]
pub struct StagedFile {
    temp: NamedTempFile,
    file: PathBuf,
    /// Whether the owner was preserved, which may require root.
    pub has_owner: bool,
}

impl StagedFile {
    /// Follows symlinks and preserves owner and mode, since a node may read the file through a link or as another
    /// user. A new file is readable only by this user.
    pub fn replacing(path: &Path, text: &str) -> io::Result<Self> {
        let file = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        Self::new(file, text, fs::metadata(path).ok().as_ref())
    }

    /// Stages a file with the owner and mode of `model`, or else readable only by this user.
    pub fn new(file: PathBuf, text: &str, model: Option<&Metadata>) -> io::Result<Self> {
        let mut temp = NamedTempFile::new_in(parent(&file))?;
        temp.write_all(text.as_bytes())?;

        let mut has_owner = true;
        if let Some(model) = model {
            has_owner = fchown(temp.as_file(), Some(model.uid()), Some(model.gid())).is_ok();
            temp.as_file()
                .set_permissions(Permissions::from_mode(model.mode() & 0o777))?;
        }

        temp.as_file().sync_all()?;
        Ok(Self {
            temp,
            file,
            has_owner,
        })
    }

    pub fn commit(self) -> io::Result<()> {
        self.temp.persist(&self.file)?;
        sync_parent(&self.file)
    }
}

/// Makes a rename durable, so that no later change can survive a crash without it.
pub fn sync_parent(file: &Path) -> io::Result<()> {
    File::open(parent(file))?.sync_all()
}

fn parent(file: &Path) -> &Path {
    file.parent()
        .filter(|dir| !dir.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

//! Reads files that have a size limit, and replaces certificate and key files atomically and durably.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// Reads a file or stream of up to `len_max` bytes, a whole number of MiB. A larger one fails with
/// [`io::ErrorKind::FileTooLarge`]: unread if its size is known, and otherwise as soon as it passes the limit.
pub fn read_limited(input: impl Read + AsFd, len_max: u64) -> io::Result<Vec<u8>> {
    let too_large = || {
        let message = format!("the file exceeds the limit of {} MiB", len_max >> 20);
        io::Error::new(io::ErrorKind::FileTooLarge, message)
    };

    let metadata = File::from(input.as_fd().try_clone_to_owned()?).metadata()?;
    if metadata.len() > len_max {
        return Err(too_large());
    }

    let mut bytes = Vec::with_capacity(metadata.len().try_into().unwrap_or(0));
    if input.take(len_max + 1).read_to_end(&mut bytes)? as u64 > len_max {
        return Err(too_large());
    }
    Ok(bytes)
}

/// Replaces a file, as described for [`StagedFile::replacing`].
pub fn replace(path: &Path, text: impl AsRef<[u8]>) -> io::Result<()> {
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
    pub fn replacing(path: &Path, text: impl AsRef<[u8]>) -> io::Result<Self> {
        let file = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        Self::new(file, text, fs::metadata(path).ok().as_ref())
    }

    /// Stages a file with the owner and mode of `model`, or else readable only by this user.
    pub fn new(
        file: PathBuf,
        text: impl AsRef<[u8]>,
        model: Option<&Metadata>,
    ) -> io::Result<Self> {
        let mut temp = NamedTempFile::new_in(parent(&file))?;
        temp.write_all(text.as_ref())?;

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

#[cfg(test)]
mod tests {
    use std::io::Seek;

    use super::*;

    const LEN_MAX: u64 = 1 << 20;

    #[test]
    fn a_file_over_the_limit_is_refused_unread() {
        let mut file = tempfile::tempfile().unwrap();
        file.set_len(LEN_MAX + 1).unwrap();
        let error = read_limited(&file, LEN_MAX).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(file.stream_position().unwrap(), 0);

        file.set_len(LEN_MAX).unwrap();
        assert_eq!(read_limited(&file, LEN_MAX).unwrap().len() as u64, LEN_MAX);
    }

    #[test]
    fn an_endless_stream_is_refused() {
        let error = read_limited(File::open("/dev/zero").unwrap(), LEN_MAX).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
}

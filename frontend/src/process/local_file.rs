//! Opens the files that a frontend keeps for its next process.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use leasehold_frontend_core::engine::leases::JOURNAL_LEN_MAX;
use nix::fcntl::{Flock, FlockArg};
use nix::unistd::geteuid;

use super::host_lock::is_on_network;
use super::lock_path::this_user;

#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    #[error("cannot use {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("{} is not a file owned by {}", .0.display(), this_user())]
    Foreign(PathBuf),
    #[error("{} is on a network file system", .0.display())]
    Network(PathBuf),
}

/// Opens, locks and reads a file. Its directory may be writable by other users.
pub(super) fn open_locked(path: &Path) -> Result<(Flock<File>, Vec<u8>), OpenError> {
    let failed = |source| OpenError::File {
        path: path.to_owned(),
        source,
    };
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .custom_flags(libc::O_NOFOLLOW);
    let file = options.open(path).map_err(failed)?;

    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() || metadata.uid() != geteuid().as_raw() {
        return Err(OpenError::Foreign(path.to_owned()));
    }
    if is_on_network(&file).map_err(failed)? {
        return Err(OpenError::Network(path.to_owned()));
    }

    let file = Flock::lock(file, FlockArg::LockExclusiveNonblock)
        .map_err(|(_, errno)| failed(errno.into()))?;
    let mut bytes = Vec::new();
    // The limit leaves room for the file's end.
    (&*file)
        .take(JOURNAL_LEN_MAX + 1024)
        .read_to_end(&mut bytes)
        .map_err(failed)?;
    Ok((file, bytes))
}

pub(super) fn sync_directory(file: &Path) -> io::Result<()> {
    File::open(std::path::absolute(file)?.parent().unwrap_or(file))?.sync_all()
}

pub(super) fn with_suffix(base: &Path, suffix: &str) -> PathBuf {
    let mut name = base.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

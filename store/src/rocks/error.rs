//! What can be wrong with a store node's disk.
//!
//! Owns: [`DiskError`], which it makes from the errors of RocksDB and the operating system. Does not know: who asked.
//! RocksDB reports errors as text, and a full disk shows only by the system's own message in that text. Invariant: each
//! message says what was being done, where, and what the operator can do.

use std::io;
use std::path::{Path, PathBuf};

use nix::unistd::{Uid, User};

/// Why the disk did not do what was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// No space is left on the device (or a quota is used up).
    #[error(
        "disk full: {doing} in {}: {detail}; free up space on that file system and restart the node. No \
         committed data was lost",
        path.display()
    )]
    Full {
        /// What was being done.
        doing: &'static str,
        /// The folder.
        path: PathBuf,
        /// What RocksDB or the system said.
        detail: String,
    },
    /// What is on disk is not what was written.
    #[error("damaged data in {} at {key}: {detail}", path.display())]
    Damaged {
        /// The folder.
        path: PathBuf,
        /// The column and key, or the file.
        key: String,
        /// What is wrong with it.
        detail: String,
    },
    /// The folder was written by another version of this program.
    #[error(
        "{} has format {found}, but this binary reads format {wanted}; use the version that wrote it",
        path.display()
    )]
    Format {
        /// The folder.
        path: PathBuf,
        /// The format found.
        found: String,
        /// The format that this program reads.
        wanted: String,
    },
    /// The folder belongs to another node or cluster.
    #[error(
        "{} belongs to {found}, but the node file specifies {wanted}; correct the names or the path",
        path.display()
    )]
    Foreign {
        /// The folder.
        path: PathBuf,
        /// The node or cluster to which it belongs.
        found: String,
        /// The node or cluster to which it should belong.
        wanted: String,
    },
    /// Another process has the databases open.
    #[error("data directory {} is in use by a running store node; stop it first", path.display())]
    InUse {
        /// The data folder.
        path: PathBuf,
    },
    /// This process's user may not write there.
    #[error(
        "user {user} cannot write to {}; create the directory and make that user its owner (as root: mkdir \
         -p, chown -R), or run the node as the current owner",
        path.display()
    )]
    Denied {
        /// The folder or file.
        path: PathBuf,
        /// Who this process runs as.
        user: String,
    },
    /// Anything else.
    #[error("{doing} in {}: {detail}", path.display())]
    Other {
        /// What was being done.
        doing: &'static str,
        /// The folder or file.
        path: PathBuf,
        /// What RocksDB or the system said.
        detail: String,
    },
}

impl DiskError {
    /// Makes an error from one of RocksDB.
    pub(crate) fn rocks(doing: &'static str, path: &Path, error: &rocksdb::Error) -> Self {
        let detail = error.to_string();
        if is_full(&detail) {
            return Self::Full { doing, path: path.to_owned(), detail };
        }
        if detail.contains("Permission denied") {
            return Self::Denied { path: path.to_owned(), user: user() };
        }
        if LOCKED.iter().any(|words| detail.contains(words)) {
            // The databases lie in folders of the data folder.
            return Self::InUse { path: path.parent().unwrap_or(path).to_owned() };
        }
        if error.kind() == rocksdb::ErrorKind::Corruption {
            return Self::Damaged { path: path.to_owned(), key: format!("(while {doing})"), detail };
        }
        Self::Other { doing, path: path.to_owned(), detail }
    }

    /// Makes an error from one of the operating system.
    pub(crate) fn system(doing: &'static str, path: &Path, error: &io::Error) -> Self {
        let (path, detail) = (path.to_owned(), error.to_string());
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { doing, path, detail },
            io::ErrorKind::PermissionDenied => Self::Denied { path, user: user() },
            _ => Self::Other { doing, path, detail },
        }
    }

    /// An error for a value that cannot be what was written there.
    pub(crate) fn damaged(path: &Path, key: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), key: key.into(), detail: detail.into() }
    }

    /// Whether the error goes away when space is freed.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. })
    }
}

impl From<DiskError> for io::Error {
    fn from(error: DiskError) -> Self {
        let kind = match &error {
            DiskError::Full { .. } => io::ErrorKind::StorageFull,
            DiskError::Damaged { .. } => io::ErrorKind::InvalidData,
            _ => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

/// RocksDB's messages for a lock that another process, or this one, holds.
const LOCKED: [&str; 2] = ["While lock file", "lock hold by current process"];

/// The user as whom this process runs, by name if it has one.
fn user() -> String {
    let id = Uid::effective();
    match User::from_uid(id) {
        Ok(Some(user)) => format!("`{}`", user.name),
        _ => format!("ID {id}"),
    }
}

/// Whether a message of RocksDB means that the disk is full. It has the system's text for ENOSPC and EDQUOT, or
/// RocksDB's own text after an earlier failure.
fn is_full(detail: &str) -> bool {
    ["No space left on device", "Disk quota exceeded", "NoSpace", "SpaceLimit"]
        .iter()
        .any(|words| detail.contains(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_this_user_cannot_write_is_named_with_the_user_and_the_remedy() {
        let denied = io::Error::from(io::ErrorKind::PermissionDenied);
        let said =
            DiskError::system("creating the folder", Path::new("/var/lib/leasehold"), &denied).to_string();
        let begin = format!("user {} cannot write to /var/lib/leasehold; ", user());
        assert!(said.starts_with(&begin) && said.contains("chown"), "{said}");
    }
}

//! Maps RocksDB and I/O errors to [`DiskError`], whose messages give the operation, the path and a remedy.
//!
//! RocksDB reports errors as text, so a full or failing disk is recognised by the system's message within it.

use std::io;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::{Uid, User};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// No space is left on the device (or a quota is used up).
    #[error(
        "disk full: {operation} in {}: {detail}; free up space on that file system and restart the node. No \
         committed data was lost",
        path.display()
    )]
    Full {
        operation: &'static str,
        path: PathBuf,
        detail: String,
    },
    #[error("damaged data in {} at {key}: {detail}", path.display())]
    Damaged {
        path: PathBuf,
        /// The column and key, or the file.
        key: String,
        detail: String,
    },
    /// The directory was written by another version.
    #[error(
        "{} has format {found}, but this binary reads format {wanted}; use the version that wrote it",
        path.display()
    )]
    Format {
        path: PathBuf,
        found: String,
        wanted: String,
    },
    /// The directory belongs to another node or cluster.
    #[error(
        "{} belongs to {found}, but the node file specifies {wanted}; correct the names or the path",
        path.display()
    )]
    Foreign {
        path: PathBuf,
        found: String,
        wanted: String,
    },
    /// Another process has the databases open.
    #[error("data directory {} is in use by a running store node; stop it first", path.display())]
    InUse {
        /// The data directory.
        path: PathBuf,
    },
    #[error(
        "user {user} cannot write to {}; create the directory and make that user its owner (as root: mkdir \
         -p, chown -R), or run the node as the current owner",
        path.display()
    )]
    Denied { path: PathBuf, user: String },
    #[error("{operation} in {}: {detail}", path.display())]
    Other {
        operation: &'static str,
        path: PathBuf,
        detail: String,
    },
}

impl DiskError {
    pub(crate) fn rocks(operation: &'static str, path: &Path, error: &rocksdb::Error) -> Self {
        let detail = error.to_string();
        if is_full(&detail) {
            return Self::Full {
                operation,
                path: path.to_owned(),
                detail,
            };
        }
        if detail.contains("Permission denied") {
            return Self::Denied {
                path: path.to_owned(),
                user: user(),
            };
        }
        if LOCKED.iter().any(|pattern| detail.contains(pattern)) {
            // Each database is a subdirectory of the data directory.
            return Self::InUse {
                path: path.parent().unwrap_or(path).to_owned(),
            };
        }

        // RocksDB opens only files that its own records name, so a missing one is lost.
        let is_lost = UNREADABLE
            .into_iter()
            .chain([Errno::ENOENT])
            .any(|errno| mentions(&detail, errno));
        if is_lost || error.kind() == rocksdb::ErrorKind::Corruption {
            return Self::Damaged {
                path: path.to_owned(),
                key: format!("(while {operation})"),
                detail,
            };
        }
        Self::Other {
            operation,
            path: path.to_owned(),
            detail,
        }
    }

    pub fn system(operation: &'static str, path: &Path, error: &io::Error) -> Self {
        let path = path.to_owned();
        let detail = error.to_string();
        let errno = error.raw_os_error().map(Errno::from_raw);
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full {
                operation,
                path,
                detail,
            },
            io::ErrorKind::PermissionDenied => Self::Denied { path, user: user() },
            _ if errno.is_some_and(|errno| UNREADABLE.contains(&errno)) => Self::Damaged {
                path,
                key: format!("(while {operation})"),
                detail,
            },
            _ => Self::Other {
                operation,
                path,
                detail,
            },
        }
    }

    pub(crate) fn damaged(path: &Path, key: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            key: key.into(),
            detail: detail.into(),
        }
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

/// A bad sector, and what ext4 and XFS report for a wrong checksum or structure.
const UNREADABLE: [Errno; 3] = [Errno::EIO, Errno::EBADMSG, Errno::EUCLEAN];

/// Whether a RocksDB message contains the C library's text for this error.
fn mentions(detail: &str, errno: Errno) -> bool {
    let message = io::Error::from(errno).to_string();
    let text = message.split(" (os error").next().unwrap_or(&message);
    detail.contains(text)
}

/// The effective user's name, or its ID if it has none.
fn user() -> String {
    let id = Uid::effective();
    match User::from_uid(id) {
        Ok(Some(user)) => format!("`{}`", user.name),
        _ => format!("ID {id}"),
    }
}

/// Whether a RocksDB message indicates a full disk: it contains the system's text for ENOSPC or EDQUOT, or RocksDB's
/// own text after an earlier failure.
fn is_full(detail: &str) -> bool {
    [
        "No space left on device",
        "Disk quota exceeded",
        "NoSpace",
        "SpaceLimit",
    ]
    .iter()
    .any(|pattern| detail.contains(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permission_error_includes_user_path_and_remedy() {
        let denied = io::Error::from(io::ErrorKind::PermissionDenied);
        let message = DiskError::system(
            "creating the directory",
            Path::new("/var/lib/leasehold"),
            &denied,
        )
        .to_string();
        let prefix = format!("user {} cannot write to /var/lib/leasehold; ", user());
        assert!(
            message.starts_with(&prefix) && message.contains("chown"),
            "{message}"
        );
    }
}

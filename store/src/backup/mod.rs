//! Backups of a running node: their content, their schedule, and the directory that holds them.

mod content;
mod directory;
mod history;
mod schedule;
mod space;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use leasehold_store_formats::export::ExportError;

pub(crate) use content::encode;
#[cfg(test)]
pub(crate) use history::HistoryBackup;
pub use schedule::BackupHealth;
pub(crate) use schedule::Schedule;

/// `[backup]` in the node file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    pub dir: PathBuf,
    pub every: Duration,
    /// How many backups are kept.
    pub copies: usize,
    /// Whether the lease history is copied to the directory too.
    pub history: bool,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("the node is stopping")]
    Stopped,
    #[error("this node has not joined a cluster yet")]
    NotJoined,
    #[error("cannot read the node's data: {0}")]
    Read(String),
    #[error("{}: {source}", path.display())]
    Directory { path: PathBuf, source: io::Error },
    #[error("the disk of {} is too full; free up space, or choose another `folder`", dir.display())]
    NoSpace { dir: PathBuf },
    #[error("the leases were saved, but not their history: {0}")]
    History(Box<Self>),
    #[error(transparent)]
    File(#[from] ExportError),
}

impl BackupError {
    fn unreadable(error: impl std::error::Error) -> Self {
        Self::Read(error.to_string())
    }
}

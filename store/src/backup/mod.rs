//! Backups of a running node: their content, their schedule, and the directory that holds them.

mod content;
mod directory;
mod schedule;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use leasehold_store_formats::export::ExportError;

pub(crate) use content::encode;
pub use schedule::BackupHealth;
pub(crate) use schedule::Schedule;

/// `[backup]` in the node file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    pub dir: PathBuf,
    pub every: Duration,
    /// How many backups are kept.
    pub copies: usize,
    /// Whether they include the lease history.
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
    #[error("it would leave less than {} MiB free on the disk of {}", reserve >> 20, dir.display())]
    NoSpace { dir: PathBuf, reserve: u64 },
    #[error(transparent)]
    File(#[from] ExportError),
}

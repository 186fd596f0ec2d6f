//! The `[history]` section of a store node file, and why a history cannot be opened with it.

use std::path::PathBuf;
use std::time::Duration;

use leasehold_store_raft::rocks::DiskError;

/// Where a node keeps its history, and for how long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryConfig {
    /// The database directory.
    pub dir: PathBuf,
    /// Retention period.
    pub keep: Duration,
    /// Optional output of each change as a JSON line.
    pub lines: Option<LinesConfig>,
}

/// Settings for the JSON lines output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinesConfig {
    pub to: LinesTarget,
    /// Path to a secret. If set, client identifiers are replaced with keyed hashes.
    pub hash_key: Option<PathBuf>,
}

/// The destination of the JSON lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinesTarget {
    /// Append to this file.
    File(PathBuf),
    /// Send to this local syslog socket.
    Syslog(PathBuf),
}

/// Why a history cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error(transparent)]
    Disk(DiskError),
    #[error(
        "{0}; move that directory aside so that the node fetches the lease history from the other nodes"
    )]
    Damaged(DiskError),
    /// The hash key is unusable.
    #[error(
        "cannot use {} as `hash_key` under [history]: {detail}; generate a key with `openssl rand -hex 32`",
        path.display()
    )]
    Key { path: PathBuf, detail: String },
}

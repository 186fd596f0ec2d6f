//! Errors of the Raft adapter.
//!
//! [`ProposeError`] distinguishes commands that were definitely not committed from those that may have been.

use std::path::PathBuf;

use leasehold_store_core::row::RowError;

use crate::config::NodeAddress;
use crate::log::check::LogDamage;
use crate::rocks::DiskError;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Disk(DiskError),
    /// A database has lost acknowledged data, so the node must not vote.
    #[error(
        "{0}; this node cannot vote safely. Start it with --rejoin to set its data aside and fetch a full \
         copy from the other nodes"
    )]
    Damaged(#[from] LogDamage),
    /// An administrator has removed this node.
    #[error(
        "this node was removed from the store; disable its service. To add it back, join it again with a token \
         for its name and start it with --rejoin. With an offline CA, issue a new certificate, start it with --rejoin \
         and run `leasehold nodes add`"
    )]
    Removed,
    /// Rejoining would set aside data that the other nodes may be unable to resupply.
    #[error(
        "--rejoin made no changes: no other store node is a leader with quorum, so this node's data may \
         still be needed. Start the other nodes first. If none are left, save the data with `leasehold \
         store-export`, start this node with an empty data directory, and run `leasehold recover EXPORT`"
    )]
    DataStillNeeded,
    /// Another process of this node is running.
    #[error(
        "data directory {} is in use by a running store node. If that node is {name}, stop it first; \
         otherwise correct `data` in the node file of {name}",
        path.display()
    )]
    AlreadyRunning { name: String, path: PathBuf },
    /// The stored rows cannot be loaded.
    #[error(
        "cannot load the state database: {0}. If a newer version wrote it, run that version. Otherwise \
         start this node with --rejoin to set its data aside and fetch a full copy from the other nodes"
    )]
    Restore(#[from] RowError),
    #[error("invalid configuration: {0}")]
    Config(String),
    /// Generating the Raft ID failed.
    #[error("cannot get random numbers from the kernel: {0}")]
    Random(String),
    #[error("cannot start Raft: {0}")]
    Raft(String),
}

impl From<DiskError> for StartError {
    fn from(error: DiskError) -> Self {
        match error {
            DiskError::Damaged { path, key, detail } => Self::Damaged(LogDamage {
                path,
                what: format!("{key}: {detail}"),
            }),
            error => Self::Disk(error),
        }
    }
}

/// Why a proposal failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Definitely not appended. Retry on the leader.
    #[error("not the leader{}", leader.as_ref().map_or_else(String::new, |leader| format!("; the leader is {leader}")))]
    NotLeader { leader: Option<NodeAddress> },
    /// May have been committed, or may still be. Retry with the same sequence numbers.
    #[error("the leader changed; the request may or may not have been committed")]
    Unknown,
    /// Exceeds the entry size limit. Definitely not appended.
    #[error("a proposal of {bytes} bytes exceeds the limit of {limit}")]
    TooLarge { bytes: usize, limit: usize },
    /// The node is stopping. It is unknown whether the command was committed.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

/// Why this node cannot do a linearizable read now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Retry on the leader.
    #[error("not the leader{}", leader.as_ref().map_or_else(String::new, |leader| format!("; the leader is {leader}")))]
    NotLeader { leader: Option<NodeAddress> },
    #[error("too few store nodes are reachable: {0}")]
    NoQuorum(String),
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

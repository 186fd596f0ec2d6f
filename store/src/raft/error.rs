//! The errors that the rest of the crate gets from Raft.
//!
//! Owns: the errors at this boundary, with one enum for each kind of call. Does not know: openraft's types. Invariant:
//! [`ProposeError`] tells a command that certainly was not committed from one that may have been.

use std::path::PathBuf;

use super::config::NodeAddress;
use super::log_check::LogDamage;
use crate::rocks::DiskError;
use leasehold_store_core::row::RowError;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The log lacks what this node has acknowledged, so the node must not vote with it.
    #[error(
        "{0}; this node cannot vote safely. Start it with --rejoin to set its data aside and fetch a full \
         copy from the other nodes"
    )]
    Damaged(#[from] LogDamage),
    /// An administrator has removed this node.
    #[error(
        "this node was removed from the store; disable its service. To add it back, start it with --rejoin \
         and run `leasehold admin nodes add`"
    )]
    Removed,
    /// The data would be set aside, and the others may not be able to send it again.
    #[error(
        "--rejoin made no changes: no other store node is a leader with quorum, so this node's data may \
         still be needed. Start the other nodes first. If none are left, restore the cluster from an export \
         of this data directory or from a backup (see docs/guides/recovery.md)"
    )]
    Needed,
    /// Another process of this node is running.
    #[error(
        "data directory {} is in use by a running store node. If that node is {name}, stop it first; \
         otherwise correct `data` in the node file of {name}",
        path.display()
    )]
    Running {
        /// This node's name.
        name: String,
        /// The data folder.
        path: PathBuf,
    },
    /// No state machine can be made of the rows.
    #[error(
        "cannot load the state database: {0}. If a newer version wrote it, run that version. Otherwise \
         start this node with --rejoin to set its data aside and fetch a full copy from the other nodes"
    )]
    Restore(#[from] RowError),
    /// The configuration contradicts itself.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// The system gave no random number for the Raft id.
    #[error("cannot get random numbers from the kernel: {0}")]
    Random(String),
    /// openraft refuses to start.
    #[error("cannot start Raft: {0}")]
    Raft(String),
}

/// Why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// It certainly was not appended. Ask the leader.
    #[error("not the leader{}", leader.as_ref().map_or_else(String::new, |leader| format!("; the leader is {leader}")))]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<NodeAddress>,
    },
    /// It may have been committed, or may yet be: ask again with the same numbers.
    #[error("the leader changed; the request may or may not have been committed")]
    Unknown,
    /// It is larger than an entry may be, and certainly was not appended.
    #[error("a proposal of {bytes} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// Bytes proposed.
        bytes: usize,
        /// Bytes allowed.
        limit: usize,
    },
    /// The node is stopping. It is unknown whether the command was committed.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

/// Why this node cannot do a linearizable read now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// This node does not lead. Ask the leader.
    #[error("not the leader{}", leader.as_ref().map_or_else(String::new, |leader| format!("; the leader is {leader}")))]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<NodeAddress>,
    },
    /// Too few nodes answered.
    #[error("too few store nodes are reachable: {0}")]
    NoQuorum(String),
    /// The node stops.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

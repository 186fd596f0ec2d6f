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
        "{0}; this node does not vote with such a log: start it with --rejoin, which sets the folder aside and fetches everything from the others"
    )]
    Damaged(#[from] LogDamage),
    /// An administrator has removed this node.
    #[error(
        "this node was removed from the store, and does nothing any more: disable its service. To bring it back, start it with --rejoin, and run `leasehold admin nodes add`"
    )]
    Removed,
    /// The data would be set aside, and the others may not be able to send it again.
    #[error(
        "--rejoin has changed nothing: no other store node leads with a majority, so this node's data may be needed. Start the other nodes first. If there are none, or they are lost, found the cluster anew from an export of this folder or from a backup (docs/operations/lost-quorum.md)"
    )]
    Needed,
    /// Another process of this node is running.
    #[error("a store node runs on the data folder {} already: if it is {name}, stop it first; else `data` in {name}'s configuration is wrong, and names another node's folder", path.display())]
    Running {
        /// This node's name.
        name: String,
        /// The data folder.
        path: PathBuf,
    },
    /// No state machine can be made of the rows.
    #[error(
        "the copy of the state cannot be loaded: {0}; if a newer version wrote it, start that one; else start this node with --rejoin, which sets the folder aside and fetches everything from the others"
    )]
    Restore(#[from] RowError),
    /// The configuration contradicts itself.
    #[error("configuration: {0}")]
    Config(String),
    /// The system gave no random number for the Raft id.
    #[error("the system gives no random numbers: {0}")]
    Random(String),
    /// openraft refuses to start.
    #[error("Raft does not start: {0}")]
    Raft(String),
}

/// Why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// It certainly was not appended. Ask the leader.
    #[error("not the leader{}", leader.as_ref().map_or_else(String::new, |leader| format!("; that is {leader}")))]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<NodeAddress>,
    },
    /// It may have been committed, or may yet be: ask again with the same numbers.
    #[error("the leader changed meanwhile; whether this was committed is unknown")]
    Unknown,
    /// It is larger than an entry may be, and certainly was not appended.
    #[error("a proposal of {bytes} bytes is larger than {limit}")]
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
    #[error("not the leader{}", leader.as_ref().map_or_else(String::new, |leader| format!("; that is {leader}")))]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<NodeAddress>,
    },
    /// Too few nodes answered.
    #[error("too few store nodes answer: {0}")]
    NoQuorum(String),
    /// The node stops.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

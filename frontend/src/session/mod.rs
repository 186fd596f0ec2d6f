//! The session with the store: one gRPC stream to its leader, kept up for as long as the process lives.
//!
//! Owns finding the leader, connecting, noticing that a peer is dead, and converting wire messages into checked types
//! and back, all in tokio tasks. Does not know what the messages mean: it carries them, in order, between the store and
//! the packet thread, which runs the engine. In: the engine's messages, through a [`Line`]. Out: [`FromSession`]
//! through a bounded [`Inbox`], and the [`SessionState`] for people.
//!
//! Invariants:
//!
//! - A [`Line`] belongs to one connection, so nothing meant for an old connection reaches a new one.
//! - The packet thread never waits for this side.
//! - Nothing is dropped on the way in. If the inbox is full, the stream is not read, and HTTP/2's windows make the
//!   store wait.
//! - No numbered message is lost on the way out. A full line ends the connection, and the engine sends each unanswered
//!   batch again on the next one.
//!
//! Source: docs/design/safety.md#message-ordering.

mod addresses;
mod line;
mod search;
mod talk;
mod task;

#[cfg(test)]
pub(crate) mod tests;

use leasehold_proto::tls::Security;
use leasehold_proto::v1::ProcessInfo;
use leasehold_proto::words::Epoch;
use tokio::sync::watch;

pub use line::{FromSession, INBOX_MESSAGES_MAX, Inbox, LINE_MESSAGES_MAX, Line, LineError, inbox};
pub use task::keep;

/// The settings of the session.
#[derive(Debug, Clone)]
pub struct SessionConfig {
    /// The cluster's name, as in all its certificates.
    pub cluster: String,
    /// Store nodes as `HOST:PORT` or `[IPV6]:PORT`, at least one. Other nodes are tried only if an authenticated node
    /// names them.
    pub stores: Vec<String>,
    /// How connections are protected.
    pub security: Security,
    /// The latest counts and problems of the packet thread, which heartbeats carry.
    pub report: watch::Receiver<ProcessInfo>,
}

/// The state of the session, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionState {
    /// No store node has accepted the session. The frontend serves with the leases and ranges that it has.
    Searching {
        /// What went wrong at the last attempt; `None` before the first one ended.
        problem: Option<String>,
    },
    /// The store's leader has accepted the session.
    Connected {
        /// The leader's address.
        address: String,
        /// The session's number.
        epoch: Epoch,
    },
}

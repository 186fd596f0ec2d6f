//! Maintains the gRPC session stream to the store's leader.
//!
//! Tokio tasks find the leader, detect dead connections and convert between wire messages and validated types,
//! without interpreting them. The packet thread sends through a [`StoreSender`] and receives [`FromSession`] events,
//! in order, through a bounded [`Inbox`]. [`SessionState`] is published for status output.
//!
//! Invariants:
//!
//! - A [`StoreSender`] belongs to one connection, so messages for an old connection never reach a new one.
//! - The packet thread never blocks on the session.
//! - Incoming messages are never dropped. While the inbox is full, the stream is not read and HTTP/2 flow control
//!   stalls the store.
//! - Outgoing batches are never lost. A full send queue closes the connection, and the engine resends unacknowledged
//!   batches on the next one.
//!
//! See docs/design/safety.md#message-ordering.

mod addresses;
mod connection;
mod queues;
mod search;
mod task;

#[cfg(test)]
pub(crate) mod tests;

use leasehold_proto::types::Epoch;
use leasehold_proto::v1::ProcessInfo;
use leasehold_proto_grpc::tls::Security;
use tokio::sync::watch;

pub use queues::{FromSession, INBOX_MESSAGES_MAX, Inbox, SEND_QUEUE_MAX, SendError, StoreSender, inbox};
pub use task::maintain;

#[derive(Debug, Clone)]
pub struct SessionConfig {
    /// The cluster's name, as in all its certificates.
    pub cluster: String,
    /// Store nodes as `HOST:PORT` or `[IPV6]:PORT`, at least one. Other nodes are tried only if an authenticated node
    /// advertises them.
    pub stores: Vec<String>,
    pub security: Security,
    /// The packet thread's latest counters and problems, sent with heartbeats.
    pub report: watch::Receiver<ProcessInfo>,
}

/// The connection state, for status output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionState {
    /// No store node has accepted the session. The frontend serves with the leases and ranges that it has.
    Searching {
        /// The latest errors; `None` until the first attempt has ended.
        problem: Option<String>,
    },
    /// The store's leader has accepted the session.
    Connected {
        /// The leader's address.
        address: String,
        epoch: Epoch,
    },
}

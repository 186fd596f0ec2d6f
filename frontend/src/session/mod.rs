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
mod state;
mod task;

#[cfg(test)]
pub(crate) mod tests;

pub use queues::{
    FromSession, INBOX_MESSAGES_MAX, Inbox, SEND_QUEUE_MAX, SendError, StoreSender, inbox,
};
pub use state::{SessionConfig, SessionState};
pub use task::maintain;

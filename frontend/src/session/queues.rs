//! The bounded queues between the packet thread and the session task.
//!
//! The packet thread never blocks: [`StoreSender::send`] and the inbox's `try_recv` return immediately. The inbox
//! preserves order, with [`FromSession::Connected`] before a connection's first message and
//! [`FromSession::Disconnected`] after its last. Each entry wakes the packet thread.

use leasehold_frontend_core::engine::PreparedNetwork;
use leasehold_model::session::{FromStore, ToStore};
use tokio::sync::{mpsc, oneshot};

use crate::io::Waker;

/// Inbox capacity. Small, because a load chunk is tens of kilobytes and the backlog can stay in the store.
pub const INBOX_MESSAGES_MAX: usize = 64;

/// Send queue capacity. Exceeds the engine's largest burst: batches in flight are limited, and the rest are
/// heartbeats and lookups, a few thousand during a busy startup.
pub const SEND_QUEUE_MAX: usize = 8_192;

/// An event from the session task to the packet thread.
#[derive(Debug)]
pub enum FromSession {
    /// A store node accepted the connection. Hello must be sent through this sender.
    Connected(StoreSender),
    /// The indexes for the network in the next message.
    Network(PreparedNetwork),
    Message(FromStore),
    /// The connection and its sender are closed.
    Disconnected,
}

/// The packet thread's end of one connection to the store. Dropping it closes the connection.
#[derive(Debug)]
pub struct StoreSender {
    queue: mpsc::Sender<ToStore>,
    /// Signals the session task when dropped.
    _close_guard: oneshot::Sender<()>,
}

/// Why a message could not be queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The store is not keeping up. Drop the sender and resend on the next connection.
    #[error("{SEND_QUEUE_MAX} messages are already queued for the store")]
    Full,
    /// The connection is closed; [`FromSession::Disconnected`] will follow.
    #[error("the connection to the store was lost")]
    Broken,
}

impl StoreSender {
    /// Queues a message for the store without blocking. Fails if the queue is full or closed.
    pub fn send(&self, message: ToStore) -> Result<(), SendError> {
        self.queue.try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => SendError::Full,
            mpsc::error::TrySendError::Closed(_) => SendError::Broken,
        })
    }
}

/// The session task's end of a [`StoreSender`].
#[derive(Debug)]
pub(super) struct OutgoingQueue {
    pub(super) queue: mpsc::Receiver<ToStore>,
    /// Resolves when the packet thread drops the sender.
    pub(super) closed: oneshot::Receiver<()>,
}

pub(super) fn send_queue() -> (StoreSender, OutgoingQueue) {
    let (sender, queue) = mpsc::channel(SEND_QUEUE_MAX);
    let (close_guard, closed) = oneshot::channel();
    (
        StoreSender {
            queue: sender,
            _close_guard: close_guard,
        },
        OutgoingQueue { queue, closed },
    )
}

/// Sends events to the packet thread. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Inbox {
    queue: mpsc::Sender<FromSession>,
    waker: Waker,
}

/// The packet thread has exited, so the session can end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the packet thread has exited")]
pub(super) struct PacketThreadGone;

/// Creates an inbox and its receiver. `waker` must wake the packet thread.
#[must_use]
pub fn inbox(waker: Waker) -> (Inbox, mpsc::Receiver<FromSession>) {
    let (queue, receiver) = mpsc::channel(INBOX_MESSAGES_MAX);
    (Inbox { queue, waker }, receiver)
}

impl Inbox {
    /// Sends an event to the packet thread, waiting for capacity.
    pub(super) async fn send(&self, event: FromSession) -> Result<(), PacketThreadGone> {
        self.queue.send(event).await.map_err(|_| PacketThreadGone)?;
        self.waker.wake();
        Ok(())
    }
}

//! The bounded queue between the session manager and one connection's gRPC stream.
//!
//! Enqueueing never waits, because the replica's lock is held. The queue is bounded by both messages and records, and
//! a reader that exceeds either limit is disconnected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};

use futures::stream::{self, Stream};
use leasehold_model::session::{FromStore, StreamEncoder};
use leasehold_proto::v1;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Maximum number of queued messages per connection.
const MESSAGES_MAX: usize = 4096;
/// Maximum number of records (events, leases, ranges) in those messages. A record is a few hundred bytes.
const RECORDS_MAX: usize = 262_144;
/// Loading pauses when the queue reaches either limit divided by this.
const PAUSE_DIVISOR: usize = 8;

/// State shared by both ends.
#[derive(Debug, Default)]
pub(crate) struct QueueState {
    /// The level in the frontend's Hello.
    pub(crate) level: AtomicU32,
    /// Records queued.
    records: AtomicUsize,
    /// Whether the session manager has been asked to pause.
    paused: AtomicBool,
    /// Ends the stream immediately because the reader was too slow.
    abort: CancellationToken,
    /// The session manager has closed the connection, so nothing more is read from it.
    pub(crate) closed: CancellationToken,
    /// Notified when an outcome arrives, which may allow reading more messages.
    pub(crate) progress: Notify,
}

/// The session manager's end.
#[derive(Debug)]
pub(crate) struct Outbound {
    sender: mpsc::Sender<FromStore>,
    pub(crate) state: Arc<QueueState>,
}

/// The result of adding a message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PushResult {
    Queued,
    /// Queued, but the reader is behind, so loading should pause.
    Pause,
    /// The reader is too slow or has disconnected.
    Lost {
        slow: bool,
    },
}

/// The stream's end.
#[derive(Debug)]
pub(crate) struct Queue {
    receiver: mpsc::Receiver<FromStore>,
    encoder: StreamEncoder,
    pub(crate) state: Arc<QueueState>,
}

pub(crate) fn outbound() -> (Outbound, Queue) {
    let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
    let state = Arc::new(QueueState::default());
    (
        Outbound {
            sender,
            state: Arc::clone(&state),
        },
        Queue {
            receiver,
            encoder: StreamEncoder::default(),
            state,
        },
    )
}

impl Outbound {
    pub(crate) fn push(&self, message: FromStore) -> PushResult {
        let records = records(&message);
        let queued = self.state.records.fetch_add(records, Ordering::Relaxed);

        // An empty queue accepts a message of any size, or a large one could never be sent.
        let full = queued > 0 && queued.saturating_add(records) > RECORDS_MAX;
        match self.sender.try_send(message) {
            Err(mpsc::error::TrySendError::Closed(_)) => return PushResult::Lost { slow: false },
            Err(mpsc::error::TrySendError::Full(_)) => return self.abort(),
            Ok(()) if full => return self.abort(),
            Ok(()) => {}
        }

        let waiting = MESSAGES_MAX - self.sender.capacity();
        let behind = waiting > MESSAGES_MAX / PAUSE_DIVISOR || queued > RECORDS_MAX / PAUSE_DIVISOR;
        if behind && !self.state.paused.swap(true, Ordering::Relaxed) {
            return PushResult::Pause;
        }
        PushResult::Queued
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.state.paused.load(Ordering::Relaxed)
    }

    fn abort(&self) -> PushResult {
        self.state.abort.cancel();
        PushResult::Lost { slow: true }
    }
}

impl Drop for Outbound {
    fn drop(&mut self) {
        self.state.closed.cancel();
        self.state.progress.notify_waiters();
    }
}

impl Queue {
    /// Converts the queue into the response stream. `resume` is called when a lagging reader has caught up.
    pub(crate) fn into_stream(
        self,
        resume: impl Fn() + Send + 'static,
    ) -> impl Stream<Item = Result<v1::StoreMessage, Status>> + Send + 'static {
        stream::unfold(Some((self, resume)), |state| async move {
            let (mut queue, resume) = state?;
            let abort = queue.state.abort.clone();
            let message = tokio::select! {
                biased;
                () = abort.cancelled() => {
                    let status = Status::resource_exhausted("the session's stream was read too slowly");
                    return Some((Err(status), None));
                }
                message = queue.receiver.recv() => message?,
            };
            queue.on_dequeue(&message, &resume);

            let level = queue.state.level.load(Ordering::Relaxed);
            let encoded = queue.encoder.encode(&message, level);
            Some((Ok(encoded), Some((queue, resume))))
        })
    }

    fn on_dequeue(&self, message: &FromStore, resume: &impl Fn()) {
        let records = records(message);
        let left = self
            .state
            .records
            .fetch_sub(records, Ordering::Relaxed)
            .saturating_sub(records);

        let caught_up = self.receiver.len() <= MESSAGES_MAX / PAUSE_DIVISOR / 2
            && left <= RECORDS_MAX / PAUSE_DIVISOR / 2;
        if caught_up && self.state.paused.swap(false, Ordering::Relaxed) {
            resume();
        }
    }
}

fn records(message: &FromStore) -> usize {
    match message {
        FromStore::Load(chunk) => {
            chunk.leases.len() + chunk.ranges.len() + chunk.registrations.len() + chunk.hosts.len()
        }
        FromStore::Entry(entry) => entry.events.len(),
        FromStore::ClientLeases { leases, .. } => leases.len(),
        FromStore::QueryResults(results) => results.len(),
        FromStore::Welcome(_)
        | FromStore::Refused(_)
        | FromStore::JournalRequest(_)
        | FromStore::HeartbeatAck { .. }
        | FromStore::Liveness(_)
        | FromStore::Traces(_)
        | FromStore::UnservedSearch(_)
        | FromStore::Inquire(_)
        | FromStore::Referral(_)
        | FromStore::Denied(_) => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt;
    use leasehold_proto::types::LogIndex;

    fn heartbeat() -> FromStore {
        FromStore::HeartbeatAck {
            log_index: LogIndex(1),
            successor_ended: false,
        }
    }

    #[tokio::test]
    async fn slow_reader_is_paused_then_disconnected() {
        let (outbound, queue) = outbound();
        let results: Vec<PushResult> = (0..=MESSAGES_MAX)
            .map(|_| outbound.push(heartbeat()))
            .collect();
        assert_eq!(
            results.iter().filter(|p| **p == PushResult::Pause).count(),
            1,
            "paused only once"
        );
        assert_eq!(results.last(), Some(&PushResult::Lost { slow: true }));
        let mut stream = Box::pin(queue.into_stream(|| {}));
        let ended = stream.next().await.unwrap().unwrap_err();
        assert_eq!(ended.code(), tonic::Code::ResourceExhausted);
        assert!(stream.next().await.is_none());
    }

    #[tokio::test]
    async fn caught_up_reader_is_resumed_and_closed_queue_is_drained() {
        let (outbound, queue) = outbound();
        let state = Arc::clone(&queue.state);
        for _ in 0..MESSAGES_MAX / 2 {
            outbound.push(heartbeat());
        }
        let resumed = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&resumed);
        let mut stream = Box::pin(queue.into_stream(move || {
            counter.fetch_add(1, Ordering::Relaxed);
        }));
        drop(outbound);
        assert!(state.closed.is_cancelled());
        let mut received = 0;
        while let Some(message) = stream.next().await {
            message.unwrap();
            received += 1;
        }
        assert_eq!(
            (received, resumed.load(Ordering::Relaxed)),
            (MESSAGES_MAX / 2, 1)
        );
    }

    #[test]
    fn dropped_reader_is_not_reported_as_slow() {
        let (outbound, queue) = outbound();
        drop(queue);
        assert_eq!(outbound.push(heartbeat()), PushResult::Lost { slow: false });
    }
}

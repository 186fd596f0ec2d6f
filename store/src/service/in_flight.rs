//! Per-frontend limits on session streams and pending batch bytes, across all connections.
//!
//! At the stream limit, a new stream evicts the oldest. Batches from closed connections still count, so reconnecting
//! does not let a frontend queue more.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use leasehold_model::session::SessionBatch;
use leasehold_proto::types::FrontendId;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Maximum number of session streams per frontend. Several are needed because an earlier process may still be
/// reporting its promises.
const STREAMS_MAX: usize = 8;
/// Limit on one frontend's pending batches. The message that crosses it is still accepted.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// Interval between log messages about a frontend awaiting admission, which retries every second or two.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of waiting frontends tracked for those messages.
const NAMES_MAX: usize = 256;

/// Open streams and pending batches, by frontend.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    frontends: Mutex<BTreeMap<FrontendId, Frontend>>,
    /// When each frontend awaiting admission was last logged.
    waiting: Mutex<BTreeMap<FrontendId, Instant>>,
}

#[derive(Debug, Default)]
struct Frontend {
    next: u64,
    streams: BTreeMap<u64, CancellationToken>,
    /// Batches passed to the session manager, with their sizes. The last strong reference is dropped once a batch is
    /// in an entry or discarded.
    waiting: VecDeque<(Weak<SessionBatch>, usize)>,
}

impl Frontend {
    fn waiting(&mut self) -> usize {
        self.waiting.retain(|(batch, _)| batch.strong_count() > 0);
        self.waiting.iter().map(|(_, bytes)| bytes).sum()
    }
}

/// Permit for one session stream, released on drop.
#[derive(Debug)]
pub(super) struct StreamPermit {
    tracker: Arc<InFlight>,
    frontend: FrontendId,
    number: u64,
    /// Cancelled when a newer stream evicts this one.
    pub(super) evicted: CancellationToken,
}

impl InFlight {
    pub(super) fn enter(self: &Arc<Self>, frontend: &FrontendId) -> StreamPermit {
        let mut frontends = self.frontends.lock();
        let entry = frontends.entry(frontend.clone()).or_default();
        if entry.streams.len() >= STREAMS_MAX
            && let Some((_, oldest)) = entry.streams.pop_first()
        {
            // Log reference: A frontend has more than eight streams, so the oldest was closed. If this repeats,
            // look for several processes using one certificate, or a firewall that drops connections.
            tracing::warn!(event = "session_streams_exceeded", %frontend, streams = STREAMS_MAX, "a frontend has too many session streams: closing the oldest");
            oldest.cancel();
        }

        let number = entry.next;
        let evicted = CancellationToken::new();
        entry.next += 1;
        entry.streams.insert(number, evicted.clone());
        drop(frontends);
        StreamPermit {
            tracker: Arc::clone(self),
            frontend: frontend.clone(),
            number,
            evicted,
        }
    }

    /// Whether it is time to log (again) that a frontend is waiting.
    pub(super) fn should_log(&self, frontend: &FrontendId, now: Instant) -> bool {
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, logged_at| now.saturating_duration_since(*logged_at) < LOG_INTERVAL);
        let is_new = waiting.len() < NAMES_MAX && !waiting.contains_key(frontend);
        if is_new {
            waiting.insert(frontend.clone(), now);
        }
        is_new
    }
}

impl StreamPermit {
    /// Accounts for a batch passed to the session manager.
    pub(super) fn track(&self, batch: &Arc<SessionBatch>, bytes: usize) {
        if let Some(entry) = self.tracker.frontends.lock().get_mut(&self.frontend) {
            entry.waiting.push_back((Arc::downgrade(batch), bytes));
        }
    }

    /// Whether reading from this frontend must pause.
    pub(super) fn is_full(&self) -> bool {
        let mut frontends = self.tracker.frontends.lock();
        frontends
            .get_mut(&self.frontend)
            .is_some_and(|entry| entry.waiting() > WAITING_BYTES_MAX)
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut frontends = self.tracker.frontends.lock();
        if let Some(entry) = frontends.get_mut(&self.frontend) {
            entry.streams.remove(&self.number);
            if entry.streams.is_empty() && entry.waiting() == 0 {
                frontends.remove(&self.frontend);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::types::{Epoch, LogIndex, UpdateSeq};

    fn batch() -> Arc<SessionBatch> {
        Arc::new(SessionBatch {
            epoch: Epoch(1),
            sequence: UpdateSeq(1),
            updates: Vec::new(),
            requests: Vec::new(),
            returned: Vec::new(),
            acked_index: LogIndex(0),
            closing: false,
            registrations: Vec::new(),
            fixed: Vec::new(),
            handover: None,
            nonce: 0,
            working_set_version: 0,
        })
    }

    // Covers SEC-11.
    #[test]
    fn stream_limit_evicts_only_the_frontends_oldest() {
        let tracker = Arc::new(InFlight::default());
        let a = FrontendId::new("fe-a").unwrap();
        let b = FrontendId::new("fe-b").unwrap();
        let other = tracker.enter(&b);
        let permits: Vec<StreamPermit> = (0..STREAMS_MAX + 2).map(|_| tracker.enter(&a)).collect();
        let evicted: Vec<bool> = permits.iter().map(|p| p.evicted.is_cancelled()).collect();
        assert_eq!(evicted.iter().filter(|evicted| **evicted).count(), 2);
        assert!(evicted[0] && evicted[1] && !other.evicted.is_cancelled());
        drop((permits, other));
        assert!(tracker.frontends.lock().is_empty());
    }

    #[test]
    fn waiting_frontend_is_logged_once_a_minute() {
        let tracker = InFlight::default();
        let a = FrontendId::new("fe-a").unwrap();
        let b = FrontendId::new("fe-b").unwrap();
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        assert!(tracker.should_log(&a, at(0)) && tracker.should_log(&b, at(1)));
        assert!(!tracker.should_log(&a, at(59)) && tracker.should_log(&a, at(60)));
    }

    // Covers SEC-11.
    #[test]
    fn pending_batches_count_after_disconnection() {
        let tracker = Arc::new(InFlight::default());
        let a = FrontendId::new("fe-a").unwrap();
        let first = batch();
        let second = batch();
        let permit = tracker.enter(&a);
        permit.track(&first, WAITING_BYTES_MAX);
        assert!(!permit.is_full());
        drop(permit);
        let again = tracker.enter(&a);
        again.track(&second, 1);
        assert!(again.is_full() && !tracker.enter(&FrontendId::new("fe-b").unwrap()).is_full());
        drop(first);
        assert!(!again.is_full());
    }
}

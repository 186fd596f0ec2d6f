//! What each frontend has under way on this node, over all its connections. This is bounded.
//!
//! Owns: how many session streams one frontend has (a new one ends the oldest), and how many octets of its batches wait
//! for an entry, those of ended connections included. Does not know: what batches say. Invariant: a frontend that
//! connects, sends and disconnects again and again has no more waiting than one that stays connected.

use leasehold_proto::session::SessionBatch;
use leasehold_proto::words::FrontendId;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// The most session streams of one frontend. Why more than one: an earlier process may still be telling what it
/// promised.
const STREAMS_MAX: usize = 8;
/// The most octets of one frontend's batches that may wait. The message that exceeds the bound is still taken.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// How often it is logged that a frontend waits to be admitted. Such a frontend asks every second or two.
const SAY_EACH: Duration = Duration::from_secs(60);
/// The most waiting frontends that are remembered for these log lines.
const NAMES_MAX: usize = 256;

/// All frontends that have anything under way.
#[derive(Debug, Default)]
pub(super) struct UnderWay {
    frontends: Mutex<BTreeMap<FrontendId, Frontend>>,
    /// Frontends that wait to be admitted, and when this was last logged.
    waiting: Mutex<BTreeMap<FrontendId, Instant>>,
}

#[derive(Debug, Default)]
struct Frontend {
    next: u64,
    streams: BTreeMap<u64, CancellationToken>,
    /// Batches that were passed to the hub, and their octets. Once a batch is in an entry or given up, nothing refers
    /// to it any more.
    waiting: VecDeque<(Weak<SessionBatch>, usize)>,
}

impl Frontend {
    /// Octets that still wait.
    fn waiting(&mut self) -> usize {
        self.waiting.retain(|(batch, _)| batch.strong_count() > 0);
        self.waiting.iter().map(|(_, octets)| octets).sum()
    }
}

/// The place of one session stream. It becomes free when this is dropped.
#[derive(Debug)]
pub(super) struct StreamPlace {
    all: Arc<UnderWay>,
    frontend: FrontendId,
    number: u64,
    /// Cancelled when a newer stream needs the place.
    pub(super) taken_away: CancellationToken,
}

impl UnderWay {
    pub(super) fn enter(self: &Arc<Self>, frontend: &FrontendId) -> StreamPlace {
        let mut frontends = self.frontends();
        let own = frontends.entry(frontend.clone()).or_default();
        if own.streams.len() >= STREAMS_MAX
            && let Some((_, oldest)) = own.streams.pop_first()
        {
            // Log reference: A frontend has more than eight streams, so the oldest was closed. If this repeats,
            // look for several processes using one certificate, or a firewall that drops connections.
            tracing::warn!(event = "session_streams_exceeded", %frontend, streams = STREAMS_MAX, "a frontend has too many session streams: closing the oldest");
            oldest.cancel();
        }
        let (number, taken_away) = (own.next, CancellationToken::new());
        own.next += 1;
        own.streams.insert(number, taken_away.clone());
        drop(frontends);
        StreamPlace { all: Arc::clone(self), frontend: frontend.clone(), number, taken_away }
    }

    /// Whether it is time to log (again) that a frontend is waiting.
    pub(super) fn is_to_be_told(&self, frontend: &FrontendId, now: Instant) -> bool {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.retain(|_, said| now.saturating_duration_since(*said) < SAY_EACH);
        let is_new = waiting.len() < NAMES_MAX && !waiting.contains_key(frontend);
        if is_new {
            waiting.insert(frontend.clone(), now);
        }
        is_new
    }

    fn frontends(&self) -> MutexGuard<'_, BTreeMap<FrontendId, Frontend>> {
        // No panic leaves the table half changed.
        self.frontends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StreamPlace {
    /// Notes a batch that was passed to the hub.
    pub(super) fn note(&self, batch: &Arc<SessionBatch>, octets: usize) {
        if let Some(own) = self.all.frontends().get_mut(&self.frontend) {
            own.waiting.push_back((Arc::downgrade(batch), octets));
        }
    }

    /// Whether so much waits that nothing more is read from this frontend for now.
    pub(super) fn is_full(&self) -> bool {
        let mut frontends = self.all.frontends();
        frontends.get_mut(&self.frontend).is_some_and(|own| own.waiting() > WAITING_BYTES_MAX)
    }
}

impl Drop for StreamPlace {
    fn drop(&mut self) {
        let mut frontends = self.all.frontends();
        if let Some(own) = frontends.get_mut(&self.frontend) {
            own.streams.remove(&self.number);
            if own.streams.is_empty() && own.waiting() == 0 {
                frontends.remove(&self.frontend);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::words::{Epoch, LogIndex, UpdateSeq};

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
        })
    }

    #[test]
    fn sec_11_the_oldest_stream_of_a_frontend_goes_and_others_are_left_alone() {
        let all = Arc::new(UnderWay::default());
        let (a, b) = (FrontendId::new("fe-a").unwrap(), FrontendId::new("fe-b").unwrap());
        let other = all.enter(&b);
        let places: Vec<StreamPlace> = (0..STREAMS_MAX + 2).map(|_| all.enter(&a)).collect();
        let gone: Vec<bool> = places.iter().map(|p| p.taken_away.is_cancelled()).collect();
        assert_eq!(gone.iter().filter(|gone| **gone).count(), 2);
        assert!(gone[0] && gone[1] && !other.taken_away.is_cancelled());
        drop((places, other));
        assert!(all.frontends().is_empty());
    }

    #[test]
    fn who_waits_is_told_of_once_a_minute() {
        let all = UnderWay::default();
        let (a, b) = (FrontendId::new("fe-a").unwrap(), FrontendId::new("fe-b").unwrap());
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        assert!(all.is_to_be_told(&a, at(0)) && all.is_to_be_told(&b, at(1)));
        assert!(!all.is_to_be_told(&a, at(59)) && all.is_to_be_told(&a, at(60)));
    }

    #[test]
    fn sec_11_batches_count_until_they_are_in_an_entry_though_their_connection_is_gone() {
        let all = Arc::new(UnderWay::default());
        let a = FrontendId::new("fe-a").unwrap();
        let (first, second) = (batch(), batch());
        let place = all.enter(&a);
        place.note(&first, WAITING_BYTES_MAX);
        assert!(!place.is_full());
        drop(place);
        let again = all.enter(&a);
        again.note(&second, 1);
        assert!(again.is_full() && !all.enter(&FrontendId::new("fe-b").unwrap()).is_full());
        drop(first);
        assert!(!again.is_full());
    }
}

//! Tracks the session's numbered batches.
//!
//! A batch is immutable. It is kept until its response arrives, and resent with the same number after a reconnect
//! (FO-909).

use leasehold_model::session::SessionBatch;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::UpdateSeq;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct InFlight {
    /// Local time just before the batch was first sent. Resending does not change it.
    pub(super) first_sent: LocalTime,
    pub(super) batch: Arc<SessionBatch>,
    /// All updates below this position in the queue are in this batch or in earlier ones.
    pub(super) sent_before: u64,
}

/// The batches of one session.
#[derive(Debug)]
pub(super) struct Batches {
    /// The number of the next batch.
    pub(super) next: UpdateSeq,
    /// In sequence order.
    pub(super) in_flight: VecDeque<InFlight>,
    /// The store has decided all updates below this position in the queue.
    pub(super) decided_before: u64,
    pub(super) last_sent: Option<LocalTime>,
    /// A leaky bucket, as of `last_sent`: each batch adds `Limits::batch_delay_max`, and it drains in real time.
    pub(super) bucket: Duration,
    /// The next updates are sent without delay.
    pub(super) is_urgent: bool,
    /// Earlier batches were sent before a clock jump was detected, so their responses give no time bound.
    fresh_from: UpdateSeq,
}

impl Default for Batches {
    fn default() -> Self {
        let first = UpdateSeq(1);
        Self {
            next: first,
            in_flight: VecDeque::new(),
            decided_before: 0,
            last_sent: None,
            bucket: Duration::ZERO,
            is_urgent: false,
            fresh_from: first,
        }
    }
}

impl Batches {
    /// Unanswered batches, in sequence order.
    pub(super) fn in_flight(&self) -> impl DoubleEndedIterator<Item = &Arc<SessionBatch>> {
        self.in_flight.iter().map(|sent| &sent.batch)
    }

    pub(super) fn clock_jumped(&mut self) {
        self.fresh_from = self.next;
    }

    /// Whether the response to this batch gives a bound on cluster time.
    pub(super) fn proves_time(&self, sequence: UpdateSeq) -> bool {
        sequence >= self.fresh_from
    }

    /// Removes an answered batch and returns it with its first-send time. Responses arrive in order, so any but the
    /// oldest sequence number is a duplicate or from another session, and returns `None`.
    pub(super) fn take_answered(
        &mut self,
        sequence: UpdateSeq,
    ) -> Option<(LocalTime, Arc<SessionBatch>)> {
        self.take_first(|first| first == sequence)
    }

    /// Removes the oldest batch if `is_decided` holds for its number, and returns it with its first-send time.
    pub(super) fn take_first(
        &mut self,
        is_decided: impl FnOnce(UpdateSeq) -> bool,
    ) -> Option<(LocalTime, Arc<SessionBatch>)> {
        if !is_decided(self.in_flight.front()?.batch.sequence) {
            return None;
        }

        let decided = self.in_flight.pop_front()?;
        self.decided_before = decided.sent_before;
        Some((decided.first_sent, decided.batch))
    }
}

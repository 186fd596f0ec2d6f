//! The numbered batches: when one is due, what goes into it, and which are in flight.
//!
//! A batch is made once, and its content never changes. It is kept until its answer is read, and is sent again with
//! the same number after a reconnect (FO-909). Only a few batches are in flight at a time, so a slow store makes
//! batches larger, not more numerous. So does a high rate of updates (`Limits::gather_max`).

use super::Session;
use super::life::{Life, Stop};
use crate::engine::leases::Leases;
use leasehold_proto::session::SessionBatch;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{PoolId, Prefix, RangeId, UpdateSeq};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The store shuts out a superseded session that sends no batch for ten minutes (R6).
const SUPERSEDED_TELLS_EVERY: Duration = Duration::from_secs(120);

/// After a batch, updates are gathered for this long for each update that it had. So up to 2,000 updates a second are
/// told as they come, and a crash loses hardly any. Only at higher rates do the batches grow.
///
/// Batching pays because each log entry costs every store node a sync and about 1 ms of CPU time, whatever its
/// size. The wait is capped (`Limits::gather_max`) because a crash loses the updates gathered so far.
const GATHER_FOR_EACH: Duration = Duration::from_micros(500);
/// The longest that updates are gathered while Replies wait for them.
const GATHER_AWAITED_MAX: Duration = Duration::from_millis(5);

/// At most this many batches are in flight.
const IN_FLIGHT_MAX: usize = 8;

#[derive(Debug)]
struct InFlight {
    /// Local time before the batch was first sent. If the batch is sent again, it keeps this time.
    first_sent: LocalTime,
    batch: Arc<SessionBatch>,
    /// All updates below this position in the queue are in this batch or in earlier ones.
    told_before: u64,
}

/// The batches of one session.
#[derive(Debug)]
pub(super) struct Batches {
    /// The number of the next batch.
    next: UpdateSeq,
    /// In the order of their numbers.
    in_flight: VecDeque<InFlight>,
    /// The store has decided all updates below this position in the queue.
    decided_before: u64,
    last_sent: Option<LocalTime>,
    /// How long after that further updates wait for more. `None`: nothing waits.
    gather_for: Option<Duration>,
    /// Answers to batches below this number prove nothing about time: they were sent before a jump of the clock was
    /// noticed.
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
            gather_for: None,
            fresh_from: first,
        }
    }
}

impl Batches {
    /// The batches that the store has not answered, in the order of their numbers.
    pub(super) fn in_flight(&self) -> impl DoubleEndedIterator<Item = &Arc<SessionBatch>> {
        self.in_flight.iter().map(|sent| &sent.batch)
    }

    pub(super) fn clock_jumped(&mut self) {
        self.fresh_from = self.next;
    }

    /// Whether the answer to a batch proves a bound of cluster time.
    pub(super) fn proves_time(&self, sequence: UpdateSeq) -> bool {
        sequence >= self.fresh_from
    }

    /// Takes the batch that was answered, with the time before it was first sent. Answers come in order. `None` if the
    /// number is not that of the first batch in flight: then the batch was answered before, or was another session's.
    pub(super) fn answered(&mut self, sequence: UpdateSeq) -> Option<(LocalTime, Arc<SessionBatch>)> {
        self.take_first(|first| first == sequence)
    }

    /// Takes the next batch that the store took but whose answer is lost.
    pub(super) fn take_untold(&mut self, up_to: UpdateSeq) -> Option<Arc<SessionBatch>> {
        self.take_first(|first| first <= up_to).map(|(_, batch)| batch)
    }

    fn take_first(
        &mut self,
        is_decided: impl FnOnce(UpdateSeq) -> bool,
    ) -> Option<(LocalTime, Arc<SessionBatch>)> {
        self.in_flight.front().filter(|first| is_decided(first.batch.sequence))?;
        let decided = self.in_flight.pop_front()?;
        self.decided_before = decided.told_before;
        Some((decided.first_sent, decided.batch))
    }
}

impl Session {
    /// The number of the next batch.
    pub(in crate::engine::leases) fn next_sequence(&self) -> UpdateSeq {
        self.batches.next
    }

    /// The store has decided all updates below this position in the queue.
    pub(in crate::engine::leases) fn decided_before(&self) -> u64 {
        self.batches.decided_before
    }

    /// How many updates are in flight.
    pub(in crate::engine::leases) fn updates_in_flight(&self) -> usize {
        self.batches.in_flight().map(|batch| batch.updates.len() + batch.fixed.len()).sum()
    }

    /// Has the waiting updates told without a further wait.
    pub(in crate::engine::leases) fn stop_gathering(&mut self) {
        self.batches.gather_for = None;
    }

    fn is_window_full(&self) -> bool {
        self.batches.in_flight.len() >= IN_FLIGHT_MAX
    }

    fn sent(&mut self, now: LocalTime, batch: Arc<SessionBatch>, told_before: u64) {
        self.batches.next = self.batches.next.next();
        self.batches.last_sent = Some(now);
        self.batches.gather_for =
            Some(GATHER_FOR_EACH * u32::try_from(batch.updates.len()).unwrap_or(u32::MAX));
        self.events.acknowledged = self.events.acknowledged.max(batch.acked_index);
        if batch.closing {
            self.stop = Stop::Closing;
        }
        self.batches.in_flight.push_back(InFlight { first_sent: now, batch, told_before });
    }
}

impl Leases {
    /// Whether the store has been told every update and has answered all.
    pub(super) fn has_told_all(&self) -> bool {
        self.session.batches.in_flight.is_empty() && self.dirty.is_empty() && !self.fixed.has_untold()
    }

    /// How many updates the store was not told or has not answered.
    pub(in crate::engine::leases) fn unacknowledged(&self) -> u64 {
        (self.dirty.len() + self.fixed.untold() + self.session.updates_in_flight()) as u64
    }

    /// What the updates are about that the store was not told or has not answered. `None` if more than `max` wait to be
    /// told.
    pub(in crate::engine::leases) fn untold(
        &self,
        max: usize,
    ) -> Option<impl Iterator<Item = (PoolId, Prefix)>> {
        let dirty =
            self.dirty.records().filter_map(|at| self.records.get(at)).map(|r| (r.pool(), r.prefix()));
        let sent = self.session.batches.in_flight().flat_map(|batch| &batch.updates);
        (self.dirty.len() <= max).then(|| dirty.chain(sent.map(|update| (update.pool, update.prefix))))
    }

    /// The next batch, if one is due and the limit on batches in flight allows it.
    pub(super) fn next_batch(&mut self, now: LocalTime) -> Option<Arc<SessionBatch>> {
        if self.session.is_window_full() || self.session.has_closed() {
            return None;
        }
        if self.session.is_stopping() {
            if !self.dirty.is_empty() || self.records.registered.is_dirty() || self.fixed.has_untold() {
                return Some(self.make_batch(now, Vec::new(), false));
            }
            // Ranges are given back only when the store has acknowledged everything in them.
            return self.has_told_all().then(|| {
                let all = self.ranges.mine(self.session.epoch);
                self.make_batch(now, all, true)
            });
        }
        self.note_acknowledgeable();
        let returned = self.ranges_to_return(now);
        let wants_ranges = self.session.is_in_service() && self.ranges.wants(now);
        let is_due = self.tell_at().is_some_and(|at| at <= now)
            || !returned.is_empty()
            || self.adoptions.is_queued()
            || self.inquiries.wants_batch()
            || self.records.registered.is_dirty()
            || self.fixed.has_untold()
            || self.has_more_to_hand_over()
            || wants_ranges
            || self.needs_proof_of_time(now)
            || self.needs_batch_to_catch_up()
            || self.extend_at().is_some_and(|at| at <= now)
            || self.session.events.ack_at().is_some_and(|at| at <= now);
        if !is_due {
            return None;
        }
        if self.dirty.is_empty() {
            self.session.events.last_bare = Some(now);
        }
        Some(self.make_batch(now, returned, false))
    }

    /// When the next batch is due even if nothing happens.
    pub(super) fn next_batch_at(&self) -> Option<LocalTime> {
        if self.session.is_window_full() || self.session.is_stopping() {
            return None;
        }
        let retry = if self.session.is_in_service() { self.ranges.next_retry() } else { None };
        [self.tell_at(), self.extend_at(), self.session.events.ack_at(), retry].into_iter().flatten().min()
    }

    /// When the waiting updates are due. After a quiet while, that is at once.
    fn tell_at(&self) -> Option<LocalTime> {
        let batches = &self.session.batches;
        let gather = match batches.gather_for.filter(|_| self.dirty.len() < self.limits.updates_per_batch_max)
        {
            Some(gather) if !self.dirty.is_awaited() => gather,
            // Replies wait. They lose less time in one batch after the next answer than in many small ones before it.
            Some(_) if !batches.in_flight.is_empty() => GATHER_AWAITED_MAX,
            _ => Duration::ZERO,
        };
        let due = batches.last_sent.map_or(LocalTime::ZERO, |at| at + gather.min(self.limits.gather_max));
        (!self.dirty.is_empty()).then_some(due)
    }

    /// When the next batch is due that extends the session, or shows that a superseded one still runs.
    fn extend_at(&self) -> Option<LocalTime> {
        let last_sent = self.session.batches.last_sent;
        let every = match self.session.life {
            Life::Current => self.network.extend_every(),
            Life::Superseded { .. } => SUPERSEDED_TELLS_EVERY,
            Life::Over => return None,
        };
        Some(last_sent.map_or(LocalTime::ZERO, |at| at + every))
    }

    /// Whether there is no bound of cluster time, and no batch in flight whose answer will prove one.
    fn needs_proof_of_time(&self, now: LocalTime) -> bool {
        let batches = &self.session.batches;
        let is_under_way =
            || batches.in_flight().next_back().is_some_and(|b| batches.proves_time(b.sequence));
        self.cluster_time_at_most(now).is_none() && !is_under_way()
    }

    fn make_batch(&mut self, now: LocalTime, returned: Vec<RangeId>, closing: bool) -> Arc<SessionBatch> {
        let sequence = self.session.batches.next;
        let room = self.limits.updates_per_batch_max;
        let mut updates = Vec::with_capacity(self.dirty.len().min(room));
        // An update that is queued again during this loop goes into a later batch: a batch has one update for each
        // lease.
        for _ in 0..self.dirty.len().min(room) {
            let Some(entry) = self.dirty.pop() else { break };
            updates.extend(self.update_of(entry));
        }
        let told_before = self.dirty.told_before();
        let adoptions = self.next_adoptions(room.saturating_sub(updates.len()), &updates);
        updates.extend(adoptions);
        self.note_acknowledgeable();
        let is_in_service = self.session.is_in_service();
        let requests = if is_in_service { self.ranges.requests(now, sequence) } else { Vec::new() };
        let fixed = self.fixed.next_updates(room);
        // While updates of fixed leases are still queued, the batch acknowledges no new events either.
        let events = &self.session.events;
        let acked_index = if self.fixed.has_untold() { events.acknowledged } else { events.acknowledgeable };
        let batch = Arc::new(SessionBatch {
            epoch: self.session.epoch,
            sequence,
            updates,
            requests,
            returned,
            acked_index,
            fixed,
            closing,
            registrations: self.records.registered.next_updates(room),
            handover: self.next_handover(room),
        });
        self.inquiries.batch_made();
        self.session.sent(now, Arc::clone(&batch), told_before);
        batch
    }
}

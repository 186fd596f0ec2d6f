//! Builds, schedules and tracks the session's numbered batches.
//!
//! A batch is immutable. It is kept until its response arrives, and resent with the same number after a reconnect
//! (FO-909). Only a few are in flight at a time, so a slow store makes batches larger rather than more numerous. So
//! does a high update rate (`Limits::batch_delay_max`).

use super::Session;
use super::lifecycle::{Lifecycle, Stop};
use crate::engine::leases::Leases;
use leasehold_proto::session::SessionBatch;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{PoolId, Prefix, RangeId, UpdateSeq};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The store evicts a superseded session that sends no batch for ten minutes (R6).
const SUPERSEDED_KEEPALIVE: Duration = Duration::from_secs(120);

/// Delay before the next batch, per update in the previous one. Up to 2,000 updates per second are thus sent as they
/// occur, and a crash loses hardly any. Batches grow only at higher rates.
///
/// Batching pays because each log entry costs every store node a sync and about 1 ms of CPU time, whatever its size.
/// The delay is capped (`Limits::batch_delay_max`) because a crash loses the updates gathered so far.
const GATHER_PER_UPDATE: Duration = Duration::from_micros(500);
/// Maximum batching delay while Replies are waiting for a commit.
const GATHER_AWAITED_MAX: Duration = Duration::from_millis(5);

const IN_FLIGHT_MAX: usize = 8;

#[derive(Debug)]
struct InFlight {
    /// Local time just before the batch was first sent. Resending does not change it.
    first_sent: LocalTime,
    batch: Arc<SessionBatch>,
    /// All updates below this position in the queue are in this batch or in earlier ones.
    sent_before: u64,
}

/// The batches of one session.
#[derive(Debug)]
pub(super) struct Batches {
    /// The number of the next batch.
    next: UpdateSeq,
    /// In sequence order.
    in_flight: VecDeque<InFlight>,
    /// The store has decided all updates below this position in the queue.
    decided_before: u64,
    last_sent: Option<LocalTime>,
    /// How long after `last_sent` to gather updates. `None` sends them immediately.
    gather_for: Option<Duration>,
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
            gather_for: None,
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
    pub(super) fn take_answered(&mut self, sequence: UpdateSeq) -> Option<(LocalTime, Arc<SessionBatch>)> {
        self.take_first(|first| first == sequence)
    }

    /// Removes the next batch that the store applied but whose response was lost.
    pub(super) fn take_applied(&mut self, up_to: UpdateSeq) -> Option<Arc<SessionBatch>> {
        self.take_first(|first| first <= up_to).map(|(_, batch)| batch)
    }

    fn take_first(
        &mut self,
        is_decided: impl FnOnce(UpdateSeq) -> bool,
    ) -> Option<(LocalTime, Arc<SessionBatch>)> {
        self.in_flight.front().filter(|first| is_decided(first.batch.sequence))?;
        let decided = self.in_flight.pop_front()?;
        self.decided_before = decided.sent_before;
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

    pub(in crate::engine::leases) fn updates_in_flight(&self) -> usize {
        self.batches.in_flight().map(|batch| batch.updates.len() + batch.fixed.len()).sum()
    }

    /// Makes the queued updates due immediately.
    pub(in crate::engine::leases) fn stop_gathering(&mut self) {
        self.batches.gather_for = None;
    }

    fn is_window_full(&self) -> bool {
        self.batches.in_flight.len() >= IN_FLIGHT_MAX
    }

    fn record_sent(&mut self, now: LocalTime, batch: Arc<SessionBatch>, sent_before: u64) {
        self.batches.next = self.batches.next.next();
        self.batches.last_sent = Some(now);
        self.batches.gather_for =
            Some(GATHER_PER_UPDATE * u32::try_from(batch.updates.len()).unwrap_or(u32::MAX));
        self.events.acknowledged = self.events.acknowledged.max(batch.acked_index);
        if batch.closing {
            self.stop = Stop::Closing;
        }
        self.batches.in_flight.push_back(InFlight { first_sent: now, batch, sent_before });
    }
}

impl Leases {
    /// Whether every update has been sent and answered.
    pub(super) fn is_fully_synced(&self) -> bool {
        self.session.batches.in_flight.is_empty() && self.dirty.is_empty() && !self.fixed.has_unreported()
    }

    /// Number of queued or in-flight updates.
    pub(in crate::engine::leases) fn unacknowledged(&self) -> u64 {
        (self.dirty.len() + self.fixed.unreported() + self.session.updates_in_flight()) as u64
    }

    /// The leases with queued or in-flight updates; `None` if more than `max` are queued.
    pub(in crate::engine::leases) fn pending_leases(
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
            if !self.dirty.is_empty() || self.records.registered.is_dirty() || self.fixed.has_unreported() {
                return Some(self.make_batch(now, Vec::new(), false));
            }
            // Ranges are returned only after the store has acknowledged everything in them.
            return self.is_fully_synced().then(|| {
                let all = self.ranges.owned_by(self.session.epoch);
                self.make_batch(now, all, true)
            });
        }
        self.update_acknowledgeable();
        let returned = self.ranges_to_return(now);
        let wants_ranges = self.session.is_in_service() && self.ranges.wants_ranges(now);
        let is_due = self.flush_at().is_some_and(|at| at <= now)
            || !returned.is_empty()
            || self.adoptions.is_queued()
            || self.inquiries.wants_batch()
            || self.records.registered.is_dirty()
            || self.fixed.has_unreported()
            || self.has_more_to_hand_over()
            || wants_ranges
            || self.needs_time_bound(now)
            || self.needs_batch_to_catch_up()
            || self.extend_at().is_some_and(|at| at <= now)
            || self.session.events.ack_at().is_some_and(|at| at <= now);
        if !is_due {
            return None;
        }
        if self.dirty.is_empty() {
            self.session.events.last_empty_batch = Some(now);
        }
        Some(self.make_batch(now, returned, false))
    }

    /// When the next batch is due even if nothing happens.
    pub(super) fn next_batch_at(&self) -> Option<LocalTime> {
        if self.session.is_window_full() || self.session.is_stopping() {
            return None;
        }
        let retry = if self.session.is_in_service() { self.ranges.next_retry() } else { None };
        [self.flush_at(), self.extend_at(), self.session.events.ack_at(), retry].into_iter().flatten().min()
    }

    /// When the queued updates are due. After an idle period, that is immediately.
    fn flush_at(&self) -> Option<LocalTime> {
        let batches = &self.session.batches;
        let gather = match batches.gather_for.filter(|_| self.dirty.len() < self.limits.updates_per_batch_max)
        {
            Some(gather) if !self.dirty.is_awaited() => gather,
            // For pending replies, one batch after the next response is faster than many small ones before it.
            Some(_) if !batches.in_flight.is_empty() => GATHER_AWAITED_MAX,
            _ => Duration::ZERO,
        };
        let due =
            batches.last_sent.map_or(LocalTime::ZERO, |at| at + gather.min(self.limits.batch_delay_max));
        (!self.dirty.is_empty()).then_some(due)
    }

    /// When a batch is next due to extend the session, or to keep a superseded one alive.
    fn extend_at(&self) -> Option<LocalTime> {
        let last_sent = self.session.batches.last_sent;
        let interval = match self.session.lifecycle {
            Lifecycle::Current => self.network.extend_interval(),
            Lifecycle::Superseded { .. } => SUPERSEDED_KEEPALIVE,
            Lifecycle::Lapsed => return None,
        };
        Some(last_sent.map_or(LocalTime::ZERO, |at| at + interval))
    }

    /// Whether cluster time has no bound, and no in-flight batch will supply one.
    fn needs_time_bound(&self, now: LocalTime) -> bool {
        let batches = &self.session.batches;
        let is_in_flight =
            || batches.in_flight().next_back().is_some_and(|b| batches.proves_time(b.sequence));
        self.cluster_time_at_most(now).is_none() && !is_in_flight()
    }

    fn make_batch(&mut self, now: LocalTime, returned: Vec<RangeId>, closing: bool) -> Arc<SessionBatch> {
        let sequence = self.session.batches.next;
        let room = self.limits.updates_per_batch_max;
        let mut updates = Vec::with_capacity(self.dirty.len().min(room));
        // An update requeued during this loop goes into a later batch, because a batch carries one update per lease.
        for _ in 0..self.dirty.len().min(room) {
            let Some(entry) = self.dirty.pop() else { break };
            updates.extend(self.update_of(entry));
        }
        let sent_before = self.dirty.sent_before();
        let adoptions = self.next_adoptions(room.saturating_sub(updates.len()), &updates);
        updates.extend(adoptions);
        self.update_acknowledgeable();
        let is_in_service = self.session.is_in_service();
        let requests = if is_in_service { self.ranges.requests(now, sequence) } else { Vec::new() };
        let fixed = self.fixed.next_updates(room);
        // While updates of fixed leases are still queued, the batch acknowledges no new events either.
        let events = &self.session.events;
        let acked_index =
            if self.fixed.has_unreported() { events.acknowledged } else { events.acknowledgeable };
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
        self.inquiries.on_batch_built();
        self.session.record_sent(now, Arc::clone(&batch), sent_before);
        batch
    }
}

//! Decides when the next batch is due, and which events it acknowledges.
//!
//! Only a few batches are in flight at a time, so a slow store makes them larger rather than more numerous. So does a
//! high update rate (`Limits::batch_delay_max`).

use super::batches::InFlight;
use super::{Lifecycle, Session, Stop};
use crate::engine::leases::dirty::DirtyQueue;
use crate::engine::leases::own_network::OwnNetwork;
use crate::engine::leases::ranges::Ranges;
use crate::engine::settings::Limits;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::SessionBatch;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LogIndex;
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

impl Session {
    pub(in crate::engine::leases) fn updates_in_flight(&self) -> usize {
        self.batches.in_flight().map(|batch| batch.updates.len() + batch.fixed.len()).sum()
    }

    /// Makes the queued updates due immediately.
    pub(in crate::engine::leases) fn stop_gathering(&mut self) {
        self.batches.gather_for = None;
    }

    pub(in crate::engine::leases) fn is_window_full(&self) -> bool {
        self.batches.in_flight.len() >= IN_FLIGHT_MAX
    }

    pub(in crate::engine::leases) fn record_sent(
        &mut self,
        now: LocalTime,
        batch: Arc<SessionBatch>,
        sent_before: u64,
    ) {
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

    /// Unanswered batches, in sequence order.
    pub(in crate::engine::leases) fn in_flight(&self) -> impl DoubleEndedIterator<Item = &Arc<SessionBatch>> {
        self.batches.in_flight()
    }

    /// Whether the session needs a batch even if there is nothing to report.
    pub(in crate::engine::leases) fn needs_batch(&self, network: &OwnNetwork, now: LocalTime) -> bool {
        self.needs_time_bound(now)
            || self.needs_batch_to_catch_up()
            || self.extend_at(network).is_some_and(|at| at <= now)
            || self.events.ack_at().is_some_and(|at| at <= now)
    }

    /// When the next batch is due even if nothing happens.
    pub(super) fn next_batch_at(
        &self,
        network: &OwnNetwork,
        ranges: &Ranges,
        dirty: &DirtyQueue,
        limits: &Limits,
    ) -> Option<LocalTime> {
        if self.is_window_full() || self.is_stopping() {
            return None;
        }
        let retry = if self.is_in_service() { ranges.next_retry() } else { None };
        [self.flush_at(dirty, limits), self.extend_at(network), self.events.ack_at(), retry]
            .into_iter()
            .flatten()
            .min()
    }

    /// When the queued updates are due. After an idle period, that is immediately.
    pub(in crate::engine::leases) fn flush_at(
        &self,
        dirty: &DirtyQueue,
        limits: &Limits,
    ) -> Option<LocalTime> {
        let batches = &self.batches;
        let gather = match batches.gather_for.filter(|_| dirty.len() < limits.updates_per_batch_max) {
            Some(gather) if !dirty.is_awaited() => gather,
            // For pending replies, one batch after the next response is faster than many small ones before it.
            Some(_) if !batches.in_flight.is_empty() => GATHER_AWAITED_MAX,
            _ => Duration::ZERO,
        };
        let due = batches.last_sent.map_or(LocalTime::ZERO, |at| at + gather.min(limits.batch_delay_max));
        (!dirty.is_empty()).then_some(due)
    }

    /// When a batch is next due to extend the session, or to keep a superseded one alive.
    fn extend_at(&self, network: &OwnNetwork) -> Option<LocalTime> {
        let last_sent = self.batches.last_sent;
        let interval = match self.lifecycle {
            Lifecycle::Current => network.extend_interval(),
            Lifecycle::Superseded { .. } => SUPERSEDED_KEEPALIVE,
            Lifecycle::Lapsed => return None,
        };
        Some(last_sent.map_or(LocalTime::ZERO, |at| at + interval))
    }

    /// Whether cluster time has no bound, and no in-flight batch will supply one.
    fn needs_time_bound(&self, now: LocalTime) -> bool {
        let batches = &self.batches;
        let is_in_flight =
            || batches.in_flight().next_back().is_some_and(|b| batches.proves_time(b.sequence));
        self.cluster_time_at_most(now).is_none() && !is_in_flight()
    }

    pub(in crate::engine::leases) fn record_empty_batch(&mut self, now: LocalTime) {
        self.events.last_empty_batch = Some(now);
    }

    /// Records that a stream entry was applied. `needs_ack` is whether the store waits for its acknowledgement.
    pub(in crate::engine::leases) fn mark_entry_read(
        &mut self,
        dirty: &mut DirtyQueue,
        index: LogIndex,
        needs_ack: bool,
    ) {
        self.events.read = index;
        // Nothing is acknowledged before all leases are loaded.
        if self.is_loaded() {
            dirty.mark(index);
            if needs_ack {
                self.events.awaited = index;
            }
        }
    }

    /// Records that all leases are loaded as of `index` or later. The load may include ended leases, which the store
    /// frees only after this session's acknowledgement.
    pub(in crate::engine::leases) fn mark_load_read(&mut self, dirty: &mut DirtyQueue, index: LogIndex) {
        (self.is_loaded, self.knows_all) = (true, true);
        let read = self.events.read.max(index);
        (self.events.read, self.events.awaited) = (read, read);
        dirty.mark(read);
    }

    /// Updates the highest event that the next batch may acknowledge.
    pub(in crate::engine::leases) fn update_acknowledgeable(&mut self, dirty: &mut DirtyQueue) {
        let events = &mut self.events;
        if is_off(Mechanism::AckOrdering) {
            events.acknowledgeable = events.read;
        }
        if let Some(index) = dirty.acknowledgeable() {
            events.acknowledgeable = events.acknowledgeable.max(index);
        }
    }

    /// The event that the next batch acknowledges.
    pub(in crate::engine::leases) fn acked_index(&self, holds_back: bool) -> LogIndex {
        if holds_back { self.events.acknowledged } else { self.events.acknowledgeable }
    }
}

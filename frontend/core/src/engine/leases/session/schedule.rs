//! Decides when the next batch is due, and which events it acknowledges.
//!
//! A log entry costs every store node a sync, whatever its size, so batches are limited to one per
//! `Limits::batch_delay_max` unless someone is waiting (docs/design/failover.md#reporting-leases). Only a few are in
//! flight at a time, so a slow store makes them larger rather than more numerous.

use super::batches::InFlight;
use super::{Lifecycle, Session, Stop};
use crate::engine::leases::dirty::DirtyQueue;
use crate::engine::leases::own_network::OwnNetwork;
use crate::engine::leases::ranges::Ranges;
use crate::engine::settings::Limits;
use leasehold_model::session::{SessionBatch, StreamEntry};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LogIndex;
use std::sync::Arc;
use std::time::Duration;

/// The store evicts a superseded session that sends no batch for ten minutes (R6).
const SUPERSEDED_KEEPALIVE: Duration = Duration::from_secs(120);

/// Batches that are sent without delay after an idle period. A quiet site thus reports every lease immediately.
const BURST: u32 = 4;

/// From this many queued updates on, the delay is halved, because a crash would lose them all.
const MANY_UPDATES: usize = 50;

/// Maximum batching delay while Replies are waiting for a commit.
const GATHER_AWAITED_MAX: Duration = Duration::from_millis(5);

/// Store nodes keep events in memory until they are acknowledged, so even a standby sends a batch after this many.
const UNACKNOWLEDGED_MAX: usize = 8192;

pub(in crate::engine::leases) const IN_FLIGHT_MAX: usize = 8;

/// The updates that are not in a batch yet.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine::leases) struct Queued {
    pub(in crate::engine::leases) updates: usize,
    /// A Reply is waiting for the commit of one of them.
    pub(in crate::engine::leases) is_awaited: bool,
}

impl Session {
    pub(in crate::engine::leases) fn updates_in_flight(&self) -> usize {
        self.batches
            .in_flight()
            .map(|batch| batch.updates.len() + batch.fixed.len())
            .sum()
    }

    /// How many ranges the unanswered batches request.
    pub(in crate::engine::leases) fn ranges_in_flight(&self) -> usize {
        self.batches
            .in_flight()
            .flat_map(|batch| &batch.requests)
            .map(|request| request.ranges as usize)
            .sum()
    }

    /// Makes the queued updates due immediately.
    pub(in crate::engine::leases) fn stop_gathering(&mut self) {
        self.batches.is_urgent = true;
    }

    pub(in crate::engine::leases) fn may_build_batch(&self) -> bool {
        self.batches.in_flight.len() < IN_FLIGHT_MAX && !self.has_closed() && !self.is_reverted
    }

    pub(in crate::engine::leases) fn record_sent(
        &mut self,
        now: LocalTime,
        batch: Arc<SessionBatch>,
        sent_before: u64,
        limits: &Limits,
    ) {
        let interval = limits.batch_delay_max;
        let batches = &mut self.batches;
        let elapsed = batches
            .last_sent
            .replace(now)
            .map_or(Duration::ZERO, |at| now.saturating_since(at));
        batches.bucket = (batches.bucket.saturating_sub(elapsed) + interval).min(interval * BURST);
        batches.is_urgent = false;
        batches.next = batches.next.next();

        self.events.since_batch = 0;
        self.events.acknowledged = self.events.acknowledged.max(batch.acked_index);

        if batch.closing {
            self.stop = Stop::Closing;
        }
        self.batches.in_flight.push_back(InFlight {
            first_sent: now,
            batch,
            sent_before,
        });
    }

    /// Unanswered batches, in sequence order.
    pub(in crate::engine::leases) fn in_flight(
        &self,
    ) -> impl DoubleEndedIterator<Item = &Arc<SessionBatch>> {
        self.batches.in_flight()
    }

    /// Whether the session needs a batch even if there is nothing to report.
    pub(in crate::engine::leases) fn needs_batch(
        &self,
        network: &OwnNetwork,
        now: LocalTime,
    ) -> bool {
        self.needs_time_bound(now)
            || self.needs_batch_to_catch_up()
            || self.extend_at(network).is_some_and(|at| at <= now)
    }

    /// When the next batch is due even if nothing happens.
    pub(super) fn next_batch_at(
        &self,
        network: &OwnNetwork,
        ranges: &Ranges,
        queued: Queued,
        limits: &Limits,
    ) -> Option<LocalTime> {
        if !self.may_build_batch() || self.is_stopping() {
            return None;
        }

        let retry = if self.is_in_service() {
            ranges.next_retry()
        } else {
            None
        };
        [
            self.flush_at(queued, limits),
            self.extend_at(network),
            retry,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// When the queued updates or an acknowledgement are due.
    pub(in crate::engine::leases) fn flush_at(
        &self,
        queued: Queued,
        limits: &Limits,
    ) -> Option<LocalTime> {
        let ready = if queued.updates > 0 {
            LocalTime::ZERO
        } else {
            self.events.ack_at()?
        };

        Some(
            self.batches
                .last_sent
                .map_or(ready, |at| ready.max(at + self.gather_for(queued, limits))),
        )
    }

    /// The time from the last batch to the next.
    fn gather_for(&self, queued: Queued, limits: &Limits) -> Duration {
        let batches = &self.batches;
        let interval = limits.batch_delay_max;
        if batches.is_urgent || queued.updates >= limits.updates_per_batch_max {
            return Duration::ZERO;
        }

        // A drain completes only when nothing is unreported.
        if queued.is_awaited || self.is_draining {
            // One batch after the next response is faster than many small ones before it.
            return if batches.in_flight.is_empty() {
                Duration::ZERO
            } else {
                GATHER_AWAITED_MAX.min(interval)
            };
        }

        // Wait until the bucket has room for another batch.
        let until_room = (batches.bucket + interval).saturating_sub(interval * BURST);
        if queued.updates >= MANY_UPDATES {
            until_room.min(interval / 2)
        } else {
            until_room
        }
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
        if self.cluster_time_at_most(now).is_some() {
            return false;
        }

        let newest = self.batches.in_flight().next_back();
        !newest.is_some_and(|batch| self.batches.proves_time(batch.sequence))
    }

    pub(in crate::engine::leases) fn record_empty_batch(&mut self, now: LocalTime) {
        self.events.last_empty_batch = Some(now);
    }

    /// Records that a stream entry was applied. `needs_ack` is whether the store waits for its acknowledgement.
    pub(in crate::engine::leases) fn mark_entry_read(
        &mut self,
        dirty: &mut DirtyQueue,
        entry: &StreamEntry,
        needs_ack: bool,
    ) {
        let index = entry.index;
        self.events.read = index;
        self.events.since_batch += entry.events.len();

        // Nothing is acknowledged before all leases are loaded.
        if self.is_loaded() {
            dirty.mark(index);
            if needs_ack || self.events.since_batch >= UNACKNOWLEDGED_MAX {
                self.events.awaited = index;
            }
        }
    }

    /// Records that all leases are loaded as of `index` or later. The load may include ended leases, which the store
    /// frees only after this session's acknowledgement.
    pub(in crate::engine::leases) fn mark_load_read(
        &mut self,
        dirty: &mut DirtyQueue,
        index: LogIndex,
    ) {
        self.is_loaded = true;
        self.knows_all = true;

        let read = self.events.read.max(index);
        self.events.read = read;
        self.events.awaited = read;
        dirty.mark(read);
    }

    /// Updates the highest event that the next batch may acknowledge.
    pub(in crate::engine::leases) fn update_acknowledgeable(&mut self, dirty: &mut DirtyQueue) {
        let events = &mut self.events;
        if may_acknowledge_early() {
            events.acknowledgeable = events.read;
        }
        if let Some(index) = dirty.acknowledgeable() {
            events.acknowledgeable = events.acknowledgeable.max(index);
        }
    }

    /// The event that the next batch acknowledges. With `holds_back`, it acknowledges nothing new.
    pub(in crate::engine::leases) fn acked_index(&self, holds_back: bool) -> LogIndex {
        if holds_back {
            self.events.acknowledged
        } else {
            self.events.acknowledgeable
        }
    }
}

/// Whether an acknowledgement may overtake earlier updates. Only the simulation allows it, because the store could
/// then free a lease that this session has extended (R2).
fn may_acknowledge_early() -> bool {
    is_off(Mechanism::AckOrdering)
}

//! Tracks how far the store's events have been applied and acknowledged (R2).

use super::Session;
use crate::engine::leases::Leases;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LogIndex;
use std::time::Duration;

/// Time between batches that carry only an acknowledgement.
const ACK_INTERVAL: Duration = Duration::from_millis(100);

/// Positions in the store's stream of events.
#[derive(Debug, Default)]
pub(super) struct EventCursor {
    /// All events up to this index were applied.
    pub(super) read: LogIndex,
    /// The highest event that may be acknowledged in the next batch, after all earlier updates.
    pub(super) acknowledgeable: LogIndex,
    /// The highest event that was acknowledged.
    pub(super) acknowledged: LogIndex,
    /// The last event whose acknowledgement the store waits for.
    awaited: LogIndex,
    /// When the last batch without updates was built.
    pub(super) last_empty_batch: Option<LocalTime>,
}

impl EventCursor {
    /// When a batch is next due to acknowledge events that the store is waiting on.
    pub(super) fn ack_at(&self) -> Option<LocalTime> {
        if self.awaited.min(self.acknowledgeable) <= self.acknowledged {
            return None;
        }
        Some(self.last_empty_batch.map_or(LocalTime::ZERO, |at| at + ACK_INTERVAL))
    }
}

impl Session {
    /// All events up to this log index were applied.
    pub(in crate::engine::leases) fn events_read(&self) -> LogIndex {
        self.events.read
    }
}

impl Leases {
    /// Records that a stream entry was applied. `needs_ack` is whether the store waits for its acknowledgement.
    pub(in crate::engine::leases) fn mark_entry_read(&mut self, index: LogIndex, needs_ack: bool) {
        self.session.events.read = index;
        // Nothing is acknowledged before all leases are loaded.
        if self.is_loaded() {
            self.dirty.mark(index);
            if needs_ack {
                self.session.events.awaited = index;
            }
        }
    }

    /// Records that all leases are loaded as of `index` or later. The load may include ended leases, which the store
    /// frees only after this session's acknowledgement.
    pub(in crate::engine::leases) fn mark_load_read(&mut self, index: LogIndex) {
        let read = self.session.events.read.max(index);
        (self.session.events.read, self.session.events.awaited) = (read, read);
        self.dirty.mark(read);
    }

    /// Updates the highest event that the next batch may acknowledge.
    pub(super) fn update_acknowledgeable(&mut self) {
        let events = &mut self.session.events;
        if is_off(Mechanism::AckOrdering) {
            events.acknowledgeable = events.read;
        }
        if let Some(index) = self.dirty.acknowledgeable() {
            events.acknowledgeable = events.acknowledgeable.max(index);
        }
    }
}

//! Collects the messages for the store, and builds batches from everything that is unreported.

use super::Leases;
use crate::engine::leases::ranges::RANGES_PER_BATCH;
use crate::engine::leases::session::Queued;
use leasehold_model::session::{Heartbeat, SessionBatch, ToStore};
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{RangeId, UpdateSeq};
use std::sync::Arc;

/// Kept slots checked per tick.
const KEPT_PER_TICK: u32 = 8192;

impl Leases {
    /// Appends the messages that are due to `out`: Hello, resent and new batches (bounded in number and size),
    /// fetches and a heartbeat.
    ///
    /// Call this after every change and at [`Leases::next_deadline`]. `now` must be read before the messages are
    /// passed to the connection.
    pub(crate) fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        self.table
            .add_pools(self.session.epoch(), self.session.is_loaded());
        self.table.work();
        self.table.release_kept(&self.session, now, KEPT_PER_TICK);

        self.session.send_handshake(out);
        if let Some(batch) = self
            .journal_request
            .take()
            .and_then(|sequence| self.journal.recovered_batch(sequence))
        {
            out.push(ToStore::JournalBatch(batch));
        }

        if !self.session.is_connected() {
            return;
        }

        self.fetches.drain(out);
        self.fixed.requests.drain(out);
        // Inquiries must precede their batch.
        self.claims.inquiries.drain(now, out);
        while let Some(batch) = self.next_batch(now) {
            out.push(ToStore::Batch(batch));
        }

        if let Some(heartbeat) =
            self.session
                .take_heartbeat(self.table.network(), now, self.handover.is_pending())
        {
            out.push(ToStore::Heartbeat(Heartbeat {
                dirty_leases: self.unacknowledged(),
                ..heartbeat
            }));
        }
    }

    /// When [`Leases::drain`] must be called even if nothing happens. A time in the past means now. `None` if there is
    /// neither a connection nor work to do.
    pub(crate) fn next_deadline(&self) -> Option<LocalTime> {
        if self.table.has_work() {
            return Some(LocalTime::ZERO);
        }

        let for_session = self.session.next_message_at(
            self.table.network(),
            self.table.ranges(),
            self.queued(),
            &self.limits,
        );
        if self.session.is_stopping() {
            return for_session;
        }

        for_session
            .into_iter()
            .chain(self.batch_for_journal_at())
            .min()
    }

    /// Starts a clean shutdown: stops promising, reports all updates, then returns all ranges in a closing batch.
    /// After that, the store does not wait for this session.
    pub(crate) fn start_shutdown(&mut self, _now: LocalTime) {
        self.session.start_shutdown();
        self.claims.adoptions.clear_queued();
    }

    /// See `Session::is_stopped`.
    pub(crate) fn is_stopped(&self) -> bool {
        self.session.is_stopped(self.table.dirty())
    }

    /// The next batch, if one is due and the limit on batches in flight allows it.
    fn next_batch(&mut self, now: LocalTime) -> Option<Arc<SessionBatch>> {
        if !self.session.may_build_batch() {
            return None;
        }

        if self.session.is_stopping() {
            return self.next_batch_while_stopping(now);
        }

        let queued = self.queued();
        self.session.update_acknowledgeable(self.table.dirty_mut());
        let returned = self.ranges_to_return(now);
        let wants_ranges = self.may_request_ranges()
            && self
                .table
                .ranges_mut()
                .wants_ranges(now, self.session.ranges_in_flight());
        let is_due = self
            .session
            .flush_at(queued, &self.limits)
            .is_some_and(|at| at <= now)
            || !returned.is_empty()
            || self.claims.adoptions.is_queued()
            || self.claims.inquiries.wants_batch()
            || self.handover.has_more()
            || wants_ranges
            || self.batch_for_journal_at().is_some_and(|at| at <= now)
            || self.session.needs_batch(self.table.network(), now);
        if !is_due {
            return None;
        }

        if self.table.dirty().is_empty() {
            self.session.record_empty_batch(now);
        }
        Some(self.make_batch(now, returned, false))
    }

    /// Reports the remaining updates, and then closes the session.
    fn next_batch_while_stopping(&mut self, now: LocalTime) -> Option<Arc<SessionBatch>> {
        if self.queued().updates > 0 || self.handover.has_more() {
            return Some(self.make_batch(now, Vec::new(), false));
        }

        // Ranges are returned only after the store has acknowledged everything in them.
        if !self.is_fully_synced() {
            return None;
        }

        // The store frees any further ranges of a closed session by itself.
        let owned = self.table.ranges().owned_by(self.session.epoch());
        let returned = owned.take(RANGES_PER_BATCH).collect();
        Some(self.make_batch(now, returned, true))
    }

    /// Builds a batch from the queues, and records it as sent.
    fn make_batch(
        &mut self,
        now: LocalTime,
        returned: Vec<RangeId>,
        closing: bool,
    ) -> Arc<SessionBatch> {
        let sequence = self.session.next_sequence();
        let room = self.limits.updates_per_batch_max;

        let mut updates = self.table.next_updates(room);
        let sent_before = self.table.dirty().sent_before();
        let adoptions = self.claims.adoptions.next_adoptions(
            &self.session,
            self.table.records(),
            room.saturating_sub(updates.len()),
            &updates,
        );
        updates.extend(adoptions);

        // R2: this follows `next_updates`, because an event may be acknowledged only after all
        // earlier updates.
        self.session.update_acknowledgeable(self.table.dirty_mut());

        let requests = if self.may_request_ranges() {
            self.table
                .ranges_mut()
                .requests(now, sequence, self.session.ranges_in_flight())
        } else {
            Vec::new()
        };

        let fixed = self.fixed.next_updates(room);
        // While updates of fixed leases are still queued, the batch acknowledges no new events either.
        let acked_index = self.session.acked_index(self.fixed.has_unreported());

        let batch = Arc::new(SessionBatch {
            epoch: self.session.epoch(),
            sequence,
            updates,
            requests,
            returned,
            acked_index,
            fixed,
            closing,
            registrations: self.table.next_registrations(room),
            handover: self.handover.next_part(),
            nonce: nonce(now),
            working_set_version: self.working_ranges.get_mut().version_to_report(now),
        });

        self.claims.inquiries.on_batch_built();
        self.session
            .record_sent(now, Arc::clone(&batch), sent_before, &self.limits);
        batch
    }

    /// Replaces the batches of a session whose machine was reverted with ones that follow `applied`.
    ///
    /// The forgotten part of the session may have left promises unreported. These batches therefore end no lease,
    /// acknowledge no event and return no range, and they make the store refuse the session's files.
    pub(super) fn report_after_revert(&mut self, now: LocalTime, applied: UpdateSeq) {
        let mut updates = Vec::new();
        let mut fixed = Vec::new();
        let mut registrations = Vec::new();
        for batch in self.session.mark_reverted(applied) {
            updates.extend_from_slice(&batch.updates);
            fixed.extend_from_slice(&batch.fixed);
            registrations.extend_from_slice(&batch.registrations);
        }
        updates.extend(self.table.next_updates(usize::MAX));
        fixed.extend(self.fixed.next_updates(usize::MAX));

        let is_promise = |update: &LeaseUpdate| update.kind == UpdateKind::Promise;
        let mut updates = updates.into_iter().filter(is_promise);
        let mut fixed = fixed.into_iter().filter(is_promise);

        let room = self.limits.updates_per_batch_max;
        loop {
            let batch = SessionBatch {
                epoch: self.session.epoch(),
                sequence: self.session.next_sequence(),
                updates: updates.by_ref().take(room).collect(),
                fixed: fixed.by_ref().take(room).collect(),
                registrations: std::mem::take(&mut registrations),
                nonce: nonce(now),
                working_set_version: u64::MAX,
                ..SessionBatch::default()
            };
            let is_last = batch.updates.len() < room && batch.fixed.len() < room;
            self.session
                .record_sent(now, Arc::new(batch), 0, &self.limits);
            if is_last {
                return;
            }
        }
    }

    fn queued(&self) -> Queued {
        let dirty = self.table.dirty();
        let updates =
            dirty.len() + self.fixed.unreported() + self.table.records().registered.unreported();
        Queued {
            updates,
            is_awaited: dirty.is_awaited(),
        }
    }

    fn may_request_ranges(&self) -> bool {
        self.session.is_in_service() && self.handover.has_sent_hosts()
    }

    /// Chooses the ranges that the next batch returns, and stops assigning from them.
    fn ranges_to_return(&mut self, now: LocalTime) -> Vec<RangeId> {
        if !self.session.is_loaded() || !self.session.may_return_ranges() {
            return Vec::new();
        }
        if !self.table.ranges_mut().take_return_check(now) {
            return Vec::new();
        }

        let chosen = if self.session.is_draining() {
            let Some(busy) = self.table.busy_ranges(&self.session) else {
                return Vec::new();
            };
            self.table.ranges().synced_ranges(
                self.session.epoch(),
                &busy,
                self.unacknowledged() == 0,
            )
        } else {
            let pools = self.table.ranges_mut().pools_with_returns(now);
            if pools.is_empty() {
                return Vec::new();
            }
            let Some(busy) = self.table.busy_ranges(&self.session) else {
                return Vec::new();
            };
            self.table.ranges_mut().choose_returns(now, pools, &busy)
        };

        for range in &chosen {
            self.table
                .ranges_mut()
                .start_return(*range, self.session.next_sequence());
        }
        chosen
    }

    /// Number of queued or in-flight updates.
    fn unacknowledged(&self) -> u64 {
        (self.table.dirty().len() + self.fixed.unreported() + self.session.updates_in_flight())
            as u64
    }
}

/// Distinguishes a batch from one with the same number that was built before the machine was reverted. The clock will
/// not show the same nanosecond again, and 0 means that the nonce is unknown.
fn nonce(now: LocalTime) -> u64 {
    now.as_nanos().max(1)
}

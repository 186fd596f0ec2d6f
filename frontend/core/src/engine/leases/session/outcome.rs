//! Applies the store's response to a batch: acknowledgements, refusals and the time bound.
//!
//! Only this module advances `acked_until` on an acknowledgement (FO-406). After a refusal, the store's record wins.
//! If it has none, the local promise is dropped and counted.

use super::lifecycle::Stop;
use crate::engine::leases::{Leases, Notification};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{BatchOutcome, RangeRequest, SessionBatch, UpdateRefusal};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{LogIndex, Prefix, UpdateSeq};

/// The store's decision on one update.
#[derive(Debug, Clone, Copy)]
enum Decision {
    /// Committed at this log index.
    Accepted(LogIndex),
    Refused(UpdateRefusal),
    /// Decided, but the response was lost. The following load shows the result.
    Unknown,
}

impl Leases {
    pub(in crate::engine::leases) fn apply_outcome(
        &mut self,
        now: LocalTime,
        index: LogIndex,
        outcome: &BatchOutcome,
        notifications: &mut Vec<Notification>,
    ) {
        let Some((first_sent, batch)) = self.session.batches.take_answered(outcome.sequence) else { return };
        self.counts.acknowledgements.add(now.saturating_since(first_sent));
        if self.cluster_time_at_most(now).is_some_and(|bound| outcome.stamp > bound) {
            // Both local clocks stalled, for example in a suspended virtual machine.
            self.clock_jumped(now);
            notifications.push(Notification::ClocksStalled);
        }
        if self.session.batches.proves_time(outcome.sequence) {
            let timing = self.timing();
            self.time.tighten_bound(outcome.stamp, first_sent, now, &timing);
            if outcome.extended {
                let from = if is_off(Mechanism::DeadlineFromSendTime) { now } else { first_sent };
                self.time.record_extension(from);
            }
        }
        if outcome.extended {
            self.session.unassigned_since = None;
        } else {
            self.session.on_not_extended(now, self.has_relationship());
        }
        let mut refused: Vec<(Prefix, UpdateRefusal)> =
            outcome.refused.iter().map(|r| (r.prefix, r.refusal)).collect();
        refused.sort_unstable_by_key(|(prefix, _)| *prefix);
        for update in &batch.updates {
            let decision = match refused.binary_search_by_key(&update.prefix, |(prefix, _)| *prefix) {
                Ok(at) => Decision::Refused(refused[at].1),
                Err(_) => Decision::Accepted(index),
            };
            self.settle(update, decision, notifications);
        }
        self.resolve_fixed_claims(&batch.fixed, notifications);
        self.check_caught_up(outcome.sequence, notifications);
        self.finish_batch(now, &batch);
    }

    /// Settles batches that the store applied but will not answer, because a load follows instead.
    pub(super) fn settle_lost_outcomes(
        &mut self,
        now: LocalTime,
        up_to: UpdateSeq,
        notifications: &mut Vec<Notification>,
    ) {
        while let Some(batch) = self.session.batches.take_applied(up_to) {
            for update in &batch.updates {
                self.settle(update, Decision::Unknown, notifications);
            }
            self.finish_batch(now, &batch);
        }
    }

    fn finish_batch(&mut self, now: LocalTime, batch: &SessionBatch) {
        for request in &batch.requests {
            if let Some(pool) = self.ranges.pool_mut(request.pool) {
                match request {
                    RangeRequest { index: Some(_), .. } => pool.demand.on_hinted_response(),
                    RangeRequest { is_spare: true, .. } => pool.demand.reserve.on_response(now),
                    _ => pool.demand.on_response(now),
                }
            }
        }
        for range in &batch.returned {
            self.ranges.finish_return(*range, batch.sequence);
        }
        if batch.handover.as_ref().is_some_and(|part| part.is_last) {
            self.handover = None;
        }
        if batch.closing {
            self.session.stop = Stop::Closed;
        }
    }

    fn settle(&mut self, update: &LeaseUpdate, decision: Decision, notifications: &mut Vec<Notification>) {
        if let Decision::Refused(reason) = decision {
            *self.counts.refused.entry(reason).or_default() += 1;
        }
        if update.kind == UpdateKind::Adopt {
            let accepted = if let Decision::Accepted(index) = decision { Some(index) } else { None };
            return self.settle_adoption(update, accepted, notifications);
        }
        let Some(at) = self.records.find(update.prefix) else { return };
        if !self.records.finish_update(at, update.kind, &update.binding) {
            return;
        }
        let before = self.records.vacancy(update.prefix);
        match decision {
            Decision::Accepted(index) => self.on_accepted(at, update, index),
            Decision::Refused(reason) => self.on_refused(at, update.kind, reason),
            Decision::Unknown => {}
        }
        self.sync_vacancy(update.prefix, before);
    }

    fn on_accepted(&mut self, at: u32, update: &LeaseUpdate, index: LogIndex) {
        let created = self.session.creation_index(index);
        // Newer extra fields may have been queued since the update was sent.
        let with_extra = !self.has_unreported_extra(at);
        if !self.records.apply_accepted(at, update, index, created, with_extra) {
            self.records.revert_state(at);
        }
    }

    fn on_refused(&mut self, at: u32, kind: UpdateKind, reason: UpdateRefusal) {
        if kind == UpdateKind::Promise {
            // The lease's queued updates depend on the refused promise.
            self.withdraw(at);
        }
        let Some(record) = self.records.get(at) else { return };
        if record.has_promise_in_flight() {
            return;
        }
        if record.version().0 > 0 {
            self.records.revert_state(at);
        } else if reason == UpdateRefusal::OtherClient {
            // The other client's record follows in the stream. Until then the address must not be assigned, and the
            // client that was promised it here must not keep it.
            self.records.set_state(at, LeaseState::Reset);
        } else if record.is_synced() {
            self.drop_record(at);
        }
    }
}

//! Opens sessions (R6) and applies their batches in order.

use super::Session;
use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{BatchOutcome, HostProof, SessionBatch, StoreEvent, UpdateOutcome};
use leasehold_proto::types::{Epoch, FrontendId, UpdateSeq};

impl Machine {
    /// R6: opens a session, superseding the frontend's previous one. That one gets no further grants or extensions,
    /// and its ranges stay closed until it has fully expired.
    pub(in crate::machine) fn open(
        &mut self,
        frontend: &FrontendId,
        host: Option<HostProof>,
        out: &mut Applied,
    ) -> Outcome {
        let Some(cluster) = &self.cluster else { return Outcome::NotBootstrapped };
        self.epoch_counter += 1;
        let epoch = Epoch::new(cluster.incarnation, self.epoch_counter);
        if let Some(old) = self.sessions.open(epoch, Session::new(frontend.clone(), host, self.time)) {
            self.supersede(old, epoch, out);
        }
        if let Some(host) = host {
            self.apply_host_proof(epoch, host);
        }
        self.schedule_session(epoch);
        Outcome::SessionOpened(epoch)
    }

    fn supersede(&mut self, old: Epoch, by: Epoch, out: &mut Applied) {
        let at = self.applied;
        if let Some(session) = self.sessions.get_mut(old) {
            session.superseded_by = Some(by);
            session.superseded_index = at;
            out.emit(Audience::Session(old), StoreEvent::Superseded { by, at });
        }
        if is_off(Mechanism::ClosedRanges) {
            self.release_ranges_of(old, out);
        }
        self.close_ranges_of(old, out);
        self.rescan_for_session(old);
        self.schedule_session(old);
    }

    /// Applies each batch exactly once, in sequence order (docs/design/safety.md#message-ordering).
    pub(in crate::machine) fn apply_batch(&mut self, batch: &SessionBatch, out: &mut Applied) -> Outcome {
        let epoch = batch.epoch;
        let Some(session) = self.sessions.get(&epoch) else { return Outcome::UnknownSession };
        let (applied, is_terminated) = (session.applied_sequence, session.is_terminated());
        if batch.sequence <= applied && !is_off(Mechanism::Idempotence) {
            return Outcome::BatchRepeated { applied };
        }
        if batch.sequence > applied.next() {
            return Outcome::BatchOutOfOrder { applied };
        }
        if let Some(session) = self.sessions.get_mut(epoch) {
            session.applied_sequence = applied.max(batch.sequence);
            if session.superseded_by.is_some() && self.format >= FORMAT_WAITS_END {
                session.last_batch_at = self.time;
            }
        }
        let joins_late = applied == UpdateSeq(0) && is_terminated;
        if is_terminated {
            // A fully expired session's updates are refused (R4). Reclaim its ranges first, so that it cannot return
            // them as if it had closed cleanly.
            self.reopen_expired_ranges(epoch, out);
        }
        if joins_late {
            // From now on it counts as a session that may have extended leases that ended.
            self.rescan_for_session(epoch);
        }
        let refused = self.apply_updates(epoch, batch, out);
        if let Some(part) = &batch.handover {
            self.apply_handover(epoch, part, out);
        }
        self.apply_fixed(epoch, &batch.fixed, out);
        self.apply_registrations(epoch, &batch.registrations, out);
        self.free_returned(epoch, &batch.returned, out);
        // Extend using the autonomy from before this batch, which may acknowledge a shorter one.
        let extended = self.extend(epoch);
        self.acknowledge_events(epoch, batch);
        if batch.closing {
            self.close(epoch, out);
        }
        self.grant_requested(epoch, &batch.requests, out);
        let outcome = BatchOutcome { sequence: batch.sequence, stamp: self.time, extended, refused };
        out.emit(Audience::Session(epoch), StoreEvent::Batch(outcome));
        Outcome::BatchApplied(batch.sequence)
    }

    fn apply_updates(&mut self, epoch: Epoch, batch: &SessionBatch, out: &mut Applied) -> Vec<UpdateOutcome> {
        let mut refused = Vec::new();
        for update in &batch.updates {
            match self.apply_update(epoch, update, out) {
                Ok(()) => self.counters.updates += 1,
                Err(refusal) => {
                    *self.counters.refused.entry(refusal).or_default() += 1;
                    refused.push(UpdateOutcome { prefix: update.prefix, refusal });
                }
            }
        }
        refused
    }

    /// Records that the session has seen all events up to an index, after its own earlier updates (R2). The index is
    /// capped at the last applied one.
    fn acknowledge_events(&mut self, epoch: Epoch, batch: &SessionBatch) {
        let bound = self.applied;
        let Some(session) = self.sessions.get_mut(epoch) else { return };
        let before = session.acked_index;
        let acked = before.max(batch.acked_index.min(bound));
        let unblocks = session.is_terminated() && acked > before;
        session.acked_index = acked;
        if acked > before && self.pools.values().any(|pool| pool.crosses_limit_change(before, acked)) {
            self.on_deadline_change(epoch);
        } else if unblocks {
            self.rescan_for_session(epoch);
        }
    }
}

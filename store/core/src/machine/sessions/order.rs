//! Opening sessions (R6), and taking their batches in the one order.

use super::Session;
use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{BatchOutcome, HostProof, SessionBatch, StoreEvent, UpdateOutcome};
use leasehold_proto::words::{Epoch, FrontendId, UpdateSeq};

impl Machine {
    /// R6: opens a new session of a frontend, which supersedes the older one. The older session is granted nothing more
    /// and is never extended. Its ranges stay closed until it is dead for certain.
    pub(in crate::machine) fn open(
        &mut self,
        frontend: &FrontendId,
        host: Option<HostProof>,
        out: &mut Applied,
    ) -> Outcome {
        let Some(cluster) = &self.cluster else { return Outcome::NotFounded };
        self.epoch_counter += 1;
        let epoch = Epoch::new(cluster.incarnation, self.epoch_counter);
        if let Some(old) = self.sessions.open(epoch, Session::new(frontend.clone(), host, self.time)) {
            self.supersede(old, epoch, out);
        }
        if let Some(host) = host {
            self.prove_gone(epoch, host);
        }
        self.schedule_session(epoch);
        Outcome::SessionOpened(epoch)
    }

    fn supersede(&mut self, old: Epoch, by: Epoch, out: &mut Applied) {
        let at = self.applied;
        if let Some(session) = self.sessions.change(old) {
            session.superseded_by = Some(by);
            session.superseded_index = at;
            out.tell(Audience::Session(old), StoreEvent::Superseded { by, at });
        }
        if is_off(Mechanism::ClosedRanges) {
            self.release_ranges_of(old, out);
        }
        self.close_ranges_of(old, out);
        self.look_again(old);
        self.schedule_session(old);
    }

    /// Order (docs/design/safety.md#message-ordering): takes each batch of a session once, in the order of their numbers.
    pub(in crate::machine) fn take_batch(&mut self, batch: &SessionBatch, out: &mut Applied) -> Outcome {
        let epoch = batch.epoch;
        let Some(session) = self.sessions.get(&epoch) else { return Outcome::UnknownSession };
        let (applied, is_gone) = (session.applied_sequence, session.is_gone());
        if batch.sequence <= applied && !is_off(Mechanism::Idempotence) {
            return Outcome::BatchRepeated { applied };
        }
        if batch.sequence > applied.next() {
            return Outcome::BatchOutOfOrder { applied };
        }
        if let Some(session) = self.sessions.change(epoch) {
            session.applied_sequence = applied.max(batch.sequence);
            if session.superseded_by.is_some() && self.format >= FORMAT_WAITS_END {
                session.told_at = self.time;
            }
        }
        let joins_late = applied == UpdateSeq(0) && is_gone;
        if is_gone {
            // If the session is dead for certain, its updates change nothing (R4). So it loses its ranges first, and
            // cannot give them back as if it had closed cleanly.
            self.reopen_ranges_of_dead(epoch, out);
        }
        if joins_late {
            // From now on it counts as a session that may have extended leases that ended.
            self.look_again(epoch);
        }
        let refused = self.take_updates(epoch, batch, out);
        if let Some(part) = &batch.handover {
            self.take_handover(epoch, part, out);
        }
        self.take_fixed(epoch, &batch.fixed, out);
        self.take_registrations(epoch, &batch.registrations, out);
        self.take_back(epoch, &batch.returned, out);
        // The extension is judged by the session's autonomy before this batch, which may acknowledge a shorter one.
        let extended = self.extend(epoch);
        self.acknowledge_events(epoch, batch);
        if batch.closing {
            self.close(epoch, out);
        }
        self.grant_requested(epoch, &batch.requests, out);
        let outcome = BatchOutcome { sequence: batch.sequence, stamp: self.time, extended, refused };
        out.tell(Audience::Session(epoch), StoreEvent::Batch(outcome));
        Outcome::BatchTaken(batch.sequence)
    }

    fn take_updates(&mut self, epoch: Epoch, batch: &SessionBatch, out: &mut Applied) -> Vec<UpdateOutcome> {
        let mut refused = Vec::new();
        for update in &batch.updates {
            match self.take_update(epoch, update, out) {
                Ok(()) => self.counters.updates += 1,
                Err(refusal) => {
                    *self.counters.refused.entry(refusal).or_default() += 1;
                    refused.push(UpdateOutcome { prefix: update.prefix, refusal });
                }
            }
        }
        refused
    }

    /// Notes that the session has read every event up to an index, after all its own earlier updates (R2). It cannot
    /// have read events that are not applied yet.
    fn acknowledge_events(&mut self, epoch: Epoch, batch: &SessionBatch) {
        let bound = self.applied;
        let Some(session) = self.sessions.change(epoch) else { return };
        let before = session.acked_index;
        let acked = before.max(batch.acked_index.min(bound));
        let lets_go = session.is_gone() && acked > before;
        session.acked_index = acked;
        if acked > before && self.pools.values().any(|pool| pool.learns_spans(before, acked)) {
            self.deadline_moved(epoch);
        } else if lets_go {
            self.look_again(epoch);
        }
    }
}

//! Applies the store's decision on each update of a batch.
//!
//! Only this module advances `acked_until` on an acknowledgement (FO-406). After a refusal, the store's record wins.
//! If it has none, the local promise is dropped and counted.

use super::{Decision, LeaseTable};
use crate::engine::leases::session::Session;
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::LogIndex;

impl LeaseTable {
    pub(in crate::engine::leases) fn settle(
        &mut self,
        session: &Session,
        update: &LeaseUpdate,
        decision: Decision,
    ) {
        if let Decision::Refused(reason) = decision {
            *self.counts.refused.entry(reason).or_default() += 1;
        }

        // An adoption is not a promise, so no record changes unless the store accepts it.
        if update.kind == UpdateKind::Adopt {
            if let Decision::Accepted(index) = decision {
                self.counts.adopted += 1;
                let before = self.records.vacancy(update.prefix);
                if self.records.apply_adoption(update, index) {
                    self.sync_vacancy(update.prefix, before);
                }
            }
            return;
        }

        let Some(at) = self.records.find(update.prefix) else {
            return;
        };
        if !self.records.finish_update(at, update.kind, &update.binding) {
            return;
        }

        let before = self.records.vacancy(update.prefix);
        match decision {
            Decision::Accepted(index) => self.on_accepted(session, at, update, index),
            Decision::Refused(reason) => self.on_refused(at, update.kind, reason),
            Decision::Unknown => {}
        }
        self.sync_vacancy(update.prefix, before);
    }

    fn on_accepted(&mut self, session: &Session, at: u32, update: &LeaseUpdate, index: LogIndex) {
        let created = session.creation_index(index);
        // Newer extra fields may have been queued since the update was sent.
        let with_extra = !self.dirty.has_unreported_extra(&self.records, at);
        if !self
            .records
            .apply_accepted(at, update, index, created, with_extra)
        {
            self.records.revert_state(at);
        }
    }

    fn on_refused(&mut self, at: u32, kind: UpdateKind, reason: UpdateRefusal) {
        if kind == UpdateKind::Promise {
            // The lease's queued updates depend on the refused promise.
            self.dirty.withdraw(&mut self.records, at);
        }

        let Some(record) = self.records.get(at) else {
            return;
        };
        if record.has_promise_in_flight() {
            return;
        }

        if record.version().0 > 0 {
            // The store has a record of the address.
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

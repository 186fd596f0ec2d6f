//! Checks and counters for each committed entry.
//!
//! Apart from adoption, an update outside its session's grants must have no effect (R1). This is checked by comparing
//! the reference machine before and after the entry.

use super::world::{World, trace};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::{Epoch, LogIndex, Prefix, RangeId};
use leasehold_store_core::machine::{Applied, Command, CommandBatch, ConflictKind, Outcome};
use std::collections::BTreeMap;

/// An update that would create a lease in a range that its session does not own, with the record's previous version.
pub(super) struct UngrantedUpdate {
    prefix: Prefix,
    version: Option<LogIndex>,
}

impl World {
    /// The updates of an entry that would create a lease outside their session's grants.
    pub(super) fn ungranted_updates(&self, batch: &CommandBatch) -> Vec<UngrantedUpdate> {
        let machine = &self.store.reference;
        let mut owners: Option<BTreeMap<RangeId, Epoch>> = None;
        let mut ungranted = Vec::new();
        let mut update_counts: BTreeMap<Prefix, u32> = BTreeMap::new();
        for command in &batch.commands {
            if let Some(session) = command.session_batch() {
                for u in &session.updates {
                    *update_counts.entry(u.prefix).or_default() += 1;
                }
            }
        }
        for command in &batch.commands {
            let Some(session) = command.session_batch() else {
                continue;
            };
            for update in session
                .updates
                .iter()
                .filter(|u| u.kind == UpdateKind::Promise)
            {
                // If two sessions update the lease in one entry, the other may have created it legitimately.
                if update_counts.get(&update.prefix) != Some(&1) {
                    continue;
                }
                let record = machine.lease(update.prefix);
                if record.as_ref().is_some_and(|r| r.state != LeaseState::Free) {
                    continue;
                }
                let owners = owners.get_or_insert_with(|| {
                    let owned = machine.ranges().filter_map(|r| Some((r.range, r.owner?.0)));
                    owned.collect()
                });
                // The range may belong to the address's previous pool.
                let contains_lease = |range: &RangeId| {
                    machine
                        .pool(range.pool)
                        .is_some_and(|p| p.range_of(update.prefix) == Some(*range))
                };
                if !owners
                    .iter()
                    .any(|(range, owner)| *owner == session.epoch && contains_lease(range))
                {
                    let version = record.map(|r| r.version);
                    ungranted.push(UngrantedUpdate {
                        prefix: update.prefix,
                        version,
                    });
                }
            }
        }
        ungranted
    }

    /// Checks that these updates changed nothing.
    pub(super) fn check_ungranted(&mut self, ungranted: &[UngrantedUpdate], index: LogIndex) {
        for UngrantedUpdate { prefix, version } in ungranted {
            let now = self
                .store
                .reference
                .lease(*prefix)
                .map(|r| (r.version, r.state));
            let changed =
                now.is_some_and(|(v, state)| Some(v) != *version && state != LeaseState::Free);
            if changed {
                self.fail(format!(
                    "R1: {prefix} was leased by entry {index} outside its session's grants"
                ));
            }
        }
    }

    /// Checks and counts the effects of an entry, including the outcomes of operator commands.
    pub(super) fn check_entry(&mut self, batch: &CommandBatch, applied: &Applied, index: LogIndex) {
        if self.store.reference.counters().times_bounded > 0 {
            self.fail(format!(
                "R3: the store clamped times from a correct frontend in entry {index}"
            ));
        }
        for (command, outcome) in batch.commands.iter().zip(&applied.outcomes) {
            if let Outcome::SessionOpened(epoch) = outcome {
                self.counts.sessions += 1;
                let proven =
                    self.store.reference.sessions().filter(|s| {
                        s.superseded_by == Some(*epoch) && s.proven_terminated.is_some()
                    });
                self.counts.termination_proofs += proven.count() as u64;
            }
            self.record_operator_outcome(command, outcome);
            self.record_reconfigure_outcome(outcome);
            if let (Command::JournalBatch { batch, .. }, Outcome::BatchApplied(_)) =
                (command, outcome)
            {
                self.counts.journals_applied += u64::from(batch.closing);
                self.counts.journal_updates += batch.updates.len() as u64;
            }
            if let Some(session) = command.session_batch() {
                for u in &session.updates {
                    self.record_acknowledged(u);
                }
            }
        }
        self.check_quarantines();
        self.check_for_data_loss();
        self.check_events(batch, applied, index);
    }

    fn check_events(&mut self, batch: &CommandBatch, applied: &Applied, index: LogIndex) {
        for event in &applied.events {
            match &event.event {
                StoreEvent::Registration(registration) => {
                    self.record_registration(registration);
                    self.check_registration_conflict(registration.address, index);
                }
                StoreEvent::Lease(lease) if lease.state == LeaseState::Active => {
                    if !lease.confirmation.is_confirmed() || lease.epoch.is_none() {
                        trace!(
                            self,
                            "  {} is {:?} for {:?}",
                            lease.prefix,
                            lease.confirmation,
                            lease.binding.duid
                        );
                    }
                    let key = self.assignment_key(
                        lease.prefix,
                        lease.binding.duid.as_bytes(),
                        lease.binding.iaid.0,
                    );
                    let highest = self.acknowledged.entry(key).or_default();
                    *highest = (*highest).max(lease.acked_until);
                    self.check_registration_conflict(lease.prefix.bits(), index);
                }
                StoreEvent::Lease(lease) if lease.state != LeaseState::Active => {
                    trace!(self, "  {} is {}", lease.prefix, lease.state.name());
                    if lease.state == LeaseState::Reset && self.store.history > 0 {
                        self.disasters.reset.insert(lease.prefix);
                    }
                    let freed = lease.state == LeaseState::Free && self.healed_at.is_none();
                    self.counts.freed_during_faults += u64::from(freed);
                }
                StoreEvent::Batch(outcome) => {
                    for refused in &outcome.refused {
                        trace!(
                            self,
                            "  {} is refused: {:?}", refused.prefix, refused.refusal
                        );
                    }
                }
                StoreEvent::Superseded { .. } => self.counts.sessions_superseded += 1,
                StoreEvent::Forgotten(lease) => {
                    trace!(self, "  {} is forgotten", lease.prefix);
                    self.counts.free_leases_deleted += 1;
                    self.forgotten_at.insert(lease.prefix, index);
                }
                StoreEvent::Range(range) if range.replaced && !range.closed => {
                    self.counts.ranges_replaced += 1
                }
                StoreEvent::Range(range) if range.closed => self.counts.ranges_closed += 1,
                StoreEvent::Range(range) if !range.owner.is_none() => {
                    for id in range.ranges.iter() {
                        let last = self.last_owners.insert(id, range.frontend.clone());
                        let other = last.is_some_and(|last| last != range.frontend);
                        self.counts.range_handoffs += u64::from(other);
                    }
                }
                StoreEvent::Network(_) => {
                    self.disasters.changed_at = self.now;
                    if batch
                        .commands
                        .iter()
                        .any(|c| matches!(c, Command::Session(b) if b.handover.is_some()))
                    {
                        self.record_restored_network();
                    }
                }
                StoreEvent::Host(event) => self.count_host_event(event),
                StoreEvent::ReturnRanges { .. } => self.counts.range_return_requests += 1,
                StoreEvent::Reconfigure(request) => self.check_reconfigure_request(request),
                _ => {}
            }
        }
    }

    /// Tracks the highest `acked_until` of each assignment, which the store discards when the address is freed.
    fn record_acknowledged(&mut self, update: &LeaseUpdate) {
        let record = self
            .store
            .reference
            .lease(update.prefix)
            .filter(|l| l.binding == update.binding);
        if let Some(record) = record {
            let key = self.assignment_key(
                update.prefix,
                update.binding.duid.as_bytes(),
                update.binding.iaid.0,
            );
            let highest = self.acknowledged.entry(key).or_default();
            *highest = (*highest).max(record.acked_until);
        }
    }

    /// Counts the recorded conflicts.
    pub(super) fn count_conflicts(&mut self) {
        for (_, conflict) in self.store.reference.conflicts() {
            match conflict.kind {
                ConflictKind::TwoClients { .. } => self.counts.conflicts_two_clients += 1,
                ConflictKind::TwoAddresses { .. } => self.counts.conflicts_two_addresses += 1,
                ConflictKind::Disputed { .. } => {}
            }
        }
    }
}

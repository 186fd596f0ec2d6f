//! Applies messages from the store in order of arrival, and changes in the connection.

use super::Leases;
use crate::engine::leases::api::Notification;
use crate::engine::leases::previous;
use crate::engine::leases::snapshot::Snapshot;
use crate::engine::leases::table::Decision;
use leasehold_model::network::Network;
use leasehold_model::session::{
    BatchOutcome, FromStore, LoadChunk, RefusalReason, Refused, SessionBatch, StoreEvent,
    StreamEntry, UpdateRefusal, Welcome,
};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, LogIndex, Prefix, UpdateSeq};
use std::sync::Arc;
use std::time::Duration;

impl Leases {
    /// Records a new connection to a store node and queues Hello.
    pub(crate) fn connected(&mut self, now: LocalTime) {
        self.remember_session(now);
        if self.session.previous.is_none() {
            self.session.predecessor.position = self.journal.last_position(now).map(Box::new);
        }

        // Updates made after the session was found to have ended must be reported first.
        if self.session.is_reopening() && self.is_fully_synced() {
            self.replace_session(Epoch::NONE);
        }
        self.session.on_connect();
    }

    /// Updates the summary for the next Hello. Must run before the session's state is dropped.
    fn remember_session(&mut self, now: LocalTime) {
        if !self.session.epoch().is_none() {
            let earlier = self.session.previous.take();
            // Until the handover is complete, the next Hello must still describe the lost cluster's state.
            let handing_over = if self.handover.is_pending() {
                earlier
            } else {
                None
            };
            let summary = previous::summarize(
                &self.session,
                &self.table,
                &self.fixed,
                handing_over.map(|old| *old),
                now,
            );
            self.session.previous = Some(Box::new(summary));
        }
    }

    /// Records the loss of the connection. In-flight batches are kept for resending.
    pub(crate) fn disconnected(&mut self, now: LocalTime) {
        self.session.on_disconnect(now);
        self.journal_request = None;
        self.postponed_inquiries.clear();
        self.fetches.clear();
        self.claims.inquiries.clear();
    }

    /// Handles a suspected pause of this length (docs/design/safety.md#paused-machines).
    pub(crate) fn clock_jumped(&mut self, now: LocalTime, pause: Duration) {
        self.session.clock_jumped(now, pause);
        self.fixed.clock_jumped();
    }

    /// Applies one message from the store and appends the resulting notifications.
    pub(crate) fn apply(
        &mut self,
        now: LocalTime,
        message: FromStore,
        notifications: &mut Vec<Notification>,
    ) {
        // A partner's inquiry can make this frontend assign a lease.
        self.table.dirty_mut().time = self.session.update_time(now);

        match message {
            FromStore::Welcome(welcome) => self.handle_welcome(now, &welcome, notifications),
            FromStore::Refused(refused) => {
                self.remember_session(now);
                self.handle_refusal(now, &refused, notifications);
            }
            FromStore::JournalRequest(sequence) => self.journal_request = Some(sequence),
            // A late message from a closed connection.
            _ if !self.session.is_connected() => {}
            FromStore::Load(chunk) => self.apply_chunk(now, &chunk, notifications),
            FromStore::Entry(entry) => self.apply_entry(now, &entry, notifications),
            FromStore::HeartbeatAck {
                successor_ended, ..
            } => {
                self.session.update_successor(now, successor_ended);
                self.session
                    .check_session_over(now, self.is_fully_synced(), notifications);
            }
            FromStore::Traces(_) | FromStore::QueryResults(_) | FromStore::UnservedSearch(_) => {}
            FromStore::Liveness(liveness) => {
                self.avoid(&liveness.addresses);
                self.session.apply_liveness(now, liveness, notifications);
            }
            FromStore::ClientLeases {
                link,
                duid,
                leases,
                index: _,
            } => {
                self.fetches
                    .apply_fetched(&self.session, &mut self.table, link, &duid, &leases);
                notifications.push(Notification::Fetched { link, duid });
            }
            FromStore::Inquire(inquiry) => {
                // The partner's Reply may be waiting for an unreported lease.
                self.session.stop_gathering();
                self.answer_inquiry(now, inquiry);
            }
            FromStore::Referral(referral) if referral.is_complete => {
                self.claims
                    .complete_referral(now, &referral.inquiry.binding, notifications);
            }
            FromStore::Referral(referral) => {
                self.session.stop_gathering();
                self.answer_referral(now, referral);
            }
            FromStore::Denied(inquiry) => self.claims.apply_denial(now, &inquiry, notifications),
        }

        if self.session.is_loaded() {
            self.handover.finish();
            self.answer_postponed_inquiries(now);
        }
        self.table.work();
    }

    fn handle_welcome(
        &mut self,
        now: LocalTime,
        welcome: &Welcome,
        notifications: &mut Vec<Notification>,
    ) {
        if !self.session.on_welcome(now) {
            return;
        }

        let after_crash =
            !welcome.supersedes.is_none() && welcome.supersedes != self.session.epoch();
        let is_new_session = welcome.epoch != self.session.epoch();
        if is_new_session {
            self.replace_session(welcome.epoch);
            self.journal.drop_recovered();
            self.handover.start(now, welcome);
            if self.handover.is_pending() {
                self.table.drop_registrations();
            }
        } else if self.session.has_forgotten_batches(welcome) {
            self.report_after_revert(now, welcome.applied_sequence);
            notifications.push(Notification::Reverted);
        }

        if !welcome.resumed {
            self.settle_lost_outcomes(now, welcome.applied_sequence, notifications);
            self.table.start_load();
            self.fixed.start_host_load(&self.session, is_new_session);
            if !welcome.hosts_follow {
                self.fixed.finish_host_load(&mut self.table);
            }
        }

        self.session.start_stream(welcome);
        self.set_draining(welcome.draining);

        if let Some(secret) = &welcome.reconfigure_secret {
            self.set_secret(secret, Some(welcome.reconfigure_commands), notifications);
        }
        self.session.awaits_first_secret = welcome.reconfigure_secret.is_none();

        if let Some(network) = &welcome.network {
            self.apply_network(now, network, notifications);
        }

        notifications.push(Notification::Welcomed { after_crash });
    }

    fn handle_refusal(
        &mut self,
        now: LocalTime,
        refused: &Refused,
        notifications: &mut Vec<Notification>,
    ) {
        self.session.on_refusal();
        match refused.reason {
            // The session was superseded after the last event that it read, and will receive no more.
            RefusalReason::Superseded => self
                .session
                .mark_superseded(self.session.events_read(), notifications),
            RefusalReason::UnknownSession if !self.session.is_superseded() => {
                // If the session was still handing over, the earlier snapshot has more than this one would.
                let kept = &self.handover.kept;
                let room = self.limits.updates_per_batch_max;
                if !self.handover.is_pending()
                    && let Some(snapshot) =
                        Snapshot::take(&self.session, &self.table, &self.fixed, kept, now, room)
                {
                    self.handover.save(snapshot, self.table.records());
                }
                self.replace_session(Epoch::NONE);
            }
            _ => {}
        }

        notifications.push(Notification::ConnectionRefused(refused.clone()));
    }

    /// Starts session `epoch`, which is `Epoch::NONE` if the store has yet to open it. Drops the old session's leases
    /// and ranges, since none of its promises is still valid.
    fn replace_session(&mut self, epoch: Epoch) {
        self.table.reset(&self.session);
        self.fixed.reset();
        self.known_relays.restart();
        self.fetches.clear();
        self.claims.inquiries.clear();
        self.claims.adoptions.clear();
        // After a restore, the warning would ask for another.
        self.claims.unknown = Default::default();
        self.postponed_inquiries.clear();
        self.working_ranges.get_mut().reset();
        self.session.replace(epoch);
    }

    fn apply_chunk(
        &mut self,
        now: LocalTime,
        chunk: &LoadChunk,
        notifications: &mut Vec<Notification>,
    ) {
        self.fixed
            .apply_chunk(&mut self.table, chunk, notifications);
        for lease in &chunk.leases {
            self.table.apply_lease(&self.session, lease);
        }
        for range in &chunk.ranges {
            self.table
                .apply_range(&self.session, now, range, notifications);
        }
        for registration in &chunk.registrations {
            self.table.apply_registration(registration);
        }

        if let Some(index) = chunk.done {
            self.finish_load(index, notifications);
        }
    }

    fn finish_load(&mut self, index: LogIndex, notifications: &mut Vec<Notification>) {
        if self.session.is_loaded() {
            return;
        }

        self.session.mark_load_read(self.table.dirty_mut(), index);
        self.table.finish_load();
        self.fetches.clear();
        notifications.push(Notification::Loaded);
    }

    fn apply_entry(
        &mut self,
        now: LocalTime,
        entry: &StreamEntry,
        notifications: &mut Vec<Notification>,
    ) {
        // The entry was already applied, or is covered by the load.
        if entry.index <= self.session.events_read() {
            return;
        }

        let mut needs_ack = false;
        let mut has_outcome = false;
        for event in &entry.events {
            match event {
                StoreEvent::Batch(outcome) => {
                    self.apply_outcome(now, entry.index, outcome, notifications);
                    has_outcome = true;
                }
                StoreEvent::Lease(lease) => {
                    needs_ack |= lease.state.awaits_freeing();
                    self.table.apply_lease(&self.session, lease);
                    if lease.state == LeaseState::Free {
                        self.table
                            .trim_free_records(&self.session, lease, entry.index);
                    }
                    if lease.state == LeaseState::Active {
                        self.claims.resolve_inquiry(lease.prefix, notifications);
                    }
                }
                StoreEvent::Forgotten(lease) => {
                    self.table
                        .forget_free(&self.session, lease.prefix, entry.index)
                }
                StoreEvent::Range(range) => {
                    needs_ack = true;
                    self.table
                        .apply_range(&self.session, now, range, notifications);
                }
                StoreEvent::PoolExhausted { pool, exhausted } => {
                    if let Some(ranges) = self.table.ranges_mut().pool_mut(*pool) {
                        ranges.demand.set_exhausted(now, *exhausted);
                    }
                    notifications.push(Notification::PoolStatus(*pool));
                }
                StoreEvent::Network(network) => {
                    needs_ack = true;
                    self.apply_network(now, network, notifications);
                }
                StoreEvent::Superseded { at, .. } => {
                    self.session.mark_superseded(*at, notifications)
                }
                StoreEvent::ReturnRanges { pool, ranges } => {
                    // The partner is waiting, and a range with unreported leases cannot be returned.
                    self.session.stop_gathering();
                    self.table.ranges_mut().request_return(now, *pool, *ranges)
                }
                StoreEvent::Registration(registration) => {
                    self.table.apply_registration(registration)
                }
                StoreEvent::Host(event) => {
                    needs_ack = true;
                    self.fixed
                        .apply_host_event(&mut self.table, event, notifications);
                }
                StoreEvent::Draining { on } => {
                    self.set_draining(*on);
                    notifications.push(Notification::Draining { on: *on });
                }
                StoreEvent::ReconfigureSecret(secret) => {
                    // No Reconfigure request precedes a cluster's first secret.
                    let is_first = std::mem::take(&mut self.session.awaits_first_secret);
                    self.set_secret(secret, is_first.then_some(0), notifications);
                }
                StoreEvent::Reconfigure(order) => {
                    notifications.push(Notification::Reconfigure(Arc::clone(order)))
                }
            }
        }

        // The store does not wait for entries that contain only batch outcomes. Acknowledging them would produce
        // another outcome, in an endless loop.
        self.session
            .mark_entry_read(self.table.dirty_mut(), entry, needs_ack);
        self.session
            .check_session_over(now, self.is_fully_synced(), notifications);

        if has_outcome {
            self.answer_postponed_referrals(now);
        }
    }

    fn apply_network(
        &mut self,
        now: LocalTime,
        network: &Arc<Network>,
        notifications: &mut Vec<Notification>,
    ) {
        self.session.configure(now, self.table.network(), network);
        self.fixed.configure(network);
        self.table.configure(&mut self.session, network);
        notifications.push(Notification::Network);
    }

    fn set_secret(
        &mut self,
        secret: &ReconfigureSecret,
        requests: Option<u64>,
        notifications: &mut Vec<Notification>,
    ) {
        self.handover.kept.secret = Some(secret.clone());
        notifications.push(Notification::ReconfigureSecret {
            secret: secret.clone(),
            requests,
        });
    }

    /// Starts or stops draining. A draining frontend returns all ranges and assigns no new leases, but still renews.
    /// Afterwards it requests ranges again.
    fn set_draining(&mut self, on: bool) {
        if self.session.set_draining(on) {
            self.table.ranges_mut().on_draining_changed();
        }
    }

    fn apply_outcome(
        &mut self,
        now: LocalTime,
        index: LogIndex,
        outcome: &BatchOutcome,
        notifications: &mut Vec<Notification>,
    ) {
        let Some((first_sent, batch)) = self.session.take_answered(now, outcome.sequence) else {
            return;
        };

        if self
            .session
            .cluster_time_at_most(now)
            .is_some_and(|bound| outcome.stamp > bound)
        {
            // Both local clocks stalled, for example in a suspended virtual machine.
            self.clock_jumped(now, Duration::MAX);
            notifications.push(Notification::ClocksStalled);
        }

        self.session
            .apply_outcome(self.table.network(), now, first_sent, outcome);

        let kept = &mut self.handover.kept;
        kept.unseen = outcome.unseen;
        kept.stamp = outcome.stamp;
        kept.network_version = self.table.network().version();

        // The store lists only the updates that it has refused.
        let mut refused: Vec<(Prefix, UpdateRefusal)> = outcome
            .refused
            .iter()
            .map(|r| (r.prefix, r.refusal))
            .collect();
        refused.sort_unstable_by_key(|(prefix, _)| *prefix);
        for update in &batch.updates {
            let decision = match refused.binary_search_by_key(&update.prefix, |(prefix, _)| *prefix)
            {
                Ok(at) => Decision::Refused(refused[at].1),
                Err(_) => Decision::Accepted(index),
            };
            self.settle(update, decision, notifications);
        }

        self.fixed
            .resolve_claims(self.table.records(), &batch.fixed, notifications);
        self.session
            .check_caught_up(outcome.sequence, notifications);
        self.finish_batch(now, &batch, notifications);
    }

    /// Settles batches that the store applied but will not answer, because a load follows instead.
    fn settle_lost_outcomes(
        &mut self,
        now: LocalTime,
        up_to: UpdateSeq,
        notifications: &mut Vec<Notification>,
    ) {
        while let Some(batch) = self.session.take_applied(up_to) {
            for update in &batch.updates {
                self.settle(update, Decision::Unknown, notifications);
            }
            self.finish_batch(now, &batch, notifications);
        }
    }

    fn settle(
        &mut self,
        update: &LeaseUpdate,
        decision: Decision,
        notifications: &mut Vec<Notification>,
    ) {
        self.table.settle(&self.session, update, decision);
        if update.kind == UpdateKind::Adopt {
            self.claims.settle_adoption(update, notifications);
        }
    }

    fn finish_batch(
        &mut self,
        now: LocalTime,
        batch: &SessionBatch,
        notifications: &mut Vec<Notification>,
    ) {
        // R12: the store now refuses versions of the working set that are older than the batch's.
        if !self.session.is_reverted() {
            let pools = self
                .working_ranges
                .get_mut()
                .outdate_below(batch.working_set_version);
            notifications.extend(pools.into_iter().map(Notification::RangeGranted));
        }

        self.table.ranges_mut().finish_batch(now, batch);
        self.fixed.finish_batch(&batch.fixed);
        if batch.handover.is_some() {
            self.handover.on_part_applied(notifications);
        }
        if batch.closing {
            self.session.on_closed();
        }
    }
}

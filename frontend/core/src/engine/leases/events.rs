//! Applies messages from the store in order of arrival.

use super::{Leases, Notification};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::Network;
use leasehold_proto::session::{FromStore, RangeRecord, StoreEvent, StreamEntry};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{PoolId, RelationshipId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Leases {
    /// Applies one message from the store and appends the resulting notifications.
    pub fn apply(&mut self, now: LocalTime, message: FromStore, notifications: &mut Vec<Notification>) {
        match message {
            FromStore::Welcome(welcome) => self.handle_welcome(now, &welcome, notifications),
            FromStore::Refused(refused) => self.handle_refusal(&refused, notifications),
            // A late message from a closed connection.
            _ if !self.connection.is_welcomed() => {}
            FromStore::Load(chunk) => self.apply_chunk(now, &chunk, notifications),
            FromStore::Entry(entry) => self.apply_entry(now, &entry, notifications),
            FromStore::HeartbeatAck { successor_ended, .. } => {
                self.update_successor(now, successor_ended);
                self.check_session_over(now, notifications);
            }
            FromStore::Traces(_) => {}
            FromStore::Liveness(liveness) => {
                // The partner may take over clients now, so it needs their latest leases.
                self.session.stop_gathering();
                self.partners.apply(now, liveness, notifications);
            }
            FromStore::Lookup { link, duid, leases, index: _ } => {
                self.apply_lookup(link, &duid, &leases);
                notifications.push(Notification::LookedUp { link, duid });
            }
            FromStore::Inquire(inquiry) => {
                // The partner's Reply may be waiting for an unreported lease.
                self.session.stop_gathering();
                self.answer_inquiry(now, inquiry);
            }
            FromStore::Denied(inquiry) => self.apply_denial(now, &inquiry, notifications),
        }
        self.work();
    }

    fn apply_entry(&mut self, now: LocalTime, entry: &StreamEntry, notifications: &mut Vec<Notification>) {
        if entry.index <= self.session.events_read() {
            return;
        }
        let mut needs_ack = false;
        for event in &entry.events {
            match event {
                StoreEvent::Batch(outcome) => self.apply_outcome(now, entry.index, outcome, notifications),
                StoreEvent::Lease(lease) => {
                    needs_ack |= lease.state.awaits_freeing();
                    self.apply_lease(lease);
                    if lease.state == LeaseState::Free {
                        self.trim_free_records(lease, entry.index);
                    }
                    if lease.state == LeaseState::Active {
                        self.resolve_inquiry(lease.prefix, notifications);
                    }
                }
                StoreEvent::Forgotten(lease) => self.forget_free(lease.prefix, entry.index),
                StoreEvent::Range(range) => {
                    needs_ack = true;
                    self.apply_range(now, range, notifications);
                }
                StoreEvent::PoolExhausted { pool, exhausted } => {
                    if let Some(ranges) = self.ranges.pool_mut(*pool) {
                        ranges.demand.set_exhausted(now, *exhausted);
                    }
                    notifications.push(Notification::PoolStatus(*pool));
                }
                StoreEvent::Network(network) => {
                    needs_ack = true;
                    self.apply_network(now, network, notifications);
                }
                StoreEvent::Superseded { at, .. } => self.mark_superseded(*at, notifications),
                StoreEvent::ReturnRanges { pool, ranges } => self.ranges.request_return(now, *pool, *ranges),
                StoreEvent::Registration(registration) => self.apply_registration(registration),
                StoreEvent::Host(event) => {
                    needs_ack = true;
                    self.apply_host_event(event, notifications);
                }
                StoreEvent::Draining { on } => {
                    self.set_draining(*on);
                    notifications.push(Notification::Draining { on: *on });
                }
                // No Reconfigure request precedes the secret.
                StoreEvent::ReconfigureSecret(secret) => {
                    notifications
                        .push(Notification::ReconfigureSecret { secret: secret.clone(), requests: 0 });
                }
                StoreEvent::Reconfigure(order) => {
                    notifications.push(Notification::Reconfigure(Arc::clone(order)))
                }
            }
        }
        // The store does not wait for entries that contain only batch outcomes. Acknowledging them would produce
        // another outcome, in an endless loop.
        self.mark_entry_read(entry.index, needs_ack);
        self.check_session_over(now, notifications);
    }

    pub(super) fn apply_range(
        &mut self,
        now: LocalTime,
        range: &RangeRecord,
        notifications: &mut Vec<Notification>,
    ) {
        if self.ranges.apply(now, range, self.session.epoch(), self.is_loaded()) {
            self.mark_registered_slots(range.range);
            // One entry may grant dozens of ranges. Notify once, so that waiting messages are rechecked only once.
            let granted = Notification::RangeGranted(range.range.pool);
            if notifications.last() != Some(&granted) {
                notifications.push(granted);
            }
        }
    }

    pub(super) fn apply_network(
        &mut self,
        now: LocalTime,
        network: &Arc<Network>,
        notifications: &mut Vec<Notification>,
    ) {
        // R4: the store may have acted on the old autonomy, so a longer one must not revive an expired deadline.
        let is_new = self.network.version() != network.version;
        if is_new && self.network.pools().any(|p| self.time.deadline(p).is_some_and(|d| d <= now)) {
            self.time.end_autonomy();
        }
        let relationships_before = self.network.own_relationships();
        let pools_before = self.pool_shapes();
        self.network.set(Arc::clone(network), &self.frontend);
        self.fixed.configure(network);
        self.records.count_ports(self.network.all_limits());
        self.ranges.configure(
            self.network.pools_with_special_addresses(),
            self.session.epoch(),
            self.is_loaded(),
        );
        if !self.is_loaded() {
            self.drop_stale_joined_leases(&relationships_before);
        }
        if self.pool_shapes() != pools_before {
            self.move_all_to_successors(&pools_before);
        }
        notifications.push(Notification::Network);
    }

    /// Drops stale records of newly joined relationships. Their addresses may have been reassigned while this
    /// frontend was not a partner. The load or a client lookup fetches them again.
    fn drop_stale_joined_leases(&mut self, before: &BTreeSet<RelationshipId>) {
        let joined = self.network.pools().filter(|pool| !before.contains(&pool.relationship));
        let joined: BTreeSet<PoolId> = joined.map(|pool| pool.id).collect();
        if joined.is_empty() {
            return;
        }
        let mut dropped_any = false;
        for at in 0..self.records.end() {
            let in_joined_pool = self.records.get(at).is_some_and(|record| joined.contains(&record.pool()));
            if in_joined_pool && self.records.is_unconfirmed(at) {
                self.drop_record(at);
                dropped_any = true;
            }
        }
        if dropped_any {
            self.load.mark_incomplete();
        }
    }
}

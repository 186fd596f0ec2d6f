//! Reading the store's messages, in the order in which they come.

use super::{Leases, News};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::Network;
use leasehold_proto::session::{FromStore, RangeRecord, StoreEvent, StreamEntry};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{PoolId, RelationshipId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Leases {
    /// Takes one message of the store. Appends to `news` what others wait for.
    pub fn apply(&mut self, now: LocalTime, message: FromStore, news: &mut Vec<News>) {
        match message {
            FromStore::Welcome(welcome) => self.take_welcome(now, &welcome, news),
            FromStore::Refused(refused) => self.take_refusal(&refused, news),
            // A late message of a connection that is gone.
            _ if !self.connection.is_welcomed() => {}
            FromStore::Load(chunk) => self.take_chunk(now, &chunk, news),
            FromStore::Entry(entry) => self.take_entry(now, &entry, news),
            FromStore::HeartbeatAnswer { successor_ended, .. } => {
                self.note_successor(now, successor_ended);
                self.note_session_over(now, news);
            }
            FromStore::Traces(_) => {}
            FromStore::Liveness(word) => {
                // The partner may take over clients now, and must know what they were given here.
                self.session.stop_gathering();
                self.partners.take(now, word, news);
            }
            FromStore::Lookup { link, duid, leases, index: _ } => {
                self.take_lookup(link, &duid, &leases);
                news.push(News::LookedUp { link, duid });
            }
            FromStore::Inquire(inquiry) => {
                // The partner's Reply may wait for a record that is not told yet.
                self.session.stop_gathering();
                self.answer_inquiry(now, inquiry);
            }
            FromStore::Denied(inquiry) => self.take_denial(now, &inquiry, news),
        }
        self.work();
    }

    fn take_entry(&mut self, now: LocalTime, entry: &StreamEntry, news: &mut Vec<News>) {
        if entry.index <= self.session.events_read() {
            return;
        }
        let mut is_waited_for = false;
        for event in &entry.events {
            match event {
                StoreEvent::Batch(outcome) => self.take_outcome(now, entry.index, outcome, news),
                StoreEvent::Lease(lease) => {
                    is_waited_for |= lease.state.awaits_freeing();
                    self.take_lease(lease);
                    if lease.state == LeaseState::Free {
                        self.bound_free_records(lease, entry.index);
                    }
                    if lease.state == LeaseState::Active {
                        self.note_recorded(lease.prefix, news);
                    }
                }
                StoreEvent::Forgotten(lease) => self.forget_free(lease.prefix, entry.index),
                StoreEvent::Range(range) => {
                    is_waited_for = true;
                    self.take_range(now, range, news);
                }
                StoreEvent::PoolDry { pool, dry } => {
                    if let Some(ranges) = self.ranges.pool_mut(*pool) {
                        ranges.demand.note_dry(now, *dry);
                    }
                    news.push(News::PoolWord(*pool));
                }
                StoreEvent::Network(network) => {
                    is_waited_for = true;
                    self.take_network(now, network, news);
                }
                StoreEvent::Superseded { at, .. } => self.superseded(*at, news),
                StoreEvent::GiveBack { pool, ranges } => self.ranges.wish_back(now, *pool, *ranges),
                StoreEvent::Registration(word) => self.take_registration(word),
                StoreEvent::Host(event) => {
                    is_waited_for = true;
                    self.take_host_event(event, news);
                }
                StoreEvent::Draining { on } => {
                    self.set_draining(*on);
                    news.push(News::Draining { on: *on });
                }
                // No order to reconfigure clients comes before the secret.
                StoreEvent::ReconfigureSecret(secret) => {
                    news.push(News::ReconfigureSecret { secret: secret.clone(), orders: 0 });
                }
                StoreEvent::Reconfigure(order) => news.push(News::Reconfigure(Arc::clone(order))),
            }
        }
        // The store does not wait for entries that bring only answers. If these were acknowledged, the acknowledgement
        // would be answered in turn, and so on.
        self.entry_read(entry.index, is_waited_for);
        self.note_session_over(now, news);
    }

    pub(super) fn take_range(&mut self, now: LocalTime, range: &RangeRecord, news: &mut Vec<News>) {
        if self.ranges.take(now, range, self.session.epoch(), self.is_loaded()) {
            self.take_registered_places(range.range);
            // One log entry may grant dozens of ranges. Messages that wait for a range are checked only once.
            let granted = News::RangeGranted(range.range.pool);
            if news.last() != Some(&granted) {
                news.push(granted);
            }
        }
    }

    pub(super) fn take_network(&mut self, now: LocalTime, network: &Arc<Network>, news: &mut Vec<News>) {
        // R4: the store may have judged by the old autonomy. So a deadline that has passed stays passed, even if the
        // new autonomy is longer.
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
            self.forget_leases_of_joined(&relationships_before);
        }
        if self.pool_shapes() != pools_before {
            self.find_heirs(&pools_before);
        }
        news.push(News::Network);
    }

    /// Drops what is known of leases in relationships that this frontend has joined since. Others may have got their
    /// addresses while it was no partner. The load, or a look-up of the client, brings them anew.
    fn forget_leases_of_joined(&mut self, before: &BTreeSet<RelationshipId>) {
        let joined = self.network.pools().filter(|pool| !before.contains(&pool.relationship));
        let joined: BTreeSet<PoolId> = joined.map(|pool| pool.id).collect();
        if joined.is_empty() {
            return;
        }
        let mut has_forgotten = false;
        for at in 0..self.records.end() {
            let is_of_joined = self.records.get(at).is_some_and(|record| joined.contains(&record.pool()));
            if is_of_joined && self.records.is_unconfirmed(at) {
                self.drop_record(at);
                has_forgotten = true;
            }
        }
        if has_forgotten {
            self.load.has_forgotten();
        }
    }
}

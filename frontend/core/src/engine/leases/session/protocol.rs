//! The session's part in each message to and from the store: handshake, heartbeats and batch responses.

use super::Session;
use super::schedule::Queued;
use crate::engine::leases::api::Notification;
use crate::engine::leases::own_network::OwnNetwork;
use crate::engine::leases::ranges::Ranges;
use crate::engine::settings::Limits;
use leasehold_model::network::Network;
use leasehold_model::pool::Pool;
use leasehold_model::session::{
    BatchOutcome, Heartbeat, Hello, InterfaceHealth, Liveness, SessionBatch, ToStore, Welcome,
};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::UpdateSeq;
use std::sync::Arc;
use std::time::Duration;

/// Long enough to notice a broken connection, reconnect and commit a batch.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl Session {
    /// Sends Hello on a new connection, and resends the batches in flight after Welcome.
    pub(in crate::engine::leases) fn send_handshake(&mut self, out: &mut Vec<ToStore>) {
        if self.connection.take_hello() {
            out.push(ToStore::Hello(Hello {
                frontend: self.frontend.clone(),
                resume_epoch: self.epoch,
                resume_index: self.events.read,
                loaded: self.is_loaded(),
                host: self.host,
                previous: self.previous.clone(),
                predecessor: self.predecessor.clone(),
            }));
        }

        if self.connection.take_resend() {
            out.extend(
                self.batches
                    .in_flight()
                    .map(|batch| ToStore::Batch(Arc::clone(batch))),
            );
        }
    }

    /// Returns false if the connection has closed.
    pub(in crate::engine::leases) fn on_welcome(&mut self, now: LocalTime) -> bool {
        if !self.connection.welcome(now) {
            return false;
        }
        self.partners.set_connected(now, true);
        true
    }

    /// Whether the store has applied a batch of this session that this process did not build. Its machine was then
    /// reverted to a snapshot that included its memory.
    pub(in crate::engine::leases) fn has_forgotten_batches(&self, welcome: &Welcome) -> bool {
        let applied = self
            .in_flight()
            .find(|batch| batch.sequence == welcome.applied_sequence);
        // A nonce of 0 means that the store does not know it.
        let differs = welcome.applied_nonce != 0
            && applied.is_some_and(|batch| batch.nonce != welcome.applied_nonce);
        (differs || welcome.applied_sequence > self.last_built())
            && !is_off(Mechanism::RevertedFrontend)
    }

    /// Marks the session as reverted, continues numbering after `applied`, and returns the unanswered batches.
    pub(in crate::engine::leases) fn mark_reverted(
        &mut self,
        applied: UpdateSeq,
    ) -> Vec<Arc<SessionBatch>> {
        self.is_reverted = true;
        self.batches.next = applied.next();
        self.batches
            .in_flight
            .drain(..)
            .map(|sent| sent.batch)
            .collect()
    }

    /// Prepares for what follows Welcome: the missed events, or a load.
    pub(in crate::engine::leases) fn start_stream(&mut self, welcome: &Welcome) {
        self.cluster = welcome.cluster;
        self.replay_barrier = welcome.resumed.then(|| self.next_sequence());
        if !welcome.resumed {
            self.is_loaded = false;
            self.events.read = welcome.index;
        }
    }

    pub(in crate::engine::leases) fn on_refusal(&mut self) {
        self.connection.refuse();
    }

    pub(in crate::engine::leases) fn on_disconnect(&mut self, now: LocalTime) {
        self.partners.set_connected(now, false);
        self.connection.close();
    }

    /// The heartbeat, if one is due. Callers fill in `dirty_leases` and `links`.
    pub(in crate::engine::leases) fn take_heartbeat(
        &mut self,
        network: &OwnNetwork,
        now: LocalTime,
        is_handing_over: bool,
    ) -> Option<Heartbeat> {
        if self.is_loaded() {
            self.events.sample(now, self.timing.margin(Duration::ZERO));
        }

        let serving = !is_handing_over && self.is_serving(network, now);
        if !self.connection.take_heartbeat(now, serving) {
            return None;
        }

        Some(Heartbeat {
            addresses: Vec::new(),
            epoch: self.epoch,
            network_version: network.version(),
            dirty_leases: 0,
            interfaces: self.connection.interfaces.clone(),
            relays_seen: self.connection.relays_seen.clone(),
            serving,
            links: Vec::new(),
        })
    }

    /// Whether this frontend is loaded, in service, and autonomous for at least one pool if it needs any. Every
    /// heartbeat carries this flag. A change is reported immediately, because the partner answers until then.
    fn is_serving(&self, network: &OwnNetwork, now: LocalTime) -> bool {
        let is_autonomous = |pool: &Pool| self.time.is_before_deadline(now, pool);
        // After a clock step, autonomy returns within one commit. Failing over and back in that time would make both
        // partners answer some clients.
        let is_recovering = self.connection.reported_serving && self.is_catching_up(now);
        self.is_loaded()
            && self.is_in_service()
            && (is_recovering
                || network.serves_without_pools()
                || network.pools().any(is_autonomous))
    }

    /// Sets the interface health and recently seen relays for future heartbeats. A change in an interface's usability
    /// is reported immediately (FO-206).
    pub(crate) fn report_health(
        &mut self,
        interfaces: Vec<InterfaceHealth>,
        relays_seen: Vec<u128>,
    ) {
        self.connection.set_health(interfaces, relays_seen);
    }

    /// When the next message is due even if nothing happens.
    pub(in crate::engine::leases) fn next_message_at(
        &self,
        network: &OwnNetwork,
        ranges: &Ranges,
        queued: Queued,
        limits: &Limits,
    ) -> Option<LocalTime> {
        if self.connection.is_hello_due() {
            return Some(LocalTime::ZERO);
        }
        if !self.is_connected() {
            return None;
        }

        let heartbeat = self.connection.heartbeat_at();
        Some(
            self.next_batch_at(network, ranges, queued, limits)
                .map_or(heartbeat, |at| at.min(heartbeat)),
        )
    }

    pub(in crate::engine::leases) fn apply_liveness(
        &mut self,
        now: LocalTime,
        liveness: Liveness,
        notifications: &mut Vec<Notification>,
    ) {
        // The partner may take over clients now, so it needs their latest leases.
        self.stop_gathering();
        self.partners.apply(now, liveness, notifications);
    }

    /// Applies a configuration that is about to replace `old`.
    pub(in crate::engine::leases) fn configure(
        &mut self,
        now: LocalTime,
        old: &OwnNetwork,
        network: &Network,
    ) {
        // R4: the store may have acted on the old autonomy, so a longer one must not revive an expired deadline.
        let is_new = old.version() != network.version;
        if is_new
            && old
                .pools()
                .any(|p| self.time.deadline(p).is_some_and(|d| d <= now))
        {
            self.time.end_autonomy();
        }

        self.timing = network.timing;

        // Record each new partner, which may not know of the relationship yet.
        for relationship in &network.relationships {
            if let Some(partner) = relationship.partner_of(&self.frontend)
                && let Some(before) = old
                    .network()
                    .and_then(|old| old.relationship(relationship.id))
                && before.has_partner(&self.frontend)
                && !before.has_partner(partner)
            {
                self.partners.record_join(now, partner);
            }
        }
    }

    /// Removes an answered batch and returns it with its first-send time.
    pub(in crate::engine::leases) fn take_answered(
        &mut self,
        now: LocalTime,
        sequence: UpdateSeq,
    ) -> Option<(LocalTime, Arc<SessionBatch>)> {
        let (first_sent, batch) = self.batches.take_answered(sequence)?;
        self.round_trips.add(now.saturating_since(first_sent));
        Some((first_sent, batch))
    }

    /// Removes the next batch that the store applied but whose response was lost.
    pub(in crate::engine::leases) fn take_applied(
        &mut self,
        up_to: UpdateSeq,
    ) -> Option<Arc<SessionBatch>> {
        self.batches
            .take_first(|first| first <= up_to)
            .map(|(_, batch)| batch)
    }

    /// Takes the time bound and the session's extension from a batch response.
    pub(in crate::engine::leases) fn apply_outcome(
        &mut self,
        network: &OwnNetwork,
        now: LocalTime,
        first_sent: LocalTime,
        outcome: &BatchOutcome,
    ) {
        if self.batches.proves_time(outcome.sequence) {
            self.time
                .tighten_bound(outcome.stamp, first_sent, now, &self.timing);
            self.time.set_wall_clock(outcome.unix_ms, first_sent, now);
            if outcome.extended {
                self.time.record_extension(autonomy_start(first_sent, now));
            }
        }

        if outcome.extended {
            self.unassigned_since = None;
        } else {
            self.on_not_extended(now, network.has_relationship(&self.frontend));
        }
    }

    /// Adjusts the time bounds for a pause, and discards those that batches in flight would give.
    pub(in crate::engine::leases) fn clock_jumped(&mut self, now: LocalTime, pause: Duration) {
        self.catch_up(now);

        // If the store can be reached, wait for its response, which would reveal a return to a snapshot.
        let wait = if self.is_connected() {
            RESPONSE_TIMEOUT
        } else {
            Duration::ZERO
        };
        self.time.add_pause(pause, now + wait, &self.timing);
        self.batches.clock_jumped();
    }
}

/// R4: autonomy counts from when the batch was first sent, so that a delayed response cannot lengthen it.
fn autonomy_start(first_sent: LocalTime, answered: LocalTime) -> LocalTime {
    if is_off(Mechanism::DeadlineFromSendTime) {
        answered
    } else {
        first_sent
    }
}

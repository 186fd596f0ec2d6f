//! The session with the store: opening, resuming, and scheduling outgoing messages.
//!
//! A [`Session`] holds the sequence numbers and lifecycle of one epoch. It outlives any single [`Connection`] to a
//! store node, and is replaced as a whole.
//!
//! If the store does not recognise the session, a new one is opened. Unreported updates are void, because the store
//! has waited for any such promise to expire (R4). A superseded session (R6) extends known leases while its autonomy
//! lasts, but assigns no new ones. If its successor ends, it reports all its promises, and the process then opens a
//! new session.

mod batches;
mod catch_up;
mod connection;
mod cursor;
mod dirty;
mod handover;
mod lifecycle;
mod outcome;

pub(in crate::engine) use catch_up::CATCH_UP_TIMEOUT;
pub(super) use connection::Connection;
pub(super) use dirty::DirtyQueue;
pub(super) use handover::HandoverState;

use super::{Leases, Notification};
use batches::Batches;
use catch_up::CatchUp;
use cursor::EventCursor;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::{Heartbeat, Hello, InterfaceHealth, RefusalReason, Refused, ToStore, Welcome};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, UpdateSeq};
use lifecycle::{Lifecycle, Stop};
use std::sync::Arc;

/// Kept slots checked per tick.
const KEPT_PER_TICK: u32 = 8192;

/// One session of this process.
#[derive(Debug, Default)]
pub(super) struct Session {
    epoch: Epoch,
    lifecycle: Lifecycle,
    stop: Stop,
    is_draining: bool,
    /// Set once everything is reported and the next connection should open a new session. Nothing is promised before
    /// this time, because it would have to be reported first.
    reopen_deadline: Option<LocalTime>,
    /// When the store stopped extending the session because this frontend is in no relationship.
    unassigned_since: Option<LocalTime>,
    catching_up: Option<CatchUp>,
    /// After a resume, the batch whose response follows all missed events.
    replay_barrier: Option<UpdateSeq>,
    events: EventCursor,
    batches: Batches,
}

impl Session {
    /// `Epoch::NONE` until the store has opened the session.
    pub(super) fn epoch(&self) -> Epoch {
        self.epoch
    }
}

impl Leases {
    /// Records a new connection to a store node and queues Hello.
    pub fn connected(&mut self, _now: LocalTime) {
        self.connection.open();
        // Updates made after the session was found to have ended must be reported first.
        if self.session.reopen_deadline.is_some() && self.is_fully_synced() {
            self.replace_session(Epoch::NONE);
        }
        self.session.on_connect();
    }

    /// Records the loss of the connection. In-flight batches are kept for resending.
    pub fn disconnected(&mut self, now: LocalTime) {
        self.partners.set_connected(now, false);
        self.connection.close();
        self.lookups.clear();
        self.inquiries.clear();
    }

    /// Appends the messages that are due to `out`: Hello, resent and new batches (bounded in number and size),
    /// lookups and a heartbeat.
    ///
    /// Call this after every change and at [`Leases::next_deadline`]. `now` must be read before the messages are
    /// passed to the connection.
    pub fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        self.work();
        self.release_kept(now, KEPT_PER_TICK);
        if self.connection.take_hello() {
            out.push(ToStore::Hello(Hello {
                frontend: self.frontend.clone(),
                resume_epoch: self.session.epoch,
                resume_index: self.session.events.read,
                loaded: self.is_loaded(),
                supports_hosts: true,
                host: self.host,
            }));
        }
        if !self.connection.is_welcomed() {
            return;
        }
        if self.connection.take_resend() {
            out.extend(self.session.batches.in_flight().map(|batch| ToStore::Batch(Arc::clone(batch))));
        }
        self.lookups.drain(out);
        // Inquiries must precede their batch.
        self.inquiries.drain(now, out);
        while let Some(batch) = self.next_batch(now) {
            out.push(ToStore::Batch(batch));
        }
        let serving = self.is_serving(now);
        if self.connection.take_heartbeat(now, serving) {
            out.push(ToStore::Heartbeat(Heartbeat {
                epoch: self.session.epoch,
                network_version: self.network.version(),
                dirty_leases: self.unacknowledged(),
                interfaces: self.connection.interfaces.clone(),
                relays_seen: self.connection.relays_seen.clone(),
                serving,
                // `Engine::drain` fills this in.
                links: Vec::new(),
            }));
        }
    }

    /// Whether this frontend is loaded, in service, and autonomous for at least one pool. Every heartbeat carries
    /// this flag. A change is reported immediately, because the partner answers until then.
    fn is_serving(&self, now: LocalTime) -> bool {
        let is_autonomous = |pool: &Pool| self.time.is_before_deadline(now, pool);
        // After a clock step, autonomy returns within one commit. Failing over and back in that time would make both
        // partners answer some clients.
        let is_recovering = self.connection.reported_serving && self.is_catching_up(now);
        self.is_loaded()
            && self.session.is_in_service()
            && (is_recovering || self.network.pools().any(is_autonomous))
    }

    /// When [`Leases::drain`] must be called even if nothing happens. A time in the past means now. `None` if there is
    /// neither a connection nor work to do.
    #[must_use]
    pub fn next_deadline(&self) -> Option<LocalTime> {
        if self.has_work() || self.connection.is_hello_due() {
            return Some(LocalTime::ZERO);
        }
        if !self.connection.is_welcomed() {
            return None;
        }
        let heartbeat = self.connection.heartbeat_at();
        Some(self.next_batch_at().map_or(heartbeat, |at| at.min(heartbeat)))
    }

    /// Sets the interface health and recently seen relays for future heartbeats. A change in an interface's usability
    /// is reported immediately (FO-206).
    pub fn report_health(&mut self, interfaces: Vec<InterfaceHealth>, relays_seen: Vec<u128>) {
        self.connection.set_health(interfaces, relays_seen);
    }

    /// Handles a suspected pause (docs/design/safety.md#paused-machines). Nothing is promised, and no computed Reply
    /// is sent, until the store has answered a batch built after this call.
    pub fn clock_jumped(&mut self, now: LocalTime) {
        self.catch_up(now);
        self.time.reset();
        self.fixed.clock_jumped();
        self.session.batches.clock_jumped();
    }

    pub(super) fn handle_welcome(
        &mut self,
        now: LocalTime,
        welcome: &Welcome,
        notifications: &mut Vec<Notification>,
    ) {
        if !self.connection.welcome(now) {
            return;
        }
        self.partners.set_connected(now, true);
        let after_crash = !welcome.supersedes.is_none() && welcome.supersedes != self.session.epoch;
        let is_new_session = welcome.epoch != self.session.epoch;
        if is_new_session {
            self.replace_session(welcome.epoch);
            self.start_handover(welcome.epoch);
        }
        self.session.replay_barrier = welcome.resumed.then(|| self.session.next_sequence());
        if !welcome.resumed {
            self.settle_lost_outcomes(now, welcome.applied_sequence, notifications);
            self.load.start(self.records.len() > 0);
            self.records.start_load();
            self.ranges.start_load();
            self.start_host_load(is_new_session);
            if !welcome.hosts_follow {
                self.finish_host_load();
            }
            self.session.events.read = welcome.index;
        }
        self.set_draining(welcome.draining);
        if let Some(secret) = &welcome.reconfigure_secret {
            let requests = welcome.reconfigure_commands;
            notifications.push(Notification::ReconfigureSecret { secret: secret.clone(), requests });
        }
        if let Some(network) = &welcome.network {
            self.apply_network(now, network, notifications);
        }
        notifications.push(Notification::Welcomed { after_crash });
    }

    pub(super) fn handle_refusal(&mut self, refused: &Refused, notifications: &mut Vec<Notification>) {
        self.connection.refuse();
        match refused.reason {
            // The session was superseded after the last event that it read, and will receive no more.
            RefusalReason::Superseded => self.mark_superseded(self.session.events.read, notifications),
            RefusalReason::UnknownSession if !self.session.is_superseded() => {
                self.save_for_handover();
                self.replace_session(Epoch::NONE);
            }
            _ => {}
        }
        notifications.push(Notification::ConnectionRefused(refused.clone()));
    }

    /// Starts session `epoch`, which is `Epoch::NONE` if the store has yet to open it. Drops the old session's leases
    /// and ranges, since none of its promises is still valid.
    fn replace_session(&mut self, epoch: Epoch) {
        self.records.clear_leases();
        // Newest first, so that the latest update for an address wins.
        for update in self.session.batches.in_flight().rev().flat_map(|b| b.registrations.iter().rev()) {
            self.records.registered.requeue(update);
        }
        self.dirty.clear();
        self.fixed.reset();
        self.ranges.reset(self.network.pools_with_special_addresses());
        self.load.reset();
        self.restart_relay_scan();
        self.lookups.clear();
        self.inquiries.clear();
        self.adoptions.clear();
        self.time.reset();
        self.session = Session { epoch, stop: self.session.stop.in_next_session(), ..Session::default() };
    }
}

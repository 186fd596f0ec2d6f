//! The session with the store: opening, resuming, and what is sent when.
//!
//! Owns two things. The [`Connection`] to a store node ends and begins again, and carries one session after the other.
//! The [`Session`] has the numbers and the life of what this process told the store and read from it under one epoch.
//! It outlives connections, and is replaced as a whole.
//!
//! If the store does not know the session, the session is over. Whatever it had not told the store is void, since the
//! store waited until no such promise could be in force (R4). A new session is opened. A superseded session (R6)
//! extends known leases while its autonomy lasts, and gives no new ones. If its successor has ended, it tells the store
//! everything that it promised, and this process then opens a new session.

mod batches;
mod catching_up;
mod connection;
mod dirty;
mod events_read;
mod handover;
mod life;
mod outcome;

pub(in crate::engine) use catching_up::CATCH_UP_WITHIN;
pub(super) use connection::Connection;
pub(super) use dirty::DirtyQueue;
pub(super) use handover::OldKnowledge;

use super::{Leases, News};
use batches::Batches;
use catching_up::CatchingUp;
use events_read::EventsRead;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::{Heartbeat, Hello, InterfaceHealth, RefusalReason, Refused, ToStore, Welcome};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{Epoch, UpdateSeq};
use life::{Life, Stop};
use std::sync::Arc;

/// How many kept slots are checked in one turn.
const KEPT_PER_TURN: u32 = 8192;

/// One session of this process.
#[derive(Debug, Default)]
pub(super) struct Session {
    epoch: Epoch,
    life: Life,
    stop: Stop,
    is_draining: bool,
    /// Set once the session has told the store everything and the next connection is to open a new one. Nothing is
    /// promised before this time, since it would have to be told first.
    reopens: Option<LocalTime>,
    /// Since when the store has not extended the session because this frontend is in no relationship.
    left_out_since: Option<LocalTime>,
    catching_up: Option<CatchingUp>,
    /// After a resume: the batch whose answer comes after all events that the session has missed.
    missed_before: Option<UpdateSeq>,
    events: EventsRead,
    batches: Batches,
}

impl Session {
    /// Its number; `Epoch::NONE` before the store has opened it.
    pub(super) fn epoch(&self) -> Epoch {
        self.epoch
    }
}

impl Leases {
    /// Notes a new connection to a store node, and queues Hello.
    pub fn connected(&mut self, _now: LocalTime) {
        self.connection.begin();
        // Updates that were made after the session was found to be over are told first.
        if self.session.reopens.is_some() && self.has_told_all() {
            self.replace_session(Epoch::NONE);
        }
        self.session.goes_on();
    }

    /// Notes that the connection is gone. Batches in flight are kept and sent again.
    pub fn disconnected(&mut self, now: LocalTime) {
        self.partners.connected(now, false);
        self.connection.end();
        self.lookups.clear();
        self.inquiries.clear();
    }

    /// Moves to `out` the messages to send now: Hello, batches sent again and new ones (bounded in number and size),
    /// look-ups, and a heartbeat when due. Call it after every other change, and at [`Leases::next_deadline`]. Read
    /// `now` before the messages are handed to the connection.
    pub fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        self.work();
        self.release_kept(now, KEPT_PER_TURN);
        if self.connection.take_hello() {
            out.push(ToStore::Hello(Hello {
                frontend: self.frontend.clone(),
                resume_epoch: self.session.epoch,
                resume_index: self.session.events.read,
                loaded: self.is_loaded(),
                knows_hosts: true,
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
        // Questions go before the batch that must follow them.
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
                relays_heard: self.connection.relays_heard.clone(),
                serving,
                // `Engine::drain` fills this in.
                links: Vec::new(),
            }));
        }
    }

    /// Whether this frontend answers its clients. It does if all leases are loaded, it is not drained, and it has
    /// autonomy for some pool. Each heartbeat says so, and a change is told at once: until then the partner answers.
    fn is_serving(&self, now: LocalTime) -> bool {
        let is_autonomous = |pool: &Pool| self.time.is_before_deadline(now, pool);
        // After a step of the clock, autonomy is back within one commit. Handing the clients over and back in that time
        // would have both partners answer some of them.
        let is_back_soon = self.connection.said_serving && self.is_catching_up(now);
        self.is_loaded()
            && self.session.is_in_service()
            && (is_back_soon || self.network.pools().any(is_autonomous))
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

    /// Sets what the next heartbeats say of this frontend's interfaces and of the relays that it heard recently. If an
    /// interface becomes usable or unusable, the store is told at once (FO-206).
    pub fn report_health(&mut self, interfaces: Vec<InterfaceHealth>, relays_heard: Vec<u128>) {
        self.connection.set_health(interfaces, relays_heard);
    }

    /// Notes that the machine may have been paused (docs/design/safety.md#paused-machines). Nothing is promised, and no
    /// computed Reply is sent, until the store has answered a batch made after this.
    pub fn clock_jumped(&mut self, now: LocalTime) {
        self.catch_up(now);
        self.time.forget();
        self.fixed.clock_jumped();
        self.session.batches.clock_jumped();
    }

    pub(super) fn take_welcome(&mut self, now: LocalTime, welcome: &Welcome, news: &mut Vec<News>) {
        if !self.connection.welcome(now) {
            return;
        }
        self.partners.connected(now, true);
        let after_crash = !welcome.supersedes.is_none() && welcome.supersedes != self.session.epoch;
        let is_new_session = welcome.epoch != self.session.epoch;
        if is_new_session {
            self.replace_session(welcome.epoch);
            self.begin_handover(welcome.epoch);
        }
        self.session.missed_before = welcome.resumed.then(|| self.session.next_sequence());
        if !welcome.resumed {
            self.untold_outcomes(now, welcome.applied_sequence, news);
            self.load.begin(self.records.len() > 0);
            self.records.begin_load();
            self.ranges.begin_load();
            self.begin_load_of_hosts(is_new_session);
            if !welcome.hosts_follow {
                self.hosts_loaded();
            }
            self.session.events.read = welcome.index;
        }
        self.set_draining(welcome.draining);
        if let Some(secret) = &welcome.reconfigure_secret {
            let orders = welcome.reconfigure_orders;
            news.push(News::ReconfigureSecret { secret: secret.clone(), orders });
        }
        if let Some(network) = &welcome.network {
            self.take_network(now, network, news);
        }
        news.push(News::Welcomed { after_crash });
    }

    pub(super) fn take_refusal(&mut self, refused: &Refused, news: &mut Vec<News>) {
        self.connection.refuse();
        match refused.reason {
            // This session was superseded after everything that it has read of the stream, and it will read nothing
            // more.
            RefusalReason::Superseded => self.superseded(self.session.events.read, news),
            RefusalReason::UnknownSession if !self.session.is_superseded() => {
                self.keep_for_handover();
                self.replace_session(Epoch::NONE);
            }
            _ => {}
        }
        news.push(News::ConnectionRefused(refused.clone()));
    }

    /// The session is over, and this one begins; `Epoch::NONE` if the store has yet to open it. Forgets all leases and
    /// ranges of the old one: nothing that it promised is in force.
    fn replace_session(&mut self, epoch: Epoch) {
        self.records.forget_leases();
        // The latest update first: if an address has several, the latest one counts.
        for update in self.session.batches.in_flight().rev().flat_map(|b| b.registrations.iter().rev()) {
            self.records.registered.tell_again(update);
        }
        self.dirty.forget();
        self.fixed.forget();
        self.ranges.forget(self.network.pools_with_special_addresses());
        self.load.forget();
        self.look_for_relays_anew();
        self.lookups.clear();
        self.inquiries.clear();
        self.adoptions.forget();
        self.time.forget();
        self.session = Session { epoch, stop: self.session.stop.in_next_session(), ..Session::default() };
    }
}

//! The handler of the packet thread: connects the engine with the packets, the session with the store, and the clock.
//!
//! Owns the order of steps within one round: read the clocks, answer packets, take messages from the session, let the
//! engine do what is due, and pass its messages to the session. Does not decide about leases or who answers: the engine
//! does. In: datagrams, [`FromSession`]s, [`HandlerRequest`]s, the interface table. Out: replies, [`ToStore`]s.
//!
//! Invariants: the replies of a round belong to one batch. It begins before the first of them is computed, and every
//! update behind them is queued before they are sent (R4). A turn takes a bounded number of the session's messages, so
//! a load of millions of leases delays no packet for long. If the store does not keep up, the connection is dropped
//! but no batch is lost: the engine keeps each batch and sends it again.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::mpsc as std_mpsc;
use std::time::Duration;

use leasehold_proto::session::{FromStore, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::ProcessInfo;
use tokio::sync::{mpsc, watch};

use super::config::FrontendInterface;
use super::figures::{FrontendFigures, UntoldSince};
use super::health::{RelaysHeard, missed, told};
use super::host_lock::HostLock;
use super::link_log::LinkLog;
use super::relay_log::RelayLog;
use super::reporter::Reporter;
use super::send_log::SendLog;
use super::shed::ShedTeller;
use super::status_socket::Published;
use super::survival_log::SurvivalLog;
use crate::engine::budget::{StoreReach, SurvivalBudget};
use crate::engine::leases::News;
use crate::engine::{Counters, Engine, EngineStatus, Interface, Packet, ReplySink, ReplyTo};
use crate::io::clock::{ClockPair, PAUSE_SUSPECTED_AFTER, wall_for_people};
use crate::io::{
    InterfaceTable, Outbox, PacketCounts, PacketHandler, PacketStats, Received, ReplyPath, SendLimit,
};
use crate::leasequery::Datagrams;
use crate::session::{FromSession, Line, LineError, SessionState};

/// At most this many of the store's records are taken in one turn. Why: a record takes about a microsecond, so packets
/// wait for some milliseconds.
const RECORDS_PER_TURN: usize = 4_096;

/// Time between reports: the heartbeat's health data, and log lines about slow changes.
const REPORT_EACH: Duration = Duration::from_secs(1);

/// Time between two steps of counting the known leases, while a pass over them is under way.
const SURVEY_EACH: Duration = Duration::from_millis(50);

/// The least time between two turns that only a deadline asks for. Why: a turn has just done everything that was due.
/// If a deadline is still in the past, this thread must not run without a pause.
const TURN_APART: Duration = Duration::from_millis(1);

/// How long the clocks are compared with the same first reading. Why: allowed drift (rho) must never add up to a
/// suspected pause.
const CLOCKS_COMPARED_FOR: Duration = Duration::from_secs(60);

/// Requests of other threads to the packet thread, handled in order.
#[derive(Debug)]
pub(super) enum HandlerRequest {
    /// Send the present status.
    Status(std_mpsc::SyncSender<(EngineStatus, Counters)>),
    /// Stop cleanly. Answer once the store has acknowledged it, and say whether there ever was a store. If it never
    /// acknowledges, the channel is dropped without an answer.
    Stop(std_mpsc::SyncSender<StoreKnows>),
}

/// What the store knows when a clean stop is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreKnows {
    /// It has acknowledged everything.
    Everything,
    /// The store was never reached, so there are no promises that it could know.
    NothingEverBegan,
}

/// Everything that a handler needs.
pub(super) struct Parts {
    pub(super) engine: Engine,
    pub(super) interfaces: Vec<FrontendInterface>,
    pub(super) table: Arc<InterfaceTable>,
    pub(super) stats: Arc<PacketStats>,
    pub(super) from_session: mpsc::Receiver<FromSession>,
    /// Takes leasequeries, if they are answered.
    pub(super) queries: Option<Datagrams>,
    pub(super) requests: std_mpsc::Receiver<HandlerRequest>,
    /// The state of the session; it says what is wrong while there is none.
    pub(super) session: watch::Receiver<SessionState>,
    /// Receives the survival budget once a second.
    pub(super) budget: watch::Sender<Published>,
    /// Receives the figures once a second.
    pub(super) figures: watch::Sender<Option<Arc<FrontendFigures>>>,
    /// Receives a few of them, for heartbeats.
    pub(super) report: watch::Sender<ProcessInfo>,
    /// Held as long as anything may be sent (R6).
    pub(super) _host_lock: Option<HostLock>,
    /// Dropped with the handler. The receiver then knows that the packet thread has ended.
    pub(super) _alive: watch::Sender<()>,
}

/// Runs the engine in the packet thread.
pub struct EngineHandler {
    parts: Parts,
    /// The connection to the store, while there is one.
    line: Option<Line>,
    /// The inbox holds more than the last turn was allowed to take.
    more_from_session: bool,
    /// Buffer that is reused in each turn.
    to_store: Vec<ToStore>,
    /// The engine knows that a batch has begun in this round.
    batch_begun: bool,
    /// The generation of the interface table that the engine knows.
    generation: Option<u64>,
    clocks: ClockPair,
    relays: RelaysHeard,
    /// The engine's count of relayed messages before the present packet.
    relayed: u64,
    /// How many withheld replies the engine was told of.
    withheld_told: u64,
    report_due: LocalTime,
    survey_due: LocalTime,
    last_turn: LocalTime,
    stopping: Option<std_mpsc::SyncSender<StoreKnows>>,
    reporter: Reporter,
    survival_log: SurvivalLog,
    link_log: LinkLog,
    shed: ShedTeller,
    relay_log: RelayLog,
    send_log: SendLog,
    untold_since: UntoldSince,
    clock_jumps: u64,
}

impl std::fmt::Debug for EngineHandler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EngineHandler").field("line", &self.line).finish_non_exhaustive()
    }
}

impl EngineHandler {
    pub(super) fn new(parts: Parts) -> Self {
        Self {
            parts,
            line: None,
            more_from_session: false,
            to_store: Vec::new(),
            batch_begun: false,
            generation: None,
            clocks: ClockPair::sample(),
            relays: RelaysHeard::default(),
            relayed: 0,
            withheld_told: 0,
            report_due: LocalTime::ZERO,
            survey_due: LocalTime::ZERO,
            last_turn: LocalTime::ZERO,
            stopping: None,
            reporter: Reporter::default(),
            survival_log: SurvivalLog::default(),
            link_log: LinkLog::default(),
            shed: ShedTeller::default(),
            relay_log: RelayLog::default(),
            send_log: SendLog::default(),
            untold_since: UntoldSince::default(),
            clock_jumps: 0,
        }
    }

    /// Begins a round, once, before anything is computed.
    fn begin_round(&mut self, now: LocalTime) {
        self.parts.engine.woke(now);
        if std::mem::replace(&mut self.batch_begun, true) {
            return;
        }
        let clocks = ClockPair::sample();
        let drift = clocks.drift_since(&self.clocks);
        if drift > PAUSE_SUSPECTED_AFTER {
            // Log reference: The machine was paused or its clock was stepped, so no leases are assigned until
            // the store responds. A single occurrence needs no action. Configure time synchronisation to slew
            // the clock, and avoid pausing the machine.
            tracing::warn!(
                event = "clock_jumped",
                drift_ms = drift.as_millis(),
                "this machine was paused or its clock was stepped; not assigning leases until the store \
                 responds"
            );
            self.parts.engine.clock_jumped(now);
            self.clock_jumps += 1;
            self.clocks = clocks;
        } else if clocks.local.saturating_since(self.clocks.local) >= CLOCKS_COMPARED_FOR {
            self.clocks = clocks;
        }
        self.parts.engine.batch_begin(now);
    }

    fn refresh_interfaces(&mut self) {
        let generation = self.parts.table.generation();
        if self.generation == Some(generation) {
            return;
        }
        self.generation = Some(generation);
        let configured = &self.parts.interfaces;
        let interfaces = self.parts.table.all().map(|(index, found)| {
            let interface = configured.iter().find(|i| i.name == found.name);
            Interface {
                index: index.map_or(0, NonZeroU32::get),
                name: found.name.clone(),
                link: interface.and_then(|i| i.link.clone()),
                relays: interface.is_some_and(|i| i.relays),
            }
        });
        self.parts.engine.set_interfaces(interfaces.collect());
        // Report at once, so that the next heartbeat carries the change.
        self.report_due = LocalTime::ZERO;
    }

    fn take_requests(&mut self, now: LocalTime) {
        while let Ok(request) = self.parts.requests.try_recv() {
            match request {
                HandlerRequest::Status(answer) => {
                    // The receiver may have stopped waiting.
                    let _ = answer
                        .try_send((self.parts.engine.status(now), self.parts.engine.counters().clone()));
                }
                HandlerRequest::Stop(done) => {
                    if self.parts.engine.has_reached_store() {
                        tracing::info!(
                            event = "telling_store",
                            "shutting down; sending unreported updates to the store"
                        );
                    }
                    self.parts.engine.begin_stop(now);
                    self.stopping = Some(done);
                }
            }
        }
    }

    /// Takes a bounded number of messages from the session.
    fn listen(&mut self, now: LocalTime, out: &mut Outbox) {
        let mut budget = RECORDS_PER_TURN;
        while budget > 0 {
            let Ok(what) = self.parts.from_session.try_recv() else {
                self.more_from_session = false;
                return;
            };
            match what {
                FromSession::Connected(line) => {
                    if self.line.replace(line).is_some() {
                        self.parts.engine.disconnected(now);
                    }
                    self.parts.engine.connected(now);
                }
                FromSession::Disconnected => self.hang_up(now),
                // The connection was dropped here, so its late messages are ignored.
                FromSession::Message(_) if self.line.is_none() => {}
                FromSession::Message(message) => {
                    budget = budget.saturating_sub(records(&message));
                    self.parts.engine.apply(now, message, &mut Sink(out));
                    self.reporter.tell_news(&self.parts.engine, now);
                    self.clock_jumps += u64::from(self.parts.engine.news().contains(&News::ClocksStoodStill));
                    if self.parts.engine.news().contains(&News::SessionOver) {
                        self.hang_up(now);
                    }
                }
            }
        }
        self.more_from_session = true;
    }

    /// Drops the connection, if there is one. The session makes another.
    fn hang_up(&mut self, now: LocalTime) {
        if self.line.take().is_some() {
            self.parts.engine.disconnected(now);
        }
    }

    /// Passes the engine's messages to the session.
    fn speak(&mut self, now: LocalTime) {
        let mut to_store = std::mem::take(&mut self.to_store);
        to_store.clear();
        self.parts.engine.drain(now, &mut to_store);
        for mut message in to_store.drain(..) {
            let Some(line) = &self.line else { break };
            if let ToStore::Trace(report) = &mut message {
                let wall_ms = u64::try_from(wall_for_people().as_millis()).unwrap_or(u64::MAX);
                report.events.iter_mut().for_each(|event| event.wall_ms = wall_ms);
            }
            match line.send(message) {
                Ok(()) => {}
                // `Disconnected` will follow in the inbox, after any message that explains it.
                Err(LineError::Broken) => break,
                Err(error @ LineError::Full) => {
                    // Log reference: The store is not reading updates fast enough, so the frontend is
                    // reconnecting. If this recurs, check the store nodes' load, disks and network
                    // connectivity.
                    tracing::warn!(
                        event = "store_too_slow",
                        %error,
                        "the store is not keeping up; reconnecting"
                    );
                    self.hang_up(now);
                }
            }
        }
        self.to_store = to_store;
    }

    fn report(&mut self, now: LocalTime) {
        if now < self.report_due {
            return;
        }
        self.report_due = now + REPORT_EACH;
        let found = self.parts.table.health();
        let relays = self.relays.list(now, &found);
        let open = self.parts.engine.interfaces_open_to_clients();
        let mut health = told(found, &self.parts.interfaces, &open);
        health.extend(missed(&self.parts.engine.interfaces_without_link()));
        self.parts.engine.report_health(health, relays);
        let counts = self.parts.stats.counts();
        let withheld = counts.replies_withheld;
        self.parts.engine.dropped_unsent(withheld.saturating_sub(self.withheld_told));
        self.withheld_told = withheld;
        self.shed.tell(&mut self.parts.engine, &counts);
        self.send_log.tell(now, &self.parts.stats.send_failures(), &counts);
        RelayLog::tell(&self.parts.engine.take_unheard_relays());
        let engine = &self.parts.engine;
        let mut budget = engine.survival_budget(now);
        if let SessionState::Searching { problem } = &*self.parts.session.borrow()
            && budget.store != StoreReach::InReach
        {
            budget.store_problem.clone_from(problem);
        }
        self.reporter.tell_changes(engine, &budget);
        self.reporter.tell_left_out(engine);
        self.reporter.tell_dropped_orders(engine);
        self.reporter.tell_unserved(engine, &budget);
        self.survival_log.tell(&budget);
        self.link_log.tell(&mut self.parts.engine, now, &budget.crowded);
        self.publish(Arc::new(budget), counts);
    }

    fn publish(&mut self, budget: Arc<SurvivalBudget>, packets: PacketCounts) {
        self.parts.budget.send_replace(Some(Arc::clone(&budget)));
        let (engine, now) = (&self.parts.engine, budget.as_of);
        let status = engine.status(now);
        let figures = FrontendFigures {
            untold_for: self.untold_since.look(now, &status.leases),
            engine: status,
            counters: engine.counters().clone(),
            packets,
            answer_times: self.parts.stats.answer_times(),
            budget,
            network_version: engine.network().map_or(0, |network| network.version),
            takeovers: self.reporter.takeovers,
            clock_jumps: self.clock_jumps,
        };
        self.parts.report.send_replace(figures.report());
        self.parts.figures.send_replace(Some(Arc::new(figures)));
    }

    /// Counts known leases for the survival budget, some at a time.
    fn survey(&mut self, now: LocalTime) {
        if now >= self.survey_due {
            let pause = if self.parts.engine.survey(now) { SURVEY_EACH } else { REPORT_EACH };
            self.survey_due = now + pause;
        }
    }
}

impl PacketHandler for EngineHandler {
    const HAS_SHORT_SLICE: bool = true;

    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        if self.parts.queries.as_ref().is_some_and(|queries| queries.takes(packet)) {
            return;
        }
        self.begin_round(now);
        let datagram = Packet {
            bytes: packet.bytes,
            source: *packet.source.ip(),
            source_port: packet.source.port(),
            destination: packet.destination,
            interface_index: packet.interface_index,
        };
        self.parts.engine.handle(now, &datagram, &mut Sink(out));
        let relayed = self.parts.engine.counters().relayed;
        if relayed != self.relayed {
            self.relayed = relayed;
            if self.relays.hear(now, datagram.source, packet.interface_index) {
                // The partner must be told soon who hears this relay.
                self.report_due = LocalTime::ZERO;
                let network = self.parts.engine.network().map(AsRef::as_ref);
                let (source, by) = (datagram.source, packet.interface_index);
                self.relay_log.heard(source, by, &self.parts.interfaces, network);
            }
        }
    }

    fn turn(&mut self, now: LocalTime, out: &mut Outbox) {
        self.begin_round(now);
        self.refresh_interfaces();
        self.take_requests(now);
        self.listen(now, out);
        self.parts.engine.turn(now, &mut Sink(out));
        if let Some(queries) = &mut self.parts.queries {
            queries.turn(self.parts.engine.network(), out);
        }
        self.survey(now);
        self.report(now);
        self.speak(now);
        if self.parts.engine.is_stopped()
            && let Some(done) = self.stopping.take()
        {
            let reached = self.parts.engine.has_reached_store();
            // The receiver may have stopped waiting.
            let _ =
                done.try_send(if reached { StoreKnows::Everything } else { StoreKnows::NothingEverBegan });
        }
        self.batch_begun = false;
        self.last_turn = now;
    }

    fn send_limit(&self) -> SendLimit {
        SendLimit { before: self.parts.engine.send_before(), clocks: Some(self.clocks) }
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        if self.more_from_session {
            return Some(LocalTime::ZERO);
        }
        let engine = self.parts.engine.next_deadline().map(|due| due.max(self.last_turn + TURN_APART));
        let own = self.report_due.min(self.survey_due);
        Some(engine.map_or(own, |due| due.min(own)))
    }
}

/// How many records a message has, as a measure of the work.
fn records(message: &FromStore) -> usize {
    1 + match message {
        FromStore::Load(chunk) => chunk.leases.len() + chunk.ranges.len(),
        FromStore::Entry(entry) => entry.events.len(),
        FromStore::Lookup { leases, .. } => leases.len(),
        _ => 0,
    }
}

/// Lets the engine write into the outbox.
struct Sink<'o>(&'o mut Outbox);

impl ReplySink for Sink<'_> {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.0.begin()
    }

    fn commit(&mut self, to: ReplyTo) {
        let destination = std::net::SocketAddrV6::new(to.address, to.port, 0, 0);
        // The outbox counts a refused reply, and the packet loop reads that count.
        let _ =
            self.0.commit(ReplyPath { destination, interface_index: to.interface_index, source: to.source });
    }
}

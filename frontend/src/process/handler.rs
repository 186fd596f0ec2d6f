//! Drives the engine from the packet thread.
//!
//! Each round reads the clocks, handles packets, applies messages from the session, ticks the engine and forwards its
//! output to the session.
//!
//! Invariants: a round's replies form one batch, which starts before the first is computed, and their updates are
//! queued (R4) and in the journal (R12) before they are sent. A tick applies a bounded number of store records, so
//! loading millions of leases barely delays packets. If the store falls behind, the connection is dropped, and the
//! engine resends its unacknowledged batches later.

use std::net::Ipv6Addr;
use std::sync::{Arc, mpsc as std_mpsc};
use std::time::Duration;

use leasehold_frontend_core::engine::budget::{StoreReachability, SurvivalBudget};
use leasehold_frontend_core::engine::leases::{Notification, PAUSE_MAX};
use leasehold_frontend_core::engine::{Counters, Engine, EngineStatus, Packet};
use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{ProcessInfo, Warning, WarningCode};
use tokio::sync::{mpsc, watch};

use super::config::FrontendInterface;
use super::health::interface_problems;
use super::health::{RecentRelays, interface_reports, unserved_link_reports};
use super::host_lock::HostLock;
use super::journal_files::JournalFiles;
use super::link_log::LinkLog;
use super::metrics::{BacklogAge, FrontendMetrics};
use super::pool_figures::{LatestFigures, Refresh};
use super::relay_log::RelayLog;
use super::reporter::Reporter;
use super::send_log::SendLog;
use super::shed::ShedReporter;
use super::sink::Vrfs;
use super::status_socket::LatestBudget;
use super::survival_log::SurvivalLog;
use super::tick_timer::TickTimer;
use super::unanswered::Unanswered;
use crate::io::clock::{self, ClockPair, PAUSE_SUSPECTED_AFTER, wall_time};
use crate::io::link_layer::LinkLayerResolver;
use crate::io::{
    InterfaceTable, Outbox, PacketCounts, PacketHandler, PacketStats, Received, SendLimit,
};
use crate::leasequery::UdpQueries;
use crate::session::{FromSession, SendError, SessionState, StoreSender};

/// Maximum store records applied per tick. At about 1 µs each, this delays packets by a few milliseconds.
const RECORDS_PER_TICK: usize = 4_096;

/// How often heartbeat health data is refreshed and state changes are logged.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between the steps of a lease scan.
const SCAN_INTERVAL: Duration = Duration::from_millis(50);

/// The minimum interval between deadline-driven ticks. Prevents a busy loop if a deadline is still in the past after
/// a tick.
const TICK_INTERVAL_MIN: Duration = Duration::from_millis(1);

/// How often the clock baseline is reset, so that permitted drift never accumulates into a suspected pause.
const CLOCK_BASELINE_INTERVAL: Duration = Duration::from_secs(60);

/// A request from another thread. Requests are handled in order.
#[derive(Debug)]
pub(super) enum HandlerRequest {
    /// Returns the current status.
    Status(std_mpsc::SyncSender<(EngineStatus, Counters)>),
    /// Shuts down gracefully and responds once that is complete. If the store never acknowledges, the channel is
    /// dropped instead.
    Stop(std_mpsc::SyncSender<StopOutcome>),
}

/// How a graceful shutdown completed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopOutcome {
    /// The store has acknowledged everything.
    Acknowledged,
    /// The store was never reached, so nothing was promised.
    NeverConnected,
}

/// The handler's dependencies.
pub(super) struct Parts {
    pub(super) engine: Engine,
    pub(super) interfaces: Vec<FrontendInterface>,
    pub(super) table: Arc<InterfaceTable>,
    /// `None` if there are no directly attached clients.
    pub(super) link_layers: Option<LinkLayerResolver>,
    pub(super) stats: Arc<PacketStats>,
    pub(super) from_session: mpsc::Receiver<FromSession>,
    /// `None` if leasequery is disabled.
    pub(super) queries: Option<UdpQueries>,
    pub(super) requests: std_mpsc::Receiver<HandlerRequest>,
    /// The session's state, including any connection error.
    pub(super) session: watch::Receiver<SessionState>,
    /// Publishes the survival budget every second.
    pub(super) budget: watch::Sender<LatestBudget>,
    /// Publishes the metrics every second.
    pub(super) metrics: watch::Sender<Option<Arc<FrontendMetrics>>>,
    /// Publishes the subset of metrics sent in heartbeats.
    pub(super) report: watch::Sender<ProcessInfo>,
    pub(super) journal: Option<JournalFiles>,
    /// The node file asks for a journal, but it could not be opened.
    pub(super) lacks_journal: bool,
    /// Held as long as anything may be sent (R6).
    pub(super) _host_lock: Option<HostLock>,
    /// Dropped with the handler, to signal that the packet thread has exited.
    pub(super) _alive: watch::Sender<()>,
}

/// Runs the engine in the packet thread.
pub struct EngineHandler {
    parts: Parts,
    /// The connection to the store, while there is one.
    connection: Option<StoreSender>,
    /// Whether the last tick hit its limit before emptying the inbox.
    more_from_session: bool,
    /// Reused across ticks.
    to_store: Vec<ToStore>,
    /// Whether this round's reply batch has been started.
    batch_started: bool,
    /// The interface table generation last passed to the engine.
    generation: Option<u64>,
    vrfs: Vrfs,
    /// The interfaces that cannot receive, for `leasehold status`.
    interface_problems: Vec<Warning>,
    clocks: ClockPair,
    relays: RecentRelays,
    /// The engine's relayed message count before the current packet.
    relayed: u64,
    /// The withheld reply count last reported to the engine.
    withheld_reported: u64,
    /// A relay was seen for the first time in this round.
    has_new_relay: bool,
    report_due: LocalTime,
    figures: LatestFigures,
    scan_due: LocalTime,
    last_tick: LocalTime,
    stopping: Option<std_mpsc::SyncSender<StopOutcome>>,
    reporter: Reporter,
    survival_log: SurvivalLog,
    link_log: LinkLog,
    shed: ShedReporter,
    relay_log: RelayLog,
    unanswered: Unanswered,
    send_log: SendLog,
    backlog_age: BacklogAge,
    clock_jumps: u64,
}

impl std::fmt::Debug for EngineHandler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EngineHandler")
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}

impl EngineHandler {
    pub(super) fn new(parts: Parts) -> Self {
        Self {
            parts,
            connection: None,
            more_from_session: false,
            to_store: Vec::new(),
            batch_started: false,
            generation: None,
            vrfs: Vrfs::default(),
            interface_problems: Vec::new(),
            clocks: ClockPair::sample(),
            relays: RecentRelays::default(),
            relayed: 0,
            withheld_reported: 0,
            has_new_relay: false,
            report_due: LocalTime::ZERO,
            figures: LatestFigures::default(),
            scan_due: LocalTime::ZERO,
            last_tick: LocalTime::ZERO,
            stopping: None,
            reporter: Reporter::default(),
            survival_log: SurvivalLog::default(),
            link_log: LinkLog::default(),
            shed: ShedReporter::default(),
            relay_log: RelayLog::default(),
            unanswered: Unanswered::default(),
            send_log: SendLog::default(),
            backlog_age: BacklogAge::default(),
            clock_jumps: 0,
        }
    }

    /// Consumes the handler, so that nothing can follow the seal. Returns whether there is a sealed journal.
    pub(super) fn seal_journal(mut self) -> std::io::Result<bool> {
        match &mut self.parts.journal {
            Some(journal) => journal.seal(&mut self.parts.engine),
            None => Ok(false),
        }
    }

    /// Checks the clocks and starts the round's batch, if not already started. Call before any engine input.
    fn begin_round(&mut self, now: LocalTime) {
        self.parts.engine.on_wake(now);
        if std::mem::replace(&mut self.batch_started, true) {
            return;
        }

        let clocks = ClockPair::sample();
        let drift = clocks.drift_since(&self.clocks);
        if drift > PAUSE_SUSPECTED_AFTER {
            // Log reference: The machine was paused or its clock was stepped, so no leases are assigned until
            // the store responds. During a store outage, a step of up to two minutes is tolerated. A single
            // occurrence needs no action. Configure time synchronisation to slew the clock, and avoid pausing the
            // machine.
            tracing::warn!(
                event = "clock_jumped",
                drift_ms = drift.as_millis(),
                "this machine was paused or its clock was stepped; {}",
                if drift > PAUSE_MAX {
                    "not assigning leases until the store responds"
                } else {
                    "counting the step as elapsed time"
                }
            );
            self.parts.engine.clock_jumped(now, drift);
            self.clock_jumps += 1;
            self.clocks = clocks;
        } else if clocks.local.saturating_since(self.clocks.local) >= CLOCK_BASELINE_INTERVAL {
            self.clocks = clocks;
        }

        self.parts.engine.begin_batch(now);
    }

    fn refresh_interfaces(&mut self) {
        let generation = self.parts.table.generation();
        if self.generation == Some(generation) {
            return;
        }
        self.generation = Some(generation);

        let network = self.parts.engine.network().map(AsRef::as_ref);
        let found = self.parts.table.health();
        self.vrfs = Vrfs::new(&found);
        self.interface_problems = interface_problems(&found);

        let interfaces = found
            .into_iter()
            .map(|found| self.parts.interfaces[found.entry].apply(found, network))
            .collect();
        self.parts.engine.set_interfaces(interfaces);

        let addresses = self
            .parts
            .table
            .own_addresses()
            .into_iter()
            .map(Ipv6Addr::to_bits);
        self.parts
            .engine
            .set_own_addresses(&Vec::from_iter(addresses));
        // Report at once, so that the next heartbeat carries the change.
        self.report_due = LocalTime::ZERO;
    }

    fn handle_requests(&mut self, now: LocalTime) {
        while let Ok(request) = self.parts.requests.try_recv() {
            match request {
                HandlerRequest::Status(answer) => {
                    // The receiver may have stopped waiting.
                    let _ = answer.try_send((
                        self.parts.engine.status(now),
                        self.parts.engine.counters().clone(),
                    ));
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

    /// Applies a bounded number of messages from the session. Returns the time at which the last one was applied.
    fn receive_from_store(&mut self, mut now: LocalTime, out: &mut Outbox) -> LocalTime {
        let mut budget = RECORDS_PER_TICK;
        while budget > 0 {
            let Ok(event) = self.parts.from_session.try_recv() else {
                self.more_from_session = false;
                return now;
            };

            // The message may be newer than the round. With the round's time, its timestamp would suggest a stalled clock.
            now = clock::now();
            match event {
                FromSession::Connected(connection) => {
                    if self.connection.replace(connection).is_some() {
                        self.parts.engine.disconnected(now);
                    }
                    self.parts.engine.connected(now);
                }
                FromSession::Disconnected => self.disconnect(now),
                // Ignore late messages from a connection that the handler has dropped.
                FromSession::Message(_) | FromSession::Network(_) if self.connection.is_none() => {}
                FromSession::Network(prepared) => self.parts.engine.set_prepared_network(prepared),
                FromSession::Message(message) => {
                    budget = budget.saturating_sub(record_count(&message));
                    self.apply_message(now, message, out);

                    // Applying a network visits every pool, and so does the next scan. Packets go in between.
                    if self.was_notified(&Notification::Network) {
                        budget = 0;
                        self.scan_due = now + SCAN_INTERVAL;
                    }
                }
            }
        }

        self.more_from_session = true;
        now
    }

    /// Applies one message from the store, and acts on the notifications that it causes.
    fn apply_message(&mut self, now: LocalTime, message: FromStore, out: &mut Outbox) {
        self.parts
            .engine
            .apply(now, message, &mut self.vrfs.sink(out));
        self.reporter.log_notifications(&self.parts.engine, now);

        if self.was_notified(&Notification::ClocksStalled) {
            self.clock_jumps += 1;
        }
        if self.was_notified(&Notification::Network) {
            // An interface's link can depend on the links' prefixes.
            self.generation = None;
            self.refresh_interfaces();
        }
        if self.was_notified(&Notification::SessionOver) {
            self.disconnect(now);
        }
    }

    fn was_notified(&self, notification: &Notification) -> bool {
        self.parts.engine.notifications().contains(notification)
    }

    /// Drops any connection. The session task then reconnects.
    fn disconnect(&mut self, now: LocalTime) {
        if self.connection.take().is_some() {
            self.parts.engine.disconnected(now);
        }
    }

    /// Writes the journal, and passes the engine's messages to the session.
    fn send_to_store(&mut self, now: LocalTime) {
        let mut to_store = std::mem::take(&mut self.to_store);
        to_store.clear();
        self.parts.engine.drain(now, &mut to_store);

        // The round's Replies are sent after this tick, so their updates are in the journal first
        // (R12).
        if let Some(journal) = &mut self.parts.journal {
            journal.update(now, &mut self.parts.engine);
        }

        for mut message in to_store.drain(..) {
            let Some(connection) = &self.connection else {
                break;
            };
            if let ToStore::Trace(report) = &mut message {
                let wall_ms = u64::try_from(wall_time().as_millis()).unwrap_or(u64::MAX);
                for event in &mut report.events {
                    event.wall_ms = wall_ms;
                }
            }

            match connection.send(message) {
                Ok(()) => {}
                // `Disconnected` will follow in the inbox, after any message that explains it.
                Err(SendError::Broken) => break,
                Err(error @ SendError::Full) => {
                    // Log reference: The store is not reading updates fast enough, so the frontend is
                    // reconnecting. If this recurs, check the store nodes' load, disks and network
                    // connectivity.
                    tracing::warn!(
                        event = "store_too_slow",
                        %error,
                        "the store is not keeping up; reconnecting"
                    );
                    self.disconnect(now);
                }
            }
        }
        self.to_store = to_store;
    }

    /// Refreshes the interface and relay status for heartbeats.
    fn report_health(&mut self, now: LocalTime) {
        let found = self.parts.table.health();
        let relays = self.relays.list(now, &found);
        let open = self.parts.engine.interfaces_open_to_clients();
        let mut health = interface_reports(found, self.parts.engine.interfaces(), &open);
        health.extend(unserved_link_reports(
            &self.parts.engine.interfaces_without_link(),
        ));
        self.parts.engine.report_health(health, relays);
    }

    fn report(&mut self, now: LocalTime) {
        if now < self.report_due {
            return;
        }

        // The report stays due until all pools have been visited.
        let refresh = self.figures.refresh(&self.parts.engine, now);
        if refresh == Refresh::Unfinished {
            return;
        }
        self.report_due = now + REPORT_INTERVAL;

        let counts = self.parts.stats.counts();
        let withheld = counts.replies_withheld;
        self.parts
            .engine
            .record_late_replies(withheld.saturating_sub(self.withheld_reported));
        self.withheld_reported = withheld;

        self.shed.report(&mut self.parts.engine, &counts);
        self.send_log
            .log(now, &self.parts.stats.send_failures(), &counts);
        RelayLog::log_ignored(&self.parts.engine.take_ignored_relays());

        let engine = &self.parts.engine;
        if refresh == Refresh::Finished {
            self.reporter
                .log_pools(engine, now, &self.figures.get().statuses);
        }

        let mut budget = engine.survival_budget_with(now, self.figures.get());
        if let SessionState::Searching { problem } = &*self.parts.session.borrow()
            && budget.store != StoreReachability::Reachable
        {
            budget.store_problem.clone_from(problem);
        }

        self.reporter.log_warnings(&budget);
        self.reporter.log_violation(engine);
        self.reporter.log_omitted_options(engine);
        self.reporter.log_dropped_reconfigures(engine);
        self.reporter.log_unserved(engine, &budget);
        self.survival_log.log(&budget);
        self.link_log
            .log(&mut self.parts.engine, now, &budget.crowded);

        self.publish(Arc::new(budget), counts);
    }

    fn publish(&mut self, budget: Arc<SurvivalBudget>, packets: PacketCounts) {
        self.parts.budget.send_replace(Some(Arc::clone(&budget)));

        let engine = &self.parts.engine;
        let now = budget.as_of;
        let status = engine.status_with(now, Arc::clone(&self.figures.get().statuses));
        let metrics = FrontendMetrics {
            unreported_for: self.backlog_age.update(now, &status.leases),
            engine: status,
            counters: engine.counters().clone(),
            packets,
            answer_times: self.parts.stats.answer_times(),
            budget,
            network_version: engine.network().map_or(0, |network| network.version),
            takeovers: self.reporter.takeovers,
            clock_jumps: self.clock_jumps,
            invariant_violations: engine.violations().count,
        };

        let mut report = metrics.report();
        report.add_problems(self.unanswered.problems(
            now,
            &metrics.counters,
            &engine.ignored_relays(now),
        ));
        report.add_problems(self.interface_problems.iter().cloned());
        report.add_problems(self.send_log.problems(now));
        report.add_problems(
            self.journal_problem()
                .map(|text| Warning::new(WarningCode::JournalUnavailable, text)),
        );

        self.parts.report.send_replace(report);
        self.parts.metrics.send_replace(Some(Arc::new(metrics)));
    }

    fn journal_problem(&self) -> Option<String> {
        if self.parts.lacks_journal {
            return Some(
                "cannot open its journal, so a crash may lose leases and close ranges".to_owned(),
            );
        }
        self.parts.journal.as_ref()?.problem()
    }

    /// Advances the lease scan for the survival budget, if due.
    fn scan(&mut self, now: LocalTime) {
        if now >= self.scan_due {
            let delay = if self.parts.engine.scan(now) {
                SCAN_INTERVAL
            } else {
                REPORT_INTERVAL
            };
            self.scan_due = now + delay;
        }
    }
}

impl PacketHandler for EngineHandler {
    const IS_SERVER: bool = true;

    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        if self
            .parts
            .queries
            .as_ref()
            .is_some_and(|queries| queries.try_handle(packet, self.vrfs.of(packet.interface_index)))
        {
            return;
        }

        self.begin_round(now);
        let mut datagram = Packet {
            bytes: packet.bytes,
            source: *packet.source.ip(),
            source_port: packet.source.port(),
            destination: packet.destination,
            interface_index: packet.interface_index,
            link_layer: None,
        };

        if let Some(resolver) = &mut self.parts.link_layers
            && self.parts.engine.needs_link_layer(&datagram)
        {
            let Some(resolved) = resolver.resolve(now, datagram) else {
                return;
            };
            datagram = resolved;
        }

        self.parts
            .engine
            .handle(now, &datagram, &mut self.vrfs.sink(out));
        // The engine's count rises if this was a valid relayed message.
        let relayed = self.parts.engine.counters().relayed;
        if relayed != self.relayed {
            self.relayed = relayed;
            if self
                .relays
                .record(now, datagram.source, packet.interface_index)
            {
                // Report promptly, so that the partner learns which frontends this relay reaches.
                self.has_new_relay = true;
                let network = self.parts.engine.network().map(AsRef::as_ref);
                self.relay_log.log_if_unlisted(
                    datagram.source,
                    packet.interface_index,
                    self.parts.engine.interfaces(),
                    network,
                );
            }
        }
    }

    fn tick(&mut self, now: LocalTime, out: &mut Outbox) {
        let timer = TickTimer::start();
        self.begin_round(now);
        self.refresh_interfaces();
        self.handle_requests(now);

        if let Some(resolver) = &mut self.parts.link_layers {
            for message in resolver.take_ready(now) {
                self.parts
                    .engine
                    .handle(now, &message.packet(), &mut self.vrfs.sink(out));
            }
        }

        let now = self.receive_from_store(now, out);
        if let Some(version) = self
            .parts
            .journal
            .as_ref()
            .and_then(JournalFiles::take_synced)
        {
            self.parts
                .engine
                .working_set_synced(now, version, &mut self.vrfs.sink(out));
        }
        self.parts.engine.tick(now, &mut self.vrfs.sink(out));
        if let Some(queries) = &mut self.parts.queries {
            queries.tick(self.parts.engine.network(), out);
        }

        self.scan(now);
        if std::mem::take(&mut self.has_new_relay) || now >= self.report_due {
            self.report_health(now);
        }
        self.report(now);

        self.send_to_store(now);
        if self.parts.engine.is_stopped()
            && let Some(done) = self.stopping.take()
        {
            let outcome = if self.parts.engine.has_reached_store() {
                StopOutcome::Acknowledged
            } else {
                StopOutcome::NeverConnected
            };
            // The receiver may have stopped waiting.
            let _ = done.try_send(outcome);
        }

        self.batch_started = false;
        self.last_tick = now;
        timer.finish();
    }

    fn send_limit(&self) -> SendLimit {
        SendLimit {
            before: self.parts.engine.send_before(),
            clocks: Some(self.clocks),
        }
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        if self.more_from_session {
            return Some(LocalTime::ZERO);
        }

        let engine = self
            .parts
            .engine
            .next_deadline()
            .map(|due| due.max(self.last_tick + TICK_INTERVAL_MIN));
        let delayed = self
            .parts
            .link_layers
            .as_ref()
            .and_then(LinkLayerResolver::next_deadline);
        [self.report_due, self.scan_due]
            .into_iter()
            .chain(engine)
            .chain(delayed)
            .min()
    }
}

/// Estimates the cost of applying a message, in records.
fn record_count(message: &FromStore) -> usize {
    1 + match message {
        FromStore::Load(chunk) => {
            chunk.leases.len() + chunk.ranges.len() + chunk.hosts.len() + chunk.registrations.len()
        }
        FromStore::Entry(entry) => entry.events.len(),
        FromStore::ClientLeases { leases, .. } => leases.len(),
        _ => 0,
    }
}

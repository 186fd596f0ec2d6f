//! The frontend's sans-I/O core. It consumes packets and store messages, and produces replies and store messages.
//!
//! - [`leases`]: lease and range state, the session protocol, and rules R1 to R12 (the store records R8 conflicts).
//! - `exchange`: DHCPv6 message handling and responder selection.
//! - [`overload`]: prioritisation under overload.
//! - [`budget`]: how long, and for how many clients, the frontend can serve without the store.
//!
//! The engine uses no sockets, clocks, randomness, tokio or gRPC: time is an argument and the hash key is a setting.
//! Its inputs are [`Engine::handle`], [`Engine::apply`], [`Engine::connected`], [`Engine::disconnected`] and
//! [`Engine::tick`]. After any of them, the shell calls [`Engine::drain`] and [`Engine::next_deadline`]. No input can
//! cause a panic.
//!
//! In each round, the shell:
//!
//! 1. Calls [`Engine::on_wake`] and [`Engine::begin_batch`].
//! 2. Calls `handle`, `apply` and `tick` any number of times. Each may add replies to the sink.
//! 3. Calls `drain`, so that every update is queued before its Reply is sent (R4).
//! 4. Carries out [`Engine::journal_write`] before it sends anything, to the store or to a client, and starts
//!    [`Engine::working_set_write`] (R12).
//! 5. Reads the clock just before sending, and drops all the replies if it has reached [`Engine::send_before`].

pub mod budget;
mod counters;
mod exchange;
pub mod leases;
pub mod overload;
mod packet;
mod relays;
mod settings;
mod status;
mod trace;

pub use counters::{Cause, Counters};
pub use exchange::PreparedNetwork;
pub use packet::{Interface, Packet, ReplySink, ReplyTo};
pub use relays::{IgnoreReason, IgnoredRelay, RelayRefusal};
pub use settings::{Limits, Settings};
pub use status::{EngineStatus, UnservedInterface};

use crate::codec::wire::msg;
use crate::codec::{Discard, decode, validate, validate_sender};
use budget::{
    FigureCollector, PoolFigures, ReachabilityTracker, StoreReachability, SurvivalBudget,
};
use exchange::{Exchange, Handler, LocalNetwork};
use leasehold_model::network::Network;
use leasehold_model::session::ADDRESSES_MAX;
use leasehold_model::session::{FromStore, HostProof, InterfaceHealth, RefusalReason, ToStore};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::trace::TraceFilter;
use leasehold_proto::types::Prefix;
use leasehold_proto::types::{FrontendId, PoolId};
use leases::{
    ClientAtLimit, JournalFiles, JournalWrite, Leases, Notification, PoolStatus, PoolUsage,
    RegistrationLogEntry, WorkingSetWrite,
};
use relays::IgnoredRelays;
use status::{open_to_clients, relay_spoofing_warning, unserved};
use std::sync::Arc;
use std::time::Duration;
use trace::TraceLog;

/// A frontend's state machine. See the module documentation for how to drive it.
pub struct Engine {
    leases: Leases,
    exchange: Exchange,
    counters: Counters,
    notifications: Vec<Notification>,
    reachability: ReachabilityTracker,
    trace: TraceLog,
    local: LocalNetwork,
    ignored_relays: IgnoredRelays,
    /// This machine's addresses that a partner must know.
    announced_addresses: Vec<u128>,
    /// The store has neither welcomed this process nor forbidden it to serve.
    may_use_saved_network: bool,
}

impl Engine {
    /// Creates an engine with no interfaces, configuration or leases.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        let Settings {
            frontend,
            hash_key,
            limits,
        } = settings;
        Self {
            exchange: Exchange::new(&hash_key, limits.held_messages_max),
            leases: Leases::new(frontend, hash_key, limits),
            counters: Counters::default(),
            notifications: Vec::new(),
            reachability: ReachabilityTracker::default(),
            trace: TraceLog::default(),
            local: LocalNetwork::default(),
            ignored_relays: IgnoredRelays::default(),
            announced_addresses: Vec::new(),
            may_use_saved_network: true,
        }
    }

    /// Sets the host proof sent to the store, which lets a successor prove that this process has terminated (R6).
    pub fn set_host_proof(&mut self, proof: Option<HostProof>) {
        self.leases.session_mut().set_host_proof(proof);
    }

    /// Sets the state of all interfaces in the node file, including absent ones. Call it whenever one appears,
    /// disappears or changes its index. With an empty list, relayed messages are accepted on any interface.
    pub fn set_interfaces(&mut self, interfaces: Vec<Interface>) {
        self.local.set_interfaces(interfaces);
    }

    /// Sets this machine's addresses, which neither this frontend nor its partners assign. Call it again when they or
    /// the network change.
    pub fn set_own_addresses(&mut self, addresses: &[u128]) {
        self.leases.avoid(addresses);

        // A partner will not hit one in a large hashed pool, and a router has thousands of those.
        let network = self.leases.own_network();
        let may_be_picked = |address: &u128| {
            let pool = network.pool_of(Prefix::address(*address));
            pool.is_some_and(|pool| pool.in_order || !pool.is_large())
        };
        let announced = addresses.iter().copied().filter(may_be_picked);
        self.announced_addresses = announced.collect();
    }

    /// Whether a new lease, host, class or trace may depend on [`Packet::link_layer`]. If not, the shell skips the
    /// lookup, so that invalid messages create no neighbour entries.
    #[must_use]
    pub fn needs_link_layer(&self, packet: &Packet<'_>) -> bool {
        packet.destination.is_multicast()
            && packet.bytes.first() != Some(&msg::RELAY_FORWARD)
            && (packet.bytes.first() == Some(&msg::REQUEST)
                || self
                    .leases
                    .fixed()
                    .hosts()
                    .is_some_and(|hosts| !hosts.is_empty())
                || self.local.reads_link_layer
                || self.trace.is_enabled())
            && self.local.link_of(packet.interface_index).is_some()
            && decode(packet.bytes).is_ok_and(|decoded| {
                validate(&decoded.message).is_ok()
                    && validate_sender(&decoded.message, packet.source).is_ok()
            })
    }

    /// Answers, holds or discards a datagram, and counts the outcome.
    pub fn handle(&mut self, now: LocalTime, packet: &Packet<'_>, replies: &mut dyn ReplySink) {
        // Messages that were discarded because of their origin are remembered, so that operators
        // can see the relay.
        let origin_discards = self.counters.origin_discards();
        self.handler(now, replies).handle(packet);

        if self.counters.origin_discards() != origin_discards
            && let Some(network) = self.leases.network()
        {
            let verdict = relays::check(network, &self.local, &self.leases, packet);
            // Do not report the relay until the lease scan finishes: it may turn out to serve existing clients.
            if verdict != Err(RelayRefusal::UnlistedInterface)
                || self.leases.known_relays().knows_relays()
            {
                self.ignored_relays.record(now, packet, verdict);
            }
        }
    }

    /// Provides the indexes for the network in the next message. Without them, [`Engine::apply`] builds its own.
    pub fn set_prepared_network(&mut self, prepared: PreparedNetwork) {
        self.local.prepared = Some(prepared);
    }

    /// Applies a message from the store, which may cause held messages to be answered.
    pub fn apply(&mut self, now: LocalTime, message: FromStore, replies: &mut dyn ReplySink) {
        self.notifications.clear();
        if let FromStore::QueryResults(results) = message {
            return self.handler(now, replies).on_query_results(results);
        }
        if let FromStore::UnservedSearch(search) = &message {
            return self.exchange.unserved.start_search(search);
        }

        let mut notifications = std::mem::take(&mut self.notifications);
        if let FromStore::Traces(filters) = &message {
            self.set_traces(filters.clone());
        }
        self.leases.apply(now, message, &mut notifications);
        self.update_reachability(now);

        let mut failbacks = notifications
            .iter()
            .filter(|item| self.is_failback(item))
            .peekable();
        if failbacks.peek().is_some() {
            let was_down = failbacks.any(|item| matches!(item, Notification::Liveness { .. }));
            self.leases.session_mut().start_failback(now, was_down);
        }

        for item in &notifications {
            match item {
                Notification::CaughtUp => self.handler(now, replies).on_caught_up(),
                Notification::Welcomed { .. } => self.drop_saved_network(),
                Notification::ConnectionRefused(refused)
                    if refused.reason == RefusalReason::Forbidden =>
                {
                    self.drop_saved_network()
                }
                Notification::Network => {
                    if let Some(network) = self.leases.network() {
                        self.local
                            .set_network(network.clone(), self.leases.session().frontend());
                        self.ignored_relays.reset();
                        self.handler(now, replies).on_network_change();
                    }
                }
                // Only changes that give this frontend more to answer: it came up, or another frontend went down.
                Notification::Liveness { frontend, live }
                    if *live == (frontend == self.leases.session().frontend()) =>
                {
                    self.handler(now, replies).on_status_change(frontend, None);
                }
                Notification::Links { frontend, down, up } => {
                    let is_own = frontend == self.leases.session().frontend();
                    let gained = if is_own { up } else { down };
                    match gained.as_slice() {
                        [] => {}
                        [link] => self
                            .handler(now, replies)
                            .on_status_change(frontend, Some(*link)),
                        _ => self.handler(now, replies).on_status_change(frontend, None),
                    }
                }
                Notification::Relays { frontend } => {
                    self.handler(now, replies).on_status_change(frontend, None)
                }
                Notification::Fetched { link, duid } => self
                    .handler(now, replies)
                    .on_fetched(*link, duid.as_bytes()),
                Notification::MayAdmit { message } => {
                    self.handler(now, replies).on_may_admit(*message)
                }
                Notification::Decided { link, duid } => self
                    .handler(now, replies)
                    .on_decision(*link, duid.as_bytes()),
                Notification::Loaded => {
                    self.handler(now, replies).on_loaded();
                    self.handler(now, replies).on_store_reachable();
                }
                Notification::RangeGranted(pool) | Notification::PoolStatus(pool) => {
                    self.handler(now, replies).on_range_change(*pool)
                }
                Notification::ReplayComplete => self.handler(now, replies).on_store_reachable(),
                Notification::ReconfigureSecret { secret, requests } => {
                    self.exchange.set_reconfigure_secret(secret, *requests);
                }
                Notification::Reconfigure(request) => self
                    .handler(now, replies)
                    .enqueue_reconfigure(request.clone()),
                _ => {}
            }
        }

        self.notifications = notifications;
    }

    /// Whether this frontend belongs to any relationship. True until there is a configuration.
    #[must_use]
    pub fn is_configured(&self) -> bool {
        self.leases
            .own_network()
            .has_relationship(self.leases.session().frontend())
    }

    /// The notifications from the last [`Engine::apply`], in order. The shell logs them and reacts if the session or
    /// connection has ended.
    #[must_use]
    pub fn notifications(&self) -> &[Notification] {
        &self.notifications
    }

    /// Replaces the list of clients whose messages are reported in [`ToStore::Trace`]. An empty list ends all traces.
    pub fn set_traces(&mut self, filters: Vec<TraceFilter>) {
        self.trace.set(filters);
    }

    /// Runs due timers, for example to answer or drop held messages.
    pub fn tick(&mut self, now: LocalTime, replies: &mut dyn ReplySink) {
        self.handler(now, replies).tick();
    }

    /// Handles a new connection to the store.
    pub fn connected(&mut self, now: LocalTime) {
        self.leases.connected(now);
        self.update_reachability(now);
        // Discard the stale counts collected while disconnected.
        self.exchange.take_link_reports();
        self.trace.clear();
        self.exchange.unserved.cancel_searches();
    }

    /// Handles the loss of the store connection. The frontend keeps serving (FO-904).
    pub fn disconnected(&mut self, now: LocalTime) {
        self.leases.disconnected(now);
        self.update_reachability(now);
        self.trace.clear();
        self.exchange.unserved.cancel_searches();
    }

    /// Starts a graceful shutdown: stops making promises, sends pending updates and returns ranges.
    pub fn begin_stop(&mut self, now: LocalTime) {
        self.leases.start_shutdown(now);
    }

    /// Whether a graceful shutdown has completed.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.leases.is_stopped()
    }

    /// Handles a jump between the monotonic and wall clocks, as if the machine had been paused for that long. Above
    /// [`leases::PAUSE_MAX`], nothing is promised until the store responds (docs/design/safety.md#paused-machines).
    pub fn clock_jumped(&mut self, now: LocalTime, jump: Duration) {
        self.leases.clock_jumped(now, jump);
        // The age of the pending replies is now unknown.
        let dropped = self.exchange.drop_pending_replies();
        self.record_late_replies(dropped);
    }

    /// Sets the interface and relay status for the next heartbeat.
    pub fn report_health(&mut self, interfaces: Vec<InterfaceHealth>, relays_seen: Vec<u128>) {
        self.leases
            .session_mut()
            .report_health(interfaces, relays_seen);
    }

    /// Appends pending messages for the store to `out`, in order.
    pub fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        let earlier = out.len();
        self.leases.drain(now, out);

        for message in out.iter_mut().skip(earlier) {
            if let ToStore::Heartbeat(heartbeat) = message {
                heartbeat.links = self.exchange.take_link_reports();
                let taken = self
                    .announced_addresses
                    .iter()
                    .chain(self.leases.avoided_relays());
                heartbeat.addresses = taken.copied().take(ADDRESSES_MAX).collect();
            }
        }

        self.exchange
            .drain_queries(now, self.leases.session().is_connected(), out);
        self.trace.drain(out);
        self.exchange.unserved.drain(now, out);
    }

    /// When [`Engine::tick`] and [`Engine::drain`] must next be called, or `None` if no timer is set.
    #[must_use]
    pub fn next_deadline(&self) -> Option<LocalTime> {
        [self.leases.next_deadline(), self.exchange.next_deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Detects process stalls. A shell that honours [`Engine::next_deadline`] calls this with each new clock reading,
    /// before any other input.
    pub fn on_wake(&mut self, now: LocalTime) {
        self.leases.session_mut().detect_stall(now);
    }

    /// Starts a batch of replies (R4).
    pub fn begin_batch(&mut self, now: LocalTime) {
        self.leases.start_batch(now);
    }

    /// The send deadline for this batch of replies (R4). Check it against a fresh clock reading just before sending,
    /// and report drops with [`Engine::record_late_replies`].
    #[must_use]
    pub fn send_before(&self) -> LocalTime {
        self.leases.send_before()
    }

    /// Counts replies that were dropped for missing [`Engine::send_before`].
    pub fn record_late_replies(&mut self, replies: u64) {
        self.counters.discards[Discard::SentTooLate.index()] += replies;
    }

    /// Counts datagrams that [`overload`] dropped or replaced with a retransmission.
    pub fn shed(&mut self, reason: Discard, datagrams: u64) {
        self.counters.discards[reason.index()] += datagrams;
    }

    /// Whether this frontend is taking clients back from its partner.
    fn is_failback(&self, notification: &Notification) -> bool {
        match notification {
            Notification::Liveness {
                frontend,
                live: true,
            } => frontend == self.leases.session().frontend(),
            Notification::Links { frontend, up, .. } => {
                !up.is_empty() && frontend == self.leases.session().frontend()
            }
            _ => false,
        }
    }

    fn update_reachability(&mut self, now: LocalTime) {
        if self
            .reachability
            .update(now, self.leases.session().is_connected())
        {
            self.leases.rescan();
        }
    }

    fn handler<'e>(&'e mut self, now: LocalTime, replies: &'e mut dyn ReplySink) -> Handler<'e> {
        Handler {
            now,
            local: &self.local,
            exchange: &mut self.exchange,
            leases: &mut self.leases,
            counters: &mut self.counters,
            trace: &mut self.trace,
            replies,
        }
    }
}

/// The local files (R12).
impl Engine {
    /// Sets the host proof and starts keeping a journal. Call it before the first connection.
    pub fn open_journal(&mut self, host: HostProof, files: JournalFiles<'_>) {
        self.set_host_proof(Some(host));
        self.leases.open_journal(&host, files);
    }

    /// Reads the position that an earlier process saved `age` ago, by the wall clock (R11). The pools in a file
    /// of another `installation` are ignored.
    pub fn open_position(
        &mut self,
        now: LocalTime,
        file: &[u8],
        age: Option<Duration>,
        installation: &str,
    ) {
        self.leases.open_position(now, file, age, installation);
    }

    /// The new contents of that file, if they are due or this `is_last` before the exit. No Reply waits for the write.
    pub fn position_write(&mut self, now: LocalTime, is_last: bool) -> Option<Vec<u8>> {
        self.leases.position_write(now, is_last)
    }

    /// Answers the messages that need no lease from an earlier process's network, until the store opens or forbids a
    /// session. Returns false if it already has.
    pub fn use_saved_network(&mut self, network: Arc<Network>) -> bool {
        if !self.may_use_saved_network {
            return false;
        }
        self.local
            .set_network(network, self.leases.session().frontend());
        true
    }

    fn drop_saved_network(&mut self) {
        self.may_use_saved_network = false;
        if self.leases.network().is_none() {
            self.local.clear_network();
        }
    }

    /// The change that brings the journal up to date. If it fails, call [`Engine::journal_failed`].
    pub fn journal_write(&mut self, now: LocalTime) -> Option<JournalWrite<'_>> {
        self.leases.journal_write(now)
    }

    /// Reports that the last write failed or was too slow. Unless the shell could erase the file, no Reply is sent
    /// until the store would refuse it.
    pub fn journal_failed(&mut self, now: LocalTime, is_erased: bool) {
        self.leases.journal_failed(now, is_erased);
    }

    /// The last change to the journal, which the shell syncs. Call it only once nothing more can be sent.
    pub fn seal_journal(&mut self) -> Option<JournalWrite<'_>> {
        self.leases.seal_journal()
    }

    /// The next version of the working set, which the shell writes and syncs in the background.
    pub fn working_set_write(&mut self, now: LocalTime) -> Option<WorkingSetWrite> {
        self.leases.working_set_write(now)
    }

    /// Reports that a version is on disk, which may cause held messages to be answered.
    pub fn working_set_synced(
        &mut self,
        now: LocalTime,
        version: u64,
        replies: &mut dyn ReplySink,
    ) {
        for pool in self.leases.working_set_synced(now, version) {
            self.handler(now, replies).on_range_change(pool);
        }
    }
}

/// Status for operators.
impl Engine {
    #[must_use]
    pub fn status(&self, now: LocalTime) -> EngineStatus {
        self.status_with(now, self.leases.pool_statuses(now))
    }

    /// Runs one bounded step of a collection. Returns the figures once they are complete.
    pub fn collect_figures(
        &self,
        now: LocalTime,
        collector: &mut FigureCollector,
    ) -> Option<PoolFigures> {
        collector.step(now, &self.leases)
    }

    /// Like [`Engine::status`], with earlier figures for the pools, or none.
    pub fn status_with(&self, now: LocalTime, pools: Arc<[PoolStatus]>) -> EngineStatus {
        EngineStatus {
            leases: self.leases.status_with(now, pools),
            held_messages: self.exchange.held_message_count(),
            pending_replies: self.exchange.pending_reply_count(),
        }
    }

    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The list last passed to [`Engine::set_interfaces`].
    #[must_use]
    pub fn interfaces(&self) -> &[Interface] {
        self.local.interfaces()
    }

    /// This frontend's name.
    #[must_use]
    pub fn frontend(&self) -> &FrontendId {
        self.leases.session().frontend()
    }

    /// The active network configuration, if one has been received.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.leases.network()
    }

    /// An upper bound on cluster time, or `None` if this session has none yet (docs/design/safety.md#cluster-time).
    #[must_use]
    pub fn cluster_time_at_most(&self, now: LocalTime) -> Option<ClusterTime> {
        self.leases.session().cluster_time_at_most(now)
    }

    /// Interfaces whose link is not in the network configuration. Empty until there is a configuration.
    #[must_use]
    pub fn interfaces_without_link(&self) -> Vec<UnservedInterface> {
        let network = self.leases.network();
        network
            .map(|network| unserved(network, self.local.interfaces()))
            .unwrap_or_default()
    }

    /// Interfaces on which clients can pose as a relay for any link (SEC-05).
    #[must_use]
    pub fn interfaces_open_to_clients(&self) -> Vec<String> {
        let network = self.leases.network();
        network
            .map(|network| open_to_clients(network, self.local.interfaces()))
            .unwrap_or_default()
    }

    /// How long, and for how many new clients, this frontend can serve without the store (FO-904, FO-911).
    #[must_use]
    pub fn survival_budget(&self, now: LocalTime) -> SurvivalBudget {
        let mut collector = FigureCollector::default();
        loop {
            if let Some(figures) = self.collect_figures(now, &mut collector) {
                return self.survival_budget_with(now, &figures);
            }
        }
    }

    /// Like [`Engine::survival_budget`], with earlier figures for the pools.
    pub fn survival_budget_with(&self, now: LocalTime, figures: &PoolFigures) -> SurvivalBudget {
        let mut budget = SurvivalBudget::new(now, &self.reachability, &self.leases, figures);
        budget.warnings = self
            .interfaces_without_link()
            .iter()
            .map(UnservedInterface::warning)
            .collect();
        budget.warnings.extend(
            self.interfaces_open_to_clients()
                .iter()
                .map(|name| relay_spoofing_warning(name)),
        );
        budget
    }

    /// Takes the clients that have hit their lease limit since the last call, at most one per link.
    pub fn take_clients_at_limit(&mut self) -> Vec<ClientAtLimit> {
        self.leases.take_clients_at_limit()
    }

    /// Takes the registration outcomes to log (RFC 9686), and the number omitted.
    pub fn take_registration_log(&mut self) -> (Vec<RegistrationLogEntry>, u64) {
        self.leases.registration_log().take()
    }

    /// A pool's utilisation, or `None` if this frontend does not serve it.
    #[must_use]
    pub fn pool_usage(&self, now: LocalTime, pool: PoolId) -> Option<PoolUsage> {
        self.leases.pool_usage(now, pool)
    }

    /// Whether the store has ever accepted a session of this process.
    #[must_use]
    pub fn has_reached_store(&self) -> bool {
        !matches!(
            self.reachability.state(),
            StoreReachability::Unreachable {
                was_reached: false,
                ..
            }
        )
    }

    /// The relays whose messages were ignored recently, under the current configuration.
    #[must_use]
    pub fn ignored_relays(&self, now: LocalTime) -> Vec<IgnoredRelay> {
        self.ignored_relays.recent(now)
    }

    /// Takes the newly ignored relays to log.
    pub fn take_ignored_relays(&mut self) -> Vec<IgnoredRelay> {
        self.ignored_relays.take()
    }

    /// Runs one bounded step of the lease scans for the budget and for known relays. Returns true if work remains;
    /// otherwise one call per second is enough.
    pub fn scan(&mut self, now: LocalTime) -> bool {
        self.reachability
            .update(now, self.leases.session().is_connected());
        self.leases.scan(now)
    }

    /// The internal errors that [`Self::scan`] has found.
    #[must_use]
    pub fn violations(&self) -> leases::Violations {
        self.leases.violations()
    }

    /// Checks the whole lease table at once, which is too slow for the packet thread.
    pub fn check_invariants(&self) -> Result<(), leases::Violation> {
        self.leases.check_invariants()
    }
}

//! The frontend's engine: packets and store messages in, replies and store messages out. It does no input or output
//! itself.
//!
//! It owns everything that decides about leases in the frontend:
//!
//! - [`leases`]: what is known, owned, promised and dirty; the order of the session; the rules R1 to R10, except that
//!   the store records conflicts (R8).
//! - [`exchange`]: what each DHCPv6 message means, what the answer is, and who gives it.
//! - [`admission`]: who goes first while more messages come in than can be answered.
//! - [`budget`]: how long this frontend can go on without the store, and for how many clients.
//!
//! It knows nothing of sockets, clocks, random numbers, tokio and gRPC: time is an argument, and the hash key is a
//! setting. Inputs are [`Engine::handle`], [`Engine::apply`], [`Engine::connected`], [`Engine::disconnected`] and
//! [`Engine::turn`]. After any of them the shell calls [`Engine::drain`] and [`Engine::next_deadline`]. No input can
//! cause a panic.
//!
//! One round of the shell:
//!
//! 1. [`Engine::woke`] and [`Engine::batch_begin`].
//! 2. Any number of calls of `handle`, `apply` and `turn`, each of which may put replies into the sink.
//! 3. `drain`, so that every update is queued before its Reply leaves (R4).
//! 4. Right before the replies are sent, the clock is read again. If [`Engine::send_before`] has come,
//!    all of these replies are dropped.

pub mod admission;
pub mod budget;
mod counters;
pub mod exchange;
pub mod leases;
mod relays;
mod status;
mod trace;

pub use counters::{Cause, Counters};
pub use relays::{RelayRefusal, Unheard, UnheardRelay};
pub use status::{EngineStatus, UnservedInterface};

use crate::codec::Discard;
use budget::Reach;
use exchange::{Desk, Exchange, LocalNetwork};
use leasehold_proto::session::{FromStore, InterfaceHealth, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::trace::TraceFilter;
use leasehold_proto::words::FrontendId;
use leases::{Leases, News};
use relays::UnheardRelays;
use std::net::Ipv6Addr;
use std::time::Duration;
use trace::TraceLog;

/// The settings that the engine gets at the start.
#[derive(Debug, Clone)]
pub struct Settings {
    /// This frontend's name.
    pub frontend: FrontendId,
    /// Key of the hashes that choose addresses (SV-214) and spread work. The buckets of clients are keyed by the
    /// relationship instead, so that both partners agree.
    pub hash_key: [u8; 16],
    /// Limits on what packets may cost.
    pub limits: Limits,
}

/// Limits on the memory and work that packets can cause. They are not part of the network configuration.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// How many messages are parked in case the partner turns out not to be live, or until a look-up is answered.
    pub parked_messages_max: usize,
    /// How many updates one batch to the store may have; at least one.
    pub updates_per_batch_max: usize,
    /// For how long after a batch further updates are gathered at most.
    pub gather_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { parked_messages_max: 4096, updates_per_batch_max: 1024, gather_max: Duration::ZERO }
    }
}

impl Limits {
    /// The limits of a frontend whose store writes to disks. Every batch costs each node a sync, whatever its size.
    /// Why 25 ms: that is then a twentieth of a core. A longer time would save little, and a crash would lose more.
    #[must_use]
    pub fn in_service() -> Self {
        Self { gather_max: Duration::from_millis(25), ..Self::default() }
    }
}

/// An interface of the frontend's file as the shell found it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interface {
    /// Kernel index now; 0 while there is no such interface.
    pub index: u32,
    /// Name on this machine.
    pub name: String,
    /// Name of the link that it serves; `None` for an interface that only receives relayed messages.
    pub link: Option<String>,
    /// Whether relayed messages are accepted there too (SEC-05).
    pub relays: bool,
}

impl Interface {
    /// Whether there is such an interface now.
    #[must_use]
    pub fn is_present(&self) -> bool {
        self.index != 0
    }
}

/// One datagram as received.
#[derive(Debug, Clone, Copy)]
pub struct Packet<'a> {
    /// The UDP payload.
    pub bytes: &'a [u8],
    /// Where it came from.
    pub source: Ipv6Addr,
    /// The sender's UDP port.
    pub source_port: u16,
    /// Where it was sent to: multicast or one of this machine's addresses.
    pub destination: Ipv6Addr,
    /// Index of the interface that received it.
    pub interface_index: u32,
}

/// Where a reply goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyTo {
    /// Client or relay.
    pub address: Ipv6Addr,
    /// 546, 547, or the relay's source port (SV-102, SV-103).
    pub port: u16,
    /// Index of the interface to send from; 0 leaves the choice to the routing table.
    pub interface_index: u32,
    /// Source address of the reply: the packet's destination, if that was unicast.
    pub source: Option<Ipv6Addr>,
}

/// Takes replies. The sink owns the buffer and reuses it for each reply.
pub trait ReplySink {
    /// An empty buffer for the next reply. A second call without a commit discards what was written.
    fn begin(&mut self) -> &mut Vec<u8>;
    /// Completes the reply in the buffer.
    fn commit(&mut self, to: ReplyTo);
}

/// One frontend. In: packets and messages of the store. Out: replies and messages to the store.
pub struct Engine {
    leases: Leases,
    exchange: Exchange,
    counters: Counters,
    news: Vec<News>,
    reach: Reach,
    trace: TraceLog,
    local: LocalNetwork,
    unheard: UnheardRelays,
}

impl Engine {
    /// Begins without interfaces, configuration and leases.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        let Settings { frontend, hash_key, limits } = settings;
        Self {
            exchange: Exchange::new(&hash_key, limits.parked_messages_max),
            leases: Leases::new(frontend, hash_key, limits),
            counters: Counters::default(),
            news: Vec::new(),
            reach: Reach::default(),
            trace: TraceLog::default(),
            local: LocalNetwork::default(),
            unheard: UnheardRelays::default(),
        }
    }

    /// Sets the proof that this process shows to the store. Its successor uses it to prove that this process is gone
    /// (R6). `None`: no proof.
    pub fn set_host_proof(&mut self, proof: Option<leasehold_proto::session::HostProof>) {
        self.leases.set_host_proof(proof);
    }

    /// Takes the present state of all interfaces in the frontend's file, absent ones included. To be called each time
    /// one appears, disappears, or changes its index. An empty list means that the file names no interfaces; then
    /// relayed messages are accepted on any interface.
    pub fn set_interfaces(&mut self, interfaces: Vec<Interface>) {
        self.local.set_interfaces(interfaces);
    }

    /// Answers one datagram, parks it, or discards it in silence. Counts the outcome.
    pub fn handle(&mut self, now: LocalTime, packet: &Packet<'_>, replies: &mut impl ReplySink) {
        let out_of_place = self.counters.out_of_place();
        self.desk(now, replies).handle(packet);
        if self.counters.out_of_place() != out_of_place
            && let Some(network) = self.leases.network()
        {
            let judged = relays::judge(network, self.local.interfaces(), &self.leases, packet);
            // While the records are still being searched for relays, this one may turn out to serve known clients. So
            // it is not reported yet.
            if judged != Err(RelayRefusal::NotListed) || self.leases.knows_relays() {
                self.unheard.note(packet, judged);
            }
        }
    }

    /// Takes a message of the store. Its news may cause parked messages to be answered.
    pub fn apply(&mut self, now: LocalTime, message: FromStore, replies: &mut impl ReplySink) {
        let mut news = std::mem::take(&mut self.news);
        news.clear();
        if let FromStore::Traces(filters) = &message {
            self.set_traces(filters.clone());
        }
        self.leases.apply(now, message, &mut news);
        self.note_reach(now);
        let mut given_back = news.iter().filter(|item| self.gives_clients_back(item)).peekable();
        if given_back.peek().is_some() {
            let was_lost = given_back.any(|item| matches!(item, News::Liveness { .. }));
            self.leases.take_clients_back(now, was_lost);
        }
        for item in &news {
            match item {
                News::CaughtUp => self.desk(now, replies).caught_up(),
                News::Network => {
                    if let Some(network) = self.leases.network() {
                        let before = self.local.set_network(network.clone(), self.leases.frontend());
                        self.unheard.forget();
                        self.desk(now, replies).reconfigured(before.as_ref());
                    }
                }
                // Only news that gives this frontend more to answer: it is live itself, or another frontend is not.
                News::Liveness { frontend, live } if *live == (frontend == self.leases.frontend()) => {
                    self.desk(now, replies).judged_anew(frontend, None);
                }
                News::Links { frontend, down, up } => {
                    match if frontend == self.leases.frontend() { up } else { down }.as_slice() {
                        [] => {}
                        [link] => self.desk(now, replies).judged_anew(frontend, Some(*link)),
                        _ => self.desk(now, replies).judged_anew(frontend, None),
                    }
                }
                News::Relays { frontend } => self.desk(now, replies).judged_anew(frontend, None),
                News::LookedUp { link, duid } => self.desk(now, replies).looked_up(*link, duid.as_bytes()),
                News::Decided { link, duid } => self.desk(now, replies).decided(*link, duid.as_bytes()),
                News::Loaded => {
                    self.desk(now, replies).loaded();
                    self.desk(now, replies).store_answers();
                }
                News::RangeGranted(pool) | News::PoolWord(pool) => self.desk(now, replies).range_came(*pool),
                News::ReadWhatWasMissed => self.desk(now, replies).store_answers(),
                News::ReconfigureSecret { secret, orders } => {
                    self.exchange.set_reconfigure_secret(secret, *orders);
                }
                News::Reconfigure(order) => self.desk(now, replies).take_order(order.clone()),
                _ => {}
            }
        }
        self.news = news;
    }

    /// Whether the configuration names this frontend in any relationship. True while there is no configuration.
    #[must_use]
    pub fn is_named(&self) -> bool {
        self.leases.is_named()
    }

    /// The news of the last [`Engine::apply`], in order. The shell logs it, and reacts if the session or the
    /// connection is over.
    #[must_use]
    pub fn news(&self) -> &[News] {
        &self.news
    }

    /// Replaces the list of clients whose messages are reported in [`ToStore::Trace`]. An empty list ends all traces.
    pub fn set_traces(&mut self, filters: Vec<TraceFilter>) {
        self.trace.set(filters);
    }

    /// Does what is due now, for example answers or drops parked messages that have waited long enough.
    pub fn turn(&mut self, now: LocalTime, replies: &mut impl ReplySink) {
        self.desk(now, replies).turn();
    }

    /// A connection to the store is up.
    pub fn connected(&mut self, now: LocalTime) {
        self.leases.connected(now);
        self.note_reach(now);
        // Counts from the time without a connection are out of date, so they are dropped.
        self.exchange.take_link_reports();
        self.trace.clear();
    }

    /// The connection to the store is gone. Service goes on (FO-904).
    pub fn disconnected(&mut self, now: LocalTime) {
        self.leases.disconnected(now);
        self.note_reach(now);
        self.trace.clear();
    }

    /// Begins a clean stop: nothing new is promised, waiting updates are sent, and ranges are given back.
    pub fn begin_stop(&mut self, now: LocalTime) {
        self.leases.begin_stop(now);
    }

    /// Whether a clean stop is complete.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.leases.is_stopped()
    }

    /// Notes that the monotonic clock and the wall clock have moved apart. Nothing is promised until the store has
    /// answered a new batch (docs/design/safety.md#paused-machines).
    pub fn clock_jumped(&mut self, now: LocalTime) {
        self.leases.clock_jumped(now);
        // It is not known how long these Replies have been held.
        let dropped = self.exchange.drop_held();
        self.dropped_unsent(dropped);
    }

    /// Sets what the next heartbeat says of interfaces and relays.
    pub fn report_health(&mut self, interfaces: Vec<InterfaceHealth>, relays_heard: Vec<u128>) {
        self.leases.report_health(interfaces, relays_heard);
    }

    /// Appends to `out` what must be sent to the store, in order.
    pub fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        let earlier = out.len();
        self.leases.drain(now, out);
        for message in out.iter_mut().skip(earlier) {
            if let ToStore::Heartbeat(heartbeat) = message {
                heartbeat.links = self.exchange.take_link_reports();
            }
        }
        self.trace.drain(out);
    }

    /// The latest time for the next call of [`Engine::turn`] and [`Engine::drain`]; `None` if nothing is due by
    /// itself.
    #[must_use]
    pub fn next_deadline(&self) -> Option<LocalTime> {
        [self.leases.next_deadline(), self.exchange.next_deadline()].into_iter().flatten().min()
    }

    /// Detects whether the process was paused. For a shell that keeps to [`Engine::next_deadline`]: call it with each
    /// new reading of the clock, before any other input.
    pub fn woke(&mut self, now: LocalTime) {
        self.leases.woke(now);
    }

    /// Begins a batch of replies (R4).
    pub fn batch_begin(&mut self, now: LocalTime) {
        self.leases.batch_begin(now);
    }

    /// The replies of this batch may be sent only before this moment (R4). Read the clock right before sending. Report
    /// dropped replies by [`Engine::dropped_unsent`].
    #[must_use]
    pub fn send_before(&self) -> LocalTime {
        self.leases.send_before()
    }

    /// Counts replies that were dropped because [`Engine::send_before`] had come.
    pub fn dropped_unsent(&mut self, replies: u64) {
        self.counters.discards[Discard::SentTooLate.index()] += replies;
    }

    /// Counts datagrams that were dropped, or replaced by a newer copy, before the engine saw them ([`admission`]).
    pub fn shed(&mut self, reason: Discard, datagrams: u64) {
        self.counters.discards[reason.index()] += datagrams;
    }

    /// Whether this frontend is to answer clients that its partner has answered until now.
    fn gives_clients_back(&self, news: &News) -> bool {
        match news {
            News::Liveness { frontend, live: true } => frontend == self.leases.frontend(),
            News::Links { frontend, up, .. } => !up.is_empty() && frontend == self.leases.frontend(),
            _ => false,
        }
    }

    fn note_reach(&mut self, now: LocalTime) {
        if self.reach.note(now, self.leases.is_connected()) {
            self.leases.survey_anew();
        }
    }

    fn desk<'e, S: ReplySink>(&'e mut self, now: LocalTime, replies: &'e mut S) -> Desk<'e, S> {
        Desk {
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

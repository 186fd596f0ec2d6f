//! Simulated frontends: the real engine in a simulated I/O shell.
//!
//! The shell feeds packets and store messages to the engine in rounds, forwards its messages to the store and sends
//! replies after R4's final check. It also reconnects, crashes, pauses and stops. Each frontend has two slots, so
//! that two processes can run under one name. A round can pause between computing and sending, which is the case R4's
//! final check exists for.

mod lifecycle;
mod machine;

pub(super) use machine::MachineFault;

use super::claims::Claims;
use super::clock::{DriftClock, Nanos, ms, secs};
use super::faults::{Fault, Path};
use super::network::{DIRECT, Datagram, LINK_INTERFACE, RELAY_INTERFACE, RELAYED};
use super::registration_checks::KnownRegistrations;
use super::store::Position;
use super::world::{Event, World, trace};
use crate::disk::Disk;
use leasehold_frontend_core::codec::Discard;
use leasehold_frontend_core::codec::wire::SERVER_PORT;
use leasehold_frontend_core::engine::leases::Notification;
use leasehold_frontend_core::engine::{
    Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings,
};
use leasehold_model::network::Network;
use leasehold_model::session::{
    FromStore, HostProof, InterfaceHealth, RefusalReason, SessionBatch, StoreEvent, StreamDecoder,
    ToStore,
};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{Epoch, FrontendId, UpdateSeq};
use leasehold_proto::v1;
use prost::Message;
use rand::RngExt;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Maximum inputs per round.
const ROUND_MAX: usize = 8;
/// Maximum inputs queued while paused. Models the socket buffer.
const INBOX_MAX: usize = 4096;
/// Minimum interval between timer wakeups.
const WAKE_MIN: Nanos = ms(1);

#[derive(Debug)]
pub(super) enum Input {
    Datagram(Datagram),
    Connected { connection: u64 },
    Store { connection: u64, bytes: Arc<[u8]> },
    Disconnected { connection: u64 },
}

/// Replies of one round.
#[derive(Debug, Default)]
pub(super) struct Sink {
    buffer: Vec<u8>,
    replies: Vec<(ReplyTo, Vec<u8>)>,
}

impl ReplySink for Sink {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, to: ReplyTo) {
        self.replies.push((to, self.buffer.clone()));
    }
}

/// One process slot of a frontend.
pub(super) struct Front {
    pub(super) id: FrontendId,
    pub(super) clock: DriftClock,
    pub(super) generation: u64,
    pub(super) up: bool,
    pub(super) engine: Engine,
    pub(super) connection: Option<u64>,
    decoder: StreamDecoder,
    /// The store's `history` when the connection was opened.
    pub(super) connection_history: usize,
    /// The entry that applied its last answered batch; index 0 if its session has none.
    pub(super) answered: Position,
    pub(super) leader_hint: Option<String>,
    pub(super) next_node: usize,
    pub(super) dialling: bool,
    /// Number of active faults that block traffic from clients, by path.
    pub(super) rx_blocked: [u32; 2],
    /// Number of active faults that block traffic to clients, by path.
    pub(super) tx_blocked: [u32; 2],
    /// Number of active faults that remove the carrier from the client link.
    pub(super) link_down: u32,
    /// Recently replaced configurations, each with the time until which a Reply based on it may wait for a commit.
    pub(super) networks_before: Vec<(Arc<Network>, LocalTime)>,
    last_round_at: LocalTime,
    /// The upper bound on cluster time before the last store message. A Reply may be based on it.
    pub(super) bound_before: Option<ClusterTime>,
    /// Clock lag accumulated from undetected pauses.
    pub(super) clock_lag: Duration,
    /// The session for which it last got a Welcome.
    pub(super) session: Epoch,
    pub(super) claims: Claims,
    /// Number of reconfigure requests read.
    pub(super) requests_read: u64,
    /// `requests_read` at the start of the round.
    pub(super) requests_read_before: u64,
    /// Addresses that it knows to be registered.
    pub(super) registered: KnownRegistrations,
    /// Sent to the store as proof of the slot's lock, which only one process can hold at a time.
    host: HostProof,
    /// `None` if the plan has no journals.
    pub(super) disk: Option<Disk>,
    /// When each relay was last seen.
    relays: BTreeMap<u128, LocalTime>,
    packets_seen: u64,
    health_at: LocalTime,
    pub(super) stopping: bool,
    paused: bool,
    /// End of the current or most recent pause.
    pub(super) paused_until: Nanos,
    /// When its machine was paused together with its clock.
    clock_stopped_at: Option<Nanos>,
    inbox: VecDeque<Input>,
    sink: Sink,
    wake_at: Nanos,
    /// Unacknowledged batches, kept to check the store's responses.
    batches: BTreeMap<(Epoch, UpdateSeq), Arc<SessionBatch>>,
    exiting: bool,
}

impl Front {
    /// Creates a slot with no running process.
    pub(super) fn new(name: &str, slot: usize, clock: DriftClock) -> Self {
        let id = FrontendId::new(name).expect("plans use valid frontend names");
        Self {
            engine: engine(&id, 0, Limits::default()),
            id,
            clock,
            generation: 0,
            up: false,
            connection: None,
            decoder: StreamDecoder::default(),
            connection_history: 0,
            answered: Position::default(),
            leader_hint: None,
            next_node: 0,
            dialling: false,
            rx_blocked: [0; 2],
            tx_blocked: [0; 2],
            link_down: 0,
            networks_before: Vec::new(),
            last_round_at: LocalTime::ZERO,
            bound_before: None,
            clock_lag: Duration::ZERO,
            session: Epoch::NONE,
            claims: Claims::default(),
            requests_read: 0,
            requests_read_before: 0,
            registered: KnownRegistrations::default(),
            host: HostProof {
                boot_id: [1; 16],
                lock_id: [u8::try_from(slot).expect("a run has a handful of frontends"); 16],
                generation: 0,
            },
            disk: None,
            relays: BTreeMap::new(),
            packets_seen: 0,
            health_at: LocalTime::ZERO,
            stopping: false,
            paused: false,
            paused_until: 0,
            clock_stopped_at: None,
            inbox: VecDeque::new(),
            sink: Sink::default(),
            wake_at: Nanos::MAX,
            batches: BTreeMap::new(),
            exiting: false,
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused
    }
}

fn engine(id: &FrontendId, generation: u64, limits: Limits) -> Engine {
    let mut hash_key = [3; 16];
    hash_key[..8].copy_from_slice(&generation.to_be_bytes());
    let mut engine = Engine::new(Settings {
        frontend: id.clone(),
        hash_key,
        limits,
    });
    let interface = |index, name: &str, link: Option<&str>| Interface {
        index,
        name: name.to_owned(),
        link: link.map(str::to_owned),
        relays: true,
    };
    engine.set_interfaces(vec![
        interface(LINK_INTERFACE, "lan", Some("direct")),
        interface(RELAY_INTERFACE, "uplink", None),
    ]);
    engine
}

impl World {
    /// Delivers a datagram to a frontend's machine.
    pub(super) fn datagram(&mut self, slot: usize, datagram: Datagram) {
        let direct = datagram.interface_index == LINK_INTERFACE;
        let front = &mut self.fronts[slot];
        if front.rx_blocked[if direct { DIRECT } else { RELAYED }] > 0
            || (direct && front.link_down > 0)
        {
            self.counts.datagrams_lost += 1;
            return;
        }
        front.packets_seen += u64::from(direct);
        if !direct {
            let local = front.clock.local(self.now);
            front.relays.insert(datagram.source.to_bits(), local);
        }
        self.front_deliver(slot, Input::Datagram(datagram));
    }

    /// Queues an input and runs the process.
    pub(super) fn front_deliver(&mut self, slot: usize, input: Input) {
        let front = &mut self.fronts[slot];
        if !front.up {
            return;
        }
        let full = front.inbox.len() >= INBOX_MAX;
        if !full || !matches!(input, Input::Datagram(_)) {
            front.inbox.push_back(input);
        }
        self.front_rounds(slot);
    }

    /// Handles a timer wakeup.
    pub(super) fn front_wake(&mut self, slot: usize, generation: u64) {
        let front = &mut self.fronts[slot];
        if front.generation != generation || !front.up || front.wake_at > self.now {
            return;
        }
        front.wake_at = Nanos::MAX;
        self.front_rounds(slot);
        self.check_keepalive(slot);
    }

    /// Runs rounds until no input is left.
    fn front_rounds(&mut self, slot: usize) {
        loop {
            if !self.fronts[slot].up || self.fronts[slot].paused {
                return;
            }
            self.front_round(slot);
            if self.fronts[slot].inbox.is_empty() {
                break;
            }
        }
        self.schedule_wake(slot);
    }

    fn front_round(&mut self, slot: usize) {
        let now = self.fronts[slot].clock.local(self.now);
        let front = &mut self.fronts[slot];
        front.registered.start_round();
        while front.networks_before.len() > 1 && front.networks_before[0].1 < front.last_round_at {
            front.networks_before.remove(0);
        }
        front.last_round_at = now;
        front.requests_read_before = front.requests_read;
        self.report_health(slot, now);
        self.fronts[slot].engine.on_wake(now);
        self.fronts[slot].engine.begin_batch(now);
        for _ in 0..ROUND_MAX {
            let Some(input) = self.fronts[slot].inbox.pop_front() else {
                break;
            };
            self.front_input(slot, now, input);
            if !self.fronts[slot].up {
                return;
            }
        }
        let front = &mut self.fronts[slot];
        if let Some(disk) = &mut front.disk {
            disk.poll(now, &mut front.engine, &mut front.sink);
        }
        front.engine.tick(now, &mut front.sink);
        self.drain_front(slot, now);
        // Check before sending: even if a Reply is dropped, the frontend has recorded its promise.
        let computed: Vec<Vec<u8>> = self.fronts[slot]
            .sink
            .replies
            .iter()
            .map(|(_, bytes)| bytes.clone())
            .collect();
        for bytes in &computed {
            self.check_reply(slot, bytes);
        }
        if !self.fronts[slot].sink.replies.is_empty()
            && self.healed_at.is_none()
            && self.rng.random_bool(self.plan.send_stall_probability)
        {
            // The process is stopped between computing and sending.
            let duration = self.rng.random_range(ms(100)..secs(20));
            self.counts.frontend_pauses += 1;
            self.front_pause(slot, duration, false);
            if self.plan.drop_while_stalled {
                let fault = Fault::ClientCut {
                    slot,
                    path: Path::All,
                    deaf: true,
                    mute: false,
                };
                self.inject_fault(fault);
                self.after(duration, Event::ClearFault(fault));
            }
            return;
        }
        self.send_replies(slot);
    }

    /// Updates the interface and relay status for the engine's next heartbeats.
    fn report_health(&mut self, slot: usize, now: LocalTime) {
        let front = &mut self.fronts[slot];
        if now < front.health_at {
            return;
        }
        front.health_at = now + Duration::from_secs(1);
        front
            .relays
            .retain(|_, at| now.saturating_since(*at) < Duration::from_secs(60));
        let health = InterfaceHealth {
            name: "lan".to_owned(),
            link: "direct".to_owned(),
            present: true,
            carrier: front.link_down == 0,
            packets_seen: front.packets_seen,
            ..InterfaceHealth::default()
        };
        front
            .engine
            .report_health(vec![health], front.relays.keys().copied().collect());
    }

    fn front_input(&mut self, slot: usize, now: LocalTime, input: Input) {
        let front = &mut self.fronts[slot];
        match input {
            Input::Datagram(datagram) => {
                self.responses.record_handled(slot, datagram.transmission);
                let packet = Packet {
                    bytes: &datagram.bytes,
                    source: datagram.source,
                    source_port: SERVER_PORT,
                    destination: datagram.destination,
                    interface_index: datagram.interface_index,
                    link_layer: None,
                };
                front.engine.handle(now, &packet, &mut front.sink);
            }
            Input::Connected { connection } if front.connection == Some(connection) => {
                front.engine.connected(now)
            }
            Input::Disconnected { connection } if front.connection == Some(connection) => {
                front.connection = None;
                front.engine.disconnected(now);
                self.dial_later(slot);
            }
            Input::Store { connection, bytes } if front.connection == Some(connection) => {
                self.front_receive(slot, now, &bytes);
            }
            Input::Connected { .. } | Input::Disconnected { .. } | Input::Store { .. } => {}
        }
    }

    fn front_receive(&mut self, slot: usize, now: LocalTime, bytes: &[u8]) {
        let message = v1::StoreMessage::decode(bytes).map_err(|e| e.to_string());
        let decoder = &mut self.fronts[slot].decoder;
        let message = match message.and_then(|m| decoder.decode(&m).map_err(|e| e.to_string())) {
            Ok(message) => message,
            Err(error) => {
                self.fail(format!(
                    "frontend {slot} cannot read what the store sent: {error}"
                ));
                return;
            }
        };
        self.check_store_message(slot, &message);
        let front = &mut self.fronts[slot];
        let before = front.engine.network().cloned();
        front.bound_before = front.engine.cluster_time_at_most(now);
        front.engine.apply(now, message.clone(), &mut front.sink);
        if let Some(before) = before
            && front.engine.network().map(|n| n.version) != Some(before.version)
        {
            let wait_ms = before.pools.iter().map(|pool| pool.commit_wait_ms).max();
            let until = now + Duration::from_millis(wait_ms.unwrap_or(0).into());
            front.networks_before.push((before, until));
        }
        self.record_claims(slot, &message);
        self.record_requests_read(slot, &message);
        self.record_known_registrations(slot, &message);
        let front = &mut self.fronts[slot];
        let notifications: Vec<Notification> = front.engine.notifications().to_vec();
        for item in notifications {
            match item {
                Notification::ConnectionRefused(refused) => {
                    trace!(
                        self,
                        "frontend {slot} is refused: {:?}, {}", refused.reason, refused.detail
                    );
                    if refused.reason == RefusalReason::Protocol {
                        self.fail(format!(
                            "the store refused frontend {slot}: {}",
                            refused.detail
                        ));
                    }
                    self.fronts[slot].leader_hint = refused.leader_address;
                    self.hang_up(slot, now);
                }
                Notification::SessionOver => {
                    trace!(self, "the session of frontend {slot} is over");
                    self.hang_up(slot, now);
                }
                // The batches in flight get new numbers.
                Notification::Reverted => self.fronts[slot].batches.clear(),
                Notification::Superseded => {
                    trace!(self, "frontend {slot} is superseded");
                    self.schedule_exit(slot);
                }
                _ => {}
            }
        }
    }

    /// Schedules the exit of a superseded process, which keeps serving known leases until then.
    fn schedule_exit(&mut self, slot: usize) {
        if !std::mem::replace(&mut self.fronts[slot].exiting, true) {
            let generation = self.fronts[slot].generation;
            let delay = self.rng.random_range(self.plan.lingering.clone());
            self.after(delay, Event::FrontExit { slot, generation });
        }
    }

    fn hang_up(&mut self, slot: usize, now: LocalTime) {
        let Some(id) = self.fronts[slot].connection else {
            return;
        };
        self.fronts[slot].engine.disconnected(now);
        self.close_from_front(id);
    }

    /// Checks a store message before the engine reads it.
    fn check_store_message(&mut self, slot: usize, message: &FromStore) {
        match message {
            FromStore::Welcome(welcome) => {
                let history = self.fronts[slot].connection_history;
                if history == self.store.history {
                    self.check_not_witness(slot);
                }
                let front = &mut self.fronts[slot];
                if history != front.answered.history || welcome.epoch != front.session {
                    front.answered = Position {
                        history,
                        ..Position::default()
                    };
                    front.batches.clear();
                }
                self.counts.sessions_resumed += u64::from(welcome.resumed);
                trace!(
                    self,
                    "frontend {slot} received Welcome: session {}, index {}, resumed {}",
                    welcome.epoch.0 & 0xffff,
                    welcome.index,
                    welcome.resumed
                );
            }
            FromStore::Entry(entry) => {
                for event in &entry.events {
                    if let StoreEvent::Batch(outcome) = event {
                        self.fronts[slot].answered.index = entry.index;
                        let epoch = self.fronts[slot].session;
                        let key = (epoch, outcome.sequence);
                        if let Some(batch) = self.fronts[slot].batches.remove(&key) {
                            self.check_outcome(slot, &batch, outcome, entry.index);
                        }
                    }
                }
            }
            _ => {}
        }
    }

    fn drain_front(&mut self, slot: usize, now: LocalTime) {
        let mut out = Vec::new();
        let front = &mut self.fronts[slot];
        front.engine.drain(now, &mut out);
        if let Some(disk) = &mut front.disk {
            disk.update(now, &mut front.engine);
        }
        let connection = self.fronts[slot].connection;
        let stopping = self.fronts[slot].stopping;
        for mut message in out {
            if let ToStore::Hello(hello) = &mut message
                && !self.plan.journals
            {
                hello.host = self.plan.host_proofs.then_some(HostProof {
                    generation: self.fronts[slot].generation,
                    ..self.fronts[slot].host
                });
            }
            if let ToStore::Batch(batch) = &message {
                let known = self.fronts[slot]
                    .batches
                    .insert((batch.epoch, batch.sequence), Arc::clone(batch));
                if known.is_none() {
                    self.record_returned(slot, batch);
                    self.counts.ranges_returned += if stopping {
                        0
                    } else {
                        batch.returned.len() as u64
                    };
                }
                if known.is_some_and(|known| known != *batch) {
                    self.fail(format!(
                        "frontend {slot} changed the content of batch {}",
                        batch.sequence
                    ));
                }
            }
            if let ToStore::Batch(batch) = &message {
                message = ToStore::Batch(self.rogue_batch(slot, batch));
            }
            if let Some(connection) = connection {
                self.send_up(connection, &message);
            }
        }
        let front = &self.fronts[slot];
        if front.stopping && front.engine.is_stopped() {
            let generation = front.generation;
            self.counts.clean_stops += 1;
            trace!(self, "frontend {slot} has stopped cleanly");
            self.fronts[slot].stopping = false;
            self.after(ms(1), Event::FrontExit { slot, generation });
        }
    }

    /// Sends the replies of the round, if R4 allows it.
    fn send_replies(&mut self, slot: usize) {
        let front = &mut self.fronts[slot];
        let replies = std::mem::take(&mut front.sink.replies);
        if replies.is_empty() {
            return;
        }
        let now = front.clock.local(self.now);
        if now >= front.engine.send_before() {
            front.engine.record_late_replies(replies.len() as u64);
            self.counts.late_replies_dropped += replies.len() as u64;
            return;
        }
        for (to, bytes) in replies {
            let bytes = self.sabotage_reply(slot, bytes);
            self.send_to_client(slot, to, &bytes);
        }
    }

    fn schedule_wake(&mut self, slot: usize) {
        let now = self.now;
        let front = &mut self.fronts[slot];
        // Without a deadline, the shell still polls its connection periodically.
        let next_poll = now + ms(500);
        let synced_at = front.disk.as_ref().and_then(Disk::synced_at);
        let deadline = front
            .engine
            .next_deadline()
            .into_iter()
            .chain(synced_at)
            .min();
        let due = deadline
            .map_or(next_poll, |d| front.clock.when(d))
            .min(next_poll);
        let at = due.max(now + WAKE_MIN);
        if at < front.wake_at {
            front.wake_at = at;
            let generation = front.generation;
            self.at(at, Event::FrontWake { slot, generation });
        }
    }

    /// Adds an engine's counters to the run's before the engine is dropped.
    pub(super) fn count_engine(&mut self, slot: usize) {
        let counters = self.fronts[slot].engine.counters().clone();
        for reason in Discard::ALL {
            let count = counters.discarded(*reason);
            if count > 0 {
                *self
                    .counts
                    .discards
                    .entry(reason.name().to_owned())
                    .or_default() += count;
            }
        }
    }
}

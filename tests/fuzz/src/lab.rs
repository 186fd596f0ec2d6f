//! An engine, and a store that says what the script tells it to say: plausible messages in an implausible order.

use crate::budget::{Budget, Cost, live_bytes, measured};
use crate::judge::{self, Asked};
use crate::message::CLIENTS;
use crate::networks::{self, ADDRESSES, LAN, PREFIXES};
use leasehold_frontend::codec::Discard;
use leasehold_frontend::codec::wire::{IAS_MAX, msg};
use leasehold_frontend::engine::{Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::session::{
    BatchOutcome, FromStore, LoadChunk, RangeRecord, SessionBatch, StoreEvent, StreamEntry, ToStore,
    UpdateOutcome, UpdateRefusal, Welcome,
};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::words::{
    BindingKey, Duid, Epoch, FrontendId, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix, RangeId, UpdateSeq,
};
use std::collections::VecDeque;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

/// The limit on parked messages. It is low, so that it is often reached.
const PARKED_MAX: usize = 16;
/// The engine's own limit on Replies that wait for a commit.
const HELD_MAX: usize = 1024;
/// The limit for one datagram. A turn may cost this much for itself and for each waiting message. The work is limited
/// by what the codec reads: 256 options in all, 32 levels, 32 IAs, 256 codes. An IA with more leases than its lists hold
/// in place makes a few allocations. The bytes include tables that grow, which double their size now and then.
const MOST: Cost = Cost { steps: 150_000, allocations: 100 + 10 * IAS_MAX as u64, bytes: 256 << 10 };
/// How many pools raise the limits once more. Each IA looks through the pools of its link.
const POOLS_EACH: u64 = 150;
static PACKET: Budget = Budget::new("a packet", MOST);
static TURN: Budget = Budget::new("a turn", MOST);
/// How many bytes may stay in use for each datagram and each message of the store, on average. In addition, tables may
/// have this many bytes in reserve.
const KEPT_BYTES: u64 = 8 << 10;
const RESERVE_BYTES: u64 = 1 << 20;

/// Collects replies.
#[derive(Default)]
struct Sink {
    buffer: Vec<u8>,
    sent: Vec<(ReplyTo, Vec<u8>)>,
}

impl ReplySink for Sink {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, to: ReplyTo) {
        self.sent.push((to, self.buffer.clone()));
    }
}

/// The engine, its store, and what the test remembers of both.
pub(crate) struct Lab {
    pub(crate) engine: Engine,
    pub(crate) now: LocalTime,
    me: FrontendId,
    epoch: u64,
    index: u64,
    network_version: u64,
    /// Batches that were sent and not answered yet.
    pending: VecDeque<Arc<SessionBatch>>,
    answered: UpdateSeq,
    /// Clients about which the engine asked the store.
    lookups: VecDeque<(LinkId, Duid)>,
    /// The leases that clients were given last.
    pub(crate) given: Vec<Prefix>,
    to_store: Vec<ToStore>,
    /// Bytes that were in use before the run, and those of configurations, which do not count.
    began_with: u64,
    packets: u64,
    told: u64,
}

fn frontend(name: &str) -> FrontendId {
    FrontendId::new(name).expect("a name")
}

impl Lab {
    /// A frontend that has a configuration and a session, but has not begun to load.
    pub(crate) fn new(is_primary: bool, network: u8) -> Self {
        let began_with = live_bytes();
        let me = frontend(if is_primary { "fe-a" } else { "fe-b" });
        let limits = Limits { parked_messages_max: PARKED_MAX, ..Limits::default() };
        let mut lab = Self {
            engine: Engine::new(Settings { frontend: me.clone(), hash_key: [9; 16], limits }),
            now: LocalTime::from_millis(100_000),
            me,
            epoch: 7,
            index: 10,
            network_version: 1,
            pending: VecDeque::new(),
            answered: UpdateSeq(0),
            lookups: VecDeque::new(),
            given: Vec::new(),
            to_store: Vec::new(),
            began_with,
            packets: 0,
            told: 0,
        };
        lab.interfaces(0);
        lab.connect(false, false, Some(network));
        lab.first_message();
        lab
    }

    /// Sends a first message, for which the engine allocates its table of message rates once: 2 MiB that do not count.
    fn first_message(&mut self) {
        let before = live_bytes();
        let bytes = [&[msg::INFORMATION_REQUEST, 0, 0, 0, 0, 1, 0, 10][..], CLIENTS[0]].concat();
        let packet = Packet {
            bytes: &bytes,
            source: Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0xc),
            source_port: 546,
            destination: Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2),
            interface_index: 1,
        };
        self.engine.handle(self.now, &packet, &mut Sink::default());
        self.packets += 1;
        self.began_with += live_bytes().saturating_sub(before);
    }

    /// Ends the load, answers the first batches, and gives ranges to this frontend and to its partner, one of them
    /// closed.
    pub(crate) fn settle(&mut self) {
        self.load(Vec::new(), true);
        self.answer_batches(8, true, None);
        for slice in 0..4 {
            self.range(ADDRESSES, slice, 0, true);
            self.range(PREFIXES, slice, 0, true);
        }
        self.range(ADDRESSES, 8, 1, true);
        self.range(PREFIXES, 8, 1, true);
        self.range(ADDRESSES, 12, 2, true);
    }

    /// Sets the interfaces of this machine to one of three arrangements.
    pub(crate) fn interfaces(&mut self, arrangement: u8) {
        let named = |name: &str, index, link: Option<&str>| Interface {
            index,
            name: name.into(),
            link: link.map(Into::into),
            relays: arrangement & 4 == 0,
        };
        self.engine.set_interfaces(match arrangement % 3 {
            0 => vec![named("eth0", 1, Some("lan")), named("eth1", 2, Some("wan")), named("up0", 3, None)],
            1 => vec![named("eth0", 2, Some("lan")), named("eth1", 1, Some("nowhere"))],
            _ => Vec::new(),
        });
    }

    /// Gives the engine a datagram, and checks the answer.
    pub(crate) fn packet(&mut self, packet: &Packet<'_>) {
        self.packets += 1;
        let before = self.engine.counters().clone();
        let mut sink = Sink::default();
        self.engine.batch_begin(self.now);
        let ((), cost) = measured(|| self.engine.handle(self.now, packet, &mut sink));
        PACKET.check(cost, self.times());
        assert!(sink.sent.len() <= 1, "one message, at most one answer");
        let after = self.engine.counters();
        let discarded = after.discards.iter().sum::<u64>() - before.discards.iter().sum::<u64>();
        let answered = after.advertises + after.replies - before.advertises - before.replies;
        assert_eq!(answered, sink.sent.len() as u64, "answers are counted");
        let kept = after.parked + after.held - before.parked - before.held;
        assert!(discarded + answered + kept <= 1, "one message, one end");
        let asked = Asked::of(packet.bytes);
        // Answers to clients on the link leave by the same interface. For others, the routing table chooses.
        let to_the_link = packet.destination.is_multicast() && packet.destination.octets()[1] & 0x0f == 2;
        let on_the_link = to_the_link || packet.source.is_unicast_link_local();
        for (to, bytes) in &sink.sent {
            assert_eq!(to.address, packet.source, "SV-102, SV-103");
            assert_eq!(to.interface_index, if on_the_link { packet.interface_index } else { 0 }, "SV-102");
            self.note(bytes, asked.as_ref());
        }
        self.round_over();
    }

    /// Lets time pass, and lets the engine do what is due.
    pub(crate) fn wait(&mut self, ms: u64) {
        self.now = self.now + Duration::from_millis(ms);
        let status = self.engine.status(self.now);
        let kept = status.parked_messages + status.held_replies;
        let mut sink = Sink::default();
        self.engine.batch_begin(self.now);
        let ((), cost) = measured(|| self.engine.turn(self.now, &mut sink));
        TURN.check(cost, (1 + kept as u64) * self.times());
        assert!(sink.sent.len() <= kept, "only what was kept is answered");
        self.judge_late(sink);
        self.engine.survey(self.now);
        let _ = self.engine.survival_budget(self.now);
        self.round_over();
    }

    /// By how much the limits are raised because of many pools.
    fn times(&self) -> u64 {
        let pools = self.engine.network().map_or(0, |network| network.pools.len());
        1 + pools as u64 / POOLS_EACH
    }

    fn apply(&mut self, message: FromStore) {
        self.told += 1;
        let mut sink = Sink::default();
        self.engine.batch_begin(self.now);
        self.engine.apply(self.now, message, &mut sink);
        self.judge_late(sink);
        self.round_over();
    }

    /// Checks late answers to messages that waited. It is not known here which message each one answers.
    fn judge_late(&mut self, sink: Sink) {
        for (_, bytes) in &sink.sent {
            self.note(bytes, None);
        }
    }

    fn note(&mut self, bytes: &[u8], asked: Option<&Asked>) {
        let given = judge::answer(bytes, asked);
        self.given.extend(given);
        let surplus = self.given.len().saturating_sub(32);
        self.given.drain(..surplus);
    }

    /// Checks what must hold after each step.
    fn round_over(&mut self) {
        if self.now >= self.engine.send_before() {
            self.engine.dropped_unsent(0);
        }
        self.drain();
        let status = self.engine.status(self.now);
        assert!(status.parked_messages <= PARKED_MAX, "{} messages are kept", status.parked_messages);
        assert!(status.held_replies <= HELD_MAX, "{} Replies are held", status.held_replies);
        // At most one for each IA of a message. How many leases a client may have depends on the configuration.
        let most = self.told + self.packets * IAS_MAX as u64;
        assert!(status.leases.known_leases <= most, "{} records, at most {most}", status.leases.known_leases);
        let live = live_bytes().saturating_sub(self.began_with);
        let most = RESERVE_BYTES + (self.told + self.packets) * KEPT_BYTES;
        assert!(live <= most, "{live} bytes are held after {} packets, more than {most}", self.packets);
        assert_eq!(self.engine.counters().packets, self.packets);
        let _ = (self.engine.next_deadline(), self.engine.cluster_time_at_most(self.now));
        debug_assert!(self.engine.counters().discarded(Discard::NoConfiguration) <= self.packets);
    }

    /// Reads the engine's messages to the store.
    fn drain(&mut self) {
        self.engine.drain(self.now, &mut self.to_store);
        for message in self.to_store.drain(..) {
            match message {
                ToStore::Batch(batch) => {
                    assert!(batch.updates.len() <= Limits::default().updates_per_batch_max);
                    let mut prefixes: Vec<Prefix> =
                        batch.updates.iter().map(|update| update.prefix).collect();
                    prefixes.sort_unstable();
                    assert!(prefixes.windows(2).all(|two| two[0] != two[1]), "one update for each lease");
                    if self.pending.iter().all(|known| known.sequence < batch.sequence)
                        && batch.sequence > self.answered
                    {
                        self.pending.push_back(batch);
                    }
                }
                ToStore::Lookup { link, duid } => self.lookups.push_back((link, duid)),
                ToStore::Hello(_)
                | ToStore::Heartbeat(_)
                | ToStore::Trace(_)
                | ToStore::Inquire(_)
                | ToStore::Denied(_) => {}
            }
        }
    }

    /// Answers at most `count` batches. With `refusal`, every n-th update is refused for this reason.
    pub(crate) fn answer_batches(
        &mut self,
        count: usize,
        extended: bool,
        refusal: Option<(usize, UpdateRefusal)>,
    ) {
        for _ in 0..count {
            let Some(batch) = self.pending.pop_front() else { return };
            let refused = batch.updates.iter().enumerate().filter_map(|(n, update)| {
                let (each, refusal) = refusal?;
                (n % each.max(1) == 0).then_some(UpdateOutcome { prefix: update.prefix, refusal })
            });
            let (sequence, refused) = (batch.sequence, refused.collect());
            self.answered = sequence;
            let stamp = self.cluster_now();
            self.event(StoreEvent::Batch(BatchOutcome { sequence, stamp, extended, refused }));
        }
    }

    /// Sends the engine a log entry with one event.
    pub(crate) fn event(&mut self, event: StoreEvent) {
        self.index += 1;
        self.apply(FromStore::Entry(StreamEntry { index: LogIndex(self.index), events: vec![event] }));
    }

    /// Sends the engine a message that is not part of the log.
    pub(crate) fn word(&mut self, message: FromStore) {
        self.apply(message);
    }

    /// Sets the owner of a range: this frontend (0), its partner (1), its partner and closed (2), this frontend and
    /// closed (3), or nobody.
    pub(crate) fn range(&mut self, pool: PoolId, slice: u64, whose: u8, fresh: bool) {
        let partner = frontend(if self.me.as_str() == "fe-a" { "fe-b" } else { "fe-a" });
        let (owner, frontend) = match whose % 5 {
            0 | 3 => (Epoch(self.epoch), Some(self.me.clone())),
            1 | 2 => (Epoch(5), Some(partner)),
            _ => (Epoch::NONE, None),
        };
        let closed = matches!(whose % 5, 2 | 3);
        let range = RangeId { pool, slice };
        self.event(StoreEvent::Range(RangeRecord { range, owner, frontend, closed, fresh, replaced: false }));
    }

    /// A lease as the store has it, last changed just now by this session or by another.
    pub(crate) fn lease(
        &self,
        prefix: Prefix,
        client: &[u8],
        iaid: u32,
        state: LeaseState,
        own: bool,
    ) -> Lease {
        let (pool, kind) = if prefix.is_address() { (ADDRESSES, IaKind::Na) } else { (PREFIXES, IaKind::Pd) };
        let duid = Duid::new(client).expect("the clients' DUIDs are of a possible length");
        let until = self.cluster_now() + Duration::from_secs(1000);
        Lease {
            prefix,
            pool,
            binding: BindingKey { link: LAN, duid, kind, iaid: Iaid(iaid) },
            state,
            state_since: self.cluster_now(),
            valid_until: until,
            preferred: Lifetime::from_wire(1000),
            valid: Lifetime::from_wire(1000),
            acked_until: until,
            client_last_contact: self.cluster_now(),
            epoch: Epoch(if own { self.epoch } else { 5 }),
            version: LogIndex(self.index + 1),
            others_version: LogIndex(0),
            born: LogIndex(0),
            extra: None,
        }
    }

    /// Sends a piece of the load.
    pub(crate) fn load(&mut self, leases: Vec<Lease>, is_last: bool) {
        self.told += leases.len() as u64;
        let leases = leases.into_iter().map(Arc::new).collect();
        let done = is_last.then_some(LogIndex(self.index));
        self.apply(FromStore::Load(LoadChunk {
            leases,
            ranges: Vec::new(),
            registrations: Vec::new(),
            done,
            ..Default::default()
        }));
    }

    /// Answers the oldest question about a client with these leases.
    pub(crate) fn look_up(&mut self, leases: Vec<Lease>) {
        let Some((link, duid)) = self.lookups.pop_front() else { return };
        self.told += leases.len() as u64;
        let leases = leases.into_iter().map(Arc::new).collect();
        self.apply(FromStore::Lookup { link, duid, leases, index: LogIndex(self.index) });
    }

    /// Puts another configuration in force.
    pub(crate) fn reconfigure(&mut self, network: u8) {
        let before = live_bytes();
        let network = networks::checked(network, self.network_version + 1);
        self.began_with += live_bytes().saturating_sub(before);
        self.network_version += 1;
        self.event(StoreEvent::Network(network));
    }

    /// Breaks the connection and makes it again. Then the session goes on, or a new one follows and loads. `took`: the
    /// store had already taken the batches that were in flight.
    pub(crate) fn connect(&mut self, resumed: bool, took: bool, network: Option<u8>) {
        self.engine.disconnected(self.now);
        self.lookups.clear();
        self.engine.connected(self.now);
        self.drain();
        if took && let Some(last) = self.pending.back() {
            self.answered = last.sequence;
            self.pending.clear();
        }
        if !resumed && !took {
            self.epoch += 1;
            self.pending.clear();
            self.answered = UpdateSeq(0);
        }
        self.index += 1;
        let before = live_bytes();
        let network = network.map(|which| networks::checked(which, self.network_version));
        self.began_with += live_bytes().saturating_sub(before);
        let welcome = Welcome {
            epoch: Epoch(self.epoch),
            index: LogIndex(self.index),
            resumed,
            applied_sequence: self.answered,
            network,
            supersedes: Epoch::NONE,
            draining: false,
            reconfigure_secret: None,
            reconfigure_orders: 0,
            hosts_follow: false,
        };
        self.apply(FromStore::Welcome(welcome));
    }

    pub(crate) fn cluster_now(&self) -> ClusterTime {
        ClusterTime::from_millis(self.now.as_nanos() / 1_000_000)
    }

    /// Tells the engine that this frontend has a newer session.
    pub(crate) fn superseded(&mut self) {
        let (by, at) = (Epoch(self.epoch + 1), LogIndex(self.index + 1));
        self.event(StoreEvent::Superseded { by, at });
    }
}

//! An engine with a scripted store that sends plausible messages in an implausible order.

use crate::budget::{Budget, Cost, live_bytes, measure};
use crate::checker::{self, RequestFields};
use crate::message::CLIENTS;
use crate::networks::{self, ADDRESSES, LAN, PREFIXES};
use leasehold_frontend_core::codec::Discard;
use leasehold_frontend_core::codec::wire::{IAS_MAX, msg};
use leasehold_frontend_core::engine::{
    Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings,
};
use leasehold_model::session::{
    BatchOutcome, FromStore, LoadChunk, RangeRecord, SessionBatch, StoreEvent, StreamEntry,
    ToStore, UpdateOutcome, UpdateRefusal, Welcome,
};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{
    BindingKey, ClusterId, Duid, Epoch, FrontendId, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix,
    RangeId, UpdateSeq,
};
use std::collections::VecDeque;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

/// Limit on held messages, low so that it is often reached.
const HELD_MESSAGES_MAX: usize = 16;
/// The engine's own limit on Replies that wait for a commit.
const PENDING_REPLIES_MAX: usize = 1024;
/// The cost limit per datagram. A tick gets this once for itself and once per waiting message. Work is bounded by the
/// codec's limits: 256 options in total, 32 relay levels, 32 IAs and 256 codes. An IA whose leases exceed the inline
/// capacity makes a few allocations. The byte limit allows for tables occasionally doubling.
const COST_MAX: Cost = Cost {
    steps: 150_000,
    allocations: 100 + 10 * IAS_MAX as u64,
    bytes: 256 << 10,
};
/// The limits grow by one multiple per this many pools, because each IA scans its link's pools.
const POOLS_PER_BUDGET: u64 = 150;
static PACKET: Budget = Budget::new("a packet", COST_MAX);
static TICK: Budget = Budget::new("a tick", COST_MAX);
/// Average memory that may be retained per datagram or store message, and the spare table capacity allowed on top.
const RETAINED_BYTES: u64 = 8 << 10;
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

/// The engine and the state of its fake store.
pub(crate) struct Fixture {
    pub(crate) engine: Engine,
    pub(crate) now: LocalTime,
    me: FrontendId,
    epoch: u64,
    index: u64,
    network_version: u64,
    /// Unacknowledged batches.
    pending: VecDeque<Arc<SessionBatch>>,
    answered: UpdateSeq,
    /// The engine's unanswered client lookups.
    lookups: VecDeque<(LinkId, Duid)>,
    /// The most recently assigned leases.
    pub(crate) assigned: Vec<Prefix>,
    to_store: Vec<ToStore>,
    /// Memory excluded from the limit: configurations and anything allocated before the run.
    baseline_bytes: u64,
    packets: u64,
    store_inputs: u64,
}

fn frontend(name: &str) -> FrontendId {
    FrontendId::new(name).expect("a name")
}

impl Fixture {
    /// A frontend that has a configuration and a session, but has not begun to load.
    pub(crate) fn new(is_primary: bool, network: u8) -> Self {
        let baseline_bytes = live_bytes();
        let me = frontend(if is_primary { "fe-a" } else { "fe-b" });
        let limits = Limits {
            held_messages_max: HELD_MESSAGES_MAX,
            ..Limits::default()
        };
        let mut fx = Self {
            engine: Engine::new(Settings {
                frontend: me.clone(),
                hash_key: [9; 16],
                limits,
            }),
            now: LocalTime::from_millis(100_000),
            me,
            epoch: 7,
            index: 10,
            network_version: 1,
            pending: VecDeque::new(),
            answered: UpdateSeq(0),
            lookups: VecDeque::new(),
            assigned: Vec::new(),
            to_store: Vec::new(),
            baseline_bytes,
            packets: 0,
            store_inputs: 0,
        };
        fx.set_interfaces(0);
        fx.connect(false, false, Some(network));
        fx.warm_up();
        fx
    }

    /// Sends a first message, so that the engine's one-time 2 MiB rate limit table is excluded from the memory limit.
    fn warm_up(&mut self) {
        let before = live_bytes();
        let bytes = [
            &[msg::INFORMATION_REQUEST, 0, 0, 0, 0, 1, 0, 10][..],
            CLIENTS[0],
        ]
        .concat();
        let packet = Packet {
            bytes: &bytes,
            source: Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0xc),
            source_port: 546,
            destination: Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2),
            interface_index: 1,
            link_layer: None,
        };
        self.engine.handle(self.now, &packet, &mut Sink::default());
        self.packets += 1;
        self.baseline_bytes += live_bytes().saturating_sub(before);
    }

    /// Finishes the load, acknowledges the first batches and grants ranges to both partners, including a closed one.
    pub(crate) fn settle(&mut self) {
        self.load(Vec::new(), true);
        self.answer_batches(8, true, None);
        for range_index in 0..4 {
            self.range(ADDRESSES, range_index, 0, true);
            self.range(PREFIXES, range_index, 0, true);
        }
        self.range(ADDRESSES, 8, 1, true);
        self.range(PREFIXES, 8, 1, true);
        self.range(ADDRESSES, 12, 2, true);
    }

    /// Sets the interfaces of this machine to one of three arrangements.
    pub(crate) fn set_interfaces(&mut self, arrangement: u8) {
        let named = |name: &str, index, link: Option<&str>| Interface {
            index,
            name: name.into(),
            link: link.map(Into::into),
            relays: arrangement & 4 == 0,
        };
        self.engine.set_interfaces(match arrangement % 3 {
            0 => vec![
                named("eth0", 1, Some("lan")),
                named("eth1", 2, Some("wan")),
                named("up0", 3, None),
            ],
            1 => vec![
                named("eth0", 2, Some("lan")),
                named("eth1", 1, Some("nowhere")),
            ],
            _ => Vec::new(),
        });
    }

    /// Passes a datagram to the engine and checks the response.
    pub(crate) fn packet(&mut self, packet: &Packet<'_>) {
        self.packets += 1;
        let before = self.engine.counters().clone();
        let mut sink = Sink::default();
        self.engine.begin_batch(self.now);
        let ((), cost) = measure(|| self.engine.handle(self.now, packet, &mut sink));
        PACKET.check(cost, self.budget_factor());
        assert!(sink.sent.len() <= 1, "one message, at most one answer");
        let after = self.engine.counters();
        let discarded = after.discards.iter().sum::<u64>() - before.discards.iter().sum::<u64>();
        let answered = after.advertises + after.replies - before.advertises - before.replies;
        assert_eq!(answered, sink.sent.len() as u64, "answers are counted");
        let waiting = after.held + after.commit_waits - before.held - before.commit_waits;
        assert!(
            discarded + answered + waiting <= 1,
            "one message, one outcome"
        );
        let request = RequestFields::parse(packet.bytes);
        // Answers to clients on the link leave by the same interface. For others, the routing table chooses.
        let to_the_link =
            packet.destination.is_multicast() && packet.destination.octets()[1] & 0x0f == 2;
        let on_the_link = to_the_link || packet.source.is_unicast_link_local();
        for (to, bytes) in &sink.sent {
            assert_eq!(to.address, packet.source, "SV-102, SV-103");
            assert_eq!(
                to.interface_index,
                if on_the_link {
                    packet.interface_index
                } else {
                    0
                },
                "SV-102"
            );
            self.record_response(bytes, request.as_ref());
        }
        self.finish_round();
    }

    /// Advances the clock and ticks the engine.
    pub(crate) fn wait(&mut self, ms: u64) {
        self.now = self.now + Duration::from_millis(ms);
        let status = self.engine.status(self.now);
        let waiting = status.held_messages + status.pending_replies;
        let mut sink = Sink::default();
        self.engine.begin_batch(self.now);
        let ((), cost) = measure(|| self.engine.tick(self.now, &mut sink));
        TICK.check(cost, (1 + waiting as u64) * self.budget_factor());
        assert!(
            sink.sent.len() <= waiting,
            "only waiting messages are answered"
        );
        self.check_delayed(sink);
        self.engine.scan(self.now);
        let _ = self.engine.survival_budget(self.now);
        self.finish_round();
    }

    /// The budget multiplier for the current number of pools.
    fn budget_factor(&self) -> u64 {
        let pools = self
            .engine
            .network()
            .map_or(0, |network| network.pools.len());
        1 + pools as u64 / POOLS_PER_BUDGET
    }

    fn apply(&mut self, message: FromStore) {
        self.store_inputs += 1;
        let mut sink = Sink::default();
        self.engine.begin_batch(self.now);
        self.engine.apply(self.now, message, &mut sink);
        self.check_delayed(sink);
        self.finish_round();
    }

    /// Checks delayed responses, which cannot be matched to their requests here.
    fn check_delayed(&mut self, sink: Sink) {
        for (_, bytes) in &sink.sent {
            self.record_response(bytes, None);
        }
    }

    fn record_response(&mut self, bytes: &[u8], request: Option<&RequestFields>) {
        let assigned = checker::check_response(bytes, request);
        self.assigned.extend(assigned);
        let surplus = self.assigned.len().saturating_sub(32);
        self.assigned.drain(..surplus);
    }

    /// Checks the invariants that hold after every step.
    fn finish_round(&mut self) {
        if self.now >= self.engine.send_before() {
            self.engine.record_late_replies(0);
        }
        self.drain();
        let status = self.engine.status(self.now);
        assert!(
            status.held_messages <= HELD_MESSAGES_MAX,
            "{} messages are held",
            status.held_messages
        );
        assert!(
            status.pending_replies <= PENDING_REPLIES_MAX,
            "{} Replies are pending",
            status.pending_replies
        );
        // At most one for each IA of a message. How many leases a client may have depends on the configuration.
        let limit = self.store_inputs + self.packets * IAS_MAX as u64;
        assert!(
            status.leases.known_leases <= limit,
            "{} records, at most {limit}",
            status.leases.known_leases
        );
        let live = live_bytes().saturating_sub(self.baseline_bytes);
        let limit = RESERVE_BYTES + (self.store_inputs + self.packets) * RETAINED_BYTES;
        assert!(
            live <= limit,
            "{live} bytes are held after {} packets, more than {limit}",
            self.packets
        );
        assert_eq!(self.engine.counters().packets, self.packets);
        let _ = (
            self.engine.next_deadline(),
            self.engine.cluster_time_at_most(self.now),
        );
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
                    assert!(
                        prefixes.windows(2).all(|two| two[0] != two[1]),
                        "one update for each lease"
                    );
                    if self
                        .pending
                        .iter()
                        .all(|known| known.sequence < batch.sequence)
                        && batch.sequence > self.answered
                    {
                        self.pending.push_back(batch);
                    }
                }
                ToStore::FetchClient { link, duid } => self.lookups.push_back((link, duid)),
                ToStore::Hello(_)
                | ToStore::JournalBatch(_)
                | ToStore::Heartbeat(_)
                | ToStore::Trace(_)
                | ToStore::Unserved(_)
                | ToStore::Inquire(_)
                | ToStore::Referral(_)
                | ToStore::HostQueries(_)
                | ToStore::HostRequest { .. }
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
            let Some(batch) = self.pending.pop_front() else {
                return;
            };

            let refused = batch.updates.iter().enumerate().filter_map(|(n, update)| {
                let (each, refusal) = refusal?;
                (n % each.max(1) == 0).then_some(UpdateOutcome {
                    prefix: update.prefix,
                    refusal,
                })
            });
            let sequence = batch.sequence;
            let refused = refused.collect();
            self.answered = sequence;

            let stamp = self.cluster_now();
            self.event(StoreEvent::Batch(BatchOutcome {
                unix_ms: 0,
                sequence,
                unseen: Default::default(),
                stamp,
                extended,
                refused,
            }));
        }
    }

    /// Sends the engine a log entry with one event.
    pub(crate) fn event(&mut self, event: StoreEvent) {
        self.index += 1;
        self.apply(FromStore::Entry(StreamEntry {
            index: LogIndex(self.index),
            events: vec![event],
        }));
    }

    /// Sends the engine a message that is not part of the log.
    pub(crate) fn send(&mut self, message: FromStore) {
        self.apply(message);
    }

    /// Sets the owner of a range: this frontend (0), its partner (1), its partner and closed (2), this frontend and
    /// closed (3), or nobody.
    pub(crate) fn range(&mut self, pool: PoolId, range_index: u64, ownership: u8, fresh: bool) {
        let partner = frontend(if self.me.as_str() == "fe-a" {
            "fe-b"
        } else {
            "fe-a"
        });
        let (owner, frontend) = match ownership % 5 {
            0 | 3 => (Epoch(self.epoch), Some(self.me.clone())),
            1 | 2 => (Epoch(5), Some(partner)),
            _ => (Epoch::NONE, None),
        };
        let closed = matches!(ownership % 5, 2 | 3);
        let range = RangeId {
            pool,
            index: range_index,
        };
        self.event(StoreEvent::Range(RangeRecord {
            ranges: range.into(),
            owner,
            frontend,
            closed,
            fresh,
            replaced: false,
        }));
    }

    /// A store record that was just changed by this session (`own`) or another.
    pub(crate) fn lease(
        &self,
        prefix: Prefix,
        client: &[u8],
        iaid: u32,
        state: LeaseState,
        own: bool,
    ) -> Lease {
        let (pool, kind) = if prefix.is_address() {
            (ADDRESSES, IaKind::Na)
        } else {
            (PREFIXES, IaKind::Pd)
        };
        let duid = Duid::new(client).expect("the clients' DUIDs are of a possible length");
        let until = self.cluster_now() + Duration::from_secs(1000);
        Lease {
            prefix,
            pool,
            binding: BindingKey {
                link: LAN,
                duid,
                kind,
                iaid: Iaid(iaid),
            },
            state,
            state_since: self.cluster_now(),
            valid_until: until,
            preferred: Lifetime::from_wire(1000),
            valid: Lifetime::from_wire(1000),
            acked_until: until,
            client_last_contact: self.cluster_now(),
            contact_unix_ms: 0,
            epoch: Epoch(if own { self.epoch } else { 5 }),
            version: LogIndex(self.index + 1),
            others_version: LogIndex(0),
            confirmation: Default::default(),
            created: LogIndex(0),
            extra: None,
        }
    }

    /// Sends a load chunk.
    pub(crate) fn load(&mut self, leases: Vec<Lease>, is_last: bool) {
        self.store_inputs += leases.len() as u64;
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

    /// Answers the oldest client lookup with these leases.
    pub(crate) fn answer_lookup(&mut self, leases: Vec<Lease>) {
        let Some((link, duid)) = self.lookups.pop_front() else {
            return;
        };
        self.store_inputs += leases.len() as u64;
        let leases = leases.into_iter().map(Arc::new).collect();
        self.apply(FromStore::ClientLeases {
            link,
            duid,
            leases,
            index: LogIndex(self.index),
        });
    }

    /// Activates another configuration.
    pub(crate) fn reconfigure(&mut self, network: u8) {
        let before = live_bytes();
        let network = networks::validated(network, self.network_version + 1);
        self.baseline_bytes += live_bytes().saturating_sub(before);
        self.network_version += 1;
        self.event(StoreEvent::Network(network));
    }

    /// Reconnects, then either resumes the session or starts a new one that reloads. `batches_applied` means that the
    /// store had already applied the batches in flight.
    pub(crate) fn connect(&mut self, resumed: bool, batches_applied: bool, network: Option<u8>) {
        self.engine.disconnected(self.now);
        self.lookups.clear();
        self.engine.connected(self.now);
        self.drain();
        if batches_applied && let Some(last) = self.pending.back() {
            self.answered = last.sequence;
            self.pending.clear();
        }
        if !resumed && !batches_applied {
            self.epoch += 1;
            self.pending.clear();
            self.answered = UpdateSeq(0);
        }
        self.index += 1;
        let before = live_bytes();
        let network = network.map(|which| networks::validated(which, self.network_version));
        self.baseline_bytes += live_bytes().saturating_sub(before);
        let welcome = Welcome {
            cluster: ClusterId(1),
            epoch: Epoch(self.epoch),
            index: LogIndex(self.index),
            resumed,
            applied_sequence: self.answered,
            network,
            supersedes: Epoch::NONE,
            draining: false,
            reconfigure_secret: None,
            reconfigure_commands: 0,
            hosts_follow: false,
            applied_nonce: 0,
        };
        self.apply(FromStore::Welcome(welcome));
    }

    pub(crate) fn cluster_now(&self) -> ClusterTime {
        ClusterTime::from_millis(self.now.as_nanos() / 1_000_000)
    }

    /// Notifies the engine that a newer session has superseded it.
    pub(crate) fn supersede(&mut self) {
        let by = Epoch(self.epoch + 1);
        let at = LogIndex(self.index + 1);
        self.event(StoreEvent::Superseded { by, at });
    }
}

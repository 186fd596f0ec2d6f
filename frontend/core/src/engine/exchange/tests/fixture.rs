//! An engine with a scripted store.

use super::message::Response;
use crate::engine::{Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings};
use leasehold_model::network::{Network, fill_defaults};
use leasehold_model::session::{
    BatchOutcome, FromStore, LoadChunk, RangeRecord, StoreEvent, StreamEntry, ToStore, Welcome,
};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{
    BindingKey, ClusterId, Duid, Epoch, FrontendId, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix,
    RangeId, UpdateSeq,
};
use leasehold_proto::v1;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

pub(super) const CLIENT: &str = "fe80::c";
pub(super) const MULTICAST: &str = "ff02::1:2";
pub(super) const SERVER_DUID: &[u8] = &[0, 2, 0, 0, 0, 1, 1];
pub(super) const OTHER_SERVER_DUID: &[u8] = &[0, 2, 0, 0, 0, 1, 2];
/// Addresses `2001:db8:1::1000` to `::1fff` in ranges of 256. Ranges 0 to 3 are ours, 8 is the partner's, 12 is
/// closed and 14 is unowned.
pub(super) const ADDRESSES: PoolId = PoolId(1);
/// Prefixes `2001:db8:8000::/56` to `2001:db8:8000:ff00::/56` in ranges of 16. Ranges 0 to 3 are ours and 8 is the
/// partner's.
pub(super) const PREFIXES: PoolId = PoolId(2);
pub(super) const LAN: LinkId = LinkId(1);

pub(super) fn ip(text: &str) -> Ipv6Addr {
    text.parse().expect("an address")
}

pub(super) fn prefix(text: &str) -> Prefix {
    text.parse().expect("a prefix")
}

pub(super) fn frontend(name: &str) -> FrontendId {
    FrontendId::new(name).expect("a name")
}

fn ip_bytes(text: &str) -> Vec<u8> {
    ip(text).octets().to_vec()
}

pub(super) fn pool(
    name: &str,
    link: &str,
    kind: v1::IaKind,
    bounds: (&str, &str),
    length: u32,
    bits: u32,
) -> v1::Pool {
    v1::Pool {
        name: name.into(),
        link: link.into(),
        kind: kind.into(),
        first: ip_bytes(bounds.0),
        last: ip_bytes(bounds.1),
        length_bits: length,
        range_bits: Some(bits),
        preferred_lifetime_secs: 3000,
        valid_lifetime_secs: 4000,
        mclt_secs: 4000,
        ..v1::Pool::default()
    }
}

/// Options that are sent only on request.
pub(super) fn options(values: &[(u32, &[u8])]) -> Option<v1::DhcpOptions> {
    let option = |(code, data): &(u32, &[u8])| v1::DhcpOption {
        code: *code,
        data: data.to_vec(),
        forced: false,
    };
    Some(v1::DhcpOptions {
        options: values.iter().map(option).collect(),
        ..v1::DhcpOptions::default()
    })
}

/// Links `lan` and `wan`; relationship `r1` of `fe-a` and `fe-b` with one pool of each kind on `lan`.
pub(super) fn network() -> v1::Network {
    let on_link = |text: &str| {
        let p = prefix(text);
        v1::Prefix {
            address: p.ip().octets().to_vec(),
            length_bits: u32::from(p.len_bits()),
        }
    };
    v1::Network {
        version: 1,
        links: vec![
            v1::Link {
                name: "lan".into(),
                prefixes: vec![on_link("2001:db8:1::/64"), on_link("2001:db8:11::/64")],
                ..v1::Link::default()
            },
            v1::Link {
                name: "wan".into(),
                prefixes: vec![on_link("2001:db8:2::/64")],
                selectors: vec![v1::LinkSelector {
                    interface_id: b"port-7".to_vec(),
                    ..v1::LinkSelector::default()
                }],
                options: options(&[(23, &ip("2001:db8::99").octets())]),
                ..v1::Link::default()
            },
        ],
        pools: vec![
            pool(
                "a1",
                "lan",
                v1::IaKind::Na,
                ("2001:db8:1::1000", "2001:db8:1::1fff"),
                128,
                8,
            ),
            pool(
                "p1",
                "lan",
                v1::IaKind::Pd,
                ("2001:db8:8000::", "2001:db8:8000:ff00::"),
                56,
                4,
            ),
        ],
        relationships: vec![v1::Relationship {
            name: "r1".into(),
            server_duid: SERVER_DUID.to_vec(),
            primary: "fe-a".into(),
            secondary: "fe-b".into(),
            pools: vec!["a1".into(), "p1".into()],
            ..v1::Relationship::default()
        }],
        options: options(&[
            (
                23,
                &[ip("2001:db8::53").octets(), ip("2001:db8::54").octets()].concat(),
            ),
            (24, b"\x07example\x03com\0"),
        ]),
        ..v1::Network::default()
    }
}

pub(super) fn validated(mut wire: v1::Network) -> Arc<Network> {
    fill_defaults(&mut wire);
    Arc::new(Network::from_wire(&wire).expect("valid test network"))
}

/// Collects replies.
#[derive(Default)]
pub(super) struct Sink {
    buffer: Vec<u8>,
    pub(super) sent: Vec<(ReplyTo, Vec<u8>)>,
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

pub(super) struct Fixture {
    pub(super) engine: Engine,
    pub(super) now: LocalTime,
    pub(super) index: u64,
    pub(super) to_store: Vec<ToStore>,
    me: FrontendId,
}

pub(super) const EPOCH: u64 = 7;

impl Drop for Fixture {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert_eq!(self.engine.check_invariants(), Ok(()));
        }
    }
}

impl Fixture {
    /// The primary `fe-a` with the default [`network`] and some ranges. It answers every client.
    pub(super) fn new() -> Self {
        Self::with("fe-a", network())
    }

    /// A frontend that is loaded and owns its ranges in the two pools of [`network`].
    pub(super) fn with(me: &str, wire: v1::Network) -> Self {
        Self::with_hold_limit(me, wire, 16)
    }

    /// Like [`Self::with`], with a custom limit on held messages.
    pub(super) fn with_hold_limit(me: &str, wire: v1::Network, held_messages_max: usize) -> Self {
        Self::with_limits(
            me,
            wire,
            Limits {
                held_messages_max,
                ..Limits::default()
            },
        )
    }

    pub(super) fn with_limits(me: &str, wire: v1::Network, limits: Limits) -> Self {
        let mut fx = Self::loading_with(me, wire, limits);
        fx.load_done();
        for range_index in 0..4 {
            fx.grant(ADDRESSES, range_index);
            fx.grant(PREFIXES, range_index);
        }
        let partner = if me == "fe-a" { "fe-b" } else { "fe-a" };
        fx.range(ADDRESSES, 8, Some(partner), false);
        fx.range(PREFIXES, 8, Some(partner), false);
        fx.range(ADDRESSES, 12, Some(partner), true);
        fx
    }

    /// A frontend that has received its Welcome but has not loaded any leases.
    pub(super) fn loading(me: &str, wire: v1::Network) -> Self {
        Self::loading_with(
            me,
            wire,
            Limits {
                held_messages_max: 16,
                ..Limits::default()
            },
        )
    }

    fn loading_with(me: &str, wire: v1::Network, limits: Limits) -> Self {
        let me = frontend(me);
        let mut fx = Self {
            engine: Engine::new(Settings {
                frontend: me.clone(),
                hash_key: [9; 16],
                limits,
            }),
            now: LocalTime::from_millis(100_000),
            index: 10,
            to_store: Vec::new(),
            me,
        };
        let interface = |name: &str, index, link: Option<&str>| Interface {
            index,
            name: name.into(),
            link: link.map(Into::into),
            relays: true,
        };
        fx.engine.set_interfaces(vec![
            interface("eth0", 1, Some("lan")),
            interface("eth1", 2, Some("wan")),
            interface("up0", 3, None),
        ]);
        fx.engine.connected(fx.now);
        fx.drain();
        fx.apply(FromStore::Welcome(Welcome {
            network: Some(validated(wire)),
            ..fx.welcome()
        }));
        fx
    }

    /// A Welcome that starts a load, without a network or hosts.
    pub(super) fn welcome(&self) -> Welcome {
        Welcome {
            cluster: ClusterId(1),
            epoch: Epoch(EPOCH),
            index: LogIndex(self.index),
            resumed: false,
            applied_sequence: UpdateSeq(0),
            network: None,
            supersedes: Epoch::NONE,
            draining: false,
            reconfigure_secret: None,
            reconfigure_commands: 0,
            hosts_follow: false,
            applied_nonce: 0,
        }
    }

    /// Reconnects and resumes the session. No batches may be in flight.
    pub(super) fn resume(&mut self) -> Vec<Response> {
        self.engine.connected(self.now);
        self.drain();
        self.apply(FromStore::Welcome(Welcome {
            resumed: true,
            ..self.welcome()
        }))
    }

    pub(super) fn load_done(&mut self) -> Vec<Response> {
        let done = LoadChunk {
            leases: vec![],
            ranges: vec![],
            registrations: vec![],
            done: Some(LogIndex(self.index)),
            ..Default::default()
        };
        let answers = self.apply(FromStore::Load(done));
        // Autonomy starts with the first acknowledged batch.
        self.commit();
        answers
    }

    /// Advances time and ticks the engine.
    pub(super) fn wait(&mut self, ms: u64) -> Vec<Response> {
        self.now = self.now + Duration::from_millis(ms);
        let mut sink = Sink::default();
        self.engine.tick(self.now, &mut sink);
        self.drain();
        sink.answers()
    }

    pub(super) fn apply(&mut self, message: FromStore) -> Vec<Response> {
        let mut sink = Sink::default();
        self.engine.begin_batch(self.now);
        self.engine.apply(self.now, message, &mut sink);
        self.drain();
        sink.answers()
    }

    pub(super) fn event(&mut self, event: StoreEvent) -> Vec<Response> {
        self.index += 1;
        self.apply(FromStore::Entry(StreamEntry {
            index: LogIndex(self.index),
            events: vec![event],
        }))
    }

    pub(super) fn range(
        &mut self,
        pool: PoolId,
        range_index: u64,
        owner: Option<&str>,
        closed: bool,
    ) {
        let owner = owner.map(frontend);
        let epoch = match &owner {
            Some(owner) if *owner == self.me => Epoch(EPOCH),
            Some(_) => Epoch(5),
            None => Epoch::NONE,
        };
        let range = RangeId {
            pool,
            index: range_index,
        };
        self.event(StoreEvent::Range(RangeRecord {
            ranges: range.into(),
            owner: epoch,
            frontend: owner,
            closed,
            fresh: true,
            replaced: false,
        }));
    }

    pub(super) fn grant(&mut self, pool: PoolId, range_index: u64) {
        let me = self.me.clone();
        self.range(pool, range_index, Some(me.as_str()), false);
    }

    /// Grants a range that may have leases, and lets the engine scan it.
    pub(super) fn grant_used(&mut self, pool: PoolId, index: u64) {
        self.event(StoreEvent::Range(RangeRecord {
            ranges: RangeId { pool, index }.into(),
            owner: Epoch(EPOCH),
            frontend: Some(self.me.clone()),
            closed: false,
            fresh: false,
            replaced: false,
        }));
        self.drain();
    }

    /// Commits and acknowledges all batches sent to the store.
    pub(super) fn commit(&mut self) -> Vec<Response> {
        let mut answers = Vec::new();
        for _ in 0..4 {
            self.drain();
            let batches: Vec<_> = std::mem::take(&mut self.to_store);
            for message in batches {
                if let ToStore::Batch(batch) = message {
                    answers.extend(self.event(StoreEvent::Batch(BatchOutcome {
                        unix_ms: self.unix_ms(),
                        sequence: batch.sequence,
                        unseen: Default::default(),
                        stamp: self.cluster_now(),
                        extended: true,
                        refused: vec![],
                    })));
                }
            }
        }
        answers
    }

    /// The time on the leader's wall clock.
    pub(super) fn unix_ms(&self) -> u64 {
        1_800_000_000_000 + self.cluster_now().as_millis()
    }

    pub(super) fn cluster_now(&self) -> ClusterTime {
        ClusterTime::from_millis(self.now.as_nanos() / 1_000_000)
    }

    pub(super) fn drain(&mut self) {
        self.engine.drain(self.now, &mut self.to_store);
    }

    /// Delivers a lease event from another session.
    pub(super) fn lease(&mut self, address: &str, client: &[u8], iaid: u32, state: LeaseState) {
        let prefix = prefix(address);
        let (pool, kind) = if prefix.is_address() {
            (ADDRESSES, IaKind::Na)
        } else {
            (PREFIXES, IaKind::Pd)
        };
        let lease = self.lease_record(prefix, pool, kind, client, iaid, state);
        self.event(StoreEvent::Lease(Arc::new(lease)));
    }

    pub(super) fn lease_record(
        &self,
        prefix: Prefix,
        pool: PoolId,
        kind: IaKind,
        client: &[u8],
        iaid: u32,
        state: LeaseState,
    ) -> Lease {
        let binding = BindingKey {
            link: LAN,
            duid: Duid::new(client).expect("a DUID"),
            kind,
            iaid: Iaid(iaid),
        };
        let until = self.cluster_now() + Duration::from_secs(1000);
        Lease {
            prefix,
            pool,
            binding,
            state,
            state_since: self.cluster_now(),
            valid_until: until,
            preferred: Lifetime::from_wire(1000),
            valid: Lifetime::from_wire(1000),
            acked_until: until,
            client_last_contact: self.cluster_now(),
            contact_unix_ms: 0,
            epoch: Epoch(5),
            version: LogIndex(self.index + 1),
            others_version: LogIndex(0),
            confirmation: Default::default(),
            created: LogIndex(0),
            extra: None,
        }
    }

    pub(super) fn liveness(&mut self, name: &str, live: bool) -> Vec<Response> {
        self.report_liveness(name, live, &[], None)
    }

    /// Delivers a liveness report for a frontend.
    pub(super) fn report_liveness(
        &mut self,
        name: &str,
        live: bool,
        links_down: &[LinkId],
        relays_seen: Option<&[&str]>,
    ) -> Vec<Response> {
        self.apply(FromStore::Liveness(leasehold_model::session::Liveness {
            addresses: Vec::new(),
            frontend: frontend(name),
            live,
            links_down: links_down.to_vec(),
            relays_seen: relays_seen
                .map(|relays| relays.iter().map(|relay| ip(relay).to_bits()).collect()),
        }))
    }

    pub(super) fn pool_exhausted(&mut self, pool: PoolId) {
        self.event(StoreEvent::PoolExhausted {
            pool,
            exhausted: true,
        });
    }

    /// Sends a client's message by multicast on `lan`. Returns the answer, if there is one.
    pub(super) fn send(&mut self, bytes: impl AsRef<[u8]>) -> Option<Response> {
        self.send_on(1, CLIENT, 546, MULTICAST, bytes.as_ref())
    }

    /// Like [`Self::send`], but waits up to 300 ms in case the message is held for a range or a binding update.
    pub(super) fn send_and_wait(&mut self, bytes: impl AsRef<[u8]>) -> Option<Response> {
        self.send(bytes).or_else(|| self.wait(300).pop())
    }

    /// Sends a Relay-forward by unicast.
    pub(super) fn send_relayed(&mut self, bytes: &[u8]) -> Option<Response> {
        self.send_on(3, "2001:db8:ff::1", 547, "2001:db8:ff::2", bytes)
    }

    pub(super) fn send_on(
        &mut self,
        interface_index: u32,
        source: &str,
        source_port: u16,
        destination: &str,
        bytes: &[u8],
    ) -> Option<Response> {
        let packet = Packet {
            bytes,
            source: ip(source),
            source_port,
            destination: ip(destination),
            interface_index,
            link_layer: None,
        };
        let mut sink = Sink::default();
        self.engine.begin_batch(self.now);
        self.engine.handle(self.now, &packet, &mut sink);
        assert!(sink.sent.len() <= 1, "one message, one answer");
        assert!(sink.sent.is_empty() || self.now < self.engine.send_before());
        self.drain();
        sink.answers().pop()
    }

    /// How many messages were discarded for this reason.
    pub(super) fn discarded(&self, reason: crate::codec::Discard) -> u64 {
        self.engine.counters().discarded(reason)
    }
}

impl Sink {
    pub(super) fn answers(&self) -> Vec<Response> {
        self.sent
            .iter()
            .map(|(to, bytes)| Response::decode(*to, bytes))
            .collect()
    }
}

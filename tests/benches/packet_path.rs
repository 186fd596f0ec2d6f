//! Per-message cost of the packet path: decoding, engine and encoding, without sockets.
//!
//! Measures a Solicit, a Renew from one of many known clients, a Request from a new client, and the overhead of an
//! overload queue that holds a thousand messages. The target for a whole exchange, including the kernel, is a few
//! microseconds. Run with `cargo bench --features bench --bench packet_path`.

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_frontend_core::engine::overload::{Arrival, Bounds, OverloadQueue};
use leasehold_frontend_core::engine::{
    Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings,
};
use leasehold_model::host::{Access, FixedBounds, Host, HostEvent, Reservation};
use leasehold_model::network::{Network, fill_defaults};
use leasehold_model::session::{
    BatchOutcome, FromStore, LoadChunk, RangeRecord, StoreEvent, StreamEntry, ToStore, Welcome,
};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{
    ClusterId, Epoch, FrontendId, LogIndex, PoolId, Prefix, RangeId, UpdateSeq,
};
use leasehold_proto::v1;
use std::hint::black_box;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CLIENTS: u32 = 20_000;
const SERVER_DUID: &[u8] = &[0, 2, 0, 0, 0, 1, 1];
const NOW: LocalTime = LocalTime::from_millis(100_000);

/// Counts replies and keeps the last one.
#[derive(Default)]
struct Sink {
    buffer: Vec<u8>,
    sent: u64,
}

impl ReplySink for Sink {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, _to: ReplyTo) {
        self.sent += 1;
    }
}

fn bits(text: &str) -> Vec<u8> {
    text.parse::<Ipv6Addr>()
        .map(|ip| ip.octets().to_vec())
        .unwrap_or_default()
}

fn network(classes: Vec<v1::Class>) -> Arc<Network> {
    let mut wire = v1::Network {
        classes,
        version: 1,
        links: vec![v1::Link {
            name: "lan".into(),
            prefixes: vec![v1::Prefix {
                address: bits("2001:db8:1::"),
                length_bits: 64,
            }],
            ..v1::Link::default()
        }],
        // The clock never advances here, so clients would soon hit the default rate limit.
        limits: Some(v1::Limits {
            messages_per_client: Some(1_000_000_000),
            ..v1::Limits::default()
        }),
        pools: vec![v1::Pool {
            name: "a1".into(),
            link: "lan".into(),
            kind: v1::IaKind::Na.into(),
            first: bits("2001:db8:1::"),
            last: bits("2001:db8:1::ffff:ffff"),
            length_bits: 128,
            range_bits: Some(16),
            ..v1::Pool::default()
        }],
        relationships: vec![v1::Relationship {
            name: "r1".into(),
            server_duid: SERVER_DUID.to_vec(),
            primary: "fe-a".into(),
            secondary: "fe-b".into(),
            pools: vec!["a1".into()],
            ..v1::Relationship::default()
        }],
        options: Some(v1::DhcpOptions {
            options: vec![
                v1::DhcpOption {
                    code: 23,
                    data: bits("2001:db8::53"),
                    forced: false,
                },
                v1::DhcpOption {
                    code: 24,
                    data: b"\x07example\x03com\0".to_vec(),
                    forced: false,
                },
            ],
            ..v1::DhcpOptions::default()
        }),
        ..v1::Network::default()
    };
    fill_defaults(&mut wire);
    Arc::new(Network::from_wire(&wire).expect("the bench's configuration is valid"))
}

fn engine() -> Engine {
    engine_with(Vec::new())
}

/// An engine that is loaded and owns two ranges of 65,536 addresses.
fn engine_with(classes: Vec<v1::Class>) -> Engine {
    let frontend = FrontendId::new("fe-a").expect("a name");
    let settings = Settings {
        frontend: frontend.clone(),
        hash_key: [3; 16],
        limits: Limits::default(),
    };
    let mut engine = Engine::new(settings);
    let mut sink = Sink::default();
    let mut sent = Vec::new();

    engine.set_interfaces(vec![Interface {
        index: 1,
        name: "eth0".into(),
        link: Some("lan".into()),
        relays: false,
    }]);
    engine.connected(NOW);
    engine.drain(NOW, &mut sent);

    let welcome = Welcome {
        applied_nonce: 0,
        cluster: ClusterId(1),
        epoch: Epoch(7),
        index: LogIndex(10),
        resumed: false,
        applied_sequence: UpdateSeq(0),
        network: Some(network(classes)),
        supersedes: Epoch::NONE,
        draining: false,
        reconfigure_secret: None,
        reconfigure_commands: 0,
        hosts_follow: false,
    };
    engine.apply(NOW, FromStore::Welcome(welcome), &mut sink);
    let load = LoadChunk {
        leases: vec![],
        ranges: vec![],
        registrations: vec![],
        done: Some(LogIndex(10)),
        ..Default::default()
    };
    engine.apply(NOW, FromStore::Load(load), &mut sink);
    engine.drain(NOW, &mut sent);

    let mut events: Vec<StoreEvent> = (0..2)
        .map(|range_index| {
            StoreEvent::Range(RangeRecord {
                ranges: RangeId {
                    pool: PoolId(1),
                    index: range_index,
                }
                .into(),
                owner: Epoch(7),
                frontend: Some(frontend.clone()),
                closed: false,
                fresh: true,
                replaced: false,
            })
        })
        .collect();
    for message in sent {
        if let ToStore::Batch(batch) = message {
            events.push(StoreEvent::Batch(BatchOutcome {
                unix_ms: 0,
                sequence: batch.sequence,
                unseen: Default::default(),
                stamp: ClusterTime::from_millis(100_000),
                extended: true,
                refused: vec![],
            }));
        }
    }

    engine.apply(
        NOW,
        FromStore::Entry(StreamEntry {
            index: LogIndex(11),
            events,
        }),
        &mut sink,
    );
    engine
}

fn option(out: &mut Vec<u8>, code: u16, data: &[u8]) {
    out.extend(code.to_be_bytes());
    out.extend(u16::try_from(data.len()).expect("short").to_be_bytes());
    out.extend(data);
}

fn duid(client: u32) -> [u8; 14] {
    let [a, b, c, d] = client.to_be_bytes();
    [0, 1, 0, 1, 0x2a, 0x2b, 0x2c, 0x2d, 2, 0, a, b, c, d]
}

/// A message as dhclient would send it.
fn message(kind: u8, client: u32, to_server: bool, address: Option<[u8; 16]>) -> Vec<u8> {
    let [_, b, c, d] = client.to_be_bytes();
    let mut out = vec![kind, b, c, d];
    option(&mut out, opt::CLIENT_ID, &duid(client));
    if to_server {
        option(&mut out, opt::SERVER_ID, SERVER_DUID);
    }
    option(&mut out, opt::ORO, &[0, 23, 0, 24, 0, 39]);
    option(&mut out, opt::ELAPSED_TIME, &[0, 0]);
    let mut ia = vec![0; 12];
    ia[3] = 1;
    if let Some(address) = address {
        ia.extend([0, 5, 0, 24]);
        ia.extend(address);
        ia.extend([0; 8]);
    }
    option(&mut out, opt::IA_NA, &ia);
    out
}

fn handle(engine: &mut Engine, bytes: &[u8], sink: &mut Sink) {
    let packet = Packet {
        bytes: black_box(bytes),
        source: Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0xc),
        source_port: 546,
        destination: Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2),
        interface_index: 1,
        link_layer: None,
    };
    engine.handle(NOW, &packet, sink);
}

/// Sends the messages in turn, `rounds` in all. Each must be answered.
fn cycle(engine: &mut Engine, messages: &[Vec<u8>], rounds: u64) -> Duration {
    let mut sink = Sink::default();
    engine.begin_batch(NOW);
    let start = Instant::now();
    for message in messages
        .iter()
        .cycle()
        .take(usize::try_from(rounds).unwrap_or(usize::MAX))
    {
        handle(engine, message, &mut sink);
    }
    let took = start.elapsed();
    assert_eq!(sink.sent, rounds, "every message is answered");
    took
}

fn packet_path(c: &mut Criterion) {
    let mut group = c.benchmark_group("packet_path");
    group.throughput(Throughput::Elements(1));

    let solicits: Vec<_> = (0..CLIENTS)
        .map(|n| message(msg::SOLICIT, n, false, None))
        .collect();
    let requests: Vec<_> = (0..CLIENTS)
        .map(|n| message(msg::REQUEST, n, true, None))
        .collect();

    let mut fresh = engine();
    group.bench_function("solicit", |b| {
        b.iter_custom(|rounds| cycle(&mut fresh, &solicits, rounds))
    });

    group.bench_function("request_of_a_new_client", |b| {
        b.iter_custom(|mut rounds| {
            let mut took = Duration::ZERO;
            while rounds > 0 {
                let now = rounds.min(u64::from(CLIENTS));
                took += cycle(&mut engine(), &requests, now);
                rounds -= now;
            }
            took
        });
    });

    let mut populated = engine();
    let renews = prepare_renews(&mut populated, 0..CLIENTS);
    group.bench_function("renew", |b| {
        b.iter_custom(|rounds| cycle(&mut populated, &renews, rounds))
    });
    group.finish();
}

/// The same messages with a million host reservations, plus a Renew of a fixed lease.
fn with_hosts(c: &mut Criterion) {
    const HOSTS: u32 = 1_000_000;
    let address = |n: u32| Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 7, 0, 0, 0).to_bits() + u128::from(n);
    let host_events = |n: u32| {
        let prefix = Prefix::address(address(n));
        let link = "lan".into();
        let fixed = vec![prefix.into()];
        let raw = v1::Host {
            name: n.to_string(),
            link,
            duid: duid(n).to_vec(),
            fixed,
            ..Default::default()
        };
        let host = Host::try_from(&raw).expect("a valid host");
        let key = Some(host.key.clone());
        let bounds = FixedBounds::from_wire(86_400_000, 172_800);
        let reservation = Reservation {
            holder: None,
            prefix,
            host: key,
            access: Access::Open,
            confirmation: Default::default(),
            since: LogIndex(12),
            bounds,
            lease: None,
        };
        [
            HostEvent::Host(host.into()),
            HostEvent::Reservation(reservation.into()),
        ]
        .map(StoreEvent::Host)
    };

    let mut engine = engine();
    let events = (CLIENTS..CLIENTS + HOSTS).flat_map(host_events).collect();
    engine.apply(
        NOW,
        FromStore::Entry(StreamEntry {
            index: LogIndex(12),
            events,
        }),
        &mut Sink::default(),
    );

    let mut group = c.benchmark_group("million_hosts");
    let solicits: Vec<_> = (0..CLIENTS)
        .map(|n| message(msg::SOLICIT, n, false, None))
        .collect();
    group.bench_function("solicit", |b| {
        b.iter_custom(|rounds| cycle(&mut engine, &solicits, rounds))
    });

    let renews = prepare_renews(&mut engine, 0..CLIENTS);
    group.bench_function("renew", |b| {
        b.iter_custom(|rounds| cycle(&mut engine, &renews, rounds))
    });

    let renews = prepare_renews(
        &mut engine,
        (0..CLIENTS).map(|n| CLIENTS + n * (HOSTS / CLIENTS)),
    );
    group.bench_function("renew_of_a_host", |b| {
        b.iter_custom(|rounds| cycle(&mut engine, &renews, rounds))
    });

    group.finish();
}

/// The same messages, each evaluated against a hundred typical class expressions.
fn with_expressions(c: &mut Criterion) {
    let class = |n: usize| {
        let test = match n % 5 {
            0 => format!("substring(option[1].hex, 8, 3) == 0x{n:06x}"),
            1 => format!("vendor-class[4491].data == 'model-{n}'"),
            2 => format!("relay6[-1].option[18].hex == 'port-{n}' or option[15].exists"),
            3 => format!("unknown and hexstring(duid.mac, ':') == '52:54:00:00:00:{n:02x}'"),
            _ => format!("not member('c{}') and pkt6.msgtype == 11", n - 1),
        };
        v1::Class {
            name: format!("c{n}"),
            test,
            ..v1::Class::default()
        }
    };
    let mut engine = engine_with((0..100).map(class).collect());
    let mut group = c.benchmark_group("hundred_expressions");
    let solicits: Vec<_> = (0..CLIENTS)
        .map(|n| message(msg::SOLICIT, n, false, None))
        .collect();
    group.bench_function("solicit", |b| {
        b.iter_custom(|rounds| cycle(&mut engine, &solicits, rounds))
    });
    let renews = prepare_renews(&mut engine, 0..CLIENTS);
    group.bench_function("renew", |b| {
        b.iter_custom(|rounds| cycle(&mut engine, &renews, rounds))
    });
    group.finish();
}

/// Assigns each client an address and returns their Renews.
fn prepare_renews(engine: &mut Engine, clients: impl Iterator<Item = u32>) -> Vec<Vec<u8>> {
    let mut sink = Sink::default();
    let renew = |n| {
        handle(engine, &message(msg::REQUEST, n, true, None), &mut sink);
        message(msg::RENEW, n, true, Some(assigned_address(&sink.buffer)))
    };
    clients.map(renew).collect()
}

/// The cost of one enqueue and one dequeue with a thousand messages queued.
fn overload_queue(c: &mut Criterion) {
    const WAITING: u32 = 1_000;
    let mut group = c.benchmark_group("admission");
    group.throughput(Throughput::Elements(1));
    let solicits: Vec<_> = (0..CLIENTS)
        .map(|n| message(msg::SOLICIT, n, false, None))
        .collect();
    group.bench_function("wait", |b| {
        let mut queue = OverloadQueue::new([3; 16], Bounds::default());
        let mut messages = solicits.iter().cycle();
        let mut offer = |queue: &mut OverloadQueue<u32>| {
            if let Some(bytes) = messages.next() {
                let sender = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0xc);
                queue.offer(
                    NOW,
                    &Arrival {
                        bytes: black_box(bytes),
                        sender,
                        interface_index: 1,
                    },
                    7,
                );
            }
        };
        for _ in 0..WAITING {
            offer(&mut queue);
        }
        b.iter(|| {
            offer(&mut queue);
            black_box(queue.take(NOW)).map(|(bytes, _)| bytes.len())
        });
        assert_eq!(
            queue.len(),
            WAITING,
            "no message was lost or treated as a duplicate"
        );
    });
    group.finish();
}

/// The address in a Reply.
fn assigned_address(reply: &[u8]) -> [u8; 16] {
    let reply =
        leasehold_frontend_core::codec::reply::ServerMessage::decode(reply).expect("a valid Reply");
    let lease = reply.ias[0].leases().next().expect("an address");
    lease.bits.to_be_bytes()
}

criterion_group!(
    benches,
    packet_path,
    with_expressions,
    with_hosts,
    overload_queue
);
criterion_main!(benches);

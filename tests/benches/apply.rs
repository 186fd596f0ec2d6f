//! State machine cost per lease update: new leases and renewals, 512 per entry, on a table of 2^18 relayed leases
//! for one pair of frontends. Includes generating rows and events, but not Raft or the disk.

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use leasehold_model::session::{RangeRequest, SessionBatch};
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate, RelayData, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{
    BindingKey, ClusterId, Duid, Epoch, FrontendId, IaKind, Iaid, LogIndex, UpdateSeq,
};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Bootstrap, Command, CommandBatch, Machine, Outcome};
use std::hint::black_box;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

const BATCH: u64 = 512;
const TABLE: u64 = 1 << 18;

struct World {
    machine: Machine,
    index: u64,
    epoch: Epoch,
    sequence: u64,
    time_ms: u64,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            machine: Machine::default(),
            index: 0,
            epoch: Epoch::NONE,
            sequence: 0,
            time_ms: 0,
        };
        let address = |last: u128| ((0x2001_0db8_u128 << 96) + last).to_be_bytes().to_vec();
        let mut network = v1::Network {
            links: vec![v1::Link {
                name: "lan".into(),
                prefixes: vec![v1::Prefix {
                    address: address(0),
                    length_bits: 64,
                }],
                ..Default::default()
            }],
            pools: vec![v1::Pool {
                name: "pool".into(),
                link: "lan".into(),
                kind: v1::IaKind::Na.into(),
                first: address(0),
                last: address(0xffff_ffff),
                length_bits: 128,
                range_bits: Some(30),
                ..Default::default()
            }],
            relationships: vec![v1::Relationship {
                name: "pair".into(),
                primary: "fe-a".into(),
                secondary: "fe-b".into(),
                pools: vec!["pool".into()],
                ..Default::default()
            }],
            ..Default::default()
        };
        leasehold_model::network::fill_defaults(&mut network);
        let bootstrap = Bootstrap {
            id: ClusterId(1),
            cluster: "berlin".into(),
            incarnation: 1,
            server_duid_seed: [1; 16],
            restored: None,
        };
        let frontend = FrontendId::new("fe-a").unwrap();
        let outcomes = world.apply(vec![
            Command::Bootstrap(bootstrap),
            Command::ApplyNetwork {
                expected_version: 0,
                network: Box::new(network),
                about: Default::default(),
            },
            Command::OpenSession {
                frontend,
                host: None,
                working_set: None,
            },
        ]);
        let Some(Outcome::SessionOpened(epoch)) = outcomes.last() else {
            panic!("{outcomes:?}")
        };
        world.epoch = *epoch;
        let pool = world.machine.network().unwrap().pools[0].id;
        let mut first = world.batch(Vec::new());
        first.requests.push(RangeRequest::new(pool, 1));
        world.apply(vec![Command::Session(Arc::new(first))]);
        for at in (0..TABLE).step_by(usize::try_from(BATCH).unwrap()) {
            let batch = world.promises(at);
            world.apply(vec![Command::Session(batch)]);
        }
        world
    }

    fn apply(&mut self, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        self.time_ms += 10;
        let batch = CommandBatch::new(ClusterTime::from_millis(self.time_ms), commands);
        self.machine.apply(LogIndex(self.index), &batch).outcomes
    }

    fn batch(&mut self, updates: Vec<LeaseUpdate>) -> SessionBatch {
        self.sequence += 1;
        SessionBatch {
            epoch: self.epoch,
            sequence: UpdateSeq(self.sequence),
            nonce: self.sequence,
            working_set_version: 0,
            updates,
            requests: Vec::new(),
            returned: Vec::new(),
            acked_index: LogIndex(self.index),
            closing: false,
            registrations: Vec::new(),
            fixed: Vec::new(),
            handover: None,
        }
    }

    /// Builds the next batch: addresses scattered across the range, for clients starting at `from`.
    fn promises(&mut self, from: u64) -> Arc<SessionBatch> {
        let now = ClusterTime::from_millis(self.time_ms);
        let network = Arc::clone(self.machine.network().unwrap());
        let pool = &network.pools[0];
        let link = network.links[0].id;

        let updates = (from..from + BATCH).map(|n| {
            // An odd factor permutes the 2^30 slots of the range.
            let slot = n.wrapping_mul(0x2545_F491) & ((1 << 30) - 1);
            let mut duid = vec![0, 3, 0, 1];
            duid.extend(n.to_be_bytes());
            LeaseUpdate {
                unix_secs: 0,
                requested: false,
                kind: UpdateKind::Promise,
                prefix: pool.geometry.prefix_at(slot),
                pool: pool.id,
                binding: BindingKey {
                    link,
                    duid: Duid::new(&duid).unwrap(),
                    kind: IaKind::Na,
                    iaid: Iaid(1),
                },
                valid_until: now + Duration::from_secs(86_400),
                preferred: Lifetime::from_wire(43_200),
                valid: Lifetime::from_wire(86_400),
                ack_until: now + Duration::from_secs(108_000),
                client_last_contact: now,
                contact_unix_ms: 0,
                base_version: LogIndex(0),
                extra: Some(relayed(n)),
            }
        });

        let updates = updates.collect();
        Arc::new(self.batch(updates))
    }

    fn entry(&mut self, from: u64) -> (LogIndex, CommandBatch) {
        let batch = self.promises(from);
        self.index += 1;
        self.time_ms += 10;
        let stamp = ClusterTime::from_millis(self.time_ms);
        (
            LogIndex(self.index),
            CommandBatch::new(stamp, vec![Command::Session(batch)]),
        )
    }
}

/// A Relay-forward header with an Interface-Id for each client.
fn relayed(client: u64) -> LeaseExtra {
    let relay = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
    let peer_address =
        Ipv6Addr::from_bits(0xfe80 << 112 | u128::from(client.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    let relay_chain = &[
        &[12, 0][..],
        &relay.octets(),
        &peer_address.octets(),
        &[0, 18, 0, 8],
        &client.to_be_bytes(),
    ]
    .concat();
    LeaseExtra::new(
        Some(RelayData {
            peer_address,
            relay_chain,
            relay_source: Some((relay, 547)),
        }),
        false,
        None,
    )
}

fn apply(c: &mut Criterion) {
    let mut group = c.benchmark_group("machine_apply");
    group.throughput(Throughput::Elements(BATCH));
    // The setup and measured closures both need mutable access.
    let world = std::cell::RefCell::new(World::new());
    let next = std::cell::Cell::new(TABLE);
    group.bench_function("new_leases_512", |b| {
        b.iter_batched(
            || {
                next.set(next.get() + BATCH);
                world.borrow_mut().entry(next.get())
            },
            |(index, entry)| black_box(world.borrow_mut().machine.apply(index, &entry)),
            BatchSize::PerIteration,
        );
    });
    let world = std::cell::RefCell::new(World::new());
    let next = std::cell::Cell::new(0);
    group.bench_function("renewals_512", |b| {
        b.iter_batched(
            || {
                next.set((next.get() + BATCH) % TABLE);
                world.borrow_mut().entry(next.get())
            },
            |(index, entry)| black_box(world.borrow_mut().machine.apply(index, &entry)),
            BatchSize::PerIteration,
        );
    });
    group.finish();
}

criterion_group!(benches, apply);
criterion_main!(benches);

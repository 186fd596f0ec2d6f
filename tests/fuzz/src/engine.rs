//! Fuzzes the frontend's engine with packets and store messages in any order.

use crate::fixture::Fixture;
use crate::message::{self, CLIENTS, prefix};
use crate::networks::{ADDRESSES, PREFIXES};
use crate::script::Script;
use leasehold_frontend_core::engine::Packet;
use leasehold_model::session::{
    FromStore, Liveness, RefusalReason, Refused, StoreEvent, UpdateRefusal,
};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::{FrontendId, LinkId, LogIndex, PoolId, Prefix};
use std::net::Ipv6Addr;

/// Enough steps for a full lease lifecycle while keeping runs fast.
const STEPS_MAX: usize = 200;

/// Runs a script.
///
/// # Panics
/// When the engine breaks a rule.
pub fn run(data: &[u8]) {
    let mut script = Script(data);
    let flags = script.byte();
    let mut fx = Fixture::new(flags & 1 == 0, script.byte());
    if flags & 2 == 0 {
        fx.settle();
    }
    let mut last: Option<(Arrival, Vec<u8>)> = None;
    for _ in 0..STEPS_MAX {
        if script.is_empty() {
            break;
        }
        step(&mut fx, &mut script, &mut last);
    }
}

/// A datagram's addressing and ingress interface.
#[derive(Debug, Clone, Copy)]
struct Arrival {
    source: Ipv6Addr,
    source_port: u16,
    destination: Ipv6Addr,
    interface_index: u32,
}

impl Arrival {
    fn read(script: &mut Script<'_>) -> Self {
        const SOURCES: [&str; 8] = [
            "fe80::c",
            "fe80::c",
            "fe80::d",
            "2001:db8:1::9",
            "2001:db8:2::9",
            "2001:db8:ff::1",
            "::",
            "ff02::1",
        ];
        const DESTINATIONS: [&str; 4] = ["ff02::1:2", "ff02::1:2", "2001:db8:ff::2", "ff05::1:3"];
        let address = |text: &str| text.parse().expect("an address");
        Self {
            source: address(script.pick(&SOURCES)),
            source_port: script.pick(&[546, 547, 6000, 0]),
            destination: address(script.pick(&DESTINATIONS)),
            interface_index: script.pick(&[1, 1, 2, 3, 9]),
        }
    }

    fn packet<'b>(&self, bytes: &'b [u8]) -> Packet<'b> {
        let Self {
            source,
            source_port,
            destination,
            interface_index,
        } = *self;
        Packet {
            bytes,
            source,
            source_port,
            destination,
            interface_index,
            link_layer: None,
        }
    }
}

fn step(fx: &mut Fixture, script: &mut Script<'_>, last: &mut Option<(Arrival, Vec<u8>)>) {
    match script.below(32) {
        0..=11 => {
            let arrival = Arrival::read(script);
            let bytes = message::build(script, &fx.assigned);
            fx.packet(&arrival.packet(&bytes));
            *last = Some((arrival, bytes));
        }
        12 => {
            let arrival = Arrival::read(script);
            let length = usize::from(script.short());
            let bytes = script.take(length).to_vec();
            fx.packet(&arrival.packet(&bytes));
            *last = Some((arrival, bytes));
        }
        13 => {
            // Repeat the last message, as a retransmission or a duplicate over another path.
            if let Some((arrival, bytes)) = last {
                if script.coin() {
                    *arrival = Arrival::read(script);
                }
                fx.packet(&arrival.packet(bytes));
            }
        }
        14..=16 => fx.answer_batches(8, true, None),
        17 => {
            let count = usize::from(script.below(4));
            let refusals = [
                UpdateRefusal::NotGranted,
                UpdateRefusal::OtherClient,
                UpdateRefusal::ChangedSince,
                UpdateRefusal::UnknownLease,
                UpdateRefusal::UnknownPool,
                UpdateRefusal::Fenced,
                UpdateRefusal::NotAdopted,
            ];
            let refusal = (usize::from(script.below(4)), script.pick(&refusals));
            let extended = script.byte() & 7 != 0;
            fx.answer_batches(count, extended, Some(refusal));
        }
        18 => fx.wait(u64::from(script.short())),
        19 => fx.wait(u64::from(script.byte()) * 600_000),
        20 => fx.wait(0),
        21 => {
            let lease = lease(fx, script);
            fx.event(StoreEvent::Lease(lease.into()));
        }
        22 => {
            let pool = script.pick(&[ADDRESSES, PREFIXES, PoolId(3), PoolId(4), PoolId(99)]);
            let range_index = u64::from(script.byte());
            let ownership = script.byte();
            let fresh = script.coin();
            fx.range(pool, range_index, ownership, fresh);
        }
        23 => {
            let pool = script.pick(&[ADDRESSES, PREFIXES, PoolId(3)]);
            let event = match script.below(5) {
                0 => StoreEvent::PoolExhausted {
                    pool,
                    exhausted: true,
                },
                1 => StoreEvent::PoolExhausted {
                    pool,
                    exhausted: false,
                },
                2 => StoreEvent::ReturnRanges {
                    pool,
                    ranges: u32::from(script.byte()),
                },
                3 => StoreEvent::Draining { on: true },
                _ => StoreEvent::Draining { on: false },
            };
            fx.event(event);
        }
        24 => fx.reconfigure(script.byte()),
        25 => {
            let name = script.pick(&["fe-a", "fe-b", "fe-c"]);
            let links = script.byte();
            let links_down = [LinkId(1), LinkId(2)]
                .into_iter()
                .filter(|link| links & (1 << link.0) != 0);
            let relays = (script.coin()).then(|| vec![prefix(5).bits()]);
            fx.send(FromStore::Liveness(Liveness {
                addresses: Vec::new(),
                frontend: FrontendId::new(name).expect("a name"),
                live: script.coin(),
                links_down: links_down.collect(),
                relays_seen: relays,
            }));
        }
        26 => {
            let leases = (0..script.below(3)).map(|_| lease(fx, script)).collect();
            fx.answer_lookup(leases);
        }
        27 => {
            let leases = (0..script.below(3)).map(|_| lease(fx, script)).collect();
            let is_last = script.coin();
            fx.load(leases, is_last);
        }
        28 => {
            let network = script.byte();
            let resumed = script.coin();
            let batches_applied = script.coin();
            fx.connect(resumed, batches_applied, Some(network));
        }
        29 => fx.engine.disconnected(fx.now),
        30 => rare_event(fx, script),
        _ => fx.set_interfaces(script.byte()),
    }
}

/// Events that happen at most once in a session.
fn rare_event(fx: &mut Fixture, script: &mut Script<'_>) {
    match script.below(6) {
        0 => fx.supersede(),
        1 => fx
            .engine
            .clock_jumped(fx.now, std::time::Duration::from_secs(2)),
        2 => fx.engine.begin_stop(fx.now),
        3 => {
            let relays = [prefix(script.byte()).bits()].to_vec();
            fx.engine.report_health(Vec::new(), relays);
        }
        4 => {
            let reasons = [
                RefusalReason::NotLeader,
                RefusalReason::Superseded,
                RefusalReason::UnknownSession,
                RefusalReason::Protocol,
                RefusalReason::Forbidden,
            ];
            let reason = script.pick(&reasons);
            fx.send(FromStore::Refused(Refused {
                reason,
                detail: String::new(),
                leader_address: None,
            }));
        }
        _ => fx.send(FromStore::HeartbeatAck {
            log_index: LogIndex(u64::from(script.byte())),
            successor_ended: script.coin(),
        }),
    }
}

/// A store record for a prefix that is in a pool or was assigned to a client.
fn lease(fx: &Fixture, script: &mut Script<'_>) -> Lease {
    const IN_POOLS: [u8; 12] = [0, 1, 2, 3, 4, 5, 6, 7, 14, 15, 16, 17];
    let choice = script.byte();
    let leased: Prefix = match fx.assigned.get(usize::from(choice & 15)) {
        Some(assigned) if choice & 16 == 0 => *assigned,
        _ => prefix(IN_POOLS[usize::from(choice) % IN_POOLS.len()]),
    };
    let states = [
        LeaseState::Active,
        LeaseState::Expired,
        LeaseState::Released,
        LeaseState::Free,
        LeaseState::Abandoned,
        LeaseState::Reset,
    ];
    let client = script.pick(&CLIENTS);
    let iaid = u32::from(script.below(4));
    let state = script.pick(&states);
    fx.lease(leased, client, iaid, state, script.coin())
}

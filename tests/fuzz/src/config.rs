//! Fuzzes network configurations, as a store might receive them or read them from disk.
//!
//! A refused configuration must come with errors. An accepted one must be usable: its defaults are complete, a
//! frontend can serve it, and the store can generate its relationships.

use leasehold_frontend_core::engine::{
    Engine, Interface, Limits, Packet, ReplySink, ReplyTo, Settings,
};
use leasehold_model::network::auto::{self, Candidates};
use leasehold_model::network::{Network, check_complete, fill_defaults};
use leasehold_model::session::{FromStore, LoadChunk, Welcome};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, UpdateSeq};
use leasehold_proto::v1;
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Reads a configuration and uses it.
///
/// # Panics
/// When an accepted configuration breaks something, or one is refused without a reason.
pub fn run(data: &[u8]) {
    let Ok(mut wire) = v1::Network::decode(data) else {
        return;
    };
    // Without filled-in defaults, this must at least not panic.
    let _ = (Network::from_wire(&wire), check_complete(&wire));
    fill_defaults(&mut wire);
    let filled = wire.clone();
    fill_defaults(&mut wire);
    assert!(wire == filled, "filling in defaults twice changes nothing");
    match Network::from_wire(&wire) {
        Err(errors) => {
            assert!(!errors.is_empty(), "refused without a reason");
            assert!(errors.iter().all(|error| !error.message.is_empty()));
            assert!(
                Network::accept(&wire).is_err(),
                "an invalid configuration was accepted"
            );
        }
        Ok(network) => {
            if let Err(errors) = Network::accept(&wire) {
                assert!(!errors.is_empty(), "not accepted without a reason");
            }
            check_accepted(&wire, network);
        }
    }
}

fn check_accepted(wire: &v1::Network, network: Network) {
    assert!(
        check_complete(wire).is_ok(),
        "an accepted configuration is incomplete: {:?}",
        check_complete(wire)
    );
    assert!(network.to_wire() == wire, "the wire form round-trips");
    assert_eq!(network.pools.len(), wire.pools.len());
    for (at, pool) in network.pools.iter().enumerate() {
        let geometry = &pool.geometry;
        let first = geometry.prefix_at(0);
        let last = geometry.prefix_at(geometry.last_slot());
        assert_eq!(geometry.slot_of(first), Some(0));
        assert_eq!(geometry.slot_of(last), Some(geometry.last_slot()));
        assert!(geometry.slots_of(geometry.last_range_index()).is_some());
        assert!(pool.preferred <= pool.valid, "SV-209");
        for other in &network.pools[..at] {
            assert!(!geometry.overlaps(&other.geometry), "FO-102");
        }
    }
    if network.auto.is_some() {
        expand_auto(wire);
    } else {
        serve(network);
    }
}

/// Expands and rebalances an `[auto]` configuration as the store would.
fn expand_auto(wire: &v1::Network) {
    let Some(listed) = wire.auto.as_ref().map(|auto| auto.frontends.clone()) else {
        return;
    };
    let usable: BTreeSet<String> = listed.iter().skip(1).cloned().collect();
    let candidates = Candidates {
        usable: &usable,
        up: &|_, _| true,
    };
    let mut concrete = auto::expand(wire, None, &candidates, auto::Division::Even);
    for relationship in &mut concrete.relationships {
        relationship.server_duid = b"\0\x04duid".to_vec();
    }
    for _ in 0..4 {
        let all: BTreeSet<String> = listed.iter().cloned().collect();
        let candidates = Candidates {
            usable: &all,
            up: &|_, frontend| frontend.len() % 2 == 0,
        };
        match auto::next_step(wire, &concrete, &candidates) {
            Some(next) => concrete = next,
            None => break,
        }
    }
    let _ = Network::from_wire(&concrete);
}

struct Sink(Vec<u8>);

impl ReplySink for Sink {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.0.clear();
        &mut self.0
    }

    fn commit(&mut self, _to: ReplyTo) {}
}

/// Loads the configuration into a frontend and sends it the seed messages.
fn serve(network: Network) {
    let Some(frontend) = network.relationships.first().map(|r| r.primary.clone()) else {
        return;
    };
    let index = |n: usize| u32::try_from(n + 1).unwrap_or(u32::MAX);
    let interfaces = network
        .links
        .iter()
        .take(8)
        .enumerate()
        .map(|(n, link)| Interface {
            index: index(n),
            name: format!("eth{n}"),
            link: Some(link.name.clone()),
            relays: n % 2 == 0,
        });
    let interfaces: Vec<Interface> = interfaces.collect();
    let mut engine = new_engine(frontend);
    engine.set_interfaces(interfaces.clone());
    let mut sink = Sink(Vec::new());
    let mut to_store = Vec::new();
    let now = LocalTime::from_millis(1_000_000);
    engine.connected(now);
    engine.drain(now, &mut to_store);
    engine.apply(
        now,
        FromStore::Welcome(Welcome {
            cluster: ClusterId(1),
            epoch: Epoch(1),
            index: LogIndex(1),
            resumed: false,
            applied_sequence: UpdateSeq(0),
            network: Some(Arc::new(network)),
            supersedes: Epoch::NONE,
            draining: false,
            reconfigure_secret: None,
            reconfigure_commands: 0,
            hosts_follow: false,
            applied_nonce: 0,
        }),
        &mut sink,
    );
    let done = LoadChunk {
        leases: Vec::new(),
        ranges: Vec::new(),
        registrations: Vec::new(),
        done: Some(LogIndex(1)),
        ..Default::default()
    };
    engine.apply(now, FromStore::Load(done), &mut sink);
    engine.drain(now, &mut to_store);
    for interface in &interfaces {
        for (name, message) in crate::seeds::messages() {
            let is_relayed = name.starts_with("relayed");
            let packet = Packet {
                bytes: &message,
                source: "fe80::c".parse().expect("an address"),
                source_port: 546,
                destination: (if is_relayed {
                    "2001:db8:ff::2"
                } else {
                    "ff02::1:2"
                })
                .parse()
                .expect("an address"),
                interface_index: interface.index,
                link_layer: None,
            };
            engine.begin_batch(now);
            engine.handle(now, &packet, &mut sink);
            engine.drain(now, &mut to_store);
        }
    }
    let _ = (
        engine.status(now),
        engine.scan(now),
        engine.survival_budget(now),
    );
}

fn new_engine(frontend: FrontendId) -> Engine {
    Engine::new(Settings {
        frontend,
        hash_key: [3; 16],
        limits: Limits::default(),
    })
}

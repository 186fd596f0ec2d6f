//! SEC-02: limits on leases per client and per port, and on declined addresses.

use super::fixture::{ADDRESSES, SERVER_DUID, network, validated};
use super::message::{DUID, Response};
use super::{Fixture, Msg, relayed};
use crate::codec::wire::{msg, opt, status};
use leasehold_model::session::{FromStore, LoadChunk, StoreEvent, ToStore};
use leasehold_proto::lease::{Lease, LeaseState, UpdateKind};
use leasehold_proto::types::{Epoch, LogIndex};
use leasehold_proto::v1;
use std::sync::Arc;

type Options<'a> = &'a [(u16, &'a [u8])];

const MAC: Options<'_> = &[(opt::CLIENT_LINKLAYER_ADDR, &[0, 1, 2, 0, 0, 0, 0, 1])];
const OTHER_MAC: Options<'_> = &[(opt::CLIENT_LINKLAYER_ADDR, &[0, 1, 2, 0, 0, 0, 0, 2])];
const PORT: Options<'_> = &[(opt::INTERFACE_ID, b"ge-0/0/1")];
const OTHER_PORT: Options<'_> = &[(opt::INTERFACE_ID, b"ge-0/0/2")];
const REMOTE: Options<'_> = &[(opt::REMOTE_ID, &[0, 0, 0, 9, 1])];
const OTHER_REMOTE: Options<'_> = &[(opt::REMOTE_ID, &[0, 0, 0, 9, 2])];

fn limited(limits: v1::Limits) -> v1::Network {
    let mut wire = network();
    wire.links[0].limits = Some(limits);
    wire
}

fn by_mac(limit: u32) -> v1::Limits {
    v1::Limits {
        leases_per_link_layer: Some(limit),
        ..v1::Limits::default()
    }
}

fn by_port(limit: u32) -> v1::Limits {
    v1::Limits {
        leases_per_interface_id: Some(limit),
        ..v1::Limits::default()
    }
}

fn by_remote(limit: u32) -> v1::Limits {
    v1::Limits {
        leases_per_remote_id: Some(limit),
        ..v1::Limits::default()
    }
}

fn duid(client: u8) -> [u8; 10] {
    [0, 3, 0, 1, 2, 0, 0, 0, 9, client]
}

fn request(client: u8) -> Msg {
    Msg::bare(msg::REQUEST)
        .client(&duid(client))
        .server(SERVER_DUID)
}

fn send_via(fx: &mut Fixture, relay: &str, options: Options<'_>, message: Msg) -> Response {
    fx.send_relayed(&relayed(relay, options, message))
        .expect("an answer")
}

/// Whether a relayed client gets an address. Asserts that the Advertise and the Reply agree.
fn is_served(fx: &mut Fixture, relay: &str, options: Options<'_>, client: u8) -> bool {
    let offered = send_via(
        fx,
        relay,
        options,
        Msg::bare(msg::SOLICIT).client(&duid(client)).na(1, &[]),
    );
    let reply = send_via(fx, relay, options, request(client).na(1, &[]));
    for answer in [&offered, &reply] {
        let ia = answer.na();
        assert!(
            ia.leases.len() == 1 || ia.status == Some(status::NO_ADDRS_AVAIL),
            "{ia:?}"
        );
        assert_eq!(answer.status, None);
    }
    assert_eq!(
        offered.na().leases.len(),
        reply.na().leases.len(),
        "an Advertise shows what a Request gets"
    );
    reply.na().leases.len() == 1
}

const RELAY: &str = "2001:db8:1::1";

// Covers SEC-02.
#[test]
fn leases_of_one_link_layer_address_are_bounded_whatever_duids_it_uses() {
    let mut fx = Fixture::with("fe-a", limited(by_mac(2)));
    assert!(is_served(&mut fx, RELAY, MAC, 1) && is_served(&mut fx, RELAY, MAC, 2));
    assert!(!is_served(&mut fx, RELAY, MAC, 3));
    assert!(
        !is_served(&mut fx, "2001:db8:11::1", MAC, 3),
        "by another relay of the link too"
    );
    assert!(is_served(&mut fx, RELAY, OTHER_MAC, 3));
    assert!(
        is_served(&mut fx, RELAY, MAC, 1),
        "existing leases are kept"
    );
    let delegated = send_via(&mut fx, RELAY, MAC, request(1).pd(1, &[]));
    assert_eq!(delegated.pd().status, Some(status::NO_PREFIX_AVAIL));
}

// Covers SEC-02.
#[test]
fn leases_behind_one_interface_of_one_relay_are_bounded() {
    let mut fx = Fixture::with("fe-a", limited(by_port(1)));
    assert!(is_served(&mut fx, RELAY, PORT, 1));
    assert!(!is_served(&mut fx, RELAY, PORT, 2));
    assert!(is_served(&mut fx, RELAY, OTHER_PORT, 2));
    assert!(
        is_served(&mut fx, "2001:db8:11::1", PORT, 3),
        "that interface of another relay"
    );
}

// Covers SEC-02.
#[test]
fn innermost_interface_id_is_used() {
    let mut fx = Fixture::with("fe-a", limited(by_port(1)));
    // RFC 6221: a lightweight relay sets no link-address, so the outer levels distinguish such relays.
    let mut gets_lease = |outer: &str, client: u8| {
        let inner = relayed("::", PORT, request(client).na(1, &[]));
        let answer = fx.send_relayed(&relayed(outer, &[(opt::INTERFACE_ID, b"up")], inner));
        answer.expect("an answer").na().leases.len() == 1
    };
    assert!(
        gets_lease("2001:db8:1::1", 1)
            && !gets_lease("2001:db8:1::1", 2)
            && gets_lease("2001:db8:11::1", 2)
    );
}

// Covers SEC-02.
#[test]
fn leases_behind_one_remote_id_are_bounded() {
    let mut fx = Fixture::with("fe-a", limited(by_remote(1)));
    assert!(is_served(&mut fx, RELAY, REMOTE, 1));
    assert!(!is_served(&mut fx, "2001:db8:11::1", REMOTE, 2));
    assert!(is_served(&mut fx, RELAY, OTHER_REMOTE, 2));
    assert!(
        is_served(&mut fx, RELAY, PORT, 3),
        "no limit without a Remote-Id"
    );
    assert!(
        fx.send(request(4).na(1, &[]))
            .expect("a Reply")
            .na()
            .one()
            .is_address(),
        "no limit for direct clients"
    );
}

/// The lease records that the store would create from the updates sent so far.
fn committed(fx: &mut Fixture) -> Vec<Lease> {
    fx.drain();
    let updates: Vec<_> = fx
        .to_store
        .iter()
        .filter_map(|message| {
            if let ToStore::Batch(batch) = message {
                Some(batch)
            } else {
                None
            }
        })
        .flat_map(|batch| {
            batch
                .updates
                .iter()
                .filter(|u| u.kind == UpdateKind::Promise)
                .cloned()
        })
        .collect();
    let record = |u: leasehold_proto::lease::LeaseUpdate| Lease {
        extra: u.extra,
        epoch: Epoch(5),
        version: LogIndex(5),
        ..fx.lease_record(
            u.prefix,
            u.pool,
            u.binding.kind,
            u.binding.duid.as_bytes(),
            1,
            LeaseState::Active,
        )
    };
    updates.into_iter().map(record).collect()
}

// Covers SEC-02.
#[test]
fn counts_are_rebuilt_from_loaded_leases() {
    let limits = v1::Limits {
        leases_per_link_layer: Some(2),
        leases_per_interface_id: Some(2),
        leases_per_remote_id: Some(2),
        ..v1::Limits::default()
    };
    for options in [MAC, PORT, REMOTE] {
        let mut first = Fixture::with("fe-a", limited(limits));
        assert!(
            is_served(&mut first, RELAY, options, 1) && is_served(&mut first, RELAY, options, 2)
        );
        let leases = committed(&mut first);
        assert_eq!(leases.len(), 2);
        let mut fx = Fixture::loading("fe-a", limited(limits));
        let leases = leases.into_iter().map(Arc::new).collect();
        fx.apply(FromStore::Load(LoadChunk {
            leases,
            ranges: vec![],
            registrations: vec![],
            done: None,
            ..Default::default()
        }));
        fx.load_done();
        fx.grant_used(ADDRESSES, 2);
        assert_ne!(fx.engine.status(fx.now).leases.pools[0].slots_free, 0);
        assert!(!is_served(&mut fx, RELAY, options, 3));
        assert!(is_served(&mut fx, RELAY, options, 1), "extended");
    }
}

// Covers SEC-02.
#[test]
fn expired_and_free_leases_do_not_count() {
    let mut fx = Fixture::with("fe-a", limited(by_mac(1)));
    let leased = send_via(&mut fx, RELAY, MAC, request(1).na(1, &[]))
        .na()
        .one();
    let lease = committed(&mut fx).remove(0);
    fx.commit();
    assert!(!is_served(&mut fx, RELAY, MAC, 2));
    for (state, served) in [
        (LeaseState::Expired, true),
        (LeaseState::Active, false),
        (LeaseState::Free, true),
    ] {
        let record = Lease {
            state,
            version: LogIndex(fx.index + 1),
            prefix: leased,
            ..lease.clone()
        };
        fx.event(StoreEvent::Lease(Arc::new(record)));
        let offered = send_via(
            &mut fx,
            RELAY,
            MAC,
            Msg::bare(msg::SOLICIT).client(&duid(2)).na(1, &[]),
        );
        assert_eq!(offered.na().leases.len() == 1, served, "{state:?}");
    }
}

// Covers SEC-02.
#[test]
fn leases_that_have_ended_are_bounded_at_a_port_too() {
    let mut fx = Fixture::with("fe-a", limited(by_mac(1)));
    let mut served = 0;
    for client in 0..20 {
        let reply = send_via(&mut fx, RELAY, MAC, request(client).na(1, &[]));
        let Some((leased, _, _)) = reply.na().leases.first().copied() else {
            break;
        };
        served += 1;
        let release = Msg::bare(msg::RELEASE)
            .client(&duid(client))
            .server(SERVER_DUID);
        send_via(&mut fx, RELAY, MAC, release.na(1, &[&leased.to_string()]));
    }
    assert_eq!(
        served, 8,
        "eight times the bound, while freeing is held back"
    );
}

// Covers SEC-02.
#[test]
fn new_limit_counts_existing_leases() {
    let mut fx = Fixture::with("fe-a", network());
    assert!(is_served(&mut fx, RELAY, MAC, 1) && is_served(&mut fx, RELAY, MAC, 2));
    fx.commit();
    let mut wire = limited(by_mac(2));
    wire.version = 2;
    fx.event(StoreEvent::Network(validated(wire)));
    assert!(!is_served(&mut fx, RELAY, MAC, 3));
    let mut wire = network();
    wire.version = 3;
    fx.event(StoreEvent::Network(validated(wire)));
    assert!(is_served(&mut fx, RELAY, MAC, 3));
    let mut wire = limited(by_mac(3));
    wire.version = 4;
    fx.event(StoreEvent::Network(validated(wire)));
    assert!(!is_served(&mut fx, RELAY, MAC, 4));
}

// Covers SEC-02.
#[test]
fn leases_of_a_client_are_bounded_as_configured() {
    let by_client = |limit| v1::Limits {
        leases_per_client: Some(limit),
        ..v1::Limits::default()
    };
    let mut fx = Fixture::with("fe-a", limited(by_client(1)));
    let reply = fx
        .send(request(1).na(1, &[]).na(2, &[]).pd(3, &[]))
        .expect("a Reply");
    assert!(reply.ias[0].leases.len() == 1 && reply.ias[0].status.is_none());
    assert_eq!(reply.ias[1].status, Some(status::NO_ADDRS_AVAIL));
    assert_eq!(reply.ias[2].status, Some(status::NO_PREFIX_AVAIL));
    assert!(
        fx.send(request(2).na(1, &[]))
            .expect("a Reply")
            .na()
            .one()
            .is_address()
    );
    let mut fx = Fixture::with("fe-a", limited(by_client(0)));
    let many = (0..20).fold(request(1), |message, iaid| message.na(iaid, &[]));
    let reply = fx.send(many).expect("a Reply");
    assert_eq!(reply.ias.len(), 20);
    assert!(
        reply.ias.iter().all(|ia| ia.leases.len() == 1),
        "0 means unlimited"
    );
}

/// Requests and declines `times` addresses. Returns the number of Declines and Releases reported to the store.
fn decline(fx: &mut Fixture, times: usize) -> (usize, usize) {
    let mut kinds = Vec::new();
    for _ in 0..times {
        // Use a new IA each time, or a released address would be offered again.
        let iaid = u32::try_from(fx.index).expect("few");
        let leased = fx
            .send(Msg::request().na(iaid, &[]))
            .expect("a Reply")
            .na()
            .one()
            .to_string();
        fx.commit();
        let reply = fx
            .send(Msg::to_server(msg::DECLINE).na(iaid, &[&leased]))
            .expect("a Reply");
        assert_eq!((reply.status, reply.ias.len()), (Some(status::SUCCESS), 0));
        fx.drain();
        for message in &fx.to_store {
            if let ToStore::Batch(batch) = message {
                kinds.extend(batch.updates.iter().map(|update| update.kind));
            }
        }
        fx.commit();
    }
    let count = |kind| kinds.iter().filter(|k| **k == kind).count();
    (count(UpdateKind::Decline), count(UpdateKind::Release))
}

// Covers SEC-02.
#[test]
fn a_client_puts_a_bounded_number_of_addresses_into_quarantine() {
    let mut fx = Fixture::with(
        "fe-a",
        limited(v1::Limits {
            declines_per_client: Some(3),
            ..v1::Limits::default()
        }),
    );
    assert_eq!(decline(&mut fx, 5), (3, 2), "the others are only released");
    assert_eq!(fx.engine.status(fx.now).leases.declines_over_limit, 2);
    assert_eq!(decline(&mut fx, 1), (0, 1));
}

// Covers SEC-02.
#[test]
fn declines_are_counted_from_the_records() {
    let limits = v1::Limits {
        declines_per_client: Some(1),
        ..v1::Limits::default()
    };
    let mut fx = Fixture::with("fe-a", limited(limits));
    fx.lease("2001:db8:1::1010", DUID, 1, LeaseState::Abandoned);
    assert_eq!(decline(&mut fx, 1), (0, 1));
    fx.lease("2001:db8:1::1010", DUID, 1, LeaseState::Reset);
    assert_eq!(decline(&mut fx, 1), (1, 0));
}

// Covers SEC-02, SV-303.
#[test]
fn advertise_respects_lease_limit() {
    let mut wire = network();
    wire.links[0].limits = Some(v1::Limits {
        leases_per_client: Some(3),
        ..v1::Limits::default()
    });
    let ias = |mut message: Msg| {
        for iaid in 1..=3 {
            message = message.na(iaid, &[]).pd(iaid, &[]);
        }
        message
    };
    let mut fx = Fixture::with("fe-a", wire);
    let offered = fx.send(ias(Msg::solicit())).expect("an Advertise");
    let reply = fx.send(ias(Msg::request())).expect("a Reply");
    let leases = |answer: &Response| answer.ias.iter().map(|ia| ia.leases.len()).sum::<usize>();
    assert_eq!((leases(&offered), leases(&reply)), (3, 3));
    // Existing leases do not raise the total.
    assert_eq!(
        leases(&fx.send(ias(Msg::solicit())).expect("an Advertise")),
        3
    );
}

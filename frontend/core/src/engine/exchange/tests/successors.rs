//! PD-14: editing pools that are in use. Clients keep leases whose addresses are still in a pool.

use super::fixture::{OTHER_SERVER_DUID, SERVER_DUID, network, pool, validated};
use super::{Fixture, Msg};
use crate::codec::Discard;
use leasehold_model::session::{StoreEvent, ToStore};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::{IaKind, PoolId};
use leasehold_proto::v1;
use std::sync::Arc;

/// Replaces both pools with new generations that cover the same addresses.
fn reshaped() -> v1::Network {
    let mut wire = network();
    wire.version = 2;
    wire.pools = vec![
        pool(
            "a1",
            "lan",
            v1::IaKind::Na,
            ("2001:db8:1::800", "2001:db8:1::1fff"),
            128,
            4,
        ),
        pool(
            "p1",
            "lan",
            v1::IaKind::Pd,
            ("2001:db8:8000::", "2001:db8:8001:ff00::"),
            56,
            3,
        ),
    ];
    wire.pools[0].id = 8;
    wire.pools[1].id = 9;
    wire
}

/// Like [`reshaped`], but the pools move to a new relationship of `new_primary` and `fe-c`.
fn moved_to_another_server(new_primary: &str) -> v1::Network {
    let mut wire = reshaped();
    wire.relationships[0].pools = vec!["rest".into()];
    wire.pools.push(pool(
        "rest",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::5000", "2001:db8:1::5fff"),
        128,
        8,
    ));
    wire.pools[2].id = 10;
    wire.relationships.push(v1::Relationship {
        name: "r2".into(),
        server_duid: OTHER_SERVER_DUID.to_vec(),
        primary: new_primary.into(),
        secondary: "fe-c".into(),
        pools: vec!["a1".into(), "p1".into()],
        ..v1::Relationship::default()
    });
    wire
}

/// Returns a frontend, and the address and prefix that it assigned to one client.
fn with_leases() -> (Fixture, String, String) {
    let mut fx = Fixture::new();
    let reply = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    fx.commit();
    fx.wait(1_000_000);
    (
        fx,
        reply.na().one().to_string(),
        reply.pd().one().to_string(),
    )
}

fn apply_network(fx: &mut Fixture, wire: v1::Network) {
    fx.event(StoreEvent::Network(validated(wire)));
    fx.to_store.clear();
}

// Covers PD-14.
#[test]
fn renewal_extends_lease_in_successor_pool() {
    let (mut fx, address, delegated) = with_leases();
    apply_network(&mut fx, reshaped());
    // The store has not yet granted ranges in the new pools or reported the moved leases.
    let reply = fx
        .send(Msg::renew().na(1, &[&address]).pd(1, &[&delegated]))
        .expect("a Reply");
    assert_eq!(reply.na().lifetimes_of(&address), Some((3000, 4000)));
    assert_eq!(reply.pd().lifetimes_of(&delegated), Some((3000, 4000)));
    assert_eq!((reply.na().leases.len(), reply.pd().leases.len()), (1, 1));
    let batches = fx.to_store.iter().filter_map(|m| {
        if let ToStore::Batch(b) = m {
            Some(b)
        } else {
            None
        }
    });
    let reported: Vec<_> = batches
        .flat_map(|batch| &batch.updates)
        .map(|u| (u.kind, u.pool))
        .collect();
    assert_eq!(
        reported,
        [
            (UpdateKind::Promise, PoolId(8)),
            (UpdateKind::Promise, PoolId(9))
        ]
    );
}

// Covers PD-14.
#[test]
fn client_keeps_leases_moved_to_another_relationship() {
    let (mut fx, address, delegated) = with_leases();
    apply_network(&mut fx, moved_to_another_server("fe-a"));
    for message in [Msg::renew(), Msg::rebind()] {
        let reply = fx
            .send(message.na(1, &[&address]).pd(1, &[&delegated]))
            .expect("a Reply");
        assert_eq!(reply.na().lifetimes_of(&address), Some((3000, 4000)));
        assert_eq!(reply.pd().lifetimes_of(&delegated), Some((3000, 4000)));
    }
}

// Covers PD-14.
#[test]
fn leases_moved_to_other_frontends_are_not_renewed() {
    let (mut fx, address, delegated) = with_leases();
    apply_network(&mut fx, moved_to_another_server("fe-d"));
    let renew = |listed: &[&str]| {
        Msg::of(crate::codec::wire::msg::RENEW)
            .server(SERVER_DUID)
            .na(1, listed)
    };
    assert!(
        fx.send(renew(&[&address]).pd(1, &[&delegated])).is_none(),
        "it rebinds at T2"
    );
    assert!(fx.discarded(Discard::AnothersLease) + fx.discarded(Discard::NothingToSay) > 0);
}

// Covers PD-14.
#[test]
fn renew_only_pool_serves_only_existing_clients() {
    let (mut fx, address, delegated) = with_leases();
    let mut wire = network();
    wire.version = 2;
    wire.pools[0].renew_only = true;
    wire.pools.push(pool(
        "a2",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::4000", "2001:db8:1::4fff"),
        128,
        8,
    ));
    wire.relationships[0].pools.push("a2".into());
    wire.pools[0].id = 1;
    wire.pools[1].id = 2;
    wire.pools[2].id = 8;
    apply_network(&mut fx, wire);
    fx.grant(PoolId(8), 0);

    for message in [Msg::renew(), Msg::request()] {
        let reply = fx
            .send(message.na(1, &[&address]).pd(1, &[&delegated]))
            .expect("a Reply");
        assert_eq!(reply.na().lifetimes_of(&address), Some((3000, 4000)));
    }

    let new = Msg::bare(crate::codec::wire::msg::SOLICIT)
        .client(&[0, 4, 9, 9, 1, 1])
        .na(1, &[&address]);
    let offered = fx.send(new).expect("an Advertise").na().one();
    assert!(
        offered >= super::fixture::prefix("2001:db8:1::4000"),
        "{offered}"
    );
}

/// While other frontends serve a pool, they may reassign its addresses.
// Covers R5.
#[test]
fn stale_leases_are_not_extended_when_pool_moves_back() {
    let (mut fx, address, _) = with_leases();
    apply_network(&mut fx, moved_to_another_server("fe-d"));

    let mut back = reshaped();
    back.version = 3;
    back.pools[0].id = 20;
    back.pools[1].id = 21;
    apply_network(&mut fx, back);
    assert!(fx.send(Msg::renew().na(1, &[&address])).is_none());

    let prefix = super::fixture::prefix(&address);
    let kind = IaKind::Na;
    let state = LeaseState::Active;
    let lease = fx.lease_record(prefix, PoolId(20), kind, super::message::DUID, 1, state);
    fx.event(StoreEvent::Lease(Arc::new(lease)));
    let reply = fx
        .send(Msg::renew().xid([7, 7, 7]).na(1, &[&address]))
        .expect("a Reply");
    assert_eq!(reply.na().one(), prefix);
}

/// The client must not have to wait for the range, which stays closed for hours.
// Covers R7.
#[test]
fn renewing_freed_lease_in_closed_range_assigns_another() {
    let mut fx = Fixture::new();
    fx.lease(
        "2001:db8:1::1c10",
        super::message::DUID,
        1,
        LeaseState::Free,
    );
    for message in [Msg::renew(), Msg::rebind()] {
        let reply = fx
            .send(message.na(1, &["2001:db8:1::1c10"]))
            .expect("though its range is closed");
        assert_ne!(
            reply.na().one(),
            super::fixture::prefix("2001:db8:1::1c10"),
            "the old address is omitted"
        );
    }
}

/// The prefix moves to other frontends and the address stays, but a client can have only one server.
// Covers PD-14.
#[test]
fn moved_lease_is_replaced_when_leases_are_split_across_servers() {
    let (mut fx, address, delegated) = with_leases();
    let mut wire = moved_to_another_server("fe-d");
    wire.relationships[0].pools = vec!["a1".into(), "rest".into(), "p2".into()];
    wire.relationships[1].pools = vec!["p1".into()];
    wire.pools.push(pool(
        "p2",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:9000::", "2001:db8:9000:ff00::"),
        56,
        3,
    ));
    wire.pools[3].id = 11;
    apply_network(&mut fx, wire);
    fx.grant(PoolId(11), 0);

    // The store reports the prefix's new pool.
    let prefix = super::fixture::prefix(&delegated);
    let lease = fx.lease_record(
        prefix,
        PoolId(9),
        IaKind::Pd,
        super::message::DUID,
        1,
        LeaseState::Active,
    );
    fx.event(StoreEvent::Lease(Arc::new(lease)));

    let reply = fx
        .send(Msg::renew().na(1, &[&address]).pd(1, &[&delegated]))
        .expect("a Reply");
    assert_eq!(reply.na().lifetimes_of(&address), Some((3000, 4000)));
    let new = reply
        .pd()
        .leases
        .iter()
        .filter(|lease| lease.0 != prefix && lease.2 > 0)
        .count();
    assert_eq!(
        new,
        1,
        "another prefix beside the one that runs out: {:?}",
        reply.pd().leases
    );
}

/// A frontend receives no further events for a lease that moved to other frontends.
#[test]
fn moved_lease_is_forgotten_after_expiry() {
    let (mut fx, ..) = with_leases();
    apply_network(&mut fx, moved_to_another_server("fe-d"));
    let known = |fx: &Fixture| fx.engine.status(fx.now).leases.known_leases;
    while fx.engine.scan(fx.now) {}
    assert!(known(&fx) > 0, "not expired yet");
    fx.wait(10_000_000);
    fx.engine.scan(fx.now);
    while fx.engine.scan(fx.now) {}
    assert_eq!(known(&fx), 0);
}

// Covers PD-04.
#[test]
fn matching_length_hint_keeps_renew_only_prefix() {
    let (mut fx, _, delegated) = with_leases();
    let mut wire = network();
    wire.version = 2;
    wire.pools[1].renew_only = true;
    wire.pools.push(pool(
        "p48",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:4000::", "2001:db8:400f::"),
        48,
        4,
    ));
    wire.relationships[0].pools.push("p48".into());
    wire.pools[0].id = 1;
    wire.pools[1].id = 2;
    wire.pools[2].id = 8;
    apply_network(&mut fx, wire);
    fx.grant(PoolId(8), 0);

    for (message, hint) in [
        (Msg::solicit(), "::/56"),
        (Msg::solicit(), "::/60"),
        (Msg::request(), "::/56"),
    ] {
        let answer = fx.send(message.pd(1, &[hint])).expect("an answer");
        assert_eq!(answer.pd().one().to_string(), delegated, "{hint}");
    }

    let shorter = fx.send(Msg::request().pd(1, &["::/48"])).expect("a Reply");
    assert_eq!(shorter.pd().one().len_bits(), 48);
}

//! Two relationships on one link, acting as separate servers (docs/design/failover.md).

use super::fixture::{LAN, MULTICAST, OTHER_SERVER_DUID, SERVER_DUID, ip, network, pool};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::wire::{msg, opt, status};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{IaKind, PoolId, Prefix};
use leasehold_proto::v1;
use std::sync::Arc;

/// `lan` is shared by `r1` (fe-a, fe-b) and `r2` (fe-c, and `second`).
fn shared(second: &str) -> v1::Network {
    let mut wire = network();
    wire.pools.push(pool(
        "a2",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::3000", "2001:db8:1::3fff"),
        128,
        8,
    ));
    wire.relationships.push(v1::Relationship {
        name: "r2".into(),
        server_duid: OTHER_SERVER_DUID.to_vec(),
        primary: "fe-c".into(),
        secondary: second.into(),
        pools: vec!["a2".into()],
        ..v1::Relationship::default()
    });
    wire
}

fn solicit_from(n: u16) -> Msg {
    let [hi, lo] = n.to_be_bytes();
    Msg::bare(msg::SOLICIT)
        .client(&[0, 4, 9, 9, hi, lo])
        .na(1, &[])
}

#[test]
fn one_relationship_answers_solicit_and_all_answer_late_ones() {
    let mut r1 = Fixture::with("fe-a", shared("fe-d"));
    let mut r2 = Fixture::with("fe-c", shared("fe-d"));
    r2.grant(PoolId(3), 0);

    let mut by_r1 = 0;
    for n in 0..200 {
        let a = r1.send(solicit_from(n));
        let c = r2.send(solicit_from(n));
        assert!(a.is_some() != c.is_some(), "client {n}");
        if let Some(answer) = a {
            assert_eq!(answer.server_id.as_deref(), Some(SERVER_DUID));
            by_r1 += 1;
        }

        let late = solicit_from(n).xid([9, 9, 9]).elapsed_ms(600);
        let a = r1.send(late.clone());
        let c = r2.send(late);
        assert!(
            a.is_some() && c.is_some(),
            "both serve a client that has waited"
        );
        assert_eq!(
            c.and_then(|answer| answer.server_id).as_deref(),
            Some(OTHER_SERVER_DUID)
        );
    }
    assert!((70..130).contains(&by_r1), "{by_r1} of 200");
}

#[test]
fn renew_for_other_relationship_is_ignored() {
    let mut fx = Fixture::with("fe-a", shared("fe-d"));
    let renew = Msg::of(msg::RENEW)
        .server(OTHER_SERVER_DUID)
        .na(1, &["2001:db8:1::3010"]);
    assert!(fx.send(renew).is_none());
    assert_eq!(fx.discarded(Discard::OtherServer), 1);
}

#[test]
fn rebind_is_answered_only_for_own_pools() {
    let mut fx = Fixture::with("fe-a", shared("fe-d"));
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    assert!(
        fx.send(Msg::rebind().na(1, &["2001:db8:1::3010"]))
            .is_none()
    );
    assert_eq!(fx.discarded(Discard::NotOurs), 1);
    let reply = fx
        .send(Msg::rebind().na(1, &["2001:db8:1::1810"]))
        .expect("regardless of the client's hash");
    reply.na().one();
    assert!(
        fx.send(Msg::renew().na(1, &["2001:db8:1::3010"])).is_none(),
        "nor are they withdrawn in a Renew"
    );
}

// Covers FO-103.
#[test]
fn shared_frontend_answers_as_addressed_server() {
    let mut fx = Fixture::with("fe-a", shared("fe-a"));
    fx.grant(PoolId(3), 0);
    fx.liveness("fe-c", false);
    let theirs: Prefix = super::fixture::prefix("2001:db8:1::3810");
    let record = fx.lease_record(theirs, PoolId(3), IaKind::Na, DUID, 1, LeaseState::Active);
    assert_eq!(record.binding.link, LAN);
    fx.event(StoreEvent::Lease(Arc::new(record)));
    let renew = |server: &[u8]| {
        Msg::of(msg::RENEW)
            .server(server)
            .na(1, &["2001:db8:1::3810"])
    };
    let reply = fx.send(renew(OTHER_SERVER_DUID)).expect("as r2");
    assert_eq!(reply.server_id.as_deref(), Some(OTHER_SERVER_DUID));
    assert_eq!(reply.na().one(), theirs);
    let as_r1 = fx
        .send(renew(SERVER_DUID).xid([4, 4, 4]))
        .expect("as r1: the pool may have moved");
    assert_eq!(
        (as_r1.server_id.as_deref(), as_r1.na().one()),
        (Some(SERVER_DUID), theirs)
    );
    let rebind = fx
        .send(Msg::rebind().na(1, &["2001:db8:1::3810"]))
        .expect("the leases select the relationship");
    assert_eq!(rebind.server_id.as_deref(), Some(OTHER_SERVER_DUID));
    let request = Msg::of(msg::REQUEST)
        .server(SERVER_DUID)
        .na(2, &["2001:db8:1::3011"]);
    let assigned = fx.send(request).expect("as r1").na().one();
    assert!(
        assigned < super::fixture::prefix("2001:db8:1::2000"),
        "out of r1's pool"
    );
}

fn pd_solicit_from(n: u16) -> Msg {
    let [hi, lo] = n.to_be_bytes();
    Msg::bare(msg::SOLICIT)
        .client(&[0, 4, 9, 9, hi, lo])
        .pd(1, &[])
}

// Covers SV-305.
#[test]
fn shared_frontend_assigns_from_either_relationship() {
    let mut fx = Fixture::with("fe-a", shared("fe-a"));
    fx.grant(PoolId(3), 0);
    fx.liveness("fe-c", false);
    for n in 0..40 {
        // Half of the clients hash to r2, which has no prefixes.
        let answer = fx.send(pd_solicit_from(n)).expect("an Advertise");
        assert_eq!(answer.server_id.as_deref(), Some(SERVER_DUID));
        answer.pd().one();
    }
    // A frontend that is only in r2 answers only for r2, which has no prefixes.
    let mut fx = Fixture::with("fe-c", shared("fe-d"));
    fx.liveness("fe-d", false);
    assert!(
        (0..40).all(|n| fx.send(pd_solicit_from(n)).is_none()),
        "r1 may have prefixes, and joins in"
    );
    let late = |n: u16| pd_solicit_from(100 + n).elapsed_ms(1000);
    let refused = (0..40).filter_map(|n| fx.send(late(n))).inspect(|answer| {
        assert_eq!(answer.pd().status, Some(status::NO_PREFIX_AVAIL));
    });
    assert!(refused.count() > 5);
}

// Covers SV-305.
#[test]
fn no_refusal_while_other_relationship_awaits_range() {
    let mut wire = shared("fe-a");
    wire.pools.retain(|pool| pool.name != "p1");
    let prefixes = pool(
        "p2",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:a000::", "2001:db8:a000:ff00::"),
        56,
        4,
    );
    wire.pools.push(prefixes);
    wire.relationships[0].pools.retain(|name| name != "p1");
    wire.relationships[1].pools.push("p2".into());
    let mut fx = Fixture::with_hold_limit("fe-a", wire, 64);
    fx.liveness("fe-c", false);
    for n in 0..40 {
        assert!(
            fx.send(pd_solicit_from(n)).is_none(),
            "r1 has no prefixes, r2 no range of them yet"
        );
    }
    assert!(fx.wait(300).is_empty());
    assert_eq!(fx.discarded(Discard::RangesDry), 40);
}

// Covers SV-381.
#[test]
fn only_the_server_of_a_pool_registers_its_addresses() {
    let mut wire = shared("fe-d");
    wire.links[0].register_addresses = true;
    let mut r1 = Fixture::with("fe-a", wire.clone());
    let mut r2 = Fixture::with("fe-c", wire);

    let is_registered = |fx: &mut Fixture, address: &str, duid: &[u8]| {
        let data = [&ip(address).octets()[..], &[0, 0, 1, 0, 0, 0, 2, 0]].concat();
        let message = Msg::bare(msg::ADDR_REG_INFORM)
            .client(duid)
            .opt(opt::IA_ADDR, &data);
        fx.send_on(1, address, 546, MULTICAST, message.as_ref())
            .is_some()
    };

    // The hashes of these clients select both servers, but only `r1` knows its leases.
    r1.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    for n in 0..20 {
        let duid = [0, 4, 9, 9, 0, n];
        let mut by_both =
            |address: &str| [&mut r1, &mut r2].map(|fx| is_registered(fx, address, &duid));
        assert_eq!(by_both("2001:db8:1::1810"), [false, false]);
        assert_eq!(by_both(&format!("2001:db8:1::31{n:02}")), [false, true]);

        let [first, second] = by_both(&format!("2001:db8:1::ab{n:02}"));
        assert_ne!(
            first, second,
            "one server registers an address outside the pools"
        );
    }

    for n in 0..20 {
        let duid = [0, 4, 9, 9, 0, n];
        let prefix = format!("2001:db8:8000:{n:x}00::");
        r1.lease(&format!("{prefix}/56"), &duid, 1, LeaseState::Active);
        assert!(is_registered(&mut r1, &format!("{prefix}7"), &duid));
    }
}

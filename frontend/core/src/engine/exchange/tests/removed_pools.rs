//! PD-14: leases from a removed pool are replaced and left to expire.

use super::fixture::{ADDRESSES, PREFIXES, ip, network, pool, prefix, validated};
use super::{Fixture, Msg};
use crate::codec::Discard;
use leasehold_model::session::{StoreEvent, ToStore};
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::types::{PoolId, Prefix};
use leasehold_proto::v1;

const NEW_ADDRESSES: PoolId = PoolId(8);
const NEW_PREFIXES: PoolId = PoolId(9);

/// The network with both pools replaced.
fn replaced_network() -> v1::Network {
    let mut wire = network();
    wire.version = 2;
    wire.pools = vec![
        pool(
            "a2",
            "lan",
            v1::IaKind::Na,
            ("2001:db8:1::4000", "2001:db8:1::4fff"),
            128,
            8,
        ),
        pool(
            "p2",
            "lan",
            v1::IaKind::Pd,
            ("2001:db8:a000::", "2001:db8:a000:ff00::"),
            56,
            4,
        ),
        pool(
            "p3",
            "lan",
            v1::IaKind::Pd,
            ("2001:db8:b000::", "2001:db8:b00f::"),
            48,
            4,
        ),
    ];
    wire.pools[0].id = NEW_ADDRESSES.0;
    wire.pools[1].id = NEW_PREFIXES.0;
    wire.pools[2].id = 10;
    wire.relationships[0].pools = vec!["a2".into(), "p3".into(), "p2".into()];
    wire
}

fn replace_pools(fx: &mut Fixture, with_ranges: bool) {
    fx.commit();
    fx.event(StoreEvent::Network(validated(replaced_network())));
    if with_ranges {
        for pool in [NEW_ADDRESSES, NEW_PREFIXES, PoolId(10)] {
            fx.grant(pool, 0);
        }
    }
}

/// Assigns an address and a prefix.
fn with_leases(fx: &mut Fixture) -> (String, String) {
    let reply = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    (reply.na().one().to_string(), reply.pd().one().to_string())
}

fn renew(address: &[&str], prefix: &[&str]) -> Msg {
    Msg::renew().na(1, address).pd(1, prefix)
}

/// Returns the replacement lease. Only the old lease may follow it, with a preferred lifetime of zero.
fn successor(leases: &[(Prefix, u32, u32)], old: &str) -> Prefix {
    let [(new, 3000, 4000), rest @ ..] = leases else {
        panic!("{leases:?}")
    };
    assert_ne!(*new, prefix(old));
    assert!(
        rest.is_empty() || matches!(rest, [(other, 0, _)] if *other == prefix(old)),
        "{leases:?}"
    );
    *new
}

// Covers PD-14.
#[test]
fn old_lease_is_replaced_and_left_to_expire() {
    for is_rebind in [false, true] {
        let mut fx = Fixture::new();
        let (address, delegated) = with_leases(&mut fx);
        replace_pools(&mut fx, true);
        fx.wait(1_000_000);
        let message = if is_rebind {
            Msg::rebind()
        } else {
            Msg::renew()
        };
        let reply = fx
            .send(message.na(1, &[&address]).pd(1, &[&delegated]))
            .expect("a Reply");
        for ia in [reply.na(), reply.pd()] {
            assert_eq!(
                (ia.t1, ia.t2, ia.status),
                (1500, 2400, None),
                "SV-336: of the new one"
            );
        }
        assert!(prefix("2001:db8:1::4000/116").contains(successor(&reply.na().leases, &address)));
        let new = successor(&reply.pd().leases, &delegated);
        assert!(
            prefix("2001:db8:a000::/48").contains(new),
            "same length as before, although /48 is listed first: {new}"
        );
    }
}

/// systemd-networkd also drops its prefix when its address expires. T1 shrinks with each renewal, in case a
/// replacement becomes available.
// Covers PD-14.
#[test]
fn an_address_without_a_successor_is_withdrawn_before_it_ends() {
    let mut fx = Fixture::new();
    let (address, delegated) = with_leases(&mut fx);
    let mut wire = network();
    wire.version = 2;
    wire.pools.remove(0);
    wire.pools[0].id = PREFIXES.0;
    wire.relationships[0].pools = vec!["p1".into()];
    fx.commit();
    fx.event(StoreEvent::Network(validated(wire)));

    let mut returned = Vec::new();
    let mut t1 = 1500;
    while returned.last() != Some(&0) {
        fx.wait(u64::from(t1) * 1000);
        let reply = fx.send(renew(&[&address], &[&delegated])).expect("a Reply");
        assert_eq!(reply.pd().lifetimes_of(&delegated), Some((3000, 4000)));
        let (preferred, valid) = reply.na().lifetimes_of(&address).expect("listed");
        assert_eq!(preferred, 0);
        t1 = reply.pd().t1;
        assert!(
            valid == 0 || t1 < valid,
            "it comes back in time: {t1} of {valid} s"
        );
        returned.push(valid);
        fx.commit();
    }

    assert!(
        matches!(returned[..], [2490..=2500, 990..=1000, .., 0]) && returned.len() < 8,
        "{returned:?}"
    );
    assert_eq!(t1, 1500);
}

// Covers PD-14.
#[test]
fn successor_is_stable_and_old_lease_is_never_extended() {
    let mut fx = Fixture::new();
    let (address, delegated) = with_leases(&mut fx);
    replace_pools(&mut fx, true);
    fx.wait(1_000_000);
    let first = fx.send(renew(&[&address], &[&delegated])).expect("a Reply");
    let new = (
        successor(&first.na().leases, &address),
        successor(&first.pd().leases, &delegated),
    );
    // The Reply was lost.
    fx.wait(1000);
    let again = fx.send(renew(&[&address], &[&delegated])).expect("a Reply");
    let returned = (
        successor(&again.na().leases, &address),
        successor(&again.pd().leases, &delegated),
    );
    assert_eq!(returned, new);
    fx.commit();
    // This Reply arrived.
    fx.wait(1_000_000);
    let names = (new.0.to_string(), new.1.to_string());
    let later = fx
        .send(renew(&[&address, &names.0], &[&delegated, &names.1]))
        .expect("a Reply");
    let returned = (
        successor(&later.na().leases, &address),
        successor(&later.pd().leases, &delegated),
    );
    assert_eq!(returned, new);
}

// Covers PD-14.
#[test]
fn restarted_client_gets_lease_from_new_pool() {
    let mut fx = Fixture::new();
    let (address, _) = with_leases(&mut fx);
    replace_pools(&mut fx, true);
    for message in [Msg::solicit(), Msg::request()] {
        let answer = fx.send(message.na(1, &[])).expect("an answer");
        assert!(prefix("2001:db8:1::4000/116").contains(answer.na().one()));
    }
    // A client that requests its old address also gets a new one.
    let reply = fx.send(Msg::request().na(1, &[&address])).expect("a Reply");
    assert!(
        reply
            .na()
            .leases
            .iter()
            .any(|(p, _, _)| prefix("2001:db8:1::4000/116").contains(*p))
    );
}

// Covers PD-14.
#[test]
fn renewal_is_dropped_while_new_pool_awaits_ranges() {
    let mut fx = Fixture::new();
    let (address, delegated) = with_leases(&mut fx);
    replace_pools(&mut fx, false);
    let before = fx.discarded(Discard::RangesDry);
    assert!(
        fx.send_and_wait(renew(&[&address], &[&delegated]))
            .is_none()
    );
    assert_eq!(fx.discarded(Discard::RangesDry), before + 1);
    fx.pool_exhausted(NEW_ADDRESSES);
    fx.pool_exhausted(NEW_PREFIXES);
    fx.pool_exhausted(PoolId(10));
    let reply = fx.send(renew(&[&address], &[&delegated])).expect("a Reply");
    let (preferred, valid) = reply.na().lifetimes_of(&address).expect("listed");
    assert!(preferred == 0 && valid > 3900);
    assert_eq!(
        (reply.na().t1, reply.na().t2, reply.na().status),
        (valid, valid, None),
        "SV-210"
    );
}

// Covers PD-14.
#[test]
fn lease_limit_does_not_block_successor() {
    let mut wire = network();
    wire.limits = Some(v1::Limits {
        leases_per_client: Some(1),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire);
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    let mut wire = replaced_network();
    wire.limits = Some(v1::Limits {
        leases_per_client: Some(1),
        ..v1::Limits::default()
    });
    fx.event(StoreEvent::Network(validated(wire)));
    fx.grant(NEW_ADDRESSES, 0);
    let reply = fx.send(Msg::renew().na(1, &[&leased])).expect("a Reply");
    successor(&reply.na().leases, &leased);
}

// Covers PD-14.
#[test]
fn a_pool_that_comes_back_as_the_same_generation_is_extended_again() {
    let mut fx = Fixture::new();
    let (address, delegated) = with_leases(&mut fx);
    replace_pools(&mut fx, true);
    fx.send(renew(&[&address], &[&delegated])).expect("a Reply");
    fx.commit();
    let mut wire = network();
    wire.version = 3;
    wire.pools[0].id = ADDRESSES.0;
    wire.pools[1].id = PREFIXES.0;
    fx.event(StoreEvent::Network(validated(wire)));
    let reply = fx.send(renew(&[&address], &[&delegated])).expect("a Reply");
    assert_eq!(reply.na().lifetimes_of(&address), Some((3000, 4000)));
    assert_eq!(reply.pd().lifetimes_of(&delegated), Some((3000, 4000)));
}

// Covers R9.
#[test]
fn old_lease_is_released_once_client_stops_listing_it() {
    let mut fx = Fixture::new();
    let (address, delegated) = with_leases(&mut fx);
    replace_pools(&mut fx, true);
    let first = fx.send(renew(&[&address], &[&delegated])).expect("a Reply");
    let new = successor(&first.na().leases, &address).to_string();
    fx.commit();
    fx.wait(60_000);
    fx.send(Msg::renew().na(1, &[&new])).expect("a Reply");
    fx.drain();
    let released = fx.to_store.iter().any(|message| match message {
        ToStore::Batch(batch) => batch.updates.iter().any(|u| {
            u.kind == UpdateKind::Release && u.prefix == Prefix::address(ip(&address).to_bits())
        }),
        _ => false,
    });
    assert!(released);
}

//! `empty_by`: moving the clients of a pool to another.

use super::fixture::{network, pool, prefix, validated};
use super::{Fixture, Msg};
use leasehold_model::session::StoreEvent;
use leasehold_proto::types::PoolId;
use leasehold_proto::v1;

const NEW_POOL: &str = "2001:db8:9000::/48";

/// Adds a second prefix pool, and sets the date of the first.
fn set_date(fx: &mut Fixture, version: u64, empty_by_unix_ms: u64) {
    let mut wire = network();
    wire.version = version;
    wire.pools[1].empty_by_unix_ms = empty_by_unix_ms;
    let bounds = ("2001:db8:9000::", "2001:db8:9000:ff00::");
    wire.pools
        .push(pool("p2", "lan", v1::IaKind::Pd, bounds, 56, 4));
    wire.relationships[0].pools.push("p2".into());
    fx.event(StoreEvent::Network(validated(wire)));
}

/// Returns the prefix of a client that must move at its next message.
fn due_client() -> (Fixture, String) {
    let mut fx = Fixture::new();
    let reply = fx.send(Msg::request().pd(1, &[])).expect("a Reply");
    fx.commit();
    fx.wait(100_000);

    let empty_by_unix_ms = fx.unix_ms() + 3_900_000;
    set_date(&mut fx, 2, empty_by_unix_ms);
    (fx, reply.pd().one().to_string())
}

/// Returns the new prefix.
fn renew_and_move(fx: &mut Fixture, old: &str) -> String {
    let reply = fx.send(Msg::renew().pd(1, &[old])).expect("a Reply");
    assert!(
        matches!(reply.pd().lifetimes_of(old), Some((0, 1..))),
        "{:?}",
        reply.pd()
    );

    let new = reply.pd().leases.iter().find(|lease| lease.1 > 0);
    let new = new.expect("a preferred prefix").0;
    assert!(prefix(NEW_POOL).contains(new));
    new.to_string()
}

#[test]
fn the_old_prefix_is_deprecated_and_a_lost_reply_changes_nothing() {
    let (mut fx, old) = due_client();
    fx.grant(PoolId(3), 0);

    let new = renew_and_move(&mut fx, &old);
    fx.wait(10_000);
    assert_eq!(renew_and_move(&mut fx, &old), new);
}

#[test]
fn a_router_that_reboots_moves_too() {
    let (mut fx, old) = due_client();
    fx.grant(PoolId(3), 0);

    for message in [Msg::solicit(), Msg::request()] {
        let response = fx.send(message.pd(1, &[&old])).expect("a response");
        assert!(prefix(NEW_POOL).contains(response.pd().one()));
    }
}

#[test]
fn a_client_keeps_its_prefix_while_there_is_no_other() {
    let (mut fx, old) = due_client();
    fx.pool_exhausted(PoolId(3));

    let reply = fx.send(Msg::renew().pd(1, &[&old])).expect("a Reply");
    assert_eq!(reply.pd().lifetimes_of(&old), Some((3000, 4000)));
}

#[test]
fn cancelling_spares_the_clients_that_have_not_moved() {
    let (mut fx, old) = due_client();
    fx.grant(PoolId(3), 0);
    set_date(&mut fx, 3, 0);

    let reply = fx.send(Msg::renew().pd(1, &[&old])).expect("a Reply");
    assert_eq!(reply.pd().leases, [(prefix(&old), 3000, 4000)]);
}

#[test]
fn cancelling_does_not_leave_a_client_with_two_prefixes() {
    let (mut fx, old) = due_client();
    fx.grant(PoolId(3), 0);
    let new = renew_and_move(&mut fx, &old);
    fx.commit();
    set_date(&mut fx, 3, 0);
    fx.wait(10_000);

    let reply = fx.send(Msg::renew().pd(1, &[&old, &new])).expect("a Reply");
    assert!(matches!(reply.pd().lifetimes_of(&old), Some((0, _))));
    assert_eq!(reply.pd().lifetimes_of(&new), Some((3000, 4000)));
}

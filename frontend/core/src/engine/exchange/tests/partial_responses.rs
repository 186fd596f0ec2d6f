//! Answers that are withheld because the partner or another server may have a better one.

use super::fixture::{ADDRESSES, OTHER_SERVER_DUID, PREFIXES, network, pool};
use super::{Fixture, Msg};
use leasehold_proto::types::PoolId;
use leasehold_proto::v1;

/// A frontend with ranges only in `pools`.
fn with_ranges(me: &str, wire: v1::Network, pools: &[PoolId]) -> Fixture {
    let mut fx = Fixture::loading(me, wire);
    fx.load_done();
    for pool in pools {
        fx.grant(*pool, 0);
    }
    fx
}

fn more_addresses() -> v1::Pool {
    pool(
        "more",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:11::1000", "2001:db8:11::10ff"),
        128,
        4,
    )
}

// Covers FO-904.
#[test]
fn client_with_zero_elapsed_time_is_eventually_answered() {
    let mut fx = with_ranges("fe-a", network(), &[ADDRESSES]);
    fx.engine.disconnected(fx.now);
    assert!(fx.send(Msg::solicit().na(1, &[]).pd(2, &[])).is_none());
    fx.wait(3000);
    assert!(fx.send(Msg::solicit().na(1, &[]).pd(2, &[])).is_some());
}

// Covers FO-904.
#[test]
fn without_the_store_a_renewal_is_answered_at_once() {
    let mut fx = with_ranges("fe-a", network(), &[ADDRESSES]);
    let address = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one();
    fx.engine.disconnected(fx.now);
    let reply = fx
        .send(Msg::renew().na(1, &[&address.to_string()]).pd(2, &[]))
        .expect("a Reply");
    assert_eq!(reply.na().one(), address);
}

// Covers FO-904.
#[test]
fn partner_does_not_defer_back() {
    let mut fx = with_ranges("fe-b", network(), &[ADDRESSES]);
    fx.engine.disconnected(fx.now);
    assert!(
        fx.send(Msg::solicit().elapsed_ms(1000).na(1, &[]).pd(2, &[]))
            .is_some()
    );
}

// Covers FO-904.
#[test]
fn disconnected_frontend_prefers_partners_reserve_to_later_pool() {
    let mut wire = network();
    wire.pools.push(more_addresses());
    wire.relationships[0].pools.push("more".into());
    let mut fx = with_ranges("fe-a", wire, &[PoolId(3)]);
    fx.engine.disconnected(fx.now);
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    let offer = fx
        .send(Msg::solicit().elapsed_ms(3000).na(1, &[]))
        .expect("the partner has not answered");
    assert!(offer.na().one().to_string().starts_with("2001:db8:11::"));
}

#[test]
fn new_router_gets_relationship_that_can_fill_both_ias() {
    let mut wire = network();
    wire.pools.extend([
        more_addresses(),
        pool(
            "p2",
            "lan",
            v1::IaKind::Pd,
            ("2001:db8:9000::", "2001:db8:9000:ff00::"),
            56,
            4,
        ),
    ]);
    wire.relationships.push(v1::Relationship {
        name: "r2".into(),
        pools: vec!["more".into(), "p2".into()],
        server_duid: OTHER_SERVER_DUID.to_vec(),
        ..wire.relationships[0].clone()
    });
    let mut fx = with_ranges("fe-a", wire, &[ADDRESSES, PoolId(3), PoolId(4)]);
    fx.pool_exhausted(PREFIXES);

    for client in 0..16 {
        let solicit = Msg::bare(1)
            .client(&[0, 3, 0, 1, 9, client])
            .na(1, &[])
            .pd(2, &[]);
        let offer = fx.send(solicit).expect("an Advertise");
        assert_eq!(
            (offer.server_id.as_deref(), offer.pd().leases.len()),
            (Some(OTHER_SERVER_DUID), 1)
        );
    }
}

// Covers FO-904.
#[test]
fn router_is_deferred_again_after_each_restart() {
    let mut fx = with_ranges("fe-a", network(), &[ADDRESSES]);
    fx.engine.disconnected(fx.now);
    for start in 0..3 {
        for ms in [0, 1000] {
            assert!(
                fx.send(
                    Msg::solicit()
                        .xid([1, 0, start])
                        .elapsed_ms(ms)
                        .na(1, &[])
                        .pd(2, &[])
                )
                .is_none()
            );
            fx.wait(1000);
        }
        fx.wait(5000);
    }
}

#[test]
fn partial_offer_reaches_a_client_that_changes_its_transaction_id() {
    let mut fx = with_ranges("fe-a", network(), &[ADDRESSES]);
    fx.engine.disconnected(fx.now);
    let solicit = |xid| Msg::solicit().xid([xid; 3]).na(1, &[]).pd(2, &[]);
    assert!(fx.send(solicit(1)).is_none());
    fx.wait(3000);
    assert!(fx.send(solicit(2)).is_some());
}

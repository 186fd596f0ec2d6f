//! Answers that are held back because the partner, or another server, may have a better one.

use super::lab::{ADDRESSES, OTHER_SERVER_DUID, PREFIXES, network, pool};
use super::{Lab, Msg};
use leasehold_proto::v1;
use leasehold_proto::words::PoolId;

/// A frontend that has ranges of these pools alone.
fn with_ranges(me: &str, wire: v1::Network, pools: &[PoolId]) -> Lab {
    let mut lab = Lab::loading(me, wire);
    lab.load_done();
    pools.iter().for_each(|pool| lab.grant(*pool, 0));
    lab
}

fn more_addresses() -> v1::Pool {
    pool("more", "lan", v1::IaKind::Na, ("2001:db8:11::1000", "2001:db8:11::10ff"), 128, 4)
}

#[test]
fn fo_904_a_client_whose_elapsed_time_stays_zero_is_answered_all_the_same() {
    let mut lab = with_ranges("fe-a", network(), &[ADDRESSES]);
    lab.engine.disconnected(lab.now);
    assert!(lab.send(Msg::solicit().na(1, &[]).pd(2, &[])).is_none());
    lab.wait(3000);
    assert!(lab.send(Msg::solicit().na(1, &[]).pd(2, &[])).is_some());
}

#[test]
fn fo_904_without_the_store_a_renewal_is_answered_at_once() {
    let mut lab = with_ranges("fe-a", network(), &[ADDRESSES]);
    let address = lab.send(Msg::request().na(1, &[])).expect("a Reply").na().one();
    lab.engine.disconnected(lab.now);
    let reply = lab.send(Msg::renew().na(1, &[&address.to_string()]).pd(2, &[])).expect("a Reply");
    assert_eq!(reply.na().one(), address);
}

#[test]
fn fo_904_the_partner_to_which_a_client_was_left_does_not_leave_it_in_turn() {
    let mut lab = with_ranges("fe-b", network(), &[ADDRESSES]);
    lab.engine.disconnected(lab.now);
    assert!(lab.send(Msg::solicit().elapsed_ms(1000).na(1, &[]).pd(2, &[])).is_some());
}

#[test]
fn fo_904_without_the_store_the_partners_reserve_goes_before_a_later_pool() {
    let mut wire = network();
    wire.pools.push(more_addresses());
    wire.relationships[0].pools.push("more".into());
    let mut lab = with_ranges("fe-a", wire, &[PoolId(3)]);
    lab.engine.disconnected(lab.now);
    assert!(lab.send(Msg::solicit().na(1, &[])).is_none());
    let offer = lab.send(Msg::solicit().elapsed_ms(3000).na(1, &[])).expect("the partner has not answered");
    assert!(offer.na().one().to_string().starts_with("2001:db8:11::"));
}

#[test]
fn a_new_router_goes_to_the_server_that_has_both_its_leases() {
    let mut wire = network();
    wire.pools.extend([
        more_addresses(),
        pool("p2", "lan", v1::IaKind::Pd, ("2001:db8:9000::", "2001:db8:9000:ff00::"), 56, 4),
    ]);
    let (name, pools) = ("r2".into(), vec!["more".into(), "p2".into()]);
    wire.relationships.push(v1::Relationship {
        name,
        pools,
        server_duid: OTHER_SERVER_DUID.to_vec(),
        ..wire.relationships[0].clone()
    });
    let mut lab = with_ranges("fe-a", wire, &[ADDRESSES, PoolId(3), PoolId(4)]);
    lab.pool_dry(PREFIXES);
    for client in 0..16 {
        let solicit = Msg::bare(1).client(&[0, 3, 0, 1, 9, client]).na(1, &[]).pd(2, &[]);
        let offer = lab.send(solicit).expect("an Advertise");
        assert_eq!((offer.server_id.as_deref(), offer.pd().leases.len()), (Some(OTHER_SERVER_DUID), 1));
    }
}

#[test]
fn fo_904_a_router_is_left_to_the_partner_at_each_of_its_starts() {
    let mut lab = with_ranges("fe-a", network(), &[ADDRESSES]);
    lab.engine.disconnected(lab.now);
    for start in 0..3 {
        for ms in [0, 1000] {
            assert!(
                lab.send(Msg::solicit().xid([1, 0, start]).elapsed_ms(ms).na(1, &[]).pd(2, &[])).is_none()
            );
            lab.wait(1000);
        }
        lab.wait(5000);
    }
}

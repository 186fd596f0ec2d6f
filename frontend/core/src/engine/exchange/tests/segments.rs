//! `prefix_per_relay`: one link whose relays have their own addresses, and share the prefix pools.

use super::fixture::{network, pool, prefix};
use super::message::DUID;
use super::{Fixture, Msg, relayed};
use crate::codec::Discard;
use crate::codec::wire::{msg, status};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::PoolId;
use leasehold_proto::v1;

const FIRST: &str = "2001:db8:1::1";
const SECOND: &str = "2001:db8:11::1";

fn two_segments() -> Fixture {
    let mut wire = network();
    wire.links[0].prefix_per_relay = true;
    let bounds = ("2001:db8:11::1000", "2001:db8:11::1fff");
    wire.pools
        .push(pool("a2", "lan", v1::IaKind::Na, bounds, 128, 8));
    wire.relationships[0].pools.push("a2".into());

    let mut fx = Fixture::with("fe-a", wire);
    fx.grant(PoolId(3), 0);
    fx
}

#[test]
fn a_router_behind_another_relay_keeps_its_prefix_and_gets_another_address() {
    for (kind, is_connected) in [
        (msg::REBIND, true),
        (msg::REBIND, false),
        (msg::SOLICIT, true),
    ] {
        let mut fx = two_segments();
        let request = relayed(SECOND, &[], Msg::request().na(1, &[]).pd(1, &[]));
        let before = fx.send_relayed(&request).expect("a Reply");
        assert!(prefix("2001:db8:11::/64").contains(before.na().one()));
        fx.commit();
        if !is_connected {
            fx.engine.disconnected(fx.now);
        }

        let address = before.na().one().to_string();
        let delegated = before.pd().one().to_string();
        let message = Msg::of(kind).na(1, &[&address]).pd(1, &[&delegated]);
        let after = fx
            .send_relayed(&relayed(FIRST, &[], message))
            .expect("a response");

        assert_eq!(after.pd().one(), before.pd().one());
        let valid = Vec::from_iter(after.na().leases.iter().filter(|lease| lease.2 > 0));
        assert!(matches!(valid[..], [new] if prefix("2001:db8:1::/64").contains(new.0)));
        assert_eq!(
            after.na().lifetimes_of(&address),
            (kind == msg::REBIND).then_some((0, 0))
        );
    }
}

#[test]
fn an_address_is_confirmed_only_behind_its_own_relay() {
    let mut fx = two_segments();
    for (relay, expected) in [(FIRST, status::SUCCESS), (SECOND, status::NOT_ON_LINK)] {
        let confirm = Msg::of(msg::CONFIRM).na(1, &["2001:db8:1::1234"]);
        let reply = fx
            .send_relayed(&relayed(relay, &[], confirm))
            .expect("a Reply");
        assert_eq!(reply.status, Some(expected));
    }
}

#[test]
fn a_client_without_a_link_address_is_on_no_segment() {
    let mut fx = two_segments();
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert_eq!(fx.discarded(Discard::NoLink), 1);
}

#[test]
fn a_router_that_returns_gets_one_of_the_addresses_that_both_partners_gave_it() {
    let mut fx = two_segments();
    for address in ["2001:db8:1::1001", "2001:db8:1::1f01"] {
        fx.lease(address, DUID, 1, LeaseState::Active);
    }

    let rebind = Msg::rebind().na(1, &["2001:db8:11::1001"]);
    let reply = fx
        .send_relayed(&relayed(FIRST, &[], rebind))
        .expect("a Reply");
    assert_eq!(
        reply.na().leases.iter().filter(|lease| lease.2 > 0).count(),
        1
    );
}

//! Recorded leases that are off-link after renumbering: SV-303, SV-311, SV-332, SV-341. If the old prefix stays on
//! the link, they are left to expire instead (PD-14).

use super::fixture::{network, pool, prefix, validated};
use super::message::DUID;
use super::{Fixture, Msg};
use crate::codec::wire::status;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::PoolId;
use leasehold_proto::v1;

const NEW_ADDRESSES: PoolId = PoolId(8);

/// The network with a new prefix on `lan`.
fn renumbered() -> v1::Network {
    let mut wire = network();
    wire.version = 2;
    wire.links[0].prefixes[0].address = "2001:db8:7::"
        .parse::<std::net::Ipv6Addr>()
        .expect("valid")
        .octets()
        .into();
    wire.links[0].limits = Some(v1::Limits {
        leases_per_client: Some(1),
        ..v1::Limits::default()
    });
    wire.pools = vec![pool(
        "a2",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:7::4000", "2001:db8:7::4fff"),
        128,
        8,
    )];
    wire.pools[0].id = NEW_ADDRESSES.0;
    wire.relationships[0].pools = vec!["a2".into()];
    wire
}

/// Returns a renumbered frontend and an address that it assigned beforehand.
fn with_old_address() -> (Fixture, String) {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    fx.event(StoreEvent::Network(validated(renumbered())));
    fx.grant(NEW_ADDRESSES, 0);
    (fx, leased)
}

// Covers SV-303.
#[test]
fn reply_matches_advertise_after_renumbering() {
    let (mut fx, leased) = with_old_address();
    let offered = fx
        .send(Msg::solicit().na(1, &[&leased]))
        .expect("an Advertise")
        .na()
        .one();
    assert!(
        prefix("2001:db8:7::/64").contains(offered),
        "and nothing of the old prefix: {offered}"
    );
    let reply = fx
        .send(Msg::request().na(1, &[&offered.to_string()]))
        .expect("a Reply");
    assert_eq!(reply.na().one(), offered);
    // SV-311.
    let refusal = fx.send(Msg::request().na(1, &[&leased])).expect("a Reply");
    assert_eq!(refusal.na().status, Some(status::NOT_ON_LINK));
}

// Covers SV-332, SV-341.
#[test]
fn off_link_address_is_withdrawn() {
    let (mut fx, leased) = with_old_address();
    let reply = fx.send(Msg::renew().na(1, &[&leased])).expect("a Reply");
    assert_eq!(reply.na().lifetimes_of(&leased), Some((0, 0)));
    let live: Vec<_> = reply
        .na()
        .leases
        .iter()
        .filter(|(_, _, valid)| *valid > 0)
        .copied()
        .collect();
    assert!(
        live.len() == 1 && prefix("2001:db8:7::/64").contains(live[0].0),
        "{live:?}"
    );
    let (mut fx, leased) = with_old_address();
    let reply = fx.send(Msg::rebind().na(1, &[&leased])).expect("a Reply");
    assert_eq!(reply.na().lifetimes_of(&leased), Some((0, 0)));
}

// Covers SV-344.
#[test]
fn off_link_address_is_not_withdrawn_while_disconnected() {
    let (mut fx, leased) = with_old_address();
    fx.engine.disconnected(fx.now);
    let reply = fx.send(Msg::renew().na(1, &[&leased])).expect("a Reply");
    let (_, valid) = reply.na().lifetimes_of(&leased).expect("listed");
    assert!(valid > 0, "the remaining lifetime");
}

// Covers SV-332, SV-334.
#[test]
fn released_lease_of_removed_pool_is_withdrawn_on_renewal() {
    let mut with_both = renumbered();
    with_both.links[0]
        .prefixes
        .extend(network().links[0].prefixes.clone());
    // SV-344: if the old prefix stays on the link, another server may now own its addresses, and a Rebind goes to all
    // servers.
    for (wire, message, is_withdrawn) in [
        (renumbered(), Msg::renew(), true),
        (with_both.clone(), Msg::renew(), true),
        (renumbered(), Msg::rebind(), true),
        (with_both, Msg::rebind(), false),
    ] {
        let mut fx = Fixture::new();
        let leased = fx
            .send(Msg::request().na(1, &[]))
            .expect("a Reply")
            .na()
            .one()
            .to_string();
        fx.send(Msg::to_server(crate::codec::wire::msg::RELEASE).na(1, &[&leased]))
            .expect("a Reply");
        fx.commit();
        fx.event(StoreEvent::Network(validated(wire)));
        fx.grant(NEW_ADDRESSES, 0);
        fx.lease(&leased, DUID, 1, LeaseState::Free);
        let reply = fx.send(message.na(1, &[&leased])).expect("a Reply");
        assert_eq!(
            reply.na().lifetimes_of(&leased),
            is_withdrawn.then_some((0, 0))
        );
        assert_eq!(
            reply
                .na()
                .leases
                .iter()
                .filter(|(_, _, valid)| *valid > 0)
                .count(),
            1,
            "and a new one"
        );
    }
}

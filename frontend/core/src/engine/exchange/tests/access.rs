//! Access control and rate limits: SEC-01, SEC-04, SEC-05, SEC-10, SEC-13, SV-301.

use super::fixture::{ADDRESSES, CLIENT, MULTICAST, ip, network, prefix};
use super::message::{DUID, OTHER_DUID};
use super::referrals::complete_referrals;
use super::{Fixture, Msg, relayed};
use crate::codec::Discard;
use crate::codec::wire::{msg, opt};
use crate::engine::Interface;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;
use std::sync::Arc;

fn on_link(text: &str) -> v1::Prefix {
    let p = prefix(text);
    v1::Prefix {
        address: p.ip().octets().to_vec(),
        length_bits: u32::from(p.len_bits()),
    }
}

// Covers SEC-04.
#[test]
fn relays_that_are_not_listed_get_no_answer() {
    let mut wire = network();
    wire.relays = vec![on_link("2001:db8:ff::/64")];
    let mut fx = Fixture::with("fe-a", wire);
    let message = relayed("2001:db8:1::1", &[], Msg::solicit().na(1, &[]));
    assert!(
        fx.send_on(3, "2001:db8:ff::1", 547, "2001:db8:ff::2", &message)
            .is_some()
    );
    assert!(
        fx.send_on(3, "2001:db8:fe::1", 547, "2001:db8:ff::2", &message)
            .is_none()
    );
    assert_eq!(fx.discarded(Discard::RelayNotAllowed), 1);
    assert!(
        fx.send(Msg::solicit().na(1, &[])).is_some(),
        "the relay list does not restrict clients"
    );
}

// Covers SEC-05.
#[test]
fn relay_forward_on_client_only_interface_is_dropped() {
    let mut fx = Fixture::new();
    let interface = |index, link: Option<&str>, relays| Interface {
        index,
        name: format!("eth{index}"),
        link: link.map(Into::into),
        relays,
    };
    fx.engine.set_interfaces(vec![
        interface(1, Some("lan"), false),
        interface(2, Some("wan"), true),
        interface(3, None, true),
    ]);
    let message = relayed("2001:db8:1::1", &[], Msg::solicit().na(1, &[]));
    assert!(
        fx.send_on(1, "fe80::66", 547, MULTICAST, &message)
            .is_none()
    );
    assert_eq!(fx.discarded(Discard::RelayNotAllowed), 1);
    assert_eq!(fx.engine.counters().relayed, 0, "not counted as relayed");
    for by in [2, 3] {
        assert!(
            fx.send_on(by, "fe80::66", 547, MULTICAST, &message)
                .is_some(),
            "{by}"
        );
    }
}

// Covers SEC-01.
#[test]
fn client_rate_limit_drops_renewals_last() {
    let mut wire = network();
    wire.limits = Some(v1::Limits {
        messages_per_client: Some(20),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire);
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let solicit = |n: u8| Msg::solicit().xid([0, 1, n]).na(1, &[]);
    let answered = (0..40).filter(|n| fx.send(solicit(*n)).is_some()).count();
    assert_eq!(
        answered, 14,
        "15 of the 20 messages in 20 s, less the Request"
    );
    let renew = |n: u8| Msg::renew().xid([0, 2, n]).na(1, &[&leased]);
    assert_eq!((0..10).filter(|n| fx.send(renew(*n)).is_some()).count(), 5);
    assert_eq!(fx.discarded(Discard::RateLimited), 31);
    let other = Msg::bare(msg::SOLICIT).client(OTHER_DUID).na(1, &[]);
    assert!(fx.send(other).is_some(), "other clients are unaffected");
    fx.wait(1000);
    assert!(fx.send(renew(99)).is_some());
}

// Covers SEC-01.
#[test]
fn spoofed_duid_does_not_rate_limit_real_client() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let solicit = |n: u8| Msg::solicit().xid([0, 1, n]).na(1, &[]);
    let renew = |n: u8| Msg::renew().xid([0, 2, n]).na(1, &[&leased]);
    let port: &[(u16, &[u8])] = &[(opt::INTERFACE_ID, b"1")];
    let other_port: &[(u16, &[u8])] = &[(opt::INTERFACE_ID, b"2")];
    for n in 0..200 {
        // From another address on the link, and from the client's own address behind another port of a relay.
        fx.send_on(1, "fe80::66", 546, MULTICAST, solicit(n).as_ref());
        fx.send_relayed(&relayed("2001:db8:1::1", port, solicit(n)));
    }
    assert!(fx.discarded(Discard::RateLimited) > 300);
    assert!(fx.send(solicit(201)).is_some() && fx.send(renew(202)).is_some());
    assert!(
        fx.send_relayed(&relayed("2001:db8:1::1", other_port, renew(203)))
            .is_some()
    );
    assert!(
        fx.send_relayed(&relayed("2001:db8:1::1", port, solicit(204)))
            .is_none(),
        "the flooding port"
    );
}

// Covers SEC-01.
#[test]
fn port_rate_limit_applies_across_duids() {
    let mut wire = network();
    wire.limits = Some(v1::Limits {
        messages_per_port: Some(40),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire);
    let mut answered = |port: &[u8], link_layer: Option<&[u8]>| {
        (0..100u8)
            .filter(|n| {
                let message = Msg::bare(msg::SOLICIT)
                    .client(&[0, 3, 0, 1, *n, port[0]])
                    .na(1, &[]);
                let mut options = vec![(opt::INTERFACE_ID, port)];
                options.extend(link_layer.map(|address| (opt::CLIENT_LINKLAYER_ADDR, address)));
                fx.send_relayed(&relayed("2001:db8:1::1", &options, message))
                    .is_some()
            })
            .count()
    };
    assert_eq!(answered(b"1", None), 30);
    assert_eq!(answered(b"2", None), 30);
    assert_eq!(answered(b"3", Some(&[0, 1, 2, 0, 0, 0, 0, 9])), 30);
    assert_eq!(
        answered(b"4", Some(&[0, 1, 2, 0, 0, 0, 0, 9])),
        0,
        "the same host at another port"
    );
}

// Covers SEC-01.
#[test]
fn same_port_name_on_different_switches_is_limited_separately() {
    let mut wire = network();
    wire.limits = Some(v1::Limits {
        messages_per_port: Some(40),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire);
    // All access switches use the same port names. The next relay adds the port to which the switch is attached.
    let mut answered = |switch: Option<&[u8]>, port: &[(u16, &[u8])]| {
        (0..100u8)
            .filter(|n| {
                let client = [&[0, 3, 0, 1, *n], switch.unwrap_or_default()].concat();
                let message = Msg::bare(msg::SOLICIT).client(&client).na(1, &[]);
                let switch: Vec<_> = switch
                    .map(|name| (opt::INTERFACE_ID, name))
                    .into_iter()
                    .collect();
                fx.send_relayed(&relayed(
                    "2001:db8:1::1",
                    &switch,
                    relayed("::", port, message),
                ))
                .is_some()
            })
            .count()
    };
    let port: [(u16, &[u8]); 1] = [(opt::INTERFACE_ID, b"ge-0/0/1")];
    assert_eq!(answered(Some(b"switch-1"), &port), 30);
    assert_eq!(answered(Some(b"switch-2"), &port), 30);
    // Without a port ID no limit applies, because all clients on the link would count as one port.
    assert_eq!(answered(None, &[]), 100);
}

// Covers SEC-10, SV-301.
#[test]
fn denied_clients_get_no_answer() {
    let class = |name: &str, drop, duid: &[u8]| v1::Class {
        name: name.into(),
        tests: vec![v1::ClientTest {
            field: v1::ClientField::Duid.into(),
            values: vec![duid.to_vec()],
        }],
        drop,
        ..v1::Class::default()
    };
    let mut dropping = network();
    dropping.classes = vec![class("bad", true, DUID)];
    let mut admitting = network();
    admitting.classes = vec![class("good", false, OTHER_DUID)];
    admitting.links[0].classes = vec!["good".into()];
    for wire in [dropping, admitting] {
        let mut fx = Fixture::with("fe-a", wire);
        fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
        let leased = ["2001:db8:1::1810"];
        let all = [
            Msg::solicit().na(1, &[]),
            Msg::rebind().na(1, &leased),
            Msg::renew().na(1, &leased),
            Msg::request().na(1, &leased),
            Msg::of(msg::CONFIRM).na(1, &leased),
            Msg::of(msg::INFORMATION_REQUEST),
        ];
        let count = all.len() as u64;
        for message in all {
            assert!(fx.send(message).is_none());
        }
        assert_eq!(fx.discarded(Discard::ClientNotAllowed), count);
        assert!(
            fx.send(Msg::bare(msg::SOLICIT).client(OTHER_DUID).na(1, &[]))
                .is_some()
        );
    }
}

// Covers SV-301.
#[test]
fn solicit_without_required_reconfigure_accept_is_dropped() {
    let mut wire = network();
    wire.links[0].require_reconfigure_accept = true;
    let mut fx = Fixture::with("fe-a", wire);
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert_eq!(fx.discarded(Discard::ClientNotAllowed), 1);
    assert!(
        fx.send(Msg::solicit().na(1, &[]).opt(opt::RECONF_ACCEPT, &[]))
            .is_some()
    );
    assert!(
        fx.send(Msg::request().na(1, &[])).is_some(),
        "only Solicits are affected"
    );
}

// Covers SEC-13.
#[test]
fn never_assigns_outside_pools() {
    let mut fx = Fixture::new();
    let outside = [
        "2001:db8:1::1",
        "2001:db8:1::2000",
        "2001:db8:1::fff",
        "2001:db8:2::1001",
    ];
    for (n, hint) in (1u8..).zip(outside) {
        let offered = fx
            .send(Msg::solicit().xid([0, 0, n]).na(1, &[hint]))
            .expect("an Advertise")
            .na()
            .one();
        assert!(
            prefix("2001:db8:1::1000/116").contains(offered),
            "{hint}: {offered}"
        );
    }
    // A lease outside every configured pool.
    let foreign = fx.lease_record(
        prefix("2001:db8:1::9999"),
        ADDRESSES,
        leasehold_proto::types::IaKind::Na,
        DUID,
        1,
        LeaseState::Active,
    );
    fx.event(StoreEvent::Lease(Arc::new(foreign)));
    let reply = fx
        .send(Msg::request().na(1, &["2001:db8:1::9999"]))
        .expect("a Reply");
    let alive: Vec<_> = reply
        .na()
        .leases
        .iter()
        .filter(|(_, preferred, _)| *preferred > 0)
        .collect();
    assert!(
        alive
            .iter()
            .all(|(p, _, _)| prefix("2001:db8:1::1000/116").contains(*p)),
        "{alive:?}"
    );
}

// Covers SV-104, SV-105, SV-133.
#[test]
fn server_duid_is_same_for_all_partners_and_addresses() {
    // Only the IPv6 destination matters, not the link-layer destination.
    for me in ["fe-a", "fe-b"] {
        let mut fx = Fixture::with(me, network());
        let request = Msg::request().na(1, &[]).elapsed_ms(600);
        let reply = fx
            .send_and_wait(request)
            .or_else(|| complete_referrals(&mut fx).pop())
            .expect("a Reply");
        assert_eq!(
            reply.server_id.as_deref(),
            Some(super::fixture::SERVER_DUID),
            "{me}"
        );
        // The DUID is the same on another interface and address.
        fx.engine.set_interfaces(vec![Interface {
            index: 9,
            name: "new0".into(),
            link: Some("lan".into()),
            relays: false,
        }]);
        let again = fx.send_on(
            9,
            "fe80::99",
            546,
            MULTICAST,
            Msg::request().na(1, &[]).elapsed_ms(600).as_ref(),
        );
        assert_eq!(
            again.expect("a Reply").server_id.as_deref(),
            Some(super::fixture::SERVER_DUID)
        );
    }
    assert_ne!(ip(CLIENT), ip("fe80::99"));
}

//! Which interfaces accept relays, and how ignored relays are reported: SEC-04, SEC-05, SV-155.

use super::fixture::{MULTICAST, ip, network, prefix};
use super::message::DUID;
use super::{Fixture, Msg, relayed};
use crate::codec::Discard;
use crate::engine::{IgnoreReason, Interface, RelayRefusal};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{LeaseExtra, LeaseState, RelayData};
use leasehold_proto::v1;
use std::sync::Arc;

const RELAY: &str = "2001:db8:ff::1";
const SERVER: &str = "2001:db8:ff::2";
/// The index of an interface that is not in the node file.
const UNLISTED: u32 = 9;

fn interface(index: u32, link: Option<&str>, relays: bool) -> Interface {
    Interface {
        index,
        name: format!("eth{index}"),
        link: link.map(Into::into),
        relays,
    }
}

fn solicit(link: &str) -> Vec<u8> {
    relayed(link, &[], Msg::solicit().na(1, &[]))
}

fn reasons(fx: &mut Fixture) -> Vec<IgnoreReason> {
    fx.engine
        .take_ignored_relays()
        .into_iter()
        .map(|relay| relay.reason)
        .collect()
}

#[test]
fn a_relay_without_a_link_is_reported_until_it_falls_silent() {
    let mut fx = Fixture::new();
    fx.engine.set_interfaces(Vec::new());
    for number in 0..200 {
        assert!(
            fx.send_on(
                0,
                RELAY,
                547,
                SERVER,
                &solicit(&format!("2001:db8:9{number:03}::1"))
            )
            .is_none()
        );
    }
    let recent = fx.engine.ignored_relays(fx.now);
    let first = IgnoreReason::NoLink {
        link_address: "2001:db8:9000::1".parse().unwrap(),
    };
    assert_eq!((recent.len(), recent[0].reason), (64, first));
    assert_eq!(
        fx.engine
            .ignored_relays(fx.now + std::time::Duration::from_secs(900)),
        []
    );
}

// Covers SEC-05.
#[test]
fn unlisted_interface_refuses_relays() {
    let mut fx = Fixture::new();
    fx.engine
        .set_interfaces(vec![interface(1, Some("lan"), true)]);
    // The relay is not reported until the scan has shown that no existing lease uses it.
    assert!(
        fx.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1"))
            .is_none()
    );
    assert_eq!(reasons(&mut fx), []);
    while fx.engine.scan(fx.now) {}
    for listed in [
        interface(1, Some("lan"), true),
        interface(1, Some("lan"), false),
        interface(0, None, true),
    ] {
        // The last one is listed but does not exist now. That does not open other interfaces.
        fx.engine.set_interfaces(vec![listed]);
        assert!(
            fx.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1"))
                .is_none()
        );
    }
    assert_eq!(fx.discarded(Discard::RelayNotAllowed), 4);
    assert_eq!(
        reasons(&mut fx),
        [IgnoreReason::Refused(RelayRefusal::UnlistedInterface)],
        "reported once"
    );
}

// Covers SEC-05.
#[test]
fn empty_interface_list_accepts_relays_anywhere() {
    let mut fx = Fixture::new();
    fx.engine.set_interfaces(vec![]);
    assert!(
        fx.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1"))
            .is_some()
    );
}

// Covers SEC-04.
#[test]
fn listed_relays_are_accepted_except_on_client_only_interfaces() {
    let mut wire = network();
    let relays = prefix("2001:db8:ff::/64");
    wire.relays = vec![v1::Prefix {
        address: relays.ip().octets().to_vec(),
        length_bits: 64,
    }];
    let mut fx = Fixture::with("fe-a", wire);
    fx.engine.set_interfaces(vec![
        interface(1, Some("lan"), false),
        interface(2, Some("wan"), true),
    ]);
    assert!(
        fx.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1"))
            .is_some()
    );
    assert!(
        fx.send_on(1, RELAY, 547, SERVER, &solicit("2001:db8:1::1"))
            .is_none()
    );
    assert!(
        fx.send_on(
            UNLISTED,
            "2001:db8:fe::1",
            547,
            SERVER,
            &solicit("2001:db8:1::1")
        )
        .is_none()
    );
    assert_eq!(
        reasons(&mut fx),
        [
            IgnoreReason::Refused(RelayRefusal::ClientsOnly),
            IgnoreReason::Refused(RelayRefusal::UnlistedRelay)
        ]
    );
}

// Covers SEC-05.
#[test]
fn relay_with_existing_leases_is_still_accepted() {
    let mut fx = Fixture::new();
    fx.engine
        .set_interfaces(vec![interface(1, Some("lan"), false)]);
    let mut lease = fx.lease_record(
        prefix("2001:db8:1::1810"),
        super::fixture::ADDRESSES,
        leasehold_proto::types::IaKind::Na,
        DUID,
        1,
        LeaseState::Active,
    );
    let relay_source = Some((ip(RELAY), 547));
    let relay = RelayData {
        peer_address: 1.into(),
        relay_chain: &[],
        relay_source,
    };
    lease.extra = Some(LeaseExtra::new(Some(relay), false, None));
    fx.event(StoreEvent::Lease(Arc::new(lease)));
    while fx.engine.scan(fx.now) {}
    let renew = relayed(
        "2001:db8:1::1",
        &[],
        Msg::renew().na(1, &["2001:db8:1::1810"]),
    );
    assert!(fx.send_on(UNLISTED, RELAY, 547, SERVER, &renew).is_some());
    assert!(
        fx.send_on(UNLISTED, "2001:db8:ff::9", 547, SERVER, &renew)
            .is_none(),
        "a new one is not"
    );
}

// Covers SV-155.
#[test]
fn unknown_link_address_is_reported_once() {
    let mut fx = Fixture::new();
    for _ in 0..3 {
        assert!(
            fx.send_relayed(&relayed("::", &[], solicit("2001:db8:3::1")))
                .is_none()
        );
        assert!(fx.send_relayed(&solicit("2001:db8:4::1")).is_none());
    }
    let no_link = |text| IgnoreReason::NoLink {
        link_address: ip(text),
    };
    assert_eq!(
        reasons(&mut fx),
        [no_link("2001:db8:3::1"), no_link("2001:db8:4::1")]
    );
    assert!(reasons(&mut fx).is_empty());
    // A new configuration causes the relay to be reported again.
    let mut wire = network();
    wire.version = 2;
    fx.event(StoreEvent::Network(super::fixture::validated(wire)));
    assert!(fx.send_relayed(&solicit("2001:db8:4::1")).is_none());
    assert_eq!(reasons(&mut fx), [no_link("2001:db8:4::1")]);
}

// Covers SEC-06.
#[test]
fn relay_reports_are_bounded() {
    let mut fx = Fixture::new();
    fx.engine
        .set_interfaces(vec![interface(1, Some("lan"), false)]);
    for n in 0..2000 {
        fx.send_on(
            1,
            &format!("fe80::{n:x}"),
            547,
            MULTICAST,
            &solicit("2001:db8:1::1"),
        );
    }
    assert_eq!(reasons(&mut fx).len(), 64);
    assert_eq!(fx.discarded(Discard::RelayNotAllowed), 2000);
}

// Covers SEC-05.
#[test]
fn warns_of_relay_spoofing_unless_relay_list_prevents_it() {
    let mut fx = Fixture::new();
    let open = |fx: &Fixture| fx.engine.interfaces_open_to_clients();
    fx.engine.set_interfaces(vec![
        interface(1, Some("lan"), true),
        interface(2, Some("wan"), false),
        interface(3, None, true),
    ]);
    assert_eq!(open(&fx), ["eth1"]);
    assert!(fx.engine.survival_budget(fx.now).warnings[0].contains("interface eth1"));

    for (allowed, is_open) in [
        ("2001:db8:ff::/64", false),
        ("2001:db8:1::/48", true),
        ("fe80::/64", true),
    ] {
        let mut wire = network();
        let allowed = prefix(allowed);
        wire.relays = vec![v1::Prefix {
            address: allowed.ip().octets().to_vec(),
            length_bits: allowed.len_bits().into(),
        }];
        fx.event(StoreEvent::Network(super::fixture::validated(wire)));
        assert_eq!(!open(&fx).is_empty(), is_open, "{allowed}");
    }
}

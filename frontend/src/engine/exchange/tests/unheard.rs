//! On which interfaces relays are accepted, and what is reported of relays that get no answer: SEC-04, SEC-05, SV-155.

use super::lab::{MULTICAST, ip, network, prefix};
use super::message::DUID;
use super::{Lab, Msg, relayed};
use crate::codec::Discard;
use crate::engine::{Interface, RelayRefusal, Unheard};
use leasehold_proto::lease::{LeaseExtra, LeaseState, RelayData};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::v1;
use std::sync::Arc;

const RELAY: &str = "2001:db8:ff::1";
const SERVER: &str = "2001:db8:ff::2";
/// The index of an interface that no frontend's file lists.
const UNLISTED: u32 = 9;

fn interface(index: u32, link: Option<&str>, relays: bool) -> Interface {
    Interface { index, name: format!("eth{index}"), link: link.map(Into::into), relays }
}

fn solicit(link: &str) -> Vec<u8> {
    relayed(link, &[], Msg::solicit().na(1, &[]))
}

fn reasons(lab: &mut Lab) -> Vec<Unheard> {
    lab.engine.take_unheard_relays().into_iter().map(|unheard| unheard.why).collect()
}

#[test]
fn sec_05_an_interface_that_is_not_listed_hears_no_relay() {
    let mut lab = Lab::new();
    lab.engine.set_interfaces(vec![interface(1, Some("lan"), true)]);
    // Until all records were searched, clients may have leases through this relay. So it is not reported yet.
    assert!(lab.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1")).is_none());
    assert_eq!(reasons(&mut lab), []);
    while lab.engine.survey(lab.now) {}
    for listed in
        [interface(1, Some("lan"), true), interface(1, Some("lan"), false), interface(0, None, true)]
    {
        // The last one is listed but does not exist now. That does not open other interfaces.
        lab.engine.set_interfaces(vec![listed]);
        assert!(lab.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1")).is_none());
    }
    assert_eq!(lab.discarded(Discard::RelayNotAllowed), 4);
    assert_eq!(reasons(&mut lab), [Unheard::Refused(RelayRefusal::NotListed)], "told once");
}

#[test]
fn sec_05_a_file_without_interfaces_serves_relays_by_whatever_way_they_come() {
    let mut lab = Lab::new();
    lab.engine.set_interfaces(vec![]);
    assert!(lab.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1")).is_some());
}

#[test]
fn sec_04_relays_that_the_network_file_names_are_heard_by_any_interface_but_one_for_clients() {
    let mut wire = network();
    let relays = prefix("2001:db8:ff::/64");
    wire.relays = vec![v1::Prefix { address: relays.ip().octets().to_vec(), length_bits: 64 }];
    let mut lab = Lab::with("fe-a", wire);
    lab.engine.set_interfaces(vec![interface(1, Some("lan"), false), interface(2, Some("wan"), true)]);
    assert!(lab.send_on(UNLISTED, RELAY, 547, SERVER, &solicit("2001:db8:1::1")).is_some());
    assert!(lab.send_on(1, RELAY, 547, SERVER, &solicit("2001:db8:1::1")).is_none());
    assert!(lab.send_on(UNLISTED, "2001:db8:fe::1", 547, SERVER, &solicit("2001:db8:1::1")).is_none());
    assert_eq!(
        reasons(&mut lab),
        [Unheard::Refused(RelayRefusal::ClientsAlone), Unheard::Refused(RelayRefusal::NotNamed)]
    );
}

#[test]
fn sec_05_a_relay_through_which_clients_have_leases_goes_on_being_heard() {
    let mut lab = Lab::new();
    lab.engine.set_interfaces(vec![interface(1, Some("lan"), false)]);
    let mut lease = lab.lease_record(
        prefix("2001:db8:1::1810"),
        super::lab::ADDRESSES,
        leasehold_proto::words::IaKind::Na,
        DUID,
        1,
        LeaseState::Active,
    );
    let relay_source = Some((ip(RELAY), 547));
    let relay = RelayData { peer_address: 1.into(), relay_chain: &[], relay_source };
    lease.extra = Some(LeaseExtra::new(Some(relay), false, None));
    lab.event(StoreEvent::Lease(Arc::new(lease)));
    while lab.engine.survey(lab.now) {}
    let renew = relayed("2001:db8:1::1", &[], Msg::renew().na(1, &["2001:db8:1::1810"]));
    assert!(lab.send_on(UNLISTED, RELAY, 547, SERVER, &renew).is_some());
    assert!(lab.send_on(UNLISTED, "2001:db8:ff::9", 547, SERVER, &renew).is_none(), "a new one is not");
}

#[test]
fn sv_155_a_relay_of_a_link_that_is_not_configured_is_told_once_with_its_link_address() {
    let mut lab = Lab::new();
    for _ in 0..3 {
        assert!(lab.send_relayed(&relayed("::", &[], solicit("2001:db8:3::1"))).is_none());
        assert!(lab.send_relayed(&solicit("2001:db8:4::1")).is_none());
    }
    let no_link = |text| Unheard::NoLink { link_address: ip(text) };
    assert_eq!(reasons(&mut lab), [no_link("2001:db8:3::1"), no_link("2001:db8:4::1")]);
    assert!(reasons(&mut lab).is_empty());
    // Under another configuration a relay is reported again.
    let mut wire = network();
    wire.version = 2;
    lab.event(StoreEvent::Network(super::lab::checked(wire)));
    assert!(lab.send_relayed(&solicit("2001:db8:4::1")).is_none());
    assert_eq!(reasons(&mut lab), [no_link("2001:db8:4::1")]);
}

#[test]
fn sec_06_a_flood_of_relays_is_told_of_in_a_bounded_number_of_lines() {
    let mut lab = Lab::new();
    lab.engine.set_interfaces(vec![interface(1, Some("lan"), false)]);
    for n in 0..2000 {
        lab.send_on(1, &format!("fe80::{n:x}"), 547, MULTICAST, &solicit("2001:db8:1::1"));
    }
    assert_eq!(reasons(&mut lab).len(), 64);
    assert_eq!(lab.discarded(Discard::RelayNotAllowed), 2000);
}

#[test]
fn sec_05_interfaces_on_which_clients_can_play_relay_are_known_and_a_list_of_relays_closes_them() {
    let mut lab = Lab::new();
    let open = |lab: &Lab| lab.engine.interfaces_open_to_clients();
    lab.engine.set_interfaces(vec![
        interface(1, Some("lan"), true),
        interface(2, Some("wan"), false),
        interface(3, None, true),
    ]);
    assert_eq!(open(&lab), ["eth1"]);
    assert!(lab.engine.survival_budget(lab.now).warnings[0].contains("interface eth1"));
    for (named, is_open) in [("2001:db8:ff::/64", false), ("2001:db8:1::/48", true), ("fe80::/64", true)] {
        let (mut wire, named) = (network(), prefix(named));
        wire.relays =
            vec![v1::Prefix { address: named.ip().octets().to_vec(), length_bits: named.len_bits().into() }];
        lab.event(StoreEvent::Network(super::lab::checked(wire)));
        assert_eq!(!open(&lab).is_empty(), is_open, "{named}");
    }
}

//! Link selection: SV-151 to SV-155. The DNS server in the answer reveals the link, because `wan` has its own.

use super::fixture::{CLIENT, MULTICAST, ip, network};
use super::message::Response;
use super::{Fixture, Msg, relayed};
use crate::codec::Discard;
use crate::codec::wire::{msg, opt};
use crate::engine::Interface;

fn info_request() -> Msg {
    Msg::bare(msg::INFORMATION_REQUEST).oro(&[opt::DNS_SERVERS])
}

fn is_wan(answer: Option<Response>) -> Option<bool> {
    let servers = answer?
        .option(opt::DNS_SERVERS)
        .expect("asked for")
        .to_vec();
    Some(servers == ip("2001:db8::99").octets())
}

// Covers SV-151.
#[test]
fn direct_messages_come_from_the_receiving_interfaces_link() {
    let mut fx = Fixture::new();
    assert_eq!(
        is_wan(fx.send_on(1, CLIENT, 546, MULTICAST, info_request().as_ref())),
        Some(false)
    );
    assert_eq!(
        is_wan(fx.send_on(2, CLIENT, 546, MULTICAST, info_request().as_ref())),
        Some(true)
    );
    assert_eq!(
        is_wan(fx.send_on(3, CLIENT, 546, MULTICAST, info_request().as_ref())),
        None
    );
    assert_eq!(fx.discarded(Discard::NoLink), 1, "SV-155");
}

// Covers SV-151.
#[test]
fn source_address_does_not_select_link() {
    let mut fx = Fixture::new();
    // An address of another link, of this link, and of no link.
    for source in ["2001:db8:2::9", "2001:db8:1::9", "2001:db8:77::9"] {
        assert_eq!(
            is_wan(fx.send_on(1, source, 546, MULTICAST, info_request().as_ref())),
            Some(false),
            "{source}"
        );
    }
    assert_eq!(
        is_wan(fx.send_on(3, "2001:db8:2::9", 546, MULTICAST, info_request().as_ref())),
        None,
        "the interface has no link, and the source is ignored"
    );
    assert_eq!(
        is_wan(fx.send_on(
            1,
            "2001:db8:2::9",
            546,
            "ff05::1:3",
            info_request().as_ref()
        )),
        None,
        "site-scoped multicast may come from another link"
    );
    assert_eq!(fx.discarded(Discard::NoLink), 2);
}

// Covers SV-151.
#[test]
fn a_host_of_one_link_can_neither_release_nor_take_leases_of_another() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one();
    fx.commit();
    fx.to_store.clear();

    let lan_source = "2001:db8:1::9";
    let address = leased.ip().to_string();
    // `wan` has no pool, so any lease that the host gets there would be from `lan`.
    let released = Msg::to_server(msg::RELEASE).na(1, &[&address]);
    fx.send_on(2, lan_source, 546, MULTICAST, released.as_ref());
    assert!(
        fx.send_on(
            2,
            lan_source,
            546,
            MULTICAST,
            Msg::solicit().na(1, &[]).as_ref()
        )
        .is_none_or(|answer| { answer.ias.iter().all(|ia| ia.leases.is_empty()) })
    );

    fx.drain();
    let reported = fx.to_store.iter().any(|message| {
        matches!(message, leasehold_model::session::ToStore::Batch(batch) if !batch.updates.is_empty())
    });
    assert!(!reported, "nothing has changed");
}

// Covers SV-152.
#[test]
fn innermost_nonzero_link_address_wins() {
    let mut fx = Fixture::new();
    let lan = |inner: Vec<u8>| relayed("2001:db8:1::1", &[], inner);
    let wan = |inner: Vec<u8>| relayed("2001:db8:2::1", &[], inner);
    let bridge = |inner: Vec<u8>| relayed("::", &[], inner);
    let plain = || info_request().as_ref().to_vec();
    assert_eq!(is_wan(fx.send_relayed(&lan(wan(plain())))), Some(true));
    assert_eq!(is_wan(fx.send_relayed(&wan(lan(plain())))), Some(false));
    assert_eq!(is_wan(fx.send_relayed(&wan(bridge(plain())))), Some(true));
    assert_eq!(
        is_wan(fx.send_relayed(&bridge(wan(bridge(plain()))))),
        Some(true)
    );
}

// Covers SV-152.
#[test]
fn zero_link_addresses_select_receiving_interface() {
    let mut fx = Fixture::new();
    let bridged = relayed("::", &[], info_request());
    assert_eq!(
        is_wan(fx.send_on(2, "fe80::1d", 547, MULTICAST, &bridged)),
        Some(true)
    );
    assert_eq!(
        is_wan(fx.send_relayed(&bridged)),
        None,
        "the interface has no link"
    );
}

// Covers SV-153.
#[test]
fn an_interface_id_selects_where_the_address_cannot() {
    let mut fx = Fixture::new();
    let by_id =
        |address: &str, id: &[u8]| relayed(address, &[(opt::INTERFACE_ID, id)], info_request());
    assert_eq!(is_wan(fx.send_relayed(&by_id("::", b"port-7"))), Some(true));
    assert_eq!(
        is_wan(fx.send_relayed(&by_id("fe80::1", b"port-7"))),
        Some(true)
    );
    assert_eq!(
        is_wan(fx.send_relayed(&by_id("2001:db8:1::1", b"port-7"))),
        Some(false)
    );
    assert_eq!(
        is_wan(fx.send_relayed(&by_id("fe80::1", b"port-8"))),
        None,
        "link-local only by configuration"
    );
}

// Covers SV-154.
#[test]
fn any_prefix_of_a_link_selects_it() {
    let mut fx = Fixture::new();
    for address in ["2001:db8:1::1", "2001:db8:11:0:ffff::1"] {
        assert_eq!(
            is_wan(fx.send_relayed(&relayed(address, &[], info_request()))),
            Some(false)
        );
    }
    assert_eq!(
        is_wan(fx.send_relayed(&relayed("2001:db8:3::1", &[], info_request()))),
        None
    );
}

#[test]
fn an_interface_that_appears_later_or_changes_its_index_is_served() {
    let mut fx = Fixture::with("fe-a", network());
    let eth = |index| {
        vec![Interface {
            index,
            name: "eth9".into(),
            link: Some("wan".into()),
            relays: false,
        }]
    };
    fx.engine.set_interfaces(eth(9));
    assert_eq!(
        is_wan(fx.send_on(9, CLIENT, 546, MULTICAST, info_request().as_ref())),
        Some(true)
    );
    assert_eq!(
        is_wan(fx.send_on(1, CLIENT, 546, MULTICAST, info_request().as_ref())),
        None
    );
    fx.engine.set_interfaces(eth(12));
    assert_eq!(
        is_wan(fx.send_on(12, CLIENT, 546, MULTICAST, info_request().as_ref())),
        Some(true)
    );
    fx.engine.set_interfaces(vec![Interface {
        index: 1,
        name: "x".into(),
        link: Some("wam".into()),
        relays: false,
    }]);
    let warnings = fx.engine.survival_budget(fx.now).warnings;
    assert!(
        warnings[0].contains("interface x are not being served")
            && warnings[0]
                .ends_with("`wam`, but the network file has no such [[link]]; did you mean `wan`?"),
        "{warnings:?}"
    );
}

//! Client classes (SV-157), link selectors (SV-153) and class-restricted pools.

use super::fixture::{ip, network, options, pool, prefix};
use super::message::DUID;
use super::{Fixture, Msg, relayed};
use crate::codec::wire::{msg, opt, status};
use leasehold_proto::v1;

const SERVERS: &str = "2001:db8::c1";

/// A network in which members of one class get a different DNS server.
fn network_with_class(field: v1::ClientField, value: &[u8]) -> v1::Network {
    let mut wire = network();
    wire.classes = vec![v1::Class {
        name: "c".into(),
        tests: vec![v1::ClientTest {
            field: field.into(),
            // Unsorted.
            values: vec![
                vec![0xff; value.len()],
                value.to_vec(),
                vec![1; value.len()],
            ],
        }],
        options: options(&[(23, &ip(SERVERS).octets())]),
        ..v1::Class::default()
    }];
    wire
}

fn is_member(wire: &v1::Network, bytes: &[u8], is_relayed: bool) -> bool {
    let mut fx = Fixture::with("fe-a", wire.clone());
    let answer = if is_relayed {
        fx.send_relayed(bytes)
    } else {
        fx.send(bytes)
    };
    answer.expect("an answer").option(opt::DNS_SERVERS) == Some(ip(SERVERS).octets().as_slice())
}

fn info_request() -> Msg {
    Msg::of(msg::INFORMATION_REQUEST).oro(&[opt::DNS_SERVERS])
}

// Covers SV-157.
#[test]
fn fields_of_the_client_match_byte_for_byte() {
    use v1::ClientField::{Architecture, Duid, UserClass, VendorClass};
    let vendor = [&[0, 0, 0, 9][..], b"box"].concat();
    let vendor_class = |enterprise: u8, items: &[&[u8]]| {
        let mut data = vec![0, 0, 0, enterprise];
        for item in items {
            data.extend(u16::try_from(item.len()).expect("short").to_be_bytes());
            data.extend(*item);
        }
        info_request().opt(opt::VENDOR_CLASS, &data)
    };
    let cases: Vec<(v1::ClientField, &[u8], Msg, bool)> = vec![
        (Duid, DUID, info_request(), true),
        (Duid, &DUID[1..], info_request(), false),
        (
            UserClass,
            b"phone",
            info_request().opt(15, b"\0\x03abc\0\x05phone"),
            true,
        ),
        (
            UserClass,
            b"phone",
            info_request().opt(15, b"\0\x05phon\xe5"),
            false,
        ),
        (
            UserClass,
            b"phone",
            info_request().opt(15, b"\0\x06phones"),
            false,
        ),
        (
            Architecture,
            &[0, 7],
            info_request().opt(61, &[0, 0, 0, 7]),
            true,
        ),
        (
            Architecture,
            &[0, 7],
            info_request().opt(61, &[0, 0, 7, 0]),
            false,
        ),
        (VendorClass, &vendor, vendor_class(9, &[b"x", b"box"]), true),
        (VendorClass, &vendor, vendor_class(8, &[b"box"]), false),
        (VendorClass, &vendor, vendor_class(9, &[b"boxes"]), false),
    ];
    for (n, (field, value, message, expected)) in cases.into_iter().enumerate() {
        assert_eq!(
            is_member(&network_with_class(field, value), message.as_ref(), false),
            expected,
            "case {n}"
        );
    }
}

// Covers SV-156, SV-157.
#[test]
fn relay_fields_match_and_innermost_relay_wins() {
    use v1::ClientField::{InterfaceId, LinkLayer, Relay, RelayId, RemoteId, SubscriberId};
    let remote = [&[0, 0, 0, 9][..], b"r1"].concat();
    let mac: &[u8] = &[0, 1, 2, 0, 0, 0, 0, 9];
    let cases: Vec<(v1::ClientField, u16, &[u8])> = vec![
        (InterfaceId, opt::INTERFACE_ID, b"port 1"),
        (RemoteId, opt::REMOTE_ID, &remote),
        (SubscriberId, opt::SUBSCRIBER_ID, b"me"),
        (RelayId, opt::RELAY_ID, &[0, 2, 0, 0, 0, 9, 7]),
        (LinkLayer, opt::CLIENT_LINKLAYER_ADDR, mac),
    ];
    for (field, code, value) in cases {
        let wire = network_with_class(field, value);
        let inner = relayed("2001:db8:1::1", &[(code, value)], info_request());
        assert!(is_member(&wire, &inner, true), "{code}");
        let other = [value, b"x"].concat();
        assert!(
            !is_member(
                &wire,
                &relayed("2001:db8:1::1", &[(code, &other)], info_request()),
                true
            ),
            "{code}"
        );
        // The inner and outer relays disagree.
        let both = relayed(
            "::",
            &[(code, value)],
            relayed("2001:db8:1::1", &[(code, &other)], info_request()),
        );
        assert!(!is_member(&wire, &both, true), "{code}");
        let outer_alone = relayed(
            "::",
            &[(code, value)],
            relayed("2001:db8:1::1", &[], info_request()),
        );
        assert_eq!(
            is_member(&wire, &outer_alone, true),
            field != LinkLayer,
            "SV-156: {code}"
        );
        assert!(
            !is_member(&wire, info_request().opt(code, value).as_ref(), false),
            "ignored from a client: {code}"
        );
    }
    let wire = network_with_class(Relay, &ip("2001:db8:ff::1").octets());
    assert!(is_member(
        &wire,
        &relayed("2001:db8:1::1", &[], info_request()),
        true
    ));
}

// Covers SV-157.
#[test]
fn all_tests_of_a_class_must_hold() {
    let mut wire = network_with_class(v1::ClientField::Duid, DUID);
    let phone = v1::ClientTest {
        field: v1::ClientField::UserClass.into(),
        values: vec![b"phone".to_vec()],
    };
    wire.classes[0].tests.push(phone);
    assert!(!is_member(&wire, info_request().as_ref(), false));
    assert!(is_member(
        &wire,
        info_request().opt(15, b"\0\x05phone").as_ref(),
        false
    ));
}

// Covers SV-157.
#[test]
fn class_pool_assigns_only_to_members_but_renews_former_members() {
    let mut wire = network_with_class(v1::ClientField::UserClass, b"phone");
    wire.pools[0].classes = vec!["c".into()];
    let phone = |message: Msg| message.opt(15, b"\0\x05phone");
    let mut fx = Fixture::with("fe-a", wire);
    let refused = fx.send(Msg::request().na(1, &[])).expect("a Reply");
    assert_eq!(refused.na().status, Some(status::NO_ADDRS_AVAIL));
    let leased = fx
        .send(phone(Msg::request().na(1, &[])))
        .expect("a Reply")
        .na()
        .one();
    let renewed = fx
        .send(Msg::renew().na(1, &[&leased.to_string()]))
        .expect("a Reply");
    assert_eq!(
        renewed.na().one(),
        leased,
        "no longer a member, it keeps its lease"
    );
}

// Covers SV-157.
#[test]
fn class_selects_pool() {
    let mut wire = network_with_class(v1::ClientField::UserClass, b"phone");
    wire.pools.push(pool(
        "a2",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::8000", "2001:db8:1::8fff"),
        128,
        8,
    ));
    wire.pools[0].classes = vec!["c".into()];
    wire.relationships[0].pools.push("a2".into());
    let mut fx = Fixture::with("fe-a", wire);
    fx.grant(leasehold_proto::types::PoolId(3), 0);
    let plain = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one();
    assert!(prefix("2001:db8:1::8000/116").contains(plain));
    let phone = fx
        .send(Msg::request().na(2, &[]).opt(15, b"\0\x05phone"))
        .expect("a Reply")
        .na()
        .one();
    assert!(prefix("2001:db8:1::1000/116").contains(phone));
}

// Covers SV-153.
#[test]
fn selector_must_match_relay_and_all_fields() {
    let mut wire = network();
    wire.links[1].selectors = vec![v1::LinkSelector {
        relay: ip("2001:db8:ff::1").octets().to_vec(),
        interface_id: b"port-7".to_vec(),
        remote_id: b"\0\0\0\x09r".to_vec(),
        ..v1::LinkSelector::default()
    }];
    let mut fx = Fixture::with("fe-a", wire);
    let options: [(u16, &[u8]); 2] = [
        (opt::INTERFACE_ID, b"port-7"),
        (opt::REMOTE_ID, b"\0\0\0\x09r"),
    ];
    let all = relayed("::", &options, info_request());
    let is_wan = |fx: &mut Fixture, source: &str, bytes: &[u8]| {
        let answer = fx.send_on(3, source, 547, "2001:db8:ff::2", bytes)?;
        Some(answer.option(opt::DNS_SERVERS)? == ip("2001:db8::99").octets())
    };
    assert_eq!(is_wan(&mut fx, "2001:db8:ff::1", &all), Some(true));
    assert_eq!(
        is_wan(&mut fx, "2001:db8:ff::9", &all),
        None,
        "another relay's port 7"
    );
    assert_eq!(
        is_wan(
            &mut fx,
            "2001:db8:ff::1",
            &relayed("::", &options[..1], info_request())
        ),
        None
    );
    // Behind another relay, the peer-address of the outer level shows which relay it is.
    let mut behind = relayed("::", &[], all);
    behind[18..34].copy_from_slice(&ip("2001:db8:ff::1").octets());
    assert_eq!(is_wan(&mut fx, "2001:db8:ff::9", &behind), Some(true));
    let known = relayed("2001:db8:1::1", &options, info_request());
    assert_eq!(
        is_wan(&mut fx, "2001:db8:ff::1", &known),
        Some(false),
        "SV-152: a link-address goes first"
    );
}

/// Quarantine pools for one class, an address pool for another class, and a prefix pool for all clients.
fn quarantine() -> v1::Network {
    let mut wire = network_with_class(v1::ClientField::UserClass, b"new");
    wire.classes.push(v1::Class {
        name: "known".into(),
        ..wire.classes[0].clone()
    });
    wire.classes[1].tests[0].values = vec![b"known".to_vec()];
    wire.pools[0].classes = vec!["c".into()];
    wire.pools[1].classes = vec!["c".into()];
    wire.pools.push(pool(
        "a2",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::8000", "2001:db8:1::8fff"),
        128,
        8,
    ));
    wire.pools.push(pool(
        "p2",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:a000::", "2001:db8:a000:ff00::"),
        56,
        4,
    ));
    wire.pools[2].classes = vec!["known".into()];
    wire.relationships[0]
        .pools
        .extend(["a2".into(), "p2".into()]);
    wire
}

fn with_user_class(class: &str, message: Msg) -> Msg {
    let mut data = vec![0, u8::try_from(class.len()).expect("short")];
    data.extend(class.as_bytes());
    message.opt(opt::USER_CLASS, &data)
}

/// A client with an address and a prefix from the quarantine pools.
fn in_quarantine(with_ranges: bool) -> (Fixture, String, String) {
    let mut fx = Fixture::with("fe-a", quarantine());
    if with_ranges {
        fx.grant(leasehold_proto::types::PoolId(3), 0);
        fx.grant(leasehold_proto::types::PoolId(4), 0);
    }
    let reply = fx
        .send(with_user_class("new", Msg::request().na(1, &[]).pd(1, &[])))
        .expect("a Reply");
    fx.commit();
    (
        fx,
        reply.na().one().to_string(),
        reply.pd().one().to_string(),
    )
}

// Covers SV-157.
#[test]
fn former_class_member_is_moved_at_renewal() {
    for renew in [Msg::renew, Msg::rebind] {
        let (mut fx, address, delegated) = in_quarantine(true);
        let renewal = |class: &str, address: &[&str], delegated: &[&str]| {
            with_user_class(class, renew().na(1, address).pd(1, delegated))
        };
        let stays = fx
            .send(renewal("new", &[&address], &[&delegated]))
            .expect("a Reply");
        assert_eq!(stays.na().one().to_string(), address, "still a member");

        let reply = fx
            .send(renewal("known", &[&address], &[&delegated]))
            .expect("a Reply");
        let mut new = Vec::new();
        for (ia, old, pool) in [
            (reply.na(), &address, "2001:db8:1::8000/116"),
            (reply.pd(), &delegated, "2001:db8:a000::/48"),
        ] {
            assert_eq!(ia.lifetimes_of(old), Some((0, 0)));
            let live: Vec<_> = ia
                .leases
                .iter()
                .filter(|(_, _, valid)| *valid > 0)
                .collect();
            assert_eq!(
                (live.len(), live[0].1, live[0].2, ia.t1),
                (1, 3000, 4000, 1500)
            );
            assert!(prefix(pool).contains(live[0].0));
            new.push(live[0].0.to_string());
        }
        // The Reply is lost and the client retransmits. The old lease is not released yet.
        let again = fx
            .send(renewal("known", &[&address], &[&delegated]))
            .expect("a Reply");
        assert!(
            again
                .na()
                .lifetimes_of(&new[0])
                .is_some_and(|(_, valid)| valid > 0)
        );
        assert!(!is_released(&mut fx, &address));
        fx.commit();
        fx.wait(60_000);
        // This Reply arrives. Leases that the client no longer lists are released (R9).
        let later = fx
            .send(renewal("known", &[&new[0]], &[&new[1]]))
            .expect("a Reply");
        assert_eq!(
            (later.na().one().to_string(), later.pd().one().to_string()),
            (new[0].clone(), new[1].clone())
        );
        assert!(is_released(&mut fx, &address) && is_released(&mut fx, &delegated));
    }
}

fn is_released(fx: &mut Fixture, address: &str) -> bool {
    use leasehold_model::session::ToStore;
    use leasehold_proto::lease::UpdateKind;
    fx.drain();
    fx.to_store.iter().any(|message| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .any(|u| u.kind == UpdateKind::Release && u.prefix == prefix(address)),
        _ => false,
    })
}

// Covers SV-157.
#[test]
fn former_class_member_solicits_from_permitted_pool() {
    let (mut fx, address, _) = in_quarantine(true);
    let offered = fx
        .send(with_user_class("known", Msg::solicit().na(1, &[&address])))
        .expect("an Advertise")
        .na()
        .one();
    let reply = fx
        .send(with_user_class(
            "known",
            Msg::request().na(1, &[&offered.to_string()]),
        ))
        .expect("a Reply");
    assert_eq!(reply.na().one(), offered);
    assert!(prefix("2001:db8:1::8000/116").contains(offered));
}

// Covers SV-157.
#[test]
fn client_is_not_moved_without_replacement_lease() {
    // The other pools have no range here yet, or are for other classes.
    for class in ["known", "neither"] {
        let (mut fx, address, delegated) = in_quarantine(false);
        for message in [Msg::renew(), Msg::rebind(), Msg::request(), Msg::solicit()] {
            let request = with_user_class(class, message.na(1, &[&address]).pd(1, &[&delegated]));
            let answer = fx.send_and_wait(request).expect("an answer");
            assert_eq!(answer.na().one().to_string(), address);
            assert_eq!(answer.pd().one().to_string(), delegated);
        }
    }
}

// Covers SV-157.
#[test]
fn lease_limit_does_not_block_pool_move() {
    let mut wire = quarantine();
    wire.limits = Some(v1::Limits {
        leases_per_client: Some(1),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire);
    fx.grant(leasehold_proto::types::PoolId(3), 0);
    let leased = fx
        .send(with_user_class("new", Msg::request().na(1, &[])))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let reply = fx
        .send(with_user_class("known", Msg::renew().na(1, &[&leased])))
        .expect("a Reply");
    assert_eq!(
        (reply.na().leases.len(), reply.na().lifetimes_of(&leased)),
        (2, Some((0, 0)))
    );
}

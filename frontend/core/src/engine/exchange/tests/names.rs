//! DNS names returned to clients and recorded in their leases.

use super::fixed::{host, reserve};
use super::fixture::network;
use super::fixture::prefix;
use super::message::{DUID, relayed};
use super::{Fixture, Msg};
use leasehold_model::host::Access;
use leasehold_proto::v1::{self, NameUpdates, Names};

/// The FQDN returned to a client that requests 2001:db8:1::1001 with the name `sent`.
fn reply_fqdn(names: Option<Names>, sent: &[u8]) -> Option<Vec<u8>> {
    let mut fx = Fixture::with("fe-a", v1::Network { names, ..network() });
    let request = Msg::request()
        .oro(&[39])
        .opt(39, &[&[0], sent].concat())
        .na(1, &["2001:db8:1::1001"]);
    fx.send(request)
        .unwrap()
        .option(39)
        .map(|data| data[1..].to_vec())
}

// Covers DN-04, SEC-09.
#[test]
fn reply_has_sanitised_fqdn() {
    let names = Names {
        domain: "lab".into(),
        ..Names::default()
    };
    let generated = b"\x15host-2001-db8-1--1001\x03lab\0";
    for (sent, expected) in [
        (&b"\x02Pc"[..], &b"\x02pc\x03lab\0"[..]),
        (b"\x02pc\x03lab", b"\x02pc\x03lab\0"),
        (b"\x02pc\x03org\0", b"\x02pc\x03org\0"),
        (b"\x07-a <b>\n", b"\x02ab\x03lab\0"),
        (b"\x02pc\0", b"\x02pc\x03lab\0"),
        (b"\x06pc.lab", b"\x02pc\x03lab\0"),
        (b"\x04WPAD", generated),
        (b"", generated),
        (b"\x09cut", generated),
        (b"\xc0\x0c", generated),
    ] {
        assert_eq!(
            reply_fqdn(Some(names.clone()), sent).as_deref(),
            Some(expected),
            "{sent:?}"
        );
    }
    assert_eq!(
        reply_fqdn(
            Some(Names {
                replace: true,
                ..names
            }),
            b"\x02pc"
        )
        .as_deref(),
        Some(&generated[..])
    );
    assert_eq!(
        reply_fqdn(Some(Names::default()), b"\x02pc").as_deref(),
        Some(&b"\x02pc"[..])
    );
    assert_eq!(reply_fqdn(None, b"\x02pc"), None);
}

const ADDRESS: &str = "2001:db8:1::1001";
const PC: &[u8] = b"\x02pc\x03lab\0";

fn with_dns_updates(
    update: NameUpdates,
    change: impl FnOnce(&mut v1::Network, &mut Names),
) -> Fixture {
    let zone = |name: &str| v1::Zone {
        name: name.into(),
        servers: vec!["[::1]:53".into()],
        key: String::new(),
    };
    let mut wire = v1::Network {
        zones: ["lab", "org", "8.b.d.0.1.0.0.2.ip6.arpa"].map(zone).into(),
        ..network()
    };
    let mut names = Names {
        domain: "lab".into(),
        update: update.into(),
        ..Names::default()
    };
    change(&mut wire, &mut names);
    Fixture::with(
        "fe-a",
        v1::Network {
            names: Some(names),
            ..wire
        },
    )
}

fn with_fqdn(message: Msg, flags: u8, name: &[u8]) -> Msg {
    message
        .oro(&[39])
        .opt(39, &[&[flags], name].concat())
        .na(1, &[ADDRESS])
}

/// The lease's FQDN and flags.
fn recorded_name(fx: &Fixture) -> Option<(String, u32)> {
    let name = fx
        .engine
        .leases
        .extra_of(prefix(&format!("{ADDRESS}/128")))?
        .name()?;
    Some((name.fqdn, name.flags))
}

// Covers DN-01, DN-03, DN-05.
#[test]
fn the_flags_say_which_updates_are_made() {
    let s = 1;
    let o = 2;
    let n = 4;

    for (update, answers) in [
        (NameUpdates::Unspecified, [n, n | o, n]),
        (NameUpdates::AsAsked, [0, s, n]),
        (NameUpdates::Both, [s | o, s, n]),
        (NameUpdates::Always, [s | o, s, s | o]),
    ] {
        for (requested, expected) in [0, s, n].into_iter().zip(answers) {
            let mut fx = with_dns_updates(update, |_, _| {});
            let offer = fx
                .send(with_fqdn(Msg::solicit(), requested | 0xf0, PC))
                .unwrap();
            assert_eq!(
                (offer.option(39).unwrap()[0], recorded_name(&fx)),
                (expected, None),
                "{update:?} {requested}"
            );

            assert_eq!(
                fx.send(with_fqdn(Msg::request(), requested, PC))
                    .unwrap()
                    .option(39),
                offer.option(39)
            );
            assert_eq!(
                recorded_name(&fx),
                Some(("pc.lab".to_owned(), expected.into()))
            );
        }
    }
}

// Covers DN-03.
#[test]
fn no_update_is_promised_without_matching_zone() {
    for (kept, expected) in [("lab", 1), ("org", 6), ("8.b.d.0.1.0.0.2.ip6.arpa", 2)] {
        let mut fx = with_dns_updates(NameUpdates::Both, |wire, _| {
            wire.zones.retain(|zone| zone.name == kept)
        });
        assert_eq!(
            fx.send(with_fqdn(Msg::request(), 1, PC))
                .unwrap()
                .option(39)
                .unwrap()[0],
            expected,
            "{kept}"
        );
    }
}

// Covers DN-02.
#[test]
fn fqdn_is_returned_only_if_requested() {
    let mut fx = with_dns_updates(NameUpdates::Both, |_, _| {});
    let reply = fx
        .send(Msg::request().opt(39, b"\x01\x02pc").na(1, &[ADDRESS]))
        .unwrap();
    assert_eq!(
        (reply.option(39), recorded_name(&fx)),
        (None, Some(("pc.lab".to_owned(), 1)))
    );
}

#[test]
fn a_client_gets_no_record_outside_the_domain() {
    for (domain, flags, expected) in [
        ("lab", 1, ("www.lab", 1)),
        ("lab", 0, ("www.lab", 0)),
        ("lab", 4, ("www.org", 4)),
        ("", 1, ("www.org", 6)),
        ("", 0, ("www.org", 4)),
    ] {
        let mut fx = with_dns_updates(NameUpdates::AsAsked, |_, names| {
            names.domain = domain.into();
        });
        fx.send(with_fqdn(Msg::request(), flags, b"\x03www\x03org\0"))
            .unwrap();
        assert_eq!(
            recorded_name(&fx),
            Some((expected.0.to_owned(), expected.1))
        );
    }
}

#[test]
fn rule_overrides_client_name_and_missing_names_are_generated() {
    let mut fx = with_dns_updates(NameUpdates::Both, |_, names| {
        names.rule = "ifelse(option[15].exists, concat('Room/', option[15].hex), '')".into();
        names.unasked = true;
    });
    fx.send(Msg::request().na(1, &[ADDRESS])).unwrap();
    assert_eq!(recorded_name(&fx).unwrap().0, "host-2001-db8-1--1001.lab");

    fx.send(with_fqdn(Msg::renew().opt(15, b"\0\x0212"), 1, PC))
        .unwrap();
    assert_eq!(recorded_name(&fx).unwrap().0, "room12.lab");
}

// Covers DN-17.
#[test]
fn renewal_keeps_name_or_reports_change() {
    let mut fx = with_dns_updates(NameUpdates::Both, |wire, _| {
        wire.pools[0].cache_permille = Some(900)
    });
    fx.send(with_fqdn(Msg::request(), 1, PC)).unwrap();
    let mut renew = |message: Msg| {
        fx.commit();
        fx.wait(3000);
        fx.commit();
        fx.send(message).unwrap();
        let leases = fx.engine.status(fx.now).leases;
        (
            recorded_name(&fx).map(|(name, _)| name),
            leases.dirty_leases + leases.updates_in_flight,
        )
    };
    assert_eq!(
        renew(Msg::renew().na(1, &[ADDRESS])).0.as_deref(),
        Some("pc.lab")
    );
    assert_eq!(
        renew(with_fqdn(Msg::renew(), 1, b"\x03new")),
        (Some("new.lab".to_owned()), 1)
    );
    assert_eq!(
        renew(with_fqdn(Msg::renew(), 4, b"\x03new")),
        (Some("new.lab".to_owned()), 1)
    );
}

// Covers SEC-09.
#[test]
fn sanitised_name_is_kept_without_naming_settings() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(with_fqdn(Msg::request(), 1, b"\x05\x1b]Pc\x07"))
        .unwrap();
    let expected = Some(("pc".to_owned(), 4));
    assert_eq!((reply.option(39), &recorded_name(&fx)), (None, &expected));
    for port in [b"1", b"1", b"2"] {
        fx.send_relayed(&relayed(
            "2001:db8:1::1",
            &[(18, port)],
            Msg::renew().na(1, &[ADDRESS]),
        ))
        .unwrap();
        assert_eq!(recorded_name(&fx), expected);
    }
}

#[test]
fn renewal_drops_a_hostname_that_was_removed() {
    let mut fx = with_dns_updates(NameUpdates::Both, |_, _| {});
    for (hostname, message, expected) in [("db", Msg::request(), "db.lab"), ("", Msg::renew(), "")]
    {
        reserve(
            &mut fx,
            &v1::Host {
                hostname: hostname.into(),
                ..host(DUID, &[])
            },
            &Access::Open,
        );
        fx.send(message.na(1, &[ADDRESS])).unwrap();
        assert_eq!(recorded_name(&fx).unwrap().0, expected);
    }
}

#[test]
fn address_loses_its_name_when_withdrawn_from_its_own_ia() {
    let mut fx = with_dns_updates(NameUpdates::Both, |_, _| {});
    fx.send(with_fqdn(Msg::request(), 1, PC)).unwrap();
    fx.commit();
    for (iaid, expected) in [(2, "pc.lab"), (1, "")] {
        fx.send_relayed(&relayed(
            "2001:db8:2::1",
            &[],
            Msg::renew().na(iaid, &[ADDRESS]),
        ))
        .unwrap();
        assert_eq!(recorded_name(&fx).unwrap().0, expected);
    }
}

#[test]
fn a_name_without_records_does_not_block_unasked_updates() {
    let mut fx = with_dns_updates(NameUpdates::Both, |_, names| names.unasked = true);
    fx.send(with_fqdn(Msg::request(), 4, PC)).unwrap();
    fx.send(Msg::renew().na(1, &[ADDRESS])).unwrap();
    assert_eq!(recorded_name(&fx).unwrap().0, "host-2001-db8-1--1001.lab");
}

#[test]
fn a_client_with_a_single_label_cannot_update_its_own_record() {
    for (name, flags) in [(&b"\x02pc"[..], 1 | 2), (b"\x02pc\0", 1 | 2), (PC, 0)] {
        let mut fx = with_dns_updates(NameUpdates::UnlessQualified, |_, _| {});
        let reply = fx.send(with_fqdn(Msg::request(), 0, name)).unwrap();
        assert_eq!(reply.option(39).unwrap()[0], flags, "{name:?}");
    }
}

#[test]
fn a_name_can_go_to_clients_that_only_send_or_only_request_it() {
    for (name_if_sent, name_if_requested) in [(false, false), (true, false), (false, true)] {
        let is_told = |message: Msg| {
            let wire = v1::Network {
                name_if_sent,
                name_if_requested,
                hosts: vec![v1::Host {
                    name: "rack".into(),
                    duid: DUID.to_vec(),
                    hostname: "pc.lab".into(),
                    ..v1::Host::default()
                }],
                ..network()
            };
            let reply = Fixture::with("fe-a", wire)
                .send(message.na(1, &[]))
                .unwrap();
            reply.option(39).is_some_and(|data| data.ends_with(PC))
        };

        assert_eq!(is_told(Msg::request().opt(39, b"\x01\x01a")), name_if_sent);
        assert_eq!(is_told(Msg::request().oro(&[39])), name_if_requested);
        assert!(!is_told(Msg::request()));
    }
}

#[test]
fn a_lease_records_whether_its_client_has_returned_or_renewed() {
    let mut fx = with_dns_updates(NameUpdates::Both, |_, _| {});
    for (message, has_returned) in [
        (with_fqdn(Msg::request(), 1, PC), false),
        (with_fqdn(Msg::rebind(), 1, PC), true),
        (Msg::renew().na(1, &[ADDRESS]), false),
    ] {
        fx.send(message).unwrap();
        assert_eq!(recorded_name(&fx).unwrap().1 & 0x80 != 0, has_returned);
    }
}

//! The names that clients are told, and those that their leases note for the DNS.

use super::lab::network;
use super::lab::prefix;
use super::{Lab, Msg};
use leasehold_proto::v1::{self, NameUpdates, Names};

/// What a client with 2001:db8:1::1001 is told after it has sent this name.
fn told(names: Option<Names>, sent: &[u8]) -> Option<Vec<u8>> {
    let mut lab = Lab::with("fe-a", v1::Network { names, ..network() });
    let request = Msg::request().oro(&[39]).opt(39, &[&[0], sent].concat()).na(1, &["2001:db8:1::1001"]);
    lab.send(request).unwrap().option(39).map(|data| data[1..].to_vec())
}

#[test]
fn dn_04_sec_09_a_client_is_told_its_whole_name() {
    let names = Names { domain: "lab".into(), ..Names::default() };
    let made = b"\x15host-2001-db8-1--1001\x03lab\0";
    for (sent, expected) in [
        (&b"\x02Pc"[..], &b"\x02pc\x03lab\0"[..]),
        (b"\x02pc\x03lab", b"\x02pc\x03lab\0"),
        (b"\x02pc\x03org\0", b"\x02pc\x03org\0"),
        (b"\x07-a <b>\n", b"\x02ab\x03lab\0"),
        (b"\x02pc\0", b"\x02pc\x03lab\0"),
        (b"\x06pc.lab", b"\x02pc\x03lab\0"),
        (b"\x04WPAD", made),
        (b"", made),
        (b"\x09cut", made),
        (b"\xc0\x0c", made),
    ] {
        assert_eq!(told(Some(names.clone()), sent).as_deref(), Some(expected), "{sent:?}");
    }
    assert_eq!(told(Some(Names { replace: true, ..names }), b"\x02pc").as_deref(), Some(&made[..]));
    assert_eq!(told(Some(Names::default()), b"\x02pc").as_deref(), Some(&b"\x02pc"[..]));
    assert_eq!(told(None, b"\x02pc"), None);
}

const ADDRESS: &str = "2001:db8:1::1001";
const PC: &[u8] = b"\x02pc\x03lab\0";

fn updating(update: NameUpdates, change: impl FnOnce(&mut v1::Network, &mut Names)) -> Lab {
    let zone =
        |name: &str| v1::Zone { name: name.into(), servers: vec!["[::1]:53".into()], key: String::new() };
    let mut wire =
        v1::Network { zones: ["lab", "org", "8.b.d.0.1.0.0.2.ip6.arpa"].map(zone).into(), ..network() };
    let mut names = Names { domain: "lab".into(), update: update.into(), ..Names::default() };
    change(&mut wire, &mut names);
    Lab::with("fe-a", v1::Network { names: Some(names), ..wire })
}

fn named(message: Msg, flags: u8, name: &[u8]) -> Msg {
    message.oro(&[39]).opt(39, &[&[flags], name].concat()).na(1, &[ADDRESS])
}

/// The name that the lease has, with the flags.
fn noted(lab: &Lab) -> Option<(String, u32)> {
    let name = lab.engine.leases.extra_of(prefix(&format!("{ADDRESS}/128")))?.name()?;
    Some((name.fqdn, name.flags))
}

#[test]
fn dn_01_dn_03_dn_05_the_flags_say_which_updates_are_made() {
    let (s, o, n) = (1, 2, 4);
    for (update, answers) in [
        (NameUpdates::Unspecified, [n, n | o, n]),
        (NameUpdates::AsAsked, [0, s, n]),
        (NameUpdates::Both, [s | o, s, n]),
        (NameUpdates::Always, [s | o, s, s | o]),
    ] {
        for (asked, expected) in [0, s, n].into_iter().zip(answers) {
            let mut lab = updating(update, |_, _| {});
            let offer = lab.send(named(Msg::solicit(), asked | 0xf0, PC)).unwrap();
            assert_eq!((offer.option(39).unwrap()[0], noted(&lab)), (expected, None), "{update:?} {asked}");
            assert_eq!(lab.send(named(Msg::request(), asked, PC)).unwrap().option(39), offer.option(39));
            assert_eq!(noted(&lab), (expected & n == 0).then(|| ("pc.lab".to_owned(), expected.into())));
        }
    }
}

#[test]
fn dn_03_no_update_is_promised_that_no_zone_takes() {
    for (kept, expected) in [("lab", 1), ("org", 6), ("8.b.d.0.1.0.0.2.ip6.arpa", 2)] {
        let mut lab = updating(NameUpdates::Both, |wire, _| wire.zones.retain(|zone| zone.name == kept));
        assert_eq!(
            lab.send(named(Msg::request(), 1, PC)).unwrap().option(39).unwrap()[0],
            expected,
            "{kept}"
        );
    }
}

#[test]
fn dn_02_a_client_that_does_not_ask_for_its_name_is_not_told_it() {
    let mut lab = updating(NameUpdates::Both, |_, _| {});
    let reply = lab.send(Msg::request().opt(39, b"\x01\x02pc").na(1, &[ADDRESS])).unwrap();
    assert_eq!((reply.option(39), noted(&lab)), (None, Some(("pc.lab".to_owned(), 1))));
}

#[test]
fn a_client_gets_no_address_record_outside_the_domain() {
    for (flags, expected) in [(1, "www.lab"), (0, "www.org")] {
        let mut lab = updating(NameUpdates::AsAsked, |_, _| {});
        lab.send(named(Msg::request(), flags, b"\x03www\x03org\0")).unwrap();
        assert_eq!(noted(&lab), Some((expected.to_owned(), flags.into())));
    }
}

#[test]
fn a_rule_goes_before_the_clients_name_and_unasked_names_are_made() {
    let mut lab = updating(NameUpdates::Both, |_, names| {
        (names.rule, names.unasked) =
            ("ifelse(option[15].exists, concat('Room/', option[15].hex), '')".into(), true);
    });
    lab.send(Msg::request().na(1, &[ADDRESS])).unwrap();
    assert_eq!(noted(&lab).unwrap().0, "host-2001-db8-1--1001.lab");
    lab.send(named(Msg::renew().opt(15, b"\0\x0212"), 1, PC)).unwrap();
    assert_eq!(noted(&lab).unwrap().0, "room12.lab");
}

#[test]
fn dn_17_a_renewal_keeps_changes_or_drops_the_name_and_the_store_is_told() {
    let mut lab = updating(NameUpdates::Both, |wire, _| wire.pools[0].cache_permille = Some(900));
    lab.send(named(Msg::request(), 1, PC)).unwrap();
    let mut renew = |message: Msg| {
        lab.commit();
        lab.wait(3000);
        lab.commit();
        lab.send(message).unwrap();
        let leases = lab.engine.status(lab.now).leases;
        (noted(&lab).map(|(name, _)| name), leases.dirty_leases + leases.updates_in_flight)
    };
    assert_eq!(renew(Msg::renew().na(1, &[ADDRESS])).0.as_deref(), Some("pc.lab"));
    assert_eq!(renew(named(Msg::renew(), 1, b"\x03new")), (Some("new.lab".to_owned()), 1));
    assert_eq!(renew(named(Msg::renew(), 4, b"\x03new")), (Some(String::new()), 1));
}

//! Class expressions: their inputs and the effects of membership.

use super::fixture::{ip, network, options};
use super::message::DUID;
use super::{Fixture, Msg, relayed};
use crate::codec::Discard;
use crate::codec::wire::{msg, opt, status};
use leasehold_proto::v1;

const SERVERS: &str = "2001:db8::c1";

fn class(name: &str, test: &str) -> v1::Class {
    v1::Class {
        name: name.into(),
        test: test.into(),
        ..v1::Class::default()
    }
}

fn with_servers(class: v1::Class) -> v1::Class {
    v1::Class {
        options: options(&[(23, &ip(SERVERS).octets())]),
        ..class
    }
}

fn fixture(classes: Vec<v1::Class>) -> Fixture {
    Fixture::with(
        "fe-a",
        v1::Network {
            classes,
            ..network()
        },
    )
}

fn gets_servers(fx: &mut Fixture, message: Msg) -> bool {
    let answer = fx
        .send(message.oro(&[opt::DNS_SERVERS]))
        .expect("an answer");
    answer.option(opt::DNS_SERVERS) == Some(ip(SERVERS).octets().as_slice())
}

// Covers SV-157.
#[test]
fn an_expression_sees_the_message_its_relays_and_its_link() {
    let inner = Msg::of(msg::INFORMATION_REQUEST)
        .xid([0, 1, 0])
        .oro(&[opt::DNS_SERVERS]);
    let inner = relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, b"in")], inner);
    let bytes = relayed("::", &[(opt::INTERFACE_ID, b"out")], inner);
    let test = format!(
        "pkt6.msgtype == 11 and pkt6.transid == 256 and pkt.len == {} and pkt.src == 2001:db8:ff::1 and pkt.iface != '' \
         and relay6[0].option[18].hex == 'out' and relay6[-1].linkaddr == 2001:db8:1::1 and link('lan') and unknown",
        bytes.len()
    );
    let mut fx = fixture(vec![
        class("first", &test),
        with_servers(class("second", "member('first')")),
    ]);
    let answer = fx.send_relayed(&bytes).expect("a Reply");
    assert_eq!(
        answer.option(opt::DNS_SERVERS),
        Some(ip(SERVERS).octets().as_slice())
    );
    assert!(!gets_servers(&mut fx, Msg::of(msg::INFORMATION_REQUEST)));
}

// Covers SV-157.
#[test]
fn keys_and_expression_of_a_class_must_both_hold() {
    let tests = vec![v1::ClientTest {
        field: v1::ClientField::Duid.into(),
        values: vec![DUID.to_vec()],
    }];
    let mut fx = fixture(vec![v1::Class {
        tests,
        ..with_servers(class("c", "option[200].exists"))
    }]);
    let info_request = || Msg::bare(msg::INFORMATION_REQUEST);
    assert!(gets_servers(
        &mut fx,
        info_request().client(DUID).opt(200, &[])
    ));
    assert!(!gets_servers(&mut fx, info_request().client(DUID)));
    assert!(!gets_servers(
        &mut fx,
        info_request().client(b"\0\x03other").opt(200, &[])
    ));
}

// Covers SV-157.
#[test]
fn pool_class_follows_leases_and_keeps_its_precedence() {
    let later = v1::Class {
        options: options(&[(23, &[9; 16])]),
        ..class("later", "member('ALL')")
    };
    let routers = with_servers(class("routers", "member('all') and member('delegated')"));
    let mut fx = fixture(vec![
        class("all", "member('ALL')"),
        class("delegated", "pool('p1')"),
        routers,
        later,
    ]);
    assert!(!gets_servers(&mut fx, Msg::request().na(1, &[])));
    assert!(gets_servers(&mut fx, Msg::request().pd(1, &[])));
    assert!(
        gets_servers(&mut fx, Msg::of(msg::INFORMATION_REQUEST)),
        "it still has its prefix"
    );
}

// Covers SV-306.
#[test]
fn class_overrides_preference_but_not_server_duid() {
    let prefer = |test: &str, preference| v1::Class {
        preference: Some(preference),
        ..class(&test[7..10], test)
    };
    let mut wire = v1::Network {
        classes: vec![
            prefer("option[200].exists", 0),
            prefer("option[201].exists", 255),
        ],
        ..network()
    };
    wire.relationships[0].preference = 7;
    let mut fx = Fixture::with("fe-a", wire);
    let mut servers = Vec::new();
    for (codes, expected) in [(&[][..], Some(7)), (&[201], Some(255)), (&[201, 200], None)] {
        let solicit = codes
            .iter()
            .fold(Msg::solicit().na(1, &[]), |message, code| {
                message.opt(*code, &[])
            });
        let answer = fx.send(solicit).expect("an Advertise");
        assert_eq!(
            answer.option(opt::PREFERENCE).map(|value| value[0]),
            expected
        );
        servers.push(answer.option(opt::SERVER_ID).map(<[u8]>::to_vec));
    }
    assert!(servers.iter().all(|server| *server == servers[0]));
}

// Covers SEC-02.
#[test]
fn class_limits_override_link_limits() {
    let limited = |limits| v1::Class {
        limits: Some(limits),
        ..class("c", "option[200].exists")
    };
    let none = v1::Limits::default();
    let two = || Msg::request().na(1, &[]).na(2, &[]);
    let mut wire = v1::Network {
        classes: vec![limited(v1::Limits {
            leases_per_client: Some(2),
            ..none
        })],
        ..network()
    };
    wire.limits = Some(v1::Limits {
        leases_per_client: Some(1),
        ..none
    });
    let refused = |message| {
        let answer = Fixture::with("fe-a", wire.clone())
            .send(message)
            .expect("a Reply");
        answer
            .ias
            .iter()
            .filter(|ia| ia.status == Some(status::NO_ADDRS_AVAIL))
            .count()
    };
    assert_eq!((refused(two()), refused(two().opt(200, &[]))), (1, 0));

    let mut ports = fixture(vec![limited(v1::Limits {
        leases_per_interface_id: Some(1),
        ..none
    })]);
    let mut status = |client: u8, code| {
        let request = Msg::bare(msg::REQUEST)
            .client(&[0, 3, client])
            .server(super::fixture::SERVER_DUID);
        let bytes = relayed(
            "2001:db8:1::1",
            &[(opt::INTERFACE_ID, b"1")],
            request.na(1, &[]).opt(code, &[]),
        );
        ports.send_relayed(&bytes).expect("a Reply").na().status
    };
    assert_eq!(
        [status(1, 201), status(2, 200), status(3, 201)],
        [None, Some(status::NO_ADDRS_AVAIL), None]
    );

    let mut rates = fixture(vec![limited(v1::Limits {
        messages_per_client: Some(4),
        ..none
    })]);
    let answered =
        (0..10).filter_map(|_| rates.send(Msg::of(msg::INFORMATION_REQUEST).opt(200, &[])));
    assert_eq!(answered.count(), 3);
}

// Covers SEC-06.
#[test]
fn costly_message_cannot_bypass_drop_class() {
    // Unlike `==`, this cannot be decided by a lookup.
    let costly = ["user-class.data[*] > 'a'"; 300].join(" or ");
    let mut fx = fixture(vec![
        class("costly", &costly),
        v1::Class {
            drop: true,
            ..class("out", "option[200].exists")
        },
    ]);
    let info_request = || Msg::of(msg::INFORMATION_REQUEST);
    assert!(fx.send(info_request().opt(15, &[0; 20])).is_some());
    assert!(fx.send(info_request().opt(200, &[])).is_none());
    assert!(
        fx.send(info_request().opt(15, &[0; 1200]).opt(200, &[]))
            .is_none()
    );
    assert_eq!(
        [Discard::ClientNotAllowed, Discard::TestsTooCostly].map(|reason| fx.discarded(reason)),
        [1, 1]
    );
}

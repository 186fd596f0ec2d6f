//! Classes by expression: what the engine tells them, and what follows from them.

use super::lab::{ip, network, options};
use super::message::DUID;
use super::{Lab, Msg, relayed};
use crate::codec::Discard;
use crate::codec::wire::{msg, opt, status};
use leasehold_proto::v1;

const SERVERS: &str = "2001:db8::c1";

fn class(name: &str, test: &str) -> v1::Class {
    v1::Class { name: name.into(), test: test.into(), ..v1::Class::default() }
}

fn with_servers(class: v1::Class) -> v1::Class {
    v1::Class { options: options(&[(23, &ip(SERVERS).octets())]), ..class }
}

fn lab(classes: Vec<v1::Class>) -> Lab {
    Lab::with("fe-a", v1::Network { classes, ..network() })
}

fn gets_servers(lab: &mut Lab, message: Msg) -> bool {
    let answer = lab.send(message.oro(&[opt::DNS_SERVERS])).expect("an answer");
    answer.option(opt::DNS_SERVERS) == Some(ip(SERVERS).octets().as_slice())
}

#[test]
fn sv_157_an_expression_sees_the_message_its_relays_and_its_link() {
    let inner = Msg::of(msg::INFORMATION_REQUEST).xid([0, 1, 0]).oro(&[opt::DNS_SERVERS]);
    let inner = relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, b"in")], inner);
    let bytes = relayed("::", &[(opt::INTERFACE_ID, b"out")], inner);
    let test = format!(
        "pkt6.msgtype == 11 and pkt6.transid == 256 and pkt.len == {} and pkt.src == 2001:db8:ff::1 and pkt.iface != '' \
         and relay6[0].option[18].hex == 'out' and relay6[-1].linkaddr == 2001:db8:1::1 and link('lan') and unknown",
        bytes.len()
    );
    let mut lab = lab(vec![class("first", &test), with_servers(class("second", "member('first')"))]);
    let answer = lab.send_relayed(&bytes).expect("a Reply");
    assert_eq!(answer.option(opt::DNS_SERVERS), Some(ip(SERVERS).octets().as_slice()));
    assert!(!gets_servers(&mut lab, Msg::of(msg::INFORMATION_REQUEST)));
}

#[test]
fn sv_157_keys_and_expression_of_a_class_must_both_hold() {
    let tests = vec![v1::ClientTest { field: v1::ClientField::Duid.into(), values: vec![DUID.to_vec()] }];
    let mut lab = lab(vec![v1::Class { tests, ..with_servers(class("c", "option[200].exists")) }]);
    let ask = || Msg::bare(msg::INFORMATION_REQUEST);
    assert!(gets_servers(&mut lab, ask().client(DUID).opt(200, &[])));
    assert!(!gets_servers(&mut lab, ask().client(DUID)));
    assert!(!gets_servers(&mut lab, ask().client(b"\0\x03other").opt(200, &[])));
}

#[test]
fn sv_157_a_class_that_asks_for_a_pool_follows_the_leases_and_keeps_its_place() {
    let later = v1::Class { options: options(&[(23, &[9; 16])]), ..class("later", "member('ALL')") };
    let routers = with_servers(class("routers", "member('all') and member('delegated')"));
    let mut lab = lab(vec![class("all", "member('ALL')"), class("delegated", "pool('p1')"), routers, later]);
    assert!(!gets_servers(&mut lab, Msg::request().na(1, &[])));
    assert!(gets_servers(&mut lab, Msg::request().pd(1, &[])));
    assert!(gets_servers(&mut lab, Msg::of(msg::INFORMATION_REQUEST)), "it still has its prefix");
}

#[test]
fn sv_306_a_class_has_a_preference_of_its_own_under_the_same_server_duid() {
    let prefer =
        |test: &str, preference| v1::Class { preference: Some(preference), ..class(&test[7..10], test) };
    let mut wire = v1::Network {
        classes: vec![prefer("option[200].exists", 0), prefer("option[201].exists", 255)],
        ..network()
    };
    wire.relationships[0].preference = 7;
    let mut lab = Lab::with("fe-a", wire);
    let mut servers = Vec::new();
    for (codes, wanted) in [(&[][..], Some(7)), (&[201], Some(255)), (&[201, 200], None)] {
        let solicit = codes.iter().fold(Msg::solicit().na(1, &[]), |message, code| message.opt(*code, &[]));
        let answer = lab.send(solicit).expect("an Advertise");
        assert_eq!(answer.option(opt::PREFERENCE).map(|value| value[0]), wanted);
        servers.push(answer.option(opt::SERVER_ID).map(<[u8]>::to_vec));
    }
    assert!(servers.iter().all(|server| *server == servers[0]));
}

#[test]
fn sec_02_the_limits_of_a_class_take_the_place_of_the_links() {
    let limited = |limits| v1::Class { limits: Some(limits), ..class("c", "option[200].exists") };
    let none = v1::Limits::default();
    let two = || Msg::request().na(1, &[]).na(2, &[]);
    let mut wire = v1::Network {
        classes: vec![limited(v1::Limits { leases_per_client: Some(2), ..none })],
        ..network()
    };
    wire.limits = Some(v1::Limits { leases_per_client: Some(1), ..none });
    let refused = |message| {
        let answer = Lab::with("fe-a", wire.clone()).send(message).expect("a Reply");
        answer.ias.iter().filter(|ia| ia.status == Some(status::NO_ADDRS_AVAIL)).count()
    };
    assert_eq!((refused(two()), refused(two().opt(200, &[]))), (1, 0));

    let mut ports = lab(vec![limited(v1::Limits { leases_per_interface_id: Some(1), ..none })]);
    let mut status = |client: u8, code| {
        let request = Msg::bare(msg::REQUEST).client(&[0, 3, client]).server(super::lab::SERVER_DUID);
        let bytes = relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, b"1")], request.na(1, &[]).opt(code, &[]));
        ports.send_relayed(&bytes).expect("a Reply").na().status
    };
    assert_eq!([status(1, 201), status(2, 200), status(3, 201)], [None, Some(status::NO_ADDRS_AVAIL), None]);

    let mut rates = lab(vec![limited(v1::Limits { messages_per_client: Some(4), ..none })]);
    let answered = (0..10).filter_map(|_| rates.send(Msg::of(msg::INFORMATION_REQUEST).opt(200, &[])));
    assert_eq!(answered.count(), 3);
}

#[test]
fn sec_06_a_message_that_costs_too_much_does_not_slip_past_a_class_that_drops() {
    let costly = ["user-class.data[*] == 'a'"; 300].join(" or ");
    let mut lab =
        lab(vec![class("costly", &costly), v1::Class { drop: true, ..class("out", "option[200].exists") }]);
    let ask = || Msg::of(msg::INFORMATION_REQUEST);
    assert!(lab.send(ask().opt(15, &[0; 20])).is_some());
    assert!(lab.send(ask().opt(200, &[])).is_none());
    assert!(lab.send(ask().opt(15, &[0; 1200]).opt(200, &[])).is_none());
    assert_eq!([Discard::ClientNotAllowed, Discard::TestsTooCostly].map(|why| lab.discarded(why)), [1, 1]);
}

//! Which options an answer carries: SV-202 to SV-205, SV-306, SV-351, SV-352, OP-02 to OP-06.

use super::fixture::{ADDRESSES, ip, network, options, validated};
use super::message::{DUID, Response};
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt, status};
use leasehold_model::session::StoreEvent;
use leasehold_proto::v1;

fn forced(code: u32, data: &[u8]) -> v1::DhcpOption {
    v1::DhcpOption {
        code,
        data: data.to_vec(),
        forced: true,
    }
}

fn class(name: &str, field: v1::ClientField, value: &[u8]) -> v1::Class {
    v1::Class {
        name: name.into(),
        tests: vec![v1::ClientTest {
            field: field.into(),
            values: vec![value.to_vec()],
        }],
        ..v1::Class::default()
    }
}

fn option_values(answer: &Response, code: u16) -> Vec<Vec<u8>> {
    answer
        .options
        .iter()
        .filter(|(c, _)| *c == code)
        .map(|(_, data)| data.clone())
        .collect()
}

fn request_all(codes: &[u16]) -> Msg {
    Msg::request().na(1, &[]).oro(codes)
}

// Covers SV-202.
#[test]
fn unrequested_options_are_sent_only_if_forced() {
    let mut wire = network();
    wire.options
        .as_mut()
        .expect("default options")
        .options
        .push(forced(82, &[0, 0, 14, 16]));
    let mut fx = Fixture::with("fe-a", wire);
    let answer = fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(
        answer.option(opt::SOL_MAX_RT),
        Some([0, 0, 14, 16].as_slice())
    );
    assert!(answer.option(opt::DNS_SERVERS).is_none());
}

// Covers OP-05.
#[test]
fn precedence_is_reservation_class_pool_link_global() {
    let name = |text: &str| leasehold_model::options::encode_name(text).expect("a name");
    let scopes = [
        "global.example",
        "link.example",
        "pool.example",
        "class.example",
        "host.example",
    ]
    .map(name);
    // Each iteration removes the scope with the highest precedence.
    for (removed, expected) in scopes.iter().rev().enumerate() {
        let at = |scope: usize| {
            if scope < scopes.len() - removed {
                options(&[(24, &scopes[scope])])
            } else {
                None
            }
        };
        let mut wire = network();
        wire.options = at(0);
        wire.links[0].options = at(1);
        wire.pools[0].options = at(2);
        wire.classes = vec![v1::Class {
            options: at(3),
            ..class("all", v1::ClientField::Duid, DUID)
        }];
        wire.hosts = vec![v1::Host {
            name: "one".into(),
            duid: DUID.to_vec(),
            options: at(4),
            ..Default::default()
        }];
        let answer = Fixture::with("fe-a", wire)
            .send(request_all(&[opt::DOMAIN_LIST]))
            .expect("a Reply");
        assert_eq!(
            option_values(&answer, opt::DOMAIN_LIST),
            std::slice::from_ref(expected),
            "{removed} scopes removed"
        );
    }
}

// Covers OP-05.
#[test]
fn first_class_wins() {
    let mut wire = network();
    let first = v1::Class {
        options: options(&[(31, &ip("2001:db8::1").octets())]),
        ..class("a", v1::ClientField::Duid, DUID)
    };
    let second = v1::Class {
        options: options(&[
            (31, &ip("2001:db8::2").octets()),
            (23, &ip("2001:db8::3").octets()),
        ]),
        ..class("b", v1::ClientField::Duid, DUID)
    };
    wire.classes = vec![first, second];
    let answer = Fixture::with("fe-a", wire)
        .send(request_all(&[31, 23]))
        .expect("a Reply");
    assert_eq!(
        option_values(&answer, 31),
        [ip("2001:db8::1").octets().to_vec()]
    );
    assert_eq!(
        option_values(&answer, 23),
        [ip("2001:db8::3").octets().to_vec()]
    );
}

// Covers OP-02, SV-204.
#[test]
fn requested_vendor_options_appear_once_per_enterprise() {
    let mut wire = network();
    let cable = [
        &[0, 0, 0x11, 0x8b][..],
        &[0, 32, 0, 1, 7, 0, 33, 0, 2, 1, 2],
    ]
    .concat();
    let other = [&[0, 0, 0, 9][..], &[0, 1, 0, 1, 1]].concat();
    let mine = [&[0, 0, 0, 9][..], &[0, 1, 0, 1, 2]].concat();
    wire.options = options(&[(17, &cable), (17, &other)]);
    wire.links[0].options = options(&[(17, &mine)]);
    let mut fx = Fixture::with("fe-a", wire);
    let mut sent = option_values(
        &fx.send(request_all(&[opt::VENDOR_OPTS])).expect("a Reply"),
        opt::VENDOR_OPTS,
    );
    sent.sort();
    assert_eq!(sent, [mine, cable]);
    assert!(
        option_values(
            &fx.send(request_all(&[23])).expect("a Reply"),
            opt::VENDOR_OPTS
        )
        .is_empty()
    );
}

// Covers OP-03.
#[test]
fn a_user_class_is_not_sent_back() {
    let answer = Fixture::new()
        .send(request_all(&[15]).opt(15, &[0, 2, 1, 2]))
        .expect("a Reply");
    assert!(answer.option(opt::USER_CLASS).is_none());
}

// Covers OP-04.
#[test]
fn architectures_use_server_order_and_release_omits_boot_options() {
    let mut wire = network();
    let url = b"http://[2001:db8::1]/boot";
    wire.options = options(&[(59, url)]);
    let order = [0, 16, 0, 7, 0, 9];
    wire.options
        .as_mut()
        .expect("just made")
        .options
        .push(forced(61, &order));
    let mut fx = Fixture::with("fe-a", wire);
    let reply_archs = |fx: &mut Fixture, kinds: &[u8]| {
        let reply = fx.send(request_all(&[59]).opt(61, kinds)).expect("a Reply");
        assert_eq!(reply.option(59), Some(url.as_slice()));
        reply.option(61).map(<[u8]>::to_vec)
    };
    assert_eq!(
        reply_archs(&mut fx, &[0, 7, 0, 16]),
        Some(vec![0, 16, 0, 7])
    );
    assert_eq!(reply_archs(&mut fx, &[0, 1]), None);
    let leased = fx
        .send(request_all(&[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let released = fx
        .send(Msg::to_server(msg::RELEASE).na(1, &[&leased]).oro(&[59]))
        .expect("a Reply");
    assert!(released.option(59).is_none() && released.option(61).is_none());
}

// Covers OP-06.
#[test]
fn removed_option_is_absent_from_next_reply() {
    let mut fx = Fixture::new();
    let leased = fx.send(request_all(&[23, 24])).expect("a Reply");
    assert!(leased.option(opt::DOMAIN_LIST).is_some());
    let mut wire = network();
    wire.version = 2;
    wire.options
        .as_mut()
        .expect("default options")
        .options
        .remove(1);
    fx.event(StoreEvent::Network(validated(wire)));
    let renew = Msg::renew()
        .na(1, &[&leased.na().one().to_string()])
        .oro(&[23, 24]);
    let renewed = fx.send(renew).expect("a Reply");
    assert!(
        renewed.option(opt::DOMAIN_LIST).is_none() && renewed.option(opt::DNS_SERVERS).is_some()
    );
}

// Covers SV-203.
#[test]
fn a_configured_vendor_class_is_sent_only_on_request() {
    let mut wire = network();
    let class = b"\0\0\x01\x57\0\x0aHTTPClient";
    wire.options = options(&[(16, class)]);
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    fx.pool_exhausted(ADDRESSES);

    for (requested, expected) in [(16, Some(class.as_slice())), (23, None)] {
        let answer = fx
            .send(Msg::solicit().na(1, &[]).oro(&[requested]))
            .expect("an Advertise");
        assert_eq!(answer.option(16), expected);
    }
}

// Covers SV-205.
#[test]
fn max_rt_options_are_sent_with_refusals() {
    let mut wire = network();
    wire.options = options(&[(82, &[0, 0, 0, 60]), (83, &[0, 1, 0x51, 0x80])]);
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    fx.pool_exhausted(ADDRESSES);
    let answer = fx
        .send(Msg::solicit().na(1, &[]).oro(&[82, 83]))
        .expect("an Advertise");
    assert_eq!(answer.na().status, Some(status::NO_ADDRS_AVAIL));
    assert_eq!(
        answer.option(opt::SOL_MAX_RT),
        Some([0, 0, 0, 60].as_slice())
    );
    assert_eq!(
        answer.option(opt::INF_MAX_RT),
        Some([0, 1, 0x51, 0x80].as_slice())
    );
}

// Covers SV-306.
#[test]
fn configured_preference_appears_only_in_advertise() {
    for (preference, expected) in [(0, None), (1, Some(1)), (255, Some(255))] {
        let mut wire = network();
        wire.relationships[0].preference = preference;
        let mut fx = Fixture::with("fe-a", wire);
        let answer = fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
        assert_eq!(answer.option(opt::PREFERENCE).map(|data| data[0]), expected);
        assert!(
            fx.send(request_all(&[7]))
                .expect("a Reply")
                .option(opt::PREFERENCE)
                .is_none()
        );
    }
}

// Covers SV-352.
#[test]
fn refresh_time_is_sent_only_in_replies_to_information_requests() {
    let mut wire = network();
    wire.options = options(&[(32, &[0, 0, 2, 0x58]), (83, &[0, 0, 0, 60])]);
    let mut fx = Fixture::with("fe-a", wire);
    let reply = fx
        .send(Msg::bare(msg::INFORMATION_REQUEST).oro(&[32, 83]))
        .expect("a Reply");
    assert_eq!(
        reply.option(opt::INFO_REFRESH_TIME),
        Some([0, 0, 2, 0x58].as_slice())
    );
    assert!(reply.option(opt::INF_MAX_RT).is_some());
    assert!(
        fx.send(request_all(&[32]))
            .expect("a Reply")
            .option(opt::INFO_REFRESH_TIME)
            .is_none()
    );
    assert!(
        fx.send(Msg::bare(msg::INFORMATION_REQUEST))
            .expect("a Reply")
            .option(opt::INFO_REFRESH_TIME)
            .is_none()
    );
}

// Covers SV-351.
#[test]
fn no_class_options_without_client_id() {
    let mut wire = network();
    let own = v1::Class {
        options: options(&[(23, &ip("2001:db8::aa").octets())]),
        ..class("phones", v1::ClientField::UserClass, b"phone")
    };
    wire.classes = vec![own];
    let mut fx = Fixture::with("fe-a", wire);
    let with_class = |message: Msg| message.oro(&[23]).opt(15, b"\0\x05phone");
    let known = fx
        .send(with_class(Msg::of(msg::INFORMATION_REQUEST)))
        .expect("a Reply");
    assert_eq!(
        option_values(&known, 23),
        [ip("2001:db8::aa").octets().to_vec()]
    );
    let unknown = fx
        .send(with_class(Msg::bare(msg::INFORMATION_REQUEST)))
        .expect("a Reply");
    assert_ne!(option_values(&unknown, 23), option_values(&known, 23));
}

// Covers SV-113.
#[test]
fn options_exceeding_mtu_are_omitted_and_counted() {
    let mut wire = network();
    let long = [7u8; 700];
    wire.options = options(&[
        (250, &long),
        (251, &long),
        (23, &ip("2001:db8::53").octets()),
    ]);
    let mut fx = Fixture::with("fe-a", wire);
    let answer = fx.send(request_all(&[250, 251, 23])).expect("a Reply");
    assert!(answer.len <= 1280 - 48, "{}", answer.len);
    assert!(
        answer.option(23).is_some() && answer.option(250).is_some() && answer.option(251).is_none()
    );
    assert_eq!(fx.engine.counters().options_omitted, 1);
}

// Covers SV-113, OP-05.
#[test]
fn long_class_option_does_not_displace_dns_servers() {
    let long = [&[0, 0, 0, 9, 0, 1, 0x04, 0x60][..], &[7; 0x460]].concat();
    let mut wire = network();
    wire.classes = vec![v1::Class {
        options: options(&[(17, &long)]),
        ..class("all", v1::ClientField::Duid, DUID)
    }];
    let mut fx = Fixture::with("fe-a", wire);
    assert_eq!(
        option_values(
            &fx.send(request_all(&[17])).expect("a Reply"),
            opt::VENDOR_OPTS
        )
        .len(),
        1
    );
    let answer = fx.send(request_all(&[17, 23])).expect("a Reply");
    assert_eq!(
        (
            option_values(&answer, opt::DNS_SERVERS).len(),
            option_values(&answer, opt::VENDOR_OPTS).len()
        ),
        (1, 0)
    );
    assert_eq!(fx.engine.counters().options_omitted, 1);
}

//! RFC 8415 behaviour (unicast and IA_TA) with and without `legacy`: SV-134, SV-135, V-01.

use super::fixture::{CLIENT, OTHER_SERVER_DUID, SERVER_DUID, ip, network, options};
use super::message::{DUID, Response};
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::reply::ServerMessageKind;
use crate::codec::wire::{IAS_MAX, msg, opt, status};
use leasehold_proto::v1;

/// An address of this server.
const SERVER: &str = "2001:db8:1::2";
const ON_LINK: &str = "2001:db8:1::7";

fn legacy() -> v1::Network {
    let mut wire = network();
    wire.legacy = true;
    wire
}

fn unicast(fx: &mut Fixture, message: Msg) -> Option<Response> {
    fx.send_on(1, CLIENT, 546, SERVER, message.as_ref())
}

fn ta(message: Msg, iaid: u32, addresses: &[&str]) -> Msg {
    let mut data = iaid.to_be_bytes().to_vec();
    for address in addresses {
        data.extend([0, 5, 0, 24]);
        data.extend(ip(address).octets());
        data.extend([0, 0, 0, 77, 0, 0, 0, 88]);
    }
    message.opt(opt::IA_TA, &data)
}

/// The IAID and status of each IA_TA. Asserts that they contain nothing else.
fn tas(answer: &Response) -> Vec<(u32, u16)> {
    let all = answer
        .options
        .iter()
        .filter(|(code, _)| *code == opt::IA_TA)
        .map(|(_, data)| {
            let iaid = u32::from_be_bytes(data[..4].try_into().expect("an IAID"));
            assert_eq!(data[4..6], opt::STATUS_CODE.to_be_bytes());
            assert_eq!(
                usize::from(u16::from_be_bytes([data[6], data[7]])),
                data.len() - 8,
                "and no more"
            );
            (iaid, u16::from_be_bytes([data[8], data[9]]))
        });
    all.collect()
}

// Covers SV-134.
#[test]
fn direct_unicast_is_dropped_without_legacy() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .ip()
        .to_string();
    for kind in [msg::REQUEST, msg::RENEW, msg::RELEASE, msg::DECLINE] {
        assert!(unicast(&mut fx, Msg::to_server(kind).na(1, &[&leased])).is_none());
    }
    for kind in [
        msg::SOLICIT,
        msg::CONFIRM,
        msg::REBIND,
        msg::INFORMATION_REQUEST,
    ] {
        assert!(unicast(&mut fx, Msg::of(kind)).is_none());
    }
    assert_eq!(fx.discarded(Discard::UnicastDestination), 8);
}

// Covers SV-135.
#[test]
fn unicast_gets_only_use_multicast_and_changes_nothing() {
    let mut wire = legacy();
    // The Reply omits even forced options.
    wire.options = options(&[(23, &ip("2001:db8::53").octets())]);
    for option in wire.options.iter_mut().flat_map(|set| &mut set.options) {
        option.forced = true;
    }
    let mut fx = Fixture::with("fe-a", wire);
    let granted = fx.send(Msg::request().na(1, &[])).expect("a Reply");
    let leased = granted.na().one().ip().to_string();
    fx.commit();
    for kind in [msg::REQUEST, msg::RENEW, msg::RELEASE, msg::DECLINE] {
        let reply =
            unicast(&mut fx, Msg::to_server(kind).na(1, &[&leased]).oro(&[23])).expect("a Reply");
        assert_eq!(
            (reply.kind, reply.status),
            (ServerMessageKind::Reply, Some(status::USE_MULTICAST))
        );
        assert_eq!(reply.client_id.as_deref(), Some(DUID));
        assert_eq!(reply.server_id.as_deref(), Some(SERVER_DUID));
        let codes: Vec<u16> = reply.options.iter().map(|(code, _)| *code).collect();
        assert_eq!(
            codes,
            [opt::CLIENT_ID, opt::SERVER_ID, opt::STATUS_CODE],
            "{kind}"
        );
        assert_eq!((reply.to.address, reply.to.port), (ip(CLIENT), 546));
        assert_eq!(reply.to.source, Some(ip(SERVER)));
    }
    fx.drain();
    let reported = fx.to_store.iter().any(|message| match message {
        leasehold_model::session::ToStore::Batch(batch) => !batch.updates.is_empty(),
        _ => false,
    });
    assert!(!reported, "no lease was extended or ended");
    let still = fx.send(Msg::renew().na(1, &[&leased])).expect("a Reply");
    assert_eq!(still.na().one().ip().to_string(), leased);
}

// Covers SV-135.
#[test]
fn unicast_of_other_types_or_for_other_servers_is_dropped() {
    let mut fx = Fixture::with("fe-a", legacy());
    for kind in [
        msg::SOLICIT,
        msg::CONFIRM,
        msg::REBIND,
        msg::INFORMATION_REQUEST,
        msg::ADDR_REG_INFORM,
    ] {
        assert!(unicast(&mut fx, Msg::of(kind)).is_none());
    }
    assert_eq!(fx.discarded(Discard::UnicastDestination), 5);
    assert!(
        unicast(
            &mut fx,
            Msg::of(msg::RENEW).server(OTHER_SERVER_DUID).na(1, &[])
        )
        .is_none()
    );
    assert_eq!(fx.discarded(Discard::OtherServer), 1);
    assert!(unicast(&mut fx, Msg::of(msg::REQUEST).na(1, &[])).is_none());
    assert_eq!(fx.discarded(Discard::NoServerId), 1);
    assert!(unicast(&mut fx, Msg::bare(msg::RELEASE).server(SERVER_DUID)).is_none());
    assert_eq!(fx.discarded(Discard::NoClientId), 1);
}

// Covers SV-135.
#[test]
fn no_temporary_address_is_assigned() {
    let mut fx = Fixture::with("fe-a", legacy());
    let none = status::NO_ADDRS_AVAIL;
    let offer = fx
        .send(ta(ta(Msg::solicit().na(1, &[]), 5, &[]), 6, &[ON_LINK]))
        .expect("an Advertise");
    assert_eq!(tas(&offer), [(5, none), (6, none)]);
    offer.na().one();
    let reply = fx
        .send(ta(Msg::request().na(1, &[]), 5, &[]))
        .expect("a Reply");
    assert_eq!(tas(&reply), [(5, none)]);
    let leased = reply.na().one().ip().to_string();
    for message in [Msg::renew(), Msg::rebind()] {
        let reply = fx
            .send(ta(message.na(1, &[&leased]), 7, &[ON_LINK]))
            .expect("a Reply");
        assert_eq!(tas(&reply), [(7, none)]);
        reply.na().one();
    }
    // Messages that contain only IA_TAs.
    for message in [Msg::solicit(), Msg::request(), Msg::renew(), Msg::rebind()] {
        let answer = fx
            .send(ta(ta(message, 7, &[]), 7, &[ON_LINK]))
            .expect("an answer");
        assert_eq!(
            (tas(&answer), answer.ias.len()),
            (vec![(7, none)], 0),
            "an IAID is answered once"
        );
    }
}

// Covers SV-135.
#[test]
fn there_is_no_binding_of_temporary_addresses() {
    let mut fx = Fixture::with("fe-a", legacy());
    for kind in [msg::RELEASE, msg::DECLINE] {
        let reply = fx
            .send(ta(Msg::to_server(kind), 5, &[ON_LINK]))
            .expect("a Reply");
        assert_eq!(
            (reply.status, tas(&reply)),
            (Some(status::SUCCESS), vec![(5, status::NO_BINDING)])
        );
    }
}

// Covers SV-135.
#[test]
fn confirm_checks_temporary_addresses_against_link() {
    let mut fx = Fixture::with("fe-a", legacy());
    let confirm = || Msg::of(msg::CONFIRM);
    let on_link = fx.send(ta(confirm(), 1, &[ON_LINK])).expect("a Reply");
    assert_eq!(
        (on_link.status, tas(&on_link)),
        (Some(status::SUCCESS), vec![])
    );
    let off_link = fx
        .send(ta(confirm().na(1, &[ON_LINK]), 1, &["2001:db8:2::7"]))
        .expect("a Reply");
    assert_eq!(off_link.status, Some(status::NOT_ON_LINK));
    assert!(fx.send(ta(confirm(), 1, &[])).is_none());
    assert_eq!(fx.discarded(Discard::ConfirmWithoutAddress), 1);
}

// Covers SV-135.
#[test]
fn temporary_ias_are_bounded_and_checked_like_others() {
    let mut fx = Fixture::with("fe-a", legacy());
    assert!(
        fx.send(ta(Msg::bare(msg::INFORMATION_REQUEST), 1, &[]))
            .is_none()
    );
    assert_eq!(fx.discarded(Discard::IaInInformationRequest), 1);
    let many = |count: usize| {
        (1..)
            .take(count)
            .fold(Msg::solicit().na(1, &[]), |m, n| ta(m, n, &[]))
    };
    assert_eq!(
        tas(&fx.send(many(IAS_MAX - 1)).expect("an Advertise")).len(),
        IAS_MAX - 1
    );
    assert!(fx.send(many(IAS_MAX)).is_none());
    assert_eq!(fx.discarded(Discard::TooManyIas), 1);
    for (data, reason) in [
        (vec![0, 0, 0], Discard::BadOptionLength),
        (vec![0, 0, 0, 1, 0, 5, 0, 24, 1], Discard::TruncatedOption),
        (
            vec![0, 0, 0, 1, 0, 5, 0, 3, 1, 2, 3],
            Discard::BadOptionLength,
        ),
    ] {
        let before = fx.discarded(reason);
        assert!(
            fx.send(Msg::solicit().na(1, &[]).opt(opt::IA_TA, &data))
                .is_none()
        );
        assert_eq!(fx.discarded(reason), before + 1, "{reason:?}");
    }
}

// Covers SV-135.
#[test]
fn ia_ta_is_ignored_without_legacy() {
    let mut fx = Fixture::new();
    let offer = fx
        .send(ta(Msg::solicit().na(1, &[]), 5, &[]).opt(opt::IA_TA, &[1]))
        .expect("an Advertise");
    assert_eq!(tas(&offer), []);
    assert!(
        fx.send(ta(Msg::bare(msg::INFORMATION_REQUEST), 1, &[]))
            .is_some()
    );
    assert!(fx.send(ta(Msg::of(msg::CONFIRM), 1, &[ON_LINK])).is_none());
    assert_eq!(fx.discarded(Discard::ConfirmWithoutAddress), 1);
    let reply = fx
        .send(ta(Msg::to_server(msg::RELEASE), 5, &[ON_LINK]))
        .expect("a Reply");
    assert_eq!(tas(&reply), []);
}

// Covers SV-135, SEC-01, SEC-10.
#[test]
fn use_multicast_respects_rate_limits_and_drop_classes() {
    let mut wire = legacy();
    wire.limits = Some(v1::Limits {
        messages_per_client: Some(4),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire.clone());
    let mut answered = 0;
    for _ in 0..10 {
        if unicast(&mut fx, Msg::renew().na(1, &[ON_LINK])).is_some() {
            answered += 1;
        }
    }
    assert_eq!((answered, fx.discarded(Discard::RateLimited)), (4, 6));
    let known = v1::ClientTest {
        field: v1::ClientField::Duid.into(),
        values: vec![DUID.to_vec()],
    };
    wire.classes = vec![v1::Class {
        name: "out".into(),
        tests: vec![known],
        drop: true,
        ..v1::Class::default()
    }];
    let mut fx = Fixture::with("fe-a", wire);
    assert!(unicast(&mut fx, Msg::renew().na(1, &[ON_LINK])).is_none());
    assert_eq!(fx.discarded(Discard::ClientNotAllowed), 1);
}

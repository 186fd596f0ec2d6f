//! Options inherited from the pools of a client's leases: OP-05, OP-06.

use super::fixture::{ADDRESSES, LAN, ip, network, options};
use super::message::{DUID, OTHER_DUID, Response};
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_model::session::FromStore;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Duid, IaKind, LogIndex};
use leasehold_proto::v1;
use std::sync::Arc;

const AFTR: &[u8] = b"\x04aftr\x07example\0";
const REQUESTED: [u16; 4] = [
    opt::DNS_SERVERS,
    opt::DOMAIN_LIST,
    opt::AFTR_NAME,
    opt::SNTP_SERVERS,
];

/// The prefix pool sets DNS servers and an AFTR, and the address pool sets SNTP servers. Other options are global.
fn wire() -> v1::Network {
    let mut wire = network();
    wire.pools[0].options = options(&[(31, &ip("2001:db8::31").octets())]);
    wire.pools[1].options = options(&[(23, &ip("2001:db8::23").octets()), (64, AFTR)]);
    wire
}

fn assert_option(answer: &Response, code: u16, data: &[u8]) {
    let all: Vec<&[u8]> = answer
        .options
        .iter()
        .filter(|(c, _)| *c == code)
        .map(|(_, data)| data.as_slice())
        .collect();
    assert_eq!(all, [data], "option {code}");
}

/// Asserts that the options of both pools and one global option are present.
fn assert_all_options(answer: &Response) {
    assert_option(answer, opt::DNS_SERVERS, &ip("2001:db8::23").octets());
    assert_option(answer, opt::AFTR_NAME, AFTR);
    assert_option(answer, opt::SNTP_SERVERS, &ip("2001:db8::31").octets());
    assert_option(answer, opt::DOMAIN_LIST, b"\x07example\x03com\0");
}

fn information_request(duid: &[u8]) -> Msg {
    Msg::bare(msg::INFORMATION_REQUEST)
        .client(duid)
        .oro(&REQUESTED)
}

// Covers OP-05.
#[test]
fn options_of_every_pool_are_sent_whatever_the_order_of_the_ias() {
    let mut fx = Fixture::with("fe-a", wire());
    for message in [Msg::solicit, Msg::request, Msg::renew, Msg::rebind] {
        assert_all_options(
            &fx.send(message().na(1, &[]).pd(1, &[]).oro(&REQUESTED))
                .expect("an answer"),
        );
        assert_all_options(
            &fx.send(message().pd(1, &[]).na(1, &[]).oro(&REQUESTED))
                .expect("an answer"),
        );
    }
}

// Covers OP-06.
#[test]
fn options_do_not_depend_on_listed_ias() {
    let mut fx = Fixture::with("fe-a", wire());
    let reply = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]).oro(&REQUESTED))
        .expect("a Reply");
    let address = reply.na().one().to_string();
    let prefix = reply.pd().one().to_string();

    assert_all_options(
        &fx.send(Msg::renew().na(1, &[&address]).oro(&REQUESTED))
            .expect("a Reply"),
    );
    assert_all_options(
        &fx.send(Msg::renew().pd(1, &[&prefix]).oro(&REQUESTED))
            .expect("a Reply"),
    );
    assert_all_options(&fx.send(information_request(DUID)).expect("a Reply"));

    // After releasing the prefix, the client no longer gets that pool's options.
    fx.send(Msg::to_server(msg::RELEASE).pd(1, &[&prefix]))
        .expect("a Reply");
    for message in [
        Msg::renew().na(1, &[&address]).oro(&REQUESTED),
        information_request(DUID),
    ] {
        let answer = fx.send(message).expect("a Reply");
        assert!(answer.option(opt::AFTR_NAME).is_none());
        assert_option(&answer, opt::SNTP_SERVERS, &ip("2001:db8::31").octets());
    }
}

// Covers SV-351.
#[test]
fn information_request_uses_only_own_leases() {
    let mut fx = Fixture::with("fe-a", wire());
    fx.send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    assert_all_options(&fx.send(information_request(DUID)).expect("a Reply"));
    for stranger in [
        information_request(OTHER_DUID),
        Msg::bare(msg::INFORMATION_REQUEST).oro(&REQUESTED),
    ] {
        let answer = fx.send(stranger).expect("a Reply");
        assert!(
            answer.option(opt::AFTR_NAME).is_none() && answer.option(opt::SNTP_SERVERS).is_none()
        );
    }
}

// Covers OP-05.
#[test]
fn first_pool_wins() {
    let mut wire = wire();
    wire.pools[0].options = options(&[(23, &ip("2001:db8::1").octets())]);
    wire.links[0].options = options(&[(31, &ip("2001:db8::2").octets())]);
    let mut fx = Fixture::with("fe-a", wire);
    for message in [
        Msg::request().na(1, &[]).pd(1, &[]),
        Msg::request().pd(1, &[]).na(1, &[]),
    ] {
        let answer = fx.send(message.oro(&REQUESTED)).expect("a Reply");
        assert_option(&answer, opt::DNS_SERVERS, &ip("2001:db8::1").octets());
        assert_option(&answer, opt::AFTR_NAME, AFTR);
        assert_option(&answer, opt::SNTP_SERVERS, &ip("2001:db8::2").octets());
    }
}

// Covers OP-05.
#[test]
fn globally_forced_option_uses_pool_value() {
    let mut wire = wire();
    wire.options.as_mut().expect("default options").options[0].forced = true;
    let mut fx = Fixture::with("fe-a", wire);
    let answer = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    assert_option(&answer, opt::DNS_SERVERS, &ip("2001:db8::23").octets());
}

// Covers SV-351.
#[test]
fn information_request_triggers_lookup_while_loading() {
    let mut fx = Fixture::loading("fe-a", wire());
    fx.commit();
    assert!(
        fx.send(information_request(DUID)).is_none(),
        "awaiting the lookup"
    );
    let record = fx.lease_record(
        super::fixture::prefix("2001:db8:1::1810"),
        ADDRESSES,
        IaKind::Na,
        DUID,
        1,
        LeaseState::Active,
    );
    let index = LogIndex(fx.index);
    let duid = Duid::new(DUID).expect("a DUID");
    let answers = fx.apply(FromStore::ClientLeases {
        link: LAN,
        duid,
        leases: vec![Arc::new(record)],
        index,
    });
    assert_eq!(answers.len(), 1);
    assert_option(&answers[0], opt::SNTP_SERVERS, &ip("2001:db8::31").octets());
    // No lookup is needed if no pool has options.
    let mut fx = Fixture::loading("fe-a", network());
    fx.commit();
    fx.send(information_request(DUID)).expect("a Reply at once");
}

// Covers OP-05.
#[test]
fn leases_are_scanned_newest_first() {
    let mut wire = wire();
    wire.limits = Some(v1::Limits {
        leases_per_client: Some(200),
        messages_per_client: Some(200),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire);
    // Like netboot firmware: a new IAID at each boot, and no Release.
    for iaid in 0..100 {
        fx.send(Msg::request().na(iaid, &[])).expect("a Reply");
    }
    fx.send(Msg::request().pd(500, &[])).expect("a Reply");
    assert_all_options(&fx.send(information_request(DUID)).expect("a Reply"));
}

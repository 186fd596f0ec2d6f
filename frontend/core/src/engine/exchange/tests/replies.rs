//! Rules common to all answers: SV-102, SV-113, SV-201 to SV-206.

use super::fixture::{SERVER_DUID, ip, network};
use super::message::DUID;
use super::{Fixture, Msg, relayed};
use crate::codec::wire::{CLIENT_PORT, opt, status};
use crate::codec::{Discard, IaKind};
use leasehold_model::session::ToStore;

// Covers SV-102.
#[test]
fn link_scoped_multicast_is_answered_on_receiving_interface() {
    let mut fx = Fixture::new();
    let solicit = Msg::solicit().na(1, &[]);
    for (source, destination, out_interface) in [
        ("2001:db8:1::9", "ff02::1:2", 1),
        ("fe80::9", "ff02::1:2", 1),
        ("2001:db8:ff::1", "ff05::1:3", 0),
        ("2001:db8:ff::1", "2001:db8:1::2", 0),
    ] {
        let relayed = relayed("2001:db8:1::1", &[], solicit.clone());
        let answer = fx
            .send_on(1, source, 547, destination, &relayed)
            .expect("an Advertise");
        assert_eq!(
            answer.to.interface_index, out_interface,
            "{source} to {destination}"
        );
    }
}

// Covers SV-102.
#[test]
fn a_direct_answer_goes_back_to_the_source_on_port_546_by_the_same_interface() {
    let mut fx = Fixture::new();
    let answer = fx
        .send_on(
            1,
            "fe80::77",
            40_000,
            "ff02::1:2",
            Msg::solicit().na(1, &[]).as_ref(),
        )
        .expect("an answer");
    assert_eq!(
        (answer.to.address, answer.to.port),
        (ip("fe80::77"), CLIENT_PORT)
    );
    assert_eq!((answer.to.interface_index, answer.to.source), (1, None));
}

// Covers SV-201.
#[test]
fn identifiers_and_transaction_id_are_copied() {
    let mut fx = Fixture::new();
    let answer = fx
        .send(Msg::solicit().xid([7, 8, 9]).na(0xdead_beef, &[]))
        .expect("an answer");
    assert_eq!(answer.transaction_id.0, [7, 8, 9]);
    assert_eq!(answer.client_id.as_deref(), Some(DUID));
    assert_eq!(answer.server_id.as_deref(), Some(SERVER_DUID));
    assert_eq!(answer.na().iaid, 0xdead_beef, "SV-211");
}

// Covers SV-202.
#[test]
fn options_with_a_value_are_sent_when_asked_for() {
    let mut fx = Fixture::new();
    let answer = fx
        .send(
            Msg::solicit()
                .na(1, &[])
                .oro(&[opt::DNS_SERVERS, opt::DOMAIN_LIST, opt::NTP_SERVER]),
        )
        .expect("an answer");
    let servers = [ip("2001:db8::53").octets(), ip("2001:db8::54").octets()].concat();
    assert_eq!(answer.option(opt::DNS_SERVERS), Some(servers.as_slice()));
    assert_eq!(
        answer.option(opt::DOMAIN_LIST),
        Some(b"\x07example\x03com\x00".as_slice())
    );
    assert!(answer.option(opt::NTP_SERVER).is_none());
    let without_oro = fx.send(Msg::solicit().na(1, &[])).expect("an answer");
    assert!(
        without_oro.option(opt::DNS_SERVERS).is_none()
            && without_oro.option(opt::DOMAIN_LIST).is_none()
    );
}

// Covers SV-203.
#[test]
fn codes_that_a_client_may_not_ask_for_are_ignored() {
    let mut fx = Fixture::new();
    let codes: Vec<u16> = (1..=20).chain([25, 26, 37, 79, 135]).collect();
    let answer = fx
        .send(Msg::solicit().na(1, &[]).oro(&codes))
        .expect("an answer");
    let sent: Vec<u16> = answer.options.iter().map(|(code, _)| *code).collect();
    assert_eq!(sent, [opt::CLIENT_ID, opt::SERVER_ID, opt::IA_NA]);
}

// Covers SV-206.
#[test]
fn no_needless_success_inside_ias() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    assert!(reply.status.is_none() && reply.ias.iter().all(|ia| ia.status.is_none()));
}

// Covers SV-113.
#[test]
fn search_list_is_dropped_first_from_oversized_answer() {
    let mut wire = network();
    let names: Vec<u8> = (0..35)
        .flat_map(|n| {
            leasehold_model::options::encode_name(&format!("a-rather-long-name-{n}.example.com"))
                .unwrap()
        })
        .collect();
    assert!(names.len() > 1200);
    let options = wire.options.as_mut().expect("default options");
    options.options[1].data = names;
    wire.answer_octets = 1500;
    let mut fx = Fixture::with("fe-a", wire);
    let message = Msg::solicit()
        .na(1, &[])
        .oro(&[opt::DNS_SERVERS, opt::DOMAIN_LIST]);
    let direct = fx.send(message.clone()).expect("an answer");
    assert!(direct.option(opt::DOMAIN_LIST).is_some() && direct.len <= 1452);
    let long_id = [7u8; 300];
    let answer = fx
        .send_relayed(&relayed(
            "2001:db8:1::1",
            &[(opt::INTERFACE_ID, &long_id)],
            message,
        ))
        .expect("an answer");
    assert!(answer.option(opt::DOMAIN_LIST).is_none());
    assert!(answer.option(opt::DNS_SERVERS).is_some() && answer.len <= 1452);
    answer.na().one();
}

// Covers SV-113.
#[test]
fn an_answer_that_cannot_fit_is_not_sent() {
    let mut fx = Fixture::new();
    let long_id = [7u8; 1450];
    let message = relayed(
        "2001:db8:1::1",
        &[(opt::INTERFACE_ID, &long_id)],
        Msg::solicit().na(1, &[]),
    );
    assert!(fx.send_relayed(&message).is_none());
    assert_eq!(fx.discarded(Discard::ReplyTooLong), 1);
}

// Covers SV-113.
#[test]
fn a_request_whose_answer_cannot_fit_leaves_no_leases() {
    let mut fx = Fixture::new();
    fx.commit();
    let request_with = |ias: u32, id_len: usize| {
        let request = (1..=ias).fold(Msg::request(), |message, iaid| message.na(iaid, &[]));
        relayed(
            "2001:db8:1::1",
            &[(opt::INTERFACE_ID, &vec![7; id_len])],
            request,
        )
    };
    assert!(fx.send_relayed(&request_with(8, 1200)).is_none());
    assert_eq!(fx.discarded(Discard::ReplyTooLong), 1);
    fx.drain();
    let has_updates =
        |message: &ToStore| matches!(message, ToStore::Batch(batch) if !batch.updates.is_empty());
    assert!(!fx.to_store.iter().any(has_updates), "nothing is recorded");
    assert_eq!(
        fx.send_relayed(&request_with(8, 800))
            .expect("a Reply")
            .ias
            .len(),
        8
    );
    assert_eq!(
        fx.send_relayed(&request_with(3, 1200))
            .expect("a Reply")
            .ias
            .len(),
        3
    );
}

// Covers SV-113, SV-332.
#[test]
fn withdrawn_leases_are_truncated_to_fit() {
    let mut fx = Fixture::new();
    let addresses: Vec<String> = (1..=60).map(|n| format!("2001:db8:77::{n:x}")).collect();
    let names: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let reply = fx.send(Msg::renew().na(1, &names)).expect("a Reply");
    let returned = reply
        .na()
        .leases
        .iter()
        .filter(|(_, _, valid)| *valid == 0)
        .count();
    assert!(
        (25..50).contains(&returned) && reply.len <= 1500 - 48,
        "{returned} of 60 in {}",
        reply.len
    );
    let ias = (1..=16).fold(Msg::renew(), |message, iaid| message.na(iaid, &names[..2]));
    let reply = fx.send(ias.xid([4, 4, 4])).expect("a Reply");
    assert!(
        reply
            .ias
            .iter()
            .all(|ia| !ia.leases.is_empty() || ia.status.is_some()),
        "no IA is empty"
    );
}

// Covers SV-132.
#[test]
fn a_misplaced_option_is_skipped_and_the_rest_is_used() {
    let mut fx = Fixture::new();
    // Misplaced: a top-level address, a prefix in an IA_NA, and a Status Code and Preference from a client.
    let mut ia = vec![0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    ia.extend([0, 26, 0, 25]);
    ia.extend([0; 25]);
    let message = Msg::solicit()
        .opt(opt::IA_ADDR, &[0; 24])
        .opt(opt::IA_NA, &ia)
        .opt(13, &[0, 5])
        .opt(7, &[9]);
    let answer = fx.send(message).expect("an Advertise");
    answer.na().one();
}

// Covers SV-155.
#[test]
fn messages_from_unknown_link_are_dropped() {
    let mut fx = Fixture::new();
    let leased = ["2001:db8:1::1042"];
    for message in [
        Msg::solicit().na(1, &[]),
        Msg::request().na(1, &leased),
        Msg::rebind().na(1, &leased),
    ] {
        let relayed = relayed("2001:db8:77::1", &[], message);
        assert!(fx.send_relayed(&relayed).is_none());
    }
    assert_eq!(fx.discarded(Discard::NoLink), 3);
    let confirm = Msg::of(crate::codec::wire::msg::CONFIRM).na(1, &leased);
    assert!(
        fx.send_relayed(&relayed("2001:db8:77::1", &[], confirm))
            .is_none()
    );
    assert_eq!(fx.discarded(Discard::UnknownLinkConfirm), 1);
}

// Covers SV-211, SV-215.
#[test]
fn every_ia_is_answered_and_refused_ones_have_zero_timers() {
    let mut wire = network();
    wire.pools.truncate(1);
    wire.relationships[0].pools.truncate(1);
    let mut fx = Fixture::with("fe-a", wire);
    let reply = fx
        .send(
            Msg::request()
                .na(7, &[])
                .pd(7, &[])
                .na(8, &["2001:db8:77::1"]),
        )
        .expect("a Reply");
    let returned: Vec<_> = reply
        .ias
        .iter()
        .map(|ia| (ia.kind, ia.iaid, ia.leases.len(), ia.status))
        .collect();
    assert_eq!(returned[0], (IaKind::Na, 7, 1, None));
    assert_eq!(
        returned[1],
        (IaKind::Pd, 7, 0, Some(status::NO_PREFIX_AVAIL)),
        "SV-312"
    );
    assert_eq!(returned[2], (IaKind::Na, 8, 0, Some(status::NOT_ON_LINK)));
    assert!(reply.ias[1..].iter().all(|ia| (ia.t1, ia.t2) == (0, 0)));
}

// Covers SV-312.
#[test]
fn exhaustion_status_is_inside_each_ia() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.pool_exhausted(super::fixture::ADDRESSES);
    fx.pool_exhausted(super::fixture::PREFIXES);
    let reply = fx
        .send(Msg::request().na(1, &[]).pd(2, &[]))
        .expect("a Reply");
    assert_eq!(reply.na().status, Some(status::NO_ADDRS_AVAIL));
    assert_eq!(reply.pd().status, Some(status::NO_PREFIX_AVAIL));
    assert_eq!(reply.status, None);
}

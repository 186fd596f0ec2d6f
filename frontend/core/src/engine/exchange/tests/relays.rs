//! Relay-reply construction: SV-103, SV-134 for relays, SV-171 to SV-175; LQ-07's stored chain.

use super::{Fixture, Msg, relayed};
use crate::codec::wire::{SERVER_PORT, msg, opt};
use leasehold_model::session::ToStore;

// Covers SV-171, SV-172, SV-173.
#[test]
fn each_level_is_mirrored_with_its_own_options() {
    let mut fx = Fixture::new();
    let inner = relayed(
        "2001:db8:1::1",
        &[
            (opt::INTERFACE_ID, b"in"),
            (opt::RELAY_SOURCE_PORT, &[0, 0]),
        ],
        Msg::solicit().na(1, &[]),
    );
    let outer = relayed(
        "::",
        &[
            (opt::INTERFACE_ID, b"out"),
            (opt::RELAY_SOURCE_PORT, &[0x12, 0x34]),
        ],
        inner,
    );
    let answer = fx
        .send_on(3, "2001:db8:ff::1", 6000, "2001:db8:ff::2", &outer)
        .expect("a Relay-reply");
    assert_eq!(
        (answer.to.address.to_string().as_str(), answer.to.port),
        ("2001:db8:ff::1", 6000),
        "SV-103"
    );
    assert_eq!(
        answer.to.source.map(|s| s.to_string()).as_deref(),
        Some("2001:db8:ff::2")
    );
    let levels: Vec<_> = answer
        .levels
        .iter()
        .map(|(header, options)| (header.link_address.to_string(), options.clone()))
        .collect();
    let options = |id: &[u8], port: &[u8]| {
        vec![
            (opt::INTERFACE_ID, id.to_vec()),
            (opt::RELAY_SOURCE_PORT, port.to_vec()),
        ]
    };
    assert_eq!(
        levels,
        [
            ("::".into(), options(b"out", &[0x12, 0x34])),
            ("2001:db8:1::1".into(), options(b"in", &[0, 0]))
        ]
    );
    assert!(
        answer.option(opt::INTERFACE_ID).is_none(),
        "never in a client message"
    );
    answer.na().one();
}

// Covers SV-103.
#[test]
fn without_option_135_the_answer_goes_to_port_547() {
    let mut fx = Fixture::new();
    let message = relayed("2001:db8:1::1", &[], Msg::solicit().na(1, &[]));
    let answer = fx
        .send_on(3, "2001:db8:ff::1", 6000, "2001:db8:ff::2", &message)
        .expect("a Relay-reply");
    assert_eq!(answer.to.port, SERVER_PORT);
}

// Covers SV-174.
#[test]
fn an_echo_request_gets_back_even_unknown_options() {
    let mut fx = Fixture::new();
    let echo_codes = [0, 37, 0x7f, 0xff, 0, 18];
    let options: [(u16, &[u8]); 4] = [
        (opt::ECHO_REQUEST, &echo_codes),
        (0x7fff, b"?"),
        (opt::REMOTE_ID, &[0, 0, 0, 9, 1]),
        (opt::INTERFACE_ID, b"i"),
    ];
    let answer = fx
        .send_relayed(&relayed(
            "2001:db8:1::1",
            &options,
            Msg::solicit().na(1, &[]),
        ))
        .expect("an answer");
    let mut echoed: Vec<u16> = answer.levels[0].1.iter().map(|(code, _)| *code).collect();
    echoed.sort_unstable();
    assert_eq!(echoed, [opt::INTERFACE_ID, opt::REMOTE_ID, 0x7fff]);
}

// Covers SV-175.
#[test]
fn nine_levels_and_more_are_served() {
    let mut fx = Fixture::new();
    let mut message = relayed("2001:db8:1::1", &[], Msg::solicit().na(1, &[]));
    for _ in 1..12 {
        message = relayed("::", &[], message);
    }
    assert_eq!(
        fx.send_relayed(&message)
            .expect("a Relay-reply")
            .levels
            .len(),
        12
    );
}

/// Encodes the data of a Relay-Supplied Options option (66).
fn supplied(options: &[(u16, &[u8])]) -> Vec<u8> {
    let each = options.iter().flat_map(|(code, data)| {
        let len = u16::try_from(data.len()).expect("short");
        [&code.to_be_bytes()[..], &len.to_be_bytes()[..], data].concat()
    });
    each.collect()
}

// Covers SV-176.
#[test]
fn allowed_relay_supplied_options_rank_after_ours_innermost_first() {
    let mut wire = super::fixture::network();
    wire.relay_supplied = vec![65, opt::DNS_SERVERS.into(), 31];
    let mut fx = Fixture::with("fe-a", wire);
    let solicit = || {
        Msg::solicit()
            .na(1, &[])
            .oro(&[65, opt::DNS_SERVERS, 31, opt::NTP_SERVER])
    };
    let inner = supplied(&[(65, b"inner"), (opt::NTP_SERVER, b"no")]);
    let outer = supplied(&[(65, b"outer"), (31, &[7; 16]), (opt::DNS_SERVERS, &[9; 16])]);
    let chain = relayed(
        "::",
        &[(opt::RSOO, &outer)],
        relayed("2001:db8:1::1", &[(opt::RSOO, &inner)], solicit()),
    );
    let answer = fx.send_relayed(&chain).expect("an Advertise");
    assert_eq!(
        answer.option(65),
        Some(b"inner".as_slice()),
        "the innermost level wins"
    );
    assert_eq!(answer.option(31), Some([7; 16].as_slice()));
    assert!(answer.option(opt::NTP_SERVER).is_none(), "not on the list");
    assert_ne!(
        answer.option(opt::DNS_SERVERS),
        Some([9; 16].as_slice()),
        "the server's own value wins"
    );
    assert!(answer.option(opt::RSOO).is_none());
    let without_oro = relayed(
        "2001:db8:1::1",
        &[(opt::RSOO, &outer)],
        Msg::solicit().na(1, &[]),
    );
    assert!(
        fx.send_relayed(&without_oro)
            .expect("an Advertise")
            .option(65)
            .is_none()
    );
}

// Covers SV-109, SV-176.
#[test]
fn first_relay_supplied_singleton_wins() {
    let mut wire = super::fixture::network();
    wire.relay_supplied = vec![17, 65, opt::NTP_SERVER.into()];
    let mut fx = Fixture::with("fe-a", wire);
    let vendor_option = |enterprise: u8, value: u8| [0, 0, 0, enterprise, 0, 1, 0, 1, value];
    let all = supplied(&[
        (65, b"first"),
        (opt::NTP_SERVER, b"a"),
        (65, b"second"),
        (opt::NTP_SERVER, b"b"),
        (17, &vendor_option(9, 1)),
        (17, &vendor_option(9, 2)),
        (17, &vendor_option(8, 3)),
    ]);
    let solicit = Msg::solicit().na(1, &[]).oro(&[65, opt::NTP_SERVER, 17]);
    let answer = fx
        .send_relayed(&relayed("2001:db8:1::1", &[(opt::RSOO, &all)], solicit))
        .expect("an Advertise");
    let sent = |code: u16| -> Vec<Vec<u8>> {
        answer
            .options
            .iter()
            .filter(|(c, _)| *c == code)
            .map(|(_, data)| data.clone())
            .collect()
    };
    assert_eq!(sent(65), [b"first".to_vec()]);
    assert_eq!(
        sent(opt::NTP_SERVER),
        [b"a".to_vec(), b"b".to_vec()],
        "may repeat"
    );
    assert_eq!(
        sent(17),
        [vendor_option(9, 1).to_vec(), vendor_option(8, 3).to_vec()],
        "OP-02: one for each enterprise"
    );
}

// Covers SV-176, SV-203.
#[test]
fn relays_cannot_supply_unrequestable_options() {
    let mut wire = super::fixture::network();
    wire.relay_supplied = vec![14, opt::DNS_SERVERS.into()];
    leasehold_model::network::fill_defaults(&mut wire);
    let errors = leasehold_model::network::Network::from_wire(&wire)
        .expect_err("Rapid Commit is the server's");
    assert!(
        errors.iter().any(|error| error.field == "relay_supplied"),
        "{errors:?}"
    );
}

// Covers SV-111, SV-176.
#[test]
fn truncated_relay_supplied_option_discards_message() {
    let mut fx = Fixture::new();
    let cut = &supplied(&[(65, b"abc")])[..5];
    assert!(
        fx.send_relayed(&relayed(
            "2001:db8:1::1",
            &[(opt::RSOO, cut)],
            Msg::solicit().na(1, &[])
        ))
        .is_none()
    );
    assert_eq!(fx.discarded(crate::codec::Discard::TruncatedOption), 1);
}

// Covers SV-177.
#[test]
fn relayed_message_type_is_validated() {
    use crate::codec::Discard;
    let mut fx = Fixture::new();
    for (kind, reason) in [
        (200, Discard::UnknownMessage),
        (msg::REPLY, Discard::ServerMessage),
        (msg::RELAY_REPLY, Discard::ServerMessage),
        (14, Discard::UnsupportedMessage),
    ] {
        let before = fx.discarded(reason);
        assert!(
            fx.send_relayed(&relayed("2001:db8:1::1", &[], Msg::of(kind)))
                .is_none()
        );
        assert_eq!(fx.discarded(reason), before + 1, "{kind}");
    }
}

// Covers LQ-07.
#[test]
fn relay_path_is_recorded() {
    let mut fx = Fixture::new();
    fx.to_store.clear();
    let inner = relayed(
        "2001:db8:1::1",
        &[(opt::INTERFACE_ID, b"in")],
        Msg::request().na(1, &[]),
    );
    let outer = relayed("::", &[], inner);
    fx.send_relayed(&outer).expect("a Relay-reply");
    let extra = fx
        .to_store
        .iter()
        .find_map(|message| match message {
            ToStore::Batch(batch) => batch.updates.first().map(|update| update.extra.clone()),
            _ => None,
        })
        .flatten()
        .expect("a promise with relay data");
    let relay = extra.relay().expect("relay data");
    assert_eq!(relay.peer_address, super::fixture::ip("fe80::c"));
    let mut innermost = relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, b"in")], []);
    innermost.truncate(innermost.len() - 4);
    assert_eq!(relay.relay_chain.to_vec(), relayed("::", &[], innermost));
    assert_eq!(relay.relay_chain.first(), Some(&msg::RELAY_FORWARD));
}

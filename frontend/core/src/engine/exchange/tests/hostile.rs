//! Malformed messages with truncated, extended, empty or oversized options.
//!
//! Each message must have exactly one outcome (answered, discarded or held), and any answer must be valid.

use super::fixture::{OTHER_SERVER_DUID, SERVER_DUID, network};
use super::message::DUID;
use super::properties::assert_valid_answer;
use super::{Fixture, Msg, Response, relayed};
use crate::codec::wire::{msg, opt};
use crate::codec::{Discard, MessageKind, decode};
use leasehold_proto::v1;

/// The message types that the server handles.
pub(super) const KINDS: [u8; 8] = [
    msg::SOLICIT,
    msg::REQUEST,
    msg::CONFIRM,
    msg::RENEW,
    msg::REBIND,
    msg::RELEASE,
    msg::DECLINE,
    msg::INFORMATION_REQUEST,
];

/// The default network without rate limits, which would drop messages before they test anything.
pub(super) fn unlimited_network() -> v1::Network {
    let limits = v1::Limits {
        messages_per_client: Some(0),
        ..v1::Limits::default()
    };
    v1::Network {
        limits: Some(limits),
        ..network()
    }
}

pub(super) fn unlimited_fixture() -> Fixture {
    Fixture::with("fe-a", unlimited_network())
}

/// A message with only the identifiers that its type requires.
pub(super) fn minimal_message(kind: u8) -> Msg {
    match kind {
        msg::SOLICIT | msg::CONFIRM | msg::REBIND | msg::INFORMATION_REQUEST => Msg::of(kind),
        _ => Msg::to_server(kind),
    }
}

/// A message with every known option that a client may send.
fn maximal_message(kind: u8) -> Msg {
    let message = minimal_message(kind)
        .oro(&[23, 24, 31, 32, 56, 59, 67, 82, 83, 103])
        .elapsed_ms(2500)
        .rapid_commit()
        .opt(opt::RECONF_ACCEPT, &[])
        .opt(opt::AUTH, &[3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2])
        .opt(opt::USER_CLASS, &[0, 2, b'u', b'c'])
        .opt(opt::VENDOR_CLASS, &[0, 0, 1, 1, 0, 2, b'v', b'c'])
        .opt(opt::VENDOR_OPTS, &[0, 0, 1, 1, 0, 1, 0, 1, 9])
        .opt(opt::CLIENT_FQDN, b"\x01\x04host\x07example\0")
        .opt(opt::CLIENT_ARCH_TYPE, &[0, 7])
        .opt(opt::CLIENT_NII, &[1, 3, 16])
        .opt(opt::IA_TA, &[0, 0, 0, 1])
        .opt(0xfff0, b"unknown");
    if kind == msg::INFORMATION_REQUEST {
        return message;
    }
    message
        .na(1, &["2001:db8:1::1042", "2001:db8:1::1043"])
        .pd(1, &["2001:db8:8000:100::/56", "::/60"])
}

/// The number of messages answered, discarded, held or awaiting a commit.
fn outcome_count(fx: &Fixture) -> u64 {
    let counters = fx.engine.counters();
    counters.discards.iter().sum::<u64>()
        + counters.advertises
        + counters.replies
        + counters.held
        + counters.commit_waits
}

/// Sends a direct or relayed datagram, and asserts that it has exactly one outcome and that any answer is valid.
pub(super) fn send_checked(fx: &mut Fixture, bytes: &[u8]) -> Option<Response> {
    let before = outcome_count(fx);
    let is_relayed = bytes.first() == Some(&msg::RELAY_FORWARD);
    let answer = if is_relayed {
        fx.send_relayed(bytes)
    } else {
        fx.send(bytes)
    };
    assert_eq!(outcome_count(fx), before + 1, "one outcome per message");
    if let Some(answer) = &answer {
        let decoded = decode(bytes).expect("an answered message decodes");
        let message = &decoded.message;
        assert_eq!(answer.transaction_id, message.transaction_id, "SV-201");
        assert_eq!(answer.client_id.as_deref(), message.client_id, "SV-201");
        // A Reply to a Confirm has only a top-level status.
        if message.kind != MessageKind::Confirm {
            assert_valid_answer(message.kind.to_wire(), answer);
        }
    }
    answer
}

/// The offsets at which the header and each option end.
fn boundaries(message: &[u8]) -> Vec<usize> {
    let mut all = vec![4];
    let mut at = 4;
    while let Some([_, _, high, low]) = message.get(at..).and_then(|rest| rest.first_chunk::<4>()) {
        at += 4 + usize::from(u16::from_be_bytes([*high, *low]));
        all.push(at);
    }
    all
}

// Covers SV-111.
#[test]
fn message_truncated_in_a_critical_option_gets_no_answer() {
    for kind in KINDS {
        let mut fx = unlimited_fixture();
        let whole = maximal_message(kind);
        let whole = whole.as_ref();
        let boundaries = boundaries(whole);
        for len in 0..whole.len() {
            let cut = &whole[..len];
            let answers = [
                send_checked(&mut fx, cut),
                // The enclosing Relay-forward is well formed.
                send_checked(
                    &mut fx,
                    &relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, b"if")], cut),
                ),
            ];
            let partial_option = boundaries
                .iter()
                .rfind(|start| **start <= len)
                .map_or(&[][..], |start| &whole[*start..len]);
            let critical = [
                opt::CLIENT_ID,
                opt::SERVER_ID,
                opt::IA_NA,
                opt::IA_PD,
                opt::ORO,
                opt::RAPID_COMMIT,
            ];
            let is_cut = matches!(partial_option, [a, b, _, _, ..] if critical.contains(&u16::from_be_bytes([*a, *b])));
            assert!(
                !is_cut || answers.iter().all(Option::is_none),
                "type {kind} cut at {len}"
            );
        }
    }
}

// Covers SV-111.
#[test]
fn truncated_relayed_message_gets_no_answer() {
    let mut fx = unlimited_fixture();
    let inner = relayed(
        "2001:db8:1::1",
        &every_relay_option(),
        maximal_message(msg::REQUEST),
    );
    let whole = relayed("::", &every_relay_option(), inner);
    for len in 0..whole.len() {
        assert!(
            send_checked(&mut fx, &whole[..len]).is_none(),
            "cut at {len} of {}",
            whole.len()
        );
    }
    send_checked(&mut fx, &whole).expect("the complete message is answered");
}

/// Every option that relays add.
fn every_relay_option() -> Vec<(u16, &'static [u8])> {
    vec![
        (opt::INTERFACE_ID, b"port"),
        (opt::REMOTE_ID, &[0, 0, 0, 9, 7]),
        (opt::SUBSCRIBER_ID, b"subscriber"),
        (opt::RELAY_ID, &[0, 3, 0, 1, 9]),
        (opt::RELAY_SOURCE_PORT, &[0, 0]),
        (opt::CLIENT_LINKLAYER_ADDR, &[0, 1, 2, 0, 0, 0, 0, 1]),
        (opt::RSOO, &[0, 65, 0, 4, 1, b'a', 0, 0]),
        (opt::ECHO_REQUEST, &[0, 37, 0, 18, 0, 9, 0xff, 0xf0]),
        (0xfff0, b"echo me"),
    ]
}

/// Collects the offsets of all length fields, including nested ones.
fn length_fields(bytes: &[u8], from: usize, to: usize, found: &mut Vec<usize>) {
    let mut at = from;
    while at + 4 <= to {
        let code = u16::from_be_bytes([bytes[at], bytes[at + 1]]);
        let data = at + 4;
        let end = data + usize::from(u16::from_be_bytes([bytes[at + 2], bytes[at + 3]]));

        found.push(at + 2);
        match code {
            opt::IA_NA | opt::IA_PD => length_fields(bytes, data + 12, end, found),
            opt::IA_ADDR => length_fields(bytes, data + 24, end, found),
            opt::IA_PREFIX => length_fields(bytes, data + 25, end, found),
            opt::VENDOR_OPTS => length_fields(bytes, data + 4, end, found),
            opt::USER_CLASS => found.push(data),
            opt::VENDOR_CLASS => found.push(data + 4),
            opt::RELAY_MESSAGE => {
                let header = if bytes[data] == msg::RELAY_FORWARD {
                    34
                } else {
                    4
                };
                length_fields(bytes, data + header, end, found);
            }
            _ => {}
        }
        at = end;
    }
}

// Covers SV-111.
#[test]
fn message_with_any_wrong_length_field_is_dropped_or_gets_a_valid_answer() {
    for kind in KINDS {
        let mut fx = unlimited_fixture();
        let direct = maximal_message(kind).as_ref().to_vec();
        let by_relay = relayed("2001:db8:1::1", &every_relay_option(), &direct);
        for (whole, header) in [(direct, 4), (by_relay, 34)] {
            let mut fields = Vec::new();
            length_fields(&whole, header, whole.len(), &mut fields);
            assert!(fields.len() > 13, "{} length fields", fields.len());
            for at in fields {
                let actual = u16::from_be_bytes([whole[at], whole[at + 1]]);
                let bad_lengths = [
                    0,
                    1,
                    actual / 2,
                    actual.wrapping_sub(1),
                    actual + 1,
                    actual + 4,
                    0x7fff,
                    0xffff,
                ];
                for bad_length in bad_lengths {
                    let mut bytes = whole.clone();
                    bytes[at..at + 2].copy_from_slice(&bad_length.to_be_bytes());
                    send_checked(&mut fx, &bytes);
                }
            }
        }
    }
}

// Covers SV-106.
#[test]
fn only_duids_of_3_to_130_bytes_are_accepted() {
    let mut fx = unlimited_fixture();
    for len in [
        0usize, 1, 2, 3, 4, 127, 128, 129, 130, 131, 132, 255, 256, 1024, 65_000,
    ] {
        let duid = vec![0x5a; len];
        let legal = (3..=130).contains(&len);
        let answer = send_checked(
            &mut fx,
            Msg::bare(msg::SOLICIT).client(&duid).na(1, &[]).as_ref(),
        );
        assert_eq!(answer.is_some(), legal, "a client's DUID of {len} bytes");
        assert!(answer.is_none_or(|answer| answer.client_id == Some(duid.clone())));
        let before = (
            fx.discarded(Discard::OtherServer),
            fx.discarded(Discard::BadDuidLength),
        );
        assert!(
            send_checked(
                &mut fx,
                Msg::of(msg::RENEW).server(&duid).na(1, &[]).as_ref()
            )
            .is_none()
        );
        let after = (
            fx.discarded(Discard::OtherServer),
            fx.discarded(Discard::BadDuidLength),
        );
        let expected = if legal {
            (before.0 + 1, before.1)
        } else {
            (before.0, before.1 + 1)
        };
        assert_eq!(after, expected, "a server's DUID of {len} bytes");
        // A relay's DUID is opaque.
        if len <= 1024 {
            let by_relay = relayed(
                "2001:db8:1::1",
                &[(opt::RELAY_ID, &duid)],
                Msg::solicit().na(1, &[]),
            );
            assert!(
                send_checked(&mut fx, &by_relay).is_some(),
                "a relay's DUID of {len} bytes"
            );
        }
    }
    // An option of 65,535 bytes cannot fit in a datagram.
    for code in [opt::CLIENT_ID, opt::SERVER_ID] {
        let mut bytes = Msg::bare(msg::REQUEST).opt(code, DUID).as_ref().to_vec();
        bytes[6..8].copy_from_slice(&[0xff, 0xff]);
        assert!(send_checked(&mut fx, &bytes).is_none());
        bytes.resize(65_535, 7);
        assert!(send_checked(&mut fx, &bytes).is_none());
    }
    // Another server's DUID, as long as ours.
    assert_eq!(OTHER_SERVER_DUID.len(), SERVER_DUID.len());
    assert!(
        send_checked(
            &mut fx,
            Msg::of(msg::RENEW)
                .server(OTHER_SERVER_DUID)
                .na(1, &[])
                .as_ref()
        )
        .is_none()
    );
}

// Covers SV-111.
#[test]
fn empty_messages_and_options_are_dropped_or_get_a_valid_answer() {
    for kind in KINDS {
        let mut fx = unlimited_fixture();
        assert!(send_checked(&mut fx, &[kind]).is_none());
        send_checked(&mut fx, &[kind, 0, 0, 0]);
        for code in (0..=200).chain([0xfff0, 0xffff]) {
            send_checked(&mut fx, Msg::bare(kind).opt(code, &[]).as_ref());
            send_checked(
                &mut fx,
                minimal_message(kind).opt(code, &[]).na(1, &[]).as_ref(),
            );
            // Nested in an IA, nested in a lease, and repeated to fill a datagram.
            let empty = [code.to_be_bytes(), [0, 0]].concat();
            let ia = [&[0; 12][..], &empty].concat();
            send_checked(&mut fx, minimal_message(kind).opt(opt::IA_NA, &ia).as_ref());
            let lease = [&[0; 12][..], &[0, 5, 0, 28], &[0; 24], &empty].concat();
            send_checked(
                &mut fx,
                minimal_message(kind).opt(opt::IA_NA, &lease).as_ref(),
            );
            send_checked(
                &mut fx,
                minimal_message(kind)
                    .opt(opt::VENDOR_OPTS, &[&[0; 4][..], &empty].concat())
                    .as_ref(),
            );
            send_checked(
                &mut fx,
                &relayed(
                    "2001:db8:1::1",
                    &[(code, &[])],
                    minimal_message(kind).na(1, &[]),
                ),
            );
        }
        let zeros = [&[kind, 1, 2, 3][..], &vec![0; 65_531]].concat();
        assert!(
            send_checked(&mut fx, &zeros).is_none(),
            "16,382 empty options"
        );
    }
    let mut fx = unlimited_fixture();
    assert!(send_checked(&mut fx, &[]).is_none());
    assert!(send_checked(&mut fx, &relayed("2001:db8:1::1", &[], [])).is_none());
}

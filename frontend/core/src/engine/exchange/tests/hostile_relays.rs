//! Malformed Relay-forwards: deep nesting, truncated headers, no link-address at any level, too many options.

use super::fixture::MULTICAST;
use super::hostile::{KINDS, minimal_message, send_checked, unlimited_fixture};
use super::{Fixture, Msg, relayed};
use crate::codec::Discard;
use crate::codec::wire::{RELAY_LEVELS_MAX, msg, opt};
use leasehold_model::session::ToStore;

/// Wraps a message in `levels` Relay-forwards. Only the innermost has a link-address.
fn nested(levels: usize, inner: &Msg) -> Vec<u8> {
    (0..levels).fold(inner.as_ref().to_vec(), |inner, level| {
        relayed(if level == 0 { "2001:db8:1::1" } else { "::" }, &[], inner)
    })
}

// Covers SV-171, SV-175.
#[test]
fn relay_levels_are_mirrored_up_to_the_limit_and_dropped_beyond_it() {
    for kind in KINDS {
        let mut fx = unlimited_fixture();
        let message = match kind {
            msg::INFORMATION_REQUEST => minimal_message(kind),
            _ => minimal_message(kind).na(1, &["2001:db8:1::1042"]),
        };
        for levels in 0..=40 {
            let too_deep = fx.discarded(Discard::RelayTooDeep);
            let answer = send_checked(&mut fx, &nested(levels, &message));
            let within_limit = levels <= RELAY_LEVELS_MAX;
            assert_eq!(
                fx.discarded(Discard::RelayTooDeep) - too_deep,
                u64::from(!within_limit),
                "{levels} levels"
            );
            assert!(within_limit || answer.is_none());
            if let Some(answer) = answer {
                assert_eq!(answer.levels.len(), levels);
            }
        }
        assert!(
            fx.engine.counters().replies + fx.engine.counters().advertises > 30,
            "type {kind}"
        );
    }
}

// Covers SEC-06.
#[test]
fn maximum_nesting_is_dropped() {
    let mut fx = unlimited_fixture();
    let deepest = nested(1700, &Msg::solicit().na(1, &[]));
    assert!(deepest.len() > 64_000);
    assert!(send_checked(&mut fx, &deepest).is_none());
    assert_eq!(fx.discarded(Discard::RelayTooDeep), 1);
}

// Covers SV-111.
#[test]
fn truncated_relay_header_is_dropped_at_every_level() {
    let mut fx = unlimited_fixture();
    let message = Msg::solicit().na(1, &[]);
    for outer in 0..=4 {
        let whole = nested(2, &message);
        for len in 0..34 {
            let before = fx.discarded(Discard::TruncatedHeader);
            let bytes =
                (0..outer).fold(whole[..len].to_vec(), |inner, _| relayed("::", &[], inner));
            assert!(
                send_checked(&mut fx, &bytes).is_none(),
                "{outer} levels around {len} bytes"
            );
            assert_eq!(fx.discarded(Discard::TruncatedHeader), before + 1);
        }
        // A relay header without a Relay Message.
        let before = fx.discarded(Discard::RelayWithoutMessage);
        let bytes = (0..outer).fold(whole[..34].to_vec(), |inner, _| relayed("::", &[], inner));
        assert!(send_checked(&mut fx, &bytes).is_none());
        assert_eq!(fx.discarded(Discard::RelayWithoutMessage), before + 1);
    }
}

// Covers SV-152, SV-155.
#[test]
fn without_a_link_address_at_any_level_the_interface_selects_the_link() {
    for levels in 1..=RELAY_LEVELS_MAX {
        let mut fx = unlimited_fixture();
        let bytes = (0..levels).fold(Msg::solicit().na(1, &[]).as_ref().to_vec(), |inner, _| {
            relayed("::", &[], inner)
        });
        assert!(
            send_checked(&mut fx, &bytes).is_none(),
            "the interface has no link"
        );
        assert_eq!(fx.discarded(Discard::NoLink), 1);
        let answer = fx
            .send_on(1, "fe80::1d", 547, MULTICAST, &bytes)
            .expect("the interface's link counts");
        assert_eq!(answer.levels.len(), levels);
        answer.na().one();
    }
}

// Covers SV-177.
#[test]
fn invalid_message_types_are_dropped_when_relayed() {
    let mut fx = unlimited_fixture();
    for kind in (0..=u8::MAX).filter(|kind| !KINDS.contains(kind) && *kind != msg::RELAY_FORWARD) {
        let message = Msg::of(kind).na(1, &[]);
        assert!(
            send_checked(&mut fx, &relayed("2001:db8:1::1", &[], &message)).is_none(),
            "type {kind}"
        );
        assert!(
            send_checked(&mut fx, message.as_ref()).is_none(),
            "type {kind}"
        );
    }
}

// Covers SV-174.
#[test]
fn an_echo_request_for_everything_is_bounded_by_the_answer() {
    let mut fx = unlimited_fixture();
    let codes: Vec<u8> = (0..256u16).flat_map(u16::to_be_bytes).collect();
    let long = vec![7; 1300];
    for count in 1..=8 {
        let mut options: Vec<(u16, &[u8])> = vec![(opt::ECHO_REQUEST, &codes)];
        options.extend((0..count).map(|_| (opt::SUBSCRIBER_ID, &long[..1300 / count])));
        send_checked(
            &mut fx,
            &relayed("2001:db8:1::1", &options, Msg::solicit().na(1, &[])),
        );
    }
    // More codes than the decoder accepts.
    let codes: Vec<u8> = (0..257u16).flat_map(u16::to_be_bytes).collect();
    let bytes = relayed(
        "2001:db8:1::1",
        &[(opt::ECHO_REQUEST, &codes)],
        Msg::solicit().na(1, &[]),
    );
    assert!(send_checked(&mut fx, &bytes).is_none());
}

/// The relay chain length, in bytes, of each update sent to the store.
fn chain_lengths(fx: &Fixture) -> Vec<usize> {
    let batches = fx.to_store.iter().filter_map(|message| match message {
        ToStore::Batch(batch) => Some(batch),
        _ => None,
    });
    let extras = batches
        .flat_map(|batch| &batch.updates)
        .filter_map(|update| update.extra.as_ref());
    extras
        .filter_map(|extra| extra.relay())
        .map(|relay| relay.relay_chain.len())
        .collect()
}

// Covers LQ-07, SEC-06.
#[test]
fn stored_relay_chain_is_bounded() {
    // Nine levels with every option that relays use.
    let mut fx = unlimited_fixture();
    fx.to_store.clear();
    let relay_options: [(u16, &[u8]); 4] = [
        (opt::INTERFACE_ID, b"a port's name"),
        (opt::REMOTE_ID, &[0, 0, 0, 9, 1, 2, 3, 4, 5, 6, 7, 8]),
        (opt::SUBSCRIBER_ID, b"a subscriber"),
        (opt::RELAY_ID, &[0, 3, 0, 1, 2, 0, 0, 0, 0, 9]),
    ];
    let request = Msg::request().na(1, &[]).as_ref().to_vec();
    let bytes = (0..9).fold(request.clone(), |inner, _| {
        relayed("2001:db8:1::1", &relay_options, inner)
    });
    send_checked(&mut fx, &bytes)
        .expect("a Relay-reply")
        .na()
        .one();
    assert_eq!(
        chain_lengths(&fx),
        [bytes.len() - request.len() - 4],
        "stored verbatim"
    );
    // A relay option that fills a datagram. The store would refuse a batch with a thousand such leases.
    let mut fx = unlimited_fixture();
    fx.to_store.clear();
    let long = vec![7; 60_000];
    send_checked(
        &mut fx,
        &relayed("2001:db8:1::1", &[(0xfff0, &long)], &request),
    )
    .expect("still answered");
    assert_eq!(chain_lengths(&fx), [0], "the chain is not stored");
}

// Covers SV-171.
#[test]
fn answer_echoes_maximum_field_values() {
    let mut fx = unlimited_fixture();
    let mut bytes = relayed(
        "2001:db8:1::1",
        &[],
        Msg::solicit().xid([0xff; 3]).na(u32::MAX, &[]),
    );
    bytes[1] = u8::MAX;
    let answer = send_checked(&mut fx, &bytes).expect("an answer");
    assert_eq!(answer.levels[0].0.hop_count, u8::MAX);
    assert_eq!(
        (answer.transaction_id.0, answer.na().iaid),
        ([0xff; 3], u32::MAX)
    );
}

// Covers SV-113.
#[test]
fn no_answer_is_longer_than_a_client_can_receive() {
    // Interface-Ids so long that the answer fits, just fits, and does not.
    for length in (1200..1450).step_by(7) {
        let mut fx = unlimited_fixture();
        let id = vec![7; length];
        let message = minimal_message(msg::REQUEST)
            .na(1, &[])
            .pd(2, &[])
            .oro(&[23, 24]);
        let bytes = relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, &id)], message);
        let answer = send_checked(&mut fx, &bytes);
        let too_long = fx.discarded(Discard::ReplyTooLong);
        assert_eq!(
            u64::from(answer.is_none()),
            too_long,
            "an Interface-Id of {length} bytes"
        );
    }
}

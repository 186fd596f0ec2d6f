//! Classification agrees with the decoder on valid datagrams and never panics on others.

use proptest::prelude::*;

use super::super::{Class, class_of};
use super::*;
use crate::codec::wire::RELAY_LEVELS_MAX;
use crate::codec::{MessageKind, decode};

fn class_of_type(kind: u8) -> Class {
    match kind {
        msg::RENEW | msg::REBIND | msg::CONFIRM | msg::RELEASE | msg::DECLINE => Class::Extending,
        msg::REQUEST => Class::Requesting,
        _ => Class::Soliciting,
    }
}

#[test]
fn every_message_type_is_classified_through_0_to_40_relay_levels() {
    for kind in (0..=u8::MAX).filter(|kind| *kind != msg::RELAY_FORWARD) {
        let mut bytes = message(kind, 7, 3);
        for levels in 0..=40 {
            let within_limit = levels <= RELAY_LEVELS_MAX;
            let expected = if within_limit {
                class_of_type(kind)
            } else {
                Class::Soliciting
            };
            assert_eq!(
                class_of(&bytes),
                expected,
                "type {kind} through {levels} relays"
            );
            bytes = relayed(7, &bytes);
        }
    }
}

#[test]
fn unparseable_datagram_gets_lowest_class() {
    let whole = relayed(1, &message(msg::RENEW, 1, 0));
    // Wherever the datagram is cut, the Relay Message option is missing or runs past the end.
    for len in 0..whole.len() {
        assert_eq!(
            class_of(&whole[..len]),
            Class::Soliciting,
            "cut to {len} bytes"
        );
    }
    assert_eq!(class_of(&whole), Class::Extending);
    assert_eq!(
        class_of(&[msg::RENEW, 1, 2]),
        Class::Soliciting,
        "a header cut short"
    );
    let mut many = vec![msg::RELAY_FORWARD; 34];
    many.extend([0; 4 * 300]);
    many.extend(&whole[34..]);
    assert_eq!(
        class_of(&many),
        Class::Soliciting,
        "behind more options than the decoder reads"
    );
}

proptest! {
    // Covers SEC-06.
    #[test]
    fn classification_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = class_of(&bytes);
        let relayed = [&[msg::RELAY_FORWARD][..], &bytes].concat();
        let _ = class_of(&relayed);
    }

    #[test]
    fn peek_agrees_with_decoder(
        kind in 1u8..=11,
        levels in 0usize..=RELAY_LEVELS_MAX,
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        let mut bytes = message(kind, 5, 6);
        for _ in 0..levels {
            bytes = relayed(5, &bytes);
        }
        for (at, value) in changes {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        if let Ok(decoded) = decode(&bytes) {
            let expected = match decoded.message.kind {
                MessageKind::Renew
                | MessageKind::Rebind
                | MessageKind::Confirm
                | MessageKind::Release
                | MessageKind::Decline => Class::Extending,
                MessageKind::Request => Class::Requesting,
                _ => Class::Soliciting,
            };
            prop_assert_eq!(class_of(&bytes), expected);
        }
    }
}

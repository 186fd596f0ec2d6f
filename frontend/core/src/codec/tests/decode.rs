//! Decoding and validation of client messages.

use super::super::client_info::ITEMS_MAX;
use super::super::wire::{IAS_MAX, OPTIONS_MAX, msg, opt};
use super::super::{Discard, IaKind, MessageKind, decode, validate};
use super::*;

fn decode_direct(bytes: &[u8]) -> super::super::ClientMessage<'_> {
    let decoded = decode(bytes).unwrap();
    assert!(decoded.relay.is_none(), "a direct message");
    decoded.message
}

fn discard_reason(bytes: &[u8]) -> Discard {
    decode(bytes).map(|_| ()).unwrap_err()
}

#[test]
fn decodes_all_solicit_fields() {
    let bytes = rich_solicit();
    let message = decode_direct(&bytes);
    assert_eq!(message.kind, MessageKind::Solicit);
    assert_eq!(message.transaction_id, XID);
    assert_eq!(message.client_id, Some(CLIENT_DUID));
    assert_eq!(message.server_id, None);
    assert_eq!(message.elapsed_centisecs, 250);
    assert_eq!(message.elapsed_ms(), 2_500);
    assert!(message.oro.contains(24) && !message.oro.contains(25));
    assert_eq!(message.oro.iter().collect::<Vec<_>>(), [23, 24, 82]);
    assert!(message.rapid_commit && message.reconfigure_accept);
    assert_eq!(
        message.options.first(opt::CLIENT_FQDN),
        Some(&[1, 1, b'h', 0][..])
    );
    assert_eq!(message.options.iter().count(), 14);
    assert_eq!((message.repeated_options, message.repeated_iaids), (0, 0));

    let na: Vec<_> = message
        .ias_of(IaKind::Na)
        .flat_map(|ia| ia.leases())
        .collect();
    assert_eq!(
        na.iter().map(|l| (l.bits, l.len_bits)).collect::<Vec<_>>(),
        [(ADDRESS, 128), (ADDRESS + 1, 128)]
    );
    assert_eq!((na[0].preferred_secs, na[0].valid_secs), (3_600, 7_200));
    let pd: Vec<_> = message
        .ias_of(IaKind::Pd)
        .flat_map(|ia| ia.leases())
        .collect();
    assert_eq!(
        pd.iter().map(|l| (l.bits, l.len_bits)).collect::<Vec<_>>(),
        [(PREFIX, 56), (0, 60)]
    );
}

// Covers SV-106.
#[test]
fn duid_is_opaque_and_3_to_130_bytes() {
    for (len, valid) in [
        (0, false),
        (2, false),
        (3, true),
        (130, true),
        (131, false),
        (500, false),
    ] {
        for code in [opt::CLIENT_ID, opt::SERVER_ID] {
            let bytes = message_of(msg::RENEW, &[tlv(code, &vec![0xff; len])]);
            let outcome = decode(&bytes).map(|_| ());
            assert_eq!(
                outcome,
                if valid {
                    Ok(())
                } else {
                    Err(Discard::BadDuidLength)
                },
                "{code} {len}"
            );
        }
    }
}

// Covers SV-107.
#[test]
fn one_iaid_may_name_an_ia_na_and_an_ia_pd() {
    let bytes = message_of(
        msg::SOLICIT,
        &[ia(IaKind::Na, 5, &[]), ia(IaKind::Pd, 5, &[])],
    );
    let message = decode_direct(&bytes);
    assert_eq!((message.ias.len(), message.repeated_iaids), (2, 0));
}

// Covers SV-108.
#[test]
fn unknown_options_are_ignored_and_unknown_messages_dropped() {
    let bytes = message_of(
        msg::SOLICIT,
        &[
            tlv(0, &[]),
            tlv(40_000, &[1]),
            tlv(opt::CLIENT_ID, CLIENT_DUID),
        ],
    );
    assert_eq!(decode_direct(&bytes).client_id, Some(CLIENT_DUID));
    for kind in 0..=u8::MAX {
        let outcome = decode(&message_of(kind, &[])).map(|_| ());
        let expected = match kind {
            1 | 3 | 4 | 5 | 6 | 8 | 9 | 11 | 36 => Ok(()),
            2 | 7 | 10 | 13 | 15 | 37 => Err(Discard::ServerMessage),
            12 => Err(Discard::TruncatedHeader),
            14 | 16..=35 => Err(Discard::UnsupportedMessage),
            _ => Err(Discard::UnknownMessage),
        };
        assert_eq!(outcome, expected, "{kind}");
    }
}

// Covers SV-109.
#[test]
fn first_instance_of_a_singleton_counts() {
    let other: &[u8] = &[9, 9, 9, 9];
    let bytes = message_of(
        msg::SOLICIT,
        &[
            tlv(opt::CLIENT_ID, CLIENT_DUID),
            tlv(opt::CLIENT_ID, other),
            tlv(opt::ORO, &[0, 23]),
            tlv(opt::ORO, &[0, 24]),
            tlv(opt::ELAPSED_TIME, &[0, 1]),
            tlv(opt::ELAPSED_TIME, &[0, 2]),
            tlv(opt::VENDOR_CLASS, &[0, 0, 0, 1]),
            tlv(opt::VENDOR_CLASS, &[0, 0, 0, 2]),
            tlv(opt::USER_CLASS, &[0, 0]),
            tlv(opt::USER_CLASS, &[0, 0]),
        ],
    );
    let message = decode_direct(&bytes);
    assert_eq!(message.client_id, Some(CLIENT_DUID));
    assert_eq!(message.oro.iter().collect::<Vec<_>>(), [23]);
    assert_eq!(message.elapsed_centisecs, 1);
    assert_eq!(message.repeated_options, 4, "vendor classes may repeat");
}

// Covers SV-110.
#[test]
fn first_ia_of_an_iaid_counts() {
    let bytes = message_of(
        msg::SOLICIT,
        &[
            ia(IaKind::Na, 7, &[ia_addr(1)]),
            ia(IaKind::Na, 7, &[ia_addr(2)]),
            ia(IaKind::Na, 8, &[]),
        ],
    );
    let message = decode_direct(&bytes);
    assert_eq!(
        message.ias.iter().map(|ia| ia.iaid).collect::<Vec<_>>(),
        [7, 8]
    );
    assert_eq!(message.ias[0].leases().next().unwrap().bits, 1);
    assert_eq!(message.repeated_iaids, 1);
}

// Covers SV-111.
#[test]
fn truncated_known_option_drops_message() {
    let whole = rich_solicit();
    let boundaries: Vec<usize> = {
        let message = decode_direct(&whole);
        let mut at = 4;
        let ends = message.options.iter().map(|option| {
            at += 4 + option.data.len();
            at
        });
        std::iter::once(4).chain(ends).collect()
    };
    const UNKNOWN: u16 = 0xfff0;
    for len in 0..=whole.len() {
        let outcome = decode(&whole[..len]).map(|_| ());
        let partial_option = boundaries
            .iter()
            .rfind(|start| **start <= len)
            .map(|start| &whole[*start..len]);
        let expected = match partial_option {
            None => Err(Discard::TruncatedHeader),
            Some([a, b, _, _, ..]) if u16::from_be_bytes([*a, *b]) != UNKNOWN => {
                Err(Discard::TruncatedOption)
            }
            Some(_) => Ok(()),
        };
        assert_eq!(outcome, expected, "cut at {len} of {}", whole.len());
    }
}

/// dhcpcd 10.0.2 sends up to three bytes after its last option. Later versions send about twenty bytes of stale
/// memory.
// Covers SV-111.
#[test]
fn trailing_garbage_is_ignored() {
    let valid = message_of(
        msg::REQUEST,
        &[tlv(opt::CLIENT_ID, CLIENT_DUID), ia(IaKind::Na, 7, &[])],
    );
    for tail in [
        &[0][..],
        &[0, 3],
        &[0, 0, 0],
        &[0x20, 0x5b, 0x8c, 0x55, 0x55, 0x55, 0, 0],
        &[0; 7],
    ] {
        let bytes = [&valid, tail].concat();
        let message = decode_direct(&bytes);
        assert_eq!(
            (message.client_id, message.ias.len()),
            (Some(CLIENT_DUID), 1),
            "{tail:?}"
        );
        let whole = message
            .options
            .iter()
            .filter(|option| option.code != 0)
            .count();
        assert_eq!(whole, 2, "{tail:?}");
    }
}

/// Whether `len` zero bytes are valid data for this option in a client message. Unused options accept any length.
fn length_is_legal(code: u16, len: usize) -> bool {
    match code {
        1 | 2 => (3..=130).contains(&len),
        3 | 25 => len == 12 || (len > 12 && (len - 12).is_multiple_of(4)),
        6 => len.is_multiple_of(2),
        7 | 19 => len == 1,
        8 => len == 2,
        11 => len >= 11,
        13 => len >= 2,
        14 | 20 => len == 0,
        32 | 82 | 83 => len == 4,
        _ => true,
    }
}

// Covers SV-111.
#[test]
fn options_are_accepted_only_with_a_legal_length() {
    for code in 0..=150u16 {
        for len in 0..=140usize {
            let bytes = message_of(msg::SOLICIT, &[tlv(code, &vec![0; len])]);
            assert_eq!(
                decode(&bytes).is_ok(),
                length_is_legal(code, len),
                "option {code} of {len} bytes"
            );
        }
    }
}

// Covers SV-111.
#[test]
fn lease_option_too_short_or_running_past_its_ia_drops_message() {
    for len in 0..24 {
        let bytes = message_of(
            msg::SOLICIT,
            &[ia(IaKind::Na, 1, &[tlv(opt::IA_ADDR, &vec![0; len])])],
        );
        assert_eq!(discard_reason(&bytes), Discard::BadOptionLength, "{len}");
    }
    for len in 0..25 {
        let bytes = message_of(
            msg::SOLICIT,
            &[ia(IaKind::Pd, 1, &[tlv(opt::IA_PREFIX, &vec![0; len])])],
        );
        assert_eq!(discard_reason(&bytes), Discard::BadOptionLength, "{len}");
    }
    // The inner option claims 25 bytes, but only 24 remain in its IA, although the message continues.
    let mut overlong = ia_addr(1);
    overlong[3] = 25;
    let bytes = message_of(
        msg::SOLICIT,
        &[ia(IaKind::Na, 1, &[overlong]), tlv(0xfff0, &[0; 8])],
    );
    assert_eq!(discard_reason(&bytes), Discard::TruncatedOption);
    // The same one level further down, inside the lease.
    let lease = tlv(opt::IA_ADDR, &[&[0; 24][..], &[0, 13, 0, 9, 0, 0]].concat());
    let bytes = message_of(msg::SOLICIT, &[ia(IaKind::Na, 1, &[lease])]);
    assert_eq!(discard_reason(&bytes), Discard::TruncatedOption);
}

// Covers PD-02.
#[test]
fn prefix_length_is_at_most_128_and_host_bits_are_cleared() {
    for len_bits in 0..=u8::MAX {
        let bytes = message_of(
            msg::SOLICIT,
            &[ia(IaKind::Pd, 1, &[ia_prefix(u128::MAX, len_bits)])],
        );
        if len_bits > 128 {
            assert_eq!(
                discard_reason(&bytes),
                Discard::BadPrefixLength,
                "{len_bits}"
            );
            continue;
        }
        let lease = decode_direct(&bytes).ias[0].leases().next().unwrap();
        assert_eq!(lease.len_bits, len_bits);
        assert_eq!(lease.bits.leading_ones(), u32::from(len_bits));
        assert_eq!(lease.bits.count_ones(), u32::from(len_bits));
    }
}

// Covers OP-01.
#[test]
fn misplaced_options_are_skipped() {
    let bytes = message_of(
        msg::REQUEST,
        &[
            ia_addr(1),
            tlv(opt::RELAY_MESSAGE, &[1]),
            tlv(opt::CLIENT_LINKLAYER_ADDR, &[]),
            ia(
                IaKind::Na,
                1,
                &[
                    ia_prefix(PREFIX, 200),
                    ia(IaKind::Na, 2, &[ia_addr(3)]),
                    ia_addr(4),
                ],
            ),
        ],
    );
    let message = decode_direct(&bytes);
    assert_eq!(message.ias.len(), 1);
    assert_eq!(
        message.ias[0].leases().map(|l| l.bits).collect::<Vec<_>>(),
        [4]
    );
}

// Covers V-01.
#[test]
fn ia_ta_and_server_unicast_are_ignored_whatever_they_hold() {
    let bytes = message_of(
        msg::INFORMATION_REQUEST,
        &[
            tlv(opt::IA_TA, &[1]),
            tlv(opt::SERVER_UNICAST, &[]),
            tlv(opt::IA_TA, &[0; 9]),
        ],
    );
    let message = decode_direct(&bytes);
    assert!(message.ias.is_empty());
    assert_eq!(validate(&message), Ok(()));
}

// Covers SEC-06.
#[test]
fn option_limit_includes_nested_options() {
    let many = |count: u16| vec![tlv(0xfff0, &[]); usize::from(count)];
    assert!(decode(&message_of(msg::SOLICIT, &many(OPTIONS_MAX))).is_ok());
    assert_eq!(
        discard_reason(&message_of(msg::SOLICIT, &many(OPTIONS_MAX + 1))),
        Discard::TooManyOptions
    );
    let in_ia = message_of(msg::SOLICIT, &[ia(IaKind::Na, 1, &many(OPTIONS_MAX))]);
    assert_eq!(discard_reason(&in_ia), Discard::TooManyOptions);
}

/// User Class, Vendor Class and architectures, well formed and malformed in each way.
// Covers SV-108.
#[test]
fn malformed_optional_options_count_as_absent() {
    let with_option = |code, data: &[u8]| {
        message_of(
            msg::SOLICIT,
            &[tlv(opt::CLIENT_ID, CLIENT_DUID), tlv(code, data)],
        )
    };
    let user_class = |data: &[u8]| {
        decode_direct(&with_option(opt::USER_CLASS, data)).has_user_class(|item| item == b"ab")
    };
    assert!(user_class(b"\0\x01x\0\x02ab"));
    for data in [
        &b""[..],
        b"ab",
        b"\0\x02ab\0",
        b"\0\x02ab\0\x09x",
        b"\0\x02ab\xff",
    ] {
        assert!(!user_class(data), "{data:?}");
    }
    let vendor_class = |data: &[u8]| {
        let bytes = with_option(opt::VENDOR_CLASS, data);
        decode_direct(&bytes)
            .has_vendor_class(|enterprise, item| *enterprise == [0, 0, 0, 9] && item == b"ab")
    };
    assert!(vendor_class(b"\0\0\0\x09\0\x02ab"));
    for data in [
        &b""[..],
        b"\0\0\x09",
        b"\0\0\0\x09\0\x02ab\0",
        b"\0\0\0\x09\0\x02ab\0\x09x",
    ] {
        assert!(!vendor_class(data), "{data:?}");
    }
    // A malformed one does not hide another.
    let both = [
        tlv(opt::VENDOR_CLASS, b"\0\0"),
        tlv(opt::VENDOR_CLASS, b"\0\0\0\x09\0\x02ab"),
    ];
    assert!(
        decode_direct(&message_of(msg::SOLICIT, &both)).has_vendor_class(|_, item| item == b"ab")
    );
    assert_eq!(
        decode_direct(&with_option(opt::CLIENT_ARCH_TYPE, &[0, 7, 0, 9])).architectures(),
        [[0, 7], [0, 9]]
    );
    assert!(
        decode_direct(&with_option(opt::CLIENT_ARCH_TYPE, &[0, 7, 0]))
            .architectures()
            .is_empty()
    );
    for data in [&[][..], &[0, 0], &[0, 0, 9, 191, 0, 1, 0, 9, 1]] {
        assert_eq!(
            decode_direct(&with_option(opt::VENDOR_OPTS, data)).client_id,
            Some(CLIENT_DUID)
        );
    }
}

// Covers SEC-06.
#[test]
fn class_items_are_bounded() {
    let items = |count: usize| {
        let data = [b"\0\x02ab".as_slice(), &vec![0; 2 * (count - 1)]].concat();
        decode_direct(&message_of(msg::SOLICIT, &[tlv(opt::USER_CLASS, &data)]))
            .has_user_class(|item| item == b"ab")
    };
    assert!(items(ITEMS_MAX));
    assert!(!items(ITEMS_MAX + 1));
}

// Covers SEC-06.
#[test]
fn ias_and_code_lists_are_bounded() {
    let ias = |count: u32| {
        (0..count)
            .map(|iaid| ia(IaKind::Na, iaid, &[]))
            .collect::<Vec<_>>()
    };
    let most = u32::try_from(IAS_MAX).unwrap();
    assert_eq!(
        decode_direct(&message_of(msg::SOLICIT, &ias(most)))
            .ias
            .len(),
        IAS_MAX
    );
    assert_eq!(
        discard_reason(&message_of(msg::SOLICIT, &ias(most + 1))),
        Discard::TooManyIas
    );
    let oro = |codes: usize| message_of(msg::SOLICIT, &[tlv(opt::ORO, &vec![0; codes * 2])]);
    assert_eq!(decode_direct(&oro(256)).oro.len(), 256);
    assert_eq!(discard_reason(&oro(257)), Discard::TooManyCodes);
    assert_eq!(discard_reason(&vec![1; 65_536]), Discard::OversizedDatagram);
}

// Covers SEC-06.
#[test]
fn a_bomb_of_nested_ias_is_read_without_recursion() {
    // 65 KB of IA_NA in IA_NA: overflows the stack of decoders that recurse.
    let mut bomb = Vec::new();
    while bomb.len() + 16 + 4 <= 65_535 {
        let len = u16::try_from(12 + bomb.len()).unwrap();
        bomb.splice(
            0..0,
            [&[0, 3][..], &len.to_be_bytes()[..], &[0; 12]].concat(),
        );
    }
    let bytes = message_of(msg::SOLICIT, &[bomb]);
    assert_eq!(decode_direct(&bytes).ias.len(), 1);
}

#[test]
fn each_message_type_requires_or_forbids_identifiers_and_ias() {
    for kind in MessageKind::ALL {
        for client_id in [false, true] {
            for server_id in [None, Some(SERVER_DUID)] {
                for with_ia in [false, true] {
                    let mut options = Vec::new();
                    if client_id {
                        options.push(tlv(opt::CLIENT_ID, CLIENT_DUID));
                    }
                    if let Some(duid) = server_id {
                        options.push(tlv(opt::SERVER_ID, duid));
                    }
                    if with_ia {
                        options.push(ia(IaKind::Pd, 1, &[]));
                    }
                    let bytes = message_of(kind.to_wire(), &options);
                    use MessageKind::*;
                    let expected = match (kind, client_id, server_id) {
                        (InformationRequest, ..) if with_ia => Err(Discard::IaInInformationRequest),
                        (InformationRequest, ..) => Ok(()),
                        (AddrRegInform, true, None) => Err(Discard::RegistrationAddress),
                        (AddrRegInform, true, Some(_)) => Err(Discard::UnexpectedServerId),
                        (_, false, _) => Err(Discard::NoClientId),
                        (Solicit | Confirm | Rebind, true, None) => Ok(()),
                        (Solicit | Confirm | Rebind, true, Some(_)) => {
                            Err(Discard::UnexpectedServerId)
                        }
                        (_, true, None) => Err(Discard::NoServerId),
                        (_, true, Some(_)) => Ok(()),
                    };
                    let found = validate(&decode_direct(&bytes));
                    assert_eq!(found, expected, "{kind:?} {client_id} {server_id:?}");
                }
            }
        }
    }
}

#[test]
fn discard_reasons_have_distinct_names_and_dense_indices() {
    let mut names: Vec<_> = Discard::ALL.iter().map(|reason| reason.name()).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), Discard::COUNT);
    for (index, reason) in Discard::ALL.iter().enumerate() {
        assert_eq!(reason.index(), index);
    }
    for (index, kind) in MessageKind::ALL.iter().enumerate() {
        assert_eq!(kind.index(), index);
        assert_eq!(MessageKind::from_wire(kind.to_wire()), Ok(*kind));
    }
}

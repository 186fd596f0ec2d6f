//! The writer's wire format, nesting and limits.

use super::super::encode::EncodeError;
use super::super::wire::{msg, opt, status};
use super::*;

fn options_of(fill: impl FnOnce(&mut Writer<'_>) -> Result<(), EncodeError>) -> Vec<u8> {
    build(msg::REPLY, fill)[4..].to_vec()
}

#[test]
fn header_and_simple_options_match_rfc() {
    let bytes = build(msg::REPLY, |w| {
        w.option_u8(opt::PREFERENCE, 255)?;
        w.option_u16(opt::ELAPSED_TIME, 3_600)?;
        w.option(opt::RAPID_COMMIT, &[])
    });
    assert_eq!(
        bytes,
        [
            7, 0xab, 0xcd, 0xef, 0, 7, 0, 1, 255, 0, 8, 0, 2, 14, 16, 0, 14, 0, 0
        ]
    );
}

#[test]
fn nested_options_get_their_lengths_when_they_end() {
    let bytes = options_of(|w| {
        w.begin_ia(
            IaKind::Na,
            0x0102_0304,
            Timers {
                t1_secs: 5,
                t2_secs: 8,
            },
        )?;
        w.begin_ia_address(
            ADDRESS,
            LeaseTimes {
                preferred_secs: 10,
                valid_secs: 20,
            },
        )?;
        w.status_code(status::SUCCESS, "hi")?;
        w.end_option()?;
        w.end_option()
    });
    let mut expected = vec![0, 3, 0, 48, 1, 2, 3, 4, 0, 0, 0, 5, 0, 0, 0, 8, 0, 5, 0, 32];
    expected.extend(ADDRESS.to_be_bytes());
    expected.extend([0, 0, 0, 10, 0, 0, 0, 20, 0, 13, 0, 4, 0, 0, b'h', b'i']);
    assert_eq!(bytes, expected);
}

// Covers PD-02.
#[test]
fn prefix_is_written_without_host_bits_and_never_longer_than_128() {
    let bytes = options_of(|w| w.ia_prefix(u128::MAX, 59, TIMES));
    assert_eq!(bytes[..4], [0, 26, 0, 25]);
    assert_eq!(bytes[12], 59);
    assert_eq!(bytes[13..29], (u128::MAX << 69).to_be_bytes());
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, 100);
    assert_eq!(
        writer.ia_prefix(0, 129, TIMES),
        Err(EncodeError::BadPrefixLength { len_bits: 129 })
    );
}

#[test]
fn code_list_matches_rfc() {
    let bytes = options_of(|w| w.code_list(opt::ORO, &[23, 0x1234]));
    assert_eq!(bytes, tlv(6, &[0, 23, 0x12, 0x34]));
}

#[test]
fn size_limit_is_never_exceeded() {
    let whole = rich_solicit();
    for limit in 0..=whole.len() {
        let mut out = vec![1, 2, 3];
        let mut writer = Writer::new(&mut out, limit);
        let outcome = writer.raw(&whole);
        assert_eq!(outcome.is_ok(), limit == whole.len());
        assert!(writer.len() <= limit);
    }
    for limit in 0..12 {
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out, limit);
        let outcome = writer.option(1, &[0; 8]);
        assert_eq!(
            outcome,
            Err(EncodeError::MessageTooLong { limit_bytes: limit })
        );
        assert!(
            writer.is_empty(),
            "an option is written whole or not at all"
        );
    }
}

#[test]
fn option_longer_than_its_length_field_is_an_error() {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, 1_000_000);
    let error = EncodeError::OptionTooLong {
        code: 9,
        len_bytes: 65_536,
    };
    assert_eq!(writer.option(9, &[0; 65_536]), Err(error));
    writer.begin_option(9).unwrap();
    writer.raw(&[0; 65_536]).unwrap();
    assert_eq!(writer.end_option(), Err(error));
    let mut writer = Writer::new(&mut out, 1_000_000);
    writer.option(9, &[0; 65_535]).unwrap();
    assert_eq!(writer.len(), 65_539);
}

#[test]
fn unbalanced_options_are_errors() {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, 100);
    assert_eq!(writer.end_option(), Err(EncodeError::NoOpenOption));
    writer.begin_option(1).unwrap();
    assert_eq!(writer.finish(), Err(EncodeError::OpenOption { open: 1 }));
    let mut writer = Writer::new(&mut out, 1_000);
    let depth = (0..100)
        .take_while(|_| writer.begin_option(1).is_ok())
        .count();
    assert_eq!(depth, 40);
    assert_eq!(writer.begin_option(1), Err(EncodeError::NestedTooDeep));
}

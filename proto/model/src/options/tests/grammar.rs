//! Tests for the option type grammar.

use super::*;
use crate::options::catalogue::{CATALOGUE, NEWLY_RESERVED, RESERVED};
use crate::options::grammar::Type;
use proptest::prelude::*;

fn encode_as(ty: &str, value: &Value) -> Result<Vec<u8>, ValueError> {
    encode(&Type::parse(ty).unwrap(), value)
}

#[test]
fn catalogue_types_parse() {
    for entry in CATALOGUE {
        Type::parse(entry.ty).unwrap_or_else(|error| panic!("{}: {error}", entry.name));
    }
}

#[test]
fn codes_and_names_of_the_catalogue_are_unique_and_in_order() {
    let ranges = CATALOGUE.iter().map(|entry| (entry.code, entry.code));
    let reserved = RESERVED
        .iter()
        .chain(NEWLY_RESERVED)
        .map(|row| (row.first, row.last));
    let mut all: Vec<_> = ranges.chain(reserved).collect();
    assert!(CATALOGUE.is_sorted_by(|a, b| a.code < b.code));
    assert!(RESERVED.is_sorted_by(|a, b| a.last < b.first));
    all.sort_unstable();
    assert!(all.windows(2).all(|pair| pair[0].1 < pair[1].0), "{all:?}");
    for (i, entry) in CATALOGUE.iter().enumerate() {
        assert!(
            CATALOGUE[..i].iter().all(|other| other.name != entry.name),
            "{}",
            entry.name
        );
    }
}

#[test]
fn basic_types_encode_correctly() {
    let cases = [
        ("u8", number(255), "ff"),
        ("u16", number(258), "0102"),
        ("u32", number(16_909_060), "01020304"),
        ("bool", Value::Bool(true), "01"),
        ("empty", Value::Bool(true), ""),
        (
            "address",
            text("2001:db8::1"),
            "20010db8000000000000000000000001",
        ),
        ("ipv4", text("192.0.2.1"), "c0000201"),
        ("prefix", text("2001:db8:8000::/33"), "21 20010db880"),
        ("prefix", text("::/0"), "00"),
        ("prefix4", text("192.0.2.128/25"), "19 c0000280"),
        ("name", text("a_b.c-1."), "03 615f62 03 632d31 00"),
        ("string", text("é"), "c3a9"),
        ("opaque", text("0x0aFF"), "0aff"),
        ("opaque", text("ab"), "6162"),
        ("address*", list([]), ""),
        ("len8(string)+", texts(["a", "bc"]), "01 61 02 6263"),
        (
            "len16(u8*)*",
            list([list([]), list([number(7)])]),
            "0000 0001 07",
        ),
        (
            "u16, address, len16(string)*",
            list([number(5), text("::1"), texts(["x"])]),
            "0005 00000000000000000000000000000001 0001 78",
        ),
        (
            "(u8, ipv4)+",
            list([
                list([number(1), text("0.0.0.1")]),
                list([number(2), text("0.0.0.2")]),
            ]),
            "01 00000001 02 00000002",
        ),
        (
            "a: u8, b: string",
            table([("b", text("z")), ("a", number(3))]),
            "03 7a",
        ),
        ("i8*", list([-128, -1, 0, 127].map(number)), "80 ff 00 7f"),
        (
            "i16(-5..-2), i32, u8",
            list([-2, -18_000, 255].map(number)),
            "fffe ffffb9b0 ff",
        ),
        ("u8, [u8, u16]", list([number(1)]), "01"),
        (
            "u8, [u8, u16]",
            list([number(1), number(2), number(3)]),
            "01 02 0003",
        ),
        (
            "{1 a: u8, 2 b*: ipv4}",
            table([
                ("b", texts(["0.0.0.1", "0.0.0.2"])),
                ("a", number(3)),
                ("9", text("0xff")),
            ]),
            "0001 0001 03 0002 0004 00000001 0002 0004 00000002 0009 0001 ff",
        ),
        (
            "{}",
            table([("5", table([("type", text("u16")), ("value", number(1))]))]),
            "0005 0002 0001",
        ),
        (
            "{5 up: empty}",
            table([("up", Value::Bool(true))]),
            "0005 0000",
        ),
    ];
    for (ty, value, expected) in cases {
        let sent = encode_as(ty, &value).unwrap_or_else(|error| panic!("{ty}: {error}"));
        assert_eq!(sent, hex(expected), "{ty}");
        let decoded = decode(&Type::parse(ty).unwrap(), &sent).unwrap();
        assert_eq!(encode_as(ty, &decoded), Ok(sent), "{ty}");
    }
}

#[test]
fn invalid_types_are_refused_with_a_reason() {
    let cases = [
        ("", "unexpected end of type"),
        ("u64", "unknown type `u64`; the supported types are u8"),
        ("U8", "syntax error at `U8`"),
        ("u8 u8", "syntax error at `u8`"),
        ("i8(..128)", "invalid bounds -128..128"),
        ("u8(-1..)", "invalid bounds -1..255"),
        ("i8(-..)", "syntax error"),
        ("u8(5..3)", "invalid bounds 5..3"),
        ("u8(0..256)", "invalid bounds 0..256"),
        ("string*", "add a length prefix, as in len16(string)*"),
        ("string, u8", "must come last"),
        ("(u8, [u8]), u8", "must come last"),
        ("a: u8, u8", "cannot mix named and unnamed"),
        ("a: u8, a: u8", "duplicate field name `a`"),
        ("u8, [{}]", "its presence can be detected"),
        ("empty*", "list items must be at least one byte"),
        ("one{}", "needs at least one sub-option"),
        ("{1 a: u8, 1 b: u8}", "conflict"),
        ("{1 a: u8, 2 a: u8}", "conflict"),
        ("{70000 a: u8}", "maximum of 65535"),
        ("((((((((((u8))))))))))", "nested more than"),
        (
            "{1 a: {1 a: {1 a: {1 a: {1 a: {1 a: {1 a: {1 a: u8}}}}}}}}",
            "nested more than",
        ),
    ];
    for (ty, expected) in cases {
        let error = Type::parse(ty).expect_err(ty).to_string();
        assert!(error.contains(expected), "{ty}: {error}");
    }
    assert!(
        Type::parse(&"u8,".repeat(400))
            .unwrap_err()
            .to_string()
            .contains("longer than")
    );
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Parsing never panics.
    #[test]
    fn any_text_is_a_type_or_an_error(text in "[a-z0-9 ,:*+!(){}\\[\\].]{0,60}") {
        let _ = Type::parse(&text);
    }

    /// Valid data survives a decode and encode round trip.
    #[test]
    fn any_data_is_refused_or_reads_back(code in 0u32..160, data in proptest::collection::vec(any::<u8>(), 0..60)) {
        let dictionary = Dictionary::default();
        if dictionary.check(code, &data).is_ok() {
            let instance = Instance { code: u16::try_from(code).unwrap(), data };
            let DecodedOptions { named, raw } = dictionary.decode(std::slice::from_ref(&instance));
            let reencoded = match (&named[..], &raw[..]) {
                ([(name, value)], []) => dictionary.encode(name, value),
                ([], [(code, value)]) => dictionary.encode_raw(code, value),
                _ => panic!("{named:?} {raw:?}"),
            };
            prop_assert_eq!(reencoded, Ok(vec![instance]));
        }
    }
}

//! Tests for values that match an option's type but violate its RFC.

use super::*;

/// Each softwire option with `ports` embedded, and the error path to it.
fn softwires(ports: &Value) -> [(&'static str, Value, &'static str); 3] {
    let options = || table([("ports", ports.clone())]);
    let rules = list([table([
        ("flags", number(1)),
        ("ea_length", number(16)),
        ("prefix4", text("192.0.2.0/24")),
        ("prefix", text("2001:db8::/40")),
        ("options", options()),
    ])]);
    let binding = table([
        ("address", text("192.0.2.1")),
        ("prefix", text("2001:db8::/56")),
        ("options", options()),
    ]);
    let map_e = table([
        ("rules", rules.clone()),
        ("border_relays", texts(["2001:db8::1"])),
    ]);
    let map_t = table([
        ("rules", rules),
        ("default_mapping", text("2001:db8:ffff::/64")),
    ]);
    let lightweight = table([
        ("border_relays", texts(["2001:db8::1"])),
        ("binding", binding),
    ]);
    [
        (
            "map_e",
            list([map_e]),
            "item 1: rules: item 1: options: ports: ",
        ),
        ("map_t", map_t, "rules: item 1: options: ports: "),
        (
            "lightweight_4over6",
            lightweight,
            "binding: options: ports: ",
        ),
    ]
}

fn ports(offset: i64, psid_length: i64, psid: i64) -> Value {
    table([
        ("offset", number(offset)),
        ("psid_length", number(psid_length)),
        ("psid", number(psid)),
    ])
}

// Covers OP-02.
#[test]
fn invalid_port_parameters_are_refused() {
    let dictionary = Dictionary::default();
    let cases = [
        (
            ports(6, 4, 3),
            "psid: has bits set after the first 4 (RFC 7598 §4.5); write 0x3000 for PSID 3",
        ),
        (ports(0, 16, 0xffff), ""),
        (ports(6, 4, 0x3000), ""),
        (ports(6, 0, 0), ""),
        (
            ports(6, 0, 1),
            "psid: must be 0 when `psid_length` is 0 (RFC 7598 §4.5)",
        ),
        (
            ports(6, 4, 0x3100),
            "psid: has bits set after the first 4 (RFC 7598 §4.5); clear them to get 0x3000",
        ),
        (ports(12, 4, 0xf000), ""),
        (
            ports(15, 4, 0x3000),
            "psid_length: 4 bits at offset 15 do not fit in a 16-bit port number (RFC 7598 §4.5)",
        ),
    ];
    for (ports, expected) in cases {
        for (name, value, steps) in softwires(&ports) {
            let actual = dictionary
                .encode(name, &value)
                .map(drop)
                .map_err(|error| error.to_string());
            let expected = if expected.is_empty() {
                Ok(())
            } else {
                Err(format!("{steps}{expected}"))
            };
            assert_eq!(actual, expected, "{name}");
        }
    }
}

// Covers OP-02.
#[test]
fn raw_port_parameters_are_validated() {
    let dictionary = Dictionary::default();
    for (name, value, _) in softwires(&ports(6, 4, 0x3000)) {
        let mut instance = dictionary.encode(name, &value).unwrap().swap_remove(0);
        let code = u32::from(instance.code);
        assert_eq!(dictionary.check(code, &instance.data), Ok(()), "{name}");
        let parameters = hex("005d 0004 06 04 3000");
        let at = instance
            .data
            .windows(8)
            .position(|bytes| bytes == parameters)
            .unwrap();
        instance.data[at + 6..at + 8].copy_from_slice(&[0, 3]);
        let actual = dictionary.check(code, &instance.data).unwrap_err().message;
        assert!(
            actual.contains("write 0x3000 for PSID 3"),
            "{name}: {actual}"
        );
    }
}

// Covers OP-02.
#[test]
fn invalid_service_parameters_are_refused() {
    let dictionary = Dictionary::default();
    let with = |parameters: Value| {
        let resolver = [
            ("priority", number(1)),
            ("name", text("a")),
            ("addresses", texts(["2001:db8::1"])),
        ];
        let plain = table(resolver.clone());
        let [priority, name, addresses] = resolver;
        list([
            plain,
            table([priority, name, addresses, ("parameters", parameters)]),
        ])
    };
    let check = |parameters: Value| {
        let check = dictionary.encode("encrypted_dns", &with(parameters));
        check.map(drop).map_err(|error| error.to_string())
    };
    let alpn = || ("alpn", texts(["h2", "dot"]));
    assert_eq!(
        check(table([alpn(), ("9", text("0x01")), ("10", text("0x02"))])),
        Ok(())
    );
    let hint = |key: &str, family: &str| {
        format!(
            "item 2: parameters: {key}: {family} is not allowed here; use `addresses` (RFC 9463)"
        )
    };
    assert_eq!(
        check(table([alpn(), ("4", text("0xc0000201"))])),
        Err(hint("4", "ipv4hint"))
    );
    assert_eq!(
        check(table([("6", text("0x01"))])),
        Err(hint("6", "ipv6hint"))
    );
    assert_eq!(
        check(table([alpn(), ("9", texts(["0x01", "0x02"]))])),
        Err(
            "item 2: parameters: 9: appears 2 times, but is allowed only once (RFC 9460 §2.2)"
                .to_owned()
        )
    );
    let check_raw = |parameters: &str| {
        let data = hex(&format!(
            "0001 0003 016100 0010 20010db8000000000000000000000001 {parameters}"
        ));
        dictionary.check(144, &data).map_err(|error| error.message)
    };
    assert_eq!(check_raw("0001 0003 026832 0009 0001 01"), Ok(()));
    assert!(
        check_raw("0004 0004 c0000201")
            .unwrap_err()
            .contains("ipv4hint")
    );
    assert!(
        check_raw("0009 0001 01 0009 0001 02")
            .unwrap_err()
            .contains("appears 2 times")
    );
}

/// Returns the error for a proposed value, and asserts that it would be valid if already active.
fn strict_error(name: &str, value: &Value) -> Option<String> {
    let dictionary = Dictionary::default();
    let instance = dictionary.encode(name, value).unwrap().swap_remove(0);
    let code = u32::from(instance.code);
    assert_eq!(
        dictionary.check(code, &instance.data),
        Ok(()),
        "{name}: must stay valid if active"
    );
    dictionary
        .check_new(code, &instance.data)
        .err()
        .map(|error| error.message)
}

// Covers OP-02.
#[test]
fn short_location_options_cause_a_warning() {
    let dictionary = Dictionary::default();
    for (code, min_len) in [(36, 3), (63, 16)] {
        assert_eq!(dictionary.warning(code, &vec![0; min_len]), None, "{code}");
        let actual = dictionary.warning(code, &vec![0; min_len - 1]).unwrap();
        assert!(
            actual.contains(&format!("needs at least {min_len} for")),
            "{actual}"
        );
    }
}

// Covers OP-02.
#[test]
fn new_configuration_refuses_unusable_prefix_lengths() {
    let map_t = |mapping: &str| {
        let [_, (_, Value::Table(mut entries), _), _] = softwires(&ports(6, 4, 0x3000)) else {
            panic!()
        };
        entries[1].1 = text(mapping);
        strict_error("map_t", &Value::Table(entries))
    };
    assert_eq!((map_t("2001:db8::/96"), map_t("::/0")), (None, None));
    assert!(
        map_t("2001:db8::/97")
            .unwrap()
            .starts_with("default_mapping: is /97")
    );
    let prefixes = |asm: &str, ssm: &str, unicast: &str| {
        let value = table([
            ("asm", text(asm)),
            ("ssm", text(ssm)),
            ("unicast", text(unicast)),
        ]);
        strict_error("v6_prefix64", &list([value]))
    };
    for unicast in [
        "::/0",
        "2001:db8::/32",
        "2001:db8::/40",
        "2001:db8::/56",
        "64:ff9b::/96",
    ] {
        assert_eq!(prefixes("ff0e::/96", "::/0", unicast), None, "{unicast}");
    }
    assert!(
        prefixes("ff0e::/64", "ff3e::/96", "::/0")
            .unwrap()
            .starts_with("asm: is /64")
    );
    assert!(
        prefixes("ff0e::/96", "ff3e::/32", "::/0")
            .unwrap()
            .starts_with("ssm: is /32")
    );
    assert!(
        prefixes("ff0e::/96", "ff3e::/96", "2001:db8::/33")
            .unwrap()
            .starts_with("unicast: is /33")
    );
}

// Covers OP-02.
#[test]
fn border_relays_are_allowed_at_top_level() {
    let dictionary = Dictionary::default();
    let named = dictionary
        .encode("softwire_border_relays", &texts(["2001:db8::1"]))
        .unwrap();
    let raw = table([("type", text("address")), ("value", text("2001:db8::1"))]);
    assert_eq!(dictionary.encode_raw("90", &raw).unwrap(), named);
    assert_eq!(dictionary.check(90, &named[0].data), Ok(()));
    assert!(
        dictionary.check(90, &[1]).is_err(),
        "an address has 16 bytes"
    );
    assert!(is_requestable(90) && dictionary.is_repeatable(90));
}

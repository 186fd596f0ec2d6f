//! Tests for expression parsing, evaluation and satisfiability.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn option(code: u16, data: &[u8]) -> Vec<u8> {
    [&code.to_be_bytes()[..], &item(data)].concat()
}

fn item(data: &[u8]) -> Vec<u8> {
    [&u16::try_from(data.len()).unwrap().to_be_bytes()[..], data].concat()
}

fn ip(text: &str) -> [u8; 16] {
    text.parse::<std::net::Ipv6Addr>().unwrap().octets()
}

/// A cable modem's Solicit, received through two relays.
fn with_modem<T>(f: impl FnOnce(&Facts<'_>) -> T) -> T {
    let hint = |bits: u8| {
        [
            &[0; 12][..],
            &option(26, &[&[0; 8][..], &[bits], &[0; 16]].concat()),
        ]
        .concat()
    };
    let options = [
        option(
            1,
            &[0, 1, 0, 1, 0, 0, 0, 9, 0x52, 0x54, 0, 0x12, 0x34, 0x56],
        ),
        option(15, &[item(b"staff"), item(b"wifi")].concat()),
        option(
            16,
            &[
                &4491u32.to_be_bytes()[..],
                &item(b"docsis3.0"),
                &item(b"more"),
            ]
            .concat(),
        ),
        option(
            17,
            &[&9u32.to_be_bytes()[..], &option(2, b"other")].concat(),
        ),
        option(
            17,
            &[
                &4491u32.to_be_bytes()[..],
                &option(2, b"ECM"),
                &option(7, &option(1, b"in")),
            ]
            .concat(),
        ),
        option(25, &hint(64)),
        option(25, &hint(56)),
        option(39, b"\x01\x03Box\x07example\0"),
        option(14, &[]),
    ]
    .concat();

    let outer = option(18, b"trunk");
    let inner = option(18, b"olt7:3/1/12");
    let relays = [
        RelayFacts {
            link_address: [0; 16],
            peer_address: ip("2001:db8:7::1"),
            options: &outer,
        },
        RelayFacts {
            link_address: ip("2001:db8:1::1"),
            peer_address: ip("fe80::9"),
            options: &inner,
        },
    ];

    f(&Facts {
        message_type: 1,
        transaction_id: [0, 1, 2],
        options: &options,
        relays: &relays,
        interface: "eth0",
        source: ip("2001:db8:ff::1"),
        destination: ip("ff05::1:3"),
        len: 300,
        link: "lan",
        mac: Some([2, 0, 0, 0, 0, 9]),
        is_known: false,
        pools: &["homes"],
    })
}

fn compile(text: &str) -> Expression {
    Expression::parse(text, &["in", "out"]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn matches(text: &str) -> bool {
    let expression = compile(text);
    with_modem(|facts| {
        let mut evaluator = Evaluator::new(facts);
        evaluator.classes.push(0);
        evaluator.matches(&expression).unwrap()
    })
}

const TRUE: &str = r"
    option[14].exists and not option[20].exists
    option[rapid-commit].hex == '' and option[20].hex == ''
    option [ clientid ] . hex == 0x0001000100000009525400123456
    substring(option[1].hex, -6, 3) == 0x525400
    option[17].option[2].text == 'other'
    vendor.enterprise == 9 and vendor[*].exists and vendor[0].option[2].hex == 'other'
    vendor[4491].option[2].hex == 'ECM' and vendor[4491].option[7].option[1].hex == 'in'
    vendor-class[4491].data == 'docsis3.0' and vendor-class[*].data[1] == 'more' and vendor-class[*].data[2] == ''
    vendor-class.enterprise == 0x0000118b and not vendor-class[9].exists
    member('VENDOR_CLASS_docsis3.0') and not member('VENDOR_CLASS_more')
    user-class.data == 'staff' and user-class.data[*] == 'wifi' and not user-class.data[*] == 'guest'
    substring(option[25].option[26].hex, 8, 1) == 0x40 and substring(option[25][*].option[26].hex, 8, 1) < 60
    relay6[0].option[18].hex == 'trunk' and split(relay6[-1].option[interface-id].hex, ':/', 4) == '12'
    relay6[1].linkaddr == 2001:db8:1::1 and relay6[-2].linkaddr == :: and relay6[2].peeraddr == ''
    relay6[*].peeraddr in 2001:db8:7::/48 and not relay6[*].linkaddr in 2001:db8:7::/48
    relay6[1].exists and not relay6[-3].exists
    pkt6.msgtype == 1 and pkt6.transid == 258 and pkt.len >= 300 and not pkt.len > 300
    pkt.iface == 'eth0' and addrtotext(pkt.src) == '2001:db8:ff::1' and pkt.dst == ff05::1:3
    duid.type == 1 and duid.hwtype == 1 and duid.time == 9 and duid.enterprise == '' and duid == option[1].hex
    hexstring(duid.mac, ':') == '52:54:00:12:34:56' and hexstring(0xABC, '') == '0abc'
    fqdn == 'box.example' and match('box\..*', fqdn) and not match('box', fqdn) and match('(?i)BOX.+|x', fqdn)
    unknown and not known and member('UNKNOWN') and member('ALL') and member('in') and not member('out')
    link('lan') and pool('homes') and not pool('lan')
    known and known or unknown
    not (known or unknown) or ('a' + 'b') + 'c' == concat('a', 'bc')
    ifelse(known, 'a', ucase('b')) == 'B' sand lcase('aB') != 'aB'
    substring('foobar', 3, all) + substring('foobar', -5, 4) + substring('foobar', -1, -3) == 'baroobaoba'
    substring('foobar', 4, -2) + substring('foobar', 6, -2) + substring('foobar', -7, 2) + substring('ab', 1, -5) == 'oba'
    split('one.two..four', '.', 4) + split('a.b', '.', 0) + split('a.b', '.', 3) + split('a.b', '', 2) == 'foura.b'
    int8totext(0xff) + uint8totext(0xff) + int16totext(0xfffe) + uint32totext(7) + int32totext('') == '-1255-27'
    addrtotext(192.0.2.1) == '192.0.2.1' and 0x0100 > 255 and not option[20].hex < 1";

#[test]
fn urlencode_keeps_only_unreserved_characters() {
    assert!(matches("urlencode('aZ09-._~') == 'aZ09-._~'"));
    assert!(matches("urlencode('e 1/1#7%&') == 'e%201%2F1%237%25%26'"));
    assert!(matches("urlencode(0x000d0aff) == '%00%0D%0A%FF'"));
    assert!(matches("urlencode('') == ''"));
}

// Covers SV-157.
#[test]
fn semantics_match_kea() {
    for text in TRUE.trim().lines() {
        assert!(
            matches(text) && !matches(&format!("not ({text})")),
            "{text}"
        );
        assert_eq!(compile(text).unsatisfiable_reason(&[], &[]), None, "{text}");
    }
    assert!(!matches("addrtotext('abc') == ''") && !matches("not addrtotext('abc') == ''"));
}

#[test]
fn parse_errors_include_position_and_hint() {
    for (text, expected) in [
        (
            "",
            "at the end of the expression: expected a test or a value",
        ),
        (
            "option[1].hex",
            "at the end of the expression: expected `==` or another",
        ),
        (
            "option[1].hex = 'a'",
            "at character 15, `= 'a'`: expected `==`",
        ),
        ("option[1].hex == \"a\"", "single quotes"),
        ("option[1].hex == 'a", "unterminated string"),
        (
            "option[1].hex == 52:54:00:12:34:56",
            "hardware address as 0x",
        ),
        ("option[1].hex == 0xfg", "hexadecimal"),
        ("option[1].exists == 'true'", "does not need `== 'true'`"),
        ("option[70000].exists", "from 0 to 65535"),
        ("option[client-id].exists", "`clientid`"),
        ("option[39].text == 'a'", "`fqdn`"),
        ("relay6[0].option[18].text == 'a'", "`.hex`"),
        ("option[23].option[1].exists", "no sub-options"),
        ("substr(duid, 0, 1) == 'a'", "unknown keyword `substr`"),
        ("pkt4.mac == 0x01", "DHCPv4"),
        ("member('later')", "no class `later` is defined before"),
        ("match('a)|(b', duid)", "invalid regular expression"),
        (
            "match('(a{1000}){1000}', duid)",
            "invalid regular expression",
        ),
        ("match('(?iu:a)', duid)", "the `u` flag"),
        (
            &format!("match('{}', duid)", "a{0}".repeat(2000)),
            "longer than 4096",
        ),
        (
            "user-class.data[*] == relay6[*].linkaddr",
            "two different `[*]` values",
        ),
        ("known unknown", "`and`, `or` or the end"),
        (&"(".repeat(100_000), "more than 32"),
        (&"not ".repeat(50_000), "more than 32"),
        (&"known or ".repeat(25_000), "more than 20000 terms"),
    ] {
        let error = Expression::parse(text, &[]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn unsatisfiable_expressions_are_detected() {
    let solicits = compile("pkt6.msgtype == 1");
    for (text, expected) in [
        (
            "pkt6.msgtype == 0x01",
            "different lengths (4 and 1 bytes); write numbers",
        ),
        ("pkt6.msgtype == 7", "does not match any message type"),
        (
            "relay6[*].linkaddr == '2001:db8::1'",
            "addresses without quotes",
        ),
        (
            "'docsis' == substring(option[16].hex, 6, 4)",
            "at most 4 and 6 bytes",
        ),
        (
            "hexstring(duid.mac, ':') == '52:54:00:AB:CD:EF'",
            "lowercase output",
        ),
        (
            "known and ('a' == 'b' or lcase(fqdn) == 'A')",
            "false for every message",
        ),
        ("known and unknown", "mutually exclusive"),
        (
            "duid == 0x01 and not (known or duid != 0x02)",
            "mutually exclusive",
        ),
        (
            "option[1].exists and not option[clientid].exists",
            "mutually exclusive",
        ),
        (
            "member('in') and pkt6.msgtype == 3",
            "`pkt6.msgtype == 3` and `pkt6.msgtype == 1`",
        ),
    ] {
        let reason = compile(text)
            .unsatisfiable_reason(&[Some(&solicits)], &[])
            .unwrap_or_default();
        assert!(reason.contains(expected), "{text}: {reason}");
    }
    for text in [
        "user-class.data[*] == 'a' and user-class.data[*] == 'b'",
        "not member('in') and pkt6.msgtype == 3",
    ] {
        assert_eq!(
            compile(text).unsatisfiable_reason(&[Some(&solicits)], &[]),
            None,
            "{text}"
        );
    }
}

// Covers SEC-06.
#[test]
fn evaluation_cost_is_bounded() {
    let options = option(15, &item(b"").repeat(30_000));
    let facts = Facts {
        options: &options,
        ..Facts::default()
    };
    let expanding = format!(
        "{}option[15].hex{} == ''",
        "hexstring(".repeat(20),
        ", '::::')".repeat(20)
    );
    for text in [
        &expanding,
        &["user-class.data[*] == 'a'"; 9].join(" or "),
        "match('(.*a){40}', option[15].hex)",
    ] {
        assert_eq!(
            Evaluator::new(&facts).matches(&compile(text)),
            Err(TooCostly),
            "{text}"
        );
    }
    assert!(
        !matches(&["option[14].hex == 'a'"; SIZE_MAX / 2].join(" or ")),
        "the largest expression must fit the budget"
    );
}

#[test]
fn explain_lists_evaluated_atoms_and_values() {
    let expression = compile("(known or duid.type ==\n 3 or 'x' == fqdn) and option[1].exists");
    assert_eq!(
        with_modem(|facts| Evaluator::new(facts).explain(&expression)),
        [
            "`known` is false",
            "`duid.type == 3` is false for 0x00000001",
            "`'x' == fqdn` is false for 'box.example'"
        ]
    );
}

fn candidates(expressions: &[Expression], facts: &Facts<'_>) -> Vec<usize> {
    let candidates = ExpressionIndex::new(expressions.iter().map(Some)).candidates(facts);
    (0..expressions.len())
        .filter(|at| candidates.contains(*at))
        .collect()
}

#[test]
fn index_rules_out_comparisons_with_other_constants() {
    let expressions = [
        "user-class.data[*] == 'wifi'",
        "user-class.data[*] == 'guest'",
        "'other' == fqdn or option[20].exists",
        "not member('in') and duid.type == 3 and pkt6.msgtype == 1 and option[1].exists",
        "duid.type == 3 or known",
    ];
    assert_eq!(
        with_modem(|facts| candidates(&expressions.map(compile), facts)),
        [0, 4]
    );
}

#[test]
fn index_rules_out_nothing_beyond_its_limits() {
    let expressions: Vec<_> = (200..266)
        .map(|code| compile(&format!("option[{code}].exists")))
        .collect();
    assert_eq!(candidates(&expressions, &Facts::default()), [64, 65]);
    let options = option(15, &item(b"").repeat(30_000));
    let expressions = ["user-class.data[*] == 'a'", "option[20].exists"].map(compile);
    assert_eq!(
        candidates(
            &expressions,
            &Facts {
                options: &options,
                ..Facts::default()
            }
        ),
        [0, 1]
    );
}

fn any_test() -> impl Strategy<Value = String> {
    let values = vec![
        "user-class.data",
        "user-class.data[*]",
        "substring(user-class.data[*], 0, 1)",
        "uint8totext(user-class.data[*])",
        "lcase('' + ifelse(member('in'), 'a', 'ab'))",
    ];
    let forms = vec![
        "V == C",
        "C == V",
        "V != C",
        "option[15].exists",
        "option[16].exists",
        "member('in')",
    ];
    let select = |texts: Vec<&'static str>| prop::sample::select(texts);
    let atom = (
        select(forms),
        select(values),
        select(vec!["''", "'a'", "'ab'", "'97'"]),
    )
        .prop_map(|(form, value, constant)| form.replace('V', value).replace('C', constant));
    atom.prop_recursive(3, 8, 2, move |test| {
        (
            test.clone(),
            select(vec!["and", "or", "and not", "or not"]),
            test,
        )
            .prop_map(|(left, operator, right)| format!("({left} {operator} {right})"))
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, rng_seed: RngSeed::Fixed(16), ..ProptestConfig::default() })]

    #[test]
    fn index_never_rules_out_a_match(
        texts in prop::collection::vec(any_test(), 1..8),
        items in prop::collection::vec(prop::sample::select(vec!["", "a", "b", "ab"]), 0..4),
    ) {
        let expressions: Vec<_> = texts.iter().map(|text| compile(text)).collect();
        let options = option(15, &items.iter().flat_map(|text| item(text.as_bytes())).collect::<Vec<_>>());
        let facts = Facts { options: &options, ..Facts::default() };
        let candidates = candidates(&expressions, &facts);
        let mut evaluator = Evaluator::new(&facts);
        evaluator.classes.push(0);
        for (at, expression) in expressions.iter().enumerate() {
            prop_assert!(candidates.contains(&at) || evaluator.matches(expression) == Ok(false), "{}", texts[at]);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, rng_seed: RngSeed::Fixed(15), ..ProptestConfig::default() })]

    #[test]
    fn mutated_input_causes_no_panic_or_false_positive(
        line in any::<prop::sample::Index>(),
        cut in any::<prop::sample::Index>(),
        len in 0..6usize,
        put in "[ -~ä]{0,2}",
        options in prop::collection::vec((0..40u16, prop::collection::vec(0..5u8, 0..30)), 0..8),
    ) {
        let line = *line.get(&TRUE.trim().lines().collect::<Vec<_>>());
        let (head, tail) = line.split_at(cut.index(line.len()));
        let text = format!("{head}{put}{}", tail.get(len..).unwrap_or_default());
        let options: Vec<u8> = options.iter().flat_map(|(code, data)| option(*code, data)).collect();
        for expression in [Expression::parse(&text, &["in", "out"]), Ok(compile(line))].iter().flatten() {
            Evaluator::new(&Facts { options: &options, ..Facts::default() }).explain(expression);
            if with_modem(|facts| Evaluator::new(facts).matches(expression)) == Ok(true) {
                prop_assert_eq!(expression.unsatisfiable_reason(&[], &[]), None);
            }
        }
    }
}

//! Warnings about links, pools and relationships that cannot serve any client.

use super::*;

/// Checks the warnings for a network with additional top-level, link and pool keys. An empty `expected` means none.
#[track_caller]
fn expect([top, link, pool]: [&str; 3], expected: &str) {
    let rest = MINIMAL
        .replace("[[pool]]", &format!("{link}\n[[pool]]"))
        .replace("[auto]", &format!("{pool}\n[auto]"));
    let found = warnings(&format!("{top}\n{rest}"));
    assert!(
        found.contains(expected) && found.is_empty() == expected.is_empty(),
        "{found}"
    );
}

#[test]
fn links_that_no_relay_can_select() {
    let first = |select| format!("[[link]]\nname = 'first'\nregister_addresses = true\n{select}");
    let wide = "interface_id = 'a'";
    let narrow = "select = [{ relay = '2001:db8::1', interface_id = 'a' }]";
    expect([&first(wide), narrow, ""], "link `first` comes first");
    expect([&first(narrow), wide, ""], "");
    expect(
        ["server.relays = ['2001:db8::2']", narrow, ""],
        "is not in `relays`",
    );
    expect(["server.relays = ['::/0']", narrow, ""], "");
    expect(["server.relays = ['::']", "", ""], "no relay can send from");
    expect(
        ["", "select = [{ relay = 'ff05::1:3' }]", ""],
        "no relay can send from",
    );
}

#[test]
fn classes_that_exclude_every_client() {
    let classes =
        |a: &str| format!("class = [{{ name = 'a', {a} }}, {{ name = 'b', test = 'unknown' }}]");
    let a = "classes = ['a']";
    let b = "classes = ['b']";

    for test in ["member('ALL')", "link('lan')"] {
        expect(
            [&classes(&format!("drop = true, test = \"{test}\"")), "", ""],
            "`lan` is never served",
        );
    }

    let dropped = classes("drop = true, user_class = 'x'");
    expect(
        [&dropped, a, ""],
        "`lan` is never served, because all of its clients",
    );
    expect([&dropped, "", a], "`p` is never used");
    expect([&dropped, "classes = ['a', 'b']", b], "");
    expect(
        [&classes("drop = true, test = 'unknown'"), "", b],
        "`p` is never used",
    );
    expect(
        [
            &classes("drop = true, test = 'unknown', user_class = 'x'"),
            "",
            b,
        ],
        "",
    );
    expect(
        [&classes("test = 'known'"), a, b],
        "`p` is never used, because no client can match",
    );
    expect(
        [&classes("test = \"not link('lan')\""), "", a],
        "`p` is never used",
    );
}

#[test]
fn items_with_nothing_to_offer() {
    expect(["", "", "renew_only = true"], "every pool of the link");
    expect(
        ["", "", "empty_by = '2030-06-01T04:00+02:00'"],
        "moves nobody",
    );
    expect(["", "", "autonomy = '1ms'"], "stops all assignments");
    assert!(warnings(&MINIMAL.replace("/64\"\n", "/128\"\n")).contains("anycast"));
    expect(
        [&format!("options.raw.250 = '{}'", "x".repeat(1300)), "", ""],
        "never fits",
    );
    let idle = "relationship = [{ name = 'r', primary = 'fe-b' }]";
    expect([idle, "", ""], "has no clients");
    expect(
        ["[[link]]\nname = 'guests'", "", ""],
        "no [[pool]] and no options",
    );
    expect(
        [
            &format!("{idle}\noptions.nis_domain = 'a'\n[[link]]\nname = 'guests'"),
            "",
            "",
        ],
        "",
    );
}

#[test]
fn names_outside_all_forward_zones() {
    for (domain, hostname, expected) in [
        ("Sub.Lab.", "db", ""),
        ("lab", "DB.Lab.", ""),
        ("org", "db", "`org` is in no forward zone"),
        ("lab", "db.org", "`db.org` is in no forward zone"),
    ] {
        let top = format!(
            "[[zone]]\nname = 'lab'\nservers = ['[::1]:53']\n[[host]]\nname = 'h'\n\
             duid = '00030001020000000001'\nhostname = '{hostname}'\n[names]\ndomain = '{domain}'\n"
        );
        assert!(!warnings(&format!("{top}{MINIMAL}")).contains("forward zone"));
        let found = warnings(&format!("{top}update = 'both'\n{MINIMAL}"));
        assert!(
            found.contains(expected) && found.contains("forward zone") != expected.is_empty(),
            "{found}"
        );
    }
}

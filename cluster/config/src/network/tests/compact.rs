//! Tests of pools inside links, pool defaults, and implied names and relationships.

use super::*;

#[test]
fn two_hundred_vlans_are_the_same_in_both_forms() {
    let mut compact = "pool_defaults.delegated_length = 56\n".to_owned();
    let mut expanded = String::new();
    let mut pools = Vec::new();
    for n in 1..=200 {
        let link = format!("\n[[link]]\nname = 'v{n}'\nprefixes = ['2001:db8:{n}::/64']\n");
        let addresses = format!("addresses = '2001:db8:{n}::/64'");
        let prefixes = format!("prefixes = '3fff:{n}::/40'");
        compact += &format!("{link}pool = [{{ {addresses} }}, {{ {prefixes} }}]\n");
        expanded += &format!(
            "{link}[[pool]]\nname = 'v{n}-addresses'\nlink = 'v{n}'\n{addresses}\n\
             [[pool]]\nname = 'v{n}-prefixes'\nlink = 'v{n}'\n{prefixes}\ndelegated_length = 56\n"
        );
        pools.extend([format!("v{n}-addresses"), format!("v{n}-prefixes")]);
    }
    assert_eq!(compact.lines().count(), 1001);

    let main = |rest: &str| {
        format!("[[relationship]]\nname = 'main'\nprimary = 'a'\npools = {pools:?}\n{rest}")
    };
    for (short, long) in [
        ("frontends = ['a']", main("")),
        ("frontends = ['a', 'b']", main("secondary = 'b'")),
        (
            "relationship = [{ name = 'main', primary = 'a' }]",
            main(""),
        ),
        (
            "frontends = ['a', 'b', 'c']",
            "[auto]\nfrontends = ['a', 'b', 'c']".to_owned(),
        ),
    ] {
        let compact = read(&format!("{short}\n{compact}"));
        let expanded = read(&format!("{expanded}{long}"));
        assert!(
            compact.network == expanded.network && compact.to_wire() == expanded.to_wire(),
            "{short}"
        );
    }
}

#[test]
fn pools_override_defaults_and_follow_their_link() {
    assert_eq!(warnings(COMPACT), "");
    let wire = read(COMPACT).to_wire();
    let pools: Vec<_> = wire
        .pools
        .iter()
        .map(|pool| (pool.length_bits, pool.commit_wait_ms))
        .collect();
    assert_eq!(pools, [(128, 50), (56, 50), (60, 0)]);
    let served: Vec<_> = wire
        .relationships
        .iter()
        .map(|r| format!("{}: {}", r.name, r.pools.join(" ")))
        .collect();
    assert_eq!(
        served,
        ["east: routers", "main: lan-addresses lan-prefixes"]
    );
}

#[test]
fn implied_names_are_valid_and_independent_of_order() {
    let names = |link: &str, pools: &[u8]| -> Vec<String> {
        let mut text =
            format!("frontends = 'a'\n[[link]]\nname = '{link}'\nprefixes = '3fff::/64'\n");
        text.extend(
            pools
                .iter()
                .map(|n| format!("[[link.pool]]\naddresses = '3fff::{n}00/120'\n")),
        );
        read(&text)
            .to_wire()
            .pools
            .into_iter()
            .map(|pool| pool.name)
            .collect()
    };
    assert_eq!(names("lan", &[1, 2]), ["lan-3fff--100", "lan-3fff--200"]);
    assert_eq!(names("lan", &[2, 1]), ["lan-3fff--200", "lan-3fff--100"]);
    assert_eq!(names(&"x".repeat(63), &[1]), ["pool-3fff--100"]);
}

#[test]
fn each_mistake_gives_one_error_at_its_line() {
    for (right, wrong, expected) in [
        ("\"fe-a\", \"fe-b\"", "", "2: frontends: must list"),
        ("fe-b", "fe-a", "2: frontends: `fe-a` is listed twice"),
        ("fe-b", "", "2: frontends: invalid name"),
        (
            "[options]",
            "auto.frontends = ['a']\n[options]",
            "2: frontends: conflicts with [auto]",
        ),
        (
            "east",
            "main",
            "2: frontends: conflicts with the [[relationship]]",
        ),
        (
            "= 56",
            "= 560",
            "8: pool_defaults.delegated_length: must be",
        ),
        ("50ms", "5s", "9: pool_defaults.commit_wait: "),
        (
            "= 56",
            "= 56\nvalid_lifetime = '1d'",
            "9: pool_defaults.valid_lifetime: set this as `valid`",
        ),
        ("\"lan\"", "\"LAN\"", "12: link[1].name: invalid name"),
        (
            "1::/64\" }",
            "9::/64\" }",
            "14: link[1].pool[1].addresses: is not within",
        ),
        (
            "100::/40",
            "100::",
            "14: link[1].pool[2].prefixes: invalid value",
        ),
        (
            "p = \"east",
            "p = \"eats",
            "19: link[2].relationship: unknown relationship",
        ),
        (
            "[[link.pool]]",
            "[link.pool]",
            "21: link[2].pool: must be an array of tables ([[link.pool]])",
        ),
        (
            "fe-c\"",
            "fe-c\"\ninclude = 'a'",
            "34: relationship[1].include: unknown key in this table",
        ),
    ] {
        let found = errors(&COMPACT.replace(right, wrong));
        let found: Vec<_> = found
            .lines()
            .filter(|line| !line.contains(": warning: "))
            .collect();
        assert!(
            found.len() == 1 && found[0].starts_with(&format!("n.toml:{expected}")),
            "{found:#?}"
        );
    }
}

#[test]
fn the_relationship_is_not_guessed_among_several() {
    let text =
        COMPACT.replace("frontends =", "#") + "[[relationship]]\nname = 'west'\nprimary = 'fe-a'";
    assert!(errors(&text).contains("`lan-addresses` is not in any relationship"));
}

#[test]
fn pools_keep_their_generated_names_when_others_come_and_go() {
    let mut active = None;
    for (pools, expected) in [
        ("2:0/112", "lan-addresses"),
        ("1:0/112 2:0/112", "lan-2001-db8--1-0 lan-addresses"),
        ("1:8000/113 2:0/111", "lan-2001-db8--1-0 lan-addresses"),
        (
            "1:0/113 1:8000/113",
            "lan-2001-db8--1-0-2 lan-2001-db8--1-0",
        ),
        ("1:8000/113", "lan-2001-db8--1-0"),
    ] {
        let pools: String = pools
            .split(' ')
            .map(|pool| format!("{{ addresses = '2001:db8::{pool}' }},"))
            .collect();
        let text = format!(
            "frontends = 'a'\n[[link]]\nname = 'lan'\nprefixes = ['2001:db8::/64']\npool = [{pools}]"
        );
        let wire = read(&text).to_wire_after(active.as_ref());
        assert_eq!(
            Vec::from_iter(wire.pools.iter().map(|pool| &*pool.name)).join(" "),
            expected
        );
        assert_eq!(wire.relationships[0].pools.join(" "), expected);
        active = Some(wire);
    }
}

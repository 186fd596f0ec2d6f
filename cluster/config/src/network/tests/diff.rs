//! Tests of the network diff.

use super::*;
use crate::network::diff::{differences, resolve_against};

/// Returns the diff after applying these replacements to `EVERYTHING`.
fn diff_after(replaced: &[(&str, &str)]) -> Vec<String> {
    let mut text = EVERYTHING.to_owned();
    for (old, new) in replaced {
        assert!(text.contains(old), "{old}");
        text = text.replacen(old, new, 1);
    }
    let old = read(EVERYTHING).network;
    differences(
        &old,
        &resolve_against(old.to_wire(), read(&text).to_wire()).unwrap(),
    )
}

#[test]
fn changes_are_listed_per_item_and_option() {
    assert_eq!(diff_after(&[]), Vec::<String>::new());
    assert_eq!(
        diff_after(&[
            ("valid_lifetime = \"4h\"", "valid_lifetime = \"5h\""),
            ("secondary = \"fe-b\"", "secondary = \"fe-c\""),
            ("commit_wait = \"100ms\"\n", ""),
        ]),
        [
            "pool lan-na: commit wait 100ms → 0s",
            "pool lan-na: valid lifetime 4h → 5h",
            "relationship main: secondary fe-b → fe-c",
        ]
    );
    let shards = "frontends = [\"fe-a\", \"fe-b\", \"fe-c\"]";
    assert_eq!(
        diff_after(&[
            ("sol_max_rt = 3600\n", ""),
            ("up = true }", "up = false }"),
            ("32 = \"tftp\"", "32 = \"http\""),
            (
                "aftr_name = \"pool.example.net\"",
                "aftr_name = \"other.example.net\""
            ),
            (shards, "frontends = [\"fe-a\", \"fe-d\", \"fe-c\"]"),
            (
                "vendor_class = [\"9:Phone\"",
                "vendor_class = [\"9:Printer\""
            ),
            ("[\"lan-na\", \"lan-pd\"]", "[\"lan-pd\", \"lan-na\"]"),
        ]),
        [
            "option site.up true → false",
            "option sol_max_rt 3600 → none",
            "option vendor_options.4491.32 tftp → http",
            "auto: frontends: fe-d added, fe-b removed",
            "class phones: vendor class: 9:Printer added, 9:Phone removed",
            "pool lan-na: option aftr_name pool.example.net → other.example.net",
            "relationship main: pools: changed to lan-pd, lan-na",
        ]
    );
}

#[test]
fn additions_removals_and_reordering_are_listed() {
    assert_eq!(
        diff_after(&[
            (
                "[[host]]\nname = \"printer\"",
                "[[host]]\nname = \"scanner\""
            ),
            (
                "[[option]]\nname = \"acs_url\"",
                "[[option]]\nname = \"acs_url\"\nenterprise = 9\ncode = 1\ntype = \"u8\"\n[[option]]\nname = \"acs_url\"",
            ),
            (
                "[[link.select]]\ninterface_id = \"wan\"\nremote_id = \"9:x\"\n",
                ""
            ),
            (
                "[link.limits]\nleases_per_client = \"unlimited\"\n",
                "[link.limits]\n"
            ),
        ]),
        [
            "option definition 9.acs_url: new",
            "host printer: removed",
            "host scanner: new",
            "link lan: limits leases per client unlimited → none",
            "link wan: select: { interface_id = \"wan\", remote_id = \"9:x\" } removed",
        ]
    );
    let first = "[[class]]\nname = \"first\"\narchitecture = 5\n";
    let last = "[[class]]\nname = \"last\"\narchitecture = 6\n";
    let minimal = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n[[pool]]\nname = \"p\"\nlink = \"lan\"\n\
                     addresses = \"2001:db8:1::/64\"\n[auto]\nfrontends = [\"fe-a\"]\n";
    let networks = [
        format!("{first}{last}{minimal}"),
        format!("{last}{first}{minimal}"),
    ];
    let [old, new] = networks.map(|text| read(&text).network);
    assert_eq!(
        differences(&old, &new),
        ["class: order changed (the first match takes precedence)"]
    );
}

#[test]
fn omitted_inherited_settings_are_not_changes() {
    let text = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n[[pool]]\nname = \"p\"\nlink = \"lan\"\naddresses = \"2001:db8:1::1000/116\"\n\
                    range_size = 64\n[[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"p\"]\n\
                    server_duid = \"00:03:00:01:0a\"\n";
    let old = read(text).network;
    let shorter = text
        .replace("range_size = 64\n", "")
        .replace("server_duid = \"00:03:00:01:0a\"\n", "");
    let new = resolve_against(old.to_wire(), read(&shorter).to_wire()).unwrap();
    assert_eq!(differences(&old, &new), Vec::<String>::new());
}

#[test]
fn pool_rename_is_listed_with_other_changes() {
    assert_eq!(
        diff_after(&[("name = \"wan-na\"", "name = \"uplink\"\nrenew_only = true")]),
        [
            "pool wan-na: renamed to uplink",
            "pool uplink: renew only false → true"
        ]
    );
}

#[test]
fn replaced_pool_is_listed_with_addresses() {
    let old = read(EVERYTHING).network;
    let mut new = old.to_wire().clone();
    let pool = new
        .pools
        .iter_mut()
        .find(|pool| pool.name == "wan-na")
        .unwrap();
    pool.name = "uplink".into();
    pool.last[15] ^= 1;
    for name in new
        .relationships
        .iter_mut()
        .flat_map(|r| &mut r.pools)
        .filter(|name| *name == "wan-na")
    {
        *name = "uplink".into();
    }
    let lines = differences(&old, &resolve_against(old.to_wire(), new).unwrap());
    for prefix in [
        "pool wan-na: removed (2001:db8:",
        "pool uplink: new (2001:db8:",
    ] {
        assert!(
            lines.iter().any(|line| line.starts_with(prefix)),
            "{lines:?}"
        );
    }
}

#[test]
fn host_is_compared_key_by_key() {
    assert_eq!(
        diff_after(&[("2001:db8:2::9", "2001:db8:2::a")]),
        ["host router: addresses: 2001:db8:2::a added, 2001:db8:2::9 removed"]
    );
}

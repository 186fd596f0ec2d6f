//! What is said about two networks that differ.

use super::*;

/// What changes if these parts of the file are replaced.
fn said(replaced: &[(&str, &str)]) -> Vec<String> {
    let mut text = EVERYTHING.to_owned();
    for (old, new) in replaced {
        assert!(text.contains(old), "{old}");
        text = text.replacen(old, new, 1);
    }
    let old = read(EVERYTHING).network;
    differences(&old, &in_place_of(old.to_wire(), read(&text).to_wire()).unwrap())
}

#[test]
fn a_change_is_told_by_link_pool_relationship_and_option() {
    assert_eq!(said(&[]), Vec::<String>::new());
    assert_eq!(
        said(&[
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
        said(&[
            ("sol_max_rt = 3600\n", ""),
            ("up = true }", "up = false }"),
            ("32 = \"tftp\"", "32 = \"http\""),
            ("aftr_name = \"pool.example.net\"", "aftr_name = \"other.example.net\""),
            (shards, "frontends = [\"fe-a\", \"fe-d\", \"fe-c\"]"),
            ("vendor_class = [\"9:Phone\"", "vendor_class = [\"9:Printer\""),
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
fn what_comes_and_goes_is_told_by_name_and_so_is_an_order_that_counts() {
    assert_eq!(
        said(&[
            ("[[host]]\nname = \"printer\"", "[[host]]\nname = \"scanner\""),
            (
                "[[option]]\nname = \"acs_url\"",
                "[[option]]\nname = \"acs_url\"\nenterprise = 9\ncode = 1\ntype = \"u8\"\n[[option]]\nname = \"acs_url\"",
            ),
            ("[[link.select]]\ninterface_id = \"wan\"\nremote_id = \"9:x\"\n", ""),
            ("[link.limits]\nleases_per_client = \"unlimited\"\n", "[link.limits]\n"),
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
    let least = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n[[pool]]\nname = \"p\"\nlink = \"lan\"\n\
                     addresses = \"2001:db8:1::/64\"\n[auto]\nfrontends = [\"fe-a\"]\n";
    let networks = [format!("{first}{last}{least}"), format!("{last}{first}{least}")];
    let [old, new] = networks.map(|text| read(&text).network);
    assert_eq!(differences(&old, &new), ["class: order changed (the first match takes precedence)"]);
}

#[test]
fn what_the_file_leaves_out_and_the_store_keeps_is_no_change() {
    let text = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n[[pool]]\nname = \"p\"\nlink = \"lan\"\naddresses = \"2001:db8:1::1000/116\"\n\
                    range_size = 64\n[[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"p\"]\n\
                    server_duid = \"00:03:00:01:0a\"\n";
    let old = read(text).network;
    let shorter = text.replace("range_size = 64\n", "").replace("server_duid = \"00:03:00:01:0a\"\n", "");
    let new = in_place_of(old.to_wire(), read(&shorter).to_wire()).unwrap();
    assert_eq!(differences(&old, &new), Vec::<String>::new());
}

#[test]
fn a_renamed_pool_is_told_as_such_with_what_else_changes() {
    assert_eq!(
        said(&[("name = \"wan-na\"", "name = \"uplink\"\nrenew_only = true")]),
        ["pool wan-na: renamed to uplink", "pool uplink: renew only false → true"]
    );
}

#[test]
fn a_pool_that_takes_the_place_of_another_is_told_with_its_addresses() {
    let old = read(EVERYTHING).network;
    let mut new = old.to_wire().clone();
    let pool = new.pools.iter_mut().find(|pool| pool.name == "wan-na").unwrap();
    pool.name = "uplink".into();
    pool.last[15] ^= 1;
    new.relationships.iter_mut().flat_map(|r| &mut r.pools).filter(|name| *name == "wan-na").for_each(
        |name| {
            *name = "uplink".into();
        },
    );
    let lines = differences(&old, &in_place_of(old.to_wire(), new).unwrap());
    for begin in ["pool wan-na: removed (2001:db8:", "pool uplink: new (2001:db8:"] {
        assert!(lines.iter().any(|line| line.starts_with(begin)), "{lines:?}");
    }
}

#[test]
fn a_host_is_told_key_by_key() {
    assert_eq!(
        said(&[("2001:db8:2::9", "2001:db8:2::a")]),
        ["host router: addresses: 2001:db8:2::a added, 2001:db8:2::9 removed"]
    );
}

//! `[[lookup]]` in a store node's file.

use std::fs;
use std::process::Command;

use leasehold_tests::cluster::{binary, lay_out};

use crate::site::check_contains;

#[test]
fn the_guide_is_valid_and_mistakes_are_named() {
    let (cluster, _dir) = lay_out(1, &[]);
    let file = cluster.layout().config_file("store-1");
    let node = fs::read_to_string(&file).unwrap();
    let check = |text: &str| {
        fs::write(&file, text).unwrap();
        let output = Command::new(binary())
            .args(["config", "check"])
            .arg(&file)
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() {
            Ok(text(output.stdout))
        } else {
            Err(text(output.stderr))
        }
    };
    let blocks = include_str!("../../../../docs/guides/lookups.md")
        .split("```toml")
        .skip(1);
    let blocks = blocks
        .filter_map(|block| block.split("```").next())
        .filter(|block| block.contains("[[lookup]]"));
    let effective = check(&(node.clone() + &blocks.collect::<String>())).unwrap();
    assert!(
        effective.contains("require_message_authenticator = true"),
        "{effective}"
    );
    assert_eq!(
        check(&effective.replace("(removed)", "secret")),
        Ok(effective)
    );
    for (settings, expected) in [
        ("", "either `url` or `radius`"),
        ("radius = ['aaa.example.net']", "is not an address"),
        (
            "radius = ['::1']\nurl = 'http://[::1]'",
            "cannot be combined",
        ),
        (
            "radius = ['::1']\nuser_name = 'hw-address'",
            "expected `duid`, `mac` or an expression",
        ),
        ("radius = ['::1']\nattributes.NAS-Prot = 1", "NAS-Port"),
        (
            "radius = ['::1']\nattributes.NAS-Port = 'one'",
            "must be an integer",
        ),
    ] {
        let text = format!("{node}\n[[lookup]]\nname = 'l'\nsecret_file = 's'\n{settings}");
        check_contains(check(&text).unwrap_err(), expected).unwrap();
    }
}

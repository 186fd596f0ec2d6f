//! The files, report and exit status of `leasehold import`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const KEA: &str = r#"{ "Dhcp6": {
    "loggers": [{ "name": "kea-dhcp6" }],
    "dhcp-ddns": { "enable-updates": true, "server-port": 53001 },
    "ddns-override-client-update": true, "ddns-use-conflict-resolution": false, "ddns-qualifying-suffix": "example.org",
    "subnet6": [{ "subnet": "2001:db8::/64", "pools": [{ "pool": "2001:db8::10-2001:db8::ff" }] }] } }"#;
const D2: &str = r#"{ "DhcpDdns": { "port": 53001,
    "tsig-keys": [{ "name": "dhcp", "algorithm": "HMAC-SHA256", "secret": "c2VjcmV0" }],
    "forward-ddns": { "ddns-domains": [
        { "name": "example.org.", "key-name": "dhcp", "dns-servers": [{ "ip-address": "2001:db8::53", "port": 54 }] }] } } }"#;

/// Returns the exit status, the report and the network file.
fn import(dir: &Path, server: &str, text: &str, flags: &[&str]) -> (i32, String, Option<String>) {
    fs::write(dir.join("old.conf"), text).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
    let output = command
        .current_dir(dir)
        .args(["import", server, "old.conf", "--out", "n.toml"])
        .args(flags)
        .output()
        .unwrap();
    let network = fs::read_to_string(dir.join("n.toml"))
        .ok()
        .inspect(|_| fs::remove_file(dir.join("n.toml")).unwrap());
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stderr).unwrap(),
        network,
    )
}

#[test]
fn mistyped_pool_is_reported_first_and_fails_a_strict_import() {
    let dhcpd = "log-facility local7; subnet6 2001:db8::/64 { range6 2001:db8::10 2001:db8::ff; }";
    for (server, text, pool) in [
        ("kea", &*KEA.replace("true", "false"), "pools[1]"),
        ("dhcpd", dhcpd, "range6"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(import(dir.path(), server, text, &["--strict"]).0, 0);
        for (typo, flags, expected) in [
            ("::fg", &["--strict"][..], 3),
            ("::f", &["--strict"], 3),
            ("::f", &[], 0),
        ] {
            let (status, report, network) =
                import(dir.path(), server, &text.replace("::ff", typo), flags);
            assert_eq!(
                (status, network.is_some()),
                (expected, expected == 0),
                "{report}"
            );
            assert!(
                report.starts_with("Left out") && report.lines().nth(1).unwrap().contains(pool),
                "{report}"
            );
        }
    }
}

#[test]
fn invalid_result_is_not_written() {
    let dir = tempfile::tempdir().unwrap();
    let (status, _, network) = import(
        dir.path(),
        "dhcpd",
        "subnet 192.0.2.0 netmask 255.255.255.0 { }",
        &[],
    );
    assert_eq!((status, network), (3, None));
}

#[test]
fn d2_supplies_zones_and_a_private_key_file() {
    let dir = tempfile::tempdir().unwrap();
    let (_, report, network) = import(dir.path(), "kea", KEA, &[]);
    assert!(
        report.contains("--ddns") && network.unwrap().contains("# update = \"both\""),
        "{report}"
    );

    fs::write(
        dir.path().join("bad.conf"),
        D2.replace("\"c2VjcmV0\"", "'c2VjcmV0'"),
    )
    .unwrap();
    let (status, report, _) = import(dir.path(), "kea", KEA, &["--ddns", "bad.conf"]);
    assert!(status == 3 && !report.contains("c2Vj"), "{report}");

    fs::write(dir.path().join("kea-dhcp-ddns.conf"), D2).unwrap();
    let (_, report, network) = import(dir.path(), "kea", KEA, &["--strict", "--all"]);
    let network = network.expect(&report);
    for line in [
        "\nupdate = \"both\"",
        "no-check-with-dhcid",
        "[2001:db8::53]:54",
        "\nkey = \"dhcp\"",
    ] {
        assert!(network.contains(line), "{network}");
    }
    let keys = dir.path().join("n.keys");
    assert!(
        fs::read_to_string(&keys).unwrap().contains("c2VjcmV0")
            && !(report + &network).contains("c2Vj")
    );
    assert_eq!(keys.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

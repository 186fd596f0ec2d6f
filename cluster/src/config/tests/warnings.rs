//! Tests of the warnings for files that are valid but probably wrong.

use std::collections::BTreeSet;
use std::path::Path;

use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_config::{NetworkConfig, lines};
use leasehold_proto_grpc::identity::Role;

use crate::config::any::AnyConfig;

/// Writes `text` to a file in `dir` and returns its warnings, with the directory stripped.
fn warnings(dir: &Path, text: &str) -> String {
    let file = dir.join("file.toml");
    std::fs::write(&file, text).unwrap();
    let checked = AnyConfig::check(&file).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
    lines(&checked.warnings).replace(&format!("{}/", dir.display()), "")
}

fn network(relationships: &str) -> String {
    format!(
        "[[host]]\nname = \"printer\"\nduid = \"52-54-00-12-34-56\"\n[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8::/64\"]\n\
         [[pool]]\nname = \"a\"\nlink = \"lan\"\naddresses = \"2001:db8::/64\"\n\
         [[pool]]\nname = \"p\"\nlink = \"lan\"\nprefixes = \"2001:db8:f000::/40\"\ndelegated_length = 56\n{relationships}"
    )
}

#[test]
fn warns_about_mac_as_duid_and_split_pools() {
    let dir = tempfile::tempdir().unwrap();
    let two = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\"]\n\
               [[relationship]]\nname = \"r2\"\nprimary = \"fe-b\"\npools = [\"p\"]\n";
    let both =
        "a router that requests both gets only one; list both pools in the same relationship";
    assert_eq!(
        warnings(dir.path(), &network(two))
            .lines()
            .collect::<Vec<_>>(),
        [
            "file.toml:3: warning: host[1].duid: `52:54:00:12:34:56` looks like a hardware address, not a DUID; find the client's DUID with `leasehold leases` (a client without a clock often uses 00:03:00:01:52:54:00:12:34:56)",
            &format!(
                "file.toml:19: warning: relationship[1].pools: the addresses of link `lan` are in this relationship but its prefixes are in another, so {both}"
            ),
            &format!(
                "file.toml:23: warning: relationship[2].pools: the prefixes of link `lan` are in this relationship but its addresses are in another, so {both}"
            ),
        ]
    );
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    assert_eq!(warnings(dir.path(), &network(one)).lines().count(), 1);
    assert_eq!(
        warnings(dir.path(), &network("[auto]\nfrontends = [\"fe-a\"]\n"))
            .lines()
            .count(),
        1
    );
}

// Covers PD-08.
#[test]
fn warns_if_every_prefix_pool_has_exclusion() {
    let dir = tempfile::tempdir().unwrap();
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    let excluding = network(one).replace(
        "delegated_length = 56\n",
        "delegated_length = 56\nexclude_length = 64\n",
    );
    let output = warnings(dir.path(), &excluding);
    let output = output.lines().nth(1).unwrap_or_default();
    assert!(
        output.starts_with(
            "file.toml:16: warning: pool[2].exclude_length: set on every prefix pool of link `lan`, "
        ),
        "{output}"
    );
    let another = "[[pool]]\nname = \"q\"\nlink = \"lan\"\nprefixes = \"2001:db8:e000::/40\"\ndelegated_length = 56\n";
    let both = format!(
        "{}{another}",
        excluding.replace("\"a\", \"p\"", "\"a\", \"p\", \"q\"")
    );
    assert_eq!(warnings(dir.path(), &both).lines().count(), 1);
}

#[test]
fn warns_if_pool_includes_router_address() {
    let dir = tempfile::tempdir().unwrap();
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    let count = |allocator: &str, addresses: &str| {
        let pool = format!("addresses = \"{addresses}\"\nallocator = \"{allocator}\"\n");
        let old = network(one)
            .lines()
            .find(|line| line.starts_with("addresses"))
            .unwrap()
            .to_owned()
            + "\n";
        let output = warnings(dir.path(), &network(one).replace(&old, &pool));
        output
            .lines()
            .filter(|line| line.contains("which is usually the router's address"))
            .count()
    };
    assert_eq!(count("in-order", "2001:db8::/64"), 1);
    assert_eq!(count("in-order", "2001:db8::100-2001:db8::1ff"), 0);
    assert_eq!(count("hashed", "2001:db8::/64"), 0);
}

#[test]
fn warns_about_unusable_duids_lengths_and_servers() {
    let dir = tempfile::tempdir().unwrap();
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    let output = |from: &str, to: &str| {
        let text = network(one).replace("52-54-00-12-34-56", "00:03:00:01:52:54:00:12:34:56");
        assert!(text.contains(from), "{from}");
        warnings(dir.path(), &text.replace(from, to))
    };
    assert_eq!(output("lan", "lan"), "");
    assert!(
        output("12:34:56", "12:34")
            .contains("host[1].duid: `00:03:00:01:52:54:00:12:34` is 9 bytes long")
    );
    assert!(
        output("length = 56", "length = 40")
            .contains("pool[2].delegated_length: equals the length of the pool")
    );
    assert!(
        output("length = 56", "length = 72")
            .contains("pool[2].delegated_length: a /72 is too small")
    );
    let dns = "[options]\ndns_servers = [\"2001:db8::53\", \"::1\"]\n[[host]]";
    assert!(output("[[host]]", dns).contains(
        "options.dns_servers: contains ::1, which clients cannot use as a server address"
    ));
}

// Covers SEC-05.
#[test]
fn warns_about_relay_spoofing_and_insecure_loopback() {
    let dir = tempfile::tempdir().unwrap();
    let frontend = |interfaces: &str| {
        format!(
            "insecure_loopback = true\n[frontend]\nname = \"fe-a\"\ncluster = \"home\"\nstore = [\"127.0.0.1:7001\"]\n{interfaces}"
        )
    };

    let both = "[[interface]]\nname = \"eth0\"\nlink = \"lan\"\nrelays = true\n";
    let output = warnings(dir.path(), &frontend(both));
    let output: Vec<&str> = output
        .lines()
        .filter(|line| !line.contains("matches no interface"))
        .collect();
    let [open, relays] = output[..] else {
        panic!("{output:?}")
    };
    assert!(
        open.starts_with(
            "file.toml:1: warning: insecure_loopback: any user of this machine can impersonate"
        ),
        "{open}"
    );
    assert!(
        relays.starts_with("file.toml:9: warning: interface[1].relays: eth0 also serves clients directly, so any host on it can pose as a relay"),
        "{relays}"
    );

    let separate = "[[interface]]\nname = \"eth0\"\nlink = \"lan\"\n[[interface]]\nname = \"eth1\"\nrelays = true\n";
    assert!(!warnings(dir.path(), &frontend(separate)).contains("pose as a relay"));
}

#[test]
fn reports_nodes_that_cannot_be_reached() {
    let dir = tempfile::tempdir().unwrap();
    let frontend =
        "insecure_loopback = true\n[frontend]\nname = 'a'\ncluster = 'c'\nstore = ['[::1]:7']\n";
    let store = "insecure_loopback = true\n[store]\nname = 'a'\ncluster = 'c'\ndata = 'd'\n";
    for (head, rest, expected) in [
        (frontend, "listen_port = 546", "send to port 547"),
        (
            frontend,
            "[[interface]]\nname = 'missing*'\nlink = '*'",
            "matches no interface",
        ),
        (
            frontend,
            "[[interface]]\nname = 'lo'\nlink = 'lan'",
            "has no clients",
        ),
        (
            store,
            "listen = '[::1]:8'\n[[store.node]]\nname = 'a'\naddress = '[::1]:7'",
            "store.listen",
        ),
    ] {
        assert!(
            warnings(dir.path(), &format!("{head}{rest}")).contains(expected),
            "{rest}"
        );
    }
    for address in ["ff02::1:2", "fe80::1", "::ffff:192.0.2.1"] {
        assert!(
            super::errors(&format!("{frontend}listen_address = '{address}'"))
                .contains("omit the key")
        );
    }
}

#[test]
fn warns_about_missing_or_short_history_key() {
    let dir = tempfile::tempdir().unwrap();
    let store = "insecure_loopback = true\n[store]\nname = \"s1\"\ncluster = \"home\"\ndata = \"d\"\nlisten = \"[::1]:7001\"\n\
        [[store.node]]\nname = \"s1\"\naddress = \"[::1]:7001\"\n[history]\nkeep = \"9d\"\nfile = \"f\"\nhash_key = \"key\"\n";
    let warns = || warnings(dir.path(), store).contains("warning: history.hash_key");
    assert!(warns());
    for (secret, is_short) in [("short", true), ("0123456789abcdef", false)] {
        std::fs::write(dir.path().join("key"), secret).unwrap();
        assert_eq!(warns(), is_short);
    }
}

#[test]
fn warns_about_duplicate_store_address() {
    let dir = tempfile::tempdir().unwrap();
    let admin = "insecure_loopback = true\n[admin]\nstore = [\"127.0.0.1:7001\",\n\"[::1]:7001\", \"127.0.0.1:7001\"]\n";
    let twice = "admin.store: `127.0.0.1:7001` is listed twice; did you mean a different node?";
    assert_eq!(
        warnings(dir.path(), admin),
        format!("file.toml:4: warning: {twice}")
    );
    let frontend = admin.replace("[admin]", "[frontend]\nname = \"fe-a\"\ncluster = \"home\"");
    assert!(
        warnings(dir.path(), &frontend)
            .contains("frontend.store: `127.0.0.1:7001` is listed twice")
    );
}

#[test]
fn warns_about_unseen_frontends_once_any_has_connected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = network(
        "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\nsecondary = \"fe.b\"\npools = [\"a\"]\n\
         [auto]\nfrontends = [\"fe-a\",\n\"router\"]\n",
    );
    std::fs::write(file.path(), text).unwrap();
    let checked = NetworkConfig::check(file.path()).unwrap();
    let unseen = |seen: &[&str]| {
        let seen: BTreeSet<String> = seen.iter().map(|name| (*name).to_owned()).collect();
        lines(&checked.unseen_frontends(&seen)).replace(&file.path().display().to_string(), "f")
    };
    assert_eq!(
        unseen(&["fe-a", "fe-b"]),
        "f:19: warning: relationship[1].secondary: no frontend named `fe.b` has connected yet: did you mean `fe-b`?
f:23: warning: auto.frontends: no frontend named `router` has connected yet"
    );
    assert_eq!(unseen(&[]), "", "none was started yet");
}

#[test]
fn warns_about_certificates_and_node_count() {
    let dir = tempfile::tempdir().unwrap();
    let node = |n: u32| format!("[[store.node]]\nname = \"s{n}\"\naddress = \"s{n}:7547\"\n");
    let store = |nodes: u32, tls: &str| {
        let nodes: String = (1..=nodes).map(node).collect();
        format!(
            "[store]\nname = \"s1\"\ncluster = \"home\"\ndata = \"d\"\nlisten = \"[::]:7547\"\n{nodes}{tls}"
        )
    };
    let tls = "[tls]\nca = \"ca.pem\"\ncert = \"store-s1.pem\"\nkey = \"store-s1.key\"\ncrl = \"crl.pem\"\n";
    assert_eq!(
        warnings(dir.path(), &store(2, tls)),
        "file.toml:6: warning: store.node: a cluster of 2 nodes has a quorum of 2, so it tolerates no more failures than a cluster of 1; use three or five nodes
file.toml:13: warning: tls.ca: ca.pem does not exist on this machine
file.toml:14: warning: tls.cert: store-s1.pem does not exist on this machine
file.toml:15: warning: tls.key: store-s1.key does not exist on this machine
file.toml:16: warning: tls.crl: crl.pem does not exist on this machine"
    );
    assert!(
        warnings(dir.path(), &store(1, tls))
            .starts_with("file.toml:6: warning: store.node: only one node is listed: ")
    );
    let ca = CertificateAuthority::create(dir.path(), "home").unwrap();
    for (name, days) in [("s1", 365), ("s2", 3)] {
        ca.issue(Role::Store, name, Validity::days(days).unwrap(), dir.path())
            .unwrap();
    }
    assert_eq!(warnings(dir.path(), &store(3, tls)), "");
    let without = warnings(
        dir.path(),
        &store(3, &tls.replace("crl = \"crl.pem\"\n", "")),
    );
    assert!(
        without.starts_with("file.toml:15: warning: tls.crl: not set, "),
        "{without}"
    );
    let others = warnings(dir.path(), &store(3, &tls.replace("store-s1", "store-s2")));
    let lines: Vec<&str> = others.lines().collect();
    assert!(
        lines[0].contains(
            "was issued to leasehold://home/store/s2, but this file configures leasehold://home/store/s1"
        ),
        "{others}"
    );
    // The day count may already have dropped from three to two.
    assert!(
        lines[1].contains("tls.cert: expires in ") && lines[1].contains(" days; renew it"),
        "{others}"
    );
    let mixed = warnings(dir.path(), &store(3, &tls.replace("s1.key", "s2.key")));
    assert!(mixed.contains("does not match certificate"), "{mixed}");
    for (wrong, at) in [
        ("crl = \"crl.pem\"", "tls.crl: "),
        ("key = \"store-s1.key\"", "tls.key: "),
    ] {
        let key = wrong.split(' ').next().unwrap();
        let output = warnings(
            dir.path(),
            &store(3, &tls.replace(wrong, &format!("{key} = \"store-s1.pem\""))),
        );
        assert!(
            output.contains(at) && output.contains("is not usable") && !output.contains("chmod"),
            "{output}"
        );
    }
    let nowhere = store(3, tls)
        .replace("data = \"d\"", "data = \"~/d\"")
        .replace("\"s2:", "\"0.0.0.0:");
    let output = warnings(dir.path(), &nowhere);
    assert!(
        output.contains("store.data: `~` is not expanded"),
        "{output}"
    );
    assert!(
        output.contains("store.node: s2 is unreachable at the wildcard address 0.0.0.0:7547"),
        "{output}"
    );
    let admin = format!("[admin]\nstore = [\"s1:7547\"]\n{tls}");
    let output = warnings(dir.path(), &admin);
    assert!(
        output.contains("the admin, operator or viewer role is required"),
        "{output}"
    );
    ca.revoke(&dir.path().join("store-s1.pem")).unwrap();
    let revoked = warnings(dir.path(), &store(3, tls));
    assert!(
        revoked.contains("tls.cert: every node will reject this certificate")
            && revoked.contains("revoked"),
        "{revoked}"
    );
}

/// `network show` prints `range_size`, so it is easily kept when a pool is shrunk.
#[test]
fn warns_about_too_few_ranges() {
    let dir = tempfile::tempdir().unwrap();
    let output = |size: &str| {
        let text = format!(
            "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n[[pool]]\nname = \"p\"\nlink = \"lan\"\n\
             addresses = \"2001:db8:1::1000/116\"\n{size}[auto]\nfrontends = [\"fe-a\", \"fe-b\"]\n"
        );
        warnings(dir.path(), &text)
    };
    assert!(
        output("range_size = 4096\n")
            .contains("range_size: divides the pool into too few ranges (1)")
    );
    assert!(!output("").contains("divides the pool"));
}

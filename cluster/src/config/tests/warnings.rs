//! Warnings about what is allowed, but probably a mistake. The file is accepted all the same.

use std::collections::BTreeSet;
use std::path::Path;

use leasehold_proto::identity::Role;

use super::super::{AnyConfig, NetworkConfig, lines};
use crate::certs::{CertificateAuthority, Validity};

/// The warnings about a file in this folder, without its path.
fn warnings(folder: &Path, text: &str) -> String {
    let file = folder.join("file.toml");
    std::fs::write(&file, text).unwrap();
    let checked = AnyConfig::check(&file).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
    lines(&checked.warnings).replace(&format!("{}/", folder.display()), "")
}

fn network(relationships: &str) -> String {
    format!(
        "[[host]]\nname = \"printer\"\nduid = \"52-54-00-12-34-56\"\n[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8::/64\"]\n\
         [[pool]]\nname = \"a\"\nlink = \"lan\"\naddresses = \"2001:db8::/64\"\n\
         [[pool]]\nname = \"p\"\nlink = \"lan\"\nprefixes = \"2001:db8:f000::/40\"\ndelegated_length = 56\n{relationships}"
    )
}

#[test]
fn a_network_is_told_what_it_hardly_means() {
    let folder = tempfile::tempdir().unwrap();
    let two = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\"]\n\
               [[relationship]]\nname = \"r2\"\nprimary = \"fe-b\"\npools = [\"p\"]\n";
    let both = "a router that requests both gets only one; list both pools in the same relationship";
    assert_eq!(
        warnings(folder.path(), &network(two)).lines().collect::<Vec<_>>(),
        [
            "file.toml:3: warning: host[1].duid: `52:54:00:12:34:56` looks like a hardware address, not a DUID; find the client's DUID with `leasehold admin leases` (a client without a clock often uses 00:03:00:01:52:54:00:12:34:56)",
            &format!(
                "file.toml:19: warning: relationship[1].pools: the addresses of link `lan` are in this relationship but its prefixes are in another, so {both}"
            ),
            &format!(
                "file.toml:23: warning: relationship[2].pools: the prefixes of link `lan` are in this relationship but its addresses are in another, so {both}"
            ),
        ]
    );
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    assert_eq!(warnings(folder.path(), &network(one)).lines().count(), 1);
    assert_eq!(warnings(folder.path(), &network("[auto]\nfrontends = [\"fe-a\"]\n")).lines().count(), 1);
}

#[test]
fn pd_08_a_link_where_every_prefix_pool_excludes_a_part_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    let excluding =
        network(one).replace("delegated_length = 56\n", "delegated_length = 56\nexclude_length = 64\n");
    let told = warnings(folder.path(), &excluding);
    let told = told.lines().nth(1).unwrap_or_default();
    assert!(
        told.starts_with(
            "file.toml:16: warning: pool[2].exclude_length: set on every prefix pool of link `lan`, "
        ),
        "{told}"
    );
    let another =
        "[[pool]]\nname = \"q\"\nlink = \"lan\"\nprefixes = \"2001:db8:e000::/40\"\ndelegated_length = 56\n";
    let both = format!("{}{another}", excluding.replace("\"a\", \"p\"", "\"a\", \"p\", \"q\""));
    assert_eq!(warnings(folder.path(), &both).lines().count(), 1);
}

#[test]
fn a_pool_that_begins_with_the_router_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    let count = |allocator: &str, addresses: &str| {
        let pool = format!("addresses = \"{addresses}\"\nallocator = \"{allocator}\"\n");
        let old = network(one).lines().find(|line| line.starts_with("addresses")).unwrap().to_owned() + "\n";
        let told = warnings(folder.path(), &network(one).replace(&old, &pool));
        told.lines().filter(|line| line.contains("which is usually the router's address")).count()
    };
    assert_eq!(count("in-order", "2001:db8::/64"), 1);
    assert_eq!(count("in-order", "2001:db8::100-2001:db8::1ff"), 0);
    assert_eq!(count("hashed", "2001:db8::/64"), 0);
}

#[test]
fn duids_lengths_and_servers_that_can_be_of_no_use_are_told() {
    let folder = tempfile::tempdir().unwrap();
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    let told = |from: &str, to: &str| {
        let text = network(one).replace("52-54-00-12-34-56", "00:03:00:01:52:54:00:12:34:56");
        assert!(text.contains(from), "{from}");
        warnings(folder.path(), &text.replace(from, to))
    };
    assert_eq!(told("lan", "lan"), "");
    assert!(told("12:34:56", "12:34").contains("host[1].duid: `00:03:00:01:52:54:00:12:34` is 9 bytes long"));
    assert!(
        told("length = 56", "length = 40")
            .contains("pool[2].delegated_length: equals the length of the pool")
    );
    assert!(told("length = 56", "length = 72").contains("pool[2].delegated_length: a /72 is too small"));
    let dns = "[options]\ndns_servers = [\"2001:db8::53\", \"::1\"]\n[[host]]";
    assert!(
        told("[[host]]", dns)
            .contains("options.dns_servers: contains ::1, which clients cannot use as a server address")
    );
}

#[test]
fn sec_05_a_frontend_is_told_where_clients_can_play_relay_and_who_can_pass_as_others() {
    let folder = tempfile::tempdir().unwrap();
    let frontend = |interfaces: &str| {
        format!(
            "insecure_loopback = true\n[frontend]\nname = \"fe-a\"\ncluster = \"home\"\nstore = [\"127.0.0.1:7001\"]\n{interfaces}"
        )
    };
    let both = "[[interface]]\nname = \"eth0\"\nlink = \"lan\"\nrelays = true\n";
    let told = warnings(folder.path(), &frontend(both));
    let told: Vec<&str> = told.lines().collect();
    let [open, relays] = told[..] else { panic!("{told:?}") };
    assert!(
        open.starts_with("file.toml:1: warning: insecure_loopback: any user of this machine can impersonate"),
        "{open}"
    );
    assert!(
        relays.starts_with("file.toml:9: warning: interface[1].relays: eth0 also serves clients directly, so any host on it can pose as a relay"),
        "{relays}"
    );
    let apart =
        "[[interface]]\nname = \"eth0\"\nlink = \"lan\"\n[[interface]]\nname = \"eth1\"\nrelays = true\n";
    assert_eq!(warnings(folder.path(), &frontend(apart)).lines().count(), 1);
}

#[test]
fn a_secret_for_the_history_that_is_missing_or_short_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let store = "insecure_loopback = true\n[store]\nname = \"s1\"\ncluster = \"home\"\ndata = \"d\"\nlisten = \"[::1]:7001\"\n\
        [[store.node]]\nname = \"s1\"\naddress = \"[::1]:7001\"\n[history]\nkeep = \"9d\"\nfile = \"f\"\nhash_key = \"key\"\n";
    let is_told = || warnings(folder.path(), store).contains("warning: history.hash_key");
    assert!(is_told());
    for (secret, is_short) in [("short", true), ("0123456789abcdef", false)] {
        std::fs::write(folder.path().join("key"), secret).unwrap();
        assert_eq!(is_told(), is_short);
    }
}

#[test]
fn a_store_address_that_is_listed_twice_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let admin = "insecure_loopback = true\n[admin]\nstore = [\"127.0.0.1:7001\",\n\"[::1]:7001\", \"127.0.0.1:7001\"]\n";
    let twice = "admin.store: `127.0.0.1:7001` is listed twice; did you mean a different node?";
    assert_eq!(warnings(folder.path(), admin), format!("file.toml:4: warning: {twice}"));
    let frontend = admin.replace("[admin]", "[frontend]\nname = \"fe-a\"\ncluster = \"home\"");
    assert!(warnings(folder.path(), &frontend).contains("frontend.store: `127.0.0.1:7001` is listed twice"));
}

#[test]
fn frontends_that_nobody_has_seen_are_named_once_some_have_been() {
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
fn a_node_is_told_of_its_certificates_and_of_an_even_number_of_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let node = |n: u32| format!("[[store.node]]\nname = \"s{n}\"\naddress = \"s{n}:7547\"\n");
    let store = |nodes: u32, tls: &str| {
        let nodes: String = (1..=nodes).map(node).collect();
        format!(
            "[store]\nname = \"s1\"\ncluster = \"home\"\ndata = \"d\"\nlisten = \"[::]:7547\"\n{nodes}{tls}"
        )
    };
    let tls = "[tls]\nca = \"ca.pem\"\ncert = \"store-s1.pem\"\nkey = \"store-s1.key\"\ncrl = \"crl.pem\"\n";
    assert_eq!(
        warnings(folder.path(), &store(2, tls)),
        "file.toml:6: warning: store.node: a cluster of 2 nodes has a quorum of 2, so it tolerates no more failures than a cluster of 1; use three or five nodes
file.toml:13: warning: tls.ca: ca.pem does not exist on this machine
file.toml:14: warning: tls.cert: store-s1.pem does not exist on this machine
file.toml:15: warning: tls.key: store-s1.key does not exist on this machine
file.toml:16: warning: tls.crl: crl.pem does not exist on this machine"
    );
    assert!(
        warnings(folder.path(), &store(1, tls))
            .starts_with("file.toml:6: warning: store.node: only one node is listed: ")
    );
    let authority = CertificateAuthority::create(folder.path(), "home").unwrap();
    for (name, days) in [("s1", 365), ("s2", 3)] {
        authority.issue(Role::Store, name, Validity::days(days).unwrap(), folder.path()).unwrap();
    }
    assert_eq!(warnings(folder.path(), &store(3, tls)), "");
    let without = warnings(folder.path(), &store(3, &tls.replace("crl = \"crl.pem\"\n", "")));
    assert!(without.starts_with("file.toml:15: warning: tls.crl: not set, "), "{without}");
    let others = warnings(folder.path(), &store(3, &tls.replace("store-s1", "store-s2")));
    let lines: Vec<&str> = others.lines().collect();
    assert!(
        lines[0].contains(
            "was issued to leasehold://home/store/s2, but this file configures leasehold://home/store/s1"
        ),
        "{others}"
    );
    // A moment later it is two days.
    assert!(lines[1].contains("tls.cert: expires in ") && lines[1].contains(" days; renew it"), "{others}");
    let mixed = warnings(folder.path(), &store(3, &tls.replace("s1.key", "s2.key")));
    assert!(mixed.contains("does not match certificate"), "{mixed}");
    for (wrong, at) in [("crl = \"crl.pem\"", "tls.crl: "), ("key = \"store-s1.key\"", "tls.key: ")] {
        let key = wrong.split(' ').next().unwrap();
        let said =
            warnings(folder.path(), &store(3, &tls.replace(wrong, &format!("{key} = \"store-s1.pem\""))));
        assert!(said.contains(at) && said.contains("is not usable") && !said.contains("chmod"), "{said}");
    }
    let nowhere = store(3, tls).replace("data = \"d\"", "data = \"~/d\"").replace("\"s2:", "\"0.0.0.0:");
    let said = warnings(folder.path(), &nowhere);
    assert!(said.contains("store.data: `~` is not expanded"), "{said}");
    assert!(said.contains("store.node: s2 is unreachable at the wildcard address 0.0.0.0:7547"), "{said}");
    let admin = format!("[admin]\nstore = [\"s1:7547\"]\n{tls}");
    let said = warnings(folder.path(), &admin);
    assert!(said.contains("the admin, operator or viewer role is required"), "{said}");
    authority.revoke(&folder.path().join("store-s1.pem")).unwrap();
    let revoked = warnings(folder.path(), &store(3, tls));
    assert!(
        revoked.contains("tls.cert: every node will reject this certificate") && revoked.contains("revoked"),
        "{revoked}"
    );
}

#[test]
fn a_link_that_nobody_serves_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let one = "[[relationship]]\nname = \"r1\"\nprimary = \"fe-a\"\npools = [\"a\", \"p\"]\n";
    let told = warnings(folder.path(), &network(&format!("{one}[[link]]\nname = \"guests\"\n")));
    let told = told.lines().nth(1).unwrap_or_default();
    assert!(
        told.contains("link[2].name: `guests` has no [[pool]], so its clients get no response"),
        "{told}"
    );
}

/// `network show` prints the size of the ranges, and who edits that keeps it.
#[test]
fn a_small_pool_of_few_ranges_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let said = |size: &str| {
        let text = format!(
            "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n[[pool]]\nname = \"p\"\nlink = \"lan\"\n\
             addresses = \"2001:db8:1::1000/116\"\n{size}[auto]\nfrontends = [\"fe-a\", \"fe-b\"]\n"
        );
        warnings(folder.path(), &text)
    };
    assert!(said("range_size = 4096\n").contains("range_size: divides the pool into too few ranges (1)"));
    assert!(!said("").contains("divides the pool"));
}

//! Faults of a running cluster on loopback.

use std::fs;
use std::io::Write as _;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use leasehold::certs::{CertificateAuthority, Validity};
use leasehold::local::LocalCluster;
use leasehold_proto::process::unix_ms;
use leasehold_tests::cluster::{NETWORK, binary, configure, lay_out, preloaded};
use leasehold_tests::released;

use super::{SLOW, checks, command_in, doctor, expect_found, expect_well};
use crate::site::{STORES, ask, lease};

/// Starts a process with these variables from now on.
fn wrap(cluster: &mut LocalCluster, name: &str, variables: &str) {
    let script = cluster.layout().folder().join(format!("{name}.sh"));
    fs::write(&script, format!("#!/bin/sh\nexec env {variables} '{}' \"$@\"\n", binary().display())).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.set_program(name, &script).unwrap();
}

/// The process has the file mapped, so it must keep its length.
fn set_clock(file: &Path, ahead_secs: i64) {
    let mut file = fs::File::options().create(true).write(true).truncate(false).open(file).unwrap();
    file.write_all(&ahead_secs.to_ne_bytes()).unwrap();
}

#[test]
fn faults_of_a_running_cluster_are_found_and_a_healthy_one_has_none() {
    let (mut cluster, folder) = lay_out(3, &["fe-a", "fe-b"]);
    let file = |name: &str| folder.path().join(name);
    let shifted =
        preloaded(&file("clock.so"), include_str!("../../../src/failures/nemesis/wall_clock.c")).unwrap();
    for name in ["store-2", "fe-b"] {
        let clock = file(&format!("{name}.clock"));
        set_clock(&clock, 0);
        wrap(&mut cluster, name, &format!("'{shifted}' 'WALL_CLOCK={}'", clock.display()));
    }
    cluster.start_all().unwrap();
    let profile = cluster.layout().profile_file();
    let outside = || doctor(&[], Some(&profile));
    let inside = |name: &str| doctor(&[&file(&format!("{name}.toml"))], None);
    expect_found("no network applied", ("frontends", "no network configuration"), outside);

    let small = NETWORK.replace("addresses = \"2001:db8:1::/64\"", "addresses = \"2001:db8:1::10/127\"");
    fs::write(file("network.toml"), small.replace("f000::/36", "f000::/48")).unwrap();
    cluster.apply_network(&file("network.toml")).unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let all = || doctor(&[&file("store-1.toml"), &file("fe-a.toml")], Some(&profile));
    expect_well(&[], all);

    let [two, three] = [1, 2].map(|n| cluster.layout().stores()[n].1.to_string());
    let text = fs::read_to_string(file("store-1.toml")).unwrap();
    let swapped = text.replace(&two, "SWAP").replace(&three, &two).replace("SWAP", &three);
    fs::write(file("swapped.toml"), swapped).unwrap();
    let remedy = expect_found("two addresses are swapped", ("reach", "but expected"), || inside("swapped"));
    assert!(remedy.contains("correct the configured address"), "{remedy}");

    set_clock(&file("store-2.clock"), 150);
    set_clock(&file("fe-b.clock"), -3630);
    expect_found("a store node's clock is fast", ("clocks", "store-2 is 2m"), outside);
    expect_found("a frontend's clock is slow", ("clocks", "fe-b is 1h"), outside);
    set_clock(&file("store-2.clock"), 0);
    set_clock(&file("fe-b.clock"), 0);

    let (authority, cert) =
        (CertificateAuthority::open(&file("certs")).unwrap(), file("certs/frontend-fe-a.pem"));
    let now = (unix_ms() / 1000).cast_signed();
    let ending = Validity { not_before_unix_secs: now - 300 * 86_400, not_after_unix_secs: now + 9000 };
    authority.renew(&cert, ending).unwrap();
    expect_found("a certificate ends soon", ("certificates", "fe-a: the certificate expires"), outside);
    expect_found("the same, at the node", ("certificates", "expires in 2h"), || inside("fe-a"));
    authority.renew(&cert, Validity::days(30).unwrap()).unwrap();

    ask(&cluster, &["frontend", "drain", "fe-b"]);
    let remedy = expect_found("a frontend was left drained", ("frontends", "PARTNER-DOWN"), outside);
    ask(&cluster, &command_in(&remedy)[2..]);
    expect_well(&[], all);

    lease(&mut cluster, 2, 1);
    expect_found("a pool is full", ("pools", "pool addresses is full"), outside);

    cluster.kill("fe-a").unwrap();
    expect_found("a frontend is killed", ("frontends", "COMMUNICATIONS-INTERRUPTED"), outside);
    expect_found("the same, at the node", ("port", "nothing is listening on UDP"), || inside("fe-a"));
    let intruder = UdpSocket::bind(cluster.layout().frontends()[0].1).unwrap();
    expect_found("its port is taken", ("port", &format!("(pid {})", std::process::id())), || inside("fe-a"));
    drop(intruder);
    cluster.start("fe-a").unwrap();
    expect_found("it is started again", ("ranges", "in pool prefixes are closed"), outside);

    cluster.kill("store-3").unwrap();
    expect_found("a store node is killed", ("quorum", "one more failure will lose quorum"), outside);
    expect_found("the same", ("reach", "store-3 is unreachable"), outside);
    expect_found("the same, at a frontend", ("reach", "cannot reach the store node"), || inside("fe-b"));
    wrap(&mut cluster, "store-3", &format!("'{}'", preloaded(&file("slow.so"), SLOW).unwrap()));
    cluster.start("store-3").unwrap();
    expect_found(
        "its disk is slow",
        ("disk", "store-3: the disk holding the data directory is slow"),
        outside,
    );

    STORES[1..].iter().for_each(|name| cluster.kill(name).unwrap());
    expect_found("two store nodes are killed", ("quorum", "no quorum"), outside);
    expect_found("the same, at a frontend", ("process", "not connected to the store"), || inside("fe-b"));
    cluster.kill("store-1").unwrap();
    let (code, report) = outside();
    assert_eq!((code, checks(&report, "ok")), (Some(4), vec!["certificates".to_owned()]), "{report:#}");
}

#[test]
#[ignore = "on demand: make test-first-release"]
fn on_demand_a_frontend_of_the_first_release_is_found_and_its_clock_is_not_called_right() {
    let old = released::program(released::Release::First);
    let (mut cluster, _folder) = lay_out(1, &["fe-a", "fe-b"]);
    cluster.set_program("fe-b", &old).unwrap();
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let outside = || doctor(&[], Some(&cluster.layout().profile_file()));
    expect_found("a frontend was not upgraded", ("versions", "fe-b (0.1.0)"), outside);
    assert!(!checks(&outside().1, "ok").contains(&"clocks".to_owned()));
}

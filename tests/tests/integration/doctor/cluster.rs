//! Faults of a running cluster on loopback.

use std::fs;
use std::io::Write as _;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_load::local::LocalCluster;
use leasehold_proto_grpc::process::unix_ms;
use leasehold_tests::cluster::{NETWORK, Timeouts, binary, build_preload, configure, lay_out};
use leasehold_tests::released;
use serde_json::Value;

use super::{SLOW, checks, command_in, doctor, expect_finding, expect_healthy, wait_for};
use crate::site::{STORES, admin, admin_json, obtain_leases};

/// Sets environment variables for future starts of a process.
fn wrap(cluster: &mut LocalCluster, name: &str, variables: &str) {
    let script = cluster.layout().dir().join(format!("{name}.sh"));
    fs::write(
        &script,
        format!(
            "#!/bin/sh\nexec env {variables} '{}' \"$@\"\n",
            binary().display()
        ),
    )
    .unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.set_program(name, &script).unwrap();
}

/// The process has the file mapped, so it must keep its length.
fn set_clock(file: &Path, ahead_secs: i64) {
    let mut file = fs::File::options()
        .create(true)
        .write(true)
        .truncate(false)
        .open(file)
        .unwrap();
    file.write_all(&ahead_secs.to_ne_bytes()).unwrap();
}

#[test]
#[ignore = "suite: failures"]
fn faults_of_a_running_cluster_are_found_and_a_healthy_one_has_none() {
    let (mut cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
    let file = |name: &str| dir.path().join(name);
    let shifted = build_preload(
        &file("clock.so"),
        include_str!("../../../src/failures/nemesis/wall_clock.c"),
    )
    .unwrap();
    for name in ["store-2", "fe-b"] {
        let clock = file(&format!("{name}.clock"));
        set_clock(&clock, 0);
        wrap(
            &mut cluster,
            name,
            &format!("'{shifted}' 'WALL_CLOCK={}'", clock.display()),
        );
    }
    cluster.start_all().unwrap();
    let profile = cluster.layout().profile_file();
    let outside = || doctor(&[], Some(&profile));
    let inside = |name: &str| doctor(&[&file(&format!("{name}.toml"))], None);
    expect_finding(
        "no network applied",
        ("frontends", "no network configuration"),
        outside,
    );

    let small = NETWORK.replace(
        "addresses = \"2001:db8:1::/64\"",
        "addresses = \"2001:db8:1::10/127\"",
    );
    fs::write(
        file("network.toml"),
        small.replace("f000::/36", "f000::/48"),
    )
    .unwrap();
    cluster.apply_network(&file("network.toml")).unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let all = || doctor(&[&file("store-1.toml"), &file("fe-a.toml")], Some(&profile));
    expect_healthy(&[], all);

    let [two, three] = [1, 2].map(|n| cluster.layout().stores()[n].1.to_string());
    let text = fs::read_to_string(file("store-1.toml")).unwrap();
    let swapped = text
        .replace(&two, "SWAP")
        .replace(&three, &two)
        .replace("SWAP", &three);
    fs::write(file("swapped.toml"), swapped).unwrap();
    let remedy = expect_finding(
        "two addresses are swapped",
        ("reach", "but expected"),
        || inside("swapped"),
    );
    assert!(
        remedy.contains("correct the configured address"),
        "{remedy}"
    );

    set_clock(&file("store-2.clock"), 150);
    set_clock(&file("fe-b.clock"), -3630);
    expect_finding(
        "a store node's clock is fast",
        ("clocks", "store-2 is 2m"),
        outside,
    );
    expect_finding(
        "a frontend's clock is slow",
        ("clocks", "fe-b is 1h"),
        outside,
    );
    set_clock(&file("store-2.clock"), 0);
    set_clock(&file("fe-b.clock"), 0);

    let ca = CertificateAuthority::open(&file("certs")).unwrap();
    let cert = file("certs/frontend-fe-a.pem");
    let now = (unix_ms() / 1000).cast_signed();
    let expiring = Validity {
        not_before_unix_secs: now - 300 * 86_400,
        not_after_unix_secs: now + 9000,
    };
    ca.renew(&cert, &[], expiring).unwrap();
    expect_finding(
        "a certificate ends soon",
        ("certificates", "fe-a: the certificate expires"),
        outside,
    );
    expect_finding(
        "the same, at the node",
        ("certificates", "expires in 2 hours"),
        || inside("fe-a"),
    );
    ca.renew(&cert, &[], Validity::days(30).unwrap()).unwrap();

    admin_json(&cluster, &["frontend", "drain", "fe-b"]);
    let remedy = expect_finding(
        "a frontend was left drained",
        ("frontends", "PARTNER-DOWN"),
        outside,
    );
    admin_json(&cluster, &command_in(&remedy)[1..]);
    expect_healthy(&[], all);

    obtain_leases(&mut cluster, 2, 1);
    expect_finding(
        "a pool is full",
        ("pools", "pool addresses is full"),
        outside,
    );

    cluster.kill("fe-a").unwrap();
    expect_finding(
        "a frontend is killed",
        ("frontends", "COMMUNICATIONS-INTERRUPTED"),
        outside,
    );
    expect_finding(
        "the same, at the node",
        ("port", "nothing is listening on UDP"),
        || inside("fe-a"),
    );
    let intruder = UdpSocket::bind(cluster.layout().frontends()[0].1).unwrap();
    expect_finding(
        "its port is taken",
        ("port", &format!("(pid {})", std::process::id())),
        || inside("fe-a"),
    );
    drop(intruder);
    // Without its files, the next process cannot reopen the ranges.
    for file in ["fe-a.lock.journal", "fe-a.lock.working-set"] {
        fs::remove_file(cluster.layout().dir().join(file)).unwrap();
    }
    cluster.start("fe-a").unwrap();
    wait_for(
        "`doctor` and `status --check` to agree on closed ranges",
        outside,
        |(_, report)| {
            let checked: Value =
                serde_json::from_slice(&admin(&cluster, &["status", "--check"]).stdout).ok()?;
            let codes = |list: &Value| {
                Vec::from_iter(
                    list.as_array()
                        .unwrap()
                        .iter()
                        .map(|one| one["code"].clone()),
                )
            };
            (codes(&report["findings"]) == ["pool_full"]
                && codes(&report["information"]) == ["ranges_closed"]
                && codes(&checked["health"]) == ["pool_full", "ranges_closed"])
            .then_some(())
        },
    );

    cluster.kill("store-3").unwrap();
    expect_finding(
        "a store node is killed",
        ("quorum", "one more failure will lose quorum"),
        outside,
    );
    expect_finding("the same", ("reach", "store-3 is unreachable"), outside);
    expect_finding(
        "the same, at a frontend",
        ("reach", "cannot reach the store node"),
        || inside("fe-b"),
    );
    wrap(
        &mut cluster,
        "store-3",
        &format!("'{}'", build_preload(&file("slow.so"), SLOW).unwrap()),
    );
    // What counts as slow depends on the timeouts.
    let text = fs::read_to_string(file("store-3.toml")).unwrap();
    fs::write(
        file("store-3.toml"),
        text.replace(Timeouts::Generous.table(), ""),
    )
    .unwrap();
    cluster.start("store-3").unwrap();
    expect_finding(
        "its disk is slow",
        (
            "disk",
            "store-3: the disk holding the data directory is slow",
        ),
        outside,
    );

    for name in &STORES[1..] {
        cluster.kill(name).unwrap();
    }
    expect_finding(
        "two store nodes are killed",
        ("quorum", "no quorum"),
        outside,
    );
    expect_finding(
        "the same, at a frontend",
        ("process", "not connected to the store"),
        || inside("fe-b"),
    );
    cluster.kill("store-1").unwrap();
    let (code, report) = outside();
    assert_eq!(
        (code, checks(&report, "ok")),
        (Some(4), vec!["certificates".to_owned()]),
        "{report:#}"
    );
}

#[test]
#[ignore = "suite: upgrades"]
fn a_frontend_of_the_previous_release_is_flagged() {
    let old = released::program("latest");
    let (mut cluster, _dir) = lay_out(1, &["fe-a", "fe-b"]);
    cluster.set_program("fe-b", &old).unwrap();
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let outside = || doctor(&[], Some(&cluster.layout().profile_file()));
    expect_finding(
        "a frontend was not upgraded",
        ("versions", "fe-b (0.5.0)"),
        outside,
    );
}

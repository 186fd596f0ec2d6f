//! Lease history across store node crashes and replacement.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{NETWORK, binary, configure, lay_out};
use leasehold_tests::dhcp::kind::RELEASE;
use leasehold_tests::disasters::{Disaster, Stores};
use serde_json::Value;

use crate::http::site::Site;
use crate::lookups::router::Router;
use crate::site::{
    STORES, admin, admin_json, append_config, check_contains, obtain_leases, start_restoring, until,
};

/// All changes that one node has, as lines.
fn changes_of(cluster: &LocalCluster, node: usize) -> String {
    let file = |name: &str| cluster.layout().certificates().join(name);
    let mut command = Command::new(binary());
    command.args([
        "--stale",
        "--output",
        "json",
        "--store",
        &cluster.layout().stores()[node].1.to_string(),
    ]);
    command
        .arg("--ca")
        .arg(file("ca.pem"))
        .arg("--cert")
        .arg(file("admin-admin.pem"))
        .arg("--key")
        .arg(file("admin-admin.key"));
    String::from_utf8(
        command
            .args(["history", "--from", "1h"])
            .output()
            .unwrap()
            .stdout,
    )
    .unwrap()
}

// Covers SEC-08.
#[test]
#[ignore = "suite: system"]
fn every_node_has_every_change_after_crashes_and_after_one_was_replaced() {
    // On a starved machine two partners may both assign a lease to one client, which would change the count below.
    let (mut cluster, dir) = lay_out(3, &["fe-a"]);
    for name in STORES {
        append_config(
            &cluster,
            name,
            &format!("[history]\nkeep = \"1d\"\nfile = \"{name}.lines\""),
        );
    }
    cluster.start_all().unwrap();
    let network = dir.path().join("network.toml");
    std::fs::write(&network, NETWORK).unwrap();
    cluster.apply_network(&network).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();
    let first = obtain_leases(&mut cluster, 2500, 1);
    let held = &first.held[0];
    let address = held.prefix.to_string();
    let duid = held
        .duid
        .iter()
        .map(|o| format!("{o:02x}"))
        .collect::<String>();
    admin_json(&cluster, &["lease", "free", &address, "--i-made-sure"]);
    for name in STORES {
        cluster.kill(name).unwrap();
    }
    cluster.start_all().unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();

    let response = admin_json(&cluster, &["history", &address]);
    let [assignment] = &response["holdings"].as_array().unwrap()[..] else {
        panic!("{response}")
    };
    let fields = [
        "/holder/duid",
        "/end",
        "/holder/link",
        "/holder/pool",
        "/holder/path/relay",
    ]
    .map(|field| assignment.pointer(field).and_then(Value::as_str).unwrap());
    assert_eq!(fields, [&duid, "ended", "lan", "addresses", "::1"]);
    assert_eq!(response["missing"], Value::Array(Vec::new()));
    assert_eq!(
        admin_json(&cluster, &["history", "--duid", &duid])["holdings"],
        response["holdings"]
    );
    let found = admin_json(&cluster, &["find", &duid.to_uppercase()]);
    assert_eq!(found["history"].as_array().unwrap().len(), 1);
    for field in ["from", "until", "end", "resource"] {
        assert_eq!(found["history"][0][field], assignment[field], "{field}");
    }
    let lease = &found["leases"][0];
    assert_eq!(
        ["matched_by", "relay"].map(|field| lease[field].as_str().unwrap()),
        ["duid", "::1"]
    );
    assert!(
        lease["valid_until"].as_str() > assignment["from"].as_str(),
        "{lease}"
    );
    assert_eq!(
        admin_json(
            &cluster,
            &[
                "history",
                &address,
                "--at",
                assignment["from"].as_str().unwrap()
            ]
        )["holdings"],
        response["holdings"]
    );
    assert_eq!(
        admin_json(&cluster, &["history", &address, "--at", "1h"])["holdings"],
        Value::Array(Vec::new())
    );
    assert_eq!(
        admin_json(
            &cluster,
            &["history", &first.held[1].prefix.to_string(), "--at", "now"]
        )["holdings"][0]["end"],
        "held"
    );

    // The node keeps its state, so replaying the log will not rebuild the history.
    assert!(
        cluster
            .stop("store-3", crate::site::TIMEOUT)
            .unwrap()
            .success()
    );
    std::fs::remove_dir_all(cluster.layout().data_dir("store-3").join("history")).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();
    obtain_leases(&mut cluster, 10, 2);
    cluster.start("store-3").unwrap();
    until(
        &mut cluster,
        "the same history on all nodes, and in a file",
        |cluster| {
            let [one, two, three] = [0, 1, 2].map(|node| changes_of(cluster, node));
            let file =
                std::fs::read_to_string(dir.path().join("store-1.lines")).unwrap_or_default();
            // After a crash a line may be there twice.
            let counts =
                [&one, &two, &three, &file].map(|text| text.lines().collect::<BTreeSet<_>>().len());
            let is_same = one == two && one == three && counts == [2511; 4];
            if is_same {
                Ok(())
            } else {
                Err(format!("{counts:?} changes"))
            }
        },
    );
}

// Covers SEC-08.
#[test]
#[ignore = "suite: system"]
fn history_query_warns_about_gaps() {
    let (mut cluster, _dir) = lay_out(3, &["fe-a", "fe-b"]);
    for name in STORES {
        append_config(&cluster, name, "[history]\nkeep = \"1d\"");
    }
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let address = obtain_leases(&mut cluster, 1, 1).held[0].prefix.to_string();
    let stderr_of = |cluster: &LocalCluster, args: &[&str]| {
        String::from_utf8_lossy(&admin(cluster, args).stderr).into_owned()
    };
    let inside = admin_json(&cluster, &["history", "2001:db8::/32"]);
    check_contains(inside.to_string(), address.trim_end_matches("/128")).unwrap();
    check_contains(stderr_of(&cluster, &["history", &address]), "starts at 20").unwrap();

    let mut misspelt = Command::new(binary());
    let misspelt = misspelt
        .env("TZ", "Europe/Berln")
        .args(["history", "--at", "2026-03-01"]);
    check_contains(
        String::from_utf8(misspelt.output().unwrap().stderr).unwrap(),
        "unknown time zone",
    )
    .unwrap();

    cluster.kill("store-2").unwrap();
    cluster.kill("store-3").unwrap();
    // A shorter loss of quorum does not count as an outage.
    std::thread::sleep(Duration::from_secs(6));
    let stale = stderr_of(&cluster, &["--stale", "history", &address, "--at", "now"]);
    check_contains(stale, "store-1 has no lease history from").unwrap();
    // The whole gap is reported, since the lease may have ended within it.
    let [always, now] = [&[][..], &["--at", "now"]].map(|when| {
        admin_json(
            &cluster,
            &[&["--stale", "history", &address], when].concat(),
        )["missing"][0]["from"]
            .clone()
    });
    assert!(always.is_string() && always == now, "{always} {now}");
    // Restart the survivor too: a leader that outlasts the loss of quorum keeps cluster time running.
    cluster.kill("store-1").unwrap();
    cluster.start_all().unwrap();
    until(&mut cluster, "a warning of the outage", |cluster| {
        check_contains(
            stderr_of(cluster, &["history", &address]),
            "the store was unavailable from",
        )
    });
}

#[test]
#[ignore = "suite: system"]
fn history_returns_with_a_backup_and_the_lost_period_is_a_gap() {
    let (mut cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
    for name in STORES {
        append_config(&cluster, name, "[history]\nkeep = \"1d\"");
    }
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let address = obtain_leases(&mut cluster, 20, 1).held[0]
        .prefix
        .to_string();
    admin_json(&cluster, &["lease", "free", &address, "--i-made-sure"]);
    let saved = String::from_utf8(admin(&cluster, &["history", "--from", "1h"]).stdout).unwrap();
    let written = cluster
        .leasehold(&["backup", "--history", "daily"])
        .unwrap();
    assert!(
        written["history"]["changes"].as_u64() > Some(20),
        "{written}"
    );
    assert_eq!(
        cluster.leasehold(&["backup", "--check", "daily"]).unwrap(),
        written
    );
    let bytes = std::fs::read(dir.path().join("daily")).unwrap();
    std::fs::write(dir.path().join("cut"), &bytes[..bytes.len() - 5]).unwrap();
    cluster
        .leasehold(&["backup", "--check", "cut"])
        .unwrap_err();
    obtain_leases(&mut cluster, 1, 2);
    cluster.leasehold(&["backup", "hourly"]).unwrap();
    cluster
        .leasehold(&["backup", "--check", "--history", "hourly"])
        .unwrap_err();

    let is_restored = |cluster: &LocalCluster| {
        (0..3).try_for_each(|node| check_contains(changes_of(cluster, node), &saved))?;
        let found = cluster
            .leasehold(&["history", &address])
            .map_err(|error| error.to_string())?;
        let has_gap = found["missing"][0]["from"] == written["history"]["until"];
        (has_gap && found["holdings"][0]["end"] == "ended")
            .then_some(())
            .ok_or(found.to_string())
    };
    Disaster::AllLost.strike(&mut cluster).unwrap();
    cluster
        .leasehold(&["recover", "--yes", "daily", "hourly"])
        .unwrap();
    until(&mut cluster, "the history after `recover`", is_restored);
    Disaster::AllLost.damage(&mut cluster).unwrap();
    for name in STORES {
        start_restoring(&mut cluster, name, &dir.path().join("daily"));
    }
    until(&mut cluster, "the history after `--restore`", is_restored);
}

/// An earlier start would name this client for a time when another one had the address.
#[test]
#[ignore = "suite: system"]
fn a_restore_without_the_history_does_not_make_a_lease_start_earlier() {
    let (mut cluster, _dir) = lay_out(3, &["fe-a", "fe-b"]);
    for name in STORES {
        append_config(&cluster, name, "[history]\nkeep = \"1d\"");
    }
    cluster.start_all().unwrap();
    configure(&mut cluster);

    // A start could move back by the age of the backup, but not beyond the start of the cluster.
    let pause = Duration::from_secs(4);
    std::thread::sleep(pause);
    let before = jiff::Timestamp::now() - Duration::from_secs(2);
    let address = obtain_leases(&mut cluster, 1, 1).held[0].prefix.to_string();
    cluster.leasehold(&["backup", "hourly"]).unwrap();
    std::thread::sleep(pause);

    Disaster::AllLost.strike(&mut cluster).unwrap();
    cluster.leasehold(&["recover", "--yes", "hourly"]).unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();

    let found = admin_json(&cluster, &["history", &address]);
    let from = found["holdings"][0]["from"].as_str().unwrap();
    assert!(from.parse::<jiff::Timestamp>().unwrap() > before, "{found}");
}

#[test]
fn a_leader_without_a_history_answers_from_another_node() {
    let (mut cluster, _dir) = lay_out(3, &["fe-a", "fe-b"]);
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let refused = cluster.leasehold(&["history", "2001:db8::1"]).unwrap_err();
    check_contains(refused.to_string(), "keeps no history").unwrap();

    // One follower gets the only history.
    let leader = cluster.leader().unwrap();
    let keeper = STORES.into_iter().rfind(|name| *name != leader).unwrap();
    cluster.kill(keeper).unwrap();
    append_config(&cluster, keeper, "[history]\nkeep = \"1d\"");
    cluster.start(keeper).unwrap();
    until(&mut cluster, "the node with the history", |cluster| {
        let found = cluster.leasehold(&["history", "2001:db8::1"]);
        found.map(drop).map_err(|error| error.to_string())
    });

    let address = obtain_leases(&mut cluster, 1, 1).held[0].prefix.to_string();
    admin_json(&cluster, &["lease", "free", &address, "--i-made-sure"]);
    let found = admin_json(&cluster, &["history", &address]);
    assert_eq!(found["node"], keeper);
    assert_eq!(found["holdings"][0]["end"], "ended");
    assert_eq!(found["missing"], Value::Array(Vec::new()));

    let changes = admin(&cluster, &["history", "--from", "1h"]).stdout;
    check_contains(String::from_utf8(changes).unwrap(), "ended").unwrap();
    assert_eq!(
        admin_json(&cluster, &["find", &address])["history"][0]["end"],
        "ended"
    );

    cluster
        .leasehold(&["backup", "--history", "daily"])
        .unwrap();
    let merged = cluster
        .leasehold(&["backup", "--merge-history", "daily"])
        .unwrap();
    assert!(merged["changes"].as_u64() >= Some(2), "{merged}");
}

#[test]
fn a_provider_queries_by_line_and_prefix_and_each_query_is_audited() {
    let mut site = Site::start_with(1, |cluster| {
        append_config(cluster, "store-1", "[history]\nkeep = '1d'")
    });
    let cluster = &mut site.cluster;
    let mut first = Router::new(1).on_line("=port;1").bound(cluster);
    let second = Router::new(2).on_line("port-2").bound(cluster);
    let prefixes = [first.prefix(), second.prefix()];
    first.repeat(cluster, RELEASE, |_| true);

    let csv = |cluster: &LocalCluster, args: &[&str]| {
        let output = admin(cluster, &[&["history", "--csv"], args].concat());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    until(cluster, "the release", |cluster| {
        check_contains(
            csv(cluster, &["--line", "=port;1"]),
            &format!(",released,{},pd,", prefixes[0]),
        )
    });

    let of_line = csv(cluster, &["--line", "=port;1"]);
    assert!(of_line.starts_with("from,until,end,lease,"), "{of_line}");
    assert!(
        of_line.contains(r",'=port\x3b1,") && !of_line.contains("port-2"),
        "{of_line}"
    );

    // An address and a prefix for each router.
    let inside = csv(cluster, &["2001:db8::/32"]);
    assert_eq!(inside.lines().count(), 5, "{inside}");
    assert_eq!(csv(cluster, &[&prefixes[1]]).lines().count(), 2);
    assert_eq!(csv(cluster, &["--from", "1h"]).lines().count(), 7);
    admin_json(cluster, &["find", "port-2"]);

    let audit = admin_json(cluster, &["audit"]).to_string();
    for subject in [
        "line =port;1",
        "2001:db8::/32",
        "all changes from 2",
        "\"port-2",
    ] {
        assert_eq!(audit.matches(subject).count(), 1, "{subject} in {audit}");
    }
}

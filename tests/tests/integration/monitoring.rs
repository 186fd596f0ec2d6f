//! Metrics, health endpoints, events, `status --check` and systemd notifications.

use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{KillOnDrop, NETWORK, binary, configure, lay_out, start_serving};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::hooks::delivery::Endpoint;
use crate::reference::{expect_current, metrics};
use crate::released::{lookup_tables, released_files};
use crate::site::{
    STORES, TIMEOUT, add_metrics, admin, admin_json, append_config, check_contains, http_get,
    obtain_leases, until,
};

fn wait_for_sample(cluster: &mut LocalCluster, address: SocketAddr, sample: &str) {
    until(cluster, sample, |_| {
        check_contains(
            http_get(address, "/metrics").1,
            &format!("\nleasehold_{sample}\n"),
        )
    });
}

/// Checks that a process still serves each metric of the previous release, with its type and labels.
fn expect_released_metrics(process: &str, page: &str) {
    for file in released_files("metrics.tsv") {
        let table = std::fs::read_to_string(file).unwrap();
        let rows: Vec<_> = table
            .lines()
            .filter(|row| row.starts_with(process))
            .collect();
        assert!(!rows.is_empty(), "no metrics of {process}");
        for row in rows {
            let [_, name, kind, labels] = row.split('\t').collect::<Vec<_>>()[..] else {
                panic!("{row}")
            };
            assert!(
                page.contains(&format!("# TYPE {name} {kind}\n")),
                "missing: {row}"
            );
            for label in labels.split_terminator(',') {
                let has_label =
                    |line: &str| line.starts_with(name) && line.contains(&format!("{label}=\""));
                assert!(
                    page.lines().any(has_label),
                    "{name} lacks the label {label}"
                );
            }
        }
    }
}

fn findings(cluster: &LocalCluster) -> String {
    let checked = admin(cluster, &["status", "--check"]);
    format!(
        "{:?} {}",
        checked.status.code(),
        String::from_utf8_lossy(&checked.stdout)
    )
}

// Covers SEC-02.
#[test]
fn check_warns_of_a_link_at_its_limit_until_that_is_raised() {
    let (mut cluster, dir) = start_serving();
    obtain_leases(&mut cluster, 8, 1);
    let file = dir.path().join("limited.toml");
    let limited = NETWORK.replacen(
        "[[link]]\n",
        "[[link]]\nlimits = { leases_per_link = 8 }\n",
        1,
    );
    std::fs::write(&file, limited).unwrap();
    cluster.apply_network(&file).unwrap();
    until(&mut cluster, "a finding", |cluster| {
        check_contains(findings(cluster), "of at most 8 leases (leases_per_link)")
    });
    assert!(!findings(&cluster).starts_with("Some(0)"));
    configure(&mut cluster);
    until(&mut cluster, "no finding", |cluster| {
        check_contains(findings(cluster), "Some(0)")
    });
}

// Covers FO-706.
#[test]
#[ignore = "suite: system"]
fn metrics_health_and_check_follow_a_failover_and_every_metric_is_documented() {
    let (mut cluster, _dir) = lay_out(3, &["fe-a", "fe-b"]);
    let stores = STORES.map(|name| add_metrics(&cluster, name));
    let [a, b] = ["fe-a", "fe-b"].map(|name| add_metrics(&cluster, name));
    let tables = Endpoint::start().hook(&cluster, "billing", 200)
        + &lookup_tables(&cluster)
        + "[history]\nkeep = \"1d\"\n[backup]\nfolder = \"backups\"";
    for name in STORES {
        append_config(&cluster, name, &tables);
    }
    cluster.start_all().unwrap();
    until(&mut cluster, "liveness", |_| {
        check_contains(http_get(a, "/livez").1, "ok")
    });
    assert_eq!(http_get(a, "/readyz").0, 503, "it has no network");
    until(&mut cluster, "a finding", |cluster| {
        check_contains(findings(cluster), "there is no network")
    });
    configure(&mut cluster);
    for address in stores.into_iter().chain([a, b]) {
        until(&mut cluster, "readiness", |_| {
            check_contains(http_get(address, "/readyz").1, "ok")
        });
    }
    until(&mut cluster, "no finding", |cluster| {
        check_contains(findings(cluster), "Some(0)")
    });
    for list in ["nodes", "frontends"] {
        let listed = admin_json(&cluster, &[list]);
        assert!(
            listed
                .as_array()
                .unwrap()
                .iter()
                .all(|one| one["version"] == env!("CARGO_PKG_VERSION")),
            "{listed}"
        );
    }

    obtain_leases(&mut cluster, 50, 1);
    let name = cluster.leader().unwrap();
    let leader = stores[STORES.iter().position(|store| *store == name).unwrap()];
    // Idle connections must not block other scrapers.
    let _idle: Vec<TcpStream> = (0..100).map(|_| TcpStream::connect(a).unwrap()).collect();
    wait_for_sample(
        &mut cluster,
        a,
        "frontend_messages_sent_total{type=\"reply\"} 50",
    );
    wait_for_sample(
        &mut cluster,
        leader,
        "pool_leases{pool=\"addresses\",state=\"ACTIVE\"} 50.0",
    );
    wait_for_sample(&mut cluster, leader, "store_history_changes_total 50");
    wait_for_sample(
        &mut cluster,
        leader,
        "hook_events_delivered_total{hook=\"billing\"} 50",
    );
    wait_for_sample(&mut cluster, leader, "store_quorum_margin 1.0");
    let follower = stores.into_iter().find(|store| *store != leader).unwrap();
    wait_for_sample(&mut cluster, follower, "store_history_changes_total 50");
    let pages = [leader, follower, a].map(|address| http_get(address, "/metrics").1);
    assert!(!pages[2].contains("\nleasehold_frontend_answer_seconds_count 0\n"));
    expect_current("docs/reference/metrics.md", &metrics::page(&pages));
    expect_released_metrics("store", &pages[0]);
    expect_released_metrics("frontend", &pages[2]);
    assert_eq!(http_get(a, "/other").0, 404);

    cluster.kill("fe-a").unwrap();
    wait_for_sample(&mut cluster, b, "frontend_takeovers_total 1");
    wait_for_sample(&mut cluster, leader, "partner_live{frontend=\"fe-a\"} 0.0");
    wait_for_sample(
        &mut cluster,
        leader,
        "health_findings{code=\"frontend_down\",severity=\"action\"} 1.0",
    );
    let found = findings(&cluster);
    assert!(
        found.starts_with("Some(7)")
            && found.contains("pair is COMMUNICATIONS-INTERRUPTED: fe-a is down or disconnected"),
        "{found}"
    );

    let mut others = STORES.into_iter().filter(|store| *store != name);
    cluster.kill(others.next().unwrap()).unwrap();
    wait_for_sample(&mut cluster, leader, "store_quorum_margin 0.0");
    cluster.kill(others.next().unwrap()).unwrap();
    until(&mut cluster, "a store that is not ready", |_| {
        check_contains(http_get(leader, "/readyz").0.to_string(), "503")
    });
    wait_for_sample(&mut cluster, b, "frontend_store_in_reach 0.0");
    assert_eq!(
        (http_get(b, "/readyz").0, http_get(leader, "/livez").0),
        (200, 200),
        "it leases without the store"
    );
}

// Covers FO-706.
#[test]
fn a_full_pool_is_an_event_and_events_outlive_their_leader_and_a_restart() {
    let (mut cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
    cluster.start_all().unwrap();
    let file = dir.path().join("small.toml");
    let small = NETWORK.replace(
        "addresses = \"2001:db8:1::/64\"",
        "addresses = \"2001:db8:1::10/127\"",
    );
    std::fs::write(&file, small).unwrap();
    cluster.apply_network(&file).unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    obtain_leases(&mut cluster, 2, 1);
    until(&mut cluster, "the event", |cluster| {
        check_contains(admin_json(cluster, &["events"]).to_string(), "\"FULL\"")
    });
    admin_json(&cluster, &["frontend", "drain", "fe-b"]);
    let stable_fields = |events: Value| -> Vec<Value> {
        let keys = ["number", "time", "subject", "what", "reason"];
        events
            .as_array()
            .unwrap()
            .iter()
            .map(|event| keys.iter().map(|key| event[*key].clone()).collect())
            .collect()
    };
    let before = stable_fields(admin_json(&cluster, &["events"]));
    assert!(
        before.iter().any(|event| event[3] == "draining"),
        "an operator action is logged immediately: {before:?}"
    );

    for name in STORES {
        cluster.kill(name).unwrap();
    }
    cluster.start_all().unwrap();
    let after = before.len().to_string();
    until(&mut cluster, "the next leader's event", |cluster| {
        check_contains(
            String::from_utf8_lossy(&admin(cluster, &["events", "--after", &after]).stdout).into(),
            "\"leads\"",
        )
    });
    let all = stable_fields(admin_json(&cluster, &["events"]));
    assert_eq!(all[..before.len()], before);
    assert!(
        (1..).zip(&all).all(|(number, event)| event[0] == number),
        "{all:?}"
    );
}

/// Runs without frontends, so the leader has nothing to commit.
#[test]
fn leader_without_quorum_is_not_ready() {
    let (mut cluster, _dir) = lay_out(3, &[]);
    let stores = STORES.map(|name| add_metrics(&cluster, name));
    cluster.start_all().unwrap();
    let name = cluster.leader().unwrap();
    let leader = stores[STORES.iter().position(|store| *store == name).unwrap()];
    until(&mut cluster, "readiness", |_| {
        check_contains(http_get(leader, "/readyz").1, "ok")
    });
    for store in STORES.iter().filter(|store| **store != name) {
        cluster.kill(store).unwrap();
    }
    wait_for_sample(&mut cluster, leader, "store_is_leader 0.0");
    assert_eq!(http_get(leader, "/readyz").0, 503);
}

#[test]
fn systemd_receives_ready_watchdog_and_stopping() {
    let (cluster, dir) = lay_out(1, &["fe-a"]);
    for (command, name) in [("store", "store-1"), ("frontend", "fe-a")] {
        let path = dir.path().join(format!("{name}.notify"));
        let systemd = UnixDatagram::bind(&path).unwrap();
        systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut process = Command::new(binary());
        process
            .args([command, "-c"])
            .arg(cluster.layout().config_file(name))
            .env("NOTIFY_SOCKET", &path);
        let mut process = KillOnDrop(
            process
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .spawn()
                .unwrap(),
        );
        let expect_notification = |expected: &str| {
            let mut buffer = [0; 4096];
            let mut next = || {
                systemd
                    .recv(&mut buffer)
                    .map(|len| buffer[..len].starts_with(expected.as_bytes()))
                    .unwrap()
            };
            assert!((0..60).any(|_| next()), "{name} did not send {expected}");
        };
        expect_notification("READY=1");
        expect_notification("WATCHDOG=1");
        kill(Pid::from_raw(process.0.id().cast_signed()), Signal::SIGTERM).unwrap();
        expect_notification("STOPPING=1");
        assert!(process.0.wait().unwrap().success(), "{name}");
    }
}

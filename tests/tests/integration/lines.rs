//! Clients that are identified by their line, as operators see them.

use std::collections::BTreeSet;
use std::process::{Command, Output};
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_load::{Plan, Run, Target};
use leasehold_proto::types::Prefix;
use leasehold_tests::cluster::{
    LINK_ADDRESS, NETWORK, binary, expect_all_committed, lay_out, servers,
};
use serde_json::Value;

use crate::lookups::router::Router;
use crate::site::{admin, admin_json, append_config, check_contains, until};

const RESERVED: &str = "2001:db8:e00:100::/56";

fn start() -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out(1, &["fe-a"]);
    append_config(&cluster, "store-1", "[history]\nkeep = \"1d\"");
    cluster.start_all().unwrap();
    let file = dir.path().join("network.toml");
    std::fs::write(&file, NETWORK).unwrap();
    cluster.apply_network(&file).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();
    (cluster, dir)
}

fn identify_by_line(cluster: &LocalCluster) -> Output {
    let file = cluster.layout().dir().join("network.toml");
    std::fs::write(
        &file,
        NETWORK.replace("rapid_commit = true", "identify_by = \"interface_id\""),
    )
    .unwrap();
    admin(cluster, &["network", "apply", file.to_str().unwrap()])
}

/// Connects a router to `port-1`, and returns its prefix. Each seed has its own DUID.
fn connect(cluster: &mut LocalCluster, seed: u64) -> Prefix {
    let target = Target::Relay {
        servers: servers(cluster),
        link_address: LINK_ADDRESS,
        has_lines: true,
    };
    let duration = Duration::from_millis(200);
    let mut plan = Plan {
        target,
        duration,
        seed,
        ..Plan::relayed(Vec::new(), LINK_ADDRESS, 1)
    };
    plan.behaviour.addresses = false;
    plan.behaviour.prefixes = true;
    let attempt = |_: &mut LocalCluster| {
        let outcome = Run::start(plan.clone()).unwrap().join().unwrap();
        Ok::<_, String>((!outcome.held.is_empty()).then_some(outcome))
    };
    let outcome = cluster
        .wait_until("a prefix", crate::site::TIMEOUT, attempt)
        .unwrap();
    expect_all_committed(cluster, &[&outcome]);
    outcome.held[0].prefix
}

fn assert_refused(output: &Output, reason: &str) {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(!output.status.success() && text.contains(reason), "{text}");
}

#[test]
fn the_setting_is_refused_while_a_line_has_two_active_clients() {
    let (mut cluster, _dir) = start();
    let prefixes = [connect(&mut cluster, 1), connect(&mut cluster, 2)];
    assert_ne!(prefixes[0], prefixes[1]);
    assert_refused(
        &identify_by_line(&cluster),
        "line `port-1` has 2 active clients",
    );
    let host = [
        "--interface-id",
        "port-1",
        "--identify-by",
        "interface_id",
        "--prefix",
        RESERVED,
    ];
    assert_refused(
        &admin(&cluster, &[&["hosts", "add", "flat-1"], &host[..]].concat()),
        "has 2 active clients",
    );

    admin_json(
        &cluster,
        &["lease", "free", &prefixes[0].to_string(), "--i-made-sure"],
    );
    assert!(identify_by_line(&cluster).status.success());
    cluster.wait_serving(&["fe-a"]).unwrap();
    assert_eq!(connect(&mut cluster, 3), prefixes[1]);
}

#[test]
fn the_history_shows_each_router_of_a_line_and_kea_gets_the_line_back() {
    let (mut cluster, dir) = start();
    let prefix = connect(&mut cluster, 1);
    assert!(identify_by_line(&cluster).status.success());
    cluster.kill("fe-a").unwrap();
    cluster.start("fe-a").unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();
    assert_eq!(connect(&mut cluster, 2), prefix);
    until(&mut cluster, "both routers in the history", |cluster| {
        let history = admin_json(cluster, &["history", &prefix.to_string()]);
        let duids = BTreeSet::from_iter(
            history["holdings"]
                .as_array()
                .unwrap()
                .iter()
                .map(|one| one["holder"]["duid"].as_str()),
        );
        if duids.len() == 2 {
            Ok(())
        } else {
            Err(history.to_string())
        }
    });

    let kea = r#"{ "Dhcp6": { "hooks-libraries": [{ "library": "libdhcp_flex_id.so",
        "parameters": { "identifier-expression": "relay6[0].option[18].hex", "replace-client-id": true } }],
        "subnet6": [{ "subnet": "2001:db8:1::/64",
            "pd-pools": [{ "prefix": "2001:db8:f000::", "prefix-len": 36, "delegated-len": 56 }] }] } }"#;
    std::fs::write(dir.path().join("kea.conf"), kea).unwrap();
    let mut export = Command::new(binary());
    export
        .current_dir(&dir)
        .args(["export", "kea", "kea.conf", "--out", "kea", "-c"]);
    let output = export
        .arg(cluster.layout().profile_file())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let leases = std::fs::read_to_string(dir.path().join("kea/kea-leases6.csv")).unwrap();
    check_contains(leases, &format!("{},00:00:70:6f:72:74:2d:31,", prefix.ip())).unwrap();
}

#[test]
fn ending_a_fixed_lease_names_the_command_that_frees_it() {
    let (mut cluster, _dir) = start();
    admin_json(
        &cluster,
        &[
            "hosts",
            "add",
            "flat-1",
            "--interface-id",
            "port-1",
            "--prefix",
            RESERVED,
        ],
    );
    let has_it = |cluster: &mut LocalCluster| {
        Ok((connect(cluster, 1).to_string() == RESERVED).then_some(()))
    };
    cluster
        .wait_until("the reservation", crate::site::TIMEOUT, has_it)
        .unwrap();
    let advice = ["lease", "free", RESERVED, "--i-made-sure"];
    assert_refused(
        &admin(&cluster, &["lease", "end", RESERVED]),
        &advice.join(" "),
    );
    admin_json(&cluster, &advice);
    let has_it = |cluster: &mut LocalCluster| {
        Ok((connect(cluster, 2).to_string() == RESERVED).then_some(()))
    };
    cluster
        .wait_until("the new router to get it", crate::site::TIMEOUT, has_it)
        .unwrap();
}

#[test]
fn a_description_stays_text_in_csv_and_on_the_terminal() {
    let (cluster, dir) = start();
    let texts = [
        "=1+1",
        "order 7, \"urgent\"",
        "'quoted'",
        "none",
        "-",
        "Müller \u{1b}[2J",
    ];
    for (number, text) in texts.iter().enumerate() {
        let name = format!("host-{number}");
        let duid = format!("00:03:00:01:0{number}");
        admin_json(
            &cluster,
            &[
                "hosts",
                "add",
                &name,
                "--duid",
                &duid,
                &format!("--description={text}"),
            ],
        );
    }

    let printed = |args: &[&str]| {
        let mut command = Command::new(binary());
        command
            .arg("-c")
            .arg(cluster.layout().profile_file())
            .args(args);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    let table = printed(&["hosts"]);
    assert!(
        table.contains("Müller") && !table.contains('\u{1b}'),
        "{table}"
    );

    let csv = printed(&["hosts", "export"]);
    let file = dir.path().join("hosts.csv");
    assert!(csv.contains(",'=1+1"), "{csv}");
    std::fs::write(&file, csv).unwrap();
    assert_eq!(
        admin_json(&cluster, &["hosts", "import", file.to_str().unwrap()])["unchanged"],
        texts.len()
    );

    let hosts = admin_json(&cluster, &["hosts"]);
    let stored: Vec<&Value> = hosts["hosts"]
        .as_array()
        .unwrap()
        .iter()
        .map(|host| &host["description"])
        .collect();
    assert_eq!(stored, texts);
}

#[test]
fn a_reserved_lease_passes_to_the_next_router_of_its_line() {
    for setting in ["interface_id", "substring(relay6[0].option[18].hex, 0, 6)"] {
        let (mut cluster, dir) = start();
        let file = dir.path().join("network.toml");
        let by_line = format!("identify_by = \"{setting}\"");
        std::fs::write(&file, NETWORK.replace("rapid_commit = true", &by_line)).unwrap();
        cluster.apply_network(&file).unwrap();
        let prefix = connect(&mut cluster, 1);

        let reserve = ["lease", "reserve", &prefix.to_string()];
        assert_eq!(admin_json(&cluster, &reserve)["unchanged"], 0);
        assert_eq!(connect(&mut cluster, 2), prefix, "{setting}");
        assert_eq!(admin_json(&cluster, &reserve)["unchanged"], 1);
        expect_in_use(&mut cluster);
    }
}

#[test]
fn a_reservation_is_in_use_if_its_line_changed_routers_before_the_frontend_knew_of_it() {
    let (mut cluster, _dir) = start();
    assert!(identify_by_line(&cluster).status.success());
    let prefix = connect(&mut cluster, 1);

    // The store gets the second router's pool lease only after the reservation.
    cluster.kill("store-1").unwrap();
    Router::new(2).on_line("port-1").bound(&mut cluster);
    cluster.kill("fe-a").unwrap();
    cluster.start("store-1").unwrap();
    admin_json(&cluster, &["lease", "reserve", &prefix.to_string()]);
    cluster.start("fe-a").unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();

    expect_in_use(&mut cluster);
}

/// Waits until the only host is listed as in use. The advice for a waiting one would free its router's lease.
fn expect_in_use(cluster: &mut LocalCluster) {
    until(cluster, "the host to be in use", |cluster| {
        let hosts = admin_json(cluster, &["hosts"]);
        check_contains(hosts["hosts"][0]["state"].to_string(), "in_use")
    });
}

#[test]
fn a_reservation_that_has_followed_its_router_is_not_waiting() {
    let (mut cluster, _dir) = start();
    assert!(identify_by_line(&cluster).status.success());

    for port in ["port-1", "port-2"] {
        let add = ["hosts", "add", "flat", "--replace", "--allow-lease-loss"];
        let keys = [
            "--relay",
            "::1",
            "--interface-id",
            port,
            "--prefix",
            RESERVED,
        ];
        admin_json(&cluster, &[&add[..], &keys].concat());

        let has_it = |cluster: &mut LocalCluster| {
            let router = Router::new(1).on_line(port).bound(cluster);
            check_contains(router.prefix(), RESERVED).map(Some)
        };
        cluster
            .wait_until("the reserved prefix", crate::site::TIMEOUT, has_it)
            .unwrap();
        expect_in_use(&mut cluster);
    }
}

#[test]
fn a_hosts_history_omits_other_routers_with_its_duid() {
    let (mut cluster, _dir) = start();
    assert!(identify_by_line(&cluster).status.success());
    let [own, other] = [("port-1", 1), ("port-2", 2)].map(|(port, peer)| {
        let router = Router::new(1).on_line(port).behind(1, peer);
        router.bound(&mut cluster)
    });

    let add = ["hosts", "add", "flat", "--allow-lease-loss"];
    let keys = ["--interface-id", "port-1", "--prefix", RESERVED];
    admin_json(&cluster, &[&add[..], &keys].concat());
    let earlier = own.prefix();
    own.bound(&mut cluster);

    until(&mut cluster, "the line's earlier prefix", |cluster| {
        let found = admin_json(cluster, &["find", "flat"]).to_string();
        assert!(!found.contains(&other.prefix()), "{found}");
        check_contains(found, &earlier)
    });
}

#[test]
fn reserving_a_lease_says_when_the_next_router_will_not_inherit_it() {
    let (mut cluster, _dir) = start();
    assert!(identify_by_line(&cluster).status.success());
    let [first, second] = [1, 2].map(|number| {
        let router = Router::new(number).on_line("port-1");
        router.behind(number, number.into()).bound(&mut cluster)
    });
    until(&mut cluster, "the second lease", |cluster| {
        check_contains(
            admin_json(cluster, &["leases"]).to_string(),
            &second.prefix(),
        )
    });

    let output = admin(&cluster, &["lease", "reserve", &first.prefix()]);
    assert!(output.status.success(), "{output:?}");
    let warning = String::from_utf8_lossy(&output.stderr);
    check_contains(warning.into(), "a replacement router").unwrap();
}

#[test]
fn a_reservation_by_interface_id_names_the_relay_of_its_only_line() {
    let (mut cluster, _dir) = start();
    assert!(identify_by_line(&cluster).status.success());
    for (number, port) in [(1, "port-1"), (2, "port-2"), (3, "port-2")] {
        let router = Router::new(number).on_line(port);
        let router = router.behind(number, number.into()).bound(&mut cluster);
        until(&mut cluster, "the lease", |cluster| {
            let leases = admin_json(cluster, &["leases"]);
            check_contains(leases.to_string(), &router.prefix())
        });
    }
    let add = |port| {
        [
            "hosts",
            "add",
            "flat",
            "--interface-id",
            port,
            "--prefix",
            RESERVED,
        ]
    };

    let refused = admin(&cluster, &add("port-2"));
    assert!(!refused.status.success(), "{refused:?}");
    let output = [refused.stdout, refused.stderr].concat();
    check_contains(String::from_utf8(output).unwrap(), "set `relay`").unwrap();

    admin_json(&cluster, &add("port-1"));
    let hosts = admin_json(&cluster, &["hosts"]);
    check_contains(hosts.to_string(), r#""relay":"::1""#).unwrap();
    assert_eq!(admin_json(&cluster, &add("port-1"))["unchanged"], 1);
}

#[test]
fn a_date_in_the_past_empties_no_pool() {
    let (cluster, dir) = start();
    let file = dir.path().join("dated.toml");
    let dated = NETWORK.replace(
        "delegated_length",
        "empty_by = '2020-06-01'\ndelegated_length",
    );
    std::fs::write(&file, dated).unwrap();

    let refused = admin(&cluster, &["network", "apply", file.to_str().unwrap()]);
    check_contains(String::from_utf8(refused.stderr).unwrap(), "in the past").unwrap();
}

//! Rolling upgrades of a running cluster from a released binary to the current one.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_load::{Plan, Run};
use leasehold_proto::v1;
use leasehold_store_core::machine::FORMAT_VERSION;
use leasehold_tests::cluster::{
    LINK_ADDRESS, NETWORK, TIMEOUT, Timeouts, binary, configure, expect_all_committed,
    expect_clean, lay_out_with, new_client_plan, renewal_plan, servers, under_load,
    wait_for_elapsed, wait_for_leases, wait_for_renewals,
};
use leasehold_tests::disasters::{Disaster, Stores};
use leasehold_tests::released::{Release, admin, expect_fields, json, program, strip_volatile};
use serde_json::Value;

use crate::site::{admin_json, check_contains, obtain_leases, until};

const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];
const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];
const ADD_HOST: [&str; 7] = [
    "hosts",
    "add",
    "printer",
    "--link-layer",
    "52:54:00:12:34:56",
    "--address",
    "2001:db8:1::9",
];

/// A cluster whose processes all run the released binary.
fn released_cluster(old: &Path, timeouts: Timeouts) -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out_with(timeouts, 3, &FRONTENDS);
    for name in STORES.iter().chain(&FRONTENDS) {
        cluster.set_program(name, old).unwrap();
    }
    cluster.start_all().unwrap();
    configure(&mut cluster);
    (cluster, dir)
}

fn stop(cluster: &mut LocalCluster, name: &str) {
    assert!(
        cluster.stop(name, TIMEOUT).unwrap().success(),
        "{name} stops cleanly"
    );
}

fn start(cluster: &mut LocalCluster, name: &str, program: &Path) {
    cluster.set_program(name, program).unwrap();
    cluster.start(name).unwrap();
}

/// Restarts a store node with another binary, and waits until it has caught up.
fn replace_binary(cluster: &mut LocalCluster, name: &str, program: &Path) {
    stop(cluster, name);
    start(cluster, name, program);
    wait_for_store(cluster, name);
}

/// Waits until a store node has everything that is in the log now.
fn wait_for_store(cluster: &mut LocalCluster, name: &str) {
    let goal = cluster.status().unwrap().applied_index;
    cluster
        .wait_until(&format!("{name} to catch up"), TIMEOUT, |cluster| {
            let nodes = cluster.query("the store nodes", async |access| {
                let request = v1::ListStoreNodesRequest { stale: false };
                access
                    .call(async |mut store| store.list_store_nodes(request).await)
                    .await
            });
            let nodes = nodes.map_err(|error| error.to_string())?.nodes;
            let is_caught_up =
                |node: &v1::StoreNodeInfo| node.reachable && node.matched_index >= goal;
            Ok(nodes
                .iter()
                .any(|node| node.name == name && is_caught_up(node))
                .then_some(()))
        })
        .unwrap();
}

/// Makes a node the leader, unless it already is.
fn transfer_leadership(cluster: &mut LocalCluster, name: &str) {
    let before = cluster.status().unwrap();
    if before.leader == name {
        return;
    }

    admin_json(cluster, &["nodes", "lead", name]);

    // The command retries, so only the term shows whether the node won at once or in a later, ordinary election.
    let after = cluster.status().unwrap();
    assert_eq!(
        (after.leader.as_str(), after.term),
        (name, before.term + 1),
        "transfer from {}",
        before.leader
    );
}

/// Waits until a stopped frontend has returned all its ranges.
fn wait_for_return(cluster: &mut LocalCluster, name: &str) {
    let has_returned =
        |s: &v1::FrontendInfo| s.closed && s.ranges_granted == 0 && s.ranges_closed == 0;
    cluster
        .wait_until(
            &format!("the return of the ranges of {name}"),
            TIMEOUT,
            |cluster| {
                let sessions = cluster.frontends().map_err(|error| error.to_string())?;
                let own: Vec<_> = sessions
                    .into_iter()
                    .filter(|session| session.name == name)
                    .collect();
                if !own.is_empty() && own.iter().all(has_returned) {
                    Ok(Some(()))
                } else {
                    Err(format!("{own:?}"))
                }
            },
        )
        .unwrap();
}

/// Checks that all store nodes have the same state, whichever versions applied the log.
fn expect_same_state(cluster: &mut LocalCluster, program: &Path) {
    let layout = cluster.layout();
    let profile = std::fs::read_to_string(layout.profile_file()).unwrap();
    let (_, certificates) = profile.split_once("[tls]").unwrap();
    let profiles: Vec<PathBuf> = layout
        .stores()
        .iter()
        .map(|(name, address)| {
            let file = layout.dir().join(format!("admin-{name}.toml"));
            std::fs::write(
                &file,
                format!("[admin]\nstore = [\"{address}\"]\n\n[tls]{certificates}"),
            )
            .unwrap();
            file
        })
        .collect();
    cluster
        .wait_until("the same state on all store nodes", TIMEOUT, |_| {
            for args in [
                &["leases"][..],
                &["ranges"],
                &["pools"],
                &["conflicts"],
                &["network", "show"],
            ] {
                let args = [&["--stale"], args].concat();
                let states: Vec<Value> = profiles
                    .iter()
                    .map(|profile| strip_volatile(json("state", &admin(program, profile, &args))))
                    .collect();
                if states.iter().any(|other| *other != states[0]) {
                    return Err(format!("{args:?} differ"));
                }
            }
            Ok(Some(()))
        })
        .unwrap();
}

/// Checks that the released CLI works with the current store, and that the current CLI prints all the same fields.
fn compare_output(cluster: &LocalCluster, old: &Path) {
    let new = binary();
    let profile = cluster.layout().profile_file();
    let reads = [
        "status",
        "leases",
        "frontends",
        "nodes",
        "ranges",
        "pools",
        "conflicts",
        "events",
        "registrations",
    ];
    for args in reads
        .iter()
        .map(std::slice::from_ref)
        .chain([&["network", "show"][..]])
    {
        let what = args.join(" ");
        let [old, new] =
            [old, new.as_path()].map(|program| json(&what, &admin(program, &profile, args)));
        expect_fields(&what, &old, &new);
    }
    let [old, new] = [old, new.as_path()].map(|program| {
        let mut load = Command::new(program);
        load.args([
            "load",
            "--relay",
            "--clients",
            "5",
            "--duration",
            "1s",
            "--output",
            "json",
            "--link-address",
        ]);
        load.arg(LINK_ADDRESS.to_string())
            .arg("--server")
            .arg(servers(cluster)[0].to_string());
        let report = json("load", &load.output().unwrap());
        // Only the top level is compared, since the names below it depend on what occurred.
        report
            .as_object()
            .unwrap()
            .keys()
            .map(|name| (name.clone(), Value::Null))
            .collect::<Value>()
    });
    expect_fields("load", &old, &new);
}

/// What a frontend reports about itself, once it has counted the leases that it knows.
fn frontend_status(cluster: &mut LocalCluster, program: &Path, name: &str) -> Value {
    let socket = cluster.layout().status_socket(name);
    let mut command = Command::new(program);
    command
        .args(["frontend-status", "--json", "--socket"])
        .arg(socket);
    cluster
        .wait_until(&format!("the leases known to {name}"), TIMEOUT, |_| {
            let status = json("frontend-status", &command.output().unwrap());
            let has_counted = status["pools"]
                .as_array()
                .unwrap()
                .iter()
                .all(|pool| !pool["known"].is_null());
            Ok(has_counted.then_some(status))
        })
        .unwrap()
}

#[test]
#[ignore = "suite: system"]
fn rolling_upgrade_from_latest_release_does_not_affect_clients() {
    rolling_upgrade(Release::Latest, Timeouts::Generous);
}

#[test]
#[ignore = "suite: upgrades"]
fn a_cluster_of_the_first_release_is_upgraded_node_by_node() {
    rolling_upgrade(Release::First, Timeouts::Generous);
}

#[test]
#[ignore = "suite: upgrades"]
fn a_cluster_of_the_second_release_is_upgraded_node_by_node() {
    rolling_upgrade(Release::Second, Timeouts::Generous);
}

#[test]
#[ignore = "suite: upgrades"]
fn a_cluster_of_the_third_release_is_upgraded_node_by_node() {
    rolling_upgrade(Release::Third, Timeouts::Generous);
}

#[test]
#[ignore = "suite: upgrades"]
fn urlencode_is_refused_until_every_process_knows_it() {
    let (mut cluster, dir) = released_cluster(&program(Release::Latest), Timeouts::Generous);
    let option = "boot_file_url.expression = \"'http://boot/' + urlencode(duid)\"";
    let file = dir.path().join("new.toml");
    std::fs::write(
        &file,
        NETWORK.replace("[options]", &format!("[options]\n{option}")),
    )
    .unwrap();
    let apply = ["network", "apply", file.to_str().unwrap()];
    let add = [&ADD_HOST[..], &["--options", option]].concat();
    let expect_refusals = |cluster: &mut LocalCluster, reason: &str| {
        for args in [&apply[..], &add] {
            until(cluster, reason, |cluster| {
                let output = admin(&binary(), &cluster.layout().profile_file(), args);
                assert!(!output.status.success(), "{output:?}");
                check_contains(String::from_utf8(output.stderr).unwrap(), reason)
            });
        }
    };

    replace_binary(&mut cluster, STORES[0], &binary());
    transfer_leadership(&mut cluster, STORES[0]);
    expect_refusals(&mut cluster, "on all store nodes");

    for name in &STORES[1..] {
        replace_binary(&mut cluster, name, &binary());
    }
    cluster.wait_serving(&FRONTENDS).unwrap();
    expect_refusals(&mut cluster, "older frontends");

    for name in FRONTENDS {
        stop(&mut cluster, name);
        start(&mut cluster, name, &binary());
    }
    cluster.wait_serving(&FRONTENDS).unwrap();
    admin_json(&cluster, &apply);
    admin_json(&cluster, &add);
}

mod durability {
    use super::{Release, Timeouts, rolling_upgrade};

    #[test]
    #[ignore = "suite: system"]
    fn rolling_upgrade_from_latest_release_with_default_timeouts() {
        rolling_upgrade(Release::Latest, Timeouts::Default);
    }
}

fn rolling_upgrade(from: Release, timeouts: Timeouts) {
    let old = program(from);
    let (mut cluster, _dir) = released_cluster(&old, timeouts);
    under_load(&mut cluster, "upgrade", |cluster, run| {
        let leader = cluster.leader().unwrap();
        let followers = STORES.into_iter().filter(|name| *name != leader);
        for name in followers {
            replace_binary(cluster, name, &binary());

            // The third voter runs the released binary in the first round, and the current one in the second. The
            // first release has no command for a transfer.
            if from > Release::First {
                for target in [&leader, name, &leader] {
                    transfer_leadership(cluster, target);
                    wait_for_leases(run, 25);
                }
            }
        }
        replace_binary(cluster, &leader, &binary());

        // Released frontends can still report leases and obtain ranges.
        wait_for_elapsed(run, run.snapshot().elapsed_ms + 3000);
        compare_output(cluster, &old);
        // Frontends of the first release would lease a reserved address to anybody.
        let added = admin(&binary(), &cluster.layout().profile_file(), &ADD_HOST);
        assert_eq!(added.status.success(), from != Release::First, "{added:?}");
        assert!(
            added.status.success() || String::from_utf8_lossy(&added.stderr).contains("fe-a"),
            "{added:?}"
        );
        let before = frontend_status(cluster, &old, "fe-a");
        for name in FRONTENDS {
            stop(cluster, name);
            wait_for_return(cluster, name);
            // Let the partner serve alone for a round of renewals. It first answers its deferred messages, which
            // takes the unoptimised released binary longer than a restart.
            wait_for_elapsed(run, run.snapshot().elapsed_ms + 1500);
            start(cluster, name, &binary());
            cluster.wait_serving(&FRONTENDS).unwrap();
        }
        let after = frontend_status(cluster, &binary(), "fe-a");
        expect_fields("frontend-status", &before, &after);
    });
    expect_same_state(&mut cluster, &binary());
    let status = cluster.status().unwrap();
    assert!(
        status.cluster_id != 0 && status.data_loss.is_empty(),
        "{status:?}"
    );
    // `t1` of a pool is new since the first release. With it, clients renew after a second.
    let lifetime = "valid_lifetime = \"1h\"";
    let file = cluster.layout().dir().join("new.toml");
    std::fs::write(
        &file,
        NETWORK.replace(lifetime, &format!("{lifetime}\nt1 = 0.001")),
    )
    .unwrap();
    let version = cluster.apply_network(&file).unwrap();
    cluster
        .wait_until("the new configuration to be active", TIMEOUT, |cluster| {
            let sessions = cluster.frontends().map_err(|error| error.to_string())?;
            Ok(sessions
                .iter()
                .filter(|s| s.current)
                .all(|s| s.network_version == version)
                .then_some(()))
        })
        .unwrap();
    let plan = Plan {
        renews_when_due: true,
        ..new_client_plan(&cluster, 50, Duration::from_secs(4))
    };
    let outcome = Run::start(plan).unwrap().join().unwrap();
    expect_clean("after the upgrade", &outcome);
    assert!(outcome.report.renewals_answered > 0, "{}", outcome.report);
}

#[test]
#[ignore = "suite: system"]
fn released_frontends_keep_their_clients_when_a_released_backup_is_recovered() {
    recover_released(Release::Latest, Disaster::StaleBackup);
}

#[test]
#[ignore = "suite: upgrades"]
fn frontends_of_the_first_release_keep_their_clients_if_upgraded_after_a_recovery() {
    recover_released(Release::First, Disaster::MajorityLost);
}

#[test]
#[ignore = "suite: upgrades"]
fn frontends_of_the_second_release_keep_their_clients_when_its_backup_is_recovered() {
    recover_released(Release::Second, Disaster::StaleBackup);
}

#[test]
#[ignore = "suite: upgrades"]
fn frontends_of_the_third_release_keep_their_clients_when_its_backup_is_recovered() {
    recover_released(Release::Third, Disaster::StaleBackup);
}

/// A released cluster loses its store, which is recovered with the current binary while the frontends keep running.
fn recover_released(from: Release, disaster: Disaster) {
    let (mut cluster, _dir) = released_cluster(&program(from), Timeouts::Generous);
    let renewers = Run::start(renewal_plan(&cluster, 50, Duration::from_secs(300))).unwrap();
    wait_for_renewals(&renewers, 100);
    disaster.prepare(&mut cluster).unwrap();
    if from < Release::Third {
        cluster
            .leasehold(&["admin", "backup", "--history", "unsupported"])
            .unwrap_err();
    }
    let later = obtain_leases(&mut cluster, 20, 3);
    wait_for_store(&mut cluster, "store-3");
    disaster.damage(&mut cluster).unwrap();
    for name in STORES {
        cluster.set_program(name, &binary()).unwrap();
    }
    let report = disaster.recover(&mut cluster).unwrap().to_string();
    let has_handover = from > Release::First;
    assert_eq!(
        report.contains("will be handed over by fe-a, fe-b"),
        has_handover,
        "{report}"
    );
    assert_eq!(
        report.contains("0.1.0 cannot hand over"),
        !has_handover,
        "{report}"
    );

    if !has_handover {
        // They would treat restored leases as confirmed, so the store refuses them (R11).
        assert!(report.contains("upgrade them next"), "{report}");
        for name in FRONTENDS {
            until(&mut cluster, "the refusal", |cluster| {
                let log = std::fs::read_to_string(cluster.layout().log_file(name)).unwrap();
                check_contains(log, "could assign twice: upgrade the frontend")
            });
            stop(&mut cluster, name);
            start(&mut cluster, name, &binary());
        }
    }

    cluster
        .wait_until("the frontends to join", TIMEOUT, |cluster| {
            let sessions = cluster.frontends().map_err(|error| error.to_string())?;
            Ok((sessions.iter().filter(|session| session.live).count() == 2).then_some(()))
        })
        .unwrap();
    expect_all_committed(&mut cluster, &[&later]);
    wait_for_renewals(&renewers, 200);
    renewers.finish_early();
    expect_clean("known clients", &renewers.join().unwrap());
    let status = cluster.status().unwrap();
    assert!(
        status.cluster_id != 0 && status.incarnation == 2 && status.data_loss.is_empty(),
        "{status:?}"
    );
}

/// A released cluster that has served clients while `store-1`, its only upgraded node, was the leader.
fn led_by_an_upgraded_node(old: &Path) -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = released_cluster(old, Timeouts::Generous);
    // The first release cannot transfer leadership, so force elections. A follower keeps its random election timeout
    // until it campaigns or restarts, so store-1 must restart each time or it could lose them all.
    for _ in 0..20 {
        replace_binary(&mut cluster, "store-1", &binary());
        let leader = cluster.leader().unwrap();
        if leader != "store-1" {
            stop(&mut cluster, &leader);
            cluster.leader().unwrap();
            start(&mut cluster, &leader, old);
            wait_for_store(&mut cluster, &leader);
        }
        if cluster.leader().unwrap() == "store-1" {
            break;
        }
    }
    assert_eq!(cluster.leader().unwrap(), "store-1");
    let outcome = Run::start(new_client_plan(&cluster, 50, Duration::from_secs(3)))
        .unwrap()
        .join()
        .unwrap();
    expect_clean("a new leader of released nodes", &outcome);
    cluster.check_alive().unwrap();
    expect_same_state(&mut cluster, old);
    (cluster, dir)
}

#[test]
#[ignore = "suite: system"]
fn a_store_node_that_is_upgraded_first_can_lead_released_ones_and_be_downgraded() {
    lead_and_downgrade(Release::Latest);
}

#[test]
#[ignore = "suite: upgrades"]
fn an_upgraded_node_can_lead_nodes_of_the_third_release_and_be_downgraded() {
    lead_and_downgrade(Release::Third);
}

fn lead_and_downgrade(from: Release) {
    let old = program(from);
    let (mut cluster, dir) = led_by_an_upgraded_node(&old);
    // Everything that the released format can express still works.
    let longer = dir.path().join("longer.toml");
    std::fs::write(&longer, NETWORK.replace("\"1h\"", "\"2h\"")).unwrap();
    for args in [
        &["network", "apply", longer.to_str().unwrap()][..],
        &ADD_HOST,
        &[
            "token",
            "create",
            "--api",
            "--name",
            "inventory",
            "--role",
            "viewer",
        ],
        &["frontend", "drain", "fe-b"],
    ] {
        admin_json(&cluster, args);
    }
    let warnings = admin_json(&cluster, &["status"])["warnings"].to_string();
    // Nodes that have the current format hold back no feature.
    let has_older_format = from.format() < FORMAT_VERSION;
    assert_eq!(
        warnings.contains("store-2, store-3 are not upgraded"),
        has_older_format,
        "{warnings}"
    );
    replace_binary(&mut cluster, "store-1", &old);
    expect_same_state(&mut cluster, &old);
    assert_eq!(
        admin_json(&cluster, &["hosts"])["hosts"][0]["name"],
        "printer"
    );
    assert_eq!(
        admin_json(&cluster, &["token", "list"])[0]["name"],
        "inventory"
    );
}

#[test]
#[ignore = "suite: upgrades"]
fn nodes_of_the_second_release_get_no_network_or_host_with_unknown_fields() {
    let old = program(Release::Second);
    let (mut cluster, dir) = led_by_an_upgraded_node(&old);
    let file = dir.path().join("network.toml");
    for args in [&["network", "apply", file.to_str().unwrap()][..], &ADD_HOST] {
        let refused = admin(&binary(), &cluster.layout().profile_file(), args);
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains("store-2, store-3"),
            "{refused:?}"
        );
    }
    replace_binary(&mut cluster, "store-1", &old);
    expect_same_state(&mut cluster, &old);
}

#[test]
#[ignore = "suite: upgrades"]
fn nodes_of_the_first_release_get_no_entry_of_a_later_format() {
    let old = program(Release::First);
    let (mut cluster, dir) = led_by_an_upgraded_node(&old);
    let file = dir.path().join("network.toml");
    let apply = ["network", "apply", file.to_str().unwrap()];
    let profile = cluster.layout().profile_file();
    let refused = admin(&binary(), &profile, &apply);
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success() && stderr.contains("store-2, store-3"),
        "{stderr}"
    );
    let refused = admin(&binary(), &profile, &["nodes", "remove", "store-3"]);
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("upgrade or start store-2"),
        "{refused:?}"
    );
    // A released node would halt on an entry in a newer format, and again on every restart.
    for name in ["store-1", "store-2"] {
        let output = admin(&binary(), &profile, &["nodes", "lead", name]);
        assert!(output.status.success(), "{output:?}");
    }
    cluster.status().unwrap();
    cluster.check_alive().unwrap();
    // Downgrading is possible until the last node is upgraded.
    replace_binary(&mut cluster, "store-1", &old);
    let history = ["network", "history"];
    let refused = admin(&binary(), &profile, &history);
    let stderr = String::from_utf8_lossy(&refused.stderr);
    assert!(
        stderr.contains("runs an older release that does not support this request"),
        "{stderr}"
    );
    let longer = dir.path().join("longer.toml");
    std::fs::write(
        &longer,
        NETWORK.replace("valid_lifetime = \"1h\"", "valid_lifetime = \"2h\""),
    )
    .unwrap();
    let dry_run = admin(
        &binary(),
        &profile,
        &["network", "apply", "--dry-run", longer.to_str().unwrap()],
    );
    let stderr = String::from_utf8_lossy(&dry_run.stderr);
    assert!(
        dry_run.status.success() && stderr.contains("leader runs release 0.1.0"),
        "{stderr}"
    );
    for name in STORES {
        replace_binary(&mut cluster, name, &binary());
    }
    // The leader may not know the last node's release yet.
    let is_applied = |_: &mut LocalCluster| {
        let output = admin(
            &binary(),
            &profile,
            &["network", "apply", longer.to_str().unwrap()],
        );
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() || stderr.contains("not upgraded or not reachable"),
            "{stderr}"
        );
        Ok(output.status.success().then_some(()))
    };
    cluster
        .wait_until("the configuration to be applied", TIMEOUT, is_applied)
        .unwrap();
    // The history includes the previous configuration, although no metadata was recorded for it.
    let versions = json("history", &admin(&binary(), &profile, &history));
    assert!(
        versions[0]["at"].is_null() && versions[1]["at"].is_string() && versions[2].is_null(),
        "{versions}"
    );
}

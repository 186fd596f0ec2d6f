//! Upgrades running clusters: the processes of a released program are replaced by this version's, one by one.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold::load::{Plan, Run};
use leasehold::local::LocalCluster;
use leasehold_proto::v1;
use leasehold_tests::cluster::{
    LINK_ADDRESS, NETWORK, binary, configure, expect_clean, lay_out, newcomers, pause, servers, under_load,
};
use leasehold_tests::released::{Release, admin, expect_fields, json, lasting, program};
use serde_json::Value;

const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];
const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];
const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster whose processes all run the released program.
fn released_cluster(old: &Path) -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, folder) = lay_out(3, &FRONTENDS);
    for name in STORES.iter().chain(&FRONTENDS) {
        cluster.set_program(name, old).unwrap();
    }
    cluster.start_all().unwrap();
    configure(&mut cluster);
    (cluster, folder)
}

fn stop(cluster: &mut LocalCluster, name: &str) {
    assert!(cluster.stop(name, PATIENCE).unwrap().success(), "{name} stops cleanly");
}

fn start(cluster: &mut LocalCluster, name: &str, program: &Path) {
    cluster.set_program(name, program).unwrap();
    cluster.start(name).unwrap();
}

/// Replaces a store node's program, and waits until the node has caught up.
fn exchange(cluster: &mut LocalCluster, name: &str, program: &Path) {
    stop(cluster, name);
    start(cluster, name, program);
    wait_for_store(cluster, name);
}

/// Waits until a store node has everything that is in the log now.
fn wait_for_store(cluster: &mut LocalCluster, name: &str) {
    let goal = cluster.status().unwrap().applied_index;
    cluster
        .wait_until(&format!("{name} to catch up"), PATIENCE, |cluster| {
            let nodes = cluster.ask("the store nodes", async |access| {
                let request = v1::ListStoreNodesRequest { stale: false };
                access.call(async |mut store| store.list_store_nodes(request).await).await
            });
            let nodes = nodes.map_err(|error| error.to_string())?.nodes;
            let is_there = |node: &v1::StoreNodeInfo| node.reachable && node.matched_index >= goal;
            Ok(nodes.iter().any(|node| node.name == name && is_there(node)).then_some(()))
        })
        .unwrap();
}

/// Waits until the store has got back all ranges of a stopped frontend.
fn wait_for_return(cluster: &mut LocalCluster, name: &str) {
    let gave_back = |s: &v1::FrontendInfo| s.closed && s.ranges_granted == 0 && s.ranges_closed == 0;
    cluster
        .wait_until(&format!("the return of the ranges of {name}"), PATIENCE, |cluster| {
            let sessions = cluster.frontends().map_err(|error| error.to_string())?;
            let own: Vec<_> = sessions.into_iter().filter(|session| session.name == name).collect();
            if !own.is_empty() && own.iter().all(gave_back) { Ok(Some(())) } else { Err(format!("{own:?}")) }
        })
        .unwrap();
}

/// Checks that all store nodes have the same state, whichever programs have applied the log.
fn expect_same_state(cluster: &mut LocalCluster, program: &Path) {
    let layout = cluster.layout();
    let profile = std::fs::read_to_string(layout.profile_file()).unwrap();
    let (_, certificates) = profile.split_once("[tls]").unwrap();
    let profiles: Vec<PathBuf> = layout
        .stores()
        .iter()
        .map(|(name, address)| {
            let file = layout.folder().join(format!("admin-{name}.toml"));
            std::fs::write(&file, format!("[admin]\nstore = [\"{address}\"]\n\n[tls]{certificates}"))
                .unwrap();
            file
        })
        .collect();
    cluster
        .wait_until("the same state on all store nodes", PATIENCE, |_| {
            for words in [&["leases"][..], &["ranges"], &["pools"], &["conflicts"], &["network", "show"]] {
                let words = [&["--stale"], words].concat();
                let told: Vec<Value> = profiles
                    .iter()
                    .map(|profile| lasting(json("state", &admin(program, profile, &words))))
                    .collect();
                if told.iter().any(|other| *other != told[0]) {
                    return Err(format!("{words:?} differ"));
                }
            }
            Ok(Some(()))
        })
        .unwrap();
}

/// Checks that the released program works with this version's store, and that this version prints all of its fields.
fn compare_output(cluster: &LocalCluster, old: &Path) {
    let new = binary();
    let profile = cluster.layout().profile_file();
    let reads =
        ["status", "leases", "frontends", "nodes", "ranges", "pools", "conflicts", "events", "registrations"];
    for words in reads.iter().map(std::slice::from_ref).chain([&["network", "show"][..]]) {
        let what = words.join(" ");
        let [old, new] = [old, new.as_path()].map(|program| json(&what, &admin(program, &profile, words)));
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
        load.arg(LINK_ADDRESS.to_string()).arg("--server").arg(servers(cluster)[0].to_string());
        let report = json("load", &load.output().unwrap());
        // Only the top level is compared, since the names below it depend on what occurred.
        report.as_object().unwrap().keys().map(|name| (name.clone(), Value::Null)).collect::<Value>()
    });
    expect_fields("load", &old, &new);
}

/// What a frontend reports about itself, once it has counted the leases that it knows.
fn frontend_status(cluster: &mut LocalCluster, program: &Path, name: &str) -> Value {
    let socket = cluster.layout().status_socket(name);
    let mut command = Command::new(program);
    command.args(["frontend-status", "--json", "--socket"]).arg(socket);
    cluster
        .wait_until(&format!("the leases known to {name}"), PATIENCE, |_| {
            let status = json("frontend-status", &command.output().unwrap());
            let has_counted = status["pools"].as_array().unwrap().iter().all(|pool| !pool["known"].is_null());
            Ok(has_counted.then_some(status))
        })
        .unwrap()
}

#[test]
#[ignore = "needs the git history"]
fn a_released_cluster_is_upgraded_node_by_node_and_its_clients_notice_nothing() {
    rolling_upgrade(Release::Latest);
}

#[test]
#[ignore = "on demand: make test-first-release"]
fn on_demand_a_cluster_of_the_first_release_is_upgraded_node_by_node() {
    rolling_upgrade(Release::First);
}

fn rolling_upgrade(from: Release) {
    let old = program(from);
    let (mut cluster, _folder) = released_cluster(&old);
    under_load(&mut cluster, "upgrade", |cluster, run| {
        let leader = cluster.leader().unwrap();
        let followers = STORES.into_iter().filter(|name| *name != leader);
        for name in followers.chain([leader.as_str()]) {
            exchange(cluster, name, &binary());
        }
        // The released frontends can still tell their leases, and get ranges.
        pause(run, run.snapshot().elapsed_ms + 3000);
        compare_output(cluster, &old);
        // Frontends of the first release would lease a reserved address to anybody.
        let add =
            ["hosts", "add", "printer", "--link-layer", "52:54:00:12:34:56", "--address", "2001:db8:1::9"];
        let added = admin(&binary(), &cluster.layout().profile_file(), &add);
        assert_eq!(added.status.success(), from != Release::First, "{added:?}");
        assert!(
            added.status.success() || String::from_utf8_lossy(&added.stderr).contains("fe-a"),
            "{added:?}"
        );
        let before = frontend_status(cluster, &old, "fe-a");
        for name in FRONTENDS {
            stop(cluster, name);
            wait_for_return(cluster, name);
            // The partner serves alone for a round of renewals. It first answers all that it had left to this one,
            // which takes the unoptimised released program longer than a restart.
            pause(run, run.snapshot().elapsed_ms + 1500);
            start(cluster, name, &binary());
            cluster.wait_serving(&FRONTENDS).unwrap();
        }
        let after = frontend_status(cluster, &binary(), "fe-a");
        expect_fields("frontend-status", &before, &after);
    });
    expect_same_state(&mut cluster, &binary());
    // `t1` of a pool is new since the first release. With it, clients renew after a second.
    let lifetime = "valid_lifetime = \"1h\"";
    let file = cluster.layout().folder().join("new.toml");
    std::fs::write(&file, NETWORK.replace(lifetime, &format!("{lifetime}\nt1 = 0.001"))).unwrap();
    let version = cluster.apply_network(&file).unwrap();
    cluster
        .wait_until("the new configuration in force", PATIENCE, |cluster| {
            let sessions = cluster.frontends().map_err(|error| error.to_string())?;
            Ok(sessions.iter().filter(|s| s.current).all(|s| s.network_version == version).then_some(()))
        })
        .unwrap();
    let plan = Plan { renews_when_due: true, ..newcomers(&cluster, 50, Duration::from_secs(4)) };
    let outcome = Run::start(plan).unwrap().join().unwrap();
    expect_clean("after the upgrade", &outcome);
    assert!(outcome.report.renewals_answered > 0, "{}", outcome.report);
}

/// A released cluster that has served clients while `store-1`, its only upgraded node, was the leader.
fn led_by_an_upgraded_node(old: &Path) -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, folder) = released_cluster(old);
    exchange(&mut cluster, "store-1", &binary());
    // Either of the other two nodes may be elected, so this takes several attempts.
    for _ in 0..20 {
        let leader = cluster.leader().unwrap();
        if leader == "store-1" {
            break;
        }
        stop(&mut cluster, &leader);
        cluster.leader().unwrap();
        start(&mut cluster, &leader, old);
        wait_for_store(&mut cluster, &leader);
    }
    assert_eq!(cluster.leader().unwrap(), "store-1");
    let outcome = Run::start(newcomers(&cluster, 50, Duration::from_secs(3))).unwrap().join().unwrap();
    expect_clean("a new leader of released nodes", &outcome);
    cluster.check_alive().unwrap();
    expect_same_state(&mut cluster, old);
    (cluster, folder)
}

#[test]
#[ignore = "needs the git history"]
fn a_store_node_that_is_upgraded_first_can_lead_released_ones_and_be_downgraded() {
    let old = program(Release::Latest);
    let (mut cluster, _folder) = led_by_an_upgraded_node(&old);
    exchange(&mut cluster, "store-1", &old);
    expect_same_state(&mut cluster, &old);
}

#[test]
#[ignore = "on demand: make test-first-release"]
fn on_demand_nodes_of_the_first_release_get_no_entry_of_a_later_format() {
    let old = program(Release::First);
    let (mut cluster, folder) = led_by_an_upgraded_node(&old);
    let file = folder.path().join("network.toml");
    let apply = ["network", "apply", file.to_str().unwrap()];
    let profile = cluster.layout().profile_file();
    let refused = admin(&binary(), &profile, &apply);
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && said.contains("store-2, store-3"), "{said}");
    let refused = admin(&binary(), &profile, &["nodes", "remove", "store-3"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("upgrade or start store-2"), "{refused:?}");
    // A released node would stop at an entry of a later format, and at each start after that.
    for name in ["store-1", "store-2"] {
        let asked = admin(&binary(), &profile, &["nodes", "lead", name]);
        assert!(asked.status.success(), "{asked:?}");
    }
    cluster.status().unwrap();
    cluster.check_alive().unwrap();
    // Going back is possible until the last node is upgraded.
    exchange(&mut cluster, "store-1", &old);
    let history = ["network", "history"];
    let refused = admin(&binary(), &profile, &history);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("runs an older release that does not support this request"), "{said}");
    let longer = folder.path().join("longer.toml");
    std::fs::write(&longer, NETWORK.replace("valid_lifetime = \"1h\"", "valid_lifetime = \"2h\"")).unwrap();
    let tried = admin(&binary(), &profile, &["network", "apply", "--dry-run", longer.to_str().unwrap()]);
    let said = String::from_utf8_lossy(&tried.stderr);
    assert!(tried.status.success() && said.contains("leader runs release 0.1.0"), "{said}");
    for name in STORES {
        exchange(&mut cluster, name, &binary());
    }
    // The leader has yet to hear which release the last node runs.
    let is_taken = |_: &mut LocalCluster| {
        let answer = admin(&binary(), &profile, &apply);
        let said = String::from_utf8_lossy(&answer.stderr);
        assert!(answer.status.success() || said.contains("not upgraded or not reachable"), "{said}");
        Ok(answer.status.success().then_some(()))
    };
    cluster.wait_until("the configuration to be taken", PATIENCE, is_taken).unwrap();
    // What was in force before is kept with it, though nobody noted who had applied it.
    let kept = json("history", &admin(&binary(), &profile, &history));
    assert!(kept[0]["at"].is_null() && kept[1]["at"].is_string() && kept[2].is_null(), "{kept}");
}

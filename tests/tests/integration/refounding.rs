//! Restores a store from an export after disk loss, following docs/guides/recovery.md.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold::load::{Plan, Run};
use leasehold::local::LocalCluster;
use leasehold_tests::cluster::{
    Ending, TIMEOUT, active, binary, expect_all_committed, expect_clean, newcomers, renewing, serving,
    wait_for_renewals,
};

const NODES: [&str; 3] = ["store-1", "store-2", "store-3"];

fn export(cluster: &LocalCluster, node: &str, to: &Path) {
    let mut command = Command::new(binary());
    command.args(["store-export", "-c"]).arg(cluster.layout().config_file(node)).arg(to);
    let output = command.stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Starts a node on an empty data folder.
fn found(cluster: &LocalCluster, node: &str, from: &Path) -> Ending {
    let layout = cluster.layout();
    fs::remove_dir_all(layout.data_folder(node)).unwrap();
    let log = File::options().append(true).open(layout.log_file(node)).unwrap();
    let mut command = Command::new(binary());
    command.args(["store", "-c"]).arg(layout.config_file(node));
    command.arg("--restore").arg(from).arg("--same-network");
    Ending(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
}

#[test]
fn fo_907_all_clients_go_on_and_new_ones_are_served_once_the_frontends_have_handed_over() {
    let (mut cluster, folder) = serving();
    let regulars = Run::start(renewing(&cluster, 100, Duration::from_secs(300))).unwrap();
    let all_committed = |cluster: &mut LocalCluster| Ok(Some(active(cluster)).filter(|all| all.len() >= 200));
    let before = cluster.wait_until("200 committed leases", TIMEOUT, all_committed).unwrap();
    for node in NODES {
        cluster.kill(node).unwrap();
    }
    let routers = |cluster: &LocalCluster, seed| {
        let mut plan = Plan { seed, ..newcomers(cluster, 10, Duration::from_secs(2)) };
        plan.behaviour.prefixes = true;
        Run::start(plan).unwrap().join().unwrap()
    };
    let untold = routers(&cluster, 3);
    expect_clean("new clients without a store", &untold);
    let state = folder.path().join("state.export");
    export(&cluster, "store-2", &state);
    let _nodes = NODES.map(|node| found(&cluster, node, &state));
    // A node leads a moment before it has founded the cluster.
    let is_founded = |cluster: &mut LocalCluster| {
        Ok((cluster.status().map_err(|error| error.to_string())?.incarnation == 2).then_some(()))
    };
    cluster.wait_until("the second incarnation", Duration::from_secs(30), is_founded).unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let after = active(&mut cluster);
    assert!(before.iter().all(|(prefix, duid)| after.get(prefix) == Some(duid)), "a lease is lost");

    expect_all_committed(&mut cluster, &[&untold]);
    let before = active(&mut cluster);

    // The pool of prefixes is too small to grant ahead.
    let arrivals = routers(&cluster, 2);
    expect_clean("new clients of the new store", &arrivals);
    assert!(arrivals.held.iter().any(|held| !held.prefix.is_address()), "no prefix was given");
    wait_for_renewals(&regulars, 200);
    regulars.finish_early();
    expect_clean("known clients", &regulars.join().unwrap());
    assert!(arrivals.held.iter().all(|held| !before.contains_key(&held.prefix)), "given twice");
}

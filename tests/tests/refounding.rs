//! A store whose disks are lost is founded anew from an export, as docs/operations/lost-quorum.md says.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails there")]

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold::load::Run;
use leasehold::local::LocalCluster;
use leasehold_tests::cluster::{Ending, active, binary, expect_clean, newcomers, pause, renewing, serving};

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
fn fo_907_known_clients_go_on_and_a_large_pool_serves_new_ones_at_once() {
    let (mut cluster, folder) = serving();
    let regulars = Run::start(renewing(&cluster, 100, Duration::from_secs(300))).unwrap();
    pause(&regulars, 4000);
    let before = active(&mut cluster);
    assert!(before.len() >= 200, "{}", before.len());
    for node in NODES {
        cluster.kill(node).unwrap();
    }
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

    // These want addresses alone. The pool of prefixes is smaller, and waits.
    let arrivals = Run::start(newcomers(&cluster, 20, Duration::from_secs(5))).unwrap().join().unwrap();
    expect_clean("new clients of the new store", &arrivals);
    // A Renew that came while the frontends changed over is sent again after ten seconds (RFC 9915 §7.6).
    pause(&regulars, regulars.snapshot().elapsed_ms + 12_000);
    regulars.finish_early();
    expect_clean("known clients", &regulars.join().unwrap());
    assert!(arrivals.held.iter().all(|held| !before.contains_key(&held.prefix)), "given twice");
}

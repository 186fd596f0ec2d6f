//! Upgrades of a cluster from a released binary to the current one.

mod rolling;
mod stopped;

use std::path::{Path, PathBuf};

use leasehold_load::local::LocalCluster;
use leasehold_proto::v1;
use leasehold_tests::cluster::{TIMEOUT, Timeouts, configure, lay_out_with};
use leasehold_tests::released::{admin, json, strip_volatile};
use serde_json::Value;

use crate::site::STORES;

const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];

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

/// Checks that all store nodes have the same state, whichever versions applied the log.
pub(crate) fn expect_same_state(cluster: &mut LocalCluster, program: &Path) {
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

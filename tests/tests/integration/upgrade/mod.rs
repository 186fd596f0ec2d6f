//! Upgrades of a cluster from a released binary to the current one.

mod rolling;
mod stopped;

use std::net::SocketAddrV6;
use std::path::Path;

use leasehold_load::local::{Layout, LocalCluster};
use leasehold_proto::v1;
use leasehold_store_formats::export::{self, Export};
use leasehold_tests::cluster::{TIMEOUT, Timeouts, binary, configure, lay_out_with};
use leasehold_tests::released::admin;

use crate::site::{STORES, until};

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

/// A backup of one node's own state.
fn state_of(layout: &Layout, name: &str, address: SocketAddrV6) -> Option<Export> {
    let shared = std::fs::read_to_string(layout.profile_file()).unwrap();
    let (_, certificates) = shared.split_once("[tls]").unwrap();
    let profile = layout.dir().join(format!("admin-{name}.toml"));
    let text = format!("[admin]\nstore = [\"{address}\"]\n\n[tls]{certificates}");
    std::fs::write(&profile, text).unwrap();

    let file = layout.dir().join(format!("{name}.backup"));
    let output = admin(
        &binary(),
        &profile,
        &["backup", "--stale", file.to_str().unwrap()],
    );
    output
        .status
        .success()
        .then(|| export::read(&file).unwrap())
}

/// Checks that all store nodes have the same rows at one log index, whichever versions applied the log.
pub(crate) fn expect_same_state(cluster: &mut LocalCluster) {
    until(cluster, "all store nodes to be at one index", |cluster| {
        let layout = cluster.layout();
        let states: Option<Vec<Export>> = std::thread::scope(|scope| {
            let nodes = layout.stores().iter();
            let backups = Vec::from_iter(
                nodes.map(|(name, address)| scope.spawn(|| state_of(layout, name, *address))),
            );
            backups
                .into_iter()
                .map(|backup| backup.join().unwrap())
                .collect()
        });
        let states = states.ok_or("a backup failed")?;

        let indexes = Vec::from_iter(states.iter().map(|state| state.header.applied_index));
        if indexes.iter().any(|index| *index != indexes[0]) {
            return Err(format!("they are at {indexes:?}"));
        }
        assert!(
            states.iter().all(|state| state.rows == states[0].rows),
            "the rows differ at {}",
            indexes[0]
        );
        Ok(())
    });
}

//! Restores a store from an export after disk loss, following docs/guides/recovery.md.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_load::{Plan, Run};
use leasehold_tests::cluster::{
    TIMEOUT, active_leases, binary, expect_all_committed, expect_clean, new_client_plan,
    renewal_plan, start_serving, wait_for_renewals,
};

const NODES: [&str; 3] = ["store-1", "store-2", "store-3"];

fn export(cluster: &LocalCluster, node: &str, to: &Path) {
    let mut command = Command::new(binary());
    command
        .args(["store-export", "-c"])
        .arg(cluster.layout().config_file(node))
        .arg(to);
    let output = command.stdin(Stdio::null()).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

// Covers FO-907.
#[test]
#[ignore = "suite: failures"]
fn existing_and_new_clients_are_served_after_restore_and_handover() {
    let (mut cluster, dir) = start_serving();
    let renewers = Run::start(renewal_plan(&cluster, 100, Duration::from_secs(300))).unwrap();
    let all_committed = |cluster: &mut LocalCluster| {
        Ok(Some(active_leases(cluster)).filter(|all| all.len() >= 200))
    };
    let before = cluster
        .wait_until("200 committed leases", TIMEOUT, all_committed)
        .unwrap();
    for node in NODES {
        cluster.kill(node).unwrap();
    }
    let routers = |cluster: &LocalCluster, seed| {
        let mut plan = Plan {
            seed,
            ..new_client_plan(cluster, 10, Duration::from_secs(2))
        };
        plan.behaviour.prefixes = true;
        Run::start(plan).unwrap().join().unwrap()
    };
    let unreported = routers(&cluster, 3);
    expect_clean("new clients without a store", &unreported);
    let state = dir.path().join("state.export");
    export(&cluster, "store-2", &state);
    for node in NODES {
        fs::remove_dir_all(cluster.layout().data_dir(node)).unwrap();
        cluster
            .start_with(
                node,
                &["--restore", state.to_str().unwrap(), "--same-network"],
            )
            .unwrap();
    }
    // A node becomes leader shortly before the restore is committed.
    let is_restored = |cluster: &mut LocalCluster| {
        Ok((cluster
            .status()
            .map_err(|error| error.to_string())?
            .incarnation
            == 2)
            .then_some(()))
    };
    cluster
        .wait_until("the second incarnation", TIMEOUT, is_restored)
        .unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let after = active_leases(&mut cluster);
    assert!(
        before
            .iter()
            .all(|(prefix, duid)| after.get(prefix) == Some(duid)),
        "a lease is lost"
    );

    expect_all_committed(&mut cluster, &[&unreported]);
    let before = active_leases(&mut cluster);

    // The pool of prefixes has no random ranges, so it needs the handover.
    let arrivals = routers(&cluster, 2);
    expect_clean("new clients of the new store", &arrivals);
    assert!(
        arrivals.held.iter().any(|held| !held.prefix.is_address()),
        "no prefix was assigned"
    );
    wait_for_renewals(&renewers, 200);
    renewers.finish_early();
    expect_clean("known clients", &renewers.join().unwrap());
    assert!(
        arrivals
            .held
            .iter()
            .all(|held| !before.contains_key(&held.prefix)),
        "assigned twice"
    );
}

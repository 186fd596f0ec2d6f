//! Restores that only the operator can start, and overrides that are added afterwards.

use std::fs;
use std::process::Command;

use leasehold_load::client::Client;
use leasehold_load::local::LocalCluster;
use leasehold_proto::v1;
use leasehold_tests::cluster::{TIMEOUT, servers};
use leasehold_tests::disasters::{Disaster, Stores};

use super::{FRONTENDS, Frontends, GROUP, LARGE, PATIENCE, SMALL, add_clients, start, strike};
use crate::clients::Clients;
use crate::site::STORES;

fn held_pools(cluster: &mut LocalCluster) -> Vec<String> {
    cluster
        .status()
        .unwrap()
        .held_pools
        .into_iter()
        .map(|pool| pool.name)
        .collect()
}

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn pools_are_opened_one_at_a_time_without_another_restore() {
    let (mut cluster, dir) = start();
    let mut clients = Clients::new(servers(&cluster));
    Disaster::StaleBackup.prepare(&mut cluster).unwrap();
    strike(&mut cluster, Disaster::StaleBackup, Frontends::Restarted);
    Disaster::StaleBackup.recover(&mut cluster).unwrap();
    let file = dir.path().join("network.toml");
    let added = "[[pool]]\nname = 'new'\nlink = 'l3'\naddresses = '2001:db8:3::200/120'\n";
    fs::write(
        &file,
        fs::read_to_string(&file)
            .unwrap()
            .replace("'p3']", "'p3', 'new']")
            + added,
    )
    .unwrap();
    cluster.apply_network(&file).unwrap();
    assert_eq!(held_pools(&mut cluster), ["new", "p1", "p3"]);
    let before = cluster.status().unwrap();

    let refusal = cluster
        .leasehold(&["recover", "--yes", "--unused-pool=p1"])
        .unwrap_err()
        .to_string();
    assert!(refusal.contains("use --open-pool"), "{refusal}");
    let options = [
        "--open-pool=p1",
        "--unused-pool=new",
        "--same-network",
        "--trust-renewals",
    ];
    let report = cluster
        .leasehold(&[&["recover", "--yes"], &options[..]].concat())
        .unwrap();
    assert_eq!(report["action"], "override");
    let after = cluster.status().unwrap();
    assert_eq!(
        (after.cluster_id, &after.held_pools[..]),
        (before.cluster_id, &before.held_pools[2..])
    );
    add_clients(&mut cluster, &mut clients);
}

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn a_site_that_was_reverted_whole_is_recovered_as_status_advises() {
    let (mut cluster, dir) = start();
    let restart_after = |cluster: &mut LocalCluster, script: &str| {
        for name in FRONTENDS.iter().chain(&STORES) {
            cluster.kill(name).unwrap();
        }
        assert!(
            Command::new("sh")
                .args(["-ec", script])
                .current_dir(dir.path())
                .status()
                .unwrap()
                .success()
        );
        cluster.start_all().unwrap();
        cluster.wait_serving(&FRONTENDS).unwrap();
    };
    // Without their files the frontends get other ranges, so the lost leases cannot be adopted.
    restart_after(
        &mut cluster,
        "mkdir snapshot; cp -a *.data *.position snapshot; rm *.journal *.working-set",
    );
    let mut clients = Clients::new(servers(&cluster));
    add_clients(&mut cluster, &mut clients);
    restart_after(&mut cluster, "rm -r *.data; mv snapshot/* .");
    clients.each(&(0..GROUP / 2), |client: &mut Client, now| {
        client.extend(now, false)
    });
    let is_warned = |cluster: &mut LocalCluster| {
        let warnings = cluster.status().unwrap().coded_warnings;
        warnings
            .iter()
            .any(|warning| warning.code() == v1::WarningCode::UnknownLeases)
    };
    assert!(clients.run_until(TIMEOUT, |_| is_warned(&mut cluster)));

    assert_eq!(
        cluster.leasehold(&["recover", "--yes"]).unwrap()["action"],
        "restore"
    );
    assert_eq!(held_pools(&mut cluster), ["p1", "p3"]);
    let [small, large] = [SMALL, LARGE].map(|link| clients.arrive(link, GROUP));
    assert!(clients.run_until(TIMEOUT, |clients| {
        clients.addresses(&large).iter().all(Option::is_some)
    }));
    assert!(!clients.run_until(PATIENCE, |clients| {
        clients.addresses(&small).iter().any(Option::is_some)
    }));
    assert!(!is_warned(&mut cluster));
    assert_eq!(
        cluster.leasehold(&["recover", "--yes"]).unwrap()["action"],
        "none"
    );
}

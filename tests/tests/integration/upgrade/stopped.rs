//! Upgrades from the releases before the latest, whose clusters must be stopped.

use std::collections::BTreeMap;
use std::fmt::Debug;

use leasehold_load::Outcome;
use leasehold_load::local::LocalCluster;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_tests::cluster::{TIMEOUT, Timeouts, binary, expect_all_committed};
use leasehold_tests::released::program;

use super::{FRONTENDS, expect_same_state, released_cluster, start, stop, wait_for_store};
use crate::site::{STORES, admin, check_contains, obtain_leases, serve_clients, until};

#[test]
#[ignore = "suite: upgrades"]
fn a_stopped_cluster_of_0_1_0_keeps_its_leases() {
    stopped_upgrade("0.1.0");
}

#[test]
#[ignore = "suite: upgrades"]
fn a_stopped_cluster_of_0_2_0_keeps_its_leases() {
    stopped_upgrade("0.2.0");
}

#[test]
#[ignore = "suite: upgrades"]
fn a_stopped_cluster_of_0_3_0_keeps_its_leases() {
    stopped_upgrade("0.3.0");
}

#[test]
#[ignore = "suite: upgrades"]
fn a_stopped_cluster_of_0_4_0_keeps_its_leases() {
    stopped_upgrade("0.4.0");
}

fn followers(cluster: &mut LocalCluster) -> [&'static str; 2] {
    let leader = cluster.leader().unwrap();
    let followers = STORES.into_iter().filter(|name| *name != leader);
    Vec::from_iter(followers).try_into().unwrap()
}

fn wait_for_log(cluster: &mut LocalCluster, name: &str, text: &str) {
    until(
        cluster,
        &format!("a refusal in the log of {name}"),
        |cluster| {
            let log = std::fs::read_to_string(cluster.layout().log_file(name)).unwrap();
            check_contains(log, text)
        },
    );
}

/// All leases, from the one listing that every release has.
fn listed_leases(cluster: &mut LocalCluster) -> BTreeMap<Prefix, Lease> {
    let listed = cluster.query("the leases", async |access| {
        let listing = access.call(async |mut store| {
            let mut response = store.list_leases(v1::ListLeasesRequest::default()).await?;
            let mut leases = BTreeMap::new();
            while let Some(info) = response.get_mut().message().await? {
                let lease = Lease::try_from(&info.lease.unwrap()).unwrap();
                leases.insert(lease.prefix, lease);
            }
            Ok(response.map(|_| leases))
        });
        listing.await
    });
    listed.unwrap()
}

/// What each lease says about its client. The rest also changes when a session ends.
fn lease_terms(cluster: &mut LocalCluster) -> Vec<impl Debug + PartialEq + use<>> {
    let terms = |lease: Lease| {
        (
            lease.prefix,
            lease.binding,
            lease.state,
            lease.valid_until,
            lease.client_last_contact,
        )
    };
    listed_leases(cluster).into_values().map(terms).collect()
}

fn wait_for_commit(cluster: &mut LocalCluster, clients: &Outcome) {
    let is_committed = |cluster: &mut LocalCluster| {
        let listed = listed_leases(cluster);
        let has_all = clients
            .held
            .iter()
            .all(|held| listed.contains_key(&held.prefix));
        Ok(has_all.then_some(()))
    };
    cluster
        .wait_until("the leases in the store", TIMEOUT, is_committed)
        .unwrap();
}

/// Waits until `status` names the cause of a refusal.
fn wait_for_finding(cluster: &mut LocalCluster, text: &str) {
    until(cluster, "the finding", |cluster| {
        let output = admin(cluster, &["status", "--check"]);
        let printed = String::from_utf8(output.stdout).unwrap();
        check_contains(printed.clone(), "release_unsupported")?;
        check_contains(printed, text)
    });
}

/// The nodes stop at three different indexes, and with entries that their rows lack.
fn stopped_upgrade(release: &str) {
    let (mut cluster, _dir) = released_cluster(&program(release), Timeouts::Generous);
    let leader = cluster.leader().unwrap();
    let [far_behind, behind] = followers(&mut cluster);

    let early = serve_clients(&mut cluster, 100, 1);
    wait_for_commit(&mut cluster, &early);
    cluster.kill(far_behind).unwrap();
    let late = serve_clients(&mut cluster, 100, 2);
    wait_for_commit(&mut cluster, &late);
    stop(&mut cluster, "fe-a");
    let before = lease_terms(&mut cluster);

    // Without a quorum, the last batch of fe-b stays uncommitted in the leader's log.
    cluster.kill(behind).unwrap();
    cluster.stop("fe-b", TIMEOUT).unwrap();
    cluster.kill(&leader).unwrap();

    for name in STORES {
        start(&mut cluster, name, &binary());
    }
    for name in STORES {
        wait_for_store(&mut cluster, name);
    }
    expect_all_committed(&mut cluster, &[&early, &late]);
    assert_eq!(lease_terms(&mut cluster), before);

    for name in FRONTENDS {
        start(&mut cluster, name, &binary());
    }
    cluster.wait_serving(&FRONTENDS).unwrap();

    // The same clients get the same leases, and new ones get others.
    let returning = obtain_leases(&mut cluster, 100, 1);
    let new = obtain_leases(&mut cluster, 100, 3);
    let mut common = 0;
    for old in &early.held {
        if returning.held.iter().any(|held| held.duid == old.duid) {
            assert!(
                returning
                    .held
                    .iter()
                    .any(|held| held.prefix == old.prefix && held.duid == old.duid)
            );
            common += 1;
        }
    }
    assert!(common >= 100, "{common} leases of returning clients");
    expect_all_committed(&mut cluster, &[&early, &late, &returning, &new]);

    expect_same_state(&mut cluster);
    assert_eq!(cluster.status().unwrap().data_loss, []);
}

#[test]
#[ignore = "suite: upgrades"]
fn an_upgraded_node_refuses_a_running_older_cluster_and_can_go_back() {
    let old = program("0.4.0");
    let (mut cluster, _dir) = released_cluster(&old, Timeouts::Generous);
    let leader = cluster.leader().unwrap();
    let [upgraded, _] = followers(&mut cluster);
    obtain_leases(&mut cluster, 20, 1);

    stop(&mut cluster, upgraded);
    start(&mut cluster, upgraded, &binary());
    for name in [upgraded, &leader] {
        wait_for_log(&mut cluster, name, "cannot be upgraded while it runs");
    }
    wait_for_finding(&mut cluster, "runs 0.4.0");
    obtain_leases(&mut cluster, 20, 2);
    assert_eq!(cluster.leader().unwrap(), leader);

    stop(&mut cluster, upgraded);
    start(&mut cluster, upgraded, &old);
    wait_for_store(&mut cluster, upgraded);
    expect_same_state(&mut cluster);
}

#[test]
#[ignore = "suite: upgrades"]
fn older_frontends_and_stores_are_refused_until_they_are_upgraded() {
    let (mut cluster, _dir) = released_cluster(&program("0.4.0"), Timeouts::Generous);
    let early = obtain_leases(&mut cluster, 20, 1);

    stop(&mut cluster, "fe-a");
    start(&mut cluster, "fe-a", &binary());
    wait_for_log(
        &mut cluster,
        "fe-a",
        "the store runs a release before 0.5.0",
    );

    for name in STORES {
        stop(&mut cluster, name);
    }
    for name in STORES {
        start(&mut cluster, name, &binary());
    }
    wait_for_log(&mut cluster, "fe-b", "`fe-b` runs a release before 0.5.0");
    wait_for_finding(&mut cluster, "fe-b is refused");

    cluster.stop("fe-b", TIMEOUT).unwrap();
    start(&mut cluster, "fe-b", &binary());
    cluster.wait_serving(&FRONTENDS).unwrap();
    let late = obtain_leases(&mut cluster, 20, 2);
    expect_all_committed(&mut cluster, &[&early, &late]);
}

//! Rolling upgrades of a running cluster from the latest release.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_load::{Plan, Run};
use leasehold_proto::v1;
use leasehold_tests::cluster::{
    LINK_ADDRESS, NETWORK, TIMEOUT, Timeouts, binary, expect_all_committed, expect_clean,
    new_client_plan, renewal_plan, servers, under_load, wait_for_elapsed, wait_for_leases,
    wait_for_renewals,
};
use leasehold_tests::disasters::Disaster;
use leasehold_tests::released::{admin, expect_fields, json, program};
use serde_json::Value;

use super::{
    FRONTENDS, expect_same_state, released_cluster, replace_binary, start, stop, wait_for_store,
};
use crate::site::{STORES, admin_json, obtain_leases};

const ADD_HOST: [&str; 7] = [
    "hosts",
    "add",
    "printer",
    "--link-layer",
    "52:54:00:12:34:56",
    "--address",
    "2001:db8:1::9",
];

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

/// Checks that a binary's commands work with a store of another release.
fn expect_commands_work(cluster: &LocalCluster, program: &Path) {
    let profile = cluster.layout().profile_file();
    let commands = [
        "status",
        "leases",
        "frontends",
        "nodes",
        "ranges",
        "pools",
        "links",
        "hosts",
        "conflicts",
        "events",
        "registrations",
        "network show",
        "network history",
        "find 2001:db8:1::9",
    ];
    for command in commands {
        let args = Vec::from_iter(command.split(' '));
        let output = admin(program, &profile, &args);
        assert!(output.status.success(), "{command}: {output:?}");
    }
}

/// Checks that the load generator's report has all the fields of the released one.
fn compare_load_reports(cluster: &LocalCluster, old: &Path) {
    let new = binary();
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
#[ignore = "suite: upgrades"]
fn rolling_upgrade_from_latest_release_does_not_affect_clients() {
    rolling_upgrade(Timeouts::Generous);
}

mod durability {
    use super::{Timeouts, rolling_upgrade};

    #[test]
    #[ignore = "suite: upgrades"]
    fn rolling_upgrade_from_latest_release_with_default_timeouts() {
        rolling_upgrade(Timeouts::Default);
    }
}

fn rolling_upgrade(timeouts: Timeouts) {
    let old = program("latest");
    let (mut cluster, _dir) = released_cluster(&old, timeouts);
    under_load(&mut cluster, "upgrade", |cluster, run| {
        admin_json(cluster, &ADD_HOST);
        expect_commands_work(cluster, &binary());

        let leader = cluster.leader().unwrap();
        let followers = STORES.into_iter().filter(|name| *name != leader);
        for name in followers {
            replace_binary(cluster, name, &binary());

            // The third voter runs the released binary in the first round, and the current one in the second.
            for target in [&leader, name, &leader] {
                transfer_leadership(cluster, target);
                wait_for_leases(run, 25);
            }
        }
        replace_binary(cluster, &leader, &binary());

        // Released frontends can still report leases and obtain ranges.
        wait_for_elapsed(run, run.snapshot().elapsed_ms + 3000);
        expect_commands_work(cluster, &old);
        compare_load_reports(cluster, &old);
        admin_json(cluster, &["hosts", "remove", "printer"]);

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
    expect_same_state(&mut cluster);
    let status = cluster.status().unwrap();
    assert!(
        status.cluster_id != 0 && status.data_loss.is_empty(),
        "{status:?}"
    );

    // With this `t1`, clients renew after a few seconds.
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
#[ignore = "suite: upgrades"]
fn released_frontends_keep_their_clients_when_a_released_backup_is_recovered() {
    let disaster = Disaster::StaleBackup;
    let (mut cluster, _dir) = released_cluster(&program("latest"), Timeouts::Generous);
    let renewers = Run::start(renewal_plan(&cluster, 50, Duration::from_secs(300))).unwrap();
    wait_for_renewals(&renewers, 100);
    disaster.prepare(&mut cluster).unwrap();
    let later = obtain_leases(&mut cluster, 20, 3);
    wait_for_store(&mut cluster, "store-3");
    disaster.damage(&mut cluster).unwrap();
    for name in STORES {
        cluster.set_program(name, &binary()).unwrap();
    }
    let report = disaster.recover(&mut cluster).unwrap().to_string();
    assert!(
        report.contains("will be handed over by fe-a, fe-b"),
        "{report}"
    );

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
    replace_binary(&mut cluster, "store-1", &binary());
    transfer_leadership(&mut cluster, "store-1");

    let outcome = Run::start(new_client_plan(&cluster, 50, Duration::from_secs(3)))
        .unwrap()
        .join()
        .unwrap();
    expect_clean("a new leader of released nodes", &outcome);
    cluster.check_alive().unwrap();
    expect_same_state(&mut cluster);
    (cluster, dir)
}

#[test]
#[ignore = "suite: upgrades"]
fn a_store_node_that_is_upgraded_first_can_lead_released_ones_and_be_downgraded() {
    let old = program("latest");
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

    replace_binary(&mut cluster, "store-1", &old);
    expect_same_state(&mut cluster);
    assert_eq!(
        admin_json(&cluster, &["hosts"])["hosts"][0]["name"],
        "printer"
    );
    assert_eq!(
        admin_json(&cluster, &["token", "list"])[0]["name"],
        "inventory"
    );
}

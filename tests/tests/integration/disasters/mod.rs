//! Each store disaster with each fate of the frontends, recovered without overrides (R11).

mod overrides;

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use leasehold_load::client::Client;
use leasehold_load::local::LocalCluster;
use leasehold_proto::time::format_millis;
use leasehold_tests::cluster::{TIMEOUT, active_leases, lay_out, servers};
use leasehold_tests::disasters::{Disaster, Stores};
use leasehold_tests::table;

use crate::clients::{Clients, Group};
use crate::site::STORES;

const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];
/// The links. The only address of the full pool changes hands after the backup or snapshot.
const SMALL: u16 = 1;
const LARGE: u16 = 2;
const FULL: u16 = 3;
const GROUP: usize = 10;
/// How long to wait for responses that may never come.
const PATIENCE: Duration = Duration::from_secs(4);
const HEAD: &str = "disaster | frontends | duplicates | clients renumbered | commands | new clients, pool of 256 | new clients, /64";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Frontends {
    Alive,
    /// Both are restarted during the outage.
    Restarted,
    /// Both are lost with the store, and replaced after the recovery.
    Lost,
    /// The primary is lost with the store, and not replaced.
    OneLost,
}

/// Starts a site whose nodes bootstrap only on request, like one from `leasehold init`.
fn start() -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out(3, &FRONTENDS);
    let mut network =
        "[[relationship]]\nname = 'pair'\nprimary = 'fe-a'\nsecondary = 'fe-b'\npools = ['p1', 'p2', 'p3']\n"
            .to_owned();
    for (n, addresses) in [(SMALL, "100/120"), (LARGE, "/64"), (FULL, "100/128")] {
        network += &format!("[[link]]\nname = 'l{n}'\nprefixes = ['2001:db8:{n}::/64']\n");
        network += &format!(
            "[[pool]]\nname = 'p{n}'\nlink = 'l{n}'\naddresses = '2001:db8:{n}::{addresses}'\n"
        );
    }
    fs::write(dir.path().join("network.toml"), network).unwrap();
    cluster.start_all().unwrap();
    cluster
        .apply_network(&dir.path().join("network.toml"))
        .unwrap();
    cluster.wait_serving(&FRONTENDS).unwrap();
    for file in STORES.map(|name| cluster.layout().config_file(name)) {
        let text = fs::read_to_string(&file).unwrap();
        fs::write(
            file,
            text.replacen("[store]\n", "[store]\nbootstrap = false\n", 1),
        )
        .unwrap();
    }
    (cluster, dir)
}

/// Adds clients to the small and the large pool, and waits until all leases are committed.
fn add_clients(cluster: &mut LocalCluster, clients: &mut Clients) {
    clients.arrive(SMALL, GROUP);
    clients.arrive(LARGE, GROUP);
    clients.expect_served();
    let addresses = clients.addresses(&clients.everyone());
    let is_committed = |cluster: &mut LocalCluster| {
        let committed = active_leases(cluster);
        Ok(addresses
            .iter()
            .flatten()
            .all(|address| committed.contains_key(address))
            .then_some(()))
    };
    cluster
        .wait_until("the leases to be committed", TIMEOUT, is_committed)
        .unwrap();
}

/// Passes the only address of the full pool to a new client.
fn change_hands(cluster: &mut LocalCluster, clients: &mut Clients, former: &Group) {
    let address = clients.addresses(former)[0].unwrap();
    clients.each(former, Client::release);
    clients.expect_served();
    let next = clients.arrive(FULL, 1);
    let deadline = Instant::now() + TIMEOUT;
    while !clients.run_until(PATIENCE, |clients| clients.addresses(&next)[0].is_some()) {
        assert!(
            Instant::now() < deadline,
            "the new client does not get {address}"
        );
        // A slow partner may answer a retransmitted Request after the Release, and the longer lease wins (R2).
        if active_leases(cluster).contains_key(&address) {
            clients.each(former, Client::start);
            assert!(
                clients.run_until(TIMEOUT, |clients| clients.addresses(former)
                    == [Some(address)])
            );
            clients.each(former, Client::release);
        }
    }
}

fn strike(cluster: &mut LocalCluster, disaster: Disaster, frontends: Frontends) {
    disaster.damage(cluster).unwrap();
    let killed = match frontends {
        Frontends::Alive => 0,
        Frontends::OneLost => 1,
        Frontends::Restarted | Frontends::Lost => 2,
    };
    for name in &FRONTENDS[..killed] {
        cluster.kill(name).unwrap();
        match frontends {
            Frontends::Restarted => cluster.start(name).unwrap(),
            _ => fs::remove_file(cluster.dir().join(format!("{name}.lock"))).unwrap(),
        }
    }
    // Only a frontend can show what is missing while the up-to-date node is down.
    if disaster == Disaster::Reverted && killed < 2 {
        for name in &STORES[1..] {
            cluster.start(name).unwrap();
        }
        let refusal = cluster
            .leasehold(&["recover", "--yes"])
            .unwrap_err()
            .to_string();
        assert!(refusal.contains("Start or reconnect store-1"), "{refusal}");
    }
}

fn run(disaster: Disaster, frontends: Frontends) {
    let (mut cluster, _dir) = start();
    let mut clients = Clients::new(servers(&cluster));
    let former = clients.arrive(FULL, 1);
    add_clients(&mut cluster, &mut clients);
    disaster.prepare(&mut cluster).unwrap();
    change_hands(&mut cluster, &mut clients, &former);
    add_clients(&mut cluster, &mut clients);
    let holders = former.end..clients.everyone().end;
    let before = clients.addresses(&holders);

    strike(&mut cluster, disaster, frontends);
    let started = Instant::now();
    let report = disaster.recover(&mut cluster).unwrap();
    assert_eq!(
        report["action"],
        if disaster == Disaster::Reverted {
            "none"
        } else {
            "restore"
        },
        "{report:#}"
    );
    let mut commands = u8::from(report["action"] != "none");
    if report["status"]["network_version"] == 0 {
        cluster
            .leasehold(&["network", "apply", "network.toml"])
            .unwrap();
        commands += 1;
    }
    let has_survivor = matches!(frontends, Frontends::Alive | Frontends::OneLost);
    if !has_survivor {
        cluster.start_all().unwrap();
        let is_up = |cluster: &mut LocalCluster| {
            Ok((cluster.status().unwrap().relationships[0].state == "NORMAL").then_some(()))
        };
        cluster
            .wait_until("the new frontends", TIMEOUT, is_up)
            .unwrap();
    }

    // New and former clients ask first, before renewals can confirm anything.
    let must_serve = has_survivor || disaster == Disaster::Reverted;
    let timeout = if must_serve { TIMEOUT } else { PATIENCE };
    clients.each(&former, Client::start);
    let arrivals = [SMALL, LARGE].map(|link| clients.arrive(link, GROUP));
    let mut served = [None; 2];
    let all_served = clients.run_until(timeout, |clients| {
        for (group, time) in arrivals.iter().zip(&mut served) {
            *time = time.or(clients
                .addresses(group)
                .iter()
                .all(Option::is_some)
                .then(|| started.elapsed()));
        }
        served.iter().all(Option::is_some)
    });
    let is_served = |clients: &Clients| clients.addresses(&arrivals[1]).iter().all(Option::is_some);
    assert!(clients.run_until(TIMEOUT, is_served), "a /64 never waits");
    clients.each(&holders, |client, now| client.extend(now, false));
    clients.run_until(timeout, |clients| {
        clients.addresses(&holders).iter().all(Option::is_some)
    });
    // A client that cannot renew loses its address when the lease expires.
    let renumbered = clients
        .addresses(&holders)
        .iter()
        .zip(&before)
        .filter(|(now, then)| now != then)
        .count();

    let status = cluster.status().unwrap();
    let wait_ms = status
        .grants_held_until_ms
        .saturating_sub(status.cluster_time_ms);
    let [small, large] = served.map(|time| match time {
        Some(time) => format!("{:.1} s", time.as_secs_f64()),
        None => format!("held for {}", format_millis(wait_ms)),
    });
    let duplicates = clients.duplicates.len();
    let all = before.len();
    let line = format!(
        "{disaster:?} | {frontends:?} | {duplicates} | {renumbered} of {all} | {commands} | {small} | {large}"
    );
    println!("{HEAD}\n{line}\n{report:#}");
    table::put("disasters", HEAD, 2, &[line]).unwrap();
    assert_eq!(clients.duplicates, []);
    assert_eq!(all_served, must_serve);
    assert!(renumbered == 0 || !must_serve);
    assert!(wait_ms == 0 || frontends != Frontends::Alive);
    let is_accurate = |predicted: u64| predicted.abs_diff(wait_ms) <= wait_ms / 100;
    assert!(
        report["wait_ms"].as_u64().is_none_or(is_accurate),
        "the wait is {wait_ms} ms"
    );
}

macro_rules! rows {
    ($($(#[$attribute:meta])? $name:ident: $disaster:ident, $frontends:ident;)*) => {$(
        // Covers R11.
        #[test]
        $(#[$attribute])?
        fn $name() {
            run(Disaster::$disaster, Frontends::$frontends);
        }
    )*};
}

rows! {
    recovers_from_a_lost_majority_with_frontends_alive: MajorityLost, Alive;
    #[ignore = "suite: system"] recovers_from_a_lost_store_with_frontends_alive: AllLost, Alive;
    #[ignore = "suite: failures"] recovers_from_a_stale_backup_with_frontends_lost: StaleBackup, Lost;
    #[ignore = "suite: failures"] recovers_from_a_lost_majority_with_frontends_restarted: MajorityLost, Restarted;
    #[ignore = "suite: failures"] recovers_from_a_lost_majority_with_frontends_lost: MajorityLost, Lost;
    #[ignore = "suite: failures"] recovers_from_a_lost_majority_with_one_partner_lost: MajorityLost, OneLost;
    #[ignore = "suite: failures"] recovers_from_a_lost_store_with_frontends_restarted: AllLost, Restarted;
    #[ignore = "suite: failures"] recovers_from_a_lost_store_with_frontends_lost: AllLost, Lost;
    #[ignore = "suite: failures"] recovers_from_a_lost_store_with_one_partner_lost: AllLost, OneLost;
    #[ignore = "suite: failures"] recovers_from_a_reverted_node_with_frontends_alive: Reverted, Alive;
    #[ignore = "suite: failures"] recovers_from_a_reverted_node_with_frontends_restarted: Reverted, Restarted;
    #[ignore = "suite: failures"] recovers_from_a_reverted_node_with_frontends_lost: Reverted, Lost;
    #[ignore = "suite: failures"] recovers_from_a_reverted_node_with_one_partner_lost: Reverted, OneLost;
    #[ignore = "suite: failures"] recovers_from_a_stale_backup_with_frontends_alive: StaleBackup, Alive;
    #[ignore = "suite: failures"] recovers_from_a_stale_backup_with_frontends_restarted: StaleBackup, Restarted;
    #[ignore = "suite: failures"] recovers_from_a_stale_backup_with_one_partner_lost: StaleBackup, OneLost;
}

#[test]
#[ignore = "suite: failures"]
fn recover_changes_nothing_without_need_or_confirmation() {
    let (mut cluster, _dir) = start();
    let id = cluster.status().unwrap().cluster_id;
    assert_eq!(
        cluster.leasehold(&["recover", "--yes"]).unwrap()["action"],
        "none"
    );
    for name in &STORES[1..] {
        cluster.kill(name).unwrap();
    }
    let recover = |args: &[&str]| {
        cluster
            .leasehold(&[&["recover"], args].concat())
            .map_err(|e| e.to_string())
    };
    let lost = "--lost=store-2,store-3";
    std::thread::scope(|scope| {
        scope.spawn(|| assert!(recover(&["--yes"]).unwrap_err().contains("--lost store-")));
        scope.spawn(|| assert!(recover(&[lost]).unwrap_err().contains("add --yes")));
        assert_eq!(
            recover(&[lost, "--yes", "--dry-run"]).unwrap()["source"],
            "store-1"
        );
    });
    cluster.start("store-2").unwrap();
    assert_eq!(cluster.status().unwrap().cluster_id, id);
}

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn rollback_of_all_nodes_is_recovered_right_after_their_start() {
    let (mut cluster, dir) = start();
    let restart_after = |cluster: &mut LocalCluster, script: &str| {
        for name in STORES {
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
    };
    restart_after(&mut cluster, "mkdir snapshot; cp -a *.data snapshot");
    let mut clients = Clients::new(servers(&cluster));
    add_clients(&mut cluster, &mut clients);
    let before = active_leases(&mut cluster);
    restart_after(&mut cluster, "rm -r *.data; mv snapshot/* .");
    assert_eq!(
        cluster.leasehold(&["recover", "--yes"]).unwrap()["action"],
        "restore"
    );
    add_clients(&mut cluster, &mut clients);
    let after = active_leases(&mut cluster);
    assert!(
        before
            .iter()
            .all(|(address, duid)| after.get(address) == Some(duid)),
        "a lease is lost"
    );
}

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn cluster_that_bootstraps_by_accident_is_recovered_after_the_frontends_restart() {
    let (mut cluster, dir) = start();
    let mut clients = Clients::new(servers(&cluster));
    add_clients(&mut cluster, &mut clients);

    for name in FRONTENDS {
        cluster.kill(name).unwrap();
    }
    Disaster::AllLost.damage(&mut cluster).unwrap();
    for file in STORES.map(|name| cluster.layout().config_file(name)) {
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace("bootstrap = false\n", "")).unwrap();
    }
    fs::remove_file(dir.path().join("certs/bootstrapped")).unwrap();
    cluster.start_all().unwrap();
    cluster
        .apply_network(&dir.path().join("network.toml"))
        .unwrap();

    let is_reported = |cluster: &mut LocalCluster| {
        Ok((cluster.status().unwrap().data_loss.len() == FRONTENDS.len()).then_some(()))
    };
    cluster
        .wait_until("the reports of data loss", TIMEOUT, is_reported)
        .unwrap();
    assert_eq!(
        cluster.leasehold(&["recover", "--yes"]).unwrap()["action"],
        "restore"
    );

    let [small, large] = [SMALL, LARGE].map(|link| clients.arrive(link, GROUP));
    assert!(clients.run_until(TIMEOUT, |clients| {
        clients.addresses(&large).iter().all(Option::is_some)
    }));
    assert!(clients.addresses(&small).iter().all(Option::is_none));
    assert_eq!(cluster.status().unwrap().data_loss, []);
}

#[test]
#[ignore = "suite: failures"]
fn overlooked_backup_is_kept_and_can_be_restored_later() {
    for first_attempt in [&["recover", "--yes", "old"][..], &["recover", "--yes"]] {
        let (mut cluster, _dir) = start();
        let mut clients = Clients::new(servers(&cluster));
        cluster.leasehold(&["backup", "old"]).unwrap();
        add_clients(&mut cluster, &mut clients);
        let latest = cluster.leasehold(&["backup", "latest"]).unwrap();
        let before = active_leases(&mut cluster);
        strike(&mut cluster, Disaster::AllLost, Frontends::Restarted);
        cluster.start_all().unwrap();
        cluster.leasehold(first_attempt).unwrap();
        cluster
            .leasehold(&["network", "apply", "network.toml"])
            .unwrap();
        cluster.leasehold(&["backup", "latest"]).unwrap();

        let kept = format!("latest.{}", latest["cluster_id"].as_str().unwrap());
        assert_eq!(
            cluster
                .leasehold(&["recover", "--yes", "latest", &kept])
                .unwrap()["source"],
            kept
        );
        assert_eq!(active_leases(&mut cluster), before);
        let status = cluster.status().unwrap();
        assert!(status.grants_held_until_ms > status.cluster_time_ms);
    }
}

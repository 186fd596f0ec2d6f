//! A remote frontend or site behind a slow link that loses packets. Each transfer takes longer than the session's timeouts.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::cluster::{Timeouts, binary};
use leasehold_tests::disasters::Disaster;
use leasehold_tests::interop::{Deployment, ExtraConfig, Setup, cluster_dir, load_report};
use leasehold_tests::netns::{Lab, Node, Side, Wan, WanSettings, in_lab, wait_until};

const FRONTEND: Node = Node::Frontend(Side::A);
const TIMEOUT: Duration = Duration::from_secs(90);
const REMOTE_STORE: Node = Node::Store(3);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);
const CLIENTS: usize = 6000;

/// Hosts in the network file are all sent in the Welcome.
fn many_hosts() -> Result<String> {
    let mut hosts = String::new();
    for number in 0..6000 {
        writeln!(
            hosts,
            "[[host]]\nname = \"host-{number:050}\"\nduid = \"0004{number:032x}\""
        )?;
    }
    Ok(hosts)
}

fn connections_lost(cluster: &mut Deployment<'_>) -> Result<usize> {
    Ok(cluster
        .process(FRONTEND)?
        .output()
        .matches("store_connection_lost")
        .count())
}

fn report_and_restart(lab: &Lab) -> Result<()> {
    let setup = Setup {
        preferred_secs: 3600,
        valid_secs: 7200,
        frontends: &[Side::A],
        extra: ExtraConfig {
            network: many_hosts()?,
            ..ExtraConfig::default()
        },
        ..Setup::default()
    };
    let mut cluster = Deployment::start_with(lab, setup)?;
    let lost_before = connections_lost(&mut cluster)?;
    lab.limit_rate(FRONTEND, "eth1", 1000)?;
    lab.add_packet_loss(FRONTEND, "eth1", 1)?;

    // Leases are assigned faster than the link can report them.
    let load = cluster.load(&[
        "--clients",
        &CLIENTS.to_string(),
        "--rate",
        "2000",
        "--duration",
        "4s",
    ])?;
    load_report(load, TIMEOUT)?;
    wait_until("the store to have all leases", TIMEOUT, || {
        Ok((cluster.active_leases()?.len() >= CLIENTS).then_some(()))
    })?;
    ensure!(
        connections_lost(&mut cluster)? == lost_before,
        "reporting timed out"
    );

    cluster.stop_node(FRONTEND)?;
    cluster.run(FRONTEND)?;
    cluster
        .process(FRONTEND)?
        .wait_output("leases_loaded", TIMEOUT)?;
    cluster.wait_serving(&[Side::A])?;
    ensure!(connections_lost(&mut cluster)? == 0, "loading timed out");
    Ok(())
}

#[test]
#[ignore = "suite: timing"]
fn a_frontend_reports_and_loads_leases_at_one_megabit_per_second() {
    in_lab(
        "a_frontend_reports_and_loads_leases_at_one_megabit_per_second",
        report_and_restart,
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}

/// The remote site has a store node and the primary frontend, whose traffic shares the link.
fn two_sites(lab: &Lab) -> Result<(Wan, Deployment<'_>)> {
    let settings = WanSettings {
        delay: Duration::from_millis(100),
        loss: 0.01,
        bits_per_second: 1_000_000,
    };
    let wan = Wan::connect(lab, &[REMOTE_STORE, FRONTEND], settings)?;
    let setup = Setup {
        preferred_secs: 3600,
        valid_secs: 7200,
        timeouts: Timeouts::Default,
        extra: ExtraConfig {
            // As docs/guides/maintenance.md advises for this round-trip time.
            store: "\n[raft]\nheartbeat = '400ms'\nsilence = '2400ms'\n".to_owned(),
            ..ExtraConfig::default()
        },
        ..Setup::default()
    };
    let cluster = Deployment::start_with(lab, setup)?;
    cluster.admin(&["nodes", "lead", "store-1"])?;
    Ok((wan, cluster))
}

fn transfers_between_sites(lab: &Lab) -> Result<()> {
    let (_wan, mut cluster) = two_sites(lab)?;

    let mut started = Instant::now();
    let mut report = |step: &str| {
        println!("{step}: {:.0?}", started.elapsed());
        started = Instant::now();
    };
    let wait_for_leases = |cluster: &Deployment<'_>| {
        wait_until("the store to have all leases", TRANSFER_TIMEOUT, || {
            std::thread::sleep(Duration::from_secs(1));
            Ok(cluster
                .active_leases()
                .is_ok_and(|leases| leases.len() >= CLIENTS)
                .then_some(()))
        })
    };
    let run = |node, arguments: &str| {
        let output = lab
            .command(node, "timeout")
            .arg(TRANSFER_TIMEOUT.as_secs().to_string())
            .arg(binary())
            .args(arguments.split(' '))
            .args(["-c", "admin.toml"])
            .current_dir(cluster_dir(lab))
            .output()?;
        ensure!(output.status.success(), "{arguments}: {output:?}");
        Ok(())
    };

    let load = cluster.load(&[
        "--clients",
        &CLIENTS.to_string(),
        "--rate",
        "1000",
        "--duration",
        "8s",
    ])?;
    load_report(load, TIMEOUT)?;
    wait_for_leases(&cluster)?;
    report("reporting");

    cluster.stop_node(FRONTEND)?;
    cluster.run(FRONTEND)?;
    cluster
        .process(FRONTEND)?
        .wait_output("leases_loaded", TRANSFER_TIMEOUT)?;
    report("loading");

    cluster.kill_node(REMOTE_STORE)?;
    std::fs::remove_dir_all(Deployment::data_dir(lab, REMOTE_STORE)?)?;
    cluster.run(REMOTE_STORE)?;
    cluster
        .process(REMOTE_STORE)?
        .wait_output("has joined the cluster", TRANSFER_TIMEOUT)?;
    report("replacing the remote disk");

    run(REMOTE_STORE, "backup remote.backup")?;
    report("backup");

    // Only the remote frontend has the leases.
    cluster.kill_node(Node::Frontend(Side::B))?;
    Disaster::AllLost.strike(&mut cluster)?;
    run(Node::Core, "recover --yes")?;
    wait_for_leases(&cluster)?;
    report("handover");

    cluster.kill_node(FRONTEND)?;
    Disaster::AllLost.strike(&mut cluster)?;
    run(Node::Core, "recover remote.backup --yes")?;
    wait_for_leases(&cluster)?;
    report("restore");
    Ok(())
}

#[test]
#[ignore = "suite: timing"]
fn transfers_complete_between_two_distant_sites() {
    in_lab(
        "transfers_complete_between_two_distant_sites",
        transfers_between_sites,
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}

/// The state has 9 MB, so it takes over a minute to send.
fn snapshot_between_sites(lab: &Lab) -> Result<()> {
    let (_wan, mut cluster) = two_sites(lab)?;
    for node in [REMOTE_STORE, FRONTEND, Node::Frontend(Side::B)] {
        cluster.kill_node(node)?;
    }

    // The log is purged when it reaches 128 MiB.
    let file = cluster_dir(lab).join("hosts.csv");
    for version in 0..15 {
        let mut hosts = "name,duid,description\n".to_owned();
        for number in 0..3000 {
            writeln!(hosts, "host-{number},0004{number:032x},{version:03000}")?;
        }
        std::fs::write(&file, hosts)?;
        cluster.admin(&["hosts", "import", &file.to_string_lossy()])?;
    }

    // A node that returns before the purge is sent the whole log instead. Nothing reports the purge.
    std::thread::sleep(Duration::from_secs(5));

    let started = Instant::now();
    cluster.run(REMOTE_STORE)?;
    cluster
        .process(REMOTE_STORE)?
        .wait_output("snapshot_installed", TRANSFER_TIMEOUT)?;
    println!("snapshot: {:.0?}", started.elapsed());

    // The entries after the snapshot have megabytes each.
    wait_until("the remote node to catch up", TRANSFER_TIMEOUT, || {
        Ok(cluster.wait_caught_up(REMOTE_STORE).ok())
    })?;
    println!("snapshot and log: {:.0?}", started.elapsed());
    Ok(())
}

#[test]
#[ignore = "suite: timing"]
fn a_distant_node_catches_up_from_a_snapshot() {
    in_lab(
        "a_distant_node_catches_up_from_a_snapshot",
        snapshot_between_sites,
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}

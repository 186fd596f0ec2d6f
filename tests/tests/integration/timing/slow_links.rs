//! A remote frontend behind a slow link that loses packets. Each transfer takes longer than the session's timeouts.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_tests::interop::{Deployment, ExtraConfig, Setup, load_report};
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

const FRONTEND: Node = Node::Frontend(Side::A);
const TIMEOUT: Duration = Duration::from_secs(90);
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

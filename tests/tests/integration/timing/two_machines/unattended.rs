//! A pair that has to cope with a lost machine, or a partition, without any command.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::netns::{Lab, Side, in_lab, wait_until};

use super::clients::{Clients, Group};
use super::machine::Machine;
use super::servers::{Failover, Server};

/// Kea declares its partner down after a minute.
const TIMEOUT: Duration = Duration::from_secs(100);

fn start_pair(lab: &Lab, server: Server) -> Result<([Machine<'_>; 2], Clients)> {
    let mut machines = [Machine::new(lab, Side::A)?, Machine::new(lab, Side::B)?];
    server.set_up(&mut machines, Failover::Automatic)?;

    let mut clients = Clients::new(lab)?;
    let waits = clients.serve(&[Group::Renewing, Group::Rebooted], TIMEOUT)?;
    ensure!(waits.iter().all(Option::is_some), "the pair does not serve");
    server.wait_replicated(&machines[1], clients.leases().len())?;
    Ok((machines, clients))
}

fn lose_machine(lab: &Lab, server: Server, lost_side: Side, is_power_cycled: bool) -> Result<()> {
    let (mut machines, mut clients) = start_pair(lab, server)?;
    if lost_side == Side::B {
        machines.reverse();
    }
    let [lost, survivor] = &mut machines;
    let before = clients.leases();

    let failed_at = Instant::now();
    lost.power_off()?;
    if is_power_cycled {
        survivor.power_cycle()?;
        server.start(survivor)?;
    }

    let groups = [
        Group::Renewing,
        Group::Rebooted,
        Group::Reserved,
        Group::New,
    ];
    let delay = failed_at.elapsed();
    let waits = clients.serve(&groups, TIMEOUT)?;
    let mut row =
        format!("{server:?}, {lost_side:?} lost, survivor power-cycled {is_power_cycled}");
    for (group, wait) in groups.iter().zip(&waits) {
        row += &format!(", {group:?} {:.1?}", wait.map(|wait| wait + delay));
    }

    if server == Server::Leasehold {
        wait_for_commands(survivor, &clients)?;
        row += &format!(", find and routes {:.1?}", failed_at.elapsed());
    }

    let renumbered = before.difference(&clients.leases()).count();
    let duplicates = clients.duplicates();
    println!("{row}, renumbered {renumbered}, duplicates {duplicates}");

    let is_correct = waits.iter().all(Option::is_some) && renumbered == 0 && duplicates == 0;
    ensure!(is_correct || server == Server::Kea, "{row}");
    Ok(())
}

/// Waits until `find` and `routes` show a prefix that was delegated after the failure.
fn wait_for_commands(survivor: &Machine<'_>, clients: &Clients) -> Result<()> {
    let mut leases = clients.leases().into_iter();
    let newest = leases.rfind(|(_, lease)| lease.to_string().ends_with("/56"));
    let (_, prefix) = newest.expect("routers have prefixes");

    let script = format!(
        "$0 find {prefix} -c admin.toml | grep -i active; $0 routes --once -c admin.toml | grep {prefix}"
    );
    wait_until("find and routes", TIMEOUT, || {
        Ok(survivor.run(&script).ok().map(drop))
    })
}

/// The machines cannot reach each other, and each is reached by other new routers.
fn partition(lab: &Lab, server: Server) -> Result<()> {
    let (machines, mut clients) = start_pair(lab, server)?;
    lab.cut(machines[0].node(), "eth1")?;

    // Each side is asked twice, the second time when both have had time to take over.
    let cut_at = Instant::now();
    let mut served = Vec::new();
    for (first, side) in [
        (100, Side::B),
        (110, Side::A),
        (120, Side::B),
        (130, Side::A),
    ] {
        if first == 120 && server == Server::Leasehold {
            let has_leader = |machine: &Machine<'_>| machine.run("$0 leases -c admin.toml").is_ok();
            wait_until("a takeover", TIMEOUT, || {
                Ok(machines.iter().any(has_leader).then_some(()))
            })?;
        }

        clients.reach(lab, &[side]);
        let routers = first..first + 10;
        let wait = clients.serve_numbers(&[routers], TIMEOUT)?[0];
        served.push(wait.map(|_| (side, cut_at.elapsed())));
    }

    let duplicates = clients.duplicates();
    println!(
        "{server:?}, partition: served {served:.1?}, duplicates {duplicates} of {}",
        clients.leases().len()
    );
    ensure!(server == Server::Kea || (duplicates == 0 && served.iter().all(Option::is_some)));
    Ok(())
}

fn measure(test: &'static str, server: Server) {
    for lost in [Side::A, Side::B] {
        for is_power_cycled in [false, true] {
            in_lab(test, |lab| lose_machine(lab, server, lost, is_power_cycled))
                .unwrap_or_else(|error| panic!("{lost:?}, {is_power_cycled}: {error:?}"));
        }
    }
    in_lab(test, |lab| partition(lab, server)).unwrap();
}

#[test]
#[ignore = "suite: timing"]
fn a_pair_with_a_witness_needs_no_operator() {
    measure("a_pair_with_a_witness_needs_no_operator", Server::Leasehold);
}

#[test]
#[ignore = "suite: load"]
fn a_kea_pair_declares_its_partner_down() {
    measure("a_kea_pair_declares_its_partner_down", Server::Kea);
}

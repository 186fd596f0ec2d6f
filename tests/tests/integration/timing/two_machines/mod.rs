//! How long clients wait when one of two machines is lost, for Leasehold and for Kea
//! (docs/design/performance.md#losing-one-of-two-machines). The times are printed, not checked.

mod clients;
mod machine;
mod name_servers;
mod nemesis;
mod servers;
mod unattended;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::netns::{Lab, Side, in_lab};

use clients::{Clients, Group};
use machine::Machine;
use servers::{Failover, Server};

const TIMEOUT: Duration = Duration::from_secs(60);
/// How long new clients try to get leases between the failure and the command.
const OUTAGE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Survivor {
    Running,
    Restarted,
    PowerCycled,
}

fn lose_machine(lab: &Lab, server: Server, lost_side: Side, fate: Survivor) -> Result<()> {
    let mut machines = [Machine::new(lab, Side::A)?, Machine::new(lab, Side::B)?];
    server.set_up(&mut machines, Failover::Operator)?;
    if lost_side == Side::B {
        machines.reverse();
    }
    let [lost, survivor] = &mut machines;

    let mut clients = Clients::new(lab)?;
    let waits = clients.serve(&[Group::Renewing, Group::Rebooted], TIMEOUT)?;
    ensure!(waits.iter().all(Option::is_some), "the pair does not serve");
    server.wait_replicated(survivor, clients.leases().len())?;

    lost.power_off()?;
    let served_in_outage = clients.serve(&[Group::FromOutage], OUTAGE)?[0].is_some();
    let before = clients.leases();
    match fate {
        Survivor::Running => {}
        Survivor::Restarted => survivor.stop()?,
        Survivor::PowerCycled => survivor.power_cycle()?,
    }
    if fate != Survivor::Running {
        server.start(survivor)?;
    }

    let groups = [
        Group::Renewing,
        Group::Rebooted,
        Group::FromOutage,
        Group::Reserved,
        Group::New,
    ];
    let started = Instant::now();
    let command = server.take_over(survivor)?;
    let delay = started.elapsed();
    let waits = clients.serve(&groups, TIMEOUT)?;
    if let Some(mut command) = command {
        ensure!(
            command.wait_exit(TIMEOUT)?.success(),
            "{}",
            command.output()
        );
    }

    let after = clients.leases();
    let renumbered = before.difference(&after).count();
    let duplicates = clients.duplicates();
    let mut row = format!(
        "{server:?}, {lost_side:?} lost, survivor {fate:?}: served before the command {served_in_outage}"
    );
    for (group, wait) in groups.iter().zip(&waits) {
        let wait = wait.map_or("never".to_owned(), |wait| {
            format!("{:.1} s", (wait + delay).as_secs_f64())
        });
        row += &format!(", {group:?} {wait}");
    }
    println!("{row}, renumbered {renumbered}, duplicates {duplicates}");

    let is_correct =
        served_in_outage && waits.iter().all(Option::is_some) && renumbered == 0 && duplicates == 0;
    ensure!(is_correct || server == Server::Kea, "{row}");
    Ok(())
}

fn lose_each_machine(test: &'static str, server: Server) {
    for lost in [Side::A, Side::B] {
        for fate in [
            Survivor::Running,
            Survivor::Restarted,
            Survivor::PowerCycled,
        ] {
            in_lab(test, |lab| lose_machine(lab, server, lost, fate))
                .unwrap_or_else(|error| panic!("{lost:?}, {fate:?}: {error:?}"));
        }
    }
}

#[test]
#[ignore = "suite: timing"]
fn all_clients_are_served_after_a_takeover() {
    lose_each_machine("all_clients_are_served_after_a_takeover", Server::Leasehold);
}

#[test]
#[ignore = "suite: load"]
fn a_kea_pair_loses_a_machine() {
    lose_each_machine("a_kea_pair_loses_a_machine", Server::Kea);
}

//! Counts duplicate leases when 2,000 new clients use two partners under packet loss, with real processes.
//!
//! Both partners receive the clients' messages, but one in twenty datagrams to and from each is lost. Clients
//! therefore retransmit, and a message may reach only one partner.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_load::client::Behaviour;
use leasehold_load::{Plan, Run, Target};
use leasehold_tests::interop::{Deployment, Setup, cluster_dir};
use leasehold_tests::netns::{Lab, Node, Place, Side, in_lab, wait_until};
use leasehold_tests::table;

const FRONTENDS: [Node; 2] = [Node::Frontend(Side::A), Node::Frontend(Side::B)];
const CLIENTS: u32 = 2_000;
const LOST_PERCENT: u8 = 5;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Starts 250 new clients per second, each requesting one address.
fn new_clients(lab: &Lab) -> Result<Run> {
    let node = lab.add_client(Place::Direct)?;
    lab.inside(node, || -> Result<Run> {
        let target = Target::Direct {
            interface_index: nix::net::if_::if_nametoindex("eth0")?,
        };
        let behaviour = Behaviour {
            addresses: true,
            prefixes: false,
            rapid_commit: false,
            renew_after: None,
        };
        Ok(Run::start(Plan {
            avalanche: None,
            target,
            clients: CLIENTS,
            behaviour,
            rate_per_sec: Some(250.0),
            renews_when_due: false,
            in_flight: None,
            duration: Duration::from_secs(10),
            cycle: false,
            release_at_end: false,
            grace: Duration::from_secs(20),
            seed: 1,
        })?)
    })?
}

/// Serves the clients and returns how many end up with two leases.
fn count_duplicates(lab: &Lab, is_disconnected: bool) -> Result<usize> {
    // A commit that takes over 200 ms causes duplicates too (docs/reference/limitations.md#service-limits), and a shared
    // disk can stall for that long at any time. To count only those of packet loss, the cluster's files are in memory.
    let memory = tempfile::tempdir_in("/dev/shm")?;
    std::os::unix::fs::symlink(memory.path(), cluster_dir(lab))?;
    let cluster = Deployment::start_with(
        lab,
        Setup {
            preferred_secs: 3600,
            valid_secs: 7200,
            ..Setup::default()
        },
    )?;
    for frontend in FRONTENDS {
        lab.add_packet_loss(frontend, "eth0", LOST_PERCENT)?;
    }
    if is_disconnected {
        lab.cut(FRONTENDS[0], "eth1")?;
        // Clients that arrive before the partition is detected are a separate case (docs/reference/limitations.md).
        std::thread::sleep(Duration::from_secs(5));
    }
    let report = new_clients(lab)?.join()?.report;
    ensure!(
        report.passed && report.clients_bound == u64::from(CLIENTS),
        "{report}"
    );
    for frontend in FRONTENDS {
        lab.heal(frontend)?;
    }
    cluster.wait_serving(&[Side::A, Side::B])?;
    let expected = usize::try_from(CLIENTS)?;
    let leases = wait_until("the leases of all clients in the store", TIMEOUT, || {
        let leases = cluster.active_leases()?;
        let mut by_client: BTreeMap<String, usize> = BTreeMap::new();
        for duid in leases.into_values() {
            *by_client.entry(duid).or_default() += 1;
        }
        Ok((by_client.len() >= expected).then_some(by_client))
    })?;
    let duplicates = leases.values().filter(|count| **count > 1).count();
    let case = if is_disconnected {
        "one frontend disconnected from the store"
    } else {
        "both connected"
    };
    let line = format!("{case} | {CLIENTS} | {duplicates}");
    table::put(
        "one-answer",
        "5 % of datagrams lost | clients | with two leases",
        1,
        &[line],
    )?;
    Ok(duplicates)
}

#[test]
#[ignore = "needs root"]
fn fo_910_nobody_gets_two_leases_while_datagrams_are_lost() {
    let test = "fo_910_nobody_gets_two_leases_while_datagrams_are_lost";
    let result = in_lab(test, |lab| {
        let duplicates = count_duplicates(lab, false)?;
        ensure!(duplicates == 0, "{duplicates} clients have two leases");
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

#[test]
#[ignore = "needs root"]
fn fo_202_few_duplicate_leases_while_one_frontend_is_disconnected() {
    let test = "fo_202_few_duplicate_leases_while_one_frontend_is_disconnected";
    let result = in_lab(test, |lab| {
        let duplicates = count_duplicates(lab, true)?;
        ensure!(
            duplicates <= usize::try_from(CLIENTS / 100)?,
            "{duplicates} of {CLIENTS} clients have two leases"
        );
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

//! Counts duplicate leases when 2,000 new clients use two partners under packet loss, with real processes.
//!
//! Both partners receive the clients' messages, but one in twenty datagrams to and from each is lost. Clients
//! therefore retransmit, and a message may reach only one partner.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_load::client::Behaviour;
use leasehold_load::{Plan, Run, Target};
use leasehold_tests::cluster::Timeouts;
use leasehold_tests::interop::{Deployment, Setup};
use leasehold_tests::netns::{Lab, Node, Place, Side, in_lab, wait_until};
use leasehold_tests::table;

const FRONTENDS: [Node; 2] = [Node::Frontend(Side::A), Node::Frontend(Side::B)];
const CLIENTS: u32 = 2_000;
const LOST_PERCENT: u8 = 5;
/// Partners that cannot communicate both assign a lease if three exchanges in a row are lost. That happens to 1.9
/// clients on average, and to more than this many in under one run in 100,000.
const DISCONNECTED_DUPLICATES_MAX: usize = 10;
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

/// Probes the cluster's disk until the run ends. The table shows how slow the commits were.
fn longest_fsync(lab: &Lab, run: &Run) -> Result<Duration> {
    let mut file = File::create(lab.dir().join("probe"))?;
    let mut longest = Duration::ZERO;
    while !run.is_finished() {
        let started = Instant::now();
        file.write_all(b".")?;
        file.sync_data()?;
        longest = longest.max(started.elapsed());
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(longest)
}

/// Serves the clients and returns how many end up with two leases.
fn count_duplicates(lab: &Lab, is_disconnected: bool) -> Result<usize> {
    let cluster = Deployment::start_with(
        lab,
        Setup {
            preferred_secs: 3600,
            valid_secs: 7200,
            timeouts: Timeouts::Default,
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
    let run = new_clients(lab)?;
    let fsync_ms = longest_fsync(lab, &run)?.as_millis();
    println!("the longest fsync took {fsync_ms} ms");
    let report = run.join()?.report;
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
    let line = format!("{case} | {CLIENTS} | {duplicates} | {fsync_ms}");
    table::put(
        "one-answer",
        "5 % of datagrams lost | clients | with two leases | longest fsync (ms)",
        1,
        &[line],
    )?;
    Ok(duplicates)
}

// Covers FO-910.
#[test]
#[ignore = "suite: timing"]
fn nobody_gets_two_leases_while_datagrams_are_lost() {
    let test = "nobody_gets_two_leases_while_datagrams_are_lost";
    let result = in_lab(test, |lab| {
        let duplicates = count_duplicates(lab, false)?;
        ensure!(duplicates == 0, "{duplicates} clients have two leases");
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

// Covers FO-202.
#[test]
#[ignore = "suite: timing"]
fn few_duplicate_leases_while_one_frontend_is_disconnected() {
    let test = "few_duplicate_leases_while_one_frontend_is_disconnected";
    let result = in_lab(test, |lab| {
        let duplicates = count_duplicates(lab, true)?;
        ensure!(
            duplicates <= DISCONNECTED_DUPLICATES_MAX,
            "{duplicates} of {CLIENTS} clients have two leases"
        );
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

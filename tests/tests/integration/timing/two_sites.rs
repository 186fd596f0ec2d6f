//! Two sites, each with a store node and a frontend, and a third store node elsewhere. Service continues indefinitely
//! after the loss of either site (RFC 7031 §4.2).

use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_load::client::Behaviour;
use leasehold_load::{Plan, Run, Target};
use leasehold_tests::cluster::Timeouts;
use leasehold_tests::interop::{Deployment, Setup};
use leasehold_tests::netns::{Lab, Node, Place, Side, in_lab, wait_until};

const TIMEOUT: Duration = Duration::from_secs(30);
const CLIENTS: u32 = 300;

/// Starts new clients, each requesting an address and a prefix.
fn new_clients(lab: &Lab, seed: u64) -> Result<Run> {
    let node = lab.add_client(Place::Direct)?;
    lab.inside(node, || -> Result<Run> {
        let target = Target::Direct {
            interface_index: nix::net::if_::if_nametoindex("eth0")?,
        };
        let behaviour = Behaviour {
            addresses: true,
            prefixes: true,
            rapid_commit: false,
            renew_after: None,
        };
        Ok(Run::start(Plan {
            avalanche: None,
            target,
            clients: CLIENTS,
            behaviour,
            rate_per_sec: Some(100.0),
            renews_when_due: false,
            in_flight: None,
            duration: Duration::from_secs(5),
            cycle: false,
            release_at_end: false,
            grace: Duration::from_secs(20),
            seed,
        })?)
    })?
}

/// Kills one site permanently. The other keeps committing new leases and operator commands, without waiting for
/// autonomy to end.
fn lose_site(lab: &Lab, site: (u8, Side), other: Side) -> Result<()> {
    let mut cluster = Deployment::start_with(
        lab,
        Setup {
            timeouts: Timeouts::Default,
            ..Setup::default()
        },
    )?;
    let before = new_clients(lab, 1)?.join()?.report;
    ensure!(
        before.passed && before.clients_bound == u64::from(CLIENTS),
        "{before}"
    );
    cluster.kill_node(Node::Store(site.0))?;
    cluster.kill_node(Node::Frontend(site.1))?;
    let report = new_clients(lab, 2)?.join()?.report;
    ensure!(
        report.passed && report.clients_bound == u64::from(CLIENTS),
        "{report}"
    );
    wait_until("the store to have all leases", TIMEOUT, || {
        Ok((cluster.active_leases()?.len() >= 4 * usize::try_from(CLIENTS)?).then_some(()))
    })?;
    // The site will not return, so declare it down to reclaim its share of the pools eventually.
    let name = if site.1 == Side::A { "fe-a" } else { "fe-b" };
    cluster.admin(&["frontend", "declare-down", name, "--i-made-sure"])?;
    cluster.wait_serving(&[other])
}

// Covers FO-202.
#[test]
#[ignore = "suite: timing"]
fn either_of_two_sites_can_be_lost_if_a_third_place_has_a_store_node() {
    let test = "either_of_two_sites_can_be_lost_if_a_third_place_has_a_store_node";
    for (site, other) in [((1, Side::A), Side::B), ((2, Side::B), Side::A)] {
        in_lab(test, |lab| lose_site(lab, site, other))
            .unwrap_or_else(|error| panic!("{site:?}: {error:?}"));
    }
}

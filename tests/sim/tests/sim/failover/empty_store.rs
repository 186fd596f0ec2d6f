//! R11: when the files of restarted frontends show that an empty store has replaced their cluster.

use super::{bound_clients, secs};
use leasehold_proto::v1;
use leasehold_sim::disk::Disk;
use leasehold_sim::pair::{Client, Pair, network};
use leasehold_store_core::machine::{Command, OldRows, RestoreOptions};

const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];

type Stop = fn(&mut Pair, &str);

fn stop_cleanly(pair: &mut Pair, name: &str) {
    pair.begin_stop(name);
    pair.advance(secs(1));
    pair.terminate(name);
}

fn cut_power(pair: &mut Pair, name: &str) {
    pair.crash(name);
    pair.disks
        .get_mut(name)
        .expect("the frontend has a disk")
        .lose_power();
}

/// A site that has served clients, and whose frontends have then stopped.
fn stopped_site(stop: Stop) -> Pair {
    let mut pair = Pair::new(network(16, 0));
    for (machine, name) in (1..).zip(FRONTENDS) {
        pair.disks.insert(name.to_owned(), Disk::new(machine));
        pair.start(name);
    }
    pair.advance(secs(4));
    bound_clients(&mut pair, 4);

    for name in FRONTENDS {
        stop(&mut pair, name);
    }
    pair
}

fn start_frontends(pair: &mut Pair) {
    for name in FRONTENDS {
        pair.start(name);
    }
    pair.advance(secs(4));
}

/// Starts an empty store and the frontends, and applies `network` before or after they connect.
fn start_empty(pair: &mut Pair, network: v1::Network, is_network_first: bool) {
    pair.bootstrap_again();
    if is_network_first {
        pair.configure(network);
        start_frontends(pair);
    } else {
        start_frontends(pair);
        pair.configure(network);
        pair.advance(secs(4));
    }
}

fn serves_new_client(pair: &mut Pair) -> bool {
    let response = Client::new(100).obtain(pair, secs(8));
    response.is_some_and(|response| response.lease().is_some())
}

// Covers R11.
#[test]
fn empty_store_assigns_nothing_from_the_pools_in_a_frontends_files() {
    for stop in [stop_cleanly, Pair::crash, cut_power] {
        for is_network_first in [false, true] {
            let mut pair = stopped_site(stop);
            start_empty(&mut pair, network(16, 0), is_network_first);
            assert!(!serves_new_client(&mut pair));

            pair.command(Command::SkipRecovery);
            pair.advance(secs(4));
            assert!(serves_new_client(&mut pair));
        }
    }
}

// Covers R11.
#[test]
fn files_of_one_partner_are_enough() {
    let mut pair = stopped_site(Pair::crash);
    pair.disks.insert("fe-a".to_owned(), Disk::new(3));

    start_empty(&mut pair, network(16, 0), true);
    assert!(!serves_new_client(&mut pair));
}

// Covers R11.
#[test]
fn site_continues_when_the_stores_data_comes_back() {
    let mut pair = stopped_site(stop_cleanly);
    let data = pair.backup();
    start_empty(&mut pair, network(16, 0), false);

    pair.revert(data);
    pair.advance(secs(4));
    assert!(pair.machine.data_loss().is_empty() && serves_new_client(&mut pair));
}

// Covers R11.
#[test]
fn files_from_before_a_new_installation_do_not_count() {
    let mut pair = stopped_site(stop_cleanly);
    for disk in pair.disks.values_mut() {
        disk.installation = "new".to_owned();
    }
    start_empty(&mut pair, network(16, 0), false);
    assert!(pair.machine.data_loss().is_empty() && serves_new_client(&mut pair));

    // The files that the new site has written do.
    for name in FRONTENDS {
        pair.crash(name);
    }
    start_empty(&mut pair, network(16, 0), false);
    assert!(!serves_new_client(&mut pair));
}

// Covers R11.
#[test]
fn files_about_other_pools_do_not_count() {
    let mut renumbered = network(16, 0);
    let pool = &mut renumbered.pools[0];
    pool.first[12] += 1;
    pool.last[12] += 1;

    for is_network_first in [false, true] {
        let mut pair = stopped_site(stop_cleanly);
        start_empty(&mut pair, renumbered.clone(), is_network_first);
        assert!(pair.machine.data_loss().is_empty() && serves_new_client(&mut pair));
    }
}

// Covers R11.
#[test]
fn restore_accounts_for_stopped_frontends_of_an_unknown_cluster() {
    let mut pair = stopped_site(stop_cleanly);
    pair.bootstrap_again();
    pair.configure(network(16, 0));
    for name in FRONTENDS {
        pair.disks.insert(name.to_owned(), Disk::new(3));
    }
    start_frontends(&mut pair);
    for name in FRONTENDS {
        pair.crash(name);
    }

    // The harness names only the first cluster as a predecessor, and the files name the second.
    pair.restore(OldRows(Vec::new()), RestoreOptions::default());
    pair.configure(network(16, 0));
    start_frontends(&mut pair);
    assert!(pair.machine.data_loss().is_empty() && !serves_new_client(&mut pair));
}

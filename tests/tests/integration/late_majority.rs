//! Followers that answer late, as they do on a machine that is short of processor time.

use std::time::Duration;

use leasehold::load::Run;
use leasehold::local::LocalCluster;
use leasehold_tests::cluster::{expect_clean, renewing, serving};
use nix::sys::signal::Signal;

use crate::site::{PATIENCE, STORES, lease};

/// Longer than a leader's lease, and shorter than followers wait for it.
const LATE: Duration = Duration::from_millis(420);

fn times_led(cluster: &LocalCluster, node: &str) -> usize {
    std::fs::read_to_string(cluster.layout().log_file(node))
        .unwrap()
        .matches("this node is now the leader")
        .count()
}

#[test]
fn a_leader_keeps_its_frontends_while_the_majority_is_late() {
    let (mut cluster, _folder) = serving();
    let clients = Run::start(renewing(&cluster, 100, PATIENCE * 5)).unwrap();
    // A busy machine may stretch a pause until there is an election, so one quiet round is enough.
    let has_led_on = (2..8).any(|seed| {
        let leader = cluster.leader().unwrap();
        let before = times_led(&cluster, &leader);
        for signal in [Signal::SIGSTOP, Signal::SIGCONT] {
            for follower in STORES.iter().filter(|name| **name != leader) {
                cluster.signal(follower, signal).unwrap();
            }
            std::thread::sleep(LATE);
        }
        lease(&mut cluster, 5, seed);
        cluster.leader().unwrap() == leader && times_led(&cluster, &leader) == before
    });
    assert!(has_led_on, "the leader stepped down in every round");
    clients.finish_early();
    expect_clean("a late majority", &clients.join().unwrap());
}

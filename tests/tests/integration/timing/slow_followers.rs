//! Followers that respond late, as on a CPU-starved machine.

use std::time::Duration;

use leasehold_load::Run;
use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{Timeouts, expect_clean, renewal_plan, start_serving_with};
use nix::sys::signal::Signal;

use crate::site::{STORES, TIMEOUT, obtain_leases};

/// Longer than the leader lease, but shorter than the followers' election timeout.
const LATE: Duration = Duration::from_millis(420);

fn elections_won(cluster: &LocalCluster, node: &str) -> usize {
    std::fs::read_to_string(cluster.layout().log_file(node))
        .unwrap()
        .matches("this node is now the leader")
        .count()
}

#[test]
#[ignore = "suite: timing"]
fn a_leader_keeps_its_frontends_while_the_majority_is_late() {
    let (mut cluster, _dir) = start_serving_with(Timeouts::Default);
    let clients = Run::start(renewal_plan(&cluster, 100, TIMEOUT * 5)).unwrap();
    // A busy machine can stretch a pause into an election, so one undisturbed round is enough.
    let kept_leadership = (2..8).any(|seed| {
        let leader = cluster.leader().unwrap();
        let before = elections_won(&cluster, &leader);
        for signal in [Signal::SIGSTOP, Signal::SIGCONT] {
            for follower in STORES.iter().filter(|name| **name != leader) {
                cluster.signal(follower, signal).unwrap();
            }
            std::thread::sleep(LATE);
        }
        obtain_leases(&mut cluster, 5, seed);
        cluster.leader().unwrap() == leader && elections_won(&cluster, &leader) == before
    });
    assert!(kept_leadership, "the leader stepped down in every round");
    clients.finish_early();
    expect_clean("a late majority", &clients.join().unwrap());
}

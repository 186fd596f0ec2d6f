//! `kill -9` of store nodes under load.

use leasehold_tests::cluster::{Timeouts, start_serving_with, under_load, wait_for_leases};

use crate::site::STORES;

// Covers FO-212, FO-214, FO-913.
#[test]
fn killing_a_follower_the_leader_or_all_nodes_loses_nothing() {
    let (mut cluster, _dir) = start_serving_with(Timeouts::Default);
    under_load(&mut cluster, "store nodes killed", |cluster, run| {
        let leader = cluster.leader().unwrap();
        let follower = STORES.into_iter().find(|name| *name != leader).unwrap();
        cluster.kill(follower).unwrap();
        wait_for_leases(run, 100);
        cluster.start(follower).unwrap();

        let leader = cluster.leader().unwrap();
        cluster.kill(&leader).unwrap();
        wait_for_leases(run, 100);
        assert_ne!(cluster.leader().unwrap(), leader);
        cluster.start(&leader).unwrap();

        for name in STORES {
            cluster.kill(name).unwrap();
        }
        // FO-911: new leases are assigned during the outage.
        wait_for_leases(run, 100);
        cluster.start_all().unwrap();
    });
}

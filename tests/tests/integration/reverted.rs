//! A store node is started from an older copy of its data while the only up-to-date node is down.

use leasehold_tests::cluster::{expect_all_committed, start_serving};
use leasehold_tests::disasters::Disaster;

use crate::site::{admin, check_contains, obtain_leases, until};

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn frontends_block_the_election_until_the_up_to_date_node_returns() {
    let (mut cluster, _dir) = start_serving();
    Disaster::Reverted.prepare(&mut cluster).unwrap();
    let clients = obtain_leases(&mut cluster, 20, 1);
    Disaster::Reverted.strike(&mut cluster).unwrap();

    let advice = "and start store-1. If that data is lost, run `leasehold recover`";
    until(&mut cluster, "an explanation", |cluster| {
        check_contains(
            std::fs::read_to_string(cluster.layout().log_file("store-2")).unwrap(),
            advice,
        )?;
        [&["status"][..], &["--stale", "status"]]
            .into_iter()
            .try_for_each(|args| {
                let output = admin(cluster, args);
                check_contains(
                    String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
                    advice,
                )
            })
    });

    cluster.start("store-1").unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let later = obtain_leases(&mut cluster, 20, 2);
    expect_all_committed(&mut cluster, &[&clients, &later]);
}

//! Restores a backup after losing every machine, so that no frontend can confirm its leases.

use std::fs;

use leasehold_tests::cluster::{active_leases, start_serving};

use crate::site::{STORES, admin, admin_json, check_contains, obtain_leases, until};

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn clients_that_solicit_after_a_restore_do_not_get_their_old_addresses() {
    let (mut cluster, dir) = start_serving();
    obtain_leases(&mut cluster, 20, 3);
    let before = active_leases(&mut cluster);
    let path = dir.path().join("stale.backup");
    let file = path.to_str().unwrap();
    admin_json(&cluster, &["backup", file]);
    for name in STORES.into_iter().chain(["fe-a", "fe-b"]) {
        cluster.kill(name).unwrap();
    }
    for name in STORES {
        fs::remove_dir_all(cluster.layout().data_dir(name)).unwrap();
        cluster
            .start_with(name, &["--restore", file, "--same-network"])
            .unwrap();
    }
    cluster.start("fe-a").unwrap();
    cluster.start("fe-b").unwrap();
    until(&mut cluster, "service", |cluster| {
        check_contains(
            String::from_utf8_lossy(&admin(cluster, &["status"]).stdout).into(),
            "NORMAL",
        )
    });
    assert_eq!(
        admin_json(&cluster, &["leases"])[0]["unconfirmed"],
        "awaiting-renewal"
    );
    let returned = obtain_leases(&mut cluster, 20, 3);
    assert!(
        returned
            .held
            .iter()
            .all(|held| !before.contains_key(&held.prefix))
    );
    assert_eq!(
        admin_json(&cluster, &["status"])["unconfirmed_leases"],
        before.len()
    );
}

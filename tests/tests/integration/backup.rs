//! Takes a backup under load, and restores from it after losing every machine.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use leasehold_load::Run;
use leasehold_tests::cluster::{
    active_leases, expect_clean, renewal_plan, start_serving, wait_for_renewals,
};

use crate::site::{
    STORES, TIMEOUT, admin, admin_json, check_contains, obtain_leases, start_restoring, until,
};

#[test]
#[ignore = "suite: system"]
fn fo_907_restored_backup_has_all_committed_leases_and_clients_keep_renewing() {
    let (mut cluster, dir) = start_serving();
    let renewers = Run::start(renewal_plan(&cluster, 100, Duration::from_secs(300))).unwrap();
    until(&mut cluster, "the leases of the renewing clients", |_| {
        let assigned = renewers.snapshot().leases_given;
        if assigned >= 100 {
            Ok(())
        } else {
            Err(format!("{assigned} assigned"))
        }
    });
    wait_for_renewals(&renewers, 100);
    obtain_leases(&mut cluster, 3000, 3);

    // Each renewing client has an address and a prefix.
    let expected: usize = 2 * 100 + 3000;
    let before = cluster.wait_until("all leases in the store", TIMEOUT, |cluster| {
        let leases = active_leases(cluster);
        if leases.len() == expected {
            Ok(Some(leases))
        } else {
            Err(format!("{} leases", leases.len()))
        }
    });
    let before = before.unwrap();
    let path = dir.path().join("monday.backup");
    let file = path.to_str().unwrap();
    let written = admin_json(&cluster, &["backup", file]);
    assert_eq!(written["lease_records"], before.len());
    assert_eq!(
        fs::metadata(file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    assert_eq!(admin_json(&cluster, &["backup", "--check", file]), written);
    let truncated = dir.path().join("cut");
    fs::write(&truncated, &fs::read(file).unwrap()[..300_000]).unwrap();
    assert_eq!(
        admin(
            &cluster,
            &["backup", "--check", truncated.to_str().unwrap()]
        )
        .status
        .code(),
        Some(1)
    );

    for name in STORES.into_iter().chain(["fe-a", "fe-b"]) {
        cluster.kill(name).unwrap();
    }
    for name in STORES {
        fs::remove_dir_all(cluster.layout().data_dir(name)).unwrap();
        start_restoring(&mut cluster, name, &path);
    }
    cluster.start("fe-a").unwrap();
    cluster.start("fe-b").unwrap();
    until(&mut cluster, "the restored cluster", |cluster| {
        check_contains(
            String::from_utf8_lossy(&admin(cluster, &["status", "--check"]).stdout).into(),
            "on hold after a restore",
        )
    });
    until(&mut cluster, "service", |cluster| {
        check_contains(admin_json(cluster, &["status"]).to_string(), "\"NORMAL\"")
    });
    assert_eq!(active_leases(&mut cluster), before);
    wait_for_renewals(&renewers, 200);
    renewers.finish_early();
    let renewers = renewers.join().unwrap();
    expect_clean("known clients", &renewers);
}

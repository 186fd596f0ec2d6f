//! `hosts import --sync`.

use leasehold_load::local::LocalCluster;
use serde_json::Value;

use crate::http::site::Site;
use crate::site::{TIMEOUT, admin, admin_json, check_contains, obtain_leases};

fn file(numbers: &[u8]) -> String {
    let rows = numbers
        .iter()
        .map(|number| format!("h{number},02:00:00:00:00:0{number},2001:db8:1::{number}\n"));
    format!("name,mac,addresses\n{}", rows.collect::<String>())
}

/// Returns the JSON report, or the text of a failure.
fn sync(cluster: &LocalCluster, text: &str, args: &[&str]) -> Result<Value, String> {
    let path = cluster.layout().dir().join("hosts.csv");
    std::fs::write(&path, text).unwrap();
    let output = admin(
        cluster,
        &[&["hosts", "import", path.to_str().unwrap(), "--sync"], args].concat(),
    );
    if output.status.success() {
        Ok(serde_json::from_slice(&output.stdout).unwrap())
    } else {
        Err(String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }
}

fn names(cluster: &LocalCluster) -> String {
    let hosts = admin_json(cluster, &["hosts"]);
    Vec::from_iter(
        hosts["hosts"]
            .as_array()
            .unwrap()
            .iter()
            .map(|host| host["name"].as_str().unwrap()),
    )
    .join(" ")
}

#[test]
fn a_source_removes_only_its_own_absent_hosts() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    admin_json(
        cluster,
        &["hosts", "add", "h9", "--mac", "02:00:00:00:00:09"],
    );
    sync(cluster, &file(&[8]), &["other"]).unwrap();
    assert_eq!(
        sync(cluster, &file(&[1, 2, 3]), &["netbox"]).unwrap()["added"],
        3
    );
    sync(cluster, &file(&[1]), &["netbox", "--dry-run"]).unwrap();
    for broken in [
        String::new(),
        file(&[]),
        "[]".to_owned(),
        file(&[1]) + "h2,not a mac,\n",
    ] {
        sync(cluster, &broken, &["netbox"]).unwrap_err();
    }
    check_contains(
        sync(cluster, &file(&[1, 2, 3, 8, 9]), &["netbox"]).unwrap_err(),
        "--adopt",
    )
    .unwrap();
    assert_eq!(names(cluster), "h1 h2 h3 h8 h9");

    // A renamed row takes over the address of the host that it replaces.
    let report = sync(cluster, &file(&[1, 2]).replace("h2", "new"), &["netbox"]).unwrap();
    assert_eq!([&report["added"], &report["removed"]], [1, 2]);
    assert_eq!(names(cluster), "h1 h8 h9 new");

    let operator = site.client("operator");
    let report = operator
        .send(
            "POST",
            "/v1/hosts?sync=netbox&adopt=true",
            "text/csv",
            file(&[9]),
        )
        .expect(200);
    assert_eq!([&report["updated"], &report["removed"]], [1, 2]);
    assert_eq!(
        operator.get("/v1/hosts/h9").expect(200)["inventory"],
        "netbox"
    );
    assert_eq!(names(cluster), "h8 h9");
}

#[test]
fn a_removal_obeys_the_lease_loss_guard() {
    let Site { cluster, .. } = &mut Site::start_with(1, |_| {});
    let held = obtain_leases(cluster, 1, 1).held.swap_remove(0);
    let duid: String = held.duid.iter().map(|byte| format!("{byte:02x}")).collect();
    sync(
        cluster,
        &format!("name,duid,addresses\nbusy,{duid},2001:db8:1::77\n"),
        &["netbox"],
    )
    .unwrap();
    let has_it = |cluster: &mut LocalCluster| {
        let held = obtain_leases(cluster, 1, 1).held;
        Ok(held
            .iter()
            .any(|held| held.prefix.ip().to_string() == "2001:db8:1::77")
            .then_some(()))
    };
    cluster
        .wait_until("the fixed lease", TIMEOUT, has_it)
        .unwrap();
    check_contains(
        sync(cluster, &file(&[1]), &["netbox", "--refuse-lease-loss"]).unwrap_err(),
        "busy",
    )
    .unwrap();
    check_contains(names(cluster), "busy").unwrap();
    sync(cluster, &file(&[1]), &["netbox", "--allow-lease-loss"]).unwrap();
    assert_eq!(names(cluster), "h1");
}

//! A site creates a cluster once, and after that only on request.

use std::fs;

use super::site::{Site, until};

const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];
const WAITING: &str = "has found no cluster to join";

fn lose_disks(site: &mut Site) {
    for name in STORES {
        site.kill(name);
        fs::remove_dir_all(site.path(&format!("{name}.data"))).unwrap();
    }
}

fn expect_incarnation(site: &Site, expected: u64) {
    until("the incarnation", || {
        let status = site.try_admin(&["status"])?;
        if status["incarnation"] == expected {
            Ok(())
        } else {
            Err(status.to_string())
        }
    });
}

#[test]
fn lone_node_waits_after_losing_its_disk() {
    let mut site = Site::single();
    let marker = site.path("admin.first-start");
    assert!(!marker.exists() && !site.path("data/replaced-1").exists());
    // A copy of the site from before the first start is harmless while the cluster exists.
    fs::write(&marker, "").unwrap();
    assert_eq!(site.admin_json(&["status"])["network_version"], 1);
    assert!(!marker.exists());

    site.kill("store-1");
    fs::remove_dir_all(site.path("data")).unwrap();
    site.start("store-1", &[]);
    site.wait_logged("store-1", WAITING);
    let network = site.path("network.toml");
    site.expect_refusal(
        &["network", "apply", network.to_str().unwrap()],
        4,
        "leasehold recover",
    );
}

#[test]
fn node_with_a_hand_written_file_creates_only_one_cluster() {
    let mut site = Site::init();
    site.write_store("alone", &[]);
    site.write_profile(&["alone"]);
    site.start("alone", &[]);
    expect_incarnation(&site, 1);
    site.stop("alone");

    fs::remove_dir_all(site.path("alone.data")).unwrap();
    site.start("alone", &[]);
    site.wait_logged("alone", WAITING);

    site.admin_json(&["recover", "--new-cluster", "--yes"]);
    site.expect_members(&["alone"]);
}

#[test]
fn export_is_restored_only_by_all_nodes_together_and_only_once() {
    let mut site = Site::init();
    site.write_initial_stores(&STORES);
    for name in STORES {
        site.start(name, &[]);
    }
    expect_incarnation(&site, 1);
    site.expect_members(&STORES);
    let backup = site.path("site.backup");
    let restore = ["--restore", backup.to_str().unwrap()];
    site.admin_json(&["backup", restore[1]]);

    lose_disks(&mut site);
    site.start("store-1", &restore);
    site.start("store-2", &restore);
    site.start("store-3", &[]);
    site.wait_logged("store-1", "may only join an existing cluster");
    site.kill("store-3");
    site.start("store-3", &[restore[0], restore[1], "--without-waiting"]);
    site.wait_logged(
        "store-1",
        "--without-waiting. Start all nodes with the same export and options",
    );
    site.kill("store-3");
    site.start("store-3", &restore);
    expect_incarnation(&site, 2);

    lose_disks(&mut site);
    for name in STORES {
        site.start(name, &restore);
        site.wait_logged(name, "has already been restored");
    }
}

#[test]
#[ignore = "suite: failures"]
fn a_new_site_starts_by_itself_once_and_only_in_time() {
    let mut site = Site::init();
    // As if the profile had been copied.
    let marker = site.path("admin.first-start");
    let hidden = site.path("hidden");
    fs::rename(&marker, &hidden).unwrap();
    site.start("store-1", &[]);
    expect_incarnation(&site, 1);
    until("the node's marker", || {
        fs::metadata(site.path("store/bootstrapped"))
            .map(drop)
            .map_err(|e| e.to_string())
    });

    // Neither the node nor the unused marker creates a second cluster.
    site.kill("store-1");
    fs::remove_dir_all(site.path("data")).unwrap();
    fs::rename(&hidden, &marker).unwrap();
    site.start("store-1", &[]);
    site.wait_logged("store-1", WAITING);
    site.expect_refusal(&["status"], 4, "leasehold recover");

    let mut late = Site::init();
    let text = fs::read_to_string(late.path("store-1.toml")).unwrap();
    fs::write(
        late.path("store-1.toml"),
        text.replace("bootstrap_until = \"2", "bootstrap_until = \"1"),
    )
    .unwrap();
    late.start("store-1", &[]);
    late.wait_logged("store-1", WAITING);
    let marker = late.path("admin.first-start");
    let text = fs::read_to_string(&marker).unwrap();
    fs::write(&marker, text.replace("Valid until 2", "Valid until 1")).unwrap();
    late.expect_refusal(&["status"], 4, "leasehold recover");
    fs::write(&marker, text).unwrap();
    expect_incarnation(&late, 1);
}

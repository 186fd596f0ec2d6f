//! Adds, replaces, moves and removes store nodes and frontends, with one command each, while clients renew.
//!
//! `LEASEHOLD_MEMBERSHIP_RATE` sets the renewals per second.

mod access;
mod bootstrap;
mod clients;
mod clocks;
mod joining;
mod replacing;
mod rotation;
mod shared_settings;
mod site;
mod two_machines;
mod witness;

use std::fs;
use std::net::{Ipv6Addr, TcpListener};

use site::Site;

const REMOVED: &str = "this node was removed from the store";

#[test]
#[ignore = "suite: system"]
fn one_node_grows_to_three_and_five_shrinks_to_three_and_is_restarted_node_by_node() {
    Site::single().under_load("1, 3, 5, 3 nodes and a rolling restart", |site| {
        site.add("store-2");
        site.add("store-3");
        site.expect_members(&["store-1", "store-2", "store-3"]);
        // The new nodes list only store-1, and must accept another leader.
        site.admin_json(&["nodes", "lead", "store-3"]);
        site.add("store-4");
        site.add("store-5");
        site.expect_members(&["store-1", "store-2", "store-3", "store-4", "store-5"]);

        site.admin_json(&["nodes", "remove", "store-4"]);
        // Remove the leader, the only node listed in the frontend's file and the admin profile.
        site.admin_json(&["nodes", "lead", "store-1"]);
        site.admin_json(&["nodes", "remove", "store-1"]);
        site.refuses("status -c admin.toml", "revoked");
        let remaining = ["store-2", "store-3", "store-5"];
        site.write_profile(&remaining);
        for name in ["store-4", "store-1"] {
            assert_eq!(site.wait_exit(name), Some(1));
            site.wait_logged(name, REMOVED);
        }
        for name in remaining {
            site.restart(name);
        }
        site.expect_members(&remaining);
        site.expect_event("store-5", "added as a learner");
        site.expect_event("store-5", "votes");
        site.expect_event("store-3", "is asked to lead");
        site.expect_event("store-1", "removed from the store");
    });
}

#[test]
#[ignore = "suite: failures"]
fn lost_nodes_are_replaced_under_the_same_or_another_name_and_a_node_moves() {
    Site::three_nodes().under_load("replacing and moving", |site| {
        // store-1's file lists only itself. With an empty disk, it must not bootstrap a second cluster.
        site.admin_json(&["nodes", "lead", "store-2"]);
        site.kill("store-1");
        fs::remove_dir_all(site.path("data")).unwrap();
        site.start("store-1", &[]);
        site.wait_logged("store-1", "the store node is up");
        site.write_profile(&["store-2", "store-3"]);
        site.admin_json(&["nodes", "replace", "store-1", &site.address("store-1")]);
        site.expect_members(&["store-1", "store-2", "store-3"]);

        // The leader's machine is lost. Its successor has the same name and another address.
        site.kill("store-2");
        fs::remove_dir_all(site.path("store-2.data")).unwrap();
        let address = site.write_store("store-2", &["store-3"]);
        site.start("store-2", &[]);
        site.wait_logged("store-2", "the store node is up");
        site.admin_json(&["nodes", "replace", "store-2", &address]);
        site.expect_members(&["store-1", "store-2", "store-3"]);

        let address = site.start_new("store-4", &["store-2"]);
        let replace = ["nodes", "replace", "store-3", &address, "--with", "store-4"];
        site.expect_refusal(&replace, 5, "cannot replace store-3 while it is running");
        site.write_profile(&["store-1", "store-2"]);
        site.kill("store-3");
        let with_voter = [
            "nodes",
            "replace",
            "store-3",
            &site.address("store-2"),
            "--with",
            "store-2",
        ];
        site.expect_refusal(&with_voter, 5, "store-2 is already a voter");
        assert_eq!(site.admin_json(&replace)["changed"], true);
        assert_eq!(site.admin_json(&replace)["changed"], false);
        site.expect_event("store-3", "replaced by store-4");
        site.start("store-3", &[]);

        // store-4 has the old address of store-2 in its file.
        site.kill("store-2");
        let address = site.write_store("store-2", &["store-1"]);
        site.start("store-2", &[]);
        site.wait_logged("store-2", "the store node is up");
        assert_eq!(
            site.admin_json(&["nodes", "move", "store-2", &address])["changed"],
            true
        );
        site.expect_event("store-2", &format!("moved to {address}"));
        site.restart("store-4");
        site.admin_json(&["nodes", "lead", "store-4"]);
        assert_eq!(site.list(&["nodes"])[1]["address"], address.as_str());

        assert_eq!(
            site.wait_exit("store-3"),
            Some(1),
            "the replaced node must exit"
        );
        site.wait_logged("store-3", REMOVED);
        site.expect_members(&["store-1", "store-2", "store-4"]);
    });
}

#[test]
#[ignore = "suite: failures"]
fn changes_that_risk_quorum_or_data_are_refused_cleanly() {
    let mut site = Site::single();
    site.expect_refusal(
        &["nodes", "remove", "store-1"],
        5,
        "store-1 is the only voter",
    );
    site.expect_refusal(
        &["nodes", "remove", "store-9"],
        1,
        "unknown store node `store-9`",
    );
    site.expect_refusal(
        &["nodes", "add", "Store 2", &site.address("store-1")],
        5,
        "node name",
    );
    let alone = site.write_store("alone", &[]);
    site.start("alone", &[]);
    let second = site.start_new("store-2", &["store-1"]);
    let silent = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).unwrap();
    for wrong in [
        &silent.local_addr().unwrap().to_string(),
        &site.address("store-1"),
    ] {
        site.expect_refusal(
            &["nodes", "add", "store-2", wrong],
            5,
            "store-1 cannot reach store-2",
        );
    }
    site.wait_logged("alone", "cluster bootstrapped");
    site.expect_refusal(
        &["nodes", "add", "alone", &alone],
        5,
        "belongs to another cluster",
    );
    site.expect_members(&["store-1"]);

    // A single node has no peer to recover its data from.
    site.kill("alone");
    fs::write(site.path("alone.data/log/CURRENT"), "damaged").unwrap();
    site.start("alone", &["--rejoin"]);
    assert_eq!(site.wait_exit("alone"), Some(1));
    site.wait_logged("alone", "--rejoin made no changes");
    assert!(!site.path("alone.data/damaged-1").exists());

    let add_learner = ["nodes", "add", "store-2", &second, "--learner"];
    assert_eq!(site.admin_json(&add_learner)["changed"], true);
    assert_eq!(site.admin_json(&add_learner)["changed"], false);
    site.wait_logged("store-2", "remains a learner until");
    site.expect_members(&["store-1", "store-2?"]);
    site.expect_refusal(
        &["nodes", "remove", "store-1"],
        5,
        "store-1 is the only voter",
    );
    site.expect_refusal(&["nodes", "lead", "store-2"], 5, "is a learner");
    assert!(
        site.admin_json(&["nodes", "promote", "store-2"])["warnings"]
            .to_string()
            .contains("two voters")
    );

    // store-3 lists store-2 and is the leader. That must not readmit store-2 after its removal.
    let third = site.start_new("store-3", &["store-1", "store-2"]);
    site.admin_json(&["nodes", "add", "store-3", &third]);
    site.admin_json(&["nodes", "lead", "store-3"]);
    let prompt = site.decline(&["nodes", "remove", "store-3"]);
    assert!(
        prompt.contains("store-3 will transfer leadership") && prompt.contains("[y/N]"),
        "{prompt}"
    );
    site.kill("store-2");
    site.expect_refusal(&["nodes", "remove", "store-1"], 5, "would lose quorum");
    assert_eq!(
        site.admin_json(&["nodes", "remove", "store-2"])["changed"],
        true
    );
    assert_eq!(
        site.admin_json(&["nodes", "remove", "store-2"])["changed"],
        false
    );
    site.start("store-2", &[]);
    assert_eq!(site.wait_exit("store-2"), Some(1));
    site.wait_logged("store-2", "its certificate is revoked");

    site.run("certs renew --dir authority authority/store-store-2.pem");
    for _ in ["it learns of it", "it remembers"] {
        site.start("store-2", &[]);
        assert_eq!(site.wait_exit("store-2"), Some(1));
        site.wait_logged("store-2", REMOVED);
    }
    site.start("store-2", &["--rejoin"]);
    site.wait_logged(
        "store-2",
        "was removed from the store; to add it, run `leasehold nodes add",
    );
    site.expect_members(&["store-1", "store-3"]);
    site.admin_json(&["nodes", "add", "store-2", &second]);
    site.expect_members(&["store-1", "store-2", "store-3"]);
}

#[test]
fn a_frontend_is_added_and_the_first_one_retired() {
    Site::single().under_load("adding and retiring a frontend", |site| {
        let retire = ["frontend", "retire", "fe-a"];
        site.expect_refusal(&retire, 5, "fe-a is the only frontend of relationship main");
        site.expect_refusal(
            &["frontend", "retire", "fe-x"],
            5,
            "there is no frontend `fe-x`",
        );
        assert_eq!(
            site.admin_json(&["frontend", "add", "fe-b"])["changed"],
            true
        );
        assert_eq!(
            site.admin_json(&["frontend", "add", "fe-b"])["changed"],
            false
        );
        site.admin_json(&["frontend", "drain", "fe-b"]);
        site.admin_json(&["frontend", "add", "fe-b", "--if-missing"]);
        assert_eq!(
            site.admin_json(&["frontend", "add", "fe-b"])["changed"],
            true
        );
        site.expect_refusal(
            &["frontend", "add", "fe-c", "--relationship", "main"],
            5,
            "already has two frontends",
        );
        site.expect_refusal(&retire, 5, "link lan would have no server");
        assert_eq!(site.list(&["frontends"])[0]["draining"], false);

        site.write_second_frontend();
        site.start("fe-b", &[]);
        site.wait_serving("fe-b");
        assert_eq!(site.admin_json(&retire)["changed"], true);
        assert_eq!(site.admin_json(&retire)["changed"], false);
        let first = &site.list(&["frontends"])[0];
        assert!(
            first["ranges_granted"] == 0 && first["ranges_closed"] == 0,
            "{first}"
        );
        site.kill("fe-a");
        assert_eq!(
            site.admin_json(&["status"])["relationships"][0]["primary"],
            "fe-b"
        );
    });
}

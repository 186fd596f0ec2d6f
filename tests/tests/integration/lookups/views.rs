//! How commands and the HTTP API present answers, and links that depend on them.

use std::process::Command;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::binary;
use serde_json::json;

use super::http::{expect_output, network, start, switch_to};
use super::router::Router;
use crate::resources::ok;
use crate::site::{admin_json, check_contains, until};

const PREFIX: &str = "2001:db8:aa00:100::/56";

#[test]
fn answers_are_shown_by_line_or_mac_address() {
    let (mut site, system) = start("", "identify_by = 'interface_id'");
    let api = site.client("viewer");
    let cluster = &mut site.cluster;
    let [on_line, without_line, rival] = [1, 2, 3].map(Router::new);
    system.set(&on_line.duid(), 200, json!({ "prefixes": [PREFIX] }));
    system.set(&rival.duid(), 200, json!({ "prefixes": [PREFIX] }));
    system.set(&without_line.duid(), 200, "{}");
    let on_line = on_line.on_line("olt/1").bound(cluster);
    without_line.bound(cluster);
    admin_json(
        cluster,
        &[
            "hosts",
            "add",
            "printer",
            "--duid",
            "00030001aa",
            "--address",
            "2001:db8:1::9",
        ],
    );

    assert!(rival.on_line("olt/3").is_ignored(cluster));
    for client in [
        "02:00:00:00:00:03 (line olt/3)",
        "02:00:00:00:00:01 (line olt/1)",
    ] {
        expect_output(cluster, &["status", "--check"], client);
    }

    let table = ok(cluster, "hosts");
    let names = Vec::from_iter(
        table
            .lines()
            .filter_map(|row| row.split_whitespace().next()),
    );
    assert_eq!(names[1..4], ["printer", "02:00:00:00:00:02", "olt/1"]);

    let client = json!({
        "label": "olt/1", "duid": on_line.duid(), "mac": "02:00:00:00:00:01",
        "interface_id": "olt/1", "remote_id": null, "subscriber_id": null,
    });
    assert_eq!(
        admin_json(cluster, &["host", "show", "olt/1"])["client"],
        client
    );

    for (source, count) in [("lookup", 2), ("file,store", 1), ("file", 0)] {
        let listed = admin_json(cluster, &["hosts", "list", "--source", source]);
        let page = api.get(&format!("/v1/hosts?source={source}")).expect(200);
        assert_eq!(listed["hosts"].as_array().unwrap().len(), count);
        assert_eq!(page["items"].as_array().unwrap().len(), count);
    }
    api.get("/v1/hosts?source=radius").expect(400);

    for line in ["hosts", "leases", "status", "find olt/1"] {
        let text = ok(cluster, line);
        assert!(!text.contains("lookup-"), "{text}");
    }
}

#[test]
fn frontend_status_says_that_new_clients_need_the_store() {
    let (mut site, _system) = start("", "lookup_fallback = 'guests'");
    let cluster = &mut site.cluster;
    let status = |cluster: &LocalCluster| {
        let output = Command::new(binary())
            .args(["frontend-status", "--socket"])
            .arg(cluster.layout().status_socket("fe-a"))
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    until(cluster, "a reserve", |cluster| {
        check_contains(status(cluster), "from 2 of 2 pools")
    });

    switch_to(cluster, &network(""));
    cluster.kill("store-1").unwrap();
    for text in [
        "disconnected",
        "cannot be served on link lan",
        "needs lookup",
    ] {
        until(cluster, text, |cluster| {
            check_contains(status(cluster), text)
        });
    }
    assert!(!status(cluster).contains("can be served"));
}

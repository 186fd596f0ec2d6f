//! Changed and removed hosts can be brought back from the audit log.

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::NETWORK;
use serde_json::{Value, json};

use super::{export, import, sync};
use crate::http::site::Site;
use crate::site::{admin, admin_json};

const DEFINITION: &str = "
[[option]]
name = 'acs_url'
enterprise = 3561
code = 1
type = 'string'
";

fn last_record(cluster: &LocalCluster) -> Value {
    admin_json(cluster, &["audit", "--last", "1"])[0].take()
}

#[test]
fn every_kind_of_change_can_be_undone() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    let file = cluster.layout().dir().join("defined.toml");
    std::fs::write(&file, format!("{NETWORK}{DEFINITION}")).unwrap();
    admin_json(cluster, &["network", "apply", file.to_str().unwrap()]);

    let operator = site.client("operator");
    let path = "/v1/hosts/router";
    let router = json!({
        "macs": ["02:00:00:00:00:07", "02:00:00:00:00:08"], "link": "lan", "addresses": ["::53"],
        "prefixes": ["fd00:1::/56"], "description": "Order 4711",
        "options": { "sol_max_rt": 3600, "vendor_options": { "3561": { "acs_url": "https://acs.example/" } } },
    });
    operator.put(path, &router).expect(200);
    let original = export(cluster, &[]);
    assert_eq!(last_record(cluster)["previous_hosts"], json!([]));

    let other = json!({ "duid": "000901", "hostname": "other" });
    let if_unchanged = || operator.header("If-Match", operator.get(path).header("etag").unwrap());
    let changes: [&dyn Fn() -> Value; 6] = [
        &|| admin_json(cluster, &["hosts", "remove", "router"]),
        &|| {
            admin_json(
                cluster,
                &["hosts", "add", "router", "--replace", "--duid", "000901"],
            )
        },
        &|| import(cluster, "name,duid,description\nrouter,000901,\n", &[]).unwrap(),
        &|| operator.put(path, &other).expect(200),
        &|| if_unchanged().put(path, &other).expect(200),
        &|| if_unchanged().delete(path).expect(200),
    ];
    for change in changes {
        change();
        let record = last_record(cluster);
        assert_eq!(record["previous_hosts"][0]["description"], "Order 4711");
        assert_eq!(
            export(cluster, &["--before", &record["number"].to_string()]),
            original
        );

        import(cluster, &record.to_string(), &[]).unwrap();
        assert_eq!(export(cluster, &[]), original);
    }

    // Requests that change nothing record no hosts.
    import(cluster, &original, &[]).unwrap();
    assert_eq!(last_record(cluster)["previous_hosts"], json!([]));
    let refused = admin(cluster, &["hosts", "add", "router", "--duid", "000901"]);
    assert_eq!(refused.status.code(), Some(5));
    assert_eq!(last_record(cluster)["previous_hosts"], json!([]));

    for client in [&operator, &site.client("viewer")] {
        client.get("/v1/audit?all_hosts=true").expect(403);
    }
    let log = std::fs::read_to_string(cluster.layout().log_file("store-1")).unwrap();
    assert!(!log.contains("Order 4711"));
}

#[test]
fn a_large_sync_can_be_undone_after_a_crash() {
    let mut site = Site::start_with(1, |_| {});
    let table = |count: u32, description: &str| {
        let rows =
            (1..=count).map(|n| format!("h{n},{n:012x},2001:db8:1::9:{n:x},{description}\n"));
        format!(
            "name,mac,addresses,description\n{}",
            String::from_iter(rows)
        )
    };
    // These hosts do not fit in one page of the audit log.
    sync(&site.cluster, &table(2500, &"x".repeat(600)), &["ipam"]).unwrap();
    let original = export(&site.cluster, &[]);
    let first = last_record(&site.cluster)["number"].as_u64().unwrap() + 1;

    sync(
        &site.cluster,
        &table(1200, "second"),
        &["ipam", "--confirm-removals", "1300"],
    )
    .unwrap();
    sync(&site.cluster, &table(1200, "third"), &["ipam"]).unwrap();
    let last = last_record(&site.cluster);
    assert_eq!(last["record"]["previous_host_count"], 200);
    assert_eq!(last["previous_hosts"], Value::Null);

    let page = format!("/v1/audit?all_hosts=true&after={}", first - 1);
    let page = site.client("admin").get(&page).expect(200);
    assert!(page["items"][0]["previous_hosts"].is_array() && page["next_cursor"].is_string());

    site.cluster.kill("store-1").unwrap();
    site.cluster.start_all().unwrap();
    site.cluster.leader().unwrap();
    let cluster = &site.cluster;
    let shown = admin_json(cluster, &["audit", "show", &last["number"].to_string()]);
    assert_eq!(shown["previous_hosts"][199]["description"], "second");
    let listed = admin_json(cluster, &["audit", "--all-hosts"]);
    assert!(listed.as_array().unwrap().contains(&shown));

    let previous = export(
        cluster,
        &["--before", &format!("{first}-{}", last["number"])],
    );
    let report = import(cluster, &previous, &[]).unwrap();
    assert_eq!([&report["added"], &report["changed"]], [1300, 1200]);
    assert_eq!(export(cluster, &[]), original);

    for records in ["1", "99999"] {
        let output = admin(cluster, &["hosts", "export", "--before", records]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
    }
}

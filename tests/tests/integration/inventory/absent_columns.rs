//! A field without a column is kept, and an empty cell clears it.

use leasehold_tests::cluster::NETWORK;
use serde_json::{Value, json};

use super::{export, import, names, sync};
use crate::http::site::Site;
use crate::site::admin_json;

const FULL: &str = r#"name,mac,iaid,addresses,prefixes,hostname,valid_lifetime,description,options
router,02:00:00:00:00:07,7,2001:db8:1::2,fd00:1::/56,router,1d,Order 4711,"dns_servers = ['2001:db8::54'], sol_max_rt = 3600"
"#;

fn show(site: &Site, name: &str) -> Value {
    let mut host = admin_json(&site.cluster, &["hosts", "show", name]);
    host["state"].take();
    host
}

fn with(host: &Value, changes: &Value) -> Value {
    let mut host = host.clone();
    for (key, value) in changes.as_object().unwrap() {
        host[key] = value.clone();
    }
    host
}

#[test]
fn a_row_changes_only_the_fields_that_it_has_cells_for() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    let operator = site.client("operator");
    import(cluster, FULL, &[]).unwrap();
    let full = show(&site, "router");
    let exported = export(cluster, &[]);
    let listed = admin_json(cluster, &["hosts"]).to_string();

    let moved = json!({ "addresses": ["2001:db8:1::3"] });
    let cases = [
        (
            "name,mac,address\nrouter,020000000007,2001:db8:1::3\n",
            moved.clone(),
        ),
        (
            "name,mac,address,description\nrouter,020000000007,2001:db8:1::3\n",
            moved.clone(),
        ),
        (
            "name,mac,prefix\nrouter,020000000007,fd00:2::/56\n",
            json!({ "prefixes": ["fd00:2::/56"] }),
        ),
        (
            "name,mac,prefixes,options,iaid\nrouter,020000000007,,,\n",
            json!({ "prefixes": [], "options": null, "iaid": null }),
        ),
        (
            "name,duid\nrouter,00030001020000000007\n",
            json!({ "macs": [], "duid": "00:03:00:01:02:00:00:00:00:07" }),
        ),
        (
            "name,interface_id\nrouter,p7\n",
            json!({ "interface_id": "p7" }),
        ),
        (
            "Name;MAC Address;Description\nrouter;020000000007;new\n",
            json!({ "description": "new" }),
        ),
        (
            r#"[{"name": "router", "mac": "020000000007", "addresses": "2001:db8:1::3"}]"#,
            moved.clone(),
        ),
        (
            r#"{"name": "router", "mac": "020000000007", "macs": [], "prefixes": [], "hostname": null, "description": ""}"#,
            json!({ "prefixes": [], "hostname": null, "description": null }),
        ),
        (
            "ip address,ip state,hostname,mac\n2001:db8:1::3,Used,router,020000000007\n",
            moved.clone(),
        ),
        (
            "IP Address,Status,DNS Name,cf_mac\n2001:db8:1::3/64,Active,router,020000000007\n",
            moved,
        ),
        (
            "IPAddress,Prefix,ClientDuid,Iaid,Name\n2001:db8:1::2,2001:db8:1::,00030001020000000007,7,router\n",
            json!({ "macs": [], "duid": "00:03:00:01:02:00:00:00:00:07" }),
        ),
        (
            "header-ipv6fixedaddress,ip_address,mac_address,name,domain_name_servers\n\
             ipv6fixedaddress,2001:db8:1::2,020000000007,router,2001:db8::55\n",
            json!({ "options": { "dns_servers": ["2001:db8::55"], "sol_max_rt": 3600 } }),
        ),
    ];

    for (text, changes) in cases {
        let expected = with(&full, &changes);
        import(cluster, text, &[]).unwrap();
        assert_eq!(show(&site, "router"), expected, "{text}");

        // Exports and listings have every column, so they also clear what was added.
        import(cluster, &exported, &[]).unwrap();
        assert_eq!(show(&site, "router"), full, "{text}");

        operator
            .send("POST", "/v1/hosts", "text/csv", text)
            .expect(200);
        assert_eq!(show(&site, "router"), expected, "{text}");
        import(cluster, &listed, &[]).unwrap();
        assert_eq!(show(&site, "router"), full, "{text}");
        assert_eq!(names(cluster), "router");
    }
}

#[test]
fn a_sync_keeps_fields_without_a_column_even_when_it_renames() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    import(cluster, FULL, &[]).unwrap();
    let full = with(&show(&site, "router"), &json!({ "inventory": "ipam" }));

    let short = "name,mac\nrouter,020000000007\n";
    sync(cluster, short, &["ipam", "--adopt"]).unwrap();
    assert_eq!(show(&site, "router"), full);
    assert_eq!(sync(cluster, short, &["ipam"]).unwrap()["unchanged"], 1);

    sync(cluster, &short.replace("router", "gateway"), &["ipam"]).unwrap();
    assert_eq!(names(cluster), "gateway");
    assert_eq!(
        show(&site, "gateway"),
        with(&full, &json!({ "name": "gateway" }))
    );

    // A network card that moves to a new machine takes nothing from a host that stays.
    let moved = "name,mac\nspare,020000000007\ngateway,020000000008\n";
    sync(cluster, moved, &["ipam"]).unwrap();
    assert_eq!(show(&site, "spare")["description"], Value::Null);
    assert_eq!(show(&site, "gateway")["description"], "Order 4711");
}

#[test]
fn the_link_is_kept_unless_a_new_address_is_on_another() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    let file = cluster.layout().dir().join("two-links.toml");
    let lab = "\n[[link]]\nname = 'lab'\nprefixes = ['2001:db8:2::/64']\n";
    std::fs::write(&file, format!("{NETWORK}{lab}")).unwrap();
    admin_json(cluster, &["network", "apply", file.to_str().unwrap()]);
    import(cluster, FULL, &[]).unwrap();

    for (address, link) in [
        ("2001:db8:2::2", "lab"),
        ("::53", "lab"),
        ("2001:db8:1::2", "lan"),
    ] {
        let text = format!("name,mac,address\nrouter,020000000007,{address}\n");
        import(cluster, &text, &[]).unwrap();
        assert_eq!(show(&site, "router")["link"], link, "{address}");
    }
}

#[test]
fn kept_fields_may_outgrow_a_request() {
    let Site { cluster, .. } = &Site::start_with(1, |_| {});
    let rows = |rest: &str| String::from_iter((1..=600).map(|n| format!("h{n},{n:012x},{rest}\n")));
    let long = "x".repeat(3000);
    import(
        cluster,
        &format!("name,mac,description\n{}", rows(&long)),
        &[],
    )
    .unwrap();

    let short = format!("name,mac,valid_lifetime\n{}", rows("1d"));
    assert_eq!(import(cluster, &short, &[]).unwrap()["changed"], 600);
    assert_eq!(export(cluster, &[]).matches(&long).count(), 600);
}

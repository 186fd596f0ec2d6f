//! Each resource looks the same wherever it is read, and says what an operator needs to know.

use std::time::Duration;

use leasehold_tests::cluster::{NETWORK, TIMEOUT, servers};
use leasehold_tests::dhcp::{Level, Message, Relay, kind};
use leasehold_tests::netns::wait_until;
use serde_json::{Value, json};

use super::site::{Client, Site};
use crate::hooks::delivery::Endpoint;
use crate::site::{STORES, admin, admin_json, append_config, check_contains, until};

const MAC: &str = "52:54:00:00:00:07";
const HISTORY: &str = "[history]\nkeep = '1d'";

/// Sends a message from a client whose MAC address only its relay knows.
fn send(site: &Site, link_address: &str, message: Message) {
    let message = message.option(1, [0, 2, 0, 0, 0, 9, 7]).option(8, [0, 0]);
    let level = Level::on(link_address).option(18, "port-7");
    let level = level.option(79, [0, 1, 0x52, 0x54, 0, 0, 0, 7]);
    Relay::on_loopback(&servers(&site.cluster)[..1])
        .unwrap()
        .forward(&level, &message)
        .unwrap();
}

pub(super) fn solicit(site: &Site, link_address: &str) {
    send(
        site,
        link_address,
        Message::new(kind::SOLICIT, 1).option(14, []).na(1, &[]),
    );
}

fn lease(site: &Site, api: &Client) -> Value {
    let leased = || {
        solicit(site, "2001:db8:1::1");
        std::thread::sleep(Duration::from_millis(500));
        Ok(
            api.get(&format!("/v1/leases?mac={MAC}")).expect(200)["items"]
                .get(0)
                .cloned(),
        )
    };
    wait_until("the lease", TIMEOUT, leased).unwrap()
}

/// The fields that identify a lease, which the history records too.
fn identity(lease: &Value) -> Value {
    let keys = [
        "address",
        "state",
        "link",
        "pool",
        "duid",
        "ia",
        "iaid",
        "mac",
        "relay",
        "interface_id",
    ];
    keys.iter().map(|key| (*key, lease[key].clone())).collect()
}

#[test]
#[ignore = "suite: system"]
fn resources_are_the_same_everywhere() {
    let endpoint = Endpoint::start();
    let mut site = Site::start_with(3, |cluster| {
        for node in STORES {
            append_config(
                cluster,
                node,
                &format!("{HISTORY}\n{}", endpoint.hook(cluster, "billing", 200)),
            );
        }
    });
    let api = site.client("admin");
    let lease = a_lease_has_one_shape(&mut site, &api, &endpoint);
    pools_links_frontends_and_nodes_are_read_by_name(&site, &api);
    reserving_a_clients_own_address_takes_effect_at_once(&site, &api, &lease);
    a_relay_without_a_link_is_reported(&mut site, &api);
    edits_keep_the_file(&api);
    samples_and_the_audit_record_survive_a_change_of_leader(&mut site, &api);
}

fn a_lease_has_one_shape(site: &mut Site, api: &Client, endpoint: &Endpoint) -> Value {
    let mut watch = api.stream("/v1/watch/leases");
    let listed = lease(site, api);
    let address = listed["address"].as_str().unwrap();
    let mut found = api.get(&format!("/v1/search?q={address}")).expect(200)["leases"][0].take();
    found
        .as_object_mut()
        .unwrap()
        .retain(|key, _| !["matched_by", "matched_text", "partial"].contains(&key.as_str()));
    assert_eq!(found, listed);
    assert_eq!(
        admin_json(
            &site.cluster,
            &["leases", "--filter", &format!("address={address}")]
        )[0],
        listed
    );
    let mut changes = std::iter::from_fn(|| watch.next_event())
        .map(|event| event.data["leases"][0]["resource"].clone());
    assert!(changes.by_ref().take(50).any(|change| change == listed));
    until(&mut site.cluster, "the hook", |_| {
        check_contains(
            json!(*endpoint.accepted.lock().unwrap()).to_string(),
            address,
        )
    });
    assert_eq!(
        identity(&endpoint.accepted.lock().unwrap()[0]["data"]["resource"]),
        identity(&listed)
    );
    for path in [
        format!("/v1/history?address={address}"),
        "/v1/history/changes".to_owned(),
    ] {
        assert_eq!(
            identity(&api.get(&path).expect(200)["items"][0]["resource"]),
            identity(&listed),
            "{path}"
        );
    }
    for (query, total) in [
        ("state=ACTIVE&link=LAN&pool=Addresses&kind=NA", 1),
        ("kind=pd", 0),
        ("state=ended", 0),
    ] {
        let page = api
            .get(&format!("/v1/leases?count=true&{query}"))
            .expect(200);
        assert_eq!(
            (page["items"].as_array().unwrap().len(), &page["total"]),
            (total, &json!(total)),
            "{query}"
        );
    }
    listed
}

/// Checks that `outer` has all fields of `inner`.
fn assert_includes(outer: &Value, inner: &Value) {
    for (key, value) in inner.as_object().unwrap() {
        assert_eq!(outer[key], *value, "{key} of {outer}");
    }
}

fn pools_links_frontends_and_nodes_are_read_by_name(site: &Site, api: &Client) {
    let pool = json!({
        "name": "prefixes", "link": "lan", "addresses": "2001:db8:f000::/36", "delegated_length": 56,
        "size": "1048576", "in_use": "0", "available": "1048576",
    });
    let link =
        json!({ "name": "lan", "pools": ["addresses", "prefixes"], "in_use": 1, "state": "up" });
    let frontend = json!({ "name": "fe-b", "state": "up", "latest": true });
    for (list, one, expected) in [
        ("pools", "prefixes", pool),
        ("links", "lan/status", link),
        ("frontends", "fe-b", frontend),
    ] {
        assert_includes(
            &api.get(&format!("/v1/{list}/{one}")).expect(200),
            &expected,
        );
        for all in [
            api.get(&format!("/v1/{list}")).expect(200)["items"].take(),
            admin_json(&site.cluster, &[list]),
        ] {
            assert_includes(all.as_array().unwrap().last().unwrap(), &expected);
        }
    }
    let node = admin_json(&site.cluster, &["nodes"])[0].take();
    assert_eq!(
        api.get("/v1/nodes/store-1").expect(200)["raft_id"],
        node["raft_id"]
    );
    api.get("/v1/pools/absent").expect(404);
    api.post("/v1/frontends/fe-b/drain", &json!({})).expect(200);
    assert_eq!(
        api.get("/v1/links/lan/status").expect(200)["state"],
        "degraded"
    );
    api.post("/v1/frontends/fe-b/undrain", &json!({}))
        .expect(200);
}

fn reserving_a_clients_own_address_takes_effect_at_once(site: &Site, api: &Client, lease: &Value) {
    let address = lease["address"].as_str().unwrap();
    let outcome = api
        .put(
            "/v1/hosts/own",
            &json!({ "mac": MAC, "addresses": [address] }),
        )
        .expect(200);
    assert_eq!(outcome["warnings"], json!([]));
    assert_eq!(api.get("/v1/status").expect(200)["reservations_waiting"], 0);
    assert_eq!(
        api.get(&format!("/v1/leases/{address}")).expect(200)["reserved_for"],
        "own"
    );
    assert_includes(
        &admin_json(&site.cluster, &["lease", "reserve", address]),
        &json!({ "host": "own", "unchanged": 1 }),
    );
    api.put(
        "/v1/hosts/other",
        &json!({ "duid": "000901", "addresses": ["2001:db8:1::9"] }),
    )
    .expect(200);
    let host = api.get("/v1/hosts/own").expect(200);
    assert_eq!(host["state"], "in_use");
    assert_eq!(
        api.get("/v1/hosts?link=LAN&mac=5254.0000.0007").expect(200)["items"],
        json!([host])
    );
    assert_eq!(
        admin_json(&site.cluster, &["hosts", "--mac", MAC])["hosts"][0],
        host
    );
    assert_eq!(api.get("/v1/hosts/OTHER").expect(200)["state"], "in_effect");
    let row = json!([{ "name": "synced", "duid": "000903", "link": "lan" }]);
    api.post("/v1/hosts?sync=netbox", &row).expect(200);
    for query in ["?dry_run=true", ""] {
        let listed = admin_json(&site.cluster, &["hosts"]);
        assert_eq!(
            api.post(&format!("/v1/hosts{query}"), &listed).expect(200)["unchanged"],
            3
        );
    }
    let taken = json!({ "duid": "000902", "addresses": [address] });
    api.put("/v1/hosts/own?allow_lease_loss=true", &taken)
        .expect(200);
    assert_eq!(api.get("/v1/hosts/own").expect(200)["state"], "waiting");
}

fn a_relay_without_a_link_is_reported(site: &mut Site, api: &Client) {
    solicit(site, "2001:db8:77::1");
    let output =
        |cluster: &_, command| String::from_utf8(admin(cluster, &[command]).stdout).unwrap();
    for command in ["status", "events"] {
        until(&mut site.cluster, command, |cluster| {
            check_contains(output(cluster, command), "link-address 2001:db8:77::1")
        });
    }

    // One packet needs no action, but a client that keeps trying does.
    let finding = |code: &str| {
        let status = api.get("/v1/status").expect(200);
        let findings = status["findings"].as_array().unwrap();
        findings.iter().find(|found| found["code"] == code).cloned()
    };
    let stray = wait_until("the stray", TIMEOUT, || Ok(finding("relay_stray"))).unwrap();
    assert_eq!(stray["severity"], "info");
    assert_eq!(finding("relay_ignored"), None);
    for _ in 0..2 {
        solicit(site, "2001:db8:77::1");
    }
    let ignored = wait_until("the finding", TIMEOUT, || Ok(finding("relay_ignored"))).unwrap();
    assert_eq!(ignored["severity"], "action");

    api.put(
        "/v1/links/vlan77",
        &json!({ "prefixes": ["2001:db8:77::/64"] }),
    )
    .expect(200);
    let is_gone = || Ok((!api.get("/v1/status").text().contains("relay_ignored")).then_some(()));
    wait_until("the finding to clear", TIMEOUT, is_gone).unwrap();
}

fn edits_keep_the_file(api: &Client) {
    let file = NETWORK.replace("[options]", "# For all links.\n[options]");
    api.send("PUT", "/v1/network?expected_version=2", "", &file)
        .expect(200);
    let source = || api.get("/v1/network/source?raw=true").text();
    let mut options = api.get("/v1/network/options").expect(200);
    options["dns_servers"] = json!(["2001:db8:1::54"]);
    api.put("/v1/network/options", &options).expect(200);
    assert_eq!(source(), file.replace("::53", "::54"));

    let mut network = api.get("/v1/network").expect(200);
    network["options"]["dns_servers"] = json!(["2001:db8:1::55"]);
    network["link"][0]["rapid_commit"] = false.into();
    assert_eq!(
        api.put("/v1/network", &network).expect(200)["warnings"],
        json!([])
    );
    assert_eq!(
        source(),
        file.replace("::53", "::55")
            .replace("rapid_commit = true", "rapid_commit = false")
    );

    let detail = |path, body| {
        api.put(path, &body).expect(400)["detail"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let wrong = detail(
        "/v1/links/new",
        json!({ "pool": [{ "addresses": "10.0.0.0/8" }] }),
    );
    assert!(wrong.starts_with("pool[1].addresses: "), "{wrong}");
    let wrong = detail("/v1/network/options", json!({ "dns_server": ["::1"] }));
    assert!(wrong.starts_with("options.dns_server: "), "{wrong}");

    let link =
        json!({ "prefixes": ["2001:db8:2::/64"], "pool": [{ "addresses": "2001:db8:2::/64" }] });
    api.put("/v1/links/new", &link).expect(200);
    let mut network = api.get("/v1/network").expect(200);
    let pools = network["pool"].as_array_mut().unwrap();
    pools.iter_mut().find(|pool| pool["link"] == "new").unwrap()["valid_lifetime"] = "9d".into();
    api.put("/v1/network", &network).expect(200);
    assert!(source().contains("# For all links.") && source().contains("\"9d\""));
    assert_eq!(api.get("/v1/network").expect(200)["pool"], network["pool"]);

    // The JSON form has no `frontends`, so it does not say that this relationship is written that way.
    let short = "frontends = 'fe-a'\n[[link]]\nname = 'lan'\nprefixes = '2001:db8:1::/64'";
    let site = Site::start_with(1, |_| {});
    let api = site.client("admin");
    api.send("PUT", "/v1/network?allow_lease_loss=true", "", short)
        .expect(200);
    let mut network = api.get("/v1/network").expect(200);
    network["relationship"][0]["secondary"] = "fe-b".into();
    check_contains(
        api.put("/v1/network?dry_run=true", &network).text(),
        "replaces it and its comments",
    )
    .unwrap();
}

fn samples_and_the_audit_record_survive_a_change_of_leader(site: &mut Site, api: &Client) {
    let samples = || api.get("/v1/samples?link=lan").expect(200)["items"].take();
    // One lease, and the reservation of the host `other`.
    let is_complete = |sample: &&Value| {
        sample["pools"][0]["in_use"] == 2 && sample["traffic"][0]["frontend"] == "fe-a"
    };
    let complete = || {
        Ok(samples()
            .as_array()
            .unwrap()
            .iter()
            .find(is_complete)
            .cloned())
    };
    let sample = wait_until("a sample", TIMEOUT, complete).unwrap();
    admin_json(&site.cluster, &["nodes", "lead", &site.follower()]);
    assert!(samples().as_array().unwrap().contains(&sample));
    for record in admin_json(&site.cluster, &["audit", "--filter", "call~MoveLeadership"])
        .as_array()
        .unwrap()
    {
        assert_eq!(record["record"]["result"], "done");
    }
}

#[test]
#[ignore = "suite: system"]
fn past_times_stay_fixed_and_only_real_outages_are_reported() {
    let mut site = Site::start_with(1, |cluster| append_config(cluster, "store-1", HISTORY));
    let address = lease(&site, &site.client("viewer"))["address"]
        .as_str()
        .unwrap()
        .to_owned();
    let times = |site: &Site| {
        let lease = admin_json(&site.cluster, &["lease", &address]);
        let history = admin_json(&site.cluster, &["history", &address]);
        let from = history["holdings"][0]["from"].clone();
        (
            [
                lease["state_since"].clone(),
                lease["client_last_contact"].clone(),
                from,
            ],
            history["outages"].clone(),
        )
    };
    let before = times(&site);
    // The idle time before a short outage is not part of it.
    for (idle_secs, down_secs, outages) in [(6, 0, 0), (0, 6, 1)] {
        std::thread::sleep(Duration::from_secs(idle_secs));
        let killed = std::time::Instant::now();
        site.cluster.kill("store-1").unwrap();
        std::thread::sleep(Duration::from_secs(down_secs));
        site.cluster.start("store-1").unwrap();
        site.cluster.leader().unwrap();
        admin_json(&site.cluster, &["events"]);
        let is_slow = killed.elapsed() > Duration::from_secs(down_secs + 2);
        let after = times(&site);
        assert_eq!(after.0, before.0);
        // On a busy machine, the restart is an outage too.
        if is_slow && outages == 0 {
            continue;
        }
        assert_eq!(
            after.1.as_array().unwrap().len().min(1),
            outages,
            "{}",
            after.1
        );
    }
}

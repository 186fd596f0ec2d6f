//! The network, links, frontends' membership and status over HTTP.

use std::time::{Duration, Instant};

use leasehold_load::Run;
use leasehold_tests::cluster::{NETWORK, TIMEOUT, expect_all_committed, new_client_plan};
use serde_json::{Value, json};

use super::site::{Client, Response, Site};

#[test]
#[ignore = "suite: system"]
fn the_network_is_managed_over_http() {
    let mut site = Site::start();
    let admin = site.client("admin");
    let viewer = site.client("viewer");
    let run = Run::start(new_client_plan(&site.cluster, 20, Duration::from_secs(1))).unwrap();
    files_are_checked(&viewer);
    edits_are_not_lost(&admin);
    links_are_edited_in_their_files(&admin);
    concurrent_edits_all_apply(&site, &admin);
    expect_all_committed(&mut site.cluster, &[&run.join().unwrap()]);
    frontends_leave_and_return(&admin, &site.client("operator"));
    clients_are_protected(&admin);

    site.cluster.kill("fe-b").unwrap();
    eventually(|| {
        viewer.get("/v1/status").json()["findings"]
            .to_string()
            .contains("fe-b")
    });
}

fn eventually(condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT);
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn put(client: &Client, query: &str, text: &str) -> Response {
    client.send(
        "PUT",
        &format!("/v1/network?{query}"),
        "application/toml",
        text,
    )
}

fn texts(source: &Value) -> Vec<String> {
    source["files"]
        .as_array()
        .unwrap()
        .iter()
        .map(|file| file["text"].as_str().unwrap().to_owned())
        .collect()
}

fn source(client: &Client) -> Vec<String> {
    texts(&client.get("/v1/network/source").expect(200))
}

fn link(number: u32) -> Value {
    let prefix = format!("2001:db8:{number}::/64");
    json!({ "prefixes": [prefix], "pool": [{ "addresses": prefix }] })
}

fn files_are_checked(viewer: &Client) {
    let check = |body: &[u8]| {
        viewer
            .send("POST", "/v1/network/check?diff=true", "text/plain", body)
            .expect(200)
    };
    let utf16 = Vec::from_iter(
        format!("\u{feff}{NETWORK}")
            .replace("::53", "::54")
            .encode_utf16()
            .flat_map(u16::to_le_bytes),
    );
    assert!(
        check(&utf16)["differences"][0]
            .as_str()
            .unwrap()
            .contains("::54")
    );
    let found = check(NETWORK.replace("rapid_commit", "rapid_comit").as_bytes());
    assert_eq!(
        (&found["valid"], &found["problems"][0]["line"]),
        (&json!(false), &json!(9))
    );
    assert!(
        check(b"include = 'store-1.toml'")["problems"]
            .to_string()
            .contains("was not sent")
    );
    let half = json!({ "name": "a", "text": "[[link]]\n".repeat(30_000) });
    let refusal = viewer
        .post("/v1/network/check", &json!({ "files": [half, half] }))
        .expect(400);
    assert!(refusal.to_string().contains("50000 tables"));
    put(viewer, "", NETWORK).expect(403);
    viewer.put("/v1/links/new", &link(2)).expect(403);
}

fn edits_are_not_lost(admin: &Client) {
    let conditional = |path| admin.header("If-Match", admin.get(path).header("etag").unwrap());
    let by_version = conditional("/v1/network");
    let by_source = conditional("/v1/network/source");
    let commented = format!("# Ours{NETWORK}");
    assert_eq!(put(&by_source, "", &commented).expect(200)["changed"], true);
    assert_eq!(put(admin, "", &commented).expect(200)["changed"], false);
    put(&by_source, "", NETWORK).expect(412);
    put(&admin.header("If-None-Match", "*"), "", NETWORK).expect(412);

    let mut network = admin.get("/v1/network").expect(200);
    assert_eq!(
        admin.put("/v1/network", &network).expect(200)["changed"],
        false
    );
    network["options"]["dns_servers"] = json!(["2001:db8:1::54"]);
    for path in ["/v1/network?dry_run=true", "/v1/network"] {
        let change = by_version.put(path, &network).expect(200);
        assert_eq!(
            (
                &change["version"],
                change["differences"].as_array().unwrap().len()
            ),
            (&json!(2), 1)
        );
    }
    put(&by_version, "", NETWORK).expect(412);
    assert_eq!(
        admin
            .post("/v1/network/versions/1/rollback", &json!({}))
            .expect(200)["version"],
        3
    );
    assert_eq!(admin.get("/v1/network/source?raw=true").text(), commented);
    assert_eq!(
        admin.get("/v1/network/versions/2").expect(200)["options"],
        network["options"]
    );
}

fn links_are_edited_in_their_files(admin: &Client) {
    let files = json!({ "files": [
        { "name": "main.toml", "text": format!("# Ours\ninclude = 'links'{NETWORK}") },
        { "name": "links/lab.toml", "text": "[[link]]\nname = 'lab'\nprefixes = \"2001:db8:2::/64\" # Rack\n" },
    ] });
    admin.put("/v1/network", &files).expect(200);
    let lan = admin.get("/v1/links/lan").expect(200);
    assert_eq!(
        admin.put("/v1/links/lan", &lan).expect(200)["changed"],
        false
    );

    let lab = json!({ "prefixes": "2001:db8:3::/64" });
    let preview = texts(&admin.put("/v1/links/lab?dry_run=true", &lab).expect(200));
    assert_eq!(
        preview.concat(),
        texts(&files).concat().replace("db8:2:", "db8:3:")
    );
    admin
        .header("If-None-Match", "*")
        .put("/v1/links/lab", &lab)
        .expect(412);
    admin
        .put("/v1/links/lab", &json!({ "prefixs": [] }))
        .expect(400);
    assert_eq!(source(admin), texts(&files));
    admin.put("/v1/links/lab", &lab).expect(200);
    assert_eq!(source(admin), preview);
    admin.delete("/v1/links/lab").expect(200);
    admin.get("/v1/links/lab").expect(404);
}

fn concurrent_edits_all_apply(site: &Site, admin: &Client) {
    std::thread::scope(|scope| {
        for number in 11..20 {
            let client = admin.on(site, &format!("store-{}", number % 3 + 1));
            scope.spawn(move || {
                client
                    .put(&format!("/v1/links/v{number}"), &link(number))
                    .expect(200)
            });
        }
    });
    assert!(source(admin)[0].starts_with("# Ours"));
    let first = admin.get("/v1/links?limit=9").expect(200);
    let rest = admin
        .get(&format!(
            "/v1/links?cursor={}",
            first["next_cursor"].as_str().unwrap()
        ))
        .expect(200);
    assert_eq!(
        rest["items"],
        json!([{
            "name": "v19", "description": "", "prefixes": ["2001:db8:19::/64"], "pools": ["v19-addresses"],
            "in_use": 0, "usage_percent": 0, "state": "up",
        }])
    );
}

fn frontends_leave_and_return(admin: &Client, operator: &Client) {
    let post =
        |client: &Client, path: &str| client.post(&format!("/v1/frontends/{path}"), &json!({}));
    let before = source(admin);
    assert_eq!(
        post(admin, "fe-b/retire").expect(409)["code"],
        "confirmation_required"
    );
    post(operator, "fe-b/retire?confirm=true").expect(403);
    eventually(|| post(admin, "fe-b/retire?confirm=true").expect(200)["waits_for"] == "");
    assert_eq!(
        post(admin, "fe-b/retire?confirm=true").expect(200)["changed"],
        false
    );
    post(admin, "fe-a/retire?confirm=true").expect(409);
    assert!(
        !source(admin)[0].contains("fe-b"),
        "editing the old source would bring it back"
    );
    let lan = admin.get("/v1/links/lan").expect(200);
    assert_eq!(
        admin.put("/v1/links/lan", &lan).expect(200)["changed"],
        false
    );
    for changed in [true, false] {
        assert_eq!(post(admin, "fe-b/add").expect(200)["changed"], changed);
    }
    assert_eq!(source(admin), before, "the old source is accurate again");
}

fn clients_are_protected(admin: &Client) {
    let version = admin.get("/v1/network").expect(200)["version"].clone();
    let query = format!("expected_version={version}");
    let refusal = put(admin, &query, &NETWORK.replace("fe-", "typo-")).expect(409);
    assert!(
        refusal["effects"]
            .to_string()
            .contains("clients will have no server"),
        "{refusal}"
    );
    assert_eq!(
        admin.delete("/v1/links/lan").expect(409)["code"],
        "lease_loss"
    );
    assert_eq!(
        admin.delete("/v1/links/lan?dry_run=true").expect(200)["disruptive"],
        true
    );
    assert_eq!(
        admin
            .delete("/v1/links/lan?allow_lease_loss=true")
            .expect(200)["changed"],
        true
    );
}

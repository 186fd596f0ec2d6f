//! The derived routes and the conventions of all routes, through a follower.

use std::process::Command;
use std::time::Duration;

use leasehold_load::Run;
use leasehold_tests::cluster::{NETWORK, binary, expect_all_committed, new_client_plan};
use nix::sched::{CloneFlags, unshare};
use serde_json::{Value, json};

use super::site::{Client, Site};
use crate::reference::http::{ROLES, operations};
use crate::site::append_config;

const LEASE: &str = "2001:db8:1::77";
const DUID: &str = "00030001020000000077";
const NODES: [&str; 3] = ["store-1", "store-2", "store-3"];

/// A link to remove, and a relationship to add a frontend to.
const SPARE: &str = "
[[link]]
name = 'spare'
prefixes = ['2001:db8:2::/64']
[[pool]]
name = 'solo'
link = 'lan'
prefixes = '2001:db8:e000::/48'
delegated_length = 56
[[relationship]]
name = 'solo'
primary = 'fe-a'
pools = ['solo']
";

/// A cluster with lease history, a few leases and a host.
fn start() -> (Site, Client) {
    let mut site = Site::start_with(3, |cluster| {
        for node in NODES {
            append_config(cluster, node, "[history]\nkeep = '1d'");
        }
    });
    let outcome = Run::start(new_client_plan(&site.cluster, 10, Duration::from_secs(1)))
        .unwrap()
        .join()
        .unwrap();
    expect_all_committed(&mut site.cluster, &[&outcome]);
    let api = site.client("admin");
    api.send("PUT", "/v1/network", "", [NETWORK, SPARE].concat())
        .expect(200);
    import(&api, [0x77, 0x78, 0x79], "");
    api.put("/v1/hosts/printer", &json!({ "duid": "000901" }))
        .expect(200);
    (site, api)
}

fn import(api: &Client, numbers: impl IntoIterator<Item = u16>, query: &str) {
    let lease = |number| {
        json!({
            "prefix": format!("2001:db8:1::{number:x}"), "duid": format!("0003000102000000{number:04x}"), "kind": "na",
            "preferred_lifetime_secs": 1800, "valid_lifetime_secs": 3600, "left_secs": 3000,
        })
    };
    let body = json!({ "leases": Value::from_iter(numbers.into_iter().map(lease)) });
    let response = api
        .post(&format!("/v1/import/leases{query}"), &body)
        .expect(200);
    assert_eq!(response["results"][0]["change"], "taken", "{response}");
}

#[test]
#[ignore = "suite: system"]
fn routes_follow_the_conventions() {
    let (site, api) = start();
    watches_resume_on_another_node(&site, &api);
    history_is_text_in_both_directions(&api);
    bad_requests_are_problems(&api);
    cursors_work_on_any_node(&site, &api);
    a_backup_verifies(&site, &api);
    each_role_has_its_documented_routes(&site, &api);
}

fn watches_resume_on_another_node(site: &Site, api: &Client) {
    let [mut leases, mut events, mut pools] = ["leases", "events", "pools"]
        .map(|what| api.on(site, "store-1").stream(&format!("/v1/watch/{what}")));
    assert_eq!(pools.next_event().unwrap().data["is_whole"], true);
    import(api, [0x80], "");
    import(api, [0x81], "?dry_run=true");
    import(api, [0x82], "");
    assert_eq!(
        api.post("/v1/frontends/fe-b/drain", &json!({})).expect(200)["changed"],
        true
    );
    let resume = |id: &str, path| {
        api.on(site, "store-2")
            .header("Last-Event-ID", id)
            .stream(path)
    };
    let mut changes = std::iter::from_fn(|| leases.next_event());
    let seen = changes
        .find(|event| event.data["leases"][0]["resource"]["address"] == "2001:db8:1::80")
        .unwrap();
    let next = resume(&seen.id, "/v1/watch/leases").next_event().unwrap();
    assert_eq!(
        next.data["leases"][0]["resource"]["address"],
        "2001:db8:1::82"
    );

    let seen = events.next_event().unwrap();
    api.post("/v1/frontends/fe-b/undrain", &json!({}))
        .expect(200);
    let next = resume(&seen.id, "/v1/watch/events").next_event().unwrap();
    assert_eq!(
        next.data["events"][0]["number"],
        seen.data["position"]["number"].as_u64().unwrap() + 1
    );
    assert_eq!(
        resume("7777-1", "/v1/watch/leases").status,
        410,
        "an id of another cluster"
    );
    assert_eq!(resume("yesterday", "/v1/watch/leases").status, 400);

    let trace = api
        .post("/v1/trace", &json!({ "duid": DUID, "span_ms": 1000 }))
        .text();
    assert!(
        trace.starts_with("data: ") && trace.contains("fe-a"),
        "{trace}"
    );
}

fn history_is_text_in_both_directions(api: &Client) {
    let found = |query: &str| api.get(&format!("/v1/history?{query}")).expect(200)["items"].take();
    assert_eq!(
        found(&format!("address={LEASE}"))[0]["holder"]["duid"],
        DUID
    );
    assert_eq!(
        found("mac=02-00-00-00-00-77&from=2020-01-01T00:00:00Z")[0]["holder"]["prefix"],
        LEASE
    );
    assert_eq!(
        found(&format!("duid={DUID}&until=2020-01-01T00:00:00%2B01:00")),
        json!([])
    );
    for name in ["address", "prefix"] {
        let inside = found(&format!("{name}=2001:db8:1::70/124"));
        assert_eq!(inside.as_array().unwrap().len(), 3, "{inside}");
    }
    let changes = || api.get("/v1/history/changes").expect(200)["items"].take();
    let before = changes();
    api.post(
        "/v1/history/merge",
        &json!({ "pages": [{ "changes": before }] }),
    )
    .expect(200);
    assert_eq!(changes(), before);
}

fn bad_requests_are_problems(api: &Client) {
    for (line, body, status, reason) in [
        ("GET /v1/pool", "", 404, "unknown_path"),
        ("PUT /v1/pools", "", 405, "method_not_allowed"),
        ("GET /v1/pools?stael=true", "", 400, "did you mean `stale`"),
        ("GET /v1/pools?stale=1", "", 400, "true or false"),
        ("GET /v1/pools?limit=10001", "", 400, "from 1 to 10000"),
        ("GET /v1/pools?limit=1&limit=2", "", 400, "twice"),
        ("GET /v1/pools?cursor=AAAA", "", 400, "next_cursor"),
        (
            "GET /v1/history?address=::1&duid=000901",
            "",
            400,
            "cannot be combined",
        ),
        (
            "POST /v1/frontends/fe-a/drain?dry_run=true",
            "",
            400,
            "unknown query parameter",
        ),
        (
            "POST /v1/frontends/fe-a/drain",
            r#"{"on": false}"#,
            400,
            "takes no body",
        ),
        (
            "POST /v1/frontends/fe-a/declare-down",
            "",
            409,
            "confirmation_required",
        ),
        (
            "DELETE /v1/nodes/store-3?dry_run=false&confirm=false",
            "",
            409,
            "confirmation_required",
        ),
        (
            "POST /v1/reconfigure",
            r#"{"everyone": false, "message": "renew"}"#,
            400,
            "invalid_argument",
        ),
        (
            "POST /v1/reconfigure",
            "\u{feff}{\"lnik\": \"lan\"}\r\n",
            400,
            "did you mean `link`",
        ),
        ("POST /v1/reconfigure", "{\0}\0", 400, "UTF-16"),
        ("POST /v1/trace", "{}", 400, "select a client"),
    ] {
        let (method, path) = line.split_once(' ').unwrap();
        let response = api.send(method, path, "", body);
        assert_eq!(response.expect(status)["status"], status);
        assert_eq!(
            response.header("content-type"),
            Some("application/problem+json")
        );
        assert!(
            response.text().contains(reason),
            "{line}: {}",
            response.text()
        );
    }
    api.header("If-Match", "\"1\"")
        .post("/v1/frontends/fe-a/drain", &json!({}))
        .expect(400);
    assert_eq!(
        api.delete("/v1/nodes/store-3?dry_run=true").expect(200)["nodes"][2]["name"],
        "store-3"
    );
}

fn cursors_work_on_any_node(site: &Site, api: &Client) {
    let column = |list: &str, limit: usize, key: &str| {
        let mut values = Vec::new();
        let mut cursor = String::new();
        for node in NODES.iter().cycle().take(100) {
            let page = api
                .on(site, node)
                .get(&format!("/v1/{list}?limit={limit}{cursor}"))
                .expect(200);
            let items = page["items"].as_array().unwrap();
            assert!(items.len() <= limit);
            values.extend(
                items
                    .iter()
                    .map(|item| item.pointer(key).unwrap().to_string()),
            );
            let Some(next) = page["next_cursor"].as_str() else {
                return values;
            };
            cursor = format!("&cursor={next}");
        }
        panic!("{list} has no last page");
    };
    for (list, limit, key) in [
        ("nodes", 1, "/name"),
        ("pools", 1, "/name"),
        ("events", 5, "/number"),
        ("audit", 3, "/number"),
    ] {
        let all = column(list, 10_000, key);
        assert!(
            all.len() > limit && column(list, limit, key).starts_with(&all),
            "{list}"
        );
    }
    // More than one page of the RPC.
    let before = column("history/changes", 10_000, "/holder/prefix").len();
    for batch in 1..=3 {
        import(api, batch * 1000..batch * 1000 + 700, "");
    }
    let changes = column("history/changes", 900, "/holder/prefix");
    assert_eq!(
        [
            changes.len(),
            std::collections::BTreeSet::from_iter(changes).len()
        ],
        [before + 2100; 2]
    );

    // Removing an item of an earlier page must not skip one.
    for name in ["a-1", "a-2"] {
        api.post("/v1/tokens", &json!({ "name": name, "role": "viewer" }))
            .expect(200);
    }
    let page = api.get("/v1/tokens?limit=1").expect(200);
    api.delete(&format!(
        "/v1/tokens/{}",
        page["items"][0]["id"].as_str().unwrap()
    ))
    .expect(200);
    let cursor = page["next_cursor"].as_str().unwrap();
    assert_eq!(
        api.get(&format!("/v1/tokens?cursor={cursor}")).expect(200)["items"][0]["name"],
        "a-2"
    );
    api.get(&format!("/v1/pools?cursor={cursor}")).expect(400);

    // These encode `["ListTokens","",[]]`, and the same with the invalid request "zz".
    api.get("/v1/tokens?cursor=WyJMaXN0VG9rZW5zIiwiIixbXV0")
        .expect(200);
    api.get("/v1/tokens?cursor=WyJMaXN0VG9rZW5zIiwienoiLFtdXQ")
        .expect(400);
}

fn a_backup_verifies(site: &Site, api: &Client) {
    let file = site.cluster.layout().dir().join("downloaded");
    std::fs::write(&file, api.get("/v1/backup?history=true").body).unwrap();
    let check = Command::new(binary())
        .args(["backup", "--check", "--history"])
        .arg(file)
        .output()
        .unwrap();
    assert!(check.status.success(), "{check:?}");
}

/// A query and a body that get a request past the gateway's own checks, so that the store checks its role.
fn example(line: &str) -> (&'static str, String) {
    let (query, body) = match line {
        "GET /v1/search" => ("?q=printer", json!({})),
        "GET /v1/history" => ("?duid=000901", json!({})),
        "PUT /v1/network" | "POST /v1/network/check" => return ("", NETWORK.to_owned()),
        "PUT /v1/links/{name}" => ("?dry_run=true", json!({ "prefixes": ["2001:db8:3::/64"] })),
        "DELETE /v1/links/{name}" => ("?dry_run=true", json!({})),
        "PUT /v1/hosts/{name}" => ("", json!({ "duid": "000902" })),
        "POST /v1/hosts" => ("", json!([{ "name": "scanner", "duid": "000903" }])),
        "POST /v1/trace" => ("", json!({ "duid": DUID })),
        "POST /v1/join-tokens" => ("", json!({ "role": "viewer" })),
        _ => ("", json!({})),
    };
    (query, body.to_string())
}

fn each_role_has_its_documented_routes(site: &Site, api: &Client) {
    let clients = ROLES.map(|role| site.client(role));
    let mut wrong = Vec::new();

    for (operation, number) in operations(api).into_iter().zip(1000..) {
        let (method, template) = operation.line.split_once(' ').unwrap();
        let name = match template.split('/').nth(2).unwrap() {
            "hosts" => "printer",
            "links" => "spare",
            "frontends" if !template.ends_with("/add") => "fe-b",
            _ => "absent",
        };
        let (query, body) = example(&operation.line);
        let path = template
            .replace("{name}", name)
            .replace("{address}", &format!("2001:db8:1::{number:x}"));
        let path = path.replace("{version}", "1").replace("{id}", "00") + query;
        let path = path
            + if operation.needs_confirmation {
                "?confirm=true"
            } else {
                ""
            };
        let body = if method == "GET" { "" } else { &body };

        let status_of = |client: &Client, path: &str| {
            client
                .open(method, path, "", body.as_bytes())
                .unwrap()
                .status
        };
        assert_eq!(
            status_of(
                &Client {
                    token: None,
                    ..api.clone()
                },
                &path
            ),
            401,
            "{method} {path}"
        );
        for role in (0..ROLES.len()).rev() {
            // Every role may preview a change of the network.
            let is_allowed = operation.allowed[role];
            let real = path.trim_end_matches("?dry_run=true");
            match (
                is_allowed,
                status_of(&clients[role], if is_allowed { &path } else { real }),
            ) {
                (true, 200 | 204 | 404) | (false, 403) => {}
                (true, 400 | 409) if method != "GET" => {}
                (_, status) => wrong.push(format!("{method} {path} as {}: {status}", ROLES[role])),
            }
        }
    }

    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[ignore = "suite: interop"]
fn schemathesis_finds_no_errors() {
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../scripts/test/schemathesis.sh"
    );
    let run = |command: &mut Command| {
        let output = command.output().unwrap();
        println!(
            "{}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
        assert!(output.status.success());
    };
    run(Command::new(script).arg("--version"));
    // The store connects to the addresses in generated requests, so it gets a network with only loopback.
    let isolated = std::thread::spawn(move || {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        run(Command::new("ip").args(["link", "set", "lo", "up"]));
        let (mut site, api) = start();
        run(Command::new(script)
            .current_dir(site.cluster.layout().dir())
            .args(["run", &format!("{}/v1/openapi.json", api.url())])
            .args([
                "--header",
                &format!("Authorization: Bearer {}", api.token.as_ref().unwrap()),
            ])
            .arg("--tls-verify")
            .arg(site.ca()));
        // With a revoked token, every later request would have passed without testing anything.
        api.get("/v1/status").expect(200);
        site.cluster.check_alive().unwrap();
    });
    isolated.join().unwrap();
}

//! Sign-on through a reverse proxy, whose part the client plays here. The console's tests use a real one.

use serde_json::json;

use super::site::{Client, Site};
use crate::reference::http::operations;
use crate::site::{STORES, admin_json, append_config, check_contains, until};

const SESSION: &str = "/v1/session";
const DRAIN: &str = "/v1/frontends/fe-b/drain";
const TOKEN: &str = "Leasehold-Proxy-Token";
const USER: &str = "Zoë_O'Neil@example.net";
const TABLE: &str = "[http.proxy]
token_name = 'sso'
admin_groups = ['admins']
operator_groups = ['noc', 'Second Level']
viewer_groups = ['help']";

/// The last node does not have the table.
fn start() -> Site {
    Site::start_with(3, |cluster| {
        for node in &STORES[..2] {
            append_config(cluster, node, TABLE);
        }
    })
}

fn named(client: &Client, user: &str, groups: &str) -> Client {
    client
        .header("X-Forwarded-User", user)
        .header("X-Forwarded-Groups", groups)
}

#[test]
fn identity_headers_need_the_proxys_token_on_every_route() {
    let site = start();
    let admin = site.client("admin");
    let viewer = site.token("vera", "viewer");
    let token = site.token("sso", "admin");
    let revoked = site.token("sso", "admin");
    admin_json(&site.cluster, &["token", "revoke", &revoked]);

    let claimed = named(&site.anonymous(STORES[0]), USER, "admins");
    claimed.header(TOKEN, &token).get(SESSION).expect(200);
    let refused = [
        claimed.clone(),
        claimed.header(TOKEN, "wrong"),
        claimed.header(TOKEN, &revoked),
        claimed.header(TOKEN, admin.token.as_ref().unwrap()),
        claimed.bearer(&token),
        claimed.header(TOKEN, &token).on(&site, STORES[2]),
    ];

    let routes = operations(&admin);
    assert!(routes.len() > 50);
    // Each refusal is delayed, so the clients run side by side.
    std::thread::scope(|scope| {
        for client in &refused {
            scope.spawn(|| {
                for route in &routes {
                    let line = route.line.replace(['{', '}'], "");
                    let (method, path) = line.split_once(' ').unwrap();
                    client.send(method, path, "", "").expect(401);
                }
            });
        }
    });

    let vera = claimed.bearer(&viewer);
    assert_eq!(vera.get(SESSION).expect(200)["name"], "vera");
    vera.post(DRAIN, &json!({})).expect(403);
}

#[test]
fn groups_give_a_role_up_to_the_proxys_and_the_audit_log_names_the_user() {
    let site = start();
    let proxy_with = |role| {
        site.anonymous(STORES[0])
            .header(TOKEN, &site.token("sso", role))
    };
    let proxy = proxy_with("admin");
    let capped = proxy_with("viewer");

    for (through, groups, role) in [
        (&proxy, "help", "viewer"),
        (&proxy, "staff, Second Level ,help", "operator"),
        (&proxy, "help,admins", "admin"),
        (&capped, "admins", "viewer"),
    ] {
        // At least one of the nodes forwards to the leader.
        for node in &STORES[..2] {
            let user = named(through, USER, groups).on(&site, node);
            assert_eq!(user.get(SESSION).expect(200)["role"], role);
            user.get("/v1/pools").expect(200);
            user.get("/v1/audit")
                .expect(if role == "admin" { 200 } else { 403 });
        }
    }

    let admin = named(&proxy, USER, "admins");
    for (client, status) in [
        (named(&proxy, USER, ""), 403),
        (named(&proxy, USER, "Admins,admins2,not admins"), 403),
        (named(&proxy, "", "admins"), 401),
        (named(&proxy, "a\u{202e}b", "admins"), 401),
        (named(&proxy, &"a".repeat(255), "admins"), 401),
        (admin.header("X-Forwarded-User", "other"), 401),
        (admin.header("X-Forwarded-Groups", "help"), 401),
        (admin.header("Sec-Fetch-Site", "same-site"), 403),
        (admin.header("Origin", "https://[::1]:1"), 403),
        (proxy, 401),
    ] {
        client.post(DRAIN, &json!({})).expect(status);
    }

    // Either would outlast the user's account.
    admin.post(SESSION, &json!({})).expect(409);
    admin
        .post("/v1/tokens", &json!({ "name": "mine", "role": "admin" }))
        .expect(403);

    // A proxy may pass on the header with which the user signed in.
    admin
        .header("Authorization", "Basic YTpi")
        .post(DRAIN, &json!({}))
        .expect(200);
    let record = &admin.get("/v1/audit?last=1").expect(200)["items"][0]["record"];
    assert_eq!(record["call"], "Admin/DrainFrontend");
    assert_eq!(record["name"], USER);
    assert_ne!(record["token"], "");
}

#[test]
fn the_proxys_token_is_no_bearer_token_on_a_node_without_the_table() {
    let mut site = start();
    let client = site
        .anonymous(STORES[2])
        .bearer(&site.token("sso", "admin"));
    until(&mut site.cluster, "a refusal", |_| {
        check_contains(client.get(SESSION).text(), "the proxy's token")
    });

    // It stays so without the node that has the table.
    site.cluster.kill(STORES[0]).unwrap();
    client.get("/v1/audit").expect(401);
}

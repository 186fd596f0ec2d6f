//! The HTTPS server: credentials, sessions, certificates and limits.

use std::fs;
use std::net::TcpStream;

use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_proto_grpc::identity::Role;
use serde_json::json;

use super::site::{Client, Site};
use crate::site::{
    STORES, add_metrics, admin, admin_json, append_config, http_get, obtain_leases, until,
};

const SESSION: &str = "/v1/session";

#[test]
fn callers_are_authenticated_and_limited() {
    let mut site = Site::start();
    let anonymous = site.anonymous(&site.follower());
    only_the_page_is_public(&anonymous);
    sessions_work_on_every_node_until_they_end(&site, &anonymous);
    certificates_work_until_revoked(&site, &anonymous);
    one_client_cannot_lock_out_others(&mut site);
}

fn only_the_page_is_public(anonymous: &Client) {
    let page = anonymous.header("Sec-Fetch-Site", "cross-site").get("/");
    page.expect(200);
    assert!(
        page.header("content-security-policy")
            .unwrap()
            .contains("frame-ancestors 'none'")
    );
    for client in [
        anonymous,
        &anonymous.bearer("wrong"),
        &anonymous.header("Authorization", "Basic YTpi"),
    ] {
        for path in [SESSION, "/v1/openapi.json", "/v1/leases"] {
            assert_eq!(client.get(path).expect(401)["code"], "unauthenticated");
        }
    }
    // The refusal arrives although the body is never read.
    anonymous
        .send(
            "PUT",
            "/v1/network",
            "application/toml",
            vec![b' '; 2 << 20],
        )
        .expect(401);
    let (status, text) = http_get(anonymous.address.into(), "/");
    assert!(status == 400 && text.contains("https://"), "{text}");
}

fn sessions_work_on_every_node_until_they_end(site: &Site, anonymous: &Client) {
    let token = site.token("anna", "operator");
    let log_in = || {
        let response = anonymous.bearer(&token).post(SESSION, &json!({}));
        assert_eq!(response.expect(200)["method"], "session");
        let (cookie, attributes) = response
            .header("set-cookie")
            .unwrap()
            .split_once(';')
            .unwrap();
        assert!(
            attributes.ends_with("Secure; HttpOnly; SameSite=Strict") && !cookie.contains(&token)
        );
        anonymous.header("Cookie", &format!("other=ü; {cookie}"))
    };
    let expect_everywhere = |client: &Client, status| {
        STORES.map(|node| client.on(site, node).get(SESSION).expect(status))
    };
    let first = log_in();
    let second = log_in();
    assert!(
        expect_everywhere(&first, 200)
            .iter()
            .all(|who| who["name"] == "anna" && who["role"] == "operator")
    );
    refuses_other_origins(&first);
    // A session cannot extend itself.
    first.post(SESSION, &json!({})).expect(409);

    let ended = first.delete(SESSION);
    ended.expect(204);
    assert!(
        ended
            .header("set-cookie")
            .unwrap()
            .contains("=; Max-Age=0;")
    );
    expect_everywhere(&first, 401);
    expect_everywhere(&second, 200);
    assert!(
        admin(&site.cluster, &["token", "revoke", &token])
            .status
            .success()
    );
    expect_everywhere(&second, 401);
}

fn refuses_other_origins(client: &Client) {
    for (name, value) in [
        ("Origin", "https://[::1]:1"),
        ("Origin", "null"),
        ("Sec-Fetch-Site", "same-site"),
    ] {
        let response = client
            .header(name, value)
            .post("/v1/frontends/fe-a/drain", &json!({}));
        assert_eq!(response.expect(403)["code"], "cross_origin");
    }
    client
        .header("Origin", &client.url())
        .get("/v1/pools")
        .expect(200);
}

fn certificates_work_until_revoked(site: &Site, anonymous: &Client) {
    let dir = site.cluster.layout().certificates();
    let holder = |ca: &CertificateAuthority, role| {
        let issued = ca
            .issue(role, "bob", Validity::days(1).unwrap(), &dir)
            .unwrap();
        Client {
            certificate: Some(issued.files),
            ..anonymous.clone()
        }
    };
    let foreign = CertificateAuthority::create(&dir.join("foreign"), "local").unwrap();
    assert!(
        holder(&foreign, Role::Admin)
            .open("GET", SESSION, "", b"")
            .is_err()
    );
    let ca = CertificateAuthority::open(&dir).unwrap();
    holder(&ca, Role::Frontend).get("/v1/pools").expect(401);

    let viewer = holder(&ca, Role::Viewer);
    assert_eq!(viewer.get(SESSION).expect(200)["method"], "certificate");
    assert_eq!(
        viewer
            .post("/v1/frontends/fe-a/drain", &json!({}))
            .expect(403)["code"],
        "permission_denied"
    );
    refuses_other_origins(&viewer);
    let mut watch = viewer.stream("/v1/watch/events");
    assert_eq!(watch.status, 200);
    ca.revoke(&viewer.certificate.as_ref().unwrap().cert)
        .unwrap();
    assert!(viewer.open("GET", SESSION, "", b"").is_err());
    assert_eq!(
        std::iter::from_fn(|| watch.next_event())
            .take(100)
            .last()
            .unwrap()
            .name,
        "problem"
    );
}

fn one_client_cannot_lock_out_others(site: &mut Site) {
    let greedy = site.client("viewer");
    let other = greedy.bearer(&site.token("carl", "viewer"));
    let mut watches: Vec<_> = (0..16).map(|_| greedy.stream("/v1/watch/leases")).collect();
    assert!(watches.iter().all(|watch| watch.status == 200));
    assert_eq!(greedy.stream("/v1/watch/leases").status, 429);

    let _idle: Vec<_> = (0..530)
        .map(|_| TcpStream::connect(greedy.address).unwrap())
        .collect();
    assert_eq!(other.stream("/v1/watch/leases").status, 200);
    obtain_leases(&mut site.cluster, 1, 1);
    let mut events = std::iter::from_fn(|| watches[0].next_event()).take(100);
    assert!(
        events.any(|event| event.data.to_string().contains("2001:db8:1:")),
        "the oldest watch was closed"
    );

    drop(watches);
    until(&mut site.cluster, "room for a watch", |_| {
        match greedy.stream("/v1/watch/leases").status {
            200 => Ok(()),
            status => Err(status.to_string()),
        }
    });
}

#[test]
fn a_supplied_certificate_is_reloaded_and_the_rate_is_limited() {
    let mut metrics = None;
    let site = Site::start_with(1, |cluster| {
        let dir = cluster.layout().dir();
        let file = cluster.layout().config_file("store-1");
        for end in ["pem", "key"] {
            fs::copy(
                dir.join(format!("certs/store-store-1.{end}")),
                dir.join(format!("web.{end}")),
            )
            .unwrap();
        }
        fs::write(
            &file,
            fs::read_to_string(&file)
                .unwrap()
                .replace("= 100000", "= 1"),
        )
        .unwrap();
        append_config(cluster, "store-1", "cert = \"web.pem\"\nkey = \"web.key\"");
        metrics = Some(add_metrics(cluster, "store-1"));
    });
    let hasty = site.client("viewer");
    let dir = site.cluster.layout().dir();
    let refusal = (0..100)
        .map(|_| hasty.get(SESSION))
        .find(|response| response.status != 200)
        .unwrap();
    assert!(
        refusal.expect(429)["detail"]
            .to_string()
            .contains("requests_per_second")
    );
    assert!(refusal.header("retry-after").is_some());
    site.client("operator").get(SESSION).expect(200);
    assert!(
        http_get(metrics.unwrap(), "/metrics")
            .1
            .contains("http_responses_total{outcome=\"limited\"} 1\n")
    );

    let anonymous = site.anonymous("store-1");
    let flood = || {
        std::thread::scope(|scope| {
            [(); 8]
                .map(|()| scope.spawn(|| anonymous.get(SESSION).status))
                .map(|it| it.join().unwrap())
        })
    };
    assert!((0..10).any(|_| flood().contains(&429)));
    anonymous.get("/healthz").expect(200);
    site.client("admin").get(SESSION).expect(200);

    let ca = CertificateAuthority::create(&dir.join("other"), "other").unwrap();
    let day = Validity::days(1).unwrap();
    let new = ca
        .issue_for_hosts(Role::Store, "web", &["::1".to_owned()], day, dir, false)
        .unwrap()
        .files;
    // A renewal keeps the host.
    ca.renew(&new.cert, &[], day).unwrap();
    fs::rename(new.cert, dir.join("web.pem")).unwrap();
    // The old pair stays in use until the key matches.
    hasty.get("/healthz").expect(200);
    fs::rename(new.key, dir.join("web.key")).unwrap();
    Client {
        ca: new.ca,
        ..hasty
    }
    .get("/healthz")
    .expect(200);
}

#[test]
fn a_token_is_created_only_if_missing() {
    let site = Site::start_with(1, |_| {});
    for (role, is_new) in [("viewer", true), ("viewer", false), ("admin", true)] {
        let line = format!("token create --api --if-missing --name crm --role {role}");
        let created = admin_json(&site.cluster, &Vec::from_iter(line.split(' ')));
        assert_eq!(created["token"] != "", is_new, "{created}");
    }
}

//! Every kind of credential against every way of ending it.

use std::fs;

use leasehold_proto_grpc::tls::TlsFiles;
use serde_json::json;

use super::site::{Site, free_address, until};
use crate::http::site::Client;
use crate::site::check_contains;

/// The node that is asked. It is never removed.
const NODE: &str = "store-2";
const ROOT: &str = "-c store-2/admin.toml";

enum Credential {
    /// Its directory.
    Certificate(String),
    Token(String),
    /// The console's cookie.
    Session(String),
    JoinToken(String),
    ProxyToken(String),
}

/// A row of the table.
struct Case {
    label: String,
    credential: Credential,
    is_ended: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Before,
    After,
    Restored,
}

impl Site {
    /// The value of `listen` in one table of a joined node's file.
    fn listen_address(&self, node: &str, table: &str) -> String {
        let text = self.read(&format!("{node}/store.toml"));
        let (_, rest) = text.split_once(table).unwrap();
        let (_, rest) = rest.split_once("listen = \"").unwrap();
        rest.split('"').next().unwrap().to_owned()
    }

    pub(super) fn https(&self, node: &str) -> Client {
        let address = self.listen_address(node, "[http]").parse().unwrap();
        Client::new(address, self.path(&format!("{node}/store/ca.pem")))
    }

    pub(super) fn run(&self, line: &str) -> String {
        let output = self.try_run(line);
        output
            .unwrap_or_else(|error| panic!("{line}: {error}"))
            .trim()
            .to_owned()
    }

    fn log_in(&self, token: &str) -> String {
        let response = self
            .https(NODE)
            .bearer(token)
            .post("/v1/session", &json!({}));
        response.expect(200);
        let cookie = response.header("set-cookie").unwrap();
        cookie.split(';').next().unwrap().to_owned()
    }

    /// Whether a credential is accepted on each interface that takes it.
    fn accepts(&self, credential: &Credential) -> Result<Vec<bool>, String> {
        let https = self.https(NODE);
        let over_http = |client: Client| match client.open("GET", "/v1/hosts", "", b"") {
            Ok(response) if [200, 401].contains(&response.status) => Ok(response.status == 200),
            Ok(response) => Err(format!("status {}", response.status)),
            Err(error) => check_contains(format!("{error:?}"), "Revoked").map(|()| false),
        };

        Ok(match credential {
            Credential::Token(token) => vec![over_http(https.bearer(token))?],
            Credential::Session(cookie) => vec![over_http(https.header("Cookie", cookie))?],
            Credential::ProxyToken(token) => {
                let user = https
                    .header("X-Forwarded-User", "fay")
                    .header("X-Forwarded-Groups", "staff");
                vec![over_http(user.header("Leasehold-Proxy-Token", token))?]
            }
            Credential::JoinToken(token) => match self.try_run(&format!("join {token} --dir late"))
            {
                Ok(_) => vec![true],
                Err(error) => check_contains(error, "unknown, revoked").map(|()| vec![false])?,
            },
            Credential::Certificate(dir) => {
                let store = self
                    .listen_address(NODE, "[store]")
                    .replace("[::]", "[::1]");
                let line = format!(
                    "nodes --store {store} --ca {dir}/ca.pem --cert {dir}/cert.pem --key {dir}/key.pem"
                );
                let over_grpc = match self.try_run(&line) {
                    Ok(_) => true,
                    Err(error) if error.contains("requires the role") => true,
                    Err(error) => check_contains(error, "revoked").map(|()| false)?,
                };
                if !dir.ends_with("admin") && !dir.ends_with("viewer") {
                    return Ok(vec![over_grpc]);
                }

                let [ca, cert, key] =
                    ["ca", "cert", "key"].map(|name| self.path(&format!("{dir}/{name}.pem")));
                let certificate = Some(TlsFiles {
                    ca,
                    cert,
                    key,
                    crl: None,
                });
                vec![
                    over_grpc,
                    over_http(Client {
                        certificate,
                        ..https
                    })?,
                ]
            }
        })
    }

    fn check(&self, cases: &[Case], stage: Stage) {
        for Case {
            label,
            credential,
            is_ended,
        } in cases
        {
            let expected = match (credential, stage) {
                // Trying would use it up.
                (Credential::JoinToken(_), Stage::Before) => continue,
                (_, Stage::Before) => true,
                (Credential::Session(_), Stage::Restored) => false,
                _ => !is_ended,
            };

            // An ended credential gets no time to be refused again after an election or a restore.
            until(label, || {
                let results = self.accepts(credential)?;
                assert!(expected || !results.contains(&true), "{label} still works");
                check_contains(
                    format!("{results:?}"),
                    &format!("{:?}", vec![expected; results.len()]),
                )
            });
        }
    }

    /// Gives an administrator one credential of each kind.
    fn add_user(&self, name: &str, is_ended: bool) -> Vec<Case> {
        let own = format!("-c {name}/admin.toml");
        let shared = self.run(&format!("token create {ROOT} --role admin --uses 2"));
        self.run(&format!("join {shared} --name {name} --dir {name}"));
        let as_viewer = self.run(&format!("token create {ROOT} --role viewer --name {name}"));
        self.run(&format!("join {as_viewer} --dir {name}"));

        let named = self.run(&format!(
            "token create {ROOT} --api --role admin --name {name}"
        ));
        let created = self.run(&format!(
            "token create {own} --api --role admin --name by-{name}"
        ));
        let request = json!({ "name": format!("via-{name}"), "role": "viewer" });
        let delegated = self
            .https(NODE)
            .bearer(&created)
            .post("/v1/tokens", &request)
            .expect(200);

        let mut all = vec![
            (
                "certificate",
                Credential::Certificate(format!("{name}/admin")),
            ),
            (
                "certificate in another role",
                Credential::Certificate(format!("{name}/viewer")),
            ),
            ("session", Credential::Session(self.log_in(&named))),
            ("API token", Credential::Token(named)),
            ("token for another name", Credential::Token(created)),
            (
                "token made with that token",
                Credential::Token(delegated["token"].as_str().unwrap().into()),
            ),
        ];
        if is_ended {
            let named = self.run(&format!("token create {ROOT} --role admin --name {name}"));
            let created = self.run(&format!("token create {own} --role admin"));
            all.extend([
                ("join token for the name", Credential::JoinToken(named)),
                ("join token for any name", Credential::JoinToken(created)),
                ("join token with a use left", Credential::JoinToken(shared)),
            ]);
        }
        cases(name, all, is_ended)
    }

    /// Turns on sign-on, and gives the user `olga` a certificate from the CA directory.
    fn add_proxy_and_offline_user(&mut self) -> Vec<Case> {
        let file = format!("{NODE}/store.toml");
        let table = "\n[http.proxy]\ntoken_name = 'sso'\nviewer_groups = ['staff']\n";
        fs::write(self.path(&file), self.read(&file) + table).unwrap();
        self.restart(NODE);

        self.run("certs issue --dir authority --role admin --name olga --out olga/admin");
        for (from, to) in [
            ("olga/admin/admin-olga.pem", "cert.pem"),
            ("olga/admin/admin-olga.key", "key.pem"),
            ("authority/ca.pem", "ca.pem"),
        ] {
            fs::copy(self.path(from), self.path("olga/admin").join(to)).unwrap();
        }

        let token = |name: &str| {
            self.run(&format!(
                "token create {ROOT} --api --role admin --name {name}"
            ))
        };
        let all = vec![
            (
                "offline certificate",
                Credential::Certificate("olga/admin".into()),
            ),
            ("API token", Credential::Token(token("olga"))),
            ("proxy token", Credential::ProxyToken(token("sso"))),
        ];
        cases("olga or sso", all, true)
    }

    /// The credentials on a machine. `dir` is empty for the first one.
    fn add_machine(&self, dir: &str, roles: &[&str], is_ended: bool) -> Vec<Case> {
        let certificate =
            |role: &&'static str| (*role, Credential::Certificate(format!("{dir}{role}")));
        let known = ["store", "frontend", "admin", "viewer"];
        let mut all = Vec::from_iter(
            known
                .iter()
                .filter(|role| roles.contains(role))
                .map(certificate),
        );
        if !roles.contains(&"admin") {
            return cases(dir, all, is_ended);
        }

        let create = |options: &str| {
            self.run(&format!(
                "token create -c {dir}admin.toml --role admin{options}"
            ))
        };
        if is_ended {
            all.push(("join token", Credential::JoinToken(create(""))));
        }
        let for_others = vec![(
            "API token for others",
            Credential::Token(create(" --api --name ci")),
        )];
        let mut all = cases(dir, all, is_ended);
        all.extend(cases(dir, for_others, false));
        all
    }
}

fn cases(owner: &str, credentials: Vec<(&str, Credential)>, is_ended: bool) -> Vec<Case> {
    let case = |(kind, credential)| Case {
        label: format!("{kind} of `{owner}`"),
        credential,
        is_ended,
    };
    credentials.into_iter().map(case).collect()
}

#[test]
#[ignore = "suite: failures"]
fn ended_access_stays_ended_and_other_access_stays() {
    let mut site = Site::single();
    site.join_stores();
    site.join_frontend("1d");
    let token = site.token("--role store");
    site.run(&format!(
        "join {token} --dir store-4 --address {} --http off",
        free_address()
    ));
    site.start("store-4", &[]);
    site.wait_until_voter("store-4");

    let mut table = site.add_proxy_and_offline_user();
    for (name, is_ended) in [
        ("anna", true),
        ("ben", true),
        ("carl", true),
        ("dora", false),
    ] {
        table.extend(site.add_user(name, is_ended));
    }
    let store_machine = ["store", "admin", "viewer"];
    table.extend(site.add_machine("", &["store", "frontend", "admin", "viewer"], true));
    table.extend(site.add_machine("store-3/", &store_machine, false));
    table.extend(site.add_machine("store-4/", &store_machine, true));
    table.extend(site.add_machine("fe-b/", &["frontend", "viewer"], true));

    let api_token = || {
        site.run(&format!(
            "token create {ROOT} --api --role admin --name erik"
        ))
    };
    let (revoked, kept) = (api_token(), api_token());
    let logged_out = site.log_in(&kept);
    let ended = vec![
        (
            "session of a revoked token",
            Credential::Session(site.log_in(&revoked)),
        ),
        ("revoked token", Credential::Token(revoked.clone())),
        (
            "logged-out session",
            Credential::Session(logged_out.clone()),
        ),
    ];
    table.extend(cases("erik", ended, true));
    table.extend(cases(
        "erik",
        vec![("other token", Credential::Token(kept.clone()))],
        false,
    ));

    site.check(&table, Stage::Before);
    site.run(&format!("backup {ROOT} site.backup"));
    let newer = vec![(
        "token that the backup lacks",
        Credential::Token(api_token()),
    )];
    table.extend(cases("erik", newer, false));

    site.run(&format!("access revoke {ROOT} anna"));
    site.run(&format!("access revoke {ROOT} sso"));
    site.run(&format!(
        "certs revoke {ROOT} --dir authority --role admin --name olga"
    ));
    site.run(&format!("certs revoke {ROOT} --role viewer --name ben"));
    site.https(NODE)
        .bearer(&kept)
        .post(
            "/v1/certificates/revoke?confirm=true",
            &json!({ "name": "carl" }),
        )
        .expect(200);
    site.run(&format!("token revoke {ROOT} {revoked}"));
    site.https(NODE)
        .header("Cookie", &logged_out)
        .delete("/v1/session")
        .expect(204);
    end_machines(&mut site);

    site.check(&table, Stage::After);
    let listed = site.run(&format!("access {ROOT}"));
    let owners = listed
        .lines()
        .skip(1)
        .filter_map(|line| line.split_whitespace().next());
    let mut owners = Vec::from_iter(owners);
    owners.dedup();
    // Two of them own only a join token: store-1 its replacement's, and store.store-2 the one that dora has used once.
    assert_eq!(
        owners,
        [
            "by-dora",
            "ci",
            "dora",
            "erik",
            "store-1",
            "store-2",
            "store-3",
            "store.store-2",
            "via-dora"
        ],
        "{listed}"
    );

    for leader in ["store-3", "store-2"] {
        site.run(&format!("nodes lead {ROOT} {leader}"));
        site.check(&table, Stage::After);
    }

    for node in ["store-2", "store-3"] {
        site.kill(node);
        fs::remove_dir_all(site.path(&format!("{node}/data"))).unwrap();
    }
    site.start("store-2", &[]);
    site.start("store-3", &[]);
    site.refuses("recover site.backup --yes -c anna/admin.toml", "revoked");

    let plan = site.run(&format!("recover {ROOT} site.backup --yes --lost store-1"));
    check_contains(plan, "revocations hold").unwrap();
    site.check(&table, Stage::Restored);
}

/// Ends fe-b, fe-a, store-4 and store-1, each in another way.
fn end_machines(site: &mut Site) {
    site.run(&format!("frontend retire {ROOT} fe-b"));
    site.kill("fe-b");

    site.kill("fe-a");
    let network = site.read("network.toml").replace("fe-a", "fe-c");
    fs::write(site.path("network.toml"), network).unwrap();
    let active = site.admin_json(&["network", "show"])["version"].clone();
    site.run(&format!(
        "network apply {ROOT} network.toml --allow-lease-loss --expected-version {active}"
    ));
    site.run_once_down(&format!("frontend remove {ROOT} fe-a --i-made-sure"));

    site.run(&format!("nodes remove {ROOT} store-4"));
    assert_eq!(site.wait_exit("store-4"), Some(1));

    site.kill("store-1");
    site.refuses(
        "replace-machine -c admin.toml store-1 --i-made-sure",
        "your own access",
    );
    site.run_once_down(&format!("replace-machine {ROOT} store-1 --i-made-sure"));
}

#[test]
fn without_a_leader_a_token_gets_only_status_and_a_logout_holds() {
    let mut site = Site::single();
    site.join_stores();
    let token = site.token("--api --role admin --name anna");
    let api = site.https(NODE).bearer(&token);
    let session = site.https(NODE).header("Cookie", &site.log_in(&token));
    let mut watch = api.stream("/v1/watch/events");
    site.wait_caught_up(NODE);

    site.kill("store-1");
    site.kill("store-3");
    until("a refusal", || {
        check_contains(api.get("/v1/hosts?stale=true").text(), "has no leader")
    });
    api.get("/v1/backup?stale=true").expect(503);
    api.get("/v1/status?stale=true").expect(200);
    while watch.next_event().is_some() {}
    site.run(&format!("hosts {ROOT} --stale"));

    session.delete("/v1/session").expect(204);
    session.get("/v1/session").expect(401);
    site.kill(NODE);
    for node in ["store-1", "store-2", "store-3"] {
        site.start(node, &[]);
    }

    let elsewhere = Client {
        address: site.https("store-3").address,
        ..session
    };
    until("the logout on another node", || {
        let listed = site.try_run("access -c admin.toml")?;
        (!listed.contains("session")).then_some(()).ok_or(listed)
    });
    elsewhere.get("/v1/hosts").expect(401);
    api.get("/v1/hosts").expect(200);
}

#[test]
fn a_restore_without_a_copy_of_the_credentials_ends_all_tokens_and_says_so() {
    for is_reverted in [false, true] {
        let mut site = Site::single();
        site.token("--api --role admin --name anna");
        site.run("backup -c admin.toml site.backup");

        if !is_reverted {
            site.kill("store-1");
            fs::remove_dir_all(site.path("data")).unwrap();
            fs::remove_file(site.path("store/cert.credentials")).unwrap();
            site.start("store-1", &[]);
            site.wait_logged("store-1", "the store node is up");
        }
        let option = if is_reverted { " --reverted" } else { "" };
        let plan = site.run(&format!("recover -c admin.toml site.backup --yes{option}"));
        check_contains(plan, "MAY WORK AGAIN").unwrap();

        let listed = site.run("access -c admin.toml");
        assert!(
            listed.contains("store-1") && !listed.contains("anna"),
            "{listed}"
        );
        assert!(site.list(&["tokens"]).is_empty());
    }
}

#[test]
fn a_credential_does_only_its_job() {
    let site = Site::single();
    for role in ["routes", "viewer"] {
        let token = site.token(&format!("--role {role}"));
        site.run(&format!("join {token} --dir router"));
    }

    site.run("routes --once -c router/routes.toml --interface lo=lan");
    for command in [
        "history 2001:db8:1::7",
        "hosts",
        "find 2001:db8:1::7",
        "events",
    ] {
        site.refuses(
            &format!("{command} -c router/routes.toml"),
            "requires the role",
        );
    }

    let network = site.read("network.toml") + "[options]\ndns_servers = ['2001:db8::53']\n";
    fs::write(site.path("new.toml"), network).unwrap();
    let preview = site.run("network apply --dry-run new.toml -c router/viewer.toml");
    check_contains(preview, "2001:db8::53 added").unwrap();
    site.refuses(
        "network apply new.toml -c router/viewer.toml",
        "requires the role",
    );
}

#[test]
fn a_machine_can_remove_itself_and_a_retired_frontend_can_join_again() {
    let mut site = Site::single();
    site.join_stores();
    site.run("nodes remove store-3 -c store-3/admin.toml");
    site.refuses("status -c store-3/admin.toml", "revoked");

    site.join_frontend("1d");
    site.run("frontend retire fe-b -c admin.toml");
    site.kill("fe-b");
    let token = site.token("--role frontend --name fe-b");
    site.run(&format!("join {token} --dir fe-b"));
    site.start("fe-b", &[]);
    site.wait_serving("fe-b");
}

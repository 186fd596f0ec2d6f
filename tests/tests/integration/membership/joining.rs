//! Sites that grow with `leasehold join`. `tests/manual` builds one on three machines.

use std::fs;

use super::site::{Site, free_address, until};
use crate::http::site::Client;
use crate::site::check_contains;

impl Site {
    pub(super) fn token(&self, options: &str) -> String {
        self.try_run(&format!("token create -c admin.toml {options}"))
            .unwrap()
            .trim()
            .to_owned()
    }

    pub(super) fn join_stores(&mut self) {
        let token = self.token("--role store --uses 2");
        for name in ["store-2", "store-3"] {
            self.join_store(&token, name);
        }
        for name in ["store-2", "store-3"] {
            self.wait_until_voter(name);
        }
        // HTTPS clients can verify the certificates from both `init` and `join`.
        for text in ["store-1.toml", "store-2/store.toml"].map(|file| self.read(file)) {
            let address = text
                .split_once("[http]")
                .unwrap()
                .1
                .split('"')
                .nth(1)
                .unwrap();
            Client::new(address.parse().unwrap(), self.path("authority/ca.pem"))
                .get("/")
                .expect(200);
        }
    }

    pub(super) fn join_store(&mut self, token: &str, name: &str) {
        let address = free_address();
        let http = free_address();
        self.try_run(&format!(
            "join {token} --dir {name} --address {address} --http {http}"
        ))
        .unwrap();
        self.start(name, &[]);
    }

    pub(super) fn wait_until_voter(&self, name: &str) {
        until("a new voter", || {
            let nodes = self.list(&["nodes"]);
            let votes = nodes
                .iter()
                .any(|node| node["name"] == name && node["role"] != "learner");
            votes.then_some(()).ok_or_else(|| self.log(name))
        });
    }

    pub(super) fn join_frontend(&mut self, lifetime: &str) {
        let token = self.token(&format!("--role frontend --cert-lifetime {lifetime}"));
        self.try_run(&format!("join {token} --dir fe-b")).unwrap();
        let keys = format!(
            "[frontend]\nlock_file = \"lock\"\nlisten_address = \"::1\"\nlisten_port = {}",
            self.servers[1].port()
        );
        let text = self.read("fe-b/frontend.toml").replace("[frontend]", &keys);
        fs::write(self.path("fe-b/frontend.toml"), text).unwrap();
        self.start("fe-b", &[]);
        self.wait_serving("fe-b");
    }

    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap_or_default()
    }

    /// Runs `action`, and waits until fe-b has renewed its certificate.
    fn renew_during(&mut self, action: impl FnOnce(&mut Self)) {
        let before = self.read("fe-b/frontend/cert.pem");
        action(self);
        until("a renewal", || {
            (self.read("fe-b/frontend/cert.pem") != before)
                .then_some(())
                .ok_or_else(|| self.log("fe-b"))
        });
    }
}

#[test]
#[ignore = "suite: failures"]
fn joined_nodes_renew_and_outlive_the_only_node_in_their_files() {
    let mut site = Site::single();
    site.join_frontend("20s");
    let network = site.path("network.toml");
    assert_eq!(
        site.admin_json(&["network", "apply", network.to_str().unwrap()])["differences"],
        serde_json::json!([])
    );
    site.admin_json(&["network", "diff", "--exit-code", network.to_str().unwrap()]);
    site.under_load("joining and renewal", |site| {
        site.renew_during(|site| {
            site.join_stores();
            site.wait_caught_up("store-2");
            site.wait_caught_up("store-3");
            until("the saved members", || {
                let saved = site.read("fe-b/frontend/cert.members");
                if saved.lines().count() == 3 {
                    Ok(())
                } else {
                    Err(saved)
                }
            });
            site.kill("store-1");
        });
    });
    site.kill("fe-b");
    site.start("fe-b", &[]);
    site.wait_logged("fe-b", "connected to the store");
    for profile in ["viewer.toml", "fe-b/viewer.toml", "store-2/viewer.toml"] {
        until(profile, || {
            site.try_run(&format!("status -c {profile}")).map(drop)
        });
    }
}

#[test]
fn renewal_keeps_a_key_that_is_in_the_certificates_file() {
    let mut site = Site::single();
    let store = site.token("--role store --cert-lifetime 20s");
    let viewer = site.token("--role viewer --cert-lifetime 20s");
    site.try_run(&format!("join {viewer} --dir anna")).unwrap();
    site.try_run(&format!(
        "join {store} --dir store-2 --address {} --http off",
        free_address()
    ))
    .unwrap();

    let mut combined = Vec::new();
    for stem in ["store-2/store", "anna/viewer", "admin"] {
        let cert = format!("{stem}/cert.pem");
        let key = site.read(&format!("{stem}/key.pem"));
        let text = site.read(&cert) + &key;
        fs::write(site.path(&cert), &text).unwrap();
        combined.push((cert, key, text));

        let file = format!("{stem}.toml");
        fs::write(
            site.path(&file),
            site.read(&file).replace("key.pem", "cert.pem"),
        )
        .unwrap();
    }
    site.start("store-2", &[]);
    site.try_run("certs renew --dir authority admin/cert.pem")
        .unwrap();

    for (cert, key, before) in combined {
        until(&format!("the renewal of {cert}"), || {
            site.try_run("nodes -c anna/viewer.toml")?;
            (site.read(&cert) != before)
                .then_some(())
                .ok_or_else(String::new)
        });
        assert_eq!(site.read(&cert).matches(&key).count(), 1, "{cert}");
    }
}

#[test]
fn join_is_repeatable_and_refuses_unusable_tokens() {
    let mut site = Site::single();
    let expiring = site.token("--role viewer --name late --ttl 1s");
    let token = site.token("--role operator");
    let join = |token: &str, dir: &str| site.try_run(&format!("join {token} --dir {dir}"));
    let refused = |token: &str, dir: &str, why: &str| {
        check_contains(join(token, dir).unwrap_err(), why).unwrap()
    };
    refused(&token.replacen("operator", "admin", 1), "other", "role");
    // Fail after the token has been used.
    fs::create_dir_all(site.path("anna/operator/cert.pem")).unwrap();
    refused(&token, "anna", "cannot write");
    fs::remove_dir(site.path("anna/operator/cert.pem")).unwrap();
    check_contains(join(&token, "anna").unwrap(), "Wrote").unwrap();
    check_contains(join(&token, "anna").unwrap(), "Nothing was changed").unwrap();
    site.try_run("status -c anna/operator.toml").unwrap();
    refused(&token, "other", "used");
    refused(
        &site.token("--role frontend"),
        ".",
        "will not be overwritten",
    );
    until("the token to expire", || {
        site.list(&["token", "list"])
            .iter()
            .all(|token| token["name"] != "late")
            .then_some(())
            .ok_or_else(String::new)
    });
    refused(&expiring, "other", "expired");
    assert_eq!(fs::read_dir(site.path("other")).unwrap().count(), 0);

    let reuse = ["token", "create", "--role", "frontend", "--name", "fe-a"];
    check_contains(
        site.decline(&reuse),
        "already a certificate for frontend fe-a",
    )
    .unwrap();
    let tokens = site.list(&["token", "list"]);
    assert!(tokens.iter().all(|token| token["name"] != "fe-a"));

    // A frontend that is locked out gets new credentials without a restart.
    site.try_run("certs revoke -c admin.toml --role frontend --name fe-a")
        .unwrap();
    site.wait_logged("fe-a", "lost the connection");
    check_contains(
        join(&site.token("--role frontend --name fe-a"), ".").unwrap(),
        "no restart",
    )
    .unwrap();
    site.wait_logged("fe-a", "session resumed");
    site.under_load("new credentials", |_| {});
}

#[test]
#[ignore = "suite: failures"]
fn joined_site_is_recovered_from_the_first_machines_configuration() {
    let mut site = Site::single();
    site.join_frontend("1d");
    site.join_stores();
    until("the saved members", || {
        ["store-2", "store-3"]
            .into_iter()
            .try_for_each(|name| check_contains(site.read("store/cert.members"), name))
    });
    site.under_load("loss of all store disks", |site| {
        for (name, lost) in [
            ("store-1", "data"),
            ("store-2", "store-2"),
            ("store-3", "store-3"),
        ] {
            site.kill(name);
            fs::remove_dir_all(site.path(lost)).unwrap();
        }
        site.start("store-1", &[]);
        site.wait_logged("store-1", "the store node is up");
        site.try_run("recover -c admin.toml --yes --lost store-2,store-3")
            .unwrap();

        // The lost machines' certificates are still valid, so their names are given only to a token that asks for them.
        for name in ["store-2", "store-3"] {
            site.join_store(&site.token(&format!("--role store --name {name}")), name);
            site.wait_until_voter(name);
        }
    });
}

#[test]
#[ignore = "suite: load"]
fn one_minute_certificate_renews_under_load() {
    let mut site = Site::single();
    site.join_stores();
    site.join_frontend("1m");
    site.admin_json(&["frontend", "retire", "fe-a", "--yes"]);
    site.under_load("four renewals of a one-minute certificate", |site| {
        // Each new leader forces a handshake with the current certificate.
        for leader in ["store-2", "store-3", "store-1", "store-2"] {
            site.renew_during(|site| drop(site.admin_json(&["nodes", "lead", leader])));
        }
    });
}

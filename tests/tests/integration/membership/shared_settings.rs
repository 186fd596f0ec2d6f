//! `join` carries the settings that all nodes need alike, and `status` names those that differ.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use leasehold_tests::cluster::binary;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::site::{Site, free_address, until};
use crate::site::check_contains;

/// No lease is assigned and no link uses the lookup, so nothing is sent to these addresses.
const TABLES: &str = "
[dns]
keys = 'store/dns.keys'

[http.proxy]
token_name = 'sign-on'
viewer_groups = ['help-desk']

[[hook]]
name = 'billing'
url = 'http://[::1]:9/hush'
secret_file = 'store/billing.secret'

[[hook]]
name = 'inventory'
program = ['inventory.sh']

[[lookup]]
name = 'crm'
radius = ['[::1]:9']
secret_file = 'store/crm.secret'
attributes.NAS-Identifier = 'site'
";
const FILES: [(&str, &str); 4] = [
    (
        "store/dns.keys",
        "key \"dhcp\" { algorithm hmac-sha256; secret \"hush\"; };",
    ),
    (
        "store/billing.secret",
        "whsec_hushAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
    ),
    ("store/crm.secret", "hush-hush-hush-hush"),
    ("inventory.sh", "#!/bin/sh\n# hush\n"),
];

impl Site {
    fn edit(&self, file: &str, change: impl FnOnce(String) -> String) {
        fs::write(self.path(file), change(self.read(file))).unwrap();
    }

    fn install_files(&self, dir: &str) {
        for (name, text) in FILES {
            let path = self.path(dir).join(name);
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
        }
    }

    /// Returns the warnings.
    fn join_as(&self, role: &str, options: &str) -> String {
        let output = Command::new(binary())
            .args(["join", &self.token(&format!("--role {role}"))])
            .args(options.split(' '))
            .current_dir(self.path("."))
            .output()
            .unwrap();
        let warnings = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{warnings}");
        warnings
    }

    /// Waits until exactly these problems with node files need action.
    fn expect_problems(&self, expected: &[&str]) {
        until("the findings", || {
            let output = self.admin(&["status", "--check"]);
            let status: Value =
                serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))?;
            assert!(!status.to_string().contains("hush"), "{status}");
            assert!(!status.to_string().contains(".secret"), "{status}");

            let mut problems = Vec::new();
            for finding in status["health"].as_array().unwrap() {
                if finding["code"] == "settings_differ" || finding["code"] == "file_missing" {
                    assert_eq!(finding["severity"], "action");
                    problems.extend(finding["details"].as_array().unwrap().clone());
                }
            }
            (problems == expected)
                .then_some(())
                .ok_or_else(|| format!("{problems:?}"))
        });
    }
}

#[test]
fn a_store_node_joins_with_the_settings_and_runs_before_it_has_the_secrets() {
    let mut site = Site::init();
    site.edit("store-1.toml", |text| text.replace("90d", "400d") + TABLES);
    site.edit("store-1.toml", |text| {
        text.replace("copies = 24", "copies = 48")
    });
    site.install_files(".");
    site.start("store-1", &[]);
    until("the network", || {
        site.try_run("network apply -c admin.toml network.toml")
            .map(drop)
    });

    let options = format!(
        "--dir store-2 --address {} --http {}",
        free_address(),
        free_address()
    );
    let warnings = site.join_as("store", &options);
    for (name, _) in FILES {
        check_contains(warnings.clone(), &format!("copy store-2/{name}\n")).unwrap();
    }
    check_contains(warnings.clone(), "hook billing: complete `url`").unwrap();

    let text = site.read("store-2/store.toml");
    for line in [
        "keep = \"400d\"",
        "copies = 48",
        "folder = \"backups\"",
        "\"help-desk\"",
    ] {
        check_contains(text.clone(), line).unwrap();
    }

    site.start("store-2", &[]);
    site.wait_until_voter("store-2");
    site.expect_problems(&[
        "store-2: [dns] is off, because a file that it names is missing",
        "store-2: hook inventory is off, because a file that it names is missing",
        "store-2: lookup crm is off, because a file that it names is missing",
        "hook billing is set on store-1, but not on store-2",
    ]);
    site.try_admin(&["nodes", "lead", "store-2"]).ok();
    until("the leadership to return", || {
        check_contains(site.try_admin(&["events"])?.to_string(), "the leader lacks")
    });

    let seen = [warnings, text, site.log("store-1"), site.log("store-2")].concat();
    assert!(!seen.contains("hush"), "{seen}");

    site.install_files("store-2");
    site.edit("store-2/store.toml", complete);
    site.restart("store-2");
    site.expect_problems(&[]);

    // The history keeps its period until a restart, so that is no difference yet.
    site.edit("store-2/store.toml", |text| {
        text.replace("400d", "30d").replace("/hush", "/hush-2")
    });
    site.signal("store-2", Signal::SIGHUP);
    let url = "`url` of hook billing differs: one value on store-1; another on store-2";
    site.expect_problems(&[url]);

    site.restart("store-2");
    let keep = "`keep` of [history] differs: \"400d\" on store-1; \"30d\" on store-2";
    site.expect_problems(&[keep, url]);
}

/// Does what the comment in a new node's file asks for.
fn complete(text: String) -> String {
    let (before, rest) = text.split_once("uncomment this table.\n").unwrap();
    let (table, after) = rest.split_once("\n\n").unwrap();
    let table = table.replace("# ", "").replace("/\" INCOMPLETE", "/hush\"");
    format!("{before}\n{table}\n\n{after}")
}

#[test]
fn a_site_without_history_and_a_node_without_http_get_no_alarm() {
    let mut site = Site::init();
    site.edit("store-1.toml", |text| {
        text.replace("[history]\nkeep = \"90d\"\n", "")
            + "[http.proxy]\ntoken_name = 'sign-on'\nviewer_groups = ['help-desk']\n"
    });
    site.start("store-1", &[]);
    until("the network", || {
        site.try_run("network apply -c admin.toml network.toml")
            .map(drop)
    });

    let options = format!("--dir store-2 --address {} --http off", free_address());
    assert_eq!(site.join_as("store", &options), "");
    let text = site.read("store-2/store.toml");
    assert!(
        !text.contains("[history]") && !text.contains("[http"),
        "{text}"
    );

    site.start("store-2", &[]);
    site.wait_until_voter("store-2");
    site.wait_caught_up("store-2");
    site.expect_problems(&[]);
}

#[test]
fn a_frontend_joins_with_leasequery_and_leaves_it_off_without_its_key() {
    let mut site = Site::single();
    let tls =
        "[leasequery.tls]\nca = 'frontend/ca.pem'\ncert = 'frontend/cert.pem'\nkey = 'query.key'";
    site.edit("fe-a.toml", |text| {
        format!("{text}\n[leasequery]\nallow = ['::1']\nbulk = true\n{tls}\n")
    });
    site.stop("fe-a");
    site.start("fe-a", &[]);
    let off =
        |name| format!("{name}: [leasequery] is off, because a file that it names is missing");
    site.expect_problems(&[&off("fe-a")]);
    assert!(std::net::TcpStream::connect(site.servers[0]).is_err());

    fs::copy(site.path("frontend/key.pem"), site.path("query.key")).unwrap();
    site.stop("fe-a");
    site.start("fe-a", &[]);
    site.wait_serving("fe-a");
    let warnings = site.join_as("frontend", "--dir fe-b");
    assert_eq!(warnings.matches(": copy ").count(), 1, "{warnings}");
    check_contains(warnings, "[leasequery]: copy fe-b/query.key").unwrap();

    let listen = format!(
        "[frontend]\nlock_file = 'lock'\nlisten_address = '::1'\nlisten_port = {}",
        site.servers[1].port()
    );
    site.edit("fe-b/frontend.toml", |text| {
        text.replace("[frontend]", &listen)
    });
    site.start("fe-b", &[]);
    site.expect_problems(&[&off("fe-b")]);
    site.wait_logged("fe-b", "fe-b/query.key does not exist");

    fs::copy(
        site.path("fe-b/frontend/key.pem"),
        site.path("fe-b/query.key"),
    )
    .unwrap();
    site.edit("fe-b/frontend.toml", |text| {
        text.replace("[\"::1\"]", "[\"::2\"]")
    });
    site.stop("fe-b");
    site.start("fe-b", &[]);
    site.expect_problems(&["`allow` of [leasequery] differs: one value on fe-a; another on fe-b"]);
}

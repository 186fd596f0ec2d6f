//! A machine is lost and replaced. `tests/manual` also runs the printed command verbatim, with `--start`.

use std::fs;
use std::net::TcpListener;
use std::time::UNIX_EPOCH;

use leasehold_proto_grpc::signer::Signer;
use leasehold_proto_grpc::tls::{Material, TlsFiles, certificate_info};
use serde_json::Value;

use super::site::{Site, free_address, until};
use crate::site::check_contains;

impl Site {
    pub(super) fn refuses(&self, line: &str, why: &str) {
        until(line, || match self.try_run(line) {
            Ok(output) => Err(output),
            Err(error) => check_contains(error, why),
        });
    }

    /// Retries until the store has noticed the failure.
    pub(super) fn run_once_down(&self, line: &str) -> String {
        let mut output = String::new();
        until(line, || self.try_run(line).map(|text| output = text));
        output
    }

    /// Starts fe-a from the files that `join` wrote to the directory `fe-a`, with a new lock file.
    fn start_replaced_frontend(&mut self) {
        let keys = format!(
            "[frontend]\nlock_file = \"lock\"\nlisten_address = \"::1\"\nlisten_port = {}",
            self.servers[0].port()
        );
        let text = self.read("fe-a/frontend.toml").replace("[frontend]", &keys);
        fs::write(self.path("fe-a/frontend.toml"), text).unwrap();

        self.start("fe-a", &[]);
        self.wait_serving("fe-a");
    }

    /// Whether each session of fe-a is declared down, oldest first.
    fn declarations(&self) -> Vec<bool> {
        let all = self.list(&["frontends"]);
        let own = all.iter().filter(|session| session["name"] == "fe-a");
        own.map(|session| session["state"] == "declared_down")
            .collect()
    }

    fn withheld(&self) -> Value {
        self.list(&["pools"])[0]["withheld"][0].clone()
    }
}

#[test]
#[ignore = "suite: system"]
fn the_first_machine_is_replaced_with_two_commands() {
    const REPLACE: &str = "replace-machine -c store-2/admin.toml";

    let mut site = Site::single();
    site.join_stores();
    site.join_frontend("1d");
    site.refuses(
        &format!("{REPLACE} store-1 --i-made-sure"),
        "still in contact",
    );
    site.refuses(&format!("{REPLACE} fe-a --i-made-sure"), "still in contact");
    site.refuses(&format!("{REPLACE} dhcp1 --i-made-sure"), "there is no");

    site.kill("store-1");
    site.kill("fe-a");
    fs::write(
        site.path("admin.toml"),
        site.read("store-3/admin.toml")
            .replace("\"admin/", "\"store-3/admin/"),
    )
    .unwrap();
    site.refuses(&format!("{REPLACE} store-1 fe-a"), "--i-made-sure");
    assert_eq!(site.declarations(), [false]);

    site.under_load("replacing a machine", |site| {
        let line = format!("{REPLACE} store-1 fe-a --i-made-sure");
        let first = site.run_once_down(&format!("{line} --output json"));
        let first: Value = serde_json::from_str(&first).unwrap();
        for role in ["store", "frontend"] {
            let token = first[format!("{role}_token")].as_str().unwrap();
            assert!(token.starts_with(&format!("lh1-{role}-")));
        }

        let printed = site.try_run(&line).unwrap();
        let join = printed
            .strip_prefix("leasehold ")
            .unwrap()
            .strip_suffix(" --start\n")
            .unwrap();

        let address = free_address();
        site.try_run(&format!(
            "{join} --dir store-1 --address {address} --http off"
        ))
        .unwrap();
        std::os::unix::fs::symlink("store-1", site.path("fe-a")).unwrap();
        site.start("store-1", &[]);
        site.start_replaced_frontend();
        until("a healthy cluster", || {
            site.try_run("status --check -c store-1/admin.toml")
                .map(drop)
        });
    });
    site.expect_members(&["store-1", "store-2", "store-3"]);
    assert_eq!(site.declarations(), [true, false]);

    site.kill("store-1");
    site.kill("store-3");
    site.refuses(
        &format!("{REPLACE} store-3 --i-made-sure"),
        "recover --lost",
    );
}

#[test]
fn a_lost_learner_is_replaced_by_a_voter() {
    let mut site = Site::single();
    let address = site.start_new("store-2", &["store-1"]);
    site.admin_json(&["nodes", "add", "store-2", &address, "--learner"]);
    site.kill("store-2");

    let printed = site.run_once_down("replace-machine store-2 -c admin.toml --i-made-sure");
    let token = printed.split(' ').nth(2).unwrap();
    site.try_run(&format!(
        "join {token} --dir store-2 --address {} --http off",
        free_address()
    ))
    .unwrap();
    site.start("store-2", &[]);

    site.wait_until_voter("store-2");
    site.expect_members(&["store-1", "store-2"]);
}

#[test]
fn withheld_space_is_shown_and_can_be_freed_after_the_replacement() {
    const DECLARE: &str = "frontend declare-down fe-a -c admin.toml --i-made-sure";

    let mut site = Site::single();
    until("a live frontend", || {
        site.withheld()
            .is_null()
            .then_some(())
            .ok_or_else(String::new)
    });

    site.kill("fe-a");
    until("the note", || {
        check_contains(
            site.try_run("pools -c admin.toml")?,
            "closed while fe-a is down (reopens in ",
        )
    });
    let before = site.withheld();
    assert_eq!(before["count"], site.list(&["pools"])[0]["granted"]);
    assert!(
        before["until_if_declared"].as_str().unwrap() < before["until"].as_str().unwrap(),
        "{before}"
    );

    let token = site.token("--role frontend --name fe-a");
    site.try_run(&format!("join {token} --dir fe-a")).unwrap();
    site.start_replaced_frontend();
    check_contains(
        site.try_run("pools -c admin.toml").unwrap(),
        "declare-down fe-a",
    )
    .unwrap();

    site.try_run(DECLARE).unwrap();
    let after = site.withheld();
    assert!(after["until"].is_string(), "{after}");
    assert_eq!(after["until"], after["until_if_declared"]);

    // The running process is never declared down.
    check_contains(
        site.try_run(DECLARE).unwrap_err(),
        "still sending heartbeats",
    )
    .unwrap();
    assert_eq!(site.declarations(), [true, false]);
}

#[test]
fn a_superseded_process_that_is_connected_cannot_be_declared_down() {
    let mut site = Site::single();
    let [first, second] = [0, 1].map(|at| format!("listen_port = {}", site.servers[at].port()));
    let twin = site
        .read("fe-a.toml")
        .replace("fe-a.lock", "twin/lock")
        .replace(&first, &second);
    let (head, rest) = twin.split_once("[metrics]").unwrap();
    fs::create_dir(site.path("twin")).unwrap();
    fs::write(
        site.path("fe-twin.toml"),
        format!("{head}{}", &rest[rest.find("[tls]").unwrap()..]),
    )
    .unwrap();
    site.start("fe-twin", &[]);
    until("both processes", || {
        check_contains(site.try_run("status -c admin.toml")?, "two processes")
    });

    site.expect_refusal(
        &["frontend", "declare-down", "fe-a", "--i-made-sure"],
        5,
        "still sending heartbeats",
    );
}

#[test]
fn a_store_machines_admin_depends_on_its_node_and_signer() {
    let site = Site::single();
    let join = |options: &str, dir: &str| {
        let token = site.token(options);
        site.try_run(&format!("join {token} --dir {dir}")).unwrap();
    };
    let audit = |dir: &str| format!("audit -c {dir}/admin.toml");
    let [old, new] = ["old", "new"].map(|dir| format!("{dir} --address {}", free_address()));

    join("--role store", &old);
    site.try_run(&audit("old")).unwrap();
    join("--role frontend", "fe-b");
    assert!(!site.path("fe-b/admin.toml").exists());

    // Replacing the node revokes it, and a new certificate from the old files is revoked too.
    join("--role store --name store-2", &new);
    site.try_run("join --local-admin --dir old").unwrap();
    site.refuses(&audit("old"), "revoked");
    join("--role store --name store-2", "new");
    site.try_run(&audit("new")).unwrap();

    // A person's profile can take its place, and is then left alone.
    join("--role admin --name anna", "new");
    site.refuses("join --local-admin --dir new", "will not be overwritten");

    site.try_run(
        "init --dir offline --prefix 2001:db8:1::/64 --store a.example --frontend a.example",
    )
    .unwrap();
    site.refuses(
        "join --local-admin --dir offline/machines/a.example",
        "no signing key",
    );
    assert!(!site.path("offline/machines/a.example/admin").exists());
}

#[test]
#[ignore = "suite: failures"]
fn a_store_machines_admin_is_renewed_when_it_is_used() {
    const LIFETIME_SECS: i64 = 3600;

    let mut site = Site::single();
    site.join_stores();
    let files = TlsFiles {
        ca: site.path("store-2/admin/ca.pem"),
        cert: site.path("store-2/admin/cert.pem"),
        key: site.path("store-2/admin/key.pem"),
        crl: None,
    };
    let material = Material::load(&files).unwrap();
    let first = certificate_info(&material.certificates()[0]).unwrap();
    assert!(first.renews);

    // Replace the certificate with one that has a quarter of its lifetime left.
    let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
    let signer = Signer::load(&site.path("store-2/store/signer.pem"), material.cas());
    let aged = signer.unwrap().unwrap().sign(
        &first.identity,
        &[],
        &first.public_key,
        &first.origin,
        now - LIFETIME_SECS * 3 / 4,
        LIFETIME_SECS,
    );
    fs::write(&files.cert, aged.unwrap()).unwrap();

    site.kill("store-1");
    site.run_once_down("audit -c store-2/admin.toml");

    let material = Material::load(&files).unwrap();
    let renewed = certificate_info(&material.certificates()[0]).unwrap();
    assert_eq!(renewed.identity, first.identity);
    assert!(renewed.not_after_unix_secs >= now + LIFETIME_SECS);
}

#[test]
fn a_command_does_not_wait_for_a_silent_node() {
    let site = Site::single();
    let silent = TcpListener::bind("[::1]:0").unwrap();
    let list = format!("store = [\"{}\", ", silent.local_addr().unwrap());
    fs::write(
        site.path("admin.toml"),
        site.read("admin.toml").replace("store = [", &list),
    )
    .unwrap();

    // Waiting out the timeout would produce a warning.
    let output = site.admin(&["pools"]);
    assert!(output.status.success());
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");

    let output = site.admin(&["status"]);
    check_contains(
        String::from_utf8_lossy(&output.stderr).into(),
        "is unreachable",
    )
    .unwrap();
}

//! `leasehold certs rotate` on a site with join tokens.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_proto_grpc::identity::Role;

use super::site::{Site, until};
use crate::site::check_contains;

const PROFILES: [&str; 8] = [
    "admin.toml",
    "viewer.toml",
    "store-2/admin.toml",
    "store-2/viewer.toml",
    "store-3/admin.toml",
    "store-3/viewer.toml",
    "fe-b/viewer.toml",
    "anna/admin.toml",
];

impl Site {
    fn add_admin(&self, name: &str) {
        let token = self.token(&format!("--role admin --name {name}"));
        self.run(&format!("join {token} --dir {name}"));
    }

    /// Kills the command as soon as it announces a step.
    fn interrupt_rotation(&self, step: &str) {
        let mut command = self.command();
        command.args(["certs", "rotate", "-c", "admin.toml"]);
        let mut child = command
            .current_dir(self.path(""))
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let mut seen = Vec::new();
        let is_reached = lines.map_while(Result::ok).any(|line| {
            seen.push(line.clone());
            line.starts_with(step)
        });
        // Lets it reach some of the nodes.
        std::thread::sleep(Duration::from_millis(30));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(is_reached, "{step}: {seen:#?}");
    }

    /// Signs an admin certificate with a copy of the CA directory. Returns the options that use it.
    fn forge(&self, name: &str) -> String {
        fs::create_dir_all(self.path("stolen")).unwrap();
        for file in ["ca.pem", "ca.key", "crl.pem"] {
            fs::copy(
                self.path("authority").join(file),
                self.path("stolen").join(file),
            )
            .unwrap();
        }
        let ca = CertificateAuthority::open(&self.path("stolen")).unwrap();
        let validity = Validity::days(9).unwrap();
        ca.issue_renewing(Role::Admin, name, validity, &self.path("stolen"))
            .unwrap();

        format!(
            "--store {} --ca stolen/ca.pem --cert stolen/admin-{name}.pem --key stolen/admin-{name}.key",
            self.address("store-1")
        )
    }
}

#[test]
#[ignore = "suite: failures"]
fn an_interrupted_rotation_under_load_locks_out_only_stolen_keys() {
    let mut site = Site::single();
    site.join_stores();
    site.join_frontend("1d");
    for name in ["anna", "idle", "leaver", "midway"] {
        site.add_admin(name);
    }
    site.run("access revoke leaver -c admin.toml");
    let thief = site.forge("anna");
    let api_token = site.token("--api --role viewer --name ci");
    let old_ca = site.read("authority/ca.pem");

    site.under_load("replacing the CA", |site| {
        for step in ["Step 1", "Step 2", "Step 3"] {
            site.interrupt_rotation(step);
            for profile in PROFILES {
                site.run(&format!("status -c {profile}"));
            }
            site.restart("store-3");
            if step == "Step 2" {
                // It trusts only the old CA, which the first node no longer uses.
                let first = site.address("store-1");
                site.run(&format!("status --store {first} --ca midway/admin/ca.pem --cert midway/admin/cert.pem --key midway/admin/key.pem"));
            }
        }
        site.run("certs rotate -c admin.toml");
    });

    until("a healthy cluster", || {
        let output = site.admin(&["status", "--check"]);
        let problems = String::from_utf8_lossy(&output.stdout);
        output.status.success().then_some(()).ok_or(problems.into())
    });

    let new_ca = site.read("authority/ca.pem");
    assert!(new_ca != old_ca && new_ca.matches("BEGIN").count() == 1);
    for profile in PROFILES.iter().chain(&["idle/admin.toml"]) {
        site.run(&format!("status -c {profile}"));
    }
    for dir in [
        "store",
        "frontend",
        "store-2/store",
        "store-3/admin",
        "fe-b/frontend",
        "idle/admin",
    ] {
        assert_eq!(site.read(&format!("{dir}/ca.pem")), new_ca, "{dir}");
    }
    site.https("store-2")
        .bearer(&api_token)
        .get("/v1/hosts")
        .expect(200);

    site.refuses(&format!("status {thief}"), "does not come from a join");
    site.refuses("status -c leaver/admin.toml", "it was revoked");
}

#[test]
fn another_machine_rotates_twice_without_the_ca_directory() {
    const ROTATE: &str = "certs rotate -c store-2/admin.toml";

    let mut site = Site::single();
    site.join_stores();
    site.add_admin("idle");
    site.stop("fe-a");
    let thief = site.forge("mallory");
    site.run(&format!("status {thief}"));

    until("a refusal", || {
        let refusal = site
            .try_run(&format!("{ROTATE} --dir nowhere"))
            .unwrap_err();
        check_contains(refusal.clone(), "admin mallory")?;
        check_contains(refusal, "frontend fe-a")
    });
    assert!(!site.path("nowhere").exists());

    // The first machine vouches for its own certificates.
    fs::remove_dir_all(site.path("authority")).unwrap();
    site.refuses("certs rotate -c admin.toml", "admin mallory");
    site.run(&format!("{ROTATE} --force"));
    site.token("--api --role admin --name planted");
    check_contains(site.run(ROTATE), "planted").unwrap();

    for profile in [
        "admin.toml",
        "viewer.toml",
        "store-3/admin.toml",
        "store-3/viewer.toml",
        "idle/admin.toml",
    ] {
        site.run(&format!("status -c {profile}"));
    }
    site.refuses(&format!("status {thief}"), "does not come from a join");

    site.expect_refusal(&["status", "--wait", "0s"], 7, "relationship main is");
    site.start("fe-a", &[]);
    site.run("status --wait -c admin.toml");
    site.wait_serving("fe-a");
    site.add_admin("new");
}

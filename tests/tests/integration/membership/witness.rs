//! Two machines that take over by themselves, with a witness in a directory or an S3 bucket.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use leasehold_tests::netns::Proc;
use nix::sys::signal::Signal;

use super::site::{Site, free_address, until};
use super::two_machines::{FIRST, Machine, SECOND};
use crate::site::check_contains;

const TAKEN_OVER: &str = "this node is the only voter until";
const SECRET: &str = "a secret of the bucket";

impl Site {
    /// Only the first node's file names the witness. `join` passes it on.
    fn with_witness(keys: &str) -> Self {
        let mut site = Self::single();
        site.stop("store-1");
        let text = format!("{}\n[witness]\n{keys}\n", site.read("store-1.toml"));
        fs::write(site.path("store-1.toml"), text).unwrap();
        site.start("store-1", &[]);
        site.expect_members_soon(&["store-1"]);

        let site = site.with_second_machine();
        site.expect_witness_ready();
        site
    }

    fn with_directory(dir: &Path) -> Self {
        Self::with_witness(&format!("location = {dir:?}"))
    }

    fn expect_members_soon(&self, members: &[&str]) {
        until("a leader", || self.try_run("nodes -c admin.toml").map(drop));
        self.expect_members(members);
    }

    fn expect_witness_ready(&self) {
        until("a confirmed witness", || {
            let report = self.try_run("status --check -c admin.toml")?;
            match report.contains("loses quorum") || report.contains("witness") {
                true => Err(report),
                false => Ok(()),
            }
        });
    }

    fn expect_finding(&self, text: &str) {
        until(text, || {
            let mut command = self.command();
            command.args(["status", "--stale", "--check", "-c"]);
            let output = command.arg(self.path("admin.toml")).output().unwrap();
            let report = [output.stdout, output.stderr].concat();
            check_contains(String::from_utf8(report).unwrap(), text)
        });
    }

    /// The survivor's frontend restarts too, so it serves nobody without the store.
    fn lose_and_regain(&mut self, lost: Machine, survivor: Machine, seed: u64) {
        let before = self.lease_to_new_clients(seed);
        self.fail(lost);
        self.kill(survivor[1]);
        self.start(survivor[1], &[]);

        self.wait_logged(survivor[0], TAKEN_OVER);
        self.wait_serving(survivor[1]);
        let after = self.lease_to_new_clients(seed + 1);
        assert!(after.iter().all(|lease| !before.contains(lease)));

        self.boot(lost);
        self.wait_serving(lost[1]);
        self.wait_until_voter(lost[0]);
        self.expect_witness_ready();
        self.expect_recorded(&[before, after].concat());
    }

    fn try_takeover_from(&self, lost: Machine, options: &str) -> Result<String, String> {
        self.try_run(&format!(
            "recover -c admin.toml --yes --lost {}{options}",
            lost[0]
        ))
    }
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn either_machine_takes_over_with_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let mut site = Site::with_directory(dir.path());
    site.lose_and_regain(FIRST, SECOND, 20);
    site.lose_and_regain(SECOND, FIRST, 30);
}

// Covers R11.
#[test]
#[ignore = "suite: interop"]
fn either_machine_takes_over_with_a_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let _server = start_s3_server(dir.path(), &address);

    let secret_file = dir.path().join("secret");
    fs::write(&secret_file, format!("{SECRET}\r\n")).unwrap();
    let mut site = Site::with_witness(&format!(
        "location = \"s3://dhcp/site\"\nendpoint = \"http://{address}\"\naccess_key_id = \"leasehold\"\n\
         secret_file = {secret_file:?}"
    ));
    site.lose_and_regain(FIRST, SECOND, 20);
    site.lose_and_regain(SECOND, FIRST, 30);

    let objects = fs::read_dir(dir.path().join("data/dhcp/site")).unwrap();
    let names = objects.map(|entry| entry.unwrap().path());
    let claims = names.filter(|name| name.extension().is_some_and(|it| it == "claim"));
    assert_eq!(claims.count(), 2);
}

fn start_s3_server(dir: &Path, address: &str) -> Proc {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/test/s3-server.sh");
    let found = Command::new(script).output().unwrap();
    assert!(found.status.success(), "{found:?}");

    fs::create_dir_all(dir.join("data/dhcp")).unwrap();
    let mut command = Command::new(String::from_utf8(found.stdout).unwrap().trim());
    command
        .args(["server", "--address", address])
        .arg(dir.join("data"))
        .env("HOME", dir)
        .env("MINIO_ROOT_USER", "leasehold")
        .env("MINIO_ROOT_PASSWORD", SECRET)
        .env("MINIO_UPDATE", "off")
        .env("MINIO_BROWSER", "off");
    let server = Proc::start("minio", &mut command, &dir.join("log")).unwrap();

    until("the S3 server", || {
        TcpStream::connect(address)
            .map(drop)
            .map_err(|error| error.to_string())
    });
    server
}

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn a_node_that_has_missed_a_takeover_cannot_take_over() {
    let dir = tempfile::tempdir().unwrap();
    let mut site = Site::with_directory(dir.path());
    site.fail(FIRST);
    site.wait_logged(SECOND[0], TAKEN_OVER);
    site.wait_serving(SECOND[1]);
    let leases = site.lease_to_new_clients(20);

    site.fail(SECOND);
    site.boot(FIRST);
    site.expect_finding("store-2 has taken over");
    let plan = site.try_takeover_from(SECOND, " --dry-run").unwrap();
    check_contains(plan, "store-2 has taken over").unwrap();
    for options in ["", " --without-witness"] {
        let refusal = site.try_takeover_from(SECOND, options).unwrap_err();
        check_contains(refusal, "store-2 has taken over").unwrap();
    }

    // An emptied witness has lost the claim, and grants nothing.
    fs::remove_dir_all(dir.path()).unwrap();
    site.expect_finding("this node's marker is not in it");
    assert!(!site.log(FIRST[0]).contains(TAKEN_OVER));

    site.boot(SECOND);
    site.wait_until_voter(FIRST[0]);
    site.expect_witness_ready();
    site.expect_recorded(&leases);
}

#[test]
#[ignore = "suite: failures"]
fn without_its_witness_the_pair_runs_on_and_an_operator_can_take_over() {
    let dir = tempfile::tempdir().unwrap();
    let share = dir.path().join("share");
    let mut site = Site::with_directory(&share);

    fs::remove_dir_all(&share).unwrap();
    fs::write(&share, "").unwrap();
    site.expect_finding("grants no takeover");
    site.under_load("the witness is away", |_| {});

    site.fail(FIRST);
    let refusal = site.try_takeover_from(FIRST, "").unwrap_err();
    check_contains(refusal, "--without-witness").unwrap();
    site.try_takeover_from(FIRST, " --without-witness").unwrap();

    fs::remove_file(&share).unwrap();
    site.boot(FIRST);
    site.wait_until_voter(FIRST[0]);
    site.expect_witness_ready();
}

#[test]
#[ignore = "suite: failures"]
fn a_planned_stop_leaves_the_other_node_with_a_quorum() {
    let dir = tempfile::tempdir().unwrap();
    let mut site = Site::with_directory(dir.path());

    // First a follower stops, and then the leader.
    site.admin_json(&["nodes", "lead", FIRST[0]]);
    for (stopping, other) in [(SECOND[0], FIRST[0]), (FIRST[0], SECOND[0])] {
        site.under_load("a planned stop", |site| {
            site.stop(stopping);
            check_contains(site.log(stopping), "the other node is the only voter").unwrap();
            site.lease_to_new_clients(20);
            site.expect_finding("is unreachable, and has no vote");
            assert!(!site.log(other).contains("restarting to continue"));

            site.start(stopping, &[]);
            site.wait_until_voter(stopping);
            site.expect_witness_ready();
        });
    }
}

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn a_frozen_leader_follows_the_node_that_has_taken_over() {
    let dir = tempfile::tempdir().unwrap();
    let mut site = Site::with_directory(dir.path());
    site.admin_json(&["nodes", "lead", FIRST[0]]);

    site.under_load("a frozen leader", |site| {
        site.signal(FIRST[0], Signal::SIGSTOP);
        site.wait_logged(SECOND[0], TAKEN_OVER);
        site.signal(FIRST[0], Signal::SIGCONT);
        site.expect_witness_ready();
    });
    assert!(!site.log(FIRST[0]).contains(TAKEN_OVER));
    site.expect_full_service();
}

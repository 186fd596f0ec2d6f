//! The site of docs/guides/planning.md#two-machines: each machine has a voting store node and a frontend.

use std::net::Ipv6Addr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold_load::{Plan, Run};
use leasehold_tests::cluster::{KillOnDrop, LINK_ADDRESS, binary};
use nix::sys::signal::Signal;

use super::site::{Site, free_address, until};
use crate::site::{TIMEOUT, check_contains};

/// The names of a machine's store node and frontend.
pub(super) type Machine = [&'static str; 2];

pub(super) const FIRST: Machine = ["store-1", "fe-a"];
pub(super) const SECOND: Machine = ["store-2", "fe-b"];

impl Site {
    fn two_machines() -> Self {
        Self::single().with_second_machine()
    }

    pub(super) fn with_second_machine(self) -> Self {
        let mut site = self;
        let token = site.token("--role store");
        let address = free_address();
        site.try_run(&format!(
            "join {token} --dir store-2 --address {address} --http off"
        ))
        .unwrap();
        site.start("store-2", &[]);
        site.wait_until_voter("store-2");
        site.join_frontend("1d");
        site.expect_full_service();
        site.under_load("two machines", |_| {});
        site
    }

    pub(super) fn fail(&mut self, machine: Machine) {
        for name in machine.iter() {
            self.kill(name);
        }
    }

    pub(super) fn boot(&mut self, machine: Machine) {
        for name in machine.iter() {
            self.start(name, &[]);
        }
    }

    fn take_over_from(&self, lost: Machine) -> String {
        self.try_run(&format!("recover -c admin.toml --yes --lost {}", lost[0]))
            .unwrap()
    }

    pub(super) fn lease_to_new_clients(&self, seed: u64) -> Vec<String> {
        let plan = Plan {
            seed,
            duration: Duration::from_secs(1),
            grace: TIMEOUT,
            ..Plan::relayed(self.servers.clone(), LINK_ADDRESS, 5)
        };
        let held = Run::start(plan).unwrap().join().unwrap().held;
        assert_eq!(held.len(), 5);

        let leases: Vec<_> = held
            .iter()
            .map(|held| Ipv6Addr::from_bits(held.prefix.bits()).to_string())
            .collect();
        self.expect_recorded(&leases);
        leases
    }

    pub(super) fn expect_recorded(&self, leases: &[String]) {
        for lease in leases {
            until(lease, || {
                check_contains(
                    self.try_run(&format!("lease {lease} -c admin.toml"))?,
                    "ACTIVE",
                )
            });
        }
    }

    fn cluster_id(&self) -> String {
        self.admin_json(&["status"])["cluster_id"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Starts a takeover by the first machine, and returns as soon as its store node logs `event`.
    fn take_over_until(&self, event: &str) -> KillOnDrop {
        let before = self.log(FIRST[0]).len();
        let mut command = Command::new(binary());
        command
            .args(["recover", "--yes", "--lost", SECOND[0], "-c"])
            .arg(self.path("admin.toml"));
        let recover = KillOnDrop(command.stdout(Stdio::null()).spawn().unwrap());

        let started = Instant::now();
        while !self.log(FIRST[0])[before..].contains(event) {
            assert!(
                started.elapsed() < TIMEOUT,
                "{event}: {}",
                self.log(FIRST[0])
            );
            std::thread::sleep(Duration::from_micros(200));
        }
        recover
    }

    /// Waits until the second node votes again.
    fn expect_rejoined(&self) {
        self.wait_caught_up(SECOND[0]);
        self.wait_until_voter(SECOND[0]);
        self.expect_full_service();
    }

    pub(super) fn expect_full_service(&self) {
        until("a healthy cluster", || {
            self.try_run("status --check -c admin.toml").map(drop)
        });
        self.expect_members(&["store-1", "store-2"]);
    }
}

#[test]
#[ignore = "suite: failures"]
fn either_machine_can_fail_and_return_without_an_operator() {
    let mut site = Site::two_machines();
    for machine in [FIRST, SECOND] {
        site.fail(machine);
        // The load starts, and clients are served, before the machine returns.
        site.under_load("an outage and its end", |site| {
            site.boot(machine);
            site.wait_serving(machine[1]);
            site.expect_full_service();
        });
    }
}

fn recover_without(lost: Machine, survivor: Machine) {
    let mut site = Site::two_machines();
    let cluster_id = site.cluster_id();
    site.fail(lost);
    site.under_load("an outage and the recovery", |site| {
        let advice = site.try_run("status -c admin.toml").unwrap_err();
        check_contains(advice, &format!("recover --lost {}", lost[0])).unwrap();
        let refusal = site.try_run("recover -c admin.toml --yes").unwrap_err();
        check_contains(refusal, &format!("`--lost {}`", lost[0])).unwrap();
        check_contains(site.take_over_from(lost), "the only voter").unwrap();
    });
    site.expect_members(if lost == FIRST {
        &["store-1?", "store-2"]
    } else {
        &["store-1", "store-2?"]
    });
    assert_eq!(site.cluster_id(), cluster_id);
    check_contains(site.try_run("audit -c admin.toml").unwrap(), "TakeOver").unwrap();

    // The survivor can now change the configuration and start its frontend.
    site.try_run(
        "hosts add printer -c admin.toml --link-layer 52:54:00:12:34:56 --hostname printer",
    )
    .unwrap();
    site.stop(survivor[1]);
    site.start(survivor[1], &[]);
    site.wait_serving(survivor[1]);
    site.under_load("the machine returns with its old data", |site| {
        site.boot(lost);
        site.wait_until_voter(lost[0]);
        site.wait_serving(lost[1]);
    });
    site.expect_members(&["store-1", "store-2"]);
}

#[test]
#[ignore = "suite: failures"]
fn the_second_machine_takes_over_the_store() {
    recover_without(FIRST, SECOND);
}

#[test]
#[ignore = "suite: failures"]
fn the_first_machine_takes_over_the_store() {
    recover_without(SECOND, FIRST);
}

/// What the survivor logs before it writes the change, afterwards, during its restart and once it is elected.
const STEPS: [&str; 4] = [
    "restarting to continue",
    "the only voter until",
    "opened data directory",
    "is now the leader",
];

#[test]
#[ignore = "suite: failures"]
fn a_takeover_can_be_killed_at_each_step_and_repeated() {
    let mut site = Site::two_machines();
    let cluster_id = site.cluster_id();

    for step in STEPS {
        site.under_load(step, |site| {
            site.kill(SECOND[0]);
            let recover = site.take_over_until(step);
            site.kill(FIRST[0]);
            drop(recover);

            site.start(FIRST[0], &[]);
            site.take_over_from(SECOND);
            site.expect_members(&["store-1", "store-2?"]);
            site.start(SECOND[0], &[]);
            site.expect_rejoined();
        });
        assert_eq!(site.cluster_id(), cluster_id);
    }
}

#[test]
#[ignore = "suite: failures"]
fn the_lost_leader_can_return_at_each_step_of_a_takeover() {
    let mut site = Site::two_machines();
    let cluster_id = site.cluster_id();

    for step in STEPS {
        site.admin_json(&["nodes", "lead", SECOND[0]]);
        site.under_load(step, |site| {
            site.signal(SECOND[0], Signal::SIGSTOP);
            let mut recover = site.take_over_until(step);
            site.signal(SECOND[0], Signal::SIGCONT);

            // The command may report that the node's state has changed.
            recover.0.wait().unwrap();
            site.expect_rejoined();
        });
        assert_eq!(site.cluster_id(), cluster_id);
    }
}

#[test]
#[ignore = "suite: failures"]
fn a_takeover_on_both_machines_is_detected_and_keeps_the_data_of_both() {
    let mut site = Site::two_machines();
    site.fail(SECOND);
    site.take_over_from(SECOND);
    site.admin_json(&[
        "hosts",
        "add",
        "only-on-store-1",
        "--link-layer",
        "52:54:00:00:00:01",
        "--hostname",
        "a",
    ]);

    let mut leases = site.lease_to_new_clients(11);
    site.fail(FIRST);
    site.boot(SECOND);
    site.take_over_from(FIRST);
    site.admin_json(&[
        "hosts",
        "add",
        "only-on-store-2",
        "--link-layer",
        "52:54:00:00:00:02",
        "--hostname",
        "b",
    ]);
    site.wait_serving(SECOND[1]);

    leases.extend(site.lease_to_new_clients(12));

    // Only the store nodes know these leases.
    site.kill(SECOND[1]);
    site.start(FIRST[0], &[]);
    for [node, _] in [FIRST, SECOND] {
        site.wait_logged(node, "different entries; refusing frontends");
    }
    let status = leasehold_tests::released::admin(
        &binary(),
        &site.path("admin.toml"),
        &["status", "--check"],
    );
    assert!(!status.status.success());
    check_contains(
        String::from_utf8([status.stdout, status.stderr].concat()).unwrap(),
        "have committed different entries",
    )
    .unwrap();

    // Neither log has overwritten the other.
    for (node, other) in [(FIRST[0], SECOND[0]), (SECOND[0], FIRST[0])] {
        site.stop(other);
        let hosts = site.try_run("hosts --stale -c admin.toml").unwrap();
        check_contains(hosts, &format!("only-on-{node}")).unwrap();
        site.start(other, &[]);
        site.wait_logged(other, "have committed different entries");
    }

    let report = site.try_run("recover -c admin.toml --yes").unwrap();
    check_contains(report, "Two nodes have committed different entries").unwrap();
    site.expect_members(&["store-1", "store-2"]);
    for [node, frontend] in [FIRST, SECOND] {
        site.wait_logged(node, "data was set aside");
        site.start(frontend, &[]);
        site.wait_serving(frontend);
    }
    site.expect_recorded(&leases);
}

// Covers R11.
#[test]
#[ignore = "suite: failures"]
fn a_replaced_machine_that_is_started_again_exits() {
    let mut site = Site::two_machines();
    site.fail(SECOND);
    site.take_over_from(SECOND);
    until("the replacement", || {
        site.try_run("replace-machine store-2 fe-b --i-made-sure -c admin.toml")
            .map(drop)
    });

    site.start(SECOND[0], &[]);
    assert_ne!(site.wait_exit(SECOND[0]), Some(0));
    check_contains(
        site.log(SECOND[0]),
        "was removed from the store or replaced",
    )
    .unwrap();
}

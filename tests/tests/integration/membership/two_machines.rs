//! The site of docs/guides/planning.md#two-machines: each machine has a voting store node and a frontend.

use super::site::{Site, free_address, until};
use crate::site::check_contains;

/// The names of a machine's store node and frontend.
type Machine = [&'static str; 2];

const FIRST: Machine = ["store-1", "fe-a"];
const SECOND: Machine = ["store-2", "fe-b"];

impl Site {
    fn two_machines() -> Self {
        let mut site = Self::single();
        let (token, address) = (site.token("--role store"), free_address());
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

    fn fail(&mut self, machine: Machine) {
        for name in machine.iter() {
            self.kill(name);
        }
    }

    fn boot(&mut self, machine: Machine) {
        for name in machine.iter() {
            self.start(name, &[]);
        }
    }

    fn expect_full_service(&self) {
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
    site.fail(lost);
    site.under_load("an outage and the recovery", |site| {
        let refusal = site.try_run("recover -c admin.toml --yes").unwrap_err();
        check_contains(refusal, &format!("`--lost {}`", lost[0])).unwrap();
        site.try_run(&format!("recover -c admin.toml --yes --lost {}", lost[0]))
            .unwrap();
    });
    site.expect_members(&[survivor[0]]);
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

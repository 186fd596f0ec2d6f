//! Runs Debian's client and relay programs through every case they support, against a pair whose active frontend is
//! killed midway. The whole life of a lease also runs against one frontend.
//!
//! The cases are in `leasehold_tests::clients`. This file names them by requirement and decides which share a lab.
//! Tests can run in parallel, since each has its own lab and mostly waits. Results go to `test-tables/clients.table`
//! in cargo's target directory.

use leasehold_tests::clients::decline::decline;
use leasehold_tests::clients::information::information;
use leasehold_tests::clients::reconfigure::reconfigure;
use leasehold_tests::clients::relayed::through_relays;
use leasehold_tests::clients::site::{ClientSite, Frontends, Program, run_case};
use leasehold_tests::clients::{confirm_release, failover, lifecycle};
use leasehold_tests::interop::{INFINITE, Setup};
use leasehold_tests::netns::relay::{self, Upstream};
use leasehold_tests::netns::{ClientMode, Side};

/// T1 is 28 s and T2 is 44 s. They must not be closer, since `systemd-networkd` may be ten seconds late for T1, and takes
/// up to a tenth off T2. The valid lifetime is long enough for all clients to rebind.
fn setup() -> Setup {
    Setup {
        preferred_secs: 56,
        valid_secs: 112,
        ..Setup::default()
    }
}

fn full_lifecycle(test: &str, frontends: Frontends) {
    run_case(test, frontends, setup(), |site| {
        let servers = [Side::A, Side::B]
            .map(|side| site.lab.near_address(side))
            .to_vec();
        let _relay = relay::start(site.lab, &Upstream::Unicast(servers))?;
        lifecycle::add_all_clients(site)?;
        lifecycle::obtain(site, |mode| match mode {
            ClientMode::Address => "obtain IA_NA",
            ClientMode::Prefix => "obtain IA_PD",
            ClientMode::Both | ClientMode::Information => "obtain both",
        })?;
        lifecycle::renew(site)?;
        lifecycle::rebind(site)?;
        confirm_release::confirm(site)?;
        confirm_release::confirm_elsewhere(site)?;
        confirm_release::release(site)
    });
}

// Covers SV-312, SV-321, SV-323, SV-331, SV-341, SV-361.
#[test]
#[ignore = "suite: interop"]
fn every_program_is_served_from_solicit_to_release() {
    full_lifecycle(
        "every_program_is_served_from_solicit_to_release",
        Frontends::One,
    );
}

// Covers SV-313, SV-321, SV-323, SV-331, SV-341, SV-361.
#[test]
#[ignore = "suite: interop"]
fn every_program_is_served_from_solicit_to_release_through_kill_9() {
    full_lifecycle(
        "every_program_is_served_from_solicit_to_release_through_kill_9",
        Frontends::Pair,
    );
}

/// Twenty clients of each program, all started at once.
fn twenty_clients(site: &mut ClientSite<'_>) -> anyhow::Result<()> {
    for program in Program::ALL {
        for _ in 0..20 {
            site.add(program, ClientMode::Address)?;
        }
    }
    lifecycle::obtain(site, |_| "twenty at once")
}

// Covers SV-107, SV-313.
#[test]
#[ignore = "suite: interop"]
fn twenty_clients_of_every_program_are_served_at_once_through_kill_9() {
    let test = "twenty_clients_of_every_program_are_served_at_once_through_kill_9";
    run_case(test, Frontends::Pair, setup(), twenty_clients);
}

/// Infinite leases, which `clients::decline` needs.
fn infinite_leases() -> Setup {
    Setup {
        preferred_secs: INFINITE,
        valid_secs: INFINITE,
        ..Setup::default()
    }
}

// Covers SV-314, SV-371.
#[test]
#[ignore = "suite: interop"]
fn clients_decline_an_address_that_another_host_uses_through_kill_9() {
    let test = "clients_decline_an_address_that_another_host_uses_through_kill_9";
    run_case(test, Frontends::Pair, infinite_leases(), decline);
}

// Covers SV-351.
#[test]
#[ignore = "suite: system"]
fn every_program_gets_information_through_kill_9() {
    run_case(
        "every_program_gets_information_through_kill_9",
        Frontends::Pair,
        setup(),
        information,
    );
}

// Covers SV-103, SV-152, SV-171, SV-172.
#[test]
#[ignore = "suite: interop"]
fn every_program_is_served_behind_every_relay_through_kill_9() {
    let test = "every_program_is_served_behind_every_relay_through_kill_9";
    run_case(test, Frontends::Pair, setup(), through_relays);
}

/// T1 is beyond the end of the case, so every Renew must be due to a Reconfigure.
fn with_reconfigure() -> Setup {
    Setup {
        preferred_secs: 3600,
        valid_secs: 7200,
        reconfigure: true,
        ..Setup::default()
    }
}

// Covers SV-401, SV-402, SV-404, SV-405, SV-406.
#[test]
#[ignore = "suite: interop"]
fn clients_renew_on_reconfigure_through_kill_9() {
    let test = "clients_renew_on_reconfigure_through_kill_9";
    run_case(test, Frontends::Pair, with_reconfigure(), reconfigure);
}

// Covers FO-104.
#[test]
#[ignore = "suite: system"]
fn renew_is_answered_by_the_partner_after_kill_9_direct_and_relayed() {
    let test = "renew_is_answered_by_the_partner_after_kill_9_direct_and_relayed";
    run_case(test, Frontends::Both, Setup::default(), failover::kill);
}

// Covers FO-104.
#[test]
#[ignore = "suite: interop"]
fn renew_is_answered_by_the_partner_when_only_the_client_network_is_cut() {
    let test = "renew_is_answered_by_the_partner_when_only_the_client_network_is_cut";
    run_case(
        test,
        Frontends::Both,
        Setup::default(),
        failover::silent_cut,
    );
}

// Covers FO-104.
#[test]
#[ignore = "suite: interop"]
fn rebind_after_an_outage_of_both_gives_the_same_leases() {
    let test = "rebind_after_an_outage_of_both_gives_the_same_leases";
    run_case(test, Frontends::Both, Setup::default(), failover::outage);
}

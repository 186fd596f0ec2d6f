//! Debian's client and relay programs in network namespaces. Each goes through every case that it supports: with one
//! frontend, and with a pair whose serving frontend is killed in the middle of the case.
//!
//! The cases are in `leasehold_tests::clients`. This file names them by requirement and decides which of them share a
//! lab. The tests may run in parallel: each has its own lab, and mostly waits. All rows are in
//! `test-tables/clients.table` in cargo's target directory.

use leasehold_tests::clients::decline::decline;
use leasehold_tests::clients::information::information;
use leasehold_tests::clients::reconfigure::reconfigure;
use leasehold_tests::clients::relayed::through_relays;
use leasehold_tests::clients::site::{ClientSite, Frontends, Program, run_case};
use leasehold_tests::clients::{lifecycle, returning};
use leasehold_tests::interop::{ENDLESS, Setup};
use leasehold_tests::netns::relay::{self, Upstream};
use leasehold_tests::netns::{Ask, Side};

/// T1 is 28 s and T2 is 44 s. They must not be closer, since `systemd-networkd` may be ten seconds late for T1, and takes
/// up to a tenth off T2. The valid lifetime is long enough for all clients to rebind.
fn setup() -> Setup {
    Setup { preferred_secs: 56, valid_secs: 112, ..Setup::default() }
}

fn whole_life(test: &str, frontends: Frontends) {
    run_case(test, frontends, setup(), |site| {
        let servers = [Side::A, Side::B].map(|side| site.lab.near_address(side)).to_vec();
        let _relay = relay::start(site.lab, &Upstream::Unicast(servers))?;
        lifecycle::invite_all(site)?;
        lifecycle::obtain(site, |ask| match ask {
            Ask::Address => "obtain IA_NA",
            Ask::Prefix => "obtain IA_PD",
            Ask::Both | Ask::Information => "obtain both",
        })?;
        lifecycle::renew(site)?;
        lifecycle::rebind(site)?;
        returning::confirm(site)?;
        returning::confirm_elsewhere(site)?;
        returning::release(site)
    });
}

#[test]
#[ignore = "needs root"]
fn sv_312_sv_321_sv_323_sv_331_sv_341_sv_361_every_program_from_solicit_to_release() {
    whole_life(
        "sv_312_sv_321_sv_323_sv_331_sv_341_sv_361_every_program_from_solicit_to_release",
        Frontends::One,
    );
}

#[test]
#[ignore = "needs root"]
fn sv_313_sv_321_sv_323_sv_331_sv_341_sv_361_every_program_from_solicit_to_release_through_kill_9() {
    whole_life(
        "sv_313_sv_321_sv_323_sv_331_sv_341_sv_361_every_program_from_solicit_to_release_through_kill_9",
        Frontends::Pair,
    );
}

/// Twenty clients of each program, all started at once.
fn twenty(site: &mut ClientSite<'_>) -> anyhow::Result<()> {
    for program in Program::ALL {
        for _ in 0..20 {
            site.add(program, Ask::Address)?;
        }
    }
    lifecycle::obtain(site, |_| "twenty at once")
}

#[test]
#[ignore = "needs root"]
fn sv_107_sv_313_twenty_clients_of_every_program_at_once() {
    run_case("sv_107_sv_313_twenty_clients_of_every_program_at_once", Frontends::One, setup(), twenty);
}

#[test]
#[ignore = "needs root"]
fn sv_107_sv_313_twenty_clients_of_every_program_at_once_through_kill_9() {
    let test = "sv_107_sv_313_twenty_clients_of_every_program_at_once_through_kill_9";
    run_case(test, Frontends::Pair, setup(), twenty);
}

/// Infinite leases, which `clients::decline` needs.
fn without_end() -> Setup {
    Setup { preferred_secs: ENDLESS, valid_secs: ENDLESS, ..Setup::default() }
}

#[test]
#[ignore = "needs root"]
fn sv_314_sv_371_decline_of_an_address_that_another_host_uses() {
    run_case(
        "sv_314_sv_371_decline_of_an_address_that_another_host_uses",
        Frontends::One,
        without_end(),
        decline,
    );
}

#[test]
#[ignore = "needs root"]
fn sv_314_sv_371_decline_of_an_address_that_another_host_uses_through_kill_9() {
    let test = "sv_314_sv_371_decline_of_an_address_that_another_host_uses_through_kill_9";
    run_case(test, Frontends::Pair, without_end(), decline);
}

#[test]
#[ignore = "needs root"]
fn sv_351_information_for_every_program() {
    run_case("sv_351_information_for_every_program", Frontends::One, setup(), information);
}

#[test]
#[ignore = "needs root"]
fn sv_351_information_for_every_program_through_kill_9() {
    run_case("sv_351_information_for_every_program_through_kill_9", Frontends::Pair, setup(), information);
}

#[test]
#[ignore = "needs root"]
fn sv_103_sv_152_sv_171_sv_172_every_program_behind_every_relay_at_one_and_two_levels() {
    let test = "sv_103_sv_152_sv_171_sv_172_every_program_behind_every_relay_at_one_and_two_levels";
    run_case(test, Frontends::One, setup(), through_relays);
}

#[test]
#[ignore = "needs root"]
fn sv_103_sv_152_sv_171_sv_172_every_program_behind_every_relay_through_kill_9() {
    let test = "sv_103_sv_152_sv_171_sv_172_every_program_behind_every_relay_through_kill_9";
    run_case(test, Frontends::Pair, setup(), through_relays);
}

/// T1 is later than the end of the case, so every Renew was asked for.
fn with_reconfigure() -> Setup {
    Setup { preferred_secs: 3600, valid_secs: 7200, reconfigure: true, ..Setup::default() }
}

#[test]
#[ignore = "needs root"]
fn sv_401_sv_404_sv_405_sv_406_clients_that_accept_reconfigure_come_when_asked() {
    let test = "sv_401_sv_404_sv_405_sv_406_clients_that_accept_reconfigure_come_when_asked";
    run_case(test, Frontends::One, with_reconfigure(), reconfigure);
}

#[test]
#[ignore = "needs root"]
fn sv_401_sv_402_sv_404_sv_405_sv_406_clients_that_accept_reconfigure_come_when_asked_through_kill_9() {
    let test =
        "sv_401_sv_402_sv_404_sv_405_sv_406_clients_that_accept_reconfigure_come_when_asked_through_kill_9";
    run_case(test, Frontends::Pair, with_reconfigure(), reconfigure);
}

//! R11: how long pools stay closed after a restore if a frontend cannot hand over.

use super::{BOTH, TIMEOUT, address, fill, host, obtain, put_hosts, restore};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::sabotage::{Mechanism, switch_off};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, network};
use leasehold_store_core::machine::{Command, OldRows, RestoreOptions, Vouch};
use std::time::Duration;

/// Restores the store, and restarts both frontends before they can hand over.
fn restore_alone(pair: &mut Pair, rows: OldRows, options: RestoreOptions) {
    for name in BOTH {
        pair.crash(name);
    }
    pair.restore(rows, options);
    for name in BOTH {
        pair.start(name);
    }
    pair.advance(TIMEOUT);
}

/// Makes the first pool a whole /64.
fn with_whole_subnet(mut file: v1::Network, subnet: Prefix) -> v1::Network {
    file.links[0].prefixes = vec![subnet.into()];
    file.pools[0].first = subnet.bits().to_be_bytes().to_vec();
    file.pools[0].last = subnet.last_bits().to_be_bytes().to_vec();
    file
}

fn subnet_of(prefix: Prefix) -> Prefix {
    Prefix::containing(prefix.bits(), 64).expect("a valid length")
}

// Covers R11.
#[test]
fn a_very_large_pool_serves_new_and_rebooted_clients_without_any_survivor() {
    let mut pair = Pair::serving(
        with_whole_subnet(network(1, 0), subnet_of(address(0))),
        &BOTH,
    );
    let mut clients = obtain(&mut pair, 0..5);
    pair.advance(TIMEOUT);
    let backup = pair.backup();
    clients.extend(obtain(&mut pair, 5..10));
    restore_alone(&mut pair, backup, RestoreOptions::default());
    clients.extend(obtain(&mut pair, 0..10));
    assert_eq!((clients.len(), fill(&mut pair, &clients)), (20, 300));
}

// Covers R11.
#[test]
fn a_handover_does_not_pass_one_pools_lifetimes_on_to_another() {
    let mut file = network(64, 16);
    file.pools[0].valid_lifetime_secs = 60_000;
    file.pools[0].mclt_secs = 60_000;
    let mut pair = Pair::serving(file, &BOTH);
    put_hosts(&mut pair, vec![host(0, address(5))]);
    obtain(&mut pair, 0..4);
    pair.advance(TIMEOUT);
    pair.crash("fe-b");
    restore(&mut pair, OldRows::default());
    let held = pair.machine.held_pools();
    assert_eq!(held["pd"].as_millis() / 1000, 300 + 150 + 600 + 60 + 7);
    assert!(held["na"].as_millis() / 1000 > 120_000);
}

// Covers R11.
#[test]
fn a_handed_over_lease_or_reservation_extends_the_wait_of_its_pool() {
    for is_reserved in [false, true] {
        let mut file = network(64, 16);
        let mut pair = Pair::serving(file.clone(), &BOTH);
        let backup = pair.backup();
        if is_reserved {
            put_hosts(
                &mut pair,
                vec![v1::Host {
                    valid_lifetime_secs: 60_000,
                    ..host(0, address(0x1030))
                }],
            );
        } else {
            file.pools[0].valid_lifetime_secs = 60_000;
            pair.configure(file);
            pair.advance(TIMEOUT);
            obtain(&mut pair, 0..1);
            pair.advance(TIMEOUT);
            pair.configure(network(64, 16));
            pair.advance(TIMEOUT);
        }
        pair.crash("fe-b");
        restore(&mut pair, backup);
        let held = pair.machine.held_pools();
        assert!(
            held["pd"].as_millis() < 2_000_000 && held["na"].as_millis() > 60_000_000,
            "{held:?}"
        );
    }
}

// Covers R11.
#[test]
fn later_overrides_reach_running_frontends() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    put_hosts(&mut pair, vec![host(9, address(5))]);
    let mut clients = obtain(&mut pair, 0..1);
    pair.advance(TIMEOUT);
    let backup = pair.backup();
    let before = clients[0].lease();

    restore_alone(
        &mut pair,
        backup,
        RestoreOptions {
            age: Some(Duration::from_secs(900)),
            ..Default::default()
        },
    );
    assert!(obtain(&mut pair, 9..10).is_empty());

    pair.command(Command::Vouch(Vouch {
        same_network: true,
        trust_renewals: true,
        after: None,
    }));
    pair.advance(TIMEOUT);
    assert_eq!(obtain(&mut pair, 9..10)[0].lease(), Some(address(5)));
    assert_eq!(
        clients[0]
            .exchange(&mut pair, msg::RENEW, TIMEOUT)
            .unwrap()
            .lease(),
        before
    );
    assert_eq!(fill(&mut pair, &clients), 0);

    pair.command(Command::OpenPools(v1::OpenPools {
        names: vec!["na".into()],
        unused: Vec::new(),
    }));
    pair.advance(TIMEOUT);
    assert_eq!(fill(&mut pair, &clients), 63);
}

/// Checks that a scenario assigns an address twice exactly if the safeguard is off.
fn check_sabotage(mechanism: Mechanism, has_duplicate: impl Fn() -> bool) {
    assert!(!has_duplicate());
    switch_off(&[mechanism]);
    assert!(has_duplicate(), "{mechanism:?} was not needed");
    switch_off(&[]);
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn a_pool_with_shorter_lifetimes_waits_for_the_leases_of_the_former_one() {
    check_sabotage(Mechanism::FormerUses, || {
        let mut file = network(4, 0);
        file.pools[0].valid_lifetime_secs = 6000;
        let mut pair = Pair::serving(file, &BOTH);
        let backup = pair.backup();
        let mut clients = obtain(&mut pair, 0..4);
        pair.advance(TIMEOUT);
        for client in &mut clients {
            assert_eq!(
                client
                    .exchange(&mut pair, msg::RENEW, TIMEOUT)
                    .unwrap()
                    .leases[0]
                    .1,
                6000
            );
        }
        restore_alone(&mut pair, backup, RestoreOptions::default());
        pair.configure(network(4, 0));
        pair.advance(Duration::from_secs(1200));
        obtain(&mut pair, 10..11)
            .iter()
            .any(|new| clients.iter().any(|old| old.lease() == new.lease()))
    });
}

// Covers R11.
#[test]
fn random_ranges_are_not_drawn_from_a_lost_prefix() {
    check_sabotage(Mechanism::FormerPrefixes, || {
        let mut pair = Pair::serving(network(0, 1), &BOTH);
        let backup = pair.backup();
        let delegated = Client::with_prefix(0)
            .obtain(&mut pair, TIMEOUT)
            .unwrap()
            .lease()
            .unwrap();
        restore_alone(&mut pair, backup, RestoreOptions::default());
        pair.configure(with_whole_subnet(network(1, 0), subnet_of(delegated)));
        pair.advance(TIMEOUT);
        obtain(&mut pair, 1..2)
            .iter()
            .any(|client| client.lease().is_some_and(|at| delegated.contains(at)))
    });
}

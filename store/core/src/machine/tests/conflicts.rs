//! R8 and R9: resolving and recording conflicts.

use super::fixture::{Fixture, address, frontend, network};
use crate::machine::{Command, ConflictKind, Machine};
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};

// Covers FO-808, R8.
#[test]
fn first_committed_lease_wins_and_conflict_is_recorded() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();

    // The operator is wrong: `a` is only disconnected, and promises the same address to client 2.
    let unreported = fx.update(UpdateKind::Promise, address(0x10), 2);
    let newest = fx.machine.newest_epoch();
    fx.apply(vec![Command::DeclareDown {
        frontend: frontend("a"),
        newest,
    }]);

    assert_eq!(
        fx.report(a, unreported).unwrap_err(),
        UpdateRefusal::OtherClient
    );
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);

    let conflicts: Vec<_> = fx.machine.conflicts().collect();
    let [(1, conflict)] = conflicts[..] else {
        panic!("{conflicts:?}")
    };
    assert_eq!(conflict.prefix, address(0x10));
    assert_eq!(conflict.kept, fx.lease(address(0x10)).binding);
    assert!(
        matches!(&conflict.kind, ConflictKind::TwoClients { lost, .. } if lost.duid.as_bytes()[4] == 2)
    );
    assert_eq!(fx.machine.counters().conflicts_two_clients, 1);
    fx.acknowledge(b);
}

// Covers R9.
#[test]
fn two_addresses_from_two_sessions_are_kept_and_recorded() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.grant(b, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.promise(b, address(0x14), 1).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    assert_eq!(fx.state(address(0x14)), LeaseState::Active);
    let kinds: Vec<_> = fx
        .machine
        .conflicts()
        .map(|(_, c)| c.kind.clone())
        .collect();
    assert_eq!(
        kinds,
        [ConflictKind::TwoAddresses {
            earlier: address(0x10)
        }]
    );
    assert_eq!(fx.machine.counters().conflicts_two_addresses, 1);

    // Two addresses from the same session are not a conflict.
    fx.promise(a, address(0x11), 2).unwrap();
    fx.promise(a, address(0x12), 2).unwrap();
    assert_eq!(fx.machine.conflicts().count(), 1);
}

// Covers R9.
#[test]
fn replacing_address_of_removed_pool_is_not_a_conflict() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    let mut moved = network();
    moved.pools[0].first = address(0x50).bits().to_be_bytes().to_vec();
    moved.pools[0].last = address(0x5f).bits().to_be_bytes().to_vec();
    fx.configure(&moved);
    fx.acknowledge(b);
    fx.grant(b, 1);
    fx.promise(b, address(0x50), 1).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    assert_eq!(fx.machine.conflicts().count(), 0);
}

#[test]
fn conflicts_are_bounded_and_survive_a_restart() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let _b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    for _ in 0..1005 {
        fx.promise(a, address(0x10), 2).unwrap_err();
    }
    let numbers: Vec<u64> = fx.machine.conflicts().map(|(n, _)| n).collect();
    assert_eq!((numbers.len(), numbers[0], numbers[999]), (1000, 6, 1005));
    let again = Machine::from_rows(&mut fx.machine.rows()).unwrap();
    assert!(again.conflicts().eq(fx.machine.conflicts()));
}

/// The record belongs to a later assignment, so its `acked_until` must not apply to the old session. Otherwise the
/// late promise would be recorded as a conflict.
// Covers R4.
#[test]
fn expired_sessions_late_promise_from_replaced_pool_is_fenced() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(old, 2);

    // This lease never ends, so the old pool is not forgotten.
    let mut infinite = fx.update(UpdateKind::Promise, address(0x14), 7);
    infinite.valid_until = ClusterTime::NEVER;
    infinite.valid = Lifetime::INFINITE;
    infinite.preferred = Lifetime::INFINITE;
    infinite.ack_until = ClusterTime::NEVER;
    fx.report(old, infinite).unwrap();

    let late = fx.update(UpdateKind::Promise, address(0x10), 1);
    fx.open("a");
    let mut resized = network();
    resized.pools[0].range_bits = Some(1);
    fx.configure(&resized);

    fx.advance_with(b, 1200);
    while !fx.grant(b, 1).is_empty() {}
    fx.promise(b, address(0x10), 1).unwrap();
    assert_eq!(fx.report(old, late).unwrap_err(), UpdateRefusal::Fenced);
    assert_eq!(fx.machine.conflicts().count(), 0);
}

//! FO-907: restoring a cluster from the rows of an old one.

use super::fixture::{
    AUTONOMY_SECS, Fixture, MCLT_SECS, VALID_SECS, address, frontend, network, slash,
};
use crate::machine::{
    Bootstrap, Command, CommandBatch, Machine, OldRows, Outcome, RestoreOptions, invariants,
};
use leasehold_model::session::{RangeRequest, StoreEvent, UpdateRefusal};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, LogIndex};
use leasehold_proto::v1;
use std::num::NonZeroU64;
use std::ops::Bound;
use std::time::Duration;

/// A cluster with an active lease, and one that waits to become free. `b` is drained.
fn old_cluster() -> Fixture {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.grant(b, 1);

    fx.promise(a, address(0x10), 1).unwrap();
    fx.promise(a, address(0x11), 2).unwrap();
    let mut release = fx.update(UpdateKind::Release, address(0x11), 2);
    release.base_version = fx.index();
    fx.report(a, release).unwrap();

    fx.apply(vec![Command::Drain {
        frontend: frontend("b"),
        on: true,
    }]);
    fx.advance(30);
    fx
}

fn rows(fx: &Fixture) -> Vec<(Vec<u8>, Vec<u8>)> {
    fx.machine.rows().collect()
}

fn stage_all(fx: &Fixture) -> Command {
    Command::RestoreRows {
        first: true,
        rows: OldRows(rows(fx)),
    }
}

fn bootstrap(without_waiting: bool) -> Command {
    bootstrap_with(RestoreOptions {
        without_waiting,
        ..RestoreOptions::default()
    })
}

fn bootstrap_with(options: RestoreOptions) -> Command {
    Command::Bootstrap(Bootstrap {
        id: ClusterId(2),
        cluster: "test".into(),
        incarnation: 2,
        server_duid_seed: [7; 16],
        restored: Some(options),
    })
}

fn restore(old: &Fixture, without_waiting: bool) -> Fixture {
    restore_with(
        old,
        RestoreOptions {
            without_waiting,
            ..RestoreOptions::default()
        },
    )
}

/// Restores a cluster from an old one's rows, in its format and in chunks of three.
pub(super) fn restore_with(old: &Fixture, options: RestoreOptions) -> Fixture {
    let mut fx = Fixture::empty(old.now());
    fx.format = old.format;
    fx.seed = old.seed.map(|seed| seed + 1);
    for (i, chunk) in rows(old).chunks(3).enumerate() {
        let applied = fx.apply(vec![Command::RestoreRows {
            first: i == 0,
            rows: OldRows(chunk.to_vec()),
        }]);
        assert_eq!(applied.outcomes, [Outcome::RowsStaged]);
    }
    assert!(fx.machine.is_restoring() && fx.machine.cluster().is_none());
    let applied = fx.apply(vec![bootstrap_with(options)]);
    assert_eq!(applied.outcomes, [Outcome::Bootstrapped]);
    fx
}

pub(super) fn wait_secs() -> u64 {
    let secs = AUTONOMY_SECS + u64::from(VALID_SECS / 4 + VALID_SECS + MCLT_SECS);
    secs + 6 + secs / 1000 + 1
}

// Covers FO-907.
#[test]
fn restore_keeps_leases_configuration_and_duids_but_not_sessions() {
    let old = old_cluster();
    let mut fx = restore(&old, false);

    let duid = |fx: &Fixture| {
        fx.machine.network().unwrap().relationships[0]
            .server_duid
            .clone()
    };
    assert_eq!(duid(&fx), duid(&old));
    assert_eq!(
        fx.machine.network().unwrap().version,
        old.machine.network().unwrap().version
    );
    assert_eq!(fx.machine.cluster(), Some(("test", 2)));
    assert!(
        fx.machine.time() >= old.machine.time(),
        "cluster time never goes back"
    );

    let before = old.lease(address(0x10));
    let after = fx.lease(address(0x10));
    assert_eq!(
        (&after.binding, after.state, after.acked_until),
        (&before.binding, LeaseState::Active, before.acked_until)
    );
    assert!(after.version <= fx.index(), "numbered by the new log");
    assert_eq!(fx.machine.sessions().count(), 0);
    assert!(fx.machine.is_draining(&frontend("b")));

    // Unknown sessions of the old cluster may have extended either lease, so both wait.
    fx.advance(wait_secs() - 5);
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    assert_eq!(fx.state(address(0x11)), LeaseState::Released);
    fx.advance(10);
    assert_eq!(fx.state(address(0x11)), LeaseState::Free);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);

    invariants::check(&fx.machine).unwrap();
    let again = Machine::from_rows(&mut fx.machine.rows()).unwrap();
    assert!(again.rows().eq(fx.machine.rows()));
}

// Covers FO-907.
#[test]
fn nothing_is_granted_until_the_old_promises_are_over_and_known_leases_are_renewed() {
    let mut fx = restore(&old_cluster(), false);
    let a = fx.open("a");
    assert!(
        a > Epoch::new(1, u64::MAX >> 16),
        "above all epochs of the old cluster"
    );
    assert_eq!(fx.grant(a, 1), []);
    fx.promise(a, address(0x10), 1).unwrap();
    // An unrecorded address may still have been promised, so it is neither granted nor adopted.
    let refused = fx
        .report(a, fx.update(UpdateKind::Adopt, address(0x12), 5))
        .unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
    for _ in 0..(wait_secs() - 5) / 100 {
        fx.advance(100);
        fx.acknowledge(a);
        assert_eq!(fx.grant(a, 1), [], "at {:?}", fx.now());
    }
    fx.advance(wait_secs() % 100 + 100);
    assert!(!fx.grant(a, 1).is_empty());
}

/// The old cluster may have added or grown pools after the export.
// Covers FO-907, R7.
#[test]
fn nothing_is_adopted_where_the_old_cluster_may_have_grown_after_the_export() {
    let mut old = Fixture::new();
    let mut shorter = network();
    shorter.pools[0].last = address(0x15).bits().to_be_bytes().to_vec();
    old.configure(&shorter);

    let mut fx = Fixture::empty(old.now());
    let (network_row, others): (Vec<_>, Vec<_>) =
        rows(&old).into_iter().partition(|(key, _)| key[0] < 4);
    for (first, chunk) in [(true, network_row), (false, others)] {
        fx.apply(vec![Command::RestoreRows {
            first,
            rows: OldRows(chunk),
        }]);
    }
    fx.apply(vec![bootstrap(true)]);
    fx.configure(&network());

    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(fx.grant(a, 8).len(), 4);
    for last in [0x10, 0x14, 0x19, 0x1f] {
        let claim = fx.update(UpdateKind::Adopt, address(last), 5);
        assert_eq!(
            fx.report(b, claim).unwrap_err(),
            UpdateRefusal::NotAdopted,
            "{last:x}"
        );
    }
}

/// A cluster of format 4 whose pool is the whole /64 of the link.
fn whole_link() -> Fixture {
    let mut fx = Fixture::new();
    fx.format = 4;
    fx.configure(&slash(64));
    fx
}

fn same_network(seed: u64) -> RestoreOptions {
    RestoreOptions {
        ahead_seed: NonZeroU64::new(seed),
        ..RestoreOptions::default()
    }
}

/// Clients may have leases of the first cluster.
// Covers FO-907.
#[test]
fn format_4_two_clusters_from_one_export_grant_different_ranges_at_once() {
    let old = whole_link();
    let granted = [1 << 40, 77].map(|seed| {
        let mut fx = restore_with(&old, same_network(seed));
        let a = fx.open("a");
        fx.grant(a, 5)
    });
    assert!(
        granted.iter().all(|ranges| !ranges.is_empty()),
        "{granted:?}"
    );
    assert!(
        granted[0].iter().all(|range| !granted[1].contains(range)),
        "{granted:?}"
    );
}

/// The owners of the former pool's ranges are unknown after a restore.
// Covers FO-907.
#[test]
fn format_4_a_pool_waits_if_a_former_one_had_some_of_its_addresses() {
    let mut old = whole_link();
    let a = old.open("a");
    old.grant(a, 1);
    let mut wire = old.machine.active_network().unwrap().to_written();
    wire.pools[0].range_bits = Some(20);
    old.configure(&wire);
    assert_eq!(
        restore_with(&old, same_network(1))
            .machine
            .pools_not_held()
            .count(),
        0
    );
}

// Covers FO-907.
#[test]
fn leases_created_after_restore_expire_normally() {
    let mut fx = restore_with(&whole_link(), same_network(1));
    let a = fx.open("a");
    let range = fx.grant(a, 1)[0];
    let geometry = fx.machine.pool(range.pool).unwrap().geometry;
    let new = geometry.prefix_at(geometry.slots_of(range.index).unwrap().0);
    fx.promise(a, new, 1).unwrap();
    fx.advance_with(a, 2 * u64::from(MCLT_SECS) + 60);
    assert!(fx.now() < fx.machine.grants_held_until());
    assert_eq!(fx.state(new), LeaseState::Free);
}

// Covers FO-907.
#[test]
fn second_restore_inherits_the_wait() {
    let mut fx = restore(&old_cluster(), false);
    let held_until = fx.machine.grants_held_until();
    let mut shorter = network();
    let pool = &mut shorter.pools[0];
    pool.autonomy_ms = 1000;
    pool.valid_lifetime_secs = 60;
    pool.preferred_lifetime_secs = 60;
    pool.mclt_secs = 10;
    fx.configure(&shorter);
    assert!(restore(&fx, false).machine.grants_held_until() >= held_until);
}

// Covers FO-907.
#[test]
fn format_4_slash_64_pool_grants_ahead_immediately() {
    let same_network = same_network(1 << 40);
    let mut old = whole_link();
    let a = old.open("a");
    let known = old.grant(a, 3);
    old.promise(a, address(0x10), 1).unwrap();

    let mut fx = restore_with(&old, same_network.clone());
    assert_eq!(fx.machine.pools_not_held().collect::<Vec<_>>(), ["pool"]);

    // The old cluster kept granting ranges after the export.
    let lost = old.grant(a, 200);
    let a = fx.open("a");
    let b = fx.open("b");
    let ahead = fx.grant(a, 2);
    let more = fx.grant(b, 2);
    assert_eq!((ahead.len(), more.len()), (2, 2));
    for range in ahead.iter().chain(&more) {
        assert!(
            !known.contains(range) && !lost.contains(range) && range.index > 1 << 26,
            "{range}"
        );
    }

    fx.return_ranges(a, &ahead);
    assert_eq!(fx.grant(b, 2), ahead, "returned ranges are granted first");

    let mut specific = fx.batch(b);
    specific.requests.push(RangeRequest {
        index: Some(5),
        ..RangeRequest::new(fx.pool(), 1)
    });
    let events = fx.send(specific).1.events;
    assert!(
        !events
            .iter()
            .any(|e| matches!(e.event, StoreEvent::Range(_))),
        "of the old cluster: {events:?}"
    );

    // Granting ahead continues after a restart, and after a second restore.
    let mut restarted = fx.restarted();
    assert_eq!(restarted.grant(b, 1), fx.grant(b, 1));
    let mut again = restore_with(&fx, same_network);
    let c = again.open("a");
    assert!(again.grant(c, 1)[0].index > ahead[0].index + (1 << 26));

    // Once the old promises have run out, grants resume from the bottom.
    fx.advance_with(b, wait_secs() + 60);
    assert_eq!(fx.machine.pools_not_held().count(), 0);
    let below = fx.grant(b, 4);
    assert!(below.iter().any(|range| range.index < 1 << 20), "{below:?}");
}

// Covers FO-907.
#[test]
fn format_4_granting_ahead_needs_large_pool_and_unchanged_network() {
    for (mut old, options) in [
        (whole_link(), RestoreOptions::default()),
        (old_cluster(), same_network(1)),
    ] {
        old.format = 4;
        let mut fx = restore_with(&old, options);
        let a = fx.open("a");
        assert_eq!(fx.grant(a, 1), []);
    }
}

// Covers FO-907.
#[test]
fn an_operator_may_override_the_wait() {
    let mut fx = restore(&old_cluster(), true);
    assert_eq!(fx.machine.grants_held_until(), ClusterTime::ZERO);
    let a = fx.open("a");
    assert!(!fx.grant(a, 1).is_empty());
}

// Covers FO-907.
#[test]
fn unlimited_autonomy_waits_for_an_override() {
    let mut old = Fixture::new();
    let mut unlimited = network();
    unlimited.pools[0].autonomy_ms = u64::MAX;
    old.configure(&unlimited);
    assert_eq!(
        restore(&old, false).machine.grants_held_until(),
        ClusterTime::NEVER
    );
}

#[test]
fn interrupted_restore_can_be_retried_and_blocks_empty_bootstrap() {
    let old = old_cluster();
    let mut fx = Fixture::empty(old.now());
    // The first attempt uses another export, which has more records.
    let mut other = old_cluster();
    let a = other.machine.sessions().next().unwrap().epoch;
    other.promise(a, address(0x12), 9).unwrap();
    other.apply(vec![Command::Drain {
        frontend: frontend("a"),
        on: true,
    }]);
    fx.apply(vec![stage_all(&other)]);
    let mut empty = bootstrap(false);
    if let Command::Bootstrap(found) = &mut empty {
        found.restored = None;
    }
    assert_eq!(fx.apply(vec![empty]).outcomes, [Outcome::RestoreIncomplete]);
    // A node restarted mid-restore can complete it.
    let applied = fx.apply(vec![stage_all(&old)]);
    assert_eq!(applied.outcomes, [Outcome::RowsStaged]);
    let mut rebuilt = Machine::from_rows(&mut fx.machine.rows()).unwrap();
    assert!(rebuilt.is_restoring());
    fx.apply(vec![bootstrap(false)]);
    let batch = CommandBatch::new(fx.now(), vec![bootstrap(false)]);
    rebuilt.apply(LogIndex(fx.index().0), &batch);
    assert!(rebuilt.rows().eq(fx.machine.rows()));
    invariants::check(&rebuilt).unwrap();
    let mut uninterrupted = Fixture::empty(old.now());
    uninterrupted.apply(vec![stage_all(&old)]);
    uninterrupted.apply(vec![bootstrap(false)]);
    let leases = |fx: &Fixture| {
        fx.machine
            .leases_from(Bound::Unbounded)
            .map(|l| l.prefix)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        leases(&fx),
        leases(&uninterrupted),
        "nothing of the first attempt is left"
    );
    assert!(!fx.machine.is_draining(&frontend("a")));
    let mut running = restore(&old, false);
    let applied = running.apply(vec![stage_all(&old)]);
    assert_eq!(
        applied.outcomes,
        [Outcome::AlreadyBootstrapped],
        "a running cluster is not overwritten"
    );
    // In the released formats, a restore without staged rows fails.
    assert_eq!(
        Fixture::empty(old.now())
            .apply_as(3, vec![bootstrap(false)])
            .outcomes,
        [Outcome::RestoreIncomplete]
    );
    let invalid = vec![(vec![77u8], vec![1u8])];
    let applied = Fixture::empty(old.now()).apply(vec![Command::RestoreRows {
        first: true,
        rows: OldRows(invalid),
    }]);
    assert!(matches!(&applied.outcomes[..], [Outcome::RowRefused(why)] if why.contains("newer")));
}

// Covers FO-907.
#[test]
fn the_wait_covers_what_was_acknowledged_under_a_longer_lifetime() {
    let mut old = old_cluster();
    let acked_until = old.lease(address(0x10)).acked_until;
    let mut shorter = network();
    shorter.pools[0].preferred_lifetime_secs = 60;
    shorter.pools[0].valid_lifetime_secs = 60;
    shorter.pools[0].autonomy_ms = 1000;
    old.configure(&shorter);
    let fx = restore(&old, false);
    let expiry = acked_until + Duration::from_secs(u64::from(MCLT_SECS));
    assert!(fx.machine.grants_held_until() >= expiry);
}

// Covers FO-907.
#[test]
fn the_wait_follows_the_t1_that_is_configured() {
    let held_until = |t1_permille| {
        let mut old = Fixture::new();
        let mut network = network();
        network.pools[0].lifetimes = Some(v1::Lifetimes {
            t1_permille,
            t2_permille: 1000,
            ..v1::Lifetimes::default()
        });
        old.configure(&network);
        restore(&old, false).machine.grants_held_until()
    };
    // The preferred lifetime is half the valid one. If no T1 is configured, it is half the preferred lifetime.
    assert_eq!(held_until(0), held_until(500));
    let later = held_until(1000).saturating_since(held_until(500));
    let margin = Duration::from_secs(u64::from(VALID_SECS / 4) / 1000 + 1);
    let expected = Duration::from_secs(u64::from(VALID_SECS / 4));
    assert!((expected..=expected + margin).contains(&later), "{later:?}");
}

// Covers R11.
#[test]
fn a_restored_lease_that_is_released_waits_for_the_old_cluster() {
    let mut fx = restore(&old_cluster(), false);
    let a = fx.open("a");
    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.index();
    fx.report(a, release).unwrap();
    fx.advance_with(a, 60);
    assert_eq!(fx.state(address(0x10)), LeaseState::Released);
    fx.advance_with(a, wait_secs());
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

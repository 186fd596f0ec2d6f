//! A faulty frontend can neither block an address forever (R3, R4) nor exhaust the store's memory (SEC-02).

use super::fixture::{AUTONOMY_SECS, Fixture, MCLT_SECS, VALID_SECS, address, network};
use crate::machine::{Command, Machine};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// A promise with all times at their maximum.
fn unbounded(fx: &Fixture, client: u8) -> LeaseUpdate {
    LeaseUpdate {
        valid_until: ClusterTime::NEVER,
        preferred: Lifetime::INFINITE,
        valid: Lifetime::INFINITE,
        ack_until: ClusterTime::NEVER,
        client_last_contact: ClusterTime::NEVER,
        ..fx.update(UpdateKind::Promise, address(0x10), client)
    }
}

// Covers R3, R4.
#[test]
fn impossible_times_are_clamped() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);

    fx.report(a, unbounded(&fx, 1)).unwrap();
    let lease = fx.lease(address(0x10)).clone();
    let hour = Duration::from_secs(3600);
    assert_eq!(
        (lease.valid, lease.preferred),
        (Lifetime::from_wire(VALID_SECS), lease.valid)
    );
    assert!(
        lease.valid_until < fx.now() + hour && lease.acked_until < fx.now() + hour,
        "{lease:?}"
    );
    assert!(lease.client_last_contact < fx.now() + hour);

    // Repeating the update barely advances the times.
    for _ in 0..100 {
        fx.report(a, unbounded(&fx, 1)).unwrap();
    }
    assert!(fx.lease(address(0x10)).acked_until < fx.now() + 2 * hour);
    assert_eq!(fx.machine.counters().times_bounded, 101);

    // The lease therefore expires and is freed, although its session is silent.
    for _ in 0..10 {
        fx.advance_with(b, 1000);
    }
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

// Covers R3, R4.
#[test]
fn quarantine_ends_regardless_of_reported_times() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.report(a, unbounded(&fx, 1)).unwrap();

    let decline = LeaseUpdate {
        kind: UpdateKind::Decline,
        base_version: fx.index(),
        ..unbounded(&fx, 1)
    };
    fx.report(a, decline).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Abandoned);

    for _ in 0..10 {
        fx.advance_with(b, 1000);
    }
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

// Covers R3, R4.
#[test]
fn valid_promise_of_disconnected_frontend_is_not_clamped() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    // Cluster time paused while there was no leader, so the frontend's estimate is ahead.
    let promised_at = fx.now() + Duration::from_secs(AUTONOMY_SECS - 1);
    let correct = LeaseUpdate {
        valid_until: promised_at + Duration::from_secs(u64::from(MCLT_SECS)),
        valid: Lifetime::from_wire(MCLT_SECS),
        ack_until: promised_at + Duration::from_secs(u64::from(MCLT_SECS / 2 + VALID_SECS)),
        client_last_contact: promised_at,
        ..fx.update(UpdateKind::Promise, address(0x10), 1)
    };
    fx.report(a, correct.clone()).unwrap();
    let lease = fx.lease(address(0x10));
    assert_eq!(
        (lease.valid_until, lease.acked_until),
        (correct.valid_until, correct.ack_until)
    );
    assert_eq!(fx.machine.counters().times_bounded, 0);
}

// Covers R3.
#[test]
fn clamped_contact_time_is_not_counted_as_a_fault() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.report(a, fx.update(UpdateKind::Promise, address(0x10), 1))
        .unwrap();
    let last_contact = fx.now() + Duration::from_secs(100 * AUTONOMY_SECS);
    let release = LeaseUpdate {
        client_last_contact: last_contact,
        base_version: fx.index(),
        ..fx.update(UpdateKind::Release, address(0x10), 1)
    };
    fx.report(a, release).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Released);
    assert!(fx.lease(address(0x10)).client_last_contact < last_contact);
    assert_eq!(fx.machine.counters().times_bounded, 0);
}

// Covers R3, R4.
#[test]
fn previously_configured_lifetime_is_not_clamped() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    let mut shorter = network();
    shorter.pools[0].valid_lifetime_secs = 60;
    shorter.pools[0].preferred_lifetime_secs = 30;
    fx.configure(&shorter);
    // Also after a restart.
    let rows: Vec<_> = fx.machine.rows().collect();
    fx.machine = Machine::from_rows(&mut rows.into_iter()).unwrap();
    let update = fx.update(UpdateKind::Promise, address(0x10), 1);
    fx.report(a, update.clone()).unwrap();
    assert_eq!(fx.lease(address(0x10)).acked_until, update.ack_until);
    assert_eq!(fx.machine.counters().times_bounded, 0);
}

// Covers FO-410.
#[test]
fn configured_infinite_lifetimes_are_accepted() {
    let mut fx = Fixture::new();
    let mut infinite = network();
    infinite.pools[0].valid_lifetime_secs = u32::MAX;
    infinite.pools[0].preferred_lifetime_secs = u32::MAX;
    fx.configure(&infinite);
    let a = fx.open("a");
    fx.grant(a, 1);
    let mut update = fx.update(UpdateKind::Promise, address(0x10), 1);
    update.ack_until = ClusterTime::NEVER;
    fx.report(a, update).unwrap();
    assert_eq!(fx.lease(address(0x10)).acked_until, ClusterTime::NEVER);
    // Only now may a client have been promised an infinite lifetime.
    fx.report(a, unbounded(&fx, 1)).unwrap();
    assert_eq!(fx.lease(address(0x10)).valid_until, ClusterTime::NEVER);
}

#[test]
fn older_format_does_not_clamp_times() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    let mut batch = fx.batch(a);
    batch.updates.push(unbounded(&fx, 1));
    fx.apply_as(2, vec![Command::Session(Arc::new(batch))]);
    assert_eq!(fx.lease(address(0x10)).valid_until, ClusterTime::NEVER);
}

// Covers SEC-02.
#[test]
fn a_link_has_no_more_free_records_than_it_may_have_leases() {
    let mut fx = Fixture::new();
    let mut bounded = network();
    bounded.links[0].limits = Some(v1::Limits {
        leases_per_link: Some(5),
        ..v1::Limits::default()
    });
    fx.configure(&bounded);
    let a = fx.open("a");
    fx.grant(a, 4);
    let free = |fx: &Fixture| {
        (0x10..0x20)
            .filter(|n| fx.machine.lease(address(*n)).is_some())
            .count()
    };
    let cycle = |fx: &mut Fixture, n: u16| {
        fx.promise(a, address(n), u8::try_from(n).unwrap()).unwrap();
        let mut release = fx.update(UpdateKind::Release, address(n), u8::try_from(n).unwrap());
        release.base_version = fx.index();
        fx.report(a, release).unwrap();
        fx.acknowledge(a);
    };
    (0x10..0x20).for_each(|n| cycle(&mut fx, n));
    assert_eq!(free(&fx), 5);
    // The same holds after a restart, and addresses whose records were dropped can be leased as before.
    let rows: Vec<_> = fx.machine.rows().collect();
    fx.machine = Machine::from_rows(&mut rows.into_iter()).unwrap();
    (0x10..0x20).for_each(|n| cycle(&mut fx, n));
    assert_eq!(free(&fx), 5);
}

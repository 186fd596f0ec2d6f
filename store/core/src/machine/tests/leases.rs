//! Promises, renewals by the partner, releases, expiry and freeing.

use super::fixture::{AUTONOMY_SECS, Fixture, MCLT_SECS, VALID_SECS, address, network};
use leasehold_model::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::Epoch;

/// Both partners with a range each: `a` owns ::10 to ::13, `b` ::14 to ::17.
fn partners() -> (Fixture, Epoch, Epoch) {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!((fx.grant(a, 1).len(), fx.grant(b, 1).len()), (1, 1));
    (fx, a, b)
}

// Covers R1.
#[test]
fn a_lease_outside_the_sessions_grants_is_refused() {
    let (mut fx, a, b) = partners();
    assert_eq!(
        fx.promise(b, address(0x10), 1).unwrap_err(),
        UpdateRefusal::NotGranted
    );
    assert_eq!(
        fx.promise(a, address(0x1c), 1).unwrap_err(),
        UpdateRefusal::NotGranted
    );
    assert_eq!(
        fx.promise(a, address(0x20), 1).unwrap_err(),
        UpdateRefusal::UnknownPool
    );
    fx.promise(a, address(0x10), 1).unwrap();
}

// Covers R3.
#[test]
fn acknowledgements_merge_by_maximum_within_an_assignment() {
    let (mut fx, a, _) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let acked = fx.lease(address(0x10)).acked_until;
    assert_eq!(
        acked,
        fx.now() + std::time::Duration::from_secs(u64::from(MCLT_SECS / 2 + VALID_SECS))
    );
    let mut lower = fx.update(UpdateKind::Promise, address(0x10), 1);
    lower.ack_until = ClusterTime::ZERO;
    lower.valid_until = ClusterTime::ZERO;
    let promised = fx.lease(address(0x10)).valid_until;
    fx.report(a, lower).unwrap();
    assert_eq!(
        (
            fx.lease(address(0x10)).acked_until,
            fx.lease(address(0x10)).valid_until
        ),
        (acked, promised)
    );
}

/// While `acked_until` does not advance, later promises are shorter but end at the same time. The client may still
/// rely on the longest, so the margin must cover it.
// Covers R4.
#[test]
fn expiry_margin_covers_longest_outstanding_promise() {
    let (mut fx, a, b) = partners();
    let long = fx.update(UpdateKind::Promise, address(0x10), 1);
    fx.report(a, long.clone()).unwrap();
    fx.advance(u64::from(long.valid.to_wire()) / 2);
    let mut short = long.clone();
    short.valid = Lifetime::from_wire(long.valid.to_wire() / 2);
    short.preferred = short.valid;
    fx.report(b, short).unwrap();
    let lease = fx.lease(address(0x10));
    assert_eq!(
        (lease.valid_until, lease.valid),
        (long.valid_until, long.valid)
    );
}

// Covers R5.
#[test]
fn either_partner_extends_only_for_the_same_client() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let applied = fx.promise(b, address(0x10), 1).unwrap();
    assert_eq!(fx.lease(address(0x10)).epoch, b);
    assert!(
        applied
            .events
            .iter()
            .any(|e| matches!(&e.event, StoreEvent::Lease(l) if l.epoch == b))
    );
    assert_eq!(
        fx.promise(b, address(0x10), 2).unwrap_err(),
        UpdateRefusal::OtherClient
    );
}

// Covers R2.
#[test]
fn expired_lease_is_freed_after_both_partners_acknowledge() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    fx.advance(u64::from(MCLT_SECS) + 20);
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);
    fx.acknowledge(a);
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);
    let applied = fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
    assert_eq!(fx.lease(address(0x10)).acked_until, ClusterTime::ZERO);
    assert!(
        applied
            .events
            .iter()
            .any(|e| matches!(&e.event, StoreEvent::Lease(l) if l.state == LeaseState::Free))
    );
    // Only now may the address go to another client, and only from the owner of its range.
    assert_eq!(
        fx.promise(b, address(0x10), 2).unwrap_err(),
        UpdateRefusal::NotGranted
    );
    fx.promise(a, address(0x10), 2).unwrap();
}

// Covers R2.
#[test]
fn an_extension_before_the_acknowledgement_revives_an_expired_lease() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    fx.advance(u64::from(MCLT_SECS) + 20);
    fx.acknowledge(a);
    // `b` extended it before seeing the expiry, so its update precedes its acknowledgement.
    let applied = fx.promise(b, address(0x10), 1).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    assert_eq!(
        applied
            .events
            .iter()
            .filter(|e| matches!(e.event, StoreEvent::Lease(_)))
            .count(),
        1
    );
    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    // The next expiry needs new acknowledgements.
    fx.advance(u64::from(MCLT_SECS) + 20);
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);
}

// Covers R2.
#[test]
fn silent_partner_blocks_lease_until_fully_expired() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let acked = fx.lease(address(0x10)).acked_until;
    // From here on only `a` sends batches, once a minute.
    let mut freed_at = None;
    for _ in 0..60 {
        fx.advance(60);
        fx.acknowledge(a);
        if freed_at.is_none() && fx.state(address(0x10)) == LeaseState::Free {
            freed_at = Some(fx.now());
        }
    }
    let freed_at = freed_at.expect("it is freed in the end");
    let deadline = ClusterTime::from_millis(1000) + std::time::Duration::from_secs(AUTONOMY_SECS);
    let promised = acked.max(deadline) + std::time::Duration::from_secs(u64::from(MCLT_SECS));
    assert!(
        freed_at > promised,
        "{freed_at:?} is not after {promised:?}"
    );
    assert!(freed_at < promised + std::time::Duration::from_secs(90));
    assert!(fx.machine.session(b).is_some_and(|s| s.ended));
}

/// With no active session, every index counts as acknowledged, but the lease must still not be freed immediately.
// Covers R2.
#[test]
fn lease_waits_for_full_expiry_when_all_sessions_are_silent() {
    let (mut fx, a, _) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let acked = fx.lease(address(0x10)).acked_until;
    let mut freed_at = None;
    for _ in 0..600 {
        fx.advance(10);
        if freed_at.is_none() && fx.state(address(0x10)) == LeaseState::Free {
            freed_at = Some(fx.now());
        }
    }
    let deadline = ClusterTime::from_millis(1000) + std::time::Duration::from_secs(AUTONOMY_SECS);
    let promised = acked.max(deadline) + std::time::Duration::from_secs(u64::from(MCLT_SECS));
    assert!(freed_at.expect("it is freed in the end") > promised);
}

// Covers R2.
#[test]
fn a_release_is_refused_when_the_partner_changed_the_record_since() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let seen = fx.lease(address(0x10)).version;
    fx.promise(b, address(0x10), 1).unwrap();
    let mut stale = fx.update(UpdateKind::Release, address(0x10), 1);
    stale.base_version = seen;
    assert_eq!(
        fx.report(a, stale.clone()).unwrap_err(),
        UpdateRefusal::ChangedSince
    );
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    stale.base_version = fx.lease(address(0x10)).version;
    fx.report(a, stale).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Released);
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

/// While disconnected, `a` extends and then releases a lease that `b` also extends. On reconnecting, `a` reports its
/// old promise first, which must not hide the change by `b`.
// Covers R2.
#[test]
fn a_late_promise_does_not_hide_the_partners_change_from_a_release() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let seen = fx.lease(address(0x10)).version;
    fx.promise(b, address(0x10), 1).unwrap();
    fx.promise(a, address(0x10), 1).unwrap();
    let mut stale = fx.update(UpdateKind::Release, address(0x10), 1);
    stale.base_version = seen;
    assert_eq!(
        fx.report(a, stale.clone()).unwrap_err(),
        UpdateRefusal::ChangedSince
    );
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    stale.base_version = fx.lease(address(0x10)).version;
    fx.report(a, stale).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Released);
}

// Covers R2.
#[test]
fn a_release_of_another_clients_lease_changes_nothing() {
    let (mut fx, a, _) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let update = fx.update(UpdateKind::Release, address(0x10), 2);
    assert_eq!(
        fx.report(a, update).unwrap_err(),
        UpdateRefusal::OtherClient
    );
    let update = fx.update(UpdateKind::Release, address(0x11), 2);
    assert_eq!(
        fx.report(a, update).unwrap_err(),
        UpdateRefusal::UnknownLease
    );
}

// Covers FO-509.
#[test]
fn declined_address_is_unavailable_until_quarantine_ends() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    let update = fx.update(UpdateKind::Decline, address(0x10), 1);
    fx.report(a, update).unwrap();
    for _ in 0..9 {
        fx.advance(100);
        fx.acknowledge(a);
        fx.acknowledge(b);
        assert_eq!(fx.state(address(0x10)), LeaseState::Abandoned);
    }
    fx.advance(101);
    assert_eq!(fx.state(address(0x10)), LeaseState::Reset);
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

// Covers FO-410.
#[test]
fn an_infinite_lease_never_expires() {
    let (mut fx, a, _) = partners();
    let mut infinite = network();
    infinite.pools[0].valid_lifetime_secs = u32::MAX;
    fx.configure(&infinite);
    let mut update = fx.update(UpdateKind::Promise, address(0x10), 1);
    update.ack_until = ClusterTime::NEVER;
    fx.report(a, update.clone()).unwrap();
    // An infinite lifetime is promised only once it was acknowledged.
    update.valid_until = ClusterTime::NEVER;
    fx.report(a, update).unwrap();
    fx.advance(100_000_000);
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
}

// Covers R9.
#[test]
fn a_binding_keeps_all_its_leases() {
    let (mut fx, a, b) = partners();
    fx.promise(a, address(0x10), 1).unwrap();
    fx.promise(b, address(0x14), 1).unwrap();
    let link = fx.machine.network().unwrap().links[0].id;
    let duid = fx.lease(address(0x10)).binding.duid.clone();
    let held: Vec<_> = fx
        .machine
        .leases_of_client(link, &duid)
        .map(|l| l.prefix)
        .collect();
    assert_eq!(held, [address(0x10), address(0x14)]);
}

// Covers SEC-01.
#[test]
fn lease_churn_does_not_leak_timers() {
    let (mut fx, a, b) = partners();
    for n in 0..3000 {
        fx.tick();
        let prefix = address(0x10 + n % 4);
        fx.promise(a, prefix, 1).unwrap();
        let mut release = fx.update(UpdateKind::Release, prefix, 1);
        release.base_version = fx.lease(prefix).version;
        fx.report(a, release).unwrap();
        fx.acknowledge(a);
        fx.acknowledge(b);
    }
    assert!(
        fx.machine.timer_count() < 1100,
        "{} timers for 4 leases",
        fx.machine.timer_count()
    );
    // The last assignment still expires on time.
    fx.promise(a, address(0x10), 1).unwrap();
    fx.advance(u64::from(MCLT_SECS) * 2);
    assert_ne!(fx.state(address(0x10)), LeaseState::Active);
}

/// A crashed session can keep ended leases from becoming free for days.
// Covers SEC-01.
#[test]
fn blocked_lease_churn_does_not_leak_timers() {
    let (mut fx, _crashed, b) = partners();
    let a = fx.open("a");
    fx.grant(b, 1);
    for _ in 0..3000 {
        fx.tick();
        fx.promise(b, address(0x14), 1).unwrap();
        let mut release = fx.update(UpdateKind::Release, address(0x14), 1);
        release.base_version = fx.lease(address(0x14)).version;
        fx.report(b, release).unwrap();
        fx.acknowledge(a);
        fx.acknowledge(b);
    }
    assert!(
        fx.machine.timer_count() < 1100,
        "{} timers for 1 lease",
        fx.machine.timer_count()
    );
}

// Covers R2.
#[test]
fn promise_reported_after_quarantine_prevents_freeing() {
    let mut wire = network();
    wire.pools[0].decline_quarantine_secs = 10;
    wire.pools[0].autonomy_ms = 100_000_000;
    let mut fx = Fixture::new();
    fx.configure(&wire);
    let a = fx.open("a");
    let disconnected = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.acknowledge(disconnected);
    let mut decline = fx.update(UpdateKind::Decline, address(0x10), 1);
    decline.base_version = fx.index();
    fx.report(a, decline).unwrap();
    fx.advance_with(a, u64::from(VALID_SECS) + 30);
    assert_eq!(fx.state(address(0x10)), LeaseState::Reset);

    let late = fx.update(UpdateKind::Promise, address(0x10), 1);
    let until = late.valid_until;
    fx.report(disconnected, late).unwrap();
    while fx.now() < until {
        fx.acknowledge(a);
        fx.acknowledge(disconnected);
        assert_eq!(fx.state(address(0x10)), LeaseState::Abandoned);
        fx.advance(10);
    }
    fx.advance(30);
    fx.acknowledge(a);
    fx.acknowledge(disconnected);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

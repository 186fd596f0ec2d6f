//! R7: adopting a lease that was promised and never committed.

use super::fixture::{AUTONOMY_SECS, Fixture, address};
use crate::machine::Command;
use leasehold_model::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::Epoch;
use leasehold_proto::v1;

/// `a` has crashed and opened a new session, and its old range is closed. `b` is its partner.
fn after_a_crash() -> (Fixture, Epoch, Epoch) {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(old, 1);
    let a = fx.open("a");
    (fx, a, b)
}

// Covers FO-209, R7.
#[test]
fn either_partner_adopts_lease_lost_in_crash() {
    for by_the_partner in [false, true] {
        let (mut fx, a, b) = after_a_crash();
        let by = if by_the_partner { b } else { a };
        let applied = fx
            .report(by, fx.update(UpdateKind::Adopt, address(0x10), 1))
            .unwrap();
        assert_eq!(fx.state(address(0x10)), LeaseState::Active);
        assert!(fx.lease(address(0x10)).acked_until > fx.now());
        // All sessions are notified, including the adopter.
        assert!(
            applied
                .events
                .iter()
                .any(|e| matches!(&e.event, StoreEvent::Lease(l) if l.epoch == by))
        );
        assert_eq!(fx.machine.counters().adopted, 1);
    }
}

// Covers R7.
#[test]
fn address_that_ever_had_a_record_is_not_adopted() {
    let (mut fx, a, b) = after_a_crash();
    fx.report(a, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap();
    let refused = fx
        .report(b, fx.update(UpdateKind::Adopt, address(0x10), 2))
        .unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
    // For the same client nothing is refused, since its lease is adopted already.
    fx.report(b, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap();
    // A lease that was freed had a record once.
    let own = fx.grant(b, 1);
    assert_eq!(own.len(), 1);
    fx.promise(b, address(0x14), 3).unwrap();
    let mut release = fx.update(UpdateKind::Release, address(0x14), 3);
    release.base_version = fx.index();
    fx.report(b, release).unwrap();
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x14)), LeaseState::Free);
    let refused = fx
        .report(a, fx.update(UpdateKind::Adopt, address(0x14), 4))
        .unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
}

// Covers R7.
#[test]
fn adoption_requires_range_owned_by_another_session() {
    let (mut fx, a, b) = after_a_crash();
    // The range was never granted.
    let refused = fx
        .report(a, fx.update(UpdateKind::Adopt, address(0x1f), 1))
        .unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
    // The requester owns the range, so it knows its own promises.
    fx.grant(a, 1);
    let refused = fx
        .report(a, fx.update(UpdateKind::Adopt, address(0x14), 1))
        .unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
    // Another session owns the range and may have an unreported promise.
    fx.report(b, fx.update(UpdateKind::Adopt, address(0x15), 1))
        .unwrap();
}

// Covers R7.
#[test]
fn uncleanly_reclaimed_range_allows_no_adoption() {
    let (mut fx, _, b) = after_a_crash();
    fx.advance_with(b, 3 * AUTONOMY_SECS);
    let again = fx.open("a");
    assert!(
        !fx.grant(again, 1).is_empty(),
        "the closed range is open again"
    );
    for by in [b, again] {
        let refused = fx
            .report(by, fx.update(UpdateKind::Adopt, address(0x10), 1))
            .unwrap_err();
        assert_eq!(
            refused,
            UpdateRefusal::NotAdopted,
            "the address may have been reassigned"
        );
    }
}

// Covers R7.
#[test]
fn the_late_promise_of_the_crashed_session_merges_into_the_adopted_lease() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(old, 1);
    fx.open("a");
    fx.report(b, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap();
    let before = fx.lease(address(0x10)).acked_until;
    fx.promise(old, address(0x10), 1).unwrap();
    assert!(fx.lease(address(0x10)).acked_until >= before);
    assert_eq!(fx.machine.conflicts().count(), 0);
}

/// The session that promised the lease first was superseded before the adoption. It may still extend the lease.
// Covers R2, R7.
#[test]
fn original_session_blocks_freeing_of_adopted_lease() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(old, 1);
    let a = fx.open("a");
    fx.report(a, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap();

    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.index();
    fx.report(b, release).unwrap();
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::Released,
        "the old session may be extending it while disconnected"
    );

    fx.acknowledge(old);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

/// The range owner may have reassigned the free address without reporting it yet.
// Covers R7.
#[test]
fn freed_address_is_not_adopted_for_its_last_client() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.index();
    fx.report(a, release).unwrap();
    fx.acknowledge(a);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
    let refused = fx
        .report(a, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
    fx.promise(a, address(0x10), 2).unwrap();
}

/// A session may fully expire in the same entry that carries its closing batch. The batch's updates are refused, so
/// its ranges must not count as cleanly returned.
// Covers R4, R7.
#[test]
fn fully_expired_session_cannot_close_cleanly() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(old, 1);
    let a = fx.open("a");

    for _ in 0..20 {
        fx.advance(10);
        for partner in [a, b] {
            fx.acknowledge(partner);
        }
    }
    fx.wait(3 * AUTONOMY_SECS);

    let mut last = fx.batch(old);
    last.updates
        .push(fx.update(UpdateKind::Promise, address(0x10), 1));
    last.closing = true;
    let (outcome, _) = fx.send(last);
    assert_eq!(
        outcome
            .refused
            .iter()
            .map(|r| r.refusal)
            .collect::<Vec<_>>(),
        [UpdateRefusal::Fenced]
    );

    let a = fx.open("a");
    let b = fx.open("b");
    assert!(fx.grant(b, 1).iter().any(|range| range.index == 0));
    let refused = fx
        .report(a, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap_err();
    assert_eq!(
        refused,
        UpdateRefusal::NotAdopted,
        "the new owner may have an unreported lease"
    );
}

// Covers R7, R10.
#[test]
fn a_reserved_address_is_not_adopted() {
    let (mut fx, _, b) = after_a_crash();
    let duid = vec![0, 3, 0, 1, 9];
    let fixed = vec![address(0x10).into()];
    let host = v1::Host {
        name: "printer".into(),
        duid,
        fixed,
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: true,
    }]);

    let refused = fx
        .report(b, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
}

// Covers R7.
#[test]
fn a_free_lease_returns_to_its_client_only_if_its_range_has_no_owner() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let ranges = fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.advance_with(a, 180);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);

    let adopt = |fx: &mut Fixture, client| {
        fx.report(b, fx.update(UpdateKind::Adopt, address(0x10), client))
            .err()
    };
    assert_eq!(adopt(&mut fx, 1), Some(UpdateRefusal::NotAdopted));

    fx.return_ranges(a, &ranges);
    assert_eq!(adopt(&mut fx, 2), Some(UpdateRefusal::NotAdopted));
    assert_eq!(adopt(&mut fx, 1), None);
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
}

// Covers R7.
#[test]
fn a_cleanly_returned_range_allows_adoption_under_its_next_owner() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let ranges = fx.grant(a, 1);
    fx.return_ranges(a, &ranges);
    assert!(fx.grant(a, 4).contains(&ranges[0]));
    fx.report(b, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
}

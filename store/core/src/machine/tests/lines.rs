//! A lease that passes between the clients of one access line.

use super::fixture::{Fixture, MCLT_SECS, address};
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::Epoch;

/// Client 2 has taken over the lease of client 1. Returns the promises to both.
fn taken_over() -> (Fixture, Epoch, [LeaseUpdate; 2]) {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    let first = fx.update(UpdateKind::Promise, address(0x10), 1);
    fx.report(a, first.clone()).unwrap();
    fx.wait(10);
    let mut second = fx.update(UpdateKind::Promise, address(0x10), 2);
    second.extra = LeaseExtra::with_first_binding(None, first.binding.id());
    fx.report(a, second.clone()).unwrap();
    (fx, a, [first, second])
}

#[test]
fn a_lease_shows_the_client_with_the_latest_contact() {
    let (mut fx, a, [first, second]) = taken_over();
    let lease = fx.lease(address(0x10));
    assert_eq!(
        (&lease.binding, lease.state_since),
        (&second.binding, fx.now())
    );
    fx.report(a, first).unwrap();
    assert_eq!(
        fx.lease(address(0x10)).binding,
        second.binding,
        "a late report changes nothing"
    );
}

// Covers R2.
#[test]
fn a_released_lease_is_not_freed_while_the_earlier_client_may_use_it() {
    let (mut fx, a, [_, second]) = taken_over();
    fx.report(
        a,
        LeaseUpdate {
            kind: UpdateKind::Release,
            base_version: fx.index(),
            ..second
        },
    )
    .unwrap();
    fx.acknowledge(a);
    fx.advance(MCLT_SECS.into());
    assert_eq!(fx.state(address(0x10)), LeaseState::Released);
    fx.advance(10);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

#[test]
fn a_late_claim_does_not_change_the_first_binding_of_a_new_assignment() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    let promise = fx.update(UpdateKind::Promise, address(0x10), 1);
    fx.report(a, promise.clone()).unwrap();

    let claim = LeaseUpdate {
        kind: UpdateKind::Adopt,
        extra: LeaseExtra::with_first_binding(None, 7),
        ..promise.clone()
    };
    fx.report(a, claim).unwrap();

    let mut next = fx.update(UpdateKind::Promise, address(0x10), 2);
    next.extra = LeaseExtra::with_first_binding(None, promise.binding.id());
    assert_eq!(fx.report(a, next).err(), None);
}

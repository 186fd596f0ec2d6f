//! Removed frontends may report their earlier leases, and nothing after that.

use super::fixture::{AUTONOMY_SECS, Fixture, address, frontend, network};
use crate::machine::Command;
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::Epoch;
use std::sync::Arc;

/// Partner `b` has assigned two leases and reported one when it is removed from the configuration.
fn with_removed_partner() -> (Fixture, Epoch, Epoch) {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(b, 1);
    fx.promise(b, address(0x10), 1).unwrap();
    let mut alone = network();
    alone.relationships[0].secondary.clear();
    fx.configure(&alone);
    (fx, a, b)
}

// Covers R4.
#[test]
fn removed_frontend_may_report_until_it_acknowledges_removal() {
    let (mut fx, _, b) = with_removed_partner();
    assert!(!fx.machine.is_configured(&frontend("b")) && fx.machine.admits(&frontend("b"), b));
    assert!(
        !fx.machine.admits(&frontend("b"), Epoch::NONE),
        "it opens no new session"
    );
    fx.promise(b, address(0x11), 2).unwrap();
    assert!(
        fx.machine.lease(address(0x11)).is_some(),
        "promised before it saw its removal"
    );
    fx.acknowledge(b);
    assert!(!fx.machine.admits(&frontend("b"), b));
    assert_eq!(
        fx.promise(b, address(0x11), 2).unwrap_err(),
        UpdateRefusal::NotGranted
    );
    assert_eq!(
        fx.promise(b, address(0x12), 3).unwrap_err(),
        UpdateRefusal::NotGranted
    );
    // Once added again, it is a normal partner.
    fx.configure(&network());
    assert!(fx.machine.admits(&frontend("b"), Epoch::NONE));
    fx.promise(b, address(0x11), 2).unwrap();
}

// Covers R2.
#[test]
fn removed_frontend_blocks_nothing_after_acknowledging() {
    let (mut fx, a, b) = with_removed_partner();
    fx.acknowledge(b);
    fx.acknowledge(a);
    let released = fx.update(UpdateKind::Release, address(0x10), 1);
    fx.report(
        a,
        LeaseUpdate {
            base_version: fx.index(),
            ..released
        },
    )
    .unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Released);
    fx.acknowledge(a);
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::Free,
        "nobody is left who could have extended it"
    );
}

// Covers R4.
#[test]
fn removed_frontend_fully_expires_even_if_it_keeps_sending() {
    let (mut fx, a, b) = with_removed_partner();
    let mut accepted = 0;
    for _ in 0..200 {
        fx.advance(30);
        fx.acknowledge(a);
        let batch = fx.batch(b);
        assert!(!fx.send(batch).0.extended, "its autonomy ends");
        accepted += u32::from(fx.promise(b, address(0x10), 1).is_ok());
    }
    assert!(
        accepted > 0 && accepted < 200 && fx.promise(b, address(0x10), 1).is_err(),
        "{accepted}"
    );
    assert!(
        u64::from(accepted) * 30 >= AUTONOMY_SECS,
        "not before its last promises are over"
    );
    assert!(!fx.machine.admits(&frontend("b"), b));
}

#[test]
fn format_2_accepts_updates_from_removed_frontend() {
    let (mut fx, _, b) = with_removed_partner();
    let mut ack = fx.batch(b);
    let mut batch = fx.batch(b);
    ack.acked_index = fx.index();
    batch
        .updates
        .push(fx.update(UpdateKind::Promise, address(0x10), 1));
    for batch in [ack, batch] {
        fx.apply_as(2, vec![Command::Session(Arc::new(batch))]);
    }
    let lease = fx.lease(address(0x10));
    assert_eq!((lease.epoch, lease.version), (b, fx.index()));
}

/// A lease is waiting for `a` to fully expire when `b`, removed before the lease was created, sends its first batch.
/// Only a node that has not restarted still has the timer for `a`.
// Covers R2.
#[test]
fn a_node_that_was_restarted_frees_leases_at_the_same_entry_as_the_others() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let mut alone = network();
    alone.relationships[0].secondary.clear();
    fx.configure(&alone);

    fx.grant(a, 1);
    let promise = fx.update(UpdateKind::Promise, address(0x10), 1);
    fx.report(
        a,
        LeaseUpdate {
            ack_until: promise.valid_until,
            ..promise
        },
    )
    .unwrap();
    fx.promise(a, address(0x11), 2).unwrap();

    fx.apply(vec![Command::DeclareDown {
        frontend: frontend("a"),
        newest: a,
    }]);
    let again = fx.open("a");
    let released = fx.update(UpdateKind::Release, address(0x10), 1);
    fx.report(
        again,
        LeaseUpdate {
            base_version: fx.lease(address(0x10)).version,
            ..released
        },
    )
    .unwrap();

    fx.acknowledge(again);
    let no_ack = fx.batch(b);
    fx.send(no_ack);

    let mut restarted = fx.restarted();
    for _ in 0..40 {
        for fx in [&mut fx, &mut restarted] {
            fx.advance(60);
        }
        assert!(fx.machine.rows().eq(restarted.machine.rows()));
    }
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

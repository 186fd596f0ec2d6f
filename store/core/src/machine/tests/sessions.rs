//! Batch ordering, extension, full expiry, superseding and grants.

use super::fixture::{AUTONOMY_SECS, Fixture, MCLT_SECS, address};
use crate::machine::{Command, Outcome, RangeStatus};
use leasehold_model::range_block::RangeBlock;
use leasehold_model::session::{RangeRequest, StoreEvent, UpdateRefusal};
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::types::{LogIndex, UpdateSeq};
use std::sync::Arc;
use std::time::Duration;

// Covers FO-803, FO-909.
#[test]
fn resent_batch_is_applied_once() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    let mut batch = fx.batch(a);
    batch.updates.push(fx.update(
        leasehold_proto::lease::UpdateKind::Promise,
        address(0x10),
        1,
    ));
    let again = batch.clone();
    fx.send(batch);
    let before = fx.lease(address(0x10));
    let applied = fx.apply(vec![Command::Session(Arc::new(again))]);
    assert_eq!(
        applied.outcomes,
        [Outcome::BatchRepeated {
            applied: UpdateSeq(2)
        }]
    );
    assert_eq!(fx.lease(address(0x10)), before);
}

#[test]
fn order_a_gap_is_refused() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let _lost = fx.batch(a);
    let batch = fx.batch(a);
    let applied = fx.apply(vec![Command::Session(Arc::new(batch))]);
    assert_eq!(
        applied.outcomes,
        [Outcome::BatchOutOfOrder {
            applied: UpdateSeq(0)
        }]
    );
}

// Covers R1.
#[test]
fn ranges_have_one_owner() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let a_ranges = fx.grant(a, 3);
    let b_ranges = fx.grant(b, 3);
    assert_eq!((a_ranges.len(), b_ranges.len()), (3, 1));
    assert!(a_ranges.iter().all(|r| !b_ranges.contains(r)));
}

// Covers R6.
#[test]
fn a_new_session_supersedes_the_old_and_gets_other_ranges() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let old_grant = fx.grant(old, 1);
    let new = fx.open("a");
    assert!(fx.machine.session(old).is_some_and(|s| !s.current));
    let new_grant = fx.grant(new, 1);
    assert_ne!(old_grant, new_grant);
    // The old session's ranges are closed. It gets no grants or extensions, but its late updates are accepted.
    assert!(
        fx.machine
            .ranges()
            .any(|r| r.range == old_grant[0] && r.status == RangeStatus::Closed)
    );
    assert_eq!(fx.grant(old, 1), []);
    let mut batch = fx.batch(old);
    batch.updates.push(fx.update(
        leasehold_proto::lease::UpdateKind::Promise,
        address(0x10),
        1,
    ));
    let (outcome, _) = fx.send(batch);
    assert!(!outcome.extended && outcome.refused.is_empty());
    // The new session may not assign from the old one's range.
    assert_eq!(
        fx.promise(new, address(0x11), 2).unwrap_err(),
        UpdateRefusal::NotGranted
    );
}

// Covers R4.
#[test]
fn closed_ranges_reopen_exactly_at_full_expiry() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let old_grant = fx.grant(old, 1)[0];
    let extended_at = fx.now();
    fx.open("a");
    let wait = AUTONOMY_SECS + u64::from(MCLT_SECS);
    let margin = Timing::default()
        .margin(Duration::from_secs(wait))
        .as_secs();
    let status = |fx: &Fixture| {
        fx.machine
            .ranges()
            .find(|r| r.range == old_grant)
            .map(|r| r.status)
            .unwrap()
    };
    fx.advance(wait + margin - 1);
    assert_eq!(status(&fx), RangeStatus::Closed);
    fx.advance(2);
    assert_eq!(status(&fx), RangeStatus::Free);
    assert!(fx.now().saturating_since(extended_at) >= Duration::from_secs(wait + margin));
    // Nothing is left to wait for, so the store has forgotten the session.
    let batch = fx.batch(old);
    let applied = fx.apply(vec![Command::Session(Arc::new(batch))]);
    assert_eq!(applied.outcomes, [Outcome::UnknownSession]);
}

// Covers R4.
#[test]
fn updates_from_fully_expired_session_are_fenced() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    let b = fx.open("b");
    for _ in 0..30 {
        fx.advance(60);
        fx.acknowledge(b);
    }
    assert!(fx.machine.session(a).is_some_and(|s| s.ended && s.current));
    let before = fx.lease(address(0x10));
    for slot in [0x10, 0x11] {
        assert_eq!(
            fx.promise(a, address(slot), 1).unwrap_err(),
            UpdateRefusal::Fenced
        );
    }
    assert_eq!(fx.lease(address(0x10)), before);
}

// Covers R4.
#[test]
fn a_session_past_its_deadline_is_never_extended_again() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.advance(AUTONOMY_SECS - 1);
    let batch = fx.batch(a);
    assert!(fx.send(batch).0.extended);
    fx.advance(AUTONOMY_SECS + 1);
    let batch = fx.batch(a);
    assert!(!fx.send(batch).0.extended);
    assert_eq!(fx.grant(a, 1), []);
}

// Covers R4.
#[test]
fn a_clean_stop_leaves_nothing_to_wait_for() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let a_ranges = fx.grant(a, 4);
    assert_eq!(a_ranges.len(), 4);
    let b = fx.open("b");
    assert_eq!(fx.grant(b, 1), []);
    let mut batch = fx.batch(a);
    batch.returned = a_ranges;
    batch.closing = true;
    fx.send(batch);
    assert_eq!(fx.grant(b, 4).len(), 4);
}

// Covers FO-906.
#[test]
fn cluster_time_never_goes_back() {
    let mut fx = Fixture::new();
    fx.advance(100);
    let time = fx.machine.time();
    let index = LogIndex(fx.index().0 + 1);
    let batch = crate::machine::CommandBatch::new(Default::default(), Vec::new());
    fx.machine.apply(index, &batch);
    assert_eq!(fx.machine.time(), time);
}

#[test]
fn crash_looping_leaves_half_of_a_pool_to_the_partner() {
    let mut fx = Fixture::new();
    let mut got = 0;
    for _ in 0..20 {
        let a = fx.open("a");
        got += fx.grant(a, 1).len();
    }
    assert_eq!(got, 2, "of four");
    let b = fx.open("b");
    assert_eq!(fx.grant(b, 4).len(), 2);
}

/// Needed when a client presents an address from another server that lies in an unowned range.
// Covers R1.
#[test]
fn range_can_be_requested_by_index() {
    let request = |fx: &mut Fixture, epoch, index| {
        let mut batch = fx.batch(epoch);
        batch.requests.push(RangeRequest {
            index: Some(index),
            ..RangeRequest::new(fx.pool(), 1)
        });
        let (_, applied) = fx.send(batch);
        let granted = applied
            .events
            .into_iter()
            .filter_map(|event| match event.event {
                StoreEvent::Range(range) if range.owner == epoch => Some(range.ranges),
                _ => None,
            })
            .flat_map(RangeBlock::iter);
        granted.map(|range| range.index).collect::<Vec<_>>()
    };

    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(request(&mut fx, a, 2), [2]);
    assert_eq!(request(&mut fx, b, 2), [0; 0], "it has an owner");
    assert_eq!(request(&mut fx, b, 99), [0; 0], "there is no such range");
    let others: Vec<u64> = fx.grant(b, 4).iter().map(|range| range.index).collect();
    assert_eq!(others, [0, 1, 3], "those before it are granted as well");
}

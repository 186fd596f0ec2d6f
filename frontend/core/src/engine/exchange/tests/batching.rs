//! Under load, updates are coalesced into larger batches with a bounded delay.

use super::fixed::{host, reserve};
use super::fixture::network;
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg};
use crate::engine::Limits;
use leasehold_model::host::Access;
use leasehold_model::session::{StoreEvent, ToStore};
use leasehold_proto::lease::LeaseState;
use std::time::Duration;

fn fixture(commit_wait_ms: u32, updates_per_batch_max: usize) -> Fixture {
    let mut wire = network();
    wire.pools[0].commit_wait_ms = commit_wait_ms;
    wire.limits = Some(leasehold_proto::v1::Limits {
        leases_per_client: Some(100),
        messages_per_client: Some(0),
        ..Default::default()
    });
    let mut fx = Fixture::with_limits(
        "fe-a",
        wire,
        Limits {
            updates_per_batch_max,
            ..Limits::production()
        },
    );
    fx.wait(200);
    fx.commit();
    fx.wait(200);
    fx
}

fn request(fx: &mut Fixture, iaids: std::ops::Range<u32>) {
    for iaid in iaids {
        fx.send(Msg::request().na(iaid, &[]));
    }
}

/// The number of updates in each unacknowledged batch.
fn batch_sizes(fx: &Fixture) -> Vec<usize> {
    let sent_batches = fx.to_store.iter().filter_map(|sent| {
        if let ToStore::Batch(batch) = sent {
            Some(batch)
        } else {
            None
        }
    });
    sent_batches
        .map(|batch| batch.updates.len() + batch.fixed.len())
        .collect()
}

#[test]
fn first_updates_are_sent_immediately_and_later_ones_within_50_ms() {
    let mut fx = fixture(0, 1024);
    request(&mut fx, 0..7);
    assert_eq!(
        fx.engine.next_deadline(),
        Some(fx.now + Duration::from_millis(50))
    );
    fx.wait(49);
    assert_eq!(batch_sizes(&fx), [1, 1, 1, 1]);
    fx.wait(1);
    assert_eq!(batch_sizes(&fx), [1, 1, 1, 1, 3]);
}

#[test]
fn many_updates_are_sent_within_25_ms() {
    let mut fx = fixture(0, 1024);
    request(&mut fx, 0..54);
    fx.wait(24);
    assert_eq!(batch_sizes(&fx), [1, 1, 1, 1]);
    fx.wait(1);
    assert_eq!(batch_sizes(&fx), [1, 1, 1, 1, 50]);
}

#[test]
fn steady_updates_and_acknowledgements_share_20_batches_a_second() {
    for is_fixed in [false, true] {
        let mut fx = fixture(0, 1024);
        if is_fixed {
            reserve(&mut fx, &host(DUID, &["2001:db8:1::5"]), &Access::Open);
        }
        let mut sent_at = Vec::new();
        for ms in (0..1500).step_by(10) {
            request(&mut fx, 0..1);
            fx.wait(10);
            fx.lease("2001:db8:1::1fff", OTHER_DUID, 1, LeaseState::Released);
            sent_at.extend(batch_sizes(&fx).iter().map(|_| ms));
            fx.commit();
        }
        sent_at.retain(|ms| *ms >= 500);
        assert_eq!(sent_at.len(), 20, "{sent_at:?}");
        assert!(
            sent_at.windows(2).all(|pair| pair[1] - pair[0] == 50),
            "{sent_at:?}"
        );
    }
}

#[test]
fn a_standby_acknowledges_its_partners_leases_in_bulk() {
    let mut fx = fixture(0, 1024);
    for _ in 0..10_000 {
        fx.lease("2001:db8:1::1fff", OTHER_DUID, 1, LeaseState::Active);
    }
    assert_eq!(batch_sizes(&fx), [0]);
}

#[test]
fn updates_are_flushed_when_partner_may_take_over() {
    for (commit_wait_ms, before, flushed) in [(0, &[1, 1, 1, 1][..], 2), (200, &[1], 5)] {
        let mut fx = fixture(commit_wait_ms, 1024);
        request(&mut fx, 0..6);
        assert_eq!(batch_sizes(&fx), before);
        fx.liveness("fe-b", true);
        assert_eq!(batch_sizes(&fx)[before.len()..], [flushed]);
    }
}

#[test]
fn a_draining_frontend_reports_renewals_without_delay() {
    let mut fx = fixture(0, 1024);
    let address = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.liveness("fe-b", false);
    fx.event(StoreEvent::Draining { on: true });
    for _ in 0..8 {
        fx.wait(1);
        fx.commit();
        fx.send(Msg::renew().na(1, &[&address])).expect("a Reply");
        assert_eq!(batch_sizes(&fx), [1]);
    }
}

#[test]
fn a_full_batch_does_not_wait() {
    let mut fx = fixture(0, 4);
    request(&mut fx, 0..13);
    assert_eq!(batch_sizes(&fx), [1, 1, 1, 1, 4, 4]);
}

// Covers FO-903.
#[test]
fn commit_wait_updates_are_sent_on_next_ack_or_after_5_ms() {
    let mut fx = fixture(200, 1024);
    request(&mut fx, 0..10);
    assert_eq!(batch_sizes(&fx), [1]);
    fx.wait(5);
    request(&mut fx, 10..12);
    assert_eq!(batch_sizes(&fx), [1, 9]);
    let answered = fx.commit().len() + fx.wait(0).len();
    assert_eq!(answered, 12, "though no more time has passed");
}

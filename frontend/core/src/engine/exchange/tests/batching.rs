//! Under load, updates are coalesced into larger batches with a bounded delay.

use super::fixture::network;
use super::{Fixture, Msg};
use crate::engine::Limits;
use leasehold_proto::session::ToStore;
use std::time::Duration;

fn fixture(commit_wait_ms: u32, updates_per_batch_max: usize) -> Fixture {
    let mut wire = network();
    wire.pools[0].commit_wait_ms = commit_wait_ms;
    wire.limits = Some(leasehold_proto::v1::Limits {
        leases_per_client: Some(100),
        messages_per_client: Some(0),
        ..Default::default()
    });
    let mut fx = Fixture::with_limits("fe-a", wire, Limits { updates_per_batch_max, ..Limits::production() });
    fx.commit();
    fx
}

fn request(fx: &mut Fixture, iaids: std::ops::Range<u32>) {
    for iaid in iaids {
        fx.send(Msg::request().na(iaid, &[]));
    }
}

/// The number of updates in each unacknowledged batch.
fn batch_sizes(fx: &Fixture) -> Vec<usize> {
    let sent_batches = fx
        .to_store
        .iter()
        .filter_map(|sent| if let ToStore::Batch(batch) = sent { Some(batch) } else { None });
    sent_batches.map(|batch| batch.updates.len()).filter(|updates| *updates > 0).collect()
}

#[test]
fn first_update_is_sent_immediately_and_later_ones_within_25_ms() {
    let mut fx = fixture(0, 1024);
    request(&mut fx, 0..61);
    assert_eq!(batch_sizes(&fx), [1]);
    assert_eq!(fx.engine.next_deadline(), Some(fx.now + Duration::from_micros(500)));
    fx.wait(1);
    request(&mut fx, 61..64);
    fx.wait(24);
    assert_eq!(batch_sizes(&fx), [1, 60]);
    fx.wait(1);
    assert_eq!(batch_sizes(&fx), [1, 60, 3]);
}

#[test]
fn updates_are_flushed_when_partner_may_take_over() {
    for commit_wait_ms in [0, 200] {
        let mut fx = fixture(commit_wait_ms, 1024);
        request(&mut fx, 0..3);
        assert_eq!(batch_sizes(&fx), [1]);
        fx.liveness("fe-b", true);
        assert_eq!(batch_sizes(&fx), [1, 2]);
    }
}

#[test]
fn a_full_batch_does_not_wait() {
    let mut fx = fixture(0, 4);
    request(&mut fx, 0..10);
    assert_eq!(batch_sizes(&fx), [1, 4, 4]);
}

#[test]
fn fo_903_commit_wait_updates_are_sent_on_next_ack_or_after_5_ms() {
    let mut fx = fixture(200, 1024);
    request(&mut fx, 0..10);
    assert_eq!(batch_sizes(&fx), [1]);
    fx.wait(5);
    request(&mut fx, 10..12);
    assert_eq!(batch_sizes(&fx), [1, 9]);
    let answered = fx.commit().len() + fx.wait(0).len();
    assert_eq!(answered, 12, "though no more time has passed");
}

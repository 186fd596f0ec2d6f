//! FO-903, FO-210: in a pool with `commit_wait`, a Reply waits for the commit and is sent anyway on timeout.

use super::fixture::{ADDRESSES, LAN, network, prefix};
use super::message::Response;
use super::{Fixture, Msg};
use crate::codec::Discard;
use leasehold_model::session::{
    BatchOutcome, FromStore, StoreEvent, ToStore, UpdateOutcome, UpdateRefusal,
};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Duid, LogIndex};
use leasehold_proto::v1;

/// Sets a `commit_wait` of 200 ms on the address pool only.
fn fixture_with(change: impl FnOnce(&mut v1::Network)) -> Fixture {
    let mut wire = network();
    wire.pools[0].commit_wait_ms = 200;
    wire.limits = Some(v1::Limits {
        messages_per_client: Some(0),
        ..v1::Limits::default()
    });
    change(&mut wire);
    let mut fx = Fixture::with("fe-a", wire);
    fx.commit();
    fx
}

fn fixture() -> Fixture {
    fixture_with(|_| {})
}

/// Commits all batches, refusing every update if `refusal` is set, then ticks the engine.
fn commit_batches(fx: &mut Fixture, refusal: Option<UpdateRefusal>) -> Vec<Response> {
    fx.drain();
    for message in std::mem::take(&mut fx.to_store) {
        let ToStore::Batch(batch) = message else {
            continue;
        };
        let refuse = |u: &leasehold_proto::lease::LeaseUpdate| {
            refusal.map(|refusal| UpdateOutcome {
                prefix: u.prefix,
                refusal,
            })
        };
        let refused = batch.updates.iter().filter_map(refuse).collect();
        let sequence = batch.sequence;
        let stamp = fx.cluster_now();
        fx.event(StoreEvent::Batch(BatchOutcome {
            unix_ms: 0,
            sequence,
            unseen: Default::default(),
            stamp,
            extended: true,
            refused,
        }));
    }
    fx.wait(0)
}

// Covers FO-903, FO-210.
#[test]
fn reply_waits_for_commit() {
    let mut fx = fixture();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    assert!(fx.wait(50).is_empty());
    assert_eq!(fx.engine.status(fx.now).pending_replies, 1);
    let answers = commit_batches(&mut fx, None);
    assert_eq!(answers.len(), 1);
    let leased = answers[0].na().one().to_string();
    assert_eq!(fx.engine.counters().commit_waits_completed, 1);
    // An extension waits as well.
    assert!(fx.send(Msg::renew().na(1, &[&leased])).is_none());
    assert_eq!(commit_batches(&mut fx, None)[0].na().one(), prefix(&leased));
    assert_eq!(fx.engine.counters().replies, 2);
    assert!(fx.wait(1000).is_empty(), "once");
}

// Covers FO-903, FO-106.
#[test]
fn reply_is_sent_on_commit_timeout() {
    let mut fx = fixture();
    fx.engine.disconnected(fx.now);
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    let due = fx.now + std::time::Duration::from_millis(200);
    assert_eq!(fx.engine.next_deadline(), Some(due));
    assert!(fx.wait(199).is_empty());
    let answers = fx.wait(1);
    assert_eq!(answers.len(), 1);
    answers[0].na().one();
    assert_eq!(fx.engine.counters().commit_waits_timed_out, 1);
    assert!(fx.now < fx.engine.send_before());
}

// Covers FO-903.
#[test]
fn reply_without_commit_wait_lease_is_immediate() {
    let mut fx = fixture();
    assert!(
        fx.send(Msg::solicit().na(1, &[])).is_some(),
        "an Advertise promises nothing"
    );
    assert!(fx.send(Msg::request().pd(1, &[])).is_some());
    fx.lease(
        "2001:db8:1::1810",
        super::message::DUID,
        7,
        LeaseState::Active,
    );
    let release = Msg::to_server(8).na(7, &["2001:db8:1::1810"]);
    assert!(fx.send(release).is_some());
    assert!(
        fx.send(Msg::request().na(1, &[]).pd(1, &[])).is_none(),
        "one lease needs the commit"
    );
}

// Covers FO-903.
#[test]
fn reply_is_dropped_if_store_refuses() {
    let mut fx = fixture();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    assert!(commit_batches(&mut fx, Some(UpdateRefusal::NotGranted)).is_empty());
    assert_eq!(fx.discarded(Discard::PromiseRefused), 1);
    assert_eq!(fx.engine.status(fx.now).pending_replies, 0);
}

// Covers R4.
#[test]
fn each_pending_reply_is_checked_when_sent() {
    // The thread was stopped for longer than `send` allows.
    let mut fx = fixture();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    assert!(fx.wait(1001).is_empty());
    assert_eq!(fx.discarded(Discard::SentTooLate), 1);
    // The pool's autonomy ends while the Reply is pending. Another Reply in the same tick is still sent.
    let mut fx = fixture_with(|wire| {
        wire.pools[0].autonomy_ms = 2000;
        wire.pools[1].commit_wait_ms = 200;
    });
    fx.engine.disconnected(fx.now);
    fx.wait(1900);
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    assert!(fx.send(Msg::request().pd(1, &[])).is_none());
    let answers = fx.wait(200);
    assert_eq!(answers.len(), 1);
    answers[0].pd().one();
    assert_eq!(fx.discarded(Discard::SentTooLate), 1);
}

// Covers R4.
#[test]
fn batch_inherits_deadline_of_pending_reply() {
    let mut fx = fixture();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    let computed = fx.now;
    fx.wait(100);
    fx.engine.begin_batch(fx.now);
    assert_eq!(commit_batches(&mut fx, None).len(), 1);
    assert!(computed + std::time::Duration::from_millis(1000) < fx.engine.send_before());
    assert!(computed + std::time::Duration::from_millis(1001) >= fx.engine.send_before());
}

// Covers R4.
#[test]
fn clock_jump_drops_pending_replies() {
    let mut fx = fixture();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    fx.engine.clock_jumped(fx.now, std::time::Duration::MAX);
    assert!(commit_batches(&mut fx, None).is_empty());
    assert_eq!(fx.discarded(Discard::SentTooLate), 1);
}

// Covers FO-903.
#[test]
fn replies_are_immediate_when_queue_is_full() {
    let mut fx = fixture();
    fx.lease(
        "2001:db8:1::1810",
        super::message::DUID,
        1,
        LeaseState::Active,
    );
    let mut answered = 0;
    for n in 0..1100u32 {
        let [_, a, b, c] = n.to_be_bytes();
        answered += usize::from(
            fx.send(Msg::renew().xid([a, b, c]).na(1, &["2001:db8:1::1810"]))
                .is_some(),
        );
    }
    assert_eq!(
        (answered, fx.engine.counters().commit_waits_skipped),
        (76, 76)
    );
    // Due Replies are sent one batch at a time.
    let mut batch_sizes = Vec::new();
    while fx.engine.status(fx.now).pending_replies > 0 {
        batch_sizes.push(fx.wait(if batch_sizes.is_empty() { 200 } else { 0 }).len());
    }
    assert_eq!(batch_sizes, [256, 256, 256, 256]);
}

// Covers FO-903, R4.
#[test]
fn commit_wait_must_be_shorter_than_send_margin() {
    let refused = |wait_ms: u32| {
        let mut wire = network();
        wire.pools[0].commit_wait_ms = wait_ms;
        leasehold_model::network::fill_defaults(&mut wire);
        let errors = leasehold_model::network::Network::from_wire(&wire)
            .err()
            .unwrap_or_default();
        errors
            .iter()
            .map(|error| (error.item, error.field))
            .collect::<Vec<_>>()
    };
    assert_eq!(refused(999), []);
    assert_eq!(
        refused(1000),
        [(leasehold_model::network::Item::Pool(0), "commit_wait")]
    );
}

// Covers FO-903.
#[test]
fn held_message_with_pending_reply_is_answered_once() {
    let mut wire = network();
    wire.pools[0].commit_wait_ms = 200;
    let mut fx = Fixture::loading("fe-a", wire);
    fx.commit();
    fx.grant(ADDRESSES, 0);
    fx.commit();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    assert_eq!(fx.engine.status(fx.now).held_messages, 1);
    let duid = Duid::new(super::message::DUID).expect("a DUID");
    let index = LogIndex(fx.index);
    assert!(
        fx.apply(FromStore::ClientLeases {
            link: LAN,
            duid,
            leases: vec![],
            index
        })
        .is_empty()
    );
    let status = fx.engine.status(fx.now);
    assert_eq!((status.held_messages, status.pending_replies), (0, 1));
    assert_eq!(commit_batches(&mut fx, None).len(), 1);
    assert!(fx.wait(5000).is_empty() && fx.wait(500).is_empty(), "once");
}

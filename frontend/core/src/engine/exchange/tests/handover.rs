//! R11: clients are answered while a frontend hands its leases over to a restored cluster.

use super::fixture::{ADDRESSES, EPOCH, SERVER_DUID, frontend, network, prefix, validated};
use super::message::Response;
use super::{Fixture, Msg};
use crate::codec::wire::msg;
use crate::engine::Limits;
use leasehold_model::session::{
    BatchOutcome, FromStore, Handover, LoadChunk, RangeRecord, RefusalReason, Refused, StoreEvent,
    ToStore, Welcome,
};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{ClusterId, Epoch, LogIndex, RangeId};

const LEASES: u8 = 100;

fn duid(client: u8) -> [u8; 6] {
    [0, 2, 0, 0, 9, client]
}

fn address(client: u8) -> String {
    format!("2001:db8:1::10{client:02x}")
}

fn renew(client: u8, lease_of: u8) -> Msg {
    Msg::bare(msg::RENEW)
        .client(&duid(client))
        .server(SERVER_DUID)
        .na(1, &[&address(lease_of)])
}

/// Replaces the cluster, with another that has no leases.
fn restore(fx: &mut Fixture, cluster: u64) {
    let refused = Refused {
        reason: RefusalReason::UnknownSession,
        detail: String::new(),
        leader_address: None,
    };
    fx.apply(FromStore::Refused(refused));
    fx.engine.disconnected(fx.now);
    fx.engine.connected(fx.now);
    fx.drain();
    fx.to_store.clear();

    let epoch = Epoch(EPOCH + cluster - 1);
    let network = Some(validated(network()));
    fx.apply(FromStore::Welcome(Welcome {
        cluster: ClusterId(cluster),
        epoch,
        network,
        ..fx.welcome()
    }));
    fx.apply(FromStore::Load(LoadChunk {
        done: Some(LogIndex(fx.index)),
        ..Default::default()
    }));
}

/// A frontend that has started to hand over one lease per part.
fn handing_over() -> Fixture {
    let mut fx = Fixture::with_limits(
        "fe-a",
        network(),
        Limits {
            updates_per_batch_max: 1,
            ..Limits::default()
        },
    );
    for client in 1..=LEASES {
        fx.lease(&address(client), &duid(client), 1, LeaseState::Active);
    }
    fx.commit();
    restore(&mut fx, 2);
    fx
}

/// Applies the batches in flight, and adds their handover parts to `parts`.
fn round(fx: &mut Fixture, parts: &mut Vec<Handover>) -> Vec<Response> {
    let mut answers = Vec::new();
    for message in std::mem::take(&mut fx.to_store) {
        let ToStore::Batch(batch) = message else {
            continue;
        };
        for lease in batch.handover.iter().flat_map(|part| &part.leases) {
            fx.lease(
                &lease.prefix.to_string(),
                lease.binding.duid.as_bytes(),
                1,
                LeaseState::Active,
            );
        }
        parts.extend(batch.handover.as_deref().cloned());

        let sequence = batch.sequence;
        let stamp = fx.cluster_now();
        answers.extend(fx.event(StoreEvent::Batch(BatchOutcome {
            unix_ms: 0,
            sequence,
            unseen: Default::default(),
            stamp,
            extended: true,
            refused: vec![],
        })));
    }
    answers.extend(fx.wait(0));
    answers
}

fn finish(fx: &mut Fixture, parts: &mut Vec<Handover>) {
    for _ in 0..LEASES {
        round(fx, parts);
    }
    assert!(parts.last().unwrap().is_last);
}

#[test]
fn waiting_client_is_answered_once_its_lease_has_gone_ahead() {
    let mut fx = handing_over();
    let mut parts = Vec::new();
    assert!(fx.send(renew(LEASES, LEASES)).is_none());
    let answers: Vec<_> = (0..3).flat_map(|_| round(&mut fx, &mut parts)).collect();
    let [reply] = &answers[..] else {
        panic!("{} answers", answers.len())
    };
    assert!(reply.na().lifetimes_of(&address(LEASES)).unwrap().1 > 0);
    assert!(parts.len() < 20);
    assert!(
        fx.send(renew(1, 1)).is_some(),
        "this lease was among the first"
    );

    finish(&mut fx, &mut parts);
    let mut sent: Vec<_> = parts
        .iter()
        .flat_map(|part| &part.leases)
        .map(|lease| lease.prefix)
        .collect();
    sent.sort_unstable();
    assert_eq!(
        sent,
        Vec::from_iter((1..=LEASES).map(|client| prefix(&address(client))))
    );
}

/// The handed-over lease would replace the restored record, and the store would then shorten the promise.
#[test]
fn restored_lease_is_not_renewed_before_it_is_handed_over() {
    let mut fx = handing_over();
    let mut parts = Vec::new();
    fx.lease(&address(LEASES), &duid(LEASES), 1, LeaseState::Active);
    round(&mut fx, &mut parts);
    round(&mut fx, &mut parts);
    assert!(fx.send(renew(LEASES, LEASES)).is_none());
}

#[test]
fn former_client_cannot_renew_a_restored_lease_before_its_successor_is_handed_over() {
    let mut fx = handing_over();
    let mut parts = Vec::new();
    fx.lease(&address(LEASES), &duid(200), 1, LeaseState::Active);
    round(&mut fx, &mut parts);
    round(&mut fx, &mut parts);
    assert!(fx.send(renew(200, LEASES)).is_none());
    assert!(round(&mut fx, &mut parts).is_empty() && fx.wait(5000).is_empty());
}

#[test]
fn new_client_is_not_refused_during_a_handover() {
    let mut fx = handing_over();
    let mut parts = Vec::new();
    round(&mut fx, &mut parts);
    round(&mut fx, &mut parts);

    let solicit = Msg::bare(msg::SOLICIT).client(&duid(200)).na(1, &[]);
    assert!(fx.send(&solicit).is_none());
    assert!(round(&mut fx, &mut parts).is_empty() && round(&mut fx, &mut parts).is_empty());
    assert!(
        fx.wait(1500).is_empty(),
        "the store has granted nothing yet"
    );

    let record = RangeRecord {
        ranges: RangeId {
            pool: ADDRESSES,
            index: 14,
        }
        .into(),
        owner: Epoch(EPOCH + 1),
        frontend: Some(frontend("fe-a")),
        closed: false,
        fresh: true,
        replaced: false,
    };
    fx.event(StoreEvent::Range(record));
    assert_eq!(fx.send(&solicit).unwrap().na().leases.len(), 1);
    assert!(parts.iter().all(|part| !part.is_last));
}

#[test]
fn snapshot_is_no_proof_for_a_second_cluster_once_a_client_was_answered() {
    for (answers, is_whole) in [(false, true), (true, false)] {
        let mut fx = handing_over();
        let mut parts = Vec::new();
        round(&mut fx, &mut parts);
        round(&mut fx, &mut parts);
        if answers {
            assert!(fx.send(renew(1, 1)).is_some());
        }

        restore(&mut fx, 3);
        parts.clear();
        finish(&mut fx, &mut parts);
        assert_eq!(parts.iter().any(|part| !part.owned.is_empty()), is_whole);
    }
}

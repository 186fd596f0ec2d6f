//! R7: the store must adopt a promised but uncommitted lease before the client gets a Reply.

use super::fixture::{ADDRESSES, network, prefix};
use super::message::{DUID, OTHER_DUID, Response};
use super::{Fixture, Msg};
use crate::codec::Discard;
use leasehold_model::session::{
    BatchOutcome, FromStore, SessionBatch, StoreEvent, StreamEntry, ToStore, UpdateOutcome,
    UpdateRefusal,
};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::{Epoch, LogIndex};
use std::sync::Arc;

/// In the partner's range.
const PARTNER_ADDR: &str = "2001:db8:1::1810";
/// In a closed range.
const CLOSED: &str = "2001:db8:1::1c10";

fn with_partner_down() -> Fixture {
    let mut fx = Fixture::new();
    fx.liveness("fe-b", false);
    fx
}

pub(super) fn batches(fx: &mut Fixture) -> Vec<Arc<SessionBatch>> {
    fx.drain();
    let sent = std::mem::take(&mut fx.to_store);
    sent.into_iter()
        .filter_map(|m| {
            if let ToStore::Batch(batch) = m {
                Some(batch)
            } else {
                None
            }
        })
        .collect()
}

fn adoptions(batches: &[Arc<SessionBatch>]) -> Vec<LeaseUpdate> {
    let all = batches.iter().flat_map(|batch| &batch.updates);
    all.filter(|update| update.kind == UpdateKind::Adopt)
        .cloned()
        .collect()
}

/// Commits `batches` as the state machine does: one entry each, with the lease records before the batch outcome.
pub(super) fn commit_batches(
    fx: &mut Fixture,
    batches: &[Arc<SessionBatch>],
    adopts: bool,
) -> Vec<Response> {
    let mut answers = Vec::new();
    for batch in batches {
        fx.index += 1;
        let index = LogIndex(fx.index);
        let mut events = Vec::new();
        let mut refused = Vec::new();
        for update in batch
            .updates
            .iter()
            .filter(|update| update.kind == UpdateKind::Adopt)
        {
            if adopts {
                events.push(StoreEvent::Lease(Arc::new(record(fx, update, index))));
            } else {
                refused.push(UpdateOutcome {
                    prefix: update.prefix,
                    refusal: UpdateRefusal::NotAdopted,
                });
            }
        }

        let sequence = batch.sequence;
        let stamp = fx.cluster_now();
        events.push(StoreEvent::Batch(BatchOutcome {
            unix_ms: 0,
            sequence,
            unseen: Default::default(),
            stamp,
            extended: true,
            refused,
        }));
        answers.extend(fx.apply(FromStore::Entry(StreamEntry { index, events })));
    }
    answers
}

fn record(fx: &Fixture, update: &LeaseUpdate, index: LogIndex) -> Lease {
    Lease {
        prefix: update.prefix,
        pool: update.pool,
        binding: update.binding.clone(),
        state: LeaseState::Active,
        state_since: fx.cluster_now(),
        valid_until: update.valid_until,
        preferred: update.preferred,
        valid: update.valid,
        acked_until: update.ack_until,
        client_last_contact: update.client_last_contact,
        contact_unix_ms: 0,
        epoch: Epoch(super::fixture::EPOCH),
        version: index,
        others_version: LogIndex(0),
        confirmation: Default::default(),
        created: index,
        extra: None,
    }
}

// Covers R7.
#[test]
fn unrecorded_lease_is_adopted_before_reply() {
    for claimed in [PARTNER_ADDR, CLOSED] {
        for message in [Msg::renew(), Msg::rebind()] {
            let mut fx = with_partner_down();
            fx.commit();
            assert!(
                fx.send(message.na(1, &[claimed])).is_none(),
                "no Reply before the commit"
            );
            let sent = batches(&mut fx);
            let requested = adoptions(&sent);
            assert_eq!(requested.len(), 1);
            assert_eq!(
                (requested[0].prefix, requested[0].pool),
                (prefix(claimed), ADDRESSES)
            );
            assert!(
                requested[0].ack_until > requested[0].valid_until,
                "the next renewal can have the full lifetime"
            );
            let answers = commit_batches(&mut fx, &sent, true);
            assert_eq!(answers.len(), 1);
            assert_eq!(answers[0].na().one(), prefix(claimed));
            assert_eq!(fx.engine.status(fx.now).leases.adopted, 1);
            assert!(fx.wait(5000).is_empty(), "only once");
        }
    }
}

// Covers R7.
#[test]
fn no_adoption_in_live_partners_range() {
    let mut fx = Fixture::new();
    fx.commit();
    let count_adoptions = |fx: &mut Fixture, claimed: &str, xid: u8| {
        let message = || {
            Msg::rebind()
                .xid([7, 7, xid])
                .elapsed_ms(6000)
                .na(1, &[claimed])
        };
        assert!(fx.send(message()).is_none());
        adoptions(&batches(fx)).len()
    };
    assert_eq!(
        count_adoptions(&mut fx, PARTNER_ADDR, 1),
        0,
        "a live partner may assign the address and has reported its leases"
    );
    assert_eq!(count_adoptions(&mut fx, CLOSED, 2), 1);
    fx.liveness("fe-b", false);
    assert_eq!(count_adoptions(&mut fx, PARTNER_ADDR, 3), 1);
}

// Covers R7.
#[test]
fn refused_adoption_gets_no_answer() {
    let mut fx = with_partner_down();
    fx.commit();
    assert!(fx.send(Msg::renew().na(1, &[PARTNER_ADDR])).is_none());
    let sent = batches(&mut fx);
    assert!(
        commit_batches(&mut fx, &sent, false).is_empty(),
        "neither NoBinding nor lifetimes 0"
    );
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
    assert!(
        adoptions(&batches(&mut fx)).is_empty(),
        "no automatic retry"
    );
    assert!(fx.wait(5000).is_empty());
    let status = fx.engine.status(fx.now);
    assert_eq!(
        (status.held_messages, status.leases.adoptions_in_flight),
        (0, 0)
    );
}

// Covers R7.
#[test]
fn no_adoption_or_answer_while_disconnected() {
    let mut fx = with_partner_down();
    fx.commit();
    fx.engine.disconnected(fx.now);
    assert!(fx.send(Msg::renew().na(1, &[PARTNER_ADDR])).is_none());
    assert_eq!(fx.engine.status(fx.now).leases.adoptions_in_flight, 0);
    assert!(fx.wait(2000).is_empty());
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
}

// Covers R7.
#[test]
fn adoption_timeout_drops_message() {
    let mut fx = with_partner_down();
    fx.commit();
    assert!(fx.send(Msg::renew().na(1, &[PARTNER_ADDR])).is_none());
    let sent = batches(&mut fx);
    assert!(fx.wait(2000).is_empty());
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
    // If the store adopts the lease after that, the next message is an ordinary renewal.
    assert!(commit_batches(&mut fx, &sent, true).is_empty());
    let reply = fx
        .send(Msg::renew().xid([9, 9, 9]).na(1, &[PARTNER_ADDR]))
        .expect("the lease is recorded");
    assert_eq!(reply.na().one(), prefix(PARTNER_ADDR));
}

// Covers R7.
#[test]
fn at_most_two_claims_per_message_and_one_per_address() {
    let mut fx = with_partner_down();
    fx.commit();
    let three = ["2001:db8:1::1811", "2001:db8:1::1812", "2001:db8:1::1813"];
    assert!(fx.send(Msg::renew().na(1, &three)).is_none());
    let sent = batches(&mut fx);
    assert_eq!(adoptions(&sent).len(), 2);
    // Another client claims one of them. Its message is dropped, not held.
    let other = Msg::bare(5)
        .client(OTHER_DUID)
        .server(super::fixture::SERVER_DUID)
        .na(1, &[three[0]]);
    assert!(fx.send(other).is_none());
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
    assert!(adoptions(&batches(&mut fx)).is_empty());
}

// Covers R7.
#[test]
fn address_and_prefix_of_one_message_are_adopted_together() {
    let mut fx = with_partner_down();
    fx.commit();
    let delegated = "2001:db8:8000:8100::/56";
    assert!(
        fx.send(Msg::renew().na(1, &[PARTNER_ADDR]).pd(2, &[delegated]))
            .is_none()
    );
    let sent = batches(&mut fx);
    assert_eq!(adoptions(&sent).len(), 2);
    let answers = commit_batches(&mut fx, &sent, true);
    assert_eq!(answers.len(), 1);
    assert_eq!(
        (answers[0].na().one(), answers[0].pd().one()),
        (prefix(PARTNER_ADDR), prefix(delegated))
    );
}

// Covers R7.
#[test]
fn claims_are_limited_in_number() {
    let mut fx = Fixture::with_hold_limit("fe-a", network(), 4096);
    fx.liveness("fe-b", false);
    fx.commit();
    let claim = |fx: &mut Fixture, from: u32, to: u32| {
        for n in from..to {
            let [_, _, high, low] = n.to_be_bytes();
            let message = Msg::bare(5)
                .client(&[0, 3, 0, 1, 9, high, low])
                .server(super::fixture::SERVER_DUID);
            let range_start = if n < 256 { 0x1800 } else { 0x1c00 };
            let address = format!("2001:db8:1::{:x}", range_start + n % 256);
            assert!(fx.send(message.na(1, &[&address])).is_none());
        }
    };
    let refuse_all = |fx: &mut Fixture| {
        let mut requested = 0;
        loop {
            let sent = batches(fx);
            if sent.is_empty() {
                return requested;
            }
            requested += adoptions(&sent).len();
            commit_batches(fx, &sent, false);
        }
    };
    claim(&mut fx, 0, 300);
    assert_eq!(
        fx.engine.status(fx.now).leases.adoptions_in_flight,
        256,
        "outstanding at once"
    );
    assert_eq!(refuse_all(&mut fx), 256);
    claim(&mut fx, 300, 500);
    assert_eq!(refuse_all(&mut fx), 400 - 256, "the bucket is empty");
    fx.wait(100);
    claim(&mut fx, 0, 50);
    assert_eq!(refuse_all(&mut fx), 20, "refills at 200 per second");
}

// Covers FO-209.
#[test]
fn store_revives_expired_lease_with_unreported_extension() {
    // In our own range, a partner's, and a closed one.
    for expired in ["2001:db8:1::1010", PARTNER_ADDR, CLOSED] {
        for message in [Msg::renew(), Msg::rebind()] {
            let mut fx = with_partner_down();
            fx.lease(expired, DUID, 1, LeaseState::Expired);
            fx.commit();
            assert!(
                fx.send(message.na(1, &[expired])).is_none(),
                "no Reply before the commit"
            );
            let sent = batches(&mut fx);
            assert_eq!(adoptions(&sent).len(), 1);
            let answers = commit_batches(&mut fx, &sent, true);
            assert_eq!(answers.len(), 1);
            assert_eq!(answers[0].na().one(), prefix(expired));
        }
    }
}

/// Regression test (soak seed 1795421089252): a client that times out and starts over must keep its new lease.
// Covers R9.
#[test]
fn held_message_does_not_release_newer_lease() {
    let mut fx = with_partner_down();
    fx.commit();
    assert!(fx.send(Msg::rebind().na(1, &[CLOSED])).is_none());
    let sent = batches(&mut fx);
    let new_lease = fx
        .send(Msg::request().xid([0, 0, 9]).na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let answers = commit_batches(&mut fx, &sent, true);
    assert_eq!(answers[0].na().one(), prefix(CLOSED));
    let renewed = fx
        .send(Msg::renew().xid([0, 0, 10]).na(1, &[&new_lease]))
        .expect("a Reply");
    assert_eq!(renewed.na().one().to_string(), new_lease);
}

/// Assigns, commits and releases a lease. The store has not seen the Release.
fn released_locally(fx: &mut Fixture) -> String {
    fx.commit();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    fx.send(Msg::to_server(crate::codec::wire::msg::RELEASE).na(1, &[&leased]))
        .expect("a Reply");
    leased
}

/// Returns a lease whose Release the store has committed.
fn released(fx: &mut Fixture) -> String {
    let leased = released_locally(fx);
    fx.commit();
    fx.lease(&leased, DUID, 1, LeaseState::Released);
    leased
}

// Covers R2.
#[test]
fn unreported_release_is_undone_without_the_store() {
    let mut fx = Fixture::new();
    let leased = released_locally(&mut fx);
    fx.engine.disconnected(fx.now);
    let reply = fx
        .send(Msg::request().xid([9, 9, 9]).na(1, &[]))
        .expect("a Reply");
    assert_eq!(reply.na().one().to_string(), leased);
}

// Covers SV-363, FO-502.
#[test]
fn returning_client_regains_lease_not_yet_freed() {
    for request in [
        Msg::request().xid([9, 9, 9]).na(1, &[]),
        Msg::request().xid([9, 9, 9]).na(1, &["2001:db8:1::1077"]),
    ] {
        let mut fx = Fixture::new();
        let leased = released(&mut fx);
        let offered = fx
            .send(Msg::solicit().xid([8, 8, 8]).na(1, &[]))
            .expect("an Advertise");
        assert_eq!(
            offered.na().one().to_string(),
            leased,
            "the offer is what a Request gets"
        );
        assert_eq!(offered.na().leases[0].2, 4000);
        assert!(
            fx.send(request).is_none(),
            "the store may be about to free it"
        );
        let sent = batches(&mut fx);
        assert_eq!(adoptions(&sent).len(), 1);
        let answers = commit_batches(&mut fx, &sent, true);
        assert_eq!(answers.len(), 1);
        assert_eq!(answers[0].na().one().to_string(), leased);
        let renewed = fx.send(Msg::renew().na(1, &[&leased])).expect("a Reply");
        assert_eq!(renewed.na().one().to_string(), leased);
    }
}

// Covers SV-334.
#[test]
fn renew_after_release_requires_adoption() {
    for message in [Msg::renew(), Msg::rebind()] {
        let mut fx = Fixture::new();
        let leased = released(&mut fx);
        assert!(
            fx.send(message.clone().xid([9, 9, 9]).na(1, &[&leased]))
                .is_none()
        );
        let sent = batches(&mut fx);
        let answers = commit_batches(&mut fx, &sent, true);
        assert_eq!(answers[0].na().one().to_string(), leased);
        // The store has already freed the lease, and the partner may have reassigned it.
        let mut fx = Fixture::new();
        let leased = released(&mut fx);
        assert!(fx.send(message.xid([9, 9, 9]).na(1, &[&leased])).is_none());
        let sent = batches(&mut fx);
        let answers = commit_batches(&mut fx, &sent, false);
        assert!(answers.iter().all(|answer| {
            answer
                .na()
                .lifetimes_of(&leased)
                .is_none_or(|(_, valid)| valid == 0)
        }));
    }
}

// Covers SV-313.
#[test]
fn refused_lease_is_replaced_and_all_ias_share_one_reply() {
    let mut fx = Fixture::new();
    let leased = released(&mut fx);
    assert!(
        fx.send(Msg::request().xid([9, 9, 9]).na(1, &[]).pd(2, &[]))
            .is_none()
    );
    let sent = batches(&mut fx);
    let answers = commit_batches(&mut fx, &sent, false);
    assert_eq!((answers.len(), answers[0].ias.len()), (1, 2));
    assert_ne!(answers[0].na().one().to_string(), leased);
    answers[0].pd().one();
}

// Covers FO-904.
#[test]
fn returning_client_gets_new_lease_while_disconnected() {
    let mut fx = Fixture::new();
    let leased = released(&mut fx);
    fx.engine.disconnected(fx.now);
    let reply = fx
        .send(Msg::request().xid([9, 9, 9]).na(1, &[]))
        .expect("a Reply");
    assert_ne!(reply.na().one().to_string(), leased);
}

#[test]
fn held_renew_does_not_undo_release() {
    let mut fx = Fixture::with("fe-b", network());
    fx.lease(PARTNER_ADDR, DUID, 1, LeaseState::Active);
    assert!(
        fx.send(Msg::renew().na(1, &[PARTNER_ADDR])).is_none(),
        "deferred"
    );
    fx.lease(PARTNER_ADDR, DUID, 1, LeaseState::Released);
    fx.to_store.clear();
    fx.liveness("fe-a", false);
    assert!(adoptions(&batches(&mut fx)).is_empty());
}

// Covers SV-363.
#[test]
fn a_client_gets_the_leases_of_all_its_ias_again() {
    let mut fx = Fixture::new();
    fx.commit();
    let with_all_ias = |message: Msg, listed: &[String]| {
        (0..4).fold(message, |message, ia| {
            let listed = listed.get(ia).map(String::as_str);
            message.na(u32::try_from(ia).unwrap(), listed.as_slice())
        })
    };
    let leases = |answer: &Response| {
        answer
            .ias
            .iter()
            .map(|ia| ia.one().to_string())
            .collect::<Vec<_>>()
    };
    let leased = leases(&fx.send(with_all_ias(Msg::request(), &[])).expect("a Reply"));
    fx.commit();
    fx.send(with_all_ias(
        Msg::to_server(crate::codec::wire::msg::RELEASE),
        &leased,
    ))
    .expect("a Reply");
    fx.commit();
    for (iaid, address) in (0..).zip(&leased) {
        fx.lease(address, DUID, iaid, LeaseState::Released);
    }
    let offered = fx
        .send(with_all_ias(Msg::solicit().xid([8, 8, 8]), &[]))
        .expect("an Advertise");
    assert_eq!(leases(&offered), leased);
    assert!(
        fx.send(with_all_ias(Msg::request().xid([9, 9, 9]), &leased))
            .is_none()
    );
    let sent = batches(&mut fx);
    assert_eq!(leases(&commit_batches(&mut fx, &sent, true)[0]), leased);
}

//! FO-910: a frontend leaves a new lease to the partner that may have assigned one already.

use super::fixture::{ADDRESSES, network, prefix};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg};
use crate::codec::wire::opt;
use leasehold_model::session::{BatchOutcome, FromStore, Referral, StoreEvent, ToStore};
use leasehold_proto::lease::LeaseState;

/// In the partner's range.
const OFFERED: &str = "2001:db8:1::1810";
const SUBSTITUTE: &str = "2001:db8:1::1811";

pub(super) fn take_referrals(fx: &mut Fixture) -> Vec<Referral> {
    fx.drain();
    let mut referrals = Vec::new();
    fx.to_store.retain(|message| match message {
        ToStore::Referral(referral) => {
            referrals.push(referral.clone());
            false
        }
        _ => true,
    });
    referrals
}

/// Completes the referrals that were sent, as a partner does that has nothing more to report.
pub(super) fn complete_referrals(fx: &mut Fixture) -> Vec<super::Response> {
    let mut responses = Vec::new();
    for mut referral in take_referrals(fx) {
        referral.is_complete = true;
        responses.extend(fx.apply(FromStore::Referral(referral)));
    }
    responses
}

fn request(elapsed_ms: u16) -> Msg {
    Msg::request().elapsed_ms(elapsed_ms).na(1, &[OFFERED])
}

/// A standby that has referred a retransmitted Request.
fn standby() -> Fixture {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(request(1000)).is_none());
    assert!(fx.wait(200).is_empty());
    fx
}

/// The owner of `OFFERED`, and the standby's referral.
fn owner() -> (Fixture, Referral) {
    let mut fx = Fixture::new();
    fx.grant(ADDRESSES, 8);
    fx.commit();
    (fx, take_referrals(&mut standby()).remove(0))
}

/// Unlike [`Fixture::commit`], keeps what the frontend sends in response.
fn commit_once(fx: &mut Fixture) {
    for message in std::mem::take(&mut fx.to_store) {
        if let ToStore::Batch(batch) = message {
            fx.event(StoreEvent::Batch(BatchOutcome {
                unix_ms: 0,
                sequence: batch.sequence,
                unseen: Default::default(),
                stamp: fx.cluster_now(),
                extended: true,
                refused: Vec::new(),
            }));
        }
    }
}

fn leases_in_flight(fx: &mut Fixture) -> usize {
    fx.drain();
    let counts = fx.to_store.iter().map(|message| match message {
        ToStore::Batch(batch) => batch.updates.len(),
        _ => 0,
    });
    counts.sum()
}

// Covers FO-910.
#[test]
fn no_timeout_lets_a_frontend_replace_the_offer_of_a_live_partner() {
    let mut fx = standby();
    for elapsed_ms in [3000, 7000, 15_000] {
        assert_eq!(take_referrals(&mut fx).len(), 1);
        assert!(fx.wait(2000).is_empty());
        assert!(fx.send(request(elapsed_ms)).is_none());
        assert!(fx.wait(200).is_empty());
    }

    assert_eq!(fx.liveness("fe-a", false).len(), 1);
}

// Covers FO-910.
#[test]
fn taken_offer_is_replaced_by_its_owner() {
    let mut fx = standby();
    fx.lease(OFFERED, OTHER_DUID, 1, LeaseState::Active);
    fx.lease(SUBSTITUTE, DUID, 1, LeaseState::Active);

    let replies = complete_referrals(&mut fx);
    assert_eq!(replies[0].na().one(), prefix(SUBSTITUTE));
}

// Covers FO-910.
#[test]
fn owner_completes_a_referral_after_its_one_lease_is_committed() {
    for has_answered in [false, true] {
        for is_taken in [false, true] {
            let (mut fx, referral) = owner();
            if is_taken {
                fx.lease(OFFERED, OTHER_DUID, 1, LeaseState::Active);
            }
            if has_answered {
                fx.send(request(1000)).expect("a Reply");
            }

            fx.apply(FromStore::Referral(referral.clone()));
            fx.apply(FromStore::Referral(referral));
            assert_eq!(take_referrals(&mut fx), []);
            assert_eq!(leases_in_flight(&mut fx), 1);

            commit_once(&mut fx);
            assert!(take_referrals(&mut fx)[0].is_complete);
        }
    }
}

// Covers FO-201.
#[test]
fn disconnected_frontend_replaces_an_offer_after_five_seconds() {
    let mut fx = standby();
    fx.engine.disconnected(fx.now);
    assert!(fx.wait(1800).is_empty());
    assert!(fx.send(request(3000)).is_none());

    assert!(fx.wait(500).is_empty());
    assert!(fx.send(request(5000)).is_some());
}

// Covers SV-302.
#[test]
fn standby_refers_rapid_commit_until_it_knows_the_lease() {
    let mut wire = network();
    wire.links[0].rapid_commit = true;
    let mut fx = Fixture::with("fe-b", wire);
    let solicit = || {
        Msg::solicit()
            .elapsed_ms(1000)
            .na(1, &[])
            .opt(opt::RAPID_COMMIT, &[])
    };

    assert!(fx.send(solicit()).is_none());
    assert!(fx.wait(100).is_empty());
    assert_eq!(leases_in_flight(&mut fx), 0);

    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    fx.wait(3000);
    let reply = fx.send_and_wait(solicit()).expect("a Reply");
    assert!(reply.option(opt::RAPID_COMMIT).is_some());
    assert_eq!(reply.na().one(), prefix(OFFERED));
}

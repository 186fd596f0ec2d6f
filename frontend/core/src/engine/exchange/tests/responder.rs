//! Responder selection: buckets and takeover (FO-201, FO-910).

use super::fixture::{CLIENT, MULTICAST, network, prefix};
use super::message::DUID;
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::wire::msg;
use crate::engine::Cause;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1;

fn load_balancing() -> v1::Network {
    let mut wire = network();
    wire.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
    wire
}

fn solicit_from(n: u16) -> Msg {
    let [hi, lo] = n.to_be_bytes();
    Msg::bare(msg::SOLICIT)
        .client(&[0, 4, 9, 9, hi, lo])
        .na(1, &[])
}

// Covers FO-910.
#[test]
fn buckets_agree_between_partners_and_are_even() {
    for wire in [network(), load_balancing()] {
        let balanced = wire == load_balancing();
        let mut a = Fixture::with("fe-a", wire.clone());
        let mut b = Fixture::with("fe-b", wire);

        let mut by_a = 0;
        for n in 0..400 {
            let answers = (a.send(solicit_from(n)), b.send(solicit_from(n)));
            assert!(
                answers.0.is_some() != answers.1.is_some(),
                "exactly one answers client {n}"
            );
            by_a += i32::from(answers.0.is_some());
        }

        if balanced {
            assert!((150..250).contains(&by_a), "{by_a} of 400");
        } else {
            assert_eq!(by_a, 400, "FO-201: hot standby");
        }
    }
}

// Covers FO-201.
#[test]
fn the_secondary_takes_over_when_the_primary_is_not_live() {
    let mut fx = Fixture::with("fe-b", network());
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    assert!(fx.send(Msg::renew().na(1, &["2001:db8:1::1810"])).is_none());
    let late = fx.liveness("fe-a", false);
    assert_eq!(
        late.len(),
        1,
        "deferred messages are answered when the primary goes down"
    );
    assert_eq!(late[0].na().one(), prefix("2001:db8:1::1810"), "FO-104");
    let now = fx
        .send(Msg::solicit().na(2, &[]))
        .expect("and new clients at once");
    now.na().one();
    assert_eq!(fx.engine.counters().answered_because(Cause::PartnerDown), 2);
    fx.liveness("fe-a", true);
    assert!(fx.send(Msg::solicit().xid([4, 4, 4]).na(2, &[])).is_none());
}

#[test]
fn takeover_does_not_repeat_a_release_that_the_client_has_followed_with_a_request() {
    const ADDRESS: &str = "2001:db8:1::1810";
    // This frontend learns of the Request from the client, from the store, or from neither.
    for (hears_request, hears_store) in [(true, false), (false, true), (false, false)] {
        let mut fx = Fixture::with("fe-b", network());
        fx.lease(ADDRESS, DUID, 1, LeaseState::Active);
        assert!(
            fx.send(Msg::to_server(msg::RELEASE).na(1, &[ADDRESS]))
                .is_none()
        );
        if hears_request {
            assert!(
                fx.send(Msg::request().xid([2, 2, 2]).na(1, &[ADDRESS]))
                    .is_none()
            );
        }
        if hears_store {
            fx.lease(ADDRESS, DUID, 1, LeaseState::Released);
            fx.lease(ADDRESS, DUID, 1, LeaseState::Active);
        }
        fx.liveness("fe-a", false);
        let state = fx
            .engine
            .leases
            .records()
            .binding_and_state(prefix(ADDRESS))
            .unwrap()
            .1;
        assert_eq!(
            state == LeaseState::Active,
            hears_request || hears_store,
            "{hears_request} {hears_store}"
        );
    }
}

#[test]
fn takeover_answers_only_the_latest_request_of_a_client() {
    let mut fx = Fixture::with("fe-b", network());
    for xid in [1, 2] {
        assert!(fx.send(Msg::request().xid([xid; 3]).na(1, &[])).is_none());
    }
    assert_eq!(
        fx.liveness("fe-a", false).len(),
        1,
        "the earlier one may have come through another relay"
    );
}

#[test]
fn deferred_messages_are_dropped_after_two_seconds() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert!(fx.wait(1999).is_empty());
    assert_eq!(fx.engine.status(fx.now).held_messages, 1);
    assert!(fx.wait(1).is_empty());
    assert_eq!(fx.engine.status(fx.now).held_messages, 0);
    assert_eq!(fx.discarded(Discard::NotOurs), 1);
    assert!(fx.liveness("fe-a", false).is_empty());
}

#[test]
fn full_hold_queue_drops_oldest_message() {
    let mut fx = Fixture::with("fe-b", network());
    for n in 0..20 {
        assert!(fx.send(solicit_from(n)).is_none());
    }
    assert_eq!(fx.engine.status(fx.now).held_messages, 16);
    assert_eq!(fx.engine.counters().held_dropped, 4);
    let answers = fx.liveness("fe-a", false);
    assert_eq!(answers.len(), 16);
    // Newest first: the partner has probably answered the older ones.
    assert_eq!(
        answers[0].client_id.as_deref(),
        Some([0, 4, 9, 9, 0, 19].as_slice())
    );
    assert_eq!(
        answers[15].client_id.as_deref(),
        Some([0, 4, 9, 9, 0, 4].as_slice())
    );
}

#[test]
fn large_hold_queue_drains_over_several_ticks() {
    let mut fx = Fixture::with_hold_limit("fe-b", network(), 4096);
    for n in 0..700 {
        assert!(fx.send(solicit_from(n)).is_none());
    }
    let mut answered = fx.liveness("fe-a", false).len();
    assert_eq!(answered, 256, "a batch of replies has room for these");
    for _ in 0..10 {
        if fx.engine.next_deadline() == Some(LocalTime::ZERO) {
            answered += fx.wait(0).len();
        }
    }
    assert_eq!(answered, 700);
    assert_eq!(fx.engine.status(fx.now).held_messages, 0);
}

#[test]
fn held_message_is_answered_like_a_new_one() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(
        fx.send_on(
            1,
            "fe80::77",
            546,
            MULTICAST,
            Msg::request().na(1, &[]).as_ref()
        )
        .is_none()
    );
    fx.wait(900);
    let answers = fx.liveness("fe-a", false);
    assert_eq!(
        (answers.len(), answers[0].to.address),
        (1, super::fixture::ip("fe80::77"))
    );
    assert_eq!(answers[0].to.interface_index, 1);
    answers[0].na().one();
    assert!(fx.wait(5000).is_empty(), "and only once");
}

// Covers SV-115.
#[test]
fn elapsed_time_past_takeover_after_makes_the_partner_answer() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(Msg::solicit().na(1, &[]).elapsed_ms(500)).is_none());
    assert!(
        fx.send(Msg::solicit().xid([2, 2, 2]).na(1, &[]).elapsed_ms(510))
            .is_some()
    );
    assert_eq!(fx.engine.counters().answered_because(Cause::Elapsed), 1);
}

#[test]
fn deferred_message_is_answered_on_retransmission_but_not_on_duplicate() {
    let mut fx = Fixture::with("fe-b", network());
    let message = Msg::solicit().na(1, &[]);
    assert!(fx.send(message.clone()).is_none());
    assert!(fx.send(message.clone()).is_none(), "a copy on another path");
    fx.wait(950);
    assert!(fx.send(message).is_some());
    assert_eq!(
        fx.engine.counters().answered_because(Cause::Retransmitted),
        1
    );
    assert!(
        fx.liveness("fe-a", false).is_empty(),
        "the first one was answered with it"
    );
}

#[test]
fn a_request_is_answered_by_the_owner_of_the_offered_range() {
    let mut standby = Fixture::with("fe-b", network());
    let offered_by_us = Msg::request().na(1, &["2001:db8:1::1042"]);
    assert!(standby.send(offered_by_us).is_some());
    assert_eq!(
        standby
            .engine
            .counters()
            .answered_because(Cause::RangeOwner),
        1
    );
    let mut primary = Fixture::with("fe-a", network());
    let offered_by_partner = Msg::request().na(1, &["2001:db8:1::1810"]);
    assert!(
        primary.send(offered_by_partner.clone()).is_none(),
        "range 8 is the live partner's"
    );
    primary.liveness("fe-b", false);
    assert!(primary.send(offered_by_partner.xid([3, 3, 3])).is_some());
}

/// An outage left the client with an address from the partner's range. The primary offers it a new prefix.
// Covers SV-303.
#[test]
fn bucket_decides_request_for_leases_of_both_partners() {
    let mut primary = Fixture::with("fe-a", network());
    primary.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    let offer = primary
        .send(Msg::solicit().na(1, &[]).pd(1, &[]))
        .expect("an Advertise");
    let address = offer.na().one().to_string();
    let delegated = offer.pd().one().to_string();
    assert_eq!(address, "2001:db8:1::1810");

    let reply = primary
        .send(Msg::request().na(1, &[&address]).pd(1, &[&delegated]))
        .expect("a Reply");
    assert_eq!(reply.pd().one().to_string(), delegated);
}

#[test]
fn answering_any_answers_every_message() {
    let mut wire = network();
    wire.relationships[0].answering = v1::Answering::Any.into();
    let mut fx = Fixture::with("fe-b", wire);
    assert!(fx.send(Msg::solicit().na(1, &[])).is_some());
    assert_eq!(fx.engine.counters().answered_because(Cause::Any), 1);
}

// Covers FO-204.
#[test]
fn a_standalone_relationship_needs_no_partner() {
    let mut wire = network();
    wire.relationships[0].secondary = String::new();
    let mut fx = Fixture::with("fe-a", wire);
    assert!(fx.send(Msg::solicit().na(1, &[])).is_some());
    assert_eq!(fx.engine.counters().answered_because(Cause::Standalone), 1);
}

#[test]
fn every_kind_of_message_obeys_the_buckets() {
    let mut fx = Fixture::with("fe-b", network());
    for kind in [
        msg::RENEW,
        msg::RELEASE,
        msg::DECLINE,
        msg::INFORMATION_REQUEST,
    ] {
        assert!(fx.send(Msg::to_server(kind)).is_none());
    }
    for kind in [
        msg::SOLICIT,
        msg::REBIND,
        msg::CONFIRM,
        msg::INFORMATION_REQUEST,
    ] {
        assert!(fx.send(Msg::of(kind).xid([8, 8, kind])).is_none());
    }
    assert_eq!(fx.engine.status(fx.now).held_messages, 8);
    assert!(
        fx.send_on(
            1,
            CLIENT,
            546,
            MULTICAST,
            Msg::bare(msg::INFORMATION_REQUEST).as_ref()
        )
        .is_none()
    );
}

//! Only one partner answers a client, so that it does not get two leases.

use super::fixture::{ADDRESSES, LAN, network, prefix, validated};
use super::message::{DUID, OTHER_DUID};
use super::referrals::complete_referrals;
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::wire::opt;
use crate::engine::Cause;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;

/// In the partner's range.
const OFFERED: &str = "2001:db8:1::1810";

fn request() -> Msg {
    Msg::request().na(1, &[OFFERED])
}

// Covers SV-115.
#[test]
fn elapsed_time_causes_no_takeover_if_partner_answers() {
    for late in [
        request().elapsed_ms(1500),
        request().opt(opt::ELAPSED_TIME, &[255; 2]),
    ] {
        let mut fx = Fixture::with("fe-b", network());
        fx.range(ADDRESSES, 8, Some("fe-a"), false);
        assert!(fx.send(late).is_none());
        fx.wait(20);
        fx.lease(OFFERED, DUID, 1, LeaseState::Active);
        assert!(fx.wait(300).is_empty(), "the binding update arrived");
        assert_eq!(
            (fx.discarded(Discard::NotOurs), fx.engine.counters().replies),
            (1, 0)
        );
    }
}

/// The partner learns that its link is marked down a few milliseconds after this frontend does.
// Covers FO-206.
#[test]
fn request_awaits_binding_update_just_after_partner_link_down() {
    for (is_held, has_answered) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut fx = Fixture::with("fe-b", network());
        fx.range(ADDRESSES, 8, Some("fe-a"), false);
        assert!(!is_held || fx.send(request()).is_none());
        assert!(fx.report_liveness("fe-a", true, &[LAN], None).is_empty());
        assert!(is_held || fx.send(request()).is_none());
        if has_answered {
            fx.lease(OFFERED, DUID, 1, LeaseState::Active);
        }
        assert!(fx.wait(100).is_empty());
        assert_eq!(
            complete_referrals(&mut fx).len(),
            usize::from(!has_answered)
        );
        assert!(fx.wait(2000).is_empty());
    }
}

// Covers FO-206.
#[test]
fn only_one_partner_holds_late_request_on_down_link() {
    let refers_at_once = |frontend: &str| {
        let mut fx = Fixture::with(frontend, network());
        fx.range(ADDRESSES, 8, Some("fe-a"), false);
        fx.report_liveness("fe-a", true, &[LAN], None);
        assert!(fx.send(request().elapsed_ms(1500)).is_none());
        !complete_referrals(&mut fx).is_empty()
    };
    assert_eq!(
        (refers_at_once("fe-a"), refers_at_once("fe-b")),
        (false, true)
    );
}

#[test]
fn late_request_stays_held_when_partner_link_goes_down() {
    let mut fx = Fixture::with("fe-b", network());
    fx.range(ADDRESSES, 8, Some("fe-a"), false);
    assert!(fx.send(request().elapsed_ms(1500)).is_none());
    assert!(fx.report_liveness("fe-a", true, &[LAN], None).is_empty());
    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    assert!(fx.wait(2000).is_empty());
}

#[test]
fn liveness_report_does_not_extend_binding_update_wait() {
    let mut fx = Fixture::with("fe-b", network());
    fx.range(ADDRESSES, 8, Some("fe-a"), false);
    fx.report_liveness("fe-a", true, &[LAN], None);
    assert!(fx.send(request()).is_none() && fx.wait(50).is_empty());
    assert!(
        fx.report_liveness("fe-a", true, &[LAN], Some(&[]))
            .is_empty()
    );
    assert!(fx.wait(50).is_empty());
    assert_eq!(complete_referrals(&mut fx).len(), 1);
}

#[test]
fn retransmission_after_binding_update_gets_same_lease() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(request()).is_none());
    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    fx.wait(1000);
    let reply = fx
        .send(request().elapsed_ms(1000))
        .expect("the partner's Reply may not get out");
    assert_eq!(reply.na().one(), prefix(OFFERED));
    assert_eq!(reply.na().leases.len(), 1);
}

// Covers FO-206.
#[test]
fn partly_served_client_is_answered_despite_binding_update() {
    // The partner renews the address on each retransmission, but its Replies are lost. There is no prefix pool.
    let mut wire = network();
    wire.pools
        .retain(|pool| pool.kind != i32::from(v1::IaKind::Pd));
    let names: Vec<String> = wire.pools.iter().map(|pool| pool.name.clone()).collect();
    wire.relationships[0]
        .pools
        .retain(|pool| names.contains(pool));
    let mut fx = Fixture::with("fe-b", wire);
    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    let renew = || Msg::renew().na(1, &[OFFERED]).pd(1, &[]);
    assert!(fx.send(renew()).is_none());
    fx.wait(10_000);
    assert!(fx.send(renew().elapsed_ms(10_000)).is_none());
    fx.wait(20);
    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    let replies = fx.wait(200);
    assert_eq!(replies.len(), 1, "and is answered here");
    assert_eq!(replies[0].na().one(), prefix(OFFERED));
}

// Covers FO-201.
#[test]
fn refers_after_100_ms_without_binding_update() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(request().elapsed_ms(1500)).is_none());
    assert!(fx.wait(99).is_empty() && complete_referrals(&mut fx).is_empty());
    assert!(fx.wait(1).is_empty());
    let replies = complete_referrals(&mut fx);
    assert!(
        prefix("2001:db8:1::1000/118").contains(replies[0].na().one()),
        "from this frontend's range"
    );
    assert_eq!(fx.engine.counters().answered_because(Cause::Elapsed), 1);
    // The wait ends if the partner goes down.
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(request().elapsed_ms(1500)).is_none());
    assert_eq!(fx.liveness("fe-a", false).len(), 1);
    assert!(fx.wait(2000).is_empty());
}

// Covers FO-104.
#[test]
fn failed_partners_lease_is_resent() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(request()).is_none());
    fx.wait(100);
    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    // The partner's Reply may never have been sent.
    let late = fx.liveness("fe-a", false);
    assert_eq!((late.len(), late[0].na().one()), (1, prefix(OFFERED)));
    let renewed = fx.send(Msg::renew().na(1, &[OFFERED])).expect("FO-104");
    assert_eq!(renewed.na().one(), prefix(OFFERED));
}

// Covers FO-202.
#[test]
fn request_is_deferred_to_down_partner_that_still_offers() {
    let mut fx = Fixture::with("fe-b", network());
    fx.liveness("fe-a", false);
    // The Solicit predates the partner's failure, so the Request is answered immediately.
    fx.send(request()).expect("a Reply");
    for disconnected in [false, true] {
        let mut fx = Fixture::with("fe-b", network());
        if disconnected {
            fx.engine.disconnected(fx.now);
        } else {
            fx.liveness("fe-a", false);
        }
        fx.send(Msg::solicit().na(1, &[]));
        assert!(
            fx.send(request()).is_none(),
            "both offered, and the client chose"
        );
        fx.wait(1000);
        assert!(fx.send(request().elapsed_ms(1000)).is_none());
        fx.wait(2000);
        assert!(fx.send(request().elapsed_ms(3000)).is_none());
        fx.wait(4000);
        fx.send(request().elapsed_ms(7000))
            .expect("the partner is gone after all")
            .na()
            .one();
    }
}

// Covers FO-202.
#[test]
fn request_for_offer_made_before_failure_is_answered_immediately() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(
        fx.send(Msg::solicit().na(1, &[])).is_none(),
        "the partner advertises"
    );
    assert_eq!(fx.liveness("fe-a", false).len(), 1, "and is killed");
    fx.send(request()).expect("a Reply").na().one();
}

#[test]
fn disconnected_frontend_defers_request_for_ended_lease() {
    // This frontend needs the store to revive the lease, so the offer must have come from the partner.
    let own = "2001:db8:1::1010";
    let mut fx = Fixture::new();
    fx.lease(own, DUID, 1, LeaseState::Released);
    fx.engine.disconnected(fx.now);
    let offer = fx
        .send(Msg::solicit().na(1, &[own]))
        .expect("an Advertise")
        .na()
        .one();
    assert_ne!(offer, prefix(own));
    assert!(fx.send(Msg::request().na(1, &[own])).is_none());
}

#[test]
fn disconnected_frontend_assumes_partner_owns_unknown_ranges() {
    let mut fx = Fixture::new();
    fx.engine.disconnected(fx.now);
    fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert!(
        fx.send(Msg::request().na(1, &["2001:db8:1::1e07"]))
            .is_none()
    );
}

#[test]
fn own_offer_in_partners_range_is_honoured() {
    let mut fx = Fixture::with("fe-b", network());
    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    fx.liveness("fe-a", false);
    let offer = fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(offer.na().one(), prefix(OFFERED));
    assert_eq!(
        fx.send(request()).expect("a Reply").na().one(),
        prefix(OFFERED)
    );
}

// Covers SV-302.
#[test]
fn disconnected_frontend_with_partner_ignores_the_first_rapid_commit_of_a_new_ia() {
    for (secondary, commits) in [("fe-b", false), ("", true)] {
        let mut wire = network();
        wire.links[0].rapid_commit = true;
        wire.relationships[0].secondary = secondary.into();
        let mut fx = Fixture::with("fe-a", wire);
        let solicit = || Msg::solicit().na(1, &[]).opt(opt::RAPID_COMMIT, &[]);
        assert!(
            fx.send(solicit())
                .expect("a Reply")
                .option(opt::RAPID_COMMIT)
                .is_some()
        );
        fx.engine.disconnected(fx.now);

        let mut is_committed = |message: Msg| {
            let answer = fx.send(message).expect("an answer");
            answer.option(opt::RAPID_COMMIT).is_some()
        };
        let with_new_ia = || solicit().xid([6, 6, 6]).na(2, &[]);
        assert!(is_committed(solicit().xid([5, 5, 5])));
        assert_eq!(is_committed(with_new_ia()), commits, "{secondary}");
        assert!(is_committed(with_new_ia().elapsed_ms(1000)));
    }
}

// Covers FO-206.
#[test]
fn partly_refused_client_is_not_counted_as_unanswered() {
    let mut wire = network();
    wire.relationships[0].buckets = v1::BucketMode::Unspecified.into();
    wire.pools.retain(|pool| pool.name != "p1");
    wire.relationships[0].pools.retain(|pool| pool != "p1");
    let mut fx = Fixture::with("fe-b", wire);
    let solicit = || Msg::solicit().na(1, &[]).pd(1, &[]);
    assert!(fx.send(solicit()).is_none());
    fx.wait(1000);
    let answer = fx.send(solicit()).expect("retransmitted");
    assert!(answer.pd().leases.is_empty() && !answer.na().leases.is_empty());
    fx.to_store.clear();
    fx.wait(200);
    let reports_unanswered = fx.to_store.iter().any(|message| match message {
        leasehold_model::session::ToStore::Heartbeat(heartbeat) => {
            heartbeat.links.iter().any(|link| link.unanswered > 0)
        }
        _ => false,
    });
    assert!(
        !reports_unanswered,
        "the partner sent the same answer, and the client keeps retrying"
    );
}

/// The new partner learns of its role when it has reconnected. As soon as it has loaded, the next rebalancing step may
/// remove this frontend, with the messages that it holds.
// Covers FO-913.
#[test]
fn a_renewal_is_not_left_to_a_partner_that_has_just_joined() {
    let mut fx = Fixture::with("fe-b", network());
    fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    fx.wait(60_000);
    let mut wire = network();
    wire.relationships[0].primary = "fe-c".into();
    fx.event(StoreEvent::Network(validated(wire)));
    assert!(fx.send(Msg::renew().na(1, &[OFFERED])).is_some());
    assert!(
        fx.send(Msg::renew().xid([2, 2, 2]).na(2, &[])).is_none(),
        "it could get two leases"
    );
    fx.wait(2000);
    assert!(
        fx.send(Msg::renew().xid([3, 3, 3]).na(1, &[OFFERED]))
            .is_none(),
        "it is for the new partner"
    );
}

// Covers FO-910.
#[test]
fn renewal_is_answered_after_the_hold_only_if_the_binding_is_unchanged() {
    let update = |fx: &mut Fixture| {
        fx.lease(OFFERED, DUID, 1, LeaseState::Active);
    };
    for (elapsed_ms, hold_ms) in [(0, 2000), (10_000, 200)] {
        for partner_answers in [false, true] {
            let mut fx = Fixture::with("fe-b", network());
            update(&mut fx);
            fx.wait(60_000);
            assert!(
                fx.send(Msg::renew().elapsed_ms(elapsed_ms).na(1, &[OFFERED]))
                    .is_none()
            );
            assert!(fx.wait(hold_ms - 1).is_empty());
            if partner_answers {
                update(&mut fx);
            }
            assert_eq!(
                fx.wait(1).len(),
                usize::from(!partner_answers),
                "{elapsed_ms}"
            );
        }
    }
}

// Covers FO-910.
#[test]
fn held_renewal_is_dropped_if_no_binding_update_can_be_expected() {
    for case in ["update came first", "cache_threshold", "disconnected"] {
        let mut wire = network();
        wire.pools[0].cache_permille = (case == "cache_threshold").then_some(250);
        let mut fx = Fixture::with("fe-b", wire);
        fx.lease(OFFERED, DUID, 1, LeaseState::Active);
        fx.wait(if case == "update came first" {
            10
        } else {
            60_000
        });
        assert!(fx.send(Msg::renew().na(1, &[OFFERED])).is_none());
        if case == "disconnected" {
            fx.engine.disconnected(fx.now);
        }
        assert!(fx.wait(2000).is_empty(), "{case}");
    }
}

// Covers SV-303.
#[test]
fn existing_lease_does_not_mask_partners_offer() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1010", DUID, 1, LeaseState::Active);
    fx.range(super::fixture::PREFIXES, 8, Some("fe-b"), false);
    let request_for = |prefix| Msg::request().na(1, &["2001:db8:1::1010"]).pd(1, &[prefix]);
    assert!(
        fx.send(request_for("2001:db8:8000:8000::/56")).is_none(),
        "the partner's"
    );
    assert!(
        fx.send(request_for("2001:db8:8000:100::/56").xid([7, 7, 7]))
            .is_some(),
        "this frontend's"
    );
}

// Covers FO-910.
#[test]
fn a_free_record_that_one_partner_lacks_does_not_change_who_answers() {
    let leased = "2001:db8:1::1010";
    let offered = "2001:db8:8000:8000::/56";

    for with_record in [&["fe-a"][..], &["fe-b"], &["fe-a", "fe-b"]] {
        let answers = |me: &&str| {
            let mut fx = Fixture::with(me, network());
            fx.range(ADDRESSES, 0, Some("fe-a"), false);
            fx.range(super::fixture::PREFIXES, 8, Some("fe-b"), false);
            fx.lease(leased, DUID, 1, LeaseState::Active);
            if with_record.contains(me) {
                fx.lease(offered, OTHER_DUID, 1, LeaseState::Free);
            }
            fx.send(Msg::request().na(1, &[leased]).pd(1, &[offered]))
                .is_some()
        };
        assert_eq!(
            ["fe-a", "fe-b"]
                .into_iter()
                .filter(answers)
                .collect::<Vec<_>>(),
            ["fe-b"],
            "{with_record:?}"
        );
    }
}

/// A frontend that has deferred a Request: the client chose the offer of a partner that is marked down.
fn with_deferred_request() -> Fixture {
    let mut fx = Fixture::with("fe-b", network());
    fx.liveness("fe-a", false);
    fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert!(fx.send(request()).is_none());
    fx
}

#[test]
fn deferred_request_stays_deferred_when_partner_reconnects() {
    let mut fx = with_deferred_request();
    assert!(fx.report_liveness("fe-a", true, &[LAN], None).is_empty());
}

#[test]
fn restarted_client_is_deferred_to_partner_with_its_lease() {
    let mut fx = with_deferred_request();
    fx.wait(60_000);
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    fx.wait(1000);
    assert!(
        fx.send(Msg::solicit().na(1, &[])).is_some(),
        "the partner may be gone by now"
    );
}

// Covers R7.
#[test]
fn address_from_down_partner_is_replaced_only_if_it_does_not_answer() {
    for unanswered in [Msg::renew().elapsed_ms(10_000), Msg::rebind()] {
        let mut fx = Fixture::with("fe-b", network());
        fx.lease(OFFERED, DUID, 1, LeaseState::Free);
        fx.liveness("fe-a", false);
        let delegated = "2001:db8:8000:100::/56";
        fx.lease(delegated, DUID, 1, LeaseState::Active);
        assert!(
            fx.send_and_wait(Msg::renew().na(1, &[OFFERED]).pd(1, &[delegated]))
                .is_none()
        );
        let reply = fx
            .send(unanswered.na(1, &[OFFERED]).pd(1, &[delegated]))
            .expect("a Reply");
        assert_ne!(reply.na().one(), prefix(OFFERED));
        assert_eq!(
            reply.na().lifetimes_of(OFFERED),
            None,
            "it may still be the client's"
        );
    }
}

#[test]
fn renew_whose_elapsed_time_stays_zero_is_answered_when_retransmitted() {
    let mut fx = Fixture::with("fe-b", network());
    fx.lease(OFFERED, DUID, 1, LeaseState::Free);
    fx.liveness("fe-a", false);
    let renew = || Msg::renew().xid([4, 5, 6]).na(1, &[OFFERED]);
    assert!(fx.send(renew()).is_none() && fx.wait(10_000).is_empty());
    assert!(fx.send(renew()).is_some());
}

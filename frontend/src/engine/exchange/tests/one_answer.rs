//! One client, one answer: what keeps two partners from giving a client two leases.

use super::lab::{ADDRESSES, LAN, checked, network, prefix};
use super::message::{DUID, OTHER_DUID};
use super::{Lab, Msg};
use crate::codec::Discard;
use crate::codec::wire::opt;
use crate::engine::Cause;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::v1;

/// An address in a range of the partner.
const OFFERED: &str = "2001:db8:1::1810";

fn request() -> Msg {
    Msg::request().na(1, &[OFFERED])
}

#[test]
fn sv_115_a_client_that_says_it_has_waited_is_left_to_a_partner_that_answers() {
    for late in [request().elapsed_ms(1500), request().opt(opt::ELAPSED_TIME, &[255; 2])] {
        let mut lab = Lab::with("fe-b", network());
        lab.range(ADDRESSES, 8, Some("fe-a"), false);
        assert!(lab.send(late).is_none());
        lab.wait(20);
        lab.lease(OFFERED, DUID, 1, LeaseState::Active);
        assert!(lab.wait(300).is_empty(), "the partner's lease is the sign");
        assert_eq!((lab.discarded(Discard::NotOurs), lab.engine.counters().replies), (1, 0));
    }
}

/// The partner reads that its link is down some milliseconds later than this frontend.
#[test]
fn fo_206_an_offer_of_a_partner_whose_link_was_just_called_down_waits_for_a_sign() {
    for (is_parked, has_answered) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut lab = Lab::with("fe-b", network());
        lab.range(ADDRESSES, 8, Some("fe-a"), false);
        assert!(!is_parked || lab.send(request()).is_none());
        assert!(lab.service("fe-a", true, &[LAN], None).is_empty());
        assert!(is_parked || lab.send(request()).is_none());
        if has_answered {
            lab.lease(OFFERED, DUID, 1, LeaseState::Active);
        }
        assert_eq!(lab.wait(200).len(), usize::from(!has_answered));
        assert!(lab.wait(2000).is_empty());
    }
}

#[test]
fn fo_206_only_one_partner_waits_with_a_late_request_for_a_link_that_is_called_down() {
    let answers_at_once = |frontend: &str| {
        let mut lab = Lab::with(frontend, network());
        lab.range(ADDRESSES, 8, Some("fe-a"), false);
        lab.service("fe-a", true, &[LAN], None);
        lab.send(request().elapsed_ms(1500)).is_some()
    };
    assert_eq!((answers_at_once("fe-a"), answers_at_once("fe-b")), (false, true));
}

#[test]
fn a_late_request_waits_on_for_its_sign_when_the_partners_link_is_called_down() {
    let mut lab = Lab::with("fe-b", network());
    lab.range(ADDRESSES, 8, Some("fe-a"), false);
    assert!(lab.send(request().elapsed_ms(1500)).is_none());
    assert!(lab.service("fe-a", true, &[LAN], None).is_empty());
    lab.lease(OFFERED, DUID, 1, LeaseState::Active);
    assert!(lab.wait(2000).is_empty());
}

#[test]
fn news_of_the_partner_does_not_prolong_the_wait_for_a_sign() {
    let mut lab = Lab::with("fe-b", network());
    lab.range(ADDRESSES, 8, Some("fe-a"), false);
    lab.service("fe-a", true, &[LAN], None);
    assert!(lab.send(request()).is_none() && lab.wait(150).is_empty());
    assert!(lab.service("fe-a", true, &[LAN], Some(&[])).is_empty());
    assert_eq!(lab.wait(50).len(), 1);
}

#[test]
fn a_copy_that_comes_after_the_sign_is_answered_with_that_very_lease() {
    let mut lab = Lab::with("fe-b", network());
    assert!(lab.send(request()).is_none());
    lab.lease(OFFERED, DUID, 1, LeaseState::Active);
    lab.wait(1000);
    let reply = lab.send(request().elapsed_ms(1000)).expect("the partner's Reply may not get out");
    assert_eq!(reply.na().one(), prefix(OFFERED));
    assert_eq!(reply.na().leases.len(), 1);
}

#[test]
fn fo_206_a_sign_does_not_silence_a_client_that_cannot_get_all_it_asks_for() {
    // The partner renews the address with each copy, but its Replies do not get out. There are no prefixes.
    let mut wire = network();
    wire.pools.retain(|pool| pool.kind != i32::from(v1::IaKind::Pd));
    let names: Vec<String> = wire.pools.iter().map(|pool| pool.name.clone()).collect();
    wire.relationships[0].pools.retain(|pool| names.contains(pool));
    let mut lab = Lab::with("fe-b", wire);
    lab.lease(OFFERED, DUID, 1, LeaseState::Active);
    let renew = || Msg::renew().na(1, &[OFFERED]).pd(1, &[]);
    assert!(lab.send(renew()).is_none());
    lab.wait(10_000);
    assert!(lab.send(renew().elapsed_ms(10_000)).is_none());
    lab.wait(20);
    lab.lease(OFFERED, DUID, 1, LeaseState::Active);
    let replies = lab.wait(200);
    assert_eq!(replies.len(), 1, "and is answered here");
    assert_eq!(replies[0].na().one(), prefix(OFFERED));
}

#[test]
fn fo_201_without_a_sign_the_client_is_served_after_200_ms() {
    let mut lab = Lab::with("fe-b", network());
    assert!(lab.send(request().elapsed_ms(1500)).is_none());
    assert!(lab.wait(199).is_empty());
    let replies = lab.wait(1);
    assert!(prefix("2001:db8:1::1000/118").contains(replies[0].na().one()), "of an own range");
    assert_eq!(lab.engine.counters().answered_because(Cause::Elapsed), 1);
    // If the partner is lost meanwhile, nobody waits.
    let mut lab = Lab::with("fe-b", network());
    assert!(lab.send(request().elapsed_ms(1500)).is_none());
    assert_eq!(lab.liveness("fe-a", false).len(), 1);
    assert!(lab.wait(2000).is_empty());
}

#[test]
fn fo_104_what_the_partner_gave_before_it_was_lost_is_given_again() {
    let mut lab = Lab::with("fe-b", network());
    assert!(lab.send(request()).is_none());
    lab.wait(100);
    lab.lease(OFFERED, DUID, 1, LeaseState::Active);
    // Its Reply may not have got out.
    let late = lab.liveness("fe-a", false);
    assert_eq!((late.len(), late[0].na().one()), (1, prefix(OFFERED)));
    let renewed = lab.send(Msg::renew().na(1, &[OFFERED])).expect("FO-104");
    assert_eq!(renewed.na().one(), prefix(OFFERED));
}

#[test]
fn fo_202_a_partner_that_is_called_lost_but_makes_offers_has_its_requests() {
    let mut lab = Lab::with("fe-b", network());
    lab.liveness("fe-a", false);
    // The client solicited before: the partner is gone, and nobody waits for it.
    lab.send(request()).expect("a Reply");
    for cut_off in [false, true] {
        let mut lab = Lab::with("fe-b", network());
        if cut_off {
            lab.engine.disconnected(lab.now);
        } else {
            lab.liveness("fe-a", false);
        }
        lab.send(Msg::solicit().na(1, &[]));
        assert!(lab.send(request()).is_none(), "both offered, and the client chose");
        lab.wait(1000);
        assert!(lab.send(request().elapsed_ms(1000)).is_none());
        lab.wait(2000);
        assert!(lab.send(request().elapsed_ms(3000)).is_none());
        lab.wait(4000);
        lab.send(request().elapsed_ms(7000)).expect("the partner is gone after all").na().one();
    }
}

#[test]
fn fo_202_a_client_that_had_its_offer_from_the_partner_before_the_loss_is_answered_at_once() {
    let mut lab = Lab::with("fe-b", network());
    assert!(lab.send(Msg::solicit().na(1, &[])).is_none(), "the partner advertises");
    assert_eq!(lab.liveness("fe-a", false).len(), 1, "and is killed");
    lab.send(request()).expect("a Reply").na().one();
}

#[test]
fn cut_off_a_frontend_leaves_a_lease_that_has_ended_to_its_partner() {
    // Only the store could let this frontend give it back, so the partner has offered it.
    let own = "2001:db8:1::1010";
    let mut lab = Lab::new();
    lab.lease(own, DUID, 1, LeaseState::Released);
    lab.engine.disconnected(lab.now);
    let offer = lab.send(Msg::solicit().na(1, &[own])).expect("an Advertise").na().one();
    assert_ne!(offer, prefix(own));
    assert!(lab.send(Msg::request().na(1, &[own])).is_none());
}

#[test]
fn cut_off_a_frontend_takes_ranges_that_it_does_not_know_for_its_partners() {
    let mut lab = Lab::new();
    lab.engine.disconnected(lab.now);
    lab.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert!(lab.send(Msg::request().na(1, &["2001:db8:1::1e07"])).is_none());
}

#[test]
fn an_own_offer_of_a_lease_in_the_partners_range_is_kept() {
    let mut lab = Lab::with("fe-b", network());
    lab.lease(OFFERED, DUID, 1, LeaseState::Active);
    lab.liveness("fe-a", false);
    let offer = lab.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(offer.na().one(), prefix(OFFERED));
    assert_eq!(lab.send(request()).expect("a Reply").na().one(), prefix(OFFERED));
}

#[test]
fn sv_302_cut_off_a_frontend_with_a_partner_offers_and_does_not_commit_at_once() {
    for (secondary, commits) in [("fe-b", false), ("", true)] {
        let mut wire = network();
        wire.links[0].rapid_commit = true;
        wire.relationships[0].secondary = secondary.into();
        let mut lab = Lab::with("fe-a", wire);
        let solicit = || Msg::solicit().na(1, &[]).opt(opt::RAPID_COMMIT, &[]);
        assert!(lab.send(solicit()).expect("a Reply").option(opt::RAPID_COMMIT).is_some());
        lab.engine.disconnected(lab.now);
        let answer = lab.send(solicit().xid([5, 5, 5])).expect("an answer");
        assert_eq!(answer.option(opt::RAPID_COMMIT).is_some(), commits, "{secondary}");
    }
}

#[test]
fn fo_206_a_client_that_is_refused_in_part_accuses_nobody() {
    let mut wire = network();
    wire.relationships[0].buckets = v1::BucketMode::Unspecified.into();
    wire.pools.retain(|pool| pool.name != "p1");
    wire.relationships[0].pools.retain(|pool| pool != "p1");
    let mut lab = Lab::with("fe-b", wire);
    let solicit = || Msg::solicit().na(1, &[]).pd(1, &[]);
    assert!(lab.send(solicit()).is_none());
    lab.wait(1000);
    let answer = lab.send(solicit()).expect("it came again");
    assert!(answer.pd().leases.is_empty() && !answer.na().leases.is_empty());
    lab.to_store.clear();
    lab.wait(200);
    let accuses = lab.to_store.iter().any(|message| match message {
        leasehold_proto::session::ToStore::Heartbeat(heartbeat) => {
            heartbeat.links.iter().any(|link| link.unanswered > 0)
        }
        _ => false,
    });
    assert!(!accuses, "the partner has answered the same, and the client asks on");
}

#[test]
fn fo_913_a_renewal_is_answered_although_the_new_partner_does_not_know_of_it_yet() {
    for has_read in [false, true] {
        let mut lab = Lab::with("fe-b", network());
        lab.lease(OFFERED, DUID, 1, LeaseState::Active);
        let mut wire = network();
        wire.relationships[0].primary = "fe-c".into();
        lab.event(StoreEvent::Network(checked(wire)));
        assert!(lab.send(Msg::renew().na(1, &[OFFERED])).is_none(), "it is for the new partner");
        if has_read {
            lab.lease(OFFERED, DUID, 1, LeaseState::Active);
        }
        let renewed = lab.wait(200);
        assert_eq!(renewed.len(), usize::from(!has_read), "who has read the configuration answers");
        // Each Renew waits for a sign of its own.
        assert!(lab.send(Msg::renew().na(1, &[OFFERED])).is_none());
        lab.commit();
        assert_eq!(lab.wait(200).len(), 1, "what this frontend told the store is no sign of the partner");
        // Two seconds later, it has read the configuration or counts as not live.
        lab.wait(2000);
        assert!(lab.send(Msg::renew().na(1, &[OFFERED])).is_none());
        assert!(lab.wait(2000).is_empty());
    }
}

#[test]
fn sv_303_a_lease_that_a_client_holds_does_not_hide_that_the_partner_offered_the_other_one() {
    let mut lab = Lab::new();
    lab.lease("2001:db8:1::1010", DUID, 1, LeaseState::Active);
    lab.range(super::lab::PREFIXES, 8, Some("fe-b"), false);
    let asked = |prefix| Msg::request().na(1, &["2001:db8:1::1010"]).pd(1, &[prefix]);
    assert!(lab.send(asked("2001:db8:8000:8000::/56")).is_none(), "the partner's");
    assert!(lab.send(asked("2001:db8:8000:100::/56").xid([7, 7, 7])).is_some(), "an own one");
}

#[test]
fn fo_910_a_free_record_that_one_partner_lacks_does_not_change_who_answers() {
    let (held, offered) = ("2001:db8:1::1010", "2001:db8:8000:8000::/56");
    for knowing in [&["fe-a"][..], &["fe-b"], &["fe-a", "fe-b"]] {
        let answers = |me: &&str| {
            let mut lab = Lab::with(me, network());
            lab.range(ADDRESSES, 0, Some("fe-a"), false);
            lab.range(super::lab::PREFIXES, 8, Some("fe-b"), false);
            lab.lease(held, DUID, 1, LeaseState::Active);
            if knowing.contains(me) {
                lab.lease(offered, OTHER_DUID, 1, LeaseState::Free);
            }
            lab.send(Msg::request().na(1, &[held]).pd(1, &[offered])).is_some()
        };
        assert_eq!(["fe-a", "fe-b"].into_iter().filter(answers).collect::<Vec<_>>(), ["fe-b"], "{knowing:?}");
    }
}

/// Its partner was called lost, and a client has chosen the partner's offer all the same.
fn apart_with_a_request_left() -> Lab {
    let mut lab = Lab::with("fe-b", network());
    lab.liveness("fe-a", false);
    lab.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert!(lab.send(request()).is_none());
    lab
}

#[test]
fn a_request_that_was_left_to_the_partner_stays_left_when_they_hear_of_each_other_again() {
    let mut lab = apart_with_a_request_left();
    assert!(lab.service("fe-a", true, &[LAN], None).is_empty());
}

#[test]
fn a_client_that_restarts_hears_first_from_the_partner_that_has_its_lease() {
    let mut lab = apart_with_a_request_left();
    lab.wait(60_000);
    assert!(lab.send(Msg::solicit().na(1, &[])).is_none());
    lab.wait(1000);
    assert!(lab.send(Msg::solicit().na(1, &[])).is_some(), "the partner may be gone by now");
}

#[test]
fn r7_a_client_that_got_its_old_address_from_a_lost_partner_gets_another_only_if_that_is_silent() {
    for unanswered in [Msg::renew().elapsed_ms(10_000), Msg::rebind()] {
        let mut lab = Lab::with("fe-b", network());
        lab.lease(OFFERED, DUID, 1, LeaseState::Free);
        lab.liveness("fe-a", false);
        let delegated = "2001:db8:8000:100::/56";
        lab.lease(delegated, DUID, 1, LeaseState::Active);
        assert!(lab.send_patiently(Msg::renew().na(1, &[OFFERED]).pd(1, &[delegated])).is_none());
        let reply = lab.send(unanswered.na(1, &[OFFERED]).pd(1, &[delegated])).expect("a Reply");
        assert_ne!(reply.na().one(), prefix(OFFERED));
        assert_eq!(reply.na().lifetimes_of(OFFERED), None, "it may still be the client's");
    }
}

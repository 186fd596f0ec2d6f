//! Failover when one partner cannot serve a link (FO-206, RFC 7031 §4.7): responder selection, link reports in
//! heartbeats, and messages deferred to a partner that never received them.

use super::fixture::{ADDRESSES, LAN, MULTICAST, frontend, network, prefix, validated};
use super::message::DUID;
use super::{Fixture, Msg, relayed};
use crate::codec::Discard;
use crate::codec::wire::{msg, status};
use crate::engine::Cause;
use crate::engine::exchange::config::buckets::BucketKey;
use crate::engine::exchange::responder::attempt::Attempt;
use crate::engine::exchange::responder::selection::{Decision, OfferedBy, Selection, decide};
use crate::engine::leases::ServiceStatus;
use leasehold_model::session::{InterfaceHealth, LinkReport, StoreEvent, ToStore};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::LinkId;
use std::time::Duration;

const WAN: LinkId = LinkId(2);
const RELAY: &str = "2001:db8:ff::1";
const LEASED: &str = "2001:db8:1::1810";

fn through_relay() -> Vec<u8> {
    relayed("2001:db8:1::1", &[], Msg::solicit().na(1, &[]))
}

fn services() -> Vec<ServiceStatus> {
    let bools = [true, false];
    let mut all = Vec::new();
    for is_live in bools {
        for is_link_up in bools {
            all.extend(bools.map(|sees_relay| ServiceStatus {
                is_live,
                is_link_up,
                sees_relay,
            }));
        }
    }
    all
}

/// Covers every combination of the partners' status and the offer's origin, with several values of Elapsed Time and
/// the retransmission flag.
// Covers FO-910.
#[test]
fn one_of_two_live_partners_answers_at_once_and_both_answer_a_retransmission() {
    let network = validated(network());
    let relationship = &network.relationships[0];
    let a = frontend("fe-a");
    let b = frontend("fe-b");
    let bucket = BucketKey::of_server(relationship.server_duid.as_bytes()).bucket(DUID);

    let mut cases = 0;
    for status_a in services() {
        for status_b in services() {
            // There is no offer, or it is from `a`, or from `b`. The bucket belongs to `a`, the primary.
            for offered in [None, Some(true), Some(false)] {
                let decide_for = |me_is_a: bool, elapsed_ms, retransmitted: bool| {
                    let (partner, own_status, partner_status) = if me_is_a {
                        (&b, status_a, status_b)
                    } else {
                        (&a, status_b, status_a)
                    };
                    let by_me = |by_a: bool| {
                        if by_a == me_is_a {
                            OfferedBy::Me
                        } else {
                            OfferedBy::Partner
                        }
                    };
                    let offered = offered.map(by_me);
                    let turn = Selection {
                        relationship,
                        partner: Some(partner),
                        own_status,
                        partner_status,
                        bucket,
                        offered,
                        offered_while_interrupted: false,
                        is_line_ambiguous: false,
                        attempt: Attempt {
                            elapsed_ms,
                            observed: Duration::from_secs(u64::from(retransmitted)),
                        },
                    };
                    decide(&turn)
                };

                let early = [decide_for(true, 500, false), decide_for(false, 500, false)];
                let answers = early.map(|answer| answer != Decision::Defer);
                // If only one partner receives the message, whether it is `a`.
                let reached = match (status_a.sees_relay, status_b.sees_relay) {
                    (a, b) if a != b => Some(a),
                    _ if status_a.is_link_up != status_b.is_link_up => Some(status_a.is_link_up),
                    _ => None,
                };
                match (status_a.is_live, status_b.is_live) {
                    (true, true) => {
                        let by_a = reached.or(offered).unwrap_or(true);
                        assert_eq!(
                            answers,
                            [by_a, !by_a],
                            "{status_a:?} {status_b:?} {offered:?}"
                        );
                    }
                    (true, false) => {
                        assert_eq!(
                            answers,
                            [true, reached == Some(false)],
                            "{status_a:?} {status_b:?}"
                        )
                    }
                    (false, true) => {
                        assert_eq!(
                            answers,
                            [reached == Some(true), true],
                            "{status_a:?} {status_b:?}"
                        )
                    }
                    (false, false) => {
                        assert_eq!(
                            answers, [true; 2],
                            "neither can tell whether the other is there"
                        )
                    }
                }

                for me_is_a in [true, false] {
                    assert_ne!(decide_for(me_is_a, 501, false), Decision::Defer);
                    assert_ne!(decide_for(me_is_a, 0, true), Decision::Defer);
                }
                cases += 1;
            }
        }
    }
    assert_eq!(cases, 8 * 8 * 3);
}

// Covers FO-206.
#[test]
fn deferred_messages_are_answered_when_partner_link_goes_down() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert!(fx.send(Msg::solicit().xid([2, 2, 2]).na(2, &[])).is_none());
    assert!(
        fx.report_liveness("fe-a", true, &[WAN], None).is_empty(),
        "another link"
    );
    let answers = fx.report_liveness("fe-a", true, &[LAN, WAN], None);
    assert_eq!(
        answers.iter().map(|a| a.na().iaid).collect::<Vec<_>>(),
        [2, 1],
        "the latest first"
    );
    assert!(
        fx.send(Msg::solicit().xid([3, 3, 3]).na(3, &[])).is_some(),
        "new messages too"
    );
    assert_eq!(
        fx.engine
            .counters()
            .answered_because(Cause::PartnerLinkDown),
        3
    );
    fx.report_liveness("fe-a", true, &[], None);
    assert!(
        fx.send(Msg::solicit().xid([4, 4, 4]).na(4, &[])).is_none(),
        "it serves again"
    );
}

/// Frontends apply a new configuration at different times, so both the old and the new partner may have dropped the
/// message.
// Covers FO-913.
#[test]
fn deferred_message_is_answered_when_partner_is_replaced() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    let mut later = network();
    later.version = 2;
    assert!(
        fx.event(StoreEvent::Network(validated(later.clone())))
            .is_empty(),
        "the same partner has it"
    );
    later.relationships[0].primary = "fe-c".into();
    later.version = 3;
    assert_eq!(fx.event(StoreEvent::Network(validated(later))).len(), 1);
    assert_eq!(fx.engine.status(fx.now).held_messages, 0);
    fx.liveness("fe-c", true);
    assert!(
        fx.send(Msg::solicit().xid([2, 2, 2]).na(2, &[])).is_none(),
        "deferred to the new partner"
    );
}

// Covers FO-913.
#[test]
fn deferred_message_is_answered_when_roles_swap() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    let mut swapped = network();
    swapped.version = 2;
    swapped.relationships[0].primary = "fe-b".into();
    swapped.relationships[0].secondary = "fe-a".into();
    let answers = fx.event(StoreEvent::Network(validated(swapped)));
    assert_eq!(answers.len(), 1);
    assert_eq!(fx.engine.counters().answered_because(Cause::Bucket), 1);
}

// Covers FO-206.
#[test]
fn frontend_defers_when_own_link_is_marked_down() {
    let mut fx = Fixture::new();
    fx.report_liveness("fe-a", true, &[LAN], None);
    fx.commit();
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert_eq!(fx.engine.status(fx.now).held_messages, 1);
    let answers = fx.report_liveness("fe-b", false, &[], None);
    assert_eq!(answers.len(), 1, "the partner is down, so answer anyway");
    fx.report_liveness("fe-b", true, &[LAN], None);
    assert!(
        fx.send(Msg::solicit().xid([2, 2, 2]).na(1, &[])).is_some(),
        "both are down: neither is excluded"
    );
    fx.report_liveness("fe-b", true, &[], None);
    assert!(fx.send(Msg::solicit().xid([3, 3, 3]).na(1, &[])).is_none());
    fx.report_liveness("fe-a", true, &[], None);
    assert_eq!(
        fx.commit().len(),
        1,
        "link recovered, deferred message answered"
    );
}

#[test]
fn disconnected_frontend_assumes_it_is_live() {
    let mut fx = Fixture::new();
    fx.report_liveness("fe-a", false, &[LAN], None);
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    fx.engine.disconnected(fx.now);
    assert!(fx.send(Msg::solicit().xid([2, 2, 2]).na(1, &[])).is_some());
}

#[test]
fn irrelevant_liveness_report_keeps_held_message_and_deadline() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    fx.wait(1500);
    fx.report_liveness("fe-b", false, &[], None);
    assert!(
        fx.report_liveness("fe-b", true, &[], None).is_empty(),
        "the bucket is still the partner's"
    );
    assert_eq!(fx.engine.status(fx.now).held_messages, 1);
    let held = fx.engine.counters().held;
    assert!(fx.wait(500).is_empty());
    assert_eq!(
        (fx.engine.status(fx.now).held_messages, held),
        (0, 1),
        "two seconds since it came"
    );
}

#[test]
fn relayed_message_is_answered_by_partner_that_sees_relay() {
    let mut a = Fixture::new();
    let mut b = Fixture::with("fe-b", network());
    for fx in [&mut a, &mut b] {
        fx.report_liveness("fe-a", true, &[], Some(&[]));
        fx.report_liveness("fe-b", true, &[], Some(&[]));
        fx.commit();
    }

    assert!(
        b.send_relayed(&through_relay()).is_none(),
        "neither partner has reported the relay"
    );
    b.report_liveness("fe-b", true, &[], Some(&[RELAY]));
    assert_eq!(
        b.engine.status(b.now).held_messages,
        0,
        "its own relay list also triggers re-evaluation"
    );
    assert_eq!(b.engine.counters().answered_because(Cause::RelayUnseen), 1);

    a.report_liveness("fe-b", true, &[], Some(&[RELAY]));
    let again = relayed(
        "2001:db8:1::1",
        &[],
        Msg::solicit().xid([2, 2, 2]).na(1, &[]),
    );
    assert!(b.send_relayed(&again).is_some());
    assert!(
        a.send_relayed(&again).is_none(),
        "the store's relay list decides"
    );

    // The relay reaches both, so the bucket's owner, the primary, answers.
    let both = relayed(
        "2001:db8:1::1",
        &[],
        Msg::solicit().xid([3, 3, 3]).na(1, &[]),
    );
    for fx in [&mut a, &mut b] {
        fx.report_liveness("fe-a", true, &[], Some(&[RELAY]));
    }
    assert!(a.send_relayed(&both).is_some() && b.send_relayed(&both).is_none());

    // A partner with too many relays to list is assumed to see all of them.
    b.report_liveness("fe-a", true, &[], None);
    let unknown = relayed(
        "2001:db8:1::1",
        &[],
        Msg::solicit().xid([4, 4, 4]).na(1, &[]),
    );
    assert!(b.send_relayed(&unknown).is_none());
    assert!(
        b.send(Msg::solicit().xid([5, 5, 5]).na(1, &[])).is_none(),
        "relay lists do not affect direct messages"
    );
}

/// Takes the link reports of each heartbeat sent.
fn reports(fx: &mut Fixture) -> Vec<Vec<LinkReport>> {
    let messages = std::mem::take(&mut fx.to_store);
    let reported = messages.into_iter().filter_map(|m| match m {
        ToStore::Heartbeat(heartbeat) => Some(heartbeat.links),
        _ => None,
    });
    reported.collect()
}

fn report(link: LinkId, received: u64, unanswered: u64) -> LinkReport {
    LinkReport {
        link,
        received,
        unanswered,
    }
}

// Covers FO-206.
#[test]
fn heartbeats_report_received_and_unanswered_per_link() {
    let mut fx = Fixture::with("fe-b", network());
    fx.wait(200);
    reports(&mut fx);
    let message = Msg::solicit().na(1, &[]);
    fx.send(message.clone());
    fx.send_on(
        2,
        "fe80::9",
        546,
        MULTICAST,
        Msg::of(msg::INFORMATION_REQUEST).as_ref(),
    );
    fx.wait(200);
    assert_eq!(reports(&mut fx), [[report(LAN, 1, 0), report(WAN, 1, 0)]]);
    fx.wait(800);
    reports(&mut fx);
    assert!(fx.send(message).is_some(), "the partner did not answer it");
    fx.send(Msg::solicit().xid([2, 2, 2]).na(1, &[]).elapsed_ms(10_000));
    fx.wait(200);
    assert_eq!(
        reports(&mut fx),
        [[report(LAN, 2, 1)]],
        "Elapsed Time alone does not count"
    );
    fx.wait(200);
    assert_eq!(reports(&mut fx), [[]], "each is reported once");
}

#[test]
fn unanswerable_message_is_not_counted_as_unanswered() {
    let mut fx = Fixture::with("fe-b", network());
    fx.wait(200);
    reports(&mut fx);
    // The lease is unrecorded and in the partner's range, so neither frontend can answer.
    let renew = Msg::renew().na(1, &[LEASED]);
    fx.send(renew.clone());
    fx.wait(1000);
    reports(&mut fx);
    assert!(fx.send(renew).is_none());
    fx.wait(200);
    assert_eq!(reports(&mut fx), [[report(LAN, 1, 0)]]);
}

#[test]
fn refused_clients_retry_is_not_counted_as_unanswered() {
    let mut fx = Fixture::loading("fe-b", network());
    fx.load_done();
    fx.pool_exhausted(ADDRESSES);
    fx.wait(200);
    reports(&mut fx);
    let answer = fx
        .send(Msg::solicit().na(1, &[]).elapsed_ms(3000))
        .expect("an Advertise");
    assert_eq!(answer.na().status, Some(status::NO_ADDRS_AVAIL));
    fx.wait(200);
    assert_eq!(reports(&mut fx), [[report(LAN, 1, 0)]]);
}

#[test]
fn traffic_while_disconnected_is_not_reported() {
    let mut fx = Fixture::with("fe-b", network());
    reports(&mut fx);
    fx.engine.disconnected(fx.now);
    fx.send(Msg::solicit().na(1, &[]).elapsed_ms(10_000));
    fx.engine.connected(fx.now);
    assert!(fx.engine.status(fx.now).leases.epoch.0 > 0);
    fx.wait(200);
    assert!(reports(&mut fx).iter().all(Vec::is_empty));
}

// Covers FO-206.
#[test]
fn carrier_loss_triggers_immediate_heartbeat() {
    let mut fx = Fixture::new();
    let health = |carrier, packets_seen| {
        vec![InterfaceHealth {
            name: "eth0".into(),
            link: "lan".into(),
            present: true,
            carrier,
            packets_seen,
            errors: 0,
            open_to_clients: false,
        }]
    };
    let heartbeats = |fx: &mut Fixture| {
        fx.drain();
        reports(fx).len()
    };
    fx.engine.report_health(health(true, 1), vec![]);
    assert_eq!(heartbeats(&mut fx), 1, "initial report");
    fx.engine.report_health(health(true, 2), vec![]);
    assert_eq!(heartbeats(&mut fx), 0);
    fx.engine.report_health(health(false, 2), vec![]);
    assert!(fx.engine.next_deadline().is_some_and(|due| due <= fx.now));
    assert_eq!(heartbeats(&mut fx), 1);
}

fn was_reported(fx: &Fixture, kind: UpdateKind) -> bool {
    fx.to_store.iter().any(|message| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .any(|u| u.prefix == prefix(LEASED) && u.kind == kind),
        _ => false,
    })
}

// Covers FO-206.
#[test]
fn unhandled_release_or_decline_is_applied_after_two_seconds() {
    for (kind, update) in [
        (msg::RELEASE, UpdateKind::Release),
        (msg::DECLINE, UpdateKind::Decline),
    ] {
        let mut fx = Fixture::with("fe-b", network());
        fx.lease(LEASED, DUID, 1, LeaseState::Active);
        fx.to_store.clear();
        assert!(fx.send(Msg::to_server(kind).na(1, &[LEASED])).is_none());
        assert!(fx.wait(1999).is_empty());
        let late = fx.wait(1);
        assert_eq!(
            (late.len(), late[0].status),
            (1, Some(status::SUCCESS)),
            "the client may still wait"
        );
        assert!(was_reported(&fx, update));
        assert_eq!(fx.engine.counters().answered_because(Cause::Unhandled), 1);
        fx.wait(200);
        let reported: u64 = reports(&mut fx)
            .iter()
            .flatten()
            .map(|r| r.unanswered)
            .sum();
        assert_eq!(reported, 1, "counted as unanswered");
    }
}

#[test]
fn release_handled_by_partner_is_dropped() {
    let mut fx = Fixture::with("fe-b", network());
    for (after, xid) in [
        (LeaseState::Active, 1),
        (LeaseState::Released, 2),
        (LeaseState::Free, 3),
    ] {
        fx.lease(LEASED, DUID, 1, LeaseState::Active);
        fx.to_store.clear();
        assert!(
            fx.send(Msg::to_server(msg::RELEASE).xid([xid; 3]).na(1, &[LEASED]))
                .is_none()
        );
        fx.wait(1000);
        // `Active` means that the client renewed the lease at the partner after all.
        fx.lease(LEASED, DUID, 1, after);
        let before = fx.discarded(Discard::NotOurs);
        assert!(fx.wait(1000).is_empty());
        assert_eq!(fx.discarded(Discard::NotOurs), before + 1);
        assert!(!was_reported(&fx, UpdateKind::Release), "{after:?}");
    }
}

#[test]
fn deferred_release_is_dropped_while_disconnected() {
    let mut fx = Fixture::with("fe-b", network());
    fx.lease(LEASED, DUID, 1, LeaseState::Active);
    fx.to_store.clear();
    assert!(
        fx.send(Msg::to_server(msg::RELEASE).na(1, &[LEASED]))
            .is_none()
    );
    fx.engine.disconnected(fx.now);
    assert!(fx.wait(2000).is_empty());
    assert_eq!(fx.discarded(Discard::NotOurs), 1);
    // A Release that ends no lease is dropped as well.
    let mut fx = Fixture::with("fe-b", network());
    assert!(
        fx.send(Msg::to_server(msg::RELEASE).na(1, &[LEASED]))
            .is_none()
    );
    assert!(fx.wait(2000).is_empty());
    assert_eq!(fx.discarded(Discard::NotOurs), 1);
}

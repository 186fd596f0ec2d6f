//! After an absence, a frontend catches up on its partner's updates before it assigns a client's first lease.

use super::fixed::{host, reserve};
use super::fixture::{ADDRESSES, LAN, SERVER_DUID, network, prefix, validated};
use super::message::{DUID, relayed};
use super::referrals::complete_referrals;
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_model::host::{Access, FixedBounds, Host, HostEvent, Reservation};
use leasehold_model::session::{StoreEvent, ToStore};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{IaKind, LogIndex, PoolId};
use std::time::Duration;

const OWN: &str = "2001:db8:1::1010";
const PARTNER_ADDR: &str = "2001:db8:1::1810";

fn request() -> Msg {
    Msg::request().na(1, &[OWN])
}

fn stall(fx: &mut Fixture, ms: u64) {
    fx.now = fx.now + Duration::from_millis(ms);
    fx.engine.on_wake(fx.now);
}

fn assert_gets_partner_lease(mut fx: Fixture) {
    fx.lease(PARTNER_ADDR, DUID, 1, LeaseState::Active);
    let replies = fx.commit();
    assert_eq!(
        (replies.len(), replies[0].na().one()),
        (1, prefix(PARTNER_ADDR))
    );
}

#[test]
fn request_queued_during_stall_gets_no_second_lease() {
    let mut fx = Fixture::new();
    stall(&mut fx, 2000);
    assert!(fx.send(request()).is_none());
    assert_gets_partner_lease(fx);
}

#[test]
fn no_second_lease_if_partner_answered_just_before_link_recovery() {
    let mut fx = Fixture::new();
    fx.report_liveness("fe-a", true, &[LAN], None);
    fx.commit();
    assert!(fx.send(request()).is_none());
    assert!(fx.liveness("fe-a", true).is_empty());
    assert_gets_partner_lease(fx);
}

#[test]
fn no_second_lease_if_partner_answered_just_before_frontend_recovery() {
    let mut fx = Fixture::new();
    fx.liveness("fe-a", false);
    fx.commit();
    assert!(fx.send(request()).is_none());
    assert!(fx.liveness("fe-a", true).is_empty());
    // The partner's commit may arrive after this frontend's, and after other events.
    assert!(fx.commit().is_empty() && fx.wait(40).is_empty());
    assert!(fx.report_liveness("fe-b", true, &[], Some(&[])).is_empty());
    fx.lease(PARTNER_ADDR, DUID, 1, LeaseState::Active);
    assert!(fx.wait(2000).is_empty());
    assert_eq!(
        fx.send(request())
            .expect("a Reply to the next copy")
            .na()
            .one(),
        prefix(PARTNER_ADDR)
    );
}

#[test]
fn request_during_failback_is_answered_if_no_binding_update_arrives() {
    let mut fx = Fixture::new();
    fx.report_liveness("fe-a", false, &[], None);
    fx.commit();
    fx.liveness("fe-a", true);
    assert!(fx.send(request()).is_none() && fx.commit().is_empty());
    assert_eq!(fx.wait(200)[0].na().one(), prefix(OWN));
}

#[test]
fn short_stall_or_known_client_needs_no_catch_up() {
    let mut fx = Fixture::new();
    stall(&mut fx, 600);
    assert_eq!(fx.send(request()).expect("a Reply").na().one(), prefix(OWN));
    stall(&mut fx, 2000);
    assert_eq!(
        fx.send(Msg::renew().na(1, &[OWN]))
            .expect("a Reply")
            .na()
            .one(),
        prefix(OWN)
    );
}

// Covers FO-904.
#[test]
fn unresponsive_store_delays_replies_by_300_ms_without_loss() {
    let mut fx = Fixture::with_hold_limit("fe-a", network(), 4096);
    stall(&mut fx, 2000);
    for client in 0..300_u16 {
        let duid = [DUID, &client.to_be_bytes()].concat();
        assert!(
            fx.send(
                Msg::bare(msg::REQUEST)
                    .client(&duid)
                    .server(SERVER_DUID)
                    .na(1, &[])
            )
            .is_none()
        );
    }
    assert!(fx.wait(299).is_empty());
    // Reply batches are bounded, so this takes several ticks.
    assert_eq!((fx.wait(1).len(), fx.wait(1).len()), (256, 44));
}

#[test]
fn clock_step_causes_failover_only_if_store_is_slow() {
    let stopped_serving = |fx: &Fixture| {
        fx.to_store
            .iter()
            .any(|m| matches!(m, ToStore::Heartbeat(h) if !h.serving))
    };
    let mut fx = Fixture::new();
    fx.engine.clock_jumped(fx.now, Duration::MAX);
    assert!(fx.send(request()).is_none());
    fx.wait(250);
    assert!(!stopped_serving(&fx));
    assert_eq!(fx.commit()[0].na().one(), prefix(OWN));
    fx.engine.clock_jumped(fx.now, Duration::MAX);
    fx.wait(300);
    assert!(stopped_serving(&fx));
}

#[test]
fn binding_update_received_during_stall_is_applied_first() {
    let mut fx = Fixture::new();
    assert!(
        fx.send(Msg::request().na(1, &[PARTNER_ADDR]).elapsed_ms(1500))
            .is_none()
    );
    stall(&mut fx, 1000);
    assert!(fx.wait(0).is_empty());
    assert_gets_partner_lease(fx);
}

#[test]
fn the_renewal_of_a_fixed_lease_does_not_wait() {
    let mut fx = Fixture::new();
    let host = host(DUID, &[OWN]);
    reserve(&mut fx, &host, &Access::Open);
    let reservation = Reservation {
        holder: None,
        prefix: prefix(OWN),
        host: Some(Host::try_from(&host).unwrap().key),
        access: Access::Open,
        confirmation: Default::default(),
        since: LogIndex(5),
        bounds: FixedBounds::from_wire(100_000, 4000),
        lease: Some(
            fx.lease_record(
                prefix(OWN),
                PoolId(0),
                IaKind::Na,
                DUID,
                1,
                LeaseState::Active,
            )
            .into(),
        ),
    };
    fx.event(StoreEvent::Host(HostEvent::Reservation(reservation.into())));
    fx.commit();
    stall(&mut fx, 2000);
    assert_eq!(
        fx.send(Msg::renew().na(1, &[OWN]))
            .expect("a Reply")
            .na()
            .one(),
        prefix(OWN)
    );
}

#[test]
fn nothing_is_offered_before_the_partner_can_know_that_this_frontend_is_back() {
    let mut fx = Fixture::new();
    stall(&mut fx, 2000);
    assert!(fx.send(Msg::solicit().na(1, &[OWN])).is_none());
    assert_eq!(fx.commit()[0].na().one(), prefix(OWN));
}

#[test]
fn retransmission_is_not_deferred_again() {
    let mut fx = Fixture::with("fe-b", network());
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    stall(&mut fx, 1000);
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert_eq!(fx.commit().len(), 1);
}

#[test]
fn held_message_is_answered_once_after_link_id_changes() {
    let mut fx = Fixture::new();
    stall(&mut fx, 2000);
    let request = Msg::request().na(1, &[PARTNER_ADDR]).elapsed_ms(1500);
    assert!(
        fx.send_relayed(&relayed("2001:db8:1::1", &[], request))
            .is_none()
    );

    let mut wire = network();
    wire.version = 2;
    wire.links[0].id = 7;
    wire.links[1].id = 8;
    fx.event(StoreEvent::Network(validated(wire)));
    let mut answers = fx.commit().len();
    assert_eq!(
        fx.engine.status(fx.now).held_messages,
        1,
        "awaiting a binding update"
    );

    for _ in 0..30 {
        answers += fx.wait(100).len() + complete_referrals(&mut fx).len();
    }
    assert_eq!((answers, fx.engine.status(fx.now).held_messages), (1, 0));
}

#[test]
fn catches_up_before_withdrawing_lease() {
    let mut fx = Fixture::new();
    let fixed = "2001:db8:1::90";
    fx.commit();
    fx.engine.disconnected(fx.now);
    assert!(fx.send(Msg::renew().na(1, &[fixed])).is_none());
    assert!(fx.resume().is_empty() && fx.liveness("fe-b", false).is_empty());

    reserve(&mut fx, &host(DUID, &[fixed]), &Access::Open);
    let replies = fx.commit();
    assert_eq!((replies.len(), replies[0].na().one()), (1, prefix(fixed)));
}

#[test]
fn disconnected_frontend_defers_first_transmission_if_data_may_be_stale() {
    let added = "2001:db8:77::1";
    let messages: [&dyn Fn() -> Msg; 4] = [
        &|| Msg::renew().na(1, &[OWN]).na(2, &[PARTNER_ADDR]),
        &|| {
            Msg::bare(msg::REBIND)
                .client(DUID)
                .na(1, &[OWN])
                .na(2, &[PARTNER_ADDR])
        },
        &|| Msg::bare(msg::CONFIRM).client(DUID).na(1, &[added]),
        &|| Msg::request().xid([7, 7, 7]).na(1, &[added]),
    ];
    // Some clients always send an Elapsed Time of 0.
    for ((number, message), elapsed) in messages
        .into_iter()
        .enumerate()
        .flat_map(|m| [(m, 1000), (m, 0)])
    {
        let mut fx = Fixture::new();
        fx.send(request()).expect("a Reply");
        fx.engine.disconnected(fx.now);
        assert!(
            fx.send(message()).is_none() && fx.wait(1000).is_empty(),
            "message {number}"
        );
        assert!(
            fx.send(if elapsed > 0 {
                message().elapsed_ms(elapsed)
            } else {
                message()
            })
            .is_some(),
            "message {number}, retransmitted"
        );
        assert!(
            fx.wait(2000).is_empty(),
            "message {number} is answered once"
        );
    }
}

#[test]
fn disconnected_frontend_defers_any_number_of_first_transmissions() {
    let mut fx = Fixture::new();
    fx.engine.disconnected(fx.now);
    for client in 0..17_000_u16 {
        let duid = [DUID, &client.to_be_bytes()].concat();
        assert!(
            fx.send(
                Msg::bare(msg::CONFIRM)
                    .client(&duid)
                    .na(1, &["2001:db8:77::1"])
            )
            .is_none(),
            "{client}"
        );
    }
    let confirm = || {
        Msg::bare(msg::CONFIRM)
            .client(DUID)
            .na(1, &["2001:db8:77::1"])
    };
    assert!(fx.send(confirm()).is_none() && fx.wait(1000).is_empty());
    assert!(
        fx.send(confirm()).is_some(),
        "the second copy of a client whose Elapsed Time stays 0"
    );
}

/// The partner served the client while disconnected from the store. This frontend reads its socket before it learns
/// of the disconnection.
#[test]
fn messages_queued_during_stall_are_deferred_to_disconnected_partner() {
    for (rapid_commit, loses_connection) in [(false, false), (true, false), (false, true)] {
        let mut wire = network();
        wire.links[0].rapid_commit = true;
        let mut fx = Fixture::with("fe-a", wire);
        fx.range(ADDRESSES, 8, Some("fe-b"), false);
        stall(&mut fx, 2000);
        let solicit = Msg::solicit().na(1, &[]);
        assert!(
            fx.send(if rapid_commit {
                solicit.opt(opt::RAPID_COMMIT, &[])
            } else {
                solicit
            })
            .is_none()
        );
        assert!(fx.send(Msg::request().na(1, &[PARTNER_ADDR])).is_none());
        let mut answers = Vec::new();
        if loses_connection {
            fx.engine.disconnected(fx.now);
            answers.extend(fx.resume());
        }
        answers.extend(fx.liveness("fe-b", false));
        answers.extend(fx.commit());
        answers.extend(fx.wait(2000));
        assert_eq!(answers.len(), 0, "{rapid_commit} {loses_connection}");
        fx.wait(5000);
        assert!(
            fx.send(Msg::request().na(1, &[PARTNER_ADDR]).elapsed_ms(7000))
                .is_some(),
            "the partner is dead"
        );
    }
}

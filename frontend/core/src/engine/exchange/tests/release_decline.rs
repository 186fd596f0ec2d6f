//! Release and Decline: SV-361, SV-362, SV-371.

use super::message::{DUID, OTHER_DUID};
use super::referrals::complete_referrals;
use super::{Fixture, Msg};
use crate::codec::IaKind;
use crate::codec::wire::{msg, status};
use leasehold_model::session::ToStore;
use leasehold_proto::lease::{LeaseState, UpdateKind};

fn release() -> Msg {
    Msg::to_server(msg::RELEASE)
}

fn decline() -> Msg {
    Msg::to_server(msg::DECLINE)
}

fn was_reported(fx: &Fixture, address: &str, kind: UpdateKind) -> bool {
    fx.to_store.iter().any(|message| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .any(|u| u.prefix.to_string() == address && u.kind == kind),
        _ => false,
    })
}

// Covers SV-361.
#[test]
fn release_gets_success_and_lists_only_unbound_ias() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    let reply = fx
        .send(
            release()
                .na(1, &[&leased])
                .na(2, &["2001:db8:1::1042"])
                .pd(3, &[]),
        )
        .expect("a Reply");
    assert_eq!(reply.status, Some(status::SUCCESS));
    let listed: Vec<_> = reply
        .ias
        .iter()
        .map(|ia| (ia.kind, ia.iaid, ia.status))
        .collect();
    assert_eq!(
        listed,
        [
            (IaKind::Na, 2, Some(status::NO_BINDING)),
            (IaKind::Pd, 3, Some(status::NO_BINDING))
        ]
    );
    assert!(
        reply
            .ias
            .iter()
            .all(|ia| ia.leases.is_empty() && ia.t1 == 0 && ia.t2 == 0)
    );
    assert!(was_reported(&fx, &leased, UpdateKind::Release));
}

// Covers SV-361.
#[test]
fn retransmitted_release_gets_same_answer() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let first = fx.send(release().na(1, &[&leased])).expect("a Reply");
    let again = fx.send(release().na(1, &[&leased])).expect("a Reply");
    assert_eq!((first.ias.len(), again.ias.len()), (0, 0));
}

// Covers SV-362.
#[test]
fn only_leases_of_that_client_and_ia_are_freed() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    fx.lease("2001:db8:1::1811", DUID, 2, LeaseState::Active);
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    let reply = fx
        .send(release().na(1, &["2001:db8:1::1810", "2001:db8:1::1811"]))
        .expect("a Reply");
    assert_eq!((reply.status, reply.ias.len()), (Some(status::SUCCESS), 0));
    for address in ["2001:db8:1::1810", "2001:db8:1::1811", &leased] {
        assert!(
            !was_reported(&fx, address, UpdateKind::Release),
            "{address}"
        );
    }
}

// Covers SV-371.
#[test]
fn declined_addresses_leave_the_binding_and_are_quarantined() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    let reply = fx
        .send(
            decline()
                .na(1, &[&leased])
                .na(2, &["2001:db8:1::1042"])
                .pd(3, &[]),
        )
        .expect("a Reply");
    assert_eq!(reply.status, Some(status::SUCCESS));
    let listed: Vec<_> = reply
        .ias
        .iter()
        .map(|ia| (ia.kind, ia.iaid, ia.status))
        .collect();
    assert_eq!(
        listed,
        [(IaKind::Na, 2, Some(status::NO_BINDING))],
        "an IA_PD in a Decline is ignored"
    );
    assert!(was_reported(&fx, &leased, UpdateKind::Decline));
    let next = fx
        .send(Msg::request().xid([7, 7, 7]).na(1, &[&leased]))
        .expect("a Reply");
    assert_ne!(next.na().one().to_string(), leased);
}

// Covers SV-363.
#[test]
fn client_gets_same_lease_after_release() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    fx.send(release().na(1, &[&leased])).expect("a Reply");
    fx.commit();
    fx.lease(&leased, DUID, 1, LeaseState::Free);
    let again = fx
        .send(Msg::solicit().xid([9, 9, 9]).na(1, &[]))
        .expect("an Advertise");
    assert_eq!(again.na().one().to_string(), leased);
}

#[test]
fn held_retransmission_of_a_request_does_not_undo_a_later_release() {
    const ADDRESS: &str = "2001:db8:1::1810";
    for releases in [false, true] {
        let mut fx = Fixture::with("fe-b", super::fixture::network());
        assert!(
            fx.send(Msg::request().elapsed_ms(1000).na(1, &[ADDRESS]))
                .is_none(),
            "it is held"
        );
        fx.wait(10);
        if releases {
            fx.send(Msg::to_server(msg::RELEASE).na(1, &[ADDRESS]));
        }
        assert!(fx.wait(300).is_empty());
        assert_eq!(complete_referrals(&mut fx).len(), usize::from(!releases));
    }
}

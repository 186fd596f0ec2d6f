//! Request: SV-311 to SV-315, SV-207 to SV-209.

use super::fixture::{network, prefix};
use super::message::OTHER_DUID;
use super::{Fixture, Msg};
use crate::codec::reply::ServerMessageKind;
use crate::codec::wire::{msg, status};
use leasehold_model::session::ToStore;
use leasehold_proto::lease::UpdateKind;

// Covers SV-311.
#[test]
fn off_link_ia_gets_not_on_link_while_others_are_served() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(
            Msg::request()
                .na(1, &["2001:db8:1::1042", "2001:db8:77::1"])
                .na(2, &[])
                .pd(3, &["2001:db8:77::/56"]),
        )
        .expect("a Reply");
    assert_eq!(reply.kind, ServerMessageKind::Reply);
    assert_eq!(reply.ias[0].status, Some(status::NOT_ON_LINK));
    assert_eq!(
        (reply.ias[0].leases.len(), reply.ias[0].t1, reply.ias[0].t2),
        (0, 0, 0)
    );
    reply.ias[1].one();
    assert_eq!(reply.pd().status, None, "an IA_PD never gets NotOnLink");
    reply.pd().one();
    assert_eq!(reply.status, None);
}

// Covers SV-313.
#[test]
fn update_is_queued_before_reply_is_sent() {
    let mut fx = Fixture::new();
    fx.to_store.clear();
    let reply = fx.send(Msg::request().na(1, &[])).expect("a Reply");
    let promised = fx.to_store.iter().any(|message| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .any(|update| update.prefix == reply.na().one() && update.kind == UpdateKind::Promise),
        _ => false,
    });
    assert!(promised);
}

// Covers SV-314.
#[test]
fn an_existing_binding_is_answered_with_refreshed_lifetimes() {
    let mut fx = Fixture::new();
    let first = fx.send(Msg::request().na(1, &[])).expect("a Reply");
    fx.commit();
    fx.wait(500_000);
    fx.commit();
    let again = fx
        .send(Msg::request().xid([9, 9, 9]).na(1, &["2001:db8:1::1077"]))
        .expect("a Reply");
    assert_eq!(again.na().leases, first.na().leases);
}

// Covers SV-315.
#[test]
fn a_taken_lease_is_replaced_by_another() {
    let mut fx = Fixture::new();
    let first = fx
        .send(Msg::request().na(1, &["2001:db8:1::1042"]))
        .expect("a Reply");
    assert_eq!(first.na().one(), prefix("2001:db8:1::1042"));
    let other = Msg::bare(msg::REQUEST)
        .client(OTHER_DUID)
        .server(super::fixture::SERVER_DUID);
    let second = fx
        .send(other.na(1, &["2001:db8:1::1042"]))
        .expect("a Reply");
    assert_ne!(second.na().one(), first.na().one());
    assert_eq!(second.na().status, None);
}

// Covers SV-207.
#[test]
fn timers_are_equal_over_all_ias() {
    let mut wire = network();
    wire.pools[1].preferred_lifetime_secs = 1000;
    let mut fx = Fixture::with("fe-a", wire);
    let reply = fx
        .send(Msg::request().na(1, &[]).pd(2, &[]))
        .expect("a Reply");
    assert_eq!((reply.na().t1, reply.na().t2), (500, 800));
    assert_eq!((reply.pd().t1, reply.pd().t2), (500, 800));
    assert_eq!(reply.na().leases[0].1, 3000);
}

// Covers SV-136.
#[test]
fn a_clients_own_lifetimes_and_timers_are_ignored() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(Msg::request().na(1, &["2001:db8:1::1042"]))
        .expect("a Reply");
    assert_eq!(
        reply.na().lifetimes_of("2001:db8:1::1042"),
        Some((3000, 4000))
    );
    assert_eq!((reply.na().t1, reply.na().t2), (1500, 2400));
}

// Covers FO-403, FO-407.
#[test]
fn a_short_mclt_bounds_both_lifetimes_of_the_first_lease() {
    let mut wire = network();
    wire.pools[0].mclt_secs = 600;
    let mut fx = Fixture::with("fe-a", wire);
    let reply = fx.send(Msg::request().na(1, &[])).expect("a Reply");
    let (address, preferred, valid) = reply.na().leases[0];
    assert!(valid <= 600 && preferred <= valid, "{preferred} {valid}");
    assert!(reply.na().t1 <= reply.na().t2 && reply.na().t2 <= preferred);
    fx.commit();
    fx.wait(300_000);
    fx.commit();
    let renewed = fx
        .send(Msg::renew().na(1, &[&address.to_string()]))
        .expect("a Reply");
    assert_eq!(
        renewed.na().leases[0],
        (address, 3000, 4000),
        "acknowledged: the full lifetime"
    );
}

// Covers SV-112.
#[test]
fn retransmission_gets_fresh_answer() {
    let mut fx = Fixture::new();
    let request = Msg::request().na(1, &[]).oro(&[23]);
    assert!(
        fx.send(request.clone())
            .expect("a Reply")
            .option(23)
            .is_some()
    );
    let mut wire = network();
    wire.version = 2;
    wire.options = None;
    fx.event(leasehold_model::session::StoreEvent::Network(
        super::fixture::validated(wire),
    ));
    let again = fx.send(request).expect("a Reply");
    again.na().one();
    assert!(again.option(23).is_none());
    assert_eq!(fx.engine.counters().replies, 2);
}

// Covers SEC-02.
#[test]
fn leases_per_client_are_limited() {
    let mut fx = Fixture::new();
    let mut request = Msg::request();
    for iaid in 1..=10 {
        request = request.na(iaid, &[]);
    }
    let reply = fx.send(request).expect("a Reply");
    let refused = reply
        .ias
        .iter()
        .filter(|ia| ia.status == Some(status::NO_ADDRS_AVAIL))
        .count();
    assert_eq!(refused, 2);
}

//! Solicit and Advertise: SV-301 to SV-305.

use super::fixture::{ADDRESSES, PREFIXES, pool, prefix};
use super::{Fixture, Msg};
use crate::codec::reply::ServerMessageKind;
use crate::codec::wire::status;
use crate::codec::{Discard, IaKind};
use leasehold_proto::v1;

fn rapid_network() -> v1::Network {
    let mut wire = super::fixture::network();
    wire.links[0].rapid_commit = true;
    wire
}

// Covers SV-301, SV-303.
#[test]
fn an_advertise_shows_what_a_request_gets() {
    let mut fx = Fixture::new();
    let offer = fx
        .send(Msg::solicit().na(1, &[]).pd(2, &[]))
        .expect("an Advertise");
    assert_eq!(offer.kind, ServerMessageKind::Advertise);
    let address = offer.na().one();
    let delegated = offer.pd().one();
    assert!(prefix("2001:db8:1::/64").contains(address) && delegated.len_bits() == 56);
    assert_eq!(offer.na().leases[0], (address, 3000, 4000));

    let request = Msg::request()
        .na(1, &[&address.to_string()])
        .pd(2, &[&delegated.to_string()]);
    let reply = fx.send(request).expect("a Reply");
    assert_eq!((reply.na().one(), reply.pd().one()), (address, delegated));
    assert_eq!(reply.na().leases[0], (address, 3000, 4000));
}

// Covers SV-303, SEC-03.
#[test]
fn an_advertise_records_nothing() {
    let mut fx = Fixture::new();
    fx.to_store.clear();
    let first = fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    let again = fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(first.na().one(), again.na().one());
    assert_eq!(fx.engine.status(fx.now).leases.known_leases, 0);
}

// Covers SV-302.
#[test]
fn rapid_commit_gets_a_reply_where_it_is_enabled() {
    let mut fx = Fixture::with("fe-a", rapid_network());
    let reply = fx
        .send(Msg::solicit().rapid_commit().na(1, &[]))
        .expect("a Reply");
    assert_eq!(reply.kind, ServerMessageKind::Reply);
    assert!(reply.rapid_commit);
    assert_eq!(fx.engine.status(fx.now).leases.known_leases, 1);
    let advertise = fx
        .send(Msg::solicit().na(1, &[]))
        .expect("an Advertise without option 14");
    assert_eq!(advertise.kind, ServerMessageKind::Advertise);
    assert!(!advertise.rapid_commit);
    assert_eq!(
        advertise.na().one(),
        reply.na().one(),
        "the lease it holds is the one that is offered"
    );
}

/// dhcpcd rejects NotOnLink in response to a Solicit, and retransmits that Solicit forever.
// Covers SV-302, SV-304.
#[test]
fn rapid_commit_ignores_off_link_hint() {
    let mut fx = Fixture::with("fe-a", rapid_network());
    let reply = fx
        .send(Msg::solicit().rapid_commit().na(1, &["2001:db8:77::5"]))
        .expect("a Reply");
    assert!(prefix("2001:db8:1::/64").contains(reply.na().one()));
}

// Covers SV-302.
#[test]
fn rapid_commit_gets_a_plain_advertise_where_it_is_not_enabled() {
    let mut fx = Fixture::new();
    let advertise = fx
        .send(Msg::solicit().rapid_commit().na(1, &[]))
        .expect("an Advertise");
    assert_eq!(advertise.kind, ServerMessageKind::Advertise);
    assert!(!advertise.rapid_commit);
}

// Covers SV-304.
#[test]
fn hints_are_honoured_or_skipped_and_never_echoed() {
    let mut fx = Fixture::new();
    let honoured = fx
        .send(Msg::solicit().na(1, &["2001:db8:1::1042"]))
        .expect("an Advertise");
    assert_eq!(honoured.na().one(), prefix("2001:db8:1::1042"));
    let partner_hint = Msg::solicit().xid([8, 8, 8]).na(1, &["2001:db8:1::1842"]);
    assert!(
        fx.send(partner_hint).is_none(),
        "the partner can offer that one"
    );
    for unusable in ["2001:db8:1::1c42", "2001:db8:1::1", "2001:db8:77::1", "::"] {
        let offer = fx
            .send(Msg::solicit().na(1, &[unusable]))
            .expect("never NotOnLink in an Advertise");
        assert_ne!(offer.na().one(), prefix(unusable));
        assert_eq!(offer.na().status, None);
    }
    let length_only = fx
        .send(Msg::solicit().pd(1, &["::/60"]))
        .expect("an Advertise");
    assert_eq!(
        length_only.pd().one().len_bits(),
        56,
        "PD-04: the longest available that is shorter"
    );
}

// Covers SV-305.
#[test]
fn refused_ia_carries_its_status_while_others_carry_leases() {
    let mut fx = Fixture::new();
    let mut wire = super::fixture::network();
    wire.pools.remove(1);
    wire.relationships[0].pools.remove(1);
    wire.version = 2;
    fx.event(leasehold_model::session::StoreEvent::Network(
        super::fixture::validated(wire),
    ));
    let offer = fx
        .send(Msg::solicit().na(1, &[]).pd(2, &[]))
        .expect("PD-12: IAs are independent");
    offer.na().one();
    assert_eq!(offer.pd().status, Some(status::NO_PREFIX_AVAIL));
    assert_eq!(
        (offer.pd().leases.len(), offer.pd().t1, offer.pd().t2),
        (0, 0, 0)
    );
    assert_eq!(offer.status, None);
}

/// An address pool with a single address.
fn tiny_network() -> v1::Network {
    let mut wire = super::fixture::network();
    wire.pools[0] = pool(
        "a1",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::1000", "2001:db8:1::1000"),
        128,
        0,
    );
    wire
}

#[test]
fn no_answer_without_ranges_until_store_reports_exhaustion() {
    let mut fx = Fixture::loading("fe-a", tiny_network());
    fx.load_done();
    assert!(fx.send_and_wait(Msg::solicit().na(1, &[])).is_none());
    assert_eq!(fx.discarded(Discard::RangesDry), 1);
    fx.pool_exhausted(ADDRESSES);
    let offer = fx.send(Msg::solicit().na(1, &[])).expect("a refusal");
    assert_eq!(offer.na().status, Some(status::NO_ADDRS_AVAIL));
}

#[test]
fn temporarily_unfilled_ia_shortens_t1() {
    let mut fx = Fixture::loading("fe-a", super::fixture::network());
    fx.load_done();
    fx.grant(PREFIXES, 0);
    let offer = fx.send_and_wait(Msg::solicit().elapsed_ms(3000).na(1, &[]).pd(1, &[]));
    let offer = offer.expect("a partial Advertise");
    offer.pd().one();
    assert_eq!(offer.na().status, Some(status::NO_ADDRS_AVAIL));
    // T1 is shortened so that the router soon retries for its address.
    let reply = fx
        .send_and_wait(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a partial Reply");
    let prefix = reply.pd().one().to_string();
    assert_eq!((reply.pd().t1, reply.pd().t2), (60, 2400));
    fx.grant(ADDRESSES, 0);
    let renewed = fx
        .send(Msg::renew().na(1, &[]).pd(1, &[&prefix]))
        .expect("a full Reply");
    renewed.na().one();
    assert_eq!((renewed.na().t1, renewed.pd().t1), (1500, 1500));
    // T1 is not shortened if the pool is exhausted.
    let mut fx = Fixture::loading("fe-a", tiny_network());
    fx.load_done();
    fx.grant(PREFIXES, 0);
    fx.pool_exhausted(ADDRESSES);
    assert_eq!(
        fx.send(Msg::request().na(1, &[]).pd(1, &[]))
            .expect("a prefix")
            .pd()
            .t1,
        1500
    );
}

// Covers SV-212.
#[test]
fn several_ias_are_offered_distinct_leases_even_in_a_small_pool() {
    let mut wire = super::fixture::network();
    wire.pools[0] = pool(
        "a1",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::1000", "2001:db8:1::1003"),
        128,
        2,
    );
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    fx.grant(ADDRESSES, 0);
    let offer = fx
        .send(Msg::solicit().na(1, &[]).na(2, &[]).na(3, &[]).na(4, &[]))
        .expect("an Advertise");
    let mut offered: Vec<_> = offer.ias.iter().map(super::IaView::one).collect();
    offered.sort();
    offered.dedup();
    assert_eq!(offered.len(), 4);
}

// Covers SV-211, SV-110.
#[test]
fn every_iaid_is_answered_once() {
    let mut fx = Fixture::new();
    let offer = fx
        .send(Msg::solicit().na(1, &[]).na(1, &[]).pd(1, &[]).na(9, &[]))
        .expect("an Advertise");
    let ids: Vec<_> = offer.ias.iter().map(|ia| (ia.kind, ia.iaid)).collect();
    assert_eq!(ids, [(IaKind::Na, 1), (IaKind::Pd, 1), (IaKind::Na, 9)]);
    assert_eq!(fx.engine.counters().repeated_iaids, 1);
}

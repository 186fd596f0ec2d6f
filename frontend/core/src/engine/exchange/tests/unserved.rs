//! The records of clients that got no lease.

use super::fixture::network;
use super::{Fixture, Msg, relayed};
use crate::codec::wire::{msg, opt};
use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::v1;

fn solicit_on_unknown_link(fx: &mut Fixture, port: &str, client: u32) {
    let duid = [&[0, 3, 0, 1, 2, 0][..], &client.to_be_bytes()].concat();
    let message = Msg::bare(msg::SOLICIT).client(&duid).na(1, &[]);
    let message = relayed(
        "2001:db8:99::1",
        &[(opt::INTERFACE_ID, port.as_bytes())],
        message,
    );
    assert!(fx.send_relayed(&message).is_none());
}

fn start_search(fx: &mut Fixture, text: &str) {
    fx.apply(FromStore::UnservedSearch(v1::UnservedSearch {
        text: text.to_owned(),
        limit: 10,
        ..Default::default()
    }));
}

fn report(fx: &mut Fixture) -> Option<v1::UnservedReport> {
    for _ in 0..100 {
        fx.drain();
    }
    fx.to_store.drain(..).find_map(|message| match message {
        ToStore::Unserved(report) => Some(report),
        _ => None,
    })
}

fn flooded() -> Fixture {
    let mut fx = Fixture::new();
    for client in 0..2100 {
        solicit_on_unknown_link(&mut fx, "port-10", client);
    }
    fx
}

#[test]
fn a_flood_on_one_port_does_not_hide_its_neighbour() {
    let mut fx = flooded();
    solicit_on_unknown_link(&mut fx, "port-1", 1);
    solicit_on_unknown_link(&mut fx, "port-1", 1);

    start_search(&mut fx, "port-1");
    let found = report(&mut fx).expect("a report");
    assert_eq!((found.clients.len(), found.more), (1, false));
    assert_eq!(found.clients[0].reason(), v1::UnservedReason::UnknownLink);
    assert_eq!(found.clients[0].attempts, 2);

    start_search(&mut fx, "port-10");
    let found = report(&mut fx).expect("a report");
    assert_eq!(
        (found.clients.len(), found.more, found.skipped),
        (10, true, true)
    );
}

#[test]
fn a_refused_address_does_not_hide_why_the_client_gets_no_other() {
    let reason = |fx: &mut Fixture| {
        start_search(fx, "lan");
        report(fx).expect("a report").clients[0].reason()
    };
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();

    fx.send_and_wait(Msg::request().na(1, &["2001:db8:99::5"]));
    assert_eq!(reason(&mut fx), v1::UnservedReason::NotOnLink);

    fx.send(Msg::solicit().xid([9; 3]).na(1, &[]));
    fx.wait(1000);
    assert_eq!(reason(&mut fx), v1::UnservedReason::NoFreeRange);
}

#[test]
fn a_leader_that_has_not_asked_gets_no_report() {
    let mut fx = flooded();
    start_search(&mut fx, "port-10");
    fx.engine.disconnected(fx.now);
    fx.engine.connected(fx.now);
    assert_eq!(report(&mut fx), None);
}

#[test]
fn a_client_that_never_gets_its_offers_is_found_until_it_sends_a_request() {
    let reasons = |fx: &mut Fixture| {
        start_search(fx, "lan");
        let found = report(fx).expect("a report").clients;
        Vec::from_iter(found.iter().map(v1::UnservedClient::reason))
    };
    let mut fx = Fixture::new();

    fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(reasons(&mut fx), []);

    fx.wait(1000);
    fx.send(Msg::solicit().elapsed_ms(1000).na(1, &[]))
        .expect("an Advertise");
    assert_eq!(reasons(&mut fx), [v1::UnservedReason::OfferNotTaken]);

    fx.send(Msg::request().na(1, &[])).expect("a Reply");
    assert_eq!(reasons(&mut fx), []);
}

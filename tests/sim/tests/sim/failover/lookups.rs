//! Lookups that are slow, or whose answers are outdated, although no frontend has failed.

use super::{BOTH, TIMEOUT, assert_renews, boot, router, secs, split_relationship};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use leasehold_store_core::lookups::{Removals, Resolution, Verdict};
use leasehold_store_core::machine::Command;

/// A link with a lookup, on which each frontend has its own relationship.
fn site() -> Pair {
    let mut wire = network(16, 16);
    wire.links[0].lookup = "crm".into();

    split_relationship(&mut wire);
    Pair::serving(wire, &BOTH)
}

fn accept(pair: &mut Pair, client: &Client) {
    let query = v1::HostQuery {
        link: "lan".into(),
        duid: client.duid.clone(),
        ..Default::default()
    };
    store_answer(pair, query, v1::Host::default());
}

pub(super) fn store_answer(pair: &mut Pair, query: v1::HostQuery, host: v1::Host) {
    let mut resolution = Resolution::new("crm", query);
    resolution.receive(
        &pair.machine,
        &mut Removals::default(),
        pair.machine.time(),
        Verdict::Accepted(Box::new(host)),
    );

    let change = resolution.change().expect("the answer is new");
    pair.command(Command::ChangeAnswers(change));
}

#[test]
fn a_retransmission_after_a_slow_lookup_is_answered_by_one_relationship() {
    let mut pair = site();
    let mut client = Client::with_both(1);
    accept(&mut pair, &client);
    pair.advance(secs(1));

    client.send_late(&mut pair, msg::SOLICIT, secs(3));
    pair.advance(secs(1));
    assert_eq!(pair.take_replies().len(), 1);
}

#[test]
fn a_slow_lookup_does_not_make_a_second_relationship_answer() {
    let mut pair = site();
    let mut client = Client::with_both(1);
    assert_eq!(client.exchange(&mut pair, msg::SOLICIT, secs(7) / 2), None);

    accept(&mut pair, &client);
    pair.advance(secs(3));
    let replies = pair.take_replies();
    assert_eq!(replies.len(), 1);

    // The other relationship still takes over after a real failure.
    pair.crash(&replies[0].by);
    assert!(client.exchange(&mut pair, msg::SOLICIT, TIMEOUT).is_some());
}

/// Sends a message that needs a lookup, to which the system responds with this prefix.
pub(super) fn look_up(pair: &mut Pair, client: &mut Client, kind: u8, prefix: Prefix) {
    pair.queries.clear();
    client.send(pair, kind);
    pair.advance(secs(1) / 10);

    let query = pair.queries.pop().expect("the client is looked up");
    let host = v1::Host {
        fixed: vec![prefix.into()],
        ..Default::default()
    };
    store_answer(pair, query, host);
    pair.advance(secs(3));
}

#[test]
fn a_renewal_replaces_the_answer_that_an_earlier_router_left_behind_a_redundant_relay() {
    let mut wire = network(0, 16);
    wire.links[0].lookup = "crm".into();
    wire.links[0].identify_by = "interface_id".into();
    let mut pair = Pair::serving(wire, &BOTH);
    let [outdated, current] =
        ["2001:db8:e00::/56", "2001:db8:f00::/56"].map(|text| text.parse().unwrap());

    let mut earlier = router(1, "p1");
    look_up(&mut pair, &mut earlier, msg::SOLICIT, outdated);

    let mut next = Client::with_prefix(2);
    next.duid = earlier.duid;
    next.relays = vec![Relay::new(2, "p1")];
    look_up(&mut pair, &mut next, msg::SOLICIT, current);
    assert_eq!(boot(&mut pair, &mut next), current);

    next.relays = earlier.relays;
    look_up(&mut pair, &mut next, msg::RENEW, current);
    assert_renews(&mut pair, &mut next);
    assert_eq!(pair.machine.answers_on("lan"), 1);
}

#[test]
fn a_prefix_follows_a_device_to_a_new_duid_but_waits_for_the_partner_before_it_goes_to_a_clone() {
    let mut wire = network(0, 16);
    wire.links[0].lookup = "crm".into();
    let mut pair = Pair::serving(wire, &BOTH);
    let prefix = "2001:db8:e00::/56".parse().unwrap();
    let device = |number, port| {
        let mut device = router(number, port);
        device.relays[0].mac = Some([2; 6]);
        device
    };

    let mut firmware = device(1, "p1");
    look_up(&mut pair, &mut firmware, msg::SOLICIT, prefix);
    assert_eq!(boot(&mut pair, &mut firmware), prefix);
    pair.cut("fe-b");
    pair.set_deaf("fe-b", true);
    pair.advance(secs(5));

    let mut system = device(2, "p1");
    look_up(&mut pair, &mut system, msg::SOLICIT, prefix);
    assert_eq!(boot(&mut pair, &mut system), prefix);

    // The partner still has the first answer when the provider moves the prefix.
    let names = pair
        .machine
        .hosts_after("")
        .map(|host| host.name.to_string());
    pair.command(Command::RemoveHosts(names.collect()));
    pair.idle(secs(700));
    let mut clone = device(3, "p2");
    look_up(&mut pair, &mut clone, msg::SOLICIT, prefix);
    assert_ne!(boot(&mut pair, &mut clone), prefix);
}

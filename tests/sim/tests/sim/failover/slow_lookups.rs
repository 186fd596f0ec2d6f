//! Clients that retransmit because their lookup is slow, although no frontend has failed.

use super::{BOTH, TIMEOUT, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, network};
use leasehold_store_core::lookups::{Resolution, Verdict};
use leasehold_store_core::machine::Command;

/// A link with a lookup, on which each frontend has its own relationship.
fn site() -> Pair {
    let mut wire = network(16, 16);
    wire.links[0].lookup = "crm".into();

    let first = &mut wire.relationships[0];
    let second = v1::Relationship {
        name: "second".into(),
        primary: std::mem::take(&mut first.secondary),
        pools: first.pools.split_off(1),
        ..first.clone()
    };
    wire.relationships.push(second);
    Pair::serving(wire, &BOTH)
}

fn accept(pair: &mut Pair, client: &Client) {
    let query = v1::HostQuery {
        link: "lan".into(),
        duid: client.duid.clone(),
        ..Default::default()
    };
    let mut resolution = Resolution::new("crm", query);
    resolution.receive(
        &pair.machine,
        pair.machine.time(),
        Verdict::Accepted(Box::default()),
    );

    let change = resolution.change().expect("the answer is new");
    pair.command(Command::ChangeAnswers(change));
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

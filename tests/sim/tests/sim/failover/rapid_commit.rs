//! Clients that know only Rapid Commit, such as the nodes of a Wi-SUN mesh. They extend a lease by soliciting again.

use super::{BOTH, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::types::Prefix;
use leasehold_sim::pair::{Client, Pair, network};

/// The lease of the first Reply. The node ignores Advertises.
fn solicit(pair: &mut Pair, number: u16) -> Option<Prefix> {
    let mut node = Client::new(number);
    node.rapid_commit = true;

    (0..4).find_map(|waited| {
        node.send_late(pair, msg::SOLICIT, secs(waited));
        pair.advance(secs(1));
        let replies = pair.take_replies();
        let mut responses = replies.iter().filter_map(|reply| Some(node.read(reply)?.0));
        responses.find(|response| response.is_reply)?.lease()
    })
}

#[test]
fn known_and_new_nodes_are_served_without_the_store_or_a_partner() {
    let faults: [fn(&mut Pair); 3] = [
        |pair| pair.set_store_up(false),
        |pair| pair.set_deaf("fe-a", true),
        |pair| pair.crash("fe-a"),
    ];
    for (at, fault) in faults.into_iter().enumerate() {
        let mut network = network(256, 0);
        network.links[0].rapid_commit = true;
        let mut pair = Pair::serving(network, &BOTH);
        let before = solicit(&mut pair, 1).unwrap();

        fault(&mut pair);
        pair.advance(secs(5));
        assert_eq!(solicit(&mut pair, 1), Some(before), "fault {at}");
        assert!(
            solicit(&mut pair, 2).is_some_and(|new| new != before),
            "fault {at}"
        );
    }
}

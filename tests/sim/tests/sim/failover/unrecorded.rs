//! Renewals of unrecorded leases while the store and all frontends are up. The frontend queries whichever party could
//! know the lease, and replies within milliseconds (R7, SV-334, SV-343).

use super::{BOTH, TIMEOUT, boot, frontend, secs};
use leasehold_frontend_core::codec::IaKind;
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::types::Prefix;
use leasehold_sim::pair::{Client, Pair, network};
use std::time::Duration;

/// Each message takes one step of 10 ms: to the store, to the owner, and back through the store.
const LATENCY_MAX: Duration = Duration::from_millis(100);

/// An address that was never leased, in a range of this frontend, or in a range without an owner.
fn unrecorded(pair: &Pair, owner: Option<&str>) -> Prefix {
    let pool = &pair.machine.network().expect("it is configured").pools[0];
    let owner_of = |range_index| {
        let mut ranges = pair.machine.ranges();
        let range =
            ranges.find(|view| view.range.pool == pool.id && view.range.index == range_index);
        range.and_then(|view| view.owner).map(|(_, name)| name)
    };
    let last = pool.geometry.range_index_of(pool.geometry.last_slot());
    let range_index = (0..=last)
        .rfind(|range_index| owner_of(*range_index) == owner.map(frontend))
        .expect("there is one");
    let (first, _) = pool
        .geometry
        .slots_of(range_index)
        .expect("a range of the pool");
    (first..)
        .map(|slot| pool.geometry.prefix_at(slot))
        .find(|p| pair.lease(*p).is_none())
        .expect("one is free")
}

/// A client that knows the server, and claims to have this address.
fn claimant(pair: &mut Pair, number: u16, claimed: Prefix) -> Client {
    let mut client = Client::new(number);
    client
        .exchange(pair, msg::SOLICIT, TIMEOUT)
        .expect("an Advertise");
    client.leases = vec![(IaKind::Na, claimed)];
    client
}

// Covers SV-334, R7.
#[test]
fn range_owner_assigns_the_address_through_either_partner() {
    let mut pair = Pair::serving(network(4096, 0), &BOTH);
    let mut number = 0;
    for owner in BOTH {
        for only in [None, Some("fe-a")] {
            for kind in [msg::RENEW, msg::REBIND] {
                number += 1;
                let claimed = unrecorded(&pair, Some(owner));
                let mut client = claimant(&mut pair, number, claimed);
                let reply = client
                    .exchange_at(&mut pair, only, kind, TIMEOUT)
                    .expect("a Reply");
                assert_eq!(
                    (reply.lease(), reply.leases.len()),
                    (Some(claimed), 1),
                    "of {owner}: {reply:?}"
                );
                assert!(
                    reply.latency <= LATENCY_MAX && reply.by == "fe-a",
                    "{reply:?}"
                );
                assert!(
                    pair.lease(claimed)
                        .is_some_and(|lease| lease.binding.duid.as_bytes() == client.duid)
                );
            }
        }
    }
}

// Covers SV-334, SV-344.
#[test]
fn client_keeps_an_address_in_an_unowned_range() {
    let mut pair = Pair::serving(network(4096, 0), &BOTH);
    for (number, kind) in [(1, msg::RENEW), (2, msg::REBIND)] {
        let claimed = unrecorded(&pair, None);
        let mut client = claimant(&mut pair, number, claimed);
        let reply = client.exchange(&mut pair, kind, TIMEOUT).expect("a Reply");
        assert!(
            reply.latency <= LATENCY_MAX && reply.leases.len() == 1,
            "{reply:?}"
        );
        assert_eq!(reply.lease(), Some(claimed));
    }
}

// Covers R7.
#[test]
fn standalone_frontend_also_queries_the_store() {
    let mut wire = network(4096, 0);
    wire.relationships[0].secondary.clear();
    let mut pair = Pair::serving(wire, &["fe-a"]);
    let claimed = unrecorded(&pair, None);
    let reply = claimant(&mut pair, 1, claimed)
        .exchange(&mut pair, msg::RENEW, TIMEOUT)
        .expect("a Reply");
    assert!(
        reply.latency <= LATENCY_MAX && reply.lease().is_some(),
        "{reply:?}"
    );
}

/// The store adopts the lease, so it is not withdrawn from the client.
// Covers R7, FO-209.
#[test]
fn client_keeps_its_lease_if_the_owner_fails_during_the_inquiry() {
    let mut pair = Pair::serving(network(4096, 0), &BOTH);
    let claimed = unrecorded(&pair, Some("fe-b"));
    let mut client = claimant(&mut pair, 1, claimed);
    pair.set_paused("fe-b", true);
    let reply = client
        .exchange(&mut pair, msg::RENEW, TIMEOUT)
        .expect("a Reply");
    assert_eq!(
        (reply.lease(), reply.leases.len()),
        (Some(claimed), 1),
        "{reply:?}"
    );
    assert!(reply.latency < Duration::from_secs(2), "{reply:?}");
}

/// The frontend cannot tell slow commits from a slow stream, on which a larger pool may be in transit.
#[test]
fn a_lease_outside_the_known_pools_is_not_withdrawn_while_the_store_is_overdue() {
    let mut pair = Pair::serving(network(16, 0), &BOTH);
    let outside = "2001:db8:1::2000".parse().unwrap();
    let mut client = claimant(&mut pair, 1, outside);
    pair.stall_commits(secs(10));
    boot(&mut pair, &mut Client::new(2));
    pair.advance(secs(5));

    assert_eq!(
        client.exchange_at(&mut pair, Some("fe-a"), msg::RENEW, secs(1)),
        None
    );

    pair.advance(secs(5));
    let reply = client.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert!(reply.leases.contains(&(outside, 0)), "{reply:?}");
}

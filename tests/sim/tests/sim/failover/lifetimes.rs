//! Lease lifetimes (FO-401 to FO-411).

use super::{BOTH, LONG, TIMEOUT, assert_renews, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_sim::pair::{Client, Pair, network};

// Covers FO-401, FO-404, FO-405.
#[test]
fn mclt_limits_only_the_first_lease_even_without_a_partner() {
    for partner_down in [false, true] {
        let mut pair = Pair::serving(network(64, 0), &BOTH);
        if partner_down {
            pair.crash("fe-b");
            pair.advance(secs(3));
        }
        let mut client = Client::new(1);
        let first = client.obtain(&mut pair, TIMEOUT).unwrap();
        assert_eq!(first.leases[0].1, 60, "MCLT: nothing is acknowledged yet");
        pair.advance(secs(30));
        let second = assert_renews(&mut pair, &mut client);
        assert_eq!(
            second.leases[0].1, 600,
            "the store acknowledged it, partner or no partner"
        );
    }
}

// Covers FO-407, FO-411.
#[test]
fn preferred_t1_and_t2_follow_the_granted_lifetime_in_offer_and_reply() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut client = Client::new(1);
    let offer = client.exchange(&mut pair, msg::SOLICIT, TIMEOUT).unwrap();
    assert_eq!(
        (offer.leases[0].1, offer.times),
        (60, (60, 30, 48)),
        "the offer promises no more than the Reply"
    );
    let first = client.exchange(&mut pair, msg::REQUEST, TIMEOUT).unwrap();
    assert_eq!((first.leases[0].1, first.times), (60, (60, 30, 48)));
    pair.advance(secs(30));
    assert_eq!(assert_renews(&mut pair, &mut client).times, (300, 150, 240));
}

// Covers FO-409, FO-904.
#[test]
fn disconnected_frontend_keeps_serving_with_shrinking_lifetimes() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut client = Client::new(1);
    client.obtain(&mut pair, TIMEOUT).unwrap();
    pair.advance(secs(30));
    assert_renews(&mut pair, &mut client);
    pair.advance(secs(5));
    pair.set_store_up(false);
    let mut last = u32::MAX;
    for _ in 0..5 {
        pair.advance(secs(50));
        let reply = client
            .exchange_at(&mut pair, Some("fe-a"), msg::RENEW, TIMEOUT)
            .unwrap();
        assert!(
            reply.leases[0].1 <= last,
            "it never grows while nothing is acknowledged"
        );
        last = reply.leases[0].1;
    }
    // New clients are served, too, with MCLT as lifetime.
    let mut new = Client::new(2);
    assert_eq!(
        new.obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
            .unwrap()
            .leases[0]
            .1,
        60
    );
}

// Covers FO-410.
#[test]
#[ignore = "suite: system"]
fn infinite_lifetime_is_assigned_once_acknowledged() {
    let mut wire = network(16, 0);
    wire.pools[0].valid_lifetime_secs = u32::MAX;
    wire.pools[0].preferred_lifetime_secs = u32::MAX;
    let mut pair = Pair::serving(wire, &BOTH);
    let mut client = Client::new(1);
    assert_eq!(client.obtain(&mut pair, TIMEOUT).unwrap().leases[0].1, 60);
    pair.advance(secs(20));
    let reply = assert_renews(&mut pair, &mut client);
    assert_eq!(
        (reply.leases[0].1, reply.times),
        (u32::MAX, (u32::MAX, u32::MAX, u32::MAX))
    );
    pair.advance(LONG);
    assert_eq!(
        pair.state(client.lease().unwrap()),
        Some(LeaseState::Active),
        "it never expires"
    );
}

//! Leases that a Reply withdraws, and routers that move to another link.

use super::{BOTH, TIMEOUT, assert_renews, boot, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use leasehold_store_core::machine::Command;

fn prefix(text: &str) -> Prefix {
    text.parse().expect("a prefix")
}

/// Adds the link `far`, with pools like those of `lan`.
fn two_links() -> v1::Network {
    let mut network = network(64, 16);
    network.links.push(v1::Link {
        name: "far".into(),
        prefixes: vec![prefix("2001:db8:2::/64").into()],
        ..Default::default()
    });

    for mut pool in network.pools.clone() {
        pool.name = format!("far-{}", pool.name);
        pool.link = "far".into();
        pool.first[5] += 1;
        pool.last[5] += 1;
        network.relationships[0].pools.push(pool.name.clone());
        network.pools.push(pool);
    }
    network
}

fn router_on_lan(pair: &mut Pair) -> Client {
    let mut router = Client::with_both(1);
    router.relays.push(Relay::new(1, "p1"));
    boot(pair, &mut router);
    router
}

fn put_host(pair: &mut Pair, client: &Client, fixed: Prefix) {
    let host = v1::Host {
        name: "erin".into(),
        duid: client.duid.clone(),
        fixed: vec![fixed.into()],
        ..Default::default()
    };
    pair.command(Command::PutHosts {
        hosts: vec![host],
        replace: true,
    });
    pair.advance(secs(1));
}

/// Moves a router to `far` in a store outage. Returns the leases that it has kept from `lan`.
fn move_in_outage(pair: &mut Pair, router: &mut Client, kind: u8) -> Vec<Prefix> {
    let old = router.leases.clone();
    pair.set_store_up(false);
    pair.advance(secs(10));

    router.relays[0].segment = 2;
    router.exchange(pair, kind, TIMEOUT).expect("a Reply");

    let (kept, new): (Vec<_>, Vec<_>) = router.leases.iter().partition(|lease| old.contains(lease));
    assert_eq!(new.len(), 2, "{new:?}");
    kept.into_iter().map(|&(_, prefix)| prefix).collect()
}

// Covers SV-332.
#[test]
fn a_router_that_moves_in_a_store_outage_is_renumbered() {
    for kind in [msg::RENEW, msg::REBIND] {
        let mut pair = Pair::serving(two_links(), &BOTH);
        let mut router = router_on_lan(&mut pair);

        assert_eq!(move_in_outage(&mut pair, &mut router, kind), []);
    }
}

// Covers SV-344.
#[test]
fn a_router_that_moves_to_another_relationship_in_a_store_outage_gets_new_leases() {
    let mut network = two_links();
    let first = &mut network.relationships[0];
    let second = v1::Relationship {
        name: "second".into(),
        primary: std::mem::take(&mut first.secondary),
        pools: first.pools.split_off(2),
        ..first.clone()
    };
    network.relationships.push(second);
    let mut pair = Pair::serving(network, &BOTH);
    let mut router = router_on_lan(&mut pair);

    // The frontend has no record of the old leases, and their pools may have moved to this link.
    assert_eq!(move_in_outage(&mut pair, &mut router, msg::REBIND).len(), 2);

    pair.set_store_up(true);
    pair.advance(secs(3));
    router.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert_eq!(router.leases.len(), 2);
}

// Covers SV-344.
#[test]
fn a_router_that_leaves_its_reserved_address_in_a_store_outage_gets_another() {
    let reserved = prefix("2001:db8:1::9/128");
    let mut pair = Pair::serving(two_links(), &BOTH);
    put_host(&mut pair, &Client::new(1), reserved);
    let mut router = router_on_lan(&mut pair);

    assert_eq!(
        move_in_outage(&mut pair, &mut router, msg::REBIND),
        [reserved]
    );
}

// Covers R9.
#[test]
fn a_withdrawn_lease_ends_when_its_client_renews_without_it() {
    let mut pair = Pair::serving(network(0, 16), &BOTH);
    let mut router = Client::with_prefix(1);
    let old = boot(&mut pair, &mut router);
    put_host(&mut pair, &Client::new(2), old);

    let reply = router.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert!(reply.leases.contains(&(old, 0)));
    pair.advance(secs(20));
    assert_eq!(pair.state(old), Some(LeaseState::Active));

    assert_renews(&mut pair, &mut router);
    pair.advance(secs(1));
    assert_ne!(pair.state(old), Some(LeaseState::Active));
}

// Covers R2.
#[test]
fn a_copy_of_a_router_on_another_link_does_not_end_its_leases() {
    let mut pair = Pair::serving(two_links(), &BOTH);
    let original = router_on_lan(&mut pair);

    // These are exactly the messages of a router that has moved.
    let mut copy = original.clone();
    copy.relays[0].segment = 2;
    let reply = copy.exchange(&mut pair, msg::REBIND, TIMEOUT).unwrap();
    pair.advance(secs(20));
    assert_renews(&mut pair, &mut copy);
    pair.advance(secs(1));

    for (_, lease) in original.leases {
        assert!(reply.leases.contains(&(lease, 0)));
        assert_eq!(pair.state(lease), Some(LeaseState::Active));
    }
}

//! Service continuity through crashes, partitions, and both together (FO-101 to FO-214).

use super::{BOTH, TIMEOUT, assert_renews, bound_clients, frontend, secs};
use leasehold_frontend_core::codec::wire::{msg, status};
use leasehold_model::network::Network;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, network};
use leasehold_store_core::machine::RangeStatus;

// Covers FO-101, FO-901.
#[test]
fn only_the_two_partners_know_and_serve_a_lease() {
    let mut wire = network(64, 0);
    wire.pools.push(v1::Pool {
        name: "more".into(),
        ..wire.pools[0].clone()
    });
    wire.pools[1].first = (u128::from_be_bytes(wire.pools[0].last.clone().try_into().unwrap()) + 1)
        .to_be_bytes()
        .to_vec();
    wire.pools[1].last = (u128::from_be_bytes(wire.pools[0].last.clone().try_into().unwrap()) + 64)
        .to_be_bytes()
        .to_vec();
    wire.relationships.push(v1::Relationship {
        name: "cd".into(),
        primary: "fe-c".into(),
        pools: vec!["more".into()],
        ..wire.relationships[0].clone()
    });
    wire.relationships[1].secondary = String::new();
    let mut pair = Pair::serving(wire, &["fe-a", "fe-b", "fe-c"]);
    let mut clients = bound_clients(&mut pair, 8);
    for client in &mut clients {
        let reply = client
            .exchange(&mut pair, msg::RENEW, TIMEOUT)
            .expect("its own server answers");
        let pool = pair.machine.lease(client.lease().unwrap()).unwrap().pool;
        let in_c_pool = pair.machine.pool(pool).unwrap().name == "more";
        assert_eq!(
            reply.by == "fe-c",
            in_c_pool,
            "each logical server answers for its own pools only"
        );
    }
    pair.advance(secs(1));
    for name in ["fe-a", "fe-b"] {
        let known = pair.engine(name).status(pair.now()).leases.known_leases;
        let ab_clients = clients.iter().filter(|c| {
            let pool = pair.machine.lease(c.lease().unwrap()).unwrap().pool;
            pair.machine.pool(pool).unwrap().name == "na"
        });
        assert_eq!(
            known,
            ab_clients.count() as u64,
            "{name} knows the leases of its relationship and no others"
        );
    }
}

// Covers FO-102.
#[test]
fn a_pool_in_two_relationships_and_overlapping_pools_are_refused() {
    let mut twice = network(16, 0);
    twice.relationships.push(v1::Relationship {
        name: "other".into(),
        primary: "fe-c".into(),
        secondary: String::new(),
        ..twice.relationships[0].clone()
    });
    let errors = Network::from_wire(&twice).unwrap_err();
    assert!(
        errors
            .iter()
            .any(|e| e.to_string().contains("already in another relationship")),
        "{errors:?}"
    );
    let mut overlap = network(16, 0);
    overlap.pools.push(v1::Pool {
        name: "same".into(),
        ..overlap.pools[0].clone()
    });
    overlap.relationships.push(v1::Relationship {
        name: "other".into(),
        primary: "fe-c".into(),
        pools: vec!["same".into()],
        ..twice.relationships[0].clone()
    });
    let errors = Network::from_wire(&overlap).unwrap_err();
    assert!(
        errors
            .iter()
            .any(|e| e.to_string().contains("overlaps pool")),
        "{errors:?}"
    );
}

// Covers FO-103, FO-203.
#[test]
fn relationships_with_a_shared_standby_are_independent() {
    let mut wire = network(16, 0);
    let first = u128::from_be_bytes(wire.pools[0].last.clone().try_into().unwrap()) + 1;
    wire.pools.push(v1::Pool {
        name: "second".into(),
        first: first.to_be_bytes().to_vec(),
        last: (first + 15).to_be_bytes().to_vec(),
        ..wire.pools[0].clone()
    });
    wire.relationships[0].secondary = "fe-s".into();
    wire.relationships.push(v1::Relationship {
        name: "bs".into(),
        primary: "fe-b".into(),
        pools: vec!["second".into()],
        ..wire.relationships[0].clone()
    });
    let mut pair = Pair::serving(wire, &["fe-a", "fe-b", "fe-s"]);
    let mut clients = bound_clients(&mut pair, 8);
    pair.crash("fe-a");
    pair.advance(secs(2));
    for client in &mut clients {
        let reply = assert_renews(&mut pair, client);
        let pool = pair.machine.lease(client.lease().unwrap()).unwrap().pool;
        let expected = if pair.machine.pool(pool).unwrap().name == "second" {
            "fe-b"
        } else {
            "fe-s"
        };
        assert_eq!(reply.by, expected, "losing fe-a changes nothing for fe-b");
    }
}

// Covers FO-104, FO-107, FO-112.
#[test]
fn surviving_partner_serves_all_clients() {
    for crashed in BOTH {
        let mut wire = network(128, 0);
        wire.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
        let mut pair = Pair::serving(wire, &BOTH);
        let mut clients = bound_clients(&mut pair, 24);
        pair.crash(crashed);
        for client in &mut clients {
            let reply = assert_renews(&mut pair, client);
            assert_ne!(reply.by, crashed);
            assert_eq!(reply.sent, 1, "without a retransmission: {reply:?}");
        }
        let mut new = Client::new(900);
        let reply = new.obtain(&mut pair, TIMEOUT).expect("new clients too");
        assert_ne!(reply.by, crashed);
    }
}

// Covers FO-105.
#[test]
fn delegated_prefixes_survive_like_addresses() {
    let mut pair = Pair::serving(network(64, 64), &BOTH);
    let mut clients: Vec<Client> = (1..=8).map(Client::with_both).collect();
    for client in &mut clients {
        client
            .obtain(&mut pair, TIMEOUT)
            .expect("the pool has free addresses");
        assert_eq!(client.leases.len(), 2);
    }
    pair.crash("fe-a");
    for client in &mut clients {
        let before = client.leases.clone();
        let reply = client
            .exchange(&mut pair, msg::RENEW, TIMEOUT)
            .expect("the partner answers");
        assert!(
            before
                .iter()
                .all(|l| reply.leases.iter().any(|s| s.0 == l.1 && s.1 > 0)),
            "{reply:?}"
        );
    }
}

// Covers FO-108, FO-202, FO-208.
#[test]
fn state_converges_after_both_served_in_a_partition() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut old = bound_clients(&mut pair, 4);
    // Both frontends obtain ranges first, since they cannot request any while disconnected.
    for (number, side) in [(50, "fe-a"), (51, "fe-b")] {
        Client::new(number)
            .obtain_at(&mut pair, Some(side), TIMEOUT)
            .expect("both serve");
    }
    pair.advance(secs(3));

    pair.cut("fe-a");
    pair.cut("fe-b");
    // Meanwhile each side gets a new client, and both sides renew leases.
    let mut left = Client::new(100);
    let mut right = Client::new(200);
    let l = left
        .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
        .expect("fe-a keeps serving");
    let r = right
        .obtain_at(&mut pair, Some("fe-b"), TIMEOUT)
        .expect("fe-b keeps serving");
    assert_ne!(l.lease(), r.lease());
    for (n, client) in old.iter_mut().enumerate() {
        let side = BOTH[n % 2];
        let reply = client
            .exchange_at(&mut pair, Some(side), msg::RENEW, TIMEOUT)
            .expect("known leases are renewed");
        assert_eq!(reply.by, side);
    }

    pair.heal("fe-a");
    pair.heal("fe-b");
    pair.advance(secs(5));
    for client in old.iter().chain([&left, &right]) {
        let prefix = client.lease().unwrap();
        let lease = pair.lease(prefix).expect("eventually reported");
        assert_eq!(
            (lease.state, lease.binding.duid.as_bytes()),
            (LeaseState::Active, &client.duid[..])
        );
    }
    assert_eq!(pair.machine.conflicts().count(), 0);

    for client in old.iter_mut().chain([&mut left, &mut right]) {
        assert_renews(&mut pair, client);
    }
}

// Covers FO-201.
#[test]
fn hot_standby_is_silent_until_the_primary_fails() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut clients = bound_clients(&mut pair, 6);
    for client in &mut clients {
        assert_eq!(assert_renews(&mut pair, client).by, "fe-a");
    }
    pair.crash("fe-a");
    for client in &mut clients {
        assert_eq!(assert_renews(&mut pair, client).by, "fe-b");
    }
    assert_eq!(
        Client::new(77)
            .obtain(&mut pair, TIMEOUT)
            .expect("a new one")
            .by,
        "fe-b"
    );
}

// Covers FO-204, FO-213.
#[test]
fn a_standalone_frontend_serves_without_a_partner() {
    let mut wire = network(16, 0);
    wire.relationships[0].secondary = String::new();
    let mut pair = Pair::serving(wire, &["fe-a"]);
    let mut client = Client::new(1);
    client.obtain(&mut pair, TIMEOUT).expect("it serves alone");
    assert_renews(&mut pair, &mut client);
}

// Covers FO-205.
#[test]
fn client_keeps_its_address_through_crashes_and_partitions() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut client = Client::new(1);
    let address = client.obtain(&mut pair, TIMEOUT).unwrap().lease();
    for _ in 0..3 {
        pair.crash("fe-a");
        assert_renews(&mut pair, &mut client);
        pair.start("fe-a");
        pair.advance(secs(5));
        assert_renews(&mut pair, &mut client);
        pair.cut("fe-a");
        assert_renews(&mut pair, &mut client);
        pair.cut("fe-b");
        assert_renews(&mut pair, &mut client);
        pair.heal("fe-a");
        pair.heal("fe-b");
        pair.advance(secs(20));
        assert_renews(&mut pair, &mut client);
    }
    assert_eq!(client.lease(), address);
}

// Covers FO-207, R6.
#[test]
fn a_returning_frontend_serves_from_new_ranges_once_it_has_loaded() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    bound_clients(&mut pair, 2);
    let before: Vec<_> = pair
        .machine
        .ranges()
        .filter(|r| r.status == RangeStatus::Granted)
        .collect();
    pair.crash("fe-a");
    pair.start("fe-a");
    pair.advance(secs(3));
    let mut client = Client::new(50);
    let reply = client.obtain(&mut pair, TIMEOUT).expect("it serves");
    assert_eq!(reply.by, "fe-a");
    let range = pair
        .machine
        .pool(pair.lease(reply.lease().unwrap()).unwrap().pool)
        .unwrap()
        .range_of(reply.lease().unwrap());
    let old: Vec<_> = before
        .iter()
        .filter(|r| r.owner.as_ref().is_some_and(|o| o.1 == frontend("fe-a")))
        .map(|r| r.range)
        .collect();
    assert!(
        range.is_some_and(|r| !old.contains(&r)),
        "not from the ranges of its old session"
    );
}

// Covers FO-209, R7.
#[test]
fn lease_assigned_just_before_a_crash_is_adopted() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    bound_clients(&mut pair, 1);
    // The client gets its Reply, but the lease never reaches the store.
    pair.cut("fe-a");
    let mut client = Client::new(2);
    let address = client
        .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
        .expect("it keeps serving")
        .lease()
        .unwrap();
    assert!(pair.lease(address).is_none());
    pair.crash("fe-a");
    pair.advance(secs(2));
    let reply = client
        .exchange(&mut pair, msg::RENEW, TIMEOUT)
        .expect("the partner adopts it");
    assert_eq!((reply.by.as_str(), reply.lease()), ("fe-b", Some(address)));
    assert_eq!(pair.state(address), Some(LeaseState::Active));
}

// Covers FO-211.
#[test]
fn only_one_side_of_a_partition_assigns_the_last_address() {
    for owner in 0..2 {
        let mut pair = Pair::serving(network(1, 0), &BOTH);
        let near = BOTH[owner];
        let far = BOTH[1 - owner];

        // The range moves to the frontend that has a client for it.
        let mut first = Client::new(1);
        first
            .obtain_at(&mut pair, Some(near), TIMEOUT)
            .expect("it is handed over");
        first
            .exchange_at(&mut pair, Some(near), msg::RELEASE, TIMEOUT)
            .expect("released");
        pair.advance(secs(5));

        pair.cut(near);
        let mut one = Client::new(2);
        let mut two = Client::new(3);
        let got_near = one.obtain_at(&mut pair, Some(near), secs(20));
        let got_far = two.obtain_at(&mut pair, Some(far), secs(20));
        assert!(
            got_near.is_none() || got_far.is_none(),
            "{got_near:?} and {got_far:?}"
        );
        assert!(got_near.is_some(), "the range owner assigns it");

        let refused = two
            .exchange_at(&mut pair, Some(far), msg::SOLICIT, secs(10))
            .expect("the store reports exhaustion");
        assert_eq!(refused.statuses, [status::NO_ADDRS_AVAIL]);
    }
}

// Covers FO-115.
#[test]
fn partners_can_use_every_prefix_of_a_pool() {
    let mut pair = Pair::serving(network(0, 16), &BOTH);
    let mut assigned = Vec::new();
    for number in 0..16 {
        let mut client = Client::with_prefix(number + 1);
        let side = BOTH[usize::from(number) % 2];
        let reply = client.obtain_at(&mut pair, Some(side), TIMEOUT);
        assigned.push(
            reply
                .unwrap_or_else(|| panic!("prefix {number} at {side}"))
                .lease()
                .unwrap(),
        );
    }
    assigned.sort_unstable();
    assigned.dedup();
    assert_eq!(assigned.len(), 16);
    let none = Client::with_prefix(99)
        .exchange(&mut pair, msg::SOLICIT, TIMEOUT)
        .expect("exhaustion is reported");
    assert_eq!(none.statuses, [status::NO_PREFIX_AVAIL]);
}

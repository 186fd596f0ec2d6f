//! `[auto]` sharding, rebalancing and draining, and frontends in several relationships.

use super::fixture::{Fixture, address, bits, network};
use crate::machine::{Command, NetworkRefusal, Outcome};
use leasehold_model::session::StoreEvent;
use leasehold_proto::types::{Epoch, PoolId};
use leasehold_proto::v1;
use std::collections::BTreeSet;

fn auto_network(frontends: &[&str]) -> v1::Network {
    let mut network = network();
    network.relationships.clear();
    network.auto = Some(v1::Auto {
        frontends: frontends.iter().map(|f| (*f).to_owned()).collect(),
        shards: 4,
        ..Default::default()
    });
    network
}

fn partners(fx: &Fixture) -> Vec<(String, BTreeSet<String>)> {
    let network = fx.machine.network().unwrap();
    let members = |r: &leasehold_model::network::Relationship| {
        std::iter::once(&r.primary)
            .chain(&r.secondary)
            .map(ToString::to_string)
            .collect()
    };
    network
        .relationships
        .iter()
        .map(|r| (r.name.clone(), members(r)))
        .collect()
}

fn rebalance(fx: &mut Fixture) -> bool {
    let needed = fx.machine.needs_rebalance();
    let applied = fx.apply(vec![Command::Rebalance]);
    assert_eq!(
        matches!(applied.outcomes[..], [Outcome::Rebalanced(Some(_))]),
        needed
    );
    needed
}

/// Acknowledges and rebalances until stable, asserting that each step keeps one partner of every relationship.
/// Returns the number of steps.
fn settle(fx: &mut Fixture, sessions: &[Epoch]) -> usize {
    for steps in 0..8 {
        for session in sessions {
            fx.acknowledge(*session);
        }
        let before = partners(fx);
        if !rebalance(fx) {
            return steps;
        }
        for ((name, old), (_, new)) in before.iter().zip(&partners(fx)) {
            assert!(
                new.difference(old).count() <= 1,
                "{name}: {old:?} -> {new:?}"
            );
            assert!(
                new.intersection(old).count() >= 1,
                "{name}: {old:?} -> {new:?}"
            );
        }
    }
    panic!("rebalancing did not converge: {:?}", partners(fx))
}

// Covers FO-101.
#[test]
fn unassigned_pools_are_sharded_across_partner_pairs() {
    let mut fx = Fixture::new();
    fx.configure(&auto_network(&["a", "b", "c"]));
    let network = fx.machine.network().unwrap();
    assert!(network.auto.is_none(), "frontends get the expanded network");
    assert_eq!(
        network
            .pools
            .iter()
            .map(|p| p.name.as_str())
            .collect::<Vec<_>>(),
        ["pool#0", "pool#1", "pool#2", "pool#3"]
    );
    assert!(network.pools.iter().all(|p| p.geometry.last_slot() == 3));
    assert!(
        network
            .relationships
            .iter()
            .all(|r| r.secondary.is_some() && r.pools.len() == 1)
    );
    let duids: BTreeSet<_> = network
        .relationships
        .iter()
        .map(|r| r.server_duid.to_string())
        .collect();
    assert_eq!(duids.len(), 4, "each is its own server");
}

// Covers FO-102.
#[test]
fn pools_of_explicit_relationships_are_not_sharded() {
    let mut fx = Fixture::new();
    let mut mixed = auto_network(&["a", "b"]);
    let mut own = mixed.pools[0].clone();
    own.name = "own".into();
    own.first = bits("2001:db8:1::80").to_be_bytes().to_vec();
    own.last = bits("2001:db8:1::8f").to_be_bytes().to_vec();
    mixed.pools.push(own);
    mixed.relationships.push(v1::Relationship {
        pools: vec!["own".into()],
        ..network().relationships[0].clone()
    });
    fx.configure(&mixed);
    let names: Vec<_> = fx
        .machine
        .network()
        .unwrap()
        .pools
        .iter()
        .map(|p| p.name.clone())
        .collect();
    assert_eq!(names.iter().filter(|n| n.starts_with("own")).count(), 1);
    // Invalid: a pool in two relationships, an explicit use of a shard, a reserved name, and overlapping pools.
    let version = fx.machine.network().unwrap().version;
    let mut twice = mixed.clone();
    twice.relationships.push(v1::Relationship {
        name: "more".into(),
        ..twice.relationships[0].clone()
    });
    let mut stolen = mixed.clone();
    stolen.relationships[0].pools = vec!["pool#1".into()];
    let mut named = mixed.clone();
    named.relationships[0].name = "auto-1".into();
    let mut overlapping = mixed;
    overlapping.pools[1].first = bits("2001:db8:1::1f").to_be_bytes().to_vec();
    for bad in [twice, stolen, named, overlapping] {
        let applied = fx.configure(&bad);
        assert!(
            matches!(
                applied.outcomes[..],
                [Outcome::NetworkRefused(NetworkRefusal::Invalid(_))]
            ),
            "{bad:?}"
        );
    }
    assert_eq!(fx.machine.network().unwrap().version, version);
}

#[test]
fn written_network_round_trips_without_rebalancing() {
    let mut fx = Fixture::new();
    fx.configure(&auto_network(&["a", "b", "c"]));
    let written = fx.machine.active_network().unwrap().to_written();
    assert_eq!(written.auto.as_ref().unwrap().frontends, ["a", "b", "c"]);
    assert_eq!(written.pools.len(), 1);

    let before = partners(&fx);
    let ids = fx.machine.network().unwrap().pools.clone();
    fx.configure(&written);
    assert_eq!(partners(&fx), before);
    assert_eq!(fx.machine.network().unwrap().pools, ids);

    let again = fx.machine.active_network().unwrap().to_written();
    assert_eq!(
        v1::Network {
            version: written.version,
            ..again
        },
        written
    );
}

// Covers FO-606.
#[test]
fn a_frontend_is_added_and_drained_without_moving_a_pool_or_a_lease() {
    let mut fx = Fixture::new();
    fx.configure(&auto_network(&["a", "b"]));
    let sessions: Vec<Epoch> = ["a", "b", "c"].iter().map(|name| fx.open(name)).collect();
    let (pools, duids) = {
        let network = fx.machine.network().unwrap();
        (
            network.pools.clone(),
            network
                .relationships
                .iter()
                .map(|r| r.server_duid.clone())
                .collect::<Vec<_>>(),
        )
    };
    // A lease with the first logical server, from its primary.
    let first = fx.machine.network().unwrap().relationships[0].clone();
    let owner = if first.primary.as_str() == "a" {
        sessions[0]
    } else {
        sessions[1]
    };
    let pool = first.pools[0];
    assert!(
        fx.request(owner, pool, 1)
            .iter()
            .any(|(_, e)| matches!(e, StoreEvent::Range(_)))
    );
    let promise = |fx: &mut Fixture, epoch: Epoch| {
        let mut update = fx.update(
            leasehold_proto::lease::UpdateKind::Promise,
            address(0x10),
            1,
        );
        update.pool = pool;
        fx.report(epoch, update)
    };
    promise(&mut fx, owner).unwrap();
    settle(&mut fx, &sessions);
    // A third frontend: it gets its share, one partner at a time.
    fx.configure(&auto_network(&["a", "b", "c"]));
    assert!(settle(&mut fx, &sessions) <= 4);
    let shares = |fx: &Fixture, name: &str| {
        let network = fx.machine.network().unwrap();
        network
            .relationships
            .iter()
            .filter(|r| r.primary.as_str() == name)
            .count()
    };
    assert!(
        ["a", "b", "c"]
            .iter()
            .all(|name| (1..=2).contains(&shares(&fx, name)))
    );
    // One frontend is drained. In the end it is a partner of no server.
    fx.apply(vec![Command::Drain {
        frontend: super::fixture::frontend("a"),
        on: true,
    }]);
    settle(&mut fx, &sessions);
    assert!(
        partners(&fx).iter().all(|(_, p)| !p.contains("a")),
        "{:?}",
        partners(&fx)
    );
    // Pools, servers and the lease stayed; its partner now renews it.
    let network = fx.machine.network().unwrap();
    assert_eq!(network.pools, pools);
    assert_eq!(
        network
            .relationships
            .iter()
            .map(|r| r.server_duid.clone())
            .collect::<Vec<_>>(),
        duids
    );
    promise(&mut fx, sessions[1]).unwrap();
    promise(&mut fx, sessions[2]).unwrap();
    // It serves again.
    fx.apply(vec![Command::Drain {
        frontend: super::fixture::frontend("a"),
        on: false,
    }]);
    settle(&mut fx, &sessions);
    assert!(shares(&fx, "a") >= 1);
}

#[test]
fn last_ready_partner_is_not_removed() {
    let mut fx = Fixture::new();
    fx.configure(&auto_network(&["a", "b"]));
    let a = fx.open("a");
    fx.acknowledge(a);
    // `b` is down; `a` is to be drained, and `c` and `d` take over, but know nothing yet.
    fx.configure(&auto_network(&["a", "b", "c", "d"]));
    fx.apply(vec![Command::Drain {
        frontend: super::fixture::frontend("a"),
        on: true,
    }]);
    for _ in 0..4 {
        rebalance(&mut fx);
        assert!(
            partners(&fx).iter().all(|(_, p)| p.contains("a")),
            "{:?}",
            partners(&fx)
        );
    }
    let sessions = [a, fx.open("b"), fx.open("c"), fx.open("d")];
    settle(&mut fx, &sessions);
    assert!(partners(&fx).iter().all(|(_, p)| !p.contains("a")));
}

/// m-to-1: `s` is the secondary of two relationships.
// Covers FO-103.
#[test]
fn a_shared_standby_has_ranges_of_its_own_in_each_relationship() {
    let mut fx = Fixture::new();
    let mut two = network();
    let mut second = two.pools[0].clone();
    second.name = "second".into();
    second.first = bits("2001:db8:1::20").to_be_bytes().to_vec();
    second.last = bits("2001:db8:1::2f").to_be_bytes().to_vec();
    two.pools.push(second);
    two.relationships[0].secondary = "s".into();
    two.relationships.push(v1::Relationship {
        name: "bs".into(),
        primary: "b".into(),
        secondary: "s".into(),
        pools: vec!["second".into()],
        ..Default::default()
    });
    fx.configure(&two);

    let ids: Vec<PoolId> = fx
        .machine
        .network()
        .unwrap()
        .pools
        .iter()
        .map(|p| p.id)
        .collect();
    let a = fx.open("a");
    let b = fx.open("b");
    let s = fx.open("s");
    let owns = |fx: &Fixture, epoch: Epoch, pool: PoolId| {
        let mut ranges = fx.machine.ranges();
        ranges.any(|r| r.range.pool == pool && r.owner.as_ref().is_some_and(|o| o.0 == epoch))
    };

    fx.request(a, ids[0], 4);
    fx.request(b, ids[1], 1);

    // One relationship's pool is exhausted, so its primary is asked to return ranges. The other grants one.
    let events = fx.request(s, ids[0], 1);
    assert!(
        matches!(&events[..], [(to, StoreEvent::ReturnRanges { pool, .. })]
        if *to == crate::machine::Audience::Session(a) && *pool == ids[0])
    );
    fx.request(s, ids[1], 1);
    assert!(!owns(&fx, s, ids[0]) && owns(&fx, s, ids[1]) && owns(&fx, b, ids[1]));

    // FO-203: a primary gets nothing of the other relationship's pool.
    assert_eq!(fx.request(b, ids[0], 1), []);
    fx.advance(1);
    let exhausted = fx.request(s, ids[0], 1);
    assert!(
        matches!(&exhausted[..], [(_, StoreEvent::PoolExhausted { pool, exhausted: true })] if *pool == ids[0])
    );
    let more = fx.request(s, ids[1], 1);
    assert!(
        more.iter()
            .any(|(_, e)| matches!(e, StoreEvent::Range(r) if r.owner == s))
    );
}

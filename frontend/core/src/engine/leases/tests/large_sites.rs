//! Range requests in a site with thousands of pools.

use super::{Fixture, ME, PARTNER, binding, bits, network_with};
use crate::engine::leases::ranges::{POOLS_PER_STEP, RANGES_PER_BATCH};
use crate::engine::leases::{IaRef, LeaseRequest, ReplyEffects};
use leasehold_model::network::Network;
use leasehold_model::session::{SessionBatch, StoreEvent};
use leasehold_proto::types::{IaKind, PoolId, Prefix};
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The pools have the ids 1 to `pools`, and ranges of one address.
fn network_of(pools: u32) -> Arc<Network> {
    network_with(|wire| {
        let template = wire.pools[0].clone();
        let pool = |id: u32| {
            let first = bits("2001:db8::1:0") + (u128::from(id) << 8);
            let [first, last] = [first, first + 255].map(|address| address.to_be_bytes().to_vec());
            v1::Pool {
                id,
                name: format!("p{id}"),
                first,
                last,
                range_bits: Some(0),
                ..template.clone()
            }
        };
        wire.pools = (1..=pools).map(pool).collect();
        wire.relationships.truncate(1);
        wire.relationships[0].pools = wire.pools.iter().map(|pool| pool.name.clone()).collect();
    })
}

/// A loaded frontend without ranges.
fn site(pools: u32) -> Fixture {
    let mut fx = Fixture::new();
    fx.welcome_with(ME, false, 0, &network_of(pools));
    fx.load_done(&[], &[]);
    fx
}

fn requested(batch: &SessionBatch) -> usize {
    batch
        .requests
        .iter()
        .map(|request| request.ranges as usize)
        .sum()
}

/// Answers batches without granting anything, until every pool has asked once. Returns the number of batches.
fn batches_until_all_have_asked(pools: u32) -> usize {
    let mut fx = site(pools);
    let mut asked = BTreeSet::new();
    let mut batches = 0;

    while asked.len() < pools as usize {
        fx.drain();
        let in_flight: usize = fx.batches.iter().map(|batch| requested(batch)).sum();
        assert!(
            in_flight <= 2 * RANGES_PER_BATCH,
            "{in_flight} ranges in flight"
        );
        for request in &fx.answer(&[]).requests {
            assert!(asked.insert(request.pool), "{request:?} is repeated");
        }
        batches += 1;
    }
    batches
}

#[test]
fn ranges_are_requested_in_bounded_batches() {
    let small = batches_until_all_have_asked(800);
    let large = batches_until_all_have_asked(8000);
    assert!(
        small > 1 && large <= 10 * small,
        "{small} and {large} batches"
    );
}

#[test]
fn pool_with_a_waiting_client_overtakes_the_others() {
    let mut fx = site(4000);
    fx.drain();
    fx.answer_all();
    fx.drain();
    assert!(
        fx.drain().is_empty(),
        "the other pools wait for the response"
    );

    let pools = [PoolId(4000)];
    let client = binding(1, IaKind::Na);
    let wanted = LeaseRequest {
        may_wait: true,
        ..LeaseRequest::of(&pools)
    };
    assert!(
        fx.leases
            .offer(
                fx.now(),
                IaRef::of(&client),
                &wanted,
                &mut ReplyEffects::default()
            )
            .is_err()
    );

    let sent = fx.drain();
    let asked: Vec<PoolId> = sent
        .iter()
        .flat_map(|batch| &batch.requests)
        .map(|request| request.pool)
        .collect();
    assert_eq!(asked, pools);
}

/// The last of so many pools is added several steps after the configuration arrives.
const MANY_POOLS: u32 = 8000;
const LAST_POOL: PoolId = PoolId(MANY_POOLS);
const _: () = assert!(MANY_POOLS as usize > 4 * POOLS_PER_STEP);

/// What the last pool offers to a client, and whether the client may wait for a grant.
fn offer_of_last_pool(fx: &Fixture, client: u8) -> (Option<Prefix>, bool) {
    let pools = [LAST_POOL];
    let wanted = LeaseRequest {
        may_wait: true,
        ..LeaseRequest::of(&pools)
    };
    let client = binding(client, IaKind::Na);
    let mut effects = ReplyEffects::default();

    let offer = fx
        .leases
        .offer(fx.now(), IaRef::of(&client), &wanted, &mut effects);
    (
        offer.ok().map(|offer| offer.prefix),
        effects.awaits_range(IaKind::Na),
    )
}

// Covers R1.
#[test]
fn pool_that_is_added_late_uses_the_ranges_that_are_still_its_own() {
    let mut fx = site(1);
    fx.drain();
    fx.answer_all();

    let ranges = [(0, ME), (1, ME), (2, PARTNER), (0, PARTNER)];
    let mut events = vec![StoreEvent::Network(network_of(MANY_POOLS))];
    for (index, owner) in ranges {
        events.push(StoreEvent::Range(fx.range(LAST_POOL, index, owner, true)));
    }
    fx.entry(events);
    assert_eq!(offer_of_last_pool(&fx, 1), (None, true));

    for _ in 0..20 {
        fx.drain();
    }
    let only_address = network_of(MANY_POOLS).pools[MANY_POOLS as usize - 1]
        .geometry
        .prefix_at(1);
    for client in 1..10 {
        assert_eq!(offer_of_last_pool(&fx, client).0, Some(only_address));
    }
}

#[test]
fn pool_that_is_removed_before_it_is_added_requests_nothing() {
    let mut fx = site(1);
    let networks = [MANY_POOLS, 2].map(|pools| StoreEvent::Network(network_of(pools)));
    fx.entry(networks.into());

    let mut asked = BTreeSet::new();
    for _ in 0..20 {
        for batch in fx.drain() {
            asked.extend(batch.requests.iter().map(|request| request.pool));
        }
        fx.answer_all();
    }
    assert_eq!(asked, [PoolId(1), PoolId(2)].into());
}

#[test]
fn demand_is_sampled_as_soon_as_a_late_pool_is_added() {
    let mut fx = site(1);
    let mut network = Network::clone(&network_of(MANY_POOLS));
    network.version = 2;
    fx.entry(vec![StoreEvent::Network(Arc::new(network))]);
    fx.leases.scan(fx.now());

    for _ in 0..20 {
        fx.drain();
    }
    fx.leases.scan(fx.now());

    fx.ms += 1000;
    let rate = fx.leases.lease_rate(fx.now(), LAST_POOL);
    assert_eq!(rate.period.as_millis(), 1000);
}

//! Range requests in a site with thousands of pools.

use super::{Fixture, ME, binding, bits, network_with};
use crate::engine::leases::ranges::RANGES_PER_BATCH;
use crate::engine::leases::{IaRef, LeaseRequest, ReplyEffects};
use leasehold_model::session::SessionBatch;
use leasehold_proto::types::{IaKind, PoolId};
use leasehold_proto::v1;
use std::collections::BTreeSet;

/// A loaded frontend without ranges. Its pools have the ids 1 to `pools`.
fn site(pools: u32) -> Fixture {
    let network = network_with(|wire| {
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
    });
    let mut fx = Fixture::new();
    fx.welcome_with(ME, false, 0, &network);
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

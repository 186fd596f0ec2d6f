//! Allocators and lease affinity: which client gets which free address of a small pool.

use super::fixture::{ADDRESSES, SERVER_DUID, ip, network, prefix, validated};
use super::{Fixture, Msg};
use crate::codec::wire::msg;
use leasehold_model::session::{FromStore, LoadChunk, RangeRecord, StoreEvent};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Epoch, IaKind, Prefix, RangeId};
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

const HOUR_MS: u64 = 3_600_000;

/// A pool of four addresses, `2001:db8:1::1000` to `::1003`.
fn small_pool(affinity_secs: u32) -> v1::Network {
    let mut wire = network();
    wire.pools[0].last = ip("2001:db8:1::1003").octets().to_vec();
    wire.pools[0].affinity_secs = Some(affinity_secs);
    wire
}

fn duid(client: u8) -> [u8; 10] {
    [0, 3, 0, 1, 2, 0, 0, 0, 5, client]
}

/// Runs Solicit and Request for one IA and returns the assigned lease, if any.
fn assign(fx: &mut Fixture, client: u8) -> Option<Prefix> {
    let offered = fx.send_and_wait(Msg::bare(msg::SOLICIT).client(&duid(client)).na(1, &[]))?;
    let hint = offered.na().one().to_string();
    let reply = fx.send_and_wait(
        Msg::bare(msg::REQUEST)
            .client(&duid(client))
            .server(SERVER_DUID)
            .na(1, &[&hint]),
    )?;
    let assigned = reply.na().one();
    assert_eq!(offered.na().one(), assigned, "SV-303");
    fx.commit();
    Some(assigned)
}

/// Delivers the store's event that frees a lease.
fn free(fx: &mut Fixture, client: u8, address: Prefix) {
    fx.lease(&address.to_string(), &duid(client), 1, LeaseState::Free);
}

/// Advances time and commits pending batches.
fn advance(fx: &mut Fixture, ms: u64) {
    fx.wait(ms);
    fx.commit();
}

#[test]
fn returning_client_regains_lease_within_affinity_time() {
    let mut fx = Fixture::with("fe-a", small_pool(86_400));
    let mine = assign(&mut fx, 1).expect("a lease");
    free(&mut fx, 1, mine);
    advance(&mut fx, 20 * HOUR_MS);
    for other in 2..5 {
        assert_ne!(assign(&mut fx, other), Some(mine));
    }
    assert_eq!(assign(&mut fx, 1), Some(mine));
}

#[test]
fn affinity_is_ignored_when_pool_is_exhausted() {
    let mut fx = Fixture::with("fe-a", small_pool(86_400));
    let mine = assign(&mut fx, 1).expect("a lease");
    free(&mut fx, 1, mine);
    let others: BTreeSet<Prefix> = (2..6)
        .filter_map(|client| assign(&mut fx, client))
        .collect();
    assert_eq!(others.len(), 4, "none is held back");
    assert_eq!(assign(&mut fx, 5), Some(mine), "the last one got it");
    assert_eq!(assign(&mut fx, 6), None);
}

#[test]
fn hint_does_not_override_affinity() {
    let mut fx = Fixture::with("fe-a", small_pool(86_400));
    let mine = assign(&mut fx, 1).expect("a lease");
    free(&mut fx, 1, mine);
    let request = Msg::bare(msg::REQUEST)
        .client(&duid(2))
        .server(SERVER_DUID)
        .na(1, &[&mine.to_string()]);
    assert_ne!(fx.send(request).expect("a Reply").na().one(), mine);
}

#[test]
fn addresses_with_expired_affinity_are_assigned_first() {
    // Each of two clients in turn has the older lease, so the result does not depend on their hashes.
    for older in [1u8, 2] {
        let mut fx = Fixture::with("fe-a", small_pool(86_400));
        let assigned: Vec<Prefix> = (1..5)
            .map(|client| assign(&mut fx, client).expect("a lease"))
            .collect();
        let newer = 3 - older;
        free(&mut fx, older, assigned[usize::from(older) - 1]);
        advance(&mut fx, 10 * HOUR_MS);
        free(&mut fx, newer, assigned[usize::from(newer) - 1]);
        advance(&mut fx, 15 * HOUR_MS);
        for client in 3..5 {
            fx.lease(
                &assigned[usize::from(client) - 1].to_string(),
                &duid(client),
                1,
                LeaseState::Active,
            );
        }
        assert_eq!(assign(&mut fx, 9), Some(assigned[usize::from(older) - 1]));
        assert_eq!(
            assign(&mut fx, newer),
            Some(assigned[usize::from(newer) - 1])
        );
    }
}

#[test]
fn without_affinity_any_client_gets_freed_address() {
    let mut fx = Fixture::with("fe-a", small_pool(0));
    let assigned: Vec<Prefix> = (1..5)
        .map(|client| assign(&mut fx, client).expect("a lease"))
        .collect();
    free(&mut fx, 1, assigned[0]);
    let request = Msg::bare(msg::REQUEST)
        .client(&duid(7))
        .server(SERVER_DUID)
        .na(1, &[&assigned[0].to_string()]);
    assert_eq!(fx.send(request).expect("a Reply").na().one(), assigned[0]);
}

/// A frontend that loads free leases in a previously used range, which it now owns. Each entry of `freed` is
/// (address, last client, milliseconds since it was freed).
fn loaded(wire: v1::Network, freed: &[(&str, u8, u64)]) -> Fixture {
    let mut fx = Fixture::loading("fe-a", wire);
    // Commit in-flight batches first: they predate the time jump, so they cannot bound the time after it.
    fx.commit();
    let now = fx.cluster_now().as_millis() + 200 * HOUR_MS;
    fx.now = leasehold_proto::time::LocalTime::from_millis(now);
    let leases = freed.iter().map(|(address, client, ago_ms)| {
        let mut lease = fx.lease_record(
            prefix(address),
            ADDRESSES,
            IaKind::Na,
            &duid(*client),
            1,
            LeaseState::Free,
        );
        lease.state_since = leasehold_proto::time::ClusterTime::from_millis(now - ago_ms);
        lease.version = leasehold_proto::types::LogIndex(5);
        Arc::new(lease)
    });
    let range = RangeRecord {
        ranges: RangeId {
            pool: ADDRESSES,
            index: 0,
        }
        .into(),
        owner: Epoch(super::fixture::EPOCH),
        frontend: Some(super::fixture::frontend("fe-a")),
        closed: false,
        fresh: false,
        replaced: false,
    };
    let chunk = LoadChunk {
        leases: leases.collect(),
        ranges: vec![range],
        registrations: vec![],
        done: None,
        ..Default::default()
    };
    fx.apply(FromStore::Load(chunk));
    fx.load_done();
    fx
}

#[test]
fn affinity_survives_restart_and_owner_change() {
    let freed = [
        ("2001:db8:1::1000", 1, 23 * HOUR_MS),
        ("2001:db8:1::1001", 2, 25 * HOUR_MS),
        ("2001:db8:1::1002", 3, 2 * HOUR_MS),
        ("2001:db8:1::1003", 4, 30 * HOUR_MS),
    ];
    let mut fx = loaded(small_pool(86_400), &freed);
    let first = [
        assign(&mut fx, 11).expect("a lease"),
        assign(&mut fx, 12).expect("a lease"),
    ];
    assert_eq!(
        BTreeSet::from(first),
        BTreeSet::from([prefix("2001:db8:1::1001"), prefix("2001:db8:1::1003")])
    );
    assert_eq!(assign(&mut fx, 3), Some(prefix("2001:db8:1::1002")));
    assert_eq!(
        assign(&mut fx, 13),
        Some(prefix("2001:db8:1::1000")),
        "last free address"
    );
}

#[test]
fn changed_affinity_time_applies_immediately() {
    let freed = [
        ("2001:db8:1::1000", 1, 23 * HOUR_MS),
        ("2001:db8:1::1001", 2, 2 * HOUR_MS),
    ];
    let change = |fx: &mut Fixture, version, affinity_secs| {
        let mut wire = small_pool(affinity_secs);
        wire.version = version;
        fx.event(StoreEvent::Network(validated(wire)));
    };
    let mut fx = loaded(small_pool(0), &freed);
    change(&mut fx, 2, 86_400);
    for client in [11, 12] {
        let assigned = assign(&mut fx, client).expect("a lease");
        assert!(
            freed.iter().all(|(kept, _, _)| assigned != prefix(kept)),
            "{assigned}"
        );
    }
    change(&mut fx, 3, 3600 * 10);
    assert_eq!(
        assign(&mut fx, 13),
        Some(prefix("2001:db8:1::1000")),
        "its ten hours are over"
    );
}

fn in_order(affinity_secs: u32) -> v1::Network {
    let mut wire = network();
    wire.pools[0].allocator = v1::Allocator::InOrder.into();
    wire.pools[0].affinity_secs = Some(affinity_secs);
    wire
}

#[test]
fn in_order_assigns_lowest_free_address() {
    let mut fx = Fixture::loading("fe-a", in_order(0));
    fx.load_done();
    // Granted out of order.
    for range_index in [3, 1, 2] {
        fx.grant(ADDRESSES, range_index);
    }
    let assigned: Vec<Prefix> = (0..8)
        .map(|client| assign(&mut fx, client).expect("a lease"))
        .collect();
    let expected: Vec<Prefix> = (0..8)
        .map(|n| prefix(&format!("2001:db8:1::110{n}")))
        .collect();
    assert_eq!(assigned, expected);
    free(&mut fx, 5, assigned[5]);
    free(&mut fx, 2, assigned[2]);
    assert_eq!(assign(&mut fx, 20), Some(assigned[2]));
    assert_eq!(assign(&mut fx, 21), Some(assigned[5]));
    fx.grant(ADDRESSES, 0);
    assert_eq!(
        assign(&mut fx, 22),
        Some(prefix("2001:db8:1::1000")),
        "a lower range was granted"
    );
}

#[test]
fn in_order_assigns_addresses_with_affinity_last() {
    let mut fx = Fixture::loading("fe-a", in_order(86_400));
    fx.load_done();
    fx.grant(ADDRESSES, 0);
    let first = assign(&mut fx, 1).expect("a lease");
    free(&mut fx, 1, first);
    assert_eq!(assign(&mut fx, 2), Some(prefix("2001:db8:1::1001")));
    assert_eq!(assign(&mut fx, 1), Some(first));
}

// Covers SV-214.
#[test]
fn hashed_leases_are_not_sequential() {
    let mut fx = Fixture::new();
    let assigned: Vec<Prefix> = (0..8)
        .map(|client| assign(&mut fx, client).expect("a lease"))
        .collect();
    let in_order = assigned
        .windows(2)
        .filter(|pair| pair[1].bits() == pair[0].bits() + 1)
        .count();
    assert!(in_order <= 1, "{assigned:?}");
    let mut again = Fixture::new();
    assert_eq!(
        assign(&mut again, 0),
        Some(assigned[0]),
        "same client, same address"
    );
}

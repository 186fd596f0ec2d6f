//! Range requests, slot selection and range ownership.

use super::*;
use crate::engine::leases::Owner;

pub(super) fn requests(batches: &[Arc<SessionBatch>], pool: PoolId) -> Vec<u32> {
    batches
        .iter()
        .flat_map(|fx| &fx.requests)
        .filter(|r| r.pool == pool)
        .map(|r| r.ranges)
        .collect()
}

#[test]
fn every_pool_requests_initial_ranges() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    let batches = fx.drain();
    // 1/32 of 16 ranges rounds up to one. One range of the large pool is enough. The foreign pool is not requested.
    assert_eq!(
        (requests(&batches, POOL), requests(&batches, LARGE)),
        (vec![1], vec![1])
    );
    assert_eq!(requests(&batches, FOREIGN), Vec::<u32>::new());
    assert!(fx.drain().is_empty());
}

#[test]
fn ranges_are_requested_early_with_one_request_in_flight() {
    let mut fx = Fixture::ready();
    let mut requested = Vec::new();
    for client in 0..14 {
        fx.create(client).unwrap();
        requested.extend(requests(&fx.drain(), POOL));
        if requested.is_empty() {
            fx.answer_all();
        }
    }
    assert_eq!(requested, [1]);
    assert!(fx.leases.status(fx.now()).pools[0].slots_free > 0);
}

#[test]
fn only_store_marks_pool_exhausted_and_retry_follows_in_5_s() {
    let mut fx = Fixture::ready();
    for client in 0..16 {
        fx.create(client).unwrap();
    }
    assert_eq!(fx.create(16), Err(NoLease::Unavailable));
    fx.drain();
    let batch = fx.batches.remove(0);
    let outcome = fx.outcome(batch.sequence, true, &[]);
    fx.entry(vec![
        outcome,
        StoreEvent::PoolExhausted {
            pool: POOL,
            exhausted: true,
        },
    ]);
    assert_eq!(fx.create(16), Err(NoLease::Exhausted));
    assert!(fx.notifications.contains(&Notification::PoolStatus(POOL)));
    fx.answer_all();
    fx.ms += 4_900;
    assert_eq!(requests(&fx.drain(), POOL), Vec::<u32>::new());
    fx.ms += 100;
    assert!(fx.leases.next_deadline().unwrap() <= fx.now());
    assert_eq!(requests(&fx.drain(), POOL), [1]);
    fx.grant(POOL, 1, true);
    assert!(fx.notifications.contains(&Notification::RangeGranted(POOL)));
    assert!(fx.create(16).is_ok());
}

// Covers SV-213.
#[test]
fn reserved_interface_ids_are_never_assigned() {
    let mut fx = Fixture::ready();
    let key = binding(1, IaKind::Na);
    let zero = Prefix::address(bits("2001:db8:0:1::"));
    let assigned = fx
        .leases
        .create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest {
                hint: Some(zero),
                ..LeaseRequest::of(&[LARGE])
            },
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_ne!(assigned.prefix, zero);
    // They are also excluded from a range with a free map.
    let tiny = network_with(|wire| {
        wire.version = 2;
        wire.pools[3].id = 9;
        wire.pools[3].first = bits("2001:db8:0:2::").to_be_bytes().to_vec();
        wire.pools[3].last = bits("2001:db8:0:2::3").to_be_bytes().to_vec();
        wire.relationships[0].pools.push("foreign".into());
        wire.relationships.remove(1);
    });
    fx.entry(vec![StoreEvent::Network(tiny)]);
    fx.grant(PoolId(9), 0, true);
    for client in 10..13 {
        let key = binding(client, IaKind::Na);
        let assigned = fx
            .leases
            .create(
                fx.now(),
                IaRef::of(&key),
                &LeaseRequest::of(&[PoolId(9)]),
                &mut ReplyEffects::default(),
            )
            .unwrap();
        assert_ne!(assigned.prefix, Prefix::address(bits("2001:db8:0:2::")));
    }
    let key = binding(13, IaKind::Na);
    assert_eq!(
        fx.leases.create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest::of(&[PoolId(9)]),
            &mut ReplyEffects::default()
        ),
        Err(NoLease::Unavailable)
    );
}

// Covers SV-214.
#[test]
fn address_choice_is_keyed_and_stable_per_client() {
    let offer_for = |key: u8, client: u8| {
        let mut fx = Fixture::new();
        fx.leases = Leases::new(
            FrontendId::new("fe-a").unwrap(),
            [key; 16],
            Limits::default(),
        );
        fx.welcome(ME, false, 0);
        fx.load_done(&[], &[]);
        fx.drain();
        fx.answer_all();
        fx.grant(LARGE, 0, true);
        let binding = binding(client, IaKind::Na);
        fx.leases
            .offer(
                fx.now(),
                IaRef::of(&binding),
                &LeaseRequest::of(&[LARGE]),
                &mut ReplyEffects::default(),
            )
            .unwrap()
            .prefix
    };
    assert_eq!(offer_for(1, 1), offer_for(1, 1));
    assert_ne!(offer_for(1, 1), offer_for(2, 1));
    assert_ne!(offer_for(1, 1), offer_for(1, 2));
}

#[test]
fn owner_of_reports_range_owner() {
    let mut fx = Fixture::ready();
    let theirs = fx.range(POOL, 1, PARTNER, false);
    let mut closed = fx.range(POOL, 2, PARTNER, false);
    closed.closed = true;
    let older_self = fx.range(POOL, 3, Epoch(99), false);
    fx.entry(
        [theirs, closed, older_self]
            .into_iter()
            .map(StoreEvent::Range)
            .collect(),
    );
    let partner = FrontendId::new("fe-b").unwrap();
    assert_eq!(fx.leases.owner_of(address(0)), Owner::Me);
    assert_eq!(fx.leases.owner_of(address(16)), Owner::Partner(&partner));
    assert_eq!(fx.leases.owner_of(address(32)), Owner::Closed);
    assert_eq!(fx.leases.owner_of(address(48)), Owner::Closed);
    assert_eq!(fx.leases.owner_of(address(64)), Owner::Nobody);
}

// Covers R1.
#[test]
fn closed_range_is_not_used() {
    let mut fx = Fixture::ready();
    let mut record = fx.range(POOL, 0, ME, false);
    record.closed = true;
    fx.entry(vec![StoreEvent::Range(record)]);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
}

#[test]
fn every_address_can_be_assigned() {
    let mut fx = Fixture::ready();
    for range_index in 1..16 {
        fx.grant(POOL, range_index, true);
    }
    let mut assigned = std::collections::BTreeSet::new();
    for client in 0..=255u8 {
        assigned.insert(fx.create(client).unwrap().prefix);
    }
    assert_eq!(assigned.len(), 256);
    assert_eq!(fx.leases.status(fx.now()).pools[0].slots_free, 0);
}

/// A frontend without ranges, configured to hold a third of its 256-address pool in reserve.
fn with_reserve() -> Fixture {
    let mut fx = Fixture::new();
    fx.welcome_with(
        ME,
        false,
        0,
        &network_with(|wire| wire.pools[0].reserve_permille = None),
    );
    fx.load_done(&[], &[]);
    fx
}

// Covers FO-605.
#[test]
fn a_third_of_a_small_pool_is_held_in_reserve() {
    let mut fx = with_reserve();
    let mut owned = 0;
    while let Some(ranges) = requests(&fx.drain(), POOL).first().copied() {
        for _ in 0..ranges {
            fx.grant(POOL, owned, true);
            owned += 1;
        }
        fx.answer_all();
        assert!(owned < 16);
    }
    assert_eq!(owned, 5, "of 16 ranges");
    fx.ms += 120_000;
    assert!(
        fx.drain().iter().all(|batch| batch.returned.is_empty()),
        "it is not idle"
    );
}

// Covers R6.
#[test]
fn reserve_does_not_grow_while_over_an_eighth_is_closed() {
    let mut fx = with_reserve();
    for index in 9..12 {
        let range = RangeId { pool: POOL, index };
        let frontend = Some(FrontendId::new("fe-b").unwrap());
        let closed = RangeRecord {
            ranges: range.into(),
            owner: Epoch(3),
            frontend,
            closed: true,
            fresh: false,
            replaced: false,
        };
        fx.entry(vec![StoreEvent::Range(closed)]);
    }
    assert_eq!(requests(&fx.drain(), POOL), [1]);

    fx.grant(POOL, 0, true);
    fx.answer_all();
    assert_eq!(requests(&fx.drain(), POOL), Vec::<u32>::new());
}

/// In hot standby the primary uses up the pool, so the partner's reserve must not stay idle.
// Covers FO-605.
#[test]
fn reserve_is_returned_as_store_runs_out() {
    let mut fx = with_reserve();
    for range_index in 0..5 {
        fx.grant(POOL, range_index, true);
    }
    fx.answer_all();
    fx.ms += 1000;
    assert!(fx.drain().iter().all(|batch| batch.returned.is_empty()));
    let frontend = Some(FrontendId::new("fe-b").unwrap());
    for range_index in 5..16 {
        let range = RangeId {
            pool: POOL,
            index: range_index,
        };
        let granted = RangeRecord {
            ranges: range.into(),
            owner: Epoch(3),
            frontend: frontend.clone(),
            closed: false,
            fresh: false,
            replaced: false,
        };
        fx.entry(vec![StoreEvent::Range(granted)]);
    }
    let mut returned = 0;
    for _ in 0..10 {
        fx.ms += 1000;
        returned += fx
            .drain()
            .iter()
            .map(|batch| batch.returned.len())
            .sum::<usize>();
        fx.answer_all();
    }
    assert!(
        (2..5).contains(&returned),
        "{returned} of 5, and the rest when the partner asks"
    );
}

#[test]
fn partner_ranges_are_requested_only_when_needed() {
    let mut fx = Fixture::ready();
    for range_index in 1..16 {
        fx.entry(vec![StoreEvent::Range(fx.range(
            POOL,
            range_index,
            Epoch(3),
            true,
        ))]);
    }
    for client in 0..16 {
        fx.create(client).unwrap();
        assert_eq!(
            requests(&fx.drain(), POOL),
            Vec::<u32>::new(),
            "client {client}"
        );
        fx.answer_all();
    }
    assert_eq!(fx.create(16), Err(NoLease::Unavailable));
    assert_eq!(requests(&fx.drain(), POOL).len(), 1);
}

/// Clients request an offer up to a second later (RFC 9915 §18.2.1).
// Covers SV-303.
#[test]
fn range_with_open_offer_is_not_returned() {
    let mut fx = with_reserve();
    fx.drain();
    fx.answer_all();
    for range_index in (0..5).chain([14, 15]) {
        fx.grant(POOL, range_index, true);
    }
    for range_index in 5..10 {
        let partners = fx.range(POOL, range_index, PARTNER, true);
        fx.entry(vec![StoreEvent::Range(partners)]);
    }

    let key = binding(1, IaKind::Na);
    let hint = address(0xf5);
    let wanted = LeaseRequest {
        hint: Some(hint),
        ..LeaseRequest::of(&[POOL])
    };
    assert_eq!(
        fx.leases
            .offer(
                fx.now(),
                IaRef::of(&key),
                &wanted,
                &mut ReplyEffects::default()
            )
            .unwrap()
            .prefix,
        hint
    );

    fx.ms += 1_000;
    let returned: Vec<_> = fx
        .drain()
        .iter()
        .flat_map(|batch| batch.returned.clone())
        .collect();
    assert!(!returned.is_empty(), "others are idle");

    fx.answer_all();
    assert_eq!(
        fx.leases
            .create(
                fx.now(),
                IaRef::of(&key),
                &wanted,
                &mut ReplyEffects::default()
            )
            .unwrap()
            .prefix,
        hint
    );
}

#[test]
fn unscanned_range_counts_as_free_until_allocation_fails() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    fx.drain();
    fx.answer_all();
    fx.grant(POOL, 0, false);
    assert_eq!(requests(&fx.drain(), POOL), Vec::<u32>::new());
    fx.answer_all();
    assert!(fx.create(1).is_err());
    assert_eq!(requests(&fx.drain(), POOL), [1]);
}

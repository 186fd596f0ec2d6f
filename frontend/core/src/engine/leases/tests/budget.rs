//! Checks the survival budget's predictions against actual behaviour.

use super::*;
use crate::engine::budget::{FigureCollector, PoolBudget, ReachabilityTracker, SurvivalBudget};
use std::time::Duration;

/// Runs a full scan of the records.
fn full_scan(fx: &mut Fixture) {
    fx.leases.rescan();
    fx.leases.scan(fx.now());
    while fx.leases.scan(fx.now()) {}
}

fn budget(fx: &Fixture) -> SurvivalBudget {
    let mut reach = ReachabilityTracker::default();
    reach.update(fx.now(), fx.leases.session().is_connected());
    SurvivalBudget::new(
        fx.now(),
        &reach,
        &fx.leases,
        &FigureCollector::default()
            .step(fx.now(), &fx.leases)
            .unwrap(),
    )
}

fn pool_budget(fx: &Fixture, pool: PoolId) -> PoolBudget {
    budget(fx)
        .pools
        .iter()
        .find(|p| p.pool == pool)
        .unwrap()
        .clone()
}

fn acknowledged_left(fx: &Fixture, pool: PoolId) -> Duration {
    pool_budget(fx, pool).known.unwrap().acknowledged_left
}

// Covers FO-904.
#[test]
fn budget_predicts_new_clients_served_without_store() {
    let mut fx = Fixture::ready();
    fx.create(200).unwrap();
    fx.settle();
    fx.disconnect();
    let before = pool_budget(&fx, POOL);
    assert_eq!(
        (
            before.name.as_str(),
            before.link.as_str(),
            before.length_bits
        ),
        ("small", "lan", 128)
    );
    assert_eq!((before.slots_owned, before.new_leases), (16, 15));
    let mut served = 0;
    for client in 0..100 {
        served += u64::from(fx.create(client).is_ok());
        assert_eq!(
            pool_budget(&fx, POOL).new_leases,
            before.new_leases - served
        );
        // A released address is not reusable until the store frees it (R2).
        if client == 3 {
            let prefix = fx.known_address(client);
            assert!(fx.release(client, prefix));
        }
    }
    assert_eq!(served, before.new_leases);
    assert_eq!(budget(&fx).unreported_leases, 15);
}

// Covers FO-904.
#[test]
fn autonomy_counts_down_per_pool() {
    let mut fx = Fixture::ready();
    fx.disconnect();
    let small = pool_budget(&fx, POOL);
    let prefixes = pool_budget(&fx, PREFIXES);
    assert_eq!(
        (small.autonomy.as_secs(), prefixes.autonomy.as_secs()),
        (24 * 3600, 3600)
    );

    fx.ms += HOUR / 2;
    let half = Duration::from_millis(HOUR / 2);
    assert_eq!(
        pool_budget(&fx, POOL).autonomy_left,
        small.autonomy_left - half
    );
    assert_eq!(
        pool_budget(&fx, PREFIXES).autonomy_left,
        prefixes.autonomy_left - half
    );
    assert!(pool_budget(&fx, PREFIXES).new_leases > 0);

    // The budget reaches zero exactly when autonomy ends.
    fx.ms += u64::try_from(pool_budget(&fx, PREFIXES).autonomy_left.as_millis()).unwrap();
    let key = binding(9, IaKind::Pd);
    assert!(
        fx.leases
            .create(
                fx.now(),
                IaRef::of(&key),
                &LeaseRequest::of(&[PREFIXES]),
                &mut ReplyEffects::default()
            )
            .is_err()
    );
    let past = pool_budget(&fx, PREFIXES);
    assert_eq!((past.new_leases, past.autonomy_left), (0, Duration::ZERO));
    assert!(past.slots_free > 0 && pool_budget(&fx, POOL).new_leases > 0);
}

// Covers FO-911.
#[test]
fn budget_bounds_extensions_past_autonomy() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    // Once the first renewal is acknowledged, the lease extends beyond MCLT.
    fx.extend(1, prefix).unwrap();
    fx.settle();
    full_scan(&mut fx);
    fx.disconnect();
    fx.ms += 25 * HOUR;
    assert_eq!(pool_budget(&fx, POOL).new_leases, 0);
    assert!(fx.create(2).is_err());
    let left = acknowledged_left(&fx, POOL);
    assert!(left > Duration::from_secs(3600), "{left:?}");
    let lifetime = fx.extend(1, prefix).unwrap().valid;
    // Equal to within a second, because lifetimes are whole seconds.
    assert!(
        lifetime.as_duration() <= left && lifetime.as_duration() + Duration::from_secs(1) > left,
        "{lifetime:?} {left:?}"
    );
    assert!(
        budget(&fx)
            .summary()
            .contains("Existing leases cannot be extended: renewals are limited")
    );
    fx.ms += u64::try_from(left.as_millis()).unwrap();
    assert_eq!(acknowledged_left(&fx, POOL), Duration::ZERO);
    assert_eq!(fx.extend(1, prefix), None);
}

// Covers FO-409.
#[test]
fn outage_freezes_acked_until_and_shrinks_lifetimes() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    fx.extend(1, prefix).unwrap();
    fx.settle();
    full_scan(&mut fx);

    fx.disconnect();
    let acked = fx.known(1, prefix).acked_until;
    let mclt = Duration::from_secs(3600);
    let desired = Duration::from_secs(2 * 86_400);
    let mut last = Duration::MAX;
    for _ in 0..20 {
        fx.ms += HOUR;
        let lifetime = fx.extend(1, prefix).unwrap().valid.as_duration();
        // A scan during the outage gives the same result, because renewals do not move `acked_until`.
        full_scan(&mut fx);
        assert_eq!(fx.known(1, prefix).acked_until, acked);
        let max = acknowledged_left(&fx, POOL) + mclt;
        assert_eq!(lifetime.as_secs(), max.min(desired).as_secs());
        assert!(lifetime <= last);
        last = lifetime;
    }

    // 60 hours were acknowledged: T1 (12) and the desired lifetime (48). After 20 hours, 40 of them and the MCLT are
    // left.
    assert!(
        last + Duration::from_secs(6 * 3600) < desired,
        "too close to the configured lifetime: {last:?}"
    );
}

// Covers R6.
#[test]
fn a_superseded_session_has_no_budget_for_new_clients() {
    let mut fx = Fixture::ready();
    assert!(pool_budget(&fx, POOL).new_leases > 0);
    fx.entry(vec![StoreEvent::Superseded {
        by: Epoch(101),
        at: LogIndex(fx.index),
    }]);
    assert_eq!(pool_budget(&fx, POOL).new_leases, 0);
    assert!(budget(&fx).is_superseded);
}

#[test]
fn stopping_frontend_has_no_budget() {
    let mut fx = Fixture::ready();
    fx.leases.start_shutdown(fx.now());
    assert_eq!(pool_budget(&fx, POOL).new_leases, 0);
    let sentence = budget(&fx).summary();
    assert_eq!(
        sentence,
        "The store is reachable. New clients cannot be served: this frontend is shutting down."
    );
}

#[test]
fn clock_jump_empties_budget() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    full_scan(&mut fx);
    fx.disconnect();
    fx.leases.clock_jumped(fx.now(), Duration::MAX);
    let after = pool_budget(&fx, POOL);
    assert_eq!((after.new_leases, after.autonomy_left), (0, Duration::ZERO));
    assert_eq!(after.known.unwrap().acknowledged_left, Duration::ZERO);
    assert_eq!(fx.extend(1, prefix), None);
}

#[test]
fn scan_counts_active_leases_incrementally_per_session() {
    let mut fx = Fixture::ready();
    assert_eq!(pool_budget(&fx, LARGE).known, None);
    let count = 50_000_u32;
    let leases: Vec<Lease> = (0..count)
        .map(|n| {
            let prefix = Prefix::address(bits("2001:db8:0:1::") + u128::from(n));
            let state = if n % 5 == 0 {
                LeaseState::Released
            } else {
                LeaseState::Active
            };
            let acked = ClusterTime::from_millis(fx.cluster().as_millis() + u64::from(n));
            let mut lease = fx.record(prefix, 1, state, acked);
            lease.pool = LARGE;
            lease.binding.iaid = Iaid(n);
            lease
        })
        .collect();
    let events = leases
        .into_iter()
        .map(|lease| StoreEvent::Lease(Arc::new(lease)));
    fx.entry(events.collect());
    fx.leases.rescan();
    let mut calls = 1;
    while fx.leases.scan(fx.now()) {
        calls += 1;
    }
    assert!(calls > 2, "the scan was not incremental");
    let known = pool_budget(&fx, LARGE).known.unwrap();
    assert_eq!(known.active, u64::from(count / 5 * 4));
    // The last lease is active and ends latest. The upper bound on cluster time shortens the result slightly.
    let left = u64::try_from(known.acknowledged_left.as_millis()).unwrap();
    assert!(
        (u64::from(count) - 1000..u64::from(count)).contains(&left),
        "{left}"
    );
    assert_eq!(pool_budget(&fx, POOL).known.unwrap().active, 0);
    // The next pass starts after a minute, or on request.
    assert!(!fx.leases.scan(fx.now()));
    fx.disconnect();
    fx.welcome(Epoch(101), false, 0);
    assert_eq!(pool_budget(&fx, LARGE).known, None);
}

#[test]
fn lease_rate_predicts_exhaustion() {
    let mut fx = Fixture::ready();
    fx.leases.scan(fx.now());
    fx.disconnect();
    for client in 0..8 {
        fx.create(client).unwrap();
    }
    fx.ms += 40_000 - 1_000;
    let pool = pool_budget(&fx, POOL);
    assert_eq!((pool.rate.leases, pool.new_leases), (8, 8));
    assert_eq!(pool.time_left(), pool.rate.period);
    // With no demand, the prefixes last until autonomy ends.
    let prefixes = pool_budget(&fx, PREFIXES);
    assert_eq!(prefixes.time_left(), prefixes.autonomy_left);
}

impl Fixture {
    fn known_address(&self, client: u8) -> Prefix {
        let key = binding(client, IaKind::Na);
        let mut out = smallvec::SmallVec::new();
        self.leases.records().leases_of(IaRef::of(&key), &mut out);
        out[0].prefix
    }
}

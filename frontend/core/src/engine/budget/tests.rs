//! Formatting and log notices for synthetic budgets. `leases/tests/budget` covers budgets computed from real leases.

use super::notices::{GRACE, LOG_INTERVAL, Notice, Notices};
use super::*;

const HOUR: Duration = Duration::from_secs(3600);

fn at(secs: u64) -> LocalTime {
    LocalTime::from_millis(secs * 1000)
}

fn pool(id: u32, name: &str, free: u64, autonomy_left: Duration) -> PoolBudget {
    PoolBudget {
        pool: PoolId(id),
        name: name.to_owned(),
        link: "lan".to_owned(),
        kind: IaKind::Na,
        length_bits: 128,
        slots_owned: 100,
        slots_free: free,
        new_leases: if autonomy_left.is_zero() { 0 } else { free },
        needs_lookup: false,
        rate: LeaseRate::default(),
        autonomy: HOUR * 24,
        autonomy_left,
        mclt: Lifetime::from_wire(3600),
        known: Some(LeaseTotals {
            active: 100 - free,
            acknowledged_left: HOUR * 30,
        }),
    }
}

fn budget(as_of: u64, lost_at: Option<u64>, pools: Vec<PoolBudget>) -> SurvivalBudget {
    let store = lost_at.map_or(StoreReachability::Reachable, |lost| {
        StoreReachability::Unreachable {
            since: at(lost),
            was_reached: true,
        }
    });
    SurvivalBudget {
        serves_without_pools: false,
        frontend: FrontendId::new("fe-a").unwrap(),
        as_of: at(as_of),
        store,
        store_problem: None,
        is_superseded: false,
        is_stopping: false,
        is_draining: false,
        warnings: Vec::new(),
        unreported_leases: 0,
        pools: pools.into(),
        crowded: Vec::new(),
    }
}

/// One pool, `hours` into an outage, with `free` slots left.
fn pools_after(hours: u32, free: u64) -> Vec<PoolBudget> {
    vec![pool(
        1,
        "lan",
        free,
        (HOUR * 24).saturating_sub(HOUR * hours),
    )]
}

// Covers FO-904.
#[test]
fn summary_shows_time_left_and_lowest_reserve() {
    let mut busy = pool(2, "homes", 30, HOUR * 4);
    busy.rate = LeaseRate {
        leases: 60,
        period: Duration::from_secs(600),
    };
    let mut budget = budget(1000, Some(280), vec![pool(1, "lan", 90, HOUR * 23), busy]);
    budget.unreported_leases = 7;
    assert_eq!(
        budget.summary(),
        "This frontend has been disconnected from the store for 12m. New clients can be served from 2 of 2 \
         pools for at least 4h; pool homes has the lowest reserve, 30 free (enough for 5m at the current \
         rate). Existing leases in homes can be extended for another 4h; after that, renewals are limited \
         to the remaining lifetime acknowledged by the store (at most 1d 6h). 7 leases have not been \
         reported to the store yet."
    );
    assert_eq!(
        budget.pool_summary(),
        "homes: 30 addresses available, autonomy for 4h; lan: 90 addresses available, autonomy for 23h"
    );
}

// Covers FO-904.
#[test]
fn summary_is_hypothetical_while_store_is_reachable() {
    let budget = budget(1000, None, vec![pool(1, "lan", 100, Duration::MAX)]);
    assert_eq!(
        budget.summary(),
        "The store is reachable. New clients could be served without the store from 1 of 1 pool for an \
         unlimited time; pool lan has the lowest reserve, 100 free."
    );
    assert_eq!(budget.unreachable_for(), None);
}

// Covers FO-911.
#[test]
fn summary_explains_expired_autonomy() {
    let mut budget = budget(
        100_000,
        Some(10_000),
        vec![pool(1, "lan", 90, Duration::ZERO)],
    );
    assert_eq!(
        budget.summary(),
        "This frontend has been disconnected from the store for 1d 1h. New clients cannot be served: this \
         frontend's `autonomy` has expired. Existing leases cannot be extended: renewals are limited to the \
         remaining lifetime acknowledged by the store (at most 1d 6h)."
    );
    budget.is_superseded = true;
    assert!(
        budget.summary().contains("a newer process is running"),
        "{}",
        budget.summary()
    );
    Arc::make_mut(&mut budget.pools)[0].known = Some(LeaseTotals {
        active: 3,
        acknowledged_left: Duration::ZERO,
    });
    assert!(
        budget.summary().contains("have run out"),
        "{}",
        budget.summary()
    );
}

#[test]
fn summary_explains_how_to_undrain() {
    let mut budget = budget(10, None, vec![pool(1, "lan", 0, HOUR)]);
    budget.is_draining = true;
    let text = budget.summary();
    assert!(
        text.contains("fe-a is drained; run `leasehold frontend undrain fe-a` to resume."),
        "{text}"
    );
    assert!(!text.contains("exhausted"), "{text}");
}

// Covers FO-904.
#[test]
fn summary_shows_store_was_never_reached() {
    let mut budget = budget(70, Some(10), vec![]);
    budget.store = StoreReachability::Unreachable {
        since: at(10),
        was_reached: false,
    };
    assert_eq!(
        budget.summary(),
        "The store has not been reached since this frontend started 1m ago. This frontend has no pools and \
         cannot serve clients."
    );
    budget.store_problem = Some("s1:7547: session refused: fe-a is not named".to_owned());
    assert!(
        budget.summary().starts_with(
            "This frontend has had no store session since it started 1m ago: s1:7547: session refused: fe-a \
             is not named. This frontend has no pools"
        ),
        "{}",
        budget.summary()
    );
}

// Covers FO-904.
#[test]
fn pool_summary_is_truncated() {
    let pools = (0..1000).map(|n| pool(n, "p", 50, HOUR)).collect();
    let text = budget(10, Some(1), pools).pool_summary();
    assert!(
        text.ends_with("; 984 more") && text.matches("addresses available").count() == 16,
        "{text}"
    );
}

// Covers FO-904.
#[test]
fn outage_is_reported_at_start_every_minute_and_at_end() {
    let mut notices = Notices::default();
    let mut reported = Vec::new();
    for second in 0..400 {
        let lost_at = (100..300).contains(&second).then_some(100);
        let due = notices.poll(&budget(second, lost_at, pools_after(0, 90)));
        reported.extend(due.into_iter().map(|notice| (second, notice)));
    }
    let lasted = Duration::from_secs(200);
    assert_eq!(
        reported,
        [
            (102, Notice::Unreachable),
            (162, Notice::StillUnreachable),
            (222, Notice::StillUnreachable),
            (282, Notice::StillUnreachable),
            (300, Notice::Recovered { lasted }),
        ]
    );
    assert_eq!((GRACE.as_secs(), LOG_INTERVAL.as_secs()), (2, 60));
}

#[test]
fn outage_within_grace_period_is_not_reported() {
    let mut notices = Notices::default();
    for (second, lost_at) in [
        (0, None),
        (1, Some(1)),
        (2, Some(1)),
        (3, None),
        (4, Some(4)),
        (5, None),
    ] {
        assert_eq!(
            notices.poll(&budget(second, lost_at, pools_after(0, 90))),
            []
        );
    }
}

#[test]
fn recovery_between_polls_is_reported() {
    let mut notices = Notices::default();
    assert_eq!(
        notices.poll(&budget(10, Some(1), pools_after(0, 90))),
        [Notice::Unreachable]
    );
    let back = Notice::Recovered {
        lasted: Duration::from_secs(19),
    };
    assert_eq!(
        notices.poll(&budget(21, Some(20), pools_after(0, 90))),
        [back]
    );
    assert_eq!(
        notices.poll(&budget(22, Some(20), pools_after(0, 90))),
        [Notice::Unreachable]
    );
}

// Covers FO-904.
#[test]
fn each_autonomy_threshold_is_reported_once() {
    let mut notices = Notices::default();
    let mut reported = Vec::new();
    for hour in 0..30 {
        for second in [0, 1] {
            let budget = budget(
                u64::from(hour) * 3600 + second + 10,
                Some(0),
                pools_after(hour, 90),
            );
            for notice in notices.poll(&budget) {
                if let Notice::AutonomyBelow { percent, left, .. } = notice {
                    reported.push((hour, percent, left));
                }
            }
        }
    }
    assert_eq!(
        reported,
        [(13, 50, HOUR * 11), (20, 20, HOUR * 4), (23, 5, HOUR)]
    );
}

// Covers FO-904.
#[test]
fn free_slot_thresholds_and_exhaustion_are_reported() {
    let mut notices = Notices::default();
    assert_eq!(
        notices.poll(&budget(10, Some(0), pools_after(0, 26))),
        [Notice::Unreachable]
    );
    let mut reported = Vec::new();
    for free in [26, 25, 24, 25, 24, 10, 5, 4, 1, 0, 0] {
        for notice in notices.poll(&budget(20, Some(0), pools_after(0, free))) {
            let Notice::FreeBelow { percent, free, .. } = notice else {
                panic!("{notice:?}")
            };
            reported.push((percent, free));
        }
    }
    assert_eq!(reported, [(25, 24), (5, 4), (0, 0)]);
}

// Covers FO-904.
#[test]
fn only_lowest_crossed_threshold_is_reported() {
    let mut notices = Notices::default();
    notices.poll(&budget(10, Some(0), pools_after(0, 90)));

    let pool = "lan".to_owned();
    let left = Duration::ZERO;
    assert_eq!(
        notices.poll(&budget(11, Some(0), pools_after(24, 0))),
        [
            Notice::AutonomyBelow {
                pool: pool.clone(),
                percent: 5,
                left
            },
            Notice::FreeBelow {
                pool,
                percent: 0,
                free: 0
            }
        ]
    );
}

#[test]
fn thresholds_crossed_before_outage_get_no_extra_notice() {
    let mut notices = Notices::default();
    assert_eq!(
        notices.poll(&budget(10, Some(0), pools_after(20, 3))),
        [Notice::Unreachable]
    );
    assert_eq!(notices.poll(&budget(11, Some(0), pools_after(20, 3))), []);
}

#[test]
fn unlimited_autonomy_crosses_nothing() {
    let mut unlimited = pool(1, "lan", 90, Duration::MAX);
    unlimited.autonomy = Duration::MAX;
    let mut notices = Notices::default();
    assert_eq!(
        notices.poll(&budget(10, Some(0), vec![unlimited.clone()])),
        [Notice::Unreachable]
    );
    assert_eq!(notices.poll(&budget(11, Some(0), vec![unlimited])), []);
}

#[test]
fn tracker_records_outage_start_and_prior_reachability() {
    let mut tracker = ReachabilityTracker::default();
    assert!(!tracker.update(at(5), false));
    assert_eq!(
        tracker.state(),
        StoreReachability::Unreachable {
            since: at(5),
            was_reached: false
        }
    );
    assert!(!tracker.update(at(6), false));
    assert_eq!(
        tracker.state(),
        StoreReachability::Unreachable {
            since: at(5),
            was_reached: false
        }
    );
    assert!(!tracker.update(at(7), true));
    assert_eq!(tracker.state(), StoreReachability::Reachable);
    assert!(tracker.update(at(8), false));
    assert!(!tracker.update(at(9), false));
    assert_eq!(
        tracker.state(),
        StoreReachability::Unreachable {
            since: at(8),
            was_reached: true
        }
    );
}

#[test]
fn pools_behind_a_lookup_do_not_count_as_serving_new_clients() {
    let access = PoolBudget {
        link: "access".to_owned(),
        needs_lookup: true,
        ..pool(2, "homes", 30, HOUR)
    };
    let summary = budget(1000, Some(280), vec![pool(1, "lan", 90, HOUR), access]).summary();
    for part in [
        "from 1 of 2 pools",
        "pool lan has",
        "cannot be served on link access",
    ] {
        assert!(summary.contains(part), "{summary}");
    }
}

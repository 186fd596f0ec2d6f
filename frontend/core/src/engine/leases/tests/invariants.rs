//! The checks of the lease table, on tables that are damaged on purpose.

use super::{Fixture, PARTNER, POOL};
use crate::engine::leases::invariants::check_all;
use crate::engine::leases::ranges::Vacancy;
use crate::engine::leases::{Violation, Violations};

#[test]
fn a_scan_counts_a_leased_address_that_is_listed_as_free() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.leases.scan(fx.now());
    assert_eq!(fx.leases.violations(), Violations::default());

    fx.leases
        .table_mut()
        .ranges_mut()
        .set(POOL, prefix, Vacancy::Taken, Vacancy::Vacant);
    fx.leases.scan(fx.now());
    assert_eq!(
        fx.leases.violations(),
        Violations {
            count: 1,
            first: Some(Violation::ListedAsFree(prefix))
        }
    );
    for client in 2..=16 {
        assert_ne!(
            fx.create(client).unwrap().prefix,
            prefix,
            "the frontend keeps serving, and safely"
        );
    }
    fx.leases
        .table_mut()
        .ranges_mut()
        .set(POOL, prefix, Vacancy::Vacant, Vacancy::Taken);
}

#[test]
fn a_lost_update_is_found() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let queue = std::mem::take(fx.leases.table_mut().dirty_mut());
    assert_eq!(
        fx.leases.check_invariants(),
        Err(Violation::UpdateLost(prefix))
    );
    *fx.leases.table_mut().dirty_mut() = queue;
}

// Covers R1.
#[test]
fn a_usable_range_of_another_session_is_found() {
    let fx = Fixture::ready();
    assert_eq!(
        check_all(fx.leases.table(), PARTNER),
        Err(Violation::ForeignRange(POOL))
    );
}

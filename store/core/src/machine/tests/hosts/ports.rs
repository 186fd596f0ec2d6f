//! A port serves one client at a time.

use super::{OUTSIDE, duid, host, port, serving};
use crate::machine::Command;
use crate::machine::tests::fixture::{Fixture, address};
use leasehold_model::host::Access::{Only, Paused};
use leasehold_proto::lease::UpdateKind::{Adopt, Promise, Release};
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate};
use leasehold_proto::types::Epoch;

/// Client 1 has released the lease and client 2 has claimed it. One session has not seen that and has an unreported
/// promise.
pub(super) fn claimed_by_another() -> (Fixture, Epoch, LeaseUpdate) {
    let (mut fx, a, b) = serving(port("flat", OUTSIDE));
    fx.report_now(a, Adopt, OUTSIDE, 1);
    fx.report_now(a, Promise, OUTSIDE, 1);
    fx.report_now(b, Adopt, OUTSIDE, 2);
    assert_eq!(
        fx.access(OUTSIDE),
        Some(Only(duid(1))),
        "its lease is still valid"
    );
    fx.report_now(a, Release, OUTSIDE, 1);
    let unreported = fx.fixed(Promise, OUTSIDE, 1);
    fx.report_now(a, Adopt, OUTSIDE, 2);
    fx.acknowledge(a);
    assert_eq!(fx.access(OUTSIDE), Some(Paused(duid(1))));
    (fx, b, unreported)
}

// Covers R10.
#[test]
fn a_port_goes_to_the_next_client_when_all_have_acknowledged() {
    let (mut fx, b, _) = claimed_by_another();
    fx.report_now(b, Adopt, OUTSIDE, 3);
    fx.acknowledge(b);
    assert_eq!(
        (fx.access(OUTSIDE), &fx.reserved(OUTSIDE).lease),
        (Some(Only(duid(2))), &None)
    );
}

// Covers R10.
#[test]
fn next_client_of_port_waits_for_late_promise() {
    let (mut fx, b, unreported) = claimed_by_another();
    fx.report_fixed(b, unreported);
    fx.acknowledge(b);
    assert_eq!(fx.changes_at(OUTSIDE, 607_600), Some(Only(duid(2))));
}

// Covers R10.
#[test]
fn the_first_client_of_a_port_claims_it_back() {
    let (mut fx, b, _) = claimed_by_another();
    fx.report_now(b, Adopt, OUTSIDE, 1);
    fx.acknowledge(b);
    assert_eq!(fx.access(OUTSIDE), Some(Only(duid(1))));
    assert!(!fx.machine.is_reservation_waiting(address(OUTSIDE)));
}

#[test]
fn the_history_has_the_fixed_leases_of_a_port_and_no_claims() {
    use leasehold_proto::v1::ChangeKind::{Leased, Released};
    assert_eq!(claimed_by_another().0.take_changes(), [Leased, Released]);
}

// Covers R10.
#[test]
fn a_replacement_router_waits_visibly_and_one_override_suffices_after_a_crash() {
    let (mut fx, a, _) = serving(port("flat", OUTSIDE));
    fx.report_now(a, Adopt, OUTSIDE, 1);
    for _ in 0..2 {
        fx.report_now(a, Promise, OUTSIDE, 1);
        assert!(!fx.machine.is_reservation_waiting(address(OUTSIDE)));
        fx.report_now(a, Adopt, OUTSIDE, 2);
        assert_eq!(fx.obstacles(address(OUTSIDE)), ["lease 607600"]);
    }
    assert_eq!(
        fx.restarted().machine.contender_for(address(OUTSIDE)),
        Some(&duid(2))
    );
    let b = fx.open("b");
    fx.apply(vec![Command::FreeLease(address(OUTSIDE))]);
    fx.acknowledge_all([a, b]);
    assert_eq!(fx.access(OUTSIDE), Some(Only(duid(2))));
}

// Covers R10.
#[test]
fn another_interfaces_claim_removes_only_an_expired_lease() {
    let (mut fx, a, _) = serving(host("laptop", 1, OUTSIDE));
    fx.report_now(a, Promise, OUTSIDE, 1);
    fx.report_now(a, Adopt, OUTSIDE, 2);
    assert!(fx.machine.is_reservation_waiting(address(OUTSIDE)));
    (0..7).for_each(|_| {
        fx.advance(100);
        fx.acknowledge(a);
    });
    assert!(
        !fx.machine.is_reservation_waiting(address(OUTSIDE))
            && fx.reserved(OUTSIDE).lease.is_some()
    );
    fx.report_now(a, Adopt, OUTSIDE, 2);
    assert_eq!(fx.reserved(OUTSIDE).lease, None);
}

#[test]
fn format_3_records_neither_interfaces_nor_contenders() {
    for format in [3, 4] {
        let (mut fx, a, _) = serving(host("laptop", 1, OUTSIDE));
        let mut batch = fx.batch(a);
        let extra = LeaseExtra::with_interface(None, 7);
        batch.fixed = vec![
            LeaseUpdate {
                extra,
                ..fx.fixed(Promise, OUTSIDE, 1)
            },
            fx.fixed(Adopt, OUTSIDE, 2),
        ];

        fx.apply_as(format, vec![Command::Session(batch.into())]);
        let has_interface = fx.reserved(OUTSIDE).lease.as_ref().unwrap().extra.is_some();
        assert_eq!(
            [
                has_interface,
                fx.machine.is_reservation_waiting(address(OUTSIDE))
            ],
            [format == 4; 2]
        );
    }
}

//! A port serves one client at a time.

use super::{OUTSIDE, duid, port, serving};
use crate::machine::tests::lab::{Lab, address};
use leasehold_proto::host::Access::{Only, Paused};
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::lease::UpdateKind::{Adopt, Promise, Release};
use leasehold_proto::words::Epoch;

/// Client 1 has released the lease, and client 2 has claimed it. One session has not read that, and may have a promise to tell.
pub(super) fn claimed_by_another() -> (Lab, Epoch, LeaseUpdate) {
    let (mut lab, a, b) = serving(port("flat", OUTSIDE));
    lab.tell_now(a, Adopt, OUTSIDE, 1);
    lab.tell_now(a, Promise, OUTSIDE, 1);
    lab.tell_now(b, Adopt, OUTSIDE, 2);
    assert_eq!(lab.access(OUTSIDE), Some(Only(duid(1))), "its lease lasts");
    lab.tell_now(a, Release, OUTSIDE, 1);
    let untold = lab.fixed(Promise, OUTSIDE, 1);
    lab.tell_now(a, Adopt, OUTSIDE, 2);
    lab.acknowledge(a);
    assert_eq!(lab.access(OUTSIDE), Some(Paused(duid(1))));
    (lab, b, untold)
}

#[test]
fn r10_a_port_goes_to_the_next_client_when_all_have_acknowledged() {
    let (mut lab, b, _) = claimed_by_another();
    lab.tell_now(b, Adopt, OUTSIDE, 3);
    lab.acknowledge(b);
    assert_eq!((lab.access(OUTSIDE), &lab.reserved(OUTSIDE).lease), (Some(Only(duid(2))), &None));
}

#[test]
fn r10_the_next_client_of_a_port_waits_for_a_promise_that_was_untold() {
    let (mut lab, b, untold) = claimed_by_another();
    lab.tell_fixed(b, untold);
    lab.acknowledge(b);
    assert_eq!(lab.changes_at(OUTSIDE, 607_600), Some(Only(duid(2))));
}

#[test]
fn r10_the_first_client_of_a_port_claims_it_back() {
    let (mut lab, b, _) = claimed_by_another();
    lab.tell_now(b, Adopt, OUTSIDE, 1);
    lab.acknowledge(b);
    assert_eq!(lab.access(OUTSIDE), Some(Only(duid(1))));
    assert!(!lab.machine.reservation_waits(address(OUTSIDE)));
}

#[test]
fn the_history_has_the_fixed_leases_of_a_port_and_no_claims() {
    use leasehold_proto::v1::ChangeKind::{Leased, Released};
    assert_eq!(claimed_by_another().0.take_changes(), [Leased, Released]);
}

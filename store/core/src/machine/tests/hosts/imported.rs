//! Imported leases of reserved addresses.

use super::ports::claimed_by_another;
use super::{INSIDE, OUTSIDE, duid, host, port, serving};
use crate::machine::tests::imported::{import, lease};
use crate::machine::tests::lab::{Lab, address};
use leasehold_proto::host::Access::Only;
use leasehold_proto::lease::UpdateKind::{Adopt, Promise};
use leasehold_proto::v1::ImportChange::{Fixed, PerhapsFixed, Refused, Taken};

#[test]
fn r10_an_imported_lease_keeps_other_clients_off_a_port() {
    let (mut lab, a, _) = serving(port("flat", OUTSIDE));
    assert_eq!(import(&mut lab, lease(OUTSIDE, 1, 100), false), PerhapsFixed);
    lab.tell_now(a, Adopt, OUTSIDE, 2);
    assert_eq!(lab.access(OUTSIDE), Some(Only(duid(1))));
}

#[test]
fn r10_an_import_takes_a_reservation_from_a_client_with_an_untold_promise_only_by_order() {
    let (mut lab, _, _) = claimed_by_another();
    assert_eq!(import(&mut lab, lease(OUTSIDE, 3, 100), false), Refused);
    assert_eq!(import(&mut lab, lease(OUTSIDE, 3, 100), true), PerhapsFixed);
    assert_eq!(lab.access(OUTSIDE), Some(Only(duid(3))));
}

#[test]
fn r10_a_renewal_at_the_other_server_outlasts_a_removed_host() {
    let mut lab = Lab::new();
    lab.put(host("h", 1, INSIDE)).unwrap();
    assert_eq!(import(&mut lab, lease(INSIDE, 1, 50), false), Fixed);
    lab.remove_host("h").unwrap();
    assert_eq!(import(&mut lab, lease(INSIDE, 1, 500), false), Fixed);
    lab.pass(490);
    lab.pass(1);
    assert!(lab.machine.reservation(address(INSIDE)).is_some());
}

#[test]
fn r2_an_import_never_shortens_a_fixed_lease() {
    let (mut lab, a, _) = serving(host("h", 1, INSIDE));
    lab.tell_now(a, Promise, INSIDE, 1);
    let promised = lab.reserved(INSIDE).lease.as_ref().unwrap().valid_until;
    lab.put(host("h", 2, INSIDE)).unwrap();
    assert_eq!(import(&mut lab, lease(INSIDE, 1, 10), true), Taken);
    assert_eq!(lab.lease(address(INSIDE)).valid_until, promised);
}

//! R11: restored reservations are unconfirmed.

use super::{INSIDE, OUTSIDE, host, port, serving};
use crate::machine::RestoreOptions;
use crate::machine::tests::fixture::{Fixture, address};
use crate::machine::tests::restore::{restore_with, wait_secs};
use crate::machine::tests::unconfirmed::aged;
use leasehold_proto::host::Access;
use leasehold_proto::lease::Confirmation::{Confirmed, Disputed, Outdated, Restored};
use leasehold_proto::lease::UpdateKind::{Adopt, Promise};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::v1;
use std::num::NonZeroU64;

fn leased(host: v1::Host) -> Fixture {
    let (mut fx, a, _) = serving(host);
    fx.report_now(a, Adopt, OUTSIDE, 1);
    fx.report_now(a, Promise, OUTSIDE, 1);
    fx
}

#[test]
fn r11_a_reservation_is_unconfirmed_until_the_wait_ends_unless_the_operator_vouches_for_it() {
    let printer = || host("printer", 1, OUTSIDE);
    let same_network = || RestoreOptions { ahead_seed: NonZeroU64::new(1), ..aged(700) };
    for (old, options, expected) in [
        (leased(printer()), aged(500), Restored),
        (leased(printer()), aged(700), Outdated),
        (serving(printer()).0, aged(1), Outdated),
        (leased(printer()), same_network(), Confirmed),
        (leased(port("flat", OUTSIDE)), same_network(), Outdated),
        (restore_with(&leased(printer()), aged(700)), same_network(), Outdated),
    ] {
        let mut fx = restore_with(&old, options).restarted();
        assert_eq!(fx.reserved(OUTSIDE).confirmation, expected);
        assert!(expected == Confirmed || fx.machine.next_due().is_some());
        fx.advance(wait_secs());
        assert_eq!((fx.reserved(OUTSIDE).confirmation, fx.machine.unconfirmed()), (Confirmed, (0, 0)));
    }
}

#[test]
fn r11_a_renewal_confirms_a_reservation_and_another_clients_claim_disputes_it() {
    for (kind, client, expected, conflicts) in [(Promise, 1, Confirmed, 0), (Adopt, 2, Disputed, 1)] {
        let mut fx = restore_with(&leased(port("flat", OUTSIDE)), aged(1));
        let a = fx.open("a");
        let events = fx.report_now(a, kind, OUTSIDE, client).events;
        assert!(events.iter().any(|e| matches!(e.event, StoreEvent::Host(_))), "sessions are notified");
        fx.report_now(a, kind, OUTSIDE, client);
        assert_eq!(
            (fx.reserved(OUTSIDE).confirmation, fx.machine.conflicts().count()),
            (expected, conflicts)
        );
    }
}

#[test]
fn r11_reserving_an_unconfirmed_lease_does_not_give_it_back() {
    let mut old = Fixture::new();
    let a = old.open("a");
    old.grant(a, 1);
    old.promise(a, address(INSIDE), 1).unwrap();
    let mut fx = restore_with(&old, aged(1));
    fx.put(host("printer", 1, INSIDE)).unwrap();
    assert_eq!(fx.access(INSIDE), Some(Access::Nobody));
}

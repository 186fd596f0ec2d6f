//! R11: restored reservations are unconfirmed.

use super::{INSIDE, OUTSIDE, host, port, serving};
use crate::machine::tests::fixture::{Fixture, address};
use crate::machine::tests::restore::{restore_with, wait_secs};
use crate::machine::tests::unconfirmed::aged;
use crate::machine::{Command, Outcome, OverrideRefusal, RestoreOptions, Vouch};
use leasehold_model::host::Access;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::Confirmation::{Confirmed, Disputed, Outdated, Restored};
use leasehold_proto::lease::UpdateKind::{Adopt, Promise};
use leasehold_proto::v1;

fn leased(host: v1::Host) -> Fixture {
    let (mut fx, a, _) = serving(host);
    fx.report_now(a, Adopt, OUTSIDE, 1);
    fx.report_now(a, Promise, OUTSIDE, 1);
    fx
}

// Covers R11.
#[test]
fn a_reservation_is_unconfirmed_until_the_wait_ends_unless_the_operator_vouches_for_it() {
    let printer = || host("printer", 1, OUTSIDE);
    let same_network = || RestoreOptions {
        same_network: true,
        ..aged(700)
    };
    for (old, options, expected) in [
        (leased(printer()), aged(500), Restored),
        (leased(printer()), aged(700), Outdated),
        (serving(printer()).0, aged(1), Outdated),
        (leased(printer()), same_network(), Confirmed),
        (leased(port("flat", OUTSIDE)), same_network(), Outdated),
        (
            restore_with(&leased(printer()), aged(700)),
            same_network(),
            Outdated,
        ),
    ] {
        let mut fx = restore_with(&old, options).restarted();
        assert_eq!(fx.reserved(OUTSIDE).confirmation, expected);
        assert!(expected == Confirmed || fx.machine.next_due().is_some());
        fx.advance(wait_secs());
        assert_eq!(
            (fx.reserved(OUTSIDE).confirmation, fx.machine.unconfirmed()),
            (Confirmed, (0, 0))
        );
    }
}

// Covers R11.
#[test]
fn a_renewal_confirms_a_reservation_and_another_clients_claim_disputes_it() {
    for (kind, client, expected, conflicts) in [(Promise, 1, Confirmed, 0), (Adopt, 2, Disputed, 1)]
    {
        let mut fx = restore_with(&leased(port("flat", OUTSIDE)), aged(1));
        let a = fx.open("a");
        let events = fx.report_now(a, kind, OUTSIDE, client).events;
        assert!(
            events
                .iter()
                .any(|e| matches!(e.event, StoreEvent::Host(_))),
            "sessions are notified"
        );
        fx.report_now(a, kind, OUTSIDE, client);
        assert_eq!(
            (
                fx.reserved(OUTSIDE).confirmation,
                fx.machine.conflicts().count()
            ),
            (expected, conflicts)
        );
    }
}

// Covers R11.
#[test]
fn reserving_an_unconfirmed_lease_does_not_give_it_back() {
    let mut old = Fixture::new();
    let a = old.open("a");
    old.grant(a, 1);
    old.promise(a, address(INSIDE), 1).unwrap();
    let mut fx = restore_with(&old, aged(1));
    fx.put(host("printer", 1, INSIDE)).unwrap();
    assert_eq!(fx.access(INSIDE), Some(Access::Nobody));
}

// Covers R11.
#[test]
fn a_later_override_has_the_effect_that_it_would_have_had_in_the_restore() {
    for (same_network, trust_renewals) in [(true, false), (false, true), (true, true)] {
        for old in [
            leased(host("printer", 1, OUTSIDE)),
            leased(port("flat", OUTSIDE)),
        ] {
            let at_once = restore_with(
                &old,
                RestoreOptions {
                    same_network,
                    trust_renewals,
                    ..aged(700)
                },
            );
            let mut fx = restore_with(&old, aged(700));
            fx.advance(100);
            let applied = fx.apply(vec![Command::Vouch(Vouch {
                same_network,
                trust_renewals,
                after: None,
            })]);
            assert_eq!(applied.outcomes, [Outcome::Overridden(Ok(None))]);
            assert_eq!(fx.restarted().reserved(OUTSIDE), at_once.reserved(OUTSIDE));
            assert_eq!(fx.machine.held_pools(), at_once.machine.held_pools());
        }
    }
    let mut twice = restore_with(
        &restore_with(&leased(host("printer", 1, OUTSIDE)), aged(700)),
        aged(1),
    )
    .restarted();
    let applied = twice.apply(vec![Command::Vouch(Vouch {
        same_network: true,
        ..Vouch::default()
    })]);
    assert_eq!(
        applied.outcomes,
        [Outcome::Overridden(Err(OverrideRefusal::EarlierRestore))]
    );
}

// Covers R11.
#[test]
fn a_pool_waits_for_the_lifetime_of_a_reservation_in_it_and_for_no_other() {
    for (at, waits_longer) in [(INSIDE, true), (OUTSIDE, false)] {
        let mut old = Fixture::new();
        old.put(v1::Host {
            valid_lifetime_secs: 90_000,
            ..host("printer", 1, at)
        })
        .unwrap();
        let mut fx = restore_with(&old, aged(1));
        fx.advance(wait_secs());
        assert_eq!(fx.machine.held_pools().len(), usize::from(waits_longer));
        assert_eq!(fx.reserved(at).confirmation, Outdated);
    }
}

// Covers R11.
#[test]
fn opening_a_pool_confirms_only_its_own_reservations() {
    let mut old = Fixture::new();
    old.put(host("inside", 1, INSIDE)).unwrap();
    old.put(host("outside", 2, OUTSIDE)).unwrap();
    let mut fx = restore_with(&old, aged(1));
    fx.apply(vec![Command::OpenPools(v1::OpenPools {
        names: vec!["pool".into()],
        unused: Vec::new(),
    })]);
    assert_eq!(
        [INSIDE, OUTSIDE].map(|at| fx.reserved(at).confirmation),
        [Confirmed, Outdated]
    );
}

//! Leases that an operator ends or puts into quarantine.

use super::fixture::{Fixture, MCLT_SECS, address};
use crate::machine::{Command, Outcome, QuarantineAction, QuarantineRequest};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Epoch;
use leasehold_proto::v1::ChangeKind;

const PROMISED_SECS: u64 = MCLT_SECS as u64;

fn leased() -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    (fx, a)
}

/// Applies a quarantine action to this client's lease and returns whether it succeeded.
fn quarantine(fx: &mut Fixture, action: QuarantineAction, client: u8) -> bool {
    let binding = fx
        .update(UpdateKind::Promise, address(0x10), client)
        .binding;
    let command = Command::Quarantine(QuarantineRequest {
        prefix: address(0x10),
        binding,
        action,
    });
    fx.apply(vec![command]).outcomes == [Outcome::Quarantined(true)]
}

fn state_after(fx: &mut Fixture, a: Epoch, secs: u64) -> LeaseState {
    fx.advance_with(a, secs - secs % 60);
    fx.advance(secs % 60);
    fx.acknowledge(a);
    fx.state(address(0x10))
}

// Covers R2.
#[test]
fn a_lease_that_an_operator_ends_waits_for_every_promise() {
    let (mut fx, a) = leased();
    assert!(quarantine(&mut fx, QuarantineAction::End, 1));
    assert_eq!(fx.take_changes(), [ChangeKind::Leased, ChangeKind::Ended]);
    assert_eq!(
        state_after(&mut fx, a, PROMISED_SECS - 10),
        LeaseState::Abandoned
    );
    // A frontend extends the lease before seeing the quarantine.
    fx.promise(a, address(0x10), 1).unwrap();
    assert_eq!(
        state_after(&mut fx, a, PROMISED_SECS - 10),
        LeaseState::Abandoned
    );
    assert_eq!(state_after(&mut fx, a, PROMISED_SECS), LeaseState::Free);
    assert_eq!(fx.machine.quarantine_count(), 0);
}

#[test]
fn quarantine_duration_survives_restart() {
    let (mut fx, a) = leased();
    assert!(quarantine(&mut fx, QuarantineAction::Hold(3_000_000), 1));
    assert!(
        quarantine(&mut fx, QuarantineAction::End, 1),
        "which does not shorten it"
    );
    let mut fx = fx.restarted();
    assert_eq!(state_after(&mut fx, a, 2900), LeaseState::Abandoned);
    assert_eq!(state_after(&mut fx, a, 200), LeaseState::Free);
}

#[test]
fn operator_can_lift_infinite_and_decline_quarantines() {
    let (mut fx, a) = leased();
    assert!(quarantine(&mut fx, QuarantineAction::Hold(u64::MAX), 1));
    assert_eq!(
        fx.machine.quarantine_until(address(0x10)),
        Some(ClusterTime::NEVER)
    );
    assert_eq!(state_after(&mut fx, a, 5000), LeaseState::Abandoned);
    assert!(quarantine(&mut fx, QuarantineAction::Lift, 1));
    assert_eq!(state_after(&mut fx, a, 0), LeaseState::Free);

    fx.promise(a, address(0x10), 2).unwrap();
    let declined = fx.update(UpdateKind::Decline, address(0x10), 2);
    fx.report(
        a,
        LeaseUpdate {
            base_version: fx.index(),
            ..declined
        },
    )
    .unwrap();
    assert!(quarantine(&mut fx, QuarantineAction::Lift, 2));
    // A client does not use an address that it has declined.
    assert_eq!(state_after(&mut fx, a, 10), LeaseState::Free);
}

#[test]
fn quarantine_ignores_other_clients_and_free_addresses() {
    let (mut fx, a) = leased();
    assert!(!quarantine(&mut fx, QuarantineAction::End, 2));
    assert!(!quarantine(&mut fx, QuarantineAction::Lift, 1));
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    assert_eq!(state_after(&mut fx, a, 3 * PROMISED_SECS), LeaseState::Free);
    assert!(!quarantine(&mut fx, QuarantineAction::Hold(1000), 1));
}

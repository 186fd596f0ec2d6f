//! Leases that an operator ends or puts into quarantine.

use super::lab::{Lab, MCLT_SECS, address};
use crate::machine::{Command, Outcome, QuarantineAct, QuarantineOrder};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1::ChangeKind;
use leasehold_proto::words::Epoch;

const PROMISED_SECS: u64 = MCLT_SECS as u64;

fn leased() -> (Lab, Epoch) {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    lab.promise(a, address(0x10), 1).unwrap();
    (lab, a)
}

/// Whether the order about the lease of this client was carried out.
fn order(lab: &mut Lab, act: QuarantineAct, client: u8) -> bool {
    let binding = lab.update(UpdateKind::Promise, address(0x10), client).binding;
    let order = Command::Quarantine(QuarantineOrder { prefix: address(0x10), binding, act });
    lab.apply(vec![order]).outcomes == [Outcome::Quarantined(true)]
}

fn state_after(lab: &mut Lab, a: Epoch, secs: u64) -> LeaseState {
    lab.pass_with(a, secs - secs % 60);
    lab.pass(secs % 60);
    lab.acknowledge(a);
    lab.state(address(0x10))
}

#[test]
fn r2_a_lease_that_an_operator_ends_waits_for_every_promise() {
    let (mut lab, a) = leased();
    assert!(order(&mut lab, QuarantineAct::End, 1));
    assert_eq!(lab.take_changes(), [ChangeKind::Leased, ChangeKind::Ended]);
    assert_eq!(state_after(&mut lab, a, PROMISED_SECS - 10), LeaseState::Abandoned);
    // A frontend that had not read of the order has extended it.
    lab.promise(a, address(0x10), 1).unwrap();
    assert_eq!(state_after(&mut lab, a, PROMISED_SECS - 10), LeaseState::Abandoned);
    assert_eq!(state_after(&mut lab, a, PROMISED_SECS), LeaseState::Free);
    assert!(lab.machine.quarantines.is_empty());
}

#[test]
fn a_quarantine_lasts_as_long_as_ordered_also_after_a_restart() {
    let (mut lab, a) = leased();
    assert!(order(&mut lab, QuarantineAct::Hold(3_000_000), 1));
    assert!(order(&mut lab, QuarantineAct::End, 1), "which does not shorten it");
    let mut lab = lab.restarted();
    assert_eq!(state_after(&mut lab, a, 2900), LeaseState::Abandoned);
    assert_eq!(state_after(&mut lab, a, 200), LeaseState::Free);
}

#[test]
fn an_operator_lifts_an_endless_quarantine_and_that_of_a_decline() {
    let (mut lab, a) = leased();
    assert!(order(&mut lab, QuarantineAct::Hold(u64::MAX), 1));
    assert_eq!(lab.machine.quarantine_until(address(0x10)), Some(ClusterTime::NEVER));
    assert_eq!(state_after(&mut lab, a, 5000), LeaseState::Abandoned);
    assert!(order(&mut lab, QuarantineAct::Lift, 1));
    assert_eq!(state_after(&mut lab, a, 0), LeaseState::Free);

    lab.promise(a, address(0x10), 2).unwrap();
    let declined = lab.update(UpdateKind::Decline, address(0x10), 2);
    lab.tell(a, LeaseUpdate { base_version: lab.index(), ..declined }).unwrap();
    assert!(order(&mut lab, QuarantineAct::Lift, 2));
    assert_eq!(state_after(&mut lab, a, PROMISED_SECS - 10), LeaseState::Abandoned);
    assert_eq!(state_after(&mut lab, a, PROMISED_SECS), LeaseState::Free);
}

#[test]
fn an_order_leaves_other_clients_and_free_addresses_alone() {
    let (mut lab, a) = leased();
    assert!(!order(&mut lab, QuarantineAct::End, 2));
    assert!(!order(&mut lab, QuarantineAct::Lift, 1));
    assert_eq!(lab.state(address(0x10)), LeaseState::Active);
    assert_eq!(state_after(&mut lab, a, 3 * PROMISED_SECS), LeaseState::Free);
    assert!(!order(&mut lab, QuarantineAct::Hold(1000), 1));
}

//! Frontends that left the configuration: the store takes what they still have to tell, and nothing after that.

use super::lab::{AUTONOMY_SECS, Lab, address, frontend, network};
use crate::machine::Command;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::session::UpdateRefusal;
use leasehold_proto::words::Epoch;
use std::sync::Arc;

/// Partner `b` has promised two leases, told one, and is taken out of the configuration.
fn left() -> (Lab, Epoch, Epoch) {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(b, 1);
    lab.promise(b, address(0x10), 1).unwrap();
    let mut alone = network();
    alone.relationships[0].secondary.clear();
    lab.configure(&alone);
    (lab, a, b)
}

#[test]
fn r4_who_left_the_configuration_tells_what_it_promised_before_and_changes_nothing_after_reading_so() {
    let (mut lab, _, b) = left();
    assert!(!lab.machine.names(&frontend("b")) && lab.machine.admits(&frontend("b"), b));
    assert!(!lab.machine.admits(&frontend("b"), Epoch::NONE), "it opens no new session");
    lab.promise(b, address(0x11), 2).unwrap();
    assert!(lab.machine.lease(address(0x11)).is_some(), "promised before it read that it left");
    lab.acknowledge(b);
    assert!(!lab.machine.admits(&frontend("b"), b));
    assert_eq!(lab.promise(b, address(0x11), 2).unwrap_err(), UpdateRefusal::NotGranted);
    assert_eq!(lab.promise(b, address(0x12), 3).unwrap_err(), UpdateRefusal::NotGranted);
    // Once the configuration names it again, it is a partner like any other.
    lab.configure(&network());
    assert!(lab.machine.admits(&frontend("b"), Epoch::NONE));
    lab.promise(b, address(0x11), 2).unwrap();
}

#[test]
fn r2_who_left_and_has_read_so_holds_nothing_back() {
    let (mut lab, a, b) = left();
    lab.acknowledge(b);
    lab.acknowledge(a);
    let released = lab.update(UpdateKind::Release, address(0x10), 1);
    lab.tell(a, LeaseUpdate { base_version: lab.index(), ..released }).unwrap();
    assert_eq!(lab.state(address(0x10)), LeaseState::Released);
    lab.acknowledge(a);
    assert_eq!(lab.state(address(0x10)), LeaseState::Free, "nobody is left who could have extended it");
}

#[test]
fn r4_who_left_and_never_reads_so_is_dead_for_certain_in_time_however_much_it_talks() {
    let (mut lab, a, b) = left();
    let mut taken = 0;
    for _ in 0..200 {
        lab.pass(30);
        lab.acknowledge(a);
        let batch = lab.batch(b);
        assert!(!lab.send(batch).0.extended, "its autonomy ends");
        taken += u32::from(lab.promise(b, address(0x10), 1).is_ok());
    }
    assert!(taken > 0 && taken < 200 && lab.promise(b, address(0x10), 1).is_err(), "{taken}");
    assert!(u64::from(taken) * 30 >= AUTONOMY_SECS, "not before its last promises are over");
    assert!(!lab.machine.admits(&frontend("b"), b));
}

#[test]
fn an_entry_of_format_2_lets_who_left_go_on_as_it_did() {
    let (mut lab, _, b) = left();
    let (mut has_read, mut batch) = (lab.batch(b), lab.batch(b));
    has_read.acked_index = lab.index();
    batch.updates.push(lab.update(UpdateKind::Promise, address(0x10), 1));
    for batch in [has_read, batch] {
        lab.apply_as(2, vec![Command::Session(Arc::new(batch))]);
    }
    let lease = lab.lease(address(0x10));
    assert_eq!((lease.epoch, lease.version), (b, lab.index()));
}

/// A lease waits until `a` is dead for certain. Then `b` is heard for the first time, which left before the lease
/// began. Only a node that did not restart meanwhile still has the reminder of `a`.
#[test]
fn r2_a_node_that_was_restarted_frees_leases_at_the_same_entry_as_the_others() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    let mut alone = network();
    alone.relationships[0].secondary.clear();
    lab.configure(&alone);
    lab.grant(a, 1);
    let promise = lab.update(UpdateKind::Promise, address(0x10), 1);
    lab.tell(a, LeaseUpdate { ack_until: promise.valid_until, ..promise }).unwrap();
    lab.promise(a, address(0x11), 2).unwrap();
    lab.apply(vec![Command::DeclareDown { frontend: frontend("a"), newest: a }]);
    let again = lab.open("a");
    let released = lab.update(UpdateKind::Release, address(0x10), 1);
    lab.tell(again, LeaseUpdate { base_version: lab.lease(address(0x10)).version, ..released }).unwrap();
    lab.acknowledge(again);
    let nothing_read = lab.batch(b);
    lab.send(nothing_read);
    let mut restarted = lab.restarted();
    for _ in 0..40 {
        for lab in [&mut lab, &mut restarted] {
            lab.pass(60);
        }
        assert!(lab.machine.rows().eq(restarted.machine.rows()));
    }
    assert_eq!(lab.state(address(0x10)), LeaseState::Free);
}

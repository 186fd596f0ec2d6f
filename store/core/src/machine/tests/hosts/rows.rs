//! Reservations on a node that restarts, and in a cluster that is founded anew.

use super::ports::claimed_by_another;
use super::{OUTSIDE, duid, host, port, serving};
use crate::machine::tests::lab::{Lab, address};
use crate::machine::{Command, Found, HOSTS_AT_ONCE, OldRows, Restored, STEP_MAX};
use leasehold_proto::host::Access::{Nobody, Only, Open};
use leasehold_proto::v1;

#[test]
fn r10_a_restarted_node_ends_a_wait_at_the_same_moment() {
    let (lab, ..) = claimed_by_another();
    let mut nodes = [lab.restarted(), lab];
    for node in &mut nodes {
        assert_eq!(node.changes_at(OUTSIDE, 907_900), Some(Only(duid(2))));
    }
    assert!(nodes[0].machine.rows().eq(nodes[1].machine.rows()));
}

#[test]
fn r10_many_reservations_end_in_steps_and_a_restart_between_them_changes_nothing() {
    let (mut lab, a, b) = serving(host("printer", 1, 5));
    let numbered = |n: u16| v1::Host { interface_id: n.to_be_bytes().into(), ..host(&format!("h{n}"), 2, n) };
    let hosts: Vec<_> = (OUTSIDE..).take(STEP_MAX + 52).map(numbered).collect();
    let pieces = || hosts.chunks(HOSTS_AT_ONCE);
    lab.apply(pieces().map(|hosts| Command::PutHosts { hosts: hosts.to_vec(), replace: false }).collect());
    lab.apply(
        pieces().map(|hosts| Command::RemoveHosts(hosts.iter().map(|h| h.name.clone()).collect())).collect(),
    );
    lab.all_read([a, b]);
    assert_eq!(lab.machine.next_due().map(|due| due.as_millis()), Some(1210), "the pause between rounds");
    for (secs, left) in [(0, STEP_MAX + 52), (1, 52), (0, 0)] {
        lab.wait(secs);
        let mut restarted = lab.restarted();
        assert_eq!(lab.apply(Vec::new()).events, restarted.apply(Vec::new()).events);
        assert!(lab.machine.rows().eq(restarted.machine.rows()));
        assert_eq!(lab.machine.waiting_reservations_above(None).count(), left);
    }
}

#[test]
fn r10_after_a_restore_reservations_go_on_and_none_begins_or_ends_before_the_longest_promise_is_over() {
    let (mut old, ..) = serving(v1::Host { valid_lifetime_secs: 9700, ..host("printer", 1, OUTSIDE) });
    old.put(port("flat", 5)).unwrap();
    old.put(host("camera", 2, 6)).unwrap();
    let mut lab = Lab::blank(old.now());
    lab.apply(vec![Command::RestoreRows { first: true, rows: OldRows(old.machine.rows().collect()) }]);
    let restored = Some(Restored { without_waiting: false, ahead_seed: None });
    let found = Found { cluster: "test".into(), incarnation: 2, server_duid_seed: [7; 16], restored };
    lab.apply(vec![Command::Found(found)]);
    lab.put(host("camera", 2, 7)).unwrap();
    assert_eq!([OUTSIDE, 5, 6, 7].map(|at| lab.access(at)), [Open, Nobody, Nobody, Nobody].map(Some));
    assert_eq!(lab.waits(address(6)), ["restore 10017000"]);
    assert_eq!(lab.changes_at(6, 10_017_000), None);
    assert_eq!([5, 7].map(|at| lab.access(at)), [Open, Open].map(Some));
}

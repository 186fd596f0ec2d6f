//! Reservations across restarts and restores.

use super::ports::claimed_by_another;
use super::{OUTSIDE, duid, host, port, serving};
use crate::machine::tests::fixture::{Fixture, address};
use crate::machine::{Bootstrap, Command, HOSTS_PER_COMMAND, OldRows, RestoreOptions, STEP_MAX};
use leasehold_model::host::Access::{Nobody, Only, Open};
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;

// Covers R10.
#[test]
fn restarted_node_ends_wait_at_the_same_time() {
    let (fx, ..) = claimed_by_another();
    let mut nodes = [fx.restarted(), fx];
    for node in &mut nodes {
        assert_eq!(node.changes_at(OUTSIDE, 907_900), Some(Only(duid(2))));
    }
    assert!(nodes[0].machine.rows().eq(nodes[1].machine.rows()));
}

// Covers R10.
#[test]
fn many_reservations_end_in_steps_and_a_restart_between_them_changes_nothing() {
    let (mut fx, a, b) = serving(host("printer", 1, 5));
    let numbered = |n: u16| v1::Host {
        interface_id: n.to_be_bytes().into(),
        ..host(&format!("h{n}"), 2, n)
    };
    let hosts: Vec<_> = (OUTSIDE..).take(STEP_MAX + 52).map(numbered).collect();
    let chunks = || hosts.chunks(HOSTS_PER_COMMAND);
    fx.apply(
        chunks()
            .map(|hosts| Command::PutHosts {
                hosts: hosts.to_vec(),
                replace: false,
            })
            .collect(),
    );
    fx.apply(
        chunks()
            .map(|hosts| Command::RemoveHosts(hosts.iter().map(|h| h.name.clone()).collect()))
            .collect(),
    );
    fx.acknowledge_all([a, b]);
    assert_eq!(
        fx.machine.next_due().map(|due| due.as_millis()),
        Some(1210),
        "the pause between rounds"
    );
    for (secs, left) in [(0, STEP_MAX + 52), (1, 52), (0, 0)] {
        fx.wait(secs);
        let mut restarted = fx.restarted();
        assert_eq!(
            fx.apply(Vec::new()).events,
            restarted.apply(Vec::new()).events
        );
        assert!(fx.machine.rows().eq(restarted.machine.rows()));
        assert_eq!(fx.machine.waiting_reservations_above(None).count(), left);
    }
}

// Covers R10.
#[test]
fn restore_keeps_reservations_and_defers_changes_until_promises_run_out() {
    let (mut old, ..) = serving(v1::Host {
        valid_lifetime_secs: 9700,
        ..host("printer", 1, OUTSIDE)
    });
    old.put(port("flat", 5)).unwrap();
    old.put(host("camera", 2, 6)).unwrap();
    let mut fx = Fixture::empty(old.now());
    fx.apply(vec![Command::RestoreRows {
        first: true,
        rows: OldRows(old.machine.rows().collect()),
    }]);
    let restored = Some(RestoreOptions::default());
    let bootstrap = Bootstrap {
        id: ClusterId(2),
        cluster: "test".into(),
        incarnation: 2,
        server_duid_seed: [7; 16],
        restored,
    };
    fx.apply(vec![Command::Bootstrap(bootstrap)]);
    fx.put(host("camera", 2, 7)).unwrap();
    assert_eq!(
        [OUTSIDE, 5, 6, 7].map(|at| fx.access(at)),
        [Open, Nobody, Nobody, Nobody].map(Some)
    );
    assert_eq!(fx.obstacles(address(6)), ["restore 10017000"]);
    assert_eq!(fx.changes_at(6, 10_017_000), None);
    assert_eq!([5, 7].map(|at| fx.access(at)), [Open, Open].map(Some));
}

#[test]
fn restarted_node_finds_and_orders_hosts_whose_names_differ_late() {
    let (mut fx, ..) = serving(host("printer", 1, 5));
    for n in (0..60_u16).map(|n| n * 37 % 60) {
        let name = format!("{}{n}", "a".repeat(usize::from(n % 3) * 12));
        fx.put(v1::Host {
            interface_id: n.to_be_bytes().into(),
            ..host(&name, 2, OUTSIDE + n)
        })
        .unwrap();
    }
    let restarted = fx.restarted().machine;
    assert!(restarted.hosts_after("").eq(fx.machine.hosts_after("")));
    for host in fx.machine.hosts_after("") {
        assert_eq!(
            [
                restarted.host_named(&host.name),
                restarted.host_with(&host.key)
            ],
            [Some(host); 2]
        );
    }
}

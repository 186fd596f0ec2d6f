//! Atomic changes of several hosts.

use super::{OUTSIDE, duid, host, serving};
use crate::machine::Command;
use leasehold_model::host::Access::{Only, Open};
use leasehold_proto::lease::UpdateKind::{Promise, Release};
use leasehold_proto::v1;

fn replace(put: &[v1::Host], remove: &[&str]) -> Command {
    Command::ReplaceHosts(v1::ReplaceHosts {
        put: put.to_vec(),
        remove: remove.iter().map(ToString::to_string).collect(),
    })
}

#[test]
fn a_rename_leaves_the_reservation_alone() {
    let (mut fx, a, _) = serving(host("old", 1, OUTSIDE));
    fx.report_now(a, Promise, OUTSIDE, 1);
    let before = fx.reserved(OUTSIDE).clone();

    fx.edit(replace(&[host("new", 1, OUTSIDE)], &["old"]))
        .unwrap();
    assert_eq!(*fx.reserved(OUTSIDE), before);
    let machine = fx.restarted().machine;
    assert!(machine.host_named("old").is_none() && machine.host_named("new").is_some());
}

// Covers R10.
#[test]
fn an_exchanged_address_waits_for_its_former_client() {
    let (mut fx, a, b) = serving(host("one", 1, OUTSIDE));
    fx.put(host("two", 2, 5)).unwrap();
    fx.report_now(a, Promise, OUTSIDE, 1);

    fx.edit(replace(&[host("one", 1, 5), host("two", 2, OUTSIDE)], &[]))
        .unwrap();
    fx.acknowledge_all([a, b]);
    assert_eq!(fx.access(5), Some(Open));
    assert_eq!(fx.access(OUTSIDE), Some(Only(duid(1))));

    fx.report_now(a, Release, OUTSIDE, 1);
    fx.advance(3600);
    assert_eq!(fx.access(OUTSIDE), Some(Open));
}

#[test]
fn one_refusal_aborts_the_whole_change() {
    let (mut fx, ..) = serving(host("old", 1, OUTSIDE));
    fx.put(host("stays", 2, 5)).unwrap();

    for wrong in [
        host("x", 3, OUTSIDE),
        host("x", 1, 6),
        host("x", 3, 5),
        host("x", 2, 6),
        host("new", 3, 6),
        host("old", 3, 6),
        host("not a name", 3, 6),
    ] {
        fx.edit(replace(&[host("new", 1, OUTSIDE), wrong], &["old"]))
            .unwrap_err();
        assert!(fx.machine.host_named("old").is_some() && fx.machine.host_named("new").is_none());
    }
    fx.edit(replace(&[], &["old", "unknown"])).unwrap_err();
}

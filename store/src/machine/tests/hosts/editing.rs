//! What clashes between hosts, of the store and of the network file.

use super::{INSIDE, OUTSIDE, host, serving};
use crate::machine::tests::lab::network;
use crate::machine::{Command, NetworkRefusal, Outcome};
use leasehold_proto::host::Access::{Nobody, Open};
use leasehold_proto::v1::{self, HostChange};

#[test]
fn r10_a_host_that_clashes_is_refused_with_the_name_of_the_other() {
    let (mut lab, ..) = serving(host("printer", 1, OUTSIDE));
    lab.configure(&v1::Network { hosts: vec![host("camera", 2, INSIDE)], ..network() });
    for (new, why) in [
        (host("new", 1, 5), "host `printer` of the store is the same client: merge the two"),
        (host("new", 3, INSIDE), "is reserved for host `camera` of the network file already"),
        (host("camera", 3, 5), "host `camera` stands in the network file: change it there"),
        (host("printer", 3, 5), "there is a host `printer` already: replace it, or choose another name"),
    ] {
        let refusal = lab.edit(Command::PutHosts { hosts: vec![new], replace: false }).unwrap_err();
        assert!(refusal.ends_with(why), "{refusal}");
    }
    assert_eq!(lab.put(host("printer", 1, OUTSIDE)), Ok(HostChange::Unchanged));
    assert_eq!(lab.remove_host("new"), Err("there is no host `new`".into()));
    let applied = lab.configure(&v1::Network { hosts: vec![host("camera", 1, 5)], ..network() });
    let why =
        "host `camera` of the network file: host `printer` of the store is the same client: merge the two";
    assert_eq!(applied.outcomes, [Outcome::NetworkRefused(NetworkRefusal::Invalid(vec![why.into()]))]);
    assert_eq!([5, INSIDE, OUTSIDE].map(|at| lab.access(at)), [None, Some(Open), Some(Open)]);
}

#[test]
fn r10_hosts_of_the_file_that_swap_addresses_wait_and_those_of_the_store_stay() {
    let (mut lab, a, b) = serving(host("printer", 1, OUTSIDE));
    let file = |x, y| v1::Network { hosts: vec![host("x", 2, x), host("y", 3, y)], ..network() };
    lab.configure(&file(5, 6));
    lab.configure(&file(6, 5));
    assert_eq!([5, 6, OUTSIDE].map(|at| lab.access(at)), [Nobody, Nobody, Open].map(Some));
    lab.all_read([a, b]);
    assert_eq!([5, 6].map(|at| lab.access(at)), [Open, Open].map(Some));
    lab.configure(&network());
    lab.all_read([a, b]);
    assert_eq!([5, 6, OUTSIDE].map(|at| lab.access(at)), [None, None, Some(Open)]);
}

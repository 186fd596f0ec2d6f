//! What clashes between hosts, of the store and of the network file.

use super::{INSIDE, OUTSIDE, duid, host, serving};
use crate::machine::tests::lab::network;
use crate::machine::{Command, NetworkRefusal, Outcome};
use leasehold_proto::host::Access::{Nobody, Only, Open};
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::network::fill_defaults;
use leasehold_proto::v1::{self, HostChange};
use leasehold_proto::words::Prefix;

#[test]
fn r10_a_host_that_clashes_is_refused_with_the_name_of_the_other() {
    let (mut lab, ..) = serving(host("printer", 1, OUTSIDE));
    lab.configure(&v1::Network { hosts: vec![host("camera", 2, INSIDE)], ..network() });
    for (new, why) in [
        (host("new", 1, 5), "host `printer` in the store matches the same client: keep only one of the two"),
        (host("new", 3, INSIDE), "is already reserved for host `camera` in the network file"),
        (host("camera", 3, 5), "host `camera` is defined in the network file: change it there"),
        (host("printer", 3, 5), "host `printer` already exists: use --replace, or choose another name"),
    ] {
        let refusal = lab.edit(Command::PutHosts { hosts: vec![new], replace: false }).unwrap_err();
        assert!(refusal.ends_with(why), "{refusal}");
    }
    assert_eq!(lab.put(host("printer", 1, OUTSIDE)), Ok(HostChange::Unchanged));
    assert_eq!(lab.remove_host("new"), Err("there is no host `new`".into()));
    let applied = lab.configure(&v1::Network { hosts: vec![host("camera", 1, 5)], ..network() });
    let why = "host `camera` in the network file: host `printer` in the store matches the same client: keep only one of the two";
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

#[test]
fn r10_a_fixed_prefix_covers_no_link_whichever_comes_first() {
    let prefix = |text: &str| vec![text.parse::<Prefix>().unwrap().into()];
    let router = |text| v1::Host {
        fixed: prefix(text),
        link: network().links[0].name.clone(),
        ..host("router", 1, 0)
    };
    let (mut lab, ..) = serving(router("fd00:1::/48"));
    let with_link = |text| {
        let mut wire = network();
        wire.links.push(v1::Link { name: "new".into(), prefixes: prefix(text), ..Default::default() });
        fill_defaults(&mut wire);
        wire
    };
    let refusal = format!("{:?}", lab.machine.check_network(&with_link("fd00:1::/64")));
    assert!(refusal.contains("host `router` in the store needs fd00:1::/48"), "{refusal}");
    lab.configure(&with_link("fd00:2::/64"));
    assert!(
        lab.put(router("fd00:2::/48"))
            .unwrap_err()
            .contains("contains the on-link prefix fd00:2::/64 of link `new`")
    );
}

#[test]
fn r10_a_prefix_of_another_length_is_its_holders_at_once_and_others_wait_for_both() {
    let [small, large]: [Prefix; 2] = ["fd00:1::/56", "fd00:1::/48"].map(|text| text.parse().unwrap());
    let link = network().links[0].name.clone();
    let router = |client, prefix: Prefix| v1::Host {
        fixed: vec![prefix.into()],
        link: link.clone(),
        ..host("router", client, 0)
    };
    let (mut lab, a, b) = serving(host("printer", 9, OUTSIDE));
    for (prefix, access) in [(small, Open), (large, Only(duid(1)))] {
        lab.put(router(1, prefix)).unwrap();
        let reservation = lab.machine.reservation(prefix).unwrap();
        assert_eq!(reservation.access, access);
        let promise = LeaseUpdate {
            prefix,
            base_version: reservation.since,
            ..lab.fixed(UpdateKind::Promise, OUTSIDE, 1)
        };
        lab.tell_fixed(a, promise);
        lab.pass(100);
        lab.all_read([a, b]);
    }
    lab.put(router(2, small)).unwrap();
    lab.all_read([a, b]);
    assert_eq!(lab.waits(small), ["lease 607600", "fd00:1::/48 707600"]);
}

#[test]
fn pd_08_a_fixed_prefix_in_a_pool_that_excludes_a_part_has_its_length_and_may_cover_its_uplink() {
    let prefix = |text: &str| text.parse::<Prefix>().unwrap();
    let mut wire = network();
    wire.links[0].prefixes.push(prefix("fd00:1::/64").into());
    wire.pools.push(v1::Pool {
        name: "prefixes".into(),
        kind: v1::IaKind::Pd.into(),
        first: prefix("fd00:1::/56").bits().to_be_bytes().to_vec(),
        last: prefix("fd00:1:0:ff00::/56").bits().to_be_bytes().to_vec(),
        length_bits: 56,
        exclude: Some(v1::PrefixExclude { length_bits: 64, subnet: 0 }),
        ..wire.pools[0].clone()
    });
    wire.relationships[0].pools.push("prefixes".into());
    let (mut lab, ..) = serving(host("printer", 9, OUTSIDE));
    lab.configure(&wire);
    let router =
        |text| v1::Host { fixed: vec![prefix(text).into()], link: "lan".into(), ..host("router", 1, 0) };
    assert!(
        lab.put(router("fd00:1::/52"))
            .unwrap_err()
            .contains("must have the delegated length of pool `prefixes`")
    );
    assert_eq!(lab.put(router("fd00:1::/56")), Ok(HostChange::Added));
}

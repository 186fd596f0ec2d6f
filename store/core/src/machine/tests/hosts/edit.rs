//! Conflicts between hosts in the store and the network file.

use super::{INSIDE, OUTSIDE, duid, host, serving};
use crate::machine::tests::fixture::network;
use crate::machine::{Command, NetworkRefusal, Outcome};
use leasehold_model::host::Access::{Nobody, Only, Open};
use leasehold_model::network::fill_defaults;
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{self, HostChange};

// Covers R10.
#[test]
fn a_host_that_clashes_is_refused_with_the_name_of_the_other() {
    let (mut fx, ..) = serving(host("printer", 1, OUTSIDE));
    fx.configure(&v1::Network {
        hosts: vec![host("camera", 2, INSIDE)],
        ..network()
    });
    for (new, reason) in [
        (
            host("new", 1, 5),
            "host `printer` in the store matches the same client: keep only one of the two",
        ),
        (
            host("new", 3, INSIDE),
            "is already reserved for host `camera` in the network file",
        ),
        (
            host("camera", 3, 5),
            "host `camera` is defined in the network file: change it there",
        ),
        (
            host("printer", 3, 5),
            "host `printer` already exists: use --replace, or choose another name",
        ),
    ] {
        let refusal = fx
            .edit(Command::PutHosts {
                hosts: vec![new],
                replace: false,
            })
            .unwrap_err();
        assert!(refusal.ends_with(reason), "{refusal}");
    }
    assert_eq!(
        fx.put(host("printer", 1, OUTSIDE)),
        Ok(HostChange::Unchanged)
    );
    assert_eq!(fx.remove_host("new"), Err("there is no host `new`".into()));
    let applied = fx.configure(&v1::Network {
        hosts: vec![host("camera", 1, 5)],
        ..network()
    });
    let reason = "host `camera` in the network file: host `printer` in the store matches the same client: keep only one of the two";
    assert_eq!(
        applied.outcomes,
        [Outcome::NetworkRefused(NetworkRefusal::Invalid(vec![
            reason.into()
        ]))]
    );
    assert_eq!(
        [5, INSIDE, OUTSIDE].map(|at| fx.access(at)),
        [None, Some(Open), Some(Open)]
    );
}

// Covers R10.
#[test]
fn swapping_file_hosts_waits_and_leaves_store_hosts_alone() {
    let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
    let file = |x, y| v1::Network {
        hosts: vec![host("x", 2, x), host("y", 3, y)],
        ..network()
    };
    fx.configure(&file(5, 6));
    fx.configure(&file(6, 5));
    assert_eq!(
        [5, 6, OUTSIDE].map(|at| fx.access(at)),
        [Nobody, Nobody, Open].map(Some)
    );
    fx.acknowledge_all([a, b]);
    assert_eq!([5, 6].map(|at| fx.access(at)), [Open, Open].map(Some));
    fx.configure(&network());
    fx.acknowledge_all([a, b]);
    assert_eq!(
        [5, 6, OUTSIDE].map(|at| fx.access(at)),
        [None, None, Some(Open)]
    );
}

// Covers R10.
#[test]
fn fixed_prefix_may_not_cover_a_link() {
    let prefix = |text: &str| vec![text.parse::<Prefix>().unwrap().into()];
    let router = |text| v1::Host {
        fixed: prefix(text),
        link: network().links[0].name.clone(),
        ..host("router", 1, 0)
    };
    let (mut fx, ..) = serving(router("fd00:1::/48"));
    let with_link = |text| {
        let mut wire = network();
        wire.links.push(v1::Link {
            name: "new".into(),
            prefixes: prefix(text),
            ..Default::default()
        });
        fill_defaults(&mut wire);
        wire
    };
    let refusal = format!("{:?}", fx.machine.check_network(&with_link("fd00:1::/64")));
    assert!(
        refusal.contains("host `router` in the store needs fd00:1::/48"),
        "{refusal}"
    );
    fx.configure(&with_link("fd00:2::/64"));
    assert!(
        fx.put(router("fd00:2::/48"))
            .unwrap_err()
            .contains("contains the on-link prefix fd00:2::/64 of link `new`")
    );
}

// Covers R10.
#[test]
fn resized_prefix_is_immediately_available_only_to_its_client() {
    let [small, large]: [Prefix; 2] =
        ["fd00:1::/56", "fd00:1::/48"].map(|text| text.parse().unwrap());
    let link = network().links[0].name.clone();
    let router = |client, prefix: Prefix| v1::Host {
        fixed: vec![prefix.into()],
        link: link.clone(),
        ..host("router", client, 0)
    };
    let (mut fx, a, b) = serving(host("printer", 9, OUTSIDE));
    for (prefix, access) in [(small, Open), (large, Only(duid(1)))] {
        fx.put(router(1, prefix)).unwrap();
        let reservation = fx.machine.reservation(prefix).unwrap();
        assert_eq!(reservation.access, access);
        let promise = LeaseUpdate {
            prefix,
            base_version: reservation.since,
            ..fx.fixed(UpdateKind::Promise, OUTSIDE, 1)
        };
        fx.report_fixed(a, promise);
        fx.advance(100);
        fx.acknowledge_all([a, b]);
    }
    fx.put(router(2, small)).unwrap();
    fx.acknowledge_all([a, b]);
    assert_eq!(fx.obstacles(small), ["lease 607600", "fd00:1::/48 707600"]);
}

// Covers PD-08.
#[test]
fn fixed_prefix_with_exclusion_needs_pool_length_and_may_cover_uplink() {
    let prefix = |text: &str| text.parse::<Prefix>().unwrap();
    let mut wire = network();
    wire.links[0].prefixes.push(prefix("fd00:1::/64").into());
    wire.pools.push(v1::Pool {
        name: "prefixes".into(),
        kind: v1::IaKind::Pd.into(),
        first: prefix("fd00:1::/56").bits().to_be_bytes().to_vec(),
        last: prefix("fd00:1:0:ff00::/56").bits().to_be_bytes().to_vec(),
        length_bits: 56,
        exclude: Some(v1::PrefixExclude {
            length_bits: 64,
            subnet: 0,
        }),
        ..wire.pools[0].clone()
    });
    wire.relationships[0].pools.push("prefixes".into());
    let (mut fx, ..) = serving(host("printer", 9, OUTSIDE));
    fx.configure(&wire);
    let router = |text| v1::Host {
        fixed: vec![prefix(text).into()],
        link: "lan".into(),
        ..host("router", 1, 0)
    };
    assert!(
        fx.put(router("fd00:1::/52"))
            .unwrap_err()
            .contains("must have the delegated length of pool `prefixes`")
    );
    assert_eq!(fx.put(router("fd00:1::/56")), Ok(HostChange::Added));
}

// Covers R10.
#[test]
fn each_hardware_address_belongs_to_one_host_and_removing_one_waits() {
    let by_mac = |name, macs: &[u8], at| {
        let mut all: Vec<_> = macs.iter().map(|last| vec![0, 1, *last]).collect();
        v1::Host {
            duid: Vec::new(),
            link_layer: all.remove(0),
            other_link_layers: all,
            ..host(name, 0, at)
        }
    };
    let (mut fx, ..) = serving(by_mac("laptop", &[1, 2], OUTSIDE));
    for macs in [&[1][..], &[2], &[3, 2]] {
        assert!(
            fx.restarted()
                .put(by_mac("other", macs, 5))
                .unwrap_err()
                .contains("matches the same client")
        );
    }
    assert!(
        fx.put(by_mac("other", &[3, 3], 5))
            .unwrap_err()
            .contains("twice")
    );
    fx.put(by_mac("laptop", &[1], OUTSIDE)).unwrap();
    for macs in [&[2][..], &[2, 3]] {
        fx.configure(&v1::Network {
            hosts: vec![by_mac("other", macs, 5)],
            ..network()
        });
    }
    assert_eq!(
        [OUTSIDE, 5].map(|at| fx.access(at)),
        [Nobody, Nobody].map(Some)
    );
}

#[test]
fn only_the_first_change_based_on_one_read_is_applied() {
    let (mut fx, ..) = serving(host("printer", 1, OUTSIDE));
    let expected = fx
        .machine
        .host_named("printer")
        .map(|host| v1::Host::from(&**host));
    let swap = |host| {
        Command::SwapHost(Box::new(v1::SwapHost {
            expected: expected.clone(),
            host,
        }))
    };
    assert_eq!(
        fx.edit(swap(Some(host("printer", 1, 5)))),
        Ok(HostChange::Changed)
    );
    for late in [Some(host("printer", 1, 6)), None] {
        assert!(
            fx.edit(swap(late))
                .unwrap_err()
                .contains("has changed since it was read")
        );
    }
    assert_eq!([5, 6].map(|at| fx.access(at)), [Some(Open), None]);
}

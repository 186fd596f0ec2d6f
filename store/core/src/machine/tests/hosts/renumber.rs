//! Reservations by suffix.

use super::{OUTSIDE, host, serving};
use crate::machine::Outcome;
use crate::machine::tests::fixture::{Fixture, address, network};
use leasehold_model::host::Access::{Nobody, Open};
use leasehold_model::network::fill_defaults;
use leasehold_proto::lease::UpdateKind::Promise;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{self, HostChange};

fn prefix(text: &str) -> Prefix {
    text.parse().unwrap()
}

fn by_suffix(name: &str, client: u8, suffix: &str) -> v1::Host {
    v1::Host {
        fixed: Vec::new(),
        suffixes: vec![prefix(suffix).into()],
        ..host(name, client, 0)
    }
}

/// A link with these prefixes, and one pool of /56 prefixes.
pub(super) fn site(on_link: &[&str], block: &str) -> v1::Network {
    let mut wire = network();
    let block = prefix(block);
    wire.links[0].prefixes = on_link.iter().map(|text| prefix(text).into()).collect();
    let pool = &mut wire.pools[0];
    pool.kind = v1::IaKind::Pd.into();
    pool.length_bits = 56;
    [pool.first, pool.last] =
        [block.bits(), block.last_bits() >> 72 << 72].map(|bits| bits.to_be_bytes().to_vec());
    fill_defaults(&mut wire);
    wire
}

fn reserved(fx: &Fixture, name: &str) -> Vec<String> {
    fx.restarted()
        .machine
        .host_named(name)
        .unwrap()
        .fixed
        .iter()
        .map(ToString::to_string)
        .collect()
}

// Covers R10.
#[test]
fn suffixes_follow_the_link_and_old_addresses_wait_for_their_leases() {
    let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
    fx.report_now(a, Promise, OUTSIDE, 1);
    let hosts = vec![by_suffix("dns", 2, "::53")];
    let new = v1::Network {
        hosts,
        ..site(&["2001:db8:2::/64", "fd00::/64"], "2001:db9::/48")
    };
    assert!(format!("{:?}", fx.machine.check_network(&new)).contains("the suffix ::100,"));
    fx.put(by_suffix("printer", 1, "::100")).unwrap();
    assert_eq!(
        (fx.access(OUTSIDE), fx.machine.check_network(&new)),
        (Some(Open), Ok(()))
    );
    assert_eq!(
        fx.machine
            .renumbered_hosts(&fx.machine.concrete(&new))
            .len(),
        1
    );
    let mut fx = fx.restarted();
    fx.configure(&new);
    fx.acknowledge_all([a, b]);
    assert_eq!(reserved(&fx, "printer"), ["2001:db8:2::100", "fd00::100"]);
    assert_eq!(reserved(&fx, "dns"), ["2001:db8:2::53", "fd00::53"]);
    assert_eq!(fx.access(OUTSIDE), Some(Nobody));
    assert_eq!(fx.obstacles(address(OUTSIDE)), ["lease 607600"]);
    let listed = fx.machine.host_named("printer").unwrap().as_ref().into();
    assert_eq!(fx.put(listed), Ok(HostChange::Unchanged));
}

// Covers R10.
#[test]
fn a_subnet_follows_its_pool_unless_it_would_not_fit_or_overlap() {
    let mut fx = Fixture::new();
    let site = |block| site(&["2001:db8:1::/64"], block);
    fx.configure(&site("2001:db9::/48"));
    fx.put(by_suffix("router", 1, "0:0:0:f700::/56")).unwrap();
    fx.put(v1::Host {
        fixed: vec![prefix("2001:dba:0:f710::/60").into()],
        ..host("other", 2, 0)
    })
    .unwrap();

    for (block, reason) in [
        ("2001:dba::/48", "for both host"),
        ("2001:db9::/52", "does not fit"),
    ] {
        let outcomes = fx.configure(&site(block)).outcomes;
        assert!(
            matches!(&outcomes[0], Outcome::NetworkRefused(why) if format!("{why:?}").contains(reason))
        );
    }

    let auto = Some(v1::Auto {
        frontends: vec!["a".into(), "b".into()],
        ..Default::default()
    });
    fx.configure(&v1::Network {
        auto,
        relationships: Vec::new(),
        ..site("2001:dbb::/48")
    });
    assert_eq!(reserved(&fx, "router"), ["2001:dbb:0:f700::/56"]);
}

#[test]
fn an_inserted_pool_reports_the_hosts_that_it_moves_and_a_class_pool_moves_none() {
    let mut fx = Fixture::new();
    let site = |block| site(&["2001:db8:1::/64"], block);
    let mut wire = v1::Network {
        hosts: vec![by_suffix("file", 2, "0:0:0:800::/56")],
        ..site("2001:db9::/48")
    };
    fx.configure(&wire);
    fx.put(by_suffix("stored", 1, "0:0:0:700::/56")).unwrap();

    wire.pools.insert(
        0,
        v1::Pool {
            name: "new".into(),
            ..site("2001:dba::/48").pools.remove(0)
        },
    );
    wire.relationships[0].pools.push("new".into());

    let moved: Vec<_> = fx
        .machine
        .renumbered_hosts(&fx.machine.concrete(&wire))
        .iter()
        .map(|[_, after]| after.fixed[0])
        .collect();
    assert_eq!(
        moved,
        ["2001:dba:0:700::/56", "2001:dba:0:800::/56"].map(prefix)
    );

    wire.classes.push(Default::default());
    wire.classes[0].name = "gold".into();
    wire.pools[0].classes.push("gold".into());
    assert_eq!(
        (
            fx.machine.check_network(&wire),
            fx.machine
                .renumbered_hosts(&fx.machine.concrete(&wire))
                .len()
        ),
        (Ok(()), 0)
    );
}

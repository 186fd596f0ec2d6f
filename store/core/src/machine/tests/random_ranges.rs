//! R11: hashed address pools of /68 or larger grant ranges at random positions.

use super::fixture::{Fixture, address, bits, slash};
use super::restore::restore_with;
use crate::machine::{Command, FORMAT_VERSION, RestoreOptions};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::types::{Epoch, Prefix, RangeId};
use leasehold_proto::v1;

fn with(network: &v1::Network) -> Fixture {
    let mut fx = Fixture::new();
    fx.configure(network);
    fx
}

/// The ranges that a new session of `a` is granted in the first pool.
fn granted(fx: &mut Fixture, count: u32) -> Vec<RangeId> {
    let a = fx.open("a");
    fx.grant(a, count)
}

fn first_address(fx: &Fixture, range: RangeId) -> Prefix {
    let geometry = fx.machine.pool(range.pool).unwrap().geometry;
    geometry.prefix_at(geometry.slots_of(range.index).unwrap().0)
}

fn sharded(length: u32) -> v1::Network {
    let auto = v1::Auto {
        frontends: vec!["a".into(), "b".into()],
        shards: 16,
        ..Default::default()
    };
    v1::Network {
        auto: Some(auto),
        relationships: Vec::new(),
        ..slash(length)
    }
}

fn in_order() -> v1::Network {
    let mut network = slash(64);
    network.pools[0].allocator = v1::Allocator::InOrder.into();
    network
}

// Covers R11.
#[test]
fn only_very_large_hashed_address_pools_are_random_and_skip_the_wait() {
    let mut prefixes = slash(64);
    let pool = &mut prefixes.pools[0];
    pool.kind = v1::IaKind::Pd.into();
    pool.length_bits = 124;
    pool.first = bits("2001:db8:2::").to_be_bytes().to_vec();
    pool.last = bits("2001:db8:2:0:ffff:ffff:ffff:fff0")
        .to_be_bytes()
        .to_vec();

    for (name, network, is_random) in [
        ("/64", slash(64), true),
        ("/68", slash(68), true),
        ("sharded /68", sharded(68), true),
        ("/69", slash(69), false),
        ("sharded /69", sharded(69), false),
        ("in order", in_order(), false),
        ("prefixes", prefixes, false),
    ] {
        let mut old = with(&network);
        let ranges = granted(&mut old, 3);
        assert_eq!(ranges.len(), 3, "{name}");
        assert!(
            ranges
                .iter()
                .all(|range| (range.index >= 1 << 16) == is_random),
            "{name}: {ranges:?}"
        );

        let mut fx = restore_with(
            &old,
            RestoreOptions {
                same_network: true,
                ..RestoreOptions::default()
            },
        );
        assert_eq!(
            granted(&mut fx, 3).len(),
            if is_random { 3 } else { 0 },
            "{name}"
        );
        assert_eq!(fx.machine.held_pools().is_empty(), is_random, "{name}");
    }
}

// Covers R11.
#[test]
fn positions_depend_on_the_entry_and_on_nothing_in_the_rows() {
    let mut fx = with(&slash(64));
    let mut replica = fx.restarted();
    let mut reverted = fx.restarted();
    reverted.seed = Some(9);
    let ranges = granted(&mut fx, 100);
    assert_eq!(granted(&mut replica, 100), ranges);
    assert!(
        granted(&mut reverted, 100)
            .iter()
            .all(|range| !ranges.contains(range))
    );
    assert!((30..70).contains(&ranges.iter().filter(|range| range.index >= 1 << 31).count()));
}

// Covers R11.
#[test]
fn without_entropy_the_lowest_ranges_are_granted_but_not_during_the_wait() {
    let mut old = with(&slash(64));
    old.seed = None;
    assert_eq!(granted(&mut old, 1)[0].index, 0);
    assert_eq!(
        granted(&mut restore_with(&old, RestoreOptions::default()), 1),
        []
    );
}

// Covers R10.
#[test]
fn a_low_address_is_reserved_at_once_after_crashes() {
    let mut fx = with(&slash(64));
    for _ in 0..5 {
        granted(&mut fx, 256);
    }
    let fixed = vec![address(0x21).into()];
    let host = v1::Host {
        name: "printer".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed,
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: false,
    }]);
    assert!(
        fx.machine.reservation(address(0x21)).is_some()
            && !fx.machine.is_reservation_waiting(address(0x21))
    );
}

#[test]
fn an_upgrade_keeps_low_grants_and_leases_but_does_not_grant_those_ranges_again() {
    let mut fx = with(&slash(64));
    fx.format = 4;
    let a = fx.open("a");
    let low = fx.grant(a, 1);
    assert_eq!(low[0].index, 0);
    fx.format = FORMAT_VERSION;
    fx.promise(a, address(0x21), 1).unwrap();
    fx.return_ranges(a, &low);
    let drawn = fx.grant(a, 1);
    assert_ne!(drawn, low);
    fx.promise(a, address(0x21), 1).unwrap();
    fx.return_ranges(a, &drawn);
    assert_eq!(
        fx.grant(a, 1),
        drawn,
        "returning clients get their addresses back after a restart"
    );
    fx.return_ranges(a, &drawn);
    fx.configure(&in_order());
    assert_eq!(
        fx.grant(a, 3)
            .iter()
            .map(|range| range.index)
            .collect::<Vec<_>>(),
        [0, 1, 2]
    );
}

// Covers R11.
#[test]
fn a_format_4_cluster_opens_its_very_large_pools_when_it_is_upgraded_during_the_wait() {
    for (network, opens) in [(slash(64), true), (slash(69), false)] {
        let mut old = with(&network);
        old.format = 4;
        let mut fx = restore_with(&old, RestoreOptions::default());
        let until = fx.machine.grants_held_until();
        assert_eq!(granted(&mut fx, 1), []);
        fx.format = FORMAT_VERSION;
        fx.advance(1);
        assert_eq!(granted(&mut fx.restarted(), 1).len(), usize::from(opens));
        assert_eq!(
            fx.machine.held_pools().get("pool"),
            (!opens).then_some(&until)
        );
    }
}

// Covers R7.
#[test]
fn a_pool_that_replaces_a_random_one_adopts_nothing_in_its_ranges() {
    let mut fx = with(&slash(64));
    let a = fx.open("a");
    let b = fx.open("b");
    let range = fx.grant(a, 1)[0];
    let used = first_address(&fx, range);
    fx.return_ranges(a, &[range]);
    let mut small = slash(64);
    small.pools[0].first = used.bits().to_be_bytes().to_vec();
    small.pools[0].last = (used.bits() + 15).to_be_bytes().to_vec();
    fx.configure(&small);
    assert_eq!(fx.grant(a, 1).len(), 1);
    assert!(fx.report(b, fx.update(UpdateKind::Adopt, used, 1)).is_err());
}

#[test]
fn a_truncated_pool_drops_its_random_ranges_and_grants_in_order() {
    let mut network = slash(64);
    network.pools[0].range_bits = Some(32);
    let mut fx = with(&network);
    let a = fx.open("a");
    for _ in 0..20 {
        let ranges = fx.grant(a, 256);
        assert_eq!(ranges.len(), 256);
    }
    network.pools[0].last = slash(90).pools[0].last.clone();
    fx.configure(&network);
    fx.advance_with(a, 120);
    assert!(fx.machine.pool_views().all(|pool| !pool.shrinking));
    assert_eq!(
        (fx.grant(a, 1)[0].index, fx.machine.ranges().count()),
        (0, 1)
    );
}

// Covers R7.
#[test]
fn a_range_that_forgets_leases_is_replaced_by_a_random_one() {
    let mut network = slash(64);
    network.pools[0].free_leases_kept = Some(0);
    let mut fx = with(&network);
    let a = fx.open("a");
    let range = fx.grant(a, 1)[0];
    fx.promise(a, first_address(&fx, range), 1).unwrap();
    fx.advance(100);
    let new = fx
        .acknowledge(a)
        .events
        .into_iter()
        .find_map(|event| match event.event {
            StoreEvent::Range(record) if record.fresh && record.owner != Epoch::NONE => {
                Some(record.ranges.first())
            }
            _ => None,
        });
    assert!(new.is_some_and(|new| new.index >= 1 << 16), "{new:?}");
}

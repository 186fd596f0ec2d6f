//! Dropping free lease records and replacing their ranges.

use super::fixture::{Fixture, address, network};
use crate::machine::outcome::Applied;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::types::Epoch;

/// A pool that keeps two free leases, and a session that owns its first 16 addresses.
fn keeping_two(is_large: bool) -> (Fixture, Epoch) {
    let mut wire = network();
    wire.pools[0].free_leases_kept = Some(2);
    if is_large {
        wire.pools[0].last[10..].fill(0xff);
    }
    let mut fx = Fixture::new();
    fx.configure(&wire);
    let a = fx.open("a");
    fx.grant(a, 4);
    (fx, a)
}

/// Leases and releases an address. Returns the result of the entry that frees it.
fn lease_and_release(fx: &mut Fixture, session: Epoch, n: u8) -> Applied {
    fx.promise(session, address(n.into()), n).unwrap();
    let mut release = fx.update(UpdateKind::Release, address(n.into()), n);
    release.base_version = fx.index();
    fx.report(session, release).unwrap();
    fx.wait(1);
    fx.acknowledge(session)
}

fn kept(fx: &Fixture) -> Vec<u16> {
    (0x10..0x20)
        .filter(|n| fx.machine.lease(address(*n)).is_some())
        .collect()
}

/// The index and `replaced` flag of each range event.
fn ranges(applied: &Applied) -> Vec<(u64, bool)> {
    let range = |event: &StoreEvent| match event {
        StoreEvent::Range(record) => Some(Vec::from_iter(
            record
                .ranges
                .iter()
                .map(|range| (range.index, record.replaced)),
        )),
        _ => None,
    };
    applied
        .events
        .iter()
        .filter_map(|e| range(&e.event))
        .flatten()
        .collect()
}

// Covers SEC-02.
#[test]
fn the_oldest_free_lease_is_forgotten_and_its_range_replaced_once() {
    let (mut fx, a) = keeping_two(true);
    lease_and_release(&mut fx, a, 0x12);
    assert_eq!(ranges(&lease_and_release(&mut fx, a, 0x11)), []);
    assert_eq!(
        ranges(&lease_and_release(&mut fx, a, 0x10)),
        [(4, false), (0, true)]
    );
    assert_eq!(kept(&fx), [0x10, 0x11]);
    fx = fx.restarted();
    assert_eq!(ranges(&lease_and_release(&mut fx, a, 0x14)), []);
    assert_eq!(kept(&fx), [0x10, 0x14]);
    let (owned, records) = fx.machine.owned_ranges_above(None).next().unwrap();
    let first = owned.first();
    let record = records.iter().find(|r| r.ranges.first() == first);
    assert!(record.unwrap().replaced);

    fx.return_ranges(a, &[first]);
    assert_eq!(fx.grant(a, 1)[0].index, 5, "fresh ranges go first");
}

// Covers SEC-02.
#[test]
fn a_small_pool_replaces_no_range() {
    let (mut fx, a) = keeping_two(false);
    for n in 0x10..0x14 {
        assert_eq!(ranges(&lease_and_release(&mut fx, a, n)), []);
    }
    assert_eq!(kept(&fx), [0x12, 0x13]);
}

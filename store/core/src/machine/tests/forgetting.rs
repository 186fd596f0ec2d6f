//! Free leases are forgotten, and ranges replaced.

use super::lab::{Lab, address, network};
use crate::machine::outcome::Applied;
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::words::Epoch;

/// A lab whose pool keeps two free leases, and a session that owns its first 16 addresses.
fn keeping_two(is_large: bool) -> (Lab, Epoch) {
    let mut wire = network();
    wire.pools[0].free_leases_kept = Some(2);
    if is_large {
        wire.pools[0].last[10..].fill(0xff);
    }
    let mut lab = Lab::new();
    lab.configure(&wire);
    let a = lab.open("a");
    lab.grant(a, 4);
    (lab, a)
}

/// A client comes and goes. Returns what the entry did in which its lease became free.
fn passes(lab: &mut Lab, session: Epoch, n: u8) -> Applied {
    lab.promise(session, address(n.into()), n).unwrap();
    let mut release = lab.update(UpdateKind::Release, address(n.into()), n);
    release.base_version = lab.index();
    lab.tell(session, release).unwrap();
    lab.wait(1);
    lab.acknowledge(session)
}

fn kept(lab: &Lab) -> Vec<u16> {
    (0x10..0x20).filter(|n| lab.machine.lease(address(*n)).is_some()).collect()
}

/// The slices of the ranges that an entry tells of, and whether each is replaced.
fn ranges(applied: &Applied) -> Vec<(u64, bool)> {
    let range = |event: &StoreEvent| match event {
        StoreEvent::Range(record) => Some((record.range.slice, record.replaced)),
        _ => None,
    };
    applied.events.iter().filter_map(|told| range(&told.event)).collect()
}

#[test]
fn sec_02_the_oldest_free_lease_is_forgotten_and_its_range_replaced_once() {
    let (mut lab, a) = keeping_two(true);
    passes(&mut lab, a, 0x12);
    assert_eq!(ranges(&passes(&mut lab, a, 0x11)), []);
    assert_eq!(ranges(&passes(&mut lab, a, 0x10)), [(4, false), (0, true)]);
    assert_eq!(kept(&lab), [0x10, 0x11]);
    lab = lab.restarted();
    assert_eq!(ranges(&passes(&mut lab, a, 0x14)), []);
    assert_eq!(kept(&lab), [0x10, 0x14]);
    assert!(lab.machine.owned_ranges_above(None).next().is_some_and(|range| range.replaced));

    let first = lab.machine.owned_ranges_above(None).next().unwrap().range;
    lab.give_back(a, &[first]);
    assert_eq!(lab.grant(a, 1)[0].slice, 5, "fresh ranges go first");
}

#[test]
fn sec_02_a_small_pool_replaces_no_range() {
    let (mut lab, a) = keeping_two(false);
    for n in 0x10..0x14 {
        assert_eq!(ranges(&passes(&mut lab, a, n)), []);
    }
    assert_eq!(kept(&lab), [0x12, 0x13]);
}

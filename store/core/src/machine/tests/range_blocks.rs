//! Ranges that are granted and stored as blocks behave like single ranges.

use super::fixture::{Fixture, address, ending_at};
use super::restore::restore_with;
use crate::machine::tables::RowKey;
use crate::machine::{FORMAT_VERSION, Machine, RangeStatus, RestoreOptions};
use leasehold_proto::types::{Epoch, RangeId};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A pool of 400 addresses.
fn configure(fx: &mut Fixture, range_bits: u32) {
    let mut wire = ending_at(0x10 + 399);
    wire.pools[0].range_bits = Some(range_bits);
    fx.configure(&wire);
}

/// Ranges in three blocks: open, closed, free and unclean ones.
fn mixed_ranges(format: u32) -> Fixture {
    let mut fx = Fixture::in_format(format);
    configure(&mut fx, 0);
    let a = fx.open("a");
    let b = fx.open("b");
    let granted = [a, b, a, b].map(|epoch| fx.grant(epoch, 40));

    fx.promise(a, address(0x10), 1).unwrap();
    fx.return_ranges(a, &granted[2][10..30]);
    fx.open("b");
    fx
}

fn states(machine: &Machine) -> Vec<(RangeId, RangeStatus)> {
    Vec::from_iter(machine.ranges().map(|view| (view.range, view.status)))
}

fn range_rows(fx: &Fixture) -> usize {
    let is_range = |key: &[u8]| matches!(RowKey::decode(key), Ok(RowKey::Range(_)));
    fx.machine.rows().filter(|(key, _)| is_range(key)).count()
}

#[test]
fn first_entry_of_format_7_rewrites_the_rows_of_ranges_as_blocks() {
    let mut fx = mixed_ranges(6);
    let before = states(&fx.machine);
    assert_eq!(range_rows(&fx), before.len());
    let mut disk = BTreeMap::from_iter(fx.machine.rows());

    for (key, value) in fx.apply_as(FORMAT_VERSION, Vec::new()).rows.iter() {
        match value {
            Some(value) => disk.insert(key.to_vec(), value.to_vec()),
            None => disk.remove(key),
        };
    }

    assert_eq!(range_rows(&fx), 3);
    assert_eq!(disk, BTreeMap::from_iter(fx.machine.rows()));
    assert_eq!(
        states(&Machine::from_rows(&mut disk.into_iter()).unwrap()),
        before
    );
}

/// Leaves out the rows with log indexes, which depend on the number of rows restored.
fn rows_without_indexes(fx: &Fixture) -> Vec<(Vec<u8>, Vec<u8>)> {
    let has_index =
        |key: &[u8]| matches!(RowKey::decode(key), Ok(RowKey::Cluster | RowKey::Lease(_)));
    fx.machine
        .rows()
        .filter(|(key, _)| !has_index(key))
        .collect()
}

#[test]
fn restore_reads_blocks_as_it_reads_single_ranges() {
    let mut old = mixed_ranges(6);
    old.apply(Vec::new());
    let mut new = mixed_ranges(6);
    new.apply_as(FORMAT_VERSION, Vec::new());
    old.format = FORMAT_VERSION;
    new.format = FORMAT_VERSION;

    let [old, new] = [old, new].map(|fx| restore_with(&fx, RestoreOptions::default()));
    assert_eq!(states(&old.machine), states(&new.machine));
    assert_eq!(rows_without_indexes(&old), rows_without_indexes(&new));
}

/// A pool of single addresses, of which those at `leased` are still in use from a pool that it replaced.
fn pool_with_leases(leased: &[u16]) -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    configure(&mut fx, 4);
    let a = fx.open("a");
    let b = fx.open("b");
    let old = fx.grant(a, 12);
    for (client, offset) in (1..).zip(leased) {
        fx.promise(a, address(0x10 + offset), client).unwrap();
    }
    fx.return_ranges(a, &old);

    configure(&mut fx, 0);
    fx.acknowledge(a);
    fx.acknowledge(b);
    (fx, a)
}

proptest! {
    #[test]
    fn one_large_request_is_granted_the_same_ranges_as_many_small_ones(
        leased in prop::collection::btree_set(0..150u16, 0..4),
        counts in prop::collection::vec(1..50u32, 1..4),
    ) {
        let (mut large, a) = pool_with_leases(&Vec::from_iter(leased));
        let mut small = large.restarted();

        for count in counts {
            let together = large.grant(a, count);
            let singly = Vec::from_iter((0..count).flat_map(|_| small.grant(a, 1)));
            prop_assert_eq!(together.len(), count as usize);
            prop_assert_eq!(together, singly);
        }
        prop_assert_eq!(states(&large.machine), states(&small.machine));
    }
}

//! A map from ranges to values, which is small if neighbouring ranges have few distinct values.
//!
//! A small pool has up to 256 ranges, and most belong to one of two sessions. With an entry for each, the reserves would
//! take most of the memory of a site with thousands of links. So each block of 64 ranges stores every value once, with
//! a bit for each range that has it. A map of runs is as small, but takes several tree operations for each change.

use crate::range_block::RangeBlock;
use leasehold_proto::types::{PoolId, RangeId};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The ranges of all pools.
pub const ALL: RangeInclusive<RangeId> = RangeId {
    pool: PoolId(0),
    index: 0,
}..=RangeId {
    pool: PoolId(u32::MAX),
    index: u64::MAX,
};

/// The ranges of one pool, from an index on.
#[must_use]
pub fn pool_from(pool: PoolId, index: u64) -> RangeInclusive<RangeId> {
    in_pool(pool, index..=u64::MAX)
}

/// The ranges of one pool with these indexes.
#[must_use]
pub fn in_pool(pool: PoolId, indexes: RangeInclusive<u64>) -> RangeInclusive<RangeId> {
    let (first, last) = indexes.into_inner();
    RangeId { pool, index: first }..=RangeId { pool, index: last }
}

/// Ordered by pool and index.
#[derive(Debug)]
pub struct RangeMap<V> {
    /// By the first range of each block. None is empty.
    blocks: BTreeMap<RangeId, Block<V>>,
}

/// Values with the set of ranges that have each. The sets are disjoint and not empty.
#[derive(Debug)]
struct Block<V>(Vec<(u64, V)>);

impl<V> Default for RangeMap<V> {
    fn default() -> Self {
        Self {
            blocks: BTreeMap::new(),
        }
    }
}

impl<V: Eq> PartialEq for RangeMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: Eq> RangeMap<V> {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    #[must_use]
    pub fn get(&self, range: &RangeId) -> Option<&V> {
        self.blocks.get(&block_start(*range))?.get(bit(*range))
    }

    #[must_use]
    pub fn contains_key(&self, range: &RangeId) -> bool {
        self.get(range).is_some()
    }

    /// Divides ranges by their values, in the order of each part's first range.
    pub fn parts(&self, ranges: RangeBlock) -> impl Iterator<Item = (RangeBlock, Option<&V>)> {
        let values = self
            .blocks
            .get(&ranges.start())
            .map_or(&[][..], |block| &block.0);
        let absent = values.iter().fold(u64::MAX, |rest, (mask, _)| rest & !mask);

        let mut rest = Some(ranges);
        std::iter::from_fn(move || {
            let left = rest?;
            let found = values
                .iter()
                .find(|(mask, _)| mask & bit(left.first()) != 0);
            let mask = found.map_or(absent, |(mask, _)| *mask);

            rest = left.with_mask(left.mask() & !mask);
            Some((
                left.with_mask(left.mask() & mask)?,
                found.map(|(_, value)| value),
            ))
        })
    }

    pub fn insert(&mut self, ranges: impl Into<RangeBlock>, value: V) {
        let ranges = ranges.into();
        let block = self
            .blocks
            .entry(ranges.start())
            .or_insert(Block(Vec::new()));
        block.remove(ranges.mask());
        block.add(ranges.mask(), value);
    }

    pub fn remove(&mut self, ranges: impl Into<RangeBlock>) {
        let ranges = ranges.into();
        let Some(block) = self.blocks.get_mut(&ranges.start()) else {
            return;
        };

        block.remove(ranges.mask());
        if block.0.is_empty() {
            self.blocks.remove(&ranges.start());
        }
    }

    /// Changes the value of every range.
    pub fn change_all(&mut self, change: impl Fn(&mut V)) {
        for block in self.blocks.values_mut() {
            for (ranges, mut value) in std::mem::take(&mut block.0) {
                change(&mut value);
                block.add(ranges, value);
            }
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (RangeId, &V)> {
        self.range(ALL)
    }

    /// The entries in `span`, which is empty if it ends before it starts.
    pub fn range(
        &self,
        span: RangeInclusive<RangeId>,
    ) -> impl DoubleEndedIterator<Item = (RangeId, &V)> {
        self.matching(span, |_| true)
    }

    /// The entries in `span` with a wanted value. A block without any is skipped in one step.
    pub fn matching(
        &self,
        span: RangeInclusive<RangeId>,
        is_wanted: impl Fn(&V) -> bool,
    ) -> impl DoubleEndedIterator<Item = (RangeId, &V)> {
        self.select(span, is_wanted).flat_map(|(ranges, block)| {
            ranges
                .iter()
                .filter_map(|range| Some((range, block.get(bit(range))?)))
        })
    }

    /// The ranges that [`Self::matching`] returns, a block at a time.
    pub fn blocks(
        &self,
        span: RangeInclusive<RangeId>,
        is_wanted: impl Fn(&V) -> bool,
    ) -> impl DoubleEndedIterator<Item = RangeBlock> {
        self.select(span, is_wanted).map(|(ranges, _)| ranges)
    }

    /// The number of entries that [`Self::matching`] returns, without visiting each.
    pub fn count(&self, span: RangeInclusive<RangeId>, is_wanted: impl Fn(&V) -> bool) -> u64 {
        self.blocks(span, is_wanted).map(RangeBlock::count).sum()
    }

    /// The wanted ranges in `span`, with their blocks.
    fn select(
        &self,
        span: RangeInclusive<RangeId>,
        is_wanted: impl Fn(&V) -> bool,
    ) -> impl DoubleEndedIterator<Item = (RangeBlock, &Block<V>)> {
        let (first, last) = span.into_inner();
        let blocks = (first <= last).then(|| self.blocks.range(block_start(first)..=last));

        blocks
            .into_iter()
            .flatten()
            .filter_map(move |(&start, block)| {
                let mut selected = 0;
                for (ranges, value) in &block.0 {
                    if is_wanted(value) {
                        selected |= ranges;
                    }
                }

                if start == block_start(first) {
                    selected &= !(bit(first) - 1);
                }
                if start == block_start(last) {
                    selected &= bit(last) | (bit(last) - 1);
                }
                Some((RangeBlock::from(start).with_mask(selected)?, block))
            })
    }
}

impl<V: Eq> Block<V> {
    fn get(&self, bit: u64) -> Option<&V> {
        let (_, value) = self.0.iter().find(|(ranges, _)| ranges & bit != 0)?;
        Some(value)
    }

    /// Gives a value to ranges that have none.
    fn add(&mut self, added: u64, value: V) {
        match self.0.iter_mut().find(|(_, other)| *other == value) {
            Some((ranges, _)) => *ranges |= added,
            None => {
                // Most blocks never get another value.
                self.0.reserve_exact(1);
                self.0.push((added, value));
            }
        }
    }

    fn remove(&mut self, removed: u64) {
        for (ranges, _) in &mut self.0 {
            *ranges &= !removed;
        }
        self.0.retain(|(ranges, _)| *ranges != 0);
    }
}

fn block_start(range: RangeId) -> RangeId {
    RangeBlock::from(range).start()
}

/// The set of its block that has only this range.
fn bit(range: RangeId) -> u64 {
    RangeBlock::from(range).mask()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Ranges at the ends of blocks and pools.
    fn any_range() -> impl Strategy<Value = RangeId> {
        let pool = prop_oneof![0..2u32, Just(u32::MAX)];
        let index = prop_oneof![0..3u64, 62..66u64, u64::MAX - 2..=u64::MAX];
        (pool, index).prop_map(|(pool, index)| RangeId {
            pool: PoolId(pool),
            index,
        })
    }

    proptest! {
        #[test]
        fn agrees_with_an_ordinary_map(
            steps in proptest::collection::vec(
                (any_range(), proptest::option::of(0..3u8), any_range(), any_range()),
                1..100,
            ),
        ) {
            let mut map = RangeMap::default();
            let mut model = BTreeMap::new();
            for (range, value, first, last) in steps {
                if let Some(value) = value {
                    map.insert(range, value);
                    model.insert(range, value);
                } else {
                    map.remove(range);
                    model.remove(&range);
                }

                let mut expected = Vec::new();
                for (range, value) in &model {
                    if (first..=last).contains(range) && *value > 0 {
                        expected.push((*range, value));
                    }
                }
                let found = || map.matching(first..=last, |value| *value > 0);

                prop_assert_eq!(map.is_empty(), model.is_empty());
                prop_assert_eq!(map.get(&first), model.get(&first));
                prop_assert_eq!(map.count(first..=last, |value| *value > 0), expected.len() as u64);
                prop_assert_eq!(&Vec::from_iter(found()), &expected);
                prop_assert!(found().rev().eq(expected.into_iter().rev()));

                let block = RangeBlock::starting_at(first);
                prop_assert_eq!(map.parts(block).map(|(part, _)| part.count()).sum::<u64>(), block.count());
                prop_assert!(map.parts(block).is_sorted_by_key(|(part, _)| part.first()));
                for (part, value) in map.parts(block) {
                    prop_assert!(part.iter().all(|range| model.get(&range) == value));
                }
            }

            map.change_all(|value| *value /= 2);
            let changed = model.into_iter().map(|(range, value)| (range, value / 2));
            prop_assert!(map.iter().map(|(range, value)| (range, *value)).eq(changed));
        }
    }

    #[test]
    fn a_block_stores_each_value_once() {
        let mut owners = RangeMap::default();
        for range in (0..256).map(|index| RangeId {
            pool: PoolId(1),
            index,
        }) {
            owners.insert(range, range.index % 2);
        }

        assert_eq!(owners.count(ALL, |_| true), 256);
        let values: usize = owners.blocks.values().map(|block| block.0.len()).sum();
        assert_eq!(values, 8);
    }
}

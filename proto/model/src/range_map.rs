//! A map from ranges to values, which is small if neighbouring ranges have few distinct values.
//!
//! A small pool has up to 256 ranges, and most belong to one of two sessions. With an entry for each, the reserves would
//! take most of the memory of a site with thousands of links. So each block of 64 ranges stores every value once, with
//! a bit for each range that has it. A map of runs is as small, but takes several tree operations for each change.

use leasehold_proto::types::{PoolId, RangeId};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const BLOCK_LEN: u64 = 64;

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
    let last = RangeId {
        pool,
        index: u64::MAX,
    };
    RangeId { pool, index }..=last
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

    pub fn insert(&mut self, range: RangeId, value: V) {
        let block = self
            .blocks
            .entry(block_start(range))
            .or_insert(Block(Vec::new()));
        block.remove(bit(range));
        block.add(bit(range), value);
    }

    pub fn remove(&mut self, range: &RangeId) {
        let start = block_start(*range);
        let Some(block) = self.blocks.get_mut(&start) else {
            return;
        };

        block.remove(bit(*range));
        if block.0.is_empty() {
            self.blocks.remove(&start);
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
        self.select(span, is_wanted)
            .flat_map(|(start, block, selected)| {
                let lowest = u64::from(selected.trailing_zeros());
                let end = BLOCK_LEN - u64::from(selected.leading_zeros());

                (lowest..end).filter_map(move |offset| {
                    let value = block.get(selected & 1 << offset)?;
                    let index = start.index + offset;
                    Some((RangeId { index, ..start }, value))
                })
            })
    }

    /// The number of entries that [`Self::matching`] returns, without visiting each.
    pub fn count(&self, span: RangeInclusive<RangeId>, is_wanted: impl Fn(&V) -> bool) -> u64 {
        self.select(span, is_wanted)
            .map(|(_, _, selected)| u64::from(selected.count_ones()))
            .sum()
    }

    /// The blocks that overlap `span`, each with its first range and the set of its wanted ranges in `span`.
    fn select(
        &self,
        span: RangeInclusive<RangeId>,
        is_wanted: impl Fn(&V) -> bool,
    ) -> impl DoubleEndedIterator<Item = (RangeId, &Block<V>, u64)> {
        let (first, last) = span.into_inner();
        let blocks = (first <= last).then(|| self.blocks.range(block_start(first)..=last));

        blocks.into_iter().flatten().map(move |(&start, block)| {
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
            (start, block, selected)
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

    fn remove(&mut self, bit: u64) {
        for (ranges, _) in &mut self.0 {
            *ranges &= !bit;
        }
        self.0.retain(|(ranges, _)| *ranges != 0);
    }
}

fn block_start(range: RangeId) -> RangeId {
    let index = range.index - range.index % BLOCK_LEN;
    RangeId { index, ..range }
}

/// The set of its block that has only this range.
fn bit(range: RangeId) -> u64 {
    1 << (range.index % BLOCK_LEN)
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
                    map.remove(&range);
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

//! A set of neighbouring ranges, which tables, rows and events handle in one step.
//!
//! A small pool has up to 256 ranges, and they change owners dozens at a time. The ranges of a pool are therefore
//! divided into blocks of 64, and a set within one block is a bit mask.

use leasehold_proto::types::{PoolId, RangeId};

const BLOCK_LEN: u64 = u64::BITS as u64;

/// One or more ranges of the same block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeBlock {
    start: RangeId,
    mask: u64,
}

impl From<RangeId> for RangeBlock {
    fn from(range: RangeId) -> Self {
        let offset = range.index % BLOCK_LEN;
        let index = range.index - offset;
        Self {
            start: RangeId { index, ..range },
            mask: 1 << offset,
        }
    }
}

impl RangeBlock {
    /// A range and all later ones of its block.
    #[must_use]
    pub fn starting_at(range: RangeId) -> Self {
        let single = Self::from(range);
        Self {
            mask: !(single.mask - 1),
            ..single
        }
    }

    /// Other ranges of the same block, or `None` if `mask` is empty.
    #[must_use]
    pub fn with_mask(self, mask: u64) -> Option<Self> {
        (mask != 0).then_some(Self { mask, ..self })
    }

    /// The range for bit 0, which need not be in the set.
    #[must_use]
    pub fn start(self) -> RangeId {
        self.start
    }

    #[must_use]
    pub fn mask(self) -> u64 {
        self.mask
    }

    #[must_use]
    pub fn pool(self) -> PoolId {
        self.start.pool
    }

    #[must_use]
    pub fn count(self) -> u64 {
        self.mask.count_ones().into()
    }

    #[must_use]
    pub fn first(self) -> RangeId {
        self.at(self.mask.trailing_zeros())
    }

    #[must_use]
    pub fn last(self) -> RangeId {
        self.at(self.mask.ilog2())
    }

    /// The ranges in ascending order.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = RangeId> {
        (self.mask.trailing_zeros()..=self.mask.ilog2())
            .filter(move |bit| self.mask >> bit & 1 == 1)
            .map(move |bit| self.at(bit))
    }

    /// The ranges that pass a test, which is called in ascending order.
    pub fn filter(self, mut test: impl FnMut(RangeId) -> bool) -> Option<Self> {
        let passed = self.iter().filter(|range| test(*range));
        self.with_mask(passed.fold(0, |mask, range| mask | Self::from(range).mask))
    }

    /// Divides the ranges by the result of a test.
    pub fn partition(
        self,
        test: impl FnMut(RangeId) -> bool,
    ) -> impl Iterator<Item = (Self, bool)> {
        let passed = self.filter(test);
        let failed = self.with_mask(self.mask & !passed.map_or(0, Self::mask));
        [(failed, false), (passed, true)]
            .into_iter()
            .filter_map(|(ranges, result)| Some((ranges?, result)))
    }

    /// The lowest `count` ranges.
    #[must_use]
    pub fn take(self, count: u64) -> Option<Self> {
        let mut rest = self.mask;
        for _ in 0..count.min(self.count()) {
            rest &= rest - 1;
        }
        self.with_mask(self.mask & !rest)
    }

    /// Adds ranges if they are in the same block and above these, so that iteration keeps the order of the additions.
    /// Returns whether it did.
    pub fn append(&mut self, later: Self) -> bool {
        let follows = later.start == self.start && later.first() > self.last();
        if follows {
            self.mask |= later.mask;
        }
        follows
    }

    fn at(self, bit: u32) -> RangeId {
        let index = self.start.index + u64::from(bit);
        RangeId {
            index,
            ..self.start
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn range(index: u64) -> RangeId {
        RangeId {
            pool: PoolId(1),
            index,
        }
    }

    fn list(ranges: Option<RangeBlock>) -> Vec<RangeId> {
        ranges.into_iter().flat_map(RangeBlock::iter).collect()
    }

    proptest! {
        #[test]
        fn agrees_with_a_list(index in prop_oneof![0..200u64, Just(u64::MAX)], mask in 1u64.., count in 0..70u8) {
            let block = RangeBlock::from(range(index)).with_mask(mask).unwrap();
            let bits = (0..64).filter(|bit| mask & 1 << bit != 0);
            let all = Vec::from_iter(bits.map(|bit| range(index / 64 * 64 + bit)));

            prop_assert_eq!(&list(Some(block)), &all);
            prop_assert_eq!((block.first(), block.last()), (all[0], all[all.len() - 1]));
            prop_assert_eq!(list(block.take(count.into())), &all[..all.len().min(count.into())]);

            let is_even = |range: RangeId| range.index.is_multiple_of(2);
            let mut divided = Vec::new();
            for (part, result) in block.partition(is_even) {
                prop_assert!(part.iter().all(|range| is_even(range) == result));
                divided.extend(part.iter());
            }
            divided.sort();
            prop_assert_eq!(divided, all);
        }
    }

    #[test]
    fn only_later_ranges_of_the_same_block_are_appended() {
        let mut block = RangeBlock::from(range(5));
        let appended = [7, 7, 6, 64, 63].map(|index| block.append(range(index).into()));

        assert_eq!(appended, [true, false, false, false, true]);
        assert_eq!(list(Some(block)), [5, 7, 63].map(range));
    }
}

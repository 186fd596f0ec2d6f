//! Finds an owned range in its pool's list.
//!
//! Ranges that are granted together have consecutive indexes and get consecutive positions. The difference between the
//! two is thus the same for a whole run, and a [`RangeMap`] stores it only once.

use leasehold_model::range_map::RangeMap;
use leasehold_proto::types::{PoolId, RangeId};

/// Maps range indexes to positions.
#[derive(Default)]
pub(super) struct Positions {
    differences: RangeMap<usize>,
}

impl Positions {
    pub(super) fn get(&self, index: u64) -> Option<usize> {
        let difference = self.differences.get(&key(index))?;
        Some(position(index, *difference))
    }

    pub(super) fn insert(&mut self, index: u64, position: usize) {
        let difference = position.wrapping_sub(offset(index));
        self.differences.insert(key(index), difference);
    }

    pub(super) fn remove(&mut self, index: u64) -> Option<usize> {
        let position = self.get(index)?;
        self.differences.remove(key(index));
        Some(position)
    }

    /// Range indexes in ascending order, with their positions.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, usize)> {
        self.differences
            .iter()
            .map(|(range, difference)| (range.index, position(range.index, *difference)))
    }
}

/// All ranges are of the same pool, so its id does not matter.
fn key(index: u64) -> RangeId {
    RangeId {
        pool: PoolId(0),
        index,
    }
}

fn position(index: u64, difference: usize) -> usize {
    offset(index).wrapping_add(difference)
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "adding and subtracting lose the same bits"
)]
fn offset(index: u64) -> usize {
    index as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn agrees_with_an_ordinary_map(
            steps in proptest::collection::vec(
                (prop_oneof![0..130u64, u64::MAX - 2..=u64::MAX], proptest::option::of(0..130usize)),
                1..200,
            ),
        ) {
            let mut positions = Positions::default();
            let mut model = BTreeMap::new();
            for (index, position) in steps {
                if let Some(position) = position {
                    positions.insert(index, position);
                    model.insert(index, position);
                } else {
                    prop_assert_eq!(positions.remove(index), model.remove(&index));
                }
                prop_assert_eq!(positions.get(index), position);
            }
            prop_assert!(positions.iter().eq(model));
        }
    }
}

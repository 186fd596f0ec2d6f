//! A priority queue of pools, so that finding the next one with work does not visit the others.

use leasehold_proto::types::PoolId;
use std::collections::{BTreeMap, BTreeSet};

/// Holds each pool at most once, ordered by a key.
#[derive(Debug)]
pub(super) struct PoolQueue<K> {
    keys: BTreeMap<PoolId, K>,
    in_order: BTreeSet<(K, PoolId)>,
}

impl<K> Default for PoolQueue<K> {
    fn default() -> Self {
        Self {
            keys: BTreeMap::new(),
            in_order: BTreeSet::new(),
        }
    }
}

impl<K: Copy + Ord> PoolQueue<K> {
    /// Adds or moves a pool. `None` removes it.
    pub(super) fn set(&mut self, pool: PoolId, key: Option<K>) {
        let before = match key {
            Some(key) => self.keys.insert(pool, key),
            None => self.keys.remove(&pool),
        };
        if before == key {
            return;
        }

        if let Some(before) = before {
            self.in_order.remove(&(before, pool));
        }
        if let Some(key) = key {
            self.in_order.insert((key, pool));
        }
    }

    /// The lowest key.
    pub(super) fn first(&self) -> Option<K> {
        self.in_order.first().map(|(key, _)| *key)
    }

    /// Removes the first pool, unless its key is above `limit`.
    pub(super) fn pop_up_to(&mut self, limit: K) -> Option<PoolId> {
        let &(key, pool) = self.in_order.first()?;
        if key > limit {
            return None;
        }
        self.set(pool, None);
        Some(pool)
    }
}

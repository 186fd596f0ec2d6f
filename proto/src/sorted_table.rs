//! An ordered table for millions of records that contain their own keys.
//!
//! A `BTreeMap` would store each key twice, and leaves its nodes half empty when keys arrive in order. This table keeps
//! short sorted vectors that have almost no spare capacity.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;

const LEAF_LEN_MAX: usize = 32;
/// A full leaf grows by this many records.
const GROWTH: usize = 4;

/// A record of a [`SortedTable`].
pub trait Keyed {
    type Key: Ord + Clone + std::fmt::Debug;

    fn key(&self) -> &Self::Key;
}

#[derive(Debug)]
pub struct SortedTable<T: Keyed> {
    /// By their first key. No leaf is empty.
    leaves: BTreeMap<T::Key, Vec<T>>,
    len: usize,
}

impl<T: Keyed> Default for SortedTable<T> {
    fn default() -> Self {
        Self {
            leaves: BTreeMap::new(),
            len: 0,
        }
    }
}

fn search<T: Keyed<Key: Borrow<Q>>, Q: Ord + ?Sized>(leaf: &[T], key: &Q) -> Result<usize, usize> {
    leaf.binary_search_by(|record| record.key().borrow().cmp(key))
}

fn up_to<Q: ?Sized>(key: &Q) -> (Bound<&Q>, Bound<&Q>) {
    (Bound::Unbounded, Bound::Included(key))
}

impl<T: Keyed> SortedTable<T> {
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&T>
    where
        T::Key: Borrow<Q>,
    {
        let (_, leaf) = self.leaves.range::<Q, _>(up_to(key)).next_back()?;
        leaf.get(search(leaf, key).ok()?)
    }

    /// All records, in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.leaves.values().flatten()
    }

    /// The records from `start` on, in key order.
    pub fn iter_from<'t, Q: Ord + ?Sized>(
        &'t self,
        start: Bound<&Q>,
    ) -> impl Iterator<Item = &'t T> + use<'t, T, Q>
    where
        T::Key: Borrow<Q>,
    {
        let mut first_leaf = Bound::Unbounded;
        let mut skipped = 0;
        if let Bound::Included(key) | Bound::Excluded(key) = start
            && let Some((first, leaf)) = self.leaves.range::<Q, _>(up_to(key)).next_back()
        {
            first_leaf = Bound::Included(first);
            skipped = match (search(leaf, key), start) {
                (Ok(at), Bound::Excluded(_)) => at + 1,
                (Ok(at) | Err(at), _) => at,
            };
        }

        self.leaves
            .range::<T::Key, _>((first_leaf, Bound::Unbounded))
            .flat_map(|(_, leaf)| leaf)
            .skip(skipped)
    }

    /// Adds a record, and returns the one that had its key.
    pub fn insert(&mut self, record: T) -> Option<T> {
        let Some((_, leaf)) = self.leaves.range_mut(up_to(record.key())).next_back() else {
            // The record comes first, so the first leaf needs a new key.
            let mut leaf = self
                .leaves
                .pop_first()
                .map(|(_, leaf)| leaf)
                .unwrap_or_default();
            self.len += 1;
            let upper = insert_at(&mut leaf, 0, record);
            self.add_leaf(leaf);
            self.add_leaf(upper);
            return None;
        };

        match search(leaf, record.key()) {
            Ok(at) => Some(std::mem::replace(&mut leaf[at], record)),
            Err(at) => {
                self.len += 1;
                let upper = insert_at(leaf, at, record);
                self.add_leaf(upper);
                None
            }
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<T>
    where
        T::Key: Borrow<Q>,
    {
        let (_, leaf) = self.leaves.range_mut::<Q, _>(up_to(key)).next_back()?;
        let at = search(leaf, key).ok()?;
        let record = leaf.remove(at);
        self.len -= 1;

        if leaf.capacity() > leaf.len() + GROWTH {
            leaf.shrink_to_fit();
        }

        // The removed key was also the leaf's key, so the leaf needs a new one.
        if at == 0
            && let Some(leaf) = self.leaves.remove(key)
        {
            self.add_leaf(leaf);
        }
        Some(record)
    }

    /// Like [`SortedTable::insert`], but much faster if the record comes last, as it does while rows are loaded.
    pub fn append(&mut self, record: T) -> Option<T> {
        if self
            .iter()
            .next_back()
            .is_some_and(|last| last.key() >= record.key())
        {
            return self.insert(record);
        }

        self.len += 1;
        match self.leaves.values_mut().next_back() {
            Some(leaf) if leaf.len() < LEAF_LEN_MAX => leaf.push(record),
            _ => {
                let mut leaf = Vec::with_capacity(LEAF_LEN_MAX);
                leaf.push(record);
                self.add_leaf(leaf);
            }
        }
        None
    }

    fn add_leaf(&mut self, leaf: Vec<T>) {
        if let Some(first) = leaf.first() {
            self.leaves.insert(first.key().clone(), leaf);
        }
    }
}

/// Inserts a record. If the leaf becomes too long, splits off its upper half and returns that.
fn insert_at<T>(leaf: &mut Vec<T>, at: usize, record: T) -> Vec<T> {
    if leaf.len() == leaf.capacity() {
        leaf.reserve_exact(GROWTH);
    }
    leaf.insert(at, record);
    if leaf.len() <= LEAF_LEN_MAX {
        return Vec::new();
    }

    let upper = leaf.split_off(LEAF_LEN_MAX / 2);
    // Shrinking in place may keep the whole allocation.
    let mut lower = Vec::with_capacity(leaf.len());
    lower.append(leaf);
    *leaf = lower;
    upper
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Keyed for (u16, u32) {
        type Key = u16;

        fn key(&self) -> &u16 {
            &self.0
        }
    }

    #[test]
    fn behaves_like_an_ordered_map() {
        let mut table = SortedTable::default();
        let mut map = BTreeMap::new();
        let mut random = 1u32;

        for step in 0..30_000u32 {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            // Phases of ascending, descending and random keys. Later phases mostly remove.
            let key = [step, 30_000 - step, random >> 8][step as usize / 1000 % 3];
            let key = u16::try_from(key % 700).unwrap();
            let (new, old) = match random >> 28 {
                0..=3 => (table.remove(&key), map.remove(&key)),
                _ if step / 3000 % 3 == 2 => (table.remove(&key), map.remove(&key)),
                4..=9 => (table.append((key, step)), map.insert(key, step)),
                _ => (table.insert((key, step)), map.insert(key, step)),
            };
            assert_eq!((new.map(|record| record.1), table.len()), (old, map.len()));
            let probe = u16::try_from((random >> 12) % 710).unwrap();
            assert_eq!(table.get(&probe).map(|record| &record.1), map.get(&probe));
            for start in [
                Bound::Included(&probe),
                Bound::Excluded(&probe),
                Bound::Unbounded,
            ] {
                let expected = map
                    .range((start, Bound::Unbounded))
                    .map(|(key, value)| (*key, *value));
                assert!(
                    table
                        .iter_from(start)
                        .copied()
                        .take(40)
                        .eq(expected.take(40)),
                    "step {step}"
                );
            }
        }

        assert!(table.iter().copied().eq(map));
    }

    #[test]
    fn has_little_spare_capacity_in_any_order() {
        let orders: [fn(u16) -> u16; 3] = [|n| n, |n| 10_000 - n, |n| n.wrapping_mul(40_503)];
        for order in orders {
            let mut table = SortedTable::default();
            for n in 0..10_000 {
                table.insert((order(n), 0));
            }
            let capacity: usize = table.leaves.values().map(Vec::capacity).sum();
            assert!(
                capacity < 12_000 && table.leaves.len() <= 10_000 / 16,
                "{capacity}"
            );
        }
    }
}

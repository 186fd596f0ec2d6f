//! A hash table that grows without long pauses.
//!
//! An ordinary hash table moves all its entries when it grows, which would stall packets or the log. This one consists
//! of many small tables that grow separately.

use hashbrown::hash_table::{Entry, HashTable};

/// With ten million entries, a shard moves 40,000 when it grows, in under a millisecond.
const SHARDS: usize = 256;

/// The position of the eight hash bits that select the shard. A shard itself uses the lowest and the highest bits.
const SHARD_SHIFT: u32 = 40;

/// Inserting many entries shard by shard avoids cache misses.
#[inline]
#[must_use]
pub fn shard_of(hash: u64) -> usize {
    (hash >> SHARD_SHIFT).to_le_bytes()[0].into()
}

/// As with [`HashTable`], the caller supplies hashes and equality, so entries need not contain their keys.
///
/// A `rehash` argument returns the hash of an existing entry. It is called only for entries in the shard of `hash`.
#[derive(Debug)]
pub struct ShardedTable<T> {
    /// Empty until the first entry.
    shards: Vec<HashTable<T>>,
    len: usize,
}

impl<T> Default for ShardedTable<T> {
    fn default() -> Self {
        Self {
            shards: Vec::new(),
            len: 0,
        }
    }
}

impl<T> ShardedTable<T> {
    /// A table with room for about `capacity` entries.
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        let shards = if capacity == 0 { 0 } else { SHARDS };
        Self {
            shards: (0..shards)
                .map(|_| HashTable::with_capacity(capacity / SHARDS))
                .collect(),
            len: 0,
        }
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub fn find(&self, hash: u64, matches: impl FnMut(&T) -> bool) -> Option<&T> {
        self.shards.get(shard_of(hash))?.find(hash, matches)
    }

    /// Every entry with this hash, in arbitrary order, and possibly others.
    #[inline]
    pub fn candidates(&self, hash: u64) -> impl Iterator<Item = &T> {
        self.shards
            .get(shard_of(hash))
            .into_iter()
            .flat_map(move |shard| shard.iter_hash(hash))
    }

    /// Adds an entry without looking for an equal one.
    #[inline]
    pub fn insert_unique(&mut self, hash: u64, entry: T, rehash: impl Fn(&T) -> u64) {
        self.shards.resize_with(SHARDS, HashTable::new);
        self.shards[shard_of(hash)].insert_unique(hash, entry, rehash);
        self.len += 1;
    }

    /// Inserts, changes or removes an entry with one lookup: `change` takes the old entry and returns the new one.
    #[inline]
    pub fn update(
        &mut self,
        hash: u64,
        matches: impl FnMut(&T) -> bool,
        rehash: impl Fn(&T) -> u64,
        change: impl FnOnce(Option<T>) -> Option<T>,
    ) {
        self.shards.resize_with(SHARDS, HashTable::new);
        let (old, slot) = match self.shards[shard_of(hash)].entry(hash, matches, rehash) {
            Entry::Occupied(entry) => {
                let (old, slot) = entry.remove();
                self.len -= 1;
                (Some(old), slot)
            }
            Entry::Vacant(slot) => (None, slot),
        };

        if let Some(new) = change(old) {
            slot.insert(new);
            self.len += 1;
        }
    }

    #[inline]
    pub fn remove(&mut self, hash: u64, matches: impl FnMut(&T) -> bool) -> Option<T> {
        let (entry, _) = self
            .shards
            .get_mut(shard_of(hash))?
            .find_entry(hash, matches)
            .ok()?
            .remove();
        self.len -= 1;
        Some(entry)
    }

    /// All entries, ordered by a key that must be unique.
    #[expect(clippy::disallowed_methods, reason = "the entries are sorted")]
    pub fn sorted_by_key<'a, K: Ord>(&'a self, key: impl Fn(&'a T) -> K) -> Vec<&'a T> {
        let mut entries: Vec<&T> = self.shards.iter().flat_map(HashTable::iter).collect();
        entries.sort_unstable_by_key(|entry| key(entry));
        entries
    }

    #[expect(clippy::disallowed_methods, reason = "`keep` cannot record the order")]
    pub fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        for shard in self.shards.iter_mut() {
            shard.retain(|entry| keep(entry));
        }
        self.len = self.shards.iter().map(HashTable::len).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Keys collide in pairs.
    fn hash(key: u32) -> u64 {
        u64::from(key / 2).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    #[test]
    fn agrees_with_an_ordered_map() {
        let rehash = |entry: &(u32, u32)| hash(entry.0);
        let mut table = ShardedTable::default();
        let mut model = BTreeMap::new();

        for step in 0..100_000_u32 {
            let key = (step.wrapping_mul(0x9e37_79b9) >> 9) % 10_000;
            let matches = |entry: &(u32, u32)| entry.0 == key;
            let old = model.remove_entry(&key);
            assert_eq!(table.find(hash(key), matches), old.as_ref());
            assert_eq!(
                table.candidates(hash(key)).find(|entry| matches(entry)),
                old.as_ref()
            );
            let new = (step % 3 != 0).then_some((key, step));
            model.extend(new);
            match (step % 2, old, new) {
                (0, _, None) => assert_eq!(table.remove(hash(key), matches), old),
                (0, None, Some(new)) => table.insert_unique(hash(key), new, rehash),
                _ => table.update(hash(key), matches, rehash, |found| {
                    assert_eq!(found, old);
                    new
                }),
            }
            if step % 30_000 == 0 {
                table.retain(|(_, value)| value % 5 != 0);
                model.retain(|_, value| *value % 5 != 0);
            }
            assert_eq!(table.len(), model.len());
        }

        assert!(
            table
                .shards
                .iter()
                .all(|shard| shard.len() < 3 * table.len() / SHARDS)
        );
    }
}

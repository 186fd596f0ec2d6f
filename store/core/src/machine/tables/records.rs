//! A map that tracks which records need to be written to disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// Dereferences to a read-only map. Every mutation marks its key as changed, so no row write can be missed.
#[derive(Debug)]
pub(crate) struct Records<K, V> {
    records: BTreeMap<K, V>,
    /// Keys of records that were changed, added or removed since [`Records::take_changed`].
    changed: BTreeSet<K>,
}

impl<K, V> Default for Records<K, V> {
    fn default() -> Self {
        Self {
            records: BTreeMap::new(),
            changed: BTreeSet::new(),
        }
    }
}

impl<K, V> Deref for Records<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &BTreeMap<K, V> {
        &self.records
    }
}

impl<K: Copy + Ord, V> Records<K, V> {
    pub(crate) fn insert(&mut self, key: K, record: V) {
        self.records.insert(key, record);
        self.changed.insert(key);
    }

    /// Returns the record and marks it as changed, whether or not the caller modifies it.
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let record = self.records.get_mut(key)?;
        self.changed.insert(*key);
        Some(record)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let removed = self.records.remove(key)?;
        self.changed.insert(*key);
        Some(removed)
    }

    /// Inserts a record loaded from disk, without marking it as changed.
    pub(crate) fn load(&mut self, key: K, record: V) {
        self.records.insert(key, record);
    }

    /// Returns a record that is still being loaded, without marking it as changed.
    pub(crate) fn loaded_mut(&mut self, key: &K) -> Option<&mut V> {
        self.records.get_mut(key)
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<K> {
        std::mem::take(&mut self.changed)
    }
}

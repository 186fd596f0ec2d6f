//! Records of one kind, each of which has a row on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// Records by key. Everybody reads them as the map that they are. There is no way to change one without noting its key,
/// and so its row is written.
#[derive(Debug)]
pub(super) struct Records<K, V> {
    records: BTreeMap<K, V>,
    /// Keys of records that were changed, added or removed since [`Records::take_changed`].
    changed: BTreeSet<K>,
}

impl<K, V> Default for Records<K, V> {
    fn default() -> Self {
        Self { records: BTreeMap::new(), changed: BTreeSet::new() }
    }
}

impl<K, V> Deref for Records<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &BTreeMap<K, V> {
        &self.records
    }
}

impl<K: Copy + Ord, V> Records<K, V> {
    pub(super) fn insert(&mut self, key: K, record: V) {
        self.records.insert(key, record);
        self.changed.insert(key);
    }

    /// The record, to be changed. Its row is written even if it stays the same.
    pub(super) fn change(&mut self, key: &K) -> Option<&mut V> {
        let record = self.records.get_mut(key)?;
        self.changed.insert(*key);
        Some(record)
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let removed = self.records.remove(key)?;
        self.changed.insert(*key);
        Some(removed)
    }

    /// Adds a record as its row has it, which needs no writing.
    pub(super) fn read(&mut self, key: K, record: V) {
        self.records.insert(key, record);
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<K> {
        std::mem::take(&mut self.changed)
    }
}

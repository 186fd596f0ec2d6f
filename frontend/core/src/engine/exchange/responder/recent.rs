//! A bounded map of recent entries, keyed by hash. When full, it drops the older half.

use hashbrown::HashMap;

/// An entry survives at least this many further insertions. The map holds at most twice as many entries.
const GENERATION_LEN: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct RecentMap<V> {
    newer: HashMap<u64, V>,
    older: HashMap<u64, V>,
}

impl<V> RecentMap<V> {
    pub(crate) fn get(&self, key: u64) -> Option<&V> {
        self.newer.get(&key).or_else(|| self.older.get(&key))
    }

    pub(super) fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        self.newer
            .get_mut(&key)
            .or_else(|| self.older.get_mut(&key))
    }

    pub(super) fn remove(&mut self, key: u64) {
        for map in [&mut self.newer, &mut self.older] {
            // Skips hashing on a frontend that answers everything.
            if !map.is_empty() {
                map.remove(&key);
            }
        }
    }

    pub(crate) fn insert(&mut self, key: u64, value: V) {
        if self.newer.len() >= GENERATION_LEN {
            std::mem::swap(&mut self.older, &mut self.newer);
            self.newer.clear();
        }
        self.newer.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_entries_are_evicted() {
        let mut recent = RecentMap::default();
        let half = GENERATION_LEN as u64;
        for key in 0..3 * half {
            recent.insert(key, ());
        }
        assert_eq!(recent.newer.len() + recent.older.len(), 2 * GENERATION_LEN);
        assert!(recent.get(half - 1).is_none() && recent.get(half).is_some());
    }
}

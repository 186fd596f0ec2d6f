//! A bounded table of what was noted of late, by a hash. When it is full, the older half is forgotten.

use hashbrown::HashMap;

/// An entry is kept until at least this many others were noted. The table has at most twice as many.
const KEPT_AT_LEAST: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct Recent<V> {
    newer: HashMap<u64, V>,
    older: HashMap<u64, V>,
}

impl<V> Recent<V> {
    pub(super) fn get(&self, key: u64) -> Option<&V> {
        self.newer.get(&key).or_else(|| self.older.get(&key))
    }

    pub(super) fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        self.newer.get_mut(&key).or_else(|| self.older.get_mut(&key))
    }

    pub(super) fn note(&mut self, key: u64, value: V) {
        if self.newer.len() >= KEPT_AT_LEAST {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_are_forgotten() {
        let (mut recent, half) = (Recent::default(), KEPT_AT_LEAST as u64);
        (0..3 * half).for_each(|key| recent.note(key, ()));
        assert_eq!(recent.newer.len() + recent.older.len(), 2 * KEPT_AT_LEAST);
        assert!(recent.get(half - 1).is_none() && recent.get(half).is_some());
    }
}

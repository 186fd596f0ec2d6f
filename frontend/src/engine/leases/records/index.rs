//! Finds the numbers of a slab's values by their hashes.
//!
//! A hash table that grows moves all its entries at once, and packets would wait for that. So there are many small
//! tables, and each entry has enough of its hash to be moved without a look at its value.

use hashbrown::HashTable;

/// Why 256: with ten million values, a table moves 40,000 entries when it grows, in well under a millisecond.
pub(super) const TABLES: usize = 256;

#[derive(Clone, Copy)]
struct Entry {
    tag: u32,
    at: u32,
}

#[derive(Default)]
pub(super) struct Index {
    /// Empty until the first entry.
    tables: Vec<HashTable<Entry>>,
}

/// The table of a hash, and the part of it that is kept.
fn split(hash: u64) -> (usize, u32) {
    let [a, b, c, d, e, f, g, h] = hash.to_le_bytes();
    (usize::from(d ^ e), u32::from_le_bytes([a ^ f, b ^ g, c ^ h, d]))
}

/// The table takes the lowest and the highest bits of a hash.
fn widened(tag: u32) -> u64 {
    u64::from(tag) << 32 | u64::from(tag)
}

impl Index {
    pub(super) fn find(&self, hash: u64, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let (table, tag) = split(hash);
        let found = self.tables.get(table)?.find(widened(tag), |entry| entry.tag == tag && is_it(entry.at));
        found.map(|entry| entry.at)
    }

    /// Adds a number that is not there yet.
    pub(super) fn insert(&mut self, hash: u64, at: u32) {
        let (table, tag) = split(hash);
        self.tables.resize_with(TABLES, HashTable::new);
        self.tables[table].insert_unique(widened(tag), Entry { tag, at }, |entry| widened(entry.tag));
    }

    pub(super) fn remove(&mut self, hash: u64, at: u32) {
        let (table, tag) = split(hash);
        let is_it = |entry: &Entry| entry.at == at;
        if let Some(entry) =
            self.tables.get_mut(table).and_then(|table| table.find_entry(widened(tag), is_it).ok())
        {
            entry.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_until_they_are_removed_also_under_one_hash() {
        let hash = |at: u32| u64::from(at / 2).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut index = Index::default();
        assert_eq!(index.find(hash(0), |_| true), None);
        (0..50_000).for_each(|at| index.insert(hash(at), at));
        (0..50_000).step_by(3).for_each(|at| index.remove(hash(at), at));
        for at in 0..50_000 {
            assert_eq!(index.find(hash(at), |other| other == at), (at % 3 != 0).then_some(at));
        }
    }
}

//! A sharded hash index into a slab.
//!
//! A growing hash table moves all its entries at once, which would stall packets. The index therefore uses many small
//! tables, and each entry stores enough of its hash to be moved without reading its value.

use hashbrown::HashTable;

/// With ten million values, a table moves 40,000 entries when it grows, in well under a millisecond.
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

/// Splits a hash into a table number and the tag to store.
fn split(hash: u64) -> (usize, u32) {
    let [a, b, c, d, e, f, g, h] = hash.to_le_bytes();
    (usize::from(d ^ e), u32::from_le_bytes([a ^ f, b ^ g, c ^ h, d]))
}

/// Duplicates the tag, because the table uses both the lowest and the highest bits of a hash.
fn widened(tag: u32) -> u64 {
    u64::from(tag) << 32 | u64::from(tag)
}

impl Index {
    pub(super) fn find(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<u32> {
        let (table, tag) = split(hash);
        let found = self.tables.get(table)?.find(widened(tag), |entry| entry.tag == tag && matches(entry.at));
        found.map(|entry| entry.at)
    }

    /// Inserts a slab index, which must not be present yet.
    pub(super) fn insert(&mut self, hash: u64, at: u32) {
        let (table, tag) = split(hash);
        self.tables.resize_with(TABLES, HashTable::new);
        self.tables[table].insert_unique(widened(tag), Entry { tag, at }, |entry| widened(entry.tag));
    }

    pub(super) fn remove(&mut self, hash: u64, at: u32) {
        let (table, tag) = split(hash);
        let matches = |entry: &Entry| entry.at == at;
        if let Some(entry) =
            self.tables.get_mut(table).and_then(|table| table.find_entry(widened(tag), matches).ok())
        {
            entry.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_until_removed_despite_collisions() {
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

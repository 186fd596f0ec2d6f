//! A hash index into a slab. Each entry stores enough of its hash to be moved without reading its value.

use leasehold_proto::sharded_table::{SHARD_SHIFT, ShardedTable};

#[derive(Clone, Copy)]
struct Entry {
    tag: u32,
    at: u32,
}

#[derive(Default)]
pub(super) struct Index {
    table: ShardedTable<Entry>,
}

/// Splits a hash into a shard number and the tag to store.
fn split(hash: u64) -> (u8, u32) {
    let [a, b, c, d, e, f, g, h] = hash.to_le_bytes();
    (d ^ e, u32::from_le_bytes([a ^ f, b ^ g, c ^ h, d]))
}

/// Repeats the top of the tag, because a shard uses both the lowest and the highest bits of a hash.
fn table_hash(shard: u8, tag: u32) -> u64 {
    u64::from(tag >> 24) << 56 | u64::from(shard) << SHARD_SHIFT | u64::from(tag)
}

impl Index {
    pub(super) fn find(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<u32> {
        let (shard, tag) = split(hash);
        let found = self.table.find(table_hash(shard, tag), |entry| entry.tag == tag && matches(entry.at));
        found.map(|entry| entry.at)
    }

    /// Inserts a slab index, which must not be present yet.
    pub(super) fn insert(&mut self, hash: u64, at: u32) {
        let (shard, tag) = split(hash);
        self.table
            .insert_unique(table_hash(shard, tag), Entry { tag, at }, |entry| table_hash(shard, entry.tag));
    }

    pub(super) fn remove(&mut self, hash: u64, at: u32) {
        let (shard, tag) = split(hash);
        self.table.remove(table_hash(shard, tag), |entry| entry.at == at);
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

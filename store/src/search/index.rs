//! Divides each table into blocks of consecutive records, and keeps the hashes of each block's identifiers.
//!
//! A search reads only the blocks that have one of its hashes. Without pointers to records, an identifier costs four
//! bytes. A change adds the record's hashes and leaves the old ones, which only cost a needless read. After many changes
//! or under heavy load, a block is marked as outdated instead, and rebuilt in the background or by the next search.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::mem::discriminant;
use std::ops::Bound;

use leasehold_proto::types::ClusterId;
use leasehold_store_core::machine::{Machine, RecordKey};

use super::records::{Record, record_at, records_after, table_starts};

/// The size of a new block. It is split when it has doubled.
const BLOCK_LEN: usize = 128;
/// Maximum number of blocks skipped per lock acquisition.
const SKIP_MAX: usize = 512;
/// With more changes between two calls of [`SearchIndex::take_is_busy`], clients need the CPU.
const CHANGES_MAX: usize = 1000;

#[derive(Default)]
struct Block {
    /// Sorted.
    hashes: Box<[u32]>,
    /// The number of changes since the block was built.
    changes: usize,
}

pub(crate) struct SearchIndex {
    /// A block covers the records after its key, up to and including the next block's key.
    blocks: BTreeMap<RecordKey, Block>,
    outdated: BTreeSet<RecordKey>,
    /// Keyed, so that clients cannot choose colliding identifiers.
    hasher: RandomState,
    cluster: Option<ClusterId>,
    network_version: Option<u64>,
    /// The number of changed records since the background task last ran.
    recent_changes: usize,
}

/// Valid for any machine, since every block is outdated.
impl Default for SearchIndex {
    fn default() -> Self {
        Self {
            blocks: table_starts().into_iter().map(|start| (start, Block::default())).collect(),
            outdated: table_starts().into(),
            hasher: RandomState::new(),
            cluster: None,
            network_version: None,
            recent_changes: 0,
        }
    }
}

impl SearchIndex {
    /// Updates or marks the blocks that an entry has changed.
    pub(crate) fn applied(&mut self, machine: &Machine, changed: &[RecordKey]) {
        // A restore loads records without reporting them.
        let cluster = machine.cluster().map(|_| machine.cluster_id());
        if self.cluster != cluster {
            *self = Self { cluster, ..Self::default() };
        }
        let version = machine.network().map(|network| network.version);
        if std::mem::replace(&mut self.network_version, version) != version {
            let hosts = self.blocks.range(RecordKey::NetworkHost(0)..=RecordKey::NetworkHost(usize::MAX));
            self.outdated.extend(hosts.map(|(start, _)| *start));
        }
        self.recent_changes += changed.len();
        for key in changed {
            let Some((start, block)) = self.blocks.range_mut(..*key).next_back() else { continue };
            block.changes += 1;
            if self.recent_changes > CHANGES_MAX || block.changes > 2 * BLOCK_LEN {
                self.outdated.insert(*start);
            } else if !self.outdated.contains(start)
                && let Some(record) = record_at(machine, *key)
            {
                let mut hashes = std::mem::take(&mut block.hashes).into_vec();
                for hash in hashes_of(&self.hasher, &record) {
                    if let Err(at) = hashes.binary_search(&hash) {
                        hashes.insert(at, hash);
                    }
                }
                block.hashes = hashes.as_slice().into();
            }
        }
    }

    /// Whether there were too many changes to index since the last call.
    pub(crate) fn take_is_busy(&mut self) -> bool {
        std::mem::take(&mut self.recent_changes) > CHANGES_MAX
    }

    /// Rebuilds one outdated block. Returns false if there is none.
    pub(crate) fn rebuild_next(&mut self, machine: &Machine) -> bool {
        let Some(start) = self.outdated.pop_first() else { return false };
        self.rebuild(machine, start);
        true
    }

    /// One bounded step through a table. Returns records after `after` that may have one of the terms (any records
    /// without `terms`), and the key to continue after, unless the table has ended.
    pub(crate) fn read(
        &mut self,
        machine: &Machine,
        after: RecordKey,
        terms: Option<&[&[u8]]>,
    ) -> (Vec<Record>, Option<RecordKey>) {
        let start = self.blocks.range(..=after).next_back().map_or(after, |(start, _)| *start);
        if self.outdated.remove(&start) {
            self.rebuild(machine, start);
        }
        let wanted: Option<Vec<u32>> =
            terms.map(|terms| terms.iter().map(|term| hash(&self.hasher, term)).collect());
        let may_match = |hashes: &[u32]| {
            wanted.as_ref().is_none_or(|wanted| wanted.iter().any(|hash| hashes.binary_search(hash).is_ok()))
        };
        let mut records = Vec::new();
        if self.blocks.get(&start).is_some_and(|block| may_match(&block.hashes)) {
            records.extend(self.rest_of_block(machine, after).filter_map(|(_, record)| record));
        }
        let next = self.blocks_after(after).enumerate().find(|(skipped, (start, hashes))| {
            *skipped == SKIP_MAX || self.outdated.contains(start) || may_match(hashes)
        });
        (records, next.map(|(_, (start, _))| start))
    }

    /// The memory used, assuming half-full tree nodes and 16 bytes of overhead per allocation.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        self.blocks
            .values()
            .map(|block| size_of_val(&*block.hashes) + 16 + 2 * size_of::<(RecordKey, Block)>())
            .sum()
    }

    fn rebuild(&mut self, machine: &Machine, start: RecordKey) {
        let mut records: Vec<_> = self.rest_of_block(machine, start).take(2 * BLOCK_LEN).collect();
        if records.len() == 2 * BLOCK_LEN {
            records.truncate(BLOCK_LEN);
            let rest = records[BLOCK_LEN - 1].0;
            self.blocks.insert(rest, Block::default());
            self.outdated.insert(rest);
        } else if records.is_empty() && !table_starts().contains(&start) {
            self.blocks.remove(&start);
            return;
        }
        let mut hashes = Vec::new();
        for record in records.into_iter().filter_map(|(_, record)| record) {
            hashes.extend(hashes_of(&self.hasher, &record));
        }
        hashes.sort_unstable();
        hashes.dedup();
        self.blocks.insert(start, Block { hashes: hashes.as_slice().into(), changes: 0 });
    }

    /// The later blocks of the same table.
    fn blocks_after(&self, key: RecordKey) -> impl Iterator<Item = (RecordKey, &[u32])> {
        let later = self.blocks.range((Bound::Excluded(key), Bound::Unbounded));
        later
            .map(|(start, block)| (*start, &block.hashes[..]))
            .take_while(move |(start, _)| discriminant(start) == discriminant(&key))
    }

    fn rest_of_block(
        &self,
        machine: &Machine,
        after: RecordKey,
    ) -> impl Iterator<Item = (RecordKey, Option<Record>)> {
        let end = self.blocks_after(after).next().map(|(start, _)| start);
        records_after(machine, after).take_while(move |(key, _)| end.is_none_or(|end| *key <= end))
    }
}

fn hashes_of(hasher: &RandomState, record: &Record) -> Vec<u32> {
    let link = hash(hasher, &record.link_term());
    record.identifiers().terms().map(|(_, term)| hash(hasher, term)).chain([link]).collect()
}

#[expect(clippy::cast_possible_truncation, reason = "a collision only costs reading a block")]
fn hash(hasher: &RandomState, term: &[u8]) -> u32 {
    hasher.hash_one(term.to_ascii_lowercase()) as u32
}

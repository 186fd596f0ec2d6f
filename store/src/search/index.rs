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
            blocks: table_starts()
                .into_iter()
                .map(|start| (start, Block::default()))
                .collect(),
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
            *self = Self {
                cluster,
                ..Self::default()
            };
        }

        let version = machine.network().map(|network| network.version);
        if std::mem::replace(&mut self.network_version, version) != version {
            let hosts = self
                .blocks
                .range(RecordKey::NetworkHost(0)..=RecordKey::NetworkHost(usize::MAX));
            self.outdated.extend(hosts.map(|(start, _)| *start));
        }

        self.recent_changes += changed.len();
        for key in changed {
            let Some((start, block)) = self.blocks.range_mut(..*key).next_back() else {
                continue;
            };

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
        let Some(start) = self.outdated.pop_first() else {
            return false;
        };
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
        let start = self.block_start(after);
        if self.outdated.remove(&start) {
            self.rebuild(machine, start);
        }

        // After a reset, `after` may lie in the part that was just split off, whose size is unbounded.
        if self.outdated.contains(&self.block_start(after)) {
            return (Vec::new(), Some(after));
        }

        if let Some(terms) = terms {
            let next = self.skip(after, terms);
            if next != Some(after) {
                return (Vec::new(), next);
            }
        }

        let records = self
            .rest_of_block(machine, after)
            .filter_map(|(_, record)| record)
            .collect();
        (records, self.block_end(after))
    }

    /// Advances `after` past a bounded number of blocks that have none of the terms. Returns `None` if the table ends.
    pub(crate) fn skip(&self, after: RecordKey, terms: &[&[u8]]) -> Option<RecordKey> {
        let wanted: Vec<u32> = terms.iter().map(|term| hash(&self.hasher, term)).collect();
        for (skipped, (start, block)) in self.blocks.range(self.block_start(after)..).enumerate() {
            if discriminant(start) != discriminant(&after) {
                break;
            }
            let has_term = wanted
                .iter()
                .any(|hash| block.hashes.binary_search(hash).is_ok());
            if has_term || self.outdated.contains(start) || skipped == SKIP_MAX {
                return Some(after.max(*start));
            }
        }
        None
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
        let mut records: Vec<_> = self
            .rest_of_block(machine, start)
            .take(2 * BLOCK_LEN)
            .collect();

        // Split a block that has doubled, and remove an empty one unless it is the first of its
        // table.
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
        self.blocks.insert(
            start,
            Block {
                hashes: hashes.as_slice().into(),
                changes: 0,
            },
        );
    }

    /// The key of the block that covers the records just after `after`.
    fn block_start(&self, after: RecordKey) -> RecordKey {
        self.blocks
            .range(..=after)
            .next_back()
            .map_or(after, |(start, _)| *start)
    }

    /// The last key that the same block covers, or `None` for the last block of a table.
    fn block_end(&self, after: RecordKey) -> Option<RecordKey> {
        let (next, _) = self
            .blocks
            .range((Bound::Excluded(after), Bound::Unbounded))
            .next()?;
        if discriminant(next) == discriminant(&after) {
            Some(*next)
        } else {
            None
        }
    }

    fn rest_of_block(
        &self,
        machine: &Machine,
        after: RecordKey,
    ) -> impl Iterator<Item = (RecordKey, Option<Record>)> {
        let end = self.block_end(after);
        records_after(machine, after).take_while(move |(key, _)| end.is_none_or(|end| *key <= end))
    }
}

fn hashes_of(hasher: &RandomState, record: &Record) -> Vec<u32> {
    let link = hash(hasher, &record.link_term());
    record
        .identifiers()
        .terms()
        .map(|(_, term)| hash(hasher, term))
        .chain([link])
        .collect()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "a collision only costs reading a block"
)]
fn hash(hasher: &RandomState, term: &[u8]) -> u32 {
    hasher.hash_one(term.to_ascii_lowercase()) as u32
}

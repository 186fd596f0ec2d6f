//! Divides each table into blocks of consecutive records, and keeps the hashes of each block's identifiers.
//!
//! A search reads only the blocks that have one of its hashes. Without pointers to records, an identifier costs four
//! bytes. Applying an entry only marks blocks as outdated; they are rebuilt in the background or by the next search.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::mem::discriminant;
use std::ops::Bound;

use leasehold_proto::types::ClusterId;
use leasehold_store_core::machine::{Machine, RecordKey};

use super::records::{Record, records_after, table_starts};

/// The size of a new block. It is split when it has doubled.
const BLOCK_LEN: usize = 128;
/// Maximum number of blocks skipped per lock acquisition.
const SKIP_MAX: usize = 512;

pub(crate) struct SearchIndex {
    /// Sorted hashes. A block covers the records after its key, up to and including the next block's key.
    blocks: BTreeMap<RecordKey, Box<[u32]>>,
    outdated: BTreeSet<RecordKey>,
    /// Keyed, so that clients cannot choose colliding identifiers.
    hasher: RandomState,
    cluster: Option<ClusterId>,
    network_version: Option<u64>,
    /// The number of changed records since the background task last ran.
    pub(crate) recent_changes: usize,
}

/// Valid for any machine, since every block is outdated.
impl Default for SearchIndex {
    fn default() -> Self {
        Self {
            blocks: table_starts().into_iter().map(|start| (start, Box::default())).collect(),
            outdated: table_starts().into(),
            hasher: RandomState::new(),
            cluster: None,
            network_version: None,
            recent_changes: 0,
        }
    }
}

impl SearchIndex {
    /// Marks the blocks that an entry has changed.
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
        self.outdated
            .extend(changed.iter().filter_map(|key| Some(*self.blocks.range(..*key).next_back()?.0)));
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
        let wanted: Option<Vec<u32>> = terms.map(|terms| terms.iter().map(|term| self.hash(term)).collect());
        let may_match = |hashes: &[u32]| {
            wanted.as_ref().is_none_or(|wanted| wanted.iter().any(|hash| hashes.binary_search(hash).is_ok()))
        };
        let mut records = Vec::new();
        if self.blocks.get(&start).is_some_and(|hashes| may_match(hashes)) {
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
            .map(|hashes| size_of_val(&**hashes) + 16 + 2 * size_of::<(RecordKey, Box<[u32]>)>())
            .sum()
    }

    fn rebuild(&mut self, machine: &Machine, start: RecordKey) {
        let mut records: Vec<_> = self.rest_of_block(machine, start).take(2 * BLOCK_LEN).collect();
        if records.len() == 2 * BLOCK_LEN {
            records.truncate(BLOCK_LEN);
            let rest = records[BLOCK_LEN - 1].0;
            self.blocks.insert(rest, Box::default());
            self.outdated.insert(rest);
        } else if records.is_empty() && !table_starts().contains(&start) {
            self.blocks.remove(&start);
            return;
        }
        let mut hashes = Vec::new();
        for record in records.into_iter().filter_map(|(_, record)| record) {
            hashes.extend(record.identifiers().terms().map(|(_, term)| self.hash(term)));
            hashes.push(self.hash(&record.link_term()));
        }
        hashes.sort_unstable();
        hashes.dedup();
        self.blocks.insert(start, hashes.as_slice().into());
    }

    /// The later blocks of the same table.
    fn blocks_after(&self, key: RecordKey) -> impl Iterator<Item = (RecordKey, &[u32])> {
        let later = self.blocks.range((Bound::Excluded(key), Bound::Unbounded));
        later
            .map(|(start, hashes)| (*start, &hashes[..]))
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

    #[expect(clippy::cast_possible_truncation, reason = "a collision only costs reading a block")]
    fn hash(&self, term: &[u8]) -> u32 {
        self.hasher.hash_one(term.to_ascii_lowercase()) as u32
    }
}

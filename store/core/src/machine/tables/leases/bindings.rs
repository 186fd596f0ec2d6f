//! Index of leases by binding.
//!
//! Stores a hash instead of the binding. A client's first leases are in a hash table, where a lookup costs one cache
//! miss. The rest overflow into a tree, so a client with many leases does not slow others down.
//!
//! The hash is unkeyed because the core has no entropy. That is safe: hashbrown rehashes it with its own seed, so
//! only full collisions cost time, and each colliding client takes about 2^48 attempts to find. A client can choose
//! colliding IAIDs, but its lease limits bound the effect.

use super::slab::RecordId;
use hashbrown::DefaultHashBuilder;
use leasehold_proto::sharded_table::{ShardedTable, shard_of};
use leasehold_proto::types::{BindingKey, Duid, IaKind, LinkId};
use siphasher::sip::SipHasher13;
use std::collections::BTreeSet;
use std::hash::BuildHasher;

/// Maximum hash table entries per client.
const IN_TABLE_MAX: usize = 4;

/// The low bits of a hash identify the IA and the rest the client, so a client's leases are adjacent.
const IA_BITS: u64 = 0xffff;

/// Large enough for a shard to get many entries while it is in the cache, at a cost of 4 MiB.
const LOAD_BATCH: usize = if cfg!(test) { 16 } else { 1 << 18 };

/// Lookups return false positives and duplicates, in an order that differs between replicas.
#[derive(Debug, Default)]
pub(super) struct BindingIndex {
    /// By [`BindingIndex::tag`].
    table: ShardedTable<(u32, RecordId)>,
    hasher: DefaultHashBuilder,
    overflow: BTreeSet<(u64, RecordId)>,
    /// The tags and hashes of loaded leases that have yet to be inserted.
    loaded: Vec<(u32, u64, RecordId)>,
}

/// Spreads a tag over the bits that the table uses.
fn table_hash(tag: u32) -> u64 {
    u64::from(tag).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn client_hash(link: LinkId, duid: &Duid) -> u64 {
    SipHasher13::new_with_keys(link.0.into(), 0).hash(duid.as_bytes()) & !IA_BITS
}

fn hash(binding: &BindingKey) -> u64 {
    let iaid = u64::from(binding.iaid.0);
    let ia = (iaid ^ iaid >> 15 ^ iaid >> 30) << 1 | u64::from(binding.kind == IaKind::Pd);
    client_hash(binding.link, &binding.duid) | ia & IA_BITS
}

impl BindingIndex {
    /// The same for all leases of a client, so that one lookup finds them.
    fn tag(&self, hash: u64) -> u32 {
        (self.hasher.hash_one(hash & !IA_BITS) >> 32) as u32
    }

    pub(super) fn len(&self) -> usize {
        self.table.len() + self.overflow.len()
    }

    /// Adds a lease, which must not be indexed yet.
    pub(super) fn insert(&mut self, binding: &BindingKey, id: RecordId) {
        let hash = hash(binding);
        self.insert_hashed(self.tag(hash), hash, id);
    }

    /// Like [`Self::insert`], but avoids most cache misses. Lookups may miss the lease until [`Self::finish_loading`].
    pub(super) fn load(&mut self, binding: &BindingKey, id: RecordId) {
        let hash = hash(binding);
        self.loaded.push((self.tag(hash), hash, id));
        if self.loaded.len() == LOAD_BATCH {
            self.finish_loading();
        }
    }

    pub(super) fn finish_loading(&mut self) {
        let mut loaded = std::mem::take(&mut self.loaded);
        loaded.sort_unstable_by_key(|(tag, ..)| shard_of(table_hash(*tag)));
        for (tag, hash, id) in loaded {
            self.insert_hashed(tag, hash, id);
        }
    }

    fn insert_hashed(&mut self, tag: u32, hash: u64, id: RecordId) {
        if self.in_table(tag).count() >= IN_TABLE_MAX {
            self.overflow.insert((hash, id));
        } else {
            self.table
                .insert_unique(table_hash(tag), (tag, id), |(tag, _)| table_hash(*tag));
        }
    }

    pub(super) fn remove(&mut self, binding: &BindingKey, id: RecordId) {
        self.finish_loading();

        let hash = hash(binding);
        if self
            .table
            .remove(table_hash(self.tag(hash)), |(_, other)| *other == id)
            .is_none()
        {
            self.overflow.remove(&(hash, id));
        }
    }

    pub(super) fn binding_candidates(
        &self,
        binding: &BindingKey,
    ) -> impl Iterator<Item = RecordId> {
        let hash = hash(binding);
        self.between(hash, hash)
    }

    pub(super) fn client_candidates(
        &self,
        link: LinkId,
        duid: &Duid,
    ) -> impl Iterator<Item = RecordId> {
        let first = client_hash(link, duid);
        self.between(first, first | IA_BITS)
    }

    /// `first` and `last` are hashes of one client.
    fn between(&self, first: u64, last: u64) -> impl Iterator<Item = RecordId> {
        let overflow = self.overflow.range((first, 0)..=(last, RecordId::MAX));
        self.in_table(self.tag(first))
            .chain(overflow.map(|(_, id)| *id))
    }

    fn in_table(&self, tag: u32) -> impl Iterator<Item = RecordId> {
        self.table
            .candidates(table_hash(tag))
            .filter(move |(other, _)| *other == tag)
            .map(|(_, id)| *id)
    }
}

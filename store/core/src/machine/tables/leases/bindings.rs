//! Index of leases by binding.
//!
//! Stores a hash instead of the binding, at a fifth of the size. A client's first leases are in a hash table, where a
//! lookup costs one cache miss. The rest overflow into a tree, so a client with many leases does not slow others
//! down. Results are sorted, so hash table order never leaks.
//!
//! The hash is unkeyed because the core has no entropy. That is safe: hashbrown rehashes it with its own seed, so
//! only full collisions cost time, and each colliding client takes about 2^48 attempts to find. A client can choose
//! colliding IAIDs, but its lease limits bound the effect.

use hashbrown::DefaultHashBuilder;
use leasehold_proto::sharded_table::ShardedTable;
use leasehold_proto::types::{BindingKey, Duid, IaKind, LinkId, Prefix};
use siphasher::sip::SipHasher13;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::hash::BuildHasher;

/// Maximum hash table entries per client.
const IN_TABLE_MAX: usize = 4;

/// The low bits of a hash identify the IA and the rest the client, so a client's leases are adjacent.
const IA_BITS: u64 = 0xffff;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed)]
struct Entry {
    hash: u64,
    prefix: Prefix,
}

#[derive(Debug, Default)]
pub(super) struct BindingIndex {
    table: ShardedTable<Entry>,
    hasher: DefaultHashBuilder,
    overflow: BTreeSet<Entry>,
}

/// The same for all leases of a client, so that one lookup finds them.
fn table_hash(hasher: &DefaultHashBuilder, hash: u64) -> u64 {
    hasher.hash_one(hash & !IA_BITS)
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
    pub(super) fn from_leases<'l>(leases: impl ExactSizeIterator<Item = (&'l BindingKey, Prefix)>) -> Self {
        let mut index = Self { table: ShardedTable::with_capacity(leases.len()), ..Self::default() };
        leases.for_each(|(binding, prefix)| index.insert(binding, prefix));
        index
    }

    /// Whether the index contains exactly these leases.
    pub(super) fn contains_exactly<'l>(
        &self,
        mut leases: impl ExactSizeIterator<Item = (&'l BindingKey, Prefix)>,
    ) -> bool {
        self.table.len() + self.overflow.len() == leases.len()
            && leases.all(|(binding, prefix)| self.binding_candidates(binding).any(|found| found == prefix))
    }

    /// Adds a lease, which must not be indexed yet.
    pub(super) fn insert(&mut self, binding: &BindingKey, prefix: Prefix) {
        let entry = Entry { hash: hash(binding), prefix };
        if self.in_table(entry.hash & !IA_BITS, entry.hash | IA_BITS).count() >= IN_TABLE_MAX {
            self.overflow.insert(entry);
            return;
        }
        let rehash = |entry: &Entry| table_hash(&self.hasher, entry.hash);
        self.table.insert_unique(rehash(&entry), entry, rehash);
    }

    pub(super) fn remove(&mut self, binding: &BindingKey, prefix: Prefix) {
        let entry = Entry { hash: hash(binding), prefix };
        if self.table.remove(table_hash(&self.hasher, entry.hash), |other| *other == entry).is_none() {
            self.overflow.remove(&entry);
        }
    }

    /// The leases of a binding in address order, with rare false positives.
    pub(super) fn binding_candidates(&self, binding: &BindingKey) -> impl Iterator<Item = Prefix> {
        let hash = hash(binding);
        self.between(hash, hash)
    }

    /// The leases of a client, with rare false positives.
    pub(super) fn client_candidates(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = Prefix> {
        let first = client_hash(link, duid);
        self.between(first, first | IA_BITS)
    }

    /// `first` and `last` are hashes of one client.
    fn between(&self, first: u64, last: u64) -> impl Iterator<Item = Prefix> {
        let mut in_table: SmallVec<[&Entry; IN_TABLE_MAX]> = self.in_table(first, last).collect();
        in_table.sort_unstable_by(|one, other| other.cmp(one));
        in_table.dedup();
        let from_first = self.overflow.range(Entry { hash: first, prefix: Prefix::address(0) }..);
        let mut overflow = from_first.take_while(move |entry| entry.hash <= last).peekable();
        std::iter::from_fn(move || {
            let lower = overflow.next_if(|entry| in_table.last().is_none_or(|next| entry < next));
            lower.or_else(|| in_table.pop()).map(|entry| entry.prefix)
        })
    }

    fn in_table(&self, first: u64, last: u64) -> impl Iterator<Item = &Entry> {
        let candidates = self.table.candidates(table_hash(&self.hasher, first));
        candidates.filter(move |entry| first <= entry.hash && entry.hash <= last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::types::Iaid;

    #[test]
    fn results_are_sorted_across_tables_and_overflow() {
        let binding = |at: u32| BindingKey {
            link: LinkId(1),
            duid: Duid::new(&(at % 40).to_be_bytes()).unwrap(),
            kind: IaKind::Na,
            iaid: Iaid(at % 3),
        };
        let address = |at: &u32| Prefix::address((*at).into());
        let (mut index, mut held) = (BindingIndex::default(), BTreeSet::new());
        for at in (0..5000_u32).map(|step| (step.wrapping_mul(0x9e37_79b9) >> 9) % 500) {
            let key = binding(at);
            if held.remove(&at) {
                index.remove(&key, address(&at));
            } else {
                held.insert(at);
                index.insert(&key, address(&at));
            }
            let client_leases = held.iter().filter(|other| *other % 40 == at % 40);
            assert_eq!(index.client_candidates(key.link, &key.duid).count(), client_leases.clone().count());
            assert!(
                index
                    .binding_candidates(&key)
                    .eq(client_leases.filter(|other| binding(**other) == key).map(address))
            );
        }
        assert!(!index.overflow.is_empty());
    }
}

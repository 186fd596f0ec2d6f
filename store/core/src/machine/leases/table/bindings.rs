//! The index of leases by their bindings.
//!
//! It keeps a hash in place of the binding, which is a fifth of its size. A client's first leases are in hash tables,
//! where a search misses the processor's cache once. Further ones are in a tree, so a client with many slows nobody.
//! Answers are sorted: no order comes from the tables.
//!
//! The hash is not secret, since a pure core has no entropy. It need not be: hashbrown places it by a seed of its own,
//! so only equal hashes cost time, and each further client under one hash takes some 2^48 tries to find. One client can
//! choose IAIDs with one hash, but the limits on its leases bound that.

use hashbrown::{DefaultHashBuilder, HashTable};
use leasehold_proto::words::{BindingKey, Duid, IaKind, LinkId, Prefix};
use siphasher::sip::SipHasher13;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::hash::BuildHasher;

/// A table that grows moves all its entries at once. With ten million leases, one of 256 takes under a millisecond.
const TABLES: usize = 256;
/// The most entries of one client in its table.
const IN_TABLE_MAX: usize = 4;
/// The low bits of a hash stand for the IA, and the others for the client. So a client's leases lie side by side.
const IA_BITS: u64 = 0xffff;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed)]
struct Entry {
    hash: u64,
    prefix: Prefix,
}

#[derive(Debug, Default)]
pub(super) struct ByBinding {
    /// Empty until the first entry.
    tables: Vec<HashTable<Entry>>,
    placing: Placing,
    further: BTreeSet<Entry>,
}

#[derive(Debug, Default)]
struct Placing(DefaultHashBuilder);

impl Placing {
    /// The table of a client, and its hash there. A table goes by the lowest and the highest bits.
    fn of(&self, hash: u64) -> (usize, u64) {
        let place = self.0.hash_one(hash & !IA_BITS);
        (place.to_le_bytes()[5].into(), place)
    }
}

fn client_hash(link: LinkId, duid: &Duid) -> u64 {
    SipHasher13::new_with_keys(link.0.into(), 0).hash(duid.as_bytes()) & !IA_BITS
}

fn hash(binding: &BindingKey) -> u64 {
    let iaid = u64::from(binding.iaid.0);
    let ia = (iaid ^ iaid >> 15 ^ iaid >> 30) << 1 | u64::from(binding.kind == IaKind::Pd);
    client_hash(binding.link, &binding.duid) | ia & IA_BITS
}

impl ByBinding {
    pub(super) fn of<'l>(leases: impl ExactSizeIterator<Item = (&'l BindingKey, Prefix)>) -> Self {
        let tables = (0..TABLES).map(|_| HashTable::with_capacity(leases.len() / TABLES)).collect();
        let mut index = Self { tables, ..Self::default() };
        leases.for_each(|(binding, prefix)| index.insert(binding, prefix));
        index
    }

    /// Whether it has these leases and no others.
    pub(super) fn is_of<'l>(
        &self,
        mut leases: impl ExactSizeIterator<Item = (&'l BindingKey, Prefix)>,
    ) -> bool {
        self.tables.iter().map(HashTable::len).sum::<usize>() + self.further.len() == leases.len()
            && leases.all(|(binding, prefix)| self.near_binding(binding).any(|found| found == prefix))
    }

    /// Adds a lease that is not there yet.
    pub(super) fn insert(&mut self, binding: &BindingKey, prefix: Prefix) {
        let entry = Entry { hash: hash(binding), prefix };
        if self.in_table(entry.hash & !IA_BITS, entry.hash | IA_BITS).count() >= IN_TABLE_MAX {
            self.further.insert(entry);
            return;
        }
        let (table, place) = self.placing.of(entry.hash);
        self.tables.resize_with(TABLES, HashTable::new);
        self.tables[table].insert_unique(place, entry, |entry| self.placing.of(entry.hash).1);
    }

    pub(super) fn remove(&mut self, binding: &BindingKey, prefix: Prefix) {
        let entry = Entry { hash: hash(binding), prefix };
        let (table, place) = self.placing.of(entry.hash);
        if let Some(Ok(found)) =
            self.tables.get_mut(table).map(|table| table.find_entry(place, |e| *e == entry))
        {
            found.remove();
        } else {
            self.further.remove(&entry);
        }
    }

    /// The leases of a binding in the order of addresses, and rarely those of another one among them.
    pub(super) fn near_binding(&self, binding: &BindingKey) -> impl Iterator<Item = Prefix> {
        let hash = hash(binding);
        self.between(hash, hash)
    }

    /// The leases of a client, and rarely those of another one among them.
    pub(super) fn near_client(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = Prefix> {
        let first = client_hash(link, duid);
        self.between(first, first | IA_BITS)
    }

    /// `first` and `last` are hashes of one client.
    fn between(&self, first: u64, last: u64) -> impl Iterator<Item = Prefix> {
        let mut in_table: SmallVec<[&Entry; IN_TABLE_MAX]> = self.in_table(first, last).collect();
        in_table.sort_unstable_by(|one, other| other.cmp(one));
        in_table.dedup();
        let from_first = self.further.range(Entry { hash: first, prefix: Prefix::address(0) }..);
        let mut further = from_first.take_while(move |entry| entry.hash <= last).peekable();
        std::iter::from_fn(move || {
            let lower = further.next_if(|entry| in_table.last().is_none_or(|next| entry < next));
            lower.or_else(|| in_table.pop()).map(|entry| entry.prefix)
        })
    }

    fn in_table(&self, first: u64, last: u64) -> impl Iterator<Item = &Entry> {
        let (table, place) = self.placing.of(first);
        let near = self.tables.get(table).into_iter().flat_map(move |table| table.iter_hash(place));
        near.filter(move |entry| first <= entry.hash && entry.hash <= last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::words::Iaid;

    #[test]
    fn leases_come_in_order_however_they_lie_in_tables_and_tree() {
        let binding = |at: u32| BindingKey {
            link: LinkId(1),
            duid: Duid::new(&(at % 40).to_be_bytes()).unwrap(),
            kind: IaKind::Na,
            iaid: Iaid(at % 3),
        };
        let address = |at: &u32| Prefix::address((*at).into());
        let (mut index, mut held) = (ByBinding::default(), BTreeSet::new());
        for at in (0..5000_u32).map(|step| (step.wrapping_mul(0x9e37_79b9) >> 9) % 500) {
            let key = binding(at);
            if held.remove(&at) {
                index.remove(&key, address(&at));
            } else {
                held.insert(at);
                index.insert(&key, address(&at));
            }
            let of_client = held.iter().filter(|other| *other % 40 == at % 40);
            assert_eq!(index.near_client(key.link, &key.duid).count(), of_client.clone().count());
            assert!(
                index.near_binding(&key).eq(of_client.filter(|other| binding(**other) == key).map(address))
            );
        }
        assert!(!index.further.is_empty());
    }
}

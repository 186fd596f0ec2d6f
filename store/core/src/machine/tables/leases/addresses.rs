//! Index of leases in address order, at a third of the size of a `BTreeMap`.
//!
//! Neighbouring leases differ in only a few bits, so a leaf stores 32 bits of each address. A search reads the record
//! only where those are equal.

use super::slab::{RecordId, Slab};
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

const LEAF_LEN: usize = if cfg!(test) { 6 } else { 128 };

/// Entries per cache line.
const LINE_LEN: usize = if cfg!(test) { 2 } else { 8 };

/// Ordered like a [`Prefix`], but aligned, which makes comparisons faster.
type Key = (u64, u64, u8);

#[expect(clippy::cast_possible_truncation, reason = "both halves are kept")]
fn key_of(prefix: Prefix) -> Key {
    (
        (prefix.bits() >> 64) as u64,
        prefix.bits() as u64,
        prefix.len_bits(),
    )
}

#[derive(Debug, Default)]
struct Leaf {
    base: u128,
    shift: u32,
    /// Abbreviated addresses and their records, in address order.
    entries: Vec<(u32, RecordId)>,
}

impl Leaf {
    /// Never decreases with the address, so `base` and `shift` affect only the speed of a search.
    #[inline]
    fn abbreviate(&self, prefix: Prefix) -> u32 {
        (prefix.bits().saturating_sub(self.base) >> self.shift)
            .try_into()
            .unwrap_or(u32::MAX)
    }

    #[inline]
    fn search(&self, prefix: Prefix, records: &Slab) -> Result<usize, usize> {
        let key = self.abbreviate(prefix);

        // Unlike those of a binary search, these reads do not wait for each other's cache misses.
        let lines = self
            .entries
            .as_chunks::<LINE_LEN>()
            .0
            .iter()
            .filter(|line| line[LINE_LEN - 1].0 < key)
            .count();
        let lower = self.entries[lines * LINE_LEN..]
            .iter()
            .take_while(|(other, _)| *other < key)
            .count();
        let from = lines * LINE_LEN + lower;

        let equal = self.entries[from..]
            .iter()
            .take_while(|(other, _)| *other == key)
            .count();

        // Only the records can tell apart the entries with the same abbreviation.
        let found = self.entries[from..from + equal]
            .binary_search_by_key(&prefix, |(_, id)| records[*id].prefix);
        found.map(|at| from + at).map_err(|at| from + at)
    }

    /// If entries tie, chooses the bits that best distinguish them, leaving room for later ones on both sides.
    fn rescale(&mut self, records: &Slab) {
        if self.entries.is_sorted_by(|(one, _), (next, _)| one < next) {
            return;
        }
        let [(_, first), .., (_, last)] = self.entries[..] else {
            return;
        };

        let first = records[first].prefix.bits();
        let span = records[last].prefix.bits() - first;
        self.shift = (u128::BITS - span.leading_zeros()).saturating_sub(24);
        self.base = first.saturating_sub(span);

        for at in 0..self.entries.len() {
            self.entries[at].0 = self.abbreviate(records[self.entries[at].1].prefix);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct AddressIndex {
    /// Each leaf has the leases from its key up to the next leaf's.
    leaves: BTreeMap<Key, Leaf>,
}

impl AddressIndex {
    fn leaf_of(&self, prefix: Prefix) -> Option<(&Key, &Leaf)> {
        self.leaves.range(..=key_of(prefix)).next_back()
    }

    pub(super) fn get(&self, prefix: Prefix, records: &Slab) -> Option<RecordId> {
        let (_, leaf) = self.leaf_of(prefix)?;
        leaf.search(prefix, records)
            .ok()
            .map(|at| leaf.entries[at].1)
    }

    /// Whether an address comes after all leases, as it does while rows are loaded.
    pub(super) fn is_past_end(&self, prefix: Prefix, records: &Slab) -> bool {
        let last = self
            .leaves
            .last_key_value()
            .and_then(|(_, leaf)| leaf.entries.last());
        last.is_some_and(|(_, id)| records[*id].prefix < prefix)
    }

    /// Adds a record, whose address must not be indexed yet.
    pub(super) fn insert(&mut self, id: RecordId, records: &Slab) {
        let prefix = records[id].prefix;
        let is_last = self.is_past_end(prefix, records);
        let leaf = if is_last {
            self.leaves.iter_mut().next_back()
        } else {
            self.leaves.range_mut(..=key_of(prefix)).next_back()
        };
        let leaf = match leaf {
            Some((_, leaf)) => leaf,
            None => self.leaves.entry(Key::default()).or_default(),
        };

        let (Ok(at) | Err(at)) = if is_last {
            Err(leaf.entries.len())
        } else {
            leaf.search(prefix, records)
        };
        leaf.entries.insert(at, (leaf.abbreviate(prefix), id));

        if leaf.entries.len() == LEAF_LEN {
            // Loading would otherwise leave every leaf half empty.
            let kept = if is_last {
                LEAF_LEN * 7 / 8
            } else {
                LEAF_LEN / 2
            };

            let mut next = Leaf {
                entries: Vec::with_capacity(LEAF_LEN),
                ..*leaf
            };
            next.entries.extend(leaf.entries.drain(kept..));
            leaf.rescale(records);
            next.rescale(records);
            self.leaves
                .insert(key_of(records[next.entries[0].1].prefix), next);
        }
    }

    /// Must be called while the record still exists.
    pub(super) fn remove(&mut self, prefix: Prefix, records: &Slab) {
        let Some((&key, leaf)) = self.leaves.range_mut(..=key_of(prefix)).next_back() else {
            return;
        };
        let Ok(at) = leaf.search(prefix, records) else {
            return;
        };

        leaf.entries.remove(at);
        if leaf.entries.is_empty() {
            self.leaves.remove(&key);
        } else if leaf.entries.len() <= leaf.entries.capacity() / 4 {
            leaf.entries.shrink_to(leaf.entries.capacity() / 2);
        }
    }

    pub(super) fn range(
        &self,
        bounds: impl RangeBounds<Prefix>,
        records: &Slab,
    ) -> impl DoubleEndedIterator<Item = RecordId> {
        let start = bounds.start_bound().cloned();
        let end = bounds.end_bound().cloned();
        let first = match start {
            Bound::Included(prefix) | Bound::Excluded(prefix) => {
                self.leaf_of(prefix).map(|(key, _)| *key)
            }
            Bound::Unbounded => None,
        };

        self.leaves
            .range((Bound::Included(first.unwrap_or_default()), end.map(key_of)))
            .flat_map(move |(_, leaf)| {
                let before = |prefix| leaf.search(prefix, records).unwrap_or_else(|at| at);
                let after = |prefix| {
                    leaf.search(prefix, records)
                        .map_or_else(|at| at, |at| at + 1)
                };

                let from = match start {
                    Bound::Included(prefix) => before(prefix),
                    Bound::Excluded(prefix) => after(prefix),
                    Bound::Unbounded => 0,
                };
                let to = match end {
                    Bound::Included(prefix) => after(prefix),
                    Bound::Excluded(prefix) => before(prefix),
                    Bound::Unbounded => leaf.entries.len(),
                };

                leaf.entries[from..to].iter().map(|(_, id)| *id)
            })
    }
}

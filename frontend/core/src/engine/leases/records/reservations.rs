//! The reservations that this frontend knows (R10). No pool leases an address or prefix that overlaps with one.

use super::slab::Slab;
use leasehold_model::host::{PrefixLengths, Reservation};
use leasehold_proto::sorted_table::{Keyed, SortedTable};
use leasehold_proto::types::Prefix;
use std::ops::Bound;

/// A reservation's index in the slab, and the load generation in which it was last received.
struct Entry {
    prefix: Prefix,
    at: u32,
    load: u32,
}

impl Keyed for Entry {
    type Key = Prefix;

    fn key(&self) -> &Prefix {
        &self.prefix
    }
}

pub(in crate::engine::leases) struct Reservations {
    slab: Slab<Reservation>,
    by_prefix: SortedTable<Entry>,
    lengths: PrefixLengths,
}

impl Default for Reservations {
    fn default() -> Self {
        Self {
            slab: Slab::new(),
            by_prefix: SortedTable::default(),
            lengths: PrefixLengths::default(),
        }
    }
}

impl Reservations {
    pub(in crate::engine::leases) fn get(&self, prefix: Prefix) -> Option<&Reservation> {
        self.at(self.by_prefix.get(&prefix)?.at)
    }

    /// The reservation at an index below [`Reservations::end`].
    pub(in crate::engine::leases) fn at(&self, at: u32) -> Option<&Reservation> {
        self.slab.get(at)
    }

    pub(in crate::engine::leases) fn end(&self) -> u32 {
        self.slab.end()
    }

    pub(in crate::engine::leases) fn in_order(
        &self,
    ) -> impl DoubleEndedIterator<Item = &Reservation> {
        self.by_prefix.iter().filter_map(|entry| self.at(entry.at))
    }

    /// The reservations within a prefix, without its own.
    pub(in crate::engine::leases) fn within(
        &self,
        prefix: Prefix,
    ) -> impl Iterator<Item = &Reservation> {
        self.by_prefix
            .iter_from(Bound::Excluded(&prefix))
            .take_while(move |entry| prefix.contains(entry.prefix))
            .filter_map(|entry| self.at(entry.at))
    }

    /// Whether any address of a lease is reserved.
    #[inline]
    pub(in crate::engine::leases) fn overlap(&self, prefix: Prefix) -> bool {
        !self.by_prefix.is_empty() && self.search(prefix)
    }

    /// Whether a reservation starts within `prefix` or encloses it.
    fn search(&self, prefix: Prefix) -> bool {
        let next = self.by_prefix.iter_from(Bound::Included(&prefix)).next();
        next.is_some_and(|entry| entry.prefix.bits() <= prefix.last_bits())
            || self
                .lengths
                .enclosing(prefix)
                .any(|outer| self.by_prefix.get(&outer).is_some())
    }

    pub(in crate::engine::leases) fn put(&mut self, reservation: Reservation, load: u32) {
        let prefix = reservation.prefix;
        let at = match self
            .by_prefix
            .get(&prefix)
            .and_then(|entry| Some((entry.at, self.slab.get_mut(entry.at)?)))
        {
            Some((at, known)) => {
                *known = reservation;
                at
            }
            None => {
                self.lengths.add(prefix);
                self.slab.insert(reservation)
            }
        };
        self.by_prefix.append(Entry { prefix, at, load });
    }

    pub(in crate::engine::leases) fn remove(&mut self, prefix: Prefix) {
        if let Some(entry) = self.by_prefix.remove(&prefix) {
            self.slab.remove(entry.at);
            self.lengths.remove(prefix);
        }
    }

    /// The reservations that this load did not include.
    pub(in crate::engine::leases) fn unconfirmed(&self, load: u32) -> Vec<Prefix> {
        self.by_prefix
            .iter()
            .filter(|entry| entry.load != load)
            .map(|entry| entry.prefix)
            .collect()
    }
}

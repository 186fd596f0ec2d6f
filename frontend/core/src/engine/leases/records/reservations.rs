//! The reservations that this frontend knows (R10). No pool leases an address or prefix that overlaps with one.

use super::slab::Slab;
use hashbrown::HashMap;
use leasehold_proto::host::{PrefixLengths, Reservation};
use leasehold_proto::types::Prefix;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(in crate::engine::leases) struct Reservations {
    /// Each reservation with the load generation in which it was last received.
    slab: Slab<(Arc<Reservation>, u32)>,
    by_prefix: HashMap<Prefix, u32>,
    /// For finding reservations inside a delegated prefix.
    in_order: BTreeSet<Prefix>,
    lengths: PrefixLengths,
}

impl Default for Reservations {
    fn default() -> Self {
        Self {
            slab: Slab::new(),
            by_prefix: HashMap::new(),
            in_order: BTreeSet::new(),
            lengths: PrefixLengths::default(),
        }
    }
}

impl Reservations {
    pub(in crate::engine::leases) fn get(&self, prefix: Prefix) -> Option<&Reservation> {
        self.at(*self.by_prefix.get(&prefix)?)
    }

    /// The reservation at an index below [`Reservations::end`].
    pub(in crate::engine::leases) fn at(&self, at: u32) -> Option<&Reservation> {
        self.slab.get(at).map(|(reservation, _)| reservation.as_ref())
    }

    pub(in crate::engine::leases) fn end(&self) -> u32 {
        self.slab.end()
    }

    pub(in crate::engine::leases) fn in_order(&self) -> &BTreeSet<Prefix> {
        &self.in_order
    }

    /// Whether any address of a lease is reserved.
    #[inline]
    pub(in crate::engine::leases) fn overlap(&self, prefix: Prefix) -> bool {
        !self.by_prefix.is_empty() && self.search(prefix)
    }

    fn search(&self, prefix: Prefix) -> bool {
        let has_inside =
            || self.in_order.range(prefix..=Prefix::address(prefix.last_bits())).next().is_some();
        self.lengths.enclosing(prefix).chain([prefix]).any(|outer| self.by_prefix.contains_key(&outer))
            || !prefix.is_address() && has_inside()
    }

    pub(in crate::engine::leases) fn put(&mut self, reservation: Arc<Reservation>, load: u32) {
        let prefix = reservation.prefix;
        if let Some(known) = self.by_prefix.get(&prefix).and_then(|at| self.slab.get_mut(*at)) {
            *known = (reservation, load);
            return;
        }
        self.by_prefix.insert(prefix, self.slab.insert((reservation, load)));
        self.in_order.insert(prefix);
        self.lengths.add(prefix);
    }

    pub(in crate::engine::leases) fn remove(&mut self, prefix: Prefix) {
        if let Some(at) = self.by_prefix.remove(&prefix) {
            self.slab.remove(at);
            self.in_order.remove(&prefix);
            self.lengths.remove(prefix);
        }
    }

    /// The reservations that this load did not include.
    pub(in crate::engine::leases) fn unconfirmed(&self, load: u32) -> Vec<Prefix> {
        let all = (0..self.slab.end()).filter_map(|at| self.slab.get(at));
        all.filter(|(_, seen_in)| *seen_in != load).map(|(reservation, _)| reservation.prefix).collect()
    }
}

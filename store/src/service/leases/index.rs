//! A node's copy of the held leases, by all that a query can ask for (LQ-11).
//!
//! It is built for the first query, and follows the recent changes. So a node that nobody asks pays nothing, and a large
//! query does not hold the lock of the machine.

use super::recent::Moment;
use super::selection::{Key, Selection, keys_of};
use crate::service::replica::{Replica, lock};
use leasehold_proto::lease::Lease;
use leasehold_proto::words::Prefix;
use leasehold_store_core::machine::HeldChange;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub(super) struct Index {
    /// `None`: it is not built.
    at: Option<Moment>,
    leases: BTreeMap<Prefix, Arc<Lease>>,
    by_key: BTreeSet<(u64, Prefix)>,
    hasher: RandomState,
}

impl Index {
    pub(super) fn is_built(&self) -> bool {
        self.at.is_some()
    }

    /// Takes all that the node has applied, and returns that moment.
    pub(super) fn catch_up(&mut self, replica: &Mutex<Replica>) -> Moment {
        let replica = lock(replica);
        let latest = replica.recent.latest();
        let missed = self.at.and_then(|at| {
            Some(replica.recent.after(at.incarnation, at.index)?.cloned().collect::<Vec<_>>())
        });
        if let Some(entries) = missed {
            drop(replica);
            entries.iter().flat_map(|entry| &entry.changes).for_each(|change| self.take(change));
        } else {
            let all = replica.machine.all_held();
            drop(replica);
            self.by_key = all.iter().flat_map(|lease| self.entries_of(lease)).collect();
            self.leases = all.into_iter().map(|lease| (lease.prefix, lease)).collect();
        }
        *self.at.insert(latest)
    }

    fn entries_of(&self, lease: &Lease) -> Vec<(u64, Prefix)> {
        keys_of(lease).map(|key| (self.hasher.hash_one(key), lease.prefix)).collect()
    }

    fn take(&mut self, HeldChange { old, new }: &HeldChange) {
        if let Some(old) = old.as_ref().and_then(|old| self.leases.remove(&old.prefix)) {
            for entry in self.entries_of(&old) {
                self.by_key.remove(&entry);
            }
        }
        if let Some(new) = new {
            self.by_key.extend(self.entries_of(new));
            self.leases.insert(new.prefix, Arc::clone(new));
        }
    }

    /// The selected leases, in no order. For an address these are all leases of its client on its link.
    pub(super) fn find(&self, selection: &Selection) -> Vec<Arc<Lease>> {
        if let Some(address) = selection.address {
            let holder = self.leases.range(..=address).next_back().filter(|(_, lease)| selection.has(lease));
            return holder
                .map(|(_, lease)| self.find(&selection.of_client(&lease.binding)))
                .unwrap_or_default();
        }
        let selected = |lease: &&Arc<Lease>| selection.has(lease);
        match selection.key() {
            Some(key) => self.with_key(key).filter(selected).cloned().collect(),
            None => self.leases.values().filter(selected).cloned().collect(),
        }
    }

    fn with_key(&self, key: Key<'_>) -> impl Iterator<Item = &Arc<Lease>> {
        let hash = self.hasher.hash_one(key);
        let found = self.by_key.range(..=(hash, Prefix::address(u128::MAX))).rev();
        found.take_while(move |(other, _)| *other == hash).filter_map(|(_, prefix)| self.leases.get(prefix))
    }
}

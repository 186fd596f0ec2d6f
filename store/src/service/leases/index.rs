//! A node's index of held leases by every query key (LQ-11).
//!
//! It is built on the first query and then follows the recent changes. A node that is never queried pays nothing, and
//! a large query does not hold the machine's lock.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};

use leasehold_proto::lease::Lease;
use leasehold_proto::types::Prefix;
use leasehold_store_core::machine::HeldChange;

use super::selection::{Key, Selection, keys_of};
use crate::replica::recent::EntryStamp;
use crate::replica::{Replica, lock};

#[derive(Default)]
pub(super) struct Index {
    /// `None` until the index is built.
    at: Option<EntryStamp>,
    leases: BTreeMap<Prefix, Arc<Lease>>,
    by_key: BTreeSet<(u64, Prefix)>,
    hasher: RandomState,
}

impl Index {
    pub(super) fn is_built(&self) -> bool {
        self.at.is_some()
    }

    /// Brings the index up to the last applied entry and returns that entry's stamp.
    pub(super) fn catch_up(&mut self, replica: &Mutex<Replica>) -> EntryStamp {
        let replica = lock(replica);
        let latest = replica.recent.latest();
        let missed = self.at.and_then(|at| {
            Some(replica.recent.after(at.incarnation, at.index)?.cloned().collect::<Vec<_>>())
        });
        if let Some(entries) = missed {
            drop(replica);
            entries.iter().flat_map(|entry| &entry.changes).for_each(|change| self.apply(change));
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

    fn apply(&mut self, HeldChange { old, new }: &HeldChange) {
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

    /// Returns the selected leases, unordered. A query by address returns all of that client's leases on the link.
    pub(super) fn find(&self, selection: &Selection) -> Vec<Arc<Lease>> {
        if let Some(address) = selection.address {
            let covering =
                self.leases.range(..=address).next_back().filter(|(_, lease)| selection.matches(lease));
            return covering
                .map(|(_, lease)| self.find(&selection.for_client(&lease.binding)))
                .unwrap_or_default();
        }
        let selected = |lease: &&Arc<Lease>| selection.matches(lease);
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

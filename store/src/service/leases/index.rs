//! A node's index of held leases by every query key (LQ-11).
//!
//! It is built on the first query and then follows the recent changes. A node that is never queried pays nothing, and
//! a large query does not hold the machine's lock. The search index cannot replace it: a lookup there visits every
//! block, and holds that lock.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use leasehold_proto::lease::Lease;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{LinkId, Prefix};
use leasehold_store_core::machine::{HeldChange, LeaseCopies, SharedLease};
use leasehold_store_raft::TimedLock;

use super::selection::{Key, Selection, keys_of, link_address_of};
use crate::replica::Replica;
use crate::replica::recent::EntryStamp;

/// A lease that a watch reports.
#[derive(Clone)]
pub(super) struct Change {
    /// If it has ended, this is its last active record.
    pub(super) lease: Arc<Lease>,
    pub(super) has_ended: bool,
}

impl Change {
    pub(super) fn held(lease: Arc<Lease>) -> Self {
        Self {
            lease,
            has_ended: false,
        }
    }

    pub(super) fn ended(lease: Arc<Lease>) -> Self {
        Self {
            lease,
            has_ended: true,
        }
    }
}

pub(super) fn client_of(lease: &Lease) -> (LinkId, &[u8]) {
    (lease.binding.link, lease.binding.duid.as_bytes())
}

#[derive(Default)]
pub(super) struct Index {
    /// `None` until the index is built.
    at: Option<EntryStamp>,
    leases: LeaseCopies,
    by_key: BTreeSet<(u64, Prefix)>,
    /// The number of leases by link-address and link.
    relayed: BTreeMap<(Prefix, LinkId), usize>,
    hasher: RandomState,
}

impl Index {
    pub(super) fn is_built(&self) -> bool {
        self.at.is_some()
    }

    /// Brings the index up to the last applied entry and returns that entry's stamp.
    pub(super) fn catch_up(&mut self, replica: &TimedLock<Replica>) -> EntryStamp {
        let replica = replica.lock();
        let latest = replica.recent.latest();
        let missed = self
            .at
            .and_then(|at| replica.recent.after(at.incarnation, at.index))
            .map(|entries| entries.cloned().collect::<Vec<_>>());

        if let Some(entries) = missed {
            drop(replica);
            for change in entries.iter().flat_map(|entry| entry.changes()) {
                self.apply(&change);
            }
        } else {
            let all = replica.machine.all_held();
            drop(replica);

            *self = Self::default();
            let mut entries = Vec::new();
            for lease in all.into_iter().map(|lease| lease.unpack()) {
                entries.extend(self.entries_of(&lease));
                self.count_relayed(&lease, 1);
                self.leases.insert(&lease);
            }
            self.by_key = entries.into_iter().collect();
        }
        *self.at.insert(latest)
    }

    fn entries_of(&self, lease: &Lease) -> Vec<(u64, Prefix)> {
        keys_of(lease)
            .map(|key| (self.hasher.hash_one(key), lease.prefix))
            .collect()
    }

    fn count_relayed(&mut self, lease: &Lease, change: isize) {
        let Some(key) = link_address_of(lease).map(|address| (address, lease.binding.link)) else {
            return;
        };
        let count = self.relayed.entry(key).or_default();
        *count = count.saturating_add_signed(change);
        if *count == 0 {
            self.relayed.remove(&key);
        }
    }

    /// Adds the links that have leases under the selection's link-address.
    pub(super) fn resolve_links(&self, mut selection: Selection) -> Selection {
        if let (Some(address), Some(links)) = (selection.relayed_under, &mut selection.links) {
            let found = self
                .relayed
                .range((address, LinkId(0))..=(address, LinkId(u32::MAX)));
            links.extend(found.map(|((_, link), _)| *link));
        }
        selection
    }

    fn apply(&mut self, HeldChange { old, new }: &HeldChange) {
        if let Some(old) = old.as_ref().and_then(|old| self.leases.remove(old.prefix)) {
            self.count_relayed(&old, -1);
            for entry in self.entries_of(&old) {
                self.by_key.remove(&entry);
            }
        }
        if let Some(new) = new {
            self.count_relayed(new, 1);
            self.by_key.extend(self.entries_of(new));
            self.leases.insert(new);
        }
    }

    /// Returns the selected leases, unordered. A query by address returns all of that client's leases on the link.
    pub(super) fn find(&self, selection: &Selection) -> Vec<SharedLease> {
        if let Some(address) = selection.address {
            let covering = self
                .leases
                .range(..=address)
                .next_back()
                .map(|lease| lease.unpack())
                .filter(|lease| selection.matches(lease));
            return covering
                .map(|lease| self.find(&selection.for_client(&lease.binding)))
                .unwrap_or_default();
        }

        let selected = |lease: &SharedLease| selection.matches(&lease.unpack());
        match (selection.key(), &selection.links) {
            (Some(key), _) => self.with_key(key).filter(selected).collect(),
            (None, Some(links)) => links
                .iter()
                .flat_map(|link| self.with_key(Key::Link(*link)))
                .filter(selected)
                .collect(),
            (None, None) => self.leases.range(..).filter(selected).collect(),
        }
    }

    /// Groups one entry's changes by client, and adds each client's other leases that are valid at `now`. During a
    /// replay these may be newer than the entry, which RFC 7653 §8.4.1 allows.
    pub(super) fn whole_clients(
        &self,
        mut changes: Vec<Change>,
        selection: &Selection,
        now: ClusterTime,
    ) -> Vec<Change> {
        changes.sort_by(|one, other| client_of(&one.lease).cmp(&client_of(&other.lease)));
        let mut clients: Vec<_> = changes
            .chunk_by(|one, other| client_of(&one.lease) == client_of(&other.lease))
            .collect();
        // If an address changes hands, report the end of the old lease first.
        clients.sort_by_key(|changes| !changes.iter().any(|change| change.has_ended));

        let complete = |changes: &[Change]| {
            let current = self.find(&selection.for_client(&changes[0].lease.binding));
            let current = current.iter().map(SharedLease::unpack).filter(|lease| {
                now < lease.valid_until && (selection.address.is_some() || selection.matches(lease))
            });
            let all = current.map(Change::held).chain(changes.iter().cloned());
            // The last item for each address wins.
            all.map(|change| (change.lease.prefix, change))
                .collect::<BTreeMap<_, _>>()
                .into_values()
        };
        clients.into_iter().flat_map(complete).collect()
    }

    fn with_key(&self, key: Key<'_>) -> impl Iterator<Item = SharedLease> {
        let hash = self.hasher.hash_one(key);
        let found = self
            .by_key
            .range(..=(hash, Prefix::address(u128::MAX)))
            .rev();
        found
            .take_while(move |(other, _)| *other == hash)
            .filter_map(|(_, prefix)| self.leases.get(*prefix))
    }
}

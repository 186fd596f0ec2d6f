//! The table of registrations (RFC 9686), by address and by client, and which of them the store must still be told.
//!
//! Owns its records, and their order by when each client was last heard. Knows nothing of leases and limits.

use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::registration::{Registration, RegistrationUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Duid, LinkId, LogIndex};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) link: LinkId,
    pub(super) duid: Duid,
    /// Zero if the registration is over and the store must still be told so.
    pub(super) valid_until: ClusterTime,
    /// When the client was last heard about it, as a value of `Registered::heard`.
    heard: u64,
    /// The version of the store's record, as last read.
    version: LogIndex,
    is_dirty: bool,
    /// How the client was heard, until the store is told.
    extra: Option<LeaseExtra>,
    /// The registration was seen or changed since the load began.
    is_confirmed: bool,
}

/// All registrations that this frontend knows.
#[derive(Debug, Default)]
pub(in crate::engine::leases) struct Registered {
    by_address: BTreeMap<u128, Entry>,
    /// Registrations that are not over, by client and by when they were heard.
    of_client: BTreeSet<(LinkId, Duid, u64, u128)>,
    by_age: BTreeSet<(u64, u128)>,
    /// A counter that orders the registrations by when they were heard. It follows the log index in the store's
    /// records, and rises by one for each registration heard here.
    heard: u64,
    /// Registrations that the store must still be told, the longest waiting first.
    dirty: BTreeSet<(u64, u128)>,
}

impl Registered {
    /// Whether somebody has registered an address.
    pub(super) fn has(&self, address: u128) -> bool {
        self.by_address.get(&address).is_some_and(|entry| entry.valid_until > ClusterTime::ZERO)
    }

    pub(super) fn get(&self, address: u128) -> Option<&Entry> {
        self.by_address.get(&address)
    }

    /// How many registrations there are, including those that are over and still have to be told.
    pub(super) fn len(&self) -> usize {
        self.by_address.len()
    }

    /// The addresses of a client on a link; the one that was heard of longest ago comes first.
    pub(super) fn of_client(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = u128> {
        let all = (link, duid.clone(), 0, 0)..=(link, duid.clone(), u64::MAX, u128::MAX);
        self.of_client.range(all).map(|(.., address)| *address)
    }

    /// The address that was heard of longest ago.
    pub(super) fn oldest(&self) -> Option<u128> {
        self.by_age.first().map(|(_, address)| *address)
    }

    /// Ends a registration to make room. If the store never knew it, the store need not be told.
    pub(super) fn end(&mut self, address: u128) {
        let Some(entry) = self.by_address.get(&address) else { return };
        if entry.is_dirty && entry.version == LogIndex(0) {
            self.remove(address);
            return;
        }
        let (link, duid) = (entry.link, entry.duid.clone());
        self.put(&RegistrationUpdate { address, link, duid, valid_until: ClusterTime::ZERO, extra: None });
    }

    /// The registered addresses from `first` to `last`, both included.
    pub(super) fn between(&self, first: u128, last: u128) -> impl Iterator<Item = u128> {
        let told = self.by_address.range(first..=last);
        told.filter(|(_, entry)| entry.valid_until > ClusterTime::ZERO).map(|(address, _)| *address)
    }

    /// Whether the store must still be told anything.
    pub(in crate::engine::leases) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// The updates for the batch that is being made, at most `room`.
    pub(in crate::engine::leases) fn next_updates(&mut self, room: usize) -> Vec<RegistrationUpdate> {
        let mut updates = Vec::with_capacity(self.dirty.len().min(room));
        while updates.len() < room
            && let Some((_, address)) = self.dirty.pop_first()
        {
            let Some(entry) = self.by_address.get_mut(&address) else { continue };
            (entry.is_dirty, entry.is_confirmed) = (false, true);
            updates.push(RegistrationUpdate {
                address,
                link: entry.link,
                duid: entry.duid.clone(),
                valid_until: entry.valid_until,
                extra: entry.extra.take(),
            });
            if entry.valid_until == ClusterTime::ZERO {
                self.remove(address);
            }
        }
        updates
    }

    /// The store may not have got this update. It is told again, unless there is something newer to tell.
    pub(in crate::engine::leases) fn tell_again(&mut self, update: &RegistrationUpdate) {
        if !self.by_address.get(&update.address).is_some_and(|entry| entry.is_dirty) {
            self.put(update);
        }
    }

    /// Records what a client registered, and queues it for the store.
    pub(super) fn put(&mut self, update: &RegistrationUpdate) {
        self.heard += 1;
        let version = self.remove(update.address).map_or(LogIndex(0), |entry| entry.version);
        self.dirty.insert((self.heard, update.address));
        self.insert(
            update.address,
            Entry {
                link: update.link,
                duid: update.duid.clone(),
                valid_until: update.valid_until,
                heard: self.heard,
                version,
                is_dirty: true,
                extra: update.extra.clone(),
                is_confirmed: true,
            },
        );
    }

    /// Takes the store's record of an address.
    pub(super) fn take(&mut self, word: &Registration) {
        if let Some(entry) = self.by_address.get_mut(&word.address)
            && (entry.is_dirty || entry.version > word.version)
        {
            entry.is_confirmed = true;
            return;
        }
        self.remove(word.address);
        if !word.is_over() {
            let Registration { link, valid_until, version, .. } = *word;
            let duid = word.duid.clone();
            let heard = version.0;
            self.heard = self.heard.max(heard);
            let entry = Entry {
                link,
                duid,
                valid_until,
                heard,
                version,
                is_dirty: false,
                extra: None,
                is_confirmed: true,
            };
            self.insert(word.address, entry);
        }
    }

    /// A load begins, which will name all registrations that the store has.
    pub(super) fn begin_load(&mut self) {
        self.by_address.values_mut().for_each(|entry| entry.is_confirmed = entry.is_dirty);
    }

    /// The registrations that the load did not name.
    pub(super) fn unconfirmed(&self) -> Vec<u128> {
        self.by_address.iter().filter(|(_, entry)| !entry.is_confirmed).map(|(address, _)| *address).collect()
    }

    fn insert(&mut self, address: u128, entry: Entry) {
        if entry.valid_until > ClusterTime::ZERO {
            self.of_client.insert((entry.link, entry.duid.clone(), entry.heard, address));
            self.by_age.insert((entry.heard, address));
        }
        self.by_address.insert(address, entry);
    }

    pub(super) fn remove(&mut self, address: u128) -> Option<Entry> {
        let entry = self.by_address.remove(&address)?;
        self.by_age.remove(&(entry.heard, address));
        self.of_client.remove(&(entry.link, entry.duid.clone(), entry.heard, address));
        self.dirty.remove(&(entry.heard, address));
        Some(entry)
    }
}

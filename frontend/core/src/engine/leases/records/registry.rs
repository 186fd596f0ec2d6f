//! The table of registrations (RFC 9686), indexed by address, client and recency, with a queue of unreported changes.

use crate::engine::leases::changed::Changed;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::registration::{Registration, RegistrationUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, LinkId, LogIndex, Prefix};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(in crate::engine::leases) struct Entry {
    pub(in crate::engine::leases) link: LinkId,
    pub(in crate::engine::leases) duid: Duid,
    /// Zero if the registration has ended but that is not reported yet.
    pub(in crate::engine::leases) valid_until: ClusterTime,
    /// The value of `Registry::last_seen` at the client's last contact.
    last_seen: u64,
    /// The version of the store's record, as last read.
    version: LogIndex,
    is_dirty: bool,
    /// The client's relay data, kept until it is reported.
    extra: Option<LeaseExtra>,
    /// When the unreported change was made.
    unix_secs: u32,
    /// Seen or changed since the load started.
    is_confirmed: bool,
}

impl Entry {
    /// Whether the store has never had a registration of this address.
    fn is_new(&self) -> bool {
        self.is_dirty && self.version == LogIndex(0)
    }

    fn update(&self, address: u128) -> RegistrationUpdate {
        RegistrationUpdate {
            address,
            link: self.link,
            duid: self.duid.clone(),
            valid_until: self.valid_until,
            extra: self.extra.clone(),
            unix_secs: self.unix_secs,
        }
    }
}

/// All registrations that this frontend knows.
#[derive(Debug, Default)]
pub(in crate::engine::leases) struct Registry {
    by_address: BTreeMap<u128, Entry>,
    /// Active registrations, by client and recency.
    of_client: BTreeSet<(LinkId, Duid, u64, u128)>,
    by_age: BTreeSet<(u64, u128)>,
    /// A logical clock that orders registrations by recency. It follows the log index of the store's records and
    /// advances by one for each local registration.
    last_seen: u64,
    /// Unreported registrations, oldest first.
    dirty: BTreeSet<(u64, u128)>,
    pub(in crate::engine::leases) changed: Changed,
}

impl Registry {
    /// Whether the address has an active registration.
    pub(super) fn contains(&self, address: u128) -> bool {
        self.by_address
            .get(&address)
            .is_some_and(|entry| entry.valid_until > ClusterTime::ZERO)
    }

    pub(in crate::engine::leases) fn get(&self, address: u128) -> Option<&Entry> {
        self.by_address.get(&address)
    }

    /// Includes ended registrations that are not reported yet.
    pub(in crate::engine::leases) fn len(&self) -> usize {
        self.by_address.len()
    }

    /// A client's addresses on a link, least recently seen first.
    pub(in crate::engine::leases) fn of_client(
        &self,
        link: LinkId,
        duid: &Duid,
    ) -> impl Iterator<Item = u128> {
        let all = (link, duid.clone(), 0, 0)..=(link, duid.clone(), u64::MAX, u128::MAX);
        self.of_client.range(all).map(|(.., address)| *address)
    }

    /// The least recently seen address.
    pub(in crate::engine::leases) fn oldest(&self) -> Option<u128> {
        self.by_age.first().map(|(_, address)| *address)
    }

    /// Ends a registration. Nothing is reported if the store never knew of it.
    pub(in crate::engine::leases) fn end(&mut self, address: u128, unix_secs: u32) {
        let Some(entry) = self.by_address.get(&address) else {
            return;
        };
        if entry.is_new() {
            self.remove(address);
            return;
        }

        let link = entry.link;
        let duid = entry.duid.clone();
        self.put(&RegistrationUpdate {
            address,
            link,
            duid,
            valid_until: ClusterTime::ZERO,
            extra: None,
            unix_secs,
        });
    }

    /// The registered addresses in `first..=last`.
    pub(in crate::engine::leases) fn between(
        &self,
        first: u128,
        last: u128,
    ) -> impl Iterator<Item = u128> {
        let entries = self.by_address.range(first..=last);
        entries
            .filter(|(_, entry)| entry.valid_until > ClusterTime::ZERO)
            .map(|(address, _)| *address)
    }

    pub(in crate::engine::leases) fn all(&self) -> impl Iterator<Item = RegistrationUpdate> {
        self.by_address
            .iter()
            .map(|(address, entry)| entry.update(*address))
    }

    pub(in crate::engine::leases) fn unreported_addresses(&self) -> impl Iterator<Item = u128> {
        self.dirty.iter().map(|(_, address)| *address)
    }

    pub(in crate::engine::leases) fn unreported_update(
        &self,
        address: u128,
    ) -> Option<RegistrationUpdate> {
        self.by_address
            .get(&address)
            .filter(|entry| entry.is_dirty)
            .map(|entry| entry.update(address))
    }

    /// The number of unreported changes.
    pub(in crate::engine::leases) fn unreported(&self) -> usize {
        self.dirty.len()
    }

    /// Takes up to `room` updates for the next batch.
    pub(in crate::engine::leases) fn next_updates(
        &mut self,
        room: usize,
    ) -> Vec<RegistrationUpdate> {
        let mut updates = Vec::with_capacity(self.dirty.len().min(room));
        while updates.len() < room
            && let Some((_, address)) = self.dirty.pop_first()
        {
            let Some(entry) = self.by_address.get_mut(&address) else {
                continue;
            };

            entry.is_dirty = false;
            entry.is_confirmed = true;
            updates.push(entry.update(address));
            entry.extra = None;
            self.changed.add(Prefix::address(address));

            if entry.valid_until == ClusterTime::ZERO {
                self.remove(address);
            }
        }
        updates
    }

    /// Requeues an update that the store may not have received, unless a newer one is queued.
    pub(in crate::engine::leases) fn requeue(&mut self, update: &RegistrationUpdate) {
        if !self
            .by_address
            .get(&update.address)
            .is_some_and(|entry| entry.is_dirty)
        {
            self.put(update);
        }
    }

    /// Records what a client registered, and queues it for the store.
    pub(in crate::engine::leases) fn put(&mut self, update: &RegistrationUpdate) {
        self.last_seen += 1;
        let old = self.remove(update.address);
        let version = old.as_ref().map_or(LogIndex(0), |old| old.version);

        // A registration that the store does not know yet keeps the time of its start.
        let start = old.filter(|old| old.is_new() && old.duid == update.duid);
        let unix_secs = start.map_or(update.unix_secs, |start| start.unix_secs);

        self.dirty.insert((self.last_seen, update.address));
        self.changed.add(Prefix::address(update.address));
        self.insert(
            update.address,
            Entry {
                link: update.link,
                duid: update.duid.clone(),
                valid_until: update.valid_until,
                last_seen: self.last_seen,
                version,
                is_dirty: true,
                extra: update.extra.clone(),
                unix_secs,
                is_confirmed: true,
            },
        );
    }

    /// Applies the store's record of an address.
    pub(in crate::engine::leases) fn apply(&mut self, registration: &Registration) {
        // An unreported change wins over the store's record, and so does a later version.
        if let Some(entry) = self.by_address.get_mut(&registration.address)
            && (entry.is_dirty || entry.version > registration.version)
        {
            entry.is_confirmed = true;
            return;
        }

        self.remove(registration.address);
        if !registration.has_ended() {
            let last_seen = registration.version.0;
            self.last_seen = self.last_seen.max(last_seen);

            let entry = Entry {
                link: registration.link,
                duid: registration.duid.clone(),
                valid_until: registration.valid_until,
                last_seen,
                version: registration.version,
                is_dirty: false,
                extra: None,
                unix_secs: 0,
                is_confirmed: true,
            };
            self.insert(registration.address, entry);
        }
    }

    /// Starts a load, which will confirm every registration in the store.
    pub(super) fn start_load(&mut self) {
        for entry in self.by_address.values_mut() {
            entry.is_confirmed = entry.is_dirty;
        }
    }

    /// The registrations that the load did not include.
    pub(in crate::engine::leases) fn unconfirmed(&self) -> Vec<u128> {
        self.by_address
            .iter()
            .filter(|(_, entry)| !entry.is_confirmed)
            .map(|(address, _)| *address)
            .collect()
    }

    fn insert(&mut self, address: u128, entry: Entry) {
        if entry.valid_until > ClusterTime::ZERO {
            self.of_client
                .insert((entry.link, entry.duid.clone(), entry.last_seen, address));
            self.by_age.insert((entry.last_seen, address));
        }
        self.by_address.insert(address, entry);
    }

    pub(in crate::engine::leases) fn remove(&mut self, address: u128) -> Option<Entry> {
        let entry = self.by_address.remove(&address)?;
        self.by_age.remove(&(entry.last_seen, address));
        self.of_client
            .remove(&(entry.link, entry.duid.clone(), entry.last_seen, address));
        if self.dirty.remove(&(entry.last_seen, address)) {
            self.changed.add(Prefix::address(address));
        }
        Some(entry)
    }
}

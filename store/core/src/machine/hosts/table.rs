//! The table of store-managed hosts, and host lookup. Hosts from the network file are kept in the network.

use crate::machine::Machine;
use crate::machine::records::Records;
use crate::machine::rows::FromDisk;
use leasehold_proto::host::{Host, HostKey};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref};
use std::sync::Arc;

/// Dereferences to a map by row number.
#[derive(Debug, Default)]
pub(in crate::machine) struct HostTable {
    records: Records<u64, Arc<Host>>,
    by_name: BTreeMap<Arc<str>, u64>,
    by_key: BTreeMap<HostKey, u64>,
}

impl Deref for HostTable {
    type Target = BTreeMap<u64, Arc<Host>>;

    fn deref(&self) -> &Self::Target {
        &self.records
    }
}

impl HostTable {
    pub(super) fn named(&self, name: &str) -> Option<&Arc<Host>> {
        self.records.get(self.by_name.get(name)?)
    }

    pub(super) fn with_key(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.records.get(self.by_key.get(key)?)
    }

    /// Adds a host. Its name and key must be unique.
    pub(super) fn add(&mut self, host: Arc<Host>) {
        let number = self.records.keys().next_back().map_or(0, |last| last + 1);
        self.index(number, &host);
        self.records.insert(number, host);
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Arc<Host>> {
        let host = self.records.remove(&self.by_name.remove(name)?)?;
        self.by_key.remove(&host.key);
        Some(host)
    }

    /// Loads a host from its row.
    pub(in crate::machine) fn load(&mut self, number: u64, host: FromDisk<Host>) {
        let host = host.into_record();
        self.index(number, &host);
        self.records.load(number, Arc::new(host));
    }

    fn index(&mut self, number: u64, host: &Host) {
        self.by_name.insert(Arc::clone(&host.name), number);
        self.by_key.insert(host.key.clone(), number);
    }

    /// Checks that each index has one entry per host.
    pub(super) fn check(&self) -> Result<(), String> {
        let consistent = [self.by_name.len(), self.by_key.len()] == [self.records.len(); 2];
        consistent.then_some(()).ok_or_else(|| "the indexes of hosts do not fit the records".to_owned())
    }

    pub(in crate::machine) fn take_changed(&mut self) -> BTreeSet<u64> {
        self.records.take_changed()
    }
}

impl Machine {
    /// Finds a host by name, in the store or the network file.
    #[must_use]
    pub fn host_named(&self, name: &str) -> Option<&Arc<Host>> {
        self.hosts.named(name).or_else(|| self.network.as_ref()?.host_named(name))
    }

    /// Finds a host by key, in the store or the network file.
    #[must_use]
    pub fn host_with(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.hosts.with_key(key).or_else(|| self.network.as_ref()?.host_by_key(key))
    }

    /// Store-managed hosts after `name`, in name order. Read them in chunks to avoid holding the lock for long.
    pub fn hosts_after(&self, name: &str) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let after = self.hosts.by_name.range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        after.filter_map(|(_, number)| self.hosts.get(number))
    }

    /// Store-managed hosts starting at a row number, for a load.
    pub fn hosts_from(&self, number: u64) -> impl Iterator<Item = (&u64, &Arc<Host>)> {
        self.hosts.range(number..)
    }

    /// Whether sessions have hosts or reservations to load.
    #[must_use]
    pub fn has_hosts(&self) -> bool {
        !self.hosts.is_empty() || !self.reservations.is_empty()
    }
}

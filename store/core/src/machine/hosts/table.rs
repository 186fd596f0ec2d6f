//! The table of the store's own hosts, and the look-up of hosts. The network file's hosts are kept in the network.

use crate::machine::Machine;
use crate::machine::records::Records;
use crate::machine::rows::FromDisk;
use leasehold_proto::host::{Host, HostKey};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref};
use std::sync::Arc;

/// The hosts. They are read as a map by the numbers of their rows.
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

    pub(super) fn with(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.records.get(self.by_key.get(key)?)
    }

    /// Adds a host whose name and key no other has.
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

    /// Adds a host as its row has it.
    pub(in crate::machine) fn read(&mut self, number: u64, host: FromDisk<Host>) {
        let host = host.into_record();
        self.index(number, &host);
        self.records.read(number, Arc::new(host));
    }

    fn index(&mut self, number: u64, host: &Host) {
        self.by_name.insert(Arc::clone(&host.name), number);
        self.by_key.insert(host.key.clone(), number);
    }

    /// Errors: an index has more or fewer entries than there are hosts.
    pub(super) fn check(&self) -> Result<(), String> {
        let fits = [self.by_name.len(), self.by_key.len()] == [self.records.len(); 2];
        fits.then_some(()).ok_or_else(|| "the indexes of hosts do not fit the records".to_owned())
    }

    pub(in crate::machine) fn take_changed(&mut self) -> BTreeSet<u64> {
        self.records.take_changed()
    }
}

impl Machine {
    /// A host of the store or of the network file.
    #[must_use]
    pub fn host_named(&self, name: &str) -> Option<&Arc<Host>> {
        self.hosts.named(name).or_else(|| self.network.as_ref()?.host_named(name))
    }

    /// The host with this key, of the store or of the network file.
    #[must_use]
    pub fn host_with(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.hosts.with(key).or_else(|| self.network.as_ref()?.host_with(key))
    }

    /// The store's own hosts whose names come after this one. The caller holds a lock, so read them in pieces.
    pub fn hosts_after(&self, name: &str) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let after = self.hosts.by_name.range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        after.filter_map(|(_, number)| self.hosts.get(number))
    }

    /// The store's own hosts from a row's number on, for a load.
    pub fn hosts_from(&self, number: u64) -> impl Iterator<Item = (&u64, &Arc<Host>)> {
        self.hosts.range(number..)
    }

    /// Whether sessions have hosts or reservations to load.
    #[must_use]
    pub fn has_hosts(&self) -> bool {
        !self.hosts.is_empty() || !self.reservations.is_empty()
    }
}

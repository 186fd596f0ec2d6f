//! The table of store-managed hosts. Hosts from the network file are kept in the network.

use super::records::Records;
use leasehold_proto::host::{Host, HostKey};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref};
use std::sync::Arc;

/// Dereferences to a map by row number.
#[derive(Debug, Default)]
pub(crate) struct HostTable {
    records: Records<u64, Arc<Host>>,
    by_hostname: BTreeSet<(Box<str>, u64)>,
    /// The hostnames of the hosts that the current entry removed or replaced. Their DNS records are checked afterwards.
    pub(crate) released_hostnames: BTreeSet<String>,
    by_name: BTreeMap<Arc<str>, u64>,
    by_key: BTreeMap<HostKey, u64>,
    with_suffixes: BTreeSet<Arc<str>>,
}

impl Deref for HostTable {
    type Target = BTreeMap<u64, Arc<Host>>;

    fn deref(&self) -> &Self::Target {
        &self.records
    }
}

impl HostTable {
    /// The hosts with this [`Host::hostname`].
    pub(crate) fn with_hostname(&self, hostname: &str) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let found = self.by_hostname.range((Box::from(hostname), 0)..=(Box::from(hostname), u64::MAX));
        found.filter_map(|(_, number)| self.records.get(number))
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Arc<Host>> {
        self.records.get(self.by_name.get(name)?)
    }

    pub(crate) fn with_key(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.records.get(self.by_key.get(key)?)
    }

    pub(crate) fn with_suffixes(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.with_suffixes.iter().filter_map(|name| self.named(name))
    }

    /// Adds a host. Its name and key must be unique.
    pub(crate) fn add(&mut self, host: Arc<Host>) {
        let number = self.records.keys().next_back().map_or(0, |last| last + 1);
        self.index(number, &host);
        self.records.insert(number, host);
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<Host>> {
        let number = self.by_name.remove(name)?;
        let host = self.records.remove(&number)?;
        if let Some(hostname) = host.hostname() {
            self.by_hostname.remove(&(hostname.as_str().into(), number));
            self.released_hostnames.insert(hostname);
        }
        self.with_suffixes.remove(name);
        for key in host.key.variants() {
            self.by_key.remove(&key);
        }
        Some(host)
    }

    /// Loads a host from its row.
    pub(crate) fn load(&mut self, number: u64, host: Host) {
        self.index(number, &host);
        self.records.load(number, Arc::new(host));
    }

    fn index(&mut self, number: u64, host: &Host) {
        self.by_hostname.extend(host.hostname().map(|hostname| (hostname.into(), number)));
        self.by_name.insert(Arc::clone(&host.name), number);
        if !host.settings().suffixes.is_empty() {
            self.with_suffixes.insert(Arc::clone(&host.name));
        }
        self.by_key.extend(host.key.variants().map(|key| (key, number)));
    }

    /// Checks that the indexes have one entry per name and key.
    pub(crate) fn check(&self) -> Result<(), String> {
        let keys = self.records.values().flat_map(|host| host.key.variants()).count();
        let consistent = [self.by_name.len(), self.by_key.len()] == [self.records.len(), keys];
        consistent.then_some(()).ok_or_else(|| "the indexes of hosts do not fit the records".to_owned())
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<u64> {
        self.records.take_changed()
    }

    pub(crate) fn after(&self, name: &str) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let after = self.by_name.range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        after.filter_map(|(_, number)| self.get(number))
    }
}

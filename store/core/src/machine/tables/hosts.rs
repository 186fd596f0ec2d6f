//! The table of store-managed hosts. Hosts from the network file are kept in the network.

use crate::machine::error::IndexError;
use leasehold_model::host::{Host, HostIndex, HostKey, HostName};
use leasehold_model::lookup::{AnswerKeys, login_of};
use leasehold_proto::sorted_table::{Keyed, SortedTable};
use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// A host and the number of its row.
#[derive(Debug)]
struct ByNumber {
    number: u64,
    host: Arc<Host>,
}

impl Keyed for ByNumber {
    type Key = u64;

    fn key(&self) -> &u64 {
        &self.number
    }
}

/// The same, ordered by the host's name.
#[derive(Debug)]
struct ByName {
    number: u64,
    host: Arc<Host>,
}

impl Keyed for ByName {
    type Key = HostName;

    fn key(&self) -> &HostName {
        &self.host.name
    }
}

#[derive(Debug, Default)]
pub(crate) struct HostTable {
    records: SortedTable<ByNumber>,
    /// The rows that were added or removed since [`HostTable::take_changed`].
    changed: BTreeSet<u64>,
    /// The rows read before [`HostTable::finish_loading`].
    loading: Vec<(u64, Arc<Host>)>,
    by_hostname: BTreeSet<(Box<str>, u64)>,
    /// The hostnames of the hosts that the current entry removed or replaced. Their DNS records are checked afterwards.
    pub(crate) released_hostnames: BTreeSet<String>,
    by_name: SortedTable<ByName>,
    by_key: HostIndex,
    /// The shapes of the keys indexed so far, without those of answers to lookups. Not replicated.
    shapes: BTreeSet<u8>,
    /// Without answers to lookups.
    with_suffixes: BTreeSet<HostName>,
    /// The alias and the key of each answer that has an alias. `None` is used only as the start of a search.
    aliases: BTreeSet<(Box<[u8]>, Option<HostKey>)>,
    /// The name with which an answer's client logs in to RADIUS, and the answer's row number.
    logins: BTreeSet<(Box<[u8]>, u64)>,
    answers_by_link: BTreeMap<Box<str>, usize>,
    /// How many answers restrict their client to each pool.
    answers_by_pool: BTreeMap<String, usize>,
}

impl HostTable {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The host in a row.
    pub(crate) fn get(&self, number: u64) -> Option<&Arc<Host>> {
        Some(&self.records.get(&number)?.host)
    }

    /// The hosts and their row numbers, from this row on.
    pub(crate) fn rows_from(&self, number: u64) -> impl Iterator<Item = (u64, &Arc<Host>)> {
        self.records
            .iter_from(Bound::Included(&number))
            .map(|record| (record.number, &record.host))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.records.iter().map(|record| &record.host)
    }

    pub(crate) fn shapes(&self) -> Vec<u8> {
        self.shapes.iter().copied().collect()
    }

    /// The hosts with this [`Host::hostname`].
    pub(crate) fn with_hostname(
        &self,
        hostname: &str,
    ) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let found = self
            .by_hostname
            .range((Box::from(hostname), 0)..=(Box::from(hostname), u64::MAX));
        found.filter_map(|(_, number)| self.get(*number))
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Arc<Host>> {
        Some(&self.by_name.get(name)?.host)
    }

    pub(crate) fn with_key(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.by_key.get(key.as_bytes())
    }

    /// The stored answer to a client's lookup.
    pub(crate) fn answer(&self, keys: &AnswerKeys) -> Option<&Arc<Host>> {
        let by_alias = || self.with_alias(keys.alias.as_ref()?);
        self.with_key(&keys.key)
            .or_else(by_alias)
            .filter(|host| host.answer().is_some())
    }

    pub(crate) fn with_alias(&self, alias: &HostKey) -> Option<&Arc<Host>> {
        let (found, key) = self
            .aliases
            .range((Box::from(alias.as_bytes()), None)..)
            .next()?;
        if **found == *alias.as_bytes() {
            self.with_key(key.as_ref()?)
        } else {
            None
        }
    }

    pub(crate) fn with_login(&self, name: &[u8]) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let found = self
            .logins
            .range((Box::from(name), 0)..=(Box::from(name), u64::MAX));
        found.filter_map(|(_, number)| self.get(*number))
    }

    pub(crate) fn has_answers(&self) -> bool {
        !self.answers_by_link.is_empty()
    }

    pub(crate) fn answers_on(&self, link: &str) -> usize {
        self.answers_by_link.get(link).copied().unwrap_or(0)
    }

    pub(crate) fn has_answers_for(&self, pool: &str) -> bool {
        self.answers_by_pool.contains_key(pool)
    }

    pub(crate) fn with_suffixes(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.with_suffixes
            .iter()
            .filter_map(|name| self.named(name))
    }

    /// Adds a host. Its name and key must be unique.
    pub(crate) fn add(&mut self, host: Arc<Host>) {
        let last = self.records.iter().next_back();
        let number = last.map_or(0, |last| last.number + 1);

        self.index(number, &host);
        self.records.append(ByNumber { number, host });
        self.changed.insert(number);
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<Host>> {
        let ByName { number, host } = self.by_name.remove(name)?;
        self.records.remove(&number);
        self.changed.insert(number);

        if let Some(hostname) = host.hostname() {
            self.by_hostname.remove(&(hostname.as_str().into(), number));
            self.released_hostnames.insert(hostname);
        }
        self.with_suffixes.remove(name);
        if let Some(login) = login_of(&host) {
            self.logins.remove(&(login.into(), number));
        }
        if let Some(answer) = host.answer() {
            self.aliases
                .remove(&(answer.alias[..].into(), Some(host.key.clone())));
            decrement(&mut self.answers_by_link, host.key.link());
            for pool in &answer.pools {
                decrement(&mut self.answers_by_pool, pool);
            }
        }
        self.by_key.remove(&host.key);

        Some(host)
    }

    /// Reads a row. The host is visible after [`HostTable::finish_loading`].
    pub(crate) fn load(&mut self, number: u64, host: Host) {
        self.loading.push((number, Arc::new(host)));
    }

    /// Indexes the rows that were read, which makes their hosts visible.
    pub(crate) fn finish_loading(&mut self) {
        let hosts = std::mem::take(&mut self.loading);
        if self.records.is_empty() {
            self.build_indexes(&hosts);
        } else {
            for (number, host) in &hosts {
                self.index(*number, host);
            }
        }

        for (number, host) in hosts {
            self.records.append(ByNumber { number, host });
        }
    }

    /// Builds an empty table's indexes by sorting, which is several times as fast as inserting each host.
    fn build_indexes(&mut self, hosts: &[(u64, Arc<Host>)]) {
        let mut names = Vec::with_capacity(hosts.len());
        let mut hostnames = Vec::new();
        self.by_key = HostIndex::with_capacity(hosts.len());
        for (number, host) in hosts {
            let record = ByName {
                number: *number,
                host: Arc::clone(host),
            };
            names.push((first_bytes(&host.name), record));
            if let Some(hostname) = host.hostname() {
                hostnames.push((hostname.into_boxed_str(), *number));
            }
            self.index_key_and_suffixes(*number, host);
        }

        names.sort_unstable_by(|(one_start, one), (other_start, other)| {
            one_start
                .cmp(other_start)
                .then_with(|| one.key().cmp(other.key()))
        });
        for (_, record) in names {
            self.by_name.append(record);
        }

        hostnames.sort_by_cached_key(|(hostname, _)| first_bytes(hostname));
        self.by_hostname = hostnames.into_iter().collect();
    }

    fn index(&mut self, number: u64, host: &Arc<Host>) {
        if let Some(hostname) = host.hostname() {
            self.by_hostname.insert((hostname.into(), number));
        }
        self.by_name.insert(ByName {
            number,
            host: Arc::clone(host),
        });
        self.index_key_and_suffixes(number, host);
    }

    fn index_key_and_suffixes(&mut self, number: u64, host: &Arc<Host>) {
        if let Some(login) = login_of(host) {
            self.logins.insert((login.into(), number));
        }

        if let Some(answer) = host.answer() {
            *self
                .answers_by_link
                .entry(host.key.link().into())
                .or_default() += 1;
            for pool in &answer.pools {
                *self.answers_by_pool.entry(pool.clone()).or_default() += 1;
            }
            if !answer.alias.is_empty() {
                self.aliases
                    .insert((answer.alias[..].into(), Some(host.key.clone())));
            }
        } else {
            self.shapes
                .extend(host.key.variants().map(|key| key.shape()));
            if !host.settings().suffixes.is_empty() {
                self.with_suffixes.insert(host.name.clone());
            }
        }

        self.by_key.insert(host, ());
    }

    /// Checks that the indexes have one entry per name and key.
    pub(crate) fn check(&self) -> Result<(), IndexError> {
        let keys = self.values().flat_map(|host| host.key.variants()).count();
        let consistent = [self.by_name.len(), self.by_key.len()] == [self.records.len(), keys];
        if consistent {
            Ok(())
        } else {
            Err(IndexError::Hosts)
        }
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.changed)
    }

    pub(crate) fn after(&self, name: &str) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        self.by_name
            .iter_from(Bound::Excluded(name))
            .map(|record| &record.host)
    }
}

/// Lowers a count, and removes it when it reaches zero.
fn decrement<K: Borrow<str> + Ord>(counts: &mut BTreeMap<K, usize>, key: &str) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => drop(counts.remove(key)),
    }
}

/// Orders most names without a cache miss per comparison.
fn first_bytes(name: &str) -> [u64; 3] {
    let mut words = [[0; 8]; 3];
    for (to, byte) in words.as_flattened_mut().iter_mut().zip(name.bytes()) {
        *to = byte;
    }
    words.map(u64::from_be_bytes)
}

//! DNS name rows, with per-zone queues and an index by name.

use super::records::Records;
use leasehold_proto::types::LogIndex;
use leasehold_proto::v1::{NameRow, UpdateState, ZoneUpdate};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// By zone, the versions and addresses of rows.
pub type ZoneQueues = BTreeMap<String, BTreeSet<(u64, u128)>>;

/// Dereferences to a map by address.
#[derive(Debug, Default)]
pub(crate) struct NameTable {
    rows: Records<u128, NameRow>,
    /// By zone, the rows whose next update goes there, oldest first.
    queues: ZoneQueues,
    /// Like `queues`, for updates that were refused and must not delay the others.
    refused: ZoneQueues,
    /// The name, the DUID and the address of each row.
    by_name: BTreeSet<(String, Vec<u8>, u128)>,
    counts: NameCounts,
}

/// How many names there are in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NameCounts {
    /// All their records are in the DNS.
    pub done: u64,
    /// An update is pending.
    pub waiting: u64,
    /// The name belongs to another owner.
    pub taken: u64,
    /// A server has refused an update.
    pub refused: u64,
}

impl Deref for NameTable {
    type Target = BTreeMap<u128, NameRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

/// The updates of a row that can be sent, and whether each is the reverse one. A PTR record is added only once its
/// name is the client's (RFC 4703 §5.4).
pub(crate) fn ready_updates(row: &NameRow) -> impl Iterator<Item = (&ZoneUpdate, bool)> {
    let has_name = row.removing
        || row
            .forward
            .as_ref()
            .is_none_or(|update| update.state() == UpdateState::Done);
    let reverse = row
        .reverse
        .as_ref()
        .filter(|update| has_name || !update.old_fqdn.is_empty());

    let both = [(row.forward.as_ref(), false), (reverse, true)];
    both.into_iter()
        .filter_map(|(update, is_reverse)| Some((update?, is_reverse)))
        .filter(|(update, _)| matches!(update.state(), UpdateState::Waiting | UpdateState::Refused))
}

impl NameTable {
    /// Stores the row of an address, or removes it.
    pub(crate) fn set(&mut self, address: u128, row: Option<NameRow>) {
        if let Some(old) = self.rows.remove(&address) {
            self.index(address, &old, false);
        }
        if let Some(row) = row {
            self.index(address, &row, true);
            self.rows.insert(address, row);
        }
    }

    /// Adds a row to the queues, counts and index by name, or removes it from them if `added` is false.
    fn index(&mut self, address: u128, row: &NameRow, added: bool) {
        for (update, _) in ready_updates(row) {
            let queues = if update.state() == UpdateState::Refused {
                &mut self.refused
            } else {
                &mut self.queues
            };
            let queue = queues.entry(update.zone.clone()).or_default();
            if added {
                queue.insert((row.version, address));
            } else if queue.remove(&(row.version, address)) && queue.is_empty() {
                queues.remove(&update.zone);
            }
        }

        let count = match row.state() {
            UpdateState::Done => &mut self.counts.done,
            UpdateState::Taken => &mut self.counts.taken,
            UpdateState::Refused => &mut self.counts.refused,
            UpdateState::Waiting | UpdateState::Unspecified => &mut self.counts.waiting,
        };
        if added {
            *count += 1;
            self.by_name
                .insert((row.fqdn.clone(), row.duid.clone(), address));
        } else {
            *count -= 1;
            self.by_name
                .remove(&(row.fqdn.clone(), row.duid.clone(), address));
        }
    }

    pub(crate) fn queues(&self) -> &ZoneQueues {
        &self.queues
    }

    pub(crate) fn refused(&self) -> &ZoneQueues {
        &self.refused
    }

    pub(crate) fn counts(&self) -> NameCounts {
        self.counts
    }

    pub(crate) fn named<'t>(
        &'t self,
        fqdn: &str,
    ) -> impl Iterator<Item = (u128, &'t NameRow)> + use<'t> {
        let rest = self.by_name.range((fqdn.to_owned(), Vec::new(), 0)..);
        let fqdn = fqdn.to_owned();
        rest.take_while(move |(other, ..)| *other == fqdn)
            .filter_map(|(.., address)| self.row_at(*address))
    }

    /// The rows whose name is `hostname`, with or without a domain appended.
    pub(crate) fn with_hostname(
        &self,
        hostname: &str,
    ) -> impl Iterator<Item = (u128, &NameRow)> + use<'_> {
        // In ASCII, '/' follows '.'.
        let [first, end] = ['.', '/'].map(|next| (format!("{hostname}{next}"), Vec::new(), 0));
        self.named(hostname).chain(
            self.by_name
                .range(first..end)
                .filter_map(|(.., address)| self.row_at(*address)),
        )
    }

    /// The rows with the same name and client as `row`.
    pub(crate) fn siblings(&self, row: &NameRow) -> impl Iterator<Item = (u128, &NameRow)> {
        let [first, last] =
            [0, u128::MAX].map(|address| (row.fqdn.clone(), row.duid.clone(), address));
        self.by_name
            .range(first..=last)
            .filter_map(|(.., address)| self.row_at(*address))
    }

    fn row_at(&self, address: u128) -> Option<(u128, &NameRow)> {
        Some((address, self.rows.get(&address)?))
    }

    pub(crate) fn load(&mut self, address: u128, row: NameRow) {
        self.index(address, &row, true);
        self.rows.load(address, row);
    }

    /// Replaces the old cluster's log index in a restored row.
    pub(crate) fn detach(&mut self, address: u128, applied: LogIndex) {
        self.set(
            address,
            self.rows.get(&address).map(|row| NameRow {
                version: applied.0,
                ..row.clone()
            }),
        );
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<u128> {
        self.rows.take_changed()
    }
}

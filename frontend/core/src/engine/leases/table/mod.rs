//! The lease table: the records, and the ranges and update queue that must stay consistent with them.
//!
//! Only this module can change a record. It marks the slot as free or taken in its range, and queues the update for
//! the store.

mod acceptors;
mod assign;
mod configure;
mod grants;
mod load;
mod merge;
mod outcome;
mod registration;
mod registration_log;
mod release;

pub(super) use registration_log::RegistrationLog;
pub use registration_log::{RegistrationLogEntry, RegistrationOutcome};

use super::api::Owner;
use super::dirty::DirtyQueue;
use super::own_network::OwnNetwork;
use super::ranges::{Ranges, Vacancy};
use super::records::{HashKey, Record, Records, Reservations};
use super::session::Session;
use super::taken::TakenAddresses;
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::types::{LogIndex, Prefix};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// One reservation marks at most this many slots as taken in the ranges. Further slots are checked when picked.
const MARKED_MAX: usize = 1 << 16;

pub(crate) struct LeaseTable {
    network: OwnNetwork,
    taken: TakenAddresses,
    records: Records,
    ranges: Ranges,
    dirty: DirtyQueue,
    /// Records existed before the current load started.
    is_reload: bool,
    /// The next record to check for dropping after a load.
    sweep_from: Option<u32>,
    counts: Counts,
    pub(super) registration_log: RegistrationLog,
}

/// The store's decision on one update.
#[derive(Debug, Clone, Copy)]
pub(super) enum Decision {
    /// Committed at this log index.
    Accepted(LogIndex),
    Refused(UpdateRefusal),
    /// Decided, but the response was lost. The following load shows the result.
    Unknown,
}

/// Counters since the process started.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) refused: BTreeMap<UpdateRefusal, u64>,
    pub(super) conflicts: u64,
    pub(super) adopted: u64,
    pub(super) declines_over_limit: u64,
}

impl LeaseTable {
    pub(super) fn new(key: HashKey) -> Self {
        Self {
            network: OwnNetwork::default(),
            taken: TakenAddresses::default(),
            records: Records::new(key),
            ranges: Ranges::default(),
            dirty: DirtyQueue::default(),
            is_reload: false,
            sweep_from: None,
            counts: Counts::default(),
            registration_log: RegistrationLog::default(),
        }
    }

    pub(super) fn network(&self) -> &OwnNetwork {
        &self.network
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    pub(super) fn ranges(&self) -> &Ranges {
        &self.ranges
    }

    pub(super) fn ranges_mut(&mut self) -> &mut Ranges {
        &mut self.ranges
    }

    pub(super) fn dirty(&self) -> &DirtyQueue {
        &self.dirty
    }

    pub(super) fn dirty_mut(&mut self) -> &mut DirtyQueue {
        &mut self.dirty
    }

    /// See `Changed::restart`.
    pub(super) fn restart_changes(&mut self, collects: bool) {
        self.dirty.changed.restart(collects);
        self.records.registered.changed.restart(collects);
    }

    pub(super) fn counts(&self) -> &Counts {
        &self.counts
    }

    /// Who owns the range of an address or prefix.
    pub(super) fn owner_of(&self, session: &Session, prefix: Prefix) -> Owner<'_> {
        let range = self
            .network
            .pool_of(prefix)
            .and_then(|pool| pool.range_of(prefix));
        range.map_or(Owner::Nobody, |range| {
            self.ranges
                .owner_of(range, session.epoch(), session.frontend())
        })
    }

    /// PD-14: whether a lease is outside all pools because its pool was removed or shrunk. Such a lease is left to
    /// expire, and its client gets a new one.
    pub(crate) fn is_orphaned(&self, prefix: Prefix) -> bool {
        self.records
            .of(prefix)
            .is_some_and(|record| !self.network.pool_contains(record.pool(), prefix))
    }

    fn drop_record(&mut self, at: u32) {
        let Some(prefix) = self.records.get(at).map(Record::prefix) else {
            return;
        };

        let before = self.records.vacancy(prefix);
        self.dirty.withdraw(&mut self.records, at);
        self.records.remove(at);
        self.sync_vacancy(prefix, before);
    }

    /// Updates the prefix's range if its vacancy differs from `before`.
    fn sync_vacancy(&mut self, prefix: Prefix, before: Vacancy) {
        let vacancy = self.records.vacancy(prefix);
        if vacancy != before
            && let Some(pool) = self.network.pool_of(prefix)
        {
            self.ranges.set(pool.id, prefix, before, vacancy);
        }
    }

    /// Changes a prefix's reservation and updates the vacancy of the affected slots.
    pub(super) fn change_reservations(
        &mut self,
        prefix: Prefix,
        change: impl FnOnce(&mut Reservations),
    ) {
        let pools = self
            .network
            .network()
            .into_iter()
            .flat_map(|network| network.pools_at(prefix));
        let slots = pools.flat_map(|pool| {
            let slots = pool
                .geometry
                .slots_between(prefix.bits(), prefix.last_bits());
            slots
                .into_iter()
                .flat_map(|(first, last)| first..=last)
                .map(|slot| pool.geometry.prefix_at(slot))
        });
        let before: SmallVec<_, 1> = slots
            .take(MARKED_MAX)
            .map(|slot| (slot, self.records.vacancy(slot)))
            .collect();

        change(&mut self.records.reservations);
        for (slot, vacancy) in before {
            self.sync_vacancy(slot, vacancy);
        }
    }
}

//! The lease table: records, counts, and the queues of ended leases.
//!
//! All mutations go through the table, which keeps rows, counts, indexes and queues consistent. The records are
//! `packed` in a `slab`, and rules work on unpacked copies. `map` joins them with their three indexes: `addresses`,
//! `bindings` and `deadlines`.

mod addresses;
mod bindings;
pub(crate) mod conflict;
pub(crate) mod copies;
mod deadlines;
mod map;
mod packed;
mod queues;
pub(crate) mod slab;
#[cfg(test)]
mod tests;

use super::pool_state::PoolState;
use super::pools::PoolTable;
use super::ranges::RangeTable;
use super::records::Records;
use crate::machine::error::IndexError;
use conflict::Conflict;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::registration::Registration;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LinkId, LogIndex, PoolId, Prefix, RelationshipId};
use map::LeaseMap;
use packed::PackedLease;
use queues::FreeingQueues;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Self-assigned addresses (RFC 9686), by address.
pub(crate) type RegistrationTable = Records<u128, Arc<Registration>>;

/// All lease records. Dereferences to their map, through which other modules can read and load records, and set
/// timers.
#[derive(Debug, Default)]
pub(crate) struct LeaseTable {
    records: LeaseMap,
    /// The highest `acked_until` of any lease so far. Bounds how long a terminated session can matter.
    acked_until_max: ClusterTime,
    counts: LeaseCounts,
    /// The changes since [`LeaseTable::take_changed`], in their order.
    changed: Vec<LeaseChange>,
    /// Ended leases that are not yet free. Other modules can move them between queues, but not add or remove them.
    pub(crate) queues: FreeingQueues,
    /// The last apply hit its work limit before freeing all eligible leases.
    pub(crate) more_to_free: bool,
    /// End times of quarantines set by operators.
    pub(crate) quarantines: Records<Prefix, ClusterTime>,
    /// The latest conflicts, by number.
    pub(crate) conflicts: Records<u64, Conflict>,
}

/// A record before and after a change. Lets rows and watch events be built without another lookup.
#[derive(Debug)]
pub(crate) struct LeaseChange {
    pub(crate) prefix: Prefix,
    pub(crate) old: Option<Arc<Lease>>,
    pub(crate) new: Option<Arc<Lease>>,
}

/// Record counts, maintained incrementally to avoid scans.
#[derive(Debug, Default)]
struct LeaseCounts {
    by_pool: BTreeMap<PoolId, PoolLeases>,
    /// Pools that have lost their last record since [`LeaseTable::take_emptied_pools`].
    emptied: BTreeSet<PoolId>,
    free_on_link: BTreeMap<LinkId, u64>,
    /// The free records of each pool, by when they became free.
    free_by_age: BTreeSet<(PoolId, ClusterTime, Prefix)>,
    unconfirmed: BTreeSet<Prefix>,
    unconfirmed_active: u64,
}

/// Whether a record enters or leaves the counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Adjustment {
    Add,
    Remove,
}

impl Adjustment {
    fn apply_to(self, count: &mut u64) {
        *count = match self {
            Self::Add => *count + 1,
            Self::Remove => count.saturating_sub(1),
        };
    }
}

/// The number of records of one pool generation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PoolLeases {
    by_state: [u64; 9],
    /// Records past the end of what the pool offers.
    pub(crate) past_end: u64,
}

impl PoolLeases {
    pub(crate) fn in_state(&self, state: LeaseState) -> u64 {
        self.by_state.get(state as usize).copied().unwrap_or(0)
    }

    pub(crate) fn all(&self) -> u64 {
        self.by_state.iter().sum()
    }
}

impl Deref for LeaseTable {
    type Target = LeaseMap;

    fn deref(&self) -> &LeaseMap {
        &self.records
    }
}

impl DerefMut for LeaseTable {
    fn deref_mut(&mut self) -> &mut LeaseMap {
        &mut self.records
    }
}

fn relationship_of(lease: &Lease, pools: &PoolTable) -> Option<RelationshipId> {
    pools.get(&lease.pool).map(|p| p.pool.relationship)
}

impl LeaseTable {
    /// Inserts or replaces a record and its timer, and returns the previous one.
    ///
    /// A freed record is removed immediately if its link already has `free_max` free records, or if its address is no
    /// longer offered, in which case it would only block other pools.
    pub(crate) fn put(
        &mut self,
        lease: &Arc<Lease>,
        deadline: ClusterTime,
        pools: &PoolTable,
        ranges: &mut RangeTable,
        free_max: u64,
    ) -> Option<Arc<Lease>> {
        let prefix = lease.prefix;
        self.acked_until_max = self.acked_until_max.max(lease.acked_until);
        let old = self.records.get_for_update(prefix);

        // A renewal changes no count and no queue.
        let counted_as = |lease: &Lease| (lease.state, lease.pool, lease.confirmation);
        let is_renewal = lease.state == LeaseState::Active
            && old.as_deref().map(counted_as) == Some(counted_as(lease));
        if !is_renewal && let Some(old) = &old {
            self.counts.count(old, pools, Adjustment::Remove);
            if old.state.awaits_freeing()
                && let Some(relationship) = relationship_of(old, pools)
            {
                self.queues.remove(relationship, (old.version, prefix));
            }
        }

        if lease.state == LeaseState::Free {
            let is_offered = pools.get(&lease.pool).is_some_and(|p| p.offers(prefix));
            let free = self.counts.free_on_link.get(&lease.binding.link);
            if !is_offered || free.is_some_and(|free| *free >= free_max) {
                self.remove(prefix, pools, ranges);
                return old;
            }
        } else if lease.state.awaits_freeing()
            && let Some(relationship) = relationship_of(lease, pools)
        {
            self.queues.insert(relationship, (lease.version, prefix));
        }

        if !is_renewal {
            self.counts.count(lease, pools, Adjustment::Add);
        }
        self.records.put(lease, deadline);
        self.changed.push(LeaseChange {
            prefix,
            old: old.clone(),
            new: Some(Arc::clone(lease)),
        });
        old
    }

    /// Looks up a record, with a fast path for the most recently changed one.
    pub(crate) fn get_recent(&self, prefix: Prefix) -> Option<Arc<Lease>> {
        match self.changed.last() {
            Some(last) if last.prefix == prefix => last.new.clone(),
            _ => self.records.get(&prefix),
        }
    }

    /// Removes a free record.
    pub(crate) fn drop_free(&mut self, prefix: Prefix, pools: &PoolTable, ranges: &mut RangeTable) {
        if let Some(lease) = self.records.get_for_update(prefix) {
            self.counts.count(&lease, pools, Adjustment::Remove);
            self.remove(prefix, pools, ranges);
        }
    }

    fn remove(&mut self, prefix: Prefix, pools: &PoolTable, ranges: &mut RangeTable) {
        let Some(lease) = self.records.remove(prefix) else {
            return;
        };

        // R7 adopts only addresses that never had a record, so mark the range.
        if let Some(range) = pools.get(&lease.pool).and_then(|p| p.pool.range_of(prefix)) {
            ranges.mark_unclean(range);
        }

        self.changed.push(LeaseChange {
            prefix,
            old: Some(lease),
            new: None,
        });
    }

    /// Recounts the records past a pool's offered end after it is resized.
    pub(crate) fn count_past_end(&mut self, state: &PoolState) {
        let id = state.pool.id;
        let geometry = &state.pool.geometry;
        let next = state.offered_last_slot.checked_add(1);
        let past = next.filter(|slot| state.retired.is_none() && *slot <= geometry.last_slot());
        let counted = past.map_or(0, |slot| {
            let span = geometry.prefix_at(slot)..=Prefix::address(geometry.last_bits());
            self.records.range(span).filter(|l| l.pool == id).count()
        });

        self.counts.by_pool.entry(id).or_default().past_end =
            u64::try_from(counted).unwrap_or(u64::MAX);
    }

    pub(crate) fn of_pool(&self, pool: PoolId) -> PoolLeases {
        self.counts.by_pool.get(&pool).copied().unwrap_or_default()
    }

    /// The lease of a pool that has been free for the longest time.
    pub(crate) fn oldest_free(&self, pool: PoolId) -> Option<Arc<Lease>> {
        let mut from_pool = self
            .counts
            .free_by_age
            .range((pool, ClusterTime::ZERO, Prefix::address(0))..);
        from_pool
            .next()
            .filter(|(of, ..)| *of == pool)
            .and_then(|(.., prefix)| self.records.get(prefix))
    }

    pub(crate) fn take_emptied_pools(&mut self) -> BTreeSet<PoolId> {
        std::mem::take(&mut self.counts.emptied)
    }

    /// Drops the counts of a pool that has no records left.
    pub(crate) fn forget_pool(&mut self, pool: PoolId) {
        self.counts.by_pool.remove(&pool);
    }

    pub(crate) fn acked_until_max(&self) -> ClusterTime {
        self.acked_until_max
    }

    pub(crate) fn load_acked_until_max(&mut self, acked_until_max: ClusterTime) {
        self.acked_until_max = acked_until_max;
    }

    /// Clears the old cluster's sessions and log indexes from a loaded record. The caller must rewrite its row.
    pub(crate) fn detach(&mut self, prefix: Prefix, applied: LogIndex) {
        let Some(old) = self.records.get_for_update(prefix) else {
            return;
        };

        self.load(&Lease {
            epoch: Epoch::NONE,
            version: applied,
            others_version: LogIndex(0),
            created: LogIndex(0),
            ..Lease::clone(&old)
        });
    }

    /// The unconfirmed records, in any state.
    pub(crate) fn unconfirmed(&self) -> &BTreeSet<Prefix> {
        &self.counts.unconfirmed
    }

    pub(crate) fn unconfirmed_active(&self) -> u64 {
        self.counts.unconfirmed_active
    }

    /// Completes the binding index and the counts after records have been loaded.
    pub(crate) fn rebuild_indexes(&mut self, pools: &PoolTable) {
        self.records.finish_loading();
        self.counts = LeaseCounts::default();

        for record in self.records.range(..) {
            let &PackedLease {
                prefix,
                pool,
                state,
                confirmation,
                ..
            } = record;
            // Most records need not be unpacked.
            if state == LeaseState::Active && confirmation.is_confirmed() {
                self.counts
                    .count_in_pool(prefix, pool, state, pools, Adjustment::Add);
            } else {
                self.counts
                    .count(&record.without_extra(), pools, Adjustment::Add);
            }
        }
    }

    pub(crate) fn rebuild_queues(&mut self, pools: &PoolTable) {
        self.queues = FreeingQueues::default();
        for lease in self
            .records
            .range(..)
            .filter(|l| l.state.awaits_freeing())
            .map(PackedLease::without_extra)
        {
            if let Some(relationship) = relationship_of(&lease, pools) {
                self.queues
                    .insert(relationship, (lease.version, lease.prefix));
            }
        }
    }

    /// One change for each record that has changed, in the order of addresses.
    pub(crate) fn take_changed(&mut self) -> Vec<LeaseChange> {
        let mut changed = std::mem::take(&mut self.changed);
        changed.sort_by_key(|change| change.prefix);

        // The sort is stable, so this keeps each record's first `old` and its last `new`.
        changed.dedup_by(|later, first| {
            let is_same = later.prefix == first.prefix;
            if is_same {
                first.new = later.new.take();
            }
            is_same
        });
        changed
    }

    /// Checks the index, counts and queues against the records.
    ///
    /// # Errors
    /// Identifies the inconsistent lease or pool.
    pub(crate) fn check(&self, pools: &PoolTable) -> Result<(), IndexError> {
        let mut counts = LeaseCounts::default();
        let mut ended = 0;
        for record in self.records.range(..) {
            let prefix = record.prefix;
            let lease = &record.without_extra();
            counts.count(lease, pools, Adjustment::Add);
            if lease.acked_until > self.acked_until_max {
                return Err(IndexError::AckedBeyondMaximum(prefix));
            }
            if lease.state.awaits_freeing() {
                ended += 1;
                let relationship = relationship_of(lease, pools);
                if !relationship.is_some_and(|r| self.queues.contains(r, (lease.version, prefix))) {
                    return Err(IndexError::NotQueued {
                        prefix,
                        state: lease.state.name(),
                    });
                }
            }
        }

        if !self.records.is_consistent() {
            return Err(IndexError::AddressesOrBindings);
        }
        if self.counts.free_by_age != counts.free_by_age
            || self.counts.unconfirmed != counts.unconfirmed
        {
            return Err(IndexError::FreeOrUnconfirmed);
        }
        if self.queues.len() != ended {
            return Err(IndexError::QueueLength {
                queued: self.queues.len(),
                ended,
            });
        }

        let counted =
            |counts: &LeaseCounts, id: &PoolId| counts.by_pool.get(id).copied().unwrap_or_default();
        match pools
            .keys()
            .find(|id| counted(&counts, id) != counted(&self.counts, id))
        {
            Some(id) => Err(IndexError::PoolCounts {
                pool: *id,
                counts: format!("{:?}", counted(&self.counts, id)),
            }),
            None => Ok(()),
        }
    }

    /// Schedules a rescan of a relationship's ended leases.
    pub(crate) fn rescan_relationship(&mut self, relationship: RelationshipId) {
        self.queues.rescan(relationship);
    }

    /// Schedules a rescan of all ended leases, e.g. after a membership change.
    pub(crate) fn rescan_all(&mut self) {
        self.queues.rescan_all();
    }
}

impl LeaseCounts {
    fn count(&mut self, lease: &Lease, pools: &PoolTable, adjustment: Adjustment) {
        if lease.state == LeaseState::Free {
            adjustment.apply_to(self.free_on_link.entry(lease.binding.link).or_default());
            let key = (lease.pool, lease.state_since, lease.prefix);
            match adjustment {
                Adjustment::Add => self.free_by_age.insert(key),
                Adjustment::Remove => self.free_by_age.remove(&key),
            };
        }

        if !lease.confirmation.is_confirmed() {
            match adjustment {
                Adjustment::Add => self.unconfirmed.insert(lease.prefix),
                Adjustment::Remove => self.unconfirmed.remove(&lease.prefix),
            };
            if lease.state == LeaseState::Active {
                adjustment.apply_to(&mut self.unconfirmed_active);
            }
        }

        self.count_in_pool(lease.prefix, lease.pool, lease.state, pools, adjustment);
    }

    fn count_in_pool(
        &mut self,
        prefix: Prefix,
        pool: PoolId,
        state: LeaseState,
        pools: &PoolTable,
        adjustment: Adjustment,
    ) {
        let pool_counts = self.by_pool.entry(pool).or_default();
        if let Some(count) = pool_counts.by_state.get_mut(state as usize) {
            adjustment.apply_to(count);
        }
        if pools
            .get(&pool)
            .is_some_and(|p| p.retired.is_none() && !p.offers(prefix))
        {
            adjustment.apply_to(&mut pool_counts.past_end);
        }

        if adjustment == Adjustment::Remove && pool_counts.all() == 0 {
            self.emptied.insert(pool);
        }
    }
}

//! The range table, with indexes by owner and by pool.
//!
//! All mutations go through the table, which keeps rows and indexes consistent and gives each range at most one owner
//! (R1).

use super::address_spans::AddressSpans;
use crate::machine::error::IndexError;
use leasehold_model::range_map::{self, RangeMap};
use leasehold_proto::types::{Epoch, PoolId, RangeId};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// What a range is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RangeUse {
    /// Its owner assigns leases from it.
    Granted(Epoch),
    /// Its owner has terminated but not fully expired.
    Closed(Epoch),
    /// It has no owner, and no other pool holds anything there.
    Free,
    /// It has no owner, and may be granted only if no other pool holds anything there.
    Skipped,
}

/// A range that has been granted or skipped at least once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RangeState {
    pub(crate) used: RangeUse,
    /// A client may have held an address here that has no record now, so adoption is forbidden (R7).
    pub(crate) unclean: bool,
    /// The owner was granted another range for new clients, because this one is unclean.
    pub(crate) replaced: bool,
    /// It is skipped only because a working set reopened it (R12), which does not make it unclean.
    pub(crate) reopened: bool,
}

impl RangeState {
    /// A range in which other pools or an old cluster may have assigned leases.
    pub(crate) const UNKNOWN: Self = Self {
        used: RangeUse::Skipped,
        unclean: true,
        replaced: false,
        reopened: false,
    };

    pub(crate) fn owner(&self) -> Option<Epoch> {
        match self.used {
            RangeUse::Granted(owner) | RangeUse::Closed(owner) => Some(owner),
            RangeUse::Free | RangeUse::Skipped => None,
        }
    }

    fn is_owned(&self) -> bool {
        self.owner().is_some()
    }

    pub(crate) fn to_row(self, range: RangeId) -> v1::RangeRow {
        v1::RangeRow {
            range: Some(range.into()),
            owner: self.owner().unwrap_or(Epoch::NONE).0,
            closed: matches!(self.used, RangeUse::Closed(_)),
            unclean: self.unclean,
            passed: self.used == RangeUse::Skipped,
            replaced: self.replaced,
            reopened: self.reopened,
        }
    }

    pub(crate) fn from_row(row: &v1::RangeRow) -> Self {
        let owner = Epoch(row.owner);
        let used = match (owner.is_none(), row.closed, row.passed) {
            (true, _, false) => RangeUse::Free,
            (true, _, true) => RangeUse::Skipped,
            (false, false, _) => RangeUse::Granted(owner),
            (false, true, _) => RangeUse::Closed(owner),
        };
        Self {
            used,
            unclean: row.unclean,
            replaced: row.replaced,
            reopened: row.reopened,
        }
    }
}

/// All ranges ever granted or skipped. Dereferences to a read-only map.
#[derive(Debug, Default)]
pub(crate) struct RangeTable {
    records: RangeMap<RangeState>,
    /// The ranges whose rows must be written or deleted.
    changed: BTreeSet<RangeId>,
    /// The open and closed ranges of each session that has any.
    by_owner: BTreeMap<Epoch, RangeMap<()>>,
    pools: BTreeMap<PoolId, PoolRanges>,
    owners: BTreeMap<Epoch, OwnerRanges>,
    /// Addresses that were granted by pools, or parts of pools, that no longer exist.
    pub(crate) granted_before: AddressSpans,
}

/// The ranges of one session.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct OwnerRanges {
    pub(crate) open: u64,
    pub(crate) closed: u64,
    /// No open range comes before this one. It only shortens searches, and may differ between replicas.
    open_from: Option<RangeId>,
}

impl OwnerRanges {
    fn update(&mut self, range: RangeId, is_open: bool, added: bool) {
        let count = if is_open {
            &mut self.open
        } else {
            &mut self.closed
        };
        *count = if added {
            *count + 1
        } else {
            count.saturating_sub(1)
        };

        if is_open && added && self.open_from.is_none_or(|from| range < from) {
            self.open_from = Some(range);
        }
    }
}

/// The ranges of one pool generation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolRanges {
    /// The number of open ranges that have an owner.
    pub(crate) granted: u64,
    /// The number of closed ranges by owner.
    pub(crate) closed: BTreeMap<Epoch, u64>,
    /// Indexes of previously granted, unowned ranges in which no other pool holds anything.
    pub(crate) free: BTreeSet<u64>,
    /// Indexes of unowned ranges in which another pool may hold something.
    pub(crate) skipped: BTreeSet<u64>,
}

static NO_RANGES: PoolRanges = PoolRanges {
    granted: 0,
    closed: BTreeMap::new(),
    free: BTreeSet::new(),
    skipped: BTreeSet::new(),
};

impl PoolRanges {
    /// The total number of range records.
    pub(crate) fn all(&self) -> u64 {
        let owned = self.granted + self.closed.values().sum::<u64>();
        owned + self.free.len() as u64 + self.skipped.len() as u64
    }

    fn update(&mut self, index: u64, used: RangeUse, added: bool) {
        let change = |count: &mut u64| {
            *count = if added {
                *count + 1
            } else {
                count.saturating_sub(1)
            }
        };
        let change_set = |set: &mut BTreeSet<u64>| {
            if added {
                set.insert(index);
            } else {
                set.remove(&index);
            }
        };

        match used {
            RangeUse::Granted(_) => change(&mut self.granted),
            RangeUse::Closed(owner) => {
                let count = self.closed.entry(owner).or_default();
                change(count);
                if *count == 0 {
                    self.closed.remove(&owner);
                }
            }
            RangeUse::Free => change_set(&mut self.free),
            RangeUse::Skipped => change_set(&mut self.skipped),
        }
    }
}

impl Deref for RangeTable {
    type Target = RangeMap<RangeState>;

    fn deref(&self) -> &RangeMap<RangeState> {
        &self.records
    }
}

impl RangeTable {
    /// Inserts or replaces a record.
    pub(crate) fn set(&mut self, range: RangeId, state: RangeState) {
        self.remove_from_indexes(range);
        self.load(range, state);
        self.changed.insert(range);
    }

    pub(crate) fn forget(&mut self, range: RangeId) {
        if self.remove_from_indexes(range) {
            self.records.remove(&range);
            self.changed.insert(range);
        }
    }

    /// Forbids adoption in a range (R7).
    pub(crate) fn mark_unclean(&mut self, range: RangeId) {
        if let Some(&state) = self.records.get(&range)
            && !state.unclean
        {
            self.set(
                range,
                RangeState {
                    unclean: true,
                    ..state
                },
            );
        }
    }

    /// Marks an unowned range as skipped, so that it is checked against other pools before being granted.
    pub(crate) fn skip(&mut self, range: RangeId) {
        if let Some(&state) = self.records.get(&range)
            && !state.is_owned()
        {
            self.set(
                range,
                RangeState {
                    used: RangeUse::Skipped,
                    ..state
                },
            );
        }
    }

    /// Skips a free range of a crashed session, so that it is granted last in case its disk was reverted (R12).
    pub(crate) fn mark_reopened(&mut self, range: RangeId) {
        if let Some(&state) = self.records.get(&range)
            && state.used == RangeUse::Free
        {
            self.set(
                range,
                RangeState {
                    used: RangeUse::Skipped,
                    reopened: true,
                    ..state
                },
            );
        }
    }

    /// Clears the owner of a restored range. It is checked against other pools before being granted.
    pub(crate) fn detach(&mut self, range: RangeId) {
        self.set(range, RangeState::UNKNOWN);
    }

    /// Loads a record from its row.
    pub(crate) fn load(&mut self, range: RangeId, state: RangeState) {
        self.records.insert(range, state);
        self.count(range, state, true);

        if let Some(owner) = state.owner() {
            self.by_owner.entry(owner).or_default().insert(range, ());
        }
    }

    /// Returns whether the range has a record.
    fn remove_from_indexes(&mut self, range: RangeId) -> bool {
        let Some(state) = self.records.get(&range).copied() else {
            return false;
        };
        self.count(range, state, false);

        if let Some(owner) = state.owner()
            && let Some(owned) = self.by_owner.get_mut(&owner)
        {
            owned.remove(&range);
            if owned.is_empty() {
                self.by_owner.remove(&owner);
            }
        }
        true
    }

    /// Adds a record to the totals of its pool and its owner, or removes it from them.
    fn count(&mut self, range: RangeId, state: RangeState, added: bool) {
        self.pools
            .entry(range.pool)
            .or_default()
            .update(range.index, state.used, added);

        if let Some(owner) = state.owner() {
            let counts = self.owners.entry(owner).or_default();
            counts.update(range, state.used == RangeUse::Granted(owner), added);
            if counts.open + counts.closed == 0 {
                self.owners.remove(&owner);
            }
        }
    }

    pub(crate) fn of_pool(&self, pool: PoolId) -> &PoolRanges {
        self.pools.get(&pool).unwrap_or(&NO_RANGES)
    }

    pub(crate) fn of_owner(&self, owner: Epoch) -> OwnerRanges {
        self.owners.get(&owner).copied().unwrap_or_default()
    }

    /// A session's first open ranges. Repeated calls do not scan the closed ones again.
    pub(crate) fn first_open(&mut self, owner: Epoch, limit: usize) -> Vec<RangeId> {
        let Some(counts) = self.owners.get_mut(&owner).filter(|counts| counts.open > 0) else {
            return Vec::new();
        };
        let Some(owned) = self.by_owner.get(&owner) else {
            return Vec::new();
        };

        let from = counts.open_from.unwrap_or(*range_map::ALL.start());
        let mut open = Vec::new();
        for (range, ()) in owned.range(from..=*range_map::ALL.end()) {
            if open.len() == limit {
                break;
            }
            if self
                .records
                .get(&range)
                .is_some_and(|state| state.used == RangeUse::Granted(owner))
            {
                open.push(range);
            }
        }

        counts.open_from = open.first().copied().or(counts.open_from);
        open
    }

    /// Drops the indexes of a pool that has no ranges left.
    pub(crate) fn forget_pool(&mut self, pool: PoolId) {
        self.pools.remove(&pool);
    }

    /// Every range that has an owner.
    pub(crate) fn owned(&self) -> impl Iterator<Item = RangeId> {
        self.owned_above(None)
    }

    /// The owned ranges after `after`, in order.
    pub(crate) fn owned_above(&self, after: Option<RangeId>) -> impl Iterator<Item = RangeId> {
        let from = after.unwrap_or(*range_map::ALL.start());
        self.records
            .matching(from..=*range_map::ALL.end(), RangeState::is_owned)
            .map(|(range, _)| range)
            .filter(move |range| Some(*range) != after)
    }

    /// A session's ranges, ordered by pool and index. With `from`, only those in that pool from that index on.
    pub(crate) fn owned_from(
        &self,
        owner: Epoch,
        from: Option<RangeId>,
    ) -> impl Iterator<Item = RangeId> + use<'_> {
        let span = match from {
            Some(range) => range_map::pool_from(range.pool, range.index),
            None => range_map::ALL,
        };
        let owned = self.by_owner.get(&owner).map(|owned| owned.range(span));
        owned.into_iter().flatten().map(|(range, ())| range)
    }

    pub(crate) fn owned_by(&self, owner: Epoch, pool: Option<PoolId>) -> Vec<RangeId> {
        self.owned_from(owner, pool.map(|pool| RangeId { pool, index: 0 }))
            .collect()
    }

    /// The pools in which a session owns ranges.
    pub(crate) fn pools_owned_in(&self, owner: Epoch) -> Vec<PoolId> {
        let Some(owned) = self.by_owner.get(&owner) else {
            return Vec::new();
        };

        let mut pools = Vec::new();
        let mut from = *range_map::ALL.start();
        while let Some((range, ())) = owned.range(from..=*range_map::ALL.end()).next() {
            pools.push(range.pool);
            from.pool = PoolId(range.pool.0.saturating_add(1));
        }
        pools
    }

    /// Whether any range of a pool with an index in `first..=last` is owned.
    pub(crate) fn is_owned_between(&self, pool: PoolId, first: u64, last: u64) -> bool {
        let span = RangeId { pool, index: first }..=RangeId { pool, index: last };
        self.records
            .matching(span, RangeState::is_owned)
            .next()
            .is_some()
    }

    /// The number of owned ranges of a pool with an index in `first..=last`.
    pub(crate) fn count_owned_between(&self, pool: PoolId, first: u64, last: u64) -> u64 {
        let span = RangeId { pool, index: first }..=RangeId { pool, index: last };
        self.records.count(span, RangeState::is_owned)
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<RangeId> {
        std::mem::take(&mut self.changed)
    }

    /// Checks the indexes against the records.
    ///
    /// # Errors
    /// Identifies the inconsistent pool.
    pub(crate) fn check(&self) -> Result<(), IndexError> {
        let mut rebuilt = Self::default();
        for (range, state) in self.records.iter() {
            rebuilt.load(range, *state);
        }

        let counts = |table: &Self| {
            Vec::from_iter(
                table
                    .owners
                    .iter()
                    .map(|(owner, n)| (*owner, n.open, n.closed)),
            )
        };
        if counts(&rebuilt) != counts(self) || rebuilt.by_owner != self.by_owner {
            return Err(IndexError::RangeOwners);
        }

        match rebuilt
            .pools
            .keys()
            .chain(self.pools.keys())
            .find(|id| rebuilt.of_pool(**id) != self.of_pool(**id))
        {
            Some(id) => Err(IndexError::PoolCounts {
                pool: *id,
                counts: format!("{:?}", self.of_pool(*id)),
            }),
            None => Ok(()),
        }
    }
}

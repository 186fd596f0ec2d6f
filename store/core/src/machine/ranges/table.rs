//! The table of ranges: records, and the indexes by owner and by pool.
//!
//! Only the table changes or removes a record. So its row is written and the indexes follow, and a range
//! has at most one owner at any time (R1). Does not know which session should get a range.

use crate::machine::records::Records;
use crate::machine::rows::FromDisk;
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, PoolId, RangeId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref};

/// What a range is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) enum RangeUse {
    /// Its owner gives leases from it.
    Granted(Epoch),
    /// Its owner is gone, but not dead for certain.
    Closed(Epoch),
    /// It has no owner, and no other pool holds anything there.
    Free,
    /// It has no owner, and may be granted only if no other pool holds anything there.
    PassedOver,
}

/// A range that was granted or passed over at least once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) struct RangeState {
    pub(in crate::machine) used: RangeUse,
    /// Somebody may have had an address of it of which there is no record now. Nothing is adopted there (R7).
    pub(in crate::machine) unclean: bool,
    /// The range is unclean, and so its owner was granted another range for new clients.
    pub(in crate::machine) replaced: bool,
}

impl RangeState {
    /// A range in which other pools, or an old cluster, may have given leases.
    pub(super) const UNKNOWN: Self = Self { used: RangeUse::PassedOver, unclean: true, replaced: false };

    pub(in crate::machine) fn owner(&self) -> Option<Epoch> {
        match self.used {
            RangeUse::Granted(owner) | RangeUse::Closed(owner) => Some(owner),
            RangeUse::Free | RangeUse::PassedOver => None,
        }
    }

    pub(in crate::machine) fn to_row(self, range: RangeId) -> v1::RangeRow {
        v1::RangeRow {
            range: Some(range.into()),
            owner: self.owner().unwrap_or(Epoch::NONE).0,
            closed: matches!(self.used, RangeUse::Closed(_)),
            unclean: self.unclean,
            passed: self.used == RangeUse::PassedOver,
            replaced: self.replaced,
        }
    }

    pub(in crate::machine) fn from_row(row: &v1::RangeRow) -> Self {
        let owner = Epoch(row.owner);
        let used = match (owner.is_none(), row.closed, row.passed) {
            (true, _, false) => RangeUse::Free,
            (true, _, true) => RangeUse::PassedOver,
            (false, false, _) => RangeUse::Granted(owner),
            (false, true, _) => RangeUse::Closed(owner),
        };
        Self { used, unclean: row.unclean, replaced: row.replaced }
    }
}

/// All ranges that were ever granted or passed over. They are read as a map.
#[derive(Debug, Default)]
pub(in crate::machine) struct RangeTable {
    records: Records<RangeId, RangeState>,
    /// Every range that has an owner. `by_owner` has the same ranges by owner.
    owned: BTreeSet<RangeId>,
    by_owner: BTreeSet<(Epoch, RangeId)>,
    pools: BTreeMap<PoolId, PoolRanges>,
}

/// The ranges of one pool generation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::machine) struct PoolRanges {
    /// The number of open ranges that have an owner.
    pub(in crate::machine) granted: u64,
    /// The number of closed ranges by owner.
    pub(in crate::machine) closed: BTreeMap<Epoch, u64>,
    /// Slices that were granted before and have no owner now. No other pool holds anything there.
    pub(in crate::machine) free: BTreeSet<u64>,
    /// Slices without an owner where another pool may hold something.
    pub(in crate::machine) passed_over: BTreeSet<u64>,
}

static NO_RANGES: PoolRanges =
    PoolRanges { granted: 0, closed: BTreeMap::new(), free: BTreeSet::new(), passed_over: BTreeSet::new() };

impl PoolRanges {
    /// The number of ranges on record.
    pub(in crate::machine) fn all(&self) -> u64 {
        let owned = self.granted + self.closed.values().sum::<u64>();
        owned + self.free.len() as u64 + self.passed_over.len() as u64
    }

    fn note(&mut self, slice: u64, used: RangeUse, comes: bool) {
        let change = |count: &mut u64| *count = if comes { *count + 1 } else { count.saturating_sub(1) };
        let change_set = |set: &mut BTreeSet<u64>| {
            if comes {
                set.insert(slice);
            } else {
                set.remove(&slice);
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
            RangeUse::PassedOver => change_set(&mut self.passed_over),
        }
    }
}

impl Deref for RangeTable {
    type Target = BTreeMap<RangeId, RangeState>;

    fn deref(&self) -> &BTreeMap<RangeId, RangeState> {
        &self.records
    }
}

impl RangeTable {
    /// Adds a record, or stores it in place of the one before.
    pub(super) fn set(&mut self, range: RangeId, state: RangeState) {
        self.index(range, false);
        self.records.insert(range, state);
        self.index(range, true);
    }

    /// Forgets a record.
    pub(in crate::machine) fn forget(&mut self, range: RangeId) {
        self.index(range, false);
        self.records.remove(&range);
    }

    /// Notes that nothing may be adopted in a range any more (R7).
    pub(in crate::machine) fn distrust(&mut self, range: RangeId) {
        if let Some(state) = self.records.get(&range).filter(|state| !state.unclean).copied() {
            self.set(range, RangeState { unclean: true, ..state });
        }
    }

    /// Has a range without an owner checked before it is granted, because another pool may hold something there.
    pub(in crate::machine) fn pass_over(&mut self, range: RangeId) {
        if let Some(state) = self.records.get(&range).filter(|state| state.owner().is_none()).copied() {
            self.set(range, RangeState { used: RangeUse::PassedOver, ..state });
        }
    }

    /// Takes a range that was read from an old cluster's row away from its owner. Before the range is granted, it is
    /// checked for what other pools hold there.
    pub(in crate::machine) fn detach(&mut self, range: RangeId) {
        self.set(range, RangeState::UNKNOWN);
    }

    /// Adds a record as its row has it.
    pub(in crate::machine) fn read(&mut self, range: RangeId, state: FromDisk<RangeState>) {
        let state = state.into_record();
        self.records.read(range, state);
        self.index(range, true);
    }

    /// Brings the indexes in line with a record that comes or goes.
    fn index(&mut self, range: RangeId, comes: bool) {
        let Some(state) = self.records.get(&range).copied() else { return };
        self.pools.entry(range.pool).or_default().note(range.slice, state.used, comes);
        if let Some(owner) = state.owner() {
            if comes {
                self.owned.insert(range);
                self.by_owner.insert((owner, range));
            } else {
                self.owned.remove(&range);
                self.by_owner.remove(&(owner, range));
            }
        }
    }

    pub(in crate::machine) fn of_pool(&self, pool: PoolId) -> &PoolRanges {
        self.pools.get(&pool).unwrap_or(&NO_RANGES)
    }

    /// Drops the indexes of a pool that has no ranges left.
    pub(in crate::machine) fn forget_pool(&mut self, pool: PoolId) {
        self.pools.remove(&pool);
    }

    /// Every range that has an owner.
    pub(in crate::machine) fn owned(&self) -> impl Iterator<Item = RangeId> {
        self.owned_above(None)
    }

    /// The ranges with an owner after one range, in order.
    pub(in crate::machine) fn owned_above(&self, after: Option<RangeId>) -> impl Iterator<Item = RangeId> {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.owned.range((after, Bound::Unbounded)).copied()
    }

    /// The ranges that a session owns, in the order of pools and slices. With `from`: only ranges of that pool, from
    /// that slice on.
    pub(in crate::machine) fn owned_from(
        &self,
        owner: Epoch,
        from: Option<RangeId>,
    ) -> impl Iterator<Item = RangeId> + use<'_> {
        let (first, last) = match from {
            Some(range) => (range, RangeId { pool: range.pool, slice: u64::MAX }),
            None => {
                (RangeId { pool: PoolId(0), slice: 0 }, RangeId { pool: PoolId(u32::MAX), slice: u64::MAX })
            }
        };
        self.by_owner.range((owner, first)..=(owner, last)).map(|(_, range)| *range)
    }

    pub(super) fn owned_by(&self, owner: Epoch, pool: Option<PoolId>) -> Vec<RangeId> {
        self.owned_from(owner, pool.map(|pool| RangeId { pool, slice: 0 })).collect()
    }

    /// The pools in which a session owns ranges.
    pub(in crate::machine) fn pools_owned_in(&self, owner: Epoch) -> Vec<PoolId> {
        let mut pools = Vec::new();
        let mut from = PoolId(0);
        let last = (owner, RangeId { pool: PoolId(u32::MAX), slice: u64::MAX });
        while let Some((_, range)) =
            self.by_owner.range((owner, RangeId { pool: from, slice: 0 })..=last).next()
        {
            pools.push(range.pool);
            from = PoolId(range.pool.0.saturating_add(1));
        }
        pools
    }

    /// Whether a range of a pool among these slices has an owner.
    pub(in crate::machine) fn is_owned_between(&self, pool: PoolId, first: u64, last: u64) -> bool {
        self.owned_between(pool, first, last).next().is_some()
    }

    /// The ranges of a pool from one slice to another that have an owner.
    pub(in crate::machine) fn owned_between(
        &self,
        pool: PoolId,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = &RangeId> {
        self.owned.range(RangeId { pool, slice: first }..=RangeId { pool, slice: last })
    }

    pub(in crate::machine) fn take_changed(&mut self) -> BTreeSet<RangeId> {
        self.records.take_changed()
    }

    /// Checks that the indexes are what the records say.
    ///
    /// # Errors
    /// Names the pool.
    pub(in crate::machine) fn check(&self) -> Result<(), String> {
        let mut anew = Self::default();
        for (range, state) in self.records.iter() {
            anew.set(*range, *state);
        }
        if anew.owned != self.owned || anew.by_owner != self.by_owner {
            return Err("the index of owners is not what the ranges say".to_owned());
        }
        match anew.pools.keys().chain(self.pools.keys()).find(|id| anew.of_pool(**id) != self.of_pool(**id)) {
            Some(id) => Err(format!("pool {id} counts {:?}", self.of_pool(*id))),
            None => Ok(()),
        }
    }
}

//! The range table, with indexes by owner and by pool.
//!
//! All mutations go through the table, which keeps rows and indexes consistent and gives each range at most one owner
//! (R1).

use super::address_spans::AddressSpans;
use crate::machine::error::IndexError;
use crate::machine::format::Format;
use leasehold_model::range_block::RangeBlock;
use leasehold_model::range_map::{self, RangeMap};
use leasehold_proto::types::{Epoch, PoolId, RangeId};
use leasehold_proto::v1;
use std::collections::BTreeMap;
use std::ops::{Deref, RangeInclusive};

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

    /// A row that does not yet say which ranges it is for.
    fn to_row(self) -> v1::RangeRow {
        v1::RangeRow {
            owner: self.owner().unwrap_or(Epoch::NONE).0,
            closed: matches!(self.used, RangeUse::Closed(_)),
            unclean: self.unclean,
            passed: self.used == RangeUse::Skipped,
            replaced: self.replaced,
            reopened: self.reopened,
            ..Default::default()
        }
    }

    fn from_row(row: &v1::RangeRow) -> Self {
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
    changed: RangeMap<()>,
    /// The open and closed ranges of each session that has any.
    by_owner: BTreeMap<Epoch, RangeMap<()>>,
    free: RangeMap<()>,
    skipped: RangeMap<()>,
    pools: BTreeMap<PoolId, PoolRanges>,
    owners: BTreeMap<Epoch, OwnerRanges>,
    /// Addresses that were granted by pools, or parts of pools, that no longer exist.
    pub(crate) granted_before: AddressSpans,
}

/// The numbers of one session's ranges.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OwnerRanges {
    pub(crate) open: u64,
    pub(crate) closed: u64,
}

/// The numbers of one pool generation's ranges.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolRanges {
    /// Open ranges that have an owner.
    pub(crate) granted: u64,
    /// Closed ranges by owner.
    pub(crate) closed: BTreeMap<Epoch, u64>,
    /// Free and skipped ranges.
    unowned: u64,
}

static NO_RANGES: PoolRanges = PoolRanges {
    granted: 0,
    closed: BTreeMap::new(),
    unowned: 0,
};

impl PoolRanges {
    /// The total number of range records.
    pub(crate) fn all(&self) -> u64 {
        self.granted + self.closed.values().sum::<u64>() + self.unowned
    }
}

impl Deref for RangeTable {
    type Target = RangeMap<RangeState>;

    fn deref(&self) -> &RangeMap<RangeState> {
        &self.records
    }
}

impl RangeTable {
    /// Inserts or replaces records.
    pub(crate) fn set(&mut self, ranges: impl Into<RangeBlock>, state: RangeState) {
        let ranges = ranges.into();
        self.forget(ranges);
        self.add(ranges, state);
        self.changed.insert(ranges, ());
    }

    pub(crate) fn forget(&mut self, ranges: impl Into<RangeBlock>) {
        for (part, state) in self.states(ranges.into()) {
            self.records.remove(part);
            self.update_indexes(part, state, false);
            self.changed.insert(part, ());
        }
    }

    /// Divides ranges by their states, and omits those without a record.
    pub(crate) fn states(&self, ranges: RangeBlock) -> Vec<(RangeBlock, RangeState)> {
        let parts = self.records.parts(ranges);
        parts
            .filter_map(|(part, state)| Some((part, *state?)))
            .collect()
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

    /// Skips free ranges of a crashed session, so that they are granted last in case its disk was reverted (R12).
    pub(crate) fn mark_reopened(&mut self, ranges: RangeBlock) {
        for (part, state) in self.states(ranges) {
            if state.used == RangeUse::Free {
                let skipped = RangeState {
                    used: RangeUse::Skipped,
                    reopened: true,
                    ..state
                };
                self.set(part, skipped);
            }
        }
    }

    /// Clears the owner of a restored range. It is checked against other pools before being granted.
    pub(crate) fn detach(&mut self, range: RangeId) {
        self.set(range, RangeState::UNKNOWN);
    }

    /// Adds records for ranges that have none.
    fn add(&mut self, ranges: RangeBlock, state: RangeState) {
        self.records.insert(ranges, state);
        self.update_indexes(ranges, state, true);
    }

    /// Adds records to the indexes and totals, or removes them.
    fn update_indexes(&mut self, ranges: RangeBlock, state: RangeState, is_added: bool) {
        let count = |total: &mut u64| {
            *total = if is_added {
                *total + ranges.count()
            } else {
                total.saturating_sub(ranges.count())
            }
        };
        let list = |index: &mut RangeMap<()>| {
            if is_added {
                index.insert(ranges, ());
            } else {
                index.remove(ranges);
            }
        };

        let pool = self.pools.entry(ranges.pool()).or_default();
        match state.used {
            RangeUse::Granted(owner) => {
                count(&mut pool.granted);
                count(&mut self.owners.entry(owner).or_default().open);
            }
            RangeUse::Closed(owner) => {
                count(pool.closed.entry(owner).or_default());
                pool.closed.retain(|_, total| *total > 0);
                count(&mut self.owners.entry(owner).or_default().closed);
            }
            RangeUse::Free => {
                count(&mut pool.unowned);
                list(&mut self.free);
            }
            RangeUse::Skipped => {
                count(&mut pool.unowned);
                list(&mut self.skipped);
            }
        }

        if let Some(owner) = state.owner() {
            let owned = self.by_owner.entry(owner).or_default();
            list(owned);
            if owned.is_empty() {
                self.by_owner.remove(&owner);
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

    /// Drops the indexes of a pool that has no ranges left.
    pub(crate) fn forget_pool(&mut self, pool: PoolId) {
        self.pools.remove(&pool);
    }

    /// Which of these indexes are free ranges.
    pub(crate) fn free_in(
        &self,
        pool: PoolId,
        indexes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = u64> {
        let found = self.free.range(range_map::in_pool(pool, indexes));
        found.map(|(range, ())| range.index)
    }

    /// Which of these indexes are skipped ranges.
    pub(crate) fn skipped_in(
        &self,
        pool: PoolId,
        indexes: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = u64> {
        let found = self.skipped.range(range_map::in_pool(pool, indexes));
        found.map(|(range, ())| range.index)
    }

    /// A pool's free ranges, and then its skipped ones.
    pub(crate) fn unowned_blocks(&self, pool: PoolId) -> impl Iterator<Item = RangeBlock> {
        [&self.free, &self.skipped]
            .into_iter()
            .flat_map(move |index| index.blocks(range_map::pool_from(pool, 0), |()| true))
    }

    /// The ranges in `span` that have an owner.
    pub(crate) fn owned_blocks(
        &self,
        span: RangeInclusive<RangeId>,
    ) -> impl Iterator<Item = RangeBlock> {
        self.records.blocks(span, RangeState::is_owned)
    }

    /// A session's open ranges.
    pub(crate) fn open_blocks(&self, owner: Epoch) -> impl Iterator<Item = RangeBlock> {
        let is_open = move |state: &RangeState| state.used == RangeUse::Granted(owner);
        let has_any = self.of_owner(owner).open > 0;
        let open = has_any.then(|| self.records.blocks(range_map::ALL, is_open));
        open.into_iter().flatten()
    }

    /// A session's ranges, ordered by pool and index. With `from`, only those in that pool from that index on.
    pub(crate) fn blocks_of(
        &self,
        owner: Epoch,
        from: Option<RangeId>,
    ) -> impl Iterator<Item = RangeBlock> + use<'_> {
        let span = match from {
            Some(range) => range_map::pool_from(range.pool, range.index),
            None => range_map::ALL,
        };
        let owned = self.by_owner.get(&owner);
        owned
            .map(|owned| owned.blocks(span, |()| true))
            .into_iter()
            .flatten()
    }

    /// Like [`Self::blocks_of`], range by range.
    pub(crate) fn owned_from(
        &self,
        owner: Epoch,
        from: Option<RangeId>,
    ) -> impl Iterator<Item = RangeId> + use<'_> {
        self.blocks_of(owner, from).flat_map(RangeBlock::iter)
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
        let span = range_map::in_pool(pool, first..=last);
        self.owned_blocks(span).next().is_some()
    }

    /// The number of owned ranges of a pool with an index in `first..=last`.
    pub(crate) fn count_owned_between(&self, pool: PoolId, first: u64, last: u64) -> u64 {
        let span = range_map::in_pool(pool, first..=last);
        self.records.count(span, RangeState::is_owned)
    }

    /// Checks the indexes against the records.
    ///
    /// # Errors
    /// Identifies the inconsistent pool.
    pub(crate) fn check(&self) -> Result<(), IndexError> {
        let mut rebuilt = Self::default();
        for block in self.records.blocks(range_map::ALL, |_| true) {
            for (part, state) in self.states(block) {
                rebuilt.add(part, state);
            }
        }

        let has_same_owners = rebuilt.owners == self.owners && rebuilt.by_owner == self.by_owner;
        if !has_same_owners || rebuilt.free != self.free || rebuilt.skipped != self.skipped {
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

/// Rows. Each holds a block, or a single range before format 7.
impl RangeTable {
    pub(crate) fn row_keys(&self, format: Format) -> impl Iterator<Item = RangeId> {
        row_keys(&self.records, format)
    }

    pub(crate) fn take_changed(&mut self, format: Format) -> Vec<RangeId> {
        row_keys(&std::mem::take(&mut self.changed), format).collect()
    }

    pub(crate) fn row(&self, key: RangeId, format: Format) -> Option<v1::RangeRow> {
        if !format.has_range_blocks() {
            return Some(v1::RangeRow {
                range: Some(key.into()),
                ..self.records.get(&key)?.to_row()
            });
        }

        let block = RangeBlock::starting_at(key);
        let part = |(ranges, state): (RangeBlock, RangeState)| v1::RangeRow {
            block_mask: ranges.mask(),
            ..state.to_row()
        };
        let parts = Vec::from_iter(self.states(block).into_iter().map(part));
        (key == block.start() && !parts.is_empty()).then(|| v1::RangeRow {
            parts,
            ..Default::default()
        })
    }

    /// Loads the records in a row of any format.
    pub(crate) fn load(&mut self, key: RangeId, row: &v1::RangeRow) {
        let block = RangeBlock::from(key);
        if row.parts.is_empty() {
            self.add(block, RangeState::from_row(row));
        }

        for part in &row.parts {
            if let Some(ranges) = block.with_mask(part.block_mask) {
                self.add(ranges, RangeState::from_row(part));
            }
        }
    }
}

fn row_keys<V: Eq>(ranges: &RangeMap<V>, format: Format) -> impl Iterator<Item = RangeId> {
    let keys = move |block: RangeBlock| {
        if format.has_range_blocks() {
            block.start().into()
        } else {
            block
        }
    };
    let blocks = ranges.blocks(range_map::ALL, |_| true);
    blocks.map(keys).flat_map(RangeBlock::iter)
}

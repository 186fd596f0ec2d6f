//! Range ownership, and the slots that this session may assign (R1).
//!
//! Tracks the owner of every range that has one. This session's ranges are grouped by pool, so that a slot is found
//! in constant time. Grants start and end only through the store's stream.

mod demand;
mod free;
mod hinted;
mod owned;
mod pool;
mod pool_queue;
mod positions;
mod range_list;
mod requests;
mod reserve;
mod returns;
mod special_addresses;

pub(super) use owned::{SlotCheck, SlotKind, Vacancy};
pub(super) use pool::SearchStart;
pub(super) use special_addresses::SpecialAddresses;

use super::api::Owner;
use demand::Urgency;
use leasehold_model::pool::Pool;
use leasehold_model::range_block::RangeBlock;
use leasehold_model::range_map::{self, RangeMap};
use leasehold_model::session::{RangeRecord, RangeRequest, SessionBatch};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{Epoch, FrontendId, PoolId, Prefix, RangeId, UpdateSeq};
use owned::OwnedRange;
use pool::PoolRanges;
use pool_queue::PoolQueue;
use reserve::Supply;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Slots of previously owned ranges scanned per call.
const SCAN_BUDGET: u64 = 8192;
/// Visiting a pool costs as much as scanning this many slots.
const SLOTS_PER_VISIT: u64 = 16;
/// Removed pools that are freed per call.
const POOLS_FREED_MAX: usize = 128;
/// After a change that concerns all pools, this many are added or checked per call. Thousands would delay packets.
pub(super) const POOLS_PER_STEP: usize = 1024;
/// A batch requests or returns about this many ranges at most. The store needs a few milliseconds for them.
pub(super) const RANGES_PER_BATCH: usize = 1024;

/// The last known ownership of a range.
#[derive(Clone, PartialEq, Eq)]
struct RangeInfo {
    owner: Epoch,
    frontend: Option<FrontendId>,
    closed: bool,
    replaced: bool,
    /// The batch that returns the range. While set, no new leases are assigned from it.
    returning: Option<UpdateSeq>,
    /// The entry predates the current load, which has not confirmed it yet.
    unconfirmed: bool,
}

#[derive(Default)]
pub(super) struct Ranges {
    infos: RangeMap<RangeInfo>,
    /// Boxed, because a half-empty node of the tree would waste the space of several pools.
    pools: BTreeMap<PoolId, Box<PoolRanges>>,
    /// Configured pools that are not in `pools` yet. Nothing is assigned from them, but `infos` has their ranges.
    to_add: VecDeque<PoolId>,
    /// Pools that may have ranges to scan for free slots.
    to_scan: BTreeSet<PoolId>,
    /// Pools whose demand may have changed.
    to_check: RefCell<BTreeSet<PoolId>>,
    /// The demand of this and all later pools may have changed too.
    check_from: Option<PoolId>,
    /// Pools that need ranges now, and those that will ask again later.
    due: PoolQueue<Urgency>,
    retries: PoolQueue<LocalTime>,
    /// Pools in which the store has asked for ranges for the partner.
    asked_to_return: BTreeSet<PoolId>,
    /// Where the next search for idle ranges starts.
    idle_cursor: PoolId,
    /// The earliest time to check for ranges to return.
    next_return_check: LocalTime,
    /// Pools with kept slots, by when the next affinity expires.
    kept: PoolQueue<ClusterTime>,
    /// Pools whose [`Supply`] must be recomputed before it is used.
    outdated: BTreeSet<PoolId>,
    /// Removed pools. Freeing the memory of thousands at once would delay packets.
    removed: VecDeque<Box<PoolRanges>>,
    /// The current load may not confirm all ranges.
    is_reload: bool,
}

impl Ranges {
    pub(super) fn pool(&self, id: PoolId) -> Option<&PoolRanges> {
        self.pools.get(&id).map(Box::as_ref)
    }

    /// Like [`Ranges::pool`], for a caller that may raise the pool's demand.
    pub(super) fn pool_in_demand(&self, id: PoolId) -> Option<&PoolRanges> {
        self.to_check.borrow_mut().insert(id);
        self.pool(id)
    }

    pub(super) fn pool_mut(&mut self, id: PoolId) -> Option<&mut PoolRanges> {
        self.to_check.get_mut().insert(id);
        self.pools.get_mut(&id).map(Box::as_mut)
    }

    /// The owner of a range, as seen by session `me` of `frontend`.
    pub(super) fn owner_of(&self, range: RangeId, me: Epoch, frontend: &FrontendId) -> Owner<'_> {
        let Some(info) = self.infos.get(&range) else {
            return Owner::Nobody;
        };
        if info.is_owned_by(me) {
            return Owner::Me;
        }

        match &info.frontend {
            // A range being returned may get a new owner before this session sees the event.
            _ if info.is_returning() => Owner::Nobody,
            // Closed, possibly by an earlier session of this frontend. No new leases are assigned from it.
            _ if info.closed => Owner::Closed,
            Some(owner) if owner == frontend && !info.owner.is_none() => Owner::Closed,
            Some(owner) if !info.owner.is_none() => Owner::Partner(owner),
            _ => Owner::Nobody,
        }
    }

    /// Another frontend's highest open range in a pool.
    pub(super) fn last_open_of(&self, frontend: &FrontendId, pool: PoolId) -> Option<RangeId> {
        self.infos
            .matching(range_map::pool_from(pool, 0), |info| {
                info.frontend.as_ref() == Some(frontend) && info.is_owned_by(info.owner)
            })
            .next_back()
            .map(|(range, _)| range)
    }

    /// Applies a new configuration of this frontend's pools. New pools are only queued for [`Ranges::add_pool`].
    pub(super) fn configure<'a>(
        &mut self,
        pools: impl Iterator<Item = &'a Pool>,
        special_addresses: impl Fn(&Pool) -> SpecialAddresses,
        me: Epoch,
        loaded: bool,
    ) {
        self.to_add.clear();
        let mut configured = Vec::new();
        for pool in pools {
            configured.push(pool.id);
            let Some(ranges) = self.pools.get_mut(&pool.id) else {
                self.to_add.push_back(pool.id);
                continue;
            };

            let special = special_addresses(pool);
            if ranges.matches_config(pool, &special) {
                ranges.demand.reconfigure(pool);
            } else {
                self.add_pool(pool, special, me, loaded);
            }
        }
        self.check_all();

        configured.sort_unstable();
        let removed = self
            .pools
            .extract_if(.., |id, _| configured.binary_search(id).is_err());
        for (id, ranges) in removed {
            // It leaves the queues when it is checked.
            self.to_check.get_mut().insert(id);
            self.removed.push_back(ranges);
        }
    }

    pub(super) fn is_adding_pools(&self) -> bool {
        !self.to_add.is_empty()
    }

    pub(super) fn next_pool_to_add(&mut self) -> Option<PoolId> {
        self.to_add.pop_front()
    }

    /// Starts using a pool, or its new settings. It keeps its ranges if it was resized, changed or re-added, but they
    /// are rescanned for free and kept slots.
    pub(super) fn add_pool(
        &mut self,
        pool: &Pool,
        special: SpecialAddresses,
        me: Epoch,
        loaded: bool,
    ) {
        let mut ranges = match self.pools.remove(&pool.id) {
            Some(ranges) => (*ranges).reconfigured(pool, special),
            None => PoolRanges::new(pool, special),
        };
        for (id, info) in self.infos.range(range_map::pool_from(pool.id, 0)) {
            if info.is_owned_by(me) {
                ranges.add(id.index, false, loaded);
                ranges.suspend(id.index, info.unconfirmed);
                if info.replaced {
                    ranges.mark_replaced(id.index);
                }
            }
        }

        self.pools.insert(pool.id, Box::new(ranges));
        self.to_scan.insert(pool.id);
        self.to_check.get_mut().insert(pool.id);
        if loaded {
            self.outdated.insert(pool.id);
        }
    }

    /// Applies the store's record of some ranges. Returns those that are new to this session.
    pub(super) fn apply(
        &mut self,
        now: LocalTime,
        record: &RangeRecord,
        me: Epoch,
        loaded: bool,
    ) -> Vec<RangeId> {
        let pool = record.ranges.pool();
        self.to_check.get_mut().insert(pool);
        self.next_return_check = LocalTime::ZERO;
        if loaded {
            self.outdated.insert(pool);
        }

        let parts = self.infos.parts(record.ranges);
        let parts = Vec::from_iter(parts.map(|(ranges, before)| (ranges, before.cloned())));

        let mut new = Vec::new();
        for (ranges, before) in parts {
            let info = RangeInfo::new(record, before.as_ref());
            if info.is_owned_by(me) {
                new.extend(self.add_own(now, ranges, record, loaded));
            } else {
                let is_own_return = before.is_some_and(|before| before.is_returning());
                self.remove_own(ranges, record.owner.is_none() && !is_own_return);
            }

            if info.owner.is_none() && !info.closed {
                self.infos.remove(ranges);
            } else {
                self.infos.insert(ranges, info);
            }
        }
        new
    }

    /// Starts assigning from ranges. Returns those that the pool did not have.
    fn add_own(
        &mut self,
        now: LocalTime,
        ranges: RangeBlock,
        record: &RangeRecord,
        loaded: bool,
    ) -> Vec<RangeId> {
        let Some(pool) = self.pools.get_mut(&ranges.pool()) else {
            return Vec::new();
        };

        let mut new = Vec::new();
        for range in ranges.iter() {
            if pool.add(range.index, record.fresh, loaded) {
                new.push(range);
            } else {
                pool.suspend(range.index, false);
            }
            if record.replaced {
                pool.mark_replaced(range.index);
            }
        }

        if !new.is_empty() {
            pool.demand.on_grant(now);
            self.to_scan.insert(ranges.pool());
        }
        new
    }

    /// Stops assigning from ranges. If another session `has_freed` them, a request may succeed now.
    fn remove_own(&mut self, ranges: RangeBlock, has_freed: bool) {
        let Some(pool) = self.pools.get_mut(&ranges.pool()) else {
            return;
        };

        for range in ranges.iter() {
            pool.remove(range.index);
        }
        if has_freed {
            pool.demand.resume();
        }
    }

    /// Suspends each range until the load confirms it (R1), because ownership may have changed since the stream
    /// broke.
    pub(super) fn start_load(&mut self) {
        self.is_reload = !self.infos.is_empty();
        self.infos.change_all(|info| info.unconfirmed = true);
        for pool in self.pools.values_mut() {
            pool.change_all(|range| range.suspend(true));
            pool.demand.reserve.supply = Supply::default();
        }
        self.check_all();
    }

    /// Treats ranges missing from the completed load as unowned, unless they are being returned.
    fn drop_unconfirmed(&mut self) {
        let stale: Vec<RangeId> = self
            .infos
            .matching(range_map::ALL, |info| {
                info.unconfirmed && !info.is_returning()
            })
            .map(|(range, _)| range)
            .collect();
        for range in stale {
            self.infos.remove(range);
            if let Some(pool) = self.pools.get_mut(&range.pool) {
                pool.remove(range.index);
            }
        }
    }

    /// Completes the load, which allows previously owned ranges to be scanned.
    pub(super) fn finish_load(&mut self) {
        if self.is_reload {
            self.drop_unconfirmed();
        }
        for pool in self.pools.values_mut() {
            pool.change_all(OwnedRange::finish_load);
        }
        self.to_scan = self.pools.keys().copied().collect();
        self.outdated = self.to_scan.clone();
        self.check_all();
    }

    /// Recomputes the [`Supply`] of a pool if its ranges have changed.
    fn refresh_supply(&mut self, id: PoolId) {
        if !self.outdated.remove(&id) {
            return;
        }
        let Some(pool) = self.pools.get_mut(&id) else {
            return;
        };

        let span = range_map::pool_from(id, 0);
        let ranges = self.infos.count(span.clone(), |info| !info.owner.is_none());
        let closed = self
            .infos
            .count(span, |info| !info.owner.is_none() && info.closed);

        let left = pool
            .geometry
            .last_range_index()
            .saturating_add(1)
            .saturating_sub(ranges);
        let ungranted = left.saturating_mul(1 << pool.geometry.range_bits());
        pool.demand.reserve.supply = Supply {
            ungranted,
            is_largely_closed: pool.geometry.is_largely_closed(closed),
        };
    }

    /// Scans a bounded number of slots in previously owned ranges.
    pub(super) fn scan(&mut self, vacancy: &dyn Fn(Prefix) -> Vacancy) {
        self.removed
            .truncate(self.removed.len().saturating_sub(POOLS_FREED_MAX));

        let mut budget = SCAN_BUDGET;
        while budget > 0
            && let Some(id) = self.to_scan.pop_first()
        {
            let Some(pool) = self.pools.get_mut(&id) else {
                continue;
            };

            budget = pool.scan(budget, vacancy);
            if budget == 0 {
                self.to_scan.insert(id);
            }
            budget = budget.saturating_sub(SLOTS_PER_VISIT);
            self.kept.set(id, pool.next_due());
            self.to_check.get_mut().insert(id);
        }
    }

    /// Whether pools are waiting to be added, scanned or freed.
    pub(super) fn has_work(&self) -> bool {
        self.is_adding_pools() || !self.to_scan.is_empty() || !self.removed.is_empty()
    }

    /// Records a change in a prefix's vacancy.
    pub(super) fn set(&mut self, pool: PoolId, prefix: Prefix, before: Vacancy, now: Vacancy) {
        let Some(ranges) = self.pools.get_mut(&pool) else {
            return;
        };
        if ranges.set(prefix, (before, now)).is_some() {
            self.kept.set(pool, ranges.next_due());
        }
        self.to_check.get_mut().insert(pool);
    }

    /// Releases up to `budget` kept slots whose affinity has expired. Cheap if none is due.
    pub(super) fn release_kept(
        &mut self,
        now: ClusterTime,
        mut budget: u32,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) {
        while budget > 0
            && let Some(id) = self.kept.pop_up_to(now)
        {
            let Some(pool) = self.pools.get_mut(&id) else {
                continue;
            };
            budget = pool.release_kept(now, budget, vacancy);
            self.kept.set(id, pool.next_due());
            self.to_check.get_mut().insert(id);
        }
    }

    /// Whether any slot may be kept.
    pub(super) fn keeps_any(&self) -> bool {
        self.kept.first().is_some()
    }

    fn check_all(&mut self) {
        self.check_from = Some(PoolId(0));
    }

    /// This session's ranges.
    pub(super) fn owned_by(&self, me: Epoch) -> impl Iterator<Item = RangeId> {
        self.infos
            .matching(range_map::ALL, move |info| info.is_owned_by(me))
            .map(|(id, _)| id)
    }

    /// R1: whether this session owns every range of a pool that is ready for use.
    pub(super) fn assigns_only_from_own(&self, pool: PoolId, me: Epoch) -> bool {
        let Some(ranges) = self.pool(pool) else {
            return true;
        };
        for (index, _) in ranges.usable() {
            match self.infos.get(&RangeId { pool, index }) {
                Some(info) if info.is_owned_by(me) && !info.unconfirmed => {}
                _ => return false,
            }
        }
        true
    }

    /// The ranges that other sessions own, and those that are closed, each in a record of its own.
    pub(super) fn owned_by_others(&self, me: Epoch) -> Vec<RangeRecord> {
        let owned = self.infos.matching(range_map::ALL, |info| {
            info.closed || ![me, Epoch::NONE].contains(&info.owner)
        });
        let record = |(range, info): (RangeId, &RangeInfo)| RangeRecord {
            ranges: range.into(),
            owner: info.owner,
            frontend: info.frontend.clone(),
            closed: info.closed,
            fresh: false,
            replaced: false,
        };
        owned.map(record).collect()
    }

    /// Marks a range as being returned in `batch` and stops assigning from it.
    pub(super) fn start_return(&mut self, range: RangeId, batch: UpdateSeq) {
        if let Some(mut info) = self.infos.get(&range).cloned() {
            info.returning = Some(batch);
            self.infos.insert(range, info);
        }
        if let Some(pool) = self.pool_mut(range.pool) {
            pool.remove(range.index);
        }
    }

    /// Completes a return once the store has applied its batch. If no event for the range has arrived, the response
    /// was lost and a load follows.
    fn finish_return(&mut self, range: RangeId, batch: UpdateSeq) {
        if let Some(mut info) = self.infos.get(&range).cloned()
            && info.returning == Some(batch)
        {
            info.returning = None;
            // A closed range cannot be returned. It keeps its owner until that session has fully expired (R6).
            if !info.closed {
                info.owner = Epoch::NONE;
                info.frontend = None;
            }
            self.infos.insert(range, info);
        }
    }

    /// Drops all ranges at the end of a session, and queues the pools for [`Ranges::add_pool`].
    pub(super) fn reset<'a>(&mut self, pools: impl Iterator<Item = &'a Pool>) {
        *self = Self {
            to_add: pools.map(|pool| pool.id).collect(),
            ..Self::default()
        };
    }

    pub(super) fn pools(&self) -> impl Iterator<Item = (PoolId, &PoolRanges)> {
        self.pools_from(PoolId(0))
    }

    pub(super) fn pools_from(&self, first: PoolId) -> impl Iterator<Item = (PoolId, &PoolRanges)> {
        self.pools
            .range(first..)
            .map(|(id, pool)| (*id, pool.as_ref()))
    }

    /// Completes the requests and returns of a batch that the store has applied.
    pub(super) fn finish_batch(&mut self, now: LocalTime, batch: &SessionBatch) {
        for request in &batch.requests {
            if let Some(pool) = self.pool_mut(request.pool) {
                match request {
                    RangeRequest { index: Some(_), .. } => pool.demand.on_hinted_response(),
                    RangeRequest { is_spare: true, .. } => pool.demand.reserve.on_response(now),
                    _ => pool.demand.on_response(now),
                }
            }
        }
        for range in &batch.returned {
            self.finish_return(*range, batch.sequence);
        }
    }
}

impl RangeInfo {
    fn new(record: &RangeRecord, before: Option<&Self>) -> Self {
        // A pending return stays pending. A load may show the state from before the store applied it, and so may a
        // withdrawn declaration (R4).
        let same_owner = before.filter(|before| before.owner == record.owner);
        Self {
            owner: record.owner,
            frontend: record.frontend.clone(),
            closed: record.closed,
            replaced: record.replaced,
            returning: same_owner.and_then(|before| before.returning),
            unconfirmed: false,
        }
    }

    fn is_owned_by(&self, session: Epoch) -> bool {
        !session.is_none() && self.owner == session && !self.closed && !self.is_returning()
    }

    /// The range was given back, and the store has not answered yet.
    fn is_returning(&self) -> bool {
        self.returning.is_some()
    }
}

//! Who owns which range, and which new leases this session may give from its own (R1).
//!
//! The owner of every range that was ever granted is known. The ranges of the present session are kept by pool, so
//! that a slot is found in constant time. Grants and their end come only from the store's stream.

mod demand;
mod free;
mod named;
mod own;
mod pool;
mod reserve;
mod returns;
mod special_addresses;

pub(super) use own::{SlotCheck, SlotKind, Vacancy};
pub(super) use pool::SearchStart;
pub(super) use special_addresses::SpecialAddresses;

use super::Owner;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::{RangeRecord, RangeRequest};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::{Epoch, FrontendId, PoolId, Prefix, RangeId, UpdateSeq};
use own::OwnedRange;
use pool::PoolRanges;
use reserve::Outlook;
use std::collections::{BTreeMap, BTreeSet};

/// How many slots one call goes through, in ranges that had other owners.
const SCAN_BUDGET: u64 = 8192;

/// The owner of a range, as last read.
struct RangeInfo {
    owner: Epoch,
    frontend: Option<FrontendId>,
    closed: bool,
    fresh: bool,
    replaced: bool,
    /// The batch that gives the range back. No new lease comes from the range.
    returning: Option<UpdateSeq>,
    /// The range is known from before the present load, and the load has not named it yet.
    unconfirmed: bool,
}

/// All ranges.
#[derive(Default)]
pub(super) struct Ranges {
    infos: BTreeMap<RangeId, RangeInfo>,
    pools: BTreeMap<PoolId, PoolRanges>,
    scanning: bool,
    /// Something has happened since the demand for ranges was last checked.
    stirred: bool,
    /// The earliest time at which to look for ranges to give back.
    look_at: LocalTime,
    /// When the next kept slot may go to anybody; `None` if no slot is kept.
    kept_until: Option<ClusterTime>,
    /// Pools of which ranges have changed since [`Outlook`] was computed.
    outdated: BTreeSet<PoolId>,
}

impl Ranges {
    pub(super) fn pool(&self, id: PoolId) -> Option<&PoolRanges> {
        self.pools.get(&id)
    }

    pub(super) fn pool_mut(&mut self, id: PoolId) -> Option<&mut PoolRanges> {
        self.pools.get_mut(&id)
    }

    /// Who owns a range. `me`: this session; `frontend`: this frontend.
    pub(super) fn owner_of(&self, range: RangeId, me: Epoch, frontend: &FrontendId) -> Owner<'_> {
        let Some(info) = self.infos.get(&range) else { return Owner::Nobody };
        if info.is_owned_by(me) {
            return Owner::Me;
        }
        match &info.frontend {
            // The range is being given back. Its next owner may have it before this session has read that.
            _ if info.is_returning() => Owner::Nobody,
            // A closed range, perhaps of an older session of this frontend. Nobody gives new leases from it.
            _ if info.closed => Owner::Closed,
            Some(owner) if owner == frontend && !info.owner.is_none() => Owner::Closed,
            Some(owner) if !info.owner.is_none() => Owner::Partner(owner),
            _ => Owner::Nobody,
        }
    }

    /// Takes a new configuration. `pools`: this frontend's pools, each with its special addresses.
    pub(super) fn configure<'a>(
        &mut self,
        pools: impl Iterator<Item = (&'a Pool, SpecialAddresses)>,
        me: Epoch,
        loaded: bool,
    ) {
        let mut old = std::mem::take(&mut self.pools);
        for (pool, special) in pools {
            let known = old.remove(&pool.id);
            // A pool keeps its ranges if its end or its settings changed, or if it is configured again. But its slots
            // are gone through anew to find which are free and which are kept.
            let is_kept = known.as_ref().is_some_and(|p| p.fits(pool, &special));
            let mut ranges = match known {
                Some(mut ranges) if is_kept => {
                    ranges.demand.reshape(pool);
                    ranges
                }
                Some(ranges) => ranges.reshaped(pool, special),
                None => PoolRanges::new(pool, special),
            };
            let first = RangeId { pool: pool.id, slice: 0 };
            let last = RangeId { pool: pool.id, slice: u64::MAX };
            for (id, info) in self.infos.range(first..=last) {
                if info.is_owned_by(me) {
                    ranges.add(id.slice, info.fresh && is_kept, loaded);
                    ranges.suspend(id.slice, info.unconfirmed);
                    if info.replaced {
                        ranges.replace(id.slice);
                    }
                }
            }
            self.pools.insert(pool.id, ranges);
        }
        if loaded {
            self.outdated.extend(self.pools.keys());
        }
        self.scanning = true;
        self.stirred = true;
    }

    /// Takes the store's word on one range. Returns whether the range is new to this session.
    pub(super) fn take(&mut self, now: LocalTime, record: &RangeRecord, me: Epoch, loaded: bool) -> bool {
        let before = self.infos.get(&record.range);
        // The range is being given back, and stays so. A load may show the state before the store took this, and so
        // may a declaration that was withdrawn (R4).
        let returning = before.filter(|b| b.owner == record.owner).and_then(|b| b.returning);
        let is_own_return = before.is_some_and(RangeInfo::is_returning);
        let info = RangeInfo {
            owner: record.owner,
            frontend: record.frontend.clone(),
            closed: record.closed,
            fresh: record.fresh,
            replaced: record.replaced,
            returning,
            unconfirmed: false,
        };
        let mine = info.is_owned_by(me);
        self.infos.insert(record.range, info);
        self.stirred = true;
        if loaded {
            self.outdated.insert(record.range.pool);
        }
        let Some(pool) = self.pools.get_mut(&record.range.pool) else { return false };
        if !mine {
            pool.drop_slice(record.range.slice);
            if record.owner.is_none() && !is_own_return {
                pool.demand.opened();
            }
            return false;
        }
        let new = pool.add(record.range.slice, record.fresh, loaded);
        pool.suspend(record.range.slice, false);
        if record.replaced {
            pool.replace(record.range.slice);
        }
        if new {
            pool.demand.granted(now);
            self.scanning = true;
        }
        new
    }

    /// Ranges may have been granted or taken back since the stream broke off, and only the load tells which. Until it
    /// names a range, no new lease comes from that range (R1).
    pub(super) fn begin_load(&mut self) {
        self.infos.values_mut().for_each(|info| info.unconfirmed = true);
        for pool in self.pools.values_mut() {
            pool.change_all(|range| range.suspend(true));
            pool.demand.reserve.outlook = Outlook::default();
        }
    }

    /// The load is complete. A range that it did not name is nobody's, unless it is being given back.
    fn drop_unconfirmed(&mut self) {
        let gone = |(range, info): (&RangeId, &RangeInfo)| {
            (info.unconfirmed && !info.is_returning()).then_some(*range)
        };
        let gone: Vec<RangeId> = self.infos.iter().filter_map(gone).collect();
        for range in gone {
            self.infos.remove(&range);
            if let Some(pool) = self.pools.get_mut(&range.pool) {
                pool.drop_slice(range.slice);
            }
        }
    }

    /// All leases are loaded. Ranges that had other owners can be gone through now.
    pub(super) fn loaded(&mut self) {
        self.drop_unconfirmed();
        self.pools.values_mut().for_each(|pool| pool.change_all(OwnedRange::loaded));
        self.scanning = true;
        self.outdated.extend(self.pools.keys());
    }

    /// Recomputes the [`Outlook`] of each pool whose ranges have changed.
    fn look_out(&mut self) {
        for id in std::mem::take(&mut self.outdated) {
            let Some(pool) = self.pools.get_mut(&id) else { continue };
            let (first, last) = (RangeId { pool: id, slice: 0 }, RangeId { pool: id, slice: u64::MAX });
            let owned = self.infos.range(first..=last).filter(|(_, info)| !info.owner.is_none());
            let (mut ranges, mut is_any_closed) = (0, false);
            for (_, info) in owned {
                ranges += 1;
                is_any_closed |= info.closed;
            }
            let left = pool.geometry.last_slice().saturating_add(1).saturating_sub(ranges);
            let ungranted = left.saturating_mul(1 << pool.geometry.range_bits());
            pool.demand.reserve.outlook = Outlook { ungranted, is_any_closed };
        }
    }

    /// Goes on through ranges that had other owners, a limited number of slots at a time. Returns whether there is
    /// more to do.
    pub(super) fn scan(&mut self, vacancy: &dyn Fn(Prefix) -> Vacancy) -> bool {
        if self.scanning {
            let left = self.pools.values_mut().fold(SCAN_BUDGET, |budget, pool| pool.scan(budget, vacancy));
            self.note_kept();
            self.scanning = left == 0;
            self.stirred = true;
        }
        self.scanning
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.scanning
    }

    /// The vacancy of a prefix has changed.
    pub(super) fn set(&mut self, pool: PoolId, prefix: Prefix, before: Vacancy, now: Vacancy) {
        let Some(ranges) = self.pools.get_mut(&pool) else { return };
        if let Some(due) = ranges.set(prefix, (before, now)) {
            self.kept_until = Some(self.kept_until.map_or(due, |known| known.min(due)));
        }
        self.stirred = true;
    }

    fn note_kept(&mut self) {
        self.kept_until = self.pools.values().filter_map(PoolRanges::next_due).min();
    }

    /// Frees up to `budget` kept slots for anybody once their time is over. If none is due, this costs nothing.
    pub(super) fn release_kept(
        &mut self,
        now: ClusterTime,
        budget: u32,
        vacancy: &dyn Fn(Prefix) -> Vacancy,
    ) {
        if self.kept_until.is_none_or(|at| now < at) {
            return;
        }
        self.pools.values_mut().fold(budget, |budget, pool| pool.release_kept(now, budget, vacancy));
        self.note_kept();
        self.stirred = true;
    }

    /// Whether any slot is kept.
    pub(super) fn keeps_any(&self) -> bool {
        self.kept_until.is_some()
    }

    /// The requests for ranges in a batch.
    pub(super) fn requests(&mut self, now: LocalTime, batch: UpdateSeq) -> Vec<RangeRequest> {
        self.stirred = false;
        self.look_out();
        let mut requests = Vec::new();
        for (id, pool) in &mut self.pools {
            let id = *id;
            let named = pool.demand.named.get_mut().take_due(now);
            requests.extend(
                named
                    .into_iter()
                    .map(|slice| RangeRequest { slice: Some(slice), ..RangeRequest::new(id, 1) }),
            );
            let stock = pool.stock();
            if let Some(ranges) = pool.demand.due(now, stock) {
                pool.demand.asked(batch);
                requests.push(RangeRequest::new(id, ranges));
            } else if let Some(ranges) = pool.demand.due_for_reserve(now, stock) {
                pool.demand.reserve.asked();
                requests.push(RangeRequest { is_spare: true, ..RangeRequest::new(id, ranges) });
            }
        }
        requests
    }

    /// Whether any pool wants ranges now. Checks the pools only when something happened or a waiting time is over.
    pub(super) fn wants(&mut self, now: LocalTime) -> bool {
        if !self.stirred && self.next_retry().is_none_or(|at| now < at) {
            return false;
        }
        self.look_out();
        let wants = self.pools.values().any(|pool| pool.wants_ranges(now));
        self.stirred = wants;
        wants
    }

    /// When a pool that wants ranges may ask the store again.
    pub(super) fn next_retry(&self) -> Option<LocalTime> {
        let low = |p: &&PoolRanges| p.demand.not_before().is_some_and(|at| p.wants_ranges(at));
        self.pools.values().filter(low).filter_map(|p| p.demand.not_before()).min()
    }

    /// All ranges of this session, to be given back.
    pub(super) fn mine(&self, me: Epoch) -> Vec<RangeId> {
        self.infos.iter().filter(|(_, info)| info.is_owned_by(me)).map(|(id, _)| *id).collect()
    }

    /// The ranges that other sessions own, and those that are closed.
    pub(super) fn of_others(&self, me: Epoch) -> Vec<RangeRecord> {
        let owned =
            self.infos.iter().filter(|(_, info)| info.closed || ![me, Epoch::NONE].contains(&info.owner));
        let record = |(range, info): (&RangeId, &RangeInfo)| RangeRecord {
            range: *range,
            owner: info.owner,
            frontend: info.frontend.clone(),
            closed: info.closed,
            fresh: false,
            replaced: false,
        };
        owned.map(record).collect()
    }

    /// Whether this session has any range.
    fn has_any(&self, me: Epoch) -> bool {
        self.infos.values().any(|info| info.is_owned_by(me))
    }

    /// The range is given back with this batch. No new lease comes from it.
    fn begin_return(&mut self, range: RangeId, batch: UpdateSeq) {
        if let Some(info) = self.infos.get_mut(&range) {
            info.returning = Some(batch);
        }
        if let Some(pool) = self.pools.get_mut(&range.pool) {
            pool.drop_slice(range.slice);
        }
    }

    /// The store has taken the batch that gives the range back. If the answer said nothing of the range, the answer
    /// was lost, and a load follows.
    pub(super) fn return_answered(&mut self, range: RangeId, batch: UpdateSeq) {
        if let Some(info) = self.infos.get_mut(&range)
            && info.returning == Some(batch)
        {
            info.returning = None;
            // A closed range is not given back. It stays its owner's until that session is dead for certain (R6).
            if !info.closed {
                (info.owner, info.frontend) = (Epoch::NONE, None);
            }
        }
    }

    /// The session is over: forgets all ranges.
    pub(super) fn forget<'a>(&mut self, pools: impl Iterator<Item = (&'a Pool, SpecialAddresses)>) {
        *self = Self::default();
        self.configure(pools, Epoch::NONE, false);
    }

    /// Pools by id, to be changed.
    fn pools_mut(&mut self) -> impl Iterator<Item = (PoolId, &mut PoolRanges)> {
        self.pools.iter_mut().map(|(id, pool)| (*id, pool))
    }

    /// Pools by id.
    pub(super) fn pools(&self) -> impl Iterator<Item = (PoolId, &PoolRanges)> {
        self.pools.iter().map(|(id, pool)| (*id, pool))
    }
}

impl RangeInfo {
    fn is_owned_by(&self, session: Epoch) -> bool {
        !session.is_none() && self.owner == session && !self.closed && !self.is_returning()
    }

    /// The range was given back, and the store has not answered yet.
    fn is_returning(&self) -> bool {
        self.returning.is_some()
    }
}

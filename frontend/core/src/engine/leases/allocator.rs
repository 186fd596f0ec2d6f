//! Chooses the address or prefix for a new lease: the hint, the IA's previous lease, or the allocator's pick.
//!
//! Slots kept for another client (affinity) come last. With a length hint, each length is exhausted before the next
//! (PD-04). The search stops at an empty pool that may soon get a range, because operators list pools in order of
//! preference. It changes no lease, and finds only those that this session may assign now (R1, R2, R4, R6).

use super::api::{IaRef, LeaseRequest, NoLease, Owner};
use super::effects::ReplyEffects;
use super::journal::WorkingRanges;
use super::limits::new_lease_exceeds_limits;
use super::ranges::{SearchStart, SlotCheck, SlotKind, Vacancy};
use super::session::Session;
use super::table::LeaseTable;
use leasehold_model::pool::Pool;
use leasehold_proto::lifetimes::Promise;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{IaKind, PoolId, Prefix};
use smallvec::SmallVec;
use std::cell::RefCell;

/// An address or prefix for a new lease, and the lifetimes that may be promised.
pub(super) struct NewLease {
    pub(super) pool: PoolId,
    pub(super) prefix: Prefix,
    pub(super) promise: Promise,
}

/// The inputs of one search.
#[derive(Clone, Copy)]
struct Search<'a> {
    now: LocalTime,
    ia: IaRef<'a>,
    wanted: &'a LeaseRequest<'a>,
}

impl Search<'_> {
    /// Whether the message is already waiting for a range, in which case it gets no other lease of this kind.
    fn is_awaiting_range(self, effects: &ReplyEffects) -> bool {
        self.wanted.may_wait && effects.awaits_range(self.ia.kind)
    }
}

/// Searches the lease table on behalf of one message.
pub(super) struct Allocator<'a> {
    pub(super) session: &'a Session,
    pub(super) table: &'a LeaseTable,
    pub(super) working_ranges: &'a RefCell<WorkingRanges>,
    /// The reservations in usable ranges are known (R10).
    pub(super) knows_reservations: bool,
    /// The store may grant more ranges when the handover is complete (R11).
    pub(super) is_handing_over: bool,
}

impl Allocator<'_> {
    /// R1, R2, R4, R6: finds a new lease that this session may assign now.
    pub(super) fn new_lease(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
        effects: &mut ReplyEffects,
    ) -> Result<NewLease, NoLease> {
        if !wanted
            .pools
            .iter()
            .any(|id| self.matching_pool(ia, *id).is_some())
        {
            return Err(NoLease::NoPool);
        }
        if new_lease_exceeds_limits(self.table.network(), self.table.records(), ia, wanted) {
            return Err(NoLease::TooMany);
        }

        let search = Search { now, ia, wanted };
        if !self.session.may_assign()
            || !self.knows_reservations
            || search.is_awaiting_range(effects)
        {
            return Err(NoLease::Unavailable);
        }
        // A fetch finds a client's leases, but not those of its line.
        if ia.line.is_some() && !self.session.is_loaded() {
            return Err(NoLease::Unavailable);
        }

        let found = self
            .try_hint(search, effects)
            .or_else(|| self.try_pools(search, effects));

        if let Some(new) = found {
            return Ok(new);
        }

        if self.is_handing_over
            || wanted
                .pools
                .iter()
                .any(|id| self.is_grant_pending(search, *id))
        {
            effects.set_grant_pending();
        }
        Err(self.failure_reason(search))
    }

    /// The pool with this id, if it matches the IA's kind and link.
    fn matching_pool(&self, ia: IaRef<'_>, id: PoolId) -> Option<&Pool> {
        self.table
            .network()
            .pool(id)
            .filter(|pool| pool.kind == ia.kind && pool.link == ia.link)
    }

    /// The pool with this id and what it can promise now, if anything. Pools are checked lazily because a link may
    /// have hundreds.
    fn usable_pool(
        &self,
        Search { now, ia, wanted }: Search<'_>,
        id: PoolId,
    ) -> Option<(&Pool, Promise)> {
        let pool = self.matching_pool(ia, id)?;
        // A new lease has no acknowledged time, so it gets at most MCLT, and only before the autonomy deadline.
        let promise =
            self.session
                .bounded_promise(now, pool, ClusterTime::ZERO, wanted.lifetimes)?;
        Some((pool, promise))
    }

    /// Distinguishes exhausted pools from a temporary shortage.
    fn failure_reason(&self, search: Search<'_>) -> NoLease {
        let pools = search.wanted.pools;
        let can_promise = pools
            .iter()
            .any(|id| self.usable_pool(search, *id).is_some());
        if can_promise && pools.iter().all(|id| self.is_exhausted(search.ia, *id)) {
            NoLease::Exhausted
        } else {
            NoLease::Unavailable
        }
    }

    /// Whether the store has reported a pool as exhausted. Also true if the pool does not match the IA.
    fn is_exhausted(&self, ia: IaRef<'_>, id: PoolId) -> bool {
        self.matching_pool(ia, id).is_none_or(|pool| {
            self.table
                .ranges()
                .pool(pool.id)
                .is_some_and(|ranges| ranges.demand.is_exhausted())
        })
    }

    /// The hinted lease, unless it is kept for another client.
    fn try_hint(&self, search: Search<'_>, effects: &mut ReplyEffects) -> Option<NewLease> {
        let hint = search.wanted.hint?;
        let Some(new) = self.try_prefix(search, search.wanted.pools, hint) else {
            self.request_range_of(search, hint, effects);
            return None;
        };

        let vacancy = self.table.records().vacancy(new.prefix);
        let is_kept = self
            .table
            .network()
            .pool(new.pool)
            .is_some_and(|pool| self.has_affinity(search.now, pool, vacancy));
        let may_take = !is_kept
            || search.wanted.is_returning
            || self.table.records().has_record_of(search.ia, new.prefix);
        may_take.then_some(new)
    }

    /// Requests the unowned range that contains a free hinted address, so that clients of a replaced server keep
    /// their addresses.
    fn request_range_of(&self, search: Search<'_>, hint: Prefix, effects: &mut ReplyEffects) {
        let pool = self
            .table
            .network()
            .pool_of(hint)
            .filter(|pool| search.wanted.pools.contains(&pool.id));
        let Some((pool, range)) = pool.and_then(|pool| Some((pool, pool.range_of(hint)?))) else {
            return;
        };

        if search.wanted.may_wait
            && self.table.records().is_free(hint)
            && self.table.owner_of(self.session, hint) == Owner::Nobody
            && self.usable_pool(search, pool.id).is_some()
            && self.may_be_granted(search.now, pool.id)
            && self
                .table
                .ranges()
                .pool_in_demand(pool.id)
                .is_some_and(|ranges| ranges.demand.request_hinted(search.now, range.index))
        {
            effects.await_range(search.ia.kind, pool.id);
        }
    }

    /// Searches the pools in order, one prefix length at a time if the client asked for a length.
    fn try_pools(&self, search: Search<'_>, effects: &mut ReplyEffects) -> Option<NewLease> {
        let length = |id: &PoolId| {
            self.table
                .network()
                .pool(*id)
                .map(|pool| pool.geometry.length_bits())
        };
        let same_group =
            |a: &PoolId, b: &PoolId| !search.wanted.by_length || length(a) == length(b);

        for pools in search.wanted.pools.chunk_by(same_group) {
            if search.is_awaiting_range(effects) {
                return None;
            }
            let found = self
                .try_previous(search, pools)
                .or_else(|| self.allocate(search, pools, effects));
            if found.is_some() {
                return found;
            }
        }
        None
    }

    /// The IA's previous lease, if it is free.
    fn try_previous(&self, search: Search<'_>, pools: &[PoolId]) -> Option<NewLease> {
        self.table
            .records()
            .free(search.ia)
            .find_map(|record| self.try_prefix(search, pools, record.prefix()))
    }

    /// A lease on exactly this prefix, if this session may assign it.
    fn try_prefix(&self, search: Search<'_>, pools: &[PoolId], prefix: Prefix) -> Option<NewLease> {
        let pool = self
            .table
            .network()
            .pool_of(prefix)
            .filter(|pool| pools.contains(&pool.id))?;
        let (pool, promise) = self.usable_pool(search, pool.id)?;
        let ranges = self.table.ranges().pool(pool.id)?;

        // Another session may be assigning from any range that is not ours (R1).
        let is_ours = ranges.may_create(prefix) || is_off(Mechanism::ExclusiveRanges);
        let is_free =
            self.table.records().is_free(prefix) && !search.wanted.offered.contains(&prefix);
        if !is_ours || !is_free {
            return None;
        }

        ranges.record_offer(search.now, prefix);
        Some(NewLease {
            pool: pool.id,
            prefix,
            promise,
        })
    }

    /// Allocates a slot, preferring those without affinity. Records demand for more ranges if there is none.
    fn allocate(
        &self,
        search: Search<'_>,
        pools: &[PoolId],
        effects: &mut ReplyEffects,
    ) -> Option<NewLease> {
        let start = self.search_start(search);

        let mut tried: SmallVec<(&Pool, Promise), 8> = SmallVec::new();
        for (pool, promise) in pools.iter().filter_map(|id| self.usable_pool(search, *id)) {
            if let Some(new) = self.pick(search, SlotKind::Common, start, pool, promise) {
                return Some(new);
            }

            // Operators list pools in order of preference, so wait for this one instead of trying the next.
            if search.wanted.may_wait && self.may_be_granted(search.now, pool.id) {
                effects.await_range(search.ia.kind, pool.id);
                if let Some(ranges) = self.table.ranges().pool_in_demand(pool.id) {
                    ranges.demand.missed(search.now);
                    // Request more even if slots kept for other clients remain.
                    ranges.demand.starved();
                }
                return None;
            }

            // The partner may have a reserve in this pool.
            if !self.session.is_connected()
                && self
                    .table
                    .ranges()
                    .pool(pool.id)
                    .is_some_and(|ranges| !ranges.demand.is_exhausted())
            {
                effects.skip_pool();
            }
            tried.push((pool, promise));
        }

        let kept = tried
            .iter()
            .find_map(|&(pool, promise)| self.pick(search, SlotKind::Kept, start, pool, promise));
        if kept.is_none() {
            for ranges in tried
                .iter()
                .filter_map(|(pool, _)| self.table.ranges().pool_in_demand(pool.id))
            {
                ranges.demand.missed(search.now);
            }
        }
        kept
    }

    /// Where the search for a slot starts.
    fn search_start(&self, search: Search<'_>) -> SearchStart {
        let Search { ia, wanted, .. } = search;
        let records = self.table.records();
        let relay = match wanted.relay {
            Some(relay) if ia.kind == IaKind::Pd => Some(records.key().relay(relay)),
            _ => None,
        };

        // Each declined address moves the start of the search.
        let leases = if ia.kind == IaKind::Na {
            records.counts_of_client(ia)
        } else {
            None
        };
        let declines = leases.map_or(0, |leases| leases.total_declined());

        SearchStart {
            client: records.search_start(ia, declines),
            relay,
            has_declined: declines > 0,
            preferred: None,
        }
    }

    /// Whether a range of this pool may be granted soon. A pool that has yet to be added is about to request some.
    fn may_be_granted(&self, now: LocalTime, pool: PoolId) -> bool {
        self.session.is_connected()
            && self.session.is_in_service()
            && self
                .table
                .ranges()
                .pool(pool)
                .is_none_or(|ranges| ranges.demand.may_be_granted(now))
    }

    /// Whether a lease from this pool depends only on the store's response to a request for ranges.
    fn is_grant_pending(&self, search: Search<'_>, pool: PoolId) -> bool {
        self.usable_pool(search, pool).is_some()
            && self.may_be_granted(search.now, pool)
            && self
                .table
                .ranges()
                .pool(pool)
                .is_none_or(|ranges| ranges.demand.is_grant_pending())
    }

    /// Picks a slot of this kind from a pool's ranges.
    fn pick(
        &self,
        search: Search<'_>,
        kind: SlotKind,
        start: SearchStart,
        pool: &Pool,
        promise: Promise,
    ) -> Option<NewLease> {
        let vacancy = |prefix| match self.table.records().vacancy(prefix) {
            _ if start.has_declined && self.table.records().is_refused_by(search.ia, prefix) => {
                Vacancy::Taken
            }
            _ if search.wanted.offered.contains(&prefix) => Vacancy::Taken,
            vacancy => vacancy,
        };
        let check = SlotCheck {
            vacancy: &vacancy,
            is_kept: &|vacancy| self.has_affinity(search.now, pool, vacancy),
        };

        let ranges = self.table.ranges().pool(pool.id)?;
        let preferred = self.working_ranges.borrow().preferred(pool.id);
        let prefix = ranges.pick(search.now, kind, SearchStart { preferred, ..start }, &check);
        if prefix.is_none() && (kind == SlotKind::Kept || ranges.next_due().is_none()) {
            self.table
                .ranges()
                .pool_in_demand(pool.id)?
                .demand
                .starved();
        }

        Some(NewLease {
            pool: pool.id,
            prefix: prefix?,
            promise,
        })
    }

    /// Whether a free lease of a pool is still kept for its last client.
    pub(super) fn has_affinity(&self, now: LocalTime, pool: &Pool, vacancy: Vacancy) -> bool {
        let until = vacancy.kept_until(pool.affinity);
        until.is_some_and(|until| {
            self.session
                .cluster_time_at_most(now)
                .is_some_and(|now| now < until)
        })
    }
}

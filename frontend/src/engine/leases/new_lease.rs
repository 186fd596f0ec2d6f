//! Finds the address or prefix for a new lease: the hint, what the IA had last, or one that the pool's allocator
//! picks.
//!
//! Owns the order of the search. Slots that are kept for another client (affinity) come last. If the client asked for a
//! length, each length is searched to the end before the next one (PD-04). The search ends at a pool that has nothing
//! now but may get a range soon, because operators list the pools in order of preference. Changes nothing. Keeps R1,
//! R2, R4 and R6: it finds only leases that this session may give now.

use super::ranges::{SearchStart, SlotCheck, SlotKind, Vacancy};
use super::{IaRef, Leases, NoLease, Owner, Wanted};
use leasehold_proto::lifetimes::Promise;
use leasehold_proto::pool::Pool;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::{IaKind, PoolId, Prefix};
use smallvec::SmallVec;

/// An address or prefix for a new lease, and the lifetimes that may be promised.
pub(super) struct NewLease {
    pub(super) pool: PoolId,
    pub(super) prefix: Prefix,
    pub(super) promise: Promise,
}

/// The IA that needs a lease, and what it wants.
#[derive(Clone, Copy)]
struct Ask<'a> {
    now: LocalTime,
    ia: IaRef<'a>,
    wanted: &'a Wanted<'a>,
}

impl Leases {
    /// R1, R2, R4, R6: finds a new lease that this session may give now.
    pub(super) fn new_lease(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        wanted: &Wanted<'_>,
    ) -> Result<NewLease, NoLease> {
        if !wanted.pools.iter().any(|id| self.fitting(ia, *id).is_some()) {
            return Err(NoLease::NoPool);
        }
        if self.has_no_room(ia, wanted) {
            return Err(NoLease::TooMany);
        }
        let ask = Ask { now, ia, wanted };
        if !self.session.may_give() || !self.knows_reservations() || self.awaits(ask) {
            return Err(NoLease::NotNow);
        }
        let found = self.hinted(ask).or_else(|| {
            let length = |id: &PoolId| self.network.pool(*id).map(|pool| pool.geometry.length_bits());
            let is_near = |a: &PoolId, b: &PoolId| !wanted.by_length || length(a) == length(b);
            let mut groups = wanted.pools.chunk_by(is_near);
            groups.find_map(|pools| {
                if self.awaits(ask) {
                    None
                } else {
                    self.last_held(ask, pools).or_else(|| self.picked(ask, pools))
                }
            })
        });
        found.ok_or_else(|| self.why_none(ask))
    }

    /// The pool with this id, if it is of the IA's kind and on its link.
    fn fitting(&self, ia: IaRef<'_>, id: PoolId) -> Option<&Pool> {
        self.network.pool(id).filter(|pool| pool.kind == ia.kind && pool.link == ia.link)
    }

    /// The pool with this id, if it can promise a lease now, together with the promise. Each pool is checked only when
    /// it is tried, since a link may have hundreds.
    fn usable(&self, Ask { now, ia, wanted }: Ask<'_>, id: PoolId) -> Option<(&Pool, Promise)> {
        let pool = self.fitting(ia, id)?;
        // A new lease has no acknowledged time. So only MCLT can be promised, and only before the deadline.
        let promise = self.bounded(now, pool, ClusterTime::ZERO, wanted.lifetimes)?;
        Some((pool, promise))
    }

    /// Why no lease was found: the store has said that all pools are used up, or there may be one soon.
    fn why_none(&self, ask: Ask<'_>) -> NoLease {
        let is_usable = |id: &PoolId| self.usable(ask, *id).is_some();
        let is_dry = |id: &PoolId| {
            self.fitting(ask.ia, *id)
                .is_none_or(|pool| self.ranges.pool(pool.id).is_some_and(|ranges| ranges.demand.is_dry()))
        };
        let pools = ask.wanted.pools;
        if pools.iter().any(is_usable) && pools.iter().all(is_dry) { NoLease::Dry } else { NoLease::NotNow }
    }

    /// The hinted lease, unless it is kept for another client.
    fn hinted(&self, ask: Ask<'_>) -> Option<NewLease> {
        let hint = ask.wanted.hint?;
        let Some(new) = self.if_free(ask, ask.wanted.pools, hint) else {
            self.ask_for_range_of(ask, hint);
            return None;
        };
        let vacancy = self.records.vacancy(new.prefix);
        let is_kept = self.network.pool(new.pool).is_some_and(|pool| self.is_kept_on(ask.now, pool, vacancy));
        let is_own = || self.records.find(new.prefix).is_some_and(|at| self.records.belongs(at, ask.ia));
        (!is_kept || is_own()).then_some(new)
    }

    /// If a client names a free address whose range has no owner, asks the store for exactly this range. So clients of
    /// a service that was replaced keep their addresses.
    fn ask_for_range_of(&self, ask: Ask<'_>, hint: Prefix) {
        let pool = self.network.pool_of(hint).filter(|pool| ask.wanted.pools.contains(&pool.id));
        let Some((pool, range)) = pool.and_then(|pool| Some((pool, pool.range_of(hint)?))) else { return };
        if ask.wanted.may_wait
            && self.records.is_free(hint)
            && self.owner_of(hint) == Owner::Nobody
            && self.usable(ask, pool.id).is_some()
            && self.may_be_granted(ask.now, pool.id)
            && self.ranges.pool(pool.id).is_some_and(|ranges| ranges.demand.name(ask.now, range.slice))
        {
            self.await_range(ask, pool.id);
        }
    }

    /// The lease that the IA had last, if it is free.
    fn last_held(&self, ask: Ask<'_>, pools: &[PoolId]) -> Option<NewLease> {
        let mut had = self.records.free(ask.ia).map(|record| record.prefix());
        had.find_map(|prefix| self.if_free(ask, pools, prefix))
    }

    /// Exactly this lease, if this session may give it.
    fn if_free(&self, ask: Ask<'_>, pools: &[PoolId], prefix: Prefix) -> Option<NewLease> {
        let pool = self.network.pool_of(prefix).filter(|pool| pools.contains(&pool.id))?;
        let (pool, promise) = self.usable(ask, pool.id)?;
        let ranges = self.ranges.pool(pool.id)?;
        let is_ours = ranges.may_create(prefix) || is_off(Mechanism::ExclusiveRanges);
        let is_free = self.records.is_free(prefix) && !ask.wanted.offered.contains(&prefix);
        if !is_ours || !is_free {
            return None;
        }
        ranges.found(ask.now, prefix);
        Some(NewLease { pool: pool.id, prefix, promise })
    }

    /// Lets the allocators pick a lease. Slots that may go to anybody come first. If there is none, notes the demand
    /// for more ranges.
    fn picked(&self, ask: Ask<'_>, pools: &[PoolId]) -> Option<NewLease> {
        let Ask { ia, wanted, .. } = ask;
        let relay =
            wanted.relay.filter(|_| ia.kind == IaKind::Pd).map(|relay| self.records.key().relay(relay));
        let leases = if ia.kind == IaKind::Na { self.records.counts_of_client(ia) } else { None };
        // Each address that was found in use lets the search begin at another place.
        let found_taken = leases.map_or(0, |leases| leases.found_taken());
        let client = self.records.search_start(ia, found_taken);
        let start = SearchStart { client, relay, elsewhere: found_taken > 0 };
        let mut tried: SmallVec<[(&Pool, Promise); 8]> = SmallVec::new();
        for (pool, promise) in pools.iter().filter_map(|id| self.usable(ask, *id)) {
            if let Some(new) = self.pick(ask, SlotKind::Common, start, (pool, promise)) {
                return Some(new);
            }
            if wanted.may_wait && self.may_be_granted(ask.now, pool.id) {
                self.await_range(ask, pool.id);
                if let Some(ranges) = self.ranges.pool(pool.id) {
                    ranges.demand.missed(ask.now);
                    // Slots that are kept for other clients may be left. They do not count here.
                    ranges.demand.starved();
                }
                return None;
            }
            if !self.is_connected() && self.ranges.pool(pool.id).is_some_and(|ranges| !ranges.demand.is_dry())
            {
                self.passed_pool.set(true);
            }
            tried.push((pool, promise));
        }
        let kept = tried.iter().find_map(|pool| self.pick(ask, SlotKind::Kept, start, *pool));
        if kept.is_none() {
            for ranges in tried.iter().filter_map(|(pool, _)| self.ranges.pool(pool.id)) {
                ranges.demand.missed(ask.now);
            }
        }
        kept
    }

    /// Whether a search since [`Leases::reply_begin`] has passed over a pool of which the partner may have a reserve.
    #[must_use]
    pub fn has_passed_pool(&self) -> bool {
        self.passed_pool.get()
    }

    /// Whether a range of this pool may be granted soon.
    fn may_be_granted(&self, now: LocalTime, pool: PoolId) -> bool {
        self.is_connected()
            && self.session.is_in_service()
            && self.ranges.pool(pool).is_some_and(|ranges| ranges.demand.may_be_granted(now))
    }

    fn await_range(&self, Ask { ia, .. }: Ask<'_>, pool: PoolId) {
        let mut awaited = self.awaited.get();
        awaited[usize::from(ia.kind == IaKind::Pd)] = Some(pool);
        self.awaited.set(awaited);
    }

    /// Whether the message already waits for a range. Until that comes, it gets no other lease of this kind.
    fn awaits(&self, Ask { ia, wanted, .. }: Ask<'_>) -> bool {
        wanted.may_wait && self.awaited.get()[usize::from(ia.kind == IaKind::Pd)].is_some()
    }

    fn pick(
        &self,
        ask: Ask<'_>,
        kind: SlotKind,
        start: SearchStart,
        (pool, promise): (&Pool, Promise),
    ) -> Option<NewLease> {
        let vacancy = |prefix| match self.records.vacancy(prefix) {
            _ if start.elsewhere && self.records.is_refused_by(ask.ia, prefix) => Vacancy::Taken,
            _ if ask.wanted.offered.contains(&prefix) => Vacancy::Taken,
            vacancy => vacancy,
        };
        let check =
            SlotCheck { vacancy: &vacancy, is_kept: &|vacancy| self.is_kept_on(ask.now, pool, vacancy) };
        let ranges = self.ranges.pool(pool.id)?;
        let prefix = ranges.pick(ask.now, kind, start, &check);
        if prefix.is_none() && (kind == SlotKind::Kept || ranges.next_due().is_none()) {
            ranges.demand.starved();
        }
        Some(NewLease { pool: pool.id, prefix: prefix?, promise })
    }

    /// Whether a free lease of a pool is still kept for its last client.
    fn is_kept_on(&self, now: LocalTime, pool: &Pool, vacancy: Vacancy) -> bool {
        let until = vacancy.kept_until(pool.affinity);
        until.is_some_and(|until| self.cluster_time_at_most(now).is_some_and(|now| now < until))
    }

    /// Frees kept slots for anybody once their time is over. If none is due, this costs next to nothing.
    pub(super) fn release_kept(&mut self, now: LocalTime, budget: u32) {
        if !self.ranges.keeps_any() {
            return;
        }
        let Some(now) = self.cluster_time_at_most(now) else { return };
        let records = &self.records;
        self.ranges.release_kept(now, budget, &|prefix| records.vacancy(prefix));
    }
}

//! Giving and extending leases: where R1, R3, R4 and R5 meet. Every change is recorded and queued for the
//! store before the caller can tell the client anything.

use super::new_lease::NewLease;
use super::ranges::Vacancy;
use super::records::{NewHolding, Record};
use super::{Given, IaRef, Leases, NoLease, Wanted};
use leasehold_proto::lease::{LeaseExtra, LeaseState, UpdateKind};
use leasehold_proto::lifetimes::{Desired, LifetimeWish, Promise, promise};
use leasehold_proto::pool::{Pool, Timers};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::v1::NameState;
use leasehold_proto::words::{BindingKey, Duid, PoolId, Prefix};

impl Leases {
    /// What [`Leases::create`] would give; records nothing (SV-303). Its lifetimes obey R3 as well (FO-411). If the
    /// hint is an Active lease of the IA in one of the pools, it is offered as [`Leases::extend`] would extend it.
    ///
    /// # Errors
    /// As [`Leases::create`].
    pub fn offer(&self, now: LocalTime, ia: IaRef<'_>, wanted: &Wanted<'_>) -> Result<Given, NoLease> {
        let extension = |prefix| self.extension(now, ia, prefix, wanted.lifetimes);
        let held = wanted.hint.and_then(|prefix| Some((prefix, extension(prefix)?)));
        if let Some((prefix, (_, pool, promise))) = held
            && wanted.pools.contains(&pool)
        {
            return Ok(given(prefix, &promise));
        }
        self.new_lease(now, ia, wanted).map(|new| given(new.prefix, &new.promise))
    }

    /// Gives an IA a new lease (R1). It tries, in this order:
    ///
    /// 1. the hint, if it is free and in an own range of one of the pools;
    /// 2. a lease that the IA had last, if it is free;
    /// 3. a lease that the pool's allocator finds.
    ///
    /// Pools are tried in order. A lease that is kept for another client is given only when the pools have nothing
    /// else here.
    ///
    /// # Errors
    /// Why there is none. Only [`NoLease::Dry`] and [`NoLease::TooMany`] may be told to the client.
    pub fn create(&mut self, now: LocalTime, ia: IaRef<'_>, wanted: &Wanted<'_>) -> Result<Given, NoLease> {
        let NewLease { pool, prefix, promise } = self.new_lease(now, ia, wanted)?;
        let binding = self.binding_key(ia).ok_or(NoLease::NotNow)?;
        let contact = self.cluster_time_at_most(now).ok_or(NoLease::NotNow)?;
        let before = self.records.vacancy(prefix);
        let known = self.records.find(prefix);
        if let Some(at) = known {
            self.withdraw(at);
        }
        let new = NewHolding { pool, promise: &promise, contact, extra: wanted.extra.cloned() };
        let at = self.records.give(known, prefix, &binding, new);
        self.ranges.set(pool, prefix, before, Vacancy::Taken);
        if let Some(ranges) = self.ranges.pool_mut(pool) {
            ranges.demand.created(now);
        }
        let mut is_waiting = false;
        if let Some(pool) = self.network.pool(pool) {
            self.time.autonomy_used(pool);
            is_waiting = pool.commit_wait_ms > 0;
        }
        self.make_dirty(at, UpdateKind::Promise, promise.ack_until, wanted.extra.is_some());
        if is_waiting {
            self.note_commit_wait(pool, at);
        }
        Ok(given(prefix, &promise))
    }

    /// What [`Leases::extend`] would give; records nothing.
    #[must_use]
    pub fn offer_extension(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeWish,
    ) -> Option<Given> {
        self.extension(now, ia, prefix, lifetimes).map(|(_, _, promise)| given(prefix, &promise))
    }

    /// Extends an Active lease for the client that holds it, whoever owns its range (R3, R4, R5). `extra` replaces the
    /// rare fields if it is given and different.
    ///
    /// `None` if the lease is not an Active lease of that IA, if its pool is not this frontend's, if it was created
    /// after this session was superseded (R2), or if no time may be promised now.
    pub fn extend(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeWish,
        extra: Option<LeaseExtra>,
    ) -> Option<Given> {
        let (at, pool, promise) = self.extension(now, ia, prefix, lifetimes)?;
        let contact = self.cluster_time_at_most(now)?;
        let pool_id = pool;
        let pool = self.network.pool(pool)?;
        let is_waiting = pool.commit_wait_ms > 0;
        if self.time.lead(now, pool) > Lifetime::ZERO {
            self.time.autonomy_used(pool);
        }
        let record = self.records.get_mut(at)?;
        record.extend(&promise, contact);
        let with_extra = extra.is_some() && record.extra() != extra.as_ref();
        if with_extra {
            self.records.set_extra(at, extra);
        }
        self.make_dirty(at, UpdateKind::Promise, promise.ack_until, with_extra);
        if is_waiting {
            self.note_commit_wait(pool_id, at);
        }
        Some(given(prefix, &promise))
    }

    /// What is left of a lease that was extended a short while ago, by its pool's `cache_threshold`. It promises nothing
    /// new, and so nothing is recorded. `None`: the lease is to be extended.
    #[must_use]
    pub fn cached(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeWish,
        extra: Option<&LeaseExtra>,
    ) -> Option<Given> {
        let (at, pool, promise) = self.extension(now, ia, prefix, lifetimes)?;
        let is_same = |record: &&Record| record.is_told() && (extra.is_none() || record.extra() == extra);
        // The store acknowledges a promise beyond its end. It must hear of an imported lease, which has had none.
        let known = self.records.get(at).filter(is_same)?.known();
        let until = Some(known.valid_until).filter(|until| *until < known.acked_until)?;
        let valid = Lifetime::from_span_floor(until.saturating_since(self.cluster_time_at_most(now)?));
        let whole = promise.valid.finite_secs()?;
        let age = whole.checked_sub(valid.finite_secs()?)?;
        let is_young =
            u64::from(age) * 1000 < u64::from(whole) * u64::from(self.network.pool(pool)?.cache_permille);
        // T1 is a part of what is left. So a client would renew ever faster if that came near 0.
        let wanted = promise.preferred.finite_secs()?;
        let preferred = wanted.checked_sub(age).filter(|secs| is_young && *secs > wanted / 4)?;
        Some(Given { prefix, preferred: Lifetime::from_wire(preferred), valid, timers: promise.timers })
    }

    /// The remaining lifetimes of an Active lease that is not extended (SV-210).
    ///
    /// `None` if the lease is not that IA's, if no time remains, or if cluster time is not known now. Also `None` if
    /// another session answers for this one or soon will, since that one can extend the lease: a client that is told
    /// the remaining time does not ask again before it is over.
    #[must_use]
    pub fn remaining(&self, now: LocalTime, ia: IaRef<'_>, prefix: Prefix) -> Option<Given> {
        if !self.may_extend(now) {
            return None;
        }
        let at = self.records.find(prefix).filter(|at| self.records.belongs(*at, ia))?;
        let record =
            self.records.get(at).filter(|r| r.state() == LeaseState::Active && self.is_waited_for(r))?;
        let now_at_most = self.cluster_time_at_most(now)?;
        let known = record.known();
        let left = Lifetime::from_span_floor(known.valid_until.saturating_since(now_at_most));
        if left == Lifetime::ZERO {
            return None;
        }
        let preferred = match (known.preferred.finite_secs(), known.valid.finite_secs(), left.finite_secs()) {
            (Some(preferred), Some(valid), Some(left)) => {
                Lifetime::from_wire(preferred.saturating_sub(valid.saturating_sub(left)))
            }
            _ => known.preferred,
        };
        Some(Given { prefix, preferred: preferred.min(left), valid: left, timers: Timers::default() })
    }

    /// Changes the name of a lease that was promised a moment ago.
    pub(in crate::engine) fn rename(&mut self, prefix: Prefix, name: &NameState) {
        let renamed = |extra: Option<&LeaseExtra>| Some(LeaseExtra::with_name(extra, name));
        if let Some(promise) = self.untold_fixed_promise(prefix) {
            promise.extra = renamed(promise.extra.as_ref());
        } else if let Some(at) = self.records.find(prefix) {
            self.records.set_extra(at, renamed(self.records.get(at).and_then(Record::extra)));
            self.make_dirty(at, UpdateKind::Promise, ClusterTime::ZERO, true);
        }
    }

    /// The key of an IA's binding. If the DUID is known already, its octets are shared.
    pub(super) fn binding_key(&self, ia: IaRef<'_>) -> Option<BindingKey> {
        let duid = self.records.shared_duid(ia).or_else(|| Duid::new(ia.duid).ok())?;
        Some(BindingKey { link: ia.link, duid, kind: ia.kind, iaid: ia.iaid })
    }

    /// R3, R4 and R5: what may be promised when a known lease is extended.
    fn extension(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeWish,
    ) -> Option<(u32, PoolId, Promise)> {
        if !self.may_extend(now) || self.is_reserved(prefix) {
            return None;
        }
        let at = self.records.find(prefix).filter(|at| self.records.belongs(*at, ia))?;
        let record =
            self.records.get(at).filter(|r| r.state() == LeaseState::Active && self.is_waited_for(r))?;
        // The store says that the lease has ended. If it expired and a promise of this session is on its way, that
        // promise revives it. The store takes that promise before the one made now. Then the record is Active again,
        // and its next end is acknowledged only after this promise (R2). A lease that the client or the partner ended
        // is not extended.
        let is_revived = record.store_state() == LeaseState::Expired && self.has_own_promise(at);
        if record.store_state().awaits_freeing() && !is_revived {
            return None;
        }
        // If the end of a pool was moved, the leases that were cut off run out, like those of a removed pool.
        let pool = self.network.pool(record.pool()).filter(|p| p.range_of(prefix).is_some())?;
        let is_ours = || self.ranges.pool(pool.id).is_some_and(|r| r.may_create(prefix));
        if is_off(Mechanism::PartnerRenewal) && !is_ours() {
            return None;
        }
        let promise = self.bounded(now, pool, record.acked_until(), lifetimes)?;
        Some((at, pool.id, promise))
    }

    /// R2: whether the store waits for this session before it gives the lease to anybody else.
    pub(super) fn is_waited_for(&self, record: &Record) -> bool {
        self.session.is_waited_for(record.born()) || is_off(Mechanism::BornLater)
    }

    /// R3 with the MCLT that R4 allows now; `None` if no time may be promised.
    pub(super) fn bounded(
        &self,
        now: LocalTime,
        pool: &Pool,
        acked_until: ClusterTime,
        lifetimes: LifetimeWish,
    ) -> Option<Promise> {
        let now_at_most = self.cluster_time_at_most(now)?;
        let mclt = self.time.lead(now, pool);
        let (preferred, valid) = pool.desired(lifetimes);
        let desired = Desired { preferred, valid, mclt, timers: pool.timers };
        Some(promise(now_at_most, acked_until, desired)).filter(|p| p.valid > Lifetime::ZERO)
    }
}

fn given(prefix: Prefix, promise: &Promise) -> Given {
    Given { prefix, preferred: promise.preferred, valid: promise.valid, timers: promise.timers }
}

//! Assigns and extends leases under R1, R3, R4 and R5. Every change is recorded and queued for the store before the
//! caller can reply to the client.

use super::new_lease::NewLease;
use super::ranges::Vacancy;
use super::records::{NewAssignment, Record};
use super::{IaRef, LeaseRequest, LeaseTerms, Leases, NoLease};
use leasehold_proto::lease::{LeaseExtra, LeaseState, UpdateKind};
use leasehold_proto::lifetimes::Timers;
use leasehold_proto::lifetimes::{DesiredLifetimes, LifetimeHint, Promise, promise};
use leasehold_proto::pool::Pool;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{BindingKey, Duid, PoolId, Prefix};
use leasehold_proto::v1::NameState;

impl Leases {
    /// What [`Leases::create`] would assign, without recording it (SV-303). The lifetimes also obey R3 (FO-411). If
    /// the hint is an Active lease of the IA in one of the pools, offers what [`Leases::extend`] would return.
    ///
    /// # Errors
    /// See [`Leases::create`].
    pub fn offer(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
    ) -> Result<LeaseTerms, NoLease> {
        let extension = |prefix| self.extension(now, ia, prefix, wanted.lifetimes);
        let held = wanted.hint.and_then(|prefix| Some((prefix, extension(prefix)?)));
        if let Some((prefix, (_, pool, promise))) = held
            && wanted.pools.contains(&pool)
        {
            return Ok(lease_terms(prefix, &promise));
        }
        self.new_lease(now, ia, wanted).map(|new| lease_terms(new.prefix, &new.promise))
    }

    /// Assigns a new lease to an IA (R1), trying in order:
    ///
    /// 1. the hint, if it is free and in an owned range of one of the pools;
    /// 2. the IA's previous lease, if it is free;
    /// 3. the pool's allocator.
    ///
    /// Pools are tried in order. A slot kept for another client is used only if no other is available locally.
    ///
    /// # Errors
    /// Only [`NoLease::Exhausted`] and [`NoLease::TooMany`] may be reported to the client.
    pub fn create(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
    ) -> Result<LeaseTerms, NoLease> {
        let NewLease { pool, prefix, promise } = self.new_lease(now, ia, wanted)?;
        let binding = self.binding_key(ia).ok_or(NoLease::Unavailable)?;
        let contact = self.cluster_time_at_most(now).ok_or(NoLease::Unavailable)?;
        let before = self.records.vacancy(prefix);
        let known = self.records.find(prefix);
        if let Some(at) = known {
            self.withdraw(at);
        }
        let new = NewAssignment { pool, promise: &promise, contact, extra: wanted.extra.cloned() };
        let at = self.records.start_assignment(known, prefix, &binding, new);
        self.ranges.set(pool, prefix, before, Vacancy::Taken);
        if let Some(ranges) = self.ranges.pool_mut(pool) {
            ranges.demand.created(now);
        }
        let mut needs_commit = false;
        if let Some(pool) = self.network.pool(pool) {
            self.time.use_autonomy(pool);
            needs_commit = pool.commit_wait_ms > 0;
        }
        self.mark_dirty(at, UpdateKind::Promise, promise.ack_until, wanted.extra.is_some());
        if needs_commit {
            self.add_commit_wait(pool, at);
        }
        Ok(lease_terms(prefix, &promise))
    }

    /// What [`Leases::extend`] would return, without recording it.
    #[must_use]
    pub fn offer_extension(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
    ) -> Option<LeaseTerms> {
        self.extension(now, ia, prefix, lifetimes).map(|(_, _, promise)| lease_terms(prefix, &promise))
    }

    /// Extends an Active lease, regardless of who owns its range (R3, R4, R5). `extra`, if set, replaces the stored
    /// value.
    ///
    /// Returns `None` if the lease is not an Active lease of this IA, its pool is not this frontend's, it was created
    /// after this session was superseded (R2), or no time can be promised now.
    pub fn extend(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseTerms> {
        let (at, pool, promise) = self.extension(now, ia, prefix, lifetimes)?;
        let contact = self.cluster_time_at_most(now)?;
        let pool_id = pool;
        let pool = self.network.pool(pool)?;
        let needs_commit = pool.commit_wait_ms > 0;
        if self.time.lead_time(now, pool) > Lifetime::ZERO {
            self.time.use_autonomy(pool);
        }
        let record = self.records.get_mut(at)?;
        record.extend(&promise, contact);
        let with_extra = extra.is_some() && record.extra() != extra.as_ref();
        if with_extra {
            self.records.set_extra(at, extra);
        }
        self.mark_dirty(at, UpdateKind::Promise, promise.ack_until, with_extra);
        if needs_commit {
            self.add_commit_wait(pool_id, at);
        }
        Some(lease_terms(prefix, &promise))
    }

    /// The remaining lifetimes of a lease that was extended within its pool's `cache_threshold`. Promises nothing
    /// new, so records nothing. `None` means that the lease should be extended.
    #[must_use]
    pub fn cached(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<&LeaseExtra>,
    ) -> Option<LeaseTerms> {
        let (at, pool, promise) = self.extension(now, ia, prefix, lifetimes)?;
        let is_same = |record: &&Record| record.is_synced() && (extra.is_none() || record.extra() == extra);
        // A promise is acknowledged beyond its expiry. An imported lease has had no promise yet, so its renewal must
        // be reported.
        let known = self.records.get(at).filter(is_same)?.known();
        let until = Some(known.valid_until).filter(|until| *until < known.acked_until)?;
        let valid = Lifetime::from_duration_floor(until.saturating_since(self.cluster_time_at_most(now)?));
        let full = promise.valid.finite_secs()?;
        let age = full.checked_sub(valid.finite_secs()?)?;
        let is_recent =
            u64::from(age) * 1000 < u64::from(full) * u64::from(self.network.pool(pool)?.cache_permille);
        // T1 is a fraction of the remaining lifetime, so the client would renew ever faster as that approaches 0.
        let wanted = promise.preferred.finite_secs()?;
        let preferred = wanted.checked_sub(age).filter(|secs| is_recent && *secs > wanted / 4)?;
        Some(LeaseTerms { prefix, preferred: Lifetime::from_wire(preferred), valid, timers: promise.timers })
    }

    /// The remaining lifetimes of an Active lease that is not being extended (SV-210).
    ///
    /// Returns `None` if the lease is not this IA's, no time remains, or cluster time is unknown. Also returns `None`
    /// if another session has taken over or soon will: that session can extend the lease, whereas a client sent the
    /// remaining time would not ask again before it runs out.
    #[must_use]
    pub fn remaining(&self, now: LocalTime, ia: IaRef<'_>, prefix: Prefix) -> Option<LeaseTerms> {
        if !self.may_extend(now) {
            return None;
        }
        let at = self.records.find(prefix).filter(|at| self.records.belongs(*at, ia))?;
        let record =
            self.records.get(at).filter(|r| r.state() == LeaseState::Active && self.blocks_reuse(r))?;
        let now_at_most = self.cluster_time_at_most(now)?;
        let known = record.known();
        let left = Lifetime::from_duration_floor(known.valid_until.saturating_since(now_at_most));
        if left == Lifetime::ZERO {
            return None;
        }
        let preferred = match (known.preferred.finite_secs(), known.valid.finite_secs(), left.finite_secs()) {
            (Some(preferred), Some(valid), Some(left)) => {
                Lifetime::from_wire(preferred.saturating_sub(valid.saturating_sub(left)))
            }
            _ => known.preferred,
        };
        Some(LeaseTerms { prefix, preferred: preferred.min(left), valid: left, timers: Timers::default() })
    }

    /// Changes the DNS name of a lease that was just promised.
    pub(in crate::engine) fn rename(&mut self, prefix: Prefix, name: &NameState) {
        let renamed = |extra: Option<&LeaseExtra>| Some(LeaseExtra::with_name(extra, name));
        if let Some(promise) = self.unreported_fixed_promise(prefix) {
            promise.extra = renamed(promise.extra.as_ref());
        } else if let Some(at) = self.records.find(prefix) {
            self.records.set_extra(at, renamed(self.records.get(at).and_then(Record::extra)));
            self.mark_dirty(at, UpdateKind::Promise, ClusterTime::ZERO, true);
        }
    }

    /// Builds an IA's binding key, sharing the DUID's allocation if the client is known.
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
        lifetimes: LifetimeHint,
    ) -> Option<(u32, PoolId, Promise)> {
        if !self.may_extend(now) || self.is_reserved(prefix) {
            return None;
        }
        let at = self.records.find(prefix).filter(|at| self.records.belongs(*at, ia))?;
        let record =
            self.records.get(at).filter(|r| r.state() == LeaseState::Active && self.blocks_reuse(r))?;
        // A lease that the store has ended is extended only if it expired and a pending promise of this session will
        // revive it. The store applies that promise first, making the record Active, and its next end is acknowledged
        // only after the new promise (R2). A lease ended by the client or the partner is not extended.
        let is_revived = record.store_state() == LeaseState::Expired && self.has_pending_promise(at);
        if record.store_state().awaits_freeing() && !is_revived {
            return None;
        }
        // Leases beyond the end of a shrunk pool are left to expire, like those of a removed pool.
        let pool = self.network.pool(record.pool()).filter(|p| p.range_of(prefix).is_some())?;
        let is_ours = || self.ranges.pool(pool.id).is_some_and(|r| r.may_create(prefix));
        if is_off(Mechanism::PartnerRenewal) && !is_ours() {
            return None;
        }
        let promise = self.bounded_promise(now, pool, record.acked_until(), lifetimes)?;
        Some((at, pool.id, promise))
    }

    /// R2: whether the store waits for this session before reassigning the lease.
    pub(super) fn blocks_reuse(&self, record: &Record) -> bool {
        self.session.blocks_reuse(record.created()) || is_off(Mechanism::CreatedLater)
    }

    /// R3 with the MCLT that R4 allows now; `None` if no time may be promised.
    pub(super) fn bounded_promise(
        &self,
        now: LocalTime,
        pool: &Pool,
        acked_until: ClusterTime,
        lifetimes: LifetimeHint,
    ) -> Option<Promise> {
        let now_at_most = self.cluster_time_at_most(now)?;
        let mclt = self.time.lead_time(now, pool);
        let (preferred, valid) = pool.desired(lifetimes);
        let desired = DesiredLifetimes { preferred, valid, mclt, timers: pool.timers };
        Some(promise(now_at_most, acked_until, desired)).filter(|p| p.valid > Lifetime::ZERO)
    }
}

fn lease_terms(prefix: Prefix, promise: &Promise) -> LeaseTerms {
    LeaseTerms { prefix, preferred: promise.preferred, valid: promise.valid, timers: promise.timers }
}

//! Assigns, extends and ends pool leases under R1, R3, R4 and R5. Every change is recorded and queued for the store
//! before the caller can reply to the client.

use super::Leases;
use crate::engine::leases::allocator::{Allocator, NewLease};
use crate::engine::leases::api::{IaRef, LeaseRequest, LeaseTerms, NoLease};
use crate::engine::leases::effects::ReplyEffects;
use crate::engine::leases::journal::RangeUse;
use crate::engine::leases::records::{NewAssignment, Record};
use leasehold_proto::lease::{LeaseExtra, LeaseState};
use leasehold_proto::lifetimes::{LifetimeHint, Promise};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::timers::Timers;
use leasehold_proto::types::{PoolId, Prefix};
use std::time::Duration;

/// Kept slots checked before each batch of packets. One batch cannot use more than this.
const KEPT_PER_BATCH: u32 = 512;

/// What may be promised when a known lease is extended.
struct Extension {
    /// The index of the lease's record.
    at: u32,
    pool: PoolId,
    promise: Promise,
}

impl Leases {
    /// Starts a batch of Replies, to be checked against `Session::send_before`.
    pub(crate) fn start_batch(&mut self, now: LocalTime) {
        self.session.start_batch(now);
        self.table.dirty_mut().time = self.session.update_time(now);
        self.table.release_kept(&self.session, now, KEPT_PER_BATCH);
    }

    /// What [`Leases::create`] would assign, without recording it (SV-303). The lifetimes also obey R3 (FO-411). If
    /// the hint is an Active lease of the IA in one of the pools, offers what [`Leases::extend`] would return.
    ///
    /// # Errors
    /// See `Leases::create`.
    pub(crate) fn offer(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
        effects: &mut ReplyEffects,
    ) -> Result<LeaseTerms, NoLease> {
        if let Some(prefix) = wanted.hint
            && let Some(extension) = self.extension(now, ia, prefix, wanted.lifetimes)
            && wanted.pools.contains(&extension.pool)
        {
            return Ok(lease_terms(prefix, &extension.promise));
        }

        let new = self.allocator().new_lease(now, ia, wanted, effects)?;

        // R12: adding the range to the working set now usually gets it synced before the client's Request arrives.
        if let Some(pool) = self.table.network().pool(new.pool)
            && let Some(range) = pool.range_of(new.prefix)
        {
            self.working_ranges.borrow_mut().add(now, pool, range.index);
        }
        Ok(lease_terms(new.prefix, &new.promise))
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
    pub(crate) fn create(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
        effects: &mut ReplyEffects,
    ) -> Result<LeaseTerms, NoLease> {
        let NewLease {
            pool,
            prefix,
            promise,
        } = self.allocator().new_lease(now, ia, wanted, effects)?;
        let config = self
            .table
            .network()
            .pool(pool)
            .ok_or(NoLease::Unavailable)?;
        let range = config.range_of(prefix).ok_or(NoLease::Unavailable)?;

        // R12: after a power cut, the store reopens the ranges outside the working set.
        match self.working_ranges.get_mut().add(now, config, range.index) {
            RangeUse::Now => {}
            RangeUse::Soon => {
                effects.await_range(ia.kind, pool);
                return Err(NoLease::Unavailable);
            }
            RangeUse::Blocked => {
                // The store's next response makes the range usable, so a refusal would be wrong.
                if self.session.is_connected() {
                    effects.set_grant_pending();
                }
                return Err(NoLease::Unavailable);
            }
        }

        let binding = self
            .table
            .records()
            .binding_key(ia)
            .ok_or(NoLease::Unavailable)?;
        let contact = self
            .session
            .cluster_time_at_most(now)
            .ok_or(NoLease::Unavailable)?;
        let new = NewAssignment {
            pool,
            promise: &promise,
            contact,
            extra: wanted.extra,
        };

        let at = self.table.assign(now, prefix, &binding, new);
        self.working_ranges
            .get_mut()
            .record_lease(range, self.table.dirty().end());

        if let Some(config) = self.table.network().pool(pool) {
            self.session.use_autonomy(config, effects);
            if config.commit_wait_ms > 0 {
                self.add_commit_wait(pool, at, effects);
            }
        }
        Ok(lease_terms(prefix, &promise))
    }

    /// Notes in `effects` whether [`Leases::create`] would have to wait for a range. Records no lease.
    pub(crate) fn prepare(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
        effects: &mut ReplyEffects,
    ) {
        if let Ok(new) = self.allocator().new_lease(now, ia, wanted, effects)
            && let Some(pool) = self.table.network().pool(new.pool)
            && let Some(range) = pool.range_of(new.prefix)
            && self
                .working_ranges
                .get_mut()
                .include(now, pool, range.index)
                == RangeUse::Soon
        {
            effects.await_range(pool.kind, pool.id);
        }
    }

    fn allocator(&self) -> Allocator<'_> {
        Allocator {
            session: &self.session,
            table: &self.table,
            working_ranges: &self.working_ranges,
            knows_reservations: self.fixed.allows_new_leases(),
            is_handing_over: self.handover.is_pending(),
        }
    }

    /// What [`Leases::extend`] would return, without recording it.
    pub(crate) fn offer_extension(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
    ) -> Option<LeaseTerms> {
        self.extension(now, ia, prefix, lifetimes)
            .map(|extension| lease_terms(prefix, &extension.promise))
    }

    /// Extends an Active lease, regardless of who owns its range (R3, R4, R5). Also revives one whose Release is
    /// unreported. `extra`, if set, replaces the stored value.
    ///
    /// Returns `None`, and changes no lease, if [`Self::extension`] allows no promise.
    pub(crate) fn extend(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<LeaseExtra>,
        effects: &mut ReplyEffects,
    ) -> Option<LeaseTerms> {
        let Extension { at, pool, promise } = self.extension(now, ia, prefix, lifetimes)?;
        let contact = self.next_contact(now, at, extra.is_some())?;
        let config = self.table.network().pool(pool)?;
        let needs_commit = config.commit_wait_ms > 0;

        // R4: until its autonomy deadline, a session may promise more time than the store has acknowledged. That is
        // the lead time. The store's wait covers only promises made by the deadline, so the Reply must be sent by then.
        if self.session.time().lead_time(now, config) > Lifetime::ZERO {
            self.session.use_autonomy(config, effects);
        }

        // With `identify_by`, a lease belongs to a subscriber's line, and passes to a new router on that line.
        if !self.table.records().get(at)?.is_bound_to(ia) {
            let binding = self.table.records().binding_key(ia)?;
            self.table.take_over(at, &binding);
        }
        self.table.extend(at, &promise, contact, extra)?;

        if needs_commit {
            self.add_commit_wait(pool, at, effects);
        }
        Some(lease_terms(prefix, &promise))
    }

    /// The time of a new contact with the client of record `at`. The store shows the router that was heard last, and a
    /// contact during a store outage is dated ahead of cluster time, so the clock alone does not order them.
    fn next_contact(&self, now: LocalTime, at: u32, has_news: bool) -> Option<ClusterTime> {
        let previous = self.table.records().get(at)?.contact();
        let earliest = previous + Duration::from_millis(has_news.into());
        Some(self.session.cluster_time_at_most(now)?.max(earliest))
    }

    /// The remaining lifetimes of a lease that was extended within its pool's `cache_threshold`. Promises nothing
    /// new, so records nothing. `None` means that the lease should be extended.
    pub(crate) fn cached(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<&LeaseExtra>,
    ) -> Option<LeaseTerms> {
        let Extension { at, pool, promise } = self.extension(now, ia, prefix, lifetimes)?;
        let record = self.table.records().get(at)?;
        let is_unchanged = record.is_synced()
            && record.is_bound_to(ia)
            && (extra.is_none() || record.has_extra(extra));
        if !is_unchanged {
            return None;
        }

        // A promise is acknowledged beyond its expiry. An imported lease has had no promise yet, so its renewal must
        // be reported.
        let known = record.known();
        if known.valid_until >= known.acked_until {
            return None;
        }

        let now_at_most = self.session.cluster_time_at_most(now)?;
        let valid = Lifetime::from_duration_floor(known.valid_until.saturating_since(now_at_most));
        let full = promise.valid.finite_secs()?;
        let age = full.checked_sub(valid.finite_secs()?)?;
        let is_recent = u64::from(age) * 1000
            < u64::from(full) * u64::from(self.table.network().pool(pool)?.cache_permille);

        // T1 is limited by the remaining lifetime, so the client would renew ever faster as that approaches 0.
        let wanted = promise.preferred.finite_secs()?;
        let preferred = wanted.checked_sub(age)?;
        if !is_recent || preferred <= wanted / 4 {
            return None;
        }

        let preferred = Lifetime::from_wire(preferred);
        Some(LeaseTerms {
            prefix,
            preferred,
            valid,
            timers: promise.timers.shortened_to(preferred),
        })
    }

    /// The remaining lifetimes of an Active lease that is not being extended (SV-210).
    ///
    /// Returns `None` if the lease is not this IA's, no time remains, or cluster time is unknown. Also returns `None`
    /// if another session has taken over or soon will: that session can extend the lease, whereas a client sent the
    /// remaining time would not ask again before it runs out.
    pub(crate) fn remaining(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
    ) -> Option<LeaseTerms> {
        if !self.session.may_extend(now) {
            return None;
        }

        let at = self
            .table
            .records()
            .find(prefix)
            .filter(|at| self.table.records().belongs(*at, ia))?;
        let record = self.table.records().get(at)?;
        let is_held = record.state() == LeaseState::Active
            && record.is_bound_to(ia)
            && self.is_certainly_held(record);
        if !is_held {
            return None;
        }

        let now_at_most = self.session.cluster_time_at_most(now)?;
        let known = record.known();
        let mut left = known.valid_until.saturating_since(now_at_most);
        let uncapped = Lifetime::from_duration_floor(left);

        // R4: an imported lease can outlast this session's full expiry, after which the store frees it if it has ended.
        if let Some(pool) = self.own_network().pool(known.pool) {
            let mclt = pool.mclt.as_duration();
            let by_deadline = self
                .session
                .time()
                .deadline(pool)
                .map(|at| (at + mclt).saturating_since(now));
            let by_ack = (known.acked_until + mclt).saturating_since(now_at_most);
            left = left.min(by_ack.max(by_deadline.unwrap_or_default()));
        } else if !self.session.is_connected() {
            // The pool was removed, so its MCLT and autonomy are unknown.
            left = left.min(known.acked_until.saturating_since(now_at_most));
        }
        let left = Lifetime::from_duration_floor(left);
        if left == Lifetime::ZERO {
            return None;
        }

        // The preferred lifetime has run down by as much as the valid one.
        let preferred = match (
            known.preferred.finite_secs(),
            known.valid.finite_secs(),
            uncapped.finite_secs(),
        ) {
            (Some(preferred), Some(valid), Some(left)) => {
                Lifetime::from_wire(preferred.saturating_sub(valid.saturating_sub(left)))
            }
            _ => known.preferred,
        };
        Some(LeaseTerms {
            prefix,
            preferred: preferred.min(left),
            valid: left,
            timers: Timers::standard(preferred.min(left)),
        })
    }

    /// R3, R4 and R5: what may be promised when a known lease is extended.
    fn extension(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
    ) -> Option<Extension> {
        // R10: a pool lease that overlaps a reservation is no longer extended.
        if !self.session.may_extend(now) || self.table.records().is_reserved(prefix) {
            return None;
        }

        let at = self
            .table
            .records()
            .find(prefix)
            .filter(|at| self.table.records().belongs(*at, ia))?;
        let record = self
            .table
            .records()
            .get(at)
            .filter(|r| self.is_certainly_held(r))?;
        if self.is_ended_in_store(at, record) {
            return None;
        }

        // Leases beyond the end of a shrunk pool are left to expire, like those of a removed pool.
        let pool = self
            .table
            .network()
            .pool(record.pool())
            .filter(|p| p.range_of(prefix).is_some())?;
        if !self.may_renew_in(pool.id, prefix) {
            return None;
        }

        let promise = self
            .session
            .bounded_promise(now, pool, record.acked_until(), lifetimes)?;
        Some(Extension {
            at,
            pool: pool.id,
            promise,
        })
    }

    /// R2: whether the store has ended the lease of record `at`, so that it must not be extended.
    ///
    /// The exception is a lease that expired, and that a pending promise of this session will revive. The store applies
    /// that promise first, making the record Active, and its next end is acknowledged only after the new promise. A
    /// lease ended by the client or the partner is not extended.
    fn is_ended_in_store(&self, at: u32, record: &Record) -> bool {
        let is_revived = record.store_state() == LeaseState::Expired
            && self
                .table
                .dirty()
                .has_pending_promise(self.table.records(), at);
        record.store_state().awaits_freeing() && !is_revived && !is_off(Mechanism::ReturnBeforeEnd)
    }

    /// R5: either partner may extend a lease, whoever owns its range. The owner matters only if the simulation has
    /// disabled that rule.
    fn may_renew_in(&self, pool: PoolId, prefix: Prefix) -> bool {
        !is_off(Mechanism::PartnerRenewal)
            || self
                .table
                .ranges()
                .pool(pool)
                .is_some_and(|ranges| ranges.may_create(prefix))
    }

    /// R2, R6: whether the address cannot be reassigned until this session has seen its lease end. False for leases
    /// created after this session was superseded.
    pub(crate) fn blocks_reuse_of(&self, prefix: Prefix) -> bool {
        self.table
            .records()
            .of(prefix)
            .is_some_and(|record| self.blocks_reuse(record))
    }

    /// Whether no other client can have been assigned the address (R2, R11).
    fn is_certainly_held(&self, record: &Record) -> bool {
        (record.state() == LeaseState::Active || record.is_release_unreported())
            && record.confirmation().is_confirmed()
            && self.blocks_reuse(record)
    }

    /// R11: confirms a restored lease that its client lists in a Renew or Rebind, if that is sufficient.
    pub(crate) fn confirm_renewed(&mut self, now: LocalTime, prefix: Prefix) {
        let records = self.table.records();
        if let Some(at) = records.find(prefix)
            && let Some(record) = records.get(at)
            && record.state() == LeaseState::Active
            && record.confirmation().awaits_renewal()
            && self.session.may_extend(now)
        {
            self.table.confirm_restored(at);
        }
    }

    /// R2: whether the store waits for this session before reassigning the lease.
    fn blocks_reuse(&self, record: &Record) -> bool {
        self.session.blocks_reuse(record.created()) || is_off(Mechanism::CreatedLater)
    }

    /// Makes the Reply wait for the commit of the queued update of record `at`.
    fn add_commit_wait(&mut self, pool: PoolId, at: u32, effects: &mut ReplyEffects) {
        let wait_ms = self
            .table
            .network()
            .pool(pool)
            .map_or(0, |pool| pool.commit_wait_ms);
        let position = self
            .table
            .records()
            .get(at)
            .map_or(0, |record| record.dirty_at());

        self.table.dirty_mut().await_up_to(position);
        let wait = Duration::from_millis(u64::from(wait_ms));
        effects.await_commit(self.session.epoch(), position, wait);
    }

    /// Whether the IA's pool lease, on any link, may be renamed without extending it. The update repeats the last
    /// promise, so the conditions for an extension apply.
    pub(crate) fn may_rename(&self, now: LocalTime, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let record = self
            .table
            .records()
            .of(prefix)
            .filter(|record| record.state() == LeaseState::Active);
        let Some(pool) = record.and_then(|record| self.table.network().pool(record.pool())) else {
            return false;
        };

        let ia = IaRef {
            link: pool.link,
            client_hash: None,
            line: None,
            device: None,
            ..ia
        };
        self.extension(now, ia, prefix, LifetimeHint::default())
            .is_some()
    }

    /// See `LeaseTable::release`.
    pub(crate) fn release(&mut self, now: LocalTime, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.table.release(
            &self.session,
            now,
            ia,
            prefix,
            self.session.read_before_margin(),
        )
    }

    /// See `LeaseTable::decline`.
    pub(crate) fn decline(&mut self, now: LocalTime, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.table.decline(&self.session, now, ia, prefix)
    }

    /// Stops assigning a frontend's addresses to new clients.
    pub(crate) fn avoid(&mut self, addresses: &[u128]) {
        for address in addresses {
            self.table.avoid(*address);
        }
    }

    /// Likewise for a relay's link-address.
    #[inline]
    pub(crate) fn avoid_relay(&mut self, link_address: u128) {
        self.table.avoid_relay(link_address);
    }

    pub(crate) fn avoided_relays(&self) -> &[u128] {
        self.table.avoided_relays()
    }

    /// See `LeaseTable::release_unused`.
    pub(crate) fn release_unused(&mut self, now: LocalTime, ia: IaRef<'_>, used: &[Prefix]) {
        self.table.release_unused(&self.session, now, ia, used)
    }

    /// Whether a lease is free, and is still kept for its last client (`affinity`).
    pub(crate) fn is_kept(&self, now: LocalTime, prefix: Prefix) -> bool {
        let vacancy = self.table.records().vacancy(prefix);
        let pool = self.table.network().pool_of(prefix);
        pool.is_some_and(|pool| self.allocator().has_affinity(now, pool, vacancy))
    }
}

fn lease_terms(prefix: Prefix, promise: &Promise) -> LeaseTerms {
    LeaseTerms {
        prefix,
        preferred: promise.preferred,
        valid: promise.valid,
        timers: promise.timers,
    }
}

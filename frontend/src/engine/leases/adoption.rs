//! R7 in the frontend: asks the store to adopt a lease that its client renews and of which nobody has a record.
//!
//! Owns the adoptions that are queued or in flight, and their limits: one for each address at a time,
//! [`OUTSTANDING_MAX`] in all, and a token bucket over all clients. An adoption is sent in the session's batches like
//! an update. But it is no promise, since no client has a Reply yet. So a session that ends forgets its adoptions, and
//! an adoption in flight has no record here before the store has taken it. Knows nothing of messages: [`News::Decided`]
//! tells that an adoption was decided. Nothing is asked while cut off. If the owner of the range is live, or the
//! range has no owner, `inquiry` asks instead.

use super::{Given, IaRef, Leases, LimitCorrection, News, Owner, Wanted};
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeWish;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::{BindingKey, LinkId, LogIndex, Prefix};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// At most this many adoptions are queued or in flight.
const OUTSTANDING_MAX: usize = 256;
/// Adoptions per second in the long run, and the largest burst. Why 200: a crash leaves the leases that were promised
/// within one round trip to the store, which are hundreds. More claims than that are an attack on the log.
const PER_SECOND: u64 = 200;
const BURST: u64 = 400;
/// Tokens are counted in thousandths, so that each millisecond adds a whole number of them.
const TOKEN: u64 = 1000;

/// The adoptions that are queued or in flight.
pub(super) struct Adoptions {
    queue: VecDeque<LeaseUpdate>,
    /// Each of them with the binding that claims it.
    outstanding: BTreeMap<Prefix, BindingKey>,
    credit: u64,
    credited_at: LocalTime,
}

impl Default for Adoptions {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            outstanding: BTreeMap::new(),
            credit: BURST * TOKEN,
            credited_at: LocalTime::ZERO,
        }
    }
}

impl Adoptions {
    /// Whether an adoption waits for the next batch.
    pub(super) fn is_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// How many adoptions are queued or in flight.
    pub(super) fn outstanding(&self) -> u64 {
        self.outstanding.len() as u64
    }

    /// The addresses and prefixes that this client claims, queued or in flight.
    pub(super) fn claimed_by(&self, link: LinkId, duid: &[u8]) -> impl Iterator<Item = Prefix> {
        let is_theirs = move |binding: &BindingKey| binding.link == link && binding.duid.as_bytes() == duid;
        self.outstanding.iter().filter(move |(_, binding)| is_theirs(binding)).map(|(prefix, _)| *prefix)
    }

    /// Drops the queued adoptions.
    pub(super) fn forget_queued(&mut self) {
        for update in self.queue.drain(..) {
            self.outstanding.remove(&update.prefix);
        }
    }

    /// The session has ended: drops all adoptions. The token bucket keeps its level.
    pub(super) fn forget(&mut self) {
        self.queue.clear();
        self.outstanding.clear();
    }

    fn has_room(&mut self, now: LocalTime, besides: usize) -> bool {
        let ms = u64::try_from(now.saturating_since(self.credited_at).as_millis()).unwrap_or(u64::MAX);
        if ms > 0 {
            self.credit = self.credit.saturating_add(ms.saturating_mul(PER_SECOND)).min(BURST * TOKEN);
            self.credited_at = now;
        }
        self.credit >= TOKEN && self.outstanding.len() + besides < OUTSTANDING_MAX
    }

    fn ask(&mut self, update: LeaseUpdate) {
        self.outstanding.insert(update.prefix, update.binding.clone());
        self.queue.push_back(update);
    }
}

impl Leases {
    /// R7: asks the store to adopt a lease that this IA claims. There are two cases:
    ///
    /// - Nobody has a record of the lease, and its range is another session's or closed. Another session may have
    ///   promised the lease and never told the store.
    /// - The lease is on record for this IA and has ended, but is not free yet. It expired, but another session may
    ///   have extended it before it knew of that. Or its client released it and has come back.
    ///
    /// Returns whether an answer is to be expected: the store is asked now, or was asked before for the same IA. The
    /// answer is [`News::Decided`].
    pub fn adopt(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeWish,
        extra: Option<LeaseExtra>,
    ) -> bool {
        if let Some(claimant) = self.adoptions.outstanding.get(&prefix) {
            return IaRef::of(claimant) == ia;
        }
        let besides = self.inquiries.outstanding();
        if !self.adoptions.has_room(now, besides) || is_off(Mechanism::Adoption) {
            return false;
        }
        let Some(update) = self.adoption(now, ia, prefix, lifetimes, extra) else { return false };
        self.adoptions.credit = self.adoptions.credit.saturating_sub(TOKEN);
        self.adoptions.ask(update);
        // The partner that was asked about this lease is not live.
        self.inquiries.forget(prefix);
        true
    }

    /// Whether one more claim may be sent. If so, counts it.
    pub(super) fn may_claim(&mut self, now: LocalTime) -> bool {
        let besides = self.inquiries.outstanding();
        let may = self.adoptions.has_room(now, besides) && !is_off(Mechanism::Adoption);
        if may {
            self.adoptions.credit = self.adoptions.credit.saturating_sub(TOKEN);
        }
        may
    }

    /// What a client would be promised if [`Leases::adopt`] asked for this lease. Asks nothing.
    #[must_use]
    pub fn offer_adoption(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeWish,
        extra: Option<LeaseExtra>,
    ) -> Option<Given> {
        let update = self.adoption(now, ia, prefix, lifetimes, extra)?;
        let pool = self.network.pool(update.pool)?;
        let timers = pool.timers.of(update.valid, pool.desired(lifetimes).1);
        Some(Given { prefix, preferred: update.preferred, valid: update.valid, timers })
    }

    fn adoption(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeWish,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseUpdate> {
        if !self.session.is_in_service() || !self.is_loaded() || !self.connection.is_welcomed() {
            return None;
        }
        let pool = self.network.pool_of(prefix).filter(|p| p.kind == ia.kind && p.link == ia.link)?;
        let may_be_promised = matches!(self.owner_of(prefix), Owner::Closed | Owner::Partner(_))
            && self.records.of(prefix).is_none();
        let may_ask = may_be_promised || self.has_ended(ia, prefix) || is_off(Mechanism::AdoptionConditions);
        if !may_ask || self.is_reserved(prefix) || !self.is_autonomous(now, pool.id) {
            return None;
        }
        // Adoptions that the store has not answered yet are not on record, but count against the limits.
        let asked_for = self.adoptions.claimed_by(ia.link, ia.duid).count();
        let limit_correction = LimitCorrection {
            besides: u32::try_from(asked_for).unwrap_or(u32::MAX),
            ..LimitCorrection::default()
        };
        let pools = [pool.id];
        let wanted = Wanted { extra: extra.as_ref(), limit_correction, ..Wanted::of(&pools) };
        if self.has_too_many(ia, &wanted) {
            return None;
        }
        let promise = self.bounded(now, pool, ClusterTime::ZERO, lifetimes)?;
        Some(LeaseUpdate {
            kind: UpdateKind::Adopt,
            prefix,
            pool: pool.id,
            binding: self.binding_key(ia)?,
            valid_until: promise.valid_until,
            preferred: promise.preferred,
            valid: promise.valid,
            ack_until: promise.ack_until,
            client_last_contact: self.cluster_time_at_most(now)?,
            base_version: LogIndex(0),
            extra,
        })
    }

    /// Whether a lease of this IA has ended, and the store has not freed it.
    #[must_use]
    pub fn has_ended(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let at = self.records.find(prefix).filter(|at| self.records.belongs(*at, ia));
        at.and_then(|at| self.records.get(at)).is_some_and(|r| r.state().is_revivable())
    }

    /// The adoptions for the batch that is being made, at most `room`. `told`: the updates already in this batch. A
    /// batch has only one update for each lease, so an adoption waits until the store was told of the end that it
    /// undoes. An adoption is dropped if another client got the lease meanwhile.
    pub(super) fn next_adoptions(&mut self, room: usize, told: &[LeaseUpdate]) -> Vec<LeaseUpdate> {
        if !self.session.is_in_service() {
            self.adoptions.forget_queued();
        }
        if self.adoptions.queue.is_empty() {
            return Vec::new();
        }
        let told: BTreeSet<Prefix> = told.iter().map(|update| update.prefix).collect();
        let mut updates = Vec::new();
        for _ in 0..self.adoptions.queue.len() {
            let Some(update) = self.adoptions.queue.pop_front() else { break };
            let of_another = self.records.of(update.prefix).is_some()
                && !self.has_ended(IaRef::of(&update.binding), update.prefix);
            let is_untold = self.records.of(update.prefix).is_some_and(|record| record.dirty_at() != 0)
                || told.contains(&update.prefix);
            if of_another && !is_off(Mechanism::AdoptionConditions) {
                self.adoptions.outstanding.remove(&update.prefix);
            } else if is_untold || updates.len() == room {
                self.adoptions.queue.push_back(update);
            } else {
                updates.push(update);
            }
        }
        updates
    }

    /// The store has decided an adoption. `taken`: the log index of the lease's record, if the store adopted it.
    pub(super) fn adoption_settled(
        &mut self,
        update: &LeaseUpdate,
        taken: Option<LogIndex>,
        news: &mut Vec<News>,
    ) {
        self.adoptions.outstanding.remove(&update.prefix);
        if let Some(index) = taken {
            self.counts.adopted += 1;
            let before = self.records.vacancy(update.prefix);
            if self.records.adopted(update, index) {
                self.note_vacancy(update.prefix, before);
            }
        }
        self.note_decided(&update.binding, news);
    }
}

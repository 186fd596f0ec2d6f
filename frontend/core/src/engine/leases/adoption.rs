//! R7: requests that the store adopt an unrecorded lease that a client is renewing.
//!
//! Adoptions are limited to one per address, [`OUTSTANDING_MAX`] in total, and by a token bucket shared by all
//! clients. They travel in the session's batches but are not promises, because no Reply has been sent. They are
//! therefore dropped when the session ends, and have no local record until the store accepts them.
//! [`Notification::Decided`] signals the result.
//!
//! Nothing is requested while disconnected. `inquiry` handles ranges that are unowned or have a live owner.

use super::{IaRef, LeaseRequest, LeaseTerms, Leases, LimitCorrection, Notification, Owner};
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{BindingKey, LinkId, LogIndex, Prefix};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// At most this many adoptions are queued or in flight.
const OUTSTANDING_MAX: usize = 256;
/// Sustained rate and burst size. A crash loses the leases promised within one round trip to the store, which is a
/// few hundred. More claims than that are an attack on the log.
const PER_SECOND: u64 = 200;
const BURST: u64 = 400;
/// Tokens are counted in thousandths, so that each millisecond adds a whole number of them.
const TOKEN: u64 = 1000;

/// The adoptions that are queued or in flight.
pub(super) struct Adoptions {
    queue: VecDeque<LeaseUpdate>,
    /// The claiming binding of each queued or in-flight adoption.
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
    /// Whether an adoption is waiting for the next batch.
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

    pub(super) fn clear_queued(&mut self) {
        for update in self.queue.drain(..) {
            self.outstanding.remove(&update.prefix);
        }
    }

    /// Drops all adoptions at the end of a session. The token bucket is not reset.
    pub(super) fn clear(&mut self) {
        self.queue.clear();
        self.outstanding.clear();
    }

    fn has_room(&mut self, now: LocalTime, inquiries: usize) -> bool {
        let ms = u64::try_from(now.saturating_since(self.credited_at).as_millis()).unwrap_or(u64::MAX);
        if ms > 0 {
            self.credit = self.credit.saturating_add(ms.saturating_mul(PER_SECOND)).min(BURST * TOKEN);
            self.credited_at = now;
        }
        self.credit >= TOKEN && self.outstanding.len() + inquiries < OUTSTANDING_MAX
    }

    fn enqueue(&mut self, update: LeaseUpdate) {
        self.outstanding.insert(update.prefix, update.binding.clone());
        self.queue.push_back(update);
    }
}

impl Leases {
    /// R7: requests adoption of a lease that this IA claims, in either of two cases:
    ///
    /// - The lease has no record, and its range is closed or owned by another session, which may have promised the
    ///   lease without reporting it.
    /// - This IA's lease has ended but is not free yet. Either it expired, and another session may have extended it
    ///   before seeing the expiry, or the client released it and has come back.
    ///
    /// Returns whether a request for this IA is now outstanding. The result arrives as [`Notification::Decided`].
    pub fn adopt(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<LeaseExtra>,
    ) -> bool {
        if let Some(claimant) = self.adoptions.outstanding.get(&prefix) {
            return IaRef::of(claimant) == ia;
        }
        let inquiries = self.inquiries.outstanding();
        if !self.adoptions.has_room(now, inquiries) || is_off(Mechanism::Adoption) {
            return false;
        }
        let Some(update) = self.adoption(now, ia, prefix, lifetimes, extra) else { return false };
        self.adoptions.credit = self.adoptions.credit.saturating_sub(TOKEN);
        self.adoptions.enqueue(update);
        // Any earlier inquiry went to a partner that is now down.
        self.inquiries.cancel(prefix);
        true
    }

    /// Consumes a token if the limits allow another claim.
    pub(super) fn try_claim(&mut self, now: LocalTime) -> bool {
        let inquiries = self.inquiries.outstanding();
        let allowed = self.adoptions.has_room(now, inquiries) && !is_off(Mechanism::Adoption);
        if allowed {
            self.adoptions.credit = self.adoptions.credit.saturating_sub(TOKEN);
        }
        allowed
    }

    /// What the client would be promised after [`Leases::adopt`]. Sends no request.
    #[must_use]
    pub fn offer_adoption(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseTerms> {
        let update = self.adoption(now, ia, prefix, lifetimes, extra)?;
        let pool = self.network.pool(update.pool)?;
        let timers = pool.timers.for_lifetime(update.valid, pool.desired(lifetimes).1);
        Some(LeaseTerms { prefix, preferred: update.preferred, valid: update.valid, timers })
    }

    fn adoption(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseUpdate> {
        if !self.session.is_in_service() || !self.is_loaded() || !self.connection.is_welcomed() {
            return None;
        }
        let pool = self.network.pool_of(prefix).filter(|p| p.kind == ia.kind && p.link == ia.link)?;
        let may_be_promised = matches!(self.owner_of(prefix), Owner::Closed | Owner::Partner(_))
            && self.records.of(prefix).is_none();
        let is_eligible =
            may_be_promised || self.has_ended(ia, prefix) || is_off(Mechanism::AdoptionConditions);
        if !is_eligible || self.is_reserved(prefix) || !self.is_autonomous(now, pool.id) {
            return None;
        }
        // Outstanding adoptions have no record yet, but count against the limits.
        let outstanding = self.adoptions.claimed_by(ia.link, ia.duid).count();
        let limit_correction = LimitCorrection {
            unrecorded: u32::try_from(outstanding).unwrap_or(u32::MAX),
            ..LimitCorrection::default()
        };
        let pools = [pool.id];
        let wanted = LeaseRequest { extra: extra.as_ref(), limit_correction, ..LeaseRequest::of(&pools) };
        if self.claim_exceeds_limits(ia, &wanted) {
            return None;
        }
        let promise = self.bounded_promise(now, pool, ClusterTime::ZERO, lifetimes)?;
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

    /// Takes up to `room` adoptions for a batch that already contains `batched`.
    ///
    /// A batch carries one update per lease, so an adoption waits until the end that it reverses has been sent. It is
    /// dropped if the lease has meanwhile gone to another client.
    pub(super) fn next_adoptions(&mut self, room: usize, batched: &[LeaseUpdate]) -> Vec<LeaseUpdate> {
        if !self.session.is_in_service() {
            self.adoptions.clear_queued();
        }
        if self.adoptions.queue.is_empty() {
            return Vec::new();
        }
        let batched: BTreeSet<Prefix> = batched.iter().map(|update| update.prefix).collect();
        let mut updates = Vec::new();
        for _ in 0..self.adoptions.queue.len() {
            let Some(update) = self.adoptions.queue.pop_front() else { break };
            let is_reassigned = self.records.of(update.prefix).is_some()
                && !self.has_ended(IaRef::of(&update.binding), update.prefix);
            let is_unreported = self.records.of(update.prefix).is_some_and(|record| record.dirty_at() != 0)
                || batched.contains(&update.prefix);
            if is_reassigned && !is_off(Mechanism::AdoptionConditions) {
                self.adoptions.outstanding.remove(&update.prefix);
            } else if is_unreported || updates.len() == room {
                self.adoptions.queue.push_back(update);
            } else {
                updates.push(update);
            }
        }
        updates
    }

    /// Applies the store's decision. `accepted` is the log index of the lease's record if it was adopted.
    pub(super) fn settle_adoption(
        &mut self,
        update: &LeaseUpdate,
        accepted: Option<LogIndex>,
        notifications: &mut Vec<Notification>,
    ) {
        self.adoptions.outstanding.remove(&update.prefix);
        if let Some(index) = accepted {
            self.counts.adopted += 1;
            let before = self.records.vacancy(update.prefix);
            if self.records.apply_adoption(update, index) {
                self.sync_vacancy(update.prefix, before);
            }
        }
        self.notify_if_decided(&update.binding, notifications);
    }
}

//! R10: which client gets a fixed lease, and for how long. A promise is queued for the store before its Reply is
//! sent.

use super::Freshness;
use super::unreported::Step;
use crate::engine::leases::{IaRef, LeaseTerms, Leases};
use leasehold_proto::host::{Access, Host, Reservation};
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{BindingKey, PoolId, Prefix};
use std::time::Duration;

/// How long a fixed address is withheld from an IA that declined it. Otherwise the client would decline it repeatedly
/// and never get a pool address.
const DECLINE_BACKOFF: Duration = Duration::from_secs(600);

/// Why a host cannot be assigned one of its fixed leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoFixed {
    /// Another client may hold it, or this client has declined it.
    Withheld,
    /// The reservation is for a port, and the client has to claim it first.
    Unclaimed,
    /// The reservation is for a port, and another client held it last. The store decides whether that lease has
    /// ended.
    OtherClient,
    /// The client is entitled to it, but this session cannot promise anything now.
    Unavailable,
}

impl Leases {
    /// Whether this DUID may use the reservation. The caller must have matched the client to its host.
    pub(in crate::engine) fn is_open_to(&self, prefix: Prefix, duid: &[u8]) -> bool {
        self.records.reservations.get(prefix).is_some_and(|reservation| match &reservation.access {
            Access::Open => true,
            Access::Only(only) => only.as_bytes() == duid,
            Access::Paused(_) | Access::Nobody => false,
        })
    }

    /// Whether this client has a recorded fixed lease that it may keep.
    pub(in crate::engine) fn has_fixed(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let lease = self.records.reservations.get(prefix).and_then(|reservation| reservation.lease.as_ref());
        lease.is_some_and(|lease| {
            lease.state == LeaseState::Active && lease.binding.duid.as_bytes() == ia.duid
        }) && self.is_open_to(prefix, ia.duid)
    }

    /// Computes the lease that a host may be promised for one of its addresses or prefixes. Records nothing.
    ///
    /// # Errors
    /// See [`NoFixed`].
    pub fn offer_fixed(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        host: &Host,
        prefix: Prefix,
        lifetimes: LifetimeHint,
    ) -> Result<LeaseTerms, NoFixed> {
        // During a load, the host may be newer than the reservation.
        let reservation =
            self.records.reservations.get(prefix).filter(|r| r.host.as_ref() == Some(&host.key));
        let reservation = reservation.filter(|r| !self.has_declined(now, ia, r)).ok_or(NoFixed::Withheld)?;
        let is_port = host.key.is_port() && !is_off(Mechanism::OneClientPerPort);
        match &reservation.access {
            Access::Only(duid) if duid.as_bytes() == ia.duid => {}
            Access::Open if !is_port => {}
            Access::Open => return Err(NoFixed::Unclaimed),
            Access::Paused(duid) if duid.as_bytes() == ia.duid => return Err(NoFixed::Unclaimed),
            Access::Only(_) if is_port => return Err(NoFixed::OtherClient),
            Access::Only(_) | Access::Paused(_) | Access::Nobody => return Err(NoFixed::Withheld),
        }
        let (extended_from, network) =
            self.fixed_extended_from(now).zip(self.network()).ok_or(NoFixed::Unavailable)?;
        let terms = network.fixed_terms(host, ia.link, prefix, lifetimes);
        let valid = terms.valid.min(reservation.bounds.valid_after(now.saturating_since(extended_from)));
        if valid == Lifetime::ZERO {
            return Err(NoFixed::Unavailable);
        }
        Ok(LeaseTerms {
            prefix,
            preferred: terms.preferred.min(valid),
            valid,
            timers: terms.timers.for_lifetime(valid, terms.valid),
        })
    }

    /// Records a promise of the terms just returned by [`Leases::offer_fixed`].
    pub fn promise_fixed(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        terms: LeaseTerms,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseTerms> {
        let LeaseTerms { prefix, preferred, valid, .. } = terms;
        let update = self.fixed_update(now, UpdateKind::Promise, ia, prefix)?;
        let valid_until = update.client_last_contact.after_lifetime(valid);
        self.fixed.unreported.add(LeaseUpdate { valid_until, preferred, valid, extra, ..update });
        Some(terms)
    }

    /// Releases or declines a reserved address or prefix. Returns whether it could be the client's fixed lease; the
    /// store makes the final decision. Queues no update if `kind` is `None`.
    pub fn end_fixed(
        &mut self,
        now: LocalTime,
        kind: Option<UpdateKind>,
        ia: IaRef<'_>,
        host: Option<&Host>,
        prefix: Prefix,
    ) -> bool {
        let Some(reservation) = self.records.reservations.get(prefix) else { return false };
        let is_host = host.is_some_and(|host| reservation.host.as_ref() == Some(&host.key));
        if !is_host && !reservation.lease.as_ref().is_some_and(|lease| matches_ia(&lease.binding, ia)) {
            return false;
        }
        let kind = kind.filter(|_| !self.session.is_stopping());
        if let Some(update) = kind.and_then(|kind| self.fixed_update(now, kind, ia, prefix)) {
            self.fixed.unreported.add(LeaseUpdate { base_version: self.events_read(), ..update });
        }
        true
    }

    pub(in crate::engine::leases) fn unreported_fixed_promise(
        &mut self,
        prefix: Prefix,
    ) -> Option<&mut LeaseUpdate> {
        self.fixed.unreported.get_mut(prefix, Step::Promise)
    }

    /// The extra fields of a fixed lease's latest promise.
    pub(in crate::engine::leases) fn extra_of_fixed(&self, prefix: Prefix) -> Option<&LeaseExtra> {
        self.last_extra(prefix).map(|(_, extra)| extra)
    }

    /// Whether the result of [`Leases::extra_of`] belongs to this client rather than a previous one.
    #[must_use]
    pub fn is_extra_of(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        match self.last_extra(prefix) {
            Some((binding, _)) => binding.duid.as_bytes() == ia.duid,
            None => self.has_record_of(ia, prefix),
        }
    }

    fn last_extra(&self, prefix: Prefix) -> Option<(&BindingKey, &LeaseExtra)> {
        if let Some(unreported) = self.fixed.unreported.get(prefix, Step::Promise) {
            return Some((&unreported.binding, unreported.extra.as_ref()?));
        }
        let stored = self.records.reservations.get(prefix)?.lease.as_ref()?;
        Some((&stored.binding, stored.extra.as_ref()?))
    }

    /// The session extension from which reservation bounds are measured. `None` if the session cannot promise
    /// anything.
    fn fixed_extended_from(&self, now: LocalTime) -> Option<LocalTime> {
        let last =
            self.time.extended_from().filter(|_| self.may_extend(now) && !self.session.is_superseded())?;
        match self.fixed.freshness {
            Freshness::Current => Some(last),
            Freshness::Outdated { extended_from } => extended_from,
            Freshness::None => None,
        }
    }

    fn has_declined(&self, now: LocalTime, ia: IaRef<'_>, reservation: &Reservation) -> bool {
        let unreported = self
            .fixed
            .unreported
            .get(reservation.prefix, Step::End)
            .filter(|end| end.kind == UpdateKind::Decline);
        let stored = reservation.lease.as_deref().filter(|lease| lease.state == LeaseState::Abandoned);
        let last = unreported
            .map(|end| (&end.binding, end.client_last_contact))
            .or(stored.map(|l| (&l.binding, l.state_since)));
        last.is_some_and(|(binding, at)| {
            matches_ia(binding, ia) && self.cluster_time_at_most(now) < Some(at + DECLINE_BACKOFF)
        })
    }

    /// Builds an update with zero lifetimes.
    pub(super) fn fixed_update(
        &self,
        now: LocalTime,
        kind: UpdateKind,
        ia: IaRef<'_>,
        prefix: Prefix,
    ) -> Option<LeaseUpdate> {
        Some(LeaseUpdate {
            kind,
            prefix,
            pool: PoolId(0),
            binding: self.binding_key(ia)?,
            valid_until: ClusterTime::ZERO,
            preferred: Lifetime::ZERO,
            valid: Lifetime::ZERO,
            ack_until: ClusterTime::ZERO,
            client_last_contact: self.cluster_time_at_most(now)?,
            base_version: self.records.reservations.get(prefix)?.since,
            extra: None,
        })
    }
}

fn matches_ia(binding: &BindingKey, ia: IaRef<'_>) -> bool {
    binding.duid.as_bytes() == ia.duid && binding.iaid == ia.iaid
}

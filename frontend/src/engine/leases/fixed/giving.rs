//! R10: who may be given a fixed lease, and for how long. A promise is queued for the store before its Reply leaves.

use super::Knowledge;
use super::untold::Step;
use crate::engine::leases::{Given, IaRef, Leases};
use leasehold_proto::host::{Access, Host, Reservation};
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeWish;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::words::{BindingKey, PoolId, Prefix};
use std::time::Duration;

/// How long an IA is not given a fixed address that it declined. Without a pause it would decline again and again, and
/// never get an address of a pool.
const DECLINED_FOR: Duration = Duration::from_secs(600);

/// Why a host is not given one of its fixed leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoFixed {
    /// Somebody else may have it, or the client has declined it.
    Withheld,
    /// The reservation is for a port, and the client has to claim it first.
    Unclaimed,
    /// The reservation is for a port, and another client had it last. The store knows whether that lease is over.
    Anothers,
    /// It is the client's, but this session may promise nothing now.
    NotNow,
}

impl Leases {
    /// Whether a reservation has begun for this DUID. The caller knows that the client is the reservation's host.
    pub(in crate::engine) fn is_open_to(&self, prefix: Prefix, duid: &[u8]) -> bool {
        self.records.reservations.get(prefix).is_some_and(|reservation| match &reservation.access {
            Access::Open => true,
            Access::Only(only) => only.as_bytes() == duid,
            Access::Paused(_) | Access::Nobody => false,
        })
    }

    /// Whether this client has a fixed lease on record, and may go on having it.
    pub(in crate::engine) fn has_fixed(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let lease = self.records.reservations.get(prefix).and_then(|reservation| reservation.lease.as_ref());
        lease.is_some_and(|lease| {
            lease.state == LeaseState::Active && lease.binding.duid.as_bytes() == ia.duid
        }) && self.is_open_to(prefix, ia.duid)
    }

    /// Computes the lease that a host may be promised for one of its addresses or prefixes. Records nothing.
    ///
    /// # Errors
    /// The reason why the host gets no lease.
    pub fn offer_fixed(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        host: &Host,
        prefix: Prefix,
        wish: LifetimeWish,
    ) -> Result<Given, NoFixed> {
        // During a load, the host may be newer than the reservation.
        let reservation =
            self.records.reservations.get(prefix).filter(|r| r.host.as_ref() == Some(&host.key));
        let reservation = reservation.filter(|r| !self.has_declined(now, ia, r)).ok_or(NoFixed::Withheld)?;
        let is_port = host.key.is_port() && !is_off(Mechanism::OneClientOfPort);
        match &reservation.access {
            Access::Only(duid) if duid.as_bytes() == ia.duid => {}
            Access::Open if !is_port => {}
            Access::Open => return Err(NoFixed::Unclaimed),
            Access::Paused(duid) if duid.as_bytes() == ia.duid => return Err(NoFixed::Unclaimed),
            Access::Only(_) if is_port => return Err(NoFixed::Anothers),
            Access::Only(_) | Access::Paused(_) | Access::Nobody => return Err(NoFixed::Withheld),
        }
        let (extended_from, network) =
            self.fixed_extended_from(now).zip(self.network()).ok_or(NoFixed::NotNow)?;
        let terms = network.fixed_terms(host, ia.link, prefix, wish);
        let valid = terms.valid.min(reservation.bounds.valid_after(now.saturating_since(extended_from)));
        if valid == Lifetime::ZERO {
            return Err(NoFixed::NotNow);
        }
        Ok(Given {
            prefix,
            preferred: terms.preferred.min(valid),
            valid,
            timers: terms.timers.of(valid, terms.valid),
        })
    }

    /// Records that an IA is promised what [`Leases::offer_fixed`] has just returned.
    pub fn promise_fixed(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        given: Given,
        extra: Option<LeaseExtra>,
    ) -> Option<Given> {
        let Given { prefix, preferred, valid, .. } = given;
        let update = self.fixed_update(now, UpdateKind::Promise, ia, prefix)?;
        let valid_until = update.client_last_contact.after_lifetime(valid);
        self.fixed.untold.add(LeaseUpdate { valid_until, preferred, valid, extra, ..update });
        Some(given)
    }

    /// A client releases or declines a reserved address or prefix. Returns whether this can be the client's fixed
    /// lease; the store decides whether it is. If `kind` is `None`, no update is queued.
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
        if !is_host && !reservation.lease.as_ref().is_some_and(|lease| is_of(&lease.binding, ia)) {
            return false;
        }
        let kind = kind.filter(|_| !self.session.is_stopping());
        if let Some(update) = kind.and_then(|kind| self.fixed_update(now, kind, ia, prefix)) {
            self.fixed.untold.add(LeaseUpdate { base_version: self.events_read(), ..update });
        }
        true
    }

    pub(in crate::engine::leases) fn untold_fixed_promise(
        &mut self,
        prefix: Prefix,
    ) -> Option<&mut LeaseUpdate> {
        self.fixed.untold.get_mut(prefix, Step::Promise)
    }

    /// The rare fields that a fixed lease was last promised with.
    pub(in crate::engine::leases) fn extra_of_fixed(&self, prefix: Prefix) -> Option<&LeaseExtra> {
        self.last_extra(prefix).map(|(_, extra)| extra)
    }

    /// Whether the result of [`Leases::extra_of`] belongs to this client, and not to an earlier holder of the address.
    #[must_use]
    pub fn is_extra_of(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        match self.last_extra(prefix) {
            Some((binding, _)) => binding.duid.as_bytes() == ia.duid,
            None => self.has_record_of(ia, prefix),
        }
    }

    fn last_extra(&self, prefix: Prefix) -> Option<(&BindingKey, &LeaseExtra)> {
        if let Some(untold) = self.fixed.untold.get(prefix, Step::Promise) {
            return Some((&untold.binding, untold.extra.as_ref()?));
        }
        let told = self.records.reservations.get(prefix)?.lease.as_ref()?;
        Some((&told.binding, told.extra.as_ref()?))
    }

    /// The session's extension from which the bounds of reservations count. `None`: the session may promise nothing.
    fn fixed_extended_from(&self, now: LocalTime) -> Option<LocalTime> {
        let last =
            self.time.extended_from().filter(|_| self.may_extend(now) && !self.session.is_superseded())?;
        match self.fixed.knowledge {
            Knowledge::Current => Some(last),
            Knowledge::Outdated { extended_from } => extended_from,
            Knowledge::None => None,
        }
    }

    fn has_declined(&self, now: LocalTime, ia: IaRef<'_>, reservation: &Reservation) -> bool {
        let untold = self
            .fixed
            .untold
            .get(reservation.prefix, Step::End)
            .filter(|end| end.kind == UpdateKind::Decline);
        let told = reservation.lease.as_deref().filter(|lease| lease.state == LeaseState::Abandoned);
        let last = untold
            .map(|end| (&end.binding, end.client_last_contact))
            .or(told.map(|l| (&l.binding, l.state_since)));
        last.is_some_and(|(binding, at)| {
            is_of(binding, ia) && self.cluster_time_at_most(now) < Some(at + DECLINED_FOR)
        })
    }

    /// An update that promises no time.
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

fn is_of(binding: &BindingKey, ia: IaRef<'_>) -> bool {
    binding.duid.as_bytes() == ia.duid && binding.iaid == ia.iaid
}

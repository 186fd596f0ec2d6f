//! R10: which client gets a fixed lease, and for how long. A promise is queued for the store before its Reply is
//! sent.

use super::unreported::Step;
use super::{Fixed, Freshness};
use crate::engine::leases::api::{FixedRequest, IaRef, LeaseTerms, LineMatch, NoFixed};
use crate::engine::leases::records::Records;
use crate::engine::leases::session::Session;
use crate::engine::leases::table::LeaseTable;
use leasehold_model::host::DECLINE_BACKOFF;
use leasehold_model::host::{Access, Holder, Host, Reservation};
use leasehold_model::identity::Identity;
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{BindingKey, PoolId, Prefix};
use std::borrow::Cow;

pub(super) fn matches_ia(binding: &BindingKey, ia: IaRef<'_>) -> bool {
    binding.duid.as_bytes() == ia.duid && binding.iaid == ia.iaid
}

/// R10: checks that the reservation's access and line admit this client. The caller has matched it to the host.
fn check_access(
    reservation: &Reservation,
    ia: IaRef<'_>,
    request: FixedRequest<'_>,
) -> Result<(), NoFixed> {
    let FixedRequest {
        is_by_line,
        line,
        interface,
        ..
    } = request;
    let is_port = is_for_one_client_of_port(request);

    match &reservation.access {
        // If the reservation belongs to a line, the line decides first.
        Access::Open if line == LineMatch::Unclaimed => Err(NoFixed::Unclaimed),
        Access::Open | Access::Only(_) if line == LineMatch::Other => Err(NoFixed::OtherClient),
        Access::Paused(_) if line == LineMatch::Other => Err(NoFixed::Withheld),
        Access::Paused(_) if line == LineMatch::Same => Err(NoFixed::Unclaimed),
        Access::Only(_) if line == LineMatch::Same && is_by_line => Ok(()),

        // Otherwise the client does.
        Access::Only(duid) if duid.as_bytes() == ia.duid => Ok(()),
        Access::Only(_) if reservation.is_same_router(interface) => Ok(()),
        Access::Open if !is_port => Ok(()),
        Access::Open => Err(NoFixed::Unclaimed),
        Access::Paused(duid) if duid.as_bytes() == ia.duid => Err(NoFixed::Unclaimed),
        Access::Only(_) if is_port || is_by_line => Err(NoFixed::OtherClient),
        Access::Only(_) | Access::Paused(_) | Access::Nobody => Err(NoFixed::Withheld),
    }
}

/// R10: whether the store must choose one of the clients on a port. Partners might choose different ones.
fn is_for_one_client_of_port(request: FixedRequest<'_>) -> bool {
    request.host.key.is_port() && !request.is_by_line && !is_off(Mechanism::OneClientPerPort)
}

impl Fixed {
    /// Computes the lease that a host may be promised for one of its addresses or prefixes. Records nothing.
    ///
    /// # Errors
    /// See [`NoFixed`].
    pub(in crate::engine::leases) fn offer_fixed(
        &self,
        session: &Session,
        table: &LeaseTable,
        now: LocalTime,
        ia: IaRef<'_>,
        request: FixedRequest<'_>,
        lifetimes: LifetimeHint,
    ) -> Result<LeaseTerms, NoFixed> {
        let FixedRequest { host, prefix, .. } = request;

        // During a load, the host may be newer than the reservation.
        let reservation = table
            .records()
            .reservations
            .get(prefix)
            .filter(|r| r.host.as_ref() == Some(&host.key))
            .ok_or(NoFixed::Withheld)?;
        if self.has_declined(session, now, ia, reservation) {
            return Err(NoFixed::Withheld);
        }

        // R11: a restored reservation may since have passed to another client.
        let is_confirmed = reservation.confirmation.is_confirmed()
            || (request.is_renewed && reservation.confirmation.awaits_renewal());
        if !is_confirmed {
            return Err(NoFixed::Withheld);
        }

        check_access(reservation, ia, request)?;

        // R10: the lease must not run more than one lifetime past the session's autonomy deadline.
        let (extended_from, network) = self
            .extended_from(session, now)
            .zip(table.network().network())
            .ok_or(NoFixed::Unavailable)?;
        let terms = network.fixed_terms(host, ia.link, prefix, lifetimes);
        let valid = terms.valid.min(
            reservation
                .bounds
                .valid_after(now.saturating_since(extended_from)),
        );
        if valid == Lifetime::ZERO {
            return Err(NoFixed::Unavailable);
        }

        Ok(LeaseTerms {
            prefix,
            preferred: terms.preferred.min(valid),
            valid,
            timers: terms.timers.of_lease(valid, (terms.preferred, terms.valid)),
        })
    }

    /// Records a promise of the terms just returned by [`Fixed::offer_fixed`].
    pub(in crate::engine::leases) fn promise_fixed(
        &mut self,
        session: &Session,
        records: &Records,
        now: LocalTime,
        ia: IaRef<'_>,
        terms: LeaseTerms,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseTerms> {
        let LeaseTerms {
            prefix,
            preferred,
            valid,
            ..
        } = terms;
        let update = fixed_update(session, records, now, UpdateKind::Promise, ia, prefix)?;
        let valid_until = update.client_last_contact.after_lifetime(valid);
        let update = LeaseUpdate {
            valid_until,
            preferred,
            valid,
            extra,
            ..update
        };

        let stored = records.reservations.get(prefix)?.lease.as_ref();
        let is_recorded = stored.is_some_and(|lease| {
            lease.state == LeaseState::Active
                && lease.binding == update.binding
                && lease.extra == update.extra
        });
        if !is_recorded || self.new_holders.contains_key(&prefix) {
            self.new_holders.insert(prefix, update.clone());
        }

        self.withdrawn.forget(&update.binding, prefix);
        self.unreported.add(update);
        Some(terms)
    }

    /// The binding and interface that last got a reserved address or prefix, unless it was released or declined. The
    /// lease may have expired.
    pub(crate) fn holder<'a>(
        &'a self,
        records: &'a Records,
        prefix: Prefix,
    ) -> Option<(&'a BindingKey, u64)> {
        if let Some(promise) = self.new_holders.get(&prefix) {
            return Some((
                &promise.binding,
                LeaseExtra::interface(promise.extra.as_ref()),
            ));
        }

        let reservation = records.reservations.get(prefix)?;
        let (binding, state, extra) = match &reservation.lease {
            Some(lease) => (&lease.binding, lease.state, lease.extra.as_ref()),
            // The pool lease is free. Its record may not show that, if its pool has moved to other frontends.
            None if reservation.access == Access::Open => return None,
            None => {
                let (binding, state) = records.binding_and_state(prefix)?;
                (binding, state, None)
            }
        };
        (state == LeaseState::Active).then(|| (binding, LeaseExtra::interface(extra)))
    }

    /// The line that holds a reservation. The line keeps it after its lease has ended, because the partner may have
    /// assigned the lease again. Only the store passes the reservation to another line.
    pub(crate) fn line_of<'r>(&self, reservation: &'r Reservation) -> Option<Cow<'r, Holder>> {
        if let Some(promise) = self.new_holders.get(&reservation.prefix)
            && promise.base_version == reservation.since
        {
            return Some(Cow::Owned(Holder::new(
                &promise.binding,
                promise.extra.as_ref(),
            )));
        }
        if let Some(holder) = &reservation.holder {
            return Some(Cow::Borrowed(holder));
        }

        let lease = reservation.lease.as_ref()?;
        Some(Cow::Owned(Holder::new(
            &lease.binding,
            lease.extra.as_ref(),
        )))
    }

    /// The client that was last promised a reservation since its present host has had it.
    pub(crate) fn client_of<'a>(&'a self, reservation: &'a Reservation) -> Option<Identity<'a>> {
        if let Some(promise) = self.new_holders.get(&reservation.prefix)
            && promise.base_version == reservation.since
        {
            return Some(Identity::of(&promise.binding, promise.extra.as_ref()));
        }

        let lease = reservation.lease.as_ref()?;
        (lease.created >= reservation.since)
            .then(|| Identity::of(&lease.binding, lease.extra.as_ref()))
    }

    /// Releases or declines a reserved address or prefix. Returns whether it could be the client's fixed lease; the
    /// store makes the final decision. Queues no update if `kind` is `None`.
    pub(in crate::engine::leases) fn end_fixed(
        &mut self,
        session: &Session,
        records: &Records,
        now: LocalTime,
        kind: Option<UpdateKind>,
        ia: IaRef<'_>,
        (host, prefix): (Option<&Host>, Prefix),
    ) -> bool {
        let Some(reservation) = records.reservations.get(prefix) else {
            return false;
        };

        let is_host = host.is_some_and(|host| reservation.host.as_ref() == Some(&host.key));
        let has_lease = reservation
            .lease
            .as_ref()
            .is_some_and(|lease| matches_ia(&lease.binding, ia));
        if !is_host && !has_lease {
            return false;
        }

        if let Some(kind) = kind
            && !session.is_stopping()
            && let Some(update) = fixed_update(session, records, now, kind, ia, prefix)
        {
            self.unreported.add(LeaseUpdate {
                base_version: session.events_read(),
                ..update
            });
        }
        true
    }

    /// Asks the store whether a client may take a reservation, for its line if `extra` is set.
    /// Returns whether a decision will follow.
    pub(in crate::engine::leases) fn claim_fixed(
        &mut self,
        session: &Session,
        records: &Records,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        extra: Option<LeaseExtra>,
    ) -> bool {
        if !session.is_connected() || !session.may_return_ranges() {
            return false;
        }
        let Some(claim) = fixed_update(session, records, now, UpdateKind::Adopt, ia, prefix) else {
            return false;
        };

        self.claims.add(now, &claim);
        self.unreported.add(LeaseUpdate { extra, ..claim });
        true
    }

    pub(in crate::engine::leases) fn unreported_promise(
        &mut self,
        prefix: Prefix,
    ) -> Option<&mut LeaseUpdate> {
        self.unreported.get_mut(prefix, Step::Promise)
    }

    /// The client and extra fields of a fixed lease's latest promise.
    pub(in crate::engine::leases) fn last_extra<'a>(
        &'a self,
        records: &'a Records,
        prefix: Prefix,
    ) -> Option<(&'a BindingKey, &'a LeaseExtra)> {
        if let Some(unreported) = self.unreported.get(prefix, Step::Promise) {
            return Some((&unreported.binding, unreported.extra.as_ref()?));
        }
        let stored = records.reservations.get(prefix)?.lease.as_ref()?;
        Some((&stored.binding, stored.extra.as_ref()?))
    }

    /// The session extension from which reservation bounds are measured. `None` if the session cannot promise
    /// anything.
    pub(super) fn extended_from(&self, session: &Session, now: LocalTime) -> Option<LocalTime> {
        let last = session.time().extended_from()?;
        if !session.may_extend(now) || session.is_superseded() {
            return None;
        }

        match self.freshness {
            Freshness::Current | Freshness::OnRequest => Some(last),
            Freshness::Outdated { extended_from } => extended_from,
            Freshness::None => None,
        }
    }

    /// Whether the IA has declined the reservation within [`DECLINE_BACKOFF`].
    fn has_declined(
        &self,
        session: &Session,
        now: LocalTime,
        ia: IaRef<'_>,
        reservation: &Reservation,
    ) -> bool {
        let unreported = self
            .unreported
            .get(reservation.prefix, Step::End)
            .filter(|end| end.kind == UpdateKind::Decline);
        let stored = reservation
            .lease
            .as_deref()
            .filter(|lease| lease.state == LeaseState::Abandoned);

        let last = unreported
            .map(|end| (&end.binding, end.client_last_contact))
            .or(stored.map(|l| (&l.binding, l.state_since)));
        let Some((binding, declined_at)) = last else {
            return false;
        };

        // While cluster time is unknown, the backoff may still be running.
        let now = session.cluster_time_at_most(now);
        matches_ia(binding, ia) && now.is_none_or(|now| now < declined_at + DECLINE_BACKOFF)
    }
}

/// Builds an update with zero lifetimes.
pub(super) fn fixed_update(
    session: &Session,
    records: &Records,
    now: LocalTime,
    kind: UpdateKind,
    ia: IaRef<'_>,
    prefix: Prefix,
) -> Option<LeaseUpdate> {
    let time = session.update_time(now);
    Some(LeaseUpdate {
        unix_secs: time.unix_secs(),
        contact_unix_ms: time.unix_ms,
        requested: false,
        kind,
        prefix,
        pool: PoolId(0),
        binding: records.binding_key(ia)?,
        valid_until: ClusterTime::ZERO,
        preferred: Lifetime::ZERO,
        valid: Lifetime::ZERO,
        ack_until: ClusterTime::ZERO,
        client_last_contact: session.cluster_time_at_most(now)?,
        base_version: records.reservations.get(prefix)?.since,
        extra: None,
    })
}

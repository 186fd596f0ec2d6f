//! Offers, promises and ends the leases of host reservations (R10), by lending `Fixed` the session and the records.

use super::Leases;
use crate::engine::leases::api::{FixedRequest, IaRef, LeaseTerms, NoFixed};
use leasehold_model::host::Host;
use leasehold_proto::lease::{LeaseExtra, UpdateKind};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use std::net::Ipv6Addr;

impl Leases {
    /// See `Fixed::offer_fixed`.
    pub(crate) fn offer_fixed(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        request: FixedRequest<'_>,
        lifetimes: LifetimeHint,
    ) -> Result<LeaseTerms, NoFixed> {
        self.fixed
            .offer_fixed(&self.session, &self.table, now, ia, request, lifetimes)
    }

    /// See `Fixed::promise_fixed`.
    pub(crate) fn promise_fixed(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        terms: LeaseTerms,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseTerms> {
        self.fixed
            .promise_fixed(&self.session, self.table.records(), now, ia, terms, extra)
    }

    /// See `Fixed::end_fixed`.
    pub(crate) fn end_fixed(
        &mut self,
        now: LocalTime,
        kind: Option<UpdateKind>,
        ia: IaRef<'_>,
        host: Option<&Host>,
        prefix: Prefix,
    ) -> bool {
        self.fixed.end_fixed(
            &self.session,
            self.table.records(),
            now,
            kind,
            ia,
            (host, prefix),
        )
    }

    /// See `Fixed::record_withdrawal`.
    pub(crate) fn record_withdrawal(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        peer_address: Ipv6Addr,
        prefix: Prefix,
    ) -> bool {
        self.fixed.record_withdrawal(
            &self.session,
            self.table.records(),
            now,
            ia,
            peer_address,
            prefix,
        )
    }

    /// See `Fixed::release_withdrawn`.
    pub(crate) fn release_withdrawn(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        peer_address: Ipv6Addr,
        is_listed: impl Fn(Prefix) -> bool,
    ) {
        self.fixed.release_withdrawn(
            &self.session,
            self.table.records(),
            now,
            ia,
            peer_address,
            is_listed,
        );
    }

    /// See `Fixed::claim_fixed`.
    pub(crate) fn claim_fixed(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        extra: Option<LeaseExtra>,
    ) -> bool {
        // The client is waiting for the store's decision.
        self.session.stop_gathering();
        self.fixed
            .claim_fixed(&self.session, self.table.records(), now, ia, prefix, extra)
    }
}

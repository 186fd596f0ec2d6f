//! R7: operations for leases of which this frontend has no record. The store or the range's owner decides about them.

use super::Leases;
use crate::engine::leases::api::{IaRef, LeaseRequest, LeaseTerms, Owner};
use crate::engine::leases::claims::ClaimedLease;
use crate::engine::leases::effects::ReplyEffects;
use leasehold_model::session::Inquiry;
use leasehold_proto::lease::{LeaseExtra, LeaseState};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{LinkId, Prefix};

/// As many inquiries as a partner can have outstanding.
const POSTPONED_MAX: usize = 256;

impl Leases {
    /// What the client would be promised after [`Leases::adopt`], for an Advertise. Sends no request.
    ///
    /// Returns `None` if the request could not be made, for example without the store, or if the client is at its
    /// limit of leases. The limits depend on the relay's port, which is in `extra`.
    pub(crate) fn offer_adoption(
        &self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<LeaseExtra>,
    ) -> Option<LeaseTerms> {
        let update = self.claims.adoptions.adoption(
            &self.session,
            &self.table,
            now,
            ClaimedLease {
                ia,
                prefix,
                lifetimes,
                extra,
            },
        )?;

        // A lease that is shorter than configured needs earlier timers.
        let pool = self.table.network().pool(update.pool)?;
        let settings = pool.timers_for(lifetimes);
        let timers = settings.of_lease(update.valid, pool.desired(lifetimes));
        Some(LeaseTerms {
            prefix,
            preferred: update.preferred,
            valid: update.valid,
            timers,
        })
    }

    /// Asks the store to *adopt* a lease: to record it for this IA, which claims to hold it or is returning to it.
    /// Returns whether the request is pending. `Adoptions::adoption` has the conditions.
    pub(crate) fn adopt(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        lifetimes: LifetimeHint,
        extra: Option<LeaseExtra>,
    ) -> bool {
        // The client is waiting for the store's decision.
        self.session.stop_gathering();
        self.claims.adopt(
            &self.session,
            &self.table,
            now,
            ClaimedLease {
                ia,
                prefix,
                lifetimes,
                extra,
            },
        )
    }

    /// See `Claims::inquire`.
    pub(crate) fn inquire(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        wanted: Option<&LeaseRequest<'_>>,
    ) -> bool {
        self.claims
            .inquire(&self.session, &self.table, now, ia, prefix, wanted)
    }

    /// Answers a partner's inquiry about a lease in one of this session's ranges.
    pub(super) fn answer_inquiry(&mut self, now: LocalTime, inquiry: Inquiry) {
        let Inquiry {
            ref binding,
            prefix,
            pool,
            may_assign,
            is_returning,
            ..
        } = inquiry;
        let ia = IaRef::of(binding);

        // An authoritative answer requires a complete load, ownership of the range, and autonomy.
        if !self.session.is_loaded()
            || self.owner_of(prefix) != Owner::Me
            || !self.is_autonomous(now, pool)
        {
            return;
        }

        let is_free = self
            .table
            .records()
            .of(prefix)
            .is_none_or(|record| record.state() == LeaseState::Free);
        let is_theirs = self.table.records().has_record_of(ia, prefix);
        if !is_free && is_theirs {
            // The partner gets the record through its event stream.
            return;
        }

        if is_free && may_assign && self.session.may_extend(now) {
            let pools = [pool];
            let wanted = LeaseRequest {
                hint: Some(prefix),
                is_returning,
                extra: inquiry.extra.as_ref(),
                ..LeaseRequest::of(&pools)
            };

            // The partner sends the Reply.
            let mut effects = ReplyEffects::default();
            let is_assignable = self
                .offer(now, ia, &wanted, &mut effects)
                .is_ok_and(|terms| terms.prefix == prefix);
            let is_unrecorded = self.table.records().find(prefix).is_none();
            if is_assignable && self.create(now, ia, &wanted, &mut effects).is_ok() {
                // The partner counts only the renewals that are denied (R11).
                if is_unrecorded {
                    self.claims.unknown.record(now);
                }
                return;
            }

            if effects.awaits_range(ia.kind) && self.postponed_inquiries.len() < POSTPONED_MAX {
                return self.postponed_inquiries.push(inquiry);
            }
        }

        self.claims.inquiries.deny(inquiry);
    }

    pub(super) fn answer_postponed_inquiries(&mut self, now: LocalTime) {
        for inquiry in std::mem::take(&mut self.postponed_inquiries) {
            self.session.stop_gathering();
            self.answer_inquiry(now, inquiry);
        }
    }

    /// See `Claims::describe_claims`.
    pub(crate) fn describe_claims(&self, link: LinkId, duid: &[u8]) -> Vec<String> {
        self.claims
            .describe_claims(&self.session, &self.table, link, duid)
    }
}

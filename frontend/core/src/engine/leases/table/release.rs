//! Ends leases that clients release, decline or stop using (R9).

use super::LeaseTable;
use crate::engine::leases::api::IaRef;
use crate::engine::leases::records::{LeaseUse, Record};
use crate::engine::leases::session::Session;
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{LogIndex, Prefix};
use smallvec::SmallVec;

impl LeaseTable {
    /// Handles a client's Release, which was sent after the log index `sent_after` was committed (R12).
    ///
    /// Returns false if the lease does not belong to this IA or the session is closed.
    pub(in crate::engine::leases) fn release(
        &mut self,
        session: &Session,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        sent_after: LogIndex,
    ) -> bool {
        let was_active = self
            .records
            .of(prefix)
            .is_some_and(|record| record.state() == LeaseState::Active);
        let has_ended = self.end(
            session,
            session.cluster_time_at_most(now),
            ia,
            prefix,
            UpdateKind::Release,
        );

        if was_active
            && has_ended
            && let Some(at) = self.records.find(prefix)
        {
            self.dirty.raise_base_version(&self.records, at, sent_after);
        }
        has_ended
    }

    /// Quarantines an address that the client found in use. If the client has reached its decline limit (SEC-02), the
    /// lease is released instead and is not assigned to this client again.
    ///
    /// Returns false if the lease does not belong to this IA or the session is closed.
    pub(in crate::engine::leases) fn decline(
        &mut self,
        session: &Session,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
    ) -> bool {
        let limit = self.network.limits_of(ia).declines_per_client;
        let contact = session.cluster_time_at_most(now);
        let is_held = self.records.last_contact(ia, prefix).is_some();

        if is_held
            && let Some(pool) = self.network.pool_of(prefix)
            && let Some(ranges) = self.ranges.pool_in_demand(pool.id)
        {
            ranges.demand.record_decline();
        }

        if is_held
            && self
                .records
                .counts_of_client(ia)
                .is_some_and(|leases| leases.declined() >= limit)
        {
            self.counts.declines_over_limit += 1;
            let has_ended = self.end(session, contact, ia, prefix, UpdateKind::Release);
            if has_ended && let Some(at) = self.records.find(prefix) {
                self.records.set_usage(at, LeaseUse::Refused);
            }
            return has_ended;
        }

        self.end(session, contact, ia, prefix, UpdateKind::Decline)
    }

    /// R9: releases the IA's Active leases that a renewal omits, and marks the `used` ones as renewed (SEC-02).
    pub(in crate::engine::leases) fn release_unused(
        &mut self,
        session: &Session,
        now: LocalTime,
        ia: IaRef<'_>,
        used: &[Prefix],
    ) {
        // The renewal says nothing about the leases of another client on the line.
        let active = self
            .records
            .held(ia)
            .filter(|r| r.state() == LeaseState::Active && r.is_bound_to(ia));
        let is_settled = |r: &&Record| r.usage() == LeaseUse::Renewed && used.contains(&r.prefix());
        let mut unsettled = active.filter(|r| !is_settled(r)).map(Record::prefix);

        // Fast path for nearly every renewal.
        let Some(first) = unsettled.next() else {
            return;
        };
        let changing: SmallVec<Prefix, 2> = std::iter::once(first).chain(unsettled).collect();

        for prefix in changing {
            if !used.contains(&prefix) {
                if self.is_proven_unused(session, now, prefix) {
                    // The last contact stays, so that a returning client gets the lease that it used.
                    self.end(session, None, ia, prefix, UpdateKind::Release);
                }
            } else if let Some(at) = self.records.find(prefix) {
                self.records.set_usage(at, LeaseUse::Renewed);
            }
        }
    }

    /// R9: whether a renewal that omits this lease shows that the client does not use it. It shows nothing if the
    /// lease's Reply may have reached the client after the renewal was sent.
    fn is_proven_unused(&self, session: &Session, now: LocalTime, prefix: Prefix) -> bool {
        let is_old = self.records.of(prefix).is_some_and(|record| {
            session
                .cluster_time_at_most(now)
                .is_some_and(|now| now > record.contact() + session.round_trip_max())
        });
        is_old && !is_off(Mechanism::UnusedReleased)
    }

    /// Ends an Active lease of this IA and queues the update. Returns whether the lease has ended, now or earlier.
    fn end(
        &mut self,
        session: &Session,
        contact: Option<ClusterTime>,
        ia: IaRef<'_>,
        prefix: Prefix,
        kind: UpdateKind,
    ) -> bool {
        let Some(at) = self
            .records
            .find(prefix)
            .filter(|at| self.records.belongs(*at, ia))
        else {
            return false;
        };
        let Some(record) = self.records.get_mut(at) else {
            return false;
        };

        match record.state() {
            LeaseState::Free => return false,
            _ if session.has_closed() => return false,
            LeaseState::Active => {}
            // Already ended.
            _ => return true,
        }

        if let Some(contact) = contact {
            record.set_contact(contact);
        }
        let state = if kind == UpdateKind::Decline {
            LeaseState::Abandoned
        } else {
            LeaseState::Released
        };
        self.records.set_state(at, state);
        self.dirty
            .enqueue(&mut self.records, at, kind, ClusterTime::ZERO, false);
        true
    }
}

//! Applies sessions' promises, releases and declines, enforcing R1, R2, R4 and R5.
//!
//! Every change sets the record's version to the log index and is sent to the relationship's sessions.

use super::clamp::is_same_promise;
use super::reclaim::could_have_extended;
use crate::machine::Machine;
use crate::machine::command::{FORMAT_LEASES_FOLLOW, FORMAT_QUARANTINE_RESUMES, FORMAT_TIMES_BOUNDED};
use crate::machine::network::PoolState;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LogIndex, PoolId, RelationshipId};
use std::sync::Arc;

/// A lease's current pool, which differs from the update's if the session has not seen a configuration change yet.
#[derive(Clone, Copy)]
pub(super) struct LeasePool {
    pub(super) pool: PoolId,
    pub(super) relationship: RelationshipId,
}

impl LeasePool {
    /// The recipients of a lease changed by `sender`.
    fn audience(self, sender: Epoch, with_sender: bool) -> Audience {
        if with_sender {
            Audience::Relationship(self.relationship)
        } else {
            Audience::RelationshipExcept(self.relationship, sender)
        }
    }
}

impl Machine {
    pub(in crate::machine) fn apply_update(
        &mut self,
        epoch: Epoch,
        update: &LeaseUpdate,
        out: &mut Applied,
    ) -> Result<(), UpdateRefusal> {
        let pool = self.pool_of_update(update).ok_or(UpdateRefusal::UnknownPool)?;
        let matches_pool = pool.pool.range_of(update.prefix).is_some()
            && pool.pool.kind == update.binding.kind
            && pool.pool.link == update.binding.link;
        if !matches_pool {
            return Err(UpdateRefusal::UnknownPool);
        }
        let home = LeasePool { pool: pool.pool.id, relationship: pool.pool.relationship };
        let record = self.leases.get(&update.prefix).cloned();
        self.fence(epoch, update, pool, record.as_deref())?;
        let bounded = (self.format >= FORMAT_TIMES_BOUNDED)
            .then(|| self.clamp_times(epoch, update, pool, record.as_deref()))
            .flatten();
        self.counters.times_bounded +=
            u64::from(bounded.as_ref().is_some_and(|clamped| !is_same_promise(update, clamped)));
        let update = bounded.as_ref().unwrap_or(update);
        match (update.kind, record) {
            (UpdateKind::Promise, None) => self.create(epoch, update, home, out),
            (UpdateKind::Promise, Some(record)) => self.promise_existing(epoch, update, &record, home, out),
            (UpdateKind::Adopt, record) => self.adopt(epoch, update, record.as_deref(), home, out),
            (UpdateKind::Release | UpdateKind::Decline, None) => Err(UpdateRefusal::UnknownLease),
            (UpdateKind::Release, Some(record)) => {
                self.end(epoch, update, &record, LeaseState::Released, out)
            }
            (UpdateKind::Decline, Some(record)) => {
                self.end(epoch, update, &record, LeaseState::Abandoned, out)
            }
        }
    }

    /// R4: refuses updates from fully expired sessions and from frontends outside the lease's relationship.
    fn fence(
        &self,
        epoch: Epoch,
        update: &LeaseUpdate,
        pool: &PoolState,
        record: Option<&Lease>,
    ) -> Result<(), UpdateRefusal> {
        let Some(session) = self.sessions.get(&epoch) else { return Err(UpdateRefusal::Fenced) };
        // `acked_until` is specific to one assignment (R2). That of another client's record, or of a replacement
        // pool's, does not bound this session's promises.
        let assignment = record.filter(|record| {
            self.is_same_assignment(record, update)
                && (self.format < FORMAT_LEASES_FOLLOW || could_have_extended(session, record))
        });
        // Ignore `acked_until` if the frontend was removed from the configuration, or the session could keep raising
        // it and never fully expire. The store still waits for its promises (R2).
        let assignment = assignment.filter(|_| self.is_extendable(session));
        let acked_until = assignment.map_or(ClusterTime::ZERO, |r| r.acked_until);
        if self.is_fully_expired(session, pool, acked_until) && !is_off(Mechanism::LateUpdates) {
            return Err(UpdateRefusal::Fenced);
        }
        if !self.may_report(pool.pool.relationship, session) {
            return Err(UpdateRefusal::NotGranted);
        }
        Ok(())
    }

    /// Whether an update matches the recorded client and pool. The lease may have migrated to another pool since the
    /// session saw it.
    pub(super) fn is_same_assignment(&self, record: &Lease, update: &LeaseUpdate) -> bool {
        record.binding == update.binding
            && (record.pool == update.pool || self.format >= FORMAT_LEASES_FOLLOW)
    }

    /// R1: a new assignment must lie in a range granted to the session. Frontends check this too. Closed ranges
    /// count, because a superseded session may report earlier promises late.
    ///
    /// After a configuration change, an update may specify the new pool for a lease assigned from a range of the old
    /// one.
    fn owns_range(&self, epoch: Epoch, update: &LeaseUpdate) -> bool {
        let owns = |pool: &PoolState| {
            let range = pool.pool.range_of(update.prefix).and_then(|range| self.ranges.get(&range));
            range.is_some_and(|range| range.owner() == Some(epoch))
        };
        let is_compatible = |pool: &&PoolState| {
            (pool.pool.kind, pool.pool.link) == (update.binding.kind, update.binding.link)
        };
        self.pools.get(&update.pool).is_some_and(owns)
            || self.format >= FORMAT_LEASES_FOLLOW && self.pools.values().filter(is_compatible).any(owns)
    }

    fn create(
        &mut self,
        epoch: Epoch,
        update: &LeaseUpdate,
        home: LeasePool,
        out: &mut Applied,
    ) -> Result<(), UpdateRefusal> {
        let is_granted = self.owns_range(epoch, update) && !self.reservations.blocks(update.prefix);
        if !is_granted && !is_off(Mechanism::StoreFence) {
            return Err(UpdateRefusal::NotGranted);
        }
        let lease = self.fresh_lease(epoch, update, home);
        self.record_two_addresses(epoch, &lease);
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
        self.emit_lease(update, home.audience(epoch, update.pool != home.pool), out);
        Ok(())
    }

    /// The log index from which sessions may know of an assignment that this session reports now. If the session was
    /// superseded or its frontend left the relationship, it created the assignment before learning that, so the index
    /// is backdated.
    fn creation_index(&self, epoch: Epoch, home: LeasePool) -> LogIndex {
        let Some(session) = self.sessions.get(&epoch) else { return self.applied };
        let superseded = session.superseded_by.map(|_| session.superseded_index);
        let left = self.left_at(home.relationship, session);
        superseded.into_iter().chain(left).min().unwrap_or(self.applied)
    }

    /// Creates the record of a new assignment, which does not inherit `acked_until` (R2).
    pub(super) fn fresh_lease(&self, epoch: Epoch, update: &LeaseUpdate, home: LeasePool) -> Lease {
        Lease {
            prefix: update.prefix,
            pool: home.pool,
            binding: update.binding.clone(),
            state: LeaseState::Active,
            state_since: self.time,
            valid_until: update.valid_until,
            preferred: update.preferred,
            valid: update.valid,
            acked_until: update.ack_until,
            client_last_contact: update.client_last_contact,
            epoch,
            version: self.applied,
            others_version: LogIndex(0),
            created: self.creation_index(epoch, home),
            extra: update.extra.clone(),
        }
    }

    /// R5 and R2: applies a promise for an address that already has a record.
    pub(super) fn promise_existing(
        &mut self,
        epoch: Epoch,
        update: &LeaseUpdate,
        record: &Lease,
        home: LeasePool,
        out: &mut Applied,
    ) -> Result<(), UpdateRefusal> {
        if record.state == LeaseState::Free {
            return self.create(epoch, update, home, out);
        }
        let is_other = !self.is_same_assignment(record, update);
        if is_other && !is_off(Mechanism::FirstCommitWins) {
            // R8: the lease committed first wins. The same client in a pool and its replacement is not a conflict.
            if record.binding != update.binding {
                self.record_two_clients(epoch, update, record);
            }
            return Err(UpdateRefusal::OtherClient);
        }
        let mut lease =
            if is_other { self.fresh_lease(epoch, update, home) } else { self.acknowledge(record, update) };
        let migrates = lease.pool != home.pool;
        let before = self.pools.get(&lease.pool).filter(|_| migrates).map(|state| state.pool.relationship);
        if migrates {
            lease = self.lease_in_pool(home.pool, &lease);
        }
        self.stamp(&mut lease, epoch);
        // Only some ended leases become active again. A declined address stays in quarantine, whatever the client's
        // other partner promised meanwhile.
        let revived = record.state.is_revivable();
        if revived {
            lease.state = LeaseState::Active;
            lease.state_since = self.time;
            self.counters.reactivated += 1;
        }
        // The quarantine ended before this promise was reported. The address must not be freed while the promise is
        // valid.
        let requarantined = record.state == LeaseState::Reset && self.format >= FORMAT_QUARANTINE_RESUMES;
        if requarantined {
            lease.state = LeaseState::Abandoned;
        }
        self.put_lease(lease);
        // Include the sender if it revived the record, because its stream has already reported the lease as ended.
        self.emit_lease(update, home.audience(epoch, revived || requarantined || migrates), out);
        if let Some(before) = before.filter(|before| *before != home.relationship) {
            self.emit_lease(update, Audience::Relationship(before), out);
        }
        Ok(())
    }

    /// The store's part of R3: within one assignment, `acked_until` and the expiry never decrease (R2).
    fn acknowledge(&self, record: &Lease, update: &LeaseUpdate) -> Lease {
        let mut lease = record.clone();
        let lowers = is_off(Mechanism::MaxMerge);
        if lowers || update.valid_until >= record.valid_until {
            lease.valid_until = update.valid_until;
            lease.preferred = update.preferred;
        }
        // The margin must cover the longest promise that may still be valid. While `acked_until` does not advance,
        // later promises are shorter but end at the same time, and the Reply with the shorter one may be lost.
        lease.valid = record.valid.max(update.valid);
        lease.acked_until = if lowers { update.ack_until } else { record.acked_until.max(update.ack_until) };
        lease.client_last_contact = record.client_last_contact.max(update.client_last_contact);
        if update.extra.is_some() {
            lease.extra.clone_from(&update.extra);
        }
        lease
    }

    /// Sets the record's session and version. Also keeps the version of the last change by another session, so that a
    /// late promise cannot hide that change from a session that has not seen it.
    pub(super) fn stamp(&self, lease: &mut Lease, epoch: Epoch) {
        if lease.epoch != epoch {
            lease.others_version = lease.version;
        }
        lease.epoch = epoch;
        lease.version = self.applied;
    }

    /// R2: a Release or Decline is refused when another session changed the record since the version it was based on.
    fn release_refusal(epoch: Epoch, update: &LeaseUpdate, record: &Lease) -> Option<UpdateRefusal> {
        if record.binding != update.binding {
            return Some(UpdateRefusal::OtherClient);
        }
        let by_others = if record.epoch == epoch { record.others_version } else { record.version };
        let changed = by_others > update.base_version && !is_off(Mechanism::RecordVersions);
        changed.then_some(UpdateRefusal::ChangedSince)
    }

    fn end(
        &mut self,
        epoch: Epoch,
        update: &LeaseUpdate,
        record: &Lease,
        state: LeaseState,
        out: &mut Applied,
    ) -> Result<(), UpdateRefusal> {
        // The record may belong to an earlier pool, and so to another relationship.
        let Some(relationship) = self.pools.get(&record.pool).map(|p| p.pool.relationship) else {
            return Err(UpdateRefusal::UnknownLease);
        };
        if !self.sessions.get(&epoch).is_some_and(|s| self.may_report(relationship, s)) {
            return Err(UpdateRefusal::NotGranted);
        }
        if let Some(refusal) = Self::release_refusal(epoch, update, record) {
            // The sender has already dropped the lease, so send it the current record.
            out.emit(Audience::Session(epoch), StoreEvent::Lease(Arc::new(record.clone())));
            return Err(refusal);
        }
        let ends = match record.state {
            LeaseState::Active => true,
            // An address that was found in use stays in quarantine, even if its lease had already ended.
            LeaseState::Expired | LeaseState::Released | LeaseState::Reset => state == LeaseState::Abandoned,
            LeaseState::Free => return Err(UpdateRefusal::UnknownLease),
            LeaseState::Abandoned | LeaseState::PendingFree | LeaseState::FreeBackup => false,
        };
        if ends {
            let mut lease = record.clone();
            lease.state = state;
            lease.state_since = self.time;
            lease.client_last_contact = record.client_last_contact.max(update.client_last_contact);
            self.stamp(&mut lease, epoch);
            self.put_lease(lease);
        }
        self.emit_lease(update, Audience::Relationship(relationship), out);
        Ok(())
    }

    pub(super) fn emit_lease(&self, update: &LeaseUpdate, audience: Audience, out: &mut Applied) {
        if let Some(lease) = self.leases.get_recent(update.prefix) {
            out.emit(audience, StoreEvent::Lease(Arc::clone(lease)));
        }
    }
}

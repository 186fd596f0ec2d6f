//! Lease updates: promises, releases and declines of sessions, checked against R1, R2, R4 and R5.
//!
//! Every change gives a record a new version, the log index, and is told to the sessions of the relationship.

use super::freeing::could_have_extended;
use super::told_times::promises_alike;
use crate::machine::Machine;
use crate::machine::command::{FORMAT_LEASES_FOLLOW, FORMAT_QUARANTINE_RESUMES, FORMAT_TIMES_BOUNDED};
use crate::machine::network::PoolState;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, LogIndex, PoolId, RelationshipId};
use std::sync::Arc;

/// Where a lease belongs now. The session may not have read yet that another pool has its address.
#[derive(Clone, Copy)]
pub(super) struct LeasePool {
    pub(super) pool: PoolId,
    pub(super) relationship: RelationshipId,
}

impl LeasePool {
    /// Who is told of a lease that a session has changed. `with_sender`: that session, too.
    fn audience(self, sender: Epoch, with_sender: bool) -> Audience {
        if with_sender {
            Audience::Relationship(self.relationship)
        } else {
            Audience::RelationshipExcept(self.relationship, sender)
        }
    }
}

impl Machine {
    pub(in crate::machine) fn take_update(
        &mut self,
        epoch: Epoch,
        update: &LeaseUpdate,
        out: &mut Applied,
    ) -> Result<(), UpdateRefusal> {
        let pool = self.pool_of_update(update).ok_or(UpdateRefusal::UnknownPool)?;
        let fits = pool.pool.range_of(update.prefix).is_some()
            && pool.pool.kind == update.binding.kind
            && pool.pool.link == update.binding.link;
        if !fits {
            return Err(UpdateRefusal::UnknownPool);
        }
        let home = LeasePool { pool: pool.pool.id, relationship: pool.pool.relationship };
        let record = self.leases.get(&update.prefix).cloned();
        self.fence(epoch, update, pool, record.as_deref())?;
        let bounded = (self.format >= FORMAT_TIMES_BOUNDED)
            .then(|| self.times_bounded(epoch, update, pool, record.as_deref()))
            .flatten();
        self.counters.times_bounded +=
            u64::from(bounded.as_ref().is_some_and(|sound| !promises_alike(update, sound)));
        let update = bounded.as_ref().unwrap_or(update);
        match (update.kind, record) {
            (UpdateKind::Promise, None) => self.create(epoch, update, home, out),
            (UpdateKind::Promise, Some(record)) => self.promise_on_record(epoch, update, &record, home, out),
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

    /// R4: refuses late updates of a session that is dead for certain, and updates of a frontend that is no partner of
    /// the lease's relationship.
    fn fence(
        &self,
        epoch: Epoch,
        update: &LeaseUpdate,
        pool: &PoolState,
        record: Option<&Lease>,
    ) -> Result<(), UpdateRefusal> {
        let Some(session) = self.sessions.get(&epoch) else { return Err(UpdateRefusal::Fenced) };
        // `acked_until` belongs to one holding (R2). If the record is of another client, or of a pool that replaced
        // this one, its `acked_until` says nothing about promises of this session.
        let same_holding = record.filter(|record| {
            self.is_same_holding(record, update)
                && (self.format < FORMAT_LEASES_FOLLOW || could_have_extended(session, record))
        });
        // If its frontend left the configuration, `acked_until` does not count: the session could keep raising it and
        // never be dead for certain. The store still waits for what the session promised (R2).
        let same_holding = same_holding.filter(|_| self.is_extendable(session));
        let acked_until = same_holding.map_or(ClusterTime::ZERO, |r| r.acked_until);
        if self.is_dead(session, pool, acked_until) && !is_off(Mechanism::LateUpdates) {
            return Err(UpdateRefusal::Fenced);
        }
        if !self.may_tell(pool.pool.relationship, session) {
            return Err(UpdateRefusal::NotGranted);
        }
        Ok(())
    }

    /// Whether an update is about the client and the pool on record. The lease may have gone over to another pool since
    /// the session read of it.
    pub(super) fn is_same_holding(&self, record: &Lease, update: &LeaseUpdate) -> bool {
        record.binding == update.binding
            && (record.pool == update.pool || self.format >= FORMAT_LEASES_FOLLOW)
    }

    /// R1: refuses a new holding unless its range is granted to that session. Frontends check this too. Closed ranges
    /// count as granted: a superseded session's late updates tell what it promised before.
    ///
    /// A session that has read of a change names the pool that offers the address now, but gave the lease out of a
    /// range of the pool before.
    fn owns_range(&self, epoch: Epoch, update: &LeaseUpdate) -> bool {
        let owns = |pool: &PoolState| {
            let range = pool.pool.range_of(update.prefix).and_then(|range| self.ranges.get(&range));
            range.is_some_and(|range| range.owner() == Some(epoch))
        };
        let is_alike = |pool: &&PoolState| {
            (pool.pool.kind, pool.pool.link) == (update.binding.kind, update.binding.link)
        };
        self.pools.get(&update.pool).is_some_and(owns)
            || self.format >= FORMAT_LEASES_FOLLOW && self.pools.values().filter(is_alike).any(owns)
    }

    fn create(
        &mut self,
        epoch: Epoch,
        update: &LeaseUpdate,
        home: LeasePool,
        out: &mut Applied,
    ) -> Result<(), UpdateRefusal> {
        let is_granted = self.owns_range(epoch, update) && !self.reservations.bars(update.prefix);
        if !is_granted && !is_off(Mechanism::StoreFence) {
            return Err(UpdateRefusal::NotGranted);
        }
        let lease = self.fresh_lease(epoch, update, home);
        self.note_two_addresses(epoch, &lease);
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
        self.tell_lease(update, home.audience(epoch, update.pool != home.pool), out);
        Ok(())
    }

    /// The log index since which sessions may know of a holding that this session creates now. A session that was
    /// superseded, or whose frontend left the relationship, created it before it read of that. Nobody else was told of
    /// the holding before now, but that session itself knows it.
    fn born(&self, epoch: Epoch, home: LeasePool) -> LogIndex {
        let Some(session) = self.sessions.get(&epoch) else { return self.applied };
        let superseded = session.superseded_by.map(|_| session.superseded_index);
        let left = self.left_at(home.relationship, session);
        superseded.into_iter().chain(left).min().unwrap_or(self.applied)
    }

    /// A new holding of an address: acked_until begins anew (R2).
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
            born: self.born(epoch, home),
            extra: update.extra.clone(),
        }
    }

    /// R5 and R2: a partner promises an address of which there is a record.
    pub(super) fn promise_on_record(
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
        let is_other = !self.is_same_holding(record, update);
        if is_other && !is_off(Mechanism::CommittedFirstStays) {
            // R8: the lease that was committed first stays. It is no conflict if one client has a lease of a pool and
            // one of the pool that replaced it.
            if record.binding != update.binding {
                self.note_two_clients(epoch, update, record);
            }
            return Err(UpdateRefusal::OtherClient);
        }
        let mut lease =
            if is_other { self.fresh_lease(epoch, update, home) } else { self.acknowledge(record, update) };
        let goes_over = lease.pool != home.pool;
        let before = self.pools.get(&lease.pool).filter(|_| goes_over).map(|state| state.pool.relationship);
        if goes_over {
            lease = self.lease_of(home.pool, &lease);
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
        // Its quarantine ended before this promise was told. It must not become free while the promise is in force.
        let is_declined_anew = record.state == LeaseState::Reset && self.format >= FORMAT_QUARANTINE_RESUMES;
        if is_declined_anew {
            lease.state = LeaseState::Abandoned;
        }
        self.put_lease(lease);
        // The session that made the record active again is told too. Its stream first tells it that the lease had
        // ended.
        self.tell_lease(update, home.audience(epoch, revived || is_declined_anew || goes_over), out);
        if let Some(before) = before.filter(|before| *before != home.relationship) {
            self.tell_lease(update, Audience::Relationship(before), out);
        }
        Ok(())
    }

    /// R3, the store's part: within one holding, `acked_until` and the moment of expiry are only raised, never lowered
    /// (R2).
    fn acknowledge(&self, record: &Lease, update: &LeaseUpdate) -> Lease {
        let mut lease = record.clone();
        let lowers = is_off(Mechanism::MaxMerge);
        if lowers || update.valid_until >= record.valid_until {
            lease.valid_until = update.valid_until;
            lease.preferred = update.preferred;
        }
        // The guard must cover the longest promise that may still be in force. While `acked_until` stands still, later
        // promises are shorter but end at the same moment, and the Reply with the shorter one may be lost.
        lease.valid = record.valid.max(update.valid);
        lease.acked_until = if lowers { update.ack_until } else { record.acked_until.max(update.ack_until) };
        lease.client_last_contact = record.client_last_contact.max(update.client_last_contact);
        if update.extra.is_some() {
            lease.extra.clone_from(&update.extra);
        }
        lease
    }

    /// Notes which session changes a record, and the record's new version. Also keeps the version of the last change by
    /// another session. Otherwise a late promise could hide that change from a session that has not read of it.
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
        if !self.sessions.get(&epoch).is_some_and(|s| self.may_tell(relationship, s)) {
            return Err(UpdateRefusal::NotGranted);
        }
        if let Some(refusal) = Self::release_refusal(epoch, update, record) {
            // The sender has already forgotten the lease. The event tells it what the record says.
            out.tell(Audience::Session(epoch), StoreEvent::Lease(Arc::new(record.clone())));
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
        self.tell_lease(update, Audience::Relationship(relationship), out);
        Ok(())
    }

    pub(super) fn tell_lease(&self, update: &LeaseUpdate, audience: Audience, out: &mut Applied) {
        if let Some(lease) = self.leases.just_changed(update.prefix) {
            out.tell(audience, StoreEvent::Lease(Arc::clone(lease)));
        }
    }
}

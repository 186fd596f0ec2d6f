//! Sessions' updates of fixed leases: promises, releases, declines, and claims of clients on a port.
//!
//! A host may use several DUIDs or IAIDs, and the record names the latest binding. The record's `acked_until` is when
//! the promises to the other bindings end.

use super::record::ReservationRecord;
use crate::machine::Machine;
use crate::machine::outcome::Applied;
use leasehold_proto::host::{Access, Reservation};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeWish;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, LogIndex, PoolId, Prefix};
use std::sync::Arc;

impl Machine {
    /// Takes the updates of one batch. An update that comes too late changes nothing, and its session is not told.
    pub(in crate::machine) fn take_fixed(
        &mut self,
        epoch: Epoch,
        updates: &[LeaseUpdate],
        out: &mut Applied,
    ) {
        for update in updates {
            let Some(old) = self.reservations.get(&update.prefix) else { continue };
            let new = match update.kind {
                UpdateKind::Promise => self.promised(epoch, update, old.clone()),
                UpdateKind::Release => self.given_up(epoch, update, old.clone(), LeaseState::Released),
                UpdateKind::Decline => self.given_up(epoch, update, old.clone(), LeaseState::Abandoned),
                UpdateKind::Adopt => self.claimed(update, old.clone()),
            };
            let Some(new) = new else { continue };
            let is_told = !is_only_renewed(&old.shared, &new.shared);
            if let Some(lease) = new.shared.lease.as_deref().filter(|_| update.kind != UpdateKind::Adopt) {
                self.list_lease(old.shared.lease.clone(), lease);
            }
            if is_told { self.reservations.put(new, out) } else { self.reservations.put_untold(new) }
        }
    }

    fn promised(
        &self,
        epoch: Epoch,
        update: &LeaseUpdate,
        mut record: ReservationRecord,
    ) -> Option<ReservationRecord> {
        // A promise with a `base_version` before `oldest` is over: an earlier wait has outlasted it.
        let former = record.wait.as_ref().and_then(|wait| wait.former);
        let oldest = former.map_or(record.shared.since, |former| former.since);
        if !(oldest..=record.shared.since).contains(&update.base_version) {
            return None;
        }
        // A broken frontend must not hold an address for ever.
        let latest = self.all_fixed_over_from_now();
        let mut lease = Lease {
            prefix: update.prefix,
            pool: PoolId(0),
            binding: update.binding.clone(),
            state: LeaseState::Active,
            state_since: self.time,
            valid_until: update.valid_until.min(latest),
            preferred: update.preferred,
            valid: update.valid.min(record.shared.bounds.valid),
            acked_until: update.ack_until.min(latest),
            client_last_contact: update.client_last_contact.min(self.time),
            epoch,
            version: self.applied,
            others_version: LogIndex(0),
            born: update.base_version,
            extra: update.extra.clone(),
        };
        if let Some(old) = record.shared.lease.as_deref().filter(|old| old.state != LeaseState::Released) {
            // A late or shorter promise must not hide a longer one (R2).
            lease.valid_until = lease.valid_until.max(old.valid_until);
            lease.valid = lease.valid.max(old.valid);
            let of_others = if old.binding == lease.binding { old.acked_until } else { old.valid_until };
            lease.acked_until = lease.acked_until.max(of_others);
            lease.born = lease.born.max(old.born);
            lease.others_version = changed_by_others(old, epoch);
            if old.state == LeaseState::Active && old.binding == lease.binding && self.time < old.valid_until
            {
                lease.state_since = old.state_since;
            }
        }
        // Lifetimes of the network may have grown since the reservation was made.
        let host = record.shared.host.as_ref().and_then(|key| self.host_with(key));
        let terms = host.zip(self.network.as_ref()).map(|(host, network)| {
            network.fixed_terms(host, record.link, update.prefix, LifetimeWish::default())
        });
        let shared = record.shared_mut();
        shared.bounds = terms.map_or(shared.bounds, |terms| terms.bounds.at_least(shared.bounds));
        shared.lease = Some(Arc::new(lease));
        Some(record)
    }

    /// Takes a Release or Decline, unless another session's promise was committed that the sender had not read (R2). A
    /// Release is also ignored while a promise to another binding of the host may be in force.
    fn given_up(
        &self,
        epoch: Epoch,
        update: &LeaseUpdate,
        mut record: ReservationRecord,
        state: LeaseState,
    ) -> Option<ReservationRecord> {
        let lease = Arc::make_mut(record.shared_mut().lease.as_mut()?);
        if lease.binding != update.binding || changed_by_others(lease, epoch) > update.base_version {
            return None;
        }
        let others_over = self.fixed_lease_over(&Lease { valid_until: lease.acked_until, ..lease.clone() });
        if state == LeaseState::Released && lease.acked_until > ClusterTime::ZERO && self.time < others_over {
            return None;
        }
        (lease.state, lease.state_since) = (state, self.time);
        Some(record)
    }

    /// Takes a client's claim of a port's reservation. Ignores the claim while another client's lease lasts.
    ///
    /// Ignored claims are not recorded, so `admin hosts` shows no wait for a replacement router. After a frontend
    /// crash, a Release does not end that wait; `admin lease free` does.
    fn claimed(&self, update: &LeaseUpdate, mut record: ReservationRecord) -> Option<ReservationRecord> {
        if !record.is_port() || update.base_version != record.shared.since {
            return None;
        }
        let duid = update.binding.duid.clone();
        let is_in_use =
            record.shared.lease.as_ref().is_some_and(|lease| self.time < self.fixed_lease_over(lease));
        match record.shared.access.clone() {
            Access::Open => record.allow(Access::Only(duid), self.applied),
            Access::Paused(last) if last == duid => record.allow(Access::Only(duid), self.applied),
            Access::Only(last) if last != duid && !is_in_use => {
                record.stop(self.applied, self.time).claimed_by = Some(duid);
                record.allow(Access::Paused(last), self.applied);
            }
            _ => return None,
        }
        Some(record)
    }

    /// Records the fixed lease that another server gave, so that the reservation does not end before it.
    pub(in crate::machine) fn take_imported_fixed(&mut self, mut lease: Lease, out: &mut Applied) {
        let held = self.reservation(lease.prefix).and_then(|reserved| reserved.lease.as_ref());
        if held.is_some_and(|held| held.binding.duid != lease.binding.duid) {
            self.end_imported_fixed(lease.prefix, out);
        }
        let Some(mut record) = self.reservations.get(&lease.prefix).cloned() else { return };
        let old = record.shared.lease.clone().filter(|old| old.state == LeaseState::Active);
        match old.as_deref() {
            Some(old) if old.valid_until >= lease.valid_until => return,
            Some(old) => {
                lease =
                    Lease { valid_until: lease.valid_until, valid: lease.valid.max(old.valid), ..old.clone() }
            }
            None => lease.born = record.shared.since,
        }
        let is_open_port = record.is_port() && record.shared.access == Access::Open;
        if is_open_port || matches!(record.shared.access, Access::Only(_) | Access::Paused(_)) {
            record.allow(Access::Only(lease.binding.duid.clone()), self.applied);
        }
        record.given_since = record.given_since.or(Some(self.applied));
        self.list_lease(old, &lease);
        record.shared_mut().lease = Some(Arc::new(lease));
        self.reservations.put(record, out);
    }

    /// Ends a fixed lease, since the other server has ended it or given its address to another client.
    pub(in crate::machine) fn end_imported_fixed(&mut self, prefix: Prefix, out: &mut Applied) {
        let Some(mut record) = self.reservations.get(&prefix).cloned() else { return };
        let Some(old) = record.shared_mut().lease.take() else { return };
        let ended = Lease { state: LeaseState::PendingFree, epoch: Epoch::NONE, ..Lease::clone(&old) };
        self.list_lease(Some(old), &ended);
        self.reservations.put(record, out);
    }

    /// An operator says that nobody has a fixed lease of this address, whatever sessions that are gone may have
    /// promised. Returns whether that changes anything.
    pub(in crate::machine) fn free_fixed_by_order(&mut self, prefix: Prefix, out: &mut Applied) -> bool {
        let Some(mut record) = self.reservations.get(&prefix).cloned() else { return false };
        if let Some(former) = record.wait.as_mut().and_then(|wait| wait.former.as_mut()) {
            former.is_overridden = true;
        }
        if let Some(lease) =
            record.shared_mut().lease.as_mut().filter(|lease| lease.state != LeaseState::Released)
        {
            let ended = Lease { state: LeaseState::PendingFree, epoch: Epoch::NONE, ..Lease::clone(lease) };
            self.list_lease(Some(Arc::clone(lease)), &ended);
            let lease = Arc::make_mut(lease);
            (lease.state, lease.state_since) = (LeaseState::Released, self.time);
        }
        let changes = self.reservations.get(&prefix) != Some(&record);
        if changes {
            self.reservations.put(record, out);
        }
        changes
    }

    /// The lease of a reservation as operators are shown it. No log entry marks one as expired.
    #[must_use]
    pub fn fixed_lease(&self, reservation: &Reservation) -> Option<Arc<Lease>> {
        let mut lease = reservation.lease.clone()?;
        if lease.acked_until > ClusterTime::ZERO {
            Arc::make_mut(&mut lease).acked_until = ClusterTime::ZERO;
        }
        let over = self.fixed_lease_over(&lease);
        if lease.state == LeaseState::Active && over <= self.time {
            let lease = Arc::make_mut(&mut lease);
            (lease.state, lease.state_since) = (LeaseState::Expired, over);
        }
        Some(lease)
    }
}

/// The log index of the last promise by a session other than `epoch`.
fn changed_by_others(lease: &Lease, epoch: Epoch) -> LogIndex {
    if lease.epoch == epoch { lease.others_version } else { lease.version }
}

/// Whether only the lease's times differ. Frontends are not told of a plain renewal, since it would go to all of them.
fn is_only_renewed(old: &Reservation, new: &Reservation) -> bool {
    let is_same = |(old, new): (&Lease, &Lease)| {
        (&old.binding, old.state, old.state_since, &old.extra)
            == (&new.binding, new.state, new.state_since, &new.extra)
    };
    (&old.access, old.bounds) == (&new.access, new.bounds)
        && old.lease.as_deref().zip(new.lease.as_deref()).is_some_and(is_same)
}

//! Applies updates to fixed leases: promises, releases, declines and claims of port reservations.
//!
//! A host may use several DUIDs or IAIDs. The record holds the latest binding, and its `acked_until` is when the
//! promises to the other bindings end.

use super::record::ReservationRecord;
use crate::machine::Machine;
use crate::machine::outcome::Applied;
use leasehold_proto::host::{Access, Reservation};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LogIndex, PoolId, Prefix};
use std::sync::Arc;

impl Machine {
    /// Applies a batch's fixed lease updates. Stale updates are silently ignored.
    pub(in crate::machine) fn apply_fixed(
        &mut self,
        epoch: Epoch,
        updates: &[LeaseUpdate],
        out: &mut Applied,
    ) {
        for update in updates {
            let Some(old) = self.reservations.get(&update.prefix) else { continue };
            let new = match update.kind {
                UpdateKind::Promise => self.promise_fixed(epoch, update, old.clone()),
                UpdateKind::Release => self.release_fixed(epoch, update, old.clone(), LeaseState::Released),
                UpdateKind::Decline => self.release_fixed(epoch, update, old.clone(), LeaseState::Abandoned),
                UpdateKind::Adopt => self.claim_port(update, old.clone()),
            };
            let Some(new) = new else { continue };
            let notify = !is_plain_renewal(&old.shared, &new.shared);
            if let Some(lease) = new.shared.lease.as_deref().filter(|_| update.kind != UpdateKind::Adopt) {
                self.record_lease_change(old.shared.lease.clone(), lease);
            }
            if notify { self.reservations.put(new, out) } else { self.reservations.put_silently(new) }
        }
    }

    fn promise_fixed(
        &self,
        epoch: Epoch,
        update: &LeaseUpdate,
        mut record: ReservationRecord,
    ) -> Option<ReservationRecord> {
        // A promise based on a version before `oldest` has already run out during an earlier wait.
        let former = record.wait.as_ref().and_then(|wait| wait.former);
        let oldest = former.map_or(record.shared.since, |former| former.since);
        if !(oldest..=record.shared.since).contains(&update.base_version) {
            return None;
        }
        // A faulty frontend must not be able to block an address forever.
        let latest = self.max_fixed_expiry_from_now();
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
            created: update.base_version,
            extra: update.extra.clone(),
        };
        if let Some(old) = record.shared.lease.as_deref().filter(|old| old.state != LeaseState::Released) {
            // A late or shorter promise must not hide a longer one (R2).
            lease.valid_until = lease.valid_until.max(old.valid_until);
            lease.valid = lease.valid.max(old.valid);
            let others_until = if old.binding == lease.binding { old.acked_until } else { old.valid_until };
            lease.acked_until = lease.acked_until.max(others_until);
            lease.created = lease.created.max(old.created);
            lease.others_version = changed_by_others(old, epoch);
            if old.state == LeaseState::Active && old.binding == lease.binding && self.time < old.valid_until
            {
                lease.state_since = old.state_since;
            }
        }
        // Configured lifetimes may have increased since the reservation was created.
        let host = record.shared.host.as_ref().and_then(|key| self.host_with(key));
        let terms = host.zip(self.network.as_ref()).map(|(host, network)| {
            network.fixed_terms(host, record.link, update.prefix, LifetimeHint::default())
        });
        let shared = record.shared_mut();
        shared.bounds = terms.map_or(shared.bounds, |terms| terms.bounds.at_least(shared.bounds));
        shared.lease = Some(Arc::new(lease));
        Some(record)
    }

    /// Applies a Release or Decline, unless another session has committed a promise that the sender had not seen
    /// (R2). A Release is also ignored while a promise to another binding of the host may be valid.
    fn release_fixed(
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
        let others_expiry =
            self.fixed_lease_expiry(&Lease { valid_until: lease.acked_until, ..lease.clone() });
        if state == LeaseState::Released && lease.acked_until > ClusterTime::ZERO && self.time < others_expiry
        {
            return None;
        }
        (lease.state, lease.state_since) = (state, self.time);
        Some(record)
    }

    /// Applies a client's claim of a port reservation, unless another client's lease is still valid.
    ///
    /// Ignored claims are not recorded, so `admin hosts` shows no wait for a replacement router. After a frontend
    /// crash, a Release does not end that wait; `admin lease free` does.
    fn claim_port(&self, update: &LeaseUpdate, mut record: ReservationRecord) -> Option<ReservationRecord> {
        if !record.is_port() || update.base_version != record.shared.since {
            return None;
        }
        let duid = update.binding.duid.clone();
        let is_in_use =
            record.shared.lease.as_ref().is_some_and(|lease| self.time < self.fixed_lease_expiry(lease));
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

    /// Records a fixed lease assigned by another server, so that the reservation does not end before it.
    pub(in crate::machine) fn import_fixed(&mut self, mut lease: Lease, out: &mut Applied) {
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
            None => lease.created = record.shared.since,
        }
        let is_open_port = record.is_port() && record.shared.access == Access::Open;
        if is_open_port || matches!(record.shared.access, Access::Only(_) | Access::Paused(_)) {
            record.allow(Access::Only(lease.binding.duid.clone()), self.applied);
        }
        record.assigned_since = record.assigned_since.or(Some(self.applied));
        self.record_lease_change(old, &lease);
        record.shared_mut().lease = Some(Arc::new(lease));
        self.reservations.put(record, out);
    }

    /// Ends a fixed lease that the other server has ended or reassigned.
    pub(in crate::machine) fn end_imported_fixed(&mut self, prefix: Prefix, out: &mut Applied) {
        let Some(mut record) = self.reservations.get(&prefix).cloned() else { return };
        let Some(old) = record.shared_mut().lease.take() else { return };
        let ended = Lease { state: LeaseState::PendingFree, epoch: Epoch::NONE, ..Lease::clone(&old) };
        self.record_lease_change(Some(old), &ended);
        self.reservations.put(record, out);
    }

    /// Operator override: frees a fixed lease regardless of what terminated sessions may have promised. Returns
    /// whether anything changed.
    pub(in crate::machine) fn force_free_fixed(&mut self, prefix: Prefix, out: &mut Applied) -> bool {
        let Some(mut record) = self.reservations.get(&prefix).cloned() else { return false };
        if let Some(former) = record.wait.as_mut().and_then(|wait| wait.former.as_mut()) {
            former.is_overridden = true;
        }
        if let Some(lease) =
            record.shared_mut().lease.as_mut().filter(|lease| lease.state != LeaseState::Released)
        {
            let ended = Lease { state: LeaseState::PendingFree, epoch: Epoch::NONE, ..Lease::clone(lease) };
            self.record_lease_change(Some(Arc::clone(lease)), &ended);
            let lease = Arc::make_mut(lease);
            (lease.state, lease.state_since) = (LeaseState::Released, self.time);
        }
        let changes = self.reservations.get(&prefix) != Some(&record);
        if changes {
            self.reservations.put(record, out);
        }
        changes
    }

    /// A reservation's lease as shown to operators. Expiry is computed here, because no log entry records it.
    #[must_use]
    pub fn fixed_lease(&self, reservation: &Reservation) -> Option<Arc<Lease>> {
        let mut lease = reservation.lease.clone()?;
        if lease.acked_until > ClusterTime::ZERO {
            Arc::make_mut(&mut lease).acked_until = ClusterTime::ZERO;
        }
        let expiry = self.fixed_lease_expiry(&lease);
        if lease.state == LeaseState::Active && expiry <= self.time {
            let lease = Arc::make_mut(&mut lease);
            (lease.state, lease.state_since) = (LeaseState::Expired, expiry);
        }
        Some(lease)
    }
}

/// The log index of the last promise by a session other than `epoch`.
fn changed_by_others(lease: &Lease, epoch: Epoch) -> LogIndex {
    if lease.epoch == epoch { lease.others_version } else { lease.version }
}

/// Whether only the lease's times differ. Plain renewals emit no event, because it would go to every frontend.
fn is_plain_renewal(old: &Reservation, new: &Reservation) -> bool {
    let is_same = |(old, new): (&Lease, &Lease)| {
        (&old.binding, old.state, old.state_since, &old.extra)
            == (&new.binding, new.state, new.state_since, &new.extra)
    };
    (&old.access, old.bounds) == (&new.access, new.bounds)
        && old.lease.as_deref().zip(new.lease.as_deref()).is_some_and(is_same)
}

//! How a record changes when a lease is given, and by what the store says: its own record of the lease, or its answer
//! to an update.
//!
//! Decides nothing: whose word counts is decided by the callers, who know what this session has promised meanwhile.

use super::Records;
use super::counts::LeaseUse;
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::Promise;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{BindingKey, LogIndex, PoolId, Prefix};

/// A lease that begins now: what its client is promised, and how the client was reached.
pub(in crate::engine::leases) struct NewHolding<'h> {
    pub(in crate::engine::leases) pool: PoolId,
    pub(in crate::engine::leases) promise: &'h Promise,
    pub(in crate::engine::leases) contact: ClusterTime,
    pub(in crate::engine::leases) extra: Option<LeaseExtra>,
}

impl Records {
    /// Gives a lease to a client, and with it begins a new holding. `known`: the record of this prefix, if there is
    /// one. Returns the number of the record.
    pub(in crate::engine::leases) fn give(
        &mut self,
        known: Option<u32>,
        prefix: Prefix,
        binding: &BindingKey,
        new: NewHolding<'_>,
    ) -> u32 {
        let at = match known {
            Some(at) => {
                self.assign(at, binding, LeaseState::Active);
                at
            }
            None => self.insert(prefix, new.pool, binding, LeaseState::Active),
        };
        self.set_usage(at, LeaseUse::New);
        self.set_extra(at, new.extra);
        let load = self.load;
        if let Some(record) = self.slab.get_mut(at) {
            record.pool = new.pool;
            // Nothing that was acknowledged for the last holding counts.
            if !is_off(Mechanism::AcknowledgedPerHolding) {
                record.acked_until = ClusterTime::ZERO;
            }
            record.born = LogIndex(0);
            record.promises_in_flight = 0;
            record.valid_until = new.promise.valid_until;
            record.preferred = new.promise.preferred;
            record.valid = new.promise.valid;
            record.contact = new.contact;
            record.load = load;
        }
        at
    }

    /// Another pool offers the address of this lease now.
    pub(in crate::engine::leases) fn set_pool(&mut self, at: u32, pool: PoolId) {
        if let Some(record) = self.slab.get_mut(at) {
            record.pool = pool;
        }
    }

    /// A load begins, which will name all leases and registrations that the store has.
    pub(in crate::engine::leases) fn begin_load(&mut self) {
        self.load = self.load.wrapping_add(1);
        self.registered.begin_load();
    }

    /// The store has named the lease of this record. Returns the version that was known of it.
    pub(in crate::engine::leases) fn confirm(&mut self, at: u32) -> Option<LogIndex> {
        let load = self.load;
        let record = self.slab.get_mut(at)?;
        record.load = load;
        Some(record.version)
    }

    /// Whether the load has not named this record, and no update of it is under way.
    pub(in crate::engine::leases) fn is_unconfirmed(&self, at: u32) -> bool {
        self.slab.get(at).is_some_and(|record| record.load != self.load && record.is_told())
    }

    /// Takes over the store's record of a lease that had none here.
    pub(in crate::engine::leases) fn add(&mut self, lease: &Lease) {
        let at = self.insert(lease.prefix, lease.pool, &lease.binding, lease.state);
        self.copy(at, lease);
    }

    /// Takes over the store's record of a lease. Nothing that this session has promised counts.
    pub(in crate::engine::leases) fn replace(&mut self, at: u32, lease: &Lease) {
        self.assign(at, &lease.binding, lease.state);
        self.copy(at, lease);
    }

    fn copy(&mut self, at: u32, lease: &Lease) {
        let load = self.load;
        let Some(record) = self.slab.get_mut(at) else { return };
        record.pool = lease.pool;
        record.valid_until = lease.valid_until;
        record.acked_until = lease.acked_until;
        record.contact = lease.client_last_contact;
        record.preferred = lease.preferred;
        record.valid = lease.valid;
        record.version = lease.version;
        record.born = lease.born;
        record.store_state = lease.state;
        record.since = lease.state_since;
        record.load = load;
        if lease.is_renewed() {
            self.set_usage(at, LeaseUse::Renewed);
        }
        self.set_extra(at, lease.extra.clone());
    }

    /// Takes the store's record of a lease whose latest promise the store does not know yet. The promise is to the
    /// client that the store names, or took a lease that the store calls free. `with_extra`: whether the store's rare
    /// fields count.
    pub(in crate::engine::leases) fn merge_under_promise(
        &mut self,
        at: u32,
        lease: &Lease,
        with_extra: bool,
    ) {
        let Some(record) = self.slab.get_mut(at) else { return };
        record.pool = lease.pool;
        record.version = lease.version;
        record.store_state = lease.state;
        record.acked_until = lease.acked_until;
        match lease.state {
            // The promise began a new holding. Nothing that was acknowledged for the last one counts.
            LeaseState::Free => {
                record.acked_until = ClusterTime::ZERO;
                record.since = lease.state_since;
            }
            state => {
                record.born = lease.born;
                record.valid_until = record.valid_until.max(lease.valid_until);
                record.contact = record.contact.max(lease.client_last_contact);
                if with_extra {
                    self.set_extra(at, lease.extra.clone());
                }
                if matches!(state, LeaseState::Abandoned | LeaseState::PendingFree | LeaseState::Reset) {
                    self.set_state(at, state);
                }
            }
        }
    }

    /// Takes the store's record of a lease whose end the store does not know yet.
    pub(in crate::engine::leases) fn merge_under_end(&mut self, at: u32, lease: &Lease) {
        if let Some(record) = self.slab.get_mut(at) {
            record.pool = lease.pool;
            record.version = lease.version;
            record.born = lease.born;
            record.store_state = lease.state;
            record.acked_until = lease.acked_until;
            record.valid_until = record.valid_until.max(lease.valid_until);
        }
    }

    /// An update was answered, or its answer is lost. Returns whether the lease is still that client's.
    pub(in crate::engine::leases) fn update_answered(
        &mut self,
        at: u32,
        kind: UpdateKind,
        client: &BindingKey,
    ) -> bool {
        let is_same_client = self.binding_of(at) == Some(client);
        let Some(record) = self.slab.get_mut(at) else { return false };
        record.in_flight = record.in_flight.saturating_sub(1);
        if is_same_client && kind == UpdateKind::Promise {
            record.promises_in_flight = record.promises_in_flight.saturating_sub(1);
        }
        is_same_client
    }

    /// The store has taken an update at this log index. `born`: when the holding counts as begun, if this is the first
    /// that the store hears of it. `with_extra`: whether the rare fields that were told still count.
    ///
    /// Returns false if the load was ahead of the stream. Then the record includes this update and perhaps later ones.
    pub(in crate::engine::leases) fn update_taken(
        &mut self,
        at: u32,
        update: &LeaseUpdate,
        index: LogIndex,
        born: LogIndex,
        with_extra: bool,
    ) -> bool {
        if self.confirm(at).is_some_and(|known| known > index) {
            return false;
        }
        if with_extra && update.extra.is_some() {
            self.set_extra(at, update.extra.clone());
        }
        let Some(record) = self.slab.get_mut(at) else { return true };
        record.version = index;
        match update.kind {
            UpdateKind::Promise | UpdateKind::Adopt => {
                record.store_state = LeaseState::Active;
                if record.born == LogIndex(0) {
                    record.born = born;
                }
                if record.state != LeaseState::Free {
                    record.acked_until = record.acked_until.max(update.ack_until);
                }
            }
            UpdateKind::Release => record.store_state = LeaseState::Released,
            UpdateKind::Decline => record.store_state = LeaseState::Abandoned,
        }
        true
    }

    /// Goes back to the state in the store's record, unless an update of this session is still undecided.
    pub(in crate::engine::leases) fn stand_back(&mut self, at: u32) {
        let Some(record) = self.slab.get(at) else { return };
        let (state, is_decided) =
            (record.store_state, record.dirty_at == 0 && record.promises_in_flight == 0);
        if is_decided {
            self.set_state(at, state);
        }
    }

    /// The store has adopted a lease (R7). The lease's record comes earlier, in the stream; if it is missing, it is
    /// made here. Returns whether the record was changed.
    pub(in crate::engine::leases) fn adopted(&mut self, update: &LeaseUpdate, index: LogIndex) -> bool {
        let known = self.find(update.prefix);
        if known.is_some_and(|at| self.binding_of(at) != Some(&update.binding)) {
            return false;
        }
        let is_new = known.is_none();
        let at = known
            .unwrap_or_else(|| self.insert(update.prefix, update.pool, &update.binding, LeaseState::Active));
        if self.slab.get(at).is_none_or(|record| record.version > index) {
            return false;
        }
        if self.slab.get(at).is_some_and(|record| record.state.is_revivable()) {
            self.set_state(at, LeaseState::Active);
        }
        if is_new {
            self.set_extra(at, update.extra.clone());
        }
        self.confirm(at);
        let Some(record) = self.slab.get_mut(at) else { return false };
        if is_new {
            record.preferred = update.preferred;
            record.contact = update.client_last_contact;
        }
        record.version = index;
        record.store_state = LeaseState::Active;
        record.valid = record.valid.max(update.valid);
        record.valid_until = record.valid_until.max(update.valid_until);
        record.acked_until = record.acked_until.max(update.ack_until);
        true
    }
}

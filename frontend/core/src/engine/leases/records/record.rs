//! A lease record, and the binding and client that it belongs to.
//!
//! Only the `records` module modifies its fields. The state, usage and extra fields affect the counts, so they must
//! be changed through [`Records`](super::Records).

use super::counts::{LeaseCounts, LeaseUse};
use crate::engine::leases::api::KnownLease;
use leasehold_proto::lease::{Confirmation, LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::Promise;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{BindingKey, IaKind, LogIndex, PoolId, Prefix};

/// This frontend's view of an address or prefix.
pub(in crate::engine::leases) struct Record {
    pub(super) bits: u128,
    /// The latest expiry time promised to the client.
    pub(super) valid_until: ClusterTime,
    /// The expiry time that the store has acknowledged for this assignment.
    pub(super) acked_until: ClusterTime,
    /// When the client was last seen.
    pub(super) contact: ClusterTime,
    /// The version of the store's record as last read; 0 if the store is not known to have one.
    pub(super) version: LogIndex,
    /// The log index at which this assignment was created; sessions from then on may know of it (R2). 0 if this
    /// session created it and the store has not acknowledged it yet.
    pub(super) created: LogIndex,
    /// Queue position of the record's update; 0 if none is queued.
    pub(super) dirty_at: u64,
    /// When the store's record entered its state. For a free lease, when it was freed.
    pub(super) since: ClusterTime,
    pub(super) extra: Option<LeaseExtra>,
    pub(super) binding: u32,
    pub(super) prev: u32,
    pub(super) next: u32,
    pub(super) pool: PoolId,
    pub(super) preferred: Lifetime,
    pub(super) valid: Lifetime,
    /// The load in which the record was last seen or changed.
    pub(super) load: u16,
    pub(super) len_bits: u8,
    pub(super) state: LeaseState,
    pub(super) usage: LeaseUse,
    /// The last known state in the store. Meaningless while `version` is 0.
    pub(super) store_state: LeaseState,
    /// How many batches in flight have an update of this record.
    pub(super) in_flight: u8,
    /// How many of these updates are promises.
    pub(super) promises_in_flight: u8,
}

impl Record {
    pub(in crate::engine::leases) fn prefix(&self) -> Prefix {
        Prefix::containing(self.bits, u32::from(self.len_bits))
            .expect("taken from a prefix: at most 128 bits")
    }

    pub(in crate::engine::leases) fn pool(&self) -> PoolId {
        self.pool
    }

    pub(in crate::engine::leases) fn state(&self) -> LeaseState {
        self.state
    }

    /// The last known state in the store. Meaningless if the store has no record.
    pub(in crate::engine::leases) fn store_state(&self) -> LeaseState {
        self.store_state
    }

    pub(in crate::engine::leases) fn usage(&self) -> LeaseUse {
        self.usage
    }

    pub(in crate::engine::leases) fn confirmation(&self) -> Confirmation {
        match self.usage {
            LeaseUse::Unconfirmed(confirmation) => confirmation,
            _ => Confirmation::Confirmed,
        }
    }

    pub(in crate::engine::leases) fn extra(&self) -> Option<&LeaseExtra> {
        self.extra.as_ref()
    }

    /// The log index at which this assignment was created; 0 if the store has not acknowledged it yet.
    pub(in crate::engine::leases) fn created(&self) -> LogIndex {
        self.created
    }

    /// The version of the store's record as last read; 0 if the store is not known to have one.
    pub(in crate::engine::leases) fn version(&self) -> LogIndex {
        self.version
    }

    pub(in crate::engine::leases) fn valid_until(&self) -> ClusterTime {
        self.valid_until
    }

    pub(in crate::engine::leases) fn acked_until(&self) -> ClusterTime {
        self.acked_until
    }

    /// When the client was last seen.
    pub(in crate::engine::leases) fn contact(&self) -> ClusterTime {
        self.contact
    }

    pub(in crate::engine::leases) fn known(&self, kind: IaKind) -> KnownLease {
        // To the client that refused it, the address appears quarantined.
        let is_refused = self.usage == LeaseUse::Refused && self.state.awaits_freeing();
        KnownLease {
            prefix: self.prefix(),
            kind,
            pool: self.pool,
            state: if is_refused { LeaseState::Abandoned } else { self.state },
            valid_until: self.valid_until,
            preferred: self.preferred,
            valid: self.valid,
            acked_until: self.acked_until,
            is_reserved: false,
            confirmation: self.confirmation(),
        }
    }

    /// Applies a new promise to the client, seen at `contact`.
    pub(in crate::engine::leases) fn extend(&mut self, promise: &Promise, contact: ClusterTime) {
        // If this Reply is lost, the client still relies on an earlier promise, which may be longer.
        self.valid_until = self.valid_until.max(promise.valid_until);
        self.preferred = promise.preferred;
        // Keep the assignment's longest lifetime, because the store's safety margin depends on it.
        self.valid = self.valid.max(promise.valid);
        self.contact = contact;
    }

    pub(in crate::engine::leases) fn set_contact(&mut self, contact: ClusterTime) {
        self.contact = contact;
    }

    /// Queue position of the record's update; 0 if none is queued.
    pub(in crate::engine::leases) fn dirty_at(&self) -> u64 {
        self.dirty_at
    }

    pub(in crate::engine::leases) fn set_dirty_at(&mut self, position: u64) {
        self.dirty_at = position;
    }

    /// Builds the update for the next batch and counts it as in flight.
    pub(in crate::engine::leases) fn start_update(
        &mut self,
        kind: UpdateKind,
        binding: BindingKey,
        with_extra: bool,
    ) -> LeaseUpdate {
        self.in_flight = self.in_flight.saturating_add(1);
        if kind == UpdateKind::Promise {
            self.promises_in_flight = self.promises_in_flight.saturating_add(1);
        }
        self.update(kind, binding, with_extra)
    }

    /// The record as an update.
    pub(in crate::engine::leases) fn update(
        &self,
        kind: UpdateKind,
        binding: BindingKey,
        with_extra: bool,
    ) -> LeaseUpdate {
        LeaseUpdate {
            kind,
            prefix: self.prefix(),
            pool: self.pool,
            binding,
            valid_until: self.valid_until,
            preferred: self.preferred,
            valid: self.valid,
            ack_until: ClusterTime::ZERO,
            client_last_contact: self.contact,
            base_version: LogIndex(0),
            extra: self.extra.clone().filter(|_| with_extra),
        }
    }

    pub(in crate::engine::leases) fn has_promise_in_flight(&self) -> bool {
        self.promises_in_flight > 0
    }

    /// Whether a Release or Decline is in flight.
    pub(in crate::engine::leases) fn has_end_in_flight(&self) -> bool {
        self.in_flight > self.promises_in_flight
    }

    /// Whether the record has no queued or in-flight update.
    pub(in crate::engine::leases) fn is_synced(&self) -> bool {
        self.dirty_at == 0 && self.in_flight == 0
    }
}

pub(super) struct Binding {
    pub(super) key: BindingKey,
    pub(super) client: u32,
    pub(super) held: u32,
    pub(super) free: u32,
    /// The previous binding in the client's list.
    pub(super) prev: u32,
    pub(super) next: u32,
}

/// A client on a link. It always has at least one binding, which stores its link and DUID.
pub(super) struct Client {
    /// The newest binding of this client.
    pub(super) first: u32,
    pub(super) leases: LeaseCounts,
}

/// The promise and client details of a new lease.
pub(in crate::engine::leases) struct NewAssignment<'h> {
    pub(in crate::engine::leases) pool: PoolId,
    pub(in crate::engine::leases) promise: &'h Promise,
    pub(in crate::engine::leases) contact: ClusterTime,
    pub(in crate::engine::leases) extra: Option<LeaseExtra>,
}

//! A lease record.
//!
//! Only the `records` module modifies its fields. The state, usage and extra fields affect the counts, so they must
//! be changed through [`Records`](super::Records).

use super::counts::{Category, LeaseUse};
use super::hash::HashKey;
use crate::engine::leases::api::{IaRef, KnownLease};
use leasehold_proto::lease::{
    Confirmation, LeaseExtra, LeaseState, LeaseUpdate, StoredExtra, UpdateKind,
};
use leasehold_proto::lifetimes::Promise;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{BindingKey, LogIndex, PoolId, Prefix};

/// A cluster time in 48 bits, which last 8,900 years. The longest finite lifetime is 136 years, so any later time can
/// only mean [`ClusterTime::NEVER`].
#[derive(Clone, Copy, Default)]
pub(super) struct PackedTime([u8; 6]);

impl PackedTime {
    const NEVER: u64 = (1 << 48) - 1;

    pub(super) fn get(self) -> ClusterTime {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.0);
        match u64::from_le_bytes(bytes) {
            Self::NEVER => ClusterTime::NEVER,
            ms => ClusterTime::from_millis(ms),
        }
    }

    pub(super) fn set(&mut self, time: ClusterTime) {
        self.0
            .copy_from_slice(&time.as_millis().min(Self::NEVER).to_le_bytes()[..6]);
    }

    pub(super) fn raise_to(&mut self, time: ClusterTime) {
        self.set(self.get().max(time));
    }
}

/// This frontend's view of an address or prefix.
pub(in crate::engine::leases) struct Record {
    prefix: Prefix,
    /// The latest expiry time promised to the client.
    pub(super) valid_until: PackedTime,
    /// The expiry time that the store has acknowledged for this assignment.
    pub(super) acked_until: PackedTime,
    /// When the client was last seen.
    pub(super) contact: PackedTime,
    /// The version of the store's record as last read; 0 if the store is not known to have one.
    pub(super) version: LogIndex,
    /// The log index at which this assignment was created; sessions from then on may know of it (R2). 0 if this
    /// session created it and the store has not acknowledged it yet.
    pub(super) created: LogIndex,
    /// Queue position of the record's update; 0 if none is queued.
    pub(super) dirty_at: u64,
    /// When the store's record entered its state. For a free lease, when it was freed.
    pub(super) since: PackedTime,
    pub(super) extra: Option<StoredExtra>,
    /// The current or most recent binding.
    pub(super) binding: BindingKey,
    pub(super) pool: PoolId,
    pub(super) preferred: Lifetime,
    pub(super) valid: Lifetime,
    /// The load in which the record was last seen or changed.
    pub(super) load: u16,
    pub(super) state: LeaseState,
    pub(super) usage: LeaseUse,
    /// The last known state in the store. Meaningless while `version` is 0.
    pub(super) store_state: LeaseState,
    /// How many batches in flight have an update of this record.
    pub(super) in_flight: u8,
    /// How many of these updates are promises.
    pub(super) promises_in_flight: u8,
}

// Millions of records are kept in memory. See docs/guides/planning.md.
const _: () = assert!(size_of::<Option<Record>>() <= 160);

impl Record {
    /// A record that is not dirty and has no store version.
    pub(super) fn new(
        prefix: Prefix,
        pool: PoolId,
        binding: BindingKey,
        state: LeaseState,
    ) -> Self {
        Self {
            prefix,
            valid_until: PackedTime::default(),
            acked_until: PackedTime::default(),
            contact: PackedTime::default(),
            version: LogIndex(0),
            created: LogIndex(0),
            dirty_at: 0,
            since: PackedTime::default(),
            extra: None,
            binding,
            pool,
            preferred: Lifetime::ZERO,
            valid: Lifetime::ZERO,
            load: 0,
            state,
            usage: LeaseUse::New,
            store_state: LeaseState::Free,
            in_flight: 0,
            promises_in_flight: 0,
        }
    }

    pub(super) fn category(&self) -> Category {
        Category {
            kind: self.binding.kind,
            state: self.state,
            usage: self.usage,
        }
    }

    pub(super) fn client_hash(&self, key: HashKey) -> u64 {
        key.client(self.binding.link, self.binding.duid.as_bytes())
    }

    pub(in crate::engine::leases) fn prefix(&self) -> Prefix {
        self.prefix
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

    pub(in crate::engine::leases) fn extra(&self) -> Option<&StoredExtra> {
        self.extra.as_ref()
    }

    /// Whether the extra fields are exactly these.
    pub(in crate::engine::leases) fn has_extra(&self, extra: Option<&LeaseExtra>) -> bool {
        match (&self.extra, extra) {
            (Some(stored), Some(extra)) => stored.matches(extra),
            (stored, extra) => stored.is_none() && extra.is_none(),
        }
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
        self.valid_until.get()
    }

    pub(in crate::engine::leases) fn acked_until(&self) -> ClusterTime {
        self.acked_until.get()
    }

    /// When the client was last seen.
    pub(in crate::engine::leases) fn contact(&self) -> ClusterTime {
        self.contact.get()
    }

    pub(in crate::engine::leases) fn known(&self) -> KnownLease {
        // To the client that refused it, the address appears quarantined.
        let is_refused = self.usage == LeaseUse::Refused && self.state.awaits_freeing();
        KnownLease {
            prefix: self.prefix(),
            kind: self.binding.kind,
            pool: self.pool,
            state: if is_refused {
                LeaseState::Abandoned
            } else {
                self.state
            },
            valid_until: self.valid_until.get(),
            preferred: self.preferred,
            valid: self.valid,
            acked_until: self.acked_until.get(),
            last_contact: self.contact.get(),
            is_reserved: false,
            confirmation: self.confirmation(),
        }
    }

    /// Applies a new promise to the client, seen at `contact`.
    pub(in crate::engine::leases) fn extend(&mut self, promise: &Promise, contact: ClusterTime) {
        // If this Reply is lost, the client still relies on an earlier promise, which may be longer.
        self.valid_until.raise_to(promise.valid_until);
        self.preferred = promise.preferred;
        // Keep the assignment's longest lifetime, because the store's safety margin depends on it.
        self.valid = self.valid.max(promise.valid);
        self.contact.set(contact);
    }

    /// R2: the time that the store acknowledged for one assignment must not lengthen the next one.
    pub(super) fn clear_acknowledgement(&mut self) {
        if !is_off(Mechanism::AckPerAssignment) {
            self.acked_until.set(ClusterTime::ZERO);
        }
    }

    pub(in crate::engine::leases) fn set_contact(&mut self, contact: ClusterTime) {
        self.contact.set(contact);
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
        with_extra: bool,
    ) -> LeaseUpdate {
        self.in_flight = self.in_flight.saturating_add(1);
        if kind == UpdateKind::Promise {
            self.promises_in_flight = self.promises_in_flight.saturating_add(1);
        }
        self.update(kind, with_extra)
    }

    /// The record as an update.
    pub(in crate::engine::leases) fn update(
        &self,
        kind: UpdateKind,
        with_extra: bool,
    ) -> LeaseUpdate {
        LeaseUpdate {
            unix_secs: 0,
            contact_unix_ms: 0,
            requested: false,
            kind,
            prefix: self.prefix(),
            pool: self.pool,
            binding: self.binding.clone(),
            valid_until: self.valid_until.get(),
            preferred: self.preferred,
            valid: self.valid,
            ack_until: ClusterTime::ZERO,
            client_last_contact: self.contact.get(),
            base_version: LogIndex(0),
            extra: if with_extra {
                self.extra().map(StoredExtra::unpack)
            } else {
                None
            },
        }
    }

    pub(in crate::engine::leases) fn has_promise_in_flight(&self) -> bool {
        self.promises_in_flight > 0
    }

    /// Whether a Release or Decline is in flight.
    pub(in crate::engine::leases) fn has_end_in_flight(&self) -> bool {
        self.in_flight > self.promises_in_flight
    }

    /// R2: whether the client has released the lease here, and this session has yet to read its end. The store cannot
    /// free it before it has this session's next promise.
    pub(in crate::engine::leases) fn is_release_unreported(&self) -> bool {
        self.state == LeaseState::Released
            && self.usage != LeaseUse::Refused
            && self.is_end_unread()
    }

    /// Whether an update is pending, and the store's record, as last read, has not ended.
    fn is_end_unread(&self) -> bool {
        (!self.is_synced() && !self.store_state.awaits_freeing())
            || is_off(Mechanism::ReturnBeforeEnd)
    }

    /// See [`LeaseExtra::first_binding`].
    pub(in crate::engine::leases) fn first_binding(&self) -> u64 {
        self.extra.as_ref().map_or(0, StoredExtra::first_binding)
    }

    /// The first binding to report when the lease passes to another client on its line.
    pub(in crate::engine::leases) fn origin(&self) -> u64 {
        match self.first_binding() {
            0 => self.binding.id(),
            first => first,
        }
    }

    /// Whether a lease or update with this binding and these fields is for this record's client or line.
    pub(in crate::engine::leases) fn is_same_assignment(
        &self,
        binding: &BindingKey,
        extra: Option<&LeaseExtra>,
    ) -> bool {
        self.binding.shares_assignment(
            self.first_binding(),
            binding,
            LeaseExtra::first_binding(extra),
        )
    }

    /// Whether the record's binding is exactly this IA's.
    pub(in crate::engine::leases) fn is_bound_to(&self, ia: IaRef<'_>) -> bool {
        IaRef::of(&self.binding) == ia
    }

    /// Whether the record has no queued or in-flight update.
    pub(in crate::engine::leases) fn is_synced(&self) -> bool {
        self.dirty_at == 0 && self.in_flight == 0
    }
}

/// The promise and client details of a new lease.
pub(in crate::engine::leases) struct NewAssignment<'h> {
    pub(in crate::engine::leases) pool: PoolId,
    pub(in crate::engine::leases) promise: &'h Promise,
    pub(in crate::engine::leases) contact: ClusterTime,
    pub(in crate::engine::leases) extra: Option<&'h LeaseExtra>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_time_is_exact_or_never() {
        let last = PackedTime::NEVER - 1;
        for (ms, expected) in [
            (0, 0),
            (1 << 42, 1 << 42),
            (last, last),
            (1 << 48, u64::MAX),
            (u64::MAX, u64::MAX),
        ] {
            let mut time = PackedTime::default();
            time.set(ClusterTime::from_millis(ms));
            assert_eq!(time.get().as_millis(), expected);
        }
    }
}

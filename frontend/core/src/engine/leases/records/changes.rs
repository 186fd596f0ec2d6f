//! Updates records on assignment, and from the store's lease records and update outcomes.
//!
//! Callers decide which version wins, because they know what this session has promised in the meantime.

use super::Records;
use super::counts::LeaseUse;
use super::record::{NewAssignment, Record};
use leasehold_model::identity::Identity;
use leasehold_proto::lease::{
    Confirmation, Lease, LeaseExtra, LeaseState, LeaseUpdate, UpdateKind,
};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, LogIndex, PoolId, Prefix};

impl Records {
    /// Starts a new assignment and returns the record's index. `known` is the prefix's existing record, if any.
    pub(in crate::engine::leases) fn start_assignment(
        &mut self,
        known: Option<u32>,
        prefix: Prefix,
        binding: &BindingKey,
        new: NewAssignment<'_>,
    ) -> u32 {
        let at = match known {
            Some(at) => {
                self.set_binding(at, binding, LeaseState::Active);
                at
            }
            None => self.insert(prefix, new.pool, binding, LeaseState::Active),
        };
        self.set_usage(at, LeaseUse::New);
        self.set_extra(at, new.extra);

        let load = self.load;
        if let Some(record) = self.slab.get_mut(at) {
            record.pool = new.pool;
            record.clear_acknowledgement();
            record.created = LogIndex(0);
            record.promises_in_flight = 0;
            record.valid_until.set(new.promise.valid_until);
            record.preferred = new.promise.preferred;
            record.valid = new.promise.valid;
            record.contact.set(new.contact);
            record.load = load;
        }
        at
    }

    /// Moves a lease to the pool that now contains its address.
    pub(in crate::engine::leases) fn set_pool(&mut self, at: u32, pool: PoolId) {
        if let Some(record) = self.slab.get_mut(at) {
            record.pool = pool;
        }
    }

    /// Starts a load, which will confirm every lease and registration in the store.
    pub(in crate::engine::leases) fn start_load(&mut self) {
        self.load = self.load.wrapping_add(1);
        self.registered.start_load();
    }

    /// Marks a record as confirmed by the store. Returns its locally known version.
    pub(in crate::engine::leases) fn confirm(&mut self, at: u32) -> Option<LogIndex> {
        let load = self.load;
        let record = self.slab.get_mut(at)?;
        record.load = load;
        Some(record.version)
    }

    /// Whether the load has not confirmed this record and it has no pending update.
    pub(in crate::engine::leases) fn is_unconfirmed(&self, at: u32) -> bool {
        self.slab
            .get(at)
            .is_some_and(|record| record.load != self.load && record.is_synced())
    }

    /// Inserts a lease from the store that has no local record.
    pub(in crate::engine::leases) fn add(&mut self, lease: &Lease) {
        let at = self.insert(lease.prefix, lease.pool, &lease.binding, lease.state);
        self.copy(at, lease);
    }

    /// Overwrites a record with the store's lease, discarding this session's promises.
    pub(in crate::engine::leases) fn replace(&mut self, at: u32, lease: &Lease) {
        self.set_binding(at, &lease.binding, lease.state);
        self.copy(at, lease);
    }

    fn copy(&mut self, at: u32, lease: &Lease) {
        let load = self.load;
        let Some(record) = self.slab.get_mut(at) else {
            return;
        };

        record.pool = lease.pool;
        record.valid_until.set(lease.valid_until);
        record.acked_until.set(lease.acked_until);
        record.contact.set(lease.client_last_contact);
        record.preferred = lease.preferred;
        record.valid = lease.valid;
        record.version = lease.version;
        record.created = lease.created;
        record.store_state = lease.state;
        record.since.set(lease.state_since);
        record.load = load;

        self.set_confirmation(at, lease.confirmation);
        if lease.is_renewed() {
            self.set_usage(at, LeaseUse::Renewed);
        }
        self.set_extra(at, lease.extra.as_ref());
    }

    /// Whether the store's lease is the assignment that this session has promised.
    pub(in crate::engine::leases) fn continues_assignment(&self, at: u32, lease: &Lease) -> bool {
        let Some(record) = self.slab.get(at) else {
            return false;
        };

        // The address was freed while the promise was unreported, and has gone to a router with the same DUID.
        let is_reassigned = lease.created > record.version
            && lease.client_last_contact > record.contact.get()
            && self.is_other_subscriber(record, Identity::of(&lease.binding, lease.extra.as_ref()));
        if is_reassigned {
            return false;
        }

        record.is_same_assignment(&lease.binding, lease.extra.as_ref())
            || self.is_on_line_of(record, lease)
    }

    /// Merges the store's lease into a record with an unacknowledged promise. The store's lease must be free or
    /// belong to the same client. Its extra fields are copied only if `with_extra` is set.
    pub(in crate::engine::leases) fn merge_keeping_promise(
        &mut self,
        at: u32,
        lease: &Lease,
        with_extra: bool,
    ) {
        let Some(record) = self.slab.get_mut(at) else {
            return;
        };

        record.pool = lease.pool;
        record.version = lease.version;
        record.store_state = lease.state;
        record.acked_until.set(lease.acked_until);

        match lease.state {
            // The promise started a new assignment, so earlier acknowledgements do not carry over.
            LeaseState::Free => {
                record.acked_until.set(ClusterTime::ZERO);
                record.since.set(lease.state_since);
            }
            state => {
                record.created = lease.created;
                record.valid_until.raise_to(lease.valid_until);
                // The store chooses between routers by their last contact, so that time goes with the relay data.
                if with_extra {
                    record.contact.raise_to(lease.client_last_contact);
                    self.set_extra(at, lease.extra.as_ref());
                }
                if matches!(
                    state,
                    LeaseState::Abandoned | LeaseState::PendingFree | LeaseState::Reset
                ) {
                    self.set_state(at, state);
                }
            }
        }
    }

    /// Merges the store's lease into a record with an unacknowledged Release or Decline.
    pub(in crate::engine::leases) fn merge_keeping_end(&mut self, at: u32, lease: &Lease) {
        self.set_confirmation(at, lease.confirmation);
        if let Some(record) = self.slab.get_mut(at) {
            record.pool = lease.pool;
            record.version = lease.version;
            record.created = lease.created;
            record.store_state = lease.state;
            record.acked_until.set(lease.acked_until);
            record.valid_until.raise_to(lease.valid_until);
        }
    }

    /// Marks an update as no longer in flight, whether its response arrived or was lost. Returns whether the lease
    /// still belongs to `client`.
    pub(in crate::engine::leases) fn finish_update(
        &mut self,
        at: u32,
        kind: UpdateKind,
        client: &BindingKey,
    ) -> bool {
        let is_same_client = self.binding_of(at) == Some(client);
        let Some(record) = self.slab.get_mut(at) else {
            return false;
        };

        record.in_flight = record.in_flight.saturating_sub(1);
        if is_same_client && kind == UpdateKind::Promise {
            record.promises_in_flight = record.promises_in_flight.saturating_sub(1);
        }
        is_same_client
    }

    /// Applies an update that the store accepted at `index`. `created` is the assignment's creation index, used if
    /// this is its first update. `with_extra` is whether the update's extra fields are still current.
    ///
    /// Returns false if the load was ahead of the stream, in which case the record already includes this update and
    /// possibly later ones.
    pub(in crate::engine::leases) fn apply_accepted(
        &mut self,
        at: u32,
        update: &LeaseUpdate,
        index: LogIndex,
        created: LogIndex,
        with_extra: bool,
    ) -> bool {
        if self.confirm(at).is_some_and(|known| known > index) {
            return false;
        }

        if with_extra && update.extra.is_some() && !self.is_from_former_line(at, update) {
            self.set_extra(at, update.extra.as_ref());
        }

        let Some(record) = self.slab.get_mut(at) else {
            return true;
        };
        record.version = index;
        match update.kind {
            UpdateKind::Promise | UpdateKind::Adopt => {
                record.store_state = LeaseState::Active;
                if record.created == LogIndex(0) {
                    record.created = created;
                }
                if record.state != LeaseState::Free {
                    record.acked_until.raise_to(update.ack_until);
                }
            }
            UpdateKind::Release => record.store_state = LeaseState::Released,
            UpdateKind::Decline => record.store_state = LeaseState::Abandoned,
        }
        true
    }

    /// Whether the update is from another line than the record, which has been heard since. The store accepts such an
    /// update, but keeps the line that was heard last.
    fn is_from_former_line(&self, at: u32, update: &LeaseUpdate) -> bool {
        self.slab.get(at).is_some_and(|record| {
            update.client_last_contact < record.contact.get()
                && self.is_other_subscriber(
                    record,
                    Identity::of(&update.binding, update.extra.as_ref()),
                )
        })
    }

    /// Reverts to the store's state, unless an update of this session is still undecided.
    pub(in crate::engine::leases) fn revert_state(&mut self, at: u32) {
        let Some(record) = self.slab.get(at) else {
            return;
        };

        let state = record.store_state;
        let is_decided = record.dirty_at == 0 && record.promises_in_flight == 0;
        if is_decided {
            self.set_state(at, state);
        }
    }

    /// Applies an adoption that the store accepted at `index` (R7): it has recorded a lease that a client claimed, and
    /// for which this frontend had no active record. All other accepted updates go to [`Self::apply_accepted`].
    ///
    /// The store's record normally arrives earlier in the stream, and is created here if missing. Returns false if the
    /// local record is newer, and so was left alone.
    pub(in crate::engine::leases) fn apply_adoption(
        &mut self,
        update: &LeaseUpdate,
        index: LogIndex,
    ) -> bool {
        // If the address has gone to another client since, that client must not get these lifetimes.
        let known = self.find(update.prefix);
        if known.is_some_and(|at| self.binding_of(at) != Some(&update.binding)) {
            return false;
        }

        let is_new = known.is_none();
        let at = known.unwrap_or_else(|| {
            self.insert(
                update.prefix,
                update.pool,
                &update.binding,
                LeaseState::Active,
            )
        });

        let Some(record) = self.slab.get(at) else {
            return false;
        };
        // The record already includes this adoption, and possibly later changes.
        if record.version > index {
            return false;
        }

        // The client is returning to its expired or released lease. A declined address stays out of use.
        if record.state.is_revivable() {
            self.set_state(at, LeaseState::Active);
        }
        if is_new {
            self.set_extra(at, update.extra.as_ref());
        }
        self.confirm(at);

        let Some(record) = self.slab.get_mut(at) else {
            return false;
        };
        if is_new {
            record.preferred = update.preferred;
            record.contact.set(update.client_last_contact);
        }
        record.version = index;
        record.store_state = LeaseState::Active;

        // The store will keep the lease until these times, so the client can now be answered. They never go down.
        record.valid = record.valid.max(update.valid);
        record.valid_until.raise_to(update.valid_until);
        record.acked_until.raise_to(update.ack_until);
        true
    }

    /// Adds a record that is not dirty and has no store version.
    fn insert(
        &mut self,
        prefix: Prefix,
        pool: PoolId,
        binding: &BindingKey,
        state: LeaseState,
    ) -> u32 {
        let at = self
            .slab
            .insert(Record::new(prefix, pool, binding.clone(), state));
        self.by_prefix.insert(self.key.prefix(prefix), at);
        self.last_found.set(at);
        self.link(at);
        self.index_line(at);
        at
    }

    pub(in crate::engine::leases) fn remove(&mut self, at: u32) {
        self.unlink(at);
        self.lines.set(at, None);
        if let Some(record) = self.slab.remove(at) {
            self.by_prefix.remove(self.key.prefix(record.prefix()), at);
        }
    }

    /// Adds a record to its client, and to the counts of its link and ports.
    fn link(&mut self, at: u32) {
        let Some(record) = self.slab.get(at) else {
            return;
        };
        self.clients
            .insert(&self.slab, at, record.client_hash(self.key));
        self.link_counts.count(record.binding.link, record.state);
        self.count_at_port(at);
    }

    fn unlink(&mut self, at: u32) {
        let Some(record) = self.slab.get(at) else {
            return;
        };
        self.clients
            .remove(record, at, record.client_hash(self.key));
        self.link_counts.uncount(record.binding.link, record.state);
        self.uncount_at_port(at);
    }

    /// Moves a record to a binding and sets its state. If the binding changes, promises to the previous one no longer
    /// count.
    pub(in crate::engine::leases) fn set_binding(
        &mut self,
        at: u32,
        binding: &BindingKey,
        state: LeaseState,
    ) {
        if self.binding_of(at) == Some(binding) {
            return self.set_state(at, state);
        }

        self.unlink(at);
        if let Some(record) = self.slab.get_mut(at) {
            record.binding = binding.clone();
            record.state = state;
            record.usage = LeaseUse::New;
            record.promises_in_flight = 0;
        }
        self.link(at);
        self.index_line(at);
    }

    pub(in crate::engine::leases) fn set_state(&mut self, at: u32, state: LeaseState) {
        if let Some(record) = self.slab.get(at) {
            self.set_category(at, state, record.usage.after(state));
        }
    }

    /// Does nothing to an unconfirmed lease.
    pub(in crate::engine::leases) fn set_usage(&mut self, at: u32, usage: LeaseUse) {
        if let Some(record) = self
            .slab
            .get(at)
            .filter(|record| record.confirmation().is_confirmed())
        {
            self.set_category(at, record.state, usage);
        }
    }

    pub(in crate::engine::leases) fn set_confirmation(&mut self, at: u32, new: Confirmation) {
        if let Some(record) = self
            .slab
            .get(at)
            .filter(|record| record.confirmation() != new)
        {
            let usage = if new.is_confirmed() {
                LeaseUse::New
            } else {
                LeaseUse::Unconfirmed(new)
            };
            self.set_category(at, record.state, usage);
        }
    }

    /// Sets a record's state and usage, and keeps the indexes and counts consistent with them.
    fn set_category(&mut self, at: u32, state: LeaseState, usage: LeaseUse) {
        let before = self.slab.get(at).map(Record::category);
        let Some(before) = before.filter(|old| (old.state, old.usage) != (state, usage)) else {
            return;
        };

        // The client index and the link counts distinguish only between Free records and others.
        let is_relinked = (before.state == LeaseState::Free) != (state == LeaseState::Free);
        if is_relinked {
            self.unlink(at);
        } else {
            self.uncount_at_port(at);
        }

        let Some(record) = self.slab.get_mut(at) else {
            return;
        };
        record.state = state;
        record.usage = usage;

        if is_relinked {
            self.link(at);
        } else {
            self.clients
                .recount(record, before, record.client_hash(self.key));
            self.count_at_port(at);
        }
    }

    /// Sets a record's extra fields, and updates the port counts. Returns whether the fields changed.
    pub(in crate::engine::leases) fn set_extra(
        &mut self,
        at: u32,
        extra: Option<&LeaseExtra>,
    ) -> bool {
        if self
            .slab
            .get(at)
            .is_some_and(|record| record.has_extra(extra))
        {
            return false;
        }

        self.uncount_at_port(at);
        if let Some(record) = self.slab.get_mut(at) {
            record.extra = extra.map(|extra| self.extras.pack(extra));
        }
        self.count_at_port(at);
        self.index_line(at);
        true
    }
}

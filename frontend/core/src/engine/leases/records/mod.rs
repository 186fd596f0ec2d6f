//! Lease records, indexed by prefix, binding and client, and address registrations.
//!
//! All changes to records go through this module, which also maintains the lease counts per client, port and link.
//! Every record belongs to its current or most recent binding. Lookups do not allocate. The only rule enforced here
//! is R2: an address is free if it has no record, or one that the store reported as Free.
//!
//! A record takes 112 bytes, or about 250 with its binding, client and index entries.

mod bindings;
mod changes;
mod counts;
mod hash;
mod index;
mod ports;
mod record;
mod registration;
mod registry;
mod reservations;
mod slab;

pub(super) use changes::NewAssignment;
pub(super) use counts::{ENDED_LIMIT_FACTOR, LeaseUse};
pub(super) use hash::HashKey;
pub(in crate::engine) use ports::{path_to_port, write_path};
pub(super) use record::Record;
pub(super) use reservations::Reservations;
pub(super) use slab::NONE;

use super::ranges::Vacancy;
use bindings::{Binding, Client};
use counts::LinkCountTable;
use index::Index;
use leasehold_proto::lease::{LeaseExtra, LeaseState};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{BindingKey, LogIndex, PoolId, Prefix};
use ports::Ports;
use registry::Registry;
use slab::Slab;

/// How many records or bindings are freed in one step.
const FREED_PER_STEP: usize = 8192;

pub(super) struct Records {
    key: HashKey,
    slab: Slab<Record>,
    bindings: Slab<Binding>,
    clients: Slab<Client>,
    by_prefix: Index,
    by_binding: Index,
    by_client: Index,
    ports: Ports,
    link_counts: LinkCountTable,
    /// Generation of the current load; wraps around. 0 before the first.
    load: u16,
    /// Self-assigned addresses that clients have registered.
    pub(super) registered: Registry,
    pub(super) reservations: Reservations,
    /// Records of ended sessions, which are deallocated incrementally.
    to_free: Vec<Records>,
}

impl Records {
    pub(super) fn new(key: HashKey) -> Self {
        Self {
            key,
            slab: Slab::new(),
            bindings: Slab::new(),
            clients: Slab::new(),
            by_prefix: Index::default(),
            by_binding: Index::default(),
            by_client: Index::default(),
            ports: Ports::new(key),
            link_counts: LinkCountTable::default(),
            load: 0,
            registered: Registry::default(),
            reservations: Reservations::default(),
            to_free: Vec::new(),
        }
    }

    /// Drops all leases at the end of a session. Registrations and reservations outlive sessions.
    pub(super) fn clear_leases(&mut self) {
        let empty = Self::new(self.key);
        let mut old = std::mem::replace(self, empty);
        self.ports.set_kinds(old.ports.kinds(), 0);
        self.registered = std::mem::take(&mut old.registered);
        self.reservations = std::mem::take(&mut old.reservations);
        self.to_free = std::mem::take(&mut old.to_free);
        if old.len() > 0 {
            self.to_free.push(old);
        }
    }

    /// Frees some of the memory of former sessions.
    pub(super) fn free_more(&mut self) {
        if self.to_free.last_mut().is_some_and(|old| old.free_some(FREED_PER_STEP)) {
            self.to_free.pop();
        }
    }

    /// Whether memory of former sessions is left to free.
    pub(super) fn is_freeing(&self) -> bool {
        !self.to_free.is_empty()
    }

    /// Frees up to `count` records. Returns whether nothing is left.
    fn free_some(&mut self, count: usize) -> bool {
        self.by_prefix = Index::default();
        self.by_binding = Index::default();
        self.by_client = Index::default();
        self.ports = Ports::new(self.key);
        self.link_counts = LinkCountTable::default();
        let records = self.slab.free_some(count);
        let bindings = self.bindings.free_some(count);
        self.clients.free_some(count) && records && bindings
    }

    pub(super) fn key(&self) -> HashKey {
        self.key
    }

    pub(super) fn len(&self) -> usize {
        self.slab.len()
    }

    /// Exclusive upper bound of the record indexes, for incremental scans.
    pub(super) fn end(&self) -> u32 {
        self.slab.end()
    }

    pub(super) fn find(&self, prefix: Prefix) -> Option<u32> {
        let slab = &self.slab;
        let same = |at: u32| {
            slab.get(at).is_some_and(|r| r.bits == prefix.bits() && r.len_bits == prefix.len_bits())
        };
        self.by_prefix.find(self.key.prefix(prefix), same)
    }

    pub(super) fn get(&self, at: u32) -> Option<&Record> {
        self.slab.get(at)
    }

    pub(super) fn get_mut(&mut self, at: u32) -> Option<&mut Record> {
        self.slab.get_mut(at)
    }

    /// The record of a prefix.
    pub(super) fn of(&self, prefix: Prefix) -> Option<&Record> {
        self.slab.get(self.find(prefix)?)
    }

    /// R2: whether the records allow assigning this prefix to a new client. Registered and reserved addresses are
    /// never free.
    pub(super) fn is_free(&self, prefix: Prefix) -> bool {
        self.vacancy(prefix).is_free()
    }

    pub(super) fn vacancy(&self, prefix: Prefix) -> Vacancy {
        match self.of(prefix) {
            _ if prefix.is_address() && self.registered.contains(prefix.bits()) => Vacancy::Taken,
            _ if self.reservations.overlap(prefix) => Vacancy::Taken,
            None => Vacancy::Vacant,
            Some(record) if record.state == LeaseState::Free => Vacancy::Freed(record.since),
            Some(_) => Vacancy::Taken,
        }
    }

    /// Adds a record that is not dirty and has no store version.
    fn insert(&mut self, prefix: Prefix, pool: PoolId, binding: &BindingKey, state: LeaseState) -> u32 {
        let to = self.binding_for(binding);
        let at = self.slab.insert(Record {
            bits: prefix.bits(),
            valid_until: ClusterTime::ZERO,
            acked_until: ClusterTime::ZERO,
            contact: ClusterTime::ZERO,
            version: LogIndex(0),
            created: LogIndex(0),
            dirty_at: 0,
            since: ClusterTime::ZERO,
            extra: None,
            binding: to,
            prev: NONE,
            next: NONE,
            pool,
            preferred: Lifetime::ZERO,
            valid: Lifetime::ZERO,
            load: 0,
            len_bits: prefix.len_bits(),
            state,
            usage: LeaseUse::New,
            store_state: LeaseState::Free,
            in_flight: 0,
            promises_in_flight: 0,
        });
        self.by_prefix.insert(self.key.prefix(prefix), at);
        self.link(at);
        at
    }

    pub(super) fn remove(&mut self, at: u32) {
        let Some(record) = self.slab.get(at) else { return };
        let (prefix, binding) = (record.prefix(), record.binding);
        self.unlink(at);
        self.by_prefix.remove(self.key.prefix(prefix), at);
        self.slab.remove(at);
        self.drop_binding_if_empty(binding);
    }

    /// Moves a record to a binding and sets its state. If the binding changes, promises to the previous one no longer
    /// count.
    fn set_binding(&mut self, at: u32, binding: &BindingKey, state: LeaseState) {
        let Some(record) = self.slab.get(at) else { return };
        let old = record.binding;
        self.unlink(at);
        let new = self.binding_for(binding);
        if let Some(record) = self.slab.get_mut(at) {
            if new == old {
                record.usage = record.usage.after(state);
            } else {
                (record.usage, record.promises_in_flight) = (LeaseUse::New, 0);
            }
            record.binding = new;
            record.state = state;
        }
        self.link(at);
        self.drop_binding_if_empty(old);
    }

    pub(super) fn set_state(&mut self, at: u32, state: LeaseState) {
        let Some(record) = self.slab.get(at) else { return };
        let is_relinked = (record.state == LeaseState::Free) != (state == LeaseState::Free);
        if is_relinked {
            self.unlink(at);
        } else {
            self.uncount(at);
        }
        if let Some(record) = self.slab.get_mut(at) {
            (record.state, record.usage) = (state, record.usage.after(state));
        }
        if is_relinked {
            self.link(at);
        } else {
            self.count(at);
        }
    }

    pub(super) fn set_usage(&mut self, at: u32, usage: LeaseUse) {
        if self.slab.get(at).is_none_or(|record| record.usage == usage) {
            return;
        }
        self.uncount(at);
        if let Some(record) = self.slab.get_mut(at) {
            record.usage = usage;
        }
        self.count(at);
    }

    /// Sets a record's extra fields, and updates the port counts if they changed.
    pub(super) fn set_extra(&mut self, at: u32, extra: Option<LeaseExtra>) {
        if self.slab.get(at).is_some_and(|record| record.extra == extra) {
            return;
        }
        self.uncount_at_port(at);
        if let Some(record) = self.slab.get_mut(at) {
            record.extra = extra;
        }
        self.count_at_port(at);
    }
}

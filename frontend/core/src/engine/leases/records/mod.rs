//! Lease records, indexed by prefix, by client and by line, and address registrations.
//!
//! All changes to records go through this module, which also maintains the lease counts per client, port and link.
//! Every record belongs to its current or most recent binding. The only rule enforced here is R2: an address is free
//! if it has no record, or one that the store reported as Free.
//!
//! A record takes 160 bytes, including a typical DUID and relay data, and 22 more in the two indexes.

mod bindings;
mod changes;
mod clients;
mod counting;
mod counts;
mod hash;
mod index;
mod lines;
mod ports;
mod queries;
mod record;
mod registry;
mod reservations;
mod slab;

pub(super) use counts::{ENDED_LIMIT_FACTOR, LeaseUse};
pub(super) use hash::HashKey;
pub(in crate::engine) use ports::{path_to_port, write_path};
pub(super) use record::{NewAssignment, Record};
pub(super) use registry::Registry;
pub(super) use reservations::Reservations;
pub(super) use slab::NONE;

use super::ranges::Vacancy;
use clients::Clients;
use counts::LinkCountTable;
use index::Index;
use leasehold_proto::lease::{ExtraPacker, LeaseState};
use leasehold_proto::types::Prefix;
use lines::Lines;
use ports::Ports;
use slab::Slab;
use std::cell::Cell;

/// How many records are freed in one step.
const FREED_PER_STEP: usize = 8192;

pub(crate) struct Records {
    key: HashKey,
    slab: Slab<Record>,
    by_prefix: Index,
    /// Tried before `by_prefix`, because the rules for one message or event look up the same lease many times.
    last_found: Cell<u32>,
    clients: Clients,
    extras: ExtraPacker,
    ports: Ports,
    lines: Lines,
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
            by_prefix: Index::default(),
            last_found: Cell::new(NONE),
            clients: Clients::default(),
            extras: ExtraPacker::default(),
            ports: Ports::new(key),
            lines: Lines::default(),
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
        self.lines = old.lines.emptied();
        self.registered = std::mem::take(&mut old.registered);
        self.reservations = std::mem::take(&mut old.reservations);
        self.to_free = std::mem::take(&mut old.to_free);

        if old.len() > 0 {
            self.to_free.push(old);
        }
    }

    /// Frees some of the memory of former sessions.
    pub(super) fn free_more(&mut self) {
        if self
            .to_free
            .last_mut()
            .is_some_and(|old| old.free_some(FREED_PER_STEP))
        {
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
        self.clients = Clients::default();
        self.ports = Ports::new(self.key);
        self.lines = Lines::default();
        self.link_counts = LinkCountTable::default();
        self.slab.free_some(count)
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
        let same = |at: u32| {
            self.slab
                .get(at)
                .is_some_and(|record| record.prefix() == prefix)
        };
        if !same(self.last_found.get()) {
            self.last_found
                .set(self.by_prefix.find(self.key.prefix(prefix), same)?);
        }
        Some(self.last_found.get())
    }

    /// Whether the index leads from the prefix to this record, and so to no other.
    pub(super) fn is_indexed(&self, at: u32, prefix: Prefix) -> bool {
        self.last_found.set(NONE);
        self.find(prefix) == Some(at)
    }

    pub(super) fn is_indexed_by_client(&self, at: u32, record: &Record) -> bool {
        self.clients
            .contains(record, at, record.client_hash(self.key))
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
    pub(crate) fn is_free(&self, prefix: Prefix) -> bool {
        self.vacancy(prefix).is_free()
    }

    pub(crate) fn is_registered(&self, prefix: Prefix) -> bool {
        prefix.is_address() && self.registered.contains(prefix.bits())
    }

    pub(super) fn vacancy(&self, prefix: Prefix) -> Vacancy {
        match self.of(prefix) {
            _ if self.is_registered(prefix) => Vacancy::Taken,
            _ if self.reservations.overlap(prefix) => Vacancy::Taken,
            None => Vacancy::Vacant,
            Some(record) if record.state == LeaseState::Free => Vacancy::Freed(record.since.get()),
            Some(_) => Vacancy::Taken,
        }
    }
}

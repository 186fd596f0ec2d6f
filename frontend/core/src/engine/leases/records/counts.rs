//! Lease counts per client, port and link (SEC-02), updated on every change to a record. Leases that are not in use
//! are counted separately and have higher limits.

use super::Records;
use super::bindings::Client;
use super::ports::PortKinds;
use crate::engine::leases::{IaRef, LimitCorrection};
use hashbrown::HashTable;
use leasehold_proto::lease::{LeaseState, RelayData};
use leasehold_proto::network::Limits;
use leasehold_proto::types::{IaKind, LinkId};

/// The limit on ended but not yet free leases, as a multiple of the lease limit. It is generous because a fault
/// elsewhere can delay freeing for a long time, but stops a client that keeps requesting and releasing from
/// exhausting a pool.
pub(in crate::engine::leases) const ENDED_LIMIT_FACTOR: u32 = 8;

/// How the client has used a lease, as far as this frontend knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) enum LeaseUse {
    /// Never renewed, so the client may have forgotten it.
    New,
    Renewed,
    /// Declined by a client that had reached its quarantine limit. The address is not assigned to that client again.
    Refused,
}

/// The properties that determine how a lease is counted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Category {
    pub(super) kind: IaKind,
    pub(super) state: LeaseState,
    pub(super) usage: LeaseUse,
}

/// Leases of one client, or of one port, that are not Free.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::engine::leases) struct LeaseCounts {
    /// Active, and renewed.
    renewed: u32,
    /// Active addresses that their client never renewed.
    new_addresses: u32,
    /// Active prefixes that their client never renewed.
    new_prefixes: u32,
    /// Declined addresses that are still in quarantine.
    declined: u32,
    /// Leases that have ended but are not Free yet.
    ended: u32,
    /// Addresses that were declined but not quarantined. They count until they are leased again.
    refused: u32,
}

impl LeaseUse {
    /// The usage after a transition to `state`. A new assignment starts as `New`.
    pub(super) fn after(self, state: LeaseState) -> Self {
        match (self, state) {
            (Self::Renewed, LeaseState::Free) | (Self::Refused, LeaseState::Active) => Self::New,
            _ => self,
        }
    }
}

impl LeaseCounts {
    /// The counter for such a lease; `None` for a Free one.
    fn counter_mut(&mut self, lease: Category) -> Option<&mut u32> {
        match (lease.state, lease.usage) {
            (LeaseState::Free, _) => None,
            (LeaseState::Active, LeaseUse::Renewed) => Some(&mut self.renewed),
            (LeaseState::Active, _) => Some(self.unrenewed_mut(lease.kind)),
            (LeaseState::Abandoned, _) => Some(&mut self.declined),
            _ => Some(&mut self.ended),
        }
    }

    fn unrenewed_mut(&mut self, kind: IaKind) -> &mut u32 {
        match kind {
            IaKind::Na => &mut self.new_addresses,
            IaKind::Pd => &mut self.new_prefixes,
        }
    }

    pub(super) fn count(&mut self, lease: Category) {
        if let Some(count) = self.counter_mut(lease) {
            *count = count.saturating_add(1);
        }
        self.refused = self.refused.saturating_add(u32::from(lease.usage == LeaseUse::Refused));
    }

    pub(super) fn uncount(&mut self, lease: Category) {
        if let Some(count) = self.counter_mut(lease) {
            *count = count.saturating_sub(1);
        }
        self.refused = self.refused.saturating_sub(u32::from(lease.usage == LeaseUse::Refused));
    }

    /// Leases that a client may be using.
    pub(in crate::engine::leases) fn active(self) -> u32 {
        self.renewed.saturating_add(self.new_addresses).saturating_add(self.new_prefixes)
    }

    pub(in crate::engine::leases) fn renewed(self) -> u32 {
        self.renewed
    }

    /// Active leases of a kind that were never renewed.
    pub(in crate::engine::leases) fn never_renewed(mut self, kind: IaKind) -> u32 {
        *self.unrenewed_mut(kind)
    }

    pub(in crate::engine::leases) fn declined(self) -> u32 {
        self.declined
    }

    /// Number of addresses that were declined and have not been leased since.
    pub(in crate::engine::leases) fn total_declined(self) -> u32 {
        self.declined.saturating_add(self.refused)
    }

    pub(in crate::engine::leases) fn ended(self) -> u32 {
        self.ended
    }

    /// Whether a port has reached its limit. Declined addresses count as ended rather than active: they are not in
    /// use, and a per-client limit would not help, because a client behind the port can change its DUID.
    pub(super) fn fills_port(self, max: u32) -> bool {
        self.active() >= max
            || self.ended.saturating_add(self.declined) >= max.saturating_mul(ENDED_LIMIT_FACTOR)
    }
}

/// Record counts of one link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::engine::leases) struct LinkCounts {
    /// Leases that are not Free.
    pub(in crate::engine::leases) leases: u32,
    /// Free leases whose previous client is still recorded.
    pub(in crate::engine::leases) free: u32,
}

impl LinkCounts {
    fn counter_mut(&mut self, state: LeaseState) -> &mut u32 {
        if state == LeaseState::Free { &mut self.free } else { &mut self.leases }
    }
}

/// Counts for each link that has records, with constant-time lookup.
#[derive(Debug, Default)]
pub(super) struct LinkCountTable {
    table: HashTable<(LinkId, LinkCounts)>,
}

impl LinkCountTable {
    fn of(&self, link: LinkId) -> LinkCounts {
        self.table.find(hash(link), |(id, _)| *id == link).map(|(_, counts)| *counts).unwrap_or_default()
    }

    fn count(&mut self, link: LinkId, state: LeaseState) {
        let entry = self.table.entry(hash(link), |(id, _)| *id == link, |(id, _)| hash(*id));
        let mut entry = entry.or_insert_with(|| (link, LinkCounts::default()));
        let count = entry.get_mut().1.counter_mut(state);
        *count = count.saturating_add(1);
    }

    fn uncount(&mut self, link: LinkId, state: LeaseState) {
        if let Some((_, counts)) = self.table.find_mut(hash(link), |(id, _)| *id == link) {
            let count = counts.counter_mut(state);
            *count = count.saturating_sub(1);
        }
    }
}

/// Needs no key: the store assigns link ids, so an attacker cannot choose colliding ones.
fn hash(link: LinkId) -> u64 {
    u64::from(link.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Records {
    /// Enables counting for each kind of port identifier that has a limit in `limits`. Existing records are counted
    /// incrementally.
    pub(in crate::engine::leases) fn count_ports<'l>(&mut self, limits: impl Iterator<Item = &'l Limits>) {
        self.ports.set_kinds(PortKinds::of(limits), self.slab.end());
    }

    /// Whether some records are still missing from the port counts.
    pub(in crate::engine::leases) fn is_counting_ports(&self) -> bool {
        self.ports.is_counting()
    }

    /// Adds up to `budget` more records to the port counts.
    pub(in crate::engine::leases) fn count_more_ports(&mut self, budget: u32) {
        let Some(from) = self.ports.counted_to() else { return };
        let end = self.slab.end();
        let to = from.saturating_add(budget).min(end);
        self.ports.mark_counted(to, end);
        for at in from..to {
            self.count_at_port(at);
        }
    }

    /// Whether any port identified by `relay` has reached its lease limit.
    pub(in crate::engine::leases) fn is_port_full(
        &self,
        link: LinkId,
        limits: &Limits,
        relay: RelayData<'_>,
        limit_correction: LimitCorrection,
    ) -> bool {
        self.ports.is_full(link, limits, relay, limit_correction)
    }

    /// The client's non-Free leases on its link; `None` if it has no record.
    pub(in crate::engine::leases) fn counts_of_client(&self, ia: IaRef<'_>) -> Option<LeaseCounts> {
        self.client_of(ia).map(|client| client.leases)
    }

    pub(in crate::engine::leases) fn counts_of_link(&self, link: LinkId) -> LinkCounts {
        self.link_counts.of(link)
    }

    /// Counts a record's lease for its client, its link and its ports.
    pub(super) fn count(&mut self, at: u32) {
        if let Some((lease, link, client)) = self.categorise(at) {
            client.leases.count(lease);
            self.link_counts.count(link, lease.state);
        }
        self.count_at_port(at);
    }

    pub(super) fn uncount(&mut self, at: u32) {
        if let Some((lease, link, client)) = self.categorise(at) {
            client.leases.uncount(lease);
            self.link_counts.uncount(link, lease.state);
        }
        self.uncount_at_port(at);
    }

    pub(super) fn count_at_port(&mut self, at: u32) {
        self.change_at_port(at, LeaseCounts::count);
    }

    pub(super) fn uncount_at_port(&mut self, at: u32) {
        self.change_at_port(at, LeaseCounts::uncount);
    }

    /// Updates the counts of a record's ports. Does nothing if no port has a limit or the record has no relay data.
    fn change_at_port(&mut self, at: u32, change: fn(&mut LeaseCounts, Category)) {
        if !self.ports.is_counted(at) {
            return;
        }
        let Some(record) = self.slab.get(at).filter(|r| r.state != LeaseState::Free) else { return };
        let relay = record.extra.as_ref().and_then(|extra| extra.relay());
        if let (Some(relay), Some(binding)) = (relay, self.bindings.get(record.binding)) {
            let lease = Category { kind: binding.key.kind, state: record.state, usage: record.usage };
            self.ports.change(binding.key.link, relay, |leases| change(leases, lease));
        }
    }

    /// How a record is counted, and for which link and client.
    fn categorise(&mut self, at: u32) -> Option<(Category, LinkId, &mut Client)> {
        let record = self.slab.get(at)?;
        let binding = self.bindings.get(record.binding)?;
        let lease = Category { kind: binding.key.kind, state: record.state, usage: record.usage };
        Some((lease, binding.key.link, self.clients.get_mut(binding.client)?))
    }
}

//! Lease counts per client, port and link (SEC-02), updated on every change to a record. Leases that are not in use
//! are counted separately and have higher limits.

use hashbrown::HashTable;
use leasehold_proto::lease::{Confirmation, LeaseState};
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
    /// Unknown after a restore (R11). Never holds [`Confirmation::Confirmed`].
    Unconfirmed(Confirmation),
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
        self.refused = self
            .refused
            .saturating_add(u32::from(lease.usage == LeaseUse::Refused));
    }

    pub(super) fn uncount(&mut self, lease: Category) {
        if let Some(count) = self.counter_mut(lease) {
            *count = count.saturating_sub(1);
        }
        self.refused = self
            .refused
            .saturating_sub(u32::from(lease.usage == LeaseUse::Refused));
    }

    /// Leases that a client may be using.
    pub(in crate::engine::leases) fn active(self) -> u32 {
        self.renewed
            .saturating_add(self.new_addresses)
            .saturating_add(self.new_prefixes)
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
        if state == LeaseState::Free {
            &mut self.free
        } else {
            &mut self.leases
        }
    }
}

/// Counts for each link that has records, with constant-time lookup.
#[derive(Debug, Default)]
pub(super) struct LinkCountTable {
    table: HashTable<(LinkId, LinkCounts)>,
}

impl LinkCountTable {
    pub(super) fn of(&self, link: LinkId) -> LinkCounts {
        self.table
            .find(hash(link), |(id, _)| *id == link)
            .map(|(_, counts)| *counts)
            .unwrap_or_default()
    }

    pub(super) fn count(&mut self, link: LinkId, state: LeaseState) {
        let entry = self
            .table
            .entry(hash(link), |(id, _)| *id == link, |(id, _)| hash(*id));
        let mut entry = entry.or_insert_with(|| (link, LinkCounts::default()));
        let count = entry.get_mut().1.counter_mut(state);
        *count = count.saturating_add(1);
    }

    pub(super) fn uncount(&mut self, link: LinkId, state: LeaseState) {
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

//! How many leases a client on a link has, all clients behind one port, or all clients of a link (SEC-02). Leases that
//! no client uses are counted separately, and their limits are wider.
//!
//! Owns the counts, and that each change of a record is counted for its client, its port and its link.

use super::Records;
use super::bindings::Client;
use super::ports::PortKinds;
use crate::engine::leases::{IaRef, LimitCorrection};
use hashbrown::HashTable;
use leasehold_proto::lease::{LeaseState, RelayData};
use leasehold_proto::network::Limits;
use leasehold_proto::words::{IaKind, LinkId};

/// The limit for leases that have ended but are not free yet is this many times the limit for leases. It is wide
/// because a fault elsewhere can delay the freeing for long. There is a limit because a client that requests and
/// releases all the time must not use up a pool meanwhile.
pub(in crate::engine::leases) const ENDED_TIMES: u32 = 8;

/// How the client has used a lease, as far as this frontend knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) enum LeaseUse {
    /// The lease was given, and the client has not renewed it. It may have forgotten it.
    New,
    /// Its client renewed it.
    Renewed,
    /// The client found the address in use by somebody else, but had as many in quarantine as its limit allows. It is
    /// not given this address again.
    Refused,
}

/// What decides how a lease is counted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counted {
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
    /// Addresses that a client found in use by somebody else but that are not in quarantine. They count until somebody
    /// holds them.
    refused: u32,
}

impl LeaseUse {
    /// What is known of the use after the lease has changed to this state. A new holding begins as `New`.
    pub(super) fn under(self, state: LeaseState) -> Self {
        match (self, state) {
            (Self::Renewed, LeaseState::Free) | (Self::Refused, LeaseState::Active) => Self::New,
            _ => self,
        }
    }
}

impl LeaseCounts {
    /// The counter for such a lease; `None` for a Free one.
    fn count_of(&mut self, lease: Counted) -> Option<&mut u32> {
        match (lease.state, lease.usage) {
            (LeaseState::Free, _) => None,
            (LeaseState::Active, LeaseUse::Renewed) => Some(&mut self.renewed),
            (LeaseState::Active, _) => Some(self.new_of(lease.kind)),
            (LeaseState::Abandoned, _) => Some(&mut self.declined),
            _ => Some(&mut self.ended),
        }
    }

    fn new_of(&mut self, kind: IaKind) -> &mut u32 {
        match kind {
            IaKind::Na => &mut self.new_addresses,
            IaKind::Pd => &mut self.new_prefixes,
        }
    }

    pub(super) fn count(&mut self, lease: Counted) {
        if let Some(count) = self.count_of(lease) {
            *count = count.saturating_add(1);
        }
        self.refused = self.refused.saturating_add(u32::from(lease.usage == LeaseUse::Refused));
    }

    pub(super) fn uncount(&mut self, lease: Counted) {
        if let Some(count) = self.count_of(lease) {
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
        *self.new_of(kind)
    }

    pub(in crate::engine::leases) fn declined(self) -> u32 {
        self.declined
    }

    /// How many addresses were found in use by somebody else and have not been leased to anybody since.
    pub(in crate::engine::leases) fn found_taken(self) -> u32 {
        self.declined.saturating_add(self.refused)
    }

    pub(in crate::engine::leases) fn ended(self) -> u32 {
        self.ended
    }

    /// Whether a port has too many leases for one more. Declined addresses do not count: nobody uses them, and a limit
    /// for each client would not help, since a client behind the port can change its DUID.
    pub(super) fn fills_port(self, max: u32) -> bool {
        self.active() >= max || self.ended.saturating_add(self.declined) >= max.saturating_mul(ENDED_TIMES)
    }
}

/// How many records one link has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::engine::leases) struct Crowd {
    /// Leases that are not Free.
    pub(in crate::engine::leases) leases: u32,
    /// Free leases whose last client is still on record.
    pub(in crate::engine::leases) free: u32,
}

impl Crowd {
    fn count_of(&mut self, state: LeaseState) -> &mut u32 {
        if state == LeaseState::Free { &mut self.free } else { &mut self.leases }
    }
}

/// The counts of all links that have records, read in constant time.
#[derive(Debug, Default)]
pub(super) struct Crowds {
    table: HashTable<(LinkId, Crowd)>,
}

impl Crowds {
    fn of(&self, link: LinkId) -> Crowd {
        self.table.find(hash(link), |(id, _)| *id == link).map(|(_, crowd)| *crowd).unwrap_or_default()
    }

    fn count(&mut self, link: LinkId, state: LeaseState) {
        let entry = self.table.entry(hash(link), |(id, _)| *id == link, |(id, _)| hash(*id));
        let mut entry = entry.or_insert_with(|| (link, Crowd::default()));
        let count = entry.get_mut().1.count_of(state);
        *count = count.saturating_add(1);
    }

    fn uncount(&mut self, link: LinkId, state: LeaseState) {
        if let Some((_, crowd)) = self.table.find_mut(hash(link), |(id, _)| *id == link) {
            let count = crowd.count_of(state);
            *count = count.saturating_sub(1);
        }
    }
}

/// The store numbers the links, so nobody can choose numbers that collide.
fn hash(link: LinkId) -> u64 {
    u64::from(link.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Records {
    /// Sets for which names of ports leases are counted: those for which any of these limits is set. Existing records
    /// are counted piece by piece.
    pub(in crate::engine::leases) fn count_ports<'l>(&mut self, limits: impl Iterator<Item = &'l Limits>) {
        self.ports.begin(PortKinds::of(limits), self.slab.end());
    }

    /// Whether records are still to be counted at their ports.
    pub(in crate::engine::leases) fn is_counting_ports(&self) -> bool {
        self.ports.is_counting()
    }

    /// Counts up to `budget` more records at their ports.
    pub(in crate::engine::leases) fn count_more_ports(&mut self, budget: u32) {
        let Some(from) = self.ports.counted_to() else { return };
        let end = self.slab.end();
        let to = from.saturating_add(budget).min(end);
        self.ports.counted(to, end);
        for at in from..to {
            self.count_at_port(at);
        }
    }

    /// Whether any port of a client has as many leases as its limit allows. `relay`: how the client was reached.
    pub(in crate::engine::leases) fn is_port_full(
        &self,
        link: LinkId,
        limits: &Limits,
        relay: RelayData<'_>,
        limit_correction: LimitCorrection,
    ) -> bool {
        self.ports.is_full(link, limits, relay, limit_correction)
    }

    /// How many leases the client of an IA has on its link that are not Free. `None` if the client has no record.
    pub(in crate::engine::leases) fn counts_of_client(&self, ia: IaRef<'_>) -> Option<LeaseCounts> {
        self.client_of(ia).map(|client| client.leases)
    }

    /// How many records a link has.
    pub(in crate::engine::leases) fn crowd_on(&self, link: LinkId) -> Crowd {
        self.crowds.of(link)
    }

    /// Counts a record's lease for its client, its link and its ports.
    pub(super) fn count(&mut self, at: u32) {
        if let Some((lease, link, client)) = self.counted(at) {
            client.leases.count(lease);
            self.crowds.count(link, lease.state);
        }
        self.count_at_port(at);
    }

    pub(super) fn uncount(&mut self, at: u32) {
        if let Some((lease, link, client)) = self.counted(at) {
            client.leases.uncount(lease);
            self.crowds.uncount(link, lease.state);
        }
        self.uncount_at_port(at);
    }

    pub(super) fn count_at_port(&mut self, at: u32) {
        self.change_at_port(at, LeaseCounts::count);
    }

    pub(super) fn uncount_at_port(&mut self, at: u32) {
        self.change_at_port(at, LeaseCounts::uncount);
    }

    /// Changes the counts of the ports of a record's client. Costs nothing if no port has a limit, or if the record
    /// names no relay.
    fn change_at_port(&mut self, at: u32, change: fn(&mut LeaseCounts, Counted)) {
        if !self.ports.counts(at) {
            return;
        }
        let Some(record) = self.slab.get(at).filter(|r| r.state != LeaseState::Free) else { return };
        let relay = record.extra.as_ref().and_then(|extra| extra.relay());
        if let (Some(relay), Some(binding)) = (relay, self.bindings.get(record.binding)) {
            let lease = Counted { kind: binding.key.kind, state: record.state, usage: record.usage };
            self.ports.change(binding.key.link, relay, |leases| change(leases, lease));
        }
    }

    /// How a record is counted, and for which link and client.
    fn counted(&mut self, at: u32) -> Option<(Counted, LinkId, &mut Client)> {
        let record = self.slab.get(at)?;
        let binding = self.bindings.get(record.binding)?;
        let lease = Counted { kind: binding.key.kind, state: record.state, usage: record.usage };
        Some((lease, binding.key.link, self.clients.get_mut(binding.client)?))
    }
}

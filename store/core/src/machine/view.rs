//! Reading the machine: for the session streams and for administration. Changes nothing.

use super::command::FORMAT_VERSION;
use super::outcome::Audience;
use super::ranges::RangeUse;
use super::{Counters, Machine};
use leasehold_proto::lease::Lease;
use leasehold_proto::network::Network;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::RangeRecord;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{
    Duid, Epoch, FrontendId, LinkId, LogIndex, PoolId, Prefix, RangeId, RelationshipId, UpdateSeq,
};
use std::ops::Bound;
use std::sync::Arc;

/// A session as operators and the hub see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionView {
    /// The session's number.
    pub epoch: Epoch,
    /// The frontend whose session it is.
    pub frontend: FrontendId,
    /// Whether it is the newest session of its frontend.
    pub current: bool,
    /// The newer session of the same frontend.
    pub superseded_by: Option<Epoch>,
    /// The log index at which it was superseded. 0 if it was not.
    pub superseded_index: LogIndex,
    /// When a later process on the same host proved that this one is gone (R6).
    pub proven_gone: Option<ClusterTime>,
    /// When an operator declared its frontend down (R4).
    pub declared_down: Option<ClusterTime>,
    /// Whether an operator said that its frontend never comes back.
    pub removed: bool,
    /// Stopped cleanly.
    pub closed: bool,
    /// Whether it is past its deadline, and so is never extended again.
    pub ended: bool,
    /// The number of the last batch taken.
    pub applied_sequence: UpdateSeq,
    /// The log index up to which it has acknowledged events.
    pub acked_index: LogIndex,
    /// When it was last extended.
    pub extended_at: ClusterTime,
    /// When it was opened.
    pub opened_at: ClusterTime,
}

/// The state of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeStatus {
    /// Its owner gives leases from it.
    Granted,
    /// Its owner is gone, but not dead for certain.
    Closed,
    /// It has no owner: it was given back, or opened again.
    Free,
}

/// A range that was ever granted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeView {
    /// The range.
    pub range: RangeId,
    /// Its owner; none when free.
    pub owner: Option<(Epoch, FrontendId)>,
    /// Its state.
    pub status: RangeStatus,
}

impl Machine {
    /// Whether there are records of leases in a relationship.
    #[must_use]
    pub fn has_leases_of(&self, relationship: RelationshipId) -> bool {
        let pools = self.pools.values().filter(|state| state.pool.relationship == relationship);
        pools.map(|state| self.leases.of_pool(state.pool.id)).any(|leases| leases.all() > 0)
    }

    /// Cluster time as of the last entry applied.
    #[must_use]
    pub fn time(&self) -> ClusterTime {
        self.time
    }

    /// Index of the last entry applied.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The format of the last entry applied; this program's if there was none yet. Rows have it too, so that an older
    /// program can read them as long as it can read the log.
    #[must_use]
    pub fn format(&self) -> u32 {
        if self.format == 0 { FORMAT_VERSION } else { self.format }
    }

    /// Name and incarnation of the cluster, once founded.
    #[must_use]
    pub fn cluster(&self) -> Option<(&str, u16)> {
        self.cluster.as_ref().map(|c| (c.name.as_str(), c.incarnation))
    }

    /// The random octets from which server DUIDs are made, once the cluster is founded.
    #[must_use]
    pub fn server_duid_seed(&self) -> Option<[u8; 16]> {
        self.cluster.as_ref().map(|c| c.server_duid_seed)
    }

    /// The configuration, once one was applied.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.network.as_ref()
    }

    /// What happened since this process started.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The number of the session opened last.
    #[must_use]
    pub fn newest_epoch(&self) -> Epoch {
        self.cluster.as_ref().map_or(Epoch::NONE, |c| Epoch::new(c.incarnation, self.epoch_counter))
    }

    /// One session.
    #[must_use]
    pub fn session(&self, epoch: Epoch) -> Option<SessionView> {
        self.sessions.get(&epoch).map(|s| SessionView {
            epoch,
            frontend: s.frontend.clone(),
            current: s.superseded_by.is_none(),
            superseded_by: s.superseded_by,
            superseded_index: s.superseded_index,
            proven_gone: s.proven_gone,
            declared_down: s.declared_down,
            removed: s.superseded_by.is_none() && s.knows_until.is_some(),
            closed: s.closed,
            ended: s.ended,
            applied_sequence: s.applied_sequence,
            acked_index: s.acked_index,
            extended_at: s.extended_at,
            opened_at: s.opened_at,
        })
    }

    /// All sessions, by epoch.
    pub fn sessions(&self) -> impl Iterator<Item = SessionView> {
        self.sessions.keys().filter_map(|e| self.session(*e))
    }

    /// Whether an event is for a session.
    #[must_use]
    pub fn concerns(&self, audience: Audience, epoch: Epoch, frontend: &FrontendId) -> bool {
        match audience {
            Audience::Session(e) => e == epoch,
            Audience::Everyone => true,
            Audience::Relationship(r) => self.is_member(r, frontend),
            Audience::RelationshipExcept(r, e) => e != epoch && self.is_member(r, frontend),
        }
    }

    /// Whether an event for one session is meant for a session of this frontend.
    #[must_use]
    pub fn concerns_frontend(&self, audience: Audience, frontend: &FrontendId) -> bool {
        match audience {
            Audience::Session(epoch) => self.sessions.get(&epoch).is_some_and(|s| s.frontend == *frontend),
            _ => false,
        }
    }

    /// A pool generation, retired ones included.
    #[must_use]
    pub fn pool(&self, id: PoolId) -> Option<&Arc<Pool>> {
        self.pools.get(&id).map(|p| &p.pool)
    }

    /// A lease by address or prefix.
    #[must_use]
    pub fn lease(&self, prefix: Prefix) -> Option<&Arc<Lease>> {
        self.leases.get(&prefix)
    }

    /// The lease whose address or prefix contains an address.
    #[must_use]
    pub fn lease_covering(&self, address: u128) -> Option<&Arc<Lease>> {
        let at = Prefix::address(address);
        // Leases do not overlap: the last that begins at or before the address is the only candidate.
        self.leases.range(..=at).next_back().filter(|(p, _)| p.contains(at)).map(|(_, l)| l)
    }

    /// Leases from a key on, in the order of their prefixes. The caller holds a lock, so read them in pieces.
    pub fn leases_from(&self, from: Bound<Prefix>) -> impl Iterator<Item = &Arc<Lease>> {
        self.leases.range((from, Bound::Unbounded)).map(|(_, l)| l)
    }

    /// Every lease of one client on one link.
    pub fn leases_of_client(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = &Arc<Lease>> {
        self.leases.of_client(link, duid)
    }

    /// Whether a pool belongs to a relationship of which a frontend is, or lately was, a partner.
    #[must_use]
    pub fn pool_concerns(&self, pool: PoolId, frontend: &FrontendId) -> bool {
        self.pools.get(&pool).is_some_and(|p| self.is_member(p.pool.relationship, frontend))
    }

    /// Relationships of which a frontend is, or lately was, a partner.
    pub fn relationships_of<'a>(&'a self, frontend: &'a FrontendId) -> impl Iterator<Item = RelationshipId> {
        self.relationships.iter().filter(|(_, m)| m.frontends.contains_key(frontend)).map(|(r, _)| *r)
    }

    /// All ranges ever granted, by pool and slice.
    pub fn ranges(&self) -> impl Iterator<Item = RangeView> {
        self.ranges.iter().map(|(range, state)| {
            let session = state.owner().and_then(|epoch| self.sessions.get_key_value(&epoch));
            let owner = session.map(|(epoch, session)| (*epoch, session.frontend.clone()));
            let status = match state.used {
                RangeUse::Granted(_) => RangeStatus::Granted,
                RangeUse::Closed(_) => RangeStatus::Closed,
                RangeUse::Free | RangeUse::PassedOver => RangeStatus::Free,
            };
            RangeView { range: *range, owner, status }
        })
    }

    /// The ranges with an owner after one range, in order. The caller holds a lock, so read them in pieces.
    pub fn owned_ranges_above(&self, after: Option<RangeId>) -> impl Iterator<Item = RangeRecord> {
        self.ranges.owned_above(after).filter_map(|range| {
            let state = self.ranges.get(&range)?;
            let used = state.used;
            let (RangeUse::Granted(owner) | RangeUse::Closed(owner)) = used else { return None };
            let frontend = self.sessions.get(&owner).map(|session| session.frontend.clone());
            let closed = matches!(used, RangeUse::Closed(_));
            Some(RangeRecord { range, owner, frontend, closed, fresh: false, replaced: state.replaced })
        })
    }

    /// Number of leases in a slice of a pool that are not free.
    #[must_use]
    pub fn leases_in(&self, range: RangeId) -> u64 {
        let Some(state) = self.pools.get(&range.pool) else { return 0 };
        let geometry = &state.pool.geometry;
        let Some((first, last)) = geometry.slots_of(range.slice) else { return 0 };
        let held = self
            .leases
            .range(geometry.prefix_at(first)..=geometry.prefix_at(last))
            .filter(|(_, l)| l.pool == range.pool && l.state != leasehold_proto::lease::LeaseState::Free);
        u64::try_from(held.count()).unwrap_or(u64::MAX)
    }
}

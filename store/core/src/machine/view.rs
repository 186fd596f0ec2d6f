//! Read-only access to the state machine, for session streams and administration.

use super::command::FORMAT_VERSION;
use super::outcome::Audience;
use super::ranges::RangeUse;
use super::{Counters, Machine};
use leasehold_proto::lease::Lease;
use leasehold_proto::network::Network;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::RangeRecord;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{
    Duid, Epoch, FrontendId, LinkId, LogIndex, PoolId, Prefix, RangeId, RelationshipId, UpdateSeq,
};
use std::ops::Bound;
use std::sync::Arc;

/// A snapshot of a session, for operators and the session manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionView {
    pub epoch: Epoch,
    pub frontend: FrontendId,
    /// Whether it is the newest session of its frontend.
    pub current: bool,
    /// The newer session of the same frontend.
    pub superseded_by: Option<Epoch>,
    /// The log index at which it was superseded. 0 if it was not.
    pub superseded_index: LogIndex,
    /// When a later process on the same host proved that this one had terminated (R6).
    pub proven_terminated: Option<ClusterTime>,
    /// When an operator declared its frontend down (R4).
    pub declared_down: Option<ClusterTime>,
    /// Whether an operator has permanently removed its frontend.
    pub removed: bool,
    /// Stopped cleanly.
    pub closed: bool,
    /// Whether it is past its deadline, and so is never extended again.
    pub ended: bool,
    /// The sequence number of the last applied batch.
    pub applied_sequence: UpdateSeq,
    /// The log index up to which it has acknowledged events.
    pub acked_index: LogIndex,
    pub extended_at: ClusterTime,
    pub opened_at: ClusterTime,
}

/// The state of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RangeStatus {
    /// Its owner assigns leases from it.
    Granted,
    /// Its owner has terminated but not fully expired.
    Closed,
    /// Returned or reopened; it has no owner.
    Free,
}

/// A range that has been granted at least once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeView {
    pub range: RangeId,
    /// Its owner; none when free.
    pub owner: Option<(Epoch, FrontendId)>,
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

    /// The format of the last applied entry, or the current format if there is none. Rows use it too, so any release
    /// that can read the log can read the rows.
    #[must_use]
    pub fn format(&self) -> u32 {
        if self.format == 0 { FORMAT_VERSION } else { self.format }
    }

    /// The cluster's name and incarnation, once bootstrapped.
    #[must_use]
    pub fn cluster(&self) -> Option<(&str, u16)> {
        self.cluster.as_ref().map(|c| (c.name.as_str(), c.incarnation))
    }

    /// The seed for server DUIDs, once bootstrapped.
    #[must_use]
    pub fn server_duid_seed(&self) -> Option<[u8; 16]> {
        self.cluster.as_ref().map(|c| c.server_duid_seed)
    }

    /// The configuration, once one was applied.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.network.as_ref()
    }

    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The epoch of the most recently opened session.
    #[must_use]
    pub fn newest_epoch(&self) -> Epoch {
        self.cluster.as_ref().map_or(Epoch::NONE, |c| Epoch::new(c.incarnation, self.epoch_counter))
    }

    #[must_use]
    pub fn session(&self, epoch: Epoch) -> Option<SessionView> {
        self.sessions.get(&epoch).map(|s| SessionView {
            epoch,
            frontend: s.frontend.clone(),
            current: s.superseded_by.is_none(),
            superseded_by: s.superseded_by,
            superseded_index: s.superseded_index,
            proven_terminated: s.proven_terminated,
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
        // Leases do not overlap, so the only candidate is the last one starting at or before the address.
        self.leases.range(..=at).next_back().filter(|(p, _)| p.contains(at)).map(|(_, l)| l)
    }

    /// Leases starting at `from`, in prefix order. Read them in chunks to avoid holding the lock for long.
    pub fn leases_from(&self, from: Bound<Prefix>) -> impl Iterator<Item = &Arc<Lease>> {
        self.leases.range((from, Bound::Unbounded)).map(|(_, l)| l)
    }

    /// Every lease of one client on one link.
    pub fn leases_of_client(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = &Arc<Lease>> {
        self.leases.of_client(link, duid)
    }

    /// Whether a frontend is, or recently was, a partner in the pool's relationship.
    #[must_use]
    pub fn pool_concerns(&self, pool: PoolId, frontend: &FrontendId) -> bool {
        self.pools.get(&pool).is_some_and(|p| self.is_member(p.pool.relationship, frontend))
    }

    /// Relationships in which a frontend is, or recently was, a partner.
    pub fn relationships_of<'a>(&'a self, frontend: &'a FrontendId) -> impl Iterator<Item = RelationshipId> {
        self.relationships.iter().filter(|(_, m)| m.frontends.contains_key(frontend)).map(|(r, _)| *r)
    }

    /// All ranges ever granted, by pool and range index.
    pub fn ranges(&self) -> impl Iterator<Item = RangeView> {
        self.ranges.iter().map(|(range, state)| {
            let session = state.owner().and_then(|epoch| self.sessions.get_key_value(&epoch));
            let owner = session.map(|(epoch, session)| (*epoch, session.frontend.clone()));
            let status = match state.used {
                RangeUse::Granted(_) => RangeStatus::Granted,
                RangeUse::Closed(_) => RangeStatus::Closed,
                RangeUse::Free | RangeUse::Skipped => RangeStatus::Free,
            };
            RangeView { range: *range, owner, status }
        })
    }

    /// Owned ranges after `after`, in order. Read them in chunks to avoid holding the lock for long.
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

    /// The number of non-free leases in a range.
    #[must_use]
    pub fn leases_in(&self, range: RangeId) -> u64 {
        let Some(state) = self.pools.get(&range.pool) else { return 0 };
        let geometry = &state.pool.geometry;
        let Some((first, last)) = geometry.slots_of(range.index) else { return 0 };
        let held = self
            .leases
            .range(geometry.prefix_at(first)..=geometry.prefix_at(last))
            .filter(|(_, l)| l.pool == range.pool && l.state != leasehold_proto::lease::LeaseState::Free);
        u64::try_from(held.count()).unwrap_or(u64::MAX)
    }
}

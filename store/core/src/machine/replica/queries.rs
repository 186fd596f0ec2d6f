//! Read-only access to the state machine, for session streams and administration.

use super::Machine;
use crate::machine::format::FORMAT_VERSION;
use crate::machine::outcome::{Audience, NetworkRefusal};
use crate::machine::rules::deadlines::leases::lease_deadline;
use crate::machine::rules::deadlines::sessions::admits;
use crate::machine::rules::hosts::obstacles::Obstacle;
use crate::machine::rules::hosts::{find, fixed_leases};
use crate::machine::rules::import::import_result;
use crate::machine::rules::leases::adoption::{self, Promiser};
use crate::machine::rules::membership;
use crate::machine::rules::names::{self, NameJob};
use crate::machine::rules::network::{rebalance, versions};
use crate::machine::rules::recovery::unconfirmed;
use crate::machine::tables::{
    Conflict, Counters, NameCounts, RangeState, RangeUse, WaitEnd, ZoneQueues,
};
use leasehold_model::host::{Host, HostKey, Reservation};
use leasehold_model::lookup::AnswerKeys;
use leasehold_model::network::Network;
use leasehold_model::pool::Pool;
use leasehold_model::range_block::RangeBlock;
use leasehold_model::range_map;
use leasehold_model::session::{Inquiry, RangeRecord};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::registration::Registration;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{
    ClusterId, Duid, Epoch, FrontendId, LinkId, LogIndex, PoolId, Prefix, RangeId, RelationshipId,
    UpdateSeq,
};
use leasehold_proto::v1::{self, AuditRecord, EventRow, NameRow};
use prost::Message;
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
    /// The nonce of that batch; 0 if unknown.
    pub applied_nonce: u64,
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
    pub(crate) fn has_leases_of(&self, relationship: RelationshipId) -> bool {
        let pools = self
            .pools
            .values()
            .filter(|state| state.pool.relationship == relationship);
        pools
            .map(|state| self.leases.of_pool(state.pool.id))
            .any(|leases| leases.all() > 0)
    }

    /// Cluster time as of the last entry applied.
    #[must_use]
    pub fn time(&self) -> ClusterTime {
        self.cluster.time
    }

    /// Index of the last entry applied.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.cluster.applied
    }

    /// The format of the last applied entry, or the current format if there is none. Rows use it too, so any release
    /// that can read the log can read the rows.
    #[must_use]
    pub fn format(&self) -> u32 {
        match self.cluster.format.0 {
            0 => FORMAT_VERSION,
            format => format,
        }
    }

    /// The cluster's name and incarnation, once bootstrapped.
    #[must_use]
    pub fn cluster(&self) -> Option<(&str, u16)> {
        self.cluster
            .identity
            .as_ref()
            .map(|c| (c.name.as_str(), c.incarnation))
    }

    /// `ClusterId::NONE` until the cluster is bootstrapped.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster.id()
    }

    /// The seed for server DUIDs, once bootstrapped.
    #[must_use]
    pub fn server_duid_seed(&self) -> Option<[u8; 16]> {
        self.cluster.identity.as_ref().map(|c| c.server_duid_seed)
    }

    /// The configuration, once one was applied.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.cluster.network.as_ref()
    }

    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.activity.counters
    }

    /// The epoch of the most recently opened session.
    #[must_use]
    pub fn newest_epoch(&self) -> Epoch {
        self.cluster.identity.as_ref().map_or(Epoch::NONE, |c| {
            Epoch::new(c.incarnation, self.sessions.epoch_counter)
        })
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
            applied_nonce: s.applied_nonce,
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
    pub(crate) fn concerns(&self, audience: Audience, epoch: Epoch, frontend: &FrontendId) -> bool {
        match audience {
            Audience::Session(e) => e == epoch,
            Audience::Everyone => true,
            Audience::Relationship(r) => self.sessions.is_member(r, frontend),
            Audience::RelationshipExcept(r, e) => {
                e != epoch && self.sessions.is_member(r, frontend)
            }
        }
    }

    /// Whether an event for one session is meant for a session of this frontend.
    #[must_use]
    pub(crate) fn concerns_frontend(&self, audience: Audience, frontend: &FrontendId) -> bool {
        match audience {
            Audience::Session(epoch) => self
                .sessions
                .get(&epoch)
                .is_some_and(|s| s.frontend == *frontend),
            _ => false,
        }
    }

    /// A pool generation, retired ones included.
    #[must_use]
    pub fn pool(&self, id: PoolId) -> Option<&Arc<Pool>> {
        self.pools.get(&id).map(|p| &p.pool)
    }

    /// Whether a frontend is, or recently was, a partner in the pool's relationship.
    #[must_use]
    pub(crate) fn pool_concerns(&self, pool: PoolId, frontend: &FrontendId) -> bool {
        self.pools
            .get(&pool)
            .is_some_and(|p| self.sessions.is_member(p.pool.relationship, frontend))
    }

    /// All ranges ever granted, by pool and range index.
    pub fn ranges(&self) -> impl Iterator<Item = RangeView> {
        self.ranges
            .iter()
            .map(|(range, state)| self.range_view(range, state.used, state.owner()))
    }

    /// A pool's ranges that were ever granted, by index.
    pub fn ranges_of(&self, pool: PoolId) -> impl Iterator<Item = RangeView> {
        let ranges = self.ranges.range(range_map::pool_from(pool, 0));
        ranges.map(|(range, state)| self.range_view(range, state.used, state.owner()))
    }

    fn range_view(&self, range: RangeId, used: RangeUse, owner: Option<Epoch>) -> RangeView {
        let session = owner.and_then(|epoch| self.sessions.get_key_value(&epoch));
        let owner = session.map(|(epoch, session)| (*epoch, session.frontend.clone()));
        let status = match used {
            RangeUse::Granted(_) => RangeStatus::Granted,
            RangeUse::Closed(_) => RangeStatus::Closed,
            RangeUse::Free | RangeUse::Skipped => RangeStatus::Free,
        };

        RangeView {
            range,
            owner,
            status,
        }
    }

    /// The numbers of a session's open and closed ranges.
    #[must_use]
    pub fn range_counts(&self, epoch: Epoch) -> (u64, u64) {
        let owner = self.ranges.of_owner(epoch);
        (owner.open, owner.closed)
    }

    /// Owned ranges after `after`, in order. Each item has the records of one block. Read them in chunks to avoid
    /// holding the lock for long.
    pub(crate) fn owned_ranges_above(
        &self,
        after: Option<RangeId>,
    ) -> impl Iterator<Item = (RangeBlock, Vec<RangeRecord>)> {
        let from = after.unwrap_or(*range_map::ALL.start());
        let blocks = self.ranges.owned_blocks(from..=*range_map::ALL.end());

        blocks.filter_map(move |block| {
            let block = block.filter(|range| Some(range) != after)?;
            let parts = self.ranges.states(block).into_iter();
            let records = parts.filter_map(|(ranges, state)| self.range_record(ranges, state));
            Some((block, records.collect()))
        })
    }

    /// The effective settings of the safety margin.
    pub(crate) fn timing(&self) -> Timing {
        self.cluster.timing()
    }

    /// The session that owns a range, unless it has terminated.
    pub(crate) fn open_range_owner(&self, range: RangeId) -> Option<Epoch> {
        match self.ranges.get(&range)?.used {
            RangeUse::Granted(owner) => Some(owner),
            RangeUse::Closed(_) | RangeUse::Free | RangeUse::Skipped => None,
        }
    }

    fn range_record(&self, ranges: RangeBlock, state: RangeState) -> Option<RangeRecord> {
        let owner = state.owner()?;
        let session = self.sessions.get(&owner);
        Some(RangeRecord {
            ranges,
            owner,
            frontend: session.map(|session| session.frontend.clone()),
            closed: matches!(state.used, RangeUse::Closed(_)),
            fresh: false,
            replaced: state.replaced,
        })
    }

    /// The samples for the charts, oldest first.
    pub fn samples(&self) -> impl DoubleEndedIterator<Item = &v1::SampleRow> + ExactSizeIterator {
        self.samples.values()
    }

    /// The audit records after `number`, oldest first.
    pub fn audit_after(&self, number: u64) -> impl Iterator<Item = (u64, &AuditRecord)> {
        self.audit
            .range((Bound::Excluded(number), Bound::Unbounded))
            .map(|(number, call)| (*number, call))
    }

    /// The frontends that have yet to hand over before the wait ends early. Empty if the wait cannot end early.
    pub fn awaited_frontends(&self) -> impl Iterator<Item = &FrontendId> {
        let old = &self.cluster.lost_cluster;
        // A frontend hands over only once.
        let is_possible = old.wait_ends == WaitEnd::Handover
            && !old.awaited().any(|name| old.frontends[name].is_finished());

        let mut awaited = Vec::new();
        if is_possible && self.cluster.grants_are_held() {
            awaited.extend(old.awaited());
        }
        awaited.into_iter()
    }

    /// A reservation's lease as shown to operators. Expiry is computed here, because no log entry records it.
    #[must_use]
    pub fn fixed_lease(&self, reservation: &Reservation) -> Option<Arc<Lease>> {
        fixed_leases::fixed_lease(&self.cluster, reservation)
    }

    /// A reservation's obstacles, each with the current upper bound on when it clears.
    pub fn obstacles_of(
        &self,
        prefix: Prefix,
    ) -> impl Iterator<Item = (Obstacle<'_>, ClusterTime)> {
        self.obstacles().at(prefix).into_iter()
    }

    /// The reservations that overlap with an address or prefix.
    pub fn reservations_at(&self, prefix: Prefix) -> impl Iterator<Item = &Reservation> {
        self.reservations.at(prefix)
    }

    /// The reservation of exactly this address or prefix.
    #[must_use]
    pub fn reservation(&self, prefix: Prefix) -> Option<&Reservation> {
        self.reservations.shared(prefix)
    }

    /// Reservations after `after`, in order. Read them in chunks to avoid holding the lock for long.
    pub fn reservations_above(&self, after: Option<Prefix>) -> impl Iterator<Item = &Reservation> {
        self.reservations.above(after)
    }

    /// Like [`Self::reservations_above`], but only those waiting to start, change clients or end.
    pub fn waiting_reservations_above(
        &self,
        after: Option<Prefix>,
    ) -> impl Iterator<Item = &Reservation> {
        self.reservations.waiting_above(after)
    }

    /// Whether a reservation is waiting to start, change clients or end.
    #[must_use]
    pub fn is_reservation_waiting(&self, prefix: Prefix) -> bool {
        self.reservations.is_waiting(prefix)
    }

    /// The client that is waiting for a fixed lease of another client or interface of the same host to end.
    #[must_use]
    pub fn contender_for(&self, prefix: Prefix) -> Option<&Duid> {
        self.reservations.get(&prefix)?.contender.as_deref()
    }

    /// Finds a host by name, in the store or the network file.
    #[must_use]
    pub fn host_named(&self, name: &str) -> Option<&Arc<Host>> {
        find::host_named(&self.cluster, &self.hosts, name)
    }

    /// Finds a host by key, in the store or the network file.
    #[must_use]
    pub fn host_with(&self, key: &HostKey) -> Option<&Arc<Host>> {
        find::host_with(&self.cluster, &self.hosts, key)
    }

    /// The stored answer to a client's lookup.
    #[must_use]
    pub fn answer(&self, keys: &AnswerKeys) -> Option<&Arc<Host>> {
        self.hosts.answer(keys)
    }

    /// The answers that a RADIUS server gave for this User-Name.
    pub(crate) fn answers_with_login(
        &self,
        name: &[u8],
    ) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        self.hosts.with_login(name)
    }

    /// The number of stored answers for clients of a link.
    #[must_use]
    pub fn answers_on(&self, link: &str) -> usize {
        self.hosts.answers_on(link)
    }

    /// Store-managed hosts after `name`, in name order. Read them in chunks to avoid holding the lock for long.
    pub fn hosts_after(&self, name: &str) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        self.hosts.after(name)
    }

    /// Store-managed hosts starting at a row number.
    pub fn hosts_from(&self, number: u64) -> impl Iterator<Item = (u64, &Arc<Host>)> {
        self.hosts.rows_from(number)
    }

    /// Includes the shapes of the keys of all store-managed hosts other than answers to lookups.
    pub(crate) fn host_shapes(&self) -> Vec<u8> {
        self.hosts.shapes()
    }

    /// The answer to a lookup that has this alias.
    pub(crate) fn answer_with_alias(&self, alias: &HostKey) -> Option<&Arc<Host>> {
        self.hosts.with_alias(alias)
    }

    /// Whether sessions have hosts or reservations to load.
    #[must_use]
    pub(crate) fn has_hosts(&self) -> bool {
        !self.hosts.is_empty() || !self.reservations.is_empty()
    }

    /// The wall-clock time of the last applied entry, in Unix milliseconds; 0 if unknown.
    #[must_use]
    pub fn unix_ms(&self) -> u64 {
        self.cluster.unix_ms
    }

    /// The numbers of active leases and of reservations that are unconfirmed after a restore (R11).
    #[must_use]
    pub fn unconfirmed(&self) -> (u64, u64) {
        (
            self.leases.unconfirmed_active(),
            self.reservations.unconfirmed().len() as u64,
        )
    }

    /// The first `limit` unconfirmed reservations after `after`, in order.
    #[must_use]
    pub fn unconfirmed_reservations_above(
        &self,
        after: Option<Prefix>,
        limit: usize,
    ) -> Vec<Prefix> {
        self.reservations.unconfirmed_above(after, limit)
    }

    /// When the wait after a restore confirms the reservation of this address or prefix.
    #[must_use]
    pub fn unconfirmed_until(&self, prefix: Prefix) -> ClusterTime {
        self.cluster
            .old_promises_end((prefix.bits(), prefix.last_bits()))
    }

    /// Whether an operator can confirm this reservation by asserting that no host has changed.
    #[must_use]
    pub fn same_network_confirms(&self, prefix: Prefix) -> bool {
        self.reservations
            .get(&prefix)
            .is_some_and(unconfirmed::same_network_confirms)
    }

    /// The number of the latest event; 0 if there is none.
    #[must_use]
    pub fn last_event(&self) -> u64 {
        self.event_log.last_number()
    }

    /// Events with lower numbers were recorded before a restore or a loss of data.
    #[must_use]
    pub fn first_own_event(&self) -> u64 {
        self.cluster.successor_since_unix_ms.unwrap_or(0)
    }

    /// The events after `number`, oldest first.
    pub fn events_after(&self, number: u64) -> impl Iterator<Item = (u64, &EventRow)> {
        self.event_log
            .range((Bound::Excluded(number), Bound::Unbounded))
            .map(|(number, event)| (*number, event))
    }

    /// Who may have assigned an unrecorded lease, as of the last applied entry.
    #[must_use]
    pub(crate) fn promiser_of(&self, inquiry: &Inquiry) -> Promiser {
        adoption::promiser_of(
            &self.cluster,
            &self.pools,
            &self.ranges,
            &self.leases,
            &self.reservations,
            inquiry,
        )
    }

    /// The latest conflicts by number, oldest first. Numbers only grow.
    pub fn conflicts(&self) -> impl Iterator<Item = (u64, &Conflict)> {
        self.leases
            .conflicts
            .iter()
            .map(|(number, conflict)| (*number, conflict))
    }

    /// Dry run: returns the results without importing.
    #[must_use]
    pub fn try_import(&self, import: &v1::ImportLeases) -> Vec<v1::ImportResult> {
        import
            .leases
            .iter()
            .map(|raw| import_result(&self.import_checker().check(raw, import.replace)))
            .collect()
    }

    /// When the quarantine of a lease ends, if it is in one.
    #[must_use]
    pub fn quarantine_until(&self, prefix: Prefix) -> Option<ClusterTime> {
        (self.leases.get(&prefix)?.state == LeaseState::Abandoned)
            .then(|| lease_deadline(&self.cluster, &self.pools, &self.leases, prefix))
    }

    /// Whether a lease is in quarantine because of its client, rather than an operator.
    #[must_use]
    pub fn is_declined(&self, lease: &Lease) -> bool {
        lease.state == LeaseState::Abandoned && !self.leases.quarantines.contains_key(&lease.prefix)
    }

    /// Whether an operator's quarantine is over, so that only the promised lifetimes keep the lease out of use.
    #[must_use]
    pub fn awaits_expiry(&self, lease: &Lease) -> bool {
        let requested = self.leases.quarantines.get(&lease.prefix);
        lease.state == LeaseState::Abandoned
            && requested.is_some_and(|until| *until <= self.cluster.time)
    }

    /// The zones with pending updates.
    pub fn pending_zones(&self) -> impl Iterator<Item = &str> {
        self.dns.queues().keys().map(String::as_str)
    }

    /// The addresses and rows whose next update goes to a zone, oldest first.
    pub fn pending_names(&self, zone: &str) -> impl Iterator<Item = (u128, &NameRow)> {
        let queue = self.dns.queues().get(zone).into_iter().flatten();
        queue.filter_map(|(_, address)| Some((*address, self.dns.get(address)?)))
    }

    /// By zone, the row version and address of each refused update.
    #[must_use]
    pub fn refused_names(&self) -> &ZoneQueues {
        self.dns.refused()
    }

    /// The pending or refused update for an address in a zone.
    #[must_use]
    pub fn name_job(&self, zone: &str, address: u128) -> Option<NameJob> {
        let is_unconfirmed =
            names::is_unconfirmed(&self.leases, &self.reservations, Prefix::address(address));
        names::name_job(&self.cluster, &self.dns, zone, address, is_unconfirmed)
    }

    /// The rows starting at `from`, in address order.
    pub fn names_from(&self, from: Bound<u128>) -> impl Iterator<Item = &NameRow> {
        self.dns.range((from, Bound::Unbounded)).map(|(_, row)| row)
    }

    #[must_use]
    pub fn name_counts(&self) -> NameCounts {
        self.dns.counts()
    }

    /// Whether a rebalancing step is pending, in which case the leader proposes
    /// [`Command::Rebalance`](crate::machine::Command::Rebalance). Takes tens of microseconds, so do not call it per
    /// entry.
    ///
    /// The leader checks once a second. That also paces the steps, each of which makes a new partner load leases.
    #[must_use]
    pub fn needs_rebalance(&self) -> bool {
        rebalance::next_rebalance_step(&self.cluster, &self.sessions, &self.pools).is_some()
    }

    /// Whether the configuration uses `[auto]`.
    #[must_use]
    pub fn uses_auto(&self) -> bool {
        self.cluster
            .written
            .as_ref()
            .is_some_and(|written| written.auto.is_some())
    }

    /// Checks whether a change that is based on version `expected` may be applied. 0 accepts any version.
    ///
    /// # Errors
    /// When an operator has applied another one since, or there is no such version yet.
    pub fn check_expected(&self, expected: u64) -> Result<(), NetworkRefusal> {
        versions::check_expected(&self.cluster, expected)
    }

    /// Whether every store node keeps the origin of a version. Until then, entries must not have one.
    #[must_use]
    pub fn records_origins(&self) -> bool {
        self.cluster.format.records_origins()
    }

    /// Whether every store node keeps the previous hosts of an audit record. Until then, entries must not have any.
    #[must_use]
    pub fn records_previous_hosts(&self) -> bool {
        self.cluster.format.records_previous_hosts()
    }

    /// The kept versions by number, oldest first, each with who applied it.
    pub fn versions(&self) -> impl DoubleEndedIterator<Item = (u64, v1::VersionNote)> {
        self.cluster
            .versions
            .iter()
            .map(|(number, row)| (*number, row.about.clone().unwrap_or_default()))
    }

    /// The configuration of a kept version, as it was written, with the server DUIDs of that time.
    #[must_use]
    pub fn version(&self, number: u64) -> Option<v1::Network> {
        v1::Network::decode(&self.cluster.versions.get(&number)?.network[..]).ok()
    }

    /// The secret from which clients' keys are derived. None until a link needs it.
    #[must_use]
    pub fn reconfigure_secret(&self) -> Option<&ReconfigureSecret> {
        self.cluster.reconfigure.secret.as_ref()
    }

    /// The number of Reconfigure requests since bootstrap.
    #[must_use]
    pub fn reconfigure_requests(&self) -> u64 {
        self.cluster.reconfigure.requests
    }

    /// Whether a frontend is, or recently was, a partner in a relationship with a pool on `link`.
    #[must_use]
    pub(crate) fn link_concerns(&self, link: LinkId, frontend: &FrontendId) -> bool {
        membership::link_concerns(&self.cluster, &self.sessions, &self.pools, link, frontend)
    }

    #[must_use]
    pub fn registration(&self, address: u128) -> Option<&Arc<Registration>> {
        self.registrations.get(&address)
    }

    /// Registrations after `after`, in address order. Read them in chunks to avoid holding the lock for long.
    pub fn registrations_above(
        &self,
        after: Option<u128>,
    ) -> impl Iterator<Item = &Arc<Registration>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.registrations
            .range((from, Bound::Unbounded))
            .map(|(_, r)| r)
    }

    #[must_use]
    pub fn is_draining(&self, frontend: &FrontendId) -> bool {
        self.cluster.draining.contains(frontend)
    }

    pub fn draining(&self) -> impl Iterator<Item = &FrontendId> {
        self.cluster.draining.iter()
    }

    /// Whether a session must receive no more events, although its process may still be running. Also true for
    /// deleted sessions.
    #[must_use]
    pub(crate) fn is_evicted(&self, epoch: Epoch) -> bool {
        let session = self.sessions.get(&epoch);
        session.is_none_or(|s| {
            s.superseded_by.is_some() && s.knows_until.is_some() && s.proven_terminated.is_none()
        })
    }

    /// Whether a frontend is listed in a relationship or under `[auto]`. Always true before the first configuration,
    /// when there is no secret to protect.
    #[must_use]
    pub fn is_configured(&self, frontend: &FrontendId) -> bool {
        self.cluster.is_configured(frontend)
    }

    /// Whether a frontend may have a session. Opening one (`Epoch::NONE`) requires it to be configured. A removed
    /// frontend may keep its session while it may have promises to report.
    #[must_use]
    pub fn admits(&self, frontend: &FrontendId, epoch: Epoch) -> bool {
        admits(
            &self.cluster,
            &self.sessions,
            &self.pools,
            &self.leases,
            frontend,
            epoch,
        )
    }
}

//! The frontend's lease state.
//!
//! [`Leases`] holds the lease records of this frontend's relationships, the ranges granted to its session, the
//! sequence of update batches, and the time limits on promises. DHCPv6 messages, interfaces and responder selection
//! belong to its caller, [`super::exchange`].
//!
//! For the functions that enforce R1 to R9, see ARCHITECTURE.md#where-the-rules-are-enforced.

mod acceptors;
mod adoption;
mod api;
mod events;
mod fixed;
mod inquiry;
mod limits;
mod load;
mod lookup;
mod merge;
mod new_lease;
mod own_network;
mod partners;
mod promise;
mod ranges;
mod records;
mod registration_log;
mod relays;
mod release;
mod scan;
mod session;
mod status;
mod successors;
mod time;
mod usage;

#[cfg(test)]
mod tests;

pub use acceptors::Acceptor;
pub use api::{
    IaRef, KnownLease, LeaseRequest, LeaseTerms, LimitCorrection, NoLease, NoRegistration, Notification,
    Owner,
};
pub use fixed::NoFixed;
pub use limits::{ClientAtLimit, CrowdedLink};
pub(super) use own_network::PoolIndex;
pub use partners::ServiceStatus;
pub(super) use records::{path_to_port, write_path};
pub use registration_log::{RegistrationLogEntry, RegistrationOutcome};
pub use scan::{LeaseRate, LeaseTotals};
pub(super) use session::CATCH_UP_TIMEOUT;
pub use status::{LeasesStatus, PoolStatus};
pub use time::CommitWait;
pub use usage::PoolUsage;

use super::settings::Limits;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::network::Network;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::HostProof;
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{BindingKey, FrontendId, LinkId, LogIndex, PoolId, Prefix};
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The leases, ranges and promises of one frontend.
pub struct Leases {
    frontend: FrontendId,
    /// Proof of holding this machine's lock, sent with each Hello (R6).
    host: Option<HostProof>,
    limits: Limits,
    network: own_network::OwnNetwork,
    records: records::Records,
    connection: session::Connection,
    session: session::Session,
    dirty: session::DirtyQueue,
    handover: Option<session::HandoverState>,
    ranges: ranges::Ranges,
    fixed: fixed::Fixed,
    load: load::Load,
    lookups: lookup::Lookups,
    adoptions: adoption::Adoptions,
    inquiries: inquiry::Inquiries,
    time: time::SessionTime,
    partners: partners::Partners,
    /// The commit that the current Reply must wait for.
    commit_wait: Option<CommitWait>,
    /// The address pool and prefix pool from which the current message awaits a range.
    awaited: Cell<[Option<PoolId>; 2]>,
    /// The current message skipped a pool that had no free slot locally while the store was unreachable.
    skipped_pool: Cell<bool>,
    counts: status::Counts,
    scanner: scan::Scanner,
    registration_log: registration_log::RegistrationLog,
    known_relays: relays::KnownRelays,
    clients_at_limit: BTreeMap<LinkId, ClientAtLimit>,
}

impl Leases {
    /// `hash_key` keys the hashes for address selection (SV-214) and for the tables.
    #[must_use]
    pub fn new(frontend: FrontendId, hash_key: [u8; 16], limits: Limits) -> Self {
        Self {
            frontend,
            host: None,
            limits,
            network: own_network::OwnNetwork::default(),
            records: records::Records::new(records::HashKey::new(hash_key)),
            connection: session::Connection::default(),
            session: session::Session::default(),
            dirty: session::DirtyQueue::default(),
            handover: None,
            ranges: ranges::Ranges::default(),
            fixed: fixed::Fixed::default(),
            load: load::Load::default(),
            lookups: lookup::Lookups::default(),
            adoptions: adoption::Adoptions::default(),
            inquiries: inquiry::Inquiries::default(),
            time: time::SessionTime::default(),
            partners: partners::Partners::default(),
            commit_wait: None,
            awaited: Cell::default(),
            skipped_pool: Cell::default(),
            counts: status::Counts::default(),
            scanner: scan::Scanner::default(),
            registration_log: registration_log::RegistrationLog::default(),
            known_relays: relays::KnownRelays::default(),
            clients_at_limit: BTreeMap::new(),
        }
    }

    /// Sets the proof sent to the store with each Hello (R6).
    pub fn set_host_proof(&mut self, proof: Option<HostProof>) {
        self.host = proof;
    }

    /// The configured packet delay, send time and clock drift (R4).
    fn timing(&self) -> Timing {
        self.network.timing()
    }
}

/// Read-only queries.
impl Leases {
    /// The configuration in use; `None` before the store has sent one.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.network.network()
    }

    #[must_use]
    pub fn frontend(&self) -> &FrontendId {
        &self.frontend
    }

    /// Whether the load is complete. Stays true while disconnected, although the records become stale.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.load.loaded
    }

    /// Whether the store has accepted the current connection.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.connection.is_welcomed()
    }

    /// Whether this session is before its autonomy deadline for a pool (R4). Until then the store waits for it, so no
    /// lease that it knows as Active can have been freed.
    #[must_use]
    pub fn is_autonomous(&self, now: LocalTime, pool: PoolId) -> bool {
        self.network.pool(pool).is_some_and(|pool| self.time.lead_time(now, pool) > Lifetime::ZERO)
    }

    /// Whether there is any record of a client on a link.
    #[must_use]
    pub fn knows_client(&self, link: LinkId, duid: &[u8]) -> bool {
        self.records.has_client(link, duid)
    }

    /// A keyed hash of a client on a link, for [`IaRef`]s and held messages. Stable for the life of the process.
    #[must_use]
    pub fn client_hash(&self, link: LinkId, duid: &[u8]) -> u64 {
        self.records.key().client(link, duid)
    }

    /// Replaces the contents of `out` with the IA's leases, sorted by prefix: at most 64 held and 16 free ones. A
    /// free lease was last held by this IA and may be reassigned at any time.
    pub fn leases_of(&self, ia: IaRef<'_>, out: &mut SmallVec<[KnownLease; 2]>) {
        out.clear();
        let (held, free) = self.records.held_and_free(ia);
        out.extend(
            held.chain(free).map(|record| KnownLease {
                is_reserved: self.is_reserved(record.prefix()),
                ..record.known()
            }),
        );
        out.sort_unstable_by_key(|known| known.prefix);
    }

    /// A client's Active leases on a link, with their bindings. Reads at most 64, newest IA first. `client_hash`
    /// comes from [`Leases::client_hash`].
    pub fn leases_of_client(
        &self,
        link: LinkId,
        duid: &[u8],
        client_hash: u64,
    ) -> impl Iterator<Item = (&BindingKey, KnownLease)> {
        let held = self.records.held_by_client(link, duid, client_hash);
        held.filter(|(_, record)| record.state() == LeaseState::Active)
            .map(|(key, record)| (key, record.known()))
    }

    /// The current or most recent binding of an address or prefix, and the state of its lease.
    #[must_use]
    pub fn binding_and_state(&self, prefix: Prefix) -> Option<(&BindingKey, LeaseState)> {
        let at = self.records.find(prefix)?;
        let record = self.records.get(at)?;
        let state = match record.state() {
            // The store has already ended the lease, and this session's pending Decline does not stop it from being
            // freed. Once the earlier end is acknowledged, another client may get the address.
            LeaseState::Abandoned if record.store_state().awaits_freeing() => record.store_state(),
            state => state,
        };
        Some((self.records.binding_of(at)?, state))
    }

    /// R2, R6: whether the address cannot be reassigned until this session has seen its lease end. False for leases
    /// created after this session was superseded.
    #[must_use]
    pub fn blocks_reuse_of(&self, prefix: Prefix) -> bool {
        self.records.of(prefix).is_some_and(|record| self.blocks_reuse(record))
    }

    /// Whether a lease of one of these IAs has changed after log index `read`.
    #[must_use]
    pub fn has_changed_since<'a>(&self, mut ias: impl Iterator<Item = IaRef<'a>>, read: LogIndex) -> bool {
        ias.any(|ia| self.records.held(ia).any(|record| record.version() > read))
    }

    /// Whether any lease of these IAs has a queued or in-flight update.
    #[must_use]
    pub fn has_pending_updates<'a>(&self, mut ias: impl Iterator<Item = IaRef<'a>>) -> bool {
        ias.any(|ia| self.records.held(ia).any(|record| !record.is_synced()))
    }

    /// The log index up to which the store's events have been applied.
    #[must_use]
    pub fn events_read(&self) -> LogIndex {
        self.session.events_read()
    }

    /// Whether the IA is the current or most recent owner of this address or prefix.
    #[must_use]
    pub fn has_record_of(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.records.find(prefix).is_some_and(|at| self.records.belongs(at, ia))
    }

    /// Whether an IA has an Active lease.
    #[must_use]
    pub fn has_lease(&self, ia: IaRef<'_>) -> bool {
        self.records.held(ia).any(|record| record.state() == LeaseState::Active)
    }

    /// The pools from which the message awaits a range, as found since [`Leases::start_reply`].
    #[must_use]
    pub fn awaited_ranges(&self) -> [Option<PoolId>; 2] {
        self.awaited.get()
    }

    /// The store's version of a lease and its local expiry time. Equal results mean that this frontend saw no change
    /// in between. `None` unless it is an Active lease of this IA.
    #[must_use]
    pub fn version_of(&self, ia: IaRef<'_>, prefix: Prefix) -> Option<(LogIndex, ClusterTime)> {
        let at = self.records.find(prefix).filter(|at| self.records.belongs(*at, ia))?;
        let record = self.records.get(at).filter(|r| r.state() == LeaseState::Active)?;
        Some((record.version(), record.known().valid_until))
    }

    /// The configured pool of this frontend's relationships that leases exactly this address or prefix.
    #[must_use]
    pub fn pool_of(&self, prefix: Prefix) -> Option<&Pool> {
        self.network.pool_of(prefix)
    }

    /// PD-14: whether a lease is outside all pools because its pool was removed or shrunk. Such a lease is left to
    /// expire, and its client gets a new one.
    #[must_use]
    pub fn is_orphaned(&self, prefix: Prefix) -> bool {
        self.records.of(prefix).is_some_and(|record| !self.pool_contains(record.pool(), prefix))
    }

    /// Whether this pool is configured and includes this prefix.
    #[must_use]
    pub fn pool_contains(&self, pool: PoolId, prefix: Prefix) -> bool {
        self.network.pool(pool).is_some_and(|pool| pool.range_of(prefix).is_some())
    }

    /// Who owns the range of an address or prefix.
    #[must_use]
    pub fn owner_of(&self, prefix: Prefix) -> Owner<'_> {
        let range = self.network.pool_of(prefix).and_then(|pool| pool.range_of(prefix));
        range.map_or(Owner::Nobody, |range| self.ranges.owner_of(range, self.session.epoch(), &self.frontend))
    }

    /// The cluster's incarnation, taken from this session's epoch; 0 before there is a session.
    #[must_use]
    pub fn incarnation(&self) -> u16 {
        self.session.epoch().incarnation()
    }
}

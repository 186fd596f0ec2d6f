//! What this frontend knows, owns, has promised and must still tell the store.
//!
//! One value, [`Leases`], holds the lease records of this frontend's relationships, the ranges granted to its session,
//! the session's one sequence of batches, and the time limits under which it may promise. It knows nothing of DHCPv6
//! messages, of interfaces, or of who answers: [`super::exchange`] asks it.
//!
//! Which function keeps which of the rules R1 to R9: ARCHITECTURE.md#where-the-rules-are-enforced.

mod acceptors;
mod adoption;
mod api;
mod bounds;
mod ending;
mod events;
mod fixed;
mod fullness;
mod heirs;
mod inquiry;
mod load;
mod lookup;
mod merge;
mod new_lease;
mod noted;
mod own_network;
mod partners;
mod promise;
mod ranges;
mod records;
mod relays;
mod session;
mod status;
mod survey;
mod time;

#[cfg(test)]
mod tests;

pub use acceptors::Acceptor;
pub use api::{Given, IaRef, KnownLease, LimitCorrection, News, NoLease, NoRegistration, Owner, Wanted};
pub use bounds::{ClientAtLimit, CrowdedLink};
pub use fixed::NoFixed;
pub use fullness::Fullness;
pub use noted::{RegistrationNote, RegistrationOutcome};
pub(super) use own_network::PoolIndex;
pub use partners::Service;
pub(super) use records::{path_to_port, write_path};
pub(super) use session::CATCH_UP_WITHIN;
pub use status::{LeasesStatus, PoolStatus};
pub use survey::{LeaseTotals, Pace};
pub use time::CommitWait;

use super::Limits;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::network::Network;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::HostProof;
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::words::{BindingKey, FrontendId, LinkId, LogIndex, PoolId, Prefix};
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The leases, ranges and promises of one frontend.
pub struct Leases {
    frontend: FrontendId,
    /// The proof from the lock on this machine, shown with each Hello (R6).
    host: Option<HostProof>,
    limits: Limits,
    network: own_network::OwnNetwork,
    records: records::Records,
    connection: session::Connection,
    session: session::Session,
    dirty: session::DirtyQueue,
    old_knowledge: Option<session::OldKnowledge>,
    ranges: ranges::Ranges,
    fixed: fixed::Fixed,
    load: load::Load,
    lookups: lookup::Lookups,
    adoptions: adoption::Adoptions,
    inquiries: inquiry::Inquiries,
    time: time::SessionTime,
    partners: partners::Partners,
    /// What the Reply being computed has to wait for.
    commit_wait: Option<CommitWait>,
    /// The pools for whose ranges the present message has to wait: one for addresses, one for prefixes.
    awaited: Cell<[Option<PoolId>; 2]>,
    /// For the present message, a pool had no free lease here, and the store could not be asked for a range.
    passed_pool: Cell<bool>,
    counts: status::Counts,
    survey: survey::Survey,
    registration_notes: noted::RegistrationNotes,
    relays_on_record: relays::RelaysOnRecord,
    clients_at_limit: BTreeMap<LinkId, ClientAtLimit>,
}

impl Leases {
    /// Begins without any leases. `hash_key` is the key for the choice of addresses (SV-214) and for the tables.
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
            old_knowledge: None,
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
            passed_pool: Cell::default(),
            counts: status::Counts::default(),
            survey: survey::Survey::default(),
            registration_notes: noted::RegistrationNotes::default(),
            relays_on_record: relays::RelaysOnRecord::default(),
            clients_at_limit: BTreeMap::new(),
        }
    }

    /// Sets the proof that the session shows to the store (R6).
    pub fn set_host_proof(&mut self, proof: Option<HostProof>) {
        self.host = proof;
    }

    /// The configured `flight`, `send` and rho (R4).
    fn timing(&self) -> Timing {
        self.network.timing()
    }
}

/// Questions about leases and configuration. None of them changes anything.
impl Leases {
    /// The configuration in use; `None` before the store has sent one.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.network.network()
    }

    /// This frontend's name.
    #[must_use]
    pub fn frontend(&self) -> &FrontendId {
        &self.frontend
    }

    /// Whether the load is complete. It stays so while the frontend is cut off, though its knowledge grows old.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.load.loaded
    }

    /// Whether the store answers on a connection.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.connection.is_welcomed()
    }

    /// Whether this session is before its autonomy deadline for a pool (R4). Until then the store waits for it, so no
    /// lease that it knows as Active can have been freed.
    #[must_use]
    pub fn is_autonomous(&self, now: LocalTime, pool: PoolId) -> bool {
        self.network.pool(pool).is_some_and(|pool| self.time.lead(now, pool) > Lifetime::ZERO)
    }

    /// Whether there is any record of a client on a link.
    #[must_use]
    pub fn knows_client(&self, link: LinkId, duid: &[u8]) -> bool {
        self.records.has_client(link, duid)
    }

    /// The hash of a client on a link, for [`IaRef`]s and parked messages. It is keyed by a secret, and stays the same
    /// as long as this process lives.
    #[must_use]
    pub fn client_hash(&self, link: LinkId, duid: &[u8]) -> u64 {
        self.records.key().client(link, duid)
    }

    /// Puts every lease of an IA's binding into `out`, which is cleared first, in the order of prefixes. Free leases
    /// are those that the IA had last; they may go to somebody else at any moment. At most 64 held and 16 free leases
    /// are given.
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

    /// The Active leases that a client holds on a link in all its IAs, each with its binding. `client_hash`: from
    /// [`Leases::client_hash`]. At most 64 are read, those of the newest IAs first.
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

    /// Who holds an address or prefix, or held it last, and the state of its lease. `None` if it has no record.
    #[must_use]
    pub fn holder_of(&self, prefix: Prefix) -> Option<(&BindingKey, LeaseState)> {
        let at = self.records.find(prefix)?;
        let record = self.records.get(at)?;
        let state = match record.state() {
            // The store has already ended the lease. This session's Decline, which is still on its way, does not
            // prevent its being freed: once the earlier end is acknowledged, another client may get the address.
            LeaseState::Abandoned if record.store_state().awaits_freeing() => record.store_state(),
            state => state,
        };
        Some((self.records.binding_of(at)?, state))
    }

    /// R2, R6: whether the address stays with the known holder until this session has read that its lease ended. This
    /// is not so for leases that were created after this session was superseded.
    #[must_use]
    pub fn reads_of_its_end(&self, prefix: Prefix) -> bool {
        self.records.of(prefix).is_some_and(|record| self.is_waited_for(record))
    }

    /// Whether a lease of one of these IAs has changed after log index `read`.
    #[must_use]
    pub fn has_changed_since<'a>(&self, mut ias: impl Iterator<Item = IaRef<'a>>, read: LogIndex) -> bool {
        ias.any(|ia| self.records.held(ia).any(|record| record.version() > read))
    }

    /// Whether updates of this frontend about leases of these IAs are on their way to the store.
    #[must_use]
    pub fn is_telling_of<'a>(&self, mut ias: impl Iterator<Item = IaRef<'a>>) -> bool {
        ias.any(|ia| self.records.held(ia).any(|record| !record.is_told()))
    }

    /// How far the store's events were read.
    #[must_use]
    pub fn events_read(&self) -> LogIndex {
        self.session.events_read()
    }

    /// Whether this address or prefix has a record, and the IA is the one that had it last.
    #[must_use]
    pub fn has_record_of(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.records.find(prefix).is_some_and(|at| self.records.belongs(at, ia))
    }

    /// Whether an IA has an Active lease.
    #[must_use]
    pub fn has_lease(&self, ia: IaRef<'_>) -> bool {
        self.records.held(ia).any(|record| record.state() == LeaseState::Active)
    }

    /// The pools for whose ranges the message has to wait, as found by the searches since [`Leases::reply_begin`].
    #[must_use]
    pub fn awaited_ranges(&self) -> [Option<PoolId>; 2] {
        self.awaited.get()
    }

    /// The version of the store's record of a lease, together with the last change made here. If two answers are
    /// equal, nothing has happened to the lease in between, as far as this frontend knows. `None` if it is not an
    /// Active lease of this IA.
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

    /// PD-14: whether a lease is in no configured pool, because its pool was removed or cut. Such a lease runs out, and
    /// its client is to get another.
    #[must_use]
    pub fn runs_out(&self, prefix: Prefix) -> bool {
        self.records.of(prefix).is_some_and(|record| !self.offers(record.pool(), prefix))
    }

    /// Whether this pool is configured and includes this prefix.
    #[must_use]
    pub fn offers(&self, pool: PoolId, prefix: Prefix) -> bool {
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

//! The types by which the rest of the engine talks with [`Leases`](super::Leases).

use crate::codec::Ia;
use leasehold_proto::lease::{LeaseExtra, LeaseState};
use leasehold_proto::lifetimes::LifetimeWish;
use leasehold_proto::pool::Timers;
use leasehold_proto::reconfigure::{ReconfigureOrder, ReconfigureSecret};
use leasehold_proto::session::Refused;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::words::{Duid, FrontendId, IaKind, Iaid, LinkId, PoolId, Prefix};
use std::sync::Arc;

/// Names one IA of one client. It borrows the DUID's octets, so that a look-up allocates nothing.
#[derive(Debug, Clone, Copy)]
pub struct IaRef<'a> {
    /// The link of the client.
    pub link: LinkId,
    /// The DUID of the client.
    pub duid: &'a [u8],
    /// Addresses or prefixes: each kind has its own IAIDs.
    pub kind: IaKind,
    /// The client's number for the IA.
    pub iaid: Iaid,
    /// The client's hash, if it was computed before ([`Leases::client_hash`](super::Leases::client_hash)).
    pub client_hash: Option<u64>,
    /// The client's limits, if they are not those of its link.
    pub limits: Option<&'a leasehold_proto::network::Limits>,
}

impl PartialEq for IaRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.link, self.duid, self.kind, self.iaid) == (other.link, other.duid, other.kind, other.iaid)
    }
}

impl Eq for IaRef<'_> {}

/// One lease of a binding as this frontend knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownLease {
    /// What is leased.
    pub prefix: Prefix,
    /// The pool generation of the lease.
    pub pool: PoolId,
    /// The state of the lease. Only an Active one can be extended.
    pub state: LeaseState,
    /// The latest end that the client was promised.
    pub valid_until: ClusterTime,
    /// Preferred lifetime last given.
    pub preferred: Lifetime,
    /// Valid lifetime last given.
    pub valid: Lifetime,
    /// Up to when the store has acknowledged the lease.
    pub acked_until: ClusterTime,
    /// It has been reserved for a host since it was given, so it is not extended (R10). Set by `leases_of` alone.
    pub is_reserved: bool,
}

/// What is wanted for an IA that gets a new lease.
#[derive(Debug, Clone, Copy)]
pub struct Wanted<'a> {
    /// The pools from which the lease may come, in the order in which to try them.
    pub pools: &'a [PoolId],
    /// The client asked for a prefix length. A pool of the next length is tried only when all earlier pools have
    /// nothing, not even what the IA had there before (PD-04).
    pub by_length: bool,
    /// The address or prefix that the client would like to have.
    pub hint: Option<Prefix>,
    /// The leases offered to other IAs of the message. They are not on record.
    pub offered: &'a [Prefix],
    /// The lifetimes that the client's classes ask for.
    pub lifetimes: LifetimeWish,
    /// How the client was reached, and other rare fields. They are kept with the lease; the limit for each port
    /// depends on them (SEC-02).
    pub extra: Option<&'a LeaseExtra>,
    /// The link-address of the relay through which a prefix is delegated. Prefixes behind one relay come from the same
    /// ranges where possible, so that the relay's routes aggregate.
    pub relay: Option<u128>,
    /// Corrections when the limits on leases are checked.
    pub limit_correction: LimitCorrection,
    /// If the store may soon grant a range of one pool, no lease is taken from the pools after it
    /// ([`Leases::awaited_ranges`](super::Leases::awaited_ranges)).
    pub may_wait: bool,
    /// All IAs of the message. The client uses the leases of these IAs, whether it has renewed them or not (SEC-02).
    pub ias: &'a [Ia<'a>],
}

/// Corrections of the recorded number of leases when the limits are checked for a new one.
#[derive(Debug, Clone, Copy, Default)]
pub struct LimitCorrection {
    /// How many leases of the client the new one replaces. They do not count (PD-14).
    pub replaces: u32,
    /// How many other leases the same message has been offered. They are not on record, but count (SV-303).
    pub besides: u32,
}

impl LimitCorrection {
    /// How many leases may be on record if `max` are allowed.
    pub(super) fn of(self, max: u32) -> u32 {
        max.saturating_add(self.replaces).saturating_sub(self.besides)
    }
}

impl<'a> Wanted<'a> {
    /// Any lease of these pools.
    #[must_use]
    pub fn of(pools: &'a [PoolId]) -> Self {
        Self {
            pools,
            by_length: false,
            hint: None,
            offered: &[],
            lifetimes: LifetimeWish::default(),
            extra: None,
            relay: None,
            limit_correction: LimitCorrection::default(),
            may_wait: false,
            ias: &[],
        }
    }
}

/// The lease that a client may be told of. It is recorded and dirty, unless it is an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Given {
    /// What is leased.
    pub prefix: Prefix,
    /// Preferred lifetime.
    pub preferred: Lifetime,
    /// Valid lifetime, above zero.
    pub valid: Lifetime,
    /// T1 and T2, if the lease was given or extended.
    pub timers: Timers,
}

/// Why no new lease can be given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoLease {
    /// The store has said that all these pools are used up. The client may be told NoAddrsAvail or NoPrefixAvail.
    #[error("all pools on the link are exhausted")]
    Dry,
    /// Nothing can be given now, but the store has not said that the pools are used up. The client gets no answer.
    #[error("this frontend is temporarily unable to assign leases")]
    NotNow,
    /// None of these pools is of the IA's kind, on its link, and in one of this frontend's relationships.
    #[error("this frontend has no pool of that type on the link")]
    NoPool,
    /// The client, its port, or the link has as many leases as the limits allow (SEC-02).
    #[error("the client, its port or its link has reached the lease limit")]
    TooMany,
}

/// Why an address is not registered (RFC 9686).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoRegistration {
    /// It is leased, or its lease has ended and it is not free yet.
    #[error("the address is leased")]
    Leased,
    /// The client has as many registrations as the limits allow, or all clients together have.
    #[error("too many addresses are registered")]
    TooMany,
    /// The leases or cluster time are not known yet, or the session has ended.
    #[error("registration is temporarily unavailable")]
    NotNow,
}

/// Who owns the range of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner<'a> {
    /// This session.
    Me,
    /// The present session of another frontend.
    Partner(&'a FrontendId),
    /// A session that is gone but not dead for certain. Nobody gives new leases from the range.
    Closed,
    /// Nobody; or the address is in no pool of this frontend.
    Nobody,
}

/// News from the store for those who wait for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// Another configuration is in force.
    Network,
    /// The leader has changed its judgement whether a frontend, perhaps this one, is live.
    Liveness {
        /// The frontend.
        frontend: FrontendId,
        /// Whether the leader hears it.
        live: bool,
    },
    /// The links that a frontend serves have changed (RFC 7031 §4.7). It may be this frontend.
    Links {
        /// The frontend.
        frontend: FrontendId,
        /// Links that it has stopped serving.
        down: Vec<LinkId>,
        /// Those that it serves again.
        up: Vec<LinkId>,
    },
    /// The relays that a frontend hears have changed. It may be this frontend.
    Relays {
        /// The frontend.
        frontend: FrontendId,
    },
    /// The store has answered on a new connection.
    Welcomed {
        /// An earlier process of this frontend did not stop cleanly.
        after_crash: bool,
    },
    /// All leases are loaded.
    Loaded,
    /// A look-up was answered.
    LookedUp {
        /// The link of the client.
        link: LinkId,
        /// The client.
        duid: Duid,
    },
    /// The store has said whether a pool is used up.
    PoolWord(PoolId),
    /// A newer session of this frontend exists (R6). This session gives no new leases.
    Superseded,
    /// The session can never be extended again and has told the store everything. Drop the connection and make
    /// another; a new session is opened on it.
    SessionOver,
    /// More time has passed than this machine's clocks have counted. Nothing is promised until the store has answered
    /// once more.
    ClocksStoodStill,
    /// Everything has been read that the partner had committed when this frontend began to catch up.
    CaughtUp,
    /// The session was resumed, and has read the events that it missed.
    ReadWhatWasMissed,
    /// The store refused or ended the connection.
    ConnectionRefused(Refused),
    /// All questions about leases without a record that this client claims (R7) are decided. If a lease is the
    /// client's, it is on record now.
    Decided {
        /// The link of the client.
        link: LinkId,
        /// The client.
        duid: Duid,
    },
    /// An operator has drained this frontend, or has ended the draining.
    Draining {
        /// Whether the frontend is drained.
        on: bool,
    },
    /// The secret from which clients' reconfigure keys are derived is known.
    ReconfigureSecret {
        /// The secret; never shown (SEC-07).
        secret: ReconfigureSecret,
        /// How many orders to reconfigure clients were given so far.
        orders: u64,
    },
    /// An order to send clients a Reconfigure.
    Reconfigure(Arc<ReconfigureOrder>),
    /// A range of this pool was granted. It can be used now, or once its leases are known.
    RangeGranted(PoolId),
}

//! Argument and result types of the lease operations.

use crate::codec::Ia;
use leasehold_model::host::Host;
use leasehold_model::identity::Device;
use leasehold_model::session::Refused;
use leasehold_proto::lease::{Confirmation, LeaseExtra, LeaseState};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::reconfigure::{ReconfigureCommand, ReconfigureSecret};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::timers::Timers;
use leasehold_proto::types::{BindingKey, Duid, FrontendId, IaKind, Iaid, LinkId, PoolId, Prefix};
use smallvec::SmallVec;
use std::sync::Arc;

/// Identifies one IA of a client. Borrows the DUID so that lookups do not allocate.
#[derive(Debug, Clone, Copy)]
pub struct IaRef<'a> {
    pub link: LinkId,
    pub duid: &'a [u8],
    /// Addresses or prefixes: each kind has its own IAIDs.
    pub kind: IaKind,
    pub iaid: Iaid,
    /// Cached result of `Records::client_hash`.
    pub client_hash: Option<u64>,
    /// Overrides the link's limits for this client.
    pub limits: Option<&'a leasehold_model::network::Limits>,
    /// Set if the client is identified by its line. The line then decides which leases are the IA's.
    pub line: Option<&'a ClientLine>,
    /// Set on links with `identify_by`. Where a line is unknown, another device's leases are not the IA's.
    pub device: Option<&'a Device>,
}

/// The keyed hashes of a [`Line`](leasehold_model::line::Line) on a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineKey {
    pub(super) value: u64,
    pub(super) scope: u64,
}

/// The line from which a message came.
#[derive(Debug, Clone)]
pub struct ClientLine {
    pub(super) value: u64,
    /// The scopes under which its leases may be recorded.
    pub(super) scopes: [u64; 3],
    /// The IAIDs in the message that take over the leases of another binding.
    pub(super) predecessors: SmallVec<(Iaid, BindingKey), 2>,
    /// The line has no current leases, but one with the same Interface-Id behind another relay has. If the relays are
    /// redundant, the other one forwards the message too.
    pub is_ambiguous: bool,
}

impl PartialEq for IaRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.link, self.duid, self.kind, self.iaid)
            == (other.link, other.duid, other.kind, other.iaid)
    }
}

impl Eq for IaRef<'_> {}

/// This frontend's view of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownLease {
    pub prefix: Prefix,
    pub kind: IaKind,
    /// The pool generation of the lease.
    pub pool: PoolId,
    /// Only an Active lease can be extended.
    pub state: LeaseState,
    /// The latest expiry time promised to the client.
    pub valid_until: ClusterTime,
    /// Preferred lifetime last sent.
    pub preferred: Lifetime,
    /// The longest valid lifetime promised in this assignment.
    pub valid: Lifetime,
    /// The expiry time that the store has acknowledged.
    pub acked_until: ClusterTime,
    pub last_contact: ClusterTime,
    /// Reserved for a host after it was assigned, so it cannot be extended (R10). Set only by `leases_of`.
    pub is_reserved: bool,
    pub confirmation: Confirmation,
}

impl KnownLease {
    /// Orders an IA's leases by when it last used them.
    #[must_use]
    pub fn recency(&self) -> (ClusterTime, ClusterTime) {
        (self.last_contact, self.valid_until)
    }
}

/// Parameters for assigning a new lease to an IA.
#[derive(Debug, Clone, Copy)]
pub struct LeaseRequest<'a> {
    /// Candidate pools, in order of preference.
    pub pools: &'a [PoolId],
    /// The client sent a prefix length hint. Pools of the next length are tried only if the earlier pools have
    /// nothing, even if the IA previously had a lease there (PD-04).
    pub by_length: bool,
    /// The address or prefix that the client asked for.
    pub hint: Option<Prefix>,
    /// The hint was last leased to the client's line, so it is kept for this client.
    pub is_returning: bool,
    /// Leases offered to other IAs of the message. Offers are not recorded.
    pub offered: &'a [Prefix],
    /// Lifetime overrides from the client's classes.
    pub lifetimes: LifetimeHint,
    /// The relay path and other optional fields to store with the lease. Per-port limits depend on them (SEC-02).
    pub extra: Option<&'a LeaseExtra>,
    /// The link-address of the relay through which a prefix is delegated. Prefixes behind one relay come from the same
    /// ranges where possible, so that the relay's routes aggregate.
    pub relay: Option<u128>,
    pub limit_correction: LimitCorrection,
    /// Wait for a pool that may soon be granted a range, instead of trying later pools
    /// (`ReplyEffects::awaited_ranges`).
    pub may_wait: bool,
    /// All IAs of the message. Their leases count as in use even if they were never renewed (SEC-02).
    pub ias: &'a [Ia<'a>],
}

/// Adjustments to the recorded lease count when checking the limits for a new lease.
#[derive(Debug, Clone, Copy, Default)]
pub struct LimitCorrection {
    /// Leases that the new one replaces, which do not count (PD-14).
    pub replaces: u32,
    /// Other leases offered for the same message, which count although they have no record (SV-303).
    pub unrecorded: u32,
}

impl LimitCorrection {
    /// Converts the limit `max` into a limit on recorded leases.
    pub(super) fn apply(self, max: u32) -> u32 {
        max.saturating_add(self.replaces)
            .saturating_sub(self.unrecorded)
    }
}

impl<'a> LeaseRequest<'a> {
    /// A request for any lease from these pools.
    #[must_use]
    pub fn of(pools: &'a [PoolId]) -> Self {
        Self {
            pools,
            by_length: false,
            hint: None,
            is_returning: false,
            offered: &[],
            lifetimes: LifetimeHint::default(),
            extra: None,
            relay: None,
            limit_correction: LimitCorrection::default(),
            may_wait: false,
            ias: &[],
        }
    }
}

/// A lease that may be sent to a client. Unless it is an offer, it has been recorded and queued for the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTerms {
    pub prefix: Prefix,
    pub preferred: Lifetime,
    /// Never zero.
    pub valid: Lifetime,
    /// T1 and T2, if the lease was assigned or extended.
    pub timers: Timers,
}

/// Why no new lease can be assigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoLease {
    /// The store reports all candidate pools as exhausted. The client may be sent NoAddrsAvail or NoPrefixAvail.
    #[error("all pools on the link are exhausted")]
    Exhausted,
    /// Nothing is available now, but the pools are not known to be exhausted. The client gets no response.
    #[error("this frontend is temporarily unable to assign leases")]
    Unavailable,
    /// No candidate pool matches the IA's kind and link and belongs to this frontend's relationships.
    #[error("this frontend has no pool of that type on the link")]
    NoPool,
    /// The client, its port or its link has reached the lease limit (SEC-02).
    #[error("the client, its port or its link has reached the lease limit")]
    TooMany,
}

/// Why an address is not registered (RFC 9686).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoRegistration {
    /// It is leased, or its lease has ended and it is not free yet.
    #[error("the address is leased")]
    Leased,
    /// The per-client or global registration limit has been reached.
    #[error("too many addresses are registered")]
    TooMany,
    /// The leases or cluster time are not known yet, or the session has ended.
    #[error("registration is temporarily unavailable")]
    Unavailable,
}

/// Who owns the range of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner<'a> {
    /// This session.
    Me,
    /// The current session of another frontend.
    Partner(&'a FrontendId),
    /// A session that has terminated but not fully expired. No new leases are assigned from the range.
    Closed,
    /// The range is unowned, or the address is outside this frontend's pools.
    Nobody,
}

/// A change, caused by a message from the store, that the rest of the engine may need to act on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notification {
    /// A new configuration is active.
    Network,
    /// The leader marked a frontend, possibly this one, as live or down.
    Liveness { frontend: FrontendId, live: bool },
    /// The set of links served by a frontend, possibly this one, has changed (RFC 7031 §4.7).
    Links {
        frontend: FrontendId,
        /// Links that it has stopped serving.
        down: Vec<LinkId>,
        /// Links that it has resumed serving.
        up: Vec<LinkId>,
    },
    /// The set of relays seen by a frontend, possibly this one, has changed.
    Relays { frontend: FrontendId },
    /// The store has accepted a new connection.
    Welcomed {
        /// An earlier process of this frontend did not stop cleanly.
        after_crash: bool,
    },
    /// All leases are loaded.
    Loaded,
    /// A client's leases have been fetched.
    Fetched { link: LinkId, duid: Duid },
    /// The client's host has arrived, or its leases have been handed over. `message` is the key of its held message.
    MayAdmit { message: u64 },
    /// The store reported whether a pool is exhausted.
    PoolStatus(PoolId),
    /// A newer session of this frontend exists (R6). This session assigns no new leases.
    Superseded,
    /// The session can never be extended again and has reported everything. The caller must reconnect, which opens a
    /// new session.
    SessionOver,
    /// More time has passed than the local clocks measured. Nothing is promised until the store responds again.
    ClocksStalled,
    /// The machine was reverted to a snapshot. The session reports its promises, and is then replaced.
    Reverted,
    /// Everything that the partner had committed when the catch-up started has been applied.
    CaughtUp,
    /// The resumed session has applied the events that it missed.
    ReplayComplete,
    /// The store refused or ended the connection.
    ConnectionRefused(Refused),
    /// All of this client's claims to unrecorded leases (R7) are decided. The successful ones now have records.
    Decided { link: LinkId, duid: Duid },
    /// An operator has started or stopped draining this frontend.
    Draining { on: bool },
    /// The secret for deriving clients' Reconfigure keys has arrived.
    ReconfigureSecret {
        /// Must never be displayed (SEC-07).
        secret: ReconfigureSecret,
        /// Number of Reconfigure requests issued so far, if the store has said.
        requests: Option<u64>,
    },
    /// A request to send Reconfigure messages.
    Reconfigure(Arc<ReconfigureCommand>),
    /// A range of this pool was granted. It can be used now, or once its leases are known.
    RangeGranted(PoolId),
}

impl<'a> IaRef<'a> {
    /// The IA of a binding, borrowed.
    #[must_use]
    pub fn of(key: &'a BindingKey) -> Self {
        Self {
            link: key.link,
            duid: key.duid.as_bytes(),
            kind: key.kind,
            iaid: key.iaid,
            client_hash: None,
            limits: None,
            line: None,
            device: None,
        }
    }
}

/// A client's request for one of its host's addresses or prefixes.
#[derive(Debug, Clone, Copy)]
pub struct FixedRequest<'a> {
    pub host: &'a Host,
    pub prefix: Prefix,
    /// A Renew or Rebind lists it, which may confirm a restored reservation (R11).
    pub is_renewed: bool,
    /// The host is identified by its line.
    pub is_by_line: bool,
    pub line: LineMatch,
    /// See [`LeaseExtra::interface`].
    pub interface: u64,
}

/// How a client's line relates to the one that has a reservation (R10).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineMatch {
    /// The host's key and the reservation's access decide alone.
    Unrestricted,
    /// Lines behind several relays may match, and the store has not chosen one yet.
    Unclaimed,
    Same,
    Other,
}

/// Why a host cannot be assigned one of its fixed leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoFixed {
    /// Another client may hold it, or this client has declined it.
    Withheld,
    /// The reservation is for a port, and the client has to claim it first.
    Unclaimed,
    /// Another line, client on the port or interface of the host held it last. The store decides whether that
    /// lease has ended.
    OtherClient,
    /// The client is entitled to it, but this session cannot promise anything now.
    Unavailable,
}

/// An Active lease whose client can be sent a Reconfigure.
#[derive(Debug, Clone)]
pub struct Acceptor<'a> {
    pub prefix: Prefix,
    /// The pool generation of the lease; 0 for a fixed lease.
    pub pool: PoolId,
    pub binding: &'a BindingKey,
    /// Includes the relay path of the client's last message.
    pub extra: LeaseExtra,
    /// The client's last contact about this lease.
    pub contact: ClusterTime,
    /// The store has not acknowledged the latest promise. With `commit_wait`, its Reply may still be pending.
    pub is_unreported: bool,
}

//! Leases, their states, and the updates that change them.

use super::extra::LeaseExtra;
use crate::time::{ClusterTime, Lifetime};
use crate::types::{BindingKey, Duid, Epoch, IaKind, LinkId, LogIndex, PoolId, Prefix};
use std::time::Duration;

/// The state of a lease. Numbers and names are those of RFC 8156 §5.5.1 (FO-802).
///
/// ```text
/// (no record) --promise--> Active --expiry--> Expired --+
///                          |  ^  \--Release-> Released -+--watermarks (R2)--> Free --promise--> Active
///                          |  +-- extension before Free-+                      ^
///                          +--Decline--> Abandoned --quarantine over--> Reset -+
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum LeaseState {
    /// Promised to its client and not known to have ended.
    Active = 1,
    /// Expired, but not yet free for another client.
    Expired = 2,
    /// Released by the client, but not yet free for another.
    Released = 3,
    /// An operator has ended it (`leasehold lease free`); not yet free for another client.
    PendingFree = 4,
    /// The range's owner may assign it to any client. The binding identifies the previous client.
    Free = 5,
    /// A secondary's free prefix in RFC 8156. Unused, because ranges replace it; the number is reserved.
    FreeBackup = 6,
    /// Declined and in quarantine.
    Abandoned = 7,
    /// Quarantine over; not yet free.
    Reset = 8,
}

impl LeaseState {
    /// Every state, in the order of its number.
    pub const ALL: [Self; 8] = [
        Self::Active,
        Self::Expired,
        Self::Released,
        Self::PendingFree,
        Self::Free,
        Self::FreeBackup,
        Self::Abandoned,
        Self::Reset,
    ];

    /// Whether the lease ended and is not free yet, because sessions have to acknowledge the end first (R2).
    #[must_use]
    pub fn awaits_freeing(self) -> bool {
        matches!(
            self,
            Self::Expired | Self::Released | Self::PendingFree | Self::Reset
        )
    }

    /// Whether the lease has ended but its client may still get it back.
    #[must_use]
    pub fn is_revivable(self) -> bool {
        matches!(self, Self::Expired | Self::Released)
    }

    /// RFC 8156's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "ACTIVE",
            Self::Expired => "EXPIRED",
            Self::Released => "RELEASED",
            Self::PendingFree => "PENDING-FREE",
            Self::Free => "FREE",
            Self::FreeBackup => "FREE-BACKUP",
            Self::Abandoned => "ABANDONED",
            Self::Reset => "RESET",
        }
    }
}

/// R11: whether a lease or reservation from before a restore is known to be current, in order of increasing doubt.
///
/// An unconfirmed record blocks its address, but is not given out, because the address may since have passed to
/// another client. A running frontend's proof confirms it, and so does the end of the wait after the restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Confirmation {
    #[default]
    Confirmed,
    /// Unexpired according to a frontend that could not prove it. A complete handover confirms it.
    HandedOver,
    /// Cannot have expired since it was saved.
    Restored,
    /// Had ended when it was saved, or may have expired since.
    Outdated,
    /// Claimed by another client.
    Disputed,
}

impl Confirmation {
    #[must_use]
    #[inline]
    pub fn is_confirmed(self) -> bool {
        self == Self::Confirmed
    }

    /// Whether a Renew or Rebind that lists the address confirms it. The lease can have ended only if its client gave
    /// it up, and the client would then not list it.
    #[must_use]
    #[inline]
    pub fn awaits_renewal(self) -> bool {
        matches!(self, Self::HandedOver | Self::Restored)
    }

    /// Whether a claim by the client with this DUID starts a dispute about a lease with this binding and state.
    #[must_use]
    pub fn is_disputed_by(self, duid: &[u8], (holder, state): (&BindingKey, LeaseState)) -> bool {
        !matches!(self, Self::Confirmed | Self::Disputed)
            && state == LeaseState::Active
            && holder.duid.as_bytes() != duid
    }
}

/// One record of the lease store, as rules and messages use it. Tables keep a packed form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// The leased address or prefix.
    pub prefix: Prefix,
    pub pool: PoolId,
    /// The current or most recent binding.
    pub binding: BindingKey,
    pub state: LeaseState,
    pub state_since: ClusterTime,
    /// Upper bound on the end of the promised lifetime (CE in FO-402), computed by the frontend that promised it.
    pub valid_until: ClusterTime,
    /// Preferred lifetime last sent to the client.
    pub preferred: Lifetime,
    /// Valid lifetime last sent to the client.
    pub valid: Lifetime,
    /// The time up to which the store has acknowledged the lease (APL in FO-402). Never decreases within an
    /// assignment (R2).
    pub acked_until: ClusterTime,
    /// Client last transaction time (CLT).
    pub client_last_contact: ClusterTime,
    /// When the client was last heard at the place in `extra`, by the leader's wall clock. Cluster time cannot tell a
    /// contact during a store outage from one after it. 0 if unknown. No promise depends on it.
    pub contact_unix_ms: u64,
    /// The session that made the last change, or `Epoch::NONE` for the store.
    pub epoch: Epoch,
    /// Log index of the last change: the record's version.
    pub version: LogIndex,
    /// Version of the last change by the store or a session other than `epoch`, or 0 if there was none in this
    /// assignment. Prevents one session's late promise from hiding another's change (R2).
    pub others_version: LogIndex,
    /// The log index from which sessions may know of this assignment. A session superseded before then cannot have
    /// extended it (R2).
    ///
    /// This is the index of its creation or, if a superseded session created it, the index at which that session was
    /// superseded. 0 means that any session may know of it, as with adopted leases (R7).
    pub created: LogIndex,
    /// For a fixed lease, that of its reservation applies instead.
    pub confirmation: Confirmation,
    pub extra: Option<LeaseExtra>,
}

/// Contact this long after assignment counts as a renewal. Retransmitted Requests arrive earlier, and the first Renew
/// later.
const RENEWED_AFTER: Duration = Duration::from_secs(60);

impl Lease {
    /// Whether the client has renewed the lease. A lease assigned during a store outage may count as new until its
    /// next renewal.
    #[must_use]
    pub fn is_renewed(&self) -> bool {
        self.state == LeaseState::Active
            && self.client_last_contact >= self.state_since + RENEWED_AFTER
    }

    /// Whether this is a prefix currently or last delegated to this client.
    #[must_use]
    pub fn is_prefix_of(&self, link: LinkId, duid: &Duid) -> bool {
        self.binding.kind == IaKind::Pd && self.binding.link == link && self.binding.duid == *duid
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum UpdateKind {
    /// A Reply promised or extended it.
    Promise,
    /// The client released the lease, or does not use it any more (R9).
    Release,
    /// The client found that another host uses the address.
    Decline,
    /// The client claims a lease of which there is no record (R7). The fields are those of a Promise, but no Reply was
    /// sent yet.
    Adopt,
}

/// A session's report of a lease's latest state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseUpdate {
    pub kind: UpdateKind,
    pub prefix: Prefix,
    pub pool: PoolId,
    pub binding: BindingKey,
    /// The end of the lifetime that the client was promised.
    pub valid_until: ClusterTime,
    pub preferred: Lifetime,
    pub valid: Lifetime,
    /// The `acked_until` to request (R3): now + T1 + desired lifetime.
    pub ack_until: ClusterTime,
    pub client_last_contact: ClusterTime,
    /// The version of the record on which a Release or Decline is based (R2). 0 if the session knew only its own
    /// changes.
    pub base_version: LogIndex,
    /// The promise answers a Request, or a Solicit with Rapid Commit. Only hooks use this.
    pub requested: bool,
    /// When the frontend made the change, by the leader's wall clock. 0 if unknown. Only the history and hooks use this.
    pub unix_secs: u32,
    /// See [`Lease::contact_unix_ms`].
    pub contact_unix_ms: u64,
    pub extra: Option<LeaseExtra>,
}

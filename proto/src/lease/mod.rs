//! The lease record and its updates: the fields of FO-801 and LQ-07, the states of FO-802.
//!
//! A lease is one address or prefix in a binding, with its lifetimes and state. Every update is about one lease.

mod extra;

pub use extra::{LeaseExtra, RelayData};

use crate::time::{ClusterTime, Lifetime};
use crate::words::{BindingKey, Duid, Epoch, IaKind, LinkId, LogIndex, PoolId, Prefix};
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
    /// Its time is over; not yet free for another client.
    Expired = 2,
    /// The client gave it back; not yet free for another client.
    Released = 3,
    /// An operator has ended it (`admin lease free`); not yet free for another client.
    PendingFree = 4,
    /// Free for any client. The owner of its range may give it away. The binding tells which client had it last.
    Free = 5,
    /// RFC 8156's state of a secondary's free prefix. It does not occur here, since ranges replace it. Its number is
    /// kept.
    FreeBackup = 6,
    /// Declined: nobody may have it until the quarantine is over.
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
        matches!(self, Self::Expired | Self::Released | Self::PendingFree | Self::Reset)
    }

    /// Whether the lease ended in such a way that its own client may have it again, as long as it is not free.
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

/// One record of the lease store.
///
/// A store node uses about 160 bytes for the record, 80 or more for relay data and 150 for indexes. Saving much
/// more would require a packed encoding, which every rule would have to unpack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// The leased address or prefix.
    pub prefix: Prefix,
    /// The pool generation to which it belongs.
    pub pool: PoolId,
    /// The binding that has it, or had it last.
    pub binding: BindingKey,
    /// The state of the lease.
    pub state: LeaseState,
    /// When it came into this state.
    pub state_since: ClusterTime,
    /// The end of the lifetime that the client was promised (CE of FO-402). It is an upper bound that the promising
    /// frontend computed.
    pub valid_until: ClusterTime,
    /// Preferred lifetime last given.
    pub preferred: Lifetime,
    /// Valid lifetime last given.
    pub valid: Lifetime,
    /// The latest moment up to which the store has acknowledged the lease (APL of FO-402). Never lowered within one
    /// holding (R2).
    pub acked_until: ClusterTime,
    /// When the client was last heard about this lease (CLT).
    pub client_last_contact: ClusterTime,
    /// The session that changed the record last. `Epoch::NONE`: the store itself.
    pub epoch: Epoch,
    /// Log index of the last change: the record's version.
    pub version: LogIndex,
    /// The version of the last change by another session than `epoch`, or by the store. 0 if there was none in this
    /// holding. R2 needs it: a late promise of one session must not hide what another one changed before.
    pub others_version: LogIndex,
    /// The log index since which sessions may know of this holding. Usually this is when the holding was created. If a
    /// superseded session created it, this is when that session was superseded. A session that was superseded earlier
    /// cannot have extended the lease (R2). 0: any session may know of it, as with adopted leases (R7).
    pub born: LogIndex,
    /// Rare fields.
    pub extra: Option<LeaseExtra>,
}

/// If a client is heard this long after it got the lease, it has come back for it. Why a minute: a Request that is
/// repeated because the Reply was lost comes earlier, and the first Renew comes later.
const RENEWED_AFTER: Duration = Duration::from_secs(60);

impl Lease {
    /// Whether the client was heard about the lease again, well after it got it. If the lease was promised while the
    /// store was out of reach, it may count as new until its next renewal.
    #[must_use]
    pub fn is_renewed(&self) -> bool {
        self.state == LeaseState::Active && self.client_last_contact >= self.state_since + RENEWED_AFTER
    }

    /// Whether this is a delegated prefix that this client has, or had last.
    #[must_use]
    pub fn is_prefix_of(&self, link: LinkId, duid: &Duid) -> bool {
        self.binding.kind == IaKind::Pd && self.binding.link == link && self.binding.duid == *duid
    }
}

/// The kind of a lease update.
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

/// What a session tells the store about one lease. It has only the latest state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseUpdate {
    /// What happened to the lease.
    pub kind: UpdateKind,
    /// The address or prefix.
    pub prefix: Prefix,
    /// The pool generation to which it belongs.
    pub pool: PoolId,
    /// The binding that the update is for.
    pub binding: BindingKey,
    /// The end of the lifetime that the client was promised.
    pub valid_until: ClusterTime,
    /// Preferred lifetime given.
    pub preferred: Lifetime,
    /// Valid lifetime given.
    pub valid: Lifetime,
    /// The moment up to which the store is asked to acknowledge the lease (R3): now + T1 + desired.
    pub ack_until: ClusterTime,
    /// When the client was heard.
    pub client_last_contact: ClusterTime,
    /// The version of the record on which a Release or Decline is based (R2). 0 if the session knew only its own
    /// changes.
    pub base_version: LogIndex,
    /// Rare fields.
    pub extra: Option<LeaseExtra>,
}

// Millions of these are in memory, so a new field has a price: docs/guides/planning.md.
const _: () = assert!(size_of::<Lease>() <= 144);

//! Errors from loading rows and from checking invariants.

use super::format::FormatError;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::types::{Epoch, PoolId, Prefix, RangeId};

/// Why the state machine cannot load a row.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidRow {
    #[error("unknown row type, possibly written by a newer release")]
    UnknownKey,
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Decode(#[from] prost::DecodeError),
    #[error(transparent)]
    Field(#[from] ConvertError),
    #[error("{}", .0.join("; "))]
    Network(Vec<String>),
    #[error("`incarnation` is out of bounds")]
    Incarnation,
    #[error("`server_duid_seed` is not 16 bytes")]
    ServerDuidSeed,
    #[error("`last` is before `first`")]
    ReversedSpan,
    #[error("the hook event is invalid")]
    HookEvent,
    #[error("the event's hook is missing")]
    MissingHook,
}

/// A state that only a bug can produce.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvariantError {
    /// A rule reported this while it applied an entry.
    #[error("{0}")]
    Reported(&'static str),
    #[error("{0} and {1} overlap")]
    LeasesOverlap(Prefix, Prefix),
    #[error("the spans at {0} and {1} touch")]
    SpansTouch(Prefix, Prefix),
    #[error("{0} is registered and leased")]
    RegisteredAndLeased(Prefix),
    #[error("the registration of {0} has the wrong address or has ended")]
    Registration(Prefix),
    #[error("range {range} is owned by session {owner}, which is unknown")]
    UnknownOwner { range: RangeId, owner: Epoch },
    #[error("range {range} is open although its owner {owner} has terminated")]
    TerminatedOwner { range: RangeId, owner: Epoch },
    #[error("pool {pool} is missing a range record below {below}")]
    MissingRange { pool: PoolId, below: u64 },
    #[error("range {0} has no pool")]
    RangeWithoutPool(RangeId),
    #[error("range {0} lies past its pool's end")]
    RangePastEnd(RangeId),
    #[error("ranges {0} and {1} overlap")]
    RangesOverlap(RangeId, RangeId),
    #[error("host `{0}` is not found by its name and its key")]
    HostNotFound(String),
    #[error("{prefix} is not reserved for host `{host}`")]
    NotReserved { prefix: Prefix, host: String },
    #[error("the reservation of {prefix} {fault}")]
    Reservation { prefix: Prefix, fault: &'static str },
    #[error(transparent)]
    Index(#[from] IndexError),
}

/// A table's indexes, counts or queues disagree with its records.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    #[error("{0} is acknowledged beyond the recorded maximum")]
    AckedBeyondMaximum(Prefix),
    #[error("{prefix} is {state} and not queued for freeing")]
    NotQueued { prefix: Prefix, state: &'static str },
    #[error("{queued} leases are queued for freeing, {ended} ended")]
    QueueLength { queued: usize, ended: usize },
    #[error("the index of addresses or bindings does not match the records")]
    AddressesOrBindings,
    #[error("the index of free or unconfirmed leases does not match the records")]
    FreeOrUnconfirmed,
    #[error("pool {pool} counts {counts}")]
    PoolCounts { pool: PoolId, counts: String },
    #[error("the index of owners does not match the ranges")]
    RangeOwners,
    #[error("the indexes of hosts do not fit the records")]
    Hosts,
    #[error("the indexes of reservations do not fit the records")]
    Reservations,
}

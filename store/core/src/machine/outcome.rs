//! The result of an apply: outcomes for the proposers, events for sessions, rows for the disk.

use crate::row::Rows;
use leasehold_model::pool::Pool;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::Lease;
use leasehold_proto::registration::Registration;
use leasehold_proto::types::{Epoch, FrontendId, Prefix, RelationshipId, UpdateSeq};
use leasehold_proto::v1::ChangeKind;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Everything that one apply produced.
#[derive(Debug, Clone, Default)]
pub struct Applied {
    /// One outcome for each command, in the order of the commands.
    pub outcomes: Vec<Outcome>,
    /// Events, in the order in which they were decided.
    pub events: Vec<Event>,
    /// Changes to held leases, in address order.
    pub held: Vec<HeldChange>,
    /// Changed rows: at most one for each key, in the order of keys.
    pub rows: Rows,
    /// Records that were added or removed, or whose client identifiers may have changed. Excludes plain lease renewals
    /// and the network's hosts.
    pub reindex: Vec<RecordKey>,
    /// The invariants that the rules found violated. Not replicated: the fault may be in this node's indexes.
    pub violations: BTreeSet<&'static str>,
}

/// Identifies a record that describes a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKey {
    /// A pool lease or fixed lease.
    Lease(Prefix),
    Registration(u128),
    /// A position among the network's hosts, counted from 1.
    NetworkHost(usize),
    /// A host's row, counted from 1.
    Host(u64),
}

/// The outcome of one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Bootstrapped,
    /// Nothing changed.
    AlreadyBootstrapped,
    /// Rows were staged for a restore.
    RowsStaged,
    /// A row of the old cluster is invalid, for the given reason.
    RowRefused(String),
    /// Rows have been staged, so the cluster can only be bootstrapped from them.
    RestoreIncomplete,
    SessionOpened(Epoch),
    BatchApplied(UpdateSeq),
    /// The batch was already applied (FO-909).
    BatchRepeated {
        /// The last applied sequence number.
        applied: UpdateSeq,
    },
    /// The batch does not have the next sequence number.
    BatchOutOfOrder {
        /// The last applied sequence number.
        applied: UpdateSeq,
    },
    /// The journal does not prove what its session left unreported (R12).
    JournalRefused,
    /// The session never existed, or was deleted after it fully expired.
    UnknownSession,
    NetworkApplied {
        version: u64,
    },
    NetworkRefused(NetworkRefusal),
    SourceSaved,
    VersionAdopted,
    NotBootstrapped,
    /// The session is refused because the store has lost data (R11).
    DataLost,
    /// The reported session is not evidence of data loss.
    SessionAccountedFor,
    RecoverySkipped,
    /// An override was applied. If records remain, it must be repeated for those after this prefix.
    Overridden(Result<Option<Prefix>, OverrideRefusal>),
    /// These sessions were declared down, or the declaration was withdrawn.
    Declared(Vec<Epoch>),
    /// The declaration, or its withdrawal, was refused.
    DeclareRefused(DeclareRefusal),
    /// The lease becomes free once the active sessions acknowledge this. `false` if there was no lease.
    LeaseFreed(bool),
    /// `false` if the lease is in the wrong state or belongs to another client.
    Quarantined(bool),
    /// One result per host.
    Hosts(Vec<leasehold_proto::v1::HostResult>),
    /// One result per answer that was to be stored. Unlike an operator's change, it does not outrank a handover.
    Answers(Vec<leasehold_proto::v1::HostResult>),
    /// One result per imported lease.
    Imported(Vec<leasehold_proto::v1::ImportResult>),
    /// The number of DNS name rows changed.
    Names(u32),
    /// The number of events discarded, or `None` if there was no such hook.
    HookRemoved(Option<u64>),
    /// The events, audit records, or a hook's settings or results were stored.
    Recorded,
    /// Draining was turned on or off.
    Drained {
        /// `false` if the frontend was already in the requested state.
        changed: bool,
    },
    /// The new configuration version, or `None` if no rebalancing step was needed.
    Rebalanced(Option<u64>),
    /// The cluster has a secret.
    SecretKept {
        /// `false` if it already had one, so this command's secret was discarded.
        kept: bool,
    },
    /// The Reconfigure request was sent to the frontends.
    ReconfigureRequested {
        /// The request's sequence number since bootstrap.
        number: u64,
    },
    ReconfigureRefused(ReconfigureRefusal),
    Credentials(Result<(), CredentialRefusal>),
}

/// Why an override of the wait after a restore was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OverrideRefusal {
    #[error("there is no pool named `{0}`: apply the network file first, or see `leasehold pools`")]
    UnknownPool(String),
    #[error(
        "the lost cluster used addresses of pool `{0}`, so clients may still have them. To open it anyway, \
         use --open-pool"
    )]
    PoolWasUsed(String),
    #[error(
        "the restored data was saved during the wait after an earlier restore, so its host reservations may \
         have been outdated already. Omit --same-network"
    )]
    EarlierRestore,
}

/// Why a token cannot be created or used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CredentialRefusal {
    #[error(
        "the token is unknown, revoked or expired: create another with `leasehold token create`"
    )]
    UnknownToken,
    #[error("the token has expired: create another with `leasehold token create`")]
    Expired,
    #[error("the token has already been used: create another with `leasehold token create`")]
    Used,
    #[error("the token is only valid for the role {0}")]
    WrongRole(String),
    #[error("the token is only valid for the name {0}")]
    WrongName(String),
    #[error("the name {0} is taken: choose another, or create a token with `--name {0}`")]
    NameTaken(String),
    #[error("there are too many tokens: revoke some, or wait until they expire")]
    TooManyTokens,
    #[error("too many names have joined or been revoked: reuse a name, or use the offline CA")]
    TooManyHolders,
}

/// Why a declaration, or its withdrawal, was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DeclareRefusal {
    #[error("that frontend has no session, so there is nothing to do")]
    NoSession,
    /// All its sessions stopped cleanly, or were declared down before.
    #[error("nothing to declare: the frontend stopped cleanly or is already declared down")]
    NothingLeft,
    /// The frontend is still configured, so it may return at any time.
    #[error("that frontend is still in the network configuration: remove it there first")]
    Configured,
    /// None of its sessions is declared down.
    #[error("the frontend is not declared down")]
    NotDeclared,
    /// The session has fully expired, and its addresses may have been reassigned.
    #[error(
        "too late: the session has fully expired and its ranges may have been reassigned; restart the \
         frontend to open a new session"
    )]
    TooLate,
}

/// Why a configuration was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NetworkRefusal {
    /// A concurrent change was applied first.
    #[error(
        "the configuration is at version {current}, not {expected}: fetch it again and repeat the change"
    )]
    Version { expected: u64, current: u64 },
    #[error("invalid configuration: {}", .0.join("; "))]
    Invalid(Vec<String>),
}

/// An event's recipients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    Session(Epoch),
    /// Every session of a relationship's frontends.
    Relationship(RelationshipId),
    /// Every session of a relationship's frontends, except one.
    RelationshipExcept(RelationshipId, Epoch),
    /// Every session.
    Everyone,
}

/// An event and its recipients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub audience: Audience,
    pub event: StoreEvent,
}

impl Applied {
    pub(crate) fn reindex_lease(
        &mut self,
        prefix: Prefix,
        old: Option<&Arc<Lease>>,
        new: Option<&Arc<Lease>>,
    ) {
        // A reservation without a lease has neither, but it still takes up a key.
        if new.is_none()
            || old.map(|old| (&old.binding, &old.extra))
                != new.map(|new| (&new.binding, &new.extra))
        {
            self.reindex.push(RecordKey::Lease(prefix));
        }
    }

    /// Reports a state that only a bug can produce. Invalid input from a frontend or an operator is not a violation.
    #[cold]
    pub(super) fn record_violation(&mut self, description: &'static str) {
        self.violations.insert(description);
    }

    pub(super) fn emit(&mut self, audience: Audience, event: StoreEvent) {
        self.events.push(Event { audience, event });
    }
}

pub(crate) fn invalid(errors: Vec<leasehold_model::network::NetworkError>) -> NetworkRefusal {
    NetworkRefusal::Invalid(errors.iter().map(ToString::to_string).collect())
}

/// The subject of a change.
#[derive(Debug, Clone)]
pub enum ChangedRecord {
    /// A lease, and its pool unless it is a fixed one.
    Lease(Arc<Lease>, Option<Arc<Pool>>),
    /// A self-assigned address.
    Registration(Arc<Registration>),
}

/// A change for the lease history.
#[derive(Debug, Clone)]
pub struct Change {
    pub kind: ChangeKind,
    /// The record: after the change, or before it if the change is an end.
    pub record: ChangedRecord,
    /// The frontend that reported the change, or `None` if the store made it.
    pub frontend: Option<FrontendId>,
    /// When that frontend made the change, if it reported it late. Otherwise 0.
    pub made_unix_ms: u64,
}

/// An entry's change to the held lease of an address or prefix. At least one side is `Some`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldChange {
    pub old: Option<Arc<Lease>>,
    pub new: Option<Arc<Lease>>,
}

/// Why a Reconfigure request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReconfigureRefusal {
    /// No link ever had `reconfigure`, so no client has a key.
    #[error("no client has a Reconfigure key: `reconfigure` has never been enabled on a link")]
    NoKeys,
    /// The configuration has no such link or pool.
    #[error("the link or pool has been removed from the configuration")]
    Unknown,
}

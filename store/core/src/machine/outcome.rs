//! The result of an apply: outcomes for the proposers, events for sessions, rows for the disk.

use super::{HeldChange, ReconfigureRefusal};
use crate::row::Rows;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::words::{Epoch, RelationshipId, UpdateSeq};

/// Everything that one apply produced.
#[derive(Debug, Clone, Default)]
pub struct Applied {
    /// One outcome for each command, in the order of the commands.
    pub outcomes: Vec<Outcome>,
    /// Events, in the order in which they were decided.
    pub events: Vec<Event>,
    /// What has changed for clients, in the order of addresses.
    pub held: Vec<HeldChange>,
    /// Changed rows: at most one for each key, in the order of keys.
    pub rows: Rows,
}

/// The outcome of one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The cluster is founded.
    Founded,
    /// It was founded before: nothing changed.
    AlreadyFounded,
    /// Rows of an old cluster were taken.
    RowsTaken,
    /// A row of the old cluster makes no sense. The text says why.
    RowRefused(String),
    /// Rows of an old cluster were taken. Only a founding from these rows is possible now.
    RestoringUnfinished,
    /// A session was opened.
    SessionOpened(Epoch),
    /// A session's batch was taken.
    BatchTaken(UpdateSeq),
    /// The batch was taken before (FO-909).
    BatchRepeated {
        /// The highest batch number taken.
        applied: UpdateSeq,
    },
    /// The number of the batch is not the next one.
    BatchOutOfOrder {
        /// The highest batch number taken.
        applied: UpdateSeq,
    },
    /// There is no such session, or it was forgotten because it was long dead for certain.
    UnknownSession,
    /// The configuration is in force under this version.
    NetworkApplied {
        /// Its version.
        version: u64,
    },
    /// The configuration was refused.
    NetworkRefused(NetworkRefusal),
    /// The cluster is not founded yet.
    NotFounded,
    /// A frontend was declared down, or its declaration was taken back, for these sessions.
    Declared(Vec<Epoch>),
    /// The declaration, or its withdrawal, was refused.
    DeclareRefused(DeclareRefusal),
    /// An operator has freed a lease. It is free once present sessions have acknowledged that. `false`: there was none.
    LeaseFreed(bool),
    /// An order about a quarantine is carried out. `false`: the lease is not in a state for it, or is another client's.
    Quarantined(bool),
    /// What became of each host of a command.
    Hosts(Vec<leasehold_proto::v1::HostResult>),
    /// What became of each lease of another server.
    Imported(Vec<leasehold_proto::v1::ImportResult>),
    /// So many rows of names have changed.
    Names(u32),
    /// Events are in the journal, or calls in the audit.
    Noted,
    /// A frontend is drained from now on, or serves again; it was so already with `changed: false`.
    Drained {
        /// Whether anything changed.
        changed: bool,
    },
    /// The relationships left to the store took a step, under this version. None if there was no step to take.
    Respread(Option<u64>),
    /// The cluster has a secret. `kept: false`: it already had one before.
    SecretKept {
        /// Whether it is the secret of this command.
        kept: bool,
    },
    /// Clients are asked, by an order with this number.
    ReconfigureOrdered {
        /// The number of the order, counted since the cluster was founded.
        number: u64,
    },
    /// Clients are not asked.
    ReconfigureRefused(ReconfigureRefusal),
}

/// Why a declaration, or its withdrawal, was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DeclareRefusal {
    /// The frontend has no session.
    #[error("that frontend has no session, so there is nothing to do")]
    NoSession,
    /// All its sessions stopped cleanly, or were declared down before.
    #[error("nothing to declare: the frontend stopped cleanly or is already declared down")]
    NothingLeft,
    /// The configuration names it, so it may come back at any time.
    #[error("that frontend is still in the network configuration: remove it there first")]
    Configured,
    /// None of its sessions is declared down.
    #[error("the frontend is not declared down")]
    NotDeclared,
    /// The session's promises are over: others may have its addresses.
    #[error(
        "too late: the session has fully expired and its ranges may have been reassigned; restart the \
         frontend to open a new session"
    )]
    TooLate,
}

/// Why a configuration was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NetworkRefusal {
    /// Another change of the configuration came first.
    #[error(
        "the configuration is at version {current}, not {expected}: fetch it again and repeat the change"
    )]
    Version {
        /// Version expected by the caller.
        expected: u64,
        /// Version in force.
        current: u64,
    },
    /// It is not consistent.
    #[error("invalid configuration: {}", .0.join("; "))]
    Invalid(Vec<String>),
}

/// The sessions that are told of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// One session.
    Session(Epoch),
    /// Every session of a relationship's frontends.
    Relationship(RelationshipId),
    /// Every session of a relationship's frontends, except one.
    RelationshipExcept(RelationshipId, Epoch),
    /// Every session.
    Everyone,
}

/// An event, and the sessions that are told of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The sessions that are told.
    pub audience: Audience,
    /// The event.
    pub event: StoreEvent,
}

impl Applied {
    pub(super) fn tell(&mut self, audience: Audience, event: StoreEvent) {
        self.events.push(Event { audience, event });
    }
}

//! The replicated state machine for sessions, ranges, leases and configuration.
//!
//! [`Machine::apply`] takes a batch of commands, timestamped by the leader, and returns their outcomes, events for
//! sessions, and changed rows. It is deterministic: no clock, entropy, I/O or hash map iteration. Each call performs
//! at most [`STEP_MAX`] of the due changes and leaves the rest for the next.
//!
//! A rule that finds a state which only a bug can produce calls `Applied::record_violation` and skips the record,
//! because a panic would stop every node. The store logs violations, and [`invariants::check`] fails after one.
//!
//! Each layer uses only those listed after it:
//! - `replica`: [`Machine`], which owns the tables and calls the rules in order. Start at `replica/apply`.
//! - `rules`: the decisions, as functions of the tables that they need.
//! - `tables`: the records, with their indexes and row encodings.
//! - `error`: invalid rows and violated invariants.
//! - `command`, `outcome`, `format`: the input and output of an apply, and the versions of the log format.
//!
//! ARCHITECTURE.md#where-the-rules-are-enforced maps rules R1 to R12 to functions.

mod command;
mod error;
mod format;
mod outcome;
mod prepared;
mod replica;
mod rules;
mod tables;
#[cfg(test)]
mod tests;

pub use command::{
    Bootstrap, Command, CommandBatch, CommandError, JournalOffer, OldRows, QuarantineAction,
    QuarantineRequest, RestoreOptions, Vouch,
};
pub use error::{IndexError, InvariantError};
pub use format::{FORMAT_FIRST, FORMAT_PREVIOUS_RELEASE, FORMAT_VERSION, FormatError, STEP_MAX};
pub use outcome::{
    Applied, Audience, Change, ChangedRecord, CredentialRefusal, DeclareRefusal, Event, HeldChange,
    NetworkRefusal, Outcome, OverrideRefusal, ReconfigureRefusal, RecordKey,
};
pub use prepared::NetworkPlans;
pub use replica::hooks::hook_event_type;
pub use replica::pool_view::{ClosedUntil, PoolCounts, PoolFill, PoolShare, PoolView};
pub use replica::queries::{RangeStatus, RangeView, SessionView};
pub use replica::withheld::Withheld;
pub use replica::{Machine, invariants};
pub use rules::changes::RENEWAL_STEP_MS;
pub use rules::hosts::edit::{HOSTS_MAX, HOSTS_PER_COMMAND};
pub use rules::hosts::find::{Renumbered, check_store_hosts};
pub use rules::hosts::obstacles::Obstacle;
pub use rules::leases::adoption::Promiser;
pub use rules::names::{NAMES_PER_BATCH, NameJob};
pub use rules::network::acceptance::{AcceptedNetwork, accept_network};
pub use rules::network::consequences::Preview;
pub use rules::network::versions::{ActiveNetwork, SOURCE_BYTES_MAX};
pub use rules::network::view::NetworkView;
pub(crate) use rules::recovery::data_loss::SessionOrigin;
pub use tables::{
    Conflict, ConflictKind, Counters, DataLoss, EVENTS_MAX, Hook, HookEvent, HookTable,
    LeaseCopies, NameCounts, SharedLease, ZoneQueues, lease_of_row,
};

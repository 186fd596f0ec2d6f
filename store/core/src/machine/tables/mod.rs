//! The state. Each table maintains its own indexes, which are rebuilt on load, and tracks which rows have changed.

mod activity;
mod address_spans;
mod cluster;
mod credentials;
mod data_loss;
mod hosts;
pub(super) mod journal;
mod leases;
mod limits;
mod margins;
mod names;
mod old_frontends;
mod pools;
mod ranges;
mod records;
mod reservation_record;
mod reservations;
mod row_key;
mod sessions;
mod timers;

pub use activity::Counters;
pub use data_loss::DataLoss;
pub use journal::EVENTS_MAX;
pub use leases::conflict::{Conflict, ConflictKind};
pub use names::{NameCounts, ZoneQueues};
pub use row_key::lease_of_row;

pub(super) use activity::Activity;
pub(super) use cluster::{Cluster, Identity, Reconfigure};
pub(super) use credentials::Credentials;
pub(super) use data_loss::DataLossTable;
pub(super) use hosts::HostTable;
pub(super) use journal::{AuditLog, Journal};
pub(super) use leases::{LeaseChange, LeaseTable, RegistrationTable};
pub(super) use limits::PromiseLimits;
pub(super) use margins::{Margins, PendingDecrease};
pub(super) use names::{NameTable, ready_updates};
pub(super) use old_frontends::{OldFrontend, OldFrontends, UNRELATED};
pub(super) use pools::{PoolState, PoolTable, max_lifetime};
pub(super) use ranges::{RangeState, RangeTable, RangeUse};
pub(super) use reservation_record::{FormerLeases, ReservationRecord};
pub(super) use reservations::ReservationTable;
pub(super) use row_key::RowKey;
pub(super) use sessions::{Members, Session, SessionTable};
pub(super) use timers::{Timer, Timers};

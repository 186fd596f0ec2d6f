//! The state. Each table maintains its own indexes, which are rebuilt on load, and tracks which rows have changed.

mod activity;
mod address_spans;
mod cluster;
mod credentials;
mod data_loss;
pub(super) mod events;
mod holds;
mod hooks;
mod hosts;
mod leases;
mod limits;
mod lost_cluster;
mod margins;
mod names;
mod pool_index;
mod pool_state;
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
pub use events::EVENTS_MAX;
pub use hooks::{Hook, HookEvent, HookTable};
pub use leases::conflict::{Conflict, ConflictKind};
pub use leases::copies::LeaseCopies;
pub use leases::slab::SharedLease;
pub use names::{NameCounts, ZoneQueues};
pub use row_key::lease_of_row;

pub(super) use activity::{Activity, LateReport};
pub(super) use cluster::{Cluster, Identity, Reconfigure};
pub(super) use credentials::Credentials;
pub(super) use data_loss::DataLossTable;
pub(super) use events::{AuditLog, EventLog, Samples};
pub(super) use holds::{Hold, Holds};
pub(super) use hosts::HostTable;
pub(super) use leases::{LeaseChange, LeaseTable, RegistrationTable};
pub(super) use limits::PromiseLimits;
pub(super) use lost_cluster::{
    AsOf, Authority, Coverage, LostCluster, LostClusterFrontend, NetworkEvidence, Progress, WaitEnd,
};
pub(super) use margins::{Margins, PendingDecrease};
pub(super) use names::{NameTable, ready_updates};
pub(super) use pool_state::{PoolState, max_lifetime};
pub(super) use pools::PoolTable;
pub(super) use ranges::{RangeState, RangeTable, RangeUse};
pub(super) use reservation_record::{ANY_LINK, FormerLeases, ReservationRecord, Wait};
pub(super) use reservations::ReservationTable;
pub(super) use row_key::RowKey;
pub(super) use sessions::{Members, Session, SessionTable};
pub(super) use timers::{Timer, Timers};

//! Hosts, and the addresses and prefixes that are reserved for them (R10, docs/design-hosts.md).

mod editing;
mod fixed_leases;
mod invariants;
mod obstacles;
mod record;
mod reservations;
mod table;
mod waiting;

pub use editing::{HOSTS_AT_ONCE, HOSTS_MAX};
pub use obstacles::Obstacle;
pub(super) use reservations::ReservationTable;
pub(super) use table::HostTable;

//! Hosts, and the addresses and prefixes that are reserved for them (R10, docs/design/safety.md).
//!
//! Fixed leases belong to no pool or relationship, so a client keeps its server when it gets a reservation, and
//! changing pools or shards never moves a host. In return, every frontend holds all hosts in memory.

mod edit;
mod fixed_leases;
mod invariants;
mod lifecycle;
mod obstacles;
mod record;
mod reservations;
mod table;

pub use edit::{HOSTS_MAX, HOSTS_PER_COMMAND};
pub use obstacles::Obstacle;
pub(super) use reservations::ReservationTable;
pub(super) use table::HostTable;

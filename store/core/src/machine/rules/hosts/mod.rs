//! Hosts, and the addresses and prefixes that are reserved for them (R10, docs/design/safety.md).
//!
//! Fixed leases belong to no pool or relationship, so a client keeps its server when it gets a reservation, and
//! changing pools or shards never moves a host. In return, every frontend holds all hosts in memory.

pub(crate) mod edit;
pub(crate) mod find;
pub(crate) mod fixed_leases;
mod lines;
pub(crate) mod obstacles;
pub(crate) mod renumber;
pub(crate) mod replace;
pub(crate) mod transfer;
